/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/rebalance/execute.h"

#include <inttypes.h>
#include <string.h>

#include "base/assert.h"
#include "base/time_units.h"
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
    return topic < end && number < topic->partition_count ? &topic->partitions[number] : nullptr;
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

/* Transfer the leadership of @partition to its preferred leader now. The nodes would do that by
 * themselves, but only after half a minute. */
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
        err_fill(&row->error, PYR_ERR_CONDITION,
                 "node %" PRId32 " did not take over as leader; run pyralog why",
                 row->nodes[0].value);
    } else if (partition->leader.value > 0) {
        IGNORE_ERROR(client_transfer_leadership(client, partition->log,
                                                dir_shard_key(row->partition->name),
                                                partition->leader, row->nodes[0], &error),
                     "the transfer is retried, up to the limit above");
    }
}

/* Return whether the controller was too busy to accept or to answer the request of @row. */
static bool row_is_busy(const struct plan_row *row)
{
    enum pyr_err err = row->error.code;
    return err == PYR_ERR_BUSY || err == PYR_ERR_TIMEOUT || err == PYR_ERR_OUTCOME_UNKNOWN;
}

/* Advance the reassignment @row, using the current metadata in @partition. Return whether the
 * reassignment is in progress. */
static bool row_step(struct client *client,
                     struct plan_row *row,
                     const struct wire_partition *partition,
                     bool may_begin,
                     bool is_late)
{
    bool is_busy = row_is_busy(row);
    ASSERT(!row->is_done);
    if (!partition) {
        row->is_requested = false;
        err_fill(&row->error, PYR_ERR_NOT_FOUND, "the partition's topic was deleted");
        return false;
    }
    if (row->is_requested) {
        if (partition->is_moving || partition->moves < row->moves) {
            return true;
        }
        if (partition->moves > row->moves) {
            row->is_requested = false;
            err_fill(&row->error, PYR_ERR_CONDITION, "the move was canceled or redirected");
        } else if (row->can_lead && !node_id_equal(partition->leader, row->nodes[0])) {
            request_planned_transfer(client, row, partition);
        } else {
            row->is_done = true;
        }
        return !row->is_done;
    }
    bool may_retry = is_busy && !is_late;
    if (may_begin && (row->error.code == PYR_OK || may_retry)) {
        request_reassignment(client, row, partition);
    }
    return row->is_requested;
}

static bool row_is_finished(const struct plan_row *row, bool is_late)
{
    bool is_busy = row_is_busy(row);
    bool may_retry = is_busy && !is_late;
    bool has_failed = !row->is_requested && row->error.code != PYR_OK && !may_retry;
    return row->is_done || has_failed;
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
        bool may_begin = counts.moving < concurrency;
        bool is_moving = !row_is_finished(row, is_late) &&
                         row_step(client, row, row_find(cluster, row), may_begin, is_late);
        if (is_moving) {
            counts.moving++;
        }
        if (row_is_finished(row, is_late)) {
            counts.finished++;
        }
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
            ASSERT(moves > 0);
            row->bytes_per_s = (uint64_t)options->bytes_per_s / moves / row->new_replicas;
        }
    }
}

/* Return how many reassignments may be in progress, @elapsed_ns after the start. Return 0 if the
 * bytes copied by the finished ones exceed what the rate limit allows for that time. The nodes
 * apply that limit only within one reassignment, so a series of small partitions has to be paced
 * here. */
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
    bool is_over_rate = rate > 0 && bytes / rate > elapsed_ns / NS_PER_S;
    return is_over_rate ? 0 : options->concurrency;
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

        enum pyr_err err = view_get_metadata(client, CLIENT_CONTROLLER, 0, nullptr, &call, reterr);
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
            TRY_WRAP(engine_pause(client, REBALANCE_POLL_MS, reterr), reterr,
                     "the moves that have started go on; run the command again for the others");
        }
    }
    return PYR_OK;
}
