/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The `pyralog kv` commands, which read and write served tables through the public API.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/describe.h"
#include "admin/format.h"
#include "admin/transactions.h"
#include "base/endian.h"
#include "base/time_units.h"
#include "cli/commands.h"
#include "cli/common/interrupt.h"
#include "cli/common/terminal.h"
#include "cli/common/topic_print.h"
#include "cli/data/produce_input.h"
#include "cli/data/schemas.h"
#include "client/api.h"
#include "protocol/http/body.h"
#include "protocol/http/records.h"
#include "protocol/http/tables.h"
#include "record/iterator.h"

enum {
    KV_BAR_COLUMNS = 20,
    KV_PROGRESS_MS = 200,
    WATCH_WAIT_MS = 100, /* `kv watch` checks for Ctrl-C this often. */
    /* Batches are small because a node reads a whole batch from disk to get one evicted value. */
    IMPORT_BATCH_BYTES = 16 * 1024,
};

/* JSON escapes a byte with up to six characters. */
#define IMPORT_LINE_BYTES_MAX (6 * (size_t)BATCH_BYTES_MAX)

/* The options of all kv commands; each command accepts some of them. */
struct kv_options {
    int64_t level;
    int64_t ttl_ns;
    int64_t if_version; /* -1 if the option is not given. */
    int64_t min_version;
    int64_t amount;
    int64_t limit;
    const char *prefix;
    const char *first;
    const char *end;
    const char *index;
    const char *from;
    const char *key_field;
    bool if_absent;
    bool is_counter;
    bool is_backward;
    bool is_keys_only;
    struct schema_options schemas;
};

static const struct kv_options initial_options = {.if_version = -1, .min_version = -1};

/* A running kv command. */
struct kv_cli {
    struct cli_session *session;
    struct kv_options options;
    const char *name;            /* The table. */
    const char *const *operands; /* The operands after the table's name. */
    size_t operand_count;
    struct pyr_client *client;
    struct pyr_kv *kv;
    struct pyr_kv_reader *reader;
    struct cli_schemas *schemas;
};

typedef enum pyr_err kv_action(struct kv_cli *cli, struct pyr_error *reterr);

/* -- Reading -- */

static struct pyr_kv_key key_of(const char *text)
{
    return (struct pyr_kv_key){text, text ? strlen(text) : 0};
}

static struct pyr_kv_range range_of(const struct kv_options *options)
{
    return (struct pyr_kv_range){.prefix = key_of(options->prefix),
                                 .first = key_of(options->first),
                                 .end = key_of(options->end),
                                 .index = options->index,
                                 .is_backward = options->is_backward,
                                 .is_keys_only = options->is_keys_only};
}

static enum pyr_err print_value(const struct kv_cli *cli,
                                const struct pyr_kv_entry *entry,
                                struct pyr_error *reterr)
{
    if (!cli->options.is_counter) {
        const struct bytes value = cli_schemas_decode(
            cli->schemas, FIELD_VALUE, (struct bytes){entry->value, entry->value_bytes}, nullptr);
        (void)fwrite(value.data, 1, value.count, stdout);
    } else if (entry->value_bytes == sizeof(int64_t)) {
        (void)printf("%" PRId64, (int64_t)get_be64(entry->value));
    } else {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the value of key '%.*s' has %zu bytes, but a counter has 8",
                       (int)entry->key_bytes, (const char *)entry->key, entry->value_bytes);
    }
    (void)putchar('\n');
    return PYR_OK;
}

/* Print @entry as a line. It is a deletion if its value is NULL, and an event if its key is. */
static enum pyr_err print_entry(const struct kv_cli *cli,
                                const struct pyr_kv_entry *entry,
                                uint32_t partition,
                                struct pyr_error *reterr)
{
    if (cli->session->is_json) {
        struct json json = json_to_file(stdout);
        (void)records_put_entry(&json, cli->schemas->decoder, entry, partition,
                                !cli->options.is_keys_only);
        json_finish(&json);
        return PYR_OK;
    }
    if (entry->key) {
        (void)fwrite(entry->key, 1, entry->key_bytes, stdout);
    }
    bool has_value = entry->value && !cli->options.is_keys_only;
    (void)putchar(has_value ? '\t' : '\n');
    return has_value ? print_value(cli, entry, reterr) : PYR_OK;
}

