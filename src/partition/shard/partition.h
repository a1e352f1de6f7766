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
    /* Sync policy `batch`: the longest time until an append is synced. Sync policy `os`: the
     * longest time until it is written to the kernel. */
    uint64_t interval_ns;
    /* True if this replicated log's fsync interval (interval_ns) is so long that a request which
     * needs a commit should trigger a sync instead of waiting for the next one. */
    bool has_long_interval;
    /* With PARTITION_POLICY_OS: write to the kernel before the append returns. */
    bool write_through;
    /* Fsync the segment before committing an append. Applies only if is_cached is false. */
    bool sync_on_write;
    bool is_cached;    /* If false, every append is flushed to its segment at once. */
    bool use_mmap;     /* Read segments with mmap. */
    bool is_compacted; /* Keep the newest record of each key. */
    /* True for an internal log, to which the node appends even while its disk is full. */
    bool is_internal;
    bool is_replicated; /* Consensus decides the commit offset; see commit.c. */
    /* The codec with which a node compresses batches that arrive uncompressed. */
    enum batch_codec compression;
    struct log_id id; /* For a replicated log: its id, which is the same on all replicas. */
    /* Replicated logs only: distinguishes successive assignments of the partition to this node.
     * Used when creating the log. */
    uint32_t assignment_epoch;
    /* The memory budget account (io/budget.h) that is charged for the memory of the log's
     * segments. */
    uint64_t account;
    uint64_t segment_bytes;  /* Roll a segment at this size. */
    uint64_t segment_age_ms; /* Roll at this age; 0: never. */
    /* Delete data older than this; 0: never. Age counts from the time of the append, not from the
     * timestamps that clients set. */
    uint64_t retention_ms;
    uint64_t retention_bytes; /* Delete the oldest data above this size; 0: never. */
    /* True if the log uses tiered storage. retention_ms and retention_bytes then cover the object
     * store too. local_retention_ms and local_retention_bytes limit the local copies of uploaded
     * data; 0 means no separate limit. */
    bool is_tiered;
    uint64_t local_retention_ms;
    uint64_t local_retention_bytes;
    struct pyr_compaction compaction;
};

/** Return PYR_ERR_INVALID if @settings are out of range or contradict each other. */
enum pyr_err compaction_settings_check(const struct pyr_compaction *settings,
                                       struct pyr_error *reterr);

/* A WAL entry that is not durable yet. The entry records a batch, a truncation, a reset of the
 * whole log, or a new epoch (Raft's term). */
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
    /* Time from the append until the WAL write that makes it durable was submitted. */
    uint64_t wal_write_ns;
    uint64_t fsync_ns; /* Time from submitting the WAL write until the append was durable. */
    uint64_t end_ns;
};

/* What the scrub (the background scan for corruption) found in a log since the shard was opened;
 * see partition/cleanup/scrub.c. */
struct partition_scrub {
    uint64_t passes; /* Completed scrub passes over the log. */
    uint64_t bytes;
    /* Corrupt segments that the background scan (scrub) has found. A segment that stays corrupt is
     * counted again in every pass. */
    uint64_t damages;
    uint64_t errors; /* Segments that the scrub could not read, counted on every pass. */
};

/* The checkpointed flag that says that a replica may acknowledge writes before fsync; see
 * replica/relaxed_ack.c. */
struct partition_relaxed_ack {
    /* The next checkpoint must record that this replica may acknowledge writes before fsync. */
    bool is_wanted;
    bool was_wanted; /* The value of `is_wanted` when the newest checkpoint started. */
    /* The newest checkpoint, durable or not, records that this replica may acknowledge writes
     * before fsync. */
    bool is_written;
    /* A durable checkpoint records that this replica may acknowledge writes before fsync. */
    bool is_saved;
};

/* The offsets of a log that one checkpoint records. */
struct checkpoint_marks {
    int64_t start;   /* The log start offset. */
    int64_t segment; /* Base offset of the segment in which crash recovery starts. */
    /* The recovery point: the segments are synced up to this offset, and recovery replays the WAL
     * from there. It is 0 until the first checkpoint after the log was opened. */
    int64_t end;
    int64_t purge; /* Compaction may remove transaction markers below this offset. */
    /* Compaction may remove tombstones below this offset. It never exceeds `purge`, the same limit
     * for transaction markers. */
    int64_t tombstone_purge;
};

/* A checkpoint has each replica save a snapshot of its state. This is the progress of that
 * snapshot. */
enum checkpoint_snapshot {
    CHECKPOINT_SNAPSHOT_DONE,
    CHECKPOINT_SNAPSHOT_DUE,
    CHECKPOINT_SNAPSHOT_STARTED,
};

