/* SPDX-License-Identifier: Apache-2.0 */
/*
 * pyralog/client.h - the way to a cluster; its nodes and topics.
 */
#ifndef PYRALOG_CLIENT_H
#define PYRALOG_CLIENT_H

#include <pyralog/base.h>

#ifdef __cplusplus
extern "C" {
#endif

/* -- Client --
 *
 * A client is a program's way to a cluster. It is told the address of one node, or better of
 * several, and finds the others; it follows leaders as they move, and asks again what can be asked
 * again without harm. Producers and consumers are opened on it, and share its connections and its
 * memory: one client serves a whole program.
 *
 *     struct pyr_error error;
 *     struct pyr_client *client;
 *     if (pyr_client_open("127.0.0.1:9192", NULL, &client, &error) != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *         return 1;
 *     }
 *     struct pyr_cluster *cluster;
 *     if (pyr_cluster_read(client, NULL, &cluster, &error) == PYR_OK) {
 *         printf("%zu nodes, %zu topics\n", cluster->node_count, cluster->topic_count);
 *         pyr_cluster_free(cluster);
 *     }
 *     pyr_client_close(client);
 *
 * What changes something in a cluster ends in one of three ways:
 *
 *   PYR_OK            done
 *   PYR_ERR_TIMEOUT   nobody knows: it was sent, and no answer came in time
 *   any other error   certainly not done
 *
 * A client belongs to the process that opened it: in a forked child calls return PYR_ERR_FORKED,
 * and closing leaves everything as it is. Its threads take none of the program's signals.
 */

/* How a client is opened. Fill it with pyr_client_options_init, then change what you need. */
struct pyr_client_options {
    const char *name;          /* Who this is, for the logs of the nodes. Copied. */
    uint32_t timeout_ms;       /* Of every call that has no time-out of its own. */
    uint32_t connections;      /* To each node, and as many to read by, once something is read; more
                                  than 1 can pay above 1 GB/s. */
    uint64_t memory_bytes_max; /* What is under way to nodes and from them, all together. */
};

struct pyr_client;

/** Set every field of @options to its default. */
PYR_API void pyr_client_options_init(struct pyr_client_options *options);

/**
 * Open a client of the cluster that some node at @addresses belongs to: "host:port,host:port".
 * An address without a port uses the default client port, 9192.
 *
 * @options may be NULL. Gives: pyr_client_close. Does not wait: whether a node answers shows at the
 * first call, which then says why not. PYR_ERR_INVALID: there is no address, or one that is none.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_client_open(const char *addresses,
                                                    const struct pyr_client_options *options,
                                                    struct pyr_client **ret_client,
                                                    struct pyr_error *reterr);

/** Close @client (NULL does nothing). Its producers and consumers were closed before. */
PYR_API void pyr_client_close(struct pyr_client *client);

/* -- Topics --
 *
 * A topic is made once, by a program or by hand, and says how its records are kept: on how many
 * nodes, and how many of those have a record before it is acknowledged. What is left as
 * pyr_topic_options_init has it goes by the configuration of the nodes.
 *
 *     struct pyr_topic_options options;
 *     pyr_topic_options_init(&options);
 *     options.partitions = 3;
 *     enum pyr_err err = pyr_topic_create(client, "fruit", &options, &error);
 *     if (err != PYR_OK && err != PYR_ERR_EXISTS) {
 *         fprintf(stderr, "%s\n", error.message);
 *     }
 *     if (pyr_topic_delete(client, "fruit", &error) == PYR_OK) {
 *         puts("deleted");
 *     }
 */

/* What a topic is like. Fill it with pyr_topic_options_init, then change what you need. */
struct pyr_topic_options {
    uint32_t partitions;   /* Can grow later: then some keys go to others than before. */
    uint32_t replicas;     /* Copies of each record, on as many nodes; 0: 3, or fewer nodes. */
    uint32_t write_quorum; /* Copies before an append is acknowledged; 0: the majority. */
    uint32_t read_quorum;  /* Replicas that an election asks; 0: the majority. */
    bool unclean_election; /* Allow quorums that do not overlap: what was acknowledged can go. */
    /* When a replica counts toward write_quorum. PYR_SYNC_ALWAYS: after fsync. PYR_SYNC_BATCH and
     * PYR_SYNC_OS: once it has the record in memory, so an acknowledged record can be lost if all
     * of those replicas crash before they sync. */
    enum pyr_sync sync;
    uint32_t sync_interval_ms; /* PYR_SYNC_BATCH, PYR_SYNC_OS: the bound; 0: the default. */
    uint64_t segment_bytes;    /* A file of the log; 0: the default. */
    uint64_t retention_ms;     /* Remove what is older; 0: never, or for a new topic the default. */
    uint64_t retention_bytes;  /* Remove the oldest above this; 0: likewise. */
    bool is_compacted;         /* Keep the newest record of each key rather than all. */
    uint64_t version; /* Of what pyr_cluster_read said: pyr_topic_alter changes that, or nothing. */
};

/* A node. */
struct pyr_node {
    int32_t id;
    const char *address; /* Where clients reach it. */
    const char *rack;    /* What it fails together with; may be empty. */
};

/* A partition of a topic. */
struct pyr_partition {
    int32_t leader;          /* The id of the node that leads it, as last known; 0: none. */
    int32_t epoch;           /* Of that leader. */
    const int32_t *replicas; /* The ids of its nodes. */
    size_t replica_count;
};

/* A topic. */
struct pyr_topic {
    const char *name;
    struct pyr_topic_options options;
    const struct pyr_partition *partitions; /* As many as `options` says; the first is number 0. */
};

/* A cluster, as a node knew it when it was asked. */
struct pyr_cluster {
    const struct pyr_node *nodes;
    size_t node_count;
    const struct pyr_topic *topics;
    size_t topic_count;
    int32_t controller; /* The id of the node that takes changes of topics; 0: not known. */
};

/**
 * Ask for the nodes, and for @topic, or all topics if it is NULL. Any thread. Waits.
 *
 * Gives: pyr_cluster_free. PYR_ERR_NOT_FOUND: there is no such topic. PYR_ERR_IO: no node can be
 * reached; the message says why the last one could not.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_cluster_read(struct pyr_client *client,
                                                     const char *topic,
                                                     struct pyr_cluster **ret_cluster,
                                                     struct pyr_error *reterr);

/** Free @cluster (NULL does nothing) with all that it points to. Any thread. */
PYR_API void pyr_cluster_free(struct pyr_cluster *cluster);

/** Set every field of @options to its default: one partition, and the rest as the cluster has it.
 */
PYR_API void pyr_topic_options_init(struct pyr_topic_options *options);

/**
 * Make the topic @name, and wait until it can be written to. Any thread.
 *
 * @options may be NULL. PYR_ERR_EXISTS: there is one. PYR_ERR_INVALID: the name or an option cannot
 * be, such as more replicas than there are nodes. PYR_ERR_TIMEOUT: it may exist by now, or soon.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_topic_create(struct pyr_client *client,
                                                     const char *name,
                                                     const struct pyr_topic_options *options,
                                                     struct pyr_error *reterr);

/**
 * Change the topic @name to @options, which pyr_cluster_read gave and the program changed. Any
 * thread. Waits.
 *
 * PYR_ERR_CONDITION: somebody changed it since it was read. PYR_ERR_UNSUPPORTED: that cannot be
 * changed. PYR_ERR_NOT_FOUND. PYR_ERR_TIMEOUT: it may be changed.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_topic_alter(struct pyr_client *client,
                                                    const char *name,
                                                    const struct pyr_topic_options *options,
                                                    struct pyr_error *reterr);

/** Delete the topic @name with its records; pyr_topic_restore undoes it for a while. Any thread.
 * Waits. PYR_ERR_NOT_FOUND. PYR_ERR_TIMEOUT: it may be deleted. */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_topic_delete(struct pyr_client *client,
                                                     const char *name,
                                                     struct pyr_error *reterr);

/** Undo the deletion of the topic @name: all its records are there again. Any thread. Waits.
 * PYR_ERR_NOT_FOUND: there is none, or its time is over. PYR_ERR_EXISTS: the name has been taken
 * again. PYR_ERR_TIMEOUT: it may be there again. */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_topic_restore(struct pyr_client *client,
                                                      const char *name,
                                                      struct pyr_error *reterr);

/** Delete the records of @partition of @topic below @offset, for good: the log begins there.
 * Readers that come to them are told. Any thread. Waits. PYR_ERR_NOT_FOUND: there is no such topic.
 * PYR_ERR_OUT_OF_RANGE: @offset is past the end of what was acknowledged. PYR_ERR_TIMEOUT: they may
 * be deleted. */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_topic_delete_before(struct pyr_client *client,
                                                            const char *topic,
                                                            uint32_t partition,
                                                            int64_t offset,
                                                            struct pyr_error *reterr);

/* -- Copies --
 *
 * A partition can go to other nodes while it is in use. Each new copy is filled before the one that
 * it replaces goes, and appends and reads go on.
 *
 *     const int32_t nodes[] = {2, 3, 1};
 *     enum pyr_err err = pyr_copies_move(client, "orders", 0, nodes, 3, &error);
 *     struct pyr_copies *copies;
 *     if (err == PYR_OK && pyr_copies_read(client, "orders", 0, &copies, &error) == PYR_OK) {
 *         for (size_t i = 0; i < copies->copy_count; i++) {
 *             printf("node %d lacks %lld records\n", copies->copies[i].node,
 *                    (long long)copies->copies[i].lag);
 *         }
 *         puts(copies->is_moving ? "on its way" : "settled");
 *         pyr_copies_free(copies);
 *     }
 */

/* A copy of a partition. */
struct pyr_copy {
    int32_t node;
    bool is_leaving;    /* It goes once those are there that replace it. */
    int64_t offset_end; /* Where it ends; 0 also if there is nothing yet; -1: its node is silent. */
    int64_t lag;        /* Records that the leader has and it has not; -1: not known. */
};

/* Where the copies of a partition are. */
struct pyr_copies {
    int32_t leader; /* The id of the node that leads, by what the others say; 0: none. */
    bool is_moving; /* It is on its way to other nodes. */
    const struct pyr_copy *copies;
    size_t copy_count;
};

/** Ask all who hold @partition of @topic how far they are. Any thread. Waits. Gives:
 * pyr_copies_free. PYR_ERR_NOT_FOUND: there is no such topic. PYR_ERR_INVALID: it has no such
 * partition. */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_copies_read(struct pyr_client *client,
                                                    const char *topic,
                                                    uint32_t partition,
                                                    struct pyr_copies **ret_copies,
                                                    struct pyr_error *reterr);

/** Free @copies (NULL does nothing) with all that it points to. Any thread. */
PYR_API void pyr_copies_free(struct pyr_copies *copies);

/**
 * Have the @node_count @nodes hold @partition of @topic, as many as it has copies: the first of
 * them is to lead. Any thread. Waits for the decision; pyr_copies_read says when it is done. Until
 * then it can be changed, also back.
 *
 * PYR_ERR_INVALID: these cannot hold it. PYR_ERR_CONDITION: somebody else moves it at this moment.
 * PYR_ERR_BUSY: not now, since a node that this needs is silent, or too many copies are leaving.
 * PYR_ERR_NOT_FOUND: there is no such topic. PYR_ERR_TIMEOUT: it may be on its way.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_copies_move(struct pyr_client *client,
                                                    const char *topic,
                                                    uint32_t partition,
                                                    const int32_t *nodes,
                                                    size_t node_count,
                                                    struct pyr_error *reterr);

/**
 * Have @node lead @partition of @topic, or, if it is 0, of the others who lacks the least. Any
 * thread. Waits until it does: nothing is lost, and appends go on. For how long it leads is the
 * cluster's choice, which prefers the first node of a partition: see pyr_copies_move.
 *
 * PYR_ERR_INVALID: @node has no copy of it, or one that does not count yet. PYR_ERR_CONDITION: it
 * is silent, or none of the others answers. PYR_ERR_NOT_FOUND: there is no such topic.
 * PYR_ERR_TIMEOUT: it may lead soon.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_leader_move(struct pyr_client *client,
                                                    const char *topic,
                                                    uint32_t partition,
                                                    int32_t node,
                                                    struct pyr_error *reterr);

#ifdef __cplusplus
}
#endif

#endif /* PYRALOG_CLIENT_H */
