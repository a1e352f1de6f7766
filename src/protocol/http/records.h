/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handlers of the HTTP API that produce and fetch records.
 */
#pragma once

#include "pyralog.h"

#include "base/json.h"
#include "protocol/http/route.h"

struct decoder;

/** Append the records of the body as one batch, and respond with the receipt. */
enum pyr_err records_produce(struct http_request *request, struct pyr_error *reterr);

/** Respond with one page of a partition's records. */
enum pyr_err records_fetch(struct http_request *request, struct pyr_error *reterr);

/** Stream a topic's records as server-sent events. */
enum pyr_err records_tail(struct http_request *request, struct pyr_error *reterr);

/** Write the @receipt for @count records that were appended to @topic as JSON. */
void records_put_receipt(FILE *out,
                         const char *topic,
                         const struct pyr_receipt *receipt,
                         int64_t count);

/** Write @record of @batch as a JSON object. Return the size of its key, value and headers,
 * or the work of decoding them if that is more. @decoder may be NULL, to write the key and the
 * value as they are. */
size_t records_put_record(struct json *json,
                          struct decoder *decoder,
                          const struct pyr_batch *batch,
                          const struct pyr_record *record);

/** Write @entry of a table as a JSON object, and return its size in the same way. Keys are
 * never decoded, because they are given as bytes to find an entry. @decoder may be NULL. */
size_t records_put_entry(struct json *json,
                         struct decoder *decoder,
                         const struct pyr_kv_entry *entry,
                         uint32_t partition,
                         bool with_value);

/** Write @error as the last server-sent event of a stream. Return false, for `next` to return. */
bool records_end_stream(FILE *out, const struct pyr_error *error);
