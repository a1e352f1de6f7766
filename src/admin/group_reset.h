/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resets a group's offsets in one topic, in steps that let the caller show the change first:
 *
 *     group_reset_begin -> set the new offsets -> group_reset_check -> group_reset_apply
 *
 * Also writes the commands that undo a reset or the deletion of a group. They name each partition's
 * offset in an offset list, such as "0:17,1:none". "none" means that no offset is committed.
 *
 * Threads: blocks the calling thread. Memory: heap.
 */
#pragma once

#include "admin/listing.h"
#include "client/api.h"

struct position;

struct group_reset {
    /* Set by the caller. */
    struct pyr_client *client;
    const char *name; /* The group's name. */
    struct client_topic *topic;
    bool creates_share_group; /* If the group does not exist, create it as a share group. */

    struct pyr_group *before; /* The group at the start; NULL if it does not exist. */
    /* The arrays have `count` elements. An offset of -1 means that none is committed. */
    uint32_t count;
    uint32_t *partitions;
    int64_t *old_offsets;
    int64_t *offsets; /* The new offsets. The caller may set them directly. */
};

/** Read the group's offsets in the @count partitions from @first on. The caller must call
 * group_reset_end, even on failure. */
enum pyr_err group_reset_begin(struct group_reset *reset,
                               uint32_t first,
                               uint32_t count,
                               struct pyr_error *reterr);

/** Set all new offsets to @position. */
enum pyr_err group_reset_to(struct group_reset *reset,
                            const struct position *position,
                            struct pyr_error *reterr);

/** Move the offsets by @distance. Backward, they stop at the start of the log. Forward, the
 * distance counts from the group's next record, so that 1 skips exactly that record even after a
 * transaction marker or a gap. PYR_ERR_INVALID: a partition has no committed offset, or @distance
 * is positive and there are several partitions. */
enum pyr_err group_reset_shift(struct group_reset *reset,
                               int64_t distance,
                               struct pyr_error *reterr);

/** Take the new offsets from the offset @list, and leave out the partitions that it does not name.
 * PYR_ERR_INVALID: the list is malformed, or names another partition. */
enum pyr_err group_reset_to_list(struct group_reset *reset,
                                 const char *list,
                                 struct pyr_error *reterr);

/** Return PYR_ERR_OUT_OF_RANGE if a new offset is past the end of its partition. */
enum pyr_err group_reset_check(const struct group_reset *reset, struct pyr_error *reterr);

/** List the old and new offsets as the array "changes" of @json or, if that is NULL, in @out. */
void group_reset_list(FILE *out, struct json *json, const struct group_reset *reset);

/** Store the new offsets. The errors are those of pyr_group_reset, and PYR_ERR_BUSY if the group
 * has committed other offsets since group_reset_begin. */
enum pyr_err group_reset_apply(const struct group_reset *reset, struct pyr_error *reterr);

/** Free the results in @reset. */
void group_reset_end(struct group_reset *reset);

/** Write the shell command that undoes @reset as a line that starts with @program. Write nothing if
 * there is no such command. */
void group_reset_put_undo(FILE *out, const char *program, const struct group_reset *reset);

/** Write the shell commands that restore all offsets of the @group called @name, as one line for
 * each topic. Each line starts with @program. */
void group_put_restore(FILE *out,
                       const char *program,
                       const char *name,
                       const struct pyr_group *group);

/** Read the next record that a group would get from the partition of @row. *@ret_batch starts with
 * it, or is empty if there is none. The caller must close *@ret_consumer, which owns the batch,
 * even on failure. */
enum pyr_err group_read_next_record(struct pyr_client *client,
                                    const struct pyr_group_partition *row,
                                    struct pyr_consumer **ret_consumer,
                                    struct pyr_batch *ret_batch,
                                    struct pyr_error *reterr);
