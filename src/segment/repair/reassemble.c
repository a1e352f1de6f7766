/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/repair/reassemble.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "io/by_path.h"
#include "record/batch.h"
#include "segment/internal.h"
#include "segment/remove.h"
#include "segment/versions.h"
#include "segment/writer.h"

/* -- What is left -- */

enum pyr_err segment_remains_find(const struct segment_log *log,
                                  const struct recovery_point *point,
                                  struct segment_remains *remains,
                                  struct pyr_error *reterr)
{
    struct segment_outline *outline = &remains->outline;
    size_t count = 0;

    *outline = (struct segment_outline){.io = log->io,
                                        .dir = log->dir,
                                        .log = log->log,
                                        .start = outline->start,
                                        .end = point->boundaries[BOUNDARY_END],
                                        .epochs = point->epochs,
                                        .epoch_count = point->epoch_count};
    outline->end.timestamp_max = point->timestamp_max;

    /* The outline ends at the first later segment whose start is known, or else with the log. */
    for (; count < remains->base_count && remains->bases[count] < point->offset_end; count++) {
        if (remains->bases[count] == outline->start.offset) {
            continue;
        }
        enum pyr_err err =
            segment_find_boundary(log, point, remains->bases[count], &outline->end, reterr);
        if (err != PYR_ERR_NOT_FOUND) {
            TRY(err);
            break;
        }
    }
    outline->generation =
        segment_versions_generation(log, outline->start.offset, outline->end.offset);
    remains->base_count = count;
    remains->copies = point->copies;
    remains->compacted_end = MAX(point->boundaries[BOUNDARY_UNCOMPACTED].offset, point->cleaned_to);
    remains->clock_ms = point->clock_ms;
    for (size_t index = 0; index < log->count; index++) {
        /* A compacted segment of the only copy may have been reconstructed too, without a mark. */
        const struct segment_info *info = &log->rows[index]->info;
        if (segment_is_reconstructed(info) || (point->is_only_copy && info->is_cleaned)) {
            remains->follows_a_loss = true;
        }
    }
    return PYR_OK;
}

enum pyr_err segment_check_last_interval(const struct segment_log *log,
                                         const struct recovery_point *point,
                                         const struct segment_info *info,
                                         int64_t offset_damaged,
                                         struct pyr_error *reterr)
{
    const struct segment_outline outline =
        segment_outline_of(log->io, log->dir, info, point->epochs, point->epoch_count);
    /* A batch that starts at this position or later has an index entry of its own. */
    struct intact_scan scan = {.outline = &outline,
                               .base = info->start.offset,
                               .offset_end = info->end.offset,
                               .position = info->index_position + SEGMENT_INDEX_INTERVAL_BYTES + 1,
                               .offset = offset_damaged};
    struct intact_batch batch = {0};

    enum pyr_err err = intact_scan_next(&scan, &batch, reterr);
    intact_scan_close(&scan);
    if (err == PYR_OK && batch.data.count > 0) {
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s/%020" PRId64 ".digest' is damaged too",
                       log->dir, info->start.offset);
    }
    return err;
}

/* -- Merging the sources -- */

/* Yields the batches of the .log files and of the copies, in order and each offset at most once. */
struct batch_merge {
    const struct segment_remains *remains;
    int64_t offset; /* The end of the previous batch. */
    size_t file_index;
    struct intact_scan scan;
    struct intact_batch original; /* The next batch of the .log files. */
    struct intact_batch copy;     /* The next batch of remains->copies. */
    bool has_no_copies;           /* The copies are used up. */
};

static enum pyr_err merge_load_original(struct batch_merge *merge, struct pyr_error *reterr)
{
    const struct segment_remains *remains = merge->remains;

    while (merge->file_index < remains->base_count &&
           (merge->original.data.count == 0 || merge->original.offset < merge->offset)) {
        if (!merge->scan.outline) {
            const int64_t *base = &remains->bases[merge->file_index];
            bool is_last = merge->file_index + 1 == remains->base_count;
            ASSERT(is_last || base[0] < base[1]);
            merge->scan =
                (struct intact_scan){.outline = &remains->outline,
                                     .base = *base,
                                     .offset = *base,
                                     .offset_end = is_last ? remains->outline.end.offset : base[1],
                                     .may_be_compacted = *base < remains->compacted_end};
        }
        TRY(intact_scan_next(&merge->scan, &merge->original, reterr));
        if (merge->original.data.count == 0) {
            intact_scan_close(&merge->scan);
            merge->file_index++;
        }
    }
    return PYR_OK;
}

