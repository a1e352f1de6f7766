/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/import/import.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "client/consumer/fetcher.h"
#include "record/compress.h"
#include "record/validate.h"

enum {
    WIRE_ACKS_RESTORE = 3,
    /* Maximum size of a batch that the importer builds, unless it has a single record. */
    IMPORT_BATCH_BYTES = 256 << 10,
    IMPORT_BATCH_OFFSETS_MAX = 1 << 20,
    WINDOW_BATCHES_MAX = 512,
    WINDOW_BYTES = 8 << 20,
};

struct importer {
    struct client *client;
    enum batch_codec codec;
    struct import_totals totals;
    struct import_partition *failed; /* The partition whose append failed; see import_discard. */

    /* The partition of the batch that import_record() is building, or NULL if there is none. That
     * batch follows the queued ones in the buffer. The next fields describe it. */
    struct import_partition *building;
    struct builder builder;
    int64_t base_offset;
    bool has_append_time;

    /* The window. */
    uint32_t count;
    size_t bytes;
    struct client_request requests[WINDOW_BATCHES_MAX];
    struct import_partition *parts[WINDOW_BATCHES_MAX];
    /* The batches that are queued for appending, followed by space to build one more batch and to
     * compress it. */
    uint8_t data[WINDOW_BYTES + 2 * BATCH_BYTES_MAX];
    alignas(COMPRESS_WORKSPACE_ALIGNMENT) uint8_t workspace[];
};

struct importer *import_create(struct client *client, enum batch_codec codec)
{
    struct importer *importer = calloc(1, sizeof *importer + compress_copy_workspace_bytes(codec));
    ASSERT(importer);

    importer->client = client;
    importer->codec = codec;
    return importer;
}

void import_destroy(struct importer *importer)
{
    free(importer);
}

struct import_totals import_totals_of(const struct importer *importer)
{
    return importer->totals;
}

/* -- The window -- */

/* Add the batch with @header, which is now in the log of @part, to the totals, unless it was
 * counted before. An append that seemed to fail may have succeeded, and is then counted when the
 * caller supplies the batch again. */
static void count_batch(struct importer *importer,
                        struct import_partition *part,
                        const struct batch_header *header)
{
    if (header->base_offset >= part->counted_end) {
        part->counted_end = batch_offset_end(header);
        importer->totals.records += (uint64_t)header->record_count;
        importer->totals.bytes += header->bytes;
        importer->totals.deadline_ns = client_deadline_ns(importer->client, 0);
    }
}

static enum pyr_err window_send(struct importer *importer, struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    ASSERT(!importer->building);

    client_call_sync_all(importer->client, importer->requests, importer->count);
    for (uint32_t index = 0; index < importer->count; index++) {
        struct client_request *request = &importer->requests[index];
        struct import_partition *part = importer->parts[index];
        const struct batch_header header = batch_header_of(request->message.payload);
        if (request->call.error.code == PYR_OK) {
            count_batch(importer, part, &header);
        } else if (err == PYR_OK) {
            importer->failed = part;
            *reterr = request->call.error;
            err = reterr->code;
        }
        client_call_release(importer->client, &request->call);
        part->stream = (struct client_stream){0};
    }
    importer->count = 0;
    importer->bytes = 0;
    return err;
}

/* Return the free space in the importer's buffer, in which the next batch is built. */
static struct bytes_mut window_space(struct importer *importer)
{
    ASSERT(!importer->building);
    ASSERT(importer->bytes < WINDOW_BYTES);

    return (struct bytes_mut){importer->data + importer->bytes, BATCH_BYTES_MAX};
}

/* Queue the batch of @bytes that was built in window_space() for appending to @part. Send all
 * queued batches if the buffer is full. */
static enum pyr_err window_add(struct importer *importer,
                               struct import_partition *part,
                               size_t bytes,
                               struct pyr_error *reterr)
{
    const struct bytes batch = {window_space(importer).data, bytes};
    const struct batch_header header = batch_header_of(batch);
    ASSERT(header.base_offset >= part->found);
    ASSERT(importer->count < WINDOW_BATCHES_MAX);

