/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The in-memory state of one partition, which all higher layers share. The operations on it, and
 * its invariants, are in log/partition.h.
 *
 * CONTRIBUTING.md explains the marks "Owner" and "Signal".
 *
 * Threads: only the thread that owns the shard.
 */
#pragma once

#include "base/list.h"
#include "base/log_id.h"
#include "partition/cache/cache.h"
#include "partition/datadir/checkpoint_format.h"
#include "partition/shard/jobs.h"
#include "quorum/log_position.h"
#include "record/batch.h"
#include "record/tier_mark.h"
#include "segment/gap.h"

struct flushed_config;
struct shard;
struct partition_state;
struct replica;

/* The sync policy: how durable an append must be before it is acknowledged. */
enum partition_policy {
    PARTITION_POLICY_ALWAYS, /* On stable storage. */
    PARTITION_POLICY_BATCH,  /* Acknowledge once in memory; sync within interval_ns. */
    /* Acknowledge once the append is in memory, and write it to the kernel's page cache within
     * interval_ns. If the option write_through is set, write it there before acknowledging. */
    PARTITION_POLICY_OS,
};

struct partition_options {
    enum partition_policy policy;
    uint64_t interval_ns; /* The interval for policies `batch` and `os`. */
    /* The interval of this replicated log is too long for a request to wait for the next sync. */
    bool has_long_interval;
    /* With PARTITION_POLICY_OS: write to the kernel before the append returns. */
    bool write_through;
    /* Fsync the segment before committing an append. Applies only if is_cached is false. */
    bool sync_on_write;
    bool is_cached;     /* If false, every append is flushed to its segment at once. */
    bool use_mmap;      /* Read segments with mmap. */
    bool is_compacted;  /* Keep the newest record of each key. */
    bool is_internal;   /* The node appends to this log even while its disk is full. */
    bool is_replicated; /* Consensus decides the commit offset; see commit.c. */
    /* The codec with which a node compresses batches that arrive uncompressed. */
    enum batch_codec compression;
    struct log_id id; /* Replicated: the log id that all replicas share. */
    /* Replicated logs only: distinguishes successive assignments of the partition to this node.
     * Used when creating the log. */
    uint32_t assignment_epoch;
    uint64_t account;        /* The account that pays for the log's segments (io/budget.h). */
    uint64_t segment_bytes;  /* Roll a segment at this size. */
    uint64_t segment_age_ms; /* Roll at this age; 0: never. */
    /* Delete data older than this; 0: never. Age counts from the time of the append, not from the
     * timestamps that clients set. */
    uint64_t retention_ms;
    uint64_t retention_bytes; /* Delete the oldest data above this size; 0: never. */
    /* In a tiered log, the two limits above cover the object store too, and the two below apply to
     * uploaded data on this disk; 0: no separate limit. */
    bool is_tiered;
    uint64_t local_retention_ms;
    uint64_t local_retention_bytes;
    struct pyr_compaction compaction;
};

/** Return PYR_ERR_INVALID if @settings are out of range or contradict each other. */
MUST_CHECK enum pyr_err compaction_settings_check(const struct pyr_compaction *settings,
                                                  struct pyr_error *reterr);

/* A WAL entry that is not durable yet: a batch, a truncation, a reset or a promise. */
struct partition_pending {
    struct partition *partition;
    uint64_t position; /* The entry is durable once the WAL is synced up to here. */
    int64_t offset_end;
    int32_t promised_epoch; /* The replica's epoch (Raft's currentTerm) at append time. */
    uint64_t since_ns;      /* When the WAL entry was appended, if latency is being measured. */
};

/* How long the oldest append that an fsync covered took to become durable. All zeros if latency is
 * not measured. */
struct partition_sync {
    uint64_t wal_write_ns; /* From the append until its durable write was submitted. */
    uint64_t fsync_ns;     /* From then until `end_ns`. */
    uint64_t end_ns;
};

/* What the scrub found in a log since the shard was opened; see partition/cleanup/scrub.c. */
struct partition_scrub {
    uint64_t passes; /* Completed scrub passes over the log. */
    uint64_t bytes;
    uint64_t damages; /* Corrupt segments found. Each scrub pass counts the same segment again. */
    uint64_t errors;  /* Segments that the scrub could not read, counted on every pass. */
};

/* The checkpointed flag that says that a replica may acknowledge writes before fsync; see
 * replica/relaxed_ack.c. */
struct partition_relaxed_ack {
    bool is_wanted;  /* The next checkpoint must have the flag. */
    bool was_wanted; /* The value of `is_wanted` when the newest checkpoint started. */
    bool is_written; /* The newest checkpoint has the flag. */
    bool is_saved;   /* A durable checkpoint has the flag. */
};

