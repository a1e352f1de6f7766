/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/log/wal_cursor.h"

#include "record/batch.h"

/* Read the next WAL entry, of whichever log, into @ret_entry. Return false at the end of the
 * WAL. */
static bool read_next_entry(struct wal_cursor *cursor, struct wal_inspect_entry *ret_entry)
{
    while (!cursor->is_in_flush || !wal_inspect_entry(cursor->inspect, ret_entry)) {
        const struct wal_flush_header *header = nullptr;
        if (wal_inspect_next_lost(cursor->inspect, &header, &cursor->error) != PYR_OK || !header) {
            return false;
        }
        /* Each WAL write carries a run number, which counts the starts of the WAL. Skip a write
         * whose number is lower than that of an earlier write: it is stale data that a torn write
         * has left behind. */
        cursor->is_in_flush = header->run >= cursor->run;
        cursor->run = MAX(header->run, cursor->run);
    }
    return true;
}

static enum pyr_err open_wal(struct wal_cursor *cursor)
{
    const struct dir *dir = cursor->dir;
    char path[PATH_BYTES_MAX];
    char checkpoint_path[PATH_BYTES_MAX];

    dir_wal_files_path(dir, dir->wal_generation, cursor->shard, path);
    dir_wal_path(dir, dir->wal_generation, cursor->shard, checkpoint_path);
    return wal_inspect_open(dir->io, path, checkpoint_path, nullptr, &cursor->inspect,
                            &cursor->error);
}

/* Move @cursor to the first batch of @entry. */
static void start_entry(struct wal_cursor *cursor, const struct wal_entry *entry)
{
    struct batch_iter first = {.rest = entry->parts[0]};

    cursor->append = *entry;
    if (batch_iter_try_next(&first)) {
        cursor->append.parts[0] = first.data;
        cursor->rest = first.rest;
    }
}

/* Advance @cursor to the next batch of its entry, if there is one (PAR-14). */
static bool next_in_entry(struct wal_cursor *cursor)
{
    struct batch_iter iter = {.rest = cursor->rest};

    if (!batch_iter_try_next(&iter)) {
        return false;
    }
    cursor->append.parts[0] = iter.data;
    cursor->append.offset = iter.header.base_offset;
    cursor->rest = iter.rest;
    return true;
}

bool wal_cursor_next(struct wal_cursor *cursor)
{
    if (!cursor->inspect && !cursor->is_at_end) {
        cursor->is_at_end = open_wal(cursor) != PYR_OK;
        if (cursor->inspect) {
            wal_inspect_rewind(cursor->inspect);
        }
    }
    if (next_in_entry(cursor)) {
        return true;
    }
    while (!cursor->is_at_end) {
        struct wal_inspect_entry next;
        if (!read_next_entry(cursor, &next)) {
            cursor->is_at_end = true;
        } else if (next.entry.kind == WAL_ENTRY_APPEND &&
                   log_id_equal(&next.entry.log, &cursor->log)) {
            start_entry(cursor, &next.entry);
            return true;
        }
    }
    return false;
}

struct bytes wal_cursor_find(struct wal_cursor *cursor, int64_t offset)
{
    while (!cursor->is_at_end && (!cursor->inspect || cursor->append.offset < offset)) {
        (void)wal_cursor_next(cursor);
    }
    bool is_found = !cursor->is_at_end && cursor->append.offset == offset;
    return is_found ? cursor->append.parts[0] : (struct bytes){0};
}

void wal_cursor_close(struct wal_cursor *cursor)
{
    wal_inspect_close(cursor->inspect);
    *cursor = (struct wal_cursor){.dir = cursor->dir, .shard = cursor->shard, .log = cursor->log};
}
