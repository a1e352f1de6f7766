/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks durability and leader completeness.
 *
 * A promised epoch that a node has sent, and data that it considered durable, must survive any
 * crash (MEM-2). A new leader must have every batch committed in lower epochs, must be the only
 * node to start its epoch, and must not overlap with the lease of an earlier leader.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "partition/replica/internal.h"
#include "sim/replica/internal.h"

/* -- Durable replicas -- */

static int32_t epoch_in(const struct epoch_row *rows, uint32_t count, int64_t offset)
{
    int32_t epoch = EPOCH_NONE;
    for (uint32_t index = 0; index < count && rows[index].offset_start <= offset; index++) {
        epoch = rows[index].epoch;
    }
    return epoch;
}

/* Return the smaller of @end and the offset to which @effects truncate the log. */
static int64_t truncated_end(const struct replica_effect *effects, uint32_t count, int64_t end)
{
    for (uint32_t index = 0; index < count; index++) {
        bool is_cut =
            effects[index].kind == CONSENSUS_EFFECT_TRUNCATE && effects[index].offset < end;
        end = is_cut ? effects[index].offset : end;
        end = effects[index].kind == CONSENSUS_EFFECT_RESET_LOG ? 0 : end;
    }
    return end;
}

/* Return the offset up to which the running @replica is durable and its epoch table is accurate.
 * The table may already reflect a truncation that is still pending. */
static int64_t durable_end_of(const struct world_replica *replica)
{
    const struct replica *driver = replica->replica;
    return truncated_end(&driver->deferred[driver->deferred_first], driver->deferred_count,
                         replica->partition->offset_durable);
}

/* Return the epoch table of the running @replica. A failed replica may not have applied its last
 * effects, so its table is rebuilt from the log. The caller must free *@ret_rows. */
static struct epoch_table epochs_of(const struct world_replica *replica,
                                    struct epoch_row **ret_rows)
{
    *ret_rows = nullptr;
    if (replica_health(replica->replica, nullptr) == PYR_OK) {
        return replica_consensus(replica->replica)->epochs;
    }
    struct epoch_table epochs = {.count_max = replica_epochs_count(replica->partition)};
    epochs.rows = *ret_rows = calloc(epochs.count_max, sizeof *epochs.rows);
    ASSERT(epochs.rows);
    replica_epochs_fill(replica->partition, &epochs);
    return epochs;
}

static bool has_kept(const struct world_durable_state *kept, int32_t epoch, int64_t offset_end)
{
    if (kept->row_count > 0 && offset_end <= kept->rows[0].offset_start) {
        return kept->durable_end >= offset_end && epoch <= kept->rows[0].epoch; /* Forgotten. */
    }
    return kept->durable_end >= offset_end &&
           epoch_in(kept->rows, kept->row_count, offset_end - 1) == epoch;
}

struct world_holders checker_holders(struct world *world,
                                     uint32_t index,
                                     int32_t epoch,
                                     int64_t offset_end)
{
    struct world_holders holders = {0};
    for (int32_t number = 0; number < world->options->nodes; number++) {
        const struct world_node *node = &world->nodes[number];
        const struct world_replica *replica = &node->replicas[index];
        bool has_it = false;
        bool is_there = node->state == NODE_UP && node->machine == number;
        if (!is_there || node->is_rolled_back) {
            has_it = has_kept(&replica->kept, epoch, offset_end);
        }
        if (is_there && !has_it) {
            struct epoch_row *rows;
            const struct epoch_table epochs = epochs_of(replica, &rows);
            has_it = durable_end_of(replica) >= offset_end &&
                     epochs_may_contain(&epochs, (struct quorum_position){epoch, offset_end});
            free(rows);
        }
        holders.nodes |= (uint32_t)has_it << number;
    }
    for (uint32_t lost = 0; lost < world->lost_count; lost++) {
        bool had_it = has_kept(&world->lost[lost].kept[index], epoch, offset_end);
        holders.lost |= (uint32_t)had_it << lost;
    }
    return holders;
}

/* -- Leaders -- */

/* Return whether the log of @core has everything committed in lower epochs. Higher epochs are
 * excluded: a delayed vote can elect a candidate long after they have committed. */
static bool has_committed(const struct world_log *log, const struct consensus *core)
{
    size_t place = log->committed_count;
    while (place > 0 && log->committed[place - 1].committed_epoch > core->promised_epoch) {
        place--;
    }
    if (place > 0 && core->epochs.offset_end < log->committed[place - 1].offset_end) {
        return false;
    }
    while (place > 0) { /* One check per epoch is enough (EPT-2). */
        const struct world_batch *batch = &log->committed[place - 1];
        if (epochs_before(&core->epochs, batch->offset_end) != batch->epoch) {
            return core->epochs.count > 0 && batch->offset_end <= core->epochs.rows[0].offset_start;
        }
        while (place > 0 && log->committed[place - 1].epoch == batch->epoch) {
            place--;
        }
    }
    return true;
}

