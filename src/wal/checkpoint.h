/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The WAL's two metadata files: `checkpoint` (where replay starts) and `run` (how many times
 * the WAL has been started). Below, a flush is one group-commit write to the WAL.
 *
 *   Body of `checkpoint`:   0 u64 number        32 u64 run of the previous flush
 *                           8 u64 file bytes    40 u64 its sequence number
 *                          16 u64 durable_upto  48 u64 its header checksum
 *                          24 u64 resume at     56 u32 its bytes used   60 u32 final run
 *                          64 the caller's body
 *   Body of `run`:          0 u64 run            8 u64 random number drawn at that start
 *                          16 u64 number of WAL files at that start
 *
 * A checkpoint has three steps:
 *   1. A job atomically replaces the `checkpoint` file.
 *   2. A mark (a WAL entry with the checkpoint's number and position) is appended and synced.
 *   3. Files entirely below that position become FREE and can be recycled.
 *
 * If an older `checkpoint` file is ever restored, replay finds a mark with a higher number and
 * fails, instead of reading files that have been recycled.
 *
 * Replay verifies each flush against the previous one, so a checkpoint must describe the flush just
 * before the position where replay starts. The WAL keeps such a description for only about 64
 * positions per file, so a checkpoint rounds the position that its caller asks for down to one of
 * these.
 *
 * Invariants:
 *   CHK-1  The caller that writes a checkpoint says from which WAL position replay is needed.
 *          Replay from that checkpoint starts at that position or earlier.
 *   CHK-2  A new checkpoint has a higher number than the previous one. The WAL position at which it
 *          tells replay to start is never earlier than the previous checkpoint's.
 *
 * Threads: the WAL's owner; the job touches only its own struct.
 */
#pragma once

#include "io/io.h"
#include "wal/dual_copy_file.h"

#define WAL_CHECKPOINT_HEADER_BYTES 64
#define WAL_RUN_BYTES               24

struct wal_checkpoint {
    uint64_t number;
    uint64_t file_bytes;
    uint64_t durable_upto;
    struct wal_link resume;
    uint32_t final_run; /* Unless 0, this run wrote nothing that the checkpoint lacks. */
    struct bytes body;
};

struct wal_run {
    uint64_t run;
    /* A random number chosen at each start. If the disk is restored from a backup, the start count
     * (`run`) can repeat an earlier value; this number still tells the two starts apart. */
    uint64_t random;
    uint64_t files; /* Number of WAL files. Finding fewer at startup means that some are missing. */
};

/* A checkpoint in progress. */
struct wal_checkpoint_work {
    int state;       /* enum wal_checkpoint_state. */
    uint64_t number; /* Number of the last checkpoint written. */
    struct wal_link resume;
    uint64_t mark_end; /* End position of the WAL entry that records this checkpoint. */
    struct io_job job;
    struct io *io;
    const char *dir;
    struct bytes_mut image;
    enum pyr_err err; /* Result. */
    struct pyr_error reason;
};

/** Encode the checkpoint fields that precede the caller's body into @data. */
void wal_checkpoint_encode(const struct wal_checkpoint *checkpoint,
                           uint8_t data[WAL_CHECKPOINT_HEADER_BYTES]);

/** Decode a checkpoint and return whether it is valid. The result points into @body. */
bool wal_checkpoint_decode(struct bytes body, struct wal_checkpoint *ret_checkpoint);

/** Return PYR_ERR_TOO_LARGE if a checkpoint cannot hold @body. */
enum pyr_err wal_checkpoint_check_bytes(struct bytes body, struct pyr_error *reterr);

/** Write a checkpoint file synchronously, for a new or renewed WAL. */
enum pyr_err wal_checkpoint_write(struct io *io,
                                  const char *dir,
                                  const struct wal_identity *identity,
                                  const struct wal_checkpoint *checkpoint,
                                  struct pyr_error *reterr);

/** Replace the `run` file, which counts the starts of the WAL. Blocks. */
enum pyr_err wal_run_write(struct io *io,
                           const char *dir,
                           const struct wal_identity *identity,
                           const struct wal_run *run,
                           struct pyr_error *reterr);

/** Read the `run` file, which counts the starts of the WAL. @identity may be NULL. Errors are those
 * of wal_dual_file_read(). Blocks. */
enum pyr_err wal_run_read(struct io *io,
                          const char *dir,
                          const struct wal_identity *identity,
                          struct wal_run *ret_run,
                          struct pyr_error *reterr);

/** Read the `checkpoint` file; errors as for wal_dual_file_read(). The body points into @ret_file,
 * which the caller must free with wal_dual_file_free(). Blocks. */
enum pyr_err wal_checkpoint_read(struct io *io,
                                 const char *dir,
                                 const struct wal_identity *identity,
                                 struct wal_checkpoint *ret_checkpoint,
                                 struct wal_dual_file *ret_file,
                                 struct pyr_error *reterr);
