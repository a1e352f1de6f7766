/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether the caller may read a version. A deserializer must fetch all that its schema
 * refers to, directly or not, so the permission to read a schema includes those versions.
 */
#include "base/parse.h"
#include "protocol/registry/internal.h"

/* Add the schemas that refer to @version to @ids, an array without duplicates. */
static enum pyr_err add_referrers(struct registry_call *call,
                                  const struct subject_version *version,
                                  struct outbuf *ids,
                                  struct pyr_error *reterr)
{
    storage_scan(call, key_of_reference(version->subject, version->number, KEY_ALL));
    for (struct bytes key, value; storage_next(call, &key, &value);) {
        int32_t id = key_number(key);
        bool is_known = false;
        for (size_t at = 0; at < ids->count && !is_known; at += sizeof id) {
            is_known = memcmp(ids->data + at, &id, sizeof id) == 0;
        }
        if (!is_known) {
            outbuf_put(ids, (struct bytes){(const uint8_t *)&id, sizeof id});
        }
    }
    return storage_scan_error(call, reterr);
}

/* Find whether the caller may read a version that has the schema @id. If not, add the schemas that
 * refer to those versions to @ids. */
static enum pyr_err visit_referrer(struct registry_call *call,
                                   int32_t id,
                                   struct outbuf *ids,
                                   bool *ret_is_readable,
                                   struct pyr_error *reterr)
{
    struct outbuf uses = registry_buffer(call); /* An array of struct subject_version. */
    struct subject_version use;

    storage_scan(call, key_of_use(id, nullptr));
    for (struct bytes key, value; !*ret_is_readable && storage_next(call, &key, &value);) {
        if (key_parse_use(key, value, &use)) {
            *ret_is_readable = registry_may(call, ACL_READ, use.subject);
            use.subject = region_copy(&call->region, use.subject);
            outbuf_put(&uses, (struct bytes){(const uint8_t *)&use, sizeof use});
        }
    }
    enum pyr_err err = storage_scan_error(call, reterr);
    if (err == PYR_OK) {
        err = registry_charge(call, reterr);
    }
    for (size_t at = 0; err == PYR_OK && !*ret_is_readable && at < uses.count; at += sizeof use) {
        memcpy(&use, uses.data + at, sizeof use);
        err = add_referrers(call, &use, ids, reterr);
    }
    outbuf_free(&uses);
    return err;
}

/* Find whether the caller may read a schema that refers to @version, directly or not. */
static enum pyr_err find_readable_referrer(struct registry_call *call,
                                           const struct subject_version *version,
                                           bool *ret_is_readable,
                                           struct pyr_error *reterr)
{
    struct outbuf ids = registry_buffer(call);
    enum pyr_err err = add_referrers(call, version, &ids, reterr);
    int32_t id = 0;

    for (size_t at = 0; err == PYR_OK && !*ret_is_readable && at < ids.count; at += sizeof id) {
        memcpy(&id, ids.data + at, sizeof id);
        err = visit_referrer(call, id, &ids, ret_is_readable, reterr);
    }
    outbuf_free(&ids);
    return err;
}

enum pyr_err readable_version_of_path(struct registry_call *call,
                                      struct subject_version *ret_version,
                                      struct pyr_error *reterr)
{
    const struct parse_range numbers = {1, INT32_MAX};
    enum pyr_err err = registry_take_subject(call, ACL_READ, reterr);
    int64_t number = 0;
    bool is_readable = false;

    if (err == PYR_ERR_DENIED && !registry_denies(call, ACL_READ, call->subject) &&
        parse_number(call->request->args[1], numbers, &number, nullptr) == PYR_OK) {
        const struct subject_version named = {.subject = call->subject, .number = (int32_t)number};
        TRY(find_readable_referrer(call, &named, &is_readable, reterr));
        err = is_readable ? PYR_OK : registry_require(call, ACL_READ, call->subject, reterr);
    }
    TRY(err);
    return version_of_path(call, registry_flag(call, "deleted"), ret_version, reterr);
}
