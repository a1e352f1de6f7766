/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Version information and error names.
 *
 * The version string is assembled at build time: commit.sh provides the git commit ("unknown"
 * outside a git checkout), and meson provides the compiler and library versions.
 */
#include "pyralog.h"

#include "base/err.h"
#include "embed/commit.h"

const char *pyr_version(void)
{
    return PYR_VERSION;
}

const char *pyr_version_details(void)
{
    return PYR_VERSION " (commit " EMBED_COMMIT ", " EMBED_COMPILER "), with " EMBED_LIBRARIES
                       ", backends uring and posix";
}

const char *pyr_err_name(enum pyr_err err)
{
    return err_name(err);
}

const char *pyr_err_text(enum pyr_err err)
{
    return err_text(err);
}

bool pyr_err_is_retryable(enum pyr_err err)
{
    return err_can_retry(err);
}
