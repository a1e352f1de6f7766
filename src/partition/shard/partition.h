/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The in-memory state of one partition, which all higher layers share. The operations on it, and
 * its invariants, are in log/partition.h.
 *
 * Threads: only the thread that owns the shard.
 */
#ifndef SHARD_PARTITION_H
#define SHARD_PARTITION_H

#include "base/list.h"
#include "base/log_id.h"
#include "partition/cache/cache.h"
#include "partition/datadir/checkpoint_format.h"
#include "partition/shard/jobs.h"
#include "quorum/log_position.h"
#include "record/batch.h"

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
    /* With PARTITION_POLICY_OS: write to the kernel before the append returns. */
    bool write_through;
    /* Fsync the segment before committing an append. Applies only if is_cached is false. */
    bool sync_on_write;
    bool is_cached;     /* If false, every append is flushed to its segment at once. */
    bool use_mmap;      /* Read segments with mmap. */
    bool is_compacted;  /* Keep the newest record of each key. */
    bool is_replicated; /* Consensus decides the commit offset; see commit.c. */
    /* The codec with which a node compresses batches that arrive uncompressed. */
    enum batch_codec compression;
    struct log_id id; /* Replicated: the log id that all replicas share. */
    /* Replicated logs only: distinguishes successive assignments of the partition to this node.
     * Used when creating the log. */
    uint32_t assignment_epoch;
    uint64_t segment_bytes;  /* Roll a segment at this size. */
    uint64_t segment_age_ms; /* Roll at this age; 0: never. */
    /* Delete data older than this; 0: never. Age counts from the time of the append, not from the
     * timestamps that clients set. */
    uint64_t retention_ms;
    uint64_t retention_bytes; /* Delete the oldest data above this size; 0: never. */
    struct pyr_compaction compaction;
};

/** Return PYR_ERR_INVALID if @settings are out of range or contradict each other. */
MUST_CHECK enum pyr_err compaction_settings_check(const struct pyr_compaction *settings,
                                                  struct pyr_error *reterr);

/* A WAL entry that has been appended but is not durable yet. It holds a batch, a log truncation or
 * the replica's new epoch (like persisting currentTerm in Raft). */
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
    /* The first segment in which the scrub found corruption or a read error, or -1. */
    int64_t damage_segment;
    int64_t damage_offset;
};

/* A replica must record in a checkpoint that it may acknowledge writes before fsync, so that it
 * knows after a crash that it may have lost some. This struct tracks the saving of that flag. */
struct partition_relaxed_ack {
    /* True if the next checkpoint must record that this replica may acknowledge writes before
     * fsync. Also true while the replica recovers from a crash that may have lost such writes. */
    bool is_wanted;
    /* The value that `is_wanted` (this replica may acknowledge writes before fsync) had when the
     * newest checkpoint started. */
    bool was_wanted;
    /* True if the shard's newest checkpoint (the file that saves the state of its logs) says that
     * this replica may acknowledge writes before fsync. That file may not be durable yet. */
    bool is_written;
    /* True once a durable checkpoint has recorded that this replica may acknowledge writes before
     * fsync. */
    bool is_saved;
};

/* The only calls from the storage layers up to a replica. replica_open installs them. */
struct partition_hooks {
    /* Schedule @replica to run, because its log has changed or its shard has failed. */
    void (*wake)(struct replica *replica);

    /* Encode the positions that peers have acknowledged into partition->peer_acks, which is about
     * to be written to the WAL. */
    void (*collect_peer_acks)(struct replica *replica);
};

/* One log. */
struct partition {
    struct shard *shard;
    struct partition *next;       /* Next in the shard's list of logs. */
    struct partition *next_by_id; /* Hash chains; see partition/shard/shard.c. */
    struct partition *next_by_name;
    struct log_id id;
    /* For a replicated log: identifies the partition reassignment under which this node created
     * it. */
    uint32_t assignment_epoch;
    char name[LOG_NAME_BYTES_MAX];
    struct partition_options options;
    bool is_open;     /* A caller holds an open handle to this log. */
    bool is_deleting; /* All calls fail with PYR_ERR_NOT_FOUND. */
    bool is_deleted;  /* Removed from the shard but still open; see partition/delete.c. */
    /* The log's directory may still have a deleted.state file, from a deletion that failed or was
     * undone. That file is removed only after the next checkpoint. */
    bool has_state_file;
    bool is_inline;               /* The log has no directory and no segments; see inline_log.h. */
    bool wants_dir;               /* The directory of this inline log has been requested. */
    struct list_node inline_link; /* In the shard's inline_creations or inline_commits. */

