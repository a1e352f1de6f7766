/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets the system call that waits also return the events of an epoll descriptor.
 *
 * A loop that only watches such a descriptor (io_loop_watch) wakes its thread, which must then call
 * epoll_wait. A loop that collects its events puts them into a batch instead, and the descriptor's
 * owner takes them from there. Collecting is only a shortcut: if the kernel cannot do it, the batch
 * stays empty, and epoll_batch_take calls epoll_wait.
 *
 * The data of each of the owner's events must be a pointer.
 *
 * Invariants:
 *   IO-13  An edge-triggered event is never lost: the loop does not sleep while a watched
 *          descriptor has collected events.
 *
 * Threads: the loop's thread only. Another thread that waits on the descriptor while the loop
 * collects can take the loop's wake-up.
 */
#pragma once

#include <stdint.h>
#include <sys/epoll.h>

struct io_loop;

enum { EPOLL_BATCH_EVENTS_MAX = 256 };

struct epoll_batch {
    uint32_t count;
    bool is_current; /* The last wait collected the events, so the kernel has no others. */
    struct epoll_event events[EPOLL_BATCH_EVENTS_MAX];
    /* io_uring stores events here at any time, and the loop moves them to `events` later. Unused
     * entries are zero. */
    struct epoll_event incoming[EPOLL_BATCH_EVENTS_MAX];
};

/** Collect the events of the descriptor that @loop watches as @index into @batch. NULL ends that,
 * and may leave events in the batch. End it before freeing the batch or the loop. */
void io_loop_collect(struct io_loop *loop, uint32_t index, struct epoll_batch *batch);

/** Store the new events of the epoll descriptor @fd, whose batch is @batch, in the
 * EPOLL_BATCH_EVENTS_MAX entries of @ret_events. Return their number. Does not block. */
uint32_t epoll_batch_take(struct epoll_batch *batch, int fd, struct epoll_event *ret_events);

/** Return whether @event is the owner's. A loop may add its own to the descriptor while it
 * collects, which epoll_batch_take leaves out. */
bool epoll_event_has_pointer(const struct epoll_event *event);

/** Drop the events that point to @data. Call this after EPOLL_CTL_DEL, before freeing @data. */
void epoll_batch_forget(struct epoll_batch *batch, const void *data);
