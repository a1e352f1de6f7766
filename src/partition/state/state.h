/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state that a replica derives by applying its log: producer sequence numbers, the fencing
 * token that locks out stale writers, and the end of the last data batch.
 *
 * Every replica applies each batch as it is appended and undoes it on truncation, so a new leader
 * has the state at once. At startup it loads a snapshot and applies only the log after it.
 *
 * Memory is allocated on demand, because most logs have no producers. If an allocation fails or a
 * truncation goes back further than can be undone, the state becomes unknown until it is rebuilt.
 * Requests that need it wait, but the log keeps working.
 *
 * The snapshot is a file in the log's directory. Its offset and epoch identify the log prefix that
 * it covers (EPT-2). This detects a snapshot that is ahead of the log, or that includes batches
 * which were later truncated.
 *
 *   position  bytes  contents, little-endian
 *   0         4      "PFLD"
 *   4         2      version: 3
 *   6         2      size of the membership configuration, or 0
 *   8         16     log id
 *   24        8      offset below which all batches are applied
 *   32        4      epoch of the last applied batch, or 0
 *   36        4      size of the producer state
 *   40        8      end offset of the last data batch
 *   48        8      fencing token, or -1
 *   56        8      log start offset from control batches
 *   64        8      the same log start, as users see it (partition/log/offsets.h)
 *   72        8      number of entries hidden from consumers below the snapshot's offset
 *   80        ...    producer state (partition/state/producers.h)
 *   .         48     the tier mark, if there is one, encoded as in its control batch
 *   .         ...    newest configuration: its end offset (8), then its encoding
 *                    (partition/state/config_history.h)
 *   .         4      CRC32C of all the above
 *
 * Invariants:
 *   FOL-1  a replica's derived state (such as producer sequences and the fencing token), when
 *          known, equals the result of applying all batches of the log in order
 *   FOL-2  a snapshot of a replica's derived state is loaded only if it matches the log: the epoch
 *          that the log has at the snapshot's offset must equal the epoch stored in the snapshot
 *   FOL-3  a snapshot of a replica's state reflects only batches that were already committed when
 *          the snapshot was taken. The exception is a snapshot that is sent to another replica,
 *          which may also reflect an uncommitted control batch that expires producers
 *
 * Threads: only the thread that owns the shard. See docs/internals/replication.md and
 * docs/reference/formats/snapshot.md.
 */
#pragma once

#include "base/log_id.h"
#include "io/io.h"
#include "partition/state/conditions.h"
#include "partition/state/config_history.h"
#include "record/batch.h"
#include "record/tier_mark.h"
#include "replication/epoch_cache.h"
#include "segment/format.h"

#define SNAPSHOT_FILE_NAME SEGMENT_STATE_FILE_NAME

/* The committed and the uncommitted tier mark of a log. A tier mark is a control batch that records
 * how much of the log is in the object store. A leader appends one only when all earlier ones are
 * committed, so two are enough. */
struct tier_marks {
    struct tier_mark committed;
    struct tier_mark pending;
    /* End offset of the batch that holds `committed`; 0 if that mark came from a snapshot. */
    int64_t committed_end;
    /* End offset of the batch that holds `pending`; 0 if there is no uncommitted mark. */
    int64_t pending_end;
};

struct partition_state {
    struct io *io;
    /* History of the partition's membership changes, or NULL. It is updated and saved with the rest
     * of this struct, but stays valid when the other fields have to be rebuilt from the log. */
    struct config_history *membership;
    uint64_t seed;                 /* For the hash table of producers. */
    bool is_known;                 /* If false, the fields below are invalid and must be rebuilt. */
    uint64_t bytes_since_snapshot; /* Bytes applied since the last snapshot. */
    /* The offset of the snapshot that the state was loaded from, or 0. It is committed, although
     * the replica may have forgotten that in a crash. */
    int64_t loaded_end;
    /* The end of the last transactional batch or marker applied since the state was loaded, or 0.
     * A truncation does not lower it. */
    int64_t transactional_end;
    struct producers producers;
    struct conditions conditions;
    struct tier_marks tier;
};

/** Initialize @state as not loaded (is_known is false). */
void partition_state_init(struct partition_state *state, struct io *io);

/** Free the memory of @state and mark it as not loaded. Accepts a zeroed struct. */
void partition_state_clear(struct partition_state *state);

