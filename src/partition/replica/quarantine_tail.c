/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Saves the records that an unclean election truncates.
 *
 * For example, records from offset 4711 that were truncated in epoch 2051 are saved as:
 *
 *      <log>/quarantine/00000000000000004711.2051.log
 *
 * If the quorum settings allow elections to lose acknowledged writes (quorum/commit.h), a truncated
 * tail may hold the only copy of acknowledged records. The replica writes them to a file in segment
 * format and counts them. The tail is uncommitted, so all of it is in the cache (PAR-9).
 *
 * The truncation is deferred while the files are being written.
 */
#include <inttypes.h>
#include <stdio.h>

#include "partition/replica/internal.h"
#include "segment/format.h"

static uint64_t count_data_records(struct bytes batches)
{
    uint64_t records = 0;
    for (struct batch_iter iter = {.rest = batches}; batch_iter_next(&iter);) {
        if (!batch_is_control(&iter.header)) {
            records += (uint64_t)iter.header.record_count;
        }
    }
    return records;
}

static void write_done(struct io_task *task)
{
    struct replica *replica = task->job.ctx;
    if (task->err == PYR_OK && replica->write->is_new) {
        replica->partition->quarantined++;
    }
    replica_schedule(replica);
}

/* Write @batches, which start at @offset, to the log's quarantine directory. */
static enum pyr_err write_quarantine_file(struct replica *replica,
                                          int64_t offset,
                                          struct bytes batches,
                                          struct pyr_error *reterr)
{
    struct partition *partition = replica->partition;

    char dir[PATH_BYTES_MAX];
    char place[PATH_BYTES_MAX + sizeof SEGMENT_QUARANTINE_NAME + 1];
    char name[64];
    dir_path(partition->shard->dir, partition->name, dir);
    (void)snprintf(place, sizeof place, "%s/" SEGMENT_QUARANTINE_NAME, dir);
    (void)snprintf(name, sizeof name, "%020" PRId64 ".%" PRId32 ".log", offset,
                   replica->consensus.promised_epoch);
    TRY(partition_require_dir(partition, reterr));
    const struct file_write_options options = {.loop = partition->shard->loop,
                                               .dir = place,
                                               .name = name,
                                               .creates_dir = true,
                                               .done = write_done,
                                               .ctx = replica};
    return file_write_poll(&replica->write, &options, batches, reterr);
}

enum pyr_err quarantine_tail(struct replica *replica,
                             int64_t offset,
                             uint64_t *ret_records,
                             struct pyr_error *reterr)
{
    struct partition *partition = replica->partition;
    uint64_t records = 0;
    ASSERT(offset >= partition->offset_committed);
    ASSERT(offset <= partition->offset_end);

    bool may_lose = quorum_set_may_lose(&replica->consensus.set);
    while (may_lose && offset < partition->offset_end) {
        struct cache_cursor place = {0};
        struct bytes part = cache_slice(&partition->cached, offset, INT64_MAX, &place);
        ASSERT(place.offset > offset); /* PAR-9 */
        uint64_t found = count_data_records(part);
        if (found > 0 && offset >= replica->quarantined_end) {
            TRY(write_quarantine_file(replica, offset, part, reterr));
            replica->quarantined_end = place.offset;
        }
        offset = place.offset;
        records += found;
    }
    *ret_records = records;
    return PYR_OK;
}
