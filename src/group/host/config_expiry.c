/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deletes the settings of groups that do not exist, once neither the group nor its settings have
 * changed for offsets.retention.minutes.
 *
 * The controller stores the settings, but only the coordinator knows whether a group is in use. It
 * keeps the times in memory, so a new coordinator waits the full time for a group that is gone.
 */
#include "base/checksum.h"
#include "base/time_units.h"
#include "group/host/coordinator.h"
#include "node/service/admin_ops.h"
#include "node/service/backlog.h"
#include "node/shard/metadata_view.h"

struct config_expiry {
    struct task task;
    struct groups *groups;
    /* For each group with settings: their checksum, and as the version the time of the last use. */
    struct kv_map uses;
    uint64_t due_ns;                      /* When the next pass over the settings begins. */
    char group[GROUP_NAME_BYTES_MAX + 1]; /* The last group that this pass has checked. */
};

/* Update the last use of @config, and return whether it has expired. */
static bool has_expired(struct config_expiry *expiry, const struct cluster_group_config *config)
{
    const struct groups *groups = expiry->groups;
    int64_t now_ms = partition_now_ms(groups->hosted->partition);
    uint32_t checksum = checksum_crc32c(0, config->overrides);
    const struct bytes value = {(const uint8_t *)&checksum, sizeof checksum};
    struct kv_view known;
    bool is_unchanged =
        kv_map_get(&expiry->uses, config->group, &known) && bytes_equal(known.value, value);
    int64_t used_ms = is_unchanged ? known.version : now_ms;

    used_ms = MAX(used_ms, offsets_written_ms(groups->offsets, config->group));
    return kv_map_put(&expiry->uses, config->group, value, used_ms, NULL) == PYR_OK &&
           used_ms <= now_ms - groups_retention_ms(groups) &&
           !groups_presence(groups, config->group).exists;
}

static void forget_deleted_configs(struct config_expiry *expiry, const struct metadata_view *view)
{
    struct kv_view next;

    for (bool has_next = kv_map_seek(&expiry->uses, (struct bytes){0}, &next); has_next;) {
        const struct bytes group = next.key;
        has_next = kv_map_next(&expiry->uses, &next);
        if (view_group_config(view, group).overrides.count == 0) {
            (void)kv_map_delete(&expiry->uses, group);
        }
    }
}

/* Continue the pass until `group` names expired settings. */
static enum task_result find_expired_config(struct task *task)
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
        if (offsets_partition(config->group, OFFSETS_PARTITIONS) == number &&
            has_expired(expiry, config)) {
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

static enum task_result delete_config(struct task *task)
{
    enum { TIMEOUT_MS = 5000 };

    const struct config_expiry *expiry = (struct config_expiry *)task;
    const struct topic_op request = {
        .op = {.kind = OP_GROUP_CONFIG_ALTER, .timeout_ms = TIMEOUT_MS},
        .args = {.group = bytes_of_text(expiry->group), .replaces_configs = true}};

    return task_submit(task, &request.op, sizeof request);
}

static enum task_result check_deletion(struct task *task)
{
    const struct op *response = task_response(task);

    if (response->status != STATUS_OK) { /* The next pass finds these settings again. */
        return task_fail(task, "cannot delete the settings of the unused group '%.64s': %s",
                         ((struct config_expiry *)task)->group, response->message);
    }
    return TASK_REPEAT;
}

static void stop_config_expiry(struct task *task)
{
    struct config_expiry *expiry = (struct config_expiry *)task;

    kv_map_clear(&expiry->uses);
    expiry->groups->config_expiry = NULL;
}

static const struct task_kind config_expiry_task = {
    .activity = "expiring group settings",
    .scope = TASK_SCOPE_EPOCH,
    .bytes = sizeof(struct config_expiry),
    .steps = {find_expired_config, delete_config, check_deletion},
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
        kv_map_init(&groups->config_expiry->uses, broker->io, prng_next(&broker->prng), UINT64_MAX);
    }
}

void config_expiry_restart(struct groups *groups, struct bytes name)
{
    if (groups->config_expiry) {
        (void)kv_map_delete(&groups->config_expiry->uses, name);
    }
}
