/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/http/records.h"

#include <stdlib.h>

#include "admin/format.h"
#include "base/json.h"
#include "client/api.h"
#include "client/consumer/internal.h"
#include "io/io.h"
#include "protocol/http/body.h"
#include "protocol/http/record_filter.h"
#include "protocol/http/schemas.h"

enum {
    RECORDS_MAX = 1000, /* In one request or response. */
    HEADERS_MAX = 4000, /* In one request. */
    PAGE_BYTES = MIB,   /* A page ends after the record that exceeds this. */
    PAGE_GAPS_MAX = 8,  /* A page ends after this many gaps. */
    SEARCH_MS = 2000,   /* A page ends after this time. */
    POLL_MS = 50,       /* How often a waiting fetch checks its connection, and asks for memory. */
    TAIL_POLL_MS = 500,
    TAIL_PARTITIONS_MAX = 128, /* Each partition occupies one of the client's calls. */
    TAIL_FETCH_BYTES = 32 * KIB,
};

/* Open the topic of @request with new metadata. Requests share a client, whose cache may describe a
 * deleted topic of the same name for as long as another request has that topic open. */
static enum pyr_err topic_open(struct http_request *request,
                               struct client_topic **ret_topic,
                               struct pyr_error *reterr)
{
    const char *name = request->args[0];
    struct client_call call;
    enum pyr_err err =
        client_topic_open_fresh(request->client->client, name, &call, ret_topic, reterr);
    client_call_release(request->client->client, &call);
    return err;
}

/* -- Producing -- */

struct upload {
    struct decoder *decoder; /* NULL if the request names no schema. */
    struct pyr_record *records;
    struct pyr_header *headers;
    size_t record_count;
    size_t header_count;
};

/* Allocate the arrays of @upload for the record @first and those after it. */
static bool upload_reserve(struct upload *upload, const cJSON *first)
{
    size_t record_count = 0;
    size_t header_count = 0;
    for (const cJSON *record = first; record; record = record->next) {
        record_count++;
        header_count +=
            (size_t)cJSON_GetArraySize(cJSON_GetObjectItemCaseSensitive(record, "headers"));
    }
    /* calloc may return NULL for no elements. */
    upload->records = calloc(record_count + 1, sizeof *upload->records);
    upload->headers = calloc(header_count + 1, sizeof *upload->headers);
    return upload->records && upload->headers;
}

static void upload_add(struct upload *upload, cJSON *object, struct pyr_error *error)
{
    cJSON *headers = body_take(object, "headers", cJSON_Array, error);
    size_t header_count = (size_t)cJSON_GetArraySize(headers);
    if (upload->record_count == RECORDS_MAX || upload->header_count + header_count > HEADERS_MAX) {
        err_fill(error, PYR_ERR_TOO_LARGE, "a request may have %d records and %d headers",
                 RECORDS_MAX, HEADERS_MAX);
        return;
    }
    struct bytes key = body_take_bytes(object, "key", error);
    struct bytes value = body_take_bytes(object, "value", error);
    int64_t timestamp_ms = body_take_int(object, "timestamp_ms", BODY_NATURAL, error);
    if (upload->decoder && error->code == PYR_OK &&
        (decoder_encode(upload->decoder, FIELD_KEY, &key, error) != PYR_OK ||
         decoder_encode(upload->decoder, FIELD_VALUE, &value, error) != PYR_OK)) {
        err_wrap(error, "record %zu", upload->record_count + 1);
    }
    upload->records[upload->record_count++] =
        (struct pyr_record){.timestamp_ms = MAX(timestamp_ms, 0),
                            .key = key.data,
                            .key_bytes = key.count,
                            .value = value.data,
                            .value_bytes = value.count,
                            .headers = upload->headers + upload->header_count,
                            .header_count = header_count};
    for (cJSON *header = headers ? headers->child : nullptr; header; header = header->next) {
        key = bytes_of_text(body_take_text(header, "key", error));
        value = body_take_bytes(header, "value", error);
        upload->headers[upload->header_count++] =
            (struct pyr_header){(const char *)key.data, key.count, value.data, value.count};
        IGNORE_ERROR(body_finish(header, error), "the caller checks the error");
    }
    IGNORE_ERROR(body_finish(object, error), "the caller checks the error");
}

