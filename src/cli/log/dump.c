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

#include "admin/format.h"
#include "base/assert.h"
#include "base/endian.h"
#include "cli/commands.h"
#include "cli/common/json.h"
#include "cli/log/cursor.h"
#include "io/by_path.h"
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
    if (count > dump->batch_bytes) {
        uint8_t *grown = realloc(dump->batch, count);
        if (!grown) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a batch of %zu bytes",
                           count);
        }
        dump->batch = grown;
        dump->batch_bytes = count;
    }
    size_t done = 0;
    size_t moved = 1;
    while (done < count && moved > 0) {
        struct bytes_mut rest = {dump->batch + done, count - done};
        int error = io_read_at(dump->offline->io, file, rest, position + (int64_t)done, &moved);
        TRY(err_check_errno(reterr, error, "read at position %" PRId64, position));
        done += moved;
    }
    ASSERT(done <= count);
    *ret_count = done;
    return PYR_OK;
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
    err = bytes_read(dump, file, position, whole, &count, reterr);
    if (err == PYR_OK && count < whole) {
        return err_set(reterr, PYR_ERR_CORRUPT, "the file ends within the batch");
    }
    *ret_count = whole;
    return err;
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
    if (segment_probe(dump->offline->io, dir, &identity, &status, &info, NULL) == PYR_OK &&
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
    if (!segment_path_join(path, dir, name)) {
        return err_set(reterr, PYR_ERR_INVALID, "path of '%s' is too long", name);
    }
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
        struct batch_header header;
        err = batch_header_read(batch, &header, &damage);
        ASSERT(err == PYR_OK); /* dump_batch has read it. */
        offset_next = batch_offset_end(&header);
        position += (int64_t)count;
    }
    io_close(dump->offline->io, file);
    if (err == PYR_ERR_IO || err == PYR_ERR_NO_MEMORY) {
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
    struct io_entries entries;
    dir_path(&dump->offline->dir, log->name, dir);
    TRY(io_dir_list(dump->offline->io, dir, &entries, reterr));
    enum pyr_err err = PYR_OK;
    dump->internal_count = 0;
    for (size_t index = 0; index < entries.count && err == PYR_OK && !dump_is_full(dump); index++) {
        int64_t base = 0;
        enum segment_kind kind = SEGMENT_KIND_LOG;
        enum segment_suffix suffix = SEGMENT_SUFFIX_NONE;
        bool is_segment = segment_name_parse(entries.rows[index].name, &base, &kind, &suffix) &&
                          kind == SEGMENT_KIND_LOG && suffix == SEGMENT_SUFFIX_NONE;
        if (is_segment) {
            internal_count_load(dump, log, dir, base);
            err = segment_dump(dump, log, entries.rows[index].name, reterr);
        }
    }
    io_entries_free(dump->offline->io, &entries);
    if (err == PYR_OK && log->wal_batches > 0 && !dump->options->is_json) {
        (void)printf("%s: %s with %s only in the WAL; use --wal to show them\n", log->name,
                     plural(log->wal_batches, "batch").text,
                     plural(log->wal_records, "record").text);
    }
    return err;
}

/* Print the batches of an inline log, which are in the checkpoint and the WAL. */
static enum pyr_err inline_dump(struct dump *dump,
                                const struct offline_log *log,
                                struct pyr_error *reterr)
{
    struct cursor cursor;
    struct cursor_batch batch;
    enum pyr_err err = cursor_open(dump->offline, log, &cursor, reterr);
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
    switch (kind) {
    case WAL_ENTRY_APPEND:
        return "append";
    case WAL_ENTRY_APPEND_INDIRECT:
        return "append-indirect";
    case WAL_ENTRY_TRUNCATE:
        return "truncate";
    case WAL_ENTRY_PROMISE:
        return "promise";
    case WAL_ENTRY_CHECKPOINT:
        return "checkpoint";
    case WAL_ENTRY_COMMIT:
        return "commit";
    case WAL_ENTRY_RESTART:
        return "restart";
    case WAL_ENTRY_CLOCK:
        return "clock";
    }
    return "unknown";
}

