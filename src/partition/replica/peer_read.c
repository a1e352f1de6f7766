/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/replica/peer_read.h"

#include "io/budget.h"
#include "partition/replica/internal.h"
#include "record/batch.h"

/* Make @bytes the amount of memory that is charged for the buffer of @read. */
static void set_buffer_charge(struct peer_read *read, uint64_t bytes)
{
    struct shard *shard = read->replica->partition->shard;

    budget_charge(shard->io, ACCOUNT_NODE, MEMORY_REQUESTS,
                  (int64_t)bytes - (int64_t)read->charged_bytes);
    shard->peer_reads.bytes -= read->charged_bytes;
    shard->peer_reads.bytes += bytes;
    read->charged_bytes = bytes;
}

static void release_buffer(struct peer_read *read)
{
    log_reader_deinit(&read->log.reader);
    set_buffer_charge(read, 0);
}

/* Return whether a read whose buffer takes @bytes may start on @shard now. */
static bool may_start_read(const struct shard *shard, uint64_t bytes)
{
    uint64_t bytes_max = budget_fraction(shard->io, FRACTION_PEER_READS) / shard->dir->shards;

    return shard->peer_reads.running_count == 0 ||
           shard->peer_reads.bytes + bytes <= MIN(bytes_max, PEER_READS_BYTES_MAX);
}

void peer_read_start_waiting(struct shard *shard)
{
    struct shard_peer_reads *reads = &shard->peer_reads;

    while (!list_is_empty(&reads->waiting)) {
        struct peer_read *read =
            container_of(list_first(&reads->waiting), struct peer_read, waiting_link);
        const struct log_reader *reader = &read->log.reader;
        uint64_t bytes = log_reader_memory_bytes(reader, reader->buffer_bytes_min);
        if (!may_start_read(shard, bytes)) {
            return;
        }
        list_remove(&read->waiting_link);
        set_buffer_charge(read, bytes);
        reads->running_count++;
        log_read_start(&read->log, shard->loop);
    }
}

static void read_done(struct log_read *log)
{
    struct peer_read *read = log->ctx;
    struct shard *shard = read->replica->partition->shard;
    size_t bytes_needed = log->reader.run.bytes_needed;
    ASSERT(read->replica->reads > 0);

    shard->peer_reads.running_count--;
    if (log->err == PYR_ERR_TOO_LARGE && bytes_needed > log->reader.buffer.count) {
        /* The first batch is larger than the buffer. Wait for more memory, at the head of the
         * queue. */
        release_buffer(read);
        log->reader.buffer_bytes_min = bytes_needed;
        list_push_front(&shard->peer_reads.waiting, &read->waiting_link);
        peer_read_start_waiting(shard);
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
        io_alloc(partition->shard->io, sizeof *read, _Alignof(struct peer_read));
    if (!read ||
        segment_log_view_retained(partition->segments, offset, &read->log.view, NULL) != PYR_OK) {
        io_free(partition->shard->io, read);
        return NULL;
    }
    read->replica = replica;
    read->message = *message;
    read->log.reader.buffer_bytes_min = bytes_max;
    read->log.reader.has_fixed_buffer = true;
    read->log.want =
        (struct segment_read){.offset = offset, .offset_end = offset_end, .bytes_max = bytes_max};
    read->log.done = read_done;
    read->log.ctx = read;
    return read;
}

void peer_read_start(struct peer_read *read)
{
    struct shard *shard = read->replica->partition->shard;

    release_buffer(read);
    read->replica->reads++;
    list_push_back(&shard->peer_reads.waiting, &read->waiting_link);
    peer_read_start_waiting(shard);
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

    release_buffer(read);
    segment_log_view_release(partition->segments, &read->log.view);
    io_free(partition->shard->io, read);
}
