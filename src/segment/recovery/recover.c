/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/recovery/recover.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "io/by_path.h"
#include "segment/digest_index.h"
#include "segment/internal.h"
#include "segment/read.h"
#include "segment/rebuild_index.h"
#include "segment/recovery/recover_epochs.h"
#include "segment/remove.h"
#include "segment/repair/reassemble.h"
#include "segment/repair/reconstruct.h"
#include "segment/tail.h"
#include "segment/versions.h"
#include "segment/writer.h"

/* -- Recovery state -- */

struct recovery {
    struct segment_log *log;
    const struct recovery_point *recovery_point;
    struct segment_report *report;
    struct pyr_error *reterr;
    struct segment_bases bases;
    size_t next; /* Index in `bases` of the next segment. */
    /* End of the segments recovered so far, with the running hash of all batches as they were
     * before any compaction. */
    struct digest_entry end;
};

static enum pyr_err no_memory(struct recovery *recovery)
{
    return err_set(recovery->reterr, PYR_ERR_NO_MEMORY, "out of memory opening '%s'",
                   recovery->log->dir);
}

/* Return whether recovery can replace the segments that it cannot open. */
static bool replaces_segments(const struct recovery_point *point)
{
    return point->boundaries[BOUNDARY_END].offset > 0;
}

static void note_damage(struct recovery *recovery, int64_t offset)
{
    if (recovery->report->offset_damaged < 0) {
        recovery->report->offset_damaged = offset;
    }
}

static enum pyr_err add_segment(struct recovery *recovery,
                                const struct segment_info *info,
                                enum segment_state state)
{
    struct segment_log *log = recovery->log;
    if (segment_log_reserve(log, 1) != PYR_OK ||
        segment_versions_reserve(log, info->is_cleaned ? 1 : 0) != PYR_OK) {
        return no_memory(recovery);
    }
    struct segment *segment = segment_create(log->io, info, state);
    if (!segment) {
        return no_memory(recovery);
    }
    segment_log_push(log, segment);
    segment_versions_note(log, info);
    recovery->end = segment_log_end_entry(log);
    recovery->report->segments++;
    if (segment_is_lost(info)) {
        note_damage(recovery, info->start.offset);
    }
    return PYR_OK;
}

/* Return whether the segment starts where the previous one ended (SEG-7). */
static bool is_contiguous(const struct recovery *recovery, const struct segment_info *info)
{
    if (recovery->log->count == 0) {
        return true;
    }
    const struct digest_entry *end = &recovery->end;
    bool is_same_offset =
        info->start.offset == end->offset && info->identity.offset_base == end->offset;
    return is_same_offset && info->start.digest == end->digest && info->start.epoch == end->epoch;
}

/* Fail if the segment's index records where the segment starts (a valid START entry), and that is
 * not where the previous segment ends. */
static enum pyr_err check_contiguous(struct recovery *recovery, const struct segment_info *seen)
{
    bool is_known = (seen->start.kind & DIGEST_ENTRY_START) != 0;
    if (!is_known || is_contiguous(recovery, seen)) {
        return PYR_OK;
    }
    return err_set(
        recovery->reterr, PYR_ERR_CORRUPT,
        "'%s/%020" PRId64
        ".digest' (a segment index) does not continue from the end of the previous segment, "
        "at offset %" PRId64,
        recovery->log->dir, seen->identity.offset_base, recovery->end.offset);
}

/* Get the log's running hash (digest) and leader epoch at a segment's start. */
static enum pyr_err start_of(struct recovery *recovery,
                             int64_t offset_base,
                             struct digest_entry *ret_start)
{
    if (recovery->log->count > 0) {
        *ret_start = recovery->end;
    } else {
        enum pyr_err err = segment_find_boundary(recovery->log, recovery->recovery_point,
                                                 offset_base, ret_start, recovery->reterr);
        TRY(err == PYR_ERR_NOT_FOUND ? err_recode(recovery->reterr, PYR_ERR_CORRUPT) : err);
    }
    if (ret_start->offset != offset_base) {
        return err_set(recovery->reterr, PYR_ERR_CORRUPT, "'%s': no segment holds offset %" PRId64,
                       recovery->log->dir, ret_start->offset);
    }
    return PYR_OK;
}

/* -- Sealed segments -- */

