/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lock-free publication of per-shard statistics.
 *
 * A shard's state has no locks, so other threads must not read it. Instead the shard updates
 * private counters and, every STATS_INTERVAL_MS, copies them into its own struct stats_slot. It
 * publishes a row for each of its partitions and consumer groups there too, but less often if it
 * has many. The counters and the rows each pass through a triple buffer: neither the shard nor the
 * reader ever waits, and the reader never sees a partial update.
 *
 * The rows of partitions are included in the charge for a replica. The rows of groups share a fixed
 * part of the memory budget. If there are more, those of the highest rank are kept, and the totals
 * still cover all groups.
 *
 * Invariants:
 *   BRD-1  A snapshot of the statistics does not change while it is being read, and a later read
 *          never returns an older snapshot.
 *   BRD-2  If a statistics snapshot has no memory left for a partition or a consumer group, it
 *          omits that row and counts it in `omitted`.
 *
 * Threads: only the shard's thread writes to its slot; one reader at a time calls stats_read.
 */
#pragma once

#include "base/err.h"
#include "base/histogram.h"
#include "base/limits.h"
#include "base/node_id.h"
#include "io/io.h"
#include "stats/counters.h"

enum group_kind : uint32_t; /* See group/classic.h. */

struct stats;
struct stats_slot;

/* Request categories with separate latency histograms. */
enum stats_request {
    STATS_REQUEST_PRODUCE,
    STATS_REQUEST_FETCH, /* Excludes time spent waiting for new records. */
    STATS_REQUEST_META,  /* Metadata and offset lookups. */
    STATS_REQUEST_ADMIN, /* Changes to topics or replica sets. */
    STATS_REQUEST_GROUP, /* Requests about consumer groups and their offsets. */
    STATS_REQUEST_KV,    /* Reads of served tables. Their writes count as produces. */
    STATS_REQUEST_COUNT,
};

/* Counters for one request category. */
struct stats_requests {
    uint64_t done_count;
    uint64_t failed_count;
    uint64_t records; /* Records written or returned. */
    uint64_t bytes;
    struct histogram latency_ns; /* Successful requests only. */
};

struct stats_compression {
    uint64_t input_bytes;
    uint64_t output_bytes; /* Includes the batches that did not shrink. */
    uint64_t duration_ns;
};

enum reported_role {
    REPORTED_FOLLOWER,
    REPORTED_CANDIDATE,
    REPORTED_LEADER,
    REPORTED_STOPPED, /* The replica has failed; its node must be restarted. */
};

struct reported_replica {
#define REPLICA_FIELD(type, member, ...) typeof(type)(member);
#include "stats/metrics.def"
};

struct reported_peer {
#define LINK_FIELD(type, member, ...) typeof(type)(member);
#include "stats/metrics.def"
};

/* The causes for which a diagnosis has specific advice. NODE_STATUS carries these numbers. */
enum problem_cause {
    CAUSE_UNKNOWN = 0,
    CAUSE_NO_FILES = 1,      /* The node has run out of file descriptors. */
    CAUSE_REMOTE_READ = 2,   /* Tiered records cannot be read from the object store. */
    CAUSE_WRONG_STORE = 3,   /* The object store does not hold the data of this cluster. */
    CAUSE_FOREIGN_STORE = 4, /* Another cluster owns the object store. */
    CAUSE_LOSS = 5, /* Records are damaged and have no other copy. Their loss can be accepted. */
    CAUSE_DISK_FULL = 6,
    CAUSE_ROLLED_BACK = 7,       /* The replica's disk has lost writes that it had acknowledged. */
    CAUSE_LEADER_LACKS_DATA = 8, /* The replica has committed records that its leader lacks. */
    CAUSE_BATCHES_REJECTED = 9,  /* A leader's batches are damaged, or do not fit the local log. */
    CAUSE_ADVERTISED_ADDRESS = 10, /* Kafka clients do not arrive at the advertised address. */
};

/* The activity of a replica that repairs corrupt data, for which a diagnosis has advice too. */
#define ACTIVITY_REPAIR "repair"

struct reported_problem {
#define PROBLEM_FIELD(type, member, ...) typeof(type)(member);
#include "stats/metrics.def"
};

struct reported_shard {
#define HEADER_FIELD(type, member, ...) typeof(type)(member);
#include "stats/metrics.def"
};

/* The cluster as shard 0 sees it. */
struct stats_cluster {
    uint32_t nodes;
    uint32_t live_nodes;
    uint32_t controller;
    uint32_t link_count;
    struct reported_peer links[CONFIG_NODES_MAX];
    char unready_reason[STATS_WAITING_BYTES_MAX]; /* Why the node is not ready; empty if it is. */
};

/* Totals over the rows of a shard. */
struct stats_summary {
#define SUMMARY_METRIC(member, ...) uint64_t member;
#include "stats/metrics.def"
    uint64_t group_lag;
    uint64_t cluster_partitions; /* This and the next field are set only on shard 0. */
    uint64_t offline;
};

