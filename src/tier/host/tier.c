/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/tier.h"

#include "base/checksum.h"
#include "base/time_units.h"
#include "io/grow.h"
#include "io/object_store.h"
#include "node/internal.h"
#include "node/peer/heartbeat.h"
#include "partition/replica/tier.h"
#include "tier/host/attach.h"
#include "tier/host/cache.h"
#include "tier/host/collect.h"
#include "tier/host/owner.h"
#include "tier/host/round.h"

#define TIER_RETRY_NS (125 * NS_PER_MS)
#define REFRESH_NS    (10 * NS_PER_S) /* Between manifests that add no objects. */
#define TIER_CHECK_NS (60 * NS_PER_S)

enum {
    RETRY_DOUBLINGS = 6,
    SMALL_LOG_SHARE = 64, /* Low disk space hurries only logs above object_bytes divided by this. */
};

/* Return whether @due_ns has come. If not, wake @hosted at that time. */
static bool has_come(struct hosted_partition *hosted, uint64_t due_ns)
{
    if (due_ns > hosted->broker->now_ns) {
        hosted_wake_at(hosted, due_ns);
    }
    return due_ns <= hosted->broker->now_ns;
}

static void report_error(struct tier_leader *leader, const struct pyr_error *error)
{
    struct broker_shard *broker = leader->hosted->broker;

    leader->error = *error;
    if (broker->now_ns >= tier_shard_of(broker)->uploads->log_ns) {
        tier_shard_of(broker)->uploads->log_ns = broker->now_ns + TIER_CHECK_NS;
        broker_log_warning(broker, "upload_delayed",
                           "tiering of log '%s' is delayed and will be retried: %s",
                           leader->hosted->name, error->message);
    }
}

/* -- Retention in the store -- */

/* Raise *@start past the objects whose @field is at most @above. */
static enum pyr_err skip_objects(struct hosted_partition *hosted,
                                 enum tier_field field,
                                 int64_t above,
                                 int64_t *start,
                                 struct pyr_error *reterr)
{
    const struct tier_mark *mark = replica_tier_mark(hosted->replica);
    const struct tier_query query = {field, *start, above, TIER_OBJECT};
    struct tier_entry kept;
    enum pyr_err err = tier_find(hosted, mark->manifest, query, &kept, reterr);
    if (err == PYR_ERR_OUT_OF_RANGE) {
        *start = mark->end;
        return PYR_OK;
    }
    TRY(err);
    *start = MAX(*start, kept.first);
    return PYR_OK;
}

/* Trim the expired objects, or schedule the next check. Only an expiry needs the index. */
static enum pyr_err apply_retention(struct tier_leader *leader,
                                    const struct tier_mark *mark,
                                    struct pyr_error *reterr)
{
    struct hosted_partition *hosted = leader->hosted;
    const struct partition_options *options = replica_status(hosted->replica).options;
    struct record_offset start = {mark->start};
    uint64_t wait_ms = TIER_CHECK_NS / NS_PER_MS;

    if (leader->oldest.end <= mark->start) {
        const struct tier_query query = {.from = mark->start, .level = TIER_OBJECT};
        struct tier_entry oldest;
        TRY(tier_find(hosted, mark->manifest, query, &oldest, reterr));
        leader->oldest = oldest;
    }
    if (options->retention_ms > 0 && options->retention_ms < INT64_MAX / 2) {
        int64_t expired_ms = partition_now_ms(hosted->partition) - (int64_t)options->retention_ms -
                             CLOCK_RECORD_INTERVAL_MS - 1;
        wait_ms = MIN(wait_ms, (uint64_t)leader->oldest.clock_ms - (uint64_t)expired_ms);
        if (leader->oldest.clock_ms <= expired_ms) {
            TRY(skip_objects(hosted, TIER_BY_CLOCK, expired_ms, &start.value, reterr));
        }
    }
    int64_t excess_end =
        leader->published.bytes_end - (int64_t)MIN(options->retention_bytes, (uint64_t)INT64_MAX);
    if (options->retention_bytes > 0 && leader->oldest.bytes_end <= excess_end) {
        TRY(skip_objects(hosted, TIER_BY_BYTES, excess_end, &start.value, reterr));
    }
    if (start.value > mark->start) {
        struct replica_proposal proposal;
        hosted_wake(hosted);
        return replica_trim(hosted->replica, start, &proposal, reterr);
    }
    leader->expiry_ns = hosted->broker->now_ns + (wait_ms * NS_PER_MS);
    hosted_wake_at(hosted, leader->expiry_ns);
    return PYR_OK;
}

