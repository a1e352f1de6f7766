/* SPDX-License-Identifier: Apache-2.0 */
#include "schema/codec/logical.h"

#include <ctype.h>
#include <stdckdint.h>

#include "base/assert.h"

enum {
    DAY_SECONDS = 86400,
    ERA_DAYS = 146097,   /* The calendar repeats after 400 years. */
    EPOCH_DAYS = 865565, /* From the first of March of the year -400 to 1970. */
};

#define FIRST_SECOND INT64_C(-62167219200) /* 0000-01-01 */
#define LAST_SECOND  INT64_C(253402300799) /* 9999-12-31 */

struct date {
    int64_t year;
    int64_t month;
    int64_t day;
};

int64_t logical_power_of_ten(uint32_t exponent)
{
    int64_t power = 1;

    while (exponent-- > 0) {
        power *= 10;
    }
    return power;
}

/* -- Times. Years start in March here, so that the leap day comes last. -- */

static struct date date_of(int64_t days)
{
    int64_t era = (days + EPOCH_DAYS) / ERA_DAYS;
    int64_t in_era = (days + EPOCH_DAYS) % ERA_DAYS;
    int64_t year = (in_era - (in_era / 1460) + (in_era / 36524) - (in_era / (ERA_DAYS - 1))) / 365;
    int64_t in_year = in_era - ((365 * year) + (year / 4) - (year / 100));
    int64_t month = ((5 * in_year) + 2) / 153;

    return (struct date){year + (400 * (era - 1)) + (month >= 10), ((month + 2) % 12) + 1,
                         in_year - (((153 * month) + 2) / 5) + 1};
}

static int64_t days_of(struct date date)
{
    int64_t year = date.year + 400 - (date.month <= 2);
    int64_t in_year = (((153 * ((date.month + 9) % 12)) + 2) / 5) + date.day - 1;

    return (365 * year) + (year / 4) - (year / 100) + (year / 400) + in_year - EPOCH_DAYS;
}

static void put_three_parts(struct outbuf *out, const int64_t *parts, size_t digits, uint8_t mark)
{
    outbuf_put_digits(out, (uint64_t)parts[0], digits);
    for (size_t index = 1; index < 3; index++) {
        outbuf_put_byte(out, mark);
        outbuf_put_digits(out, (uint64_t)parts[index], 2);
    }
}

struct instant logical_instant_of(const struct layout_type *type, int64_t value)
{
    ASSERT(type->scale <= SECOND_DIGITS_MAX); /* REG-4 */

    int64_t per_second = logical_power_of_ten(type->scale);
    int64_t fraction = ((value % per_second) + per_second) % per_second;
    struct instant instant = {
        (value / per_second) - (value % per_second < 0),
        (uint32_t)(fraction * logical_power_of_ten(SECOND_DIGITS_MAX - type->scale))};

    if (type->logical == LOGICAL_DATE && ckd_mul(&instant.seconds, value, DAY_SECONDS)) {
        instant.seconds = INT64_MAX;
    }
    return instant;
}

bool logical_is_in_range(enum layout_logical logical, int64_t seconds)
{
    if (logical == LOGICAL_TIME) {
        return seconds >= 0 && seconds < DAY_SECONDS;
    }
    return seconds >= FIRST_SECOND && seconds <= LAST_SECOND;
}

bool logical_put_time(struct outbuf *out,
                      enum layout_logical logical,
                      struct instant instant,
                      uint32_t digits)
{
    bool has_date = logical != LOGICAL_TIME;

    if (!logical_is_in_range(logical, instant.seconds)) {
        return false;
    }
    int64_t second = (instant.seconds - FIRST_SECOND) % DAY_SECONDS;
    outbuf_put_byte(out, '"');
    if (has_date) {
        const struct date date = date_of((instant.seconds - second) / DAY_SECONDS);
        put_three_parts(out, (const int64_t[]){date.year, date.month, date.day}, 4, '-');
        outbuf_put_text(out, logical == LOGICAL_DATE ? "" : "T");
    }
    if (logical != LOGICAL_DATE) {
        put_three_parts(out, (const int64_t[]){second / 3600, second / 60 % 60, second % 60}, 2,
                        ':');
    }
    if (logical != LOGICAL_DATE && digits > 0) {
        int64_t unit = logical_power_of_ten(SECOND_DIGITS_MAX - digits);
        outbuf_put_byte(out, '.');
        outbuf_put_digits(out, instant.nanoseconds / (uint64_t)unit, digits);
    }
    outbuf_put_text(out, logical == LOGICAL_TIMESTAMP ? "Z\"" : "\"");
    return true;
}