/* Print the records of the indirect entry @view of @log, if they are still in the segment. */
static enum pyr_err indirect_dump(struct dump *dump,
                                  const struct offline_log *log,
                                  const struct wal_inspect_entry *view,
                                  struct pyr_error *reterr)
{
    struct bypass_read read;
    struct batch_header header;
    enum pyr_err err = offline_bypass_read(dump->offline, log, &view->entry, 0, &read, reterr);
    for (struct bytes rest = read.batches;
         err == PYR_OK && batch_header_read(rest, &header, NULL) == PYR_OK;
         rest = (struct bytes){rest.data + header.bytes, rest.count - header.bytes}) {
        err = dump_batch(dump, log->name, "", (int64_t)view->position,
                         (struct bytes){rest.data, header.bytes}, reterr);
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
    const struct offline_log *log = offline_log_find(dump->offline, NULL, &entry->log);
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
        return dump_batch(dump, name, "", (int64_t)view->position, entry->parts[0], reterr);
    }
    dump->printed++;
    if (dump->options->is_json) {
        (void)printf("{");
        json_field(false, "entry", kind);
        json_field(true, "log", name);
        (void)printf(",\"position\":%" PRIu64 ",\"offset\":%" PRId64 ",\"epoch\":%" PRId32
                     ",\"number\":%" PRIu64 ",\"bytes\":%zu,\"is_repeat\":%s}\n",
                     view->position, offset, entry->epoch, entry->number, entry->parts[0].count,
                     view->is_repeat ? "true" : "false");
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
        (void)printf("{\"flush\":%" PRIu64 ",\"position\":%" PRIu64 ",\"run\":%" PRIu64
                     ",\"durable_upto\":%" PRIu64 ",\"bytes\":%" PRIu32 ",\"entries\":%" PRIu32
                     "}\n",
                     header->sequence, header->position, header->run, header->durable_upto,
                     header->bytes, header->entry_count);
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
    enum pyr_err err = PYR_OK;
    for (uint32_t index = 0; err == PYR_OK && index < count; index++) {
        struct log_state state;
        struct batch_header header;
        err = checkpoint_entry_decode(info.checkpoint_body, &position, &state, reterr);
        struct bytes rest = err == PYR_OK ? state.cached : (struct bytes){0};
        while (err == PYR_OK && !dump_is_full(dump) &&
               batch_header_read(rest, &header, NULL) == PYR_OK && header.bytes <= rest.count) {
            const struct wal_inspect_entry view = {.position = info.resume_position,
                                                   .entry = {.kind = WAL_ENTRY_APPEND,
                                                             .log = state.id,
                                                             .offset = header.base_offset,
                                                             .epoch = header.epoch,
                                                             .parts = {{rest.data, header.bytes}}}};
            ASSERT(header.bytes > 0);
            err = entry_dump(dump, &view, "kept", reterr);
            rest = (struct bytes){rest.data + header.bytes, rest.count - header.bytes};
        }
    }
    return err;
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
    const struct wal_flush_header *header = NULL;
    bool shows_flush = !dump->options->log && !dump->options->shows_records;
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && !dump_is_full(dump)) {
        err = next(inspect, &header, reterr);
        *ret_is_damage = err == PYR_ERR_CORRUPT;
        if (err != PYR_OK || !header) {
            break;
        }
        if (shows_flush) {
            flush_dump(dump, header);
        }
        struct wal_inspect_entry entry;
        while (err == PYR_OK && !dump_is_full(dump) && wal_inspect_entry(inspect, &entry)) {
            err = entry_dump(dump, &entry, entry_kind_name(entry.entry.kind), reterr);
        }
    }
    return err;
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
        (void)printf("{");
        json_field(false, "damage", error->message);
        (void)printf(",\"position\":%" PRIu64 "}\n", end.position);
    } else {
        (void)printf("Damaged at %" PRIu64
                     ". The following entries are intact, but a repair discards them:\n",
                     end.position);
    }
    enum pyr_err err = flushes_dump(dump, inspect, wal_inspect_next_lost, &is_damage, &rest_error);
    return err == PYR_ERR_IO || err == PYR_ERR_NO_MEMORY ? err : PYR_ERR_CORRUPT;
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
    if (dump->options->log && !offline_log_find(offline, dump->options->log, NULL)) {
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
    TRY(offline_open_batches(session->args.operands[0], &offline, reterr));
    struct dump dump = {.options = session->options, .offline = &offline};
    enum pyr_err err = dump_all(&dump, reterr);
    session->status = dump.damaged > 0 ? err_exit_status(PYR_ERR_CORRUPT) : 0;
    free(dump.batch);
    free(dump.decompressed);
    offline_close(&offline);
    return err;
}

#define FIELD(name) .field = offsetof(struct dump_options, name)

static const struct args_option dump_table[] = {
    {"log", "NAME", NULL, "only this log, such as orders-0", ARGS_TEXT, FIELD(log)},
    {"from", "OFFSET", "0", "start at the batch or record with this offset", ARGS_NUMBER,
     FIELD(from), .range = {0, INT64_MAX}},
    {"limit", "N", NULL, "stop after N lines (default: no limit)", ARGS_NUMBER, FIELD(limit),
     .range = {1, INT64_MAX}},
    {"records", NULL, NULL, "show each record: offset, time, key = value, [headers]", ARGS_FLAG,
     FIELD(shows_records)},
    {"wal", NULL, NULL, "show the WAL instead of the segments", ARGS_FLAG, FIELD(shows_wal)},
    {"json", NULL, NULL, "print one JSON object per line", ARGS_FLAG, FIELD(is_json)},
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
    .operands_min = 1,
    .operands_max = 1,
    .examples = LINES("pyralog log dump --log=orders-0 --from=1000 --limit=10 --records ./data",
                      "pyralog log dump --wal ./data"),
    .run = dump_run,
};
