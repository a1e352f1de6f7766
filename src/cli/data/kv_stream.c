/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The kv commands that move many entries: scan, export, watch and import.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/describe.h"
#include "admin/format.h"
#include "base/endian.h"
#include "base/time_units.h"
#include "cli/common/terminal.h"
#include "cli/data/kv.h"
#include "cli/data/produce_input.h"
#include "client/api.h"
#include "protocol/http/body.h"
#include "protocol/http/tables.h"
#include "record/iterator.h"

enum {
    BAR_COLUMNS = 20,
    PROGRESS_MS = 200,
    WATCH_WAIT_MS = 100, /* How long a watch takes at most to notice a signal. */
    /* A node that has evicted a value reads the value's whole batch from disk, so keep it small. */
    IMPORT_BATCH_BYTES = 16 * 1024,
    IMPORT_READ_BYTES = 1024 * 1024,
};

/* JSON escapes a byte with up to six characters. */
#define IMPORT_LINE_BYTES_MAX (6 * (size_t)BATCH_BYTES_MAX)

static struct pyr_kv_key key_of(const char *text)
{
    return (struct pyr_kv_key){text, text ? strlen(text) : 0};
}

static struct pyr_kv_range range_of(const struct kv_cli_options *options)
{
    return (struct pyr_kv_range){.prefix = key_of(options->prefix),
                                 .first = key_of(options->first),
                                 .end = key_of(options->end),
                                 .index = options->index,
                                 .is_backward = options->is_backward,
                                 .is_keys_only = options->is_keys_only};
}

enum pyr_err kv_cli_print_value(const struct kv_cli *cli,
                                const struct pyr_kv_entry *entry,
                                struct pyr_error *reterr)
{
    if (!cli->options.is_counter) {
        (void)fwrite(entry->value, 1, entry->value_bytes, stdout);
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
    if (cli->options.reach.is_json) {
        table_put_entry(stdout, entry, partition, !cli->options.is_keys_only);
        (void)putchar('\n');
        return PYR_OK;
    }
    if (entry->key) {
        (void)fwrite(entry->key, 1, entry->key_bytes, stdout);
    }
    bool has_value = entry->value && !cli->options.is_keys_only;
    (void)putchar(has_value ? '\t' : '\n');
    return has_value ? kv_cli_print_value(cli, entry, reterr) : PYR_OK;
}

/* -- Scan and export -- */

static void show_scan_progress(struct io *io, uint64_t count, uint64_t total, uint64_t *due_ns)
{
    uint64_t now_ns = io_now_mono_ns(io);
    if (now_ns >= *due_ns) {
        *due_ns = now_ns + PROGRESS_MS * NS_PER_MS;
        total = total > count ? total : count;
        (void)fprintf(stderr, "\r%s of about %s keys [%-*s]\x1b[K", format_count(count).text,
                      format_count(total).text, BAR_COLUMNS,
                      format_bar((double)count, (double)total, BAR_COLUMNS).text);
    }
}

enum pyr_err kv_cli_scan(struct kv_cli *cli, struct pyr_error *reterr)
{
    struct pyr_kv_range range = range_of(&cli->options);
    struct pyr_kv_entry entry;
    bool is_live = terminal_can_redraw(stderr) && !isatty(STDOUT_FILENO) && cli->options.limit == 0;
    uint64_t due_ns = io_now_mono_ns(cli->client->io) + NS_PER_S;
    uint64_t total = 0;
    uint64_t count = 0;

    range.limit = (uint64_t)cli->options.limit;
    enum pyr_err err = is_live ? pyr_kv_estimate(cli->reader, &range, &total, reterr) : PYR_OK;
    if (err == PYR_OK) {
        err = pyr_kv_scan(cli->reader, &range, reterr);
    }
    while (err == PYR_OK && !ferror(stdout) && pyr_kv_next(cli->reader, &entry)) {
        err =
            print_entry(cli, &entry, pyr_kv_partition(cli->kv, entry.key, entry.key_bytes), reterr);
        if (is_live) {
            show_scan_progress(cli->client->io, ++count, total, &due_ns);
        }
    }
    (void)fputs(is_live ? "\r\x1b[K" : "", stderr);
    return err == PYR_OK ? pyr_kv_scan_error(cli->reader, reterr) : err;
}

/* -- Watch -- */

enum pyr_err kv_cli_watch(struct kv_cli *cli, struct pyr_error *reterr)
{
    const struct pyr_kv_range range = range_of(&cli->options);
    struct pyr_kv_info info;
    struct pyr_kv_watch *watch = NULL;
    struct pyr_record change;
    int64_t left = cli->options.limit > 0 ? cli->options.limit : INT64_MAX;

