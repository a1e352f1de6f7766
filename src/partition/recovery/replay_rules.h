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
    /* Each log numbers its WAL entries. The checkpoint covers those up to this number. */
    uint64_t entry_checkpointed;
    bool is_replicated;
    /* The batch at offset_end should have been written directly to its segment, but is not there.
     * That is an error only if no later WAL entry truncates the batch. */
    bool is_bypass_missing;
};

enum replay_action {
    /* Skip the entry. The checkpoint already includes its effect, and replaying it could undo a
     * later change. */
    REPLAY_IGNORE,
    REPLAY_KEEP, /* The log's batches stay as they are. */
    REPLAY_APPEND,
    /* The entry's batches were written directly to the segment, not to the WAL. Read them from
     * there, and append those that the log does not have yet. */
    REPLAY_READ_SEGMENT,
    REPLAY_TRUNCATE, /* Truncate the log to replay_log.offset_end. */
    REPLAY_RESET,    /* Empty the log, and continue it at the entry's offset. */
    REPLAY_GAP, /* Error: the entry's batch starts beyond the log end, so batches are missing. */
    /* Error: the entry would truncate an unreplicated log, which is never truncated. */
    REPLAY_CONFLICT,
};

/** Decide how replaying the WAL @entry changes @log, and return the action that the caller must
 * carry out. Also update the flags and the commit offset in @log and, for REPLAY_TRUNCATE, its end
 * offset. */
enum replay_action replay_decide(struct replay_log *log, const struct wal_entry *entry);
