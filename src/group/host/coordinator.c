/* SPDX-License-Identifier: Apache-2.0 */
#include "group/host/coordinator.h"

#include <string.h>

#include "base/time_units.h"
#include "group/group_limits.h"
#include "io/expiry_clock.h"
#include "node/service/backlog.h"
#include "node/service/settings.h"

/* -- Applying the log -- */

static enum pyr_err apply_offsets(struct coordinator_host *host,
                                  struct bytes batches,
                                  struct pyr_error *reterr)
{
    return offsets_apply(((struct groups *)host)->offsets, batches, reterr);
}

static int64_t groups_applied_end(const struct coordinator_host *host)
{
    return offsets_end(((const struct groups *)host)->offsets);
}

static void reset_offsets(struct coordinator_host *host, int64_t offset)
{
    offsets_reset(((struct groups *)host)->offsets, offset);
}

static enum pyr_err open_groups(struct coordinator_host *host, struct pyr_error *reterr)
{
    struct groups *groups = (struct groups *)host;
    struct broker_shard *broker = host->hosted->broker;

    groups->hosted = host->hosted;
    groups->waiting_ns = UINT64_MAX;
    TRY(offsets_create(broker->io, prng_next(&broker->prng), &groups->offsets, reterr));
    uint64_t seed = prng_next(&broker->prng);
    TRY(coordinator_create(broker->io, seed, &groups->coordinator, reterr));
    groups->memberships.io = broker->io;
    kv_map_init(&groups->memberships.names, broker->io, seed, UINT64_MAX);
    return PYR_OK;
}

static void close_groups(struct coordinator_host *host)
{
    struct groups *groups = (struct groups *)host;
    ASSERT(!groups->waiting.first && !groups->saving.first);

    coordinator_destroy(groups->coordinator);
    offsets_destroy(groups->offsets);
}

/* -- Leadership -- */

static void resign_groups(struct coordinator_host *host, enum status status, const char *message)
{
    struct groups *groups = (struct groups *)host;
    struct hosted_partition *hosted = groups->hosted;

    memberships_clear(&groups->memberships);
    coordinator_clear(groups->coordinator);
    groups->save_count = 0;
    groups->unsaved = nullptr;
    groups->is_pausing = false;
    groups->growth_end = 0;
    groups->load_cursor_bytes = 0;
    queue_fail_all(hosted->broker, &groups->saving, status, message, hosted_leader(hosted));
    queue_fail_all(hosted->broker, &groups->waiting, status, message, hosted_leader(hosted));
}

/* Load groups into a new coordinator for one time slice. Return whether all are loaded. */
static bool load_groups(struct coordinator_host *host)
{
    enum { GROUPS_PER_CHECK = 64 };

    struct groups *groups = (struct groups *)host;
    struct broker_shard *broker = host->hosted->broker;
    struct bytes name = {groups->load_cursor, groups->load_cursor_bytes};

    ASSERT(host->state == COORDINATOR_LOADING);
    /* Nothing that an earlier coordinator was writing or waiting for has survived (CRD-1). */
    ASSERT(groups->save_count == 0 && !groups->unsaved);
    ASSERT(!groups->saving.first && !groups->waiting.first);

    if (name.count == 0) {
        groups->barrier_end = replica_status(host->hosted->replica).end;
        ASSERT(coordinator_group_count(groups->coordinator) == 0);
        size_t bytes_max = shard_batch_bytes_max(broker->shard);
        coordinator_limit_records(groups->coordinator,
                                  bytes_max - GROUP_NAME_BYTES_MAX - OFFSETS_BATCH_HEAD_BYTES);
        groups->memberships.batch_bytes_max = MIN(bytes_max, (size_t)GROUP_BYTES_MAX);
        groups->expiry_ns = broker->now_ns + GROUP_EXPIRY_CHECK_NS;
    }
    for (uint32_t count = 1; offsets_group_next(groups->offsets, &name); count++) {
        const struct group_record_head head = offsets_group_head(groups->offsets, name);
        if (head.kind == GROUP_KIND_CLASSIC && head.members > 0) {
            group_load(groups, name, offsets_owner(groups->offsets, name));
        } else if (head.members > 0 && !members_load(groups, name)) {
            return false;
        }
        memcpy(groups->load_cursor, name.data, name.count);
        groups->load_cursor_bytes = name.count;
        if (count % GROUPS_PER_CHECK == 0 && backlog_slice_is_over(broker)) {
            return false;
        }
    }
    return true;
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
    uint64_t owner = group_get_description(group).owner;
    const struct group_commit commit = {.group = group_name(group),
                                        .now_ms = partition_now_ms(hosted->partition),
                                        .owner = owner,
                                        .owner_name =
                                            budget_account_name(hosted->broker->io, owner)};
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
        groups->unsaved = nullptr;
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
    const struct membership *membership = membership_find(&groups->memberships, name);

    return group ? group_get_description(group).state == GROUP_STATE_PREPARING_REBALANCE
                 : membership && membership->is_dirty;
}

