/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Translates the KAFKA_* variables of Apache Kafka's container image into configuration keys, so
 * that a compose file needs only another image name. See docs/reference/containers.md.
 *
 * A variable without a meaning here is ignored, and its name is reported. One that would leave the
 * node less secure than its author intended, or outside its cluster, is an error.
 */
#pragma once

#include "config/errors.h"
#include "config/keys.h"

/** Apply the KAFKA_* variables of @environment, a NULL-terminated array of "NAME=value", to
 * @target. Append the names of those that have no effect to @ignored. */
void kafka_variables_apply(struct config_target *target,
                           const char *const *environment,
                           struct config_problems *problems,
                           struct strbuf *ignored);
