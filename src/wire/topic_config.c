/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/topic_config.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/assert.h"
#include "record/batch.h"

/* The maximum length of a value, except that of pyralog.table.indexes. */
enum { VALUE_BYTES_MAX = 63 };

#define FROM(least, most)      .range = {(int64_t)(least), (int64_t)(most)}
#define ONE_OF(words)          .choices = (words)
#define ANY                    .choices = nullptr
#define ONLY_WITH(key, words)  .required_key = TOPIC_CONFIG_##key, .required_words = (words)
#define NO_FLAG                nullptr
#define FLAG(name)             name
#define CHOICE_FLAG(name, ...) name

static const struct topic_config_info infos[] = {
#define TOPIC_CONFIG(key, text, kind, measure, allowed, fallback, heading, option, ...) \
    {.name = (text),                                                                    \
     .type = TOPIC_CONFIG_TYPE_##kind,                                                  \
     .unit = TOPIC_CONFIG_UNIT_##measure,                                               \
     allowed,                                                                           \
     .standard = (fallback),                                                            \
     .group = TOPIC_CONFIG_GROUP_##heading,                                             \
     .flag = (option),                                                                  \
     .help = __VA_ARGS__},
#include "wire/topic_config.def"
};

static_assert(TOPIC_CLEANUP_DELETE == 1 && TOPIC_CLEANUP_COMPACT == 2 &&
                  TOPIC_CLEANUP_COMPACT_DELETE == 3,
              "a cleanup policy is the bit mask of its words");

const struct topic_config_info *topic_config_info(enum topic_config key)
{
    ASSERT(key < TOPIC_CONFIG_COUNT);
    return &infos[key];
}

const char *topic_config_group_name(enum topic_config_group group)
{
    static const char *const names[] = {"Durability", "Retention", "Compaction",
                                        "Records",    "Table",     "Settings that have no effect"};
    return names[group];
}

enum topic_config topic_config_find(struct bytes name)
{
    enum topic_config key = 0;
    while (key < TOPIC_CONFIG_COUNT && !bytes_equal(name, bytes_of_text(infos[key].name))) {
        key++;
    }
    return key;
}

bool topic_config_is_named(const struct topic_config_changes *changes, enum topic_config key)
{
    for (uint32_t index = 0; index < changes->count; index++) {
        if (topic_config_find(changes->items[index].name) == key) {
            return true;
        }
    }
    return false;
}

bool topic_config_is_ignored(const struct wire_config_change *change)
{
    enum topic_config key = topic_config_find(change->name);
    return key < TOPIC_CONFIG_COUNT && infos[key].group == TOPIC_CONFIG_GROUP_NO_EFFECT &&
           change->action != TOPIC_CONFIG_ACTION_DELETE;
}

struct wire_config_change topic_config_pair(const char *name, const char *value)
{
    return (struct wire_config_change){bytes_of_text(name), bytes_of_text(value ? value : ""),
                                       value ? TOPIC_CONFIG_ACTION_SET
                                             : TOPIC_CONFIG_ACTION_DELETE};
}

struct wire_config_change topic_config_ensure(enum topic_config key, const char *value)
{
    return (struct wire_config_change){.name = bytes_of_text(infos[key].name),
                                       .value = bytes_of_text(value),
                                       .action = TOPIC_CONFIG_ACTION_ENSURE};
}

struct topic_config_value topic_config_text(struct bytes text)
{
    struct topic_config_value value = {""};
    struct strbuf copy = strbuf_of(value.text, sizeof value.text);
    strbuf_put_bytes(&copy, text);
    return value;
}

/* -- Lists -- */

static struct bytes trim(struct bytes text)
{
    while (text.count > 0 && isspace(text.data[0])) {
        text = (struct bytes){text.data + 1, text.count - 1};
    }
    while (text.count > 0 && isspace(text.data[text.count - 1])) {
        text.count--;
    }
    return text;
}

