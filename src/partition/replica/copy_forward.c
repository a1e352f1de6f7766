/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Jobs scan committed data from the cache or a segment. The shard's thread scans the remaining
 * cached tail itself, immediately before each append, so that no write can slip in between.
 */
#include "partition/replica/copy_forward.h"

#include "partition/log/reader.h"
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"
#include "segment/live_records.h"

enum {
    CARRY_READ_BYTES = 256 * 1024,
    CARRY_RECORDS_MIN = 250,     /* Smaller logs are not compacted. */
    CARRY_INLINE_RECORDS = 1000, /* Maximum committed records to scan on the shard's thread. */
    CARRY_MAP_ROW_BYTES = 64,    /* Includes slack, so that the map never fills. */
    CARRIES_MAX = 2,             /* Concurrent compactions per shard; each has a key map. */
    CARRY_GROWTH_SHARE = 4,      /* A mostly live log is rechecked after growing by a quarter. */
};

enum carry_phase {
    CARRY_LEARN,
    CARRY_TAKE,
    CARRY_APPEND,
    CARRY_MOVE,
    CARRY_OVER,
};

struct carry {
    struct member *member;
    enum carry_phase phase;
    int32_t epoch; /* The leader epoch in which it started. */
    bool has_map;  /* `gather` is initialized. */
    struct segment_gather gather;
    struct bytes batch; /* To be appended. */
    int64_t end;        /* The new log start offset. */

    /* The job. */
    struct io_job job;
    bool is_working;
    bool has_view;
    int64_t offset; /* Where the job starts reading. */
    struct partition_view view;
    struct log_reader reader;
    enum pyr_err err;
};

/* -- The job -- */

static void job_run(struct io_job *job)
{
    struct carry *carry = job->ctx;
    ASSERT(carry->is_working);
    ASSERT(carry->phase != CARRY_MOVE);

    struct bytes data = carry->view.data;
    carry->err = PYR_OK;
    if (carry->view.kind == PARTITION_VIEW_SEGMENT) {
        const struct segment_read want = {.offset = carry->offset,
                                          .offset_end = carry->view.offset_end,
                                          .bytes_max = CARRY_READ_BYTES};
        carry->reader.buffer_bytes_min = CARRY_READ_BYTES;
        carry->err = log_reader_read(&carry->reader, &carry->view.segment, want, NULL);
        data = carry->reader.run.data;
    }
    if (carry->err == PYR_OK) {
        carry->err = carry->phase == CARRY_TAKE ? segment_gather_take(&carry->gather, data)
                                                : segment_gather_learn(&carry->gather, data);
    }
    log_reader_release(&carry->reader);
}

static void job_done(struct io_job *job)
{
    struct carry *carry = job->ctx;
    ASSERT(carry->is_working);
    ASSERT(carry->member->partition);

    carry->is_working = false;
    member_note(carry->member);
}

static void view_release(struct carry *carry)
{
    ASSERT(!carry->is_working);

    if (carry->has_view) {
        partition_view_release(carry->member->partition, &carry->view);
        carry->has_view = false;
    }
}

/* Start a job that runs the current phase on the committed data at @offset. */
static void job_begin(struct carry *carry, int64_t offset)
{
    struct partition *partition = carry->member->partition;
    struct cache_place place = {0};
    ASSERT(!carry->is_working && !carry->has_view);
    ASSERT(offset < partition->offset_committed);

    carry->err = partition_view_take(partition, offset, &place, &carry->view, NULL);
    if (carry->err != PYR_OK) {
        return; /* The log start may have advanced meanwhile. */
    }
    carry->has_view = true;
    carry->offset = offset;
    carry->is_working = true;
    carry->job = (struct io_job){.run = job_run, .done = job_done, .ctx = carry};
    io_job_start(partition->shard->loop, &carry->job);
}

/* -- The phases, on the shard's thread -- */

/* Add the rest of the log to the key map, from the cache. Returns false if it is not all cached. */
static bool catch_up(struct carry *carry)
{
    struct partition *partition = carry->member->partition;
    struct segment_gather *gather = &carry->gather;
    ASSERT(!carry->is_working);

    while (carry->err == PYR_OK && gather->learnt < partition->offset_end) {
        struct cache_chunk *chunk = cache_acquire(&partition->cached, gather->learnt);
        struct cache_place place = {0};
        if (!chunk) {
            return false;
        }
        struct bytes part = cache_chunk_part(chunk, gather->learnt, partition->offset_end, &place);
        carry->err = segment_gather_learn(gather, part);
        cache_chunk_release(chunk);
    }
    return true;
}

