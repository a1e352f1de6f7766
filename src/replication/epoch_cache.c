/* SPDX-License-Identifier: Apache-2.0 */
#include "replication/epoch_cache.h"

static void table_check(const struct epoch_table *table)
{
    ASSERT(table->count <= table->count_max);
    ASSERT(table->count == 0 || table->rows[table->count - 1].offset_start <= table->offset_end);
    ASSERT(table->count < 2 ||
           table->rows[table->count - 2].epoch < table->rows[table->count - 1].epoch); /* EPT-1 */
}

int32_t epochs_before_slow(const struct epoch_table *table, int64_t offset_end)
{
    table_check(table);

    ASSERT(offset_end >= 0);
    if (table->count == 0 || offset_end <= table->rows[0].offset_start ||
        offset_end > table->offset_end) {
        return EPOCH_NONE;
    }
    uint32_t index = table->count - 1;
    while (table->rows[index].offset_start >= offset_end) {
        index--;
    }
    return table->rows[index].epoch;
}

void epochs_append_row(struct epoch_table *table, int32_t epoch, int64_t offset_end)
{
    table_check(table);
    ASSERT(offset_end > table->offset_end);
    ASSERT(epoch > epochs_position(table).epoch); /* EPT-1 */
    ASSERT(epochs_has_space(table));
    ASSERT(table->rows);

    table->rows[table->count++] = (struct epoch_row){epoch, table->offset_end};
    table->offset_end = offset_end;
}

void epochs_truncate(struct epoch_table *table, int64_t offset_end)
{
    table_check(table);
    ASSERT(offset_end <= table->offset_end);
    ASSERT(offset_end >= 0);

    while (table->count > 0 && table->rows[table->count - 1].offset_start >= offset_end) {
        table->count--;
    }
    table->offset_end = offset_end;
}

void epochs_reset(struct epoch_table *table, struct quorum_position position)
{
    ASSERT(table->count_max > 0);
    ASSERT(position.end > 0);
    ASSERT(position.epoch > EPOCH_NONE);

    table->rows[0] = (struct epoch_row){position.epoch, position.end - 1};
    table->count = 1;
    table->offset_end = position.end;
}

void epochs_drop_before(struct epoch_table *table, int64_t offset_start)
{
    table_check(table);
    ASSERT(offset_start <= table->offset_end);
    ASSERT(offset_start >= 0);

    uint32_t dropped = 0;
    while (dropped + 1 < table->count && table->rows[dropped + 1].offset_start < offset_start) {
        dropped++;
    }
    for (uint32_t index = dropped; index < table->count; index++) {
        table->rows[index - dropped] = table->rows[index];
    }
    table->count -= dropped;
}

struct quorum_position epochs_end_of_slow(const struct epoch_table *table, int32_t epoch)
{
    table_check(table);

    uint32_t count = table->count;
    while (count > 0 && table->rows[count - 1].epoch > epoch) {
        count--;
    }
    int64_t offset_end =
        count == table->count ? table->offset_end : table->rows[count].offset_start;
    int32_t newest = count > 0 ? table->rows[count - 1].epoch : EPOCH_NONE;
    return (struct quorum_position){newest, offset_end};
}

int64_t epochs_next_probe_offset(const struct epoch_table *table,
                                 struct quorum_position theirs,
                                 int64_t tried)
{
    table_check(table);
    ASSERT(tried <= table->offset_end);
    ASSERT(tried > 0);

    struct quorum_position ours = epochs_end_of(table, theirs.epoch);
    if (ours.epoch == theirs.epoch && theirs.end < ours.end) {
        ours.end = theirs.end;
    }
    if (ours.end < tried) {
        return ours.end;
    }
    /* The search for the point where the two logs diverge must move to a lower offset with each
     * response. This response does not, so it is stale or faulty; step back one epoch instead. */
    int32_t before = epochs_before(table, tried);
    return epochs_end_of(table, before == EPOCH_NONE ? EPOCH_NONE : before - 1).end;
}
