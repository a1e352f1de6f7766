/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client's log. Most events happen under a lock, where no callback may run, so each line is
 * queued, and the housekeeper passes it to the application's logger.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "client/internal.h"

struct log_line {
    struct list_node node;
    enum pyr_severity severity;
    char text[CLIENT_LOG_LINE_BYTES_MAX];
};

ERR_PRINTF(3, 0)

static void logger_queue(struct client *client,
                         enum pyr_severity severity,
                         const char *format,
                         va_list arguments)
{
    if (!client->logger) {
        return;
    }
    bool has_space = client->log_line_count < CLIENT_LOG_LINES_MAX;
    struct log_line *line = has_space ? CLIENT_NEW(client->io, struct log_line, 1) : nullptr;
    if (!line) {
        client->log_lines_dropped++;
        return;
    }
    line->severity = severity;
    (void)vsnprintf(line->text, sizeof line->text, format, arguments);
    list_push_back(&client->log_lines, &line->node);
    client->log_line_count++;
    client_wake(client);
}

void logger_add(struct client *client, enum pyr_severity severity, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    logger_queue(client, severity, format, arguments);
    va_end(arguments);
}

void client_log(struct client *client, enum pyr_severity severity, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    client_lock(client);
    logger_queue(client, severity, format, arguments);
    client_unlock(client);
    va_end(arguments);
}

bool logger_deliver(struct client *client)
{
    if (client->log_line_count == 0 && client->log_lines_dropped > 0) {
        uint64_t count = client->log_lines_dropped;
        client->log_lines_dropped = 0;
        logger_add(client, PYR_SEVERITY_WARNING,
                   "dropped %" PRIu64 " log lines that came faster than the logger took them",
                   count);
    }
    struct log_line *line = LIST_FRONT(&client->log_lines, struct log_line, node);
    if (!line) {
        return false;
    }
    list_remove(&line->node);
    client->log_line_count--;
    client_unlock(client);
    client->logger(client->logger_ctx, line->severity, line->text);
    io_free(client->io, line);
    client_lock(client);
    return true;
}
