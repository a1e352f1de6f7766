/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens, steps and closes a replica.
 *
 * A step retries deferred effects and then reports events to the core until none is left: local
 * appends, durable progress, sent batches and timeouts. Durable progress is reported even while
 * effects are deferred, because the leader may need that acknowledgement to commit, which in turn
 * frees space here.
 */
#include "partition/replica/replica.h"

#include <inttypes.h>

#include "partition/replica/copy_forward.h"
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"
#include "record/batch.h"

enum {
    TIMER_TICKS = 32,   /* Timer granularity, in ticks per election timeout. */
    REST_TIMEOUTS = 64, /* An idle, watched replica extends its timer by this many timeouts... */
    REST_TICK_TIMEOUTS = 2, /* ...rounded to a multiple of this many. */
};

/* -- Opening and closing -- */

static void timer_fire(struct io_timer *timer)
{
    ASSERT(timer->ctx);

    member_note(timer->ctx);
}

/* Return whether @member needs only heartbeats: it is a follower, or a leader whose log is fully
 * replicated. */
static bool is_resting(const struct member *member)
{
    const struct replica *replica = &member->replica;
    ASSERT(member->partition);
    ASSERT(replica->promise_durable <= replica->promise);
    ASSERT(replica->committed <= member->partition->offset_end);

    if (replica->role == REPLICA_FOLLOWER) {
        return replica->leader != QUORUM_NO_MEMBER && !replica->owes_ballot &&
               !replica_is_suspect(replica) && replica->promise_durable == replica->promise;
    }
    bool is_resting = replica->role == REPLICA_LEADER && replica->opening >= 0 &&
                      replica->successor == QUORUM_NO_MEMBER && replica->set.half_count == 1 &&
                      replica->committed == member->partition->offset_end;
    for (int32_t peer = 0; is_resting && peer < replica->peer_count; peer++) {
        is_resting = replica->matches[peer] == replica->committed;
    }
    return is_resting;
}

/* Return when @member next needs a step even without any event. */
static uint64_t deadline_of(const struct member *member)
{
    ASSERT(member->failure.code == PYR_OK);
    ASSERT(!member->is_stopping);

    /* Time is not reported to the core while effects are deferred, so its deadline would make the
     * timer spin. */
    if (member_waits(member)) {
        return effects_patience_ns(member);
    }
    if (member->is_blind) {
        return member->damage >= 0 ? mend_due_ns(member) : member->fold_retry_ns;
    }
    uint64_t core_ns = replica_deadline_ns(&member->replica);
    bool may_rest = core_ns != UINT64_MAX && member->options.is_watched && is_resting(member) &&
                    member->options.is_watched(member->options.ctx);
    if (may_rest) { /* Round the deadline so that idle replicas wake together. */
        uint64_t tick_ns = REST_TICK_TIMEOUTS * member->replica.timeout_ns;
        core_ns = (core_ns + REST_TIMEOUTS * member->replica.timeout_ns) / tick_ns * tick_ns;
    }
    uint64_t fold_ns = member_fold_due_ns(member);
    uint64_t start_ns = member_start_due_ns(member);
    fold_ns = fold_ns < start_ns ? fold_ns : start_ns;
    uint64_t mend_ns = mend_due_ns(member);
    fold_ns = fold_ns < mend_ns ? fold_ns : mend_ns;
    return core_ns < fold_ns ? core_ns : fold_ns;
}

static void timer_set(struct member *member)
{
    struct io_loop *loop = member->partition->shard->loop;
    uint64_t deadline_ns = deadline_of(member);
    ASSERT(member->timer.fire == timer_fire);

    /* Coalesce timers, so that thousands of replicas do not each wake the shard. */
    if (deadline_ns != UINT64_MAX) {
        uint64_t tick_ns = member->replica.timeout_ns / TIMER_TICKS + 1;
        deadline_ns = (deadline_ns + tick_ns - 1) / tick_ns * tick_ns;
    }
    uint64_t feed_ns = member_listens(member) ? feed_due_ns(member) : UINT64_MAX;
    deadline_ns = deadline_ns < feed_ns ? deadline_ns : feed_ns;
    if (deadline_ns == UINT64_MAX) {
        io_timer_stop(loop, &member->timer);
        return;
    }
    /* A later deadline is picked up when the earlier timer fires. */
    if (!member->timer.is_started || deadline_ns < member->timer.deadline_ns) {
        io_timer_start(loop, &member->timer, deadline_ns);
    }
}

