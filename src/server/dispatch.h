/* SPDX-License-Identifier: Apache-2.0 */
/*
 * server/dispatch - between the transport, which knows connections, and the workers, which know
 * logs.
 *
 * Part of the path:  transport -> [network: which shard?] -> worker -> station -> [network] ->
 * transport
 *
 * A frame says for which shard it is; the rest of it is read by that shard's thread. Greetings are
 * judged here, before a connection counts as a peer's: a node of another cluster, an unknown one or
 * one that claims to be us is refused, and told why.
 *
 * Back-pressure: a frame of a client keeps its place in the client's window until it is answered,
 * so that the mailboxes are nearly never full. A client whose frame finds no room is disconnected,
 * for it would wait for ever; a frame of a peer is dropped, as if the network had lost it.
 *
 * Threads: callbacks of the transport's threads; the world's calls of the workers'.
 */
#ifndef SERVER_DISPATCH_H
#define SERVER_DISPATCH_H

#include "config/keys.h"
#include "server/logger.h"
#include "server/shard_thread.h"

struct network {
    struct io *io;
    struct logger *logger;
    const struct config_node *config;
    const char *client_address; /* Where to listen for clients. */
    const struct station_node *node;
    struct transport *transport;
    struct worker *workers; /* As many as the folder has shards. */
    uint32_t worker_count;
};

/** Create the transport of @network, whose other fields are set and which is kept. Nothing listens
 * yet. Gives: network_close. */
MUST_CHECK enum pyr_err network_open(struct network *network, struct pyr_error *reterr);

/** Listen, and connect to the other nodes. All workers run. The message names the key of an address
 * that is refused. */
MUST_CHECK enum pyr_err network_start(struct network *network, struct pyr_error *reterr);

/** Have what stations sent since the last call leave. At the end of each turn of a worker: so a row
 * of answers, or letters to one peer, are written at once. */
void network_flush(struct network *network);

/** Close all connections. After it no frame comes. */
void network_stop(struct network *network);

/** Free what network_open made. Accepts a zeroed one. */
void network_close(struct network *network);

/** Return what the stations want of the outside. Lasts as long as @network. */
struct station_world network_world(struct network *network);

#endif /* SERVER_DISPATCH_H */
