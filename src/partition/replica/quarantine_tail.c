/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Saves the records that an unclean election truncates.
 *
 *      <log>/quarantine/00000000000000004711.2051.log      from offset 4711, truncated in epoch
 *     2051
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

/* Return the number of data records in @batches. */
static uint64_t records_of(struct bytes batches)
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
static enum pyr_err write_down(const struct member *member,
                               int64_t offset,
                               struct bytes batches,
                               struct pyr_error *reterr)
{
    struct partition *partition = member->partition;
    struct io *io = partition->shard->io;
    struct io_stat before;
    ASSERT(offset >= partition->offset_committed);

    char folder[PATH_BYTES_MAX];
    char place[PATH_BYTES_MAX + sizeof SEGMENT_QUARANTINE_NAME + 1];
    char path[sizeof place + 64];
    char name[64];
    folder_path(partition->shard->folder, partition->name, folder);
    (void)snprintf(place, sizeof place, "%s/" SEGMENT_QUARANTINE_NAME, folder);
    (void)snprintf(name, sizeof name, "%020" PRId64 ".%" PRId32 ".log", offset,
                   member->replica.promise);
    int error = io_make_folder(io, place);
    if (error != 0 && error != EEXIST) {
        return err_set_errno(reterr, error, "create directory '%s'", place);
    }
    (void)snprintf(path, sizeof path, "%s/%s", place, name);
    bool is_new = io_stat(io, path, &before) != 0;
    enum pyr_err err = segment_file_replace(io, place, name, batches, reterr);
    partition->aside += err == PYR_OK && is_new;
    return err;
}

enum pyr_err aside_keep(const struct member *member,
                        int64_t offset,
                        uint64_t *ret_records,
                        struct pyr_error *reterr)
{
    struct partition *partition = member->partition;
    uint64_t records = 0;
    ASSERT(offset >= partition->offset_committed);
    ASSERT(offset <= partition->offset_end);

    bool may_lose = quorum_set_may_lose(&member->replica.set);
    while (may_lose && offset < partition->offset_end) {
        struct cache_place place = {0};
        struct cache_chunk *chunk = cache_acquire(&partition->cached, offset);
        ASSERT(chunk); /* PAR-9 */
        struct bytes part = cache_chunk_part(chunk, offset, partition->offset_end, &place);
        uint64_t found = records_of(part);
        enum pyr_err err = found > 0 ? write_down(member, offset, part, reterr) : PYR_OK;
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
