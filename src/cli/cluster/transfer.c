/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog cluster transfer`, built on admin/rebalance/transfer.h.
 */
#include "admin/rebalance/transfer.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/json.h"
#include "cli/commands.h"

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
            json_begin_object(json, nullptr);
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
    TRY(cli_open_view(session, nullptr, reterr));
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
    {"from", "NODE", nullptr, "transfer only partitions led by this node", ARGS_NUMBER, FIELD(from),
     .range = {1, EPOCH_NODES - 1}},
    {"to", "NODE", nullptr,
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
