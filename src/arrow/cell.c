/* SPDX-License-Identifier: Apache-2.0 */
#include "arrow/cell.h"

#include <inttypes.h>
#include <math.h>

#include "base/time_units.h"

enum { CELL_DAY_SECONDS = 86400 };

bool cell_is_integer(const struct event *event)
{
    if (event->kind != EVENT_NUMBER) {
        return event->kind == EVENT_INTEGER;
    }
    for (size_t at = 0; at < event->bytes.count; at++) {
        uint8_t byte = event->bytes.data[at];
        if (byte == '.' || byte == 'e' || byte == 'E') {
            return false;
        }
    }
    return true;
}

static bool convert_integer(const struct event *event, int64_t *ret_value)
{
    if (event->kind == EVENT_NUMBER) {
        return json_int(&(struct json_node){.kind = JSON_NUMBER, .text = event->bytes}, ret_value);
    }
    *ret_value = event->integer;
    return event->kind == EVENT_INTEGER;
}

static bool convert_double(const struct event *event, double *ret_value)
{
    int64_t integer = 0;

    if (cell_is_integer(event)) {
        bool is_int64 = convert_integer(event, &integer);
        *ret_value = (double)integer;
        return is_int64 && (arrow_i128)*ret_value == integer;
    }
    if (event->kind == EVENT_NUMBER) {
        return json_real(&(struct json_node){.kind = JSON_NUMBER, .text = event->bytes},
                         ret_value) &&
               isfinite(*ret_value);
    }
    *ret_value = event->real;
    return event->kind == EVENT_FLOAT || event->kind == EVENT_DOUBLE;
}

static bool convert_decimal(const struct column_type *type,
                            const struct event *event,
                            arrow_i128 *ret_value)
{
    enum { STEP_DIGITS = 18 }; /* The most that logical_power_of_ten allows. */

    const struct bytes unscaled = event->bytes;
    arrow_i128 value = unscaled.count > 0 && unscaled.data[0] >= 0x80 ? -1 : 0;
    arrow_i128 limit = 1;

    for (size_t at = 0; at < unscaled.count; at++) {
        if (value >> 119 != 0 && value >> 119 != -1) {
            return false;
        }
        value = (value * 256) + unscaled.data[at];
    }
    for (uint32_t left = type->digits + type->scale; left > 0; left -= MIN(left, STEP_DIGITS)) {
        limit *= logical_power_of_ten(MIN(left, STEP_DIGITS));
    }
    for (int64_t scale = event->integer; value != 0 && scale > type->scale; scale--) {
        if (value % 10 != 0) {
            return false;
        }
        value /= 10;
    }
    for (int64_t scale = event->integer; value != 0 && scale < type->scale; scale++) {
        if (value >= limit / 10 || value <= -limit / 10) {
            return false;
        }
        value *= 10;
    }
    *ret_value = value;
    return value < limit && value > -limit;
}

static bool convert_time(const struct column_type *type,
                         const struct event *event,
                         struct cell *ret_cell)
{
    const struct instant instant = event->instant;

    if (event_is_begin(event->kind) ||
        column_type_of(event->kind, event->type).kind != type->kind) {
        return false;
    }
    if (type->kind == COLUMN_DATE) {
        ret_cell->as.int32 = (int32_t)(instant.seconds / CELL_DAY_SECONDS);
        return (int64_t)ret_cell->as.int32 * CELL_DAY_SECONDS == instant.seconds;
    }
    if (type->kind == COLUMN_TIME && !logical_is_in_range(LOGICAL_TIME, instant.seconds)) {
        return false;
    }
    uint32_t unit_ns = (uint32_t)logical_power_of_ten(SECOND_DIGITS_MAX - type->scale);
    arrow_i128 count = ((arrow_i128)instant.seconds * ((uint32_t)NS_PER_S / unit_ns)) +
                       (instant.nanoseconds / unit_ns);
    ret_cell->as.int64 = (int64_t)count;
    return instant.nanoseconds % unit_ns == 0 && ret_cell->as.int64 == count;
}

/* Most text is ASCII, for which this is much faster than strbuf_is_utf8. */
static bool is_valid_text(struct bytes text)
{
    uint8_t bits = 0;

    for (size_t at = 0; at < text.count; at++) {
        bits |= text.data[at];
    }
    return bits < 0x80 || strbuf_is_utf8(text);
}

static bool convert_text(enum column_kind kind, const struct event *event, struct cell *ret_cell)
{
    bool is_unknown_symbol =
        event->kind == EVENT_INTEGER && event->type && event->type->kind == KIND_ENUM;

    if (is_unknown_symbol) {
        struct strbuf digits = strbuf_of(ret_cell->as.digits, sizeof ret_cell->as.digits);
        strbuf_format(&digits, "%" PRId32, (int32_t)event->integer);
        ret_cell->text = bytes_of_text(ret_cell->as.digits);
        return true;
    }
    ret_cell->text = event->bytes;
    if (kind == COLUMN_BINARY) {
        return event->kind == EVENT_STRING || event->kind == EVENT_BYTES;
    }
    return event->kind == EVENT_STRING && is_valid_text(event->bytes);
}

bool cell_convert(const struct column_type *type, const struct event *event, struct cell *ret_cell)
{
    int64_t integer = 0;
    bool fits = false;

    switch (type->kind) {
    case COLUMN_BOOLEAN:
        ret_cell->as.boolean = event->integer != 0;
        return event->kind == EVENT_BOOLEAN;
    case COLUMN_INT32:
        fits = convert_integer(event, &integer);
        ret_cell->as.int32 = (int32_t)integer;
        return fits && ret_cell->as.int32 == integer;
    case COLUMN_INT64:
        return convert_integer(event, &ret_cell->as.int64);
    case COLUMN_UINT64:
        ret_cell->as.int64 = event->integer;
        return event->kind == EVENT_UNSIGNED;
    case COLUMN_FLOAT:
        ret_cell->as.real32 = event->kind == EVENT_FLOAT ? (float)event->real : 0;
        return event->kind == EVENT_FLOAT;
    case COLUMN_DOUBLE:
        return convert_double(event, &ret_cell->as.real64);
    case COLUMN_DECIMAL:
        return event->kind == EVENT_DECIMAL && convert_decimal(type, event, &ret_cell->as.decimal);
    case COLUMN_DATE:
    case COLUMN_TIME:
    case COLUMN_TIMESTAMP:
    case COLUMN_LOCAL_TIMESTAMP:
    case COLUMN_DURATION:
        return convert_time(type, event, ret_cell);
    case COLUMN_STRING:
    case COLUMN_BINARY:
        return convert_text(type->kind, event, ret_cell);
    case COLUMN_JSON: /* JSON text would replace invalid UTF-8. */
        return event->kind != EVENT_STRING || is_valid_text(event->bytes);
    case COLUMN_STRUCT:
        return event->kind == EVENT_RECORD;
    case COLUMN_LIST:
        return event->kind == EVENT_LIST;
    case COLUMN_MAP:
        return event->kind == EVENT_MAP;
    case COLUMN_UNKNOWN:
    case COLUMN_KIND_COUNT:
        break;
    }
    return false;
}
