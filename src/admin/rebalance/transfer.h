/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Transfers the leadership of partitions, and waits for the result.
 *
 * The default target is the follower with the least lag, then the one that leads the fewest
 * partitions. A leader steps down only after the target has caught up, so nothing is lost. If that
 * takes too long, the leader abandons the transfer and the engine repeats the request.
 */
#pragma once

#include "admin/snapshot.h"

struct transfer_options {
    const char *scope; /* The topic or partition whose leaders move, or NULL for all. */
    int64_t from;      /* The node whose leaderships move, or 0 for any node. */
    int64_t to;        /* The new leader, or 0 to choose one for each partition. */
};

/* One leadership transfer. */
struct leader_move {
    char name[LOG_NAME_BYTES_MAX];
    struct node_id from;
    struct node_id to;
    bool is_done;
    uint64_t requested_ns;  /* Time of the last request; 0 if none was sent. */
    struct pyr_error error; /* Why the transfer failed. */
};

struct leader_moves {
    struct leader_move *rows;
    uint32_t count;
};

/** Transfer the leadership of the partitions in @view that @options select. Blocks until each row
 * of @ret_moves has `is_done` or an `error` set. The caller must free() @ret_moves->rows. Fails
 * only if options->scope names no topic or partition. */
enum pyr_err transfer_leaders(struct client *client,
                              const struct view *view,
                              const struct transfer_options *options,
                              struct leader_moves *ret_moves,
                              struct pyr_error *reterr);
