/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Executes scenario tables and formats replica states; see scripted.h.
 */
#include "scripted.h"

#include <stdio.h>

#include "lib/case.h"
#include "model.h"

enum {
    CELL_BYTES = 64,
    LINE_BYTES = 256,
    TRACE_BYTES = 16384,
    LATE_MAX = 16,
    ROUNDS_MAX = 1000, /* A `talk` step that needs more rounds is assumed not to terminate. */
};

struct scripted {
    struct model model;
    char cells[MODEL_NODES_MAX][CELL_BYTES]; /* Each node's last printed state. */
    struct model_message late[LATE_MAX];
    uint32_t late_count;
    char trace[TRACE_BYTES];
    size_t trace_bytes;
};

/* The arguments of a step. */
struct scripted_step {
    int32_t from; /* The first node. */
    int32_t to;   /* The second. */
    uint32_t nodes;
    uint64_t number;
    char label;
};

/* -- Formatting a replica's state -- */

static size_t put_char(char *text, size_t bytes, char label)
{
    CHECK(bytes + 1 < CELL_BYTES);
    text[bytes] = label;
    text[bytes + 1] = '\0';
    return bytes + 1;
}

static size_t put_epoch(char *text, size_t bytes, int32_t epoch)
{
    if (epoch == EPOCH_NONE) {
        return put_char(text, bytes, '0');
    }
    int count = snprintf(text + bytes, CELL_BYTES - bytes, "%d%c", epoch_round(epoch),
                         'A' + epoch_node(epoch).value - 1);
    CHECK(count >= 0 && bytes + (size_t)count < CELL_BYTES);
    return bytes + (size_t)count;
}

/* Symbols for the epoch-start batch and then for each record. */
static const char labels[] = "oabcdefghijklmn";

static char label_of(const struct scripted *scripted, const struct model_record *record)
{
    if (record->value >= MODEL_CONFIG_VALUE) {
        return scripted->model.configs[record->value - MODEL_CONFIG_VALUE].is_joint ? '&' : '=';
    }
    CHECK(record->value < sizeof labels - 1);
    return labels[record->value];
}

static size_t put_log(const struct scripted *scripted,
                      char *text,
                      size_t bytes,
                      const struct model_log *log,
                      int64_t committed,
                      int64_t durable)
{
    int32_t epoch = EPOCH_NONE;
    for (int64_t offset = 0; offset <= log->offset_end; offset++) {
        bytes = offset == committed ? put_char(text, bytes, '|') : bytes;
        if (offset == log->offset_end) {
            break;
        }
        bytes = offset == durable ? put_char(text, bytes, '/') : bytes;
        const struct model_record *record = &log->records[offset];
        bytes = record->epoch == epoch ? bytes : put_epoch(text, bytes, record->epoch);
        epoch = record->epoch;
        bytes = put_char(text, bytes, label_of(scripted, record));
    }
    return bytes;
}

static void format_state(const struct scripted *scripted, int32_t number, char *text)
{
    const struct model_node *node = &scripted->model.nodes[number];
    const struct consensus *consensus = &node->consensus;
    if (!node->is_up) {
        (void)memcpy(text, "down:", sizeof "down:");
        (void)put_log(scripted, text, strlen(text), &node->image, -1, -1);
        return;
    }
    static const char roles[] = {[CONSENSUS_FOLLOWER] = 'F',
                                 [CONSENSUS_CANDIDATE] = 'C',
                                 [CONSENSUS_LEADER] = 'L',
                                 [CONSENSUS_STOPPED] = 'S'};
    bool is_prevote = consensus->role == CONSENSUS_CANDIDATE && consensus->campaign.is_prevote;
    size_t bytes = put_char(text, 0, roles[consensus->role]);
    if (is_prevote) {
        text[0] = 'P';
    }
    if (consensus->is_removed) {
        text[0] = 'R';
    }
    if (consensus_has_lease(consensus, scripted->model.now_ns)) {
        bytes = put_char(text, bytes, '+');
    }
    bytes = put_epoch(text, bytes, consensus->promised_epoch);
    if (consensus->promised_epoch_durable < consensus->promised_epoch) {
        bytes = put_char(text, bytes, '?');
    }
    bytes = put_char(text, bytes, ':');
    (void)put_log(scripted, text, bytes, &node->log, consensus->committed, consensus->durable);
}

