/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prints a topic's settings as text.
 */
#pragma once

#include "admin/describe.h"

/** Return whether @topic is a copy that `pyralog migrate` has not opened to producers yet. */
bool topic_is_copy(const struct wire_topic *topic);

/** Print the settings of @topic as text. */
void topic_put_text(const struct wire_topic *topic);

/** Print every setting of @topic as a line NAME=VALUE. */
void topic_put_all_settings(const struct wire_topic *topic);
