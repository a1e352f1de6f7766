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
#include "cli/common/connect.h"

enum { STATUS_FINDINGS = 4 };

struct doctor_options {
    struct connect_options reach;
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

/* Find the nodes to examine. Return -1 on success, or else the exit status. */
static int find_nodes(const struct args_command *command,
                      const struct doctor_options *options,
                      struct doctor *doctor)
{
    struct cli_session reach;
    struct pyr_error error;
    ASSERT_STATIC(ARGS_LIST_MAX <= DOCTOR_NODES_MAX, "every --http address needs a node");
    for (; doctor->count < options->addresses.count; doctor->count++) {
        if (tls_context_open(&(struct tls_options){.files = options->reach.profile.tls},
                             &doctor->nodes[doctor->count].tls, &error) != PYR_OK) {
            return args_fail(command, &error);
        }
        http_auth_format(options->reach.profile.login, doctor->nodes[doctor->count].authorization);
        (void)snprintf(doctor->nodes[doctor->count].address, ADDRESS_BYTES_MAX + 1, "%s",
                       options->addresses.texts[doctor->count]);
    }
    if (doctor->count > 0) {
        return -1;
    }
    enum pyr_err err = connect_try(&options->reach, 1, &reach, &error);
    if (err == PYR_OK) {
        err = doctor_add_cluster(doctor, reach.client, &error);
        connect_close(&reach);
    }
    if (err != PYR_OK && (!options->is_bundle || err == PYR_ERR_INVALID)) {
        return connect_fail(command, &options->reach, &error);
    }
    if (err != PYR_OK) { /* The archive then records why the cluster could not be reached. */
        doctor->nodes[doctor->count++].error = error;
    }
    return -1;
}

/* Take both readings from the files in @options. Return -1 on success, or else the exit status. */
static int read_files(const struct args_command *command,
                      struct doctor_options *options,
                      struct doctor *doctor)
{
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
        return args_fail(command, &node->error);
    }
    options->seconds = (int64_t)(doctor_seconds(node) + 0.5);
    return -1;
}

/* Examine the nodes of @doctor and print the result. Return the exit status. */
static int examine(const struct args_command *command,
                   const struct doctor_options *options,
                   struct doctor *doctor)
{
    char name[64];
    struct pyr_error error;
    struct tm utc;
    if (options->files.count == 0) {
        doctor_read(doctor);
        (void)sleep((unsigned)options->seconds);
        doctor_read(doctor);
    }
    cJSON *report = doctor_report(doctor, options->seconds);
    char *json = cJSON_PrintUnformatted(report);
    ASSERT(json != NULL);
    const cJSON *findings = cJSON_GetObjectItem(report, "findings");
    int status = findings->child ? STATUS_FINDINGS : 0;
    if (options->reach.is_json) {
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
        if (bundle_write(path, doctor, json, &error) == PYR_OK) {
            (void)fprintf(stderr, "Wrote %s.\n", path);
        } else {
            status = args_fail(command, &error);
        }
    }
    free(json);
    cJSON_Delete(report);
    return status;
}

static int doctor_run(const struct args_command *command, int argc, char **argv)
{
    struct doctor_options options = {.reach = {.fails_if_not_formed = true}};
    struct args_found found;
    int status = args_parse_or_help(command, argc, argv, &options, &found);
    if (status >= 0) {
        return status;
    }
    struct profile_storage storage;
    struct pyr_error error;
    if (options.files.count == 0 && connect_resolve(&options.reach, &storage, &error) != PYR_OK) {
        return args_fail(command, &error);
    }
    options.is_bundle |= options.output != NULL;
    struct doctor *doctor = calloc(1, sizeof *doctor);
    ASSERT(doctor != NULL);
    status = options.files.count > 0 ? read_files(command, &options, doctor)
                                     : find_nodes(command, &options, doctor);
    status = status >= 0 ? status : examine(command, &options, doctor);
    doctor_release(doctor);
    free(doctor);
    return status;
}

static const struct args_option doctor_table[] = {
    {.name = "seconds",
     .value = "N",
     .default_value = "5",
     .kind = ARGS_NUMBER,
     .field = offsetof(struct doctor_options, seconds),
     .range = {1, DOCTOR_SECONDS_MAX},
     .help = "how long to watch the nodes"},
    {.name = "bundle",
     .kind = ARGS_FLAG,
     .field = offsetof(struct doctor_options, is_bundle),
     .help = "also write a support archive, pyralog-bundle-TIME.tar.gz; it contains no records"},
    {.name = "output",
     .value = "FILE",
     .kind = ARGS_TEXT,
     .field = offsetof(struct doctor_options, output),
     .help = "write the support archive to this new file; implies --bundle"},
    {.name = "http",
     .value = "ADDRESS",
     .kind = ARGS_LIST,
     .field = offsetof(struct doctor_options, addresses),
     .help = "examine the node at this HTTP address, without asking the cluster; may be repeated"},
    {.name = "metrics",
     .value = "FILE",
     .kind = ARGS_LIST,
     .field = offsetof(struct doctor_options, files),
     .help = "examine saved metrics, such as those of an embedded store; give it twice, the older "
             "file first"},
    CONNECT_ROWS(offsetof(struct doctor_options, reach), "print one JSON object"),
};

static const char *const doctor_usage[] = {"pyralog doctor [options]", NULL};
static const char *const doctor_about[] = {
    "Reads the metrics, configuration and host of every node, and recommends changes,",
    "each with its evidence and expected effect. Run it while the cluster is under its",
    "usual load. For outages, use pyralog why.", NULL};
static const char *const doctor_examples[] = {"pyralog doctor", "pyralog doctor --bundle", NULL};
static const char *const doctor_statuses[] = {
    "0  no findings", "1  failed: the cluster could not be queried, or the archive not written",
    "2  usage error", "4  there are findings", NULL};

const struct args_command doctor_command = {
    .words = "pyralog doctor",
    .summary = "find bottlenecks and recommend changes",
    .usage = doctor_usage,
    .about = doctor_about,
    .options = doctor_table,
    .option_count = COUNT_OF(doctor_table),
    .operand = "argument",
    .examples = doctor_examples,
    .statuses = doctor_statuses,
    .run = doctor_run,
};
