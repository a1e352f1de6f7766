/* SPDX-License-Identifier: Apache-2.0 */
/*
 * transport/nng_stub - in the place of nng_stream.c in the library for programs.
 *
 * A client's connections are plain sockets. nng carries what nodes say to each other, which no
 * program that links this library does: so it need not have nng, and what nng needs.
 */
#include "transport/stream.h"

/* Nobody calls these: see client_open. */
const struct stream_ops nng_stream_ops = {.open = NULL};
