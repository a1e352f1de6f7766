/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/kafka/consumer_offsets.h"

#include "base/endian.h"
#include "base/own_topics.h"
#include "node/shard/metadata_view.h"
#include "protocol/kafka/groups.h"
#include "record/iterator.h"

/* The stored formats. Later versions of the values belong to the other kinds of group. */
enum { KEY_OFFSET = 1, KEY_GROUP = 2, OFFSET_VERSION = 1, GROUP_VERSION_MAX = 2 };

/* Kafka's keys start with the same numbers. Version 3 of its values is the last without tags. */
enum { KAFKA_VALUE_VERSION = 3 };

/* A translated record is at most this much larger than the stored one. */
enum { GROWTH_BYTES_MAX = 512 };

/* -- Fields -- */

/* Consume @count bytes of @rest, or all if it has fewer. */
static struct bytes take(struct bytes *rest, uint64_t count)
{
    const struct bytes taken = {rest->data, (size_t)MIN(count, rest->count)};

    *rest = bytes_after(*rest, taken.count);
    return taken;
}

/* Consume a little-endian number of @bytes. */
static uint64_t take_number(struct bytes *rest, size_t bytes)
{
    const struct bytes taken = take(rest, bytes);
    uint8_t data[sizeof(uint64_t)] = {0};

    memcpy(data, taken.data, taken.count);
    return get_le64(data);
}

/* Consume a text whose length takes @length_bytes. */
static struct bytes take_text(struct bytes *rest, size_t length_bytes)
{
    return take(rest, take_number(rest, length_bytes));
}

/* Write as much of @data as fits into @space, and advance @space. */
static void put(struct bytes_mut *space, struct bytes data)
{
    size_t count = MIN(data.count, space->count);

    memcpy(space->data, data.data, count);
    *space = (struct bytes_mut){space->data + count, space->count - count};
}

static void put_number(struct bytes_mut *space, uint64_t number, size_t bytes)
{
    uint8_t data[sizeof number];

    put_be64(data, number);
    put(space, (struct bytes){data + sizeof data - bytes, bytes});
}

static void put_text(struct bytes_mut *space, struct bytes text, size_t length_bytes)
{
    put_number(space, text.count, length_bytes);
    put(space, text);
}

/* Write the string @text, or null if it is empty. */
static void put_optional(struct bytes_mut *space, struct bytes text)
{
    put_number(space, text.count > 0 ? text.count : UINT16_MAX, 2);
    put(space, text);
}

/* -- Records -- */

struct stored_member {
    uint64_t session_ms, rebalance_ms;
    struct bytes id, instance, client, host, subscription, assignment;
};

static struct stored_member take_member(struct bytes *rest, uint64_t version, struct bytes protocol)
{
    struct stored_member member = {.subscription = bytes_of_text("")};

    member.session_ms = take_number(rest, 4);
    member.rebalance_ms = take_number(rest, 4);
    member.id = take_text(rest, 4);
    member.instance = take_text(rest, 4);
    member.client = take_text(rest, 4);
    member.host = version > 1 ? take_text(rest, 4) : bytes_of_text("");
    for (struct bytes protocols = take_text(rest, 4); protocols.count > 0;) {
        bool is_chosen = bytes_equal(take_text(&protocols, 2), protocol);
        struct bytes metadata = take_text(&protocols, 4);
        member.subscription = is_chosen ? metadata : member.subscription;
    }
    member.assignment = take_text(rest, 4);
    return member;
}

/* Write Kafka's GroupMetadataValue. Return false unless @stored is that of a classic group. */
static bool put_group_value(struct bytes_mut *space, const struct record_view *stored)
{
    struct bytes rest = stored->value;
    uint64_t version = take_number(&rest, 1);
    if (version > GROUP_VERSION_MAX) {
        return false;
    }
    (void)take(&rest, 1); /* The state. */
    uint64_t generation = take_number(&rest, 4);
    uint64_t member_count = take_number(&rest, 4);
    uint64_t leader_index = take_number(&rest, 4);
    const struct bytes type = take_text(&rest, 4);
    const struct bytes protocol = take_text(&rest, 4);
    struct bytes leader = bytes_of_text("");
    struct bytes members = rest;
    for (uint64_t index = 0; index <= leader_index && members.count > 0; index++) {
        leader = take_member(&members, version, protocol).id;
    }
    put_number(space, KAFKA_VALUE_VERSION, 2);
    put_text(space, type, 2);
    put_number(space, generation, 4);
    put_optional(space, protocol);
    put_optional(space, leader);
    put_number(space, (uint64_t)stored->timestamp, 8);
    put_number(space, member_count, 4);
    while (rest.count > 0) {
        const struct stored_member member = take_member(&rest, version, protocol);
        put_text(space, member.id, 2);
        put_optional(space, member.instance);
        put_text(space, member.client, 2);
        put_text(space, member.host, 2);
        put_number(space, member.rebalance_ms, 4);
        put_number(space, member.session_ms, 4);
        put_text(space, member.subscription, 4);
        put_text(space, member.assignment, 4);
    }
    return true;
}

