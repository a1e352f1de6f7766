/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The listeners of network.kafka_listeners: their ports, certificates and logins.
 *
 * Threads: the server's thread. Nothing changes while the shards run.
 */
#pragma once

#include "config/listeners.h"
#include "node/service/access_ops.h"
#include "server/connection/socket_server.h"
#include "server/process/free_port.h"

struct named_listener {
    struct port port;
    struct listener_security security;
    struct listener_rules rules;
    struct tls_context *tls; /* NULL: plaintext. */
};

struct named_listeners {
    size_t count;
    struct named_listener all[LISTENERS_MAX];
    char advertised[LISTENERS_BYTES_MAX + 1]; /* As in struct cluster_listeners. */
};

/** Reserve the ports and load the certificates of the zeroed @listeners. The caller must call
 * named_listeners_close, even after an error. */
enum pyr_err named_listeners_open(struct named_listeners *listeners,
                                  const struct config_node *config,
                                  struct pyr_error *reterr);

/** Make @clients accept connections on @listeners. */
enum pyr_err named_listeners_start(struct named_listeners *listeners,
                                   struct socket_server *clients,
                                   struct logger *logger,
                                   struct pyr_error *reterr);

/** Release the ports and certificates of @listeners, which have no connections. */
void named_listeners_close(struct named_listeners *listeners);
