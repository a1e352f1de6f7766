/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/recovery/recover_epochs.h"

#include <errno.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "io/by_path.h"
#include "segment/digest_index.h"
#include "segment/internal.h"
#include "segment/rebuild_index.h"
#include "segment/repair/reconstruct.h"
#include "segment/writer.h"

/* Collects the epochs that start in a segment. */
struct epoch_visit {
    struct digest_visitor visit;
    struct segment_log *log;
    /* If true, a corrupt epoch entry is an error. Replicas need every epoch to find where their
     * logs diverge. */
    bool must_be_complete;
    enum pyr_err err;
};

/* Empty the table unless it ends with @epoch: otherwise an index lacks the epochs in between. */
static void expect_newest_epoch(struct segment_log *log, int32_t epoch)
{
    if (log->epoch_count > 0 && log->epochs[log->epoch_count - 1].epoch != epoch) {
        log->epoch_count = 0;
    }
}

static void visit_epoch(struct digest_visitor *visit, const struct digest_entry *point)
{
    struct epoch_visit *epochs = container_of(visit, struct epoch_visit, visit);
    struct segment_log *log = epochs->log;
    int32_t newest = log->epoch_count ? log->epochs[log->epoch_count - 1].epoch : -1;
    if (!(point->kind & DIGEST_ENTRY_EPOCH) || point->batch_epoch <= newest) {
        return;
    }
    expect_newest_epoch(log, point->epoch);
    if (log->epoch_count > 0 && log->epochs[log->epoch_count - 1].offset_start >= point->offset) {
        log->epoch_count--; /* The previous epoch has no records left, so drop it. */
    }
    if (epochs->err == PYR_OK) {
        epochs->err = segment_log_reserve_epochs(log, 1);
    }
    if (epochs->err == PYR_OK) {
        segment_log_add_epoch(log, (struct segment_epoch){.epoch = point->batch_epoch,
                                                          .offset_start = point->offset,
                                                          .internal_count = point->internal_count});
    }
}

/* If the table is empty, the segment @info may start in the middle of a leader epoch. As in Kafka,
 * record that epoch as starting at the segment's first offset. */
static void visit_start(struct epoch_visit *epochs, const struct segment_info *info)
{
    struct digest_entry point = info->start;

    point.kind = DIGEST_ENTRY_EPOCH;
    point.batch_epoch = point.epoch;
    visit_epoch(&epochs->visit, &point);
}

/* Collect the leader epochs of a compacted segment. They come from its checksum index (@digest),
 * which keeps entries that describe the segment as it was before compaction. */
static enum pyr_err visit_history(struct segment_log *log,
                                  const struct segment_info *info,
                                  struct io_file *digest,
                                  struct epoch_visit *epochs)
{
    const struct digest_index points = {.io = log->io, .digest = digest, .info = info};
    int errnum = digest_index_visit_history(&points, &epochs->visit);

    if (errnum != 0 && errnum != ENOMSG) {
        return err_from_errno(errnum);
    }
    if (errnum == ENOMSG && epochs->must_be_complete && !MUTANT(damaged_epoch_skipped)) {
        /* An index entry is corrupt, and the leader epoch that it recorded cannot be recovered
         * from the log: compaction may have removed every batch of that epoch. */
        return PYR_ERR_CORRUPT;
    }
    return PYR_OK;
}

/* Collect leader epochs from the sparse index (the .digest file) of an uncompacted segment. Clears
 * *@ret_is_whole if a corrupt index entry stopped the scan. */
static enum pyr_err visit_entries(struct segment_log *log,
                                  const struct segment_info *info,
                                  struct io_file *digest,
                                  struct epoch_visit *epochs,
                                  bool *ret_is_whole,
                                  struct pyr_error *reterr)
{
    struct segment_restored restored = {.is_valid = false};
    struct segment_info start = segment_info_after(&log->log, &info->start, 0);
    start.identity = info->identity;
    start.history_count = info->history_count;
    const struct digest_index points = {.io = log->io, .digest = digest, .info = &start};
    enum pyr_err err =
        digest_index_restore(&points, info->end.offset, &epochs->visit, &restored, reterr);
    *ret_is_whole = restored.is_valid;
    return err;
}

/* Rebuild a sealed segment's indexes from its batches. */
static enum pyr_err rebuild_indexes(struct segment_log *log,
                                    const struct segment_info *info,
                                    struct pyr_error *reterr)
{
    ASSERT(!info->is_cleaned);
    ASSERT(info->end.offset > info->start.offset);

    struct segment_rebuild rebuild = {
        .io = log->io,
        .dir = log->dir,
        .info = segment_info_after(&log->log, &info->start, info->start.clock_ms),
        .clock_ms = info->end.clock_ms,
        .offset_trusted = info->end.offset,
        .offset_end = info->end.offset,
        .is_sealed = true,
    };
    return segment_rebuild(&rebuild, reterr);
}

