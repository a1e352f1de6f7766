/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests mutant selection. It happens once per process, so each case runs in a child process.
 */
#include "base/mutant.h"
#include "lib/case.h"

static void abort_if_named_mutant_is_on(void *ctx)
{
    (void)setenv("PYRALOG_MUTANT", ctx, 1);
    if (MUTANT(ack_before_durable)) {
        abort();
    }
}

#ifndef PYR_MUTANTS

/* MUT-1. */
TEST(mutant, is_off_without_the_build_option)
{
    char name[] = "ack_before_durable";

    CHECK(!case_aborts(abort_if_named_mutant_is_on, name));
}

#else

/* MUT-2 */
TEST(mutant, is_on_when_named)
{
    char name[] = "ack_before_durable";

    CHECK(case_aborts(abort_if_named_mutant_is_on, name));
}

/* MUT-2. */
TEST(mutant, is_off_when_another_is_named)
{
    char name[] = "no_dir_sync";

    CHECK(!case_aborts(abort_if_named_mutant_is_on, name));
}

/* A typo must not be reported as a surviving mutant. */
TEST(mutant, refuses_an_unknown_name)
{
    char name[] = "no_such_mistake";

    CHECK(case_aborts(abort_if_named_mutant_is_on, name));
}

#endif
