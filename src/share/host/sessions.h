/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Share sessions (KIP-932): the partitions that a member of a share group fetches from this node,
 * and the epoch that its next request must have.
 *
 * A client may fetch and acknowledge over different connections, which different shards can own.
 * A session therefore lives on the shard that a hash of its user, group and member selects, and
 * each request starts with an OP_SHARE_SESSION there. Sessions are not stored. A session ends at
 * the latest with the connection that opened it, whose account is charged for it.
 *
 * Invariants:
 *   SSN-1  a share session accepts each epoch once, in order
 *   SSN-2  a closed connection ends only those share sessions that it was the last to open
 */
#pragma once

#include "kv/skiplist.h"
#include "node/service/service.h"
#include "share/share_limits.h"

enum { SHARE_EPOCH_OPEN = 0, SHARE_EPOCH_CLOSE = -1 };

/* The sessions of one shard. */
struct share_sessions {
    struct kv_map map;
};

/* A partition of a session. It need not exist. */
struct share_slot {
    struct topic_id topic;
    int32_t number;
    uint64_t joined_ns; /* When the partition was added to the session. */
};

/* Sorted by share_slot_compare. */
struct share_slots {
    struct share_slot *items;
    uint32_t count;
};

/* OP_SHARE_SESSION: opens, continues or closes a session. */
struct share_session_op {
    struct op op;

    /* Set by share_session_op_init. */
    struct bytes group;
    uint64_t owner; /* Identifies the member in ops.h. */
    uint64_t key;
    uint64_t account;
    uint64_t connection;

    /* Arguments. */
    int32_t epoch;
    struct share_slots added; /* May repeat partitions. */
    struct share_slots forgotten;

    /* Results. */
    struct share_slots slots;
    uint32_t first; /* The slot to read first, chosen at random so that none starves. */
};

/** Order two structs that start with a struct share_slot, for qsort and bsearch. */
int share_slot_compare(const void *left, const void *right);

/** Address the zeroed @request to the session that the user of @session has as @member of
 * @group. */
void share_session_op_init(struct share_session_op *request,
                           const struct session *session,
                           struct bytes group,
                           struct bytes member);

/** End all @sessions, because their shard closes. */
void share_sessions_clear(struct share_sessions *sessions);

/** Run OP_SHARE_SESSION. */
void share_session_start(struct broker_shard *broker, struct op *op);

/* The sessions in which one connection has fetched, latest first. Each has the operation that will
 * close it, so that closing cannot fail for lack of memory. */
struct share_closers {
    struct share_session_op *ops[SHARE_SESSIONS_PER_CONNECTION];
};

/** Put the session of @request, which is not submitted yet, first in @closers. If they are full,
 * close the last one. Return false if out of memory. */
bool share_closers_add(struct share_closers *closers,
                       struct broker_shard *broker,
                       const struct share_session_op *request);

/** Close the sessions of @closers in the background, and release the records that their members
 * hold. Call this once, when the closed connection has no pending operation. */
void share_closers_run(const struct share_closers *closers);
