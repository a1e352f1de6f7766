/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The requests that carry a schema: registering it, looking it up, and testing its compatibility.
 *
 * Every producer sends its schemas when it starts, nearly always exactly as they were registered. A
 * version therefore keeps a hash of the request that created it, and such a request needs no
 * worker.
 */
#include <inttypes.h>

#include "protocol/http/schemas.h"
#include "protocol/registry/internal.h"
#include "schema/client/documents.h"
#include "schema/client/remote.h"
#include "schema/codec/logical.h"
#include "schema/parse/check.h"
#include "security/credential.h"

/* The schema in a request. */
struct candidate {
    struct registry_call *call;
    struct subject_settings settings;
    struct subject_versions versions;
    struct json_node *given; /* In the form of a stored schema, with the text of the request. */
    uint8_t text_hash[SCHEMA_GUID_BYTES];
    bool was_text; /* `given` has a Protobuf descriptor in place of the text that was registered. */

    /* Set by check_candidate and identify_candidate. */
    struct json_node *compiled; /* The worker's result. */
    struct json_node *stored; /* In the form of a stored schema, but without GUID and descriptor. */
    uint8_t hash[SCHEMA_GUID_BYTES];
    int32_t known_id; /* The id that a schema with this hash has, or 0. */
};

/* -- The form of a stored schema -- */

static void put_member(struct outbuf *out, const char *name, const struct json_node *value)
{
    if (json_first(value)) {
        outbuf_format(out, ",\"%s\":", name);
        json_tree_put(out, value);
    }
}

/* Hash and parse the object in @text, and free that. */
static enum pyr_err finish_form(struct registry_call *call,
                                struct outbuf *text,
                                uint8_t *ret_hash,
                                struct json_node **ret_schema,
                                struct pyr_error *reterr)
{
    uint8_t hash[WIRE_HASH_BYTES_MAX];
    const struct bytes copy = region_copy(&call->region, outbuf_bytes(text));
    bool is_whole = !text->has_failed && !call->region.has_failed &&
                    credential_hash(CREDENTIAL_SHA_256, copy, hash);

    outbuf_free(text);
    TRY(registry_charge(call, reterr));
    if (!is_whole) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a schema");
    }
    memcpy(ret_hash, hash, SCHEMA_GUID_BYTES);
    return json_tree_parse(copy, &call->region, ret_schema, reterr);
}

/* Append @reference with the number of its version, which the request may leave open. */
static enum pyr_err put_reference(struct registry_call *call,
                                  struct outbuf *out,
                                  const struct json_node *reference,
                                  struct pyr_error *reterr)
{
    const struct bytes subject = json_text(json_get(reference, "subject"));
    int64_t number = json_get_int(reference, "version", -1);
    struct subject_versions versions = {.latest = nullptr};

    if (json_text(json_get(reference, "name")).count == 0 || subject.count == 0 || number < -1 ||
        number > INT32_MAX) {
        return registry_refuse(call, REFUSAL_BAD_SCHEMA, reterr,
                               "Invalid schema: a reference needs a name, a subject and a version");
    }
    TRY(registry_check_subject(call, subject, reterr));
    TRY(registry_require(call, ACL_READ, subject, reterr));
    TRY(number < 0 ? versions_read(call, subject, &versions, reterr) : PYR_OK);
    outbuf_put_text(out, "{\"name\":");
    outbuf_put_string(out, json_text(json_get(reference, "name")));
    outbuf_put_text(out, ",\"subject\":");
    outbuf_put_string(out, subject);
    outbuf_format(out, ",\"version\":%" PRId64 "}",
                  versions.latest ? versions.latest->number : MAX(number, 0));
    return PYR_OK;
}

static enum pyr_err put_given(const struct candidate *candidate,
                              enum schema_format format,
                              struct outbuf *out,
                              struct pyr_error *reterr)
{
    const struct json_node *body = candidate->call->body;
    const struct json_node *references = json_get(body, "references");

