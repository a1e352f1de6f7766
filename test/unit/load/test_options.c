/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of load/options.c: parsing and validation.
 */
#include "lib/case.h"
#include "load/options.h"

static enum pyr_err settle(const char *const *words,
                           struct load_options *options,
                           struct pyr_error *reterr)
{
    struct args_found found;
    int count = 0;
    while (words[count]) {
        count++;
    }
    *options = (struct load_options){.dir = nullptr};
    enum pyr_err err = args_parse(&load_command, count, words, options, &found, reterr);
    return err == PYR_OK ? load_options_validate(options, &found, reterr) : err;
}

#define WORDS(...)           \
    (const char *const[])    \
    {                        \
        __VA_ARGS__, nullptr \
    }

TEST(load_options, reads_every_policy)
{
    struct load_options options;

    CHECK_INT(settle(WORDS("--embedded=d"), &options, nullptr), PYR_OK);
    CHECK_INT(load_log_options(&options).sync, PYR_SYNC_ALWAYS);
    CHECK_INT(settle(WORDS("--embedded=d", "--sync=batch:7ms"), &options, nullptr), PYR_OK);
    CHECK_INT(load_log_options(&options).sync, PYR_SYNC_BATCH);
    CHECK_INT(load_log_options(&options).sync_interval_ms, 7);
    CHECK_INT(settle(WORDS("--embedded=d", "--sync=os"), &options, nullptr), PYR_OK);
    CHECK_INT(load_log_options(&options).sync, PYR_SYNC_OS);
    CHECK(!load_log_options(&options).write_through);
    CHECK_INT(settle(WORDS("--embedded=d", "--sync=os-now"), &options, nullptr), PYR_OK);
    CHECK(load_log_options(&options).write_through);
}

/* Contradictory options would measure something other than what the user asked for. */
TEST(load_options, rejects_conflicting_options)
{
    struct load_options options;
    struct pyr_error error;

    CHECK_INT(settle(WORDS("--mode=read"), &options, &error), PYR_ERR_INVALID);
    CHECK_INT(settle(WORDS("--demo", "--embedded=d"), &options, &error), PYR_ERR_INVALID);
    CHECK_INT(settle(WORDS("--embedded=d", "--sync=batch:5"), &options, &error), PYR_ERR_INVALID);
    CHECK_INT(settle(WORDS("--embedded=d", "--sync=oss"), &options, &error), PYR_ERR_INVALID);
    CHECK_TEXT(error.message, "--sync: invalid policy 'oss'; use always, batch:TIME, os or os-now");
    CHECK_INT(settle(WORDS("--embedded=d", "--size=1MiB", "--batch=17"), &options, &error),
              PYR_ERR_INVALID);
    CHECK_INT(settle(WORDS("--embedded=d", "--mode=read", "--ack-file=f"), &options, &error),
              PYR_ERR_INVALID);
    CHECK_INT(settle(WORDS("--embedded=d", "--table=a", "--verify"), &options, &error),
              PYR_ERR_INVALID);
    CHECK_INT(settle(WORDS("--cluster=h", "--table=a", "--preset=f"), &options, &error),
              PYR_ERR_INVALID);
    CHECK_INT(settle(WORDS("--embedded=d", "--table=a", "--partitions=2"), &options, &error),
              PYR_ERR_INVALID);
    CHECK_INT(settle(WORDS("--demo", "--table=a"), &options, &error), PYR_ERR_INVALID);
    CHECK_INT(settle(WORDS("--embedded=d", "--table=a"), &options, &error), PYR_OK);
    CHECK_INT(options.keys, 1000000);
}
