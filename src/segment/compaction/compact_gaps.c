/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes what takes the place of a gap, when a compaction removes the damage from a segment.
 *
 * A gap has raw offsets of two kinds: records and internal entries. Their numbers are known, but
 * not their order, so the records are written first. Each becomes a copy from a backup if there is
 * one, and otherwise a part of an empty batch, or of a lost one if the loss is not accepted yet.
 * The next write pads the internal entries.
 *
 * The functions work through a gap from its start, and shorten it as they go.
 */
#include <errno.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "io/by_path.h"
#include "record/marker.h"
#include "segment/compaction/compact_internal.h"
#include "segment/repair/fill_file.h"

/* -- Transactions whose markers are lost -- */

enum pyr_err compact_settle_batch(struct segment_compact *compact,
                                  struct bytes batch,
                                  struct bytes *ret_kept)
{
    const struct batch_header header = batch_header_of(batch);
    const struct unmarked_txn *txn = lost_markers_find(&compact->lost_markers, &header);

    compact->rewrite.work_bytes += batch.count;
    *ret_kept = batch;
    if (!txn) {
        return PYR_OK;
    }
    compact->rewrite.batches_settled++;
    ASSERT(compact->drop.settles_transactions);
    if (txn->may_be_aborted && !MUTANT(lost_abort_commits)) { /* LOS-2 */
        *ret_kept = (struct bytes){0};
        return PYR_OK;
    }
    return segment_rewrite_as_committed(&compact->rewrite, batch, ret_kept);
}

enum pyr_err compact_drop_unmarked_batch(struct segment_compact *compact,
                                         struct bytes batch,
                                         int64_t internal_count)
{
    struct group *group = &compact->group;
    const struct batch_header header = batch_header_of(batch);
    int64_t offset = header.base_offset;

    TRY(segment_gap_save_batch(&group->views[0], batch, record_offset_of(offset, internal_count),
                               &compact->gap_file, &compact->error));
    TRY(segment_writer_pad(&group->writer, offset, internal_count, &compact->error));
    return segment_writer_add_empty(&group->writer, offset, batch_offset_end(&header) - offset,
                                    header.epoch, &compact->error);
}

/* -- Gaps -- */

bool compact_has_accepted_gaps(const struct segment_compact *compact)
{
    const struct segment_info *info = &compact->group.views[0].info;

    return compact->drops_gaps && compact->drop.offset < info->end.offset;
}

/* Return the epoch of the batch that was first written at @offset. Its replacement must have the
 * same one, or other replicas would refuse to copy it. */
static int32_t original_epoch(const struct segment_compact *compact, int64_t offset)
{
    int32_t epoch = MAX(compact->group.info.end.epoch, 0);

    for (size_t index = 0; index < compact->history_count; index++) {
        const struct digest_entry *entry = &compact->history[index];
        if ((entry->kind & DIGEST_ENTRY_EPOCH) && entry->offset <= offset) {
            epoch = MAX(entry->batch_epoch, epoch);
        }
    }
    return epoch;
}

static int64_t gap_record_count(const struct segment_gap *gap)
{
    return gap->record_end.value - gap->record_offset.value;
}

/* Return where the @record of @gap is written. */
static struct offset_pair gap_place_of(const struct segment_gap *gap, struct record_offset record)
{
    return (struct offset_pair){.raw = gap->offset + (record.value - gap->record_offset.value),
                                .record = record};
}

static void gap_start_at(struct segment_gap *gap, struct offset_pair start)
{
    ASSERT(start.raw >= gap->offset);
    ASSERT(start.record.value >= gap->record_offset.value);
    ASSERT(start.record.value <= gap->record_end.value);

    gap->offset = start.raw;
    gap->record_offset = start.record;
}

/* Remove the part before @end from @gap, and return that part. The first part that has records
 * takes all lost abort markers, so that they are counted once. */
static struct segment_gap gap_split(struct segment_gap *gap, struct offset_pair end)
{
    struct segment_gap part = *gap;

    part.offset_end = end.raw;
    part.record_end = end.record;
    gap_start_at(gap, end);
    if (gap_record_count(&part) > 0) {
        gap->abort_count = 0;
        gap->margin_count -= MIN(gap->margin_count, gap_record_count(&part));
    }
    return part;
}

