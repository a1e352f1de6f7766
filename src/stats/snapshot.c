/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Snapshots are triple-buffered. `ready` holds the index of the buffer in transit, plus a bit that
 * marks it as new. The writer always swaps its buffer for that one, and the reader does so only if
 * it is new, so each buffer has exactly one owner.
 *
 * Histograms are large (37 KiB each) and mostly idle, so only changed ones are copied.
 */
#include "stats/snapshot.h"

#include <stdalign.h>
#include <stdatomic.h>
#include <string.h>

#include "base/assert.h"
#include "base/strbuf.h"
#include "base/time_units.h"

#define VIEW_COUNT  3U
#define VIEW_IS_NEW 4U
#define VIEW_NUMBER 3U
#define ROWS_FIRST  16U
#define CACHE_LINE  64U

/* A snapshot and the capacity of its arrays. */
struct stats_page {
    struct stats_snapshot view;
    size_t partition_capacity;
    size_t peer_capacity;
};

struct stats_slot {
    struct io *io;
    struct stats_counters numbers; /* Owned by the writer. */
    struct stats_page pages[VIEW_COUNT];
    uint32_t draft; /* The writer's buffer. */
    uint64_t due_ns;
    alignas(CACHE_LINE) _Atomic uint32_t ready;
    alignas(CACHE_LINE) uint32_t shown; /* The reader's buffer. */
};

struct stats {
    struct io *io;
    struct stats_slot *slots;
    size_t slot_count;
};

enum pyr_err stats_create(struct io *io,
                          size_t slot_count,
                          struct stats **ret_stats,
                          struct pyr_error *reterr)
{
    struct stats *stats = io_alloc(io, sizeof *stats, alignof(struct stats));
    if (!stats) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for statistics");
    }
    *stats = (struct stats){.io = io, .slot_count = slot_count};
    stats->slots = io_alloc(io, slot_count * sizeof *stats->slots, alignof(struct stats_slot));
    if (!stats->slots) {
        stats_destroy(stats);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the statistics of %zu shards",
                       slot_count);
    }
    for (size_t index = 0; index < slot_count; index++) {
        struct stats_slot *slot = &stats->slots[index];
        slot->io = io;
        slot->draft = 0;
        slot->shown = 2;
        atomic_init(&slot->ready, 1);
    }
    *ret_stats = stats;
    return PYR_OK;
}

void stats_destroy(struct stats *stats)
{
    if (!stats) {
        return;
    }
    for (size_t index = 0; stats->slots && index < stats->slot_count; index++) {
        for (size_t page = 0; page < VIEW_COUNT; page++) {
            io_free(stats->io, stats->slots[index].pages[page].view.partitions);
            io_free(stats->io, stats->slots[index].pages[page].view.peers);
        }
    }
    io_free(stats->io, stats->slots);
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
    return &slot->numbers;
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
    return now_ns >= slot->due_ns;
}

/* Copy @from to @to, unless their sample counts are equal, which means that nothing changed. */
static void copy_histogram(struct histogram *to, const struct histogram *from)
{
    ASSERT(to->count <= from->count);
    if (to->count != from->count) {
        *to = *from;
    }
}

static void copy_numbers(struct stats_counters *to, const struct stats_counters *from)
{
    for (size_t kind = 0; kind < STATS_REQUEST_COUNT; kind++) {
        struct stats_requests *requests = &to->requests[kind];
        memcpy(requests, &from->requests[kind], offsetof(struct stats_requests, latency_ns));
        copy_histogram(&requests->latency_ns, &from->requests[kind].latency_ns);
    }
    memcpy(&to->wal, &from->wal, offsetof(struct stats_wal, append_ns));
    copy_histogram(&to->wal.append_ns, &from->wal.append_ns);
    copy_histogram(&to->wal.flush_ns, &from->wal.flush_ns);
    size_t rest = offsetof(struct stats_counters, messages_received);
    memcpy((char *)to + rest, (const char *)from + rest, sizeof *to - rest);
}

void stats_begin(struct stats_slot *slot, uint64_t now_ns)
{
    struct stats_snapshot *view = &slot->pages[slot->draft].view;
    ASSERT(slot->draft < VIEW_COUNT);

    view->time_ns = now_ns > 0 ? now_ns : 1;
    view->partition_count = 0;
    view->partitions_hidden = 0;
    view->peer_count = 0;
    view->unready_reason[0] = '\0';
}

