/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Filters one batch for compaction.
 *
 * A record is dropped if a later record has the same key, or if it is a tombstone below the purge
 * horizon (the offset below which tombstones may be removed). A rebuilt batch keeps its offsets,
 * producer and base timestamp, and normally its codec. An emptied batch is dropped, unless it may
 * be its producer's last batch. Its header is then kept, to preserve the sequence number, until the
 * batch is below the purge horizon.
 *
 * The batches of an aborted transaction are dropped, and those of a committed one lose their
 * transactional flag. Its marker is then needed only by readers and replicas that still have the
 * original batches, so it is purged like a tombstone.
 *
 * Undecodable batches keep all their records. So does a batch that exceeds
 * BATCH_BYTES_MAX when decompressed. A compacted topic refuses such a batch (record/validate.h),
 * but may hold one from before its cleanup policy was changed.
 *
 * Invariants:
 *   SEG-11  Compaction keeps the latest record of a key, unless it is a tombstone below the purge
 *           horizon.
 *   SEG-13  Compaction drops a tombstone only if no older record of its key can remain. So it keeps
 *           a tombstone that lies past the part of the log that it scanned for keys. It also keeps
 *           a tombstone if it left an earlier batch unfiltered.
 */
#pragma once

#include "record/iterator.h"
#include "segment/aborted.h"
#include "segment/compaction/offset_map.h"

/* State and scratch buffers for filtering batches during compaction. Not thread-safe. */
struct segment_rewrite {
    struct io *io;
    struct offset_map map;
    struct abort_search aborts; /* Decides the transactional batches below its `range_end`. */
    int64_t purge_horizon;
    int64_t marker_horizon;      /* Drop transaction markers below this offset. */
    int64_t keyless_end;         /* Drop records without a key below this offset. */
    int64_t tombstones_end;      /* The offset after the last tombstone kept. */
    int64_t markers_end;         /* The offset after the last marker or empty batch kept. */
    uint64_t work_bytes;         /* Bytes read plus bytes decompressed. */
    struct bytes_mut workspace;  /* Codec workspace. */
    struct bytes_mut plain;      /* A committed batch without its transactional flag. */
    struct bytes_mut built;      /* The decompressed records, and then the rebuilt batch. */
    struct bytes_mut compressed; /* The rebuilt batch, compressed. */
    uint64_t records_dropped;
    uint64_t tombstones_dropped;
    uint64_t batches_settled;     /* Transactional batches and markers dropped or made plain. */
    uint64_t batches_undecodable; /* Data batches that were kept without examining their keys. */
};

/** Add the keys of the verified batch @data, from *@offset on, to the offset map, which must not be
 * full. Advances *@offset to the first record that does not fit, or to the end of the batch. Fails
 * only with PYR_ERR_NO_MEMORY. */
enum pyr_err segment_rewrite_map_keys(struct segment_rewrite *rewrite,
                                      struct bytes data,
                                      int64_t *offset);

/** Filter the verified batch @data. *@ret_data is the original batch, a rebuilt one valid until the
 * next call, or empty. Fails only with PYR_ERR_NO_MEMORY. */
enum pyr_err segment_rewrite_batch(struct segment_rewrite *rewrite,
                                   struct bytes data,
                                   struct bytes *ret_data);

/** Free the key-to-offset map and the buffers of @rewrite, which may be all zeros. */
void segment_rewrite_deinit(struct segment_rewrite *rewrite);

/** Copy the transactional batch @data without that flag. *@ret_data is valid until the next call
 * with @rewrite. Fails only with PYR_ERR_NO_MEMORY. */
enum pyr_err segment_rewrite_as_committed(struct segment_rewrite *rewrite,
                                          struct bytes data,
                                          struct bytes *ret_data);
