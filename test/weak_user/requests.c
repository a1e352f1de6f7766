/* SPDX-License-Identifier: Apache-2.0 */
#include "weak_user/requests.h"

#include <stdio.h>

#include "lib/case.h"
#include "node/shard/event_log.h"
#include "partition/datadir/datadir.h"
#include "protocol/kafka/session.h"
#include "record/builder.h"
#include "record/partitioner.h"
#include "wire/schema.h"
#include "wire/txn.h"

enum { RESOURCE_TOPIC = 2, RESOURCE_GROUP = 32, LONG_MS = 900000 };

struct known_topic known_topics[KNOWN_COUNT] = {{.name = SHARED_TOPIC},
                                                {.name = WEAK_TABLE},
                                                {.name = "__offsets"},
                                                {.name = TXN_TOPIC}};

bool is_among(const char *word, const char *words)
{
    size_t count = strlen(word);

    for (const char *at = strstr(words, word); at; at = strstr(at + 1, word)) {
        if (at[-1] == ' ' && at[count] == ' ') {
            return true;
        }
    }
    return false;
}

/* -- Kinds -- */

bool kind_at(uint32_t index, struct kind *ret_kind)
{
    for (int32_t key = 0; key < KAFKA_API_KEY_END; key++) {
        if (kafka_handler_of(key) && index-- == 0) {
            *ret_kind = (struct kind){kafka_api_of(key)->name, .api = kafka_api_of(key)};
            return true;
        }
    }
    for (const struct wire_op *op = wire_ops; op < wire_ops + OP_KIND_COUNT; op++) {
        if (op->request != WIRE_NO_KIND && index-- == 0) {
            *ret_kind = (struct kind){op->name, .op = op};
            return true;
        }
    }
    return false;
}

struct kind kind_named(const char *name)
{
    struct kind kind = {.name = ""};

    for (uint32_t index = 0; strcmp(kind.name, name) != 0; index++) {
        CHECK(kind_at(index, &kind));
    }
    return kind;
}

static bool kafka_has_field(enum kafka_struct type, const char *name)
{
    enum kafka_struct pending[32] = {type};

    bool is_found = false;

    for (size_t count = 1; count > 0 && !is_found;) {
        const struct kafka_layout *layout = kafka_layout_of(pending[--count]);
        for (const struct kafka_field *field = layout->fields;
             field < layout->fields + layout->field_count; field++) {
            is_found |= strcmp(field->name, name) == 0;
            pending[count] = field->row;
            count += field->type == KAFKA_TYPE_ROW;
        }
    }
    return is_found;
}

bool kind_has_field(struct kind kind, const char *name)
{
    if (kind.api) {
        return kafka_has_field(kind.api->request, name);
    }
    const struct wire_kind_row *row = wire_kind_row(kind.op->request);
    bool has_field = row->has_payload && strcmp(name, "records") == 0;
    for (uint32_t index = 0; index < row->body->field_count; index++) {
        has_field |= strcmp(row->body->fields[index].name, name) == 0;
    }
    return has_field;
}

/* -- Values for both protocols -- */

static int64_t number_for(const struct subject *subject, const char *name, int64_t otherwise)
{
    int64_t short_wait_ms = subject->never_waits ? 0 : 300;

    const struct {
        const char *names;
        int64_t number;
    } numbers[] = {
        {" index partition partition_index partition_indexes partitions ", subject->partition},
        {" producer_id producer ", subject->producer},
        {" producer_epoch epoch ", subject->epoch},
        {" generation_id generation_id_or_member_epoch generation ",
         subject->generation > 0 ? subject->generation : -1},
        {" session_timeout_ms session_ms transaction_timeout_ms ", LONG_MS},
        {" timeout_ms rebalance_timeout_ms rebalance_ms ", 30000},
        {" max_wait_ms wait_ms follower_wait_ms ", subject->waits ? LONG_MS : short_wait_ms},
        {" min_bytes bytes_min version_min ", subject->waits ? INT32_MAX : 0},
        {" max_bytes partition_max_bytes bytes_max ", (int64_t)subject->value_bytes * 16},
        {" max_records batch_size rows_max response_partition_limit ", 10},
        {" resource_type resource_types ", subject->is_variant ? RESOURCE_GROUP : RESOURCE_TOPIC},
        {" num_partitions count is_new committed level ", 1},
        {" token expected_end ", -1},
        {" session_epoch ", 0},
    };

    for (size_t index = 0; index < COUNT_OF(numbers); index++) {
        if (is_among(name, numbers[index].names)) {
            return numbers[index].number;
        }
    }
    return otherwise;
}

