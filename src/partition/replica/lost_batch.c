/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/replica/lost_batch.h"

#include "base/time_units.h"
#include "partition/log/internal.h"
#include "partition/replica/internal.h"

#define FLUSH_POLL_NS (10 * NS_PER_MS)

enum pyr_err lost_batch_append(struct replica *replica, struct pyr_error *reterr)
{
    struct partition *partition = replica->partition;
    const struct consensus_lost_end end = replica->consensus.loss.skip_end;
    struct bytes_mut space;

    if (end.offset <= partition->offset_end) {
        return PYR_OK;
    }
    if (partition->holds_node_state) {
        /* An internal topic gets no placeholder for its lost records. The cluster can keep running
         * on an older state of such a topic, but not on a log with unreadable offsets. */
        replica->counts.lost_ends++;
        return PYR_OK;
    }
    enum pyr_err err =
        cache_reserve(&partition->shard->cache, &partition->cached, BATCH_HEADER_BYTES, &space);
    if (err != PYR_OK) {
        return err_set(reterr, err, "log '%s': no cache space to record a loss", partition->name);
    }
    const struct batch_lost lost = {
        .offset_count = (int32_t)MIN(end.offset - partition->offset_end, LOST_BATCH_OFFSETS_MAX),
        .timestamp_max = io_now_wall_ms(partition->shard->io),
        .is_margin = end.is_margin};
    batch_build_lost(&lost, space.data);
    err = partition_append(partition, BATCH_HEADER_BYTES, 0, &(int64_t){0}, reterr);
    if (err != PYR_OK) {
        partition_unreserve(partition);
    }
    return err;
}

static bool has_unreported_gap(const struct replica *replica)
{
    int64_t end = replica->partition->cached_gap_end;

    return end > replica->reported_gap_end && end <= replica->partition->offset_committed;
}

void lost_batch_step(struct replica *replica)
{
    struct partition *partition = replica->partition;
    int64_t end = partition->cached_gap_end;

    if (!has_unreported_gap(replica)) {
        return;
    }
    if (partition->offset_written < end || partition->works[WORK_APPEND]) {
        (void)flush_hasten_sync(partition, end);
        return;
    }
    replica->reported_gap_end = end;
    if (end > partition->offset_start) {
        /* Stop appending to the segment, because a repair skips the last disk block of a segment
         * that is still being written. */
        (void)segment_log_close_at(partition->segments, end - 1);
        partition_report_scrub_damage(
            partition, segment_log_segment_of(partition->segments, end - 1), end - 1);
    }
}

uint64_t lost_batch_due_ns(const struct replica *replica)
{
    return has_unreported_gap(replica) ? replica_now_ns(replica) + FLUSH_POLL_NS : UINT64_MAX;
}
