/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/topic_config.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "config/config_limits.h"

/* Of an unknown name or an invalid value, an error message quotes at most this many bytes. */
enum { QUOTED_BYTES_MAX = 80 };

/* The maximum length of a value, except that of pyralog.table.indexes. */
enum { VALUE_BYTES_MAX = 63 };

#define FROM(least, most) .range = {(int64_t)(least), (int64_t)(most)}
#define ONE_OF(words)     .choices = (words)
#define ANY               .choices = NULL

static const struct topic_config_info infos[] = {
#define TOPIC_CONFIG(key, text, kind, allowed, fallback, broker, usage, about) \
    {.name = (text),                                                           \
     .type = TOPIC_CONFIG_TYPE_##kind,                                         \
     .use = TOPIC_CONFIG_USE_##usage,                                          \
     allowed,                                                                  \
     .standard = (fallback),                                                   \
     .broker_name = (broker),                                                  \
     .help = (about)},
#include "metadata/topic_config.def"
};

#define KEY_BIT(key) (UINT64_C(1) << (key))

ASSERT_STATIC(TOPIC_CONFIG_COUNT <= 64, "a set of configurations is a bit mask");
ASSERT_STATIC(PYR_CLEANUP_DELETE == 1 && PYR_CLEANUP_COMPACT == 2 &&
                  PYR_CLEANUP_COMPACT_DELETE == 3,
              "a cleanup policy is the bit mask of its words");

const struct topic_config_info *topic_config_info(enum topic_config key)
{
    ASSERT(key < TOPIC_CONFIG_COUNT);
    return &infos[key];
}

/* -- Values as text -- */

static int quoted_bytes(struct bytes text)
{
    return text.count < QUOTED_BYTES_MAX ? (int)text.count : QUOTED_BYTES_MAX;
}

