/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Converts replication messages between their in-memory form (struct member_letter) and their wire
 * form (struct wire_message).
 *
 * Conversion is field by field, so the consensus core and the versioned wire protocol stay
 * independent. The simulator uses the same code and catches omitted fields. It is not in
 * src/partition because the embedded library has no wire protocol.
 *
 * The functions are pure, and their results point into their arguments.
 */
#ifndef PEER_CODEC_H
#define PEER_CODEC_H

#include "partition/replica/replica.h"
#include "wire/messages.h"

/** Set the kind, body, payload and sender (except its cluster id) of @ret_message from @letter.
 * Other fields are unchanged. */
void letter_to_wire(const struct member_letter *letter, struct wire_message *ret_message);

/** Convert @message to @ret_letter. Return false if it is not a valid replication message. The
 * sender and the batches are checked later, by member_receive. */
bool letter_from_wire(const struct wire_message *message, struct member_letter *ret_letter);

#endif /* PEER_CODEC_H */
