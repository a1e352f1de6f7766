/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes how nodes handle each other's messages, by forging frames in a simulated cluster of three.
 *
 * Pyralog is not Byzantine fault tolerant. After a well-formed lie, records may be lost, replicas
 * may differ or halt, requests may fail, and a node may exit with an error, so this target checks
 * none of that. But whatever a node is sent, it must not fail an assertion, access invalid memory,
 * overflow a number, leak, or loop forever, and it must respond to ApiVersions as long as it runs.
 *
 * The input is a script whose steps (script_cluster.h) make the nodes talk to each other. In
 * addition, the name of a message kind sends a changed copy of the last real message of that kind,
 * or of an empty one. An operation that peers may call is wrapped in a LEADER_CALL.
 *
 *      APPEND to=2 log=t0 next=1 before.end=@+1
 *
 *      from= to= log=  select the message, and redirect it if there is no such message. A log is
 *                      `metadata`, or the name of a topic, optionally followed by `:PARTITION`
 *      age=N           copy the Nth message before the last one
 *      next=N          change the next N such messages in transit instead; with drop=1, drop them
 *      run_ms=N        how long the cluster runs afterward
 *      batch.*         replace or damage the payload; see script_cluster_batch()
 *
 * The other settings name fields of the message or, after `header.`, of its frame. The verbs
 * `cut from= to=` and `heal` break and restore links.
 */
#include <stdio.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "fuzz/fuzz.h"
#include "fuzz/script_cluster.h"
#include "fuzz/snapshot.h"
#include "node/shard/metadata_view.h"
#include "wire/schema.h"
#include "wire/text.h"

enum { NODES = 3, KINDS_END = 256, RULES_MAX = 8, ROWS_MAX = 20, RUN_MS = 5, RUN_MS_MAX = 5000 };

/* The requests that travel inside a LEADER_CALL. The next kind is the response. */
static const enum wire_kind calls[] = {
    WIRE_ALLOCATE_IDS,    WIRE_SHARE_STATE, WIRE_SHARE_END,        WIRE_DEAD_LETTER,
    WIRE_TXN_VERIFY,      WIRE_TXN_LIST,    WIRE_TXN_MARKER,       WIRE_NODE_LEAVE,
    WIRE_CLUSTER_UPGRADE, WIRE_QUORUM,      WIRE_METADATA_CHANGE,  WIRE_LAG,
    WIRE_DISK_TRIM,       WIRE_TXN_LOSS,    WIRE_PARTITION_SALVAGE};

/* A message between two nodes. */
struct sent {
    int32_t from;
    int32_t to;
    struct wire_message message;
    struct wire_message call; /* The LEADER_CALL or its response around `message`, if any. */
    struct sent *older;       /* The previous message of the same kind. */
};

/* A step that changes messages in transit. */
struct rule {
    struct script_step step;
    uint32_t kind;
    uint32_t left;
};

struct world {
    struct script_cluster script;
    struct region region; /* Holds all messages until the end of the input. */
    struct sent *last[KINDS_END];
    struct frame_sender senders[NODES];
    struct log_id metadata_log;
    bool is_replaced; /* A rule has applied to the frame that is being sent. */
    uint32_t rule_count;
    struct rule rules[RULES_MAX];
};

/* -- Kinds and logs -- */

/* Return the kind of the frame in which a message of @kind travels, or WIRE_NO_KIND. */
static enum wire_kind outer_kind(uint32_t kind)
{
    for (size_t index = 0; index < COUNT_OF(calls); index++) {
        if (kind == calls[index] || kind == calls[index] + 1U) {
            return kind == calls[index] ? WIRE_LEADER_CALL : WIRE_LEADER_CALL_RESPONSE;
        }
    }
    return wire_is_peer(kind) ? (enum wire_kind)kind : WIRE_NO_KIND;
}

static uint32_t kind_named(struct bytes name)
{
    for (uint32_t kind = 1; kind < KINDS_END; kind++) {
        if (outer_kind(kind) != WIRE_NO_KIND && script_is(name, wire_kind_name(kind))) {
            return kind;
        }
    }
    return WIRE_NO_KIND;
}

