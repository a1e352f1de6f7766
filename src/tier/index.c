/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/index.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "io/object_store.h"
#include "record/batch.h"

#define MAGIC        "PTIX"
#define OFFSET_MAX   (INT64_MAX / 2) /* Two offsets can be added without overflow. */
#define STAMP_FORMAT "%08" PRIx32 "-%08" PRIx32 "-%08" PRIx32

enum {
    VERSION = 1,
    LOG_POSITION = 8,
    HEADER_BYTES = 64,
    ENTRY_BYTES = 92,
    LEVEL_MAX = 64,
    RANGE_BYTES_MAX = 1 << 28,
};

/* -- Encoding -- */

/* Lets one function both encode and decode. To encode, `in` and `out` are the same buffer. */
struct cursor {
    const uint8_t *in;
    uint8_t *out;
    size_t position;
};

static void code32(struct cursor *cursor, uint32_t *value)
{
    if (cursor->out) {
        put_le32(cursor->out + cursor->position, *value);
    }
    *value = get_le32(cursor->in + cursor->position);
    cursor->position += sizeof *value;
}

static void code64(struct cursor *cursor, int64_t *value)
{
    if (cursor->out) {
        put_le64(cursor->out + cursor->position, (uint64_t)*value);
    }
    *value = (int64_t)get_le64(cursor->in + cursor->position);
    cursor->position += sizeof *value;
}

static void code_stamp(struct cursor *cursor, struct tier_stamp *stamp)
{
    code32(cursor, &stamp->generation);
    code32(cursor, &stamp->epoch);
    code32(cursor, &stamp->serial);
}

static void code_header(struct cursor *cursor, struct tier_index *index)
{
    uint32_t tail_bytes = (uint32_t)index->tail.count;

    cursor->position = LOG_POSITION + LOG_ID_BYTES;
    code_stamp(cursor, &index->stamp);
    code32(cursor, &index->phase);
    code64(cursor, &index->start);
    code64(cursor, &index->end);
    code32(cursor, &index->count);
    code32(cursor, &tail_bytes);
    index->tail.count = tail_bytes;
}

static struct tier_entry code_entry(struct cursor *cursor, struct tier_entry entry)
{
    code32(cursor, &entry.level);
    code_stamp(cursor, &entry.stamp);
    code64(cursor, &entry.key_end);
    code32(cursor, &entry.position);
    code32(cursor, &entry.bytes);
    code32(cursor, &entry.crc);
    code64(cursor, &entry.first);
    code64(cursor, &entry.end);
    code64(cursor, &entry.internal_count);
    code64(cursor, &entry.timestamp_max);
    code64(cursor, &entry.clock_ms);
    code64(cursor, &entry.bytes_end);
    code32(cursor, (uint32_t *)&entry.epoch_before);
    code32(cursor, (uint32_t *)&entry.epoch);
    return entry;
}

size_t tier_index_bytes(uint32_t count, size_t tail_bytes)
{
    return HEADER_BYTES + ((size_t)count * ENTRY_BYTES) + tail_bytes + sizeof(uint32_t);
}

void tier_index_encode(const struct tier_index *index,
                       const struct tier_entry *entries,
                       struct bytes_mut out)
{
    struct cursor cursor = {.in = out.data, .out = out.data};
    struct tier_index header = *index;
    ASSERT(out.count >= tier_index_bytes(index->count, index->tail.count));

    put_le32(out.data, get_le32(MAGIC));
    put_le32(out.data + strlen(MAGIC), VERSION);
    memcpy(out.data + LOG_POSITION, index->log.value, LOG_ID_BYTES);
    code_header(&cursor, &header);
    for (uint32_t number = 0; number < index->count; number++) {
        (void)code_entry(&cursor, entries[number]);
    }
    if (index->tail.count > 0) {
        memmove(out.data + cursor.position, index->tail.data, index->tail.count);
    }
    size_t end = cursor.position + index->tail.count;
    put_le32(out.data + end, checksum_crc32c(0, (struct bytes){out.data, end}));
}

struct tier_entry tier_index_entry(const struct tier_index *index, uint32_t number)
{
    struct cursor cursor = {.in = index->entries.data, .position = (size_t)number * ENTRY_BYTES};
    ASSERT(number < index->count);

    return code_entry(&cursor, (struct tier_entry){0});
}

/* -- Verifying -- */

