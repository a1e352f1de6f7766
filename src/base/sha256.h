/* SPDX-License-Identifier: Apache-2.0 */
/*
 * SHA-256 (FIPS 180-4), to derive an identity from a name that a client chooses.
 *
 * Unlike OpenSSL's, it allocates nothing and cannot fail, and the embedded library can link it. It
 * is meant for short, public inputs. Passwords and tokens belong in security/credential.h.
 */
#pragma once

#include <stdint.h>

#include "base/bytes.h"

/** Return the first 8 bytes of the SHA-256 of @data, as a big-endian number. */
uint64_t sha256_prefix64(struct bytes data);
