/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog why`: prints the cluster's problems, their causes and suggested actions.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "admin/format.h"
#include "admin/health/diagnosis.h"
#include "base/assert.h"
#include "base/time_units.h"
#include "cli/cluster/view.h"
#include "cli/commands.h"
#include "cli/common/topic_print.h"
#include "client/admin/groups.h"

static void finding_print(const struct finding *finding)
{
    int column = printf("%s", finding->is_warning ? "Warning:" : "");
    format_wrapped(stdout, finding->what, column, 0);
    if (finding->why[0] != '\0') {
        format_wrapped(stdout, finding->why, printf("  "), 2);
    }
    format_wrapped(stdout, finding->next, printf("  Next: "), 8);
    (void)printf("\n");
}

/* Print the summary for a diagnosis without problems. */
static void print_healthy(const struct diagnosis *diagnosis, const char *name)
{
    const struct view *view = diagnosis->now;
    const struct snapshot_partition *partition = &view->partitions[diagnosis->first];
    const struct view_replica *leader = view_find_leader(partition);
    ASSERT(diagnosis->count > 0);
    if (diagnosis->count == 1 && leader && name) {
        (void)printf("%s is healthy: node %" PRId32 " has led it for %s, ", partition->name,
                     leader->node.value, format_span(leader->status.since_ms).text);
        if (partition->row->replica_count == 1) {
            (void)printf("and is its only replica.\n");
        } else {
            (void)printf("and its %" PRIu32 " replicas are in sync.\n",
                         partition->row->replica_count);
        }
        return;
    }
    uint32_t count = diagnosis->count - (name ? 0 : 1); /* Exclude the metadata log. */
    if (count == 0) {
        (void)printf("The cluster is healthy; there are no topics.\n");
        return;
    }
    (void)printf("%s is healthy: %" PRIu32 " partition%s, all online and in sync.\n",
                 name ? name : "The cluster", count, count == 1 ? "" : "s");
}

static void print_append_stats(const struct append_latency *stats)
{
    if (stats->appends == 0) {
        (void)printf("The leaders handled no appends during the check.\n");
        return;
    }
    (void)printf("The leaders handled %s during the check (all topics).\n"
                 "Append latency: p50 %s, p99 %s; WAL fsync: p50 %s.\n",
                 plural(stats->appends, "append").text, format_duration(stats->p50_ns).text,
                 format_duration(stats->p99_ns).text, format_duration(stats->disk_ns).text);
}

static void print_copies(const struct diagnosis *diagnosis)
{
    uint32_t count = 0;
    for (uint32_t index = 0; index < diagnosis->count; index++) {
        count += topic_is_copy(diagnosis->now->partitions[diagnosis->first + index].topic);
    }
    if (count > 0) {
        (void)printf(
            "Read-only until pyralog migrate --cutover or --promote: %s; see pyralog topic list.\n",
            plural(count, "partition").text);
    }
}

static void why_text(const struct diagnosis *diagnosis,
                     const struct findings *findings,
                     const char *name)
{
    const struct append_latency stats = diagnosis_latency(diagnosis);
    ASSERT(findings->count <= FINDINGS_MAX);
    for (uint32_t index = 0; index < findings->count; index++) {
        finding_print(&findings->rows[index]);
    }
    if (findings->omitted > 0) {
        (void)printf("And %" PRIu32 " more.\n\n", findings->omitted);
    }
    if (findings->problem_count == 0) {
        print_healthy(diagnosis, name);
    }
    print_copies(diagnosis);
    print_append_stats(&stats);
    view_print_reassignments(stdout, diagnosis->now, diagnosis->first, diagnosis->count);
    view_print_quarantine(diagnosis->now, diagnosis->first, diagnosis->count);
}

/* Report that the cluster has not formed, as @error describes. Return the exit status. */
static int report_not_formed(const struct pyr_error *error, bool is_json)
{
    struct findings *findings = calloc(1, sizeof *findings);
    ASSERT(findings != NULL);
    struct finding *finding = finding_add(findings, "not_formed");
    finding_say(finding->what, "%s", error->message);
    finding_say(finding->next,
                "Start every node in node.cluster_nodes. If all are running, check their logs "
                "for unreachable peers or configurations that differ.");
    if (is_json) {
        findings_put_json(stdout, findings, (struct append_latency){.appends = 0});
    } else {
        finding_print(finding);
    }
    free(findings);
    return STATUS_PROBLEMS;
}

/* Report the first partition in which the group @name has an offset past the end. */
static void check_group(const char *name, const struct pyr_group *group, struct findings *findings)
{
    for (size_t index = 0; index < group->partition_count; index++) {
        const struct pyr_group_partition *row = &group->partitions[index];
        if (row->offset_end >= 0 && row->offset > row->offset_end) {
            struct finding *finding = finding_add(findings, "group_past_end");
            finding_say(finding->what,
                        "Group '%s' is at offset %" PRId64 " of %s-%" PRIu32
                        ", which ends at offset %" PRId64 ".",
                        format_printable(bytes_of_text(name)).text, row->offset, row->topic,
                        row->partition, row->offset_end);
            finding_say(finding->why, "Its consumers may hang or skip records. The topic may have "
                                      "been recreated, or have lost records.");
            finding_say(finding->next, "Stop the consumers, and run pyralog group reset.");
            return;
        }
    }
}

/* The coordinators cannot do this check, because the end offsets that they know are not current. */
static void check_groups(struct cli_session *session)
{
    uint64_t deadline_ns = io_now_mono_ns(session->io) + (3 * NS_PER_S);
    struct pyr_groups *groups = NULL;
    struct pyr_error error;

    if (pyr_groups_read(session->api, &groups, &error) != PYR_OK) {
        return;
    }
    for (size_t index = 0; index < groups->group_count && io_now_mono_ns(session->io) < deadline_ns;
         index++) {
        const char *name = groups->groups[index].name;
        struct pyr_group *group = NULL;
        if (pyr_group_read(session->api, name, &group, &error) == PYR_OK) {
            check_group(name, group, session->diagnosis.findings);
            pyr_group_free(group);
        }
    }
    pyr_groups_free(groups);
}

static enum pyr_err why_run(struct cli_session *session, struct pyr_error *reterr)
{
    const char *name = session->args.operands[0];
    struct diagnosis *diagnosis = &session->diagnosis;
    session->fails_if_not_formed = true;
    enum pyr_err err = cli_connect(session, reterr);
    if (err != PYR_OK && connect_is_not_formed(reterr)) {
        session->status = report_not_formed(reterr, session->is_json);
        return PYR_OK;
    }
    TRY(err);
    TRY(diagnosis_open(session->client, DIAGNOSIS_PAUSE_MS, diagnosis, reterr));
    TRY(diagnose(session->client, diagnosis, name, reterr));
    if (!name && diagnosis->findings->problem_count == 0) { /* Otherwise its requests may hang. */
        check_groups(session);
    }
    if (session->is_json) {
        findings_put_json(stdout, diagnosis->findings, diagnosis_latency(diagnosis));
    } else {
        why_text(diagnosis, diagnosis->findings, name);
    }
    session->status = diagnosis->findings->problem_count > 0 ? STATUS_PROBLEMS : 0;
    return PYR_OK;
}

static const struct args_option why_table[] = {CONNECT_ROWS("print one JSON object")};

const struct args_command why_command = {
    .words = "pyralog why",
    .summary = "diagnose problems and suggest fixes",
    .usage = LINES("pyralog why [TOPIC[-PARTITION]]"),
    .about =
        LINES("Diagnoses a topic, a partition or the whole cluster: missing leaders, lagging",
              "replicas, and requests or background work that keep failing. Prints each problem",
              "with its cause and a suggested action. It watches the cluster for a second, or",
              "for four if a problem may pass. Warnings do not change the exit status."),
    COMMON_OPTIONS(why_table),
    .operand = "TOPIC",
    .is_operand_optional = true,
    .examples = LINES("pyralog why", "pyralog why orders", "pyralog why --json orders-0"),
    .statuses = LINES("0  no problems found",
                      "1  failed: the cluster could not be queried",
                      "2  usage error",
                      "4  problems found"),
    .run = why_run,
};
