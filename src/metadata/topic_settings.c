/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/topic_settings.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/roll_bytes.h"
#include "io/budget.h"
#include "record/compress.h"
#include "record/tier_mark.h"

/* -- Overrides -- */

static_assert((int)TOPIC_CONFIG_COUNT <= TOPIC_OVERRIDE_KEY_MASK, "a key has seven bits");

static uint32_t key_at(const struct topic_overrides *overrides, size_t at)
{
    return (uint8_t)overrides->data[at] & TOPIC_OVERRIDE_KEY_MASK;
}

/* Return the position of the first override whose key is at least @key, or the end. */
static size_t find_override(const struct topic_overrides *overrides, uint32_t key)
{
    size_t at = 0;
    while (at < overrides->bytes && key_at(overrides, at) < key) {
        at += strlen(overrides->data + at + 1) + 2;
    }
    return at;
}

/* Return the text that @topic stores for @key, which may be inherited, or NULL. */
static const char *stored_text(const struct cluster_topic *topic, enum topic_config key)
{
    const struct topic_overrides *overrides = &topic->overrides;
    size_t at = find_override(overrides, key);
    bool is_stored = at < overrides->bytes && key_at(overrides, at) == key;
    return is_stored ? overrides->data + at + 1 : nullptr;
}

const char *topic_config_override(const struct cluster_topic *topic, enum topic_config key)
{
    const char *text = stored_text(topic, key);
    bool is_inherited = text && (text[-1] & TOPIC_OVERRIDE_INHERITED) != 0;
    return is_inherited ? nullptr : text;
}

static void remove_override(struct cluster_topic *topic, uint32_t key)
{
    struct topic_overrides *overrides = &topic->overrides;
    size_t at = find_override(overrides, key);
    size_t end = find_override(overrides, key + 1);

    memmove(overrides->data + at, overrides->data + end, overrides->bytes - end);
    overrides->bytes = (uint16_t)(overrides->bytes - (end - at));
}

