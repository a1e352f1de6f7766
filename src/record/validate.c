/* SPDX-License-Identifier: Apache-2.0 */
#include "record/validate.h"

#include <inttypes.h>

#include "base/limits.h"
#include "record/compress.h"

/* When estimating the work of decompressing gzip or zstd, count each input byte this many times.
 * These codecs build Huffman tables for each block, so input that consists of tiny blocks takes a
 * long time even though it produces little output. */
enum { HUFFMAN_INPUT_COST = 16 };

/* Half of the offsets that a segment can hold. */
enum { GAP_OFFSETS_MAX = 1 << 30 };

static size_t workspace_bytes(enum batch_codec codec)
{
    return (size_t)align_up(compress_decode_workspace_bytes(codec), COMPRESS_WORKSPACE_ALIGNMENT);
}

/* The checksum has matched, so malformed contents are the producer's fault and a retry is
 * useless. */
static enum pyr_err blame_producer(enum pyr_err err, struct pyr_error *reterr)
{
    if (err != PYR_OK) {
        err_wrap(reterr, "invalid batch");
    }
    return err == PYR_ERR_CORRUPT ? err_recode(reterr, PYR_ERR_INVALID) : err;
}

static enum pyr_err read_header(struct bytes batch,
                                struct batch_header *header,
                                struct pyr_error *reterr)
{
    enum pyr_err err = batch_header_read(batch, header, reterr);
    if (err != PYR_OK) {
        return err == PYR_ERR_OUT_OF_RANGE ? err_recode(reterr, PYR_ERR_CORRUPT) : err;
    }
    if (header->bytes != batch.count) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "%zu extra bytes after the batch: send one batch per request",
                       batch.count - header->bytes);
    }
    return batch_verify(batch, header, reterr);
}

static enum pyr_err check_produced(const struct batch_header *header, struct pyr_error *reterr)
{
    TRY(batch_check_produced(header, reterr));
    if (batch_is_transactional(header) && header->producer_id < 0) {
        return err_set(reterr, PYR_ERR_INVALID, "a transactional batch must have a producer ID");
    }
    if (batch_has_append_time(header)) {
        return err_set(reterr, PYR_ERR_INVALID, "a producer must not set the LogAppendTime flag");
    }
    return PYR_OK;
}

static enum pyr_err check_restored(const struct batch_header *header,
                                   int64_t offset,
                                   struct pyr_error *reterr)
{
    if ((header->attributes & ~(BATCH_ATTRIBUTE_CODEC_MASK | BATCH_ATTRIBUTE_APPEND_TIME)) != 0 ||
        header->producer_id != BATCH_PRODUCER_NONE) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a restored batch must have no producer ID, and no flag but LogAppendTime");
    }
    if (header->record_count == 0 && batch_codec(header) != BATCH_CODEC_NONE) {
        return err_set(reterr, PYR_ERR_INVALID, "an empty batch must not be compressed");
    }
    if (offset < 0 || offset >= RESTORED_OFFSET_MAX - header->last_offset_delta) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a restored batch needs an expected end offset from 0 to 2^53, got %" PRId64,
                       offset);
    }
    return PYR_OK;
}

/* Complete @validation, which has the valid header of @batch, and store it in @ret_validation. */
static enum pyr_err plan_validation(struct bytes batch,
                                    struct batch_validation validation,
                                    struct batch_validation *ret_validation,
                                    struct pyr_error *reterr)
{
    validation.records = batch_records(batch, &validation.header);
    enum batch_codec codec = batch_codec(&validation.header);
    if (codec != BATCH_CODEC_NONE) {
        size_t decoded_bytes = 0;
        TRY(blame_producer(
            compress_decoded_bytes_max(codec, validation.records, &decoded_bytes, reterr), reterr));
        bool is_huffman = codec == BATCH_CODEC_GZIP || codec == BATCH_CODEC_ZSTD;
        validation.scratch_bytes = workspace_bytes(codec) + decoded_bytes;
        validation.cost =
            decoded_bytes + (validation.records.count * (is_huffman ? HUFFMAN_INPUT_COST : 1));
    }
    *ret_validation = validation;
    return PYR_OK;
}

