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
 * The cursor skips the rest of a segment that it cannot parse. segment/repair/verify.h reports such
 * damage.
 */
#pragma once

#include "partition/offline/offline.h"

struct cursor_batch {
    int64_t offset;
    int64_t end; /* One past the last offset. */
    int32_t epoch;
    uint32_t crc;
    bool is_damaged;   /* The checksum does not match. */
    struct bytes data; /* The batch's bytes, valid until the next batch is read. */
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
    size_t base_next;  /* The index in log->bases of the next segment to read. */
    size_t batch_next; /* The index in log->batches of the next batch to read. */
    bool is_past_segments;
    struct cursor_file file;
    size_t position;  /* Byte position in the current segment. */
    bool is_cleaned;  /* Compaction has rewritten the current segment. */
    bool was_cleaned; /* At least one of the segments read so far has been compacted. */
    bool has_digest;
    uint64_t digest;                  /* Running hash of all batches before `offset`. */
    int64_t offset;                   /* Offset of the next batch; -1 until it is known. */
    char fault[PATH_BYTES_MAX + 256]; /* Why iteration stopped early; empty if it did not. */
};

/** Open @cursor at the first batch of @log. @offline must come from offline_open_batches. The
 * caller must call cursor_close. */
void cursor_open(const struct offline *offline,
                 const struct offline_log *log,
                 struct cursor *cursor);

/** Read the next batch. Returns false at the end of the log, or with cursor->fault set if damage
 * prevents reading further. */
bool cursor_next(struct cursor *cursor, struct cursor_batch *ret_batch);

/** Close @cursor. A zeroed cursor is accepted. */
void cursor_close(struct cursor *cursor);

/** Return the records of the batch @data in @ret_records, decompressing if necessary. *@memory,
 * initially NULL, holds them until the next call; the caller must free it. */
enum pyr_err offline_decompress_records(uint8_t **memory,
                                        struct bytes data,
                                        const struct batch_header *header,
                                        struct bytes *ret_records,
                                        struct pyr_error *reterr);
