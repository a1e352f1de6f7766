/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/state/config_history - what a log says of its own members: the newest configuration in it.
 *
 * Part of the path:  append, follow, cut, commit -> fold -> [membership] -> member -> core
 *
 * A configuration is a control batch of the log that it is about, so that all who hold the same
 * prefix go by the same one. It counts from the moment that it is in a replica's log, not from its
 * commit; so a cut brings the one before back, and all that may be cut are kept, on top of the
 * newest that is committed:
 *
 *      log     0 . . . . . C1 . . . committed . . . C2 . . C3 . . end
 *      rows                C1                       C2     C3            a cut below C3: C2 again
 *
 * A log without any has the configuration that it was made with: that comes from outside, is the
 * same for all replicas and for ever, and takes no memory here. A snapshot of the fold holds the
 * newest one that is committed there (partition/state/state.h), so that a start finds it in a log whose
 * beginning it does not read.
 *
 *   what a batch says, big-endian (behind the version of record/control.h)
 *   1   configurations: 1, or 2 during a change, the one that it leads to last
 *       then for each:
 *   1   voters, N
 *   1   write quorum
 *   1   read quorum
 *   1   flags: 1 unclean elections are allowed
 *   1   learners
 *   18  each voter, then each learner: node (2), storage (16)
 *
 * Invariants:
 *   MBS-1  The newest row is the newest configuration of the log, whatever was cut
 *   MBS-2  What is read as a configuration was checked as one
 *
 * Threads: the shard's owner.   Memory: io_alloc; none for a log without configurations.
 * Reference: docs/internals/replication.md "Membership changes".
 */
#ifndef STATE_CONFIG_HISTORY_H
#define STATE_CONFIG_HISTORY_H

#include "io/io.h"
#include "quorum/config.h"
#include "record/control.h"

/* One configuration of the log. */
struct membership_row {
    int64_t offset_end; /* Where its batch ends. */
    bool is_joint;      /* The change from `config` to `next` is under way. */
    struct quorum_config config;
    struct quorum_config next; /* Unused if it is not joint. */
};

struct membership {
    struct io *io;
    struct membership_row *rows; /* Oldest first. Only the first may be committed. */
    uint32_t count;
    uint32_t count_max;
    int64_t offset_end; /* All batches below were looked at. */
    int64_t committed;
    bool is_known;    /* The log was looked at from its start, or a snapshot, to its end. */
    uint64_t changes; /* Grows whenever the newest row becomes another. */
};

/** Set up @membership of a log of which nothing was looked at. */
void membership_init(struct membership *membership, struct io *io);

/** Give its memory back. A zeroed one is accepted. */
void membership_deinit(struct membership *membership);

/** Begin to look at a log from @offset on, with @row (NULL: none) of what is below; whatever was
 * looked at before was for nothing. What lies below @committed will not be cut. PYR_ERR_NO_MEMORY,
 * but not without a row. */
MUST_CHECK enum pyr_err membership_begin(struct membership *membership,
                                         const struct membership_row *row,
                                         int64_t offset,
                                         int64_t committed);

/** Go on with @row (NULL: none), for which there is room: the newest that is committed at @offset,
 * of a log that was emptied. It may have to get there yet; what it says on its way is older. */
void membership_restart(struct membership *membership,
                        const struct membership_row *row,
                        int64_t offset);

/** Return the newest configuration of the log, or NULL: it has none. Borrows, until the next call.
 */
const struct membership_row *membership_newest(const struct membership *membership);

/** Return the newest one at or below @offset, or NULL. Borrows likewise. */
const struct membership_row *membership_at(const struct membership *membership, int64_t offset);

/** Take memory for @count more rows. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err membership_reserve(struct membership *membership, uint32_t count);

/** Look at the whole @batch with @header, the next of the log; one that was looked at is passed
 * over. PYR_ERR_NO_MEMORY: it says something, and nothing was reserved for that. */
MUST_CHECK enum pyr_err membership_append(struct membership *membership,
                                          struct bytes batch,
                                          const struct batch_header *header);

/** Forget what came from batches at or past @offset. */
void membership_truncate(struct membership *membership, int64_t offset);

/** Note that what lies below @offset is not cut any more. */
void membership_commit(struct membership *membership, int64_t offset);

/* -- Bytes -- */

/** Write what a batch says of @row to @out, which has room for CONTROL_CONFIG_BYTES_MAX. Return how
 * many bytes that are. */
size_t membership_write(const struct membership_row *row, struct bytes_mut out);

/** Read what a batch says, which may be anything, into @ret_row, but for the offset. False: it is
 * no configuration that can be gone by (MBS-2). */
bool membership_read(struct bytes from, struct membership_row *ret_row);

/** Return whether the whole @batch with @header is a configuration, and which. */
bool membership_read_batch(struct bytes batch,
                           const struct batch_header *header,
                           struct membership_row *ret_row);

#endif /* STATE_CONFIG_HISTORY_H */
