/* SPDX-License-Identifier: Apache-2.0 */
#include "weak_user/settings.h"

#include <inttypes.h>
#include <stdio.h>

#include "lib/case.h"
#include "metadata/group_config.h"

enum { EXTREMES_MAX = 512 };

static struct extreme extremes[EXTREMES_MAX];
static uint32_t extreme_count;

static void add_text(struct extreme extreme, struct bytes text)
{
    CHECK(extreme_count < EXTREMES_MAX);
    extreme.value = topic_config_text(text);
    extremes[extreme_count++] = extreme;
}

static void add_number(struct extreme extreme, int64_t number)
{
    char text[24];

    (void)snprintf(text, sizeof text, "%" PRId64, number);
    add_text(extreme, bytes_of_text(text));
}

/* The numbers below 1 often mean "no limit", so 1 is an extreme too. */
static void add_range(struct extreme extreme, struct parse_range range)
{
    add_number(extreme, range.min);
    if (range.min < 1 && range.max > 1) {
        add_number(extreme, 1);
    }
    add_number(extreme, range.max);
}

/* Add the empty text, and the longest name that the weak user may use. */
static void add_free_texts(struct extreme extreme)
{
    char text[TOPIC_NAME_BYTES_MAX + 1];

    (void)snprintf(text, sizeof text, "weak%0*d", TOPIC_NAME_BYTES_MAX - 4, 0);
    add_text(extreme, bytes_of_text(""));
    add_text(extreme, bytes_of_text(text));
}

static struct bytes first_choice(const char *choices)
{
    return (struct bytes){(const uint8_t *)choices, strcspn(choices, "|")};
}

static void add_topic_setting(const struct topic_config_info *info)
{
    struct extreme extreme = {.name = info->name};

    if (info->required_words) {
        extreme.required_name = topic_config_info(info->required_key)->name;
        extreme.required_value = topic_config_text(first_choice(info->required_words));
    }
    if (info->choices) {
        add_text(extreme, first_choice(info->choices));
        for (const char *bar = strchr(info->choices, '|'); bar; bar = strchr(bar + 1, '|')) {
            add_text(extreme, first_choice(bar + 1));
        }
    } else if (info->unit == TOPIC_CONFIG_UNIT_TEXT) {
        add_free_texts(extreme);
    } else {
        add_range(extreme, info->range);
    }
}

static void add_group_setting(uint32_t key)
{
    static const struct cluster_config unset;
    const struct group_config config = group_config_resolve((struct bytes){0}, &unset, &unset);
    const struct group_setting setting = group_config_describe(&config, (struct bytes){0}, key);
    const struct extreme extreme = {.name = setting.name, .is_of_group = true};

    if (setting.words[0]) {
        add_text(extreme, bytes_of_text(setting.words[0]));
        add_text(extreme, bytes_of_text(setting.words[1]));
    } else if (setting.type == TOPIC_CONFIG_TYPE_STRING) {
        add_free_texts(extreme);
    } else {
        add_range(extreme, setting.range);
    }
}

bool extreme_at(uint32_t index, struct extreme *ret_extreme)
{
    if (extreme_count == 0) {
        for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
            add_topic_setting(topic_config_info(key));
        }
        for (uint32_t key = 0; key < GROUP_CONFIG_COUNT; key++) {
            add_group_setting(key);
        }
    }
    if (index >= extreme_count) {
        return false;
    }
    *ret_extreme = extremes[index];
    return true;
}