struct partition_checkpoint {
    enum checkpoint_snapshot snapshot;
    int64_t target; /* The checkpoint in progress covers the log up to this offset. */
    /* Number of the log's last WAL entry that the running checkpoint covers. */
    uint64_t entry_number;
    /* The log's offsets in the newest checkpoint, which may not be durable yet. */
    struct checkpoint_marks written;
    struct checkpoint_marks durable;
    struct partition_relaxed_ack relaxed_ack;
    /* Signal: the log's directory may still contain deleted.state, a file that is written when a
     * log is deleted. That happens if the deletion failed or was undone. The next checkpoint makes
     * the file obsolete. */
    bool has_state_file;
};

struct partition_flush {
    struct list_node link; /* Link in the shard's list of logs with unflushed data. */
    uint64_t since_ns;     /* When the oldest unflushed byte arrived. */
    /* Cached bytes that may be written to segments now. In a replicated log, this excludes
     * uncommitted batches. */
    size_t bytes;
    /* The log must be flushed without delay, because at least FLUSH_BYTES_TARGET bytes are
     * unflushed or because flush_is_immediate() is true. */
    bool is_large;
    /* The last flush wrote only part of the ready data, so the next flush must start without
     * delay. */
    bool continues;
    /* The newest time that the log has recorded (log/clock.c) in the data written to its
     * segments. */
    int64_t clock_written_ms;
    /* The newest time that the log has recorded (log/clock.c) in the data synced to its
     * segments. */
    int64_t clock_synced_ms;
    /* A copy of the partly filled disk block in which the synced segment data ends. */
    uint8_t *tail;
    uint32_t tail_bytes;
};

/* The size and the age at which the active segment rolls. 0 means no limit. */
struct roll_limits {
    int64_t bytes;
    int64_t age_ms;
    /* The segment size that applies instead of `bytes` while the user who owns the topic is short
     * of memory. Each segment takes memory, so the log then rolls less often. */
    int64_t deferred_bytes;
};

enum roll_mode {
    ROLL_AS_CONFIGURED,
    /* To save memory, roll at the age limit or at the larger size roll_limits.deferred_bytes, but
     * not at the configured segment size. Compaction merges small segments up to the larger
     * size. */
    ROLL_BY_AGE,
    /* To save memory, ignore the configured segment size and age, and roll only at the size
     * roll_limits.deferred_bytes. */
    ROLL_DEFERRED,
};

/* The memory that is charged for a log's segments, and the roll limits that keep it within the
 * budget; see shard/segment_memory.h. */
struct segment_memory {
    struct roll_limits limits;
    enum roll_mode mode;
    uint64_t account; /* The memory budget account to which `charged_bytes` is charged. */
    uint64_t charged_bytes;
    /* Memory in which this log's full segments keep the last blocks of their files until the next
     * checkpoint. */
    uint64_t full_tail_bytes;
};

/* Tracks a log's clock records: internal entries that store the current time, from which retention
 * computes the age of the data. See log/clock.c. */
struct partition_clock {
    int64_t newest_ms; /* The newest time that the log has recorded for retention. */
    /* [idle_start, idle_end) is the newest offset range in which the log has no data, only internal
     * entries such as those that record the time or a new log start; see clock_note_idle(). */
    int64_t idle_start;
    int64_t idle_end;
    /* Record the time of appends even if retention does not need it; see
     * partition_require_clock(). */
    bool is_required;
};

/* How far the log is compacted, and what the next compaction may drop. */
struct partition_cleaned {
    int64_t end;        /* The log is compacted below this offset. */
    int64_t thinned_to; /* Compactions since startup may have removed records below this offset. */
    /* Compaction may have removed tombstones and transaction markers below this offset. */
    int64_t purged_to;
    /* Compaction may remove transaction markers below this offset, once a checkpoint has saved the
     * offset. The limit for tombstones is `tombstone_purge_wanted`. */
    int64_t purge_wanted;
    int64_t keyless_end;  /* Compaction may remove records without a key below this offset. */
    int64_t keyless_done; /* The last compaction covered keyless records below this offset. */
    int64_t failed_ms; /* When a compaction last failed, as a time of partition_now_ms(), or 0. */
    /* A request that the next compaction rewrite a segment without its unrepairable, corrupt
     * batches, or NULL. This struct does not own the request. */
    struct loss_drop *drop;

    /* Compaction may have removed tombstones below tombstones_purged_to, and is allowed to remove
     * them below tombstone_purge_wanted. `purged_to` and `purge_wanted` also cover transaction
     * markers, and can be higher in a log that has had transactions. */
    int64_t tombstones_purged_to;
    int64_t tombstone_purge_wanted;
};