/* -- Messages -- */

/* Return the index of the oldest message from @from to @to, or the message count if there is
 * none. */
static uint32_t oldest(const struct model *model, int32_t from, int32_t to)
{
    uint32_t found = model->message_count;
    for (uint32_t index = 0; index < model->message_count; index++) {
        const struct model_message *message = &model->messages[index];
        bool is_theirs = message->from == from && message->to == to;
        bool is_older =
            found == model->message_count || message->number < model->messages[found].number;
        found = is_theirs && is_older ? index : found;
    }
    return found;
}

static uint32_t require_oldest(const struct model *model, const struct scripted_step *step)
{
    uint32_t index = oldest(model, step->from, step->to);
    if (index == model->message_count) {
        fail_msg("there is no message from %c to %c", 'A' + step->from, 'A' + step->to);
    }
    return index;
}

static void do_one(struct scripted *scripted, const struct scripted_step *step)
{
    model_deliver(&scripted->model, require_oldest(&scripted->model, step), false);
}

static void do_silent(struct scripted *scripted, const struct scripted_step *step)
{
    CHECK_INT(oldest(&scripted->model, step->from, step->to), scripted->model.message_count);
}

static void do_repeat(struct scripted *scripted, const struct scripted_step *step)
{
    model_deliver(&scripted->model, require_oldest(&scripted->model, step), true);
}

static void do_all(struct scripted *scripted, const struct scripted_step *step)
{
    struct model *model = &scripted->model;
    uint32_t index = require_oldest(model, step);
    while (index < model->message_count) {
        model_deliver(model, index, false);
        index = oldest(model, step->from, step->to);
    }
}

static void do_alien(struct scripted *scripted, const struct scripted_step *step)
{
    struct model *model = &scripted->model;
    uint32_t index = require_oldest(model, step);
    model->messages[index].envelope.from.storage = (struct storage_id){{99}};
    model_deliver(model, index, false);
}

static void do_drop(struct scripted *scripted, const struct scripted_step *step)
{
    struct model *model = &scripted->model;
    uint32_t index = 0;
    while (index < model->message_count) {
        const struct model_message *message = &model->messages[index];
        if (message->from == step->from && (step->to < 0 || message->to == step->to)) {
            model->messages[index] = model->messages[--model->message_count];
        } else {
            index++;
        }
    }
}

static void do_delay(struct scripted *scripted, const struct scripted_step *step)
{
    struct model *model = &scripted->model;
    uint32_t index = require_oldest(model, step);
    CHECK(scripted->late_count < LATE_MAX);
    scripted->late[scripted->late_count++] = model->messages[index];
    model->messages[index] = model->messages[--model->message_count];
}

static void do_late(struct scripted *scripted, const struct scripted_step *step)
{
    struct model *model = &scripted->model;
    for (uint32_t index = 0; index < scripted->late_count; index++) {
        struct model_message *message = &scripted->late[index];
        if (message->from != step->from || message->to != step->to) {
            continue;
        }
        CHECK(model->message_count < MODEL_MESSAGES_MAX);
        model->messages[model->message_count++] = *message;
        *message = scripted->late[--scripted->late_count];
        model_deliver(model, model->message_count - 1, false);
        return;
    }
    fail_msg("there is no delayed message from %c to %c", 'A' + step->from, 'A' + step->to);
}

/* Flush node @from and deliver one of its messages to each of @nodes. Returns false if there was
 * nothing to do. */
