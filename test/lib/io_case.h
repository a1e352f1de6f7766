/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An I/O environment for tests that need one only for memory, clocks or plain files.
 */
#pragma once

#include "io/io.h"
#include "lib/case.h"

/** Create an environment with the posix backend and a fixed seed. Free it with io_destroy. */
static inline struct io *case_io(void)
{
    const struct io_options options = {.backend = IO_BACKEND_POSIX, .seed = 1};
    struct io *io = nullptr;
    CHECK_INT(io_create(&options, &io, nullptr), PYR_OK);
    return io;
}