    outbuf_format(out, "{\"normalize\":%d,\"schemaType\":\"%s\",\"schema\":",
                  candidate->settings.normalizes, schema_format_names[format]);
    outbuf_put_string(out, json_text(json_get(body, "schema")));
    JSON_FOREACH (reference, references) {
        outbuf_put_text(out, reference == json_first(references) ? ",\"references\":[" : ",");
        TRY(put_reference(candidate->call, out, reference, reterr));
        outbuf_put_text(out, reference->next ? "" : "]");
    }
    put_member(out, "metadata", json_get(body, "metadata"));
    put_member(out, "ruleSet", json_get(body, "ruleSet"));
    outbuf_put_text(out, "}");
    return PYR_OK;
}

/* Remove the empty members of @object, which clients send or omit as they like, and sort the
 * rest. */
static void tidy_object(struct registry_call *call, struct json_node *object)
{
    for (struct json_node *member = json_first(object), *next; member; member = next) {
        next = member->next;
        if (member->kind == JSON_NULL || (member->kind >= JSON_ARRAY && !member->child)) {
            json_remove(member);
        }
    }
    if (object) {
        json_tree_sort(object, &call->region);
    }
}

/* Read the request's schema into @candidate, whose `call` and `settings` are set. */
static enum pyr_err read_candidate(struct candidate *candidate, struct pyr_error *reterr)
{
    struct registry_call *call = candidate->call;
    enum schema_format format = schema_format_named(json_get(call->body, "schemaType"));
    const struct bytes text = json_text(json_get(call->body, "schema"));
    struct outbuf form = registry_buffer(call);

    if (text.count == 0 || format == SCHEMA_FORMAT_COUNT) {
        return registry_refuse(call, REFUSAL_BAD_SCHEMA, reterr,
                               "Invalid schema: 'schema' must be a string that is not empty, and "
                               "'schemaType' one of AVRO, PROTOBUF and JSON");
    }
    const struct json_node *references = json_get(call->body, "references");
    if (references && references->kind != JSON_ARRAY && references->kind != JSON_NULL) {
        return registry_refuse(call, REFUSAL_BAD_SCHEMA, reterr,
                               "Invalid schema: 'references' must be an array");
    }
    if (text.count > SCHEMA_TEXT_BYTES_MAX) {
        return registry_refuse(call, REFUSAL_TOO_LARGE, reterr,
                               "Schema is too large: it has %zu bytes, and the limit is %d",
                               text.count, SCHEMA_TEXT_BYTES_MAX);
    }
    candidate->settings.normalizes |= registry_flag(call, "normalize");
    candidate->was_text = json_is(json_get(call->body, "was_text"), JSON_TRUE);
    tidy_object(call, json_get(call->body, "metadata"));
    tidy_object(call, json_get(call->body, "ruleSet"));
    enum pyr_err err = put_given(candidate, format, &form, reterr);
    if (err != PYR_OK) {
        outbuf_free(&form);
        return err;
    }
    TRY(finish_form(call, &form, candidate->text_hash, &candidate->given, reterr));
    return versions_read(call, call->subject, &candidate->versions, reterr);
}

/* -- The worker -- */

static enum pyr_err load_referenced(void *ctx,
                                    struct bytes subject,
                                    int64_t number,
                                    struct json_node **ret_schema,
                                    struct pyr_error *reterr)
{
    struct registry_call *call = ctx;
    const struct registry_key key = key_of_version(subject, number);
    struct subject_version version;
    struct bytes value;

    TRY(storage_get(call, key, &value, reterr));
    if (!subject_version_get(bytes_of_text(key.text), value, &version)) {
        return registry_refuse(call, REFUSAL_BAD_SCHEMA, reterr,
                               "Invalid schema: it refers to version %" PRId64
                               " of the subject '%.*s', which does not exist",
                               number, TEXT_ARGS(subject));
    }
    return schema_read(call, version.id.number, ret_schema, reterr);
}

/* Like load_referenced. A new schema passes all that it refers to on to its own readers, so the
 * caller must be allowed to read each of those subjects. */
static enum pyr_err load_if_readable(void *ctx,
                                     struct bytes subject,
                                     int64_t number,
                                     struct json_node **ret_schema,
                                     struct pyr_error *reterr)
{
    TRY(registry_require(ctx, ACL_READ, subject, reterr));
    return load_referenced(ctx, subject, number, ret_schema, reterr);
}

