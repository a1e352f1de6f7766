/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A shard's log messages. The server or the simulator receives them through broker_env.log_event.
 * If the same event is logged too often, the server drops lines and counts them in
 * `lines_suppressed`.
 */
#pragma once

#include "base/bytes.h"

struct broker_shard;

/** Log a formatted message under the machine-readable name @event, a string constant. */
void broker_log(struct broker_shard *broker, const char *event, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/** Like broker_log, for something that an operator should look into. */
void broker_log_warning(struct broker_shard *broker, const char *event, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/** Like broker_log_warning, and also report the message with health_on_failure, so that the node
 * becomes unhealthy if the failure repeats. */
void broker_log_failure(struct broker_shard *broker, const char *event, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/** Like broker_log, but for an error that lasts until an operator acts. This does not affect the
 * node's health status (health.h). The caller must update that status, because only the caller
 * knows which partition the error concerns and when it ends. */
void broker_log_error(struct broker_shard *broker, const char *event, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/** Copy @text into the @bytes_max bytes at @ret_text, truncating it if needed and adding a NUL. */
void string_copy(struct bytes text, char *ret_text, size_t bytes_max);
