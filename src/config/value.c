/* SPDX-License-Identifier: Apache-2.0 */
#include "config/value.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/parse.h"
#include "base/time_units.h"
#include "config/listeners.h"
#include "config/nodes.h"

static const struct parse_range any_number = {.min = INT64_MIN + 1, .max = INT64_MAX};
static const struct parse_range any_amount = {.min = 0, .max = INT64_MAX};

/* -- Fields -- */

static void *field_of(const struct config_key *key, void *values)
{
    return (char *)values + key->offset;
}

static bool is_numeric(const struct config_key *key)
{
    return key->type == CONFIG_TYPE_NUMBER || key->type == CONFIG_TYPE_BYTES ||
           key->type == CONFIG_TYPE_MILLISECONDS || key->type == CONFIG_TYPE_RATIO;
}

static bool is_in_range(const struct config_range *range, int64_t number)
{
    if (range->has_zero && number == 0) {
        return true;
    }
    bool is_step = range->step == 0 || number % range->step == 0;
    return number >= range->min && number <= range->max && is_step;
}

bool config_next_choice(struct bytes *rest, struct bytes *ret_word)
{
    if (rest->count == 0) {
        return false;
    }
    const uint8_t *bar = memchr(rest->data, '|', rest->count);
    size_t count = bar ? (size_t)(bar - rest->data) : rest->count;
    size_t taken = bar ? count + 1 : count;
    *ret_word = (struct bytes){.data = rest->data, .count = count};
    *rest = bytes_after(*rest, taken);
    return true;
}

static bool set_choice(const struct config_key *key, void *values, const char *text)
{
    struct bytes rest = bytes_of_text(key->choices);
    struct bytes word;
    bool is_alias = key->first_choice_alias && strcmp(text, key->first_choice_alias) == 0;

    for (uint32_t number = 0; config_next_choice(&rest, &word); number++) {
        if (is_alias || bytes_equal(word, bytes_of_text(text))) {
            *(uint32_t *)field_of(key, values) = number;
            return true;
        }
    }
    return false;
}

static bool set_text(const struct config_key *key, void *values, const char *text)
{
    ASSERT(key->range.max < CONFIG_TEXT_BYTES_MAX);

    if (!is_in_range(&key->range, (int64_t)strlen(text))) {
        return false;
    }
    memset(field_of(key, values), 0, CONFIG_TEXT_BYTES_MAX);
    memcpy(field_of(key, values), text, strlen(text) + 1);
    return true;
}

static bool set_ratio(const struct config_key *key, void *values, const char *text)
{
    char *end = nullptr;
    double ratio = strtod(text, &end);

    return end != text && *end == '\0' && ratio >= 0 && ratio <= 1 &&
           config_set_number(key, values, percent_of_ratio(ratio));
}

/* -- Setting -- */

void config_value_default(const struct config_key *key, void *values)
{
    bool is_set = true;
    if (is_numeric(key)) {
        is_set = config_set_number(key, values, key->default_number);
    } else if (key->type == CONFIG_TYPE_FLAG) {
        is_set = config_set_flag(key, values, key->default_number != 0);
    } else if (key->type == CONFIG_TYPE_NODES) {
        ((struct config_nodes *)field_of(key, values))->count = 0;
    } else if (key->type == CONFIG_TYPE_LISTENERS) {
        ((struct config_listeners *)field_of(key, values))->count = 0;
    } else {
        is_set = config_set_string(key, values, key->default_text);
    }
    ASSERT(is_set); /* CFG-1: every default is within its range. */
}

bool config_set_number(const struct config_key *key, void *values, int64_t number)
{
    if (key->range.has_unlimited && number == -1) {
        number = 0;
    }
    if (!is_numeric(key) || !is_in_range(&key->range, number)) {
        return false; /* CFG-1 */
    }
    *(int64_t *)field_of(key, values) = number;
    return true;
}

bool config_set_flag(const struct config_key *key, void *values, bool flag)
{
    if (key->type != CONFIG_TYPE_FLAG) {
        return false;
    }
    *(bool *)field_of(key, values) = flag;
    return true;
}

bool config_set_string(const struct config_key *key, void *values, const char *text)
{
    int64_t number = 0;
    switch (key->type) {
    case CONFIG_TYPE_BYTES:
        return parse_bytes(text, any_amount, &number, nullptr) == PYR_OK &&
               config_set_number(key, values, number);
    case CONFIG_TYPE_MILLISECONDS:
        return parse_duration_ns(text, any_amount, &number, nullptr) == PYR_OK &&
               number % NS_PER_MS == 0 && config_set_number(key, values, number / NS_PER_MS);
    case CONFIG_TYPE_CHOICE:
        return set_choice(key, values, text);
    case CONFIG_TYPE_TEXT:
        return set_text(key, values, text);
    case CONFIG_TYPE_NUMBER:
    case CONFIG_TYPE_RATIO:
    case CONFIG_TYPE_FLAG:
    case CONFIG_TYPE_LISTENERS:
    case CONFIG_TYPE_NODES:
        break;
    }
    return false;
}

