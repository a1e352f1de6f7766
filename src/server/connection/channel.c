/* SPDX-License-Identifier: Apache-2.0 */
#include "server/connection/channel.h"

#include <sys/epoll.h>
#include <unistd.h>

#include "node/service/access_ops.h"
#include "server/connection/channel_internal.h"
#include "server/connection/reclaim.h"
#include "transport/socket_address.h"

/* A response that tells a client why it is disconnected. */
struct error_response {
    struct response response;
    struct io *io;
    struct bytes piece;
    uint8_t data[2 * PYR_ERROR_MESSAGE_MAX];
};

/* -- States -- */

enum channel_event {
    ON_OPEN,
    ON_FINISH,    /* The node stops, or the client is gone. */
    ON_INPUT_END, /* The client has closed its end, or a read has failed. */
    ON_REJECT,    /* Bad input, a timeout or a limit. */
    ON_RESET,     /* The node needs the memory of the socket. */
    ON_CLOSE,     /* Nothing is left to read or to write, or the time is up. */
    ON_RELEASE,   /* The protocol has ended the session. */
    ON_COUNT,
};

/* An event that a row omits must not occur in that state. */
static const struct state_rule {
    enum channel_state next[ON_COUNT];
    bool reads;    /* The socket is read, though only an open channel delivers requests. */
    bool responds; /* The protocol can queue more responses. */
} state_rules[] = {
    [CHANNEL_NEW] = {.next = {[ON_OPEN] = CHANNEL_OPEN}},
    [CHANNEL_OPEN] = {.next = {[ON_FINISH] = CHANNEL_FINISHING,
                               [ON_INPUT_END] = CHANNEL_HALF_CLOSED,
                               [ON_REJECT] = CHANNEL_REJECTING},
                      .reads = true,
                      .responds = true},
    [CHANNEL_FINISHING] = {.next = {[ON_REJECT] = CHANNEL_REJECTING, [ON_CLOSE] = CHANNEL_CLOSED},
                           .responds = true},
    [CHANNEL_HALF_CLOSED] = {.next = {[ON_REJECT] = CHANNEL_REJECTED, [ON_CLOSE] = CHANNEL_CLOSED},
                             .responds = true},
    [CHANNEL_REJECTING] = {.next = {[ON_INPUT_END] = CHANNEL_REJECTED,
                                    [ON_RESET] = CHANNEL_RESETTING,
                                    [ON_CLOSE] = CHANNEL_CLOSED},
                           .reads = true},
    [CHANNEL_REJECTED] = {.next = {[ON_RESET] = CHANNEL_RESETTING, [ON_CLOSE] = CHANNEL_CLOSED}},
    [CHANNEL_RESETTING] = {.next = {[ON_RESET] = CHANNEL_RESETTING, [ON_CLOSE] = CHANNEL_CLOSED}},
    [CHANNEL_CLOSED] = {.next = {[ON_RELEASE] = CHANNEL_RELEASED}},
    [CHANNEL_RELEASED] = {},
};

static bool allows(const struct channel *channel, enum channel_event event)
{
    return state_rules[channel->state].next[event] != CHANNEL_NEW;
}

void channel_cancel_read(struct channel *channel)
{
    if (list_is_linked(&channel->read_link)) {
        list_remove(&channel->read_link);
    }
}

static void change_state(struct channel *channel, enum channel_event event)
{
    ASSERT(allows(channel, event));
    channel->state = state_rules[channel->state].next[event];
    channel_cancel_read(channel); /* If the new state reads, the next flush schedules that again. */
}

/* -- Memory -- */

void channel_release_frame(struct channel *channel, struct request_buffer *buffer)
{
    connection_memory_add(&channel->memory, buffer ? -(int64_t)buffer->bytes : 0);
    request_release(&channel->processor->pool, buffer);
}

void channel_follow_account(struct channel *channel)
{
    if (channel->service) {
        connection_memory_follow(&channel->memory, channel->service);
    }
    if (channel->socket.account != channel->memory.account) {
        socket_memory_set_account(&channel->socket, channel->memory.account);
    }
}

