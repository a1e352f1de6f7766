/* SPDX-License-Identifier: Apache-2.0 */
#include "schema/client/decoder.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/time_units.h"
#include "client/api.h"
#include "schema/codec/keys.h"
#include "schema/codec/logical.h"

enum { LOOKUP_TIMEOUT_MS = 5000 };

/* The output of one value may have this size, plus this multiple of its input. */
enum { DECODED_BYTES_BASE = 1 << 20, DECODED_FACTOR = 1024 };

enum {
    DEBT_MAX = 4 << 20,         /* The debt above which values get the tight limit. */
    LOOKUP_WORK = 4 << 10,      /* The work that a lookup counts as, besides its layout. */
    CANCEL_CHECK_WORK = 1 << 18 /* The work between two calls of `is_canceled`. */
};

#define FAILURE_RETRY_NS NS_PER_S
#define OUTAGE_RETRY_NS  (5 * NS_PER_S)

/* After a burst, ten lookups per second may fail. */
#define FAILURE_COST_NS  (100 * NS_PER_MS)
#define FAILURE_BURST_NS (64 * FAILURE_COST_NS)

/* -- The cluster's registry -- */

static enum pyr_err fetch_from_cluster(void *ctx,
                                       const struct schema_query *query,
                                       int32_t *ret_id,
                                       struct outbuf *out,
                                       struct pyr_error *reterr)
{
    struct pyr_client *client = ctx;
    bool has_guid = !query->subject && query->id.number == 0;
    struct wire_message message = {
        .kind = WIRE_SCHEMA_LOOKUP,
        .as.schema_lookup = {.timeout_ms = LOOKUP_TIMEOUT_MS / 3,
                             .id = query->id.number,
                             .guid = {query->id.guid, has_guid ? SCHEMA_GUID_BYTES : 0},
                             .subject = bytes_of_text(query->subject ? query->subject : "")}};
    struct client_call call;
    enum pyr_err err =
        client_run(client->client, &(struct client_route){.timeout_ms = LOOKUP_TIMEOUT_MS},
                   &message, &call, reterr);

    if (err == PYR_OK) {
        *ret_id = call.response.as.schema_lookup_response.id;
        outbuf_put(out, call.response.as.schema_lookup_response.layout);
    } else if (err == PYR_ERR_TIMEOUT) {
        err_wrap(reterr, "cannot read the schema registry (see 'pyralog why __schemas')");
    }
    client_call_release(client->client, &call);
    return err;
}

struct schema_source schema_source_of(struct pyr_client *client)
{
    return (struct schema_source){fetch_from_cluster, client};
}

/* -- The cache -- */

/* Charge the budget for what the decoder holds, and for @more bytes. */
static bool admit_bytes(void *ctx, size_t more)
{
    struct decoder *decoder = ctx;
    size_t bytes = more + decoder->layout_bytes + decoder->outputs[FIELD_KEY].capacity +
                   decoder->outputs[FIELD_VALUE].capacity + decoder->scratch.capacity +
                   decoder->encoded.bytes;

    if (!decoder->budget.charge || bytes <= decoder->charged_bytes) {
        return true;
    }
    bool is_admitted =
        decoder->budget.charge(decoder->budget.ctx, (int64_t)(bytes - decoder->charged_bytes));
    decoder->charged_bytes = is_admitted ? bytes : decoder->charged_bytes;
    decoder->was_refused |= !is_admitted;
    return is_admitted;
}

struct decoder *decoder_create(struct io *io, struct schema_source source, size_t bytes_max)
{
    struct decoder *decoder = io_alloc(io, sizeof *decoder, alignof(struct decoder));
    const struct outbuf empty = {.io = io,
                                 .bytes_max = bytes_max,
                                 .admit = admit_bytes,
                                 .ctx = decoder};

