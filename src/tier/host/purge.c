/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/purge.h"

#include "base/time_units.h"
#include "node/controller/metadata_manager.h"
#include "tier/host/key_scan.h"
#include "tier/host/state.h"
#include "tier/index.h"

/* A PUT may take effect this long after it has failed, or after its sender was deposed. */
enum { LATE_PUT_MS = 60000 };

/* Its replica is that of the metadata log, so it ends when this node stops being the controller. */
struct purge {
    struct task task;
    struct topic_id topic;
    char name[TOPIC_NAME_BYTES_MAX + 1];
    int64_t since_ms;             /* When the topic stopped being restorable. */
    struct object_request marker; /* The PUT of the topic's `deleted` key. */
    uint64_t marked_check;        /* The first ownership check after that PUT. */
    uint64_t late_marker_ns;      /* An earlier PUT of that key may take effect until this time. */
    struct key_scan *scan;
    bool is_complete; /* No key is left. */
};

/* Return @result, but name the topic if it is a failure. */
static enum task_result explain_purge(struct purge *purge, enum task_result result)
{
    char reason[sizeof purge->task.failure];

    if (result != TASK_FAILED) {
        return result;
    }
    memcpy(reason, purge->task.failure, sizeof reason);
    return task_fail(&purge->task, "cannot delete the objects of topic '%s': %s", purge->name,
                     reason);
}

/* Note that a PUT of the marker may still be on its way to the store. */
static void expect_late_marker(struct purge *purge)
{
    purge->late_marker_ns = purge->task.broker->now_ns + (LATE_PUT_MS * NS_PER_MS);
}

static enum task_result put_marker(struct task *task)
{
    struct purge *purge = (struct purge *)task;
    const struct log_id log = cluster_log_id(&purge->topic, 0);
    uint32_t generation = 0;

    TASK_TRY(explain_purge(
        purge, tier_owner_confirm(task, tier_owner_recent_check(task->broker), &generation)));
    purge->marker =
        (struct object_request){.verb = OBJECT_PUT, .data = {(uint8_t *)purge->name, 0}};
    tier_deleted_key(purge->marker.key, &log, generation);
    return task_object(task, &purge->marker);
}

static enum task_result scan_topic(struct task *task)
{
    struct purge *purge = (struct purge *)task;
    const struct log_id log = cluster_log_id(&purge->topic, 0);

    return key_scan_start(&purge->scan, task, &log, 0);
}

/* Ownership is confirmed after the marker is written. So a cluster that attaches either sees the
 * marker and skips the topic, or stops the purge before it deletes anything (TIR-6). */
static enum task_result note_marker(struct task *task)
{
    struct purge *purge = (struct purge *)task;

    if (purge->marker.error.code != PYR_OK) {
        expect_late_marker(purge);
        return explain_purge(purge, task_fail(task, "%s", purge->marker.error.message));
    }
    purge->marked_check = tier_owner_next_check(task->broker);
    return scan_topic(task);
}

/* Delete the keys of the topic, except @kept unless that is NULL. */
static enum task_result delete_topic_keys(struct purge *purge, const char *kept)
{
    uint64_t check = MAX(tier_owner_recent_check(purge->task.broker), purge->marked_check);
    ASSERT(purge->marked_check > 0 && purge->marker.error.code == PYR_OK); /* TIR-6 */

    TASK_TRY(tier_owner_confirm(&purge->task, check, &(uint32_t){0}));
    for (;;) {
        const char *key = nullptr;
        TASK_TRY(key_scan_peek(purge->scan, &key));
        if (!key) {
            return TASK_NEXT;
        }
        key_scan_advance(purge->scan, !kept || strcmp(key, kept) != 0);
    }
}

static enum task_result delete_all_but_marker(struct task *task)
{
    struct purge *purge = (struct purge *)task;

    return explain_purge(purge, delete_topic_keys(purge, purge->marker.key));
}

