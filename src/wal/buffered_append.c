/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Appends that are in the page cache when wal_append() returns (WAL_NEED_WRITTEN_NOW).
 *
 * The WAL is normally written in flushes: block-aligned writes of a header and a group of entries.
 * A flush per entry would cost a block and a device write. Instead, an extent of the file is
 * reserved as an "open flush", and each entry is added to it by a small buffered write. The header
 * of an open flush is written first, so it cannot describe the entries. Each entry is therefore
 * validated by its own checksum, and the next flush's header records where the entries ended.
 *
 *   +--------+-------+-------+----+- - - - - - - - - -+--------------------------
 *   | header | entry | entry | .. |  not yet written   | next flush: records how
 *   | open   |       |       |    |                    | much of this one is used
 *   +--------+-------+-------+----+- - - - - - - - - -+--------------------------
 *   P                             P + used             P + extent
 *
 * The first write to a page covers all of it. Otherwise the kernel would first read the page from
 * the device, which takes as long as a hundred writes.
 *
 * The WAL reports its end as P + used, never P + extent. If the unused part were recorded as
 * durable, replay would find no entries there and report data loss.
 *
 * The open flush is closed when an entry does not fit in it or must go into a normal flush. It is
 * also closed before a sync, since a block with durable bytes is never rewritten (WAL-2). Closing
 * wastes the rest of the extent, so the first extent is small and later ones double in size.
 *
 * These writes need a second descriptor of the file. If that cannot be opened, the entry takes a
 * normal flush. A write error puts the whole WAL in the failed state.
 */
#include "base/assert.h"
#include "wal/internal.h"

enum {
    EXTENT_BYTES_MIN = 16 << 10,
    EXTENT_BYTES_MAX = 256 << 10,
};

/* Open file->buffered if it is not open yet. */
static int handle_get(struct wal *wal, struct wal_file *file)
{
    ASSERT(file->file);
    ASSERT(file->state == WAL_FILE_USED || file->state == WAL_FILE_READY);

    if (file->buffered) {
        return 0;
    }
    char path[PATH_BYTES_MAX];
    wal_files_path(&wal->files, file->slot, path);
    return io_open(wal->io, path, IO_OPEN_WRITE, &file->buffered);
}

/* Open both files in which the next flush may start, and return whether that has worked. */
static bool open_handles(struct wal *wal)
{
    struct wal_file *next = wal_files_after(&wal->files, wal->active->generation);

    return handle_get(wal, wal->active) == 0 && (!next || handle_get(wal, next) == 0);
}

void wal_buffered_advance(struct wal *wal)
{
    ASSERT(!wal->open || wal->open->state == WAL_FLUSH_STATE_OPEN);

    struct wal_flush *flush = wal->open;
    if (!flush || wal->order_first != flush) {
        return;
    }
    uint64_t end = flush->header.position + flush->used;
    ASSERT(end > wal->written_position && flush->written == flush->used);
    wal->written_position = end;
    flush->file->is_unsynced = true;
    wal->unsynced_end = end;
    ASSERT(wal->written_position >= wal->durable_position);
}

/* Write the entries newly added to the buffer @flush to the page cache. The first write to a page
 * covers the whole page, so that the kernel need not read it first. */
static enum pyr_err extent_write(struct wal *wal, struct wal_flush *flush, struct pyr_error *reterr)
{
    uint32_t from = flush->written;
    uint32_t pages_end = (uint32_t)align_up(from, BLOCK_BYTES);
    uint32_t to =
        flush->used <= pages_end ? flush->used : (uint32_t)align_up(flush->used, BLOCK_BYTES);
    ASSERT(to <= flush->header.bytes);
    ASSERT(from < to);

    struct bytes span = {flush->data + from, to - from};
    int64_t position = wal_file_position_of(&wal->identity, flush->header.position) + from;
    int error = io_write_whole(wal->io, flush->file->buffered, span, position, false);
    if (error != 0) {
        wal_flush_fail(wal, flush->file, "write to", error);
        return err_set(reterr, PYR_ERR_FAILED, "the WAL has failed: %s", wal->reason.message);
    }
    flush->written = flush->used;
    return PYR_OK;
}

void wal_buffered_close(struct wal *wal)
{
    struct wal_flush *flush = wal->open;
    ASSERT(flush->state == WAL_FLUSH_STATE_OPEN);

    wal->link = wal_link_after(&flush->header, flush->used);
    wal->tail_end = flush->header.position + flush->used;
    wal->is_last_empty = false;
    /* A WAL write repeats, for redundancy, the previous write's truncations, epoch changes and log
     * resets. This write held only appends, so the next one has nothing to repeat. */
    wal->repeat_count = 0;
    wal->repeat_list = 1 - wal->repeat_list;
    flush->state = WAL_FLUSH_STATE_WRITTEN;
    wal->open = nullptr;
    wal->counters.flushes++;
    wal->counters.bytes_written += flush->header.bytes;
    wal_flush_retire(wal);
}

static enum pyr_err extent_begin(struct wal *wal, uint64_t entry_bytes, struct pyr_error *reterr)
{
    if (wal->open) {
        wal_buffered_close(wal);
        uint32_t doubled = 2 * wal->extent_bytes;
        wal->extent_bytes = MIN(doubled, EXTENT_BYTES_MAX);
    } else {
        wal->extent_bytes = EXTENT_BYTES_MIN;
    }
    struct wal_flush *flush = nullptr;
    TRY(wal_flush_begin(wal, entry_bytes, wal->extent_bytes, WAL_CLASS_DATA, &flush, reterr));
    ASSERT(flush->used + entry_bytes <= flush->header.bytes);
    memset(flush->data + flush->used, 0, flush->header.bytes - flush->used);
    flush->state = WAL_FLUSH_STATE_OPEN;
    flush->needs_durable = false;
    flush->written = 0;
    flush->header.flags |= WAL_FLUSH_OPEN;
    flush->header.bytes_used = WAL_FLUSH_HEADER_BYTES;
    flush->header.durable_upto = wal->durable_position;
    wal_flush_header_encode(&wal->identity, &flush->header, flush->data);
    wal->open = flush;
    return PYR_OK;
}

enum pyr_err wal_buffered_append(struct wal *wal,
                                 const struct wal_entry *entry,
                                 uint64_t *ret_position,
                                 struct pyr_error *reterr)
{
    ASSERT(wal->state == WAL_STATE_OPEN);

    uint64_t bytes = wal_entry_bytes(entry);
    ASSERT(entry->kind == WAL_ENTRY_APPEND || entry->kind == WAL_ENTRY_APPEND_INDIRECT);

    bool fits = wal->open && wal->open->used + bytes <= wal->open->header.bytes;
    if (!fits && !open_handles(wal)) {
        TRY(wal_flush_append(wal, entry, WAL_CLASS_DATA, ret_position, reterr));
        wal->gathering->is_due = true;
        return PYR_OK;
    }
    if (!fits) {
        TRY(extent_begin(wal, bytes, reterr));
    }
    struct wal_flush *flush = wal->open;
    wal_entry_encode(entry, 0, flush->seed, flush->data, flush->used);
    wal_summary_add(wal->summary, entry, flush->header.sequence);
    flush->used += (uint32_t)bytes;
    TRY(extent_write(wal, flush, reterr));
    wal_buffered_advance(wal);
    wal->entries_end = flush->header.position + flush->used;
    *ret_position = wal->entries_end;
    wal->counters.entries++;
    wal->counters.bytes_entries += bytes;
    return PYR_OK;
}