static struct log_id *log_of(struct sent *sent)
{
    return wire_field_find(sent->call.kind != WIRE_NO_KIND ? &sent->call : &sent->message, "log",
                           WIRE_TYPE_LOG);
}

/* Return the log and the shard key of the partition that @name stands for. */
static struct log_id log_named(const struct world *world, struct bytes name, uint32_t *ret_key)
{
    struct cluster_sim *cluster = world->script.fuzzer.cluster;
    bool has_number = name.count > 2 && name.data[name.count - 2] == ':';
    int32_t number = has_number ? name.data[name.count - 1] % 16 : 0;
    name.count -= has_number ? 2 : 0;
    for (int32_t node = 0; node < NODES; node++) {
        const struct metadata_view *view =
            cluster_sim_is_up(cluster, node)
                ? service_metadata(cluster_sim_broker(cluster, node, 0))
                : nullptr;
        const struct view_partition *partition =
            view ? view_partition(view_topic_by_name(view, name), number) : nullptr;
        if (partition) {
            *ret_key = partition->shard_key;
            return partition->log;
        }
    }
    *ret_key = 0;
    return script_is(name, "metadata") ? world->metadata_log
                                       : (struct log_id){{(uint8_t)name.count}};
}

/* Return whether @sent is one of the messages that @step selects. */
static bool is_selected(const struct world *world, struct script_step *step, struct sent *sent)
{
    const struct script_setting *name = script_find(step, nullptr, "log");
    const struct log_id *log = log_of(sent);
    uint32_t key = 0;
    struct log_id wanted = name ? log_named(world, name->values, &key) : (struct log_id){0};
    return script_cluster_node(&world->script, step, "from", sent->from) == sent->from &&
           script_cluster_node(&world->script, step, "to", sent->to) == sent->to &&
           (!name || !log || log_id_equal(log, &wanted));
}

/* -- Forging -- */

static void *allocate(struct world *world, size_t count, size_t bytes)
{
    void *memory = region_alloc(&world->region, count, bytes);
    ASSERT(memory);
    return memory;
}

static void edit_value(struct world *world,
                       struct script_setting *setting,
                       const struct wire_field *field,
                       char *value)
{
    if (field->type == WIRE_TYPE_TEXT) {
        struct bytes text = wire_variable_get(field, value).text;
        size_t bytes_max = world->region.bytes < 16 * MIB ? MIN(field->limit, 2048) : 1;
        text = script_take_text(setting, text, bytes_max, &world->region);
        memcpy(value, &text, sizeof text);
    } else if (field->type == WIRE_TYPE_LOG || strcmp(field->name, "topic") == 0) {
        uint32_t key = 0;
        struct log_id log = log_named(world, script_take(setting), &key);
        memcpy(value, &log, sizeof log); /* A topic's id is that of its first log. */
    } else {                             /* Of an id, this changes the first eight bytes. */
        int64_t number = 0;
        memcpy(&number, value, MIN(field->bytes, sizeof number));
        number = script_take_number(setting, number);
        number &= field->type == WIRE_TYPE_FLAG ? 1 : -1;
        memcpy(value, &number, MIN(field->bytes, sizeof number));
    }
}

/* Replace the array at @value with a copy of the length that @setting asks for, and enter it. */
static void edit_rows(struct world *world,
                      struct script_setting *setting,
                      struct wire_walk *walk,
                      const struct wire_field *field,
                      char *value)
{
    struct wire_variable old = wire_variable_get(field, value);
    size_t bytes = field->body->bytes;
    uint32_t count = setting ? (uint32_t)script_take_number(setting, (int64_t)old.count) % ROWS_MAX
                             : (uint32_t)old.count;
    count = MIN(count, field->limit);
    char *rows = allocate(world, count, bytes);
    for (size_t index = 0; index < count && old.count > 0; index++) {
        memcpy(rows + index * bytes, (const char *)old.rows + index % old.count * bytes, bytes);
    }
    wire_rows_set(field, value, rows, count);
    wire_walk_enter(walk, field, rows, count);
}