static enum pyr_err put_job(const struct candidate *candidate,
                            const struct subject_version *others,
                            size_t count,
                            struct outbuf *job,
                            struct pyr_error *reterr)
{
    struct registry_call *call = candidate->call;
    const char *level = candidate->settings.level;
    const char *separator = "";

    outbuf_format(job, "{\"normalize\":%s,\"was_text\":%s,",
                  candidate->settings.normalizes ? "true" : "false",
                  candidate->was_text ? "true" : "false");
    outbuf_format(job, "\"backward\":%s,\"forward\":%s,\"schema\":{",
                  strstr(level, "FORWARD") ? "false" : "true",
                  strstr(level, "BACKWARD") ? "false" : "true");
    TRY(documents_put(job, candidate->given, load_if_readable, call, reterr));
    outbuf_put_text(job, "},\"others\":[");
    for (size_t index = strcmp(level, "NONE") == 0 ? 0 : count; index-- > 0;) {
        struct json_node *schema = nullptr;
        if (others[index].is_deleted) {
            continue;
        }
        TRY(schema_read(call, others[index].id.number, &schema, reterr));
        outbuf_format(job, "%s{\"version\":%" PRId32 ",", separator, others[index].number);
        TRY(documents_put(job, schema, load_referenced, call, reterr));
        outbuf_put_text(job, "}");
        separator = ",";
    }
    outbuf_put_text(job, "]}");
    return PYR_OK;
}

static enum pyr_err run_schema_job(struct registry_call *call, struct pyr_error *reterr)
{
    struct worker_call run = {.kind = WORKER_SCHEMA,
                              .job = outbuf_bytes(&call->job),
                              .timeout_ms = SCHEMA_CHECK_MS,
                              .result = &call->result};

    http_queue_leave(&call->registry->commits, &call->commit_ticket); /* The job may be slow. */
    outbuf_clear(&call->result);
    TRY(registry_charge(call, reterr));
    enum pyr_err err = worker_call_run(call->registry->api, call->request, &run, reterr);
    if (err == PYR_ERR_TIMEOUT) { /* The machine may only be busy, so the client should retry. */
        err_wrap(reterr, "the node is busy, or the schema is too complex");
    }
    if (err == PYR_ERR_TOO_LARGE) {
        return registry_refuse(call, REFUSAL_TOO_LARGE, reterr, "Schema is too large: %s",
                               reterr->message);
    }
    return err == PYR_OK ? registry_charge(call, reterr) : err;
}

/* Have the worker compile @candidate, and compare it with the live ones of the @count @others. */
static enum pyr_err check_candidate(struct candidate *candidate,
                                    const struct subject_version *others,
                                    size_t count,
                                    struct pyr_error *reterr)
{
    struct registry_call *call = candidate->call;
    struct outbuf job = registry_buffer(call);
    enum pyr_err err = put_job(candidate, others, count, &job, reterr);
    bool is_new = !bytes_equal(outbuf_bytes(&job), outbuf_bytes(&call->job));

    outbuf_free(&call->job);
    call->job = job;
    if (err == PYR_OK && is_new) {
        err = run_schema_job(call, reterr);
    }
    if (err != PYR_OK) { /* The job has no result that could be used again. */
        outbuf_free(&call->job);
        TRY(call->lacks_memory ? registry_charge(call, reterr) : PYR_OK);
    }
    if (call->error_number == 0 &&
        (err == PYR_ERR_INVALID || err == PYR_ERR_UNSUPPORTED || err == PYR_ERR_TOO_LARGE)) {
        return registry_refuse(call,
                               err == PYR_ERR_TOO_LARGE ? REFUSAL_TOO_LARGE : REFUSAL_BAD_SCHEMA,
                               reterr, "Invalid schema: %s", reterr->message);
    }
    TRY(err);
    return json_tree_parse(outbuf_bytes(&call->result), &call->region, &candidate->compiled,
                           reterr);
}

/* Compare @candidate with the versions that its subject's level names. */
static enum pyr_err check_by_level(struct candidate *candidate, struct pyr_error *reterr)
{
    const struct subject_versions *versions = &candidate->versions;

