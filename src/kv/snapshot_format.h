/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Table snapshots. With a snapshot, opening a table replays only the tail of its log.
 *
 * A snapshot is fuzzy: writing it neither blocks the table's writer nor keeps old versions alive.
 * The snapshot writer notes the table's visible offset, iterates over all keys while they change,
 * and writes out each value older than that offset. A key that was overwritten or deleted in the
 * meantime has a record at or after the offset, so loading the snapshot and replaying the log from
 * there gives the correct state.
 *
 *     log   0 ............ offset ............ offset_end ............ end
 *           in the snapshot | replayed after loading the snapshot ------->
 *                                              ^ log end when the iteration finished
 *
 * A snapshot therefore relies on the log up to offset_end. It is loaded only if the log has the
 * same ID and start offset as when the snapshot was taken, and the last batch below offset_end has
 * the same epoch and checksum. If the snapshot fails this check, or is missing or corrupt, the
 * table is rebuilt from the start of the log. A snapshot is written to a temporary file, synced and
 * renamed.
 *
 * Keys are stored in the order that loads fastest: key order for an ordered table, and otherwise
 * hash order (the seed is stored in the file).
 *
 * A table that is larger than memory saves its entries as they are, with their read frequencies.
 * Loading the snapshot therefore also prewarms the value cache (kv/values.h).
 *
 * A snapshot writer or reader is used by one thread, which need not be the table's writer, and
 * buffers one block. The file format is described in docs/reference/formats/table.md.
 *
 * Invariants:
 *   KV-14  Loading a snapshot and replaying the log from its offset gives the same table as
 *          replaying the whole log.
 *   KV-15  A snapshot is never loaded if it is older than a tombstone that compaction has removed.
 */
#pragma once

#include "base/log_id.h"
#include "kv/hash_index.h"
#include "kv/table.h"

/* Identifies the log, and the position in it, that a snapshot belongs to. */
struct kv_snapshot_position {
    struct log_id log;
    int64_t offset_start; /* Log start offset. */
    int64_t offset;       /* Replay starts at this offset after loading. */
    int64_t offset_end;   /* The log was durable up to this offset when the snapshot was written. */
    int32_t epoch;        /* Leader epoch of the batch that contains offset_end - 1. */

    /* Checksum of the batch that contains offset_end - 1. This and `epoch` are 0 if there is no
     * such batch. */
    union {
        uint32_t crc;
        /* In a served table, offset_start and `offset` are record offsets, and this is the number
         * of internal entries before `offset` (partition/log/offsets.h). */
        uint32_t internal_count;
    };
};

/* The snapshot file header. */
struct kv_snapshot_header {
    struct kv_snapshot_position position;
    uint64_t seed;    /* The table's hash seed, which determines the order of the keys. */
    uint64_t entries; /* Total number of entries. */
    int64_t bytes;    /* File size. */
    /* Checksum of the last block. Each block's checksum is seeded with the previous one, so this
     * covers all blocks. */
    uint64_t checksum;
    /* If some values are omitted, a hash of the indexed fields that replace them; otherwise 0. */
    uint32_t fields;
};

/* Writes a snapshot. All fields except offset, bytes and block_bytes are private. */
struct kv_snapshot_writer {
    struct io *io;
    const struct kv_table *table;
    struct kv_reader_slot *slot;
    char path[PATH_BYTES_MAX];
    char temp_path[PATH_BYTES_MAX];
    struct io_file *file;
    struct kv_index_iter iter; /* The writer's scan position, if the table is unordered. */
    uint8_t *last_key;         /* Position in an ordered table. */
    size_t last_key_bytes;
    bool has_started;
    struct bytes_mut block;
    size_t block_bytes; /* A block is complete once it has this size. */
    size_t block_used;
    uint32_t block_entries;
    int64_t bytes_synced;
    struct kv_snapshot_header header;
    /* Log offset up to which writes were visible when the snapshot began. The caller may lower it
     * before the first block. */
    int64_t offset;
    int64_t bytes; /* Bytes written so far. */
};

/* Loads a snapshot. All fields except `header` are private. */
struct kv_snapshot_reader {
    struct io *io;
    struct io_file *file;
    struct kv_snapshot_header header;
};

/**
 * Start writing a snapshot of @table to @path. @slot is the per-reader state (kv_table_add_reader)
 * used to read @table. It is released after each block.
 *
 * The caller must call kv_snapshot_writer_close, even after an error. Can fail with
 * PYR_ERR_NO_MEMORY. Does no I/O.
 */
