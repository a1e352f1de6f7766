/* SPDX-License-Identifier: Apache-2.0 */
/*
 * segment/compact_filter - one batch through compaction: which keys it has, and what of it stays.
 *
 *   batch                                   fate
 *   control                                 whole
 *   of a transaction                        whole, and its keys supersede nothing (it may abort)
 *   cannot be decoded                       whole, counted
 *   all records stay                        whole, byte for byte
 *   some stay                               made anew: the same offsets, producer, base timestamp
 *   none stays, last of its producer        empty: the header alone, for the producer's sequence
 *   none stays                              gone
 *
 * A record goes if the map knows a higher offset of its key, or if it is a tombstone below the
 * purge horizon. Records without a key stay, but for those that their owner needs no more.
 *
 * Invariants:
 *   SEG-11  The newest record of a key stays, unless it is a tombstone below the purge horizon.
 *   SEG-13  A tombstone goes only if no older record of its key is left: not past what the map
 *           knows, nor behind a batch that stayed whole whatever its keys.
 *
 * Threads: one.   Memory: scratch from io_alloc, kept between batches.
 */
#ifndef SEGMENT_COMPACT_FILTER_H
#define SEGMENT_COMPACT_FILTER_H

#include "record/iterator.h"
#include "segment/offset_map.h"

/* How batches go through. */
struct segment_rewrite {
    struct io *io;
    struct segment_keymap map;
    int64_t purge_horizon;
    int64_t keyless_end; /* Records without a key go below it. */
    bool has_passed;     /* A batch with records went through whole, without a look at its keys. */
    struct bytes_mut unpacked;  /* Scratch: records of a packed batch. */
    struct bytes_mut workspace; /* Scratch: of the codec. */
    struct bytes_mut built;     /* Scratch: the batch made anew. */
    struct bytes_mut packed;    /* Scratch: that, packed. */
    uint64_t records_dropped;
    uint64_t tombstones_dropped;
    uint64_t batches_undecodable;
};

/** Open the verified batch @data: bring its records, unpacked, under *@ret_records, which live
 * until the next call. *@ret_is_whole: it is to stay as it is, whatever the map says, and they are
 * not told. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err segment_rewrite_open(struct segment_rewrite *rewrite,
                                             struct bytes data,
                                             struct batch_header *ret_header,
                                             struct bytes *ret_records,
                                             bool *ret_is_whole);

/** Put the keys of the verified batch @data into the map. *@ret_is_full: there is no room for all
 * of them, and none was put. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err segment_rewrite_learn(struct segment_rewrite *rewrite,
                                              struct bytes data,
                                              bool *ret_is_full);

/** Return in *@ret_data what stays of the verified batch @data: itself, a batch in scratch that
 * lives until the next call, or nothing. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err segment_rewrite_batch(struct segment_rewrite *rewrite,
                                              struct bytes data,
                                              struct bytes *ret_data);

/** Free map and scratch; accepts a zeroed one. */
void segment_rewrite_deinit(struct segment_rewrite *rewrite);

#endif /* SEGMENT_COMPACT_FILTER_H */