static void store_number(void *value, size_t bytes, int64_t number)
{
    if (bytes == sizeof(uint8_t)) {
        *(uint8_t *)value = (uint8_t)number;
    } else if (bytes == sizeof(uint16_t)) {
        *(uint16_t *)value = (uint16_t)number;
    } else if (bytes == sizeof(uint32_t)) {
        *(uint32_t *)value = (uint32_t)number;
    } else {
        *(int64_t *)value = number;
    }
}

/* If @subject selects the number @index of its request, replace @value, which has @bytes. */
static void make_extreme(const struct subject *subject, uint32_t index, void *value, size_t bytes)
{
    int64_t largest = INT64_MAX >> (64 - (8 * bytes));
    const int64_t extremes[EXTREMES_PER_NUMBER] = {-largest - 1, -1, 1, largest};
    CHECK(index < REQUEST_NUMBERS_MAX);

    if (subject->extreme_choice > 0 &&
        (subject->extreme_choice - 1) / EXTREMES_PER_NUMBER == index) {
        store_number(value, bytes, extremes[subject->extreme_choice % EXTREMES_PER_NUMBER]);
    }
}

static struct bytes filler_for(struct link *link, uint32_t bytes)
{
    return (struct bytes){memset(link_alloc(link, 1, bytes), 'x', bytes), bytes};
}

static struct bytes key_for(struct link *link, const struct subject *subject)
{
    const struct bytes name = bytes_of_text(subject->name);
    size_t bytes = MAX(name.count, subject->key_bytes);

    return (struct bytes){memcpy(link_alloc(link, 1, bytes), name.data, name.count), bytes};
}

static struct bytes batch_for(struct link *link, const struct subject *subject)
{
    const struct record record = {.timestamp = io_now_wall_ms(link->region.io),
                                  .key = key_for(link, subject),
                                  .value = filler_for(link, subject->value_bytes)};
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    size_t bytes = record.key.count + subject->value_bytes + 256;
    struct builder builder;

    if (subject->producer >= 0) {
        identity = (struct batch_identity){
            subject->producer, (int16_t)subject->epoch, .base_sequence = subject->sequence,
            .is_transactional = link->is_kafka && subject->is_variant};
    }
    builder_init(&builder, (struct bytes_mut){link_alloc(link, 1, bytes), bytes});
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    struct bytes_mut batch = builder_seal(&builder, &identity);
    return (struct bytes){batch.data, batch.count};
}

/* Return the field @name of a change to a setting. */
static struct bytes setting_for(const struct subject *subject, const char *name)
{
    const char *setting = subject->is_variant ? "share.record.lock.duration.ms" : "retention.ms";
    const char *value = subject->is_variant ? "60000" : "-1";

    return bytes_of_text(strcmp(name, "name") == 0 ? setting : value);
}

static struct bytes text_for(struct link *link, const struct subject *subject, const char *name)
{
    if (is_among(name, " name topic topic_name topic_names subscribed_topic_names ") ||
        (strcmp(name, "resource_name") == 0 && !subject->is_variant)) {
        return bytes_of_text(subject->names_new_topic ? subject->name : subject->topic->name);
    }
    if (is_among(name, " metadata committed_metadata assignment value ")) {
        return filler_for(link, MIN(subject->value_bytes, OFFSETS_METADATA_BYTES_MAX));
    }
    if (is_among(name, " member_id member ") && subject->generation > 0) {
        return bytes_of_text(subject->member);
    }
    if (is_among(name, " index prefix first end after subject instance table_indexes ")) {
        return bytes_of_text("");
    }
    return strcmp(name, "records") == 0 ? batch_for(link, subject) : bytes_of_text(subject->name);
}

/* Return whether the array @name of a request of @kind is valid only if it is empty. */
static bool stays_empty(struct kind kind, const char *name)
{
    return is_among(name, " forgotten_topics_data acknowledgement_batches topic_partitions cursor "
                          "seen_keys seen_ranges ") ||
           (strcmp(name, "assignments") == 0 && !kind_has_field(kind, "member_id"));
}

