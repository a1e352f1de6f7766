/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deletes versions. A soft deletion hides a version, but its id still decodes records. Only a
 * soft-deleted version can be deleted for good, and a schema goes with its last version.
 *
 * A schema that has a live version keeps the versions it refers to from a soft deletion. Any stored
 * schema keeps them from a permanent one, because it could not be compiled without them.
 */
#include <inttypes.h>

#include "protocol/registry/internal.h"
#include "schema/codec/logical.h"

/* The versions of the request's subject that are being deleted. */
struct deletion {
    struct registry_call *call;
    int32_t number; /* Of the only version, or KEY_ALL. */
    bool is_permanent;
};

/* Find whether the schema @id keeps a version that counts: any, or a live one for a soft
 * deletion. */
static enum pyr_err find_other_use(const struct deletion *deletion,
                                   int32_t id,
                                   bool *ret_is_used,
                                   struct pyr_error *reterr)
{
    struct registry_call *call = deletion->call;
    struct subject_version use;

    *ret_is_used = false;
    storage_scan(call, key_of_use(id, nullptr));
    for (struct bytes key, value; !*ret_is_used && storage_next(call, &key, &value);) {
        *ret_is_used = key_parse_use(key, value, &use) &&
                       (deletion->is_permanent || !use.is_deleted) &&
                       !(bytes_equal(use.subject, call->subject) &&
                         (deletion->number == KEY_ALL || deletion->number == use.number));
    }
    return storage_scan_error(call, reterr);
}

static enum pyr_err check_referrers(const struct deletion *deletion,
                                    const struct subject_version *version,
                                    struct pyr_error *reterr)
{
    struct registry_call *call = deletion->call;
    int32_t referrer = 0;

    storage_scan(call, key_of_reference(version->subject, version->number, KEY_ALL));
    for (struct bytes key, value; referrer == 0 && storage_next(call, &key, &value);) {
        referrer = deletion->is_permanent || bytes_equal(value, bytes_of_text("live"))
                       ? key_number(key)
                       : 0;
    }
    TRY(storage_scan_error(call, reterr));
    if (referrer == 0) {
        return PYR_OK;
    }
    return registry_refuse(call, REFUSAL_REFERENCED, reterr,
                           "One or more references exist to version %" PRId32
                           " of '%.*s'. Delete the versions of schema %" PRId32 " first%s.",
                           version->number, TEXT_ARGS(version->subject), referrer,
                           deletion->is_permanent ? ", permanently" : "");
}

/* Remove the key of the GUID in the member @name of @schema, if it leads to @id. */
static enum pyr_err remove_guid(struct registry_call *call,
                                int32_t id,
                                const struct json_node *schema,
                                const char *name,
                                struct pyr_error *reterr)
{
    uint8_t guid[SCHEMA_GUID_BYTES] = {0};
    struct bytes value;

    (void)logical_parse_uuid(json_text(json_get(schema, name)), guid);
    TRY(storage_get(call, key_of_guid(guid), &value, reterr));
    if (key_number(value) == id) {
        storage_put(call, key_of_guid(guid), (struct bytes){0});
    }
    return PYR_OK;
}

static enum pyr_err delete_one(const struct deletion *deletion,
                               struct subject_version version,
                               struct pyr_error *reterr)
{
    struct registry_call *call = deletion->call;
    int32_t id = version.id.number;
    struct json_node *schema = nullptr;
    bool is_used = false;

    TRY(check_referrers(deletion, &version, reterr));
    version.is_deleted = true;
    version_write(call, &version, deletion->is_permanent);
    if (deletion->is_permanent) {
        TRY(owners_remove(call, key_of_version(version.subject, version.number), reterr));
    }
    TRY(find_other_use(deletion, id, &is_used, reterr));
    if (is_used) {
        return PYR_OK;
    }
    TRY(schema_read(call, id, &schema, reterr));
    references_write(call, id, schema, deletion->is_permanent ? nullptr : "deleted");
    if (!deletion->is_permanent) {
        return PYR_OK;
    }
    storage_put(call, key_of_id("schema", id), (struct bytes){0});
    storage_put(call, key_of_id("layout", id), (struct bytes){0});
    storage_put(call, key_of_compiler(id), (struct bytes){0});
    TRY(remove_guid(call, id, schema, "guid", reterr));
    return remove_guid(call, id, schema, "hash", reterr);
}

