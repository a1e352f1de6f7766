/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The TLS handshake of a client connection, and its outcome.
 */
#include "node/service/access_ops.h"
#include "server/connection/channel_internal.h"
#include "server/connection/reclaim.h"

void channel_refund_if_trusted(struct channel *channel)
{
    if (channel->stream.phase == STREAM_ENCRYPTED &&
        (channel_is_logged_in(channel) || channel->service->is_node)) {
        channel->stream.phase = STREAM_TRUSTED;
        tls_refund(channel->stream.tls);
    }
}

void channel_on_tls_failed(struct channel *channel)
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
    channel_dequeue(channel, channel->unsent_bytes);
    channel->first_sent = 0;
    if (is_plaintext) {
        channel_reject(channel, &error);
    }
    ASSERT(channel->state == CHANNEL_REJECTING);
    channel_schedule_flush(channel);
}

void channel_on_tls_established(struct channel *channel)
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
    channel_refund_if_trusted(channel);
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
    channel_schedule_read(channel);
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
