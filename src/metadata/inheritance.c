/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/inheritance.h"

#include "metadata/cluster_config.h"

/* Give @topic those of the @defaults that it can have. Return whether it has changed. */
static bool inherit_defaults(const struct controller_ctx *ctx,
                             const struct cluster_topic *defaults,
                             struct cluster_topic *topic)
{
    struct wire_config_change resets[TOPIC_CONFIG_COUNT];
    uint32_t count = 0;

    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        if (topic_config_is_outdated(topic, defaults, key)) {
            resets[count++] = topic_config_pair(topic_config_info(key)->name, nullptr);
        }
    }
    if (count == 0) {
        return false;
    }
    /* Some defaults are valid only together, such as a minimum and a maximum. */
    if (cluster_topic_try_reset(ctx, topic,
                                (struct topic_config_changes){.items = resets, .count = count})) {
        return true;
    }
    /* One conflict must not hold back the other defaults. */
    bool has_changed = false;
    for (uint32_t index = 0; index < count; index++) {
        const struct topic_config_changes one = {.items = &resets[index], .count = 1};
        has_changed |= cluster_topic_try_reset(ctx, topic, one);
    }
    return has_changed;
}

bool inheritance_keeps_value(const struct controller_ctx *ctx,
                             const struct topic_id *id,
                             enum topic_config key)
{
    const struct cluster_topic defaults = cluster_default_topic(ctx);
    struct cluster_topic topic;

    if (!metadata_image_topic(ctx->meta, id, &topic)) {
        return false;
    }
    /* One default can make way for another in the next pass. */
    for (uint32_t pass = 0; pass < TOPIC_CONFIG_COUNT && inherit_defaults(ctx, &defaults, &topic);
         pass++) {
    }
    return topic_config_is_outdated(&topic, &defaults, key);
}

uint32_t inheritance_continue(struct inheritance *walk,
                              const struct controller_ctx *ctx,
                              struct controller_result *ret_result)
{
    if (walk->after[0] == '\0') {
        if (walk->checked_end == metadata_image_end(ctx->meta)) {
            return 0;
        }
        walk->checked_end = metadata_image_end(ctx->meta);
    }
    const struct cluster_topic defaults = cluster_default_topic(ctx);
    struct metadata_record record = {.kind = METADATA_RECORD_TOPIC};
    struct cluster_topic *topic = &record.as.topic;
    uint32_t changed_count = 0;

    controller_result_init(ret_result, ctx->meta, ctx->now_ms, ctx->memory);
    memcpy(topic->name, walk->after, sizeof topic->name);
    for (uint32_t count = 0; count < INHERITANCE_TOPICS_PER_STEP; count++) {
        if (!metadata_image_next_topic(ctx->meta, topic)) {
            walk->after[0] = '\0';
            break;
        }
        memcpy(walk->after, topic->name, sizeof walk->after);
        bool is_internal = topic_is_own(bytes_of_text(topic->name));
        if (is_internal || !inherit_defaults(ctx, &defaults, topic)) {
            continue;
        }
        walk->checked_end = -1;
        if (controller_result_add(ret_result, &record, nullptr) != PYR_OK) {
            return 0;
        }
        ret_result->topic = *topic;
        changed_count++;
    }
    controller_result_finish(ret_result);
    return changed_count;
}