struct partition_compaction {
    struct segment_compact *job; /* The compaction in progress, or NULL. */
    /* True if the running compaction rewrites a segment in order to remove corrupt records that
     * cannot be repaired. */
    bool is_drop;
    uint64_t due_ns;   /* When the log began to wait for a compaction, or 0. */
    uint64_t start_ns; /* When the last compaction started. */
    /* Low disk space triggers extra compactions. This log gets no further one before this time. */
    uint64_t rest_ns;
    uint64_t step_bytes; /* Bytes that the last step of the compaction processed. */
    /* Bytes of the running compaction that have been counted against the compaction rate limit. */
    uint64_t charged_bytes;
    uint64_t records_dropped;
    int64_t tombstones_end; /* The offset after the last tombstone that compaction has kept. */
    int64_t retained_to;    /* The tombstones below this offset have been retained long enough. */
    /* The retention time of the tombstones below this offset has been running since
     * `retaining_since_ms`. */
    int64_t retaining_to;
    int64_t retaining_since_ms;

    /* Compaction keeps transaction markers for a retention time, like tombstones, and times both
     * from `retaining_since_ms`. The two `tombstones_` fields below equal `retained_to` and
     * `retaining_to`, except that they ignore markers and so may be lower. */
    int64_t markers_end; /* The offset after the last transaction marker that is kept. */
    int64_t tombstones_retained_to;
    int64_t tombstones_retaining_to;
    /* A compaction must still remove expired tombstones. A checkpoint allowed their removal, but
     * the node restarted before the compaction ran. */
    bool owes_purge;
    /* The last compaction has not finished. If it has failed or was stopped, it must be repeated.
     * `purged_to` and `keyless_done` do not show that: they advance when a compaction starts,
     * because it may drop records from then on. */
    bool is_unfinished;
};

/* Recovery state of one log if the WAL has holes: corrupt ranges that replay must skip. See
 * recovery/holes.h. */
struct partition_holes {
    uint64_t entry_position; /* The WAL position of the last entry that replay has read. */
    /* Number of record offsets that recovery has filled with placeholders, because their records
     * were lost. */
    int64_t lost_count;
    /* The log end offset according to the last replayed WAL entry that records one. */
    int64_t wal_end;
    /* After WAL corruption, recovery takes missing batches from the segment files. This is the end
     * offset of the last such batch that was certainly flushed from the cache, and so was
     * committed. A batch that was written directly to its segment may not have been. */
    int64_t flushed_end;
    /* Up to this offset, the replayed log is known to match the batches in its segment files. */
    int64_t matched_end;
    /* Some of the log's WAL entries are lost, and replay has not yet found a later entry that
     * records the log end offset. */
    bool has_gap;
    /* Some of the log's WAL entries are lost, and their data must be fetched from other
     * replicas. */
    bool needs_peers;
    /* Recovery has added batches that are not in the WAL: batches found in the segment files, or
     * placeholders for lost records. */
    bool is_patched;
    /* True if recovery has added batches that are not in the WAL, but nothing is corrupt. The
     * batches were written directly to the segment, and a crash came before their WAL entry was
     * written. */
    bool is_patch_harmless;
    /* This log of an internal topic may have lost its last records. Unlike other logs, it gets no
     * placeholder that would mark them as lost. */
    bool may_lack_changes;
    /* This log of an internal topic has lost batches in a hole, so replay skips its later
     * entries. */
    bool ends_at_hole;
};

/* The only calls from the storage layers up to a replica. replica_open installs them. */
struct partition_hooks {
    /* Schedule @replica to run, because its log has changed or its shard has failed. */
    void (*wake)(struct replica *replica);

    /* Encode into partition->peer_acks the log position that each other replica has acknowledged to
     * @replica. The caller is about to write that buffer to the WAL. */
    void (*collect_peer_acks)(struct replica *replica);

    /* Start saving a snapshot of the state that @replica derives from its log (such as producer
     * state), if the next startup would otherwise have to read segments to rebuild that state. Do
     * not call this while a snapshot is being saved. */
    void (*save_state)(struct replica *replica);

    /* Return whether no snapshot of @replica is being written. */
    bool (*is_snapshot_idle)(const struct replica *replica);
};

/* A log's wait for space in the write cache or the WAL. Both times are 0 if it is not waiting. */
struct space_wait {
    uint64_t since_ns;   /* When the log began to wait. */
    uint64_t refused_ns; /* When it was last refused. */
};

