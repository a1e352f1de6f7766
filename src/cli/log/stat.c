/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog log stat`: summarizes the logs and WALs in a data directory.
 */
#include <inttypes.h>

#include "admin/format.h"
#include "base/json.h"
#include "cli/commands.h"
#include "partition/offline/offline.h"

static void stat_json(const struct offline *offline)
{
    struct json json = json_start(stdout);
    json_put_text(&json, "program", "pyralog log stat");
    json_put_int(&json, "format", 1);
    json_put_text(&json, "directory", offline->dir.path);
    if (dir_has_wal_dir(&offline->dir)) {
        json_put_text(&json, "wal_dir", offline->dir.wal_dir.path);
    }
    json_put_hex(&json, "storage_id",
                 (struct bytes){offline->dir.storage_id, DIR_STORAGE_ID_BYTES});
    json_put_text(&json, "backend", io_describe(offline->io));
    json_put_uint(&json, "shards", offline->dir.shards);
    json_put_uint(&json, "quarantined", offline->quarantined);
    json_begin_array(&json, "wals");
    for (uint32_t index = 0; index < offline->wal_count; index++) {
        const struct offline_wal *wal = &offline->wals[index];
        json_begin_object(&json, nullptr);
        json_put_uint(&json, "shard", index);
        json_put_uint(&json, "files", wal->info.files);
        json_put_uint(&json, "file_bytes", wal->info.file_bytes);
        json_put_uint(&json, "run", wal->info.run);
        json_put_uint(&json, "checkpoint", wal->info.checkpoint_number);
        json_put_uint(&json, "position_first", wal->info.resume_position);
        json_put_uint(&json, "position_end", wal->end.position);
        json_put_uint(&json, "flushes", wal->flushes);
        json_put_uint(&json, "entries", wal->entries);
        json_put_bool(&json, "was_clean", wal->was_clean);
        json_put_bool(&json, "is_corrupt", wal->end.is_corrupt);
        json_put_text(&json, "reason", wal->end.reason);
        json_end(&json);
    }
    json_end(&json);
    json_begin_array(&json, "logs");
    for (size_t index = 0; index < offline->log_count; index++) {
        const struct offline_log *log = &offline->logs[index];
        json_begin_object(&json, nullptr);
        json_put_text(&json, "name", log->name);
        json_put_hex(&json, "log_id", (struct bytes){log->id.value, LOG_ID_BYTES});
        json_put_uint(&json, "shard", log->shard);
        json_put_int(&json, "offset_first", log->record_start);
        json_put_int(&json, "offset_end", offline_record_offset(log, log->offset_end));
        json_put_int(&json, "epoch", log->epoch);
        json_put_uint(&json, "segments", log->segments);
        json_put_uint(&json, "segment_bytes", log->bytes);
        json_put_uint(&json, "wal_batches", log->wal_batches);
        json_put_uint(&json, "wal_records", log->wal_records);
        json_put_uint(&json, "wal_bytes", log->wal_bytes);
        json_put_bool(&json, "is_deleted", log->is_deleted);
        if (log->is_replicated) {
            json_put_bool(&json, "is_replicated", true);
            json_put_int(&json, "offset_committed",
                         offline_record_offset(log, log->offset_committed));
        }
        if (log->name_deleted[0] != '\0') {
            json_put_text(&json, "deleted_name", log->name_deleted);
        }
        json_end(&json);
    }
    json_finish(&json);
}

static void wal_print(const struct offline *offline, uint32_t index)
{
    const struct offline_wal *wal = &offline->wals[index];

    (void)printf("WAL %" PRIu32 "\n", index);
    if (!wal->inspect) {
        (void)printf("  CORRUPT     %s; run 'pyralog log verify'\n", wal->end.reason);
        return;
    }
    (void)printf("  files       %" PRIu32 " of %s\n", wal->info.files,
                 format_bytes(wal->info.file_bytes).text);
    (void)printf("  checkpoint  %s, at position %s; times started: %s\n",
                 format_count(wal->info.checkpoint_number).text,
                 format_count(wal->info.resume_position).text,
                 wal->info.is_run_readable ? format_count(wal->info.run).text : "unreadable");
    (void)printf("  to replay   %s entries in %s, up to position %s\n",
                 format_count(wal->entries).text, plural(wal->flushes, "flush").text,
                 format_count(wal->end.position).text);
    if (wal->end.is_corrupt) {
        (void)printf("  CORRUPT     %s\n", wal->end.reason);
        if (offline->dir.wal_dir_error.code == PYR_OK) {
            (void)printf(
                "              the next start skips the damage, and keeps what is intact\n");
        }
    } else {
        (void)printf("  last stop   %s%s%s%s\n", wal->was_clean ? "clean" : "unclean",
                     wal->end.reason[0] ? " (" : "", wal->end.reason,
                     wal->end.reason[0] ? ")" : "");
    }
}

/* Return the remark printed after the row of @log. */
static const char *log_note(const struct offline_log *log)
{
    if (log->is_deleted) {
        return log->name_deleted[0] != '\0' ? "  deleted, was " : "  deleted";
    }
    if (!log->has_dir && !log->is_inline) {
        return "  directory missing";
    }
    if (log->has_gap) {
        return "  gap in the WAL";
    }
    if (log->is_inline) {
        return "  replica, no directory yet";
    }
    return log->is_replicated ? "  replica" : "";
}

static void stat_text(const struct offline *offline)
{
    char id[2 * DIR_STORAGE_ID_BYTES + 1];

    format_hex(offline->dir.storage_id, DIR_STORAGE_ID_BYTES, id);
    (void)printf("data directory %s\n  storage id  %s\n  backend     %s\n  shards      %" PRIu32
                 "\n",
                 offline->dir.path, id, io_describe(offline->io), offline->dir.shards);
    if (dir_has_wal_dir(&offline->dir)) {
        (void)printf("  WAL files   %s\n", offline->dir.wal_dir.path);
    }
    if (offline->quarantined > 0) {
        (void)printf("  quarantine  %s\n", format_count(offline->quarantined).text);
    }
    for (uint32_t index = 0; index < offline->wal_count; index++) {
        wal_print(offline, index);
    }
    if (offline->log_count == 0) {
        (void)printf("no logs\n");
        return;
    }
    (void)printf("\n%-24s %14s %14s %6s %9s %10s %16s\n", "LOG", "START", "END", "EPOCH",
                 "SEGMENTS", "SIZE", "RECORDS TO REPLAY");
    for (size_t index = 0; index < offline->log_count; index++) {
        const struct offline_log *log = &offline->logs[index];
        (void)printf("%-24s %14s %14s %6" PRId32 " %9s %10s %17s%s%s\n", log->name,
                     format_count((uint64_t)log->record_start).text,
                     format_count((uint64_t)offline_record_offset(log, log->offset_end)).text,
                     log->epoch, format_count(log->segments).text, format_bytes(log->bytes).text,
                     format_count(log->wal_records).text, log_note(log), log->name_deleted);
    }
}

static enum pyr_err stat_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct offline offline;
    TRY(offline_open(session->args.operands[0], &offline, reterr));
    if (session->is_json) {
        stat_json(&offline);
    } else {
        stat_text(&offline);
    }
    offline_close(&offline);
    return PYR_OK;
}

static const struct args_option stat_table[] = {JSON_ROW("print one JSON object")};

const struct args_command log_stat_command = {
    .words = "pyralog log stat",
    .summary = "summarize a data directory",
    .usage = LINES("pyralog log stat [--json] DIR"),
    .about =
        LINES("Shows the logs and WALs in the data directory DIR, and what recovery would replay.",
              "The directory must not be in use, and is not modified."),
    COMMON_OPTIONS(stat_table),
    .operand = "DIR",
    .examples = LINES("pyralog log stat ./data", "pyralog log stat --json ./data"),
    .run = stat_run,
};