static void record_epoch_start(struct world *world, struct world_replica *replica, int32_t epoch)
{
    struct world_log *log = &world->logs[replica->log];
    const struct world_node *node = &world->nodes[replica->node];
    for (size_t index = 0; index < log->epoch_start_count; index++) {
        if (log->epoch_starts[index].epoch == epoch) {
            world_violate(world, "log %u: node %d and node %d both started epoch %d", replica->log,
                          replica->node + 1, log->epoch_starts[index].node + 1, epoch);
        }
    }
    if (node->machine != node->number || world->phase == PHASE_QUORUM_LOSS) {
        world_violate(world, "node %d log %u: leads %s", replica->node + 1, replica->log,
                      world->phase == PHASE_QUORUM_LOSS
                          ? "although too few disks remain for an election"
                          : "with its disk in another node's machine");
    }
    if (log->epoch_start_count == log->epoch_start_capacity) {
        log->epoch_start_capacity *= 2;
        log->epoch_starts =
            realloc(log->epoch_starts, log->epoch_start_capacity * sizeof *log->epoch_starts);
        ASSERT(log->epoch_starts);
    }
    log->epoch_starts[log->epoch_start_count++] =
        (struct world_epoch_start){epoch, replica->node, node->incarnation};
    world_count(world, WORLD_COUNT_epoch_starts);
    if (log->leader_last != replica->node) {
        world_count(world, WORLD_COUNT_leader_changes);
    }
    log->leader_last = replica->node;
}

static void check_other_leaders(struct world *world, const struct world_replica *replica)
{
    for (int32_t number = 0; number < world->options->nodes; number++) {
        struct world_node *node = &world->nodes[number];
        if (number == replica->node || node->state != NODE_UP) {
            continue;
        }
        struct replica *driver = node->replicas[replica->log].replica;
        const struct consensus *core = replica_consensus(driver);
        if (core->role != CONSENSUS_LEADER) {
            continue;
        }
        world_count(world, WORLD_COUNT_concurrent_leaders);
        node_clock_set(world, node);
        if (core->promised_epoch < replica->promise && replica_lease_holds(driver)) {
            world_violate(world,
                          "log %u: node %d started an epoch while node %d still held a lease",
                          replica->log, replica->node + 1, number + 1);
        }
    }
}

void checker_on_role(struct world *world, struct world_replica *replica)
{
    const struct consensus *core = replica_consensus(replica->replica);
    if (core->role == CONSENSUS_STOPPED && world->nodes[replica->node].is_rolled_back) {
        replica->role = core->role;
        return;
    }
    if (core->role == CONSENSUS_STOPPED) {
        world_violate(world, "node %d log %u: was asked to truncate committed records",
                      replica->node + 1, replica->log);
        return;
    }
    bool is_new_leader =
        core->role == CONSENSUS_LEADER &&
        (replica->role != CONSENSUS_LEADER || replica->promise != core->promised_epoch);
    if (core->promised_epoch > replica->promise) {
        world_count(world, WORLD_COUNT_promises);
    }
    replica->role = core->role;
    replica->promise = core->promised_epoch;
    if (is_new_leader) {
        record_epoch_start(world, replica, core->promised_epoch);
        check_other_leaders(world, replica);
        relaxed_ack_on_epoch_start(world, replica);
        if (!has_committed(&world->logs[replica->log], core)) {
            world_violate(world, "node %d log %u: became leader without all committed records",
                          replica->node + 1, replica->log);
        }
    }
}

/* -- Promised epochs -- */

void checker_on_send(struct world *world,
                     struct world_replica *replica,
                     const struct world_msg *msg)
{
    if (msg->kind == MSG_CONFIRM) {
        replica->promise_sent =
            msg->epoch > replica->promise_sent ? msg->epoch : replica->promise_sent;
        return;
    }
    const struct consensus_message *message = &msg->inner.message;
    bool is_granted =
        message->kind == CONSENSUS_VOTE_RESPONSE && message->as.vote_response.is_granted;
    bool is_alike = message->kind == CONSENSUS_APPEND_RESPONSE &&
                    message->as.response.outcome == CONSENSUS_OUTCOME_MATCHED;
    bool is_own = message->kind == CONSENSUS_VOTE || message->kind == CONSENSUS_APPEND;
    int32_t sent = is_granted || is_alike || is_own ? message->epoch : message->promised_epoch;
    sent = message->promised_epoch > sent ? message->promised_epoch : sent;
    replica->promise_sent = sent > replica->promise_sent ? sent : replica->promise_sent;
    bool is_compacted =
        message->kind == CONSENSUS_REPAIR_RESPONSE && message->as.repair.is_compacted;
    bool has_snapshot = message->kind == CONSENSUS_INSTALL_SNAPSHOT ||
                        repair_is_about(message, REPAIR_SUBJECT_SNAPSHOT);
    struct bytes rest = has_snapshot || is_compacted ? (struct bytes){0} : msg->inner.batches;
    while (rest.count > 0) {
        struct batch_header header;
        if (batch_header_read(rest, &header, nullptr) != PYR_OK) {
            world_violate(world, "node %d log %u: sent a malformed batch", replica->node + 1,
                          replica->log);
            return;
        }
        checker_on_write(world, replica->log, &header);
        rest = (struct bytes){rest.data + header.bytes, rest.count - header.bytes};
    }
}

