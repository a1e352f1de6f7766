/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/format.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "io/mirror.h"
#include "segment/segment_limits.h"

#define DIGEST_MAGIC         "PYRDIGST"
#define DIGEST_VERSION       2
#define DIGEST_FLAG_CLEANED  1
#define DIGEST_FLAG_SALVAGED 2

enum {
    MAGIC_BYTES = 8,
    HEADER_CRC_AT = 60,
    ENTRY_CRC_AT = 64,
    STEP_BYTES = 36,
    SEED_BYTES = 28,
    BASE64_TEXT_BYTES = 22, /* Length of 16 bytes in base64 without padding. */
    DECIMAL = 10,
    HEX_DIGITS = 2 * LOG_ID_BYTES,
};

static_assert(HEADER_CRC_AT + 4 == SEGMENT_DIGEST_HEADER_BYTES,
              "the checksum is the header's last field");
static_assert((int)SEGMENT_TAIL_AT + 2 * (int)SEGMENT_TAIL_BYTES == (int)DIGEST_ENTRIES_AT,
              "the copies fill the gap");
static_assert(ENTRY_CRC_AT + 4 == DIGEST_ENTRY_BYTES, "the checksum is the entry's last field");

static const char *const kind_text[SEGMENT_KIND_COUNT] = {
    [SEGMENT_KIND_LOG] = ".log",
    [SEGMENT_KIND_INDEX] = ".index",
    [SEGMENT_KIND_TIMEINDEX] = ".timeindex",
    [SEGMENT_KIND_DIGEST] = ".digest",
};

static const char *const suffix_text[SEGMENT_SUFFIX_COUNT] = {
    [SEGMENT_SUFFIX_NONE] = "",
    [SEGMENT_SUFFIX_CLEANED] = ".cleaned",
    [SEGMENT_SUFFIX_SWAP] = ".swap",
    [SEGMENT_SUFFIX_COPY] = IO_MIRROR_SUFFIX,
    [SEGMENT_SUFFIX_COPY_NEW] = (IO_MIRROR_SUFFIX SEGMENT_NEW_SUFFIX),
    [SEGMENT_SUFFIX_DELETED] = ".deleted",
};

static const char base64_digits[] =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/* -- Names -- */

static_assert(DIR_PATH_BYTES_MAX + LOG_NAME_BYTES_MAX + 100 <= PATH_BYTES_MAX,
              "the path of a log's directory leaves space for the names of its files");

void segment_path(char *path,
                  const char *dir,
                  int64_t offset_base,
                  enum segment_kind kind,
                  enum segment_suffix suffix)
{
    ASSERT(offset_base >= 0);
    ASSERT(kind < SEGMENT_KIND_COUNT);
    ASSERT(suffix < SEGMENT_SUFFIX_COUNT);

    int count = snprintf(path, PATH_BYTES_MAX, "%s/%020" PRId64 "%s%s", dir, offset_base,
                         kind_text[kind], suffix_text[suffix]);
    ASSERT(count < PATH_BYTES_MAX);
}

void segment_log_path(char *path, const char *dir, int64_t offset_base)
{
    segment_path(path, dir, offset_base, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_NONE);
}

bool segment_path_try_join(char *path, const char *dir, const char *name)
{
    return snprintf(path, PATH_BYTES_MAX, "%s/%s", dir, name) < PATH_BYTES_MAX;
}

void segment_path_join(char *path, const char *dir, const char *name)
{
    bool fits = segment_path_try_join(path, dir, name);
    ASSERT(fits);
}

/* Consume up to SEGMENT_NAME_DIGITS decimal digits from *@text. Fails on overflow. */
static bool parse_decimal(struct bytes *text, int64_t *ret_value)
{
    int64_t value = 0;
    size_t index = 0;
    while (index < text->count && index < SEGMENT_NAME_DIGITS && isdigit(text->data[index])) {
        int digit = text->data[index] - '0';
        if (ckd_mul(&value, value, DECIMAL) || ckd_add(&value, value, digit)) {
            return false;
        }
        index++;
    }
    if (index == 0) {
        return false;
    }
    *text = bytes_after(*text, index);
    *ret_value = value;
    return true;
}

