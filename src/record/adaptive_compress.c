/* SPDX-License-Identifier: Apache-2.0 */
#include "record/adaptive_compress.h"

#include "base/assert.h"

bool adaptive_should_try(struct adaptive *adaptive, size_t bytes)
{
    ASSERT(adaptive->backoff <= ADAPTIVE_BACKOFF_MAX);
    ASSERT(adaptive->skip_left < 1U << adaptive->backoff); /* REC-7 */

    adaptive->counters.batches++;
    if (bytes < ADAPTIVE_BYTES_MIN) {
        return false;
    }
    if (adaptive->skip_left > 0) {
        adaptive->skip_left--;
        return false;
    }
    return true;
}

size_t adaptive_output_limit(size_t bytes)
{
    return bytes - bytes / ADAPTIVE_SAVING_DIVISOR;
}

bool adaptive_record_attempt(struct adaptive *adaptive,
                             size_t bytes,
                             size_t compressed_bytes,
                             uint64_t duration_ns)
{
    ASSERT(bytes >= ADAPTIVE_BYTES_MIN);
    ASSERT(adaptive->skip_left == 0);
    /* The caller must have called adaptive_should_try for this batch. */
    ASSERT(adaptive->counters.tried < adaptive->counters.batches);

    bool is_kept =
        compressed_bytes > 0 && compressed_bytes <= adaptive_output_limit(bytes); /* REC-7 */
    if (is_kept) {
        adaptive->backoff = 0;
        adaptive->counters.kept++;
    } else {
        adaptive->backoff = MIN(adaptive->backoff + 1, ADAPTIVE_BACKOFF_MAX);
        adaptive->skip_left = (1U << adaptive->backoff) - 1;
    }
    adaptive->counters.tried++;
    adaptive->counters.bytes_in += bytes;
    adaptive->counters.bytes_out += is_kept ? compressed_bytes : bytes;
    adaptive->counters.duration_ns += duration_ns;
    return is_kept;
}