static enum pyr_err describe_kv_table(struct kv_cli *cli, struct pyr_error *reterr)
{
    static const struct listing_column columns[] = {
        {"partition", "PARTITION", 9, CELL_NUMBER},
        {"keys", "KEYS", 14, CELL_COUNT},
        {"bytes", "MEMORY", 11, CELL_BYTES},
        {"bytes_max", "MEMORY LIMIT", 13, CELL_BYTES},
        {"version_end", "NEXT VERSION", 14, CELL_NUMBER},
        {"snapshot_version", nullptr, 0, CELL_OFFSET},
        {"hits", nullptr, 0, CELL_COUNT},
        {"misses", nullptr, 0, CELL_COUNT},
        {0},
    };
    TRY(api_fetch_metadata(cli->client->client, cli->name, &cli->session->call, reterr));
    const struct wire_topic *topic = cli->session->call.response.as.metadata_response.topics;
    struct json *json = cli_json(cli->session);
    if (json) {
        topic_put_json(json, topic);
    } else {
        topic_put_text(topic);
        (void)putchar('\n');
    }
    const struct listing listing = listing_begin(stdout, json, "partitions", columns);
    for (uint32_t number = 0; number < topic->partition_count; number++) {
        struct pyr_kv_stats stat;
        TRY(pyr_kv_stat(cli->kv, number, &stat, reterr));
        LISTING_ROW(&listing, {.number = number}, {.number = (int64_t)stat.keys},
                    {.number = (int64_t)stat.bytes}, {.number = (int64_t)stat.bytes_max},
                    {.number = stat.version_end}, {.number = stat.snapshot_version},
                    {.number = (int64_t)stat.hits}, {.number = (int64_t)stat.misses});
    }
    return PYR_OK;
}

static enum pyr_err get_keys(struct kv_cli *cli, struct pyr_error *reterr)
{
    struct pyr_kv_key keys[ARGS_OPERANDS_MAX] = {0};
    struct pyr_kv_entry entries[ARGS_OPERANDS_MAX];
    const char *missing = nullptr;

    for (size_t index = 0; index < cli->operand_count; index++) {
        keys[index] = key_of(cli->operands[index]);
    }
    const struct pyr_receipt write = {.partition =
                                          pyr_kv_partition(cli->kv, keys[0].data, keys[0].bytes),
                                      .offset_end = cli->options.min_version + 1};
    const struct pyr_kv_read_options read = {.level = (enum pyr_level)cli->options.level,
                                             .min_versions = &write,
                                             .min_version_count = 1};
    pyr_kv_reader_set_options(cli->reader, &read);
    TRY(pyr_kv_get_many(cli->reader, keys, cli->operand_count, entries, reterr));
    for (size_t index = 0; index < cli->operand_count; index++) {
        const struct pyr_kv_entry *entry = &entries[index];
        if (!entry->value) {
            missing = missing ? missing : cli->operands[index];
        } else if (cli->operand_count == 1 && !cli->session->is_json) {
            TRY(print_value(cli, entry, reterr));
        } else {
            TRY(print_entry(cli, entry, pyr_kv_partition(cli->kv, entry->key, entry->key_bytes),
                            reterr));
        }
    }
    return missing ? err_set(reterr, PYR_ERR_NOT_FOUND, "key '%s' does not exist", missing)
                   : PYR_OK;
}

/* -- Writing -- */

/* Write the @count changes in @writes atomically, with the condition and the TTL of @cli. */
static enum pyr_err write_changes(struct kv_cli *cli,
                                  struct pyr_kv_change *writes,
                                  size_t count,
                                  struct pyr_error *reterr)
{
    const struct kv_options *options = &cli->options;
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
    TRY(pyr_kv_write(cli->kv, writes, count, &receipt, reterr));
    int64_t last = receipt.offset_end - 1;
    if (cli->session->is_json) {
        records_put_receipt(stdout, cli->name, &receipt, receipt.offset_end - receipt.offset);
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
    struct pyr_kv_change write = {.key = cli->operands[0], .value = value};
    enum pyr_err err;
    if (value) {
        write.value_bytes = strlen(value);
        return write_changes(cli, &write, 1, reterr);
    }
    char *input = malloc(BATCH_BYTES_MAX + 1);
    if (!input) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for reading standard input");
    }
    write.value = input;
    write.value_bytes = fread(input, 1, BATCH_BYTES_MAX + 1, stdin);
    if (ferror(stdin)) {
        err = err_set_errno(reterr, errno, "cannot read the value from standard input");
    } else if (write.value_bytes > BATCH_BYTES_MAX) {
        err = err_set(reterr, PYR_ERR_TOO_LARGE, "the value is larger than %s",
                      format_bytes(BATCH_BYTES_MAX).text);
    } else {
        err = write_changes(cli, &write, 1, reterr);
    }
    free(input);
    return err;
}