/** Reset @state to empty, to apply the log from @offset_start. Nothing below @committed will be
 * truncated. */
void partition_state_start(struct partition_state *state, int64_t offset_start, int64_t committed);

/** Return whether the batch with @header comes from an idempotent producer, and if so fill in
 * @ret_batch. */
bool partition_state_parse_producer(const struct batch_header *header,
                                    struct batch_sequence *ret_batch);

/** Allocate the memory that @state needs to undo one more batch on a truncation. On
 * PYR_ERR_NO_MEMORY the state is unchanged. */
enum pyr_err partition_state_reserve(struct partition_state *state);

/** Update @state with @batch, whose @header has its final offsets. If memory runs out, @state is
 * marked invalid (is_known = false) until it is rebuilt from the log. */
void partition_state_append(struct partition_state *state,
                            struct bytes batch,
                            const struct batch_header *header);

/** Let @state, which has applied nothing since partition_state_start(), begin with the batch at
 * @offset instead. That batch contains the log start offset, which does not change. */
void partition_state_start_inside(struct partition_state *state, int64_t offset);

/** Advance @state to the committed @offset_end without applying the batches in between, because
 * they are lost. The log has @internal_count internal entries below that offset. The effects of the
 * lost batches are missing from the state: a producer may get a sequence gap, and a transaction
 * stays open until its next marker. */
void partition_state_skip(struct partition_state *state,
                          int64_t offset_end,
                          int64_t internal_count);

/** Undo the changes that the batches at or past @offset made to @state. If they cannot be undone,
 * @state is marked as unknown until it is rebuilt from the log. */
void partition_state_truncate(struct partition_state *state, int64_t offset);

/** Advance the commit offset to @offset. */
void partition_state_commit(struct partition_state *state, int64_t offset);

/** Return the log's newest record of how much of it is in the object store (record/tier_mark.h),
 * committed or not. The result is zeroed if there is none. */
const struct tier_mark *partition_state_newest_mark(const struct partition_state *state);

/** Return whether both states are equal. */
bool partition_state_equal(const struct partition_state *left, const struct partition_state *right);

/* -- Snapshots -- */

#define SNAPSHOT_BYTES_MAX ((size_t)INT32_MAX)

struct snapshot_options {
    /* True if the snapshot is sent to another replica, and so must fit into one message. Such a
     * snapshot may also reflect an uncommitted expiry of producers. Waiting for that commit could
     * deadlock, because the commit may need the receiving replica. For the same reason, it does not
     * wait for the commit offset to reach `loaded_end`. */
    bool is_for_peer;
};

/** Encode a snapshot of @state as of its commit offset, and store its size in *@ret_count. The
 * caller must free it with io_free(). Returns NULL if out of memory, or if @state has too little
 * history to undo the effects of its uncommitted batches. */
uint8_t *partition_state_encode(const struct partition_state *state,
                                const struct log_id *log,
                                const struct epoch_table *epochs,
                                struct snapshot_options options,
                                size_t *ret_count);

/* What a snapshot records about its log: the end position, the newest wall-clock time stored in the
 * log, and the membership configuration. */
struct snapshot_info {
    /* The snapshot's end offset, and the epoch of the last batch that it covers. */
    struct quorum_position position;
    /* The newest time that the log had recorded, for retention, when the snapshot was taken, or
     * 0. */
    int64_t clock_ms;
    bool has_members; /* `members` is set. */
    struct config_history_row members;
};

/** Validate the untrusted @data as a snapshot of @log and describe it in @ret_info. Errors:
 * PYR_ERR_CORRUPT, PYR_ERR_VERSION, PYR_ERR_FOREIGN (another log's). */
enum pyr_err partition_state_inspect(struct bytes data,
                                     const struct log_id *log,
                                     struct snapshot_info *ret_info);

/**
 * Initialize @state from the untrusted snapshot @data. The caller then applies the log's batches
 * from state->conditions.offset_end on.
 *
 * After an error, @state must be rebuilt before use. Errors: those of partition_state_inspect(),
 * PYR_ERR_NO_MEMORY, and PYR_ERR_OUT_OF_RANGE if the snapshot's offset and epoch do not match the
 * log's epoch history @epochs (FOL-2).
 */
enum pyr_err partition_state_decode(struct partition_state *state,
                                    struct bytes data,
                                    const struct log_id *log,
                                    const struct epoch_table *epochs,
                                    int64_t committed);
