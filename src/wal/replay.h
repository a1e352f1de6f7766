/* SPDX-License-Identifier: Apache-2.0 */
/*
 * WAL replay: follows the chain of flushes (group-commit writes), and distinguishes a torn tail
 * from corruption. Each flush carries a run number, which counts the starts of the WAL.
 *
 * Replay starts at a position stored in the checkpoint. Each flush directly follows the last one or
 * starts the next file. It continues the chain if its header is valid at that position, holds its
 * predecessor's checksum and length, has the next sequence number, and does not have a lower run
 * number. A flush is verified completely before its first entry is returned.
 *
 *   run    4        4         5             5          4 (left over)    5
 *        +------+ +------+ +------+      +------+    +------+        +------+
 *        | good |<| good |<| good |<-- ? | bad  |    | old  |        | good |  durable_upto = D
 *        +------+ +------+ +------+      +------+    +------+        +------+
 *                                 P
 *
 * The checkpoint and each flush header record how far the WAL was durable (durable_upto). At the
 * first bad flush, at P, replay scans for a durable_upto past P, in the checkpoint or in a valid
 * header of the same or a later run. If there is one, the damage is a hole. If not, it discards
 * the tail as torn by a crash. An idle WAL soon writes an empty flush to record durable_upto, so
 * only damage to a flush written just before a crash can be mistaken for a torn tail.
 *
 * Flushes of lower runs are left over from an earlier crash and are ignored. Suppose that a crash
 * loses flush A but keeps its successor B, and the next run writes A' in place of A. B must not be
 * replayed after A', because its entries were already discarded. It is rejected both by its
 * predecessor checksum and by its lower run number.
 *
 * At a hole, replay searches the damaged flush for the entries that are still intact, and continues
 * with the next valid header. The hole is unknown until a summary describes it (summary.h). If the
 * file in which the WAL would continue is missing, cut off or unreadable, the rest of the WAL is an
 * unknown hole.
 *
 * The scan is skipped after a clean shutdown of the latest run, and in a WAL that was never
 * started. A failed device returns PYR_ERR_IO and discards nothing.
 *
 * Invariants:
 *   REPL-1  Replay returns the appended entries in order, and without gaps except at holes.
 *   REPL-2  Replay never takes data that is known to have been durable for a torn write. It knows
 *           this from the checkpoint, or from the durable_upto field in a valid flush header.
 *   REPL-3  Replay writes nothing.
 *   REPL-4  Replay reads from the device, bypassing the page cache, when it determines which flush
 *           (group-commit write to the WAL) is the last valid one, and how much of an unfinished
 *           flush was written.
 *   REPL-5  The scan skips a file only on two independent signs that it is unused: it starts with
 *           a valid flush from before it was recycled, and the file before it shows no roll.
 *
 * Threads: the caller's; blocks.
 */
#pragma once

#include "wal/replay_reader.h"

struct wal_replay_options {
    const struct wal_files *files; /* Borrowed until deinit. */
    struct io_loop *loop;          /* For read-ahead; NULL disables it. */
    struct wal_link start;
    uint64_t checkpoint_number;
    uint64_t checkpoint_durable_upto;
    bool has_run; /* `run` is known. */
    /* How many times the WAL has been started. Each WAL write is stamped with this count, so none
     * can carry a higher value (WAL-7). */
    uint64_t run;
    wal_verify_fn verify; /* May be NULL. */
    void *verify_ctx;
    bool skips_holes; /* Otherwise a hole ends replay with PYR_ERR_CORRUPT. */
    bool is_final;    /* The checkpoint has everything that was written, so a hole costs nothing. */
};

/* The hole that replay is passing. */
struct wal_hole {
    bool is_open;  /* Replay is searching the damaged flush for intact entries. */
    bool has_next; /* Replay continues at the flush `next`. */
    struct wal_flush_header next;
    struct log_id log; /* With `number`, the last append that was found in the damaged flush. */
    uint64_t number;
    uint64_t sequence_first; /* The first flush of the unknown holes. */
};

