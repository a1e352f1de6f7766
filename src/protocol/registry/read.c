/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The registry's GET requests, except those for settings.
 */
#include <inttypes.h>

#include "base/parse.h"
#include "protocol/registry/internal.h"
#include "schema/codec/logical.h"

/* An array in the response, and the part of it that the query asks for. */
struct result_list {
    struct outbuf *out;
    int64_t skipped_left;
    int64_t left; /* Negative for no limit. */
    bool has_element;
    bool with_live;
    bool with_deleted;
};

static enum pyr_err list_begin(struct registry_call *call,
                               struct result_list *ret_list,
                               struct pyr_error *reterr)
{
    *ret_list = (struct result_list){.out = &call->response,
                                     .left = -1,
                                     .with_live = !registry_flag(call, "deletedOnly"),
                                     .with_deleted = registry_flag(call, "deleted") ||
                                                     registry_flag(call, "deletedOnly")};
    outbuf_put_text(ret_list->out, "[");
    TRY(http_query_int(call->request, "offset", 0, INT32_MAX, &ret_list->skipped_left, reterr));
    return http_query_int(call->request, "limit", -1, INT32_MAX, &ret_list->left, reterr);
}

/* Return whether the caller must write an element, which may be soft-deleted. */
static bool list_admits(struct result_list *list, bool is_deleted)
{
    if (!(is_deleted ? list->with_deleted : list->with_live) || list->left == 0 ||
        list->skipped_left-- > 0) {
        return false;
    }
    outbuf_put_text(list->out, list->has_element ? "," : "");
    list->has_element = true;
    list->left--;
    return true;
}

static enum pyr_err list_end(struct registry_call *call, struct pyr_error *reterr)
{
    outbuf_put_text(&call->response, "]");
    return storage_scan_error(call, reterr);
}

/* -- Lists of subjects -- */

/* Groups a scan, in which the versions of a subject are adjacent, by subject. */
struct subject_run {
    uint8_t name[SUBJECT_BYTES_MAX];
    /* Its latest live version or, if it has none, its latest one. Its number is 0 at first. */
    struct subject_version latest;
};

/* Add @version, or the end of the scan if it is NULL. Return whether that has ended a subject, and
 * store that in @ret_ended. */
static bool run_add(struct subject_run *run,
                    const struct subject_version *version,
                    struct subject_run *ret_ended)
{
    bool has_ended =
        run->latest.number > 0 && (!version || !bytes_equal(version->subject, run->latest.subject));

    if (has_ended) {
        *ret_ended = *run;
        ret_ended->latest.subject.data = ret_ended->name;
    }
    if (version &&
        (has_ended || run->latest.number == 0 || run->latest.is_deleted || !version->is_deleted)) {
        run->latest = *version;
        run->latest.subject.data = memcpy(run->name, version->subject.data, version->subject.count);
    }
    return has_ended;
}

/* Return the next entry of a scan of "version/" or "use/" whose subject the caller may perform
 * @operation on, in @storage. Return NULL at the end. */
static const struct subject_version *next_version(struct registry_call *call,
                                                  enum acl_operation operation,
                                                  struct subject_version *storage)
{
    for (struct bytes key, value; storage_next(call, &key, &value);) {
        bool is_valid = key.data[0] == 'u' ? key_parse_use(key, value, storage)
                                           : subject_version_get(key, value, storage);
        if (is_valid && registry_may(call, operation, storage->subject)) {
            return storage;
        }
    }
    return nullptr;
}

static struct registry_key key_of_query_prefix(const struct registry_call *call)
{
    const char *prefix = http_query(call->request, "subjectPrefix");

    prefix = prefix ? prefix : "";
    if (strncmp(prefix, ":*:", 3) == 0 ||
        strncmp(prefix, ":.:", 3) == 0) { /* Any context, or the default. */
        prefix += 3;
    }
    return key_of_subject("version", bytes_of_text(prefix));
}

static enum pyr_err put_subjects(struct registry_call *call,
                                 struct registry_key prefix,
                                 struct pyr_error *reterr)
{
    struct result_list list;
    struct subject_run run = {.latest.number = 0};
    struct subject_run ended;
    struct subject_version storage;
    const struct subject_version *version = nullptr;

    TRY(list_begin(call, &list, reterr));
    storage_scan(call, prefix);
    do {
        version = next_version(call, ACL_DESCRIBE, &storage);
        if (run_add(&run, version, &ended) && list_admits(&list, ended.latest.is_deleted)) {
            outbuf_put_string(list.out, ended.latest.subject);
        }
    } while (version);
    return list_end(call, reterr);
}

enum pyr_err registry_list_subjects(struct registry_call *call, struct pyr_error *reterr)
{
    return put_subjects(call, key_of_query_prefix(call), reterr);
}