    pyr_kv_describe(cli->kv, &info);
    enum pyr_err err = http_table_watch_open(cli->kv, &range, cli->options.from, &watch, reterr);
    while (err == PYR_OK && left > 0 && fflush(stdout) == 0 &&
           !interrupt_is_requested(&cli->interrupt)) {
        err = pyr_kv_watch_next(watch, WATCH_WAIT_MS, &change, reterr);
        if (err == PYR_OK) {
            const struct pyr_kv_entry entry = {change.key, change.key_bytes, change.value,
                                               change.value_bytes, change.offset};
            const char *kind = !change.key ? "event" : change.value ? "put\t" : "del\t";
            (void)fputs(cli->options.reach.is_json ? "" : kind, stdout);
            err = print_entry(cli, &entry, pyr_kv_watch_partition(watch), reterr);
            left--;
        } else if (err == PYR_ERR_TIMEOUT) {
            err = PYR_OK;
        }
    }
    /* After a failed write, the position would be past a change that was not printed. */
    if (err == PYR_OK && fflush(stdout) == 0 && !ferror(stdout)) {
        const int64_t *versions = pyr_kv_watch_position(watch);
        for (uint32_t index = 0; index < info.partitions; index++) {
            (void)fprintf(stderr, "%s%" PRId64, index == 0 ? "to continue, use --from=" : ",",
                          versions[index]);
        }
        (void)fputc('\n', stderr);
    }
    pyr_kv_watch_close(watch);
    return err;
}

/* -- Import -- */

struct import {
    const struct kv_cli_options *options;
    struct pyr_producer *producer;
    struct input input;
    struct formatted ttl; /* The value of the TTL header; empty for none. */
    uint64_t lines;
    uint64_t records;
};

/* Return the key and value of @line, which was parsed into @object. A numeric key is formatted into
 * @number. Stores any problem in @error. */
static struct pyr_record record_of_line(const char *key_field,
                                        struct bytes line,
                                        cJSON *object,
                                        struct formatted *number,
                                        struct pyr_error *error)
{
    const char *name = key_field ? key_field : "key";
    struct bytes key = {0};
    if (cJSON_IsNumber(cJSON_GetObjectItemCaseSensitive(object, name))) {
        const struct parse_range exact = {1 - BODY_NATURAL.max, BODY_NATURAL.max - 1};
        (void)snprintf(number->text, sizeof number->text, "%" PRId64,
                       body_take_int(object, name, exact, error));
        key = bytes_of_text(number->text);
    } else {
        key = body_take_bytes(object, name, error);
    }
    bool has_value = key_field || cJSON_GetObjectItemCaseSensitive(object, "value");
    struct bytes value = key_field ? line : body_take_bytes(object, "value", error);
    if (error->code == PYR_OK && (!key.data || !has_value)) {
        (void)err_set(error, PYR_ERR_INVALID, "the object has no field '%s'%s",
                      key.data ? "value" : name,
                      key_field ? "" : "; to import whole objects, use --key-field");
    }
    if (error->code == PYR_OK && key.count > KV_KEY_BYTES_MAX) {
        (void)err_set(error, PYR_ERR_TOO_LARGE, "the key has %zu bytes, but the limit is %zu",
                      key.count, KV_KEY_BYTES_MAX);
    }
    return (struct pyr_record){.key = key.data,
                               .key_bytes = key.count,
                               .value = value.data,
                               .value_bytes = value.count};
}

static enum pyr_err import_line(struct import *import, struct bytes line, struct pyr_error *reterr)
{
    const struct pyr_header ttl = {RECORD_TTL_HEADER, strlen(RECORD_TTL_HEADER), import->ttl.text,
                                   strlen(import->ttl.text)};
    struct formatted number;
    cJSON *object = NULL;

