/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Moves groups back to where the surviving records end, for a forced election that cuts off the end
 * of a log or replaces a lost log.
 *
 * New records reuse the offsets of the lost ones. A group whose offset is past the surviving
 * records would skip them, and Kafka clients do so silently: not all of them check a committed
 * offset's leader epoch, and not every offset has one. So offsets alone decide here.
 *
 * A member may have read further than its group has committed. So the members are evicted. They
 * rejoin, and resume at the committed offsets.
 *
 * A rewind needs the groups' coordinators, but no leader of the logs. It can thus come before the
 * election, and be repeated until it has succeeded.
 *
 * Threads: blocks the calling thread. Memory: heap.
 */
#pragma once

#include "admin/snapshot.h"
#include "client/api.h"

/* A partition that may lose records. */
struct rewind_log {
    const struct snapshot_partition *partition;
    int64_t end; /* The records before this offset survive. */
};

struct group_rewind {
    struct pyr_client *client;
    const struct rewind_log *logs;
    uint32_t log_count;
    /* Receives a line for the operator about each group that was moved, or that has no offset. */
    void (*report)(void *ctx, const struct snapshot_partition *partition, const char *text);
    void *ctx;
};

/** Move back every group that may have read past the end of one of the logs in @rewind. Stops at
 * the first error. */
enum pyr_err group_rewind_run(const struct group_rewind *rewind, struct pyr_error *reterr);

/** Wait for the leader of @log, a tiered partition that was just recreated, and set the end of @log
 * to that of its uploaded records. */
enum pyr_err group_rewind_find_uploaded_end(struct pyr_client *client,
                                            struct rewind_log *log,
                                            struct pyr_error *reterr);
