/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A zero-copy iterator over the records of a batch.
 *
 * Each step decodes one record into a view that points into the batch. Every length is
 * bounds-checked before use, and a record's fields must add up exactly to its declared length.
 * Record headers are validated too, so iterating over them later cannot fail.
 *
 * record_iter_next returns false both at the end and on an error; record_iter_end says which it
 * was:
 *
 *     struct record_iter walk;
 *     record_iter_init(&walk, &header, records);
 *     struct record_view view;
 *     while (record_iter_next(&walk, &view)) {
 *         ...
 *     }
 *     err = record_iter_end(&walk, reterr);
 *
 * See docs/reference/formats/batch.md.
 *
 * Invariants:
 *   REC-3  For any input, the record iterator reads only inside the buffer that holds the records,
 *          and every pointer that it returns points inside that buffer.
 *   REC-4  An iteration that ends without error has seen exactly the header's number of records,
 *          with increasing offsets inside the header's range, and has left no trailing bytes.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"
#include "record/batch.h"
#include "record/builder.h"

/* The record header that sets a time to live, in decimal milliseconds, such as "60000". */
#define RECORD_TTL_HEADER "pyr.ttl"

/* A view of a record inside a batch. A key or value is null if its data is NULL, and empty if it
 * has data and a count of 0. */
struct record_view {
    int64_t offset;
    int64_t timestamp; /* Milliseconds. */
    struct bytes key;
    struct bytes value;
    struct bytes headers; /* Still encoded; iterate with record_header_next. */
    int32_t header_count;
    int32_t offset_delta;
    struct bytes encoded; /* The whole record, its length varint included. */
};

/* The state of a record iterator. */
enum record_iter_state {
    RECORD_ITER_ACTIVE = 0,
    RECORD_ITER_DONE, /* All records were read, with no trailing bytes. */
    RECORD_ITER_FAILED,
};

/* A record iterator. Fields are private. */
struct record_iter {
    const uint8_t *next;
    const uint8_t *end;
    const uint8_t *first;
    int64_t base_offset;
    int64_t base_timestamp;
    int64_t append_time; /* Timestamp of every record, if has_append_time. */
    int32_t record_count;
    int32_t records_seen;
    int32_t offset_delta_seen; /* Offset delta of the last record read; -1 before the first. */
    int32_t last_offset_delta;
    bool has_append_time;
    enum record_iter_state state;
    const char *reason; /* Error description, in RECORD_ITER_FAILED. */
};

/**
 * Start iterating over @records, the uncompressed records of the batch described by @header.
 *
 * @header must have passed batch_verify. @records is batch_records() for an uncompressed batch, and
 * otherwise the output of compress_decode. It must stay valid while the iterator, or any record
 * that it returned, is in use.
 */
void record_iter_init(struct record_iter *record_iter,
                      const struct batch_header *header,
                      struct bytes records);

/** Advance to the next record and return whether there is one. If not, @ret_view is unchanged. */
bool record_iter_next(struct record_iter *record_iter, struct record_view *ret_view);

/** Return PYR_OK if the whole batch was decoded, or PYR_ERR_CORRUPT with a message that identifies
 * the first bad record. Call this after record_iter_next has returned false. */
enum pyr_err record_iter_end(const struct record_iter *record_iter, struct pyr_error *reterr);

/** Decode all the uncompressed @records of a producer's batch. Check that their offsets have no
 * gaps and, if @require_keys, that each has a key. On success, set the max timestamp in @header to
 * the highest timestamp of a record. */
enum pyr_err records_check_produced(struct batch_header *header,
                                    struct bytes records,
                                    bool require_keys,
                                    struct pyr_error *reterr);

/** Return whether the key or value @field is null, which is not the same as empty. */
static inline bool record_is_null(struct bytes field)
{
    return field.data == nullptr;
}

/** Decode the first record header in @headers and advance past it. Returns false if none is left.
 * Initialize @headers from the `headers` field of a decoded record (struct record_view). */
bool record_header_next(struct bytes *headers, struct record_header *ret_header);

/** Find the last header named @key in the record @view, and return whether there is one. */
bool record_header_find(const struct record_view *view,
                        struct bytes key,
                        struct record_header *ret_header);

/** Return whether @view has a well-formed TTL header, and if so store its value in @ret_ttl_ms. */
bool record_ttl_ms(const struct record_view *view, int64_t *ret_ttl_ms);
