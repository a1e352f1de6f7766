/* SPDX-License-Identifier: Apache-2.0 */
#include "node/replica/rpc.h"

#include "node/internal.h"
#include "node/service/tracing.h"
#include "peer/codec.h"

/* -- Sending -- */

static enum broker_priority priority_of(enum consensus_message_kind kind)
{
    switch (kind) {
    case CONSENSUS_APPEND:
    case CONSENSUS_INSTALL_SNAPSHOT:
    case CONSENSUS_REPAIR:
    case CONSENSUS_REPAIR_RESPONSE:
    case CONSENSUS_TIMEOUT_NOW:
        /* TIMEOUT_NOW must not overtake the appends that bring the next leader up to date, so it
         * has their priority. */
        return BROKER_PRIORITY_DATA;
    case CONSENSUS_APPEND_RESPONSE:
    case CONSENSUS_GET_LOG_END:
    case CONSENSUS_GET_LOG_END_RESPONSE:
    /* Pre-votes get a lower priority than heartbeats, because all logs may send them at once. */
    case CONSENSUS_PREVOTE:
    case CONSENSUS_PREVOTE_RESPONSE:
        return BROKER_PRIORITY_ACK;
    case CONSENSUS_VOTE:
    case CONSENSUS_VOTE_RESPONSE:
    case CONSENSUS_MESSAGE_NONE:
    case CONSENSUS_MESSAGE_KINDS:
        break;
    }
    return BROKER_PRIORITY_LIVE;
}

void rpc_send(void *ctx, const struct replica_id *to, const struct peer_msg *msg)
{
    struct hosted_partition *hosted = ctx;
    struct wire_message message; /* It is large, and the two calls below fill in the rest. */

    message.shard = hosted->key;
    message.correlation = 0;
    peer_msg_to_wire(msg, &message);
    if (message.kind == WIRE_APPEND) {
        message.as.append.log_start = replica_status(hosted->replica).start;
    }
    if (message.kind == WIRE_APPEND_RESPONSE && msg->message.as.response.buffered == 0) {
        const struct partition_sync *sync = replica_status(hosted->replica).last_sync;
        message.as.append_response.wal_write_ns = sync->wal_write_ns;
        message.as.append_response.fsync_ns = sync->fsync_ns;
    }
    broker_send(hosted->broker, to->node, priority_of(msg->message.kind), &message);
}

/* -- Receiving -- */

/* Pass @msg to the replica. PYR_ERR_BUSY means that the shard's write cache has no space for the
 * message's batches. */
static enum pyr_err msg_deliver(struct hosted_partition *hosted, const struct peer_msg *msg)
{
    struct pyr_error error;
    enum pyr_err err = replica_receive(hosted->replica, msg, &error);

    if (err == PYR_ERR_CORRUPT || err == PYR_ERR_INVALID) {
        broker_log_warning(hosted->broker, "peer_message_rejected", "node %d, log '%s': %s",
                           msg->envelope.from.node.value, hosted->name, error.message);
    }
    return err;
}

/* Return whether the caller must drop @message for lack of disk space. The sender retries. */
static bool drop_if_disk_full(struct hosted_partition *hosted, const struct wire_message *message)
{
    bool is_rejected = disk_space_rejects(hosted, message);
    if (is_rejected && message->kind == WIRE_APPEND) {
        replica_follow_start(hosted->replica, message->as.append.log_start);
    }
    return is_rejected;
}

/* -- Deferred messages -- */

/* Hold the replication message in @frame until the write cache has space. Takes ownership of
 * @frame. */
static void defer_msg(struct hosted_partition *hosted, const struct broker_frame *frame)
{
    struct broker_shard *broker = hosted->broker;
    struct deferred_msg *held = NULL;
    if (hosted->deferred.count < MSGS_HELD_MAX) {
        held = io_alloc(broker->io, sizeof *held, _Alignof(struct deferred_msg));
    }
    if (!held) {
        broker->env.frame_release(broker->env.ctx, frame->handle);
        return;
    }
    held->frame = *frame;
    if (hosted->deferred.last) {
        hosted->deferred.last->next = held;
    } else {
        hosted->deferred.first = held;
    }
    hosted->deferred.last = held;
    hosted->deferred.count++;
    hosted_wake(hosted);
}

static void release_first_deferred(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    struct deferred_msg *held = hosted->deferred.first;
    ASSERT(hosted->deferred.count > 0);

    hosted->deferred.first = held->next;
    hosted->deferred.last = held->next ? hosted->deferred.last : NULL;
    hosted->deferred.count--;
    broker->env.frame_release(broker->env.ctx, held->frame.handle); /* NOD-1 */
    io_free(broker->io, held);
}

void rpc_retry_deferred(struct hosted_partition *hosted)
{
    while (hosted->deferred.first) {
        struct wire_message message;
        struct peer_msg msg;
        bool is_read = broker_decode(hosted->broker, &hosted->deferred.first->frame, &message) &&
                       peer_msg_from_wire(&message, &msg);
        ASSERT(is_read); /* Cannot fail: the frame was decoded successfully when it arrived. */
        if (!drop_if_disk_full(hosted, &message) && msg_deliver(hosted, &msg) == PYR_ERR_BUSY) {
            return;
        }
        release_first_deferred(hosted);
    }
}

void rpc_drop_deferred(struct hosted_partition *hosted)
{
    while (hosted->deferred.first) {
        release_first_deferred(hosted);
    }
}

void rpc_receive(struct broker_shard *broker,
                 const struct wire_message *message,
                 const struct broker_frame *frame)
{
    struct peer_msg msg;
    struct hosted_partition *hosted = NULL;

    if (peer_msg_from_wire(message, &msg)) {
        hosted = hosted_find(broker, &msg.envelope.log);
    }
    const struct wire_append_response *ack = &message->as.append_response;
    if (hosted && message->kind == WIRE_APPEND_RESPONSE &&
        ack->outcome == CONSENSUS_OUTCOME_MATCHED) {
        tracing_on_ack(hosted, message->sender.node, ack->held > 0 ? ack->held : ack->durable,
                       (struct partition_sync){ack->wal_write_ns, ack->fsync_ns, broker->now_ns});
    }
    if (hosted && drop_if_disk_full(hosted, message)) {
        hosted = NULL;
    }
    bool waits = hosted && (hosted->deferred.first || msg_deliver(hosted, &msg) == PYR_ERR_BUSY);
    if (waits) {
        defer_msg(hosted, frame);
        return;
    }
    if (hosted && list_is_linked(&hosted->blocked_link)) { /* A read may wait for this response. */
        hosted_wake(hosted);
    }
    broker->env.frame_release(broker->env.ctx, frame->handle); /* NOD-1 */
}
