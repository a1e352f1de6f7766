/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Counts all that OpenSSL allocates in this process. Only a program that owns its process may turn
 * this on, so the client library never does.
 *
 * No allocation is refused, because OpenSSL would fail whichever connection asked last. The owner
 * of a session reads its size (tls_session_bytes), and closes the connections that hold too much.
 *
 * Threads: any, except where noted.
 */
#pragma once

#include <stdint.h>

/** Add @bytes, which may be negative, to OpenSSL's memory. This must not call OpenSSL. */
typedef void tls_memory_fn(void *ctx, int64_t bytes);

/** Report all changes to @on_change, which may be NULL, from now on. Return false if OpenSSL has
 * allocated memory already. No other thread may be using OpenSSL. */
bool tls_memory_watch(tls_memory_fn *on_change, void *ctx);

/** Stop reporting changes. No other thread may be using OpenSSL. */
void tls_memory_unwatch(void);

/** Begin to add up this thread's changes, instead of reporting each. Calls must not be nested. */
void tls_memory_begin(void);

/** Report and return the sum of this thread's changes since tls_memory_begin. */
int64_t tls_memory_end(void);
