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

    while (batches.count > 0) {
        struct batch_header header;
        int64_t stamp_ms = 0;
        enum pyr_err err = batch_header_read(batches, &header, NULL);
        ASSERT(err == PYR_OK); /* The batch was validated before it entered the cache. */
        struct bytes batch = {batches.data, header.bytes};
        bool is_stamp = clock_read(batch, &header, &stamp_ms);
        clock_ms = is_stamp && stamp_ms > clock_ms ? stamp_ms : clock_ms;
        batches = (struct bytes){batches.data + header.bytes, batches.count - header.bytes};
    }
    return clock_ms;
}
