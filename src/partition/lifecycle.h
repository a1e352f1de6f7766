/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Entry points that involve every layer of src/partition: opening, stepping and closing a shard,
 * and creating, opening, deleting and restoring its logs. See README.md for the layers.
 *
 * Threads: only the thread that owns the shard.
 */
#pragma once

#include "partition/cleanup/cleanup.h"
#include "partition/log/partition.h"
#include "partition/shard/shard.h"

struct deleted;
struct log_load;
struct wal;

/** Add one shard's recovery @report to the total @sum. The caller must initialize sum->was_clean to
 * true; otherwise the total always reports an unclean shutdown. */
void shard_report_add(struct shard_report *sum, const struct shard_report *report);

/**
 * Open shard options->index of the data directory, recover its logs, and start accepting appends.
 * Blocks.
 *
 * The caller must free it with shard_close(). Returns PYR_ERR_CORRUPT, having changed nothing, if
 * acknowledged data is unreadable.
 */
enum pyr_err shard_open(struct io_loop *loop,
                        const struct shard_options *options,
                        struct shard **ret_shard,
                        struct shard_report *ret_report,
                        struct pyr_error *reterr);

/** Stop and free @shard (NULL does nothing). If the shard is healthy, its buffered data is written
 * and synced first. Blocks. */
void shard_close(struct shard *shard);

/**
 * Open the log @name with @options, creating it if it is missing. Blocks only when creating.
 *
 * The shard owns the result. Returns PYR_ERR_LOCKED if the log is already open and PYR_ERR_INVALID
 * for an invalid name.
 */
enum pyr_err shard_partition_open(struct shard *shard,
                                  const char *name,
                                  const struct partition_options *options,
                                  struct partition **ret_partition,
                                  struct pyr_error *reterr);

/**
 * Start creating the new log @name on the thread pool, so that creating thousands of logs does not
 * block the shard's thread. No other call may create a log with that name meanwhile.
 *
 * The caller must call shard_create_log_finish() before closing the shard. Returns PYR_ERR_BUSY if
 * too many directories are being created. Other errors are those of shard_partition_open().
 */
enum pyr_err shard_create_log_start(struct shard *shard,
                                    const char *name,
                                    const struct partition_options *options,
                                    struct log_load **ret_creation,
                                    struct pyr_error *reterr);

/** Return whether @creation has finished. The result changes only during a dispatch of the shard's
 * event loop. */
bool shard_create_log_is_done(const struct log_load *creation);

/** Add the log of the finished @creation to the shard, and free @creation. Errors are those of
 * shard_partition_open(). */
enum pyr_err shard_create_log_finish(struct log_load *creation, struct pyr_error *reterr);

/** Return the log @name, open or not, or NULL if it does not exist. The shard owns the result. */
const struct partition *shard_partition_find(struct shard *shard, const char *name);

/** Mark @partition as no longer open, so that it can be opened again. If it was deleted while open,
 * it is unloaded. */
void shard_partition_release(struct partition *partition);

/**
 * Delete the log @name by durably renaming its directory. Open handles fail partition_check() from
 * then on. The files are removed after a grace period (partition/cleanup/trash.h). Blocks, except
 * on a shard that is serving requests (io/turn.h), where the file operations run in the background.
 *
 * On PYR_ERR_BUSY, run the event loop and retry; the log rejects appends and reads meanwhile. After
 * any other error, such as PYR_ERR_NOT_FOUND, nothing has changed.
 */
enum pyr_err shard_partition_delete(struct shard *shard,
                                    const char *name,
                                    struct pyr_error *reterr);

/**
 * Restore the deleted log with @name and @id. @id may be NULL if the name is unambiguous. Blocks,
 * except on a shard that is serving requests, where the file operations run in the background.
 *
 * Returns PYR_ERR_EXISTS if the name has been reused, PYR_ERR_NOT_FOUND, PYR_ERR_CONDITION if
 * several logs match, or PYR_ERR_BUSY (run the event loop and retry).
 */
enum pyr_err shard_partition_restore(struct shard *shard,
                                     const char *name,
                                     const struct log_id *id,
                                     struct pyr_error *reterr);

/** Abandon the log deletions and restores that are in progress, after waiting for their running
 * file operations. The next startup handles their directories as it would after a crash. */
void shard_moves_stop(struct shard *shard);

/** Return the head of the list of deleted logs (partition/cleanup/trash.h), or NULL. Valid until
 * the next shard_step(). */
const struct deleted *shard_deleted_first(const struct shard *shard);

/** Let the files of the deleted log @id be removed now, without waiting for its grace period. Do
 * nothing if the log's assignment epoch, which tells apart successive assignments of a partition to
 * this node, is above @assignment_epoch. */
void shard_deleted_expire(struct shard *shard, const struct log_id *id, uint32_t assignment_epoch);

/** Have the deleted log @id moved to quarantine/ instead of being removed, unless it is empty. Do
 * nothing if its assignment epoch is above @assignment_epoch. Return whether this changed anything.
 * A restart forgets the request. */
bool shard_deleted_quarantine(struct shard *shard,
                              const struct log_id *id,
                              uint32_t assignment_epoch);

/** Process completed I/O and start any work that is due. Call after every io_loop_dispatch(). */
void shard_step(struct shard *shard);

/** Apply the segment, retention, tiering and compaction settings and the memory account of @options
 * to the open @partition. If the log is replicated, also apply the sync policy and the compression
 * codec. Other options are unchanged. */
void partition_update_options(struct partition *partition, const struct partition_options *options);

/** Open the WAL of shard given->index, creating it if it is missing and @may_create is set.
 * @wal_generation selects the set of WALs; each change of the shard count starts a new set. The
 * caller must free the WAL with wal_destroy(). Blocks. Errors are those of wal_open(). */
enum pyr_err shard_wal_open(struct io_loop *loop,
                            const struct shard_options *given,
                            uint32_t wal_generation,
                            bool may_create,
                            struct wal **ret_wal,
                            struct pyr_error *reterr);

/**
 * Flush and sync all logs of @shard, then take a checkpoint. Blocks while running the event loop.
 *
 * The caller must not append meanwhile. On error (PYR_ERR_DISK_FULL, PYR_ERR_FAILED,
 * PYR_ERR_NO_MEMORY) the data is still safe in the WAL.
 */
enum pyr_err shard_save(struct shard *shard, struct pyr_error *reterr);

/** Wait until the unused WAL files of @shard have shrunk to fit the free disk space. Blocks. */
void shard_await_wal_shrink(struct shard *shard);

/** Call after opening @partition. If no checkpoint lists the log yet, request one, because a
 * damaged partition.metadata file can be rebuilt only from a checkpoint. Return whether that file
 * was rebuilt when the log was loaded; later calls return false. */
bool partition_protect_metadata(struct partition *partition);

/** Change the rate limits of compaction and of the scrub (the background scan for corruption). */
void shard_set_rates(struct shard *shard,
                     uint64_t compaction_bytes_per_s,
                     uint64_t scrub_bytes_per_s);