static void map_free(struct carry *carry)
{
    struct shard *shard = carry->member->partition->shard;
    ASSERT(!carry->is_working);

    if (carry->has_map) {
        ASSERT(shard->carries > 0);
        segment_gather_deinit(&carry->gather);
        shard->carries--;
        carry->has_map = false;
    }
}

static void learn_step(struct carry *carry)
{
    const struct partition *partition = carry->member->partition;
    struct segment_gather *gather = &carry->gather;
    ASSERT(carry->phase == CARRY_LEARN);

    if (gather->learnt < partition->offset_committed) {
        job_begin(carry, gather->learnt);
        return;
    }
    int64_t records = partition->offset_committed - partition->offset_start;
    int64_t counting = (int64_t)segment_gather_counting(gather);
    bool is_worth_it = segment_gather_is_worth_it(gather);
    carry->member->carry_due = is_worth_it ? 2 * counting : records + records / CARRY_GROWTH_SHARE;
    if (is_worth_it) {
        segment_gather_begin(gather, partition->offset_start);
        carry->phase = CARRY_TAKE;
    } else {
        carry->phase = CARRY_OVER;
    }
}

static void take_step(struct carry *carry)
{
    struct segment_gather *gather = &carry->gather;
    ASSERT(carry->phase == CARRY_TAKE);
    ASSERT(gather->end <= carry->member->partition->offset_committed);

    if (gather->offset < gather->end && !gather->is_full) {
        job_begin(carry, gather->offset);
        return;
    }
    carry->err = segment_gather_seal(gather, &carry->batch);
    /* CMP-3: otherwise some record fits in no batch. */
    bool is_all = gather->offset >= gather->end;
    carry->phase = is_all ? CARRY_MOVE : CARRY_OVER;
    carry->phase = carry->batch.count > 0 ? CARRY_APPEND : carry->phase;
    if (carry->phase == CARRY_MOVE) {
        carry->end = gather->end;
        map_free(carry);
    }
}

/* Append the collected batch. If any of its keys was overwritten meanwhile, collect it again. */
static void append_step(struct carry *carry)
{
    struct member *member = carry->member;
    struct segment_gather *gather = &carry->gather;
    struct bytes_mut room;
    struct member_proposal proposal;
    ASSERT(carry->phase == CARRY_APPEND);
    ASSERT(gather->from < gather->offset);
    ASSERT(gather->end <= member->partition->offset_committed);

    int64_t behind = member->partition->offset_committed - gather->learnt;
    if (behind > CARRY_INLINE_RECORDS || !catch_up(carry)) {
        job_begin(carry, gather->learnt);
        return;
    }
    if (gather->is_stale && !MUTANT(carry_unchecked)) {
        segment_gather_begin(gather, gather->from);
        carry->phase = CARRY_TAKE;
        return;
    }
    if (carry->err != PYR_OK || gather->has_passed) {
        return;
    }
    enum pyr_err err = member_reserve(member, carry->batch.count, &room, NULL);
    if (err == PYR_OK && gather->learnt == member->partition->offset_end) { /* CMP-2 */
        memcpy(room.data, carry->batch.data, carry->batch.count);
        err = member_append(member, carry->batch.count, 0, &proposal, NULL);
        carry->phase = err == PYR_OK ? CARRY_TAKE : carry->phase;
    }
    member_unreserve(member);
    if (carry->phase == CARRY_TAKE) {
        segment_gather_begin(gather, gather->offset);
    } else if (err == PYR_OK) {
        member_note(member); /* Reserving space appended a clock record. */
    } else if (err != PYR_ERR_BUSY) {
        carry->err = err;
    } /* On PYR_ERR_BUSY, the next commit or poll retries. */
}

