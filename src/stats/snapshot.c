/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Snapshots are triple-buffered. `ready` holds the index of the buffer in transit, plus a bit that
 * marks it as new. The writer always swaps its buffer for that one, and the reader does so only if
 * it is new, so each buffer has exactly one owner.
 *
 * Histograms are large (37 KiB each) and mostly idle, so only changed ones are copied.
 */
#include "stats/snapshot.h"

#include <stdatomic.h>
#include <string.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "io/budget.h"
#include "io/grow.h"

#define VIEW_COUNT  3U
#define VIEW_IS_NEW 4U
#define VIEW_NUMBER 3U
#define CACHE_LINE  64U

/* The most text that the metrics of all groups may take: half of the largest HTTP response. */
#define GROUP_TEXT_BYTES_MAX ((uint64_t)(16 * MIB))

/* The roles of three buffers. */
struct exchange {
    uint32_t draft; /* The writer's buffer. */
    uint64_t due_ns;
    alignas(CACHE_LINE) _Atomic uint32_t ready;
    alignas(CACHE_LINE) uint32_t shown; /* The reader's buffer. */
};

struct stats_slot {
    struct exchange counters_exchange;
    struct exchange rows_exchange;
    struct io *io;
    struct stats_counters live; /* Owned by the writer. */
    struct stats_counters counters[VIEW_COUNT];
    struct stats_rows rows[VIEW_COUNT];
};

struct stats {
    struct io *io;
    size_t slot_count;
    struct stats_slot slots[];
};

enum pyr_err stats_create(struct io *io,
                          size_t slot_count,
                          struct stats **ret_stats,
                          struct pyr_error *reterr)
{
    struct stats *stats =
        io_alloc(io, sizeof *stats + slot_count * sizeof *stats->slots, alignof(struct stats));
    if (!stats) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the statistics of %zu shards",
                       slot_count);
    }
    stats->io = io;
    stats->slot_count = slot_count;
    uint64_t group_bytes = budget_fraction(io, FRACTION_GROUP_STATS);
    uint64_t view_bytes = MIN(group_bytes / VIEW_COUNT, GROUP_TEXT_BYTES_MAX) / slot_count;
    for (struct stats_slot *slot = stats->slots; slot < stats->slots + slot_count; slot++) {
        slot->io = io;
        slot->counters_exchange = (struct exchange){.ready = 1, .shown = 2};
        slot->rows_exchange = (struct exchange){.ready = 1, .shown = 2};
        for (size_t view = 0; view < VIEW_COUNT; view++) {
            slot->rows[view].group_bytes_max = view_bytes;
        }
    }
    *ret_stats = stats;
    return PYR_OK;
}

void stats_destroy(struct stats *stats)
{
    if (!stats) {
        return;
    }
    for (size_t index = 0; index < stats->slot_count; index++) {
        for (size_t page = 0; page < VIEW_COUNT; page++) {
            stats_rows_deinit(stats->io, &stats->slots[index].rows[page]);
        }
    }
    io_free(stats->io, stats);
}

size_t stats_slot_count(const struct stats *stats)
{
    return stats->slot_count;
}

struct stats_slot *stats_slot(struct stats *stats, size_t index)
{
    ASSERT(index < stats->slot_count);
    return &stats->slots[index];
}

struct stats_counters *stats_counters(struct stats_slot *slot)
{
    return &slot->live;
}

void stats_count(struct stats_counters *counters,
                 enum stats_request kind,
                 const struct stats_response *response)
{
    ASSERT(kind < STATS_REQUEST_COUNT);

    struct stats_requests *requests = &counters->requests[kind];
    if (response->is_failed) {
        requests->failed_count++;
        return;
    }
    requests->done_count++;
    requests->records += response->records;
    requests->bytes += response->bytes;
    histogram_record(&requests->latency_ns, response->latency_ns, 1);
}

bool stats_is_due(const struct stats_slot *slot, uint64_t now_ns)
{
    return now_ns >= slot->counters_exchange.due_ns;
}

