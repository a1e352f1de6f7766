/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/txn_cut.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"

struct decimal_text {
    char text[sizeof "-9223372036854775808"];
};

static struct decimal_text format_decimal(int64_t value)
{
    struct decimal_text decimal;
    (void)snprintf(decimal.text, sizeof decimal.text, "%" PRId64, value);
    return decimal;
}

cJSON *producer_map_create(void)
{
    cJSON *map = cJSON_CreateObject();
    ASSERT(map);
    return map;
}

int64_t producer_map_get(const cJSON *map, int64_t producer, int64_t missing)
{
    const cJSON *item = cJSON_GetObjectItemCaseSensitive(map, format_decimal(producer).text);
    return cJSON_IsString(item) ? strtoll(item->valuestring, nullptr, 10) : missing;
}

void producer_map_set(cJSON *map, int64_t producer, int64_t value)
{
    producer_map_remove(map, producer);
    const cJSON *item =
        cJSON_AddStringToObject(map, format_decimal(producer).text, format_decimal(value).text);
    ASSERT(item);
}

void producer_map_lower(cJSON *map, int64_t producer, int64_t value)
{
    if (value < producer_map_get(map, producer, INT64_MAX)) {
        producer_map_set(map, producer, value);
    }
}

void producer_map_remove(cJSON *map, int64_t producer)
{
    cJSON_DeleteItemFromObjectCaseSensitive(map, format_decimal(producer).text);
}

int64_t producer_map_key(const cJSON *item)
{
    return item->string ? strtoll(item->string, nullptr, 10) : BATCH_PRODUCER_NONE;
}

bool txn_cut_excludes(const cJSON *cut, int64_t producer, int64_t number)
{
    return number >= producer_map_get(cut, producer, INT64_MAX);
}

bool txn_cut_read_commit(const struct batch_iter *iter, struct marker *ret_marker)
{
    return marker_read(iter->data, &iter->header, ret_marker) && ret_marker->is_commit &&
           ret_marker->first.record.value >= 0;
}
