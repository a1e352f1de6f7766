/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The scrub (background check for corruption) reopens a segment's files for each range that it
 * checks. It therefore neither keeps deleted files open for long nor evicts readers' file handles
 * from the handle cache.
 */
#include "segment/repair/scrub.h"

#include <errno.h>
#include <inttypes.h>

#include "base/assert.h"
#include "segment/digest_index.h"
#include "segment/file_check.h"
#include "segment/internal.h"
#include "segment/mirror.h"
#include "segment/rebuild_index.h"

enum pyr_err segment_scrub_init(struct segment_scrub *scrub, struct io *io, size_t read_bytes)
{
    ASSERT(read_bytes > 0);
    ASSERT(read_bytes % BLOCK_BYTES == 0);

    uint8_t *aligned_buffer = io_alloc(io, read_bytes, BLOCK_BYTES);
    uint8_t *buffer = io_alloc(io, read_bytes, 1);
    if (!aligned_buffer || !buffer) {
        io_free(io, aligned_buffer);
        io_free(io, buffer);
        return PYR_ERR_NO_MEMORY;
    }
    *scrub = (struct segment_scrub){
        .buffer = {buffer, read_bytes},
        .direct_reader.buffer = {aligned_buffer, read_bytes},
    };
    return PYR_OK;
}

void segment_scrub_deinit(struct segment_scrub *scrub, struct io *io)
{
    ASSERT(!scrub->view.segment);
    ASSERT(!scrub->direct_reader.file);

    io_free(io, scrub->buffer.data);
    io_free(io, scrub->direct_reader.buffer.data);
    *scrub = (struct segment_scrub){0};
}

void segment_scrub_start(struct segment_scrub *scrub, const struct segment_log *log, int64_t offset)
{
    ASSERT(!scrub->view.segment);

    ASSERT(offset >= 0);
    scrub->offset = offset;
    scrub->offset_target = segment_log_end(log).offset;
    scrub->rewind_bytes = 0;
    scrub->cursor = (struct segment_cursor){0};
    /* Invalidate the read buffer: it is tagged with a segment number, which another log may also
     * use. */
    scrub->direct_reader.serial = 0;
}

bool segment_scrub_plan(struct segment_scrub *scrub, struct segment_log *log, uint64_t bytes_max)
{
    ASSERT(!scrub->view.segment);
    ASSERT(bytes_max > 0);

    if (segment_log_is_installing(log) ||
        !segment_log_view_unopened(log, scrub->offset, scrub->offset_target, &scrub->view)) {
        return false;
    }
    int64_t segment_end = scrub->view.info.end.offset;
    scrub->offset_end = MIN(segment_end, scrub->offset_target);
    const struct segment *segment = scrub->view.segment;
    int64_t base = segment->info.identity.offset_base;
    scrub->offset = MAX(scrub->offset, base);
    scrub->segment = base;
    scrub->bytes_max = bytes_max;
    scrub->checks_index =
        segment->state == SEGMENT_STATE_SEALED || segment->state == SEGMENT_STATE_CLEANED;
    scrub->bytes = 0;
    scrub->batches = 0;
    scrub->offset_corrupt = -1;
    ASSERT(scrub->offset < scrub->offset_end);
    return true;
}

/* -- Run -- */

/* Verify up to @bytes_max bytes, but at least one batch. */
static enum pyr_err scrub_batches(struct segment_scrub *scrub,
                                  size_t bytes_max,
                                  bool *ret_is_finished,
                                  struct pyr_error *reterr)
{
    ASSERT(scrub->offset < scrub->offset_end);
    ASSERT(bytes_max > 0);

    struct segment_run run = {0};
    struct segment_read want = {
        .offset = scrub->offset,
        .offset_end = scrub->offset_end,
        .bytes_max = bytes_max,
        .cursor = &scrub->cursor,
    };
    TRY(segment_view_read_into(&scrub->view, want, &scrub->buffer, &run, reterr));
    *ret_is_finished = run.offset_next <= scrub->offset || run.offset_next >= scrub->offset_end;
    scrub->offset = *ret_is_finished ? scrub->offset_end : run.offset_next;
    scrub->bytes += run.data.count;
    scrub->batches += run.batches;
    return PYR_OK;
}

static enum pyr_err verify_indexes(struct segment_scrub *scrub, struct pyr_error *reterr)
{
    ASSERT(scrub->checks_index && scrub->offset == scrub->offset_end);

