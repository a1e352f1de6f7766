/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The input of a client connection: reading it, and splitting it into frames.
 */
#include <inttypes.h>
#include <string.h>

#include "base/endian.h"
#include "node/service/access_ops.h"
#include "server/connection/channel_internal.h"
#include "server/connection/reclaim.h"

static void free_leftover(struct channel *channel)
{
    io_free(channel_io(channel), channel->leftover);
    channel->processor->leftover_bytes -= channel->leftover_count;
    connection_memory_add(&channel->memory, -(int64_t)channel->leftover_count);
    channel->leftover = nullptr;
    channel->leftover_count = 0;
    channel->leftover_used = 0;
}

void channel_drop_input(struct channel *channel)
{
    free_leftover(channel);
    channel_release_frame(channel, channel->frame);
    channel->frame = nullptr;
}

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

    if (channel_is_throttled(channel)) {
        return false; /* CHN-2 */
    }
    if (!channel->protocol->admit(channel->session, channel->prefix, bytes)) {
        channel_apply_quota(channel);
        return false;
    }
    return true;
}

/* Allocate or enlarge the buffer of the current frame, given that @more bytes have been read.
 * Return false if reading must pause. */
static bool grow_frame(struct channel *channel, size_t more)
{
    if (channel_is_throttled(channel)) {
        return false; /* CHN-2 */
    }
    struct request_buffer *frame = acquire_frame(channel, more);
    if (!frame) {
        channel_cancel_read(channel);
        list_push_back(&channel->processor->starved, &channel->read_link);
        return false;
    }
    connection_memory_add(&channel->memory, frame->bytes);
    memcpy(frame->data, channel->frame ? channel->frame->data : channel->prefix,
           channel->frame_filled);
    channel_release_frame(channel, channel->frame);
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
    channel_apply_quota(channel);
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
        } else if ((need == INPUT_BUFFER && grow_frame(channel, input.count)) ||
                   (need == INPUT_SKIP && skip_input(channel, &input))) {
            channel->input = INPUT_BODY;
        } else if (need == INPUT_BODY && fill_buffer(channel, &input)) {
            on_buffer_full(channel);
        } else {
            break; /* @input is used up, or reading must pause. */
        }
    }
    return input;
}

static void keep_leftover(struct channel *channel, struct bytes rest)
{
    channel->leftover = io_alloc_raw(channel_io(channel), rest.count, alignof(max_align_t));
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
    channel_counter_add(&channel->processor->bytes_received, bytes);
    if (error == TLS_FAILED) {
        channel_on_tls_failed(channel);
        return 0;
    }
    if (channel->stream.phase == STREAM_HANDSHAKE_ENDED &&
        tls_is_established(channel->stream.tls)) {
        channel_on_tls_established(channel);
    }
    if (error != 0) {
        channel_end_input(channel, error);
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
    channel_schedule_read(channel);
    return bytes;
}
