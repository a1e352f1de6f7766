/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The in-memory state of one partition, which all higher layers share. The operations on it, and
 * its invariants, are in log/partition.h.
 *
 * Threads: only the thread that owns the shard.
 */
#ifndef SHARD_PARTITION_STATE_H
#define SHARD_PARTITION_STATE_H

#include "base/log_id.h"
#include "partition/cache/cache.h"
#include "partition/datadir/checkpoint_format.h"
#include "partition/shard/jobs.h"
#include "quorum/log_position.h"

struct shard;
struct fold;
struct member;

/* What an acknowledged append has reached. */
enum partition_policy {
    PARTITION_POLICY_ALWAYS, /* Stable storage. */
    PARTITION_POLICY_BATCH,  /* Memory; stable storage within the interval. */
    PARTITION_POLICY_OS,     /* Memory; the kernel within the interval, or at once. */
};

struct partition_options {
    enum partition_policy policy;
    uint64_t interval_ns;    /* Batch and os: the bound. */
    bool hand_over_at_once;  /* Os: with the kernel before the append returns. */
    bool sync_on_write;      /* With the cache off: the segment is synced before it is committed. */
    bool is_cached;          /* false: every append goes to its segment at once. */
    bool use_mmap;           /* Segments are read through mappings. */
    bool is_compacted;       /* Keep the newest record of each key. */
    bool is_replicated;      /* What is committed is said from outside, see commit.c. */
    struct log_id id;        /* Replicated: which log it is one of the replicas of, */
    uint32_t stay;           /* and in which stay at this node, if it is to be made. */
    uint64_t segment_bytes;  /* Roll at this. */
    uint64_t segment_age_ms; /* Roll at this age; 0: never. */
    uint64_t retention_ms;   /* Delete what is older by the log's clock; 0: never. */
    uint64_t retention_bytes; /* Delete the oldest above this; 0: never. */
};

/* Journalled but not yet durable: one row per batch, truncation or promise, in the order of the
 * journal. */
struct partition_pending {
    struct partition *partition;
    uint64_t position; /* Of the journal: durable when the journal is durable up to here. */
    int64_t offset_end;
    int32_t promise;   /* What was promised by then. */
    uint64_t since_ns; /* When it was taken, if that is asked for. */
};

/* What the scrub found in a log since the shard was opened; see partition/cleanup/scrub.c. */
struct partition_scrub {
    uint64_t passes; /* How often it got through the log. */
    uint64_t bytes;
    uint64_t damages;       /* Segments that were met damaged; again in each pass. */
    uint64_t errors;        /* Likewise, that could not be read. */
    int64_t damage_segment; /* Of the first of both; -1: none. */
    int64_t damage_offset;
};

/* Whether a replica answers from memory, on its way to the disk: see partition/replica/relaxed_ack.c. */
struct partition_haste {
    bool is_wanted;  /* It is to, or is suspect since it did. */
    bool was_wanted; /* That, when the newest checkpoint began. */
    bool is_written; /* The row of the newest checkpoint says so, */
    bool is_saved;   /* and that is durable. */
};

/* The only calls from the storage layers up to a replica. member_open installs them. */
struct partition_hooks {
    /* Schedule a step of @member: its log has changed, or the shard has failed. */
    void (*wake)(struct member *member);

    /* Update partition->heard, which is about to be written to the WAL. */
    void (*collect_peer_acks)(struct member *member);
};

/* One log. */
struct partition {
    struct shard *shard;
    struct partition *next;       /* Of the shard; */
    struct partition *next_by_id; /* in its tables, see partition/shard/shard.c. */
    struct partition *next_by_name;
    struct log_id id;
    uint32_t stay; /* Replicated: in which stay of the log at this node it was made. */
    char name[LOG_NAME_BYTES_MAX];
    struct partition_options options;
    bool is_held;     /* Someone has it open. */
    bool is_deleting; /* It takes no calls any more. */
    bool
        is_deleted; /* It is out of the shard, and only its holder knows it; see partition/delete.c. */
    bool has_state_file; /* It was restored, and no checkpoint knows it yet. */

    /* See the diagram in log/partition.h. */
    int64_t offset_start;
    int64_t offset_end;
    int64_t offset_committed;
    int64_t offset_durable;
    int64_t offset_written; /* In segment files, synced or not. */
    int64_t offset_synced;  /* In segment files, synced. */

    int32_t epoch;          /* The promise, under which it appends. */
    int32_t epoch_durable;  /* What of it is on stable storage. */
    int32_t epoch_last;     /* Of the last batch; -1: none. */
    bool is_replicated;     /* It was made so, and stays so. */
    uint32_t pending_count; /* Its rows in the shard's ring. */
    int32_t epoch_replayed; /* While recovering: of the last journal entry taken. */
    uint64_t entry_number;  /* Of its last journal entry. */
    uint64_t entry_seen;    /* While recovering: of the last one that the journal gave. */
    uint64_t entry_claimed; /* While recovering: the checkpoint covers this one and all before. */
    uint64_t position_end;  /* Journal position behind its last append since the start. */