enum pyr_err batch_validate_header(struct bytes batch,
                                   struct batch_validation *ret_validation,
                                   struct pyr_error *reterr)
{
    struct batch_validation validation = {.is_restored = false};
    TRY(read_header(batch, &validation.header, reterr));
    TRY(check_produced(&validation.header, reterr));
    return plan_validation(batch, validation, ret_validation, reterr);
}

enum pyr_err batch_validate_restored(struct bytes batch,
                                     int64_t offset,
                                     struct batch_validation *ret_validation,
                                     struct pyr_error *reterr)
{
    struct batch_validation validation = {.is_restored = true};
    TRY(read_header(batch, &validation.header, reterr));
    TRY(check_restored(&validation.header, offset, reterr));
    return plan_validation(batch, validation, ret_validation, reterr);
}

enum pyr_err batch_validate_stored(struct bytes batch,
                                   struct batch_validation *ret_validation,
                                   struct pyr_error *reterr)
{
    struct batch_validation validation = {.is_restored = false};
    TRY(read_header(batch, &validation.header, reterr));
    return plan_validation(batch, validation, ret_validation, reterr);
}

int64_t batch_build_gap(struct bytes_mut batch, int64_t offset, int64_t offset_end)
{
    ASSERT(batch.count == BATCH_HEADER_BYTES);
    ASSERT(offset < offset_end);

    int64_t count = MIN(offset_end - offset, GAP_OFFSETS_MAX);
    batch_seal(batch, &(struct batch_header){.base_offset = offset,
                                             .epoch = -1,
                                             .last_offset_delta = (int32_t)(count - 1),
                                             .base_timestamp = -1,
                                             .max_timestamp = -1,
                                             .producer_id = BATCH_PRODUCER_NONE,
                                             .producer_epoch = -1,
                                             .base_sequence = -1});
    return offset + count;
}

/* Like records_check_produced, but allow gaps. The iterator checks that offsets increase. */
static enum pyr_err check_restored_records(struct batch_validation *validation,
                                           struct bytes records,
                                           struct pyr_error *reterr)
{
    struct record_iter walk;
    struct record_view view;
    int64_t max_timestamp = -1;

    record_iter_init(&walk, &validation->header, records);
    while (record_iter_next(&walk, &view)) {
        if (validation->is_compacted && record_is_null(view.key)) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "record %" PRId32 " has no key, but a compacted topic requires one",
                           view.offset_delta);
        }
        max_timestamp = MAX(view.timestamp, max_timestamp);
    }
    validation->header.max_timestamp = max_timestamp;
    return record_iter_end(&walk, reterr);
}

/* Check the timestamps of the valid, uncompressed @records. A record without a timestamp is
 * accepted. */
static enum pyr_err check_timestamps(const struct batch_validation *validation,
                                     struct bytes records,
                                     struct pyr_error *reterr)
{
    struct record_iter walk;
    struct record_view view;

    record_iter_init(&walk, &validation->header, records);
    while (record_iter_next(&walk, &view)) {
        bool is_early = view.timestamp < validation->earliest_ms;
        if (view.timestamp != -1 && (is_early || view.timestamp > validation->latest_ms)) {
            return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                           "record %" PRId32 " has timestamp %" PRId64 ", but the topic's "
                           "message.timestamp.%s.max.ms forbids timestamps %s %" PRId64,
                           view.offset_delta, view.timestamp, is_early ? "before" : "after",
                           is_early ? "before" : "after",
                           is_early ? validation->earliest_ms : validation->latest_ms);
        }
    }
    return PYR_OK;
}

/* Check the keys of the valid, uncompressed @records. A reader looks for a key in only one
 * partition, so it would never find a key that a producer had sent to another. */
static enum pyr_err check_table_keys(struct batch_validation *validation,
                                     struct bytes records,
                                     struct pyr_error *reterr)
{
    const struct table_partition *table = &validation->table;
    struct record_iter walk;
    struct record_view view;

