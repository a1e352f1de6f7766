/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/result.h"

#include "base/assert.h"
#include "base/mutant.h"
#include "partition/state/conditions.h"

void controller_result_init(struct controller_result *result,
                            const struct metadata_image *meta,
                            int64_t now_ms,
                            struct bytes_mut memory)
{
    ASSERT(memory.count >= BATCH_HEADER_BYTES);
    int64_t least_ms =
        metadata_image_time_ms(meta) + (MUTANT(decisions_at_once) ? 0 : 1); /* DCN-2 */
    *result = (struct controller_result){.expected_end = MUTANT(stale_controller)
                                                             ? CONDITION_NONE
                                                             : metadata_image_end(meta), /* DCN-1 */
                                         .time_ms = MAX(now_ms, least_ms)};
    builder_init(&result->builder, memory);
}

enum pyr_err controller_result_add(struct controller_result *result,
                                   const struct metadata_record *record,
                                   struct pyr_error *reterr)
{
    ASSERT(!result->batch.data);

    struct metadata_encoded_record encoded;
    metadata_record_encode(record, &encoded);
    struct record raw = {.timestamp = result->time_ms,
                         .key = {.data = encoded.key, .count = encoded.key_bytes}};
    if (!record->is_tombstone) {
        raw.value = (struct bytes){.data = encoded.value, .count = encoded.value_bytes};
    }
    return builder_add(&result->builder, &raw, reterr);
}

void controller_result_finish(struct controller_result *result)
{
    ASSERT(!result->batch.data);
    if (result->builder.record_count > 0) {
        result->batch = builder_seal(&result->builder, &BATCH_IDENTITY_NONE);
    }
}
