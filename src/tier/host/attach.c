/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/attach.h"

#include <inttypes.h>

#include "node/internal.h"
#include "node/shard/metadata_view.h"
#include "partition/replica/tier.h"
#include "tier/host/cache.h"
#include "tier/host/key_scan.h"
#include "tier/host/owner.h"
#include "tier/host/tier.h"

struct attachment {
    struct task task;
    struct tier_reader reader;
    struct key_scan *scan;
    struct tier_stamp saved; /* The manifest to attach; its generation is 0 if there is none. */
};

static bool is_recreated(const struct hosted_partition *hosted)
{
    return assignment_epoch_of_creation(hosted->partition->assignment_epoch) > 0;
}

bool tier_is_attaching(const struct hosted_partition *hosted)
{
    const struct tier_settings settings = tier_settings_of(hosted);
    bool may_have_objects = is_recreated(hosted) ? tier_mode_of(settings.phase) == TIER_ON
                                                 : settings.source_generation > 0;
    if (!may_have_objects) {
        return false;
    }
    const struct tier_mark *mark = replica_tier_mark(hosted->replica);
    return !mark || tier_mode_of(mark->phase) == TIER_NEVER_ON;
}

/* Append the next batch that brings the log to the saved @manifest. */
static enum pyr_err append_next_batch(struct hosted_partition *hosted,
                                      const struct tier_index *manifest,
                                      struct pyr_error *reterr)
{
    int64_t end = partition_record_bounds(hosted->partition).end.value;
    const struct record_offset target = {MAX(manifest->start, manifest->end)};
    struct replica_response response;

    if (end < target.value) {
        uint8_t gap[BATCH_HEADER_BYTES];
        const struct bytes_mut batch = {gap, sizeof gap};
        const struct replica_request request = {.token = CONDITION_NONE,
                                                .expected_end = replica_status(hosted->replica).end,
                                                .is_restored = true};
        (void)batch_build_gap(batch, end, target.value);
        return hosted_append_if(hosted, batch, &request, &response, reterr);
    }
    if (replica_local_start(hosted->replica).value < target.value) {
        return replica_delete_records(hosted->replica, target, &response.proposal, reterr);
    }
    struct tier_mark mark = {.phase = is_recreated(hosted) ? tier_settings_of(hosted).phase
                                                           : TIER_FIRST_PHASE,
                             .manifest = manifest->stamp,
                             .start = manifest->start,
                             .end = manifest->end,
                             .timestamp_max = -1};
    for (uint32_t index = 0; index < manifest->count; index++) {
        int64_t timestamp = tier_index_entry(manifest, index).timestamp_max;
        mark.timestamp_max = MAX(timestamp, mark.timestamp_max);
    }
    mark.evicted_ms = mark.timestamp_max;
    return replica_tier_propose(hosted->replica, &mark, &response.proposal, reterr);
}

static enum task_result start_search(struct task *task)
{
    struct attachment *attachment = (struct attachment *)task;

    if (is_recreated(task->hosted)) {
        /* An empty listing proves nothing if it comes from the wrong store. */
        TASK_TRY(tier_owner_confirm(task, tier_owner_recent_check(task->broker), &(uint32_t){0}));
        attachment->saved = (struct tier_stamp){0};
        return key_scan_start(&attachment->scan, task, &task->hosted->id, 'm');
    }
    attachment->saved.generation = tier_settings_of(task->hosted).source_generation;
    return TASK_NEXT;
}

static enum task_result finish_search(struct task *task)
{
    struct attachment *attachment = (struct attachment *)task;

    if (!attachment->scan) {
        return TASK_NEXT;
    }
    return key_scan_find_newest_manifest(attachment->scan, &attachment->saved);
}