static void edit_fields(struct world *world, struct script_step *step, struct wire_message *message)
{
    struct wire_walk walk;
    const char *place = nullptr;
    const struct wire_field *field = nullptr;
    wire_walk_begin(&walk, wire_kind_row(message->kind)->body, &message->as, WIRE_VERSION);
    while ((field = wire_walk_next(&walk, &place)) != nullptr) {
        const struct wire_field *parent = walk.levels[walk.depth].from;
        struct script_setting *setting =
            script_find(step, parent ? parent->name : nullptr, field->name);
        if (field->type == WIRE_TYPE_ROWS) {
            edit_rows(world, setting, &walk, field, bytes_unconst(place));
        } else if (setting) {
            edit_value(world, setting, field, bytes_unconst(place));
        }
    }
}

static void edit_header(struct script_step *step, struct wire_message *message)
{
    struct frame_sender *sender = &message->sender;
    message->version = (uint8_t)script_number(step, "header.version", message->version);
    message->shard = (uint32_t)script_number(step, "header.shard", message->shard);
    message->correlation =
        (uint64_t)script_number(step, "header.correlation", (int64_t)message->correlation);
    sender->incarnation =
        (uint64_t)script_number(step, "header.incarnation", (int64_t)sender->incarnation);
    sender->boot_id = (uint64_t)script_number(step, "header.boot_id", (int64_t)sender->boot_id);
    sender->storage.value[0] =
        (uint8_t)script_number(step, "header.storage", sender->storage.value[0]);
    sender->cluster.value[0] =
        (uint8_t)script_number(step, "header.cluster", sender->cluster.value[0]);
    if (message->kind != WIRE_HELLO) { /* The server checks who sends a handshake. */
        sender->node.value = (int32_t)script_number(step, "header.node", sender->node.value);
    }
}

static void edit_payload(struct world *world,
                         struct script_step *step,
                         struct wire_message *message)
{
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    if (message->kind == WIRE_APPEND) {
        identity.base_offset = MAX(message->as.append.before.end, 0) & INT64_MAX / 2;
        identity.epoch = MAX(message->as.append.batches_epoch, -1);
    }
    if (script_find(step, nullptr, "batch.count")) {
        struct bytes_mut batch = script_cluster_batch(step, identity, &world->region);
        message->payload = (struct bytes){batch.data, batch.count};
    } else {
        message->payload = region_copy(&world->region, message->payload);
        script_cluster_damage(
            step, (struct bytes_mut){bytes_unconst(message->payload.data), message->payload.count});
    }
}

/* Return the frame of @message, or no bytes if it has none. */
static struct bytes encode(struct world *world, const struct wire_message *message)
{
    if (message->version < WIRE_VERSION_BASE || message->version > WIRE_VERSION) {
        return (struct bytes){0};
    }
    size_t bytes = wire_head_bytes(message);
    uint8_t *data = allocate(world, bytes + message->payload.count, 1);
    if (wire_encode(message, (struct bytes_mut){data, bytes}, &bytes, nullptr) != PYR_OK) {
        return (struct bytes){0};
    }
    if (message->payload.count > 0) {
        memcpy(data + bytes, message->payload.data, message->payload.count);
    }
    return (struct bytes){data, bytes + message->payload.count};
}

