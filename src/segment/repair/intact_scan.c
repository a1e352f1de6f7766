/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/repair/intact_scan.h"

#include <errno.h>
#include <inttypes.h>

#include "base/assert.h"
#include "io/full_io.h"
#include "io/grow.h"
#include "record/batch.h"
#include "segment/chain.h"

enum { INTACT_READ_BYTES = 256 * KIB };

/* What may be a batch at the scan's position. */
struct candidate {
    struct bytes data; /* Empty if there is no plausible header. */
    struct segment_batch header;
    bool has_next;     /* A plausible header follows it. */
    bool is_confirmed; /* What follows it agrees with its offsets. */
};

static int intact_open(struct intact_scan *scan)
{
    char path[PATH_BYTES_MAX];

    segment_log_path(path, scan->outline->dir, scan->base);
    TRY_ERRNO(io_open(scan->outline->io, path, IO_OPEN_READ, &scan->file));
    return io_bytes(scan->outline->io, scan->file, &scan->file_bytes);
}

/* Get the next @count bytes, or all that the file has left. */
static int intact_load(struct intact_scan *scan, size_t count, const uint8_t **ret_data)
{
    struct io *io = scan->outline->io;
    size_t left = (size_t)(scan->file_bytes - scan->position);
    size_t skipped = (size_t)(scan->position - scan->buffer_position);
    ASSERT(scan->position >= scan->buffer_position && scan->position < scan->file_bytes);

    if (skipped + MIN(count, left) > scan->buffer_count) {
        scan->buffer_position = scan->position;
        scan->buffer_count = MIN(count + INTACT_READ_BYTES, left);
        if (!IO_ENSURE(io, &scan->buffer, scan->buffer_count, 1)) {
            return ENOMEM;
        }
        const struct bytes_mut span = {scan->buffer.data, scan->buffer_count};
        TRY_ERRNO(io_read_exact(io, scan->file, span, scan->position));
        skipped = 0;
    }
    ASSERT(skipped + MIN(count, left) <= scan->buffer_count);
    *ret_data = scan->buffer.data + skipped;
    return 0;
}

/* Fill in @found, which is zeroed. */
static int read_candidate(struct intact_scan *scan, struct candidate *found)
{
    struct segment_batch *header = &found->header;
    int64_t left = scan->file_bytes - scan->position;
    const uint8_t *data = nullptr;
    struct segment_batch next;

    TRY_ERRNO(intact_load(scan, BATCH_HEADER_BYTES, &data));
    if (segment_batch_peek(data, left, header) || header->offset_base < scan->base ||
        header->offset_end > scan->offset_end) {
        return 0;
    }
    TRY_ERRNO(intact_load(scan, (size_t)header->bytes + BATCH_HEADER_BYTES, &data));
    found->data = (struct bytes){data, header->bytes};

    found->has_next = !segment_batch_peek(data + header->bytes, left - header->bytes, &next);
    int64_t offset_next = found->has_next ? next.offset_base : scan->offset_end;
    found->is_confirmed = offset_next == header->offset_end ||
                          (scan->may_be_compacted && offset_next > header->offset_end);
    return 0;
}

static bool candidate_is_intact(const struct intact_scan *scan,
                                const struct candidate *found,
                                bool follows_damage)
{
    struct batch_header header;
    if (found->data.count == 0 || batch_read_verified(found->data, &header, nullptr) != PYR_OK) {
        return false;
    }
    const struct epoch_range epochs = segment_outline_epochs(scan->outline, header.base_offset);
    bool has_right_offset = found->is_confirmed || header.base_offset == scan->offset;

    /* A placeholder stands for internal entries anywhere after the previous batch, and has that
     * batch's epoch (segment_writer_pad). */
    bool is_placeholder =
        batch_is_control(&header) && header.record_count == 0 && !batch_is_lost(&header);
    if (is_placeholder) {
        return has_right_offset && scan->may_be_compacted && !follows_damage &&
               header.epoch <= epochs.max;
    }
    return has_right_offset && epoch_range_has(epochs, header.epoch);
}

static int find_intact_batch(struct intact_scan *scan, struct intact_batch *ret_batch)
{
    bool follows_damage = false;

    if (!scan->file) {
        TRY_ERRNO(intact_open(scan));
    }
    while (scan->position < scan->file_bytes && scan->offset < scan->offset_end) {
        struct candidate found = {0};
        TRY_ERRNO(read_candidate(scan, &found));
        bool has_low_offset = scan->may_be_compacted && found.header.offset_base < scan->offset;
        if (has_low_offset || !candidate_is_intact(scan, &found, follows_damage)) {
            /* Try to pass a damaged batch as a whole: a record's value can look like a batch. */
            bool has_right_length = found.has_next && found.is_confirmed;
            scan->position += has_right_length ? found.header.bytes : 1;
            ASSERT(scan->position <= scan->file_bytes);
            follows_damage = true;
            continue;
        }
        *ret_batch = (struct intact_batch){.data = found.data,
                                           .offset = found.header.offset_base,
                                           .offset_end = found.header.offset_end};
        if (scan->may_be_compacted && !follows_damage) {
            ret_batch->offset = scan->offset;
        }
        return 0;
    }
    *ret_batch = (struct intact_batch){0};
    return 0;
}

enum pyr_err intact_scan_next(struct intact_scan *scan,
                              struct intact_batch *ret_batch,
                              struct pyr_error *reterr)
{
    const char *dir = scan->outline->dir;

    TRY(err_check_errno(reterr, find_intact_batch(scan, ret_batch), "read '%s/%020" PRId64 ".log'",
                        dir, scan->base));
    if (ret_batch->data.count == 0) {
        return PYR_OK;
    }
    if (ret_batch->offset < scan->offset) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s/%020" PRId64 ".log' has offset %" PRId64 " twice", dir, scan->base,
                       ret_batch->offset);
    }
    ASSERT(ret_batch->offset < ret_batch->offset_end && ret_batch->offset_end <= scan->offset_end);
    scan->position += (int64_t)ret_batch->data.count;
    ASSERT(scan->position <= scan->file_bytes);
    scan->offset = ret_batch->offset_end;
    return PYR_OK;
}

void intact_scan_close(struct intact_scan *scan)
{
    if (scan->outline) {
        io_close(scan->outline->io, scan->file);
        io_free(scan->outline->io, scan->buffer.data);
    }
    *scan = (struct intact_scan){0};
}
