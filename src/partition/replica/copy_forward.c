/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compacts a replicated log by copying its live records to the log end. Background jobs scan the
 * committed data. The shard's thread scans the newest, cached records itself just before appending
 * the copies, so that no write can slip in between.
 */
#include "partition/replica/copy_forward.h"

#include "partition/log/reader.h"
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"
#include "segment/live_records.h"

enum {
    COPY_READ_BYTES = 256 * 1024,
    COPY_RECORDS_MIN = 250,     /* Smaller logs are not compacted. */
    COPY_INLINE_RECORDS = 1000, /* Maximum committed records to scan on the shard's thread. */
    COPY_MAP_ROW_BYTES = 64,    /* Key map bytes per key, with slack so that the map never fills. */
    COPIES_MAX = 2,             /* Concurrent compactions per shard; each has a key map. */
    /* If a log has little to compact, check it again after it has grown by a quarter. */
    COPY_GROWTH_SHARE = 4,
};

enum copy_phase {
    COPY_LEARN,
    COPY_TAKE,
    COPY_APPEND,
    COPY_MOVE,
    COPY_DONE,
};

struct copy_forward {
    struct replica *replica;
    enum copy_phase phase;
    int32_t epoch; /* The leader epoch in which the compaction started. */
    bool has_map;  /* `gather` is initialized. */
    struct segment_gather gather;
    struct bytes batch; /* The collected live records, waiting to be appended. */
    int64_t end;        /* The new log start offset. */

    /* The job. */
    struct io_job job;
    bool is_working;
    bool has_view;
    int64_t offset; /* Log offset at which the background job starts reading. */
    struct partition_view view;
    struct log_reader reader;
    enum pyr_err err;
};

/* -- The job -- */

static void job_run(struct io_job *job)
{
    struct copy_forward *copy = job->ctx;
    ASSERT(copy->is_working);
    ASSERT(copy->phase != COPY_MOVE);

    struct bytes data = copy->view.data;
    copy->err = PYR_OK;
    if (copy->view.kind == PARTITION_VIEW_SEGMENT) {
        const struct segment_read want = {.offset = copy->offset,
                                          .offset_end = copy->view.offset_end,
                                          .bytes_max = COPY_READ_BYTES};
        copy->reader.buffer_bytes_min = COPY_READ_BYTES;
        copy->err = log_reader_read(&copy->reader, &copy->view.segment, want, NULL);
        data = copy->reader.run.data;
    }
    if (copy->err == PYR_OK) {
        copy->err = copy->phase == COPY_TAKE ? segment_gather_collect(&copy->gather, data)
                                             : segment_gather_scan(&copy->gather, data);
    }
    log_reader_release(&copy->reader);
}

static void job_done(struct io_job *job)
{
    struct copy_forward *copy = job->ctx;
    ASSERT(copy->is_working);

    copy->is_working = false;
    replica_schedule(copy->replica);
}

static void view_release(struct copy_forward *copy)
{
    ASSERT(!copy->is_working);

    if (copy->has_view) {
        partition_view_release(copy->replica->partition, &copy->view);
        copy->has_view = false;
    }
}

/* Start a background job for the current compaction phase, reading the log from @offset. */
static void job_begin(struct copy_forward *copy, int64_t offset)
{
    struct partition *partition = copy->replica->partition;
    struct cache_cursor cursor = {0};
    ASSERT(!copy->is_working && !copy->has_view);
    ASSERT(offset < partition->offset_committed);

    copy->err = partition_view_acquire(partition, offset, &cursor, &copy->view, NULL);
    if (copy->err != PYR_OK) {
        return; /* The offset may have been deleted from the log meanwhile. */
    }
    copy->has_view = true;
    copy->offset = offset;
    copy->is_working = true;
    copy->job = (struct io_job){.run = job_run, .done = job_done, .ctx = copy};
    io_job_start(partition->shard->loop, &copy->job);
}

/* -- Compaction phases, on the shard's thread -- */

/* Add the keys of the batches not yet scanned to compaction's key-to-offset map. Returns false if
 * some of those batches are not in the write cache. */
static bool catch_up(struct copy_forward *copy)
{
    struct partition *partition = copy->replica->partition;
    struct segment_gather *gather = &copy->gather;
    ASSERT(!copy->is_working);

    while (copy->err == PYR_OK && gather->scanned_end < partition->offset_end) {
        struct cache_chunk *chunk = cache_acquire(&partition->cached, gather->scanned_end);
        struct cache_cursor cursor = {0};
        if (!chunk) {
            return false;
        }
        struct bytes part =
            cache_chunk_slice(chunk, gather->scanned_end, partition->offset_end, &cursor);
        copy->err = segment_gather_scan(gather, part);
        cache_chunk_release(chunk);
    }
    return true;
}

