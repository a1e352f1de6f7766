/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A buffer that grows up to a limit, and the JSON scalars that decoders write into it.
 *
 * A write that does not fit sets `has_failed`, so a caller writes everything and checks once.
 */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

struct io;

/* Set `io` and `bytes_max`, and zero the rest. */
struct outbuf {
    struct io *io;
    size_t bytes_max;
    uint8_t *data;
    size_t count;
    size_t capacity;
    bool has_failed;
    /* If set, it is asked before @bytes are allocated. */
    bool (*admit)(void *ctx, size_t bytes);
    void *ctx;
};

/** Free the memory of @out, which can then be used again. */
void outbuf_free(struct outbuf *out);

/** Make space for @count more bytes. Return false, and set `has_failed`, if that is impossible. */
bool outbuf_grow(struct outbuf *out, size_t count);

/** Return the contents of @out. They are valid until the next write, and never null. */
static inline struct bytes outbuf_bytes(const struct outbuf *out)
{
    return (struct bytes){out->data ? out->data : (const uint8_t *)"", out->count};
}

/** Make @out empty, but keep its memory. */
static inline void outbuf_clear(struct outbuf *out)
{
    out->count = 0;
    out->has_failed = false;
}

/** Append @more. */
static inline void outbuf_put(struct outbuf *out, struct bytes more)
{
    if (more.count > 0 &&
        (more.count <= out->capacity - out->count || outbuf_grow(out, more.count))) {
        memcpy(out->data + out->count, more.data, more.count);
        out->count += more.count;
    }
}

/** Append @byte. */
static inline void outbuf_put_byte(struct outbuf *out, uint8_t byte)
{
    if (out->count < out->capacity || outbuf_grow(out, 1)) {
        out->data[out->count++] = byte;
    }
}

/** Append @text without its NUL. */
static inline void outbuf_put_text(struct outbuf *out, const char *text)
{
    outbuf_put(out, bytes_of_text(text));
}

/** Append printf-formatted text of at most 255 bytes. */
void outbuf_format(struct outbuf *out, const char *format, ...) ERR_PRINTF(2, 3);

/** Insert @more before the byte at @position. */
void outbuf_insert(struct outbuf *out, size_t position, struct bytes more);

/** Append @value as the zigzag varint of Avro and Kafka. */
void outbuf_put_varint(struct outbuf *out, int64_t value);

/** Append the @count low bytes of @value, least significant first. */
void outbuf_put_fixed(struct outbuf *out, uint64_t value, size_t count);

/** Append @value in decimal, with at least @digits_min digits, of which there are at most 20. */
void outbuf_put_digits(struct outbuf *out, uint64_t value, size_t digits_min);

/** Append @value in decimal. */
void outbuf_put_int(struct outbuf *out, int64_t value);

/** Append a short JSON number that reads back as @value, or as the same float if @is_float. It has
 * a point or an exponent. NaN and the infinities become strings. */
void outbuf_put_real(struct outbuf *out, double value, bool is_float);

/** Append @value as a JSON string. Invalid UTF-8 becomes U+FFFD. */
void outbuf_put_string(struct outbuf *out, struct bytes value);

/** Append @value as a JSON string in base64. */
void outbuf_put_base64(struct outbuf *out, struct bytes value);

/** Append the bytes that the base64 @text stands for. Return false if it is invalid. */
bool outbuf_decode_base64(struct outbuf *out, struct bytes text);
