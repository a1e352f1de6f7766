/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog log verify`, built on admin/inspect/verify.h.
 */
#include "admin/inspect/verify.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "admin/format.h"
#include "base/assert.h"
#include "base/json.h"
#include "cli/commands.h"
#include "cli/log/compare.h"
#include "segment/verify.h"

struct verification {
    const struct offline *offline;
    struct segment_verify_result *verdict; /* For the current log; too large for the stack. */
    struct reporter reporter;
    struct verify_totals *totals;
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

    const struct verify_result result = {.kind = VERIFY_RESULT_FINDING,
                                         .log = log,
                                         .as.finding = text};
    reporter_result(&verification->reporter, &result);
    verification->totals->findings++;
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
        verification->totals
            ->logs++; /* Its batches were verified with the checkpoint and the WAL. */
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
    verification->totals->logs++;
    verification->totals->segments += verdict->segments;
    verification->totals->batches += verdict->batches;
    verification->totals->records += verdict->records;
    verification->totals->bytes += verdict->bytes;
    verification->totals->unexplained += verdict->unknown;

    const struct verify_result result = {.kind = VERIFY_RESULT_LOG,
                                         .log = log->name,
                                         .as.segments = verdict};
    reporter_result(&verification->reporter, &result);
    return PYR_OK;
}

enum pyr_err offline_verify(const struct offline *offline,
                            struct reporter reporter,
                            struct verify_totals *totals,
                            struct pyr_error *reterr)
{
    struct verification verification = {.offline = offline,
                                        .verdict = calloc(1, sizeof *verification.verdict),
                                        .reporter = reporter,
                                        .totals = totals};
    enum pyr_err err = PYR_OK;
    ASSERT(verification.verdict);

    *totals = (struct verify_totals){0};
    for (size_t index = 0; index < offline->log_count; index++) {
        totals->wal_batches += offline->logs[index].wal_batches;
    }
    wals_verify(&verification);
    for (size_t index = 0; index < offline->log_count && err == PYR_OK; index++) {
        err = log_verify(&verification, &offline->logs[index], reterr);
    }
    free(verification.verdict);
    return err;
}

struct verify_printer {
    struct json *json; /* NULL for text output. */
    bool has_heading;
};

static void print_verify_finding(struct json *json, const char *log, const char *text)
{
    if (json) {
        json_begin_object(json, NULL);
        json_put_text(json, "log", log ? log : "");
        json_put_text(json, "text", text);
        json_end(json);
    } else {
        (void)printf("DAMAGED  %s%s%s\n", log ? log : "", log ? ": " : "", text);
    }
}

static void print_verified_log(struct verify_printer *printer,
                               const char *log,
                               const struct segment_verify_result *verdict)
{
    if (!printer->has_heading) {
        printer->has_heading = true;
        (void)printf("%-24s %8s %12s %13s %10s\n", "LOG", "SEGMENTS", "BATCHES", "RECORDS",
                     "BYTES");
    }
    (void)printf("%-24s %8s %12s %13s %10s%s\n", log, format_count(verdict->segments).text,
                 format_count(verdict->batches).text, format_count(verdict->records).text,
                 format_bytes(verdict->bytes).text, verdict->finding_count > 0 ? "  DAMAGED" : "");
    (void)fflush(stdout);
}

static void print_verify_result(void *ctx, const void *report)
{
    struct verify_printer *printer = ctx;
    const struct verify_result *result = report;

    if (result->kind == VERIFY_RESULT_FINDING) {
        print_verify_finding(printer->json, result->log, result->as.finding);
    } else if (!printer->json) {
        print_verified_log(printer, result->log, result->as.segments);
    }
}

/* Print the totals. @is_complete is true if everything could be read. */
static void summary_print(struct json *json, const struct verify_totals *totals, bool is_complete)
{
    if (json) {
        json_end(json);
        json_put_uint(json, "logs", totals->logs);
        json_put_uint(json, "segments", totals->segments);
        json_put_uint(json, "batches", totals->batches);
        json_put_uint(json, "records", totals->records);
        json_put_uint(json, "bytes", totals->bytes);
        json_put_uint(json, "wal_batches", totals->wal_batches);
        json_put_uint(json, "unexplained_files", totals->unexplained);
        json_put_bool(json, "passed", is_complete && totals->findings == 0);
        json_finish(json);
        return;
    }
    if (totals->unexplained > 0) {
        (void)printf("%s; recovery will move them to quarantine/\n",
                     plural(totals->unexplained, "unrecognized file").text);
    }
    (void)printf("%s, %s in segments, %s in the WAL: %s\n", plural(totals->logs, "log").text,
                 format_bytes(totals->bytes).text, plural(totals->wal_batches, "batch").text,
                 totals->findings > 0 ? "DAMAGED"
                 : is_complete        ? "no damage found"
                                      : "check incomplete, no damage so far");
}

static enum pyr_err verify_run(struct cli_session *session, struct pyr_error *reterr)
{
    if (session->args.operand_count == 2) {
        return log_compare_run(session, reterr);
    }
    struct offline offline;
    TRY(offline_open(session->args.operands[0], &offline, reterr));

    struct verify_printer printer = {.json = cli_json(session)};
    const struct reporter reporter = {.ctx = &printer, .on_result = print_verify_result};
    struct verify_totals totals;
    if (printer.json) {
        json_put_text(printer.json, "program", "pyralog log verify");
        json_put_int(printer.json, "format", 1);
        json_begin_array(printer.json, "findings");
    }
    enum pyr_err err = offline_verify(&offline, reporter, &totals, reterr);
    summary_print(printer.json, &totals, err == PYR_OK);
    session->status = totals.findings > 0 ? err_exit_status(PYR_ERR_CORRUPT) : 0;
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