struct scanner {
    struct bytes rest;
    bool has_failed;
};

static bool scan_mark(struct scanner *scanner, const char *marks)
{
    bool is_found =
        scanner->rest.count > 0 && scanner->rest.data[0] && strchr(marks, scanner->rest.data[0]);

    scanner->rest = is_found ? bytes_after(scanner->rest, 1) : scanner->rest;
    return is_found;
}

static bool is_at_digit(const struct scanner *scanner)
{
    return scanner->rest.count > 0 && isdigit(scanner->rest.data[0]);
}

/* Scan one of @marks, unless that is NULL, and then a number of @digits that is at most @max. */
static int64_t scan_part(struct scanner *scanner, const char *marks, size_t digits, int64_t max)
{
    int64_t value = 0;

    scanner->has_failed |= marks && !scan_mark(scanner, marks);
    for (; digits > 0 && is_at_digit(scanner); digits--) {
        value = (10 * value) + (scanner->rest.data[0] - '0');
        scanner->rest = bytes_after(scanner->rest, 1);
    }
    scanner->has_failed |= digits > 0 || value > max;
    return value;
}

static int64_t scan_date(struct scanner *scanner)
{
    struct date date = {.year = scan_part(scanner, nullptr, 4, 9999)};

    date.month = scan_part(scanner, "-", 2, 12);
    date.day = scan_part(scanner, "-", 2, 31);
    int64_t days = days_of(date);
    scanner->has_failed |= date_of(days).month != date.month;
    return days * DAY_SECONDS;
}

/* Scan HH:MM. */
static int64_t scan_minutes(struct scanner *scanner, const char *marks)
{
    int64_t hours = scan_part(scanner, marks, 2, 23);

    return (3600 * hours) + (60 * scan_part(scanner, ":", 2, 59));
}

static uint32_t scan_nanoseconds(struct scanner *scanner)
{
    uint32_t nanoseconds = 0;

    for (uint32_t unit = 100000000; unit > 0 && is_at_digit(scanner); unit /= 10) {
        nanoseconds += unit * (uint32_t)scan_part(scanner, nullptr, 1, 9);
    }
    return nanoseconds;
}

bool logical_parse_time(struct bytes text, enum layout_logical logical, struct instant *ret_instant)
{
    struct scanner scanner = {.rest = text};
    struct instant instant = {.seconds = logical != LOGICAL_TIME ? scan_date(&scanner) : 0};

    if (logical != LOGICAL_DATE) {
        instant.seconds += scan_minutes(&scanner, logical != LOGICAL_TIME ? "T " : nullptr);
        instant.seconds += scan_part(&scanner, ":", 2, 59);
    }
    if (logical != LOGICAL_DATE && scan_mark(&scanner, ".")) {
        instant.nanoseconds = scan_nanoseconds(&scanner);
    }
    if (logical == LOGICAL_TIMESTAMP && scan_mark(&scanner, "+")) {
        instant.seconds -= scan_minutes(&scanner, nullptr);
    } else if (logical == LOGICAL_TIMESTAMP && !scan_mark(&scanner, "Z")) {
        instant.seconds += scan_minutes(&scanner, "-");
    }
    *ret_instant = instant;
    return !scanner.has_failed && scanner.rest.count == 0;
}

/* Scan Z, UTC, +HH, +HHMM, +HH:MM or nothing, and return the offset from UTC in seconds. */
static int64_t scan_zone(struct scanner *scanner)
{
    (void)scan_mark(scanner, " ");
    bool is_behind = scan_mark(scanner, "-");
    if (!is_behind && !scan_mark(scanner, "+")) {
        if (bytes_equal(scanner->rest, bytes_of_text("UTC"))) {
            scanner->rest.count = 0;
        }
        (void)scan_mark(scanner, "Zz");
        return 0;
    }
    int64_t seconds = 3600 * scan_part(scanner, nullptr, 2, 23);
    if (scan_mark(scanner, ":") || is_at_digit(scanner)) {
        seconds += 60 * scan_part(scanner, nullptr, 2, 59);
    }
    return is_behind ? -seconds : seconds;
}