static enum pyr_err put_override(struct cluster_topic *topic,
                                 uint32_t key,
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

static enum pyr_err put_inherited(struct cluster_topic *topic,
                                  uint32_t key,
                                  const char *text,
                                  struct pyr_error *reterr)
{
    struct topic_overrides *overrides = &topic->overrides;

    TRY(put_override(topic, key, text, reterr));
    overrides->data[find_override(overrides, key)] = (char)(key | TOPIC_OVERRIDE_INHERITED);
    return PYR_OK;
}

/* -- The owner -- */

uint64_t topic_account(const struct cluster_topic *topic)
{
    bool has_owner = topic->owner.account != ACCOUNT_NODE && topic->state != CLUSTER_TOPIC_PURGED;

    return has_owner ? topic->owner.account : ACCOUNT_TOPICS;
}

/* -- Values -- */

/* Return the number of the stored text of @key, or else that of the built-in default. */
static int64_t parse_override(const struct cluster_topic *topic, enum topic_config key)
{
    const char *text = stored_text(topic, key);
    const char *standard = topic_config_info(key)->standard;
    int64_t number = topic->rules.write_quorum; /* The default of min.insync.replicas. */

    /* An override can be invalid only if another version of Pyralog wrote it. */
    if ((!text || topic_config_parse(key, text, &number, nullptr) != PYR_OK) && standard) {
        enum pyr_err err = topic_config_parse(key, standard, &number, nullptr);
        ASSERT(err == PYR_OK);
    }
    return number;
}

int64_t topic_config_number(const struct cluster_topic *topic, enum topic_config key)
{
    if (key == TOPIC_CONFIG_WRITE_QUORUM) {
        return topic->rules.write_quorum;
    }
    if (key == TOPIC_CONFIG_READ_QUORUM) {
        return topic->rules.read_quorum;
    }
    if (key == TOPIC_CONFIG_UNCLEAN_ELECTION) {
        return topic->rules.unclean_election;
    }
    int index = topic_number_index(key);
    if (index < 0 ||
        (topic->numbers[index] == 0 && topic_config_info(key)->zero == TOPIC_CONFIG_ZERO_DEFAULT)) {
        return parse_override(topic, key);
    }
    return (int64_t)MIN(topic->numbers[index], (uint64_t)INT64_MAX);
}

bool topic_config_has_configured_default(const struct cluster_topic *topic, enum topic_config key)
{
    if (topic_number_index(key) < 0) {
        return stored_text(topic, key) != nullptr;
    }
    return topic_config_number(topic, key) != parse_override(topic, key);
}

/* Store @number as the value of @key, if the record of @topic has a place for it. */
static void store_number(struct cluster_topic *topic, enum topic_config key, int64_t number)
{
    int index = topic_number_index(key);

    if (key == TOPIC_CONFIG_WRITE_QUORUM) {
        topic->rules.write_quorum = (int32_t)number;
    } else if (key == TOPIC_CONFIG_READ_QUORUM) {
        topic->rules.read_quorum = (int32_t)number;
    } else if (index >= 0) {
        topic->numbers[index] = (uint64_t)number;
    }
}

static bool is_free_text(enum topic_config key)
{
    const struct topic_config_info *info = topic_config_info(key);
    return info->unit == TOPIC_CONFIG_UNIT_TEXT && !info->choices;
}

struct topic_config_value topic_config_value(const struct cluster_topic *topic,
                                             enum topic_config key)
{
    const struct topic_config_info *info = topic_config_info(key);
    const char *text = topic_config_override(topic, key);

    if (text || is_free_text(key)) {
        return topic_config_text(bytes_of_text(text ? text : info->standard));
    }
    return topic_config_format(key, topic_config_number(topic, key));
}

int32_t topic_config_quorum_min(const struct cluster_topic *topic)
{
    return topic_config_in_sync_min(topic, topic->rules.voter_count);
}

int32_t topic_config_in_sync_min(const struct cluster_topic *topic, int32_t count)
{
    bool is_set = stored_text(topic, TOPIC_CONFIG_MIN_IN_SYNC) != nullptr;
    int64_t least = is_set ? topic_config_number(topic, TOPIC_CONFIG_MIN_IN_SYNC) : 1;
    return least < count ? (int32_t)least : count;
}

uint32_t topic_batch_bytes_max(const struct cluster_topic *topic)
{
    int64_t wanted = topic_config_number(topic, TOPIC_CONFIG_MAX_MESSAGE_BYTES);
    return (uint32_t)MIN(wanted, BATCH_BYTES_MAX);
}

bool topic_is_migrating(const struct cluster_topic *topic)
{
    const char *source = topic_config_override(topic, TOPIC_CONFIG_MIGRATION_SOURCE);
    return source && source[0];
}

enum cluster_topic_state topic_state(const struct cluster_topic *topic)
{
    bool was_tiered = topic_config_override(topic, TOPIC_CONFIG_TIER_PHASE) != nullptr;
    return topic->state == CLUSTER_TOPIC_PURGED && was_tiered ? CLUSTER_TOPIC_PURGING
                                                              : topic->state;
}

struct topic_source topic_source(const struct cluster_topic *topic)
{
    static const struct topic_source none;
    const char *text = topic_config_override(topic, TOPIC_CONFIG_TIER_SOURCE);
    struct topic_source source = none;
    int32_t *numbers[] = {&source.generation, &source.epoch, &source.partition_count};

    if (!text || strspn(text, "0123456789abcdef") != (size_t)2 * LOG_ID_TOPIC_BYTES) {
        return none;
    }
    for (size_t index = 0; index < LOG_ID_TOPIC_BYTES; index++, text += 2) {
        source.id.value[index] = (uint8_t)strtoul((char[]){text[0], text[1], 0}, nullptr, 16);
    }
    for (size_t index = 0; index < COUNT_OF(numbers) && *text == ':'; index++) {
        char *end = nullptr;
        *numbers[index] = (int32_t)(strtoul(text + 1, &end, 10) & INT32_MAX);
        text = end;
    }
    return *text || source.generation == 0 || topic_id_equal(&source.id, &none.id) ? none : source;
}

uint64_t topic_tiered_segment_bytes(uint64_t local_bytes, uint64_t disk_bytes)
{
    enum { BYTES_MAX = 128 << 20, PER_DISK = 64 };

    uint64_t bytes = disk_bytes > 0 ? MIN(disk_bytes / PER_DISK, BYTES_MAX) : BYTES_MAX;
    bytes = MAX(bytes, DERIVED_SEGMENT_BYTES_MIN);
    return MIN(roll_bytes_for_limit(local_bytes), bytes);
}

struct pyr_compaction topic_config_compaction(const struct cluster_topic *topic)
{
    return (struct pyr_compaction){
        .min_compaction_lag_ms =
            (uint64_t)topic_config_number(topic, TOPIC_CONFIG_MIN_COMPACTION_LAG_MS),
        .max_compaction_lag_ms =
            (uint64_t)topic_config_number(topic, TOPIC_CONFIG_MAX_COMPACTION_LAG_MS),
        .delete_retention_ms =
            (uint64_t)topic_config_number(topic, TOPIC_CONFIG_DELETE_RETENTION_MS),
        .min_cleanable_dirty_ratio =
            (double)topic_config_number(topic, TOPIC_CONFIG_DIRTY_RATIO) / 100};
}

/* -- Defaults -- */

void topic_set_replication_factor(struct cluster_topic *topic,
                                  struct quorum_rules configured,
                                  int32_t count)
{
    const struct quorum_rules inherited = quorum_rules_inherit(configured, count);
    bool keeps_own = topic_config_override(topic, TOPIC_CONFIG_WRITE_QUORUM) &&
                     topic->rules.write_quorum >= inherited.write_quorum;

    topic->rules.voter_count = count;
    topic->rules.read_quorum = inherited.read_quorum;
    remove_override(topic, TOPIC_CONFIG_READ_QUORUM);
    if (!keeps_own) {
        topic->rules.write_quorum = inherited.write_quorum; /* TCF-3 */
        remove_override(topic, TOPIC_CONFIG_WRITE_QUORUM);
    }
}

enum pyr_err topic_note_chosen_factor(struct cluster_topic *topic,
                                      struct quorum_rules configured,
                                      struct pyr_error *reterr)
{
    if (topic->rules.voter_count >= configured.voter_count) {
        remove_override(topic, TOPIC_CONFIG_FEWER_REPLICAS);
        return PYR_OK;
    }
    return put_override(topic, TOPIC_CONFIG_FEWER_REPLICAS, "true", reterr);
}

struct quorum_rules topic_default_rules(const struct topic_defaults *defaults, uint32_t node_count)
{
    if (defaults->rules.voter_count > 0) {
        return defaults->rules;
    }
    return quorum_rules_for(defaults->rules, MIN((int32_t)node_count, REPLICATION_FACTOR_DEFAULT));
}

struct cluster_topic topic_from_defaults(const struct topic_defaults *defaults, uint32_t node_count)
{
    struct cluster_topic topic = {.partition_count = 1,
                                  .rules = topic_default_rules(defaults, node_count),
                                  .state = CLUSTER_TOPIC_ACTIVE};

    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        int64_t built_in = parse_override(&topic, key);
        int64_t number = defaults->is_set[key] ? defaults->numbers[key] : built_in;
        if (topic_number_index(key) >= 0) {
            store_number(&topic, key, number);
        } else if (number != built_in ||
                   (key == TOPIC_CONFIG_MIN_IN_SYNC && defaults->is_set[key])) {
            enum pyr_err err =
                put_inherited(&topic, key, topic_config_format(key, number).text, nullptr);
            ASSERT(err == PYR_OK);
        }
    }
    return topic;
}

