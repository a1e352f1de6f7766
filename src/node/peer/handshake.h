/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A shard learns of a peer, and of each restart of that peer, from its handshake.
 */
#pragma once

#include "wire/messages.h"

struct broker_shard;

/** Record a new or restarted peer from its handshake, the untrusted HELLO @message. This may
 * reallocate broker->peers, which invalidates pointers to peers. */
void handshake_on_message(struct broker_shard *broker, const struct wire_message *message);