static struct bytes trim(struct bytes text)
{
    while (text.count > 0 && isspace(text.data[0])) {
        text = bytes_after(text, 1);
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
    *list = bytes_after(*list, taken);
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

/* Parse @text as a value of the setting @info into *@ret_number. A ratio is stored as a percentage.
 * A setting that has no numeric form yields 0. */
static enum pyr_err parse_value(const struct topic_config_info *info,
                                const char *text,
                                int64_t *ret_number,
                                struct pyr_error *reterr)
{
    if (info->choices) {
        return parse_words(info, text, ret_number, reterr);
    }
    if (info->type == TOPIC_CONFIG_TYPE_INT || info->type == TOPIC_CONFIG_TYPE_LONG) {
        return parse_number(text, info->range, ret_number, reterr);
    }
    char *end = NULL;
    double ratio = info->type == TOPIC_CONFIG_TYPE_DOUBLE ? strtod(text, &end) : 0;
    if (end && (end == text || *end != '\0' || !(ratio >= 0 && ratio <= 1))) {
        return err_set(reterr, PYR_ERR_INVALID, "'%s' is not a number from 0 to 1", text);
    }
    if (info->type == TOPIC_CONFIG_TYPE_LIST && strcmp(text, "*") != 0 &&
        text[strspn(text, "0123456789:,")] != '\0') {
        return err_set(reterr, PYR_ERR_INVALID, "'%s' is not '*' or a list of partition:node pairs",
                       text);
    }
    *ret_number = (int64_t)(ratio * 200 + 1) / 2;
    return PYR_OK;
}

/* The inverse of parse_value. */
static struct topic_config_value format_value(const struct topic_config_info *info, int64_t number)
{
    struct topic_config_value value = {0};
    struct strbuf text = strbuf_of(value.text, sizeof value.text);

    if (info->type == TOPIC_CONFIG_TYPE_LIST) {
        strbuf_put(&text, number == PYR_CLEANUP_COMPACT_DELETE ? "compact,delete"
                          : number == PYR_CLEANUP_COMPACT      ? "compact"
                                                               : "delete");
    } else if (info->choices) {
        struct bytes choices = bytes_of_text(info->choices);
        for (; number > 0; number--) {
            (void)take_item(&choices, '|');
        }
        strbuf_put_bytes(&text, take_item(&choices, '|'));
    } else if (info->type == TOPIC_CONFIG_TYPE_DOUBLE) {
        strbuf_format(&text, "%.*f", number % 10 == 0 ? 1 : 2, (double)number / 100);
    } else {
        strbuf_format(&text, "%" PRId64, number);
    }
    return value;
}

/* -- Overrides -- */

/* Return the position of the first override whose key is at least @key, or the end. */
static size_t find_override(const struct topic_overrides *overrides, enum topic_config key)
{
    size_t at = 0;
    while (at < overrides->bytes && (uint8_t)overrides->data[at] < key) {
        at += strlen(overrides->data + at + 1) + 2;
    }
    return at;
}

const char *topic_config_override(const struct cluster_topic *topic, enum topic_config key)
{
    const struct topic_overrides *overrides = &topic->overrides;
    size_t at = find_override(overrides, key);
    bool is_set = at < overrides->bytes && (uint8_t)overrides->data[at] == key;
    return is_set ? overrides->data + at + 1 : NULL;
}

static void remove_override(struct cluster_topic *topic, enum topic_config key)
{
    struct topic_overrides *overrides = &topic->overrides;
    size_t at = find_override(overrides, key);
    size_t end = find_override(overrides, key + 1);

    memmove(overrides->data + at, overrides->data + end, overrides->bytes - end);
    overrides->bytes = (uint16_t)(overrides->bytes - (end - at));
}

static enum pyr_err put_override(struct cluster_topic *topic,
                                 enum topic_config key,
                                 const char *text,
                                 struct pyr_error *reterr)
{
    struct topic_overrides *overrides = &topic->overrides;
    size_t bytes = strlen(text) + 2;

    remove_override(topic, key);
    if (overrides->bytes + bytes > sizeof overrides->data) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the topic's configuration overrides take more than %zu bytes; delete "
                       "overrides that equal the default",
                       sizeof overrides->data);
    }
    size_t at = find_override(overrides, key);
    memmove(overrides->data + at + bytes, overrides->data + at, overrides->bytes - at);
    overrides->data[at] = (char)key;
    memcpy(overrides->data + at + 1, text, bytes - 1);
    overrides->bytes = (uint16_t)(overrides->bytes + bytes);
    return PYR_OK;
}

/* -- Settings -- */

/* Convert @setting to Kafka's value. A setting of 0 becomes @if_zero. */
static int64_t nonzero_or(uint64_t setting, int64_t if_zero)
{
    return setting == 0 ? if_zero : setting > INT64_MAX ? INT64_MAX : (int64_t)setting;
}

/* Convert a Kafka limit (-1: unlimited) to a Pyralog setting (0: unlimited, or the default).
 * Because 0 has that special meaning here, a Kafka limit of 0 becomes 1. */
static uint64_t limit_setting(int64_t number)
{
    return number < 0 ? 0 : number == 0 ? 1 : (uint64_t)number;
}

/* Store the value that @topic uses for the Kafka configuration @key in *@ret_number, in the form
 * that parse_value() returns. Return false if Pyralog has no setting that corresponds to @key. */
