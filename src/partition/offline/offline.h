/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Read-only access to a data directory, for the `pyralog log` commands and for live_log.h.
 *
 * Opening normally takes the directory lock, as a node would. The last checkpoint says where each
 * log's segments end, and the WAL supplies the batches after that. In a replicated log, those may
 * include uncommitted batches that a later WAL entry truncates (offline_replay.c).
 *
 * Invariants:
 *   OFF-1  Inspecting a data directory offline changes nothing in it, except the process ID in its
 *          lock file.
 *
 * Threads: blocks the calling thread. Memory: heap.
 */
#pragma once

#include "partition/datadir/checkpoint_format.h"
#include "partition/datadir/datadir.h"
#include "partition/log/bypass.h"
#include "record/batch.h"
#include "segment/repair/verify.h"
#include "wal/inspect.h"

/* Where to find a batch that recovery would replay: in the WAL, or among the uncommitted batches
 * that are saved in the checkpoint file. */
struct offline_batch {
    int64_t offset_end;
    uint64_t position; /* Byte position in the WAL, or in the log's copied_batches. */
    bool is_in_wal;
};

/* A batch that was written directly to a segment instead of the WAL, but cannot be read from that
 * segment. */
struct offline_missing {
    /* The number of the WAL write that refers to the batch; 0 if nothing is missing. */
    uint64_t sequence;
    char reason[PYR_ERROR_MESSAGE_MAX];
};

/* One log in the data directory. */
struct offline_log {
    struct io *io;
    struct log_id id;
    char name[LOG_NAME_BYTES_MAX];
    uint32_t shard;
    bool has_dir;
    /* The log is so small that the checkpoint and the WAL hold all its records, so it has no
     * directory (partition/shard/inline_log.h). */
    bool is_inline;
    bool is_deleted;   /* The log's directory is awaiting removal. */
    bool has_row;      /* The log's state was found in a checkpoint or a deleted.state file. */
    bool is_misplaced; /* The log is listed in the checkpoint of the wrong shard. */
    /* The log's name according to the checkpoint, if it differs from `name`. */
    char name_wanted[LOG_NAME_BYTES_MAX];
    char name_deleted[LOG_NAME_BYTES_MAX]; /* The original name of a deleted log, or empty. */
    int64_t offset_start;
    /* The log start offset as consumers see it, which does not count internal log entries. */
    int64_t record_start;
    int64_t offset_segments;  /* End of the synced segments, according to the checkpoint. */
    int64_t offset_end;       /* Log end offset after WAL replay. */
    int64_t offset_committed; /* Last recorded high watermark of a replica. */
    int32_t epoch;            /* Epoch of the last batch; -1 if none. */
    int64_t clock_ms;         /* The latest time that the checkpoint has for the log. */
    uint64_t segments;        /* Number of .log files. */
    int64_t *bases;           /* The segments' base offsets, ascending. */
    uint64_t bytes;           /* Total size of the .log files. */
    uint64_t wal_batches;     /* Batches that recovery replays from the WAL and checkpoint. */
    uint64_t wal_records;
    uint64_t wal_bytes;
    uint64_t entry_number; /* Sequence number of this log's last WAL entry. */
    /* The checkpoint covers this log's WAL entries up to this sequence number. */
    uint64_t entry_checkpointed;
    bool has_gap; /* Some of the log's WAL entries are missing. */
    /* If a batch at `offset_end` was written directly to a segment and is missing there: the number
     * of the WAL write that refers to it. Otherwise 0. The next field identifies that segment. */
    uint64_t missing_sequence;
    int64_t missing_segment;
    bool is_replicated;
    /* For a replicated log, lists the batches after the checkpoint that either start a leader epoch
     * or are internal (non-user) entries. Each element's internal_count is the number of internal
     * entries up to and including its batch. */
    struct segment_epoch *epochs;
    size_t epoch_count;
    size_t epoch_capacity;
    uint64_t digest;           /* The running hash of the log's batches up to `offset_segments`. */
    struct bytes_mut versions; /* A copy of the checkpoint's list (segment/versions.h). */

    /* If true, replay fills `batches` and `copied_batches`; otherwise they stay empty. */
    bool keeps_batches;
    struct offline_batch *batches; /* Where the replayed batches are, in offset order. */
    size_t batch_count;
    size_t batch_capacity;
    /* A copy of those batches of this log that are not in the WAL: they are stored in the
     * checkpoint, were written directly to a segment, or are compressed in the WAL. */
    struct bytes_mut copied_batches;
    size_t copied_capacity;
};

