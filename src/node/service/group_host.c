/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/group_host.h"

#include <string.h>

#include "group/group_limits.h"
#include "node/service/backlog.h"

/* Maximum bytes of the `__offsets` log applied per step. That is a few thousand committed consumer
 * offsets, and takes 1 to 2 ms. */
#define READ_BYTES_MAX ((size_t)128 << 10)

#define NOT_COORDINATOR "this node is not the group's coordinator"

/* -- Applying the log -- */

static void apply_offsets(void *ctx, struct bytes batches)
{
    struct groups *groups = ctx;
    if (groups->has_failed) { /* An earlier read of this step has failed. */
        return;
    }
    struct broker_shard *broker = groups->hosted->broker;
    bool is_cached = groups->applier.internal_count < 0;
    if (is_cached && groups->applied_turn == broker->turns && backlog_slice_is_over(broker)) {
        hosted_wake(groups->hosted);
        return;
    }
    groups->applied_turn = broker->turns;
    struct pyr_error error;
    if (offsets_apply(groups->offsets, batches, &error) != PYR_OK) {
        groups->has_failed = true;
        broker_log(groups->hosted->broker, "groups_unreadable", "%s", error.message);
    }
}

static int64_t applied_end(void *ctx)
{
    const struct groups *groups = ctx;

    return offsets_end(groups->offsets);
}

/* Clear the table of committed offsets, so that it is rebuilt from the log starting at @offset.
 * Only a replica that is behind in applying the log needs this, so never an active coordinator. */
static void reset_offsets(void *ctx, int64_t offset)
{
    struct groups *groups = ctx;

    offsets_reset(groups->offsets, offset);
}

enum pyr_err groups_open(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    static const char prefix[] = OFFSETS_TOPIC "-";
    struct broker_shard *broker = hosted->broker;
    ASSERT(!hosted->groups);

    if (!hosted->is_internal || strncmp(hosted->name, prefix, sizeof prefix - 1) != 0) {
        return PYR_OK;
    }
    struct groups *groups = io_alloc(broker->io, sizeof *groups, _Alignof(struct groups));
    if (!groups) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory creating the group coordinator");
    }
    groups->hosted = hosted;
    groups->applier = (struct applier){.hosted = hosted,
                                       .error_event = "groups_unreadable",
                                       .bytes_max = READ_BYTES_MAX,
                                       .ctx = groups,
                                       .end = applied_end,
                                       .apply = apply_offsets,
                                       .reset = reset_offsets};
    enum pyr_err err =
        offsets_create(broker->io, prng_next(&broker->prng), &groups->offsets, reterr);
    if (err == PYR_OK) {
        err =
            coordinator_create(broker->io, prng_next(&broker->prng), &groups->coordinator, reterr);
    }
    if (err != PYR_OK) {
        groups_close(groups);
        return err;
    }
    hosted->groups = groups;
    groups->due_ns = UINT64_MAX;
    groups->waiting_ns = UINT64_MAX;
    groups->next = broker->groups;
    broker->groups = groups;
    return PYR_OK;
}

void groups_close(struct groups *groups)
{
    if (!groups) {
        return;
    }
    struct groups **place = &groups->hosted->broker->groups;
    ASSERT(!groups->queued.first && !groups->waiting.first && !groups->committing.first);
    while (*place && *place != groups) {
        place = &(*place)->next;
    }
    if (*place) { /* @groups is not in the shard's list if opening it failed. */
        *place = groups->next;
    }
    coordinator_destroy(groups->coordinator);
    offsets_destroy(groups->offsets);
    io_free(groups->hosted->broker->io, groups);
}

/* -- Timers -- */

static void schedule_poll(struct groups *groups, uint64_t due_ns)
{
    struct broker_shard *broker = groups->hosted->broker;

    groups->due_ns = MIN(due_ns, groups->due_ns);
    broker->groups_ns = MIN(due_ns, broker->groups_ns);
}

void groups_wake(struct broker_shard *broker)
{
    if (broker->groups_ns > broker->now_ns) {
        return;
    }
    broker->groups_ns = UINT64_MAX;
    for (struct groups *groups = broker->groups; groups; groups = groups->next) {
        ASSERT(groups->hosted->groups == groups);
        if (groups->due_ns <= broker->now_ns) {
            groups->due_ns = UINT64_MAX;
            hosted_wake(groups->hosted);
        } else {
            schedule_poll(groups, groups->due_ns);
        }
    }
}

/* -- Leadership -- */

