/* SPDX-License-Identifier: Apache-2.0 */
#include "stats/report.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/json.h"
#include "base/strbuf.h"
#include "base/time_units.h"
#include "stats/metrics.h"

/* Upper bounds of the buckets of a struct histogram, in nanoseconds: 50 us to 10 s. */
static const uint64_t bounds_ns[] = {
    50000,    100000,   250000,    500000,    1000000,   2500000,    5000000,    10000000,
    25000000, 50000000, 100000000, 250000000, 500000000, 1000000000, 2500000000, 10000000000,
};

struct writer {
    struct metric_walk walk; /* The first member, so that a visitor can cast its argument. */
    FILE *out;
    struct json json;
    const struct metric *metric; /* In the Prometheus format: the metric being written. */
    const struct bytes *labels;  /* The label values of the row being written. */
    bool is_first;               /* Nothing is written yet for this metric. */
};

/* Write @text as a string that is valid both in JSON and as a Prometheus label. A client can put
 * any bytes into a group's name, so bytes that either format would reject become %XX. */
static void put_string(FILE *out, struct bytes text)
{
    bool is_utf8 = strbuf_is_utf8(text);
    (void)fputc('"', out);
    for (size_t index = 0; index < text.count; index++) {
        uint8_t byte = text.data[index];
        if (byte < ' ' || (byte > '~' && !is_utf8)) {
            (void)fprintf(out, "%%%02X", byte);
        } else if (byte == '"' || byte == '\\') {
            (void)fprintf(out, "\\%c", byte);
        } else {
            (void)fputc(byte, out);
        }
    }
    (void)fputc('"', out);
}

/* Write the number or string at @value in the unit that @name asks for. */
static void put_value(FILE *out, const char *name, enum metric_storage storage, const void *value)
{
    if (storage == METRIC_CHARS || storage == METRIC_STRING) {
        put_string(out,
                   bytes_of_text(storage == METRIC_CHARS ? value : *(const char *const *)value));
    } else if (storage == METRIC_BOOL) {
        (void)fputc(*(const bool *)value ? '1' : '0', out);
    } else if (storage == METRIC_U32) {
        (void)fprintf(out, "%" PRIu32, *(const uint32_t *)value);
    } else if (storage == METRIC_I64) {
        (void)fprintf(out, "%" PRId64, *(const int64_t *)value);
    } else {
        /* Fractions are written as integers, because a host program's locale may use a comma. */
        uint64_t number = *(const uint64_t *)value;
        uint64_t unit = strstr(name, "_ms") ? NS_PER_MS : NS_PER_US;
        if (strstr(name, "_seconds")) {
            (void)fprintf(out, "%" PRIu64 ".%09" PRIu64, number / NS_PER_S, number % NS_PER_S);
        } else if (strstr(name, "_ms") || strcmp(name + strlen(name) - 3, "_us") == 0) {
            (void)fprintf(out, "%" PRIu64 ".%" PRIu64, number / unit, number % unit * 10 / unit);
        } else {
            (void)fprintf(out, "%" PRIu64, number);
        }
    }
}

/* -- The Prometheus format -- */

/* Write the name and labels of a sample. @bound is the value of the label `le`, or NULL. */
static void put_series(const struct writer *writer, const char *suffix, const char *bound)
{
    const char *const *names = writer->walk.family->labels;
    (void)fprintf(writer->out, "%s%s", writer->metric->name, suffix);
    for (size_t index = 0; names[index]; index++) {
        (void)fprintf(writer->out, "%c%s=", index == 0 ? '{' : ',', names[index]);
        put_string(writer->out, writer->labels[index]);
    }
    if (bound) {
        (void)fprintf(writer->out, ",le=\"%s\"", bound);
    }
    (void)fputs(names[0] ? "} " : " ", writer->out);
}

