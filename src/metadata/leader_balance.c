/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/leader_balance.h"

#include "base/assert.h"

/* The pause after failures doubles at most this many times. */
#define DOUBLINGS_MAX 6U

void balance_init(struct balance *balance, const struct balance_timing *timing)
{
    *balance = (struct balance){.timing = *timing};
}

void balance_set_node_alive(struct balance *balance,
                            struct node_id node,
                            bool is_alive,
                            uint64_t now_ns)
{
    ASSERT(node.value >= 1);
    ASSERT(node.value < EPOCH_NODES);
    ASSERT(now_ns > 0);
    uint64_t *alive_ns = &balance->up_since_ns[node.value];
    if (!is_alive) {
        *alive_ns = 0;
    } else if (*alive_ns == 0) {
        *alive_ns = now_ns;
    }
}

static bool is_in_round(const struct balance *balance, const struct log_id *log)
{
    size_t index = 0;
    while (index < balance->log_count && !log_id_equal(&balance->logs[index], log)) {
        index++;
    }
    return index < balance->log_count;
}

/* End the current round if it has timed out, or if none of its transfers is left. */
static void check_round(struct balance *balance, size_t left_count, uint64_t now_ns)
{
    bool is_late = now_ns > balance->started_ns + balance->timing.timeout_ns;
    if (left_count > 0 && !is_late) {
        return;
    }
    balance->is_moving = false;
    balance->moves += balance->log_count;
    balance->moves_failed += left_count;
    balance->succeeded = balance->log_count - left_count;
    balance->failures = balance->succeeded > 0 ? 0 : balance->failures + 1;
    uint32_t doublings = MIN(balance->failures, DOUBLINGS_MAX);
    balance->next_ns = now_ns + (balance->timing.pause_ns << doublings);
}

static bool may_move(const struct balance *balance,
                     const struct balance_candidate *row,
                     uint64_t now_ns)
{
    ASSERT(row->preferred.value >= 1);
    ASSERT(row->preferred.value < EPOCH_NODES);
    uint64_t alive_ns = balance->up_since_ns[row->preferred.value];
    return row->is_caught_up && alive_ns != 0 &&
           now_ns >= alive_ns + balance->timing.min_uptime_ns; /* BAL-2 */
}

size_t balance_choose(struct balance *balance,
                      const struct balance_candidate *rows,
                      size_t row_count,
                      uint64_t now_ns,
                      size_t *ret_indexes)
{
    size_t left_count = 0;
    size_t first = 0; /* Start after the logs of the last round, so that those are tried last. */
    for (size_t index = 0; index < row_count; index++) {
        if (is_in_round(balance, &rows[index].log)) {
            left_count++;
            first = index + 1;
        }
    }
    if (balance->is_moving) {
        check_round(balance, left_count, now_ns);
    }
    if (balance->is_moving || now_ns < balance->next_ns) { /* BAL-1 */
        return 0;
    }
    size_t wanted = balance->succeeded > 0 ? 2 * balance->succeeded : 1;
    size_t count = 0;
    for (size_t step = 0; step < row_count && count < wanted && count < BALANCE_ROUND_MAX; step++) {
        size_t index = (first + step) % row_count;
        if (may_move(balance, &rows[index], now_ns)) {
            balance->logs[count] = rows[index].log;
            ret_indexes[count++] = index;
        }
    }
    balance->succeeded = 0;
    balance->is_moving = count > 0;
    balance->log_count = count > 0 ? count : balance->log_count;
    balance->started_ns = now_ns;
    return count;
}