static bool get_setting(const struct cluster_topic *topic,
                        enum topic_config key,
                        int64_t *ret_number)
{
    const struct cluster_settings *settings = &topic->settings;
    const struct pyr_compaction *compaction = &settings->compaction;

    const struct {
        bool exists;
        int64_t number;
    } table[TOPIC_CONFIG_COUNT] = {
        [TOPIC_CONFIG_CLEANUP] = {true, settings->cleanup},
        [TOPIC_CONFIG_RETENTION_MS] = {true, nonzero_or(settings->retention_ms, -1)},
        [TOPIC_CONFIG_RETENTION_BYTES] = {true, nonzero_or(settings->retention_bytes, -1)},
        [TOPIC_CONFIG_SEGMENT_BYTES] = {true,
                                        nonzero_or(settings->segment_bytes, SEGMENT_BYTES_DEFAULT)},
        [TOPIC_CONFIG_SEGMENT_MS] = {true, nonzero_or(settings->segment_age_ms, INT64_MAX)},
        [TOPIC_CONFIG_MIN_COMPACTION_LAG_MS] = {true, nonzero_or(compaction->min_lag_ms, 0)},
        [TOPIC_CONFIG_MAX_COMPACTION_LAG_MS] = {true,
                                                nonzero_or(compaction->max_lag_ms, INT64_MAX)},
        [TOPIC_CONFIG_DELETE_RETENTION_MS] = {true, nonzero_or(compaction->tombstone_retention_ms,
                                                               TOMBSTONE_RETENTION_MS_DEFAULT)},
        [TOPIC_CONFIG_DIRTY_RATIO] = {true,
                                      nonzero_or(compaction->dirty_percent, DIRTY_PERCENT_DEFAULT)},
        [TOPIC_CONFIG_COMPRESSION] = {true, settings->compression},
        [TOPIC_CONFIG_MIN_IN_SYNC] = {true, topic->rules.write_quorum},
        [TOPIC_CONFIG_WRITE_QUORUM] = {true, topic->rules.write_quorum},
        [TOPIC_CONFIG_READ_QUORUM] = {true, topic->rules.read_quorum},
        [TOPIC_CONFIG_SYNC] = {true, settings->policy},
        [TOPIC_CONFIG_SYNC_INTERVAL_MS] = {true, nonzero_or(settings->interval_ms,
                                                            SYNC_INTERVAL_MS_DEFAULT)},
        [TOPIC_CONFIG_UNCLEAN_ELECTION] = {true, topic->rules.unclean_election},
    };

    *ret_number = table[key].number;
    return table[key].exists;
}

/* Store @number in the field of @topic that the config @key names. Keys that need other handling,
 * such as min.insync.replicas, are ignored. */
static void put_setting(struct cluster_topic *topic, enum topic_config key, int64_t number)
{
    struct cluster_settings *settings = &topic->settings;
    uint64_t unless_never = number == INT64_MAX ? 0 : (uint64_t)number;

    switch ((uint32_t)key) {
    case TOPIC_CONFIG_CLEANUP:
        settings->cleanup = (enum pyr_cleanup)number;
        break;
    case TOPIC_CONFIG_RETENTION_MS:
        settings->retention_ms = limit_setting(number);
        break;
    case TOPIC_CONFIG_RETENTION_BYTES:
        settings->retention_bytes = limit_setting(number);
        break;
    case TOPIC_CONFIG_SEGMENT_BYTES:
        settings->segment_bytes = (uint64_t)number;
        break;
    case TOPIC_CONFIG_SEGMENT_MS:
        settings->segment_age_ms = unless_never;
        break;
    case TOPIC_CONFIG_MIN_COMPACTION_LAG_MS:
        settings->compaction.min_lag_ms = (uint64_t)number;
        break;
    case TOPIC_CONFIG_MAX_COMPACTION_LAG_MS:
        settings->compaction.max_lag_ms = unless_never;
        break;
    case TOPIC_CONFIG_DELETE_RETENTION_MS:
        settings->compaction.tombstone_retention_ms = limit_setting(number);
        break;
    case TOPIC_CONFIG_DIRTY_RATIO:
        settings->compaction.dirty_percent = (uint32_t)limit_setting(number);
        break;
    case TOPIC_CONFIG_COMPRESSION:
        settings->compression = (enum batch_codec)(number <= BATCH_CODEC_ZSTD ? number : 0);
        break;
    case TOPIC_CONFIG_WRITE_QUORUM:
        topic->rules.write_quorum = (int32_t)number;
        break;
    case TOPIC_CONFIG_READ_QUORUM:
        topic->rules.read_quorum = (int32_t)number;
        break;
    case TOPIC_CONFIG_SYNC:
        settings->policy = (enum partition_policy)number;
        break;
    case TOPIC_CONFIG_SYNC_INTERVAL_MS:
        settings->interval_ms = (uint32_t)number;
        break;
    default:
        break;
    }
}

