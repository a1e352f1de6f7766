/* SPDX-License-Identifier: Apache-2.0 */
#include "io/full_io.h"

#include <errno.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/mutant.h"
#include "io/ops.h"

enum {
    TRIES_STUCK_MAX = 4, /* Limit on consecutive reads or writes that make no progress. */
};

/* Return the offset at which to resume: the last block boundary reached, but not before the
 * transfer's start. */
static size_t resume_at(int64_t position, size_t count_done)
{
    uint64_t reached = (uint64_t)position + count_done;
    uint64_t boundary = align_down(reached, BLOCK_BYTES);

    return boundary <= (uint64_t)position ? 0 : (size_t)(boundary - (uint64_t)position);
}

static void submit_rest(struct io_transfer *transfer, size_t from)
{
    ASSERT(from < transfer->count || transfer->kind == IO_OP_SYNC);

    transfer->op.data = transfer->data ? transfer->data + from : nullptr;
    transfer->op.count = transfer->count - from;
    transfer->op.position = transfer->position + (int64_t)from;
    io_submit(transfer->loop, &transfer->op);
}

static void finish(struct io_transfer *transfer, int error)
{
    ASSERT(transfer->count_done <= transfer->count);
    if (error == 0 && transfer->kind == IO_OP_WRITE) {
        ASSERT(transfer->count_done == transfer->count); /* IO-10 */
    }

    transfer->error = error;
    transfer->complete(transfer);
}

/* Record that one read or write has moved @count bytes of @transfer, starting at *@from. Advance
 * *@from to where the next one starts, or to the transfer's `count` if it is complete. Return 0, or
 * the errno value that ends the transfer. */
static int advance(struct io_transfer *transfer, size_t *from, size_t count)
{
    size_t reached = *from + count;
    if (MUTANT(short_write_as_whole) && transfer->kind == IO_OP_WRITE) {
        reached = transfer->count;
    }
    ASSERT(reached <= transfer->count);
    transfer->count_done = MAX(reached, transfer->count_done);
    int64_t file_bytes = INT64_MAX;
    if (reached < transfer->count && transfer->kind == IO_OP_READ) {
        TRY_ERRNO(io_bytes(transfer->file->io, transfer->file, &file_bytes));
    }
    if (reached == transfer->count || transfer->position + (int64_t)reached >= file_bytes) {
        *from = transfer->count;
        return 0;
    }
    size_t next = resume_at(transfer->position, reached);
    transfer->tries_stuck = next <= *from ? transfer->tries_stuck + 1 : 0;
    *from = next;
    return transfer->tries_stuck >= TRIES_STUCK_MAX ? EIO : 0;
}

static void piece_complete(struct io_op *op)
{
    struct io_transfer *transfer = op->ctx;
    ASSERT(op->position >= transfer->position);
    size_t from = (size_t)(op->position - transfer->position);

    if (op->error != 0) {
        finish(transfer, op->error);
        return;
    }
    int error = advance(transfer, &from, op->count_done);
    if (error != 0 || from == transfer->count) {
        finish(transfer, error);
        return;
    }
    submit_rest(transfer, from);
}

void io_transfer_start(struct io_loop *loop, struct io_transfer *transfer)
{
    ASSERT(transfer->complete);

    transfer->loop = loop;
    transfer->error = 0;
    transfer->count_done = 0;
    transfer->tries_stuck = 0;
    transfer->op = (struct io_op){.kind = transfer->kind,
                                  .is_durable = transfer->is_durable,
                                  .syncs_separately = transfer->syncs_separately,
                                  .is_background = transfer->is_background,
                                  .file = transfer->file,
                                  .complete = piece_complete,
                                  .ctx = transfer};
    submit_rest(transfer, 0);
}

static int transfer_blocking(struct io *io, struct io_transfer *transfer)
{
    for (size_t from = 0; from < transfer->count;) {
        size_t count = 0;
        uint8_t *data = transfer->data + from;
        size_t wanted = transfer->count - from;
        int64_t position = transfer->position + (int64_t)from;
        if (transfer->kind == IO_OP_READ) {
            TRY_ERRNO(
                io_read_at(io, transfer->file, (struct bytes_mut){data, wanted}, position, &count));
        } else {
            TRY_ERRNO(io_write_at(io, transfer->file, (struct bytes){data, wanted}, position,
                                  transfer->is_durable, &count));
        }
        TRY_ERRNO(advance(transfer, &from, count));
    }
    return 0;
}

