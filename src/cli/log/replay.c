/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Computes the state that one log would have after recovery, from the checkpoint and the WAL.
 *
 * This mirrors partition/recovery/recovery.c without storing batch data; keep the two in step. For
 * a replicated log, it first takes the batches that the checkpoint holds because they are in no
 * segment yet. It then applies the appends and truncations in the WAL, skipping the entries that
 * the checkpoint already reflects.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/endian.h"
#include "cli/log/datadir.h"

enum { EPOCHS_MIN = 8, BATCHES_MIN = 64 };

int64_t offline_record_offset(const struct offline_log *log, int64_t offset)
{
    size_t count = log->epoch_count;
    while (count > 0 && log->epochs[count - 1].offset_start >= offset) {
        count--;
    }
    return offset - (count > 0 ? log->epochs[count - 1].internal_count : 0);
}

/* Add a batch of @epoch at @offset to the log's list of leader epochs. @internal_count is how many
 * log entries it adds that clients do not see, such as control batches. */
static enum pyr_err epoch_add(struct offline_log *log,
                              int32_t epoch,
                              int64_t offset,
                              int64_t internal_count,
                              struct pyr_error *reterr)
{
    ASSERT(log->is_replicated);

    const struct segment_epoch *last =
        log->epoch_count > 0 ? &log->epochs[log->epoch_count - 1] : NULL;
    if (last && last->epoch == epoch && internal_count == 0) {
        return PYR_OK;
    }
    internal_count += last ? last->internal_count : 0;
    if (!log->epochs || log->epoch_count == log->epoch_capacity) {
        size_t capacity = log->epoch_capacity ? 2 * log->epoch_capacity : EPOCHS_MIN;
        struct segment_epoch *rows = realloc(log->epochs, capacity * sizeof *rows);
        if (!rows) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a log's epoch history");
        }
        log->epochs = rows;
        log->epoch_capacity = capacity;
    }
    log->epochs[log->epoch_count++] = (struct segment_epoch){epoch, offset, internal_count};
    return PYR_OK;
}

/* Count a batch that recovery would replay. */
static void batch_count(struct offline_log *log, const struct batch_header *header)
{
    log->wal_batches++;
    log->wal_records += batch_is_control(header) ? 0 : (uint64_t)header->record_count;
    log->wal_bytes += header->bytes;
}

/* Forget the locations of the batches that end after @offset. */
static void batches_truncate(struct offline_log *log, int64_t offset)
{
    while (log->batch_count > 0 && log->batches[log->batch_count - 1].offset_end > offset) {
        log->batch_count--;
    }
}

/* Record the location of the batch that was just appended to @log. */
static enum pyr_err batch_keep(struct offline_log *log,
                               struct offline_batch batch,
                               struct pyr_error *reterr)
{
    if (!log->keeps_batches) {
        return PYR_OK;
    }
    batches_truncate(log, batch.offset);
    if (log->batch_count == log->batch_capacity) {
        size_t capacity = 2 * log->batch_capacity + BATCHES_MIN;
        struct offline_batch *batches = realloc(log->batches, capacity * sizeof *batches);
        if (!batches) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory indexing log '%s'", log->name);
        }
        log->batches = batches;
        log->batch_capacity = capacity;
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
    uint8_t *copy = realloc(log->copied_batches.data, bytes + batches.count);
    if (!copy) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory indexing log '%s'", log->name);
    }
    memcpy(copy + bytes, batches.data, batches.count);
    log->copied_batches.data = copy;
    log->copied_batches.count += batches.count;
    return PYR_OK;
}

/* Append a batch, read from the checkpoint or the WAL, to the replicated @log. */
static enum pyr_err apply_replicated_append(struct offline_log *log,
                                            const struct batch_header *header,
                                            struct pyr_error *reterr)
{
    int64_t offset = header->base_offset;
    ASSERT(log->is_replicated);

    if (offset < log->offset_end || header->epoch < log->epoch || header->epoch < 0) {
        return PYR_OK; /* The batch is already in the log, or was removed by a truncation. */
    }
    if (offset > log->offset_end) {
        log->has_gap = true;
        return PYR_OK;
    }
    log->offset_end = batch_offset_end(header);
    log->epoch = header->epoch;
    batch_count(log, header);
    return epoch_add(log, header->epoch, offset, batch_is_control(header), reterr);
}

