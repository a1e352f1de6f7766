/* SPDX-License-Identifier: Apache-2.0 */
#include "client/consumer/epoch_history.h"

#include <string.h>

#include "base/assert.h"

/* Return the number of entries that start below @offset. */
static uint32_t rows_below(const struct trail *trail, int64_t offset)
{
    uint32_t count = trail->count;
    ASSERT(count <= TRAIL_ROWS);

    while (count > 0 && trail->rows[count - 1].offset >= offset) {
        count--;
    }
    return count;
}

void trail_note(struct trail *trail, int32_t epoch, int64_t offset)
{
    trail->count = rows_below(trail, offset);
    if (trail->count > 0 && trail->rows[trail->count - 1].epoch == epoch) {
        return;
    }
    if (trail->count == TRAIL_ROWS) {
        trail->count--;
        memmove(&trail->rows[0], &trail->rows[1], trail->count * sizeof trail->rows[0]);
    }
    trail->rows[trail->count].epoch = epoch;
    trail->rows[trail->count++].offset = offset;
}

int32_t trail_epoch(const struct trail *trail, int64_t offset)
{
    uint32_t count = rows_below(trail, offset);
    return count > 0 ? trail->rows[count - 1].epoch : 0;
}

int64_t trail_part(struct trail *trail, int64_t offset, int32_t epoch, int64_t end)
{
    trail->count = rows_below(trail, offset);
    while (trail->count > 0 && trail->rows[trail->count - 1].epoch > epoch) {
        offset = trail->rows[--trail->count].offset;
    }
    return end >= 0 && end < offset ? end : offset;
}