static void stop_coordinating(struct groups *groups, enum status status, const char *message)
{
    struct hosted_partition *hosted = groups->hosted;

    coordinator_clear(groups->coordinator);
    groups->save_count = 0;
    groups->unsaved = NULL;
    groups->epoch = 0;
    groups->since_ns = 0;
    groups->pause_ns = 0;
    groups->growth_end = 0;
    groups->is_loaded = false;
    groups->load_cursor_bytes = 0;
    queue_fail_all(hosted->broker, &groups->waiting, status, message, hosted_leader(hosted));
}

void groups_drop(struct groups *groups, enum status status, const char *message)
{
    if (!groups) {
        return;
    }
    struct broker_shard *broker = groups->hosted->broker;
    stop_coordinating(groups, status, message);
    queue_fail_all(broker, &groups->queued, status, message, (struct node_id){0});
    queue_fail_all(broker, &groups->committing, STATUS_TIMEOUT,
                   "the replica was closed; the write may still commit", (struct node_id){0});
}

/* Return whether everything committed before @since_ns has been applied. */
static bool is_caught_up(const struct groups *groups, uint64_t since_ns)
{
    const struct hosted_partition *hosted = groups->hosted;

    bool is_new =
        replica_lease_holds(hosted->replica) || replica_barrier_holds(hosted->replica, since_ns);
    return is_new && offsets_end(groups->offsets) >= replica_status(hosted->replica).committed;
}

/* Load groups into a new coordinator for one time slice. Return whether all are loaded. */
static bool load_groups(struct groups *groups)
{
    enum { GROUPS_PER_CHECK = 64 };

    struct bytes name = {groups->load_cursor, groups->load_cursor_bytes};

    for (uint32_t count = 1; offsets_group_next(groups->offsets, &name); count++) {
        if (offsets_has_members(groups->offsets, name)) {
            group_load(groups, name, offsets_owner(groups->offsets, name));
        }
        if (count % GROUPS_PER_CHECK == 0 && backlog_slice_is_over(groups->hosted->broker)) {
            memcpy(groups->load_cursor, name.data, name.count);
            groups->load_cursor_bytes = name.count;
            return false;
        }
    }
    return true;
}

/* Start or stop the coordinator as leadership changes. Return whether it is running. */
static bool poll_leadership(struct groups *groups)
{
    struct hosted_partition *hosted = groups->hosted;
    int32_t epoch = 0;
    bool is_leading = replica_leads(hosted->replica, &epoch);
    ASSERT(!is_leading || epoch > 0);

    if (groups->epoch != 0 && (!is_leading || epoch != groups->epoch)) {
        stop_coordinating(groups, STATUS_NOT_LEADER, NOT_COORDINATOR);
    }
    if (!is_leading) {
        groups->since_ns = 0;
        queue_fail_all(hosted->broker, &groups->queued, STATUS_NOT_LEADER, NOT_COORDINATOR,
                       hosted_leader(hosted));
        return false;
    }
    if (groups->epoch == 0) {
        groups->since_ns = groups->since_ns ? groups->since_ns : hosted->broker->now_ns;
        if (is_caught_up(groups, groups->since_ns)) {
            ASSERT(coordinator_group_count(groups->coordinator) == 0);
            size_t bytes_max = shard_batch_bytes_max(hosted->broker->shard);
            coordinator_limit_records(groups->coordinator,
                                      bytes_max - GROUP_NAME_BYTES_MAX - OFFSETS_BATCH_HEAD_BYTES);
            groups->epoch = epoch;
            groups->expiry_ns = hosted->broker->now_ns + GROUP_EXPIRY_CHECK_NS;
        }
    }
    if (groups->epoch != 0 && !groups->is_loaded) {
        groups->is_loaded = load_groups(groups);
    }
    return groups->is_loaded;
}

/* -- Writing -- */

/* Append the state of @group to the `__offsets` log. Return false if the caller must retry. */
static bool group_write(struct groups *groups, const struct group *group, struct group_save *save)
{
    const struct hosted_partition *hosted = groups->hosted;
    struct io *io = hosted->broker->io;
    size_t bytes = group_record_bytes(group);
    size_t space = bytes + GROUP_NAME_BYTES_MAX + OFFSETS_BATCH_HEAD_BYTES;
    uint8_t *memory = io_alloc_raw(io, bytes + space, 1);
    if (!memory) {
        return false;
    }
    group_record_put(group, memory);
    struct offsets_batch batch;
    struct pyr_error error;
    const struct group_commit commit = {.group = group_name(group),
                                        .now_ms = partition_now_ms(hosted->partition),
                                        .owner = group_get_description(group).owner};
    enum pyr_err err =
        offsets_store_members(&commit, (struct bytes){memory, bytes},
                              (struct bytes_mut){memory + bytes, space}, &batch, &error);
    ASSERT(err == PYR_OK); /* Cannot fail: the buffer was sized for the record. */
    err = hosted_append(groups->hosted, batch.batch, batch.expected_end, &save->response, &error);
    io_free(io, memory);
    return err == PYR_OK;
}

