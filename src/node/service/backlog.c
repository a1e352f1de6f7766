/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/backlog.h"

#include "base/checksum.h"

void backlog_refuse(struct broker_shard *broker, struct request *request)
{
    const struct pyr_error error = {.code = PYR_ERR_BUSY,
                                    .message = "too many read requests are waiting on this node; "
                                               "send fewer at a time, and retry"};
    request_fail(broker, request, &error, (struct node_id){0});
}

bool backlog_slice_is_over(struct broker_shard *broker)
{
    struct backlog *backlog = &broker->backlog;

    if (backlog->slice_end_ns == 0) {
        backlog->slice_end_ns = broker->now_ns + READ_SLICE_NS;
    }
    bool is_over = io_now_mono_ns(broker->io) > backlog->slice_end_ns;
    backlog->is_behind = backlog->is_behind || is_over;
    return is_over;
}

void backlog_admit(struct broker_shard *broker,
                   struct request *request,
                   const struct wire_message *message)
{
    struct backlog *backlog = &broker->backlog;
    bool is_read = request->kind == WIRE_FETCH || request->kind == WIRE_FIND_OFFSET ||
                   request->kind == WIRE_METADATA || request->kind == WIRE_NODE_STATUS;

    if (!is_read || (backlog->count == 0 && !backlog_slice_is_over(broker))) {
        request_dispatch(broker, request, message);
        return;
    }
    const struct bytes connection = {(const uint8_t *)&request->connection, sizeof(uint64_t)};
    uint32_t index = checksum_crc32c(0, connection) % BACKLOG_QUEUES;
    if (backlog->counts[index] == BACKLOG_QUEUE_REQUESTS_MAX || broker_is_overloaded(broker)) {
        backlog_refuse(broker, request);
        return;
    }
    queue_push(&backlog->queues[index], request);
    backlog->counts[index]++;
    backlog->count++;
}

static struct request *backlog_pop(struct backlog *backlog)
{
    ASSERT(backlog->count > 0);

    do {
        backlog->turn = (backlog->turn + 1) % BACKLOG_QUEUES;
    } while (backlog->counts[backlog->turn] == 0);
    backlog->counts[backlog->turn]--;
    backlog->count--;
    return queue_pop(&backlog->queues[backlog->turn]);
}

void backlog_step(struct broker_shard *broker)
{
    bool is_over = false;

    broker->backlog.is_behind = false;
    while (broker->backlog.count > 0 && !is_over) {
        struct request *request = backlog_pop(&broker->backlog);
        struct wire_message message;
        if (broker->now_ns - request->since_ns > BACKLOG_WAIT_NS_MAX) {
            backlog_refuse(broker, request);
        } else {
            bool is_decoded = broker_decode(broker, &request->frame, &message);
            ASSERT(is_decoded); /* The frame was decoded successfully when it arrived. */
            request_dispatch(broker, request, &message);
        }
        is_over = backlog_slice_is_over(broker);
    }
}

void backlog_close(struct broker_shard *broker)
{
    while (broker->backlog.count > 0) {
        backlog_refuse(broker, backlog_pop(&broker->backlog));
    }
    while (broker->lookups.waiting.first) {
        backlog_refuse(broker, queue_pop(&broker->lookups.waiting));
    }
}
