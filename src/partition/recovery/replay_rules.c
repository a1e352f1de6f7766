/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/recovery/replay_rules.h"

#include "base/assert.h"
#include "base/mutant.h"

static enum replay_action decide_append(const struct replay_log *log, const struct wal_entry *entry)
{
    if (log->is_bypass_missing || (log->is_replicated && entry->epoch < log->epoch_last)) {
        return REPLAY_KEEP; /* A truncation has removed the batch. */
    }
    if (entry->offset < log->offset_end) {
        bool is_in_log = log->is_replicated || entry->epoch <= log->epoch_last;
        return is_in_log ? REPLAY_KEEP : REPLAY_CONFLICT;
    }
    return entry->offset == log->offset_end ? REPLAY_APPEND : REPLAY_GAP;
}

static enum replay_action decide_truncate(struct replay_log *log, int64_t offset)
{
    if (!log->is_replicated) {
        return REPLAY_CONFLICT;
    }
    if (offset <= log->offset_end) {
        log->is_bypass_missing = false;
    }
    if (offset >= log->offset_end) {
        return REPLAY_KEEP;
    }
    /* The truncation may be older than the commit offset that recovery already knows. Keep the
     * committed batches in that case. */
    log->offset_end = MAX(offset, log->offset_committed);
    return REPLAY_TRUNCATE;
}

enum replay_action replay_decide(struct replay_log *log, const struct wal_entry *entry)
{
    if (log->is_replicated && entry->number <= log->entry_checkpointed &&
        !MUTANT(covered_entries_replayed)) {
        return REPLAY_IGNORE;
    }
    if (entry->kind == WAL_ENTRY_RESTART) {
        log->is_bypass_missing = false;
        return REPLAY_RESET;
    }
    ASSERT(log->offset_committed <= log->offset_end || !log->is_replicated);
    if (entry->commit_lag > 0) {
        log->is_replicated = true;
    }
    int64_t committed = MIN(wal_entry_commit(entry), log->offset_end);
    log->offset_committed = MAX(log->offset_committed, committed);
    if (entry->kind == WAL_ENTRY_APPEND) {
        return decide_append(log, entry);
    }
    if (entry->kind == WAL_ENTRY_TRUNCATE) {
        return decide_truncate(log, entry->offset);
    }
    bool has_new_batches = entry->kind == WAL_ENTRY_APPEND_INDIRECT && !log->is_bypass_missing &&
                           entry->segment.offset_end > log->offset_end &&
                           entry->epoch >= log->epoch_last;
    return has_new_batches ? REPLAY_READ_SEGMENT : REPLAY_KEEP;
}
