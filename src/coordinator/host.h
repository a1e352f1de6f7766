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
 * Invariants:
 *   CRD-1  a coordinator serves during one leader epoch only, and keeps no uncommitted state from
 *          an earlier one
 *   CRD-2  a coordinator processes a request only after it has applied all records that were
 *          committed when the request arrived
 *
 * Threads: the shard's thread only.
 */
#pragma once

#include "io/budget.h"
#include "node/shard/applier.h"

struct coordinator_host;

struct coordinator_kind {
    const char *subject;     /* What the topic stores, for messages. */
    const char *error_event; /* Logged if the topic cannot be applied. */
    const char *not_leader;  /* The messages of STATUS_NOT_LEADER and STATUS_BUSY. */
    const char *not_ready;
    bool has_markers; /* The topic takes part in transactions. */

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

enum coordinator_state {
    COORDINATOR_FOLLOWING,   /* The replica does not lead, and only applies the log. */
    COORDINATOR_CATCHING_UP, /* It leads, but has not applied all earlier commits. */
    COORDINATOR_LOADING,     /* It builds the leader's state; see `load`. */
    COORDINATOR_SERVING,
};

/* The first member of a coordinator's struct. */
struct coordinator_host {
    const struct coordinator_kind *kind;
    struct hosted_partition *hosted;
    struct applier applier;
    uint64_t applied_turn;    /* The last event loop iteration that applied batches. */
    uint64_t loss_generation; /* That of the replica when the state was last reset. */
    bool has_failed;          /* The log could not be applied, so all requests fail. */
    enum coordinator_state state;
    int32_t epoch;     /* The epoch in which the replica leads; 0 while it follows. */
    uint64_t since_ns; /* When this node first saw that it leads in that epoch. */
    struct op_queue queued;
    struct op_queue committing;
    struct list reservations; /* Oldest first; see coordinator_host_reserve. */
};

/** Make the zeroed @host a coordinator of @kind for @hosted. Fails with PYR_ERR_NO_MEMORY. The
 * caller must call coordinator_host_close even then. */
enum pyr_err coordinator_host_open(struct coordinator_host *host,
                                   const struct coordinator_kind *kind,
                                   struct hosted_partition *hosted,
                                   struct pyr_error *reterr);

/** Stop coordinating and fail all pending requests, because the replica is closing. */
void coordinator_host_stop(struct coordinator_host *host);

/** Free the state of @host, which has been stopped or was never polled. */
void coordinator_host_close(struct coordinator_host *host);

/** Queue @op on @host, the coordinator of @hosted. If @host is NULL, fail @op because that
 * partition has no coordinator of @kind. */
void coordinator_host_enqueue(struct hosted_partition *hosted,
                              struct coordinator_host *host,
                              const struct coordinator_kind *kind,
                              struct op *op);

/** Charge @bytes to @account until @host has applied the record that it has just appended.
 * Otherwise the budget would admit many writes in flight against the same free memory. */
void coordinator_host_reserve(struct coordinator_host *host,
                              uint64_t account,
                              enum memory_use use,
                              size_t bytes);

/** Give @op, which the budget has refused, a message that names its account and says what to do.
 * @subject is what the client wanted to store, such as "offsets". */
void coordinator_explain_refusal(struct op *op, const char *subject);

/** Return whether @host leads its partition and has loaded its state. */
static inline bool coordinator_host_is_serving(const struct coordinator_host *host)
{
    return host->state == COORDINATOR_SERVING;
}

/** Run pending work. Return whether the partition of @host is blocked; see hosted_partition.h. */
bool coordinator_host_poll(struct coordinator_host *host);
