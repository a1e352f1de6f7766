/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Registers the schemas of the forwarded records in the target cluster's registry, and replaces the
 * schema ids in the records with the ids that they get there.
 *
 * Any binary data can start with a zero byte and a number. For a number that the local registry
 * knows, two further signs decide whether it is a schema id:
 *
 *     the schema is a version of      the rest of the field
 *     TOPIC-key or TOPIC-value        decodes with the schema
 *     yes                             yes                       translate the id
 *     no                              no                        leave the bytes alone
 *     one of the two                                            refuse the record
 *
 * A key of eight bytes that seems to name a schema which only values use is taken for a 64-bit
 * number instead. An id in a record header is always taken for a schema id.
 *
 * In Protobuf, the position of the message type follows the id. It depends on the form in which a
 * registry first got the schema, so it is translated too, by the name of the type.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>

#include "admin/forward/forwarder.h"
#include "base/checksum.h"
#include "base/endian.h"

enum {
    KNOWN_IDS_MAX = 256,
    /* The memory limit for the schema decoder, and for the responses from each schema registry. */
    SCHEMAS_BYTES_MAX = 4 * MIB,
    REFERENCE_DEPTH_MAX = 32,
    FORWARD_SUBJECT_BYTES = 1024,
};

enum id_use {
    ID_UNREGISTERED,
    /* The schema is registered only under subjects of the form TOPIC-value, and none of them is the
     * subject of this topic's key or value being checked. */
    ID_OF_OTHER_VALUES,
    ID_OF_OTHER_SUBJECT,
    ID_OF_OWN_SUBJECT,
};

/* A cache entry for a schema id found in the keys or the values of one topic: whether it really is
 * a schema id, and its id in the target cluster. */
struct known_id {
    /* The topic in which the schema id was found; NULL if this cache entry is free. */
    const struct forward_topic *topic;
    enum field_kind kind;
    struct schema_id id;
    enum id_use use;
    int32_t site_id;
    int32_t center_id; /* The schema's id in the target cluster; 0 until it is registered there. */
};

struct forward_schemas {
    struct remote site;
    struct remote center;
    struct decoder *decoder;
    struct decoder *center_decoder; /* Only caches the layouts of the target's registry. */
    /* Buffers for the latest translated key and value, which hold the target cluster's schema id.
     * If the id is in a record header, the buffer holds that header's value instead. */
    struct outbuf rewritten[FIELD_KIND_COUNT];
    /* A direct-mapped cache of schema ids, indexed by a hash. */
    struct known_id known[KNOWN_IDS_MAX];
};

static const char *const field_names[] = {[FIELD_KEY] = "key", [FIELD_VALUE] = "value"};

static struct forward_schemas *open_forward_schemas(const struct forwarder *forwarder)
{
    const struct forward_options *options = forwarder->options;
    const struct region empty = {.io = forwarder->io, .bytes_max = SCHEMAS_BYTES_MAX};
    struct forward_schemas *schemas = calloc(1, sizeof *schemas);
    ASSERT(schemas);

    schemas->site.region = empty;
    schemas->site.timeout_ms = CENTER_CALL_MS;
    schemas->center.region = empty;
    schemas->center.timeout_ms = CENTER_CALL_MS;
    schemas->center.ca_file = options->registry_ca_file ? options->registry_ca_file : "";
    schemas->center.is_canceled = forwarder->reporter.is_interrupted;
    schemas->center.ctx = forwarder->reporter.ctx;
    schemas->center.compile = options->compile_schema;
    if (options->registry_url) {
        remote_set_url(&schemas->center, options->registry_url);
    }
    schemas->decoder =
        decoder_create(forwarder->io, schema_source_of(forwarder->api), SCHEMAS_BYTES_MAX);
    schemas->center_decoder =
        decoder_create(forwarder->io, remote_source(&schemas->center), SCHEMAS_BYTES_MAX);
    ASSERT(schemas->decoder && schemas->center_decoder);
    for (size_t kind = 0; kind < FIELD_KIND_COUNT; kind++) {
        schemas->rewritten[kind] = (struct outbuf){.io = forwarder->io, .bytes_max = SIZE_MAX / 2};
    }
    return schemas;
}

