/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The keys of the registry's table, which the REST API writes and the nodes also read. Numbers have
 * ten digits, so that keys sort by them, and a subject never contains a tab.
 *
 *     next-id                                      the next id to give out; no higher one is used
 *     unused-ids                                   the ranges of lower ids that were never used
 *     reserved/ID                                  the hash of a schema that was not restored
 *     attached/CLUSTER                             lower ids may be in that lost cluster's records
 *     schema/ID                                    the schema, as JSON
 *     layout/ID                                    its layout
 *     layout/ID/compiler                           the version of Pyralog that last compiled it
 *     guid/GUID                                    the ID of the schema with this GUID or hash
 *     version/SUBJECT <tab> VERSION                a struct subject_version
 *     use/ID/SUBJECT <tab> VERSION                 "live" or "deleted": the versions of a schema
 *     reference/SUBJECT <tab> VERSION/ID           "live" or "deleted": the referring schemas
 *     config/SUBJECT, mode/SUBJECT                 JSON; the global ones have an empty subject
 *     owner/KEY                                    a struct owner_charge, for a version or setting
 *     account/ACCOUNT                              a struct owner_charge: the sum of an account's
 */
#pragma once

#include "base/strbuf.h"
#include "record/schema_id.h"
#include "schema/codec/outbuf.h"

#define NEXT_ID_KEY    "next-id"
#define UNUSED_IDS_KEY "unused-ids"

enum { SUBJECT_BYTES_MAX = 255, REGISTRY_KEY_BYTES_MAX = SUBJECT_BYTES_MAX + 48 };

/* Pass this as a version or an id to get the prefix of all. */
enum { KEY_ALL = -1 };

struct registry_key {
    char text[REGISTRY_KEY_BYTES_MAX];
};

/* One version of a subject. */
struct subject_version {
    struct bytes subject; /* These two come from the key. */
    int32_t number;
    struct schema_id id;
    uint8_t text_hash[SCHEMA_GUID_BYTES]; /* Of the type, the text and the references. */
    bool is_deleted;
};

enum { SUBJECT_VERSION_BYTES = 4 + (2 * SCHEMA_GUID_BYTES) + 1 };

#define OWNER_KEY_PREFIX   "owner/"
#define ACCOUNT_KEY_PREFIX "account/"

/* The memory that an account pays for. */
struct owner_charge {
    uint64_t account;
    uint64_t bytes;
};

enum { OWNER_CHARGE_BYTES = 16 };

/* The ids from `first` up to, but not including, `end`. */
struct id_range {
    int32_t first;
    int32_t end;
};

/** Return "@kind/ID". */
struct registry_key key_of_id(const char *kind, int64_t id);

/** Return the key that says which version of Pyralog has compiled the schema @id. */
struct registry_key key_of_compiler(int32_t id);

/** Return whether @value, which that key has, is this version of Pyralog or a newer one. */
bool compiler_is_current(struct bytes value);

/** Return the key of @guid. */
struct registry_key key_of_guid(const uint8_t *guid);

/** Return "@kind/SUBJECT". */
struct registry_key key_of_subject(const char *kind, struct bytes subject);

/** Return the key of a version. */
struct registry_key key_of_version(struct bytes subject, int64_t version);

/** Return the key that says that the schema @id is @version, or else the prefix of all for @id. */
struct registry_key key_of_use(int32_t id, const struct subject_version *version);

/** Return the key that says that the schema @id refers to a version. */
struct registry_key key_of_reference(struct bytes subject, int64_t version, int64_t id);

/** Return the key that names the owner of @owned, the key of a version or a setting. */
struct registry_key key_of_owner(struct registry_key owned);

/** Return the key of the total of @account. These keys sort by their accounts. */
struct registry_key key_of_account(uint64_t account);

/** Parse a value of "owner/" or "account/". The result is zeroed if @value is null or malformed. */
struct owner_charge owner_charge_get(struct bytes value);

/** Store the OWNER_CHARGE_BYTES of the value for @charge in @ret_value. */
void owner_charge_put(struct owner_charge charge, uint8_t *ret_value);

/** Return whether the untrusted @key starts with "@kind/". */
bool key_is_of(struct bytes key, const char *kind);

/** Return the number with which the untrusted @text ends, or 0. */
int32_t key_number(struct bytes text);

/** Parse an entry of "use/" into the subject, number and `is_deleted` of @ret_version. */
bool key_parse_use(struct bytes key, struct bytes value, struct subject_version *ret_version);

/** Parse an entry of "version/". Returns false if it is malformed. */
bool subject_version_get(struct bytes key, struct bytes value, struct subject_version *ret_version);

/** Store the SUBJECT_VERSION_BYTES of the value for @version in @ret_value. */
void subject_version_put(const struct subject_version *version, uint8_t *ret_value);

/** Return the id of the schema that the entry belongs to, or 0 if it belongs to none. */
int32_t key_schema_id(struct bytes key, struct bytes value);

/* -- The value of UNUSED_IDS_KEY. Only imports make it grow, and deletions do not. -- */

/** Take the first range from @ranges, and return whether there is one. */
bool id_ranges_next(struct bytes *ranges, struct id_range *ret_range);

/** Return whether one of the @ranges has @id. */
bool id_ranges_have(struct bytes ranges, int32_t id);

/** Append @range, which follows all others, to @out, unless it is empty. */
void id_ranges_put(struct outbuf *out, struct id_range range);

/** Append the @ranges to @out, without the ids in @removed. */
void id_ranges_put_without(struct outbuf *out, struct bytes ranges, struct id_range removed);
