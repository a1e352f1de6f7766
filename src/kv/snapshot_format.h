/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kv/snapshot_format - a table as a file, so that the next start reads that and only the end of the log.
 *
 * Part of the path:  table -> [saver] -> file -> [loader] -> table;  then what the log has behind
 * it
 *
 * The writer of the table is not asked to wait, and nothing is kept for the file's sake. The saver
 * notes up to which offset the table is shown, goes through all keys while they change, and writes
 * down every value that is older than that offset. A key that it finds rewritten, or does not find
 * any more, has a record behind the offset: who loads the file folds the log from there on, and
 * comes to the same.
 *
 *      log     0 ........ | offset ....... | offset_end ....... end
 *      file    values     |                |
 *              from here: | folded anew, to the log's end
 *                                          | the log had come so far when the last key was looked
 * at
 *
 * So the file is of use only beside a log that has all of that: the same log, by its id; which has
 * not lost its beginning since; and whose last batch below offset_end is still that batch, by epoch
 * and checksum. It is written whole under another name, synced, and renamed. One that is missing,
 * damaged or of another log costs time and nothing else: the log is read from its start.
 *
 * Keys stand in the order that makes a table quick to fill: that of their hashes, under the seed
 * that the file has, too; or that of the keys, for a table that keeps an order.
 *
 * Invariants:
 *   KV-14  What is loaded, and the log from its offset on folded over it, is what a fold over the
 *          whole log gives.
 *   KV-15  No file is loaded that is older than a deletion which the log has let go of.
 *
 * Threads: a saver or loader belongs to one; a saver's may be another than the writer's.
 * Memory: a block each.   Reference: docs/reference/formats/table.md.
 */
#ifndef KV_SNAPSHOT_FORMAT_H
#define KV_SNAPSHOT_FORMAT_H

#include "base/log_id.h"
#include "kv/hash_index.h"
#include "kv/table.h"

/* Where in which log a saved table is. */
struct kv_saved_place {
    struct log_id log;
    int64_t offset_start; /* The log's first offset. */
    int64_t offset;       /* What is older is in the file, if nothing newer is in the log. */
    int64_t offset_end;   /* The log was durable up to here. */
    int32_t epoch;        /* Of the batch that holds the offset before that, */
    uint32_t crc;         /* and its checksum. 0 both: there is none. */
};

/* The file's head. */
struct kv_saved_head {
    struct kv_saved_place place;
    uint64_t seed;     /* Of the hashes by whose order the keys stand. */
    uint64_t entries;  /* In all blocks. */
    int64_t bytes;     /* Of the whole file. */
    uint64_t checksum; /* Of the last block, and so of all. */
};

/* A table on its way into a file. Fields are private but for offset and bytes. */
struct kv_saver {
    struct io *io;
    const struct kv_table *table;
    struct kv_seat *seat;
    char path[PATH_BYTES_MAX];
    char path_new[PATH_BYTES_MAX];
    struct io_file *file;
    struct kv_walk walk;     /* Through a table without an order, */
    struct kv_cursor cursor; /* and with one. */
    bool has_begun;
    struct bytes_mut block;
    size_t block_used;
    uint32_t block_entries;
    int64_t bytes_synced;
    uint64_t entries;
    uint64_t checksum;
    int64_t offset; /* For the place. */
    int64_t bytes;  /* Written so far. */
};

/* A file on its way into a table. Only `head` is for others. */
struct kv_loader {
    struct io *io;
    struct io_file *file;
    struct kv_saved_head head;
};

/**
 * Begin to save @table to the file @path, through @seat, which nobody else uses meanwhile.
 *
 * Gives: kv_saver_close, after an error too. PYR_ERR_NO_MEMORY, PYR_ERR_IO and its like.
 */
MUST_CHECK enum pyr_err kv_saver_open(struct kv_saver *saver,
                                      const struct kv_table *table,
                                      struct kv_seat *seat,
                                      const char *path,
                                      struct pyr_error *reterr);

/** Write the next block; @ret_is_over: it was the last. Blocks for a write. */
MUST_CHECK enum pyr_err kv_saver_step(struct kv_saver *saver,
                                      bool *ret_is_over,
                                      struct pyr_error *reterr);

/** Say that the file is of @place, whose offset is the saver's, and put it in the place of the
 * older one, all on stable storage. What the table has shown up to now is durable in the log. */
MUST_CHECK enum pyr_err kv_saver_end(struct kv_saver *saver,
                                     const struct kv_saved_place *place,
                                     struct pyr_error *reterr);

/** Let go of @saver; what is half written is removed. */
void kv_saver_close(struct kv_saver *saver);

/**
 * Open the file @path, whatever is in it, and read its head. Gives: kv_loader_close.
 *
 * PYR_ERR_NOT_FOUND; PYR_ERR_CORRUPT; PYR_ERR_VERSION: it is of a newer format.
 */
MUST_CHECK enum pyr_err kv_loader_open(struct kv_loader *loader,
                                       struct io *io,
                                       const char *path,
                                       struct pyr_error *reterr);

/** Put all that @loader has into the empty @table, best made with its seed, and show it.
 * PYR_ERR_CORRUPT, PYR_ERR_NO_MEMORY: the table is of no use then. */
MUST_CHECK enum pyr_err kv_loader_fill(struct kv_loader *loader,
                                       struct kv_table *table,
                                       struct pyr_error *reterr);

/** Close @loader. */
void kv_loader_close(struct kv_loader *loader);

/* -- The bytes -- */

#define KV_SAVED_HAS_END (UINT32_C(1) << 31) /* Beside the bytes of an entry's key. */

enum {
    KV_SAVED_HEAD_BYTES = 96,
    KV_SAVED_BLOCK_HEAD_BYTES = 16,
    KV_SAVED_ENTRY_BYTES = 16, /* And 8 if it has an end, key and value. */
};

/** Write @head to @data, which has KV_SAVED_HEAD_BYTES. */
void kv_saved_head_put(uint8_t *data, const struct kv_saved_head *head);

/** Read @data, which has KV_SAVED_HEAD_BYTES. PYR_ERR_CORRUPT, PYR_ERR_VERSION. */
MUST_CHECK enum pyr_err kv_saved_head_get(const uint8_t *data, struct kv_saved_head *ret_head);

/** Put the @count entries that stand in @data into @table; each is older than @offset.
 * PYR_ERR_CORRUPT: it is anything else, or has a key twice; PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err kv_saved_take(struct kv_table *table,
                                      struct bytes data,
                                      uint32_t count,
                                      int64_t offset);

#endif /* KV_SNAPSHOT_FORMAT_H */