static void poll_retention(struct tier_leader *leader, const struct tier_mark *mark)
{
    struct hosted_partition *hosted = leader->hosted;
    struct pyr_error error;

    if (mark->start >= mark->end || leader->published.phase != mark->phase ||
        !has_come(hosted, leader->expiry_ns)) {
        return;
    }
    enum pyr_err err = apply_retention(leader, mark, &error);
    if (err == PYR_OK && leader->failure_count == 0) {
        leader->error.code = PYR_OK;
    } else if (err != PYR_OK && err != PYR_ERR_BUSY) {
        err_wrap(&error, "cannot apply retention (`pyralog topic trim` still works)");
        report_error(leader, &error);
        leader->expiry_ns = hosted->broker->now_ns + REFRESH_NS;
        hosted_wake_at(hosted, leader->expiry_ns);
    }
}

/* -- When to upload -- */

/* Return whether the disk of a live replica is tight, or worse. */
static bool is_space_low(const struct hosted_partition *hosted)
{
    for (int32_t index = replica_status(hosted->replica).peer_count; index-- > 0;) {
        struct node_id node = replica_peer(hosted->replica, index).id->node;
        const struct peer *peer = broker_find_peer(hosted->broker, node);
        if (epoch_node_is_valid(node) &&
            hosted->broker->node->disk->states[node.value] != DISK_OK &&
            (!peer || peer_is_alive(peer))) {
            return true;
        }
    }
    return false;
}

/* Once a second, wake the leaders that have a replica on a disk that is low on space. */
static enum task_result watch_disks(struct task *task)
{
    for (struct hosted_partition *one = task->broker->all; one; one = one->all_next) {
        const struct tier_partition *tier = tier_partition_of(one);
        if (tier && tier->leader && !one->is_closing && is_space_low(one)) {
            hosted_wake(one);
        }
    }
    return task_sleep(task, task->broker->now_ns + NS_PER_S);
}

static void stop_disk_watch(struct task *task)
{
    tier_shard_of(task->broker)->disk_watch = NULL;
}

static const struct task_kind disk_watch_task = {
    .activity = "watching the disks of tiered partitions",
    .scope = TASK_SCOPE_SHARD,
    .bytes = sizeof(struct task),
    .steps = {watch_disks},
    .stop = stop_disk_watch,
};

static uint64_t backlog_ns(const struct tier_leader *leader)
{
    int64_t age_ms = partition_now_ms(leader->hosted->partition) - leader->waiting_ms;
    return leader->waiting_ms > 0 && age_ms > 0 ? (uint64_t)age_ms * NS_PER_MS : 0;
}

/* Make the backlog due if it is old enough. A new leader does not wait, so that frequent elections
 * cannot postpone the upload. */
static void age_backlog(struct tier_leader *leader, const struct tier_mark *mark, bool is_low)
{
    struct hosted_partition *hosted = leader->hosted;
    const struct remote_options *options = &hosted->broker->node->remote;
    const struct record_bounds bounds = partition_record_bounds(hosted->partition);
    uint64_t interval_ns = leader->published.phase == mark->phase ? options->interval_ns : 0;

    if (tier_mark_next(mark) >= bounds.committed.value || tier_mode_of(mark->phase) != TIER_ON) {
        leader->waiting_ms = 0;
        return;
    }
    if (leader->waiting_ms == 0) {
        leader->waiting_ms = replica_suffix(hosted->replica, tier_mark_next(mark)).clock_ms;
    }
    if (is_low && replica_suffix(hosted->replica, bounds.start.value).bytes >
                      options->object_bytes / SMALL_LOG_SHARE) {
        interval_ns = MIN(interval_ns, NS_PER_S);
    }
    /* The backlog's age is an estimate, so it alone must not cause a stream of small objects. */
    uint64_t due_ns = hosted->broker->now_ns + interval_ns - MIN(interval_ns, backlog_ns(leader));
    if (!leader->round &&
        has_come(hosted, MAX(due_ns, leader->published.time_ns + (interval_ns / 2)))) {
        leader->due_end = bounds.committed.value;
    }
}

