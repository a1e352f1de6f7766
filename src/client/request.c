/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The lifecycle of a call (one request to a node): sending, retrying, expiring and completing.
 *
 *                    +--------------------- retry ------------------+
 *                    v                                              |
 *      start --> WAITING --> SENT --> response, disconnect or timeout --> ENDED
 *                    |                                                      ^
 *                    +------------------- deadline -------------------------+
 *
 * A frame is encoded once and resent unchanged, with the same correlation ID. A response is
 * accepted only from the connection that the call was last sent on.
 *
 * A producer's sequence numbers must reach the log without gaps, so its calls to a partition form
 * an ordered stream. When one call needs a retry, the client waits for the stream's later calls,
 * which the log rejects because of the gap, and then resends all of them in order. If a call fails
 * permanently, the rest of its stream fails too.
 */
#include <inttypes.h>
#include <string.h>

#include "client/internal.h"
#include "wire/schema.h"

#define GENERATION_SHIFT 16
#define SLOT_MASK        ((1U << GENERATION_SHIFT) - 1)

static_assert(CLIENT_CALLS_MAX <= 1 << GENERATION_SHIFT,
              "the slot index fits below the generation");

struct client_call *call_find(struct client *client, uint64_t correlation)
{
    uint32_t index = (uint32_t)(correlation & SLOT_MASK);
    struct client_call *call = index < CLIENT_CALLS_MAX ? client->slots[index].call : nullptr;
    ASSERT(!call || call->state != CALL_ENDED);

    return call && call->correlation == correlation ? call : nullptr;
}

/* -- States -- */

static void call_leave(struct client_call *call)
{
    if (call->state == CALL_WAITING) {
        list_remove(&call->list_node);
    } else if (call->stream) {
        ASSERT(call->stream->sent_count > 0);
        call->stream->sent_count--;
    }
}

void call_wait(struct client *client, struct client_call *call, uint64_t due_ns)
{
    ASSERT(call->state != CALL_WAITING);

    if (call->state == CALL_SENT) {
        call_leave(call);
        call->tries++;
        if (call->stream && call->stream->sent_count > 0) {
            call->stream->is_draining = true;
        }
    }
    call->state = CALL_WAITING;
    call->due_ns = due_ns;
    call->is_connecting = false;
    list_push_front(&client->waiting, &call->list_node);
    if (due_ns < client->wake_ns) {
        client_wake(client);
    }
}

void call_end(struct client *client, struct client_call *call)
{
    struct client_stream *stream = call->stream;
    struct call_slot *slot = &client->slots[call->correlation & SLOT_MASK];
    ASSERT(slot->call == call); /* CLI-1 */
    ASSERT(call->state != CALL_ENDED);

    call_leave(call);
    call->state = CALL_ENDED;
    slot->call = nullptr;
    client->free_slots[client->free_count++] = (uint32_t)(slot - client->slots);
    transport_buffer_release(call->frame);
    call->frame = nullptr;
    if (call->is_outcome_unknown && call->is_change && call->error.code != PYR_OK) {
        call->error.code = PYR_ERR_OUTCOME_UNKNOWN; /* CLI-2 */
    }
    if (stream) {
        list_remove(&call->stream_node);
        if (call->error.code != PYR_OK && !call->is_condition_failed) {
            stream->is_broken = true;
        }
        if (stream->is_broken || stream->is_draining) {
            /* Wake the background thread to send or fail the calls queued behind this one. */
            client_wake(client);
        }
    }
}

void call_end_later(struct client *client, struct client_call *call)
{
    call_end(client, call);
    list_push_front(&client->ended, &call->list_node);
    client_wake(client);
}

/* -- Sending -- */

