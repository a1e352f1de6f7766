/* SPDX-License-Identifier: Apache-2.0 */
#include "trace/slow_log.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdlib.h>

#include "base/json.h"
#include "base/time_units.h"

enum { LATEST_MAX = 64, TOTALS_MAX = 128, TOP_MAX = 10 };

/* The sum of the slow requests that have the same operation and partition. */
struct slow_total {
    const char *operation; /* NULL if the row is unused. */
    char partition[LOG_NAME_BYTES_MAX];
    uint64_t count;
    uint64_t total_ns;
    uint64_t max_ns;
    uint64_t stage_ns[TRACE_STAGE_COUNT];
    uint32_t follower; /* The follower that last held up a request. */
};

struct slow_entries {
    uint64_t count;
    struct trace latest[LATEST_MAX]; /* Request number n is at index n % LATEST_MAX. */
    struct slow_total totals[TOTALS_MAX];
};

struct slow_log {
    struct io *io;
    uint32_t node;
    _Atomic uint64_t threshold_ns;
    pthread_mutex_t lock;
    struct slow_entries entries;
};

struct slow_log *slow_log_create(struct io *io, uint32_t node, uint64_t threshold_ns)
{
    struct slow_log *log = io_alloc(io, sizeof *log, alignof(struct slow_log));

    if (log) {
        log->io = io;
        log->node = node;
        log->threshold_ns = threshold_ns;
        (void)pthread_mutex_init(&log->lock, nullptr);
    }
    return log;
}

void slow_log_set_threshold(struct slow_log *log, uint64_t threshold_ns)
{
    log->threshold_ns = threshold_ns;
}

void slow_log_destroy(struct slow_log *log)
{
    if (log) {
        (void)pthread_mutex_destroy(&log->lock);
        io_free(log->io, log);
    }
}

static enum trace_stage slowest_stage(const uint64_t *stage_ns)
{
    enum trace_stage slowest = TRACE_DECODE;

    for (enum trace_stage stage = 0; stage < TRACE_STAGE_COUNT; stage++) {
        slowest = stage != TRACE_WAIT && stage_ns[stage] > stage_ns[slowest] ? stage : slowest;
    }
    return slowest;
}

/* Return the follower that held up @trace, or 0: the last one to acknowledge or, if the request
 * failed, one that never did. */
static uint32_t slowest_follower(const struct trace *trace)
{
    struct trace_replica slowest = {0};

    if (slowest_stage(trace->timer.stage_ns) != TRACE_REPLICATION) {
        return 0;
    }
    for (uint32_t index = 0; index < trace->follower_count; index++) {
        const struct trace_replica *follower = &trace->followers[index];
        if (trace->error && !follower->has_acked) {
            return follower->node;
        }
        slowest = follower->ack_us > slowest.ack_us ? *follower : slowest;
    }
    return slowest.node;
}

/* Return the row for @trace. A new row replaces the one with the smallest total. */
static struct slow_total *find_total(struct slow_total *totals, const struct trace *trace)
{
    struct slow_total *smallest = totals;

    for (struct slow_total *row = totals; row < totals + TOTALS_MAX; row++) {
        if (row->operation == trace->operation && strcmp(row->partition, trace->partition) == 0) {
            return row;
        }
        smallest = row->total_ns < smallest->total_ns ? row : smallest;
    }
    *smallest = (struct slow_total){.operation = trace->operation};
    memcpy(smallest->partition, trace->partition, sizeof smallest->partition);
    return smallest;
}

void slow_log_add(struct slow_log *log, const struct trace *trace)
{
    uint64_t duration_ns = trace_duration_ns(&trace->timer);
    uint32_t follower = slowest_follower(trace);

    if (log->threshold_ns == 0 || duration_ns < log->threshold_ns) {
        return;
    }
    (void)pthread_mutex_lock(&log->lock);
    log->entries.latest[log->entries.count++ % LATEST_MAX] = *trace;
    struct slow_total *total = find_total(log->entries.totals, trace);
    total->count++;
    total->total_ns += duration_ns;
    total->max_ns = MAX(duration_ns, total->max_ns);
    total->follower = follower > 0 ? follower : total->follower;
    for (enum trace_stage stage = 0; stage < TRACE_STAGE_COUNT; stage++) {
        total->stage_ns[stage] += trace->timer.stage_ns[stage];
    }
    (void)pthread_mutex_unlock(&log->lock);
}