static void map_free(struct copy_forward *copy)
{
    struct shard *shard = copy->replica->partition->shard;
    ASSERT(!copy->is_working);

    if (copy->has_map) {
        ASSERT(shard->copy_forwards > 0);
        segment_gather_deinit(&copy->gather);
        shard->copy_forwards--;
        copy->has_map = false;
    }
}

static void learn_step(struct copy_forward *copy)
{
    const struct partition *partition = copy->replica->partition;
    struct segment_gather *gather = &copy->gather;
    ASSERT(copy->phase == COPY_LEARN);

    if (gather->scanned_end < partition->offset_committed) {
        job_begin(copy, gather->scanned_end);
        return;
    }
    int64_t records = partition->offset_committed - partition->offset_start;
    int64_t live = (int64_t)segment_gather_live_count(gather);
    bool is_worth_it = segment_gather_is_worth_it(gather);
    copy->replica->copy_forward_due =
        is_worth_it ? 2 * live : records + records / COPY_GROWTH_SHARE;
    if (is_worth_it) {
        segment_gather_start_batch(gather, partition->offset_start);
        copy->phase = COPY_TAKE;
    } else {
        copy->phase = COPY_DONE;
    }
}

static void take_step(struct copy_forward *copy)
{
    struct segment_gather *gather = &copy->gather;
    ASSERT(copy->phase == COPY_TAKE);
    ASSERT(gather->end <= copy->replica->partition->offset_committed);

    if (gather->offset < gather->end && !gather->is_full) {
        job_begin(copy, gather->offset);
        return;
    }
    copy->err = segment_gather_seal(gather, &copy->batch);
    /* CMP-3: if collecting live records stopped early, one is too large to copy to the log end, so
     * the log start must not advance past it. */
    bool is_all = gather->offset >= gather->end;
    copy->phase = is_all ? COPY_MOVE : COPY_DONE;
    copy->phase = copy->batch.count > 0 ? COPY_APPEND : copy->phase;
    if (copy->phase == COPY_MOVE) {
        copy->end = gather->end;
        map_free(copy);
    }
}

/* Append the batch of live records that compaction is copying to the log end. If any of its keys
 * was overwritten meanwhile, collect the batch again. */
static void append_step(struct copy_forward *copy)
{
    struct replica *replica = copy->replica;
    struct segment_gather *gather = &copy->gather;
    struct bytes_mut space;
    struct replica_proposal proposal;
    ASSERT(copy->phase == COPY_APPEND);
    ASSERT(gather->from < gather->offset);
    ASSERT(gather->end <= replica->partition->offset_committed);

    int64_t behind = replica->partition->offset_committed - gather->scanned_end;
    if (behind > COPY_INLINE_RECORDS || !catch_up(copy)) {
        job_begin(copy, gather->scanned_end);
        return;
    }
    if (gather->is_stale && !MUTANT(copy_forward_unchecked)) {
        segment_gather_start_batch(gather, gather->from);
        copy->phase = COPY_TAKE;
        return;
    }
    if (copy->err != PYR_OK || gather->has_unfiltered_batch) {
        return;
    }
    enum pyr_err err = replica_reserve(replica, copy->batch.count, &space, NULL);
    if (err == PYR_OK && gather->scanned_end == replica->partition->offset_end) { /* CMP-2 */
        memcpy(space.data, copy->batch.data, copy->batch.count);
        err = replica_append(replica, copy->batch.count, 0, &proposal, NULL);
        copy->phase = err == PYR_OK ? COPY_TAKE : copy->phase;
    }
    replica_unreserve(replica);
    if (copy->phase == COPY_TAKE) {
        segment_gather_start_batch(gather, gather->offset);
    } else if (err == PYR_OK) {
        /* replica_reserve() may have appended a control batch with the current time, which must be
         * replicated. */
        replica_schedule(replica);
    } else if (err != PYR_ERR_BUSY) {
        copy->err = err;
    } /* After PYR_ERR_BUSY, the append is retried at the replica's next commit or poll. */
}

/* After compaction has copied the live records to the end of the log, advance the log start offset
 * past the originals. Waits until the voters have replicated far enough. */