void io_transfer_run(struct io_transfer *transfer)
{
    struct io *io = transfer->file->io;

    transfer->count_done = 0;
    transfer->tries_stuck = 0;
    if (transfer->kind == IO_OP_SYNC) {
        transfer->error = io_sync(io, transfer->file);
    } else if (transfer->kind == IO_OP_WRITE_BACK) {
        transfer->error =
            io_write_back(io, transfer->file, transfer->position, (int64_t)transfer->count);
    } else {
        transfer->error = transfer_blocking(io, transfer);
    }
}

int io_read_whole(struct io *io,
                  struct io_file *file,
                  struct bytes_mut span,
                  int64_t position,
                  size_t *ret_count)
{
    struct io_transfer transfer = {.kind = IO_OP_READ,
                                   .file = file,
                                   .data = span.data,
                                   .count = span.count,
                                   .position = position};
    TRY_ERRNO(transfer_blocking(io, &transfer));
    *ret_count = transfer.count_done;
    return 0;
}

int io_read_exact(struct io *io, struct io_file *file, struct bytes_mut span, int64_t position)
{
    size_t count = 0;
    TRY_ERRNO(io_read_whole(io, file, span, position, &count));
    return count < span.count ? EIO : 0;
}

int io_read_or_miss(struct io *io,
                    struct io_file *file,
                    struct bytes_mut span,
                    int64_t position,
                    struct io_miss *ret_miss,
                    size_t *ret_count)
{
    if (!ret_miss) {
        return io_read_whole(io, file, span, position, ret_count);
    }
    int error = io_read_resident(io, file, span, position, ret_count);
    if (error == EAGAIN) {
        *ret_miss = (struct io_miss){file, position, span.count};
    }
    return error;
}

int io_write_whole(struct io *io,
                   struct io_file *file,
                   struct bytes span,
                   int64_t position,
                   bool is_durable)
{
    struct io_transfer transfer = {.kind = IO_OP_WRITE,
                                   .is_durable = is_durable,
                                   .file = file,
                                   .data = bytes_unconst(span.data), /* Never modified. */
                                   .count = span.count,
                                   .position = position};
    TRY_ERRNO(transfer_blocking(io, &transfer));
    ASSERT(transfer.count_done == span.count); /* IO-10 */
    return 0;
}

bool io_error_is_damage(int error)
{
    return error == EIO || error == ENODATA || error == EILSEQ || error == EBADMSG ||
           error == EUCLEAN;
}

int io_read_around_damage(struct io_file *file,
                          struct bytes_mut span,
                          int64_t position,
                          uint32_t bad_count_max,
                          struct io_salvage *ret_salvage)
{
    ASSERT(position >= 0);

    uint8_t *block = io_alloc(file->io, BLOCK_BYTES, BLOCK_BYTES);
    if (!block) {
        return ENOMEM;
    }
    struct io_salvage salvage = {0};
    int result = 0;
    memset(span.data, 0, span.count);
    while (salvage.count < span.count) {
        int64_t at = position + (int64_t)salvage.count;
        size_t skipped = (size_t)(at % BLOCK_BYTES);
        size_t wanted = MIN(BLOCK_BYTES - skipped, span.count - salvage.count);
        size_t got = 0;

        int error = io_read_whole(file->io, file, (struct bytes_mut){block, BLOCK_BYTES},
                                  at - (int64_t)skipped, &got);
        if (io_error_is_damage(error) && salvage.bad_count == bad_count_max) {
            salvage.stop_error = error;
            break;
        }
        if (io_error_is_damage(error)) {
            salvage.bad_count++;
            salvage.count += wanted;
            continue;
        }
        if (error != 0) {
            result = error;
            goto done;
        }
        size_t count = got > skipped ? MIN(got - skipped, wanted) : 0;
        memcpy(span.data + salvage.count, block + skipped, count);
        salvage.count += count;
        if (count < wanted) {
            break; /* The file ends here. */
        }
    }
    *ret_salvage = salvage;
done:
    io_free(file->io, block);
    return result;
}
