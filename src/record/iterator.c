/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The record decoder. It treats all input as untrusted.
 *
 * Decoding uses a cursor that is small enough to stay in registers. Errors are sticky: a failed
 * step marks the cursor and moves it to the end instead of returning an error, which keeps the fast
 * path to a few well-predicted branches.
 */
#include "record/iterator.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/varint.h"
#include "record/schema_id.h"

/* The bytes left to decode, and a sticky error flag. */
struct cursor {
    const uint8_t *at;
    const uint8_t *end;
    bool has_failed;
};

static inline struct bytes cursor_rest(const struct cursor *cursor)
{
    return (struct bytes){.data = cursor->at, .count = (size_t)(cursor->end - cursor->at)};
}

static inline void cursor_fail(struct cursor *cursor)
{
    ASSERT(cursor->at <= cursor->end); /* REC-3 */
    cursor->at = cursor->end;
    cursor->has_failed = true;
}

static inline int32_t cursor_varint32(struct cursor *cursor)
{
    int32_t value = 0;
    size_t bytes = varint_get32(cursor_rest(cursor), &value);
    if (bytes == 0) {
        cursor_fail(cursor);
    }
    cursor->at += bytes;
    return value;
}

static inline int64_t cursor_varint64(struct cursor *cursor)
{
    int64_t value = 0;
    size_t bytes = varint_get64(cursor_rest(cursor), &value);
    if (bytes == 0) {
        cursor_fail(cursor);
    }
    cursor->at += bytes;
    return value;
}

/* Decode a length-prefixed field. A length of -1 means null. */
static inline struct bytes cursor_field(struct cursor *cursor)
{
    int32_t count = cursor_varint32(cursor);
    if (count == -1) {
        return (struct bytes){.data = nullptr};
    }
    /* REC-3: the unsigned comparison also rejects negative lengths. */
    if ((uint64_t)(int64_t)count > (uint64_t)(cursor->end - cursor->at)) {
        cursor_fail(cursor);
        return (struct bytes){.data = nullptr};
    }
    struct bytes field = {.data = cursor->at, .count = (size_t)count};
    cursor->at += count;
    return field;
}

/* Skip @count headers. Each takes at least two bytes, so the input size bounds the loop. */
static void cursor_headers(struct cursor *cursor, int32_t count)
{
    ASSERT(cursor->at <= cursor->end); /* REC-3 */
    for (int32_t index = 0; index < count && !cursor->has_failed; index++) {
        struct bytes key = cursor_field(cursor);
        (void)cursor_field(cursor);
        if (!key.data) {
            cursor_fail(cursor);
        }
    }
}

void record_iter_init(struct record_iter *record_iter,
                      const struct batch_header *header,
                      struct bytes records)
{
    ASSERT(records.data);
    ASSERT(header->record_count >= 0);
    ASSERT(header->record_count - 1 <= header->last_offset_delta);

    *record_iter = (struct record_iter){
        .next = records.data,
        .end = records.data + records.count,
        .first = records.data,
        .base_offset = header->base_offset,
        .base_timestamp = header->base_timestamp,
        .append_time = header->max_timestamp,
        .record_count = header->record_count,
        .offset_delta_seen = -1,
        .last_offset_delta = header->last_offset_delta,
        .has_append_time = batch_has_append_time(header),
    };
}

static bool iter_fail(struct record_iter *walk, const char *reason)
{
    walk->state = RECORD_ITER_FAILED;
    walk->reason = reason;
    return false;
}

/* Finish the iteration, after the last record or after an error. */
static bool iter_finish(struct record_iter *walk)
{
    if (walk->state != RECORD_ITER_ACTIVE) {
        return false;
    }
    if (walk->next != walk->end) {
        return iter_fail(walk, "trailing bytes after the last record");
    }
    walk->state = RECORD_ITER_DONE;
    return false;
}

