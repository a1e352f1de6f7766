/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/log/datadir - a data folder looked at while nobody has it open.
 *
 * Part of the path:  pyralog log stat|dump|verify|repair -> [offline] -> folder, wal/inspect, files
 *
 * Takes the folder's lock, as a start does, and writes nothing. What a log holds is the sum of two
 * things: the checkpoint's row says how far its segments reach, and the journal's entries go on
 * from there.
 *
 *     checkpoint row:  offset_end 4,000      journal: append 4,000..4,009, append 4,010..4,019
 *     the log ends at 4,020
 *
 * A replica's log may end with what is not committed, which a cut takes away again (replay.c).
 *
 * Invariants:
 *   OFF-1  Looking changes nothing in the folder but the process id in its lock file.
 *
 * Threads: the one that calls; blocks.   Memory: the heap.
 */
#ifndef LOG_DATADIR_H
#define LOG_DATADIR_H

#include "partition/datadir/checkpoint_format.h"
#include "partition/datadir/datadir.h"
#include "record/batch.h"
#include "wal/inspect.h"

/* The location of a batch that recovery would take from the checkpoint or the WAL. */
struct offline_batch {
    int64_t offset;
    int64_t offset_end;
    uint64_t position; /* In the WAL, or in the log's checkpoint_batches. */
    bool is_in_wal;
};

/* A log of the folder. */
struct offline_log {
    struct log_id id;
    char name[LOG_NAME_BYTES_MAX];
    uint32_t shard;
    bool has_folder;
    bool is_deleted;                       /* Its folder waits to be removed. */
    bool has_row;                          /* In a checkpoint, or in a deleted log's folder. */
    bool is_misplaced;                     /* That of another shard than its name maps to. */
    char name_wanted[LOG_NAME_BYTES_MAX];  /* What the row calls it, if that is not `name`. */
    char name_deleted[LOG_NAME_BYTES_MAX]; /* What a deleted log was called, or empty. */
    int64_t offset_start;
    int64_t offset_segments;  /* Synced segments reach so far, by the checkpoint. */
    int64_t offset_end;       /* With what the journal brings. */
    int64_t offset_committed; /* Of a replica, as far as it was noted. */
    int32_t epoch;            /* Of the last batch; -1 if none. */
    uint64_t segments;        /* .log files. */
    uint64_t bytes;           /* Of them. */
    uint64_t journal_batches; /* That a start takes from journal and checkpoint. */
    uint64_t journal_records;
    uint64_t journal_bytes;
    uint64_t entry_number;  /* Of its last entry. */
    uint64_t entry_claimed; /* The row covers this one and all before. */
    bool has_hole;          /* The journal's next entry does not follow. */
    bool is_replicated;
    struct segment_epoch *epochs; /* Of a replica, from the last batch of its row on. */
    size_t epoch_count;
    size_t epoch_room;
    bool has_digest;
    uint64_t digest; /* Running digest at offset_segments. */

    /* Filled only if keeps_batches is set. */
    bool keeps_batches;
    struct offline_batch *batches; /* In offset order. */
    size_t batch_count;
    size_t batch_capacity;
    struct bytes_mut checkpoint_batches; /* A copy of the batches in the log's checkpoint row. */
};

/* What a shard's journal came to. */
struct offline_journal {
    struct wal_inspect *inspect;
    struct wal_inspect_info info;
    struct wal_inspect_end end;
    char folder[PATH_BYTES_MAX];
    uint64_t flushes;
    uint64_t entries;
    bool was_clean; /* The last flush is that of a clean stop. */
};

/* An open folder. */
struct offline {
    struct io *io;
    bool owns_io;
    bool keeps_batches; /* See offline_open_batches. */
    struct io_loop *loop;
    struct folder folder;
    struct offline_journal *journals; /* One a shard; their chains are read to the end. */
    uint32_t journal_count;
    struct offline_log *logs; /* By name. */
    size_t log_count;
    size_t log_room;
    uint64_t quarantined; /* Entries of quarantine/. */
};

/** Open the store in the folder @path and read its checkpoints and journals. Gives: offline_close.
 *
 * PYR_ERR_CORRUPT only if nothing can be said; damage of a chain stands in journals[].end. */
MUST_CHECK enum pyr_err offline_open(const char *path,
                                     struct offline *ret_offline,
                                     struct pyr_error *reterr);

/** As offline_open, and record where the batches in checkpoints and WALs are, for a cursor. */
MUST_CHECK enum pyr_err offline_open_batches(const char *path,
                                             struct offline *ret_offline,
                                             struct pyr_error *reterr);

/** As offline_open, in the environment @io, which outlives @ret_offline. */
MUST_CHECK enum pyr_err offline_open_in(struct io *io,
                                        const char *path,
                                        struct offline *ret_offline,
                                        struct pyr_error *reterr);

/** Close @offline and give the lock back. A zeroed one is accepted. */
void offline_close(struct offline *offline);

/** Open the journal of shard @index again, to read it from its beginning. Gives: wal_inspect_close.
 */
MUST_CHECK enum pyr_err offline_journal_open(const struct offline *offline,
                                             uint32_t index,
                                             struct wal_inspect **ret_inspect,
                                             struct pyr_error *reterr);

/** Return the log called @name or with id @id (either may be NULL), or NULL. */
struct offline_log *offline_log_find(const struct offline *offline,
                                     const char *name,
                                     const struct log_id *id);

/** Let @log stand where @state, its row or its own file, says. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err offline_log_begin(struct offline_log *log,
                                          const struct log_state *state,
                                          struct pyr_error *reterr);

/** Take the next @entry that the journal has of @log. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err offline_log_take(struct offline_log *log,
                                         const struct wal_inspect_entry *entry,
                                         struct pyr_error *reterr);

#endif /* LOG_DATADIR_H */
