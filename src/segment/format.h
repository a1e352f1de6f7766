/* SPDX-License-Identifier: Apache-2.0 */
/*
 * On-disk formats of a partition directory, other than the record batches.
 *
 *   00000000000000004711.log        record batches, without padding
 *   00000000000000004711.index      Kafka's sparse offset index
 *   00000000000000004711.timeindex  Kafka's time index
 *   00000000000000004711.digest     checksummed offset index, used to locate and verify reads
 *   leader-epoch-checkpoint         start offset of each epoch (text)
 *   partition.metadata              topic id and log id (text)
 *
 * Kafka's indexes have no checksums, so they are written only for Kafka's tools and never used to
 * serve reads. Their entries are big-endian, with offsets relative to the segment's base:
 *
 *   .index      4 bytes last offset of a batch, 4 bytes its position
 *   .timeindex  8 bytes maximum timestamp so far, 4 bytes last offset of its batch
 *
 * The .digest file is little-endian. Its first block holds a header and the first entry, and is
 * written only once, so later torn writes cannot damage it. At byte 4096 are two backup copies of
 * the last disk block of the .log (segment/tail.h). The other entries start at byte 20480.
 *
 *   header (64 bytes)             entry (68 bytes)
 *    0  8  "PYRDIGST"              0  8  offset
 *    8  2  version, 2              8  8  running hash of all earlier batches
 *   10  2  flags: 1 = compacted   16  8  maximum timestamp, ms
 *   12  4  entry size             24  8  time used for retention, ms
 *   16 16  log id                 32  4  position in the .log
 *   32  8  base offset            36  4  epoch of the previous batch, or -1
 *   40  4  history entry count    40  4  relative offset of the maximum timestamp
 *   44 16  zero                   44  4  last offset of the next batch, minus offset
 *   60  4  CRC32C of 0..59        48  4  bits 0-5: enum digest_entry_kind; the rest: number of
 *                                        aborts in this segment before the offset (aborted.h)
 *                                 52  4  epoch of the next batch (START, END: previous)
 *                                 56  8  number of control batches before the offset
 *                                 64  4  CRC32C of 0..63, seeded as in SEG-1
 *
 * If an entry also appears in .index, its maximum timestamp includes the batch that starts there,
 * as .timeindex requires. The running hash (the "digest") continues across segments; each batch
 * adds its log id, base offset, epoch, size and CRC (36 bytes).
 *
 * Compaction changes a segment's running hashes, but replicas use the original hashes to compare
 * their logs. A compacted segment therefore keeps some original hashes in "history entries", which
 * precede the other entries. See docs/reference/formats/segment.md.
 *
 * Invariants:
 *   SEG-1  An entry of a segment's checksummed offset index (the .digest file) is trusted only if
 *          its checksum matches. The checksum is seeded with the log id, the segment's base offset
 *          and the entry's number, so an entry from another file or position is rejected.
 */
#pragma once

#include "base/bytes.h"
#include "base/err.h"
#include "base/limits.h"
#include "base/log_id.h"

enum {
    SEGMENT_INDEX_ENTRY_BYTES = 8,
    SEGMENT_TIME_ENTRY_BYTES = 12,
    SEGMENT_DIGEST_HEADER_BYTES = 64,
    DIGEST_ENTRY_BYTES = 68,
    /* The last block of a .log file may be partly filled, and a torn write can damage it. For
     * recovery, two copies of that block are kept at this position in the segment's .digest file
     * (its checksum index). */
    SEGMENT_TAIL_AT = 4096,
    /* Size of one backup copy of the .log file's last, partly filled block. */
    SEGMENT_TAIL_BYTES = 8192,
    DIGEST_ENTRIES_AT = 20480, /* Position of the second and later entries. */
    SEGMENT_METADATA_BYTES_MAX = 256,
    SEGMENT_NAME_DIGITS = 20,
    /* One line of the epoch file: two numbers, a space and a newline, with slack. */
    SEGMENT_EPOCH_ROW_BYTES_MAX = 34,
};

/* The digest of a log before its first batch. */
#define SEGMENT_DIGEST_FIRST UINT64_C(0)

#define SEGMENT_EPOCH_FILE_NAME      "leader-epoch-checkpoint"
#define SEGMENT_METADATA_FILE_NAME   "partition.metadata"
#define SEGMENT_PREPARED_FILE_NAME   "next.prepared"
#define SEGMENT_QUARANTINE_NAME      "quarantine"
#define SEGMENT_DELETED_FILE_NAME    "deleted.state" /* See partition/cleanup/trash.h. */
#define SEGMENT_STATE_FILE_NAME      "replica.state" /* See partition/state/state.h. */
#define SEGMENT_INSTALL_FILE_NAME    "install.state" /* See segment/install.h. */
#define SEGMENT_FILL_FILE_NAME       "fill.new"      /* See segment/repair/fill_file.h. */
#define SEGMENT_TABLE_FILE_NAME      "table"         /* See kv/snapshot_format.h. */
#define SEGMENT_DEFINITION_FILE_NAME "definition"    /* See embed/catalog.h. */
#define SEGMENT_INDEXES_FILE_NAME    "table.indexes" /* Its predecessor in version 0.5.0. */
#define SEGMENT_NEW_SUFFIX           ".new"          /* Temporary file, before its atomic rename. */

