/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The data directory: its marker file, lock and layout.
 *
 *   <data>/pyralog.store             marker file: format version, storage id, shard count
 *   <data>/pyralog.node              only on a node: its identity (node/shard/identity.h)
 *   <data>/lock                      held while open; contains the holder's process id
 *   <data>/wal/<generation>.<shard>/ the WALs; the marker file names the current generation
 *   <data>/<topic>-<partition>/      one log
 *   <data>/quarantine/               unexpected files; never deleted automatically
 *
 * A node can keep the WALs' files in another directory (wal_dir.h).
 *
 * A directory with a marker file is called a store; any other non-empty directory is never
 * modified. The marker file and the identity are mirrored (io/mirror.h). Resharding starts a new
 * generation of WALs.
 *
 * A log's shard is (CRC32C(topic name) + partition number) modulo the shard count, so a topic's
 * partitions are spread round-robin from an arbitrary first shard. For the topic __meta, 0 replaces
 * the CRC32C. This rule is part of the on-disk format.
 *
 * Invariants:
 *   FLD-1  opening a store creates no files in a directory unless that directory is empty or
 *          already holds a store
 *   FLD-2  at most one process holds the lock
 *   FLD-3  an unexpected file is moved to quarantine, never removed
 *   FLD-4  the marker file is durable before anything depends on it
 *   FLD-5  a shard accepts no write, and reports none as durable, once it has found its directory
 *          or the WAL directory lost, which it does within DIR_CHECK_NS
 *   FLD-6  the directory of a node whose formats are too old is refused before anything is written
 *
 * Threads: the opening thread. See docs/reference/formats/datadir.md.
 */
#pragma once

#include "base/limits.h"
#include "base/own_topics.h"
#include "io/disk_scheduler.h"
#include "io/io.h"
#include "partition/datadir/marked_dir.h"

#define DIR_STORAGE_ID_BYTES  16
#define DIR_VERSION_BYTES_MAX 32
#define DIR_MARKER_NAME       "pyralog.store"
#define DIR_QUARANTINE_NAME   "quarantine"
#define DIR_PEERS_NAME        "pyralog.peers"
#define DIR_NODE_NAME         "pyralog.node"

/* The oldest supported format version of the node's identity file, pyralog.node, and the maximum
 * size of that file. */
#define DIR_NODE_VERSION_MIN 6
#define DIR_NODE_BYTES_MAX   512

#define WAL_DIR_PATH_BYTES_MAX 256

/* A directory outside the data directory that holds the WALs' files (wal_dir.h). */
struct wal_dir {
    char path[WAL_DIR_PATH_BYTES_MAX]; /* Empty if the files are in the data directory. */
    uint8_t id[DIR_STORAGE_ID_BYTES];
    uint32_t counter; /* Advances at each start; 0 until the first one. */
    struct io_file *lock;
};

/* An open data directory. */
struct dir {
    struct io *io;
    struct io_file *lock;
    char path[PATH_BYTES_MAX];
    uint8_t storage_id[DIR_STORAGE_ID_BYTES];
    uint32_t shards; /* Number of shards, each of which has its own WAL. */
    /* Number in the names of the current WAL directories; raised when the shard count changes. */
    uint32_t wal_generation;
    char created_by[DIR_VERSION_BYTES_MAX]; /* The version of Pyralog that created the directory. */
    /* The data directory is new and not all of its WALs exist yet, so a missing WAL is not an
     * error. */
    bool is_new;
    /* `is_node` says that the directory belongs to a cluster node, and not to an application that
     * embeds the storage engine. `is_only_node` says that this node has never had peers, so that no
     * log has a copy elsewhere. identity_start() sets both before recovery. */
    bool is_node;
    bool is_only_node;
    /* Recovery has cut a write from the end of a WAL. It looked torn, but the device may have
     * damaged it after it was acknowledged. */
    _Atomic bool has_torn_wal;
    /* A shard has found that a WAL file was deleted, and this many shards have since written their
     * final checkpoint (cleanup/deleted_files.c). */
    _Atomic bool has_lost_wal;
    _Atomic uint32_t saved_shard_count;
    _Atomic uint64_t quarantined; /* Entries quarantined since opening. */
    /* Number of unexpected files that earlier runs moved to the quarantine/ subdirectory. */
    uint64_t quarantined_before;
    struct disk_scheduler scheduler; /* Schedules the background I/O of all shards. */

    struct wal_dir wal_dir;
    struct disk_scheduler wal_scheduler; /* For the device of `wal_dir`, if there is one. */
    /* reshard_run() must move the WAL to `other_wal_dir`. Once pyralog.store names the new place,
     * `other_wal_dir` is the old one. */
    bool is_moving_wal;
    struct wal_dir other_wal_dir;
    /* Why `wal_dir` cannot be used. Only a read-only open succeeds in spite of that. */
    struct pyr_error wal_dir_error;
    bool is_older_than_wal; /* The reason is that this directory was rolled back. */
};

