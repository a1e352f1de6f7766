/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/result.h"

#include "base/assert.h"
#include "base/mutant.h"
#include "partition/state/conditions.h"

void cluster_decision_begin(struct cluster_decision *decision,
                            const struct cluster_meta *meta,
                            int64_t now_ms,
                            struct bytes_mut memory)
{
    int64_t least_ms = cluster_meta_time_ms(meta) + (MUTANT(decisions_at_once) ? 0 : 1); /* DCN-2 */
    *decision = (struct cluster_decision){.expected_end = MUTANT(stale_controller)
                                                              ? CONDITION_NONE
                                                              : cluster_meta_end(meta), /* DCN-1 */
                                          .time_ms = now_ms > least_ms ? now_ms : least_ms};
    builder_init(&decision->builder, memory);
}

enum pyr_err cluster_decision_add(struct cluster_decision *decision,
                                  const struct cluster_fact *fact,
                                  struct pyr_error *reterr)
{
    ASSERT(!decision->batch.data);

    struct cluster_record encoded;
    cluster_fact_write(fact, &encoded);
    struct record record = {.timestamp = decision->time_ms,
                            .key = {.data = encoded.key, .count = encoded.key_bytes}};
    if (!fact->is_retracted) {
        record.value = (struct bytes){.data = encoded.value, .count = encoded.value_bytes};
    }
    return builder_add(&decision->builder, &record, reterr);
}

void cluster_decision_end(struct cluster_decision *decision)
{
    ASSERT(!decision->batch.data);
    if (decision->builder.record_count > 0) {
        decision->batch = builder_seal(&decision->builder, &BATCH_STAMP_NONE);
    }
}
