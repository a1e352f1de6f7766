/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The counters of a WAL and of a shard's storage engine, since they were opened. The statistics
 * embed both structs whole, so no code copies a single counter.
 */
#pragma once

#include <stdint.h>

struct wal_counters {
#define WAL_METRIC(member, ...) uint64_t member;
#include "stats/metrics.def"
    /* The remaining counters are not published. */
    uint64_t flushes_empty;
    uint64_t syncs;
    uint64_t waits_spare;  /* Appends refused because no preallocated file was ready. */
    uint64_t waits_gather; /* Appends refused because all write buffers were in use. */
    uint64_t disk_full;    /* Times a file could not be created or grown on a full disk. */
    uint64_t files_created;
    uint64_t files_recycled;
    uint64_t growth_steps;
    uint64_t checkpoints;
};

struct shard_counters {
#define STORAGE_METRIC(member, ...) uint64_t member;
#include "stats/metrics.def"
};