bool record_iter_next(struct record_iter *record_iter, struct record_view *ret_view)
{
    ASSERT(record_iter->next <= record_iter->end); /* REC-3 */
    ASSERT(record_iter->records_seen <= record_iter->record_count);

    if (record_iter->records_seen == record_iter->record_count ||
        record_iter->state != RECORD_ITER_ACTIVE) {
        return iter_finish(record_iter);
    }

    struct cursor cursor = {.at = record_iter->next, .end = record_iter->end};
    int32_t bytes = cursor_varint32(&cursor);
    if (bytes < BATCH_RECORD_BYTES_MIN - 1 || bytes > cursor.end - cursor.at) {
        return iter_fail(record_iter,
                         "record length is invalid or extends past the end of the batch");
    }
    /* Limit the cursor to this record. */
    cursor.end = cursor.at + bytes;
    cursor.at++; /* Attributes: none are defined, and Kafka's readers ignore them. */
    int64_t timestamp_delta = cursor_varint64(&cursor);
    int32_t offset_delta = cursor_varint32(&cursor);
    struct bytes key = cursor_field(&cursor);
    struct bytes value = cursor_field(&cursor);
    int32_t header_count = cursor_varint32(&cursor);
    struct bytes headers = cursor_rest(&cursor);
    if (header_count != 0) {
        cursor_headers(&cursor, header_count);
    }
    if (cursor.has_failed || header_count < 0 || cursor.at != cursor.end) {
        return iter_fail(record_iter,
                         "record fields are malformed or do not match the record length");
    }
    if (offset_delta <= record_iter->offset_delta_seen ||
        offset_delta > record_iter->last_offset_delta) {
        return iter_fail(record_iter,
                         "record offset does not increase, or exceeds the batch's last offset");
    }

    /* Add as unsigned: the delta may have wrapped around when the record was encoded. */
    int64_t timestamp =
        (int64_t)((uint64_t)record_iter->base_timestamp + (uint64_t)timestamp_delta);
    *ret_view = (struct record_view){
        .offset = record_iter->base_offset + offset_delta,
        .timestamp = record_iter->has_append_time ? record_iter->append_time : timestamp,
        .key = key,
        .value = value,
        .headers = headers,
        .header_count = header_count,
        .offset_delta = offset_delta,
        .encoded = {.data = record_iter->next, .count = (size_t)(cursor.end - record_iter->next)},
    };
    record_iter->next = cursor.end;
    record_iter->records_seen++;
    record_iter->offset_delta_seen = offset_delta;
    return true;
}

enum pyr_err record_iter_end(const struct record_iter *record_iter, struct pyr_error *reterr)
{
    ASSERT(record_iter->state != RECORD_ITER_ACTIVE);
    ASSERT(record_iter->state != RECORD_ITER_FAILED || record_iter->reason);

    if (record_iter->state == RECORD_ITER_FAILED) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "record %" PRId32 " of the batch at offset %" PRId64 ", at byte %td: %s",
                       record_iter->records_seen, record_iter->base_offset,
                       record_iter->next - record_iter->first, record_iter->reason);
    }
    ASSERT(record_iter->records_seen == record_iter->record_count); /* REC-4 */
    ASSERT(record_iter->next == record_iter->end);
    return PYR_OK;
}

/* Compares the records of a batch with a rule. Nearly all name the same schemas as the one
 * before. */
struct schema_check {
    const struct schema_rule *rule;
    const uint8_t *allowed_key; /* The prefix of an earlier key that is allowed, or NULL. */
    const uint8_t *allowed_value;
    bool has_refused;
};

/* This takes a copy, so that the caller's record need not be in memory. */
__attribute__((noinline, cold)) static bool is_allowed_slow(const struct schema_rule *rule,
                                                            struct record_view record,
                                                            bool is_key)
{
    return schema_rule_allows(rule, &record, is_key);
}

static inline void check_schema(struct schema_check *check,
                                const struct record_view *view,
                                bool is_key)
{
    const struct bytes field = is_key ? view->key : view->value;
    const uint8_t **allowed = is_key ? &check->allowed_key : &check->allowed_value;
    bool has_prefix = view->header_count == 0 && field.count >= SCHEMA_PREFIX_BYTES;

    if (!(is_key ? check->rule->keys : check->rule->values) ||
        (has_prefix && *allowed && memcmp(field.data, *allowed, SCHEMA_PREFIX_BYTES) == 0)) {
        return;
    }
    const struct record_view needed = {.key = view->key,
                                       .value = view->value,
                                       .headers = view->headers,
                                       .header_count = view->header_count};
    if (!is_allowed_slow(check->rule, needed, is_key)) {
        check->has_refused = true;
    } else if (has_prefix) {
        *allowed = field.data;
    }
}

