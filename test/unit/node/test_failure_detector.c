/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests node/peer/failure_detector.c.
 */
#include "lib/case.h"
#include "node/peer/failure_detector.h"

/* SUS-1: a process that was paused must not suspect all its peers. */
TEST(failure_detector, counts_silence_except_during_local_stalls)
{
    struct failure_detector detector;
    failure_detector_reset(&detector, 50, 1000);

    failure_detector_poll(&detector, 1050);
    failure_detector_poll(&detector, 1120);
    CHECK_INT(failure_detector_silence_ns(&detector, 1130), 130);
    CHECK_INT(failure_detector_silence_ns(&detector, 9000), 220);
    failure_detector_poll(&detector, 9000);
    CHECK_INT(failure_detector_silence_ns(&detector, 9050), 270);
}