/* Reset the checker's view of @replica after a start. */
static void record_start(struct world *world, struct world_replica *replica)
{
    const struct consensus *core = replica_consensus(replica->replica);
    replica->role = core->role;
    replica->promise = core->promised_epoch;
    replica->position = epochs_position(&core->epochs);
    replica->committed = replica->partition->offset_committed;
    replica->start = replica->partition->offset_start;
    replica->restarts = 0;
    replica->installs = 0;
    replica->purged_to = replica->partition->cleaned.purged_to;
    replica->config_repairs = 0;
    replica->proposal_first = 0;
    replica->proposal_count = 0;
    replica->config_end = core->config_end;
    relaxed_ack_start(world, replica);
    checker_scan_log(world, replica, true);
}

void checker_on_start(struct world *world, struct world_replica *replica)
{
    const struct consensus *core = replica_consensus(replica->replica);
    const struct epoch_table *epochs = &core->epochs;
    const struct world_durable_state *kept = &replica->kept;
    replica->started = (struct quorum_position){core->promised_epoch, epochs->offset_end};
    int64_t heard_end = replica->heard_before.end;
    int32_t batch = heard_end > 0 ? epochs_before(epochs, heard_end) : EPOCH_NONE;
    int32_t before = epoch_in(kept->rows, kept->row_count, heard_end - 1);
    replica->has_other = batch != EPOCH_NONE && before != EPOCH_NONE && batch != before;
    replica->witness = replica->heard_most.by;
    int32_t hearer = consensus_find(core, &world->nodes[replica->witness].self);
    replica->asks_witness = hearer != QUORUM_NO_MEMBER && hearer < core->set.member_count;
    if (world->nodes[replica->node].is_rolled_back) {
        record_start(world, replica);
        return;
    }
    if (core->promised_epoch < replica->promise_sent ||
        core->promised_epoch < kept->promise_durable) {
        world_violate(world, "node %d log %u: restarted with promised epoch %d, but had sent %d",
                      replica->node + 1, replica->log, core->promised_epoch, replica->promise_sent);
    }
    int32_t epoch = epoch_in(kept->rows, kept->row_count, kept->durable_end - 1);
    bool was_forgotten = epoch == EPOCH_NONE; /* A slow disk can lag by many committed epochs. */
    bool is_there =
        epochs->offset_end >= kept->durable_end &&
        (was_forgotten ||
         epochs_may_contain(epochs, (struct quorum_position){epoch, kept->durable_end}));
    /* Recovery may scan a whole segment and find old corruption. The loss is acceptable if the
     * replica knows about it. */
    bool is_known =
        world->nodes[replica->node].was_damaged &&
        quorum_position_compare(core->rollback.previous_log_end,
                                (struct quorum_position){epoch, kept->durable_end}) >= 0;
    if (kept->durable_end > 0 && !is_there && !is_known) {
        world_violate(world,
                      "node %d log %u: restarted with log end %" PRId64 ", %" PRId64 " was durable",
                      replica->node + 1, replica->log, epochs->offset_end, kept->durable_end);
    }
    record_start(world, replica);
}

void checker_on_crash(struct world_replica *replica)
{
    const struct consensus *core = replica_consensus(replica->replica);
    bool takes_part =
        !core->rollback.is_checking && replica_health(replica->replica, nullptr) == PYR_OK;
    if (replica->world->nodes[replica->node].is_rolled_back && !takes_part) {
        return; /* Keep the state from before the rollback. */
    }
    struct epoch_row *rows;
    const struct epoch_table epochs = epochs_of(replica, &rows);
    struct world_durable_state *kept = &replica->kept;
    kept->row_count = epochs.count < EPOCH_ROWS_MAX ? epochs.count : EPOCH_ROWS_MAX;
    memcpy(kept->rows, epochs.rows + (epochs.count - kept->row_count),
           kept->row_count * sizeof kept->rows[0]);
    kept->durable_end = durable_end_of(replica);
    kept->promise_durable = replica->partition->epoch_durable;
    free(rows);
}

/* -- Leases -- */

void checker_lease_read(struct world *world, struct world_replica *replica)
{
    const struct world_log *log = &world->logs[replica->log];
    if (!replica_lease_holds(replica->replica)) {
        return;
    }
    world_count(world, WORLD_COUNT_lease_reads);
    if (replica->partition->offset_committed < log->acknowledged_end) {
        world_violate(world,
                      "node %d log %u: holds a lease with high watermark %" PRId64 ", but %" PRId64
                      " was acknowledged",
                      replica->node + 1, replica->log, replica->partition->offset_committed,
                      log->acknowledged_end);
    }
}
