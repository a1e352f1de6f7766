/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles responses and lost connections, and decides whether to retry.
 *
 *      success                         complete
 *      not leader, busy, disk full     retry with exponential backoff
 *      not leader, topic deleted       fail, once the controller's metadata shows the deletion
 *      sequence gap                    retry if the earlier batch is still pending
 *      unknown producer                retry if the batch cannot be in the log already
 *      timeout or lost connection      outcome unknown: retry if idempotent, else fail
 *      final result of a table write   complete, whatever the error
 *      anything else                   fail
 */
#include <string.h>

#include "base/time_units.h"
#include "client/internal.h"
#include "security/tls_session.h"
#include "wire/schema.h"

/* While a request is looking for its partition's leader, the limit on its retry delay is a small
 * constant plus 1/SEARCH_PARTS of the time since the request started. */
enum { SEARCH_PARTS = 32 };

/* The status fields that all responses share. */
struct status {
    enum pyr_err err;
    struct bytes message;
    struct node_id leader;
    enum wire_kind kind;
    /* Nonzero if the leader rejected the batch because it has no state for the producer. The client
     * copies this opaque value into the retried PRODUCE request. By doing so, it confirms that the
     * batch is no duplicate, and that no earlier batch is pending. */
    int64_t resume_position;
    /* For a write to a key-value table: this result is final, so no earlier attempt of the write
     * can still take effect. */
    bool is_final;
};

static struct status response_status(struct wire_message *response)
{
    struct status status = {.err = PYR_OK, .kind = response->kind};

    if (wire_field_find(response, "error", WIRE_TYPE_ERROR) == &response->as.outcome.error) {
        status.err = response->as.outcome.error;
        status.message = response->as.outcome.message;
    }
    const struct node_id *leader = status.err != PYR_OK ? wire_leader_hint(response) : nullptr;
    if (leader) {
        status.leader = *leader;
    }
    return status;
}

/* Set the resume_position field in the PRODUCE request of @call, before it is retried. Changing the
 * encoded request in place is safe, because every earlier attempt has been answered, and so no
 * connection is still sending it. */
static bool set_resume_position(struct client_call *call, int64_t position)
{
    struct transport_buffer *frame = call->frame;
    struct wire_message message;
    size_t bytes = 0;
    ASSERT(!call->is_outcome_unknown);

    if (wire_decode((struct bytes){frame->data, frame->count}, &(struct wire_arena){0}, &message,
                    nullptr) != PYR_OK) {
        return false;
    }
    message.as.produce.resume_position = position;
    const struct bytes_mut head = {frame->data, wire_head_bytes(&message)};
    return wire_encode(&message, head, &bytes, nullptr) == PYR_OK;
}

/* Return whether the controller's metadata confirms that the topic of @call was deleted. An error
 * from another node is no proof, because that node may not have created its replica yet. As a side
 * effect, request a metadata refresh if the partition has no leader. */
static bool topic_is_deleted(struct client *client, const struct client_call *call)
{
    const struct client_partition *partition = call->partition;
    const struct client_topic *topic = partition->topic;

    if (partition->leader == 0 &&
        client->last_refresh_ns + CLIENT_LEADERLESS_NS <= io_now_mono_ns(client->io)) {
        client->is_stale = true;
        client_wake(client);
    }
    bool is_replaced =
        !log_id_equal(&call->log, &partition->log) || partition->number >= topic->partition_count;
    return topic->confirmed_ns >= call->started_ns && (topic->is_missing || is_replaced);
}

/* A node has responded that it is busy. If the request @call may go to any node, make its retry go
 * to a different one. */
static void avoid_busy_node(struct client *client,
                            const struct client_call *call,
                            const struct status *status)
{
    if (status->kind == WIRE_METADATA_RESPONSE && call->target == CLIENT_CONTROLLER) {
        /* A "busy" response to a metadata request means that the node has no metadata yet, so it
         * cannot be the controller. */
        client->controller = 0;
    }
    bool seeks_controller = call->target == CLIENT_CONTROLLER && client->controller == 0;
    if (call->target == CLIENT_ANY || seeks_controller) {
        client->round_robin++;
    }
}