    import->lines++;
    line.count -= line.count > 0 && line.data[line.count - 1] == '\r';
    if (line.count == 0) {
        return PYR_OK;
    }
    reterr->code = body_parse_text("the line", line, &object, reterr);
    if (reterr->code == PYR_OK) {
        struct pyr_record record =
            record_of_line(import->options->key_field, line, object, &number, reterr);
        record.headers = &ttl;
        record.header_count = ttl.value_bytes > 0 && record.value;
        if (reterr->code == PYR_OK) {
            reterr->code = pyr_producer_start(import->producer, PYR_PARTITION_ANY, &record, NULL,
                                              NULL, reterr);
        }
    }
    cJSON_Delete(object);
    if (reterr->code != PYR_OK) {
        err_wrap(reterr, "stopped at line %" PRIu64, import->lines);
    }
    import->records += reterr->code == PYR_OK;
    return reterr->code;
}

/* Import all lines. @buffer has space for the longest line and one more read. */
static enum pyr_err import_lines(struct import *import, uint8_t *buffer, struct pyr_error *reterr)
{
    size_t held = 0;
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && !input_is_over(&import->input)) {
        size_t file = import->input.file;
        size_t count = 0;
        err = input_read(&import->input, (struct bytes_mut){buffer + held, IMPORT_READ_BYTES},
                         &count, reterr);
        if (import->input.file != file && held > 0) { /* The last line has no newline. */
            buffer[held + count++] = '\n';
        }
        uint8_t *line = buffer;
        uint8_t *last = buffer + held + count;
        for (uint8_t *end = memchr(buffer + held, '\n', count); end && err == PYR_OK;
             end = memchr(line, '\n', (size_t)(last - line))) {
            err = import_line(import, (struct bytes){line, (size_t)(end - line)}, reterr);
            line = end + 1;
        }
        held = (size_t)(last - line);
        memmove(buffer, line, held);
        if (err == PYR_OK && held > IMPORT_LINE_BYTES_MAX) {
            err = err_set(reterr, PYR_ERR_TOO_LARGE, "line %" PRIu64 " is longer than %s",
                          import->lines + 1, format_bytes(IMPORT_LINE_BYTES_MAX).text);
        }
        input_show_progress(&import->input, import->lines);
    }
    if (err == PYR_OK && import->input.file < import->input.file_count) {
        return err_set(reterr, PYR_ERR_CLOSED, "interrupted after line %" PRIu64, import->lines);
    }
    return err;
}

enum pyr_err kv_cli_import(struct kv_cli *cli, struct pyr_error *reterr)
{
    struct import import = {.options = &cli->options};
    struct pyr_producer_options options;
    pyr_producer_options_init(&options);
    options.batch_bytes = IMPORT_BATCH_BYTES;
    if (cli->options.ttl_ns > 0) {
        (void)snprintf(import.ttl.text, sizeof import.ttl.text, "%" PRId64,
                       cli->options.ttl_ns / (int64_t)NS_PER_MS);
    }
    enum pyr_err err = input_open(cli->client->io, &cli->interrupt, cli->operands,
                                  cli->operand_count, &import.input, reterr);
    if (err != PYR_OK) {
        return err;
    }
    uint8_t *buffer = malloc(IMPORT_LINE_BYTES_MAX + IMPORT_READ_BYTES);
    err = buffer ? pyr_producer_open(cli->client, cli->name, &options, &import.producer, reterr)
                 : err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the input buffer");
    if (buffer && err == PYR_OK) {
        struct pyr_error lost;
        err = import_lines(&import, buffer, reterr);
        if (pyr_producer_flush(import.producer, &lost) != PYR_OK) {
            err = err_set(reterr, lost.code, "some lines were not imported: %s", lost.message);
        }
        pyr_producer_close(import.producer);
    }
    free(buffer);
    input_close(&import.input);
    if (err == PYR_OK && cli->options.reach.is_json) {
        (void)printf("{\"records\":%" PRIu64 "}\n", import.records);
    } else if (err == PYR_OK) {
        (void)printf("imported %s\n", plural(import.records, "record").text);
    }
    return err;
}
