/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Offline inspection of a WAL, for `pyralog log dump|verify|stat`.
 *
 * Inspection opens all files read-only and needs no event loop. The caller must lock the data
 * directory. It reads the WAL's flushes (group-commit writes) in order, up to the first hole:
 *
 *   wal_inspect_open -> wal_inspect_flush, wal_inspect_entry ... -> end, or PYR_ERR_CORRUPT
 *                         then, past the end:  wal_inspect_next_lost, wal_inspect_entry ...
 *
 * Invariants:
 *   INSP-1  Inspection writes nothing.
 *
 * Threads: one; blocks.
 */
#pragma once

#include "wal/format.h"

struct io;
struct wal_inspect;

/* The contents of the WAL's two metadata files: `checkpoint` (where replay starts) and `run` (how
 * many times the WAL has been started). */
struct wal_inspect_info {
    uint8_t storage_id[WAL_STORAGE_ID_BYTES];
    uint32_t shard;
    uint64_t file_bytes;
    uint32_t files;
    bool is_run_readable;
    uint64_t run;
    uint64_t checkpoint_number;
    uint64_t resume_position;
    uint64_t durable_upto;
    struct bytes checkpoint_body;   /* Valid until wal_inspect_close(). */
    uint32_t checkpoint_copies_bad; /* 0 or 1. */
};

struct wal_inspect_file {
    uint32_t slot;
    uint64_t generation; /* 0 if both headers are bad. */
    uint32_t headers_bad;
    bool is_needed; /* Replay may need to read this file. */
};

struct wal_inspect_entry {
    struct wal_entry entry;
    bool is_repeat;
    bool is_compressed; /* The file has the payload of `entry` only in compressed form. */
    uint64_t position;
};

/* Where the WAL's valid data ends, and whether the WAL is damaged. */
struct wal_inspect_end {
    bool is_corrupt;       /* Startup would have to repair the WAL, or would fail. */
    uint64_t position;     /* WAL position at which replay would stop. */
    uint32_t slot;         /* Number of the WAL file in which replay would stop. */
    int64_t in_file;       /* The offset in that file. */
    uint64_t durable_upto; /* Highest position known to have been durable. */
    char reason[PYR_ERROR_MESSAGE_MAX];
};

/** Open the WAL in @dir and @checkpoint_dir (see struct wal_options) read-only. The callback
 * @verify checks the payloads that carry their own checksum; pass NULL to skip that check. Return
 * PYR_ERR_CORRUPT if the WAL's checkpoint is unreadable. The caller must call wal_inspect_close().
 * Blocks. */
enum pyr_err wal_inspect_open(struct io *io,
                              const char *dir,
                              const char *checkpoint_dir,
                              wal_verify_fn verify,
                              struct wal_inspect **ret_inspect,
                              struct pyr_error *reterr);

/** Close @inspect (NULL does nothing). */
void wal_inspect_close(struct wal_inspect *inspect);

/** Fill @ret_info with the WAL's identity, checkpoint and run number (its count of starts). */
void wal_inspect_info(const struct wal_inspect *inspect, struct wal_inspect_info *ret_info);

/** Fill @ret_file for file @index; return false if there is none. */
bool wal_inspect_file(const struct wal_inspect *inspect,
                      uint32_t index,
                      struct wal_inspect_file *ret_file);

/** Return the header of the next WAL flush (one group-commit write), valid until the next call, or
 * NULL after the last. Return PYR_ERR_CORRUPT at a hole. Blocks. */
enum pyr_err wal_inspect_flush(struct wal_inspect *inspect,
                               const struct wal_flush_header **ret_header,
                               struct pyr_error *reterr);

/** Make wal_inspect_flush() report the flush with @sequence as corrupt, for @reason. The caller
 * uses this if data that the flush refers to is damaged. */
void wal_inspect_reject(struct wal_inspect *inspect, uint64_t sequence, const char *reason);

/** Like wal_discard_if_torn(), for the entry that wal_inspect_entry() has just returned. */
enum pyr_err wal_inspect_discard_if_torn(struct wal_inspect *inspect,
                                         bool *ret_is_torn,
                                         struct pyr_error *reterr);

/** Read the next intact entry of the current WAL flush (one group-commit write), or return false if
 * there is none. Its payload is valid until the next WAL flush is read. Also returns false if there
 * is no memory to decompress the entry; reading the next flush then fails. */
bool wal_inspect_entry(struct wal_inspect *inspect, struct wal_inspect_entry *ret_entry);

/** Fill @ret_end after wal_inspect_flush() has reached the end. */
void wal_inspect_end(const struct wal_inspect *inspect, struct wal_inspect_end *ret_end);

/** Instead of calling wal_inspect_flush(), make wal_inspect_next_lost() return every flush that the
 * files still hold, oldest first, including those from before the checkpoint. */
void wal_inspect_rewind(struct wal_inspect *inspect);

/** Return the next WAL write past the point where wal_inspect_flush() has stopped, or
 * NULL if there are no more. Blocks. */
enum pyr_err wal_inspect_next_lost(struct wal_inspect *inspect,
                                   const struct wal_flush_header **ret_header,
                                   struct pyr_error *reterr);
