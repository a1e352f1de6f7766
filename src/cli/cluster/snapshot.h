/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/cluster/snapshot - a look at a whole cluster: which nodes answer, who leads, how far replicas
 * are, how much each node does and how long that takes.
 *
 *      1. the controller, or any node        what there is: METADATA
 *      2. every shard of every node          how it is: NODE_STATUS, page by page
 *
 * The answers are not of one moment, so that a replica may seem some records behind while records
 * come in. Counts and times go on from each node's start: two looks have rates between them.
 *
 *      partitions:   orders-0 | orders-1 | ... | __meta-0         the metadata log, behind the
 * others replicas:       1  2  3  |  2  3  1  |  ... |  1  2  3
 *
 * Threads: the one that calls; blocks.   Memory: the heap.
 */
#ifndef CLUSTER_SNAPSHOT_H
#define CLUSTER_SNAPSHOT_H

#include "base/histogram.h"
#include "cli/common/connect.h"

/* What a node says of its way to another. */
struct view_peer {
    struct node_id node;
    bool is_live;       /* All of its shards hear it. */
    uint64_t silent_ms; /* The longest that one has not. */
    uint64_t round_trip_ns;
};

/* What a node did since its start. */
struct view_work {
    uint64_t now_ns; /* By its clock. */
    uint64_t records_in;
    uint64_t bytes_in;
    uint64_t bytes_out;
    uint64_t failed; /* Appends and reads. */
    struct histogram produce_ns;
    struct histogram fetch_ns;
    struct histogram flush_ns;
};

struct view_node {
    const struct wire_node *row;
    bool is_up; /* It answered. */
    bool is_stopping;
    char trouble[160];      /* Why it did not. */
    uint32_t shards;        /* That it has, */
    uint32_t shards_silent; /* and of these, that did not answer. */
    uint32_t leads;         /* Partitions, among those looked at. */
    uint32_t replicas;      /* Likewise. */
    uint64_t wall_ms;       /* What its clock showed; 0: it does not say. */
    uint64_t flushing_ms; /* How long the oldest write to a journal that is under way has taken. */
    uint64_t full_ms;     /* How long its disk has been full; 0: it is not. */
    uint64_t cache_bytes; /* Of the shard whose cache is the fullest, */
    uint64_t cache_bytes_max; /* and what it may take. */
    uint64_t waiting;         /* Requests. */
    uint64_t aside;           /* What lies in quarantine/ of its data folder. */
    struct view_peer peers[CONFIG_NODES_MAX];
    uint32_t peer_count;
    struct view_work work;
};

struct view_partition;

/* What a replica is, as it says. */
enum view_role {
    VIEW_ROLE_FOLLOWER,
    VIEW_ROLE_CANDIDATE,
    VIEW_ROLE_LEADER,
    VIEW_ROLE_STOPPED, /* Only a restart of its node mends it. */
};

struct view_replica {
    const struct view_partition *partition;
    struct node_id node;
    bool is_up;       /* Its node answered, */
    bool has_answer;  /* and told of it: it may be in the making. */
    bool is_joining;  /* It is brought level, and does not count yet. */
    bool is_suspect;  /* It may have lost what it acknowledged from memory, and has no vote yet. */
    bool is_changing; /* It goes by the old members and the new ones at once. */
    bool is_unconfirmed; /* It is the only one, and waits for the metadata to say so. */
    enum view_role role;
    struct node_id leader;  /* Whom it follows; 0: nobody. */
    struct node_id awaited; /* Whose word a suspect waits for; 0: nobody's. */
    int32_t epoch;
    int64_t start;
    int64_t committed;
    int64_t end;
    uint64_t since_ms;         /* How long it has had that leader, or none. */
    uint32_t failed_elections; /* Since one came to something. */
    uint64_t aside;            /* Files in its quarantine. */
    char error[160];           /* Why it takes no part; "": it does. */
};

struct view_partition {
    const struct wire_topic *topic;
    const struct wire_partition *row;
    char name[LOG_NAME_BYTES_MAX]; /* "orders-0" */
    struct node_id leader;         /* 0: it has none. */
    int32_t epoch;
    struct view_replica *replicas; /* row->replica_count of them, and behind those... */
    uint32_t copy_count;           /* ...who leaves; one of them may lead yet. */
};

