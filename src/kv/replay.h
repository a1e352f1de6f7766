/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kv/replay - go through the records of committed batches; fold them into a map.
 *
 * Part of the path:  committed log -> [replay] -> map, and what others fold
 *
 * The log is the truth: a record sets its key, a record with a null value deletes it, and the map
 * is what that comes to. Control batches are passed over; they only move the end. Batches that are
 * packed are unpacked into memory that is freed when the walk goes on.
 *
 *     struct kv_replay replay;
 *     kv_replay_begin(&replay, io, batches, offset_end);
 *     struct record_view record;
 *     while (kv_replay_next(&replay, &record)) {
 *         ...
 *     }
 *     err = kv_replay_end(&replay, &offset_end, reterr);
 *
 * What failed half-way can be done again from the same offset: each record says what its key is
 * from then on, whatever was there.
 *
 * Invariants:
 *   KV-4  After a replay the map is what a plain fold over the same records gives, however they
 *         were cut into calls.
 *
 * Threads: one owner.   Memory: what unpacking needs, from begin to end.
 */
#ifndef KV_REPLAY_H
#define KV_REPLAY_H

#include "kv/skiplist.h"
#include "record/iterator.h"

/* A place in batches. Fields are private. */
struct kv_replay {
    struct io *io;
    struct bytes batches; /* Those that were not begun. */
    int64_t offset_first; /* Records below it were seen before. */
    int64_t offset_end;   /* Of what was seen whole. */
    int64_t batch_end;    /* Of the batch that is being walked. */
    struct walk walk;
    bool is_walking;
    uint8_t *unpacked; /* NULL: the batch is not packed. */
    struct pyr_error error;
};

/** Begin to go through @batches, whole ones as they stand in the log, from @offset_first on. Keeps
 * @batches until kv_replay_end. */
void kv_replay_begin(struct kv_replay *replay,
                     struct io *io,
                     struct bytes batches,
                     int64_t offset_first);

/** Step to the next record and return whether there was one. It lives until the next call. */
bool kv_replay_next(struct kv_replay *replay, struct record_view *ret_record);

/**
 * End @replay, at any time, and tell in @ret_offset_end up to where it went, in whole batches.
 *
 * The end is told on failure, too. PYR_ERR_CORRUPT, PYR_ERR_INVALID, PYR_ERR_UNSUPPORTED: as
 * batch_verify and compress_unpack; PYR_ERR_NO_MEMORY.
 */
MUST_CHECK enum pyr_err kv_replay_end(struct kv_replay *replay,
                                      int64_t *ret_offset_end,
                                      struct pyr_error *reterr);

/**
 * Fold @batches into @map from *@offset_end on, and move that to where they end.
 *
 * A record without a key says nothing of any. Errors as kv_map_put and kv_replay_end: the map then
 * holds a part of what is behind *@offset_end, and the same call can be made again.
 */
MUST_CHECK enum pyr_err kv_map_replay(struct kv_map *map,
                                      struct bytes batches,
                                      int64_t *offset_end,
                                      struct pyr_error *reterr);

#endif /* KV_REPLAY_H */