static void call_mark_sent(struct client *client,
                           struct client_call *call,
                           struct client_link *link,
                           uint64_t now_ns)
{
    ASSERT(link->connection != 0);

    if (call->state == CALL_WAITING) {
        call_leave(call);
    }
    call->state = CALL_SENT;
    call->connection = link->connection;
    call->link = link;
    call->sent_ns = now_ns;
    if (call->hold_ns == 0) {
        client->is_used = true;
    }
    client->counters.requests_sent++;
    if (call->stream) {
        call->stream->sent_count++;
    }
    if (MIN(call->deadline_ns, now_ns + call->hold_ns + CLIENT_PING_NS) < client->wake_ns) {
        client_wake(client);
    }
}

/* Handle the result of transport_send_on for @call. */
static void call_on_send_result(struct client *client, struct client_call *call, enum pyr_err err)
{
    ASSERT(call->state == CALL_SENT);

    if (err == PYR_ERR_CLOSED) {
        links_on_closed(client, call->connection, err_text(err));
        call_wait(client, call, io_now_mono_ns(client->io));
    } else if (err != PYR_OK) {
        call_wait(client, call, io_now_mono_ns(client->io) + CLIENT_BUSY_NS);
    } else if (call->is_one_way) {
        call_end_later(client, call);
    }
}

/* Return an open connection to the node that @call must go to. If there is none, ask for one to be
 * opened (or for fresh metadata, if that node is unknown) and return NULL. */
static struct client_link *call_find_connected_link(struct client *client,
                                                    struct client_call *call,
                                                    uint64_t now_ns)
{
    struct client_link *link = call_link(client, call, now_ns);
    ASSERT(call->state == CALL_WAITING);

    bool is_connected = link && link->connection != 0 && !link->login;
    if (is_connected && (link->version == 0 || link->version >= call->version)) {
        return link;
    }
    if (is_connected) { /* The node would close the connection. */
        err_fill(&call->error, PYR_ERR_VERSION, "the node is too old for this request; upgrade it");
        call->deadline_ns = 0;
    } else if (link) {
        link->is_wanted = link->connection == 0;
        call->is_connecting = true;
    } else {
        client->is_stale = true;
    }
    call->due_ns = now_ns + CLIENT_POLL_NS;
    client_wake(client);
    return nullptr;
}

/* Try to send @call; return false if it must keep waiting. The caller holds the client's lock. */
static bool call_send(struct client *client, struct client_call *call, uint64_t now_ns)
{
    struct client_link *link = call_find_connected_link(client, call, now_ns);
    if (!link) {
        return false;
    }
    call_mark_sent(client, call, link, now_ns);
    call_on_send_result(client, call,
                        transport_send_on(client->transport,
                                          (struct connection_id){link->connection}, TRANSPORT_BULK,
                                          call->frame));
    return call->state != CALL_WAITING;
}

/* Send the unsent requests of @stream (an ordered sequence of requests to one log). Stop at the
 * first one whose send time has not come or that cannot be sent yet. */
static void stream_send(struct client *client, struct client_stream *stream, uint64_t now_ns)
{
    if (stream->is_draining && stream->sent_count > 0) {
        return; /* CLI-3 */
    }
    stream->is_draining = false;
    LIST_FOREACH (node, &stream->calls) {
        struct client_call *call = container_of(node, struct client_call, stream_node);
        ASSERT(call->stream == stream);
        /* If the last attempt failed with "disk full" and the deadline has passed, do not resend
         * the request. The application would then get a timeout instead of the more useful
         * error. */
        bool has_failed = call->error.code == PYR_ERR_DISK_FULL && call->deadline_ns <= now_ns;
        bool is_due = call->state == CALL_SENT || (call->due_ns <= now_ns && !has_failed);
        if (!is_due) {
            return;
        }
        if (call->state == CALL_WAITING && !call_send(client, call, now_ns)) {
            return;
        }
    }
}

/* -- Housekeeper work -- */