static enum pyr_err begin_deletion(struct registry_call *call,
                                   struct deletion *ret_deletion,
                                   struct pyr_error *reterr)
{
    struct subject_settings settings;

    *ret_deletion = (struct deletion){call, KEY_ALL, registry_flag(call, "permanent")};
    TRY(registry_take_subject(call, ACL_DELETE, reterr));
    return settings_require_writable(call, &settings, reterr);
}

static enum pyr_err remove_settings(struct registry_call *call, struct pyr_error *reterr)
{
    TRY(settings_remove(call, "config", reterr));
    return settings_remove(call, "mode", reterr);
}

enum pyr_err registry_delete_version(struct registry_call *call, struct pyr_error *reterr)
{
    struct deletion deletion;
    struct subject_versions versions;
    struct subject_version version;

    TRY(begin_deletion(call, &deletion, reterr));
    TRY(version_of_path(call, true, &version, reterr));
    if (version.is_deleted != deletion.is_permanent) {
        return registry_refuse(
            call, version.is_deleted ? REFUSAL_VERSION_DELETED : REFUSAL_VERSION_LIVE, reterr,
            "Subject '%.*s' Version %" PRId32 " %s", TEXT_ARGS(call->subject), version.number,
            version.is_deleted ? "was soft deleted. Set permanent=true to delete permanently"
                               : "was not deleted first before being permanently deleted");
    }
    deletion.number = version.number;
    outbuf_put_int(&call->response, version.number);
    if (!deletion.is_permanent) {
        return delete_one(&deletion, version, reterr);
    }
    TRY(versions_read(call, call->subject, &versions, reterr));
    TRY(delete_one(&deletion, version, reterr));
    bool was_last = versions.count == 1;
    return was_last ? remove_settings(call, reterr) : PYR_OK;
}

enum pyr_err registry_delete_subject(struct registry_call *call, struct pyr_error *reterr)
{
    struct deletion deletion;
    struct subject_versions versions;
    const char *separator = "[";

    TRY(begin_deletion(call, &deletion, reterr));
    TRY(versions_require(call, true, &versions, reterr));
    if (!versions.latest != deletion.is_permanent) {
        return registry_refuse(
            call, versions.latest ? REFUSAL_SUBJECT_LIVE : REFUSAL_SUBJECT_DELETED, reterr,
            "Subject '%.*s' %s", TEXT_ARGS(call->subject),
            versions.latest ? "was not deleted first before being permanently deleted"
                            : "was soft deleted. Set permanent=true to delete permanently");
    }
    for (const struct subject_version *one = versions.items; one < versions.items + versions.count;
         one++) {
        if (one->is_deleted == deletion.is_permanent) {
            TRY(delete_one(&deletion, *one, reterr));
            outbuf_format(&call->response, "%s%" PRId32, separator, one->number);
            separator = ",";
        }
    }
    outbuf_put_text(&call->response, "]");
    if (!deletion.is_permanent) {
        return PYR_OK; /* The subject's level and mode still apply to its next versions. */
    }
    return remove_settings(call, reterr);
}

/* These two run as reads, whose writes are never committed. */

enum pyr_err registry_check_version_deletion(struct registry_call *call, struct pyr_error *reterr)
{
    return registry_delete_version(call, reterr);
}

enum pyr_err registry_check_subject_deletion(struct registry_call *call, struct pyr_error *reterr)
{
    return registry_delete_subject(call, reterr);
}
