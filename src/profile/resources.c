/* SPDX-License-Identifier: Apache-2.0 */
#include "profile/resources.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/json.h"
#include "base/time_units.h"
#include "io/usage.h"
#include "profile/report.h"
#include "profile/symbols.h"

enum { TRACE_BYTES_MAX = 3 << 20, READINGS_PER_PERIOD = 8, GROWTH_FRAMES = 6 };

struct stack_sampler {
    struct usage_sampler base;
    struct profile_table *heap;
    struct profile_table *waits;
};

struct run {
    const struct profile_request *request;
    const struct stack_sampler *sampler; /* NULL if stacks are not sampled. */
    uint64_t duration_ns;
    struct usage before; /* All zero if the profile covers the time since startup. */
    struct usage after;
    struct usage_watch watch;
    int64_t in_use_before[PROFILE_ROWS_MAX]; /* By row of sampler->heap. */
    const struct column *columns;            /* The columns of the table being written. */
    size_t row_count;
    struct json json;
};

/* -- Sampled stacks -- */

static _Atomic int64_t *find_stack(struct usage_sampler *base,
                                   bool is_wait,
                                   const char *label,
                                   void *frame)
{
    struct stack_sampler *sampler = container_of(base, struct stack_sampler, base);
    struct profile_stack stack = {0};
    memcpy(stack.label, label, strnlen(label, sizeof stack.label - 1));
    profile_stack_walk(&stack, (uintptr_t)frame);
    return profile_table_find(is_wait ? sampler->waits : sampler->heap, &stack)->values;
}

static void destroy_sampler(struct usage_sampler *base)
{
    struct stack_sampler *sampler = container_of(base, struct stack_sampler, base);
    profile_table_destroy(sampler->heap);
    profile_table_destroy(sampler->waits);
    free(sampler);
}

enum pyr_err profile_sample_stacks(struct io *io, struct pyr_error *reterr)
{
    struct stack_sampler *sampler = malloc(sizeof *sampler);
    if (sampler) {
        struct usage_sampler *none = nullptr;
        *sampler = (struct stack_sampler){{find_stack, destroy_sampler},
                                          profile_table_create(),
                                          profile_table_create()};
        if (!sampler->heap || !sampler->waits ||
            !atomic_compare_exchange_strong(&usage_of(io)->sampler, &none, &sampler->base)) {
            destroy_sampler(&sampler->base);
        }
    }
    if (!usage_of(io)->sampler) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for sampled stacks");
    }
    return PYR_OK;
}

static enum pyr_err write_stacks(const struct run *run, struct pyr_error *reterr)
{
    const struct profile_request *request = run->request;
    struct profile_info info = {"Memory in use",
                                {{"alloc_space", "bytes"}, {"inuse_space", "bytes"}},
                                .shown = 1};
    if (request->kind == PYR_PROFILE_LOCKS) {
        info = (struct profile_info){"Lock waits",
                                     {{"contentions", "count"}, {"delay", "nanoseconds"}},
                                     .shown = 1};
    }
    info.start_ms = io_now_wall_ms(request->io);
    return profile_write(request->kind == PYR_PROFILE_LOCKS ? run->sampler->waits
                                                            : run->sampler->heap,
                         &info, request->format, request->out, reterr);
}

/* Name the innermost frames of the stack of @subsystem whose memory in use has grown the most. */
static void name_growing_stack(const struct run *run, size_t subsystem, struct strbuf *text)
{
    const struct profile_table *table = run->sampler->heap;
    const struct profile_stack *stack = nullptr;
    int64_t most = 0;
    for (uint32_t index = 0; index < table->row_count; index++) {
        const struct profile_row *row = &table->rows[index];
        int64_t growth = row->values[1] - run->in_use_before[index];
        if (growth > most && strcmp(row->stack.label, memory_part_name(subsystem)) == 0) {
            most = growth;
            stack = &row->stack;
        }
    }
    for (uint32_t level = 0; stack && level < stack->depth && level < GROWTH_FRAMES; level++) {
        struct profile_symbol symbol = {stack->addresses[level], "[unknown]"};
        profile_symbols_resolve(&symbol, 1);
        strbuf_format(text, "%s%s", level > 0 ? " < " : "", symbol.name);
    }
}

