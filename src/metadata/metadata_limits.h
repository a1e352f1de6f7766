/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of src/metadata, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"

/* Number of producer ids that the controller gives a node at a time, as in Kafka. */
#define PRODUCER_BLOCK_IDS 1000

/* Maximum total size of the configuration values that are set on one topic. Setting all of Kafka's
 * configurations to their defaults takes about half of this. */
#define TOPIC_OVERRIDES_BYTES_MAX 512

/* Measured memory: of a topic, a partition and a user or ACL in the metadata of every node, and of
 * a replica that is in use, with its statistics, its first segments and their last blocks. */
#define TOPIC_MEMORY_BYTES     ((uint64_t)1152)
#define PARTITION_MEMORY_BYTES ((uint64_t)512)
#define ACCESS_MEMORY_BYTES    ((uint64_t)512)
#define REPLICA_MEMORY_BYTES   ((uint64_t)(32 * KIB))

/* What an owner must keep free for the clients of each of its replicas: a few producers, and the
 * offsets of a few groups. */
#define REPLICA_CLIENTS_BYTES ((uint64_t)(4 * KIB))

/* Most recent controller request results that are kept to deduplicate retries. */
#define CLUSTER_REQUESTS_MAX 4096

/* How long a deleted topic's tombstone is kept after its grace period, so that a node that was down
 * learns to delete its replicas. Nodes with little memory keep fewer. */
#define CLUSTER_TOMBSTONE_MS   INT64_C(2592000000)
#define CLUSTER_TOMBSTONES_MAX 50000

/* The scatter width is the minimum number of other nodes that a node shares partitions with.
 * PLACEMENT_GROUPS_MAX limits the replica groups (sets of nodes that share a partition) that are
 * tracked. At the default width, 1,000 nodes form about 2,000 groups. */
#define PLACEMENT_SCATTER_WIDTH_DEFAULT 10
#define PLACEMENT_GROUPS_MAX            16384

/* Recent metadata changes that are kept individually. A reader that is further behind rescans
 * everything. */
#define CLUSTER_CHANGES_MAX 16384

/* Topics that the controller compares with the defaults at a time. */
#define INHERITANCE_TOPICS_PER_STEP 256