void schemas_close(struct forwarder *forwarder)
{
    struct forward_schemas *schemas = forwarder->schemas;

    if (schemas) {
        remote_close(&schemas->site);
        remote_close(&schemas->center);
        decoder_destroy(schemas->decoder);
        decoder_destroy(schemas->center_decoder);
        outbuf_free(&schemas->rewritten[FIELD_KEY]);
        outbuf_free(&schemas->rewritten[FIELD_VALUE]);
        free(schemas);
        forwarder->schemas = nullptr;
    }
}

/* Calling this after each lookup of the end offsets is enough. The forwarder reads only records
 * below those offsets, and their schemas were registered before them. So any later answer from the
 * registry is valid for all of those records. */
void schemas_forget_misses(struct forwarder *forwarder)
{
    for (size_t index = 0; forwarder->schemas && index < KNOWN_IDS_MAX; index++) {
        struct known_id *known = &forwarder->schemas->known[index];
        if (known->center_id == 0) {
            known->topic = nullptr;
        }
    }
}

/* -- The site's registry -- */

static enum pyr_err get_from_site(struct forwarder *forwarder,
                                  const char *path,
                                  struct json_node **ret_response,
                                  struct pyr_error *reterr)
{
    struct remote *site = &forwarder->schemas->site;

    enum pyr_err err = site->url[0] ? PYR_OK : remote_of_cluster(site, forwarder->api, reterr);
    if (err == PYR_OK) {
        err = remote_get(site, path, ret_response, reterr);
    }
    if (err != PYR_OK) {
        /* Look up the registry's URL again next time, because another node may answer. */
        site->url[0] = '\0';
    }
    TRY_WRAP(err, reterr, "cannot read a schema at the site");
    return PYR_OK;
}

static bool is_value_subject(struct bytes subject)
{
    const struct bytes suffix = bytes_of_text("-value");

    return subject.count > suffix.count &&
           bytes_equal(bytes_after(subject, subject.count - suffix.count), suffix);
}

/* Look up the schema id @known in the local registry. Set known->site_id, and known->use according
 * to the subjects that have the schema. */
static enum pyr_err look_up_id(struct forwarder *forwarder,
                               struct known_id *known,
                               struct pyr_error *reterr)
{
    const struct schema_source source = schema_source_of(forwarder->api);
    struct outbuf layout = {.io = forwarder->io, .bytes_max = SCHEMAS_BYTES_MAX};
    char own_subject[FORWARD_SUBJECT_BYTES];
    struct json_node *subjects = nullptr;

    enum pyr_err err = source.fetch(source.ctx, &(struct schema_query){.id = known->id},
                                    &known->site_id, &layout, reterr);
    outbuf_free(&layout);
    if (err == PYR_ERR_NOT_FOUND) {
        known->use = ID_UNREGISTERED;
        return PYR_OK;
    }
    TRY_WRAP(err, reterr,
             "cannot tell whether the %s starts with a schema id (if none does, add --raw=%s)",
             field_names[known->kind], known->topic->name);

    const struct remote_path path = remote_path(
        "/schemas/ids/", (struct bytes){0}, "%" PRId32 "/subjects?deleted=true", known->site_id);
    TRY(get_from_site(forwarder, path.text, &subjects, reterr));
    (void)snprintf(own_subject, sizeof own_subject, "%s-%s", known->topic->name,
                   field_names[known->kind]);
    known->use = ID_OF_OTHER_VALUES;
    JSON_FOREACH (subject, subjects) {
        if (json_text_is(subject, own_subject)) {
            known->use = ID_OF_OWN_SUBJECT;
            break;
        }
        if (!is_value_subject(json_text(subject))) {
            known->use = ID_OF_OTHER_SUBJECT;
        }
    }
    return PYR_OK;
}

