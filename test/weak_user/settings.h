/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists the extreme values of every setting of a topic or a group, from the settings' own tables.
 */
#pragma once

#include "wire/topic_config.h"

/* One value of one setting. The node may reject it. */
struct extreme {
    const char *name;
    struct topic_config_value value;
    bool is_of_group;
    /* Another setting without which this one has no effect, or NULL. */
    const char *required_name;
    struct topic_config_value required_value;
};

/** Store the extreme value number @index in @ret_extreme. Return false after the last one. The
 * values of one setting are adjacent. */
bool extreme_at(uint32_t index, struct extreme *ret_extreme);
