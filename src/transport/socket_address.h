/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Converts transport URLs to socket addresses, and creates sockets for them.
 *
 *   tcp4://host:port, tcp6://host:port    resolved with getaddrinfo
 *   ipc:///dir/name                       a Unix socket file
 *   abstract://name                       an abstract Unix socket
 *
 * Thread-safe. Name resolution blocks.
 */
#ifndef TRANSPORT_SOCKET_ADDRESS_H
#define TRANSPORT_SOCKET_ADDRESS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>

#include "base/err.h"

/* Maximum addresses tried per host name. */
#define SOCKET_ADDRESSES_MAX 4

struct socket_address {
    struct sockaddr_storage storage;
    socklen_t bytes;
};

struct socket_addresses {
    uint32_t count;
    struct socket_address addresses[SOCKET_ADDRESSES_MAX];
};

/** Resolve @url to at least one address. Return 0, or an error for socket_error_text. */
MUST_CHECK int socket_addresses_resolve(const char *url, struct socket_addresses *ret_addresses);

/** Return the socket file path inside @url, or NULL if it is not an ipc:// URL. */
const char *socket_path(const char *url);

/** Create a nonblocking socket with TCP_NODELAY for @address. Return it, or -1 with errno set. */
int socket_create(const struct socket_address *address);

/** Return a nonblocking socket that listens at @url. On failure, return -1 and store an error for
 * socket_error_text in *@ret_error. */
int socket_listen_at(const char *url, int *ret_error);

/** Format @address into @text. */
void socket_address_text(const struct socket_address *address, char *text, size_t text_bytes);

/** Return the text for @error: an errno value, or a getaddrinfo error if negative. */
const char *socket_error_text(int error);

#endif /* TRANSPORT_SOCKET_ADDRESS_H */