/* Add @version to @list with its schema, unless that was deleted for good since the scan. */
static enum pyr_err list_version(struct registry_call *call,
                                 struct result_list *list,
                                 const struct subject_version *version,
                                 struct pyr_error *reterr)
{
    struct json_node *schema = nullptr;
    bool is_skipped = list->skipped_left > 0;

    if (!is_skipped) {
        TRY(storage_get_json(call, key_of_id("schema", version->id.number), &schema, reterr));
    }
    if ((is_skipped || schema) && list_admits(list, version->is_deleted)) {
        version_put_with_schema(call, list->out, version, schema);
    }
    return PYR_OK;
}

enum pyr_err registry_list_schemas(struct registry_call *call, struct pyr_error *reterr)
{
    bool is_latest_only = registry_flag(call, "latestOnly");
    struct result_list list;
    struct subject_run run = {.latest.number = 0};
    struct subject_run ended;
    struct subject_version storage;
    const struct subject_version *version = nullptr;

    TRY(list_begin(call, &list, reterr));
    storage_scan(call, key_of_query_prefix(call));
    do {
        version = next_version(call, ACL_READ, &storage);
        const struct subject_version *shown = !is_latest_only                  ? version
                                              : run_add(&run, version, &ended) ? &ended.latest
                                                                               : nullptr;
        if (shown) {
            TRY(list_version(call, &list, shown, reterr));
            region_clear(&call->region);
        }
    } while (version && list.left != 0);
    return list_end(call, reterr);
}

/* -- One subject -- */

enum pyr_err registry_list_versions(struct registry_call *call, struct pyr_error *reterr)
{
    struct result_list list;
    struct subject_versions versions;

    TRY(registry_take_subject(call, ACL_DESCRIBE, reterr));
    TRY(list_begin(call, &list, reterr));
    TRY(versions_require(call, list.with_deleted, &versions, reterr));
    for (size_t index = 0; index < versions.count; index++) {
        if (list_admits(&list, versions.items[index].is_deleted)) {
            outbuf_put_int(list.out, versions.items[index].number);
        }
    }
    return list_end(call, reterr);
}

enum pyr_err registry_get_version(struct registry_call *call, struct pyr_error *reterr)
{
    struct subject_version version;

    TRY(readable_version_of_path(call, &version, reterr));
    return version_put_object(call, &call->response, &version, reterr);
}

enum pyr_err registry_get_version_text(struct registry_call *call, struct pyr_error *reterr)
{
    struct subject_version version;
    struct json_node *schema = nullptr;

    TRY(readable_version_of_path(call, &version, reterr));
    TRY(schema_read(call, version.id.number, &schema, reterr));
    outbuf_put(&call->response, schema_text(schema));
    return PYR_OK;
}

enum pyr_err registry_list_referrers(struct registry_call *call, struct pyr_error *reterr)
{
    struct result_list list;
    struct subject_version version;

    TRY(registry_take_subject(call, ACL_DESCRIBE, reterr));
    TRY(version_of_path(call, true, &version, reterr));
    TRY(list_begin(call, &list, reterr));
    storage_scan(call, key_of_reference(call->subject, version.number, KEY_ALL));
    for (struct bytes key, value; storage_next(call, &key, &value);) {
        if (list_admits(&list, !bytes_equal(value, bytes_of_text("live")))) {
            outbuf_put_int(list.out, key_number(key));
        }
    }
    return list_end(call, reterr);
}

/* Return whether @schema has the properties in the query, which has pairs of `key` and `value`. */
static bool has_properties(const struct http_request *request, const struct json_node *schema)
{
    const struct json_node *properties = json_get(json_get(schema, "metadata"), "properties");
    const char *keys[HTTP_QUERY_MAX];
    size_t key_count = 0;
    size_t value_count = 0;
    bool is_match = properties != nullptr;

    for (size_t index = 0; index < HTTP_QUERY_MAX && request->query[index][0]; index++) {
        if (strcmp(request->query[index][0], "key") == 0) {
            keys[key_count++] = request->query[index][1];
        } else if (strcmp(request->query[index][0], "value") == 0 && value_count < key_count) {
            is_match &=
                json_text_is(json_get(properties, keys[value_count++]), request->query[index][1]);
        }
    }
    return is_match;
}

enum pyr_err registry_find_by_metadata(struct registry_call *call, struct pyr_error *reterr)
{
    struct subject_versions versions;
    bool with_deleted = registry_flag(call, "deleted");