    importer->parts[importer->count] = part;
    importer->requests[importer->count++] = (struct client_request){
        .call = {.target = CLIENT_LEADER,
                 .partition = part->log,
                 .stream = &part->stream,
                 .is_idempotent = true},
        .message = {.kind = WIRE_PRODUCE,
                    .payload = batch,
                    .as.produce = {.log = client_partition_log(importer->client, part->log),
                                   .acks = WIRE_ACKS_RESTORE,
                                   .timeout_ms = client_request_timeout_ms(importer->client),
                                   .token = -1,
                                   .expected_end = header.base_offset}}}; /* IMP-1 */
    importer->bytes += bytes;
    bool is_full = importer->count == WINDOW_BATCHES_MAX || importer->bytes >= WINDOW_BYTES;
    return is_full ? window_send(importer, reterr) : PYR_OK;
}

/* -- Records -- */

/* Finish the batch that import_record() is building, if any, and queue it for appending. */
static enum pyr_err seal_batch(struct importer *importer, struct pyr_error *reterr)
{
    struct import_partition *part = importer->building;
    enum batch_codec codec = importer->codec;
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    size_t bytes = 0;
    if (!part) {
        return PYR_OK;
    }
    importer->building = nullptr;
    identity.base_offset = importer->base_offset;
    struct bytes_mut batch = builder_seal(&importer->builder, &identity);
    if (importer->has_append_time) {
        batch_set_append_time(batch, importer->builder.base_timestamp);
    }
    if (codec != BATCH_CODEC_NONE) {
        const struct bytes_mut workspace = {importer->workspace,
                                            compress_copy_workspace_bytes(codec)};
        const struct bytes_mut out = {batch.data + batch.count, batch.count};
        bytes = compress_copy_batch(codec, (struct bytes){batch.data, batch.count}, workspace, out);
        memcpy(batch.data, out.data, bytes);
    }
    return window_add(importer, part, bytes > 0 ? bytes : batch.count, reterr);
}

static bool fits_batch(const struct importer *importer, const struct import_record *item)
{
    return item->offset - importer->base_offset < IMPORT_BATCH_OFFSETS_MAX &&
           item->has_append_time == importer->has_append_time &&
           (!item->has_append_time || item->record.timestamp == importer->builder.base_timestamp) &&
           importer->builder.used + builder_record_bytes_max(&item->record) <= IMPORT_BATCH_BYTES;
}

enum pyr_err import_record(struct importer *importer,
                           struct import_partition *part,
                           const struct import_record *record,
                           bool *ret_is_too_large,
                           struct pyr_error *reterr)
{
    ASSERT(record->offset >= part->end);

    if (record->offset - part->end >= IMPORT_BATCH_OFFSETS_MAX) {
        TRY(import_skip_to(importer, part, record->offset, reterr));
    }
    if (importer->building != part || !fits_batch(importer, record)) {
        TRY(seal_batch(importer, reterr));
        builder_init(&importer->builder, window_space(importer));
        importer->building = part;
        /* Start at the partition's end, so that the batch also covers any offsets skipped before
         * the record. */
        importer->base_offset = part->end;
        importer->has_append_time = record->has_append_time;
    }
    int32_t delta = (int32_t)(record->offset - importer->base_offset);
    *ret_is_too_large =
        builder_add_at(&importer->builder, &record->record, delta, nullptr) != PYR_OK;
    if (*ret_is_too_large) {
        /* The record was too large even for a new batch, so drop that empty batch. */
        ASSERT(importer->base_offset == part->end);
        importer->building = nullptr;
    } else {
        part->end = record->offset + 1;
    }
    return PYR_OK;
}

enum pyr_err import_flush(struct importer *importer, struct pyr_error *reterr)
{
    TRY(seal_batch(importer, reterr));
    return window_send(importer, reterr);
}

/* -- Batches -- */

static enum pyr_err fail_foreign(int64_t end, struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_FOREIGN,
                   "the log has records below offset %" PRId64
                   " that this restore did not write; delete the topic, or restore only the others "
                   "with --topic",
                   end);
}

enum pyr_err import_compare_batch(struct client *client,
                                  struct client_partition *log,
                                  struct bytes batch,
                                  struct pyr_error *reterr)
{
    const struct batch_header own = batch_header_of(batch);
    struct wire_message message = {.kind = WIRE_FETCH,
                                   .as.fetch = {.offset = batch_offset_last(&own),
                                                .bytes_max = 1,
                                                .level = WIRE_LEVEL_LEADER,
                                                .cleaned_to = INT64_MAX}};
    struct batch_header found;
    struct client_call call;

