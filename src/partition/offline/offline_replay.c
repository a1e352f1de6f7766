/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Computes, without writing anything, the state that one log would have after crash recovery from
 * the checkpoint and the WAL.
 *
 * It first takes the batches that the checkpoint holds because they are in no segment yet, and then
 * applies the WAL's entries as partition/recovery/replay_rules.h decides.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/endian.h"
#include "io/grow.h"
#include "partition/offline/offline.h"
#include "partition/partition_limits.h"
#include "partition/recovery/replay_rules.h"

int64_t offline_record_offset(const struct offline_log *log, int64_t offset)
{
    size_t count = log->epoch_count;
    while (count > 0 && log->epochs[count - 1].offset_start >= offset) {
        count--;
    }
    return offset - (count > 0 ? log->epochs[count - 1].internal_count : 0);
}

/* Add a batch of @epoch at @offset to the log's list of leader epochs. @internal_count is how many
 * log entries it adds that consumers' offsets do not count, such as the start of a leader epoch. */
static enum pyr_err epoch_add(struct offline_log *log,
                              int32_t epoch,
                              int64_t offset,
                              int64_t internal_count,
                              struct pyr_error *reterr)
{
    ASSERT(log->is_replicated);

    const struct segment_epoch *last =
        log->epoch_count > 0 ? &log->epochs[log->epoch_count - 1] : nullptr;
    if (last && last->epoch == epoch && internal_count == 0) {
        return PYR_OK;
    }
    if (last) {
        internal_count += last->internal_count;
    }
    if (!IO_RESERVE(log->io, &log->epochs, &log->epoch_capacity, log->epoch_count + 1)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a log's epoch history");
    }
    log->epochs[log->epoch_count++] = (struct segment_epoch){epoch, offset, internal_count};
    return PYR_OK;
}

/* Record the location of the batch that was just appended to @log. */
static enum pyr_err batch_keep(struct offline_log *log,
                               struct offline_batch batch,
                               struct pyr_error *reterr)
{
    if (!log->keeps_batches) {
        return PYR_OK;
    }
    if (!IO_RESERVE(log->io, &log->batches, &log->batch_capacity, log->batch_count + 1)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory indexing log '%s'", log->name);
    }
    log->batches[log->batch_count++] = batch;
    return PYR_OK;
}

/* Add @batches to the copied batches of @log, so that the caller may free them. */
static enum pyr_err batches_copy(struct offline_log *log,
                                 struct bytes batches,
                                 struct pyr_error *reterr)
{
    if (!log->keeps_batches || batches.count == 0) {
        return PYR_OK;
    }
    size_t bytes = log->copied_batches.count;
    if (!IO_RESERVE(log->io, &log->copied_batches.data, &log->copied_capacity,
                    bytes + batches.count)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory indexing log '%s'", log->name);
    }
    memcpy(log->copied_batches.data + bytes, batches.data, batches.count);
    log->copied_batches.count += batches.count;
    return PYR_OK;
}

/* Advance the replayed state of @log past the batch with @header. @place says where the batch is
 * stored. */
static enum pyr_err apply_batch(struct offline_log *log,
                                const struct batch_header *header,
                                struct offline_batch place,
                                struct pyr_error *reterr)
{
    if (header->base_offset != log->offset_end) {
        log->has_gap = true;
        return PYR_OK;
    }
    log->offset_end = batch_offset_end(header);
    log->epoch = header->epoch;
    log->wal_batches++;
    if (!batch_is_control(header)) {
        log->wal_records += (uint64_t)header->record_count;
    }
    log->wal_bytes += header->bytes;
    if (log->is_replicated) {
        TRY(epoch_add(log, header->epoch, header->base_offset, batch_kind(header) == BATCH_INTERNAL,
                      reterr));
    }
    place.offset_end = log->offset_end;
    return batch_keep(log, place, reterr);
}

