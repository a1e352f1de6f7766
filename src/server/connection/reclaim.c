/* SPDX-License-Identifier: Apache-2.0 */
#include "server/connection/reclaim.h"

#include "server/connection/channel.h"

/* Connections are ordered by the bit length of their size. */
enum { MAGNITUDES = 32 };

/* What one pass over a processor's connections has found so far. */
struct reclaim {
    uint64_t quiet_bytes; /* An estimate for the whole node; see is_quiet(). */
    /* What the connections that were closed hold until they are freed. */
    uint64_t leaving_request_bytes;
    uint64_t leaving_idle_bytes;
};

static uint64_t channel_bytes(const struct channel *channel)
{
    /* Large fetch results are charged by the shard that has read them. */
    return channel->memory.idle_bytes + channel->socket_bytes +
           MAX(channel->memory.bytes, channel->unsent_bytes);
}

static bool awaits_login(const struct channel *channel)
{
    if (channel->state >= CHANNEL_CLOSED) {
        return false;
    }
    bool is_refused = !channel->session;
    bool lacks_tls = channel->stream.tls && !tls_is_established(channel->stream.tls);
    bool lacks_user = channel->service && !channel->service->user && !channel->service->is_trusted;

    return is_refused || lacks_tls || lacks_user;
}

void reclaim_count(struct channel *channel)
{
    struct processor *processor = channel->processor;
    if (channel->stream.phase == STREAM_HANDSHAKE_RUNNING) {
        return; /* The TLS session belongs to another thread. */
    }
    if (channel->stream.tls) {
        socket_memory_set_tls_bytes(&channel->socket, tls_session_bytes(channel->stream.tls));
    }
    uint64_t bytes = socket_memory_bytes(&channel->socket);
    processor->grown_bytes += bytes - MIN(channel->socket_bytes, bytes);
    channel->socket_bytes = bytes;

    processor->login_bytes -= channel->login_bytes;
    channel->login_bytes = awaits_login(channel) ? channel_bytes(channel) : 0;
    processor->login_bytes += channel->login_bytes;
}

void reclaim_limit_buffers(struct channel *channel)
{
    struct io *io = channel->memory.io;

    if (channel->stream.tls && !channel_stream_is_handshaking(&channel->stream)) {
        tls_set_sparing(channel->stream.tls, !client_memory_is_ample(io, client_usual_bytes(io)));
    }
}

/* -- Connections that have not logged in -- */

/* Return the channel with the highest product of `login_bytes` and age, or NULL. Size alone would
 * let idle connections displace a handshake that is under way. */
static struct channel *find_costliest_login(struct processor *processor)
{
    const struct list_node *end = &processor->channels.sentinel;
    struct channel *costliest = nullptr;
    uint64_t cost_max = 0;
    uint64_t age = 0; /* Counted in connections. */

    for (struct list_node *node = end->previous; node != end; node = node->previous) {
        struct channel *channel = container_of(node, struct channel, link);
        if (channel->login_bytes == 0 || channel->stream.phase == STREAM_HANDSHAKE_RUNNING) {
            continue;
        }
        age++;
        if (channel->login_bytes * age > cost_max) {
            cost_max = channel->login_bytes * age;
            costliest = channel;
        }
    }
    return costliest;
}

static void reclaim_logins(struct processor *processor)
{
    const struct socket_server_options *options = &processor->server->options;
    struct pyr_error error;

    /* Connections are spread evenly over the shards. */
    while (client_memory_exceeds_joint_share(options->io,
                                             processor->login_bytes * options->shard_count)) {
        struct channel *channel = find_costliest_login(processor);
        if (!channel) {
            return;
        }
        err_fill(&error, PYR_ERR_BUSY, CHANNEL_LOGINS_REASON);
        options->on_refusal(processor->broker, "connection", error.message);
        channel_drop(channel, &error);
        ASSERT(channel->login_bytes == 0);
    }
}

/* -- The connections of an account -- */

/* Return what the client of @channel is too slow to do, or NULL. */
static const char *stalled_action(const struct channel *channel)
{
    if (channel->first && channel->response.slow_ms > CHANNEL_PROGRESS_MS) {
        return "read its response";
    }
    return channel->frame && channel->request.slow_ms > CHANNEL_PROGRESS_MS ? "send its request"
                                                                            : nullptr;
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
        err_fill(&error, PYR_ERR_TIMEOUT,
                 "the node is short of memory and the client is too slow to %s: less than "
                 "%zu bytes in %d ms",
                 action, CHANNEL_PROGRESS_BYTES, CHANNEL_PROGRESS_MS);
    } else if (was_quiet && connection_memory_is_hoarding(memory, reclaim->quiet_bytes,
                                                          reclaim->leaving_idle_bytes)) {
        err_fill(&error, PYR_ERR_BUSY,
                 "the node is short of memory, and this user's idle and waiting connections "
                 "hold most of it; close some, or raise limits.memory");
    } else {
        return;
    }
    reclaim->quiet_bytes -= was_quiet ? MIN(memory->bytes * shard_count, reclaim->quiet_bytes) : 0;
    reclaim->leaving_idle_bytes += channel->socket.charges[SOCKET_CHARGE_TLS];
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

    processor->grown_bytes = 0;
    reclaim_logins(processor);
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

void reclaim_after_growth(struct processor *processor)
{
    const struct socket_server_options *options = &processor->server->options;
    uint64_t step_bytes = client_usual_bytes(options->io) / 2;

    /* A pass visits all connections, so it runs only once the node is about to use its headroom. */
    if (processor->grown_bytes * options->shard_count > step_bytes &&
        budget_available(options->io, ACCOUNT_NODE, MEMORY_SESSIONS) < step_bytes) {
        reclaim_memory(processor);
    } else {
        reclaim_logins(processor);
    }
}
