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
#include "base/json.h"
#include "base/parse.h"
#include "cli/commands.h"
#include "cli/data/consume.h"

struct trim_options {
    const char *before;
};

/* The partitions to trim, all of one topic. */
struct trimming {
    struct cli_session *session;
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
    return client_topic_partition(trimming->session->client, trimming->topic,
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
        err = client_find_offset(trimming->session->client, partition, CLIENT_POSITION_START, 0,
                                 &offset, reterr);
        if (err == PYR_OK) {
            err = consume_resolve_offset(trimming->session, partition, "--before", before,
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
    if (trimming->session->is_json) {
        struct json json = json_start(stdout);
        json_put_text(&json, "log", name);
        json_put_int(&json, "start", offset);
        json_finish(&json);
    } else {
        (void)printf("%s: now starts at offset %" PRId64 "\n", name, offset);
    }
}

static enum pyr_err trim_partitions(const struct trimming *trimming, struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < trimming->count; index++) {
        TRY(client_trim(trimming->session->client, partition_of(trimming, index),
                        trimming->offsets[index], reterr));
        print_new_start(trimming, index);
    }
    return PYR_OK;
}

static enum pyr_err trim_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct trim_options *options = session->options;
    const char *name = session->args.operands[0];
    if (!options->before) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "missing --before=POSITION; records before it are deleted permanently");
    }
    TRY(cli_connect(session, reterr));

    struct view *view = NULL;
    struct trimming trimming = {.session = session, .options = options};
    enum pyr_err err = view_open(session->client, NULL, &view, reterr);
    if (err == PYR_OK) {
        err = view_scope(view, name, &trimming.first, &trimming.count, reterr);
    }
    if (err == PYR_OK) {
        char topic[TOPIC_NAME_BYTES_MAX + 1];
        struct bytes text = view->partitions[trimming.first].topic->name;
        ASSERT(text.count < sizeof topic);
        (void)snprintf(topic, sizeof topic, "%.*s", (int)text.count, (const char *)text.data);
        err = connect_open_topic(session, topic, &trimming.topic, reterr);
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
    client_topic_close(session->client, trimming.topic);
    view_close(session->client, view);
    return err;
}

#define FIELD(name) .field = offsetof(struct trim_options, name)

static const struct args_option trim_table[] = {
    {"before", "POSITION", NULL,
     "delete records before this position: an offset, a time such as 2026-12-22T17:00:00Z, an age "
     "such as 24h, or end for all records",
     ARGS_TEXT, FIELD(before)},
    CONNECT_ROWS("print a JSON object for each partition"),
};

const struct args_command topic_trim_command = {
    .words = "pyralog topic trim",
    .summary = "delete the oldest records of a topic",
    .usage = LINES("pyralog topic trim --before=POSITION TOPIC[-PARTITION]"),
    .about = LINES(
        "Permanently deletes the oldest records of a topic or partition. The remaining records",
        "keep their offsets. Disk space is freed one whole segment at a time. For automatic",
        "deletion, see pyralog topic alter --retention."),
    OPTIONS(trim_table, struct trim_options),
    .operand = "TOPIC",
    .operands_min = 1,
    .operands_max = 1,
    .examples = LINES("pyralog topic trim --before=24h orders",
                      "pyralog topic trim --before=4000 orders-0"),
    .run = trim_run,
};