/* Remove the first item from the non-empty *@list, and return it without surrounding spaces. */
static struct bytes take_item(struct bytes *list, char separator)
{
    const uint8_t *end = memchr(list->data, separator, list->count);
    struct bytes item = {list->data, end ? (size_t)(end - list->data) : list->count};
    size_t taken = item.count + (end ? 1 : 0);
    *list = (struct bytes){list->data + taken, list->count - taken};
    return trim(item);
}

/* Return the position of @item in @list, or -1. */
static int find_item(struct bytes list, char separator, struct bytes item)
{
    for (int index = 0; list.count > 0; index++) {
        if (bytes_equal(take_item(&list, separator), item)) {
            return index;
        }
    }
    return -1;
}

/* Append the items of @list to the list in @text, unless they are already there or in @except. */
static void put_items(struct strbuf *text, struct bytes list, struct bytes except)
{
    while (list.count > 0 && !text->is_truncated) {
        struct bytes item = take_item(&list, ',');
        if (item.count > 0 && find_item(except, ',', item) < 0 &&
            find_item(bytes_of_text(text->data), ',', item) < 0) {
            strbuf_put(text, text->count > 0 ? "," : "");
            strbuf_put_bytes(text, item);
        }
    }
}

/* -- Values -- */

/* Parse @text, one of the choices of @info or a list of them. A list becomes a bit mask. */
static enum pyr_err parse_words(const struct topic_config_info *info,
                                const char *text,
                                int64_t *ret_number,
                                struct pyr_error *reterr)
{
    struct bytes choices = bytes_of_text(info->choices);
    struct bytes rest = bytes_of_text(text);
    bool is_list = info->type == TOPIC_CONFIG_TYPE_LIST;
    int64_t number = is_list ? 0 : find_item(choices, '|', rest);

    while (is_list && rest.count > 0 && number >= 0) {
        int index = find_item(choices, '|', take_item(&rest, ','));
        number = index < 0 ? -1 : number | INT64_C(1) << index;
    }
    if (number < 0) {
        return err_set(reterr, PYR_ERR_INVALID, "'%s' is not %s %s", text,
                       is_list ? "a list of" : "one of", info->choices);
    }
    *ret_number = number;
    return PYR_OK;
}

/* strtod() expects the decimal separator of the application's locale, so it gets the text without
 * its decimal point. */
static enum pyr_err parse_ratio(const char *text, int64_t *ret_percent, struct pyr_error *reterr)
{
    struct topic_config_value digits = topic_config_text(bytes_of_text(text));
    char *point = digits.text + strspn(digits.text, "+-0123456789");
    double scale = 1;
    char *end = nullptr;

    if (*point == '.' && !strchr(point + 1, '.')) {
        memmove(point, point + 1, strlen(point));
        for (size_t count = strspn(point, "0123456789"); count > 0; count--) {
            scale *= 10;
        }
    }
    double ratio = strtod(digits.text, &end) / scale;
    if (end == digits.text || *end != '\0' || !(ratio >= 0 && ratio <= 1)) {
        return err_set(reterr, PYR_ERR_INVALID, "'%s' is not a number from 0 to 1", text);
    }
    *ret_percent = percent_of_ratio(ratio);
    return PYR_OK;
}

enum pyr_err topic_config_parse(enum topic_config key,
                                const char *text,
                                int64_t *ret_number,
                                struct pyr_error *reterr)
{
    const struct topic_config_info *info = &infos[key];
    int64_t number = 0;

