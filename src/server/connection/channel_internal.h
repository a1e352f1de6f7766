/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the files of a client connection share.
 */
#pragma once

#include "server/connection/channel.h"

/** Return the I/O interface of the node. */
static inline struct io *channel_io(const struct channel *channel)
{
    return channel->processor->server->options.io;
}

/** Add to a counter that only this thread writes. */
static inline void channel_counter_add(_Atomic uint64_t *counter, uint64_t count)
{
    atomic_store_explicit(counter, atomic_load_explicit(counter, memory_order_relaxed) + count,
                          memory_order_relaxed);
}

/** Record that the client has transferred @bytes. */
static inline void progress_add(struct progress *progress, size_t bytes)
{
    progress->bytes += bytes;
    if (progress->bytes >= CHANNEL_PROGRESS_BYTES) {
        *progress = (struct progress){.age_ms = progress->age_ms};
    }
}

/** Return whether @channel must not read before its current frame is admitted or gets a buffer. */
static inline bool channel_is_paused(const struct channel *channel)
{
    return channel->input == INPUT_ADMISSION || channel->input == INPUT_BUFFER;
}

/* -- channel.c -- */

/** Charge the memory of @channel and of its socket to the account of its current user. */
void channel_follow_account(struct channel *channel);

/** Have the event loop call channel_flush() for @channel. */
void channel_schedule_flush(struct channel *channel);

/** Return whether the client has logged in, or needs no login. */
bool channel_is_logged_in(const struct channel *channel);

/** Log @reason, and stop delivering the requests of the channel @connection. It closes soon. */
void channel_disconnect(void *connection, const char *reason);

/** Queue @response on the channel @connection, which takes ownership of it. */
void channel_send(void *connection, struct response *response);

/** Free the request @buffer of @channel. Does nothing if @buffer is NULL. */
void channel_release_frame(struct channel *channel, struct request_buffer *buffer);

/** Return whether @channel must stop reading new requests, because it has reached its limit on
 * unfinished requests or on unsent responses, or a quota. */
bool channel_is_throttled(const struct channel *channel);

/** Have the event loop read @channel, if that is possible and allowed. */
void channel_schedule_read(struct channel *channel);

/** Take @channel out of the queue in which it waits to read, if any. */
void channel_cancel_read(struct channel *channel);

/** Pause reading for as long as the client is over a quota. */
void channel_apply_quota(struct channel *channel);

/** Handle the errno value @error of a read, after which no more input arrives. */
void channel_end_input(struct channel *channel, int error);

/* -- channel_input.c, channel_output.c and channel_tls.c -- */

/** Free the input of @channel that has not been delivered. */
void channel_drop_input(struct channel *channel);

/** Write as many queued responses as the socket takes. Return 0 or an errno value. */
int channel_write(struct channel *channel);

/** Remove @bytes from the front of the queue, and release the responses that are complete. */
void channel_dequeue(struct channel *channel, size_t bytes);

/** Stop counting @channel against its address once the client has logged in. A node is exempt at
 * once, or wrong passwords over HTTP would count against the node's address. */
void channel_refund_if_trusted(struct channel *channel);

/** Drop a client whose TLS session has failed. Its further input is discarded unread, so that it
 * can still receive the alert. */
void channel_on_tls_failed(struct channel *channel);

/** Give the session the client's certificate, and start to send the queued responses. */
void channel_on_tls_established(struct channel *channel);
