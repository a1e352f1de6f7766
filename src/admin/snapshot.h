/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A snapshot of cluster state: node health, leaders, replica offsets, counters and latencies.
 *
 * It is built from one METADATA request (to the controller if possible) and paged NODE_STATUS
 * requests to every shard of every node. The responses are not simultaneous, so a replica may
 * appear to lag slightly under load. Counters are cumulative since node start; rates need two
 * snapshots.
 *
 * The snapshot's array of partitions has one extra element at the end: the metadata log (__meta-0).
 *
 * Threads: blocks the calling thread. Memory: heap.
 */
#pragma once

#include "base/json.h"
#include "base/time_units.h"
#include "client/client.h"
#include "quorum/sizes.h"
#include "stats/snapshot.h"

/* How long to wait for a node before treating it as down. */
#define VIEW_NODE_MS 2000

/* A disk counts as hung while a WAL write has been pending for this long. */
#define VIEW_HANG_NS NS_PER_S

struct view_problem {
    /* The affected partition; NULL if the problem concerns the whole node. */
    const struct snapshot_partition *partition;
    struct reported_problem status;
};

enum { VIEW_PROBLEMS_MAX = 64, VIEW_UNLISTED_MAX = 3 };

struct view_node {
    const struct wire_node *row;
    bool is_up; /* The node responded. */
    /* What the node reports, merged over its shards. All zero if the node is down. */
    struct reported_shard status;
    struct stats_counters counters;
    /* The address that was registered for the node with `cluster add` or `set-address`. It is set
     * only if another node fails to connect to that address. */
    char listed_address[ADDRESS_BYTES_MAX + 1];
    char trouble[160];            /* The error, if the node did not respond. */
    enum client_refusal refusal;  /* Why the node did not respond, if that is known. */
    uint32_t shards_unresponsive; /* Shards that did not respond. */
    /* The number of partitions in this snapshot that the node leads. */
    uint32_t leads;
    /* How many of the partitions in this snapshot have a replica on the node. */
    uint32_t replicas;
    struct view_problem problems[VIEW_PROBLEMS_MAX];
    uint32_t problem_count;
    /* The first few topics that have a replica on the node, but are not in this snapshot. */
    char unlisted[VIEW_UNLISTED_MAX][LOG_NAME_BYTES_MAX];
    uint32_t unlisted_count;
    bool omits_unlisted; /* There are more. */
};

struct view_replica {
    const struct snapshot_partition *partition;
    struct node_id node;
    bool is_up;        /* The replica's node responded. */
    bool has_response; /* The response listed this replica; false while it is being created. */
    /* The replica is known to be a voter, even if its node is down. This is set only for the
     * metadata log, and for partitions that are being reassigned. */
    bool is_voter;
    bool cannot_write;              /* The disk of its node is hung or full. */
    struct reported_replica status; /* What the replica reports; all zero without a response. */
};

struct snapshot_partition {
    const struct wire_topic *topic;
    const struct wire_partition *row;
    char name[LOG_NAME_BYTES_MAX]; /* The partition's name, such as "orders-0". */
    struct node_id leader;         /* The partition's leader, or node 0 if it has none. */
    int32_t epoch;
    /* Ranks how up to date the current list of voters is, so that a report from a more up-to-date
     * replica can replace it. */
    uint64_t voters_rank;
    bool is_failing; /* A node reports a problem with the partition. */
    /* First the row->replica_count replicas that the partition is assigned to, then any that a
     * reassignment is removing. For the metadata log: first the voters, then all other nodes. */
    struct view_replica *replicas;
    /* The length of `replicas`. It includes outgoing replicas, one of which may still be the
     * leader. */
    uint32_t all_replica_count;
};

struct view {
    struct client_call call; /* Owns the memory that @response points to. */
    const struct wire_metadata_response *response;
    bool hides_internal;     /* The caller may set this to omit internal topics from listings. */
    bool has_controller;     /* The metadata came from the controller. */
    bool is_filtered;        /* The user may not describe the cluster, so topics may be missing. */
    uint64_t time_ns;        /* Local time of the snapshot. */
    struct view_node *nodes; /* The nodes, as many as response->node_count. */
    struct snapshot_partition *partitions;
    uint32_t partition_count;        /* The number of partitions, without the metadata log. */
    struct snapshot_partition *meta; /* The metadata log. */
    struct view_replica *replicas;
    uint32_t replica_count; /* The number of replicas of all partitions. */
    uint32_t *by_name; /* Indexes into @partitions, sorted by name; includes the metadata log. */