/* Count and log that @call, whose error is set, is given up at its deadline. */
static void call_report_expiry(struct client *client, const struct client_call *call)
{
    const struct bytes frame = {call->frame->data, call->frame->count};
    struct frame_header header;
    enum pyr_err err = frame_peek(frame, call->frame->count, &header, nullptr);
    ASSERT(err == PYR_OK);

    client->counters.requests_expired++;
    logger_add(client, PYR_SEVERITY_ERROR, "gave up a %s request after %" PRIu32 " retries: %s",
               wire_kind_row(header.kind)->name, call->tries, call->error.message);
}

/* Set the error of @call, whose deadline has passed. */
static void call_explain_expiry(struct client *client, struct client_call *call)
{
    /* An expired request normally reports a timeout. In two cases it reports the error of its
     * previous attempt instead: if that error was "disk full", or if it was "not leader" and the
     * retry was sent too close to the deadline to be answered. */
    bool was_sent_late = call->sent_ns + CLIENT_PING_NS > call->deadline_ns;
    bool keeps_reason = call->error.code == PYR_ERR_DISK_FULL ||
                        (call->error.code == PYR_ERR_NOT_LEADER && was_sent_late);

    bool is_unanswered = call->state == CALL_SENT && !keeps_reason;
    if (is_unanswered && call->has_node_error) {
        err_wrap(&call->error, "timed out waiting for a response; the previous attempt failed");
        call->error.code = PYR_ERR_TIMEOUT;
    } else if (is_unanswered) {
        err_fill(&call->error, PYR_ERR_TIMEOUT, "timed out waiting for a response");
    } else if (call->error.code == PYR_ERR_NOT_LEADER && call->target == CLIENT_LEADER) {
        err_fill(&call->error, PYR_ERR_NOT_LEADER,
                 "%s-%" PRIu32 " has no leader: are enough of its nodes up?",
                 call->partition->topic->name, call->partition->number);
    } else if (call->error.code == PYR_ERR_NOT_LEADER && call->target == CLIENT_CONTROLLER) {
        err_fill(&call->error, PYR_ERR_NOT_LEADER,
                 "no controller is available: are enough nodes up?");
    } else if (call->error.code == PYR_OK && links_last_error(client, call)->code != PYR_OK) {
        call->error = *links_last_error(client, call);
        if (call->target == CLIENT_LEADER && call->error.code == PYR_ERR_UNREACHABLE) {
            err_wrap(&call->error, "%s-%" PRIu32 " has no leader that the client can reach",
                     call->partition->topic->name, call->partition->number);
        }
    } else if (call->error.code == PYR_OK) {
        err_fill(&call->error, PYR_ERR_BUSY, "timed out before any node accepted the request");
    }
    struct pyr_error wrong_port;
    if (links_check_addresses(client, &wrong_port) != PYR_OK) {
        call->error = wrong_port;
    }
    if (call->is_outcome_unknown) {
        call->error.code = PYR_ERR_TIMEOUT; /* An attempt has got no response. */
    }
}

static void call_expire(struct client *client, struct client_call *call)
{
    if (call->state == CALL_SENT) {
        call->is_outcome_unknown = true;
    }
    if (call->is_canceled || client->is_aborted) {
        err_fill(&call->error, PYR_ERR_CANCELED, "the request was canceled");
    } else {
        call_explain_expiry(client, call);
        call_report_expiry(client, call);
    }
    call_end_later(client, call);
}

/* Expire, retry or send @call as needed, and lower *@ret_next_ns to the time when the call must be
 * checked again. */