/* Write one change for every @step operands: a key and its value, or only a key to delete. */
static enum pyr_err write_operands(struct kv_cli *cli, size_t step, struct pyr_error *reterr)
{
    size_t count = cli->operand_count / step;
    if (count * step != cli->operand_count) {
        return err_set(reterr, PYR_ERR_INVALID, "missing VALUE after key '%s'",
                       cli->operands[count * step]);
    }
    struct pyr_kv_change *writes = calloc(ARGS_OPERANDS_MAX, sizeof *writes);
    if (!writes) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the keys to write");
    }
    for (size_t index = 0; index < count; index++) {
        const char *value = step > 1 ? cli->operands[index * step + 1] : nullptr;
        writes[index] = (struct pyr_kv_change){.key = cli->operands[index * step],
                                               .value = value,
                                               .value_bytes = value ? strlen(value) : 0,
                                               .kind = value ? PYR_KV_PUT : PYR_KV_DELETE};
    }
    enum pyr_err err = write_changes(cli, writes, count, reterr);
    free(writes);
    return err;
}

static enum pyr_err put_keys(struct kv_cli *cli, struct pyr_error *reterr)
{
    if (cli->operand_count == 1) {
        return put_one(cli, nullptr, reterr);
    }
    return write_operands(cli, 2, reterr);
}

static enum pyr_err delete_keys(struct kv_cli *cli, struct pyr_error *reterr)
{
    return write_operands(cli, 1, reterr);
}

static enum pyr_err compare_and_swap(struct kv_cli *cli, struct pyr_error *reterr)
{
    TRY_WRAP(parse_number(cli->operands[1], (struct parse_range){0, INT64_MAX},
                          &cli->options.if_version, reterr),
             reterr, "VERSION");
    return put_one(cli, cli->operand_count > 2 ? cli->operands[2] : nullptr, reterr);
}

static enum pyr_err increment_counter(struct kv_cli *cli, struct pyr_error *reterr)
{
    const char *key = cli->operands[0];
    int64_t sum = 0;
    TRY(pyr_kv_add(cli->kv, key, strlen(key), cli->options.amount, &sum, reterr));
    if (cli->session->is_json) {
        json_put_int(cli_json(cli->session), "sum", sum);
    } else {
        (void)printf("%" PRId64 "\n", sum);
    }
    return PYR_OK;
}

/* -- Scan and export -- */

static enum pyr_err scan_table(struct kv_cli *cli, struct pyr_error *reterr)
{
    struct pyr_kv_range range = range_of(&cli->options);
    struct pyr_kv_entry entry;
    bool shows_progress =
        terminal_can_redraw(stderr) && !isatty(STDOUT_FILENO) && cli->options.limit == 0;
    uint64_t due_ns = io_now_mono_ns(cli->client->io) + NS_PER_S;
    uint64_t total = 0;
    uint64_t count = 0;

    range.limit = (uint64_t)cli->options.limit;
    if (shows_progress) {
        TRY(pyr_kv_estimate(cli->reader, &range, &total, reterr));
    }
    enum pyr_err err = pyr_kv_scan(cli->reader, &range, reterr);
    while (err == PYR_OK && !ferror(stdout) && pyr_kv_next(cli->reader, &entry)) {
        err =
            print_entry(cli, &entry, pyr_kv_partition(cli->kv, entry.key, entry.key_bytes), reterr);
        count++;
        total = MAX(total, count);
        if (shows_progress && io_now_mono_ns(cli->client->io) >= due_ns) {
            due_ns = io_now_mono_ns(cli->client->io) + KV_PROGRESS_MS * NS_PER_MS;
            (void)fprintf(stderr, "\r%s of about %s keys [%-*s]\x1b[K", format_count(count).text,
                          format_count(total).text, KV_BAR_COLUMNS,
                          format_bar((double)count, (double)total, KV_BAR_COLUMNS).text);
        }
    }
    (void)fputs(shows_progress ? "\r\x1b[K" : "", stderr);
    TRY(err);
    return pyr_kv_scan_error(cli->reader, reterr);
}

