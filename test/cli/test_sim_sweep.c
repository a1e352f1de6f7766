/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs pyralog-sim over many seeds of the replica simulator. Seeds of the cluster simulator take
 * several times as long, and run in test/sim/cluster_fuzz/test_fuzz.c.
 */
#include <inttypes.h>
#include <stdio.h>

#include "lib/case.h"
#include "program.h"

enum { SEEDS = 400 };

/* Each seed injects different faults. */
TEST(seeds, violate_no_invariant)
{
    char seeds[64];
    (void)snprintf(seeds, sizeof seeds, "--seeds=1-%" PRIu64, case_scale(SEEDS));

    struct program *program = PROGRAM("pyralog-sim", "--simulator=replica", seeds, "--quiet");

    for (const char *line = program->out; *line; line += strcspn(line, "\n") + 1) {
        print_message("# %.*s\n", (int)strcspn(line, "\n"), line);
    }
    CHECK_INT(program->status, 0);
    CHECK_TEXT(program->err, "");
    free(program);
}
