/* SPDX-License-Identifier: Apache-2.0 */
#include "node/replica/replica_manager.h"

#include <string.h>

#include "node/peer/leaders.h"
#include "node/replica/leadership.h"
#include "node/replica/lifecycle.h"
#include "node/replica/reassignment.h"
#include "node/shard/metadata_view.h"
#include "node/shard/shard_msg.h"
#include "partition/cleanup/trash.h"

enum {
    /* Maximum number of replicas to start or stop in one event loop iteration. One WAL write can
     * record the creation of this many logs. */
    OPS_PER_STEP = 64,
    /* Limit on the attempts to start a replica that may return PYR_ERR_BUSY in one event loop
     * iteration. Attempts to stop a replica have a separate limit of the same size. */
    BUSY_OPS_PER_STEP = 8,
    END_TURNS_MAX = 100000,
    /* A periodic scan looks for local logs that were deleted or reassigned. A log that has a leader
     * is checked only once in this many scans. */
    STRAY_ROUNDS = 4,
};

/* Time that one event loop iteration may spend starting and stopping replicas. */
#define STEP_BUDGET_NS UINT64_C(5000000)

#define RETRY_NS       UINT64_C(5000000000)
#define STOP_NS        UINT64_C(5000000000)
#define STRAYS_NS      UINT64_C(10000000000)
#define STRAYS_WAIT_NS UINT64_C(100000000)
/* A periodic scan finds the local logs that are no longer needed. It runs this much earlier than
 * scheduled if disk space is low and deleted logs still take up space. */
#define STRAYS_EARLY_NS UINT64_C(9000000000)

/* After a restart, shard 0 tells each shard which replicas to start. A shard considers its loading
 * finished if no such message arrives for this long. */
#define LOADING_PAUSE_NS_MAX UINT64_C(1000000000)

/* -- Starting and stopping replicas -- */

/* Close the replica of the log @id, if it has one, and move the log to the trash. */
static enum pyr_err delete_log(struct broker_shard *broker,
                               const struct log_id *id,
                               const char *name,
                               struct pyr_error *reterr)
{
    struct hosted_partition *hosted = hosted_find(broker, id);
    if (hosted && hosted_close(hosted) != PYR_OK) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' still has reads in progress", name);
    }
    return shard_partition_delete(broker->shard, name, reterr);
}

/* Prepare to open the log that @msg identifies by name and id. Delete any log with the same name
 * but a different id. If the log that @msg identifies was deleted and is still in the trash,
 * restore it. */
static enum pyr_err clear_name_conflict(struct broker_shard *broker,
                                        const struct shard_msg *msg,
                                        struct pyr_error *reterr)
{
    const struct partition *partition = shard_partition_find(broker->shard, msg->name);
    if (partition && log_id_equal(&partition->id, &msg->log)) {
        return PYR_OK;
    }
    if (partition) { /* A log of the same name is left over from a deleted topic. */
        TRY(delete_log(broker, &partition->id, msg->name, reterr));
    }
    enum pyr_err err = shard_partition_restore(broker->shard, msg->name, &msg->log, reterr);
    if (err == PYR_ERR_NOT_FOUND && deleted_has(broker->shard, &msg->log)) {
        /* A deleted replica of this log is still on disk, but cannot be restored. Remove its
         * directory first: while that exists, crash recovery treats the log as deleted and would
         * ignore the new replica's data too. */
        shard_deleted_expire(broker->shard, &msg->log, UINT32_MAX);
        shard_hurry(broker->shard);
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' is being removed", msg->name);
    }
    return err == PYR_ERR_NOT_FOUND ? PYR_OK : err;
}

static enum pyr_err finish_creation(struct shard_msg *msg, struct pyr_error *reterr)
{
    struct log_load *creation = msg->creation;
    msg->creation = nullptr;
    return shard_create_log_finish(creation, reterr);
}

/* Ensure that the log exists. Returns PYR_ERR_BUSY while its creation is queued or running. */
static enum pyr_err ensure_log(struct broker_shard *broker,
                               struct shard_msg *msg,
                               struct pyr_error *reterr)
{
    if (msg->creation && shard_create_log_is_done(msg->creation)) {
        return finish_creation(msg, reterr);
    }
    if (msg->creation) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' is being created", msg->name);
    }
    TRY(clear_name_conflict(broker, msg, reterr));
    if (shard_partition_find(broker->shard, msg->name)) {
        return PYR_OK;
    }
    TRY(shard_create_log_start(broker->shard, msg->name, &msg->options, &msg->creation, reterr));
    return err_set(reterr, PYR_ERR_BUSY, "log '%s' is being created", msg->name);
}

