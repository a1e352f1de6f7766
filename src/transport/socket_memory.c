/* SPDX-License-Identifier: Apache-2.0 */
#include "transport/socket_memory.h"

#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>

#include "base/assert.h"

enum { SEND_LOCK = 1, RECEIVE_LOCK = 2 };

/* The parts of the base charge. The structures are the socket, its file and its epoll entry. */
#define STRUCTURE_BYTES     ((uint64_t)(4 * KIB))
#define FIRST_SEND_BYTES    ((uint64_t)(4 * KIB))
#define FIRST_RECEIVE_BYTES ((uint64_t)(16 * KIB))

static_assert(STRUCTURE_BYTES + FIRST_SEND_BYTES + FIRST_RECEIVE_BYTES == SOCKET_MEMORY_BYTES_MIN,
              "the base charge has three parts");

/* The kernel's largest packet, by which it may exceed the size of a buffer, and what it adds to the
 * data of each packet. */
#define PACKET_BYTES          ((uint64_t)(64 * KIB))
#define PACKET_OVERHEAD_BYTES ((uint64_t)(1 * KIB))

/* A receive buffer does not shrink below this size. A sender that has seen a large window would
 * wait for a timer before each packet. */
#define SHRUNK_BYTES_MIN (2 * PACKET_BYTES)

/* A connection to another node may always have buffers of this size, whatever clients hold. */
#define PEER_BUFFER_BYTES_MIN (6 * PACKET_BYTES)

/* The window holds the data of this many round trips, so that it stays ahead of a sender that
 * doubles its rate in each. The measurement and the new window each take one to arrive. */
enum { WINDOW_ROUND_TRIPS = 8 };

/* Each write counts as queued until the buffer is measured. While memory is plentiful, a socket is
 * charged this much ahead, so that small writes rarely need that system call. */
#define SEND_AHEAD_BYTES ((uint64_t)(64 * KIB))

/* One send buffer may take this part of what its account may take. */
enum { SEND_SHARE = 8 };

static const enum memory_use socket_uses[SOCKET_CHARGE_COUNT] = {
    [SOCKET_CHARGE_BASE] = MEMORY_SESSIONS,
    [SOCKET_CHARGE_RECEIVE] = MEMORY_RECEIVE_BUFFERS,
    [SOCKET_CHARGE_SEND] = MEMORY_SEND_BUFFERS,
    [SOCKET_CHARGE_TLS] = MEMORY_SESSIONS,
};

/* -- The kernel -- */

struct kernel_buffers {
    uint64_t receive_bytes_max;
    uint64_t received_bytes;
    uint64_t queued_bytes;
};

/* Return zeros if the kernel does not tell, as under an emulator. */
static struct kernel_buffers measure_buffers(int fd)
{
    uint32_t values[SK_MEMINFO_VARS] = {0};

    (void)getsockopt(fd, SOL_SOCKET, SO_MEMINFO, values, &(socklen_t){sizeof values});
    /* TCP counts its output in the first field, and a Unix socket in the second. */
    uint32_t queued_bytes = MAX(values[SK_MEMINFO_WMEM_QUEUED], values[SK_MEMINFO_WMEM_ALLOC]);
    return (struct kernel_buffers){.receive_bytes_max = values[SK_MEMINFO_RCVBUF],
                                   .received_bytes = values[SK_MEMINFO_RMEM_ALLOC],
                                   .queued_bytes = queued_bytes};
}

static bool set_option(int fd, int level, int name, uint64_t value)
{
    const int number = (int)MIN(value, INT32_MAX);

    return setsockopt(fd, level, name, &number, sizeof number) == 0;
}

static uint64_t get_option(int fd, int name)
{
    int number = 0;

    (void)getsockopt(fd, SOL_SOCKET, name, &number, &(socklen_t){sizeof number});
    return (uint64_t)number;
}

static bool is_tcp_socket(int fd)
{
    return get_option(fd, SO_DOMAIN) != AF_UNIX;
}

