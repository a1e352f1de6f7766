/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages drawn at random, of any kind of the table, and what two of them have in common.
 */
#ifndef WIRE_GENERATE_H
#define WIRE_GENERATE_H

#include "base/prng.h"
#include "wire/messages.h"

/** Fill @ret_message with a message of @kind in @version: edges as often as other numbers, few
 * rows, now and then a text of the most bytes. Texts, rows and payload lie in @room, which is
 * emptied. */
void draw_message(struct prng *prng,
                  uint32_t kind,
                  uint8_t version,
                  struct wire_room *room,
                  struct wire_message *ret_message);

/** Return whether both are of one kind, and all fields that @version has are equal, those of rows
 * included. */
bool draw_equal(const struct wire_message *left, const struct wire_message *right, uint8_t version);

/** Make the checksum of the frame @data right again after a change, if the header leads to one. */
void draw_seal(struct bytes_mut data);

#endif /* WIRE_GENERATE_H */
