/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a coordinator on one partition of an internal topic. Consumer groups and transactions each
 * supply a struct coordinator_kind.
 *
 * Every replica applies the committed records to its state. The leader also runs the coordinator,
 * which it starts once all earlier commits are applied. A request waits in `queued` until the
 * leader is sure to have everything that was committed when the request arrived, and then in
 * `committing` until the records on which its response depends are committed. A node that loses the
 * leadership redirects its clients, and discards what it has not applied.
 *
 * Threads: the shard's thread only.
 */
#pragma once

#include "node/applier.h"

struct coordinator_host;

struct coordinator_kind {
    const char *topic;
    const char *subject;     /* What the topic stores, for messages. */
    const char *error_event; /* Logged if the topic cannot be applied. */
    const char *not_leader;  /* The messages of STATUS_NOT_LEADER and STATUS_BUSY. */
    const char *not_ready;
    size_t bytes; /* The size of the coordinator's struct, which starts with its host. */

    /** Initialize the zeroed coordinator. `close` is called even if this fails. */
    enum pyr_err (*open)(struct coordinator_host *host, struct pyr_error *reterr);
    void (*close)(struct coordinator_host *host);

    /** These three are as in struct applier. Any error but PYR_ERR_NO_MEMORY is permanent. */
    int64_t (*end)(const struct coordinator_host *host);
    enum pyr_err (*apply)(struct coordinator_host *host,
                          struct bytes batches,
                          struct pyr_error *reterr);
    void (*reset)(struct coordinator_host *host, int64_t offset);

    /** Start coordinating. Returns false to be called again. */
    bool (*load)(struct coordinator_host *host);
    /** Discard the leader's state, and fail the requests that depend on it. */
    void (*resign)(struct coordinator_host *host, enum status status, const char *message);

    /** Each poll of a loaded coordinator calls `begin_step`, then `process` for the queued requests
     * in order, and then `end_step`. */
    void (*begin_step)(struct coordinator_host *host);
    /** Complete @op or move it to another queue. Returns false to leave it queued. */
    bool (*process)(struct coordinator_host *host, struct op *op);
    /** Optional. Returns whether the coordinator must be polled again soon. */
    bool (*end_step)(struct coordinator_host *host);

    /** For the requests in `committing`: return the fate of their records, and complete them. */
    enum replica_commit_status (*commit_status)(const struct coordinator_host *host,
                                                const struct op *op);
    void (*respond)(struct coordinator_host *host, struct op *op);
};

struct coordinator_host {
    const struct coordinator_kind *kind;
    struct hosted_partition *hosted;
    struct list_node link; /* In the shard's list of coordinators. */
    struct applier applier;
    uint64_t applied_turn; /* The last event loop iteration that applied batches. */
    bool has_failed;       /* The log could not be applied, so all requests fail. */
    bool is_loaded;
    int32_t epoch;     /* Leader epoch of the running coordinator; 0 if none. */
    uint64_t since_ns; /* When this node first saw that it leads the partition, or 0. */
    struct op_queue queued;
    struct op_queue committing;
};

extern const struct coordinator_kind group_coordinator;
extern const struct coordinator_kind txn_coordinator;

/** Create the coordinator of @hosted if its topic has coordinators. Fails with
 * PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err coordinator_host_open(struct hosted_partition *hosted,
                                              struct pyr_error *reterr);

/** Stop coordinating, and fail all pending requests. @host may be NULL. */
void coordinator_host_drop(struct coordinator_host *host, enum status status, const char *message);

/** Free @host, which is NULL or has been dropped. */
void coordinator_host_close(struct coordinator_host *host);

/** Queue @op on @hosted, or fail it unless that partition has a coordinator of @kind. */
void coordinator_host_enqueue(struct hosted_partition *hosted,
                              const struct coordinator_kind *kind,
                              struct op *op);

/** Run pending work. Return whether @host must be polled again soon. */
bool coordinator_host_poll(struct coordinator_host *host);

/** Return the owner against whose share the requests of @session count (coordinator/owner_shares.h). */
uint32_t coordinator_owner_of(const struct session *session);
