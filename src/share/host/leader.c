/* SPDX-License-Identifier: Apache-2.0 */
#include "share/host/leader.h"

#include <inttypes.h>

#include "base/time_units.h"
#include "coordinator/host.h"
#include "node/internal.h"
#include "node/service/settings.h"
#include "node/shard/metadata_view.h"
#include "partition/replica/transactions.h"

#define REOPEN_NS  (250 * NS_PER_MS) /* Between attempts to open a group that does not exist. */
#define BLOCKED_NS (5 * NS_PER_S)

#define ACK_NS           (10 * NS_PER_S) /* Long enough for a failover of the coordinator. */
#define IDLE_NS          (60 * NS_PER_S)
#define UNLOADED_IDLE_NS (2 * NS_PER_S)

#define LOADED_BYTES                                                              \
    (sizeof(struct hosted_share) + (SHARE_RUNS_FREE * sizeof(struct share_run)) + \
     KV_MAP_ENTRY_BYTES + GROUP_NAME_BYTES_MAX)

static_assert(SHARE_RUNS_BYTES_MAX <= WIRE_SHARE_RUNS_BYTES_MAX, "any state fits into a message");

/* -- Waking -- */

/* Move @share to @list, which may be NULL. */
static void move_share(struct hosted_share *share, struct list *list)
{
    if (list_is_linked(&share->poll_link)) {
        list_remove(&share->poll_link);
    }
    if (list) {
        list_push_back(list, &share->poll_link);
    }
}

static void make_share_ready(struct hosted_share *share)
{
    struct partition_shares *shares = feature_state(share->hosted, &share_feature);

    move_share(share, &shares->ready);
    hosted_wake(share->hosted);
}

void share_host_wake(struct hosted_share *share)
{
    make_share_ready(share);
    share->hosted->broker->service.needs_step = true;
}

static void on_share_timer(struct timer *timer)
{
    make_share_ready(container_of(timer, struct hosted_share, timer));
}

void share_host_wake_at(struct hosted_share *share, uint64_t due_ns)
{
    broker_wake_at(share->hosted->broker, &share->timer, due_ns);
}

/* -- Loading and saving -- */

/* Return whether @hosted leads, and its high watermark includes what earlier leaders committed. */
static bool knows_end(const struct hosted_partition *hosted)
{
    const struct replica_status status = replica_status(hosted->replica);

    return replica_leads(hosted->replica, nullptr) && status.committed > status.epoch_start &&
           hosted_start_state(hosted) != LOG_START_ATTACHING;
}

static void read_config(struct hosted_share *share)
{
    struct broker_shard *broker = share->hosted->broker;
    const struct metadata_view *view = service_metadata(broker);
    const struct group_config *config = &share->config;

    if (!view_is_ready(view) ||
        (config->lock_ms > 0 && share->config_version == view->config_version)) {
        return;
    }
    share->config = service_group_config(broker, bytes_of_text(share->group));
    share->config_version = view->config_version;
    share->state.rules =
        (struct share_rules){.lock_ns = (uint64_t)config->lock_ms * NS_PER_MS,
                             .backoff_ns = (uint64_t)config->backoff_ms * NS_PER_MS,
                             .backoff_ns_max = SHARE_BACKOFF_MS_MAX * NS_PER_MS,
                             .delivery_limit = config->delivery_limit,
                             .locks_max = config->locks_max,
                             .has_dead_letters = config->dead_letter_topic[0]};
}

/* Forget the state, and fail the acknowledgements that wait for it with @status. */
static void unload(struct hosted_share *share, enum status status)
{
    struct broker_shard *broker = share->hosted->broker;

    queue_fail_all(broker, &share->acks, status, status_text(status), hosted_leader(share->hosted));
    if (share->dead_letters) {
        task_cancel(share->dead_letters);
    }
    share_partition_clear(&share->state);
    share->is_loaded = false;
    share->opener = prng_next(&broker->prng) | 1;
}

static enum pyr_err load(struct hosted_share *share,
                         const struct wire_share_state_response *stored,
                         struct pyr_error *reterr)
{
    struct hosted_partition *hosted = share->hosted;
    int64_t end = partition_record_bounds(hosted->partition).committed.value;
    bool has_archiving = false;
    /* Acknowledgements and dead letters refer to a loaded state, and end with it. */
    ASSERT(!share->is_loaded && !share->acks.first && !share->dead_letters);

