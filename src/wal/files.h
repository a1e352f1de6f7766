/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of WAL files, and the creation, growth and recycling of a file.
 *
 * A file is named after its slot, a number assigned at creation. It keeps that name and never
 * shrinks, unless it is damaged.
 * The generation in its header increases each time the file is reused, and orders the WAL's files.
 * Below, "job" means work on a pool thread, and the "mark" is the WAL entry that ends a checkpoint.
 *
 *       created (job)                       first flush              checkpoint mark is durable
 *   -----------------> READY (generation) ------------------> USED ---------------------------+
 *                        ^                                                                    |
 *                        +---- PREPARING <---- recycled (job): a new generation ------- FREE <+
 *
 *   Creating:   create and preallocate `<slot>.new`, write zeros and both headers, sync,
 *               rename to `<slot>.wal`, sync the directory.
 *   Recycling:  write header copy 0 durably, then copy 1.
 *   Growing:    extend the file durably, then rewrite both headers as for recycling.
 *
 * So after any crash a .wal file has at least one good header and at least the length that the
 * header records. Anything else is damage, and wal_files_retire() takes such a file out of use.
 *
 * If the disk fills up during creation, the .new file is removed and the error is
 * PYR_ERR_DISK_FULL. An I/O error fails the WAL.
 *
 * Invariants:
 *   WALX-1  If a WAL file is ready for use or already used (state READY or USED), its name and both
 *           copies of its header are on stable storage.
 *   WALX-2  A generation is never used twice, even across crashes.
 *
 * Threads: the WAL's owner. wal_prepare_run() and wal_prepare_resize() run on a pool thread.
 */
#pragma once

#include "io/io.h"
#include "wal/format.h"

/* A new WAL file is filled with zeros in writes of this size. They are small because each one
 * delays appends on the same device. */
#define WAL_ZERO_BYTES (1 << 17)

enum wal_file_state {
    WAL_FILE_FREE,      /* Holds nothing that is still needed. */
    WAL_FILE_PREPARING, /* Being recycled by a job. */
    WAL_FILE_READY,     /* Preallocated and ready for use. */
    WAL_FILE_USED,      /* Being written, or holds data that replay needs. */
    WAL_FILE_DAMAGED,   /* Its generation is unknown, so its usable length is 0. */
};

struct wal_file {
    enum wal_file_state state;
    uint32_t slot;
    uint64_t generation; /* 0: not known. */
    /* The generation of the file's first flush when it was opened, or 0. A recycled file keeps its
     * earlier flushes until it is written again. */
    uint64_t generation_written;
    uint64_t bytes; /* Usable length; less than identity.file_bytes until fully grown. */
    /* Position up to which an unfinished extension has filled the file with zeros, or 0. */
    uint64_t bytes_zeroed;
    /* The length that a waiting entry needs the file to have, or 0. It may exceed the length to
     * which files normally grow on this disk, and holds until the next checkpoint. */
    uint64_t bytes_wanted;
    uint64_t bytes_cut; /* How much of that length a truncated file lacks. */
    bool is_damaged;    /* The file has a hole, a bad sector or the wrong length. */
    bool is_kept; /* It has batches that recovery could not use, so it is retired as if damaged. */
    struct io_file *file;
    struct io_file *buffered; /* Descriptor without O_DIRECT; opened on demand. */
    bool is_unsynced;         /* The file has written data that is not yet durable. */
    bool is_sync_due;         /* The WAL sync in progress has yet to fsync this file. */
    bool has_stale_header;    /* A crash interrupted a header update. */
    uint8_t headers_bad;      /* Number of this file's header copies that failed validation. */
};

struct wal_files {
    struct io *io;
    struct wal_identity identity;
    const char *dir; /* Borrowed from the WAL. */
    bool is_direct;
    bool is_read_only;
    bool is_low_space; /* Create no files, and grow one only for a waiting entry. */
    struct wal_file *rows;
    uint32_t count;
    uint32_t short_count; /* Number of WAL files not yet extended to their full length. */
    uint32_t rows_max;
    uint32_t count_expected; /* The number of files at the last start, if known. */
    uint64_t generation_next;
};

struct wal_files_options {
    struct io *io;
    const char *dir;
    const struct wal_identity *identity; /* The WAL that the files must belong to. */
    uint32_t rows_max; /* Capacity of the table of WAL files; raised if more files exist. */
    bool is_read_only; /* For offline inspection: never sync or modify a file. */
    bool without_direct;
};

/** Open and sync all WAL files, and read their headers. Call wal_files_close() even after a
 * failure. A damaged file is marked as such, and is not an error. Blocks. */
enum pyr_err wal_files_open(struct wal_files *files,
                            const struct wal_files_options *options,
                            struct pyr_error *reterr);

/** Close all files. Accepts a zeroed @files. */
void wal_files_close(struct wal_files *files);

/** Read @span at @position of @file, with zeros for the blocks that are unreadable or cut off.
 * *@ret_is_lost says whether there are any. Return 0 or an errno value; more than
 * WAL_BAD_BLOCKS_MAX unreadable blocks are an error. Blocks. */
