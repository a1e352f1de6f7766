/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The *.state files in a log's directory. Nothing can rebuild them, so each is kept twice
 * (io/mirror.h). Each ends with the CRC32C of all its preceding bytes.
 *
 * All calls block.
 */
#pragma once

#include "io/io.h"

/** Durably replace both copies of the file @name in @dir with @data. */
enum pyr_err state_file_write(struct io *io,
                              const char *dir,
                              const char *name,
                              struct bytes data,
                              struct pyr_error *reterr);

/** Read an intact copy of the file @name in @dir, which the caller must free with io_free(). Errors
 * are those of io_mirror_read(). */
enum pyr_err state_file_read(struct io *io,
                             const char *dir,
                             const char *name,
                             int64_t bytes_max,
                             struct bytes_mut *ret_data,
                             struct pyr_error *reterr);

enum state_file_status {
    STATE_FILE_INTACT,     /* At most an interrupted write had to be completed. */
    STATE_FILE_REPAIRED,   /* One copy was damaged. */
    STATE_FILE_UNREADABLE, /* No intact copy was found. */
};

/** Make both copies of the file @name in @dir equal, if one is intact. No write may be running. */
enum state_file_status state_file_repair(struct io *io, const char *dir, const char *name);

/** Remove the copies of the file @name in @dir that exist, without syncing the directory. */
enum pyr_err state_file_remove(struct io *io,
                               const char *dir,
                               const char *name,
                               struct pyr_error *reterr);
