/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hosts the consumer groups of one `__offsets` partition.
 *
 * Every replica applies the committed records to its offset table. The leader also runs the group
 * coordinator. A new leader starts it once all earlier commits are applied, and loads the groups
 * from their records. On losing leadership it redirects the waiting clients and discards its
 * in-memory state. Requests for a group whose record is being written wait in order.
 *
 * Invariants:
 *   GRP-6  A response to a request for a consumer group's offsets includes every offset that had
 *          been committed when the request arrived.
 *
 * Threads: the shard's thread only. See src/group/README.md.
 */
#pragma once

#include "group/offsets.h"
#include "node/applier.h"
#include "node/service/group_ops.h"

/* A consumer group whose membership record is appended and awaiting commit. */
struct group_save {
    struct group *group;
    struct replica_response response;
};

struct groups {
    struct hosted_partition *hosted;
    struct groups *next; /* Next `__offsets` partition on this shard. */
    struct offsets *offsets;
    struct coordinator *coordinator;
    struct applier applier;
    bool has_failed;    /* The log could not be applied, so all requests fail. */
    int32_t epoch;      /* Leader epoch of the running coordinator; 0 if none. */
    uint64_t since_ns;  /* When this node first saw that it leads this `__offsets` partition. */
    uint64_t expiry_ns; /* Next check for expired groups. */
    /* Offset commits are paused until this time so that an expired group can be deleted. The
     * deletion fails if any other group commits first, so steady commits would block it forever. */
    uint64_t pause_ns;
    uint64_t due_ns;            /* Earliest deadline. */
    struct op_queue queued;     /* Requests waiting to be processed or retried. */
    struct op_queue waiting;    /* Requests waiting for other group members. */
    uint64_t waiting_ns;        /* Earliest deadline of the requests in `waiting`. */
    struct op_queue committing; /* Requests whose records are appended but not committed. */
    struct group_save saves[GROUP_SAVES_MAX];
    uint32_t save_count;
    /* A group whose state could not be appended to `__offsets`; the append must be retried. */
    struct group *unsaved;
    uint64_t applied_turn; /* The last event loop iteration that applied batches. */
    /* The commits before this offset grow the state by at most `growth_bytes` once applied. */
    int64_t growth_end;
    size_t growth_bytes;
    bool is_loaded; /* The coordinator has all groups. Otherwise it has those up to the cursor. */
    size_t load_cursor_bytes;
    uint8_t load_cursor[GROUP_NAME_BYTES_MAX];
    /* The progress of the current pass that measures consumer lag; see node/collect_stats.c. */
    bool is_lag_measured;
    size_t lag_cursor_bytes;
    uint8_t lag_cursor[GROUP_ID_BYTES_MAX]; /* The name of the last group that was measured. */
};

/** If @hosted is a partition of `__offsets`, create its consumer group state (struct groups). Fails
 * with PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err groups_open(struct hosted_partition *hosted, struct pyr_error *reterr);

/** Free @groups, which may be NULL. It must have no pending requests. */
void groups_close(struct groups *groups);

/** Fail all pending requests before closing. @groups may be NULL. */
void groups_drop(struct groups *groups, enum status status, const char *message);

/** Run pending work. Return whether @groups must be polled again soon. */
bool groups_poll(struct groups *groups);

/** Park @op until the other members of its consumer group arrive or the request times out. */
void groups_wait(struct groups *groups, struct group_op *op);

/** Make the join or sync @op stop waiting for the other members. */
void group_cancel(struct hosted_partition *hosted, struct op *op);

/** Wake each `__offsets` partition whose consumer group coordinator has a timer that is due, such
 * as a member's session timeout. */
void groups_wake(struct broker_shard *broker);

/* -- groups.c -- */

/** Load the group @name, which then counts against @owner, if it has a membership record. */
void group_load(struct groups *groups, struct bytes name, uint32_t owner);

/** Queue the group operation @op on @hosted. */
void group_enqueue(struct hosted_partition *hosted, struct op *op);

/** Process the queued @op. Return false if it must be retried. */
bool group_process(struct groups *groups, struct group_op *op);

/** Complete @op with the coordinator's result. */
void group_respond(struct groups *groups, struct group_op *op);

/* -- The handlers in wire/ops.def. Each returns false to be called again later. -- */

/** Store the offsets of a group. */
bool groups_commit_offsets(struct groups *groups, struct group_op *op);

/** Return committed offsets (GRP-6). An offset is -1 if the group has committed none. */
bool groups_fetch_offsets(struct groups *groups, struct group_op *op);

/** Delete offsets, except in topics that the group is reading. */
bool groups_delete_offsets(struct groups *groups, struct group_op *op);

/** Handle a member's join, sync, heartbeat or leave. */
bool groups_serve_member(struct groups *groups, struct group_op *op);

/** Return one page of the groups that the client may see. */
bool groups_list(struct groups *groups, struct group_op *op);

/** Return a group's state and members. */
bool groups_describe(struct groups *groups, struct group_op *op);

/** Delete a group that has no members, and its offsets. */
bool groups_delete(struct groups *groups, struct group_op *op);