static void put_bucket(const struct writer *writer, uint64_t bound_ns, uint64_t count)
{
    char bound[32];
    int end = snprintf(bound, sizeof bound, "%" PRIu64 ".%09" PRIu64, bound_ns / NS_PER_S,
                       bound_ns % NS_PER_S);
    while (bound[end - 1] == '0') {
        end--;
    }
    bound[bound[end - 1] == '.' ? end - 1 : end] = '\0';
    put_series(writer, "_bucket", bound);
    (void)fprintf(writer->out, "%" PRIu64 "\n", count);
}

static void put_totals(const struct writer *writer, uint64_t count, uint64_t sum_ns)
{
    put_series(writer, "_bucket", "+Inf");
    (void)fprintf(writer->out, "%" PRIu64 "\n", count);
    put_series(writer, "_count", nullptr);
    (void)fprintf(writer->out, "%" PRIu64 "\n", count);
    put_series(writer, "_sum", nullptr);
    put_value(writer->out, writer->metric->name, METRIC_U64, &sum_ns);
}

static void put_histogram(const struct writer *writer, const struct histogram *times)
{
    struct histogram_bucket bucket = {0};
    size_t cursor = 0;
    uint64_t count = 0;
    bool has_more = histogram_next(times, &cursor, &bucket);
    for (size_t bound = 0; bound < COUNT_OF(bounds_ns); bound++) {
        while (has_more && bucket.last <= bounds_ns[bound]) {
            count += bucket.count;
            has_more = histogram_next(times, &cursor, &bucket);
        }
        put_bucket(writer, bounds_ns[bound], count);
    }
    put_totals(writer, times->count, times->sum);
}

/* Write every second bucket of @timing, so that the bounds are powers of 4 microseconds. */
static void put_timing(const struct writer *writer, const struct usage_timing *timing)
{
    uint64_t count = 0;
    for (size_t bucket = 0; bucket < USAGE_BUCKETS; bucket++) {
        count += timing->buckets[bucket];
        if (bucket % 2 == 0 && bucket + 1 < USAGE_BUCKETS) {
            put_bucket(writer, (uint64_t)NS_PER_US << bucket, count);
        }
    }
    put_totals(writer, count, timing->total_ns);
}

static void put_sample(struct metric_walk *walk, const void *row, const struct bytes *labels)
{
    struct writer *writer = (struct writer *)walk;
    const struct metric *metric = writer->metric;
    const void *value = (const char *)row + metric->offset;
    if (writer->is_first) {
        (void)fprintf(writer->out, "# HELP %s %s\n# TYPE %s %s\n", metric->name, metric->help,
                      metric->name, metric_type(metric));
    }
    writer->is_first = false;
    writer->labels = labels;
    if (metric->storage == METRIC_HISTOGRAM) {
        put_histogram(writer, value);
    } else if (metric->storage == METRIC_TIMING) {
        put_timing(writer, value);
    } else {
        put_series(writer, "", nullptr);
        put_value(writer->out, metric->name, metric->storage, value);
    }
    (void)fputc('\n', writer->out);
}

/* The samples of a metric must be adjacent, so this visits the rows once for each metric. */
static void put_family(struct writer *writer)
{
    for (const struct metric *metric = writer->walk.family->metrics; metric->help; metric++) {
        writer->metric = metric;
        writer->is_first = true;
        if (metric->name && !(metric->is_node_only && writer->walk.report->node.is_embedded)) {
            writer->walk.family->each(&writer->walk);
        }
    }
}

static void put_metrics(struct writer *writer)
{
    writer->walk.visit = put_sample;
    for (writer->walk.family = metric_families; writer->walk.family->each; writer->walk.family++) {
        put_family(writer);
    }
}

/* -- JSON -- */

static void put_percentiles(struct writer *writer, const char *key, const struct histogram *times)
{
    static const char *const names[] = {"mean", "p50", "p99", "p999", "max"};
    const uint64_t values_ns[] = {(uint64_t)histogram_mean(times), histogram_percentile(times, 50),
                                  histogram_percentile(times, 99),
                                  histogram_percentile(times, 99.9), times->max};
    json_begin_object(&writer->json, key);
    for (size_t index = 0; index < COUNT_OF(names); index++) {
        json_put_raw(&writer->json, names[index], "");
        put_value(writer->out, key, METRIC_U64, &values_ns[index]);
    }
    json_end(&writer->json);
}

