/* SPDX-License-Identifier: Apache-2.0 */
#include "share/host/leader.h"

#include <inttypes.h>

#include "base/time_units.h"
#include "node/internal.h"
#include "node/service/metadata_view.h"
#include "node/service/settings.h"
#include "tier/host/attach.h"
#include "tier/host/read.h"

#define RETRY_NS_MIN (20 * NS_PER_MS)
#define RETRY_NS_MAX NS_PER_S
#define STALL_NS     NS_PER_S /* A task that has failed for this long is logged. */
#define BLOCKED_NS   (5 * NS_PER_S)

#define ACK_NS           (10 * NS_PER_S) /* Long enough for a failover of the coordinator. */
#define IDLE_NS          (60 * NS_PER_S)
#define UNLOADED_IDLE_NS (2 * NS_PER_S)

enum { CALL_MS = 5000 };

ASSERT_STATIC(SHARE_RUNS_BYTES_MAX <= WIRE_SHARE_RUNS_BYTES_MAX, "any state fits into a message");

/* -- Helpers for the tasks of a share partition -- */

bool share_host_leads(const struct hosted_share *share)
{
    int32_t epoch = 0;

    return replica_leads(share->hosted->replica, &epoch) && epoch == share->leader_epoch;
}

void share_host_wake(const struct hosted_share *share)
{
    hosted_wake(share->hosted);
    share->hosted->broker->service.needs_step = true;
}

void share_host_retry(const struct hosted_share *share,
                      struct share_retry *retry,
                      const char *task,
                      const char *reason)
{
    struct broker_shard *broker = share->hosted->broker;

    retry->since_ns = retry->due_ns > 0 ? retry->since_ns : broker->now_ns;
    uint64_t failing_ns = broker->now_ns - retry->since_ns;
    retry->due_ns = broker->now_ns + MIN(RETRY_NS_MIN + (failing_ns / 2), RETRY_NS_MAX);
    (void)err_set(&retry->error, PYR_ERR_FAILED, "cannot %s: %s", task, reason);
    if (failing_ns >= STALL_NS && !retry->is_logged) {
        retry->is_logged = true;
        broker_log(broker, "share_group_retrying", "share group '%s' on log '%s' %s", share->group,
                   share->hosted->name, retry->error.message);
    }
    hosted_wake_at(share->hosted, retry->due_ns);
}

struct message_op *share_call_create(struct broker_shard *broker,
                                     enum op_kind kind,
                                     const struct log_id *log,
                                     void (*done)(struct op *op),
                                     void *ctx)
{
    bool has_space = broker->calls.call_count < LEADER_CALLS_MAX / (kind == OP_SHARE_END ? 4U : 2U);
    struct message_op *call = has_space ? leader_call_create(broker, kind, log) : NULL;

    if (call) {
        call->op.timeout_ms = CALL_MS;
        call->op.done = done;
        call->op.ctx = ctx;
    }
    return call;
}

struct op *share_child_create(const struct hosted_partition *hosted,
                              enum op_kind kind,
                              void (*done)(struct op *op),
                              void *ctx)
{
    struct op *op = service_op_create(hosted->broker);

    if (op) {
        op->kind = kind;
        op->log = hosted->id;
        op->shard_key = hosted->key;
        op->timeout_ms = CALL_MS;
        op->done = done;
        op->ctx = ctx;
    }
    return op;
}

/* -- Creating and dropping -- */

