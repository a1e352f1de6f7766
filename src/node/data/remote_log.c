/* SPDX-License-Identifier: Apache-2.0 */
#include "node/data/remote_log.h"

#include "node/internal.h"
#include "partition/replica/tier.h"

const struct tier_mark *hosted_remote_mark(const struct hosted_partition *hosted)
{
    const struct tier_mark *mark = replica_tier_mark(hosted->replica);

    bool has_remote_log =
        mark && tier_mode_of(mark->phase) == TIER_ON && hosted->broker->remote_log;
    return has_remote_log ? mark : nullptr;
}

enum log_start_state hosted_start_state(const struct hosted_partition *hosted)
{
    const struct broker_shard *broker = hosted->broker;

    /* This is the usual case: the cluster metadata is current, and the tiered storage feature keeps
     * no state for the partition. */
    if (!broker->remote_log ||
        (hosted->is_confirmed && !hosted->features[broker->remote_log_feature])) {
        return LOG_START_KNOWN;
    }
    return broker->remote_log->start_state(hosted);
}

struct record_bounds hosted_bounds(const struct hosted_partition *hosted)
{
    struct record_bounds bounds = partition_record_bounds(hosted->partition);
    const struct tier_mark *mark = replica_tier_mark(hosted->replica);

    /* Treat records as deleted as soon as a DeleteRecords request for them has committed. The
     * replica physically removes them only later, after a snapshot, but a previous leader may
     * already have told the client that they are gone. */
    bounds.start = replica_local_start(hosted->replica);
    if (hosted_start_state(hosted) != LOG_START_KNOWN) {
        bounds.start.value = 0;
    } else if (mark && (mark->start > bounds.start.value || hosted_remote_mark(hosted))) {
        bounds.start.value = mark->start;
    }
    return bounds;
}

bool hosted_is_remote(const struct hosted_partition *hosted, struct record_offset offset)
{
    const struct tier_mark *mark = hosted_remote_mark(hosted);
    enum log_start_state state = hosted_start_state(hosted);

    if (state == LOG_START_ATTACHING) {
        return true;
    }
    bool may_exist = mark ? offset.value >= mark->start : state == LOG_START_UNKNOWN;
    return may_exist && offset.value < replica_local_start(hosted->replica).value;
}

bool hosted_is_epoch_remote(const struct hosted_partition *hosted, int32_t epoch)
{
    if (!hosted_remote_mark(hosted) && hosted_start_state(hosted) == LOG_START_KNOWN) {
        return false;
    }
    const struct replica_status status = replica_status(hosted->replica);
    const struct quorum_position end = epochs_end_of(status.epochs, epoch);
    /* The replica remembers only its newest leader epochs. If @epoch is older than those, `end` is
     * only an upper bound: the start of the oldest remembered epoch. @epoch is then sure to end in
     * the object store only if that bound is not after the local log start. */
    return end.epoch == EPOCH_NONE ? end.end <= status.start : end.end < status.start;
}

enum pyr_err hosted_check_attached(const struct hosted_partition *hosted, struct pyr_error *reterr)
{
    if (hosted_start_state(hosted) == LOG_START_ATTACHING &&
        replica_status(hosted->replica).role == CONSENSUS_LEADER) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "log '%s' is still being attached from the object store", hosted->name);
    }
    return PYR_OK;
}
