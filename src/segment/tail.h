/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Protects the last, partly filled block of a .log against torn writes.
 *
 * The next append rewrites the block in which the synced data ends. A power failure then could
 * destroy acknowledged bytes that the WAL no longer has. So each sync of the active segment first
 * copies that block into the segment's sparse index file (.digest). That file has two slots for the
 * copy, used in turn, so the copy that crash recovery would need is never being overwritten.
 *
 * Slot layout, little-endian: "PYRTAIL1", then four bytes each for the block position, length,
 * sequence number and CRC32C (seeded with the segment identity). The data follows at byte 4096.
 */
#pragma once

#include "io/io.h"
#include "segment/segment.h"

/** Back up the partly filled last block of the segment @info, as protection against torn writes.
 * The segment's .digest index file holds two backups; this overwrites number @sequence % 2. Blocks
 * the calling thread, and does not sync. */
MUST_CHECK enum pyr_err segment_tail_save(struct io *io,
                                          struct segment_handle *handle,
                                          const struct segment_info *info,
                                          uint32_t sequence,
                                          struct pyr_error *reterr);

/** Restore the last, partly filled block of the .log from a backup, if the backup is valid and
 * differs from the block. The segment's index file holds two backups; this uses number @sequence %
 * 2. Sets *@ret_changed if the .log was written. Blocks the calling thread. */
MUST_CHECK enum pyr_err segment_tail_restore(struct io *io,
                                             const char *dir,
                                             const struct segment_identity *identity,
                                             uint32_t sequence,
                                             bool *ret_changed,
                                             struct pyr_error *reterr);

/** Get the sequence number of the newest valid backup of the .log's last block, or 0 if there is
 * none. Blocks. */
MUST_CHECK enum pyr_err segment_tail_last_sequence(struct io *io,
                                                   const char *dir,
                                                   const struct segment_identity *identity,
                                                   uint32_t *ret_sequence,
                                                   struct pyr_error *reterr);
