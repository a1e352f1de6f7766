/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a confined process (server/sandbox.h) use the cluster without a network, a key or a
 * password. Its parent connects and logs in for it, and then copies bytes in both directions.
 *
 *     confined client              relay                       node
 *         address  -------------->  |
 *                  <--- a socket -- |
 *         handshake ------------->  | --- TLS, handshake, login --> |
 *                  <--- outcome --- |
 *         requests <===============================================> |
 *
 * The confined client is not trusted. It reaches only the nodes of the cluster, and nothing that it
 * sends after its handshake is forwarded before the login has succeeded. Its connections end with
 * the relay.
 *
 * Threads: one thread opens, serves and closes a relay. Each connection has a thread of its own.
 */
#pragma once

#include "client/client.h"

struct relay;

/** Open a relay that acts like @client, which must outlive it, and takes its memory from @io. The
 * caller must give *@ret_fd to the confined client as client_login.relay, and then close it. */
MUST_CHECK enum pyr_err relay_open(struct io *io,
                                   struct client *client,
                                   struct relay **ret_relay,
                                   int *ret_fd,
                                   struct pyr_error *reterr);

/** Return the descriptor that is readable when relay_serve has work, or -1 if none will come. */
int relay_fd(const struct relay *relay);

/** Answer a request for a connection, if there is one. Does not block. */
void relay_serve(struct relay *relay);

/** Close all connections and free @relay. This waits for name resolution that is in progress. */
void relay_close(struct relay *relay);

/** Like transport_connect, for the confined @client. */
MUST_CHECK enum pyr_err relay_connect(struct client *client,
                                      const char *address,
                                      struct connection_id *ret_connection,
                                      struct pyr_error *reterr);