/* Handle the result @err of an append that expires an idle group. The append fails if the log has
 * grown since the group was found idle. A steady stream of offset commits could make it fail
 * forever, so commits are paused briefly after a failure. */
static void on_expiry_result(struct groups *groups, enum pyr_err err)
{
    uint64_t now_ns = groups->hosted->broker->now_ns;

    if (err == PYR_OK) {
        groups->is_pausing = false;
        /* Check again soon: more groups may have expired. */
        groups->expiry_ns = now_ns + GROUP_POLL_NS;
    } else if (!groups->is_pausing) {
        groups->is_pausing = true;
        groups->pause_ns = now_ns + GROUP_DRAIN_NS;
        groups->expiry_ns = now_ns;
    } else if (groups->pause_ns > now_ns) {
        groups->expiry_ns = now_ns;
    } else {
        /* Offset commits were paused to expire a group, but those in flight did not finish in time.
         * Resume them, and retry at the next expiry check. */
        groups->is_pausing = false;
    }
}

struct bytes_mut groups_alloc_deletion(const struct groups *groups, struct bytes name)
{
    const struct broker_shard *broker = groups->hosted->broker;
    size_t bytes = MIN(offsets_deletion_bytes(groups->offsets, name), OFFSETS_BATCH_BYTES_MAX);

    bytes = MIN(bytes, shard_batch_bytes_max(broker->shard));
    return (struct bytes_mut){io_alloc_raw(broker->io, bytes, 1), bytes};
}

int64_t groups_retention_ms(const struct groups *groups)
{
    return service_setting(groups->hosted->broker, CLUSTER_CONFIG_OFFSETS_RETENTION_MINUTES) * 60 *
           MS_PER_S;
}

int64_t groups_renewal_ms(const struct groups *groups)
{
    return groups_retention_ms(groups) / GROUP_RENEWALS_PER_RETENTION;
}

static void log_expiry(const struct groups *groups, struct bytes name)
{
    broker_log(groups->hosted->broker, "group_expired",
               "group '%.*s' loses its offsets, because it has had no members and no commits for "
               "%s (offsets.retention.minutes)",
               (int)name.count, (const char *)name.data,
               plural((uint64_t)groups_retention_ms(groups) / 60 / MS_PER_S, "minute").text);
}

/* Check the group that has gone longest without a commit. If that is longer than
 * the retention time, delete the group, or restart its idle timer if it may not expire. */
static void expire_idle_group(struct groups *groups)
{
    const struct hosted_partition *hosted = groups->hosted;
    struct io *io = hosted->broker->io;
    uint64_t now_ns = hosted->broker->now_ns;
    if (groups->expiry_ns > now_ns) {
        return;
    }
    groups->expiry_ns = now_ns + GROUP_EXPIRY_CHECK_NS;

    int64_t now_ms = partition_now_ms(hosted->partition);
    struct bytes name;
    struct bytes_mut memory = {0};
    int64_t retention_ms = groups_retention_ms(groups);
    bool has_just_started = expiry_clock_uptime_ms(io) < MIN(retention_ms, GROUP_RETURN_MS);
    int64_t idle_ms = retention_ms + groups_renewal_ms(groups); /* GRP-2 */
    if (!has_just_started && offsets_find_idle(groups->offsets, now_ms, idle_ms, &name) &&
        !group_is_joining(groups, name)) {
        memory = groups_alloc_deletion(groups, name);
    }
    struct offsets_batch batch = {0};
    struct replica_response response;
    if (memory.data &&
        offsets_expire(groups->offsets, name, now_ms, memory, &batch, nullptr) == PYR_OK) {
        enum pyr_err err =
            hosted_append(groups->hosted, batch.batch, batch.expected_end, &response, nullptr);
        groups->barrier_end = err == PYR_OK ? response.proposal.offset_end : groups->barrier_end;
        if (err == PYR_OK && offsets_may_expire(groups->offsets, name)) {
            log_expiry(groups, name);
        }
        on_expiry_result(groups, err);
    } else {
        groups->is_pausing = false;
    }
    io_free(io, memory.data);
}

