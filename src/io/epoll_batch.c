/* SPDX-License-Identifier: Apache-2.0 */
#include "io/epoll_batch.h"

#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "io/loop.h"

bool epoll_event_has_pointer(const struct epoll_event *event)
{
    return event->data.u64 >= LOOP_EVENT_TAGS;
}

uint32_t epoll_batch_take(struct epoll_batch *batch, int fd, struct epoll_event *ret_events)
{
    uint32_t count = batch->count;
    bool is_current = count > 0 && batch->is_current;

    memcpy(ret_events, batch->events, count * sizeof *ret_events);
    batch->count = 0;
    /* Taking only the older events would split the requests of one WAL write into two. */
    if (!is_current && count < EPOLL_BATCH_EVENTS_MAX) {
        int added = epoll_wait(fd, ret_events + count, (int)(EPOLL_BATCH_EVENTS_MAX - count), 0);
        ASSERT(added >= 0 || errno == EINTR);
        count += added > 0 ? (uint32_t)added : 0;
    }

    uint32_t kept = 0;
    for (uint32_t index = 0; index < count; index++) {
        if (epoll_event_has_pointer(&ret_events[index])) {
            ret_events[kept++] = ret_events[index];
        }
    }
    return kept;
}

void epoll_batch_forget(struct epoll_batch *batch, const void *data)
{
    for (uint32_t index = 0; index < EPOLL_BATCH_EVENTS_MAX; index++) {
        if (batch->events[index].data.ptr == data) {
            batch->events[index].data.u64 = LOOP_EVENT_IGNORED;
        }
        if (batch->incoming[index].data.ptr == data) {
            batch->incoming[index].data.u64 = LOOP_EVENT_IGNORED;
        }
    }
}