/* Rebuild the indexes of a segment that is no longer appended to. The segment is expected to end at
 * @offset_end. */
static enum pyr_err rebuild_sealed(struct recovery *recovery,
                                   int64_t offset_base,
                                   int64_t offset_end,
                                   const struct segment_info *seen,
                                   struct segment_info *ret_info)
{
    ASSERT(offset_end > offset_base);

    struct segment_log *log = recovery->log;
    struct digest_entry start = {0};
    if (seen->is_cleaned) {
        return err_set(recovery->reterr, PYR_ERR_CORRUPT,
                       "'%s/%020" PRId64 ".digest' is missing or damaged and cannot be rebuilt",
                       log->dir, offset_base);
    }
    TRY(start_of(recovery, offset_base, &start));
    struct segment_rebuild rebuild = {
        .io = log->io,
        .dir = log->dir,
        .info = segment_info_after(&log->log, &start, start.clock_ms),
        .clock_ms = recovery->recovery_point->clock_ms,
        .offset_trusted = offset_end,
        .offset_end = offset_end,
        .is_sealed = true,
    };
    TRY(segment_rebuild(&rebuild, recovery->reterr));
    recovery->report->batches += rebuild.batches;
    recovery->report->records += rebuild.records;
    recovery->report->bytes_scanned += rebuild.bytes_scanned;
    recovery->report->indexes_rebuilt += rebuild.rebuilt > 0 ? rebuild.rebuilt : 1;
    *ret_info = rebuild.info;
    ASSERT(rebuild.info.end.offset == offset_end);
    return PYR_OK;
}

/* If a segment's .log file is shorter than its index (.digest file) says, pad it with zeros.
 * Readers and the scrubber then see ordinary corruption, which can be repaired. */
static enum pyr_err extend_short_log(struct recovery *recovery,
                                     const struct segment_identity *identity,
                                     const struct segment_info *info)
{
    struct io *io = recovery->log->io;
    struct io_file *file = nullptr;
    int64_t bytes = 0;
    ASSERT(info->end.offset > identity->offset_base);

    TRY(segment_file_open(
        io,
        &(struct segment_file_name){recovery->log->dir, identity->offset_base, SEGMENT_KIND_LOG},
        IO_OPEN_READ | IO_OPEN_WRITE, &file, recovery->reterr));
    if (!file) {
        return PYR_OK;
    }
    int errnum = io_bytes(io, file, &bytes);
    if (errnum == 0 && bytes < info->end.position) {
        errnum = io_truncate(io, file, info->end.position);
        note_damage(recovery, identity->offset_base);
    }
    io_close(io, file);
    return err_check_errno(recovery->reterr, errnum, "cannot lengthen a segment of '%s'",
                           recovery->log->dir);
}

/* Recover a sealed segment that lies entirely below the recovery point. */
static enum pyr_err recover_sealed(struct recovery *recovery,
                                   int64_t offset_base,
                                   int64_t offset_next)
{
    ASSERT(offset_next > offset_base);

    struct segment_log *log = recovery->log;
    struct segment_identity identity = {.log = log->log, .offset_base = offset_base};
    enum segment_status status = SEGMENT_STATUS_BAD;
    struct segment_info info;
    TRY(segment_probe(log->io, log->dir, &identity, &status, &info, recovery->reterr));
    bool may_extend = status == SEGMENT_STATUS_UNSEALED || status == SEGMENT_STATUS_BAD;
    bool has_end = may_extend && info.end.offset == offset_next;
    if (has_end && recovery->recovery_point->may_repair) {
        TRY(extend_short_log(recovery, &identity, &info));
        TRY(segment_probe(log->io, log->dir, &identity, &status, &info, recovery->reterr));
    }
    TRY(check_contiguous(recovery, &info));
    bool is_whole = (status == SEGMENT_STATUS_GOOD || status == SEGMENT_STATUS_INDEX_BAD) &&
                    info.end.offset == offset_next;
    if (is_whole && status == SEGMENT_STATUS_INDEX_BAD) {
        uint32_t rebuilt = 0;
        enum pyr_err err =
            segment_rebuild_index(log->io, log->dir, &info, false, &rebuilt, recovery->reterr);
        TRY(err == PYR_ERR_CORRUPT ? PYR_OK : err);
        is_whole = err == PYR_OK;
        recovery->report->indexes_rebuilt += rebuilt;
    }
    if (!is_whole) {
        TRY(rebuild_sealed(recovery, offset_base, offset_next, &info, &info));
    }
    ASSERT(info.end.offset == offset_next);
    return add_segment(recovery, &info,
                       info.is_cleaned ? SEGMENT_STATE_CLEANED : SEGMENT_STATE_SEALED);
}