    record_iter_init(&walk, &validation->header, records);
    while (record_iter_next(&walk, &view)) {
        int64_t ttl_ms = 0;
        validation->has_ttl |= record_ttl_ms(&view, &ttl_ms);
        if (view.key.count > KV_KEY_BYTES_MAX) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "record %" PRId32 " has a key of %zu bytes, but a table allows %zu",
                           view.offset_delta, view.key.count, KV_KEY_BYTES_MAX);
        }
        int32_t number = partitioner_table_partition(table->partitioner, view.key, table->count);
        if (number != table->number) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "the key of record %" PRId32 " belongs to partition %" PRId32
                           " of the table, not to %" PRId32
                           "; the producer's partitioner must match the table's (%s)",
                           view.offset_delta, number, table->number,
                           partitioner_name(table->partitioner));
        }
    }
    return PYR_OK;
}

static void visit_records(const struct batch_validation *validation, struct bytes records)
{
    struct record_iter walk;
    struct record_view view;

    record_iter_init(&walk, &validation->header, records);
    while (record_iter_next(&walk, &view) && validation->visit(validation->ctx, &view)) {
    }
}

/* Check the sizes of the valid @records, which were compressed. */
static enum pyr_err check_decompressed_sizes(const struct batch_validation *validation,
                                             struct bytes records,
                                             struct pyr_error *reterr)
{
    struct record_iter walk;
    struct record_view view;

    record_iter_init(&walk, &validation->header, records);
    while (record_iter_next(&walk, &view)) {
        if (view.encoded.count > validation->decompressed_bytes_max) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "record %" PRId32 " has %zu bytes when decompressed, but the topic's "
                           "max.decompressed.message.bytes is %" PRIu32,
                           view.offset_delta, view.encoded.count,
                           validation->decompressed_bytes_max);
        }
    }
    return PYR_OK;
}

/* Explain the first of the valid @records that has no allowed schema. */
static enum pyr_err refuse_schema(const struct batch_validation *validation,
                                  struct bytes records,
                                  struct pyr_error *reterr)
{
    const struct schema_rule *rule = &validation->schemas;
    struct record_iter walk;
    struct record_view view = {0};

    record_iter_init(&walk, &validation->header, records);
    while (record_iter_next(&walk, &view) && schema_rule_allows(rule, &view, true) &&
           schema_rule_allows(rule, &view, false)) {
    }
    bool is_key = !schema_rule_allows(rule, &view, true);
    return err_set(reterr, PYR_ERR_INVALID, "record %" PRId32 ": %s", view.offset_delta,
                   record_fault_text(is_key ? RECORD_FAULT_KEY_SCHEMA : RECORD_FAULT_VALUE_SCHEMA));
}

static enum pyr_err check_produced_records(struct batch_validation *validation,
                                           struct bytes records,
                                           struct pyr_error *reterr)
{
    struct batch_header *header = &validation->header;
    bool is_allowed = true;

    if (!validation->schemas.keys && !validation->schemas.values) {
        return records_check_produced(header, records, validation->is_compacted, reterr);
    }
    TRY(records_check_schemas(header, records, validation->is_compacted, &validation->schemas,
                              &is_allowed, reterr));
    validation->has_unknown_schema = !is_allowed;
    return !is_allowed && validation->refuses_unknown_schemas
               ? refuse_schema(validation, records, reterr)
               : PYR_OK;
}

static enum pyr_err check_records(struct batch_validation *validation,
                                  struct bytes records,
                                  struct pyr_error *reterr)
{
    if (validation->is_restored) {
        TRY(blame_producer(check_restored_records(validation, records, reterr), reterr));
    } else {
        TRY(blame_producer(check_produced_records(validation, records, reterr), reterr));
    }
    if (validation->table.count > 0) {
        TRY(blame_producer(check_table_keys(validation, records, reterr), reterr));
    }
    if (validation->decompressed_bytes_max > 0 &&
        records.count > validation->decompressed_bytes_max &&
        batch_codec(&validation->header) != BATCH_CODEC_NONE) {
        TRY(check_decompressed_sizes(validation, records, reterr));
    }
    if (validation->visit) {
        visit_records(validation, records);
    }
    if (validation->has_time_limits) {
        return check_timestamps(validation, records, reterr);
    }
    return PYR_OK;
}

