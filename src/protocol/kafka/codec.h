/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decodes and encodes Kafka's requests and responses, driven by the tables of layout.h. A frame is
 * a 4-byte size, a header and a message. A node decodes requests and encodes responses; the tests
 * and the simulator's clients do the opposite.
 *
 * Invariants:
 *   KAF-3  Decoding any input yields a message or an error. The message has fewer array elements
 *          than the frame has bytes, and at most KAFKA_ELEMENTS_MAX.
 *   KAF-4  Decoding an encoded message and encoding it again yields the same bytes.
 *
 * The functions perform no I/O, and allocate from an arena (struct region) that the caller passes.
 */
#pragma once

#include "base/err.h"
#include "protocol/kafka/layout.h"

#define KAFKA_PREFIX_BYTES 4

/* The size of a request's key, version, correlation id and null client id. */
#define KAFKA_HEADER_BYTES_MIN 10

/* A request's header. A response carries only the correlation id. */
struct kafka_header {
    int16_t key;
    int16_t version;
    int32_t correlation_id;
    struct bytes client_id; /* May be null. */
};

/* An encoded Kafka message, as a list of byte ranges to send in order. Record batches are
 * referenced, not copied. A message without records has a single range. */
struct kafka_frame {
    const struct bytes *pieces;
    uint32_t piece_count;
    size_t bytes;
};

/** Decode the header of the untrusted request @frame, whatever its API is. The client id points
 * into @frame. Fails with PYR_ERR_CORRUPT. */
enum pyr_err kafka_decode_header(struct bytes frame,
                                 struct kafka_header *ret_header,
                                 struct pyr_error *reterr);

/**
 * Decode the untrusted @frame into @request, which then points into @frame and @region. As in
 * Kafka, bytes after the message are ignored; librdkafka sends some.
 *
 * Fails with PYR_ERR_UNSUPPORTED for an unknown API or version, PYR_ERR_CORRUPT (naming the field
 * and position), PYR_ERR_TOO_LARGE or PYR_ERR_NO_MEMORY. @request is then undefined.
 */
enum pyr_err kafka_decode_request(struct bytes frame,
                                  struct region *region,
                                  union kafka_request *request,
                                  struct pyr_error *reterr);

/** Like kafka_decode_request, for the response to the request that had @header. Also fails if the
 * correlation id differs or bytes are left over. */
enum pyr_err kafka_decode_response(struct bytes frame,
                                   const struct kafka_header *header,
                                   struct region *region,
                                   union kafka_response *response,
                                   struct pyr_error *reterr);

/** Encode @request, whose API and version must be known. Fails with PYR_ERR_TOO_LARGE if a string
 * or the frame is too long for the protocol, or with PYR_ERR_NO_MEMORY. */
enum pyr_err kafka_encode_request(const struct kafka_header *header,
                                  const union kafka_request *request,
                                  struct region *region,
                                  struct kafka_frame *ret_frame,
                                  struct pyr_error *reterr);

/** Like kafka_encode_request, for the response to the request that had @header. */
enum pyr_err kafka_encode_response(const struct kafka_header *header,
                                   const union kafka_response *response,
                                   struct region *region,
                                   struct kafka_frame *ret_frame,
                                   struct pyr_error *reterr);

/** Implement protocol.shorten: in *@head, the untrusted start of a Produce request that is too
 * large, cut each batch that does not fit down to its header. *@head includes the request's size
 * field, which stays as it is. */
enum pyr_err kafka_shorten_produce(struct bytes_mut *head,
                                   size_t *ret_skip_bytes,
                                   struct pyr_error *reterr);