    if (strstr(candidate->settings.level, "TRANSITIVE")) {
        return check_candidate(candidate, versions->items, versions->count, reterr);
    }
    return check_candidate(candidate, versions->latest, versions->latest != nullptr, reterr);
}

/* Like identify_candidate, with @text as the text to store. */
static enum pyr_err identify_text(struct candidate *candidate,
                                  struct bytes text,
                                  bool inherits,
                                  struct pyr_error *reterr)
{
    static const char *const inherited[] = {"metadata", "ruleSet"};
    struct registry_call *call = candidate->call;
    struct outbuf form = registry_buffer(call);
    struct json_node *latest = nullptr;
    struct bytes value;

    if (inherits && candidate->versions.latest) {
        TRY(schema_read(call, candidate->versions.latest->id.number, &latest, reterr));
    }
    outbuf_put_text(&form, "{\"schemaType\":");
    outbuf_put_string(&form, json_text(json_get(candidate->given, "schemaType")));
    outbuf_put_text(&form, ",\"schema\":");
    outbuf_put_string(&form, text);
    put_member(&form, "references", json_get(candidate->given, "references"));
    for (size_t index = 0; index < COUNT_OF(inherited); index++) {
        const struct json_node *own = json_get(candidate->given, inherited[index]);
        put_member(&form, inherited[index], own ? own : json_get(latest, inherited[index]));
    }
    outbuf_put_text(&form, "}");
    TRY(finish_form(call, &form, candidate->hash, &candidate->stored, reterr));
    TRY(storage_get(call, key_of_guid(candidate->hash), &value, reterr));
    candidate->known_id = key_number(value);
    return PYR_OK;
}

/* Set `stored`, `hash` and `known_id`. If @inherits, metadata and rules that the request lacks are
 * those of the latest version. */
static enum pyr_err identify_candidate(struct candidate *candidate,
                                       bool inherits,
                                       struct pyr_error *reterr)
{
    const struct json_node *old_text = json_get(candidate->compiled, "old_schema");

    /* A schema that version 0.4.0 has stored must keep its id. */
    if (old_text) {
        TRY(identify_text(candidate, json_text(old_text), inherits, reterr));
        if (candidate->known_id != 0) {
            return PYR_OK;
        }
    }
    return identify_text(candidate, json_text(json_get(candidate->compiled, "schema")), inherits,
                         reterr);
}

/* Return the latest version that is known to have the schema of @candidate, or NULL. */
static const struct subject_version *find_version(const struct candidate *candidate,
                                                  bool with_deleted)
{
    const struct subject_version *found = nullptr;

    for (size_t index = 0; index < candidate->versions.count; index++) {
        const struct subject_version *one = &candidate->versions.items[index];
        bool is_same =
            memcmp(one->text_hash, candidate->text_hash, SCHEMA_GUID_BYTES) == 0 ||
            (candidate->stored && (one->id.number == candidate->known_id ||
                                   memcmp(one->id.guid, candidate->hash, SCHEMA_GUID_BYTES) == 0));
        found = is_same && (with_deleted || !one->is_deleted) ? one : found;
    }
    return found;
}

/* -- Looking up and testing -- */

static enum pyr_err begin_reading(struct registry_call *call,
                                  struct candidate *ret_candidate,
                                  struct pyr_error *reterr)
{
    *ret_candidate = (struct candidate){.call = call};
    TRY(registry_take_subject(call, ACL_DESCRIBE, reterr));
    TRY(registry_may(call, ACL_WRITE, call->subject)
            ? PYR_OK
            : registry_require(call, ACL_READ, call->subject, reterr));
    TRY(settings_read(call, &ret_candidate->settings, reterr));
    return read_candidate(ret_candidate, reterr);
}

enum pyr_err registry_look_up(struct registry_call *call, struct pyr_error *reterr)
{
    bool with_deleted = registry_flag(call, "deleted");
    struct candidate candidate;

