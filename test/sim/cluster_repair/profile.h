/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The repair profile of the cluster simulator: more damage than the quorums tolerate, on one node
 * or on three.
 *
 * A run consists of episodes. In each, clients write and read while files are damaged, disks fill
 * up, and nodes crash, preferably in the middle of a repair. An operator then follows
 * docs/guides/recovery.md until the cluster serves everything else again. Throughout the run:
 *
 *   - no wrong record is served, and no aborted one
 *   - no offset is used twice
 *   - a consumer skips a record only after its loss was reported and accepted
 *   - no record is lost while an intact copy exists, except as docs/reference/recovery.md says
 *
 * A run uses one thread.
 */
#pragma once

#include "sim/cluster_fuzz/fuzz.h"

enum repair_mode {
    /* Any node may be damaged. An odd seed has one node, and an even seed three. */
    REPAIR_MODE_FULL,
    /* One of three nodes stays whole. It crashes like the others, but always starts again at once,
     * and its disk is neither damaged nor filled. */
    REPAIR_MODE_HEAL,
};

/** Run @seed until it ends or finds a violation. Unless @history is NULL, it receives a line per
 * event. */
void repair_profile_run(enum repair_mode mode,
                        uint64_t seed,
                        FILE *history,
                        struct fuzz_result *ret_result);