/* Advance the log start past the copied range, as soon as the voters allow. */
static void move_step(struct carry *carry)
{
    struct member *member = carry->member;
    struct member_proposal proposal;
    int64_t end = carry->end;
    ASSERT(carry->phase == CARRY_MOVE);
    ASSERT(end <= member->partition->offset_committed);

    if (end <= member->partition->offset_start ||
        (member_start_limit(member, end) >= end &&
         member_delete_before(member, end, &proposal, NULL) == PYR_OK)) {
        carry->phase = CARRY_OVER;
    }
}

/* Run one step. Returns false if the compaction must wait. */
static bool step(struct carry *carry)
{
    enum carry_phase phase = carry->phase;
    ASSERT(!carry->is_working);

    view_release(carry);
    switch (phase) {
    case CARRY_LEARN:
        learn_step(carry);
        break;
    case CARRY_TAKE:
        take_step(carry);
        break;
    case CARRY_APPEND:
        append_step(carry);
        break;
    case CARRY_MOVE:
        move_step(carry);
        break;
    case CARRY_OVER:
        return false;
    }
    return carry->phase != phase && !carry->is_working;
}

void carry_step(struct member *member)
{
    struct carry *carry = member->carry;
    if (!carry || carry->is_working) {
        return;
    }
    ASSERT(carry->member == member);
    ASSERT(carry->phase <= CARRY_OVER);
    ASSERT(member->partition->is_replicated);

    bool is_led = member->replica.role == REPLICA_LEADER && member->replica.promise == carry->epoch;
    bool is_well = is_led && carry->err == PYR_OK && !carry->gather.has_passed;
    while (is_well && member_may_speak(member) && step(carry)) {
        is_well = carry->err == PYR_OK && !carry->gather.has_passed;
    }
    if (!carry->is_working && (!is_well || carry->err != PYR_OK || carry->phase == CARRY_OVER)) {
        carry_end(member);
    }
}

/* -- Starting and stopping -- */

/* Return the key map size for @records distinct keys. */
static uint64_t map_bytes(int64_t records)
{
    uint64_t bytes = (uint64_t)records * CARRY_MAP_ROW_BYTES;
    ASSERT(records >= 0);

    ASSERT(records < INT64_MAX / CARRY_MAP_ROW_BYTES);
    bytes = bytes > COMPACT_MAP_BYTES_MIN ? bytes : COMPACT_MAP_BYTES_MIN;
    return bytes < COMPACT_MAP_BYTES ? bytes : COMPACT_MAP_BYTES;
}

static void carry_begin(struct member *member, int64_t records)
{
    struct partition *partition = member->partition;
    struct io *io = partition->shard->io;
    ASSERT(partition->is_replicated);
    ASSERT(!member->carry);

    struct carry *carry = io_alloc(io, sizeof *carry, _Alignof(struct carry));
    if (!carry) {
        return; /* The next poll retries. */
    }
    *carry = (struct carry){.member = member, .epoch = member->replica.promise};
    member->carry = carry;
    carry->has_map = true;
    partition->shard->carries++;
    carry->err = segment_gather_init(&carry->gather, io, partition->offset_start,
                                     map_bytes(records), io_random_seed(io));
}

bool carry_look(struct member *member)
{
    const struct partition *partition = member->partition;
    int64_t records = partition->offset_committed - partition->offset_start;
    int64_t due = member->carry_due > CARRY_RECORDS_MIN ? member->carry_due : CARRY_RECORDS_MIN;
    ASSERT(records >= 0);
    ASSERT(partition->member == member);

    bool is_moving = member->fold.conditions.start > partition->offset_start;
    bool has_room = partition->shard->carries < CARRIES_MAX;
    if (!member->carry && records >= due && !is_moving && has_room && member_may_speak(member)) {
        carry_begin(member, records);
    }
    if (member->carry && !member->carry->is_working) {
        member_note(member);
    }
    return member->carry != NULL;
}

bool carry_is_quiet(const struct member *member)
{
    ASSERT(member->partition);

    return !member->carry || !member->carry->is_working;
}

void carry_end(struct member *member)
{
    struct carry *carry = member->carry;
    if (!carry) {
        return;
    }
    struct partition *partition = member->partition;
    ASSERT(!carry->is_working);
    ASSERT(carry->member == member);

    view_release(carry);
    map_free(carry);
    log_reader_deinit(&carry->reader);
    io_free(partition->shard->io, carry);
    member->carry = NULL;
}