/* The in-memory state of one partition's log on this node. Besides the file that owns each field,
 * recovery may set its initial value. Built by: recovery/. */
struct partition {
    /* Owner: open.c. Only that file assigns the next fields, when it opens the log. */
    struct shard *shard;
    struct log_id id;
    char name[LOG_NAME_BYTES_MAX];
    /* Distinguishes successive assignments of the partition to this node. */
    uint32_t assignment_epoch;
    struct partition_options options;
    struct segment_log *segments;
    bool is_replicated;    /* Consensus decides the commit offset. This is fixed at creation. */
    bool holds_node_state; /* The log belongs to one of a node's own topics (base/own_topics.h). */
    bool is_metadata;      /* That topic is the cluster metadata or the schema registry. */
    bool is_open;          /* A caller holds an open handle to this log. */
    /* The file partition.metadata was corrupt, and was rewritten when the log was opened. */
    bool is_metadata_repaired;
    bool has_lost_dir; /* The directory was missing, and startup recreated it. */

    /* Owner: shard/commit.c. Only that file assigns the next fields, which hold the log's start,
     * end and commit offsets. log/partition.h has a diagram of them. */
    int64_t offset_start;
    /* The log start offset as clients see it. Client offsets do not count the log's internal
     * entries, whereas `offset_start` does. After a deletion up to the middle of a segment,
     * `offset_start` may refer to a slightly earlier place in the log. */
    struct record_offset record_start;
    int64_t offset_end;
    int64_t offset_committed;
    int64_t offset_durable;
    /* First offset of the batches in the log's newest durable WAL entry. */
    int64_t offset_durable_before;
    int32_t epoch_last; /* Epoch of the last batch, or -1. */
    struct cache_cursor commit_cursor;
    /* Link in the shard's list of logs whose commit offset is not in the WAL yet. */
    struct list_node commit_link;
    uint64_t commit_due_ns; /* Deadline for writing the log's new commit offset to the WAL. */
    uint64_t appends;
    uint64_t appends_bytes;
    uint64_t appends_waited; /* Signal: appends rejected for lack of space. */
    /* Below this offset, the cache may hold a placeholder batch for lost records. Such a batch must
     * be read from the segments, never from the cache. */
    int64_t cached_gap_end;

    /* Owner: shard/flush.c. Only that file assigns the next fields, which track how much of the log
     * has been written to segments. */
    int64_t offset_written; /* End of the batches in segment files. */
    int64_t offset_synced;
    struct partition_flush flush;

    /* Owner: shard/flushed_config.c. Copies of the membership configuration batches that were
     * flushed to segments, newest first. */
    struct flushed_config *flushed_configs;

    /* Owner: shard/backpressure.c. */
    struct space_wait cache_wait;
    struct space_wait wal_wait; /* Only large batches wait here. */

    /* Owner: shard/segment_memory.c. The memory that is charged for the log's segments. */
    struct segment_memory segment_memory;

    /* Owner: shard/shard.c. Only that file assigns the next fields. They link the log into the
     * shard's list and hash tables, and track the log's WAL entries. */
    struct partition *next;
    struct partition *next_by_id;
    struct partition *next_by_name;
    /* The current epoch (Raft's currentTerm). Batches that this node appends as leader get this
     * epoch. */
    int32_t epoch;
    int32_t epoch_durable;
    /* The number of this log's last WAL entry. Each log numbers its entries consecutively
     * (PAR-5). */
    uint64_t entry_number;
    /* The WAL position after the log's first entry; 0 if that was written before this start. */
    uint64_t position_first;
    uint32_t pending_count; /* Number of this log's WAL entries that are not durable yet. */
    /* WAL position after this log's last entry that had to wait for a sync. */
    uint64_t position_end;
    /* Large batches are written directly to the segment, and get only a small WAL entry that points
     * to them. This is the WAL position after the log's last entry that adds or truncates such
     * batches, or 0 once that entry is durable (PAR-13). */
    uint64_t bypass_pending;
    struct partition_sync last_sync;

    /* Owner: shard/inline_log.c. Only that file assigns the next fields. They are for a log that is
     * so small that it has no directory yet. */
    /* The log has no directory and no segments yet. Its batches are stored only in the WAL and the
     * checkpoint. */
    bool is_inline;
    bool wants_dir;
    /* Link in the shard's list of logs that wait for their directory to be created. */
    struct list_node inline_link;

    /* Owner: recovery/recovery.c. Only that file assigns the next fields, during WAL replay. */
    uint64_t entry_seen; /* Number of the log's last WAL entry that replay has read. */
    /* Number of the log's last WAL entry that the checkpoint loaded at startup covers. */
    uint64_t entry_checkpointed;