/* Copy @from to @to, unless their sample counts are equal, which means that nothing changed. */
static void copy_histogram(struct histogram *to, const struct histogram *from)
{
    ASSERT(to->count <= from->count);
    if (to->count != from->count) {
        *to = *from;
    }
}

static void copy_counters(struct stats_counters *to, const struct stats_counters *from)
{
    for (size_t kind = 0; kind < STATS_REQUEST_COUNT; kind++) {
        struct stats_requests *requests = &to->requests[kind];
        memcpy(requests, &from->requests[kind], offsetof(struct stats_requests, latency_ns));
        copy_histogram(&requests->latency_ns, &from->requests[kind].latency_ns);
    }
    copy_histogram(&to->append_ns, &from->append_ns);
    copy_histogram(&to->flush_ns, &from->flush_ns);
    size_t rest = offsetof(struct stats_counters, time_ns);
    memcpy((char *)to + rest, (const char *)from + rest, sizeof *to - rest);
}

/* Hand the writer's buffer to the reader. The next one is due after @intervals. Due times are
 * multiples of the interval, so that every step of the history covers equally many intervals. */
static void exchange_publish(struct exchange *exchange, uint64_t now_ns, uint64_t intervals)
{
    const uint64_t interval_ns = STATS_INTERVAL_MS * NS_PER_MS;
    exchange->due_ns = (now_ns / interval_ns + intervals) * interval_ns;
    exchange->draft =
        atomic_exchange(&exchange->ready, exchange->draft | VIEW_IS_NEW) & VIEW_NUMBER;
    /* BRD-1: `draft`, the buffer to fill next, is not in use by the caller of stats_read(). */
    ASSERT(exchange->draft < VIEW_COUNT); /* BRD-1 */
}

static uint32_t exchange_read(struct exchange *exchange)
{
    if (atomic_load(&exchange->ready) & VIEW_IS_NEW) {
        exchange->shown = atomic_exchange(&exchange->ready, exchange->shown) & VIEW_NUMBER;
    }
    return exchange->shown;
}

void stats_publish(struct stats_slot *slot, uint64_t now_ns)
{
    slot->live.time_ns = now_ns > 0 ? now_ns : 1;
    copy_counters(&slot->counters[slot->counters_exchange.draft], &slot->live);
    exchange_publish(&slot->counters_exchange, now_ns, 1);
}

struct stats_rows *stats_draft_rows(struct stats_slot *slot, uint64_t now_ns)
{
    return now_ns >= slot->rows_exchange.due_ns ? &slot->rows[slot->rows_exchange.draft] : nullptr;
}

/* Return the capacity for an array of @count rows. Rows are large, so it has little to spare. */
static size_t capacity_for(size_t count)
{
    return count + (count / 4) + 8;
}

/* Empty @rows for reuse. Free the arrays that are larger than the @latest rows need. */
static void recycle_rows(struct io *io, struct stats_rows *rows, const struct stats_rows *latest)
{
    rows->summary = (struct stats_summary){0};
    rows->partition_count = 0;
    rows->group_count = 0;
    rows->group_bytes = 0;
    if (rows->partition_capacity > capacity_for(latest->partition_count)) {
        io_free(io, rows->partitions);
        rows->partitions = nullptr;
        rows->partition_capacity = 0;
    }
    if (rows->group_capacity > capacity_for(latest->group_count)) {
        io_free(io, rows->groups);
        rows->groups = nullptr;
        rows->group_capacity = 0;
    }
}

void stats_publish_rows(struct stats_slot *slot, uint64_t now_ns)
{
    const struct stats_rows *rows = &slot->rows[slot->rows_exchange.draft];
    slot->live.summary = rows->summary;
    exchange_publish(&slot->rows_exchange, now_ns,
                     1 + rows->partition_count / STATS_PARTITIONS_PER_INTERVAL);
    recycle_rows(slot->io, &slot->rows[slot->rows_exchange.draft], rows);
}

