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
 * A consumer may read a deleted value from a replica that has not compacted it, and continue on
 * another replica, or on segments that a repair has copied from one. The tombstone must still be
 * there, because Kafka's protocol cannot tell a consumer that it has missed one. So each replica
 * asks its peers how far they have compacted. See docs/internals/replication.md.
 *
 * Invariants:
 *   CMP-4  a replica compacts only batches that a saved snapshot of its state covers
 *   CMP-5  a tombstone's retention time begins only when every replica has compacted past it,
 *          except for replicas that have not responded for a whole retention time
 */
#include "base/time_units.h"
#include "partition/log/offsets.h"
#include "partition/replica/internal.h"
#include "partition/replica/transactions.h"

enum {
    WAIT_DOUBLINGS_MAX = 8,
    QUERIES_PER_RETENTION = 4,
};

/* Return whether the follower @peer is probably alive. Its recent messages are not enough to tell:
 * it sends none while it waits for its disk or copies from another peer, and it does not even
 * confirm heartbeats while it switches to copied segments. So also ask whether its node is up. */
static bool is_follower_up(const struct replica *replica, int32_t peer)
{
    const struct replica_options *options = &replica->options;

    return replica_is_recent(replica, replica->streams[peer].heard_ns) ||
           (options->can_catch_up &&
            options->can_catch_up(options->ctx, consensus_peer(&replica->consensus, peer)));
}

/* Return @limit, or the log end of the slowest follower that is up, if that is lower. */
static int64_t slowest_follower_end(const struct replica *replica, int64_t limit)
{
    const struct consensus *consensus = &replica->consensus;

    for (int32_t peer = 0; peer < consensus->peer_count; peer++) {
        int64_t end = MAX(consensus->matches[peer], 0);
        if (end < limit && is_follower_up(replica, peer)) {
            limit = end;
        }
    }
    return limit;
}

/* Return how far toward @wanted the leader may compact without leaving a follower behind. */
static int64_t leader_limit(struct replica *replica, int64_t wanted)
{
    uint64_t now_ns = replica_now_ns(replica);
    int64_t limit = slowest_follower_end(replica, wanted);
    if (limit == wanted) {
        replica->compaction_waits_ns = 0;
        replica->compaction_waits_expired = 0;
        return wanted;
    }
    if (replica->compaction_waits_ns == 0) {
        replica->compaction_waits_ns = now_ns;
    }
    uint64_t wait_ns = replica->options.start_wait_ns;
    if (wait_ns == 0) {
        wait_ns = START_WAIT_NS;
    }
    wait_ns <<= replica->compaction_waits_expired;
    if (now_ns - replica->compaction_waits_ns <= wait_ns) {
        return limit;
    }
    replica->compaction_waits_ns = 0;
    replica->compaction_waits_expired =
        MIN(replica->compaction_waits_expired + 1, WAIT_DOUBLINGS_MAX);
    return wanted;
}

int64_t replica_compaction_limit(struct replica *replica, int64_t wanted)
{
    if (!replica) {
        return 0;
    }
    struct partition *partition = replica->partition;
    struct offset_pair stable;
    bool is_ready = replica_accepts_events(replica) && replica_stable_offset(replica, &stable) &&
                    replica->damage < 0 && !partition->is_compaction_paused &&
                    tier_mode_of(replica->state.tier.committed.phase) != TIER_ON;
    int64_t limit = is_ready ? wanted : 0;
    if (is_ready && !MUTANT(compaction_without_snapshot) &&
        !replica_snapshot_covers(replica, limit)) {
        limit = replica->snapshot_offset; /* CMP-4 */
    }
    if (is_ready && replica->consensus.role == CONSENSUS_LEADER &&
        !MUTANT(compaction_passes_follower)) {
        limit = leader_limit(replica, limit);
    }
    if (limit < wanted) {
        partition->shard->needs_check = true;
    }
    return limit;
}

/* -- Tombstones -- */

void compaction_on_progress(struct replica *replica, const struct peer_msg *msg)
{
    const struct consensus *consensus = &replica->consensus;
    struct consensus_message message = msg->message;

    if (message.kind == CONSENSUS_REPAIR) {
        message.kind = CONSENSUS_REPAIR_RESPONSE;
        message.promised_epoch = consensus->promised_epoch_durable;
        message.config_end = consensus->config_end;
        message.as.repair.cleaned_to = replica->partition->cleaned.end;
        replica_send_to(replica, &msg->envelope.from, &message, (struct bytes){0});
        return;
    }
    int32_t peer = consensus_find_member(consensus, &msg->envelope.from);
    if (peer != QUORUM_NO_MEMBER) {
        replica->streams[peer].cleaned_to = message.as.repair.cleaned_to;
        replica->streams[peer].unanswered_count = 0;
        replica->partition->shard->needs_check = true;
    }
}

/* Return @wanted, or the offset up to which the slowest peer has compacted, if that is lower. */
static int64_t peers_cleaned_to(struct replica *replica,
                                int64_t wanted,
                                uint64_t interval_ns,
                                uint64_t *wake_ns)
{
    const struct consensus *consensus = &replica->consensus;
    struct shard *shard = replica->partition->shard;
    uint64_t now_ns = io_now_mono_ns(shard->io);
    bool is_due =
        replica->compaction_query_ns == 0 || now_ns - replica->compaction_query_ns >= interval_ns;
    int64_t limit = wanted;

    for (int32_t peer = 0; peer < consensus->peer_count; peer++) {
        const struct replica_id *id = consensus_peer(consensus, peer);
        struct follower_stream *stream = &replica->streams[peer];
        if (stream->cleaned_to >= wanted || node_id_equal(id->node, consensus->self.from.node)) {
            continue;
        }
        if (is_due) {
            replica->compaction_query_ns = now_ns;
            stream->unanswered_count++;
            repair_send_request(replica, id,
                                (struct consensus_repair){.subject = REPAIR_SUBJECT_PROGRESS});
        }
        *wake_ns = MIN(replica->compaction_query_ns + interval_ns, *wake_ns);
        if (stream->unanswered_count <= QUERIES_PER_RETENTION && stream->cleaned_to < limit) {
            limit = stream->cleaned_to; /* CMP-5 */
        }
    }
    return limit;
}

int64_t replica_purge_limit(struct replica *replica,
                            int64_t wanted,
                            uint64_t retention_ms,
                            uint64_t *wake_ns)
{
    if (!replica || replica->is_stopping || replica->is_config_unknown) {
        return 0;
    }
    /* Keep the log's last record, as Kafka does. Some clients advance only over records, and would
     * never reach the end of the log. */
    struct record_offset record_end = partition_record_bounds(replica->partition).committed;
    int64_t last =
        record_end.value > 0
            ? partition_raw_floor(replica->partition, (struct record_offset){record_end.value - 1})
            : 0;

    uint64_t interval_ms = retention_ms / QUERIES_PER_RETENTION;
    uint64_t interval_ns = MIN(interval_ms, UINT32_MAX) * NS_PER_MS;
    interval_ns = MAX(interval_ns, replica->consensus.timeout_ns);
    return peers_cleaned_to(replica, MIN(last, wanted), interval_ns, wake_ns);
}
