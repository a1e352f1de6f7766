/* SPDX-License-Identifier: Apache-2.0 */
#include "server/reclaim.h"

#include <linux/sockios.h>
#include <sys/ioctl.h>

#include "server/channel.h"

/* Connections are ordered by the bit length of their size. */
enum { MAGNITUDES = 32 };

/* What one pass over a processor's connections has found so far. */
struct reclaim {
    uint64_t quiet_bytes; /* An estimate for the whole node; see is_quiet(). */
    /* What the connections that were closed hold until they are freed. */
    uint64_t leaving_request_bytes;
    uint64_t leaving_idle_bytes;
};

/* Input that the kernel holds is not counted, because the node would need memory to free it. */
static void measure_kernel(struct channel *channel)
{
    int bytes = 0;
    bool may_have_output = channel->kernel_bytes > 0 || channel->unwritten_ms <= CHANNEL_TICK_MS;
    bool is_measured = channel->state < CHANNEL_CLOSED && may_have_output &&
                       budget_limit(channel->memory.io) <= CHANNEL_SMALL_NODE_BYTES &&
                       ioctl(channel->stream.fd, SIOCOUTQNSD, &bytes) == 0;

    channel->kernel_bytes = is_measured ? (uint32_t)bytes : 0;
}

void reclaim_count_buffers(struct channel *channel)
{
    struct io *io = channel->memory.io;
    uint32_t bytes = channel->kernel_bytes;

    /* During a handshake, the session may belong to another thread. */
    if (channel->stream.tls && !channel->stream.is_handshaking && channel->state < CHANNEL_CLOSED) {
        bytes += (uint32_t)tls_buffered_bytes(channel->stream.tls);
    }
    int64_t change = (int64_t)bytes - channel->hidden_bytes;

    if (change != 0) {
        budget_count_external(io, MEMORY_EXTERNAL_LIBRARIES, change);
        connection_memory_add(&channel->memory, change);
        channel->hidden_bytes = bytes;
    }
}

void reclaim_limit_buffers(struct channel *channel)
{
    struct io *io = channel->memory.io;

    if (channel->stream.tls && !channel->stream.is_handshaking) {
        tls_set_sparing(channel->stream.tls, !client_memory_is_ample(io, client_usual_bytes(io)));
    }
}

void reclaim_measure(struct channel *channel)
{
    measure_kernel(channel);
    reclaim_count_buffers(channel);
}

static uint64_t channel_bytes(const struct channel *channel)
{
    /* Large fetch results are charged by the shard that has read them. */
    return channel->memory.idle_bytes + MAX(channel->memory.bytes, channel->unsent_bytes);
}

/* Return what the client of @channel is too slow to do, or NULL. */
static const char *stalled_action(const struct channel *channel)
{
    if (channel->first && channel->response.slow_ms > CHANNEL_PROGRESS_MS) {
        return "read its response";
    }
    return channel->frame && channel->request.slow_ms > CHANNEL_PROGRESS_MS ? "send its request"
                                                                            : NULL;
}

/* Return whether nothing is under way that would free the memory of @channel. A small transfer does
 * not count, because a client can begin any number of them. */
static bool is_quiet(const struct channel *channel)
{
    bool is_receiving = channel->frame && channel->frame->count > CLIENT_SMALL_FRAME_BYTES;
    bool is_sending = channel->unsent_bytes > CLIENT_SMALL_FRAME_BYTES;

    return !is_receiving && !is_sending &&
           !(channel->service && session_is_writing(channel->service));
}

static void reclaim_from(struct channel *channel, struct reclaim *reclaim)
{
    struct connection_memory *memory = &channel->memory;
    uint64_t shard_count = channel->processor->server->options.shard_count;
    struct pyr_error error;

    if (connection_memory_shortage(memory, channel_waiting_bytes(channel)) <=
        reclaim->leaving_request_bytes + reclaim->leaving_idle_bytes) {
        return;
    }
    if (channel->protocol->give_way) {
        channel->protocol->give_way(channel->session);
    }
    if (channel->state != CHANNEL_OPEN) {
        return;
    }
    const char *action = stalled_action(channel);
    bool was_quiet = is_quiet(channel);
    if (action) {
        (void)err_set(&error, PYR_ERR_TIMEOUT,
                      "the node is short of memory and the client is too slow to %s: less than "
                      "%zu bytes in %d ms",
                      action, CHANNEL_PROGRESS_BYTES, CHANNEL_PROGRESS_MS);
    } else if (was_quiet && connection_memory_is_hoarding(memory, reclaim->quiet_bytes,
                                                          reclaim->leaving_idle_bytes)) {
        (void)err_set(&error, PYR_ERR_BUSY,
                      "the node is short of memory, and this user's idle and waiting connections "
                      "hold most of it; close some, or raise limits.memory");
    } else {
        return;
    }
    reclaim->quiet_bytes -= was_quiet ? MIN(memory->bytes * shard_count, reclaim->quiet_bytes) : 0;
    channel_drop(channel, &error);
    reclaim->leaving_request_bytes += memory->bytes;
    reclaim->leaving_idle_bytes += memory->idle_bytes;
    connection_memory_settle(memory);
}

static void reclaim_magnitude(struct processor *processor, int magnitude, struct reclaim *reclaim)
{
    LIST_FOREACH (node, &processor->channels) {
        struct channel *channel = container_of(node, struct channel, link);
        if (channel->magnitude == magnitude && channel->state == CHANNEL_OPEN) {
            reclaim_from(channel, reclaim);
        }
    }
}

void reclaim_memory(struct processor *processor)
{
    const struct socket_server_options *options = &processor->server->options;
    struct reclaim reclaim = {0};
    uint64_t present = 0;

    if (client_memory_is_ample(options->io, processor->server->frame_bytes_max +
                                                client_usual_bytes(options->io))) {
        return;
    }
    LIST_FOREACH (node, &processor->channels) {
        struct channel *channel = container_of(node, struct channel, link);
        uint32_t bytes = (uint32_t)MIN(channel_bytes(channel), UINT32_MAX);
        channel->magnitude = (uint8_t)(MAGNITUDES - __builtin_clz(bytes));
        present |= UINT64_C(1) << channel->magnitude;
        if (channel->state == CHANNEL_OPEN && is_quiet(channel)) {
            /* Connections are spread evenly over the shards. */
            reclaim.quiet_bytes += channel->memory.bytes * options->shard_count;
        }
    }
    for (int magnitude = MAGNITUDES; magnitude > 0; magnitude--) {
        if ((present >> magnitude & 1) != 0) {
            reclaim_magnitude(processor, magnitude, &reclaim);
        }
    }
}
