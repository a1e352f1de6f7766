/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog doctor`: prints the findings of admin/health/readings.h, and writes the support archive.
 */
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "admin/format.h"
#include "base/assert.h"
#include "cli/cluster/bundle.h"
#include "cli/commands.h"

enum { STATUS_FINDINGS = 4 };

struct doctor_options {
    struct args_list addresses;
    struct args_list files;
    int64_t seconds;
    bool is_bundle;
    const char *output;
};

/* Nodes with the same finding share its title, and its advice if that is equal. */
static void print_findings(const struct doctor *doctor)
{
    for (uint32_t index = 0; index < doctor->finding_count; index++) {
        const struct finding *finding = &doctor->findings[index];
        char label[32] = "Reason";
        if (index == 0 || strcmp(finding[-1].kind, finding->kind) != 0) {
            (void)printf("%s [%s]\n", finding->what, finding->kind);
        }
        if (finding->node->id > 0) {
            (void)snprintf(label, sizeof label, "Node %d", finding->node->id);
        }
        format_wrapped(stdout, finding->why, printf("  %s: ", label), 10);
        if (index + 1 == doctor->finding_count || strcmp(finding[1].next, finding->next) != 0 ||
            strcmp(finding[1].effect, finding->effect) != 0) {
            format_wrapped(stdout, finding->next, printf("  Change: "), 10);
            format_wrapped(stdout, finding->effect, printf("  Effect: "), 10);
            (void)printf("\n");
        }
    }
}

/* Add the nodes that --http names to @doctor. */
static enum pyr_err add_http_nodes(struct cli_session *session,
                                   struct doctor *doctor,
                                   struct pyr_error *reterr)
{
    const struct doctor_options *options = session->options;
    struct client_profile profile = session->args.common.profile;
    struct profile_storage storage;
    ASSERT_STATIC(ARGS_LIST_MAX <= DOCTOR_NODES_MAX, "every --http address needs a node");
    TRY(connect_resolve(&profile, &storage, reterr));
    for (; doctor->count < options->addresses.count; doctor->count++) {
        struct doctor_node *node = &doctor->nodes[doctor->count];
        TRY(tls_context_open(&(struct tls_options){.files = profile.tls}, &node->port.tls, reterr));
        http_auth_format(profile.login, node->port.authorization);
        (void)snprintf(node->port.address, sizeof node->port.address, "%s",
                       options->addresses.texts[doctor->count]);
    }
    return PYR_OK;
}

static enum pyr_err find_nodes(struct cli_session *session,
                               struct doctor *doctor,
                               struct pyr_error *reterr)
{
    const struct doctor_options *options = session->options;
    if (options->addresses.count > 0) {
        return add_http_nodes(session, doctor, reterr);
    }
    session->fails_if_not_formed = true;
    enum pyr_err err = cli_connect(session, reterr);
    if (err == PYR_OK) {
        err = doctor_add_cluster(doctor, session->client, reterr);
    }
    if (err == PYR_OK || err == PYR_ERR_INVALID || !options->is_bundle) {
        return err;
    }
    /* The archive records why the cluster could not be reached. */
    doctor->nodes[doctor->count++].error = *reterr;
    return PYR_OK;
}

/* Take both readings from the files that --metrics names. */
static enum pyr_err read_metrics_files(struct cli_session *session,
                                       struct doctor *doctor,
                                       struct pyr_error *reterr)
{
    struct doctor_options *options = session->options;
    struct doctor_node *node = &doctor->nodes[doctor->count++];
    if (options->files.count != 2 || options->addresses.count > 0 || options->is_bundle) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "give --metrics twice, and without --http or --bundle");
    }
    for (size_t index = 0; index < 2; index++) {
        TRY(doctor_load(node, options->files.texts[index], reterr));
    }
    if (!(doctor_seconds(node) > 0 && doctor_seconds(node) < INT32_MAX)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "'%s' must be saved after '%s', with no restart between them",
                       options->files.texts[1], options->files.texts[0]);
    }
    options->seconds = (int64_t)(doctor_seconds(node) + 0.5);
    return PYR_OK;
}

/* Examine the nodes of @doctor and print the result. */
static enum pyr_err examine(struct cli_session *session,
                            struct doctor *doctor,
                            struct pyr_error *reterr)
{
    const struct doctor_options *options = session->options;
    char name[64];
    struct tm utc;
    if (options->files.count > 0) {
        TRY(read_metrics_files(session, doctor, reterr));
    } else {
        TRY(find_nodes(session, doctor, reterr));
        doctor_read(doctor);
        (void)sleep((unsigned)options->seconds);
        doctor_read(doctor);
    }
    TRY(doctor_examine(doctor, reterr));
    session->status = doctor->finding_count > 0 ? STATUS_FINDINGS : 0;
    if (session->is_json) {
        doctor_put_json(stdout, doctor, options->seconds);
    } else {
        print_findings(doctor);
        (void)printf("Examined %s for %d s: %s.\n", plural(doctor->count, "node").text,
                     (int)options->seconds, plural(doctor->finding_count, "finding").text);
    }
    if (options->is_bundle) {
        (void)fflush(stdout);
        (void)strftime(name, sizeof name, "pyralog-bundle-%Y%m%dT%H%M%SZ.tar.gz",
                       gmtime_r(&(time_t){time(NULL)}, &utc));
        const char *path = options->output ? options->output : name;
        TRY(bundle_write(path, doctor, options->seconds, reterr));
        (void)fprintf(stderr, "Wrote %s.\n", path);
    }
    return PYR_OK;
}

static enum pyr_err doctor_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct doctor_options *options = session->options;
    options->is_bundle |= options->output != NULL;
    struct doctor *doctor = calloc(1, sizeof *doctor);
    ASSERT(doctor != NULL);
    enum pyr_err err = examine(session, doctor, reterr);
    doctor_release(doctor);
    free(doctor);
    return err;
}

#define FIELD(name) .field = offsetof(struct doctor_options, name)

static const struct args_option doctor_table[] = {
    {"seconds", "N", "5", "how long to watch the nodes", ARGS_NUMBER, FIELD(seconds),
     .range = {1, DOCTOR_SECONDS_MAX}},
    {"bundle", NULL, NULL,
     "also write a support archive, pyralog-bundle-TIME.tar.gz; it contains no records", ARGS_FLAG,
     FIELD(is_bundle)},
    {"output", "FILE", NULL, "write the support archive to this new file; implies --bundle",
     ARGS_TEXT, FIELD(output)},
    {"http", "ADDRESS", NULL,
     "examine the node at this HTTP address, without asking the cluster; may be repeated",
     ARGS_LIST, FIELD(addresses)},
    {"metrics", "FILE", NULL,
     "examine saved metrics, such as those of an embedded store; give it twice, the older file "
     "first",
     ARGS_LIST, FIELD(files)},
    CONNECT_ROWS("print one JSON object"),
};

const struct args_command doctor_command = {
    .words = "pyralog doctor",
    .summary = "find bottlenecks and recommend changes",
    .usage = LINES("pyralog doctor [options]"),
    .about =
        LINES("Reads the metrics, configuration and host of every node, and recommends changes,",
              "each with its evidence and expected effect. Run it while the cluster is under its",
              "usual load. For outages, use pyralog why."),
    OPTIONS(doctor_table, struct doctor_options),
    .examples = LINES("pyralog doctor", "pyralog doctor --bundle"),
    .statuses = LINES("0  no findings",
                      "1  failed: the cluster could not be queried, or the archive not written",
                      "2  usage error",
                      "4  there are findings"),
    .run = doctor_run,
};

#undef FIELD