bool logical_parse_iso_time(struct bytes text, struct instant *ret_instant)
{
    struct scanner scanner = {.rest = text};

    /* SQL calls this for every text that it compares, so most must fail quickly. */
    if (text.count < strlen("YYYY-MM-DD") || text.data[strlen("YYYY")] != '-') {
        return false;
    }
    struct instant instant = {.seconds = scan_date(&scanner)};
    if (scanner.rest.count > 0) {
        instant.seconds += scan_minutes(&scanner, "Tt ");
        if (scan_mark(&scanner, ":")) {
            instant.seconds += scan_part(&scanner, nullptr, 2, 59);
            instant.nanoseconds = scan_mark(&scanner, ".") ? scan_nanoseconds(&scanner) : 0;
        }
        instant.seconds -= scan_zone(&scanner);
    }
    *ret_instant = instant;
    return !scanner.has_failed && scanner.rest.count == 0 && instant.seconds >= FIRST_SECOND &&
           instant.seconds <= LAST_SECOND;
}

void logical_format_date(struct strbuf *text, int64_t seconds)
{
    if (seconds >= FIRST_SECOND && seconds <= LAST_SECOND) {
        int64_t second = (seconds - FIRST_SECOND) % DAY_SECONDS;
        const struct date date = date_of((seconds - second) / DAY_SECONDS);
        strbuf_format(text, "%04d-%02d-%02d", (int)date.year, (int)date.month, (int)date.day);
    }
}

/* -- Decimals -- */

static void negate(uint8_t *data, size_t count)
{
    unsigned carry = 1;

    while (count-- > 0) {
        carry += (uint8_t)~data[count];
        data[count] = (uint8_t)carry;
        carry >>= 8;
    }
}

/* Divide the unsigned @number by ten, drop its leading zero bytes, and return the remainder. */
static uint8_t take_digit(struct bytes_mut *number)
{
    unsigned remainder = 0;

    for (size_t at = 0; at < number->count; at++) {
        remainder = remainder << 8 | number->data[at];
        number->data[at] = (uint8_t)(remainder / 10);
        remainder %= 10;
    }
    while (number->count > 0 && number->data[0] == 0) {
        *number = (struct bytes_mut){number->data + 1, number->count - 1};
    }
    return (uint8_t)remainder;
}

void logical_put_decimal(struct outbuf *out, struct bytes unscaled, int32_t scale)
{
    uint8_t data[DECIMAL_BYTES_MAX];
    uint8_t digits[3 * DECIMAL_BYTES_MAX];
    struct bytes_mut number = {data, unscaled.count};
    size_t decimals = scale >= 0 && scale <= DECIMAL_DIGITS_MAX ? (size_t)scale : 0;
    size_t count = 0;
    ASSERT(unscaled.count <= sizeof data);

    if (unscaled.count > 0 && *(uint8_t *)memcpy(data, unscaled.data, unscaled.count) >= 0x80) {
        negate(data, number.count);
        outbuf_put_byte(out, '-');
    }
    while (number.count > 0 || count <= decimals) {
        digits[sizeof digits - ++count] = (uint8_t)('0' + take_digit(&number));
    }
    outbuf_put(out, (struct bytes){digits + sizeof digits - count, count - decimals});
    if (decimals > 0) {
        outbuf_put_byte(out, '.');
        outbuf_put(out, (struct bytes){digits + sizeof digits - decimals, decimals});
    } else if (scale != 0) {
        outbuf_put_byte(out, 'e');
        outbuf_put_int(out, -(int64_t)scale);
    }
}

/* The significant digits of a number, which is divided by 10^scale. */
struct digits {
    uint8_t values[DECIMAL_DIGITS_MAX];
    size_t count;
    int64_t scale;
};

static void scan_digits(struct scanner *scanner, struct digits *digits, bool is_fraction)
{
    scanner->has_failed |= !is_at_digit(scanner);
    while (is_at_digit(scanner) && digits->count < DECIMAL_DIGITS_MAX) {
        digits->values[digits->count] = (uint8_t)scan_part(scanner, nullptr, 1, 9);
        digits->count += digits->count > 0 || digits->values[0] != 0;
        digits->scale += is_fraction;
    }
}