/* Send @sent with the changes of @step. */
static void forge(struct world *world, struct script_step *step, struct sent sent)
{
    struct wire_message *outer = sent.call.kind != WIRE_NO_KIND ? &sent.call : &sent.message;
    struct script_setting *log = script_find(step, nullptr, "log");
    if (log && outer->kind != WIRE_LEADER_CALL_RESPONSE) {
        (void)log_named(world, log->values, &outer->shard);
        sent.message.shard = outer->shard;
    }
    edit_fields(world, step, &sent.message);
    if (wire_kind_row(sent.message.kind)->has_payload) {
        edit_payload(world, step, &sent.message);
    }
    if (outer == &sent.call) {
        *(struct bytes *)wire_field_find(outer, "frame", WIRE_TYPE_TEXT) =
            encode(world, &sent.message);
        edit_fields(world, step, outer);
    }
    edit_header(step, outer);
    struct bytes frame = encode(world, outer);
    if (frame.count > 0 && world->script.is_verbose) {
        char line[1024];
        struct strbuf text = strbuf_of(line, sizeof line);
        wire_format(&sent.message, &text);
        (void)fprintf(stderr, "#   node %d to %d: %s\n", sent.from + 1, sent.to + 1, line);
    }
    if (frame.count > 0) {
        cluster_sim_inject(world->script.fuzzer.cluster, sent.from, sent.to, frame);
    }
}

/* Return the message that @step, whose verb is @kind, starts from. */
static struct sent original_of(struct world *world, struct script_step *step, uint32_t kind)
{
    struct sent sent = {.from = 1,
                        .message = {.kind = (enum wire_kind)kind, .version = WIRE_VERSION}};
    memset(&sent.message.as, 0,
           sizeof sent.message.as); /* An initializer may skip most of a union. */
    if (outer_kind(kind) != kind) {
        sent.call = sent.message;
        sent.call.kind = outer_kind(kind);
    }
    if (sent.call.kind == WIRE_LEADER_CALL) {
        sent.call.as.leader_call.timeout_ms = 1000;
    }
    if (log_of(&sent)) {
        *log_of(&sent) = log_named(world, bytes_of_text("t0"), &sent.message.shard);
        sent.call.shard = sent.message.shard;
    }
    if (kind == WIRE_HELLO) {
        sent.message.as.hello = (struct wire_hello){.version_min = WIRE_VERSION_MIN,
                                                    .version_max = WIRE_VERSION,
                                                    .shard_count = 1};
    }
    sent = world->last[kind] ? *world->last[kind] : sent;
    int64_t age = script_below(step, "age", 0, 100);
    for (struct sent *old = world->last[kind]; old && age >= 0; old = old->older) {
        if (is_selected(world, step, old)) {
            sent = *old;
            age--;
        }
    }
    int32_t from = script_cluster_node(&world->script, step, "from", sent.from);
    struct frame_sender *sender =
        sent.call.kind != WIRE_NO_KIND ? &sent.call.sender : &sent.message.sender;
    *sender = from == sent.from && world->last[kind] ? *sender : world->senders[from];
    sent.from = from;
    sent.to = script_cluster_node(&world->script, step, "to", sent.to);
    sent.to = sent.to == sent.from ? (sent.to + 1) % NODES : sent.to;
    return sent;
}

/* -- Real messages -- */

/* Decode a copy of @frame. A node that has been lied to must still send valid frames. */
static struct wire_message decode(struct world *world, struct bytes frame)
{
    struct wire_arena arena = {.bytes = frame.count * WIRE_ARENA_FACTOR};
    struct wire_message message;
    arena.data = allocate(world, arena.bytes, 1);
    enum pyr_err err = wire_decode(region_copy(&world->region, frame), &arena, &message, nullptr);
    ASSERT(err == PYR_OK);
    return message;
}

/* Remember a copy of @sent, and apply the first rule that selects it. */
static void observe(struct world *world, const struct sent *sent)
{
    uint32_t kind = sent->message.kind;
    ASSERT(kind < KINDS_END);
    struct sent *copy = allocate(world, 1, sizeof *copy);
    *copy = *sent;
    copy->older = world->last[kind];
    world->last[kind] = copy;
    for (struct rule *rule = world->rules; rule < world->rules + RULES_MAX; rule++) {
        if (rule->left == 0 || rule->kind != kind || !is_selected(world, &rule->step, copy)) {
            continue;
        }
        rule->left--;
        world->is_replaced = true;
        if (script_number(&rule->step, "drop", 0) == 0) {
            forge(world, &rule->step, *copy);
        }
        return;
    }
}