static bool is_loss_accepted(const struct segment_compact *compact)
{
    return segment_loss_covers(&compact->drop.accepted, &compact->report.lost);
}

/* Write a lost batch for @count offsets of @gap, from the raw @offset on. */
static enum pyr_err write_lost_batch(struct segment_compact *compact,
                                     const struct segment_gap *gap,
                                     int64_t offset,
                                     int64_t count,
                                     bool is_margin)
{
    const struct digest_entry *end = &compact->group.views[0].info.end;
    struct segment_writer *writer = &compact->group.writer;
    uint8_t data[BATCH_HEADER_BYTES];
    struct segment_batch batch;
    const char *why = nullptr;
    if (count == 0) {
        return PYR_OK;
    }

    const struct batch_lost lost = {.offset = offset,
                                    .offset_count = (int32_t)count,
                                    .epoch = original_epoch(compact, offset),
                                    .timestamp_max = MAX(end->clock_ms, end->timestamp_max),
                                    .is_margin = is_margin,
                                    .has_no_abort = gap->abort_count == 0};
    batch_build_lost(&lost, data);
    enum pyr_err err = segment_writer_add(writer, (struct bytes){data, sizeof data}, end->clock_ms,
                                          &batch, &why, &compact->error);
    if (why) {
        return err_set(&compact->error, err, "cannot salvage '%s': %s", compact->dir, why);
    }
    TRY(err);
    return segment_writer_flush(writer, &compact->error); /* The writer may point into `data`. */
}

/* Replace the records of @gap before @end, and remove them from @gap. */
static enum pyr_err drop_records(struct segment_compact *compact,
                                 struct segment_gap *gap,
                                 struct record_offset end)
{
    const struct segment_gap part = gap_split(gap, gap_place_of(gap, end));
    if (gap_record_count(&part) == 0) {
        return PYR_OK;
    }

    segment_loss_add(&compact->report.lost, &part, compact->drop.start);
    if (!is_loss_accepted(compact) && !MUTANT(drop_exceeds_acceptance)) { /* LOS-1 */
        return err_set(&compact->error, PYR_ERR_CORRUPT,
                       "more records of '%s' are damaged than were accepted", compact->dir);
    }
    if (!compact->drop.keeps_gaps) {
        return segment_writer_add_empty(&compact->group.writer, part.offset,
                                        gap_record_count(&part),
                                        original_epoch(compact, part.offset), &compact->error);
    }
    int64_t margin_count = MIN(part.margin_count, gap_record_count(&part));
    int64_t record_count = gap_record_count(&part) - margin_count;
    TRY(write_lost_batch(compact, &part, part.offset, record_count, false));
    return write_lost_batch(compact, &part, part.offset + record_count, margin_count, true);
}

/* Write the copy at which @iter stands as the first records of @gap, and remove them from @gap. A
 * copy has record offsets in its header, and gets raw ones here. */
static enum pyr_err write_copy(struct segment_compact *compact,
                               struct segment_gap *gap,
                               const struct batch_iter *iter)
{
    struct segment_writer *writer = &compact->group.writer;
    const struct bytes_mut data = {compact->next_copies.data, iter->data.count};
    const struct record_offset end = {batch_offset_end(&iter->header)};
    struct segment_batch batch;
    const char *why = nullptr;
    ASSERT(iter->header.base_offset == gap->record_offset.value);

    if (compact->drop.settles_transactions) {
        /* A backup has only committed batches, and the marker of this one may be lost. */
        struct batch_header header = iter->header;
        header.attributes &= (uint16_t)~BATCH_ATTRIBUTE_TRANSACTIONAL;
        batch_seal(data, &header);
    }
    batch_set_offset_and_epoch(data, gap->offset, original_epoch(compact, gap->offset));
    enum pyr_err err = segment_writer_add(writer, iter->data, writer->info->end.clock_ms, &batch,
                                          &why, &compact->error);
    if (why) {
        return err_set(&compact->error, err, "cannot fill a gap of '%s': %s", compact->dir, why);
    }
    compact->report.filled_count += end.value - gap->record_offset.value;
    gap_start_at(gap, gap_place_of(gap, end));
    return err;
}

