/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides when the forwarder may hand another record to librdkafka.
 *
 * The window is the memory that unacknowledged records may take. It grows while the target cluster
 * acknowledges records within a target time, and shrinks otherwise. A fast link is thus kept busy,
 * and on a slow one no request or transaction runs into its timeout.
 *
 * The bandwidth limit counts the bytes of the requests that librdkafka has sent, and closes the
 * window for as long as those bytes take at the allowed rate. It also limits the window to what one
 * second can send, because a whole window leaves in one burst.
 *
 * All functions are free of I/O.
 */
#pragma once

#include <stdint.h>

#include "base/limits.h"
#include "base/macros.h"

enum {
    WINDOW_BYTES_MIN = 16 * KIB,
    WINDOW_BYTES_MAX = 2 * MIB,
    /* The memory overhead of each record that is queued in librdkafka. */
    WINDOW_RECORD_BYTES = 512,
    WINDOW_RECORDS_MAX = (WINDOW_BYTES_MAX / WINDOW_RECORD_BYTES) + 1,
};

/* Set the first two fields, zero the rest, and call window_reset. */
struct window {
    uint64_t target_ns;        /* The time within which a record should be acknowledged. */
    uint64_t bytes_per_second; /* The bandwidth limit; 0 for none. */

    uint64_t bytes;      /* The current limit on the memory of unacknowledged records. */
    uint64_t used_bytes; /* The memory of the records that are not acknowledged yet. */
    /* Unacknowledged records have filled at least half of the window at some point since it was
     * last empty. */
    bool is_in_use;
    uint64_t acked_bytes; /* The total memory size of all records acknowledged so far. */
    uint64_t sent_bytes;  /* The total size of the requests sent to the target cluster so far. */
    /* The time before which nothing more may be sent, because of the bandwidth limit. */
    uint64_t reopen_ns;
};

/** Forget the records in flight, and start again with the smallest window. */
void window_reset(struct window *window);

/** Return whether another record, of any size, may be sent at @now_ns. */
bool window_is_open(const struct window *window, uint64_t now_ns);

/** Return whether a new batch may be started at @now_ns: at least a quarter of the window is free,
 * and the bandwidth limit allows sending. */
bool window_has_space(const struct window *window, uint64_t now_ns);

/** Count a record that was just sent, and takes @bytes of memory until it is acknowledged. @bytes
 * includes WINDOW_RECORD_BYTES. */
void window_add(struct window *window, uint64_t bytes);

/** Release a record of @bytes that was acknowledged after @latency_ns. The window grows or shrinks
 * according to that latency. */
void window_acknowledge(struct window *window, uint64_t bytes, uint64_t latency_ns);

/** Apply the bandwidth limit. @sent_bytes is the total size of all requests that have been sent so
 * far. */
void window_count_requests(struct window *window, uint64_t sent_bytes, uint64_t now_ns);
