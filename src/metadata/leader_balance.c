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

/* Return the index in the array @rows of the log whose leadership was transferred most recently, or
 * @row_count if the array does not contain that log. */
static size_t find_last(const struct balance *balance,
                        const struct balance_candidate *rows,
                        size_t row_count)
{
    size_t index = 0;
    while (index < row_count && !log_id_equal(&rows[index].log, &balance->log)) {
        index++;
    }
    return index;
}

/* Stop tracking the current leadership transfer if it has succeeded (@is_done) or timed out. */
static void check_transfer(struct balance *balance, bool is_done, uint64_t now_ns)
{
    ASSERT(balance->is_moving);
    bool is_late = now_ns > balance->started_ns + balance->timing.timeout_ns;
    if (!is_done && !is_late) {
        return;
    }
    balance->is_moving = false;
    balance->moves++;
    balance->moves_failed += !is_done;
    balance->failures = is_done ? 0 : balance->failures + 1;
    uint32_t doublings = balance->failures < DOUBLINGS_MAX ? balance->failures : DOUBLINGS_MAX;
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

bool balance_choose(struct balance *balance,
                    const struct balance_candidate *rows,
                    size_t row_count,
                    uint64_t now_ns,
                    size_t *ret_index)
{
    size_t last = find_last(balance, rows, row_count);
    if (balance->is_moving) {
        check_transfer(balance, last == row_count, now_ns);
    }
    last = last == row_count ? row_count - 1 : last;
    if (balance->is_moving || now_ns < balance->next_ns) { /* BAL-1 */
        return false;
    }
    for (size_t step = 1; step <= row_count; step++) {
        size_t index = (last + step) % row_count; /* Try the most recently transferred log last. */
        if (may_move(balance, &rows[index], now_ns)) {
            balance->is_moving = true;
            balance->log = rows[index].log;
            balance->started_ns = now_ns;
            *ret_index = index;
            return true;
        }
    }
    return false;
}