/* Append the membership of changed consumer groups to the log, up to GROUP_SAVES_MAX at a time. */
static void start_saves(struct groups *groups)
{
    while (groups->save_count < GROUP_SAVES_MAX) {
        if (!groups->unsaved) {
            groups->unsaved = coordinator_next_unsaved(groups->coordinator);
        }
        struct group_save *save = &groups->saves[groups->save_count];
        *save = (struct group_save){.group = groups->unsaved};
        if (!save->group || !group_write(groups, save->group, save)) {
            return;
        }
        groups->unsaved = NULL;
        groups->save_count++;
    }
}

/* Tell the coordinator which writes of group state are now committed and applied. */
static void complete_saves(struct groups *groups)
{
    struct hosted_partition *hosted = groups->hosted;
    uint32_t kept = 0;

    for (uint32_t index = 0; index < groups->save_count; index++) {
        const struct group_save save = groups->saves[index];
        bool is_done =
            replica_response_status(hosted->replica, &save.response) == COMMIT_STATUS_COMMITTED &&
            offsets_end(groups->offsets) >= save.response.proposal.offset_end;
        if (is_done) {
            coordinator_saved(groups->coordinator, save.group, hosted->broker->now_ns);
        } else {
            groups->saves[kept++] = save;
        }
    }
    groups->save_count = kept;
}

/* Return whether a member is joining the group @name. Such a group must not expire. */
static bool group_is_joining(const struct groups *groups, struct bytes name)
{
    const struct group *group = coordinator_find(groups->coordinator, name);

    return group && group_get_description(group).state == GROUP_STATE_PREPARING_REBALANCE;
}

/* Handle the result @err of an append that expires an idle group. The append fails if the log has
 * grown since the group was found idle. A steady stream of offset commits could make it fail
 * forever, so commits are paused briefly after a failure. */
static void on_expiry_result(struct groups *groups, enum pyr_err err)
{
    uint64_t now_ns = groups->hosted->broker->now_ns;

    if (err == PYR_OK) {
        groups->pause_ns = 0;
        /* Check again soon: more groups may have expired. */
        groups->expiry_ns = now_ns + GROUP_POLL_NS;
    } else if (groups->pause_ns == 0) {
        groups->pause_ns = now_ns + GROUP_DRAIN_NS;
        groups->expiry_ns = now_ns;
    } else if (groups->pause_ns > now_ns) {
        groups->expiry_ns = now_ns;
    } else {
        /* Offset commits were paused to expire a group, but those in flight did not finish in time.
         * Resume them, and retry at the next expiry check. */
        groups->pause_ns = 0;
    }
}

/* Check the consumer group that has gone longest without a commit. If that is longer than
 * GROUP_IDLE_MS, delete the group, or restart its idle timer if it still has members. */
static void expire_idle_group(struct groups *groups)
{
    const struct hosted_partition *hosted = groups->hosted;
    struct io *io = hosted->broker->io;
    uint64_t now_ns = hosted->broker->now_ns;
    if (groups->expiry_ns > now_ns) {
        return;
    }
    groups->expiry_ns = now_ns + GROUP_EXPIRY_CHECK_NS;
    uint8_t *memory = io_alloc_raw(io, OFFSETS_BATCH_BYTES_MAX, 1);
    if (!memory) {
        return;
    }
    struct offsets_batch batch = {0};
    struct replica_response response;
    enum pyr_err err =
        offsets_expire(groups->offsets, partition_now_ms(hosted->partition), GROUP_IDLE_MS,
                       (struct bytes_mut){memory, OFFSETS_BATCH_BYTES_MAX}, &batch, NULL);
    bool is_idle = err == PYR_OK && batch.batch.count > 0 && !group_is_joining(groups, batch.group);
    if (is_idle) {
        err = hosted_append(groups->hosted, batch.batch, batch.expected_end, &response, NULL);
        on_expiry_result(groups, err);
    } else {
        groups->pause_ns = 0;
    }
    io_free(io, memory);
}

/* -- Requests -- */

void groups_wait(struct groups *groups, struct group_op *op)
{
    uint64_t due_ns = op->op.deadline_ns;
    ASSERT(op->wait.result == GROUP_PENDING);

    queue_push(&groups->waiting, &op->op);
    groups->waiting_ns = MIN(due_ns, groups->waiting_ns);
}

void group_cancel(struct hosted_partition *hosted, struct op *op)
{
    if (hosted->groups && op->queue == &hosted->groups->waiting) {
        op->deadline_ns = 0;
        hosted->groups->waiting_ns = 0;
        hosted_wake(hosted);
    }
}