/* Return whether to retry @call, and update the routing state from the error. */
static bool can_retry(struct client *client, struct client_call *call, const struct status *status)
{
    const struct client_stream *stream = call->stream;

    switch ((uint32_t)status->err) {
    case PYR_ERR_NOT_LEADER:
        apply_leader_hint(client, call, status->leader);
        if (call->target == CLIENT_LEADER && topic_is_deleted(client, call)) {
            err_fill(&call->error, PYR_ERR_NOT_FOUND, "topic '%s' was deleted",
                     call->partition->topic->name);
            return false;
        }
        return call->target != CLIENT_NODE;
    case PYR_ERR_BUSY:
        avoid_busy_node(client, call, status);
        return true;
    case PYR_ERR_NO_MEMORY:
    case PYR_ERR_DISK_FULL:
        return true;
    case PYR_ERR_FAILED: /* The leader's disk has failed, and another replica will take over. */
        if (call->target != CLIENT_LEADER) {
            return false;
        }
        [[fallthrough]];
    case PYR_ERR_TIMEOUT:
        if (call->target == CLIENT_LEADER) { /* The node may have lost the leadership. */
            apply_leader_hint(client, call, status->leader);
        }
        call->is_outcome_unknown = true;
        return call->is_idempotent;
    case PYR_ERR_CONDITION:
        if (!stream || stream->is_broken) {
            return false;
        }
        /* The leader has rejected an append. Retry it in two cases. If an earlier append is still
         * pending, the cause is a gap in the sequence numbers, which resending that append will
         * fill. If the leader has forgotten this producer, retry only if no earlier attempt can
         * have appended the batch (PRD-5). That retry carries the leader's resume_position, which
         * tells the leader that the batch is not a duplicate. */
        if (stream_first(stream) != call) {
            return true;
        }
        return status->resume_position > 0 && !call->is_outcome_unknown &&
               set_resume_position(call, status->resume_position);
    /* If a request to a follower has failed, retry it once at the leader. The follower may lack
     * something that the leader has, such as a table's new index. */
    default:
        return call->prefers_replica && call->tries == 0;
    }
}

/* Schedule a retry of @call, with backoff and jitter. */
static void call_retry(struct client *client, struct client_call *call)
{
    uint64_t now_ns = io_now_mono_ns(client->io);
    uint64_t wait_ns = CLIENT_BACKOFF_NS << MIN(call->tries, 6);
    ASSERT(call->state == CALL_SENT);

    /* While the request is looking for a new leader, keep the retry delays short, because an
     * election finishes quickly. */
    uint64_t search_ns = (now_ns - call->started_ns) / SEARCH_PARTS + 4 * CLIENT_BACKOFF_NS;
    bool is_search = call->error.code == PYR_ERR_NOT_LEADER || call->error.code == PYR_ERR_TIMEOUT;
    if (is_search) {
        wait_ns = MIN(search_ns, wait_ns);
    }
    /* If the first NOT_LEADER response names the leader, retry there without delay. */
    bool has_hint = call->tries == 0 && call->error.code == PYR_ERR_NOT_LEADER &&
                    call->target == CLIENT_LEADER && call->partition->leader != 0;
    if (has_hint) {
        wait_ns = 0;
    } else {
        wait_ns += prng_below(&client->prng, wait_ns);
    }
    client->counters.requests_retried++;
    call_wait(client, call, now_ns + wait_ns);
}

/* Return whether the rejection @status proves that no attempt of @call has had an effect.
 *
 * A node responds with success to the retry of an idempotent request that has already taken
 * effect. A definite rejection therefore proves that the earlier attempts had no effect either,
 * unless the node refused to look at the request. */
static bool proves_no_effect(const struct client_call *call, const struct status *status)
{
    if (status->kind == WIRE_TABLE_WRITE_RESPONSE) {
        return status->is_final;
    }
    if (!call->is_idempotent || status->err == PYR_ERR_TIMEOUT) {
        return false;
    }
    bool is_refused = status->err == PYR_ERR_DENIED || status->err == PYR_ERR_UNAUTHENTICATED;
    bool is_producer_forgotten = status->resume_position > 0;
    bool is_log_missing = call->error.code == PYR_ERR_NOT_FOUND && call->target == CLIENT_LEADER;
    return !is_refused && !is_producer_forgotten && !is_log_missing;
}