struct topic_config_value topic_config_value(const struct cluster_topic *topic,
                                             enum topic_config key)
{
    const char *text = topic_config_override(topic, key);
    struct topic_config_value value;
    int64_t number = 0;

    if (!text && get_setting(topic, key, &number)) {
        return format_value(&infos[key], number);
    }
    (void)snprintf(value.text, sizeof value.text, "%s", text ? text : infos[key].standard);
    return value;
}

int64_t topic_config_number(const struct cluster_topic *topic, enum topic_config key)
{
    const char *text = topic_config_override(topic, key);
    int64_t number = 0;

    /* An override can be invalid only if another version of Pyralog wrote it. The default then
     * applies. */
    if ((!text || parse_value(&infos[key], text, &number, NULL) != PYR_OK) &&
        !get_setting(topic, key, &number)) {
        enum pyr_err err = parse_value(&infos[key], infos[key].standard, &number, NULL);
        ASSERT(err == PYR_OK);
    }
    return number;
}

int32_t topic_config_quorum_min(const struct cluster_topic *topic)
{
    bool is_set = topic_config_override(topic, TOPIC_CONFIG_MIN_IN_SYNC) != NULL;
    int64_t least = is_set ? topic_config_number(topic, TOPIC_CONFIG_MIN_IN_SYNC) : 1;
    return least < topic->rules.voter_count ? (int32_t)least : topic->rules.voter_count;
}

struct topic_table topic_config_table(const struct cluster_topic *topic)
{
    const char *indexes = topic_config_override(topic, TOPIC_CONFIG_TABLE_INDEXES);
    if (topic->overrides.bytes == 0) {
        return (struct topic_table){.indexes = ""};
    }
    return (struct topic_table){
        .is_enabled = topic_config_number(topic, TOPIC_CONFIG_TABLE) != 0,
        .partitioner =
            (enum pyr_table_partitioner)topic_config_number(topic, TOPIC_CONFIG_TABLE_PARTITIONER),
        .memory_bytes = (uint64_t)topic_config_number(topic, TOPIC_CONFIG_TABLE_MEMORY),
        .indexes = indexes ? indexes : ""};
}

/* -- Changes by name -- */

/* Write into @text, which must be empty, the value that the setting @key of @topic will have once
 * @change is applied. */
static void put_changed_text(const struct cluster_topic *topic,
                             enum topic_config key,
                             const struct topic_config_change *change,
                             struct strbuf *text)
{
    const struct topic_config_value before = topic_config_value(topic, key);
    const struct bytes none = {0};

    if (infos[key].type != TOPIC_CONFIG_TYPE_LIST) {
        strbuf_put_bytes(text, trim(change->value));
        for (size_t at = 0; infos[key].type == TOPIC_CONFIG_TYPE_BOOLEAN && at < text->count;
             at++) {
            text->data[at] = (char)(tolower)((unsigned char)text->data[at]);
        }
    } else if (change->action == TOPIC_CONFIG_ACTION_SUBTRACT) {
        put_items(text, bytes_of_text(before.text), change->value);
    } else {
        bool appends = change->action == TOPIC_CONFIG_ACTION_APPEND;
        put_items(text, appends ? bytes_of_text(before.text) : none, none);
        put_items(text, change->value, none);
    }
    if (text->is_truncated && infos[key].type == TOPIC_CONFIG_TYPE_LIST && !infos[key].choices) {
        strbuf_clear(text);
        strbuf_put(text, "*");
    }
}

