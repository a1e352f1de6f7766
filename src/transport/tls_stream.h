/* SPDX-License-Identifier: Apache-2.0 */
/*
 * TLS as a filter over a stream of either backend. stream.c diverts a stream's reads and writes
 * here, and the filter intercepts the backend's callbacks.
 *
 * Reading performs the handshake, and a write waits until that is complete. The filter never runs
 * a callback on the caller's thread: if it needs no I/O, it asks the backend for an empty
 * completion.
 *
 * Anyone can make a node perform the accepting side of a handshake, and a step can take many
 * milliseconds. So the pollers, which carry heartbeats, leave those steps to the owner.
 *
 * Threads: a lock keeps the reading and the writing thread from using OpenSSL at the same time. It
 * may be taken under a connection's lock, and no callback runs while it is held.
 */
#pragma once

#include "security/tls_session.h"
#include "transport/stream.h"

/** Add TLS to the newly opened @stream. The fields of @options that move ciphertext are not used.
 * Return false if out of memory. stream_end removes the filter. If the stream was accepted,
 * @on_handshake_due gets the stream's context whenever the owner must call tls_stream_continue. */
[[nodiscard]] bool tls_stream_open(struct stream *stream,
                                   struct io *io,
                                   struct tls_context *context,
                                   struct tls_session_options options,
                                   void (*on_handshake_due)(void *ctx));

/** Perform the step of the handshake that is due on @stream, if any. @stream may be closed. */
void tls_stream_continue(struct stream *stream);

/** Return the session of @stream, or NULL if it has no TLS. */
const struct tls_session *tls_stream_session(const struct stream *stream);

/** Implement stream_read. */
void tls_stream_read(struct tls_stream *tls, const struct bytes_mut *spans, uint32_t span_count);

/** Implement stream_write. */
void tls_stream_write(struct tls_stream *tls, const struct bytes *spans, uint32_t span_count);

/** Implement stream_write_now. */
int tls_stream_write_now(struct tls_stream *tls,
                         const struct bytes *spans,
                         uint32_t span_count,
                         size_t *ret_count);

/** Fail a write that waits for the handshake, now or later, because the stream is closed. */
void tls_stream_close(struct tls_stream *tls);

/** Remove and free the filter. No operation may be pending. */
void tls_stream_end(struct tls_stream *tls);