struct view {
    struct client_call call; /* What the rest points into. */
    const struct wire_metadata_answer *answer;
    bool hides_internal;     /* Listings leave out internal topics. */
    bool has_controller;     /* It gave the answer. */
    uint64_t time_ns;        /* When, by the clock of who looked. */
    struct view_node *nodes; /* answer->node_count of them. */
    struct view_partition *partitions;
    uint32_t partition_count;    /* Without the metadata log, */
    struct view_partition *meta; /* which is this one. */
    struct view_replica *replicas;
    uint32_t replica_count; /* Of all partitions. */
    uint32_t *by_name;      /* Partitions, the metadata log among them, by their names. */

    /* What the answer does not have of the metadata log. */
    struct wire_topic meta_topic;
    struct wire_partition meta_row;
    struct wire_replica_node meta_nodes[CONFIG_NODES_MAX];
};

/** Return whether @node hears @other. */
bool node_hears(const struct view_node *node, struct node_id other);

/** Look at the topic @name, or at all if it is NULL. Errors as reach_metadata. Gives: view_close.
 */
MUST_CHECK enum pyr_err view_open(struct reach *reach,
                                  const char *name,
                                  struct view **ret_view,
                                  struct pyr_error *reterr);

/** Free @view (NULL does nothing). */
void view_close(struct reach *reach, struct view *view);

/** Return whether listings of @view include @topic. Problems are reported for every topic. */
bool view_lists(const struct view *view, const struct wire_topic *topic);

/** Return the node @id of @view, or NULL. */
struct view_node *view_node(const struct view *view, struct node_id id);

/** Return the partition called @name, "orders-0", or NULL. */
struct view_partition *view_partition(const struct view *view, const char *name);

/** Return the copy of @partition on the node @id, which may be about to leave it, or NULL. */
struct view_replica *view_replica(const struct view_partition *partition, struct node_id id);

/** Find the partitions of @view that @name means: all of a topic, or one, "orders-0". Sets where
 * they begin and how many they are. PYR_ERR_NOT_FOUND: there are none. */
MUST_CHECK enum pyr_err view_scope(const struct view *view,
                                   const char *name,
                                   uint32_t *ret_first,
                                   uint32_t *ret_count,
                                   struct pyr_error *reterr);

/** Return the replica of @partition that leads, if it has answered; else NULL. */
const struct view_replica *view_leader(const struct view_partition *partition);

/** Return how many records @replica lacks of what the leader of @partition has; -1: not known. */
int64_t view_lag(const struct view_partition *partition, const struct view_replica *replica);

/** Print the listed partitions of @view and the end of the JSON object that they stand in. */
void view_put_partitions(const struct view *view);

/** Print those of the @count partitions of @view from number @first on that are on their way to
 * other nodes, if there are any. */
void view_print_moving(const struct view *view, uint32_t first, uint32_t count);

/** Print where files lie in quarantine, if any do: of the nodes of @view, and of copies of those
 * partitions. */
void view_print_aside(const struct view *view, uint32_t first, uint32_t count);

/* What a command that looks has besides its operand. */
struct view_options {
    struct reach_options reach;
};

/**
 * Run @command, whose options are a view_options: look at the topic that is its operand, or at all,
 * and print that by @put_text or, with --json, by @put_json. Return the exit status.
 */
int view_run(const struct args_command *command,
             int argc,
             char **argv,
             void (*put_text)(const struct view *view),
             void (*put_json)(const struct view *view));

/* -- For snapshot.c -- */

/**
 * Take in @json, what a shard of @node says.
 *
 * @ret_next  Where the shard's next page begins, for the question; "": there is none. It has
 *            WIRE_NAME_BYTES_MAX.
 *
 * Returns how many shards the node has; 0: that is no answer, and nothing was taken.
 */
uint32_t view_take(struct view *view, struct view_node *node, struct bytes json, char *ret_next);

#endif /* CLUSTER_SNAPSHOT_H */