static void put_members(struct writer *writer, const struct metric *metrics, const void *row)
{
    for (const struct metric *metric = metrics; metric->help; metric++) {
        const void *value = (const char *)row + metric->offset;
        if (metric->key && metric->storage == METRIC_HISTOGRAM) {
            put_percentiles(writer, metric->key, value);
        } else if (metric->key && metric->storage == METRIC_BOOL) {
            json_put_bool(&writer->json, metric->key, *(const bool *)value);
        } else if (metric->key) {
            json_put_raw(&writer->json, metric->key, "");
            put_value(writer->out, metric->key, metric->storage, value);
        }
    }
}

/* Write the members of a partition that the table cannot express. The epoch is formatted as in log
 * messages: "7.3" is the leader epoch of node 3 in election round 7. */
static void put_partition(struct writer *writer, const struct stats_partition *row)
{
    json_put_format(&writer->json, "epoch", "%" PRIu32 ".%" PRIu32,
                    (uint32_t)row->replica.epoch / EPOCH_NODES,
                    (uint32_t)row->replica.epoch % EPOCH_NODES);
    if (row->digest_offset > 0) {
        json_put_int(&writer->json, "digest_offset", row->digest_offset);
        json_put_format(&writer->json, "digest", "%016" PRIx64, row->digest);
    }
    json_begin_array(&writer->json, "followers");
    for (uint32_t index = 0; index < row->follower_count; index++) {
        json_begin_object(&writer->json, nullptr);
        put_members(writer, metric_follower_table, &row->followers[index]);
        json_end(&writer->json);
    }
    json_end(&writer->json);
}

/* Requests are an object with one member for each kind. All other families are arrays. */
static bool is_keyed(const struct metric_family *family)
{
    return strcmp(family->key, "requests") == 0;
}

static void put_row(struct metric_walk *walk, const void *row, const struct bytes *labels)
{
    struct writer *writer = (struct writer *)walk;
    const struct metric_family *family = writer->walk.family;
    if (family->key[0] == '\0') {
        put_members(writer, family->metrics, row);
        return;
    }
    json_begin_object(&writer->json, is_keyed(family) ? (const char *)labels[0].data : nullptr);
    for (size_t index = 0; family->labels[index]; index++) {
        json_put_raw(&writer->json, family->labels[index], "");
        if (strstr("shard node partition", family->labels[index])) { /* These are numbers. */
            (void)fwrite(labels[index].data, 1, labels[index].count, writer->out);
        } else {
            put_string(writer->out, labels[index]);
        }
    }
    put_members(writer, family->metrics, row);
    if (strcmp(family->key, "partitions") == 0) {
        put_partition(writer, row);
    }
    json_end(&writer->json);
}

static void put_status(struct writer *writer)
{
    writer->walk.visit = put_row;
    writer->json = json_start(writer->out);
    for (const struct metric_family *family = metric_families; family->each; family++) {
        writer->walk.family = family;
        if (family->key && family->key[0] != '\0') {
            (is_keyed(family) ? json_begin_object : json_begin_array)(&writer->json, family->key);
            family->each(&writer->walk);
            json_end(&writer->json);
        } else if (family->key) {
            family->each(&writer->walk);
        }
    }
    json_finish(&writer->json);
}

/* -- NODE_STATUS -- */

enum { BUCKET_BITS = 4 }; /* Significant bits kept in a histogram bucket's upper bound. */

/* Return the upper bound of the bucket that contains @ns. */
static uint64_t bucket_last(uint64_t ns)
{
    uint32_t shift = 0;
    while (ns >> shift >> BUCKET_BITS > 0) {
        shift++;
    }
    return (((ns >> shift) + 1) << shift) - 1;
}

