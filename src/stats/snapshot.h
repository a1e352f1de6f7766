/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lock-free publication of per-shard statistics.
 *
 * A shard's state has no locks, so other threads must not read it. Instead the shard updates
 * private counters and, every STATS_INTERVAL_MS, copies them, along with the statistics of each
 * partition and peer, into its own struct stats_slot. That struct is a triple buffer: neither the
 * shard nor the reader ever waits, and the reader always sees a consistent snapshot.
 *
 * A shard publishes like this:
 *
 *      if (stats_is_due(slot, now_ns)) {
 *          stats_begin(slot, now_ns);
 *          row = stats_add_partition(slot);      once per partition
 *          stats_publish(slot);
 *      }
 *
 * Invariants:
 *   BRD-1  A snapshot of the statistics does not change while it is being read, and a later read
 *          never returns an older snapshot.
 *   BRD-2  If a statistics snapshot has no memory left for a partition, it omits that partition and
 *          counts it in `partitions_hidden`.
 *
 * Threads: only the shard's thread writes to its slot; one reader at a time calls stats_read.
 */
#ifndef STATS_SNAPSHOT_H
#define STATS_SNAPSHOT_H

#include "base/err.h"
#include "base/histogram.h"
#include "base/limits.h"
#include "io/io.h"

struct stats;
struct stats_slot;

/* Request categories with separate latency histograms. */
enum stats_request {
    STATS_REQUEST_PRODUCE,
    STATS_REQUEST_FETCH, /* Excludes time spent waiting for new records. */
    STATS_REQUEST_META,  /* Metadata and offset lookups. */
    STATS_REQUEST_ADMIN, /* Changes to topics or replica sets. */
    STATS_REQUEST_GROUP, /* Requests about consumer groups and their offsets. */
    STATS_REQUEST_KV,
    STATS_REQUEST_COUNT,
};

enum stats_role {
    STATS_ROLE_FOLLOWER,
    STATS_ROLE_CANDIDATE,
    STATS_ROLE_LEADER,
    STATS_ROLE_LEARNER,
    STATS_ROLE_FAILED, /* The log has failed and needs a restart. */
    STATS_ROLE_COUNT,
};

/* Counters for one request category. */
struct stats_requests {
    uint64_t done_count;
    uint64_t failed_count;
    uint64_t records; /* Records written or returned. */
    uint64_t bytes;
    struct histogram latency_ns; /* Successful requests only. */
};

/* WAL counters of one shard since startup. */
struct stats_wal {
    uint64_t append_count; /* Batches made durable. */
    uint64_t append_bytes;
    uint64_t flush_count; /* Number of WAL flushes, each one write and one fsync. */
    uint64_t flush_bytes;
    uint64_t roll_count;        /* WAL files started. */
    uint64_t active_bytes;      /* Size of the active WAL file. */
    struct histogram append_ns; /* Time from append until durable. */
    struct histogram flush_ns;  /* Duration of one flush. */
};

/* The live counters of one shard. */
struct stats_counters {
    struct stats_requests requests[STATS_REQUEST_COUNT];
    struct stats_wal wal;
    uint64_t messages_received; /* Mailbox messages. */
    uint64_t messages_rejected; /* Rejected because the mailbox was full. */
    uint64_t elections_started;
    uint64_t elections_won;
    uint64_t repairs;     /* Corrupt ranges repaired from other replicas. */
    uint64_t quarantined; /* Unexpected files moved to quarantine/; set only on shard 0. */
    uint64_t cache_bytes; /* Current size of the write cache. */
    uint64_t cache_bytes_max;
    uint64_t compaction_backlog_bytes;
    uint64_t compaction_work_bytes;
    uint64_t compaction_removed_bytes;
    uint64_t compaction_errors;
};

/* The leader's view of one follower. */
struct stats_follower {
    uint32_t node;
    bool is_live;
    bool is_learner;
    int64_t end;     /* Acknowledged log end offset. */
    uint64_t lag_ns; /* How long the follower has been lagging; 0 if it is in sync. */
};

