/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bundle packs several small replication messages into one frame. It holds the appends, or the
 * append responses, that one shard sends to one shard of a peer during an event loop iteration. The
 * messages then share a header, a checksum, a buffer and a place in the transport's queues. See
 * WIRE_BUNDLE in wire/messages.def for the format.
 *
 * The receiver handles each message as if it had arrived on its own.
 */
#pragma once

#include "wire/messages.h"

/* The size limit of a bundle (several replication messages in one frame), and the limit on the
 * record batches in each of its messages. A message with more batch data is sent on its own,
 * because bundling would have to copy that data. */
enum { BUNDLE_BYTES_MAX = 16 << 10, BUNDLE_BATCH_BYTES_MAX = 4 << 10 };

/** Return the size of @message in a bundle for a peer with protocol @version, or 0 if it must be
 * sent on its own. */
size_t bundle_message_bytes(const struct wire_message *message, uint8_t version);

/** Write @message in protocol @version to @out, which has space for bundle_message_bytes(). */
void bundle_put(const struct wire_message *message, uint8_t version, uint8_t *out);

/** Remove the first message from *@rest, the untrusted payload of a bundle (several replication
 * messages in one frame), and store it in @message. The caller must first set the version and
 * sender of @message to those of the bundle. Return false if no valid message is left. */
bool bundle_take(struct bytes *rest, struct wire_message *message);
