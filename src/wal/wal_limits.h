/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of src/wal, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"

/* WAL files start at this length and grow with the load (wal/grow.c). */
#define WAL_FILE_BYTES_INITIAL (1 * MIB)

/* A WAL normally has a dozen files, so each grows only to 1/WAL_FILE_SHARE of the free space. Files
 * below WAL_FILE_BYTES_SMALL make checkpoints the bottleneck, so they may take a larger share. A
 * file shrinks once it has twice that share. */
#define WAL_FILE_SHARE       512
#define WAL_FILE_BYTES_SMALL (16 * MIB)
#define WAL_SMALL_FILE_SHARE 96

/* If a waiting entry needs more new space than this in a WAL file, the space is not zeroed first.
 * Ordinary WAL writes are smaller. */
#define WAL_UNZEROED_BYTES_MIN (2 * MIB)

/* Neither is any new space while flushes have this size, on average over about
 * WAL_AVERAGED_FLUSHES. Files then grow when less than WAL_UNZEROED_AHEAD_BYTES are left, and by
 * that much. */
#define WAL_UNZEROED_FLUSH_BYTES (192 * KIB)
#define WAL_AVERAGED_FLUSHES     16
#define WAL_UNZEROED_AHEAD_BYTES (8 * MIB)

/* Spare WAL files that appends may not use, so that a full WAL can still be checkpointed. The first
 * spare takes non-append entries, such as truncations. The second is only for the entry that
 * completes a checkpoint, after which older files can be reused. */
#define WAL_FILES_RESERVED 2

/* WAL flushes in flight. Two keep the device busy while the next one accumulates. */
#define WAL_DEPTH_DEFAULT 2
#define WAL_DEPTH_MAX     16

/* WAL flush buffers: those in flight, one being filled, and a few queued. */
#define WAL_GATHER_DEFAULT 8
#define WAL_GATHER_MAX     64

/* Direct writes to segments that one WAL flush can wait for. */
#define WAL_BYPASS_WRITES_MAX 32

/* Buffers that hold blocks for such writes. More would only lengthen the device's queue. */
#define WAL_STAGING_MAX 3

/* The blocks of one flush take the device about this long, within these multiples of the size at
 * which a flush is submitted. */
#define WAL_GROUP_MS        100
#define WAL_GROUP_SHARE_MIN 2
#define WAL_GROUP_SHARE_MAX 16

/* Smaller flushes show the device's latency rather than its speed. */
#define WAL_MEASURED_BYTES_MIN (256 * KIB)

/* An indirect entry is written together with its blocks only if it holds this much of the first
 * batch. That includes the batch's checksum, so the blocks of a truncated batch cannot pass for
 * the new ones. */
#define WAL_OVERLAP_HEAD_BYTES 21

/* A WAL flush is submitted at this size; devices gain little from larger writes. */
#define WAL_FLUSH_BYTES_TARGET_DEFAULT (1 * MIB)

/* With PYR_SYNC_OS, buffered WAL entries are written to the kernel once they reach this size. */
#define WAL_WRITTEN_BYTES_MAX (256 * KIB)

/* Maximum non-append entries, such as truncations, per WAL write. The next write repeats them for
 * redundancy. */
#define WAL_STATE_ENTRIES_MAX 64

/* Maximum size of those entries together. Each WAL file must keep this much space for repeats. */
#define WAL_STATE_BYTES_MAX (12 * KIB)

/* After this idle time the WAL writes a block with no new entries, which proves to recovery that
 * the previous write completed. */
#define WAL_IDLE_MS_DEFAULT 10

/* If appends come in a trickle, that block would double the writes. The WAL then waits this long
 * for the next append, which is the same proof. A sensor often reports once a second. */
#define WAL_TRICKLE_NS UINT64_C(2000000000)

/* Logs that a summary can list (summary.h). If one flush has entries of more logs, recovery cannot
 * tell what damage to that flush has cost. */
#define WAL_SUMMARY_LOGS_MAX 512

/* Unreadable blocks in one read during replay. More than that means that the device has failed. */
#define WAL_BAD_BLOCKS_MAX 64

/* A file is left with this much unused space only after a flush that says so. Replay can then tell
 * whether a missing file was in use. */
#define WAL_ROLL_MARK_BYTES (128 * KIB)
