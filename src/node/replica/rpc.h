/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends replication messages by priority and routes incoming ones to their partition. If the log
 * has no cache space, the message and those after it wait in a bounded queue. Overflow is dropped,
 * which the protocol tolerates.
 */
#pragma once

#include "node/shard/hosted_partition.h"
#include "node/shard/node.h"
#include "wire/messages.h"

/* A replication message that is waiting for cache space. */
struct deferred_msg {
    struct deferred_msg *next;
    struct broker_frame frame;
};

/* The replication messages that wait for space in a replica, oldest first. */
struct deferred_msgs {
    struct deferred_msg *first;
    struct deferred_msg *last;
    uint32_t count;
};

/** Send a replication message for the hosted partition @ctx. Implements replica_options.send. */
void rpc_send(void *ctx, const struct replica_id *to, const struct peer_msg *msg);

/** Handle the replication @message and take ownership of its @frame. */
void rpc_receive(struct broker_shard *broker,
                 const struct wire_message *message,
                 const struct broker_frame *frame);

/** Retry the replication messages that were waiting for cache space. */
void rpc_retry_deferred(struct hosted_partition *hosted);

/** Drop the replication messages that are waiting for cache space. */
void rpc_drop_deferred(struct hosted_partition *hosted);
