/* SPDX-License-Identifier: Apache-2.0 */
#include "load/report_files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/json.h"
#include "load/compare.h"

/* The word __TIME__ keeps ccache, which does not know #embed, from reusing a stale object file. */
static const uint8_t report_page[] = {
#embed "report.html" suffix(, 0)
};

/* The placeholder in report.html for the results. */
#define PAGE_MARK "@RESULTS@"

enum { WORSE_BYTES = 512 };

/* Print the HTML report for one result, or the comparison of two. */
static void page_put(const struct saved_result *results, size_t count, FILE *out)
{
    const char *page = (const char *)report_page;
    const char *mark = strstr(page, ">" PAGE_MARK);
    char *text = nullptr;
    size_t bytes = 0;
    FILE *memory = open_memstream(&text, &bytes);
    ASSERT(mark && memory);

    struct json json = json_start(memory);
    json_begin_array(&json, "names");
    for (size_t index = 0; index < count; index++) {
        json_put_text(&json, nullptr, results[index].name);
    }
    json_end(&json);
    json_begin_array(&json, "runs");
    for (size_t index = 0; index < count; index++) {
        json_put_raw(&json, nullptr, results[index].text);
    }
    json_finish(&json);
    (void)fclose(memory);

    (void)fprintf(out, "%.*s>", (int)(mark - page), page);
    for (size_t index = 0; index + 1 < bytes; index++) {
        /* Escape '<', which occurs only in strings, so that it cannot close the script element. */
        (void)fprintf(out, text[index] == '<' ? "\\u%04x" : "%c", text[index]);
    }
    (void)fputs(mark + strlen(">" PAGE_MARK), out);
    free(text);
}

/* Convert @report to the form in which saved results are read. */
static enum pyr_err report_to_result(const struct load_report *report,
                                     const char *name,
                                     struct saved_result *ret_result,
                                     struct pyr_error *reterr)
{
    char *text = nullptr;
    size_t bytes = 0;
    FILE *memory = open_memstream(&text, &bytes);
    if (!memory) {
        return err_set_errno(reterr, errno, "cannot format the results");
    }
    report_json(report, memory);
    (void)fclose(memory);
    return saved_result_parse(name, text, ret_result, reterr); /* Rejects a truncated text. */
}

/* Write the files of --report. An HTML page shows the @count @results, and other kinds @report. */
static enum pyr_err write_files(const struct load_report *report,
                                const struct saved_result *results,
                                size_t count,
                                struct pyr_error *reterr)
{
    for (size_t index = 0; index < report->options->reports.count; index++) {
        const char *path = report->options->reports.texts[index];
        FILE *file = fopen(path, "we");
        if (!file) {
            return err_set_errno(reterr, errno, "--report: create '%s'", path);
        }
        if (load_report_kind(path) == LOAD_REPORT_HTML) {
            page_put(results, count, file);
        } else if (load_report_kind(path) == LOAD_REPORT_JSON) {
            report_json(report, file);
        } else {
            report_csv(report, file);
        }
        bool has_failed = ferror(file);
        if (fclose(file) != 0 || has_failed) {
            return err_set_errno(reterr, errno, "--report: write '%s'", path);
        }
    }
    return PYR_OK;
}

enum pyr_err results_prepare(const struct load_options *options, struct pyr_error *reterr)
{
    for (size_t index = 0; index < options->reports.count; index++) {
        const char *path = options->reports.texts[index];
        /* The run may be interrupted, so keep an existing report and leave no empty one. */
        bool is_new = lstat(path, &(struct stat){0}) != 0 && errno == ENOENT;
        int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0666);
        if (fd < 0) {
            return err_set_errno(reterr, errno, "--report: create '%s'", path);
        }
        (void)close(fd);
        if (is_new) {
            (void)unlink(path);
        }
    }
    if (!options->baseline) {
        return PYR_OK;
    }
    struct saved_result baseline = {.name = nullptr};
    TRY_WRAP(saved_result_read(options->baseline, &baseline, reterr), reterr, "--baseline");
    saved_result_free(&baseline);
    return PYR_OK;
}

enum pyr_err results_write(const struct load_report *report, struct pyr_error *reterr)
{
    struct saved_result result = {0};
    TRY(report_to_result(report, "", &result, reterr));
    enum pyr_err err = write_files(report, &result, 1, reterr);
    saved_result_free(&result);
    return err;
}

/* Print the regressions that exceed --fail-over, and return the exit status. */
static int report_regressions(const struct load_options *options,
                              const struct saved_result *before,
                              const struct saved_result *now)
{
    char worse[WORSE_BYTES];
    if (!options->fail_over ||
        saved_result_count_regressions(before, now, options->worse_max, worse, sizeof worse) == 0) {
        return 0;
    }
    (void)fflush(stdout);
    (void)fprintf(stderr, "pyralog-load: worse than '%s' by more than %g%%: %s\n", before->name,
                  options->worse_max, worse);
    return RESULTS_STATUS_REGRESSED;
}

enum pyr_err results_check_baseline(const struct load_report *report,
                                    int *ret_status,
                                    struct pyr_error *reterr)
{
    const struct load_options *options = report->options;
    struct saved_result before = {.name = nullptr};
    struct saved_result now = {.name = nullptr};

    TRY(saved_result_read(options->baseline, &before, reterr));
    enum pyr_err err = report_to_result(report, "this run", &now, reterr);
    if (err == PYR_OK) {
        err = saved_result_check_comparable(&before, &now, reterr);
    }
    if (err == PYR_OK) {
        if (!options->is_json) {
            (void)printf("compared:\n");
            saved_result_compare(&before, &now, stdout);
        }
        *ret_status = report_regressions(options, &before, &now);
    }
    saved_result_free(&before);
    saved_result_free(&now);
    return err;
}

enum pyr_err results_compare(struct cli_session *session, struct pyr_error *reterr)
{
    const struct load_options *options = session->options;
    struct saved_result results[2] = {0};

    TRY(saved_result_read(options->compared[0], &results[0], reterr));
    size_t count = options->compared[1] ? 2 : 1;
    enum pyr_err err =
        count == 2 ? saved_result_read(options->compared[1], &results[1], reterr) : PYR_OK;
    if (err == PYR_OK && count == 2) {
        err = saved_result_check_comparable(&results[0], &results[1], reterr);
    }
    if (options->tune != LOAD_GOAL_NONE) {
        results[0].name = "original";
        results[1].name = "tuned";
    }
    if (err == PYR_OK) {
        err = write_files(&(struct load_report){.options = options}, results, count, reterr);
    }
    if (err == PYR_OK && count == 2) {
        saved_result_compare(&results[0], &results[1], stdout);
        session->status = report_regressions(options, &results[0], &results[1]);
    }
    saved_result_free(&results[0]);
    saved_result_free(&results[1]);
    return err;
}