/* -- Tables, as text or JSON -- */

struct column {
    const char *key; /* NULL ends the list. */
    const char *heading;

    enum unit { LABEL, COUNT, PERCENT, BYTES, NANOSECONDS } unit;
};

struct row {
    const char *labels[2]; /* For the LABEL columns, in order. */
    double values[6];      /* For the other columns. */
};

static void print_number(FILE *out, double value, enum unit unit)
{
    static const char *const names[][4] = {[PERCENT] = {"%"},
                                           [BYTES] = {"B", "KiB", "MiB", "GiB"},
                                           [NANOSECONDS] = {"ns", "us", "ms", "s"}};
    double step = unit == BYTES ? 1024 : 1000;
    size_t scale = 0;
    for (; unit >= BYTES && value >= step && scale < 3; scale++) {
        value /= step;
    }
    const char *name = unit == COUNT ? "" : names[unit][scale];
    (void)fprintf(out, "%*.*f%s%s", unit == COUNT ? 13 : 12 - (int)strlen(name),
                  scale > 0 || unit == PERCENT, value, unit == COUNT ? "" : " ", name);
}

static void begin_table(struct run *run, const char *key, const struct column *columns)
{
    if (run->request->format == PYR_PROFILE_JSON) {
        if (run->columns) {
            json_end(&run->json);
        }
        json_begin_array(&run->json, key);
    }
    run->columns = columns;
    run->row_count = 0;
}

static void put_json_row(struct run *run, const struct row *row)
{
    const double *values = row->values;
    size_t label = 0;

    json_begin_object(&run->json, nullptr);
    for (const struct column *at = run->columns; at->key; at++) {
        if (at->unit == LABEL) {
            ASSERT(label < COUNT_OF(row->labels));
            json_put_text(&run->json, at->key, row->labels[label++]);
        } else {
            json_put_double(&run->json, at->key, *values++, at->unit == PERCENT ? 2 : 0);
        }
    }
    json_end(&run->json);
}

static void put_row(struct run *run, const struct row *row)
{
    const char *const *labels = row->labels;
    const double *values = row->values;
    FILE *out = run->request->out;
    if (run->request->format == PYR_PROFILE_JSON) {
        put_json_row(run, row);
        return;
    }
    for (const struct column *at = run->columns; run->row_count == 0 && at->key; at++) {
        (void)fprintf(out, "%s%*s%s", at == run->columns ? "\n" : "",
                      at->unit == LABEL ? (at[1].key ? -13 : 0) : 13, at->heading,
                      at[1].key ? "" : "\n");
    }
    for (const struct column *at = run->columns; at->key; at++) {
        if (at->unit == LABEL) {
            (void)fprintf(out, at[1].key ? "%-13s" : "  %s", *labels++);
        } else {
            print_number(out, *values++, at->unit);
        }
    }
    (void)fputc('\n', out);
    run->row_count++;
}

static double ratio(double part, double whole)
{
    return whole > 0 ? part / whole : 0;
}

/* The change of a counter during the profile. */
#define CHANGE(run, counter) ((double)((run)->after.counter - (run)->before.counter))

struct summary {
    double count, total_ns, p99_ns, max_ns;
};

/* Summarize the durations between two readings. The last two results are upper bounds. */
static struct summary summarize(const struct usage_timing *before, const struct usage_timing *after)
{
    struct summary summary = {(double)(usage_timing_count(after) - usage_timing_count(before)),
                              .total_ns = (double)(after->total_ns - before->total_ns)};
    double below = 0;
    for (size_t index = 0; below < summary.count; index++) {
        uint64_t bound_ns = (uint64_t)NS_PER_US << index;
        summary.max_ns =
            (double)(bound_ns < after->max_ns && index < USAGE_BUCKETS - 1 ? bound_ns
                                                                           : after->max_ns);
        summary.p99_ns = below < summary.count * 0.99 ? summary.max_ns : summary.p99_ns;
        below += (double)(after->buckets[index] - before->buckets[index]);
    }
    return summary;
}

