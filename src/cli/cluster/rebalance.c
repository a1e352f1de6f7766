/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog cluster rebalance`: prints a plan that spreads replicas and leaders evenly, and executes
 * it (admin/rebalance/execute.h).
 */
#include <inttypes.h>
#include <string.h>

#include "admin/format.h"
#include "admin/rebalance/execute.h"
#include "base/assert.h"
#include "base/json.h"
#include "base/time_units.h"
#include "cli/cluster/view.h"
#include "cli/commands.h"
#include "cli/common/terminal.h"
#include "client/admin/replicas.h"
#include "io/io.h"
#include "partition/datadir/datadir.h"

enum { REBALANCE_POLL_MS = 300 };

/* How long to retry a reassignment that the controller rejects as busy. */
#define BUSY_NS UINT64_C(60000000000)

struct plan_counts {
    uint32_t moving;
    uint32_t finished;
};

/* Look up in @response the partition that the rebalance plan entry @row refers to. Return NULL if
 * its topic was deleted. */
static const struct wire_partition *row_find(const struct wire_metadata_response *response,
                                             const struct plan_row *row)
{
    const struct snapshot_partition *before = row->partition;
    const struct wire_topic *topic = response->topics;
    const struct wire_topic *end = response->topics + response->topic_count;
    uint32_t number = before->row->number;
    while (topic < end && memcmp(&topic->topic, &before->topic->topic, sizeof topic->topic) != 0) {
        topic++;
    }
    return topic < end && number < topic->partition_count ? &topic->partitions[number] : NULL;
}

/* Ask the controller to reassign @partition to the nodes in @row, its entry in the rebalance
 * plan. */
static void request_reassignment(struct client *client,
                                 struct plan_row *row,
                                 const struct wire_partition *partition)
{
    struct wire_replica_node nodes[REPLICATION_FACTOR_MAX];
    struct pyr_error error = {0};
    ASSERT(!row->is_requested);
    uint32_t kept = 0;
    for (uint32_t place = 0; place < row->count; place++) {
        nodes[place].node = row->nodes[place];
        for (uint32_t index = 0; index < partition->replica_count; index++) {
            kept += node_id_equal(partition->replicas[index].node, row->nodes[place]);
        }
    }
    row->moves = partition->moves + (kept < row->count);
    enum pyr_err err =
        client_replicas_move(client, partition, nodes, row->count, row->bytes_per_s, &error);
    row->is_requested = err == PYR_OK;
    if (err != PYR_OK) {
        row->error = error;
    }
}

/* Hand @partition to its preferred leader now. The nodes would wait for half a minute. */
static void request_planned_transfer(struct client *client,
                                     struct plan_row *row,
                                     const struct wire_partition *partition)
{
    uint64_t now_ns = io_now_mono_ns(client_io(client));
    struct pyr_error error;
    if (now_ns < row->transfer_ns) {
        return;
    }
    row->transfer_ns = now_ns + CLIENT_TRANSFER_RETRY_NS;
    if (++row->transfers > BUSY_NS / CLIENT_TRANSFER_RETRY_NS) {
        row->is_requested = false;
        (void)err_set(&row->error, PYR_ERR_CONDITION,
                      "node %" PRId32 " did not take over as leader; run pyralog why",
                      row->nodes[0].value);
    } else if (partition->leader.value > 0) {
        (void)!client_transfer_leadership(client, partition->log,
                                          dir_shard_key(row->partition->name), partition->leader,
                                          row->nodes[0], &error);
    }
}

/* Advance the reassignment @row, using the current metadata in @partition. Return whether the
 * reassignment is in progress. */
static bool row_step(struct client *client,
                     struct plan_row *row,
                     const struct wire_partition *partition,
                     bool may_begin,
                     bool is_late)
{
    bool is_busy = row->error.code == PYR_ERR_BUSY || row->error.code == PYR_ERR_TIMEOUT;
    ASSERT(!row->is_done);
    if (!partition) {
        row->is_requested = false;
        (void)err_set(&row->error, PYR_ERR_NOT_FOUND, "the partition's topic was deleted");
        return false;
    }
    if (row->is_requested) {
        if (partition->is_moving || partition->moves < row->moves) {
            return true;
        }
        if (partition->moves > row->moves) {
            row->is_requested = false;
            (void)err_set(&row->error, PYR_ERR_CONDITION, "the move was canceled or redirected");
        } else if (row->can_lead && !node_id_equal(partition->leader, row->nodes[0])) {
            request_planned_transfer(client, row, partition);
        } else {
            row->is_done = true;
        }
        return !row->is_done;
    }
    if (may_begin && (row->error.code == PYR_OK || (is_busy && !is_late))) {
        request_reassignment(client, row, partition);
    }
    return row->is_requested;
}

static bool row_is_finished(const struct plan_row *row, bool is_late)
{
    bool is_busy = row->error.code == PYR_ERR_BUSY || row->error.code == PYR_ERR_TIMEOUT;
    return row->is_done ||
           (!row->is_requested && row->error.code != PYR_OK && (!is_busy || is_late));
}

/* Poll the reassignments of @plan in the metadata @cluster, and start new ones, up to @concurrency.
 * If @is_late, give up on those that the controller rejects as busy. */
static struct plan_counts plan_step(struct client *client,
                                    const struct wire_metadata_response *cluster,
                                    struct plan *plan,
                                    int64_t concurrency,
                                    bool is_late)
{
    struct plan_counts counts = {0};
    for (uint32_t index = 0; index < plan->count; index++) {
        struct plan_row *row = &plan->rows[index];
        if (!row_is_finished(row, is_late)) {
            counts.moving +=
                row_step(client, row, row_find(cluster, row), counts.moving < concurrency, is_late);
        }
        counts.finished += row_is_finished(row, is_late);
    }
    return counts;
}

/* Divide the bandwidth limit among the replicas that can be copying at the same time. */
static void share_bandwidth(struct plan *plan, const struct rebalance_options *options)
{
    uint64_t moves = MIN(plan->copies, (uint64_t)options->concurrency);
    for (uint32_t index = 0; index < plan->count; index++) {
        struct plan_row *row = &plan->rows[index];
        if (row->new_replicas > 0) {
            row->bytes_per_s = (uint64_t)options->bytes_per_s / moves / row->new_replicas;
        }
    }
}

/* Return how many moves may be in progress after @elapsed_ns. The nodes pause only between the
 * messages of one move, so a series of small partitions has to be paced here. */
static int64_t moves_allowed(const struct plan *plan,
                             const struct rebalance_options *options,
                             uint64_t elapsed_ns)
{
    uint64_t bytes = 0;
    for (uint32_t index = 0; index < plan->count; index++) {
        const struct plan_row *row = &plan->rows[index];
        if (row->is_done && !row->partition->row->is_moving) {
            bytes += row->bytes * row->new_replicas;
        }
    }
    uint64_t rate = (uint64_t)options->bytes_per_s;
    return rate > 0 && bytes / rate > elapsed_ns / NS_PER_S ? 0 : options->concurrency;
}

enum pyr_err rebalance_execute(struct client *client,
                               struct plan *plan,
                               const struct rebalance_options *options,
                               struct reporter reporter,
                               struct pyr_error *reterr)
{
    struct io *io = client_io(client);
    const uint64_t start_ns = io_now_mono_ns(io);
    uint64_t active_ns = start_ns; /* When a reassignment was last in progress, or finished. */
    struct rebalance_progress progress = {.count = plan->count};
    ASSERT(options->concurrency > 0);

    share_bandwidth(plan, options);
    while (progress.finished_count < plan->count) {
        int64_t concurrency = moves_allowed(plan, options, io_now_mono_ns(io) - start_ns);
        bool is_late = io_now_mono_ns(io) - active_ns > BUSY_NS;
        struct plan_counts counts = {0};
        struct client_call call;

        enum pyr_err err = view_get_metadata(client, CLIENT_CONTROLLER, 0, NULL, &call, reterr);
        if (err == PYR_OK) {
            counts =
                plan_step(client, &call.response.as.metadata_response, plan, concurrency, is_late);
        }
        client_call_release(client, &call);
        TRY(err);
        if (counts.moving > 0 || counts.finished > progress.finished_count) {
            active_ns = io_now_mono_ns(io);
        }
        progress.finished_count = counts.finished;
        reporter_progress(&reporter, &progress);
        if (counts.finished < plan->count) {
            engine_sleep(client, REBALANCE_POLL_MS);
        }
    }
    return PYR_OK;
}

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
        json_begin_object(&json, NULL);
        json_put_text(&json, "log", row->partition->name);
        json_begin_array(&json, "from");
        for (uint32_t place = 0; place < current->replica_count; place++) {
            json_put_int(&json, NULL, current->replicas[place].node.value);
        }
        json_end(&json);
        json_begin_array(&json, "to");
        for (uint32_t place = 0; place < row->count; place++) {
            json_put_int(&json, NULL, row->nodes[place].value);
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
    TRY(cli_open_view(session, NULL, reterr));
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
    {"dry-run", NULL, NULL, "print the plan without executing it", ARGS_FLAG, FIELD(is_dry)},
    {"cancel", NULL, NULL, "revert the moves in progress", ARGS_FLAG, FIELD(is_cancel)},
    {"concurrency", "N", "4", "maximum number of concurrent reassignments", ARGS_NUMBER,
     FIELD(limits.concurrency), .range = {1, 1000}},
    {"bandwidth", "SIZE", NULL,
     "maximum bytes per second for all copies together; no limit by default", ARGS_BYTES,
     FIELD(limits.bytes_per_s), .range = {(int64_t)MIB, INT64_MAX}},
    CONNECT_ROWS("print one JSON object"),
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
