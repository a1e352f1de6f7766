/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/topic_row.h"

static bool is_retention(enum topic_config key)
{
    return key == TOPIC_CONFIG_RETENTION_MS || key == TOPIC_CONFIG_RETENTION_BYTES;
}

static struct topic_config_value default_value(const struct wire_topic *topic,
                                               enum topic_config key)
{
    if (key == TOPIC_CONFIG_MIN_IN_SYNC || key == TOPIC_CONFIG_WRITE_QUORUM) {
        return topic_config_format(key, topic->write_quorum);
    }
    if (key == TOPIC_CONFIG_READ_QUORUM) {
        return topic_config_format(key, topic->read_quorum);
    }
    if (key == TOPIC_CONFIG_UNCLEAN_ELECTION) {
        return topic_config_format(key, topic->unclean_election);
    }
    return topic_config_text(bytes_of_text(topic_config_info(key)->standard));
}

static struct topic_setting read_setting(const struct wire_topic *topic, enum topic_config key)
{
    const struct topic_config_info *info = topic_config_info(key);
    struct topic_setting setting = {.value = default_value(topic, key),
                                    .has_effect = info->group != TOPIC_CONFIG_GROUP_NO_EFFECT};

    for (uint32_t index = 0; index < topic->config_count; index++) {
        if (bytes_equal(topic->configs[index].name, bytes_of_text(info->name))) {
            setting.value = topic_config_text(topic->configs[index].value);
            setting.is_set = topic->configs[index].action == TOPIC_CONFIG_ACTION_SET;
        }
    }
    return setting;
}

struct topic_setting topic_setting_of(const struct wire_topic *topic, enum topic_config key)
{
    const struct topic_config_info *info = topic_config_info(key);
    struct topic_setting setting = read_setting(topic, key);
    /* Unlimited retention, a negative value, holds under every cleanup policy. */
    if (info->required_words && !(is_retention(key) && setting.value.text[0] == '-')) {
        /* Either side can be a list, such as "compact,delete" or "batch|os", but never both. */
        const struct topic_config_value other = read_setting(topic, info->required_key).value;
        setting.has_effect = strstr(other.text, info->required_words) ||
                             (other.text[0] && strstr(info->required_words, other.text));
    }
    return setting;
}

uint64_t topic_number_of(const struct wire_topic *topic, enum topic_config key)
{
    const struct topic_setting setting = topic_setting_of(topic, key);
    int64_t number = 0;

    if (is_retention(key) && !setting.has_effect) {
        return 0;
    }
    if (key == TOPIC_CONFIG_CLEANUP && setting.value.text[0] == '\0') {
        return TOPIC_CLEANUP_DELETE; /* An empty policy works like `delete` without limits. */
    }
    if (topic_config_parse(key, setting.value.text, &number, nullptr) != PYR_OK) {
        return 0;
    }
    return (uint64_t)number;
}

bool topic_is_compacted(const struct wire_topic *topic)
{
    return topic_number_of(topic, TOPIC_CONFIG_CLEANUP) >= TOPIC_CLEANUP_COMPACT;
}

bool topic_is_table(const struct wire_topic *topic)
{
    return topic_number_of(topic, TOPIC_CONFIG_TABLE) != 0;
}
