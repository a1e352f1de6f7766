/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog why`: prints the cluster's problems, their causes and suggested actions.
 */
#include <inttypes.h>
#include <time.h>

#include "admin/describe.h"
#include "admin/format.h"
#include "admin/health/diagnosis.h"
#include "base/assert.h"
#include "cli/cluster/bundle.h"
#include "cli/cluster/view.h"
#include "cli/cluster/why_group.h"
#include "cli/commands.h"
#include "cli/common/topic_print.h"

struct why_options {
    bool is_deep;
    int64_t seconds; /* 0 unless given. */
    bool is_bundle;
    const char *output;
    struct args_list addresses;
    struct args_list files;
    struct schema_options schemas;
};

/* -- Output -- */

static void print_finding(const struct finding *finding)
{
    int column = printf("%s", finding_is_warning(finding) ? "Warning:" : "");
    format_wrapped(stdout, finding->what, column, 0);
    if (finding->why[0] != '\0') {
        format_wrapped(stdout, finding->why, printf("  "), 2);
    }
    format_wrapped(stdout, finding->next, printf("  Next: "), 8);
    (void)printf("\n");
}

/* Nodes with the same advice share its title, and also its action and effect if those are equal. */
static void print_advice(const struct findings *findings, uint32_t index)
{
    const struct finding *finding = &findings->rows[index];
    char label[32] = "Reason";

    if (index == 0 || finding[-1].rule != finding->rule) {
        (void)printf("Advice: %s [%s]\n", finding->what, finding->rule->kind);
    }
    if (finding->node.value > 0) {
        (void)snprintf(label, sizeof label, "Node %" PRId32, finding->node.value);
    }
    format_wrapped(stdout, finding->why, printf("  %s: ", label), 10);
    if (index + 1 == findings->count || strcmp(finding[1].next, finding->next) != 0 ||
        strcmp(finding[1].effect, finding->effect) != 0) {
        format_wrapped(stdout, finding->next, printf("  Change: "), 10);
        format_wrapped(stdout, finding->effect, printf("  Effect: "), 10);
        (void)printf("\n");
    }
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

/* Print the summary for a group without problems. */
static void print_group_summary(const struct pyr_group *group, const char *name)
{
    const struct pyr_group_partition *oldest = group_next_waiting(group, nullptr);
    struct phrase text = {""};
    int64_t lag = 0;
    uint64_t uncommitted_count = 0;

    for (size_t index = 0; index < group->partition_count; index++) {
        const struct pyr_group_partition *row = &group->partitions[index];
        lag += MAX(row->lag, 0);
        if (row->offset < 0 && row->offset_end != 0) {
            uncommitted_count++;
        }
    }
    phrase_add(&text, "Group '%s' is not known to be stuck. It has %s", PRINTABLE(name),
               plural(group->member_count, "member").text);
    if (lag > 0 || uncommitted_count == 0) {
        phrase_add(&text, ", and lags by %s", plural((uint64_t)lag, "record").text);
    }
    if (oldest && oldest->lag_ms > 0) {
        phrase_add(&text, ", of which the oldest is %s old",
                   format_span((uint64_t)oldest->lag_ms).text);
    }
    phrase_add(&text, ".");
    if (uncommitted_count > 0) {
        phrase_add(&text,
                   " It has not committed an offset in %s, so its lag there is unknown, and a "
                   "stuck consumer would not be noticed.",
                   plural(uncommitted_count, "partition").text);
    }
    format_wrapped(stdout, text.text, 0, 0);
    (void)putchar('\n');
}

static void print_diagnosis(struct cli_session *session)
{
    const struct why_options *options = session->options;
    const struct diagnosis *diagnosis = &session->diagnosis;
    const char *name = session->args.operands[0];
    const struct findings *findings = diagnosis->findings;
    const struct append_latency stats = diagnosis_latency(diagnosis);

    for (uint32_t index = 0; index < findings->count; index++) {
        if (findings->rows[index].rule->severity == SEVERITY_ADVICE) {
            print_advice(findings, index);
        } else {
            print_finding(&findings->rows[index]);
        }
    }
    if (findings->omitted > 0) {
        (void)printf("And %" PRIu32 " more.\n\n", findings->omitted);
    }
    if (diagnosis->group) {
        if (group_stuck_ms(diagnosis->group, nullptr) == 0) {
            print_group_summary(diagnosis->group, name);
        }
        why_print_next_records(session, nullptr, &options->schemas);
    }
    if (diagnosis->now) {
        if (findings->problem_count == 0) {
            print_healthy(diagnosis, diagnosis->is_for_group ? nullptr : name);
        }
        print_copies(diagnosis);
        print_append_stats(&stats);
        view_print_reassignments(stdout, diagnosis->now, diagnosis->first, diagnosis->count);
        view_print_quarantine(diagnosis->now, diagnosis->first, diagnosis->count);
    }
    if (diagnosis->readings && diagnosis->readings->seconds > 0) {
        (void)printf("Examined %s for %" PRIu32 " s: %s.\n",
                     plural(diagnosis->readings->count, "node").text, diagnosis->readings->seconds,
                     plural(findings->advice_count, "recommendation").text);
    }
}

/* -- Input -- */

/* Add the nodes that --http names, or the files that --metrics names, to the diagnosis. */
static enum pyr_err add_named_nodes(struct cli_session *session, struct pyr_error *reterr)
{
    const struct why_options *options = session->options;
    struct client_profile profile = session->args.common.profile;
    struct profile_storage storage;
    static_assert(ARGS_LIST_MAX <= CONFIG_NODES_MAX, "every --http address needs a node");

    if (session->args.operands[0]) {
        return err_set(reterr, PYR_ERR_INVALID, "--http and --metrics cannot examine a topic");
    }
    TRY(readings_create(&session->diagnosis.readings, reterr));
    struct readings *readings = session->diagnosis.readings;
    if (options->files.count > 0) {
        return options->files.count == 2 && options->addresses.count == 0 && !options->is_bundle
                   ? readings_add_files(readings, options->files.texts[0], options->files.texts[1],
                                        reterr)
                   : err_set(reterr, PYR_ERR_INVALID,
                             "give --metrics twice, and without --http or --bundle");
    }
    TRY(connect_resolve(&profile, &storage, reterr));
    for (; readings->count < options->addresses.count; readings->count++) {
        struct http_port *port = &readings->nodes[readings->count].port;
        TRY(tls_context_open(&(struct tls_options){.files = profile.tls}, &port->tls, reterr));
        readings->nodes[readings->count].limit_ns = cli_limit_from_now(session);
        http_auth_format(profile.login, port->authorization);
        (void)snprintf(port->address, sizeof port->address, "%s",
                       options->addresses.texts[readings->count]);
    }
    return PYR_OK;
}

/* The cluster could not be read, and @reterr says why. Make that a finding if the cluster has not
 * formed, or if an archive must be written anyway. Otherwise return the error. */
static enum pyr_err diagnose_unreadable(struct cli_session *session, struct pyr_error *reterr)
{
    const struct why_options *options = session->options;
    struct diagnosis *diagnosis = &session->diagnosis;
    const struct pyr_error error = *reterr;
    bool is_not_formed = connect_is_not_formed(&error);

    if (!is_not_formed && (!options->is_bundle || error.code == PYR_ERR_INVALID)) {
        return error.code;
    }
    if (options->is_deep && !diagnosis->readings) {
        TRY(readings_create(&diagnosis->readings, reterr));
    }
    if (!is_not_formed && diagnosis->readings->count < CONFIG_NODES_MAX) {
        diagnosis->readings->nodes[diagnosis->readings->count++].error = error;
    }
    TRY(diagnose(session->client, diagnosis, nullptr, reterr));
    if (is_not_formed) {
        REPORT(diagnosis, RULE_NOT_FORMED, (struct node_id){0}, error.message);
    }
    return PYR_OK;
}

/* Set up session->diagnosis, with its findings. */
static enum pyr_err run_diagnosis(struct cli_session *session, struct pyr_error *reterr)
{
    const struct why_options *options = session->options;
    const char *name = session->args.operands[0];
    struct diagnosis *diagnosis = &session->diagnosis;
    uint32_t seconds = options->seconds > 0 ? (uint32_t)options->seconds : READINGS_SECONDS;
    const struct diagnosis_options polling = {.pause_ms = options->is_deep ? seconds * 1000
                                                                           : DIAGNOSIS_PAUSE_MS,
                                              .is_deep = options->is_deep};

    if (options->addresses.count > 0 || options->files.count > 0) {
        TRY(add_named_nodes(session, reterr));
        if (options->files.count == 0) {
            TRY(diagnosis_open(nullptr, polling, diagnosis, reterr));
        }
        return diagnose(nullptr, diagnosis, nullptr, reterr);
    }
    session->fails_if_not_formed = true;
    if (cli_connect(session, reterr) != PYR_OK ||
        diagnosis_open(session->client, polling, diagnosis, reterr) != PYR_OK) {
        return diagnose_unreadable(session, reterr);
    }
    return diagnose_with_consumers(session->api, diagnosis, name, reterr);
}

/* -- The command -- */

static enum pyr_err write_archive(const struct cli_session *session, struct pyr_error *reterr)
{
    const struct why_options *options = session->options;
    char name[64];
    struct tm utc;

    (void)fflush(stdout);
    (void)strftime(name, sizeof name, "pyralog-bundle-%Y%m%dT%H%M%SZ.tar.gz",
                   gmtime_r(&(time_t){time(nullptr)}, &utc));
    const char *path = options->output ? options->output : name;
    TRY(bundle_write(path, &session->diagnosis, reterr));
    (void)fprintf(stderr, "Wrote %s.\n", path);
    return PYR_OK;
}

static enum pyr_err why_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct why_options *options = session->options;
    const struct diagnosis *diagnosis = &session->diagnosis;

    options->is_bundle |= options->output != nullptr;
    options->is_deep |= options->is_bundle || options->seconds > 0 || options->addresses.count > 0;
    TRY(run_diagnosis(session, reterr));
    if (session->is_json) {
        struct json json = json_start(stdout);
        diagnosis_put_json(&json, diagnosis);
        if (diagnosis->group) {
            why_print_next_records(session, &json, &options->schemas);
        }
        json_finish(&json);
    } else {
        print_diagnosis(session);
    }
    if (diagnosis->findings->problem_count > 0 || diagnosis->findings->advice_count > 0) {
        session->status = STATUS_PROBLEMS;
    }
    return options->is_bundle ? write_archive(session, reterr) : PYR_OK;
}

#define FIELD(name) .field = offsetof(struct why_options, name)

static const struct args_option why_table[] = {
    {"deep", nullptr, nullptr,
     "also examine each node's metrics, configuration, host and object store, and recommend "
     "changes; the next five options imply it",
     ARGS_FLAG, FIELD(is_deep)},
    {"seconds", "N", nullptr, "how long to watch the nodes (default: 5)", ARGS_NUMBER,
     FIELD(seconds), .range = {1, READINGS_SECONDS_MAX}},
    {"bundle", nullptr, nullptr,
     "also write a support archive, pyralog-bundle-TIME.tar.gz; it contains no records", ARGS_FLAG,
     FIELD(is_bundle)},
    {"output", "FILE", nullptr, "write the support archive to this new file; implies --bundle",
     ARGS_TEXT, FIELD(output)},
    {"http", "ADDRESS", nullptr,
     "examine only the node at this HTTP address, without asking the cluster; may be repeated",
     ARGS_LIST, FIELD(addresses)},
    {"metrics", "FILE", nullptr,
     "examine only saved metrics, such as those of an embedded store; give it twice, the older "
     "file first",
     ARGS_LIST, FIELD(files)},
    DECODING_ROWS(offsetof(struct why_options, schemas)),
    CONNECT_ROWS_LONG("print one JSON object"),
};

const struct args_command why_command = {
    .words = "pyralog why",
    .summary = "diagnose problems and bottlenecks, and suggest fixes",
    .usage = LINES("pyralog why [options] [TOPIC[-PARTITION] | GROUP]"),
    .about = LINES(
        "Diagnoses a topic, a partition, a group or the whole cluster: missing leaders, lagging",
        "replicas, stuck consumers, and requests or background work that keep failing. For a",
        "group, it also shows the record at which the group stands. Prints each problem",
        "with its cause and a suggested action. It watches the cluster for a second, or",
        "for four if a problem may pass. Warnings do not change the exit status. To find",
        "bottlenecks, add --deep while the cluster is under its usual load. The command",
        "pyralog doctor is the same as pyralog why --deep."),
    OPTIONS(why_table, struct why_options),
    .operand = "TOPIC",
    .is_operand_optional = true,
    .examples = LINES("pyralog why",
                      "pyralog why orders",
                      "pyralog why --json orders-0",
                      "pyralog why billing",
                      "pyralog why --deep",
                      "pyralog why --bundle"),
    .statuses = LINES("0  no problems found",
                      "1  failed: the cluster could not be queried, or the archive not written",
                      "2  usage error",
                      "4  problems found or, with --deep, changes recommended"),
    .run = why_run,
};

#undef FIELD