/* Return whether @hosted leads, and its high watermark includes what earlier leaders committed. */
static bool knows_end(const struct hosted_partition *hosted)
{
    const struct replica_status status = replica_status(hosted->replica);

    return replica_leads(hosted->replica, NULL) && status.committed > status.epoch_start &&
           !tier_is_attaching(hosted);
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
    share->state.rules = (struct share_rules){.lock_ns = (uint64_t)config->lock_ms * NS_PER_MS,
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

static void drop(struct hosted_share *share)
{
    struct broker_shard *broker = share->hosted->broker;

    unload(share, STATUS_NOT_LEADER);
    leader_call_cancel(share->call);
    queue_fail_all(broker, &share->fetches, STATUS_NOT_LEADER, status_text(STATUS_NOT_LEADER),
                   hosted_leader(share->hosted));
    if (share->reading) {
        share->reading->share = NULL;
    }
    if (share->lookup) {
        share->lookup->ctx = NULL;
    }
    list_remove(&share->link);
    share->hosted->share_count--;
    broker->share_bytes -= sizeof *share;
    io_free(broker->io, share);
}

void share_host_close(struct hosted_partition *hosted)
{
    LIST_FOREACH (link, &hosted->shares) {
        drop(container_of(link, struct hosted_share, link));
    }
}

/* Return the share partition of @group for a new request, or NULL. */
static struct hosted_share *find_share(struct hosted_partition *hosted, struct bytes group)
{
    LIST_FOREACH (link, &hosted->shares) {
        struct hosted_share *share = container_of(link, struct hosted_share, link);
        if (bytes_equal(group, bytes_of_text(share->group)) && share_host_leads(share)) {
            share->used_ns = hosted->broker->now_ns;
            read_config(share);
            share_host_wake(share);
            return share;
        }
    }
    return NULL;
}

static enum pyr_err check_leader(const struct hosted_partition *hosted, struct pyr_error *reterr)
{
    if (hosted->is_closing || !replica_leads(hosted->replica, NULL)) {
        return err_set(reterr, PYR_ERR_NOT_LEADER, "this node is not the leader of log '%s'",
                       hosted->name);
    }
    return PYR_OK;
}

static bool is_full(const struct hosted_partition *hosted)
{
    return hosted->share_count >= SHARE_GROUPS_MAX ||
           hosted->broker->share_bytes > SHARE_MEMORY_BYTES_MAX;
}

static enum pyr_err create_share(struct hosted_partition *hosted,
                                 struct bytes group,
                                 struct hosted_share **ret_share,
                                 struct pyr_error *reterr)
{
    struct broker_shard *broker = hosted->broker;

    TRY(check_leader(hosted, reterr));
    TRY(group_name_check(group, reterr));
    LIST_FOREACH (link, &hosted->shares) { /* Groups that do not exist must not keep others out. */
        struct hosted_share *other = container_of(link, struct hosted_share, link);
        if (is_full(hosted) && !other->is_loaded && other->save_retry.due_ns > 0) {
            drop(other);
        }
    }
    if (is_full(hosted)) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "too many share groups are reading log '%s' or others on its shard; stop "
                       "some, and retry",
                       hosted->name);
    }
    struct hosted_share *share = io_alloc(broker->io, sizeof *share, _Alignof(struct hosted_share));
    if (!share) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory loading a share partition; retry");
    }
    *share =
        (struct hosted_share){.hosted = hosted,
                              .state = {.io = broker->io, .memory_bytes = &broker->share_bytes},
                              .used_ns = broker->now_ns,
                              .first_start = -1,
                              .opener = prng_next(&broker->prng) | 1};
    (void)replica_leads(hosted->replica, &share->leader_epoch);
    string_copy(group, share->group, sizeof share->group);
    list_push_back(&hosted->shares, &share->link);
    hosted->share_count++;
    broker->share_bytes += sizeof *share;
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

    if (!share && create_share(hosted, group, &share, &error) != PYR_OK) {
        op_fail(hosted->broker, op, &error, hosted_leader(hosted));
    }
    return share;
}

/* -- Loading and saving -- */

static enum pyr_err load(struct hosted_share *share,
                         const struct wire_share_state_response *stored,
                         struct pyr_error *reterr)
{
    struct hosted_partition *hosted = share->hosted;
    int64_t end = partition_record_bounds(hosted->partition).committed.value;
    bool has_archiving = false;

