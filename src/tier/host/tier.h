/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tiered storage: the leader of a partition copies its committed batches to an object store, so
 * that all replicas can delete them from their disks. See docs/internals/tiering.md.
 *
 * The functions in this directory are polled. PYR_ERR_BUSY means that work has started and that the
 * partition will be woken. Requests to the store belong to the shard, so a store that does not
 * respond never delays the closing of a replica.
 *
 * Invariants:
 *   TIR-1  while a log is tiered, its local start never passes both the start and the end of the
 *          committed tier mark
 *   TIR-2  only batches below the last stable offset are uploaded
 *   TIR-3  a manifest refers only to objects that the committed manifest refers to, and to objects
 *          with higher stamps that were stored before it
 */
#pragma once

#include "tier/host/state.h"

struct tier_status {
    int64_t start;
    int64_t local_start;
    int64_t uploaded_end;
    uint64_t remote_bytes;
    uint64_t backlog_bytes; /* An estimate of the data that is not uploaded. */
    uint64_t backlog_ns;    /* How long that data has waited. */
    const char *error;      /* Why the last upload failed, or NULL. Valid in this step. */
};

/** Apply @settings. Call this whenever any setting of the topic may have changed. */
void tier_configure(struct hosted_partition *hosted, const struct tier_settings *settings);

/** If @hosted leads a tiered partition, advance its uploads, retention and garbage collection. */
void tier_poll(struct hosted_partition *hosted);

/** Fill in @ret_status and return true if @hosted leads a tiered partition. */
bool tier_status(const struct hosted_partition *hosted, struct tier_status *ret_status);

/** Abandon the uploads and the garbage collection of @hosted, which is closing. */
void tier_forget(struct hosted_partition *hosted);

/** Cancel the requests of @broker, whose replicas are closed, and free its memory. Blocks. */
void tier_close(struct broker_shard *broker);