/* The files of one segment. */
enum segment_kind {
    SEGMENT_KIND_LOG,
    SEGMENT_KIND_INDEX,
    SEGMENT_KIND_TIMEINDEX,
    SEGMENT_KIND_DIGEST,
    SEGMENT_KIND_COUNT,
};

/* File name suffixes that mark an operation in progress. */
enum segment_suffix {
    SEGMENT_SUFFIX_NONE,
    SEGMENT_SUFFIX_CLEANED,  /* Incomplete compaction output; recovery deletes it. */
    SEGMENT_SUFFIX_SWAP,     /* Complete compaction output; recovery finishes the swap. */
    SEGMENT_SUFFIX_DELETED,  /* Awaiting deletion after the grace period. */
    SEGMENT_SUFFIX_COPY,     /* The second copy in a mirrored log (mirror.h); not temporary. */
    SEGMENT_SUFFIX_COPY_NEW, /* A copy before its rename. */
    SEGMENT_SUFFIX_COUNT,
};

/* Flags that say why an entry was written to a segment's .digest file, an index that stores the
 * log's running hash at selected batch boundaries. */
enum digest_entry_kind {
    DIGEST_ENTRY_INDEX = 1 << 0, /* The .index has an entry for the batch that starts here. */
    DIGEST_ENTRY_EPOCH = 1 << 1, /* The batch that starts here is the first of its epoch. */
    /* The entry is at the first batch boundary at or past a multiple of SEGMENT_STRIDE_OFFSETS.
     * Replicas compare their log hashes at these points to detect divergence. */
    DIGEST_ENTRY_STRIDE = 1 << 2,
    DIGEST_ENTRY_START = 1 << 3, /* First entry of the segment. */
    DIGEST_ENTRY_END = 1 << 4,   /* Last entry of a sealed segment. */
    /* In the first entry: the segment has lost its files, and is reconstructed with a batch or a
     * gap for every offset (reconstruct.h). */
    DIGEST_ENTRY_LOST = 1 << 5,
};

/* An entry of a segment's .digest file. It holds the log's state at a batch boundary, including a
 * running hash of all earlier batches, so that verification can start at the next batch. */
struct digest_entry {
    int64_t offset;        /* Offset of the first record after this batch boundary. */
    uint64_t digest;       /* Covers all earlier batches. */
    int64_t timestamp_max; /* Milliseconds; INT64_MIN if no batch yet. */
    int64_t clock_ms;      /* The log's clock. */
    /* Number of control entries, such as the start of a leader epoch, before `offset`. */
    int64_t internal_count;
    uint32_t position; /* Byte position in the .log. */
    int32_t epoch;     /* Epoch of the previous batch; -1 if none. */
    /* Last offset of the batch that contains timestamp_max, minus the segment's base offset. */
    uint32_t timestamp_offset;
    /* The index entry points at a batch; this is that batch's last offset minus `offset`. A
     * segment's final index entry points at no batch, so it reuses this field for the number of
     * entries in the segment's .index file. */
    uint32_t batch_delta;
    /* Leader epoch of the batch that follows this index entry. A segment's first and last index
     * entries store the epoch of the preceding batch here instead. */
    int32_t batch_epoch;
    uint32_t abort_count; /* Markers in this segment, before `offset`, that abort any batches. */
    uint16_t kind;        /* Bits of enum digest_entry_kind. */
};

/** Return the offset of @entry as users see it, which does not count the log's internal entries,
 * such as the start of a leader epoch (partition/log/offsets.h). */
static inline int64_t digest_entry_record_offset(const struct digest_entry *entry)
{
    return entry->offset - entry->internal_count;
}

/* Identifies a segment; included in its checksums. */
struct segment_identity {
    struct log_id log;
    int64_t offset_base;
};

/* The header of a .digest file. */
struct segment_digest_header {
    struct segment_identity identity;
    bool is_cleaned;
    bool is_salvaged;
    /* Compacted segments only: how many entries at the start of the segment's sparse index (the
     * .digest file) were kept from before compaction. */
    uint32_t history_count;
    uint32_t generation; /* See versions.h. */
};

/* What a batch contributes to the digest, a running hash of all batches in the log: its CRC and the
 * fields that the CRC does not cover. */
struct digest_input {
    struct log_id log;
    int64_t offset_base;
    int32_t epoch;
    uint32_t bytes;
    uint32_t crc;
};

/* Contents of partition.metadata. */
struct segment_metadata {
    struct log_id log;
    struct log_id topic;       /* Kafka's topic id. */
    uint32_t assignment_epoch; /* Assignment epoch; see base/node_id.h. */
};

