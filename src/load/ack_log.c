/* SPDX-License-Identifier: Apache-2.0 */
#include "load/ack_log.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"

enum {
    SLOTS_MIN = 64,
    RANGES_MIN = 4,
    NUMBERS_PER_LINE = 5,
};

/* -- Lines -- */

size_t acks_format_line(const struct ack *ack, char *line)
{
    int bytes = snprintf(line, ACKS_LINE_BYTES_MAX,
                         "%" PRIu32 " %" PRIu32 " %" PRIu64 " %" PRIu64 " %" PRId64 "\n", ack->run,
                         ack->stream, ack->sequence, ack->count, ack->offset);
    ASSERT(bytes > 0);
    ASSERT(bytes < ACKS_LINE_BYTES_MAX);
    return (size_t)bytes;
}

/* Parse a decimal number that ends with the character @terminator, and remove both from *@line. */
static bool parse_number_field(struct bytes *line,
                               uint8_t terminator,
                               uint64_t max,
                               uint64_t *ret_value)
{
    uint64_t value = 0;
    size_t count = 0;
    while (count < line->count && line->data[count] >= '0' && line->data[count] <= '9') {
        uint64_t digit = (uint64_t)(line->data[count] - '0');
        if (value > (max - digit) / 10) {
            return false;
        }
        value = value * 10 + digit;
        count++;
    }
    if (count == 0 || count == line->count || line->data[count] != terminator) {
        return false;
    }
    *ret_value = value;
    *line = (struct bytes){line->data + count + 1, line->count - count - 1};
    return true;
}

/* Parse one line, including its newline. */
static bool line_parse(struct bytes line, struct ack *ret_ack)
{
    uint64_t numbers[NUMBERS_PER_LINE];
    const uint64_t max[NUMBERS_PER_LINE] = {UINT32_MAX, UINT32_MAX, INT64_MAX, INT64_MAX,
                                            INT64_MAX};
    for (size_t index = 0; index < NUMBERS_PER_LINE; index++) {
        uint8_t terminator = index + 1 < NUMBERS_PER_LINE ? ' ' : '\n';
        if (!parse_number_field(&line, terminator, max[index], &numbers[index])) {
            return false;
        }
    }
    *ret_ack = (struct ack){.run = (uint32_t)numbers[0],
                            .stream = (uint32_t)numbers[1],
                            .sequence = numbers[2],
                            .count = numbers[3],
                            .offset = (int64_t)numbers[4]};
    return line.count == 0 && ret_ack->count > 0;
}

static enum pyr_err line_add(struct acks *acks, struct pyr_error *reterr)
{
    struct bytes line = {(const uint8_t *)acks->line, acks->line_bytes};
    ASSERT(line.count > 0);

    acks->line_number++;
    acks->line_bytes = 0;
    if (bytes_equal(line, bytes_of_text(ACKS_HEADER))) {
        return PYR_OK;
    }
    struct ack ack;
    if (!line_parse(line, &ack)) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "line %" PRIu64 ": not a valid acknowledgement: '%.*s'", acks->line_number,
                       (int)line.count - 1, acks->line);
    }
    TRY_WRAP(acks_add(acks, &ack, reterr), reterr, "line %" PRIu64, acks->line_number);
    return PYR_OK;
}

enum pyr_err acks_parse(struct acks *acks, struct bytes data, struct pyr_error *reterr)
{
    for (size_t index = 0; index < data.count; index++) {
        if (acks->line_bytes == sizeof acks->line) {
            return err_set(reterr, PYR_ERR_CORRUPT,
                           "line %" PRIu64 ": line too long; was this file written by --ack-file?",
                           acks->line_number + 1);
        }
        acks->line[acks->line_bytes++] = (char)data.data[index];
        if (data.data[index] == '\n') {
            TRY(line_add(acks, reterr));
        }
    }
    return PYR_OK;
}

enum pyr_err acks_read(struct acks *acks, const char *path, struct pyr_error *reterr)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return err_set_errno(reterr, errno, "open '%s'", path);
    }
    uint8_t data[4096];
    enum pyr_err err = PYR_OK;
    ssize_t count = 0;
    while (err == PYR_OK && (count = read(fd, data, sizeof data)) > 0) {
        err = acks_parse(acks, (struct bytes){data, (size_t)count}, reterr);
    }
    if (count < 0) {
        err = err_set_errno(reterr, errno, "read");
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "'%s'", path);
    }
    (void)close(fd);
    return err;
}

/* -- The table of streams -- */

static size_t slot_of(const struct acks *acks, uint32_t run, uint32_t stream)
{
    ASSERT(acks->slot_count > 0);

    uint8_t key[8];
    put_le32(key, run);
    put_le32(key + 4, stream);
    size_t slot = checksum_hash64(0, (struct bytes){key, sizeof key}) & (acks->slot_count - 1);
    while (acks->slots[slot] != 0) {
        const struct ack_stream *row = &acks->rows[acks->slots[slot] - 1];
        if (row->run == run && row->stream == stream) {
            break;
        }
        slot = (slot + 1) & (acks->slot_count - 1);
    }
    return slot;
}

/* Double the table. Return false if out of memory. */
static bool table_grow(struct acks *acks)
{
    size_t slot_count = acks->slot_count ? acks->slot_count * 2 : SLOTS_MIN;
    ASSERT((slot_count & (slot_count - 1)) == 0);

    struct ack_stream *rows = realloc(acks->rows, slot_count / 2 * sizeof *rows);
    if (!rows) {
        return false;
    }
    acks->rows = rows;
    uint32_t *slots = calloc(slot_count, sizeof *slots);
    if (!slots) {
        return false;
    }
    free(acks->slots);
    acks->slots = slots;
    acks->slot_count = slot_count;
    for (size_t index = 0; index < acks->row_count; index++) {
        slots[slot_of(acks, rows[index].run, rows[index].stream)] = (uint32_t)index + 1;
    }
    return true;
}

