/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/log/replica - a small reader of data folders that shares no code with recovery.
 *
 * Whoever asks whether two replicas agree does not want to hear it from the code that made them. So
 * this reads a store by the pages of docs/formats alone: of the engine it has the checksums,
 * Kafka's header of a batch and the names of files, and nothing of src/wal or of what reads
 * segments. It does less than a start, too: it repairs nothing, it only says what a start would
 * find.
 *
 *     segments     | batch | batch | batch |  up to what the checkpoint claims of them
 *     checkpoint                           | batch |  cached ones, not committed yet
 *     journal              . . . . . . . . . . . . | batch | batch |  the rest
 *
 * A log is these three, one after the other. What a segment holds behind the claim stands in the
 * journal as well, which is the one that counts.
 *
 * Invariants:
 *   RPR-1  Nothing in the folder is changed; what is read lies inside its file, whatever it says.
 *
 * Threads: the one that calls.   Reference: docs/formats/.
 */
#ifndef LOG_REPLICA_H
#define LOG_REPLICA_H

#include "base/bytes.h"
#include "base/err.h"
#include "base/limits.h"
#include "base/log_id.h"
#include "io/io.h"

/* A file in memory. */
struct replica_file {
    char path[PATH_BYTES_MAX];
    const uint8_t *data;
    size_t count;
};

/* A batch, where it lies. */
struct replica_batch {
    int64_t offset; /* Of its first record. */
    int64_t end;    /* One past its last. */
    int32_t epoch;
    bool is_damaged;                 /* Its checksum does not match. */
    struct bytes data;               /* The whole batch. Borrowed from the file. */
    const struct replica_file *file; /* Borrowed until the next batch. */
};

/* A batch that a checkpoint or the journal has. */
struct replica_row {
    struct bytes data;
    size_t file;
};

/* A log of a store, and what checkpoint and journal say of it. */
struct replica_log {
    char name[LOG_NAME_BYTES_MAX];
    struct log_id id;
    int64_t offset_start;
    int64_t offset_claimed;   /* Segments hold all below, for sure; rows go on from here. */
    int64_t offset_committed; /* What is known to be committed: another replica agrees with it. */
    uint64_t digest;          /* Of all that was appended below offset_claimed, if has_row. */
    uint64_t entry_number;    /* Of the last entry that was taken from the journal. */
    bool has_row;             /* The checkpoint knows it. */
    struct replica_row *rows;
    size_t row_count;
    size_t row_room;
};

/* An open data folder. */
struct replica {
    struct io *io;
    const char *path;
    struct io_file *lock;
    uint8_t storage_id[LOG_ID_BYTES];
    uint32_t shards;
    uint32_t journals;
    struct replica_log *logs; /* By name. */
    size_t log_count;
    size_t log_room;
    struct replica_file *files; /* Checkpoints and journals. */
    size_t file_count;
    size_t file_room;
};

/**
 * Open the store in the folder @path and read what its journals hold.
 *
 * Keeps @path. Gives: replica_close, also after an error. PYR_ERR_LOCKED: a process has it open.
 * PYR_ERR_CORRUPT names the file that makes no sense.
 */
MUST_CHECK enum pyr_err replica_open(struct io *io,
                                     const char *path,
                                     struct replica *ret_replica,
                                     struct pyr_error *reterr);

/** Close @replica. */
void replica_close(struct replica *replica);

/** Map the file @name of @replica's folder. Gives: replica_unmap. PYR_ERR_NOT_FOUND. */
MUST_CHECK enum pyr_err replica_map(const struct replica *replica,
                                    const char *name,
                                    struct replica_file *ret_file,
                                    struct pyr_error *reterr);

/** Undo replica_map; a zeroed @file is accepted. */
void replica_unmap(const struct replica *replica, struct replica_file *file);

/** Read all journals of @replica, whose logs are in the order of their ids. */
MUST_CHECK enum pyr_err replica_journals_read(struct replica *replica, struct pyr_error *reterr);

/** Read the batch at the front of @data; false if none of a length that fits stands there. */
bool replica_batch_get(struct bytes data, struct replica_batch *ret_batch);

/* A place in a log, between two batches. */
struct replica_cursor {
    const struct replica *replica;
    const struct replica_log *log;
    int64_t *bases; /* Of its segments, ascending. */
    size_t base_count;
    size_t base_next;
    size_t row_next;
    bool is_in_rows;          /* All segments were read. */
    size_t position;          /* In `file`. */
    struct replica_file file; /* The segment at hand. */
    bool is_cleaned;          /* Compaction has rewritten that one in its place. */
    bool has_digest;
    uint64_t digest;                  /* Of all that was appended before this place. */
    int64_t offset;                   /* Where the next batch begins; -1: nobody knows yet. */
    char fault[PATH_BYTES_MAX + 128]; /* Why it ended early; empty: it did not. */
};

/** Begin to read @log of @replica. Gives: replica_cursor_close. */
MUST_CHECK enum pyr_err replica_cursor_open(const struct replica *replica,
                                            const struct replica_log *log,
                                            struct replica_cursor *ret_cursor,
                                            struct pyr_error *reterr);

/** Step to the next batch; false at the end, or where the log cannot be read on: see fault. */
bool replica_next(struct replica_cursor *cursor, struct replica_batch *ret_batch);

/** Close @cursor; a zeroed one is accepted. */
void replica_cursor_close(struct replica_cursor *cursor);

#endif /* LOG_REPLICA_H */