static enum pyr_err find_known_id(struct forwarder *forwarder,
                                  struct known_id wanted,
                                  struct known_id **ret_known,
                                  struct pyr_error *reterr)
{
    uint32_t hash = checksum_crc32c((uint32_t)wanted.kind,
                                    (struct bytes){wanted.topic->id.value, LOG_ID_TOPIC_BYTES});
    hash += (uint32_t)wanted.id.number + wanted.id.guid[0];
    struct known_id *known = &forwarder->schemas->known[hash % KNOWN_IDS_MAX];

    bool is_cached = known->topic == wanted.topic && known->kind == wanted.kind &&
                     memcmp(&known->id, &wanted.id, sizeof wanted.id) == 0;
    if (!is_cached) {
        enum pyr_err err = look_up_id(forwarder, &wanted, reterr);
        region_clear(&forwarder->schemas->site.region);
        TRY(err);
        *known = wanted;
    }
    *ret_known = known;
    return PYR_OK;
}

/* -- The center's registry -- */

/* A schema that cannot be registered in the target cluster until the schemas that it references
 * are. */
struct pending_schema {
    struct json_node *schema;
    struct bytes subject; /* At the center. */
    /* The next referenced schema to register; NULL once all are registered. */
    struct json_node *reference;
};

/* Format a string like printf. It is allocated with the local schema registry's responses, and is
 * freed with them. */
static struct bytes ERR_PRINTF(2, 3)
    keep_text(struct forward_schemas *schemas, const char *format, ...)
{
    char text[FORWARD_SUBJECT_BYTES];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    return region_copy(&schemas->site.region, bytes_of_text(text));
}

/* Read the schema at @path of the local registry into @pending, and keep only the fields that are
 * needed to register it in another registry. */
static enum pyr_err read_pending_schema(struct forwarder *forwarder,
                                        const char *path,
                                        struct pending_schema *pending,
                                        struct pyr_error *reterr)
{
    TRY(get_from_site(forwarder, path, &pending->schema, reterr));
    struct json_node *member = json_first(pending->schema);
    while (member) {
        struct json_node *next = member->next;
        bool is_needed = bytes_equal(member->name, bytes_of_text("schema")) ||
                         bytes_equal(member->name, bytes_of_text("schemaType")) ||
                         bytes_equal(member->name, bytes_of_text("references"));
        if (!is_needed) {
            json_remove(member);
        }
        member = next;
    }
    pending->reference = json_first(json_get(pending->schema, "references"));
    return PYR_OK;
}

/* Register the schema @pending in the target's registry, and set *@ret_version to that registry's
 * description of it. The schema is looked up first, so that one which already exists there needs
 * only the permission to read. */
static enum pyr_err publish_schema(struct forwarder *forwarder,
                                   const struct pending_schema *pending,
                                   struct json_node **ret_version,
                                   struct pyr_error *reterr)
{
    struct remote *center = &forwarder->schemas->center;
    const struct remote_path lookup = remote_path("/subjects/", pending->subject, "%s", "");
    struct outbuf body = {.io = forwarder->io, .bytes_max = SCHEMAS_BYTES_MAX};

    json_tree_put(&body, pending->schema);
    enum pyr_err err =
        remote_call(center, "POST", lookup.text, outbuf_bytes(&body), ret_version, reterr);
    if (err == PYR_ERR_NOT_FOUND) {
        const struct remote_path versions =
            remote_path("/subjects/", pending->subject, "/versions");
        err = remote_call(center, "POST", versions.text, outbuf_bytes(&body), nullptr, reterr);
        if (err == PYR_OK) {
            err =
                remote_call(center, "POST", lookup.text, outbuf_bytes(&body), ret_version, reterr);
        }
    }
    outbuf_free(&body);
    TRY_WRAP(err, reterr, "cannot register a schema under '%.*s' at the center",
             TEXT_ARGS(pending->subject));
    return PYR_OK;
}