/* -- The segment at the recovery point -- */

static enum pyr_err check_recovery_point(struct recovery *recovery,
                                         const struct segment_rebuild *rebuild)
{
    ASSERT(rebuild->info.end.offset >= rebuild->info.start.offset);
    ASSERT(!rebuild->info.is_cleaned);

    const struct recovery_point *recovery_point = recovery->recovery_point;
    const struct segment_info *info = &rebuild->info;
    ASSERT(info->end.offset == recovery_point->offset_end);
    if (recovery_point->has_end_digest && (info->history_digest != recovery_point->digest ||
                                           info->end.epoch != recovery_point->epoch)) {
        return err_set(recovery->reterr, PYR_ERR_CORRUPT,
                       "'%s/%020" PRId64 ".log': the batches up to byte %" PRIu32
                       " (offset %" PRId64 ") do not match the checksum or epoch in the checkpoint",
                       recovery->log->dir, info->identity.offset_base, info->end.position,
                       info->end.offset);
    }
    return PYR_OK;
}

/* Truncate the .log after the recovered end, and report why if any data was dropped. */
static enum pyr_err truncate_tail(struct recovery *recovery, struct segment_rebuild *rebuild)
{
    ASSERT(rebuild->info.end.offset >= recovery->recovery_point->offset_end); /* SEG-10 */

    struct segment_log *log = recovery->log;
    struct segment_report *report = recovery->report;
    struct io_file *file = nullptr;
    TRY(segment_file_open(
        log->io,
        &(struct segment_file_name){log->dir, rebuild->info.identity.offset_base, SEGMENT_KIND_LOG},
        IO_OPEN_READ | IO_OPEN_WRITE, &file, recovery->reterr));
    if (!file) {
        return PYR_OK;
    }
    int64_t bytes = 0;
    int errnum = recovery->recovery_point->keeps_tail ? io_bytes(log->io, file, &bytes) : 0;
    if (errnum == 0 && bytes <= rebuild->info.end.position) {
        bytes = rebuild->info.end.position;
        errnum = io_truncate(log->io, file, bytes);
    }
    io_close(log->io, file);
    TRY(err_check_errno(recovery->reterr, errnum, "cannot truncate a segment of '%s'", log->dir));
    rebuild->info.bytes_allocated = bytes;
    report->bytes_truncated += rebuild->bytes_trailing;
    if (rebuild->bytes_trailing > 0) {
        (void)snprintf(report->truncate_reason, sizeof report->truncate_reason,
                       "offset %" PRId64 ", position %" PRIu32 ": past the checkpointed end",
                       rebuild->info.end.offset, rebuild->info.end.position);
    }
    return PYR_OK;
}

/* Return the error to report after a second attempt has failed with @error. That is @first_err,
 * which is more useful, unless the second attempt lacked memory or descriptors. It may then succeed
 * later, so the segment must not count as damaged. */
static enum pyr_err choose_error(struct recovery *recovery,
                                 enum pyr_err first_err,
                                 const struct pyr_error *error)
{
    if (!err_is_shortage(error->code)) {
        return first_err;
    }
    segment_copy_error(recovery->reterr, error);
    return error->code;
}

/* Rebuild the last segment up to the recovery point. A crash may have torn its last, partly filled
 * disk block, so on corruption, retry with each of the two backups of that block. */
static enum pyr_err rebuild_tail(struct recovery *recovery, struct segment_rebuild *rebuild)
{
    struct segment_rebuild fresh = *rebuild;
    enum pyr_err err = segment_rebuild(rebuild, recovery->reterr);
    if (err == PYR_OK) {
        err = check_recovery_point(recovery, rebuild);
    }
    for (uint32_t turn = 0; turn < 2 && err == PYR_ERR_CORRUPT; turn++) {
        bool has_changed = false;
        struct pyr_error error = {0};
        error.code = segment_tail_restore(rebuild->io, rebuild->dir, &rebuild->info.identity, turn,
                                          &has_changed, &error);
        if (error.code == PYR_OK && has_changed) {
            *rebuild = fresh;
            error.code = segment_rebuild(rebuild, &error);
        }
        if (error.code == PYR_OK && has_changed) {
            err = check_recovery_point(recovery, rebuild);
        }
        err = choose_error(recovery, err, &error);
    }
    return err;
}