bool config_set_bytes(const struct config_key *key, void *values, struct bytes text)
{
    char buffer[CONFIG_TEXT_BYTES_MAX];
    struct strbuf copy = strbuf_of(buffer, sizeof buffer);

    strbuf_put_bytes(&copy, text);
    return !copy.is_truncated && config_set_string(key, values, buffer);
}

bool config_parse_value(const struct config_key *key, void *values, const char *text)
{
    if (key->type == CONFIG_TYPE_FLAG) {
        bool is_true = strcmp(text, "true") == 0;
        bool is_false = strcmp(text, "false") == 0;
        return (is_true || is_false) && config_set_flag(key, values, is_true);
    }
    if (key->type == CONFIG_TYPE_NODES) {
        return config_parse_nodes(key, values, text);
    }
    if (key->type == CONFIG_TYPE_LISTENERS) {
        return config_parse_listeners(key, values, text);
    }
    if (key->type == CONFIG_TYPE_RATIO) {
        return set_ratio(key, values, text);
    }
    int64_t number = 0;
    if (is_numeric(key) && parse_number(text, any_number, &number, nullptr) == PYR_OK) {
        return config_set_number(key, values, number);
    }
    return config_set_string(key, values, text);
}

/* -- Formatting -- */

/* A list of units ends with a factor of 0. */
struct unit {
    const char *name;
    int64_t factor; /* Size of the next unit, as a multiple of this one. */
};

/* Append @number, using the largest unit of @key that divides it. */
static void put_amount(const struct config_key *key, int64_t number, struct strbuf *text)
{
    static const struct unit units[][5] = {
        [CONFIG_TYPE_NUMBER] = {{"", 0}},
        [CONFIG_TYPE_BYTES] = {{"B", KIB}, {"KiB", KIB}, {"MiB", KIB}, {"GiB", KIB}, {"TiB", 0}},
        [CONFIG_TYPE_MILLISECONDS] = {{"ms", 1000}, {"s", 60}, {"m", 60}, {"h", 0}},
    };
    ASSERT(is_numeric(key));

    if (key->type == CONFIG_TYPE_RATIO) {
        strbuf_format(text, "%g", (double)number / 100);
        return;
    }
    const struct unit *unit = units[key->type];
    for (; number > 0 && unit->factor > 0 && number % unit->factor == 0; unit++) {
        number /= unit->factor;
    }
    strbuf_format(text, "%" PRId64 "%s", number, unit->name);
}

void config_put_json(const struct config_key *key,
                     const void *values,
                     struct json *json,
                     const char *name)
{
    const void *field = (const char *)values + key->offset;
    char word[64];
    struct strbuf text = strbuf_of(word, sizeof word);

    switch (key->type) {
    case CONFIG_TYPE_NUMBER:
        json_put_int(json, name, *(const int64_t *)field);
        break;
    case CONFIG_TYPE_BYTES:
    case CONFIG_TYPE_MILLISECONDS:
        put_amount(key, *(const int64_t *)field, &text);
        json_put_text(json, name, word);
        break;
    case CONFIG_TYPE_RATIO:
        put_amount(key, *(const int64_t *)field, &text);
        json_put_raw(json, name, word);
        break;
    case CONFIG_TYPE_FLAG:
        json_put_bool(json, name, *(const bool *)field);
        break;
    case CONFIG_TYPE_CHOICE:
        (void)config_put_scalar(key, *(const uint32_t *)field, false, &text);
        json_put_text(json, name, word);
        break;
    case CONFIG_TYPE_TEXT:
        json_put_text(json, name, field);
        break;
    case CONFIG_TYPE_NODES:
        config_put_nodes(field, json, name);
        break;
    case CONFIG_TYPE_LISTENERS:
        config_put_listeners(field, json, name);
        break;
    }
}

void config_put_value(const struct config_key *key, const void *values, struct strbuf *text)
{
    config_put_json(key, values, &(struct json){.text = text, .is_spaced = true}, nullptr);
}

/* -- Describing allowed values -- */

