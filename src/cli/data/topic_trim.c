/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog topic trim`: permanently deletes the oldest records by advancing the log start offset.
 *
 * A numeric offset requires a single partition; "end" and times apply to a whole topic. All offsets
 * are resolved before anything is deleted.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "admin/listing.h"
#include "base/parse.h"
#include "cli/commands.h"
#include "cli/common/confirm.h"
#include "cli/data/consume.h"

struct trim_options {
    const char *before;
};

/* Raise each of @starts to its partition's start, which never moves back, and confirm the rest. */
static enum pyr_err confirm_trim(struct cli_session *session,
                                 struct positions *starts,
                                 struct pyr_error *reterr)
{
    static const struct listing_column columns[] = {
        {nullptr, "PARTITION", -32, CELL_TEXT},
        {nullptr, "OLD START", 13, CELL_OFFSET},
        {nullptr, "NEW START", 13, CELL_OFFSET},
        {0},
    };
    FILE *out = confirm_preview(session);
    const struct listing listing =
        out ? listing_begin(out, nullptr, nullptr, columns) : (struct listing){0};
    uint64_t count = 0;

    for (uint32_t index = 0; index < starts->count; index++) {
        uint32_t number = starts->first + index;
        char name[LOG_NAME_BYTES_MAX];
        int64_t start = 0;
        TRY(client_find_offset(session->client,
                               client_topic_partition(session->client, session->topic, number),
                               CLIENT_POSITION_START, 0, &start, reterr));
        starts->offsets[index] = MAX(starts->offsets[index], start);
        count += (uint64_t)(starts->offsets[index] - start);
        (void)snprintf(name, sizeof name, "%s-%" PRIu32, client_topic_name(session->topic), number);
        if (out) {
            LISTING_ROW(&listing, {.text = name}, {.number = start},
                        {.number = starts->offsets[index]});
        }
    }
    return confirm_change(session, reterr, "This deletes up to %s. " NO_UNDO,
                          plural(count, "record").text);
}

static enum pyr_err trim_partition(struct cli_session *session,
                                   const struct positions *starts,
                                   uint32_t index,
                                   struct pyr_error *reterr)
{
    struct client_partition *partition =
        client_topic_partition(session->client, session->topic, starts->first + index);

    return client_trim(session->client, partition, starts->offsets[index], reterr);
}

static enum pyr_err trim(struct cli_session *session,
                         const char *before,
                         struct positions *starts,
                         struct pyr_error *reterr)
{
    int64_t offset = 0;
    TRY(positions_resolve(session, session->args.operands[0], "--before", before, starts, reterr));
    if (starts->count > 1 &&
        parse_number(before, (struct parse_range){0, INT64_MAX}, &offset, nullptr) == PYR_OK) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--before: a numeric offset requires a single partition, such as %s-0",
                       client_topic_name(session->topic));
    }
    for (uint32_t index = 0; index < starts->count; index++) {
        TRY(CONFIRM_CHECK(session, trim_partition(session, starts, index, reterr)));
    }
    TRY(confirm_trim(session, starts, reterr));
    for (uint32_t index = 0; index < starts->count; index++) {
        TRY(trim_partition(session, starts, index, reterr));
        positions_print(session, starts, index, "start", "now starts at offset");
    }
    return PYR_OK;
}

static enum pyr_err trim_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct trim_options *options = session->options;
    struct positions starts = {0};
    if (!options->before) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "missing --before=POSITION; records before it are deleted permanently");
    }
    TRY(cli_connect(session, reterr));

    enum pyr_err err = trim(session, options->before, &starts, reterr);
    free(starts.offsets);
    return err;
}

#define FIELD(name) .field = offsetof(struct trim_options, name)

static const struct args_option trim_table[] = {
    {"before", "POSITION", nullptr,
     "delete records before this position: an offset, a time such as 2026-12-22T17:00:00Z, an age "
     "such as 24h, or end for all records",
     ARGS_TEXT, FIELD(before)},
    CONFIRM_ROWS,
    CONNECT_ROWS("print a JSON object for each partition"),
};

const struct args_command topic_trim_command = {
    .words = "pyralog topic trim",
    .summary = "delete the oldest records of a topic",
    .usage = LINES("pyralog topic trim --before=POSITION TOPIC[-PARTITION]"),
    .about = LINES(
        "Permanently deletes the oldest records of a topic or partition. The remaining records",
        "keep their offsets. Disk space is freed one whole segment at a time. For automatic",
        "deletion, see pyralog topic alter --retention-ms."),
    OPTIONS(trim_table, struct trim_options),
    .operand = "TOPIC",
    .examples = LINES("pyralog topic trim --before=24h orders",
                      "pyralog topic trim --before=4000 orders-0"),
    .run = trim_run,
};

#undef FIELD
