/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of src/embed, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"

/* Operations in flight on an embedded store's loop. */
#define STORE_OPS_MAX 256

/* Target size of a batch of appends in an embedded store. Larger batches are faster to read;
 * smaller ones are closed and written sooner. */
#define GATHER_BYTES_MAX ((size_t)(64 * KIB))

/* Readahead size: READ_BYTES_FIRST after a seek, then multiplied by READ_BYTES_GROWTH on each
 * sequential read, up to READ_BYTES_DEFAULT. */
#define READ_BYTES_FIRST   ((size_t)(4 * KIB))
#define READ_BYTES_GROWTH  4
#define READ_BYTES_DEFAULT ((size_t)(1 * MIB))

/* Default threshold of the slow log. */
#define SLOW_REQUEST_MS_DEFAULT 100

/* How long closing a log waits for space on a full disk. */
#define CLOSE_FULL_NS UINT64_C(1000000000)

/* A thread that waits while another thread runs the event loop yields the CPU before it sleeps.
 * These constants limit the number of yields and their total time. */
#define SPIN_YIELDS 16
#define SPIN_NS     UINT64_C(1000000)

/* How long an asynchronous append waits for others to share its WAL write; about the duration of
 * one such write. */
#define SEAL_LINGER_NS UINT64_C(200000)

/* Default memory limit of a table: about seven million 16-byte keys with 100-byte values. */
#define KV_TABLE_BYTES_DEFAULT ((uint64_t)(1024 * MIB))

/* A snapshot of a table is considered once its log has grown by both KV_SAVE_BYTES and the table's
 * size in memory. When the table is closed, both thresholds are a quarter as large. The snapshot is
 * written if the log is KV_SAVE_LOG_FACTOR times that size. */
#define KV_SAVE_BYTES       ((uint64_t)(64 * MIB))
#define KV_SAVE_CLOSE_SHARE 4
#define KV_SAVE_LOG_FACTOR  2

/* A table is at rest if its log has grown by less than 1/KV_REST_SHARE in KV_REST_MS. */
#define KV_REST_MS    1000
#define KV_REST_SHARE 1000

/* A table at rest looks for expired keys in KV_EXPIRY_PASSES passes, because a pass may have begun
 * earlier, and misses some keys if most have expired. It waits for a commit after KV_EXPIRY_SWEEPS
 * sweeps, whose tombstones fit into the reserve of a full table. */
#define KV_EXPIRY_PASSES 4
#define KV_EXPIRY_SWEEPS 256

/* A table with less than this on disk is not worth compacting at rest. */
#define KV_DISK_BYTES_IGNORED ((uint64_t)(4 * MIB))

/* A watch that is at most this many changes behind keeps compaction from removing tombstones. The
 * number is part of the public API. */
#define KV_WATCH_LAG_MAX 1000000

/* What the log stores for a small record besides its key and value, if it has a batch to itself. */
#define KV_RECORD_OVERHEAD_BYTES_MAX 73

/* Key and value bytes that a transaction may read and write (its writes form one batch), and
 * maximum attempts on conflict. */
#define KV_TXN_BYTES_MAX ((uint64_t)(2 * BATCH_BYTES_MAX))
#define KV_TXN_TRIES_MAX 1000
