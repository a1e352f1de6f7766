/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/state/clock_record.h"

#include "record/control.h"

bool clock_read(struct bytes batch, const struct batch_header *header, int64_t *ret_ms)
{
    struct control control;
    bool is_clock = control_read(batch, header, &control) && control.type == CONTROL_CLOCK;
    if (is_clock) {
        *ret_ms = control.as.clock_ms;
    }
    return is_clock;
}

int64_t clock_after_batches(struct bytes batches, int64_t clock_ms)
{
    ASSERT(clock_ms >= 0);

    for (struct batch_iter iter = {.rest = batches}; batch_iter_next(&iter);) {
        int64_t stamp_ms = 0;
        if (clock_read(iter.data, &iter.header, &stamp_ms)) {
            clock_ms = MAX(clock_ms, stamp_ms);
        }
    }
    return clock_ms;
}