    TRY(begin_reading(call, &candidate, reterr));
    if (with_deleted ? candidate.versions.count == 0 : !candidate.versions.latest) {
        return registry_refuse(call, REFUSAL_NO_SUBJECT, reterr, "Subject '%.*s' not found.",
                               TEXT_ARGS(call->subject));
    }
    for (int round = 0; round < 2 && !find_version(&candidate, with_deleted); round++) {
        TRY(check_candidate(&candidate, nullptr, 0, reterr));
        TRY(identify_candidate(&candidate, round == 1, reterr));
    }
    const struct subject_version *version = find_version(&candidate, with_deleted);
    if (!version) {
        return registry_refuse(call, REFUSAL_NO_SCHEMA, reterr, "Schema not found");
    }
    return version_put_object(call, &call->response, version, reterr);
}

enum pyr_err registry_test_compatibility(struct registry_call *call, struct pyr_error *reterr)
{
    const char *name = call->request->args[1];
    struct candidate candidate;
    struct subject_version version;
    enum pyr_err err = PYR_OK;

    TRY(begin_reading(call, &candidate, reterr));
    if (!name || (!candidate.versions.latest && version_is_latest(name))) {
        err = check_by_level(&candidate, reterr);
    } else if (version_of_path(call, false, &version, reterr) == PYR_OK) {
        err = check_candidate(&candidate, &version, 1, reterr);
    } else if (call->error_number == REFUSAL_NO_SUBJECT) {
        return registry_refuse(call, REFUSAL_NO_VERSION, reterr, "Version %s not found.", name);
    } else {
        return reterr->code;
    }
    if (call->error_number == REFUSAL_BAD_SCHEMA && registry_flag(call, "verbose")) {
        call->request->status = 200; /* As in Confluent's registry, this is a verdict. */
        outbuf_put_text(&call->response, "{\"is_compatible\":false,\"messages\":[");
        outbuf_put_string(&call->response, bytes_of_text(reterr->message));
        outbuf_put_text(&call->response, "]}");
        call->error_number = 0;
        return PYR_OK;
    }
    TRY(err);
    const struct json_node *messages = json_get(candidate.compiled, "messages");
    outbuf_format(&call->response, "{\"is_compatible\":%s",
                  json_first(messages) ? "false" : "true");
    if (messages && registry_flag(call, "verbose")) {
        outbuf_put_text(&call->response, ",\"messages\":");
        json_tree_put(&call->response, messages);
    }
    outbuf_put_text(&call->response, "}");
    return PYR_OK;
}

/* -- Layouts -- */

/* Add the writes that store the layout of @candidate for the schema @id. */
static void write_layout(const struct candidate *candidate, int32_t id)
{
    struct registry_call *call = candidate->call;
    struct outbuf *layout = &call->response; /* It is still empty. */

    (void)outbuf_decode_base64(layout, json_text(json_get(candidate->compiled, "layout")));
    storage_put(call, key_of_id("layout", id), outbuf_bytes(layout));
    storage_put(call, key_of_compiler(id), bytes_of_text(PYR_VERSION));
    layout->count = 0;
}

/* Replace the text of the stored schema in @candidate with its descriptor, if it has one. Only the
 * descriptor keeps the positions by which records name nested messages. */
static void use_descriptor(struct candidate *candidate)
{
    const struct json_node *descriptor = json_get(candidate->given, "descriptor");
    struct json_node *schema = json_get(candidate->given, "schema");

    if (descriptor && schema) {
        schema->text = json_text(descriptor);
        candidate->was_text = !json_get(candidate->given, "was_descriptor");
    }
}

enum pyr_err schema_recompile(struct registry_call *call, int32_t id, struct pyr_error *reterr)
{
    struct candidate candidate = {.call = call, .settings.level = "NONE"};
    struct bytes version;

