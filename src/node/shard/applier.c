/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shard/applier.h"

#include "node/internal.h"

void applier_fail(struct applier *applier, const struct pyr_error *error)
{
    struct broker_shard *broker = applier->hosted->broker;

    broker_log_error(broker, applier->error_event, "%s", error->message);
    health_on_failure(broker, applier->error_event, CAUSE_UNKNOWN, error->message);
    applier->retry_ns = broker->now_ns + APPLIER_RETRY_NS;
    hosted_wake_at(applier->hosted, applier->retry_ns);
}

static void on_applier_read(struct hosted_partition *hosted, struct log_read *read)
{
    struct applier *applier = read->ctx;
    ASSERT(applier->is_reading);

    applier->is_reading = false;
    if (read->err == PYR_OK) {
        const struct segment_run *run = &read->reader.run;
        applier->internal_count =
            run->batches > 0 ? run->internal_count : run->offset_next - run->record_next;
        applier->apply(applier->ctx, run->data);
    } else if (read->err != PYR_ERR_BUSY) {
        applier_fail(applier, &read->error);
    }
    hosted_wake(hosted);
}

static void segment_read(struct applier *applier, const struct partition_view *view, int64_t offset)
{
    struct pyr_error error;
    const struct log_read read = {.ctx = applier,
                                  .view = view->segment,
                                  .want = {.offset = offset,
                                           .offset_end = view->offset_end,
                                           .bytes_max = applier->bytes_max}};

    applier->is_reading = true; /* Set first: the read may complete inline. */
    if (hosted_read(applier->hosted, &read, on_applier_read, &error) != PYR_OK) {
        applier->is_reading = false;
        applier_fail(applier, &error);
    }
}

void applier_step(struct applier *applier)
{
    struct partition *partition = applier->hosted->partition;
    struct pyr_error error;
    bool has_more = !applier->is_reading;

    /* A failure also ends the loop if the batches before it were applied. */
    while (has_more && applier->retry_ns <= applier->hosted->broker->now_ns) {
        int64_t offset = applier->end(applier->ctx);
        struct partition_view view;
        if (offset == 0) {
            applier->cleaned_to = INT64_MAX;
        }
        enum pyr_err err = partition_view_continue(partition, offset, &applier->cursor,
                                                   &applier->cleaned_to, &view, &error);
        if (err == PYR_ERR_OUT_OF_RANGE &&
            offset <= replica_status(applier->hosted->replica).committed) {
            offset = replica_status(applier->hosted->replica).start;
            applier->reset(applier->ctx, offset);
            applier->cleaned_to = INT64_MAX;
            err = partition_view_continue(partition, offset, nullptr, &applier->cleaned_to, &view,
                                          &error);
        }
        ASSERT(applier->end(applier->ctx) == offset);
        if (err != PYR_OK) {
            applier_fail(applier, &error);
            return;
        }
        has_more = view.kind == PARTITION_VIEW_CACHE;
        if (view.kind == PARTITION_VIEW_SEGMENT) {
            segment_read(applier, &view, offset);
        } else if (view.kind == PARTITION_VIEW_CACHE) {
            applier->internal_count = -1;
            applier->apply(applier->ctx, view.data);
            partition_view_release(partition, &view);
            has_more = applier->end(applier->ctx) > offset;
        }
    }
}