/* Apply a WAL append to an unreplicated log. */
static void apply_append(struct offline_log *log, const struct batch_header *header)
{
    ASSERT(!log->is_replicated);

    bool is_covered = header->base_offset < log->offset_end && header->epoch <= log->epoch;
    if (is_covered) {
        return;
    }
    log->has_gap |= header->base_offset > log->offset_end;
    log->offset_end = batch_offset_end(header);
    log->epoch = header->epoch;
    batch_count(log, header);
}

/* Append the batch with @header, and remember that it is found at @place. */
static enum pyr_err apply_batch(struct offline_log *log,
                                const struct batch_header *header,
                                struct offline_batch place,
                                struct pyr_error *reterr)
{
    uint64_t batches_before = log->wal_batches;
    enum pyr_err err = PYR_OK;
    if (log->is_replicated) {
        err = apply_replicated_append(log, header, reterr);
    } else {
        apply_append(log, header);
    }
    place.offset = header->base_offset;
    place.offset_end = log->offset_end;
    return err == PYR_OK && log->wal_batches > batches_before ? batch_keep(log, place, reterr)
                                                              : err;
}

static void apply_truncate(struct offline_log *log, int64_t offset)
{
    ASSERT(log->is_replicated);

    /* The high watermark may have advanced since this truncation was logged; never cut below it. */
    offset = MAX(offset, log->offset_committed);
    if (offset < log->offset_end) {
        while (log->epoch_count > 0 && log->epochs[log->epoch_count - 1].offset_start >= offset) {
            log->epoch_count--;
        }
        log->offset_end = offset;
        log->epoch = log->epoch_count > 0 ? log->epochs[log->epoch_count - 1].epoch : -1;
    }
}

enum pyr_err offline_log_init(struct offline_log *log,
                              const struct log_state *state,
                              struct pyr_error *reterr)
{
    ASSERT(state->offset_start <= state->offset_end);

    log->has_row = true;
    log->is_inline = state->is_inline && !log->has_dir;
    log->has_gap = false;
    log->wal_batches = 0;
    log->wal_records = 0;
    log->wal_bytes = 0;
    log->offset_start = state->offset_start;
    log->record_start = state->record_start.value;
    log->offset_segments = state->offset_end;
    log->offset_end = state->offset_end;
    log->offset_committed = state->offset_end;
    log->epoch = state->epoch_last;
    log->entry_number = state->entry_number;
    log->entry_checkpointed = state->entry_number;
    log->is_replicated = state->is_replicated;
    log->epoch_count = 0;
    log->has_digest = true;
    log->digest = state->digest;
    log->batch_count = 0;
    log->copied_batches.count = 0;
    enum pyr_err err = batches_copy(log, state->cached, reterr);
    if (err == PYR_OK && log->is_replicated && log->offset_end > 0) {
        /* Start the list of leader epochs with the epoch of the last record in the segment files.
         * That record is committed, so no truncation can remove this first list entry. */
        err = epoch_add(log, log->epoch, log->offset_end - 1, state->internal_count, reterr);
    }
    struct bytes batches = state->cached;
    while (err == PYR_OK && batches.count > 0) {
        struct batch_header header;
        bool is_intact =
            batch_header_read(batches, &header, NULL) == PYR_OK && header.bytes <= batches.count &&
            batch_verify((struct bytes){batches.data, header.bytes}, &header, NULL) == PYR_OK;
        if (!is_intact || header.base_offset != log->offset_end || !log->is_replicated) {
            log->has_gap = true;
            return PYR_OK;
        }
        const struct offline_batch place = {.position = state->cached.count - batches.count};
        err = apply_batch(log, &header, place, reterr);
        batches = (struct bytes){batches.data + header.bytes, batches.count - header.bytes};
    }
    if (state->inline_committed > 0 && state->inline_committed <= log->offset_end) {
        log->offset_committed = state->inline_committed;
    }
    return err;
}

