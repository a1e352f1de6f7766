/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles responses and lost connections, and decides whether to retry.
 *
 *      success                         complete
 *      not leader, busy, disk full     retry with exponential backoff
 *      log not found                   retry for a few seconds: it may still be being created
 *      sequence gap                    retry if the earlier batch is still pending
 *      timeout or lost connection      outcome unknown: retry if idempotent, else fail
 *      anything else                   fail
 */
#include <string.h>

#include "client/internal.h"

/* The status fields that all responses share. */
struct verdict {
    enum pyr_err err;
    struct bytes message;
    struct node_id leader;
    bool is_unaware; /* The node has no metadata yet, so it is not the controller. */
};

static struct verdict verdict_of(const struct wire_message *answer)
{
#define VERDICT(body, at)                                 \
    ((struct verdict){.err = answer->as.body.error,       \
                      .message = answer->as.body.message, \
                      .leader = (at)})
    const struct node_id none = {0};
    ASSERT(!wire_is_peer(answer->kind));

    switch ((uint32_t)answer->kind) {
    case WIRE_PRODUCE_ANSWER:
        return VERDICT(produce_answer, answer->as.produce_answer.leader);
    case WIRE_FETCH_ANSWER:
        return VERDICT(fetch_answer, answer->as.fetch_answer.leader);
    case WIRE_FIND_OFFSET_ANSWER:
        return VERDICT(find_offset_answer, answer->as.find_offset_answer.leader);
    case WIRE_RAISE_TOKEN_ANSWER:
    case WIRE_LEADER_MOVE_ANSWER:
    case WIRE_LOG_TRIM_ANSWER:
    case WIRE_VOTERS_BURY_ANSWER:
        return VERDICT(log_answer, answer->as.log_answer.leader);
    case WIRE_TOPIC_CREATE_ANSWER:
    case WIRE_TOPIC_DELETE_ANSWER:
    case WIRE_TOPIC_RESTORE_ANSWER:
    case WIRE_TOPIC_ALTER_ANSWER:
    case WIRE_PARTITION_MOVE_ANSWER:
    case WIRE_NODE_LEAVE_ANSWER:
        return VERDICT(topic_answer, answer->as.topic_answer.controller);
    case WIRE_OFFSETS_COMMIT_ANSWER:
    case WIRE_OFFSETS_FETCH_ANSWER:
        return VERDICT(offsets_answer, answer->as.offsets_answer.leader);
    case WIRE_GROUP_JOIN_ANSWER:
        return VERDICT(group_join_answer, answer->as.group_join_answer.leader);
    case WIRE_GROUP_SYNC_ANSWER:
        return VERDICT(group_sync_answer, answer->as.group_sync_answer.leader);
    case WIRE_GROUP_LIST_ANSWER:
        return VERDICT(group_list_answer, answer->as.group_list_answer.leader);
    case WIRE_GROUP_DESCRIBE_ANSWER:
        return VERDICT(group_describe_answer, answer->as.group_describe_answer.leader);
    case WIRE_GROUP_HEARTBEAT_ANSWER:
    case WIRE_GROUP_LEAVE_ANSWER:
    case WIRE_GROUP_DELETE_ANSWER:
        return VERDICT(group_answer, answer->as.group_answer.leader);
    case WIRE_PRODUCER_ID_ANSWER:
        return VERDICT(producer_id_answer, none);
    case WIRE_METADATA_ANSWER:
        return VERDICT(metadata_answer, none);
    case WIRE_NODE_STATUS_ANSWER:
        return VERDICT(node_status_answer, none);
    default:
        return (struct verdict){.err = PYR_OK};
    }
#undef VERDICT
}

/* Return whether to retry @call, and update the routing state from the error. */
static bool can_retry(struct client *client,
                      struct client_call *call,
                      const struct verdict *verdict)
{
    const struct client_stream *stream = call->stream;
    uint64_t now_ns = io_now_mono_ns(client->io);
    ASSERT(verdict->err != PYR_OK);

    switch ((uint32_t)verdict->err) {
    case PYR_ERR_NOT_LEADER:
        leader_note(client, call, verdict->leader);
        return call->target == CLIENT_CONTROLLER || call->target == CLIENT_LEADER;
    case PYR_ERR_BUSY: /* If any node will do, try the next one. */
        client->controller =
            verdict->is_unaware && call->target == CLIENT_CONTROLLER ? 0 : client->controller;
        client->turn += call->target == CLIENT_ANY ||
                        (call->target == CLIENT_CONTROLLER && client->controller == 0);
        return true;
    case PYR_ERR_NO_MEMORY:
    case PYR_ERR_DISK_FULL:
        return true;
    case PYR_ERR_TIMEOUT:
        call->is_open = true;
        return call->is_safe;
    case PYR_ERR_NOT_FOUND:
        /* A newly created or moved log may not be open yet. */
        if (call->target != CLIENT_LEADER || call->partition->topic->is_missing) {
            return false;
        }
        client->is_stale = true;
        call->partition->leader = 0;
        call->missing_ns = call->missing_ns ? call->missing_ns : now_ns + CLIENT_MISSING_NS;
        return now_ns < call->missing_ns;
    case PYR_ERR_CONDITION:
        /* A sequence gap that an earlier call's retry will fill. */
        return stream && stream->first != call && !stream->is_broken;
    default:
        return false;
    }
}

