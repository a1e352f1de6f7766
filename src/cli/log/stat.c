/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog log stat`: summarizes the logs and WALs in a data directory.
 */
#include <inttypes.h>

#include "admin/format.h"
#include "cli/commands.h"
#include "cli/common/json.h"
#include "cli/log/datadir.h"

struct stat_options {
    bool is_json;
};

static void stat_json(const struct offline *offline)
{
    char id[2 * DIR_STORAGE_ID_BYTES + 1];

    format_hex(offline->dir.storage_id, DIR_STORAGE_ID_BYTES, id);
    (void)printf("{\"program\":\"pyralog log stat\",\"format\":1");
    json_field(true, "directory", offline->dir.path);
    json_field(true, "storage_id", id);
    json_field(true, "backend", io_describe(offline->io));
    (void)printf(",\"shards\":%" PRIu32 ",\"quarantined\":%" PRIu64 ",\"wals\":[",
                 offline->dir.shards, offline->quarantined);
    for (uint32_t index = 0; index < offline->wal_count; index++) {
        const struct offline_wal *wal = &offline->wals[index];
        (void)printf("%s{\"shard\":%" PRIu32 ",\"files\":%" PRIu32 ",\"file_bytes\":%" PRIu64
                     ",\"run\":%" PRIu64 ",\"checkpoint\":%" PRIu64 ",\"position_first\":%" PRIu64
                     ",\"position_end\":%" PRIu64 ",\"flushes\":%" PRIu64 ",\"entries\":%" PRIu64
                     ",\"was_clean\":%s,\"is_corrupt\":%s",
                     index > 0 ? "," : "", index, wal->info.files, wal->info.file_bytes,
                     wal->info.run, wal->info.checkpoint_number, wal->info.resume_position,
                     wal->end.position, wal->flushes, wal->entries,
                     wal->was_clean ? "true" : "false", wal->end.is_corrupt ? "true" : "false");
        json_field(true, "reason", wal->end.reason);
        (void)printf("}");
    }
    (void)printf("],\"logs\":[");
    for (size_t index = 0; index < offline->log_count; index++) {
        const struct offline_log *log = &offline->logs[index];
        format_hex(log->id.value, LOG_ID_BYTES, id);
        (void)printf("%s{", index > 0 ? "," : "");
        json_field(false, "name", log->name);
        json_field(true, "log_id", id);
        (void)printf(",\"shard\":%" PRIu32 ",\"offset_first\":%" PRId64 ",\"offset_end\":%" PRId64
                     ",\"epoch\":%" PRId32 ",\"segments\":%" PRIu64 ",\"segment_bytes\":%" PRIu64
                     ",\"wal_batches\":%" PRIu64 ",\"wal_records\":%" PRIu64
                     ",\"wal_bytes\":%" PRIu64 ",\"is_deleted\":%s",
                     log->shard, log->record_start, offline_record_offset(log, log->offset_end),
                     log->epoch, log->segments, log->bytes, log->wal_batches, log->wal_records,
                     log->wal_bytes, log->is_deleted ? "true" : "false");
        if (log->is_replicated) {
            (void)printf(",\"is_replicated\":true,\"offset_committed\":%" PRId64,
                         offline_record_offset(log, log->offset_committed));
        }
        if (log->name_deleted[0] != '\0') {
            json_field(true, "deleted_name", log->name_deleted);
        }
        (void)printf("}");
    }
    (void)printf("]}\n");
}

static void wal_print(const struct offline_wal *wal, uint32_t index)
{
    (void)printf("WAL %" PRIu32 "\n", index);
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
        (void)printf("              run pyralog log repair to see what a repair would lose\n");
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
    if (offline->quarantined > 0) {
        (void)printf("  quarantine  %s\n", format_count(offline->quarantined).text);
    }
    for (uint32_t index = 0; index < offline->wal_count; index++) {
        wal_print(&offline->wals[index], index);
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
    const struct stat_options *options = session->options;
    struct offline offline;
    TRY(offline_open(session->args.operands[0], &offline, reterr));
    if (options->is_json) {
        stat_json(&offline);
    } else {
        stat_text(&offline);
    }
    offline_close(&offline);
    return PYR_OK;
}

#define FIELD(name) .field = offsetof(struct stat_options, name)

static const struct args_option stat_table[] = {
    {"json", NULL, NULL, "print one JSON object", ARGS_FLAG, FIELD(is_json)},
};

const struct args_command log_stat_command = {
    .words = "pyralog log stat",
    .summary = "summarize a data directory",
    .usage = LINES("pyralog log stat [--json] DIR"),
    .about =
        LINES("Shows the logs and WALs in the data directory DIR, and what recovery would replay.",
              "The directory must not be in use, and is not modified."),
    OPTIONS(stat_table, struct stat_options),
    .operand = "DIR",
    .operands_min = 1,
    .operands_max = 1,
    .examples = LINES("pyralog log stat ./data", "pyralog log stat --json ./data"),
    .run = stat_run,
};
