/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state that the node keeps for tiered storage. Each part of a shard's state is declared in the
 * header of the file that owns it.
 */
#pragma once

#include "io/budget.h"
#include "node/internal.h"
#include "tier/host/binding.h"
#include "tier/host/owner.h"
#include "tier/host/round.h"

extern const struct feature tier_feature;

/* The settings of a topic. */
struct tier_settings {
    uint32_t phase;             /* See struct tier_mark. */
    bool is_paused;             /* remote.log.copy.disable */
    uint32_t source_generation; /* 0 unless the topic was attached from another cluster's store. */
};

/* A partition has this state if its topic was ever tiered, or if a lookup has had to wait. */
struct tier_partition {
    struct tier_settings settings;
    struct list lookups;        /* Offset lookups that wait for the store, or for the mark. */
    struct tier_leader *leader; /* NULL until the replica leads; see tier.h. */
};

struct tier_shard {
    struct tier_cache *cache; /* NULL until it is first needed. */
    struct tier_uploads uploads;
    struct tier_owner owner;
    struct tier_binding binding; /* Used on shard 0. */
    struct task *purge;          /* On the controller, while it deletes the objects of a topic. */
    int32_t purge_epoch;         /* The controller's epoch in which the last purge started. */
    int64_t unpurged_end;        /* The metadata had no topic to purge when it ended here. */
    struct task_gate collecting; /* Admits one garbage collection at a time. */
    struct task *disk_watch;     /* Runs while the shard leads a tiered partition. */
    uint64_t read_log_ns[32];    /* When a failed remote read may be logged again, by its hash. */
};

/** Return the state of @hosted, or NULL if it has none. */
static inline struct tier_partition *tier_partition_of(const struct hosted_partition *hosted)
{
    return feature_state(hosted, &tier_feature);
}

/** Return the state of @broker. */
static inline struct tier_shard *tier_shard_of(const struct broker_shard *broker)
{
    return feature_shard_state(broker, &tier_feature);
}

/** Return the most memory that @broker uses for uploads, and again for its cache. The budget may
 * allow less. */
static inline uint64_t tier_memory_bytes(const struct broker_shard *broker)
{
    const struct broker_node *node = broker->node;
    const uint64_t useful_bytes = 256 * MIB; /* The cache searches its items linearly. */

    return node->remote.shard_memory_bytes > 0
               ? node->remote.shard_memory_bytes / 2
               : MIN(budget_fraction(broker->io, FRACTION_REMOTE_READS) / node->dir->shards,
                     useful_bytes);
}

/** Return the size of the objects that @broker uploads. One is filled while another is sent. */
static inline uint64_t tier_object_bytes(const struct broker_shard *broker)
{
    const struct broker_node *node = broker->node;

    return MIN(node->remote.object_bytes,
               budget_fraction(broker->io, FRACTION_UPLOAD) / node->dir->shards);
}

/** Return the settings of the topic of @hosted, which are zero if it was never tiered. */
static inline struct tier_settings tier_settings_of(const struct hosted_partition *hosted)
{
    const struct tier_partition *tier = tier_partition_of(hosted);

    return tier ? tier->settings : (struct tier_settings){0};
}