static void put_range(const struct config_key *key, const char *what, struct strbuf *text)
{
    const struct config_range *range = &key->range;

    strbuf_put(text, range->has_unlimited ? "-1, or " : "");
    strbuf_format(text, "%s%s %s ", range->has_zero ? "0, or " : "", what,
                  range->max < INT64_MAX ? "from" : "at least");
    put_amount(key, range->min, text);
    if (range->max < INT64_MAX) {
        strbuf_put(text, " to ");
        put_amount(key, range->max, text);
    }
    if (range->step > 0) {
        strbuf_put(text, " in steps of ");
        put_amount(key, range->step, text);
    }
}

static void put_choices(const struct config_key *key, struct strbuf *text)
{
    struct bytes rest = bytes_of_text(key->choices);
    struct bytes word;

    for (bool is_first = true; config_next_choice(&rest, &word); is_first = false) {
        strbuf_put(text, is_first ? "" : rest.count == 0 ? " or " : ", ");
        json_put_string(&(struct json){.text = text}, nullptr, word);
    }
}

void config_put_allowed(const struct config_key *key, struct strbuf *text)
{
    switch (key->type) {
    case CONFIG_TYPE_NUMBER:
        put_range(key, "a whole number", text);
        break;
    case CONFIG_TYPE_BYTES:
        put_range(key, "bytes, such as 4096 or \"64MiB\",", text);
        break;
    case CONFIG_TYPE_MILLISECONDS:
        put_range(key, "a time in milliseconds, such as 10 or \"10ms\",", text);
        break;
    case CONFIG_TYPE_RATIO:
        put_range(key, "a fraction", text);
        break;
    case CONFIG_TYPE_FLAG:
        strbuf_put(text, "true or false");
        break;
    case CONFIG_TYPE_CHOICE:
        put_choices(key, text);
        break;
    case CONFIG_TYPE_TEXT:
        strbuf_format(text, "a text of %" PRId64 " to %" PRId64 " bytes", key->range.min,
                      key->range.max);
        break;
    case CONFIG_TYPE_NODES:
        strbuf_format(text,
                      "a list of up to %d nodes, such as [1, 2, 3] or [{\"id\": 1, \"address\": "
                      "\"host:9193\"}], numbered from 1 to %d",
                      CONFIG_NODES_MAX, EPOCH_NODES - 1);
        break;
    case CONFIG_TYPE_LISTENERS:
        strbuf_format(text,
                      "a JSON list of up to %d objects with these text fields:", LISTENERS_MAX);
        for (size_t index = 0; index < config_listener_table()->count; index++) {
            strbuf_format(text, "%s %s", index > 0 ? "," : "",
                          config_listener_table()->keys[index].path);
        }
        break;
    }
}

void config_put_allowed_cli(const struct config_key *key, struct strbuf *text)
{
    if (key->type == CONFIG_TYPE_NODES) {
        strbuf_format(text,
                      "up to %d nodes with commas between, such as 1,2,3 or "
                      "1=a:9193,2=b:9193,3=c:9193, numbered from 1 to %d",
                      CONFIG_NODES_MAX, EPOCH_NODES - 1);
        return;
    }
    config_put_allowed(key, text);
}

/* -- Scalars outside a struct config -- */

enum pyr_err config_parse_scalar(const struct config_key *key,
                                 const char *text,
                                 int64_t *ret_number,
                                 struct pyr_error *reterr)
{
    struct config_key alone = *key;

    union {
        int64_t number;
        uint32_t choice;
        bool flag;
    } field = {0};

    alone.offset = 0;
    if (!config_parse_value(&alone, &field, text)) {
        char buffer[PYR_ERROR_MESSAGE_MAX];
        struct strbuf allowed = strbuf_of(buffer, sizeof buffer);
        config_put_allowed_cli(key, &allowed);
        return err_set(reterr, PYR_ERR_INVALID, "found '%s'; allowed: %s", text, buffer);
    }
    *ret_number = config_number(&alone, &field);
    return PYR_OK;
}

bool config_put_scalar(const struct config_key *key,
                       int64_t number,
                       bool with_unit,
                       struct strbuf *text)
{
    if (is_numeric(key) && (with_unit || key->type == CONFIG_TYPE_RATIO) && number > 0) {
        put_amount(key, number, text);
        return true;
    }
    if (is_numeric(key)) {
        strbuf_format(text, "%" PRId64, number);
        return true;
    }
    struct bytes rest = bytes_of_text(key->choices ? key->choices : "false|true");
    struct bytes word;
    for (int64_t index = 0; config_next_choice(&rest, &word); index++) {
        if (index == number) {
            strbuf_put_bytes(text, word);
            return true;
        }
    }
    return false;
}
