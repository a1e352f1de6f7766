/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes record batch parsing, verification, decompression and re-encoding.
 *
 * The input is one batch in its on-disk and wire format. It is tried as is, and again with a
 * corrected CRC, which a fuzzer would not find by chance. There must be no out-of-bounds access,
 * and a batch that parses must re-encode to the same records.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "base/limits.h"
#include "fuzz/fuzz.h"
#include "record/batch.h"
#include "record/builder.h"
#include "record/compress.h"
#include "record/iterator.h"

/* Enough for every path, small enough to be fast. */
enum { DECOMPRESSED_BYTES_MAX = 1 << 20 };

static void headers_visit(const struct record_view *view)
{
    struct bytes rest = view->headers;
    struct record_header header;
    int32_t count = 0;
    while (record_header_next(&rest, &header)) {
        ASSERT(!record_is_null(header.key));
        count++;
    }
    ASSERT(count == view->header_count);
    int64_t ttl_ms = 0;
    if (record_ttl_ms(view, &ttl_ms)) {
        ASSERT(ttl_ms >= 0);
    }
}

static void assert_within(struct bytes part, struct bytes whole)
{
    if (part.data) {
        ASSERT(part.data >= whole.data);
        ASSERT(part.data + part.count <= whole.data + whole.count);
    }
}

/* Iterate over @records and re-encode them. If they are valid, check that the result is
 * identical. */
static void walk_and_build(const struct batch_header *header, struct bytes records)
{
    struct bytes_mut memory = {.count = BATCH_HEADER_BYTES + records.count};
    memory.data = malloc(memory.count);
    ASSERT(memory.data);
    struct builder builder;
    builder_init_from(&builder, memory, header);
    struct record_iter walk;
    record_iter_init(&walk, header, records);
    struct record_view view;
    while (record_iter_next(&walk, &view)) {
        assert_within(view.encoded, records);
        assert_within(view.key, view.encoded);
        assert_within(view.value, view.encoded);
        headers_visit(&view);
        enum pyr_err err =
            builder_add_encoded(&builder, view.encoded, view.offset_delta, view.timestamp, nullptr);
        ASSERT(err == PYR_OK);
    }
    if (record_iter_end(&walk, nullptr) == PYR_OK) {
        ASSERT(bytes_equal(builder_records(&builder), records));
        struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
        struct bytes data = {.data = batch.data, .count = batch.count};
        struct batch_header again;
        ASSERT(batch_header_read(data, &again, nullptr) == PYR_OK);
        ASSERT(batch_verify(data, &again, nullptr) == PYR_OK);
        ASSERT(again.record_count == header->record_count);
        ASSERT(again.last_offset_delta == header->last_offset_delta);
    }
    free(memory.data);
}

static void decompress_and_walk(const struct batch_header *header, struct bytes compressed)
{
    enum batch_codec codec = batch_codec(header);
    size_t space = 0;
    if (compress_decoded_bytes_max(codec, compressed, &space, nullptr) != PYR_OK) {
        return;
    }
    bool is_whole = space <= DECOMPRESSED_BYTES_MAX;
    struct bytes_mut out = {.count = is_whole ? space : DECOMPRESSED_BYTES_MAX};
    out.data = malloc(out.count);
    struct bytes_mut workspace = {.count = compress_decode_workspace_bytes(codec)};
    workspace.data = malloc(workspace.count + 1);
    ASSERT(out.data);
    ASSERT(workspace.data);
    size_t bytes = 0;
    enum pyr_err err = compress_decode(codec, compressed, workspace, out, &bytes, nullptr);
    if (err == PYR_OK) {
        walk_and_build(header, (struct bytes){.data = out.data, .count = bytes});
    }
    free(workspace.data);
    free(out.data);
}

static void batch_visit(struct bytes data)
{
    struct batch_header header;
    if (batch_header_read(data, &header, nullptr) != PYR_OK ||
        batch_verify(data, &header, nullptr) != PYR_OK) {
        return;
    }
    if (batch_check_produced(&header, nullptr) == PYR_OK) {
        ASSERT(header.record_count - 1 == header.last_offset_delta);
    }
    struct bytes records = batch_records(data, &header);
    if (batch_codec(&header) == BATCH_CODEC_NONE) {
        walk_and_build(&header, records);
    } else {
        decompress_and_walk(&header, records);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    struct bytes input = {.data = data, .count = count};
    batch_visit(input);
    struct batch_header header;
    if (batch_header_read(input, &header, nullptr) != PYR_OK) {
        return 0;
    }
    uint8_t *copy = malloc(header.bytes);
    ASSERT(copy);
    memcpy(copy, data, header.bytes);
    uint32_t crc =
        checksum_crc32c(0, (struct bytes){.data = copy + BATCH_ATTRIBUTES_POSITION,
                                          .count = header.bytes - BATCH_ATTRIBUTES_POSITION});
    put_be32(copy + BATCH_CRC_POSITION, crc);
    batch_visit((struct bytes){.data = copy, .count = header.bytes});
    free(copy);
    return 0;
}
