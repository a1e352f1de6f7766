/* SPDX-License-Identifier: Apache-2.0 */
#include "base/roll_bytes.h"

#include "base/macros.h"

uint64_t roll_bytes_for_limit(uint64_t limit_bytes)
{
    if (limit_bytes == 0) {
        return SEGMENT_BYTES_DEFAULT;
    }
    uint64_t bytes = MAX(limit_bytes / RETENTION_SEGMENTS, DERIVED_SEGMENT_BYTES_MIN);
    return MIN(bytes, SEGMENT_BYTES_DEFAULT);
}

uint64_t roll_bytes_in_effect(uint64_t segment_bytes, bool is_set, uint64_t limit_bytes)
{
    bool is_chosen = is_set || segment_bytes != SEGMENT_BYTES_DEFAULT;
    return is_chosen ? segment_bytes : roll_bytes_for_limit(limit_bytes);
}
