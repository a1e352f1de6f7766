/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog log verify`: checks all data in a data directory without modifying it.
 *
 * The WAL is read as recovery would read it. segment/verify checks each log's batches, the running
 * hash over those batches, the index files and the file names. Each problem is reported with a file
 * and a position.
 */
#include "segment/verify.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>

#include "admin/format.h"
#include "admin/inspect/compare.h"
#include "admin/inspect/datadir.h"
#include "base/assert.h"
#include "base/json.h"
#include "cli/commands.h"

struct verification {
    struct offline *offline;
    struct segment_verify_result *verdict; /* For the current log; too large for the stack. */
    uint64_t findings;
    uint64_t logs;
    uint64_t segments;
    uint64_t batches;
    uint64_t records;
    uint64_t bytes;
    uint64_t unexplained;
    bool has_heading;
    struct json *json; /* NULL for text output. */
};

/* Report one finding. @log is NULL for a finding in the WAL. */
ERR_PRINTF(3, 4)

static void report(struct verification *verification, const char *log, const char *format, ...)
{
    char text[2 * PATH_BYTES_MAX];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    if (verification->json) {
        json_begin_object(verification->json, NULL);
        json_put_text(verification->json, "log", log ? log : "");
        json_put_text(verification->json, "text", text);
        json_end(verification->json);
    } else {
        (void)printf("DAMAGED  %s%s%s\n", log ? log : "", log ? ": " : "", text);
    }
    verification->findings++;
}

static void wals_verify(struct verification *verification)
{
    const struct offline *offline = verification->offline;

    for (uint32_t index = 0; index < offline->wal_count; index++) {
        const struct offline_wal *wal = &offline->wals[index];
        if (wal->end.is_corrupt) {
            report(verification, NULL, "%s", wal->end.reason);
        }
        if (wal->info.checkpoint_copies_bad > 0) {
            report(verification, NULL,
                   "'%s/checkpoint': one of its two copies is damaged; recovery will use the other",
                   wal->dir);
        }
    }
}

/* Report inconsistencies between the checkpoint, the WAL and the directory name of @log. */
static void verify_placement(struct verification *verification, const struct offline_log *log)
{
    const struct offline *offline = verification->offline;
    ASSERT(log->shard < offline->dir.shards);
    const char *wal = offline->wals[log->shard].dir;
    if (log->name_wanted[0] != '\0') {
        report(verification, log->name,
               "directory '%s/%s' has the wrong name: the checkpoint in '%s' lists its log as '%s'",
               offline->dir.path, log->name, wal, log->name_wanted);
    }
    if (log->is_misplaced) {
        report(verification, log->name,
               "this log is listed in the checkpoint file of the WAL in '%s', but belongs "
               "to another shard's WAL",
               wal);
    }
    if (log->has_gap) {
        report(verification, log->name,
               "some of this log's entries are missing from the WAL in '%s'", wal);
    }
}

static enum pyr_err log_verify(struct verification *verification,
                               const struct offline_log *log,
                               struct pyr_error *reterr)
{
    struct segment_verify_result *verdict = verification->verdict;
    if (log->is_deleted && !log->has_row) {
        return PYR_OK; /* The deleted log's directory is already partly removed. */
    }
    verify_placement(verification, log);
    if (log->is_inline) {
        verification->logs++; /* Its batches were verified with the checkpoint and the WAL. */
        return PYR_OK;
    }
    enum pyr_err err = offline_log_verify(verification->offline, log, verdict, reterr);
    if (err == PYR_ERR_NOT_FOUND && !log->has_dir) {
        report(verification, log->name, "%s", reterr->message);
        return PYR_OK;
    }
    TRY(err);
    if (!log_id_equal(&verdict->metadata.log, &log->id) && verdict->finding_count == 0) {
        report(verification, log->name, "its directory contains a different log");
        return PYR_OK;
    }
    uint64_t reported = MIN(verdict->finding_count, SEGMENT_FINDINGS_MAX);
    for (uint64_t index = 0; index < reported; index++) {
        report(verification, log->name, "%s", verdict->findings[index].text);
    }
    if (verdict->finding_count > reported) {
        report(verification, log->name, "and %" PRIu64 " more", verdict->finding_count - reported);
    }
    verification->logs++;
    verification->segments += verdict->segments;
    verification->batches += verdict->batches;
    verification->records += verdict->records;
    verification->bytes += verdict->bytes;
    verification->unexplained += verdict->unknown;
    if (!verification->json) {
        if (!verification->has_heading) {
            verification->has_heading = true;
            (void)printf("%-24s %8s %12s %13s %10s\n", "LOG", "SEGMENTS", "BATCHES", "RECORDS",
                         "BYTES");
        }
        (void)printf("%-24s %8s %12s %13s %10s%s\n", log->name,
                     format_count(verdict->segments).text, format_count(verdict->batches).text,
                     format_count(verdict->records).text, format_bytes(verdict->bytes).text,
                     verdict->finding_count > 0 ? "  DAMAGED" : "");
        (void)fflush(stdout);
    }
    return PYR_OK;
}

/* Print the totals. @is_complete is true if everything could be read. */
static void summary_print(struct verification *verification, bool is_complete)
{
    uint64_t wal_batches = 0;
    for (size_t index = 0; index < verification->offline->log_count; index++) {
        wal_batches += verification->offline->logs[index].wal_batches;
    }
    if (verification->json) {
        json_end(verification->json);
        json_put_uint(verification->json, "logs", verification->logs);
        json_put_uint(verification->json, "segments", verification->segments);
        json_put_uint(verification->json, "batches", verification->batches);
        json_put_uint(verification->json, "records", verification->records);
        json_put_uint(verification->json, "bytes", verification->bytes);
        json_put_uint(verification->json, "wal_batches", wal_batches);
        json_put_uint(verification->json, "unexplained_files", verification->unexplained);
        json_put_bool(verification->json, "passed", is_complete && verification->findings == 0);
        json_finish(verification->json);
        return;
    }
    if (verification->unexplained > 0) {
        (void)printf("%s; recovery will move them to quarantine/\n",
                     plural(verification->unexplained, "unrecognized file").text);
    }
    (void)printf("%s, %s in segments, %s in the WAL: %s\n", plural(verification->logs, "log").text,
                 format_bytes(verification->bytes).text, plural(wal_batches, "batch").text,
                 verification->findings > 0 ? "DAMAGED"
                 : is_complete              ? "no damage found"
                                            : "check incomplete, no damage so far");
}

static enum pyr_err verify_all(struct verification *verification, struct pyr_error *reterr)
{
    const struct offline *offline = verification->offline;
    enum pyr_err err = PYR_OK;
    if (verification->json) {
        json_put_text(verification->json, "program", "pyralog log verify");
        json_put_int(verification->json, "format", 1);
        json_begin_array(verification->json, "findings");
    }
    wals_verify(verification);
    for (size_t index = 0; index < offline->log_count && err == PYR_OK; index++) {
        err = log_verify(verification, &offline->logs[index], reterr);
    }
    summary_print(verification, err == PYR_OK);
    return err;
}

static enum pyr_err verify_run(struct cli_session *session, struct pyr_error *reterr)
{
    if (session->args.operand_count == 2) {
        bool differ = false;
        TRY(log_compare_run(session->args.operands, session->is_json, &differ, reterr));
        session->status = differ ? err_exit_status(PYR_ERR_CORRUPT) : 0;
        return PYR_OK;
    }
    struct offline offline;
    TRY(offline_open(session->args.operands[0], &offline, reterr));
    struct verification verification = {.json = cli_json(session),
                                        .offline = &offline,
                                        .verdict = calloc(1, sizeof *verification.verdict)};
    ASSERT(verification.verdict);
    enum pyr_err err = verify_all(&verification, reterr);
    session->status = verification.findings > 0 ? err_exit_status(PYR_ERR_CORRUPT) : 0;
    free(verification.verdict);
    offline_close(&offline);
    return err;
}

static const struct args_option verify_table[] = {JSON_ROW("print one JSON object")};

const struct args_command log_verify_command = {
    .words = "pyralog log verify",
    .summary = "check a data directory for corruption",
    .usage = LINES("pyralog log verify [--json] DIR", "pyralog log verify [--json] DIR OTHER"),
    .about = LINES(
        "Verifies the data directory DIR: batch checksums, running checksums of logs, indexes and",
        "the WAL. Reports each problem with its file and position, and exits with status 3 if",
        "there are any. The directory must not be in use, and is not modified.",
        "With OTHER, compares the replicas in two data directories. Batches present in both must",
        "be identical, as must the checksums of earlier data. The logs may start or end at",
        "different offsets, and uncommitted batches may differ. Compacted replicas must agree on",
        "the records that both still have, and on the newest record of each key."),
    COMMON_OPTIONS(verify_table),
    .operand = "DIR",
    .operands_max = 2,
    .examples = LINES("pyralog log verify ./data",
                      "pyralog log verify --json ./data",
                      "pyralog log verify ./data1 ./data2"),
    .run = verify_run,
};