static void call_poll(struct client *client,
                      struct client_call *call,
                      uint64_t now_ns,
                      uint64_t *ret_next_ns)
{
    ASSERT(call->state != CALL_ENDED);

    if (call->deadline_ns <= now_ns || client->is_aborted) {
        call_expire(client, call);
        return;
    }
    uint64_t next_ns =
        call->state == CALL_SENT ? call_watch(client, call, now_ns) : now_ns + CLIENT_PING_NS;
    if (next_ns == 0) {
        call_lost(client, call, "the node is not responding");
        return;
    }
    if (call->state == CALL_WAITING && call->stream && call->stream->is_broken) {
        err_fill(&call->error, PYR_ERR_CONDITION, "an earlier batch was not appended");
        call_end_later(client, call);
        return;
    }
    if (call->state == CALL_WAITING && call->due_ns <= now_ns) {
        if (call->stream) {
            stream_send(client, call->stream, now_ns);
        } else {
            (void)call_send(client, call, now_ns);
        }
    }
    if (call->state == CALL_WAITING && call->due_ns > now_ns) {
        next_ns = call->due_ns;
    }
    next_ns = MIN(next_ns, call->deadline_ns);
    *ret_next_ns = MIN(next_ns, *ret_next_ns);
}

uint64_t calls_poll(struct client *client, uint64_t now_ns)
{
    uint64_t next_ns = IO_TIME_NEVER;

    for (uint32_t index = 0; index < client->slots_used; index++) {
        if (client->slots[index].call) {
            call_poll(client, client->slots[index].call, now_ns, &next_ns);
        }
    }
    return next_ns;
}

bool calls_run_callback(struct client *client)
{
    struct client_call *call = LIST_FRONT(&client->ended, struct client_call, list_node);
    if (!call) {
        return false;
    }
    ASSERT(call->state == CALL_ENDED);
    list_remove(&call->list_node);
    client_unlock(client);
    call->done(call);
    client_lock(client);
    return true;
}

void calls_relink(struct client *client)
{
    LIST_FOREACH (node, &client->waiting) {
        struct client_call *call = container_of(node, struct client_call, list_node);
        ASSERT(call->state == CALL_WAITING);
        if (call->is_connecting) {
            call->is_connecting = false;
            call->due_ns = 0;
        }
    }
}

void calls_fail_connecting(struct client *client, const struct pyr_error *error)
{
    LIST_FOREACH (node, &client->waiting) {
        struct client_call *call = container_of(node, struct client_call, list_node);
        if (call->is_connecting) {
            call->error = *error;
            call_end_later(client, call);
        }
    }
}

void calls_close(struct client *client)
{
    ASSERT(client->is_closing);

    for (uint32_t index = 0; index < client->slots_used; index++) {
        struct client_call *call = client->slots[index].call;
        if (!call) {
            continue;
        }
        if (call->state == CALL_SENT) {
            call->is_outcome_unknown = true;
        }
        err_fill(&call->error, PYR_ERR_CANCELED, "the client is closing");
        call_end_later(client, call);
    }
}

/* -- Starting -- */

/* Return whether a request of @kind can change anything that its caller must know of. A kind that
 * is missing here merely reports an unknown outcome where a timeout would do. */
static bool is_change(enum wire_kind kind)
{
    switch ((uint32_t)kind) {
    case WIRE_ACCESS_LIST:
    case WIRE_CONFIG_LIST:
    case WIRE_FETCH:
    case WIRE_FIND_OFFSET:
    case WIRE_GROUP_CONFIG_LIST:
    case WIRE_GROUP_DESCRIBE:
    case WIRE_GROUP_HEARTBEAT:
    case WIRE_GROUP_JOIN:
    case WIRE_GROUP_LIST:
    case WIRE_GROUP_SYNC:
    case WIRE_LAG:
    case WIRE_METADATA:
    case WIRE_NODE_STATUS:
    case WIRE_OFFSETS_FETCH:
    case WIRE_PRODUCER_ID:
    case WIRE_PRODUCER_LIST:
    case WIRE_QUERY_LOG:
    case WIRE_QUORUM:
    case WIRE_SCHEMA_ACCESS:
    case WIRE_SCHEMA_LOOKUP:
    case WIRE_SHARE_STAT:
    case WIRE_TABLE_READ:
    case WIRE_TABLE_SCAN:
    case WIRE_TABLE_STAT:
    case WIRE_TXN_DESCRIBE:
    case WIRE_TXN_LIST:
        return false;
    default:
        return true;
    }
}

