/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shard/event_log.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "node/internal.h"

__attribute__((format(printf, 4, 0))) static void log_formatted(struct broker_shard *broker,
                                                                enum event_level level,
                                                                const char *event,
                                                                const char *format,
                                                                va_list arguments)
{
    char text[PYR_ERROR_MESSAGE_MAX];
    (void)vsnprintf(text, sizeof text, format, arguments);
    if (level == EVENT_FAILURE) {
        health_on_failure(broker, event, CAUSE_UNKNOWN, text);
    }
    if (broker->env.log_event) {
        broker->env.log_event(broker->env.ctx, level, event, text);
    }
}

void broker_log(struct broker_shard *broker, const char *event, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    log_formatted(broker, EVENT_INFO, event, format, arguments);
    va_end(arguments);
}

void broker_log_warning(struct broker_shard *broker, const char *event, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    log_formatted(broker, EVENT_WARNING, event, format, arguments);
    va_end(arguments);
}

void broker_log_failure(struct broker_shard *broker, const char *event, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    log_formatted(broker, EVENT_FAILURE, event, format, arguments);
    va_end(arguments);
}

void broker_log_error(struct broker_shard *broker, const char *event, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    log_formatted(broker, EVENT_ERROR, event, format, arguments);
    va_end(arguments);
}

void string_copy(struct bytes text, char *ret_text, size_t bytes_max)
{
    ASSERT(bytes_max > 0);

    size_t count = text.count < bytes_max ? text.count : bytes_max - 1;
    if (count > 0) {
        memcpy(ret_text, text.data, count);
    }
    ret_text[count] = '\0';
}
