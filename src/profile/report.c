/* SPDX-License-Identifier: Apache-2.0 */
#include "profile/report.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "profile/symbols.h"

static int compare_addresses(const void *left, const void *right)
{
    uintptr_t one = *(const uintptr_t *)left;
    uintptr_t other = *(const uintptr_t *)right;
    return (one > other) - (one < other);
}

static int compare_names(const void *left, const void *right)
{
    return strcmp(*(const char *const *)left, *(const char *const *)right);
}

static int compare_samples(const void *left, const void *right)
{
    const struct profile_sample *one = left;
    const struct profile_sample *other = right;
    for (uint32_t level = 0; level < one->depth && level < other->depth; level++) {
        if (one->frames[level] != other->frames[level]) {
            return compare_addresses(&one->frames[level], &other->frames[level]);
        }
    }
    return (int)one->depth - (int)other->depth;
}

/* Sort @rows, remove duplicates, and return how many rows remain. */
static size_t sort_distinct(void *rows,
                            size_t count,
                            size_t bytes,
                            int (*compare)(const void *, const void *))
{
    char *data = rows;
    size_t kept = 0;
    qsort(rows, count, bytes, compare);
    for (size_t index = 0; index < count; index++) {
        if (kept == 0 || compare(data + (kept - 1) * bytes, data + index * bytes) != 0) {
            memmove(data + kept++ * bytes, data + index * bytes, bytes);
        }
    }
    return kept;
}

/* Add @row to @report, unless it is empty. The label's address stands for its frame. */
static void add_sample(struct profile_report *report, const struct profile_row *row)
{
    struct profile_sample sample = {0};
    bool has_value = false;
    for (size_t index = 0; index < PROFILE_VALUES_MAX; index++) {
        int64_t value = atomic_load(&row->values[index]);
        sample.values[index] = MAX(value, 0);
        has_value = has_value || value > 0;
    }
    if (!has_value || !atomic_load(&row->is_ready)) {
        return;
    }
    if (row->stack.label[0] || row->stack.depth == 0) {
        sample.frames[sample.depth++] = (uintptr_t)row->stack.label;
    }
    for (uint32_t level = row->stack.depth; level > 0; level--) {
        sample.frames[sample.depth++] = row->stack.addresses[level - 1];
    }
    report->samples[report->sample_count++] = sample;
}

/* Return the distinct addresses of @report as unnamed symbols, or NULL if out of memory. */
static struct profile_symbol *collect_symbols(const struct profile_report *report,
                                              size_t *ret_count)
{
    uintptr_t *addresses = calloc(report->sample_count + 1, sizeof report->samples->frames);
    if (!addresses) {
        return nullptr;
    }
    size_t count = 0;
    for (size_t index = 0; index < report->sample_count; index++) {
        const struct profile_sample *sample = &report->samples[index];
        memcpy(addresses + count, sample->frames, sample->depth * sizeof *addresses);
        count += sample->depth;
    }
    count = sort_distinct(addresses, count, sizeof *addresses, compare_addresses);
    struct profile_symbol *symbols = calloc(count + 1, sizeof *symbols);
    for (size_t index = 0; symbols && index < count; index++) {
        symbols[index] = (struct profile_symbol){addresses[index], "[unknown]"};
    }
    free(addresses);
    *ret_count = count;
    return symbols;
}

/* Any thread can choose its own name, so names must not pass for markup or separators. */
static void sanitize(char *name)
{
    for (char *at = name; *at; at++) {
        if (*at < ' ' || *at > '~' || strchr(";<>&\"'", *at)) {
            *at = '_';
        }
    }
}

static void collect_names(struct profile_report *report,
                          const struct profile_table *table,
                          struct profile_symbol *symbols,
                          size_t count)
{
    profile_symbols_resolve(symbols, count);
    for (size_t index = 0; index < count; index++) {
        char *name = symbols[index].name;
        size_t row = (symbols[index].address - (uintptr_t)table->rows) / sizeof *table->rows;
        if (row < PROFILE_ROWS_MAX && atomic_load(&table->rows[row].is_ready) &&
            table->rows[row].stack.label[0]) {
            memcpy(name, table->rows[row].stack.label, sizeof table->rows->stack.label);
        }
        sanitize(name);
        report->names[index] = name;
    }
    report->name_count = sort_distinct(report->names, count, sizeof(char *), compare_names);
}

/* Replace the addresses in @report by name indexes, and merge the samples that become equal. */
static void merge_samples(struct profile_report *report,
                          const struct profile_symbol *symbols,
                          size_t count)
{
    struct profile_sample *samples = report->samples;
    for (struct profile_sample *sample = samples; sample < samples + report->sample_count;
         sample++) {
        for (uintptr_t *frame = sample->frames; frame < sample->frames + sample->depth; frame++) {
            const char *name = symbols[profile_symbols_find(symbols, count, *frame)].name;
            const char **found =
                bsearch(&name, report->names, report->name_count, sizeof name, compare_names);
            *frame = (uintptr_t)(found - report->names);
        }
    }
    qsort(samples, report->sample_count, sizeof *samples, compare_samples);
    size_t kept = 0;
    for (size_t index = 0; index < report->sample_count; index++) {
        if (kept == 0 || compare_samples(&samples[kept - 1], &samples[index]) != 0) {
            samples[kept++] = samples[index];
            continue;
        }
        for (size_t value = 0; value < PROFILE_VALUES_MAX; value++) {
            samples[kept - 1].values[value] += samples[index].values[value];
        }
    }
    report->sample_count = kept;
}

static void write_collapsed(const struct profile_report *report, FILE *out)
{
    for (size_t index = 0; index < report->sample_count; index++) {
        const struct profile_sample *sample = &report->samples[index];
        int64_t value = sample->values[report->info->shown];
        if (value == 0) {
            continue;
        }
        for (uint32_t level = 0; level < sample->depth; level++) {
            (void)fprintf(out, "%s%s", level ? ";" : "", report->names[sample->frames[level]]);
        }
        (void)fprintf(out, " %" PRId64 "\n", value);
    }
}

enum pyr_err profile_write(const struct profile_table *table,
                           const struct profile_info *info,
                           enum pyr_profile_format format,
                           FILE *out,
                           struct pyr_error *reterr)
{
    size_t row_count = atomic_load(&table->row_count);
    struct profile_report report = {info, .samples = calloc(row_count, sizeof *report.samples)};
    for (size_t index = 0; report.samples && index < row_count; index++) {
        add_sample(&report, &table->rows[index]);
    }
    size_t count = 0;
    struct profile_symbol *symbols = report.samples ? collect_symbols(&report, &count) : nullptr;
    report.names = symbols ? calloc(count + 1, sizeof *report.names) : nullptr;
    bool has_memory = report.names != nullptr;
    if (has_memory) {
        collect_names(&report, table, symbols, count);
        merge_samples(&report, symbols, count);
        if (format == PYR_PROFILE_SVG) {
            profile_write_svg(&report, out);
        } else if (format == PYR_PROFILE_COLLAPSED) {
            write_collapsed(&report, out);
        } else {
            has_memory = profile_write_pprof(&report, out);
        }
    }
    free(report.names);
    free(symbols);
    free(report.samples);
    if (!has_memory) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory writing the profile");
    }
    if (fflush(out) != 0 || ferror(out)) {
        return err_set(reterr, PYR_ERR_IO,
                       "cannot write the profile: the output is full or closed");
    }
    return PYR_OK;
}
