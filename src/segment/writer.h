/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes batches and their index entries to the four files of a segment, in large writes.
 *
 * Used by append, compaction and recovery. Recovery and append write only the indexes with it; see
 * segment/data_writer.h for the batches of an append. Not thread-safe.
 */
#pragma once

#include "segment/chain.h"
#include "segment/tail.h"
#include "segment/write_buffer.h"

struct segment_writer {
    struct io *io;
    const char *dir;
    enum segment_suffix suffix;
    struct segment_info *info;
    struct io_file *files[SEGMENT_KIND_COUNT];
    bool is_borrowed[SEGMENT_KIND_COUNT];
    uint8_t *memory;            /* Backs the three entry buffers below. */
    struct write_buffer stream; /* Buffer for the .log. */
    uint8_t *entries;
    /* `entries` buffers part of the segment's sparse index, starting at this entry number. */
    uint32_t entry_first;
    uint32_t entry_count;
    uint8_t *index;
    uint32_t index_first;
    uint32_t index_count;
    uint8_t *times;
    uint32_t time_first;
    uint32_t time_count;
    bool writes_log;      /* False to write only the indexes. */
    bool allocates;       /* Preallocate space in the .log. */
    bool allocate_failed; /* Preallocation failed and is not retried. */
    bool allocates_early; /* Keep space allocated for batches that bypass the WAL. */
    int64_t allocate_bytes_max;
    int64_t bytes_max;
    /* Optional: the last blocks of the files. The writer keeps those of the indexes up to date, and
     * rewrites a block that turns out to be unreadable. The last blocks of the .index and the
     * .timeindex are then written only when they start, when they are full, and at sealing. */
    struct segment_tails *tails;
    bool has_rewritten; /* Result: it did so. */
};

/** Initialize @writer to append to the segment that @info describes. The writer keeps @info up to
 * date until it is closed. @suffix is added to the file names. */
enum pyr_err segment_writer_open(struct segment_writer *writer,
                                 struct io *io,
                                 const char *dir,
                                 enum segment_suffix suffix,
                                 struct segment_info *info,
                                 struct pyr_error *reterr);

/** Use the already open @file as the segment's file of type @kind (.log, .index and so on). The
 * caller still owns @file. */
void segment_writer_set_file(struct segment_writer *writer,
                             enum segment_kind kind,
                             struct io_file *file);

/** Create the segment's files, and write the header and first entry of its .digest file, which
 * stores running hashes of the batches. The .log file is not created if this writer writes only
 * indexes, or if the caller supplied one with segment_writer_set_file. */
enum pyr_err segment_writer_create_files(struct segment_writer *writer, struct pyr_error *reterr);

/** Write @entries to the checksum index (.digest file) of a compacted segment. They are carried
 * over from the index as it was before compaction. @count must equal history_count in the segment's
 * metadata. */
enum pyr_err segment_writer_history(struct segment_writer *writer,
                                    const struct digest_entry *entries,
                                    uint32_t count,
                                    struct pyr_error *reterr);

/** Write @entry to @slot of the .digest file, without buffering. */
enum pyr_err segment_writer_entry(struct segment_writer *writer,
                                  uint32_t slot,
                                  const struct digest_entry *entry,
                                  struct pyr_error *reterr);

/** Add the first batch in @data. Returns PYR_ERR_CORRUPT, with the reason in *@ret_why, if it is
 * not a valid successor to the previous batch. */
enum pyr_err segment_writer_add(struct segment_writer *writer,
                                struct bytes data,
                                int64_t clock_ms,
                                struct segment_batch *ret_batch,
                                const char **ret_why,
                                struct pyr_error *reterr);

/**
 * Keep the count of internal entries (such as the start of a leader epoch) correct after compaction
 * has removed some. The offsets that users see skip these entries, so they depend on the count.
 *
 * Call this before adding the batch at @offset, and before sealing a segment that ends there.
 * @internal_count is the number of internal entries that the log originally had before @offset.
 *
 * If some were removed between the previous batch and @offset, this writes one placeholder: an
 * empty control batch at @offset - 1, whose base timestamp field holds the number removed. Returns
 * PYR_ERR_CORRUPT if that number exceeds the number of offsets in the gap.
 */
enum pyr_err segment_writer_pad(struct segment_writer *writer,
                                int64_t offset,
                                int64_t internal_count,
                                struct pyr_error *reterr);

/** Add an empty batch of @epoch that takes the @count offsets from @offset on. Consumers advance
 * over it, as over a batch that compaction has emptied. */
enum pyr_err segment_writer_add_empty(struct segment_writer *writer,
                                      int64_t offset,
                                      int64_t count,
                                      int32_t epoch,
                                      struct pyr_error *reterr);

/** Write all buffered data. */
enum pyr_err segment_writer_flush(struct segment_writer *writer, struct pyr_error *reterr);

/** Finish the segment: write the buffered data and the last entries of its .digest and .timeindex
 * index files, then cut the preallocated space off all its files. */
enum pyr_err segment_writer_seal(struct segment_writer *writer, struct pyr_error *reterr);

/** Sync the files of the segment, which @writer must have sealed. */
enum pyr_err segment_writer_sync(struct segment_writer *writer, struct pyr_error *reterr);

/** Close the files that the writer opened and free its buffers. A zeroed @writer is allowed. */
void segment_writer_close(struct segment_writer *writer);

/** Replace the file @name in @dir with @data, atomically and durably. */
enum pyr_err segment_file_replace(struct io *io,
                                  const char *dir,
                                  const char *name,
                                  struct bytes data,
                                  struct pyr_error *reterr);

/** Write the @count leader epochs in @rows to the leader-epoch-checkpoint file in @dir. Syncs
 * nothing: the file exists for other tools, and recovery rebuilds it from the segments. */
enum pyr_err segment_epochs_write(struct io *io,
                                  const char *dir,
                                  const struct segment_epoch *rows,
                                  size_t count,
                                  struct pyr_error *reterr);
