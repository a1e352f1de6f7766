/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Protects the last, partly filled block of a segment's files against torn writes and bad sectors.
 *
 * A file system reads a block before it changes a part of it, so a bad sector there makes an append
 * fail. Until a segment is sealed, the last block of each of its files is therefore also kept in
 * memory. If a write fails and that block is unreadable, the whole block is written from the copy,
 * which needs no read and heals the sector on most disks. Any other failed write is permanent, and
 * so is every failed writeback or fsync (SEG-6).
 *
 * The next append rewrites the block in which the synced data of the .log ends. A power failure
 * then could destroy acknowledged bytes that the WAL no longer has. So each sync of the active
 * segment first copies that block into the segment's sparse index file (.digest). That file has two
 * slots for the copy, used in turn, so the copy that crash recovery would need is never being
 * overwritten.
 *
 * Slot layout, little-endian: "PYRTAIL1", then four bytes each for the block position, length,
 * sequence number and CRC32C (seeded with the segment identity). The data follows at byte 4096.
 *
 * Invariants:
 *   SEG-19  A write that failed with an I/O error is repeated only once, and only after the
 *           unreadable block in which it starts was rewritten with the bytes that it had.
 */
#pragma once

#include "io/io.h"
#include "segment/segment.h"

/* -- The copies in memory -- */

/* The last blocks of a segment's files, while a job writes to them. Between jobs, only their used
 * bytes are kept, one after the other, in the field `tails` of struct segment. */
struct segment_tails {
    uint8_t blocks[SEGMENT_KIND_COUNT][BLOCK_BYTES];
};

/** Return whether @kind is the .index or the .timeindex. Their last blocks are written late. */
static inline bool segment_kind_is_kafka_index(enum segment_kind kind)
{
    return kind == SEGMENT_KIND_INDEX || kind == SEGMENT_KIND_TIMEINDEX;
}

/** Return the last block of the file @kind in @packed, which belongs to the segment @info. */
struct bytes segment_tail_of(const uint8_t *packed,
                             const struct segment_info *info,
                             enum segment_kind kind);

/** Return the blocks in @packed, which belongs to the segment @info, or NULL if out of memory. Free
 * them with io_free. */
struct segment_tails *segment_tails_unpack(struct io *io,
                                           const uint8_t *packed,
                                           const struct segment_info *info);

/** Update @tails for @data, which extends the file @kind at @position. */
void segment_tails_extend(struct segment_tails *tails,
                          enum segment_kind kind,
                          int64_t position,
                          struct bytes data);

/** Return the bytes of @tails that the segment @info uses, or NULL if out of memory. Free them with
 * io_free. */
uint8_t *segment_tails_pack(struct io *io,
                            const struct segment_tails *tails,
                            const struct segment_info *info);

/** Return the size of the packed last blocks of the segment @info. */
size_t segment_tails_bytes(const struct segment_info *info);

/** Read the last blocks of the segment @info in @dir, in the form that segment_tails_pack returns.
 * Blocks. */
enum pyr_err segment_tails_load(struct io *io,
                                const char *dir,
                                const struct segment_info *info,
                                uint8_t **ret_packed,
                                struct pyr_error *reterr);

/** If the block in which @file's data ends at @end is unreadable, overwrite it with @tail, which is
 * its used part, and with zeros. Return whether that was done. Blocks, and does not sync. */
bool segment_tail_rewrite(struct io *io, struct io_file *file, int64_t end, const uint8_t *tail);

/* -- The backups in the .digest file -- */

/** Back up @tail, the last block of the .log of the segment @info, as protection against torn
 * writes. The segment's .digest index file holds two backups; this overwrites number @sequence % 2.
 * Blocks the calling thread, and does not sync. */
enum pyr_err segment_tail_save(struct io *io,
                               struct segment_handle *handle,
                               const struct segment_info *info,
                               const uint8_t *tail,
                               uint32_t sequence,
                               struct pyr_error *reterr);

/** Restore the last, partly filled block of the .log from a backup, if the backup is valid and
 * differs from the block. The segment's index file holds two backups; this uses number @sequence %
 * 2. Sets *@ret_changed if the .log was written. Blocks the calling thread. */
enum pyr_err segment_tail_restore(struct io *io,
                                  const char *dir,
                                  const struct segment_identity *identity,
                                  uint32_t sequence,
                                  bool *ret_changed,
                                  struct pyr_error *reterr);

/** Get the sequence number of the newest valid backup of the .log's last block, or 0 if there is
 * none. Blocks. */
enum pyr_err segment_tail_last_sequence(struct io *io,
                                        const char *dir,
                                        const struct segment_identity *identity,
                                        uint32_t *ret_sequence,
                                        struct pyr_error *reterr);
