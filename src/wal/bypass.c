/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes the blocks that an indirect entry refers to.
 *
 * The blocks are copied to the far end of the flush's buffer, so they share its memory limit and
 * its lifetime. Their write starts at once, but is not durable. When the flush is closed and all
 * its block writes have completed, each segment file is synced once, and the flush waits for that
 * (WAL-10). The batches of one flush thus share the sync, which costs far more than a write: it
 * stores the file's new extents and flushes the device's cache.
 */
#include "base/assert.h"
#include "base/mutant.h"
#include "wal/internal.h"

static void on_bypass_complete(struct io_transfer *transfer)
{
    struct wal_flush *flush = transfer->ctx;
    struct wal *wal = flush->wal;
    bool is_write = transfer->kind == IO_OP_WRITE;
    ASSERT(flush->bypass_running > 0);

    flush->bypass_running--;
    wal->bypass_running--;
    if (transfer->error != 0) {
        struct pyr_error reason = {0};
        (void)err_set_errno(&reason, transfer->error,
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
    ASSERT(count % BLOCK_BYTES == 0 && blocks->position % BLOCK_BYTES == 0);
    ASSERT(flush->used + flush->bypass_bytes + count <= flush->capacity);
    ASSERT(flush->bypass_count < WAL_BYPASS_WRITES_MAX);

    flush->bypass_bytes += (uint32_t)count;
    struct io_transfer *transfer = &flush->bypass[flush->bypass_count++];
    *transfer = (struct io_transfer){
        .kind = IO_OP_WRITE,
        .file = blocks->file,
        .data = flush->data + flush->capacity - flush->bypass_bytes,
        .count = count,
        .position = blocks->position,
    };
    if (parts[0].count > 0) {
        memcpy(transfer->data, parts[0].data, parts[0].count);
    }
    memcpy(transfer->data + parts[0].count, parts[1].data, parts[1].count);
    wal->counters.bytes_bypassed += count;
    bypass_submit(wal, flush, transfer);
}

/* Return whether block write number @index of @flush is the first one to its file. */
static bool is_first_to_file(const struct wal_flush *flush, uint32_t index)
{
    uint32_t first = 0;
    while (flush->bypass[first].file != flush->bypass[index].file) {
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
        struct io_transfer *transfer = &flush->bypass[index];
        if (is_first_to_file(flush, index)) {
            *transfer = (struct io_transfer){.kind = IO_OP_SYNC, .file = transfer->file};
            bypass_submit(wal, flush, transfer);
        }
    }
}

void wal_bypass_release(struct wal *wal, struct wal_flush *flush)
{
    while (flush->bypass_count > 0) {
        io_close(wal->io, flush->bypass[--flush->bypass_count].file);
    }
}