static enum pyr_err export_table(struct kv_cli *cli, struct pyr_error *reterr)
{
    cli->session->is_json = true;
    return scan_table(cli, reterr);
}

/* -- Watch -- */

static void print_position(const struct kv_cli *cli, struct pyr_kv_watch *watch)
{
    struct pyr_kv_info info;
    pyr_kv_describe(cli->kv, &info);
    const int64_t *versions = pyr_kv_watch_position(watch);
    for (uint32_t index = 0; index < info.partitions; index++) {
        (void)fprintf(stderr, "%s%" PRId64, index == 0 ? "to continue, use --from=" : ",",
                      versions[index]);
    }
    (void)fputc('\n', stderr);
}

static enum pyr_err watch_table(struct kv_cli *cli, struct pyr_error *reterr)
{
    const struct pyr_kv_range range = range_of(&cli->options);
    struct pyr_kv_watch *watch = nullptr;
    struct pyr_record change;
    int64_t left = cli->options.limit > 0 ? cli->options.limit : INT64_MAX;

    enum pyr_err err = http_table_watch_open(cli->kv, &range, cli->options.from, &watch, reterr);
    while (err == PYR_OK && left > 0 && fflush(stdout) == 0 &&
           !interrupt_is_requested(&cli->session->interrupt)) {
        err = pyr_kv_watch_next(watch, WATCH_WAIT_MS, &change, reterr);
        if (err == PYR_OK) {
            const struct pyr_kv_entry entry = {change.key, change.key_bytes, change.value,
                                               change.value_bytes, change.offset};
            const char *kind = !change.key ? "event" : change.value ? "put\t" : "del\t";
            (void)fputs(cli->session->is_json ? "" : kind, stdout);
            err = print_entry(cli, &entry, pyr_kv_watch_partition(watch), reterr);
            left--;
        } else if (err == PYR_ERR_TIMEOUT) {
            err = PYR_OK;
        }
    }
    /* After a failed write, the position would be past a change that was not printed. */
    if (err == PYR_OK && fflush(stdout) == 0 && !ferror(stdout)) {
        print_position(cli, watch);
    }
    pyr_kv_watch_close(watch);
    return err;
}

/* -- Import -- */

struct import {
    const struct kv_options *options;
    struct pyr_producer *producer;
    struct input input;
    struct formatted ttl; /* The value of the TTL header; empty for none. */
    uint64_t records;
};

/* Produce the record for @line, which was parsed into @object. Stores any problem in @error. */
static void import_object(struct import *import,
                          struct bytes line,
                          cJSON *object,
                          struct pyr_error *error)
{
    const char *key_field = import->options->key_field;
    const char *name = key_field ? key_field : "key";
    struct formatted number;
    struct bytes key = {0};
    if (cJSON_IsNumber(cJSON_GetObjectItemCaseSensitive(object, name))) {
        const struct parse_range exact = {1 - BODY_NATURAL.max, BODY_NATURAL.max - 1};
        (void)snprintf(number.text, sizeof number.text, "%" PRId64,
                       body_take_int(object, name, exact, error));
        key = bytes_of_text(number.text);
    } else {
        key = body_take_bytes(object, name, error);
    }
    bool has_value = key_field || cJSON_GetObjectItemCaseSensitive(object, "value");
    struct bytes value = key_field ? line : body_take_bytes(object, "value", error);
    const struct pyr_header ttl = {RECORD_TTL_HEADER, strlen(RECORD_TTL_HEADER), import->ttl.text,
                                   strlen(import->ttl.text)};
    const struct pyr_record record = {.key = key.data,
                                      .key_bytes = key.count,
                                      .value = value.data,
                                      .value_bytes = value.count,
                                      .headers = &ttl,
                                      .header_count = ttl.value_bytes > 0 && value.data};
    if (error->code != PYR_OK) {
        return;
    }
    if (!key.data || !has_value) {
        err_fill(error, PYR_ERR_INVALID, "the object has no field '%s'%s",
                 key.data ? "value" : name,
                 key_field ? "" : "; to import whole objects, use --key-field");
    } else if (key.count > KV_KEY_BYTES_MAX) {
        err_fill(error, PYR_ERR_TOO_LARGE, "the key has %zu bytes, but the limit is %zu", key.count,
                 KV_KEY_BYTES_MAX);
    } else {
        error->code = pyr_producer_start(import->producer, PYR_PARTITION_ANY, &record, nullptr,
                                         nullptr, error);
        import->records++;
    }
}

