/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The acknowledgement log: a record of acknowledged appends that survives a kill of the writer.
 *
 * After each acknowledgement, the writer emits one line with a single write() to a pipe or file:
 *
 *     pyralog-load acks 1
 *     <run> <stream> <sequence of the first record> <records> <offset of the first record>
 *
 * The first line is a header. <run> identifies one execution of pyralog-load. A stream is the
 * records that one writer appends to one partition; their sequence numbers must be consecutive.
 * All numbers are decimal. A final line without a newline was cut off by a kill and is ignored.
 *
 * For verification, the lines are loaded as acknowledged ranges per stream. acks_check() checks
 * each record that is read back against them, and acks_missing() counts the records that never
 * appeared.
 *
 * Invariants:
 *   ACK-1  The records that the load generator wrote to one stream pass verification only if three
 *          conditions hold. They appear once each and in sequence, every acknowledged record is at
 *          its acknowledged offset, and the last acknowledged record is present.
 *
 * Not thread-safe.
 */
#pragma once

#include "base/bytes.h"
#include "base/err.h"
#include "load/record.h"

#define ACKS_HEADER "pyralog-load acks 1\n"

/* The maximum length of a line, including the newline. */
#define ACKS_LINE_BYTES_MAX 96

/* One acknowledged append. */
struct ack {
    uint32_t run;
    uint32_t stream;
    uint64_t sequence; /* Sequence number of the first record. */
    uint64_t count;
    int64_t offset; /* Offset of the first record; -1 if it was not recorded. */
};

/* Records that one writer appended to one partition, acknowledged at consecutive offsets. */
struct ack_range {
    uint64_t sequence;
    uint64_t sequence_end;
    int64_t offset;
};

/* Verification state for one sequence of generated records: which were acknowledged and read. */
struct ack_stream {
    uint32_t run;
    uint32_t stream;
    uint64_t acked_end; /* Number of acknowledged records. */
    uint64_t seen_end;  /* The next sequence expected. */
    uint64_t seen_count;
    bool is_seen; /* If false, a gap is accepted where the beginning of the log was deleted. */
    struct ack_range *ranges;
    size_t range_count;
    size_t range_capacity;
    /* Index into `ranges` of the range that contains the next expected sequence number
     * (`seen_end`). If no range contains that number, the index of the first range after it. */
    size_t cursor;
};

/* A hash table of the acknowledged records of each stream. A stream is what one writer appends to
 * one partition during one run. A zeroed struct is an empty table. */
struct acks {
    struct ack_stream *rows; /* rows[].ranges are owned. */
    size_t row_count;
    uint32_t *slots; /* Index into rows plus 1; 0 is free. */
    size_t slot_count;
    uint64_t acked; /* Acknowledged records in all streams. */
    /* The partial line that has been received so far. */
    char line[ACKS_LINE_BYTES_MAX];
    size_t line_bytes;
    uint64_t line_number;
};

/* The result of checking one record. */
enum acks_verdict {
    ACKS_OK,
    ACKS_GAP,       /* Earlier records from the same writer and partition are missing. */
    ACKS_REPEATED,  /* The record is a duplicate or out of order. */
    ACKS_MISPLACED, /* The record was acknowledged at another offset. */
};

/** Format @ack into @line, which holds ACKS_LINE_BYTES_MAX bytes. Return the length. */
size_t acks_format_line(const struct ack *ack, char *line);

/** Free the memory of @acks and leave it empty. */
void acks_deinit(struct acks *acks);

/** Add @ack to the acknowledgements of its writer and partition. Return PYR_ERR_CORRUPT if its
 * sequence number does not directly follow the last acknowledged one, or PYR_ERR_NO_MEMORY. */
enum pyr_err acks_add(struct acks *acks, const struct ack *ack, struct pyr_error *reterr);

/** Add the lines in @data, which may start or end in the middle of a line. Return PYR_ERR_CORRUPT,
 * with the line number, if a line is invalid. */
enum pyr_err acks_parse(struct acks *acks, struct bytes data, struct pyr_error *reterr);

/** Add the lines of the file at @path. */
enum pyr_err acks_read(struct acks *acks, const char *path, struct pyr_error *reterr);

/**
 * Check @record, which was read at @offset of a log that starts at @offset_start.
 *
 * Each writer numbers its records in a partition from 0. The first record read from a writer may
 * have a higher number only if the beginning of the log was deleted.
 * *@ret_detail is the number of missing records for ACKS_GAP, and the acknowledged offset for
 * ACKS_MISPLACED.
 */
enum pyr_err acks_check(struct acks *acks,
                        const struct load_record *record,
                        int64_t offset,
                        int64_t offset_start,
                        enum acks_verdict *ret_verdict,
                        int64_t *ret_detail);

/** Return how many acknowledged records of @stream at or after @offset_start were not read. */
uint64_t acks_missing(const struct ack_stream *stream, int64_t offset_start);