/* Schedule a retry of @call, with backoff and jitter. */
static void call_again(struct client *client, struct client_call *call)
{
    uint64_t wait_ns = CLIENT_AGAIN_NS << (call->tries < 6 ? call->tries : 6);
    ASSERT(call->state == CALL_SENT);

    /* Follow the first leader hint without delay. */
    bool is_told = call->tries == 0 && call->error.code == PYR_ERR_NOT_LEADER &&
                   call->target == CLIENT_LEADER && call->partition->leader != 0;
    wait_ns = is_told ? 0 : wait_ns + prng_below(&client->prng, wait_ns);
    call_wait(client, call, io_now_mono_ns(client->io) + wait_ns);
}

/* Apply @verdict to @call. Return true if the call is complete, false if it will be retried. */
static bool call_judge(struct client *client,
                       struct client_call *call,
                       const struct verdict *verdict)
{
    ASSERT(call->state == CALL_SENT);

    if (verdict->err == PYR_OK) {
        call->error.code = PYR_OK;
        call->is_open = false;
        return true;
    }
    (void)err_set(&call->error, verdict->err, "%.*s", (int)verdict->message.count,
                  (const char *)verdict->message.data);
    if (can_retry(client, call, verdict)) {
        call_again(client, call);
        return false;
    }
    /* A definite error for an idempotent request also applies to its earlier attempts. */
    bool is_sure = call->is_safe && verdict->err != PYR_ERR_TIMEOUT &&
                   (verdict->err != PYR_ERR_NOT_FOUND || call->target != CLIENT_LEADER);
    call->is_open = call->is_open && !is_sure;
    return true;
}

void call_lost(struct client *client, struct client_call *call, const char *reason)
{
    ASSERT(call->state == CALL_SENT);

    (void)err_set(&call->error, PYR_ERR_TIMEOUT, "no response: %s", reason);
    call->is_open = true;
    if (call->is_safe) {
        call_again(client, call);
    } else {
        call_end_later(client, call);
    }
}

/* -- Responses -- */

/* Return whether responses of @kind contain arrays. */
static bool has_rows(uint32_t kind)
{
    ASSERT(kind <= UINT16_MAX);
    return kind == WIRE_METADATA_ANSWER || kind == WIRE_OFFSETS_FETCH_ANSWER ||
           kind == WIRE_GROUP_JOIN_ANSWER || kind == WIRE_GROUP_LIST_ANSWER ||
           kind == WIRE_GROUP_DESCRIBE_ANSWER;
}

/* Decode @frame into @answer. The caller must free *@ret_rows, which holds its arrays. */
static enum pyr_err answer_read(struct client *client,
                                const struct transport_buffer *frame,
                                struct wire_message *answer,
                                void **ret_rows)
{
    struct frame_header header;
    struct bytes data = {frame->data, frame->count};
    struct wire_room room = {0};
    enum pyr_err err = frame_peek(data, frame->count, &header, NULL);
    ASSERT(!*ret_rows);

    if (err == PYR_OK && has_rows(header.kind)) {
        room.bytes = (size_t)header.field_bytes * WIRE_ROOM_FACTOR;
        room.data = io_alloc_raw(client->io, room.bytes + 1, _Alignof(max_align_t));
        if (!room.data) {
            return PYR_ERR_NO_MEMORY;
        }
    }
    err = err == PYR_OK ? wire_decode(data, &room, answer, NULL) : err;
    if (err == PYR_OK) {
        *ret_rows = room.data;
    } else {
        io_free(client->io, room.data);
    }
    return err;
}

void calls_answered(struct client *client,
                    struct connection_id connection,
                    struct transport_buffer *frame)
{
    struct wire_message answer;
    void *rows = NULL;
    if (answer_read(client, frame, &answer, &rows) != PYR_OK) {
        transport_close(client->transport, connection, "received an invalid response");
        transport_buffer_release(frame);
        return;
    }
    struct verdict verdict = verdict_of(&answer);
    verdict.is_unaware = answer.kind == WIRE_METADATA_ANSWER && verdict.err == PYR_ERR_BUSY;
    client_lock(client);
    struct client_call *call = call_find(client, answer.correlation);
    bool is_its = call && call->state == CALL_SENT && call->connection == connection.value;
    if (is_its) {
        call->link->heard_ns = io_now_mono_ns(client->io);
        call->link->is_doubted = false;
    } else { /* The call has completed or was resent elsewhere. */
        links_heard(client, connection.value, io_now_mono_ns(client->io));
    }
    bool is_over = is_its && call_judge(client, call, &verdict);
    if (is_over) {
        /* A sequence gap has the same error code, but no end offset. */
        call->is_refused = answer.kind == WIRE_PRODUCE_ANSWER && verdict.err == PYR_ERR_CONDITION &&
                           answer.as.produce_answer.offset_end >= 0;
        call->answer = answer;
        call->answer_frame = frame;
        call->answer_rows = rows;
        call_end(client, call);
    }
    client_unlock(client);
    if (is_over) {
        call->done(call);
        return;
    }
    io_free(client->io, rows);
    transport_buffer_release(frame);
}

void calls_lost(struct client *client, struct connection_id connection, const char *reason)
{
    client_lock(client);
    links_lost(client, connection.value);
    for (uint32_t index = 0; index < client->slots_used; index++) {
        struct client_call *call = client->slots[index].call;
        if (call && call->state == CALL_SENT && call->connection == connection.value) {
            ASSERT(connection.value != 0);
            call_lost(client, call, reason);
        }
    }
    client_unlock(client);
}
