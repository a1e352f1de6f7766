/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Test helpers that are the same for every I/O backend.
 */
#include "backend.h"

#include <stdio.h>

#include "base/limits.h"
#include "lib/case.h"

const char *backend_path(const char *dir, const char *name)
{
    static char paths[4][PATH_BYTES_MAX];
    static size_t turn;

    char *path = paths[turn++ % 4];
    int count = snprintf(path, PATH_BYTES_MAX, "%s/%s", dir, name);
    CHECK(count > 0 && count < PATH_BYTES_MAX);
    return path;
}

struct io_loop *backend_loop(struct io *io, const struct backend_options *options)
{
    struct io_loop *loop = NULL;
    struct io_loop_options loop_options = {.ops_max = 8,
                                           .helps_while_waiting = options->helps_while_waiting};

    CHECK_INT(io_loop_create(io, &loop_options, &loop), 0);
    CHECK(loop);
    return loop;
}

void backend_drain(struct io_loop *loop)
{
    while (io_loop_pending(loop) > 0) {
        io_loop_wait(loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(loop);
    }
}
