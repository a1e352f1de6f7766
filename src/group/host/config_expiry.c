/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deletes the settings of groups that do not exist, once neither the group nor its settings have
 * changed for offsets.retention.minutes.
 *
 * The controller stores the settings, but only the coordinator knows whether a group is in use.
 * While it is, the coordinator has the settings written again from time to time, so the time of
 * their record tells any later coordinator roughly when they were last used.
 */
#include "base/time_units.h"
#include "group/host/coordinator.h"
#include "node/service/admin_ops.h"
#include "node/service/backlog.h"
#include "node/shard/metadata_view.h"

/* The record of the settings may predate their last use by the retention time divided by this. */
enum { RENEWALS_PER_RETENTION = 8 };

enum config_action { CONFIG_KEEP, CONFIG_RENEW, CONFIG_EXPIRE };

struct config_expiry {
    struct task task;
    struct groups *groups;
    /* The groups with settings that a client has deleted. Each version is the time of that. */
    struct kv_map deletions;
    uint64_t due_ns;                      /* When the next pass over the settings begins. */
    char group[GROUP_NAME_BYTES_MAX + 1]; /* The last group that this pass has checked. */
    enum config_action action;            /* What the settings of that group need. */
};

static enum config_action choose_config_action(const struct config_expiry *expiry,
                                               const struct cluster_group_config *config)
{
    const struct groups *groups = expiry->groups;
    int64_t retention_ms = groups_retention_ms(groups);
    int64_t renewal_ms = retention_ms / RENEWALS_PER_RETENTION;
    int64_t used_ms = offsets_written_ms(groups->offsets, config->group);
    struct kv_view deletion;

    if (kv_map_get(&expiry->deletions, config->group, &deletion)) {
        used_ms = MAX(used_ms, deletion.version);
    }
    int64_t now_ms = partition_now_ms(groups->hosted->partition);
    if (MIN(used_ms, now_ms) - config->written_ms > renewal_ms) {
        return CONFIG_RENEW;
    }
    bool is_old = now_ms - config->written_ms >= renewal_ms + retention_ms;
    if (is_old && !groups_presence(groups, config->group).exists) {
        return CONFIG_EXPIRE;
    }
    return CONFIG_KEEP;
}

static void forget_deleted_configs(struct config_expiry *expiry, const struct metadata_view *view)
{
    struct kv_view next;

    for (bool has_next = kv_map_seek(&expiry->deletions, (struct bytes){0}, &next); has_next;) {
        const struct bytes group = next.key;
        has_next = kv_map_next(&expiry->deletions, &next);
        if (view_group_config(view, group).overrides.count == 0) {
            (void)kv_map_delete(&expiry->deletions, group);
        }
    }
}

/* Continue the pass until `group` names settings that must be renewed or deleted. */
static enum task_result find_due_config(struct task *task)
{
    enum { CONFIGS_PER_CHECK = 64 };

    struct config_expiry *expiry = (struct config_expiry *)task;
    const struct metadata_view *view = service_metadata(task->broker);
    int32_t number = 0;

    if (!coordinator_host_is_serving(&expiry->groups->host) || view->group_config_count == 0) {
        return TASK_DONE;
    }
    if (expiry->due_ns > task->broker->now_ns) {
        return task_sleep(task, expiry->due_ns);
    }
    (void)cluster_log_topic(&task->hosted->id, &number);
    for (uint32_t index = view_group_config_after(view, bytes_of_text(expiry->group));
         view->is_current && index < view->group_config_count; index++) {
        const struct cluster_group_config *config = view->group_configs[index];
        string_copy(config->group, expiry->group, sizeof expiry->group);
        bool is_coordinator = offsets_partition(config->group, OFFSETS_PARTITIONS) == number;
        expiry->action = is_coordinator ? choose_config_action(expiry, config) : CONFIG_KEEP;
        if (expiry->action != CONFIG_KEEP) {
            return TASK_NEXT;
        }
        if ((index + 1) % CONFIGS_PER_CHECK == 0 && backlog_slice_is_over(task->broker)) {
            task_wake(task);
            return TASK_WAIT;
        }
    }
    forget_deleted_configs(expiry, view);
    expiry->group[0] = '\0';
    expiry->due_ns = task->broker->now_ns + GROUP_EXPIRY_CHECK_NS;
    return task_sleep(task, expiry->due_ns);
}

/* Submit an empty list of changes, which either keeps all settings or replaces them. */
static enum task_result rewrite_config(struct task *task)
{
    enum { TIMEOUT_MS = 5000 };

    const struct config_expiry *expiry = (struct config_expiry *)task;
    const struct topic_op request = {
        .op = {.kind = OP_GROUP_CONFIG_ALTER, .timeout_ms = TIMEOUT_MS},
        .args = {.group = bytes_of_text(expiry->group),
                 .replaces_configs = expiry->action == CONFIG_EXPIRE}};

    return task_submit(task, &request.op, sizeof request);
}

static enum task_result check_rewrite(struct task *task)
{
    const struct op *response = task_response(task);

    if (response->status != STATUS_OK) { /* The next pass finds these settings again. */
        return task_fail(task, "cannot renew or expire the settings of the group '%.64s': %s",
                         ((struct config_expiry *)task)->group, response->message);
    }
    return TASK_REPEAT;
}

static void stop_config_expiry(struct task *task)
{
    struct config_expiry *expiry = (struct config_expiry *)task;

    kv_map_clear(&expiry->deletions);
    expiry->groups->config_expiry = nullptr;
}

static const struct task_kind config_expiry_task = {
    .activity = "expiring group settings",
    .scope = TASK_SCOPE_EPOCH,
    .bytes = sizeof(struct config_expiry),
    .steps = {find_due_config, rewrite_config, check_rewrite},
    .stop = stop_config_expiry,
    .is_only_logged = true,
};

void config_expiry_start(struct groups *groups)
{
    struct broker_shard *broker = groups->hosted->broker;

    if (groups->config_expiry || service_metadata(broker)->group_config_count == 0) {
        return;
    }
    groups->config_expiry = task_start(&config_expiry_task, groups->hosted);
    if (groups->config_expiry) {
        groups->config_expiry->groups = groups;
        kv_map_init(&groups->config_expiry->deletions, broker->io, prng_next(&broker->prng),
                    UINT64_MAX);
    }
}

void config_expiry_restart(struct groups *groups, struct bytes name)
{
    const struct metadata_view *view = service_metadata(groups->hosted->broker);

    if (groups->config_expiry && view_group_config(view, name).overrides.count > 0) {
        IGNORE_ERROR(kv_map_put(&groups->config_expiry->deletions, name, (struct bytes){0},
                                partition_now_ms(groups->hosted->partition), nullptr),
                     "the settings expire as if the group had not been deleted");
    }
}
