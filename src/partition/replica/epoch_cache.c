/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds and grows the epoch table of the consensus state machine (Kafka's leader epoch cache).
 *
 * The epochs come from the segments on disk and from the newer batches that are cached in memory.
 * If the start of the log has been deleted, the table also holds the epoch of the batch just before
 * the first remaining one, because peers ask about that position. The segments list only
 * their recent epochs, and the table forgets the older ones with them.
 */
#include "io/grow.h"
#include "partition/replica/internal.h"
#include "record/batch.h"

enum {
    ROWS_FIRST = 16,
    ROWS_SPARE = 2, /* The most epochs that one consensus step can add. */
};

static bool table_resize(struct replica *replica, uint32_t count_max)
{
    struct epoch_table *table = &replica->consensus.epochs;
    struct io *io = replica->partition->shard->io;

    if (!IO_RESIZE(io, &replica->rows, table->count, count_max)) {
        return false;
    }
    table->rows = replica->rows;
    table->count_max = count_max;
    return true;
}

void replica_epochs_grow(struct replica *replica)
{
    struct epoch_table *table = &replica->consensus.epochs;
    ASSERT(table->rows == replica->rows);
    ASSERT(table->count <= table->count_max);

    if (table->count_max - table->count >= ROWS_SPARE) {
        return;
    }
    epochs_drop_before(table, replica->consensus.log_start.end);
    if (table->count_max - table->count < ROWS_SPARE) {
        (void)table_resize(replica, 2 * table->count_max);
    }
}

void replica_epochs_follow_segments(struct replica *replica)
{
    const struct segment_log *segments = replica->partition->segments;
    struct consensus *consensus = &replica->consensus;

    if (consensus->epochs.count > segment_log_epochs_max(segments)) {
        epochs_drop_before(&consensus->epochs, segment_log_epochs_start(segments));
    }
    int64_t copy_end = segment_log_cleaned_end(segments);
    if (copy_end != consensus->compacted_end.end) {
        const struct segment_end end = segment_log_end(segments);
        int32_t epoch =
            copy_end == end.offset ? end.epoch : segment_log_boundary(segments, copy_end).epoch;
        consensus->compacted_end = (struct quorum_position){epoch, copy_end};
    }
}

bool replica_epochs_reserve(struct replica *replica, uint32_t count)
{
    return replica->consensus.epochs.count_max >= count + ROWS_FIRST ||
           table_resize(replica, count + ROWS_FIRST);
}

/* Add to @table the epochs of those batches in @chunk that are not yet in a segment. */
static void table_add_chunk(struct epoch_table *table, const struct cache_chunk *chunk)
{
    struct batch_iter iter = {.rest = {chunk->data, chunk->bytes_used}};
    while (batch_iter_next(&iter)) {
        if (iter.header.base_offset >= table->offset_end) {
            epochs_append(table, iter.header.epoch, batch_offset_end(&iter.header));
        }
    }
}

/* Return the number of different epochs in @chunk. */
static uint32_t chunk_epochs(const struct cache_chunk *chunk)
{
    ASSERT(chunk->bytes_used <= chunk->bytes_max);

    uint32_t count = 0;
    int32_t epoch = -1;
    struct batch_iter iter = {.rest = {chunk->data, chunk->bytes_used}};
    while (batch_iter_next(&iter)) {
        if (iter.header.epoch != epoch) {
            count++;
        }
        epoch = iter.header.epoch;
    }
    return count;
}

uint32_t replica_epochs_count(const struct partition *partition)
{
    size_t count = 0;
    (void)segment_log_epochs(partition->segments, &count);
    for (const struct cache_chunk *chunk = partition->cached.first; chunk; chunk = chunk->next) {
        count += chunk_epochs(chunk);
    }
    return (uint32_t)count + ROWS_FIRST;
}

struct quorum_position replica_first_position(const struct partition *partition)
{
    struct segment_end base = segment_log_base(partition->segments, partition->offset_start);
    ASSERT(base.offset <= partition->offset_start);
    return base.offset > 0 ? (struct quorum_position){base.epoch, base.offset}
                           : (struct quorum_position){EPOCH_NONE, 0};
}

void replica_epochs_fill(const struct partition *partition, struct epoch_table *table)
{
    size_t count = 0;
    const struct segment_epoch *rows = segment_log_epochs(partition->segments, &count);
    struct quorum_position floor = replica_first_position(partition);
    ASSERT(count < table->count_max);
    ASSERT(count == 0 || rows[0].offset_start <= partition->offset_written);

    table->count = 0;
    int64_t known_from = segment_log_epochs_start(partition->segments);
    if (known_from <= floor.end && floor.end > 0) {
        epochs_reset(table, floor);
    } else if (known_from > floor.end && known_from == partition->offset_written) {
        int32_t epoch = segment_log_end(partition->segments).epoch;
        epochs_reset(table, (struct quorum_position){epoch, known_from});
    }
    for (size_t index = 0; index < count; index++) {
        if (rows[index].epoch > epochs_position(table).epoch) {
            table->rows[table->count++] =
                (struct epoch_row){rows[index].epoch, rows[index].offset_start};
            table->offset_end = rows[index].offset_start;
        }
    }
    table->offset_end = partition->offset_written;
    for (const struct cache_chunk *chunk = partition->cached.first; chunk; chunk = chunk->next) {
        table_add_chunk(table, chunk);
    }
    ASSERT(table->offset_end == partition->offset_end); /* MEM-1 */
}
