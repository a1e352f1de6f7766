/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The on-disk format of a WAL file: its header, flushes (group-commit writes) and entries.
 *
 * All integers are little-endian. A file holds two copies of its header, one block each, followed
 * by flushes of whole blocks:
 *
 *   +---------+---------+-------------------------+----------------+------------------
 *   | header  | header  | flush                   | flush          | stale data
 *   | copy 0  | copy 1  | head entry entry zeros  | head entry ... | or zeros
 *   +---------+---------+-------------------------+----------------+------------------
 *   0         4096      8192
 *
 * The last block is never used. The header copies are rewritten one after the other, so a crash can
 * damage only one of them; two bad copies mean corruption.
 *
 *   file header                 flush header                    entry header
 *    0  u32 magic                0  u32 magic                    0  u64 checksum
 *    4  u16 version              4  u16 version                  8  u32 bytes
 *    6  u16 short length         6  u16 flags                   12  u8  kind
 *    8  16  storage id           8  u64 position                13  u8  flags
 *   24  u32 shard               16  u64 sequence                14  u16 internal count
 *   28  u32 slot                24  u64 run                     16  16  log id
 *   32  u64 generation          32  u64 durable_upto            32  i64 offset
 *   40  u64 file bytes          40  u64 previous checksum       40  u64 number
 *   48  u64 checksum of 0-48    48  u32 bytes                   48  i32 epoch
 *   56  zeros                   52  u32 bytes used              52  u32 payload bytes
 *                               56  u32 entry count             56  u32 checked bytes
 *                               60  u32 previous bytes used     60  u32 commit lag
 *                               64  u64 checksum of 0-64        64  payload, padded to 8
 *                               72  entries
 *
 * "Short length" is 0 for a full-size file. For a file that is still growing it is the length
 * durably allocated so far, in units of WAL_GROWTH_UNIT_BYTES. durable_upto is the position up to
 * which the WAL was durable when this flush stopped accepting entries.
 *
 * An indirect append is an entry that refers to a batch stored in a segment. Its payload starts
 * with i64 segment base, i64 position, u32 count, u32 crc and u64 zero. The payload of an entry
 * that marks a checkpoint is u64 number and u64 resume position.
 *
 * Checksums are 64-bit hashes with a seed that clients cannot know, so a record cannot be crafted
 * to look like a flush. The seed includes the storage ID, shard and generation, and for entries
 * also the position. Misplaced or stale data therefore fails validation.
 *
 * Invariants:
 *   WALF-1  Whatever bytes the WAL decoder is given, it never reads outside its buffer, and every
 *           length that it returns fits in that buffer.
 *   WALF-2  The header of a flush (one group-commit write) records its WAL position and is valid
 *           only there. It becomes invalid when its file is recycled and gets a new generation
 *           number.
 *   WALF-3  A WAL entry's checksum is valid only at the entry's original position in its original
 *           flush (group-commit write).
 *
 * When you change a field, also update docs/reference/formats/wal.md, the golden test and the
 * version.
 */
#pragma once

#include "base/assert.h"
#include "base/limits.h"
#include "wal/wal.h"

#define WAL_FORMAT_VERSION 1

#define WAL_FILE_MAGIC  0x4a4c5750u /* "PWLJ" */
#define WAL_FLUSH_MAGIC 0x464c5750u /* "PWLF" */

#define WAL_FILE_HEADER_BYTES  56
#define WAL_FILE_HEADER_COPIES 2
#define WAL_FILE_DATA_POSITION (INT64_C(1) * WAL_FILE_HEADER_COPIES * BLOCK_BYTES)
#define WAL_FLUSH_HEADER_BYTES 72
#define WAL_ENTRY_HEADER_BYTES 64
#define WAL_ENTRY_ALIGNMENT    8
#define WAL_SEGMENT_REF_BYTES  32
#define WAL_MARK_BYTES         16
#define WAL_GROWTH_UNIT_BYTES  (64 * KIB)

