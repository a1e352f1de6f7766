/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves observers: replicas that follow a log although its configuration does not list them.
 *
 * An observer runs the ordinary follower code. The leader keeps no state for it, so their number is
 * not limited, and an observer affects neither commits nor compaction. The leader only reacts:
 *
 *     leader                                observer
 *     heartbeat with the commit offset --->
 *                                      <--- rejects the heartbeat, because it is behind
 *     probe at the commit offset       --->
 *                                      <--- the logs diverge: my log ends here
 *     committed batches, or a snapshot --->
 *                                      <--- matched up to here; the leader sends more if it has any
 *
 * If a message is lost, the next heartbeat starts the exchange again.
 */
#include "partition/replica/internal.h"
#include "partition/replica/peer_read.h"

enum {
    OBSERVER_SEND_BYTES_MAX = 256 << 10
}; /* Maximum message size, unless a single batch is larger. */

bool observer_is_served(const struct replica *replica, const struct replica_id *id)
{
    if (!replica->options.has_observers || !replica_leads(replica, nullptr) ||
        !replica_accepts_events(replica) || !epoch_node_is_valid(id->node)) {
        return false;
    }
    int32_t number = consensus_find(&replica->consensus, id);
    return number == QUORUM_NO_MEMBER || number >= replica->consensus.peer_count;
}

void observer_send(struct replica *replica, const struct replica_id *to, int64_t next)
{
    struct consensus_message message = consensus_observer_message(&replica->consensus, next);
    struct consensus_batches *wanted = &message.as.batches;
    if (message.kind == CONSENSUS_INSTALL_SNAPSHOT) {
        install_snapshot_send(replica, to, 0, &message);
        return;
    }
    if (wanted->offset_end == wanted->before.end) {
        replica_send_to(replica, to, &message, (struct bytes){0});
        return;
    }
    bool has_epochs = wanted->epoch != EPOCH_NONE;
    struct cache_chunk *chunk =
        has_epochs ? cache_acquire(&replica->partition->cached, next) : nullptr;
    if (!chunk) {
        struct peer_read *read = repair_source_add(replica, to, &message, next, wanted->offset_end);
        if (read) {
            peer_read_start(read);
        }
        return;
    }
    struct bytes batches =
        cache_chunk_slice(chunk, next, wanted->offset_end, &(struct cache_cursor){0});
    if (batches.count > 0) {
        wanted->offset_end = batches_limit(&batches, OBSERVER_SEND_BYTES_MAX);
        replica_send_to(replica, to, &message, batches);
    }
    cache_chunk_release(chunk);
}

void observer_on_read(struct replica *replica, struct peer_read *read)
{
    struct bytes batches;

    if (observer_is_served(replica, &read->to) &&
        read->message.epoch == replica->consensus.promised_epoch &&
        peer_read_finish_append(read, &batches)) {
        replica_send_to(replica, &read->to, &read->message, batches);
    }
}

void observer_on_response(struct replica *replica, const struct peer_msg *msg)
{
    const struct consensus *consensus = &replica->consensus;
    const struct consensus_append_response *response = &msg->message.as.response;
    if (msg->message.epoch != consensus->promised_epoch ||
        !log_id_equal(&msg->envelope.log, &replica->partition->id)) {
        return;
    }
    if (response->outcome == CONSENSUS_OUTCOME_UNKNOWN) {
        /* The sender may be a former voter that does not know of its removal. It still confirms
         * heartbeats, so this response is the only sign that it is behind. */
        observer_send(replica, &msg->envelope.from, consensus->committed);
    } else if (response->outcome == CONSENSUS_OUTCOME_MATCHED && response->durable >= 0 &&
               response->durable < consensus->committed) {
        observer_send(replica, &msg->envelope.from, response->durable);
    } else if (response->outcome == CONSENSUS_OUTCOME_DIVERGED && response->position > 0 &&
               response->position <= consensus->committed && response->epoch_end.end >= 0) {
        /* The leader cannot search for a matching offset before its log start. If the search would
         * go there, use an offset below the log start, so that the observer is sent a snapshot. */
        int64_t next = response->position > consensus->log_start.end
                           ? consensus_next_probe_offset(consensus, response)
                           : response->position - 1;
        observer_send(replica, &msg->envelope.from, next);
    }
}
