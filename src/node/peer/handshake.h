/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A shard learns of a peer, and of each restart of that peer, from its handshake.
 */
#pragma once

#include "node/shard/node.h"
#include "wire/messages.h"

/* The handshakes of new peers for which the shard has had no memory yet. A peer sends only one for
 * each connection, so they must be kept. */
struct held_handshakes {
    uint32_t count;
    struct broker_frame frames[EPOCH_NODES]; /* By node id; zero if there is none. */
};

/** Record a new or restarted peer from its handshake, the untrusted HELLO @message, and take over
 * its @frame. This may reallocate broker->peers, which invalidates pointers to peers. */
void handshake_receive(struct broker_shard *broker,
                       const struct wire_message *message,
                       const struct broker_frame *frame);

/** Retry the handshakes for which memory was short. This too may reallocate broker->peers. */
void handshake_step(struct broker_shard *broker);

/** Release the handshakes that still wait for memory. */
void handshake_close(struct broker_shard *broker);
