/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Versions and schemas, as they are stored and as responses show them.
 *
 * A stored schema is an object with the members of the REST API, and with "guid", "hash" and, for
 * Protobuf, "descriptor" and "was_descriptor" (see schema/parse/check.h). The hash identifies its
 * content. It is also the GUID, unless the schema was imported with another one.
 */
#include <inttypes.h>
#include <strings.h>

#include "base/parse.h"
#include "protocol/registry/internal.h"

enum pyr_err versions_read(struct registry_call *call,
                           struct bytes subject,
                           struct subject_versions *ret_versions,
                           struct pyr_error *reterr)
{
    struct subject_versions versions = {.items =
                                            region_alloc(&call->region, 0, sizeof *versions.items)};
    size_t capacity = 0;

    storage_scan(call, key_of_version(subject, KEY_ALL));
    for (struct bytes key, value; versions.items && storage_next(call, &key, &value);) {
        if (versions.count == capacity) {
            capacity = MAX(2 * capacity, 16);
            struct subject_version *larger = region_alloc(&call->region, capacity, sizeof *larger);
            versions.items =
                larger ? memcpy(larger, versions.items, versions.count * sizeof *larger) : nullptr;
        }
        if (versions.items && subject_version_get(key, value, &versions.items[versions.count])) {
            versions.items[versions.count++].subject = subject;
        }
    }
    versions.count = versions.items ? versions.count : 0;
    for (size_t index = 0; index < versions.count; index++) {
        versions.latest =
            versions.items[index].is_deleted ? versions.latest : &versions.items[index];
    }
    *ret_versions = versions;
    TRY(storage_scan_error(call, reterr));
    return registry_charge(call, reterr);
}

enum pyr_err versions_require(struct registry_call *call,
                              bool with_deleted,
                              struct subject_versions *ret_versions,
                              struct pyr_error *reterr)
{
    TRY(versions_read(call, call->subject, ret_versions, reterr));
    if (with_deleted ? ret_versions->count > 0 : ret_versions->latest != nullptr) {
        return PYR_OK;
    }
    return registry_refuse(call, REFUSAL_NO_SUBJECT, reterr, "Subject '%.*s' not found.",
                           TEXT_ARGS(call->subject));
}

bool version_is_latest(const char *name)
{
    return strcasecmp(name, "latest") == 0 || strcmp(name, "-1") == 0;
}

enum pyr_err version_of_path(struct registry_call *call,
                             bool with_deleted,
                             struct subject_version *ret_version,
                             struct pyr_error *reterr)
{
    const char *name = call->request->args[1];
    bool is_latest = version_is_latest(name);
    struct subject_versions versions;
    int64_t number = 0;

    *ret_version = (struct subject_version){.number = 0};
    if (!is_latest &&
        parse_number(name, (struct parse_range){1, INT32_MAX}, &number, nullptr) != PYR_OK) {
        return registry_refuse(call, REFUSAL_BAD_VERSION, reterr,
                               "The specified version '%.40s' is not a valid version id. Allowed "
                               "values are between [1, 2^31-1] and the string \"latest\"",
                               name);
    }
    TRY(versions_require(call, with_deleted, &versions, reterr));
    for (const struct subject_version *one = versions.items; one < versions.items + versions.count;
         one++) {
        bool is_wanted =
            is_latest ? one == versions.latest || !versions.latest : one->number == number;
        if (is_wanted && (with_deleted || !one->is_deleted)) {
            *ret_version = *one;
        }
    }
    return ret_version->number > 0
               ? PYR_OK
               : registry_refuse(call, REFUSAL_NO_VERSION, reterr, "Version %s not found.", name);
}

enum pyr_err schema_read(struct registry_call *call,
                         int32_t id,
                         struct json_node **ret_schema,
                         struct pyr_error *reterr)
{
    TRY(storage_get_json(call, key_of_id("schema", id), ret_schema, reterr));
    return *ret_schema ? PYR_OK
                       : registry_refuse(call, REFUSAL_NO_SCHEMA, reterr,
                                         "Schema %" PRId32 " not found", id);
}

