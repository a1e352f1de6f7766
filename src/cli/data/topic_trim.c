/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog topic trim`: permanently deletes the oldest records by advancing the log start offset.
 *
 * A numeric offset requires a single partition; "end" and times apply to a whole topic. All offsets
 * are resolved before anything is deleted.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "admin/snapshot.h"
#include "base/assert.h"
#include "base/parse.h"
#include "cli/commands.h"
#include "cli/common/json.h"
#include "cli/data/consume.h"

struct trim_options {
    struct connect_options reach;
    const char *before;
};

/* The partitions to trim, all of one topic. */
struct trimming {
    struct cli_session *reach;
    const struct trim_options *options;
    const struct view *view;
    struct client_topic *topic;
    uint32_t first; /* Index in view->partitions of the first partition to trim. */
    uint32_t count;
    int64_t *offsets; /* New log start offset of each partition. */
};

static struct client_partition *partition_of(const struct trimming *trimming, uint32_t index)
{
    ASSERT(index < trimming->count);
    return client_topic_partition(trimming->reach->client, trimming->topic,
                                  trimming->view->partitions[trimming->first + index].row->number);
}

/* Resolve --before to an offset in each partition. */
static enum pyr_err resolve_offsets(struct trimming *trimming, struct pyr_error *reterr)
{
    static const struct parse_range offsets = {0, INT64_MAX};
    const char *before = trimming->options->before;
    int64_t offset = 0;
    enum pyr_err err = PYR_OK;
    if (trimming->count > 1 && parse_number(before, offsets, &offset, NULL) == PYR_OK) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--before: a numeric offset requires a single partition, such as %s",
                       trimming->view->partitions[trimming->first].name);
    }
    for (uint32_t index = 0; index < trimming->count && err == PYR_OK; index++) {
        struct client_partition *partition = partition_of(trimming, index);
        err = client_find_offset(trimming->reach->client, partition, CLIENT_POSITION_START, 0,
                                 &offset, reterr);
        if (err == PYR_OK) {
            err = consume_resolve_offset(trimming->reach, partition, "--before", before,
                                         &trimming->offsets[index], reterr);
        }
        if (trimming->offsets[index] < offset) { /* Already trimmed. */
            trimming->offsets[index] = offset;
        }
    }
    return err;
}

static void print_new_start(const struct trimming *trimming, uint32_t index)
{
    const char *name = trimming->view->partitions[trimming->first + index].name;
    int64_t offset = trimming->offsets[index];
    if (trimming->options->reach.is_json) {
        (void)printf("{");
        json_field(false, "log", name);
        (void)printf(",\"start\":%" PRId64 "}\n", offset);
    } else {
        (void)printf("%s: now starts at offset %" PRId64 "\n", name, offset);
    }
}

static enum pyr_err trim_partitions(const struct trimming *trimming, struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < trimming->count; index++) {
        TRY(client_trim(trimming->reach->client, partition_of(trimming, index),
                        trimming->offsets[index], reterr));
        print_new_start(trimming, index);
    }
    return PYR_OK;
}

/* Delete the oldest records of @name, a topic or a partition. */
static enum pyr_err trim(struct cli_session *reach,
                         const struct trim_options *options,
                         const char *name,
                         struct pyr_error *reterr)
{
    struct view *view = NULL;
    struct trimming trimming = {.reach = reach, .options = options};
    enum pyr_err err = view_open(reach->client, NULL, &view, reterr);
    if (err == PYR_OK) {
        err = view_scope(view, name, &trimming.first, &trimming.count, reterr);
    }
    if (err == PYR_OK) {
        char topic[TOPIC_NAME_BYTES_MAX + 1];
        struct bytes text = view->partitions[trimming.first].topic->name;
        ASSERT(text.count < sizeof topic);
        (void)snprintf(topic, sizeof topic, "%.*s", (int)text.count, (const char *)text.data);
        err = connect_open_topic(reach, topic, &trimming.topic, reterr);
    }
    if (err == PYR_OK) {
        trimming.view = view;
        trimming.offsets = calloc(trimming.count, sizeof *trimming.offsets);
        ASSERT(trimming.offsets != NULL);
        err = resolve_offsets(&trimming, reterr);
    }
    if (err == PYR_OK) {
        err = trim_partitions(&trimming, reterr);
    }
    free(trimming.offsets);
    client_topic_close(reach->client, trimming.topic);
    view_close(reach->client, view);
    return err;
}

static int trim_run(const struct args_command *command, int argc, char **argv)
{
    struct trim_options options = {.before = NULL};
    struct args_found found;
    struct cli_session reach;
    struct pyr_error error;
    int status = args_parse_or_help(command, argc, argv, &options, &found);
    if (status < 0 && !options.before) {
        (void)err_set(&error, PYR_ERR_INVALID,
                      "missing --before=POSITION; records before it are deleted permanently");
        status = args_fail(command, &error);
    }
    if (status < 0) {
        status = connect_open(command, &options.reach, &reach);
    }
    if (status >= 0) {
        return status;
    }
    enum pyr_err err = trim(&reach, &options, found.operands[0], &error);
    connect_close(&reach);
    return err == PYR_OK ? 0 : args_fail(command, &error);
}

static const struct args_option trim_table[] = {
    {.name = "before",
     .value = "POSITION",
     .kind = ARGS_TEXT,
     .field = offsetof(struct trim_options, before),
     .help = "delete records before this position: an offset, a time such as 2026-12-22T17:00:00Z, "
             "an age such as 24h, or end for all records"},
    CONNECT_ROWS(offsetof(struct trim_options, reach), "print a JSON object for each partition"),
};

static const char *const trim_usage[] = {"pyralog topic trim --before=POSITION TOPIC[-PARTITION]",
                                         NULL};
static const char *const trim_about[] = {
    "Permanently deletes the oldest records of a topic or partition. The remaining records",
    "keep their offsets. Disk space is freed one whole segment at a time. For automatic",
    "deletion, see pyralog topic alter --retention.", NULL};
static const char *const trim_examples[] = {"pyralog topic trim --before=24h orders",
                                            "pyralog topic trim --before=4000 orders-0", NULL};

const struct args_command topic_trim_command = {
    .words = "pyralog topic trim",
    .summary = "delete the oldest records of a topic",
    .usage = trim_usage,
    .about = trim_about,
    .options = trim_table,
    .option_count = COUNT_OF(trim_table),
    .operand = "TOPIC",
    .operands_min = 1,
    .operands_max = 1,
    .examples = trim_examples,
    .run = trim_run,
};
