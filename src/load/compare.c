/* SPDX-License-Identifier: Apache-2.0 */
#include "load/compare.h"

#include <cjson/cJSON.h>
#include <errno.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "admin/format.h"
#include "base/assert.h"
#include "base/strbuf.h"

enum {
    RESULT_BYTES_MAX = 1 << 26, /* A one-hour run takes less than 2 MB. */
    CHANGE_FACTOR_MIN = 10,
};

/* -- Reading -- */

enum pyr_err saved_result_parse(const char *name,
                                char *text,
                                struct saved_result *ret_result,
                                struct pyr_error *reterr)
{
    struct saved_result kept = {.name = name, .text = text, .root = cJSON_Parse(text)};
    const cJSON *program = cJSON_GetObjectItemCaseSensitive(kept.root, "program");
    const cJSON *format = cJSON_GetObjectItemCaseSensitive(kept.root, "format");
    bool has_figures = cJSON_HasObjectItem(kept.root, "append") ||
                       cJSON_HasObjectItem(kept.root, "read") ||
                       cJSON_HasObjectItem(kept.root, "all");
    bool is_ours = cJSON_IsString(program) && strcmp(program->valuestring, "pyralog-load") == 0;
    if (!is_ours || !cJSON_IsNumber(format) || format->valueint != 1 || !has_figures) {
        saved_result_free(&kept);
        return err_set(reterr, PYR_ERR_INVALID,
                       "'%s' is not a pyralog-load result; save one with --report=FILE.json", name);
    }
    *ret_result = kept;
    return PYR_OK;
}

enum pyr_err saved_result_read(const char *path,
                               struct saved_result *ret_result,
                               struct pyr_error *reterr)
{
    FILE *file = fopen(path, "re");
    if (!file) {
        return err_set_errno(reterr, errno, "open '%s'", path);
    }
    char *text = nullptr;
    size_t capacity = 0;
    /* Reads the whole file, because JSON contains no NUL. */
    ssize_t bytes = getdelim(&text, &capacity, '\0', file);
    int error = ferror(file) ? errno : 0;
    (void)fclose(file);
    if (error == 0 && bytes > 0 && bytes <= RESULT_BYTES_MAX) {
        return saved_result_parse(path, text, ret_result, reterr);
    }
    free(text);
    TRY(err_check_errno(reterr, error, "read '%s'", path));
    return err_set(reterr, PYR_ERR_INVALID, "'%s' is %s", path,
                   bytes <= 0 ? "empty" : "too large to be a pyralog-load result");
}

void saved_result_free(struct saved_result *saved_result)
{
    cJSON_Delete(saved_result->root);
    free(saved_result->text);
    *saved_result = (struct saved_result){.name = nullptr};
}

/* -- Figures -- */

enum figure_kind {
    FIGURE_RATE, /* Higher is better. */
    FIGURE_BYTES,
    FIGURE_TIME, /* Lower is better. */
};

struct figure {
    const char *name;
    /* Name of the JSON field. For FIGURE_TIME, the field is in the "latency_ns" object, if the role
     * has one. */
    const char *field;
    enum figure_kind kind;
    bool can_fail; /* KPT-1 */
};

static const struct figure compared_figures[] = {
    {"records/s", "records_per_second", FIGURE_RATE, true},
    {"bytes/s", "bytes_per_second", FIGURE_BYTES, false},
    {"p50", "p50", FIGURE_TIME, true},
    {"p90", "p90", FIGURE_TIME, false},
    {"p99", "p99", FIGURE_TIME, true},
    {"p99.9", "p99.9", FIGURE_TIME, false},
    {"p99.99", "p99.99", FIGURE_TIME, false},
    {"max", "max", FIGURE_TIME, false},
};

/* The objects of a result that have figures: the writers, the readers, all operations on a table,
 * and each kind of them. */
static const char *const roles[] = {"append", "read",   "all",  "get",
                                    "put",    "insert", "scan", "change"};