/* -- Changes -- */

/* A struct topic_edit that is being applied. */
struct editor {
    struct cluster_topic *topic;
    const struct topic_edit *edit;
    struct cluster_topic before;
    bool is_changed[TOPIC_CONFIG_COUNT];
};

static bool is_in_effect(const struct cluster_topic *topic,
                         enum topic_config key,
                         struct bytes text)
{
    const struct topic_config_value value =
        is_free_text(key) ? topic_config_value(topic, key)
                          : topic_config_format(key, topic_config_number(topic, key));
    return bytes_equal(text, bytes_of_text(value.text));
}

static enum pyr_err apply_change(struct editor *editor,
                                 enum topic_config key,
                                 const struct wire_config_change *change,
                                 struct pyr_error *reterr)
{
    struct cluster_topic *topic = editor->topic;
    struct topic_config_value value = topic_config_value(topic, key);

    bool attaches =
        key == TOPIC_CONFIG_TIER_SOURCE && editor->edit->is_creation && change->value.count > 0;
    if (topic_config_info(key)->is_internal && !attaches) {
        return PYR_OK; /* Tools write back the values that they read. */
    }
    if (change->action == TOPIC_CONFIG_ACTION_ENSURE && !editor->is_changed[key] &&
        is_in_effect(topic, key, change->value)) {
        return PYR_OK;
    }
    editor->is_changed[key] = true;
    if (change->action == TOPIC_CONFIG_ACTION_DELETE) {
        const char *inherited = stored_text(editor->edit->defaults, key);
        remove_override(topic, key);
        if (inherited) {
            TRY(put_inherited(topic, key, inherited, reterr));
        }
        return PYR_OK;
    }
    if (topic_config_edit(key, change, &value, reterr) != PYR_OK) {
        err_wrap(reterr, "invalid %s", topic_config_info(key)->name);
        return PYR_ERR_INVALID;
    }
    return put_override(topic, key, value.text, reterr);
}