/* Refill `next_copies` if it is used up. It stays empty after the last copy. */
static enum pyr_err load_copies(struct segment_compact *compact)
{
    if (compact->next_copies.count > 0) {
        return PYR_OK;
    }
    if (compact->file_position == compact->drop.file_bytes) {
        compact->next_copies = (struct bytes_mut){compact->copies, compact->drop.copies.count};
        compact->drop.copies = (struct bytes){0};
        return PYR_OK;
    }
    /* The writer may still point into the old buffer. */
    TRY(segment_writer_flush(&compact->group.writer, &compact->error));
    TRY(fill_file_read(compact->io, compact->dir, compact->file_position, compact->drop.file_bytes,
                       &compact->next_copies, &compact->error));
    io_free(compact->io, compact->file_copies);
    compact->file_copies = compact->next_copies.data;
    compact->file_position += (int64_t)compact->next_copies.count;
    return PYR_OK;
}

/* Write the records of @gap, which lies within one epoch. */
static enum pyr_err write_gap_records(struct segment_compact *compact, struct segment_gap gap)
{
    struct bytes_mut *copies = &compact->next_copies;
    if (gap_record_count(&gap) == 0) {
        return PYR_OK;
    }

    int64_t internal_count = gap.offset - gap.record_offset.value;
    TRY(segment_writer_pad(&compact->group.writer, gap.offset, internal_count, &compact->error));
    for (;;) {
        TRY(load_copies(compact));
        struct batch_iter iter = {.rest = {copies->data, copies->count}};
        if (!batch_iter_next(&iter) || batch_offset_end(&iter.header) > gap.record_end.value) {
            break; /* The next copy, if any, is for a later gap. */
        }
        /* A copy that starts before the gap is of records that are intact. */
        const struct record_offset first = {iter.header.base_offset};
        if (first.value >= gap.record_offset.value) {
            TRY(drop_records(compact, &gap, first));
            TRY(write_copy(compact, &gap, &iter));
        }
        *copies = (struct bytes_mut){copies->data + iter.data.count, iter.rest.count};
    }
    return drop_records(compact, &gap, gap.record_end);
}

/* Write @gap in one part for each epoch. A consumer that got offsets from beyond the end of a
 * batch's epoch would conclude that the log was truncated. */
static enum pyr_err write_gap_by_epoch(struct segment_compact *compact, struct segment_gap gap)
{
    for (size_t index = 0; index < compact->history_count; index++) {
        const struct digest_entry *entry = &compact->history[index];
        struct offset_pair start = {entry->offset, {digest_entry_record_offset(entry)}};

        bool is_inside = start.raw > gap.offset && start.record.value >= gap.record_offset.value &&
                         start.record.value < gap.record_end.value;
        if ((entry->kind & DIGEST_ENTRY_EPOCH) && is_inside) {
            /* A copied lost batch follows all of its internal entries, even those of later
             * epochs. */
            start.raw = MAX(start.raw, gap_place_of(&gap, start.record).raw);
            TRY(write_gap_records(compact, gap_split(&gap, start)));
        }
    }
    return write_gap_records(compact, gap);
}

enum pyr_err compact_drop_gap(struct segment_compact *compact, struct segment_view *view)
{
    struct segment_gap gap;

    TRY(segment_gap_find(view, compact->group.offset, &gap, &compact->error));
    TRY(write_gap_by_epoch(compact, gap));
    compact->rewrite.work_bytes += gap.position_end - gap.position;
    compact->group.offset = gap.offset_end;
    return segment_gap_save(view, &gap, &compact->gap_file, &compact->error);
}

enum pyr_err compact_prepare_to_drop_gaps(struct segment_compact *compact)
{
    char path[PATH_BYTES_MAX];
    ASSERT(is_loss_accepted(compact)); /* LOS-1 */

    if (compact_has_accepted_gaps(compact)) {
        fill_file_remove(compact->io, compact->dir);
    }
    /* A table's snapshot may refer to the lost records for its values. */
    segment_path_join(path, compact->dir, SEGMENT_TABLE_FILE_NAME);
    const struct segment_compact_report *report = &compact->report;
    bool has_records =
        report->lost.record_count > 0 || report->filled_count > 0 || report->txns.aborted.count > 0;
    int errnum = has_records ? io_remove(compact->io, path) : 0;
    TRY(err_check_errno(&compact->error, errnum == ENOENT ? 0 : errnum, "remove '%s'", path));
    return segment_gap_sync(&compact->group.views[0], &compact->gap_file, &compact->error);
}