    const struct segment_info *info = &scrub->view.info;
    uint32_t wrong = 0;
    TRY(segment_rebuild_index(scrub->view.io, scrub->view.dir, info, true, &wrong, reterr));
    scrub->bytes += (uint64_t)digest_entry_position(info->entry_count) +
                    (uint64_t)info->index_count * SEGMENT_INDEX_ENTRY_BYTES +
                    (uint64_t)info->time_count * SEGMENT_TIME_ENTRY_BYTES;
    if (wrong > 0) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s/%020" PRId64 "': %" PRIu32
                       " of its index files are wrong; reads do not use them, and opening the log "
                       "rebuilds them",
                       scrub->view.dir, info->identity.offset_base, wrong);
    }
    return PYR_OK;
}

static enum pyr_err rewind_scrub(struct segment_scrub *scrub, struct pyr_error *reterr)
{
    const struct segment_view *view = &scrub->view;
    const struct digest_index points = {.io = view->io,
                                        .digest = view->handle->digest,
                                        .info = &view->info};
    struct digest_range range;

    TRY(digest_index_floor(&points, SEGMENT_KEY_OFFSET, scrub->offset, &range, reterr));
    int64_t position = (int64_t)range.before.position - scrub->rewind_bytes;
    TRY(digest_index_floor(&points, SEGMENT_KEY_POSITION, position, &range, reterr));
    scrub->offset = MIN(range.before.offset, scrub->offset); /* The entry may be wrong. */
    scrub->rewind_bytes = 0;
    return PYR_OK;
}

static enum pyr_err step(struct segment_scrub *scrub, struct pyr_error *reterr)
{
    TRY(segment_view_open(&scrub->view, reterr));
    if (scrub->rewind_bytes > 0) {
        TRY(rewind_scrub(scrub, reterr));
    }
    TRY(direct_reader_open(&scrub->direct_reader, &scrub->view, reterr));
    bool is_finished = false;
    uint64_t bytes_max = scrub->direct_reader.buffer.count;
    while (!is_finished && scrub->bytes < scrub->bytes_max) {
        uint64_t left = scrub->bytes_max - scrub->bytes;
        enum pyr_err err = scrub_batches(scrub, (size_t)MIN(left, bytes_max), &is_finished, reterr);
        if (err == PYR_ERR_CORRUPT && bytes_max > 1) {
            /* Reread batch by batch, to rule out a memory error and to locate the corruption. */
            bytes_max = 1;
            scrub->direct_reader.count = 0;
            continue;
        }
        if (err == PYR_ERR_CORRUPT && scrub->direct_reader.has_bad_block) {
            return err_set_errno(reterr, EIO, "read '%s/%020" PRId64 ".log' at position %" PRId64,
                                 scrub->view.dir, scrub->segment,
                                 scrub->direct_reader.position_end);
        }
        TRY(err);
    }
    if (is_finished && scrub->checks_index) {
        TRY(verify_indexes(scrub, reterr));
    }
    return PYR_OK;
}

void segment_scrub_run(struct segment_scrub *scrub)
{
    ASSERT(scrub->view.segment);
    ASSERT(!scrub->view.handle);

    uint64_t start_ns = io_now_mono_ns(scrub->view.io);
    scrub->err = step(scrub, &scrub->error);
    scrub->duration_ns = io_now_mono_ns(scrub->view.io) - start_ns;
    scrub->offset_corrupt = scrub->offset;
    scrub->lacks_files =
        scrub->err != PYR_OK && segment_check_files(scrub->view.io, scrub->view.dir,
                                                    &scrub->view.info, 0, nullptr) != PYR_OK;
    direct_reader_close(&scrub->direct_reader, scrub->view.io);
    segment_handle_release(scrub->view.handle);
    scrub->view.handle = nullptr;
    scrub->view.direct_reader = nullptr;
}

enum pyr_err segment_scrub_apply(struct segment_scrub *scrub,
                                 struct segment_log *log,
                                 struct pyr_error *reterr)
{
    ASSERT(scrub->view.segment);
    ASSERT(!scrub->view.handle);
    ASSERT(!scrub->direct_reader.file);
    ASSERT(scrub->offset <= scrub->offset_end);

    enum pyr_err err = scrub->err;
    bool is_stale = segment_view_is_stale(&scrub->view);
    int64_t segment_end = scrub->view.info.end.offset;
    segment_log_view_release(log, &scrub->view);
    if (err == PYR_OK || err_is_shortage(err)) {
        return err;
    }
    scrub->offset = segment_end;
    if (is_stale) {
        return PYR_OK; /* The segment was deleted during the step. */
    }
    if (scrub->lacks_files) {
        segment_mirror_request_check(log, scrub->segment, scrub->segment + 1);
    }
    segment_copy_error(reterr, &scrub->error);
    return segment_error_is_damage(err) ? PYR_ERR_CORRUPT : PYR_ERR_IO;
}