/* Grow @rows to hold one more row. Return false if out of memory. */
static bool rows_reserve(struct io *io,
                         void **rows,
                         size_t row_bytes,
                         size_t count,
                         size_t *capacity)
{
    ASSERT(count <= *capacity);
    if (count < *capacity) {
        return true;
    }
    size_t wanted = *capacity > 0 ? *capacity * 2 : ROWS_FIRST;
    void *larger = io_alloc(io, wanted * row_bytes, CACHE_LINE);
    if (!larger) {
        return false;
    }
    if (count > 0) {
        memcpy(larger, *rows, count * row_bytes);
    }
    io_free(io, *rows);
    *rows = larger;
    *capacity = wanted;
    return true;
}

struct stats_partition *stats_add_partition(struct stats_slot *slot)
{
    struct stats_page *page = &slot->pages[slot->draft];
    struct stats_snapshot *view = &page->view;
    ASSERT(view->time_ns > 0);

    void *rows = view->partitions;
    bool has_space = rows_reserve(slot->io, &rows, sizeof *view->partitions, view->partition_count,
                                  &page->partition_capacity);
    view->partitions = rows;
    if (!has_space) {
        view->partitions_hidden++; /* BRD-2 */
        return NULL;
    }
    struct stats_partition *row = &view->partitions[view->partition_count++];
    memset(row, 0, sizeof *row);
    return row;
}

struct stats_peer *stats_add_peer(struct stats_slot *slot)
{
    struct stats_page *page = &slot->pages[slot->draft];
    struct stats_snapshot *view = &page->view;
    ASSERT(view->time_ns > 0);

    void *rows = view->peers;
    bool has_space =
        rows_reserve(slot->io, &rows, sizeof *view->peers, view->peer_count, &page->peer_capacity);
    view->peers = rows;
    if (!has_space) {
        return NULL;
    }
    struct stats_peer *row = &view->peers[view->peer_count++];
    memset(row, 0, sizeof *row);
    return row;
}

void stats_set_unready(struct stats_slot *slot, const char *reason)
{
    struct stats_snapshot *view = &slot->pages[slot->draft].view;
    struct strbuf text = strbuf_of(view->unready_reason, sizeof view->unready_reason);
    ASSERT(view->time_ns > 0);
    strbuf_put(&text, reason);
}

void stats_publish(struct stats_slot *slot)
{
    struct stats_snapshot *view = &slot->pages[slot->draft].view;
    ASSERT(view->time_ns > 0);

    copy_numbers(&view->counters, &slot->numbers);
    uint64_t shares = 1 + view->partition_count / STATS_PARTITIONS_PER_INTERVAL;
    slot->due_ns = view->time_ns + shares * STATS_INTERVAL_MS * NS_PER_MS;
    uint32_t old = atomic_exchange(&slot->ready, slot->draft | VIEW_IS_NEW);
    slot->draft = old & VIEW_NUMBER;
    /* BRD-1: `draft`, the buffer to fill next, is not in use by the caller of stats_read(). */
    ASSERT(slot->draft < VIEW_COUNT); /* BRD-1 */
}

const struct stats_snapshot *stats_read(struct stats *stats, size_t index)
{
    ASSERT(index < stats->slot_count);

    struct stats_slot *slot = &stats->slots[index];
    if (atomic_load(&slot->ready) & VIEW_IS_NEW) {
        slot->shown = atomic_exchange(&slot->ready, slot->shown) & VIEW_NUMBER;
    }
    return &slot->pages[slot->shown].view;
}

const char *stats_role_name(enum stats_role role)
{
    static const char *const names[STATS_ROLE_COUNT] = {"follower", "candidate", "leader",
                                                        "learner", "failed"};
    ASSERT(role < STATS_ROLE_COUNT);
    return names[role];
}

const char *stats_request_name(enum stats_request kind)
{
    static const char *const names[STATS_REQUEST_COUNT] = {"produce", "fetch", "meta",
                                                           "admin",   "group", "kv"};
    ASSERT(kind < STATS_REQUEST_COUNT);
    return names[kind];
}