/* Respond to parked requests that have a result or have timed out. */
static void poll_waiting(struct groups *groups)
{
    uint64_t now_ns = groups->hosted->broker->now_ns;
    struct op_queue queue = groups->waiting;
    bool has_news = coordinator_has_completions(groups->coordinator);

    if (!has_news && groups->waiting_ns > now_ns) {
        return;
    }
    groups->waiting = (struct op_queue){0};
    groups->waiting_ns = UINT64_MAX;
    while (queue.first) {
        struct group_op *op = (struct group_op *)queue_pop(&queue);
        struct group_wait *wait = &op->wait;
        if (wait->result == GROUP_PENDING && op->op.deadline_ns > now_ns) {
            groups_wait(groups, op);
            continue;
        }
        if (wait->result == GROUP_PENDING) {
            coordinator_cancel_wait(groups->coordinator, wait, now_ns);
        }
        group_respond(groups, op);
    }
}

/* Process queued requests in order, keeping those that must wait. An offset commit never overtakes
 * a waiting group deletion, because the deletion could starve. Nor does it overtake an older
 * commit, because the older offsets would then overwrite the newer ones. */
static void process_queued(struct groups *groups, bool is_ready)
{
    struct broker_shard *broker = groups->hosted->broker;
    struct op_queue queue = groups->queued;
    bool is_paused = groups->pause_ns > broker->now_ns;
    groups->queued = (struct op_queue){0};

    while (queue.first) {
        struct group_op *op = (struct group_op *)queue_pop(&queue);
        bool may_take = is_ready && !(is_paused && op->op.kind == OP_OFFSETS_COMMIT);
        bool is_taken =
            may_take && is_caught_up(groups, op->op.since_ns) && group_process(groups, op);
        if (is_taken) {
            is_ready = !backlog_slice_is_over(broker);
            continue;
        }
        is_paused = is_paused || op->op.kind == OP_GROUP_DELETE || op->op.kind == OP_OFFSETS_COMMIT;
        if (op->op.deadline_ns > broker->now_ns) {
            queue_push(&groups->queued, &op->op);
            continue;
        }
        op_fail_as(broker, &op->op, STATUS_BUSY, "the group's coordinator is not ready");
    }
}

static void respond_to_committed(struct groups *groups)
{
    struct hosted_partition *hosted = groups->hosted;

    while (groups->committing.first) {
        struct group_op *op = (struct group_op *)groups->committing.first;
        enum replica_commit_status fate = replica_response_status(hosted->replica, &op->response);
        bool is_over = hosted_deadline_ns(hosted, &op->op) <= hosted->broker->now_ns;
        if (fate == COMMIT_STATUS_PENDING && !is_over) {
            return;
        }
        (void)queue_pop(&groups->committing);
        if (fate == COMMIT_STATUS_COMMITTED) {
            group_respond(groups, op);
            continue;
        }
        op->op.leader = hosted_leader(hosted);
        if (fate == COMMIT_STATUS_LOST) {
            op_fail_as(hosted->broker, &op->op, STATUS_NOT_LEADER, NOT_COORDINATOR);
        } else {
            op_fail_as(hosted->broker, &op->op, STATUS_TIMEOUT,
                       "timed out waiting for the commit; the write may still succeed");
        }
    }
}

bool groups_poll(struct groups *groups)
{
    struct hosted_partition *hosted = groups->hosted;

    if (!groups->has_failed) {
        applier_step(&groups->applier);
    }
    if (groups->has_failed) {
        groups_drop(groups, status_of(PYR_ERR_FAILED),
                    "cannot read the consumer groups stored on this node");
        return false;
    }
    bool is_ready = poll_leadership(groups);
    if (is_ready) {
        complete_saves(groups);
        poll_waiting(groups); /* Respond before later requests change the group. */
    }
    process_queued(groups, is_ready);
    if (is_ready) {
        schedule_poll(groups, coordinator_step(groups->coordinator, hosted->broker->now_ns));
        poll_waiting(groups); /* Respond to members that the step evicted. */
        if (groups->pause_ns <= hosted->broker->now_ns) {
            start_saves(groups);
        }
        expire_idle_group(groups);
        schedule_poll(groups, groups->waiting_ns);
        /* Set a timer for the next check for expired groups. While offset commits are paused, this
         * function is called on every event loop iteration anyway, so no timer is needed. */
        if (groups->pause_ns == 0) {
            schedule_poll(groups, groups->expiry_ns);
        }
    }
    respond_to_committed(groups);
    bool is_beginning = !is_ready && groups->since_ns != 0;
    return is_beginning || groups->queued.first || groups->committing.first ||
           groups->save_count > 0 || groups->unsaved || groups->pause_ns != 0;
}
