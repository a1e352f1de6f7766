/* SPDX-License-Identifier: Apache-2.0 */
#include "node/replica/lifecycle.h"

#include <string.h>

#include "node/data/fetch.h"
#include "node/data/produce.h"
#include "node/data/validator.h"
#include "node/internal.h"
#include "node/peer/heartbeat.h"
#include "node/peer/leaders.h"
#include "node/replica/damage.h"
#include "node/replica/reassignment.h"
#include "node/replica/rpc.h"
#include "node/shard/feature_level.h"

/* -- Events of the replica -- */

static void report_elections(struct hosted_partition *hosted)
{
    struct stats_counters *numbers = hosted->broker->counters;
    enum consensus_role role = replica_status(hosted->replica).role;

    bool counts_change = numbers && role != hosted->logged.role;
    if (counts_change && role == CONSENSUS_CANDIDATE) {
        numbers->elections_started++;
    } else if (counts_change && role == CONSENSUS_LEADER) {
        numbers->elections_won++;
    }
    if ((role == CONSENSUS_LEADER) != (hosted->logged.role == CONSENSUS_LEADER)) {
        leader_changes_add(hosted);
    }
    hosted->logged.role = role;
}

/* Log when a replica starts or finishes recovering unsynced writes. */
static void report_recovery(struct hosted_partition *hosted)
{
    bool is_recovering = replica_is_recovering(hosted->replica);
    const char *name = hosted->name;

    if (is_recovering && !hosted->logged.is_recovering) {
        broker_log(hosted->broker, "replica_recovering",
                   "log '%s' may have lost acknowledged, unsynced writes in an unclean shutdown; "
                   "it will not vote until it has caught up",
                   name);
    } else if (!is_recovering && hosted->logged.is_recovering) {
        broker_log(hosted->broker, "replica_recovered",
                   "this replica of log '%s' may vote in elections again: it has caught up with "
                   "the other replicas on the records written before it crashed",
                   name);
    }
    hosted->logged.is_recovering = is_recovering;
}

/* Handle a change of role, epoch or high watermark (replica_options.changed). */
static void on_replica_changed(void *ctx)
{
    struct pyr_error error;
    struct hosted_partition *hosted = ctx;

    if (!hosted->replica) { /* The replica is being opened. */
        return;
    }
    if (!hosted->logged.has_failed && replica_health(hosted->replica, &error) != PYR_OK) {
        hosted->logged.has_failed = true;
        broker_log_failure(hosted->broker, "replica_failed", "%s", error.message);
        if (hosted_is_metadata(hosted) &&
            replica_status(hosted->replica).role == CONSENSUS_STOPPED) {
            hosted->broker->node->identity->is_metadata_stale = true; /* NOD-6 */
        }
    }
    damage_report(hosted, &hosted->logged);
    report_recovery(hosted);
    report_elections(hosted);
    heartbeats_update(hosted);
    hosted_wake(hosted);
}

/* -- Opening -- */

static void register_partition(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;

    hosted_add(hosted);
    if (partition_protect_metadata(hosted->partition)) {
        if (broker->counters) {
            broker->counters->repairs++;
        }
        broker_log_warning(broker, "log_repaired",
                           "log '%s': partition.metadata was damaged, and was restored from the "
                           "checkpoint; replace the disk if this happens again",
                           hosted->name);
    }
    /* A partition's only replica normally serves no requests until up-to-date cluster metadata
     * confirms that the partition is still assigned to this node (NOD-7). Skip that wait in a
     * cluster of one node, where the partition cannot have moved. The confirmation stays valid if a
     * node is added later. */
    hosted->is_confirmed = broker->node->identity->node_count == 1;
    heartbeats_update(hosted);
    hosted_wake(hosted);
}

/* Return whether @member of the hosted partition @ctx is able to catch up: its node sends
 * heartbeats, and its disk is not full. Implements replica_options.can_catch_up. */
static bool can_catch_up(void *ctx, const struct replica_id *member)
{
    const struct hosted_partition *hosted = ctx;

    return !heartbeats_have_stopped(ctx, member) &&
           disk_space_state(hosted->broker, member->node) != DISK_FULL;
}

/* Return another node that has a replica of the hosted partition @ctx according to the cluster
 * metadata, or node 0. Successive values of @turn rotate through those nodes. Implements
 * replica_options.other_node. */
static struct node_id other_node(void *ctx, uint64_t turn)
{
    const struct hosted_partition *hosted = ctx;
    const struct view_partition *partition =
        view_partition_by_log(service_metadata(hosted->broker), &hosted->id);
    struct node_id others[VIEW_REPLICAS_MAX] = {{0}};
    uint32_t count = 0;

    for (int32_t index = 0; partition && index < partition->replica_count; index++) {
        if (!node_id_equal(partition->replicas[index], hosted->self.node)) {
            others[count++] = partition->replicas[index];
        }
    }
    return others[count > 0 ? turn % count : 0];
}

static enum pyr_err open_start(struct broker_shard *broker,
                               const char *name,
                               const struct partition_options *options,
                               const struct quorum_config *config,
                               struct hosted_partition **ret_hosted,
                               struct pyr_error *reterr)
{
    ASSERT(options->is_replicated);
    ASSERT(!hosted_find(broker, &options->id)); /* NOD-4 */

