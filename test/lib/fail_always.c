/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One test per outcome, to check that the test runner reports failures.
 *
 * tools/test/test_suite.py runs it and expects one pass, one skip, one failed check and one crash.
 */
#include <stdio.h>
#include <unistd.h>

#include "lib/case.h"

/* A test's own output must not be mistaken for a TAP result. */
TEST(fail_always, passes)
{
    (void)printf("ok 1 - not a result\n");

    CHECK(access(case_dir(), W_OK) == 0);
}

TEST(fail_always, skips)
{
    case_skip("for a reason");
}

TEST(fail_always, fails)
{
    CHECK_INT(1 + 1, 3);
}

TEST(fail_always, crashes)
{
    abort();
}

TEST(fail_always, is_not_reached)
{
    CHECK(true);
}