static bool parse_extension(struct bytes tail,
                            enum segment_kind *ret_kind,
                            enum segment_suffix *ret_suffix)
{
    for (int index = 0; index < (int)SEGMENT_KIND_COUNT * (int)SEGMENT_SUFFIX_COUNT; index++) {
        enum segment_kind kind = (enum segment_kind)(index / SEGMENT_SUFFIX_COUNT);
        enum segment_suffix suffix = (enum segment_suffix)(index % SEGMENT_SUFFIX_COUNT);
        struct bytes first = bytes_of_text(kind_text[kind]);
        struct bytes last = bytes_of_text(suffix_text[suffix]);
        if (first.count + last.count == tail.count &&
            memcmp(tail.data, first.data, first.count) == 0 &&
            memcmp(tail.data + first.count, last.data, last.count) == 0) {
            *ret_kind = kind;
            *ret_suffix = suffix;
            return true;
        }
    }
    return false;
}

bool segment_name_parse(const char *name,
                        int64_t *ret_offset_base,
                        enum segment_kind *ret_kind,
                        enum segment_suffix *ret_suffix)
{
    struct bytes text = bytes_of_text(name);
    int64_t offset_base = 0;
    if (!parse_decimal(&text, &offset_base) ||
        text.data != (const uint8_t *)name + SEGMENT_NAME_DIGITS ||
        !parse_extension(text, ret_kind, ret_suffix)) {
        return false;
    }
    *ret_offset_base = offset_base;
    return true;
}

int64_t segment_name_base(const char *name, enum segment_kind kind, enum segment_suffix suffix)
{
    int64_t base = 0;
    enum segment_kind found_kind;
    enum segment_suffix found_suffix;
    bool is_segment = segment_name_parse(name, &base, &found_kind, &found_suffix);
    return is_segment && found_kind == kind && found_suffix == suffix ? base : -1;
}

bool segment_name_is_log_wide(const char *name, const char *suffix)
{
    static const char *const names[] = {
        SEGMENT_EPOCH_FILE_NAME,
        SEGMENT_METADATA_FILE_NAME,
        SEGMENT_TABLE_FILE_NAME,
        SEGMENT_DEFINITION_FILE_NAME,
        SEGMENT_INDEXES_FILE_NAME,
        SEGMENT_DELETED_FILE_NAME,
        SEGMENT_STATE_FILE_NAME,
        SEGMENT_INSTALL_FILE_NAME,
        SEGMENT_DELETED_FILE_NAME IO_MIRROR_SUFFIX,
        SEGMENT_STATE_FILE_NAME IO_MIRROR_SUFFIX,
        SEGMENT_INSTALL_FILE_NAME IO_MIRROR_SUFFIX,
    };

    for (size_t index = 0; index < COUNT_OF(names); index++) {
        size_t count = strlen(names[index]);
        if (strncmp(name, names[index], count) == 0 && strcmp(name + count, suffix) == 0) {
            return true;
        }
    }
    return false;
}

/* -- Digest file -- */

uint64_t segment_digest_next(uint64_t digest, const struct digest_input *step)
{
    ASSERT(step->offset_base >= 0);
    ASSERT(step->bytes > 0);

    uint8_t data[STEP_BYTES];

    memcpy(data, step->log.value, LOG_ID_BYTES);
    put_le64(data + 16, (uint64_t)step->offset_base);
    put_le32(data + 24, (uint32_t)step->epoch);
    put_le32(data + 28, step->bytes);
    put_le32(data + 32, step->crc);
    return checksum_digest64(digest, (struct bytes){.data = data, .count = sizeof data});
}

void segment_digest_header_put(uint8_t *data, const struct segment_digest_header *header)
{
    ASSERT(header->identity.offset_base >= 0);
    ASSERT(header->is_cleaned || header->history_count == 0);

    memset(data, 0, SEGMENT_DIGEST_HEADER_BYTES);
    memcpy(data, DIGEST_MAGIC, MAGIC_BYTES);
    put_le16(data + 8, DIGEST_VERSION);
    put_le16(data + 10, (header->is_cleaned ? DIGEST_FLAG_CLEANED : 0) |
                            (header->is_salvaged ? DIGEST_FLAG_SALVAGED : 0));
    put_le32(data + 12, DIGEST_ENTRY_BYTES);
    memcpy(data + 16, header->identity.log.value, LOG_ID_BYTES);
    put_le64(data + 32, (uint64_t)header->identity.offset_base);
    put_le32(data + 40, header->history_count);
    put_le32(data + 44, header->generation);
    put_le32(data + HEADER_CRC_AT,
             checksum_crc32c(0, (struct bytes){.data = data, .count = HEADER_CRC_AT}));
}

enum pyr_err segment_digest_header_get(const uint8_t *data,
                                       const struct segment_identity *identity,
                                       struct segment_digest_header *ret_header)
{
    ASSERT(identity->offset_base >= 0);

