/* SPDX-License-Identifier: Apache-2.0 */
#include "node/replica/salvage.h"

#include "base/mutant.h"
#include "base/time_units.h"
#include "node/internal.h"
#include "node/service/leader_call.h"
#include "node/shard/feature_level.h"
#include "partition/replica/shrink.h"
#include "partition/replica/status.h"
#include "quorum/epoch.h"

/* How long to wait for the controller or for the peers, before they are asked again. */
static constexpr uint32_t RETRY_MS = 200;

bool salvage_spares_replica(const struct salvage_target *target, const struct partition *partition)
{
    return target->state.phase == SALVAGE_SHRINKING && partition->epoch > target->state.epoch &&
           !MUTANT(retires_despite_promise); /* SLV-2 */
}

enum pyr_err salvage_set_target(struct hosted_partition *hosted,
                                const struct salvage_target *target,
                                struct pyr_error *reterr)
{
    struct hosted_salvage *salvage = &hosted->salvage;

    if (target->state.phase == SALVAGE_NONE) {
        salvage_free(hosted);
    } else if (!salvage->target) {
        salvage->target =
            io_alloc(hosted->broker->io, sizeof *target, alignof(struct salvage_target));
        if (!salvage->target) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "log '%s': out of memory for its salvage",
                           hosted->name);
        }
    }
    if (salvage->target) {
        *salvage->target = *target;
    }
    salvage->moves = target->moves;
    return PYR_OK;
}

void salvage_free(struct hosted_partition *hosted)
{
    io_free(hosted->broker->io, hosted->salvage.target);
    hosted->salvage.target = nullptr;
}

/* -- Requests to the controller -- */

/* Return whether it is time for another step of @hosted, and if so delay the one after it. */
static bool take_turn(struct hosted_partition *hosted)
{
    if (hosted->broker->now_ns < hosted->salvage.due_ns) {
        return false;
    }
    hosted->salvage.due_ns = hosted->broker->now_ns + (RETRY_MS * NS_PER_MS);
    return true;
}

/* The metadata shows the result of a request, and a failed one is repeated. */
static void ignore_response(struct op *)
{
}

static void request_phase(struct hosted_partition *hosted, enum salvage_phase phase, int32_t epoch)
{
    struct message_op *call =
        leader_call_create(hosted->broker, OP_PARTITION_SALVAGE, &(struct log_id){0});
    if (!call) {
        return;
    }
    call->args.partition_salvage = (struct wire_partition_salvage){.log = hosted->id,
                                                                   .phase = phase,
                                                                   .epoch = epoch,
                                                                   .keeper = hosted->self.storage,
                                                                   .moves = hosted->salvage.moves};
    call->op.timeout_ms = RETRY_MS;
    call->op.done = ignore_response;
    leader_call_start(call);
}

/* Ask for a salvage whose keeper is @hosted, if that leads and has all committed records. */
static void request_shrink(struct hosted_partition *hosted)
{
    int32_t epoch = EPOCH_NONE;

    if (replica_leads(hosted->replica, &epoch) && replica_prepare_to_shrink(hosted->replica)) {
        request_phase(hosted, SALVAGE_SHRINKING, epoch);
    }
}

/* -- Shrinking -- */

static bool is_shrinking(const struct hosted_partition *hosted)
{
    return hosted->salvage.target && hosted->salvage.target->state.phase == SALVAGE_SHRINKING;
}

static bool is_keeper(const struct hosted_partition *hosted)
{
    return is_shrinking(hosted) &&
           node_id_equal(epoch_node(hosted->salvage.target->state.epoch), hosted->self.node);
}

enum pyr_err salvage_isolate(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    /* A reassignment that is reverted could bring back a replica that it has removed (SLV-3). */
    bool has_no_peers =
        is_keeper(hosted) || (hosted->is_confirmed && !hosted->reassignment.has_target);

    if (has_no_peers && replica_is_sole(hosted->replica)) {
        return PYR_OK;
    }
    if (hosted->is_confirmed && !service_has_feature(hosted->broker, FEATURE_LEVEL_SALVAGE)) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "log '%s' has several replicas, so it can give up records only after the "
                       "upgrade is finished; run 'pyralog cluster upgrade'",
                       hosted->name);
    }
    if (hosted->is_confirmed && !is_shrinking(hosted) && take_turn(hosted)) {
        request_shrink(hosted);
    }
    return err_set(reterr, PYR_ERR_BUSY, "log '%s' is shrinking to its leader", hosted->name);
}

/* Return whether every other voter of @hosted, the keeper, has retired. If not, ask them again. */
static bool have_voters_retired(struct hosted_partition *hosted)
{
    const struct quorum_config *wanted = &hosted->reassignment.wanted;
    const struct salvage_target *target = hosted->salvage.target;
    struct replica_id successors[2 * REPLICATION_FACTOR_MAX];
    int32_t count = wanted->rules.voter_count;

    memcpy(successors, wanted->voters, (size_t)count * sizeof *successors);
    memcpy(successors + count, target->removed, (size_t)target->removed_count * sizeof *successors);
    return replica_poll_successors(hosted->replica, successors, count + target->removed_count);
}

bool salvage_step(struct hosted_partition *hosted)
{
    replica_set_shrunk(hosted->replica, hosted->salvage.target != nullptr);
    if (!is_shrinking(hosted) || !take_turn(hosted)) {
        return is_shrinking(hosted);
    }
    int32_t salvage_epoch = hosted->salvage.target->state.epoch;

    if (!is_keeper(hosted) || !have_voters_retired(hosted)) {
        /* The replicas that have elected a later leader do not retire for the earlier one. */
        if (replica_status(hosted->replica).epoch_durable > salvage_epoch) {
            request_shrink(hosted);
        }
    } else if (!replica_is_sole(hosted->replica)) {
        replica_shrink(hosted->replica);
        hosted_wake(hosted);
    } else if (!replica_has_damage(hosted->replica)) {
        request_phase(hosted, SALVAGE_GROWING, salvage_epoch);
    }
    return true;
}