static bool talk_one(struct model *model, int32_t from, uint32_t nodes)
{
    struct model_node *node = &model->nodes[from];
    bool has_done = node->is_up && node->op_count > 0;
    if (has_done) {
        model_flush(model, from, node->op_count);
    }
    for (int32_t to = 0; to < model->node_count; to++) {
        uint32_t index = oldest(model, from, to);
        if ((nodes & (1U << to)) != 0 && index < model->message_count) {
            model_deliver(model, index, false);
            has_done = true;
        }
    }
    return has_done;
}

static bool talk_round(struct model *model, uint32_t nodes)
{
    bool has_done = false;
    for (int32_t from = 0; from < model->node_count; from++) {
        bool is_named = (nodes & (1U << from)) != 0;
        has_done = (is_named && talk_one(model, from, nodes)) || has_done;
    }
    return has_done;
}

static void do_talk(struct scripted *scripted, const struct scripted_step *step)
{
    uint32_t nodes = step->nodes != 0 ? step->nodes : UINT32_MAX;
    int rounds = 0;
    while (talk_round(&scripted->model, nodes)) {
        CHECK(++rounds < ROUNDS_MAX);
    }
}

/* -- Nodes -- */

static void do_append(struct scripted *scripted, const struct scripted_step *step)
{
    CHECK(model_propose(&scripted->model, step->from));
    CHECK_INT(step->label, 'a' + (int32_t)scripted->model.value_last - 1);
}

static void do_refuse(struct scripted *scripted, const struct scripted_step *step)
{
    CHECK(!model_propose(&scripted->model, step->from));
}

static void do_flush(struct scripted *scripted, const struct scripted_step *step)
{
    uint32_t count = scripted->model.nodes[step->from].op_count;
    CHECK(count > 0);
    bool is_all = step->number == 0 || step->number > count;
    model_flush(&scripted->model, step->from, is_all ? count : (uint32_t)step->number);
}

static void do_crash(struct scripted *scripted, const struct scripted_step *step)
{
    model_crash(&scripted->model, step->from, 0);
}

static void do_start(struct scripted *scripted, const struct scripted_step *step)
{
    CHECK(!scripted->model.nodes[step->from].is_up);
    model_start(&scripted->model, step->from);
}

static void do_look(struct scripted *scripted, const struct scripted_step *step)
{
    model_dispatch(&scripted->model, step->from,
                   (struct consensus_event){.kind = CONSENSUS_EVENT_TIME,
                                            .flush_age_ns = step->number * (MODEL_TIMEOUT_NS / 10)},
                   nullptr);
}

static void do_stand(struct scripted *scripted, const struct scripted_step *step)
{
    struct model *model = &scripted->model;
    uint64_t deadline_ns = consensus_deadline_ns(&model->nodes[step->from].consensus);
    CHECK(deadline_ns < UINT64_MAX);
    model->now_ns = deadline_ns > model->now_ns ? deadline_ns : model->now_ns;
    do_look(scripted, step);
}

static void do_wait(struct scripted *scripted, const struct scripted_step *step)
{
    scripted->model.now_ns += step->number * (MODEL_TIMEOUT_NS / 10);
}

static void do_heartbeat(struct scripted *scripted, const struct scripted_step *step)
{
    model_heartbeat(&scripted->model, step->from);
}

static void do_hand(struct scripted *scripted, const struct scripted_step *step)
{
    model_dispatch(
        &scripted->model, step->from,
        (struct consensus_event){.kind = CONSENSUS_EVENT_TRANSFER_LEADERSHIP, .member = step->to},
        nullptr);
}

static void do_members(struct scripted *scripted, const struct scripted_step *step)
{
    struct model *model = &scripted->model;
    struct quorum_config config = {0};
    int32_t leader = QUORUM_NO_MEMBER;
    for (int32_t number = 0; number < model->node_count; number++) {
        const struct model_node *node = &model->nodes[number];
        leader = node->is_up && node->consensus.role == CONSENSUS_LEADER ? number : leader;
        if ((step->nodes & (1U << number)) != 0) {
            config.voters[config.rules.voter_count++] = model_member(number);
        }
    }
    config.rules.write_quorum = config.rules.voter_count / 2 + 1;
    config.rules.read_quorum = config.rules.voter_count - config.rules.write_quorum + 1;
    CHECK(leader != QUORUM_NO_MEMBER);
    CHECK(model_change(model, leader, &config));
}