void records_put_receipt(FILE *out,
                         const char *topic,
                         const struct pyr_receipt *receipt,
                         int64_t count)
{
    struct json json = json_start(out);
    json_put_text(&json, "topic", topic);
    json_put_uint(&json, "partition", receipt->partition);
    json_put_int(&json, "records", count);
    if (count > 0 && receipt->offset < 0) {
        json_put_bool(&json, "acknowledged", false);
        json_finish(&json);
        return;
    }
    json_put_int(&json, "offset", receipt->offset);
    json_put_int(&json, "offset_end", receipt->offset_end);
    json_put_text(&json, "epoch", format_epoch(receipt->epoch).text);
    json_put_uint(&json, "replicas_in_memory", receipt->replicas_in_memory);
    json_put_uint(&json, "replicas_durable", receipt->replicas_durable);
    json_finish(&json);
}

static enum pyr_err append_records(struct http_request *request,
                                   int32_t partition,
                                   const struct pyr_append *append,
                                   struct client_topic **ret_topic,
                                   struct pyr_error *reterr)
{
    struct pyr_producer *producer = nullptr;
    struct pyr_receipt receipt = {.offset = 0};
    struct pyr_producer_options options = {0};
    /* A producer ID for each request would displace those of real producers from the partition. */
    options.disables_idempotence = true;
    TRY(body_finish(request->state, reterr));
    TRY(topic_open(request, ret_topic, reterr));
    TRY(pyr_producer_open(request->client, request->args[0], &options, &producer, reterr));
    enum pyr_err err = pyr_producer_append_batch(producer, partition, append, &receipt, reterr);
    IGNORE_ERROR(pyr_producer_close(producer, nullptr), "no record is pending");
    records_put_receipt(request->out, request->args[0], &receipt,
                        receipt.offset_end - receipt.offset);
    return err;
}

enum pyr_err records_produce(struct http_request *request, struct pyr_error *reterr)
{
    cJSON *body = request->state;
    struct upload upload = {.decoder = nullptr};
    struct pyr_append append = {.records = nullptr};
    int32_t partition =
        (int32_t)body_take_int(body, "partition", (struct parse_range){0, INT32_MAX}, reterr);
    int64_t expected_end = body_take_int(body, "expected_end", BODY_NATURAL, reterr);
    append.has_expected_end = expected_end >= 0;
    append.expected_end = MAX(expected_end, 0);
    const cJSON *records = body_take(body, "records", cJSON_Array, reterr);
    cJSON *first = records ? records->child : body;
    upload.decoder = http_take_schemas(request, body, true, reterr);
    if (upload_reserve(&upload, first)) {
        for (cJSON *record = first; record; record = record->next) {
            upload_add(&upload, record, reterr);
        }
    } else {
        err_fill(reterr, PYR_ERR_NO_MEMORY, "out of memory for the records of a produce request");
    }
    append.records = upload.records;
    append.record_count = upload.record_count;
    struct client_topic *topic = nullptr;
    enum pyr_err err = append_records(request, partition, &append, &topic, reterr);
    client_topic_close(request->client->client, topic);
    free(upload.headers);
    free(upload.records);
    return err;
}

/* -- Fetching -- */

/* Write a key or a value, and return its size or, if that is more, the work of decoding it. */
static size_t put_field(struct json *json,
                        struct decoder *decoder,
                        enum field_kind kind,
                        struct bytes field,
                        struct bytes header)
{
    static const char *const names[FIELD_KIND_COUNT][3] = {
        {"key", "key_schema_id", "key_error"},
        {"value", "value_schema_id", "value_error"}};

