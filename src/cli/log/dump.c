/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog log dump`: prints the batches in segment files, or the entries in the WAL.
 *
 * Segments are read sequentially without their index files, so that a file that recovery rejects
 * can still be inspected. A bad batch is corruption if the checkpoint says that it was synced. A
 * bad batch past the synced data may just be a torn write, which WAL replay repairs.
 */
#include "cli/log/dump.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "admin/inspect/cursor.h"
#include "base/assert.h"
#include "base/endian.h"
#include "base/json.h"
#include "cli/commands.h"
#include "io/full_io.h"
#include "segment/rebuild_index.h"

/* -- Segments -- */

/* Read @count bytes at @position into dump->batch; *@ret_count is smaller at end of file. */
static enum pyr_err bytes_read(struct dump *dump,
                               struct io_file *file,
                               int64_t position,
                               size_t count,
                               size_t *ret_count,
                               struct pyr_error *reterr)
{
    int error = io_read_whole(dump->offline->io, file, (struct bytes_mut){dump->batch, count},
                              position, ret_count);
    return err_check_errno(reterr, error, "read at position %" PRId64, position);
}

/* Read the batch at @position into dump->batch. *@ret_count is 0 at the end of the data. Fails if
 * there is no valid batch. */
static enum pyr_err batch_read(struct dump *dump,
                               struct io_file *file,
                               int64_t position,
                               size_t *ret_count,
                               struct pyr_error *reterr)
{
    static const uint8_t nothing[BATCH_HEADER_BYTES] = {0};
    size_t count = 0;
    *ret_count = 0;
    TRY(bytes_read(dump, file, position, BATCH_HEADER_BYTES, &count, reterr));
    if (count == 0 || memcmp(dump->batch, nothing, count) == 0) {
        return PYR_OK;
    }
    struct batch_header header;
    enum pyr_err err = batch_header_read((struct bytes){dump->batch, count}, &header, reterr);
    if (err != PYR_ERR_OUT_OF_RANGE && err != PYR_OK) {
        return err;
    }
    /* The length and magic are already validated; read the rest of the batch. */
    bool has_length = count >= BATCH_HEADER_BYTES;
    uint32_t length = has_length ? get_be32(dump->batch + BATCH_LENGTH_POSITION) : 0;
    size_t whole = (size_t)length + BATCH_LENGTH_END;
    if (whole < BATCH_HEADER_BYTES || whole > BATCH_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_CORRUPT, "invalid batch length");
    }
    TRY(bytes_read(dump, file, position, whole, &count, reterr));
    if (count < whole) {
        return err_set(reterr, PYR_ERR_CORRUPT, "the file ends within the batch");
    }
    *ret_count = whole;
    return PYR_OK;
}

/* Report an unreadable batch at @position of @file. */
static void report_bad_batch(const struct offline_log *log,
                             const char *file,
                             int64_t position,
                             bool is_damage,
                             const struct pyr_error *error)
{
    (void)fflush(stdout);
    (void)fprintf(stderr, "pyralog: log dump: '%s/%s', position %" PRId64 ": %s%s\n", log->name,
                  file, position, error->message,
                  is_damage ? "; run pyralog log verify for a full check"
                            : "; this is past the recovery point and may be a torn write");
}

/* Set @dump->internal_count to the number of internal (non-user) entries before the segment at
 * @base. The number comes from the segment's .digest index file; if that is unreadable, leave
 * @dump->internal_count unchanged. */
static void internal_count_load(struct dump *dump,
                                const struct offline_log *log,
                                const char *dir,
                                int64_t base)
{
    const struct segment_identity identity = {log->id, base};
    enum segment_status status = SEGMENT_STATUS_BAD;
    struct segment_info info;
    if (segment_probe(dump->offline->io, dir, &identity, &status, &info, nullptr) == PYR_OK &&
        status != SEGMENT_STATUS_BAD) {
        dump->internal_count = info.start.internal_count;
    }
}

static enum pyr_err segment_dump(struct dump *dump,
                                 const struct offline_log *log,
                                 const char *name,
                                 struct pyr_error *reterr)
{
    char dir[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    struct io_file *file;
    dir_path(&dump->offline->dir, log->name, dir);
    segment_path_join(path, dir, name);
    int error = io_open(dump->offline->io, path, IO_OPEN_READ, &file);
    TRY(err_check_errno(reterr, error, "open '%s'", path));
    dump_heading(dump, log->name, name);
    int64_t position = 0;
    int64_t offset_next = -1;
    struct pyr_error damage = {.code = PYR_OK};
    enum pyr_err err = PYR_OK;
    while (!dump_is_full(dump)) {
        size_t count = 0;
        err = batch_read(dump, file, position, &count, &damage);
        if (err != PYR_OK || count == 0) {
            break;
        }
        struct bytes batch = {dump->batch, count};
        err = dump_batch(dump, log->name, name, position, batch, &damage);
        if (err != PYR_OK) {
            break;
        }
        const struct batch_header header = batch_header_of(batch);
        offset_next = batch_offset_end(&header);
        position += (int64_t)count;
    }
    io_close(dump->offline->io, file);
    if (err == PYR_ERR_IO || err_is_shortage(err)) {
        err_wrap(&damage, "'%s'", path);
        *reterr = damage;
        return err;
    }
    if (err != PYR_OK) {
        bool is_damage = offset_next < log->offset_segments;
        dump->damaged += is_damage ? 1 : 0;
        report_bad_batch(log, name, position, is_damage, &damage);
    }
    return PYR_OK;
}

static enum pyr_err log_dump(struct dump *dump,
                             const struct offline_log *log,
                             struct pyr_error *reterr)
{
    char dir[PATH_BYTES_MAX];
    dir_path(&dump->offline->dir, log->name, dir);
    dump->internal_count = 0;
    for (size_t index = 0; index < log->segments && !dump_is_full(dump); index++) {
        char name[32];
        (void)snprintf(name, sizeof name, "%020" PRId64 ".log", log->bases[index]);
        internal_count_load(dump, log, dir, log->bases[index]);
        TRY(segment_dump(dump, log, name, reterr));
    }
    if (log->wal_batches > 0 && !dump->options->is_json) {
        (void)printf("%s: %s with %s only in the WAL; use --wal to show them\n", log->name,
                     plural(log->wal_batches, "batch").text,
                     plural(log->wal_records, "record").text);
    }
    return PYR_OK;
}

/* Print the batches of an inline log, which are in the checkpoint and the WAL. */
static enum pyr_err inline_dump(struct dump *dump,
                                const struct offline_log *log,
                                struct pyr_error *reterr)
{
    struct cursor cursor;
    struct cursor_batch batch;
    enum pyr_err err = PYR_OK;
    cursor_open(dump->offline, log, &cursor);
    dump->internal_count = 0;
    dump_heading(dump, log->name, "inline");
    while (err == PYR_OK && !dump_is_full(dump) && cursor_next(&cursor, &batch)) {
        err = dump_batch(dump, log->name, "inline", (int64_t)batch.position, batch.data, reterr);
    }
    if (err == PYR_OK && cursor.fault[0] != '\0') {
        err = err_set(reterr, PYR_ERR_CORRUPT, "log '%s': %s", log->name, cursor.fault);
    }
    cursor_close(&cursor);
    return err;
}

/* -- WAL -- */

static const char *entry_kind_name(enum wal_entry_kind kind)
{
    static const char *const names[] = {
        [WAL_ENTRY_APPEND] = "append",         [WAL_ENTRY_APPEND_INDIRECT] = "append-indirect",
        [WAL_ENTRY_TRUNCATE] = "truncate",     [WAL_ENTRY_PROMISE] = "promise",
        [WAL_ENTRY_CHECKPOINT] = "checkpoint", [WAL_ENTRY_COMMIT] = "commit",
        [WAL_ENTRY_RESTART] = "restart",       [WAL_ENTRY_CLOCK] = "clock",
        [WAL_ENTRY_PADDING] = "padding",
    };
    return kind < COUNT_OF(names) && names[kind] ? names[kind] : "unknown";
}

/* Print the records of the indirect entry @view of @log, if they are still in the segment. */
static enum pyr_err indirect_dump(struct dump *dump,
                                  const struct offline_log *log,
                                  const struct wal_inspect_entry *view,
                                  struct pyr_error *reterr)
{
    struct bypass_read read;
    enum pyr_err err = offline_bypass_read(dump->offline, log, &view->entry, 0, &read, reterr);
    for (struct batch_iter iter = {.rest = read.batches};
         err == PYR_OK && batch_iter_next(&iter);) {
        err = dump_batch(dump, log->name, "", (int64_t)view->position, iter.data, reterr);
    }
    io_free(dump->offline->io, read.memory);
    return err;
}

/* Print the entry @view with the label @kind. */
static enum pyr_err entry_dump(struct dump *dump,
                               const struct wal_inspect_entry *view,
                               const char *kind,
                               struct pyr_error *reterr)
{
    const struct wal_entry *entry = &view->entry;
    const struct offline_log *log = offline_log_find(dump->offline, nullptr, &entry->log);
    const char *name = log ? log->name : "-";
    bool is_other = dump->options->log && strcmp(dump->options->log, name) != 0;
    bool has_offset = log && entry->kind != WAL_ENTRY_CLOCK;
    int64_t offset = has_offset ? offline_record_offset(log, entry->offset) : entry->offset;
    dump->internal_count = entry->offset - offset;
    if (is_other || offset < dump->options->from) {
        return PYR_OK;
    }
    ASSERT(entry->parts[1].count == 0);
    if (dump->options->shows_records && log && entry->kind == WAL_ENTRY_APPEND_INDIRECT) {
        return indirect_dump(dump, log, view, reterr);
    }
    bool is_append = entry->kind == WAL_ENTRY_APPEND;
    if (dump->options->shows_records && (!is_append || view->is_repeat)) {
        return PYR_OK;
    }
    if (dump->options->shows_records) {
        for (struct batch_iter iter = {.rest = entry->parts[0]}; batch_iter_try_next(&iter);) {
            TRY(dump_batch(dump, name, "", (int64_t)view->position, iter.data, reterr));
        }
        return PYR_OK;
    }
    dump->printed++;
    if (dump->options->is_json) {
        struct json json = json_start(stdout);
        json_put_text(&json, "entry", kind);
        json_put_text(&json, "log", name);
        json_put_uint(&json, "position", view->position);
        json_put_int(&json, "offset", offset);
        json_put_int(&json, "epoch", entry->epoch);
        json_put_uint(&json, "number", entry->number);
        json_put_uint(&json, "bytes", entry->parts[0].count);
        json_put_bool(&json, "is_repeat", view->is_repeat);
        json_finish(&json);
        return PYR_OK;
    }
    (void)printf("%16" PRIu64 "  %-15s %-24s %14" PRId64 " %6" PRId32 " %10zu%s\n", view->position,
                 kind, name, offset, entry->epoch, entry->parts[0].count,
                 view->is_repeat ? "  repeated" : "");
    return PYR_OK;
}

static void flush_dump(const struct dump *dump, const struct wal_flush_header *header)
{
    const char *mark = header->flags & WAL_FLUSH_CLEAN   ? "  clean stop"
                       : header->flags & WAL_FLUSH_CUT   ? "  truncated by a repair"
                       : header->flags & WAL_FLUSH_EMPTY ? "  empty"
                                                         : "";
    if (dump->options->is_json) {
        struct json json = json_start(stdout);
        json_put_uint(&json, "flush", header->sequence);
        json_put_uint(&json, "position", header->position);
        json_put_uint(&json, "run", header->run);
        json_put_uint(&json, "durable_upto", header->durable_upto);
        json_put_uint(&json, "bytes", header->bytes);
        json_put_uint(&json, "entries", header->entry_count);
        json_finish(&json);
        return;
    }
    (void)printf("flush %" PRIu64 " at position %" PRIu64 ", written after WAL startup #%" PRIu64
                 ", durable up to %" PRIu64 ", %" PRIu32 " bytes%s\n",
                 header->sequence, header->position, header->run, header->durable_upto,
                 header->bytes, mark);
}

/* Print the batches stored in the checkpoint of @inspect. They were uncommitted at checkpoint time,
 * so they are in no segment, and their WAL entries are gone. */
static enum pyr_err dump_checkpoint_batches(struct dump *dump,
                                            const struct wal_inspect *inspect,
                                            struct pyr_error *reterr)
{
    struct wal_inspect_info info;
    wal_inspect_info(inspect, &info);
    uint32_t count = 0;
    size_t position = checkpoint_header_bytes();
    if (info.checkpoint_body.count > 0) {
        TRY(checkpoint_header_decode(info.checkpoint_body, &count, reterr));
    }
    for (uint32_t index = 0; index < count; index++) {
        struct log_state state;
        TRY(checkpoint_entry_decode(info.checkpoint_body, &position, &state, reterr));
        struct batch_iter iter = {.rest = state.cached};
        while (!dump_is_full(dump) && batch_iter_try_next(&iter)) {
            const struct wal_inspect_entry view = {.position = info.resume_position,
                                                   .entry = {.kind = WAL_ENTRY_APPEND,
                                                             .log = state.id,
                                                             .offset = iter.header.base_offset,
                                                             .epoch = iter.header.epoch,
                                                             .parts = {iter.data}}};
            TRY(entry_dump(dump, &view, "kept", reterr));
        }
    }
    return PYR_OK;
}

/* Print the WAL writes returned by @next, with their entries. Sets *@ret_is_damage if @next hit
 * corruption. */
static enum pyr_err flushes_dump(struct dump *dump,
                                 struct wal_inspect *inspect,
                                 enum pyr_err (*next)(struct wal_inspect *inspect,
                                                      const struct wal_flush_header **ret_header,
                                                      struct pyr_error *reterr),
                                 bool *ret_is_damage,
                                 struct pyr_error *reterr)
{
    const struct wal_flush_header *header = nullptr;
    bool shows_flush = !dump->options->log && !dump->options->shows_records;
    while (!dump_is_full(dump)) {
        enum pyr_err err = next(inspect, &header, reterr);
        *ret_is_damage = err == PYR_ERR_CORRUPT;
        if (err != PYR_OK || !header) {
            return err;
        }
        if (shows_flush) {
            flush_dump(dump, header);
        }
        struct wal_inspect_entry entry;
        while (!dump_is_full(dump) && wal_inspect_entry(inspect, &entry)) {
            TRY(entry_dump(dump, &entry, entry_kind_name(entry.entry.kind), reterr));
        }
    }
    return PYR_OK;
}

/* Print the intact WAL entries that follow the corruption described by @error; a repair would
 * discard them. The command still fails. */
static enum pyr_err dump_after_damage(struct dump *dump,
                                      struct wal_inspect *inspect,
                                      const struct pyr_error *error)
{
    struct wal_inspect_end end;
    struct pyr_error rest_error;
    bool is_damage = false;
    wal_inspect_end(inspect, &end);
    if (dump->options->is_json) {
        struct json json = json_start(stdout);
        json_put_text(&json, "damage", error->message);
        json_put_uint(&json, "position", end.position);
        json_finish(&json);
    } else {
        (void)printf("Damaged at %" PRIu64 ". The following entries are intact:\n", end.position);
    }
    enum pyr_err err = flushes_dump(dump, inspect, wal_inspect_next_lost, &is_damage, &rest_error);
    return err == PYR_ERR_IO || err_is_shortage(err) ? err : PYR_ERR_CORRUPT;
}

/* Print the WAL of shard @index, starting at its checkpoint. */
static enum pyr_err wal_dump(struct dump *dump, uint32_t index, struct pyr_error *reterr)
{
    struct wal_inspect *inspect;
    TRY(offline_wal_open(dump->offline, index, &inspect, reterr));
    if (!dump->options->is_json) {
        (void)printf("%16s  %-15s %-24s %14s %6s %10s\n", "POSITION", "ENTRY", "LOG", "OFFSET",
                     "EPOCH", "BYTES");
    }
    struct pyr_error error = {.code = PYR_OK};
    bool is_damage = false;
    enum pyr_err err = dump_checkpoint_batches(dump, inspect, &error);
    if (err == PYR_OK) {
        err = flushes_dump(dump, inspect, wal_inspect_flush, &is_damage, &error);
    }
    if (is_damage) {
        err = dump_after_damage(dump, inspect, &error);
    }
    if (err != PYR_OK) {
        *reterr = error;
    }
    wal_inspect_close(inspect);
    return err;
}

/* -- The command -- */

static enum pyr_err dump_all(struct dump *dump, struct pyr_error *reterr)
{
    struct offline *offline = dump->offline;
    if (dump->options->log && !offline_log_find(offline, dump->options->log, nullptr)) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "--log: log '%s' not found; see pyralog log stat",
                       dump->options->log);
    }
    for (uint32_t index = 0; dump->options->shows_wal && index < offline->wal_count; index++) {
        TRY(wal_dump(dump, index, reterr));
    }
    for (size_t index = 0; !dump->options->shows_wal && index < offline->log_count; index++) {
        const struct offline_log *log = &offline->logs[index];
        bool is_wanted = !dump->options->log || strcmp(dump->options->log, log->name) == 0;
        if (is_wanted && (log->has_dir || log->is_inline) && !dump_is_full(dump)) {
            TRY((log->is_inline ? inline_dump : log_dump)(dump, log, reterr));
        }
    }
    return PYR_OK;
}

static enum pyr_err dump_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct offline offline;
    TRY(offline_open_batches(nullptr, session->args.operands[0], &offline, reterr));
    struct dump dump = {.options = session->options,
                        .offline = &offline,
                        .batch = malloc(BATCH_BYTES_MAX)};
    ASSERT(dump.batch);
    enum pyr_err err = dump_all(&dump, reterr);
    session->status = dump.damaged > 0 ? err_exit_status(PYR_ERR_CORRUPT) : 0;
    free(dump.batch);
    free(dump.decompressed);
    offline_close(&offline);
    return err;
}

#define FIELD(name) .field = offsetof(struct dump_options, name)

static const struct args_option dump_table[] = {
    {"log", "NAME", nullptr, "only this log, such as orders-0", ARGS_TEXT, FIELD(log)},
    {"from", "OFFSET", "0", "start at the batch or record with this offset", ARGS_NUMBER,
     FIELD(from), .range = {0, INT64_MAX}},
    {"limit", "N", nullptr, "stop after N lines (default: no limit)", ARGS_NUMBER, FIELD(limit),
     .range = {1, INT64_MAX}},
    {"records", nullptr, nullptr, "show each record: offset, time, key = value, [headers]",
     ARGS_FLAG, FIELD(shows_records)},
    {"wal", nullptr, nullptr, "show the WAL instead of the segments", ARGS_FLAG, FIELD(shows_wal)},
    {"json", nullptr, nullptr, "print one JSON object per line", ARGS_FLAG, FIELD(is_json)},
};

const struct args_command log_dump_command = {
    .words = "pyralog log dump",
    .summary = "print batches, records or WAL entries",
    .usage = LINES(
        "pyralog log dump [--log=NAME] [--from=OFFSET] [--limit=N] [--records] [--json] DIR",
        "pyralog log dump --wal [--log=NAME] [--from=OFFSET] [--limit=N] [--records] [--json] DIR"),
    .about = LINES(
        "Prints the batches in the segment files of the data directory DIR. With --wal, prints the",
        "WAL entries that recovery would replay, and any that follow a corruption. The directory",
        "must not be in use, and is not modified."),
    OPTIONS(dump_table, struct dump_options),
    .operand = "DIR",
    .examples = LINES("pyralog log dump --log=orders-0 --from=1000 --limit=10 --records ./data",
                      "pyralog log dump --wal ./data"),
    .run = dump_run,
};

#undef FIELD