/* Remove the deleted replica of the log in @msg, if its assignment epoch is at most @epoch_max. A
 * replica from before the partition was recreated or salvaged may have the only copy of some
 * records, and goes to quarantine instead. */
static void discard_old_replica(struct broker_shard *broker,
                                const struct shard_msg *msg,
                                uint32_t epoch_max)
{
    uint32_t created = assignment_epoch_of_creation(msg->options.assignment_epoch);

    if (created > 0 && shard_deleted_quarantine(broker->shard, &msg->log, created - 1)) {
        broker_log_warning(broker, "quarantined",
                           "log '%s' was recreated after the loss of all its replicas, so this "
                           "node's replica is outdated; any records in it are moved to quarantine/",
                           msg->name);
    }
    if (msg->salvage.state.phase != SALVAGE_NONE &&
        shard_deleted_quarantine(broker->shard, &msg->log, epoch_max)) {
        broker_log_warning(broker, "quarantined",
                           "log '%s' is giving up damaged records on its leader; this node's "
                           "replica is moved to quarantine/, and then copied from the leader again",
                           msg->name);
    }
    shard_deleted_expire(broker->shard, &msg->log, epoch_max);
}

/* Before starting the replica that @msg describes, remove any local replica left from an earlier
 * assignment. Sets *@ret_is_due to false if the replica must not be started: @msg is outdated, or
 * this node's metadata has not caught up yet. */
static enum pyr_err prepare_assignment(struct broker_shard *broker,
                                       struct shard_msg *msg,
                                       bool *ret_is_due,
                                       struct pyr_error *reterr)
{
    const struct partition *partition = shard_partition_find(broker->shard, msg->name);
    bool is_there = partition && log_id_equal(&partition->id, &msg->log);

    if (is_there && salvage_spares_replica(&msg->salvage, partition)) {
        msg->options.assignment_epoch =
            MIN(msg->options.assignment_epoch, partition->assignment_epoch);
    }
    bool has_same_epoch = is_there && partition->assignment_epoch == msg->options.assignment_epoch;
    bool is_outdated = is_there && partition->assignment_epoch > msg->options.assignment_epoch;
    *ret_is_due = !is_outdated && (msg->creation || msg->is_current || has_same_epoch); /* OFC-3 */
    if (!*ret_is_due || msg->creation) {
        return PYR_OK;
    }
    if (is_there && partition->assignment_epoch < msg->options.assignment_epoch) {
        TRY(delete_log(broker, &msg->log, msg->name, reterr));
        discard_old_replica(broker, msg, msg->options.assignment_epoch - 1);
        return err_set(reterr, PYR_ERR_BUSY, "removing the previous replica of log '%s'",
                       msg->name);
    }
    return PYR_OK;
}

static enum pyr_err start_replica(struct broker_shard *broker,
                                  struct shard_msg *msg,
                                  struct pyr_error *reterr)
{
    bool is_due = true;
    TRY(prepare_assignment(broker, msg, &is_due, reterr));
    if (!is_due) {
        return PYR_OK;
    }
    struct hosted_partition *hosted = hosted_find(broker, &msg->log);
    if (hosted) {
        partition_update_options(hosted->partition, &msg->options);
    } else {
        TRY(ensure_log(broker, msg, reterr));
        const struct partition *partition = shard_partition_find(broker->shard, msg->name);
        if (partition->assignment_epoch != msg->options.assignment_epoch) {
            return err_set(reterr, PYR_ERR_BUSY,
                           "log '%s' was restored, but dates from another assignment of the "
                           "partition to this node",
                           msg->name);
        }
        TRY(hosted_open(broker, msg->name, &msg->options, &msg->config, &msg->opening, reterr));
        hosted = msg->opening;
        msg->opening = nullptr;
    }
    if (msg->round_floor > 0) {
        replica_set_epoch_floor(hosted->replica, epoch_of(msg->round_floor, hosted->self.node));
    }
    hosted->limits = msg->limits;
    replica_set_copy_rates(hosted->replica, &msg->copy_rates);
    hosted->is_closing = false;
    const struct start_replica_msg *start = (const struct start_replica_msg *)msg;
    TRY(features_configure(hosted, &start->topic, start->number, reterr));
    if (msg->is_current) {
        TRY(salvage_set_target(hosted, &msg->salvage, reterr));
        hosted->is_confirmed = true; /* NOD-7 */
        hosted->is_configured = true;
        hosted_wake(hosted);
    }
    if (msg->has_target) {
        reassignment_set_target(hosted, &msg->wanted, msg->move);
    }
    return PYR_OK;
}