struct stats_partition *stats_add_partition(struct io *io, struct stats_rows *rows)
{
    if (rows->partition_count == rows->partition_capacity) {
        size_t capacity = capacity_for(rows->partition_count);
        if (!IO_RESIZE(io, &rows->partitions, rows->partition_count, capacity)) {
            rows->summary.omitted++; /* BRD-2 */
            return nullptr;
        }
        rows->partition_capacity = capacity;
    }
    return memset(&rows->partitions[rows->partition_count++], 0, sizeof *rows->partitions);
}

static bool ranks_below(const struct stats_group *left, const struct stats_group *right)
{
    if (left->rank.has_members != right->rank.has_members) {
        return right->rank.has_members;
    }
    if (left->rank.owner_magnitude != right->rank.owner_magnitude) {
        return left->rank.owner_magnitude > right->rank.owner_magnitude;
    }
    return left->rank.written_ms < right->rank.written_ms;
}

/* Return the size of the row @group or of its metrics, whichever is larger. Long names must not
 * make /metrics too large to serve. */
static uint64_t group_cost_bytes(const struct stats_group *group)
{
    enum { LINE_COUNT = 6, LINE_BYTES = 64, ESCAPE_BYTES = 3 };

    size_t label_bytes = (ESCAPE_BYTES * (size_t)group->name_bytes) + strlen(group->topic);

    return MAX(sizeof *group, LINE_COUNT * (LINE_BYTES + label_bytes));
}

static void push_group(struct stats_rows *rows, const struct stats_group *group)
{
    struct stats_group *heap = rows->groups;
    size_t index = rows->group_count++;

    while (index > 0 && ranks_below(group, &heap[(index - 1) / 2])) {
        heap[index] = heap[(index - 1) / 2];
        index = (index - 1) / 2;
    }
    heap[index] = *group;
    rows->group_bytes += group_cost_bytes(group);
}

static void drop_lowest_group(struct stats_rows *rows)
{
    struct stats_group *heap = rows->groups;
    const struct stats_group last = heap[--rows->group_count];
    size_t index = 0;

    rows->group_bytes -= group_cost_bytes(&heap[0]);
    for (size_t child = 1; child < rows->group_count; child = (2 * index) + 1) {
        if (child + 1 < rows->group_count && ranks_below(&heap[child + 1], &heap[child])) {
            child++;
        }
        if (!ranks_below(&heap[child], &last)) {
            break;
        }
        heap[index] = heap[child];
        index = child;
    }
    heap[index] = last;
}

void stats_add_group(struct io *io, struct stats_rows *rows, const struct stats_group *group)
{
    while (rows->group_bytes + group_cost_bytes(group) > rows->group_bytes_max) {
        rows->summary.omitted++; /* BRD-2 */
        if (rows->group_count == 0 || !ranks_below(&rows->groups[0], group)) {
            return;
        }
        drop_lowest_group(rows);
    }
    if (rows->group_count == rows->group_capacity) {
        size_t capacity =
            MIN(capacity_for(rows->group_count), (size_t)(rows->group_bytes_max / sizeof *group));
        if (!IO_RESIZE(io, &rows->groups, rows->group_count, capacity)) {
            rows->summary.omitted++; /* BRD-2 */
            return;
        }
        rows->group_capacity = capacity;
    }
    push_group(rows, group);
}

void stats_rows_deinit(struct io *io, struct stats_rows *rows)
{
    io_free(io, rows->partitions);
    io_free(io, rows->groups);
}

struct stats_snapshot stats_read(struct stats *stats, size_t index)
{
    struct stats_slot *slot = stats_slot(stats, index);
    return (struct stats_snapshot){&slot->counters[exchange_read(&slot->counters_exchange)],
                                   &slot->rows[exchange_read(&slot->rows_exchange)]};
}

const char *stats_request_name(enum stats_request kind)
{
    static const char *const names[STATS_REQUEST_COUNT] = {"produce", "fetch", "meta",
                                                           "admin",   "group", "kv"};
    ASSERT(kind < STATS_REQUEST_COUNT);
    return names[kind];
}

uint32_t stats_find_link(const struct stats_cluster *cluster, struct node_id node)
{
    uint32_t index = 0;
    while (index < cluster->link_count && !node_id_equal(cluster->links[index].node, node)) {
        index++;
    }
    return index;
}
