/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The text of logical types: dates and times in RFC 3339, exact decimals, and UUIDs.
 */
#pragma once

#include "schema/codec/layout.h"

enum { DECIMAL_BYTES_MAX = 64, DECIMAL_DIGITS_MAX = 150, SECOND_DIGITS_MAX = 9, UUID_BYTES = 16 };

/* A time since 1970, or since midnight. */
struct instant {
    int64_t seconds;
    uint32_t nanoseconds;
};

/* A number in two's complement, most significant byte first, that is divided by 10^scale. */
struct decimal {
    uint8_t data[DECIMAL_BYTES_MAX];
    size_t count;
    uint32_t scale;
};

/** Return whether @logical is a date, a time of day or a timestamp. */
static inline bool logical_is_time(enum layout_logical logical)
{
    return logical >= LOGICAL_DATE && logical <= LOGICAL_LOCAL_TIMESTAMP;
}

/** Return 10 to the power of @exponent, which is at most 18. */
int64_t logical_power_of_ten(uint32_t exponent);

/** Return the time that the Avro number @value of @type stands for. */
struct instant logical_instant_of(const struct layout_type *type, int64_t value);

/** Return whether @seconds is within the years 0 to 9999, or within the day for LOGICAL_TIME. */
bool logical_is_in_range(enum layout_logical logical, int64_t seconds);

/** Append @instant as a JSON string, with @digits after the seconds. Return false instead unless
 * logical_is_in_range. */
bool logical_put_time(struct outbuf *out,
                      enum layout_logical logical,
                      struct instant instant,
                      uint32_t digits);

/** Reverse logical_put_time. A timestamp may have any offset from UTC. */
bool logical_parse_time(struct bytes text,
                        enum layout_logical logical,
                        struct instant *ret_instant);

/** Parse a date, or a date with a time, as ISO 8601 and SQLite write them. The seconds and the
 * offset from UTC may be missing; without an offset, the time is in UTC. */
bool logical_parse_iso_time(struct bytes text, struct instant *ret_instant);

/** Append the date of @seconds, or nothing if it is outside the years 0 to 9999. */
void logical_format_date(struct strbuf *text, int64_t seconds);

/** Append @unscaled / 10^@scale as a JSON number. @unscaled has at most DECIMAL_BYTES_MAX. */
void logical_put_decimal(struct outbuf *out, struct bytes unscaled, int32_t scale);

/** Parse the number @text into as few bytes as possible. With a negative @scale, keep the scale
 * that it has. Return false if that would lose a digit, or need more than @precision of them. */
bool logical_parse_decimal(struct bytes text,
                           int32_t scale,
                           uint32_t precision,
                           struct decimal *ret_decimal);

/** Append the UUID_BYTES at @uuid in the usual form, without quotes. */
void logical_put_uuid(struct strbuf *text, const uint8_t *uuid);

/** Reverse logical_put_uuid. */
bool logical_parse_uuid(struct bytes text, uint8_t *ret_uuid);
