/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The header of a record batch. The format is Kafka's RecordBatch v2, byte for byte.
 *
 * A client encodes a batch once, and the same bytes are written to the WAL, replicated, stored and
 * fetched. Only the base offset and the leader epoch are changed along the way. Both are outside
 * the checksummed range, so setting them writes 12 bytes and needs no pass over the data. All
 * integers are big-endian.
 *
 *   position  bytes  field                 notes
 *   0         8      base offset           offset of the first record; set by the leader
 *   8         4      length                bytes after this field; at least 49
 *   12        4      epoch                 leader epoch; set by the leader
 *   16        1      magic                 2
 *   17        4      crc                   CRC32C from position 21 to the end
 *   21        2      attributes            codec and flags; see BATCH_ATTRIBUTE_*
 *   23        4      last offset delta     last offset - base offset
 *   27        8      base timestamp        milliseconds; base of the records' deltas
 *   35        8      max timestamp         milliseconds; -1 if none
 *   43        8      producer id           -1 if none
 *   51        2      producer epoch        -1 if none
 *   53        4      base sequence         -1 if none
 *   57        4      record count
 *   61        ...    records               concatenated, and optionally compressed as a whole
 *
 * The CRC does not cover the first 21 bytes. Those bytes, and the batch's place in the log, are
 * protected by the WAL entry's checksum and, in segments, by a running hash of all batches.
 *
 * All functions are pure. See docs/reference/formats/batch.md.
 *
 * Invariants:
 *   REC-1  If batch_verify accepts a batch, nothing but its base offset and epoch has changed since
 *          its CRC was computed. Its counts and offsets are also consistent and cannot overflow.
 *   REC-2  Setting the offset and epoch changes no byte that the CRC covers.
 */
#pragma once

#include <stdckdint.h>
#include <stdint.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "base/err.h"

/* Byte positions of the header fields. */
enum {
    BATCH_OFFSET_POSITION = 0,
    BATCH_LENGTH_POSITION = 8,
    BATCH_EPOCH_POSITION = 12,
    BATCH_MAGIC_POSITION = 16,
    BATCH_CRC_POSITION = 17,
    BATCH_ATTRIBUTES_POSITION = 21,
    BATCH_LAST_OFFSET_DELTA_POSITION = 23,
    BATCH_BASE_TIMESTAMP_POSITION = 27,
    BATCH_MAX_TIMESTAMP_POSITION = 35,
    BATCH_PRODUCER_ID_POSITION = 43,
    BATCH_PRODUCER_EPOCH_POSITION = 51,
    BATCH_BASE_SEQUENCE_POSITION = 53,
    BATCH_RECORD_COUNT_POSITION = 57,
    BATCH_HEADER_BYTES = 61,

    /* The length field counts the bytes from this position on. */
    BATCH_LENGTH_END = 12,
    BATCH_LENGTH_MIN = BATCH_HEADER_BYTES - BATCH_LENGTH_END,

    BATCH_MAGIC = 2,

    /* The smallest record: one byte each for length, attributes, timestamp delta, offset delta, key
     * length, value length and header count. */
    BATCH_RECORD_BYTES_MIN = 7,
};

/* Compression codec, stored in the low bits of the attributes. The values are Kafka's. */
enum batch_codec {
    BATCH_CODEC_NONE = 0,
    BATCH_CODEC_GZIP = 1,
    BATCH_CODEC_SNAPPY = 2,
    BATCH_CODEC_LZ4 = 3,
    BATCH_CODEC_ZSTD = 4,
};

/* Bits of the attributes field. */
enum {
    BATCH_ATTRIBUTE_CODEC_MASK = 0x0007,
    BATCH_ATTRIBUTE_APPEND_TIME = 0x0008,   /* LogAppendTime: all records use the max timestamp. */
    BATCH_ATTRIBUTE_TRANSACTIONAL = 0x0010, /* Part of a transaction. */
    BATCH_ATTRIBUTE_CONTROL = 0x0020,       /* A control batch, which consumers skip. */
    /* The base timestamp is compaction's delete horizon. */
    BATCH_ATTRIBUTE_DELETE_HORIZON = 0x0040,
    BATCH_ATTRIBUTE_KNOWN_MASK = 0x007f,
};

/* Value of the producer fields in a batch without a producer ID. */
enum { BATCH_PRODUCER_NONE = -1 };

/* A decoded header. */
struct batch_header {
    int64_t base_offset;
    int32_t length; /* The raw length field. Most callers want `bytes`. */
    int32_t epoch;
    uint32_t crc;
    uint16_t attributes;
    int32_t last_offset_delta;
    int64_t base_timestamp;
    int64_t max_timestamp;
    int64_t producer_id;
    int16_t producer_epoch;
    int32_t base_sequence;
    int32_t record_count;
    uint32_t bytes; /* Size of the whole batch, including the header; derived from `length`. */
};