/* The offsets of a log that one checkpoint records. */
struct checkpoint_marks {
    int64_t start;   /* The log start offset. */
    int64_t segment; /* Base offset of the segment in which crash recovery starts. */
    int64_t end;   /* The recovery point; 0 until the first checkpoint since the log was opened. */
    int64_t purge; /* Transaction markers may be dropped below this offset. */
    int64_t tombstone_purge; /* Tombstones may be dropped below this offset; at most `purge`. */
};

/* How far the checkpoint in progress is with the snapshot of a replica's state. */
enum checkpoint_snapshot {
    CHECKPOINT_SNAPSHOT_DONE,
    CHECKPOINT_SNAPSHOT_DUE,
    CHECKPOINT_SNAPSHOT_STARTED,
};

struct partition_checkpoint {
    enum checkpoint_snapshot snapshot;
    int64_t target;        /* The checkpoint in progress covers the log up to this offset. */
    uint64_t entry_number; /* The last WAL entry that it covers. */
    struct checkpoint_marks written; /* The newest checkpoint, which may not be durable yet. */
    struct checkpoint_marks durable;
    struct partition_relaxed_ack relaxed_ack;
    bool is_previous_end_unsaved; /* Signal: no durable checkpoint has previous_log_end. */
    bool is_previous_end_written; /* The checkpoint being written has previous_log_end. */
    /* Signal: a deletion that failed or was undone may have left a deleted.state file, which the
     * next checkpoint makes obsolete. */
    bool has_state_file;
};

struct partition_flush {
    struct list_node link;    /* In the shard's dirty list. */
    uint64_t since_ns;        /* When the oldest unflushed byte arrived. */
    size_t bytes;             /* The unflushed bytes that do not wait for a commit. */
    bool is_large;            /* At least FLUSH_BYTES_TARGET bytes are unflushed. */
    bool continues;           /* The last write was cut short, so the rest is due at once. */
    int64_t clock_written_ms; /* The newest clock record below `offset_written`. */
    int64_t clock_synced_ms;  /* The newest clock record below `offset_synced`. */
    uint8_t *tail;            /* A copy of the last, partly filled block of the synced data. */
    uint32_t tail_bytes;
};

/* The size and the age at which the active segment rolls. 0 means no limit. */
struct roll_limits {
    int64_t bytes;
    int64_t age_ms;
    /* The size limit that replaces `bytes` while the log's owner is short of memory. */
    int64_t deferred_bytes;
};

enum roll_mode {
    ROLL_AS_CONFIGURED,
    /* Roll at `age_ms` or `deferred_bytes`. Compaction merges small segments up to that size. */
    ROLL_BY_AGE,
    ROLL_DEFERRED, /* Roll only at `deferred_bytes`. */
};

/* See shard/segment_memory.h. */
struct segment_memory {
    struct roll_limits limits;
    enum roll_mode mode;
    uint64_t account; /* The account that holds `charged_bytes`. */
    uint64_t charged_bytes;
    uint64_t full_tail_bytes; /* The log's part of the shard's field of the same name. */
};

/* A log's clock records; see log/clock.c. */
struct partition_clock {
    int64_t newest_ms;  /* The newest clock record. */
    int64_t idle_start; /* The newest offset range that holds only clock records. */
    int64_t idle_end;
    bool is_required; /* See partition_require_clock(). */
};

/* How far the log is compacted, and what the next compaction may drop. */
struct partition_cleaned {
    int64_t end;            /* The log is compacted below this offset. */
    int64_t thinned_to;     /* Compactions since startup may have dropped records below here. */
    int64_t purged_to;      /* Tombstones and markers may be gone below this offset. */
    int64_t purge_wanted;   /* See partition_purge_below(). */
    int64_t keyless_end;    /* See partition_drop_keyless(). */
    int64_t keyless_done;   /* The last compaction dropped keyless records below this offset. */
    int64_t failed_ms;      /* When a compaction last failed, by the log's clock, or 0. */
    struct loss_drop *drop; /* The damage that the next compaction must drop, or NULL; borrowed. */

    /* Like `purged_to` and `purge_wanted`, but for tombstones alone. They are lower only in a log
     * that has had transaction markers. */
    int64_t tombstones_purged_to;
    int64_t tombstone_purge_wanted;
};

struct partition_compaction {
    struct segment_compact *job; /* The compaction in progress, or NULL. */
    /* The compaction drops damaged records; see `drop` in struct partition_cleaned. */
    bool is_drop;
    uint64_t due_ns;   /* When the log began to wait for a compaction, or 0. */
    uint64_t start_ns; /* When the last compaction started. */
    /* Earliest time at which a lack of disk space may start another compaction. */
    uint64_t rest_ns;
    uint64_t step_bytes;    /* The bytes that the last step processed. */
    uint64_t charged_bytes; /* The work of `job` that the rate limit has counted. */
    uint64_t records_dropped;
    int64_t tombstones_end; /* The offset after the last tombstone that compaction has kept. */
    int64_t retained_to;    /* The tombstones below this offset have been retained long enough. */
    int64_t retaining_to;   /* Tombstones below this have waited since `retaining_since_ms`. */
    int64_t retaining_since_ms;

