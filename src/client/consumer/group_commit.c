/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fetches and commits a group member's offsets.
 *
 * Only one commit is in flight at a time, and a blocking commit first waits for the previous one.
 * Otherwise a retry of an older commit could overwrite a newer one (CLG-2).
 */
#include <string.h>

#include "client/consumer/group_internal.h"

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

enum pyr_err client_group_fetch_rows(struct client_group *group,
                                     const struct wire_group_offset *rows,
                                     uint32_t count,
                                     struct client_call *ret_call,
                                     struct pyr_error *reterr)
{
    struct wire_message message = message_of(group, WIRE_OFFSETS_FETCH, rows, count);

    TRY(group_call_coordinator(group, ret_call, &message, CLIENT_STEP_MS_MORE, reterr));
    if (ret_call->response.as.offsets_response.offset_count != count) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "the offset response does not match the requested partitions");
    }
    return PYR_OK;
}

static enum pyr_err fetch_offsets_page(struct client_group *group,
                                       struct client_assignment *assignments,
                                       uint32_t count,
                                       struct pyr_error *reterr)
{
    struct client_call call;
    struct wire_group_offset *rows = CLIENT_NEW(group->io, struct wire_group_offset, count);
    if (!rows) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the group's offsets");
    }
    for (uint32_t index = 0; index < count; index++) {
        row_init(group, &assignments[index], &rows[index]);
    }
    enum pyr_err err = client_group_fetch_rows(group, rows, count, &call, reterr);
    const struct wire_offsets_response *response = &call.response.as.offsets_response;
    for (uint32_t index = 0; index < count && err == PYR_OK; index++) {
        assignments[index].offset = response->offsets[index].offset;
        assignments[index].epoch = response->offsets[index].epoch;
    }
    client_call_release(group->client, &call);
    io_free(group->io, rows);
    return err;
}

enum pyr_err group_fetch_offsets(struct client_group *group,
                                 struct client_assignment *assignments,
                                 uint32_t count,
                                 struct pyr_error *reterr)
{
    /* The number of offsets per request. This many fit in one response, even if each has a metadata
     * string of the maximum size. */
    enum { PAGE_MAX = 2048 };

    for (uint32_t first = 0; first < count; first += PAGE_MAX) {
        TRY(fetch_offsets_page(group, &assignments[first], MIN(count - first, PAGE_MAX), reterr));
    }
    return PYR_OK;
}

/* -- Commits -- */

/* Process the result of @commit, and allow the next commit. */
static void commit_end(struct client_commit *commit)
{
    struct client_group *group = commit->group;
    const struct wire_message *response = &commit->call.response;
    commit->error = commit->call.error;
    if (response->kind == WIRE_OFFSETS_COMMIT_RESPONSE && commit->error.code == PYR_ERR_CONDITION) {
        group_apply_verdict(group, (enum wire_verdict)response->as.offsets_response.verdict,
                            commit->generation, commit->sent_ns);
    }
    client_call_release(group->client, &commit->call);
    (void)pthread_mutex_lock(&group->lock);
    ASSERT(group->is_committing);
    group->is_committing = false;
    (void)pthread_cond_broadcast(&group->idle);
    (void)pthread_mutex_unlock(&group->lock);
}

static void on_commit_response(struct client_call *call)
{
    struct client_commit *commit = call->ctx;
    struct client_group *group = commit->group;
    (void)pthread_mutex_lock(&group->lock);
    group->callbacks_running++; /* Keeps the group open until `done` returns. */
    (void)pthread_mutex_unlock(&group->lock);
    commit_end(commit);
    commit->done(commit);
    (void)pthread_mutex_lock(&group->lock);
    group->callbacks_running--;
    (void)pthread_cond_broadcast(&group->idle);
    (void)pthread_mutex_unlock(&group->lock);
}

/* Make @commit the group's only offset commit in flight. If another is in flight, wait for it if
 * @is_waiting is set, or else return false. */
static bool commit_acquire(struct client_group *group,
                           struct client_commit *commit,
                           bool is_waiting)
{
    (void)pthread_mutex_lock(&group->lock);
    while (is_waiting && group->is_committing) {
        (void)pthread_cond_wait(&group->idle, &group->lock);
    }
    bool is_free = !group->is_committing;
    group->is_committing = true;
    commit->group = group;
    commit->generation = group->generation;
    commit->sent_ns = io_now_mono_ns(group->io);
    ASSERT(is_free || !is_waiting); /* CLG-2 */
    (void)pthread_mutex_unlock(&group->lock);
    return is_free;
}

/* Convert the offsets to commit, @rows, to a newly allocated array in the request's format. Return
 * NULL if out of memory. */
static struct wire_group_offset *make_wire_offsets(struct client_group *group,
                                                   const struct client_commit_offset *rows,
                                                   uint32_t count)
{
    struct wire_group_offset *wire_rows = CLIENT_NEW(group->io, struct wire_group_offset, count);
    for (uint32_t index = 0; index < count && wire_rows; index++) {
        row_init(group, rows[index].assignment, &wire_rows[index]);
        wire_rows[index].offset = rows[index].offset;
        wire_rows[index].epoch = rows[index].epoch;
    }
    return wire_rows;
}

enum pyr_err client_group_commit_start(struct client_group *group,
                                       const struct client_commit_offset *rows,
                                       uint32_t count,
                                       struct client_commit *commit,
                                       struct pyr_error *reterr)
{
    struct wire_group_offset *wire_rows = make_wire_offsets(group, rows, count);
    if (!wire_rows) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for an offset commit");
    }
    commit->call =
        (struct client_call){.target = CLIENT_LEADER,
                             .partition = group->coordinator.partition,
                             .is_idempotent = true,
                             .deadline_ns = client_deadline_ns(group->client, commit->timeout_ms),
                             .done = on_commit_response,
                             .ctx = commit};
    if (!commit_acquire(group, commit, false)) {
        io_free(group->io, wire_rows);
        return err_set(reterr, PYR_ERR_BUSY, "the previous commit is still in flight");
    }
    struct wire_message message = message_of(group, WIRE_OFFSETS_COMMIT, wire_rows, count);
    enum pyr_err err = client_call_start(group->client, &commit->call, &message, NULL, reterr);
    io_free(group->io, wire_rows);
    if (err != PYR_OK) {
        (void)pthread_mutex_lock(&group->lock);
        group->is_committing = false;
        (void)pthread_mutex_unlock(&group->lock);
    }
    return err;
}

enum pyr_err client_group_commit_rows(struct client_group *group,
                                      const struct wire_group_offset *rows,
                                      uint32_t count,
                                      uint32_t timeout_ms,
                                      struct pyr_error *reterr)
{
    struct client_commit commit = {0};

    /* This cannot fail, because it waits for any commit in flight to finish. */
    (void)commit_acquire(group, &commit, true);
    struct wire_message message = message_of(group, WIRE_OFFSETS_COMMIT, rows, count);
    enum pyr_err err = group_call_coordinator(group, &commit.call, &message, timeout_ms, reterr);
    commit.call.error.code = err;
    commit_end(&commit);
    return err;
}

enum pyr_err client_group_commit(struct client_group *group,
                                 const struct client_commit_offset *rows,
                                 uint32_t count,
                                 uint32_t timeout_ms,
                                 struct pyr_error *reterr)
{
    struct wire_group_offset *wire_rows = make_wire_offsets(group, rows, count);
    if (!wire_rows) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for an offset commit");
    }
    enum pyr_err err = client_group_commit_rows(group, wire_rows, count, timeout_ms, reterr);
    io_free(group->io, wire_rows);
    return err;
}