/** Return the compression codec of @header. Before batch_verify, it may not be a valid enum
 * value. */
static inline enum batch_codec batch_codec(const struct batch_header *header)
{
    return (enum batch_codec)(header->attributes & BATCH_ATTRIBUTE_CODEC_MASK);
}

/** Return whether @header is that of a control batch. */
static inline bool batch_is_control(const struct batch_header *header)
{
    return (header->attributes & BATCH_ATTRIBUTE_CONTROL) != 0;
}

/** Return whether @header belongs to a transaction. */
static inline bool batch_is_transactional(const struct batch_header *header)
{
    return (header->attributes & BATCH_ATTRIBUTE_TRANSACTIONAL) != 0;
}

enum batch_kind {
    BATCH_DATA,
    BATCH_MARKER,   /* Ends a transaction, and takes one record offset (record/marker.h). */
    BATCH_INTERNAL, /* Takes no record offset, and is hidden from consumers (record/control.h). */
};

/** Return the kind of the batch with @header. Markers and internal batches are control batches. */
static inline enum batch_kind batch_kind(const struct batch_header *header)
{
    if (!batch_is_control(header)) {
        return BATCH_DATA;
    }
    return batch_is_transactional(header) ? BATCH_MARKER : BATCH_INTERNAL;
}

/** Return whether the batch's timestamps were assigned by the log (LogAppendTime) rather than by
 * the producer. */
static inline bool batch_has_append_time(const struct batch_header *header)
{
    return (header->attributes & BATCH_ATTRIBUTE_APPEND_TIME) != 0;
}

/** Return the last offset of a verified batch. */
static inline int64_t batch_offset_last(const struct batch_header *header)
{
    ASSERT(header->base_offset <= INT64_MAX - 1 - header->last_offset_delta); /* REC-1 */
    return header->base_offset + header->last_offset_delta;
}

/** Return whether the offsets in @header are not negative, and their end fits into 64 bits. */
static inline bool batch_offsets_are_valid(const struct batch_header *header)
{
    int64_t end = 0;

    return header->base_offset >= 0 && header->last_offset_delta >= 0 &&
           !ckd_add(&end, header->base_offset, (int64_t)header->last_offset_delta + 1);
}

/** Return the last offset of a verified batch plus one. */
static inline int64_t batch_offset_end(const struct batch_header *header)
{
    int64_t offset_last = batch_offset_last(header);
    ASSERT(offset_last < INT64_MAX);
    return offset_last + 1;
}

/** Return the name of @codec, such as "lz4", or "unknown". */
const char *batch_codec_name(enum batch_codec codec);

/**
 * Decode the batch header at the start of @data, and check that the whole batch is present.
 *
 * Only the magic and the length are validated; batch_verify checks the rest. @data may extend past
 * the batch, and the next batch starts at @ret_header->bytes.
 *
 * Errors:
 *   PYR_ERR_OUT_OF_RANGE  @data ends inside the batch; more data may complete it.
 *   PYR_ERR_CORRUPT       @data does not start with a batch.
 *   PYR_ERR_INVALID       The batch uses the obsolete magic 0 or 1.
 *   PYR_ERR_TOO_LARGE     The batch exceeds BATCH_BYTES_MAX.
 */
enum pyr_err batch_header_read(struct bytes data,
                               struct batch_header *ret_header,
                               struct pyr_error *reterr);

/**
 * Verify the checksum and the header fields of the batch at the start of @data. @header must come
 * from batch_header_read on the same @data. The records are validated by record/iterator.h.
 *
 * Errors:
 *   PYR_ERR_CORRUPT      The checksum does not match.
 *   PYR_ERR_INVALID      Counts or offsets are inconsistent, or a reserved bit is set.
 *   PYR_ERR_UNSUPPORTED  The codec is undefined (5 to 7).
 */
enum pyr_err batch_verify(struct bytes data,
                          const struct batch_header *header,
                          struct pyr_error *reterr);

/** Call batch_header_read and then batch_verify. */
enum pyr_err batch_read_verified(struct bytes data,
                                 struct batch_header *ret_header,
                                 struct pyr_error *reterr);

/** Return the header of the batch at the start of @data, which must have been validated before. */
struct batch_header batch_header_of(struct bytes data);

/* Iterates over consecutive batches. To start, set `rest` and zero the other fields. */
struct batch_iter {
    struct bytes rest; /* The input after the current batch. */
    struct bytes data; /* The current batch. */
    struct batch_header header;
    size_t position; /* Where the current batch starts in the input, or where iteration ended. */
};

/** Advance @iter over batches that have been validated before. Returns false at the end. */
bool batch_iter_next(struct batch_iter *iter);

