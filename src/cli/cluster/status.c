/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog cluster status`: prints one line per node and topic, and the verdict of `pyralog why`.
 */
#include <inttypes.h>

#include "admin/format.h"
#include "cli/cluster/view.h"
#include "cli/commands.h"

/* The pause between two polls. A follower that keeps up needs less to reach its leader. */
enum { PAUSE_MS = 100 };

static void topics_print(const struct diagnosis *diagnosis)
{
    const struct view *view = diagnosis->now;
    uint32_t at = 0;
    uint32_t listed = 0;
    for (uint32_t index = 0; index < view->response->topic_count; index++) {
        const struct wire_topic *topic = &view->response->topics[index];
        struct tally tally = {.partitions = 0};
        uint32_t in_sync = 0;
        for (; at < view->partition_count && view->partitions[at].topic == topic; at++) {
            tally_add(&tally, &view->partitions[at]);
            in_sync += partition_is_in_sync(diagnosis, &view->partitions[at]);
        }
        if (!view_lists(view, topic)) {
            continue;
        }
        if (listed++ == 0) {
            (void)printf("\n%-32s %10s %8s %8s %14s\n", "TOPIC", "PARTITIONS", "ONLINE", "IN SYNC",
                         "MAX LAG");
        }
        (void)printf("%-32.*s %10" PRIu32 " %8" PRIu32 " %8" PRIu32 " %14s\n",
                     (int)topic->name.count, (const char *)topic->name.data, tally.partitions,
                     tally.online, in_sync,
                     tally.max_lag < 0 ? "unknown" : format_count((uint64_t)tally.max_lag).text);
    }
    if (listed == 0) {
        (void)printf("\nno topics; create one with pyralog topic create\n");
    }
}

static void verdict_print(const struct findings *findings)
{
    if (!findings) {
        (void)printf("\nhealth: unknown, because this user may not describe the cluster\n");
        return;
    }
    (void)printf("\nhealth: %s%s\n", findings->problem_count > 0 ? "unhealthy" : "healthy",
                 findings->count > 0 ? " (run pyralog why for details)" : "");
    for (uint32_t index = 0; index < findings->count; index++) {
        const struct finding *finding = &findings->rows[index];
        (void)printf("  %s%s\n", finding_is_warning(finding) ? "Warning: " : "", finding->what);
    }
}

static void print_status(const struct diagnosis *diagnosis, const struct findings *findings)
{
    const struct view *view = diagnosis->now;
    const struct wire_metadata_response *response = view->response;
    char id[2 * sizeof response->cluster.value + 1];
    format_hex(response->cluster.value, sizeof response->cluster.value, id);
    (void)printf("cluster %s, controller: ", id);
    if (response->controller.value > 0) {
        (void)printf("node %" PRId32 "\n\n", response->controller.value);
    } else {
        (void)printf("none\n\n");
    }
    view_list_nodes(stdout, nullptr, view);
    topics_print(diagnosis);
    if (diagnosis->forwarders.count > 0) {
        (void)putchar('\n');
        forwarders_put(stdout, nullptr, &diagnosis->forwarders);
    }
    verdict_print(findings);
    view_print_reassignments(stdout, view, 0, view->partition_count);
    view_print_quarantine(view, 0, view->partition_count + 1);
}

static void status_json(struct json *json, const struct diagnosis *diagnosis)
{
    const struct view *view = diagnosis->now;

    view_put_cluster(json, view);
    if (diagnosis->findings) {
        diagnosis_put_findings(json, diagnosis);
    } else {
        json_put_null(json, "is_healthy");
    }
    view_put_partitions(json, view);
    forwarders_put(nullptr, json, &diagnosis->forwarders);
}

static enum pyr_err status_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct diagnosis *diagnosis = &session->diagnosis;
    TRY(cli_connect(session, reterr));
    enum pyr_err err = diagnosis_open(
        session->client, (struct diagnosis_options){.pause_ms = PAUSE_MS}, diagnosis, reterr);
    if (err == PYR_ERR_DENIED && diagnosis->before) {
        /* The user may not see the verdict. */
        TRY(view_open(session->client, nullptr, &diagnosis->now, reterr));
    } else {
        TRY(err);
        TRY(diagnose(session->client, diagnosis, nullptr, reterr));
        diagnose_forwarders(session->api, diagnosis);
        session->status = diagnosis->findings->problem_count > 0 ? STATUS_PROBLEMS : 0;
    }
    diagnosis->now->hides_internal = !session->args.common.lists_internal;
    if (session->is_json) {
        status_json(cli_json(session), diagnosis);
    } else {
        print_status(diagnosis, diagnosis->findings);
    }
    return PYR_OK;
}

static const struct args_option status_table[] = {
    INTERNAL_ROW,
    CONNECT_ROWS("print one JSON object, with every partition"),
};

const struct args_command cluster_status_command = {
    .words = "pyralog cluster status",
    .summary = "show nodes, topics and replication lag",
    .usage = LINES("pyralog cluster status [--server=ADDRESS]"),
    .about =
        LINES("Shows the nodes and topics, the verdict of pyralog why, and the reassignments in",
              "progress. Lag is measured in records."),
    COMMON_OPTIONS(status_table),
    .examples = LINES("pyralog cluster status", "pyralog cluster status --server=10.0.0.7:9192"),
    .statuses = LINES("0  no problems found",
                      "1  failed: the cluster could not be queried",
                      "2  usage error",
                      "4  problems found"),
    .run = status_run,
};
