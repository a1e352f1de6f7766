/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The periodic check of a client connection: its timeouts, and its keepalives.
 */
#include <inttypes.h>

#include "server/connection/channel.h"
#include "server/connection/channel_internal.h"
#include "server/connection/reclaim.h"

/* Advance @progress by one tick. Fail if the client takes more than @deadline_ms to do @action. */
static enum pyr_err progress_tick(struct progress *progress,
                                  const char *action,
                                  uint32_t deadline_ms,
                                  struct pyr_error *reterr)
{
    progress->age_ms += CHANNEL_TICK_MS;
    progress->slow_ms += CHANNEL_TICK_MS;
    if (progress->age_ms > deadline_ms) {
        return err_set(reterr, PYR_ERR_TIMEOUT, "the client did not %s within %" PRIu32 " ms",
                       action, deadline_ms);
    }
    return PYR_OK;
}

static enum pyr_err tick_input(struct channel *channel, struct pyr_error *reterr)
{
    bool is_handshaking = channel_stream_is_handshaking(&channel->stream);
    bool is_paused = channel_is_paused(channel) || channel->stream.is_readable ||
                     channel->stream.phase == STREAM_HANDSHAKE_RUNNING;
    bool awaits_client = !is_paused && channel->pending_count == 0;

    channel->paused_ms = is_paused ? channel->paused_ms + CHANNEL_TICK_MS : 0;
    channel->silent_ms =
        awaits_client && !is_handshaking ? channel->silent_ms + CHANNEL_TICK_MS : 0;
    if (channel->silent_ms > channel->protocol->idle_ms) {
        return err_set(reterr, PYR_ERR_TIMEOUT,
                       "idle timeout: nothing was received for %" PRIu32 " ms",
                       channel->protocol->idle_ms);
    }
    if (is_handshaking && !is_paused) {
        return progress_tick(&channel->request, "complete the TLS handshake", CHANNEL_HANDSHAKE_MS,
                             reterr);
    }
    if (!channel_is_logged_in(channel)) {
        channel->login_ms += awaits_client ? CHANNEL_TICK_MS : 0;
        if (channel->service->user || channel->login_ms > CHANNEL_LOGIN_MS) {
            return err_set(reterr, PYR_ERR_UNAUTHENTICATED,
                           channel->service->user ? "the user's credential was deleted or changed"
                                                  : "the client did not log in in time");
        }
    }
    if (is_paused || channel->prefix_count == 0) {
        return PYR_OK;
    }
    return progress_tick(&channel->request, "send its request", CHANNEL_FRAME_MS, reterr);
}

static enum pyr_err tick_output(struct channel *channel, struct pyr_error *reterr)
{
    uint32_t idle_ms = channel->protocol->idle_ms;
    channel->unwritten_ms += CHANNEL_TICK_MS;
    if (!channel->first || channel->stream.is_writable ||
        channel_stream_is_handshaking(&channel->stream)) {
        return PYR_OK;
    }
    if (channel->unwritten_ms > idle_ms) {
        return err_set(reterr, PYR_ERR_TIMEOUT,
                       "write timeout: the client has read nothing for %" PRIu32 " ms", idle_ms);
    }
    /* A Kafka consumer may leave a response unread while its application is busy. */
    return progress_tick(&channel->response, "read its response", MAX(idle_ms, CHANNEL_FRAME_MS),
                         reterr);
}

static void release_nothing(struct response *)
{
}

void channel_tick(struct channel *channel)
{
    const struct protocol *protocol = channel->protocol;
    struct pyr_error error;
    if (channel->state == CHANNEL_OPEN) {
        channel_follow_account(channel);
    }
    socket_memory_tick(&channel->socket);
    reclaim_count(channel);
    connection_memory_settle(&channel->memory);
    if (channel->state != CHANNEL_OPEN) {
        channel->ending_ms -= channel->ending_ms > 0 ? CHANNEL_TICK_MS : 0;
        channel_schedule_flush(channel);
    } else if (tick_output(channel, &error) != PYR_OK) {
        channel_disconnect(channel, error.message);
        /* Close at once, because the client is not reading its responses. */
        channel->ending_ms = 0;
    } else if (tick_input(channel, &error) != PYR_OK) {
        channel_reject(channel, &error);
    } else if (channel->stream.has_hung_up && channel->paused_ms > CHANNEL_HUNG_UP_MS) {
        channel_finish(channel, 0, "closed by the other end while reading was paused");
    } else if (protocol->keepalive.count > 0 && !channel->first &&
               channel->unwritten_ms >= protocol->idle_ms / TRANSPORT_HEARTBEATS) {
        channel->keepalive = (struct response){.pieces = &protocol->keepalive,
                                               .piece_count = 1,
                                               .bytes = protocol->keepalive.count,
                                               .release = release_nothing};
        channel_send(channel, &channel->keepalive);
    }
}