/* Encode the header of @message in front of the payload in @frame, or the whole message into a new
 * frame if @frame is NULL. */
static enum pyr_err call_encode(struct client *client,
                                struct client_call *call,
                                struct wire_message *message,
                                struct transport_buffer *frame,
                                struct pyr_error *reterr)
{
    size_t head = wire_head_bytes(message);
    size_t bytes = 0;
    bool has_frame = frame != nullptr;

    if (!has_frame) {
        frame = transport_buffer_acquire(client->transport, head + message->payload.count);
    }
    if (!frame) {
        return err_set(reterr, PYR_ERR_BUSY, "client memory limit reached by in-flight requests");
    }
    call->frame = frame;
    frame->count = (uint32_t)(head + message->payload.count);
    if (!has_frame && message->payload.count > 0) {
        memcpy(frame->data + head, message->payload.data, message->payload.count);
    }
    return wire_encode(message, (struct bytes_mut){frame->data, head}, &bytes, reterr);
}

/* Reserve an entry for @call in the table of in-flight requests, and assign its correlation ID.
 * Return false if the table is full. */
static bool slot_acquire(struct client *client, struct client_call *call)
{
    uint32_t index = client->slots_used;
    if (client->free_count > 0) {
        index = client->free_slots[--client->free_count];
    } else if (client->slots_used < CLIENT_CALLS_MAX) {
        client->slots_used++;
    } else {
        return false;
    }
    struct call_slot *slot = &client->slots[index];
    ASSERT(!slot->call);
    call->correlation = ++slot->generation << GENERATION_SHIFT | index;
    return true;
}

/* Add @call to the client's pending calls. The caller must hold the client lock. If the caller must
 * now send the request, return a reference to its frame and set @ret_connection. Return NULL if the
 * request has been sent already or cannot be sent yet. */
static struct transport_buffer *call_register(struct client *client,
                                              struct client_call *call,
                                              struct connection_id *ret_connection)
{
    uint64_t now_ns = io_now_mono_ns(client->io);
    ASSERT(call->state == CALL_ENDED);

    client->slots[call->correlation & SLOT_MASK].call = call;
    call->state = CALL_WAITING;
    call->due_ns = now_ns;
    call->started_ns = now_ns;
    if (call->target == CLIENT_LEADER) {
        call->log = call->partition->log;
    }
    list_push_front(&client->waiting, &call->list_node);
    if (call->deadline_ns < client->wake_ns || client->is_aborted) {
        client_wake(client);
    }
    struct client_stream *stream = call->stream;
    if (stream) {
        struct list_node *last = list_last(&stream->calls);
        list_push_back(&stream->calls, &call->stream_node);
        bool has_unsent =
            last && container_of(last, struct client_call, stream_node)->state != CALL_SENT;
        if (has_unsent || stream->is_draining || stream->is_broken) {
            stream_send(client, stream, now_ns);
            return nullptr;
        }
    }
    struct client_link *link = call_find_connected_link(client, call, now_ns);
    if (!link) {
        return nullptr;
    }
    call_mark_sent(client, call, link, now_ns);
    ret_connection->value = link->connection;
    return transport_buffer_retain(call->frame);
}

/* Send the request @frame without holding the client's lock. Another thread may complete the
 * request meanwhile, so afterward it is looked up by its correlation id, @correlation. */