static bool is_offset(int64_t value)
{
    return value >= 0 && value <= OFFSET_MAX;
}

static bool entry_is_valid(const struct tier_entry *entry)
{
    return is_offset(entry->first) && is_offset(entry->end) && entry->first < entry->end &&
           is_offset(entry->key_end) && is_offset(entry->internal_count) &&
           is_offset(entry->bytes_end) && entry->level <= LEVEL_MAX && entry->bytes > 0 &&
           entry->bytes <= RANGE_BYTES_MAX;
}

enum pyr_err tier_index_decode(struct bytes data,
                               const struct log_id *log,
                               struct tier_index *ret_index)
{
    struct tier_index index = {.log = *log};
    const struct bytes covered = {data.data, data.count - sizeof(uint32_t)};

    if (data.count < tier_index_bytes(0, 0) || get_le32(data.data) != get_le32(MAGIC) ||
        checksum_crc32c(0, covered) != get_le32(data.data + covered.count)) {
        return PYR_ERR_CORRUPT;
    }
    if (get_le32(data.data + strlen(MAGIC)) != VERSION) {
        return PYR_ERR_VERSION;
    }
    code_header(&(struct cursor){.in = data.data}, &index);
    if (memcmp(data.data + LOG_POSITION, log->value, LOG_ID_BYTES) != 0 ||
        data.count != tier_index_bytes(index.count, index.tail.count) || !is_offset(index.start) ||
        !is_offset(index.end)) {
        return PYR_ERR_CORRUPT;
    }
    index.entries = (struct bytes){data.data + HEADER_BYTES, (size_t)index.count * ENTRY_BYTES};
    index.tail.data = index.entries.data + index.entries.count;
    int64_t end = 0;
    for (uint32_t number = 0; number < index.count; number++) {
        const struct tier_entry entry = tier_index_entry(&index, number);
        if (!entry_is_valid(&entry) || (number > 0 && entry.first != end)) {
            return PYR_ERR_CORRUPT;
        }
        end = entry.end;
    }
    *ret_index = index;
    return PYR_OK;
}

bool tier_index_is_child(const struct tier_index *index, const struct tier_entry *parent)
{
    for (uint32_t number = 0; number < index->count; number++) {
        if (tier_index_entry(index, number).level >= parent->level) {
            return false; /* A descent would never end. */
        }
    }
    return index->count > 0 && get_le32(index->tail.data + index->tail.count) == parent->crc &&
           tier_index_entry(index, 0).first == parent->first &&
           tier_index_entry(index, index->count - 1).end == parent->end;
}

bool tier_block_is_valid(struct bytes data, const struct tier_entry *block)
{
    struct batch_iter iter = {.rest = data};
    int64_t internal_count = block->internal_count;
    int64_t end = 0;

    while (batch_iter_try_next(&iter)) {
        if (!is_offset(iter.header.base_offset) || iter.header.last_offset_delta < 0 ||
            iter.header.base_offset - internal_count < end) {
            return false;
        }
        internal_count += batch_internal_count(iter.data.data);
        end = batch_offset_end(&iter.header) - internal_count;
    }
    return iter.rest.count == 0 && end <= block->end;
}

/* -- Searching -- */

bool tier_index_find(const struct tier_index *index,
                     struct tier_query query,
                     struct tier_entry *ret_entry)
{
    for (uint32_t number = 0; number < index->count; number++) {
        const struct tier_entry entry = tier_index_entry(index, number);
        const int64_t fields[] = {[TIER_BY_TIME] = entry.timestamp_max,
                                  [TIER_BY_EPOCH] = entry.epoch,
                                  [TIER_BY_CLOCK] = entry.clock_ms,
                                  [TIER_BY_BYTES] = entry.bytes_end};
        if (entry.end > query.from &&
            (query.field == TIER_BY_OFFSET || fields[query.field] > query.above)) {
            *ret_entry = entry;
            return true;
        }
    }
    return false;
}

struct tier_entry tier_entry_parent(const struct tier_entry *entries,
                                    uint32_t count,
                                    struct tier_stamp stamp,
                                    uint32_t position,
                                    struct bytes encoded)
{
    ASSERT(count > 0);
    struct tier_entry parent = entries[count - 1];

