/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the intact batches of a damaged .log without an index.
 *
 * A batch's CRC covers neither its epoch nor its offset. The epoch must be the one that the log had
 * at that offset. The offset must continue the previous batch, or be confirmed by the next one.
 * After a damaged header, the scan tries every position.
 *
 * All calls block.
 */
#pragma once

#include "segment/repair/reconstruct.h"

/* A verified batch, which is valid until the next one is read from the same source. */
struct intact_batch {
    struct bytes data; /* Empty if the source has no more batches. */
    int64_t offset;    /* Its base, less the offsets that compaction has removed right before it. */
    int64_t offset_end;
    bool has_internal_bits;
    uint16_t internal_bits; /* The low bits of the number of internal entries before it. */
};

struct intact_scan {
    /* Inputs. The other fields start as zeros. */
    const struct segment_outline *outline; /* It may span several files. */
    int64_t base;
    int64_t offset_end; /* Where the batches of this file end. */
    bool may_be_compacted;
    int64_t position; /* Where the scan continues. */
    int64_t offset;   /* The end of the previous batch. */

    struct io_file *file;
    int64_t file_bytes;
    struct bytes_mut buffer;
    int64_t buffer_position;
    size_t buffer_count;
};

/** Get the next intact batch of @scan. Returns PYR_ERR_CORRUPT if two batches claim one offset. */
enum pyr_err intact_scan_next(struct intact_scan *scan,
                              struct intact_batch *ret_batch,
                              struct pyr_error *reterr);

/** Release what @scan holds, and zero it. Accepts a zeroed struct. */
void intact_scan_close(struct intact_scan *scan);
