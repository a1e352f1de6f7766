/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Iterates over the records of committed batches.
 *
 * Control batches are skipped, but advance the end offset. A compressed batch is decompressed into
 * a buffer that is freed when the iterator leaves the batch.
 *
 *     struct kv_replay replay;
 *     kv_replay_begin(&replay, io, batches, offset_end);
 *     struct record_view record;
 *     while (kv_replay_next(&replay, &record)) {
 *         ...
 *     }
 *     err = kv_replay_end(&replay, &offset_end, reterr);
 *
 * Applying records is idempotent, so a replay that fails partway can be retried from the same
 * offset.
 *
 * Invariants:
 *   KV-4  Replaying the log gives a table the same contents as applying the records one by one, no
 *         matter how many batches are passed to each replay call.
 */
#pragma once

#include "io/io.h"
#include "record/iterator.h"

/* An iterator over the records of consecutive batches. Fields are private, unless noted. */
struct kv_replay {
    struct io *io;
    struct bytes batches; /* Batches not yet started. */
    int64_t offset_end;   /* End offset of the last fully consumed batch. */
    int64_t batch_end;    /* End offset of the current batch. */
    struct record_iter iter;
    bool is_in_batch;
    bool is_verified; /* The caller may set this if the batches' checksums have been checked. */
    uint8_t *decompressed; /* Decompressed records; NULL if the batch is not compressed. */
    struct pyr_error error;
};

/** Start iterating over @batches, which are complete batches in log format, at @offset_first.
 * @batches must stay valid until kv_replay_end. */
void kv_replay_begin(struct kv_replay *replay,
                     struct io *io,
                     struct bytes batches,
                     int64_t offset_first);

/** Return whether the first of @batches is too large to decompress on a shard's thread. */
bool kv_replay_is_slow(struct bytes batches);

/** Verify and decompress the next batch with records, as kv_replay_next would otherwise do. Returns
 * false at the end or on error. */
bool kv_replay_open_batch(struct kv_replay *replay);

/** Advance to the next record and return whether there is one. The record is valid until the next
 * call. */
bool kv_replay_next(struct kv_replay *replay, struct record_view *ret_record);

/** Return whether the next call of kv_replay_next may free the current record. If not, the record
 * is valid for as long as the batches are. */
static inline bool kv_replay_frees_record(const struct kv_replay *replay)
{
    return replay->decompressed != nullptr;
}

/**
 * Finish @replay, possibly early. Sets @ret_offset_end to the end of the last fully consumed batch,
 * even on failure.
 *
 * Errors: PYR_ERR_CORRUPT, PYR_ERR_INVALID or PYR_ERR_UNSUPPORTED from batch_verify and
 * compress_decode; PYR_ERR_NO_MEMORY.
 */
enum pyr_err kv_replay_end(struct kv_replay *replay,
                           int64_t *ret_offset_end,
                           struct pyr_error *reterr);
