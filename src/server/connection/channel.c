/* SPDX-License-Identifier: Apache-2.0 */
#include "server/connection/channel.h"

#include <inttypes.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "base/endian.h"
#include "node/service/access_ops.h"
#include "server/connection/channel_internal.h"
#include "server/connection/reclaim.h"
#include "transport/socket_address.h"

/* PARTS_MAX limits the I/O vectors in one write. WRITES_MAX limits the writes to one connection in
 * one iteration of the event loop. */
enum { PARTS_MAX = 128, WRITES_MAX = 4 };

/* A response that tells a client why it is disconnected. */
struct error_response {
    struct response response;
    struct io *io;
    struct bytes piece;
    uint8_t data[2 * PYR_ERROR_MESSAGE_MAX];
};

static struct io *io_of(const struct channel *channel)
{
    return channel->processor->server->options.io;
}

/* Add to a counter that only this thread writes. */
static void counter_add(_Atomic uint64_t *counter, uint64_t count)
{
    atomic_store_explicit(counter, atomic_load_explicit(counter, memory_order_relaxed) + count,
                          memory_order_relaxed);
}

static void progress_add(struct progress *progress, size_t bytes)
{
    progress->bytes += bytes;
    if (progress->bytes >= CHANNEL_PROGRESS_BYTES) {
        *progress = (struct progress){.age_ms = progress->age_ms};
    }
}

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
    [CHANNEL_NEW] = {{[ON_OPEN] = CHANNEL_OPEN}},
    [CHANNEL_OPEN] = {{[ON_FINISH] = CHANNEL_FINISHING,
                       [ON_INPUT_END] = CHANNEL_HALF_CLOSED,
                       [ON_REJECT] = CHANNEL_REJECTING},
                      .reads = true,
                      .responds = true},
    [CHANNEL_FINISHING] = {{[ON_REJECT] = CHANNEL_REJECTING, [ON_CLOSE] = CHANNEL_CLOSED},
                           .responds = true},
    [CHANNEL_HALF_CLOSED] = {{[ON_REJECT] = CHANNEL_REJECTED, [ON_CLOSE] = CHANNEL_CLOSED},
                             .responds = true},
    [CHANNEL_REJECTING] = {{[ON_INPUT_END] = CHANNEL_REJECTED,
                            [ON_RESET] = CHANNEL_RESETTING,
                            [ON_CLOSE] = CHANNEL_CLOSED},
                           .reads = true},
    [CHANNEL_REJECTED] = {{[ON_RESET] = CHANNEL_RESETTING, [ON_CLOSE] = CHANNEL_CLOSED}},
    [CHANNEL_RESETTING] = {{[ON_RESET] = CHANNEL_RESETTING, [ON_CLOSE] = CHANNEL_CLOSED}},
    [CHANNEL_CLOSED] = {{[ON_RELEASE] = CHANNEL_RELEASED}},
    [CHANNEL_RELEASED] = {},
};

static bool allows(const struct channel *channel, enum channel_event event)
{
    return state_rules[channel->state].next[event] != CHANNEL_NEW;
}

/* Take @channel out of the queue in which it waits to read, if any. */
static void cancel_read(struct channel *channel)
{
    if (list_is_linked(&channel->read_link)) {
        list_remove(&channel->read_link);
    }
}

static void change_state(struct channel *channel, enum channel_event event)
{
    ASSERT(allows(channel, event));
    channel->state = state_rules[channel->state].next[event];
    cancel_read(channel); /* If the new state reads, the next flush schedules that again. */
}

/* -- Memory -- */

static void release_frame(struct channel *channel, struct request_buffer *buffer)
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

bool channel_is_paused(const struct channel *channel)
{
    return channel->input == INPUT_ADMISSION || channel->input == INPUT_BUFFER;
}

/* Return whether @channel must stop reading new requests, because it has reached its limit on
 * unfinished requests or on unsent responses, or a quota. */
static bool is_throttled(const struct channel *channel)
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