enum wal_flush_flag {
    /* This WAL write adds no new entries; its header records how much of the WAL is durable. Like
     * any WAL write, it may carry backup copies of entries from the previous write, in case that
     * write is damaged (see WAL_ENTRY_REPEAT). */
    WAL_FLUSH_EMPTY = 1 << 0,
    WAL_FLUSH_CLEAN = 1 << 1, /* The last WAL write of a clean shutdown. */
    /* This header is written first, and its entries are then appended one at a time through the
     * page cache. So it cannot say how many entries follow; the next header in the WAL records
     * where they end. */
    WAL_FLUSH_OPEN = 1 << 2,
    WAL_FLUSH_CUT = 1 << 3,  /* Written by the offline repair of version 0.3.0 and earlier. */
    WAL_FLUSH_ROLL = 1 << 4, /* The next flush starts a new file; see WAL_ROLL_MARK_BYTES. */
    /* Only large batches have bypassed the WAL. All versions after 0.4.0 set this flag. */
    WAL_FLUSH_LARGE_BYPASS = 1 << 5,
};

enum wal_entry_flag {
    /* This entry is a redundant copy of one in the previous WAL write. Entries are repeated if they
     * truncate a log, reset it, or raise the lowest leader epoch that the replica accepts. The
     * copy of a doubled append, and the padding before it, are in the same WAL write. */
    WAL_ENTRY_REPEAT = 1 << 0,
    WAL_ENTRY_ONLY_COPY = 1 << 1,  /* See `is_only_copy` in struct wal_entry. */
    WAL_ENTRY_COMPRESSED = 1 << 2, /* The payload of this append is compressed (compress.h). */
};

/* Identifies a WAL; the source of its checksum seeds. */
struct wal_identity {
    uint8_t storage_id[WAL_STORAGE_ID_BYTES];
    uint32_t shard;
    uint64_t file_bytes;
};

struct wal_file_header {
    struct wal_identity identity;
    uint32_t slot;
    uint64_t generation; /* At least 1. */
    uint64_t bytes;      /* The file is at least this long. At most identity.file_bytes. */
};

struct wal_flush_header {
    uint16_t flags;
    uint64_t position;
    uint64_t sequence;
    uint64_t run;
    uint64_t durable_upto;
    uint64_t previous_checksum;
    uint32_t bytes;         /* A multiple of BLOCK_BYTES. */
    uint32_t bytes_used;    /* Size of the header and the entries, without padding. */
    uint32_t entry_count;   /* Repeats included. */
    uint32_t previous_used; /* Final bytes_used of the previous flush (one WAL write). */
    uint64_t checksum;      /* Checksum of this header. */
};

/* The location of a flush (one WAL write), which is included in its entries' checksums. */
struct wal_flush_location {
    uint64_t position; /* Position at which this write starts in the WAL. */
    uint64_t run;
    uint64_t sequence;
};

/* Where the WAL ends. The next WAL flush (one group-commit write) must start here and name the last
 * one as its predecessor (WAL-3). */
struct wal_link {
    uint64_t position; /* Where the next WAL write goes, if it fits in the file. */
    uint64_t sequence; /* This and the following fields describe the last flush (one WAL write). */
    uint64_t run;
    uint64_t checksum;
    uint32_t used;
};

/* The payload of the WAL entry that records that a checkpoint was written. */
struct wal_mark {
    uint64_t number;
    uint64_t resume_position;
};

/** Return the generation (sequence number) of the WAL file that holds @position. */
static inline uint64_t wal_generation_of(const struct wal_identity *identity, uint64_t position)
{
    return position / identity->file_bytes;
}

/** Return the file offset of the WAL position @position. */
static inline int64_t wal_file_position_of(const struct wal_identity *identity, uint64_t position)
{
    ASSERT(identity->file_bytes > 0);

    return (int64_t)(position % identity->file_bytes);
}

/** Return the bytes usable for WAL writes in a full-size file. The last block stays unused, so that
 * the end position of a write never belongs to the next file. */
