/* SPDX-License-Identifier: Apache-2.0 */
/*
 * WAL bypass: large batches are written once, to their segment, instead of twice.
 *
 * The position that a batch will have in the active segment is known when it is appended. Its whole
 * disk blocks are written there at once, and its WAL entry holds only a reference to them and the
 * partial blocks at either end:
 *
 *   segment   | earlier batches |    |########|########|########|   |
 *   WAL entry         reference  head                            tail
 *
 * If the previous batch also bypassed the WAL and is not flushed yet, the write includes the block
 * that the two share, so that the file has no gap for the flush to fill. Recovery never reads that
 * block, because the two WAL entries hold its bytes.
 *
 * The rest of the code treats such a batch as if it were in the WAL. It stays in the cache until it
 * is committed and flushed, and the blocks lie beyond the segment's end until then. Recovery reads
 * them back while it replays the entry. A follower that is catching up does the same with a run of
 * small batches. See docs/internals/decisions/0049-large-batches-bypass-the-wal.md.
 *
 * Invariants:
 *   PAR-12  Batches bypass the WAL only in the segment that holds the durable recovery point,
 *           because recovery deletes all later segments.
 *   PAR-13  While a bypass or its truncation is not durable, only durable batches are flushed,
 *           and not the newest of those, whose last block the bypass may be writing.
 */
#pragma once

#include "wal/wal.h"

struct partition;

/** Append the batches of the WAL entry @entry so that they bypass the WAL: their whole disk blocks
 * are written to the segment, and the WAL gets only a reference and the partial blocks. The batches
 * must be in entry.parts[0], start at the log end, and end at @offset_end. Returns
 * PYR_ERR_UNSUPPORTED if the caller must write them to the WAL as usual; other errors are those of
 * wal_append(). */
enum pyr_err bypass_append(struct partition *partition,
                           struct wal_entry entry,
                           int64_t offset_end,
                           struct pyr_error *reterr);

/** Return whether batches with a total size of @bytes may be written directly to their segment
 * instead of the WAL, so that the caller should try bypass_append(). */
bool bypass_is_eligible(const struct partition *partition, size_t bytes);

/** Return the byte position in the active segment at which the batch of the log's next WAL entry
 * will be stored. */
int64_t bypass_position(const struct partition *partition);

/* Batches that were written directly to a segment, as read back for the WAL entry that refers to
 * them. */
struct bypass_read {
    uint8_t *memory;      /* The buffer that holds `batches`. The caller frees it with io_free(). */
    struct bytes batches; /* The intact batches, up to the first that is damaged or overwritten. */
    int64_t position;     /* Where `batches` start in the segment; -1 if it lacks them. */
    bool is_complete;     /* No batch is missing. */
};

/** Read back batches that bypassed the WAL. @entry is the WAL entry that refers to them, and @dir
 * is the log's directory. Batches that start before @offset are skipped. Missing batches are not an
 * error, because a later WAL entry may truncate them. Blocks. */
enum pyr_err bypass_read(struct io *io,
                         const char *dir,
                         const struct wal_entry *entry,
                         int64_t offset,
                         struct bypass_read *ret_read,
                         struct pyr_error *reterr);

/** Make the blocks that @entry refers to durable, as far as they exist. That can mean to write
 * them again, because reads still see the blocks of a failed sync, but the next sync skips them.
 * Does not read the payload of @entry. Blocks. */
enum pyr_err bypass_make_durable(const struct partition *partition,
                                 const struct wal_entry *entry,
                                 struct pyr_error *reterr);
