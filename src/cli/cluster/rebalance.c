/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog cluster rebalance`: prints a plan that spreads replicas and leaders evenly, and executes
 * it (admin/rebalance/execute.h).
 */
#include <inttypes.h>

#include "admin/format.h"
#include "admin/rebalance/execute.h"
#include "base/json.h"
#include "cli/cluster/view.h"
#include "cli/commands.h"
#include "cli/common/terminal.h"

struct rebalance_arguments {
    struct rebalance_options limits;
    bool is_dry;
    bool is_cancel;
};

struct rebalance_printer {
    struct client *client;
    uint64_t wait_due_ns; /* See view_report_wait. */
};

/* -- Printing -- */

static void print_rebalance_progress(void *ctx, const void *report)
{
    struct rebalance_printer *printer = ctx;
    const struct rebalance_progress *progress = report;
    bool is_finished = progress->finished_count == progress->count;

    if (terminal_can_redraw(stderr)) {
        (void)fprintf(stderr, "\r%s %" PRIu32 " of %" PRIu32 " %s",
                      format_bar(progress->finished_count, progress->count, 20).text,
                      progress->finished_count, progress->count, is_finished ? "\n" : "");
    }
    if (!is_finished) {
        view_report_wait(printer->client, "replicas and leaders to move", &printer->wait_due_ns);
    }
}

static void nodes_put(const struct plan_row *row, bool is_new)
{
    for (uint32_t place = 0; place < row->count; place++) {
        struct node_id node =
            is_new ? row->nodes[place] : row->partition->row->replicas[place].node;
        (void)printf("%s%" PRId32, place > 0 ? "," : "", node.value);
    }
}

static void plan_print(const struct plan *plan, const struct rebalance_arguments *options)
{
    for (uint32_t index = 0; index < plan->count; index++) {
        (void)printf("%s: nodes ", plan->rows[index].partition->name);
        nodes_put(&plan->rows[index], false);
        (void)printf(" -> ");
        nodes_put(&plan->rows[index], true);
        const struct plan_row *row = &plan->rows[index];
        if (options->is_cancel) {
            (void)printf(" (cancels the move)\n");
            continue;
        }
        (void)printf(" (%s%s)\n",
                     row->new_replicas > 0 ? format_bytes(row->bytes).text
                                           : "preferred leader only",
                     row->partition->row->is_moving ? ", already moving" : "");
    }
    if (plan->short_node.value > 0) {
        (void)printf("node %" PRId32 " has too little free disk space for its full share\n",
                     plan->short_node.value);
    }
    if (plan->omitted > 0) {
        (void)printf("skipping %s in progress: %s\n", plural(plan->omitted, "move").text,
                     options->is_cancel
                         ? "almost complete, or started by cluster remove or topic alter"
                         : "a node is down or is being removed");
    } else if (plan->count == 0 && plan->short_node.value == 0) {
        (void)printf("nothing to do: %s\n",
                     options->is_cancel ? "no partition is moving" : "the cluster is balanced");
    }
    if (plan->count > 0) {
        (void)printf("%s, of which %" PRIu32 " %s copied (%s), %" PRId64 " at a time%s\n",
                     plural(plan->count, "partition").text, plan->copies,
                     plan->copies == 1 ? "is" : "are", format_bytes(plan->bytes).text,
                     options->limits.concurrency,
                     options->is_dry ? "; dry run, nothing was changed" : "");
    }
    (void)fflush(stdout);
}

static void plan_put(const struct plan *plan)
{
    struct json json = json_start(stdout);
    json_begin_array(&json, "moves");
    for (uint32_t index = 0; index < plan->count; index++) {
        const struct plan_row *row = &plan->rows[index];
        const struct wire_partition *current = row->partition->row;
        json_begin_object(&json, nullptr);
        json_put_text(&json, "log", row->partition->name);
        json_begin_array(&json, "from");
        for (uint32_t place = 0; place < current->replica_count; place++) {
            json_put_int(&json, nullptr, current->replicas[place].node.value);
        }
        json_end(&json);
        json_begin_array(&json, "to");
        for (uint32_t place = 0; place < row->count; place++) {
            json_put_int(&json, nullptr, row->nodes[place].value);
        }
        json_end(&json);
        json_put_bool(&json, "is_done", row->is_done);
        json_put_text(&json, "error", row->is_done ? "" : row->error.message);
        json_end(&json);
    }
    json_finish(&json);
}

/* Print the outcome of @plan. Return whether every reassignment succeeded. */
static bool print_rebalance_outcome(const struct plan *plan, bool is_json)
{
    uint32_t done = 0;
    for (uint32_t index = 0; index < plan->count; index++) {
        const struct plan_row *row = &plan->rows[index];
        done += row->is_done;
        if (!row->is_done && !is_json) {
            (void)printf("%s: not moved: %s\n", row->partition->name, row->error.message);
        }
    }
    if (is_json) {
        plan_put(plan);
    } else if (plan->count > 0) {
        (void)printf("done: %" PRIu32 " of %" PRIu32 "\n", done, plan->count);
    }
    return done == plan->count;
}

/* -- The command -- */

static enum pyr_err rebalance_run(struct cli_session *session, struct pyr_error *reterr)
{
    TRY(cli_open_view(session, nullptr, reterr));
    const struct view *view = session->view;
    const struct rebalance_arguments *options = session->options;
    struct plan plan;
    bool is_json = session->is_json;
    if (options->is_cancel) {
        plan_cancel(view, &plan);
    } else {
        plan_make(view, &plan);
    }
    if (!is_json) {
        plan_print(&plan, options);
    }
    if (plan.omitted > 0) {
        view_print_reassignments(stderr, view, 0, view->partition_count);
    }
    enum pyr_err err = PYR_OK;
    if (options->is_dry) {
        if (is_json) {
            plan_put(&plan);
        }
    } else {
        struct rebalance_printer printer = {.client = session->client};
        const struct reporter reporter = {.ctx = &printer, .on_progress = print_rebalance_progress};
        err = rebalance_execute(session->client, &plan, &options->limits, reporter, reterr);
        if (err == PYR_OK && (!print_rebalance_outcome(&plan, is_json) || plan.omitted > 0)) {
            session->status = 1;
        }
    }
    plan_free(&plan);
    return err;
}

#define FIELD(name) .field = offsetof(struct rebalance_arguments, name)

static const struct args_option rebalance_table[] = {
    {"dry-run", nullptr, nullptr, "print the plan without executing it", ARGS_FLAG, FIELD(is_dry)},
    {"cancel", nullptr, nullptr, "revert the moves in progress", ARGS_FLAG, FIELD(is_cancel)},
    {"concurrency", "N", "4", "maximum number of concurrent reassignments", ARGS_NUMBER,
     FIELD(limits.concurrency), .range = {1, 1000}},
    {"bandwidth", "SIZE", nullptr,
     "maximum bytes per second for all copies together; no limit by default", ARGS_BYTES,
     FIELD(limits.bytes_per_s), .range = {(int64_t)MIB, INT64_MAX}},
    CONNECT_ROWS_LONG("print one JSON object"),
};

const struct args_command cluster_rebalance_command = {
    .words = "pyralog cluster rebalance",
    .summary = "spread replicas and leaders evenly",
    .usage = LINES("pyralog cluster rebalance [--dry-run] [--concurrency=N] [--bandwidth=SIZE]",
                   "pyralog cluster rebalance --cancel"),
    .about =
        LINES("Spreads the bytes and the leaders of each topic evenly, for example after adding",
              "a node. Prints the plan and waits until it is complete. Partitions stay available:",
              "each new replica catches up before the old one is removed. The command can be",
              "interrupted and rerun at any time, also to change the bandwidth."),
    OPTIONS(rebalance_table, struct rebalance_arguments),
    .examples =
        LINES("pyralog cluster rebalance --dry-run", "pyralog cluster rebalance --bandwidth=50MiB"),
    .run = rebalance_run,
};

#undef FIELD