void version_write(struct registry_call *call, const struct subject_version *version, bool removes)
{
    uint8_t data[SUBJECT_VERSION_BYTES];
    struct bytes value = {0};
    struct bytes state = {0};

    if (!removes) {
        subject_version_put(version, data);
        value = (struct bytes){data, sizeof data};
        state = bytes_of_text(version->is_deleted ? "deleted" : "live");
    }
    storage_put(call, key_of_version(version->subject, version->number), value);
    storage_put(call, key_of_use(version->id.number, version), state);
}

void references_write(struct registry_call *call,
                      int32_t id,
                      const struct json_node *schema,
                      const char *state)
{
    JSON_FOREACH (reference, json_get(schema, "references")) {
        storage_put(call,
                    key_of_reference(json_text(json_get(reference, "subject")),
                                     json_get_int(reference, "version", 0), id),
                    state ? bytes_of_text(state) : (struct bytes){0});
    }
}

/* A client that sends descriptors caches the schema in the response, and cannot parse its text. */
static bool wants_descriptor(const struct registry_call *call)
{
    const char *format = http_query(call->request, "format");
    const struct bytes sent = json_text(json_get(call->body, "schema"));

    return format ? strcmp(format, "serialized") == 0
                  : sent.data && !memchr(sent.data, ' ', sent.count) &&
                        !memchr(sent.data, ';', sent.count);
}

struct bytes schema_text(const struct json_node *schema)
{
    struct bytes text = json_text(json_get(schema, "schema"));

    /* libprotobuf prints an empty line at the end, and Confluent's registry does not. */
    if (text.count >= 2 && memcmp(text.data + text.count - 2, "\n\n", 2) == 0) {
        text.count--;
    }
    return text;
}

void schema_put_members(const struct registry_call *call,
                        struct outbuf *out,
                        const struct json_node *schema)
{
    static const char *const names[] = {"schemaType", "references", "metadata", "ruleSet"};
    /* Neither the printed text nor the descriptor alone has the positions of nested messages. */
    bool is_exact = registry_flag(call, "exact");
    const struct json_node *descriptor =
        is_exact || wants_descriptor(call) ? json_get(schema, "descriptor") : nullptr;

    for (size_t index = 0; index < COUNT_OF(names); index++) {
        const struct json_node *member = json_get(schema, names[index]);
        if (member &&
            !json_text_is(member, "AVRO")) { /* Clients' tests expect the default to be left out. */
            outbuf_format(out, "\"%s\":", names[index]);
            json_tree_put(out, member);
            outbuf_put_text(out, ",");
        }
    }
    if (is_exact && descriptor && !json_get(schema, "was_descriptor")) {
        outbuf_put_text(out, "\"was_text\":true,");
    }
    outbuf_put_text(out, "\"schema\":");
    outbuf_put_string(out, descriptor ? json_text(descriptor) : schema_text(schema));
}

void version_put_with_schema(const struct registry_call *call,
                             struct outbuf *out,
                             const struct subject_version *version,
                             const struct json_node *schema)
{
    outbuf_put_text(out, "{\"subject\":");
    outbuf_put_string(out, version->subject);
    outbuf_format(out, ",\"version\":%" PRId32 ",\"id\":%" PRId32 ",%s", version->number,
                  version->id.number, version->is_deleted ? "\"deleted\":true," : "");
    outbuf_format(out, "\"guid\":\"%.*s\",", TEXT_ARGS(json_text(json_get(schema, "guid"))));
    schema_put_members(call, out, schema);
    outbuf_put_text(out, "}");
}

enum pyr_err version_put_object(struct registry_call *call,
                                struct outbuf *out,
                                const struct subject_version *version,
                                struct pyr_error *reterr)
{
    struct json_node *schema = nullptr;

    TRY(schema_read(call, version->id.number, &schema, reterr));
    version_put_with_schema(call, out, version, schema);
    return PYR_OK;
}
