/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A stub transport with only a buffer pool, for tests that need no connection.
 */
#pragma once

#include "transport/internal.h"

/** Return a stub with a buffer limit of @bytes_max. bare_destroy fails if a buffer is still
 * held. */
struct transport *bare_create(uint64_t bytes_max);

/** Free @transport. */
void bare_destroy(struct transport *transport);