/* Return false if the kernel is too old. */
static bool set_locks(struct socket_memory *memory, uint32_t locks)
{
    if (!set_option(memory->fd, SOL_SOCKET, SO_BUF_LOCK, locks)) {
        return false;
    }
    memory->locks = locks;
    return true;
}

/* Lock the buffer that @lock names at @bytes, or at the system's maximum if that is less. */
static void lock_buffer(struct socket_memory *memory, uint32_t lock, uint64_t bytes)
{
    /* The kernel doubles the value. */
    (void)set_option(memory->fd, SOL_SOCKET, lock == SEND_LOCK ? SO_SNDBUF : SO_RCVBUF, bytes / 2);
    memory->locks |= lock;
}

bool socket_has_output(int fd)
{
    return measure_buffers(fd).queued_bytes > 0 && is_tcp_socket(fd);
}

void socket_reset_on_close(int fd)
{
    const struct linger reset = {.l_onoff = 1};

    (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
}

/* -- Charges -- */

static void set_charge(struct socket_memory *memory, enum socket_charge charge, uint64_t bytes)
{
    int64_t change = (int64_t)bytes - (int64_t)memory->charges[charge];
    if (change == 0) {
        return;
    }
    memory->charges[charge] = bytes;
    budget_charge(memory->io, memory->account, socket_uses[charge], change);
    if (charge != SOCKET_CHARGE_TLS) {
        budget_count_external(memory->io, MEMORY_EXTERNAL_SOCKETS, change);
    }
}

/* Take the lock of @memory. Return false instead if there is nothing to do for its socket. */
static bool lock_if_open(struct socket_memory *memory)
{
    if (!memory->io) {
        return false;
    }
    (void)pthread_mutex_lock(&memory->lock);
    return true;
}

/* -- The receive buffer -- */

static uint64_t receive_part_bytes(const struct io *io)
{
    return budget_fraction(io, FRACTION_RECEIVE_BUFFERS);
}

static uint64_t receive_part_free_bytes(struct io *io)
{
    uint64_t part = receive_part_bytes(io);
    uint64_t used = budget_read(io).uses[MEMORY_RECEIVE_BUFFERS];

    return part - MIN(used, part);
}

/* Return the size that the receive buffer may have. It must leave its account as much as it takes,
 * so that an account's busy sockets end up with equal buffers. */
static uint64_t receive_limit(const struct socket_memory *memory)
{
    struct io *io = memory->io;
    uint64_t held = budget_held(io, memory->account, MEMORY_RECEIVE_BUFFERS);
    uint64_t allowance = budget_allowance(held, receive_part_free_bytes(io));
    uint64_t available = budget_available(io, memory->account, MEMORY_RECEIVE_BUFFERS);
    uint64_t limit = (memory->buffer_bytes + MIN(allowance, available)) / 2;

    return memory->is_for_peer ? MAX(limit, PEER_BUFFER_BYTES_MIN) : limit;
}

static void charge_receive_buffer(struct socket_memory *memory)
{
    const struct kernel_buffers buffers = measure_buffers(memory->fd);
    uint64_t bytes = buffers.receive_bytes_max + (memory->has_shrunk ? PACKET_BYTES : 0);

    bytes = MAX(bytes, buffers.received_bytes); /* Shrinking discards nothing. */
    memory->buffer_bytes = buffers.receive_bytes_max;
    set_charge(memory, SOCKET_CHARGE_RECEIVE, bytes - MIN(memory->first_buffer_bytes, bytes));
}

/* Shrink the receive buffer if it is larger than @limit. */
static void limit_receive_buffer(struct socket_memory *memory, uint64_t limit)
{
    uint64_t bytes = MAX(limit, SHRUNK_BYTES_MIN);

    if (memory->buffer_bytes > bytes) {
        lock_buffer(memory, RECEIVE_LOCK, bytes);
        memory->has_shrunk = true;
        charge_receive_buffer(memory);
        memory->window_bytes = memory->buffer_bytes / 2;
    }
}

/* Enlarge the locked receive buffer so that it holds @window_bytes of data. SO_RCVBUF stops at
 * net.core.rmem_max, which is usually 208 KiB. But the kernel also enlarges an unlocked buffer to
 * fit its low-water mark, up to half of the maximum in net.ipv4.tcp_rmem. */
static void grow_receive_buffer(struct socket_memory *memory, uint64_t window_bytes)
{
    memory->window_bytes = window_bytes;
    if (!set_locks(memory, memory->locks & SEND_LOCK)) {
        lock_buffer(memory, RECEIVE_LOCK, 2 * window_bytes);
        return;
    }
    (void)set_option(memory->fd, SOL_SOCKET, SO_RCVLOWAT, window_bytes);
    bool fits = get_option(memory->fd, SO_RCVLOWAT) == window_bytes;
    (void)set_option(memory->fd, SOL_SOCKET, SO_RCVLOWAT, 1);

    /* Otherwise the buffer stays unlocked, because only the kernel can add the other half. */
    if (fits) {
        (void)set_locks(memory, memory->locks | RECEIVE_LOCK);
    }
}

/* Return the window that would not slow down the sender of @fd. */
static uint64_t wanted_window_bytes(int fd)
{
    struct tcp_info info = {0};

    (void)getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){sizeof info});
    return (uint64_t)info.tcpi_rcv_space * WINDOW_ROUND_TRIPS;
}