static void member_free(struct member *member)
{
    struct io *io = member->partition->shard->io;
    ASSERT(member->reads == 0);
    ASSERT(!member->timer.is_started);
    ASSERT(!list_is_linked(&member->news));

    io_free(io, member->held);
    io_free(io, member->rows);
    io_free(io, member->progress);
    io_free(io, member->feeds);
    membership_deinit(&member->membership);
    io_free(io, member);
}

static void core_init(struct member *member, uint32_t rows)
{
    struct partition *partition = member->partition;
    const struct member_options *options = &member->options;
    ASSERT(partition->is_replicated);

    struct replica_start start = {
        .self = {.log = partition->id,
                 .from = options->self,
                 .incarnation = options->incarnation,
                 .run = options->run},
        .epochs = {.rows = member->rows, .count_max = rows},
        .committed = partition->offset_committed,
        .floor = member_floor(partition),
        .promise = partition->epoch,
        .config = &member->config,
        .timeout_ns = options->timeout_ns,
        .seed = options->seed,
        .now_ns = io_now_mono_ns(partition->shard->io),
        .effects = partition->shard->effects,
        .progress = member->progress,
        .progress_max = member->peers_max,
        .asks_first = true,
        .has_company = options->has_company,
        .had = partition->had,
        .is_suspect = partition->haste.is_wanted,
    };
    member_epochs_fill(partition, &start.epochs);
    replica_init(&member->replica, &start);
    feed_renumber(member);
}

/* Allocate the arrays of the zeroed @member. Returns false if out of memory. */
static bool member_allocate(struct member *member,
                            struct partition *partition,
                            const struct quorum_config *config,
                            uint32_t rows)
{
    struct shard *shard = partition->shard;
    struct io *io = shard->io;
    ASSERT(!member->rows && !member->progress && !member->feeds);

    member->partition = partition;
    member->config = *config;
    member->peers_max = config->rules.voter_count + config->learner_count;
    member->rows = io_alloc(io, rows * sizeof *member->rows, _Alignof(struct epoch_row));
    member->progress = io_alloc(io, (size_t)member->peers_max * sizeof *member->progress,
                                _Alignof(struct replica_progress));
    member->feeds = io_alloc(io, (size_t)member->peers_max * sizeof *member->feeds,
                             _Alignof(struct member_feed));
    if (!shard->effects) {
        shard->effects = io_alloc(io, REPLICA_EFFECTS_MAX * sizeof *shard->effects,
                                  _Alignof(struct replica_effect));
    }
    return member->rows && member->progress && member->feeds && shard->effects;
}

static const struct partition_hooks replica_hooks = {
    .wake = member_note,
    .collect_peer_acks = heard_gather,
};

enum pyr_err member_open(struct partition *partition,
                         const struct member_options *options,
                         struct member **ret_member,
                         struct pyr_error *reterr)
{
    ASSERT(partition->is_replicated);

    struct io *io = partition->shard->io;
    enum pyr_err err = quorum_config_check(options->config, reterr);
    if (err != PYR_OK) {
        err_wrap(reterr, "log '%s'", partition->name);
        return err;
    }
    struct member *member = io_alloc(io, sizeof *member, _Alignof(struct member));
    uint32_t rows = member_epochs_count(partition);
    bool has_memory = member && member_allocate(member, partition, options->config, rows);
    if (!has_memory) {
        if (member) {
            member_free(member);
        }
        return err_set(reterr, PYR_ERR_NO_MEMORY, "log '%s': open its replica", partition->name);
    }
    member->options = *options;
    member->timer =
        (struct io_timer){.fire = timer_fire, .ctx = member, .deadline_ns = IO_TIME_NEVER};
    member->start_retry_ns = UINT64_MAX;
    member->damage = -1;
    core_init(member, rows);
    membership_init(&member->membership, io);
    fold_init(&member->fold, io);
    member->fold.membership = &member->membership;
    member_fold_build(member);
    err = config_open(member, reterr);
    if (err != PYR_OK) {
        fold_forget(&member->fold);
        member_free(member);
        return err;
    }
    partition->fold = &member->fold;
    partition->member = member;
    partition->hooks = &replica_hooks;
    timer_set(member);
    member_note(member);
    *ret_member = member;
    return PYR_OK;
}

static void member_halt(struct member *member)
{
    ASSERT(member->partition);

    member->is_stopping = true;
    io_timer_stop(member->partition->shard->loop, &member->timer);
}

void member_stop(struct member *member)
{
    ASSERT(member->partition);

    if (!member->is_stopping) {
        haste_look(member, true);
        member_fold_stop(member);
        member_halt(member);
    }
}