size_t channel_waiting_bytes(const struct channel *channel)
{
    const struct channel *oldest =
        LIST_FRONT(&channel->processor->starved, struct channel, read_link);

    return oldest && oldest->memory.account == channel->memory.account ? oldest->frame_bytes : 0;
}

/* -- Scheduling -- */

bool channel_is_throttled(const struct channel *channel)
{
    const struct socket_server *server = channel->processor->server;
    return !channel->frame &&
           (channel->resume.is_started || channel->pending_count >= CHANNEL_PENDING_MAX ||
            channel->pending_bytes >= server->pending_bytes_max ||
            channel->unsent_bytes >= server->unsent_bytes_max);
}

void channel_schedule_flush(struct channel *channel)
{
    if (!list_is_linked(&channel->flush_link)) {
        list_push_back(&channel->processor->unflushed, &channel->flush_link);
    }
}

void channel_schedule_read(struct channel *channel)
{
    struct processor *processor = channel->processor;
    bool is_due = channel->stream.is_readable;

    if (channel->state == CHANNEL_OPEN && channel_is_paused(channel)) {
        is_due = !channel_is_throttled(channel);
    }
    if (!is_due || !state_rules[channel->state].reads || list_is_linked(&channel->read_link)) {
        return;
    }
    if (channel->stream.phase == STREAM_HANDSHAKE_WAITING) {
        list_push_back(&processor->handshaking, &channel->read_link);
    } else if (channel->stream.phase != STREAM_HANDSHAKE_RUNNING) {
        list_push_back(&processor->readable, &channel->read_link);
    }
}

static void on_resume(struct io_timer *timer)
{
    channel_schedule_read(timer->ctx);
}

void channel_apply_quota(struct channel *channel)
{
    uint64_t resume_ns = channel->service ? channel->service->resume_ns : 0;
    if (channel->state == CHANNEL_OPEN && resume_ns > channel->resume.deadline_ns) {
        channel->resume.fire = on_resume;
        channel->resume.ctx = channel;
        io_timer_start(broker_loop(channel->processor->broker), &channel->resume, resume_ns);
    }
}

bool channel_is_logged_in(const struct channel *channel)
{
    return !channel->service || session_is_logged_in(channel->service);
}

void channel_wake(struct channel *channel)
{
    channel_schedule_read(channel);
    if (channel->first && channel->stream.is_writable) {
        channel_schedule_flush(channel);
    }
}

/* -- Closing -- */

/* Log @reason, and stop delivering the requests of @channel. The next channel_flush() frees the
 * input buffers; they cannot be freed here, because the caller may still be reading them. */
static void begin_ending(struct channel *channel,
                         enum channel_event event,
                         uint32_t within_ms,
                         const char *reason)
{
    struct processor *processor = channel->processor;
    bool is_dropped = event == ON_REJECT;

    LOG(processor->server->options.logger, is_dropped ? LOGGER_WARNING : LOGGER_DEBUG,
        is_dropped ? "client_dropped" : "client_disconnected",
        LOGGER_STRING("address", channel->address),
        LOGGER_STRING("protocol", channel->protocol->name), LOGGER_STRING("reason", reason));
    if (channel->state == CHANNEL_OPEN) {
        (void)atomic_fetch_sub(&processor->server->open_count, 1);
        (void)atomic_fetch_sub(&processor->server->kafka_count,
                               channel->protocol == &protocol_kafka);
        (void)atomic_fetch_sub(&processor->server->host_counts[channel->host], 1);
        processor->ending_count++;
    }
    if (channel->resume.is_started) {
        io_timer_stop(broker_loop(processor->broker), &channel->resume);
    }
    change_state(channel, event);
    channel->ending_ms = processor->ending_count > CHANNEL_ENDING_MAX ? 0 : within_ms;
    channel->paused_ms = 0;
    channel_schedule_flush(channel);
}

