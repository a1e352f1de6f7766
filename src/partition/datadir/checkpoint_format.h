/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encoding of a checkpoint body: one entry per log.
 *
 * Integers are little-endian. The WAL's checkpoint file provides the checksum. The 16-byte header
 * is "PSTA", version (2 bytes, currently 5), zero (2), entry count (4), zero (4). Each entry is:
 *
 *   at  bytes
 *    0   4  size of this entry
 *    4  16  log id
 *   20   4  promised epoch (Raft's currentTerm)
 *   24   4  epoch of the last batch in segments, or -1
 *   28   8  log start offset
 *   36   8  recovery point: end offset of the synced segments
 *   44   8  base offset of the segment that holds the recovery point
 *   52   4  byte position of the recovery point in that segment
 *   56   8  running hash (digest) of the log's batches up to the recovery point
 *   64   8  sequence number of the log's last WAL entry
 *   72   8  newest wall-clock time recorded in the log, in milliseconds
 *   80   8  offset up to which the log is compacted
 *   88   4  epoch count, then for each: epoch (4), start offset (8)
 *           If bit 31 of the count is set, each epoch also has the number of internal entries
 *           before it (8), and the next four fields exist
 *    .  72  two segment boundaries (segment/log.h): offset (8), running hash (8), clock (8),
 *           internal entries before it (8), epoch of the previous batch (4)
 *    .   8  an offset at which the segments are known to be damaged, or -1
 *    .   8  the highest record timestamp in the last segment
 *    .   8  when damaged records were last dropped, by the expiry clock, or 0
 *    .  16  only if bit 29 of the epoch count is set: tombstones_end and markers_end
 *    .  48  only if bit 30 of the epoch count is set: the committed tier mark (record/control.h)
 *    .   2  name size, then the name
 *    .   2  tail size, then the tail (see below)
 *    .   4  flags: 1 replicated, 2 may acknowledge before fsync (partition/replica/relaxed_ack.c),
 *           16 the upper 24 bits are a copy of the assignment epoch, 128 no other replica
 *    .   4  size of the cached batches (see below)
 *    .   8  offset below which tombstones or transaction markers may have been purged
 *    .   4  size of the log positions that peers have acknowledged (partition/replica/peer_acks.c)
 *    .  12  epoch and end offset of the log before it lost a damaged last segment, or zeros
 *           (partition/log/lost_tail.c)
 *    .   8  log start offset, not counting internal entries (partition/log/offsets.h)
 *    .   8  number of internal entries before the recovery point
 *    .  16  only with flag 4: an offset, and when the retention time of tombstones below it began
 *    .  16  only with flag 32: purged_marker_span and retaining_marker_span (struct log_state)
 *    .  12  only with flag 8, for an inline log: its assignment epoch and its commit offset
 *    .      the positions that peers have acknowledged
 *    .      only with flag 64: the newest configuration batch before the recovery point
 *    .      only with flag 64: the extension, which version 0.4.0 ignores. It has 12 bytes of 0xFF,
 *           flags (4; 1 if the log has had transactions), and the versions of the rewritten
 *           segments (segment/versions.h). Flag 64 stands for either of these two fields, or both
 *    .      the cached batches
 *
 * The tail is the partial block before the recovery point. A later append rewrites that block and a
 * power failure may tear it after the WAL has dropped its entries, so the checkpoint holds a copy.
 *
 * The cached batches are the uncommitted batches after the recovery point. They are in no segment
 * (PAR-9), and the WAL is about to drop them.
 *
 * Invariants:
 *   STA-1  decoding a checkpoint body returns exactly what was encoded. A body in another format
 *          version is rejected
 *
 * All functions are pure. See docs/reference/formats/checkpoint.md.
 */
#pragma once

#include "base/bytes.h"
#include "base/err.h"
#include "base/limits.h"
#include "base/log_id.h"
#include "quorum/log_position.h"
#include "record/offset.h"
#include "record/tier_mark.h"
#include "segment/log.h"

/* The checkpoint entry of one log. */
struct log_state {
    struct log_id id;
    char name[LOG_NAME_BYTES_MAX];
    int32_t promised_epoch;
    int32_t epoch_last;
    int64_t offset_start;
    struct record_offset record_start;
    int64_t offset_end;
    int64_t internal_count;
    int64_t segment_base;
    uint32_t segment_position;
    uint64_t digest;
    uint64_t entry_number;
    int64_t clock_ms;
    int64_t cleaned_to;
    int64_t purged_to;
    /* The tombstones below this offset have been waiting out their retention time since
     * `retaining_since_ms`. */
    int64_t retaining_to;
    int64_t retaining_since_ms;
    int64_t tombstones_end;
    int64_t markers_end;
    /* The sizes of the offset ranges just below `purged_to` and just below `retaining_to` in which
     * compaction purges only transaction markers, and no tombstones. Both are 0 if the log never
     * had transaction markers. */
    int64_t purged_marker_span;
    int64_t retaining_marker_span;
    /* The log's leader epochs, borrowed for encoding; NULL after decoding. */
    const struct segment_epoch *epochs;
    uint32_t epoch_count;
    /* Whether the next six fields are valid. They are not stored for an empty log, or in a
     * checkpoint written by Pyralog 0.3.0. */
    bool has_boundaries;
    /* After decoding: the leader epoch history, still in its encoded form. Read it with
     * checkpoint_entry_epoch(). */
    const uint8_t *epoch_rows;
    struct digest_entry first; /* The start of the segment that holds the log start offset. */
    /* The start of the segment that follows the last compacted one. */
    struct digest_entry uncompacted;
    /* An offset at which the segment files are known to be corrupt, or -1. */
    int64_t damage_offset;
    int64_t timestamp_max; /* The highest record timestamp in the last segment. */
    int64_t loss_ms;       /* When corrupt records were last dropped from the log, or 0 if never. */
    /* The log's latest committed tier mark: an internal entry that says which offsets are in tiered
     * storage, and names the manifest that lists them. Its `phase` is 0 if the log has none. */
    struct tier_mark tier_mark;
    /* A copy of the segment's last, partly filled disk block, up to the byte `segment_position`.
     * This struct does not own the memory. */
    struct bytes tail;
    /* The replica may have acknowledged writes before fsync, so a crash can lose acknowledged
     * data. */
    bool has_relaxed_acks;
    bool is_replicated;
    bool is_only_copy; /* The log is replicated, but has no other replica. */
    /* The log is so small that it has no directory yet, and only the checkpoint and the WAL hold
     * its batches; see partition/shard/inline_log.h. */
    bool is_inline;
    /* The commit offset. It is stored only for a log that has no directory yet (`is_inline`). */
    int64_t inline_committed;
    /* A number that tells apart successive assignments of the partition to this node. It is
     * normally read from the log's partition.metadata file. If `has_assignment_epoch` is set, this
     * copy can be used to repair that file. */
    uint32_t assignment_epoch;
    bool has_assignment_epoch;
    /* The log positions that peers have acknowledged, encoded by partition/replica/peer_acks.c.
     * Borrowed. */
    struct bytes peer_acks;
    /* The newest membership configuration batch before `offset_end`, if there is one; see
     * partition/shard/flushed_config.h. Borrowed. */
    struct bytes config_batch;
    struct bytes versions; /* From segment_log_versions(). Borrowed. */
    /* Where the log ended before it lost its last batches; see partition/log/lost_tail.c. */
    struct quorum_position previous_log_end;
    /* When encoding: bytes to leave after this encoded state for the log's uncommitted batches,
     * which the caller copies there. */
    size_t cached_bytes;
    /* After decoding: the log's uncommitted batches, which the checkpoint stores along with this
     * state. Points into the buffer that was decoded. */
    struct bytes cached;
};

/** Return the size of @state when it is encoded as one log's entry in a checkpoint. */
size_t checkpoint_entry_bytes(const struct log_state *state);

/** Return the size of the header that precedes the per-log entries of a checkpoint. */
size_t checkpoint_header_bytes(void);

/** Write the header of a checkpoint with @count per-log entries to @data. */
void checkpoint_header_encode(uint8_t *data, uint32_t count);

/** Encode @state as a checkpoint entry at @data, and return the entry's size. The last
 * state->cached_bytes bytes of the entry are left for the caller to fill with the log's uncommitted
 * batches. */
size_t checkpoint_entry_encode(uint8_t *data, const struct log_state *state);

/** Decode the header of the checkpoint @body, and store the number of per-log entries in
 * *@ret_count. Errors: PYR_ERR_CORRUPT, PYR_ERR_VERSION. */
enum pyr_err checkpoint_header_decode(struct bytes body,
                                      uint32_t *ret_count,
                                      struct pyr_error *reterr);

/** Decode one log's entry at *@position of the checkpoint @body, and advance *@position past it.
 * *@ret_state points into @body. */
enum pyr_err checkpoint_entry_decode(struct bytes body,
                                     size_t *position,
                                     struct log_state *ret_state,
                                     struct pyr_error *reterr);

/** Return row @index of the leader epoch history in @state. @state must come from
 * checkpoint_entry_decode(), and have `has_boundaries` set. */
struct segment_epoch checkpoint_entry_epoch(const struct log_state *state, uint32_t index);