    uint32_t check = checksum_crc32c(0, (struct bytes){.data = data, .count = HEADER_CRC_AT});
    if (check != get_le32(data + HEADER_CRC_AT) || memcmp(data, DIGEST_MAGIC, MAGIC_BYTES) != 0) {
        return PYR_ERR_CORRUPT;
    }
    if (get_le16(data + 8) != DIGEST_VERSION || get_le32(data + 12) != DIGEST_ENTRY_BYTES) {
        return PYR_ERR_VERSION;
    }
    if (memcmp(data + 16, identity->log.value, LOG_ID_BYTES) != 0 ||
        get_le64(data + 32) != (uint64_t)identity->offset_base) {
        return PYR_ERR_FOREIGN;
    }
    *ret_header = (struct segment_digest_header){
        .identity = *identity,
        .is_cleaned = (get_le16(data + 10) & DIGEST_FLAG_CLEANED) != 0,
        .is_salvaged = (get_le16(data + 10) & DIGEST_FLAG_SALVAGED) != 0,
        .history_count = get_le32(data + 40),
        .generation = get_le32(data + 44),
    };
    return PYR_OK;
}

/* Return the checksum of an index entry. It is seeded with the log id, the segment's base offset
 * and @slot, the entry's number in the index, so that a misplaced entry is detected. */
static uint32_t entry_checksum(const uint8_t *data,
                               const struct segment_identity *identity,
                               uint32_t slot)
{
    uint8_t seed[SEED_BYTES];

    memcpy(seed, identity->log.value, LOG_ID_BYTES);
    put_le64(seed + 16, (uint64_t)identity->offset_base);
    put_le32(seed + 24, slot);
    uint32_t crc = checksum_crc32c(0, (struct bytes){.data = seed, .count = sizeof seed});
    return checksum_crc32c(crc, (struct bytes){.data = data, .count = ENTRY_CRC_AT});
}

/* A marker has more than 64 bytes, so the other 26 bits can count all markers of a segment. */
enum { ENTRY_KIND_BITS = 6 };

void digest_entry_put(uint8_t *data,
                      const struct segment_identity *identity,
                      uint32_t slot,
                      const struct digest_entry *point)
{
    ASSERT(point->timestamp_offset <= INT32_MAX);
    ASSERT(point->epoch >= -1);
    ASSERT(point->offset >= identity->offset_base);
    ASSERT(point->kind != 0);

    memset(data, 0, DIGEST_ENTRY_BYTES);
    put_le64(data, (uint64_t)point->offset);
    put_le64(data + 8, point->digest);
    put_le64(data + 16, (uint64_t)point->timestamp_max);
    put_le64(data + 24, (uint64_t)point->clock_ms);
    put_le32(data + 32, point->position);
    put_le32(data + 36, (uint32_t)point->epoch);
    put_le32(data + 40, point->timestamp_offset);
    put_le32(data + 44, point->batch_delta);
    put_le32(data + 48, point->abort_count << ENTRY_KIND_BITS | point->kind);
    put_le32(data + 52, (uint32_t)point->batch_epoch);
    put_le64(data + 56, (uint64_t)point->internal_count);
    put_le32(data + ENTRY_CRC_AT, entry_checksum(data, identity, slot));
}

static bool entry_is_in_range(const struct digest_entry *point, int64_t offset_base)
{
    if (point->kind == 0 || point->offset < offset_base || point->epoch < -1 ||
        point->internal_count < 0 || point->internal_count > point->offset ||
        point->timestamp_offset > INT32_MAX) {
        return false;
    }
    int64_t relative = point->offset - offset_base;
    bool has_batch = (point->kind & DIGEST_ENTRY_INDEX) != 0;
    int32_t batch_relative = 0;
    return !has_batch || !ckd_add(&batch_relative, relative, point->batch_delta);
}

bool digest_entry_get(const uint8_t *data,
                      const struct segment_identity *identity,
                      uint32_t slot,
                      struct digest_entry *ret_point)
{
    if (get_le32(data + ENTRY_CRC_AT) != entry_checksum(data, identity, slot)) {
        return false; /* SEG-1 */
    }
    *ret_point = (struct digest_entry){
        .offset = (int64_t)get_le64(data),
        .digest = get_le64(data + 8),
        .timestamp_max = (int64_t)get_le64(data + 16),
        .clock_ms = (int64_t)get_le64(data + 24),
        .position = get_le32(data + 32),
        .epoch = (int32_t)get_le32(data + 36),
        .timestamp_offset = get_le32(data + 40),
        .batch_delta = get_le32(data + 44),
        .kind = data[48] & ((1U << ENTRY_KIND_BITS) - 1),
        .abort_count = get_le32(data + 48) >> ENTRY_KIND_BITS,
        .batch_epoch = (int32_t)get_le32(data + 52),
        .internal_count = (int64_t)get_le64(data + 56),
    };
    return entry_is_in_range(ret_point, identity->offset_base);
}