    TRY(registry_take_subject(call, ACL_READ, reterr));
    TRY(versions_require(call, with_deleted, &versions, reterr));
    for (size_t index = versions.count; index-- > 0;) {
        const struct subject_version *version = &versions.items[index];
        struct json_node *schema = nullptr;
        TRY(with_deleted || !version->is_deleted
                ? schema_read(call, version->id.number, &schema, reterr)
                : PYR_OK);
        if (has_properties(call->request, schema)) {
            return version_put_object(call, &call->response, version, reterr);
        }
    }
    return registry_refuse(call, REFUSAL_NO_SCHEMA, reterr,
                           "Schema not found: no version of '%.*s' has this metadata.",
                           TEXT_ARGS(call->subject));
}

/* -- One schema -- */

/* Read the schema that the path names by id or GUID. The caller must be able to read a subject
 * that has it. */
static enum pyr_err schema_of_path(struct registry_call *call,
                                   int32_t *ret_id,
                                   struct json_node **ret_schema,
                                   struct pyr_error *reterr)
{
    const char *name = call->request->args[0];
    uint8_t guid[SCHEMA_GUID_BYTES];
    struct subject_version storage;
    struct bytes value;
    int64_t id = 0;

    if (logical_parse_uuid(bytes_of_text(name), guid)) {
        TRY(storage_get(call, key_of_guid(guid), &value, reterr));
        id = key_number(value);
    } else if (parse_number(name, (struct parse_range){INT32_MIN, INT32_MAX}, &id, nullptr) !=
               PYR_OK) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "HTTP 404 Not Found");
    }
    *ret_id = (int32_t)id;
    if (id <= 0) {
        return registry_refuse(call, REFUSAL_NO_SCHEMA, reterr, "Schema %.64s not found", name);
    }
    TRY(schema_read(call, *ret_id, ret_schema, reterr));
    if (call->is_unrestricted) {
        return PYR_OK;
    }
    storage_scan(call, key_of_use(*ret_id, nullptr));
    bool is_allowed = next_version(call, ACL_READ, &storage) != nullptr;
    TRY(storage_scan_error(call, reterr));
    return is_allowed ? PYR_OK
                      : err_set(reterr, PYR_ERR_DENIED,
                                "permission denied: user '%s' needs an ACL that allows 'read' on a "
                                "subject that has schema %" PRId64,
                                call->request->user, id);
}

enum pyr_err registry_get_schema(struct registry_call *call, struct pyr_error *reterr)
{
    struct json_node *schema = nullptr;
    int32_t id = 0;

    TRY(schema_of_path(call, &id, &schema, reterr));
    outbuf_put_text(&call->response, "{");
    if (strchr(call->request->args[0], '-')) { /* The path has a GUID. */
        outbuf_format(&call->response, "\"id\":%" PRId32 ",", id);
    }
    schema_put_members(call, &call->response, schema);
    outbuf_put_text(&call->response, "}");
    return PYR_OK;
}

enum pyr_err registry_get_schema_text(struct registry_call *call, struct pyr_error *reterr)
{
    struct json_node *schema = nullptr;
    int32_t id = 0;

    TRY(schema_of_path(call, &id, &schema, reterr));
    outbuf_put(&call->response, schema_text(schema));
    return PYR_OK;
}

enum pyr_err registry_list_schema_subjects(struct registry_call *call, struct pyr_error *reterr)
{
    struct json_node *schema = nullptr;
    int32_t id = 0;

    TRY(schema_of_path(call, &id, &schema, reterr));
    return put_subjects(call, key_of_use(id, nullptr), reterr);
}

enum pyr_err registry_list_schema_versions(struct registry_call *call, struct pyr_error *reterr)
{
    struct result_list list;
    struct subject_version version;
    struct json_node *schema = nullptr;
    int32_t id = 0;

    TRY(schema_of_path(call, &id, &schema, reterr));
    TRY(list_begin(call, &list, reterr));
    storage_scan(call, key_of_use(id, nullptr));
    while (next_version(call, ACL_DESCRIBE, &version)) {
        if (list_admits(&list, version.is_deleted)) {
            outbuf_put_text(list.out, "{\"subject\":");
            outbuf_put_string(list.out, version.subject);
            outbuf_format(list.out, ",\"version\":%" PRId32 "}", version.number);
        }
    }
    return list_end(call, reterr);
}

/* -- What the registry has -- */

enum pyr_err registry_list_types(struct registry_call *call, struct pyr_error *)
{
    outbuf_put_text(&call->response, "[\"JSON\",\"PROTOBUF\",\"AVRO\"]");
    return PYR_OK;
}

enum pyr_err registry_list_contexts(struct registry_call *call, struct pyr_error *)
{
    outbuf_put_text(&call->response, "[\".\"]");
    return PYR_OK;
}

/* New clients ask for associations by default, and go on if they get 404 with this body. */
enum pyr_err registry_refuse_left_out(struct registry_call *, struct pyr_error *reterr)
{
    return err_set(
        reterr, PYR_ERR_NOT_FOUND,
        "Pyralog's schema registry has no contexts, associations, exporters or encryption keys");
}
