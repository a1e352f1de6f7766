/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds a record batch in a buffer that the caller provides.
 *
 * The first 61 bytes are reserved for the header, and each record is encoded once, at its final
 * position. Sealing writes the header and computes the checksum. A record starts with its length,
 * so its size is known before it is written: a record that does not fit leaves the builder
 * unchanged, and the caller can seal the batch as it is.
 *
 *   buffer   | header | record 0 | record 1 | ... | free |
 *            0        61                          used   capacity
 *
 *   record   | length | attributes | timestamp delta | offset delta | key | value | headers |
 *
 * To make a compressed batch, compress builder_records() into another buffer, after 61 reserved
 * bytes, and call builder_seal_compressed to write the header there.
 *
 * Not thread-safe. See docs/reference/formats/batch.md.
 *
 * Invariants:
 *   REC-5  Iterating over a sealed batch returns exactly the records that were added, and preserves
 *          the difference between null and empty. A rejected record leaves the builder unchanged.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "base/err.h"
#include "record/batch.h"

/* A record header. The key is UTF-8 and never null. The value is null if its data is NULL. */
struct record_header {
    struct bytes key;
    struct bytes value;
};

/* A record to add. A key or value is null if its data is NULL, and empty if it has data and a count
 * of 0. */
struct record {
    int64_t timestamp; /* Milliseconds. */
    struct bytes key;
    struct bytes value;
    const struct record_header *headers; /* NULL if there are none. */
    size_t header_count;
};

/* Batch header fields that do not depend on the records. Initialize with BATCH_IDENTITY_NONE. */
struct batch_identity {
    int64_t producer_id; /* -1 if there is no producer ID. */
    int16_t producer_epoch;
    int32_t base_sequence;
    /* Overwritten by the leader on append. Compaction sets it to the original batch's base
     * offset. */
    int64_t base_offset;
    int32_t epoch;
    bool is_transactional;
};

#define BATCH_IDENTITY_NONE                                      \
    ((struct batch_identity){.producer_id = BATCH_PRODUCER_NONE, \
                             .producer_epoch = -1,               \
                             .base_sequence = -1,                \
                             .epoch = -1})

/* A batch under construction. Callers may read the fields, but must not modify them. */
struct builder {
    uint8_t *data;
    size_t capacity;
    size_t used; /* Bytes used, including the header. */
    int64_t base_timestamp;
    int64_t max_timestamp;
    int32_t record_count;
    int32_t last_offset_delta;     /* Offset delta of the last record added; -1 if empty. */
    int32_t original_offset_delta; /* Last offset delta of the batch being rewritten, or -1. */
    uint16_t attributes;           /* Attribute flags, such as the control flag. */
};

/** Start a batch in @memory, which must hold at least BATCH_HEADER_BYTES and stay valid until the
 * batch is sealed. At most BATCH_BYTES_MAX bytes are used. */
void builder_init(struct builder *builder, struct bytes_mut memory);

/** Copy the batch so far into the larger @memory, and continue it there. */
void builder_move(struct builder *builder, struct bytes_mut memory);

/** Encode @record at the next offset. The first record's timestamp becomes the base timestamp.
 * Returns PYR_ERR_TOO_LARGE if the record does not fit in the remaining space. */
enum pyr_err builder_add(struct builder *builder,
                         const struct record *record,
                         struct pyr_error *reterr);

/** Like builder_add, but at @offset_delta, which must be above that of the previous record. */
enum pyr_err builder_add_at(struct builder *builder,
                            const struct record *record,
                            int32_t offset_delta,
                            struct pyr_error *reterr);

/**
 * Start rewriting the batch with the given @header, keeping its base timestamp, flags and offset
 * range.
 *
 * Used by compaction, which adds the surviving records with builder_add_encoded. The batch keeps
 * its last offset even if that record is removed.
 */
void builder_init_from(struct builder *builder,
                       struct bytes_mut memory,
                       const struct batch_header *header);

/**
 * Copy an already encoded record, including its length varint, into the batch.
 *
 * @offset_delta and @timestamp are the record's decoded values; offset deltas must increase.
 * Returns PYR_ERR_TOO_LARGE if the record does not fit in the remaining space.
 */
enum pyr_err builder_add_encoded(struct builder *builder,
                                 struct bytes encoded,
                                 int32_t offset_delta,
                                 int64_t timestamp,
                                 struct pyr_error *reterr);

/**
 * Turn the empty @builder into a control batch, and add its single record with the key (version 0,
 * @type) and @value.
 *
 * Types 0 to 6 are Kafka's (0 is abort, 1 is commit). See record/control.h for ours.
 */
enum pyr_err builder_add_control(struct builder *builder,
                                 int16_t type,
                                 struct bytes value,
                                 int64_t timestamp,
                                 struct pyr_error *reterr);

/** Return the current size of the batch, including the header. */
static inline size_t builder_bytes(const struct builder *builder)
{
    return builder->used;
}

/** Return a view of the records encoded so far, for compression. */
struct bytes builder_records(const struct builder *builder);

/** Return an upper bound of the encoded size of @record. */
size_t builder_record_bytes_max(const struct record *record);

/** Seal the batch in place and return it. The builder must be initialized again before reuse. Only
 * a batch started with builder_init_from may be empty. */
struct bytes_mut builder_seal(struct builder *builder, const struct batch_identity *identity);

/** Seal a compressed batch by writing the header into the first BATCH_HEADER_BYTES of @compressed.
 * The rest of @compressed must be builder_records() compressed with @codec. */
void builder_seal_compressed(const struct builder *builder,
                             const struct batch_identity *identity,
                             enum batch_codec codec,
                             struct bytes_mut compressed);