    if (!decoder || !decoder_may_apply(field, header)) {
        json_put_portable(json, names[kind][0], field);
        return field.count;
    }
    uint64_t work_before = decoder->work;
    const struct decoded *decoded = decoder_decode(decoder, kind, field, header);
    json_put_portable(json, names[kind][0], decoded->data);
    if (decoded->is_decoded) {
        json_put_int(json, names[kind][1], decoded->id);
    } else if (decoded->error.code != PYR_OK) {
        json_put_text(json, names[kind][2], decoded->error.message);
    }
    return MAX(decoded->data.count, decoder->work - work_before);
}

size_t records_put_entry(struct json *json,
                         struct decoder *decoder,
                         const struct pyr_kv_entry *entry,
                         uint32_t partition,
                         bool with_value)
{
    size_t bytes = entry->key_bytes;

    json_begin_object(json, nullptr);
    json_put_portable(json, "key", (struct bytes){entry->key, entry->key_bytes});
    if (with_value) {
        bytes += put_field(json, decoder, FIELD_VALUE,
                           (struct bytes){entry->value, entry->value_bytes}, (struct bytes){0});
    }
    json_put_uint(json, "partition", partition);
    json_put_int(json, "version", entry->version);
    json_end(json);
    return bytes;
}

size_t records_put_record(struct json *json,
                          struct decoder *decoder,
                          const struct pyr_batch *batch,
                          const struct pyr_record *record)
{
    size_t bytes = 0;
    uint32_t depth = json->depth;
    json_begin_object(json, nullptr);
    json_put_text(json, "topic", batch->topic);
    json_put_uint(json, "partition", batch->partition);
    json_put_int(json, "offset", record->offset);
    json_put_int(json, "timestamp_ms", record->timestamp_ms);
    bytes += put_field(json, decoder, FIELD_KEY, (struct bytes){record->key, record->key_bytes},
                       decoder_header(record, FIELD_KEY));
    bytes +=
        put_field(json, decoder, FIELD_VALUE, (struct bytes){record->value, record->value_bytes},
                  decoder_header(record, FIELD_VALUE));
    for (size_t index = 0; index < record->header_count; index++) {
        const struct pyr_header *header = &record->headers[index];
        if (index == 0) {
            json_begin_array(json, "headers");
        }
        json_begin_object(json, nullptr);
        json_put_bytes(json, "key",
                       (struct bytes){(const uint8_t *)header->key, header->key_bytes});
        json_put_portable(json, "value", (struct bytes){header->value, header->value_bytes});
        json_end(json);
        bytes += sizeof *header + header->key_bytes + header->value_bytes;
    }
    json_end_to(json, depth);
    return bytes;
}

static void consumer_release(void *state)
{
    IGNORE_ERROR(pyr_consumer_close(state, nullptr), "it has nothing to commit");
}

/* Assign partition @number of @topic at the position that the query gives, or else at @offset. */
static enum pyr_err consumer_seek(struct http_request *request,
                                  struct client_topic *topic,
                                  int32_t number,
                                  int64_t offset,
                                  struct pyr_error *reterr)
{
    struct client *client = request->client->client;
    struct client_partition *partition = client_topic_partition(client, topic, (uint32_t)number);
    const struct pyr_consumer *consumer = request->state;
    bool reads_uncommitted = consumer->options.reads_uncommitted;
    int64_t time_ms = -1;
    TRY(http_query_int(request, "time", 0, INT64_MAX, &time_ms, reterr));
    TRY(http_query_int(request, "offset", -INT64_MAX, INT64_MAX, &offset, reterr));
    if (time_ms >= 0) {
        struct client_time_start start;
        TRY(client_find_time_start(client, partition, time_ms, reads_uncommitted, &start, reterr));
        offset = start.follows_deletion ? 0 : start.offset; /* The consumer reports the gap. */
    } else if (offset < 0 && http_query(request, "offset")) {
        int64_t end = 0;
        TRY(client_find_offset(client, partition,
                               client_position_for(CLIENT_POSITION_END, reads_uncommitted), 0, &end,
                               reterr));
        offset = MAX(end + offset, 0);
    }
    return pyr_consumer_assign(request->state, request->args[0], number, offset, -1, reterr);
}

