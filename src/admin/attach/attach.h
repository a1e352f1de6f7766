/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recreates a lost cluster's tiered topics from the object store.
 *
 * The engine first makes this cluster the store's owner (tier/host/owner.h), and only then chooses
 * each partition's newest manifest, the object that lists its uploaded data (TIR-5, TIR-6). It
 * copies that manifest to a key that sorts after all manifests of the former owner, and creates the
 * topic. The partition leaders continue from that copy (tier/host/attach.h). In the copy,
 * transactions that were only partly uploaded count as aborted (scan.h). Every step can safely be
 * repeated.
 *
 * The store has no schemas, and the ids in its records are unknown without downloading them. So
 * each cluster that takes over a store gives out schema ids from a range above those of the former
 * owners, and accepts schemas with lower ids only from those owners' backups.
 *
 * The reporter receives struct attach_result.
 */
#pragma once

#include "admin/engine.h"
#include "admin/snapshot.h"
#include "client/api.h"
#include "objstore/objstore.h"

struct attach_options {
    struct object_store_options store;
    struct name_list topics; /* The names or ids of the topics to attach; empty for all topics. */
    const char *new_name;    /* A new name for the topic, if `topics` has only one; or NULL. */
    bool verifies;           /* First check that no object is missing or truncated. */
    bool is_confirmed;       /* If false, only report what would be attached. */
    /* Attach even if the cluster's own schemas may have the ids that the records have. */
    bool may_reuse_schema_ids;
};

struct attach_result {
    enum { ATTACH_RESULT_SKIPPED, ATTACH_RESULT_PARTITION } kind;

    const char *topic; /* The topic's name; empty if it is skipped because no manifest is intact. */

    union {
        struct attach_skipped {
            const char *id;
            const char *reason;
        } skipped;

        struct attach_partition {
            int32_t number;
            int64_t start; /* The first offset that the object store has. */
            int64_t end;
            /* The highest timestamp in the last upload, or -1 if there is none. */
            int64_t timestamp_ms;
            /* The number of committed transactions that are hidden because they were only partly
             * uploaded. */
            uint64_t hidden_count;
            /* The first offset of the earliest transaction that is hidden because it was only
             * partly uploaded. */
            int64_t hidden_first;
            /* Why some transactions may be recovered only in part, or NULL. */
            const char *doubt;
        } partition;
    } as;
};

struct attach_outcome {
    /* At least one of the topics to attach contains transactional records. */
    bool has_transactions;
    /* A transaction could not be checked for completeness, because it also wrote to a partition
     * whose commit markers cannot be read. */
    bool has_broken_ring;
    /* With `may_reuse_schema_ids`: why the schema registry could not reserve the ids that earlier
     * owners of the object store may have assigned, or PYR_OK. */
    struct pyr_error schema_error;
};

/** Recreate the selected tiered topics from the object store in the cluster that @api is connected
 * to. @view is a snapshot of that cluster's state. Blocks. */
enum pyr_err attach_store(struct pyr_client *api,
                          const struct view *view,
                          const struct attach_options *options,
                          struct reporter reporter,
                          struct attach_outcome *ret_outcome,
                          struct pyr_error *reterr);
