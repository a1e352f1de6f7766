/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/replica/peer_read.h"

#include "partition/replica/internal.h"

static void read_done(struct log_read *log)
{
    struct peer_read *read = log->ctx;
    ASSERT(read->replica->reads > 0);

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
    read->log.want =
        (struct segment_read){.offset = offset, .offset_end = offset_end, .bytes_max = bytes_max};
    read->log.done = read_done;
    read->log.ctx = read;
    return read;
}

void peer_read_start(struct peer_read *read)
{
    read->replica->reads++;
    log_read_start(&read->log, read->replica->partition->shard->loop);
}

void peer_read_free(struct peer_read *read)
{
    struct partition *partition = read->replica->partition;
    ASSERT(read->is_done || read->replica->reads == 0);

    log_reader_deinit(&read->log.reader);
    segment_log_view_release(partition->segments, &read->log.view);
    io_free(partition->shard->io, read);
}