    struct replica_options member_options = {
        .config = config,
        .incarnation = broker->node->identity->incarnation,
        .boot_id = broker->node->boot_id,
        .timeout_ns = broker->node->timeout_ns,
        .leader_grace_ns = broker->node->silence_grace_ns,
        .seed = prng_next(&broker->prng),
        .has_peers = broker->node->identity->node_count > 1,
        .send = rpc_send,
        .last_heartbeat_ns = heartbeats_heard_ns,
        .confirmed_ns = heartbeats_confirmed_ns,
        .changed = on_replica_changed,
        .is_watched = heartbeats_are_watched,
        .is_down = heartbeats_have_stopped,
        .can_catch_up = can_catch_up,
        .other_node = other_node,
    };
    struct hosted_partition *hosted =
        io_alloc(broker->io, sizeof *hosted, alignof(struct hosted_partition));
    if (!hosted) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening replica of '%s'", name);
    }
    hosted->broker = broker;
    hosted->id = options->id;
    hosted->last_leader = -1;
    hosted->leader_ns = broker->now_ns;
    hosted->key = dir_shard_key(name);
    const char *dash = strrchr(name, '-'); /* The name is "<topic>-<partition>". */
    const struct bytes topic = {(const uint8_t *)name, dash ? (size_t)(dash - name) : 0};
    hosted->is_internal = dash && cluster_topic_is_internal(topic);
    hosted->is_metadata = strcmp(name, METADATA_LOG_NAME) == 0;
    hosted->preferred = config->voters[0].node;
    enum pyr_err err =
        shard_partition_open(broker->shard, name, options, &hosted->partition, reterr);
    if (err != PYR_OK) {
        io_free(broker->io, hosted);
        return err;
    }
    hosted->name = hosted->partition->name;
    hosted->self = (struct replica_id){
        .node = broker->node->self.node,
        .storage = storage_id_for_assignment(&broker->node->self.storage,
                                             hosted->partition->assignment_epoch)}; /* NOD-5 */
    member_options.ctx = hosted;
    member_options.self = hosted->self;
    member_options.has_observers = hosted->is_metadata;
    member_options.is_urgent = hosted->is_internal;
    err = replica_open_start(hosted->partition, &member_options, &hosted->opening, reterr);
    if (err != PYR_OK) {
        hosted_cancel_open(hosted);
        return err;
    }
    *ret_hosted = hosted;
    return PYR_OK;
}

void hosted_cancel_open(struct hosted_partition *hosted)
{
    if (hosted) {
        features_close(hosted);
        replica_close(hosted->opening);
        shard_partition_release(hosted->partition);
        io_free(hosted->broker->io, hosted);
    }
}

enum pyr_err hosted_open(struct broker_shard *broker,
                         const char *name,
                         const struct partition_options *options,
                         const struct quorum_config *config,
                         struct hosted_partition **opening,
                         struct pyr_error *reterr)
{
    if (!*opening) {
        TRY(open_start(broker, name, options, config, opening, reterr));
    }
    struct hosted_partition *hosted = *opening;
    ASSERT(hosted);
    if (!replica_open_poll(hosted->opening)) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' is being read", name);
    }
    enum pyr_err err = replica_open_finish(hosted->opening, reterr);
    if (err == PYR_OK) {
        hosted->replica = hosted->opening;
        err = features_open(hosted, reterr);
    }
    if (err != PYR_OK) {
        hosted_cancel_open(hosted);
        *opening = nullptr;
        return err;
    }
    hosted->opening = nullptr;
    register_partition(hosted);
    return PYR_OK;
}

/* -- Closing and polling -- */

enum pyr_err hosted_close(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    const struct pyr_error error = {.code = PYR_ERR_NOT_LEADER, .message = "the replica is closed"};
    ASSERT(broker->hosted_count > 0);

    hosted->is_closing = true;
    rpc_drop_deferred(hosted);
    produce_abandon(hosted);
    features_stop(hosted);
    fetch_drop(hosted, &error);
    list_offsets_drop(hosted, &error);
    replica_stop(hosted->replica);
    if (hosted->pin_count > 0 || !replica_is_idle(hosted->replica)) {
        return PYR_ERR_BUSY;
    }
    features_close(hosted);
    validator_release(hosted);
    reassignment_cancel(hosted);
    salvage_free(hosted);
    in_sync_close(hosted);
    replica_close(hosted->replica);
    heartbeat_remove_partition(hosted);
    shard_partition_release(hosted->partition);
    if (hosted->is_metadata) {
        broker->upcalls->forget_metadata_log(broker);
    }
    hosted_remove(hosted);
    list_offsets_close(hosted);
    io_free(broker->io, hosted);
    return PYR_OK;
}

bool hosted_poll(struct hosted_partition *hosted)
{
    tasks_poll_partition(hosted);
    rpc_retry_deferred(hosted);
    bool has_appends = produce_poll(hosted);
    bool has_fetches = fetch_poll(hosted);
    bool has_lookups = list_offsets_poll(hosted);
    bool has_work = features_poll(hosted);
    int32_t leader = hosted_leader(hosted).value;
    if (leader != hosted->last_leader) {
        hosted->last_leader = leader;
        hosted->leader_ns = hosted->broker->now_ns;
    }
    bool has_reported = in_sync_report(hosted);
    return has_appends || has_fetches || has_lookups || has_work || hosted->deferred.first ||
           !has_reported;
}