/* Return the entry that tracks the acknowledged records of @stream (one sequence of generated
 * records) in the load test @run. Create the entry if needed; return NULL if out of memory. */
static struct ack_stream *stream_of(struct acks *acks, uint32_t run, uint32_t stream)
{
    /* Keep the table at most half full, so that probing is short and terminates. */
    if (acks->row_count * 2 >= acks->slot_count && !table_grow(acks)) {
        return nullptr;
    }
    ASSERT(acks->row_count < acks->slot_count / 2);
    size_t slot = slot_of(acks, run, stream);
    if (acks->slots[slot] == 0) {
        acks->rows[acks->row_count] = (struct ack_stream){.run = run, .stream = stream};
        acks->row_count++;
        acks->slots[slot] = (uint32_t)acks->row_count;
    }
    return &acks->rows[acks->slots[slot] - 1];
}

void acks_deinit(struct acks *acks)
{
    for (size_t index = 0; index < acks->row_count; index++) {
        free(acks->rows[index].ranges);
    }
    free(acks->rows);
    free(acks->slots);
    *acks = (struct acks){.rows = nullptr};
}

/* Add a range to @stream, or extend its last range. */
static enum pyr_err range_add(struct ack_stream *stream,
                              const struct ack *ack,
                              struct pyr_error *reterr)
{
    struct ack_range *last =
        stream->range_count > 0 ? &stream->ranges[stream->range_count - 1] : nullptr;
    if (last && last->offset + (int64_t)(last->sequence_end - last->sequence) == ack->offset) {
        ASSERT(last->sequence_end == ack->sequence);
        last->sequence_end += ack->count;
        return PYR_OK;
    }
    if (stream->range_count == stream->range_capacity) {
        size_t capacity = stream->range_capacity ? stream->range_capacity * 2 : RANGES_MIN;
        struct ack_range *ranges = realloc(stream->ranges, capacity * sizeof *ranges);
        if (!ranges) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for %zu acknowledgements",
                           capacity);
        }
        stream->ranges = ranges;
        stream->range_capacity = capacity;
    }
    ASSERT(stream->ranges != nullptr);
    stream->ranges[stream->range_count++] = (struct ack_range){
        .sequence = ack->sequence,
        .sequence_end = ack->sequence + ack->count,
        .offset = ack->offset,
    };
    return PYR_OK;
}

enum pyr_err acks_add(struct acks *acks, const struct ack *ack, struct pyr_error *reterr)
{
    struct ack_stream *stream = stream_of(acks, ack->run, ack->stream);
    if (!stream) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory tracking acknowledged records");
    }
    if (ack->sequence != stream->acked_end) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "record stream %" PRIu32 " of load run %" PRIu32
                       ": the next acknowledgement has sequence number %" PRIu64
                       ", expected %" PRIu64,
                       ack->stream, ack->run, ack->sequence, stream->acked_end);
    }
    if (ack->offset >= 0) {
        TRY(range_add(stream, ack, reterr));
    }
    stream->acked_end += ack->count;
    acks->acked += ack->count;
    return PYR_OK;
}

/* -- Verification -- */

enum pyr_err acks_check(struct acks *acks,
                        const struct load_record *record,
                        int64_t offset,
                        int64_t offset_start,
                        enum acks_verdict *ret_verdict,
                        int64_t *ret_detail)
{
    ASSERT(offset >= offset_start);

    struct ack_stream *stream = stream_of(acks, record->run, record->stream);
    if (!stream) {
        return PYR_ERR_NO_MEMORY;
    }
    if (!stream->is_seen && offset_start > 0) {
        stream->seen_end = record->sequence;
    }
    stream->is_seen = true;
    if (record->sequence < stream->seen_end) {
        *ret_verdict = ACKS_REPEATED;
        return PYR_OK;
    }
    *ret_verdict = record->sequence > stream->seen_end ? ACKS_GAP : ACKS_OK;
    *ret_detail = (int64_t)(record->sequence - stream->seen_end);
    stream->seen_end = record->sequence + 1;
    stream->seen_count++;
    while (stream->cursor < stream->range_count &&
           stream->ranges[stream->cursor].sequence_end <= record->sequence) {
        stream->cursor++;
    }
    if (*ret_verdict == ACKS_OK && stream->cursor < stream->range_count) {
        const struct ack_range *range = &stream->ranges[stream->cursor];
        int64_t acked = range->offset + (int64_t)(record->sequence - range->sequence);
        if (record->sequence >= range->sequence && acked != offset) {
            *ret_verdict = ACKS_MISPLACED;
            *ret_detail = acked;
        }
    }
    return PYR_OK;
}

uint64_t acks_missing(const struct ack_stream *stream, int64_t offset_start)
{
    ASSERT(offset_start >= 0);

    if (stream->seen_end >= stream->acked_end) {
        return 0;
    }
    uint64_t missing = stream->acked_end - stream->seen_end;
    /* Records before the log start offset were deleted on purpose and are not missing. */
    for (size_t index = 0; index < stream->range_count; index++) {
        const struct ack_range *range = &stream->ranges[index];
        uint64_t first = MAX(range->sequence, stream->seen_end);
        int64_t below = offset_start - range->offset;
        uint64_t end = below > 0 ? range->sequence + (uint64_t)below : range->sequence;
        end = MIN(end, range->sequence_end);
        missing -= end > first ? end - first : 0;
    }
    return missing;
}