static bool on_peer_frame(void *ctx, int32_t from, int32_t to, struct bytes frame)
{
    struct world *world = container_of(ctx, struct world, script.fuzzer);
    struct sent sent = {.from = from, .to = to, .message = decode(world, frame)};
    const struct wire_message outer = sent.message;
    world->is_replaced = false;
    world->senders[from] = outer.sender;
    observe(world, &sent);
    if (outer.kind == WIRE_BOOTSTRAP) {
        world->metadata_log = outer.as.bootstrap.metadata;
    }
    for (uint32_t index = 0;
         outer.kind == WIRE_NODE_HEARTBEAT && index < outer.as.node_heartbeat.part_count; index++) {
        sent.message = decode(world, outer.as.node_heartbeat.parts[index].frame);
        observe(world, &sent);
    }
    if (outer.kind == WIRE_LEADER_CALL || outer.kind == WIRE_LEADER_CALL_RESPONSE) {
        sent.call = outer;
        struct bytes nested = *(struct bytes *)wire_field_find(&sent.call, "frame", WIRE_TYPE_TEXT);
        if (nested.count > 0) {
            sent.message = decode(world, nested);
            observe(world, &sent);
        }
    }
    return !world->is_replaced;
}

/* -- Steps -- */

static void heal(struct cluster_sim *cluster)
{
    for (int32_t node = 0; node < NODES; node++) {
        cluster_sim_cut(cluster, node, (node + 1) % NODES, false);
    }
}

static void run_step(struct world *world, struct script_step *step)
{
    struct cluster_sim *cluster = world->script.fuzzer.cluster;
    uint32_t kind = kind_named(step->verb);
    uint32_t next = script_below(step, "next", 0, ROWS_MAX);
    if (kind != WIRE_NO_KIND && next > 0) {
        world->rules[world->rule_count++ % RULES_MAX] = (struct rule){*step, kind, next};
    } else if (kind != WIRE_NO_KIND) {
        forge(world, step, original_of(world, step, kind));
        cluster_sim_run(cluster, script_below(step, "run_ms", RUN_MS, RUN_MS_MAX) * NS_PER_MS);
    } else if (script_is(step->verb, "cut")) {
        cluster_sim_cut(cluster, script_cluster_node(&world->script, step, "from", 0),
                        script_cluster_node(&world->script, step, "to", 1), true);
    } else if (script_is(step->verb, "heal")) {
        heal(cluster);
    } else {
        script_cluster_run(&world->script, step);
    }
}

static void check_responds(struct world *world)
{
    struct cluster_sim *cluster = world->script.fuzzer.cluster;
    heal(cluster);
    script_cluster_end_faults(&world->script);
    cluster_sim_run(cluster, 200 * NS_PER_MS);
    for (int32_t node = 0; node < NODES; node++) {
        struct kafka_client *client = &world->script.fuzzer.clients[0].kafka;
        kafka_client_disconnect(client);
        if (kafka_client_connect(client, cluster, node, 0)) {
            int64_t error = script_cluster_request(&world->script, "ApiVersions");
            ASSERT(error == KAFKA_NONE || !cluster_sim_is_up(cluster, node));
        }
    }
}

static void *create_world(void)
{
    struct world *world = calloc(1, sizeof *world);
    ASSERT(world);
    const struct io_options options = {.backend = IO_BACKEND_POSIX, .without_jobs = true};
    enum pyr_err err = io_create(&options, &world->region.io, nullptr);
    ASSERT(err == PYR_OK);
    world->region.bytes_max = SIZE_MAX;
    world->script.fuzzer.has_lying_peers = true;
    script_cluster_start(&world->script,
                         (struct cluster_sim_options){.nodes = NODES,
                                                      .shards = {2, 1, 1},
                                                      .can_grow = true,
                                                      .on_exit = kafka_fuzzer_on_exit,
                                                      .on_peer_frame = on_peer_frame});
    return world;
}