    /* Transaction markers share the timer `retaining_since_ms` with tombstones. The `tombstones_`
     * fields below are the offsets for tombstones alone, which may be lower. */
    int64_t markers_end; /* The offset after the last marker that compaction has kept. */
    int64_t tombstones_retained_to;
    int64_t tombstones_retaining_to;
    /* A purge is still due: the node restarted between its checkpoint and its compaction. */
    bool owes_purge;
};

/* The last batches of a log, which are in the cache but not in the WAL; see log/runs.h. */
struct open_run {
    struct list_node link; /* In the shard's list, while the run is open. */
    int64_t offset;        /* Where the run starts. */
    size_t bytes;          /* 0 if the log has no open run. */
};

/* The effects of holes in the WAL on one log, during recovery; see recovery/holes.h. */
struct partition_holes {
    uint64_t entry_position; /* The WAL position of the last entry that replay has read. */
    int64_t lost_count;      /* Record offsets for which lost batches were appended. */
    int64_t wal_end;         /* Where the log ended, according to the last entry that says so. */
    int64_t flushed_end; /* The end of the last adopted batch that cannot have bypassed the WAL. */
    int64_t matched_end; /* The log is known to equal its segment files up to this offset. */
    /* The next batches may be in the segment as part of a run whose entry was never durable. */
    bool may_precede_run;
    bool has_gap;     /* Entries are lost, and no later one has said where the log ended. */
    bool needs_peers; /* Entries are lost, and other replicas can make up for them. */
    bool is_patched;  /* The log's batches differ from those that the WAL describes. */
    /* The only difference is batches whose bypass a crash has interrupted before their entry. */
    bool is_patch_harmless;
    bool may_lack_changes; /* A node's own log may have lost its end, but has no lost batch. */
};

/* The only calls from the storage layers up to a replica. replica_open installs them. */
struct partition_hooks {
    /* Schedule @replica to run, because its log has changed or its shard has failed. */
    void (*wake)(struct replica *replica);

    /* Encode the positions that peers have acknowledged into partition->peer_acks, which is about
     * to be written to the WAL. */
    void (*collect_peer_acks)(struct replica *replica);

    /* Start saving a snapshot of the state that @replica derives from its log, if startup would
     * otherwise depend on the segments for that state. No snapshot may be in progress. */
    void (*save_state)(struct replica *replica);

    /* Return whether no snapshot of @replica is being written. */
    bool (*is_snapshot_idle)(const struct replica *replica);
};

/* One log. Built by: recovery/. */
struct partition {
    /* Owner: open.c. */
    struct shard *shard;
    struct log_id id;
    char name[LOG_NAME_BYTES_MAX];
    uint32_t assignment_epoch; /* See struct partition_options. */
    struct partition_options options;
    struct segment_log *segments;
    bool is_replicated;        /* Consensus decides the commit offset. This is fixed at creation. */
    bool is_metadata;          /* See flush_log_is_metadata(). */
    bool is_open;              /* A caller holds an open handle to this log. */
    bool is_metadata_repaired; /* Opening the log rewrote a damaged partition.metadata. */
    bool has_lost_dir;         /* The directory was missing, and startup recreated it. */

    /* Owner: shard/commit.c. See the diagram in log/partition.h. */
    int64_t offset_start;
    /* The log start as a record offset. After a deletion up to the middle of a segment,
     * `offset_start` may lie a little earlier. */
    struct record_offset record_start;
    int64_t offset_end;
    int64_t offset_committed;
    int64_t offset_durable;
    int64_t offset_durable_before; /* Where the batches of the newest durable WAL entry start. */
    int32_t epoch_last;            /* Epoch of the last batch, or -1. */
    struct cache_cursor commit_cursor;
    struct list_node commit_link; /* In the shard's `commits`. */
    uint64_t commit_due_ns;       /* When the commit offset must be in the WAL. */
    uint64_t appends;
    uint64_t appends_bytes;
    uint64_t appends_waited; /* Signal: appends rejected for lack of space. */
    /* The cache may hold a lost batch below this offset, so readers must use the segments there. */
    int64_t cached_gap_end;

    /* Owner: shard/flush.c. */
    int64_t offset_written; /* End of the batches in segment files. */
    int64_t offset_synced;
    struct partition_flush flush;