static void put_memory(struct run *run)
{
    static const struct column columns[] = {{"subsystem", "SUBSYSTEM", LABEL},
                                            {"bytes", "IN USE", BYTES},
                                            {"peak_bytes", "PEAK", BYTES},
                                            {"allocations", "ALLOCATIONS", COUNT},
                                            {"allocated_bytes_per_second", "ALLOCATED/S", BYTES},
                                            {0}};
    static const struct column growth_columns[] = {{"subsystem", "GROWING", LABEL},
                                                   {"bytes_per_second", "GROWTH/S", BYTES},
                                                   {"stack", "  ALLOCATED BY", LABEL},
                                                   {0}};

    if (run->request->anonymous_bytes && run->request->format == PYR_PROFILE_JSON) {
        profile_put_budget(run->request, &run->json);
    } else if (run->request->anonymous_bytes) {
        profile_print_budget(run->request);
    }
    begin_table(run, "subsystems", columns);
    for (size_t index = 0; index < MEMORY_PART_COUNT; index++) {
        const struct usage_memory *memory = &run->after.memory[index];
        double rate =
            ratio(CHANGE(run, memory[index].allocated_bytes) * NS_PER_S, (double)run->duration_ns);
        if (memory->allocations > 0) {
            put_row(run, &(struct row){{memory_part_name(index)},
                                       {(double)(memory->allocated_bytes - memory->freed_bytes),
                                        (double)memory->peak_bytes,
                                        CHANGE(run, memory[index].allocations), rate}});
        }
    }
    begin_table(run, "growth", growth_columns);
    for (size_t index = 0; index < MEMORY_PART_COUNT; index++) {
        char data[512];
        struct strbuf stack = strbuf_of(data, sizeof data);
        uint64_t growth = run->request->duration_ms > 0
                              ? usage_watch_growth(&run->watch, index)
                              : run->after.memory[index].growth_bytes_per_second;
        if (growth > 0) {
            name_growing_stack(run, index, &stack);
            put_row(run, &(struct row){{memory_part_name(index), data}, {(double)growth}});
        }
    }
}

static void put_locks(struct run *run)
{
    static const struct column columns[] = {{"site", "SITE", LABEL},
                                            {"kind", "KIND", LABEL},
                                            {"acquisitions", "ACQUISITIONS", COUNT},
                                            {"waits", "WAITS", COUNT},
                                            {"contention_percent", "CONTENTION", PERCENT},
                                            {"mean_ns", "MEAN WAIT", NANOSECONDS},
                                            {"max_ns", "WORST WAIT", NANOSECONDS},
                                            {"total_ns", "TOTAL WAIT", NANOSECONDS},
                                            {0}};

    begin_table(run, "sites", columns);
    for (size_t site = 0; site < USAGE_SITE_COUNT; site++) {
        struct summary wait =
            summarize(&run->before.sites[site].wait, &run->after.sites[site].wait);
        double count = CHANGE(run, sites[site].acquisitions);
        if (count > 0) {
            put_row(run,
                    &(struct row){
                        {usage_site_name(site), site < USAGE_SITE_JOB_QUEUE ? "lock" : "queue"},
                        {count, wait.count, 100 * ratio(wait.count, count),
                         ratio(wait.total_ns, wait.count), wait.max_ns, wait.total_ns}});
        }
    }
}

static void put_io(struct run *run)
{
    static const struct column columns[] = {{"file", "FILE", LABEL},
                                            {"op", "OPERATION", LABEL},
                                            {"count", "COUNT", COUNT},
                                            {"bytes", "BYTES", BYTES},
                                            {"errors", "ERRORS", COUNT},
                                            {"mean_ns", "MEAN", NANOSECONDS},
                                            {"p99_ns", "P99", NANOSECONDS},
                                            {"max_ns", "WORST", NANOSECONDS},
                                            {0}};

    begin_table(run, "io", columns);
    for (size_t index = 0; index < (size_t)USAGE_FILE_COUNT * USAGE_OP_COUNT; index++) {
        size_t file = index / USAGE_OP_COUNT;
        size_t op = index % USAGE_OP_COUNT;
        struct summary ops =
            summarize(&run->before.files[file][op].latency, &run->after.files[file][op].latency);
        if (ops.count > 0) {
            put_row(run, &(struct row){{usage_file_name(file), usage_op_name(op)},
                                       {ops.count, CHANGE(run, files[file][op].bytes),
                                        CHANGE(run, files[file][op].errors),
                                        ops.total_ns / ops.count, ops.p99_ns, ops.max_ns}});
        }
    }
    if (run->row_count == 0 && run->request->format != PYR_PROFILE_JSON) {
        (void)fputs("There was no file I/O.\n", run->request->out);
    }
}