static void review_receive_buffer(struct socket_memory *memory)
{
    if ((memory->locks & RECEIVE_LOCK) != 0) {
        uint64_t worthwhile = memory->window_bytes + (memory->window_bytes / 4);
        uint64_t wanted = wanted_window_bytes(memory->fd);
        if (wanted < worthwhile) {
            return;
        }
        /* A buffer is about twice its window, and should not have to shrink again at once. */
        uint64_t allowed = receive_limit(memory) / 3;
        if (allowed < worthwhile) {
            return;
        }
        grow_receive_buffer(memory, MIN(wanted, allowed));
    }
    charge_receive_buffer(memory);
    limit_receive_buffer(memory, receive_limit(memory));
}

static void tick_receive_buffer(struct socket_memory *memory)
{
    struct io *io = memory->io;
    uint64_t charged = memory->first_buffer_bytes + memory->charges[SOCKET_CHARGE_RECEIVE];
    bool is_overfull = charged > memory->buffer_bytes + PACKET_BYTES;

    if (is_overfull || (memory->locks & RECEIVE_LOCK) == 0) {
        charge_receive_buffer(memory);
    }
    if (memory->buffer_bytes > SHRUNK_BYTES_MIN) {
        bool is_contended = receive_part_free_bytes(io) < receive_part_bytes(io) / 2;
        limit_receive_buffer(memory, is_contended && !memory->has_read ? 0 : receive_limit(memory));
    }
    memory->has_read = false;
    memory->read_bytes /= 2; /* A trickle of requests must not add up to a reason to grow. */
}

void socket_memory_after_read(struct socket_memory *memory, size_t bytes)
{
    if (bytes == 0 || memory->first_buffer_bytes == 0 || !lock_if_open(memory)) {
        return;
    }
    memory->has_read = true;
    memory->read_bytes += bytes;
    if (memory->read_bytes >= MAX(memory->window_bytes / 4, FIRST_RECEIVE_BYTES / 2)) {
        memory->read_bytes = 0;
        review_receive_buffer(memory);
    }
    (void)pthread_mutex_unlock(&memory->lock);
}

/* -- The send buffer -- */

static uint64_t charged_send_bytes(const struct socket_memory *memory)
{
    return FIRST_SEND_BYTES + memory->charges[SOCKET_CHARGE_SEND];
}

static void charge_send_buffer(struct socket_memory *memory, uint64_t bytes)
{
    set_charge(memory, SOCKET_CHARGE_SEND, bytes - MIN(FIRST_SEND_BYTES, bytes));
}

