/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/rebalance/transfer.h"

#include <inttypes.h>
#include <stdlib.h>

#include "admin/engine.h"
#include "base/assert.h"
#include "client/admin/replicas.h"
#include "io/io.h"
#include "partition/datadir/datadir.h"

enum { TRANSFER_POLL_MS = 200 };

/* -- Choosing -- */

/* Return the best next leader of @partition, or node 0 if no replica qualifies. */
static struct node_id successor_of(const struct view *view,
                                   const struct snapshot_partition *partition)
{
    const struct view_node *best = nullptr;
    int64_t best_lag = 0;
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        const struct view_replica *replica = &partition->replicas[index];
        const struct view_node *node = view_find_node(view, replica->node);
        int64_t lag = view_lag(partition, replica);
        bool can_lead = node && lag >= 0 && replica->status.role == REPORTED_FOLLOWER &&
                        !node->status.is_stopping &&
                        !node_id_equal(replica->node, partition->leader);
        bool is_better =
            !best || lag < best_lag || (lag == best_lag && node && node->leads < best->leads);
        if (can_lead && is_better) {
            best = node;
            best_lag = lag;
        }
    }
    return best ? best->row->node : (struct node_id){0};
}

/* Add a transfer for @partition to @moves if @options select it. */
static void move_add(const struct view *view,
                     const struct snapshot_partition *partition,
                     const struct transfer_options *options,
                     struct leader_moves *moves)
{
    struct node_id to = {(int32_t)options->to};
    bool is_selected = options->from == 0 || options->from == partition->leader.value;
    bool is_already_there = to.value > 0 && node_id_equal(partition->leader, to);
    if (!is_selected || is_already_there) {
        return;
    }
    struct leader_move *move = &moves->rows[moves->count++];
    *move = (struct leader_move){.from = partition->leader};
    (void)snprintf(move->name, sizeof move->name, "%s", partition->name);
    if (partition->leader.value == 0) {
        err_fill(&move->error, PYR_ERR_CONDITION,
                 "the partition has no leader; see `pyralog why %s`", move->name);
        return;
    }
    move->to = to.value > 0 ? to : successor_of(view, partition);
    if (move->to.value == 0) {
        err_fill(&move->error, PYR_ERR_CONDITION, "no other replica is available");
    } else if (!view_replica(partition, move->to)) {
        err_fill(&move->error, PYR_ERR_INVALID, "node %" PRId32 " has no replica of this partition",
                 to.value);
    }
    struct view_node *node = view_find_node(view, move->to);
    if (node && !node->is_up) {
        err_fill(&move->error, PYR_ERR_CONDITION, "node %" PRId32 " is not responding",
                 move->to.value);
    } else if (node) {
        /* Count this planned transfer, so that later ones prefer other nodes as leader. */
        node->leads++;
    }
}

/* -- Transfers -- */

/* Send @move to the partition's current leader. */
static void request_transfer(struct client *client,
                             const struct view *view,
                             struct leader_move *move)
{
    const struct snapshot_partition *partition = view_find_partition(view, move->name);
    struct pyr_error error;
    ASSERT(move->error.code == PYR_OK);

    if (!partition || partition->leader.value == 0) {
        /* No leader is known to send the transfer request to; retry after the next status poll. */
        return;
    }
    enum pyr_err err =
        client_transfer_leadership(client, partition->row->log, dir_shard_key(move->name),
                                   partition->leader, move->to, &error);
    if (err != PYR_OK && err != PYR_ERR_OUTCOME_UNKNOWN && !err_can_retry(err)) {
        move->error = error;
    }
    move->requested_ns = io_now_mono_ns(client_io(client));
}

/* Check the leadership transfers in @moves against the cluster state @view. Request each unfinished
 * one again if its retry time has come. Return whether all have completed or failed. */
static bool poll_transfers(struct client *client,
                           const struct view *view,
                           struct leader_moves *moves)
{
    bool are_done = true;

    for (uint32_t index = 0; index < moves->count; index++) {
        struct leader_move *move = &moves->rows[index];
        const struct snapshot_partition *partition = view_find_partition(view, move->name);
        if (move->is_done || move->error.code != PYR_OK) {
            continue;
        }
        uint64_t now_ns = io_now_mono_ns(client_io(client));
        move->is_done = partition && node_id_equal(partition->leader, move->to);
        bool is_due =
            move->requested_ns == 0 || now_ns >= move->requested_ns + CLIENT_TRANSFER_RETRY_NS;
        if (!move->is_done && is_due) {
            request_transfer(client, view, move);
        }
        if (!move->is_done && move->error.code == PYR_OK) {
            are_done = false;
        }
    }
    return are_done;
}

static void moves_run(struct client *client, const struct view *view, struct leader_moves *moves)
{
    uint64_t deadline_ns = client_deadline_ns(client, 0);
    bool are_done = poll_transfers(client, view, moves);
    while (!are_done && io_now_mono_ns(client_io(client)) < deadline_ns) {
        struct view *next = nullptr;
        struct pyr_error error;
        engine_sleep(client, TRANSFER_POLL_MS);
        if (view_open(client, nullptr, &next, &error) == PYR_OK) {
            are_done = poll_transfers(client, next, moves);
            view_close(client, next);
        }
    }
    for (uint32_t index = 0; index < moves->count; index++) {
        struct leader_move *move = &moves->rows[index];
        if (!move->is_done && move->error.code == PYR_OK) {
            err_fill(&move->error, PYR_ERR_TIMEOUT, "timed out waiting for the new leader");
        }
    }
}

enum pyr_err transfer_leaders(struct client *client,
                              const struct view *view,
                              const struct transfer_options *options,
                              struct leader_moves *ret_moves,
                              struct pyr_error *reterr)
{
    uint32_t first = 0;
    uint32_t count = view->partition_count;
    if (options->scope) {
        TRY(view_scope(view, options->scope, &first, &count, reterr));
    }
    struct leader_moves moves = {.rows = calloc((size_t)count + 1, sizeof *moves.rows)};
    ASSERT(moves.rows != nullptr);
    for (uint32_t index = first; index < first + count; index++) {
        move_add(view, &view->partitions[index], options, &moves);
    }
    moves_run(client, view, &moves);
    *ret_moves = moves;
    return PYR_OK;
}