static enum pyr_err import_line(struct import *import, struct bytes line, struct pyr_error *reterr)
{
    cJSON *object = nullptr;

    if (line.count > 0 && line.data[line.count - 1] == '\r') {
        line.count--;
    }
    if (line.count == 0) {
        return PYR_OK;
    }
    reterr->code = body_parse_text("the line", line, &object, reterr);
    if (object) {
        import_object(import, line, object, reterr);
        cJSON_Delete(object);
    }
    if (reterr->code != PYR_OK) {
        err_wrap(reterr, "stopped at line %" PRIu64, import->input.lines);
    }
    return reterr->code;
}

/* Produce a record for each line of the input. */
static enum pyr_err import_lines(struct import *import, struct pyr_error *reterr)
{
    struct input *input = &import->input;
    TRY(input_open(input, reterr));
    while (!input_is_over(input)) {
        TRY(input_read(input, reterr));
        for (struct bytes line; input_next(input, &line);) {
            TRY(import_line(import, line, reterr));
        }
    }
    if (input->file < input->file_count || input->rest.count > 0) {
        return err_set(reterr, PYR_ERR_CLOSED, "interrupted after line %" PRIu64, input->lines);
    }
    return PYR_OK;
}

static enum pyr_err import_files(struct kv_cli *cli, struct pyr_error *reterr)
{
    struct import import = {.options = &cli->options,
                            .input = {.session = cli->session,
                                      .delimiter = bytes_of_text("\n"),
                                      .line_bytes_max = IMPORT_LINE_BYTES_MAX}};
    struct pyr_error lost;
    struct pyr_producer_options options = {.batch_bytes = IMPORT_BATCH_BYTES};
    if (cli->options.ttl_ns > 0) {
        (void)snprintf(import.ttl.text, sizeof import.ttl.text, "%" PRId64,
                       cli->options.ttl_ns / (int64_t)NS_PER_MS);
    }
    TRY(pyr_producer_open(cli->client, cli->name, &options, &import.producer, reterr));
    enum pyr_err err = import_lines(&import, reterr);
    if (pyr_producer_close(import.producer, &lost) != PYR_OK) {
        err = err_set(reterr, lost.code, "some lines were not imported: %s", lost.message);
    }
    input_close(&import.input);
    TRY(err);
    if (cli->session->is_json) {
        json_put_uint(cli_json(cli->session), "records", import.records);
    } else {
        (void)printf("imported %s\n", plural(import.records, "record").text);
    }
    return PYR_OK;
}

/* -- Running a command -- */

static enum pyr_err kv_run(struct cli_session *session, kv_action *action, struct pyr_error *reterr)
{
    TRY(cli_connect(session, reterr));
    if (action == watch_table || action == import_files) {
        TRY(cli_catch_interrupt(session, "pyralog: kv: stopped immediately\n", reterr));
    }
    struct cli_schemas schemas;
    struct kv_cli cli = {.session = session,
                         .schemas = &schemas,
                         .options = *(struct kv_options *)session->options,
                         .name = session->args.operands[0],
                         .operands = session->args.operands + 1,
                         .operand_count = session->args.operand_count - 1,
                         .client = session->api};
    struct pyr_kv_options options = {0};
    options.level = (enum pyr_level)cli.options.level;

    TRY(pyr_kv_connect(cli.client, cli.name, &options, &cli.kv, reterr));
    enum pyr_err err = pyr_kv_reader_open(cli.kv, &cli.reader, reterr);
    if (err == PYR_OK) {
        cli.options.schemas.is_raw |= action == export_table || cli.options.is_counter;
        cli_schemas_open(&schemas, session, &cli.options.schemas);
        err = action(&cli, reterr);
        cli_schemas_close(&schemas);
    }
    if (err == PYR_ERR_TIMEOUT || err == PYR_ERR_OUTCOME_UNKNOWN) {
        transactions_note(session->client, cli.name, "blocks writes to its keys");
    }
    pyr_kv_reader_close(cli.reader);
    IGNORE_ERROR(pyr_kv_close(cli.kv, nullptr), "a served table buffers no writes");
    return err;
}

/* -- Options and help -- */

static const char *const levels[] = {[PYR_LEVEL_LEADER] = "leader",
                                     [PYR_LEVEL_LOCAL] = "local",
                                     [PYR_LEVEL_QUORUM] = "quorum"};