static enum pyr_err read_referenced_schema(struct forwarder *forwarder,
                                           const struct json_node *reference,
                                           struct pending_schema *ret_pending,
                                           struct pyr_error *reterr)
{
    const struct bytes subject = json_text(json_get(reference, "subject"));
    const struct json_node *version = json_get(reference, "version");

    if (!subject.data || !json_is(version, JSON_NUMBER)) {
        return err_set(reterr, PYR_ERR_INVALID, "a schema at the site has a malformed reference");
    }
    ret_pending->subject = keep_text(forwarder->schemas, "%s%.*s", forwarder->options->prefix,
                                     (int)subject.count, (const char *)subject.data);
    const struct remote_path path =
        remote_path("/subjects/", subject, "/versions/%.*s?deleted=true", TEXT_ARGS(version->text));
    return read_pending_schema(forwarder, path.text, ret_pending, reterr);
}

/* Register the schema of @known in the target's registry, after all schemas that it refers to. Set
 * known->center_id to its id there. */
static enum pyr_err register_at_center(struct forwarder *forwarder,
                                       struct known_id *known,
                                       struct pyr_error *reterr)
{
    struct forward_schemas *schemas = forwarder->schemas;
    struct pending_schema stack[REFERENCE_DEPTH_MAX];
    struct json_node *version = nullptr;
    size_t depth = 1;

    stack[0].subject =
        keep_text(schemas, "%s-%s", known->topic->center.name, field_names[known->kind]);
    TRY(read_pending_schema(
        forwarder, remote_path("/schemas/ids/", (struct bytes){0}, "%" PRId32, known->site_id).text,
        &stack[0], reterr));
    while (depth > 0) {
        const struct pending_schema *top = &stack[depth - 1];
        if (top->reference && depth == REFERENCE_DEPTH_MAX) {
            return err_set(reterr, PYR_ERR_TOO_LARGE,
                           "the references of schema %" PRId32 " are more than %d deep",
                           known->site_id, REFERENCE_DEPTH_MAX);
        }
        if (top->reference) {
            TRY(read_referenced_schema(forwarder, top->reference, &stack[depth++], reterr));
            continue;
        }
        TRY(publish_schema(forwarder, top, &version, reterr));
        if (--depth > 0) {
            struct pending_schema *parent = &stack[depth - 1];
            json_get(parent->reference, "subject")->text = top->subject;
            json_get(parent->reference, "version")->text =
                keep_text(schemas, "%" PRId64, json_get_int(version, "version", 0));
            parent->reference = parent->reference->next;
        }
    }
    int64_t id = json_get_int(version, "id", 0);
    if (id <= 0 || id > INT32_MAX || schemas->site.region.has_failed) {
        return err_set(reterr, PYR_ERR_IO,
                       "the center's registry has returned no valid id for schema %" PRId32,
                       known->site_id);
    }
    known->center_id = (int32_t)id;
    return PYR_OK;
}

/* -- Records -- */

/* Decide whether the key or value @field really starts with the schema id @known, or is other data
 * that looks like one. Two things are tested: whether the schema belongs to this topic's subject,
 * and whether @field decodes with it. Fails if only one of them holds; see the table at the top of
 * this file. */
static enum pyr_err check_framing(struct forwarder *forwarder,
                                  const struct known_id *known,
                                  struct bytes field,
                                  bool *ret_is_id,
                                  struct pyr_error *reterr)
{
    const char *topic = known->topic->name;
    const char *name = field_names[known->kind];
    bool is_own = known->use == ID_OF_OWN_SUBJECT;