/* Open the object of a request or a total, and write the fields that both have. */
static void write_head(struct json *json,
                       const char *operation,
                       const char *partition,
                       const uint64_t *stage_ns,
                       uint32_t follower)
{
    enum trace_stage slowest = slowest_stage(stage_ns);

    json_begin_object(json, nullptr);
    json_put_text(json, "operation", operation);
    json_put_text(json, "partition", partition);
    json_put_text(json, "slowest_stage", trace_stage_name(slowest));
    json_put_uint(json, "slowest_follower", slowest == TRACE_REPLICATION ? follower : 0);
    json_begin_object(json, "stages");
    for (enum trace_stage stage = 0; stage < TRACE_STAGE_COUNT; stage++) {
        if (stage != TRACE_WAIT) {
            json_put_uint(json, trace_stage_name(stage), stage_ns[stage]);
        }
    }
    json_end(json);
}

static void write_slow_request(struct json *json, struct io *io, const struct trace *trace)
{
    const struct trace_timer *timer = &trace->timer;
    const uint64_t *id = trace->context.trace_id;
    int64_t age_ms = (int64_t)((io_now_mono_ns(io) - timer->start_ns) / NS_PER_MS);
    char id_text[33];

    write_head(json, trace->operation, trace->partition, timer->stage_ns, slowest_follower(trace));
    (void)snprintf(id_text, sizeof id_text, "%016" PRIx64 "%016" PRIx64, id[0], id[1]);
    json_put_text(json, "trace_id", (id[0] | id[1]) != 0 ? id_text : nullptr);
    json_put_text(json, "client", trace->client);
    json_put_text(json, "label", trace->label[0] ? trace->label : nullptr);
    json_put_text(json, "error", trace->error);
    json_put_int(json, "time_ms", io_now_wall_ms(io) - age_ms);
    json_put_uint(json, "bytes", trace->bytes);
    json_put_uint(json, "duration_ns", trace_duration_ns(timer));
    json_put_uint(json, "wait_ns", timer->stage_ns[TRACE_WAIT]);
    json_begin_array(json, "followers");
    for (uint32_t index = 0; index < trace->follower_count; index++) {
        const struct trace_replica *follower = &trace->followers[index];
        json_begin_object(json, nullptr);
        json_put_uint(json, "node", follower->node);
        json_put_bool(json, "has_acked", follower->has_acked);
        json_put_uint(json, "duration_ns", follower->ack_us * (uint64_t)NS_PER_US);
        json_put_uint(json, "wal_write_ns", follower->wal_write_us * (uint64_t)NS_PER_US);
        json_put_uint(json, "fsync_ns", follower->fsync_us * (uint64_t)NS_PER_US);
        json_end(json);
    }
    json_end(json);
    json_end(json);
}

static int compare_totals(const void *left, const void *right)
{
    uint64_t left_ns = ((const struct slow_total *)left)->total_ns;
    uint64_t right_ns = ((const struct slow_total *)right)->total_ns;

    return (left_ns < right_ns) - (left_ns > right_ns);
}

enum pyr_err slow_log_write(struct slow_log *log, FILE *out, struct pyr_error *reterr)
{
    struct slow_entries *copy = io_alloc(log->io, sizeof *copy, alignof(struct slow_entries));

    if (!copy) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory reading the slow log");
    }
    (void)pthread_mutex_lock(&log->lock);
    *copy = log->entries;
    (void)pthread_mutex_unlock(&log->lock);
    struct json json = json_start(out);
    json_put_uint(&json, "node", log->node);
    json_put_uint(&json, "threshold_ns", log->threshold_ns);
    json_put_uint(&json, "count", copy->count);
    json_begin_array(&json, "latest");
    for (uint64_t age = 0; age < copy->count && age < LATEST_MAX; age++) {
        write_slow_request(&json, log->io, &copy->latest[(copy->count - 1 - age) % LATEST_MAX]);
    }
    json_end(&json);
    json_begin_array(&json, "top");
    qsort(copy->totals, TOTALS_MAX, sizeof *copy->totals, compare_totals);
    for (size_t index = 0; index < TOP_MAX && copy->totals[index].operation; index++) {
        const struct slow_total *row = &copy->totals[index];
        write_head(&json, row->operation, row->partition, row->stage_ns, row->follower);
        json_put_uint(&json, "count", row->count);
        json_put_uint(&json, "total_ns", row->total_ns);
        json_put_uint(&json, "max_ns", row->max_ns);
        json_end(&json);
    }
    json_finish(&json);
    io_free(log->io, copy);
    return PYR_OK;
}
