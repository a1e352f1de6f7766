/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the client sockets that no shard serves on the budget: those of the HTTP server, and those
 * that are closing.
 *
 * After a close, the kernel would keep unacknowledged output for minutes, where the node could
 * neither measure nor free it. So such a socket is only shut down, and stays charged until the
 * client has acknowledged everything. It is reset if the client stalls, or if the closing sockets
 * together hold too much memory or too many descriptors.
 *
 * Threads: any.
 */
#pragma once

#include "base/list.h"
#include "transport/socket_address.h"
#include "transport/socket_memory.h"

struct socket_set {
    struct io *io;
    uint32_t files_reserved; /* See process_lacks_files(). */

    pthread_mutex_t lock; /* Guards the fields below. */
    struct list open;
    struct list closing; /* Oldest first. */
    uint64_t closing_bytes;
};

/** Initialize @set. New clients are refused when only @files_reserved descriptors are free. */
void socket_set_init(struct socket_set *set, struct io *io, uint32_t files_reserved);

/** Leave the closing sockets of @set to the kernel. It must have no open ones. */
void socket_set_deinit(struct socket_set *set);

/** Charge the host of @remote for the socket @fd, until socket_set_remove. Return NULL if out of
 * memory. */
struct socket_memory *socket_set_add(struct socket_set *set,
                                     int fd,
                                     const struct socket_address *remote);

/** Free @memory, which socket_set_add has returned, and call socket_set_linger for its socket. NULL
 * does nothing. */
void socket_set_remove(struct socket_set *set, struct socket_memory *memory);

/** Shut down the socket @fd, and keep it at the expense of @account for as long as it has output.
 * The caller must close @fd next. */
void socket_set_linger(struct socket_set *set, int fd, uint64_t account);

/** Update the charges, and close the sockets that have ended. Call this a few times per second. */
void socket_set_tick(struct socket_set *set);
