/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/log/bypass.h"

#include <errno.h>

#include "base/mutant.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "partition/log/internal.h"
#include "segment/bypass.h"

/* -- Appending -- */

bool bypass_is_eligible(const struct partition *partition, size_t bytes)
{
    const struct shard *shard = partition->shard;
    uint64_t bytes_min = shard->options.bypass_bytes;
    return bytes_min > 0 && bytes >= bytes_min &&
           partition->options.policy == PARTITION_POLICY_ALWAYS && partition->options.is_cached &&
           wal_can_bypass(shard->wal, bytes);
}

int64_t bypass_position(const struct partition *partition)
{
    return segment_log_end(partition->segments).bytes + (int64_t)partition->cached.bytes_unwritten;
}

/* Return whether crash recovery would start in the active segment, according to the last durable
 * checkpoint. Only then may batches be written directly to that segment, bypassing the WAL
 * (PAR-12). If not, make the next checkpoint start sooner, unless batches of @bytes could not
 * bypass the WAL after it either. */
static bool has_recovery_point(struct partition *partition, size_t bytes)
{
    if (partition->checkpoint.durable.end > segment_log_end(partition->segments).segment ||
        MUTANT(bypass_without_checkpoint)) {
        return true;
    }
    bool has_space = segment_bypass_space(partition->segments) >= BYPASS_SEGMENT_BYTES_MIN;
    /* A batch needs preallocated space to bypass the WAL, and a small disk can spare little. */
    bool can_preallocate = (int64_t)bytes <= partition->shard->files.allocate_bytes_max;
    if (has_space && can_preallocate) {
        checkpoint_on_missed_bypass(partition, bytes);
    }
    return false;
}

/* Return the last @count bytes of the cached batches. Those bytes
 * must be in one cache chunk, and not yet flushed to the segment. */
static struct bytes cached_tail(const struct partition *partition, size_t count)
{
    const struct cache_chunk *chunk = partition->cached.last;
    if (count == 0) {
        return (struct bytes){0};
    }
    chunk = chunk->bytes_used > 0 ? chunk : chunk->prev;
    ASSERT(chunk->bytes_used - chunk->bytes_written >= count);
    return (struct bytes){chunk->data + chunk->bytes_used - count, count};
}

enum pyr_err bypass_append(struct partition *partition,
                           struct wal_entry entry,
                           int64_t offset_end,
                           struct pyr_error *reterr)
{
    const struct bytes batches = entry.parts[0];
    const struct bypass_run run = {.position = bypass_position(partition),
                                   .bytes = batches.count,
                                   .offset_end = offset_end,
                                   .clock_ms = partition->clock.newest_ms};
    size_t head = segment_bypass_head(run.position);
    size_t blocks = segment_bypass_blocks(run.position, run.bytes);
    if (blocks == 0) {
        return PYR_ERR_UNSUPPORTED;
    }
    segment_bypass_expect(partition->segments);
    if (!has_recovery_point(partition, run.bytes)) {
        return PYR_ERR_UNSUPPORTED;
    }
    struct io_file *file = segment_bypass_open(partition->segments, &run);
    if (!file) {
        return PYR_ERR_UNSUPPORTED;
    }
    entry.kind = WAL_ENTRY_APPEND_INDIRECT;
    entry.segment = (struct wal_segment_ref){segment_log_end(partition->segments).segment,
                                             run.position, (uint32_t)run.bytes, offset_end};
    size_t lead = segment_bypass_lead(partition->segments, run.position);
    if (!wal_can_bypass(partition->shard->wal, lead + run.bytes)) {
        lead = 0;
    }
    size_t first = lead > 0 ? 0 : head;
    entry.blocks = (struct wal_blocks){
        .file = file,
        .parts = {cached_tail(partition, lead), {batches.data + first, head + blocks - first}},
        .position = run.position + (int64_t)first - (int64_t)lead};
    entry.parts[0] = (struct bytes){batches.data, head};
    entry.parts[1] = (struct bytes){batches.data + head + blocks, run.bytes - head - blocks};
    struct shard *shard = partition->shard;
    enum pyr_err err =
        partition_wal_append(partition, &entry, (struct wal_need){WAL_NEED_DURABLE_NOW, 0}, reterr);
    if (err != PYR_OK) {
        io_close(shard->io, file);
        return err;
    }
    segment_bypass_add(partition->segments, run.position - (int64_t)lead, run.bytes + lead);
    shard->checkpoint.bypassed_bytes += blocks;
    return PYR_OK;
}

/* -- Reading back -- */

/* Reassemble in @data the batches that bypassed the WAL with @entry: the partial blocks at both
 * ends come from @entry, and the whole blocks from the segment in @dir.
 * Blocks that are missing or unreadable stay zero. Sets *@ret_count to the bytes that precede the
 * end of that file. */
static enum pyr_err assemble(struct io *io,
                             const char *dir,
                             const struct wal_entry *entry,
                             uint8_t *data,
                             size_t *ret_count,
                             struct pyr_error *reterr)
{
    const struct wal_segment_ref *ref = &entry->segment;
    size_t head = segment_bypass_head(ref->position);
    size_t blocks = segment_bypass_blocks(ref->position, ref->count);
    memcpy(data, entry->parts[0].data, head);
    memcpy(data + head + blocks, entry->parts[0].data + head, ref->count - head - blocks);

