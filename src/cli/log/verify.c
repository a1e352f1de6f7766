/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog log verify`, built on admin/inspect/verify.h.
 */
#include "admin/inspect/verify.h"

#include "admin/format.h"
#include "base/json.h"
#include "cli/commands.h"
#include "cli/log/compare.h"

struct verify_printer {
    struct json *json; /* NULL for text output. */
    bool has_heading;
};

static void print_verify_finding(struct json *json, const char *log, const char *text)
{
    if (json) {
        json_begin_object(json, nullptr);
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