/* One replica of one partition. */
struct stats_partition {
    char topic[TOPIC_NAME_BYTES_MAX + 1];
    uint32_t number;
    enum stats_role role;
    bool is_recovering; /* The replica may have lost acknowledged, unsynced records in a crash. */
    bool has_digest;
    int32_t epoch;
    uint32_t leader;      /* Node id; 0 if unknown. */
    int64_t start;        /* Log start offset. */
    int64_t commit;       /* High watermark. */
    int64_t end;          /* Log end offset. */
    uint64_t bytes;       /* Size on disk. */
    uint64_t quarantined; /* Number of quarantined files. */
    /* The field `digest` is a hash of the log's batches below this offset. Unlike the offsets that
     * clients see, this offset also counts the entries that Pyralog writes to the log for its own
     * use. */
    int64_t digest_offset;
    uint64_t digest; /* Hash of all batches before digest_offset; equal on every replica. */
    uint32_t follower_count;
    struct stats_follower followers[QUORUM_MEMBERS_MAX]; /* Set only on the leader. */
};

/* A shard's view of a peer node. Traffic counters come from the transport instead. */
struct stats_peer {
    uint32_t node;
    bool is_live;           /* The failure detector considers the peer alive. */
    uint64_t silent_ns;     /* Time since the peer's last heartbeat response. */
    uint64_t round_trip_ns; /* Round-trip time of the last timed heartbeat; 0 if none. */
};

/* One consistent snapshot of a shard. */
struct stats_snapshot {
    uint64_t time_ns; /* Monotonic time; 0 if never published. */
    struct stats_counters counters;
    struct stats_partition *partitions;
    size_t partition_count;
    size_t partitions_hidden; /* Number of partitions omitted for lack of memory. */
    char unready_reason[STATS_WAITING_BYTES_MAX]; /* Why the node is not ready; empty if it is. */
    struct stats_peer *peers;
    size_t peer_count;
};

/* One completed request, for stats_count. */
struct stats_response {
    bool is_failed;
    uint64_t records;
    uint64_t bytes;
    uint64_t latency_ns;
};

/** Create @slot_count statistics buffers, one for each thread that publishes statistics. The caller
 * must free them with stats_destroy. */
MUST_CHECK enum pyr_err stats_create(struct io *io,
                                     size_t slot_count,
                                     struct stats **ret_stats,
                                     struct pyr_error *reterr);

/** Free @stats, which may be NULL. No thread may still use it. */
void stats_destroy(struct stats *stats);

/** Return the number of slots. */
size_t stats_slot_count(const struct stats *stats);

/** Return the buffer in which shard @index publishes its statistics. It lives as long as @stats. */
struct stats_slot *stats_slot(struct stats *stats, size_t index);

/** Return the request counters of the thread that owns the statistics buffer @slot. They are
 * updated continuously and included in each snapshot that the thread publishes. */
struct stats_counters *stats_counters(struct stats_slot *slot);

/** Record a completed request of @kind. */
void stats_count(struct stats_counters *counters,
                 enum stats_request kind,
                 const struct stats_response *response);

/** Return whether it is time to publish: every STATS_INTERVAL_MS, or less often with thousands of
 * partitions. */
bool stats_is_due(const struct stats_slot *slot, uint64_t now_ns);

/** Start a new, empty snapshot. */
void stats_begin(struct stats_slot *slot, uint64_t now_ns);

/** Add zeroed statistics for one more partition to the snapshot. The pointer is valid until the
 * next call. If out of memory, return NULL and count the partition in partitions_hidden (BRD-2). */
struct stats_partition *stats_add_partition(struct stats_slot *slot);

/** Add zeroed statistics for one more peer node to the snapshot. Return NULL if out of memory. */
struct stats_peer *stats_add_peer(struct stats_slot *slot);

/** Mark the node as not ready. @reason is copied. */
void stats_set_unready(struct stats_slot *slot, const char *reason);

/** Publish the snapshot. Never blocks. */
void stats_publish(struct stats_slot *slot);

/** Return the latest statistics that shard @index has published. They stay valid until the next
 * call with the same @index. Only one thread at a time may call this. */
const struct stats_snapshot *stats_read(struct stats *stats, size_t index);

/** Return the name of @role, such as "leader". */
const char *stats_role_name(enum stats_role role);

/** Return the name of @kind, such as "produce". */
const char *stats_request_name(enum stats_request kind);

#endif /* STATS_SNAPSHOT_H */
