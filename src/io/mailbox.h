/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bounded queue from many threads into one event loop.
 *
 * An item is an opaque pointer whose ownership passes from the sender to receive(). A full mailbox
 * rejects the post (backpressure); nothing is dropped. Items are stored in a base/mpsc_queue. A
 * post sets the event loop's `has_mail` flag (io/loop.h) and wakes the loop.
 *
 * Invariants:
 *   IO-7  Each item posted to a mailbox (a queue between threads) is received exactly once, and one
 *         sender's items arrive in order.
 *   IO-8  A mailbox never holds more items than its capacity.
 *
 * Threads: any thread may call io_mailbox_post(); everything else runs on the loop's owner.
 */
#pragma once

#include "base/list.h"
#include "base/mpsc_queue.h"
#include "io/io.h"

struct io_mailbox {
    struct mpsc_queue ring;
    struct mpsc_cell *cells;
    size_t cell_count; /* A power of two. */
    struct io_loop *loop;
    _Atomic uint64_t oldest_ns; /* When the oldest undelivered item was posted, or 0. */
    void (*receive)(struct io_mailbox *mailbox, void *msg);
    void *ctx;
    struct list_node link; /* In the loop's list of mailboxes. */
};

/**
 * Initialize @mailbox for @msgs_max items (rounded up to a power of two) and attach it to @loop.
 * @receive runs inside io_loop_dispatch().
 *
 * Return 0 or ENOMEM. Release it with io_mailbox_deinit().
 */
[[nodiscard]] int io_mailbox_init(struct io_mailbox *mailbox,
                                  struct io_loop *loop,
                                  uint32_t msgs_max,
                                  void (*receive)(struct io_mailbox *mailbox, void *msg),
                                  void *ctx);

/** Release @mailbox, which must be empty or zeroed. No new post or dispatch may be running. */
void io_mailbox_deinit(struct io_mailbox *mailbox);

/** Post the non-NULL @msg and wake the loop. Return false if the mailbox is full; the caller
 * then still owns the item. Thread-safe; never blocks. */
[[nodiscard]] bool io_mailbox_post(struct io_mailbox *mailbox, void *msg);

/** Pass queued items to receive(), at most the mailbox's capacity, and return how many. Called by
 * io/loop.c. */
size_t mailbox_deliver(struct io_mailbox *mailbox);