    if (decoder) {
        decoder->io = io;
        decoder->source = source;
        decoder->bytes_max = bytes_max;
        decoder->outputs[FIELD_KEY] = decoder->outputs[FIELD_VALUE] = decoder->scratch = empty;
        decoder->encoded = (struct region){.io = io, .bytes_max = bytes_max};
        decoder->latest = decoder->layouts;
    }
    return decoder;
}

static void evict_layout(struct decoder *decoder, struct cached_layout *cached)
{
    ASSERT(decoder->layout_bytes >= cached->region.bytes);

    decoder->layout_bytes -= cached->region.bytes;
    region_clear(&cached->region);
    *cached = (struct cached_layout){0};
}

void decoder_destroy(struct decoder *decoder)
{
    if (!decoder) {
        return;
    }
    for (size_t index = 0; index < DECODER_LAYOUTS_MAX; index++) {
        evict_layout(decoder, &decoder->layouts[index]);
    }
    ASSERT(decoder->layout_bytes == 0);
    outbuf_free(&decoder->outputs[FIELD_KEY]);
    outbuf_free(&decoder->outputs[FIELD_VALUE]);
    outbuf_free(&decoder->scratch);
    region_clear(&decoder->encoded);
    if (decoder->charged_bytes > 0) {
        (void)decoder->budget.charge(decoder->budget.ctx, -(int64_t)decoder->charged_bytes);
    }
    io_free(decoder->io, decoder);
}

/* Evict the least recently used layouts until one of @bytes fits, and return a free slot. */
static struct cached_layout *make_space(struct decoder *decoder, size_t bytes)
{
    for (;;) {
        struct cached_layout *unused = nullptr;
        struct cached_layout *oldest = nullptr;
        for (struct cached_layout *one = decoder->layouts;
             one < decoder->layouts + DECODER_LAYOUTS_MAX; one++) {
            unused = one->used == 0 ? one : unused;
            oldest = one->used > 0 && (!oldest || one->used < oldest->used) ? one : oldest;
        }
        if (!oldest || (unused && decoder->layout_bytes + bytes <= decoder->bytes_max)) {
            return unused ? unused : decoder->layouts;
        }
        evict_layout(decoder, oldest);
    }
}

/* Fetch a layout, and make it the latest one. */
static enum pyr_err load_layout(struct decoder *decoder,
                                const struct schema_query *query,
                                struct pyr_error *reterr)
{
    struct outbuf stored = {.io = decoder->io,
                            .bytes_max = decoder->bytes_max,
                            .admit = admit_bytes,
                            .ctx = decoder};
    struct cached_layout loaded = {.id = query->id,
                                   .used = ++decoder->use_count,
                                   .region = {.io = decoder->io, .bytes_max = decoder->bytes_max}};
    enum pyr_err err =
        decoder->source.fetch(decoder->source.ctx, query, &loaded.id.number, &stored, reterr);

    if (err == PYR_OK) {
        const struct bytes data = region_copy(&loaded.region, outbuf_bytes(&stored));
        err = stored.has_failed || loaded.region.has_failed
                  ? err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a compiled schema")
                  : layout_get(data, &loaded.region, &loaded.layout, reterr);
    }
    decoder->work += LOOKUP_WORK + stored.count;
    outbuf_free(&stored);
    if (err == PYR_OK && !admit_bytes(decoder, loaded.region.bytes)) {
        err = err_set(reterr, PYR_ERR_BUSY, "no memory is free for the compiled schema; retry");
    }
    if (err != PYR_OK) {
        region_clear(&loaded.region);
        return err;
    }
    decoder->latest = make_space(decoder, loaded.region.bytes);
    ASSERT(decoder->latest->used == 0); /* Overwriting a layout would leak it. */
    *decoder->latest = loaded;
    decoder->layout_bytes += loaded.region.bytes;
    return PYR_OK;
}

enum pyr_err decoder_next_version(struct decoder *decoder,
                                  const char *subject,
                                  int32_t *id,
                                  const struct layout **ret_layout,
                                  struct pyr_error *reterr)
{
    bool may_exist = *id < INT32_MAX && strlen(subject) <= SUBJECT_BYTES_MAX;