/* Return whether merge->copy is a batch of the outline that is still needed. */
static bool merge_has_copy(const struct batch_merge *merge)
{
    const struct segment_remains *remains = merge->remains;
    const struct intact_batch *copy = &merge->copy;

    if (copy->data.count == 0 || copy->offset < MAX(merge->offset, remains->compacted_end) ||
        copy->offset_end > remains->outline.end.offset) {
        return false;
    }
    /* A batch that was truncated has another epoch than the one that took its offset. */
    const struct epoch_range epochs = segment_outline_epochs(&remains->outline, copy->offset);
    return epochs.min == epochs.max && batch_header_of(copy->data).epoch == epochs.min;
}

/* Get the next batch of either source. After the last one, get the outline's end without data. */
static enum pyr_err merge_next(struct batch_merge *merge,
                               struct intact_batch *ret_batch,
                               struct pyr_error *reterr)
{
    const struct segment_copies *copies = merge->remains->copies;
    int64_t end = merge->remains->outline.end.offset;

    TRY(merge_load_original(merge, reterr));
    while (!merge->has_no_copies && !merge_has_copy(merge)) {
        TRY(copies->next(copies->ctx, &merge->copy, reterr));
        merge->has_no_copies = merge->copy.data.count == 0;
    }
    *ret_batch = (struct intact_batch){.offset = end, .offset_end = end};
    if (merge->original.data.count > 0) {
        *ret_batch = merge->original;
    }
    /* At the same offset, the copy is better, because it has its count of internal entries. */
    if (!merge->has_no_copies && merge->copy.offset <= ret_batch->offset) {
        *ret_batch = merge->copy;
    }
    ASSERT(ret_batch->offset >= merge->offset);
    ASSERT(ret_batch->offset_end <= end);
    merge->offset = ret_batch->offset_end;
    return PYR_OK;
}

static void merge_rewind(struct batch_merge *merge)
{
    const struct segment_remains *remains = merge->remains;

    intact_scan_close(&merge->scan);
    remains->copies->rewind(remains->copies->ctx);
    *merge = (struct batch_merge){.remains = remains, .offset = remains->outline.start.offset};
}

/* -- Assembling -- */

struct assembly {
    const struct segment_remains *remains;
    struct batch_merge *merge;
    struct segment_writer *writer; /* NULL in the dry run. */
    struct segment_reassembled result;
    /* What the gaps that are not written yet hold: all offsets, and those of internal entries. */
    int64_t missing_offsets;
    int64_t missing_internal;
    bool is_compacted; /* A batch has offsets without records. */
};

static enum pyr_err report_mismatch(const struct segment_outline *outline, struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_CORRUPT,
                   "'%s' has no usable batches for the segment at offset %" PRId64, outline->dir,
                   outline->start.offset);
}

/* Count what all gaps hold together: the outline, less the batches that are left. */
static enum pyr_err count_missing(struct assembly *assembly, struct pyr_error *reterr)
{
    const struct segment_outline *outline = &assembly->remains->outline;
    int64_t offset_count = outline->end.offset - outline->start.offset;
    struct intact_batch batch;

    assembly->missing_offsets = offset_count;
    assembly->missing_internal = outline->end.internal_count - outline->start.internal_count;
    merge_rewind(assembly->merge);
    TRY(merge_next(assembly->merge, &batch, reterr));
    while (batch.data.count > 0) {
        assembly->missing_offsets -= batch.offset_end - batch.offset;
        assembly->missing_internal -= batch_internal_count(batch.data.data);
        TRY(merge_next(assembly->merge, &batch, reterr));
    }
    bool is_consistent =
        assembly->missing_internal >= 0 && assembly->missing_internal <= assembly->missing_offsets;
    if (!is_consistent || assembly->missing_offsets == offset_count) {
        return report_mismatch(outline, reterr);
    }
    return PYR_OK;
}

static enum pyr_err assemble_batch(struct assembly *assembly,
                                   struct bytes data,
                                   struct pyr_error *reterr)
{
    struct segment_info *info = &assembly->result.info;
    const struct batch_header header = batch_header_of(data);
    int64_t clock_ms =
        segment_clock_after(data, MAX(info->end.clock_ms, assembly->remains->clock_ms));
    struct segment_batch batch;
    struct digest_entry entry;
    const char *why = nullptr;

