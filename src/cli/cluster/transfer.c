/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog cluster transfer`, built on admin/rebalance/transfer.h.
 */
#include "admin/rebalance/transfer.h"

#include <inttypes.h>
#include <stdlib.h>

#include "admin/engine.h"
#include "base/assert.h"
#include "base/json.h"
#include "cli/commands.h"
#include "client/admin/replicas.h"
#include "io/io.h"
#include "partition/datadir/datadir.h"

enum { TRANSFER_POLL_MS = 200 };

#define WAIT_NS UINT64_C(30000000000)

/* -- Choosing -- */

/* Return the best next leader of @partition, or node 0 if no replica qualifies. */
static struct node_id successor_of(const struct view *view,
                                   const struct snapshot_partition *partition)
{
    const struct view_node *best = NULL;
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
    if (!is_selected || (to.value > 0 && node_id_equal(partition->leader, to))) {
        return;
    }
    struct leader_move *move = &moves->rows[moves->count++];
    *move = (struct leader_move){.from = partition->leader};
    (void)snprintf(move->name, sizeof move->name, "%s", partition->name);
    if (partition->leader.value == 0) {
        (void)err_set(&move->error, PYR_ERR_CONDITION,
                      "the partition has no leader; see `pyralog why %s`", move->name);
        return;
    }
    move->to = to.value > 0 ? to : successor_of(view, partition);
    if (move->to.value == 0) {
        (void)err_set(&move->error, PYR_ERR_CONDITION, "no other replica is available");
    } else if (!view_replica(partition, move->to)) {
        (void)err_set(&move->error, PYR_ERR_INVALID,
                      "node %" PRId32 " has no replica of this partition", to.value);
    }
    struct view_node *node = view_find_node(view, move->to);
    if (node && !node->is_up) {
        (void)err_set(&move->error, PYR_ERR_CONDITION, "node %" PRId32 " is not responding",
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
    if (err != PYR_OK && !err_can_retry(err)) {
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
        if (!move->is_done &&
            (move->requested_ns == 0 || now_ns >= move->requested_ns + CLIENT_TRANSFER_RETRY_NS)) {
            request_transfer(client, view, move);
        }
        are_done = are_done && (move->is_done || move->error.code != PYR_OK);
    }
    return are_done;
}

static void moves_run(struct client *client, const struct view *view, struct leader_moves *moves)
{
    uint64_t deadline_ns = io_now_mono_ns(client_io(client)) + WAIT_NS;
    bool are_done = poll_transfers(client, view, moves);
    while (!are_done && io_now_mono_ns(client_io(client)) < deadline_ns) {
        struct view *next = NULL;
        struct pyr_error error;
        engine_sleep(client, TRANSFER_POLL_MS);
        if (view_open(client, NULL, &next, &error) == PYR_OK) {
            are_done = poll_transfers(client, next, moves);
            view_close(client, next);
        }
    }
    for (uint32_t index = 0; index < moves->count; index++) {
        struct leader_move *move = &moves->rows[index];
        if (!move->is_done && move->error.code == PYR_OK) {
            (void)err_set(&move->error, PYR_ERR_TIMEOUT, "timed out waiting for the new leader");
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
    ASSERT(moves.rows != NULL);
    for (uint32_t index = first; index < first + count; index++) {
        move_add(view, &view->partitions[index], options, &moves);
    }
    moves_run(client, view, &moves);
    *ret_moves = moves;
    return PYR_OK;
}

/* -- Printing -- */

static void moves_print(const struct leader_moves *moves, struct json *json)
{
    if (json) {
        json_begin_array(json, "moves");
    } else if (moves->count == 0) {
        (void)printf("nothing to do\n");
    }
    for (uint32_t index = 0; index < moves->count; index++) {
        const struct leader_move *move = &moves->rows[index];
        const char *error = move->is_done ? "" : move->error.message;
        if (json) {
            json_begin_object(json, NULL);
            json_put_text(json, "log", move->name);
            json_put_int(json, "from", move->from.value);
            json_put_int(json, "to", move->to.value);
            json_put_bool(json, "is_done", move->is_done);
            json_put_text(json, "error", error);
            json_end(json);
        } else if (move->is_done) {
            (void)printf("%s: leader is now node %" PRId32 ", was node %" PRId32 "\n", move->name,
                         move->to.value, move->from.value);
        } else if (move->from.value > 0) {
            (void)printf("%s: leader is still node %" PRId32 ": %s\n", move->name, move->from.value,
                         error);
        } else {
            (void)printf("%s: %s\n", move->name, error);
        }
    }
}

/* -- The command -- */

static enum pyr_err transfer_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct transfer_options *options = session->options;
    struct leader_moves moves;

    options->scope = session->args.operands[0];
    if (session->args.operand_count == 0 && options->from == 0) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "nothing to transfer: name a topic, a partition, or --from=NODE");
    }
    TRY(cli_open_view(session, NULL, reterr));
    TRY(transfer_leaders(session->client, session->view, options, &moves, reterr));
    moves_print(&moves, cli_json(session));
    for (uint32_t index = 0; index < moves.count; index++) {
        if (!moves.rows[index].is_done) {
            session->status = 1;
        }
    }
    free(moves.rows);
    return PYR_OK;
}

#define FIELD(name) .field = offsetof(struct transfer_options, name)

static const struct args_option transfer_table[] = {
    {"from", "NODE", NULL, "transfer only partitions led by this node", ARGS_NUMBER, FIELD(from),
     .range = {1, EPOCH_NODES - 1}},
    {"to", "NODE", NULL,
     "the new leader (default: the in-sync follower that leads the fewest partitions)", ARGS_NUMBER,
     FIELD(to), .range = {1, EPOCH_NODES - 1}},
    CONNECT_ROWS("print one JSON object"),
};

const struct args_command cluster_transfer_command = {
    .words = "pyralog cluster transfer",
    .summary = "transfer partition leadership",
    .usage = LINES("pyralog cluster transfer [--to=NODE] TOPIC[-PARTITION]",
                   "pyralog cluster transfer --from=NODE [--to=NODE]"),
    .about = LINES(
        "Transfers leadership of a partition, a topic, or all partitions that a node leads,",
        "and waits for completion. No data is lost. A clean shutdown does this automatically.",
        "After 30 seconds, leadership returns to the preferred leader if it is in sync."),
    OPTIONS(transfer_table, struct transfer_options),
    .operand = "TOPIC",
    .is_operand_optional = true,
    .examples =
        LINES("pyralog cluster transfer --to=2 orders-0", "pyralog cluster transfer --from=3"),
    .run = transfer_run,
};

#undef FIELD
