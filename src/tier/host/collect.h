/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Garbage collection in the object store. No other part of a node deletes objects.
 *
 * A partition's leader lists the partition's keys, and deletes those that are older than the
 * committed manifest and are not referenced by it (TIR-4). This one rule covers retention, trims,
 * replaced manifests and failed uploads. The controller deletes all keys of a purged topic. Keys of
 * a topic that the metadata does not list are left alone, because it may yet be attached.
 *
 * Invariants:
 *   TIR-4  A key of an existing topic is deleted only if a committed manifest with a higher stamp
 *          does not reference it. No later manifest can (TIR-3), so a late DELETE is harmless.
 *   TIR-5  The manifest with the highest stamp is complete, even if its mark never committed.
 */
#pragma once

#include "metadata/topics.h"
#include "node/shard/hosted_partition.h"
#include "record/tier_mark.h"

/** Collect the garbage of @hosted if its manifest has changed. Call this on followers too. */
void tier_collect_poll(struct hosted_partition *hosted);

/** Stop collecting for @hosted, and free its state. */
void tier_collect_forget(struct hosted_partition *hosted);

/** Find the highest stamp of any manifest of @hosted in the store. PYR_ERR_BUSY: call again when
 * the partition is woken. PYR_ERR_NOT_FOUND: there is none. */
MUST_CHECK enum pyr_err tier_newest_manifest(struct hosted_partition *hosted,
                                             struct tier_stamp *ret_stamp,
                                             struct pyr_error *reterr);

/** Register in the store once a topic is tiered. On the controller, also delete purged topics. */
void tier_controller_step(struct broker_shard *broker);

/** Build the metadata change, if one is due, that binds the cluster to its store or ends that. */
MUST_CHECK enum pyr_err tier_update_binding(struct broker_shard *broker,
                                            const struct controller_ctx *ctx,
                                            struct pyr_error *reterr);

/** If all objects of a purged topic are deleted, build the metadata change that records this. */
MUST_CHECK enum pyr_err tier_finish_purge(struct broker_shard *broker,
                                          const struct controller_ctx *ctx,
                                          struct pyr_error *reterr);

/** Free the shard's state. No request may be in flight. */
void tier_collect_close(struct broker_shard *broker);
