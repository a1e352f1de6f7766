/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/slow_queries.h"

#include "node/internal.h"
#include "trace/query_log.h"

static void add_report(struct broker_shard *broker, struct wire_query_profile row, const char *user)
{
    struct pyr_sql_profile profile;

    row.user = bytes_of_text(user);
    row.last_ms = io_now_wall_ms(broker->io);
    query_from_wire(&row, &profile);
    if (!broker->query_log) {
        broker->query_log =
            io_alloc(broker->io, sizeof(struct query_log), alignof(struct query_log));
    }
    if (broker->query_log) {
        query_log_add(broker->query_log, &profile);
    }
}

static void list_entries(struct broker_shard *broker, struct op *op, const char *user)
{
    const struct query_log *log = broker->query_log;
    bool sees_all = session_may(op->session, broker, op_permission(op->kind, (struct bytes){0}));
    struct wire_query_profile *rows = region_alloc(&op->results, log->count, sizeof *rows);
    struct wire_message response = {.kind = WIRE_QUERY_LOG_RESPONSE,
                                    .version = WIRE_VERSION,
                                    .as.query_log_response = {.profiles = rows}};

    for (uint32_t index = 0; rows && index < log->count; index++) {
        if (sees_all || strcmp(log->entries[index].user, user) == 0) {
            rows[response.as.query_log_response.profile_count++] =
                query_to_wire(&log->entries[index]);
        }
    }
    op_copy_message(op, &response, true);
    if (!op->results.has_failed) {
        ((struct message_op *)op)->result = response.as;
    }
}

void slow_queries_start(struct broker_shard *broker, struct op *op)
{
    struct message_op *message = (struct message_op *)op;
    const char *user = op->session->user ? op->session->user : "";

    message->result.query_log_response = (struct wire_query_log_response){.error = PYR_OK};
    for (uint32_t index = 0; index < message->args.query_log.report_count; index++) {
        add_report(broker, message->args.query_log.reports[index], user);
    }
    if (message->args.query_log.report_count == 0 && broker->query_log) {
        list_entries(broker, op, user);
    }
    op_complete(broker, op, STATUS_OK);
}