/* Set @key to @text, or reset it if @text is NULL. */
static enum pyr_err apply_text(struct editor *editor,
                               enum topic_config key,
                               const char *text,
                               struct pyr_error *reterr)
{
    const struct wire_config_change change = topic_config_pair(topic_config_info(key)->name, text);
    return apply_change(editor, key, &change, reterr);
}

static enum pyr_err apply_configs(struct editor *editor, struct pyr_error *reterr)
{
    const struct topic_config_changes *configs = &editor->edit->configs;

    for (enum topic_config key = 0; configs->replaces_all && key < TOPIC_CONFIG_COUNT; key++) {
        /* Leaving pyralog.migration.source out must not open a copy to producers. */
        if (topic_config_override(editor->topic, key) && key != TOPIC_CONFIG_MIGRATION_SOURCE) {
            TRY(apply_text(editor, key, nullptr, reterr));
        }
    }
    for (uint32_t index = 0; index < configs->count; index++) {
        const struct wire_config_change *change = &configs->items[index];
        enum topic_config key = topic_config_find(change->name);
        /* A client may delete an unknown setting, because MirrorMaker deletes every setting
         * that has its default value in the source cluster. */
        if (key < TOPIC_CONFIG_COUNT) {
            TRY(apply_change(editor, key, change, reterr));
        } else if (change->action != TOPIC_CONFIG_ACTION_DELETE) {
            return err_set(reterr, PYR_ERR_INVALID, "unknown topic configuration '%.80s'",
                           topic_config_text(change->name).text);
        }
    }
    return PYR_OK;
}

/* Return the number of the override of @key, or else the current default. */
static int64_t requested_number(const struct editor *editor, enum topic_config key)
{
    return topic_config_override(editor->topic, key)
               ? parse_override(editor->topic, key)
               : topic_config_number(editor->edit->defaults, key);
}

static bool applies_retention(const struct cluster_topic *topic)
{
    const char *policy = topic_config_override(topic, TOPIC_CONFIG_CLEANUP);
    bool is_empty = policy && !policy[0];
    return !is_empty && topic_config_number(topic, TOPIC_CONFIG_CLEANUP) != TOPIC_CLEANUP_COMPACT;
}