/* -- Requests -- */

void groups_wait(struct groups *groups, struct group_op *op)
{
    uint64_t due_ns = op->op.deadline_ns;
    ASSERT(op->wait.result == GROUP_PENDING);
    ASSERT(coordinator_host_is_serving(&groups->host));

    queue_push(&groups->waiting, &op->op);
    groups->waiting_ns = MIN(due_ns, groups->waiting_ns);
}

void group_cancel(struct hosted_partition *hosted, struct op *op)
{
    struct groups *groups = groups_of(hosted);

    if (groups && op->queue == &groups->waiting) {
        op->deadline_ns = 0;
        groups->waiting_ns = 0;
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
        group_respond_classic(groups, op);
    }
}

static bool are_writes_paused(const struct groups *groups)
{
    return groups->is_pausing && groups->pause_ns > groups->hosted->broker->now_ns;
}

static void begin_groups_step(struct coordinator_host *host)
{
    struct groups *groups = (struct groups *)host;
    ASSERT(coordinator_host_is_serving(host));
    ASSERT(groups->save_count <= GROUP_SAVES_MAX);
    /* Both offsets are from this epoch, in which the log only grows. */
    ASSERT_SLOW(MAX(groups->barrier_end, groups->growth_end) <=
                replica_status(host->hosted->replica).end);

    complete_saves(groups);
    poll_waiting(groups); /* Respond before later requests change the group. */
    groups->holds_commits = are_writes_paused(groups);
    groups->holds_members = groups->holds_commits;
}

/* An offset commit never overtakes a waiting group deletion, because the deletion could starve. Nor
 * does it overtake an older commit, because the older offsets would then overwrite the newer
 * ones. */
static bool process_group_op(struct coordinator_host *host, struct op *op)
{
    struct groups *groups = (struct groups *)host;
    bool is_commit =
        op->kind == OP_OFFSETS_COMMIT || op->kind == OP_SHARE_RESET || op->kind == OP_SHARE_DELETE;
    bool is_held = groups->holds_commits && (is_commit || op->kind == OP_SHARE_STATE);

    if (!is_held && group_process(groups, (struct group_op *)op)) {
        return true;
    }
    groups->holds_members |= op->kind == OP_GROUP_DELETE;
    groups->holds_commits |= is_commit || op->kind == OP_GROUP_DELETE;
    return false;
}

static bool end_step(struct coordinator_host *host)
{
    struct groups *groups = (struct groups *)host;
    const struct broker_shard *broker = host->hosted->broker;

    hosted_wake_at(host->hosted, coordinator_step(groups->coordinator, broker->now_ns));
    poll_waiting(groups); /* Respond to members that the step evicted. */
    if (!are_writes_paused(groups)) {
        start_saves(groups);
    }
    bool has_work = members_step(groups);
    expire_idle_group(groups);
    config_expiry_start(groups);
    hosted_wake_at(host->hosted, groups->waiting_ns);
    /* Set a timer for the next check for expired groups. While offset commits are paused, this
     * function is called on every event loop iteration anyway, so no timer is needed. */
    if (!groups->is_pausing) {
        hosted_wake_at(host->hosted, groups->expiry_ns);
    }
    return has_work || groups->save_count > 0 || groups->unsaved || groups->is_pausing;
}

static enum replica_commit_status groups_commit_status(const struct coordinator_host *host,
                                                       const struct op *op)
{
    return replica_response_status(host->hosted->replica, &((const struct group_op *)op)->response);
}

static void respond_to_group_op(struct coordinator_host *host, struct op *op)
{
    group_respond((struct groups *)host, (struct group_op *)op);
}

const struct coordinator_kind group_coordinator = {
    .subject = "consumer groups",
    .error_event = "groups_unreadable",
    .has_markers = true,
    .not_leader = "this node is not the group's coordinator",
    .not_ready = "the group's coordinator is not ready",
    .open = open_groups,
    .close = close_groups,
    .end = groups_applied_end,
    .apply = apply_offsets,
    .reset = reset_offsets,
    .load = load_groups,
    .resign = resign_groups,
    .begin_step = begin_groups_step,
    .process = process_group_op,
    .end_step = end_step,
    .commit_status = groups_commit_status,
    .respond = respond_to_group_op,
};
