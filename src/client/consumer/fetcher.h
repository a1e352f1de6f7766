/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads one partition sequentially, with prefetching.
 *
 * As soon as one fetch response arrives, the next fetch is sent, so the network overlaps with
 * processing. At the end of the log the fetch is a long poll. Records point directly into the
 * response frame, after their batch's checksum has been verified; only compressed batches are
 * copied.
 *
 * Invariants:
 *   RDR-1  records are returned in offset order, once each, and none is skipped without an error
 *
 * One thread at a time may use a reader. It holds at most two responses and one decompressed batch.
 */
#pragma once

#include "pyralog.h"

#include "client/client.h"
#include "record/iterator.h"
#include "record/marker.h"

struct client_reader;

/* Limits the memory that several readers use for decompressed batches. */
struct reader_budget {
    /** Count @bytes, which are negative when memory is freed. Return false if they do not fit; the
     * read then times out, and the next one tries again. NULL: no limit. */
    bool (*charge)(void *ctx, int64_t bytes);
    void *ctx;
};

struct client_reader_options {
    struct client_partition *partition;
    int64_t offset;     /* Start offset; may be inside a batch. */
    int64_t offset_end; /* Stop before this offset; 0: never stop. */
    /* Leader epoch of the record before `offset`, or 0 if it is unknown. With it, the first fetch
     * detects whether the log was truncated since a group committed that offset. */
    int32_t epoch;
    /* Fail if compaction has removed a tombstone that the reader has not read, even when it reads
     * from the log start. Set this if the application already holds keys from an earlier read, and
     * so must learn of their deletion. */
    bool needs_tombstones;
    bool reads_uncommitted; /* Read up to the high watermark, as in struct pyr_consumer_options. */
    enum pyr_level level;
    /* Selects one of the client's several connections to each node; see client_call.lane. */
    uint32_t lane;
    uint32_t bytes_max; /* Response size limit, unless one batch is larger; 0: the default. */
    /* Called on an I/O thread when a response arrives. Must not block or call the reader. May be
     * NULL. */
    void (*on_response)(void *ctx);
    void *on_response_ctx;
    /* Limits the memory for decompressed batches, or NULL for no limit. It must outlive the
     * reader. */
    const struct reader_budget *budget;
};

/* A log position to look up. */
enum client_position {
    CLIENT_POSITION_START, /* The log start offset. */
    CLIENT_POSITION_END,   /* The leader's last stable offset. */
    CLIENT_POSITION_TIME,  /* The first record at or after a timestamp. */
    /* An offset such that every record at or after it has a timestamp later than the given one. If
     * the lookup returns INT64_MAX, the caller must repeat it. */
    CLIENT_POSITION_TIME_END,
    CLIENT_POSITION_END_LOCAL, /* One replica's last stable offset; works without a leader. */
    /* The first offset on disk. Older records are only in the object store. */
    CLIENT_POSITION_DISK_START = 6,
    /* A flag that makes a lookup go up to the high watermark instead of the last stable offset. */
    CLIENT_POSITION_UNCOMMITTED = 8,
};

/** Return @position, with the flag CLIENT_POSITION_UNCOMMITTED if @reads_uncommitted. */
static inline enum client_position client_position_for(enum client_position position,
                                                       bool reads_uncommitted)
{
    return reads_uncommitted ? position | CLIENT_POSITION_UNCOMMITTED : position;
}

/** Look up the offset of @position in @partition. @timestamp_ms is for CLIENT_POSITION_TIME and
 * CLIENT_POSITION_TIME_END. Blocks, and returns the request's error if it fails. */
enum pyr_err client_find_offset(struct client *client,
                                struct client_partition *partition,
                                enum client_position position,
                                int64_t timestamp_ms,
                                int64_t *ret_offset,
                                struct pyr_error *reterr);

/* Where a reader begins that wants the records from a time on. */
struct client_time_start {
    int64_t offset; /* The first record at or after the time, or else the end of the log. */
    /* The records before `offset` were deleted, and may have been at or after the time. A log
     * forgets the timestamps of deleted records, so only an older one that remains rules it
     * out. */
    bool follows_deletion;
};

/** Look up where to read @partition from @timestamp_ms on. Errors are those of
 * client_find_offset. */
enum pyr_err client_find_time_start(struct client *client,
                                    struct client_partition *partition,
                                    int64_t timestamp_ms,
                                    bool reads_uncommitted,
                                    struct client_time_start *ret_start,
                                    struct pyr_error *reterr);

/** Look up the start offsets of the @count @partitions. An entry is -1 if no replica responded.
 * Fails only with PYR_ERR_NO_MEMORY. */
enum pyr_err client_find_starts(struct client *client,
                                struct client_partition *const *partitions,
                                uint32_t count,
                                int64_t *ret_starts,
                                struct pyr_error *reterr);

/** Look up the high watermarks of the @count @partitions. An entry is -1 if its leader did not
 * respond within @timeout_ms. Fails only with PYR_ERR_NO_MEMORY. */
enum pyr_err client_find_ends(struct client *client,
                              struct client_partition *const *partitions,
                              uint32_t count,
                              uint32_t timeout_ms,
                              int64_t *ret_ends,
                              struct pyr_error *reterr);