static void settle_send_buffer(struct socket_memory *memory)
{
    memory->queued_bytes = measure_buffers(memory->fd).queued_bytes;
    charge_send_buffer(memory, memory->queued_bytes);
}

static uint64_t send_limit(const struct socket_memory *memory)
{
    uint64_t available = budget_available(memory->io, memory->account, MEMORY_SEND_BUFFERS);
    uint64_t limit = (charged_send_bytes(memory) + available) / SEND_SHARE;

    if (memory->send_bytes_max > 0) {
        return MIN(limit, memory->send_bytes_max);
    }
    return memory->is_for_peer ? MAX(limit, PEER_BUFFER_BYTES_MIN) : limit;
}

/* Ask for the memory to add @bytes to the send buffer, which has just been measured. */
static void grow_send_buffer(struct socket_memory *memory, uint64_t bytes)
{
    uint64_t needed = memory->queued_bytes + bytes;
    uint64_t limit = send_limit(memory);

    if (needed > limit) {
        lock_buffer(memory, SEND_LOCK, limit);
        uint64_t accepted = MAX(memory->queued_bytes, limit) + PACKET_BYTES;
        needed = MIN(needed, accepted);
    } else if ((memory->locks & SEND_LOCK) != 0) {
        lock_buffer(memory, SEND_LOCK, limit);
        (void)set_locks(memory, memory->locks & RECEIVE_LOCK);
    }
    charge_send_buffer(memory, needed);
    memory->has_send_grown = true;
}

static bool are_sends_a_burden(struct io *io, uint64_t added_bytes)
{
    uint64_t bytes = budget_read(io).uses[MEMORY_SEND_BUFFERS] + added_bytes;

    return bytes > budget_fraction(io, FRACTION_UNSETTLED_SENDS);
}

static void charge_ahead(struct socket_memory *memory)
{
    bool is_needed = charged_send_bytes(memory) < SEND_AHEAD_BYTES;

    if (is_needed && (memory->locks & SEND_LOCK) == 0 &&
        !are_sends_a_burden(memory->io, SEND_AHEAD_BYTES) &&
        SEND_AHEAD_BYTES <= send_limit(memory)) {
        charge_send_buffer(memory, SEND_AHEAD_BYTES);
    }
}

void socket_memory_before_write(struct socket_memory *memory, size_t bytes)
{
    if (!lock_if_open(memory)) {
        return;
    }
    uint64_t added = bytes + (PACKET_OVERHEAD_BYTES * (1 + (bytes / PACKET_BYTES)));

    if (memory->queued_bytes + added > charged_send_bytes(memory)) {
        memory->queued_bytes = measure_buffers(memory->fd).queued_bytes;
        charge_ahead(memory);
    }
    if (memory->queued_bytes + added > charged_send_bytes(memory)) {
        grow_send_buffer(memory, added);
    }
    memory->queued_bytes += added;
    (void)pthread_mutex_unlock(&memory->lock);
}

void socket_memory_after_write(struct socket_memory *memory)
{
    if (!lock_if_open(memory)) {
        return;
    }
    if (memory->has_send_grown && are_sends_a_burden(memory->io, 0)) {
        settle_send_buffer(memory);
    }
    memory->has_send_grown = false;
    (void)pthread_mutex_unlock(&memory->lock);
}

/* -- The socket -- */

