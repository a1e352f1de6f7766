/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/repair/gap_repair.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "record/batch.h"
#include "segment/chain.h"
#include "segment/repair/repair.h"

/* -- Restoring -- */

/* Put the batches that @source has into @data, the range of @repair. Return whether there were any,
 * and all other batches have plausible headers. */
static bool overlay_copies(const struct segment_info *info,
                           const struct segment_repair *repair,
                           struct bytes_mut data,
                           segment_source_fn source,
                           void *ctx)
{
    struct digest_entry point = repair->before;
    bool has_copies = false;
    ASSERT(data.data);
    ASSERT(data.count == repair->after.position - repair->before.position);

    while (point.position < repair->after.position) {
        uint8_t *header = data.data + (point.position - repair->before.position);
        uint32_t left = repair->after.position - point.position;
        struct segment_batch batch;
        const char *why = nullptr;

        const struct bytes copy = source(ctx, point.offset);
        if (copy.count > 0 && copy.count <= left) {
            memcpy(header, copy.data, copy.count);
            has_copies = true;
        }
        if (segment_chain_step(info, header, left, &point, &batch, &why) != PYR_OK) {
            return false;
        }
    }
    return has_copies;
}

enum pyr_err segment_gap_restore(struct segment_view *view,
                                 const struct segment_gap *gap,
                                 segment_source_fn source,
                                 void *ctx,
                                 struct pyr_error *reterr)
{
    struct segment_repair repair;
    TRY(segment_repair_find(view, gap->offset, SEGMENT_REPAIR_END_FINAL, &repair, reterr));

    struct bytes_mut data = {0};
    TRY(segment_gap_load(view, repair.before.position, repair.after.position, &data, reterr));

    enum pyr_err err;
    if (overlay_copies(&view->info, &repair, data, source, ctx)) {
        const struct bytes batches = {data.data, data.count};
        err = segment_repair_write(view, &repair, batches, reterr);
    } else {
        err = err_set(reterr, PYR_ERR_NOT_FOUND, "there is no copy of offset %" PRId64 " of '%s'",
                      gap->record_offset.value, view->dir);
    }
    io_free(view->io, data.data);
    return err;
}

/* -- Saving -- */

static int create_gap_file(const struct segment_view *view,
                           const struct segment_gap *gap,
                           struct io_file **ret_file)
{
    char dir[PATH_BYTES_MAX];
    char name[SEGMENT_NAME_DIGITS + sizeof ".damaged"];
    char path[PATH_BYTES_MAX];

    segment_path_join(dir, view->dir, SEGMENT_QUARANTINE_NAME);
    (void)snprintf(name, sizeof name, "%020" PRId64 ".damaged", gap->record_offset.value);
    segment_path_join(path, dir, name);
    int errnum = io_create_dir(view->io, dir);
    TRY_ERRNO(errnum == EEXIST ? 0 : errnum);
    return io_open(view->io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, ret_file);
}

/* Return whether @data has anything but zeros and lost batches. */
static bool is_worth_keeping(struct bytes data)
{
    struct batch_header header;

    while (batch_read_verified(data, &header, nullptr) == PYR_OK && batch_is_lost(&header)) {
        data = bytes_after(data, header.bytes);
    }
    for (size_t index = 0; index < data.count; index++) {
        if (data.data[index] != 0) {
            return true;
        }
    }
    return false;
}

static int append_gap_bytes(const struct segment_view *view,
                            const struct segment_gap *gap,
                            struct bytes data,
                            struct segment_gap_file *saved)
{
    ASSERT(saved->file || saved->bytes == 0);

    if (!is_worth_keeping(data)) {
        return 0;
    }
    if (!saved->file) {
        TRY_ERRNO(create_gap_file(view, gap, &saved->file));
    }
    TRY_ERRNO(io_write_whole(view->io, saved->file, data, saved->bytes, false));
    saved->bytes += (int64_t)data.count;
    return 0;
}

enum pyr_err segment_gap_save(struct segment_view *view,
                              const struct segment_gap *gap,
                              struct segment_gap_file *saved,
                              struct pyr_error *reterr)
{
    struct bytes_mut data = {0};
    ASSERT(gap->position_end <= view->info.end.position);

    TRY(segment_gap_load(view, gap->position, gap->position_end, &data, reterr));
    int errnum = append_gap_bytes(view, gap, (struct bytes){data.data, data.count}, saved);
    io_free(view->io, data.data);
    return err_check_errno(reterr, errnum, "save the damaged bytes of '%s'", view->dir);
}

enum pyr_err segment_gap_save_batch(const struct segment_view *view,
                                    struct bytes batch,
                                    struct record_offset offset,
                                    struct segment_gap_file *saved,
                                    struct pyr_error *reterr)
{
    const struct segment_gap place = {.record_offset = offset};

    return err_check_errno(reterr, append_gap_bytes(view, &place, batch, saved),
                           "save an aborted batch of '%s'", view->dir);
}

enum pyr_err segment_gap_sync(const struct segment_view *view,
                              const struct segment_gap_file *saved,
                              struct pyr_error *reterr)
{
    char dir[PATH_BYTES_MAX];
    if (!saved->file) {
        return PYR_OK;
    }
    segment_path_join(dir, view->dir, SEGMENT_QUARANTINE_NAME);
    TRY(err_check_errno(reterr, io_sync(view->io, saved->file), "sync a file in '%s'", dir));
    TRY(io_dir_sync(view->io, dir, reterr));
    return io_dir_sync(view->io, view->dir, reterr);
}

/* -- Transactions -- */

void segment_txn_list_add(struct segment_txn_list *list, int64_t producer_id)
{
    if (list->count < COUNT_OF(list->producers)) {
        list->producers[list->count] = producer_id;
    }
    list->count++;
}

void segment_txn_list_join(struct segment_txn_list *list, const struct segment_txn_list *more)
{
    uint32_t named_count = MIN(more->count, (uint32_t)COUNT_OF(more->producers));
    ASSERT(list != more);

    for (uint32_t index = 0; index < named_count; index++) {
        segment_txn_list_add(list, more->producers[index]);
    }
    list->count += more->count - named_count;
}
