/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A queue in which HTTP requests wait for something scarce, such as a handler or a worker.
 *
 * Accounts take turns: whenever a request is admitted or leaves, the other requests of its account
 * move to the end. A request that cannot be admitted does not hold up those behind it. So one
 * account's burst delays another account by one request, and not by the whole burst.
 *
 * Threads: any. A request waits on its own thread.
 */
#pragma once

#include <pthread.h>

#include "base/list.h"
#include "protocol/http/route.h"

/* How long a request waits for its turn, unless it has a time limit of its own. */
enum { HTTP_QUEUE_WAIT_MS = 30000 };

/* To initialize a queue, initialize `lock` and zero the other fields. */
struct http_queue {
    pthread_mutex_t lock; /* Guards the queue and its tickets. */
    struct list waiting;
    struct list admitted;
    size_t admitted_count;
};

/* A request's place in a queue. Set the first two fields, and zero the rest. */
struct http_ticket {
    const struct http_request *request;
    /** Take what @ticket waits for, or return false. Runs on any thread, with the lock held. */
    bool (*try_admit)(struct http_queue *queue, struct http_ticket *ticket);

    struct list_node link;
    bool is_admitted;
    pthread_cond_t wakeup;
};

/** Wait until @ticket is admitted; the caller must then call http_queue_leave. Return false after
 * @timeout_ms, or once the client has gone. */
[[nodiscard]] bool http_queue_enter(struct http_queue *queue,
                                    struct http_ticket *ticket,
                                    uint64_t timeout_ms);

/** Give up the place of @ticket, if it has one. The ticket can then be used again. */
void http_queue_leave(struct http_queue *queue, struct http_ticket *ticket);

/** Return the number of admitted tickets that have the account of @ticket. The caller must hold the
 * lock. */
size_t http_queue_account_count(const struct http_queue *queue, const struct http_ticket *ticket);
