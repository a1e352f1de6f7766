/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The settings of a topic in the cluster metadata. wire/topic_config.h lists them.
 *
 * A topic's "overrides" are the settings that were set explicitly. They are kept as text, so that a
 * client reads back what it wrote, even if Pyralog ignores or rounds the value. Every change is a
 * change of overrides. The other settings follow the cluster's defaults (metadata/inheritance.h).
 *
 * The topic's record holds a copy of those defaults, so that all nodes use the same values. The
 * most common settings are there as numbers (`rules` and `numbers`). Any other default that is not
 * the built-in one is stored among the overrides, and marked as inherited.
 *
 * Invariants:
 *   TCF-1  The numbers in a topic's record agree with its overrides.
 *   TCF-2  Setting min.insync.replicas never changes the write quorum.
 *   TCF-3  A topic that is created, or gets another replication factor, has at least the write
 *          quorum of quorum_rules_inherit(), unless the request names a lower one.
 *
 * Threads: pure functions.
 */
#pragma once

#include "metadata/records.h"

/* The configured defaults for topics. A zeroed struct selects the built-in ones. */
struct topic_defaults {
    struct quorum_rules rules; /* Without a voter_count, the sizes follow that of the cluster. */
    bool is_set[TOPIC_CONFIG_COUNT];
    int64_t numbers[TOPIC_CONFIG_COUNT];
};

/** Return the default replication factor and quorums of a cluster of @node_count nodes. */
struct quorum_rules topic_default_rules(const struct topic_defaults *defaults, uint32_t node_count);

/** Return a nameless topic that has the @defaults, in a cluster of @node_count nodes. This is the
 * only function that resolves defaults. */
struct cluster_topic topic_from_defaults(const struct topic_defaults *defaults,
                                         uint32_t node_count);

/** Give @topic @count replicas, and the quorums that follow from the @configured ones (TCF-3). If
 * the topic has set a higher write quorum, that stays, even if it is now too high to be valid. */
void topic_set_replication_factor(struct cluster_topic *topic,
                                  struct quorum_rules configured,
                                  int32_t count);

/** Record whether the replication factor of @topic, which a request has just chosen, is below the
 * @configured one. Fails if the topic's overrides are full. */
enum pyr_err topic_note_chosen_factor(struct cluster_topic *topic,
                                      struct quorum_rules configured,
                                      struct pyr_error *reterr);

/** Return the account that pays for @topic, its partitions and its table: that of its owner, or the
 * shared one if it has none or has been purged. */
uint64_t topic_account(const struct cluster_topic *topic);

/** Return the text that @key was set to on @topic, or NULL. The result points into @topic. */
const char *topic_config_override(const struct cluster_topic *topic, enum topic_config key);

/** Return the value of @key on @topic: its override, or else the default that the topic uses. */
struct topic_config_value topic_config_value(const struct cluster_topic *topic,
                                             enum topic_config key);

/** Return the number that is in effect for @key on @topic; see wire/topic_config.h. */
int64_t topic_config_number(const struct cluster_topic *topic, enum topic_config key);

/** Return whether @key, which has no override on @topic, differs from its built-in default. */
bool topic_config_has_configured_default(const struct cluster_topic *topic, enum topic_config key);

/** Return whether @topic has not set @key, and its value differs from that in @defaults. */
bool topic_config_is_outdated(const struct cluster_topic *topic,
                              const struct cluster_topic *defaults,
                              enum topic_config key);

/** Return min.insync.replicas of @topic, capped at its replication factor; 1 if it is unset. */
int32_t topic_config_quorum_min(const struct cluster_topic *topic);

/** Like topic_config_quorum_min, for a partition with @count replicas. */
int32_t topic_config_in_sync_min(const struct cluster_topic *topic, int32_t count);

/** Return max.message.bytes of @topic, capped at the size that any batch can have. */
uint32_t topic_batch_bytes_max(const struct cluster_topic *topic);

/** Return whether @topic is a copy that only `pyralog migrate` may write. */
bool topic_is_migrating(const struct cluster_topic *topic);

/** Return the state of @topic, or CLUSTER_TOPIC_PURGING if it is purged but may still have objects
 * in the object store. The metadata image counts and indexes topics by this state. */
enum cluster_topic_state topic_state(const struct cluster_topic *topic);

/* The value of pyralog.remote.source: the id in hex and three numbers, separated by colons. */
struct topic_source {
    struct topic_id id;
    int32_t generation; /* Of the claim under which the topic was attached (tier/host/owner.h). */
    int32_t epoch;      /* The lost cluster's highest leader epoch. */
    int32_t partition_count; /* Partitions that were added later start empty. */
};

/** Return where @topic was attached from, or all zeros. */
struct topic_source topic_source(const struct cluster_topic *topic);

/** Return the largest segment of a tiered topic that keeps @local_bytes on a disk of @disk_bytes.
 * For both, 0 means no limit. Space is freed a segment at a time, so segments must be small. */
uint64_t topic_tiered_segment_bytes(uint64_t local_bytes, uint64_t disk_bytes);

/** Return the compaction settings of @topic. */
struct pyr_compaction topic_config_compaction(const struct cluster_topic *topic);

/* An untrusted request to change the settings of a topic. */
struct topic_edit {
    const struct cluster_topic *defaults; /* A setting that is reset gets its value from here. */
    struct topic_config_changes configs;
    bool is_native; /* The request follows the rules of native clients where Kafka's differ. */
    bool is_creation;
    bool has_store; /* The cluster has an object store, so tiered storage can be turned on. */
};

/** Apply @edit to @topic and validate the result. Fails with PYR_ERR_INVALID, or with
 * PYR_ERR_UNSUPPORTED for a codec that is not built in; @topic is then partly changed. */
enum pyr_err topic_settings_change(struct cluster_topic *topic,
                                   const struct topic_edit *edit,
                                   struct pyr_error *reterr);
