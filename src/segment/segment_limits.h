/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of src/segment, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"

/* Bytes of batches between two entries of a segment's index: Kafka's index.interval.bytes. */
#define SEGMENT_INDEX_INTERVAL_BYTES 4096

/* Interval, in offsets, at which a segment stores a running hash of all batches so far. Replicas
 * compare these hashes to detect divergence. */
#define SEGMENT_STRIDE_OFFSETS INT64_C(65536)

/* Maximum number of rolled segments that one background job truncates to their final size and
 * fsyncs, in addition to the active segment. The rest wait for the next job. */
#define SEGMENT_SYNC_SEGMENTS_MAX 9

/* Maximum new leader epochs in one segment append. At this limit only a prefix of the batches is
 * appended. */
#define SEGMENT_APPEND_EPOCHS_MAX 8

/* The newest leader epochs that a log keeps in memory and in checkpoints, at about 40 and 20 bytes
 * each. A follower or consumer that has missed more elections takes a slower or coarser path. */
#define SEGMENT_EPOCHS_MAX 64

/* Small batches of a compacted segment are coalesced into writes of this size. */
#define SEGMENT_GATHER_BYTES (256 * KIB)

/* An append uses direct I/O if its first batch is at least SEGMENT_DIRECT_BATCH_BYTES, and is
 * written in pieces of SEGMENT_DIRECT_BUFFER_BYTES. Larger writes are no faster and delay WAL
 * writes. */
#define SEGMENT_DIRECT_BATCH_BYTES  (64 * KIB)
#define SEGMENT_DIRECT_BUFFER_BYTES (1 * MIB)

/* Writeback of buffered writes starts each time this much accumulates, so that a WAL write queues
 * behind at most one such chunk. */
#define SEGMENT_WRITE_BACK_BYTES (256 * KIB)

/* Buffers for direct writes, kept for reuse. */
#define SEGMENT_DIRECT_BUFFERS_MAX 2

/* Entries per segment index file that an append buffers before writing them. */
#define SEGMENT_ENTRIES_BUFFERED 128

/* Minimum and maximum disk space that a segment preallocates at a time. The amount doubles as the
 * segment grows, so a busy partition gets few extents and an idle one wastes little space. */
#define SEGMENT_ALLOCATE_BYTES_MIN (256 * KIB)
#define SEGMENT_ALLOCATE_BYTES_MAX (64 * MIB)

/* A young segment keeps up to this much allocated for batches that bypass the WAL. */
#define SEGMENT_BYPASS_AHEAD_BYTES (8 * MIB)

/* Segments deleted by one job. The rest wait for the next job. */
#define SEGMENT_REMOVE_MAX 64

/* Segments merged in one compaction group. Each needs two open files. */
#define SEGMENT_COMPACT_INPUTS_MAX 16

/* Aborted transactions that one compaction handles, at 32 bytes each. The rest of the log waits for
 * the next compaction. */
#define SEGMENT_COMPACT_ABORTS_MAX 16384

/* Problems that offline verification reports individually; the rest are only counted. */
#define SEGMENT_FINDINGS_MAX 32

/* Read size for compaction and searches, unless a batch is larger. */
#define SEGMENT_READ_BYTES (1 * MIB)

/* CLOCK_RECORD_INTERVAL_MS is the interval between control records that store the time in a log.
 * Two stored times that differ by more than CLOCK_STEP_MS_MAX are not from the same clock. */
#define CLOCK_RECORD_INTERVAL_MS INT64_C(1000)
#define CLOCK_STEP_MS_MAX        INT64_C(3600000)

/* Retry interval for a write that failed on a full disk. */
#define DISK_FULL_RETRY_NS UINT64_C(100000000)
