/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Moves groups back to where the surviving records end, after a forced election has cut off the end
 * of a log, or has replaced a lost log.
 *
 * New records reuse the offsets of the lost ones. A group whose offset is past the surviving
 * records would skip them, and Kafka clients do so silently: not all of them check a committed
 * offset's leader epoch, and not every offset has one. So offsets alone decide here.
 *
 * The surviving records end where the first epoch after the election starts. Unlike the log end,
 * that offset does not depend on how soon producers resume.
 *
 * Threads: blocks the calling thread. Memory: heap.
 */
#pragma once

#include "admin/snapshot.h"
#include "client/api.h"

/* A partition that may have lost records. */
struct rewind_log {
    /* Set by the caller, from a snapshot that was taken before the election. */
    const struct snapshot_partition *partition;

    struct client_topic *topic;
    int64_t start; /* The log start offset. */
    int64_t end;   /* Where the surviving records end; -1 if that is unknown. */
};

struct group_rewind {
    struct pyr_client *client;
    struct rewind_log *logs;
    uint32_t log_count;
    /* Receives a line for the operator. Unless @is_done, it says what the operator must do. */
    void (*report)(void *ctx,
                   const struct snapshot_partition *partition,
                   bool is_done,
                   const char *text);
    void *ctx;
};

/** Wait for the leaders of the logs in @rewind, and move their groups back. Return false if that
 * leaves something for the operator to do, such as for a group that has members. */
bool group_rewind_run(const struct group_rewind *rewind);