struct dir_options {
    const char *path;
    bool must_exist; /* Return PYR_ERR_NOT_FOUND instead of creating a store. */
    /* Do not repair the file pyralog.store if one of its two copies is damaged. */
    bool is_read_only;
    /* With is_read_only: take no lock, so another process may have the store open. */
    bool is_unlocked;
    uint32_t shards; /* Number of shards of a new store; an existing store keeps its count. */
    /* The setting storage.wal.dir, or NULL for a caller that has no such setting. A caller that
     * sets it must call reshard_run() before it opens a shard. */
    const char *wal_path;
};

/**
 * Open or create the data directory and lock it. If another process holds the lock, wait for up to
 * a second on @loop. The caller must close the directory with dir_close(). Blocks.
 *
 * Errors: PYR_ERR_LOCKED (with the holder's process id), PYR_ERR_FOREIGN, PYR_ERR_VERSION,
 * PYR_ERR_CORRUPT (damaged marker file), PYR_ERR_NOT_FOUND, PYR_ERR_UNSUPPORTED (more than
 * DIR_SHARDS_MAX shards), PYR_ERR_IO.
 */
enum pyr_err dir_open(struct io_loop *loop,
                      const struct dir_options *options,
                      struct dir *ret_dir,
                      struct pyr_error *reterr);

/** Fail with PYR_ERR_NOT_FOUND unless @path is a store, and with PYR_ERR_UNSUPPORTED if it belongs
 * to a node. Takes no lock. Blocks. */
enum pyr_err dir_check_embedded(struct io *io, const char *path, struct pyr_error *reterr);

/** Release the lock. Accepts a zeroed @dir. */
void dir_close(struct dir *dir);

/** Fail with PYR_ERR_IO if the path of @dir or of its WAL directory no longer leads to this store
 * (io/dir_guard.h). An earlier check counts for @age_ns_max. Does not block. Thread-safe. */
enum pyr_err dir_check_own(const struct dir *dir, uint64_t age_ns_max, struct pyr_error *reterr);

/** Atomically and durably replace pyralog.store with the values in @dir. Blocks. */
enum pyr_err dir_write_marker(const struct dir *dir, struct pyr_error *reterr);

/** Record durably that all WALs exist. From then on a missing WAL counts as corruption. Blocks. */
enum pyr_err dir_set_ready(struct dir *dir, struct pyr_error *reterr);

/** Durably update the data directory's pyralog.store file with the shard count @shards and with
 * @wal_generation, the number that names the current set of WAL directories. If the WAL is moving,
 * a new generation switches to its new place in the same write. Blocks. */
enum pyr_err dir_set_shards(struct dir *dir,
                            uint32_t shards,
                            uint32_t wal_generation,
                            struct pyr_error *reterr);

/** Return whether @dir was created before version 0.4.0, which introduced the expiry clock. Only an
 * embedded store can be that old. */
bool dir_predates_expiry_clock(const struct dir *dir);

/** Write the path of @name inside @dir to @ret_path, which has PATH_BYTES_MAX bytes. */
void dir_path(const struct dir *dir, const char *name, char *ret_path);

/** Write the path of shard @index's WAL directory to @ret_path, as dir_path() does. @wal_generation
 * is a number in the directory's name that is raised whenever the shard count changes. */
void dir_wal_path(const struct dir *dir, uint32_t wal_generation, uint32_t index, char *ret_path);

/** Write the path of the directory with that WAL's `*.wal` files to @ret_path. It is that of
 * dir_wal_path(), unless the WAL has a directory of its own. */
void dir_wal_files_path(const struct dir *dir,
                        uint32_t wal_generation,
                        uint32_t index,
                        char *ret_path);

/** Return whether the WALs' files are outside of @dir. */
static inline bool dir_has_wal_dir(const struct dir *dir)
{
    return dir->wal_dir.path[0] != '\0';
}

/** Return the scheduler of the device that holds the WALs' files. */
static inline struct disk_scheduler *dir_wal_scheduler(struct dir *dir)
{
    return dir_has_wal_dir(dir) ? &dir->wal_scheduler : &dir->scheduler;
}

/** Return whether @name is valid for a log: a Kafka topic name followed by "-<partition>". */
bool dir_is_log_name(const char *name);

/** Return which of a node's own topics the log @name in @dir belongs to. */
enum own_topic dir_own_topic(const struct dir *dir, const char *name);

/** Return the hash of the log name @name that selects the log's shard: the shard's index is this
 * value modulo the shard count. */
uint32_t dir_shard_key(const char *name);

/** Return the shard, out of @shards, that owns the directory entry @name, or 0 if @name is not a
 * log name. */
uint32_t dir_shard_of(const char *name, uint32_t shards);

/** Move the entry @name of @dir into quarantine/ under an unused name (FLD-3). Blocks. */
enum pyr_err dir_quarantine(struct dir *dir, const char *name, struct pyr_error *reterr);

/* Storage ids and log ids are written as this many lowercase hex digits. */
enum { DIR_ID_DIGITS = 2 * DIR_STORAGE_ID_BYTES };

/** Write the storage id or log id @id to @ret_text, as DIR_ID_DIGITS hex digits and a NUL. */
void dir_id_format(const uint8_t *id, char *ret_text);

/** Parse the hex digits in @text as a storage id or log id. Returns false if @text is NULL or
 * invalid. */
bool dir_id_parse(const char *text, uint8_t *ret_id);