    if (known->kind == FIELD_KEY && known->use == ID_OF_OTHER_VALUES &&
        field.count == sizeof(int64_t)) {
        *ret_is_id = false;
        return PYR_OK;
    }
    const struct decoded *decoded =
        decoder_decode(forwarder->schemas->decoder, known->kind, field, (struct bytes){0});
    if (decoder_is_blocked(decoded->error.code)) {
        return err_set(reterr, decoded->error.code, "%s", decoded->error.message);
    }
    /* If a value exceeds the decoder's size limits, assume that it matches the schema, because it
     * decoded without error up to the limit. */
    bool decodes = decoded->is_decoded || decoded->error.code == PYR_ERR_TOO_LARGE;
    if (is_own && !decodes) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the %s starts like a schema id of '%s-%s', but does not decode (%s); if "
                       "the topic's %ss have no schema ids, add --raw=%s-%s",
                       name, topic, name, decoded->error.message, name, topic, name);
    }
    if (!is_own && decodes) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the %s decodes with schema %" PRId32
                       ", which is no version of '%s-%s'; register it under that subject at the "
                       "site or, if the topic's %ss have no schema ids, add --raw=%s-%s",
                       name, known->site_id, topic, name, name, topic, name);
    }
    *ret_is_id = is_own;
    return PYR_OK;
}

/* If the schema @known belongs to a subject that the target's registry does not have yet, first
 * register the subject's earlier versions there, oldest first. Records may use the versions in any
 * order, but the registry checks each new version for compatibility with the one registered before
 * it. */
static enum pyr_err register_earlier_versions(struct forwarder *forwarder,
                                              const struct known_id *known,
                                              struct pyr_error *reterr)
{
    struct forward_schemas *schemas = forwarder->schemas;
    const char *name = field_names[known->kind];
    const struct bytes site_subject = keep_text(schemas, "%s-%s", known->topic->name, name);
    const struct bytes center_subject =
        keep_text(schemas, "%s-%s", known->topic->center.name, name);
    struct json_node *numbers = nullptr;

    enum pyr_err err =
        remote_get(&schemas->center, remote_path("/subjects/", center_subject, "/versions").text,
                   nullptr, reterr);
    if (err != PYR_ERR_NOT_FOUND) {
        /* The subject exists, or the lookup failed. A failure is reported later, when the schema
         * itself is registered. */
        return PYR_OK;
    }
    TRY(get_from_site(forwarder,
                      remote_path("/subjects/", site_subject, "/versions?deleted=true").text,
                      &numbers, reterr));
    JSON_FOREACH (number, numbers) {
        struct known_id earlier = *known;
        struct json_node *version = nullptr;
        TRY(get_from_site(forwarder,
                          remote_path("/subjects/", site_subject, "/versions/%.*s?deleted=true",
                                      TEXT_ARGS(number->text))
                              .text,
                          &version, reterr));
        earlier.site_id = (int32_t)json_get_int(version, "id", 0);
        if (earlier.site_id == known->site_id) {
            break;
        }
        /* Skip a deleted version, which may be incompatible with the later ones. */
        if (!json_is(json_get(version, "deleted"), JSON_TRUE)) {
            TRY(register_at_center(forwarder, &earlier, reterr));
        }
    }
    return PYR_OK;
}

static enum pyr_err ensure_center_id(struct forwarder *forwarder,
                                     struct known_id *known,
                                     struct pyr_error *reterr)
{
    if (known->center_id != 0) {
        return PYR_OK;
    }
    if (!forwarder->options->registry_url) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the %s has the site's schema id %" PRId32
                       ", which may mean another schema at the center; add --to-registry=URL or, "
                       "if both sides use the same ids, --raw=%s",
                       field_names[known->kind], known->site_id, known->topic->name);
    }
    enum pyr_err err = PYR_OK;
    if (known->use == ID_OF_OWN_SUBJECT) {
        err = register_earlier_versions(forwarder, known, reterr);
    }
    if (err == PYR_OK) {
        err = register_at_center(forwarder, known, reterr);
    }
    region_clear(&forwarder->schemas->site.region);
    region_clear(&forwarder->schemas->center.region);
    return err;
}

