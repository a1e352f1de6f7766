/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog doctor`: prints the findings of admin/doctor.h, and writes the support archive.
 */
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "admin/format.h"
#include "base/assert.h"
#include "cli/cluster/bundle.h"
#include "cli/commands.h"
#include "cli/common/session.h"

enum { STATUS_FINDINGS = 4 };

struct doctor_options {
    struct args_list addresses;
    struct args_list files;
    int64_t seconds;
    bool is_bundle;
    const char *output;
};

static const char *text_of(const cJSON *finding, const char *name)
{
    const char *text = cJSON_GetStringValue(cJSON_GetObjectItem(finding, name));
    return text ? text : "";
}

/* Print @findings. Nodes with the same finding share its title, and its advice if that is equal. */
static void print_findings(const cJSON *findings)
{
    const cJSON *last = NULL;
    for (const cJSON *item = findings->child; item; last = item, item = item->next) {
        int node = cJSON_GetObjectItem(item, "node")->valueint;
        if (strcmp(text_of(last, "kind"), text_of(item, "kind")) != 0) {
            (void)printf("%s [%s]\n", text_of(item, "title"), text_of(item, "kind"));
        }
        int column = node > 0 ? printf("  Node %d: ", node) : printf("  Reason: ");
        format_wrapped(stdout, text_of(item, "evidence"), column, 10);
        if (strcmp(text_of(item->next, "change"), text_of(item, "change")) != 0 ||
            strcmp(text_of(item->next, "effect"), text_of(item, "effect")) != 0) {
            format_wrapped(stdout, text_of(item, "change"), printf("  Change: "), 10);
            format_wrapped(stdout, text_of(item, "effect"), printf("  Effect: "), 10);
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
        TRY(tls_context_open(&(struct tls_options){.files = profile.tls}, &node->tls, reterr));
        http_auth_format(profile.login, node->authorization);
        (void)snprintf(node->address, sizeof node->address, "%s",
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
static enum pyr_err read_files(struct cli_session *session,
                               struct doctor *doctor,
                               struct pyr_error *reterr)
{
    struct doctor_options *options = session->options;
    struct doctor_node *node = &doctor->nodes[doctor->count++];
    if (options->files.count != 2 || options->addresses.count > 0 || options->is_bundle) {
        (void)err_set(&node->error, PYR_ERR_INVALID,
                      "give --metrics twice, and without --http or --bundle");
    }
    for (size_t index = 0; index < 2 && node->error.code == PYR_OK; index++) {
        doctor_load(node, options->files.texts[index]);
    }
    if (node->error.code == PYR_OK &&
        !(doctor_seconds(node) > 0 && doctor_seconds(node) < INT32_MAX)) {
        (void)err_set(&node->error, PYR_ERR_INVALID,
                      "'%s' must be saved after '%s', with no restart between them",
                      options->files.texts[1], options->files.texts[0]);
    }
    if (node->error.code != PYR_OK) {
        *reterr = node->error;
        return reterr->code;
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
    enum pyr_err err = PYR_OK;
    struct tm utc;
    if (options->files.count > 0) {
        TRY(read_files(session, doctor, reterr));
    } else {
        TRY(find_nodes(session, doctor, reterr));
        doctor_read(doctor);
        (void)sleep((unsigned)options->seconds);
        doctor_read(doctor);
    }
    cJSON *report = doctor_report(doctor, options->seconds);
    char *json = cJSON_PrintUnformatted(report);
    ASSERT(json != NULL);
    const cJSON *findings = cJSON_GetObjectItem(report, "findings");
    session->status = findings->child ? STATUS_FINDINGS : 0;
    if (session->is_json) {
        (void)puts(json);
    } else {
        print_findings(findings);
        (void)printf("Examined %s for %d s: %s.\n", plural(doctor->count, "node").text,
                     (int)options->seconds,
                     plural((uint64_t)cJSON_GetArraySize(findings), "finding").text);
    }
    if (options->is_bundle) {
        (void)fflush(stdout);
        (void)strftime(name, sizeof name, "pyralog-bundle-%Y%m%dT%H%M%SZ.tar.gz",
                       gmtime_r(&(time_t){time(NULL)}, &utc));
        const char *path = options->output ? options->output : name;
        err = bundle_write(path, doctor, json, reterr);
        if (err == PYR_OK) {
            (void)fprintf(stderr, "Wrote %s.\n", path);
        }
    }
    free(json);
    cJSON_Delete(report);
    return err;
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