/* The counters of one shard. stats/metrics.c describes the fields of this and the next structs. */
struct stats_counters {
    struct stats_requests requests[STATS_REQUEST_COUNT];
    struct histogram append_ns; /* Time from an append until it is durable. */
    struct histogram flush_ns;  /* Duration of one WAL flush. */
    uint64_t time_ns;           /* When the counters were published; 0 if never. */
#define NODE_METRIC(member, ...) uint64_t member;
#include "stats/metrics.def"
    uint64_t disk_time_left_ns; /* This field and the next two are set only on shard 0. */
    uint64_t disk_trimmable_bytes;
    uint64_t is_disk_low;
    struct wal_counters wal;
    struct shard_counters storage;
    struct stats_compression compression;
    struct stats_summary summary; /* Totals of the rows that were published last. */
    struct stats_cluster cluster;
};

/* The leader's view of one follower. */
struct stats_follower {
    uint32_t node;
    bool is_live;
    bool is_learner;
    int64_t end;
    int64_t lag;
    uint64_t lag_ns;
};

/* One replica of one partition. */
struct stats_partition {
    struct reported_replica replica; /* The first member, so that its table fits this struct too. */
    char topic[TOPIC_NAME_BYTES_MAX + 1];
    uint32_t number;
    uint32_t replicas; /* This and the next field are 0 except on the leader. */
    uint32_t in_sync;
    uint32_t follower_count;
    /* The field `digest` is a hash of the log's batches below this offset. Unlike the offsets that
     * clients see, this offset also counts the entries that Pyralog writes to the log for its own
     * use. */
    int64_t digest_offset;
    uint64_t digest; /* Hash of all batches before digest_offset; equal on every replica. */
    struct stats_follower followers[QUORUM_MEMBERS_MAX]; /* Set only on the leader. */
};

/* Decides which groups keep their rows if not all fit. The first field that differs counts. */
struct stats_rank {
    bool has_members; /* A group with members ranks higher. */
    /* The binary logarithm of the memory for the offsets of the group's owner. A smaller holder
     * ranks higher, so that no user can displace the groups of others. */
    uint8_t owner_magnitude;
    int64_t written_ms; /* The time of the last commit. A later one ranks higher. */
};

/* What a forwarder has stored with its group's offsets in one topic. */
struct stats_forwarder {
    bool is_present; /* The group is a forwarder's. */
    uint32_t stopped_count;
    uint64_t loss_ns; /* The wall-clock time at which it last found lost records, or 0. */
};

/* The lag of one consumer group in one topic, as the group's coordinator sees it. */
struct stats_group {
    uint8_t name[GROUP_ID_BYTES_MAX];
    char topic[TOPIC_NAME_BYTES_MAX + 1];
    uint32_t name_bytes;
    uint32_t members;
    enum group_kind type;
    uint64_t lag;
    uint64_t lag_max;
    uint64_t lag_ns;
    uint64_t stuck_ns;
    struct stats_forwarder forwarder;
    struct stats_rank rank;
};

/* The connection to another node. */
struct stats_peer {
    uint32_t node;
    bool is_up;
    bool is_live; /* This and the next field come from stats_cluster.links. */
    uint64_t round_trip_ns;
    const char *address;
    uint64_t connects;
    uint64_t frames_sent;
    uint64_t bytes_sent;
    uint64_t frames_lost;
    uint64_t bytes_queued;
};

/* The partitions and consumer groups of one shard. A zeroed struct is empty. */
struct stats_rows {
    struct stats_summary summary;
    struct stats_partition *partitions;
    size_t partition_count;
    size_t partition_capacity;
    struct stats_group *groups; /* A binary heap, with the lowest rank first. */
    size_t group_count;
    size_t group_capacity;
    uint64_t group_bytes; /* What the groups take, here or as text, whichever is more. */
    uint64_t group_bytes_max;
};

/* What a shard has published last. */
struct stats_snapshot {
    const struct stats_counters *counters;
    const struct stats_rows *rows;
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
enum pyr_err stats_create(struct io *io,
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

/** Return whether it is time to publish the counters, which is every STATS_INTERVAL_MS. */
bool stats_is_due(const struct stats_slot *slot, uint64_t now_ns);

/** Publish the counters. Never blocks. */
void stats_publish(struct stats_slot *slot, uint64_t now_ns);

/** Return the rows to fill next, or NULL if they are not due yet. They keep their contents until
 * stats_publish_rows, so the caller may fill them in several steps. */
struct stats_rows *stats_draft_rows(struct stats_slot *slot, uint64_t now_ns);

/** Publish the rows from stats_draft_rows. Never blocks. */
void stats_publish_rows(struct stats_slot *slot, uint64_t now_ns);

/** Add a zeroed partition to @rows. The pointer is valid until the next call. Return NULL if out of
 * memory (BRD-2). */
struct stats_partition *stats_add_partition(struct io *io, struct stats_rows *rows);

/** Add a copy of @group to @rows. If they are full, omit the groups of the lowest rank (BRD-2). */
void stats_add_group(struct io *io, struct stats_rows *rows, const struct stats_group *group);

/** Free the memory of @rows, which must not belong to a slot. */
void stats_rows_deinit(struct io *io, struct stats_rows *rows);

/** Return the latest statistics that shard @index has published. They stay valid until the next
 * call with the same @index. Only one thread at a time may call this. */
struct stats_snapshot stats_read(struct stats *stats, size_t index);

/** Return the name of @kind, such as "produce". */
const char *stats_request_name(enum stats_request kind);

/** Return the index of the link to @node, or cluster->link_count if there is none. */
uint32_t stats_find_link(const struct stats_cluster *cluster, struct node_id node);
