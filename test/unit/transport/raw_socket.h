/* SPDX-License-Identifier: Apache-2.0 */
/*
 * transport/bare - a transport that has a pool and nothing else, for what needs no connection.
 */
#ifndef TRANSPORT_RAW_SOCKET_H
#define TRANSPORT_RAW_SOCKET_H

#include "transport/internal.h"

/** Return a transport whose buffers hold at most @bytes_max. Ended by bare_destroy, which fails if
 * a buffer is still held. */
struct transport *bare_create(uint64_t bytes_max);

/** Free @transport. */
void bare_destroy(struct transport *transport);

#endif /* TRANSPORT_RAW_SOCKET_H */
