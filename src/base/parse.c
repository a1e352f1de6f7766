/* SPDX-License-Identifier: Apache-2.0 */
#include "base/parse.h"

#include <stdckdint.h>
#include <string.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/strbuf.h"

struct unit {
    const char *name;
    int64_t factor;
};

static const struct unit byte_units[] = {
    {"B", 1},     {"KiB", KIB}, {"MiB", MIB},    {"GiB", GIB},       {"TiB", GIB * KIB},
    {"kB", 1000}, {"KB", 1000}, {"MB", 1000000}, {"GB", 1000000000}, {"TB", INT64_C(1000000000000)},
};

static const struct unit time_units[] = {
    {"ns", 1},
    {"us", INT64_C(1000)},
    {"ms", INT64_C(1000000)},
    {"s", INT64_C(1000000000)},
    {"m", INT64_C(60000000000)},
    {"h", INT64_C(3600000000000)},
    {"d", INT64_C(86400000000000)},
};

/* Read the digits at the start of @text. Return where they end, or NULL if there are none or the
 * number needs more than 63 bits. */
static const char *read_digits(const char *text, int64_t *ret_value)
{
    int64_t value = 0;
    const char *at = text;
    for (; *at >= '0' && *at <= '9'; at++) {
        if (ckd_mul(&value, value, 10) || ckd_add(&value, value, *at - '0')) {
            return nullptr; /* PRS-1 */
        }
    }
    if (at == text) {
        return nullptr;
    }
    *ret_value = value;
    return at;
}

/* Return the factor of the unit named @name, 0 if there is none. */
static int64_t unit_factor(const struct unit *units, size_t unit_count, const char *name)
{
    for (size_t index = 0; index < unit_count; index++) {
        if (strcmp(units[index].name, name) == 0) {
            return units[index].factor;
        }
    }
    return 0;
}

/* @bound_unit is the unit printed after the bound in the error message. */
static enum pyr_err check_range(const char *text,
                                int64_t value,
                                struct parse_range range,
                                const char *bound_unit,
                                struct pyr_error *reterr)
{
    ASSERT(range.min <= range.max);

    if (value < range.min) {
        return err_set(reterr, PYR_ERR_INVALID, "'%s' is below %lld%s", text, (long long)range.min,
                       bound_unit);
    }
    if (value > range.max) {
        return err_set(reterr, PYR_ERR_INVALID, "'%s' is above %lld%s", text, (long long)range.max,
                       bound_unit);
    }
    return PYR_OK;
}

enum pyr_err parse_number(const char *text,
                          struct parse_range range,
                          int64_t *ret_value,
                          struct pyr_error *reterr)
{
    bool is_negative = text[0] == '-';
    int64_t value = 0;
    const char *end = read_digits(text + (is_negative ? 1 : 0), &value);
    if (!end || *end != '\0') {
        return err_set(reterr, PYR_ERR_INVALID, "'%s' is not a whole number", text);
    }
    value = is_negative ? -value : value;
    TRY(check_range(text, value, range, "", reterr));
    *ret_value = value;
    return PYR_OK;
}

enum pyr_err parse_bytes(const char *text,
                         struct parse_range range,
                         int64_t *ret_bytes,
                         struct pyr_error *reterr)
{
    int64_t value = 0;
    const char *unit = read_digits(text, &value);
    int64_t factor = 0;
    if (unit) {
        factor = *unit == '\0' ? 1 : unit_factor(byte_units, COUNT_OF(byte_units), unit);
    }
    if (factor == 0 || ckd_mul(&value, value, factor)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "'%s' is not an amount of bytes: write a whole number and B, KiB, MiB, GiB, "
                       "TiB, KB, MB, GB or TB, such as 64MiB",
                       text);
    }
    TRY(check_range(text, value, range, " bytes", reterr));
    *ret_bytes = value;
    return PYR_OK;
}

enum pyr_err parse_duration_ns(const char *text,
                               struct parse_range range,
                               int64_t *ret_ns,
                               struct pyr_error *reterr)
{
    int64_t value = 0;
    const char *unit = read_digits(text, &value);
    int64_t factor = 0;
    if (unit && *unit == '\0' && value == 0) {
        factor = 1;
    } else if (unit) {
        factor = unit_factor(time_units, COUNT_OF(time_units), unit);
    }
    if (factor == 0 || ckd_mul(&value, value, factor)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "'%s' %s: write a whole number and ns, us, ms, s, m, h or d, such as 10ms",
                       text, unit && *unit == '\0' ? "has no unit" : "is not a duration");
    }
    TRY(check_range(text, value, range, " ns", reterr));
    *ret_ns = value;
    return PYR_OK;
}

enum pyr_err parse_choice(const char *text,
                          const char *const *names,
                          size_t name_count,
                          size_t *ret_index,
                          struct pyr_error *reterr)
{
    ASSERT(name_count > 0);

    char buffer[PYR_ERROR_MESSAGE_MAX];
    struct strbuf list = strbuf_of(buffer, sizeof buffer);
    for (size_t index = 0; index < name_count; index++) {
        if (strcmp(names[index], text) == 0) {
            *ret_index = index;
            return PYR_OK;
        }
        strbuf_format(&list, "%s%s",
                      index == 0               ? ""
                      : index + 1 < name_count ? ", "
                                               : " or ",
                      names[index]);
    }
    return err_set(reterr, PYR_ERR_INVALID, "'%s' is not one of %s", text, list.data);
}

size_t edit_distance(struct bytes from, struct bytes to)
{
    enum { BYTES_MAX = 128 };

    size_t rows[3][BYTES_MAX + 1];
    size_t from_count = MIN(from.count, BYTES_MAX);
    size_t to_count = MIN(to.count, BYTES_MAX);

    for (size_t column = 0; column <= to_count; column++) {
        rows[0][column] = column;
    }
    for (size_t row = 1; row <= from_count; row++) {
        size_t *now = rows[row % 3];
        const size_t *last = rows[(row + 2) % 3];
        const size_t *before = rows[(row + 1) % 3];
        now[0] = row;
        for (size_t column = 1; column <= to_count; column++) {
            size_t is_other = from.data[row - 1] != to.data[column - 1] ? 1 : 0;
            size_t best = last[column - 1] + is_other;
            best = MIN(last[column] + 1, best);
            best = MIN(now[column - 1] + 1, best);
            bool can_swap = row > 1 && column > 1 && from.data[row - 1] == to.data[column - 2] &&
                            from.data[row - 2] == to.data[column - 1];
            size_t swapped = can_swap ? before[column - 2] + 1 : best;
            now[column] = MIN(swapped, best);
        }
    }
    return rows[from_count % 3][to_count];
}

uint32_t percent_of_ratio(double ratio)
{
    if (!(ratio >= 0 && ratio <= 1)) {
        return UINT32_MAX;
    }
    uint32_t rounded = (uint32_t)(ratio * 200 + 1) / 2;
    return rounded == 0 && ratio > 0 ? 1 : rounded;
}