/* Like rebuild_tail(), but keep the last segment even if its end is damaged, because it may be
 * damaged on all other replicas too. The recovery point says where that end is. */
static enum pyr_err rebuild_known_tail(struct recovery *recovery, struct segment_rebuild *rebuild)
{
    const struct recovery_point *point = recovery->recovery_point;
    const struct digest_entry end = {.offset = point->offset_end,
                                     .position = point->position,
                                     .digest = point->digest,
                                     .timestamp_max = point->timestamp_max,
                                     .epoch = point->epoch,
                                     .internal_count = point->internal_count};
    struct segment_rebuild fresh = *rebuild;
    struct pyr_error error = {0};

    rebuild->known_end = &end;
    enum pyr_err err = rebuild_tail(recovery, rebuild);
    if (err == PYR_ERR_CORRUPT || err == PYR_ERR_INVALID) {
        *rebuild = fresh;
        rebuild->known_end = &end;
        rebuild->passes_damage = true;
        error.code = segment_rebuild(rebuild, &error);
        err = error.code == PYR_OK ? PYR_OK : choose_error(recovery, err, &error);
        if (err == PYR_OK && replaces_segments(point)) {
            err = segment_check_last_interval(recovery->log, point, &rebuild->info,
                                              rebuild->offset_damaged, recovery->reterr);
        }
        if (err == PYR_OK) {
            note_damage(recovery, rebuild->offset_damaged);
        }
    }
    rebuild->known_end = nullptr;
    return err;
}

/* Return whether the last segment, for which segment_probe() has returned @status, stays even if
 * its end is damaged. Without an index, it is reassembled or fetched again, if that is possible. */
static bool keeps_damaged_tail(const struct recovery_point *point,
                               int64_t offset_base,
                               enum segment_status status)
{
    bool is_end_known =
        point->has_end_digest && point->segment_base == offset_base && point->position > 0;
    bool is_irreplaceable = point->is_only_copy && !replaces_segments(point);
    bool is_repairable = point->may_repair && status != SEGMENT_STATUS_BAD;

    return is_end_known && (is_irreplaceable || is_repairable);
}

static enum pyr_err add_active_segment(struct recovery *recovery, struct segment_info *info)
{
    struct segment_log *log = recovery->log;
    uint8_t *tails = nullptr;

    TRY(add_segment(recovery, info, SEGMENT_STATE_OPEN));
    TRY(segment_tails_load(log->io, log->dir, info, &tails, recovery->reterr));
    struct segment *last = segment_log_last(log);
    ASSERT(last);
    segment_log_set_tails(log, last, tails);
    return PYR_OK;
}

static enum pyr_err recover_tail(struct recovery *recovery, int64_t offset_base)
{
    struct segment_log *log = recovery->log;
    const struct recovery_point *recovery_point = recovery->recovery_point;
    struct segment_identity identity = {.log = log->log, .offset_base = offset_base};
    enum segment_status status = SEGMENT_STATUS_BAD;
    struct segment_info seen = {0};
    struct digest_entry start = {0};
    TRY(segment_probe(log->io, log->dir, &identity, &status, &seen, recovery->reterr));
    TRY(start_of(recovery, offset_base, &start));
    if (offset_base < recovery_point->offset_end) {
        TRY(check_contiguous(recovery, &seen));
    }
    if (seen.is_cleaned) {
        return err_set(recovery->reterr, PYR_ERR_CORRUPT,
                       "'%s/%020" PRId64
                       ".log' must not be compacted: it is the active segment (log end %" PRId64
                       ")",
                       log->dir, offset_base, recovery_point->offset_end);
    }
    struct segment_rebuild rebuild = {
        .io = log->io,
        .dir = log->dir,
        .info = segment_info_after(&log->log, &start, start.clock_ms),
        .offset_trusted =
            recovery_point->offset_end > offset_base ? recovery_point->offset_end : offset_base + 1,
        .offset_end = MAX(recovery_point->offset_end, offset_base),
        .clock_ms = recovery_point->clock_ms,
    };
    if (keeps_damaged_tail(recovery_point, offset_base, status)) {
        TRY(rebuild_known_tail(recovery, &rebuild));
    } else {
        if (status == SEGMENT_STATUS_BAD && offset_base < recovery_point->offset_end) {
            /* After a crash, the next start would trust a new index that has failed the check. */
            struct segment_rebuild trial = rebuild;
            trial.is_dry_run = true;
            TRY(rebuild_tail(recovery, &trial));
        }
        TRY(rebuild_tail(recovery, &rebuild));
    }
    TRY(segment_tail_last_sequence(log->io, log->dir, &identity, &log->tail_sequence,
                                   recovery->reterr));
    ASSERT(rebuild.info.end.offset == recovery_point->offset_end); /* SEG-10 */
    recovery->report->batches += rebuild.batches;
    recovery->report->records += rebuild.records;
    recovery->report->bytes_scanned += rebuild.bytes_scanned;
    recovery->report->indexes_rebuilt += rebuild.rebuilt;
    TRY(truncate_tail(recovery, &rebuild));
    return add_active_segment(recovery, &rebuild.info);
}

