/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/tier.h"

#include "base/checksum.h"
#include "base/time_units.h"
#include "io/grow.h"
#include "node/peer/heartbeat.h"
#include "partition/replica/tier.h"
#include "tier/host/attach.h"
#include "tier/host/collect.h"
#include "tier/host/retention.h"

/* A replica announces no event when it can propose again, so a leader looks this often. */
#define BACKPRESSURE_NS (125 * NS_PER_MS)

#define REFRESH_NS        (10 * NS_PER_S) /* Between manifests that add no objects. */
#define SETTINGS_CHECK_NS (60 * NS_PER_S)

/* Shorter failures are normal: a new store, for example, briefly has no owner. */
#define BRIEF_FAILURE_NS NS_PER_S

/* Low disk space hurries only logs above object_bytes divided by this. */
enum { SMALL_LOG_SHARE = 64 };

/* Return whether @due_ns has come. If not, wake @hosted at that time. */
static bool has_come(struct hosted_partition *hosted, uint64_t due_ns)
{
    if (due_ns > hosted->broker->now_ns) {
        hosted_wake_at(hosted, due_ns);
    }
    return due_ns <= hosted->broker->now_ns;
}

static void poll_again_soon(struct hosted_partition *hosted)
{
    hosted_wake_at(hosted, hosted->broker->now_ns + BACKPRESSURE_NS);
}

/* -- The leader's tasks -- */

struct tier_leader *tier_leader_of(const struct task *task)
{
    struct tier_leader *leader = tier_partition_of(task->hosted)->leader;
    ASSERT(leader && leader->stamp.epoch == (uint32_t)task->epoch);

    return leader;
}

static void start_work(struct tier_leader *leader, enum tier_work work)
{
    static const struct task_kind *const kinds[TIER_WORK_COUNT] = {
        [TIER_ATTACHING] = &tier_attach_task,
        [TIER_UPLOADING] = &tier_round_task,
        [TIER_EXPIRING] = &tier_retention_task,
        [TIER_COLLECTING] = &tier_collect_task};

    if (!leader->tasks[work]) {
        leader->tasks[work] = task_start(kinds[work], leader->hosted);
    }
    if (!leader->tasks[work]) {
        poll_again_soon(leader->hosted);
    }
}

static void cancel_work(struct tier_leader *leader, enum tier_work work)
{
    if (leader->tasks[work]) {
        task_cancel(leader->tasks[work]);
    }
    ASSERT(!leader->tasks[work]);
}

static void cancel_all_work(struct tier_leader *leader)
{
    for (enum tier_work work = 0; work < TIER_WORK_COUNT; work++) {
        cancel_work(leader, work);
    }
}

void tier_stop_work(struct task *task)
{
    struct tier_leader *leader = tier_leader_of(task);

    for (enum tier_work work = 0; work < TIER_WORK_COUNT; work++) {
        if (leader->tasks[work] == task) {
            leader->tasks[work] = nullptr;
        }
    }
    hosted_wake(leader->hosted); /* More work may be due. */
}

enum task_result tier_await_replica(struct task *task)
{
    poll_again_soon(task->hosted);
    return task_await_partition(task);
}

/* -- Low disk space -- */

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
    bool has_leader = false;

    for (struct hosted_partition *one = task->broker->all; one; one = one->all_next) {
        const struct tier_partition *tier = tier_partition_of(one);
        if (!tier || !tier->leader || one->is_closing ||
            replica_status(one->replica).role != CONSENSUS_LEADER) {
            continue;
        }
        has_leader = true;
        if (is_space_low(one)) {
            hosted_wake(one);
        }
    }
    return has_leader ? task_sleep(task, task->broker->now_ns + NS_PER_S) : TASK_DONE;
}

static void stop_disk_watch(struct task *task)
{
    tier_shard_of(task->broker)->disk_watch = nullptr;
}

static const struct task_kind disk_watch_task = {
    .activity = "watching the disks of tiered partitions",
    .scope = TASK_SCOPE_SHARD,
    .bytes = sizeof(struct task),
    .steps = {watch_disks},
    .stop = stop_disk_watch,
};

/* -- When to upload -- */