    /* The next fields are used only during crash recovery. */
    /* The batch at `offset_end` was written directly to its segment instead of the WAL, and cannot
     * be read back. */
    bool is_bypass_missing;
    struct partition_holes holes;

    /* Owner: log/lost_tail.c. Where the log ended before it lost WAL entries, or zero. */
    struct quorum_position previous_log_end;

    /* Owner: delete.c. Only that file assigns the next fields, when the log is deleted. */
    /* The log is being deleted, so all operations on it fail with PYR_ERR_NOT_FOUND. */
    bool is_deleting;
    bool is_deleted;            /* Removed from the shard but still open. */
    struct list_node held_link; /* Link in the shard's list of deleted logs that are still open. */

    /* Owner: replica/replica.c. Only that file assigns the next three pointers. They are NULL until
     * a replica is opened on this log. */
    struct replica *replica;
    const struct partition_hooks *hooks;
    /* State that is derived from the log, such as producer state. Every append and truncation
     * updates it. */
    struct partition_state *state;

    /* Owner: replica/install_segments.c. Only that file assigns the next fields, while it replaces
     * segments with copies from other replicas. */
    bool is_compaction_paused; /* A running compaction must end, and none may start. */
    /* The log's directory has the file install.state, which records a switch to segments copied
     * from other replicas. */
    bool has_install_file;

    /* Owner: replica/snapshot.c. Signal: the background scan for corruption has reached this log,
     * so the replica should verify its snapshot file too. */
    bool wants_snapshot_check;

    /* Owner: replica/snapshot.c. The committed record of how much of the log is in the object
     * store, for use while `state` is not loaded. Checkpoints save this record. Without it, the
     * log's uploaded objects could not be found if the log's directory were lost. */
    struct tier_mark tier_mark;

    /* Owner: replica/peer_acks.c. The log position that each other replica has acknowledged,
     * encoded for the WAL. */
    uint8_t *peer_acks;
    uint32_t peer_acks_bytes;

    /* Owner: replica/loss.c. When unrepairable, corrupt records were last removed from the log, as
     * a time of io/expiry_clock.h; 0 if never. For an internal topic, recovery also sets it if the
     * WAL may have lost records. */
    int64_t loss_ms;

    /* Owner: replica/damage_report.c. The segment (by base offset) and the offset of the first
     * unrepaired corruption that the background scan has found, or -1. A replica also stores
     * corruption that it has confirmed by other means in `damage_offset`. Checkpoints save that
     * offset. */
    int64_t damage_segment;
    int64_t damage_offset;
    /* A checkpoint has been requested to save `damage_offset`, the location of the corruption. */
    bool is_damage_saved;
    /* Signal: a background job has rewritten an unreadable disk block of a segment (SEG-19). */
    bool has_rewritten_block;
    /* Signal: a corrupt or deleted file of this log was restored without the help of another
     * replica, for example from its second local copy. */
    bool has_restored_file;
    /* Signal: a segment sync job could not read back the last disk block of the data that it
     * synced. */
    bool has_unreadable_tail;

    /* Owner: shard/checkpoint.c. What the shard's checkpoints have recorded about this log. */
    struct partition_checkpoint checkpoint;
    struct partition_cleaned cleaned; /* Owner: log/cleaned.c. How far the log is compacted. */
    /* Owner: log/clock.c. The times that the log has recorded for retention. */
    struct partition_clock clock;
    /* Owner: cleanup/compaction.c. The running compaction, and the retention timer of
     * tombstones. */
    struct partition_compaction compaction;
    /* Owner: cleanup/scrub.c. What the background scan for corruption has found in this log. */
    struct partition_scrub scrub;

    /* Owner: shard/jobs.c. For each kind of background job, whether one is running for this log. */
    bool works[WORK_KINDS];
    /* Owner: cleanup/retention.c. Signal: the log may have old segment files to delete. */
    bool has_removal;
    /* Owner: replica/receive.c. On a follower that is behind: the leader's commit offset, which it
     * is catching up to. */
    int64_t offset_awaited;
    /* Owner: replica/quarantine_tail.c. Number of files in the log's quarantine/ directory. */
    uint64_t quarantined;
    uint32_t stale_count; /* Owner: recovery/load.c. As in struct segment_report. */

    /* Shared. Any file may assign the next fields. */
    struct cache_log cached;
    /* An offset that limits compaction, or 0 for no limit. For each key, compaction keeps the
     * record that was the newest when the log ended at this offset. Any thread may raise the
     * limit. */
    _Atomic int64_t compaction_end;
};
