/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Repair opens a segment file by name, so the name must still refer to the same file. It does,
 * because only compaction replaces segment files, and compacted logs are not repaired. Writing to a
 * segment that was just deleted is harmless.
 */
#include "segment/repair/repair.h"

#include <errno.h>
#include <inttypes.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "io/full_io.h"
#include "record/batch.h"
#include "segment/chain.h"
#include "segment/digest_index.h"
#include "segment/file_cache.h"
#include "segment/read.h"
#include "segment/rebuild_index.h"

/* Maximum size of a range to repair, which runs from a batch listed in the segment's checksum index
 * (.digest) to the end of a disk block. A larger range means that the index is corrupt. */
#define RANGE_BYTES_MAX ((size_t)BATCH_BYTES_MAX + (size_t)4 * BLOCK_BYTES)

/* Return whether a write that starts or ends at @position would have to read a bad sector. */
static bool splits_bad_block(const struct segment_view *view, uint32_t position)
{
    uint8_t byte = 0;
    size_t count = 0;

    return position % BLOCK_BYTES != 0 &&
           io_error_is_damage(io_read_whole(view->io, view->handle->log,
                                            (struct bytes_mut){&byte, 1}, position - 1, &count));
}

/* Move both ends of @repair out of unreadable blocks, but not past the segment's end. The steps
 * double, because the page cache may fail all reads within megabytes of a bad sector, and a disk
 * can take seconds for each. */
static enum pyr_err widen_range(const struct segment_view *view,
                                const struct digest_index *points,
                                struct segment_repair *repair,
                                struct pyr_error *reterr)
{
    uint32_t position_max = view->info.end.position;

    for (int64_t step = 1; splits_bad_block(view, repair->before.position); step *= 2) {
        struct digest_range range;
        int64_t position = repair->before.position - (step - 1) * BLOCK_BYTES;
        TRY(digest_index_floor(points, SEGMENT_KEY_POSITION, position, &range, reterr));
        repair->before = range.before;
    }
    for (int64_t step = 1;
         repair->after.position < position_max && splits_bad_block(view, repair->after.position);
         step *= 2) {
        int64_t position = repair->after.position + (step - 1) * BLOCK_BYTES + 1;
        uint32_t slot = 0;
        TRY(digest_index_ceiling(points, (uint32_t)MIN(position, position_max), &slot,
                                 &repair->after, reterr));
    }
    return PYR_OK;
}

enum pyr_err segment_repair_find(struct segment_view *view,
                                 int64_t offset,
                                 enum segment_repair_end end,
                                 struct segment_repair *ret_repair,
                                 struct pyr_error *reterr)
{
    const struct segment_info *info = &view->info;
    ASSERT(offset >= info->identity.offset_base);

    TRY(segment_view_open(view, reterr));
    const struct digest_index points = {.io = view->io,
                                        .digest = view->handle->digest,
                                        .info = info,
                                        .is_irreparable = view->has_gaps};
    struct digest_range range;
    TRY(digest_index_floor(&points, SEGMENT_KEY_OFFSET, offset, &range, reterr));
    struct segment_repair repair = {.before = range.before, .after = range.after};
    if (!range.has_after) {
        uint32_t slot = range.slot;
        TRY(digest_index_ceiling(&points, repair.before.position + 1, &slot, &repair.after,
                                 reterr));
    }
    TRY(widen_range(view, &points, &repair, reterr));
    if (repair.after.position > info->end.position) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s/%020" PRId64 ".digest' is damaged after the entry for offset %" PRId64,
                       view->dir, info->identity.offset_base, repair.before.offset);
    }
    uint32_t last_block = (uint32_t)align_down(info->end.position, BLOCK_BYTES);
    uint32_t limit = end == SEGMENT_REPAIR_END_GROWS ? last_block : UINT32_MAX;
    repair.is_padded = end == SEGMENT_REPAIR_END_FINAL && repair.before.position <= last_block &&
                       repair.after.position == info->end.position &&
                       splits_bad_block(view, info->end.position);
    repair.position_end = MIN(repair.after.position, limit);
    bool has_any = MUTANT(repair_waits_for_appends) ? repair.after.position <= limit
                                                    : repair.before.position < repair.position_end;
    if (info->is_cleaned || !has_any || repair.after.offset <= offset) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "'%s/%020" PRId64 ".log': offset %" PRId64
                       " cannot be fetched from a replica",
                       view->dir, info->identity.offset_base, offset);
    }
    ASSERT(repair.before.position < repair.position_end);
    ASSERT(!repair.is_padded || repair.position_end == info->end.position);
    *ret_repair = repair;
    return PYR_OK;
}

/* Return NULL if the replacement @batches are the ones originally written to the damaged range of
 * the segment. Otherwise return a text that says why they are not. */
static const char *verify_replacement(const struct segment_info *info,
                                      const struct segment_repair *repair,
                                      struct bytes batches)
{
    const char *why = nullptr;
    struct digest_entry point = repair->before;
    struct bytes rest = batches;
    ASSERT(repair->before.position < repair->after.position);

    while (!why && rest.count >= BATCH_HEADER_BYTES) {
        struct segment_batch batch;
        struct batch_header header;
        if (segment_chain_step(info, rest.data, (int64_t)rest.count, &point, &batch, &why) !=
            PYR_OK) {
            return why;
        }
        struct bytes whole = {rest.data, batch.bytes};
        bool is_good = batch_read_verified(whole, &header, nullptr) == PYR_OK;
        why = is_good ? nullptr : "a batch is damaged";
        rest = bytes_after(rest, batch.bytes);
    }
    bool is_match = rest.count == 0 && point.position == repair->after.position &&
                    point.offset == repair->after.offset && point.digest == repair->after.digest;
    return why || is_match ? why : "digest mismatch";
}