bool topic_config_is_outdated(const struct cluster_topic *topic,
                              const struct cluster_topic *defaults,
                              enum topic_config key)
{
    bool is_limit = key == TOPIC_CONFIG_RETENTION_MS || key == TOPIC_CONFIG_RETENTION_BYTES;

    if (topic_config_override(topic, key) || (is_limit && !applies_retention(topic))) {
        return false;
    }
    if (topic_number_index(key) >= 0) {
        int64_t number = topic_config_number(defaults, key);
        if (key == TOPIC_CONFIG_CLEANUP && number == 0) {
            number = TOPIC_CLEANUP_DELETE; /* A topic stores an empty policy as `delete`. */
        }
        return topic_config_number(topic, key) != number;
    }
    const char *current = stored_text(topic, key);
    const char *wanted = stored_text(defaults, key);
    if (current && wanted) {
        return strcmp(current, wanted) != 0;
    }
    return current || wanted;
}

/* As in Kafka, the retention limit @key stays set but is not applied while cleanup.policy lacks
 * `delete`. A native client cannot set such a limit, and never activates one without naming it. */
static enum pyr_err derive_retention(struct editor *editor,
                                     enum topic_config key,
                                     struct pyr_error *reterr)
{
    struct cluster_topic *topic = editor->topic;
    int64_t limit = requested_number(editor, key);

    if (!applies_retention(topic)) {
        bool is_named = editor->is_changed[key] && topic_config_override(topic, key);
        if (editor->edit->is_native && limit > 0 && is_named) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "cleanup policy 'compact' allows no retention limit; remove the limit "
                           "or use 'compact,delete'");
        }
        store_number(topic, key, 0);
    } else if (!applies_retention(&editor->before) && !editor->is_changed[key] && limit > 0) {
        if (editor->edit->is_native && !editor->edit->is_creation) {
            return apply_text(editor, key, "-1", reterr);
        }
        store_number(topic, key, limit);
    }
    return PYR_OK;
}

/* Make the read quorum and min.insync.replicas agree with a write quorum that the topic has set. */
static enum pyr_err follow_write_quorum(struct editor *editor, struct pyr_error *reterr)
{
    struct quorum_rules *rules = &editor->topic->rules;
    int32_t least = topic_config_quorum_min(editor->topic);

    if (!topic_config_override(editor->topic, TOPIC_CONFIG_WRITE_QUORUM)) {
        return PYR_OK; /* TCF-2 */
    }
    /* A default read quorum below a majority was chosen for the default write quorum. */
    if (rules->write_quorum < editor->edit->defaults->rules.write_quorum &&
        !topic_config_override(editor->topic, TOPIC_CONFIG_READ_QUORUM)) {
        rules->read_quorum = MAX(rules->read_quorum, rules->voter_count / 2 + 1);
    }
    if (least <= rules->write_quorum) {
        return PYR_OK;
    }
    /* A native client that lowers the write quorum asks for fewer acknowledgements. */
    if (editor->edit->is_native && !editor->is_changed[TOPIC_CONFIG_MIN_IN_SYNC] &&
        rules->write_quorum < editor->before.rules.write_quorum) {
        remove_override(editor->topic, TOPIC_CONFIG_MIN_IN_SYNC);
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_INVALID,
                   "min.insync.replicas (%" PRId32 ") must not be greater than "
                   "pyralog.write.quorum (%" PRId32 "); change or delete one of them",
                   least, rules->write_quorum);
}

/* Update the numbers in the topic's record from its overrides (TCF-1). */
static enum pyr_err derive_numbers(struct editor *editor, struct pyr_error *reterr)
{
    struct cluster_topic *topic = editor->topic;

    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        store_number(topic, key,
                     editor->is_changed[key] ? requested_number(editor, key)
                                             : topic_config_number(topic, key));
    }
    /* An empty cleanup.policy works like `delete` without limits. */
    if (topic_config_number(topic, TOPIC_CONFIG_CLEANUP) == 0) {
        store_number(topic, TOPIC_CONFIG_CLEANUP, TOPIC_CLEANUP_DELETE);
    }
    TRY(derive_retention(editor, TOPIC_CONFIG_RETENTION_MS, reterr));
    TRY(derive_retention(editor, TOPIC_CONFIG_RETENTION_BYTES, reterr));
    if (editor->is_changed[TOPIC_CONFIG_MIN_IN_SYNC] ||
        editor->is_changed[TOPIC_CONFIG_WRITE_QUORUM]) {
        TRY(follow_write_quorum(editor, reterr));
    }
    return PYR_OK;
}

