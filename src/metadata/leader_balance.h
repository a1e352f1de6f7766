/* SPDX-License-Identifier: Apache-2.0 */
/*
 * metadata/leader_balance - which leadership should move back to its preferred leader now.
 *
 * Part of the path:  member of a log that leads, but should not -> [balance] -> member_hand_over
 *
 * Placement gives each partition a preferred leader, so that all nodes lead equally much. After a
 * node was away others lead for it. Each node looks at home for logs that it leads though another
 * should, and hands them over: nobody has to coordinate that, since only who leads can give it
 * away.
 *
 * Slowly, since every hand-over is a short pause for writers, and a node that comes and goes must
 * not take its leaderships with it each time:
 *
 *     preferred leader    alive for so long, and its replica is level
 *     this node           one hand-over at a time, and a rest after each
 *     what failed         a longer rest, doubled each time; another log is tried first
 *
 * Invariants:
 *   BAL-1  One hand-over of a node is under way at a time
 *   BAL-2  Nothing is handed to a node that has not been there without a break for the time set
 *
 * Threads: one owner. No clock: times are arguments.   Memory: a time for each node.
 */
#ifndef METADATA_LEADER_BALANCE_H
#define METADATA_LEADER_BALANCE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/limits.h"
#include "base/log_id.h"
#include "base/node_id.h"

struct balance_pace {
    uint64_t settle_ns;  /* How long a node is there before it gets anything. */
    uint64_t rest_ns;    /* Between two hand-overs. */
    uint64_t timeout_ns; /* After which one has failed. */
};

/* A log that this node leads, though another node should. */
struct balance_row {
    struct log_id log;
    struct node_id preferred;
    bool is_level; /* Its replica there has all of the log, or nearly. */
};

/* Fields are private but for the counts. */
struct balance {
    struct balance_pace pace;
    uint64_t alive_ns[EPOCH_NODES]; /* By node: since when it is there; 0: it is not. */
    bool is_moving;
    struct log_id log; /* That is or was moved last. */
    uint64_t began_ns;
    uint64_t next_ns;  /* Nothing before this. */
    uint32_t failures; /* In a row. */
    uint64_t moves;
    uint64_t moves_failed;
};

/** Set up @balance; no node is there yet. */
void balance_init(struct balance *balance, const struct balance_pace *pace);

/** Say at @now_ns whether @node is there. Only a change counts. */
void balance_node(struct balance *balance, struct node_id node, bool is_alive, uint64_t now_ns);

/**
 * Choose which of the @row_count @rows to hand over at @now_ns, and return whether there is one.
 *
 * It counts as under way until it is no row any more, or has taken too long. Costs nothing if
 * there are no rows.
 */
bool balance_choose(struct balance *balance,
                    const struct balance_row *rows,
                    size_t row_count,
                    uint64_t now_ns,
                    size_t *ret_index);

#endif /* METADATA_LEADER_BALANCE_H */