static enum pyr_err change_override(struct cluster_topic *topic,
                                    enum topic_config key,
                                    const struct topic_config_change *change,
                                    struct pyr_error *reterr)
{
    struct topic_config_value value;
    bool is_indexes = key == TOPIC_CONFIG_TABLE_INDEXES;
    struct strbuf text =
        strbuf_of(value.text, is_indexes ? sizeof value.text : VALUE_BYTES_MAX + 1);
    struct table_indexes indexes;
    int64_t number = 0;

    if (change->action == TOPIC_CONFIG_ACTION_DELETE) {
        remove_override(topic, key);
        return PYR_OK;
    }
    if (change->action != TOPIC_CONFIG_ACTION_SET && infos[key].type != TOPIC_CONFIG_TYPE_LIST) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "only a list can be appended to or subtracted from");
    }
    put_changed_text(topic, key, change, &text);
    if (text.is_truncated || strlen(value.text) != text.count) {
        return err_set(reterr, PYR_ERR_INVALID, "'%.*s' is too long or contains a NUL byte",
                       QUOTED_BYTES_MAX, value.text);
    }
    if (is_indexes) {
        TRY(table_indexes_parse(bytes_of_text(value.text), &indexes, reterr));
    } else {
        TRY(parse_value(&infos[key], value.text, &number, reterr));
    }
    return put_override(topic, key, value.text, reterr);
}

/* Apply @changes to the overrides of @topic, and add the keys that they name to *@changed. */
static enum pyr_err change_overrides(struct cluster_topic *topic,
                                     const struct topic_config_changes *changes,
                                     uint64_t *changed,
                                     struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < changes->count; index++) {
        const struct topic_config_change *change = &changes->items[index];
        enum topic_config key = 0;
        while (key < TOPIC_CONFIG_COUNT &&
               !bytes_equal(change->name, bytes_of_text(infos[key].name))) {
            key++;
        }
        if (key == TOPIC_CONFIG_COUNT && change->action == TOPIC_CONFIG_ACTION_DELETE) {
            /* Not an error: MirrorMaker sends a deletion for every configuration that has its
             * default value in the source cluster. */
            continue;
        }
        if (key == TOPIC_CONFIG_COUNT) {
            return err_set(reterr, PYR_ERR_INVALID, "unknown topic configuration '%.*s'",
                           quoted_bytes(change->name),
                           change->name.data ? (const char *)change->name.data : "");
        }
        enum pyr_err err = change_override(topic, key, change, reterr);
        if (err != PYR_OK) {
            err_wrap(reterr, "invalid %s", infos[key].name);
            return err;
        }
        *changed |= KEY_BIT(key);
    }
    return PYR_OK;
}

/* Give @topic the default write quorum, unless pyralog.write.quorum is set. */
static enum pyr_err derive_write_quorum(struct cluster_topic *topic,
                                        const struct cluster_topic *defaults,
                                        struct pyr_error *reterr)
{
    struct quorum_rules *rules = &topic->rules;
    int32_t least = topic_config_quorum_min(topic);
    int32_t majority = rules->voter_count / 2 + 1;

    if (!topic_config_override(topic, TOPIC_CONFIG_WRITE_QUORUM)) {
        int32_t usual = defaults->rules.write_quorum;
        rules->write_quorum = MAX(usual, majority); /* TCF-2 */
    } else if (least > rules->write_quorum) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "min.insync.replicas (%" PRId32 ") must not be greater than "
                       "pyralog.write.quorum (%" PRId32 "); change or delete one of them",
                       least, rules->write_quorum);
    }
    return PYR_OK;
}