    if (may_exist) {
        const struct schema_query query = {.id.number = *id + 1, .subject = subject};
        TRY_WRAP(load_layout(decoder, &query, reterr), reterr, "subject '%s'", subject);
    }
    if (!may_exist || decoder->latest->id.number <= *id) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "subject '%s' has no more schemas", subject);
    }
    *id = decoder->latest->id.number;
    *ret_layout = &decoder->latest->layout;
    return PYR_OK;
}

bool decoder_is_outage(enum pyr_err err)
{
    return err_can_retry(err) || err == PYR_ERR_IO || err == PYR_ERR_CLOSED ||
           err == PYR_ERR_CANCELED;
}

/* Return the error of a recent lookup that a new one of @id would repeat. */
static enum pyr_err check_failures(const struct decoder *decoder,
                                   const struct schema_id *id,
                                   uint64_t now_ns,
                                   struct pyr_error *reterr)
{
    for (size_t index = 0; index < DECODER_FAILURES_MAX; index++) {
        const struct failed_lookup *failure = &decoder->failures[index];
        if (failure->retry_ns > now_ns &&
            (schema_id_matches(id, &failure->id) || decoder_is_outage(failure->error.code))) {
            return err_set(reterr, failure->error.code, "%s", failure->error.message);
        }
    }
    if (decoder->paid_ns > now_ns + FAILURE_BURST_NS) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "it was not looked up, because many ids before it were unknown");
    }
    return PYR_OK;
}

/* Make the layout of @id the latest one. */
static enum pyr_err find_layout(struct decoder *decoder,
                                const struct schema_id *id,
                                struct pyr_error *reterr)
{
    if (decoder->latest->used > 0 && schema_id_matches(id, &decoder->latest->id)) {
        return PYR_OK;
    }
    for (struct cached_layout *one = decoder->layouts; one < decoder->layouts + DECODER_LAYOUTS_MAX;
         one++) {
        if (one->used > 0 && schema_id_matches(id, &one->id)) {
            one->used = ++decoder->use_count;
            decoder->latest = one;
            return PYR_OK;
        }
    }
    TRY(check_failures(decoder, id, io_now_mono_ns(decoder->io), reterr));
    struct pyr_error error;
    if (load_layout(decoder, &(struct schema_query){.id = *id}, &error) == PYR_OK) {
        return PYR_OK;
    }
    uint64_t now_ns = io_now_mono_ns(decoder->io);
    decoder->failures[decoder->failure_count++ % DECODER_FAILURES_MAX] = (struct failed_lookup){
        *id, now_ns + (decoder_is_outage(error.code) ? OUTAGE_RETRY_NS : FAILURE_RETRY_NS), error};
    decoder->paid_ns = MAX(decoder->paid_ns, now_ns) + FAILURE_COST_NS;
    return err_set(reterr, error.code, "%s", error.message);
}

enum pyr_err decoder_find_layout(struct decoder *decoder,
                                 const struct schema_id *id,
                                 const struct layout **ret_layout,
                                 struct pyr_error *reterr)
{
    TRY(find_layout(decoder, id, reterr));
    *ret_layout = &decoder->latest->layout;
    return PYR_OK;
}

/* -- Bounding the work -- */

/* The decoding or encoding of one value. */
struct conversion {
    size_t input_bytes;
    int64_t steps_max;
    struct codec_steps steps;
};

static enum pyr_err check_canceled(struct decoder *decoder, struct pyr_error *reterr)
{
    if (!decoder->is_canceled || decoder->work < decoder->checked_work + CANCEL_CHECK_WORK) {
        return PYR_OK;
    }
    if (decoder->is_canceled(decoder->ctx)) {
        return err_set(reterr, PYR_ERR_CLOSED, "the request was canceled");
    }
    decoder->checked_work = decoder->work;
    return PYR_OK;
}

