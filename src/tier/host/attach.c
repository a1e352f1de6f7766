/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/attach.h"

#include <inttypes.h>

#include "node/internal.h"
#include "node/shard/metadata_view.h"
#include "partition/replica/tier.h"
#include "tier/host/cache.h"
#include "tier/host/state.h"

bool tier_is_attaching(const struct hosted_partition *hosted)
{
    if (tier_settings_of(hosted).source_generation == 0) {
        return false;
    }
    const struct tier_mark *mark = replica_tier_mark(hosted->replica);
    return !mark || tier_mode_of(mark->phase) == TIER_NEVER_ON;
}

enum pyr_err tier_attach_poll(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    const struct replica_status status = replica_status(hosted->replica);
    int64_t end = partition_record_bounds(hosted->partition).end.value;
    struct tier_mark mark = {.phase = TIER_FIRST_PHASE,
                             .manifest.generation = tier_settings_of(hosted).source_generation,
                             .timestamp_max = -1};
    struct replica_response response;
    struct tier_index manifest;

    hosted_wake_at(hosted, hosted->broker->now_ns + 10 * BROKER_POLL_NS);
    if (status.committed < status.end) {
        return PYR_ERR_BUSY;
    }
    TRY(tier_manifest(hosted, mark.manifest, &manifest, reterr));
    const struct record_offset target = {MAX(manifest.start, manifest.end)};
    if (end < target.value) {
        uint8_t gap[BATCH_HEADER_BYTES];
        const struct bytes_mut batch = {gap, sizeof gap};
        const struct replica_request request = {.token = CONDITION_NONE,
                                                .expected_end = status.end,
                                                .is_restored = true};
        (void)batch_build_gap(batch, end, target.value);
        return hosted_append_if(hosted, batch, &request, &response, reterr);
    }
    if (replica_local_start(hosted->replica).value < target.value) {
        return replica_delete_records(hosted->replica, target, &response.proposal, reterr);
    }
    mark.start = manifest.start;
    mark.end = manifest.end;
    for (uint32_t index = 0; index < manifest.count; index++) {
        int64_t timestamp = tier_index_entry(&manifest, index).timestamp_max;
        mark.timestamp_max = MAX(timestamp, mark.timestamp_max);
    }
    mark.evicted_ms = mark.timestamp_max;
    return replica_tier_propose(hosted->replica, &mark, &response.proposal, reterr);
}

/* Return whether a manifest holds the setting @key of @topic, whose value is @text. */
static bool is_saved(const struct cluster_topic *topic, enum topic_config key, const char *text)
{
    const struct topic_config_info *info = topic_config_info(key);

    if (key <= TOPIC_CONFIG_RETENTION_BYTES || key == TOPIC_CONFIG_LOCAL_RETENTION_MS ||
        key == TOPIC_CONFIG_LOCAL_RETENTION_BYTES) {
        return true; /* The defaults of the new cluster must not delete records. */
    }
    if (info->is_internal || info->group >= TOPIC_CONFIG_GROUP_TABLE ||
        key == TOPIC_CONFIG_MIGRATION_SOURCE ||
        (key == TOPIC_CONFIG_MAX_MESSAGE_BYTES &&
         topic_config_number(topic, key) > BATCH_BYTES_MAX)) {
        return false;
    }
    return topic_config_override(topic, key) ||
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