    if (!share_runs_check(stored->start, stored->runs, &has_archiving)) {
        return err_set(reterr, PYR_ERR_CORRUPT, "it is malformed; reset the group's offsets");
    }
    share->state.sequence = stored->sequence;
    share->saved_sequence = stored->sequence;
    share->state_epoch = stored->state_epoch;
    share->is_loaded = share_partition_load(&share->state, stored->start, stored->runs, end);
    if (!share->is_loaded) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory");
    }
    if (share->state.sequence != stored->sequence) {
        broker_log(hosted->broker, "share_group_rewound",
                   "the position of share group '%s' was past the end of log '%s', and was moved "
                   "back to offset %" PRId64,
                   share->group, hosted->name, end);
    }
    return PYR_OK;
}

static enum task_result fail_share(struct hosted_share *share,
                                   const char *action,
                                   const char *reason)
{
    return task_fail(&share->task, "share group '%.64s' cannot %s: %s", share->group, action,
                     reason);
}

/* Return whether the coordinator must open or store the state, or confirm its epoch. */
static bool needs_call(const struct hosted_share *share)
{
    bool has_work = share->is_loaded ? share->state.sequence > share->saved_sequence
                                     : share->fetches.first != nullptr;

    return has_work || share->wanted_ns > share->confirmed_ns;
}

static enum task_result await_work(struct task *task)
{
    const struct hosted_share *share = (struct hosted_share *)task;

    if (!needs_call(share)) {
        return TASK_WAIT;
    }
    return share->reopen_ns > task->broker->now_ns ? task_sleep(task, share->reopen_ns) : TASK_NEXT;
}

/* Apply share.auto.offset.reset. Stale metadata could lack that setting, or the dead-letter topic,
 * and either would lose records. */
static enum task_result choose_first_start(struct task *task)
{
    struct hosted_share *share = (struct hosted_share *)task;
    const struct metadata_view *view = service_metadata(task->broker);

    if (share->is_loaded) {
        return TASK_NEXT;
    }
    if (!view_is_ready(view) || !view->is_current) {
        return fail_share(share, "load its settings",
                          "this node has not caught up with the controller");
    }
    if (share->has_first_start) {
        return TASK_NEXT;
    }
    if (!knows_end(task->hosted) || view->applied_end < view->received_end) {
        return task_sleep(task, task->broker->now_ns + BROKER_POLL_NS);
    }
    read_config(share);
    int64_t reset_ms = share->config.reset_ms;
    if (reset_ms < 0) {
        const struct record_bounds bounds = hosted_bounds(task->hosted);
        share->has_first_start = true;
        share->first_start =
            reset_ms == SHARE_RESET_LATEST ? bounds.committed.value : bounds.start.value;
        return TASK_NEXT;
    }
    int64_t since_ms = io_now_wall_ms(task->broker->io) - reset_ms;
    const struct find_offset_op find = {.op = {.kind = OP_FIND_OFFSET, .timeout_ms = SHARE_CALL_MS},
                                        .query = OFFSET_AT_TIME,
                                        .timestamp_ms = MAX(since_ms, 0)};
    return task_submit(task, &find.op, sizeof find);
}

static enum task_result take_first_start(struct task *task)
{
    struct hosted_share *share = (struct hosted_share *)task;
    const struct find_offset_op *find = (const struct find_offset_op *)task_response(task);

    if (find && find->op.status != STATUS_OK) {
        return fail_share(share, "find its first offset", find->op.message);
    }
    if (find) {
        share->has_first_start = true;
        share->first_start = find->offset.value;
    }
    return TASK_NEXT;
}

/* Ask the coordinator to open or store the state. */
static enum task_result send_state(struct task *task)
{
    struct hosted_share *share = (struct hosted_share *)task;
    const struct share_partition *state = &share->state;
    const struct bytes group = bytes_of_text(share->group);
    const struct view_partition *coordinator = view_partition(
        view_topic_by_name(service_metadata(task->broker), bytes_of_text(OFFSETS_TOPIC)),
        offsets_partition(group, OFFSETS_PARTITIONS));
    ASSERT(share->is_loaded || share->has_first_start); /* SHR-3 */