/* Empty @out, and set the limits for a value of @bytes. */
static struct conversion begin_conversion(const struct decoder *decoder,
                                          size_t bytes,
                                          struct outbuf *out)
{
    size_t input_bytes = SCHEMA_PREFIX_BYTES + bytes;
    size_t output_bytes_max = DECODED_BYTES_BASE + (DECODED_FACTOR * bytes);
    struct codec_steps steps = codec_steps_for(input_bytes);

    if (decoder->debt > DEBT_MAX) {
        output_bytes_max = CODEC_STEPS_PER_BYTE * input_bytes;
        steps.left = (int64_t)output_bytes_max;
    }
    out->bytes_max = MIN(output_bytes_max, decoder->bytes_max);
    if (out->capacity > out->bytes_max) { /* A buffer checks its limit only when it grows. */
        outbuf_free(out);
    }
    outbuf_clear(out);
    return (struct conversion){input_bytes, steps.left, steps};
}

/* Count the work of @conversion, which has written @out, and return its result @err. */
static enum pyr_err end_conversion(struct decoder *decoder,
                                   const struct conversion *conversion,
                                   const struct outbuf *out,
                                   enum pyr_err err,
                                   struct pyr_error *reterr)
{
    uint64_t step_count = (uint64_t)(conversion->steps_max - conversion->steps.left);

    if (err == PYR_ERR_TOO_LARGE && decoder->debt > DEBT_MAX) {
        err_wrap(reterr, "the limits are lower, because earlier values took too long");
    }
    decoder->work += step_count + out->count;
    if (err == PYR_OK) {
        decoder->debt += step_count;
        decoder->debt -= MIN(decoder->debt, DECODED_FACTOR * conversion->input_bytes);
    } else {
        decoder->debt += step_count + out->count;
        decoder->debt -= MIN(decoder->debt, CODEC_STEPS_PER_BYTE * conversion->input_bytes);
    }
    return err;
}

/* -- Decoding -- */

struct bytes decoder_header(const struct pyr_record *record, enum field_kind kind)
{
    const struct bytes name =
        bytes_of_text(kind == FIELD_KEY ? SCHEMA_KEY_HEADER : SCHEMA_VALUE_HEADER);
    struct bytes found = {0};

    for (size_t index = 0; index < record->header_count; index++) {
        const struct pyr_header *header = &record->headers[index];
        if (bytes_equal((struct bytes){(const uint8_t *)header->key, header->key_bytes}, name)) {
            found = (struct bytes){header->value, header->value_bytes};
        }
    }
    return found;
}

static enum pyr_err decode_framed(struct decoder *decoder,
                                  const struct schema_framing *framing,
                                  struct outbuf *out,
                                  struct pyr_error *reterr)
{
    struct bytes data = framing->data;

    TRY(check_canceled(decoder, reterr));
    TRY(find_layout(decoder, &framing->id, reterr));
    if (framing->header_rest.count > 0) {
        outbuf_clear(&decoder->scratch);
        outbuf_put(&decoder->scratch, framing->header_rest);
        outbuf_put(&decoder->scratch, data);
        if (decoder->scratch.has_failed) {
            return err_set(reterr, PYR_ERR_TOO_LARGE, "the value is too large to decode");
        }
        data = outbuf_bytes(&decoder->scratch);
    }
    struct conversion conversion = begin_conversion(decoder, data.count, out);
    enum pyr_err err = codec_decode(&decoder->latest->layout, data, &conversion.steps, out, reterr);
    return end_conversion(decoder, &conversion, out, err, reterr);
}

static void blame_schema(const struct schema_id *id, struct pyr_error *error)
{
    char data[40];
    struct strbuf name = strbuf_of(data, sizeof data);

    if (id->number != 0) {
        strbuf_format(&name, "%" PRId32, id->number);
    } else {
        logical_put_uuid(&name, id->guid);
    }
    err_wrap(error, "schema %s", data);
}