static enum pyr_err stop_replica(struct broker_shard *broker,
                                 const struct shard_msg *msg,
                                 struct pyr_error *reterr)
{
    const struct partition *partition = shard_partition_find(broker->shard, msg->name);
    bool is_there = partition && log_id_equal(&partition->id, &msg->log);
    if (msg->has_moved && is_there && partition->assignment_epoch > msg->options.assignment_epoch) {
        return PYR_OK; /* The partition has since been assigned to this node again. */
    }
    if (is_there) {
        TRY(delete_log(broker, &msg->log, msg->name, reterr));
    }
    if (is_there && msg->has_moved) {
        broker_log(broker, "replica_left",
                   "log '%s' was reassigned to other nodes; deleting the local replica", msg->name);
    }
    if (msg->is_gone) {
        discard_old_replica(broker, msg,
                            msg->has_moved ? msg->options.assignment_epoch : UINT32_MAX);
    }
    return PYR_OK;
}

/* Return whether an operation on the same log id or name is queued between @first and @msg. */
static bool op_is_blocked(const struct shard_msg *first, const struct shard_msg *msg)
{
    while (first != msg) {
        if (log_id_equal(&first->log, &msg->log) || strcmp(first->name, msg->name) == 0) {
            return true;
        }
        first = first->next;
    }
    return false;
}

/* Start or stop a replica as @msg requests, unless an earlier request must run first. Returns
 * PYR_ERR_BUSY if @msg must stay queued for a retry. That includes disk and memory errors: without
 * a retry, a replica that failed to start would be missing until the node restarts. */
static enum pyr_err try_op(struct broker_shard *broker, struct shard_msg *msg)
{
    struct pyr_error error = {0};

    if (op_is_blocked(broker->replicas.first, msg)) {
        return PYR_ERR_BUSY;
    }
    enum pyr_err err = PYR_OK;
    if (msg->kind == SHARD_MSG_START_REPLICA) {
        err = start_replica(broker, msg, &error);
    } else {
        err = stop_replica(broker, msg, &error);
    }
    if (err != PYR_OK && err != PYR_ERR_BUSY && msg->retry_ns == 0) {
        broker_log_failure(broker, "replica_failed", "%s", error.message);
    }
    if (err != PYR_ERR_BUSY && msg->retry_ns != 0) {
        health_on_job(broker, nullptr, "opening or closing a replica",
                      err == PYR_OK ? nullptr : error.message);
    }
    if (err == PYR_ERR_DISK_FULL || err_is_shortage(err) || err == PYR_ERR_IO ||
        err == PYR_ERR_CORRUPT) {
        msg->retry_ns = broker->now_ns + RETRY_NS;
        return PYR_ERR_BUSY;
    }
    return err;
}

/* The work that one call of run_ops() has done on the queued requests to start or stop replicas. */
struct op_tally {
    int done; /* Requests that have finished, or that are continuing in a background job. */
    /* Requests to start a replica that must be retried. This excludes those that are continuing in
     * a background job. */
    int busy_starts;
    int busy_stops; /* Stops that were tried and must be retried. */
    /* Memory that the replicas which are being opened need for reading their logs. */
    uint64_t read_bytes;
};

/* Count the request @msg, which has not finished and stays in the queue, in @tally. */
static void tally_unfinished_op(struct op_tally *tally, const struct shard_msg *msg, bool was_tried)
{
    bool is_start = msg->kind == SHARD_MSG_START_REPLICA;
    bool has_job = msg->creation || msg->opening;

    if (msg->opening) {
        tally->read_bytes += replica_open_read_bytes(msg->opening->opening);
    }
    if (has_job) {
        tally->done++;
    }
    if (was_tried && is_start && !has_job) {
        tally->busy_starts++;
    }
    if (was_tried && !is_start) {
        tally->busy_stops++;
    }
}

/* Run the queued requests to start or stop replicas, in order. Deleting a large topic takes a long
 * time, so once BUSY_OPS_PER_STEP stops have returned PYR_ERR_BUSY, skip the other stops and
 * continue with the starts behind them. A replica reads its log while it opens, so the memory
 * budget limits how many open at once. */