void socket_memory_prepare_listener(const struct io *io, int fd)
{
    if (budget_limit(io) == BUDGET_UNLIMITED || !is_tcp_socket(fd)) {
        return;
    }
    /* The buffer must end up unlocked. Otherwise its connections would negotiate a window scale
     * with which they could never grow. */
    if (measure_buffers(fd).receive_bytes_max > 0 && set_option(fd, SOL_SOCKET, SO_BUF_LOCK, 0)) {
        (void)set_option(fd, SOL_SOCKET, SO_RCVBUF, FIRST_RECEIVE_BYTES / 2);
        (void)set_option(fd, SOL_SOCKET, SO_BUF_LOCK, 0);
    }
    uint64_t buffer_bytes = get_option(fd, SO_RCVBUF);
    uint64_t backlog =
        budget_fraction(io, FRACTION_BACKLOG) / MAX(buffer_bytes, FIRST_RECEIVE_BYTES);
    (void)listen(fd, (int)MIN(backlog, SOMAXCONN));
}

void socket_memory_open(struct socket_memory *memory, struct io *io, int fd, uint64_t account)
{
    *memory =
        (struct socket_memory){.fd = fd, .account = account, .lock = PTHREAD_MUTEX_INITIALIZER};
    if (budget_limit(io) == BUDGET_UNLIMITED) {
        return;
    }
    memory->io = io;
    /* The input of a Unix socket is the memory of its sender. */
    if (is_tcp_socket(fd)) {
        (void)set_locks(memory, RECEIVE_LOCK);
        (void)set_option(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, budget_fraction(io, FRACTION_UNSENT));
        memory->buffer_bytes = measure_buffers(fd).receive_bytes_max;
        memory->first_buffer_bytes = memory->buffer_bytes;
        memory->window_bytes = memory->buffer_bytes / 2;
    }
    set_charge(memory, SOCKET_CHARGE_BASE,
               STRUCTURE_BYTES + FIRST_SEND_BYTES + memory->first_buffer_bytes);
}

void socket_memory_open_ended(struct socket_memory *memory, struct io *io, int fd, uint64_t account)
{
    uint64_t received_bytes = measure_buffers(fd).received_bytes;

    *memory = (struct socket_memory){.io = io,
                                     .fd = fd,
                                     .account = account,
                                     .lock = PTHREAD_MUTEX_INITIALIZER};
    set_charge(memory, SOCKET_CHARGE_BASE, STRUCTURE_BYTES + FIRST_SEND_BYTES + received_bytes);
    settle_send_buffer(memory);
}

void socket_memory_close(struct socket_memory *memory)
{
    for (enum socket_charge charge = 0; charge < SOCKET_CHARGE_COUNT; charge++) {
        set_charge(memory, charge, 0);
    }
    memory->io = nullptr;
}

void socket_memory_set_account(struct socket_memory *memory, uint64_t account)
{
    if (!lock_if_open(memory)) {
        return;
    }
    for (enum socket_charge charge = 0; charge < SOCKET_CHARGE_COUNT; charge++) {
        int64_t bytes = (int64_t)memory->charges[charge];
        budget_charge(memory->io, account, socket_uses[charge], bytes);
        budget_charge(memory->io, memory->account, socket_uses[charge], -bytes);
    }
    memory->account = account;
    (void)pthread_mutex_unlock(&memory->lock);
}

void socket_memory_set_tls_bytes(struct socket_memory *memory, uint64_t bytes)
{
    if (lock_if_open(memory)) {
        set_charge(memory, SOCKET_CHARGE_TLS, bytes);
        (void)pthread_mutex_unlock(&memory->lock);
    }
}

void socket_memory_tick(struct socket_memory *memory)
{
    if (!lock_if_open(memory)) {
        return;
    }
    if (memory->charges[SOCKET_CHARGE_SEND] > 0) {
        settle_send_buffer(memory);
    }
    if (memory->first_buffer_bytes > 0) {
        tick_receive_buffer(memory);
    }
    (void)pthread_mutex_unlock(&memory->lock);
}

uint64_t socket_memory_bytes(struct socket_memory *memory)
{
    uint64_t bytes = 0;

    if (lock_if_open(memory)) {
        for (enum socket_charge charge = 0; charge < SOCKET_CHARGE_COUNT; charge++) {
            bytes += memory->charges[charge];
        }
        (void)pthread_mutex_unlock(&memory->lock);
    }
    return bytes;
}