    if (key == TOPIC_CONFIG_COMPRESSION && strcmp(text, "uncompressed") == 0) {
        number = BATCH_CODEC_NONE;
    } else if (key == TOPIC_CONFIG_TABLE_INDEXES) {
        struct table_indexes indexes;
        TRY(table_indexes_parse(bytes_of_text(text), &indexes, reterr));
    } else if (info->choices) {
        TRY(parse_words(info, text, &number, reterr));
    } else if (info->type == TOPIC_CONFIG_TYPE_INT || info->type == TOPIC_CONFIG_TYPE_LONG) {
        TRY(parse_number(text, info->range, &number, reterr));
    } else if (info->type == TOPIC_CONFIG_TYPE_DOUBLE) {
        TRY(parse_ratio(text, &number, reterr));
    } else if (info->type == TOPIC_CONFIG_TYPE_LIST && strcmp(text, "*") != 0 &&
               text[strspn(text, "0123456789:,")] != '\0') {
        return err_set(reterr, PYR_ERR_INVALID, "'%s' is not '*' or a list of partition:node pairs",
                       text);
    }
    if (info->zero == TOPIC_CONFIG_ZERO_UNLIMITED && (number < 0 || number == INT64_MAX)) {
        number = 0;
    } else if (info->zero != TOPIC_CONFIG_ZERO_PLAIN && number == 0) {
        number = 1;
    }
    *ret_number = number;
    return PYR_OK;
}

struct topic_config_value topic_config_format(enum topic_config key, int64_t number)
{
    const struct topic_config_info *info = &infos[key];
    struct topic_config_value value;
    struct strbuf text = strbuf_of(value.text, sizeof value.text);
    struct bytes choices = bytes_of_text(info->choices ? info->choices : "");

    if (key == TOPIC_CONFIG_CLEANUP && number == TOPIC_CLEANUP_COMPACT_DELETE) {
        return topic_config_text(bytes_of_text("compact,delete"));
    }
    for (int64_t index = 0; choices.count > 0; index++) {
        struct bytes word = take_item(&choices, '|');
        if (number == (info->type == TOPIC_CONFIG_TYPE_LIST ? INT64_C(1) << index : index)) {
            return topic_config_text(word);
        }
    }
    if (number == 0 && info->zero != TOPIC_CONFIG_ZERO_PLAIN && info->standard) {
        strbuf_put(&text, info->standard);
    } else if (info->type == TOPIC_CONFIG_TYPE_DOUBLE) {
        /* "%f" would use the decimal separator of the application's locale. The precision of 0
         * omits a trailing zero. */
        strbuf_format(&text, "%" PRId64 ".%d%.0d", number / 100, (int)(number / 10 % 10),
                      (int)(number % 10));
    } else {
        strbuf_format(&text, "%" PRId64, number);
    }
    return value;
}

enum pyr_err topic_config_edit(enum topic_config key,
                               const struct wire_config_change *change,
                               struct topic_config_value *value,
                               struct pyr_error *reterr)
{
    const struct topic_config_info *info = &infos[key];
    const struct topic_config_value before = *value;
    const struct bytes none = {0};
    bool is_list = info->type == TOPIC_CONFIG_TYPE_LIST;
    struct strbuf text = strbuf_of(
        value->text, key == TOPIC_CONFIG_TABLE_INDEXES ? sizeof value->text : VALUE_BYTES_MAX + 1);

    if (!is_list && change->action != TOPIC_CONFIG_ACTION_SET &&
        change->action != TOPIC_CONFIG_ACTION_ENSURE) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "only a list can be appended to or subtracted from");
    }
    if (!is_list) {
        strbuf_put_bytes(&text, trim(change->value));
    } else if (change->action == TOPIC_CONFIG_ACTION_SUBTRACT) {
        put_items(&text, bytes_of_text(before.text), change->value);
    } else {
        bool appends = change->action == TOPIC_CONFIG_ACTION_APPEND;
        put_items(&text, appends ? bytes_of_text(before.text) : none, none);
        put_items(&text, change->value, none);
    }
    for (size_t at = 0; info->type == TOPIC_CONFIG_TYPE_BOOLEAN && at < text.count; at++) {
        text.data[at] = (char)(tolower)((unsigned char)text.data[at]);
    }
    if (text.is_truncated && is_list && !info->choices) {
        strbuf_clear(&text);
        strbuf_put(&text, "*");
    }
    if (text.is_truncated || strlen(value->text) != text.count) {
        return err_set(reterr, PYR_ERR_INVALID, "'%.80s' is too long or contains a NUL byte",
                       value->text);
    }
    return topic_config_parse(key, value->text, &(int64_t){0}, reterr);
}