    /* Log start offset. For this and the offsets below, see the diagram in log/partition.h. */
    int64_t offset_start;
    /* The log start offset as users see it. Unlike `offset_start`, it counts only records and skips
     * internal entries (log/offsets.h). After a deletion up to the middle of a segment, the two
     * fields may differ in position too: `offset_start` may point a little earlier in the log. */
    int64_t record_start;
    int64_t offset_end;
    int64_t offset_committed;
    int64_t offset_durable;
    int64_t offset_durable_before; /* Where the batches of the newest durable WAL entry start. */
    int64_t offset_written;        /* End of the batches written to segment files, synced or not. */
    int64_t offset_synced;         /* In segment files, synced. */

    /* The highest leader epoch promised (Raft's current term); local appends use it. */
    int32_t epoch;
    int32_t epoch_durable; /* The promised epoch on stable storage. */
    int32_t epoch_last;    /* Epoch of the last batch, or -1. */
    bool is_replicated;    /* Fixed at creation. */
    /* Number of this log's WAL entries that wait in the shard's queue to become durable. */
    uint32_t pending_count;
    int32_t epoch_replayed; /* During recovery: epoch of the last append replayed. */
    uint64_t entry_number;  /* Sequence number of this log's last WAL entry. */
    /* During recovery: sequence number of the last WAL entry read for this log. */
    uint64_t entry_seen;
    /* During recovery: number of this log's last WAL entry that the checkpoint covers. */
    uint64_t entry_checkpointed;
    bool is_metadata_repaired; /* Opening the log rewrote a damaged partition.metadata. */
    uint64_t position_end;     /* WAL position after this log's last append since startup. */

    /* WAL position after the last entry that bypassed the WAL or truncated such batches, while that
     * entry is not durable; otherwise 0 (PAR-13). */
    uint64_t bypass_pending;
    /* During recovery: the batch at `offset_end` bypassed the WAL and cannot be read. */
    bool is_bypass_missing;

    /* The log periodically stores the current time, and retention measures age by these stored
     * times (log/clock.c). This is the newest one. */
    int64_t clock_ms;
    /* Replicated logs only. Control batches record the wall-clock time for retention; this is the
     * newest such time that has been written to a segment. */
    int64_t clock_written_ms;
    /* Replicated logs only. Control batches record the wall-clock time, which retention uses to
     * measure age. This is the newest time recorded below `offset_synced`. */
    int64_t clock_synced_ms;
    int64_t clock_base_ms;  /* Wall-clock time when the monotonic clock read clock_mono_ns. */
    uint64_t clock_mono_ns; /* Monotonic time. */
    /* [clock_only_start, clock_only_end) is the newest offset range with no data, only control
     * batches that store the time. */
    int64_t clock_only_start;
    int64_t clock_only_end;
    /* The wall clock has jumped, so retention is using elapsed monotonic time instead. */
    bool is_clock_held;

    /* Compaction, see partition/cleanup/compaction.c. */
    struct segment_compact *compact; /* The compaction in progress, or NULL. */
    /* The replica is replacing segments, so a running compaction must end and none may start. */
    bool is_compaction_paused;
    /* The file install.state exists: a switch to segments copied from peers is unfinished. */
    bool has_install_file;
    int64_t cleaned_to; /* The log is compacted below this offset. */
    int64_t thinned_to; /* Compactions since startup may have dropped records below this offset. */
    /* Unless 0, compaction stays below this offset, so that it keeps the records that were the
     * newest of their keys at that offset. Any thread may raise it. */
    _Atomic int64_t compaction_end;
    /* Base offset of the segment in which crash recovery would start, according to the newest
     * checkpoint, which may not be durable yet. */
    int64_t recovery_segment_written;
    /* Base offset of the segment in which crash recovery would start, according to the newest
     * durable checkpoint. */
    int64_t recovery_segment_durable;
    /* The recovery point in the newest checkpoint, and in the newest durable one. Both are 0 until
     * the first checkpoint since the log was opened. */
    int64_t recovery_offset_written;
    int64_t recovery_offset_durable;
    uint64_t compaction_due_ns;   /* When the log began to wait for a compaction, or 0. */
    uint64_t compaction_start_ns; /* When the last compaction started. */
    uint64_t compaction_rest_ns;  /* A lack of space starts no compaction before this time. */
    int64_t compaction_failed_ms; /* When a compaction last failed, by clock_now_ms(), or 0. */
    bool is_index_damaged;        /* That compaction found a damaged .digest file. */
    /* Bytes of the running compaction already charged to the compaction rate limit. */
    uint64_t compaction_charged;
    uint64_t records_compacted; /* Records dropped by compaction. */
    uint64_t quarantined;       /* Files in its quarantine directory. */

