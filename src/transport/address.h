/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses a user-supplied address into the URLs to try.
 *
 *   127.0.0.1:9193      tcp4://127.0.0.1:9193
 *   [::1]:9193          tcp6://[::1]:9193
 *   db3.example:9193    tcp4://db3.example:9193, then tcp6://db3.example:9193
 *   ipc:///run/p.sock   unchanged: a Unix socket that only its owner can use
 *   inproc://name       abstract://pyralog-<pid>-name (nng 1.5.2 has no in-process streams)
 *
 * A host name is resolved again on every attempt, first for IPv4 and then for IPv6. The functions
 * here are pure.
 */
#pragma once

#include "transport/transport.h"

#define ADDRESS_URLS_MAX 2

struct address {
    char text[TRANSPORT_ADDRESS_BYTES_MAX];                        /* As the user wrote it. */
    char urls[ADDRESS_URLS_MAX][TRANSPORT_ADDRESS_BYTES_MAX + 32]; /* Tried in order. */
    uint32_t url_count;
    uint32_t host_bytes; /* Length of the host part of `text`; 0 if there is no port. */
};

/** Parse @text. PYR_ERR_INVALID: the address is malformed. */
enum pyr_err address_parse(const char *text, struct address *ret_address, struct pyr_error *reterr);

/** Return the host of @address without brackets, which points into @address. The host of a Unix
 * socket is "localhost". */
struct bytes address_host(const struct address *address);

/** Replace the port in the text of @address with the @port that a listener bound. */
void address_set_port(struct address *address, uint16_t port);