bool member_is_quiet(const struct member *member)
{
    ASSERT(member->partition);
    ASSERT(member->reads <= REPLICA_PEERS_MAX);

    return member->reads == 0 && member_fold_is_quiet(member) && carry_is_quiet(member);
}

void member_close(struct member *member)
{
    if (!member) {
        return;
    }
    ASSERT(member_is_quiet(member));
    ASSERT(!member->asking); /* Callers must end their quorum reads first. */
    member_halt(member);
    while (feed_tell(member)) { /* Free data that was read but not sent. */
    }
    feed_strays_free(member);
    carry_end(member);
    mend_end(member);
    member_unreserve(member);
    effects_drop(member);
    member_fold_end(member);
    member->partition->member = NULL;
    if (list_is_linked(&member->news)) {
        list_remove(&member->news);
    }
    member_free(member);
}

enum pyr_err member_health(const struct member *member, struct pyr_error *reterr)
{
    ASSERT(member->partition);

    if (member->failure.code != PYR_OK) {
        return err_set(reterr, member->failure.code, "%s", member->failure.message);
    }
    return PYR_OK;
}

void member_fail(struct member *member, const struct pyr_error *error)
{
    ASSERT(error->code != PYR_OK);
    ASSERT(member->partition);

    if (member->failure.code == PYR_OK) {
        member->failure = *error;
        effects_drop(member);
        io_timer_stop(member->partition->shard->loop, &member->timer);
        member_show(member);
    }
}

/* -- Steps -- */

/* Return whether this leader has appends that the core does not know about. */
static bool is_ahead(const struct member *member)
{
    const struct replica *replica = &member->replica;
    ASSERT(member->partition);

    return replica->role == REPLICA_LEADER && !member_waits(member) &&
           replica->epochs.offset_end != member->partition->offset_end;
}

/* Pass @event to the core and carry out the effects. */
static void core_step(struct member *member, struct replica_event *event, struct bytes batches)
{
    ASSERT(!member_waits(member) || event->kind == REPLICA_EVENT_DURABLE);
    ASSERT(member->failure.code == PYR_OK);

    if (!member_epochs_grow(member)) {
        return;
    }
    event->now_ns = io_now_mono_ns(member->partition->shard->io);
    replica_step(&member->replica, event);
    if (event->kind == REPLICA_EVENT_CONFIG) {
        feed_renumber(member); /* The effects use the new peer numbers. */
    }
    effects_run(member, batches);
    bool is_behind = member_waits(member) || member->replica.role == REPLICA_STOPPED ||
                     member->failure.code != PYR_OK;
    ASSERT(is_behind ||
           member->replica.epochs.offset_end <= member->partition->offset_end); /* MEM-1 */
}

void member_level(struct member *member)
{
    ASSERT(member->partition);
    ASSERT(member->failure.code != PYR_OK || member->replica.role != REPLICA_LEADER ||
           member_waits(member) ||
           member->replica.epochs.offset_end <= member->partition->offset_end);

    while (member->failure.code == PYR_OK && (is_ahead(member) || config_is_news(member))) {
        struct replica_event event = {.kind = REPLICA_EVENT_APPENDED,
                                      .offset_end = member->partition->offset_end,
                                      .durable = partition_durable_end(member->partition)};
        if (MUTANT(append_counts_itself)) {
            event.durable = event.offset_end;
        }
        if (!is_ahead(member)) {
            event = config_event(member);
        }
        core_step(member, &event, (struct bytes){0});
    }
}

void member_tell(struct member *member, struct replica_event event, struct bytes batches)
{
    ASSERT(member->failure.code == PYR_OK);
    ASSERT(event.kind != REPLICA_EVENT_APPENDED);

    member_level(member); /* MEM-1: the event may end its leadership. */
    if (member->failure.code == PYR_OK) {
        core_step(member, &event, batches);
    }
    if (config_is_news(member)) {
        member_level(member); /* MEM-6 */
    }
}

/* Report new durable progress to the core. Returns false if there is none. */
static bool tell_durable(struct member *member)
{
    const struct replica *replica = &member->replica;
    int64_t durable = partition_durable_end(member->partition);
    int32_t promise = partition_promise_durable(member->partition);
    ASSERT(promise <= replica->promise);
    ASSERT(durable <= member->partition->offset_end);

    /* The log may be ahead of the core; APPENDED must be reported first. */
    int64_t end = replica->epochs.offset_end;
    durable = durable < end ? durable : end;
    bool is_news = durable > replica->durable || promise > replica->promise_durable;
    if (!is_news || !effects_allow_durable(member)) {
        return false;
    }
    member_tell(member,
                (struct replica_event){.kind = REPLICA_EVENT_DURABLE,
                                       .offset_end = durable,
                                       .epoch = promise},
                (struct bytes){0});
    return true;
}