/* -- Kafka's requests -- */

static bool is_setting(const struct kafka_field *field)
{
    const struct kafka_field *entry = kafka_layout_of(KAFKA_STRUCT_config_entry)->fields;
    const struct kafka_field *change =
        kafka_layout_of(KAFKA_STRUCT_incremental_alter_configs_config)->fields;

    return field == entry || field == entry + 1 || field == change || field == change + 2;
}

static struct bytes kafka_text_for(struct link *link,
                                   struct kind kind,
                                   const struct subject *subject,
                                   const struct kafka_field *field)
{
    if (is_setting(field)) {
        return setting_for(subject, field->name);
    }
    /* In a classic group, the coordinator chooses the id of a member. */
    if (strcmp(field->name, "member_id") == 0 && kind_has_field(kind, "group_instance_id")) {
        return bytes_of_text(subject->member);
    }
    bool is_needed =
        is_among(field->name, " name group_id member_id records committed_metadata ") ||
        (strcmp(field->name, "transactional_id") == 0 && subject->is_variant);
    bool is_omitted = field->is_nullable && !field->is_array && !is_needed;
    return is_omitted ? (struct bytes){0} : text_for(link, subject, field->name);
}

static void fill_kafka_value(struct link *link,
                             struct kind kind,
                             const struct subject *subject,
                             const struct kafka_field *field,
                             void *value)
{
    if (field->type <= KAFKA_TYPE_INT64) {
        bool is_unset = is_among(field->name, " acks replication_factor ");
        kafka_number_set(field, value,
                         is_unset ? -1 : number_for(subject, field->name, field->default_value));
    } else if (field->type == KAFKA_TYPE_UUID && !subject->names_new_topic) {
        memcpy(value, subject->topic->id.value, TOPIC_ID_BYTES);
    } else if (field->type == KAFKA_TYPE_STRING || field->type == KAFKA_TYPE_BYTES) {
        *(struct bytes *)value = kafka_text_for(link, kind, subject, field);
    }
}

static void send_kafka(struct link *link,
                       struct kind kind,
                       int16_t version,
                       const struct subject *subject)
{
    union kafka_request request;
    struct kafka_walk walk;
    uint32_t number_count = 0;

    memset(&request, 0, sizeof request);
    kafka_set_defaults(kind.api->request, &request);
    kafka_walk_start(&walk, kind.api->request, version, &request);
    while (kafka_walk_next(&walk)) {
        const struct kafka_field *field = walk.field;
        void *value = walk.value;
        if (field && field->is_array) {
            value = field->type == KAFKA_TYPE_ROW ? kafka_rows_create(&link->region, field->row, 1)
                                                  : link_alloc(link, 1, field->bytes);
            bool is_empty = stays_empty(kind, field->name);
            bool is_null = is_empty && field->is_nullable && !kind_has_field(kind, "member_epoch");
            kafka_array_set(walk.value, (struct kafka_array){is_null ? nullptr : value, !is_empty});
        }
        if (field) {
            fill_kafka_value(link, kind, subject, field, value);
        }
        if (field && field->type <= KAFKA_TYPE_INT64 && field->type != KAFKA_TYPE_BOOL) {
            make_extreme(subject, number_count++, value, field->bytes);
        }
    }
    link_send_kafka(link, kind.api->key, version, &request);
}

/* -- Native requests -- */

/* Return the topic that has the log of a request of @kind, and set @ret_number to its partition. */
static const struct known_topic *topic_for(struct kind kind,
                                           const struct subject *subject,
                                           uint32_t *ret_number)
{
    const struct known_topic *topic = subject->topic;

    if (kind.op->target == WIRE_TO_COORDINATOR) {
        topic = &known_topics[KNOWN_OFFSETS];
    } else if (strncmp(kind.name, "txn", 3) == 0) {
        topic = &known_topics[KNOWN_TRANSACTIONS];
    } else if (strncmp(kind.name, "table", 5) == 0) {
        topic = &known_topics[KNOWN_TABLE];
    }
    *ret_number = topic == subject->topic
                      ? subject->partition
                      : (uint32_t)partitioner_partition(bytes_of_text(subject->name),
                                                        (int32_t)topic->partition_count);
    return topic;
}