/* Return figure @index of @role. The throughput of a table is in operations. */
static struct figure figure_of(const char *role, size_t index)
{
    struct figure figure = compared_figures[index];
    bool is_log = strcmp(role, "append") == 0 || strcmp(role, "read") == 0;
    if (figure.kind == FIGURE_RATE && !is_log) {
        figure.name = "ops/s";
        figure.field = strcmp(role, "all") == 0 ? figure.field : "operations_per_second";
    }
    return figure;
}

/* Return the metric @figure (such as records/s) of the writers or readers (@role) in the saved
 * result @kept, or a negative number if it is absent. */
static double figure_value(const struct saved_result *kept,
                           const char *role,
                           const struct figure *figure)
{
    const cJSON *tally = cJSON_GetObjectItemCaseSensitive(kept->root, role);
    const cJSON *latency = cJSON_GetObjectItemCaseSensitive(tally, "latency_ns");
    const cJSON *holder = figure->kind == FIGURE_TIME && latency ? latency : tally;
    const cJSON *value = cJSON_GetObjectItemCaseSensitive(holder, figure->field);
    return cJSON_IsNumber(value) && value->valuedouble >= 0 ? value->valuedouble : -1;
}

double saved_result_score(const struct saved_result *result, bool is_latency)
{
    const struct figure p99 = {.field = "p99", .kind = FIGURE_TIME};
    const char *role = cJSON_HasObjectItem(result->root, "read") ? "read" : "append";
    role = cJSON_HasObjectItem(result->root, "all") ? "all" : role;
    double value = figure_value(result, role, is_latency ? &p99 : &compared_figures[0]);
    return is_latency && value > 0 ? 1 / value : fmax(value, 0);
}

static double change_percent(double before, double now)
{
    ASSERT(before > 0);
    return 100 * (now / before - 1);
}

/* Format the change from @before to @now as a percentage, or as a factor if it is large. */
static struct formatted format_change(double before, double now)
{
    struct formatted show;
    if (now >= (double)CHANGE_FACTOR_MIN * before) {
        (void)snprintf(show.text, sizeof show.text, "x %.3g", now / before);
    } else if (now > 0 && before >= (double)CHANGE_FACTOR_MIN * now) {
        (void)snprintf(show.text, sizeof show.text, "/ %.3g", before / now);
    } else {
        (void)snprintf(show.text, sizeof show.text, "%+.1f%%", change_percent(before, now));
    }
    return show;
}

static struct formatted format_figure(enum figure_kind kind, double value)
{
    uint64_t whole = (uint64_t)value;
    ASSERT(value >= 0);
    return kind == FIGURE_RATE    ? format_rate(value)
           : kind == FIGURE_BYTES ? format_bytes(whole)
                                  : format_duration(whole);
}

/* -- Side by side -- */

static void compare_role(const struct saved_result *before,
                         const struct saved_result *now,
                         const char *role,
                         FILE *out)
{
    (void)fprintf(out, "%-12s %16s %16s %10s\n", role, "A", "B", "CHANGE");
    for (size_t index = 0; index < COUNT_OF(compared_figures); index++) {
        const struct figure row = figure_of(role, index);
        const struct figure *figure = &row;
        double values[] = {figure_value(before, role, figure), figure_value(now, role, figure)};
        if (values[0] <= 0 || values[1] < 0) {
            continue;
        }
        double change = change_percent(values[0], values[1]);
        bool is_better = figure->kind == FIGURE_TIME ? change < 0 : change > 0;
        (void)fprintf(out, "  %-10s %16s %16s %10s%s\n", figure->name,
                      format_figure(figure->kind, values[0]).text,
                      format_figure(figure->kind, values[1]).text,
                      format_change(values[0], values[1]).text,
                      fabs(change) < 1 ? "" : (is_better ? "  better" : "  worse"));
    }
}

static void print_value(const cJSON *value, FILE *out)
{
    if (value) {
        format_json_tree(&(struct json){.file = out}, value);
    } else {
        (void)fputs("none", out);
    }
}