    bool is_lost = batch_is_lost(&header);
    if (is_lost && assembly->result.offset_lost < 0) {
        assembly->result.offset_lost = header.base_offset;
    }
    if (!is_lost && batch_offset_end(&header) - info->end.offset != header.record_count) {
        assembly->is_compacted = true;
    }

    enum pyr_err err;
    if (assembly->writer) {
        err = segment_writer_add(assembly->writer, data, clock_ms, &batch, &why, reterr);
    } else {
        err = segment_info_add_batch(info, data, clock_ms, &entry, &batch, &why);
    }
    return why ? report_mismatch(&assembly->remains->outline, reterr) : err;
}

static enum pyr_err assemble_lost_batch(struct assembly *assembly,
                                        int64_t count,
                                        bool is_internal,
                                        struct pyr_error *reterr)
{
    const struct segment_outline *outline = &assembly->remains->outline;
    int64_t offset = assembly->result.info.end.offset;
    uint8_t data[BATCH_HEADER_BYTES];
    ASSERT(count >= 0);

    if (count == 0) {
        return PYR_OK;
    }
    if (count > INT32_MAX) {
        return report_mismatch(outline, reterr);
    }
    int32_t epoch =
        MAX(segment_outline_epochs(outline, offset).min, assembly->result.info.end.epoch);
    struct batch_lost lost = {.offset = offset,
                              .offset_count = (int32_t)count,
                              .epoch = MAX(epoch, 0),
                              .timestamp_max = -1,
                              .is_internal = is_internal};
    assembly->missing_offsets -= count;
    if (is_internal) {
        assembly->missing_internal -= count;
    } else {
        /* A lookup by time must not pass the lost records. */
        lost.timestamp_max = MAX(outline->end.clock_ms, outline->end.timestamp_max);
    }
    batch_build_lost(&lost, data);
    return assemble_batch(assembly, (struct bytes){data, sizeof data}, reterr);
}

/* Add a gap up to @offset_end, with @internal_count internal entries, in one part per epoch. */
static enum pyr_err assemble_gap(struct assembly *assembly,
                                 int64_t offset_end,
                                 int64_t internal_count,
                                 struct pyr_error *reterr)
{
    const struct segment_outline *outline = &assembly->remains->outline;
    const struct digest_entry *end = &assembly->result.info.end; /* Each part advances this. */
    int64_t internal_end = end->internal_count + internal_count;
    ASSERT(internal_count >= 0);
    ASSERT(internal_count <= offset_end - end->offset);

    for (size_t row = 0; row < outline->epoch_count && end->offset < offset_end; row++) {
        const struct segment_epoch *next = &outline->epochs[row];
        int64_t record_count = offset_end - end->offset - internal_count;
        int64_t part_internal = next->internal_count - end->internal_count;
        int64_t part_records = next->offset_start - end->offset - part_internal;

        bool starts_in_gap = part_internal >= 0 && part_internal <= internal_count &&
                             part_records >= 0 && part_records <= record_count;
        if (starts_in_gap) {
            TRY(assemble_lost_batch(assembly, part_internal, true, reterr));
            TRY(assemble_lost_batch(assembly, part_records, false, reterr));
            internal_count -= part_internal;
        }
    }
    TRY(assemble_lost_batch(assembly, internal_count, true, reterr));
    TRY(assemble_lost_batch(assembly, offset_end - end->offset, false, reterr));
    ASSERT(end->offset == offset_end && end->internal_count == internal_end); /* SEG-21 */
    return PYR_OK;
}

/* Get the low 16 bits of the number of internal entries that the log has before @batch. Returns
 * false if neither the WAL nor the start of an epoch tells them. */
static bool find_internal_bits(const struct segment_remains *remains,
                               const struct intact_batch *batch,
                               uint16_t *ret_bits)
{
    const struct segment_outline *outline = &remains->outline;

    /* In a compacted range, the batch may have begun later than it seems to. */
    bool has_exact_start = batch->offset >= remains->compacted_end;
    for (size_t row = 0; has_exact_start && row < outline->epoch_count; row++) {
        if (outline->epochs[row].offset_start == batch->offset) {
            *ret_bits = (uint16_t)outline->epochs[row].internal_count;
            return true;
        }
    }
    *ret_bits = batch->internal_bits;
    return batch->has_internal_bits;
}