/* If @rest, which follows the id @known, starts with the position of a Protobuf message type, skip
 * that, and append the type's position in the target's registry to @out. */
static enum pyr_err translate_position(struct forward_schemas *schemas,
                                       const struct known_id *known,
                                       struct bytes *rest,
                                       struct outbuf *out,
                                       struct pyr_error *reterr)
{
    const struct schema_id center_id = {.number = known->center_id};
    const struct layout *site = nullptr;
    const struct layout *center = nullptr;

    /* A zero stands for the schema's first message, which is the same in every form. */
    if (rest->count == 0 || rest->data[0] == 0) {
        return PYR_OK;
    }
    TRY_WRAP(decoder_find_layout(schemas->decoder, &known->id, &site, reterr), reterr,
             "cannot read schema %" PRId32 " at the site", known->site_id);
    if (site->format != SCHEMA_PROTOBUF) {
        return PYR_OK;
    }
    TRY_WRAP(decoder_find_layout(schemas->center_decoder, &center_id, &center, reterr), reterr,
             "cannot read schema %" PRId32 " at the center", known->center_id);
    TRY_WRAP(codec_translate_position(site, center, rest, out, reterr), reterr,
             "cannot translate the %s from schema %" PRId32 " to the center's schema %" PRId32,
             field_names[known->kind], known->site_id, known->center_id);
    return PYR_OK;
}

static enum pyr_err translate_field(struct forwarder *forwarder,
                                    const struct forward_topic *topic,
                                    enum field_kind kind,
                                    struct center_record *record,
                                    struct pyr_error *reterr)
{
    struct bytes *field = kind == FIELD_KEY ? &record->view.key : &record->view.value;
    const char *header_name = kind == FIELD_KEY ? SCHEMA_KEY_HEADER : SCHEMA_VALUE_HEADER;
    struct record_header header = {0};
    struct schema_framing framing;
    struct known_id *known = nullptr;

    if (topic->is_raw[kind]) {
        return PYR_OK;
    }
    (void)record_header_find(&record->view, bytes_of_text(header_name), &header);
    if (!schema_framing_parse(*field, header.value, &framing)) {
        return PYR_OK;
    }
    if (!forwarder->schemas) {
        forwarder->schemas = open_forward_schemas(forwarder);
    }
    TRY(find_known_id(forwarder, (struct known_id){.topic = topic, .kind = kind, .id = framing.id},
                      &known, reterr));
    bool is_in_header = header.value.data != nullptr;
    bool is_id = known->use != ID_UNREGISTERED;
    if (is_id && !is_in_header) {
        TRY(check_framing(forwarder, known, *field, &is_id, reterr));
    }
    if (!is_id) {
        return PYR_OK;
    }
    TRY(ensure_center_id(forwarder, known, reterr));

    struct outbuf *out = &forwarder->schemas->rewritten[kind];
    struct bytes rest = is_in_header ? framing.header_rest : framing.data;
    uint8_t prefix[SCHEMA_PREFIX_BYTES] = {0};
    put_be32(prefix + 1, (uint32_t)known->center_id);
    outbuf_clear(out);
    outbuf_put(out, (struct bytes){prefix, sizeof prefix});
    TRY(translate_position(forwarder->schemas, known, &rest, out, reterr));
    outbuf_put(out, rest);
    if (out->has_failed) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a translated record");
    }
    *(is_in_header ? &record->schema_headers[kind] : field) = outbuf_bytes(out);
    return PYR_OK;
}

enum pyr_err schemas_translate(struct forwarder *forwarder,
                               const struct forward_topic *topic,
                               struct center_record *record,
                               struct pyr_error *reterr)
{
    TRY(translate_field(forwarder, topic, FIELD_KEY, record, reterr));
    return translate_field(forwarder, topic, FIELD_VALUE, record, reterr);
}
