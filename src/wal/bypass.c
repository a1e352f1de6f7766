/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes the blocks that an indirect entry refers to.
 *
 * The blocks are copied to the far end of the flush's buffer, so they share its memory limit and
 * its lifetime. Their write starts at once, and the flush waits for it (WAL-10).
 */
#include "base/assert.h"
#include "base/mutant.h"
#include "wal/internal.h"

static void blocks_complete(struct io_transfer *transfer)
{
    struct wal_flush *flush = transfer->ctx;
    struct wal *wal = flush->wal;
    ASSERT(flush->bypass_running > 0);

    flush->bypass_running--;
    wal->bypass_running--;
    io_close(wal->io, transfer->file);
    if (transfer->error != 0) {
        struct pyr_error reason = {0};
        (void)err_set_errno(&reason, transfer->error,
                            "write a batch directly to its segment, for the WAL in '%s'", wal->dir);
        reason.code = PYR_ERR_IO;
        wal_fail(wal, &reason);
    }
    if (wal->state != WAL_STATE_FAILED) { /* WAL-4 */
        wal_flush_retire(wal);
    }
    wal_poll(wal);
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
        .is_durable = !MUTANT(bypass_not_synced),
        .syncs_separately = flush == wal->order_first && flush->bypass_count == 1,
        .file = blocks->file,
        .data = flush->data + flush->capacity - flush->bypass_bytes,
        .count = count,
        .position = blocks->position,
        .complete = blocks_complete,
        .ctx = flush,
    };
    if (parts[0].count > 0) {
        memcpy(transfer->data, parts[0].data, parts[0].count);
    }
    memcpy(transfer->data + parts[0].count, parts[1].data, parts[1].count);
    flush->bypass_running++;
    wal->bypass_running++;
    wal->counters.bytes_bypassed += count;
    io_transfer_start(wal->loop, transfer);
}
