/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/backlog.h"

#include "base/checksum.h"
#include "node/internal.h"

void backlog_refuse(struct broker_shard *broker, struct op *op)
{
    op_fail_as(broker, op, STATUS_BUSY,
               "too many read requests are waiting on this node; send fewer at a time, and retry");
}

bool backlog_slice_is_over(struct broker_shard *broker)
{
    struct backlog *backlog = &broker->backlog;

    if (backlog->slice_end_ns == 0) {
        backlog->slice_end_ns = broker->now_ns + READ_SLICE_NS;
    }
    bool is_over = io_now_mono_ns(broker->io) > backlog->slice_end_ns;
    if (is_over) {
        backlog->is_behind = true;
    }
    return is_over;
}

void backlog_admit(struct broker_shard *broker, struct op *op)
{
    struct backlog *backlog = &broker->backlog;

    bool may_wait = op_rules_of(op)->is_read && !broker->is_halted;
    bool must_wait = may_wait && (backlog->count != 0 || backlog_slice_is_over(broker));
    if (!must_wait) {
        op_dispatch(broker, op);
        return;
    }
    const struct bytes session = {(const uint8_t *)&op->session->id, sizeof op->session->id};
    queue_push(&backlog->queues[checksum_crc32c(0, session) % BACKLOG_QUEUES], op);
    backlog->count++;
}

static struct op *backlog_pop(struct backlog *backlog)
{
    ASSERT(backlog->count > 0);

    do {
        backlog->turn = (backlog->turn + 1) % BACKLOG_QUEUES;
    } while (!backlog->queues[backlog->turn].first);
    backlog->count--;
    return queue_pop(&backlog->queues[backlog->turn]);
}

void backlog_step(struct broker_shard *broker)
{
    bool is_over = false;

    if (broker->backlog.is_behind) {
        /* Wake the partitions that had to stop serving reads because the previous event loop
         * iteration used up its time for reads. */
        hosted_unblock(broker);
    }
    broker->backlog.is_behind = false;
    while (broker->backlog.count > 0 && !is_over) {
        struct op *op = backlog_pop(&broker->backlog);
        if (broker->now_ns - op->since_ns > BACKLOG_WAIT_NS_MAX) {
            backlog_refuse(broker, op);
        } else {
            op_dispatch(broker, op);
        }
        is_over = backlog_slice_is_over(broker);
    }
}

void backlog_close(struct broker_shard *broker)
{
    while (broker->backlog.count > 0) {
        backlog_refuse(broker, backlog_pop(&broker->backlog));
    }
}
