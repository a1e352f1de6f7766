/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Converts replication messages between their in-memory form (struct peer_msg) and their wire
 * form (struct wire_message).
 *
 * Conversion is field by field, so the consensus core and the versioned wire protocol stay
 * independent. The simulator uses the same code and catches omitted fields. It is not in
 * src/partition because the embedded library has no wire protocol.
 *
 * The functions are pure, and their results point into their arguments.
 */
#pragma once

#include "partition/replica/replica.h"
#include "wire/messages.h"

/** Set the kind, body, payload and sender (except its cluster id) of @ret_message from @msg.
 * Other fields are unchanged. */
void peer_msg_to_wire(const struct peer_msg *msg, struct wire_message *ret_message);

/** Convert @message to @ret_msg. Return false if it is not a valid replication message. The
 * sender and the batches are checked later, by replica_receive. */
bool peer_msg_from_wire(const struct wire_message *message, struct peer_msg *ret_msg);

/** Rewrite @message, a REPAIR message or its response, for a peer with the protocol @version. */
void peer_msg_downgrade(struct wire_message *message, uint8_t version);
