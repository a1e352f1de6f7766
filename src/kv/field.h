/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Extracts the indexed field from a value, and encodes it so that byte order matches field order.
 *
 * The key of a secondary index is the encoded field followed by the primary key. The encoding is
 * therefore self-delimiting, with a terminator that sorts before any continuation:
 *
 *     text    UTF-8 bytes, with 00 escaped as 00 ff, followed by 00 01
 *     number  | sign | exponent | decimal digits | 00 |; for a negative number the bytes after
 *             the sign are inverted, so that a larger magnitude sorts first
 *     bytes   unchanged (the length is fixed)
 *
 *     "ab" + key x        61 62 00 01 78
 *     "ab\0" + key x      61 62 00 ff 00 01 78
 *     0.5 + key x         82 80 00 35 00 78        0.5 is 0.5 * 10^0
 *
 * JSON is parsed only as far as needed to find the field, without building a tree. A value in which
 * the field is missing or null is not indexed. A field of another type is indexed as 00 00, which
 * sorts before every text and number, and which ordinary scans skip. All functions are pure.
 *
 * Invariants:
 *   KV-16  For secondary index fields of one type, comparing the encoded bytes gives the same order
 *          as comparing the values. This holds even if other bytes are appended to each encoded
 *          field.
 */
#pragma once

#include "base/bytes.h"
#include "base/err.h"
#include "base/limits.h"
#include "pyralog/table.h"

struct kv_field {
    enum pyr_kv_index_kind kind;
    struct bytes path; /* Dot-separated JSON path, such as "address.city". */
    size_t first;      /* Start of the byte range. */
    size_t bytes;      /* Length of the byte range, 1 to KV_TEXT_BYTES_MAX. */
};

/** Extract @field from @value and encode it into @out, which must hold KV_FIELD_BYTES_MAX bytes.
 * Returns the encoded length, or 0 if @value has no such field. */
size_t kv_field_extract(const struct kv_field *field, struct bytes value, uint8_t *out);

/** Like kv_field_extract, but encode any other field that kv_field_find finds as 00 00. */
size_t kv_field_index_key(const struct kv_field *field, struct bytes value, uint8_t *out);

/**
 * Encode @bound, one end of a range scan over the secondary index on @field, into @out. The
 * encoding is that of kv_field_extract. @bound is plain text, a JSON number or raw bytes, depending
 * on the field's type.
 *
 * With @is_prefix, the result is a prefix of every encoded value that starts with @bound. For a
 * numeric field, returns PYR_ERR_INVALID if @bound is not a number or @is_prefix is set.
 */
enum pyr_err kv_field_encode_bound(const struct kv_field *field,
                                   struct bytes bound,
                                   bool is_prefix,
                                   uint8_t *out,
                                   size_t *ret_bytes,
                                   struct pyr_error *reterr);

/** Return the JSON text of the field at the dot-separated @path in @value; data is NULL if there
 * is none. A name in another ASCII case, and then a top-level member whose name has dots, are
 * further choices. */
struct bytes kv_field_find(struct bytes value, struct bytes path);

/** Unescape the JSON string at the start of @json into @out, which must hold @json.count bytes.
 * Returns the length, which includes any zero bytes, or 0 if there is no such string. */
size_t kv_field_unescape(struct bytes json, uint8_t *out);

/** Return whether @json starts with a number that is no 64-bit integer, and whose digits change if
 * it is converted to a double and printed with as few digits as identify that double. */
bool kv_field_is_rounded(struct bytes json);

/** Call @visit with the dot-separated path of each field of the JSON object @value, except those in
 * arrays or more than 16 levels deep. A path of about 1 KiB or more is passed as "". So is a
 * top-level name that has a NUL, or that is also the path of a nested field. A top-level number
 * that kv_field_is_rounded is followed by a call with "". */
void kv_field_walk(struct bytes value,
                   void (*visit)(void *ctx, const char *path, bool is_nested),
                   void *ctx);