static void schedule_read(struct channel *channel)
{
    struct processor *processor = channel->processor;
    bool is_due = channel->stream.is_readable;

    if (channel->state == CHANNEL_OPEN && channel_is_paused(channel)) {
        is_due = !is_throttled(channel);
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
    schedule_read(timer->ctx);
}

/* Pause reading for as long as the client is over a quota. */
static void apply_quota(struct channel *channel)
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

/* Stop counting @channel against its address once the client has logged in. A node is exempt at
 * once, or wrong passwords over HTTP would count against the node's address. */
static void refund_if_trusted(struct channel *channel)
{
    if (channel->stream.phase == STREAM_ENCRYPTED &&
        (channel_is_logged_in(channel) || channel->service->is_node)) {
        channel->stream.phase = STREAM_TRUSTED;
        tls_refund(channel->stream.tls);
    }
}

void channel_wake(struct channel *channel)
{
    schedule_read(channel);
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

/* Handle the errno value @error of a read, after which no more input arrives. */
static void end_input(struct channel *channel, int error)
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
    apply_quota(channel);
    refund_if_trusted(channel);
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
    struct error_response *own = protocol->encode_error ? io_alloc(io_of(channel), sizeof *own,
                                                                   alignof(struct error_response))
                                                        : nullptr;
    if (own) {
        size_t bytes = protocol->encode_error(channel->processor->server->options.node, error,
                                              (struct bytes_mut){own->data, sizeof own->data});
        own->io = io_of(channel);
        own->piece = (struct bytes){own->data, bytes};
        own->response = (struct response){.pieces = &own->piece,
                                          .piece_count = 1,
                                          .bytes = bytes,
                                          .release = release_error};
        channel_send(channel, &own->response);
    }
    channel_disconnect(channel, error->message);
}

static void free_leftover(struct channel *channel)
{
    io_free(io_of(channel), channel->leftover);
    channel->processor->leftover_bytes -= channel->leftover_count;
    connection_memory_add(&channel->memory, -(int64_t)channel->leftover_count);
    channel->leftover = nullptr;
    channel->leftover_count = 0;
    channel->leftover_used = 0;
}

static void drop_input(struct channel *channel)
{
    free_leftover(channel);
    release_frame(channel, channel->frame);
    channel->frame = nullptr;
}

/* Remove @bytes from the front of the queue, and release the responses that are complete. */
static void dequeue(struct channel *channel, size_t bytes)
{
    channel->first_sent += bytes;
    while (channel->first && channel->first_sent >= channel->first->bytes) {
        struct response *response = channel->first;
        channel->first = response->next;
        channel->first_sent -= response->bytes;
        channel->unsent_bytes -= response->bytes + CHANNEL_CALL_BYTES;
        channel->response.age_ms = 0;
        response->release(response); /* FRO-1 */
    }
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
    dequeue(channel, channel->unsent_bytes);
    if (channel->session) {
        channel->protocol->close(channel->session);
    } else {
        host_closed(channel);
    }
}

/* -- Writing -- */

/* The I/O vectors of one write. */
struct gather {
    struct iovec parts[PARTS_MAX];
    int count;
    size_t bytes;
    uint8_t *buffer; /* Small writes are copied here, which is cheaper than one iovec each. */
    size_t buffer_used;
};

static void gather_add(struct gather *gather, struct bytes piece)
{
    uint8_t *data = bytes_unconst(piece.data);
    if (piece.count <= CHANNEL_COPY_BYTES &&
        gather->buffer_used + piece.count <= CHANNEL_GATHER_BYTES) {
        data = memcpy(gather->buffer + gather->buffer_used, piece.data, piece.count);
        gather->buffer_used += piece.count;
    }
    struct iovec *last = gather->count > 0 ? &gather->parts[gather->count - 1] : nullptr;
    if (last && (uint8_t *)last->iov_base + last->iov_len == data) {
        last->iov_len += piece.count;
    } else {
        gather->parts[gather->count++] = (struct iovec){data, piece.count};
    }
    gather->bytes += piece.count;
}

static bool gather_is_full(const struct gather *gather)
{
    return gather->count == PARTS_MAX || gather->bytes >= CHANNEL_WRITE_BYTES;
}

/* Add the pieces of @response to @gather, except for their first @skip bytes. */
static void gather_response(struct gather *gather, const struct response *response, size_t skip)
{
    for (uint32_t index = 0; index < response->piece_count && !gather_is_full(gather); index++) {
        struct bytes piece = response->pieces[index];
        if (skip < piece.count) {
            gather_add(gather, (struct bytes){piece.data + skip, piece.count - skip});
        }
        skip -= MIN(skip, piece.count);
    }
}

/* Write once, starting at the first unsent byte. Return 0 or an errno value. */
static int write_once(struct channel *channel)
{
    struct gather gather;
    size_t skip = channel->first_sent;
    size_t written = 0;
    gather.count = 0;
    gather.bytes = 0;
    gather.buffer = channel->processor->write_buffer;
    gather.buffer_used = 0;
    for (const struct response *at = channel->first; at && !gather_is_full(&gather);
         at = at->next) {
        gather_response(&gather, at, skip);
        skip -= MIN(skip, at->bytes);
    }
    ASSERT(gather.bytes > 0 && gather.bytes <= channel->unsent_bytes);
    reclaim_limit_buffers(channel);
    socket_memory_before_write(&channel->socket, gather.bytes);
    int error = channel_stream_write(&channel->stream, gather.parts, gather.count, &written);
    socket_memory_after_write(&channel->socket);
    reclaim_count(channel);
    if (written > 0) {
        counter_add(&channel->processor->bytes_sent, written);
        progress_add(&channel->response, written);
        channel->unwritten_ms = 0;
        dequeue(channel, written);
    }
    return error;
}

/* Close @channel, which is no longer open, unless it has both something to wait for and time. */
static void continue_ending(struct channel *channel, bool has_write_failed)
{
    const struct state_rule *rule = &state_rules[channel->state];
    bool has_output = channel->first || (rule->responds && channel->pending_count > 0);
    bool is_done = !has_output && !rule->reads;

    drop_input(channel);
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
        io_free(io_of(channel), channel);
        return;
    }
    int error = 0;
    for (int writes = 0;
         writes < WRITES_MAX && channel->first && channel->stream.is_writable && error == 0;
         writes++) {
        error = write_once(channel);
    }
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

/* -- Reading -- */

static void host_frame_release(void *connection, const struct broker_frame *frame)
{
    struct channel *channel = connection;
    struct request_buffer *buffer = frame->handle;
    channel->pending_count--;
    channel->pending_bytes -= buffer->bytes;
    release_frame(channel, buffer);
    schedule_read(channel);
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

/* Return whether the client may send a frame of @bytes. Before its login, it may send only a few
 * small ones, and is rejected otherwise. */
static bool check_login(struct channel *channel, size_t bytes)
{
    if (channel_is_logged_in(channel)) {
        return true;
    }
    bool has_oauth = channel->processor->server->options.node->access->verify_token != nullptr;
    size_t bytes_max = CHANNEL_LOGIN_FRAME_BYTES + (has_oauth ? JWT_BYTES_MAX : 0);
    if (bytes <= bytes_max && ++channel->login_frames <= CHANNEL_LOGIN_FRAMES) {
        return true;
    }
    struct pyr_error error;
    err_fill(&error, PYR_ERR_UNAUTHENTICATED, "%s", status_text(STATUS_UNAUTHENTICATED));
    session_refuse(channel->service);
    channel_reject(channel, &error);
    return false;
}

/* Handle the first bytes of a frame, which give its length, once all of them have arrived. Discard
 * them if they are a keepalive; otherwise validate the length. */
static void parse_prefix(struct channel *channel)
{
    const struct protocol *protocol = channel->protocol;
    uint32_t bytes_max = channel->processor->server->frame_bytes_max;
    struct pyr_error error;
    size_t bytes = 0;
    if (bytes_equal((struct bytes){channel->prefix, channel->prefix_count}, protocol->keepalive)) {
        channel->prefix_count = 0;
        (void)check_login(channel, 0);
        return;
    }
    enum pyr_err err = protocol->frame_bytes(channel->prefix, &bytes, &error);
    if (err == PYR_OK && bytes > bytes_max && !protocol->shorten) {
        err = err_set(&error, PYR_ERR_TOO_LARGE,
                      "announced a frame of %zu bytes, which is too long (maximum %" PRIu32 "); "
                      "send less at a time, or raise limits.memory",
                      bytes, bytes_max);
    }
    if (err != PYR_ERR_CORRUPT && channel->frame_bytes == 0 &&
        channel->prefix_count >= sizeof(uint32_t) &&
        (get_le32(channel->prefix) & 0xffffff) == TLS_HELLO_PREFIX) {
        err = err_set(&error, PYR_ERR_CORRUPT, "the client speaks TLS, but this listener does not");
    }
    if (err != PYR_OK) {
        channel_reject(channel, &error);
    }
    if (err != PYR_OK || !check_login(channel, bytes)) {
        return;
    }
    ASSERT(bytes >= channel->prefix_count);
    channel->frame_bytes = (uint32_t)MIN(bytes, bytes_max);
    channel->excess_bytes = (uint32_t)bytes - channel->frame_bytes;
    bool has_quotas = channel->service && session_has_quotas(channel->service);
    channel->input = has_quotas ? INPUT_HEAD : INPUT_BUFFER;
    channel->request = (struct progress){.bytes = 0};
}

/* Return a buffer for the current frame, given that @more bytes have been read, or NULL if it must
 * wait. A frame that has its whole buffer needs no more memory, so frames cannot deadlock. */
static struct request_buffer *acquire_frame(struct channel *channel, size_t more)
{
    struct processor *processor = channel->processor;
    const struct socket_server_options *options = &processor->server->options;
    bool is_idle = channel->pending_count == 0 && !channel->first;
    bool is_announced = channel->frame_bytes > CLIENT_SMALL_FRAME_BYTES &&
                        channel->frame_filled + more < CHANNEL_HEAD_BYTES;
    size_t bytes = is_announced ? CHANNEL_HEAD_BYTES : channel->frame_bytes;

    if (!channel->frame && channel->pending_count > 0 &&
        options->is_overloaded(processor->broker)) {
        return nullptr;
    }
    channel_follow_account(channel);
    /* Smaller frames must not keep an older one waiting forever. */
    if (!connection_memory_admits(&channel->memory, bytes, is_idle,
                                  channel_waiting_bytes(channel))) {
        return nullptr;
    }
    return request_acquire(&processor->pool, bytes);
}

/* Ask the quotas for permission to read the current frame. Return false if reading must pause. */
static bool admit_frame(struct channel *channel)
{
    uint32_t bytes = channel->frame_bytes + channel->excess_bytes;

    if (is_throttled(channel)) {
        return false; /* CHN-2 */
    }
    if (!channel->protocol->admit(channel->session, channel->prefix, bytes)) {
        apply_quota(channel);
        return false;
    }
    return true;
}

/* Allocate or enlarge the buffer of the current frame, given that @more bytes have been read.
 * Return false if reading must pause. */
static bool grow_frame(struct channel *channel, size_t more)
{
    if (is_throttled(channel)) {
        return false; /* CHN-2 */
    }
    struct request_buffer *frame = acquire_frame(channel, more);
    if (!frame) {
        cancel_read(channel);
        list_push_back(&channel->processor->starved, &channel->read_link);
        return false;
    }
    connection_memory_add(&channel->memory, frame->bytes);
    memcpy(frame->data, channel->frame ? channel->frame->data : channel->prefix,
           channel->frame_filled);
    release_frame(channel, channel->frame);
    channel->frame = frame;
    channel->paused_ms = 0;
    return true;
}

/* Let the protocol make space in the full buffer of a frame that is still incomplete. */
static void shorten_frame(struct channel *channel)
{
    struct bytes_mut head = {channel->frame->data, channel->frame_filled};
    struct pyr_error error;
    size_t skip_bytes = 0;
    enum pyr_err err = channel->protocol->shorten(&head, &skip_bytes, &error);
    if (err == PYR_OK && skip_bytes > channel->excess_bytes) {
        err = err_set(&error, PYR_ERR_CORRUPT, "a batch extends past the end of the request");
    }
    if (err != PYR_OK) {
        channel_reject(channel, &error);
        return;
    }
    size_t bytes = head.count + channel->excess_bytes - skip_bytes;
    channel->frame_filled = (uint32_t)head.count;
    channel->frame->count = channel->frame_bytes =
        (uint32_t)MIN(bytes, channel->processor->server->frame_bytes_max);
    channel->excess_bytes = (uint32_t)bytes - channel->frame_bytes;
    channel->skip_bytes = (uint32_t)skip_bytes;
    channel->input = INPUT_SKIP;
}

static void deliver(struct channel *channel)
{
    struct request_buffer *buffer = channel->frame;
    const struct broker_frame frame = {.bytes = {buffer->data, buffer->count}, .handle = buffer};
    channel->frame = nullptr;
    channel->prefix_count = 0;
    channel->input = INPUT_PREFIX;
    channel->pending_count++;
    channel->pending_bytes += buffer->bytes;
    channel->processor->request_count++;
    channel->protocol->receive(channel->session, &frame);
    apply_quota(channel);
}

/* Move up to @bytes_max from the front of @input to @to, and return their number. */
static uint32_t take(struct bytes *input, uint8_t *to, uint32_t bytes_max)
{
    uint32_t count = (uint32_t)MIN(input->count, bytes_max);
    if (count > 0) {
        memcpy(to, input->data, count);
        *input = bytes_after(*input, count);
    }
    return count;
}

/* Extend the prefix from @input, and return whether it has reached @bytes. */
static bool fill_prefix(struct channel *channel, struct bytes *input, uint32_t bytes)
{
    uint32_t filled = channel->prefix_count;
    channel->prefix_count += take(input, channel->prefix + filled, bytes - filled);
    channel->frame_filled = channel->prefix_count;
    return channel->prefix_count == bytes;
}

/* Extend the frame from @input, and return whether its buffer is full. */
static bool fill_buffer(struct channel *channel, struct bytes *input)
{
    struct request_buffer *frame = channel->frame;
    uint32_t filled = channel->frame_filled;
    channel->frame_filled += take(input, frame->data + filled, frame->count - filled);
    return channel->frame_filled == frame->count;
}

static void on_buffer_full(struct channel *channel)
{
    if (channel->frame_filled < channel->frame_bytes) {
        channel->input = INPUT_BUFFER;
    } else if (channel->excess_bytes > 0) {
        shorten_frame(channel);
    } else {
        deliver(channel); /* CHN-1 */
    }
}

/* Discard up to `skip_bytes` of @input, and return whether none are left to discard. */
static bool skip_input(struct channel *channel, struct bytes *input)
{
    size_t count = MIN(input->count, channel->skip_bytes);
    *input = bytes_after(*input, count);
    channel->skip_bytes -= (uint32_t)count;
    return channel->skip_bytes == 0;
}

/* Split @input into frames and deliver them. Return the bytes that remain because reading has
 * paused or ended. */
static struct bytes consume(struct channel *channel, struct bytes input)
{
    uint32_t prefix_bytes = channel->protocol->prefix_bytes;

    while (channel->state == CHANNEL_OPEN) {
        enum channel_input need = channel->input;
        if (need == INPUT_PREFIX && fill_prefix(channel, &input, prefix_bytes)) {
            parse_prefix(channel);
        } else if (need == INPUT_HEAD && fill_prefix(channel, &input, PROTOCOL_HEAD_BYTES)) {
            channel->input = INPUT_ADMISSION;
        } else if (need == INPUT_ADMISSION && admit_frame(channel)) {
            channel->input = INPUT_BUFFER;
        } else if (need == INPUT_BUFFER && grow_frame(channel, input.count)) {
            channel->input = INPUT_BODY;
        } else if (need == INPUT_BODY && fill_buffer(channel, &input)) {
            on_buffer_full(channel);
        } else if (need == INPUT_SKIP && skip_input(channel, &input)) {
            channel->input = INPUT_BODY;
        } else {
            break; /* @input is used up, or reading must pause. */
        }
    }
    return input;
}

static void keep_leftover(struct channel *channel, struct bytes rest)
{
    channel->leftover = io_alloc_raw(io_of(channel), rest.count, alignof(max_align_t));
    if (!channel->leftover) {
        channel_disconnect(channel, "the node is out of memory");
        return;
    }
    memcpy(channel->leftover, rest.data, rest.count);
    channel->leftover_count = (uint32_t)rest.count;
    channel->processor->leftover_bytes += rest.count;
    connection_memory_add(&channel->memory, (int64_t)rest.count);
}

/* Return how many bytes to read beyond the buffer of the current frame. */
static size_t read_ahead_bytes(const struct channel *channel)
{
    if (channel->state != CHANNEL_OPEN) {
        return CHANNEL_READ_BYTES;
    }
    if (channel->input == INPUT_SKIP) {
        return MIN(channel->skip_bytes, CHANNEL_READ_BYTES);
    }
    if (channel->processor->leftover_bytes >= CHANNEL_LEFTOVER_BYTES_MAX) {
        /* Read only the next frame's size prefix, so that no unprocessed bytes have to be kept if
         * reading pauses. */
        uint32_t bytes =
            channel->input == INPUT_HEAD ? PROTOCOL_HEAD_BYTES : channel->protocol->prefix_bytes;
        return channel->input == INPUT_BODY ? 0 : bytes - channel->prefix_count;
    }
    /* Read ahead only a little after a large frame. The next frame is probably large too, and bytes
     * that are read ahead must be copied. */
    return channel->frame_bytes >= CHANNEL_READ_BYTES / 2 ? CHANNEL_READ_BYTES / 16
                                                          : CHANNEL_READ_BYTES;
}

/* Drop a client whose TLS session has failed. Its further input is discarded unread, so that it
 * can still receive the alert. */
static void on_tls_failed(struct channel *channel)
{
    struct pyr_error error;
    err_fill(&error, PYR_ERR_INVALID, "%s", tls_error(channel->stream.tls));
    channel->stream.phase = STREAM_PLAIN;
    channel->stream.is_writable = true;
    /* No queued response may be sent without encryption. Releasing one can queue another, unless
     * the channel is rejecting. A plaintext client has had no request delivered. */
    bool is_plaintext = tls_is_plaintext(channel->stream.tls);
    if (!is_plaintext) {
        channel_disconnect(channel, error.message);
    }
    dequeue(channel, channel->unsent_bytes);
    channel->first_sent = 0;
    if (is_plaintext) {
        channel_reject(channel, &error);
    }
    ASSERT(channel->state == CHANNEL_REJECTING);
    channel_schedule_flush(channel);
}

static void on_tls_established(struct channel *channel)
{
    const char *principal = tls_principal(channel->stream.tls);
    channel->stream.phase = STREAM_ENCRYPTED;
    channel->stream.is_writable = true;
    channel->request = (struct progress){.bytes = 0};
    channel_schedule_flush(channel);
    if (channel->state != CHANNEL_OPEN || !channel->service) {
        return;
    }
    /* A named listener may trust another CA, which must not be able to name nodes. */
    channel->service->is_node = !channel->rules && tls_is_node(channel->stream.tls);
    session_set_certificate(channel->service, principal);
    if (principal) {
        LOG(channel->processor->server->options.logger, LOGGER_DEBUG, "client_authenticated",
            LOGGER_STRING("address", channel->address), LOGGER_STRING("principal", principal));
    }
    refund_if_trusted(channel);
}

static void handshake_run(struct io_job *job)
{
    struct processor *processor = job->ctx;
    size_t bytes = 0;
    processor->handshake_error =
        tls_read(processor->handshake->stream.tls, &(struct iovec){nullptr, 0}, 1, &bytes);
}

static void handshake_done(struct io_job *job)
{
    struct processor *processor = job->ctx;
    struct channel *channel = processor->handshake;
    ASSERT(channel->stream.phase == STREAM_HANDSHAKE_RUNNING);
    processor->handshake = nullptr;
    if (processor->handshake_error != 0 || tls_is_established(channel->stream.tls)) {
        channel->stream.phase = STREAM_HANDSHAKE_ENDED;
        channel->stream.is_readable = true;
    } else {
        channel->stream.phase = STREAM_HANDSHAKE_WAITING;
    }
    reclaim_count(channel);
    schedule_read(channel);
    channel_schedule_flush(channel);
}

void channel_start_handshake(struct channel *channel)
{
    struct processor *processor = channel->processor;
    ASSERT(channel->stream.phase == STREAM_HANDSHAKE_WAITING && !processor->handshake);
    channel->stream.phase = STREAM_HANDSHAKE_RUNNING;
    channel->stream.is_readable = false; /* The job reads until the socket is empty. */
    tls_set_sparing(channel->stream.tls, true);
    processor->handshake = channel;
    processor->handshake_job = (struct io_job){.run = handshake_run,
                                               .done = handshake_done,
                                               .ctx = processor,
                                               .is_urgent = true};
    io_job_start(broker_loop(processor->broker), &processor->handshake_job);
}

static size_t read_once(struct channel *channel)
{
    uint8_t *ahead = channel->processor->read_buffer;
    struct request_buffer *frame =
        channel->state == CHANNEL_OPEN && channel->input == INPUT_BODY ? channel->frame : nullptr;
    size_t missing = frame ? frame->count - channel->frame_filled : 0;
    struct iovec parts[] = {{frame ? frame->data + channel->frame_filled : nullptr, missing},
                            {ahead, read_ahead_bytes(channel)}};
    size_t bytes = 0;
    reclaim_limit_buffers(channel);
    int error =
        channel_stream_read(&channel->stream, frame ? parts : parts + 1, frame ? 2 : 1, &bytes);
    socket_memory_after_read(&channel->socket, bytes);
    reclaim_count(channel);
    counter_add(&channel->processor->bytes_received, bytes);
    if (error == TLS_FAILED) {
        on_tls_failed(channel);
        return 0;
    }
    if (channel->stream.phase == STREAM_HANDSHAKE_ENDED &&
        tls_is_established(channel->stream.tls)) {
        on_tls_established(channel);
    }
    if (error != 0) {
        end_input(channel, error);
    }
    if (bytes > 0 && channel->state == CHANNEL_OPEN) {
        size_t direct = MIN(bytes, missing);
        channel->silent_ms = 0;
        channel->paused_ms = 0;
        channel->frame_filled += (uint32_t)direct;
        progress_add(&channel->request, bytes);
        struct bytes rest = consume(channel, (struct bytes){ahead, bytes - direct});
        if (rest.count > 0 && channel->state == CHANNEL_OPEN) {
            keep_leftover(channel, rest);
        }
    }
    return bytes;
}

size_t channel_read(struct channel *channel)
{
    size_t bytes = 0;
    if (channel->state == CHANNEL_OPEN && channel_is_paused(channel)) {
        const uint8_t *data = channel->leftover ? channel->leftover : channel->prefix;
        struct bytes rest =
            consume(channel, (struct bytes){data + channel->leftover_used,
                                            channel->leftover_count - channel->leftover_used});
        channel->leftover_used = channel->leftover_count - (uint32_t)rest.count;
        if (rest.count == 0) {
            free_leftover(channel);
        }
    } else if (channel->stream.is_readable) {
        ASSERT(!channel->leftover || channel->state != CHANNEL_OPEN); /* CHN-1 */
        bytes = read_once(channel);
    }
    schedule_read(channel);
    return bytes;
}

void channel_open(struct channel *channel, const struct pyr_error *refusal)
{
    struct processor *processor = channel->processor;
    ASSERT(channel->protocol->prefix_bytes <= CHANNEL_PREFIX_BYTES_MAX);
    change_state(channel, ON_OPEN);
    list_push_back(&processor->channels, &channel->link);
    connection_memory_open(&channel->memory, io_of(channel),
                           (struct bytes){(const uint8_t *)channel->address, channel->host_bytes},
                           CHANNEL_IDLE_BYTES);
    socket_memory_open(&channel->socket, io_of(channel), channel->stream.fd,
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
        apply_quota(channel);
    }
}