int64_t digest_entry_position(uint32_t slot)
{
    ASSERT(slot < UINT32_MAX);

    if (slot == 0) {
        return SEGMENT_DIGEST_HEADER_BYTES;
    }
    return DIGEST_ENTRIES_AT + (int64_t)(slot - 1) * DIGEST_ENTRY_BYTES;
}

uint32_t digest_entry_slots(int64_t bytes)
{
    ASSERT(bytes >= 0);

    if (bytes < SEGMENT_DIGEST_HEADER_BYTES + DIGEST_ENTRY_BYTES) {
        return 0;
    }
    if (bytes < DIGEST_ENTRIES_AT) {
        return 1;
    }
    int64_t slots = 1 + (bytes - DIGEST_ENTRIES_AT) / DIGEST_ENTRY_BYTES;
    return slots > UINT32_MAX ? UINT32_MAX : (uint32_t)slots;
}

/* -- Kafka's index files -- */

void segment_index_entry_put(uint8_t *data, int64_t offset_base, const struct digest_entry *point)
{
    ASSERT(offset_base >= 0);

    int64_t relative = point->offset + point->batch_delta - offset_base;
    ASSERT(relative >= 0 && relative <= INT32_MAX);
    ASSERT(point->kind & DIGEST_ENTRY_INDEX);

    put_be32(data, (uint32_t)relative);
    put_be32(data + 4, point->position);
}

void segment_time_entry_put(uint8_t *data, const struct digest_entry *point)
{
    ASSERT(point->timestamp_offset <= INT32_MAX);
    ASSERT(point->timestamp_max != INT64_MIN);

    put_be64(data, (uint64_t)point->timestamp_max);
    put_be32(data + 8, point->timestamp_offset);
}

/* -- partition.metadata -- */

/* Encode like Kafka's Uuid: URL-safe base64 without padding. */
static void topic_id_put(char *text, const uint8_t *topic_id)
{
    for (size_t digit = 0; digit < BASE64_TEXT_BYTES; digit++) {
        size_t bit = digit * 6;
        unsigned high = topic_id[bit / 8];
        unsigned low = bit / 8 + 1 < LOG_ID_BYTES ? topic_id[bit / 8 + 1] : 0;
        text[digit] = base64_digits[((high << 8 | low) >> (10 - bit % 8)) & 63];
    }
}

static bool topic_id_get(struct bytes text, uint8_t *ret_topic_id)
{
    uint8_t topic_id[LOG_ID_BYTES + 1] = {0};
    if (text.count != BASE64_TEXT_BYTES) {
        return false;
    }
    for (size_t digit = 0; digit < BASE64_TEXT_BYTES; digit++) {
        const char *at = text.data[digit] ? strchr(base64_digits, text.data[digit]) : nullptr;
        if (!at) {
            return false;
        }
        size_t bit = digit * 6;
        unsigned value = (unsigned)(at - base64_digits) << (10 - bit % 8);
        topic_id[bit / 8] |= (uint8_t)(value >> 8);
        topic_id[bit / 8 + 1] |= (uint8_t)value;
    }
    memcpy(ret_topic_id, topic_id, LOG_ID_BYTES);
    return topic_id[LOG_ID_BYTES] == 0;
}

static uint32_t assignment_epoch_crc(uint32_t epoch)
{
    uint8_t data[sizeof epoch];
    put_le32(data, epoch);
    return checksum_crc32c(0, (struct bytes){data, sizeof data});
}

size_t segment_metadata_put(char *text, const struct segment_metadata *metadata)
{
    char topic_text[BASE64_TEXT_BYTES + 1] = {0};
    topic_id_put(topic_text, metadata->topic.value);
    char log_text[HEX_DIGITS + 1];
    for (size_t index = 0; index < LOG_ID_BYTES; index++) {
        (void)snprintf(log_text + 2 * index, 3, "%02x", metadata->log.value[index]);
    }
    int count = snprintf(text, SEGMENT_METADATA_BYTES_MAX, "version: 0\ntopic_id: %s\nlog_id: %s\n",
                         topic_text, log_text);
    if (metadata->assignment_epoch > 0) {
        count +=
            snprintf(text + count, SEGMENT_METADATA_BYTES_MAX - (size_t)count,
                     "assignment_epoch: %" PRIu32 " crc: %" PRIu32 "\n", metadata->assignment_epoch,
                     assignment_epoch_crc(metadata->assignment_epoch));
    }
    ASSERT(count > 0 && count < SEGMENT_METADATA_BYTES_MAX);
    return (size_t)count;
}

