/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/damage.h"

#include "base/assert.h"
#include "segment/internal.h"

bool segment_loss_covers(const struct segment_loss *whole, const struct segment_loss *part)
{
    bool is_in_range = part->record_count == 0 || (part->first.value >= whole->first.value &&
                                                   part->end.value <= whole->end.value);
    return is_in_range && part->record_count <= whole->record_count &&
           part->abort_count <= whole->abort_count;
}

struct segment_damage *segment_damage_at(struct segment_log *log, int64_t offset)
{
    size_t index = segment_log_index_of(log, offset);

    if (index == log->count || log->rows[index]->info.identity.offset_base > offset) {
        return nullptr;
    }
    return &log->rows[index]->damage;
}

bool segment_damage_has_gaps(struct segment_log *log, int64_t offset)
{
    const struct segment_damage *damage = segment_damage_at(log, offset);

    return damage && damage->has_gaps;
}

void segment_damage_check_all(struct segment_log *log, bool checks_losses)
{
    for (size_t index = 0; index < log->count; index++) {
        struct segment *segment = log->rows[index];
        bool is_empty = segment->info.end.offset == segment->info.identity.offset_base;
        bool has_loss = segment->damage.loss.record_count > 0;
        if (!is_empty && (!has_loss || checks_losses)) {
            segment->damage.needs_check = true;
        }
        if (has_loss && checks_losses) {
            segment->damage.is_measured = false;
        }
    }
}

static void summarize_gaps(struct segment_damage_summary *sum, const struct segment_damage *damage)
{
    ASSERT(damage->loss.margin_count <= damage->loss.record_count);

    if (sum->gap_segment_count++ == 0) {
        sum->gap_offset = damage->gap_offset;
    }
    if (!damage->is_measured && sum->unmeasured_offset < 0) {
        sum->unmeasured_offset = damage->gap_offset;
    }
    if (damage->loss.record_count == 0) {
        return;
    }
    if (sum->loss.record_count == 0) {
        sum->gap_offset = damage->gap_offset;
        sum->loss.first = damage->loss.first;
    }
    sum->loss.end = damage->loss.end;
    sum->loss.record_count += damage->loss.record_count;
    sum->loss.margin_count += damage->loss.margin_count;
    sum->loss.abort_count += damage->loss.abort_count;
}

struct segment_damage_summary segment_damage_summarize(const struct segment_log *log)
{
    struct segment_damage_summary sum = {.check_offset = -1,
                                         .gap_offset = -1,
                                         .unmeasured_offset = -1};

    for (size_t index = 0; index < log->count; index++) {
        const struct segment *segment = log->rows[index];
        if (segment->damage.needs_check && sum.check_offset < 0) {
            sum.check_offset = segment->info.identity.offset_base;
        }
        if (segment->damage.has_gaps) {
            ASSERT(segment->damage.gap_offset >= segment->info.identity.offset_base);
            ASSERT(segment->damage.gap_offset < segment->info.end.offset);
            summarize_gaps(&sum, &segment->damage);
        }
    }
    return sum;
}
