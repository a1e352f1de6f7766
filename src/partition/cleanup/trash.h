/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Directories of deleted logs: naming, the saved state, and removal after the grace period.
 *
 * A log is deleted by renaming its directory. By then its data is in synced segments, and the file
 * deleted.state holds the state needed to reopen the log. That file has the format of a checkpoint
 * body with one entry (partition/datadir/checkpoint_format.h), followed by a CRC32C.
 *
 *   orders-0/  <-->  orders-0.00112233445566778899aabbccddeeff-deleted/
 *
 * The 32 hex digits are the log id. If the new name would exceed 255 bytes, the log name is
 * shortened and followed by '~' and, in hexadecimal, the number that selects the log's shard. The
 * full name is in deleted.state.
 *
 * The checkpoint and the WAL may still mention a deleted log, and the renamed directory is what
 * tells recovery to ignore those entries. So the directory is kept until a checkpoint that started
 * after the rename has completed. Removal deletes deleted.state first, then the segments, then the
 * metadata file.
 *
 * Invariants:
 *   DEL-1  deleting a log renames its directory. Once that rename is durable, only an explicit
 *          restore brings the log back
 *   DEL-2  a deleted directory is removed only when neither the checkpoint nor the WAL mentions its
 *          log
 *
 * Threads: the shard's thread; trash_remove_run runs on the thread pool.
 */
#pragma once

#include "io/io.h"
#include "partition/datadir/checkpoint_format.h"

struct partition;
struct shard;
struct shard_report;

#define DELETED_STATE_FILE_NAME SEGMENT_DELETED_FILE_NAME

/* Maximum size of a directory name, including the terminating NUL. */
#define DELETED_NAME_BYTES_MAX 256

/* One deleted log of a shard. */
struct deleted {
    struct log_id id;
    /* Distinguishes successive assignments of the partition to this node. Copied from the log when
     * it is deleted. */
    uint32_t assignment_epoch;
    /* The log's name. If the file deleted.state, which stores it, is missing, the name is taken
     * from the directory name and may be truncated. */
    char name[LOG_NAME_BYTES_MAX];
    /* When the grace period began during which the deleted log can be restored, by the clock that
     * retention uses (io/expiry_clock.h). */
    int64_t since_ms;
    int64_t retry_ms; /* When to retry a removal that has failed, or 0. */
    /* Number of checkpoints that the shard must have completed before this deleted log's directory
     * may be removed. */
    uint64_t checkpoint;
    /* The directory may be removed only once WAL replay would start at or after this position
     * (DEL-2). */
    uint64_t position;
    bool is_expired;    /* The log may be removed without waiting out its grace period. */
    bool keeps_records; /* Unless the log is empty, it goes to quarantine/ instead. */
    bool is_removing;
    bool is_restoring;
    struct deleted *next;
};

/** Format the directory name of the deleted log @name with @id into @ret_name, which holds
 * DELETED_NAME_BYTES_MAX bytes. */
void deleted_name_format(const char *name, const struct log_id *id, char *ret_name);

/** Parse a log id of 32 hexadecimal digits. Returns false if @text is invalid. */
bool deleted_id_parse(const char *text, struct log_id *ret_id);

/** Extract the log's name and id from @entry, the directory name of a deleted log. Returns false if
 * @entry is not such a name. A very long log name comes back shortened, as it appears in @entry. */
bool deleted_name_parse(const char *entry, char *ret_name, struct log_id *ret_id);

/** Return the contents of the deleted.state file of @partition, which must be synced. The caller
 * must free them with io_free(). The data is NULL if out of memory. */
struct bytes_mut deleted_state_encode(const struct partition *partition);

/** Read the file deleted.state, which saves a log's state at its deletion, from the directory
 * @path. *@ret_state points into *@ret_body, which the caller must free with io_free(). Blocks.
 * Errors: PYR_ERR_NOT_FOUND, PYR_ERR_CORRUPT, or PYR_ERR_FOREIGN if the file is not for the log
 * @id. */
enum pyr_err deleted_state_read(struct io *io,
                                const char *path,
                                const struct log_id *id,
                                struct bytes_mut *ret_body,
                                struct log_state *ret_state,
                                struct pyr_error *reterr);

/** Scan the data directory for the deleted logs of @shard. If a log directory's contents do not
 * match its name, move it into quarantine/. Blocks. */
enum pyr_err deleted_find(struct shard *shard,
                          struct shard_report *report,
                          struct pyr_error *reterr);

/** Add the log @name with @id to the shard's list of deleted logs. Returns NULL if out of
 * memory. */
struct deleted *deleted_add(struct shard *shard, const char *name, const struct log_id *id);

/** Remove the entry @deleted from the shard's list of deleted logs, and free it. That log's
 * directory must not be in the middle of being removed from disk. */
void deleted_remove(struct shard *shard, struct deleted *deleted);

/** Restart the grace period, during which a deleted log can be restored, for all deleted logs. */
void deleted_restart_grace(struct shard *shard);

/** Record that the log @id was deleted at @since_ms. Returns false if @shard has no such deleted
 * log. */
bool deleted_set_time(struct shard *shard, const struct log_id *id, int64_t since_ms);

/** Set whether @deleted is being restored, which postpones its removal. */
void deleted_set_restoring(struct shard *shard, struct deleted *deleted, bool is_restoring);

/** End the grace period of the deleted log @deleted early, so that its files may be removed now. */
void deleted_set_expired(struct shard *shard, struct deleted *deleted);

/** Free all entries for deleted logs. */
void deleted_free(struct shard *shard);

/** Return whether the log with @id is deleted. */
bool deleted_has(const struct shard *shard, const struct log_id *id);

/** Start removing the directory of one deleted log, if any has been kept for its full grace
 * period. */
void shard_deleted_step(struct shard *shard);
