/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/group_rewind.h"

#include <inttypes.h>
#include <string.h>

#include "admin/format.h"
#include "admin/forwarders.h"
#include "client/admin/groups.h"
#include "client/consumer/fetcher.h"

enum { REWIND_TEXT_BYTES = 4096 };

/* Return an epoch that is at least that of any surviving record of @partition, and below that of
 * its next leader. It is never 0, which in a fetch means none. */
static int32_t epoch_before_election(const struct snapshot_partition *partition)
{
    int32_t epoch = 1;

    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        const struct reported_replica *status = &partition->replicas[index].status;
        if (status->is_written) {
            epoch = MAX(epoch, status->epoch);
        }
    }
    return epoch;
}

/* Open the topic of @log, and ask the new leader where the surviving records start and end. */
static enum pyr_err find_surviving_records(struct pyr_client *client,
                                           struct rewind_log *log,
                                           struct pyr_error *reterr)
{
    const uint32_t number = (uint32_t)(log->partition->row - log->partition->topic->partitions);
    const struct bytes name = log->partition->topic->name;
    char topic[LOG_NAME_BYTES_MAX];
    struct client_route route = {0};
    struct client_call call = {0};
    /* The leader tells a consumer that is past the end of its epoch where that epoch ends. */
    struct wire_message message = {.kind = WIRE_FETCH,
                                   .as.fetch = {.offset = INT64_MAX,
                                                .bytes_max = 1,
                                                .level = WIRE_LEVEL_LEADER,
                                                .epoch = epoch_before_election(log->partition)}};

    (void)snprintf(topic, sizeof topic, "%.*s", (int)name.count, (const char *)name.data);
    TRY(api_partition_open(client, topic, number, &log->topic, &route.partition, reterr));
    /* This also waits until a tiered partition has its uploaded records back. */
    TRY(client_find_offset(client->client, route.partition, CLIENT_POSITION_START, 0, &log->start,
                           reterr));
    enum pyr_err err = client_run(client->client, &route, &message, &call, reterr);
    const struct wire_fetch_response *response = &call.response.as.fetch_response;
    if (call.response.kind == WIRE_FETCH_RESPONSE && response->has_diverged) {
        log->end = MAX(response->divergence.end, log->start);
        err = PYR_OK;
    } else if (err == PYR_OK) {
        err = err_set(reterr, PYR_ERR_CORRUPT,
                      "the new leader did not report the end offset of the surviving records");
    }
    client_call_release(client->client, &call);
    return err;
}

/* Tell the operator to reset the groups of @log by hand, because of @error. */
static void report_unchecked(const struct group_rewind *rewind,
                             const struct rewind_log *log,
                             const struct pyr_error *error)
{
    char buffer[(2 * sizeof error->message) + LOG_NAME_BYTES_MAX];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);

    strbuf_format(&text, "groups may skip new records, and could not be checked: %s. For each ",
                  error->message);
    if (log->end < 0) {
        strbuf_put(&text, "group that reads it, run pyralog group reset --to=start");
    } else {
        strbuf_format(
            &text, "group that is past offset %" PRId64 ", run pyralog group reset --to=%" PRId64,
            log->end, log->end);
    }
    strbuf_format(&text, " GROUP %s", log->partition->name);
    rewind->report(rewind->ctx, log->partition, false, buffer);
}

/* Move the group @name back in @log, if it needs that. @row is its position there. Return false if
 * the operator has to do it. Inlining this would make its caller's stack frame too large. */