    char path[PATH_BYTES_MAX] = "";
    size_t count = 0;
    segment_log_path(path, dir, ref->segment_base);
    int errnum = io_path_read(io, path, (struct bytes_mut){data + head, blocks},
                              ref->position + (int64_t)head, &count);
    bool is_unreadable = io_error_is_damage(errnum);

    *ret_count = is_unreadable || count == blocks ? ref->count : head + count;
    return err_check_errno(reterr, is_unreadable || errnum == ENOENT ? 0 : errnum, "read '%s'",
                           path);
}

static bool is_well_formed(const struct wal_entry *entry)
{
    const struct wal_segment_ref *ref = &entry->segment;
    if (ref->segment_base < 0 || ref->position < 0 || ref->count > BATCH_BYTES_MAX ||
        ref->position > SEGMENT_BYTES_MAX - ref->count) {
        return false;
    }
    size_t blocks = segment_bypass_blocks(ref->position, ref->count);
    return blocks > 0 && entry->parts[0].count == ref->count - blocks;
}

enum pyr_err bypass_read(struct io *io,
                         const char *dir,
                         const struct wal_entry *entry,
                         int64_t offset,
                         struct bypass_read *ret_read,
                         struct pyr_error *reterr)
{
    const struct wal_segment_ref *ref = &entry->segment;
    *ret_read = (struct bypass_read){.position = ref->position};
    if (!is_well_formed(entry)) {
        return PYR_OK;
    }
    uint8_t *data = io_alloc(io, ref->count, 1);
    if (!data) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory reading a batch of '%s'", dir);
    }
    ret_read->memory = data;
    size_t count = 0;
    enum pyr_err err = assemble(io, dir, entry, data, &count, reterr);
    size_t first = 0;
    struct batch_iter iter = {.rest = {data, ref->count}};
    int64_t next = entry->offset;
    /* Compare each batch's offset and epoch with the expected ones, because the batch's checksum
     * does not cover those two fields. */
    while (err == PYR_OK && batch_iter_try_next(&iter) && iter.header.base_offset == next &&
           iter.header.epoch == entry->epoch) {
        if (next < offset) {
            first += iter.data.count;
        } else if (!MUTANT(bypass_unverified) &&
                   batch_verify(iter.data, &iter.header, nullptr) != PYR_OK) {
            break;
        }
        next = batch_offset_end(&iter.header);
    }
    ret_read->batches = (struct bytes){data + first, iter.position - first};
    /* Zeros in place of missing blocks can pass a checksum, but a flush must not skip them. */
    ret_read->position = iter.position <= count ? ref->position + (int64_t)first : -1;
    ret_read->is_complete = iter.position == ref->count;
    return err;
}

/* Write the whole blocks of @ref in @file back unchanged, and sync them. Returns an errno value. */
/* Return whether the device has @blocks at @position of the file @path. @scratch is as large. */
static bool device_has_blocks(struct io *io,
                              const char *path,
                              struct bytes blocks,
                              int64_t position,
                              uint8_t *scratch)
{
    struct io_file *file = nullptr;

    if (io_open(io, path, IO_OPEN_READ | IO_OPEN_DIRECT, &file) != 0) {
        return false;
    }
    size_t count = align_up(blocks.count, BLOCK_BYTES);
    int errnum = io_read_whole(io, file, (struct bytes_mut){scratch, count}, position, &count);
    io_close(io, file);
    return errnum == 0 && count == blocks.count && memcmp(scratch, blocks.data, count) == 0;
}

/* Sync the blocks of @ref in @file, which is at @path, and write them again if that has not stored
 * them. Durable blocks must not be written, because a power cut could then destroy them. */
static int sync_blocks(struct io *io,
                       const char *path,
                       struct io_file *file,
                       const struct wal_segment_ref *ref)
{
    int64_t position = ref->position + (int64_t)segment_bypass_head(ref->position);
    size_t count = segment_bypass_blocks(ref->position, ref->count);

    TRY_ERRNO(io_sync(io, file));
    uint8_t *data = io_alloc(io, 2 * count, BLOCK_BYTES);
    if (!data) {
        return ENOMEM;
    }
    uint8_t *scratch = data + count;

    int errnum = io_read_whole(io, file, (struct bytes_mut){data, count}, position, &count);
    const struct bytes blocks = {data, count};
    if (io_error_is_damage(errnum)) {
        errnum = 0; /* Replay has already counted these batches as missing. */
    } else if (errnum == 0 && !device_has_blocks(io, path, blocks, position, scratch)) {
        errnum = io_write_whole(io, file, blocks, position, false);
        if (errnum == 0) {
            errnum = io_sync(io, file);
        }
    }
    io_free(io, data);
    return errnum;
}

enum pyr_err bypass_make_durable(const struct partition *partition,
                                 const struct wal_entry *entry,
                                 struct pyr_error *reterr)
{
    struct io *io = partition->shard->io;
    char dir[PATH_BYTES_MAX] = "";
    char path[PATH_BYTES_MAX] = "";
    struct io_file *file = nullptr;
    if (!is_well_formed(entry)) {
        return PYR_OK;
    }

    dir_path(partition->shard->dir, partition->name, dir);
    segment_log_path(path, dir, entry->segment.segment_base);
    int errnum = io_open(io, path, IO_OPEN_READ | IO_OPEN_WRITE, &file);
    if (errnum == 0) {
        errnum = sync_blocks(io, path, file, &entry->segment);
        io_close(io, file);
    }
    return err_check_errno(reterr, errnum == ENOENT ? 0 : errnum, "write '%s'", path);
}