/* Recover the segment that holds the recovery point. It stays sealed if it ends exactly there. */
static enum pyr_err recover_last(struct recovery *recovery, int64_t offset_base)
{
    struct segment_log *log = recovery->log;
    const struct recovery_point *recovery_point = recovery->recovery_point;
    struct segment_identity identity = {.log = log->log, .offset_base = offset_base};
    enum segment_status status = SEGMENT_STATUS_BAD;
    struct segment_info info;
    if (offset_base >= recovery_point->offset_end) {
        return recover_tail(recovery, offset_base);
    }
    TRY(segment_probe(log->io, log->dir, &identity, &status, &info, recovery->reterr));
    bool is_whole = status == SEGMENT_STATUS_GOOD || status == SEGMENT_STATUS_INDEX_BAD;
    bool is_claimed =
        !recovery_point->has_end_digest ||
        (info.history_digest == recovery_point->digest && info.end.epoch == recovery_point->epoch);
    if (is_whole && info.end.offset == recovery_point->offset_end && is_claimed &&
        is_contiguous(recovery, &info)) {
        return recover_sealed(recovery, offset_base, recovery_point->offset_end);
    }
    return recover_tail(recovery, offset_base);
}

/* -- All segments -- */

/* Return whether the next segment is entirely below the log start offset. */
static bool is_below_start(const struct recovery *recovery)
{
    const struct recovery_point *recovery_point = recovery->recovery_point;
    const struct segment_bases *bases = &recovery->bases;
    ASSERT(!recovery_point->is_reset || recovery_point->offset_start == recovery_point->offset_end);

    bool has_next = recovery->next + 1 < bases->count;
    bool is_left = recovery_point->is_reset && recovery->next < bases->count &&
                   bases->rows[recovery->next] < recovery_point->offset_start;
    return is_left || (has_next && bases->rows[recovery->next + 1] <= recovery_point->offset_start);
}

static enum pyr_err drop_below_start(struct recovery *recovery)
{
    while (is_below_start(recovery)) {
        TRY(segment_files_remove(recovery->log->io, recovery->log->dir,
                                 recovery->bases.rows[recovery->next], SEGMENT_SUFFIX_NONE,
                                 recovery->reterr));
        recovery->report->files_removed++;
        recovery->next++;
    }
    return PYR_OK;
}

/* Delete a segment. Unlinking a large cached file is slow, so rename it and leave the unlink to a
 * later job if possible. */
static enum pyr_err drop_segment(struct recovery *recovery, int64_t offset_base)
{
    ASSERT(offset_base >= recovery->recovery_point->offset_end); /* SEG-10 */

    struct segment_log *log = recovery->log;
    if (log->retired_count == SEGMENT_REMOVE_MAX) {
        return segment_files_remove(log->io, log->dir, offset_base, SEGMENT_SUFFIX_NONE,
                                    recovery->reterr);
    }
    log->retired[log->retired_count++] = offset_base;
    return segment_files_rename(log->io, log->dir, offset_base, SEGMENT_SUFFIX_NONE,
                                SEGMENT_SUFFIX_DELETED, recovery->reterr);
}

