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
#pragma once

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
[[nodiscard]] int socket_addresses_resolve(const char *url, struct socket_addresses *ret_addresses);

/** Like socket_addresses_resolve, for the @text "host:port" or "[host]:port" and one @family. */
[[nodiscard]] int socket_resolve_tcp(const char *text,
                                     int family,
                                     struct socket_addresses *ret_addresses);

/** Return the socket file path inside @url, or NULL if it is not an ipc:// URL. */
const char *socket_path(const char *url);

/** Create a nonblocking socket with TCP_NODELAY for @address. Return it, or -1 with errno set. */
int socket_create(const struct socket_address *address);

/** Create a nonblocking socket that is bound to @address, and listens if @is_listener. Return 0 or
 * an errno value. */
[[nodiscard]] int socket_open_at(const struct socket_address *address,
                                 bool is_listener,
                                 int *ret_fd);

/** Create a nonblocking socket that listens at @url. Return 0 or an error for socket_error_text. */
[[nodiscard]] int socket_listen_at(const char *url, int *ret_fd);

/** Return the address that @fd is bound to. */
struct socket_address socket_local_address(int fd);

/** Return the port of @address, or 0 for a Unix socket. */
uint16_t socket_port(const struct socket_address *address);

/** Return whether a listener at @address accepts connections to 127.0.0.1. */
bool socket_is_ipv4_localhost(const struct socket_address *address);

/** Format @address into @text. */
void socket_address_text(const struct socket_address *address, char *text, size_t text_bytes);

/** Return the text for @error: an errno value, or a getaddrinfo error if negative. */
const char *socket_error_text(int error);
