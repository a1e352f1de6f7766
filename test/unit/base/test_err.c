/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests error codes and messages, and that a failed assertion aborts (base/assert.c).
 */
#include <errno.h>

#include "base/assert.h"
#include "base/err.h"
#include "lib/case.h"

static void break_an_assertion(void *ctx)
{
    int *number = ctx;
    ASSERT(*number == 1);
}

TEST(assert, aborts_in_every_build)
{
    int number = 2;

    EXPECT_ABORT(break_an_assertion, &number);
}

TEST(err_wrap, puts_the_outer_text_first)
{
    struct pyr_error error;

    enum pyr_err err = err_set(&error, PYR_ERR_CORRUPT, "bad magic %d", 7);
    err_wrap(&error, "open segment '%s'", "p3/0.log");

    CHECK_INT(err, PYR_ERR_CORRUPT);
    CHECK_TEXT(error.message, "open segment 'p3/0.log': bad magic 7");
}

static enum pyr_err run_two_steps(int *step, struct pyr_error *reterr)
{
    TRY_WRAP(PYR_OK, reterr, "step %d", ++*step);
    TRY_WRAP(err_set(reterr, PYR_ERR_IO, "read %d", ++*step), reterr, "step %d", *step);
    return PYR_OK;
}

TEST(try_wrap, evaluates_the_prefix_only_after_a_failure)
{
    struct pyr_error error;
    int step = 0;

    CHECK_INT(run_two_steps(&step, &error), PYR_ERR_IO);
    CHECK_TEXT(error.message, "step 1: read 1");
}

TEST(err_set_errno, says_how_to_get_more_descriptors)
{
    struct pyr_error error;

    CHECK_INT(err_set_errno(&error, EMFILE, "open"), PYR_ERR_NO_FILES);
    CHECK_TEXT(error.message, "open: Too many open files; raise the limit (ulimit -n, or "
                              "LimitNOFILE in systemd)");
}

TEST(err_recode, keeps_the_text)
{
    struct pyr_error error;

    err_fill_errno(&error, ENOSPC, "sync");
    CHECK_INT(err_recode(&error, PYR_ERR_IO), PYR_ERR_IO);

    CHECK_INT(error.code, PYR_ERR_IO);
    CHECK_TEXT(error.message, "sync: No space left on device");
    CHECK_INT(err_recode(nullptr, PYR_ERR_IO), PYR_ERR_IO);
}

/* Quota and file size limits count as a full disk, so appends resume when space is freed. */
TEST(err_from_errno, treats_every_kind_of_full_disk_alike)
{
    CHECK_INT(err_from_errno(ENOSPC), PYR_ERR_DISK_FULL);
    CHECK_INT(err_from_errno(EDQUOT), PYR_ERR_DISK_FULL);
    CHECK_INT(err_from_errno(EFBIG), PYR_ERR_DISK_FULL);
    CHECK(err_can_retry(PYR_ERR_DISK_FULL));
}
