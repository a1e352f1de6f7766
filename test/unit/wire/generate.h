/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Generates and compares random messages of any kind.
 */
#pragma once

#include "base/prng.h"
#include "wire/messages.h"

/** Fill @ret_message with a random message of @kind in @version, favoring boundary values. Its
 * strings, rows and payload are stored in @space, which is reset first. */
void random_message(struct prng *prng,
                    uint32_t kind,
                    uint8_t version,
                    struct wire_arena *space,
                    struct wire_message *ret_message);

/** Return whether both messages have the same kind and equal fields in @version. */
bool messages_equal(const struct wire_message *left,
                    const struct wire_message *right,
                    uint8_t version);

/** Recompute the checksum of the modified frame @data, if its header is valid. */
void fix_checksum(struct bytes_mut data);
