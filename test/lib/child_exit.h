/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ends a forked child whose work should count toward coverage.
 */
#pragma once

#include <unistd.h>

/* Only the coverage build links this function (tools/meson/coverage.ini). */
/* NOLINTNEXTLINE(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): gcov has this name. */
void __gcov_dump(void) __attribute__((weak));

/** Like _exit(), which runs none of the parent's exit handlers, but save the coverage counters. */
static inline _Noreturn void child_exit(int status)
{
    if (__gcov_dump) {
        __gcov_dump();
    }
    _exit(status);
}