/* One row of leader-epoch-checkpoint. */
struct segment_epoch {
    int32_t epoch;
    int64_t offset_start;
    /* The number of internal log entries, such as leader changes, before offset_start. Not stored
     * in the file. */
    int64_t internal_count;
};

/* The leader epochs that a batch can have, with both limits included. They differ only if the epoch
 * at the batch's offset has been forgotten. */
struct epoch_range {
    int32_t min;
    int32_t max;
};

/** Return whether @epoch lies within @range. */
static inline bool epoch_range_has(struct epoch_range range, int32_t epoch)
{
    return epoch >= range.min && epoch <= range.max;
}

/** Write the path of a segment file to @path (PATH_BYTES_MAX bytes). It fits, because dir_open()
 * limits the length of the data directory's path. */
void segment_path(char *path,
                  const char *dir,
                  int64_t offset_base,
                  enum segment_kind kind,
                  enum segment_suffix suffix);

/** Write the path of a segment's .log file, like segment_path(). */
void segment_log_path(char *path, const char *dir, int64_t offset_base);

/** Join @dir and the @name of one of Pyralog's own files, like segment_path(). */
void segment_path_join(char *path, const char *dir, const char *name);

/** Join @dir and a @name from a directory listing. Returns false if the path does not fit. */
[[nodiscard]] bool segment_path_try_join(char *path, const char *dir, const char *name);

/** Return the base offset if @name is a segment's file of @kind with @suffix, and otherwise -1. */
int64_t segment_name_base(const char *name, enum segment_kind kind, enum segment_suffix suffix);

/** Return whether @name is that of a file which describes a log as a whole, or of its second copy,
 * followed by @suffix. */
bool segment_name_is_log_wide(const char *name, const char *suffix);

/** Parse a segment file name. Returns false if @name is not one. */
[[nodiscard]] bool segment_name_parse(const char *name,
                                      int64_t *ret_offset_base,
                                      enum segment_kind *ret_kind,
                                      enum segment_suffix *ret_suffix);

/** Add the batch described by @step to @digest, the running hash of a log's batches, and return the
 * new hash. */
uint64_t segment_digest_next(uint64_t digest, const struct digest_input *step);

/** Encode @header into SEGMENT_DIGEST_HEADER_BYTES bytes at @data. */
void segment_digest_header_put(uint8_t *data, const struct segment_digest_header *header);

/** Decode a .digest header. Returns PYR_ERR_CORRUPT for a bad checksum, PYR_ERR_VERSION for a newer
 * format, or PYR_ERR_FOREIGN if it does not match @identity. */
enum pyr_err segment_digest_header_get(const uint8_t *data,
                                       const struct segment_identity *identity,
                                       struct segment_digest_header *ret_header);

/** Encode @point as entry number @slot of the sparse index (.digest file) of segment @identity.
 * Writes DIGEST_ENTRY_BYTES bytes at @data. */
void digest_entry_put(uint8_t *data,
                      const struct segment_identity *identity,
                      uint32_t slot,
                      const struct digest_entry *point);

/** Decode @data as entry number @slot of the sparse index (.digest file) of segment @identity.
 * Returns false if the entry is invalid (SEG-1). */
[[nodiscard]] bool digest_entry_get(const uint8_t *data,
                                    const struct segment_identity *identity,
                                    uint32_t slot,
                                    struct digest_entry *ret_point);

/** Return the byte position of entry number @slot in a segment's sparse index (.digest file). */
int64_t digest_entry_position(uint32_t slot);

/** Return how many whole entries fit in a segment's sparse index (.digest) of @bytes bytes. */
uint32_t digest_entry_slots(int64_t bytes);

/** Encode the entry of Kafka's .index file for the batch at the offset and position in @point. */
void segment_index_entry_put(uint8_t *data, int64_t offset_base, const struct digest_entry *point);

/** Encode into @data the .timeindex entry that corresponds to @point, an entry of the segment's own
 * sparse index (the .digest file). */
void segment_time_entry_put(uint8_t *data, const struct digest_entry *point);

/** Format partition.metadata into @text (SEGMENT_METADATA_BYTES_MAX bytes) and return its
 * length. */
size_t segment_metadata_put(char *text, const struct segment_metadata *metadata);

/** Parse a partition.metadata file. Returns PYR_ERR_VERSION for a newer format, PYR_ERR_FOREIGN if
 * Kafka wrote the file (it then lacks Pyralog's log_id line), or PYR_ERR_CORRUPT. */
enum pyr_err segment_metadata_get(struct bytes text, struct segment_metadata *ret_metadata);

/** Format leader-epoch-checkpoint into @text. Returns its length. @text_bytes must allow
 * SEGMENT_EPOCH_ROW_BYTES_MAX for each row and for the header. */
size_t segment_epochs_put(char *text,
                          size_t text_bytes,
                          const struct segment_epoch *rows,
                          size_t count);