    /* Tombstone purging. */
    int64_t tombstones_end; /* The offset after the last tombstone that compaction has kept. */
    /* Compaction keeps tombstones for a minimum time, measured with one timer per log. The timer
     * started at `retaining_since_ms` and covers the tombstones below offset `retaining_to`. */
    int64_t retaining_to;
    int64_t retaining_since_ms;
    int64_t retained_to; /* The tombstones below this offset have been retained long enough. */
    /* The application needs no tombstones below this offset; see partition_purge_below(). */
    int64_t purge_wanted;
    /* Offset below which tombstones may be dropped, as saved in the newest checkpoint. */
    int64_t purge_written;
    /* Offset below which tombstones may be dropped, as saved in the newest durable checkpoint. */
    int64_t purge_durable;
    int64_t purged_to;    /* Tombstones may be gone below this offset. */
    int64_t keyless_end;  /* Records without a key may be dropped below this offset. */
    int64_t keyless_done; /* The last compaction dropped records without a key below this offset. */

    /* The persisted log start offset; see partition/cleanup/retention.c. */
    int64_t start_written; /* The log start offset in the newest checkpoint. */
    int64_t start_durable; /* The log start offset in the newest durable checkpoint. */
    bool has_removal;      /* Segments below the durable log start offset may await deletion. */

    /* Replicated logs: the positions that peers have acknowledged, encoded for the WAL; see
     * partition/replica/peer_acks.c. */
    uint8_t *peer_acks;
    uint32_t peer_acks_bytes;

    /* Replicated logs only: if recovery dropped a damaged segment, where the log ended before the
     * drop; otherwise zero. See partition/log/lost_tail.c. */
    struct quorum_position previous_log_end;
    /* Recovery dropped a damaged segment, and the log end from before the drop (previous_log_end)
     * is not yet in a durable checkpoint. */
    bool is_previous_end_unsaved;
    /* True if the checkpoint now being written includes previous_log_end, the log end from before
     * recovery dropped a damaged segment. */
    bool is_previous_end_written;
    struct lost_tail *lost_tail; /* Used only during recovery. */

    struct partition_relaxed_ack relaxed_ack;

    struct replica *replica;             /* The replica that drives this log, or NULL. */
    const struct partition_hooks *hooks; /* Valid while `replica` is set. */
    /* State derived from the log, such as producer sequence numbers, and updated with each change
     * to it; may be NULL. */
    struct partition_state *state;

    struct cache_log cached;
    struct cache_cursor commit_cursor; /* Cache cursor at the commit offset. */
    struct segment_log *segments;
    uint8_t *tail; /* A copy of the last, partly filled disk block of the synced segment data. */
    uint32_t tail_bytes;
    bool works[WORK_KINDS]; /* Which kinds of background job are running. */

    /* Links in the shard's list of logs with unflushed data. */
    struct partition *dirty_prev;
    struct partition *dirty_next;
    uint64_t dirty_since_ns; /* When the oldest unflushed byte arrived. */
    int64_t offset_awaited;  /* While catching up: the leader's commit offset. */
    bool is_dirty;
    bool is_large; /* At least FLUSH_BYTES_TARGET bytes await a segment write. */
    /* The last segment write took only part of the cached data; write the rest at once. */
    bool flush_continues;

    /* What the checkpoint in progress must cover for this log. */
    int64_t checkpoint_target; /* The checkpoint needs the log synced up to this offset. */
    /* Sequence number of this log's last WAL entry when the checkpoint started. */
    uint64_t checkpoint_number;

    struct partition_scrub scrub;
    struct partition_sync last_sync;

    uint64_t appends;
    uint64_t appends_bytes;
    uint64_t appends_waited; /* Appends rejected for lack of space, which callers retry. */
};

#endif /* SHARD_PARTITION_H */