/* The result of reading one shard's WAL. */
struct offline_wal {
    /* The WAL's reader, or NULL if the checkpoint is lost. Then only `end` and the paths are
     * set. */
    struct wal_inspect *inspect;
    struct wal_inspect_info info;
    struct wal_inspect_end end;
    char dir[PATH_BYTES_MAX];
    char checkpoint_dir[PATH_BYTES_MAX];
    struct offline_missing missing;
    uint64_t flushes;
    uint64_t entries;
    bool was_clean; /* The last WAL write marks a clean shutdown. */
};

/* An open data directory. */
struct offline {
    struct io *io;
    bool owns_io;
    bool keeps_batches;    /* The logs keep their replayed batches; see offline_open_batches. */
    const char *live_name; /* Only this log keeps its batches; see offline_open_live. */
    struct io_loop *loop;
    struct dir dir;
    struct offline_wal *wals; /* The WAL of each shard, read to its end. */
    uint32_t wal_count;
    struct offline_log *logs; /* All logs, sorted by name. */
    size_t log_count;
    size_t log_capacity;
    uint64_t quarantined; /* The number of entries in the directory quarantine/. */
};

/**
 * Open the data directory @path and read its checkpoints and WALs. The caller must call
 * offline_close.
 *
 * Returns PYR_ERR_CORRUPT only if the directory cannot be interpreted at all. Damage within a WAL
 * is reported in that WAL's `end` field.
 */
enum pyr_err offline_open(const char *path, struct offline *ret_offline, struct pyr_error *reterr);

/** Open like offline_open_in, and also record where each batch lies in the WAL files and in the
 * checkpoint files (a shard's saved state, which can include batches), so that those batches can be
 * read later. */
enum pyr_err offline_open_batches(struct io *io,
                                  const char *path,
                                  struct offline *ret_offline,
                                  struct pyr_error *reterr);

/** Open like offline_open, using @io, which must outlive @ret_offline, or else is NULL. */
enum pyr_err offline_open_in(struct io *io,
                             const char *path,
                             struct offline *ret_offline,
                             struct pyr_error *reterr);

/** Open like offline_open_in, but without the lock, so the result can be inconsistent (live_log.h).
 * The log @name gets all of its replayed batches in `copied_batches`. */
enum pyr_err offline_open_live(struct io *io,
                               const char *path,
                               const char *name,
                               struct offline *ret_offline,
                               struct pyr_error *reterr);

/** Close @offline and unlock its data directory. A zeroed struct is accepted. */
void offline_close(struct offline *offline);

/** Reopen the WAL of shard @index to read it from the start. The caller must call
 * wal_inspect_close. */
enum pyr_err offline_wal_open(const struct offline *offline,
                              uint32_t index,
                              struct wal_inspect **ret_inspect,
                              struct pyr_error *reterr);

/** Return the log called @name or, if @name is NULL, the log with @id. Returns NULL if there is
 * none. */
struct offline_log *offline_log_find(const struct offline *offline,
                                     const char *name,
                                     const struct log_id *id);

/** Initialize @log from its saved @state. Fails only with PYR_ERR_NO_MEMORY. */
enum pyr_err offline_log_init(struct offline_log *log,
                              const struct log_state *state,
                              struct pyr_error *reterr);

/** Convert @offset from a raw offset, which also counts control entries such as leader changes, to
 * the offset that users see, which counts only records. @offset must be at or after the end of the
 * synced segments (@log->offset_segments). */
int64_t offline_record_offset(const struct offline_log *log, int64_t offset);

/** Read the batches that the WAL @entry of @log refers to, but that were written directly to a
 * segment. Batches before @offset are skipped; see bypass_read(). */
enum pyr_err offline_bypass_read(const struct offline *offline,
                                 const struct offline_log *log,
                                 const struct wal_entry *entry,
                                 int64_t offset,
                                 struct bypass_read *ret_read,
                                 struct pyr_error *reterr);

/** Replay the next WAL entry of @log, @view, in memory. @sequence is the number of the WAL write
 * (flush) that holds the entry. Damage is recorded in @log, and is not an error. */
enum pyr_err offline_log_apply(const struct offline *offline,
                               struct offline_log *log,
                               uint64_t sequence,
                               const struct wal_inspect_entry *view,
                               struct pyr_error *reterr);

/** Verify the segment files of @log against its checkpoint entry; see segment_verify_dir(). */
enum pyr_err offline_log_verify(const struct offline *offline,
                                const struct offline_log *log,
                                struct segment_verify_result *ret_result,
                                struct pyr_error *reterr);
