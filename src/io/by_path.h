/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Blocking operations on a whole file or a directory, for callers that keep no file open.
 *
 * Functions that return int return 0 or an errno value.
 */
#pragma once

#include "io/io.h"

/** Read the file @path like io_read_whole(). */
[[nodiscard]] int io_path_read(struct io *io,
                               const char *path,
                               struct bytes_mut span,
                               int64_t position,
                               size_t *ret_count);

/** Read all of the file @path, or return EFBIG if it exceeds @bytes_max. The caller must free the
 * result with io_free(). */
[[nodiscard]] int io_path_load(struct io *io,
                               const char *path,
                               int64_t bytes_max,
                               struct bytes_mut *ret_data);

/** Write @data to @path_new and rename that file to @path, without syncing the directory. Unless
 * @syncs is set, a power failure can leave the file with any contents. */
enum pyr_err io_path_replace(struct io *io,
                             const char *path,
                             const char *path_new,
                             struct bytes data,
                             bool syncs,
                             struct pyr_error *reterr);

/** Return whether the file @path is missing or has less than @bytes. Any other error proves
 * neither, and gives false. */
bool io_path_is_short(struct io *io, const char *path, int64_t bytes);

/** Return whether @path now names another file than the open @file. */
bool io_path_is_replaced(struct io *io, const char *path, struct io_file *file);

/** Write @path to @ret_path, which has PATH_BYTES_MAX bytes, with the working directory before it
 * if it is relative and the two fit. */
void io_path_make_absolute(const char *path, char *ret_path);

/** Call io_list(), and describe a failure in @reterr. */
enum pyr_err io_dir_list(struct io *io,
                         const char *dir,
                         struct io_entries *ret_entries,
                         struct pyr_error *reterr);

/** Return the number of entries in @dir, or 0 if it cannot be listed. */
size_t io_dir_count(struct io *io, const char *dir);

/** Return the size of all files in @dir and in three levels of directories below it, each rounded
 * up to a block. Files that disappear meanwhile or that are not accessible do not count. */
[[nodiscard]] int io_dir_bytes(struct io *io, const char *dir, int64_t *ret_bytes);

/** Call io_sync_dir(), and describe a failure in @reterr. */
enum pyr_err io_dir_sync(struct io *io, const char *dir, struct pyr_error *reterr);

/** Call io_sync_dir_waiting(). Any failure is PYR_ERR_IO, because it must not be retried. */
enum pyr_err io_dir_commit(struct io *io, const char *dir, struct pyr_error *reterr);

/** Sync the directory that contains @path. */
enum pyr_err io_dir_sync_parent(struct io *io, const char *path, struct pyr_error *reterr);

/** Return whether no path, descriptor or mapping in any process refers to the removed @file, so
 * that it can be truncated safely. Return false if the file system cannot tell. */
bool io_is_last_reference(struct io *io, struct io_file *file);

/** Open @path, which the caller is about to remove, for io_shrink(). Return NULL if the file has at
 * most @step_bytes or cannot be opened; its removal then frees it at once. */
struct io_file *io_open_to_shrink(struct io *io, const char *path, int64_t step_bytes);

/** Free up to @step_bytes of the removed *@file, because discarding all blocks of a large file at
 * once would stall the disk. Close the file and set *@file to NULL after the last step, after an
 * error, or if anything else still refers to the file. */
void io_shrink(struct io *io, struct io_file **file, int64_t step_bytes);