struct wal_replay {
    struct wal_replay_options options;
    /* The end and identity of the last valid WAL write, which the next write must name as its
     * predecessor. */
    struct wal_link link;
    /* WAL position where the last valid WAL write ends. If entries were still being added to that
     * write when the node stopped, this is the end of its last valid entry. */
    uint64_t good_end;
    struct wal_link link_before; /* The value of `link` before the last valid WAL write. */
    bool was_last_empty;         /* Likewise for `is_last_empty`. */
    uint64_t torn_position;      /* Of a discarded WAL write whose header is valid; 0: none. */
    bool is_ended;
    /* The last valid WAL write has no new entries. It may repeat entries of the previous write. */
    bool is_last_empty;
    struct wal_window window;
    /* Header of the WAL write being replayed, whose bytes are in the read buffer `window`. */
    struct wal_flush_header header;
    const uint8_t *flush;
    uint64_t seed;
    uint32_t at;  /* Offset of the next entry. */
    uint32_t end; /* Where the entries end. */
    struct wal_replay_entry entry;
    uint8_t *expanded; /* The payload of `entry`, if that was compressed. */
    size_t expanded_capacity;
    struct wal_replay_report report;
    /* State of the search for intact WAL writes past the point where replay stopped. */
    const struct wal_file *scan_file; /* NULL: done. */
    int64_t scan_position;
    bool scan_may_have_rolled; /* The WAL may have continued in the file after `scan_file`. */
    /* The highest position known to have been durable, once replay has ended. */
    uint64_t proof_upto;
    struct wal_flush_header last; /* The header of the last valid WAL write. */
    struct wal_hole hole;
    bool is_summary_due;       /* The summary of the current WAL write has yet to be read. */
    struct bytes summary_rows; /* The rows of that summary that have yet to be returned. */
};

/** Return the end of a WAL whose last flush has @header and uses @used bytes. */
static inline struct wal_link wal_link_after(const struct wal_flush_header *header, uint32_t used)
{
    return (struct wal_link){.position = header->position + header->bytes,
                             .sequence = header->sequence,
                             .run = header->run,
                             .checksum = header->checksum,
                             .used = used};
}

/** Return whether the flush with @header is written at the same time as the blocks of its indirect
 * entry, whose batches start at @segment_position (WAL-10). The entry must be alone in a WAL that
 * is otherwise durable, so that replay can discard it and lose nothing else. */
static inline bool wal_flush_overlaps(const struct wal_flush_header *header,
                                      int64_t segment_position)
{
    uint64_t head = align_up((uint64_t)segment_position, BLOCK_BYTES) - (uint64_t)segment_position;
    return header->entry_count == 1 && header->durable_upto == header->position &&
           head >= WAL_OVERLAP_HEAD_BYTES;
}

/** Prepare @replay; it reads nothing yet. */
void wal_replay_init(struct wal_replay *replay, const struct wal_replay_options *options);

/** Free the memory. Accepts a zeroed @replay. */
void wal_replay_deinit(struct wal_replay *replay);

/** Advance to the next valid WAL flush (one group-commit write) and return its header, or NULL if
 * there is none. Errors as for wal_replay_next(). Blocks. */
enum pyr_err wal_replay_flush(struct wal_replay *replay,
                              const struct wal_flush_header **ret_header,
                              struct pyr_error *reterr);

/** Read the next entry of the current WAL flush (one group-commit write), or return false if there
 * is none. Checkpoint entries are not skipped, nor are entries that were repeated from the previous
 * flush in case that flush gets damaged. */
bool wal_replay_entry(struct wal_replay *replay, struct wal_entry_view *ret_view);

/** If the entry @view, which was just read, is compressed, give replay->entry its original
 * payload. */
enum pyr_err wal_replay_expand(struct wal_replay *replay,
                               const struct wal_entry_view *view,
                               struct pyr_error *reterr);

/** Return the next entry that was appended with wal_append(), or NULL at the end of the valid data.
 * Errors as for wal_replay_next(). Blocks. */
enum pyr_err wal_replay_entry_next(struct wal_replay *replay,
                                   const struct wal_replay_entry **ret_entry,
                                   struct pyr_error *reterr);

/** Implement wal_discard_if_torn(). */
enum pyr_err wal_replay_discard_if_torn(struct wal_replay *replay,
                                        bool *ret_is_torn,
                                        struct pyr_error *reterr);

/* -- Scanning past the last good flush -- */

/** Start scanning the WAL past its last valid write. Normal replay must have reached its end. */
void wal_replay_scan_start(struct wal_replay *replay);

/** Return the header of the next WAL write found past the point where replay ended, or NULL after
 * the last file. There are two reasons why replay may not have reached such a write: corrupt data
 * precedes it, or an earlier recovery discarded it and it has not been overwritten yet. Blocks. */
enum pyr_err wal_replay_scan_next(struct wal_replay *replay,
                                  const struct wal_flush_header **ret_header,
                                  struct pyr_error *reterr);

/** Load the WAL write whose header wal_replay_scan_next() returned. wal_replay_entry() then returns
 * that write's entries, up to the first corrupt one. Blocks. */
enum pyr_err wal_replay_scan_entries(struct wal_replay *replay, struct pyr_error *reterr);