static void do_cut(struct scripted *scripted, const struct scripted_step *step)
{
    scripted->model.is_link_broken[step->from][step->to] = true;
    scripted->model.is_link_broken[step->to][step->from] = true;
}

static void do_heal(struct scripted *scripted, const struct scripted_step *)
{
    memset(scripted->model.is_link_broken, 0, sizeof scripted->model.is_link_broken);
}

/* Tick node @number if its deadline has passed, and send heartbeats if it is leader. */
static void run_one(struct scripted *scripted, int32_t number)
{
    const struct model *model = &scripted->model;
    const struct model_node *node = &model->nodes[number];
    struct scripted_step one = {.from = number};
    if (node->is_up && consensus_deadline_ns(&node->consensus) <= model->now_ns) {
        do_look(scripted, &one);
    }
    if (node->is_up && node->consensus.role == CONSENSUS_LEADER) {
        do_heartbeat(scripted, &one);
    }
}

static void do_run(struct scripted *scripted, const struct scripted_step *step)
{
    for (uint64_t tick = 0; tick < 10 * step->number; tick++) {
        scripted->model.now_ns += MODEL_TIMEOUT_NS / 10;
        for (int32_t number = 0; number < scripted->model.node_count; number++) {
            run_one(scripted, number);
        }
        do_talk(scripted, &(struct scripted_step){0});
    }
}

/* -- The table -- */

typedef void (*scripted_do)(struct scripted *scripted, const struct scripted_step *step);

static const struct scripted_verb {
    const char *name;
    scripted_do run;
} verbs[] = {
    {"repeat", do_repeat},   {"delay", do_delay},   {"late", do_late},      {"drop", do_drop},
    {"alien", do_alien},     {"talk", do_talk},     {"append", do_append},  {"refuse", do_refuse},
    {"flush", do_flush},     {"crash", do_crash},   {"start", do_start},    {"stand", do_stand},
    {"wait", do_wait},       {"look", do_look},     {"beat", do_heartbeat}, {"hand", do_hand},
    {"members", do_members}, {"silent", do_silent}, {"cut", do_cut},        {"heal", do_heal},
    {"run", do_run},
};

/* Parse the nodes, the number and the record label of a step. */
static struct scripted_step parse_step(const char *text)
{
    struct scripted_step step = {.from = -1, .to = -1};
    for (; *text != '\0'; text++) {
        if (*text >= 'A' && *text < 'A' + MODEL_NODES_MAX) {
            int32_t number = *text - 'A';
            step.to = step.from >= 0 && step.to < 0 ? number : step.to;
            step.from = step.from < 0 ? number : step.from;
            step.nodes |= 1U << number;
        } else if (*text >= '0' && *text <= '9') {
            step.number = step.number * 10 + (uint64_t)(*text - '0');
        } else if (*text >= 'a' && *text <= 'z') {
            step.label = *text;
        }
    }
    return step;
}

static void run_step(struct scripted *scripted, const char *text)
{
    size_t length = strcspn(text, " "); /* Length of the verb. */
    struct scripted_step step = parse_step(text + (text[0] < 'a' ? 0 : length));
    if (text[0] < 'a') {
        (strchr(text, '>')[1] == '>' ? do_all : do_one)(scripted, &step);
        return;
    }
    for (size_t index = 0; index < sizeof verbs / sizeof verbs[0]; index++) {
        const char *name = verbs[index].name;
        if (strlen(name) == length && strncmp(name, text, length) == 0) {
            verbs[index].run(scripted, &step);
            return;
        }
    }
    fail_msg("unknown step '%s'", text);
}

/* Return the column of node @number in the header line @head, or the line's length if it has
 * none. */