static bool skip_prefix(struct bytes *text, const char *prefix)
{
    struct bytes want = bytes_of_text(prefix);
    if (text->count < want.count || memcmp(text->data, want.data, want.count) != 0) {
        return false;
    }
    *text = bytes_after(*text, want.count);
    return true;
}

/* Pop one line, without its newline, from *@text. Return false if there is no newline. */
static bool next_line(struct bytes *text, struct bytes *ret_line)
{
    const uint8_t *end = text->count ? memchr(text->data, '\n', text->count) : nullptr;
    if (!end) {
        return false;
    }
    *ret_line = (struct bytes){.data = text->data, .count = (size_t)(end - text->data)};
    *text = (struct bytes){.data = end + 1, .count = text->count - ret_line->count - 1};
    return true;
}

static bool log_id_get(struct bytes text, struct log_id *ret_log)
{
    struct log_id log = {{0}};
    if (text.count != HEX_DIGITS) {
        return false;
    }
    for (size_t index = 0; index < HEX_DIGITS; index++) {
        uint8_t digit = text.data[index];
        bool is_alpha = digit >= 'a' && digit <= 'f';
        if (!is_alpha && !isdigit(digit)) {
            return false;
        }
        int value = is_alpha ? digit - 'a' + DECIMAL : digit - '0';
        log.value[index / 2] = (uint8_t)(log.value[index / 2] << 4 | value);
    }
    *ret_log = log;
    return true;
}

enum pyr_err segment_metadata_get(struct bytes text, struct segment_metadata *ret_metadata)
{
    ASSERT(text.data || text.count == 0);

    struct segment_metadata metadata = {0};
    struct bytes line = {0};
    int64_t version = 0;

    if (!next_line(&text, &line) || !skip_prefix(&line, "version: ") ||
        !parse_decimal(&line, &version) || line.count != 0) {
        return PYR_ERR_CORRUPT;
    }
    if (version != 0) {
        return PYR_ERR_VERSION;
    }
    if (!next_line(&text, &line) || !skip_prefix(&line, "topic_id: ") ||
        !topic_id_get(line, metadata.topic.value)) {
        return PYR_ERR_CORRUPT;
    }
    if (text.count == 0) {
        return PYR_ERR_FOREIGN;
    }
    if (!next_line(&text, &line) || !skip_prefix(&line, "log_id: ") ||
        !log_id_get(line, &metadata.log)) {
        return PYR_ERR_CORRUPT;
    }
    /* The optional last line says which partition reassignment created this replica. It has a
     * checksum, because a wrong number would make the node ignore or delete the replica. */
    int64_t epoch = 0;
    int64_t crc = 0;
    if (text.count > 0 && (!next_line(&text, &line) || !skip_prefix(&line, "assignment_epoch: ") ||
                           !parse_decimal(&line, &epoch) || !skip_prefix(&line, " crc: ") ||
                           !parse_decimal(&line, &crc) || line.count != 0 || epoch > UINT32_MAX ||
                           crc != assignment_epoch_crc((uint32_t)epoch))) {
        return PYR_ERR_CORRUPT;
    }
    metadata.assignment_epoch = (uint32_t)epoch;
    *ret_metadata = metadata;
    return PYR_OK;
}

/* -- leader-epoch-checkpoint -- */

size_t segment_epochs_put(char *text,
                          size_t text_bytes,
                          const struct segment_epoch *rows,
                          size_t count)
{
    ASSERT(rows || count == 0);

    ASSERT(text_bytes >= (count + 1) * SEGMENT_EPOCH_ROW_BYTES_MAX);
    size_t used = (size_t)snprintf(text, text_bytes, "0\n%zu\n", count);
    for (size_t index = 0; index < count; index++) {
        ASSERT(rows[index].epoch >= 0 && rows[index].offset_start >= 0);
        used += (size_t)snprintf(text + used, text_bytes - used, "%" PRId32 " %" PRId64 "\n",
                                 rows[index].epoch, rows[index].offset_start);
    }
    ASSERT(used < text_bytes);
    return used;
}