/** Delete the records of @partition below @offset on all replicas. Blocks. PYR_ERR_OUT_OF_RANGE:
 * @offset is past the end of the log. */
enum pyr_err client_trim(struct client *client,
                         struct client_partition *partition,
                         int64_t offset,
                         struct pyr_error *reterr);

/** Open a reader without fetching yet. The caller must close it with client_reader_close. */
enum pyr_err client_reader_open(struct client *client,
                                const struct client_reader_options *options,
                                struct client_reader **ret_reader,
                                struct pyr_error *reterr);

/** Close @reader (NULL does nothing). Records that it returned become invalid. */
void client_reader_close(struct client_reader *reader);

/**
 * Return the next record, waiting up to @timeout_ms. The record is valid until the next call.
 *
 * PYR_ERR_TIMEOUT: no record yet. PYR_ERR_NOT_FOUND: the reader has reached its `offset_end`.
 * PYR_ERR_OUT_OF_RANGE: the offset is outside the log. PYR_ERR_CORRUPT: the fetched data is
 * corrupt. After an error, the next call retries from the same offset.
 */
enum pyr_err client_reader_next(struct client_reader *reader,
                                uint32_t timeout_ms,
                                struct record_view *ret_record,
                                struct pyr_error *reterr);

/** Return the next record of the current batch, or false at its end. Earlier records of the batch
 * stay valid. */
bool client_reader_more(struct client_reader *reader, struct record_view *ret_record);

/** If @reader has nothing left to read and its fetch has succeeded, accept the response and start
 * the next fetch, as the next read would. Does not wait. */
void client_reader_prefetch(struct client_reader *reader);

/** Return the next batches, undecoded. Otherwise like client_reader_next, except that *@ret_batches
 * is empty once the reader has reached its `offset_end`. Unread records of the current batch are
 * skipped. */
enum pyr_err client_reader_batches(struct client_reader *reader,
                                   uint32_t timeout_ms,
                                   struct bytes *ret_batches,
                                   struct pyr_error *reterr);

/* The leader epoch of a batch, and its role in a Kafka transaction. */
struct reader_batch {
    int32_t epoch;       /* The leader epoch in which the batch was appended. */
    int64_t producer_id; /* The id of the batch's producer; -1 unless the batch is transactional. */
    bool is_marker;
    struct marker marker;
};

/** Describe the batch of the record that @reader returned last. */
const struct reader_batch *client_reader_batch(const struct client_reader *reader);

/** Move @reader back to @offset, which it has reached before, and choose which records it returns
 * from there. If @is_unfiltered, it returns all records, including transaction markers and the
 * records of open and aborted transactions. Otherwise it acts like a read_committed consumer.
 * Unlike a seek, this keeps the state that detects log truncation and missed tombstones. Records
 * that were returned earlier become invalid. */
void client_reader_set_unfiltered(struct client_reader *reader, bool is_unfiltered, int64_t offset);

/** Seek to @offset, which must not be negative. */
void client_reader_seek(struct client_reader *reader, int64_t offset);

/** If the last PYR_ERR_OUT_OF_RANGE was caused by log truncation, seek to the offset at which the
 * leader's log diverges from what @reader has read, and return true. Otherwise return false. */
bool client_reader_rewind(struct client_reader *reader);

/** Seek to @position (see client_find_offset). For CLIENT_POSITION_TIME, seek to the log end if all
 * records are older than @timestamp_ms. The next read performs the lookup. */
void client_reader_seek_position(struct client_reader *reader,
                                 enum client_position position,
                                 int64_t timestamp_ms);

/** Resolve a pending client_reader_seek_position, waiting up to @timeout_ms. PYR_ERR_TIMEOUT: not
 * resolved yet. After any error the next call continues the lookup. */
enum pyr_err client_reader_resolve(struct client_reader *reader,
                                   uint32_t timeout_ms,
                                   struct pyr_error *reterr);

/** Return whether @reader has no pending client_reader_seek_position. */
bool client_reader_is_resolved(const struct client_reader *reader);

/** Return the offset of the next record. After client_reader_seek_position(), this stays the offset
 * from before the seek until the new offset has been looked up. */
int64_t client_reader_offset(const struct client_reader *reader);

/** Return the leader epoch of the record before @offset, or 0 if @reader is NULL or has not read
 * that record recently. */
int32_t client_reader_epoch_before(const struct client_reader *reader, int64_t offset);

/** Return the log that @reader last fetched from. It changes if the topic is created again. */
const struct log_id *client_reader_log(const struct client_reader *reader);

/** Return the log start offset from the last response, or -1. */
int64_t client_reader_start(const struct client_reader *reader);

/** Return the last stable offset from the last response, or -1. If @reader reads uncommitted
 * records, return the high watermark instead. */
int64_t client_reader_committed(const struct client_reader *reader);

/** If @reader is retrying a fetch that a node refused as busy, set @reterr to a timeout error with
 * the node's reason. Otherwise leave @reterr unchanged. */
void client_reader_explain_timeout(struct client_reader *reader, struct pyr_error *reterr);
