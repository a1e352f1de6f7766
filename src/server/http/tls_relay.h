/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Terminates TLS in front of the HTTP server, whose library has no TLS based on OpenSSL.
 *
 * One thread accepts connections, and relays the plaintext of each through a socket pair. The HTTP
 * server gets its end before the handshake, so its connection limit and its idle timeout also apply
 * to handshakes. After the server has closed its end, the client has a few seconds to read the
 * rest.
 *
 * Threads: open and close from one thread. `on_accept` runs on the relay's thread.
 */
#pragma once

#include "io/io.h"
#include "security/tls_context.h"
#include "server/connection/socket_set.h"
#include "server/process/logger.h"
#include "transport/socket_address.h"

struct tls_relay;

struct tls_relay_options {
    struct io *io;
    struct socket_set *sockets;
    struct logger *logger;
    struct tls_context *tls;
    bool requires_cert;
    bool accepts_cert;
    uint32_t handshake_rate; /* Per second and address; 0 means no limit. */
    uint32_t files_reserved; /* See process_lacks_files(). */
    int listener;            /* A nonblocking listening socket. */
    /** Take ownership of @fd, which carries the plaintext of a new connection from @remote. */
    void (*on_accept)(void *ctx, int fd, const struct socket_address *remote);
    void *ctx;
};

/** Start the relay, which then owns the listener. Return 0 or an errno value. The caller must call
 * tls_relay_close. */
[[nodiscard]] int tls_relay_open(const struct tls_relay_options *options,
                                 struct tls_relay **ret_relay);

/** Return whether the client at the other end of @fd, which `on_accept` has received and which is
 * still open, has a node's certificate. Thread-safe. */
bool tls_relay_is_node(struct tls_relay *relay, int fd);

/** Stop counting the connection @fd against its address (security/pacer.h), because it has sent a
 * request with a valid login. Thread-safe. */
void tls_relay_refund(struct tls_relay *relay, int fd);

/** Close the listener and all connections, and free @relay (NULL does nothing). */
void tls_relay_close(struct tls_relay *relay);
