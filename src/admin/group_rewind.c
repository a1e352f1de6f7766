/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/group_rewind.h"

#include <inttypes.h>
#include <string.h>

#include "admin/format.h"
#include "admin/forwarders.h"
#include "client/admin/groups.h"
#include "client/consumer/fetcher.h"

enum { REWIND_TEXT_BYTES = 2048 };

/* Ask the leader of @partition where the records from before its first epoch end. Unlike the log
 * end, that offset does not depend on how soon producers resume. */
static enum pyr_err find_first_epoch_start(struct client *client,
                                           struct client_partition *partition,
                                           int64_t *ret_offset,
                                           struct pyr_error *reterr)
{
    const struct client_route route = {.partition = partition};
    struct client_call call = {0};
    int64_t start = 0;
    /* The leader tells a consumer that is past the end of its epoch where that epoch ends. */
    struct wire_message message = {
        .kind = WIRE_FETCH,
        .as.fetch = {.offset = INT64_MAX, .bytes_max = 1, .level = WIRE_LEVEL_LEADER, .epoch = 1}};

    /* This waits until the partition has its uploaded records back. */
    TRY(client_find_offset(client, partition, CLIENT_POSITION_START, 0, &start, reterr));
    enum pyr_err err = client_run(client, &route, &message, &call, reterr);
    const struct wire_fetch_response *response = &call.response.as.fetch_response;
    if (call.response.kind == WIRE_FETCH_RESPONSE && response->has_diverged) {
        *ret_offset = MAX(response->divergence.end, start);
        err = PYR_OK;
    } else if (err == PYR_OK) {
        err = err_set(reterr, PYR_ERR_CORRUPT,
                      "the new leader did not report the end offset of the uploaded records");
    }
    client_call_release(client, &call);
    return err;
}

enum pyr_err group_rewind_find_uploaded_end(struct pyr_client *client,
                                            struct rewind_log *log,
                                            struct pyr_error *reterr)
{
    const uint32_t number = (uint32_t)(log->partition->row - log->partition->topic->partitions);
    const struct bytes text = log->partition->topic->name;
    struct client_topic *topic = nullptr;
    struct client_partition *partition = nullptr;
    char name[LOG_NAME_BYTES_MAX];

    (void)snprintf(name, sizeof name, "%.*s", (int)text.count, (const char *)text.data);
    enum pyr_err err = api_partition_open(client, name, number, &topic, &partition, reterr);
    if (err == PYR_OK) {
        err = find_first_epoch_start(client->client, partition, &log->end, reterr);
    }
    client_topic_close(client->client, topic);
    return err;
}

/* Tell the operator that the group @name, which was at @row, now resumes at @offset of @log. An
 * @offset of -1 means that it has none. */
static void report_rewind(const struct group_rewind *rewind,
                          const struct rewind_log *log,
                          const char *name,
                          const struct pyr_group_partition *row,
                          int64_t offset)
{
    char buffer[REWIND_TEXT_BYTES];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);

    strbuf_format(&text, "group '%s' ", format_printable(bytes_of_text(name)).text);
    if (offset < 0) {
        strbuf_put(&text, "has committed no offset here, so its consumers may skip the first new "
                          "records if they have auto.offset.reset=latest");
    } else if (offset == row->offset) {
        strbuf_format(&text, "resumes at its committed offset %" PRId64, offset);
    } else {
        strbuf_format(&text,
                      "resumes at offset %" PRId64 " instead of %" PRId64
                      ", so that it skips no new records",
                      offset, row->offset);
    }
    rewind->report(rewind->ctx, log->partition, buffer);
}

/* Move the group @name back in @log, if it needs that. @row is its position there. */
static enum pyr_err rewind_position(const struct group_rewind *rewind,
                                    const struct rewind_log *log,
                                    const char *name,
                                    const struct pyr_group *group,
                                    const struct pyr_group_partition *row,
                                    struct pyr_error *reterr)
{
    /* Without a committed offset, an evicted member would only lose its position. */
    if (row->offset < 0) {
        report_rewind(rewind, log, name, row, -1);
        return PYR_OK;
    }
    /* A share group also remembers which records after its offset are finished. */
    bool may_be_further = group->member_count > 0 || group->type == PYR_GROUP_SHARE;
    if (row->offset <= log->end && !may_be_further) {
        return PYR_OK;
    }
    const int64_t offset = MIN(row->offset, log->end);
    struct client_group_offsets targets = {.first = row->partition,
                                           .count = 1,
                                           .offsets = &offset,
                                           .is_share = group->type == PYR_GROUP_SHARE,
                                           .is_logged = true,
                                           .evicts_members = group->member_count > 0};

    TRY(api_topic_open(rewind->client, row->topic, &targets.topic, reterr));
    enum pyr_err err = client_group_reset(rewind->client->client, name, &targets, reterr);
    if (err == PYR_OK) {
        report_rewind(rewind, log, name, row, offset);
    }
    client_topic_close(rewind->client->client, targets.topic);
    return err;
}

/* Return the log of @rewind that @row is a position in, or NULL. */
static const struct rewind_log *find_rewind_log(const struct group_rewind *rewind,
                                                const struct pyr_group_partition *row)
{
    char name[LOG_NAME_BYTES_MAX];

    (void)snprintf(name, sizeof name, "%s-%" PRIu32, row->topic, row->partition);
    for (uint32_t index = 0; index < rewind->log_count; index++) {
        if (strcmp(rewind->logs[index].partition->name, name) == 0) {
            return &rewind->logs[index];
        }
    }
    return nullptr;
}

/* Return whether the group @name holds the state of a forwarder. A reset would destroy that state,
 * and a forwarder notices lost records by itself. */
static bool belongs_to_forwarder(const char *name)
{
    return strncmp(name, FORWARDER_GROUP_PREFIX, strlen(FORWARDER_GROUP_PREFIX)) == 0 ||
           strncmp(name, FORWARDER_RECEIPTS_PREFIX, strlen(FORWARDER_RECEIPTS_PREFIX)) == 0;
}

static enum pyr_err rewind_group(const struct group_rewind *rewind,
                                 const char *name,
                                 struct pyr_error *reterr)
{
    struct pyr_group *group = nullptr;

    if (belongs_to_forwarder(name)) {
        return PYR_OK;
    }
    enum pyr_err err = client_group_read_positions(rewind->client, name, &group, reterr);
    if (err == PYR_ERR_NOT_FOUND) { /* The group was deleted after it was listed. */
        return PYR_OK;
    }
    for (size_t index = 0; err == PYR_OK && index < group->partition_count; index++) {
        const struct pyr_group_partition *row = &group->partitions[index];
        const struct rewind_log *log = find_rewind_log(rewind, row);
        if (log) {
            err = rewind_position(rewind, log, name, group, row, reterr);
        }
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "group '%s'", format_printable(bytes_of_text(name)).text);
    }
    pyr_group_free(group);
    return err;
}

enum pyr_err group_rewind_run(const struct group_rewind *rewind, struct pyr_error *reterr)
{
    struct pyr_groups *groups = nullptr;
    enum pyr_err err = PYR_OK;

    if (rewind->log_count == 0) {
        return PYR_OK;
    }
    TRY_WRAP(pyr_groups_read(rewind->client, &groups, reterr), reterr, "cannot list the groups");
    for (size_t index = 0; err == PYR_OK && index < groups->group_count; index++) {
        err = rewind_group(rewind, groups->groups[index].name, reterr);
    }
    pyr_groups_free(groups);
    return err;
}
