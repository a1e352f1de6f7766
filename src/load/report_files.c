/* SPDX-License-Identifier: Apache-2.0 */
#include "load/report_files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "cli/common/json.h"
#include "load/compare.h"

/* The placeholder in report.html for the results. */
#define PAGE_MARK "@RESULTS@"

enum { WORSE_BYTES = 512 };

/* -- The page -- */

/* Print the JSON @text with '<' escaped, so that it cannot close the script element. */
static void page_put_json(const char *text, FILE *out)
{
    while (*text) {
        size_t plain = strcspn(text, "<");
        (void)fwrite(text, 1, plain, out);
        text += plain;
        if (*text == '<') {
            (void)fputs("\\u003c", out); /* In JSON, '<' occurs only inside strings. */
            text++;
        }
    }
}

/* Print the HTML report for one result, or the comparison of two. */
static void page_put(const struct saved_result *results, size_t count, FILE *out)
{
    const char *page = (const char *)load_pages[0].content.data;
    const char *mark = strstr(page, ">" PAGE_MARK);
    ASSERT(mark != NULL);

    mark++;
    (void)fwrite(page, 1, (size_t)(mark - page), out);
    (void)fputs("{\"names\":[", out);
    for (size_t index = 0; index < count; index++) {
        (void)fputs(index > 0 ? "," : "", out);
        char *name = NULL;
        size_t bytes = 0;
        FILE *memory = open_memstream(&name, &bytes);
        if (memory) {
            json_string_to(memory, bytes_of_text(results[index].name));
            (void)fclose(memory);
        }
        page_put_json(name ? name : "\"\"", out);
        free(name);
    }
    (void)fputs("],\"runs\":[", out);
    for (size_t index = 0; index < count; index++) {
        (void)fputs(index > 0 ? "," : "", out);
        page_put_json(results[index].text, out);
    }
    (void)fputs("]}", out);
    mark += strlen(PAGE_MARK);
    (void)fputs(mark, out);
}

/* -- Files -- */

/* Return @report as JSON, or NULL if out of memory. The caller must free it. */
static char *report_to_text(const struct load_report *report)
{
    char *text = NULL;
    size_t bytes = 0;
    FILE *memory = open_memstream(&text, &bytes);
    if (!memory) {
        return NULL;
    }
    report_json(report, memory);
    bool is_whole = !ferror(memory);
    is_whole = fclose(memory) == 0 && is_whole;
    if (!is_whole) {
        free(text);
        return NULL;
    }
    return text;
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
        const struct saved_result result = {.name = "", .text = report_to_text(report)};
        enum pyr_err err = result.text
                               ? page_write(path, &result, 1, reterr)
                               : err_set(reterr, PYR_ERR_NO_MEMORY, "no memory for '%s'", path);
        free(result.text);
        return err;
    }
    FILE *file = NULL;
    enum pyr_err err = file_open(path, &file, reterr);
    if (err != PYR_OK) {
        return err;
    }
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

    enum pyr_err err = saved_result_read(options->baseline, &before, reterr);
    char *text = err == PYR_OK ? report_to_text(report) : NULL;
    if (err == PYR_OK) {
        err = text ? saved_result_parse("this run", text, &now, reterr)
                   : err_set(reterr, PYR_ERR_NO_MEMORY, "no memory for a comparison");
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

int results_compare(const struct load_options *options)
{
    struct saved_result results[2] = {{.name = NULL}, {.name = NULL}};
    struct pyr_error error = {.code = PYR_OK};
    int status = 0;

    enum pyr_err err = saved_result_read(options->compared[0], &results[0], &error);
    if (err == PYR_OK) {
        err = saved_result_read(options->compared[1], &results[1], &error);
    }
    for (size_t index = 0; index < options->reports.count && err == PYR_OK; index++) {
        err = page_write(options->reports.texts[index], results, 2, &error);
    }
    if (err == PYR_OK) {
        saved_result_compare(&results[0], &results[1], stdout);
        status = report_regressions(options, &results[0], &results[1]);
    }
    saved_result_free(&results[0]);
    saved_result_free(&results[1]);
    return err == PYR_OK ? status : args_fail(load_command(), &error);
}