    if (!coordinator) { /* No group exists yet, or this node's metadata lags. */
        share->reopen_ns = task->broker->now_ns + REOPEN_NS;
        return TASK_REPEAT;
    }
    const struct task_call call = {
        .kind = OP_SHARE_STATE,
        .log = coordinator->log,
        .timeout_ms = SHARE_CALL_MS,
        .args.share_state = {.log = coordinator->log,
                             .group = group,
                             .partition = task->hosted->id,
                             .is_open = !share->is_loaded,
                             .leader_epoch = task->epoch,
                             .opener = share->opener,
                             .state_epoch = share->state_epoch,
                             .sequence = state->sequence,
                             .start = share->is_loaded ? state->start : share->first_start,
                             .finished = (uint32_t)MIN(state->finished_count, UINT32_MAX),
                             .runs = share_partition_encode(state, task->broker->rows)}};
    share->call_ns = task->broker->now_ns;
    return task_call(task, &call);
}

static enum task_result on_opened(struct hosted_share *share, const struct message_op *response)
{
    enum status status = response->op.status;
    struct pyr_error error;

    /* After a timeout, the coordinator may have stored that start, so the retry must repeat it. */
    share->has_first_start = status == STATUS_TIMEOUT;
    share->reopen_ns = 0;
    if (status == STATUS_GROUP_NOT_FOUND) { /* Only the client can change that. */
        share->wanted_ns = 0;
        share->reopen_ns = share->task.broker->now_ns + REOPEN_NS;
        return TASK_REPEAT;
    }
    if (status != STATUS_OK) {
        return fail_share(share, "load its state from " OFFSETS_TOPIC, response->op.message);
    }
    if (load(share, &response->result.share_state_response, &error) != PYR_OK) {
        return fail_share(share, "load its state", error.message);
    }
    share->confirmed_ns = share->call_ns;
    return TASK_REPEAT;
}

static enum task_result on_saved(struct hosted_share *share, const struct message_op *response)
{
    uint64_t sequence = response->args.share_state.sequence;
    ASSERT(share->saved_sequence <= sequence && sequence <= share->state.sequence);

    if (response->op.status == STATUS_SHARE_FENCED) {
        unload(share, STATUS_SHARE_FENCED);
        return TASK_REPEAT;
    }
    if (response->op.status != STATUS_OK) {
        return fail_share(share, "store its state in " OFFSETS_TOPIC, response->op.message);
    }
    share->confirmed_ns = share->call_ns;
    share->saved_sequence = sequence;
    if (share->dead_letters) {
        task_wake(share->dead_letters);
    }
    return TASK_REPEAT;
}

static enum task_result apply_response(struct task *task)
{
    struct hosted_share *share = (struct hosted_share *)task;
    const struct message_op *response = (const struct message_op *)task_response(task);
    ASSERT(response->args.share_state.is_open == !share->is_loaded);

    share_host_wake(share);
    return share->is_loaded ? on_saved(share, response) : on_opened(share, response);
}

/* -- Creating and dropping -- */

static void stop_share(struct task *task)
{
    struct hosted_share *share = (struct hosted_share *)task;
    struct partition_shares *shares = feature_state(task->hosted, &share_feature);

    unload(share, STATUS_NOT_LEADER);
    queue_fail_all(task->broker, &share->fetches, STATUS_NOT_LEADER, status_text(STATUS_NOT_LEADER),
                   hosted_leader(task->hosted));
    list_remove(&share->link);
    move_share(share, nullptr);
    timer_cancel(&task->broker->timers, &share->timer);
    (void)kv_map_delete(&shares->by_group, bytes_of_text(share->group));
    budget_charge(task->broker->io, share->state.account, MEMORY_SHARE_STATE,
                  -(int64_t)LOADED_BYTES);
}

static const struct task_kind share_task = {
    .activity = "share groups",
    .scope = TASK_SCOPE_EPOCH,
    .bytes = sizeof(struct hosted_share),
    .steps = {await_work, choose_first_start, take_first_start, send_state, apply_response},
    .stop = stop_share,
    .calls_max = SHARE_CALLS_MAX,
};

struct hosted_share *share_host_lookup(const struct hosted_partition *hosted, struct bytes group)
{
    const struct partition_shares *shares = feature_state(hosted, &share_feature);
    struct hosted_share *share = nullptr;
    struct kv_view found;

    if (shares && kv_map_get(&shares->by_group, group, &found)) {
        memcpy(&share, found.value.data, found.value.count);
    }
    return share;
}

/* Return the share partition of @group in the current epoch, or NULL. */
static struct hosted_share *lookup_share(const struct hosted_partition *hosted, struct bytes group)
{
    struct hosted_share *share = share_host_lookup(hosted, group);

    return share && task_is_in_scope(&share->task) ? share : nullptr;
}