/* A bucket is [upper bound, count], with eight buckets per power of two. */
static void put_buckets(struct json *json, const char *name, const struct histogram *times)
{
    struct histogram_bucket fine;
    size_t cursor = 0;
    json_begin_object(json, name);
    json_put_uint(json, "count", times->count);
    json_put_uint(json, "sum", times->sum);
    json_begin_array(json, "buckets");
    for (bool has_more = histogram_next(times, &cursor, &fine); has_more;) {
        uint64_t last = bucket_last(fine.first);
        uint64_t count = 0;
        while (has_more && fine.first <= last) {
            count += fine.count;
            has_more = histogram_next(times, &cursor, &fine);
        }
        json_begin_array(json, nullptr);
        json_put_uint(json, nullptr, last);
        json_put_uint(json, nullptr, count);
        json_end(json);
    }
    json_end(json);
    json_end(json);
}

void metrics_put_wire(struct json *json,
                      const struct metric *metrics,
                      enum metric_section section,
                      const void *row)
{
    for (const struct metric *metric = metrics; metric->help; metric++) {
        const void *value = (const char *)row + metric->offset;
        const char *key = metric_wire_key(metric, section);
        if (!key || ((metric->is_bit || metric->omits_zero) && !metric_get(metric, row))) {
            continue;
        }
        if (metric->storage == METRIC_HISTOGRAM) {
            put_buckets(json, key, value);
        } else if (metric->storage == METRIC_CHARS) {
            json_put_text(json, key, value);
        } else if (metric->is_role) {
            json_put_text(json, key, reported_role_names[metric_get(metric, row)]);
        } else if (metric->storage == METRIC_BOOL && !metric->is_bit) {
            json_put_bool(json, key, metric_get(metric, row));
        } else if (metric_wire_unit(metric) == NS_PER_S) {
            json_put_double(json, key, (double)metric_get(metric, row) / NS_PER_S, 9);
        } else {
            json_put_uint(json, key, metric_get(metric, row) / metric_wire_unit(metric));
        }
    }
}

/* -- Entry points -- */

static int compare_partitions(const void *left, const void *right)
{
    const struct stats_partition *one = *(const struct stats_partition *const *)left;
    const struct stats_partition *other = *(const struct stats_partition *const *)right;
    int order = strcmp(one->topic, other->topic);
    return order != 0 ? order : (one->number > other->number) - (one->number < other->number);
}

static enum pyr_err write_report(const struct stats_report *report,
                                 void (*put)(struct writer *writer),
                                 FILE *out,
                                 struct pyr_error *reterr)
{
    const size_t pointer_bytes = sizeof(const struct stats_partition *);
    size_t count = 0;
    ASSERT(report->shard_count > 0);
    for (size_t shard = 0; shard < report->shard_count; shard++) {
        count += report->shards[shard].rows->partition_count;
    }
    struct writer *writer =
        io_alloc(report->io, sizeof *writer + count * pointer_bytes, alignof(struct writer));
    if (!writer) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while writing statistics");
    }
    struct metric_walk *walk = &writer->walk;
    writer->out = out;
    walk->report = report;
    walk->partitions = (const struct stats_partition **)(writer + 1);
    for (size_t shard = 0; shard < report->shard_count; shard++) {
        const struct stats_rows *rows = report->shards[shard].rows;
        for (size_t index = 0; index < rows->partition_count; index++) {
            walk->partitions[walk->partition_count++] = &rows->partitions[index];
        }
    }
    qsort(walk->partitions, count, pointer_bytes, compare_partitions);
    usage_read(report->io, &walk->usage);
    walk->budget = budget_read(report->io);
    put(writer);
    io_free(report->io, writer);
    return PYR_OK;
}

enum pyr_err stats_write_metrics(const struct stats_report *report,
                                 FILE *out,
                                 struct pyr_error *reterr)
{
    return write_report(report, put_metrics, out, reterr);
}

enum pyr_err stats_write_status(const struct stats_report *report,
                                FILE *out,
                                struct pyr_error *reterr)
{
    return write_report(report, put_status, out, reterr);
}
