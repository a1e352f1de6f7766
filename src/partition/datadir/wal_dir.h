/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The WAL directory: a place outside the data directory for the WAL's files, so that they can have
 * a device of their own (the setting storage.wal.dir).
 *
 *   <wal>/pyralog.waldir          marker file, mirrored
 *   <wal>/lock                    held while open
 *   <wal>/<generation>.<shard>/   the `*.wal` files of one shard
 *
 * The checkpoints stay in the data directory, so the loss of this device costs only the WAL's
 * files.
 *
 * A WAL directory gets a random id when a store claims it. Its marker file and pyralog.store both
 * hold that id and a counter. Each start advances the counter by two, in three writes: the WAL
 * directory's by one, the data directory's by two, and the WAL directory's by one again. The two
 * thus differ by at most one after a crash, and by more if either device has missed a start.
 *
 * The WAL moves like a change of the shard count (partition/reshard.h): the next generation is
 * created in the new place, and one write of pyralog.store switches to it.
 *
 * Invariants:
 *   FLD-7  a store opens for writing only with the WAL directory of its last start, until an
 *          operator gives that one up
 *   FLD-8  a store claims only a directory that is empty, or that it has claimed and never used
 *
 * Threads: the opening thread. The functions block. See docs/reference/formats/datadir.md.
 */
#pragma once

#include "partition/datadir/datadir.h"

#define WAL_DIR_MARKER_NAME "pyralog.waldir"

/** Check that the new store @dir could keep its WAL in @path, without changing anything. */
enum pyr_err wal_dir_check_new(const struct dir *dir, const char *path, struct pyr_error *reterr);

/** Verify and lock the WAL directory of @dir, if it has one. If options->wal_path names another
 * place, claim that too, and set dir->is_moving_wal. For dir_open(). */
enum pyr_err wal_dir_open(struct dir *dir,
                          struct io_loop *loop,
                          const struct dir_options *options,
                          struct pyr_error *reterr);

/** Begin to use the place to which the WAL of @dir has just moved. */
enum pyr_err wal_dir_start(struct dir *dir, struct pyr_error *reterr);

/** Remove the marker file of the place that the WAL of @dir has left, on a best-effort basis. */
void wal_dir_release_old(struct dir *dir);

/** Fail if a read-only open of @dir could not examine its WAL directory, for example because it is
 * in use. Otherwise, a dir->wal_dir_error means that the WAL is missing or stale. */
enum pyr_err wal_dir_check_examined(const struct dir *dir, struct pyr_error *reterr);

/** Durably give up the WAL directory of @dir, which has dir->wal_dir_error. The next start finds
 * that the WAL's files are lost. */
enum pyr_err wal_dir_give_up(struct dir *dir, struct pyr_error *reterr);

/** Release the lock of @wal_dir, if it is held. */
void wal_dir_close(struct io *io, struct wal_dir *wal_dir);