/* Like lookup_share, for a request that uses the share partition. */
static struct hosted_share *find_share(struct hosted_partition *hosted, struct bytes group)
{
    struct hosted_share *share = lookup_share(hosted, group);

    if (share) {
        share->used_ns = hosted->broker->now_ns;
        read_config(share);
        share_host_wake(share);
    }
    return share;
}

static enum pyr_err check_leader(const struct hosted_partition *hosted, struct pyr_error *reterr)
{
    if (hosted->is_closing || !replica_leads(hosted->replica, nullptr)) {
        return err_set(reterr, PYR_ERR_NOT_LEADER, "this node is not the leader of log '%s'",
                       hosted->name);
    }
    return PYR_OK;
}

static enum pyr_err create_share(struct hosted_partition *hosted,
                                 struct bytes group,
                                 uint64_t account,
                                 struct hosted_share **ret_share,
                                 struct pyr_error *reterr)
{
    struct broker_shard *broker = hosted->broker;

    TRY(check_leader(hosted, reterr));
    TRY(group_name_check(group, reterr));
    struct partition_shares *shares = feature_create_state(hosted, &share_feature, reterr);
    if (!shares) {
        return PYR_ERR_NO_MEMORY;
    }
    struct hosted_share *share = share_host_lookup(hosted, group);
    if (share) { /* Its epoch is over, but the node has yet to stop it. */
        task_cancel(&share->task);
    }
    share = task_start(&share_task, hosted);
    if (!share) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory loading a share partition; retry");
    }
    share->hosted = hosted;
    share->timer.fire = on_share_timer;
    share->state = (struct share_partition){.io = broker->io, .account = account};
    share->used_ns = broker->now_ns;
    share->opener = prng_next(&broker->prng) | 1;
    string_copy(group, share->group, sizeof share->group);
    list_push_back(&shares->all, &share->link);
    budget_charge(broker->io, account, MEMORY_SHARE_STATE, (int64_t)LOADED_BYTES);
    if (shares->by_group.count == 0) {
        kv_map_init(&shares->by_group, broker->io, share->opener, BUDGET_UNLIMITED);
    }
    const struct bytes pointer = {(const uint8_t *)&share, sizeof(void *)};
    if (kv_map_put(&shares->by_group, group, pointer, 0, reterr) != PYR_OK) {
        task_cancel(&share->task);
        return PYR_ERR_NO_MEMORY;
    }
    share_host_wake(share);
    *ret_share = share;
    return PYR_OK;
}

struct hosted_share *share_host_get(struct hosted_partition *hosted,
                                    struct op *op,
                                    struct bytes group)
{
    struct hosted_share *share = find_share(hosted, group);
    struct pyr_error error;

    if (share) {
        return share;
    }
    uint64_t account = op->session->is_internal ? ACCOUNT_NODE : op->account;
    if (!budget_admits(hosted->broker->io, account, MEMORY_SHARE_STATE, LOADED_BYTES)) {
        coordinator_explain_refusal(op, "share partitions");
        op_complete(hosted->broker, op, STATUS_NO_MEMORY);
    } else if (create_share(hosted, group, account, &share, &error) != PYR_OK) {
        op_fail(hosted->broker, op, &error, hosted_leader(hosted));
    }
    return share;
}

/* -- Requests -- */

/* Apply @ack to @share, which may be NULL. */
static enum pyr_err acknowledge(struct hosted_share *share,
                                const struct share_ack_op *ack,
                                struct pyr_error *reterr)
{
    TRY(share_acks_check(ack->acks, ack->ack_count, ack->may_renew, reterr));
    if (ack->ack_count == 0) {
        return PYR_OK;
    }
    if (!share || !share->is_loaded) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       "the member holds no records of this partition: its locks have expired, or "
                       "the leader has changed");
    }
    if (!share->config.may_renew &&
        share_acks_check(ack->acks, ack->ack_count, false, nullptr) != PYR_OK) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       "cannot renew a lock: the group's share.renew.acknowledge.enable is false");
    }
    const struct share_caller caller = {ack->owner, share->hosted->broker->now_ns};
    return share_partition_acknowledge(&share->state, caller, ack->acks, ack->ack_count, reterr);
}