/* Return whether the limit @local of @topic is above its limit @total. */
static bool exceeds(const struct cluster_topic *topic,
                    enum topic_config local,
                    enum topic_config total)
{
    int64_t limit = topic_config_number(topic, total);
    int64_t number = topic_config_number(topic, local);
    return limit > 0 && (number == -1 || number > limit);
}

/* Turn tiered storage on or off. */
static enum pyr_err derive_tiering(struct editor *editor, struct pyr_error *reterr)
{
    const enum topic_config key = TOPIC_CONFIG_REMOTE_STORAGE;
    struct cluster_topic *topic = editor->topic;
    int64_t phase = topic_config_number(topic, TOPIC_CONFIG_TIER_PHASE);
    bool was_on = tier_mode_of((uint32_t)phase) == TIER_ON;
    bool is_on = topic_config_number(topic, key) != 0;
    const char *refusal = nullptr;

    if (is_on && topic_config_number(topic, TOPIC_CONFIG_CLEANUP) != TOPIC_CLEANUP_DELETE) {
        refusal = "compacted topics and tables stay local; use cleanup.policy=delete";
    } else if (is_on &&
               (exceeds(topic, TOPIC_CONFIG_LOCAL_RETENTION_MS, TOPIC_CONFIG_RETENTION_MS) ||
                exceeds(topic, TOPIC_CONFIG_LOCAL_RETENTION_BYTES, TOPIC_CONFIG_RETENTION_BYTES))) {
        refusal = "local.retention.ms must not exceed retention.ms, and local.retention.bytes "
                  "must not exceed retention.bytes";
    } else if (was_on && !is_on && topic_config_number(topic, TOPIC_CONFIG_REMOTE_DELETE) == 0) {
        refusal = "uploaded records are deleted; confirm with remote.log.delete.on.disable=true, "
                  "or just pause uploads with remote.log.copy.disable=true";
    } else if (editor->is_changed[TOPIC_CONFIG_TIER_SOURCE] &&
               (!is_on || topic_source(topic).partition_count != topic->partition_count)) {
        refusal = "pyralog.remote.source is invalid; only 'pyralog cluster attach' should set it";
    } else if (is_on && !was_on && !editor->edit->has_store) {
        refusal = "the cluster needs an object store; set storage.remote.url on all nodes";
    }
    if (refusal) {
        return err_set(reterr, PYR_ERR_INVALID, "with remote.storage.enable=%s, %s",
                       is_on ? "true" : "false", refusal);
    }
    const struct topic_config_value next = topic_config_format(TOPIC_CONFIG_TIER_PHASE, phase + 1);
    return is_on == was_on ? PYR_OK
                           : put_override(topic, TOPIC_CONFIG_TIER_PHASE, next.text, reterr);
}

/* Check the rules that the range of a single setting cannot express. */
static enum pyr_err check_settings(const struct cluster_topic *topic,
                                   const struct cluster_topic *before,
                                   struct pyr_error *reterr)
{
    const struct pyr_compaction compaction = topic_config_compaction(topic);
    enum batch_codec codec = (enum batch_codec)topic_config_number(topic, TOPIC_CONFIG_COMPRESSION);
    bool is_table = topic_config_number(topic, TOPIC_CONFIG_TABLE) != 0;