/* Return the code that the caller gets for @status. Clients of version 0.5.0 do not know
 * PYR_ERR_TABLE_FULL, so nodes send older codes with the message of table_fail_full(). */
static enum pyr_err code_for_caller(const struct status *status)
{
    static const char start[] = "table '";
    static const char verdict[] = "' is full: ";
    const struct bytes text = status->message;

    bool may_be_full =
        status->err == PYR_ERR_TOO_LARGE || (status->err == PYR_ERR_NO_MEMORY && status->is_final);
    bool is_full = may_be_full && text.count > strlen(start) &&
                   memcmp(text.data, start, strlen(start)) == 0 &&
                   memmem(text.data, text.count, verdict, strlen(verdict));
    return is_full ? PYR_ERR_TABLE_FULL : status->err;
}

/* Apply @status to @call. Return true if the call is complete, false if it will be retried. */
static bool call_apply_status(struct client *client,
                              struct client_call *call,
                              const struct status *status)
{
    ASSERT(call->state == CALL_SENT);

    if (status->err == PYR_OK) {
        call->error.code = PYR_OK;
        call->is_outcome_unknown = false;
        return true;
    }
    err_fill(&call->error, code_for_caller(status), "%.*s", (int)status->message.count,
             (const char *)status->message.data);
    call->has_node_error = status->err != PYR_ERR_NOT_LEADER;
    if (status->err == PYR_ERR_DISK_FULL && client->fails_on_full_disk) {
        /* Make the request expire instead of failing it here. It then reports an unknown outcome if
         * an earlier attempt may have taken effect. */
        call->deadline_ns = io_now_mono_ns(client->io);
    }
    /* Do not resend a table write whose outcome is final, or whose producer the leader has
     * forgotten. The caller must build a new request for those. */
    bool needs_new_request = status->is_final || (status->kind == WIRE_TABLE_WRITE_RESPONSE &&
                                                  status->resume_position > 0);
    /* If an offset commit fails because the topic is unknown, keep retrying for one second. The
     * coordinator may not have heard of a new topic yet. */
    bool is_early_commit = status->kind == WIRE_OFFSETS_COMMIT_RESPONSE &&
                           status->err == PYR_ERR_NOT_FOUND &&
                           io_now_mono_ns(client->io) - call->started_ns < NS_PER_S;
    if (is_early_commit || (!needs_new_request && can_retry(client, call, status))) {
        call_retry(client, call);
        return false;
    }
    if (proves_no_effect(call, status)) {
        call->is_outcome_unknown = false;
    }
    return true;
}

void call_lost(struct client *client, struct client_call *call, const char *reason)
{
    ASSERT(call->state == CALL_SENT);

    /* Forget the cached leader, so that the retry asks other nodes. Reconnecting would not reveal
     * that the leader is dead if a proxy in front of it still accepts connections. */
    if (call->target != CLIENT_LEADER ||
        links_find(client, call->partition->leader, call->lane) == call->link) {
        apply_leader_hint(client, call, (struct node_id){0});
    }
    err_fill(&call->error, PYR_ERR_TIMEOUT, "no response: %s", reason);
    call->has_node_error = false;
    call->is_outcome_unknown = true;
    if (call->is_idempotent) {
        call_retry(client, call);
    } else {
        call_end_later(client, call);
    }
}

/* -- Responses -- */

/* Return whether responses of @kind contain arrays. */
static bool has_rows(uint32_t kind)
{
    const struct wire_kind_row *row = wire_kind_row(kind);
    return row && wire_has_rows(row->body);
}

/* Return whether responses of @kind are copied out of their frame before decoding, so that the
 * frame can be released at once. These responses are lists that callers keep while they send
 * further requests. If they kept the frames, those could fill the connection's receive buffer, and
 * no further response would be read. */