    enum pyr_err err =
        client_run(client, &(struct client_route){.partition = log}, &message, &call, reterr);
    struct bytes data = call.response.payload;
    bool is_same = err == PYR_OK && batch_header_read(data, &found, nullptr) == PYR_OK &&
                   found.base_offset == own.base_offset &&
                   found.base_timestamp == own.base_timestamp &&
                   bytes_equal(batch_records(data, &found), batch_records(batch, &own));
    if (err == PYR_OK && !is_same) {
        err = fail_foreign(batch_offset_end(&own), reterr);
    }
    client_call_release(client, &call);
    return err;
}

void import_strip_producer(struct bytes_mut batch)
{
    struct batch_header header = batch_header_of((struct bytes){batch.data, batch.count});

    header.producer_id = BATCH_PRODUCER_NONE;
    header.producer_epoch = -1;
    header.base_sequence = -1;
    header.attributes &= BATCH_ATTRIBUTE_CODEC_MASK | BATCH_ATTRIBUTE_APPEND_TIME;
    batch_seal(batch, &header);
}

/* Queue @batch, which starts at part->end, for appending. Skip it if the partition already has it
 * from an earlier attempt. */
static enum pyr_err add_next_batch(struct importer *importer,
                                   struct import_partition *part,
                                   struct bytes batch,
                                   struct pyr_error *reterr)
{
    const struct batch_header header = batch_header_of(batch);
    ASSERT(header.base_offset == part->end);

    part->end = batch_offset_end(&header);
    if (part->end <= part->found) {
        count_batch(importer, part, &header);
        if (part->end < part->found) {
            return PYR_OK;
        }
        /* A batch below the log start offset cannot be compared, and passes. */
        enum pyr_err err = import_compare_batch(importer->client, part->log, batch, reterr);
        return err == PYR_ERR_OUT_OF_RANGE ? PYR_OK : err;
    }
    if (header.base_offset < part->found) {
        return fail_foreign(part->found, reterr);
    }
    TRY(seal_batch(importer, reterr));
    const struct bytes_mut copy = {window_space(importer).data, header.bytes};
    memcpy(copy.data, batch.data, copy.count);
    import_strip_producer(copy);
    return window_add(importer, part, copy.count, reterr);
}

enum pyr_err import_skip_to(struct importer *importer,
                            struct import_partition *part,
                            int64_t offset,
                            struct pyr_error *reterr)
{
    while (part->end < offset) {
        uint8_t gap[BATCH_HEADER_BYTES];
        (void)batch_build_gap((struct bytes_mut){gap, sizeof gap}, part->end, offset);
        TRY(add_next_batch(importer, part, (struct bytes){gap, sizeof gap}, reterr));
    }
    return PYR_OK;
}

enum pyr_err import_batch(struct importer *importer,
                          struct import_partition *part,
                          struct bytes batch,
                          struct pyr_error *reterr)
{
    TRY(import_skip_to(importer, part, batch_header_of(batch).base_offset, reterr));
    return add_next_batch(importer, part, batch, reterr);
}

/* -- Starting and finishing -- */

void import_continue(struct import_partition *part, int64_t log_end)
{
    part->end = log_end;
    part->found = log_end;
    part->counted_end = log_end;
}

struct import_partition *import_discard(struct importer *importer)
{
    struct import_partition *failed = importer->failed;

    importer->failed = nullptr;
    importer->building = nullptr;
    importer->count = 0;
    importer->bytes = 0;
    return failed;
}

enum pyr_err import_rewind(struct importer *importer,
                           struct import_partition *part,
                           int64_t offset,
                           struct pyr_error *reterr)
{
    ASSERT(offset <= part->end);

    (void)import_discard(importer);
    part->end = offset;
    return client_find_offset(importer->client, part->log, CLIENT_POSITION_END, 0, &part->found,
                              reterr);
}

enum pyr_err import_begin(struct importer *importer,
                          struct import_partition *part,
                          struct pyr_error *reterr)
{
    TRY(import_rewind(importer, part, 0, reterr));
    part->counted_end = part->found;
    return PYR_OK;
}

enum pyr_err import_check_end(const struct import_partition *part, struct pyr_error *reterr)
{
    return part->found > part->end ? fail_foreign(part->found, reterr) : PYR_OK;
}
