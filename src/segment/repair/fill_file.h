/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A temporary file in a log's directory, which collects batches from a backup until compaction
 * fills the gaps of a segment with them. They may be as large as the segment, so they cannot wait
 * in memory. The file is never synced, and recovery removes it.
 *
 * All functions block, and may run on any thread.
 */
#pragma once

#include "io/io.h"

/** Write @batches at @position of the file in @dir, which is created if necessary. */
enum pyr_err fill_file_write(struct io *io,
                             const char *dir,
                             int64_t position,
                             struct bytes batches,
                             struct pyr_error *reterr);

/** Read and verify at least one batch from @position on, but nothing from @position_end on. The
 * caller must free the result with io_free(). */
enum pyr_err fill_file_read(struct io *io,
                            const char *dir,
                            int64_t position,
                            int64_t position_end,
                            struct bytes_mut *ret_batches,
                            struct pyr_error *reterr);

/** Try to remove the file from @dir. */
void fill_file_remove(struct io *io, const char *dir);
