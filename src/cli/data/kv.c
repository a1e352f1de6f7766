/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/data/kv.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "admin/describe.h"
#include "admin/format.h"
#include "base/time_units.h"
#include "cli/commands.h"
#include "cli/common/topic_print.h"
#include "client/api.h"
#include "protocol/http/records.h"

typedef enum pyr_err kv_action(struct kv_cli *cli, struct pyr_error *reterr);

/* -- Reading -- */

static enum pyr_err describe_partitions(struct kv_cli *cli,
                                        uint32_t count,
                                        struct pyr_error *reterr)
{
    for (uint32_t number = 0; number < count; number++) {
        struct pyr_kv_stat stat;
        enum pyr_err err = pyr_kv_partition_stat(cli->kv, number, &stat, reterr);
        if (err != PYR_OK) {
            return err;
        }
        if (cli->options.reach.is_json) {
            (void)printf(number == 0 ? ",\"partitions\":[" : ",");
            table_put_stat(stdout, number, &stat);
            continue;
        }
        if (number == 0) {
            (void)printf("\n%9s %14s %11s %13s %14s\n", "PARTITION", "KEYS", "MEMORY",
                         "MEMORY LIMIT", "NEXT VERSION");
        }
        (void)printf("%9" PRIu32 " %14s %11s %13s %14" PRId64 "\n", number,
                     format_count(stat.keys).text, format_bytes(stat.bytes).text,
                     format_bytes(stat.bytes_max).text, stat.version_end);
    }
    (void)fputs(cli->options.reach.is_json ? "]}\n" : "", stdout);
    return PYR_OK;
}

static enum pyr_err describe_table(struct kv_cli *cli, struct pyr_error *reterr)
{
    struct client_call call;
    enum pyr_err err = api_fetch_metadata(cli->client, cli->name, &call, reterr);
    if (err == PYR_OK) {
        const struct wire_topic *topic = call.response.as.metadata_response.topics;
        if (cli->options.reach.is_json) {
            topic_put_json(stdout, topic);
        } else {
            topic_put_text(topic);
        }
        err = describe_partitions(cli, topic->partition_count, reterr);
    }
    client_call_release(cli->client->client, &call);
    return err;
}

static enum pyr_err get_keys(struct kv_cli *cli, struct pyr_error *reterr)
{
    struct pyr_kv_key keys[ARGS_OPERANDS_MAX];
    struct pyr_kv_entry entries[ARGS_OPERANDS_MAX];
    const char *missing = NULL;

    for (size_t index = 0; index < cli->operand_count; index++) {
        keys[index] = (struct pyr_kv_key){cli->operands[index], strlen(cli->operands[index])};
    }
    const char *first = cli->operands[0];
    const struct pyr_receipt write = {.partition = pyr_kv_partition(cli->kv, first, strlen(first)),
                                      .offset_end = cli->options.min_version + 1};
    const struct pyr_kv_read_options read = {(enum pyr_level)cli->options.level, &write, 1, NULL};
    pyr_kv_reader_set_options(cli->reader, &read);
    enum pyr_err err = pyr_kv_get_many(cli->reader, keys, cli->operand_count, entries, reterr);
    for (size_t index = 0; index < cli->operand_count && err == PYR_OK; index++) {
        const struct pyr_kv_entry *entry = &entries[index];
        if (!entry->value) {
            missing = missing ? missing : cli->operands[index];
        } else if (cli->options.reach.is_json) {
            table_put_entry(stdout, entry, pyr_kv_partition(cli->kv, entry->key, entry->key_bytes),
                            true);
            (void)putchar('\n');
        } else {
            (void)printf("%s%s", cli->operand_count > 1 ? cli->operands[index] : "",
                         cli->operand_count > 1 ? "\t" : "");
            err = kv_cli_print_value(cli, entry, reterr);
        }
    }
    return err == PYR_OK && missing
               ? err_set(reterr, PYR_ERR_NOT_FOUND, "key '%s' does not exist", missing)
               : err;
}

static enum pyr_err export_table(struct kv_cli *cli, struct pyr_error *reterr)
{
    cli->options.reach.is_json = true;
    return kv_cli_scan(cli, reterr);
}

/* -- Writing -- */

