/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/data_writer.h"

#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "segment/segment_limits.h"
#include "segment/tail.h"

/* A longer copy would hold up the event loop. */
#define COPY_BYTES_MAX ((size_t)(64 * KIB))

/* Advance by up to @count bytes that are adjacent in memory, and return them. */
static struct bytes take(struct data_writer *writer, size_t count)
{
    ASSERT(writer->position + (int64_t)count <= writer->end);

    while (writer->part_bytes_done == writer->parts->count) {
        writer->parts++;
        writer->part_bytes_done = 0;
    }
    struct bytes data = {writer->parts->data + writer->part_bytes_done,
                         MIN(count, writer->parts->count - writer->part_bytes_done)};
    writer->part_bytes_done += data.count;
    writer->position += (int64_t)data.count;
    writer->write_back_bytes += writer->direct ? 0 : (int64_t)data.count;
    return data;
}

/* Advance past the blocks that are already in the file (SEG-18). Return the number of bytes to
 * write before the next such block. */
static size_t skip_written(struct data_writer *writer)
{
    while (writer->position < writer->end && writer->skip_count > 0) {
        const struct write_skip *skip = writer->skips;
        size_t left = (size_t)(writer->end - writer->position);
        if (writer->position < skip->first) {
            return MIN(left, (size_t)(skip->first - writer->position));
        }
        if (writer->position < skip->end) {
            (void)take(writer, MIN(left, (size_t)(skip->end - writer->position)));
        } else {
            writer->skips++;
            writer->skip_count--;
        }
    }
    return (size_t)(writer->end - writer->position);
}

/* Return how much one step may give the device, of at most @bytes. */
static size_t step_bytes_of(const struct data_writer *writer, size_t bytes)
{
    return writer->step_bytes > 0 ? MIN(writer->step_bytes, bytes) : bytes;
}

/* Describe the writeback of the next chunk that buffered writes are done with, if any (SEG-16). */
static bool plan_write_back(struct data_writer *writer, struct io_transfer *transfer)
{
    const int64_t bytes = (int64_t)step_bytes_of(writer, SEGMENT_WRITE_BACK_BYTES);
    int64_t chunk = (writer->position - writer->write_back_bytes) / bytes * bytes;
    /* An earlier append with larger steps may have left the chunks before this one. */
    int64_t first = (int64_t)align_down((uint64_t)chunk, SEGMENT_WRITE_BACK_BYTES);
    if (writer->direct && writer->follows_buffered) {
        writer->follows_buffered = false;
    } else if (chunk + bytes <= writer->position) {
        writer->write_back_bytes = writer->position - (chunk + bytes);
    } else {
        return false;
    }
    *transfer = (struct io_transfer){.kind = IO_OP_WRITE_BACK,
                                     .file = writer->file,
                                     .count = (size_t)(chunk + bytes - first),
                                     .position = first};
    return true;
}

/* Return whether `tail` can help with @errnum from a read or write of the block at @position. */
static bool tail_may_help(const struct data_writer *writer, int64_t position, int errnum)
{
    return io_error_is_damage(errnum) && writer->tail && position == writer->tail_end &&
           !writer->has_rewritten;
}

/* Copy the next @count bytes to the buffer, complete their blocks, and describe the write. */
static enum segment_step plan_direct_write(struct data_writer *writer,
                                           size_t count,
                                           struct io_transfer *transfer)
{
    size_t used = (size_t)(writer->position % BLOCK_BYTES);
    size_t end = used + count;
    *transfer = (struct io_transfer){.kind = IO_OP_WRITE,
                                     .file = writer->direct,
                                     .data = writer->buffer.data,
                                     .count = (size_t)align_up(end, BLOCK_BYTES), /* SEG-12 */
                                     .position = writer->position - (int64_t)used};
    ASSERT(transfer->count <= writer->buffer.count);
    if (used > 0) {
        size_t got = 0;
        struct bytes_mut block = {transfer->data, BLOCK_BYTES};
        int errnum = io_read_whole(writer->io, writer->direct, block, transfer->position, &got);
        if (tail_may_help(writer, writer->position, errnum)) {
            memcpy(block.data, writer->tail, used);
            writer->has_rewritten = true;
        } else {
            writer->error = errnum == 0 && got < used ? EIO : errnum;
        }
    }
    while (used < end) {
        struct bytes data = take(writer, end - used);
        memcpy(transfer->data + used, data.data, data.count);
        used += data.count;
    }
    memset(transfer->data + end, 0, transfer->count - end);
    return writer->error == 0 ? SEGMENT_STEP_IO : SEGMENT_STEP_DONE;
}

/* Handle the failed @transfer: either repeat it, or end the write with an error. */
static enum segment_step on_transfer_error(struct data_writer *writer,
                                           struct io_transfer *transfer,
                                           bool may_block)
{
    if (transfer->error == EINVAL && transfer->file == writer->direct && !writer->is_padded) {
        /* The file system accepts O_DIRECT but rejects the write. */
        transfer->file = writer->file;
        writer->direct = nullptr;
        writer->write_back_bytes = (int64_t)transfer->count;
        return SEGMENT_STEP_IO;
    }
    if (transfer->kind == IO_OP_WRITE &&
        tail_may_help(writer, transfer->position, transfer->error)) {
        if (!may_block) {
            return SEGMENT_STEP_BLOCK;
        }
        writer->has_rewritten =
            segment_tail_rewrite(writer->io, writer->file, writer->tail_end, writer->tail);
        if (writer->has_rewritten) {
            return SEGMENT_STEP_IO; /* SEG-19 */
        }
    }
    /* After a failed writeback, earlier writes may be lost, so it is never retryable. */
    writer->error = transfer->kind == IO_OP_WRITE_BACK ? EIO : transfer->error;
    return SEGMENT_STEP_DONE;
}

enum segment_step data_writer_step(struct data_writer *writer,
                                   struct io_transfer *transfer,
                                   bool may_block)
{
    if (transfer->error != 0) {
        return on_transfer_error(writer, transfer, may_block);
    }
    if (plan_write_back(writer, transfer)) {
        return SEGMENT_STEP_IO;
    }
    size_t count = skip_written(writer);
    if (count == 0) {
        return SEGMENT_STEP_DONE;
    }
    size_t lead = (size_t)(writer->position % BLOCK_BYTES);
    if (writer->direct && (writer->is_padded || (lead == 0 && count >= BLOCK_BYTES))) {
        count = MIN(count, step_bytes_of(writer, writer->buffer.count) - lead);
        count = writer->is_padded ? count : (size_t)align_down(count, BLOCK_BYTES);
        bool must_block = lead > 0 || count > COPY_BYTES_MAX;
        return must_block && !may_block ? SEGMENT_STEP_BLOCK
                                        : plan_direct_write(writer, count, transfer);
    }
    int64_t position = writer->position;
    /* A write to the page cache costs CPU time, so it goes only as far as the next writeback. */
    size_t unit = writer->direct ? BLOCK_BYTES : step_bytes_of(writer, SEGMENT_WRITE_BACK_BYTES);
    struct bytes data = take(writer, MIN(count, unit - (size_t)position % unit));
    *transfer = (struct io_transfer){.kind = IO_OP_WRITE,
                                     .file = writer->file,
                                     .data = bytes_unconst(data.data), /* Never modified. */
                                     .count = data.count,
                                     .position = position};
    return SEGMENT_STEP_IO;
}