static enum pyr_err consumer_open(struct http_request *request,
                                  struct client_topic *topic,
                                  const char *partition,
                                  bool is_tail,
                                  struct pyr_error *reterr)
{
    struct parse_range range = {
        0, (int64_t)client_topic_partitions(request->client->client, topic) - 1};
    if (partition && parse_number(partition, range, &range.min, reterr) != PYR_OK) {
        err_wrap(reterr, "no such partition");
        return err_recode(reterr, PYR_ERR_NOT_FOUND);
    }
    if (!partition && range.max >= TAIL_PARTITIONS_MAX) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "a tail can follow %d partitions; choose one with ?partition=", TAIL_PARTITIONS_MAX);
    }
    range.max = partition ? range.min : range.max;
    struct pyr_consumer_options options = {0};
    options.fetch_bytes = is_tail ? TAIL_FETCH_BYTES : 0;
    const char *uncommitted = http_query(request, "uncommitted");
    options.reads_uncommitted = uncommitted && strcmp(uncommitted, "true") == 0;
    if (uncommitted && !options.reads_uncommitted && strcmp(uncommitted, "false") != 0) {
        return err_set(reterr, PYR_ERR_INVALID, "uncommitted must be true or false");
    }
    struct pyr_consumer *consumer = nullptr;
    TRY(pyr_consumer_open(request->client, &options, &consumer, reterr));
    consumer->budget = *request->budget;
    request->state = consumer;
    request->release = consumer_release;
    for (int64_t number = range.min; number <= range.max; number++) {
        TRY(consumer_seek(request, topic, (int32_t)number, is_tail ? PYR_READ_END : PYR_READ_FIRST,
                          reterr));
    }
    return PYR_OK;
}

/* Make the state of @request a consumer of the @partition of its topic, or of all if it is NULL. */
static enum pyr_err consumer_start(struct http_request *request,
                                   const char *partition,
                                   bool is_tail,
                                   struct pyr_error *reterr)
{
    struct client_topic *topic = nullptr;
    TRY(http_schemas_open(request, reterr));
    TRY(topic_open(request, &topic, reterr));
    enum pyr_err err = consumer_open(request, topic, partition, is_tail, reterr);
    client_topic_close(request->client->client, topic);
    return err;
}

/* Write the gap that @batch reports as a JSON object. */
static void put_gap(struct json *json, const struct pyr_batch *batch)
{
    json_begin_object(json, nullptr);
    json_put_uint(json, "partition", batch->partition);
    json_put_int(json, "offset", batch->gap_first);
    json_put_int(json, "offset_next", batch->offset_next);
    json_put_text(json, "reason", batch->gap == PYR_GAP_LOST ? "lost" : "deleted");
    json_end(json);
}

/* The progress of a fetch. */
struct page {
    const struct http_request *request;
    int64_t left; /* How many more records may be listed. */
    size_t bytes;
    uint64_t deadline_ns;
    size_t gap_count;
    struct pyr_batch gaps[PAGE_GAPS_MAX];
};

/* Write the records of @batch that belong on @page. If it gets full, cut @batch short. */
static enum pyr_err page_add(struct page *page,
                             struct pyr_batch *batch,
                             struct json *json,
                             struct pyr_error *reterr)
{
    const struct http_request *request = page->request;

    if (batch->gap != PYR_GAP_NONE) {
        page->gaps[page->gap_count++] = *batch;
        if (page->gap_count == PAGE_GAPS_MAX) {
            page->left = 0;
        }
    }
    for (size_t index = 0; index < batch->record_count; index++) {
        const struct pyr_record *record = &batch->records[index];
        bool matches = false;
        if (page->left == 0) {
            batch->offset_next = record->offset;
            batch->is_end = false;
            return PYR_OK;
        }
        TRY(record_filter_apply(request, record, &matches, reterr));
        if (matches) {
            page->bytes += records_put_record(json, http_decoder(request), batch, record);
            page->left = page->bytes < PAGE_BYTES ? page->left - 1 : 0;
        } else if (io_now_mono_ns(request->client->io) >= page->deadline_ns) {
            page->left = 0; /* Decoding a whole batch for a filter can take long. */
        }
    }
    return PYR_OK;
}