/* Write the @count changes in @writes atomically, with the condition and the TTL of @cli. */
static enum pyr_err write_changes(struct kv_cli *cli,
                                  struct pyr_kv_write *writes,
                                  size_t count,
                                  struct pyr_error *reterr)
{
    const struct kv_cli_options *options = &cli->options;
    struct pyr_receipt receipt;

    if (options->if_version >= 0 && count > 1) {
        return err_set(reterr, PYR_ERR_INVALID, "--if-version works with only one key");
    }
    for (size_t index = 0; index < count; index++) {
        writes[index].key_bytes = strlen(writes[index].key);
        writes[index].ttl_ms = options->ttl_ns / (int64_t)NS_PER_MS;
        writes[index].version = options->if_version;
        writes[index].condition = options->if_version >= 0 ? PYR_KV_IF_VERSION
                                  : options->if_absent     ? PYR_KV_IF_ABSENT
                                                           : PYR_KV_ALWAYS;
    }
    enum pyr_err err = pyr_kv_write(cli->kv, writes, count, &receipt, reterr);
    if (err != PYR_OK) {
        return err;
    }
    int64_t last = receipt.offset_end - 1;
    if (options->reach.is_json) {
        records_put_receipt(stdout, cli->name, &receipt);
    } else if (last < receipt.offset) {
        (void)printf("nothing to delete\n");
    } else if (last == receipt.offset) {
        (void)printf("version %" PRId64 " in partition %" PRIu32 "\n", last, receipt.partition);
    } else {
        (void)printf("versions %" PRId64 " to %" PRId64 " in partition %" PRIu32 "\n",
                     receipt.offset, last, receipt.partition);
    }
    return PYR_OK;
}

/* Set the key in the first operand to @value, or to the standard input if @value is NULL. */
static enum pyr_err put_one(struct kv_cli *cli, const char *value, struct pyr_error *reterr)
{
    struct pyr_kv_write write = {.key = cli->operands[0]};
    char *input = value ? NULL : malloc(BATCH_BYTES_MAX + 1);
    if (!value && !input) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the value");
    }
    write.value = value ? value : input;
    write.value_bytes = value ? strlen(value) : fread(input, 1, BATCH_BYTES_MAX + 1, stdin);
    enum pyr_err err = ferror(stdin) ? err_set_errno(reterr, errno, "cannot read the value")
                       : write.value_bytes > BATCH_BYTES_MAX
                           ? err_set(reterr, PYR_ERR_TOO_LARGE, "the value is larger than %s",
                                     format_bytes(BATCH_BYTES_MAX).text)
                           : write_changes(cli, &write, 1, reterr);
    free(input);
    return err;
}

/* Write one change for every @step operands: a key and its value, or only a key to delete. */
static enum pyr_err write_operands(struct kv_cli *cli, size_t step, struct pyr_error *reterr)
{
    size_t count = cli->operand_count / step;
    if (count * step != cli->operand_count) {
        return err_set(reterr, PYR_ERR_INVALID, "key '%s' has no value",
                       cli->operands[count * step]);
    }
    struct pyr_kv_write *writes = calloc(ARGS_OPERANDS_MAX, sizeof *writes);
    if (!writes) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the changes");
    }
    for (size_t index = 0; index < count; index++) {
        const char *value = step > 1 ? cli->operands[index * step + 1] : NULL;
        writes[index] = (struct pyr_kv_write){.key = cli->operands[index * step],
                                              .value = value,
                                              .value_bytes = value ? strlen(value) : 0};
    }
    enum pyr_err err = write_changes(cli, writes, count, reterr);
    free(writes);
    return err;
}

static enum pyr_err put_keys(struct kv_cli *cli, struct pyr_error *reterr)
{
    return cli->operand_count == 1 ? put_one(cli, NULL, reterr) : write_operands(cli, 2, reterr);
}

static enum pyr_err delete_keys(struct kv_cli *cli, struct pyr_error *reterr)
{
    return write_operands(cli, 1, reterr);
}

static enum pyr_err compare_and_swap(struct kv_cli *cli, struct pyr_error *reterr)
{
    enum pyr_err err = parse_number(cli->operands[1], (struct parse_range){0, INT64_MAX},
                                    &cli->options.if_version, reterr);
    if (err != PYR_OK) {
        err_wrap(reterr, "VERSION");
        return err;
    }
    return put_one(cli, cli->operand_count > 2 ? cli->operands[2] : NULL, reterr);
}

