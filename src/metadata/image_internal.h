/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fields of the metadata image, shared by its source files.
 */
#pragma once

#include "kv/local_table.h"
#include "kv/skiplist.h"
#include "metadata/image.h"

struct metadata_image {
    struct io *io;
    struct node_id self;
    struct kv_local_table records; /* The latest record for each key, still encoded. */
    struct kv_map index;
    int64_t offset_end;
    int64_t time_ms;
    int64_t producer_ids_end; /* Every block of producer ids ends at or below this id. */
    bool has_failed;
    struct cluster_counts counts;
    struct cluster_load loads[EPOCH_NODES]; /* Indexed by node id. */
    struct cluster_change *changes;         /* A ring buffer of CLUSTER_CHANGES_MAX elements. */
    uint64_t changes_end;
    struct kv_map owners;         /* A struct owner_counts for each account that has topics. */
    struct kv_map changed_groups; /* See metadata_image_next_changed_group(). */
};

/** Decode a stored record. This cannot fail, because the record was validated when it was
 * applied. */
struct metadata_record metadata_image_decode_entry(const struct kv_entry *entry);
