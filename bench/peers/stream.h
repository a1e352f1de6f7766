/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Shared interface of the benchmark clients for other streaming systems.
 *
 * One thread drives all connections, and each client does the minimum that its protocol allows, to
 * leave the CPU to the server. Records are numbered consecutively per connection.
 *
 * Threads: one.
 */
#pragma once

#include "base/bytes.h"
#include "common/bench.h"

enum {
    STREAM_VALUE_BYTES = 100,
    STREAM_RECORD_BYTES = 256, /* Upper bound for a record with its protocol framing. */
    STREAM_WINDOW_MAX = 8192,  /* Maximum records in flight per connection. */
};

/* One connection. */
struct stream_link {
    int fd;
    uint32_t number;
    uint64_t sent; /* Records sent. */
    uint64_t acked;
    size_t received_bytes; /* Bytes in the receive buffer. */
    size_t used;           /* Bytes of it already consumed. */
    uint8_t *responses;
    uint8_t *out;
};

/* The protocol operations of one system. */
struct stream_peer {
    const char *name;
    /** Perform the handshake on a new connection. */
    void (*handshake)(struct stream_link *link);
    /** Create the stream; NULL if the first append creates it. */
    void (*create)(struct stream_link *link);
    /** Prepare the connection for appends; may be NULL. */
    void (*declare)(struct stream_link *link);
    /** Encode @count records, numbered from @first, into @out, which has STREAM_RECORD_BYTES for
     * each. Return the byte count. */
    size_t (*put)(struct stream_link *link, uint8_t *out, uint64_t first, uint32_t count);
    /** Parse one response at the start of @responses and return its size, or 0 if it is incomplete.
     * Store the number of newly acknowledged records in *@ret_acked. */
    size_t (*parse_response)(struct stream_link *link, struct bytes responses, uint32_t *ret_acked);
    /** Read the first @count records, touching each, and return the total size of the values. */
    uint64_t (*read)(struct stream_link *link, uint64_t count);
};

extern const struct stream_peer stream_redis;
extern const struct stream_peer stream_nats;
extern const struct stream_peer stream_rabbit;

/** Send @bytes of @data. */
void stream_send(const struct stream_link *link, const void *data, size_t bytes);

/** Send a formatted text. */
void stream_send_text(const struct stream_link *link, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/** Wait for more data and return all unconsumed bytes. The result is valid until the next call. */
struct bytes stream_receive(struct stream_link *link);

/** Wait until at least @bytes are unconsumed, and return all unconsumed bytes. */
struct bytes stream_need(struct stream_link *link, size_t bytes);

/** Wait for a line, consume it, and return it without its "\r\n". */
struct bytes stream_line(struct stream_link *link);

/** Parse the decimal number at the start of @text. */
uint64_t stream_number(struct bytes text);

/** Write the record value and "\r\n" to @at, and return the end of the output. */
uint8_t *stream_put_line(uint8_t *at);

/** Return the value that every record has. */
const uint8_t *stream_value(void);
