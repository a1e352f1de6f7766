/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Validation of a batch that a producer has sent, with the rules of Kafka's LogValidator.
 *
 * A valid checksum only shows that the batch arrived as the producer built it. If a node appended a
 * batch with malformed records, every consumer would stop at that offset. The node therefore
 * decodes each record first, with the same decompressors and the same iterator as the consumers.
 *
 * There are two steps, because a few bytes can decompress to BATCH_DECOMPRESSED_BYTES_MAX. The
 * first takes time in proportion to the size of the batch, and reports the memory and the work that
 * the second needs. The caller can then decide on which thread to run the second.
 *
 * Invariants:
 *   REC-10  If a batch passes both validation steps, a reader in the same build can decompress it
 *          and decode all its records, and their offsets have no gaps unless it is restored.
 */
#pragma once

#include "record/iterator.h"
#include "record/partitioner.h"
#include "record/schema_id.h"

/* An empty batch of 61 bytes can use up 2^31 offsets. This limit keeps a client that sends many of
 * them far from overflowing any computation on offsets. */
#define RESTORED_OFFSET_MAX (INT64_C(1) << 53)

/* A partition of a served table. */
struct table_partition {
    int32_t number;
    int32_t count; /* The table's partition count; 0 if the topic is not a table. */
    enum table_partitioner partitioner;
};

/* The rule of its topic that a well-formed record breaks. */
enum record_fault {
    RECORD_FAULT_NONE,
    RECORD_FAULT_NO_KEY,
    RECORD_FAULT_TABLE_KEY,
    RECORD_FAULT_TIMESTAMP,
    RECORD_FAULT_KEY_SCHEMA,
    RECORD_FAULT_VALUE_SCHEMA
};

/** Return the message for a record with @fault. */
const char *record_fault_text(enum record_fault fault);

/* A batch whose header is valid and whose records have yet to be validated. */
struct batch_validation {
    struct batch_header header;
    struct bytes records; /* Possibly compressed. */
    size_t scratch_bytes; /* Memory needed for decompression; 0 if none is needed. */
    /* An upper bound on the work of decompression: the decompressed size in bytes, plus a charge
     * for each input byte. 0 if the batch is not compressed. */
    size_t cost;
    bool is_restored; /* The batch comes from a backup, so its offsets may have gaps. */
    /* The caller sets this for a compacted topic. Every record must then have a key, and the batch
     * must not exceed BATCH_BYTES_MAX when decompressed. */
    bool is_compacted;
    /* If the caller sets this, every key must fit in a table and belong to this partition. */
    struct table_partition table;
    bool has_ttl; /* A result, only for a table: some record has a TTL. */
    /* If the caller sets this, no record of a compressed batch may be larger. */
    uint32_t decompressed_bytes_max;
    /* If the caller sets this, every timestamp must lie between earliest_ms and latest_ms. */
    bool has_time_limits;
    int64_t earliest_ms;
    int64_t latest_ms;
    /* If the caller sets this, each record is compared with it. One that it does not allow only
     * sets `has_unknown_schema`, unless the caller has also set `refuses_unknown_schemas`. */
    struct schema_rule schemas;
    bool has_unknown_schema;
    bool refuses_unknown_schemas;
    uint32_t schema_read; /* For the caller. */
    /* If the caller sets this, it is called for each valid record until it returns false. */
    bool (*visit)(void *ctx, const struct record_view *record);
    /* Likewise for each record with a fault. @index is the record's position in the batch. */
    bool (*reject)(void *ctx, uint32_t index, enum record_fault fault);
    void *ctx;
};

/**
 * Check that @batch is exactly one batch, with a valid checksum and a header that a producer may
 * send. @ret_validation points into @batch.
 *
 * Errors:
 *   PYR_ERR_CORRUPT      The batch is truncated, or its checksum does not match.
 *   PYR_ERR_INVALID      The producer built a malformed batch.
 *   PYR_ERR_TOO_LARGE    The batch or its declared decompressed size exceeds the limit.
 *   PYR_ERR_UNSUPPORTED  This build cannot decompress the batch.
 */
enum pyr_err batch_validate_header(struct bytes batch,
                                   struct batch_validation *ret_validation,
                                   struct pyr_error *reterr);

/**
 * Like batch_validate_header, for a batch that is restored from a backup to the log end @offset.
 *
 * Such a batch looks as compaction leaves it: it may be empty, have gaps in its offsets, and have
 * the LogAppendTime flag. It must have no producer ID, because gaps have no sequence numbers, and
 * must end at or below RESTORED_OFFSET_MAX.
 */
enum pyr_err batch_validate_restored(struct bytes batch,
                                     int64_t offset,
                                     struct batch_validation *ret_validation,
                                     struct pyr_error *reterr);

/** Like batch_validate_header, for a batch that a log may have stored, and so may have the
 * LogAppendTime flag. */
enum pyr_err batch_validate_stored(struct bytes batch,
                                   struct batch_validation *ret_validation,
                                   struct pyr_error *reterr);

/** Write an empty batch into the BATCH_HEADER_BYTES of @batch. It covers the offsets from @offset
 * to @offset_end, or as many of them as one batch should. Returns the end offset of the batch. */
int64_t batch_build_gap(struct bytes_mut batch, int64_t offset, int64_t offset_end);

/**
 * Decompress the records of @validation, if needed, and check each of them.
 *
 * Some producers leave the max timestamp unset, so it is corrected in @validation->header. The
 * caller must store that value with batch_set_max_timestamp.
 *
 * @scratch must hold @validation->scratch_bytes, aligned to COMPRESS_WORKSPACE_ALIGNMENT. Returns
 * PYR_ERR_INVALID with a message that identifies the first bad record, PYR_ERR_TOO_LARGE, or
 * PYR_ERR_OUT_OF_RANGE for a timestamp outside the limits.
 */
enum pyr_err batch_validate_records(struct batch_validation *validation,
                                    uint8_t *scratch,
                                    struct pyr_error *reterr);