static void run_ops(struct broker_shard *broker)
{
    struct shard_msg **place = &broker->replicas.first;
    struct shard_msg *before = nullptr;
    uint64_t end_ns = io_now_mono_ns(broker->io) + STEP_BUDGET_NS;
    uint64_t read_bytes_max =
        budget_fraction(broker->io, FRACTION_BATCH) / broker->node->dir->shards;
    struct op_tally tally = {0};
    while (*place && tally.done < OPS_PER_STEP && tally.busy_starts < BUSY_OPS_PER_STEP) {
        if (tally.read_bytes >= read_bytes_max) {
            return;
        }
        struct shard_msg *msg = *place;
        bool is_start = msg->kind == SHARD_MSG_START_REPLICA;
        bool is_skipped = !is_start && tally.busy_stops == BUSY_OPS_PER_STEP;
        bool must_stop =
            is_skipped ? broker->replicas.start_count == 0 : io_now_mono_ns(broker->io) >= end_ns;
        if (must_stop) {
            return;
        }
        bool is_due = !is_skipped && msg->retry_ns <= broker->now_ns;
        if (!is_due || try_op(broker, msg) == PYR_ERR_BUSY) {
            tally_unfinished_op(&tally, msg, is_due);
            place = &msg->next;
            before = msg;
            continue;
        }
        tally.done++;
        if (is_start) {
            broker->replicas.start_count--;
        }
        *place = msg->next;
        if (!msg->next) {
            broker->replicas.last = before;
        }
        shard_msg_free(broker, msg);
    }
}

/* Return whether the current periodic scan should check that @partition has not been deleted or
 * reassigned, by asking shard 0, which holds the cluster metadata. A log with no open replica or no
 * leader is checked in every scan. Any other log is checked once every STRAY_ROUNDS scans,
 * staggered by log id to spread the load. */
static bool should_check_stray(const struct broker_shard *broker, const struct partition *partition)
{
    const uint8_t *id = partition->id.value;
    const struct hosted_partition *hosted = hosted_find(broker, &partition->id);
    return !hosted || hosted_leader(hosted).value == 0 ||
           (id[0] + id[LOG_ID_BYTES - 1] + broker->replicas.stray_round) % STRAY_ROUNDS == 0;
}

/* Ask shard 0 whether log @id still belongs here. Return false if the message could not be
 * posted. */
static bool send_stray_check(struct broker_shard *broker, const struct log_id *id, const char *name)
{
    struct shard_msg msg = {.kind = SHARD_MSG_CHECK_STRAY, .log = *id, .from = broker->index};
    string_copy(bytes_of_text(name), msg.name, sizeof msg.name);
    return shard_msg_send(broker, &msg);
}

/* Periodically ask shard 0, which holds the cluster metadata, whether each local log was deleted or
 * reassigned. If shard 0's message queue is full, continue from the same log a little later. */
static void strays_step(struct broker_shard *broker)
{
    uint32_t index = 0;
    bool has_space = true;
    bool is_urgent = broker->replicas.stray_at == 0 && shard_deleted_first(broker->shard) &&
                     disk_space_state(broker, broker->node->self.node) != DISK_OK;

    if (broker->replicas.stray_ns > broker->now_ns + (is_urgent ? STRAYS_EARLY_NS : 0)) {
        return;
    }
    const struct partition *partition = shard_partition_first(broker->shard);
    for (; partition && has_space; partition = partition->next, index++) {
        has_space = index < broker->replicas.stray_at || !should_check_stray(broker, partition) ||
                    send_stray_check(broker, &partition->id, partition->name);
    }
    const struct deleted *deleted = shard_deleted_first(broker->shard);
    for (; deleted && has_space; deleted = deleted->next, index++) {
        has_space = deleted->is_expired || index < broker->replicas.stray_at ||
                    send_stray_check(broker, &deleted->id, deleted->name);
    }
    if (has_space) { /* The scan has covered all logs. */
        broker->replicas.stray_at = 0;
        broker->replicas.stray_round++;
        broker->replicas.stray_ns = broker->now_ns + STRAYS_NS;
    } else {
        broker->replicas.stray_at = index - 1;
        broker->replicas.stray_ns = broker->now_ns + STRAYS_WAIT_NS;
    }
}

void replica_manager_enqueue(struct broker_shard *broker, struct shard_msg *msg)
{
    ASSERT(msg->kind == SHARD_MSG_START_REPLICA || msg->kind == SHARD_MSG_STOP_REPLICA);

    msg->next = nullptr;
    if (broker->replicas.first) {
        broker->replicas.last->next = msg;
    } else {
        broker->replicas.first = msg;
    }
    broker->replicas.last = msg;
    if (msg->kind == SHARD_MSG_START_REPLICA) {
        broker->replicas.start_count++;
    }
}

/* -- Loading at startup -- */

uint32_t replica_manager_loading_count(const struct broker_shard *broker)
{
    uint32_t log_count = shard_partitions(broker->shard);

    if (broker->replicas.has_loaded || log_count < broker->hosted_count) {
        return 0;
    }
    return log_count - broker->hosted_count;
}

