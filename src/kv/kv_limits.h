/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of src/kv, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"

/* Skip list levels, each with a quarter of the entries of the one below: enough for 16 million. */
#define KV_LEVELS_MAX 12

/* Key-value tables allocate memory in slabs of KV_UNIT_BYTES, for their entries and hash index. An
 * entry larger than KV_SLOT_BYTES_MAX gets its own allocation instead. */
#define KV_UNIT_BYTES     ((size_t)(64 * KIB))
#define KV_SLOT_BYTES_MAX ((size_t)(8 * KIB))

/* How far a full table may exceed its memory limit to store tombstones, so that deletes can still
 * free space. */
#define KV_POOL_URGENT_BYTES ((uint64_t)(1 * MIB))

/* The part of that memory that puts may take over. */
#define KV_POOL_OVERDRAFT_BYTES (KV_POOL_URGENT_BYTES / 4)

/* The part of that memory that overwrites with a smaller value may take. */
#define KV_POOL_SHRINK_BYTES (2 * KV_POOL_OVERDRAFT_BYTES)

/* One pass of defragmentation moves objects that take up to 1/KV_DRAIN_SHARE of a pool. Larger
 * passes walk the indexes less often, but need more memory while they run. */
#define KV_DRAIN_SHARE 16

/* The keys that defragmentation may visit for each change. It then keeps up with deletions while
 * about a third of the memory is holes. */
#define KV_DEFRAGMENT_CREDIT 48

/* Maximum reader registrations per key-value table. Each open reader registers twice, and each
 * registration takes one cache line of memory. */
#define KV_READERS_MAX 512

/* A key-value table defers freeing replaced objects. It tries to free them each time
 * KV_RETIRED_ROUND objects or KV_RETIRED_BYTES bytes have accumulated. */
#define KV_RETIRED_ROUND 64
#define KV_RETIRED_BYTES ((uint64_t)(64 * KIB))

/* Once this much memory waits for the same reader, the writer frees all but that reader's results.
 * That takes a system call of a few microseconds. */
#define KV_STALLED_BYTES ((uint64_t)(128 * KIB))

/* Log2 of the maximum number of subtables in a hash index; enough for about 300 million keys. */
#define KV_INDEX_DEPTH_MAX 16

/* Maximum B-tree height; ample even if nodes are only one-third full. One update defers freeing at
 * most KV_ORDER_RETIRED_MAX objects: one node per level, a merged leaf, and one separator key. */
#define KV_ORDER_LEVELS_MAX  8
#define KV_ORDER_RETIRED_MAX (KV_ORDER_LEVELS_MAX + 2)

/* Key-value snapshots are written in checksummed blocks and fsynced every KV_SAVED_SYNC_BYTES, so
 * that a WAL write on the same disk never queues behind more snapshot data than that. */
#define KV_SAVED_BLOCK_BYTES ((size_t)(1 * MIB))
#define KV_SAVED_SYNC_BYTES  ((int64_t)(16 * MIB))

/* One write deletes at most KV_SWEEP_MAX expired values; this is a sweep. A full table runs
 * KV_SWEEP_FULL sweeps before it rejects a write. */
#define KV_SWEEP_MAX  16
#define KV_SWEEP_FULL 1024

/* The groups of keys (kv/expiry.h) that a sweep checks if it is part of a write, and otherwise. */
#define KV_SWEEP_GROUPS_WRITE 32
#define KV_SWEEP_GROUPS_IDLE  1024

/* A host that waits for a key to expire reads the expiry clock this often, because it can jump. */
#define KV_SWEEP_DELAY_MS_MAX 500

/* Key-value tables in cache mode aim to divide their memory into KV_PAGES_SHARE pages. One write
 * examines at most KV_CACHE_SCAN_MAX entries for eviction, and waits at most KV_CACHE_WAITS_MAX
 * milliseconds for readers to release evicted memory. An entry's use count stops at KV_USES_MAX;
 * higher values did not improve the hit rate. */
#define KV_PAGES_SHARE     32
#define KV_CACHE_SCAN_MAX  64
#define KV_CACHE_WAITS_MAX 1000
#define KV_USES_MAX        3

/* Keys looked up together so that their cache misses overlap. CPUs cannot track many more. */
#define KV_GROUP 16
