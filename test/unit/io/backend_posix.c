/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the shared I/O tests on the posix backend.
 */
#include "backend.h"
#include "lib/case.h"

struct io *backend_create(const struct backend_options *options)
{
    return backend_create_real(IO_BACKEND_POSIX, options);
}

const char *backend_dir(struct io *)
{
    return case_dir();
}

bool backend_is_real(void)
{
    return true;
}
