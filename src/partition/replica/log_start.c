/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/replica/log_start - the start of a replicated log: decided by its leader, moved everywhere.
 *
 *      leader      retention, or somebody who deletes --> how far? --> a control batch: start 4711
 *                                                          |
 *                               no further than the slowest voter has, for a while
 *
 *      everybody   that batch is committed --> what the log says up to there is saved (the fold)
 *                  --> readers are refused below --> a checkpoint says so --> segments go
 *
 * A start that is not committed may be cut, and what lay below would be missing; so nobody moves
 * its own before (STR-1). And a fold over what is left would not know the producers and the token
 * of what is gone; so a snapshot from behind the start is on the disk before anything is (STR-2).
 *
 * Who is so slow, or so long away, that what it lacks is gone is told to begin anew where the log
 * does (install_snapshot.c). That costs a copy of the whole log, so the start waits for it; but no
 * longer than START_WAIT_NS, or a node that never comes back would fill the disks of the others.
 *
 * Each replica removes whole segments, which end elsewhere than those of others. So logs may be
 * longer than their start says; what is sent to others begins at the segment that holds it, the
 * floor.
 *
 * Invariants:
 *   STR-1  A replica's start is one that a committed batch of its log names
 *   STR-2  A start is in a checkpoint only behind a saved fold that reaches it
 */
#include <inttypes.h>

#include "partition/log/internal.h"
#include "partition/replica/internal.h"

/* -- The leader's part -- */

/* Return whether @member may say something of its own in the log now. */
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

/* Return up to where every voter has the log; what is not known of one is nothing. */
static int64_t slowest_end(const struct member *member)
{
    const struct replica *replica = &member->replica;
    int64_t slowest = member->partition->offset_committed;
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(replica->set.member_count > 0);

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
    ASSERT(ret_proposal);
    ASSERT(partition->is_replicated);

    enum pyr_err err = propose_check(member, reterr);
    if (err == PYR_OK && !member_may_speak(member)) {
        err = err_set(reterr, PYR_ERR_BUSY, "log '%s': its leader has other things to say first",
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

/* -- Everybody's part -- */

/* Tell the core where the log begins, if that has moved: a segment may have gone later than the
 * start that let it go, since the one behind it was yet to be written. */
static void floor_tell(struct member *member)
{
    const struct partition *partition = member->partition;
    struct replica *replica = &member->replica;
    ASSERT(partition->offset_start <= partition->offset_committed);
    /* While it waits for room to begin anew, the core is there already. */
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
    ASSERT(member->start_retry_ns > 0);

    return member->start_retry_ns;
}