__attribute__((noinline)) static bool rewind_position(const struct group_rewind *rewind,
                                                      const struct rewind_log *log,
                                                      const char *name,
                                                      const struct pyr_group *group,
                                                      const struct pyr_group_partition *row)
{
    /* A member may have read past the committed offset, and a share group also remembers which
     * records after its offset are finished. */
    bool may_be_further = row->assignee_count > 0 || group->type == PYR_GROUP_SHARE;
    if (row->offset <= log->end && !may_be_further) {
        return true;
    }
    const int64_t offset = MAX(MIN(row->offset, log->end), log->start);
    const struct client_group_offsets targets = {.topic = log->topic,
                                                 .first = row->partition,
                                                 .count = 1,
                                                 .offsets = &offset,
                                                 .is_share = group->type == PYR_GROUP_SHARE,
                                                 .is_logged = true};
    const struct printable group_name = format_printable(bytes_of_text(name));
    struct pyr_error error;
    char text[REWIND_TEXT_BYTES];

    enum pyr_err err = client_group_reset(rewind->client->client, name, &targets, &error);
    if (err == PYR_OK) {
        (void)snprintf(text, sizeof text,
                       "reset group '%s' to offset %" PRId64
                       ", so that it skips no new records; it was at offset %" PRId64,
                       group_name.text, offset, row->offset);
    } else {
        (void)snprintf(text, sizeof text,
                       "group '%s' may skip new records, and could not be moved back: %s. Stop its "
                       "consumers, and run pyralog group reset --to=%" PRId64 " %s %s",
                       group_name.text, err == PYR_ERR_CONDITION ? "it has members" : error.message,
                       offset, format_operand(name).text, log->partition->name);
    }
    rewind->report(rewind->ctx, log->partition, err == PYR_OK, text);
    return err == PYR_OK;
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
    return NULL;
}

/* Return whether the group @name holds the state of a forwarder. A reset would destroy that state,
 * and a forwarder notices lost records by itself. */
static bool belongs_to_forwarder(const char *name)
{
    return strncmp(name, FORWARDER_GROUP_PREFIX, strlen(FORWARDER_GROUP_PREFIX)) == 0 ||
           strncmp(name, FORWARDER_RECEIPTS_PREFIX, strlen(FORWARDER_RECEIPTS_PREFIX)) == 0;
}

/* Move the group @name back in each log whose end is known. Clear *@is_done if that fails. */
static enum pyr_err rewind_group(const struct group_rewind *rewind,
                                 const char *name,
                                 bool *is_done,
                                 struct pyr_error *reterr)
{
    struct pyr_group *group = NULL;

    if (belongs_to_forwarder(name)) {
        return PYR_OK;
    }
    enum pyr_err err = pyr_group_read(rewind->client, name, &group, reterr);
    if (err != PYR_OK) {
        return err == PYR_ERR_NOT_FOUND ? PYR_OK : err;
    }
    for (size_t index = 0; index < group->partition_count; index++) {
        const struct pyr_group_partition *row = &group->partitions[index];
        const struct rewind_log *log = find_rewind_log(rewind, row);
        if (log && log->end >= 0) {
            *is_done &= rewind_position(rewind, log, name, group, row);
        }
    }
    pyr_group_free(group);
    return PYR_OK;
}

bool group_rewind_run(const struct group_rewind *rewind)
{
    struct pyr_groups *groups = NULL;
    struct pyr_error group_error = {0};
    struct pyr_error log_error = {0};
    enum pyr_err log_err = PYR_OK;
    bool is_done = true;

    if (rewind->log_count == 0) {
        return true;
    }
    enum pyr_err err = pyr_groups_read(rewind->client, &groups, &group_error);
    if (err == PYR_OK && groups->group_count == 0) {
        pyr_groups_free(groups);
        return true;
    }
    for (uint32_t index = 0; index < rewind->log_count; index++) {
        rewind->logs[index].end = -1;
        if (log_err == PYR_OK) { /* Do not wait out a timeout for each of many partitions. */
            log_err = find_surviving_records(rewind->client, &rewind->logs[index], &log_error);
        }
    }
    for (size_t index = 0; err == PYR_OK && index < groups->group_count; index++) {
        err = rewind_group(rewind, groups->groups[index].name, &is_done, &group_error);
    }
    for (uint32_t index = 0; index < rewind->log_count; index++) {
        const struct rewind_log *log = &rewind->logs[index];
        if (log->end < 0 || err != PYR_OK) {
            report_unchecked(rewind, log, log->end < 0 ? &log_error : &group_error);
            is_done = false;
        }
        client_topic_close(rewind->client->client, log->topic);
    }
    pyr_groups_free(groups);
    return is_done;
}