static void fill_native_number(const struct subject *subject,
                               const struct wire_field *field,
                               void *value)
{
    int64_t number = number_for(subject, field->name, strcmp(field->name, "acks") == 0 ? 2 : 0);

    store_number(value, field->bytes, number);
}

static struct bytes native_text_for(struct link *link,
                                    struct kind kind,
                                    const struct subject *subject,
                                    const struct wire_walk *walk,
                                    const struct wire_field *field)
{
    if (strcmp(walk->levels[walk->depth].body->name, "config_change") == 0) {
        return setting_for(subject, field->name);
    }
    bool is_outsider = kind_has_field(kind, "generation") && subject->generation <= 0;
    if (strcmp(field->name, "member") == 0 && is_outsider) {
        return bytes_of_text("");
    }
    struct bytes text = text_for(link, subject, field->name);
    return (struct bytes){text.data, MIN(text.count, field->limit)};
}

static void send_native(struct link *link, struct kind kind, const struct subject *subject)
{
    const struct wire_kind_row *row = wire_kind_row(kind.op->request);
    uint32_t number = 0;
    const struct known_topic *topic = topic_for(kind, subject, &number);
    struct wire_message request = {.kind = kind.op->request};
    struct wire_walk walk;
    const char *at = nullptr;
    uint32_t number_count = 0;
    char log_name[64];

    wire_walk_begin(&walk, row->body, &request.as, WIRE_VERSION);
    for (const struct wire_field *field; (field = wire_walk_next(&walk, &at));) {
        void *value = nullptr;
        memcpy((void *)&value, (const void *)&at, sizeof value); /* The walk treats it as const. */
        if (field->type < WIRE_TYPE_FLAG) {
            fill_native_number(subject, field, value);
            make_extreme(subject, number_count++, value, field->bytes);
        } else if (field->type == WIRE_TYPE_FLAG) {
            fill_native_number(subject, field, value);
        } else if (field->type == WIRE_TYPE_LOG) {
            *(struct log_id *)value = topic->logs[number];
        } else if (field->type == WIRE_TYPE_UUID && strcmp(field->name, "topic") == 0) {
            *(struct topic_id *)value = subject->topic->id;
        } else if (field->type == WIRE_TYPE_TEXT) {
            *(struct bytes *)value = native_text_for(link, kind, subject, &walk, field);
        } else if (field->type == WIRE_TYPE_ROWS && !stays_empty(kind, field->name)) {
            void *rows = link_alloc(link, 1, field->body->bytes);
            wire_rows_set(field, value, rows, 1);
            wire_walk_enter(&walk, field, rows, 1);
        }
    }
    (void)snprintf(log_name, sizeof log_name, "%s-%u", topic->name, number);
    request.shard = dir_shard_key(log_name);
    request.payload = row->has_payload ? batch_for(link, subject) : (struct bytes){0};
    link_send_native(link, request);
}

void request_send(struct link *link,
                  struct kind kind,
                  int16_t version,
                  const struct subject *subject)
{
    if (kind.api) {
        send_kafka(link, kind, version, subject);
    } else {
        send_native(link, kind, subject);
    }
}

void subject_learn(struct subject *subject, const struct link *link)
{
    if (link->outcome != OUTCOME_SUCCESS) {
        return;
    }
    if (link->is_kafka && link->header.key == KAFKA_API_InitProducerId) {
        subject->producer = link->kafka.init_producer_id.producer_id;
        subject->epoch = link->kafka.init_producer_id.producer_epoch;
    } else if (link->is_kafka && link->header.key == KAFKA_API_JoinGroup) {
        subject->generation = link->kafka.join_group.generation_id;
        string_copy(link->kafka.join_group.member_id, subject->member, sizeof subject->member);
    } else if (!link->is_kafka && link->native.kind == WIRE_PRODUCER_ID_RESPONSE) {
        subject->producer = link->native.as.producer_id_response.producer;
        subject->epoch = link->native.as.producer_id_response.epoch;
    } else if (!link->is_kafka && link->native.kind == WIRE_GROUP_JOIN_RESPONSE) {
        subject->generation = link->native.as.group_join_response.generation;
        string_copy(bytes_of_text(subject->name), subject->member, sizeof subject->member);
    }
}