static inline uint64_t wal_file_capacity(const struct wal_identity *identity)
{
    ASSERT(identity->file_bytes >= (uint64_t)WAL_FILE_BYTES_MIN);
    ASSERT(identity->file_bytes % BLOCK_BYTES == 0);

    return identity->file_bytes - WAL_FILE_DATA_POSITION - BLOCK_BYTES;
}

/** Return the bytes usable for WAL writes from @position to the end of a full-size WAL file. */
static inline uint64_t wal_file_left(const struct wal_identity *identity, uint64_t position)
{
    ASSERT(identity->file_bytes >= (uint64_t)WAL_FILE_BYTES_MIN);

    return identity->file_bytes - BLOCK_BYTES - position % identity->file_bytes;
}

/** Write @header as one block at @block. */
void wal_file_header_encode(const struct wal_file_header *header, uint8_t block[BLOCK_BYTES]);

enum wal_header_status {
    WAL_HEADER_GOOD,
    WAL_HEADER_BAD,     /* Fails its checksum. */
    WAL_HEADER_VERSION, /* Valid, but written by a newer version. */
};

/** Read a file header from @block; *@ret_header is set for WAL_HEADER_GOOD only. */
enum wal_header_status wal_file_header_decode(const uint8_t block[BLOCK_BYTES],
                                              struct wal_file_header *ret_header);

/** Return the checksum seed for the headers of the flushes (WAL writes) in file number
 * @generation. */
uint64_t wal_flush_seed(const struct wal_identity *identity, uint64_t generation);

/** Write @header at @data, and set header->checksum. */
void wal_flush_header_encode(const struct wal_identity *identity,
                             struct wal_flush_header *header,
                             uint8_t data[WAL_FLUSH_HEADER_BYTES]);

/** Decode the header of a flush (one WAL write) at @data, and return whether it is valid at the WAL
 * position @position (WALF-2). *@ret_header is set only if it is. */
bool wal_flush_header_decode(const struct wal_identity *identity,
                             uint64_t position,
                             const uint8_t data[WAL_FLUSH_HEADER_BYTES],
                             struct wal_flush_header *ret_header);

/** Return the checksum seed for the entries of the WAL write located at @place. */
uint64_t wal_entry_seed(const struct wal_identity *identity,
                        const struct wal_flush_location *place);

/** Return the encoded size of @entry in the WAL. */
uint64_t wal_entry_bytes(const struct wal_entry *entry);

/** Encode @entry at offset @at of @flush, the buffer of one WAL write, which must have space there
 * for wal_entry_bytes(). @seed is the checksum seed for that write, from wal_entry_seed(). The
 * payload may already be in its place. */
void wal_entry_encode(const struct wal_entry *entry,
                      uint8_t flags,
                      uint64_t seed,
                      uint8_t *flush,
                      uint32_t at);

/* A decoded entry with its on-disk flags and size. */
struct wal_entry_view {
    struct wal_entry entry; /* Its payload, parts[0], points into the buffer that was decoded. */
    uint8_t flags;
    uint32_t bytes; /* Encoded size of the entry, which is the distance to the next one. */
};

/** Decode the entry at offset @at of @flush (the bytes of one WAL write), using the checksum seed
 * @seed. Return whether it is valid (WALF-1, WALF-3). The entries end at @flush.count. *@ret_view
 * is set only on success, and points into @flush. */
bool wal_entry_decode(struct bytes flush,
                      uint32_t at,
                      uint64_t seed,
                      struct wal_entry_view *ret_view);

/** Encode @mark as the payload of the WAL entry that records a checkpoint. */
void wal_mark_encode(const struct wal_mark *mark, uint8_t data[WAL_MARK_BYTES]);

/** Decode the @payload of the WAL entry that records a checkpoint. Return false if its length is
 * wrong. */
bool wal_mark_decode(struct bytes payload, struct wal_mark *ret_mark);