[[nodiscard]] int wal_files_salvage(const struct wal_files *files,
                                    const struct wal_file *file,
                                    int64_t position,
                                    struct bytes_mut span,
                                    bool *ret_is_lost);

/** Mark @file, which is a row of @files, as damaged. */
static inline void wal_files_mark_damaged(const struct wal_files *files,
                                          const struct wal_file *file)
{
    files->rows[file - files->rows].is_damaged = true;
}

/** Return the first damaged file, or NULL. */
const struct wal_file *wal_files_damaged(const struct wal_files *files);

/** Return whether the file that follows @generation may be one that is missing or unreadable. */
bool wal_files_may_lack_next(const struct wal_files *files, uint64_t generation);

/** Rename the damaged files to `<slot>.<@number>.damaged`, so that their bytes are kept and their
 * sectors are not used again. All other files become FREE. Blocks. */
enum pyr_err wal_files_retire(struct wal_files *files, uint64_t number, struct pyr_error *reterr);

/** Return the file of @generation, or NULL. */
struct wal_file *wal_files_find(const struct wal_files *files, uint64_t generation);

/** Return the READY or USED WAL file with the next sequence number after @generation, or NULL. */
struct wal_file *wal_files_after(const struct wal_files *files, uint64_t generation);

/** Return how many files are in @state. */
uint32_t wal_files_count(const struct wal_files *files, enum wal_file_state state);

/** Write the path of the WAL file numbered @slot (`<slot>.wal`) to @path. */
void wal_files_path(const struct wal_files *files, uint32_t slot, char path[PATH_BYTES_MAX]);

/** Durably rewrite the two copies of the header of @file, after one copy was found corrupt or
 * stale. Blocks. */
enum pyr_err wal_files_repair_headers(struct wal_files *files,
                                      struct wal_file *file,
                                      struct pyr_error *reterr);

/** Return how many bytes can still be written to @file from the WAL position @position on. */
static inline uint64_t wal_files_left(const struct wal_files *files,
                                      const struct wal_file *file,
                                      uint64_t position)
{
    uint64_t left = wal_file_left(&files->identity, position);
    uint64_t missing = files->identity.file_bytes - file->bytes;
    return left > missing ? left - missing : 0;
}

/** Return the size of each write when zero-filling a WAL file. */
static inline size_t wal_zero_bytes(const struct wal_identity *identity)
{
    ASSERT(identity->file_bytes >= (uint64_t)WAL_FILE_BYTES_MIN);
    ASSERT(identity->file_bytes % BLOCK_BYTES == 0);

    uint64_t bytes = identity->file_bytes;
    return bytes < WAL_ZERO_BYTES ? (size_t)bytes : WAL_ZERO_BYTES;
}

/* -- Creating, recycling or growing one file, as a blocking job -- */

struct wal_prepare {
    struct io *io;
    struct wal_file_header header; /* The header to write. */
    struct io_file *file;          /* The file to recycle, or the newly created file. */
    bool is_direct;
    bool is_recycling;
    bool may_wait; /* Wait for a free file descriptor. Startup reports the error instead. */
    const char *dir;
    uint8_t *zeros;      /* An aligned buffer of wal_zero_bytes() zeros; borrowed. */
    uint8_t *block;      /* Borrowed, aligned buffer of BLOCK_BYTES for the file header. */
    int64_t old_bytes;   /* The length of a file before it is resized. */
    int64_t zeros_start; /* The job writes zeros from this position, up to `zeros_end`. */
    int64_t zeros_end;
    /* Write the zeros only if the file system cannot allocate the space without them. */
    bool may_skip_zeros;
    enum pyr_err err;        /* Result. */
    struct pyr_error reason; /* Result. */
};

/** Set up @prepare to recycle a FREE WAL file or, if there is none, to create a file of @new_bytes
 * bytes. The file gets the next generation (sequence) number; a recycled one keeps its length, and
 * so does the replacement of a lost one. Return false if no file is free and none may be
 * created. */
bool wal_prepare_begin(struct wal_files *files, uint64_t new_bytes, struct wal_prepare *prepare);

/** Create or recycle the WAL file that @prepare describes. Modifies no memory outside @prepare.
 * Blocks; may be called from any thread. */
void wal_prepare_run(struct wal_prepare *prepare);

/** Finish creating or recycling a WAL file: mark it READY in @files, unless the job @prepare
 * failed. */
void wal_prepare_end(struct wal_files *files, struct wal_prepare *prepare);

/** Grow or shrink the WAL file that @prepare describes from prepare->old_bytes to
 * prepare->header.bytes bytes, and record that in both copies of the file's header. If
 * prepare->zeros_end is short of the new length, only write the zeros up to there. After
 * PYR_ERR_DISK_FULL or PYR_ERR_NO_MEMORY the file is still usable at its old length. Modifies no
 * memory outside @prepare. Blocks; may be called from any thread. */
void wal_prepare_resize(struct wal_prepare *prepare);