/* The marker stays for as long as a deposed leader's objects, or an earlier PUT of the marker
 * itself, may still arrive. Nothing would delete a key that appears after the last scan. */
static enum task_result await_late_puts(struct task *task)
{
    const struct purge *purge = (struct purge *)task;
    int64_t wait_ms = purge->since_ms + LATE_PUT_MS - partition_now_ms(task->hosted->partition);

    if (task->broker->now_ns < purge->late_marker_ns) {
        return task_sleep(task, purge->late_marker_ns);
    }
    if (wait_ms <= 0) {
        return TASK_NEXT;
    }
    return task_sleep(task,
                      task->broker->now_ns + ((uint64_t)MIN(wait_ms, LATE_PUT_MS) * NS_PER_MS));
}

static enum task_result delete_rest(struct task *task)
{
    struct purge *purge = (struct purge *)task;

    return explain_purge(purge, delete_topic_keys(purge, nullptr));
}

/* tier_finish_purge ends the task once the metadata has recorded its result. */
static enum task_result await_purge_record(struct task *task)
{
    ((struct purge *)task)->is_complete = true;
    return TASK_WAIT;
}

static void stop_purge(struct task *task)
{
    tier_shard_of(task->broker)->purge = nullptr;
}

static void clear_purge(struct task *task)
{
    struct purge *purge = (struct purge *)task;

    io_free(task->broker->io, purge->scan);
    purge->scan = nullptr;
    purge->marked_check = 0;
}

static const struct task_kind purge_task = {
    .activity = "purge_blocked",
    .scope = TASK_SCOPE_EPOCH,
    .bytes = sizeof(struct purge),
    .steps = {put_marker, note_marker, delete_all_but_marker, await_late_puts, scan_topic,
              delete_rest, await_purge_record},
    .stop = stop_purge,
    .clear = clear_purge,
    .retry_ns_max = TIER_RETRY_NS_MAX,
    .is_warning = true,
};

void tier_purge_poll(struct broker_shard *broker)
{
    struct metadata_manager *manager = broker->manager;
    struct tier_shard *shard = tier_shard_of(broker);
    struct cluster_topic topic;

    if (shard->purge || shard->unpurged_end == metadata_image_end(manager->meta) ||
        manager->log->is_closing || !replica_leads(manager->log->replica, nullptr) ||
        !manager_is_caught_up(manager)) {
        return;
    }
    if (!metadata_image_oldest_topic(manager->meta, CLUSTER_TOPIC_PURGING, &topic)) {
        shard->unpurged_end = metadata_image_end(manager->meta);
        return;
    }
    struct purge *purge = task_start(&purge_task, manager->log);
    if (purge) {
        purge->topic = topic.id;
        purge->since_ms = topic.since_ms;
        string_copy(bytes_of_text(topic.name), purge->name, sizeof purge->name);
        shard->purge = &purge->task;
        /* The previous controller may have sent a marker. Topics are purged one at a time, so only
         * the first purge of an epoch has to wait for it. */
        if (shard->purge_epoch != purge->task.epoch) {
            shard->purge_epoch = purge->task.epoch;
            expect_late_marker(purge);
        }
    }
}

enum pyr_err tier_finish_purge(struct broker_shard *broker,
                               const struct controller_ctx *ctx,
                               struct controller_result *change,
                               struct pyr_error *reterr)
{
    struct purge *purge = (struct purge *)tier_shard_of(broker)->purge;
    struct metadata_record record = {.kind = METADATA_RECORD_TOPIC};

    if (!purge || !purge->is_complete) {
        return PYR_OK;
    }
    if (!metadata_image_topic(ctx->meta, &purge->topic, &record.as.topic) ||
        topic_state(&record.as.topic) != CLUSTER_TOPIC_PURGING) {
        task_cancel(&purge->task);
        return PYR_OK;
    }
    record.as.topic.overrides.bytes = 0;
    return cluster_write_record(ctx, &record, change, reterr);
}