static enum pyr_err visit_segment(struct segment_log *log,
                                  const struct segment_info *info,
                                  struct io_file *digest,
                                  struct epoch_visit *epochs,
                                  struct pyr_error *reterr)
{
    bool is_whole = true;
    if (info->is_cleaned) {
        return visit_history(log, info, digest, epochs);
    }
    TRY(visit_entries(log, info, digest, epochs, &is_whole, reterr));
    if (is_whole) {
        return PYR_OK;
    }
    TRY(rebuild_indexes(log, info, reterr));
    return visit_entries(log, info, digest, epochs, &is_whole, reterr);
}

static enum pyr_err epochs_of_segment(struct segment_log *log,
                                      const struct segment_info *info,
                                      struct epoch_visit *epochs,
                                      struct pyr_error *reterr)
{
    struct io_file *digest = nullptr;
    if (info->start.epoch == info->end.epoch) {
        return PYR_OK;
    }
    TRY(segment_file_open(
        log->io,
        &(struct segment_file_name){log->dir, info->identity.offset_base, SEGMENT_KIND_DIGEST},
        IO_OPEN_READ, &digest, reterr));
    if (!digest) {
        return PYR_OK;
    }
    enum pyr_err err = visit_segment(log, info, digest, epochs, reterr);
    io_close(log->io, digest);
    TRY(err);
    return epochs->err;
}

/* Take the epochs of the segment @info, whose index is damaged, from the checkpoint instead. */
static enum pyr_err epochs_of_checkpoint(const struct recovery_point *point,
                                         struct segment_report *report,
                                         const struct segment_info *info,
                                         struct epoch_visit *epochs)
{
    if (report->offset_damaged < 0) {
        report->offset_damaged = info->identity.offset_base;
    }
    struct segment_log *log = epochs->log;
    const struct segment_outline outline =
        segment_outline_of(log->io, log->dir, info, point->epochs, point->epoch_count);

    /* The epochs that follow the corrupt entry would keep the missing one out. */
    while (log->epoch_count > 0 && log->epochs[log->epoch_count - 1].epoch > info->start.epoch) {
        log->epoch_count--;
    }
    visit_start(epochs, info);
    for (size_t row = 0; row < outline.epoch_count; row++) {
        struct digest_entry entry;
        if (segment_outline_epoch_entry(&outline, row, &entry)) {
            visit_epoch(&epochs->visit, &entry);
        }
    }
    return epochs->err;
}

/* Return whether the epoch file matches the in-memory table. An empty table needs no file. */
static bool is_epoch_file_good(struct segment_log *log)
{
    char path[PATH_BYTES_MAX];
    size_t bytes = (log->epoch_count + 1) * SEGMENT_EPOCH_ROW_BYTES_MAX;
    uint8_t *text = io_alloc(log->io, 2 * bytes, 1);
    size_t count = 0;
    int errnum = ENOMEM;
    if (text) {
        segment_path_join(path, log->dir, SEGMENT_EPOCH_FILE_NAME);
        errnum = io_path_read(log->io, path, (struct bytes_mut){text, bytes}, 0, &count);
    }
    bool is_good = errnum == ENOENT && log->epoch_count == 0;
    if (errnum == 0) {
        size_t want =
            segment_epochs_put((char *)text + bytes, bytes, log->epochs, log->epoch_count);
        is_good = want == count && memcmp(text, text + bytes, count) == 0;
    }
    io_free(log->io, text);
    return is_good;
}

enum pyr_err segment_recover_epochs(struct segment_log *log,
                                    const struct recovery_point *recovery_point,
                                    struct segment_report *report,
                                    struct pyr_error *reterr)
{
    struct epoch_visit epochs = {.visit.on_entry = visit_epoch,
                                 .log = log,
                                 .must_be_complete = recovery_point->may_repair};
    int64_t forgotten_end =
        recovery_point->epoch_count > 0 ? recovery_point->epochs[0].offset_start : 0;

    for (size_t index = 0; index < log->count && epochs.err == PYR_OK; index++) {
        const struct segment_info *info = &log->rows[index]->info;
        if (info->end.offset <= forgotten_end && index + 1 < log->count) {
            continue;
        }
        visit_start(&epochs, info);
        enum pyr_err err = epochs_of_segment(log, info, &epochs, reterr);
        if (err == PYR_ERR_CORRUPT && recovery_point->epochs) {
            err = epochs_of_checkpoint(recovery_point, report, info, &epochs);
        }
        if (err != PYR_OK) {
            return err_set(reterr, err, "cannot read the leader epochs of '%s': %s", log->dir,
                           err_text(err));
        }
        expect_newest_epoch(log, info->end.epoch);
    }
    if (epochs.err != PYR_OK) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening '%s'", log->dir);
    }
    if (is_epoch_file_good(log)) {
        return PYR_OK;
    }
    if (log->count > 0) {
        report->indexes_rebuilt++;
    }
    enum pyr_err err =
        segment_epochs_write(log->io, log->dir, log->epochs, log->epoch_count, reterr);
    /* A full disk must not keep the log from opening; the next sync writes the file. */
    log->epochs_dirty = err == PYR_ERR_DISK_FULL;
    return log->epochs_dirty ? PYR_OK : err;
}
