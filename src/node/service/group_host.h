/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hosts the consumer groups of one `__offsets` partition.
 *
 * Every replica applies the committed records to its offset table. The leader also runs the group
 * coordinator (coordinator_host.h), which loads the groups from their records. Requests for a group
 * whose record is being written wait in order.
 *
 * Invariants:
 *   GRP-6  A response to a request for a consumer group's offsets includes every offset that had
 *          been committed when the request arrived.
 *
 * Threads: the shard's thread only. See src/group/README.md.
 */
#pragma once

#include "group/offsets.h"
#include "node/service/coordinator_host.h"
#include "node/service/group_ops.h"

/* A consumer group whose membership record is appended and awaiting commit. */
struct group_save {
    struct group *group;
    struct replica_response response;
};

struct groups {
    struct coordinator_host host;
    struct hosted_partition *hosted; /* Short for host.hosted. */
    struct offsets *offsets;
    struct coordinator *coordinator;
    uint64_t expiry_ns; /* Next check for expired groups. */
    /* Offset commits are paused until this time so that an expired group can be deleted. The
     * deletion fails if any other group commits first, so steady commits would block it forever. */
    uint64_t pause_ns;
    bool holds_commits;      /* The current poll processes no further offset commits. */
    struct op_queue waiting; /* Requests waiting for other group members. */
    uint64_t waiting_ns;     /* Earliest deadline of the requests in `waiting`. */
    struct group_save saves[GROUP_SAVES_MAX];
    uint32_t save_count;
    /* A group whose state could not be appended to `__offsets`; the append must be retried. */
    struct group *unsaved;
    /* The commits before this offset grow the state by at most `growth_bytes` once applied. */
    int64_t growth_end;
    size_t growth_bytes;
    /* Until it is loaded, the coordinator has only the groups up to this name. */
    size_t load_cursor_bytes;
    uint8_t load_cursor[GROUP_NAME_BYTES_MAX];
    /* The progress of the current pass that measures consumer lag; see node/collect_stats.c. */
    bool is_lag_measured;
    size_t lag_cursor_bytes;
    uint8_t lag_cursor[GROUP_ID_BYTES_MAX]; /* The name of the last group that was measured. */
};

/** Park @op until the other members of its consumer group arrive or the request times out. */
void groups_wait(struct groups *groups, struct group_op *op);

/** Make the join or sync @op stop waiting for the other members. */
void group_cancel(struct hosted_partition *hosted, struct op *op);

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
