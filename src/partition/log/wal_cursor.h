/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Iterates over the append entries of one log that are still in the WAL's files, oldest first, even
 * those that a checkpoint has made obsolete. The entries may include duplicates and batches that
 * were truncated later, and the batches' CRCs are not verified.
 *
 * Threads: any one thread at a time. The functions block.
 */
#pragma once

#include "partition/datadir/datadir.h"
#include "wal/inspect.h"

struct wal_cursor {
    /* Inputs. The other fields start as zeros. */
    const struct dir *dir;
    uint32_t shard;
    struct log_id log;

    /* The reader of the WAL's files; NULL until the first batch is needed. */
    struct wal_inspect *inspect;
    /* The highest run number (a count of the WAL's starts) among the WAL writes read so far. */
    uint64_t run;
    bool is_in_flush;
    bool is_at_end;
    struct wal_entry append; /* The append at which the cursor stands, cut down to one batch. */
    struct bytes rest;       /* The later batches of that append. */
    /* The error, if any, that stopped the cursor before the end of the WAL. */
    struct pyr_error error;
};

/** Advance @cursor to the next batch, or return false if there is none. */
bool wal_cursor_next(struct wal_cursor *cursor);

/** Advance @cursor to @offset, which also counts internal log entries, and return the batch that
 * starts there. The result is empty if the WAL has no such batch. */
struct bytes wal_cursor_find(struct wal_cursor *cursor, int64_t offset);

/** Release what @cursor holds. If it is used again, it starts over. */
void wal_cursor_close(struct wal_cursor *cursor);