/* Delete the segments past the log end; WAL replay restores their data. */
static enum pyr_err drop_beyond(struct recovery *recovery)
{
    for (; recovery->next < recovery->bases.count; recovery->next++) {
        recovery->report->files_removed++;
        TRY(drop_segment(recovery, recovery->bases.rows[recovery->next]));
    }
    return PYR_OK;
}

/* -- A log whose boundaries are known -- */

/* Move the segments from `next` on that start before @offset_end to quarantine/. */
static enum pyr_err set_aside_before(struct recovery *recovery, int64_t offset_end)
{
    const struct segment_bases *bases = &recovery->bases;

    while (recovery->next < bases->count && bases->rows[recovery->next] < offset_end) {
        recovery->report->quarantine_total++;
        TRY(segment_set_aside(recovery->log->io, recovery->log->dir, bases->rows[recovery->next++],
                              recovery->reterr));
    }
    return PYR_OK;
}

/* Look for files that an operator has put back. Move those from before a rewrite to quarantine/,
 * and take them off the list, so that they count as missing (SEG-25). */
static enum pyr_err check_returned_files(struct recovery *recovery)
{
    const struct segment_log *log = recovery->log;
    struct segment_bases *bases = &recovery->bases;
    size_t kept = recovery->next;

    for (size_t index = recovery->next; index < bases->count; index++) {
        int64_t base = bases->rows[index];
        bool is_stale = false;
        if (recovery->recovery_point->has_damage) {
            TRY(segment_accept_original(log, base, recovery->reterr));
        }
        if (base < recovery->recovery_point->offset_end) {
            TRY(segment_versions_check(log, base, &is_stale, recovery->reterr));
        }
        if (is_stale) {
            recovery->report->stale_count++;
            recovery->report->quarantine_total++;
            TRY(segment_set_aside(log->io, log->dir, base, recovery->reterr));
        } else {
            bases->rows[kept++] = base;
        }
    }
    bases->count = kept;
    return PYR_OK;
}

/* Write a new segment at @offset, where the old one is missing or cannot be opened. */
static enum pyr_err replace_segment(struct recovery *recovery, int64_t offset)
{
    struct segment_remains remains = {.bases = recovery->bases.rows + recovery->next,
                                      .base_count = recovery->bases.count - recovery->next};
    struct segment_reassembled segment;
    struct segment_info *info = &segment.info;

    TRY(start_of(recovery, offset, &remains.outline.start));
    TRY(segment_remains_find(recovery->log, recovery->recovery_point, &remains, recovery->reterr));
    /* Nothing shows which batches a compacted .log has lost, so a peer's copy is better. */
    bool is_uncompacted = offset >= remains.compacted_end;
    enum pyr_err err = PYR_ERR_CORRUPT;
    if (recovery->recovery_point->is_only_copy || is_uncompacted) {
        err = segment_reassemble(&remains, &segment, recovery->reterr);
    }
    if (err == PYR_ERR_DISK_FULL && recovery->recovery_point->is_only_copy) {
        return err_set(recovery->reterr, err,
                       "disk full: cannot save the intact records of '%s/%020" PRId64
                       ".log'; free space for a copy of it, or remove it to give them up",
                       recovery->log->dir, offset);
    }
    /* Peers have the batches, and the node must start before it can free space. */
    if (err == PYR_ERR_CORRUPT || err == PYR_ERR_DISK_FULL) {
        TRY(set_aside_before(recovery, remains.outline.end.offset));
        TRY(segment_reconstruct_lost(&remains.outline, info, recovery->reterr));
        return add_segment(recovery, info, SEGMENT_STATE_SEALED);
    }
    TRY(err);
    for (size_t index = 0; index < remains.base_count && remains.bases[index] < info->end.offset;
         index++) {
        recovery->report->quarantine_total++;
        recovery->next++;
    }
    note_damage(recovery, segment.offset_lost);
    recovery->report->has_reassembled |= segment.offset_lost < 0;
    return add_segment(recovery, info,
                       info->is_cleaned ? SEGMENT_STATE_CLEANED : SEGMENT_STATE_SEALED);
}

/* Recover the segment at @base, which the one at index `next` follows. */
static enum pyr_err recover_one_segment(struct recovery *recovery, int64_t base)
{
    const struct recovery_point *point = recovery->recovery_point;
    struct digest_entry start;

