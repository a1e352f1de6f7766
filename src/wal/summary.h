/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Summaries, which tell replay what a damaged flush held.
 *
 * A log's next entry shows how much of that log a hole has swallowed. A log that has no next entry
 * would lose its last records unnoticed. So each flush ends with a summary: for each log, the
 * number of its last entry and where the log ended after it.
 *
 *   +--------+---------+---------+-------+
 *   | header | entries | summary | zeros |
 *   +--------+---------+---------+-------+
 *                      bytes_used
 *
 * The summary takes the place of padding. If they fit there, it lists all logs that have entries
 * since the checkpoint. Otherwise it lists those whose last entry is in the previous flush, for
 * which the flush may grow. It is encoded like an entry, but its loss does not damage the flush.
 *
 * Invariants:
 *   WAL-11  A summary names a flush, and lists every log whose last entry lies from there up to the
 *           flush before its own.
 *
 * Threads: the WAL's owner.
 */
#pragma once

#include "wal/format.h"

#define WAL_SUMMARY_ROW_BYTES 48

/* The last entry of each log that was written recently. */
struct wal_summary {
    uint64_t sequence_first; /* No log that has an entry in this flush or a later one is missing. */
    uint32_t count;
    uint16_t slots[2 * WAL_SUMMARY_LOGS_MAX]; /* A hash table of row numbers plus one. */
    uint8_t rows[WAL_SUMMARY_LOGS_MAX][WAL_SUMMARY_ROW_BYTES];
    uint8_t recent[WAL_SUMMARY_LOGS_MAX][WAL_SUMMARY_ROW_BYTES]; /* Space for a short summary. */
};

/** Record that @entry, in the flush with @sequence, is the last one of its log. */
void wal_summary_add(struct wal_summary *summary, const struct wal_entry *entry, uint64_t sequence);

/** Forget the logs whose last entry precedes the flush with @sequence. */
void wal_summary_trim(struct wal_summary *summary, uint64_t sequence);

/** Return the summary for the flush with @sequence, which has @padding_bytes to spare. The result
 * may need more than that. It is valid until the next call with @summary. */
struct wal_entry wal_summary_entry(struct wal_summary *summary,
                                   uint64_t sequence,
                                   uint64_t padding_bytes);

/** Decode the @row of a summary as an entry of the kind WAL_ENTRY_SUMMARY. */
struct wal_entry wal_summary_row_decode(const uint8_t row[WAL_SUMMARY_ROW_BYTES]);