/* Return the number of internal entries in the gap before @batch, or -1 if that is uncertain. */
static int64_t count_internal_before(const struct assembly *assembly, struct intact_batch batch)
{
    const struct digest_entry *end = &assembly->result.info.end;
    int64_t gap_offsets = batch.offset - end->offset;
    int64_t later_offsets = assembly->missing_offsets - gap_offsets;
    uint16_t bits = 0;
    ASSERT(gap_offsets >= 0); /* SEG-4 */

    /* This gap has at least the internal entries that do not fit into the later gaps. */
    int64_t count_min = MAX(assembly->missing_internal - later_offsets, 0);
    int64_t count_max = MIN(assembly->missing_internal, gap_offsets);
    if (count_min == count_max) {
        return count_min;
    }
    if (MUTANT(reassembly_guesses_offsets)) {
        return count_min;
    }
    if (!find_internal_bits(assembly->remains, &batch, &bits)) {
        return -1;
    }

    /* The bits fit one count in every 2^16. Take the lowest, unless the next one is possible
     * too. */
    uint16_t excess = (uint16_t)(bits - (end->internal_count + count_min));
    int64_t count = count_min + excess;
    int64_t next_count = count + UINT16_MAX + 1;
    return count <= count_max && next_count > count_max ? count : -1;
}

/* Return whether a .log other than the segment's own starts at @offset. */
static bool starts_later_file(const struct segment_remains *remains, int64_t offset)
{
    for (size_t index = 0; index < remains->base_count && remains->bases[index] <= offset;
         index++) {
        if (remains->bases[index] == offset) {
            return offset > remains->outline.start.offset;
        }
    }
    return false;
}

/* Return whether the epoch just before @batch is certain, which it must be at a segment's end. */
static bool knows_epoch_before(const struct assembly *assembly, struct intact_batch batch)
{
    const struct segment_outline *outline = &assembly->remains->outline;
    const struct digest_entry *end = &assembly->result.info.end;

    if (outline->epoch_count > 0 && batch.offset > outline->epochs[0].offset_start) {
        return true;
    }
    bool follows_original = end->offset == batch.offset && !assembly->is_compacted;
    return follows_original || batch_header_of(batch.data).epoch == end->epoch;
}

static enum pyr_err assemble_batches(struct assembly *assembly, struct pyr_error *reterr)
{
    merge_rewind(assembly->merge);
    for (;;) {
        struct intact_batch batch;
        TRY(merge_next(assembly->merge, &batch, reterr));
        int64_t internal_count = count_internal_before(assembly, batch);
        if (internal_count < 0 && batch.data.count == 0) {
            /* The last gap is always certain, unless the disk returned other data when it was
             * counted. */
            return report_mismatch(&assembly->remains->outline, reterr);
        }
        if (internal_count < 0) { /* SEG-21: the batch becomes a part of the gap. */
            assembly->missing_offsets += batch.offset_end - batch.offset;
            assembly->missing_internal += batch_internal_count(batch.data.data);
            continue;
        }
        bool is_end =
            batch.data.count == 0 || (starts_later_file(assembly->remains, batch.offset) &&
                                      knows_epoch_before(assembly, batch));
        TRY(assemble_gap(assembly, batch.offset, internal_count, reterr));
        if (is_end) {
            return PYR_OK;
        }
        TRY(assemble_batch(assembly, batch.data, reterr));
    }
}

/* -- Writing -- */

/* Find out in a dry run where the segment ends and what format it needs. Prepare @assembly for
 * that, and shorten @outline to the segment. */
static enum pyr_err plan_assembly(struct assembly *assembly,
                                  struct segment_outline *outline,
                                  struct pyr_error *reterr)
{
    const struct segment_remains *remains = assembly->remains;
    struct assembly dry_run = *assembly;
    const struct digest_entry *end = &dry_run.result.info.end;
    ASSERT(!assembly->writer);

    dry_run.result.info.is_cleaned = true; /* This allows holes in the offsets. */
    TRY(assemble_batches(&dry_run, reterr));
    if (end->offset < outline->end.offset) {
        /* The segment ends at a later .log, where the original hash is unknown. */
        outline->end = *end;
        outline->end.epoch = segment_outline_epochs(outline, end->offset - 1).max;
    }

    bool has_same_hash = end->digest == outline->end.digest;
    bool has_gaps = dry_run.result.offset_lost >= 0;
    bool may_differ = dry_run.is_compacted || has_gaps || remains->follows_a_loss;
    if (!has_same_hash && !may_differ) {
        return report_mismatch(outline, reterr); /* The batches are those of another log. */
    }