static void run_script(void *state, struct bytes script)
{
    struct world *world = state;
    struct script_step step;
    while (script_cluster_next(&world->script, &script, &step)) {
        run_step(world, &step);
    }
    check_responds(world);
    kafka_fuzzer_destroy_cluster(
        &world->script.fuzzer); /* Asserts that nothing has leaked (IO-9). */
    region_clear(&world->region);
    io_destroy(world->region.io);
    free(world);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    static struct snapshot snapshot = {.create = create_world, .run = run_script};
    snapshot_run(&snapshot, (struct bytes){data, count});
    return 0;
}

/* -- The grammar -- */

static void put_verb(struct prng *prng, struct strbuf *line)
{
    uint32_t kind = WIRE_NO_KIND;
    if (prng_chance(prng, 1, 8)) {
        script_cluster_put_verb(prng, line);
    } else if (prng_chance(prng, 1, 8)) {
        script_put_word(prng, "cut heal wipe crash stop wait wait Produce Produce", line);
    } else {
        while (outer_kind(kind) == WIRE_NO_KIND) {
            kind = (uint32_t)prng_below(prng, KINDS_END);
        }
        strbuf_put(line, wire_kind_name(kind));
    }
}

static void put_log(struct prng *prng, struct strbuf *line)
{
    script_put_word(
        prng, "metadata metadata t0 t0 t0 t0:1 t1 __offsets __offsets:1 __transaction_state none",
        line);
}

static void put_field(struct prng *prng, const struct wire_body *body, struct strbuf *line)
{
    const struct wire_field *field = &body->fields[prng_below(prng, body->field_count)];
    const char *parent = "";
    while (field->type == WIRE_TYPE_PART ||
           (field->type == WIRE_TYPE_ROWS && prng_chance(prng, 2, 3))) {
        parent = field->name;
        field = &field->body->fields[prng_below(prng, field->body->field_count)];
    }
    strbuf_format(line, "%s%s%s=", parent, parent[0] ? "." : "", field->name);
    if (field->type == WIRE_TYPE_ROWS) {
        script_put_word(prng, "0 1 1 2 3 19 @+1", line);
    } else if (field->type == WIRE_TYPE_TEXT) {
        script_put_word(
            prng, "null t0 t1 g0 s a 1 OK BUSY node2:9193 a=b:1 retention.ms a*2000 %00 %ff*40",
            line);
    } else if (field->type == WIRE_TYPE_LOG || strcmp(field->name, "topic") == 0) {
        put_log(prng, line);
    } else {
        script_put_number(prng, MIN(field->bytes, 8), line);
    }
}

static void put_setting(struct prng *prng, struct bytes verb, struct strbuf *line)
{
    uint32_t kind = kind_named(verb);
    uint64_t choice = prng_below(prng, 20);
    if (kind == WIRE_NO_KIND && !script_is(verb, "cut")) {
        script_cluster_put_setting(prng, verb, line);
    } else if (choice < 5 || kind == WIRE_NO_KIND) {
        script_put_word(prng,
                        "from=1 from=2 from=3 to=1 to=2 to=3 next=1 next=1 next=2 next=19 drop=1 "
                        "age=1 age=2 age=99 run_ms=0 run_ms=1500",
                        line);
    } else if (choice < 6) {
        strbuf_put(line, "log=");
        put_log(prng, line);
    } else if (choice < 8) {
        strbuf_put(line, "header.");
        script_put_word(
            prng,
            "version= shard= correlation= incarnation= boot_id= storage= cluster= node= node=",
            line);
        script_put_number(prng, prng_chance(prng, 1, 2) ? 4 : 8, line);
    } else if (choice < 12 && wire_kind_row(kind)->has_payload) {
        script_cluster_put_batch_setting(prng, line);
    } else {
        put_field(prng, wire_kind_row(choice < 10 ? outer_kind(kind) : kind)->body, line);
    }
}

size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t count, size_t count_max, unsigned int seed)
{
    static const struct script_grammar grammar = {put_verb, put_setting};
    return script_mutate(&grammar, (struct bytes_mut){data, count_max}, count, seed);
}
