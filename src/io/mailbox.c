/* SPDX-License-Identifier: Apache-2.0 */
#include "io/mailbox.h"

#include <errno.h>

#include "base/assert.h"
#include "base/limits.h"
#include "io/loop.h"
#include "io/usage.h"

int io_mailbox_init(struct io_mailbox *mailbox,
                    struct io_loop *loop,
                    uint32_t msgs_max,
                    void (*receive)(struct io_mailbox *mailbox, void *msg),
                    void *ctx)
{
    ASSERT(msgs_max > 0);
    ASSERT(msgs_max <= IO_MAILBOX_MSGS_MAX);

    size_t cell_count = 1;
    while (cell_count < msgs_max) {
        cell_count *= 2;
    }
    struct mpsc_cell *cells =
        io_alloc(loop->io, cell_count * sizeof *cells, alignof(struct mpsc_cell));
    if (!cells) {
        return ENOMEM;
    }

    memset(mailbox, 0, sizeof *mailbox);
    mpsc_init(&mailbox->ring, cells, cell_count);
    mailbox->cells = cells;
    mailbox->cell_count = cell_count;
    mailbox->loop = loop;
    mailbox->receive = receive;
    mailbox->ctx = ctx;
    ASSERT(!loop->is_dispatching);
    list_push_front(&loop->mailboxes, &mailbox->link);
    return 0;
}

void io_mailbox_deinit(struct io_mailbox *mailbox)
{
    if (mailbox->cells) {
        ASSERT(!mpsc_pop(&mailbox->ring)); /* IO-7 */
        ASSERT(!mailbox->loop->is_dispatching);
        list_remove(&mailbox->link);
        io_free(mailbox->loop->io, mailbox->cells);
        mailbox->cells = nullptr;
    }
}

bool io_mailbox_post(struct io_mailbox *mailbox, void *msg)
{
    struct io_loop *loop = mailbox->loop;

    if (atomic_load_explicit(&mailbox->oldest_ns, memory_order_relaxed) == 0) {
        atomic_store_explicit(&mailbox->oldest_ns, io_now_mono_ns(loop->io), memory_order_relaxed);
    }
    loop_pin(loop);
    bool has_space = mpsc_push(&mailbox->ring, msg); /* IO-8 */
    /* The receiver may already have taken @msg and freed @mailbox, so do not touch @mailbox
     * again. */
    if (has_space) {
        loop_mail_arrived(loop);
    }
    loop_unpin(loop);
    return has_space;
}

size_t mailbox_deliver(struct io_mailbox *mailbox)
{
    size_t count = 0;
    while (count < mailbox->cell_count) {
        void *msg = mpsc_pop(&mailbox->ring);
        if (!msg) {
            /* The mailbox is empty, or a sender is still posting and will wake the loop. */
            atomic_store_explicit(&mailbox->oldest_ns, 0, memory_order_relaxed);
            return count;
        }
        /* Only the oldest item of each delivery is timed, which saves reading the clock. */
        uint64_t since_ns = count == 0 ? atomic_exchange(&mailbox->oldest_ns, 0) : 0;
        usage_dequeue(mailbox->loop->io, USAGE_SITE_MAILBOX, since_ns);
        count++;
        mailbox->receive(mailbox, msg); /* IO-7 */
    }

    /* Let other events run; deliver the remaining messages in the next event loop iteration. */
    loop_mail_arrived(mailbox->loop);
    return count;
}