void channel_finish(struct channel *channel, uint32_t within_ms, const char *reason)
{
    begin_ending(channel, ON_FINISH, within_ms, reason);
}

void channel_end_input(struct channel *channel, int error)
{
    if (channel->state == CHANNEL_OPEN) {
        begin_ending(channel, ON_INPUT_END, CHANNEL_ENDING_MS, socket_error_text(error));
    } else {
        change_state(channel, ON_INPUT_END);
        channel_schedule_flush(channel);
    }
}

void channel_disconnect(void *connection, const char *reason)
{
    struct channel *channel = connection;
    if (allows(channel, ON_REJECT)) {
        begin_ending(channel, ON_REJECT, CHANNEL_ENDING_MS, reason);
    }
}

void channel_send(void *connection, struct response *response)
{
    struct channel *channel = connection;
    if (!state_rules[channel->state].responds || response->bytes == 0) {
        response->release(response);
        return;
    }
    channel_apply_quota(channel);
    channel_refund_if_trusted(channel);
    response->next = nullptr;
    if (channel->first) {
        channel->last->next = response; /* FRO-2 */
    } else {
        channel->first = response;
        channel->response = (struct progress){.bytes = 0};
        channel->unwritten_ms = 0;
    }
    channel->last = response;
    channel->unsent_bytes += response->bytes + CHANNEL_CALL_BYTES;
    channel_schedule_flush(channel);
}

static void release_error(struct response *response)
{
    struct error_response *own = container_of(response, struct error_response, response);
    io_free(own->io, own);
}

void channel_reject(struct channel *channel, const struct pyr_error *error)
{
    const struct protocol *protocol = channel->protocol;
    struct error_response *own = protocol->encode_error ? io_alloc(channel_io(channel), sizeof *own,
                                                                   alignof(struct error_response))
                                                        : nullptr;
    if (own) {
        size_t bytes = protocol->encode_error(channel->processor->server->options.node, error,
                                              (struct bytes_mut){own->data, sizeof own->data});
        own->io = channel_io(channel);
        own->piece = (struct bytes){own->data, bytes};
        own->response = (struct response){.pieces = &own->piece,
                                          .piece_count = 1,
                                          .bytes = bytes,
                                          .release = release_error};
        channel_send(channel, &own->response);
    }
    channel_disconnect(channel, error->message);
}

static void host_closed(void *connection)
{
    struct channel *channel = connection;
    ASSERT(channel->pending_count == 0);
    change_state(channel, ON_RELEASE);
    channel_schedule_flush(channel);
}

static void close_now(struct channel *channel)
{
    struct processor *processor = channel->processor;
    ASSERT(channel->stream.phase != STREAM_HANDSHAKE_RUNNING);
    /* Closing is not enough if a forked process has a copy of the descriptor. */
    (void)epoll_ctl(processor->epoll, EPOLL_CTL_DEL, channel->stream.fd, nullptr);
    epoll_batch_forget(&processor->batch, channel);
    channel_stream_end_tls(&channel->stream);
    socket_memory_close(&channel->socket);
    if (channel->state == CHANNEL_RESETTING) {
        socket_reset_on_close(channel->stream.fd);
    } else {
        socket_set_linger(&processor->server->sockets, channel->stream.fd, channel->memory.account);
    }
    (void)close(channel->stream.fd);
    (void)atomic_fetch_sub(&processor->socket_count, 1);
    processor->ending_count--;
    change_state(channel, ON_CLOSE);
    reclaim_count(channel);
    channel_dequeue(channel, channel->unsent_bytes);
    if (channel->session) {
        channel->protocol->close(channel->session);
    } else {
        host_closed(channel);
    }
}

