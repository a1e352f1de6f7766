/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the decoder of protocol frames.
 *
 * The frame's checksum is corrected first, unless one bit of its correlation id is set. Decoding
 * must return a message or an error, and must fit in the memory that WIRE_ARENA_FACTOR guarantees.
 * A decoded message must be printable and re-encode to the same bytes.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "fuzz/fuzz.h"
#include "wire/messages.h"
#include "wire/text.h"

enum { AT_CHECKSUM = 8, AT_SHARD = 12, AT_CORRELATION_LAST = 23, LINE_BYTES = 4096 };

/* Correct the length and checksum of the frame in @data. */
static void seal(uint8_t *data, size_t count)
{
    struct frame_header header;
    put_le32(data, (uint32_t)(count - sizeof(uint32_t)));
    if (frame_peek((struct bytes){data, count}, FRAME_BYTES_MAX, &header, nullptr) != PYR_OK) {
        return;
    }
    size_t end = frame_fields_at(header.flags) + header.field_bytes;
    ASSERT(end <= count);
    uint32_t sum = checksum_crc32c(0, (struct bytes){data, AT_CHECKSUM});
    sum = checksum_crc32c(sum, (struct bytes){data + AT_SHARD, end - AT_SHARD});
    put_le32(data + AT_CHECKSUM, sum);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    /* Tight allocations let a sanitizer detect overruns. */
    uint8_t *frame = malloc(count + 1);
    uint8_t *rows = malloc(count * WIRE_ARENA_FACTOR + 1);
    uint8_t *again = malloc(count + 1);
    ASSERT(frame && rows && again);
    memcpy(frame, data, count);
    if (count >= FRAME_HEADER_BYTES && (frame[AT_CORRELATION_LAST] & 1) == 0) {
        seal(frame, count);
    }
    struct wire_arena space = {rows, count * WIRE_ARENA_FACTOR, 0};
    struct wire_message message;
    enum pyr_err err = wire_decode((struct bytes){frame, count}, &space, &message, nullptr);
    ASSERT(err != PYR_ERR_TOO_LARGE);
    if (err == PYR_OK) {
        size_t bytes = 0;
        err = wire_encode(&message, (struct bytes_mut){again, count}, &bytes, nullptr);
        ASSERT(err == PYR_OK);
        ASSERT(bytes + message.payload.count == count);
        ASSERT(memcmp(again, frame, bytes) == 0);
        char line[LINE_BYTES];
        struct strbuf text = strbuf_of(line, sizeof line);
        wire_format(&message, &text);
        ASSERT(text.count > 0);
    }
    free(again);
    free(rows);
    free(frame);
    return 0;
}