/* Each run decides from the committed log, and appends one batch at most. */
static enum task_result continue_attaching(struct task *task)
{
    struct tier_reader *reader = &((struct attachment *)task)->reader;
    struct hosted_partition *hosted = task->hosted;
    const struct replica_status status = replica_status(hosted->replica);
    const struct tier_stamp saved = ((struct attachment *)task)->saved;
    struct tier_index manifest = {0};
    struct pyr_error error;

    if (!tier_is_attaching(hosted)) {
        return TASK_DONE;
    }
    if (!replica_tier_is_settled(hosted->replica) || status.committed < status.end) {
        return tier_await_replica(task);
    }
    if (saved.generation == 0) {
        IGNORE_ERROR(replica_tier_start_phase(hosted->replica, tier_settings_of(hosted).phase),
                     "the next run tries again");
        return tier_await_replica(task);
    }
    tier_reader_bind_task(reader, task);
    TASK_TRY(tier_reader_step_result(reader, tier_load_manifest(reader, saved, &manifest)));
    enum pyr_err err = append_next_batch(hosted, &manifest, &error);
    if (err != PYR_OK && err != PYR_ERR_BUSY) { /* That would only be a full write cache. */
        return task_fail(task, "%s", error.message);
    }
    return tier_await_replica(task);
}

static void clear_attachment(struct task *task)
{
    struct attachment *attachment = (struct attachment *)task;

    tier_reader_release(&attachment->reader);
    io_free(task->broker->io, attachment->scan);
    attachment->scan = nullptr;
}

const struct task_kind tier_attach_task = {
    .activity = "attaching a partition",
    .scope = TASK_SCOPE_EPOCH,
    .bytes = sizeof(struct attachment),
    .steps = {start_search, finish_search, continue_attaching},
    .stop = tier_stop_work,
    .clear = clear_attachment,
    .retry_ns_max = TIER_RETRY_NS_MAX,
    .is_only_logged = true,
};

/* -- The topic's settings -- */

/* Return whether a manifest holds the setting @key of @topic, whose value is @text. */
static bool is_saved(const struct cluster_topic *topic, enum topic_config key, const char *text)
{
    const struct topic_config_info *info = topic_config_info(key);

    if (key <= TOPIC_CONFIG_RETENTION_BYTES || key == TOPIC_CONFIG_LOCAL_RETENTION_MS ||
        key == TOPIC_CONFIG_LOCAL_RETENTION_BYTES) {
        return true; /* The defaults of the new cluster must not delete records. */
    }
    if (key == TOPIC_CONFIG_WRITE_QUORUM &&
        topic->rules.write_quorum > quorum_majority(&topic->rules)) {
        return true; /* Nor must they weaken the topic. */
    }
    if (info->is_internal || info->group >= TOPIC_CONFIG_GROUP_TABLE ||
        key == TOPIC_CONFIG_MIGRATION_SOURCE) {
        return false;
    }
    return topic_config_override(topic, key) || topic_config_has_configured_default(topic, key) ||
           (info->standard && strcmp(text, info->standard) != 0);
}

size_t tier_describe_topic(const struct hosted_partition *hosted, struct bytes_mut out)
{
    const struct topic_id id = cluster_log_topic(&hosted->id, &(int32_t){0});
    const struct view_topic *found = view_topic_by_id(service_metadata(hosted->broker), &id);
    struct strbuf text = strbuf_of((char *)out.data, out.count);

    if (!found) {
        return 0;
    }
    const struct cluster_topic *topic = &found->topic;
    strbuf_format(
        &text, "topic=%s\npartitions=%d\nreplicas=%d\ncreated=%" PRId64 "\nversion=%" PRIu64 "\n",
        topic->name, topic->partition_count, topic->rules.voter_count, topic->since_ms,
        topic->version);
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        struct topic_config_value value = topic_config_format(key, topic_config_number(topic, key));
        if (is_saved(topic, key, value.text)) {
            strbuf_format(&text, "%s=%s\n", topic_config_info(key)->name, value.text);
        }
    }
    return text.count;
}
