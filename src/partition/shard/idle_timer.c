/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Wakes an idle shard for the maintenance check: retention, segment age and compaction.
 *
 * Work starts only from shard_step(), so an idle shard needs a timer. Checks are at least a second
 * apart, and the timer runs only when there is a reason:
 *
 *      activity since the last check        -> at the next allowed check
 *      a segment will expire or roll        -> at that time, or in a minute if that is sooner
 *      a compaction is in progress          -> at the next allowed check
 *      a flush failed for lack of memory    -> at the next allowed check
 *      a checkpoint is pending              -> likewise, but not before its retry time
 *      an append is not checkpointed        -> an hour after that append
 *      none of these                        -> never
 *
 * The timer waits at most a minute, because it stops while the machine is suspended, but data keeps
 * aging.
 */
#include "base/assert.h"
#include "partition/shard/internal.h"

void shard_idle_start(struct shard *shard)
{
    ASSERT(!shard->idle_timer.is_started);

    shard->check_due_ns = io_now_mono_ns(shard->io) + RETENTION_CHECK_NS;
    shard_check_soon(shard);
}

void shard_wake_by(struct shard *shard, struct io_timer *timer, uint64_t due_ns)
{
    if (!timer->is_started || due_ns < timer->deadline_ns) {
        io_timer_start(shard->loop, timer, due_ns);
    }
}

static void idle_wake(struct shard *shard, uint64_t due_ns)
{
    ASSERT(due_ns >= shard->check_due_ns);

    if (!shard->is_stopping && shard->failure.code == PYR_OK) {
        shard_wake_by(shard, &shard->idle_timer, due_ns);
    }
}

void shard_check_soon(struct shard *shard)
{
    idle_wake(shard, shard->check_due_ns);
}

bool shard_check_begin(struct shard *shard, uint64_t now_ns)
{
    if (now_ns < shard->check_due_ns) {
        return false;
    }
    uint64_t skips = MIN(shard->partition_count / RETENTION_LOGS_PER_INTERVAL, RETENTION_SKIPS_MAX);
    shard->check_due_ns = now_ns + (1 + skips) * RETENTION_CHECK_NS;
    return true;
}

void shard_check_done(struct shard *shard, uint64_t due_ns)
{
    ASSERT(shard->idle_progress <= shard->progress);

    shard->idle_progress = shard->progress;
    if (shard->cleaner.running > 0 || shard->needs_check) {
        /* Poll: a compaction may be waiting for the rate limit or for a reader. */
        due_ns = shard->check_due_ns;
    }
    shard->needs_check = false;
    io_timer_stop(shard->loop, &shard->idle_timer);
    if (due_ns != IO_TIME_NEVER) {
        due_ns = MIN(due_ns, io_now_mono_ns(shard->io) + RETENTION_CHECK_MAX_NS);
        idle_wake(shard, MAX(due_ns, shard->check_due_ns));
    }
}

void shard_idle_step(struct shard *shard)
{
    ASSERT(shard->idle_progress <= shard->progress);

    if (shard->idle_progress != shard->progress || shard->needs_check) {
        shard->idle_progress = shard->progress;
        shard_check_soon(shard);
    }
    /* Keep a timer set while a checkpoint is pending. If the checkpoint fails, nothing else wakes
     * the shard to retry. */
    if (shard->checkpoint.is_requested || shard->checkpoint.state != SHARD_CHECKPOINT_IDLE) {
        idle_wake(shard, MAX(shard->checkpoint.retry_ns, shard->check_due_ns));
    } else if (shard->checkpoint.is_wanted) {
        idle_wake(shard, MAX(shard->checkpoint.paced_ns, shard->check_due_ns));
    } else if (shard->checkpoint.deadline_ns > 0) {
        idle_wake(shard, MAX(shard->checkpoint.deadline_ns, shard->check_due_ns));
    }
}
