/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The kernel's counters: what a diagnosis needs to know about a node's machine and cannot measure
 * itself. /debug/host has all of them, and NODE_STATUS those that tell the causes of a delay apart.
 */
#pragma once

#include "base/json.h"
#include "stats/snapshot.h"

/** Write each fact into the open object of @json. The value is null if the host does not offer
 * it. @root is prepended to the /proc and /sys paths; pass "" for the real ones. The disk is that
 * of @data_dir, and that of @wal_dir, which may be empty. Blocks briefly. */
void host_put_facts(const char *root, const char *data_dir, const char *wal_dir, struct json *json);

/** Return the number of the device that holds @path, or 0 if it is unknown. May block. */
uint64_t host_device_of(const char *path);

/** Update the CPU time, the wait for a core and the page faults in the @counters of the shard whose
 * thread calls this. */
void host_count_thread(struct stats_counters *counters);

/** Add the kernel's counters to the @status and the @counters of the calling shard, for
 * broker_node.describe_host. Reads only /proc and /sys, and never waits for a disk. */
void host_describe(uint64_t wal_device,
                   struct reported_shard *status,
                   struct stats_counters *counters);
