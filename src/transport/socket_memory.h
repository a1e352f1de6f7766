/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Puts the kernel's memory for a socket on the budget (io/budget.h). A control group counts that
 * memory, and by default the kernel lets each socket take several MiB.
 *
 * The other end decides when a receive buffer fills, so its whole size is charged in advance. It
 * starts small, and grows with the bytes that arrive in one round trip, as far as the account's
 * share allows. The node decides when a send buffer fills, so only its contents are charged, and
 * each write asks first. A socket that is refused becomes slower, but never stops.
 *
 * Before Linux 5.14, a buffer whose size was set once can never exceed net.core.rmem_max or
 * wmem_max again. There, a receive buffer starts at the default size, and the kernel enlarges it.
 * It is charged afterward, and is cut back if it exceeds the share.
 *
 * Without a limit on the budget, as in a client program, these functions leave the socket alone.
 *
 * Threads: any, between socket_memory_open and socket_memory_close.
 */
#pragma once

#include <pthread.h>
#include <sys/socket.h>

#include "io/budget.h"

/* The headers of Linux 5.13 and earlier lack this option. */
#ifndef SO_BUF_LOCK
#define SO_BUF_LOCK 72
#endif

/* About what a new connection to a prepared listener is charged. */
#define SOCKET_MEMORY_BYTES_MIN ((uint64_t)(24 * KIB))

/* The parts of a socket's charge. */
enum socket_charge {
    SOCKET_CHARGE_BASE,    /* The kernel's structures, and the buffers of a new socket. */
    SOCKET_CHARGE_RECEIVE, /* What the receive buffer has gained since. */
    SOCKET_CHARGE_SEND,    /* What the send buffer may hold beyond the base. */
    SOCKET_CHARGE_TLS,     /* OpenSSL's memory for the connection. */
    SOCKET_CHARGE_COUNT,
};

struct socket_memory {
    struct io *io; /* NULL if the socket is closed, or is left alone. */
    int fd;
    bool is_for_peer; /* The owner may set this, so that clients cannot slow down replication. */
    uint64_t send_bytes_max; /* The owner may limit the send buffer to this; 0 means no limit. */
    uint64_t first_buffer_bytes; /* The first size of the receive buffer; 0 for a Unix socket. */

    pthread_mutex_t lock; /* Guards the fields below. */
    uint64_t account;
    uint64_t charges[SOCKET_CHARGE_COUNT];
    uint64_t buffer_bytes; /* The size of the receive buffer. */
    uint64_t window_bytes; /* How much data that buffer was sized for. */
    uint64_t read_bytes;   /* Read since the buffer's size was last reviewed. */
    uint64_t queued_bytes; /* An upper bound on the contents of the send buffer. */
    uint32_t locks;        /* The buffers that the kernel may not resize, as for SO_BUF_LOCK. */
    bool has_read;         /* The socket was read since the last tick. */
    bool has_shrunk;       /* The other end may know a larger window than the buffer has. */
    bool has_send_grown;   /* The last write has raised SOCKET_CHARGE_SEND. */
};

/** Give the connections of the listener @fd a small receive buffer, and limit their backlog. */
void socket_memory_prepare_listener(const struct io *io, int fd);

/** Charge @account for the connected socket @fd. The caller must call socket_memory_close before it
 * closes @fd. */
void socket_memory_open(struct socket_memory *memory, struct io *io, int fd, uint64_t account);

/** Like socket_memory_open for a socket that is shut down, so that its buffers cannot grow. */
void socket_memory_open_ended(struct socket_memory *memory,
                              struct io *io,
                              int fd,
                              uint64_t account);

/** Release all charges. Further calls with @memory do nothing. */
void socket_memory_close(struct socket_memory *memory);

/** Move all charges to @account. */
void socket_memory_set_account(struct socket_memory *memory, uint64_t account);

/** Charge for the @bytes that the socket's TLS session has now. The total includes them already. */
void socket_memory_set_tls_bytes(struct socket_memory *memory, uint64_t bytes);

/** Record that @bytes were read, and enlarge the receive buffer if it slows the sender down. */
void socket_memory_after_read(struct socket_memory *memory, size_t bytes);

/** Charge for a write of up to @bytes. If they exceed the share, make the kernel accept fewer. */
void socket_memory_before_write(struct socket_memory *memory, size_t bytes);

/** Release what the write did not need, if send buffers are a burden. Otherwise a tick does. */
void socket_memory_after_write(struct socket_memory *memory);

/** Release the charge for what has been sent, and shrink the receive buffer if others need its
 * memory. Call this a few times per second. */
void socket_memory_tick(struct socket_memory *memory);

/** Return the sum of the charges. */
uint64_t socket_memory_bytes(struct socket_memory *memory);

/** Return whether the kernel would keep output of the TCP socket @fd after a close, because the
 * other end has not acknowledged it. */
bool socket_has_output(int fd);

/** Make the close of @fd reset the connection, which frees its buffers at once. */
void socket_reset_on_close(int fd);