    /* Entries for the metadata log, built locally because METADATA responses do not list it. */
    struct wire_topic meta_topic;
    struct wire_partition meta_row;
    struct wire_replica_node meta_nodes[CONFIG_NODES_MAX];
    /* The voters of the metadata log, according to its most up-to-date replica. */
    struct node_id voters[METADATA_VOTERS_MAX];
    uint32_t voter_count;
};

/** Return the number of nodes in @cluster that can take new replicas. */
uint32_t metadata_count_active_nodes(const struct wire_metadata_response *cluster);

/** Return the default replication factor and write quorum of @cluster. Nodes before version 0.6.0
 * do not report them; every topic then seems to get majorities. */
struct quorum_rules metadata_default_rules(const struct wire_metadata_response *cluster);

/** Return what @node reports about its connection to the node @other, or NULL if it reports
 * nothing. */
const struct reported_peer *node_find_peer(const struct view_node *node, struct node_id other);

/** Return whether @node receives heartbeats from @other. */
bool node_sees_peer(const struct view_node *node, struct node_id other);

/**
 * Request the node list and the metadata of the topic @name (NULL for all topics). @target says
 * which node to ask. A @timeout_ms of 0 selects the client's timeout. The caller must release
 * @ret_call, even on failure.
 *
 * Returns PYR_ERR_NOT_FOUND if the topic does not exist, or the error of the request.
 */
enum pyr_err view_get_metadata(struct client *client,
                               enum client_target target,
                               uint32_t timeout_ms,
                               const char *name,
                               struct client_call *ret_call,
                               struct pyr_error *reterr);

/** Ask the node @id for its HTTP address, without taking a snapshot. @ret_address must have space
 * for ADDRESS_BYTES_MAX + 1 bytes. Returns PYR_ERR_NOT_FOUND if the cluster has no such node. */
enum pyr_err view_find_http_address(struct client *client,
                                    struct node_id id,
                                    char *ret_address,
                                    struct pyr_error *reterr);

/** Query the cluster for the current state of the topic @name, or of all topics if it is NULL.
 * Fails like view_get_metadata. The caller must free *@ret_view with view_close. */
enum pyr_err view_open(struct client *client,
                       const char *name,
                       struct view **ret_view,
                       struct pyr_error *reterr);

/** Free @view (NULL does nothing). */
void view_close(struct client *client, struct view *view);

/** Return whether listings include @topic; internal topics may be hidden. Problems are still
 * reported for hidden topics. */
bool view_lists(const struct view *view, const struct wire_topic *topic);

/** Return the node @id of @view, or NULL. */
struct view_node *view_find_node(const struct view *view, struct node_id id);

/** Return whether node @id is a voter of the metadata log, or may be one: the voters are uncertain
 * while that log has no leader or they are changing. */
bool view_may_vote(const struct view *view, struct node_id id);

/** Return the partition called @name, "orders-0", or NULL. */
struct snapshot_partition *view_find_partition(const struct view *view, const char *name);

/** Return the replica of @partition on the node @id, even if a reassignment is removing that
 * replica, or NULL if there is none. */
struct view_replica *view_replica(const struct snapshot_partition *partition, struct node_id id);

/** Return the voter that corresponds to position @index in the assigned replicas of @partition.
 * That is normally the assigned replica itself. If a reassignment has not promoted it to voter yet,
 * it is the outgoing replica that it replaces. The outgoing voters that nothing replaces follow, up
 * to view_voter_count(). */
const struct view_replica *view_voter(const struct snapshot_partition *partition, uint32_t index);

/** Return the number of assigned replicas of @partition, or that of its voters while it is
 * shrinking. */
uint32_t view_voter_count(const struct snapshot_partition *partition);

/** Find the range of partitions that @name selects: a whole topic, or one partition such as
 * "orders-0". Returns PYR_ERR_NOT_FOUND if there is no match. */
enum pyr_err view_scope(const struct view *view,
                        const char *name,
                        uint32_t *ret_first,
                        uint32_t *ret_count,
                        struct pyr_error *reterr);

/** Return the leader replica of @partition, or NULL if there is none or it did not respond. */
const struct view_replica *view_find_leader(const struct snapshot_partition *partition);

/** Return how many records @replica is behind the leader of @partition, or -1 if unknown. */
int64_t view_lag(const struct snapshot_partition *partition, const struct view_replica *replica);

/* -- For snapshot.c -- */

/**
 * Merge the status page @json from one shard of @node into @view.
 *
 * @ret_next, of WIRE_NAME_BYTES_MAX bytes, must hold the cursor with which this page was requested.
 * It receives the cursor for the next page, or "" after the last. Returns the node's shard count,
 * or 0 if the response is invalid and was ignored.
 */
uint32_t view_merge_status(struct view *view,
                           struct view_node *node,
                           struct bytes json,
                           char *ret_next);
