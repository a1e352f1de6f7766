/* SPDX-License-Identifier: Apache-2.0 */
#include "assign/consumer_protocol.h"

#include <string.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/macros.h"

enum { SUBSCRIPTION_VERSION = 2, ASSIGNMENT_VERSION = 0 };

/* Assignments have the same fields up to this version. */
enum { ASSIGNMENT_VERSION_MAX = 3 };

/* -- Writing -- */

struct writer {
    uint8_t *data; /* NULL: only compute the size. */
    size_t count;
};

static void put_i16(struct writer *writer, int16_t value)
{
    if (writer->data) {
        put_be16(writer->data + writer->count, (uint16_t)value);
    }
    writer->count += sizeof value;
}

static void put_i32(struct writer *writer, int32_t value)
{
    if (writer->data) {
        put_be32(writer->data + writer->count, (uint32_t)value);
    }
    writer->count += sizeof value;
}

static void put_name(struct writer *writer, struct bytes name)
{
    ASSERT(name.count <= INT16_MAX);
    put_i16(writer, (int16_t)name.count);
    if (writer->data && name.count > 0) {
        memcpy(writer->data + writer->count, name.data, name.count);
    }
    writer->count += name.count;
}

/* Return how many consecutive entries at the start of @parts have the same topic. */
static uint32_t run_of(const struct subscription_part *parts, uint32_t count)
{
    uint32_t run = 1;
    while (run < count && bytes_equal(parts[run].topic, parts[0].topic)) {
        run++;
    }
    return run;
}

static void put_parts(struct writer *writer, const struct subscription_part *parts, uint32_t count)
{
    int32_t topics = 0;
    for (uint32_t at = 0; at < count; at += run_of(parts + at, count - at)) {
        topics++;
    }
    put_i32(writer, topics);
    for (uint32_t at = 0; at < count;) {
        uint32_t run = run_of(parts + at, count - at);
        put_name(writer, parts[at].topic);
        put_i32(writer, (int32_t)run);
        for (uint32_t end = at + run; at < end; at++) {
            put_i32(writer, (int32_t)parts[at].number);
        }
    }
}

size_t subscription_put(const struct subscription *subscription, uint8_t *data)
{
    struct writer writer = {0};
    writer.data = data;
    put_i16(&writer, SUBSCRIPTION_VERSION);
    put_i32(&writer, (int32_t)subscription->topic_count);
    for (uint32_t index = 0; index < subscription->topic_count; index++) {
        put_name(&writer, subscription->topics[index]);
    }
    put_i32(&writer, -1);
    put_parts(&writer, subscription->parts, subscription->part_count);
    put_i32(&writer, subscription->generation);
    return writer.count;
}

size_t assignment_put(const struct subscription_part *parts, uint32_t count, uint8_t *data)
{
    struct writer writer = {0};
    writer.data = data;
    put_i16(&writer, ASSIGNMENT_VERSION);
    put_parts(&writer, parts, count);
    put_i32(&writer, -1);
    return writer.count;
}

void assignment_match_version(uint8_t *data, struct bytes subscription)
{
    struct subscription_walk walk;

    subscription_begin(&walk, subscription);
    put_be16(data, (uint16_t)MIN(walk.version, ASSIGNMENT_VERSION_MAX));
}

/* -- Reading -- */

/* Stop the iteration on malformed input. */
static void walk_end(struct subscription_walk *walk)
{
    walk->is_malformed = true;
    walk->rest.count = 0;
    walk->topics = 0;
    walk->parts = 0;
}

/* Consume @count bytes. Return NULL if too few remain. */
static const uint8_t *walk_take(struct subscription_walk *walk, size_t count)
{
    const uint8_t *data = walk->rest.data;
    if (walk->rest.count < count || !data) {
        walk_end(walk);
        return nullptr;
    }
    walk->rest = (struct bytes){data + count, walk->rest.count - count};
    return data;
}

static int32_t take_i32(struct subscription_walk *walk, int32_t otherwise)
{
    const uint8_t *data = walk_take(walk, sizeof(int32_t));
    return data ? (int32_t)get_be32(data) : otherwise;
}

/* Read an element count. A negative or impossibly large count reads as 0. */
static uint32_t take_count(struct subscription_walk *walk)
{
    int32_t count = take_i32(walk, 0);
    walk->is_malformed |= count > 0 && (size_t)count > walk->rest.count;
    return count > 0 && (size_t)count <= walk->rest.count ? (uint32_t)count : 0;
}

static bool take_name(struct subscription_walk *walk, struct bytes *ret_name)
{
    const uint8_t *data = walk_take(walk, sizeof(int16_t));
    size_t count = data ? get_be16(data) : 0;
    data = data ? walk_take(walk, count) : nullptr;
    *ret_name = (struct bytes){data, data ? count : 0};
    return data != nullptr;
}

void subscription_begin(struct subscription_walk *walk, struct bytes data)
{
    *walk = (struct subscription_walk){.rest = data};
    const uint8_t *version = walk_take(walk, sizeof(int16_t));
    walk->version = version ? get_be16(version) : 0;
    walk->topics = take_count(walk);
}

bool subscription_topic(struct subscription_walk *walk, struct bytes *ret_topic)
{
    ASSERT(walk->parts == 0);
    if (walk->topics == 0) {
        return false;
    }
    walk->topics--;
    return take_name(walk, ret_topic);
}

void subscription_parts(struct subscription_walk *walk)
{
    ASSERT(walk->topics == 0);
    int32_t user_data_bytes = take_i32(walk, 0);
    if (user_data_bytes > 0) {
        (void)walk_take(walk, (size_t)user_data_bytes);
    }
    walk->topics = walk->version >= 1 ? take_count(walk) : 0;
}

int32_t subscription_generation(struct subscription_walk *walk)
{
    ASSERT(walk->topics == 0);
    return walk->version >= 2 ? take_i32(walk, -1) : -1;
}

void assignment_begin(struct subscription_walk *walk, struct bytes data)
{
    /* An assignment, like a subscription, starts with a version and a count. */
    subscription_begin(walk, data);
}

bool subscription_part(struct subscription_walk *walk, struct subscription_part *ret_part)
{
    while (walk->parts == 0 && walk->topics > 0) {
        walk->topics--;
        if (take_name(walk, &walk->topic)) {
            walk->parts = take_count(walk);
        }
    }
    if (walk->parts == 0) {
        return false;
    }
    walk->parts--;
    int32_t number = take_i32(walk, -1);
    if (number < 0) {
        walk_end(walk);
        return false;
    }
    *ret_part = (struct subscription_part){.topic = walk->topic, .number = (uint32_t)number};
    return true;
}

bool assignment_has_user_data(struct subscription_walk *walk)
{
    ASSERT(walk->topics == 0);
    return take_i32(walk, -1) > 0;
}
