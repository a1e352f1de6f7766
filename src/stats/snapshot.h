/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lock-free publication of per-shard statistics.
 *
 * A shard's state has no locks, so other threads must not read it. Instead the shard updates
 * private counters and, every BOARD_INTERVAL_MS, copies them into its slot along with one row per
 * partition and peer. A slot is a triple buffer: neither side ever waits, and the reader always
 * sees a consistent snapshot.
 *
 * A shard publishes like this:
 *
 *      if (board_is_due(slot, now_ns)) {
 *          board_begin(slot, now_ns);
 *          row = board_add_partition(slot);      once per partition
 *          board_publish(slot);
 *      }
 *
 * Invariants:
 *   BRD-1  A snapshot does not change while it is being read, and a later read never returns an
 *          older one.
 *   BRD-2  A partition whose row could not be allocated is counted as hidden.
 *
 * Threads: only the shard's thread writes to its slot; one reader at a time calls board_look.
 */
#ifndef STATS_SNAPSHOT_H
#define STATS_SNAPSHOT_H

#include "base/err.h"
#include "base/histogram.h"
#include "base/limits.h"
#include "io/io.h"

struct board;
struct board_slot;

/* Request categories with separate latency histograms. */
enum board_request {
    BOARD_REQUEST_PRODUCE,
    BOARD_REQUEST_FETCH, /* Excludes time spent waiting for new records. */
    BOARD_REQUEST_META,  /* Metadata and offset lookups. */
    BOARD_REQUEST_ADMIN, /* Changes to topics or replica sets. */
    BOARD_REQUEST_GROUP, /* Consumer groups and their offsets. */
    BOARD_REQUEST_KV,
    BOARD_REQUEST_COUNT,
};

enum board_role {
    BOARD_ROLE_FOLLOWER,
    BOARD_ROLE_CANDIDATE,
    BOARD_ROLE_LEADER,
    BOARD_ROLE_LEARNER,
    BOARD_ROLE_FAILED, /* The log has failed and needs a restart. */
    BOARD_ROLE_COUNT,
};

/* Counters for one request category. */
struct board_requests {
    uint64_t done_count;
    uint64_t failed_count;
    uint64_t records; /* Records written or returned. */
    uint64_t bytes;
    struct histogram latency_ns; /* Successful requests only. */
};

/* WAL counters of one shard since startup. */
struct board_journal {
    uint64_t append_count; /* Batches made durable. */
    uint64_t append_bytes;
    uint64_t flush_count; /* Each flush is a write and an fsync. */
    uint64_t flush_bytes;
    uint64_t roll_count;        /* WAL files started. */
    uint64_t active_bytes;      /* Size of the active WAL file. */
    struct histogram append_ns; /* Time from append until durable. */
    struct histogram flush_ns;  /* Duration of one flush. */
};

/* The live counters of one shard. */
struct board_numbers {
    struct board_requests requests[BOARD_REQUEST_COUNT];
    struct board_journal journal;
    uint64_t letters_received; /* Mailbox messages. */
    uint64_t letters_refused;  /* Rejected because the mailbox was full. */
    uint64_t elections_begun;
    uint64_t elections_won;
    uint64_t mends;       /* Corrupt ranges repaired from other replicas. */
    uint64_t aside;       /* Files in the data directory's quarantine; shard 0 only. */
    uint64_t cache_bytes; /* Current size of the write cache. */
    uint64_t cache_bytes_max;
};

/* The leader's view of one follower. */
struct board_follower {
    uint32_t node;
    bool is_live;
    bool is_learner;
    int64_t end;     /* Acknowledged log end offset. */
    uint64_t lag_ns; /* 0 if in sync. */
};

/* One replica of one partition. */
struct board_partition {
    char topic[TOPIC_NAME_BYTES_MAX + 1];
    uint32_t number;
    enum board_role role;
    bool is_suspect; /* It may have lost acknowledged records. */
    bool has_digest;
    int32_t epoch;
    uint32_t leader; /* Node id; 0 if unknown. */
    int64_t start;   /* Log start offset. */
    int64_t commit;  /* High watermark. */
    int64_t end;     /* Log end offset. */
    uint64_t bytes;  /* Size on disk. */
    uint64_t aside;  /* Number of quarantined files. */
    int64_t digest_offset;
    uint64_t digest; /* Hash of all batches before digest_offset; equal on every replica. */
    uint32_t follower_count;
    struct board_follower followers[QUORUM_MEMBERS_MAX]; /* Set only on the leader. */
};

/* A shard's view of a peer node. Traffic counters come from the transport instead. */
struct board_link {
    uint32_t node;
    bool is_live;           /* According to the failure detector. */
    uint64_t silent_ns;     /* Time since its last heartbeat response. */
    uint64_t round_trip_ns; /* Of the last timed heartbeat; 0 if none. */
};

/* One consistent snapshot of a shard. */
struct board_view {
    uint64_t time_ns; /* Monotonic time; 0 if never published. */
    struct board_numbers numbers;
    struct board_partition *partitions;
    size_t partition_count;
    size_t partitions_hidden;              /* Omitted for lack of memory. */
    char waiting[BOARD_WAITING_BYTES_MAX]; /* Why the node is not ready; empty if it is. */
    struct board_link *links;
    size_t link_count;
};

/* One completed request, for board_count. */
struct board_answer {
    bool is_failed;
    uint64_t records;
    uint64_t bytes;
    uint64_t latency_ns;
};

/** Create @slot_count slots, one per publishing thread. The caller must free them with
 * board_destroy. */
MUST_CHECK enum pyr_err board_create(struct io *io,
                                     size_t slot_count,
                                     struct board **ret_board,
                                     struct pyr_error *reterr);

/** Free @board, which may be NULL. No thread may still use it. */
void board_destroy(struct board *board);

/** Return the number of slots. */
size_t board_slot_count(const struct board *board);

/** Return slot @index. It lives as long as @board. */
struct board_slot *board_slot(struct board *board, size_t index);

/** Return the live counters of @slot, which are included in each snapshot. */
struct board_numbers *board_numbers(struct board_slot *slot);

/** Record a completed request of @kind. */
void board_count(struct board_numbers *numbers,
                 enum board_request kind,
                 const struct board_answer *answer);

/** Return whether it is time to publish: every BOARD_INTERVAL_MS, or less often with thousands of
 * partitions. */
bool board_is_due(const struct board_slot *slot, uint64_t now_ns);

/** Start a new, empty snapshot. */
void board_begin(struct board_slot *slot, uint64_t now_ns);

/** Add a zeroed partition row, valid until the next call. If out of memory, return NULL and count
 * the partition as hidden (BRD-2). */
struct board_partition *board_add_partition(struct board_slot *slot);

/** Add a zeroed peer row, or return NULL if out of memory. */
struct board_link *board_add_link(struct board_slot *slot);

/** Mark the node as not ready, copying the reason @words. */
void board_wait_for(struct board_slot *slot, const char *words);

/** Publish the snapshot. Never blocks. */
void board_publish(struct board_slot *slot);

/** Return the latest snapshot of slot @index, valid until the next call for that slot. One reader
 * at a time. */
const struct board_view *board_look(struct board *board, size_t index);

/** Return the name of @role, such as "leader". */
const char *board_role_name(enum board_role role);

/** Return the name of @kind, such as "produce". */
const char *board_request_name(enum board_request kind);

#endif /* STATS_SNAPSHOT_H */
