/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The data directory: its marker file, lock and layout.
 *
 *   <data>/pyralog.store             marker file: format version, storage id, shard count
 *   <data>/lock                      held while open; contains the holder's process id
 *   <data>/wal/<generation>.<shard>/ the WALs; the marker file names the current generation
 *   <data>/<topic>-<partition>/      one log
 *   <data>/quarantine/               unexpected files; never deleted automatically
 *
 * The marker file is replaced atomically. A non-empty directory without one is never modified.
 *
 * A log's shard is (CRC32C of the topic + partition number) modulo the shard count, so a topic's
 * partitions are spread round-robin from an arbitrary first shard. This rule is part of the on-disk
 * format.
 *
 * Invariants:
 *   FLD-1  nothing is created in a directory that is neither empty nor a store
 *   FLD-2  at most one process holds the lock
 *   FLD-3  an unexpected file is moved to quarantine, never removed
 *   FLD-4  the marker file is durable before anything depends on it
 *   FLD-5  a store that is partly moved to quarantine cannot be opened, as either the old store or
 *          a new one
 *
 * Threads: the opening thread. See docs/reference/formats/datadir.md.
 */
#ifndef DATADIR_DATADIR_H
#define DATADIR_DATADIR_H

#include "base/limits.h"
#include "io/io.h"

#define FOLDER_STORAGE_ID_BYTES 16
#define FOLDER_MARKER_NAME      "pyralog.store"
#define FOLDER_LOCK_NAME        "lock"
#define FOLDER_QUARANTINE_NAME  "quarantine"

/* An open data directory. */
struct folder {
    struct io *io;
    struct io_file *lock;
    char path[PATH_BYTES_MAX];
    uint8_t storage_id[FOLDER_STORAGE_ID_BYTES];
    uint32_t shards;      /* One WAL per shard. */
    uint32_t journals;    /* The current WAL generation; raised when the shard count changes. */
    bool is_new;          /* The WALs have not all been created yet, so missing ones may be. */
    uint64_t quarantined; /* Entries quarantined since opening. */
    uint64_t aside;       /* Entries that were already in quarantine. */
};

struct folder_options {
    const char *path;
    bool must_exist; /* Return PYR_ERR_NOT_FOUND instead of creating a store. */
    uint32_t shards; /* For a new store; an existing one keeps its count. */
};

/**
 * Open or create the data directory and lock it, waiting up to a second on @loop. The caller must
 * close it with folder_close(). Blocks.
 *
 * Errors: PYR_ERR_LOCKED (with the holder's process id), PYR_ERR_FOREIGN, PYR_ERR_VERSION,
 * PYR_ERR_CORRUPT (damaged marker file), PYR_ERR_NOT_FOUND, PYR_ERR_UNSUPPORTED (more than
 * FOLDER_SHARDS_MAX shards), PYR_ERR_IO.
 */
MUST_CHECK enum pyr_err folder_open(struct io_loop *loop,
                                    const struct folder_options *options,
                                    struct folder *ret_folder,
                                    struct pyr_error *reterr);

/** Release the lock. Accepts a zeroed @folder. */
void folder_close(struct folder *folder);

/** Initialize the locked @folder, which has no marker file, as a new store with @shards shards (0
 * means 1) and a random storage id. Blocks. */
MUST_CHECK enum pyr_err folder_begin(struct folder *folder,
                                     uint32_t shards,
                                     struct pyr_error *reterr);

/** Record durably that all WALs exist. From then on a missing WAL counts as corruption. Blocks. */
MUST_CHECK enum pyr_err folder_set_ready(struct folder *folder, struct pyr_error *reterr);

/** Store the shard count @shards and the WAL generation @journals durably in the marker file.
 * Blocks. */
MUST_CHECK enum pyr_err folder_set_shards(struct folder *folder,
                                          uint32_t shards,
                                          uint32_t journals,
                                          struct pyr_error *reterr);

/** Write the path of @name inside @folder to @ret_path, which has PATH_BYTES_MAX bytes. */
void folder_path(const struct folder *folder, const char *name, char *ret_path);

/** Write the path of the WAL of shard @index in generation @journals to @ret_path, as folder_path()
 * does. */
void folder_journal_path(const struct folder *folder,
                         uint32_t journals,
                         uint32_t index,
                         char *ret_path);

/** Return the shard key of the log @name. Its shard is the key modulo the shard count. */
uint32_t folder_shard_key(const char *name);

/** Return the shard, out of @shards, that owns the directory entry @name, or 0 if @name is not a
 * log name. */
uint32_t folder_shard_of(const char *name, uint32_t shards);

/** Move the entry @name of @folder into quarantine/ under an unused name (FLD-3). Blocks. */
MUST_CHECK enum pyr_err folder_quarantine(struct folder *folder,
                                          const char *name,
                                          struct pyr_error *reterr);

/**
 * Move the entire store into a directory under quarantine/ and start an empty store with a new
 * storage id (FLD-3, FLD-5). Writes the new location to @ret_path, as folder_path() does.
 *
 * Use this when a node's data can no longer be trusted. The old files must not be written
 * afterward. Blocks. After PYR_ERR_IO the store may be partly moved.
 */
MUST_CHECK enum pyr_err folder_set_aside(struct folder *folder,
                                         char *ret_path,
                                         struct pyr_error *reterr);

#endif /* DATADIR_DATADIR_H */
