/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/peer/codec - what replicas say to each other, as messages of the wire and back.
 *
 *      member_letter: envelope, message, batches  <-->  wire_message: sender, fields, payload
 *
 * Field by field, since neither side may know the other: the core's messages are values for the
 * core, those of the wire are bytes that nodes of several versions understand. Nodes and the
 * simulator go the same way, so what is forgotten here is found there. The embedded library has no
 * wire, which is why this is no part of the room's own library.
 *
 * Threads: pure functions.   Memory: what is returned borrows from what was given.
 */
#ifndef PEER_CODEC_H
#define PEER_CODEC_H

#include "partition/replica/replica.h"
#include "wire/messages.h"

/** Fill kind, fields, payload, and of the sender all but its cluster, of @ret_message with
 * @letter. What else there is of it stays as it is. */
void letter_to_wire(const struct member_letter *letter, struct wire_message *ret_message);

/**
 * Fill @ret_letter with @message. Return whether it is a letter, and can be one.
 *
 * Whether its sender is who it says, and whether its batches are what the fields say, is not looked
 * at: member_receive does.
 */
bool letter_from_wire(const struct wire_message *message, struct member_letter *ret_letter);

#endif /* PEER_CODEC_H */
