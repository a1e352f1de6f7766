/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A string builder over a fixed, caller-owned buffer.
 *
 * Output that does not fit is truncated and later appends are ignored, so the result is always a
 * prefix of the full string.
 *
 * Invariants:
 *   TXT-1  No call writes outside the buffer, and the string is always NUL-terminated.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

struct strbuf {
    char *data;        /* NUL-terminated. */
    size_t count;      /* Length, excluding the NUL. */
    size_t capacity;   /* Buffer size, including the NUL; at least 1. */
    bool is_truncated; /* The output was truncated. */
};

/** Return an empty builder over the @capacity bytes at @data, which must outlive it. */
struct strbuf strbuf_of(char *data, size_t capacity);

/** Make @text empty again. */
void strbuf_clear(struct strbuf *text);

/** Append the string @more. */
void strbuf_put(struct strbuf *text, const char *more);

/** Append the bytes @more unchanged. */
void strbuf_put_bytes(struct strbuf *text, struct bytes more);

/** Append printf-formatted text. */
void strbuf_format(struct strbuf *text, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/** Append @value with its control characters and invalid UTF-8 as \xNN, so that it cannot send
 * commands to a terminal. */
void strbuf_put_printable(struct strbuf *text, struct bytes value);

/** Return whether the nonempty UTF-8 text @rest starts with a control character (C0, DEL or C1). */
bool strbuf_is_control(struct bytes rest);

/** Return the length of the first UTF-8 character of the nonempty @bytes, or 0 if it is invalid,
 * overlong or a surrogate. */
size_t strbuf_utf8_bytes(struct bytes bytes);

/** Return whether @bytes is valid UTF-8. */
bool strbuf_is_utf8(struct bytes bytes);

/** Add @count with thousands separators: "1,234,567". */
void strbuf_put_count(struct strbuf *text, uint64_t count);

/* Returned by value, so that plural(...).text can be a printf argument. */
struct plural {
    char text[64];
};

/** Return @count followed by the regular English @noun: "1 replica", "1,024 batches". */
struct plural plural(uint64_t count, const char *noun);