    struct flushed_config *flushed_configs; /* Owner: shard/flushed_config.c. Newest first. */

    /* Owner: shard/segment_memory.c. */
    struct segment_memory segment_memory;

    /* Owner: shard/shard.c. The shard's list and hash chains, and the log's WAL entries. */
    struct partition *next;
    struct partition *next_by_id;
    struct partition *next_by_name;
    int32_t epoch; /* The promised epoch (Raft's currentTerm); local appends use it. */
    int32_t epoch_durable;
    uint64_t entry_number;  /* The number of the last entry (PAR-5). */
    uint32_t pending_count; /* Entries in the shard's pending queue. */
    uint64_t position_end;  /* WAL position after the last entry that was added to that queue. */
    /* WAL position after the last entry that bypassed the WAL or truncated such batches, while that
     * entry is not durable; otherwise 0 (PAR-13). */
    uint64_t bypass_pending;
    struct partition_sync last_sync;

    struct open_run run; /* Owner: log/runs.c. */

    /* Owner: shard/inline_log.c. */
    bool is_inline; /* The log has no directory and no segments. */
    bool wants_dir;
    struct list_node inline_link; /* In the shard's inline_logs.creations. */

    /* Owner: recovery/recovery.c. */
    uint64_t entry_seen;         /* The last WAL entry that replay has read. */
    uint64_t entry_checkpointed; /* The last WAL entry that the checkpoint covered at startup. */

    /* Used only in recovery/. */
    bool is_bypass_missing; /* The batch at `offset_end` bypassed the WAL and is unreadable. */
    struct partition_holes holes;

    /* Owner: log/lost_tail.c. */
    /* Where the log ended before damage cut it short; zero unless recovery has found batches
     * missing. */
    struct quorum_position previous_log_end;
    struct lost_tail *lost_tail; /* Used only during recovery. */

    /* Owner: delete.c. */
    bool is_deleting;           /* All calls fail with PYR_ERR_NOT_FOUND. */
    bool is_deleted;            /* Removed from the shard but still open. */
    struct list_node held_link; /* In the shard's deleted_held. */

    /* Owner: replica/replica.c. All are NULL until a replica drives this log. */
    struct replica *replica;
    const struct partition_hooks *hooks;
    struct partition_state *state; /* Updated with each change to the log. */

    /* Owner: replica/install_segments.c. */
    bool is_compaction_paused; /* A running compaction must end, and none may start. */
    bool has_install_file;     /* The file install.state exists. */

    /* Owner: replica/snapshot.c. Signal: the scrub has reached this log. */
    bool wants_snapshot_check;

    /* Owner: replica/snapshot.c. The committed tier mark while `state` is not known. Checkpoints
     * save it, because nothing else could find the log's objects if its directory were lost. */
    struct tier_mark tier_mark;

    /* Owner: replica/peer_acks.c. What the peers have acknowledged, encoded for the WAL. */
    uint8_t *peer_acks;
    uint32_t peer_acks_bytes;

    /* Owner: replica/loss.c. When damaged records were last dropped, by the expiry clock, or 0. */
    int64_t loss_ms;

    /* Owner: replica/repair.c. The first unrepaired damage that the scrub has found, or -1. A
     * replica also sets the offset to any damage that it has confirmed, and checkpoints save it. */
    int64_t damage_segment;
    int64_t damage_offset;
    bool is_damage_saved;     /* A checkpoint was requested for `damage_offset`. */
    bool has_rewritten_block; /* Signal: a job has rewritten an unreadable block (SEG-19). */
    bool has_restored_file;   /* Signal: a damaged file was restored from its second copy. */
    bool has_unreadable_tail; /* Signal: a sync could not read the last block of its data. */

    struct partition_checkpoint checkpoint; /* Owner: shard/checkpoint.c. */
    struct partition_cleaned cleaned;       /* Owner: log/cleaned.c. */
    struct partition_clock clock;           /* Owner: log/clock.c. */
    struct partition_compaction compaction; /* Owner: cleanup/compaction.c. */
    struct partition_scrub scrub;           /* Owner: cleanup/scrub.c. */

    bool works[WORK_KINDS]; /* Owner: shard/jobs.c. The kinds of job that are running. */
    bool has_removal;       /* Owner: cleanup/retention.c. Signal: segments may await deletion. */
    int64_t offset_awaited; /* Owner: replica/receive.c. The commit offset to catch up to. */
    uint64_t quarantined;   /* Owner: replica/quarantine_tail.c. Files in quarantine/. */

    /* Shared. */
    struct cache_log cached;
    /* An upper bound for compaction, or 0 for none. Compaction keeps the records that were the
     * newest of their keys at this offset. Any thread may raise it. */
    _Atomic int64_t compaction_end;
};
