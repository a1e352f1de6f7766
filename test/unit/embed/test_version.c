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