static void put_caches(struct run *run)
{
    static const struct column columns[] = {
        {"cache", "CACHE", LABEL},         {"hits", "HITS", COUNT},
        {"misses", "MISSES", COUNT},       {"hit_percent", "HIT RATE", PERCENT},
        {"evictions", "EVICTIONS", COUNT}, {0}};
    static const struct column miss_columns[] = {{"cache", "CACHE", LABEL},
                                                 {"reason", "REASON", LABEL},
                                                 {"count", "MISSES", COUNT},
                                                 {0}};

    double misses[USAGE_CACHE_COUNT] = {0};
    begin_table(run, "misses", miss_columns);
    for (size_t index = 0; index < (size_t)USAGE_CACHE_COUNT * USAGE_OUTCOME_COUNT; index++) {
        size_t cache = index / USAGE_OUTCOME_COUNT;
        size_t reason = index % USAGE_OUTCOME_COUNT;
        double count = CHANGE(run, caches[cache].lookups[reason]);
        if (reason != USAGE_OUTCOME_HIT && count > 0) {
            misses[cache] += count;
            put_row(run,
                    &(struct row){{usage_cache_name(cache), usage_outcome_name(reason)}, {count}});
        }
    }
    begin_table(run, "caches", columns);
    for (size_t cache = 0; cache < USAGE_CACHE_COUNT; cache++) {
        double hits = CHANGE(run, caches[cache].lookups[USAGE_OUTCOME_HIT]);
        put_row(run, &(struct row){{usage_cache_name(cache)},
                                   {hits, misses[cache], 100 * ratio(hits, hits + misses[cache]),
                                    CHANGE(run, caches[cache].evictions)}});
    }
}

/* -- Running a profile -- */

#define TABLES (1U << PYR_PROFILE_TEXT | 1U << PYR_PROFILE_JSON)
#define STACKS (1U << PYR_PROFILE_PPROF | 1U << PYR_PROFILE_SVG | 1U << PYR_PROFILE_COLLAPSED)

static const struct {
    void (*put_tables)(struct run *run);
    unsigned formats;
    const char *format_names;
} kinds[] = {
    [PYR_PROFILE_HEAP] = {put_memory, TABLES | STACKS, "text, json, pprof, svg or collapsed"},
    [PYR_PROFILE_LOCKS] = {put_locks, TABLES | STACKS | 1U << PYR_PROFILE_DOT,
                           "text, json, svg, dot, pprof or collapsed"},
    [PYR_PROFILE_IO] = {put_io, TABLES, "text or json"},
    [PYR_PROFILE_CACHE] = {put_caches, TABLES | 1U << PYR_PROFILE_CSV, "text, json or csv"},
};

/* Read the counters, before and after the duration of the profile if it has one. */
static enum pyr_err measure(struct run *run, struct pyr_error *reterr)
{
    const struct profile_request *request = run->request;
    uint64_t start_ns = usage_of(request->io)->start_ns;
    if (request->duration_ms > 0) {
        start_ns = io_now_mono_ns(request->io);
        usage_read(request->io, &run->before);
        for (uint32_t row = 0; run->sampler && row < run->sampler->heap->row_count; row++) {
            run->in_use_before[row] = run->sampler->heap->rows[row].values[1];
        }
        run->watch.period_ns = request->duration_ms * NS_PER_MS / USAGE_PERIODS;
        usage_watch_feed(&run->watch, request->io);
    }
    /* The duration has passed when the watch has seen all of its periods. */
    uint64_t step_ms = request->duration_ms / USAGE_PERIODS / READINGS_PER_PERIOD + 1;
    while (request->duration_ms > 0 && run->watch.periods[0].start_ns == 0) {
        if (!request->sleep(request->ctx, (uint32_t)step_ms)) {
            return err_set(reterr, PYR_ERR_CLOSED, "the profile was canceled");
        }
        usage_watch_feed(&run->watch, request->io);
    }
    usage_read(request->io, &run->after);
    run->duration_ns = io_now_mono_ns(request->io) - start_ns;
    return PYR_OK;
}