static enum pyr_err increment_counter(struct kv_cli *cli, struct pyr_error *reterr)
{
    const char *key = cli->operands[0];
    int64_t sum = 0;
    enum pyr_err err = pyr_kv_add(cli->kv, key, strlen(key), cli->options.amount, &sum, reterr);
    if (err == PYR_OK) {
        (void)printf(cli->options.reach.is_json ? "{\"sum\":%" PRId64 "}\n" : "%" PRId64 "\n", sum);
    }
    return err;
}

/* -- Running a command -- */

static enum pyr_err run_on_table(struct kv_cli *cli, kv_action *action, struct pyr_error *reterr)
{
    struct pyr_client_options client_options;
    struct pyr_kv_options options;
    pyr_client_options_init(&client_options);
    client_options.name = "pyralog";
    client_options.timeout_ms = (uint32_t)(cli->options.reach.timeout_ns / NS_PER_MS);
    pyr_kv_options_init(&options);
    options.level = (enum pyr_level)cli->options.level;

    enum pyr_err err =
        pyr_client_open(cli->options.reach.addresses, &client_options, &cli->client, reterr);
    err = err ? err : pyr_kv_connect(cli->client, cli->name, &options, &cli->kv, reterr);
    err = err ? err : pyr_kv_reader_open(cli->kv, &cli->reader, reterr);
    err = err ? err : action(cli, reterr);
    pyr_kv_reader_close(cli->reader);
    pyr_kv_close(cli->kv);
    pyr_client_close(cli->client);
    return err;
}

static int kv_run(const struct args_command *command, int argc, char **argv, kv_action *action)
{
    struct kv_cli cli = {.options = {.if_version = -1, .min_version = -1}};
    struct args_found found;
    struct cli_session probe;
    struct pyr_error error;

    int status = args_parse_or_help(command, argc, argv, &cli.options, &found);
    if (status >= 0 || (status = connect_open(command, &cli.options.reach, &probe)) >= 0) {
        return status;
    }
    connect_close(&probe); /* It was opened only to report a wrong address early. */
    cli.name = found.operands[0];
    cli.operands = found.operands + 1;
    cli.operand_count = found.operand_count - 1;

    bool handles_signals = action == kv_cli_watch || action == kv_cli_import;
    if (handles_signals &&
        interrupt_begin(&cli.interrupt, "pyralog: kv: stopped immediately\n", &error) != PYR_OK) {
        return args_fail(command, &error);
    }
    enum pyr_err err = run_on_table(&cli, action, &error);
    if (handles_signals) {
        interrupt_end(&cli.interrupt);
    }
    return err == PYR_OK ? 0 : args_fail(command, &error);
}

/* -- Options and help -- */

static const char *const levels[] =
    {[PYR_LEVEL_LEADER] = "leader", [PYR_LEVEL_LOCAL] = "local", [PYR_LEVEL_QUORUM] = "quorum"};

/* clang-format off */
#define FIELD(name) .field = offsetof(struct kv_cli_options, name)
#define TEXT_ROW(option, placeholder, member, about)                                              \
    {.name = (option), .value = (placeholder), .kind = ARGS_TEXT, FIELD(member), .help = (about)}
#define FLAG_ROW(option, member, about)                                                           \
    {.name = (option), .kind = ARGS_FLAG, FIELD(member), .help = (about)}
#define NUMBER_ROW(option, member, least, about)                                                  \
    {.name = (option), .value = "N", .kind = ARGS_NUMBER, FIELD(member),                          \
     .range = {(least), INT64_MAX - 1}, .help = (about)}
#define LEVEL_ROW                                                                                 \
    {.name = "level", .value = "LEVEL", .default_value = "leader", .kind = ARGS_CHOICE,           \
     FIELD(level), .names = levels, .name_count = sizeof levels / sizeof *levels,                 \
     .help = "read consistency: leader (every acknowledged write), local (any replica, which "    \
             "may be stale), or quorum (confirmed with a quorum on each read)"}
#define TTL_ROW                                                                                   \
    {.name = "ttl", .value = "TIME", .kind = ARGS_DURATION, FIELD(ttl_ns),                        \
     .range = {NS_PER_MS, INT64_MAX}, .help = "let the written keys expire after this time"}
#define COUNTER_ROW FLAG_ROW("counter", is_counter, "print values as numbers; see pyralog kv incr")
#define RANGE_ROWS                                                                                \
    TEXT_ROW("prefix", "TEXT", prefix, "only keys that start with this text"),                    \
    TEXT_ROW("first", "KEY", first, "only this key and later ones"),                              \
    TEXT_ROW("end", "KEY", end, "only keys before this one")
