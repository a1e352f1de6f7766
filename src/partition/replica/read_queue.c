/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/replica/read_queue.h"

#include "io/budget.h"
#include "partition/shard/internal.h"

/* Make @bytes the amount of memory that is charged for the buffer of @read. */
static void set_buffer_charge(struct queued_read *read, uint64_t bytes)
{
    struct shard *shard = read->shard;

    budget_charge(shard->io, ACCOUNT_NODE, MEMORY_REQUESTS,
                  (int64_t)bytes - (int64_t)read->charged_bytes);
    shard->read_queue.bytes -= read->charged_bytes;
    shard->read_queue.bytes += bytes;
    read->charged_bytes = bytes;
}

bool read_queue_is_waiting(const struct queued_read *read)
{
    return list_is_linked(&read->waiting_link);
}

void read_queue_release(struct queued_read *read)
{
    if (read_queue_is_waiting(read)) {
        list_remove(&read->waiting_link);
    }
    log_reader_deinit(read->reader);
    set_buffer_charge(read, 0);
}

/* Return whether a read whose buffer takes @bytes may start on @shard now. */
static bool may_start_read(const struct shard *shard, uint64_t bytes)
{
    uint64_t bytes_max = budget_fraction(shard->io, FRACTION_REPLICA_READS) / shard->dir->shards;

    return shard->read_queue.running_count == 0 ||
           shard->read_queue.bytes + bytes <= MIN(bytes_max, REPLICA_READS_BYTES_MAX);
}

void read_queue_start_waiting(struct shard *shard)
{
    struct shard_read_queue *queue = &shard->read_queue;

    while (!list_is_empty(&queue->waiting)) {
        struct queued_read *read =
            container_of(list_first(&queue->waiting), struct queued_read, waiting_link);
        uint64_t bytes = log_reader_memory_bytes(read->reader, read->reader->buffer_bytes_min);
        if (!may_start_read(shard, bytes)) {
            return;
        }
        list_remove(&read->waiting_link);
        set_buffer_charge(read, bytes);
        queue->running_count++;
        read->start(read);
    }
}

void read_queue_add(struct queued_read *read)
{
    ASSERT(read->reader->has_fixed_buffer);

    read_queue_release(read);
    list_push_back(&read->shard->read_queue.waiting, &read->waiting_link);
    read_queue_start_waiting(read->shard);
}

bool read_queue_finish(struct queued_read *read, enum pyr_err err)
{
    struct shard_read_queue *queue = &read->shard->read_queue;
    size_t bytes_needed = read->reader->run.bytes_needed;
    ASSERT(queue->running_count > 0);

    queue->running_count--;
    if (err != PYR_ERR_TOO_LARGE || bytes_needed <= read->reader->buffer.count) {
        return true;
    }
    read_queue_release(read);
    read->reader->buffer_bytes_min = bytes_needed;
    list_push_front(&queue->waiting, &read->waiting_link);
    read_queue_start_waiting(read->shard);
    return false;
}
