/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes the blocks that an indirect entry refers to.
 *
 * The blocks are copied to a staging buffer, which is borrowed from the buffers for flushes until
 * they are written. Their write starts at once, but is not durable. When the flush is closed and
 * its block writes have completed, each segment file is synced once, and the flush waits for that
 * (WAL-10). The batches of one flush thus share the sync, which costs far more than a write: it
 * stores the file's new extents and flushes the device's cache. Meanwhile the staging buffers keep
 * the device busy with the blocks of the next flush.
 */
#include "base/assert.h"
#include "base/mutant.h"
#include "base/time_units.h"
#include "wal/internal.h"

/* -- Staging buffers -- */

static void release_staging(struct wal *wal, struct wal_flush *staging)
{
    ASSERT(staging->state == WAL_FLUSH_STATE_STAGING && staging->bypass_running == 0);

    if (wal->staging == staging) {
        wal->staging = nullptr;
    }
    wal->staging_count--;
    wal_buffer_release(wal, staging);
}

enum pyr_err wal_bypass_reserve(struct wal *wal, uint64_t bytes, struct pyr_error *reterr)
{
    struct wal_flush *staging = wal->staging;

    if (staging && staging->used + bytes <= staging->capacity) {
        return PYR_OK;
    }
    if (wal->staging_count == WAL_STAGING_MAX) {
        return wal_report_no_buffer(wal, reterr);
    }
    TRY(wal_buffer_take(wal, bytes, &staging, reterr));
    staging->state = WAL_FLUSH_STATE_STAGING;
    staging->used = 0;
    wal->staging = staging;
    wal->staging_count++;
    return PYR_OK;
}

void wal_bypass_cancel(struct wal *wal)
{
    if (wal->staging && wal->staging->bypass_running == 0) {
        release_staging(wal, wal->staging);
    }
}

uint64_t wal_bypass_group_bytes(const struct wal *wal)
{
    uint64_t unit = wal->options.flush_bytes_target;
    uint64_t bytes =
        disk_scheduler_bytes_per_s(wal->options.segment_scheduler) * WAL_GROUP_MS / MS_PER_S;

    return MIN(MAX(bytes, WAL_GROUP_SHARE_MIN * unit), WAL_GROUP_SHARE_MAX * unit);
}

/* -- Writing and syncing -- */

static void on_bypass_complete(struct io_transfer *transfer)
{
    struct wal_flush *flush = transfer->ctx;
    struct wal *wal = flush->wal;
    bool is_write = transfer->kind == IO_OP_WRITE;
    ASSERT(flush->bypass_running > 0);

    flush->bypass_running--;
    wal->bypass_running--;
    struct wal_flush *staging = container_of(transfer, struct wal_block_write, transfer)->staging;
    if (is_write && --staging->bypass_running == 0) {
        release_staging(wal, staging);
        wal->released_count++;
    }
    if (transfer->error != 0) {
        struct pyr_error reason = {0};
        err_fill_errno(&reason, transfer->error,
                       "%s a batch directly to its segment, for the WAL in '%s'",
                       is_write ? "write" : "sync", wal->dir);
        reason.code = PYR_ERR_IO;
        wal_fail(wal, &reason);
    }
    if (wal->state == WAL_STATE_FAILED) {
        return; /* WAL-4 */
    }
    if (is_write) {
        wal_bypass_sync(wal, flush);
    }
    wal_flush_retire(wal);
    wal_poll(wal);
}

static void bypass_submit(struct wal *wal, struct wal_flush *flush, struct io_transfer *transfer)
{
    transfer->complete = on_bypass_complete;
    transfer->ctx = flush;
    flush->bypass_running++;
    wal->bypass_running++;
    io_transfer_start(wal->loop, transfer);
}

void wal_bypass_start(struct wal *wal, struct wal_flush *flush, const struct wal_blocks *blocks)
{
    const struct bytes *parts = blocks->parts;
    size_t count = parts[0].count + parts[1].count;
    struct wal_flush *staging = wal->staging;
    ASSERT(count % BLOCK_BYTES == 0 && blocks->position % BLOCK_BYTES == 0);
    ASSERT(staging->used + count <= staging->capacity);
    ASSERT(flush->bypass_count < WAL_BYPASS_WRITES_MAX);

    if (flush->bypass_count == 0) {
        flush->first_write_ns = io_now_mono_ns(wal->io);
    }
    flush->bypass_bytes += (uint32_t)count;
    struct wal_block_write *write = &flush->bypass[flush->bypass_count++];
    struct io_transfer *transfer = &write->transfer;
    write->staging = staging;
    *transfer = (struct io_transfer){
        .kind = IO_OP_WRITE,
        .file = blocks->file,
        .data = staging->data + staging->used,
        .count = count,
        .position = blocks->position,
    };
    if (parts[0].count > 0) {
        memcpy(transfer->data, parts[0].data, parts[0].count);
    }
    memcpy(transfer->data + parts[0].count, parts[1].data, parts[1].count);
    staging->used += (uint32_t)count;
    staging->bypass_running++;
    wal->counters.bytes_bypassed += count;
    bypass_submit(wal, flush, transfer);
}

/* Return whether block write number @index of @flush is the first one to its file. */
static bool is_first_to_file(const struct wal_flush *flush, uint32_t index)
{
    uint32_t first = 0;
    while (flush->bypass[first].transfer.file != flush->bypass[index].transfer.file) {
        first++;
    }
    return first == index;
}

void wal_bypass_sync(struct wal *wal, struct wal_flush *flush)
{
    if (flush == wal->gathering || flush->bypass_running > 0 || MUTANT(bypass_not_synced)) {
        return;
    }
    for (uint32_t index = 0; index < flush->bypass_count; index++) {
        struct io_transfer *transfer = &flush->bypass[index].transfer;
        if (is_first_to_file(flush, index)) {
            *transfer = (struct io_transfer){.kind = IO_OP_SYNC, .file = transfer->file};
            bypass_submit(wal, flush, transfer);
        }
    }
}

void wal_bypass_release(struct wal *wal, struct wal_flush *flush)
{
    while (flush->bypass_count > 0) {
        io_close(wal->io, flush->bypass[--flush->bypass_count].transfer.file);
    }
}