    if (base >= point->segment_base) {
        return recover_last(recovery, base);
    }
    int64_t offset_end = point->segment_base;
    if (recovery->next < recovery->bases.count) {
        offset_end = MIN(recovery->bases.rows[recovery->next], offset_end);
    }
    TRY(start_of(recovery, base, &start));
    TRY(segment_reconstruct_sealed(recovery->log, point, &start, &offset_end, recovery->reterr));
    return recover_sealed(recovery, base, offset_end);
}

/* Like recover_segments(), but reach the recovery point whatever is missing. A segment is replaced
 * only if both its .log and its index are damaged, or if it does not belong to this log. */
static enum pyr_err recover_with_gaps(struct recovery *recovery)
{
    const struct recovery_point *point = recovery->recovery_point;
    const struct segment_bases *bases = &recovery->bases;
    int64_t base_end = point->offset_end + point->has_empty_segment;

    TRY(check_returned_files(recovery));
    for (;;) {
        bool is_first = recovery->log->count == 0;
        bool has_file = recovery->next < bases->count && bases->rows[recovery->next] < base_end;
        int64_t base = has_file ? bases->rows[recovery->next] : point->offset_end;
        int64_t offset = is_first ? point->boundaries[BOUNDARY_FIRST].offset : recovery->end.offset;
        bool is_missing = offset < base && (!is_first || base > point->offset_start);
        if (is_missing) {
            TRY(replace_segment(recovery, offset));
            continue;
        }
        if (!has_file) {
            return PYR_OK;
        }
        recovery->next++;
        enum pyr_err err = recover_one_segment(recovery, base);
        bool ends_inside_batch = err == PYR_ERR_INVALID; /* The index is that of another .log. */
        if (err == PYR_ERR_CORRUPT || ends_inside_batch) {
            recovery->next--;
            bool is_needed = base == offset && MAX(base, point->offset_start) < point->offset_end;
            err =
                is_needed ? replace_segment(recovery, base) : set_aside_before(recovery, base + 1);
        }
        TRY(err);
    }
}

/* -- Any other log -- */

static enum pyr_err recover_segments(struct recovery *recovery)
{
    const struct recovery_point *recovery_point = recovery->recovery_point;

    while (recovery->next < recovery->bases.count) {
        int64_t base = recovery->bases.rows[recovery->next];
        bool is_beyond = base >= recovery_point->offset_end + recovery_point->has_empty_segment;
        if (is_beyond) {
            break;
        }
        recovery->next++;
        bool has_next = recovery->next < recovery->bases.count &&
                        recovery->bases.rows[recovery->next] <= recovery_point->offset_end;
        if (!has_next) {
            return recover_last(recovery, base);
        }
        TRY(recover_sealed(recovery, base, recovery->bases.rows[recovery->next]));
    }
    return PYR_OK;
}

/* Check that the recovered segments cover the log start offset and the recovery point. */
static enum pyr_err check_ends(struct recovery *recovery)
{
    const struct recovery_point *recovery_point = recovery->recovery_point;
    struct segment_log *log = recovery->log;
    if (log->count == 0 && recovery_point->offset_end == recovery_point->offset_start) {
        log->first = (struct digest_entry){
            .offset = recovery_point->offset_end,
            .digest =
                recovery_point->has_end_digest ? recovery_point->digest : SEGMENT_DIGEST_FIRST,
            .epoch = recovery_point->has_end_digest ? recovery_point->epoch : -1,
            .internal_count = recovery_point->internal_count,
        };
        return PYR_OK;
    }
    if (log->count == 0) {
        return err_set(recovery->reterr, PYR_ERR_CORRUPT,
                       "'%s' ends at offset %" PRId64
                       ", but is known to have reached offset %" PRId64,
                       log->dir, recovery_point->offset_start, recovery_point->offset_end);
    }
    ASSERT(recovery->end.offset >= recovery_point->offset_end); /* SEG-10 */
    if (log->rows[0]->info.identity.offset_base > recovery_point->offset_start) {
        return err_set(recovery->reterr, PYR_ERR_CORRUPT,
                       "'%s' begins at offset %" PRId64 ", but must include offset %" PRId64,
                       log->dir, log->rows[0]->info.identity.offset_base,
                       recovery_point->offset_start);
    }
    return PYR_OK;
}

/* -- Opening -- */

