/* SPDX-License-Identifier: Apache-2.0 */
#include "node/replica/rpc.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/checksum.h"
#include "node/internal.h"
#include "node/peer/bundle.h"
#include "node/peer/codec.h"
#include "node/service/tracing.h"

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

static void send_bundle(struct broker_shard *broker, struct open_bundle *bundle)
{
    const struct bytes payload = {bundle->data, bundle->bytes};

    if (payload.count > 0) {
        broker_send(broker, bundle->to, bundle->priority,
                    &(struct wire_message){.kind = WIRE_BUNDLE,
                                           .shard = bundle->shard,
                                           .payload = payload,
                                           .as.bundle.checksum = checksum_crc32c(0, payload)});
        bundle->bytes = 0;
    }
}

void rpc_flush(struct broker_shard *broker)
{
    for (uint32_t index = 0; index < broker->bundles.count; index++) {
        send_bundle(broker, &broker->bundles.rows[index]);
    }
    broker->bundles.count = 0;
}

void rpc_close(struct broker_shard *broker)
{
    for (uint32_t index = 0; index < OPEN_BUNDLES_MAX; index++) {
        io_free(broker->io, broker->bundles.rows[index].data);
    }
}

/* Add @message to the bundle of messages that will be sent to the same peer shard in one frame.
 * Return false if the caller must send it directly instead. */
static bool gather(struct broker_shard *broker,
                   struct node_id to,
                   enum broker_priority priority,
                   const struct wire_message *message)
{
    const struct peer *peer = broker_find_peer(broker, to);
    struct open_bundles *open = &broker->bundles;
    if (!peer) {
        return false;
    }
    uint32_t shard = message->shard % peer->shard_count;
    struct open_bundle *bundle = open->rows;
    for (; bundle < open->rows + open->count; bundle++) {
        if (node_id_equal(bundle->to, to) && bundle->shard == shard &&
            bundle->priority == priority) {
            break;
        }
    }
    if (bundle == open->rows + open->count) {
        if (open->count < OPEN_BUNDLES_MAX) {
            open->rows[open->count++] = (struct open_bundle){to, shard, priority, 0, bundle->data};
        }
        return false;
    }
    size_t bytes = bundle_message_bytes(message, peer->version);
    if (bytes == 0 || bundle->bytes + bytes > BUNDLE_BYTES_MAX) {
        send_bundle(broker, bundle); /* This message must not overtake the earlier ones. */
    }
    if (bytes > 0 && !bundle->data) {
        bundle->data = io_alloc_raw(broker->io, BUNDLE_BYTES_MAX, 1);
    }
    if (bytes == 0 || !bundle->data) {
        return false;
    }
    bundle_put(message, peer->version, bundle->data + bundle->bytes);
    bundle->bytes += (uint32_t)bytes;
    return true;
}

void rpc_send(void *ctx, const struct replica_id *to, const struct peer_msg *msg)
{
    struct hosted_partition *hosted = ctx;
    struct wire_message message; /* Not zeroed, because it is large. The code below fills it in. */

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
    if (message.kind == WIRE_REPAIR || message.kind == WIRE_REPAIR_RESPONSE) {
        const struct peer *peer = broker_find_peer(hosted->broker, to->node);
        peer_msg_downgrade(&message, peer ? peer->version : WIRE_VERSION_MIN);
    }
    enum broker_priority priority = priority_of(msg->message.kind);
    if (priority == BROKER_PRIORITY_LIVE || !gather(hosted->broker, to->node, priority, &message)) {
        broker_send(hosted->broker, to->node, priority, &message);
    }
}

/* -- Receiving -- */

/* Report the follower that has sent @msg if its log differs from the leader's. It goes on
 * responding until a write quorum has settled which side stops (replication/divergence.c). */
static void report_if_differing(struct hosted_partition *hosted, const struct peer_msg *msg)
{
    int64_t offset = replica_peer_differs_at(hosted->replica, &msg->envelope.from);
    if (offset < 0) {
        return;
    }

    char text[PYR_ERROR_MESSAGE_MAX];
    (void)snprintf(text, sizeof text,
                   "node %d has other records than the leader from offset %" PRId64
                   " on; a write quorum decides which log is kept, so start any node that is down",
                   msg->envelope.from.node.value, offset);
    health_record_failure(hosted->broker, &hosted->id, "replication", FAILURE_EVENT,
                          CAUSE_BATCHES_REJECTED, text);
}

/* Pass @msg to the replica. PYR_ERR_BUSY means that the shard's write cache has no space for the
 * message's batches. */
static enum pyr_err msg_deliver(struct hosted_partition *hosted, const struct peer_msg *msg)
{
    struct pyr_error error;
    enum pyr_err err = replica_receive(hosted->replica, msg, &error);

