/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Relaxed acknowledgement: with sync policy `batch`, the leader acknowledges a write as soon as W
 * voters hold it in memory.
 *
 * Only the acknowledgement is early. The commit offset still advances after fsync, so a crash never
 * takes back a record that a reader has seen.
 *
 * A replica that crashes may have acknowledged writes that it no longer has
 * (replication/recovering.c). To detect this at startup, it durably sets a flag in its checkpoint
 * entry before its first relaxed acknowledgement. The flag is cleared on a policy change or a clean
 * shutdown, unless the replica is still recovering.
 *
 * Invariants:
 *   HST-1  a replica acknowledges unsynced writes only if every checkpoint that recovery could find
 *          has the flag
 *   HST-2  a checkpoint entry without the flag covers every write that was acknowledged unsynced,
 *          in segments or in the entry itself
 */
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"

/* Return whether the log may still lack writes that it acknowledged before a crash. */
static bool may_be_suspect(const struct member *member)
{
    ASSERT(member->partition->is_replicated);

    bool is_sure = member_listens(member) && !member->replica.is_asking;
    return member->replica.perhaps.end > 0 && (!is_sure || replica_is_suspect(&member->replica));
}

void haste_look(struct member *member, bool is_stopping)
{
    struct partition *partition = member->partition;
    struct partition_haste *haste = &partition->haste;
    bool is_wanted = partition->options.policy != PARTITION_POLICY_ALWAYS && !is_stopping;
    ASSERT(partition->is_replicated);
    ASSERT(haste->is_wanted || !haste->is_saved);

    if (is_wanted == haste->is_wanted || (!is_wanted && may_be_suspect(member))) {
        return;
    }
    haste->is_wanted = is_wanted;
    haste->is_written = false; /* HST-1: the next checkpoint may lack the flag. */
    haste->is_saved = false;
    shard_checkpoint_request(partition->shard);
}

int64_t member_held_end(const struct member *member)
{
    const struct replica *replica = &member->replica;
    ASSERT(member->held_most >= 0);

    if (replica->role != REPLICA_LEADER) {
        return 0;
    }
    int64_t end = replica_held_end(replica); /* This decreases when a follower fails. */
    return end > member->held_most ? end : member->held_most;
}

bool haste_tell(struct member *member)
{
    const struct partition *partition = member->partition;
    const struct replica *replica = &member->replica;
    int64_t end = replica->epochs.offset_end;
    ASSERT(!member_waits(member));
    ASSERT(end <= partition->offset_end); /* MEM-1 */

    bool is_saved = partition->haste.is_saved || MUTANT(haste_unsaved); /* HST-1 */
    if (partition->options.policy == PARTITION_POLICY_ALWAYS || !is_saved || end <= replica->held ||
        end <= replica->durable) {
        return false;
    }
    member_tell(member, (struct replica_event){.kind = REPLICA_EVENT_HELD, .offset_end = end},
                (struct bytes){0});
    return true;
}