/* clang-format off */
#define FIELD(name) .field = offsetof(struct kv_options, name)
#define NUMBER_ROW(option, member, least, about)                                                  \
    {.name = (option), .value = "N", .kind = ARGS_NUMBER, FIELD(member),                          \
     .range = {(least), INT64_MAX - 1}, .help = (about)}
#define LEVEL_ROW                                                                                 \
    {.name = "level", .value = "LEVEL", .default_value = "leader", .kind = ARGS_CHOICE,           \
     FIELD(level), NAMES(levels),                                                                 \
     .help = "read consistency: leader (every acknowledged write), local (any replica, which "    \
             "may be stale), or quorum (confirmed with a quorum on each read)"}
#define TTL_ROW                                                                                   \
    {.name = "ttl", .value = "TIME", .kind = ARGS_DURATION, FIELD(ttl_ns),                        \
     .range = {NS_PER_MS, INT64_MAX}, .help = "let the written keys expire after this time"}
#define VALUE_ROWS                                                                                \
    {"counter", nullptr, nullptr, "decode the counters that kv incr writes", ARGS_FLAG,            \
     FIELD(is_counter)},                                                                          \
    DECODING_ROWS(offsetof(struct kv_options, schemas))
#define RANGE_ROWS                                                                                \
    {"prefix", "TEXT", nullptr, "only keys that start with this text", ARGS_TEXT, FIELD(prefix)},  \
    {"first", "KEY", nullptr, "only this key and later ones", ARGS_TEXT, FIELD(first)},            \
    {"end", "KEY", nullptr, "only keys before this one", ARGS_TEXT, FIELD(end)}

/* Define `pyralog kv @verb`, which has the options in <verb>_rows and runs @action. */
#define KV_COMMAND(verb, action, operands, most, ...)                                             \
    static enum pyr_err verb##_run(struct cli_session *session, struct pyr_error *reterr)         \
    {                                                                                             \
        return kv_run(session, action, reterr);                                                   \
    }                                                                                             \
    const struct args_command kv_##verb##_command = {                                             \
        .words = "pyralog kv " #verb, OPTIONS(verb##_rows, struct kv_options),                    \
        .initial_values = &initial_options, .operand = (operands),                                \
        .operands_max = (most), .run = verb##_run, __VA_ARGS__}

static const struct args_option describe_rows[] = {CONNECT_ROWS("print one JSON object")};
KV_COMMAND(describe, describe_kv_table, "TABLE", 1,
    .summary = "show a table's settings, key counts and memory use",
    .usage = LINES("pyralog kv describe [options] TABLE"),
    .about = LINES("Shows a table's settings, and the statistics of each partition's leader."),
    .examples = LINES("pyralog kv describe users"));

static const struct args_option get_rows[] = {
    LEVEL_ROW,
    NUMBER_ROW("min-version", min_version, 0,
               "with --level=local, wait for the write that gave the first KEY this version"),
    VALUE_ROWS, CONNECT_ROWS("print one JSON object per key, with its version")};
KV_COMMAND(get, get_keys, "TABLE KEY", ARGS_OPERANDS_MAX,
    .summary = "print the values of keys",
    .usage = LINES("pyralog kv get [options] TABLE KEY..."),
    .about = LINES("Prints the value of a key. With several keys, prints a line for each, with the",
                   "key, a tab and the value. Fails if a key does not exist."),
    .examples = LINES("pyralog kv get users ada", "pyralog kv get --json users ada grace"));

static const struct args_option put_rows[] = {
    TTL_ROW, {"if-absent", nullptr, nullptr, "fail and write nothing if a key already exists",
     ARGS_FLAG, FIELD(if_absent)},
    CONNECT_ROWS("print the receipt as a JSON object")};
KV_COMMAND(put, put_keys, "TABLE KEY", ARGS_OPERANDS_MAX,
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
    CONNECT_ROWS("print the receipt as a JSON object")};
KV_COMMAND(del, delete_keys, "TABLE KEY", ARGS_OPERANDS_MAX,
    .summary = "delete keys",
    .usage = LINES("pyralog kv del [options] TABLE KEY..."),
    .about = LINES("Deletes keys. A key that does not exist is skipped. Several keys are deleted",
                   "atomically, and must be in one partition."),
    .examples = LINES("pyralog kv del users ada", "pyralog kv del --if-version=7 locks backup"));