/* Release the records of @owner, and keep its pending fetches from acquiring them again. */
static void release_owner(struct hosted_share *share, uint64_t owner)
{
    for (struct op *op = share->fetches.first; op; op = op->next) {
        op->is_canceled |= ((struct share_fetch_op *)op)->owner == owner;
    }
    if (share->reading) {
        share->reading->fetch.op.is_canceled |= share->reading->owner == owner;
    }
    share_partition_release(&share->state,
                            (struct share_caller){owner, share->hosted->broker->now_ns});
}

void share_ack_start(struct hosted_partition *hosted, struct op *op)
{
    struct share_ack_op *ack = (struct share_ack_op *)op;
    struct hosted_share *share = find_share(hosted, ack->group);
    struct pyr_error error;

    if (check_leader(hosted, &error) != PYR_OK) {
        op_fail(hosted->broker, op, &error, hosted_leader(hosted));
        return;
    }
    enum pyr_err err = acknowledge(share, ack, &error);
    if (share && ack->releases_rest) {
        release_owner(share, ack->owner);
    }
    if (err != PYR_OK) {
        op_fail_as(hosted->broker, op,
                   err == PYR_ERR_CONDITION ? STATUS_SHARE_NOT_HELD : status_of(err),
                   error.message);
    } else if (!share || ack->ack_count == 0 || MUTANT(share_ack_early)) {
        op_complete(hosted->broker, op, STATUS_OK);
    } else {
        /* A repeated acknowledgement changes nothing, but the first one may not be stored yet. */
        ack->sequence = share->state.sequence;
        op->deadline_ns = op->since_ns + ACK_NS;
        queue_push(&share->acks, op);
    }
}

static void complete_acks(struct hosted_share *share)
{
    struct broker_shard *broker = share->hosted->broker;

    while (share->acks.first) {
        const struct share_ack_op *ack = (const struct share_ack_op *)share->acks.first;
        ASSERT(share->is_loaded && ack->sequence <= share->state.sequence);
        if (ack->sequence <= share->saved_sequence) { /* SHR-2 */
            op_complete(broker, queue_pop(&share->acks), STATUS_OK);
        } else if (ack->op.deadline_ns <= broker->now_ns) {
            op_fail_as(broker, queue_pop(&share->acks), STATUS_TIMEOUT,
                       "the group's coordinator has not stored the acknowledgement in time, but "
                       "may still do so; see 'pyralog why'");
        } else {
            share_host_wake_at(share, ack->op.deadline_ns);
            return;
        }
    }
}

void share_end_start(struct hosted_partition *hosted, struct op *op)
{
    struct message_op *call = (struct message_op *)op;

    if (!knows_end(hosted)) {
        op->leader = hosted_leader(hosted);
        op_complete(hosted->broker, op, STATUS_NOT_LEADER);
        return;
    }
    if (call->args.share_end.group.count > 0) {
        struct hosted_share *share = share_host_get(hosted, op, call->args.share_end.group);
        if (!share) {
            return;
        }
        share->wanted_ns = MAX(share->wanted_ns, hosted->broker->now_ns);
    }
    call->result.find_offset_response.offset =
        partition_record_bounds(hosted->partition).committed.value;
    op_complete(hosted->broker, op, STATUS_OK);
}

void share_stat_start(struct hosted_partition *hosted, struct op *op)
{
    struct message_op *call = (struct message_op *)op;
    struct wire_share_stat_response *result = &call->result.share_stat_response;
    struct pyr_error error;

    if (check_leader(hosted, &error) != PYR_OK) {
        op_fail(hosted->broker, op, &error, hosted_leader(hosted));
        return;
    }
    result->log_start = hosted_bounds(hosted).start.value;
    const struct hosted_share *share = lookup_share(hosted, call->args.share_stat.group);
    if (share) {
        result->locked = (uint32_t)share->state.acquired_count;
        result->dead_letters = (uint32_t)share->state.archiving_count;
    }
    op_complete(hosted->broker, op, STATUS_OK);
}

/* -- Polling -- */

static void count_events(struct share_events *events, struct stats_counters *counters)
{
    if (counters) {
        counters->share_acquired += events->acquired;
        counters->share_accepted += events->accepted;
        counters->share_released += events->released;
        counters->share_rejected += events->rejected;
        counters->share_expired += events->expired;
    }
    *events = (struct share_events){0};
}

