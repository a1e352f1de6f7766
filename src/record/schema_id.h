/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a key or a value names its schema, in the framing of Confluent's serializers.
 *
 * Usually the field starts with a zero byte and the schema's id, as a big-endian 32-bit number. A
 * record may instead have the header SCHEMA_KEY_HEADER or SCHEMA_VALUE_HEADER, with the same five
 * bytes, or with the byte 1 and the schema's GUID. Protobuf's position of the message type follows
 * the id, wherever that is.
 */
#pragma once

#include "record/iterator.h"

#define SCHEMA_KEY_HEADER   "__key_schema_id"
#define SCHEMA_VALUE_HEADER "__value_schema_id"

enum { SCHEMA_PREFIX_BYTES = 5, SCHEMA_GUID_BYTES = 16 };

/* A schema's id or, if that is 0, its GUID. A registered schema has both. */
struct schema_id {
    int32_t number;
    uint8_t guid[SCHEMA_GUID_BYTES];
};

struct schema_framing {
    struct schema_id id;
    struct bytes header_rest; /* What follows the id in the header. */
    struct bytes data;        /* The field without an id. */
};

/* The schemas that a key or a value may have. */
struct schema_set {
    struct schema_id *ids;     /* Sorted by number. */
    struct schema_id *by_guid; /* The same, sorted by GUID. */
    size_t count;
};

/* What a topic requires of its records. A NULL set allows anything, and so does a null field. */
struct schema_rule {
    const struct schema_set *keys;
    const struct schema_set *values;
};

/** Return whether @field, or its @header unless that is null, names a schema. */
bool schema_framing_parse(struct bytes field,
                          struct bytes header,
                          struct schema_framing *ret_framing);

/** Return whether @wanted, which has a number or a GUID, is the schema @known. */
static inline bool schema_id_matches(const struct schema_id *wanted, const struct schema_id *known)
{
    return wanted->number != 0 ? wanted->number == known->number
                               : memcmp(wanted->guid, known->guid, SCHEMA_GUID_BYTES) == 0;
}

/** Sort the `ids` of @set, and fill `by_guid`, which must have space for them. */
void schema_set_sort(struct schema_set *set);

/** Return whether @set allows @field, whose header may be null. */
bool schema_set_allows(const struct schema_set *set, struct bytes field, struct bytes header);

/** Return whether @rule allows the key of @record, or else its value. */
bool schema_rule_allows(const struct schema_rule *rule,
                        const struct record_view *record,
                        bool is_key);

/** Like records_check_produced, and also set @ret_is_allowed to whether @rule allows all
 * records. */
enum pyr_err records_check_schemas(struct batch_header *header,
                                   struct bytes records,
                                   bool require_keys,
                                   const struct schema_rule *rule,
                                   bool *ret_is_allowed,
                                   struct pyr_error *reterr);