/* Replay @batches into @log. They cannot be read again from a position in the WAL. */
static enum pyr_err apply_batches(struct offline_log *log,
                                  struct bytes batches,
                                  struct pyr_error *reterr)
{
    size_t position = log->copied_batches.count;
    struct batch_iter iter = {.rest = batches};
    TRY(batches_copy(log, batches, reterr));
    while (batch_iter_try_next(&iter) && batch_verify(iter.data, &iter.header, nullptr) == PYR_OK) {
        const struct offline_batch place = {.position = position + iter.position};
        TRY(apply_batch(log, &iter.header, place, reterr));
    }
    if (iter.position < batches.count) {
        log->has_gap = true;
    }
    return PYR_OK;
}

static void apply_truncate(struct offline_log *log, int64_t offset)
{
    while (log->epoch_count > 0 && log->epochs[log->epoch_count - 1].offset_start >= offset) {
        log->epoch_count--;
    }
    while (log->batch_count > 0 && log->batches[log->batch_count - 1].offset_end > offset) {
        log->batch_count--;
    }
    log->offset_end = offset;
    log->epoch = log->epoch_count > 0 ? log->epochs[log->epoch_count - 1].epoch : -1;
}

/* Forget all replayed batches, and continue @log where the segments in @state end. */
static enum pyr_err restart_at(struct offline_log *log,
                               const struct log_state *state,
                               struct pyr_error *reterr)
{
    log->is_inline = state->is_inline && !log->has_dir;
    log->is_replicated = state->is_replicated;
    log->offset_start = state->offset_start;
    log->record_start = state->record_start.value;
    log->offset_segments = state->offset_end;
    log->offset_end = state->offset_end;
    log->offset_committed = state->offset_end;
    log->epoch = state->epoch_last;
    log->digest = state->digest;
    log->wal_batches = 0;
    log->wal_records = 0;
    log->wal_bytes = 0;
    log->epoch_count = 0;
    log->batch_count = 0;
    log->copied_batches.count = 0;
    if (!log->is_replicated || log->offset_end == 0) {
        return PYR_OK;
    }
    /* Start the list of leader epochs with the epoch of the last record in the segment files.
     * That record is committed, so no truncation can remove this first list entry. */
    return epoch_add(log, log->epoch, log->offset_end - 1, state->internal_count, reterr);
}

static enum pyr_err copy_versions(struct offline_log *log,
                                  struct bytes versions,
                                  struct pyr_error *reterr)
{
    io_free(log->io, log->versions.data);
    log->versions = (struct bytes_mut){0};
    if (versions.count == 0) {
        return PYR_OK;
    }
    uint8_t *data = io_alloc_raw(log->io, versions.count, 1);
    if (!data) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory reading log '%s'", log->name);
    }
    log->versions = (struct bytes_mut){memcpy(data, versions.data, versions.count), versions.count};
    return PYR_OK;
}

enum pyr_err offline_log_init(struct offline_log *log,
                              const struct log_state *state,
                              struct pyr_error *reterr)
{
    ASSERT(state->offset_start <= state->offset_end);

    log->has_row = true;
    log->clock_ms = state->clock_ms;
    log->has_gap = state->cached.count > 0 && !state->is_replicated;
    log->entry_number = state->entry_number;
    log->entry_checkpointed = state->entry_number;
    TRY(copy_versions(log, state->versions, reterr));
    TRY(restart_at(log, state, reterr));
    TRY(apply_batches(log, state->cached, reterr));
    if (state->inline_committed > 0 && state->inline_committed <= log->offset_end) {
        log->offset_committed = state->inline_committed;
    }
    return PYR_OK;
}

/* Reset @log to an empty log that starts at the offset in @entry. */
static enum pyr_err apply_reset(struct offline_log *log,
                                const struct wal_entry *entry,
                                struct pyr_error *reterr)
{
    struct bytes payload = entry->parts[0];
    if (payload.count != RESET_PAYLOAD_BYTES || entry->offset < log->offset_committed) {
        log->has_gap = true; /* Recovery refuses such an entry. */
        return PYR_OK;
    }
    int64_t internal_count = (int64_t)get_le64(payload.data + 16);
    const struct log_state state = {.is_replicated = true,
                                    .offset_start = entry->offset,
                                    .record_start = {entry->offset - internal_count},
                                    .offset_end = entry->offset,
                                    .internal_count = internal_count,
                                    .epoch_last = entry->epoch,
                                    .digest = get_le64(payload.data)};
    return restart_at(log, &state, reterr);
}

