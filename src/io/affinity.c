/* SPDX-License-Identifier: Apache-2.0 */
#include "io/affinity.h"

#include <errno.h>
#include <limits.h>
#include <linux/mempolicy.h>
#include <sys/syscall.h>
#include <unistd.h>

#define NUMA_NODES_MAX 1024UL

/* Thread-local, like the affinity itself. Empty unless the thread is pinned. */
static thread_local cpu_set_t cores_before_pin;

/* Unlike a binding, a preference lets the kernel use other NUMA nodes when @node is full. A policy
 * that the operator has set, with numactl for example, stays in force. */
static bool prefer_numa_node(unsigned node)
{
    int policy = MPOL_DEFAULT;
    if (node >= NUMA_NODES_MAX ||
        syscall(SYS_get_mempolicy, &policy, nullptr, 0UL, nullptr, 0UL) != 0 ||
        policy != MPOL_DEFAULT) {
        return false;
    }
    unsigned long nodes[NUMA_NODES_MAX / LONG_BIT] = {0};
    nodes[node / LONG_BIT] = 1UL << (node % LONG_BIT);
    /* The kernel reads one bit less than it is told to. */
    return syscall(SYS_set_mempolicy, MPOL_PREFERRED, nodes, NUMA_NODES_MAX + 1) == 0;
}

enum pyr_err affinity_pin(uint32_t index,
                          struct affinity_place *ret_place,
                          struct pyr_error *reterr)
{
    cpu_set_t allowed;
    if (sched_getaffinity(0, sizeof allowed, &allowed) != 0) {
        return err_set_errno(reterr, errno, "read the allowed cores");
    }
    unsigned core = CPU_SETSIZE;
    for (uint32_t left = index % (uint32_t)CPU_COUNT(&allowed) + 1; left > 0;) {
        core--;
        left -= CPU_ISSET(core, &allowed) ? 1 : 0;
    }
    cpu_set_t chosen = {0};
    CPU_SET(core, &chosen);
    if (sched_setaffinity(0, sizeof chosen, &chosen) != 0) {
        return err_set_errno(reterr, errno, "pin the thread to core %u", core);
    }
    cores_before_pin = allowed;
    *ret_place = (struct affinity_place){.core = core};
    ret_place->has_memory_policy =
        getcpu(nullptr, &ret_place->numa_node) == 0 && prefer_numa_node(ret_place->numa_node);
    return PYR_OK;
}

const cpu_set_t *affinity_before_pin(void)
{
    return CPU_COUNT(&cores_before_pin) > 0 ? &cores_before_pin : nullptr;
}
