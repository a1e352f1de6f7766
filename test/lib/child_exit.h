/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ends a forked child whose work should count toward coverage.
 */
#pragma once

#include <unistd.h>

/* Only the coverage build links this function (tools/meson/coverage.ini). */
void save_coverage(void) __asm__("__gcov_dump") __attribute__((weak));

/** Like _exit(), which runs none of the parent's exit handlers, but save the coverage counters. */
[[noreturn]] static inline void child_exit(int status)
{
    if (save_coverage) {
        save_coverage();
    }
    _exit(status);
}