/* Warn if consumers wait because one record has held up the partition for BLOCKED_NS. */
static void check_blocked(struct hosted_share *share)
{
    const struct share_partition *state = &share->state;
    struct broker_shard *broker = share->hosted->broker;
    struct pyr_error warning;

    /* During a backoff, the group waits because its settings say so. */
    bool is_delayed = state->run_count > 0 && state->runs[0].state == RUN_AVAILABLE;
    if (!share->is_loaded || !share_partition_is_full(state) || is_delayed ||
        state->end >= partition_record_bounds(share->hosted->partition).committed.value) {
        share->blocked_ns = 0;
    } else if (share->blocked_ns == 0 || share->blocked_start != state->start) {
        share->blocked_ns = broker->now_ns;
        share->blocked_start = state->start;
    } else if (share->fetches.first && share->blocked_ns + BLOCKED_NS <= broker->now_ns) {
        err_fill(&warning, PYR_ERR_BUSY,
                 "Group '%.64s' waits for offset %" PRId64 " of %.64s. Locked records: %" PRId64
                 "; pending dead letters: %" PRId64 ".",
                 share->group, state->start, share->hosted->name, state->acquired_count,
                 state->archiving_count);
        health_warn(broker, "share_group_blocked", warning.message, broker->now_ns);
    }
}

/* Return whether @share must be polled again soon. */
static bool poll_share(struct hosted_share *share)
{
    struct share_partition *state = &share->state;
    struct broker_shard *broker = share->hosted->broker;
    bool needs_poll = false;
    ASSERT(!share->is_loaded || share->saved_sequence <= state->sequence);
    ASSERT(share->is_loaded || !share->dead_letters);

    complete_acks(share);
    share->used_ns = share->fetches.first ? broker->now_ns : share->used_ns;
    if (share->is_loaded) {
        read_config(share);
        share_partition_release(state, (struct share_caller){.now_ns = broker->now_ns});
    }
    if (share->is_loaded && state->archiving_count > 0 && !share->dead_letters) {
        needs_poll = !dead_letters_start(share);
    }
    needs_poll |= share_fetch_poll(share);
    if (needs_call(share)) {
        task_wake(&share->task);
    }
    check_blocked(share);
    count_events(&state->events, broker->counters);
    return needs_poll;
}

/* Set the timer of @share, or drop it if it has been idle for long enough. */
static void sleep_or_drop(struct hosted_share *share)
{
    const struct share_partition *state = &share->state;
    uint64_t now_ns = share->hosted->broker->now_ns;
    bool is_unsaved = share->is_loaded && state->sequence > share->saved_sequence;
    bool is_busy =
        is_unsaved || state->archiving_count > 0 || share->task.request_count > 0 || share->reading;
    uint64_t idle_ns = share->used_ns + (share->is_loaded ? IDLE_NS : UNLOADED_IDLE_NS);

    if (share->is_loaded && state->expiry_ns != UINT64_MAX) {
        share_host_wake_at(share, MAX(state->expiry_ns, now_ns));
    } else if (idle_ns > now_ns) {
        share_host_wake_at(share, idle_ns);
    } else if (is_busy) {
        share_host_wake_at(share, now_ns + UNLOADED_IDLE_NS);
    } else {
        task_cancel(&share->task);
    }
}

/* Return whether a fetch may find other records in @hosted than at the last call. */
static bool update_offsets(const struct hosted_partition *hosted, struct readable_offsets *offsets)
{
    const struct record_bounds bounds = hosted_bounds(hosted);
    const struct readable_offsets before = *offsets;

    offsets->start = bounds.start.value;
    offsets->committed = bounds.committed.value;
    offsets->stable = replica_reported_stable_offset(hosted->replica).value;
    return offsets->start != before.start || offsets->committed != before.committed ||
           offsets->stable != before.stable;
}

/* Move all groups of @from to @to. */
static void move_shares(struct list *from, struct list *to)
{
    while (!list_is_empty(from)) {
        list_push_back(to, list_pop_front(from));
    }
}

bool share_host_poll(struct hosted_partition *hosted, struct partition_shares *shares)
{
    struct list due = {0}; /* A group that is woken during its poll waits for the next one. */

    move_shares(&shares->ready, &due);
    if (update_offsets(hosted, &shares->offsets)) {
        move_shares(&shares->waiting, &due);
    }
    while (!list_is_empty(&due)) {
        struct hosted_share *share =
            container_of(list_pop_front(&due), struct hosted_share, poll_link);
        if (poll_share(share)) {
            move_share(share, &shares->ready);
        } else if (share->fetches.first && !list_is_linked(&share->poll_link)) {
            move_share(share, &shares->waiting);
        }
        sleep_or_drop(share);
    }
    return !list_is_empty(&shares->ready);
}