/** Advance @iter over untrusted input. Returns false unless batch_header_read accepts `rest`. */
bool batch_iter_try_next(struct batch_iter *iter);

/**
 * Check the additional rules for a batch sent by a producer: no gaps in the offsets, not a control
 * batch, and either complete producer fields or none.
 *
 * @header must have passed batch_verify. Returns PYR_ERR_INVALID, with a message for the first rule
 * violated.
 */
enum pyr_err batch_check_produced(const struct batch_header *header, struct pyr_error *reterr);

/** Return a view of the records section, which may be compressed, of the batch at the start of
 * @data. */
struct bytes batch_records(struct bytes data, const struct batch_header *header);

/** Return how many log offsets the batch with the encoded @header hides from consumers. An ordinary
 * batch hides none, and neither does a Kafka transaction marker. Each of Pyralog's own control
 * batches (record/control.h) hides one. Compaction replaces a run of these with one placeholder
 * batch, which hides as many offsets as the whole run did. */
int64_t batch_internal_count(const uint8_t *header);

/* A lost batch stands for offsets whose batches were destroyed, and which no index describes. It
 * has no records and no producer, and its base sequence is BATCH_SEQUENCE_LOST. */
struct batch_lost {
    int64_t offset;
    int32_t offset_count;
    int32_t epoch;
    /* No lost record is likely to be newer, so a lookup by time stops here instead of passing. */
    int64_t timestamp_max;
    bool is_internal; /* It stands for internal batches, and takes no record offsets. */
    /* It only skips offsets that may have been used. Its base timestamp is BATCH_TIME_MARGIN. */
    bool is_margin;
    /* An index shows that no abort marker is lost. Its base timestamp is BATCH_TIME_NO_ABORT. */
    bool has_no_abort;
};

enum { BATCH_SEQUENCE_LOST = -2, BATCH_TIME_MARGIN = 0, BATCH_TIME_NO_ABORT = -2 };

/* Offsets that one lost batch spans at most. Those of a segment must fit in 31 bits. */
enum { LOST_BATCH_OFFSETS_MAX = 1 << 30 };

/** Encode @lost in @data. */
void batch_build_lost(const struct batch_lost *lost, uint8_t data[BATCH_HEADER_BYTES]);

/** Return whether @header is that of a lost batch. */
static inline bool batch_is_lost(const struct batch_header *header)
{
    return header->record_count == 0 && header->producer_id == BATCH_PRODUCER_NONE &&
           header->base_sequence == BATCH_SEQUENCE_LOST;
}

/* An embedded store may divide one atomic append into several batches. All but the last have no
 * producer and this base sequence. They share a WAL entry, a segment, and a write to that
 * segment. */
enum { BATCH_SEQUENCE_CONTINUED = -3 };

/** Return whether the batch after the one with @header belongs to the same atomic append. */
static inline bool batch_is_continued(const struct batch_header *header)
{
    return header->producer_id == BATCH_PRODUCER_NONE &&
           header->base_sequence == BATCH_SEQUENCE_CONTINUED;
}

/** Return whether @header is that of a lost batch with `is_margin`. */
static inline bool batch_is_margin(const struct batch_header *header)
{
    return batch_is_lost(header) && header->base_timestamp == BATCH_TIME_MARGIN;
}

/** Set the base offset and leader epoch of the batch @data in place. The CRC stays valid. */
void batch_set_offset_and_epoch(struct bytes_mut data, int64_t base_offset, int32_t epoch);

/** Switch the batch @data to LogAppendTime with the given @timestamp, in place, and recompute its
 * CRC. */
void batch_set_append_time(struct bytes_mut data, int64_t timestamp);

/** Set the max timestamp of the batch @data in place. If that changes it, recompute the CRC. */
void batch_set_max_timestamp(struct bytes_mut data, int64_t timestamp);

/**
 * Write @header into the first BATCH_HEADER_BYTES of @data, which already contains the records, and
 * compute the CRC.
 *
 * The length and CRC are derived from @data; those in @header are ignored.
 */
void batch_seal(struct bytes_mut data, const struct batch_header *header);

/** Return the end offset of the last of @batches, which must be valid. */
int64_t batches_offset_end(struct bytes batches);

/** Return the size of the atomic appends at the start of @batches that end within @batches. */
size_t batches_whole_appends(struct bytes batches);

/** Return the first atomic append in @batches, which must be valid: one batch, or more if that is
 * continued. */
struct bytes batches_first_append(struct bytes batches);

/** Shorten @batches, which must be valid, to the whole batches that fit in @bytes_max, but keep at
 * least one. Returns the end offset of the last batch kept. */
int64_t batches_limit(struct bytes *batches, size_t bytes_max);