enum pyr_err records_fetch(struct http_request *request, struct pyr_error *reterr)
{
    struct page page = {.request = request, .left = 100};
    struct pyr_batch batch = {.topic = nullptr};
    struct client *client = request->client->client;
    TRY(http_query_int(request, "limit", 1, RECORDS_MAX, &page.left, reterr));
    TRY(consumer_start(request, request->args[1], false, reterr));
    enum pyr_err err = PYR_OK;
    page.deadline_ns = client_deadline_ns(client, SEARCH_MS);
    uint64_t timeout_ns = client_deadline_ns(client, 0);
    struct json json = json_start(request->out);
    json_begin_array(&json, "records");
    while (err == PYR_OK && !batch.is_end && page.left > 0 && http_sleep(request, 0) &&
           io_now_mono_ns(client_io(client)) < (batch.topic ? page.deadline_ns : timeout_ns)) {
        err = pyr_consumer_poll(request->state, POLL_MS, &batch, reterr);
        if (err == PYR_OK) {
            err = page_add(&page, &batch, &json, reterr);
        } else if (err == PYR_ERR_TIMEOUT) {
            err = PYR_OK;
        }
    }
    json_end(&json);
    json_begin_array(&json, "gaps");
    for (size_t index = 0; index < page.gap_count; index++) {
        put_gap(&json, &page.gaps[index]);
    }
    json_end(&json);
    json_put_int(&json, "offset_next", batch.offset_next);
    json_put_int(&json, "committed", batch.offset_committed);
    json_put_bool(&json, "is_end", batch.is_end);
    json_finish(&json);
    /* Give the fetched batches back now: the client may take long to read the response. */
    IGNORE_ERROR(pyr_consumer_close(request->state, nullptr), "it has nothing to commit");
    request->state = nullptr;
    if (err != PYR_OK || batch.topic) {
        return err;
    }
    return err_set(reterr, PYR_ERR_TIMEOUT,
                   "timed out: the partition's leader does not respond, the user is over its "
                   "quota, or other reads of large batches use this node's memory; retry");
}

bool records_end_stream(FILE *out, const struct pyr_error *error)
{
    (void)fputs("event: failure\ndata: ", out);
    http_put_error(out, error);
    (void)fputs("\n", out);
    return false;
}

static bool tail_next(struct http_request *request)
{
    struct pyr_batch batch = {.record_count = 0};
    struct pyr_error error;
    enum pyr_err err = pyr_consumer_poll(request->state, TAIL_POLL_MS, &batch, &error);
    size_t sent_count = 0;
    if (err != PYR_OK && err != PYR_ERR_TIMEOUT) {
        return records_end_stream(request->out, &error);
    }
    if (batch.gap != PYR_GAP_NONE) {
        (void)fputs("event: gap\ndata: ", request->out);
        put_gap(&(struct json){.file = request->out}, &batch);
        (void)fputs("\n\n", request->out);
    }
    for (size_t index = 0; index < batch.record_count && !ferror(request->out); index++) {
        bool matches = false;
        if (record_filter_apply(request, &batch.records[index], &matches, &error) != PYR_OK) {
            return records_end_stream(request->out, &error);
        }
        if (!matches) {
            continue;
        }
        sent_count++;
        (void)fputs("data: ", request->out);
        (void)records_put_record(&(struct json){.file = request->out}, http_decoder(request),
                                 &batch, &batch.records[index]);
        (void)fputs("\n\n", request->out);
    }
    if (sent_count == 0) {
        (void)fputs(":\n\n", request->out); /* A comment, which keeps the connection active. */
    }
    return true;
}

enum pyr_err records_tail(struct http_request *request, struct pyr_error *reterr)
{
    request->next = tail_next;
    return consumer_start(request, http_query(request, "partition"), true, reterr);
}
