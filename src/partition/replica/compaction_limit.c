/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides how far a replica may compact its own segments.
 *
 * The producer state and the list of voters cannot be rebuilt from compacted batches, so a batch
 * may be compacted only after a snapshot that includes its effects has been saved.
 *
 * A follower that needs batches which its leader has compacted must copy all compacted segments.
 * The leader therefore delays compacting batches that a lagging follower has yet to receive. The
 * delay has a time limit, so that a follower which never catches up cannot fill the disk. The limit
 * starts at START_WAIT_NS and doubles each time that it is reached, so that a slow follower can
 * finish eventually.
 *
 * Invariants:
 *   CMP-4  a replica compacts only batches that a saved snapshot of its state covers
 */
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"

enum {
    SILENT_TIMEOUTS = 8, /* A follower that is silent for this many election timeouts is down. */
    WAIT_DOUBLINGS_MAX = 8,
};

/* Return @limit, or the log end of the slowest follower that is up, if that is lower. */
static int64_t slowest_follower_end(const struct replica *replica, int64_t limit, uint64_t now_ns)
{
    const struct consensus *consensus = &replica->consensus;

    for (int32_t peer = 0; peer < consensus->peer_count; peer++) {
        uint64_t heard_ns = replica->streams[peer].heard_ns;
        bool is_up = heard_ns > 0 && now_ns - heard_ns < SILENT_TIMEOUTS * consensus->timeout_ns;
        int64_t end = consensus->matches[peer] > 0 ? consensus->matches[peer] : 0;
        limit = is_up && end < limit ? end : limit;
    }
    return limit;
}

/* Return how far toward @wanted the leader may compact without leaving a follower behind. */
static int64_t leader_limit(struct replica *replica, int64_t wanted)
{
    uint64_t now_ns = io_now_mono_ns(replica->partition->shard->io);
    int64_t limit = slowest_follower_end(replica, wanted, now_ns);
    if (limit == wanted) {
        replica->compaction_waits_ns = 0;
        replica->compaction_waits_expired = 0;
        return wanted;
    }
    if (replica->compaction_waits_ns == 0) {
        replica->compaction_waits_ns = now_ns;
    }
    uint64_t wait_ns = replica->options.start_wait_ns;
    wait_ns = (wait_ns > 0 ? wait_ns : START_WAIT_NS) << replica->compaction_waits_expired;
    if (now_ns - replica->compaction_waits_ns <= wait_ns) {
        return limit;
    }
    replica->compaction_waits_ns = 0;
    replica->compaction_waits_expired += replica->compaction_waits_expired < WAIT_DOUBLINGS_MAX;
    return wanted;
}

int64_t replica_compaction_limit(struct replica *replica, int64_t wanted)
{
    if (!replica) {
        return 0;
    }
    struct partition *partition = replica->partition;
    bool is_ready = replica_accepts_events(replica) && replica->state.is_known &&
                    replica->damage < 0 && !partition->is_compaction_paused;
    int64_t limit = is_ready ? wanted : 0;
    if (is_ready && !MUTANT(compaction_without_snapshot) &&
        !replica_snapshot_covers(replica, limit)) {
        limit = replica->snapshot_offset; /* CMP-4 */
    }
    if (is_ready && replica->consensus.role == CONSENSUS_LEADER &&
        !MUTANT(compaction_passes_follower)) {
        limit = leader_limit(replica, limit);
    }
    partition->shard->needs_check |= limit < wanted;
    return limit;
}
