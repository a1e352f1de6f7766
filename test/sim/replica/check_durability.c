/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks durability and leader completeness.
 *
 * A promised epoch that a node has sent, and data that it considered durable, must survive any
 * crash (MEM-2). A new leader must have every batch committed in lower epochs, must be the only node to
 * start its epoch, and must not overlap with the lease of an earlier leader.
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
static int64_t cut_end(const struct replica_effect *effects, uint32_t count, int64_t end)
{
    for (uint32_t index = 0; index < count; index++) {
        bool is_cut = effects[index].kind == REPLICA_EFFECT_TRUNCATE && effects[index].offset < end;
        end = is_cut ? effects[index].offset : end;
        end = effects[index].kind == REPLICA_EFFECT_RESTART ? 0 : end;
    }
    return end;
}

/* Return the offset up to which the running @replica is durable and its epoch table is accurate.
 * The table may already reflect a truncation that is still pending. */
static int64_t durable_end_of(const struct world_replica *replica)
{
    const struct member *member = replica->member;
    return cut_end(&member->rest[member->rest_first], member->rest_count,
                   partition_durable_end(replica->partition));
}

/* Return the epoch table of the running @replica. A failed replica may not have applied its last
 * effects, so its table is rebuilt from the log. The caller must free *@ret_rows. */
static struct epoch_table epochs_of(const struct world_replica *replica,
                                    struct epoch_row **ret_rows)
{
    *ret_rows = NULL;
    if (member_health(replica->member, NULL) == PYR_OK) {
        return member_replica(replica->member)->epochs;
    }
    struct epoch_table epochs = {.count_max = member_epochs_count(replica->partition)};
    epochs.rows = *ret_rows = calloc(epochs.count_max, sizeof *epochs.rows);
    ASSERT(epochs.rows);
    member_epochs_fill(replica->partition, &epochs);
    return epochs;
}

static bool has_kept(const struct world_kept *kept, int32_t epoch, int64_t offset_end)
{
    return kept->durable_end >= offset_end &&
           epoch_in(kept->rows, kept->row_count, offset_end - 1) == epoch;
}