static size_t column_of(const char *head, int32_t number)
{
    const char *column = strchr(head, 'A' + number);
    size_t bytes = strcspn(head, "\n");
    return column && (size_t)(column - head) < bytes ? (size_t)(column - head) : bytes;
}

static void trace_put(struct scripted *scripted, const char *text, size_t width)
{
    size_t space = sizeof scripted->trace - scripted->trace_bytes;
    int count = snprintf(scripted->trace + scripted->trace_bytes, space, "%-*s", (int)width, text);
    CHECK(count >= 0 && (size_t)count < space);
    scripted->trace_bytes += (size_t)count;
}

/* Append the changed states to the trace, aligned with the columns of @head. */
static void cells_put(struct scripted *scripted, const char *head)
{
    int32_t count = scripted->model.node_count;
    for (int32_t number = 0; number < count; number++) {
        char cell[CELL_BYTES] = "";
        format_state(scripted, number, cell);
        bool is_new = strcmp(cell, scripted->cells[number]) != 0;
        const char *begin = strchr(head, 'A' + number);
        const char *end = strchr(head, 'A' + number + 1);
        bool is_last = number == count - 1;
        trace_put(scripted, is_new ? cell : ".", is_last ? 0 : (size_t)(end - begin));
        memcpy(scripted->cells[number], cell, sizeof cell);
    }
    trace_put(scripted, "\n", 0);
}

static void play_line(struct scripted *scripted, const char *head, const char *line)
{
    char step[LINE_BYTES];
    size_t width = (size_t)(strchr(head, 'A') - head);
    size_t bytes = strcspn(line, "\n");
    bytes = bytes < width ? bytes : width;
    CHECK(bytes < sizeof step);
    memcpy(step, line, bytes);
    step[bytes] = '\0';
    trace_put(scripted, step, width);
    for (char *one = step; *one != '\0' && !scripted->model.violation;) {
        one += strspn(one, ", ");
        size_t count = strcspn(one, ",");
        bool is_last = one[count] == '\0';
        one[count] = '\0';
        if (count > 0) {
            run_step(scripted, one);
        }
        one += is_last ? count : count + 1;
    }
    cells_put(scripted, head);
    if (scripted->model.violation) {
        trace_put(scripted, scripted->model.violation, 0);
        trace_put(scripted, "\n", 0);
    }
}

void scripted_play(int32_t voter_count, int32_t write_quorum, const char *table)
{
    scripted_play_with(voter_count, 0, write_quorum, table);
}

void scripted_play_with(int32_t voter_count,
                        int32_t learner_count,
                        int32_t write_quorum,
                        const char *table)
{
    static struct scripted scripted;
    memset(&scripted, 0, sizeof scripted);
    struct quorum_rules rules = {.voter_count = voter_count,
                                 .write_quorum = write_quorum,
                                 .read_quorum = voter_count - write_quorum + 1};
    model_init_with_learners(&scripted.model, 1, &rules, learner_count);
    scripted.model.is_scripted = true;
    while (strcspn(table, "\n") > column_of(table, scripted.model.node_count)) {
        model_add_spare_nodes(&scripted.model, 1);
    }
    for (int32_t number = 0; number < scripted.model.node_count; number++) {
        format_state(&scripted, number, scripted.cells[number]);
    }
    char head[LINE_BYTES];
    size_t head_bytes = strcspn(table, "\n");
    CHECK(head_bytes < sizeof head);
    memcpy(head, table, head_bytes);
    head[head_bytes] = '\0';
    trace_put(&scripted, head, 0);
    trace_put(&scripted, "\n", 0);
    for (const char *line = table + head_bytes + 1; *line != '\0'; line = strchr(line, '\n') + 1) {
        play_line(&scripted, head, line);
        if (scripted.model.violation) {
            break;
        }
    }
    if (strcmp(scripted.trace, table) != 0) {
        (void)fputs(scripted.trace, stderr);
        fail_msg("the trace above differs from the expected table");
    }
}
