/* SPDX-License-Identifier: Apache-2.0 */
#include "load/report_files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/json.h"
#include "load/compare.h"

/* The placeholder in report.html for the results. */
#define PAGE_MARK "@RESULTS@"

enum { WORSE_BYTES = 512 };

/* -- The page -- */

/* Print the HTML report for one result, or the comparison of two. */
static void page_put(const struct saved_result *results, size_t count, FILE *out)
{
    const char *page = (const char *)load_pages[0].content.data;
    const char *mark = strstr(page, ">" PAGE_MARK);
    char *text = NULL;
    size_t bytes = 0;
    FILE *memory = open_memstream(&text, &bytes);
    ASSERT(mark && memory);

    struct json json = json_start(memory);
    json_begin_array(&json, "names");
    for (size_t index = 0; index < count; index++) {
        json_put_text(&json, NULL, results[index].name);
    }
    json_end(&json);
    json_begin_array(&json, "runs");
    for (size_t index = 0; index < count; index++) {
        json_put_raw(&json, NULL, results[index].text);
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

/* -- Files -- */

/* Convert @report to the form in which saved results are read. */
static enum pyr_err report_to_result(const struct load_report *report,
                                     const char *name,
                                     struct saved_result *ret_result,
                                     struct pyr_error *reterr)
{
    char *text = NULL;
    size_t bytes = 0;
    FILE *memory = open_memstream(&text, &bytes);
    if (!memory) {
        return err_set_errno(reterr, errno, "cannot format the results");
    }
    report_json(report, memory);
    (void)fclose(memory);
    return saved_result_parse(name, text, ret_result, reterr); /* Rejects a truncated text. */
}

static enum pyr_err file_open(const char *path, FILE **ret_file, struct pyr_error *reterr)
{
    FILE *file = fopen(path, "we");
    if (!file) {
        return err_set_errno(reterr, errno, "--report: create '%s'", path);
    }
    *ret_file = file;
    return PYR_OK;
}

static enum pyr_err file_close(const char *path, FILE *file, struct pyr_error *reterr)
{
    bool is_written = fflush(file) == 0 && !ferror(file);
    int error = errno;
    if (fclose(file) != 0 && is_written) {
        is_written = false;
        error = errno;
    }
    return is_written ? PYR_OK : err_set_errno(reterr, error, "--report: write '%s'", path);
}

static enum pyr_err page_write(const char *path,
                               const struct saved_result *results,
                               size_t count,
                               struct pyr_error *reterr)
{
    FILE *file = NULL;
    TRY(file_open(path, &file, reterr));
    page_put(results, count, file);
    return file_close(path, file, reterr);
}

static enum pyr_err report_write(const struct load_report *report,
                                 const char *path,
                                 struct pyr_error *reterr)
{
    enum load_report_kind kind = load_report_kind(path);
    ASSERT(kind != LOAD_REPORT_UNKNOWN);
    if (kind == LOAD_REPORT_HTML) {
        struct saved_result result = {0};
        TRY(report_to_result(report, "", &result, reterr));
        enum pyr_err err = page_write(path, &result, 1, reterr);
        saved_result_free(&result);
        return err;
    }
    FILE *file = NULL;
    TRY(file_open(path, &file, reterr));
    if (kind == LOAD_REPORT_JSON) {
        report_json(report, file);
    } else {
        report_csv(report, file);
    }
    return file_close(path, file, reterr);
}

enum pyr_err results_prepare(const struct load_options *options, struct pyr_error *reterr)
{
    for (size_t index = 0; index < options->reports.count; index++) {
        const char *path = options->reports.texts[index];
        /* No O_TRUNC: keep an existing report until the new one is ready. */
        int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0666);
        if (fd < 0) {
            return err_set_errno(reterr, errno, "--report: create '%s'", path);
        }
        (void)close(fd);
    }
    if (!options->baseline) {
        return PYR_OK;
    }
    struct saved_result baseline = {.name = NULL};
    enum pyr_err err = saved_result_read(options->baseline, &baseline, reterr);
    if (err != PYR_OK) {
        err_wrap(reterr, "--baseline");
        return err;
    }
    saved_result_free(&baseline);
    return PYR_OK;
}

enum pyr_err results_write(const struct load_report *report, struct pyr_error *reterr)
{
    const struct args_list *paths = &report->options->reports;
    for (size_t index = 0; index < paths->count; index++) {
        TRY(report_write(report, paths->texts[index], reterr));
    }
    return PYR_OK;
}

/* -- Comparing -- */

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
    struct saved_result before = {.name = NULL};
    struct saved_result now = {.name = NULL};

    TRY(saved_result_read(options->baseline, &before, reterr));
    enum pyr_err err = report_to_result(report, "this run", &now, reterr);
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
    enum pyr_err err = saved_result_read(options->compared[1], &results[1], reterr);
    for (size_t index = 0; index < options->reports.count && err == PYR_OK; index++) {
        err = page_write(options->reports.texts[index], results, 2, reterr);
    }
    if (err == PYR_OK) {
        saved_result_compare(&results[0], &results[1], stdout);
        session->status = report_regressions(options, &results[0], &results[1]);
    }
    saved_result_free(&results[0]);
    saved_result_free(&results[1]);
    return err;
}
