/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fetches and commits a group member's offsets.
 *
 * Only one commit is in flight at a time. Otherwise a retry of an older commit could overwrite a
 * newer one (CLG-2).
 */
#include <string.h>

#include "client/consumer/group_internal.h"

/* The number of offsets per fetch. This many fit in one response, even if each has a metadata
 * string of the maximum size. */
enum { PAGE_MAX = 2048 };

/* Initialize @row with the topic ID and partition number of @assignment. */
static void row_init(struct client_group *group,
                     const struct client_assignment *assignment,
                     struct wire_group_offset *row)
{
    struct log_id log = client_partition_log(group->client, assignment->partition);
    *row = (struct wire_group_offset){.partition = (int32_t)assignment->number, .offset = -1};
    memcpy(row->topic.value, log.value, LOG_ID_TOPIC_BYTES);
}

static struct wire_message message_of(const struct client_group *group,
                                      enum wire_kind kind,
                                      const struct wire_group_offset *rows,
                                      uint32_t count)
{
    const struct wire_group_request who = group_identity(group);
    return (struct wire_message){.kind = kind,
                                 .as.offsets = {.group = who.group,
                                                .offsets = rows,
                                                .offset_count = count,
                                                .log = who.log,
                                                .member = who.member,
                                                .instance = who.instance,
                                                .generation = who.generation}};
}

/* -- Fetches -- */

static enum pyr_err check_offset_count(const struct client_call *call,
                                       uint32_t count,
                                       struct pyr_error *reterr)
{
    if (call->response.as.offsets_response.offset_count != count) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "the offset response does not match the requested partitions");
    }
    return PYR_OK;
}

enum pyr_err client_group_fetch_rows(struct client_group *group,
                                     const struct wire_group_offset *rows,
                                     uint32_t count,
                                     struct client_call *ret_call,
                                     struct pyr_error *reterr)
{
    struct wire_message message = message_of(group, WIRE_OFFSETS_FETCH, rows, count);

    *ret_call =
        (struct client_call){.target = CLIENT_LEADER,
                             .partition = group->coordinator.partition,
                             .is_idempotent = true,
                             .deadline_ns = client_deadline_ns(group->client, CLIENT_STEP_MS_MORE)};
    TRY(client_call_sync(group->client, ret_call, &message, nullptr, reterr));
    return check_offset_count(ret_call, count, reterr);
}

static uint32_t page_count(const struct client_group *group)
{
    return MIN(group->assignment_count - group->fetched_count, PAGE_MAX);
}

enum pyr_err group_offsets_request(struct client_group *group, struct pyr_error *reterr)
{
    uint32_t count = page_count(group);
    struct wire_group_offset *rows = CLIENT_NEW(group->io, struct wire_group_offset, count);
    if (!rows) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the group's offsets");
    }
    for (uint32_t index = 0; index < count; index++) {
        row_init(group, &group->assignments[group->fetched_count + index], &rows[index]);
    }
    struct wire_message message = message_of(group, WIRE_OFFSETS_FETCH, rows, count);
    enum pyr_err err = group_request_send(&group->request, &message, CLIENT_STEP_MS_MORE, reterr);
    io_free(group->io, rows);
    return err;
}

enum pyr_err group_offsets_store(struct client_group *group, struct pyr_error *reterr)
{
    const struct client_call *call = &group->request.call;
    const struct wire_offsets_response *response = &call->response.as.offsets_response;
    TRY(client_result(&call->error, reterr));
    TRY(check_offset_count(call, page_count(group), reterr));

    for (uint32_t index = 0; index < response->offset_count; index++) {
        struct client_assignment *assignment = &group->assignments[group->fetched_count++];
        assignment->offset = response->offsets[index].offset;
        assignment->epoch = response->offsets[index].epoch;
    }
    return PYR_OK;
}

/* -- Commits -- */

static enum pyr_err commit_send(struct client_group *group,
                                const struct wire_group_offset *rows,
                                uint32_t count,
                                uint32_t timeout_ms,
                                struct pyr_error *reterr)
{
    struct wire_message message = message_of(group, WIRE_OFFSETS_COMMIT, rows, count);

    group->commit.generation = group->generation;
    return group_request_send(&group->commit, &message, timeout_ms, reterr);
}

enum pyr_err client_group_commit_start(struct client_group *group,
                                       const struct client_commit_offset *rows,
                                       uint32_t count,
                                       uint32_t timeout_ms,
                                       struct pyr_error *reterr)
{
    struct wire_group_offset *wire_rows = CLIENT_NEW(group->io, struct wire_group_offset, count);
    if (!wire_rows) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for an offset commit");
    }
    for (uint32_t index = 0; index < count; index++) {
        row_init(group, rows[index].assignment, &wire_rows[index]);
        wire_rows[index].offset = rows[index].offset;
        wire_rows[index].epoch = rows[index].epoch;
    }
    enum pyr_err err = commit_send(group, wire_rows, count, timeout_ms, reterr);
    io_free(group->io, wire_rows);
    return err;
}

bool client_group_is_committing(struct client_group *group)
{
    return group_request_is_in_flight(&group->commit);
}

enum pyr_err client_group_commit_wait(struct client_group *group, struct pyr_error *reterr)
{
    (void)pthread_mutex_lock(&group->lock);
    while (group->commit.is_in_flight) {
        (void)pthread_cond_wait(&group->changed, &group->lock);
    }
    (void)pthread_mutex_unlock(&group->lock);
    return client_result(&group->commit.call.error, reterr);
}

enum pyr_err client_group_commit_rows(struct client_group *group,
                                      const struct wire_group_offset *rows,
                                      uint32_t count,
                                      struct pyr_error *reterr)
{
    TRY(commit_send(group, rows, count, 0, reterr));
    return client_group_commit_wait(group, reterr);
}