    /* The log's clock, see clock.c. */
    int64_t clock_ms;         /* The newest stamp. */
    int64_t clock_written_ms; /* Replicated: the newest that no cut takes back, */
    int64_t clock_synced_ms;  /* and of those, below `offset_synced`. */
    int64_t clock_base_ms;    /* What it was, */
    uint64_t clock_mono_ns;   /* at this time of the monotonic clock. */
    int64_t stamps_start;     /* From here to the next, nothing but stamps was appended. */
    int64_t stamps_end;       /* Where the newest of them ends. */
    bool is_clock_held;       /* The wall clock has stepped, and is not believed. */

    /* Compaction, see partition/cleanup/compaction.c. */
    struct segment_compact *compact; /* Under way, or NULL. */
    int64_t cleaned_to;              /* Compaction has been below here. */
    int64_t thinned_to;              /* Since the start, older values may be gone below here. */
    int64_t claim_written;           /* Base of the segment that the newest checkpoint ends in, */
    int64_t claim_durable;           /* and in a checkpoint that is durable. */
    uint64_t compacted_bytes;        /* Of the log when it was last compacted. */
    uint64_t batches_undecodable;    /* Kept whole, because this build cannot unpack them. */
    uint64_t records_compacted;      /* Dropped for newer ones. */
    uint64_t aside;                  /* Files in its quarantine. */

    /* Deletions that vanish with it: records that only say that a key is gone. */
    int64_t purge_wanted;   /* Their owner needs none below here: partition_purge_below. */
    int64_t purge_written;  /* Nor does the log, which has no older records of their keys any more:
                               in the newest checkpoint, */
    int64_t purge_durable;  /* and in a checkpoint that is durable. */
    int64_t purged_to;      /* They may be gone below here. */
    int64_t keyless_end;    /* Nobody needs records without a key below here; */
    int64_t keyless_done;   /* the last compaction could drop those below here. */
    uint64_t round;         /* How often purge_written has moved, and one; */
    uint64_t round_durable; /* when purge_durable was written; */
    uint64_t round_purged;  /* and purged_to. */

    /* The log start on its way to the disk, see partition/cleanup/retention.c. */
    int64_t start_written; /* In the newest checkpoint's row. */
    int64_t start_durable; /* In a checkpoint that is durable. */
    bool has_removal;      /* Segments below it may be removed. */

    /* Replicated: what others told of their disks, when that was last noted; see partition/replica/peer_acks.c. */
    uint8_t *heard;
    uint32_t heard_bytes;

    /* Replicated: how far the log reached before a start had to leave its newest segment out, until
     * a checkpoint finds it there again; see partition/log/lost_tail.c. End 0: it lacks nothing. */
    struct quorum_position had;
    bool is_had_unsaved; /* No checkpoint says so yet, */
    bool is_had_written; /* but for one on its way. */
    struct lack *lack;   /* While recovering. */

    struct partition_haste haste;

    struct member *member; /* Who decides for it, and hears what happens to it; NULL: nobody. */
    const struct partition_hooks *hooks; /* Valid while `member` is set. */
    struct fold *fold; /* Of its member, fed with all that happens to the log; NULL: none. */

    struct cache_log cached;
    struct cache_place commit_place; /* Where the last commit ended. */
    struct segment_log *segments;
    uint8_t *tail;          /* One block: */
    uint32_t tail_bytes;    /* the bytes of the segment's last block below the synced end. */
    bool works[WORK_KINDS]; /* Which pieces of background work are under way. */

    /* Its place in the shard's list of logs with unwritten bytes. */
    struct partition *dirty_prev;
    struct partition *dirty_next;
    uint64_t dirty_since_ns; /* When the oldest unwritten byte came. */
    int64_t offset_awaited;  /* Committed elsewhere, said a leader who fed less: it catches up. */
    bool is_dirty;
    bool is_large; /* Enough has gathered for a good write. */
    bool goes_on;  /* The last one ended with its segment: the rest follows at once. */

    /* What the checkpoint under way wants of it. */
    int64_t checkpoint_target;  /* To be synced up to here. */
    uint64_t checkpoint_number; /* Its entry number when the checkpoint began. */

    struct partition_scrub scrub;

    uint64_t appends;
    uint64_t appends_bytes;
    uint64_t appends_waited; /* Refused for want of room, and tried again by the caller. */
};

#endif /* SHARD_PARTITION_STATE_H */