const char *record_fault_text(enum record_fault fault)
{
    static const char *const texts[] = {
        [RECORD_FAULT_NONE] = "",
        [RECORD_FAULT_NO_KEY] = "the record has no key, but a compacted topic requires one",
        [RECORD_FAULT_TABLE_KEY] = "the key is too long for a table, or the producer's partitioner "
                                   "does not match the table's",
        [RECORD_FAULT_TIMESTAMP] =
            "the timestamp is outside the topic's message.timestamp.before.max.ms or "
            "message.timestamp.after.max.ms",
        [RECORD_FAULT_KEY_SCHEMA] = "the key names no registered schema of the topic's -key "
                                    "subject, which confluent.key.schema.validation requires",
        [RECORD_FAULT_VALUE_SCHEMA] = "the value names no registered schema of the topic's -value "
                                      "subject, which confluent.value.schema.validation requires"};
    return texts[fault];
}

static enum record_fault fault_of(const struct batch_validation *validation,
                                  const struct record_view *view)
{
    const struct table_partition *table = &validation->table;

    if (validation->is_compacted && record_is_null(view->key)) {
        return RECORD_FAULT_NO_KEY;
    }
    if (table->count > 0 && (view->key.count > KV_KEY_BYTES_MAX ||
                             partitioner_table_partition(table->partitioner, view->key,
                                                         table->count) != table->number)) {
        return RECORD_FAULT_TABLE_KEY;
    }
    if (validation->refuses_unknown_schemas &&
        !schema_rule_allows(&validation->schemas, view, true)) {
        return RECORD_FAULT_KEY_SCHEMA;
    }
    if (validation->refuses_unknown_schemas &&
        !schema_rule_allows(&validation->schemas, view, false)) {
        return RECORD_FAULT_VALUE_SCHEMA;
    }
    bool is_outside =
        view->timestamp < validation->earliest_ms || view->timestamp > validation->latest_ms;
    return validation->has_time_limits && view->timestamp != -1 && is_outside
               ? RECORD_FAULT_TIMESTAMP
               : RECORD_FAULT_NONE;
}

/* This is a second pass, so that valid batches do not pay for it. */
static void reject_records(const struct batch_validation *validation, struct bytes records)
{
    struct record_iter walk;
    struct record_view view;

    record_iter_init(&walk, &validation->header, records);
    for (uint32_t index = 0; record_iter_next(&walk, &view); index++) {
        enum record_fault fault = fault_of(validation, &view);
        if (fault != RECORD_FAULT_NONE && !validation->reject(validation->ctx, index, fault)) {
            return;
        }
    }
}

enum pyr_err batch_validate_records(struct batch_validation *validation,
                                    uint8_t *scratch,
                                    struct pyr_error *reterr)
{
    enum batch_codec codec = batch_codec(&validation->header);
    struct bytes records = validation->records;
    if (codec != BATCH_CODEC_NONE) {
        struct bytes_mut workspace = {.count = workspace_bytes(codec)};
        workspace.data = scratch;
        struct bytes_mut out = {scratch + workspace.count,
                                validation->scratch_bytes - workspace.count};
        records.data = out.data;
        TRY(blame_producer(
            compress_decode(codec, validation->records, workspace, out, &records.count, reterr),
            reterr));
    }
    /* Compaction may rewrite the batch uncompressed, so that size must fit the batch limit too. */
    size_t bytes = BATCH_HEADER_BYTES + records.count;
    if (validation->is_compacted && bytes > BATCH_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "the batch has %zu bytes when decompressed, but a compacted topic allows "
                       "at most %zu; send smaller batches",
                       bytes, (size_t)BATCH_BYTES_MAX);
    }
    enum pyr_err err = check_records(validation, records, reterr);
    if (err != PYR_OK && validation->reject) {
        reject_records(validation, records);
    }
    return err;
}