static const struct args_option cas_rows[] = {
    TTL_ROW, CONNECT_ROWS("print the receipt as a JSON object")};
KV_COMMAND(cas, compare_and_swap, "TABLE KEY VERSION", 4,
    .summary = "set a key if it still has a given version",
    .usage = LINES("pyralog kv cas [options] TABLE KEY VERSION VALUE",
                   "pyralog kv cas [options] TABLE KEY VERSION < FILE"),
    .about = LINES("Compare-and-swap: sets a key only if it has VERSION, as printed by",
                   "pyralog kv put or pyralog kv get --json. Otherwise fails and writes nothing."),
    .examples = LINES("pyralog kv cas settings mode 7 maintenance"));

static const struct args_option incr_rows[] = {
    {.name = "by", .value = "N", .default_value = "1", .kind = ARGS_NUMBER, FIELD(amount),
     .range = {-INT64_MAX, INT64_MAX}, .help = "the amount to add, which may be negative"},
    CONNECT_ROWS("print one JSON object")};
KV_COMMAND(incr, increment_counter, "TABLE KEY", 2,
    .summary = "add to a counter",
    .usage = LINES("pyralog kv incr [options] TABLE KEY"),
    .about = LINES("Adds to a counter and prints its new value. A missing key counts as 0.",
                   "A counter is an 8-byte big-endian integer; read it with kv get --counter."),
    .examples = LINES("pyralog kv incr visits home", "pyralog kv incr --by=-5 stock apples"));

static const struct args_option scan_rows[] = {
    RANGE_ROWS,
    {"index", "NAME", nullptr,
     "scan this secondary index; --prefix, --first and --end then refer to its field",
     ARGS_TEXT, FIELD(index)},
    {"reverse", nullptr, nullptr, "scan in descending order", ARGS_FLAG, FIELD(is_backward)},
    NUMBER_ROW("limit", limit, 1, "stop after N keys"),
    {"keys-only", nullptr, nullptr, "do not read or print the values", ARGS_FLAG,
     FIELD(is_keys_only)},
    LEVEL_ROW, VALUE_ROWS, CONNECT_ROWS_STREAM("print one JSON object per key, with its version")};
KV_COMMAND(scan, scan_table, "TABLE", 1,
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
    LEVEL_ROW, VALUE_ROWS, CONNECT_ROWS_STREAM("print one JSON object per change")};
KV_COMMAND(watch, watch_table, "TABLE", 1,
    .summary = "print a table's changes as they happen",
    .usage = LINES("pyralog kv watch [options] TABLE"),
    .about = LINES("Prints a line for each change, with put or del, the key and the value,",
                   "separated by tabs. A record without a key is shown as an event. When it stops,",
                   "the command prints a --from option with which to continue without a gap."),
    .examples = LINES("pyralog kv watch --prefix=feature/ settings",
                      "pyralog kv watch --from=120,97,133 users"));

static const struct args_option import_rows[] = {
    {"key-field", "NAME", nullptr,
     "store each whole line as a value, under the key in this top-level field",
     ARGS_TEXT, FIELD(key_field)},
    TTL_ROW, CONNECT_ROWS_STREAM("print one JSON object")};
KV_COMMAND(import, import_files, "TABLE", ARGS_OPERANDS_MAX,
    .summary = "load keys and values from JSON lines",
    .usage = LINES("pyralog kv import [options] TABLE [FILE...]"),
    .about = LINES("Reads one JSON object per line from the files or the standard input, with the",
                   "fields key and value as pyralog kv export writes them. A null value deletes",
                   "the key. An import is not atomic, but it can safely be repeated."),
    .examples = LINES("pyralog kv import users users.jsonl",
                      "pyralog kv import --key-field=id orders orders.jsonl"));

static const struct args_option export_rows[] = {
    RANGE_ROWS, LEVEL_ROW, CONNECT_ROWS_STREAM("has no effect, because the output is always JSON")};
KV_COMMAND(export, export_table, "TABLE", 1,
    .summary = "write keys and values as JSON lines",
    .usage = LINES("pyralog kv export [options] TABLE"),
    .about = LINES("Prints one JSON object per key, for pyralog kv import. Binary data is encoded",
                   "in base64. An export is not a snapshot, and does not include expiry times."),
    .examples = LINES("pyralog kv export users > users.jsonl"));
/* clang-format on */

#undef FIELD
