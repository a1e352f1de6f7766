/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides what a WAL entry does to its log. Recovery and the offline tools (`pyralog log`) both
 * follow this pure function, so they agree on where a log ends.
 *
 * Replay never truncates a segment. A replicated log's segments hold only committed batches
 * (PAR-9), and an unreplicated log is never truncated at all.
 */
#pragma once

#include "wal/wal.h"

/* The state of a log during replay. */
struct replay_log {
    int64_t offset_end;
    int64_t offset_committed;
    int32_t epoch_last;
    uint64_t entry_checkpointed; /* The checkpoint covers the log's entries up to this number. */
    bool is_replicated;
    /* The batch at offset_end bypassed the WAL and is not in its segment. That is an error only if
     * no later entry truncates the batch. */
    bool is_bypass_missing;
};

enum replay_action {
    REPLAY_IGNORE, /* The checkpoint covers the entry, which could undo a later one. */
    REPLAY_KEEP,   /* The log's batches stay as they are. */
    REPLAY_APPEND,
    REPLAY_READ_SEGMENT, /* Append the batches that bypassed the WAL, from the log end on. */
    REPLAY_TRUNCATE,     /* Truncate the log to its new offset_end. */
    REPLAY_RESET,        /* Empty the log, and continue it at the entry's offset. */
    REPLAY_GAP,          /* The entry appends past the log end. */
    REPLAY_CONFLICT,     /* The entry would remove records of an unreplicated log. */
};

/** Decide how replaying the WAL @entry changes @log, and return the action that the caller must
 * carry out. Also update the flags and the commit offset in @log and, for REPLAY_TRUNCATE, its end
 * offset. */
enum replay_action replay_decide(struct replay_log *log, const struct wal_entry *entry);
