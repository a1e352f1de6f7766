/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connecting to a cluster, and managing its topics and replicas.
 */
#ifndef PYRALOG_CLIENT_H
#define PYRALOG_CLIENT_H

#include <pyralog/base.h>
#include <pyralog/table.h>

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
 *     struct pyr_cluster *cluster;
 *     if (pyr_cluster_read(client, NULL, &cluster, &error) == PYR_OK) {
 *         printf("%zu nodes, %zu topics\n", cluster->node_count, cluster->topic_count);
 *         pyr_cluster_free(cluster);
 *     }
 *     pyr_client_close(client);
 *
 * A call that changes the cluster has one of three outcomes:
 *
 *   PYR_OK            the change was made
 *   PYR_ERR_TIMEOUT   unknown: the request was sent, but no response came in time
 *   any other error   the change was not made
 *
 * A client belongs to the process that opened it. In a forked child, calls return PYR_ERR_FORKED
 * and closing does nothing. The client's threads block all signals.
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

/* Client options. Initialize them with pyr_client_options_init, then change what you need. */
struct pyr_client_options {
    const char *name;    /* Client name shown in the nodes' logs. Copied. */
    uint32_t timeout_ms; /* Default timeout for calls that do not take one. */
    /* Connections to each node. Consumers use a separate set of connections of the same size. More
     * than 1 can help at throughputs above 1 GB/s. */
    uint32_t connections;
    uint64_t memory_bytes_max; /* Limit on memory for in-flight requests and responses. */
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

/** Set @options to the defaults: a timeout of 30 s, one connection per node, and 96 MiB. */
PYR_API void pyr_client_options_init(struct pyr_client_options *options);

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

/** Close @client (NULL does nothing). Close its producers and consumers first. */
PYR_API void pyr_client_close(struct pyr_client *client);

/** Fill @ret_stat with the statistics of @client, or with zeros in a forked child. Thread-safe.
 * Does not block. */
PYR_API void pyr_client_stat(struct pyr_client *client, struct pyr_client_stats *ret_stat);

/*
 * -- Topics --
 *
 * Unstable: the rest of this header can change in any minor release. See pyralog.h.
 *
 * A topic's options say how its records are stored: on how many nodes, and how many of them must
 * have a record before it is acknowledged. Options left at their defaults come from the nodes'
 * configuration.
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

/* The size of a table's list of indexes, including the terminating NUL. */
#define PYR_TABLE_INDEXES_BYTES 256

/* The options that make a compacted topic a table, which the nodes serve by key. */
struct pyr_table_options {
    /* Serve the topic as a table. Its cleanup policy must be PYR_CLEANUP_COMPACT, which is the
     * default for a new table. Its partition count and partitioner cannot change. */
    bool is_enabled;
    enum pyr_table_partitioner partitioner;
    uint64_t memory_bytes; /* Memory limit of each replica of a partition; 0: the node decides. */
    /* Up to 8 secondary indexes, separated by commas. Each is NAME:text[:FIELD],
     * NAME:number[:FIELD] or NAME:bytes:FIRST:COUNT, as in "city:text:address.city,age:number". */
    char indexes[PYR_TABLE_INDEXES_BYTES];
};

/* Topic options. Initialize them with pyr_topic_options_init, then change what you need. */
struct pyr_topic_options {
    uint32_t partitions;   /* Can be increased later, which remaps some keys. */
    uint32_t replicas;     /* Replication factor; 0: the cluster's default. */
    uint32_t write_quorum; /* Replicas needed to acknowledge an append; 0: the default. */
    uint32_t read_quorum;  /* Replicas that a quorum read asks; 0: the default. */
    /* Let a failover lose acknowledged records instead of waiting for more replicas. Applies only
     * if write_quorum + read_quorum <= replicas. */
    bool unclean_election;
    /* The sync policy decides when a replica counts toward write_quorum. With PYR_SYNC_ALWAYS, it
     * counts after fsync. With PYR_SYNC_BATCH and PYR_SYNC_OS, it counts once it has the record in
     * memory, so an acknowledged record can be lost if all of those replicas crash before they
     * sync. */
    enum pyr_sync sync;
    /* Longest delay before fsync with PYR_SYNC_BATCH or PYR_SYNC_OS; 0: the default. */
    uint32_t sync_interval_ms;
    uint64_t segment_bytes; /* Segment file size; 0: the default. */
    uint64_t retention_ms;  /* Delete older records; 0: unlimited (on create: the default). */
    /* Delete the oldest records above this size; 0: unlimited (on create: the default). */
    uint64_t retention_bytes;
    enum pyr_cleanup cleanup_policy; /* PYR_CLEANUP_COMPACT allows no retention limits. */
    struct pyr_compaction compaction;
    struct pyr_table_options table;
    /* Set by pyr_cluster_read. pyr_topic_alter fails if the topic has changed since. */
    uint64_t version;
};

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

/* A topic. */
struct pyr_topic {
    const char *name;
    struct pyr_topic_options options;
    /* options.partitions entries, indexed by partition number. */
    const struct pyr_partition *partitions;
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
 * exist. PYR_ERR_IO: no node is reachable; the message has the last connection error.
 */
PYR_API enum pyr_err pyr_cluster_read(struct pyr_client *client,
                                      const char *topic,
                                      struct pyr_cluster **ret_cluster,
                                      struct pyr_error *reterr);

/** Free @cluster and everything it points to (NULL does nothing). Thread-safe. */
PYR_API void pyr_cluster_free(struct pyr_cluster *cluster);

/** Set @options to the defaults: one partition, and the cluster's defaults for the rest. */
PYR_API void pyr_topic_options_init(struct pyr_topic_options *options);

/**
 * Create the topic @name and wait until it accepts appends. Thread-safe.
 *
 * @options may be NULL. PYR_ERR_EXISTS: the topic already exists. PYR_ERR_INVALID: the name or an
 * option is invalid, such as more replicas than nodes. PYR_ERR_TIMEOUT: the topic may or may not be
 * created, or it exists but a partition has no leader yet; the message says which.
 */
PYR_API enum pyr_err pyr_topic_create(struct pyr_client *client,
                                      const char *name,
                                      const struct pyr_topic_options *options,
                                      struct pyr_error *reterr);

/**
 * Change the options of the topic @name. Read @options with pyr_cluster_read and modify them.
 * If `replicas` changes, the quorums that the caller has not changed follow it, as for a new topic.
 * If this adds partitions, wait until they accept appends. Thread-safe. Blocks.
 *
 * PYR_ERR_CONDITION: the topic has changed since it was read. PYR_ERR_UNSUPPORTED: an option cannot
 * be changed. PYR_ERR_NOT_FOUND: the topic does not exist. PYR_ERR_TIMEOUT: the outcome is unknown.
 */
PYR_API enum pyr_err pyr_topic_alter(struct pyr_client *client,
                                     const char *name,
                                     const struct pyr_topic_options *options,
                                     struct pyr_error *reterr);

/* A topic setting by name, such as {"retention.ms", "60000"}. Every setting is available in this
 * form; docs/reference/topic-configuration.md lists them. */
struct pyr_config {
    const char *name;
    const char *value; /* NULL resets the setting to its default. */
};

/** Like pyr_topic_create, with the @count settings in @configs, which take precedence over
 * @options. */
PYR_API enum pyr_err pyr_topic_create_with(struct pyr_client *client,
                                           const char *name,
                                           const struct pyr_topic_options *options,
                                           const struct pyr_config *configs,
                                           size_t count,
                                           struct pyr_error *reterr);

/** Change the @count settings in @configs on the topic @name, all or none. Thread-safe. Blocks.
 * PYR_ERR_INVALID: a name or a value is invalid. PYR_ERR_NOT_FOUND: the topic does not exist.
 * PYR_ERR_TIMEOUT: the outcome is unknown. */
PYR_API enum pyr_err pyr_topic_configure(struct pyr_client *client,
                                         const char *name,
                                         const struct pyr_config *configs,
                                         size_t count,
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
 * Thread-safe. Blocks. PYR_ERR_NOT_FOUND: the topic does not exist. PYR_ERR_TIMEOUT: the outcome is
 * unknown. */
PYR_API enum pyr_err pyr_topic_delete(struct pyr_client *client,
                                      const char *name,
                                      struct pyr_error *reterr);

/** Restore the deleted topic @name with all its records. Thread-safe. Blocks. PYR_ERR_NOT_FOUND: no
 * such topic was deleted, or its grace period has expired. PYR_ERR_EXISTS: the name has been
 * reused. PYR_ERR_TIMEOUT: the outcome is unknown. */
PYR_API enum pyr_err pyr_topic_restore(struct pyr_client *client,
                                       const char *name,
                                       struct pyr_error *reterr);

/** Delete the records of @partition of @topic below @offset permanently; @offset becomes the log
 * start offset. A consumer that reaches the deleted range is told which offsets are missing (see
 * enum pyr_gap). Thread-safe. Blocks.
 * PYR_ERR_NOT_FOUND: the topic does not exist. PYR_ERR_OUT_OF_RANGE: @offset is past the
 * acknowledged records. PYR_ERR_TIMEOUT: the outcome is unknown. */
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
 * being removed. PYR_ERR_NOT_FOUND: the topic does not exist. PYR_ERR_TIMEOUT: the outcome is
 * unknown.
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
 * follower, is not responding. PYR_ERR_NOT_FOUND: the topic does not exist. PYR_ERR_TIMEOUT: the
 * transfer may still complete.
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
 * argument is unknown or malformed. PYR_ERR_TIMEOUT: the outcome is unknown.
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
