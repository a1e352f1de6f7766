/* SPDX-License-Identifier: Apache-2.0 */
/*
 * metadata/image_internal - the fields of the metadata's fold, for the files that make it up.
 */
#ifndef METADATA_IMAGE_INTERNAL_H
#define METADATA_IMAGE_INTERNAL_H

#include "kv/local_table.h"
#include "kv/skiplist.h"
#include "metadata/image.h"

struct cluster_meta {
    struct io *io;
    struct kv_rows facts; /* As they were written. */
    struct kv_map index;
    int64_t offset_end;
    int64_t time_ms;
    bool has_failed;
    struct cluster_counts counts;
    struct cluster_load loads[EPOCH_NODES]; /* By node. */
    struct cluster_change *changes;         /* A ring of CLUSTER_CHANGES_MAX. */
    uint64_t changes_end;
};

/** Decode an entry of @meta's facts: it was read once before. */
struct cluster_fact fold_fact(const struct kv_entry *entry);

#endif /* METADATA_IMAGE_INTERNAL_H */
