/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decodes and encodes keys and values in Confluent's framing, with a cache of layouts.
 *
 * Any binary data can start like that framing, so the decoder also remembers the ids that it has
 * not found, and limits how often it asks for new ones.
 *
 * A few bytes can stand for any amount of work, such as a long array of nulls. Each value has a
 * generous limit. Values that use it without a result put the decoder in debt, and the values after
 * them get a tight limit until their size has paid for that. So wasted work stays in proportion to
 * the whole input, however many values it has.
 *
 * Threads: one at a time. Calls block while they fetch a layout.
 */
#pragma once

#include "pyralog.h"

#include "client/consumer/fetcher.h"
#include "record/schema_id.h"
#include "schema/codec/codec.h"

enum { DECODER_LAYOUTS_MAX = 64, DECODER_FAILURES_MAX = 8 };

/* The schema with an id or, if `subject` is set, the latest version of that subject. If both are
 * set, the subject's schema with the lowest id from this one on; a source may ignore that id. */
struct schema_query {
    struct schema_id id;
    const char *subject;
};

/* Where layouts come from. */
struct schema_source {
    /** Append the layout for @query to @out, and store the schema's id. PYR_ERR_NOT_FOUND: the
     * registry has no such schema. */
    enum pyr_err (*fetch)(void *ctx,
                          const struct schema_query *query,
                          int32_t *ret_id,
                          struct outbuf *out,
                          struct pyr_error *reterr);
    void *ctx;
};

struct cached_layout {
    struct schema_id id;
    uint64_t used; /* The decoder's `use_count` at its last use; 0 if the slot is free. */
    struct region region;
    struct layout layout;
};

struct failed_lookup {
    struct schema_id id;
    uint64_t retry_ns;
    struct pyr_error error;
};

/* A key or a value, as it is shown. */
struct decoded {
    struct bytes data; /* JSON if `is_decoded`, and otherwise the field itself. */
    bool is_decoded;
    enum schema_format format;
    int32_t id;
    struct pyr_error error; /* Why a field that names a schema was not decoded; or PYR_OK. */
};

enum field_kind { FIELD_KEY, FIELD_VALUE, FIELD_KIND_COUNT };

struct decoder {
    struct io *io;
    struct schema_source source;
    size_t bytes_max;
    struct outbuf outputs[FIELD_KIND_COUNT];
    struct decoded results[FIELD_KIND_COUNT];
    struct outbuf scratch;
    struct reader_budget budget; /* The caller may set it, to be charged for the memory. */
    size_t charged_bytes;
    bool was_refused; /* The budget has refused memory, so a field may have stayed undecoded. */

    /* The caller may set this. The decoder asks it every few milliseconds of work, and fails with
     * PYR_ERR_CLOSED while it returns true. */
    bool (*is_canceled)(void *ctx);
    void *ctx;
    uint64_t work;         /* The sum of all steps, bytes of output and bytes of layouts so far. */
    uint64_t checked_work; /* The value of `work` when `is_canceled` last returned false. */
    uint64_t debt;         /* The wasted work that the size of the input does not cover. */

    /* For encoding. An id of 0 leaves that kind of field as it is. */
    int32_t chosen_ids[FIELD_KIND_COUNT];
    const char *chosen_messages[FIELD_KIND_COUNT];
    struct region encoded; /* The caller may clear it. */

    struct cached_layout layouts[DECODER_LAYOUTS_MAX];
    struct cached_layout *latest;
    size_t layout_bytes;
    uint64_t use_count;
    struct failed_lookup failures[DECODER_FAILURES_MAX];
    size_t failure_count;
    uint64_t paid_ns; /* Failed lookups have used up their allowance until this time. */
};

/** Return the source that asks the registry of the cluster of @client. */
struct schema_source schema_source_of(struct pyr_client *client);

/** Return a decoder whose cache, and each of whose results, may take @bytes_max. Returns NULL if
 * memory runs out. The caller must call decoder_destroy. */
struct decoder *decoder_create(struct io *io, struct schema_source source, size_t bytes_max);

/** Free @decoder, which may be NULL. */
void decoder_destroy(struct decoder *decoder);

/** Return the value of the schema header of @record for a field of @kind, which may be null. */
struct bytes decoder_header(const struct pyr_record *record, enum field_kind kind);

/** Return whether @field, with its schema @header, can name a schema at all. This is cheap. */
static inline bool decoder_may_apply(struct bytes field, struct bytes header)
{
    return field.data &&
           (header.data || (field.count >= SCHEMA_PREFIX_BYTES && field.data[0] == 0));
}

/** Decode @field. The result is valid until the next call for the same @kind. The caller may keep
 * it longer by exchanging `outputs[kind]` for a buffer of its own. */
const struct decoded *decoder_decode(struct decoder *decoder,
                                     enum field_kind kind,
                                     struct bytes field,
                                     struct bytes header);

/** Find the layout of the schema @id. It is valid until the next call with @decoder. */
enum pyr_err decoder_find_layout(struct decoder *decoder,
                                 const struct schema_id *id,
                                 const struct layout **ret_layout,
                                 struct pyr_error *reterr);

/** Return whether @err means that the registry could not be asked, and may answer later. */
bool decoder_is_outage(enum pyr_err err);

/** Return whether @err says nothing about a field: the registry is down, or denies access. */
static inline bool decoder_is_blocked(enum pyr_err err)
{
    return decoder_is_outage(err) || err == PYR_ERR_DENIED || err == PYR_ERR_UNAUTHENTICATED;
}

/** Step through the schemas of all versions of @subject, including deleted ones: find the one with
 * the lowest id above *@id, which starts at 0, and store its id there. The layout is valid until
 * the next call with @decoder. PYR_ERR_NOT_FOUND: there are no more. */
enum pyr_err decoder_next_version(struct decoder *decoder,
                                  const char *subject,
                                  int32_t *id,
                                  const struct layout **ret_layout,
                                  struct pyr_error *reterr);

/** Choose the schema with which fields of @kind are encoded. @name is an id, "latest" for the
 * subject of @topic, or another subject. @message is as for codec_encode, and may be NULL. */
enum pyr_err decoder_choose(struct decoder *decoder,
                            enum field_kind kind,
                            const char *name,
                            const char *topic,
                            const char *message,
                            struct pyr_error *reterr);

/** If a schema was chosen for @kind, replace the JSON in @field with its framed encoding, which is
 * in `encoded`. A null field stays null. */
enum pyr_err decoder_encode(struct decoder *decoder,
                            enum field_kind kind,
                            struct bytes *field,
                            struct pyr_error *reterr);