const struct decoded *decoder_decode(struct decoder *decoder,
                                     enum field_kind kind,
                                     struct bytes field,
                                     struct bytes header)
{
    struct decoded *result = &decoder->results[kind];
    struct schema_framing framing;

    result->data = field;
    result->is_decoded = false;
    result->error.code = PYR_OK;
    if (!schema_framing_parse(field, header, &framing)) {
        return result;
    }
    result->error.code = decode_framed(decoder, &framing, &decoder->outputs[kind], &result->error);
    if (result->error.code != PYR_OK) {
        blame_schema(&framing.id, &result->error);
        return result;
    }
    result->data = outbuf_bytes(&decoder->outputs[kind]);
    result->is_decoded = true;
    result->format = decoder->latest->layout.format;
    result->id = decoder->latest->id.number;
    return result;
}

/* -- Encoding -- */

enum pyr_err decoder_choose(struct decoder *decoder,
                            enum field_kind kind,
                            const char *name,
                            const char *topic,
                            const char *message,
                            struct pyr_error *reterr)
{
    char data[SUBJECT_BYTES_MAX + 1];
    struct strbuf subject = strbuf_of(data, sizeof data);
    uint64_t number = 0;
    bool is_negative = false;

    decoder->chosen_messages[kind] = message ? message : "";
    if (json_parse_integer(bytes_of_text(name), &number, &is_negative) && !is_negative &&
        number > 0 && number <= INT32_MAX) {
        TRY_WRAP(find_layout(decoder, &(struct schema_id){.number = (int32_t)number}, reterr),
                 reterr, "schema %s", name);
        decoder->chosen_ids[kind] = (int32_t)number;
        return PYR_OK;
    }
    if (strcmp(name, "latest") == 0) {
        strbuf_format(&subject, "%s-%s", topic, kind == FIELD_KEY ? "key" : "value");
    } else {
        strbuf_put(&subject, name);
    }
    if (subject.count == 0 || subject.is_truncated) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "expected 'latest', the id of a schema, or a subject of at most %d bytes",
                       SUBJECT_BYTES_MAX);
    }
    TRY_WRAP(load_layout(decoder, &(struct schema_query){.subject = data}, reterr), reterr,
             "subject '%s'", data);
    decoder->chosen_ids[kind] = decoder->latest->id.number;
    return PYR_OK;
}

enum pyr_err decoder_encode(struct decoder *decoder,
                            enum field_kind kind,
                            struct bytes *field,
                            struct pyr_error *reterr)
{
    const struct schema_id id = {.number = decoder->chosen_ids[kind]};
    struct outbuf *out = &decoder->outputs[kind];
    uint8_t prefix[SCHEMA_PREFIX_BYTES] = {0};

    if (id.number == 0 || !field->data) {
        return PYR_OK;
    }
    TRY(check_canceled(decoder, reterr));
    TRY_WRAP(find_layout(decoder, &id, reterr), reterr, "schema %" PRId32, id.number);
    put_be32(prefix + 1, (uint32_t)id.number);
    struct conversion conversion = begin_conversion(decoder, field->count, out);
    outbuf_put(out, (struct bytes){prefix, sizeof prefix});
    enum pyr_err err =
        codec_encode(&decoder->latest->layout, bytes_of_text(decoder->chosen_messages[kind]),
                     *field, &conversion.steps, out, reterr);
    TRY_WRAP(end_conversion(decoder, &conversion, out, err, reterr), reterr,
             "the %s does not match schema %" PRId32, kind == FIELD_KEY ? "key" : "value",
             id.number);
    *field = region_copy(&decoder->encoded, outbuf_bytes(out));
    if (decoder->encoded.has_failed) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "the encoded records exceed %zu MiB",
                       decoder->bytes_max >> 20);
    }
    return admit_bytes(decoder, 0)
               ? PYR_OK
               : err_set(reterr, PYR_ERR_BUSY, "no memory is free for the encoded records; retry");
}
