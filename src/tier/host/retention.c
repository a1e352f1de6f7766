/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/retention.h"

#include "base/time_units.h"
#include "partition/replica/tier.h"
#include "tier/host/cache.h"

enum { EXPIRY_CHECK_MS = 60000 }; /* The longest time between two checks. */

struct retention_check {
    struct task task;
    struct tier_reader reader;
};

bool tier_has_uploaded_records(const struct tier_leader *leader, const struct tier_mark *mark)
{
    return mark->start < mark->end && leader->published.phase == mark->phase;
}

/* Raise *@start past the objects of @mark whose @field is at most @above. */
static enum tier_result skip_objects(struct tier_reader *reader,
                                     const struct tier_mark *mark,
                                     enum tier_field field,
                                     int64_t above,
                                     int64_t *start)
{
    const struct tier_query query = {field, *start, above, TIER_OBJECT};
    struct tier_entry kept;
    enum tier_result result = tier_find(reader, mark->manifest, query, &kept);

    if (result == TIER_NO_MATCH) {
        *start = mark->end;
        return TIER_OK;
    }
    TIER_TRY(result);
    *start = MAX(*start, kept.first);
    return TIER_OK;
}

/* Keep the first object of @mark in leader->oldest, so that only an expiry needs the index. */
static enum tier_result load_oldest(struct tier_reader *reader,
                                    struct tier_leader *leader,
                                    const struct tier_mark *mark)
{
    const struct tier_query query = {.from = mark->start, .level = TIER_OBJECT};

    if (leader->oldest.end > mark->start) {
        return TIER_OK;
    }
    enum tier_result result = tier_find(reader, mark->manifest, query, &leader->oldest);
    if (result == TIER_NO_MATCH) {
        err_fill(&reader->error, PYR_ERR_CORRUPT, "the manifest lacks the oldest records");
        return TIER_FAILED;
    }
    return result;
}

/* Lower *@start to the first object with a record that is dated after @expired_ms. This is for the
 * objects of another cluster, whose expiry clock may have been far behind this one's. */
static enum tier_result keep_recent_records(struct tier_reader *reader,
                                            const struct tier_mark *mark,
                                            int64_t expired_ms,
                                            int64_t *start)
{
    const struct tier_query query = {TIER_BY_TIME, mark->start, expired_ms + CLOCK_STEP_MS_MAX,
                                     TIER_OBJECT};
    struct tier_entry recent;
    enum tier_result result = tier_find(reader, mark->manifest, query, &recent);

    if (result == TIER_NO_MATCH) {
        return TIER_OK;
    }
    TIER_TRY(result);
    /* A producer's timestamp in the future must not keep its object forever. */
    bool is_in_future =
        recent.timestamp_max - CLOCK_STEP_MS_MAX > io_now_wall_ms(reader->task->broker->io);
    int64_t kept = is_in_future ? recent.end : MAX(recent.first, mark->start);
    *start = MIN(*start, kept);
    return TIER_OK;
}

/* Raise *@start past the expired objects, and lower *@wait_ms to when the oldest one expires. */
static enum tier_result skip_expired(struct tier_reader *reader,
                                     const struct tier_mark *mark,
                                     int64_t *start,
                                     uint64_t *wait_ms)
{
    struct tier_leader *leader = tier_leader_of(reader->task);
    const struct hosted_partition *hosted = leader->hosted;
    const struct partition_options *options = replica_status(hosted->replica).options;

    TIER_TRY(load_oldest(reader, leader, mark));
    if (options->retention_ms > 0 && options->retention_ms < INT64_MAX / 2) {
        int64_t expired_ms = partition_now_ms(hosted->partition) - (int64_t)options->retention_ms -
                             CLOCK_RECORD_INTERVAL_MS - 1;
        *wait_ms = MIN(*wait_ms, (uint64_t)leader->oldest.clock_ms - (uint64_t)expired_ms);
        if (leader->oldest.clock_ms <= expired_ms) {
            TIER_TRY(skip_objects(reader, mark, TIER_BY_CLOCK, expired_ms, start));
        }
        bool is_attached =
            leader->oldest.stamp.generation < tier_settings_of(hosted).source_generation;
        if (is_attached && *start > mark->start) {
            TIER_TRY(keep_recent_records(reader, mark, expired_ms, start));
        }
    }
    int64_t excess_end =
        leader->published.bytes_end - (int64_t)MIN(options->retention_bytes, (uint64_t)INT64_MAX);
    if (options->retention_bytes > 0 && leader->oldest.bytes_end <= excess_end) {
        TIER_TRY(skip_objects(reader, mark, TIER_BY_BYTES, excess_end, start));
    }
    return TIER_OK;
}

static enum task_result fail_retention(struct task *task, const struct pyr_error *error)
{
    return task_fail(task, "cannot apply retention (`pyralog topic trim` still works): %s",
                     error->message);
}

/* Each run decides from the current mark and settings, so nothing goes stale while it waits. */
static enum task_result apply_retention(struct task *task)
{
    struct tier_reader *reader = &((struct retention_check *)task)->reader;
    struct tier_leader *leader = tier_leader_of(task);
    struct replica *replica = task->hosted->replica;
    uint64_t wait_ms = EXPIRY_CHECK_MS;
    struct pyr_error error;

    if (!replica_tier_is_settled(replica)) {
        return tier_await_replica(task);
    }
    const struct tier_mark *mark = replica_tier_mark(replica);
    if (!tier_has_uploaded_records(leader, mark)) {
        return TASK_DONE;
    }
    struct record_offset start = {mark->start};
    tier_reader_bind_task(reader, task);
    enum tier_result result = skip_expired(reader, mark, &start.value, &wait_ms);
    if (result != TIER_OK) {
        return result == TIER_WAITING ? TASK_WAIT : fail_retention(task, &reader->error);
    }
    if (start.value == mark->start) {
        leader->expiry_ns = task->broker->now_ns + (wait_ms * NS_PER_MS);
        return TASK_DONE;
    }
    ASSERT(start.value > mark->start);
    enum pyr_err err = replica_trim(replica, start, &(struct replica_proposal){0}, &error);
    if (err == PYR_ERR_BUSY) { /* The write cache is full. */
        return tier_await_replica(task);
    }
    return err == PYR_OK ? TASK_DONE : fail_retention(task, &error);
}

static void clear_retention_check(struct task *task)
{
    tier_reader_release(&((struct retention_check *)task)->reader);
}

const struct task_kind tier_retention_task = {
    .activity = "applying retention to the object store",
    .scope = TASK_SCOPE_EPOCH,
    .bytes = sizeof(struct retention_check),
    .steps = {apply_retention},
    .stop = tier_stop_work,
    .clear = clear_retention_check,
    .retry_ns_max = TIER_RETRY_NS_MAX,
    .is_only_logged = true,
};