static void move_step(struct copy_forward *copy)
{
    struct replica *replica = copy->replica;
    struct replica_proposal proposal;
    int64_t end = copy->end;
    ASSERT(copy->phase == COPY_MOVE);
    ASSERT(end <= replica->partition->offset_committed);

    if (end <= replica->partition->offset_start ||
        (replica_start_limit(replica, end) >= end &&
         replica_delete_before(replica, end, &proposal, NULL) == PYR_OK)) {
        copy->phase = COPY_DONE;
    }
}

/* Run one step. Returns false if the compaction must wait. */
static bool step(struct copy_forward *copy)
{
    enum copy_phase phase = copy->phase;
    ASSERT(!copy->is_working);

    view_release(copy);
    switch (phase) {
    case COPY_LEARN:
        learn_step(copy);
        break;
    case COPY_TAKE:
        take_step(copy);
        break;
    case COPY_APPEND:
        append_step(copy);
        break;
    case COPY_MOVE:
        move_step(copy);
        break;
    case COPY_DONE:
        return false;
    }
    return copy->phase != phase && !copy->is_working;
}

void copy_forward_step(struct replica *replica)
{
    struct copy_forward *copy = replica->copy_forward;
    if (!copy || copy->is_working) {
        return;
    }
    ASSERT(copy->replica == replica);
    ASSERT(replica->partition->is_replicated);

    bool is_led = replica->consensus.role == CONSENSUS_LEADER &&
                  replica->consensus.promised_epoch == copy->epoch;
    bool is_healthy = is_led && copy->err == PYR_OK && !copy->gather.has_unfiltered_batch;
    while (is_healthy && replica_can_propose(replica) && step(copy)) {
        is_healthy = copy->err == PYR_OK && !copy->gather.has_unfiltered_batch;
    }
    if (!copy->is_working && (!is_healthy || copy->err != PYR_OK || copy->phase == COPY_DONE)) {
        copy_forward_stop(replica);
    }
}

/* -- Starting and stopping -- */

/* Return the bytes that compaction's key-to-offset map needs for @records keys. */
static uint64_t map_bytes(int64_t records)
{
    uint64_t bytes = (uint64_t)records * COPY_MAP_ROW_BYTES;
    ASSERT(records >= 0);

    ASSERT(records < INT64_MAX / COPY_MAP_ROW_BYTES);
    bytes = bytes > COMPACT_MAP_BYTES_MIN ? bytes : COMPACT_MAP_BYTES_MIN;
    return bytes < COMPACT_MAP_BYTES ? bytes : COMPACT_MAP_BYTES;
}

static void copy_start(struct replica *replica, int64_t records)
{
    struct partition *partition = replica->partition;
    struct io *io = partition->shard->io;
    ASSERT(partition->is_replicated);
    ASSERT(!replica->copy_forward);

    struct copy_forward *copy = io_alloc(io, sizeof *copy, _Alignof(struct copy_forward));
    if (!copy) {
        return; /* The next poll retries. */
    }
    *copy = (struct copy_forward){.replica = replica, .epoch = replica->consensus.promised_epoch};
    replica->copy_forward = copy;
    copy->has_map = true;
    partition->shard->copy_forwards++;
    copy->err = segment_gather_init(&copy->gather, io, partition->offset_start, map_bytes(records),
                                    io_random_seed(io));
}

bool copy_forward_poll(struct replica *replica)
{
    const struct partition *partition = replica->partition;
    int64_t records = partition->offset_committed - partition->offset_start;
    int64_t due =
        replica->copy_forward_due > COPY_RECORDS_MIN ? replica->copy_forward_due : COPY_RECORDS_MIN;
    ASSERT(records >= 0);
    ASSERT(partition->replica == replica);

    bool is_moving = replica->state.conditions.start > partition->offset_start;
    bool has_space = partition->shard->copy_forwards < COPIES_MAX;
    if (!replica->copy_forward && records >= due && !is_moving && has_space &&
        replica_can_propose(replica)) {
        copy_start(replica, records);
    }
    if (replica->copy_forward && !replica->copy_forward->is_working) {
        replica_schedule(replica);
    }
    return replica->copy_forward != NULL;
}

bool copy_forward_is_idle(const struct replica *replica)
{
    return !replica->copy_forward || !replica->copy_forward->is_working;
}

void copy_forward_stop(struct replica *replica)
{
    struct copy_forward *copy = replica->copy_forward;
    if (!copy) {
        return;
    }
    struct partition *partition = replica->partition;
    ASSERT(!copy->is_working);
    ASSERT(copy->replica == replica);

    view_release(copy);
    map_free(copy);
    log_reader_deinit(&copy->reader);
    io_free(partition->shard->io, copy);
    replica->copy_forward = NULL;
}