static void call_send_unlocked(struct client *client,
                               uint64_t correlation,
                               struct connection_id connection,
                               struct transport_buffer *frame,
                               bool is_one_way)
{
    enum pyr_err err = transport_queue_on(client->transport, connection, TRANSPORT_BULK, frame);
    /* Check after queuing, or the last client_uncork or waking thread could miss the frame. A
     * one-way call completes now, so it cannot be held back. */
    if ((client->cork_count == 0 && client->waking_count == 0) || is_one_way) {
        transport_flush(client->transport, TRANSPORT_LANE_CONTROL);
    }
    transport_buffer_release(frame);
    if (err == PYR_OK && !is_one_way) {
        return;
    }
    client_lock(client);
    struct client_call *call = call_find(client, correlation);
    if (call && call->state == CALL_SENT && call->connection == connection.value) {
        call_on_send_result(client, call, err);
    }
    client_unlock(client);
}

enum pyr_err client_call_start(struct client *client,
                               struct client_call *call,
                               struct wire_message *message,
                               struct transport_buffer *frame,
                               struct pyr_error *reterr)
{
    struct connection_id connection = {0};
    ASSERT(call->target != CLIENT_LEADER || call->partition);

    call->error.code = PYR_OK;
    call->has_node_error = false;
    call->response.kind = WIRE_NO_KIND;
    call->frame = frame;
    call->tries = 0;
    call->is_outcome_unknown = false;
    call->is_canceled = false;
    call->is_change = is_change(message->kind);
    client_lock(client);
    bool is_taken = !client->is_closing && !client->is_aborted && slot_acquire(client, call);
    client_unlock(client);
    if (!is_taken) {
        transport_buffer_release(frame);
        TRY(client_check_aborted(client, reterr));
        return err_set(reterr, PYR_ERR_BUSY, "too many requests in flight (maximum %d)",
                       CLIENT_CALLS_MAX);
    }
    /* A request is encoded before its node is known, so it uses the oldest protocol version that
     * has all its fields. */
    message->version = wire_version_needed(message);
    call->version = message->version;
    message->correlation = call->correlation;
    if (call->target == CLIENT_LEADER) {
        message->shard = call->partition->key;
    }
    enum pyr_err err = call_encode(client, call, message, frame, reterr);

    client_lock(client);
    uint64_t correlation = call->correlation;
    bool is_one_way = call->is_one_way;
    struct transport_buffer *sent = nullptr;
    if (err == PYR_OK) {
        sent = call_register(client, call, &connection);
    } else {
        client->free_slots[client->free_count++] = (uint32_t)(correlation & SLOT_MASK);
        transport_buffer_release(call->frame);
        call->frame = nullptr;
    }
    client_unlock(client);
    if (sent) {
        call_send_unlocked(client, correlation, connection, sent, is_one_way);
    }
    return err;
}

void client_cork(struct client *client)
{
    client->cork_count++;
}

void client_uncork(struct client *client)
{
    uint32_t before = client->cork_count--;
    ASSERT(before > 0);

    transport_flush(client->transport, TRANSPORT_LANE_CONTROL);
}

void client_call_cancel(struct client *client, struct client_call *call)
{
    client_lock(client);
    call->deadline_ns = 0;
    call->is_canceled = true;
    client_wake(client);
    client_unlock(client);
}

bool client_call_abandon(struct client *client, struct client_call *call)
{
    ASSERT(!call->stream);

    client_lock(client);
    bool is_abandoned = true;
    if (call->state != CALL_ENDED) {
        call_end(client, call);
    } else if (list_is_linked(&call->list_node)) {
        list_remove(&call->list_node); /* Its callback was waiting for the housekeeper. */
    } else {
        is_abandoned = false;
    }
    client_unlock(client);
    return is_abandoned;
}

void client_call_release(struct client *client, struct client_call *call)
{
    ASSERT(call->state == CALL_ENDED);

    while (call->pages) {
        struct client_call *page = call->pages;
        call->pages = page->pages;
        io_free(client->io, page->response_rows);
        io_free(client->io, page);
    }
    transport_buffer_release(call->response_frame);
    io_free(client->io, call->response_rows);
    call->response_frame = nullptr;
    call->response_rows = nullptr;
    call->response.kind = WIRE_NO_KIND;
}