static bool round_is_due(struct tier_leader *leader, const struct tier_mark *mark)
{
    struct hosted_partition *hosted = leader->hosted;
    const struct tier_published *published = &leader->published;
    const struct remote_options *options = &hosted->broker->node->remote;
    int64_t limit = 0;

    if (tier_mode_of(mark->phase) != TIER_ON) { /* An empty manifest makes all objects garbage. */
        return published->phase != mark->phase && options->store;
    }
    if (published->phase != mark->phase || leader->failure_count > 0 ||
        tier_object_is_due(leader, tier_mark_next(mark), &limit)) {
        return true;
    }
    if (leader->settings_ns <= hosted->broker->now_ns) {
        leader->settings_ns = hosted->broker->now_ns + TIER_CHECK_NS;
        leader->has_new_settings =
            checksum_crc32c(0, tier_settings_text(hosted)) != published->settings_crc;
    }
    hosted_wake_at(hosted, leader->settings_ns);
    return (leader->has_new_settings || published->start < mark->start) &&
           has_come(hosted, published->time_ns + MIN(options->interval_ns, REFRESH_NS));
}

/* Record the result of a round or of an attach. */
static void note_result(struct tier_leader *leader, enum pyr_err err, const struct pyr_error *error)
{
    if (err == PYR_ERR_BUSY) {
        return;
    }
    (void)tier_round_end(leader);
    hosted_wake(leader->hosted);
    if (err == PYR_OK) {
        leader->error.code = PYR_OK;
        leader->failure_count = 0;
        leader->has_new_settings = false;
        leader->expiry_ns = 0;
        return;
    }
    leader->failure_count = MIN(leader->failure_count + 1, RETRY_DOUBLINGS);
    leader->retry_ns =
        leader->hosted->broker->now_ns + ((uint64_t)TIER_RETRY_NS << leader->failure_count);
    if (leader->failure_count > TIER_BRIEF_FAILURES || err == PYR_ERR_TIMEOUT) {
        report_error(leader, error);
    }
}

/* Do the work of a settled leader. Return false if that must be tried again soon. */
static bool lead(struct tier_leader *leader)
{
    struct hosted_partition *hosted = leader->hosted;
    const struct tier_mark mark = *replica_tier_mark(hosted->replica);
    bool is_low = is_space_low(hosted);
    struct pyr_error error;

    if (tier_is_attaching(hosted)) {
        if (has_come(hosted, leader->retry_ns)) {
            note_result(leader, tier_attach_poll(hosted, &error), &error);
        }
        return true;
    }
    if (replica_tier_delete_local(hosted->replica, is_low) != PYR_OK) {
        hosted_wake_at(hosted, hosted->broker->now_ns + TIER_RETRY_NS);
    }
    if (tier_settings_of(hosted).phase !=
        mark.phase) { /* A lower phase means that the settings are stale. */
        leader->oldest.end = 0;
        return tier_round_end(leader) &&
               (tier_settings_of(hosted).phase < mark.phase ||
                replica_tier_start_phase(hosted->replica, tier_settings_of(hosted).phase) ==
                    PYR_OK);
    }
    age_backlog(leader, &mark, is_low);
    poll_retention(leader, &mark);
    if (list_is_linked(&leader->link) ||
        (has_come(hosted, leader->retry_ns) && round_is_due(leader, &mark))) {
        note_result(leader, tier_round_poll(leader, &error), &error);
    }
    return true;
}

/* Return the state of the leader of @epoch, or NULL if out of memory. It lasts for the whole
 * epoch, so that no stamp is used twice. */
static struct tier_leader *leader_of(struct hosted_partition *hosted, uint32_t epoch)
{
    struct broker_shard *broker = hosted->broker;