    /* Each replica applies retention limits at its own time, so the tables would diverge. */
    if (is_table && topic_config_number(topic, TOPIC_CONFIG_CLEANUP) != TOPIC_CLEANUP_COMPACT) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a table must have the cleanup policy 'compact' and no retention limit; "
                       "to expire keys, write them with a TTL");
    }
    if (is_table && topic_config_number(before, TOPIC_CONFIG_TABLE) != 0 &&
        topic_config_number(topic, TOPIC_CONFIG_TABLE_PARTITIONER) !=
            topic_config_number(before, TOPIC_CONFIG_TABLE_PARTITIONER)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the partitioner of a table cannot change, because its keys would no "
                       "longer be found; export it and import it into a new table");
    }
    if (!compress_is_built_in(codec)) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "compression codec %d (%s) is not built into this node; use lz4 or gzip",
                       (int)codec, batch_codec_name(codec));
    }
    if (topic->rules.write_quorum > topic->rules.voter_count) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "pyralog.write.quorum (%" PRId32 ") must not exceed the replication factor "
                       "(%" PRId32 "); set a lower write quorum in the same request",
                       topic->rules.write_quorum, topic->rules.voter_count);
    }
    TRY(quorum_rules_check(&topic->rules, reterr));
    return compaction_settings_check(&compaction, reterr);
}

/* Pyralog ignores three settings of Kafka for durability, because it normally gives more than they
 * ask for. Refuse an edit after which it would give less. */
static enum pyr_err check_ignored_settings(const struct editor *editor, struct pyr_error *reterr)
{
    const struct cluster_topic *topic = editor->topic;
    const bool *is_changed = editor->is_changed;
    bool changes_sync =
        is_changed[TOPIC_CONFIG_SYNC] || is_changed[TOPIC_CONFIG_SYNC_INTERVAL_MS] ||
        is_changed[TOPIC_CONFIG_FLUSH_MESSAGES] || is_changed[TOPIC_CONFIG_FLUSH_MS];
    int64_t interval_ms = topic_config_number(topic, TOPIC_CONFIG_SYNC_INTERVAL_MS);
    bool asks_for_sync = topic_config_number(topic, TOPIC_CONFIG_FLUSH_MESSAGES) == 1 ||
                         topic_config_number(topic, TOPIC_CONFIG_FLUSH_MS) < interval_ms;

    if (changes_sync && asks_for_sync &&
        topic_config_number(topic, TOPIC_CONFIG_SYNC) != PYR_SYNC_ALWAYS) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "flush.messages or flush.ms asks for an earlier fsync than pyralog.sync=%s "
                       "gives; set pyralog.sync=always, or delete that setting",
                       topic_config_value(topic, TOPIC_CONFIG_SYNC).text);
    }
    bool asks_for_clean = is_changed[TOPIC_CONFIG_UNCLEAN_ELECTION] &&
                          topic_config_override(topic, TOPIC_CONFIG_UNCLEAN_ELECTION) &&
                          parse_override(topic, TOPIC_CONFIG_UNCLEAN_ELECTION) == 0;
    if (asks_for_clean && quorum_may_lose(&topic->rules)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "unclean.leader.election.enable=false cannot turn off the unclean elections "
                       "of this topic; set pyralog.write.quorum to a majority instead");
    }
    return PYR_OK;
}

enum pyr_err topic_settings_change(struct cluster_topic *topic,
                                   const struct topic_edit *edit,
                                   struct pyr_error *reterr)
{
    struct editor editor = {.topic = topic, .edit = edit, .before = *topic};

    TRY(apply_configs(&editor, reterr));
    /* A native client need not give the only cleanup policy that a new table can have. */
    if (edit->is_creation && edit->is_native &&
        !topic_config_is_named(&edit->configs, TOPIC_CONFIG_CLEANUP) &&
        topic_config_number(topic, TOPIC_CONFIG_TABLE) != 0) {
        TRY(apply_text(&editor, TOPIC_CONFIG_CLEANUP, "compact", reterr));
    }
    TRY(derive_numbers(&editor, reterr));
    TRY(derive_tiering(&editor, reterr));
    TRY(check_settings(topic, &editor.before, reterr));
    return check_ignored_settings(&editor, reterr);
}
