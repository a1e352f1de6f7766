/* SPDX-License-Identifier: Apache-2.0 */
#include "record/schema_id.h"

#include <stdlib.h>

#include "base/endian.h"

bool schema_framing_parse(struct bytes field,
                          struct bytes header,
                          struct schema_framing *ret_framing)
{
    struct schema_framing framing = {.data = field};
    const struct bytes start = header.data ? header : field;

    if (header.data && header.count > SCHEMA_GUID_BYTES && header.data[0] == 1) {
        memcpy(framing.id.guid, header.data + 1, SCHEMA_GUID_BYTES);
        framing.header_rest = bytes_after(header, 1 + SCHEMA_GUID_BYTES);
    } else if (start.count >= SCHEMA_PREFIX_BYTES && start.data[0] == 0 &&
               (int32_t)get_be32(start.data + 1) > 0) {
        framing.id.number = (int32_t)get_be32(start.data + 1);
        *(header.data ? &framing.header_rest : &framing.data) =
            bytes_after(start, SCHEMA_PREFIX_BYTES);
    } else {
        return false;
    }
    *ret_framing = framing;
    return field.data != nullptr;
}

static int compare_schema_ids(const void *left, const void *right)
{
    return ((const struct schema_id *)left)->number - ((const struct schema_id *)right)->number;
}

static int compare_schema_guids(const void *left, const void *right)
{
    return memcmp(((const struct schema_id *)left)->guid, ((const struct schema_id *)right)->guid,
                  SCHEMA_GUID_BYTES);
}

void schema_set_sort(struct schema_set *set)
{
    if (set->count > 0) {
        memcpy(set->by_guid, set->ids, set->count * sizeof *set->ids);
        qsort(set->ids, set->count, sizeof *set->ids, compare_schema_ids);
        qsort(set->by_guid, set->count, sizeof *set->ids, compare_schema_guids);
    }
}

bool schema_set_allows(const struct schema_set *set, struct bytes field, struct bytes header)
{
    struct schema_framing framing;

    if (!set || record_is_null(field)) {
        return true;
    }
    if (set->count == 0 || !schema_framing_parse(field, header, &framing)) {
        return false;
    }
    if (framing.id.number != 0) {
        return bsearch(&framing.id, set->ids, set->count, sizeof *set->ids, compare_schema_ids) !=
               nullptr;
    }
    return bsearch(&framing.id, set->by_guid, set->count, sizeof *set->ids, compare_schema_guids) !=
           nullptr;
}

bool schema_rule_allows(const struct schema_rule *rule,
                        const struct record_view *record,
                        bool is_key)
{
    const struct schema_set *set = is_key ? rule->keys : rule->values;
    struct record_header header = {0};

    if (set && record->header_count > 0) {
        (void)record_header_find(
            record, bytes_of_text(is_key ? SCHEMA_KEY_HEADER : SCHEMA_VALUE_HEADER), &header);
    }
    return schema_set_allows(set, is_key ? record->key : record->value, header.value);
}
