/* SPDX-License-Identifier: Apache-2.0 */
/*
 * server/resources - what this machine gives to this process: memory, cores, open files.
 *
 * A container or a service is given less than the machine has, and finds out only by being killed.
 * So the least of all bounds counts: physical memory, the control group's and those of the groups
 * around it (v2: memory.max, v1: memory.limit_in_bytes), RLIMIT_AS; the cores of the affinity mask,
 * and the group's share of CPU time (cpu.max, cpu.cfs_quota_us).
 *
 * Threads: any.   Memory: none is kept.
 */
#ifndef SERVER_RESOURCES_H
#define SERVER_RESOURCES_H

#include "base/limits.h"
#include "base/strbuf.h"

/* Where a bound of memory comes from. */
enum host_source {
    HOST_PHYSICAL,
    HOST_CGROUP,
    HOST_ADDRESS_SPACE, /* RLIMIT_AS. */
};

struct host {
    uint64_t memory_bytes;          /* The least of all bounds, */
    enum host_source memory_source; /* and which one it was. */
    uint32_t cores;                 /* That can run at once, at least 1. */
    uint64_t files_max;             /* Open at once. */
};

/** Return what the system at @root ("" for the real one) gives. What cannot be read bounds nothing.
 * Borrows. Blocks for a few small files. */
struct host host_look(const char *root);

/** Raise the soft limit of open files to the hard one; return the limit that holds now. */
uint64_t host_raise_files(void);

/** Return words for @source: "the control group's limit". */
const char *host_source_name(enum host_source source);

#endif /* SERVER_RESOURCES_H */
