/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/log/compare.h"

#include <inttypes.h>
#include <stdlib.h>

#include "admin/format.h"
#include "admin/inspect/compare.h"
#include "base/assert.h"
#include "base/json.h"

struct compare_printer {
    struct json *json; /* NULL for text output. */
    bool has_heading;
};

static void range_json(struct json *json, const char *name, const struct compare_range *range)
{
    json_begin_object(json, name);
    json_put_int(json, "start", range->start);
    json_put_int(json, "end", range->end);
    json_put_int(json, "committed", range->committed);
    json_end(json);
}

static void print_result_json(struct json *json, const struct compare_result *result)
{
    json_begin_object(json, nullptr);
    json_put_text(json, "log", result->log);
    json_put_uint(json, "same_batches", result->same);
    range_json(json, "first", &result->ranges[0]);
    range_json(json, "second", &result->ranges[1]);
    if (result->has_diverged) {
        json_put_int(json, "undecided_from", result->diverged_at);
    }
    json_begin_array(json, "findings");
    for (size_t index = 0; index < result->finding_count; index++) {
        json_begin_object(json, nullptr);
        json_put_text(json, "text", result->findings[index]);
        json_end(json);
    }
    json_end(json);
    json_end(json);
}

static void range_print(const struct compare_range *range, char *text, size_t text_bytes)
{
    if (range->is_empty) {
        (void)snprintf(text, text_bytes, "empty");
    } else {
        (void)snprintf(text, text_bytes, "%" PRId64 " to %" PRId64, range->start, range->end - 1);
    }
}

static void print_comparison(void *ctx, const void *report)
{
    struct compare_printer *printer = ctx;
    const struct compare_result *result = report;
    char ranges[COMPARE_SIDES][48];

    if (printer->json) {
        print_result_json(printer->json, result);
        return;
    }
    for (size_t index = 0; index < result->finding_count; index++) {
        (void)printf("DIFFERENT  %s: %s\n", result->log, result->findings[index]);
    }
    if (!printer->has_heading) {
        printer->has_heading = true;
        (void)printf("%-24s %-18s %-18s %12s\n", "LOG", "FIRST DIR", "SECOND DIR", "SAME BATCHES");
    }
    range_print(&result->ranges[0], ranges[0], sizeof ranges[0]);
    range_print(&result->ranges[1], ranges[1], sizeof ranges[1]);
    (void)printf("%-24s %-18s %-18s %12s", result->log, ranges[0], ranges[1],
                 format_count(result->same).text);
    if (result->has_diverged) {
        (void)printf("  uncommitted data differs, starting at offset %" PRId64,
                     result->diverged_at);
    }
    (void)printf("%s\n", result->finding_count > 0 ? "  DIFFERENT" : "");
}

static void print_comparison_summary(struct json *json, const struct compare_totals *totals)
{
    bool is_passed = totals->different == 0;
    if (json) {
        json_end(json);
        json_put_uint(json, "alone", totals->alone);
        json_put_bool(json, "passed", is_passed);
        json_finish(json);
        return;
    }
    if (totals->alone > 0) {
        (void)printf("%s in only one directory\n", plural(totals->alone, "log").text);
    }
    (void)printf("%s in both: %s\n", plural(totals->logs, "log").text,
                 is_passed ? "they agree" : "DIFFERENT");
}

static enum pyr_err directories_compare(struct cli_session *session,
                                        struct offline directories[COMPARE_SIDES],
                                        struct pyr_error *reterr)
{
    TRY(offline_open_batches(nullptr, session->args.operands[0], &directories[0], reterr));
    TRY(offline_open_batches(nullptr, session->args.operands[1], &directories[1], reterr));

    struct compare_printer printer = {.json = cli_json(session)};
    const struct reporter reporter = {.ctx = &printer, .on_result = print_comparison};
    struct compare_totals totals;
    if (printer.json) {
        json_put_text(printer.json, "program", "pyralog log verify");
        json_put_int(printer.json, "format", 1);
        json_begin_array(printer.json, "logs");
    }
    enum pyr_err err = offline_compare(directories, reporter, &totals, reterr);
    print_comparison_summary(printer.json, &totals);
    session->status = totals.different > 0 ? err_exit_status(PYR_ERR_CORRUPT) : 0;
    return err;
}

enum pyr_err log_compare_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct offline *directories = calloc(COMPARE_SIDES, sizeof *directories);
    ASSERT(directories);

    enum pyr_err err = directories_compare(session, directories, reterr);
    for (size_t index = 0; index < COMPARE_SIDES; index++) {
        offline_close(&directories[index]);
    }
    free(directories);
    return err;
}