#define SERVER_ROWS(json_help) CONNECT_ROWS(offsetof(struct kv_cli_options, reach), json_help)
#define LINES(...) (const char *const[]){__VA_ARGS__, NULL}

/* Define `pyralog kv @verb`, which has the options in <verb>_rows and runs @action. */
#define KV_COMMAND(verb, action, operands, least, most, ...)                                      \
    static int verb##_run(const struct args_command *command, int argc, char **argv)              \
    {                                                                                             \
        return kv_run(command, argc, argv, action);                                               \
    }                                                                                             \
    const struct args_command kv_##verb##_command = {                                             \
        .words = "pyralog kv " #verb, .options = verb##_rows,                                     \
        .option_count = sizeof verb##_rows / sizeof *verb##_rows, .operand = (operands),          \
        .operands_min = (least), .operands_max = (most), .run = verb##_run, __VA_ARGS__}

static const struct args_option describe_rows[] = {SERVER_ROWS("print one JSON object")};
KV_COMMAND(describe, describe_table, "TABLE", 1, 1,
    .summary = "show a table's settings, key counts and memory use",
    .usage = LINES("pyralog kv describe [options] TABLE"),
    .about = LINES("Shows a table's settings, and the statistics of each partition's leader."),
    .examples = LINES("pyralog kv describe users"));

static const struct args_option get_rows[] = {
    LEVEL_ROW,
    NUMBER_ROW("min-version", min_version, 0,
               "with --level=local, wait for the write that gave the first KEY this version"),
    COUNTER_ROW, SERVER_ROWS("print one JSON object per key, with its version")};
KV_COMMAND(get, get_keys, "TABLE KEY", 2, ARGS_OPERANDS_MAX,
    .summary = "print the values of keys",
    .usage = LINES("pyralog kv get [options] TABLE KEY..."),
    .about = LINES("Prints the value of a key. With several keys, prints a line for each, with the",
                   "key, a tab and the value. Fails if a key does not exist."),
    .examples = LINES("pyralog kv get users ada", "pyralog kv get --json users ada grace"));

static const struct args_option put_rows[] = {
    TTL_ROW, FLAG_ROW("if-absent", if_absent, "fail and write nothing if a key already exists"),
    SERVER_ROWS("print the receipt as a JSON object")};
KV_COMMAND(put, put_keys, "TABLE KEY", 2, ARGS_OPERANDS_MAX,
    .summary = "set keys to values",
    .usage = LINES("pyralog kv put [options] TABLE KEY VALUE [KEY VALUE]...",
                   "pyralog kv put [options] TABLE KEY < FILE"),
    .about = LINES("Sets keys and prints their new versions. Several keys are written atomically,",
                   "and must be in one partition: give them the same {tag}, as in {ada}:cart.",
                   "Put -- before a key or value that starts with a hyphen. An empty value can",
                   "only come from the standard input."),
    .examples = LINES("pyralog kv put users ada '{\"born\":1815}'",
                      "pyralog kv put --if-absent --ttl=30s locks backup host-7"));

static const struct args_option del_rows[] = {
    NUMBER_ROW("if-version", if_version, 0, "fail unless the key has this version"),
    SERVER_ROWS("print the receipt as a JSON object")};
KV_COMMAND(del, delete_keys, "TABLE KEY", 2, ARGS_OPERANDS_MAX,
    .summary = "delete keys",
    .usage = LINES("pyralog kv del [options] TABLE KEY..."),
    .about = LINES("Deletes keys. A key that does not exist is skipped. Several keys are deleted",
                   "atomically, and must be in one partition."),
    .examples = LINES("pyralog kv del users ada", "pyralog kv del --if-version=7 locks backup"));

static const struct args_option cas_rows[] = {
    TTL_ROW, SERVER_ROWS("print the receipt as a JSON object")};
KV_COMMAND(cas, compare_and_swap, "TABLE KEY VERSION", 3, 4,
    .summary = "set a key if it still has a given version",
    .usage = LINES("pyralog kv cas [options] TABLE KEY VERSION VALUE",
                   "pyralog kv cas [options] TABLE KEY VERSION < FILE"),
    .about = LINES("Compare-and-swap: sets a key only if it has VERSION, as printed by",
                   "pyralog kv put or pyralog kv get --json. Otherwise fails and writes nothing."),
    .examples = LINES("pyralog kv cas settings mode 7 maintenance"));