/* Return whether a replica waits to be started, and has not failed yet. */
static bool has_pending_start(const struct broker_shard *broker)
{
    for (const struct shard_msg *msg = broker->replicas.first; msg; msg = msg->next) {
        if (msg->kind == SHARD_MSG_START_REPLICA && msg->retry_ns == 0) {
            return true;
        }
    }
    return false;
}

/* Check whether this shard has finished opening the replicas that it had at startup. A log that was
 * deleted or cannot be opened must not keep the whole node out of service, so loading also ends
 * when shard 0 has stopped sending replicas to start. */
static void loading_step(struct broker_shard *broker)
{
    struct replica_manager *manager = &broker->replicas;

    if (replica_manager_loading_count(broker) == 0) {
        manager->has_loaded = true;
    } else if (!view_is_ready(service_metadata(broker)) || has_pending_start(broker)) {
        manager->loading_end_ns = 0;
    } else {
        if (manager->loading_end_ns == 0) {
            manager->loading_end_ns = broker->now_ns + LOADING_PAUSE_NS_MAX;
        }
        manager->has_loaded = broker->now_ns >= manager->loading_end_ns;
        broker->needs_poll = true;
    }
}

/* -- Stopping -- */

void replica_manager_stop(struct broker_shard *broker)
{
    for (struct hosted_partition *one = broker->all; one; one = one->all_next) {
        if (replica_leads(one->replica, nullptr)) {
            hosted_transfer_leadership(one);
        }
    }
}

/* Return whether this node still leads @hosted and another voter could take over. */
static bool is_transferring(const struct hosted_partition *hosted)
{
    return replica_leads(hosted->replica, nullptr) && hosted_can_hand_over(hosted);
}

/* Return whether @hosted is the metadata log and must stay open during shutdown. A stopping node
 * needs current metadata to direct its clients to other nodes (broker_stay_listed). */
static bool is_needed_for_clients(const struct hosted_partition *hosted)
{
    return hosted_is_metadata(hosted) &&
           hosted->broker->now_ns < hosted->broker->shutdown.serving_until_ns;
}

/* During shutdown, close the replicas that have no leadership to hand over, or all replicas if time
 * is up (@is_late). Return true if a replica stayed open because it has reads in progress. */
static bool close_replicas(struct broker_shard *broker, bool is_late)
{
    bool has_busy = false;
    struct hosted_partition *next = nullptr;

    for (struct hosted_partition *one = broker->all; one; one = next) {
        next = one->all_next;
        bool should_close = is_late || (!is_transferring(one) && !is_needed_for_clients(one));
        if (should_close && hosted_close(one) != PYR_OK) {
            has_busy = true;
        }
    }
    return has_busy;
}

void replica_manager_step(struct broker_shard *broker)
{
    if (broker->is_stopping) {
        bool is_overdue = broker->now_ns - broker->shutdown.since_ns > STOP_NS;
        if (close_replicas(broker, is_overdue)) {
            broker->needs_poll = true;
        }
        return;
    }
    run_ops(broker);
    loading_step(broker);
    strays_step(broker);
}

/* During shutdown, wait until the log that @msg is creating, if any, has been created. Its replica
 * is not started until the next startup. */
static void await_creation(struct broker_shard *broker, struct shard_msg *msg)
{
    while (msg->creation && !shard_create_log_is_done(msg->creation)) {
        io_loop_wait(broker->loop, io_now_mono_ns(broker->io) + BROKER_POLL_NS);
        (void)io_loop_dispatch(broker->loop);
    }
    if (msg->creation) {
        IGNORE_ERROR(finish_creation(msg, nullptr), "the node is shutting down");
    }
}

void replica_manager_close(struct broker_shard *broker)
{
    for (struct shard_msg *msg = broker->replicas.first; msg; msg = msg->next) {
        hosted_cancel_open(msg->opening);
        msg->opening = nullptr;
    }
    for (int turns = 0; broker->hosted_count > 0; turns++) {
        ASSERT(turns < END_TURNS_MAX);
        if (close_replicas(broker, true)) {
            shard_kick(broker->shard);
            io_loop_wait(broker->loop, io_now_mono_ns(broker->io) + BROKER_POLL_NS);
            (void)io_loop_dispatch(broker->loop);
            shard_step(broker->shard);
        }
    }
    while (broker->replicas.first) {
        struct shard_msg *next = broker->replicas.first->next;
        await_creation(broker, broker->replicas.first);
        shard_msg_free(broker, broker->replicas.first);
        broker->replicas.first = next;
    }
    broker->replicas.start_count = 0;
}
