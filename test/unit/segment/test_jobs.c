/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests which jobs of a log may run at the same time.
 */
#include "lib/case.h"
#include "segment/internal.h"

/* SEG-23. A row is the running job and a column the next one, in the order of enum segment_job. */
TEST(segment_jobs, start_only_beside_compatible_jobs)
{
    static const char *const may_start[SEGMENT_JOB_RESET] = {
        [SEGMENT_JOB_APPEND] = ".x.xx....",  [SEGMENT_JOB_SYNC] = "x.xxx....",
        [SEGMENT_JOB_PREPARE] = "xx.xx....", [SEGMENT_JOB_REMOVE] = "xxx.x....",
        [SEGMENT_JOB_COMPACT] = "xxxx....x", [SEGMENT_JOB_CHECK] = ".........",
        [SEGMENT_JOB_INSTALL] = ".........",
    };

    for (enum segment_job running = 0; running < SEGMENT_JOB_RESET; running++) {
        struct segment_log log = {0};
        segment_job_begin(&log, running);
        for (enum segment_job next = 0; next < SEGMENT_JOB_COUNT; next++) {
            CHECK_INT(segment_job_may_start(&log, next), may_start[running][next] == 'x');
        }
        segment_job_end(&log, running);
        CHECK(segment_job_may_start(&log, SEGMENT_JOB_INSTALL));
    }
}
