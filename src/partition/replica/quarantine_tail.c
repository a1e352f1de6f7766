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
 * A truncation that is deferred and retried overwrites the same file.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "partition/replica/internal.h"
#include "partition/shard/internal.h"
#include "segment/format.h"
#include "segment/writer.h"

static uint64_t count_data_records(struct bytes batches)
{
    uint64_t records = 0;
    while (batches.count > 0) {
        struct batch_header header;
        enum pyr_err err = batch_header_read(batches, &header, NULL);
        ASSERT(err == PYR_OK);
        ASSERT(header.bytes <= batches.count);
        records += batch_is_control(&header) ? 0 : (uint64_t)header.record_count;
        batches = (struct bytes){batches.data + header.bytes, batches.count - header.bytes};
    }
    return records;
}

/* Write @batches, which start at @offset, to the log's quarantine directory. */
static enum pyr_err write_quarantine_file(const struct replica *replica,
                                          int64_t offset,
                                          struct bytes batches,
                                          struct pyr_error *reterr)
{
    struct partition *partition = replica->partition;
    struct io *io = partition->shard->io;
    struct io_stat before;
    ASSERT(offset >= partition->offset_committed);

    char dir[PATH_BYTES_MAX];
    char place[PATH_BYTES_MAX + sizeof SEGMENT_QUARANTINE_NAME + 1];
    char path[sizeof place + 64];
    char name[64];
    dir_path(partition->shard->dir, partition->name, dir);
    (void)snprintf(place, sizeof place, "%s/" SEGMENT_QUARANTINE_NAME, dir);
    (void)snprintf(name, sizeof name, "%020" PRId64 ".%" PRId32 ".log", offset,
                   replica->consensus.promised_epoch);
    enum pyr_err err = partition_require_dir(partition, reterr);
    if (err != PYR_OK) {
        return err;
    }
    int error = io_create_dir(io, place);
    if (error != 0 && error != EEXIST) {
        return err_set_errno(reterr, error, "create directory '%s'", place);
    }
    (void)snprintf(path, sizeof path, "%s/%s", place, name);
    bool is_new = io_stat(io, path, &before) != 0;
    err = segment_file_replace(io, place, name, batches, reterr);
    partition->quarantined += err == PYR_OK && is_new;
    return err;
}

enum pyr_err quarantine_tail(const struct replica *replica,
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
        struct cache_chunk *chunk = cache_acquire(&partition->cached, offset);
        ASSERT(chunk); /* PAR-9 */
        struct bytes part = cache_chunk_slice(chunk, offset, partition->offset_end, &place);
        uint64_t found = count_data_records(part);
        enum pyr_err err =
            found > 0 ? write_quarantine_file(replica, offset, part, reterr) : PYR_OK;
        cache_chunk_release(chunk);
        if (err != PYR_OK) {
            return err;
        }
        ASSERT(place.offset > offset);
        offset = place.offset;
        records += found;
    }
    *ret_records = records;
    return PYR_OK;
}