static bool is_copied(uint32_t kind)
{
    return has_rows(kind) && kind != WIRE_TABLE_READ_RESPONSE && kind != WIRE_TABLE_SCAN_RESPONSE;
}

/* Decode @frame into @response. The caller must free *@ret_rows, which holds its arrays, even after
 * an error. */
static enum pyr_err response_decode(struct client *client,
                                    const struct transport_buffer *frame,
                                    struct wire_message *response,
                                    void **ret_rows)
{
    struct frame_header header;
    struct bytes data = {frame->data, frame->count};
    struct wire_arena space = {0};
    TRY(frame_peek(data, frame->count, &header, nullptr));

    if (has_rows(header.kind)) {
        space.bytes = (size_t)header.field_bytes * WIRE_ARENA_FACTOR;
        size_t copy_bytes = is_copied(header.kind) ? data.count : 0;
        space.data = io_alloc_raw(client->io, space.bytes + copy_bytes + 1, alignof(max_align_t));
        if (!space.data) {
            return PYR_ERR_NO_MEMORY;
        }
        if (copy_bytes > 0) {
            data.data = memcpy(space.data + space.bytes, data.data, copy_bytes);
        }
    }
    *ret_rows = space.data;
    return wire_decode(data, &space, response, nullptr);
}

void calls_on_response(struct client *client,
                       struct connection_id connection,
                       struct transport_buffer *frame)
{
    struct wire_message response;
    void *rows = nullptr;
    if (response_decode(client, frame, &response, &rows) != PYR_OK) {
        transport_close(client->transport, connection, "received an invalid response");
        io_free(client->io, rows);
        transport_buffer_release(frame);
        return;
    }
    if (is_copied(response.kind)) {
        transport_buffer_release(frame);
        frame = nullptr;
    }
    struct status status = response_status(&response);
    if (response.kind == WIRE_PRODUCE_RESPONSE) {
        status.resume_position = response.as.produce_response.resume_position;
    } else if (response.kind == WIRE_TABLE_WRITE_RESPONSE) {
        status.resume_position = response.as.table_write_response.resume_position;
        status.is_final = response.as.table_write_response.sequence_next >= 0;
    }
    client_lock(client);
    struct client_call *call = call_find(client, response.correlation);
    bool is_current = call && call->state == CALL_SENT && call->connection == connection.value;
    /* Late responses and responses to pings also show that the node is alive. */
    links_on_response(client, is_current ? call->link : nullptr, connection.value);
    if (is_current && response.kind == WIRE_METADATA_RESPONSE &&
        metadata_is_inconclusive(client, call, &response.as.metadata_response)) {
        status.err = PYR_ERR_NOT_LEADER;
        status.leader = response.as.metadata_response.controller;
    }
    bool is_complete = is_current && call_apply_status(client, call, &status);
    if (is_complete) {
        /* In a produce response, PYR_ERR_CONDITION has two meanings. If the response has an end
         * offset, a conditional append has failed. Otherwise the producer's sequence numbers have a
         * gap. */
        call->is_condition_failed = response.kind == WIRE_PRODUCE_RESPONSE &&
                                    status.err == PYR_ERR_CONDITION &&
                                    response.as.produce_response.offset_end >= 0;
        call->response = response;
        call->response_frame = frame;
        call->response_rows = rows;
        call_end(client, call);
    }
    client_unlock(client);
    if (is_complete) {
        call->done(call);
        return;
    }
    io_free(client->io, rows);
    transport_buffer_release(frame);
}

void calls_on_closed(struct client *client, const struct transport_from *from, const char *reason)
{
    const struct connection_id connection = from->connection;

    client_lock(client);
    if (from->tls && tls_error(from->tls)[0] != '\0') {
        err_fill(&client->setup_error, PYR_ERR_UNREACHABLE, "%s", reason);
        client->last_error = client->setup_error;
    }
    links_on_closed(client, connection.value, reason);
    for (uint32_t index = 0; index < client->slots_used; index++) {
        struct client_call *call = client->slots[index].call;
        if (call && call->state == CALL_SENT && call->connection == connection.value) {
            call_lost(client, call, reason);
        }
    }
    client_unlock(client);
}
