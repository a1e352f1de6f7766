/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Converts keys and values between Avro or Protobuf and JSON. docs/reference/schemas.md shows how
 * each type appears in JSON. Encoding accepts everything that decoding writes.
 *
 * The data is what follows the schema id in Confluent's framing (record/schema_id.h). In Protobuf,
 * it starts with the position of its message type in the schema.
 */
#pragma once

#include "schema/codec/sink.h"

/* How deeply records, arrays and maps may be nested in one value. */
enum { CODEC_DEPTH_MAX = 100 };

/* The work that may remain, so that a schema with many fields cannot multiply its input. A step is
 * work that need not write any output, such as the search for a field. */
struct codec_steps {
    int64_t left;
};

enum { CODEC_STEPS_BASE = 1 << 20, CODEC_STEPS_PER_BYTE = 64 };

/** Return the steps that an input of @bytes may take. */
static inline struct codec_steps codec_steps_for(size_t bytes)
{
    return (struct codec_steps){CODEC_STEPS_BASE + (CODEC_STEPS_PER_BYTE * (int64_t)bytes)};
}

/** Append the untrusted @data to @out as JSON. Fails with PYR_ERR_INVALID if it does not match
 * @layout, and with PYR_ERR_TOO_LARGE if @out is full or @steps are used up. @out then has partial
 * output. */
enum pyr_err codec_decode(const struct layout *layout,
                          struct bytes data,
                          struct codec_steps *steps,
                          struct outbuf *out,
                          struct pyr_error *reterr);

/** Like codec_decode, but send the value to @sink, which must limit the number of events. The
 * format of @layout is Avro or Protobuf. */
enum pyr_err codec_read(const struct layout *layout,
                        struct bytes data,
                        struct codec_steps *steps,
                        struct sink *sink,
                        struct pyr_error *reterr);

/** Append the untrusted @json to @out in the format of @layout. @message names a Protobuf message
 * type; if it is empty, the first one is used. The errors are those of codec_decode. */
enum pyr_err codec_encode(const struct layout *layout,
                          struct bytes message,
                          struct bytes json,
                          struct codec_steps *steps,
                          struct outbuf *out,
                          struct pyr_error *reterr);

/** Skip the position at the start of the untrusted Protobuf @data, which has the layout @from, and
 * append the position of the same message type in @to. Fails with PYR_ERR_INVALID if either layout
 * lacks that type. */
enum pyr_err codec_translate_position(const struct layout *from,
                                      const struct layout *to,
                                      struct bytes *data,
                                      struct outbuf *out,
                                      struct pyr_error *reterr);

/** Return whether the untrusted stored layouts @left and @right give each Protobuf message type the
 * same position. Those of one schema can differ, if it was registered once as text and once as a
 * descriptor. Returns false if one of them cannot be loaded into @region. */
bool codec_positions_match(struct bytes left, struct bytes right, struct region *region);

/** Append @value, the default of an Avro field of @type, to @out. Return false if it is invalid. */
bool avro_encode_default(const struct layout_type *type,
                         const struct json_node *value,
                         struct outbuf *out);

/* -- For codec.c. These may return PYR_OK although @out has failed. -- */

/** Take @count of @steps. Fails with PYR_ERR_TOO_LARGE if they are used up. */
static inline enum pyr_err codec_step(struct codec_steps *steps,
                                      uint64_t count,
                                      struct pyr_error *reterr)
{
    steps->left -= (int64_t)count;
    return steps->left >= 0 ? PYR_OK
                            : err_set(reterr, PYR_ERR_TOO_LARGE,
                                      "the value takes too long to convert with this schema");
}

/** Fail with PYR_ERR_INVALID if there is no space for another level after @depth of them. */
static inline enum pyr_err codec_check_depth(uint32_t depth, struct pyr_error *reterr)
{
    if (depth < CODEC_DEPTH_MAX) {
        return PYR_OK;
    }
    err_fill(reterr, PYR_ERR_INVALID, "the value is nested more than %d levels deep",
             CODEC_DEPTH_MAX);
    return PYR_ERR_INVALID;
}

/** Append @value as a float or double of @kind, which both formats encode alike. */
enum pyr_err codec_encode_real(struct outbuf *out,
                               enum layout_kind kind,
                               const struct json_node *value,
                               struct pyr_error *reterr);

/** Convert @value, a number or a string of digits, to the bits of an integer of @kind. */
enum pyr_err codec_integer(enum layout_kind kind,
                           const struct json_node *value,
                           uint64_t *ret_bits,
                           struct pyr_error *reterr);

/** Decode Avro. */
enum pyr_err avro_decode(const struct layout_type *type,
                         struct bytes data,
                         struct sink *sink,
                         struct pyr_error *reterr);

/** Encode Avro. */
enum pyr_err avro_encode(const struct layout_type *type,
                         const struct json_node *value,
                         struct codec_steps *steps,
                         struct outbuf *out,
                         struct pyr_error *reterr);

/** Decode a Protobuf message of @type, without its position. */
enum pyr_err protobuf_decode(const struct layout_type *type,
                             struct bytes data,
                             struct codec_steps *steps,
                             struct sink *sink,
                             struct pyr_error *reterr);

/** Encode a Protobuf message of @type, without its position. */
enum pyr_err protobuf_encode(const struct layout_type *type,
                             const struct json_node *value,
                             struct codec_steps *steps,
                             struct outbuf *out,
                             struct pyr_error *reterr);
