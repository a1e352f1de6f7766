/* SPDX-License-Identifier: Apache-2.0 */
#include "client/consumer/epoch_history.h"

#include <string.h>

#include "base/assert.h"

/* Return the number of entries that start below @offset. */
static uint32_t rows_below(const struct epoch_history *trail, int64_t offset)
{
    uint32_t count = trail->count;
    ASSERT(count <= EPOCH_HISTORY_ROWS);

    while (count > 0 && trail->rows[count - 1].offset >= offset) {
        count--;
    }
    return count;
}

void epoch_history_record(struct epoch_history *epoch_history, int32_t epoch, int64_t offset)
{
    ASSERT(offset >= 0);
    epoch_history->count = rows_below(epoch_history, offset);
    if (epoch_history->count > 0 && epoch_history->rows[epoch_history->count - 1].epoch == epoch) {
        return;
    }
    if (epoch_history->count == EPOCH_HISTORY_ROWS) {
        epoch_history->count--;
        memmove(&epoch_history->rows[0], &epoch_history->rows[1],
                epoch_history->count * sizeof epoch_history->rows[0]);
    }
    epoch_history->rows[epoch_history->count].epoch = epoch;
    epoch_history->rows[epoch_history->count++].offset = offset;
}

int32_t epoch_history_epoch_before(const struct epoch_history *epoch_history, int64_t offset)
{
    uint32_t count = rows_below(epoch_history, offset);
    return count > 0 ? epoch_history->rows[count - 1].epoch : 0;
}

int64_t epoch_history_truncate(struct epoch_history *epoch_history,
                               int64_t offset,
                               int32_t epoch,
                               int64_t end)
{
    ASSERT(offset >= 0);
    epoch_history->count = rows_below(epoch_history, offset);
    while (epoch_history->count > 0 &&
           epoch_history->rows[epoch_history->count - 1].epoch > epoch) {
        offset = epoch_history->rows[--epoch_history->count].offset;
    }
    return end >= 0 && end < offset ? end : offset;
}
