/* SPDX-License-Identifier: Apache-2.0 */
#include "node/peer/failure_detector.h"

#include "base/assert.h"

void failure_detector_reset(struct failure_detector *detector,
                            uint64_t interval_ns,
                            uint64_t now_ns)
{
    *detector = (struct failure_detector){.interval_ns = interval_ns, .polled_ns = now_ns};
}

uint64_t failure_detector_silence_ns(const struct failure_detector *detector, uint64_t now_ns)
{
    ASSERT(now_ns >= detector->polled_ns);

    uint64_t gap_ns = now_ns - detector->polled_ns;
    uint64_t gap_ns_max = 2 * detector->interval_ns; /* SUS-1 */
    return detector->silence_ns + MIN(gap_ns, gap_ns_max);
}

void failure_detector_poll(struct failure_detector *detector, uint64_t now_ns)
{
    detector->silence_ns = failure_detector_silence_ns(detector, now_ns);
    detector->polled_ns = now_ns;
}
