/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/replica/peer_read.h"

#include "partition/replica/internal.h"
#include "record/batch.h"

static void start_log_read(struct queued_read *queued)
{
    struct peer_read *read = container_of(queued, struct peer_read, queued);

    log_read_start(&read->log, queued->shard->loop);
}

static void read_done(struct log_read *log)
{
    struct peer_read *read = log->ctx;
    ASSERT(read->replica->reads > 0);

    if (!read_queue_finish(&read->queued, log->err)) {
        return;
    }
    partition_check_read(read->replica->partition, log);
    read->is_done = true;
    read->replica->reads--;
    replica_schedule(read->replica);
}

struct peer_read *peer_read_create(struct replica *replica,
                                   const struct consensus_message *message,
                                   int64_t offset,
                                   int64_t offset_end,
                                   size_t bytes_max)
{
    struct partition *partition = replica->partition;
    struct peer_read *read =
        io_alloc(partition->shard->io, sizeof *read, alignof(struct peer_read));
    if (!read || segment_log_view_retained(partition->segments, offset, &read->log.view, nullptr) !=
                     PYR_OK) {
        io_free(partition->shard->io, read);
        return nullptr;
    }
    read->replica = replica;
    read->message = *message;
    read->log.reader.buffer_bytes_min = bytes_max;
    read->log.reader.has_fixed_buffer = true;
    read->log.want =
        (struct segment_read){.offset = offset, .offset_end = offset_end, .bytes_max = bytes_max};
    read->log.done = read_done;
    read->log.ctx = read;
    read->queued = (struct queued_read){.shard = partition->shard,
                                        .reader = &read->log.reader,
                                        .start = start_log_read};
    return read;
}

void peer_read_start(struct peer_read *read)
{
    read->replica->reads++;
    read_queue_add(&read->queued);
}

bool peer_read_finish_append(struct peer_read *read, struct bytes *ret_batches)
{
    const struct segment_run *run = &read->log.reader.run;
    struct consensus_batches *append = &read->message.as.batches;

    /* Compacted batches must not be sent as appends. If the segment was compacted just before the
     * read, the follower will get INSTALL_SNAPSHOT instead. */
    if (read->log.err != PYR_OK || run->data.count == 0 || read->log.view.info.is_cleaned) {
        return false;
    }
    if (append->epoch != EPOCH_NONE) {
        append->offset_end = run->offset_next;
        *ret_batches = run->data;
        return true;
    }

    /* The message has no epochs, because the leader epoch cache no longer covers these offsets.
     * Take them from the batches. If the follower's log conflicts with this one, the requested
     * offset may lie inside a batch; then send only a probe. */
    const struct batch_header first = batch_header_of(run->data);
    bool is_inside_batch = first.base_offset < append->before.end;
    bool is_probe = append->offset_end == append->before.end || is_inside_batch;
    append->before.epoch = is_inside_batch ? first.epoch : MAX(run->epoch_before, EPOCH_NONE);
    append->offset_end = append->before.end;

    struct bytes batches = {run->data.data, 0};
    struct batch_iter iter = {.rest = run->data};
    while (!is_probe && batch_iter_next(&iter) && iter.header.epoch == first.epoch) {
        append->epoch = first.epoch;
        append->offset_end = batch_offset_end(&iter.header);
        batches.count += iter.data.count;
    }
    *ret_batches = batches;
    return true;
}

void peer_read_free(struct peer_read *read)
{
    struct partition *partition = read->replica->partition;
    ASSERT(read->is_done || read->replica->reads == 0);

    read_queue_release(&read->queued);
    segment_log_view_release(partition->segments, &read->log.view);
    io_free(partition->shard->io, read);
}
