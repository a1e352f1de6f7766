/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects the memory, cores and file descriptors available to this process.
 *
 * Containers and services get less than the machine has, so the lowest limit applies. For memory,
 * that is physical memory, the limits of the cgroup and its ancestors (v1 and v2), and RLIMIT_AS.
 * For cores, it is the affinity mask and the cgroup CPU quota.
 */
#pragma once

#include "base/limits.h"
#include "base/strbuf.h"

/* The origin of a memory limit. */
enum host_source {
    HOST_PHYSICAL,
    HOST_CGROUP,
    HOST_ADDRESS_SPACE, /* RLIMIT_AS. */
};

struct host {
    uint64_t memory_bytes; /* The lowest memory limit. */
    enum host_source memory_source;
    uint32_t cores;     /* At least 1. */
    uint64_t files_max; /* Limit on open files. */
};

/** Detect this process's memory, CPU and open-file limits. @root is prepended to the /proc and /sys
 * paths; pass "" for the real ones. Unreadable limits are ignored. Blocks briefly. */
struct host host_detect(const char *root);

/** Raise the soft limit on open files to the hard limit, and return the resulting limit. */
uint64_t host_raise_files(void);

/** Return how many segments each of @shards may keep open. They get half of the file descriptors
 * that remain after @connections and the node's reserve, and at least as many as fit into that
 * reserve. */
uint32_t host_segments_open_max(const struct host *host, uint64_t connections, uint32_t shards);

/* How many file descriptors each kind of incoming connection must leave free; see
 * process_lacks_files(). Clients are refused first, then HTTP requests, and peers last. */
struct host_file_reserves {
    uint32_t from_peers; /* What the shards need for their files. */
    uint32_t from_http;
    uint32_t from_clients;
};

/** Return the reserves for @shards that keep up to @segments_open_max segments open each. */
struct host_file_reserves host_reserve_files(const struct host *host,
                                             uint32_t segments_open_max,
                                             uint32_t shards);

/** Return this process's resident memory without mapped files, or 0 if it is unknown. */
uint64_t host_anonymous_bytes(void);

/** Return why the file system of the directory @path is a bad place for data, or NULL. */
const char *host_file_system_warning(const char *path);

/** Return a description of @source for error messages. */
const char *host_source_name(enum host_source source);