/* Reset @log to an empty log that starts at the offset in @entry. */
static enum pyr_err apply_reset(struct offline_log *log,
                                const struct wal_entry *entry,
                                struct pyr_error *reterr)
{
    struct bytes payload = entry->parts[0];
    int64_t internal_count = payload.count >= 24 ? (int64_t)get_le64(payload.data + 16) : 0;
    log->is_replicated = true;
    log->is_inline = false;
    log->offset_start = entry->offset;
    log->record_start = entry->offset - internal_count;
    log->offset_segments = entry->offset;
    log->offset_end = entry->offset;
    log->offset_committed = entry->offset;
    log->epoch = entry->epoch;
    log->epoch_count = 0;
    log->has_digest = entry->parts[0].count >= sizeof log->digest;
    log->digest = log->has_digest ? get_le64(entry->parts[0].data) : 0;
    log->batch_count = 0;
    log->wal_batches = 0;
    log->wal_records = 0;
    log->wal_bytes = 0;
    return epoch_add(log, log->epoch, log->offset_end - 1, internal_count, reterr);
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

/* Apply the batches of an @entry that bypassed the WAL, from the flush with @sequence. */
static enum pyr_err apply_indirect(const struct offline *offline,
                                   struct offline_log *log,
                                   uint64_t sequence,
                                   const struct wal_entry *entry,
                                   struct pyr_error *reterr)
{
    if (entry->segment.offset_end <= log->offset_end || entry->epoch < log->epoch) {
        return PYR_OK;
    }
    struct bypass_read read;
    struct offline_batch place = {.position = log->copied_batches.count};
    enum pyr_err err = offline_bypass_read(offline, log, entry, log->offset_end, &read, reterr);
    err = err == PYR_OK ? batches_copy(log, read.batches, reterr) : err;
    struct batch_header header;
    for (struct bytes rest = read.batches;
         err == PYR_OK && batch_header_read(rest, &header, NULL) == PYR_OK;
         rest = (struct bytes){rest.data + header.bytes, rest.count - header.bytes}) {
        err = apply_batch(log, &header, place, reterr);
        place.position += header.bytes;
    }
    log->missing_sequence = read.is_complete ? 0 : sequence;
    log->missing_segment = entry->segment.segment_base;
    io_free(offline->io, read.memory);
    return err;
}

/* Advance the high watermark from @entry. */
static void apply_commit(struct offline_log *log, const struct wal_entry *entry)
{
    int64_t committed = wal_entry_commit(entry);
    ASSERT(log->offset_committed <= log->offset_end || !log->is_replicated);

    log->is_replicated |= entry->commit_lag > 0;
    committed = MIN(committed, log->offset_end);
    if (log->is_replicated && committed > log->offset_committed) {
        log->offset_committed = committed;
    }
}

enum pyr_err offline_log_apply(const struct offline *offline,
                               struct offline_log *log,
                               uint64_t sequence,
                               const struct wal_inspect_entry *view,
                               struct pyr_error *reterr)
{
    const struct wal_entry *entry = &view->entry;
    log->has_gap |= entry->number > log->entry_number + 1;
    log->entry_number = MAX(entry->number, log->entry_number);
    if (log->is_replicated && entry->number <= log->entry_checkpointed) {
        return PYR_OK;
    }
    apply_commit(log, entry);
    if (entry->kind == WAL_ENTRY_TRUNCATE) {
        log->missing_sequence = entry->offset > log->offset_end ? log->missing_sequence : 0;
        if (log->is_replicated) {
            apply_truncate(log, entry->offset);
        } else if (entry->offset < log->offset_end) {
            log->offset_end = entry->offset;
        }
        batches_truncate(log, log->offset_end);
        return PYR_OK;
    }
    if (entry->kind == WAL_ENTRY_RESTART) {
        log->missing_sequence = 0;
        return apply_reset(log, entry, reterr);
    }
    if (log->missing_sequence != 0) {
        return PYR_OK;
    }
    if (entry->kind == WAL_ENTRY_APPEND_INDIRECT) {
        return apply_indirect(offline, log, sequence, entry, reterr);
    }
    struct batch_header header;
    if (entry->kind != WAL_ENTRY_APPEND ||
        batch_header_read(entry->parts[0], &header, NULL) != PYR_OK) {
        return PYR_OK;
    }
    const struct offline_batch place = {.position = view->position + WAL_ENTRY_HEADER_BYTES,
                                        .is_in_wal = true};
    return apply_batch(log, &header, place, reterr);
}
