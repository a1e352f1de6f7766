/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/replica/relaxed_ack - replicas of the policy `batch` answer from memory, once a crash would show.
 *
 *      append --> W voters hold it: acknowledged --> their journals have it: committed, and read
 *
 * Only the answer is earlier. What is committed is on stable storage under every policy, so that a
 * crash takes nothing back that a reader, a segment or a table has seen.
 *
 * A replica that has answered so and falls does not know what it has said (replication/recovering.c).
 * It has to know that it does not know, and that is a flag in its row of the checkpoint:
 *
 *      none --policy batch--> wanted --a checkpoint is durable--> saved: it answers from memory
 *        ^                                                          |
 *        +------ another policy, or an orderly stop; and it is not suspect any more
 *
 * Invariants:
 *   HST-1  nothing is told from memory unless every checkpoint that a start may find has the flag
 *   HST-2  a row without the flag has all that was told from memory, in segments or in itself
 */
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"

/* Return whether the log of @member may lack what it has told in an earlier life. */
static bool may_be_suspect(const struct member *member)
{
    ASSERT(member->partition->is_replicated);
    ASSERT(member->replica.perhaps.end >= 0);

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
    haste->is_written = false; /* HST-1: the next checkpoint may be without it. */
    haste->is_saved = false;
    shard_checkpoint_request(partition->shard);
}

int64_t member_held_end(const struct member *member)
{
    const struct replica *replica = &member->replica;
    ASSERT(member->held_most >= 0);
    ASSERT(replica->held <= replica->epochs.offset_end);

    if (replica->role != REPLICA_LEADER) {
        return 0;
    }
    int64_t end = replica_held_end(replica); /* It falls when a follower does. */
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
