/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preload this library to make a program see the number of cores in PYRALOG_TEST_CORES. Its threads
 * still run on the real ones. Node.see_cores() in harness.py uses it.
 */
#include <sched.h>
#include <stdlib.h>

__attribute__((visibility("default"))) int sched_getaffinity(pid_t pid,
                                                             size_t cpusetsize,
                                                             cpu_set_t *cpuset)
{
    const char *text = getenv("PYRALOG_TEST_CORES");
    size_t count = text ? strtoul(text, NULL, 10) : 1;
    (void)pid;

    CPU_ZERO_S(cpusetsize, cpuset);
    for (size_t core = 0; core < count; core++) {
        CPU_SET_S(core, cpusetsize, cpuset);
    }
    return 0;
}