/* Report new local appends and configurations to the core. Returns false if there are none. */
static bool tell_appended(struct member *member)
{
    ASSERT(member->failure.code == PYR_OK);

    bool is_news = is_ahead(member) || config_is_news(member);
    member_level(member);
    return is_news;
}

static bool tell_time(struct member *member)
{
    uint64_t deadline_ns = replica_deadline_ns(&member->replica);
    uint64_t now_ns = io_now_mono_ns(member->partition->shard->io);
    if (now_ns < deadline_ns) {
        return false;
    }
    member_ask(member); /* Unreported heartbeats may postpone the deadline. */
    if (now_ns < replica_deadline_ns(&member->replica) || member->failure.code != PYR_OK) {
        return true;
    }
    const struct shard *shard = member->partition->shard;
    member_tell(
        member,
        (struct replica_event){.kind = REPLICA_EVENT_TIME,
                               .waiting_ns = shard_waiting_ns(shard),
                               .is_full = shard_full_ns(shard) > member->replica.timeout_ns},
        (struct bytes){0});
    return replica_deadline_ns(&member->replica) != deadline_ns;
}

void member_heed(struct member *member)
{
    ASSERT(member->partition);
    ASSERT(member->partition->is_replicated);

    member_note(member);
    member_show(member);
}

/* Report the next pending event to the core. Returns false if there is none. */
static bool tell_next(struct member *member)
{
    ASSERT(member->failure.code == PYR_OK);
    ASSERT(member->partition->is_replicated);

    if (!member_waits(member) && tell_appended(member)) {
        return true;
    }
    if (member->failure.code == PYR_OK && tell_durable(member)) {
        return true;
    }
    return member->failure.code == PYR_OK && !member_waits(member) &&
           (haste_tell(member) || feed_tell(member) || tell_time(member));
}

static void member_go_on(struct member *member)
{
    ASSERT(member->partition->is_replicated);

    haste_look(member, false);
    bool is_news = true;
    while (is_news && member->failure.code == PYR_OK && member->replica.role != REPLICA_STOPPED) {
        if (member_waits(member)) {
            effects_resume(member);
        }
        if (member->failure.code == PYR_OK && member_waits(member) &&
            io_now_mono_ns(member->partition->shard->io) >= effects_patience_ns(member)) {
            effects_shorten(member);
        }
        is_news = member->failure.code == PYR_OK && tell_next(member);
    }
    feed_strays_free(member);
    if (!member->is_stopping && member->failure.code == PYR_OK) {
        feed_time(member);
        timer_set(member);
        if (member_waits(member)) {
            member_note(member);
        }
    }
    member_show(member);
}

/* Step a replica whose configuration is unknown: repair the damage, then reread the log. */
static void blind_step(struct member *member)
{
    struct pyr_error error;
    ASSERT(member->is_blind);
    ASSERT(member->replica.role == REPLICA_FOLLOWER);

    mend_step(member);
    uint64_t now_ns = io_now_mono_ns(member->partition->shard->io);
    if (member->damage < 0 && now_ns >= member->fold_retry_ns) {
        fold_forget(&member->fold);
        member_fold_build(member);
        if (config_open(member, &error) != PYR_OK) {
            member_fail(member, &error);
            return;
        }
        member_note(member);
    }
    timer_set(member);
}

void member_step(struct member *member)
{
    ASSERT(member->partition);

    member->counts.steps++;
    struct pyr_error error;
    if (member->failure.code == PYR_OK &&
        shard_health(member->partition->shard, &error) != PYR_OK) {
        member_fail(member, &error);
    }
    if (member->failure.code == PYR_OK && !member->is_stopping && member->is_blind) {
        blind_step(member);
        return;
    }
    if (member->failure.code == PYR_OK && !member->is_stopping) {
        member_go_on(member);
    }
    if (member->failure.code == PYR_OK && !member->is_stopping) {
        member_fold_step(member);
        member_start_step(member);
        carry_step(member);
        mend_step(member);
        if (member->damage >= 0) {
            timer_set(member);
        }
    }
}

/* -- Accessors -- */

const struct replica *member_replica(const struct member *member)
{
    ASSERT(member->partition);

    return &member->replica;
}

const struct member_counts *member_counts(const struct member *member)
{
    ASSERT(member->partition);

    return &member->counts;
}
