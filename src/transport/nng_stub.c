/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replaces nng_stream.c in libpyralog.
 *
 * Clients use plain sockets, and nng is only needed between nodes, so applications do not have to
 * link it.
 */
#include "transport/stream.h"

/* Never called: the public client always selects the socket backend. */
const struct stream_ops nng_stream_ops = {.open = nullptr};
