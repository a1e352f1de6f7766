/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes the pprof profile of one second of CPU time to stdout, for test/interop/pprof.py. Four
 * fifths of that time are spent in planted_hot_function.
 */
#include <time.h>

#include "pyralog/profile.h"

__attribute__((noinline)) static void planted_hot_function(void)
{
    while (clock() < CLOCKS_PER_SEC * 4 / 5) {
        for (volatile int step = 0; step < 1000000; step++) {
        }
    }
}

int main(void)
{
    struct pyr_profile *profile = nullptr;
    if (pyr_profile_start(nullptr, &profile, nullptr) != PYR_OK) {
        return 1;
    }
    planted_hot_function();
    while (clock() < CLOCKS_PER_SEC) {
        for (volatile int step = 0; step < 1000000; step++) {
        }
    }
    enum pyr_err err = pyr_profile_write(profile, PYR_PROFILE_PPROF, stdout, nullptr);
    pyr_profile_stop(profile);
    return err != PYR_OK;
}