static enum pyr_err trace_caches(struct run *run, struct pyr_error *reterr)
{
    const struct profile_request *request = run->request;
    if (request->duration_ms == 0) {
        return err_set(reterr, PYR_ERR_INVALID, "a cache trace needs a duration");
    }
    char *data = malloc(TRACE_BYTES_MAX);
    if (!data) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the cache trace");
    }
    struct strbuf trace = strbuf_of(data, TRACE_BYTES_MAX);
    strbuf_put(&trace, "time_ns,cache,name,key,bytes,outcome\n");
    if (!usage_set_trace(request->io, &trace)) {
        free(data);
        return err_set(reterr, PYR_ERR_BUSY, "another cache trace is running; try again later");
    }
    enum pyr_err err = measure(run, reterr);
    (void)usage_set_trace(request->io, nullptr);
    /* A full trace ends with part of a line. */
    (void)fwrite(data, 1, (size_t)(strrchr(data, '\n') + 1 - data), request->out);
    free(data);
    return err;
}

static enum pyr_err write_profile(struct run *run, struct pyr_error *reterr)
{
    const struct profile_request *request = run->request;
    enum pyr_profile_format format = request->format;
    if (format == PYR_PROFILE_CSV) {
        return trace_caches(run, reterr);
    }
    TRY(measure(run, reterr));
    if (format == PYR_PROFILE_JSON) {
        run->json = json_start(request->out);
        json_put_uint(&run->json, "duration_ns", run->duration_ns);
        kinds[request->kind].put_tables(run);
        json_finish(&run->json);
    } else if (format == PYR_PROFILE_TEXT) {
        (void)fprintf(request->out, "Measured over %.1f s%s.\n",
                      (double)run->duration_ns / NS_PER_S,
                      request->duration_ms > 0 ? "" : ", since startup");
        kinds[request->kind].put_tables(run);
    } else if (format == PYR_PROFILE_DOT) {
        profile_write_wait_graph(request->io, request->out);
    } else if (format == PYR_PROFILE_SVG && request->kind == PYR_PROFILE_LOCKS &&
               !request->is_flame_graph) {
        profile_write_heat_map(&run->before, &run->after, request->out);
    } else {
        TRY(write_stacks(run, reterr));
    }
    return PYR_OK;
}

enum pyr_err profile_resources(const struct profile_request *request, struct pyr_error *reterr)
{
    if ((unsigned)request->kind > PYR_PROFILE_CACHE ||
        request->duration_ms > PROFILE_SECONDS_MAX * MS_PER_S) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the kind of profile is unknown, or its duration is over %d s",
                       PROFILE_SECONDS_MAX);
    }
    if ((unsigned)request->format > PYR_PROFILE_CSV ||
        !(kinds[request->kind].formats >> request->format & 1)) {
        return err_set(reterr, PYR_ERR_INVALID, "the format of this profile must be %s",
                       kinds[request->kind].format_names);
    }
    bool has_stacks = (kinds[request->kind].formats & STACKS) != 0;
    if (has_stacks) {
        TRY(profile_sample_stacks(request->io, reterr));
    }
    struct run *run = calloc(1, sizeof *run);
    if (!run) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the profile");
    }
    run->request = request;
    run->sampler = has_stacks
                       ? container_of(usage_of(request->io)->sampler, struct stack_sampler, base)
                       : nullptr;
    enum pyr_err err = write_profile(run, reterr);
    free(run);
    if (err == PYR_OK && (fflush(request->out) != 0 || ferror(request->out))) {
        return err_set(reterr, PYR_ERR_IO,
                       "cannot write the profile: the output is full or closed");
    }
    return err;
}
