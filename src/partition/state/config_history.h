/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The history of a log's replica set configurations.
 *
 * A configuration is a control batch in the log itself. As in Raft, it takes effect when it is
 * appended, not when it commits, so a truncation can restore the previous one. The history holds
 * the newest committed configuration and all later ones.
 *
 * A log with no such batch uses its initial configuration, which is not stored here. A snapshot
 * includes the newest committed configuration (partition/state/state.h).
 *
 * In the control record (record/control.h), these big-endian fields follow the version field. Sizes
 * are in bytes:
 *
 *   1   number of configurations: 1, or 2 (old, then new) during joint consensus
 *       then for each:
 *   1   number of voters
 *   1   write quorum
 *   1   read quorum
 *   1   flags: 1 allows unclean elections
 *   1   number of learners
 *   18  each voter, then each learner: node id (2), storage id (16)
 *
 * Invariants:
 *   MBS-1  the last entry of a replica's configuration history is the newest configuration in the
 *          log, even after truncation
 *   MBS-2  every configuration that is encoded or decoded has been validated
 *
 * Threads: only the thread that owns the shard. See "Membership changes" in
 * docs/internals/replication.md.
 */
#pragma once

#include "io/io.h"
#include "quorum/config.h"
#include "record/control.h"

/* One configuration of the log. */
struct config_history_row {
    int64_t offset_end; /* End offset of the batch that holds this configuration. */
    /* True during joint consensus, when both `config` (old) and `next` (new) apply. */
    bool is_joint;
    struct quorum_config config;
    struct quorum_config next; /* The target configuration; used only if is_joint is set. */
};

struct config_history {
    struct io *io;
    /* The membership configurations, oldest first. All after the first are uncommitted. */
    struct config_history_row *rows;
    uint32_t count;
    uint32_t count_max;
    int64_t offset_end; /* All batches below this offset have been applied. */
    int64_t committed;
    /* The configuration is known, because the log has been applied from its start or from a
     * snapshot. */
    bool is_known;
    uint64_t changes; /* Increases whenever the newest configuration changes. */
};

/** Initialize an empty @membership. */
void config_history_init(struct config_history *membership, struct io *io);

/** Free the memory of @membership. Accepts a zeroed struct. */
void config_history_deinit(struct config_history *membership);

/** Forget all recorded membership configurations, and start tracking them from log offset @offset.
 * @row is the configuration in effect there, or NULL. The log will never be truncated below
 * @committed. Can fail, with PYR_ERR_NO_MEMORY, only if @row is not NULL. */
enum pyr_err config_history_start(struct config_history *membership,
                                  const struct config_history_row *row,
                                  int64_t offset,
                                  int64_t committed);

/** Call when the log has been emptied to continue at @offset. Replace all recorded membership
 * configurations with @row (may be NULL), the one committed at @offset. Call
 * config_history_reserve() first. From then on, batches below @offset are ignored. */
void config_history_reset(struct config_history *membership,
                          const struct config_history_row *row,
                          int64_t offset);

/** Return the newest configuration, or NULL. Valid until the history next changes. */
const struct config_history_row *config_history_newest(const struct config_history *membership);

/** Return the configuration in effect at @offset, or NULL. Valid until the history next changes. */
const struct config_history_row *config_history_at(const struct config_history *membership,
                                                   int64_t offset);

/** Reserve space for @count more configurations. Returns PYR_ERR_NO_MEMORY on failure. */
enum pyr_err config_history_reserve(struct config_history *membership, uint32_t count);

/** Apply the log's next @batch, ignoring one that was already applied. Can fail with
 * PYR_ERR_NO_MEMORY for a configuration batch, unless space was reserved. */
enum pyr_err config_history_append(struct config_history *membership,
                                   struct bytes batch,
                                   const struct batch_header *header);

/** Drop the configurations from batches at or past @offset. */
void config_history_truncate(struct config_history *membership, int64_t offset);

/** Advance the commit offset to @offset. */
void config_history_commit(struct config_history *membership, int64_t offset);

/* -- Encoding -- */

/** Encode the membership configuration @row into @out, which must hold CONTROL_CONFIG_BYTES_MAX
 * bytes. Returns the encoded size. */
size_t config_history_write(const struct config_history_row *row, struct bytes_mut out);

/** Decode the untrusted @from into @ret_row, except for its offset. Returns false if it is not a
 * valid configuration (MBS-2). */
bool config_history_read(struct bytes from, struct config_history_row *ret_row);

/** Return whether @batch is a configuration batch, and if so decode it into @ret_row. */
bool config_history_read_batch(struct bytes batch,
                               const struct batch_header *header,
                               struct config_history_row *ret_row);