static uint64_t backlog_ns(const struct tier_leader *leader)
{
    int64_t age_ms = partition_now_ms(leader->hosted->partition) - leader->waiting_ms;

    return leader->waiting_ms > 0 && age_ms > 0 ? (uint64_t)age_ms * NS_PER_MS : 0;
}

/* Note since when the records after @mark have waited. Return whether there are any. */
static bool note_backlog(struct tier_leader *leader, const struct tier_mark *mark)
{
    const struct hosted_partition *hosted = leader->hosted;

    if (tier_mode_of(mark->phase) != TIER_ON ||
        tier_mark_next(mark) >= partition_record_bounds(hosted->partition).committed.value) {
        leader->waiting_ms = 0;
        return false;
    }
    if (leader->waiting_ms == 0) {
        leader->waiting_ms = replica_suffix(hosted->replica, tier_mark_next(mark)).clock_ms;
    }
    return true;
}

void tier_age_backlog(struct tier_leader *leader)
{
    struct hosted_partition *hosted = leader->hosted;
    const struct tier_mark *mark = replica_tier_mark(hosted->replica);
    const struct remote_options *options = &hosted->broker->node->remote;
    const struct record_bounds bounds = partition_record_bounds(hosted->partition);

    if (!note_backlog(leader, mark)) {
        return;
    }
    /* A new leader does not wait, so that frequent elections cannot postpone the upload. */
    uint64_t interval_ns = leader->published.phase == mark->phase ? options->interval_ns : 0;
    if (is_space_low(hosted) && replica_suffix(hosted->replica, bounds.start.value).bytes >
                                    tier_object_bytes(hosted->broker) / SMALL_LOG_SHARE) {
        interval_ns = MIN(interval_ns, NS_PER_S);
    }
    /* The backlog's age is an estimate, so it alone must not cause a stream of small objects. */
    uint64_t due_ns = hosted->broker->now_ns + interval_ns - MIN(interval_ns, backlog_ns(leader));
    if (has_come(hosted, MAX(due_ns, leader->published.time_ns + (interval_ns / 2)))) {
        leader->due_end = bounds.committed.value;
    }
}

static bool is_round_due(struct tier_leader *leader, const struct tier_mark *mark)
{
    struct hosted_partition *hosted = leader->hosted;
    const struct tier_published *published = &leader->published;
    const struct remote_options *options = &hosted->broker->node->remote;
    int64_t limit = 0;

    if (tier_mode_of(mark->phase) != TIER_ON) { /* An empty manifest makes all objects garbage. */
        return published->phase != mark->phase && options->store;
    }
    if (published->phase != mark->phase ||
        tier_object_is_due(leader, tier_mark_next(mark), &limit)) {
        return true;
    }
    if (leader->settings_ns <= hosted->broker->now_ns) {
        leader->settings_ns = hosted->broker->now_ns + SETTINGS_CHECK_NS;
        leader->has_new_settings =
            checksum_crc32c(0, tier_settings_text(hosted)) != published->settings_crc;
    }
    hosted_wake_at(hosted, leader->settings_ns);
    return (leader->has_new_settings || published->start < mark->start) &&
           has_come(hosted, published->time_ns + MIN(options->interval_ns, REFRESH_NS));
}

/* -- Leading -- */

/* Bring the log to the @phase of the topic's settings, which differs from that of @mark. */
static void change_phase(struct tier_leader *leader, const struct tier_mark *mark, uint32_t phase)
{
    /* No task may propose a mark of the old phase after that of the new one. */
    cancel_work(leader, TIER_UPLOADING);
    cancel_work(leader, TIER_EXPIRING);
    leader->oldest = (struct tier_entry){0};
    /* A lower phase means that the settings are stale. */
    if (phase > mark->phase && replica_tier_start_phase(leader->hosted->replica, phase) != PYR_OK) {
        poll_again_soon(leader->hosted);
    }
}