struct world_holders judge_holders(struct world *world,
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
                     epochs_before(&epochs, offset_end) == epoch;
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
static bool has_committed(const struct world_log *log, const struct replica *core)
{
    size_t place = log->committed_count;
    while (place > 0 && log->committed[place - 1].committed_epoch > core->promise) {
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

static void opening_note(struct world *world, struct world_replica *replica, int32_t epoch)
{
    struct world_log *log = &world->logs[replica->log];
    const struct world_node *node = &world->nodes[replica->node];
    for (size_t index = 0; index < log->opening_count; index++) {
        if (log->openings[index].epoch == epoch) {
            world_violate(world, "log %u: node %d and node %d both started epoch %d", replica->log,
                          replica->node + 1, log->openings[index].node + 1, epoch);
        }
    }
    if (node->machine != node->number || world->phase == PHASE_RUIN) {
        world_violate(world, "node %d log %u: leads %s", replica->node + 1, replica->log,
                      world->phase == PHASE_RUIN ? "although too few disks remain for an election"
                                                 : "with its disk in another node's machine");
    }
    if (log->opening_count == log->opening_room) {
        log->opening_room *= 2;
        log->openings = realloc(log->openings, log->opening_room * sizeof *log->openings);
        ASSERT(log->openings);
    }
    log->openings[log->opening_count++] =
        (struct world_opening){epoch, replica->node, node->incarnation};
    world_count(world, WORLD_COUNT_epoch_starts);
    if (log->leader_last != replica->node) {
        world_count(world, WORLD_COUNT_leader_changes);
    }
    log->leader_last = replica->node;
}

static void rivals_check(struct world *world, const struct world_replica *replica)
{
    for (int32_t number = 0; number < world->options->nodes; number++) {
        struct world_node *node = &world->nodes[number];
        if (number == replica->node || node->state != NODE_UP) {
            continue;
        }
        struct member *member = node->replicas[replica->log].member;
        const struct replica *core = member_replica(member);
        if (core->role != REPLICA_LEADER) {
            continue;
        }
        world_count(world, WORLD_COUNT_concurrent_leaders);
        node_clock_set(world, node);
        if (core->promise < replica->promise && member_lease_holds(member)) {
            world_violate(world,
                          "log %u: node %d started an epoch while node %d still held a lease",
                          replica->log, replica->node + 1, number + 1);
        }
    }
}

void judge_role(struct world *world, struct world_replica *replica)
{
    const struct replica *core = member_replica(replica->member);
    if (core->role == REPLICA_STOPPED && world->nodes[replica->node].is_rolled_back) {
        replica->role = core->role;
        return;
    }
    if (core->role == REPLICA_STOPPED) {
        world_violate(world, "node %d log %u: was asked to truncate committed records",
                      replica->node + 1, replica->log);
        return;
    }
    bool leads_anew = core->role == REPLICA_LEADER &&
                      (replica->role != REPLICA_LEADER || replica->promise != core->promise);
    if (core->promise > replica->promise) {
        world_count(world, WORLD_COUNT_promises);
    }
    replica->role = core->role;
    replica->promise = core->promise;
    if (leads_anew) {
        opening_note(world, replica, core->promise);
        rivals_check(world, replica);
        haste_opening(world, replica);
        if (!has_committed(&world->logs[replica->log], core)) {
            world_violate(world, "node %d log %u: became leader without all committed records",
                          replica->node + 1, replica->log);
        }
    }
}

/* -- Promised epochs -- */

void judge_send(struct world *world,
                struct world_replica *replica,
                const struct world_letter *letter)
{
    if (letter->kind == LETTER_CONFIRM) {
        replica->promise_told =
            letter->epoch > replica->promise_told ? letter->epoch : replica->promise_told;
        return;
    }
    const struct replica_message *message = &letter->inner.message;
    bool is_granted = message->kind == REPLICA_VOTE_ANSWER && message->as.ballot.is_granted;
    bool is_alike = message->kind == REPLICA_APPEND_ANSWER &&
                    message->as.answer.outcome == REPLICA_OUTCOME_ALIKE;
    bool is_own = message->kind == REPLICA_VOTE || message->kind == REPLICA_APPEND;
    int32_t told = is_granted || is_alike || is_own ? message->epoch : message->promise;
    told = message->promise > told ? message->promise : told;
    replica->promise_told = told > replica->promise_told ? told : replica->promise_told;
    struct bytes rest =
        replica_message_has_fold(message) ? (struct bytes){0} : letter->inner.batches;
    while (rest.count > 0) {
        struct batch_header header;
        if (batch_header_read(rest, &header, NULL) != PYR_OK) {
            world_violate(world, "node %d log %u: sent a malformed batch", replica->node + 1,
                          replica->log);
            return;
        }
        judge_written(world, replica->log, &header);
        rest = (struct bytes){rest.data + header.bytes, rest.count - header.bytes};
    }
}

/* Reset the checker's view of @replica after a start. */
static void start_note(struct world *world, struct world_replica *replica)
{
    const struct replica *core = member_replica(replica->member);
    replica->role = core->role;
    replica->promise = core->promise;
    replica->position = epochs_position(&core->epochs);
    replica->committed = replica->partition->offset_committed;
    replica->start = replica->partition->offset_start;
    replica->restarts = 0;
    replica->told = 0;
    replica->proposal_first = 0;
    replica->proposal_count = 0;
    replica->config_end = core->config_end;
    haste_start(world, replica);
    judge_walk(world, replica, true);
}

void judge_start(struct world *world, struct world_replica *replica)
{
    const struct replica *core = member_replica(replica->member);
    const struct epoch_table *epochs = &core->epochs;
    const struct world_kept *kept = &replica->kept;
    replica->started = (struct quorum_position){core->promise, epochs->offset_end};
    int64_t heard_end = replica->heard_before.end;
    int32_t batch = heard_end > 0 ? epochs_before(epochs, heard_end) : EPOCH_NONE;
    int32_t before = epoch_in(kept->rows, kept->row_count, heard_end - 1);
    replica->has_other = batch != EPOCH_NONE && before != EPOCH_NONE && batch != before;
    replica->hearer = replica->heard_most.by;
    int32_t hearer = replica_find(core, &world->nodes[replica->hearer].self);
    replica->asks_hearer = hearer != QUORUM_NO_MEMBER && hearer < core->set.member_count;
    if (world->nodes[replica->node].is_rolled_back) {
        start_note(world, replica);
        return;
    }
    if (core->promise < replica->promise_told || core->promise < kept->promise_durable) {
        world_violate(world, "node %d log %u: restarted with promised epoch %d, but had sent %d",
                      replica->node + 1, replica->log, core->promise, replica->promise_told);
    }
    int32_t epoch = epoch_in(kept->rows, kept->row_count, kept->durable_end - 1);
    bool is_there = epochs->offset_end >= kept->durable_end &&
                    epochs_before(epochs, kept->durable_end) == epoch;
    /* Recovery may scan a whole segment and find old corruption. The loss is acceptable if the
     * replica knows about it. */
    bool is_known =
        world->nodes[replica->node].was_damaged &&
        quorum_position_compare(core->had, (struct quorum_position){epoch, kept->durable_end}) >= 0;
    if (kept->durable_end > 0 && !is_there && !is_known) {
        world_violate(world,
                      "node %d log %u: restarted with log end %" PRId64 ", %" PRId64 " was durable",
                      replica->node + 1, replica->log, epochs->offset_end, kept->durable_end);
    }
    start_note(world, replica);
}

void judge_crash(struct world_replica *replica)
{
    const struct replica *core = member_replica(replica->member);
    bool takes_part = !core->is_asking && member_health(replica->member, NULL) == PYR_OK;
    if (replica->world->nodes[replica->node].is_rolled_back && !takes_part) {
        return; /* Keep the state from before the rollback. */
    }
    struct epoch_row *rows;
    const struct epoch_table epochs = epochs_of(replica, &rows);
    struct world_kept *kept = &replica->kept;
    kept->row_count = epochs.count < EPOCH_ROWS_MAX ? epochs.count : EPOCH_ROWS_MAX;
    memcpy(kept->rows, epochs.rows + (epochs.count - kept->row_count),
           kept->row_count * sizeof kept->rows[0]);
    kept->durable_end = durable_end_of(replica);
    kept->promise_durable = partition_promise_durable(replica->partition);
    free(rows);
}

/* -- Leases -- */

void judge_lease_read(struct world *world, struct world_replica *replica)
{
    const struct world_log *log = &world->logs[replica->log];
    if (!member_lease_holds(replica->member)) {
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
