/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connecting to a cluster, and managing its topics and replicas.
 */
#ifndef PYRALOG_CLIENT_H
#define PYRALOG_CLIENT_H

#include <pyralog/base.h>

#ifdef __cplusplus
extern "C" {
#endif

/*
 * -- Client --
 *
 * A client connects a program to a cluster. Given the address of one node, or preferably several,
 * it discovers the others, follows leader changes, and retries requests that are safe to retry.
 * Producers and consumers share their client's connections and memory, so one client is enough for
 * a program.
 *
 *     struct pyr_error error;
 *     struct pyr_client *client;
 *     if (pyr_client_open("127.0.0.1:9192", NULL, &client, &error) != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *         return 1;
 *     }
 *     if (pyr_client_close(client, &error) != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *     }
 *
 * A call that changes the cluster has one of three outcomes:
 *
 *   PYR_OK                    the change was made
 *   PYR_ERR_OUTCOME_UNKNOWN   the request was sent, and the change may or may not have been made
 *   any other error           the change was not made
 *
 * Any call that waits for the cluster can fail with these errors:
 *
 *   PYR_ERR_UNREACHABLE   no node can be reached; the message has the last connection error
 *   PYR_ERR_NOT_LEADER    the partition had no leader, or the cluster no controller, in time
 *   PYR_ERR_BUSY          the client or the node had no space for the request in time
 *   PYR_ERR_TIMEOUT       the time ran out, and the call can be repeated
 *   PYR_ERR_CANCELED      pyr_client_cancel was called
 *
 * Every request to a node ends within the client's `timeout_ms`. Some calls also have a parameter
 * @timeout_ms: with 0, they never wait for the network, and a negative value sets no limit of its
 * own.
 *
 * A client belongs to the process that opened it. In a forked child, all calls, including those
 * that close, return PYR_ERR_FORKED. The client's threads block all signals.
 */

/* How important a line of a client's log is. */
enum pyr_severity {
    PYR_SEVERITY_INFO = 0,    /* A normal event, such as a new connection or a new leader. */
    PYR_SEVERITY_WARNING = 1, /* A failure that the client tries to overcome. */
    PYR_SEVERITY_ERROR = 2,   /* A failure that the application will notice. */
};

/** Receives a line of a client's log. @line has no newline, and is valid only during the call. It
 * runs on one of the client's threads, or in pyr_client_close, and never concurrently. It must not
 * block. */
typedef void pyr_logger(void *ctx, enum pyr_severity severity, const char *line);

/* Client options. In each field, 0 or NULL selects the default. */
struct pyr_client_options {
    const char *name;    /* Client name shown in the nodes' logs. Copied. */
    uint32_t timeout_ms; /* How long a request may take, including its retries. Default: 30 s. */
    /* Connections to each node. Consumers use a separate set of connections of the same size. More
     * than the default of 1 can help at throughputs above 1 GB/s. */
    uint32_t connections;
    uint64_t memory_bytes_max; /* Memory limit for requests and responses. Default: 96 MiB. */
    /* PEM file with the certificate authorities to trust. If it is set, every connection uses TLS,
     * and a node's certificate must name the host in its address. NULL: plaintext. */
    const char *tls_ca_file;
    /* PEM files with the client's certificate chain and private key, for nodes that require a
     * client certificate. Other users must not be able to read the key. pyr_client_open reads all
     * three files once. */
    const char *tls_cert_file;
    const char *tls_key_file;
    /* To log in, set either a user and a password, or a token, which needs TLS. Copied. */
    const char *user;
    const char *password;
    const char *token;
    const char *mechanism; /* For a password: "SCRAM-SHA-256" (the default) or "SCRAM-SHA-512". */
    /* Path of a client profile: a JSON file with the addresses, the TLS files and the login. It
     * supplies those of them that are NULL. See docs/reference/client-profile.md. */
    const char *profile;
    /* Is told about connections, leader changes and abandoned requests. NULL: nothing is logged. */
    pyr_logger *logger;
    void *logger_ctx; /* Passed to the logger. */
    /* Space for future fields. Must be zero. */
    uint64_t reserved[14];
};

/* Statistics of a client, including its producers and consumers. The first three fields are current
 * values, and the others count since the client was opened. */
struct pyr_client_stats {
    uint64_t connections;        /* Open connections to nodes. */
    uint64_t requests_pending;   /* Requests that wait for a connection, a response or a retry. */
    uint64_t memory_bytes;       /* Memory for requests and responses, including free buffers. */
    uint64_t connections_opened; /* Successful attempts to connect. */
    uint64_t connections_failed; /* Failed attempts to connect. */
    uint64_t connections_lost;   /* Connections that closed, or whose login failed. */
    uint64_t requests_sent;      /* Requests that were sent, including retries. */
    uint64_t requests_retried;   /* Attempts that failed and were scheduled again. */
    uint64_t requests_expired;   /* Requests that were given up at their timeout. */
    uint64_t leader_changes;     /* Times that a partition of an open topic got another leader. */
    uint64_t bytes_sent;
    uint64_t bytes_received;
    /* Space for future fields. */
    uint64_t reserved[16];
};

struct pyr_client;

/**
 * Open a client. @addresses lists bootstrap nodes as "host:port,host:port"; the default port is
 * 9192.
 *
 * @options may be NULL, and so may @addresses if a profile lists the servers. The caller must close
 * the client with pyr_client_close. Does not block: connection errors and failed logins
 * (PYR_ERR_UNAUTHENTICATED) are reported by the first request. PYR_ERR_INVALID: @addresses is empty
 * or malformed, the login is incomplete, or the profile or a TLS file cannot be used.
 */
PYR_API enum pyr_err pyr_client_open(const char *addresses,
                                     const struct pyr_client_options *options,
                                     struct pyr_client **ret_client,
                                     struct pyr_error *reterr);

/** Close @client (NULL does nothing). No other call on it may be running. PYR_ERR_INVALID: one of
 * its handles, such as a producer, is still open, which the message names. The client then stays
 * open. */
PYR_API enum pyr_err pyr_client_close(struct pyr_client *client, struct pyr_error *reterr);

/**
 * End all current and later waits for the cluster, in every call on @client and on its producers,
 * consumers and tables, so that the program can exit at once. This cannot be undone. Does not
 * block. Thread-safe, but a signal handler must not call it.
 *
 * The calls and pending records fail with PYR_ERR_CANCELED, or with PYR_ERR_OUTCOME_UNKNOWN if they
 * have sent a change. The handles must still be closed, which then does not wait for the network.
 */
PYR_API void pyr_client_cancel(struct pyr_client *client);

/** Fill @ret_stat with the statistics of @client, or with zeros in a forked child. Thread-safe.
 * Does not block. */
PYR_API void pyr_client_stat(struct pyr_client *client, struct pyr_client_stats *ret_stat);

/*
 * -- Topics --
 *
 * A topic's settings say how its records are stored, and for how long. They have the same names as
 * in Kafka and in the command line; docs/reference/topic-configuration.md lists them. Settings that
 * are not given come from the nodes' configuration.
 *
 *     const struct pyr_config week = {.name = "retention.ms", .value = "604800000"};
 *     struct pyr_topic_options options = {.partitions = 3, .configs = &week, .config_count = 1};
 *     enum pyr_err err = pyr_topic_create(client, "fruit", &options, &error);
 *     if (err != PYR_OK && err != PYR_ERR_EXISTS) {
 *         fprintf(stderr, "%s\n", error.message);
 *     }
 */

/* A topic setting by name. */
struct pyr_config {
    const char *name;
    const char *value; /* NULL selects the setting's default. */
    /* Space for future fields. Must be zero. */
    uint64_t reserved[2];
};

/* Topic options. In each field, 0 or NULL selects the default. */
struct pyr_topic_options {
    uint32_t partitions; /* Default: 1. It can be increased later, which remaps some keys. */
    uint32_t replicas;   /* The replication factor. Default: the cluster's. */
    /* Serve the topic as a key-value table; see pyr_kv_connect. A table is compacted, and its
     * partition count cannot change. The same as the setting "pyralog.table". */
    bool is_table;
    const struct pyr_config *configs;
    size_t config_count;
    /* Space for future fields. Must be zero. */
    uint64_t reserved[16];
};

/**
 * Create the topic @name and wait until it accepts appends. @options may be NULL. Thread-safe.
 *
 * PYR_ERR_EXISTS: the topic already exists. PYR_ERR_INVALID: the name or an option is invalid, such
 * as more replicas than nodes. PYR_ERR_OUTCOME_UNKNOWN: the topic may or may not be created, or it
 * exists but a partition has no leader yet; the message says which.
 */
PYR_API enum pyr_err pyr_topic_create(struct pyr_client *client,
                                      const char *name,
                                      const struct pyr_topic_options *options,
                                      struct pyr_error *reterr);

/*
 * -- Administration --
 *
 * Unstable: the rest of this header can change in any minor release. See pyralog.h.
 *
 *     struct pyr_cluster *cluster;
 *     if (pyr_cluster_read(client, NULL, &cluster, &error) == PYR_OK) {
 *         printf("%zu nodes, %zu topics\n", cluster->node_count, cluster->topic_count);
 *         pyr_cluster_free(cluster);
 *     }
 */

/* A node of the cluster. */
struct pyr_node {
    int32_t id;
    const char *address; /* Address for client connections. */
    const char *rack;    /* Failure domain; may be empty. */
};

/* A partition of a topic. */
struct pyr_partition {
    int32_t leader;          /* Node ID of the last known leader; 0: none. */
    int32_t epoch;           /* Leader epoch. */
    const int32_t *replicas; /* Node IDs of the replicas. */
    size_t replica_count;
};

/* A topic. pyr_topic_settings_read returns its settings. */
struct pyr_topic {
    const char *name;
    const struct pyr_partition *partitions; /* Indexed by partition number. */
    uint32_t partition_count;
    uint32_t replicas; /* The replication factor. */
    bool is_table;
};

/* A snapshot of the cluster metadata. */
struct pyr_cluster {
    const struct pyr_node *nodes;
    size_t node_count;
    const struct pyr_topic *topics;
    size_t topic_count;
    int32_t controller; /* Node ID of the controller; 0: unknown. */
};

/**
 * Fetch the metadata of the nodes and of @topic, or of all topics if @topic is NULL. Thread-safe.
 * Blocks.
 *
 * The caller must free the result with pyr_cluster_free. PYR_ERR_NOT_FOUND: the topic does not
 * exist.
 */
PYR_API enum pyr_err pyr_cluster_read(struct pyr_client *client,
                                      const char *topic,
                                      struct pyr_cluster **ret_cluster,
                                      struct pyr_error *reterr);

/** Free @cluster and everything it points to (NULL does nothing). Thread-safe. */
PYR_API void pyr_cluster_free(struct pyr_cluster *cluster);

/**
 * Apply @options to the topic @name, all or none. A field that is 0, and a setting that is not
 * listed, stay as they are. If `replicas` changes, the quorums that are not listed follow it, as
 * for a new topic. If this adds partitions, wait until they accept appends. Thread-safe. Blocks.
 *
 * PYR_ERR_INVALID: a name or a value is invalid. PYR_ERR_UNSUPPORTED: an option cannot be changed.
 * PYR_ERR_NOT_FOUND: the topic does not exist.
 */
PYR_API enum pyr_err pyr_topic_alter(struct pyr_client *client,
                                     const char *name,
                                     const struct pyr_topic_options *options,
                                     struct pyr_error *reterr);

/** Return whether the topic setting @name is accepted for Kafka's tools, but never has an
 * effect. */
PYR_API bool pyr_config_is_ignored(const char *name);

/* The current value of a topic setting. */
struct pyr_topic_setting {
    const char *name;
    const char *value;
    bool is_set; /* The value was set on the topic, and is not a default. */
    /* False for an ignored setting, and for one that the topic's other settings disable. */
    bool has_effect;
};

/** Read all settings of the topic @name into a new array of *@ret_count elements. Free it with
 * pyr_topic_settings_free. Thread-safe. Blocks. PYR_ERR_NOT_FOUND: the topic does not exist. */
PYR_API enum pyr_err pyr_topic_settings_read(struct pyr_client *client,
                                             const char *name,
                                             struct pyr_topic_setting **ret_settings,
                                             size_t *ret_count,
                                             struct pyr_error *reterr);

/** Free the result of pyr_topic_settings_read. NULL does nothing. */
PYR_API void pyr_topic_settings_free(struct pyr_topic_setting *settings);

/** Delete the topic @name and its records. pyr_topic_restore can undo this for a limited time.
 * Thread-safe. Blocks. PYR_ERR_NOT_FOUND: the topic does not exist. */
PYR_API enum pyr_err pyr_topic_delete(struct pyr_client *client,
                                      const char *name,
                                      struct pyr_error *reterr);

/** Restore the deleted topic @name with all its records. Thread-safe. Blocks. PYR_ERR_NOT_FOUND: no
 * such topic was deleted, or its grace period has expired. PYR_ERR_EXISTS: the name has been
 * reused. */
PYR_API enum pyr_err pyr_topic_restore(struct pyr_client *client,
                                       const char *name,
                                       struct pyr_error *reterr);

/** Delete the records of @partition of @topic below @offset permanently; @offset becomes the log
 * start offset. A consumer that reaches the deleted range is told which offsets are missing (see
 * enum pyr_gap). Thread-safe. Blocks.
 * PYR_ERR_NOT_FOUND: the topic does not exist. PYR_ERR_OUT_OF_RANGE: @offset is past the
 * acknowledged records. */
PYR_API enum pyr_err pyr_topic_delete_before(struct pyr_client *client,
                                             const char *topic,
                                             uint32_t partition,
                                             int64_t offset,
                                             struct pyr_error *reterr);

/*
 * -- Replicas --
 *
 * A partition can be reassigned to other nodes while appends and reads continue. Each new replica
 * catches up before the replica that it replaces is removed.
 *
 *     const int32_t nodes[] = {2, 3, 1};
 *     enum pyr_err err = pyr_replicas_move(client, "orders", 0, nodes, 3, &error);
 *     struct pyr_replicas *status;
 *     if (err == PYR_OK && pyr_replicas_read(client, "orders", 0, &status, &error) == PYR_OK) {
 *         for (size_t i = 0; i < status->replica_count; i++) {
 *             printf("node %d lags by %lld records\n", status->replicas[i].node,
 *                    (long long)status->replicas[i].lag);
 *         }
 *         puts(status->is_moving ? "reassigning" : "done");
 *         pyr_replicas_free(status);
 *     }
 */

/* The status of one replica. */
struct pyr_replica {
    int32_t node;
    bool is_leaving;    /* Will be removed once its replacement has caught up. */
    int64_t offset_end; /* Log end offset; 0: log not created yet; -1: no response. */
    int64_t lag;        /* Records behind the leader; -1: unknown. */
};

/* The status of a partition's replicas. */
struct pyr_replicas {
    int32_t leader; /* Node ID of the leader, as the replicas report it; 0: none. */
    bool is_moving; /* A reassignment is in progress. */
    const struct pyr_replica *replicas;
    size_t replica_count;
};

/** Query the status of each replica of @partition of @topic. Thread-safe. Blocks. The caller must
 * free the result with pyr_replicas_free. PYR_ERR_NOT_FOUND: the topic does not exist.
 * PYR_ERR_INVALID: the partition does not exist. */
PYR_API enum pyr_err pyr_replicas_read(struct pyr_client *client,
                                       const char *topic,
                                       uint32_t partition,
                                       struct pyr_replicas **ret_replicas,
                                       struct pyr_error *reterr);

/** Free @replicas and everything it points to (NULL does nothing). Thread-safe. */
PYR_API void pyr_replicas_free(struct pyr_replicas *replicas);

/**
 * Reassign @partition of @topic to @nodes. @node_count must equal the replication factor; the first
 * node is the preferred leader. Thread-safe. Blocks until the controller accepts the reassignment;
 * use pyr_replicas_read to follow its progress. A reassignment in progress can be changed or
 * reverted.
 *
 * PYR_ERR_INVALID: @nodes is not a valid replica set. PYR_ERR_CONDITION: a concurrent request
 * changed the assignment. PYR_ERR_BUSY: a required node is not responding, or too many replicas are
 * being removed. PYR_ERR_NOT_FOUND: the topic does not exist.
 */
PYR_API enum pyr_err pyr_replicas_move(struct pyr_client *client,
                                       const char *topic,
                                       uint32_t partition,
                                       const int32_t *nodes,
                                       size_t node_count,
                                       struct pyr_error *reterr);

/**
 * Transfer leadership of @partition of @topic to @node, or to the follower with the least lag if
 * @node is 0. Thread-safe. Blocks until the transfer completes. No records are lost, and appends
 * continue. The cluster may later return leadership to the preferred leader: see pyr_replicas_move.
 *
 * PYR_ERR_INVALID: @node has no replica, or is not yet a voter. PYR_ERR_CONDITION: @node, or every
 * follower, is not responding. PYR_ERR_NOT_FOUND: the topic does not exist.
 * PYR_ERR_OUTCOME_UNKNOWN: the transfer may still complete.
 */
PYR_API enum pyr_err pyr_leader_move(struct pyr_client *client,
                                     const char *topic,
                                     uint32_t partition,
                                     int32_t node,
                                     struct pyr_error *reterr);

/**
 * Run the administrative @operation, such as "delete_records", with @arguments of the form
 * "name=value". The command `pyralog admin` lists the operations and their arguments. An omitted
 * argument is zero or empty. Stores the result in *@ret_json as a JSON object, which the caller
 * must release with free. Thread-safe. Blocks.
 *
 * PYR_ERR_NOT_FOUND: the operation, or its topic or group, does not exist. PYR_ERR_INVALID: an
 * argument is unknown or malformed.
 */
PYR_API enum pyr_err pyr_admin_call(struct pyr_client *client,
                                    const char *operation,
                                    const char *const *arguments,
                                    size_t argument_count,
                                    char **ret_json,
                                    struct pyr_error *reterr);

#ifdef __cplusplus
}
#endif

#endif /* PYRALOG_CLIENT_H */
