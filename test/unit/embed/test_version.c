/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the version strings and the names of error codes.
 */
#include "embed_case.h"

static void check_contains(const char *details, const char *part)
{
    if (!strstr(details, part)) {
        fail_msg("'%s' does not contain '%s'", details, part);
    }
}

TEST(version, lists_commit_compiler_and_libraries)
{
    const char *details = pyr_version_details();

    CHECK_TEXT(pyr_version(), PYR_VERSION);
    CHECK_INT(strncmp(details, pyr_version(), strlen(pyr_version())), 0);
    const char *parts[] = {"commit ", "liburing ", "lz4 ",   "isal ", "xxhash ",
                           "zlib ",   "zstd",      "snappy", "posix", "uring"};
    for (size_t index = 0; index < sizeof parts / sizeof parts[0]; index++) {
        check_contains(details, parts[index]);
    }
    CHECK(strstr(details, "gcc ") || strstr(details, "clang "));
    CHECK(strchr(details, '\n') == nullptr);
}

TEST(version, macros_are_those_of_the_build)
{
    char text[32];

    snprintf(text, sizeof text, "%d.%d.%d", PYR_VERSION_NUMBER / 10000,
             PYR_VERSION_NUMBER / 100 % 100, PYR_VERSION_NUMBER % 100);

    CHECK_TEXT(text, pyr_version());
}

TEST(version, a_retry_is_safe_only_if_nothing_can_have_changed)
{
    CHECK(pyr_err_is_retryable(PYR_ERR_TIMEOUT));
    CHECK(pyr_err_is_retryable(PYR_ERR_UNREACHABLE));
    CHECK(!pyr_err_is_retryable(PYR_ERR_OUTCOME_UNKNOWN));
    CHECK(!pyr_err_is_retryable(PYR_ERR_FAILED));
    CHECK(!pyr_err_is_retryable(PYR_OK));
}

/* Also for unknown codes. */
TEST(version, names_every_error)
{
    for (int code = 0; code < 40; code++) {
        CHECK(strlen(pyr_err_name((enum pyr_err)code)) > 0);
        CHECK(strlen(pyr_err_text((enum pyr_err)code)) > 0);
    }
    CHECK_TEXT(pyr_err_name(PYR_ERR_CORRUPT), "PYR_ERR_CORRUPT");
    CHECK_TEXT(pyr_err_name(PYR_OK), "PYR_OK");
}