static const struct args_option incr_rows[] = {
    {.name = "by", .value = "N", .default_value = "1", .kind = ARGS_NUMBER, FIELD(amount),
     .range = {-INT64_MAX, INT64_MAX}, .help = "the amount to add, which may be negative"},
    SERVER_ROWS("print one JSON object")};
KV_COMMAND(incr, increment_counter, "TABLE KEY", 2, 2,
    .summary = "add to a counter",
    .usage = LINES("pyralog kv incr [options] TABLE KEY"),
    .about = LINES("Adds to a counter and prints its new value. A missing key counts as 0.",
                   "A counter is an 8-byte big-endian integer; read it with kv get --counter."),
    .examples = LINES("pyralog kv incr visits home", "pyralog kv incr --by=-5 stock apples"));

static const struct args_option scan_rows[] = {
    RANGE_ROWS,
    TEXT_ROW("index", "NAME", index,
             "scan this secondary index; --prefix, --first and --end then refer to its field"),
    FLAG_ROW("reverse", is_backward, "scan in descending order"),
    NUMBER_ROW("limit", limit, 1, "stop after N keys"),
    FLAG_ROW("keys-only", is_keys_only, "do not read or print the values"),
    LEVEL_ROW, COUNTER_ROW, SERVER_ROWS("print one JSON object per key, with its version")};
KV_COMMAND(scan, kv_cli_scan, "TABLE", 1, 1,
    .summary = "print keys and values in order",
    .usage = LINES("pyralog kv scan [options] TABLE"),
    .about = LINES("Prints a line with the key, a tab and the value for each key, in byte order."),
    .examples = LINES("pyralog kv scan --prefix=a --limit=10 users",
                      "pyralog kv scan --index=born --first=1900 --end=2000 users"));

static const struct args_option watch_rows[] = {
    RANGE_ROWS,
    {.name = "from", .value = "POSITION", .default_value = "end", .kind = ARGS_TEXT, FIELD(from),
     .help = "where to begin: start, end, or a comma-separated list with one version for each "
             "partition"},
    NUMBER_ROW("limit", limit, 1, "stop after N changes"),
    LEVEL_ROW, COUNTER_ROW, SERVER_ROWS("print one JSON object per change")};
KV_COMMAND(watch, kv_cli_watch, "TABLE", 1, 1,
    .summary = "print a table's changes as they happen",
    .usage = LINES("pyralog kv watch [options] TABLE"),
    .about = LINES("Prints a line for each change, with put or del, the key and the value,",
                   "separated by tabs. A record without a key is shown as an event. When it stops,",
                   "the command prints a --from option with which to continue without a gap."),
    .examples = LINES("pyralog kv watch --prefix=feature/ settings",
                      "pyralog kv watch --from=120,97,133 users"));

static const struct args_option import_rows[] = {
    TEXT_ROW("key-field", "NAME", key_field,
             "store each whole line as a value, under the key in this top-level field"),
    TTL_ROW, SERVER_ROWS("print one JSON object")};
KV_COMMAND(import, kv_cli_import, "TABLE", 1, ARGS_OPERANDS_MAX,
    .summary = "load keys and values from JSON lines",
    .usage = LINES("pyralog kv import [options] TABLE [FILE...]"),
    .about = LINES("Reads one JSON object per line from the files or the standard input, with the",
                   "fields key and value as pyralog kv export writes them. A null value deletes",
                   "the key. An import is not atomic, but it can safely be repeated."),
    .examples = LINES("pyralog kv import users users.jsonl",
                      "pyralog kv import --key-field=id orders orders.jsonl"));

static const struct args_option export_rows[] = {
    RANGE_ROWS, LEVEL_ROW, SERVER_ROWS("has no effect, because the output is always JSON")};
KV_COMMAND(export, export_table, "TABLE", 1, 1,
    .summary = "write keys and values as JSON lines",
    .usage = LINES("pyralog kv export [options] TABLE"),
    .about = LINES("Prints one JSON object per key, for pyralog kv import. Binary data is encoded",
                   "in base64. An export is not a snapshot, and does not include expiry times."),
    .examples = LINES("pyralog kv export users > users.jsonl"));
/* clang-format on */
