/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog topic list`, `pyralog topic describe` and `pyralog kv list`.
 */
#include <inttypes.h>

#include "admin/format.h"
#include "base/json.h"
#include "cli/commands.h"
#include "cli/common/topic_print.h"
#include "metadata/topics.h"
#include "wire/topic_row.h"

static enum pyr_err list_run(struct cli_session *session, struct pyr_error *reterr)
{
    bool only_tables = session->command == &kv_list_command;
    uint32_t listed = 0;
    uint32_t first = 0;
    TRY(cli_open_view(session, nullptr, reterr));
    const struct view *view = session->view;
    struct json *json = cli_json(session);
    if (json) {
        json_begin_array(json, "topics");
    }
    for (uint32_t index = 0; index < view->response->topic_count; index++) {
        const struct wire_topic *topic = &view->response->topics[index];
        const struct tally tally = tally_of_topic(view, topic, first);
        first += topic->partition_count;
        if ((topic_is_own(topic->name) && !session->args.common.lists_internal) ||
            (only_tables && !topic_is_table(topic))) {
            continue;
        }
        if (json) {
            json_begin_object(json, nullptr);
            topic_put_json(json, topic);
            json_put_known(json, "bytes", !tally.are_sums_unknown, tally.bytes);
            json_end(json);
            continue;
        }
        if (listed++ == 0) {
            (void)printf("%-24s %10s %10s %8s %12s  %s\n", only_tables ? "TABLE" : "TOPIC", "SIZE",
                         "PARTITIONS", "REPLICAS", "WRITE QUORUM", "SYNC");
        }
        (void)printf("%-24.*s %10s %10" PRIu32 " %8" PRIu32 " %12" PRIu32 "  %s%s\n",
                     (int)topic->name.count, (const char *)topic->name.data,
                     tally.are_sums_unknown ? "unknown" : format_bytes(tally.bytes).text,
                     topic->partition_count, topic->replication_factor, topic->write_quorum,
                     topic_sync(topic), topic_is_copy(topic) ? "  (read-only copy)" : "");
    }
    if (!json && listed == 0) {
        (void)printf(only_tables ? "no tables; create one with pyralog kv create\n"
                                 : "no topics; create one with pyralog topic create\n");
    }
    return PYR_OK;
}

struct describe_options {
    bool lists_settings;
};

/* Print the nodes and lag of the replicas of @partition. */
static void replicas_print(const struct snapshot_partition *partition)
{
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        const struct view_replica *replica = &partition->replicas[index];
        int64_t lag = view_lag(partition, replica);
        (void)printf("%s%" PRId32, index > 0 ? ", " : "", replica->node.value);
        if (!replica->has_response) {
            (void)printf(replica->is_up ? " (not created)" : " (down)");
        } else if (lag > 0) {
            (void)printf(" (%s behind)", format_count((uint64_t)lag).text);
        }
    }
}

static void describe_uploads(const struct view *view)
{
    (void)printf("\n%9s %15s %14s %14s  %s\n", "PARTITION", "LOCAL START", "UPLOADED END",
                 "REMOTE SIZE", "UPLOAD BACKLOG");
    for (uint32_t index = 0; index < view->partition_count; index++) {
        const struct view_replica *leader = view_find_leader(&view->partitions[index]);
        if (leader && leader->status.is_tiered) {
            const struct reported_replica *status = &leader->status;
            (void)printf("%9" PRIu32 " %15s %14s %14s  %s%s\n", leader->partition->row->number,
                         format_count((uint64_t)status->local_start).text,
                         format_count((uint64_t)status->uploaded_end).text,
                         status->remote_bytes == 0 && status->is_upload_delayed
                             ? "unknown"
                             : format_bytes(status->remote_bytes).text,
                         format_bytes(status->backlog_bytes).text,
                         status->is_upload_delayed ? " (delayed; see pyralog why)" : "");
        }
    }
}

static void describe_text(const struct view *view)
{
    topic_put_text(&view->response->topics[0]);
    (void)printf("\n%9s %6s %8s %14s %14s  %s\n", "PARTITION", "LEADER", "EPOCH", "START",
                 "COMMITTED", "REPLICAS");
    for (uint32_t index = 0; index < view->partition_count; index++) {
        const struct snapshot_partition *partition = &view->partitions[index];
        const struct view_replica *leader = view_find_leader(partition);
        (void)printf("%9" PRIu32 " ", partition->row->number);
        if (partition->leader.value > 0) {
            (void)printf("%6" PRId32 " %8s ", partition->leader.value,
                         format_epoch(partition->epoch).text);
        } else {
            (void)printf("%6s %8s ", "none", "-");
        }
        (void)printf("%14s %14s  ",
                     leader ? format_count((uint64_t)leader->status.start).text : "-",
                     leader ? format_count((uint64_t)leader->status.committed).text : "-");
        replicas_print(partition);
        (void)printf("\n");
    }
    if (topic_is_tiered(view->response->topics)) {
        describe_uploads(view);
    }
}

static enum pyr_err run_topic_describe(struct cli_session *session, struct pyr_error *reterr)
{
    const struct describe_options *options = session->options;
    TRY(cli_open_view(session, session->args.operands[0], reterr));
    const struct view *view = session->view;
    if (session->is_json) {
        view_put_topic(cli_json(session), view);
    } else if (options->lists_settings) {
        topic_put_all_settings(view->response->topics);
    } else {
        describe_text(view);
    }
    return PYR_OK;
}

static const struct args_option list_table[] = {
    INTERNAL_ROW,
    CONNECT_ROWS("print one JSON object"),
};

static const struct args_option kv_list_table[] = {CONNECT_ROWS("print one JSON object")};

static const struct args_option describe_table[] = {
    {"settings", nullptr, nullptr,
     "list only the settings, all of them, by the names that --config takes", ARGS_FLAG,
     .field = offsetof(struct describe_options, lists_settings)},
    CONNECT_ROWS("print one JSON object"),
};

const struct args_command topic_list_command = {
    .words = "pyralog topic list",
    .summary = "list all topics",
    .usage = LINES("pyralog topic list [options]", "pyralog topic ls [options]"),
    .about = LINES("Lists the topics, and the size of their records in one replica. Internal",
                   "topics are hidden unless --internal is given."),
    COMMON_OPTIONS(list_table),
    .examples = LINES("pyralog topic list", "pyralog topic list --json --server=10.0.0.7:9192"),
    .run = list_run,
};

const struct args_command kv_list_command = {
    .words = "pyralog kv list",
    .summary = "list all tables",
    .usage = LINES("pyralog kv list [options]"),
    .about = LINES("Lists the topics that are served as tables."),
    COMMON_OPTIONS(kv_list_table),
    .examples = LINES("pyralog kv list"),
    .run = list_run,
};

const struct args_command topic_describe_command = {
    .words = "pyralog topic describe",
    .summary = "show a topic's settings, leaders and replicas",
    .usage = LINES("pyralog topic describe [options] TOPIC"),
    .about =
        LINES("Shows a topic's settings and, for each partition, its leader, log start offset,",
              "high watermark, replicas and replica lag in records."),
    OPTIONS(describe_table, struct describe_options),
    .operand = "TOPIC",
    .examples = LINES("pyralog topic describe orders"),
    .run = run_topic_describe,
};
