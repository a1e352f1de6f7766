/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Moves operations from the shard of the client's connection to the shard that runs them, and back.
 *
 * A shard has an outbox for every other shard, and posts each outbox as one message at the end of
 * the event loop step. Each operation embeds its list link (struct op_mail), so queuing it cannot
 * fail. If the receiver's mailbox is full, the outbox grows until the next attempt.
 *
 * A cancellation may still be on its way to the running shard when the result comes back. That
 * shard therefore echoes every cancellation, and a canceled operation completes only when both its
 * result and the echo have arrived. No shard can thus see a freed operation.
 */
#pragma once

#include "node/service/login.h"
#include "node/service/op.h"

struct mail_queue {
    struct op_mail *first;
    struct op_mail *last;
};

/* A shard's state for routing operations between shards. */
struct service {
    struct op_handler handlers[OP_KIND_COUNT];
    uint64_t session_count;   /* Sessions started so far. */
    uint64_t submitted_count; /* Operations submitted on this shard so far. */
    uint32_t pending_count;   /* Operations submitted on this shard and not completed. */
    uint32_t long_poll_count; /* How many of the pending operations are long polls. */
    uint32_t running_count;   /* Operations running on this shard, wherever submitted. */
    /* The running operations, oldest first, except for watches (op_is_watch). */
    struct list running;
    struct mail_queue completed; /* Completed operations whose `done` callback has not run yet. */
    struct mail_queue *outboxes; /* One for each shard of the node. */
    bool has_mail;               /* Some outbox is not empty. */
    bool is_mail_blocked; /* The last attempt to send queued operations to another shard failed. */
    bool needs_step; /* Signal: work has arrived since the last call of routing_step() began. */
    struct op *spare_ops;
    uint32_t spare_count;
    struct fetch_session_cache fetch_sessions;
    struct login_bucket logins[LOGIN_HOSTS];
    struct password_check checks[LOGIN_CHECKS];
    /* Index of the entry to overwrite next in `checks`, the cache of password check results. */
    uint32_t check_next;
};

/** Allocate one queue of outgoing messages for each shard. Return false if out of memory. */
bool routing_open(struct broker_shard *broker);

/** Free the queues of messages for other shards, and the pool of unused operations. */
void routing_close(struct broker_shard *broker);

/** Handle @mail, a list of operations, cancellations and fetch results from another shard. */
void routing_receive(struct broker_shard *broker, struct op_mail *mail);

/** Send the completed @op back to the shard of the client's connection. */
void routing_return(struct broker_shard *broker, struct op *op);

/** Call the `done` callback of each completed operation, and send the messages that are queued for
 * other shards. */
void routing_step(struct broker_shard *broker);

/** Return when routing_step must run next, or UINT64_MAX. */
uint64_t routing_deadline_ns(const struct broker_shard *broker);