    TRY(storage_get(call, key_of_compiler(id), &version, reterr));
    if (compiler_is_current(version)) {
        return PYR_OK;
    }
    TRY(schema_read(call, id, &candidate.given, reterr));
    use_descriptor(&candidate);
    enum pyr_err err = check_candidate(&candidate, nullptr, 0, reterr);
    if (err == PYR_OK) {
        write_layout(&candidate, id);
        outbuf_put_text(&call->response, "the layout was replaced"); /* For the audit log. */
    }
    if (err == PYR_OK || call->error_number == 0) {
        return err;
    }
    /* This version refuses a text that an older one accepted. Its records must stay readable, and
     * each lookup must not cost another worker. */
    err_wrap(reterr, "schema %" PRId32 " stays as an older version of Pyralog compiled it", id);
    http_api_warn(call->registry->api, "schema_not_compiled", reterr->message);
    call->error_number = 0;
    storage_put(call, key_of_compiler(id), bytes_of_text(PYR_VERSION));
    outbuf_put_text(&call->response, "the layout was kept");
    return PYR_OK;
}

/* -- Registering -- */

static void put_guid(struct outbuf *out, const char *name, const uint8_t *guid)
{
    char data[40];
    struct strbuf text = strbuf_of(data, sizeof data);

    logical_put_uuid(&text, guid);
    outbuf_format(out, ",\"%s\":\"%s\"", name, data);
}

/* Mark @id, which no schema has now, as used. An import may choose any id that was never used. */
static enum pyr_err claim_id(struct registry_call *call, int32_t id, struct pyr_error *reterr)
{
    const struct registry_key key = {UNUSED_IDS_KEY};
    struct outbuf *ranges = &call->response; /* It is still empty. */
    struct bytes unused;

    if (id == call->next_id) {
        call->next_id++;
        return PYR_OK;
    }
    TRY(storage_get(call, key, &unused, reterr));
    bool was_used = id < call->next_id && !id_ranges_have(unused, id);
    if (was_used && !registry_flag(call, "force")) { /* REG-1 */
        return registry_refuse(call, REFUSAL_NOT_PERMITTED, reterr,
                               OVERWRITE_REFUSAL
                               " %" PRId32 " is not permitted: a schema that was deleted "
                               "permanently had this id, or attached records may have it. If no "
                               "record has it for another schema, add ?force=true, or "
                               "--reuse-schema-ids for pyralog migrate.",
                               id);
    }
    id_ranges_put_without(ranges, unused, (struct id_range){id, id + 1});
    id_ranges_put(ranges, (struct id_range){call->next_id, id});
    storage_put(call, key, outbuf_bytes(ranges));
    ranges->count = 0;
    call->next_id = MAX(call->next_id, id + 1);
    return PYR_OK;
}

/* Add the writes that store @candidate as the new schema @id, and return its stored form. */
static enum pyr_err write_schema(const struct candidate *candidate,
                                 const struct schema_id *id,
                                 struct json_node **ret_schema,
                                 struct pyr_error *reterr)
{
    struct registry_call *call = candidate->call;
    const struct bytes descriptor = json_text(json_get(candidate->compiled, "descriptor"));
    struct outbuf *text = &call->response; /* It is still empty. */
    struct bytes holder;
    char number[16];

    TRY(claim_id(call, id->number, reterr));
    json_tree_put(text, candidate->stored);
    text->count -= text->count > 0; /* More members follow. */
    put_guid(text, "guid", id->guid);
    put_guid(text, "hash", candidate->hash);
    if (descriptor.data) {
        outbuf_put_text(text, ",\"descriptor\":");
        outbuf_put_string(text, descriptor);
    }
    if (json_get(candidate->compiled, "was_descriptor")) {
        outbuf_put_text(text, ",\"was_descriptor\":true");
    }
    outbuf_put_text(text, "}");
    storage_put(call, key_of_id("schema", id->number), outbuf_bytes(text));
    const struct bytes stored = region_copy(&call->region, outbuf_bytes(text));
    TRY(registry_charge(call, reterr));
    TRY(json_tree_parse(stored, &call->region, ret_schema, reterr));
    text->count = 0;
    write_layout(candidate, id->number);

    /* An import can bring the same schema with several ids. The first keeps the hash and GUID. */
    (void)snprintf(number, sizeof number, "%010" PRId32, id->number);
    TRY(storage_get(call, key_of_guid(id->guid), &holder, reterr));
    if (!holder.data) {
        storage_put(call, key_of_guid(id->guid), bytes_of_text(number));
    }
    if (candidate->known_id == 0) {
        storage_put(call, key_of_guid(candidate->hash), bytes_of_text(number));
    }
    return PYR_OK;
}

