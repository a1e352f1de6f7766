/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads around damage of which no replica has an intact copy. A gap is a run of damaged batches.
 *
 * An ordinary read fails if anything is damaged between the two index entries that enclose it,
 * because it verifies the running hash of that whole interval (SEG-9). The functions here examine
 * one interval at a time, and tell its intact batches from its gap:
 *
 *   - If the headers reproduce the running hash, the gaps are the batches whose CRC is wrong.
 *   - Otherwise a header is damaged. The batches before it are found from the start of the
 *     interval, and those after it from the end. Each must have its CRC, the interval's epoch, and
 *     the offset at which its neighbor ends. Compaction leaves holes in the offsets, so in a
 *     compacted segment the gap is then the whole interval.
 *
 * The index has the offsets at both ends of the interval, so the offsets of a gap are exact, even
 * if none of its bytes can be read. A gap is overwritten only with an exact copy: the damage may be
 * transient, and only an operator can give up records. Compaction then removes it (compact.h).
 *
 * All functions block, and may run on any thread.
 */
#pragma once

#include "segment/read.h"

struct segment_gap {
    int64_t offset;
    int64_t offset_end;
    int64_t batch_offset; /* Compaction had already removed the offsets from `offset` to here. */
    struct record_offset record_offset;
    struct record_offset record_end; /* Equals `record_offset` if only internal entries are lost. */
    uint32_t position;
    uint32_t position_end;
    uint32_t abort_count; /* Lost markers of aborted transactions. This may be too high. */
    int64_t margin_count; /* See struct segment_loss. */
    /* Its batches cannot come back from this disk. Lost batches stand for them, because they were
     * in a hole of the WAL, or because the segment was copied without them (install.h). */
    bool is_final;
};

enum { SEGMENT_LOSS_RANGES_MAX = 64 };

/* The offsets of the lost records of one segment, in order. If there are too many ranges, the last
 * one also has the intact records between the remaining gaps. */
struct segment_loss_ranges {
    uint32_t count;

    struct segment_loss_range {
        struct record_offset first;
        struct record_offset end;
    } rows[SEGMENT_LOSS_RANGES_MAX];
};

struct segment_txn_list {
    uint32_t count;
    int64_t producers[8]; /* The producer ids of the first transactions. */
};

/* The transactions that a loss has touched. */
struct segment_lost_txns {
    struct segment_txn_list aborted;   /* They were aborted because their outcomes were lost. */
    struct segment_txn_list committed; /* They are committed, but may have lost batches. */
};

/* The permission to drop the gaps of a segment. */
struct segment_drop {
    int64_t offset;             /* Any raw offset in the segment. */
    struct record_offset start; /* Offsets below this that have no copy do not count as lost. */
    struct segment_loss accepted;
    /* Verified batches from a backup, in the order of their record offsets. Those that lie within a
     * gap take its place, and their records are not lost. */
    struct bytes copies;
    int64_t file_bytes; /* The size of more such batches, which come first; see fill_file.h. */
    /* Also settle the transactions whose markers are in the gaps. lost_markers_init() says what the
     * caller must wait for. */
    bool settles_transactions;
};

/** Read like segment_view_read(), but end before a gap. Returns PYR_ERR_CORRUPT if the wanted
 * record is in a gap. A read by record offset passes a gap that holds no records. */
enum pyr_err segment_gap_read(struct segment_view *view,
                              const struct segment_read *want,
                              struct segment_run *ret_run,
                              struct pyr_error *reterr);

/** Find the gap at the raw @offset, where a read has failed. A long run of damage consists of one
 * gap for each index interval. Returns PYR_ERR_BUSY if the batch is intact after all, and
 * PYR_ERR_CORRUPT if the index is damaged too. */
enum pyr_err segment_gap_find(struct segment_view *view,
                              int64_t offset,
                              struct segment_gap *ret_gap,
                              struct pyr_error *reterr);

/** Find the first gap that ends after the raw @offset, in the index interval that holds @offset. If
 * there is none, get an empty gap at the end of that interval. */
enum pyr_err segment_gap_find_next(struct segment_view *view,
                                   int64_t offset,
                                   struct segment_gap *ret_gap,
                                   struct pyr_error *reterr);

/* Returns another copy of the batch that starts at the raw @offset, or no bytes. The batch stays
 * valid until the next call. */
typedef struct bytes (*segment_source_fn)(void *ctx, int64_t offset);

/** Overwrite @gap with the batches of @source, which is asked for increasing offsets. The segment
 * must be closed. Returns PYR_ERR_NOT_FOUND or PYR_ERR_INVALID, and writes nothing, unless @source
 * has exactly the original batches. Other errors are those of segment/repair/repair.h. */
enum pyr_err segment_gap_restore(struct segment_view *view,
                                 const struct segment_gap *gap,
                                 segment_source_fn source,
                                 void *ctx,
                                 struct pyr_error *reterr);

/* A file in a log's quarantine directory, which keeps the bytes of a segment's gaps one after the
 * other. Its name has the record offset of the first. Zero the struct before use. */
struct segment_gap_file {
    struct io_file *file; /* NULL until a gap has bytes to keep. The caller must close it. */
    int64_t bytes;
};

/** Add @gap to @saved. Unreadable blocks become zeros, and a gap that has only zeros and lost
 * batches is left out. */
enum pyr_err segment_gap_save(struct segment_view *view,
                              const struct segment_gap *gap,
                              struct segment_gap_file *saved,
                              struct pyr_error *reterr);

/** Add to @saved the intact @batch at @offset, which is dropped because its outcome is lost. */
enum pyr_err segment_gap_save_batch(const struct segment_view *view,
                                    struct bytes batch,
                                    struct record_offset offset,
                                    struct segment_gap_file *saved,
                                    struct pyr_error *reterr);

/** Make @saved durable. @view is of the same segment. */
enum pyr_err segment_gap_sync(const struct segment_view *view,
                              const struct segment_gap_file *saved,
                              struct pyr_error *reterr);

/** Add the transaction of @producer_id to @list. */
void segment_txn_list_add(struct segment_txn_list *list, int64_t producer_id);

/** Add the transactions of @more to @list. */
void segment_txn_list_join(struct segment_txn_list *list, const struct segment_txn_list *more);

/** Add to @loss the part of @gap that is not below @start, the log's first record. */
void segment_loss_add(struct segment_loss *loss,
                      const struct segment_gap *gap,
                      struct record_offset start);

/** Like segment_loss_add(), for the list of @ranges. */
void segment_loss_add_range(struct segment_loss_ranges *ranges,
                            const struct segment_gap *gap,
                            struct record_offset start);