    if (!share_runs_check(stored->start, stored->runs, &has_archiving)) {
        return err_set(reterr, PYR_ERR_CORRUPT, "it is malformed; reset the group's offsets");
    }
    share->state.sequence = share->saved_sequence = stored->sequence;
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

static void on_opened(struct op *op)
{
    const struct message_op *call = (const struct message_op *)op;
    struct hosted_share *share = op->ctx;
    struct pyr_error error;

    share->call = NULL;
    share->first_start = op->status == STATUS_TIMEOUT ? share->first_start : -1;
    share_host_wake(share);
    if (op->status == STATUS_GROUP_NOT_FOUND) { /* Only the client can change that. */
        share->wanted_ns = 0;
        share->save_retry = (struct share_retry){.since_ns = op->origin->now_ns,
                                                 .due_ns = op->origin->now_ns + RETRY_NS_MAX / 4};
    } else if (op->status != STATUS_OK) {
        share_host_retry(share, &share->save_retry, "load its state from " OFFSETS_TOPIC,
                         op->message);
    } else if (load(share, &call->result.share_state_response, &error) != PYR_OK) {
        share_host_retry(share, &share->save_retry, "load its state", error.message);
    } else {
        share->save_retry = (struct share_retry){0};
        share->confirmed_ns = share->call_ns;
    }
}

static void on_saved(struct op *op)
{
    struct hosted_share *share = op->ctx;

    share->call = NULL;
    share_host_wake(share);
    if (op->status == STATUS_SHARE_FENCED) {
        unload(share, STATUS_SHARE_FENCED);
    } else if (op->status != STATUS_OK) {
        share_host_retry(share, &share->save_retry, "store its state in " OFFSETS_TOPIC,
                         op->message);
    } else {
        share->save_retry = (struct share_retry){0};
        share->confirmed_ns = share->call_ns;
        share->saved_sequence = ((struct message_op *)op)->args.share_state.sequence;
        if (share->dead_letters) {
            task_wake(share->dead_letters);
        }
    }
}

static void on_lookup(struct op *op)
{
    struct hosted_share *share = op->ctx; /* NULL if it was dropped. */

    if (share && op->status == STATUS_OK) {
        share->first_start = ((struct find_offset_op *)op)->offset.value;
    } else if (share) {
        share_host_retry(share, &share->save_retry, "find its first offset", op->message);
    }
    if (share) {
        share->lookup = NULL;
        share_host_wake(share);
    }
    service_op_destroy(op);
}

/* Apply share.auto.offset.reset, and return whether the offset is known. Stale metadata could lack
 * that setting, or the dead-letter topic, and either would lose records. */
static bool choose_first_start(struct hosted_share *share)
{
    struct hosted_partition *hosted = share->hosted;
    const struct metadata_view *view = service_metadata(hosted->broker);
    const struct record_bounds bounds = hosted_bounds(hosted);

    if (!view_is_ready(view) || !view->is_current) {
        share_host_retry(share, &share->save_retry, "load its settings",
                         "this node has not caught up with the controller");
        return false;
    }
    if (share->first_start >= 0 || share->lookup || !knows_end(hosted) ||
        view->applied_end < view->received_end) {
        return share->first_start >= 0;
    }
    read_config(share);
    int64_t reset_ms = share->config.reset_ms;
    if (reset_ms < 0) {
        share->first_start =
            reset_ms == SHARE_RESET_LATEST ? bounds.committed.value : bounds.start.value;
        return true;
    }
    share->lookup = share_child_create(hosted, OP_FIND_OFFSET, on_lookup, share);
    if (share->lookup) {
        struct find_offset_op *find = (struct find_offset_op *)share->lookup;
        int64_t since_ms = io_now_wall_ms(hosted->broker->io) - reset_ms;
        find->query = OFFSET_AT_TIME;
        find->timestamp_ms = MAX(since_ms, 0);
        service_submit(&hosted->broker->calls.session, share->lookup);
    }
    return false;
}

/* Ask the coordinator to open or store the state, if that is due. Return whether to try again. */
static bool poll_call(struct hosted_share *share)
{
    struct broker_shard *broker = share->hosted->broker;
    const struct share_partition *state = &share->state;
    const struct bytes group = bytes_of_text(share->group);
    bool has_work =
        share->is_loaded ? state->sequence > share->saved_sequence : share->fetches.first != NULL;

    if (share->call || (!has_work && share->wanted_ns <= share->confirmed_ns)) {
        return false;
    }
    if (share->save_retry.due_ns > broker->now_ns) {
        hosted_wake_at(share->hosted, share->save_retry.due_ns);
        return false;
    }
    const struct view_partition *coordinator =
        view_partition(view_topic_by_name(service_metadata(broker), bytes_of_text(OFFSETS_TOPIC)),
                       offsets_partition(group, OFFSETS_PARTITIONS));
    if (!coordinator || (!share->is_loaded && !choose_first_start(share))) {
        return true;
    }
    share->call = share_call_create(broker, OP_SHARE_STATE, &coordinator->log,
                                    share->is_loaded ? on_saved : on_opened, share);
    if (!share->call) {
        return true;
    }
    share->call->args.share_state =
        (struct wire_share_state){.log = coordinator->log,
                                  .group = group,
                                  .partition = share->hosted->id,
                                  .is_open = !share->is_loaded,
                                  .leader_epoch = share->leader_epoch,
                                  .opener = share->opener,
                                  .state_epoch = share->state_epoch,
                                  .sequence = state->sequence,
                                  .start = share->is_loaded ? state->start : share->first_start,
                                  .finished = (uint32_t)MIN(state->finished_count, UINT32_MAX),
                                  .runs = share_partition_encode(state, broker->rows)};
    share->call_ns = broker->now_ns;
    leader_call_start(share->call);
    return false;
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
        share_acks_check(ack->acks, ack->ack_count, false, NULL) != PYR_OK) {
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
        if (ack->sequence <= share->saved_sequence) { /* SHR-2 */
            op_complete(broker, queue_pop(&share->acks), STATUS_OK);
        } else if (ack->op.deadline_ns <= broker->now_ns) {
            op_fail_as(broker, queue_pop(&share->acks), STATUS_TIMEOUT,
                       "the group's coordinator has not stored the acknowledgement in time, but "
                       "may still do so; see 'pyralog why'");
        } else {
            hosted_wake_at(share->hosted, ack->op.deadline_ns);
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
    for (struct share_status status = {0}; share_host_next(hosted, &status);) {
        if (bytes_equal(status.group, call->args.share_stat.group)) {
            result->locked = status.acquired;
            result->dead_letters = status.archiving;
        }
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

    if (!share->is_loaded || !share_partition_is_full(state) ||
        state->end >= partition_record_bounds(share->hosted->partition).committed.value) {
        share->blocked_ns = 0;
    } else if (share->blocked_ns == 0 || share->blocked_start != state->start) {
        share->blocked_ns = broker->now_ns;
        share->blocked_start = state->start;
    } else if (share->fetches.first && share->blocked_ns + BLOCKED_NS <= broker->now_ns) {
        (void)err_set(&warning, PYR_ERR_BUSY,
                      "Group '%.64s' waits for offset %" PRId64
                      " of %.64s. Locked records: %" PRId64 "; pending dead letters: %" PRId64 ".",
                      share->group, state->start, share->hosted->name, state->acquired_count,
                      state->archiving_count);
        health_warn(broker, "share_group_blocked", warning.message, broker->now_ns);
    }
}

static bool poll_share(struct hosted_share *share)
{
    struct hosted_partition *hosted = share->hosted;
    struct share_partition *state = &share->state;
    uint64_t now_ns = hosted->broker->now_ns;
    bool needs_poll = false;

    share->used_ns = share->fetches.first ? now_ns : share->used_ns;
    if (share->is_loaded) {
        read_config(share);
        share_partition_release(state, (struct share_caller){.now_ns = now_ns});
    }
    if (share->is_loaded && state->archiving_count > 0 && !share->dead_letters) {
        needs_poll = !dead_letters_start(share);
    }
    needs_poll |= share_fetch_poll(share);
    needs_poll |= poll_call(share);
    check_blocked(share);
    count_events(&state->events, hosted->broker->counters);

    bool is_unsaved = share->is_loaded && state->sequence > share->saved_sequence;
    bool is_busy =
        is_unsaved || state->archiving_count > 0 || share->call || share->lookup || share->reading;
    uint64_t idle_ns = share->used_ns + (share->is_loaded ? IDLE_NS : UNLOADED_IDLE_NS);
    if (state->acquired_count > 0) {
        hosted_wake_at(hosted, MAX(state->expiry_ns, now_ns));
    } else if (idle_ns > now_ns) {
        hosted_wake_at(hosted, idle_ns);
    } else if (!is_busy) {
        drop(share);
    }
    return needs_poll;
}

bool share_host_poll(struct hosted_partition *hosted)
{
    bool needs_poll = false;

    LIST_FOREACH (link, &hosted->shares) {
        struct hosted_share *share = container_of(link, struct hosted_share, link);
        complete_acks(share);
        if (share_host_leads(share)) {
            needs_poll |= poll_share(share);
        } else {
            drop(share);
        }
    }
    return needs_poll;
}

bool share_host_next(const struct hosted_partition *hosted, struct share_status *status)
{
    struct list_node *link = status->share ? list_next(&hosted->shares, &status->share->link)
                                           : list_first(&hosted->shares);

    if (!link) {
        return false;
    }
    const struct hosted_share *share = container_of(link, struct hosted_share, link);
    const struct share_partition *state = &share->state;
    const struct share_retry *retry = &share->save_retry;
    bool is_failing = retry->error.code != PYR_OK;

    *status = (struct share_status){
        .share = share,
        .group = bytes_of_text(share->group),
        .start = state->start,
        .end = state->end,
        .acquired = (uint32_t)state->acquired_count,
        .archiving = (uint32_t)state->archiving_count,
        .is_window_full = share->is_loaded && share_partition_is_full(state),
        .stalled_ns = is_failing ? hosted->broker->now_ns - retry->since_ns : 0,
        .stall = is_failing ? retry->error.message : NULL,
        .is_dead_letter_stall = false};
    return true;
}
