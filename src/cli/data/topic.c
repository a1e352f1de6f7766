/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog topic create`, `alter`, `delete` and `restore`, and `pyralog kv create`.
 */
#include <string.h>

#include "admin/describe.h"
#include "admin/format.h"
#include "admin/snapshot.h"
#include "admin/transactions.h"
#include "base/time_units.h"
#include "cli/cluster/settings.h"
#include "cli/commands.h"
#include "cli/common/confirm.h"
#include "cli/common/topic_print.h"
#include "client/admin/topics.h"
#include "metadata/topics.h"
#include "quorum/sizes.h"

struct topic_options {
    int64_t partitions;
    int64_t replicas;
    const char *flags[TOPIC_CONFIG_COUNT]; /* The value of each setting's own option, or NULL. */
    struct args_list configs;
    struct args_list resets;
    const char *id;
    bool is_table;
    bool drops_table;
    bool keeps_all;
    bool is_compacted;
    bool is_unclean;
    bool if_not_exists;
};

/* -- Options -- */

/* Add @text, the value of the option for the setting @key, to @change. Unlike --config, such an
 * option takes units. */
static enum pyr_err take_flag(struct client_topic_change *change,
                              enum topic_config key,
                              const char *text,
                              struct pyr_error *reterr)
{
    const struct topic_config_info *info = topic_config_info(key);
    bool is_limit = info->range.min < 0;
    /* A retention of 0 could be meant as "forever" or as "not at all", so it is refused. */
    int64_t least = is_limit || info->zero == TOPIC_CONFIG_ZERO_DEFAULT ? 1 : 0;
    const struct parse_range range = {MAX(least, info->range.min), info->range.max};
    int64_t number = 0;

    if (info->unit == TOPIC_CONFIG_UNIT_TEXT || info->unit == TOPIC_CONFIG_UNIT_RATIO ||
        (is_limit && strcmp(text, "-1") == 0)) {
        client_topic_set(change, key, text);
        return PYR_OK;
    }
    bool has_unit = text[strspn(text, "0123456789")] != '\0';
    if (info->unit == TOPIC_CONFIG_UNIT_TIME && has_unit) {
        TRY(parse_duration_ns(text, (struct parse_range){least * (int64_t)NS_PER_MS, INT64_MAX},
                              &number, reterr));
        number /= (int64_t)NS_PER_MS;
    } else if (info->unit == TOPIC_CONFIG_UNIT_BYTES) {
        TRY(parse_bytes(text, range, &number, reterr));
    } else {
        TRY(parse_number(text, range, &number, reterr));
    }
    client_topic_set_number(change, key, number);
    return PYR_OK;
}

/* Add the values of --reset and --config to @change, which has those of the other options. */
static enum pyr_err take_named(const struct topic_options *options,
                               struct client_topic_change *change,
                               struct pyr_error *reterr)
{
    struct wire_config_change flags[TOPIC_CONFIG_COUNT];
    memcpy(flags, change->configs, sizeof flags);
    for (size_t index = 0; index < options->resets.count; index++) {
        TRY(client_topic_set_named(change, bytes_of_text(options->resets.texts[index]), nullptr,
                                   reterr));
    }
    for (size_t index = 0; index < options->configs.count; index++) {
        const char *pair = options->configs.texts[index];
        const struct bytes name = {(const uint8_t *)pair, strcspn(pair, "=")};
        if (pair[name.count] != '=') {
            return err_set(reterr, PYR_ERR_INVALID, "--config: '%s' is not NAME=VALUE", pair);
        }
        TRY(client_topic_set_named(change, name, pair + name.count + 1, reterr));
    }
    for (uint32_t index = 0; index < change->config_count; index++) {
        enum topic_config key = topic_config_find(change->configs[index].name);
        const struct topic_config_value value = topic_config_text(change->configs[index].value);
        bool has_flag =
            options->flags[key] || (key == TOPIC_CONFIG_TABLE && flags[index].name.data);
        if ((has_flag && !bytes_equal(flags[index].value, change->configs[index].value)) ||
            (key == TOPIC_CONFIG_CLEANUP && options->is_compacted &&
             !strstr(value.text, "compact"))) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "two options give different values for %s; remove one of them",
                           topic_config_info(key)->name);
        }
    }
    return PYR_OK;
}

/* Fill @change from the command line. Every other option overrides --keep-all. */
static enum pyr_err take_options(const struct cli_session *session,
                                 struct client_topic_change *change,
                                 struct pyr_error *reterr)
{
    const struct topic_options *options = session->options;
    bool is_table = options->is_table || session->command == &kv_create_command;

    change->name = session->args.operands[0];
    change->partition_count = (uint32_t)options->partitions;
    change->replication_factor = (uint32_t)options->replicas;
    change->unclean_election = options->is_unclean;
    change->may_exist = options->if_not_exists;
    if (options->keeps_all) {
        client_topic_set(change, TOPIC_CONFIG_RETENTION_MS, "-1");
        client_topic_set(change, TOPIC_CONFIG_RETENTION_BYTES, "-1");
    }
    if (options->keeps_all && !options->is_compacted) {
        client_topic_set(change, TOPIC_CONFIG_CLEANUP, "delete");
    }
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        const struct topic_config_info *info = topic_config_info(key);
        if (options->flags[key]) {
            TRY_WRAP(take_flag(change, key, options->flags[key], reterr), reterr, "--%s",
                     info->flag);
            is_table |= info->group == TOPIC_CONFIG_GROUP_TABLE;
        }
    }
    if (is_table || options->drops_table) {
        client_topic_set(change, TOPIC_CONFIG_TABLE, options->drops_table ? nullptr : "true");
    }
    return take_named(options, change, reterr);
}

/* Apply --compact to @change, which alters the topic @current, or creates it if that is zeroed. */
static void take_compact(struct client_topic_change *change, const struct wire_topic *current)
{
    const struct topic_config_changes configs = {.items = change->configs,
                                                 .count = change->config_count};
    const struct wire_topic changed = {.configs = change->configs,
                                       .config_count = change->config_count};
    bool has_limit = false;

    for (enum topic_config key = TOPIC_CONFIG_RETENTION_MS; key <= TOPIC_CONFIG_RETENTION_BYTES;
         key++) {
        /* A limit that the topic has only inherited must not delete its keys. */
        const struct wire_topic *topic = topic_config_is_named(&configs, key) ? &changed : current;
        has_limit |= topic_setting_of(topic, key).is_set && topic_number_of(topic, key) > 0;
    }
    if (!topic_setting_of(&changed, TOPIC_CONFIG_CLEANUP).is_set) {
        client_topic_set(change, TOPIC_CONFIG_CLEANUP, has_limit ? "compact,delete" : "compact");
    }
}

/* -- Output -- */

/* Print that the topic is now in the state @word. */
static void print_state(struct cli_session *session, const char *word)
{
    if (session->is_json) {
        struct json *json = cli_json(session);
        json_put_text(json, "topic", session->args.operands[0]);
        json_put_text(json, "state", word);
    } else {
        (void)printf("%s topic '%s'\n", word, session->args.operands[0]);
    }
}

static struct quorum_rules topic_rules(const struct wire_topic *topic)
{
    return (struct quorum_rules){.voter_count = (int32_t)topic->replication_factor,
                                 .write_quorum = (int32_t)topic->write_quorum,
                                 .read_quorum = (int32_t)topic->read_quorum,
                                 .unclean_election = topic->unclean_election};
}

static void warn_about_quorums(const char *name, const struct wire_topic *topic)
{
    const struct quorum_rules rules = topic_rules(topic);
    char buffer[PYR_ERROR_MESSAGE_MAX];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    if (quorum_rules_check(&rules, nullptr) == PYR_OK && quorum_put_warning(&rules, &text)) {
        (void)fprintf(stderr, "pyralog: warning: topic '%s': %s\n", name, buffer);
    }
}

/* Print the settings of the topic after @change. */
static enum pyr_err print_result(struct cli_session *session,
                                 const struct client_topic_change *change,
                                 struct pyr_error *reterr)
{
    bool is_changed[TOPIC_CONFIG_COUNT + 1] = {0};
    for (uint32_t index = 0; index < change->config_count; index++) {
        is_changed[topic_config_find(change->configs[index].name)] = true;
        if (topic_config_is_ignored(&change->configs[index])) {
            (void)fprintf(stderr, "pyralog: warning: %s has no effect in Pyralog\n",
                          topic_config_text(change->configs[index].name).text);
        }
    }
    enum pyr_err err = cli_get_metadata(session, change->name, reterr);
    if (err == PYR_ERR_DENIED) { /* The user may create the topic, but not describe it. */
        print_state(session, "created");
        return PYR_OK;
    }
    TRY(err);
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        const struct topic_config_info *info = topic_config_info(key);
        const struct topic_setting setting = topic_setting_of(session->metadata->topics, key);
        if (info->required_words && setting.is_set && !setting.has_effect &&
            (is_changed[key] || is_changed[info->required_key])) {
            (void)fprintf(stderr, "pyralog: warning: %s has no effect without %s=%s\n", info->name,
                          topic_config_info(info->required_key)->name, info->required_words);
        }
    }
    warn_about_quorums(change->name, session->metadata->topics);
    if (session->is_json) {
        topic_put_json(cli_json(session), session->metadata->topics);
    } else {
        topic_put_text(session->metadata->topics);
    }
    return PYR_OK;
}

/* -- Commands -- */

static enum pyr_err create_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct topic_options *options = session->options;
    struct client_topic_change change = {0};

    TRY(take_options(session, &change, reterr));
    if (options->is_compacted) {
        take_compact(&change, &(struct wire_topic){0});
    }
    TRY(cli_connect(session, reterr));
    TRY(client_topic_create(session->client, &change, reterr));
    return print_result(session, &change, reterr);
}

static bool may_delete_records(const struct client_topic_change *change)
{
    for (uint32_t index = 0; index < change->config_count; index++) {
        if (settings_key_deletes_records(topic_config_find(change->configs[index].name))) {
            return true;
        }
    }
    return false;
}

/* Return whether @change replaces a list of indexes that the topic @before has. */
static bool replaces_indexes(const struct client_topic_change *change,
                             const struct wire_topic *before)
{
    const struct topic_setting old = topic_setting_of(before, TOPIC_CONFIG_TABLE_INDEXES);

    for (uint32_t index = 0; index < change->config_count; index++) {
        const struct wire_config_change *config = &change->configs[index];
        if (topic_config_find(config->name) == TOPIC_CONFIG_TABLE_INDEXES) {
            return old.value.text[0] != '\0' &&
                   !bytes_equal(config->value, bytes_of_text(old.value.text));
        }
    }
    return false;
}

static void print_count_change(FILE *out, const char *name, uint32_t old, uint32_t count)
{
    if (out && count > 0) {
        (void)fprintf(out, "%s: from %u to %u\n", name, old, count);
    }
}

static enum pyr_err confirm_alter(struct cli_session *session,
                                  const struct client_topic_change *change,
                                  struct pyr_error *reterr)
{
    const struct wire_topic *before = session->metadata->topics;
    FILE *out = confirm_preview(session);
    bool adds_partitions = change->partition_count > before->partition_count;
    bool may_drop_indexes = replaces_indexes(change, before);
    bool needs_consent = may_delete_records(change) || adds_partitions || may_drop_indexes;

    if (!needs_consent && !session->args.common.is_dry_run) {
        return PYR_OK;
    }
    print_count_change(out, "partitions", before->partition_count, change->partition_count);
    print_count_change(out, "replicas", before->replication_factor, change->replication_factor);
    for (uint32_t index = 0; out && index < change->config_count; index++) {
        const struct wire_config_change *config = &change->configs[index];
        enum topic_config key = topic_config_find(config->name);
        if (key != TOPIC_CONFIG_COUNT) {
            settings_print_change(out, config, topic_setting_of(before, key).value.text);
        }
    }
    return confirm_change(
        session, reterr, "%s%s%s",
        may_delete_records(change) ? SETTINGS_DELETION_WARNING : "This deletes no records.",
        adds_partitions ? " Adding partitions maps some keys to another one, and cannot be undone."
                        : "",
        may_drop_indexes ? " Indexes that are not in the new list are removed." : "");
}

static void print_alter_undo(struct cli_session *session,
                             const struct client_topic_change *change,
                             const struct wire_topic *before)
{
    const char *program = undo_begin(session, SETTINGS_UNDO_SUBJECT);

    (void)printf("%s topic alter", program);
    for (uint32_t index = 0; index < change->config_count; index++) {
        enum topic_config key = topic_config_find(change->configs[index].name);
        if (key == TOPIC_CONFIG_COUNT) {
            continue;
        }
        const struct topic_setting old = topic_setting_of(before, key);
        const char *name = topic_config_info(key)->name;
        if (old.is_set) {
            (void)printf(" --config=%s=%s", name, SHELL_WORD(old.value.text));
        } else {
            (void)printf(" --reset=%s", name);
        }
    }
    (void)printf(" %s\n", format_operand(change->name).text);
}

/* Return what @partition lacks to adopt the quorums of its topic, or NULL. */
static const char *find_quorum_obstacle(const struct snapshot_partition *partition)
{
    const struct quorum_rules rules = topic_rules(partition->topic);
    bool is_any_down = false;
    int32_t up_count = 0;

    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        if (!partition->replicas[index].is_up) {
            is_any_down = true;
        } else if (index < partition->row->replica_count) {
            up_count++;
        }
    }
    if (!is_any_down || quorum_rules_check(&rules, nullptr) != PYR_OK) {
        return nullptr;
    }
    if (partition->leader.value == 0) {
        return "a leader";
    }
    return up_count < quorum_prevote(&rules) ? "enough running replicas for the new ones" : nullptr;
}

/* Warn if a partition of the topic @name cannot adopt its new quorums now. */
static void warn_about_pending_quorums(struct cli_session *session, const char *name)
{
    struct view *view = nullptr;
    struct pyr_error error;

    if (view_open(session->client, name, &view, &error) != PYR_OK) {
        return; /* The topic is altered all the same. */
    }
    for (uint32_t index = 0; index < view->partition_count; index++) {
        const char *obstacle = find_quorum_obstacle(&view->partitions[index]);
        if (obstacle) {
            (void)fprintf(stderr,
                          "pyralog: warning: the change is pending: %s keeps its old replicas and "
                          "quorums until it has %s; run pyralog why %s\n",
                          view->partitions[index].name, obstacle, name);
            break;
        }
    }
    view_close(session->client, view);
}

static enum pyr_err alter_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct topic_options *options = session->options;
    struct client_topic_change change = {0};

    TRY(take_options(session, &change, reterr));
    if (change.config_count == 0 && options->partitions == 0 && options->replicas == 0 &&
        !options->is_compacted) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "no setting to change; see pyralog topic alter --help");
    }
    TRY(cli_connect(session, reterr));
    TRY(cli_get_metadata(session, change.name, reterr));
    if (options->is_compacted) {
        take_compact(&change, session->metadata->topics);
    }
    bool is_copy = topic_is_copy(session->metadata->topics);
    TRY(CONFIRM_CHECK(session, client_topic_alter(session->client, &change, reterr)));
    TRY(confirm_alter(session, &change, reterr));
    TRY(client_topic_alter(session->client, &change, reterr));
    if (is_copy && change.config_count > 0) {
        (void)fprintf(stderr,
                      "pyralog: warning: '%s' is a copy, so `pyralog migrate` restores the "
                      "source's settings; change them there, or after the cutover\n",
                      change.name);
    }
    bool has_undo =
        may_delete_records(&change) || replaces_indexes(&change, session->metadata->topics);
    if (has_undo && !session->is_json) {
        print_alter_undo(session, &change, session->metadata->topics);
        (void)putchar('\n');
    }
    TRY(print_result(session, &change, reterr));
    const struct topic_config_changes configs = {change.configs, change.config_count, false};
    if (options->replicas > 0 || topic_config_is_named(&configs, TOPIC_CONFIG_WRITE_QUORUM) ||
        topic_config_is_named(&configs, TOPIC_CONFIG_READ_QUORUM)) {
        warn_about_pending_quorums(session, change.name);
    }
    return PYR_OK;
}

/* A deleted topic receives no transaction markers. */
static void warn_of_transaction(const char *name)
{
    (void)fprintf(stderr,
                  "warning: '%s' has an open transaction. If it aborts while the topic is\n"
                  "deleted, it holds readers back for up to a minute after a restore.\n",
                  name);
}

static enum pyr_err confirm_topic_deletion(struct cli_session *session, struct pyr_error *reterr)
{
    const char *name = session->args.operands[0];

    if (!confirm_preview(session)) {
        return PYR_OK;
    }
    TRY(view_open(session->client, name, &session->view, reterr));
    const struct tally tally = tally_of_topic(session->view, session->view->response->topics, 0);
    return confirm_change(session, reterr,
                          "This deletes topic '%s', with %s%s (%s) in %s. It can be restored until "
                          "storage.delete_grace_ms has passed, unless a node is low on disk space.",
                          name, tally.are_sums_unknown ? "at least " : "",
                          plural((uint64_t)tally.records, "record").text,
                          format_bytes(tally.bytes).text,
                          plural(tally.partitions, "partition").text);
}

static enum pyr_err delete_run(struct cli_session *session, struct pyr_error *reterr)
{
    const char *name = session->args.operands[0];

    TRY(cli_connect(session, reterr));
    /* The name may pass to another topic before the user confirms, or before the undo. */
    TRY(cli_get_metadata(session, name, reterr));
    struct topic_id id;
    memcpy(id.value, session->metadata->topics->topic.value, sizeof id.value);
    TRY(CONFIRM_CHECK(session, client_topic_delete_by_id(session->client, name, &id, reterr)));
    TRY(confirm_topic_deletion(session, reterr));
    bool has_transaction = transactions_are_open(session->client, name);
    enum pyr_err err = client_topic_delete_by_id(session->client, name, &id, reterr);
    if (err == PYR_ERR_NOT_FOUND) {
        return err_set(reterr, err,
                       "topic '%s' was deleted in the meantime; if a new topic has its name, that "
                       "one was not deleted",
                       name);
    }
    TRY(err);
    print_state(session, "deleted");
    if (!session->is_json) {
        const char *program = undo_begin(session, "the deletion within the grace period");
        char id_text[(2 * TOPIC_ID_BYTES) + 1];
        format_hex(id.value, sizeof id.value, id_text);
        (void)printf("%s topic restore --id=%s %s\n", program, id_text, format_operand(name).text);
    }
    if (has_transaction) {
        warn_of_transaction(name);
    }
    return PYR_OK;
}

static enum pyr_err restore_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct topic_options *options = session->options;
    const char *name = session->args.operands[0];

    TRY(cli_connect(session, reterr));
    TRY(options->id ? client_topic_restore_by_id(session->client, name, options->id, reterr)
                    : pyr_topic_restore(session->api, name, reterr));
    print_state(session, "restored");
    settings_print_defaults_of(session, name);
    if (transactions_are_open(session->client, name)) {
        warn_of_transaction(name);
    }
    return PYR_OK;
}

/* -- Tables -- */

#define FIELD(name) .field = offsetof(struct topic_options, name)

/* clang-format off */
/* These turn a row of topic_config.def into an option row. For example, the column FLAG(names)
 * becomes ROW_FLAG(names)(KEY, unit, help), in which ROW_END takes the second argument list. */
#define ROW_NO_FLAG(...)
#define ROW_FLAG(flag) {.name = (flag), ROW_END
#define ROW_CHOICE_FLAG(flag, ...) \
    {.name = (flag), NAMES(((const char *const[]){__VA_ARGS__})), ROW_END
#define ROW_END(key, unit, text, ...) \
    .value = #unit, .help = (text), .kind = ARGS_TEXT, FIELD(flags[TOPIC_CONFIG_##key])},
#define TOPIC_CONFIG(key, name, type, unit, allowed, standard, group, flag, ...) \
    ROW_##flag(key, unit, __VA_ARGS__, 0)

/* clang-format on */

/* `create` omits the last rows of the table, and `alter` the first ones. */
enum { CREATE_ONLY_ROWS = 2, ALTER_ONLY_ROWS = 4 };

static const struct args_option change_table[] = {
    {"if-not-exists", nullptr, nullptr,
     "succeed if the topic already exists, and leave its settings unchanged", ARGS_FLAG,
     FIELD(if_not_exists)},
    {"unclean-election", nullptr, nullptr,
     "if write quorum + read quorum <= replicas, let a majority elect a leader even if that loses "
     "acknowledged records",
     ARGS_FLAG, FIELD(is_unclean)},
    {"partitions", "N", nullptr,
     "number of partitions, 1 for a new topic; it can only be increased, which maps some keys to "
     "another partition",
     ARGS_NUMBER, FIELD(partitions), .range = {1, WIRE_PARTITIONS_MAX}, .short_name = 'p'},
    {"replication-factor", "N", nullptr,
     "number of replicas of each partition; the quorums follow from the cluster's unless you give "
     "them",
     ARGS_NUMBER, FIELD(replicas), .range = {1, REPLICATION_FACTOR_MAX}, .aliases = {"replicas"},
     .short_name = 'r'},
    {"config", "NAME=VALUE", nullptr,
     "set any setting, with Kafka's name and syntax; may be repeated", ARGS_LIST, FIELD(configs),
     .short_name = 'c'},
#include "wire/topic_config.def"
    {"table", nullptr, nullptr,
     "serve the topic as a table; implied by the other --table-* options", ARGS_FLAG,
     FIELD(is_table)},
    {"compact", nullptr, nullptr,
     "set --cleanup-policy to compact, or to compact,delete if retention is limited", ARGS_FLAG,
     FIELD(is_compacted)},
    {"keep-all", nullptr, nullptr,
     "turn off retention and compaction; explicit options still apply", ARGS_FLAG,
     FIELD(keeps_all)},
    CONNECT_ROWS("print one JSON object"),
    {"reset", "NAME", nullptr, "return this setting to its default; may be repeated", ARGS_LIST,
     FIELD(resets), .aliases = {"delete-config"}},
    {"no-table", nullptr, nullptr, "stop serving the topic as a table; its records are kept",
     ARGS_FLAG, FIELD(drops_table)},
    CONFIRM_ROWS,
};

#define CHANGE_OPTIONS(first, omitted)                                                     \
    .options = change_table + (first), .option_count = COUNT_OF(change_table) - (omitted), \
    .values_bytes = sizeof(struct topic_options)

const struct args_command topic_create_command = {
    .words = "pyralog topic create",
    .summary = "create a topic",
    .usage = LINES("pyralog topic create [options] TOPIC"),
    .about =
        LINES("Creates a topic and prints its settings. Omitted options default to the node",
              "configuration, which unless changed means 3 replicas, acknowledgement after fsync",
              "on 2 of them, and unlimited retention."),
    CHANGE_OPTIONS(0, ALTER_ONLY_ROWS),
    .operand = "TOPIC",
    .examples = LINES("pyralog topic create orders",
                      "pyralog topic create -p 12 --retention-ms=7d --write-quorum=2 orders"),
    .run = create_run,
};

const struct args_command kv_create_command = {
    .words = "pyralog kv create",
    .summary = "create a table",
    .usage = LINES("pyralog kv create [options] TABLE"),
    .about =
        LINES("Creates a table: a compacted topic that the nodes serve by key. This is short for",
              "pyralog topic create --table. Change or delete a table with pyralog topic."),
    CHANGE_OPTIONS(0, ALTER_ONLY_ROWS),
    .operand = "TABLE",
    .examples =
        LINES("pyralog kv create settings",
              "pyralog kv create --partitions=4 --table-indexes=city:text,born:number users"),
    .run = create_run,
};

const struct args_command topic_alter_command = {
    .words = "pyralog topic alter",
    .summary = "change a topic's settings",
    .usage = LINES("pyralog topic alter [options] TOPIC"),
    .about =
        LINES("Changes the given settings of a topic. A new read or write quorum is applied to one",
              "partition at a time, without downtime. Clients discover added partitions within 30 "
              "seconds."),
    CHANGE_OPTIONS(CREATE_ONLY_ROWS, CREATE_ONLY_ROWS),
    .operand = "TOPIC",
    .examples = LINES("pyralog topic alter --segment-bytes=64MiB orders",
                      "pyralog topic alter --partitions=12 orders",
                      "pyralog topic alter --write-quorum=3 orders",
                      "pyralog topic alter --retention-ms=7d orders",
                      "pyralog topic alter --config max.message.bytes=1048576 orders",
                      "pyralog topic alter --reset retention.ms orders"),
    .run = alter_run,
};

static const struct args_option delete_table[] = {CONFIRM_ROWS,
                                                  CONNECT_ROWS("print one JSON object")};

const struct args_command topic_delete_command = {
    .words = "pyralog topic delete",
    .summary = "delete a topic",
    .usage = LINES("pyralog topic delete TOPIC"),
    .about =
        LINES("Deletes a topic. Its data stays on disk for storage.delete_grace_ms, during which",
              "pyralog topic restore can undo the deletion, unless a node is low on disk space."),
    COMMON_OPTIONS(delete_table),
    .operand = "TOPIC",
    .examples = LINES("pyralog topic delete orders"),
    .run = delete_run,
};

static const struct args_option restore_table[] = {
    {"id", "ID", nullptr, "restore this deleted topic instead of the latest one that had the name",
     ARGS_TEXT, FIELD(id)},
    CONNECT_ROWS("print one JSON object")};

const struct args_command topic_restore_command = {
    .words = "pyralog topic restore",
    .summary = "restore a deleted topic",
    .usage = LINES("pyralog topic restore [--id=ID] TOPIC"),
    .about = LINES("Restores a recently deleted topic with all of its records."),
    OPTIONS(restore_table, struct topic_options),
    .operand = "TOPIC",
    .examples = LINES("pyralog topic restore orders"),
    .run = restore_run,
};

#undef FIELD
