/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends replication messages by priority and routes incoming ones to their partition. If the log
 * has no cache space, the message and those after it wait in a bounded queue. Overflow is dropped,
 * which the protocol tolerates.
 *
 * In each event loop iteration, the first append or response for a peer is sent at once. Further
 * ones are gathered in a bundle (node/peer/bundle.h), so a request for many partitions takes two
 * messages per follower.
 */
#pragma once

#include "node/shard/hosted_partition.h"
#include "node/shard/node.h"
#include "wire/messages.h"

/* A received frame that is kept because some of its replication messages are waiting for cache
 * space. */
struct held_frame {
    struct broker_frame frame;
    uint32_t msg_count;
};

/* A replication message that is waiting for cache space. */
struct deferred_msg {
    struct deferred_msg *next;
    struct held_frame *held;
    /* If the message arrived in a frame that bundles several messages: the frame's payload from
     * this message on. */
    struct bytes bundled;
};

/* The replication messages of one kind that this event loop iteration has collected for one shard
 * of a peer. They are sent together in one frame. */
struct open_bundle {
    struct node_id to;
    uint32_t shard;
    enum broker_priority priority;
    uint32_t bytes;
    /* The bundle's buffer of BUNDLE_BYTES_MAX bytes. It is allocated on first use, and then
     * reused. */
    uint8_t *data;
};

enum { OPEN_BUNDLES_MAX = 8 };

struct open_bundles {
    struct open_bundle rows[OPEN_BUNDLES_MAX];
    uint32_t count;
};

/* The incoming replication messages of one replica that are waiting for space in the write cache,
 * oldest first. */
struct deferred_msgs {
    struct deferred_msg *first;
    struct deferred_msg *last;
    uint32_t count;
};

/** Send a replication message for the hosted partition @ctx. Implements replica_options.send. */
void rpc_send(void *ctx, const struct replica_id *to, const struct peer_msg *msg);

/** Send the replication messages that rpc_send has collected into bundles. */
void rpc_flush(struct broker_shard *broker);

/** Free the buffers in which rpc_send collects messages into bundles. */
void rpc_close(struct broker_shard *broker);

/** Handle the replication @message, which may be overwritten, and take ownership of its @frame. */
void rpc_receive(struct broker_shard *broker,
                 struct wire_message *message,
                 const struct broker_frame *frame);

/** Retry the replication messages that were waiting for cache space. */
void rpc_retry_deferred(struct hosted_partition *hosted);

/** Drop the replication messages that are waiting for cache space. */
void rpc_drop_deferred(struct hosted_partition *hosted);