static void print_differences(const cJSON *before, const cJSON *now, FILE *out)
{
    const cJSON *field = nullptr;
    cJSON_ArrayForEach(field, now)
    {
        const cJSON *old = cJSON_GetObjectItemCaseSensitive(before, field->string);
        /* Skip fields that an older result does not have. */
        if (old && !cJSON_Compare(old, field, true)) {
            (void)fprintf(out, "  %-12s ", field->string);
            print_value(old, out);
            (void)fprintf(out, " in A, ");
            print_value(field, out);
            (void)fprintf(out, " in B\n");
        }
    }
}

static const char *text_of_field(const struct saved_result *kept, const char *name)
{
    const cJSON *value = cJSON_GetObjectItemCaseSensitive(kept->root, name);
    return cJSON_IsString(value) ? value->valuestring : "unknown";
}

static bool have_role(const struct saved_result *before,
                      const struct saved_result *now,
                      const char *role)
{
    return cJSON_HasObjectItem(before->root, role) && cJSON_HasObjectItem(now->root, role);
}

enum pyr_err saved_result_check_comparable(const struct saved_result *before,
                                           const struct saved_result *now,
                                           struct pyr_error *reterr)
{
    for (size_t index = 0; index < COUNT_OF(roles); index++) {
        if (have_role(before, now, roles[index])) {
            return PYR_OK;
        }
    }
    return err_set(reterr, PYR_ERR_INVALID,
                   "'%s' and '%s' have no figures in common; use the same --mode or --table",
                   before->name, now->name);
}

void saved_result_compare(const struct saved_result *before,
                          const struct saved_result *now,
                          FILE *out)
{
    (void)fprintf(out, "A: %s, started %s\nB: %s, started %s\n", before->name,
                  text_of_field(before, "started"), now->name, text_of_field(now, "started"));
    print_differences(cJSON_GetObjectItemCaseSensitive(before->root, "options"),
                      cJSON_GetObjectItemCaseSensitive(now->root, "options"), out);
    static const char *const others[] = {"version", "files", "policy", "acknowledged"};
    for (size_t index = 0; index < COUNT_OF(others); index++) {
        const char *old = text_of_field(before, others[index]);
        const char *new = text_of_field(now, others[index]);
        if (cJSON_HasObjectItem(before->root, others[index]) && strcmp(old, new) != 0) {
            (void)fprintf(out, "  %-12s \"%s\" in A, \"%s\" in B\n", others[index], old, new);
        }
    }
    for (size_t index = 0; index < COUNT_OF(roles); index++) {
        if (have_role(before, now, roles[index])) {
            compare_role(before, now, roles[index], out);
        }
    }
}

/* -- Regressions -- */

/* Return how many figures of @role regressed by over @worse_max percent; add them to @worse. */
static int add_regressions(const struct saved_result *before,
                           const struct saved_result *now,
                           const char *role,
                           double worse_max,
                           struct strbuf *worse)
{
    int count = 0;
    for (size_t index = 0; index < COUNT_OF(compared_figures); index++) {
        const struct figure row = figure_of(role, index);
        const struct figure *figure = &row;
        double old = figure_value(before, role, figure);
        double new = figure_value(now, role, figure);
        double change = figure->can_fail && old > 0 && new >= 0 ? change_percent(old, new) : 0;
        if ((figure->kind == FIGURE_TIME ? change : -change) > worse_max) {
            count++;
            strbuf_format(worse, "%s%s %s %s, was %s (%s)", worse->count > 0 ? "; " : "", role,
                          figure->name, format_figure(figure->kind, new).text,
                          format_figure(figure->kind, old).text, format_change(old, new).text);
        }
    }
    return count;
}

int saved_result_count_regressions(const struct saved_result *before,
                                   const struct saved_result *now,
                                   double worse_max,
                                   char *text,
                                   size_t text_bytes)
{
    struct strbuf worse = strbuf_of(text, text_bytes);
    int count = 0;
    for (size_t role = 0; role < COUNT_OF(roles); role++) {
        count += add_regressions(before, now, roles[role], worse_max, &worse);
    }
    return count;
}