    if (err == PYR_ERR_CORRUPT || err == PYR_ERR_INVALID) {
        broker_log_warning(hosted->broker, "peer_message_rejected", "node %d, log '%s': %s",
                           msg->envelope.from.node.value, hosted->name, error.message);
        health_record_failure(hosted->broker, &hosted->id, "replication", FAILURE_EVENT,
                              CAUSE_BATCHES_REJECTED, error.message);
    }
    if (msg->message.kind == CONSENSUS_APPEND_RESPONSE) {
        report_if_differing(hosted, msg);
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

/* Return whether the caller must drop @message because it would replace the log of @hosted, and the
 * node's metadata is not up to date (OFC-3). The sender retries. */
static bool drop_if_metadata_stale(const struct hosted_partition *hosted,
                                   const struct wire_message *message)
{
    return message->kind == WIRE_INSTALL_SNAPSHOT && !hosted_is_metadata(hosted) &&
           !service_metadata(hosted->broker)->is_current && !MUTANT(stale_node_replaces_log);
}

/* -- Deferred messages -- */

/* A received frame whose replication messages are being handled. */
struct arrival {
    const struct broker_frame *frame;
    struct bytes bundled;    /* See deferred_msg. */
    struct held_frame *held; /* NULL until one of the messages is deferred. */
};

/* Keep the message that is being handled from the frame @arrival until the write cache has space.
 * If too many messages are waiting, drop it. */
static void defer_msg(struct hosted_partition *hosted, struct arrival *arrival)
{
    struct io *io = hosted->broker->io;
    struct deferred_msg *msg = nullptr;

    if (hosted->deferred.count < MSGS_HELD_MAX) {
        msg = io_alloc(io, sizeof *msg, alignof(struct deferred_msg));
    }
    if (msg && !arrival->held) {
        arrival->held = io_alloc(io, sizeof *arrival->held, alignof(struct held_frame));
    }
    if (!msg || !arrival->held) {
        io_free(io, msg);
        return;
    }
    arrival->held->frame = *arrival->frame;
    arrival->held->msg_count++;
    *msg = (struct deferred_msg){.held = arrival->held, .bundled = arrival->bundled};
    if (hosted->deferred.last) {
        hosted->deferred.last->next = msg;
    } else {
        hosted->deferred.first = msg;
    }
    hosted->deferred.last = msg;
    hosted->deferred.count++;
    hosted_wake(hosted);
}

static void release_first_deferred(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    struct deferred_msg *msg = hosted->deferred.first;
    ASSERT(hosted->deferred.count > 0);

    hosted->deferred.first = msg->next;
    if (!msg->next) {
        hosted->deferred.last = nullptr;
    }
    hosted->deferred.count--;
    if (--msg->held->msg_count == 0) {
        broker->env.frame_release(broker->env.ctx, msg->held->frame.handle); /* NOD-1 */
        io_free(broker->io, msg->held);
    }
    io_free(broker->io, msg);
}

void rpc_retry_deferred(struct hosted_partition *hosted)
{
    while (hosted->deferred.first) {
        struct bytes bundled = hosted->deferred.first->bundled;
        struct wire_message message;
        struct peer_msg msg;
        bool is_read =
            broker_decode(hosted->broker, &hosted->deferred.first->held->frame, &message) &&
            (message.kind != WIRE_BUNDLE || bundle_take(&bundled, &message)) &&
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

static void receive_one(struct broker_shard *broker,
                        const struct wire_message *message,
                        struct arrival *arrival)
{
    struct peer_msg msg;
    struct hosted_partition *hosted = nullptr;

    if (peer_msg_from_wire(message, &msg)) {
        hosted = hosted_find(broker, &msg.envelope.log);
    }
    const struct wire_append_response *ack = &message->as.append_response;
    if (hosted && message->kind == WIRE_APPEND_RESPONSE &&
        ack->outcome == CONSENSUS_OUTCOME_MATCHED) {
        tracing_on_ack(hosted, message->sender.node, ack->held > 0 ? ack->held : ack->durable,
                       (struct partition_sync){ack->wal_write_ns, ack->fsync_ns, broker->now_ns});
    }
    if (hosted && (drop_if_disk_full(hosted, message) || drop_if_metadata_stale(hosted, message))) {
        hosted = nullptr;
    }
    bool waits = hosted && (hosted->deferred.first || msg_deliver(hosted, &msg) == PYR_ERR_BUSY);
    if (waits) {
        defer_msg(hosted, arrival);
    } else if (hosted && list_is_linked(&hosted->blocked_link)) {
        hosted_wake(hosted); /* A quorum read may be waiting for this message. */
    }
}

static void receive_bundle(struct broker_shard *broker,
                           struct wire_message *message,
                           struct arrival *arrival)
{
    struct bytes rest = message->payload;
    bool is_intact = checksum_crc32c(0, rest) == message->as.bundle.checksum;

    for (arrival->bundled = rest; is_intact && bundle_take(&rest, message);
         arrival->bundled = rest) {
        receive_one(broker, message, arrival);
    }
    if (rest.count > 0) {
        broker_log_warning(broker, "frame_refused", "node %d has sent a corrupt BUNDLE message",
                           message->sender.node.value);
    }
}

void rpc_receive(struct broker_shard *broker,
                 struct wire_message *message,
                 const struct broker_frame *frame)
{
    struct arrival arrival = {.frame = frame};

    if (message->kind == WIRE_BUNDLE) {
        receive_bundle(broker, message, &arrival);
    } else {
        receive_one(broker, message, &arrival);
    }
    if (!arrival.held) {
        broker->env.frame_release(broker->env.ctx, frame->handle); /* NOD-1 */
    }
}
