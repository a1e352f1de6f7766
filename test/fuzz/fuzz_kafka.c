/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the decoder of Kafka's requests and responses.
 *
 * The decoder ignores a frame's size, so the first two bytes are free: if the top bit is set, they
 * hold the API key and the version of a response. Decoding must return a message or an error within
 * bounded memory (KAF-3). A decoded message must encode, and that frame must round-trip (KAF-4).
 */
#include "base/endian.h"
#include "fuzz/fuzz.h"
#include "protocol/kafka/codec.h"

/* More than the largest struct, and more than the smallest blocks of a region. */
enum { BYTES_PER_INPUT_BYTE = 512, BYTES_FOR_ANY_INPUT = 8192 };

static struct bytes join(const struct kafka_frame *frame, struct region *region)
{
    uint8_t *data = region_alloc(region, frame->bytes, 1);
    ASSERT(data);
    size_t at = 0;
    for (uint32_t index = 0; index < frame->piece_count; index++) {
        memcpy(data + at, frame->pieces[index].data, frame->pieces[index].count);
        at += frame->pieces[index].count;
    }
    ASSERT(at == frame->bytes && get_be32(data) == at - KAFKA_PREFIX_BYTES);
    return (struct bytes){data, at};
}

/* Return @input decoded and encoded again, or nothing. @answered is NULL if it is a request. */
static struct bytes recode(struct bytes input,
                           const struct kafka_header *answered,
                           struct region *region)
{
    union kafka_request request;
    union kafka_response response;
    struct kafka_header header;
    struct kafka_frame frame = {0};
    enum pyr_err err = answered ? kafka_decode_response(input, answered, region, &response, nullptr)
                                : kafka_decode_request(input, region, &request, nullptr);
    ASSERT(err != PYR_ERR_NO_MEMORY);
    if (err != PYR_OK) {
        return (struct bytes){0};
    }
    if (answered) {
        err = kafka_encode_response(answered, &response, region, &frame, nullptr);
    } else {
        err = kafka_decode_header(input, &header, nullptr);
        ASSERT(err == PYR_OK);
        err = kafka_encode_request(&header, &request, region, &frame, nullptr);
    }
    ASSERT(err == PYR_OK && frame.bytes <= input.count);
    return join(&frame, region);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    bool is_response = count >= 8 && data[0] >= 0x80;
    struct kafka_header answered = {0};
    if (is_response) {
        answered = (struct kafka_header){(int16_t)(data[0] & 0x7F),
                                         (int16_t)(data[1] & 0x0F),
                                         (int32_t)get_be32(data + 4),
                                         {0}};
    }
    if (!kafka_api_of(answered.key)) {
        return 0;
    }
    const struct io_options options = {.backend = IO_BACKEND_POSIX, .without_jobs = true};
    struct region region = {.bytes_max = count * BYTES_PER_INPUT_BYTE + BYTES_FOR_ANY_INPUT};
    enum pyr_err err = io_create(&options, &region.io, nullptr);
    ASSERT(err == PYR_OK);

    struct bytes frame =
        recode((struct bytes){data, count}, is_response ? &answered : nullptr, &region);
    ASSERT(!frame.data ||
           bytes_equal(recode(frame, is_response ? &answered : nullptr, &region), frame));

    struct bytes_mut head = {io_alloc(region.io, count + !count, 1), count};
    size_t skip_bytes = 0;
    ASSERT(head.data);
    if (count > 0) {
        memcpy(head.data, data, count);
    }
    ASSERT(count < KAFKA_PREFIX_BYTES ||
           kafka_shorten_produce(&head, &skip_bytes, nullptr) != PYR_OK || head.count <= count);
    io_free(region.io, head.data);

    region_clear(&region);
    io_destroy(region.io);
    return 0;
}
