/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog topic create`, `alter`, `delete` and `restore`, and `pyralog kv create`.
 *
 * Each request carries a unique ID, so that a retry after a lost response is applied only once.
 */
#include <inttypes.h>
#include <time.h>

#include "admin/format.h"
#include "base/assert.h"
#include "base/json.h"
#include "base/limits.h"
#include "base/time_units.h"
#include "cli/commands.h"
#include "cli/common/session.h"
#include "cli/common/topic_print.h"
#include "quorum/sizes.h"
#include "record/partitioner.h"

/* Retries after a concurrent change to the topic, and the pause before each. */
enum { ALTER_RETRIES = 250, PAUSE_NS = 20000000 };

struct topic_options {
    int64_t partitions;
    int64_t replicas;
    int64_t write_quorum;
    int64_t read_quorum;
    int64_t sync;
    int64_t sync_interval_ns;
    int64_t compression; /* An enum batch_codec, or -1 if the option is not given. */
    int64_t segment_bytes;
    int64_t retention_ns;
    int64_t retention_bytes;
    int64_t cleanup;    /* An index into topic_cleanup_names, or -1. */
    int64_t min_lag_ns; /* -1 if the option is not given. */
    int64_t max_lag_ns; /* Likewise. */
    int64_t tombstone_retention_ns;
    int64_t dirty_percent;
    int64_t partitioner;        /* An enum pyr_table_partitioner, or -1. */
    int64_t table_memory_bytes; /* -1 if the option is not given. */
    const char *indexes;
    bool is_table;
    bool drops_table;
    bool keeps_all;
    bool is_compacted;
    bool is_unclean;
    bool if_not_exists;
};

/* -- Helpers -- */

/* State of a running topic command. */
struct change {
    struct topic_options options;
    struct cli_session *session;
    const char *name;
    struct wire_message message;
};

/* The values of the options that are not given. */
static const struct topic_options initial_options = {.sync = PYR_SYNC_DEFAULT,
                                                     .compression = -1,
                                                     .cleanup = -1,
                                                     .min_lag_ns = -1,
                                                     .max_lag_ns = -1,
                                                     .partitioner = -1,
                                                     .table_memory_bytes = -1};

/* Check the options, and connect. */
static enum pyr_err change_begin(struct cli_session *session,
                                 struct change *ret_change,
                                 struct pyr_error *reterr)
{
    struct topic_options *options = session->options;
    struct table_indexes parsed;
    options->is_table |= session->command == &kv_create_command;
    *ret_change =
        (struct change){.options = *options, .session = session, .name = session->args.operands[0]};
    if (options->indexes) {
        TRY(table_indexes_parse(bytes_of_text(options->indexes), &parsed, reterr));
    }
    return cli_connect(session, reterr);
}

/* Print that the topic is now in the state @word. */
static void print_state(const struct change *change, const char *word)
{
    if (change->session->is_json) {
        struct json json = json_start(stdout);
        json_put_text(&json, "topic", change->name);
        json_put_text(&json, "state", word);
        json_finish(&json);
    } else {
        (void)printf("%s topic '%s'\n", word, change->name);
    }
}

static void warn_about_quorums(const struct change *change, const struct wire_settings *settings)
{
    const struct quorum_rules rules = {.voter_count = (int32_t)settings->replication_factor,
                                       .write_quorum = (int32_t)settings->write_quorum,
                                       .read_quorum = (int32_t)settings->read_quorum,
                                       .unclean_election = settings->unclean_election};
    char buffer[PYR_ERROR_MESSAGE_MAX];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    if (quorum_rules_check(&rules, NULL) == PYR_OK && quorum_put_warning(&rules, &text)) {
        (void)fprintf(stderr, "pyralog: warning: topic '%s': %s\n", change->name, buffer);
    }
}

static enum pyr_err change_show(struct change *change, struct pyr_error *reterr)
{
    struct client_call call;
    enum pyr_err err = connect_get_metadata(change->session, change->name, &call, reterr);
    if (err == PYR_OK) {
        const struct wire_topic *topic = &call.response.as.metadata_response.topics[0];
        warn_about_quorums(change, &topic->settings);
        if (change->session->is_json) {
            struct json json = json_start(stdout);
            topic_put_json(&json, topic);
            json_finish(&json);
        } else {
            topic_put_text(topic);
        }
    }
    client_call_release(change->session->client, &call);
    if (err == PYR_ERR_DENIED) { /* The user may create the topic, but not describe it. */
        print_state(change, "created");
        return PYR_OK;
    }
    return err;
}

/* Return the topic name. An overlong name is cut to one byte over the limit, so that it is still
 * rejected. */
static struct bytes change_name(const struct change *change)
{
    struct bytes name = bytes_of_text(change->name);
    return name.count <= TOPIC_NAME_BYTES_MAX ? name
                                              : (struct bytes){name.data, TOPIC_NAME_BYTES_MAX + 1};
}

static bool is_limit(uint64_t retention)
{
    return retention != 0 && retention != PYR_FOREVER;
}

/* Apply the cleanup policy and the compaction options to @settings. The caller must already have
 * set the retention limits in @settings. */
static void cleanup_apply(const struct topic_options *options, struct wire_settings *settings)
{
    if (options->cleanup >= 0) {
        settings->cleanup_policy = (uint8_t)(PYR_CLEANUP_DELETE + options->cleanup);
    } else if (options->is_compacted) {
        bool has_limit = is_limit(settings->retention_ms) || is_limit(settings->retention_bytes);
        settings->cleanup_policy = has_limit ? PYR_CLEANUP_COMPACT_DELETE : PYR_CLEANUP_COMPACT;
    } else if (options->keeps_all) {
        settings->cleanup_policy = PYR_CLEANUP_DELETE;
    }
    if (options->min_lag_ns >= 0) {
        settings->min_compaction_lag_ms = (uint64_t)(options->min_lag_ns / NS_PER_MS);
    }
    if (options->max_lag_ns >= 0) {
        settings->max_compaction_lag_ms = (uint64_t)(options->max_lag_ns / NS_PER_MS);
    }
    if (options->tombstone_retention_ns > 0) {
        settings->tombstone_retention_ms = (uint64_t)(options->tombstone_retention_ns / NS_PER_MS);
    }
    if (options->dirty_percent > 0) {
        settings->dirty_percent = (uint32_t)options->dirty_percent;
    }
}

static bool wants_table(const struct topic_options *options)
{
    return options->is_table || options->indexes || options->partitioner >= 0 ||
           options->table_memory_bytes >= 0;
}

static void table_apply(const struct topic_options *options, struct wire_settings *settings)
{
    if (options->drops_table || wants_table(options)) {
        settings->table = options->drops_table ? WIRE_TABLE_OFF : WIRE_TABLE_ON;
    }
    if (options->partitioner >= 0) {
        settings->table_partitioner = (uint8_t)options->partitioner;
    }
    if (options->table_memory_bytes >= 0) {
        settings->table_memory_bytes = (uint64_t)options->table_memory_bytes;
    }
    if (options->indexes) {
        settings->table_indexes = bytes_of_text(options->indexes);
    }
}

/* -- Commands -- */

static enum pyr_err create_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct change change;
    TRY(change_begin(session, &change, reterr));
    const struct topic_options *options = &change.options;
    ASSERT(options->sync >= 0);
    change.message = (struct wire_message){
        .kind = WIRE_TOPIC_CREATE,
        .as.topic_create = {
            .name = change_name(&change),
            .partition_count = (uint32_t)options->partitions,
            .settings = {.replication_factor = (uint32_t)options->replicas,
                         .write_quorum = (uint32_t)options->write_quorum,
                         .read_quorum = (uint32_t)options->read_quorum,
                         .unclean_election = options->is_unclean,
                         .sync = (uint8_t)options->sync,
                         .sync_interval_ms = (uint32_t)(options->sync_interval_ns / NS_PER_MS),
                         .compression = (uint8_t)(options->compression + 1),
                         .segment_bytes = (uint64_t)options->segment_bytes,
                         .retention_ms = options->keeps_all && options->retention_ns == 0
                                             ? PYR_FOREVER
                                             : (uint64_t)(options->retention_ns / NS_PER_MS),
                         .retention_bytes = options->keeps_all && options->retention_bytes == 0
                                                ? PYR_FOREVER
                                                : (uint64_t)options->retention_bytes},
            .timeout_ms = session->timeout_ms}};
    cleanup_apply(options, &change.message.as.topic_create.settings);
    table_apply(options, &change.message.as.topic_create.settings);
    enum pyr_err err = client_run(session->client, NULL, &change.message, NULL, reterr);
    if (err == PYR_OK || (err == PYR_ERR_EXISTS && options->if_not_exists)) {
        err = client_topic_await_leaders(session->client, change.name, reterr);
    }
    TRY(err);
    return change_show(&change, reterr);
}

/* Apply @options to the existing @settings. */
static void settings_alter(const struct topic_options *options, struct wire_settings *settings)
{
    if (options->keeps_all || PYR_CLEANUP_DELETE + options->cleanup == PYR_CLEANUP_COMPACT) {
        settings->retention_ms = 0;
        settings->retention_bytes = 0;
    }
    if (options->segment_bytes > 0) {
        settings->segment_bytes = (uint64_t)options->segment_bytes;
    }
    if (options->replicas > 0) { /* Unspecified quorums become majorities. */
        settings->replication_factor = (uint32_t)options->replicas;
        settings->write_quorum = 0;
        settings->read_quorum = 0;
    }
    if (options->write_quorum > 0) {
        settings->write_quorum = (uint32_t)options->write_quorum;
    }
    if (options->read_quorum > 0) {
        settings->read_quorum = (uint32_t)options->read_quorum;
    }
    if (options->sync != PYR_SYNC_DEFAULT) {
        settings->sync = (uint8_t)options->sync;
    }
    settings->compression = (uint8_t)(options->compression + 1);
    if (options->sync_interval_ns > 0) {
        settings->sync_interval_ms = (uint32_t)(options->sync_interval_ns / NS_PER_MS);
    }
    if (options->retention_ns > 0) {
        settings->retention_ms = (uint64_t)(options->retention_ns / NS_PER_MS);
    }
    if (options->retention_bytes > 0) {
        settings->retention_bytes = (uint64_t)options->retention_bytes;
    }
    cleanup_apply(options, settings);
    table_apply(options, settings);
}

static bool has_change(const struct topic_options *options)
{
    return options->keeps_all || options->is_compacted || options->replicas > 0 ||
           options->sync != PYR_SYNC_DEFAULT || options->sync_interval_ns > 0 ||
           options->partitions > 0 || options->segment_bytes > 0 || options->write_quorum > 0 ||
           options->read_quorum > 0 || options->retention_ns > 0 || options->retention_bytes > 0 ||
           options->compression >= 0 || options->cleanup >= 0 || options->min_lag_ns >= 0 ||
           options->max_lag_ns >= 0 || options->tombstone_retention_ns > 0 ||
           options->dirty_percent > 0 || options->drops_table || wants_table(options);
}

/* Read the current settings and request the change, conditional on their version. */
static enum pyr_err request_alter(struct change *change, struct pyr_error *reterr)
{
    struct client_call call;
    enum pyr_err err = connect_get_metadata(change->session, change->name, &call, reterr);
    if (err == PYR_OK) {
        const struct wire_topic *topic = &call.response.as.metadata_response.topics[0];
        change->message = (struct wire_message){
            .kind = WIRE_TOPIC_ALTER,
            .as.topic_alter = {.topic = topic->topic,
                               .version = topic->version,
                               .partition_count = (uint32_t)change->options.partitions,
                               .settings = topic->settings,
                               .timeout_ms = change->session->timeout_ms}};
        settings_alter(&change->options, &change->message.as.topic_alter.settings);
        err = client_run(change->session->client, NULL, &change->message, NULL, reterr);
    }
    client_call_release(change->session->client, &call);
    return err;
}

static enum pyr_err alter_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct change change;
    TRY(change_begin(session, &change, reterr));
    if (!has_change(&change.options)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "no setting to change; see pyralog topic alter --help");
    }
    /* Retry if a reassignment or another client changes the topic after request_alter reads it. */
    enum pyr_err err = request_alter(&change, reterr);
    const struct timespec pause = {.tv_nsec = PAUSE_NS};
    for (int retries = 0; err == PYR_ERR_CONDITION && retries < ALTER_RETRIES; retries++) {
        (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &pause, NULL);
        err = request_alter(&change, reterr);
    }
    if (err == PYR_OK && change.options.partitions > 0) {
        err = client_topic_await_leaders(session->client, change.name, reterr);
    }
    TRY(err);
    return change_show(&change, reterr);
}

static enum pyr_err delete_or_restore(struct cli_session *session, struct pyr_error *reterr)
{
    enum wire_kind kind =
        session->command == &topic_delete_command ? WIRE_TOPIC_DELETE : WIRE_TOPIC_RESTORE;
    struct change change;
    TRY(change_begin(session, &change, reterr));
    change.message = (struct wire_message){
        .kind = kind,
        .as.topic_selector = {.name = change_name(&change), .timeout_ms = session->timeout_ms}};
    enum pyr_err err = client_run(session->client, NULL, &change.message, NULL, reterr);
    if (err == PYR_OK && kind == WIRE_TOPIC_RESTORE) {
        err = client_topic_await_leaders(session->client, change.name, reterr);
    }
    TRY(err);
    print_state(&change, kind == WIRE_TOPIC_DELETE ? "deleted" : "restored");
    return PYR_OK;
}

/* -- Tables -- */

#define FIELD(name) .field = offsetof(struct topic_options, name)

/* The options that `create` and `alter` have in common. */
/* clang-format off */
#define CLEANUP_ROWS                                                                              \
    {.name = "cleanup-policy", .value = "POLICY", .kind = ARGS_CHOICE, FIELD(cleanup),            \
     .names = topic_cleanup_names, .name_count = TOPIC_CLEANUP_COUNT,                             \
     .help = "delete (apply the retention limits), compact (keep only the latest record for "     \
             "each key), or compact,delete (both)"},                                              \
    {.name = "compact", .kind = ARGS_FLAG, FIELD(is_compacted),                                   \
     .help = "set --cleanup-policy to compact, or to compact,delete if retention is limited"},    \
    {.name = "min-compaction-lag", .value = "TIME", .kind = ARGS_DURATION, FIELD(min_lag_ns),     \
     .range = {0, INT64_MAX}, .help = "do not compact records younger than this"},                \
    {.name = "max-compaction-lag", .value = "TIME", .kind = ARGS_DURATION, FIELD(max_lag_ns),     \
     .range = {0, INT64_MAX}, .help = "compact once an uncompacted record is this old"},          \
    {.name = "tombstone-retention", .value = "TIME", .kind = ARGS_DURATION,                       \
     FIELD(tombstone_retention_ns), .range = {NS_PER_MS, INT64_MAX},                              \
     .help = "keep a tombstone this long after compaction first reaches it"},                     \
    {.name = "dirty-percent", .value = "N", .kind = ARGS_NUMBER, FIELD(dirty_percent),            \
     .range = {1, 100},                                                                           \
     .help = "compact a partition once this percentage of its bytes has not been compacted yet"}
#define TABLE_ROWS                                                                                \
    {.name = "table", .kind = ARGS_FLAG, FIELD(is_table),                                         \
     .help = "serve the topic as a table; implied by the next three options"},                    \
    {.name = "indexes", .value = "LIST", .kind = ARGS_TEXT, FIELD(indexes),                       \
     .help = "the table's secondary indexes, separated by commas: NAME:text[:FIELD], "            \
             "NAME:number[:FIELD] or NAME:bytes:FIRST:COUNT"},                                    \
    {.name = "table-memory", .value = "BYTES", .kind = ARGS_BYTES, FIELD(table_memory_bytes),     \
     .range = {0, INT64_MAX},                                                                     \
     .help = "memory limit of each replica of a table's partition; with 0, the node decides"},    \
    {.name = "partitioner", .value = "NAME", .kind = ARGS_CHOICE, FIELD(partitioner),             \
     .names = partitioner_names, .name_count = PARTITIONER_COUNT,                                 \
     .help = "how the table maps keys to partitions: murmur2 (as Java producers do), crc32 (as "  \
             "librdkafka does), or tagged (the default: murmur2 of the key's {tag}, if any)"}
/* clang-format on */

static const struct args_option create_table[] = {
    {"partitions", "N", "1", "number of partitions; records are ordered within each", ARGS_NUMBER,
     FIELD(partitions), .short_name = 'p', .range = {1, WIRE_PARTITIONS_MAX}},
    {"replicas", "N", NULL, "number of replicas of each partition", ARGS_NUMBER, FIELD(replicas),
     .aliases = {"replication-factor"}, .short_name = 'r', .range = {1, REPLICATION_FACTOR_MAX}},
    {"write-quorum", "N", NULL,
     "replicas that must have a record before it is acknowledged; defaults to a majority if "
     "--replicas is given",
     ARGS_NUMBER, FIELD(write_quorum), .range = {1, REPLICATION_FACTOR_MAX}},
    {"read-quorum", "N", NULL,
     "replicas consulted by a quorum read; defaults to a majority if --replicas is given",
     ARGS_NUMBER, FIELD(read_quorum), .range = {1, REPLICATION_FACTOR_MAX}},
    {"unclean-election", NULL, NULL,
     "if write quorum + read quorum <= replicas, let a majority elect a leader even if that loses "
     "acknowledged records",
     ARGS_FLAG, FIELD(is_unclean)},
    {"sync", "POLICY", NULL,
     "with 'always', a replica fsyncs before it acknowledges; with 'batch' or 'os', it "
     "acknowledges first and fsyncs within --sync-interval",
     ARGS_CHOICE, FIELD(sync), .names = topic_sync_names, .name_count = TOPIC_SYNC_COUNT},
    {"sync-interval", "TIME", NULL, "maximum delay before fsync with --sync=batch or --sync=os",
     ARGS_DURATION, FIELD(sync_interval_ns), .range = {NS_PER_MS, (int64_t)UINT32_MAX *NS_PER_MS}},
    {"compression", "CODEC", NULL,
     "compress batches that arrive uncompressed: none, gzip, snappy, lz4 or zstd", ARGS_CHOICE,
     FIELD(compression), .names = topic_codec_names, .name_count = TOPIC_CODEC_COUNT},
    {"segment-size", "BYTES", NULL, "size of each segment file", ARGS_BYTES, FIELD(segment_bytes),
     .range = {(int64_t)SEGMENT_BYTES_MIN, SEGMENT_BYTES_SETTING_MAX}},
    {"retention", "TIME", NULL, "delete records older than this", ARGS_DURATION,
     FIELD(retention_ns), .range = {NS_PER_MS, INT64_MAX}},
    {"retention-size", "BYTES", NULL,
     "delete the oldest segments when a partition exceeds this size", ARGS_BYTES,
     FIELD(retention_bytes), .range = {1, INT64_MAX}},
    CLEANUP_ROWS,
    TABLE_ROWS,
    {"keep-all", NULL, NULL,
     "ignore the configured default retention; explicit options still apply", ARGS_FLAG,
     FIELD(keeps_all)},
    {"if-not-exists", NULL, NULL,
     "succeed if the topic already exists, and leave its settings unchanged", ARGS_FLAG,
     FIELD(if_not_exists)},
    CONNECT_ROWS("print one JSON object"),
};

const struct args_command topic_create_command = {
    .words = "pyralog topic create",
    .summary = "create a topic",
    .usage = LINES("pyralog topic create [options] TOPIC"),
    .about =
        LINES("Creates a topic and prints its settings. Omitted options default to the node",
              "configuration, which unless changed means 3 replicas, acknowledgement after fsync",
              "on 2 of them, and unlimited retention."),
    OPTIONS(create_table, struct topic_options),
    .operand = "TOPIC",
    .operands_min = 1,
    .operands_max = 1,
    .examples = LINES("pyralog topic create orders",
                      "pyralog topic create --partitions=12 --replicas=3 --write-quorum=2 orders"),
    .initial_values = &initial_options,
    .run = create_run,
};

const struct args_command kv_create_command = {
    .words = "pyralog kv create",
    .summary = "create a table",
    .usage = LINES("pyralog kv create [options] TABLE"),
    .about =
        LINES("Creates a table: a compacted topic that the nodes serve by key. This is short for",
              "pyralog topic create --table. Change or delete a table with pyralog topic."),
    OPTIONS(create_table, struct topic_options),
    .operand = "TABLE",
    .operands_min = 1,
    .operands_max = 1,
    .examples = LINES("pyralog kv create settings",
                      "pyralog kv create --partitions=4 --indexes=city:text,born:number users"),
    .initial_values = &initial_options,
    .run = create_run,
};

static const struct args_option alter_table[] = {
    {"partitions", "N", NULL,
     "increase the number of partitions; some keys will map to a different partition", ARGS_NUMBER,
     FIELD(partitions), .short_name = 'p', .range = {1, WIRE_PARTITIONS_MAX}},
    {"segment-size", "BYTES", NULL, "size of new segment files (default: unchanged)", ARGS_BYTES,
     FIELD(segment_bytes), .range = {(int64_t)SEGMENT_BYTES_MIN, SEGMENT_BYTES_SETTING_MAX}},
    {"replicas", "N", NULL,
     "number of replicas; also resets the read and write quorums to a majority, unless you specify "
     "them",
     ARGS_NUMBER, FIELD(replicas), .aliases = {"replication-factor"}, .short_name = 'r',
     .range = {1, REPLICATION_FACTOR_MAX}},
    {"write-quorum", "N", NULL, "replicas that must have a record before it is acknowledged",
     ARGS_NUMBER, FIELD(write_quorum), .range = {1, REPLICATION_FACTOR_MAX}},
    {"read-quorum", "N", NULL, "number of replicas that must respond to a quorum read", ARGS_NUMBER,
     FIELD(read_quorum), .range = {1, REPLICATION_FACTOR_MAX}},
    {"sync", "POLICY", NULL,
     "with 'always', a replica fsyncs before it acknowledges; with 'batch' or 'os', it "
     "acknowledges first and fsyncs within --sync-interval",
     ARGS_CHOICE, FIELD(sync), .names = topic_sync_names, .name_count = TOPIC_SYNC_COUNT},
    {"sync-interval", "TIME", NULL, "maximum delay before fsync with --sync=batch or --sync=os",
     ARGS_DURATION, FIELD(sync_interval_ns), .range = {NS_PER_MS, (int64_t)UINT32_MAX *NS_PER_MS}},
    {"compression", "CODEC", NULL,
     "compress batches that arrive uncompressed: none, gzip, snappy, lz4 or zstd", ARGS_CHOICE,
     FIELD(compression), .names = topic_codec_names, .name_count = TOPIC_CODEC_COUNT},
    {"retention", "TIME", NULL, "delete records older than this (default: unchanged)",
     ARGS_DURATION, FIELD(retention_ns), .range = {NS_PER_MS, INT64_MAX}},
    {"retention-size", "BYTES", NULL,
     "delete the oldest segments when a partition exceeds this size (default: unchanged)",
     ARGS_BYTES, FIELD(retention_bytes), .range = {1, INT64_MAX}},
    CLEANUP_ROWS,
    TABLE_ROWS,
    {"no-table", NULL, NULL, "stop serving the topic as a table; its records are kept", ARGS_FLAG,
     FIELD(drops_table)},
    {"keep-all", NULL, NULL, "turn off retention and compaction; explicit options still apply",
     ARGS_FLAG, FIELD(keeps_all)},
    CONNECT_ROWS("print one JSON object"),
};

const struct args_command topic_alter_command = {
    .words = "pyralog topic alter",
    .summary = "change a topic's settings",
    .usage = LINES("pyralog topic alter [options] TOPIC"),
    .about =
        LINES("Changes the given settings of a topic. A new read or write quorum is applied to one",
              "partition at a time, without downtime. Clients discover added partitions within 30 "
              "seconds."),
    OPTIONS(alter_table, struct topic_options),
    .operand = "TOPIC",
    .operands_min = 1,
    .operands_max = 1,
    .examples = LINES("pyralog topic alter --segment-size=64MiB orders",
                      "pyralog topic alter --partitions=12 orders",
                      "pyralog topic alter --write-quorum=3 orders",
                      "pyralog topic alter --retention=7d orders"),
    .initial_values = &initial_options,
    .run = alter_run,
};

static const struct args_option choice_table[] = {CONNECT_ROWS("print one JSON object")};

const struct args_command topic_delete_command = {
    .words = "pyralog topic delete",
    .summary = "delete a topic",
    .usage = LINES("pyralog topic delete TOPIC"),
    .about =
        LINES("Deletes a topic. Its data stays on disk for storage.delete_grace_ms, during which",
              "pyralog topic restore can undo the deletion, unless a node is low on disk space."),
    OPTIONS(choice_table, struct topic_options),
    .operand = "TOPIC",
    .operands_min = 1,
    .operands_max = 1,
    .examples = LINES("pyralog topic delete orders"),
    .run = delete_or_restore,
};

const struct args_command topic_restore_command = {
    .words = "pyralog topic restore",
    .summary = "restore a deleted topic",
    .usage = LINES("pyralog topic restore TOPIC"),
    .about = LINES("Restores a recently deleted topic with all of its records."),
    OPTIONS(choice_table, struct topic_options),
    .operand = "TOPIC",
    .operands_min = 1,
    .operands_max = 1,
    .examples = LINES("pyralog topic restore orders"),
    .run = delete_or_restore,
};
