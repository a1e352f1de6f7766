/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/response - what an answer, or that none came, means for its call.
 *
 *      done                                      the end
 *      another leads, busy, disk full            again, after a while that grows
 *      this log is not here                      again for some seconds: it may be in the making
 *      a batch is missing before this one        again, if that one is still under way
 *      timed out, or the connection was lost     nobody knows: again if it bears that, else the end
 *      anything else                             the end
 */
#include <string.h>

#include "client/internal.h"

/* What an answer says of how its request ended. */
struct verdict {
    enum pyr_err err;
    struct bytes message;
    struct node_id leader;
    bool is_unaware; /* The node does not know the topics: it decides about none. */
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

/* Return whether it can help to send @call again after @err; note what it means. */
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
    case PYR_ERR_BUSY: /* Where any node would do, the next may not be. */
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
        /* A log that was just made, or moved, may not be there yet. */
        if (call->target != CLIENT_LEADER || call->partition->topic->is_missing) {
            return false;
        }
        client->is_stale = true;
        call->partition->leader = 0;
        call->missing_ns = call->missing_ns ? call->missing_ns : now_ns + CLIENT_MISSING_NS;
        return now_ns < call->missing_ns;
    case PYR_ERR_CONDITION:
        /* Behind a hole that is being filled. */
        return stream && stream->first != call && !stream->is_broken;
    default:
        return false;
    }
}

/* Have @call go again, sooner or later. */
static void call_again(struct client *client, struct client_call *call)
{
    uint64_t wait_ns = CLIENT_AGAIN_NS << (call->tries < 6 ? call->tries : 6);
    ASSERT(call->state == CALL_SENT);

    /* Who was just told where to go has no reason to wait. */
    bool is_told = call->tries == 0 && call->error.code == PYR_ERR_NOT_LEADER &&
                   call->target == CLIENT_LEADER && call->partition->leader != 0;
    wait_ns = is_told ? 0 : wait_ns + prng_below(&client->prng, wait_ns);
    call_wait(client, call, io_now_mono_ns(client->io) + wait_ns);
}

/* Judge @call, which was answered with @verdict; false: it goes again. */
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
    /* Who answers this to a request that bears repeating says it of all its tries. */
    bool is_sure = call->is_safe && verdict->err != PYR_ERR_TIMEOUT &&
                   (verdict->err != PYR_ERR_NOT_FOUND || call->target != CLIENT_LEADER);
    call->is_open = call->is_open && !is_sure;
    return true;
}

void call_lost(struct client *client, struct client_call *call, const char *reason)
{
    ASSERT(call->state == CALL_SENT);

    (void)err_set(&call->error, PYR_ERR_TIMEOUT, "no answer came: %s", reason);
    call->is_open = true;
    if (call->is_safe) {
        call_again(client, call);
    } else {
        call_end_later(client, call);
    }
}

/* -- Answers -- */

/* Return whether answers of @kind have rows. */
static bool has_rows(uint32_t kind)
{
    ASSERT(kind <= UINT16_MAX);
    return kind == WIRE_METADATA_ANSWER || kind == WIRE_OFFSETS_FETCH_ANSWER ||
           kind == WIRE_GROUP_JOIN_ANSWER || kind == WIRE_GROUP_LIST_ANSWER ||
           kind == WIRE_GROUP_DESCRIBE_ANSWER;
}

/* Decode @frame into @answer; *@ret_rows holds its rows, if it has any. */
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
        transport_close(client->transport, connection, "sent what is no answer");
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
    } else { /* It went elsewhere meanwhile. */
        links_heard(client, connection.value, io_now_mono_ns(client->io));
    }
    bool is_over = is_its && call_judge(client, call, &verdict);
    if (is_over) {
        /* A hole before it is told by the same error, but without an end. */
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