enum pyr_err offline_bypass_read(const struct offline *offline,
                                 const struct offline_log *log,
                                 const struct wal_entry *entry,
                                 int64_t offset,
                                 struct bypass_read *ret_read,
                                 struct pyr_error *reterr)
{
    char dir[PATH_BYTES_MAX];
    dir_path(&offline->dir, log->name, dir);
    return bypass_read(offline->io, dir, entry, offset, ret_read, reterr);
}

static enum pyr_err apply_append(const struct offline *offline,
                                 struct offline_log *log,
                                 const struct wal_inspect_entry *view,
                                 struct pyr_error *reterr)
{
    if (view->is_compressed || offline->live_name) {
        return apply_batches(log, view->entry.parts[0], reterr);
    }
    struct batch_header header;
    TRY(batch_header_read(view->entry.parts[0], &header, reterr));
    if (header.bytes < view->entry.parts[0].count) { /* PAR-14 */
        return apply_batches(log, view->entry.parts[0], reterr);
    }
    const struct offline_batch place = {.position = view->position + WAL_ENTRY_HEADER_BYTES,
                                        .is_in_wal = true};
    return apply_batch(log, &header, place, reterr);
}

/* Apply the batches that the WAL @entry refers to, but that were written directly to a segment.
 * @sequence is the number of the WAL write (flush) that holds the entry. */
static enum pyr_err apply_indirect(const struct offline *offline,
                                   struct offline_log *log,
                                   uint64_t sequence,
                                   const struct wal_entry *entry,
                                   struct pyr_error *reterr)
{
    struct bypass_read read;
    enum pyr_err err = offline_bypass_read(offline, log, entry, log->offset_end, &read, reterr);
    bool is_torn = false;
    if (err == PYR_OK && !read.is_complete) {
        err = wal_inspect_discard_if_torn(offline->wals[log->shard].inspect, &is_torn, reterr);
    }
    if (is_torn) {
        log->entry_number = MAX(entry->number - 1, log->entry_checkpointed);
    } else if (err == PYR_OK) {
        err = apply_batches(log, read.batches, reterr);
    }
    bool is_missing = !read.is_complete && !is_torn;
    log->missing_sequence = is_missing ? sequence : 0;
    log->missing_segment = entry->segment.segment_base;
    io_free(offline->io, read.memory);
    return err;
}

enum pyr_err offline_log_apply(const struct offline *offline,
                               struct offline_log *log,
                               uint64_t sequence,
                               const struct wal_inspect_entry *view,
                               struct pyr_error *reterr)
{
    const struct wal_entry *entry = &view->entry;
    if (entry->number > log->entry_number + 1) {
        log->has_gap = true;
    }
    log->entry_number = MAX(entry->number, log->entry_number);
    struct replay_log state = {.offset_end = log->offset_end,
                               .offset_committed = log->offset_committed,
                               .epoch_last = log->epoch,
                               .entry_checkpointed = log->entry_checkpointed,
                               .is_replicated = log->is_replicated,
                               .is_bypass_missing = log->missing_sequence != 0};
    enum replay_action action = replay_decide(&state, entry);
    log->is_replicated = state.is_replicated;
    log->offset_committed = state.offset_committed;
    if (!state.is_bypass_missing) {
        log->missing_sequence = 0;
    }
    switch (action) {
    case REPLAY_IGNORE:
    case REPLAY_KEEP:
        break;
    case REPLAY_APPEND:
        return apply_append(offline, log, view, reterr);
    case REPLAY_READ_SEGMENT:
        return apply_indirect(offline, log, sequence, entry, reterr);
    case REPLAY_TRUNCATE:
        apply_truncate(log, state.offset_end);
        break;
    case REPLAY_RESET:
        return apply_reset(log, entry, reterr);
    case REPLAY_GAP:
    case REPLAY_CONFLICT:
        log->has_gap = true;
        break;
    }
    return PYR_OK;
}