enum pyr_err topic_configs_change(struct cluster_topic *topic,
                                  const struct cluster_topic *defaults,
                                  const struct topic_config_changes *changes,
                                  struct pyr_error *reterr)
{
    struct cluster_settings *settings = &topic->settings;
    bool did_delete = (topic_config_number(topic, TOPIC_CONFIG_CLEANUP) & PYR_CLEANUP_DELETE) != 0;
    uint64_t changed = 0;

    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT && changes->replaces_all; key++) {
        changed |= topic_config_override(topic, key) ? KEY_BIT(key) : 0;
        remove_override(topic, key);
    }
    TRY(change_overrides(topic, changes, &changed, reterr));
    if (changed == 0) {
        return PYR_OK;
    }
    /* Kafka keeps a topic's retention limits even if cleanup.policy lacks `delete`, but
     * topic->settings does not. Restore the limits here. They are cleared again below if the policy
     * still lacks `delete`. */
    if (!did_delete) {
        changed |= KEY_BIT(TOPIC_CONFIG_RETENTION_MS) | KEY_BIT(TOPIC_CONFIG_RETENTION_BYTES);
    }
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        const struct cluster_topic *source = topic_config_override(topic, key) ? topic : defaults;
        if (changed & KEY_BIT(key)) {
            put_setting(topic, key, topic_config_number(source, key));
        }
    }
    if ((topic_config_number(topic, TOPIC_CONFIG_CLEANUP) & PYR_CLEANUP_DELETE) == 0) {
        settings->retention_ms = 0;
        settings->retention_bytes = 0;
    }
    settings->cleanup = (enum pyr_cleanup)nonzero_or(settings->cleanup, PYR_CLEANUP_DELETE);
    if (settings->policy != PARTITION_POLICY_ALWAYS && settings->interval_ms == 0) {
        settings->interval_ms =
            (uint32_t)topic_config_number(defaults, TOPIC_CONFIG_SYNC_INTERVAL_MS);
    }
    uint64_t quorum_keys = KEY_BIT(TOPIC_CONFIG_MIN_IN_SYNC) | KEY_BIT(TOPIC_CONFIG_WRITE_QUORUM);
    return changed & quorum_keys ? derive_write_quorum(topic, defaults, reterr) : PYR_OK;
}

/* -- Changes of the settings -- */

/* Return whether setting @key of @topic can take the value @number without storing a new per-topic
 * override, for example because a default or an existing override already gives that value. */
static bool is_described(const struct cluster_topic *topic,
                         const struct cluster_topic *before,
                         enum topic_config key,
                         int64_t number)
{
    bool is_retention = key == TOPIC_CONFIG_RETENTION_MS || key == TOPIC_CONFIG_RETENTION_BYTES;
    bool is_quorum = key == TOPIC_CONFIG_WRITE_QUORUM || key == TOPIC_CONFIG_READ_QUORUM;
    int64_t implied = 0;

    if (key == TOPIC_CONFIG_MIN_IN_SYNC || infos[key].use != TOPIC_CONFIG_USE_EFFECTIVE ||
        (is_retention && topic->settings.cleanup == PYR_CLEANUP_COMPACT) ||
        (key == TOPIC_CONFIG_SYNC_INTERVAL_MS && topic->settings.interval_ms == 0)) {
        return true;
    }
    if (!topic_config_override(topic, key)) {
        (void)get_setting(before, key, &implied);
        return number == implied || (is_quorum && number == topic->rules.voter_count / 2 + 1);
    }
    struct cluster_topic derived = *topic;
    put_setting(&derived, key, topic_config_number(topic, key));
    (void)get_setting(&derived, key, &implied);
    return number == implied;
}

enum pyr_err topic_configs_record(struct cluster_topic *topic,
                                  const struct cluster_topic *before,
                                  struct pyr_error *reterr)
{
    /* A native client that lowers the write quorum asks for fewer acknowledgements. */
    if (topic->rules.voter_count == before->rules.voter_count &&
        topic->rules.write_quorum < before->rules.write_quorum &&
        topic->rules.write_quorum < topic_config_quorum_min(topic)) {
        remove_override(topic, TOPIC_CONFIG_MIN_IN_SYNC);
    }
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        int64_t number = 0;
        if (get_setting(topic, key, &number) && !is_described(topic, before, key, number)) {
            TRY(put_override(topic, key, format_value(&infos[key], number).text, reterr));
        }
    }
    return PYR_OK;
}