/* This runs for every produced record. Its callers inline it with the iterator, which keeps the
 * state in registers, and lets the compiler skip what they do not use. @check may be NULL. */
static inline enum pyr_err check_produced_with(struct batch_header *header,
                                               struct bytes records,
                                               bool require_keys,
                                               struct schema_check *check,
                                               struct pyr_error *reterr)
{
    struct record_iter walk;
    struct record_view view;
    int64_t max_timestamp = -1;

    record_iter_init(&walk, header, records);
    walk.base_offset = 0; /* The leader has not assigned offsets yet. */
    for (int32_t index = 0; record_iter_next(&walk, &view); index++) {
        if (view.offset_delta != index) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "record %" PRId32 " has offset delta %" PRId32
                           ", but offset deltas must count up from 0",
                           index, view.offset_delta);
        }
        if (require_keys && record_is_null(view.key)) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "record %" PRId32 " has no key, but a compacted topic requires one",
                           index);
        }
        if (check) {
            check_schema(check, &view, true);
            check_schema(check, &view, false);
        }
        max_timestamp = MAX(view.timestamp, max_timestamp);
    }
    if (walk.state == RECORD_ITER_FAILED && walk.next == walk.end) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the header declares %" PRId32 " records, but there are only %" PRId32,
                       walk.record_count, walk.records_seen);
    }
    if (walk.state == RECORD_ITER_FAILED) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "record %" PRId32 " (the batch header declares %" PRId32
                       " records), at byte %td: %s",
                       walk.records_seen, walk.record_count, walk.next - walk.first, walk.reason);
    }
    header->max_timestamp = max_timestamp;
    return PYR_OK;
}

__attribute__((flatten)) enum pyr_err records_check_produced(struct batch_header *header,
                                                             struct bytes records,
                                                             bool require_keys,
                                                             struct pyr_error *reterr)
{
    return check_produced_with(header, records, require_keys, nullptr, reterr);
}

__attribute__((flatten)) enum pyr_err records_check_schemas(struct batch_header *header,
                                                            struct bytes records,
                                                            bool require_keys,
                                                            const struct schema_rule *rule,
                                                            bool *ret_is_allowed,
                                                            struct pyr_error *reterr)
{
    const struct schema_rule copy = *rule;
    struct schema_check check = {.rule = &copy};

    TRY(check_produced_with(header, records, require_keys, &check, reterr));
    *ret_is_allowed = !check.has_refused;
    return PYR_OK;
}

bool record_header_next(struct bytes *headers, struct record_header *ret_header)
{
    ASSERT(headers->data);
    if (headers->count == 0) {
        return false;
    }
    struct cursor cursor = {.at = headers->data, .end = headers->data + headers->count};
    struct record_header header = {.key = cursor_field(&cursor)};
    header.value = cursor_field(&cursor);
    /* record_iter_next has already validated these bytes. */
    ASSERT(!cursor.has_failed);
    ASSERT(header.key.data);

    *headers = cursor_rest(&cursor);
    *ret_header = header;
    return true;
}

bool record_header_find(const struct record_view *view,
                        struct bytes key,
                        struct record_header *ret_header)
{
    ASSERT(view->header_count > 0 || view->headers.count == 0);

    bool is_found = false;
    struct bytes rest = view->headers;
    struct record_header header;
    while (record_header_next(&rest, &header)) {
        if (bytes_equal(header.key, key)) {
            *ret_header = header;
            is_found = true;
        }
    }
    return is_found;
}

bool record_ttl_ms(const struct record_view *view, int64_t *ret_ttl_ms)
{
    enum { DECIMAL = 10, DIGITS_MAX = 18 };

    if (view->header_count == 0) {
        return false;
    }
    struct record_header header;
    if (!record_header_find(view, bytes_of_text(RECORD_TTL_HEADER), &header)) {
        return false;
    }
    /* 18 digits always fit in an int64_t. */
    if (header.value.count == 0 || header.value.count > DIGITS_MAX) {
        return false;
    }
    int64_t ttl_ms = 0;
    for (size_t index = 0; index < header.value.count; index++) {
        uint8_t digit = (uint8_t)(header.value.data[index] - '0');
        if (digit >= DECIMAL) {
            return false;
        }
        ttl_ms = ttl_ms * DECIMAL + digit;
    }
    *ret_ttl_ms = ttl_ms;
    return true;
}