enum pyr_err kv_snapshot_writer_open(struct kv_snapshot_writer *writer,
                                     const struct kv_table *table,
                                     struct kv_reader_slot *slot,
                                     const char *path,
                                     struct pyr_error *reterr);

/** Copy the next block's entries from the table, and set @ret_is_done if they are the last. Does no
 * I/O. No later call but this one uses the table. Can fail with PYR_ERR_NO_MEMORY. */
enum pyr_err kv_snapshot_writer_fill(struct kv_snapshot_writer *writer,
                                     bool *ret_is_done,
                                     struct pyr_error *reterr);

/** Write the block that was filled last. Blocks on I/O. */
enum pyr_err kv_snapshot_writer_flush(struct kv_snapshot_writer *writer, struct pyr_error *reterr);

/** Fill and write the next block, and set @ret_is_done if it was the last. Blocks on I/O. */
enum pyr_err kv_snapshot_writer_step(struct kv_snapshot_writer *writer,
                                     bool *ret_is_done,
                                     struct pyr_error *reterr);

/** Write the header with @position, sync the file, and rename it over the previous snapshot. The
 * offset in @position must equal writer->offset, the log offset at which the snapshot began. Every
 * write visible in the key-value table must already be durable in the log. */
enum pyr_err kv_snapshot_writer_finish(struct kv_snapshot_writer *writer,
                                       const struct kv_snapshot_position *position,
                                       struct pyr_error *reterr);

/** Free @writer, and delete the temporary file if the snapshot was not finished. */
void kv_snapshot_writer_close(struct kv_snapshot_writer *writer);

/**
 * Open the snapshot at @path and validate its header. The caller must close it with
 * kv_snapshot_reader_close.
 *
 * Errors: PYR_ERR_NOT_FOUND; PYR_ERR_CORRUPT; PYR_ERR_VERSION if the format is too new.
 */
enum pyr_err kv_snapshot_reader_open(struct kv_snapshot_reader *reader,
                                     struct io *io,
                                     const char *path,
                                     struct pyr_error *reterr);

/** Load the snapshot into the empty @table and make its keys visible to readers. This is fastest if
 * @table uses the hash seed that is stored in the snapshot. After an error (PYR_ERR_CORRUPT,
 * PYR_ERR_NO_MEMORY, or PYR_ERR_VERSION if it omits values that @table needs), the table must be
 * discarded. */
enum pyr_err kv_snapshot_reader_load(struct kv_snapshot_reader *reader,
                                     struct kv_table *table,
                                     struct pyr_error *reterr);

/** Close @reader. */
void kv_snapshot_reader_close(struct kv_snapshot_reader *reader);

/* -- Encoding -- */

/* The high bits of an entry's key length field. */
#define KV_SNAPSHOT_HAS_EXPIRY      (UINT32_C(1) << 31)
#define KV_SNAPSHOT_IS_ON_DISK      (UINT32_C(1) << 30)
#define KV_SNAPSHOT_FREQUENCY_SHIFT 24

enum {
    KV_SNAPSHOT_HEADER_BYTES = 96,
    KV_SNAPSHOT_BLOCK_HEADER_BYTES = 16,
    /* Size of an entry's header, which is followed by an optional 8-byte expiry, the key and the
     * value. */
    KV_SNAPSHOT_ENTRY_BYTES = 16,
};

/** Encode @header into the KV_SNAPSHOT_HEADER_BYTES bytes at @data. */
void kv_snapshot_header_encode(uint8_t *data, const struct kv_snapshot_header *header);

/** Decode the KV_SNAPSHOT_HEADER_BYTES bytes at @data. Can fail with PYR_ERR_CORRUPT or
 * PYR_ERR_VERSION. */
enum pyr_err kv_snapshot_header_decode(const uint8_t *data, struct kv_snapshot_header *ret_header);

/** Decode @count entries from @data and insert them into @table. Returns PYR_ERR_CORRUPT if the
 * data is malformed, repeats a key, or has an entry written at log offset @offset or later. Can
 * also fail with PYR_ERR_NO_MEMORY. */
enum pyr_err kv_snapshot_load_entries(struct kv_table *table,
                                      struct bytes data,
                                      uint32_t count,
                                      int64_t offset);
