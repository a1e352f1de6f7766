/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the first committed record of a log whose timestamp is at or after a given time. Nodes and
 * the embedded log both use it. It is in src/kv because it decodes records with kv/replay.h.
 *
 * The search alternates between the shard's thread, which chooses the next part of the log, and a
 * thread that may block, which scans that part:
 *
 *     time_search_begin(&search, io, partition, timestamp_ms);
 *     while (time_search_next(&search)) {
 *         time_search_scan(&search);
 *     }
 *
 * The segment indexes and the batch headers lead to the first batch whose max timestamp is high
 * enough. If that batch's matching records have been deleted or compacted away, the search
 * continues with later batches.
 *
 * The log stores no minimum timestamps. To find where the records up to a time end, a search reads
 * the rest of the log once, and keeps the minimums in memory for later searches.
 */
#pragma once

#include "partition/log/partition.h"

enum { TIME_RANGES = 1024 };

/* The minimum timestamps of equal ranges of committed records. Zeroed before its first use. */
struct time_minimums {
    int32_t epoch;      /* Another leader epoch may have other records. */
    int64_t scan_first; /* The part of the log that is covered, counting control batches. */
    int64_t scan_end;
    int64_t base;  /* The record offset at which the first range starts. */
    int64_t width; /* Offsets per range; 0 until there is a record. */
    int64_t min_ms[TIME_RANGES];
};

struct time_search {
    /* The next four fields hold the result once time_search_next() has returned false. On success,
     * `offset` is that of the record found, or the high watermark if there is none. It is an offset
     * as users see it: control batches are not counted. During the search and after an error,
     * `offset` is instead how far the search has got, and does count control batches. */
    struct pyr_error error;
    bool is_found;
    int64_t offset;
    int64_t found_ms; /* Timestamp of the record found; -1 if there is none. */

    struct partition *partition; /* This and the following fields are private. */
    struct io *io;
    int64_t wanted_ms;
    struct record_offset record_start; /* The log start. */
    /* The number of internal log entries, such as leader changes, before the batch being scanned.
     * The offsets that users see do not count these entries. */
    int64_t internal_count;
    uint32_t retries;
    struct time_minimums *minimums; /* This and the next two are for time_search_want_end(). */
    int64_t offset_goal;
    uint32_t scans;
    struct partition_view view;
    struct bytes batches; /* See time_search_want_batches(). */
};

/** Start a search of @partition for @timestamp_ms, on the shard's thread. */
void time_search_begin(struct time_search *search,
                       struct io *io,
                       struct partition *partition,
                       int64_t timestamp_ms);

/** Make the new @search ignore the records before @start. */
void time_search_want_from(struct time_search *search, struct record_offset start);

/** Make the new @search scan only @batches, which follow @internal_count internal entries and need
 * not be on this disk. They must stay valid until the search is over. */
void time_search_want_batches(struct time_search *search,
                              struct bytes batches,
                              int64_t internal_count);

/** Make the new @search find an offset from which all committed records are later than its
 * timestamp, at most one range after the lowest such offset. The result is INT64_MAX if the search
 * has reached its limit of work; another with the same @minimums and @epoch continues it. */
void time_search_want_end(struct time_search *search,
                          struct time_minimums *minimums,
                          int32_t epoch);

/** Choose the next part of the log to scan. Call this on the shard's thread. Returns false when the
 * search is over; @search then needs no cleanup. */
bool time_search_next(struct time_search *search);

/** Scan the part of the log that time_search_next() chose. May run on any thread. Blocks. */
void time_search_scan(struct time_search *search);