/* Write @batches, which end with @file, so that the last write covers a whole block. */
static int write_padded(struct io *io, struct io_file *file, struct bytes batches, int64_t position)
{
    uint8_t block[BLOCK_BYTES] = {0};
    int64_t end = position + (int64_t)batches.count;
    size_t used = (size_t)(end % BLOCK_BYTES);
    ASSERT(used > 0 && used <= batches.count);

    batches.count -= used;
    memcpy(block, batches.data + batches.count, used);
    if (batches.count > 0) {
        TRY_ERRNO(io_write_whole(io, file, batches, position, false));
    }
    TRY_ERRNO(
        io_write_whole(io, file, (struct bytes){block, sizeof block}, end - (int64_t)used, false));
    TRY_ERRNO(io_truncate(io, file, end));
    return io_sync(io, file);
}

enum pyr_err segment_repair_write(struct segment_view *view,
                                  const struct segment_repair *repair,
                                  struct bytes batches,
                                  struct pyr_error *reterr)
{
    const struct segment_info *info = &view->info;
    char path[PATH_BYTES_MAX];
    struct io_file *file = nullptr;
    ASSERT(!info->is_cleaned);
    ASSERT(repair->after.position <= info->end.position);
    ASSERT(repair->before.position < repair->position_end);
    ASSERT(repair->position_end <= repair->after.position); /* SEG-15: only verified bytes. */

    const char *why = verify_replacement(info, repair, batches);
    if (why && !MUTANT(repair_unverified)) { /* SEG-15 */
        return err_set(reterr, PYR_ERR_INVALID,
                       "cannot repair the segment at offset %" PRId64
                       ": the replacement batches differ from those first written: %s",
                       repair->before.offset, why);
    }
    segment_log_path(path, view->dir, info->identity.offset_base);
    int error = io_open(view->io, path, IO_OPEN_READ | IO_OPEN_WRITE, &file);
    if (error == 0) {
        size_t space = repair->position_end - repair->before.position;
        batches.count = MIN(batches.count, space);
        error = repair->is_padded
                    ? write_padded(view->io, file, batches, repair->before.position)
                    : io_write_whole(view->io, file, batches, repair->before.position, true);
        io_close(view->io, file);
    }
    return err_check_errno(reterr, error, "repair '%s'", path);
}

/* Search a segment's checksum index (.digest file) for the last valid entry that points at or
 * before byte @position of the segment's .log file. Returns ENOMSG if there is none. */
static int find_entry_before(struct io *io,
                             struct io_file *digest,
                             const struct segment_identity *identity,
                             int64_t position,
                             struct digest_entry *ret_point)
{
    int64_t bytes = 0;

    TRY_ERRNO(io_bytes(io, digest, &bytes));
    for (uint32_t slot = digest_entry_slots(bytes); slot > 0; slot--) {
        int errnum = digest_entry_read(io, digest, identity, slot - 1, ret_point);
        if (errnum == ENOMEM || (errnum == 0 && ret_point->position <= position)) {
            return errnum;
        }
    }
    return ENOMSG;
}

/* Verify the batches of @log from the last index entry before its last block up to @end. Returns
 * ENOMSG if they do not match. */
static int verify_tail(struct io *io,
                       struct io_file *log,
                       struct io_file *digest,
                       const struct segment_identity *identity,
                       const struct digest_entry *end)
{
    const struct segment_info info = {.identity = *identity};
    struct segment_repair repair = {.after = *end};
    int64_t last_block = (int64_t)align_down(end->position, BLOCK_BYTES);
    size_t count = 0;

    TRY_ERRNO(find_entry_before(io, digest, identity, last_block, &repair.before));
    ASSERT(repair.before.position <= end->position);
    size_t bytes = end->position - repair.before.position;
    if (bytes == 0 || bytes > RANGE_BYTES_MAX) {
        return ENOMSG;
    }
    uint8_t *data = io_alloc_raw(io, bytes, 1);
    if (!data) {
        return ENOMEM;
    }
    int errnum =
        io_read_whole(io, log, (struct bytes_mut){data, bytes}, repair.before.position, &count);
    if (errnum == 0 && verify_replacement(&info, &repair, (struct bytes){data, count})) {
        errnum = ENOMSG;
    }
    io_free(io, data);
    return errnum;
}

enum pyr_err segment_tail_verify(struct io *io,
                                 const char *dir,
                                 const struct segment_identity *identity,
                                 const struct digest_entry *end,
                                 struct pyr_error *reterr)
{
    const struct segment_file_name names[] = {{dir, identity->offset_base, SEGMENT_KIND_LOG},
                                              {dir, identity->offset_base, SEGMENT_KIND_DIGEST}};
    struct io_file *log = nullptr;
    struct io_file *digest = nullptr;
    ASSERT(identity->offset_base >= 0);

    TRY(segment_file_open(io, &names[0], IO_OPEN_READ, &log, reterr));
    enum pyr_err err = segment_file_open(io, &names[1], IO_OPEN_READ, &digest, reterr);
    int errnum = log && digest ? verify_tail(io, log, digest, identity, end) : ENOMSG;
    io_close(io, digest);
    io_close(io, log);
    TRY(err);
    if (errnum == ENOMSG) {
        return err_set(reterr, PYR_ERR_CORRUPT, "the end of '%s/%020" PRId64 ".log' is damaged",
                       dir, identity->offset_base);
    }
    return err_check_errno(reterr, errnum, "read the end of '%s/%020" PRId64 ".log'", dir,
                           identity->offset_base);
}
