/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a sandboxed ("confined") process use the cluster without access to the network, a key or a
 * password; see server/process/sandbox.h. The parent process runs a relay, which connects and logs
 * in for the confined client, and then copies bytes in both directions.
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

/** Open a relay that connects and logs in with the addresses and credentials of @client, which must
 * outlive it. The relay takes its memory from @io. The caller must give the socket *@ret_fd to the
 * sandboxed client as client_login.relay, and then close it. */
enum pyr_err relay_open(struct io *io,
                        struct client *client,
                        struct relay **ret_relay,
                        int *ret_fd,
                        struct pyr_error *reterr);

/** Return the descriptor that becomes readable when relay_serve has work, or -1 if the sandboxed
 * client has closed its socket. */
int relay_fd(const struct relay *relay);

/** If the sandboxed client has asked for a connection to a node, start one and send it the socket.
 * Does not block. */
void relay_serve(struct relay *relay);

/** Close all connections and free @relay. This waits for name resolution that is in progress. */
void relay_close(struct relay *relay);

/** Connect the sandboxed @client to the node at @address through its relay. Otherwise like
 * transport_connect. */
enum pyr_err relay_connect(struct client *client,
                           const char *address,
                           struct connection_id *ret_connection,
                           struct pyr_error *reterr);
