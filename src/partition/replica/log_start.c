/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Advances the start offset of a replicated log.
 *
 * The leader appends a control batch with the new start offset. Once that is committed, each
 * replica saves a snapshot, rejects reads below the offset, checkpoints it, and deletes segments.
 *
 * An uncommitted start offset could be truncated, so replicas wait for the commit (STR-1). The
 * remaining log cannot reproduce the producer state and fencing token of the deleted part, so the
 * snapshot comes first (STR-2).
 *
 * A follower that needs deleted data must be reset (install_snapshot.c), which copies the whole
 * log. The leader therefore waits for the slowest voter, but at most START_WAIT_NS, so that a dead
 * node cannot fill the other disks.
 *
 * Each replica deletes whole segments, whose boundaries differ between replicas. Replication starts
 * at the first offset of the segment that holds the log start (`floor`).
 *
 * Invariants:
 *   STR-1  a replica's start offset always comes from a committed batch of its log
 *   STR-2  a start offset is checkpointed only after a saved snapshot covers it
 */
#include <inttypes.h>

#include "partition/log/internal.h"
#include "partition/replica/internal.h"

/* -- On the leader -- */

bool member_may_speak(const struct member *member)
{
    if (!member || !member_listens(member) || member->has_reserved) {
        return false;
    }
    const struct replica *replica = &member->replica;
    ASSERT(member->partition);
    return replica_takes_proposals(replica) &&
           member->partition->offset_committed > replica->opening;
}

/* Return the offset that all voters have reached. A voter with unknown progress counts as 0. */
static int64_t slowest_end(const struct member *member)
{
    const struct replica *replica = &member->replica;
    int64_t slowest = member->partition->offset_committed;
    ASSERT(replica->role == REPLICA_LEADER);

    for (int32_t number = 0; number < replica->set.member_count; number++) {
        int64_t end = replica->matches[number];
        slowest = end < slowest ? end : slowest;
    }
    return slowest > 0 ? slowest : 0;
}

int64_t member_start_limit(struct member *member, int64_t wanted)
{
    if (!member_may_speak(member) || !member->fold.is_known) {
        return 0;
    }
    struct partition *partition = member->partition;
    bool is_under_way = member->fold.conditions.start > partition->offset_start;
    int64_t slowest = slowest_end(member);
    if (is_under_way || wanted <= slowest) {
        member->start_waits_ns = 0;
        return is_under_way ? 0 : wanted;
    }
    uint64_t now_ns = io_now_mono_ns(partition->shard->io);
    uint64_t wait_ns = member->options.start_wait_ns;
    member->start_waits_ns = member->start_waits_ns > 0 ? member->start_waits_ns : now_ns;
    bool is_over = now_ns - member->start_waits_ns > (wait_ns > 0 ? wait_ns : START_WAIT_NS);
    return is_over ? wanted : slowest;
}

enum pyr_err member_delete_before(struct member *member,
                                  int64_t offset,
                                  struct member_proposal *ret_proposal,
                                  struct pyr_error *reterr)
{
    struct partition *partition = member->partition;
    ASSERT(partition->is_replicated);

    enum pyr_err err = propose_check(member, reterr);
    if (err == PYR_OK && !member_may_speak(member)) {
        err = err_set(reterr, PYR_ERR_BUSY, "log '%s': the leader is not ready; retry",
                      partition->name);
    }
    if (err == PYR_OK && (offset < 0 || offset > partition->offset_committed)) {
        err = err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                      "log '%s': offset %" PRId64 " is past the committed end %" PRId64,
                      partition->name, offset, partition->offset_committed);
    }
    *ret_proposal = (struct member_proposal){0};
    if (err != PYR_OK || offset <= partition->offset_start) {
        return err;
    }
    struct bytes_mut room;
    const struct control control = {.type = CONTROL_START, .as.start = offset};
    err = member_reserve(member, CONTROL_BATCH_BYTES_MAX, &room, reterr);
    if (err == PYR_OK) {
        err = propose_control(member, &control, ret_proposal, reterr);
        member_unreserve(member);
    }
    if (err == PYR_OK) {
        clock_note_idle(partition, ret_proposal->offset);
    }
    return err;
}

/* -- On every replica -- */

/* Report a new first segment offset to the core. It can move later than the log start, because a
 * segment is removed only after its successor has been written. */
static void floor_tell(struct member *member)
{
    const struct partition *partition = member->partition;
    struct replica *replica = &member->replica;
    ASSERT(partition->offset_start <= partition->offset_committed);
    /* While a reset is deferred, the core is already at the new position. */
    ASSERT(member_waits(member) || replica->floor.end <= partition->offset_committed);

    if (replica->floor.end < partition->offset_start && !member_waits(member)) {
        struct quorum_position floor = member_floor(partition);
        if (floor.end > replica->floor.end) {
            replica_begins_at(replica, floor);
        }
    }
}

void member_start_step(struct member *member)
{
    struct partition *partition = member->partition;
    ASSERT(member->failure.code == PYR_OK);
    ASSERT(partition->is_replicated);

    member->start_retry_ns = UINT64_MAX;
    floor_tell(member);
    if (!member->fold.is_known || member_waits(member)) {
        return;
    }
    int64_t start = conditions_start(&member->fold.conditions); /* STR-1 */
    if (MUTANT(start_not_committed)) {
        start = member->fold.conditions.start;
    }
    if (start <= partition->offset_start) {
        return;
    }
    if (!member_fold_covers(member, start)) { /* STR-2 */
        member->start_retry_ns = io_now_mono_ns(partition->shard->io) + FOLD_RETRY_NS;
        return;
    }
    partition_begin_at(partition, start);
    floor_tell(member);
    member->counts.starts++;
}

uint64_t member_start_due_ns(const struct member *member)
{
    ASSERT(member->partition);

    return member->start_retry_ns;
}