    parent.stamp = stamp;
    parent.key_end = parent.end;
    parent.position = position;
    parent.bytes = (uint32_t)encoded.count;
    parent.crc = get_le32(encoded.data + encoded.count - sizeof parent.crc);
    parent.first = entries[0].first;
    parent.internal_count = entries[0].internal_count;
    parent.epoch_before = entries[0].epoch_before;
    for (const struct tier_entry *entry = entries; entry < entries + count; entry++) {
        parent.level = MAX(parent.level, entry->level + 1);
        parent.timestamp_max = MAX(parent.timestamp_max, entry->timestamp_max);
    }
    return parent;
}

/* -- Keys -- */

void tier_key_prefix(char *ret_key, const struct log_id *log, char kind)
{
    int used = snprintf(ret_key, OBJECT_KEY_BYTES, "topics/%016" PRIx64 "%08" PRIx32 "/",
                        get_be64(log->value), get_be32(log->value + sizeof(uint64_t)));
    if (kind != 0) {
        (void)snprintf(ret_key + used, OBJECT_KEY_BYTES - (size_t)used, "%08" PRIx32 "/%c/",
                       get_be32(log->value + LOG_ID_TOPIC_BYTES), kind);
    }
}

void tier_key_manifest(char *ret_key, const struct log_id *log, struct tier_stamp stamp)
{
    tier_key_prefix(ret_key, log, 'm');
    size_t used = strlen(ret_key);
    (void)snprintf(ret_key + used, OBJECT_KEY_BYTES - used, STAMP_FORMAT, stamp.generation,
                   stamp.epoch, stamp.serial);
}

void tier_key_data(char *ret_key, const struct log_id *log, int64_t end, struct tier_stamp stamp)
{
    tier_key_prefix(ret_key, log, 'd');
    size_t used = strlen(ret_key);
    (void)snprintf(ret_key + used, OBJECT_KEY_BYTES - used, "%016" PRIx64 "-" STAMP_FORMAT,
                   (uint64_t)end, stamp.generation, stamp.epoch, stamp.serial);
}

/* Match @key against @pattern, in which 'W' is a hexadecimal 32-bit word to store in @words. */
static bool key_match(const char *key, const char *pattern, uint32_t *words)
{
    static const char digits[] = "0123456789abcdef";

    for (; *pattern; pattern++) {
        if (*pattern != 'W' && *key++ != *pattern) {
            return false;
        }
        if (*pattern == 'W' && strspn(key, digits) < 2 * sizeof *words) {
            return false;
        }
        for (size_t digit = 0; *pattern == 'W' && digit < 2 * sizeof *words; digit++) {
            *words = *words << 4 | (uint32_t)(strchr(digits, *key++) - digits);
        }
        words += *pattern == 'W';
    }
    return *key == '\0';
}

struct tier_key tier_key_parse(const char *key)
{
    enum { END = LOG_ID_BYTES / sizeof(uint32_t), STAMP = END + 2, WORDS = STAMP + 3, BITS = 32 };

    uint32_t words[WORDS] = {0};
    bool is_data = key_match(key, "topics/WWW/W/d/WW-W-W-W", words) && words[END] <= INT32_MAX;
    if (!is_data && !key_match(key, "topics/WWW/W/m/W-W-W", words)) {
        return (struct tier_key){.kind = TIER_KEY_OTHER};
    }
    const uint32_t *stamp = &words[is_data ? STAMP : END];
    struct tier_key parsed = {.kind = is_data ? TIER_KEY_DATA : TIER_KEY_MANIFEST,
                              .stamp = {stamp[0], stamp[1], stamp[2]}};
    for (size_t index = 0; index < END; index++) {
        put_be32(parsed.log.value + (index * sizeof *words), words[index]);
    }
    if (is_data) {
        parsed.end = (int64_t)((uint64_t)words[END] << BITS | words[END + 1]);
    }
    return parsed;
}

void tier_deleted_key(char *ret_key, const struct log_id *log, uint32_t generation)
{
    tier_key_prefix(ret_key, log, 0);
    size_t count = strlen(ret_key);
    (void)snprintf(ret_key + count, OBJECT_KEY_BYTES - count, "deleted-%08x", generation);
}

uint32_t tier_owner_generation(const char *key)
{
    char claim[OBJECT_KEY_BYTES];
    uint32_t generation = (uint32_t)strtoul(key + strlen("owner/"), nullptr, 16);
    (void)snprintf(claim, sizeof claim, TIER_OWNER_KEY, generation);
    return strcmp(key, claim) == 0 ? generation : 0;
}
