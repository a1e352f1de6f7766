/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/replica/transactions.h"

#include "partition/log/offsets.h"
#include "partition/replica/internal.h"

bool replica_stable_offset(const struct replica *replica, struct offset_pair *ret_stable)
{
    const struct partition *partition = replica->partition;
    const struct producer_txns *txns =
        replica->state.is_known ? producers_committed_txns(&replica->state.producers) : nullptr;
    if (!txns) {
        return false;
    }
    if (txns->open_count > 0 && txns->oldest.raw < partition->offset_committed) {
        ret_stable->raw = MAX(txns->oldest.raw, partition->offset_start);
        ret_stable->record = record_offset_max(txns->oldest.record, partition->record_start);
    } else {
        ret_stable->raw = partition->offset_committed;
        ret_stable->record = partition_record_offset(partition, partition->offset_committed);
    }
    return true;
}

struct record_offset replica_reported_stable_offset(const struct replica *replica)
{
    struct offset_pair stable;

    if (!replica_may_have_transactions(replica)) {
        return partition_record_bounds(replica->partition).committed;
    }
    return replica_stable_offset(replica, &stable) ? stable.record : (struct record_offset){-1};
}

bool replica_may_have_transactions(const struct replica *replica)
{
    return !replica->state.is_known || replica->state.producers.header.txns.is_used;
}

struct open_transactions replica_open_transactions(const struct replica *replica)
{
    const struct producers *producers = &replica->state.producers;
    if (producers->header.txns.open_count == 0) {
        return (struct open_transactions){0};
    }
    const struct producer_row row = producers_oldest_open(producers);
    int64_t start_ms = row.txn.start_ms;
    if (start_ms ==
        0) { /* The state was built without a snapshot, and had not seen the time yet. */
        start_ms = segment_log_boundary(replica->partition->segments, row.txn.first.raw).clock_ms;
    }
    int64_t age_ms = partition_now_ms(replica->partition) - start_ms;
    return (struct open_transactions){.count = producers->header.txns.open_count,
                                      .producer_id = row.id,
                                      .producer_epoch = row.epoch,
                                      .first = row.txn.first,
                                      .age_ms = MAX(age_ms, 0)};
}