    /* Only the compacted format can end with another hash than its batches have. */
    if (!has_same_hash || dry_run.is_compacted) {
        segment_outline_reserve_history(outline, &assembly->result.info);
    }
    /* Mark the segment as reconstructed, because its hashes may not be the original ones. A
     * compacted segment has none of those anyway, and the mark would hide that it is compacted. */
    if (!dry_run.is_compacted) {
        assembly->result.info.start.kind |= DIGEST_ENTRY_LOST;
    }
    return PYR_OK;
}

static enum pyr_err write_assembly(struct assembly *assembly,
                                   const struct segment_outline *outline,
                                   struct pyr_error *reterr)
{
    struct segment_writer *writer = assembly->writer;
    struct segment_info *info = &assembly->result.info;
    ASSERT(info->end.offset == outline->start.offset);

    TRY(segment_writer_open(writer, outline->io, outline->dir, SEGMENT_SUFFIX_CLEANED, info,
                            reterr));
    writer->writes_log = true;
    TRY(segment_writer_create_files(writer, reterr));
    if (info->is_cleaned) {
        TRY(segment_outline_write_history(outline, writer, reterr));
    }
    TRY(assemble_batches(assembly, reterr));
    if (info->history_digest != outline->end.digest ||
        info->end.internal_count != outline->end.internal_count) { /* SEG-21 */
        return report_mismatch(outline, reterr);
    }
    info->end.epoch = outline->end.epoch;
    info->end.clock_ms = MAX(outline->end.clock_ms, info->end.clock_ms);
    TRY(segment_writer_seal(writer, reterr));
    return segment_writer_sync(writer, reterr);
}

/* Replace the old files with the new segment, which ends at @offset_end. After the first rename,
 * the next start would finish this like the swap of a compaction. */
static enum pyr_err swap_assembly(const struct segment_remains *remains,
                                  int64_t offset_end,
                                  struct pyr_error *reterr)
{
    const struct segment_outline *outline = &remains->outline;
    struct io_entries entries;
    ASSERT(offset_end > outline->start.offset && offset_end <= outline->end.offset);

    TRY(segment_swap_begin(outline->io, outline->dir, outline->start.offset, reterr));
    for (size_t index = 0; index < remains->base_count && remains->bases[index] < offset_end;
         index++) {
        TRY(segment_set_aside(outline->io, outline->dir, remains->bases[index], reterr));
    }
    TRY(io_dir_list(outline->io, outline->dir, &entries, reterr));
    enum pyr_err err =
        segment_finish_swaps(outline->io, outline->dir, &outline->log, &entries, reterr);
    io_entries_free(outline->io, &entries);
    return err;
}

enum pyr_err segment_reassemble(const struct segment_remains *remains,
                                struct segment_reassembled *ret_segment,
                                struct pyr_error *reterr)
{
    struct segment_outline outline = remains->outline;
    struct batch_merge merge = {.remains = remains};
    struct segment_writer writer = {0};
    struct assembly assembly = {.remains = remains, .merge = &merge, .result.offset_lost = -1};
    ASSERT(outline.end.offset > outline.start.offset);
    ASSERT(remains->copies);

    assembly.result.info = segment_info_after(&outline.log, &outline.start, outline.start.clock_ms);
    assembly.result.info.generation = outline.generation;
    enum pyr_err err = count_missing(&assembly, reterr);
    if (err == PYR_OK) {
        err = plan_assembly(&assembly, &outline, reterr);
    }
    if (err == PYR_OK) {
        assembly.writer = &writer;
        err = write_assembly(&assembly, &outline, reterr);
        segment_writer_close(&writer);
    }
    merge_rewind(&merge);
    if (err != PYR_OK) {
        IGNORE_ERROR(segment_files_remove(outline.io, outline.dir, outline.start.offset,
                                          SEGMENT_SUFFIX_CLEANED, nullptr),
                     "recovery removes the files");
        return err;
    }
    ASSERT(assembly.result.info.end.offset <= remains->outline.end.offset); /* SEG-21 */
    err = swap_assembly(remains, outline.end.offset, reterr);
    if (err != PYR_OK) {
        /* The caller must not go on with these files, as it would after some other errors. */
        return err_is_shortage(err) ? err : err_recode(reterr, PYR_ERR_IO);
    }
    *ret_segment = assembly.result;
    return PYR_OK;
}
