/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Iterates over the batches of one log in a data directory that is not in use.
 *
 *     segments     | batch | batch | batch |  up to the checkpoint's recovery point
 *     checkpoint                           | batch |  uncommitted when it was written
 *     WAL                  . . . . . . . . . . . . | batch | batch |  the rest
 *
 * Segment data past the recovery point is also in the WAL, and the WAL's copy is the one returned.
 *
 * The cursor computes a running hash of the batches (the digest) and compares it with the hashes
 * stored with each segment and in the checkpoint. This detects a changed offset or epoch, which the
 * batch checksum does not cover.
 */
#ifndef LOG_CURSOR_H
#define LOG_CURSOR_H

#include "cli/log/datadir.h"

struct cursor_batch {
    int64_t offset;
    int64_t end; /* One past the last offset. */
    int32_t epoch;
    uint32_t crc;
    bool is_damaged;   /* The checksum does not match. */
    struct bytes data; /* Valid until the next batch is read. */
    const char *path;  /* The file that holds the batch. Valid as long as data. */
    size_t position;   /* Byte position in the file `path`. */
};

/* A memory-mapped file. */
struct cursor_file {
    char path[PATH_BYTES_MAX];
    struct bytes data;
};

struct cursor {
    const struct offline *offline;
    const struct offline_log *log;
    char directory[PATH_BYTES_MAX];
    /* Batches below this offset must be in segment files; later ones come from the checkpoint or
     * WAL. */
    int64_t segments_end;
    int64_t *bases; /* Base offsets of the segments, ascending. */
    size_t base_count;
    size_t base_next;
    size_t batch_next; /* Index into log->batches. */
    bool is_past_segments;
    struct cursor_file file;
    size_t position;  /* Byte position in the current segment. */
    bool is_cleaned;  /* Compaction has rewritten the current segment. */
    bool was_cleaned; /* Compaction has rewritten one of the segments so far. */
    bool has_digest;
    uint64_t digest;                  /* Running hash of all batches before `offset`. */
    int64_t offset;                   /* Offset of the next batch; -1 until it is known. */
    char fault[PATH_BYTES_MAX + 256]; /* Why iteration stopped early; empty if it did not. */
};

/** Start at the beginning of @log. @offline must come from offline_open_batches. Call cursor_close
 * afterward, even on failure. */
MUST_CHECK enum pyr_err cursor_open(const struct offline *offline,
                                    const struct offline_log *log,
                                    struct cursor *ret_cursor,
                                    struct pyr_error *reterr);

/** Read the next batch. Returns false at the end of the log, or with cursor->fault set if damage
 * prevents reading further. */
bool cursor_next(struct cursor *cursor, struct cursor_batch *ret_batch);

/** Close @cursor. A zeroed cursor is accepted. */
void cursor_close(struct cursor *cursor);

#endif /* LOG_CURSOR_H */