/* Write Kafka's OffsetCommitValue. Return false unless @stored is a committed offset. */
static bool put_offset_value(struct bytes_mut *space, const struct record_view *stored)
{
    struct bytes rest = stored->value;
    if (take_number(&rest, 1) != OFFSET_VERSION) {
        return false;
    }
    put_number(space, KAFKA_VALUE_VERSION, 2);
    put_number(space, take_number(&rest, 8), 8);
    uint64_t epoch = take_number(&rest, 4);
    put_number(space, epoch > 0 ? epoch : UINT32_MAX, 4);
    put_text(space, rest, 2);
    put_number(space, (uint64_t)stored->timestamp, 8);
    return true;
}

/* Write Kafka's form of the stored @key. Return false if it has none, or its topic was deleted. */
static bool put_key(struct bytes_mut *space, const struct metadata_view *view, struct bytes key)
{
    enum { TAIL_BYTES = 1 + TOPIC_ID_BYTES + 4 }; /* A NUL, the topic id and the partition. */

    uint64_t kind = take_number(&key, 1);
    bool is_offset = kind == KEY_OFFSET && key.count > TAIL_BYTES;
    const struct bytes group = take(&key, key.count - (is_offset ? TAIL_BYTES : 0));
    struct topic_id id;

    put_number(space, kind, 2);
    put_text(space,
             bytes_equal(group, bytes_of_text(KAFKA_EMPTY_GROUP)) ? bytes_of_text("") : group, 2);
    if (!is_offset) {
        return kind == KEY_GROUP;
    }
    memcpy(id.value, key.data + 1, TOPIC_ID_BYTES);
    const struct view_topic *topic = view_topic_by_id(view, &id);
    if (topic) {
        put_text(space, view_kafka_name(topic->name), 2);
        put(space, bytes_after(key, 1 + TOPIC_ID_BYTES));
    }
    return topic != nullptr;
}

/* Return a batch with the translation of @stored, or nothing. *@scratch grows as necessary. */
static struct bytes translate(struct kafka_call *call,
                              const struct record_view *stored,
                              int32_t epoch,
                              struct bytes_mut *scratch)
{
    size_t needed = stored->encoded.count + GROWTH_BYTES_MAX;
    if (!scratch->data || scratch->count < needed) {
        *scratch = (struct bytes_mut){KAFKA_NEW(call, uint8_t, 2 * needed), 2 * needed};
    }
    struct bytes_mut space = *scratch;
    if (stored->key.count == 0 || !put_key(&space, service_metadata(call->broker), stored->key)) {
        return (struct bytes){0};
    }
    struct record record = {.timestamp = stored->timestamp,
                            .key = {scratch->data, scratch->count - space.count}};
    if (!record_is_null(stored->value)) {
        record.value = (struct bytes){space.data, space.count};
        if (!(stored->key.data[0] == KEY_GROUP ? put_group_value : put_offset_value)(&space,
                                                                                     stored)) {
            return (struct bytes){0};
        }
        record.value.count -= space.count;
    }
    size_t bytes = BATCH_HEADER_BYTES + builder_record_bytes_max(&record);
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){KAFKA_NEW(call, uint8_t, bytes), bytes});
    if (builder_add(&builder, &record, nullptr) != PYR_OK) {
        return (struct bytes){0};
    }
    identity.base_offset = stored->offset;
    identity.epoch = epoch;
    const struct bytes_mut batch = builder_seal(&builder, &identity);
    return (struct bytes){batch.data, batch.count};
}

/* -- Batches -- */

/* Return a copy of @records in one piece. A batch may span two pieces. */
static struct bytes join(struct kafka_call *call, const struct kafka_records *records)
{
    size_t bytes = 0;

    for (uint32_t index = 0; index < records->piece_count; index++) {
        bytes += records->pieces[index].count;
    }
    struct bytes_mut space = {KAFKA_NEW(call, uint8_t, bytes), bytes};
    const struct bytes whole = {space.data, bytes};
    for (uint32_t index = 0; index < records->piece_count; index++) {
        put(&space, records->pieces[index]);
    }
    return whole;
}

void consumer_offsets_translate(struct kafka_call *call,
                                struct kafka_records *records,
                                int64_t offset,
                                size_t bytes_max)
{
    struct batch_iter batch = {.rest = join(call, records)};
    struct bytes *pieces = KAFKA_NEW(call, struct bytes, (bytes_max / BATCH_HEADER_BYTES) + 1);
    struct bytes_mut scratch = {0};
    size_t bytes = 0;

    *records = (struct kafka_records){pieces, 0};
    while (batch_iter_next(&batch)) {
        struct record_iter walk;
        struct record_view stored;
        record_iter_init(&walk, &batch.header, bytes_after(batch.data, BATCH_HEADER_BYTES));
        while (bytes <= bytes_max && !batch_is_control(&batch.header) &&
               record_iter_next(&walk, &stored)) {
            const struct bytes piece = stored.offset >= offset
                                           ? translate(call, &stored, batch.header.epoch, &scratch)
                                           : (struct bytes){0};
            pieces[records->piece_count] = piece;
            records->piece_count += piece.count > 0;
            bytes += piece.count;
        }
    }
}
