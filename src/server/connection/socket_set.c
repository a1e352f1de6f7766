/* SPDX-License-Identifier: Apache-2.0 */
#include "server/connection/socket_set.h"

#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/time_units.h"
#include "io/process.h"
#include "node/service/client_memory.h"
#include "server/connection/channel_limits.h"

/* Closing sockets leave this many descriptors for new clients. */
enum { SPARE_FILES = 64 };

#define STALL_NS (CHANNEL_FRAME_MS * NS_PER_MS)

struct kept_socket {
    struct socket_memory memory;
    struct list_node link;
    uint64_t deadline_ns; /* When a closing socket is reset, unless its client reads more. */
};

void socket_set_init(struct socket_set *set, struct io *io, uint32_t files_reserved)
{
    *set = (struct socket_set){.io = io,
                               .files_reserved = files_reserved + SPARE_FILES,
                               .lock = PTHREAD_MUTEX_INITIALIZER};
}

/* -- Closing sockets -- */

static void close_kept(struct socket_set *set, struct kept_socket *kept)
{
    list_remove(&kept->link);
    set->closing_bytes -= socket_memory_bytes(&kept->memory);
    socket_memory_close(&kept->memory);
    (void)close(kept->memory.fd);
    io_free(set->io, kept);
}

static void discard_kept(struct socket_set *set, struct kept_socket *kept)
{
    if (socket_has_output(kept->memory.fd)) {
        socket_reset_on_close(kept->memory.fd);
    }
    close_kept(set, kept);
}

static void limit_closing(struct socket_set *set)
{
    LIST_FOREACH (link, &set->closing) {
        if (!client_memory_exceeds_joint_share(set->io, set->closing_bytes) &&
            !process_lacks_files(set->files_reserved)) {
            return;
        }
        discard_kept(set, container_of(link, struct kept_socket, link));
    }
}

static void tick_closing(struct socket_set *set, struct kept_socket *kept, uint64_t now_ns)
{
    uint64_t before = socket_memory_bytes(&kept->memory);
    socket_memory_tick(&kept->memory);
    uint64_t bytes = socket_memory_bytes(&kept->memory);

    set->closing_bytes = set->closing_bytes - before + bytes;
    if (bytes < before) {
        kept->deadline_ns = now_ns + STALL_NS;
    }
    if (now_ns >= kept->deadline_ns || !socket_has_output(kept->memory.fd)) {
        discard_kept(set, kept);
    }
}

void socket_set_linger(struct socket_set *set, int fd, uint64_t account)
{
    /* As after a close, further input resets the connection. */
    if (shutdown(fd, SHUT_RDWR) != 0 || !socket_has_output(fd)) {
        return;
    }
    struct kept_socket *kept = io_alloc(set->io, sizeof *kept, alignof(struct kept_socket));
    int copy = kept ? fcntl(fd, F_DUPFD_CLOEXEC, 0) : -1;
    if (copy < 0) {
        socket_reset_on_close(fd);
        io_free(set->io, kept);
        return;
    }
    socket_memory_open_ended(&kept->memory, set->io, copy, account);
    kept->deadline_ns = io_now_mono_ns(set->io) + STALL_NS;

    (void)pthread_mutex_lock(&set->lock);
    limit_closing(set);
    list_push_back(&set->closing, &kept->link);
    set->closing_bytes += socket_memory_bytes(&kept->memory);
    (void)pthread_mutex_unlock(&set->lock);
}

void socket_set_deinit(struct socket_set *set)
{
    ASSERT(list_is_empty(&set->open));

    LIST_FOREACH (link, &set->closing) {
        close_kept(set, container_of(link, struct kept_socket, link));
    }
    (void)pthread_mutex_destroy(&set->lock);
}

/* -- Open sockets -- */

struct socket_memory *socket_set_add(struct socket_set *set,
                                     int fd,
                                     const struct socket_address *remote)
{
    struct kept_socket *kept = io_alloc(set->io, sizeof *kept, alignof(struct kept_socket));
    if (!kept) {
        return nullptr;
    }
    char address[ACCOUNT_NAME_BYTES_MAX];
    socket_address_text(remote, address, sizeof address);
    char *colon = strrchr(address, ':');
    if (colon) {
        *colon = '\0';
    }
    const struct bytes host = bytes_of_text(address);
    socket_memory_open(&kept->memory, set->io, fd, account_of_host(host));
    budget_name_account(set->io, kept->memory.account, host);

    (void)pthread_mutex_lock(&set->lock);
    list_push_back(&set->open, &kept->link);
    (void)pthread_mutex_unlock(&set->lock);
    return &kept->memory;
}

void socket_set_remove(struct socket_set *set, struct socket_memory *memory)
{
    if (!memory) {
        return;
    }
    struct kept_socket *kept = container_of(memory, struct kept_socket, memory);

    (void)pthread_mutex_lock(&set->lock);
    list_remove(&kept->link);
    (void)pthread_mutex_unlock(&set->lock);
    socket_set_linger(set, memory->fd, memory->account);
    socket_memory_close(memory);
    io_free(set->io, kept);
}

void socket_set_tick(struct socket_set *set)
{
    uint64_t now_ns = io_now_mono_ns(set->io);

    (void)pthread_mutex_lock(&set->lock);
    LIST_FOREACH (link, &set->open) {
        socket_memory_tick(&container_of(link, struct kept_socket, link)->memory);
    }
    LIST_FOREACH (link, &set->closing) {
        tick_closing(set, container_of(link, struct kept_socket, link), now_ns);
    }
    limit_closing(set);
    (void)pthread_mutex_unlock(&set->lock);
}