static void scan_exponent(struct scanner *scanner, struct digits *digits)
{
    uint64_t exponent = 0;
    bool is_negative = false;

    (void)scan_mark(scanner, "+");
    if (json_parse_integer(scanner->rest, &exponent, &is_negative) && exponent < 1000) {
        digits->scale += is_negative ? (int64_t)exponent : -(int64_t)exponent;
        scanner->rest.count = 0;
    } else {
        scanner->has_failed = true;
    }
}

/* Add or remove zeros at the end of @digits until it has @scale. Return whether that is
 * possible. */
static bool rescale(struct digits *digits, int64_t scale)
{
    while (digits->count > 0 && digits->scale > scale && digits->values[digits->count - 1] == 0) {
        digits->count--;
        digits->scale--;
    }
    while (digits->count > 0 && digits->scale < scale && digits->count < DECIMAL_DIGITS_MAX) {
        digits->values[digits->count++] = 0;
        digits->scale++;
    }
    return digits->count == 0 || digits->scale == scale;
}

static void convert_digits(const struct digits *digits, bool is_negative, struct decimal *decimal)
{
    uint8_t data[DECIMAL_BYTES_MAX] = {0};
    size_t skipped = 0;

    for (size_t index = 0; index < digits->count; index++) {
        unsigned carry = digits->values[index];
        for (size_t at = sizeof data; at > 0; at--) {
            carry += 10U * data[at - 1];
            data[at - 1] = (uint8_t)carry;
            carry >>= 8;
        }
    }
    if (is_negative) {
        negate(data, sizeof data);
    }
    while (skipped + 1 < sizeof data && data[skipped] == (data[skipped + 1] >= 0x80 ? 0xff : 0)) {
        skipped++;
    }
    decimal->count = sizeof data - skipped;
    memcpy(decimal->data, data + skipped, decimal->count);
}

bool logical_parse_decimal(struct bytes text,
                           int32_t scale,
                           uint32_t precision,
                           struct decimal *ret_decimal)
{
    struct scanner scanner = {.rest = text};
    struct digits digits = {.count = 0};
    bool is_negative = scan_mark(&scanner, "-");

    scan_digits(&scanner, &digits, false);
    if (scan_mark(&scanner, ".")) {
        scan_digits(&scanner, &digits, true);
    }
    if (scan_mark(&scanner, "eE")) {
        scan_exponent(&scanner, &digits);
    }
    int64_t wanted = scale >= 0 ? scale : MAX(digits.scale, 0);
    if (scanner.has_failed || scanner.rest.count > 0 || !rescale(&digits, wanted) ||
        digits.count > precision) {
        return false;
    }
    convert_digits(&digits, is_negative, ret_decimal);
    ret_decimal->scale = (uint32_t)wanted;
    return true;
}

/* -- UUIDs -- */

static bool follows_dash(size_t index)
{
    return index == 4 || index == 6 || index == 8 || index == 10;
}

void logical_put_uuid(struct strbuf *text, const uint8_t *uuid)
{
    for (size_t index = 0; index < UUID_BYTES; index++) {
        strbuf_format(text, "%s%02x", follows_dash(index) ? "-" : "", uuid[index]);
    }
}

static unsigned scan_hex_digit(struct scanner *scanner)
{
    int digit = scanner->rest.count > 0 ? scanner->rest.data[0] | ('a' - 'A') : 0;

    scanner->has_failed |= !scan_mark(scanner, "0123456789abcdefABCDEF");
    return (unsigned)(digit >= 'a' ? digit - 'a' + 10 : digit - '0');
}

bool logical_parse_uuid(struct bytes text, uint8_t *ret_uuid)
{
    struct scanner scanner = {.rest = text};

    for (size_t index = 0; index < UUID_BYTES; index++) {
        scanner.has_failed |= follows_dash(index) && !scan_mark(&scanner, "-");
        unsigned high = scan_hex_digit(&scanner);
        ret_uuid[index] = (uint8_t)(high << 4 | scan_hex_digit(&scanner));
    }
    return !scanner.has_failed && scanner.rest.count == 0;
}
