/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader balancer: moves leadership back to each partition's preferred leader.
 *
 * Placement assigns preferred leaders so that all nodes lead equally many partitions. While a node
 * is down, others take over its partitions. Each node transfers the ones that it leads but should
 * not. This needs no coordination, because only the leader can start a transfer.
 *
 * Transfers are throttled, since each one briefly pauses writes and a flapping node must not keep
 * regaining leadership. The preferred leader must have been up for a minimum time and be caught up.
 * A node starts transfers in rounds and pauses after each. The first round has one transfer. Each
 * later one has twice as many as have just succeeded. If none succeeded, the pause doubles. Other
 * partitions are tried before those whose transfer failed.
 *
 * Invariants:
 *   BAL-1  A node has at most BALANCE_ROUND_MAX balancing transfers in progress.
 *   BAL-2  Leadership is transferred only to a node that has been up continuously for the
 *          configured time.
 *
 * Threads: one owner. Reads no clock.   Memory: one timestamp per node.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/limits.h"
#include "base/log_id.h"
#include "base/node_id.h"

enum { BALANCE_ROUND_MAX = 128 };

struct balance_timing {
    uint64_t min_uptime_ns; /* How long a node must be up before it receives leadership. */
    uint64_t pause_ns;      /* Pause between two rounds. */
    uint64_t timeout_ns;    /* Time after which a transfer counts as failed. */
};

/* A log that this node leads although another node is its preferred leader. */
struct balance_candidate {
    struct log_id log;
    struct node_id preferred;
    bool is_caught_up; /* The preferred leader's replica is caught up, or nearly so. */
};

/* State of the leader balancer. Callers may read the fields, but not change them. */
struct balance {
    struct balance_timing timing;
    /* Indexed by node id: when the node came up, or 0 if it is down. */
    uint64_t up_since_ns[EPOCH_NODES];
    bool is_moving;
    struct log_id logs[BALANCE_ROUND_MAX]; /* The logs of the current or last round. */
    size_t log_count;
    size_t succeeded; /* Transfers that succeeded in the last round. */
    uint64_t started_ns;
    uint64_t next_ns;  /* Earliest time of the next round. */
    uint32_t failures; /* Consecutive rounds in which every transfer failed. */
    uint64_t moves;
    uint64_t moves_failed;
};

/** Initialize @balance with all nodes considered down. */
void balance_init(struct balance *balance, const struct balance_timing *timing);

/** Report whether @node is up at @now_ns. Repeating the same state has no effect. */
void balance_set_node_alive(struct balance *balance,
                            struct node_id node,
                            bool is_alive,
                            uint64_t now_ns);

/**
 * Choose which of the @row_count candidate logs at @rows should have their leadership transferred
 * at @now_ns. Stores at most BALANCE_ROUND_MAX indexes in @ret_indexes, and returns their number.
 *
 * A transfer counts as in progress until its log no longer appears in @rows or it times out.
 */
size_t balance_choose(struct balance *balance,
                      const struct balance_candidate *rows,
                      size_t row_count,
                      uint64_t now_ns,
                      size_t *ret_indexes);