/* Add the writes that store @candidate as @version, whose subject, number and id are set. */
static enum pyr_err write_version(const struct candidate *candidate,
                                  struct subject_version *version,
                                  struct pyr_error *reterr)
{
    struct registry_call *call = candidate->call;
    struct json_node *existing = nullptr;
    uint8_t hash[SCHEMA_GUID_BYTES];

    TRY(storage_get_json(call, key_of_id("schema", version->id.number), &existing, reterr));
    if (existing && (!logical_parse_uuid(json_text(json_get(existing, "hash")), hash) ||
                     memcmp(hash, candidate->hash, sizeof hash) != 0)) {
        return registry_refuse(call, REFUSAL_NOT_PERMITTED, reterr,
                               OVERWRITE_REFUSAL
                               " %" PRId32 " is not permitted: another schema has this id. GET "
                               "/schemas/ids/ID/subjects lists its subjects.",
                               version->id.number);
    }
    const struct json_node *named = existing                                  ? existing
                                    : candidate->settings.mode == MODE_IMPORT ? call->body
                                                                              : nullptr;
    if (!logical_parse_uuid(json_text(json_get(named, "guid")), version->id.guid)) {
        memcpy(version->id.guid, candidate->hash, SCHEMA_GUID_BYTES);
    }
    TRY(existing ? PYR_OK : write_schema(candidate, &version->id, &existing, reterr));
    memcpy(version->text_hash, candidate->text_hash, SCHEMA_GUID_BYTES);
    version_write(call, version, false);
    references_write(call, version->id.number, candidate->stored, "live");
    TRY(owners_add_version(call, version, candidate->stored, reterr));

    /* The audit log shows the beginning of the response. */
    outbuf_format(&call->response, "{\"id\":%" PRId32 ",\"version\":%" PRId32, version->id.number,
                  version->number);
    put_guid(&call->response, "guid", version->id.guid);
    outbuf_put_text(&call->response, ",");
    schema_put_members(call, &call->response, existing);
    outbuf_put_text(&call->response, "}");
    return PYR_OK;
}

static int64_t next_version_number(const struct subject_versions *versions)
{
    return versions->count > 0 ? versions->items[versions->count - 1].number + INT64_C(1) : 1;
}

/* Refuse to import @candidate as the schema @id, if the records of the import and those of an
 * existing schema with that id would name different messages by the same position. */
static enum pyr_err check_positions(const struct candidate *candidate,
                                    int64_t id,
                                    struct pyr_error *reterr)
{
    struct registry_call *call = candidate->call;
    struct outbuf *layout = &call->response; /* It is still empty. */
    struct bytes existing;

    TRY(storage_get(call, key_of_id("layout", id), &existing, reterr));
    if (!existing.data) {
        return PYR_OK;
    }
    (void)outbuf_decode_base64(layout, json_text(json_get(candidate->compiled, "layout")));
    bool is_match = codec_positions_match(existing, outbuf_bytes(layout), &call->region);
    layout->count = 0;
    TRY(registry_charge(call, reterr));
    if (!is_match) {
        return registry_refuse(call, REFUSAL_NOT_PERMITTED, reterr,
                               OVERWRITE_REFUSAL
                               " %" PRId64 " is not permitted: the schema with this id has other "
                               "Protobuf messages, or has them at other positions.",
                               id);
    }
    return PYR_OK;
}

static enum pyr_err import_candidate(struct candidate *candidate, struct pyr_error *reterr)
{
    struct registry_call *call = candidate->call;
    int64_t id = json_get_int(call->body, "id", 0);
    int64_t number = json_get_int(call->body, "version", 0);

