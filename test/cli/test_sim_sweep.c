/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs pyralog-sim over many seeds of the replica simulator. Seeds of the cluster simulator take
 * several times as long, and run in test/sim/cluster/test_fuzz.c.
 */
#include <inttypes.h>
#include <stdio.h>

#include "lib/case.h"
#include "program.h"

enum { SEEDS = 2200 }; /* At least 2,000 of these inject enough faults to count. */

/* The default suite stops here to save time. The part seeds-more of `--long` runs the rest. */
enum { SEEDS_BY_DEFAULT = 400 };

/* Each seed injects different faults. */
TEST(seeds, violate_no_invariant)
{
    char seeds[64];
    uint64_t count = (uint64_t)case_scale(SEEDS);
    count = count == SEEDS ? SEEDS_BY_DEFAULT : count;
    (void)snprintf(seeds, sizeof seeds, "--seeds=1-%" PRIu64, count);

    struct program *program = PROGRAM("pyralog-sim", "--simulator=replica", seeds, "--quiet");

    for (const char *line = program->out; *line; line += strcspn(line, "\n") + 1) {
        print_message("# %.*s\n", (int)strcspn(line, "\n"), line);
    }
    CHECK_INT(program->status, 0);
    CHECK_TEXT(program->err, "");
    free(program);
}
