/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The resources that this process uses, as the kernel reports them. These calls bypass struct io,
 * because nothing in the engine depends on their results.
 */
#pragma once

#include <stdint.h>

/* A value that the kernel does not report is 0. */
struct process_usage {
    uint32_t pid;
    uint64_t cpu_ns; /* User and system time of all threads. */
    uint64_t cpu_system_ns;
    uint64_t resident_bytes;
    uint64_t disk_total_bytes;
    uint64_t disk_used_bytes;
    uint64_t disk_free_bytes; /* Excludes the blocks that are reserved for root. */
};

/** Return the usage of this process, and of the file system that contains @path. May block. */
struct process_usage process_read_usage(const char *path);

/** Return the size of the file system in which @path is or would be created; 0 if unknown. */
uint64_t process_volume_bytes(const char *path);

/** Return the CPU time of the calling thread. */
uint64_t process_thread_cpu_ns(void);

/** Return whether the only free file descriptors, if any, are among the @reserved highest that the
 * limit on open files allows. A listener then accepts no connection. The kernel always assigns the
 * lowest free descriptor, so connections never occupy the reserved ones. Returns false if
 * @reserved is 0. */
bool process_lacks_files(uint32_t reserved);