/* Start the work that is due on a leader whose marks are all committed. */
static void start_due_work(struct tier_leader *leader)
{
    struct hosted_partition *hosted = leader->hosted;
    const struct tier_mark mark = *replica_tier_mark(hosted->replica);
    uint32_t phase = tier_settings_of(hosted).phase;

    if (tier_is_attaching(hosted)) {
        start_work(leader, TIER_ATTACHING);
        return;
    }
    if (replica_tier_delete_local(hosted->replica, is_space_low(hosted)) != PYR_OK) {
        poll_again_soon(hosted);
    }
    if (tier_has_garbage(leader, &mark) && has_come(hosted, leader->collected.next_ns)) {
        start_work(leader, TIER_COLLECTING);
    }
    if (phase != mark.phase) {
        change_phase(leader, &mark, phase);
        return;
    }
    if (tier_has_uploaded_records(leader, &mark) && has_come(hosted, leader->expiry_ns)) {
        start_work(leader, TIER_EXPIRING);
    }
    if (leader->tasks[TIER_UPLOADING]) { /* Later records wait for a round of their own. */
        (void)note_backlog(leader, &mark);
        return;
    }
    tier_age_backlog(leader);
    if (is_round_due(leader, &mark)) {
        start_work(leader, TIER_UPLOADING);
    }
}

/* Return the state of @hosted as the leader of @epoch, or NULL if out of memory. */
static struct tier_leader *become_leader(struct hosted_partition *hosted, uint32_t epoch)
{
    struct tier_partition *tier = tier_partition_of(hosted);
    struct tier_shard *shard = tier_shard_of(hosted->broker);

    if (!tier->leader && !IO_RESIZE(hosted->broker->io, &tier->leader, 0, 1)) {
        return nullptr;
    }
    if (tier->leader->stamp.epoch != epoch) {
        cancel_all_work(tier->leader);
        *tier->leader = (struct tier_leader){.hosted = hosted, .stamp.epoch = epoch};
    }
    if (!shard->disk_watch) {
        shard->disk_watch = task_start_on_shard(&disk_watch_task, hosted->broker);
    }
    return shard->disk_watch ? tier->leader : nullptr;
}

void tier_poll(struct hosted_partition *hosted)
{
    const struct replica_status status = replica_status(hosted->replica);

    if (status.role != CONSENSUS_LEADER || hosted->is_closing) {
        return;
    }
    struct tier_leader *leader = tier_partition_of(hosted)->leader;
    bool is_unconfirmed = hosted_is_unconfirmed(hosted);
    if (leader && (is_unconfirmed || !replica_tier_mark(hosted->replica))) {
        cancel_all_work(leader);
    }
    if (is_unconfirmed) { /* NOD-7 */
        return;
    }
    leader = become_leader(hosted, (uint32_t)status.epoch);
    if (leader && replica_tier_is_settled(hosted->replica)) {
        start_due_work(leader);
    } else {
        poll_again_soon(hosted);
    }
}

void tier_configure(struct hosted_partition *hosted, const struct tier_settings *settings)
{
    struct tier_partition *tier = tier_partition_of(hosted);

    tier->settings = *settings;
    if (tier->leader) {
        tier->leader->expiry_ns = 0;
        /* This shard's view of the metadata may lag a little. */
        tier->leader->settings_ns = hosted->broker->now_ns + NS_PER_S;
    }
    hosted_wake(hosted);
}

/* -- Status -- */

/* Return why the work of @leader keeps failing, or NULL. Garbage delays no record, so the failures
 * of its collection are only logged. */
static const char *lasting_failure(const struct tier_leader *leader)
{
    for (enum tier_work work = 0; work < TIER_WORK_COUNT; work++) {
        const struct task *task = leader->tasks[work];
        if (task && work != TIER_COLLECTING && task->failure_count > 0 &&
            task->broker->now_ns >= task->failing_ns + BRIEF_FAILURE_NS) {
            return task->failure;
        }
    }
    return nullptr;
}

bool tier_status(const struct hosted_partition *hosted, struct tier_status *ret_status)
{
    const struct tier_partition *tier = tier_partition_of(hosted);
    const struct tier_mark *mark = replica_tier_mark(hosted->replica);

    if (!tier || !tier->leader || !mark || tier_mode_of(tier->settings.phase) != TIER_ON ||
        !replica_leads(hosted->replica, nullptr)) {
        return false;
    }
    const struct tier_leader *leader = tier->leader;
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
        .error = lasting_failure(leader)};
    return true;
}