static enum pyr_err check_dir(const struct segment_log_options *options,
                              const struct recovery_point *recovery_point,
                              uint32_t *ret_assignment_epoch,
                              struct pyr_error *reterr)
{
    struct segment_metadata metadata = {0};
    if (recovery_point->offset_start < 0 ||
        recovery_point->offset_end < recovery_point->offset_start) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "'%s': the recovery point is below the log start offset", options->dir);
    }
    TRY(segment_log_identify(options->io, options->dir, &metadata, reterr));
    if (!log_id_equal(&metadata.log, &options->log)) {
        return err_set(reterr, PYR_ERR_FOREIGN, "'%s' belongs to another log", options->dir);
    }
    *ret_assignment_epoch = metadata.assignment_epoch;
    return PYR_OK;
}

static struct segment_log *make_log(const struct segment_log_options *options,
                                    const struct recovery_point *recovery_point)
{
    ASSERT(options->files);
    ASSERT(recovery_point->offset_end >= recovery_point->offset_start);

    struct io *io = options->io;
    size_t count = strlen(options->dir) + 1;
    struct segment_log *log = io_alloc(io, sizeof *log, alignof(struct segment_log));
    if (!log) {
        return nullptr;
    }
    log->dir = io_alloc(io, count, 1);
    if (!log->dir) {
        io_free(io, log);
        return nullptr;
    }
    memcpy(log->dir, options->dir, count);
    int64_t bytes_max = options->segment_bytes_max;
    log->io = io;
    log->files = options->files;
    log->log = options->log;
    log->bytes_max = bytes_max <= 0 ? SEGMENT_BYTES_MAX : MIN(bytes_max, SEGMENT_BYTES_MAX);
    log->age_max_ms = options->segment_age_max_ms;
    log->epochs_max = options->epochs_max > 0 ? options->epochs_max : SEGMENT_EPOCHS_MAX;
    log->use_mmap = options->use_mmap;
    log->is_only_copy = recovery_point->is_only_copy;
    log->guard = options->guard;
    log->offset_start = recovery_point->offset_start;
    log->bypass.is_unknown = recovery_point->keeps_tail;
    return log;
}

static enum pyr_err recover(struct recovery *recovery)
{
    struct segment_log *log = recovery->log;
    if (segment_versions_load(log, recovery->recovery_point->versions) != PYR_OK) {
        return no_memory(recovery);
    }
    TRY(segment_dir_cleanup(log, recovery->recovery_point, recovery->report, &recovery->bases,
                            recovery->reterr));
    TRY(drop_below_start(recovery));
    TRY(replaces_segments(recovery->recovery_point) ? recover_with_gaps(recovery)
                                                    : recover_segments(recovery));
    TRY(check_ends(recovery));
    int64_t first = log->count > 0 ? log->rows[0]->info.start.offset : INT64_MAX;
    segment_versions_forget(log, 0, first);
    TRY(drop_beyond(recovery));
    return segment_recover_epochs(log, recovery->recovery_point, recovery->report,
                                  recovery->reterr);
}

enum pyr_err segment_log_open(const struct segment_log_options *options,
                              const struct recovery_point *recovery_point,
                              struct segment_report *ret_report,
                              struct segment_log **ret_log,
                              struct pyr_error *reterr)
{
    struct segment_report report = {.offset_damaged = -1};
    if (!recovery_point->has_no_dir) {
        TRY(check_dir(options, recovery_point, &report.assignment_epoch, reterr));
    }
    struct segment_log *log = make_log(options, recovery_point);
    if (!log) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening '%s'", options->dir);
    }
    struct recovery recovery = {.log = log,
                                .recovery_point = recovery_point,
                                .report = &report,
                                .reterr = reterr};
    enum pyr_err err;
    if (recovery_point->has_no_dir) {
        err = check_ends(&recovery);
    } else {
        err = recover(&recovery);
    }
    io_free(log->io, recovery.bases.rows);
    if (ret_report) {
        *ret_report = report;
    }
    if (err != PYR_OK) {
        segment_log_free(log);
        return err;
    }
    log->synced = segment_log_end(log);
    log->dir_dirty = true;
    *ret_log = log;
    ASSERT(log->synced.offset <= recovery_point->offset_end); /* SEG-8 */
    ASSERT(log->offset_start <= segment_log_end_entry(log).offset);
    return PYR_OK;
}