    TRY(registry_require(call, ACL_ALTER_CONFIGS, bytes_of_text(""), reterr));
    number = number > 0 ? number : next_version_number(&candidate->versions);
    if (id <= 0 || id >= INT32_MAX || number > INT32_MAX) {
        return registry_refuse(
            call, REFUSAL_NOT_PERMITTED, reterr,
            "Subject '%.*s' is in import mode, so a new schema needs an id and a version below %d.",
            TEXT_ARGS(call->subject), INT32_MAX);
    }
    TRY(check_candidate(candidate, nullptr, 0, reterr));
    TRY(identify_candidate(candidate, false, reterr));
    for (size_t index = 0; index < candidate->versions.count; index++) {
        const struct subject_version *one = &candidate->versions.items[index];
        if (one->number == number && one->id.number != id) {
            return registry_refuse(call, REFUSAL_NOT_PERMITTED, reterr,
                                   "Version %" PRId64 " of '%.*s' already has the id %" PRId32
                                   ", and not %" PRId64 ".",
                                   number, TEXT_ARGS(call->subject), one->id.number, id);
        }
    }
    TRY(check_positions(candidate, id, reterr));
    return write_version(
        candidate,
        &(struct subject_version){call->subject, (int32_t)number, .id.number = (int32_t)id},
        reterr);
}

static enum pyr_err refuse_incompatible(const struct candidate *candidate, struct pyr_error *reterr)
{
    char data[PYR_ERROR_MESSAGE_MAX];
    struct strbuf reasons = strbuf_of(data, sizeof data);

    JSON_FOREACH (message, json_get(candidate->compiled, "messages")) {
        strbuf_put(&reasons, reasons.count > 0 ? "; " : "");
        strbuf_put_bytes(&reasons, json_text(message));
    }
    return registry_refuse(candidate->call, REFUSAL_INCOMPATIBLE, reterr,
                           "Schema being registered is incompatible with an earlier schema for "
                           "subject \"%.*s\" (%s): %s",
                           TEXT_ARGS(candidate->call->subject), candidate->settings.level, data);
}

static enum pyr_err add_candidate(struct candidate *candidate, struct pyr_error *reterr)
{
    struct registry_call *call = candidate->call;
    int64_t number = next_version_number(&candidate->versions);
    int64_t wanted = json_get_int(call->body, "version", 0);

    if (json_get_int(call->body, "id", 0) > 0 || candidate->settings.mode != MODE_READWRITE) {
        TRY(settings_require_writable(call, &candidate->settings, reterr));
        return registry_refuse(
            call, REFUSAL_NOT_PERMITTED, reterr,
            "Subject '%.*s' is not in import mode, so the registry chooses the id.",
            TEXT_ARGS(call->subject));
    }
    if (wanted > 0 && wanted != number) {
        return registry_refuse(
            call, REFUSAL_BAD_SCHEMA, reterr,
            "Version is not one more than previous version: the next is %" PRId64 ".", number);
    }
    if (number > INT32_MAX || call->next_id == INT32_MAX) {
        return registry_refuse(
            call, REFUSAL_NOT_PERMITTED, reterr,
            "An import has used the highest id or version, so there is no next one.");
    }
    if (json_first(json_get(candidate->compiled, "messages"))) {
        return refuse_incompatible(candidate, reterr);
    }
    int32_t id = candidate->known_id != 0 ? candidate->known_id : call->next_id;
    return write_version(candidate,
                         &(struct subject_version){call->subject, (int32_t)number, .id.number = id},
                         reterr);
}

enum pyr_err registry_register(struct registry_call *call, struct pyr_error *reterr)
{
    struct candidate candidate = {.call = call};

    TRY(registry_take_subject(call, ACL_WRITE, reterr));
    TRY(settings_read(call, &candidate.settings, reterr));
    TRY(read_candidate(&candidate, reterr));
    bool is_import = candidate.settings.mode == MODE_IMPORT;
    if (is_import && json_get_int(call->body, "id", 0) > 0) {
        return import_candidate(&candidate, reterr);
    }
    /* A schema that the subject has is accepted in any mode, so that producers can start. */
    if (!find_version(&candidate, false)) {
        TRY(check_by_level(&candidate, reterr));
        TRY(identify_candidate(&candidate, true, reterr));
    }
    const struct subject_version *version = find_version(&candidate, false);
    if (version) {
        return version_put_object(call, &call->response, version, reterr);
    }
    return is_import ? import_candidate(&candidate, reterr) : add_candidate(&candidate, reterr);
}
