/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A struct socket_attempt is reference-counted. The connecting thread and the stream_dialer that
 * awaits the result each hold a reference.
 */
#include "transport/socket_dial.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "io/system.h"
#include "transport/address.h"
#include "transport/socket_address.h"

/* How often a thread that is connecting a socket checks whether the attempt was canceled. */
#define CANCEL_CHECK_MS 50

struct socket_attempt {
    char url[sizeof((struct address *)0)->urls[0]];
    pthread_mutex_t lock; /* Also held during the dialer's callbacks. */
    /* The dialer that awaits this connection attempt; NULL once it has the result or is closed. */
    struct stream_dialer *dialer;
    uint32_t ref_count;
};

/* Drop a reference to @attempt and release its lock, which the caller holds. */
static void attempt_release(struct socket_attempt *attempt)
{
    ASSERT(attempt->ref_count > 0);

    attempt->ref_count--;
    bool is_last = attempt->ref_count == 0;
    (void)pthread_mutex_unlock(&attempt->lock);
    if (is_last) {
        (void)pthread_mutex_destroy(&attempt->lock);
        free(attempt);
    }
}

static bool attempt_is_wanted(struct socket_attempt *attempt)
{
    (void)pthread_mutex_lock(&attempt->lock);
    bool is_wanted = attempt->dialer != nullptr;
    (void)pthread_mutex_unlock(&attempt->lock);
    return is_wanted;
}

/* Report the result to the dialer, under the lock. Return false if it is no longer waiting. */
static bool attempt_notify(struct socket_attempt *attempt, int error, int fd)
{
    struct stream_dialer *dialer = attempt->dialer;
    struct stream_socket socket = {.ops = error == 0 ? &socket_stream_ops : nullptr, .fd = fd};
    ASSERT((error == 0) == (fd >= 0));

    attempt->dialer = nullptr;
    if (dialer) {
        dialer->on_dialed(dialer->ctx, error, socket);
    }
    return dialer != nullptr;
}

/* -- The thread -- */

/* Return whether @fd connected to itself. This happens when no process listens on the port and the
 * kernel picks it as the source port. */
static bool socket_is_self_connected(int fd)
{
    struct socket_address here = {.bytes = sizeof here.storage};
    struct socket_address there = {.bytes = sizeof there.storage};

    return getsockname(fd, (struct sockaddr *)&here.storage, &here.bytes) == 0 &&
           getpeername(fd, (struct sockaddr *)&there.storage, &there.bytes) == 0 &&
           here.storage.ss_family != AF_UNIX && here.bytes == there.bytes &&
           memcmp(&here.storage, &there.storage, here.bytes) == 0;
}

/* Wait until @fd is connected. Return 0 or an errno value. */
static int socket_await(struct socket_attempt *attempt, int fd)
{
    struct pollfd wait = {.fd = fd, .events = POLLOUT};
    int error = 0;
    socklen_t bytes = sizeof error;

    while (poll(&wait, 1, CANCEL_CHECK_MS) <= 0) {
        if (!attempt_is_wanted(attempt)) {
            return ECANCELED;
        }
    }
    return getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &bytes) == 0 ? error : errno;
}

/* Connect @fd to @address. Return 0 or an errno value. */
static int socket_connect(struct socket_attempt *attempt,
                          int fd,
                          const struct socket_address *address)
{
    const struct sockaddr *name = (const struct sockaddr *)&address->storage;
    int error = 0;

    while (connect(fd, name, address->bytes) != 0) {
        error = errno;
        if (error == EINPROGRESS || error == EINTR) {
            error = socket_await(attempt, fd);
            break;
        }
        if (error != EAGAIN || !attempt_is_wanted(attempt)) {
            return error;
        }
        (void)poll(nullptr, 0, 1); /* Unix socket backlog is full; retry in 1 ms. */
        error = 0;
    }
    return error == 0 && socket_is_self_connected(fd) ? ECONNREFUSED : error;
}

/* Try the resolved addresses in order. Return 0 or the last error. */
static int attempt_connect(struct socket_attempt *attempt, int *ret_fd)
{
    struct socket_addresses found;
    int error = socket_addresses_resolve(attempt->url, &found);
    ASSERT(error != 0 || found.count > 0);

    (void)pthread_mutex_lock(&attempt->lock);
    if (attempt->dialer) {
        attempt->dialer->on_resolved(attempt->dialer->ctx);
    }
    (void)pthread_mutex_unlock(&attempt->lock);
    for (uint32_t i = 0; i < found.count; i++) {
        int fd = socket_create(&found.addresses[i]);
        error = fd >= 0 ? socket_connect(attempt, fd, &found.addresses[i]) : errno;
        if (error == 0) {
            *ret_fd = fd;
            return 0;
        }
        if (fd >= 0) {
            (void)close(fd);
        }
    }
    return error;
}

static void *attempt_run(void *arg)
{
    struct socket_attempt *attempt = arg;
    int fd = -1;
    int error = attempt_connect(attempt, &fd);

    (void)pthread_mutex_lock(&attempt->lock);
    if (!attempt_notify(attempt, error, fd) && fd >= 0) {
        (void)close(fd);
    }
    attempt_release(attempt);
    return nullptr;
}

/* -- Backend operations -- */

enum pyr_err socket_dial(struct stream_dialer *dialer, const char *url)
{
    pthread_t thread;
    /* Use calloc instead of io_alloc: the struct io may be destroyed before name resolution
     * returns. */
    struct socket_attempt *attempt = calloc(1, sizeof *attempt);
    if (!attempt) {
        return PYR_ERR_NO_MEMORY;
    }
    (void)snprintf(attempt->url, sizeof attempt->url, "%s", url);
    (void)pthread_mutex_init(&attempt->lock, nullptr);
    attempt->dialer = dialer;
    attempt->ref_count = 2;
    dialer->attempt = attempt;
    int error = kernel_thread_start(&thread, "pyr-dial", attempt_run, attempt);
    if (error != 0) {
        attempt->ref_count = 1;
        return PYR_ERR_NO_MEMORY; /* socket_dial_close frees the attempt. */
    }
    error = pthread_detach(thread);
    ASSERT(error == 0);
    return PYR_OK;
}

void socket_dial_abort(struct stream_dialer *dialer)
{
    struct socket_attempt *attempt = dialer->attempt;

    if (attempt) {
        (void)pthread_mutex_lock(&attempt->lock);
        (void)attempt_notify(attempt, ECANCELED, -1);
        (void)pthread_mutex_unlock(&attempt->lock);
    }
}

void socket_dial_close(struct stream_dialer *dialer)
{
    struct socket_attempt *attempt = dialer->attempt;

    if (attempt) {
        (void)pthread_mutex_lock(&attempt->lock);
        ASSERT(!attempt->dialer || attempt->dialer == dialer);
        attempt->dialer = nullptr;
        dialer->attempt = nullptr;
        attempt_release(attempt);
    }
}