    if (!tier_shard_of(broker)->disk_watch) {
        tier_shard_of(broker)->disk_watch = task_start_on_shard(&disk_watch_task, broker);
    }
    if ((!tier_shard_of(broker)->uploads &&
         !IO_RESIZE(broker->io, &tier_shard_of(broker)->uploads, 0, 1)) ||
        (!tier_partition_of(hosted)->leader &&
         !IO_RESIZE(broker->io, &tier_partition_of(hosted)->leader, 0, 1))) {
        return NULL;
    }
    struct tier_leader *leader = tier_partition_of(hosted)->leader;
    if (leader && leader->stamp.epoch != epoch) {
        *leader = (struct tier_leader){.hosted = hosted, .stamp.epoch = epoch};
    }
    return leader;
}

void tier_poll(struct hosted_partition *hosted)
{
    const struct replica_status status = replica_status(hosted->replica);
    struct tier_leader *leader = tier_partition_of(hosted)->leader;
    bool leads =
        status.role == CONSENSUS_LEADER && !hosted->is_closing && !hosted_is_unconfirmed(hosted);
    bool may_continue = leads && replica_tier_mark(hosted->replica) && leader &&
                        leader->stamp.epoch == (uint32_t)status.epoch;

    tier_collect_poll(hosted);
    if ((leader && !may_continue && !tier_round_end(leader)) || !leads) {
        return;
    }
    leader = leader_of(hosted, (uint32_t)status.epoch);
    if (!leader || !replica_tier_is_settled(hosted->replica) || !lead(leader)) {
        hosted_wake_at(hosted, hosted->broker->now_ns + TIER_RETRY_NS);
    }
}

void tier_configure(struct hosted_partition *hosted, const struct tier_settings *settings)
{
    tier_partition_of(hosted)->settings = *settings;
    if (tier_partition_of(hosted)->leader) {
        tier_partition_of(hosted)->leader->expiry_ns = 0;
        /* This shard's view of the metadata may lag a little. */
        tier_partition_of(hosted)->leader->settings_ns = hosted->broker->now_ns + NS_PER_S;
    }
    if (settings->phase > 0) {
        hosted_wake(hosted);
    }
}

bool tier_status(const struct hosted_partition *hosted, struct tier_status *ret_status)
{
    const struct tier_partition *tier = tier_partition_of(hosted);
    const struct tier_leader *leader = tier ? tier->leader : NULL;
    const struct tier_mark *mark = replica_tier_mark(hosted->replica);
    if (!leader || !mark || tier_mode_of(tier_settings_of(hosted).phase) != TIER_ON ||
        !replica_leads(hosted->replica, NULL)) {
        return false;
    }
    int64_t bytes =
        leader->published.bytes_end - (leader->oldest.bytes_end - leader->oldest.position);
    *ret_status = (struct tier_status){
        .start = mark->start,
        .local_start = replica_local_start(hosted->replica).value,
        .uploaded_end = tier_mark_next(mark),
        .remote_bytes =
            mark->start < mark->end && leader->oldest.end > 0 && bytes > 0 ? (uint64_t)bytes : 0,
        .backlog_bytes = replica_suffix(hosted->replica, tier_mark_next(mark)).bytes,
        .backlog_ns = backlog_ns(leader),
        .error = leader->error.code != PYR_OK ? leader->error.message : NULL};
    return true;
}

void tier_forget(struct hosted_partition *hosted)
{
    if (tier_partition_of(hosted)->leader) {
        bool has_ended = tier_round_end(tier_partition_of(hosted)->leader);
        ASSERT(has_ended);
        io_free(hosted->broker->io, tier_partition_of(hosted)->leader);
    }
    tier_collect_forget(hosted);
}

void tier_close(struct broker_shard *broker)
{
    struct object_store *store = broker->node->remote.store;
    bool is_used = tier_shard_of(broker)->uploads || tier_shard_of(broker)->cache ||
                   tier_shard_of(broker)->owner || tier_shard_of(broker)->collector;

    while (store && is_used && io_loop_pending(broker->loop) > 0) {
        store->cancel(store, broker->loop);
        io_loop_wait(broker->loop, io_now_mono_ns(broker->io) + BROKER_POLL_NS);
        (void)io_loop_dispatch(broker->loop);
    }
    tier_collect_close(broker);
    tier_cache_close(broker);
    tier_owner_close(broker);
    io_free(broker->io, tier_shard_of(broker)->uploads);
}