/* Close @channel, which is no longer open, unless it has both something to wait for and time. */
static void continue_ending(struct channel *channel, bool has_write_failed)
{
    const struct state_rule *rule = &state_rules[channel->state];
    bool has_output = channel->first || (rule->responds && channel->pending_count > 0);
    bool is_done = !has_output && !rule->reads;

    channel_drop_input(channel);
    if (is_done || has_write_failed || channel->ending_ms == 0) {
        close_now(channel);
    } else if (!has_output) {
        channel_stream_end_tls(&channel->stream);
        (void)shutdown(channel->stream.fd, SHUT_WR); /* Fails only if the client is gone. */
    }
}

void channel_flush(struct channel *channel)
{
    if (channel->stream.phase == STREAM_HANDSHAKE_RUNNING) {
        return; /* handshake_done schedules another flush. */
    }
    if (channel->state == CHANNEL_RELEASED) {
        list_remove(&channel->link);
        connection_memory_close(&channel->memory);
        tls_close(channel->stream.tls);
        io_free(channel_io(channel), channel);
        return;
    }
    int error = channel_write(channel);
    if (error != 0 && channel->state == CHANNEL_OPEN) {
        channel_finish(channel, 0,
                       error == TLS_FAILED ? tls_error(channel->stream.tls)
                                           : socket_error_text(error));
    }
    if (allows(channel, ON_CLOSE)) {
        continue_ending(channel, error != 0);
    }
    channel_wake(channel);
}

void channel_drop(struct channel *channel, const struct pyr_error *error)
{
    /* A client that is still sending gets time to read the error; its frame is freed either way. */
    bool has_output = channel->first || socket_has_output(channel->stream.fd);
    bool may_linger = channel->frame && !has_output && channel->login_bytes == 0;

    channel_reject(channel, error);
    if (!may_linger) {
        change_state(channel, ON_RESET);
        channel->ending_ms = 0;
    }
    channel_flush(channel);
}

/* -- The session -- */

static void host_frame_release(void *connection, const struct broker_frame *frame)
{
    struct channel *channel = connection;
    struct request_buffer *buffer = frame->handle;
    channel->pending_count--;
    channel->pending_bytes -= buffer->bytes;
    channel_release_frame(channel, buffer);
    channel_schedule_read(channel);
    if (channel->state == CHANNEL_FINISHING || channel->state == CHANNEL_HALF_CLOSED) {
        channel_schedule_flush(channel);
    }
}

static void host_charge(void *connection, int64_t bytes)
{
    connection_memory_add(&((struct channel *)connection)->memory, bytes);
}

static const struct protocol_host channel_host = {
    .send = channel_send,
    .frame_release = host_frame_release,
    .disconnect = channel_disconnect,
    .closed = host_closed,
    .charge = host_charge,
};

void channel_open(struct channel *channel, const struct pyr_error *refusal)
{
    struct processor *processor = channel->processor;
    ASSERT(channel->protocol->prefix_bytes <= CHANNEL_PREFIX_BYTES_MAX);
    change_state(channel, ON_OPEN);
    list_push_back(&processor->channels, &channel->link);
    connection_memory_open(&channel->memory, channel_io(channel),
                           (struct bytes){(const uint8_t *)channel->address, channel->host_bytes},
                           CHANNEL_IDLE_BYTES);
    socket_memory_open(&channel->socket, channel_io(channel), channel->stream.fd,
                       channel->memory.account);
    (void)atomic_fetch_add(&processor->server->host_counts[channel->host], 1);
    if (refusal) {
        channel_reject(channel, refusal);
        return;
    }
    LOG(processor->server->options.logger, LOGGER_DEBUG, "client_connected",
        LOGGER_STRING("address", channel->address),
        LOGGER_STRING("protocol", channel->protocol->name));
    channel->session =
        channel->protocol->open(processor->broker, &channel_host, channel, channel->address);
    if (!channel->session) {
        channel_disconnect(channel, "the node is out of memory");
    } else if (channel->protocol->service_session) {
        channel->service = channel->protocol->service_session(channel->session);
        channel->service->listener = channel->rules;
        if (!channel->stream.tls) {
            session_set_certificate(channel->service, nullptr);
        }
        channel_apply_quota(channel);
    }
}
