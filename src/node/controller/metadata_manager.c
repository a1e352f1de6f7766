/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies the metadata log and tells the shards about the changes.
 *
 * A change is handled by reading the current in-memory metadata, not the log record that caused the
 * change. Handling is therefore idempotent, and a node that is far behind rescans everything once.
 */
#include "node/controller/metadata_manager.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/roll_bytes.h"
#include "io/memory.h"
#include "metadata/topics.h"
#include "metadata/view_publisher.h"
#include "node/peer/peer_memory.h"
#include "node/replica/lifecycle.h"
#include "node/replica/replica_manager.h"
#include "node/shard/feature_level.h"
#include "record/tier_mark.h"

enum {
    /* Maximum number of partitions that are checked for metadata changes in one event loop
     * iteration. */
    ACTS_MAX = 256,
    /* A shard that still holds this many outdated copies of the cluster metadata is woken, so that
     * it releases them. */
    VIEWS_HELD_MAX = 8,
    /* Maximum bytes of the metadata log applied per step: a few dozen records. */
    METADATA_READ_BYTES_MAX = 8 << 10
};

/* -- Reading -- */

/* Apply @batches to the in-memory metadata. After a failure, the applier tries again later. If
 * memory ran out, the metadata may hold a partial change, so the node exits and rebuilds the
 * metadata at the next startup. */
static void apply_metadata_batches(void *ctx, struct bytes batches)
{
    struct metadata_manager *manager = ctx;

    struct pyr_error error;
    if (metadata_image_apply_batches(manager->meta, batches, &error) != PYR_OK) { /* OFC-1 */
        applier_fail(&manager->applier, &error);
        if (error.code == PYR_ERR_NO_MEMORY) {
            manager->has_partial_change = true;
        }
    }
    /* Report a lack of memory now if the partitions assigned to this node exceed its budget.
     * Opening their replicas would fill the memory so fast that the kernel might kill the node
     * before an allocation fails. */
    const struct budget_totals totals = budget_read(manager->broker->io);
    if (totals.uses[MEMORY_PARTITIONS] >
        budget_state_ceiling(totals.bytes_max) + (BUDGET_BYTES_MIN / 2)) {
        health_on_no_memory(manager->broker);
    }
}

static int64_t metadata_applied_end(void *ctx)
{
    const struct metadata_manager *manager = ctx;

    return metadata_image_end(manager->meta);
}

/* Discard the in-memory metadata and resume applying the log at @offset. This may skip topic
 * deletions; shards find those by periodically asking whether their logs still exist
 * (SHARD_MSG_CHECK_STRAY). */
static void reset_image(void *ctx, int64_t offset)
{
    struct metadata_manager *manager = ctx;

    /* If the node has already applied metadata, this reset means that it lagged and missed records
     * that are now deleted. It must catch up with the cluster before it serves metadata again. If
     * not, the node is starting, and only needs to apply its local log. */
    bool was_behind = metadata_image_end(manager->meta) > 0;
    manager->known_end = was_behind ? INT64_MAX : replica_status(manager->log->replica).committed;
    metadata_image_reset(manager->meta, offset);
    manager->is_current = false;
    manager->walk = MANAGER_WALK_NONE;
}

/* -- Notifying shards -- */

/* Return whether the applied metadata records are durable on this node. A replica may be deleted
 * only after that, so that a crash cannot lose the record that ordered the deletion (OFC-3). */
static bool image_is_durable(const struct metadata_manager *manager)
{
    return replica_status(manager->log->replica).durable >= metadata_image_end(manager->meta);
}

/* Deliver @msg to the shard that owns the log named in it. Return false if that shard's mailbox is
 * full, or if @msg deletes a reassigned replica and the metadata that ordered the deletion is not
 * durable yet. */
static bool deliver_msg(struct metadata_manager *manager, struct shard_msg *msg)
{
    ASSERT(msg->kind != SHARD_MSG_LEADER_CHANGED);

    struct broker_shard *broker = manager->broker;
    if (msg->has_moved && !image_is_durable(manager)) {
        return false;
    }
    uint32_t index = dir_shard_of(msg->name, broker->node->dir->shards);
    if (index == broker->index) {
        replica_manager_enqueue(broker, msg);
        return true;
    }
    return broker->env.post_shard_msg(broker->env.ctx, index, msg);
}

/* Compaction never touches the active segment, which takes years to fill if the log is lightly
 * used. So a compacted log rolls after Kafka's default segment.ms. */
#define COMPACTED_SEGMENT_MS UINT64_C(604800000)

/* Return the age at which a segment rolls, or 0 for never. Retention deletes only whole, closed
 * segments, so the default is a quarter of the retention period, which bounds how long expired
 * records stay. An explicitly set age is capped at the retention period. */
static uint64_t segment_age_ms(const struct cluster_topic *topic, uint64_t retention_ms)
{
    uint64_t age_ms = (uint64_t)topic_config_number(topic, TOPIC_CONFIG_SEGMENT_MS);
    bool is_compacted = topic_config_number(topic, TOPIC_CONFIG_CLEANUP) >= TOPIC_CLEANUP_COMPACT;

    if (age_ms == 0 && retention_ms == 0 && is_compacted) {
        return COMPACTED_SEGMENT_MS;
    }
    if (age_ms == 0) {
        return (retention_ms + RETENTION_SEGMENTS - 1) / RETENTION_SEGMENTS;
    }
    return retention_ms > 0 ? MIN(retention_ms, age_ms) : age_ms;
}

/* Return the size at which a segment rolls. */
static uint64_t segment_roll_bytes(const struct cluster_topic *topic, uint64_t retention_bytes)
{
    uint64_t bytes = (uint64_t)topic_config_number(topic, TOPIC_CONFIG_SEGMENT_BYTES);
    bool is_set = topic_config_override(topic, TOPIC_CONFIG_SEGMENT_BYTES) != nullptr;

    return roll_bytes_in_effect(bytes, is_set, retention_bytes);
}

/* Return the membership configuration that the replica @self assumes until it reads one from its
 * log. A replica that was created with the partition assumes the initial voters. A replica that was
 * added later assumes that the other current replicas are the voters, because the initial voters
 * may all be gone. It needs voters that it can reach: at startup it asks them whether its own disk
 * has lost acknowledged data (replication/rollback_check.c). */
static struct quorum_config first_config(const struct cluster_topic *topic,
                                         const struct cluster_partition *partition,
                                         const struct replica_id *self)
{
    bool has_moved = partition->initial_count > 0;
    bool has_rules = topic->initial_rules.voter_count > 0;
    const struct replica_id *first = has_moved ? partition->initial : partition->replicas;
    struct quorum_config config = {.rules = has_rules ? topic->initial_rules : topic->rules};
    struct quorum_config others = {.learner_count = 0};
    bool is_first = false;

    int32_t count = has_moved ? partition->initial_count : partition->replica_count;
    if (count < config.rules.voter_count) {
        /* The partition started with fewer replicas than its topic's original replication factor,
         * because the cluster had shrunk. Choose quorum sizes for that number; see
         * metadata/partitions.h. */
        config.rules = quorum_rules_for(config.rules, count);
    }
    memcpy(config.voters, first, sizeof partition->replicas);
    for (int32_t index = 0; index < config.rules.voter_count; index++) {
        if (replica_id_equal(&first[index], self)) {
            is_first = true;
        }
    }
    int32_t held = partition->replica_count + partition->removed_count;
    for (int32_t index = 0; index < held && others.rules.voter_count < REPLICATION_FACTOR_MAX;
         index++) {
        int32_t left = index - partition->replica_count;
        /* Take the partition's current replicas on other nodes as the voters. (`left` is negative
         * for a current replica, and otherwise indexes the replicas that are being removed.) If
         * there are none, take one that is being removed, so that the new replica has a peer to
         * contact at startup. */
        bool is_needed = left < 0 || others.rules.voter_count == 0;
        const struct replica_id *one =
            left < 0 ? &partition->replicas[index] : &partition->removed[left];
        if (is_needed && !node_id_equal(one->node, self->node)) {
            others.voters[others.rules.voter_count++] = *one;
        }
    }
    others.rules.write_quorum = others.rules.read_quorum = others.rules.voter_count / 2 + 1;
    /* In a shrink, the local replica may still be the one that @self replaces. */
    bool may_be_first = is_first || partition->salvage.phase == SALVAGE_SHRINKING;
    return may_be_first || others.rules.voter_count == 0 ? config : others;
}

/* Adjust the settings in @msg for a topic that `pyralog migrate` copies from another cluster.
 * During the migration, the copy must have the same log start offset as its source. Retention is
 * therefore turned off, and only the migration deletes old records. */
static void apply_migration(const struct cluster_topic *topic, struct shard_msg *msg)
{
    if (topic_is_migrating(topic)) {
        msg->limits =
            (struct produce_limits){.in_sync_min = msg->limits.in_sync_min, .is_migrating = true};
        msg->options.retention_ms = msg->options.retention_bytes = 0;
    } else {
        msg->limits.has_migrated =
            topic_config_override(topic, TOPIC_CONFIG_MIGRATION_SOURCE) != nullptr;
    }
}

/* Return the limit on how much of the tiered @topic stays on the local disk, or 0 for no limit.
 * @key names the setting, which is a time or a size. If that setting is negative, return @total,
 * the topic's overall retention limit. */
static uint64_t local_limit(const struct cluster_topic *topic,
                            enum topic_config key,
                            uint64_t total)
{
    int64_t number = topic_config_number(topic, key);
    return number < 0 ? total : (uint64_t)MAX(number, 1);
}

/* If @topic is tiered, set the retention limits and the segment size for its local log in
 * @options. */
static void apply_tiering(const struct cluster_topic *topic,
                          uint64_t disk_bytes,
                          struct partition_options *options)
{
    options->is_tiered =
        tier_mode_of((uint32_t)topic_config_number(topic, TOPIC_CONFIG_TIER_PHASE)) == TIER_ON;
    if (!options->is_tiered) {
        return;
    }
    uint64_t ms = local_limit(topic, TOPIC_CONFIG_LOCAL_RETENTION_MS, options->retention_ms);
    uint64_t bytes =
        local_limit(topic, TOPIC_CONFIG_LOCAL_RETENTION_BYTES, options->retention_bytes);
    uint64_t cap = topic_tiered_segment_bytes(bytes, disk_bytes);
    options->local_retention_ms = ms;
    options->local_retention_bytes = bytes;
    options->segment_bytes = MIN(cap, options->segment_bytes);
    /* Segments roll by age, in proportion to the retention time. Count that time as at least a
     * second, or a tiny setting would start a new segment for every batch. */
    options->segment_age_ms = segment_age_ms(topic, ms > 0 ? MAX(ms, 1000) : 0);
}

static void apply_sync_policy(const struct cluster_topic *topic,
                              const struct broker_node *node,
                              struct partition_options *options)
{
    /* Consumers see a record only after fsync. Under the sync policy `os` (never fsync) they would
     * see nothing, so use `batch` (fsync periodically) instead. */
    bool syncs_first = topic_config_number(topic, TOPIC_CONFIG_SYNC) == PARTITION_POLICY_ALWAYS;
    options->policy = syncs_first ? PARTITION_POLICY_ALWAYS : PARTITION_POLICY_BATCH;
    options->interval_ns =
        (uint64_t)topic_config_number(topic, TOPIC_CONFIG_SYNC_INTERVAL_MS) * 1000000;

    /* Limit the time between fsyncs to half an election timeout, if anything has to wait for them.
     * That is always so in a cluster: a leadership transfer waits for the fsync, and a leader that
     * has waited a whole election timeout concludes that its disk is slow. On a single node, only
     * requests to key-value tables and coordinators wait. */
    uint64_t short_ns = node->timeout_ns / 2;
    bool is_alone = node->dir->is_only_node && !node->can_grow;
    bool is_awaited = options->is_internal || topic_config_number(topic, TOPIC_CONFIG_TABLE) != 0;
    if (!is_alone || is_awaited) {
        options->interval_ns = MIN(options->interval_ns, short_ns);
    }
    options->has_long_interval = !syncs_first && options->interval_ns > short_ns;
}

/* Fill @msg with the log options and the target replica set. */
static void fill_start_msg(const struct metadata_manager *manager,
                           const struct cluster_topic *topic,
                           const struct cluster_partition *partition,
                           const struct replica_id *self,
                           struct shard_msg *msg)
{
    int64_t cleanup = topic_config_number(topic, TOPIC_CONFIG_CLEANUP);
    bool is_table = topic_config_number(topic, TOPIC_CONFIG_TABLE) != 0;
    msg->options = (struct partition_options){
        .compression = (enum batch_codec)topic_config_number(topic, TOPIC_CONFIG_COMPRESSION),
        .use_mmap = manager->broker->node->use_mmap,
        .is_cached = true,
        .is_replicated = true,
        .is_compacted = cleanup >= TOPIC_CLEANUP_COMPACT || strcmp(topic->name, OFFSETS_TOPIC) == 0,
        .is_internal = cluster_topic_is_internal(bytes_of_text(topic->name)),
        .compaction = topic_config_compaction(topic),
        .id = partition->log,
        .account = topic_account(topic),
        .retention_ms = (uint64_t)topic_config_number(topic, TOPIC_CONFIG_RETENTION_MS),
        .retention_bytes = (uint64_t)topic_config_number(topic, TOPIC_CONFIG_RETENTION_BYTES)};
    msg->limits = (struct produce_limits){
        .batch_bytes_max = topic_batch_bytes_max(topic),
        .decompressed_bytes_max =
            (uint32_t)topic_config_number(topic, TOPIC_CONFIG_DECOMPRESSED_BYTES),
        .in_sync_min = topic_config_in_sync_min(topic, partition->replica_count),
        .sets_append_time = topic_config_number(topic, TOPIC_CONFIG_TIMESTAMP_TYPE) != 0,
        .is_compact_only = cleanup == TOPIC_CLEANUP_COMPACT,
        .before_ms_max = topic_config_number(topic, TOPIC_CONFIG_TIMESTAMP_BEFORE_MS),
        .after_ms_max = topic_config_number(topic, TOPIC_CONFIG_TIMESTAMP_AFTER_MS),
        .table = {
            partition->number, is_table ? topic->partition_count : 0,
            (enum table_partitioner)topic_config_number(topic, TOPIC_CONFIG_TABLE_PARTITIONER)}};
    msg->options.segment_bytes = segment_roll_bytes(topic, msg->options.retention_bytes);
    msg->options.segment_age_ms = segment_age_ms(topic, msg->options.retention_ms);
    apply_sync_policy(topic, manager->broker->node, &msg->options);
    apply_tiering(topic, manager->broker->node->disk->total_bytes, &msg->options);
    apply_migration(topic, msg);
    msg->round_floor = topic->round_floor;
    msg->config = first_config(topic, partition, self);
    msg->wanted =
        (struct quorum_config){.rules = quorum_rules_for(topic->rules, partition->replica_count)};
    memcpy(msg->wanted.voters, partition->replicas, sizeof partition->replicas);
    bool has_changed = partition->initial_count > 0 || topic->initial_rules.voter_count > 0;
    msg->has_target = has_changed && manager->is_current;
    msg->move = cluster_partition_is_reassigning(partition) ? partition->reassignments : 0;
    msg->salvage = (struct salvage_target){.state = partition->salvage,
                                           .moves = partition->reassignments,
                                           .removed_count = partition->removed_count};
    memcpy(msg->salvage.removed, partition->removed, sizeof partition->removed);
    msg->copy_rates = move_copy_rates(&manager->moves, manager->meta, topic, partition);
    msg->is_current = manager->is_current; /* OFC-3 */
}

/* Make sure that manager->spare_msg exists. Return false if out of memory. */
static bool reserve_msg(struct metadata_manager *manager)
{
    struct broker_shard *broker = manager->broker;

    if (manager->spare_msg) {
        return true;
    }
    manager->spare_msg =
        io_alloc(broker->io, sizeof(struct start_replica_msg), alignof(struct start_replica_msg));
    if (!manager->spare_msg) {
        broker_log_failure(broker, "replica_failed",
                           "out of memory for starting or stopping replicas; will retry");
        return false;
    }
    return true;
}

/* Turn manager->spare_msg into the message that starts or stops the local replica of @partition,
 * and return it. Return NULL if none is needed. */
static struct shard_msg *make_partition_msg(struct metadata_manager *manager,
                                            const struct cluster_topic *topic,
                                            const struct cluster_partition *partition)
{
    const struct replica_id *self = &manager->broker->node->self;
    bool is_over = false;
    const struct replica_id *holder = cluster_partition_replica_on(partition, self->node, &is_over);
    bool is_alive = topic->state == CLUSTER_TOPIC_ACTIVE;
    bool is_here = holder && storage_id_same_disk(&holder->storage, &self->storage);

    if (!holder) {
        return nullptr; /* The partition is not assigned to this node. */
    }
    if (!is_here && (is_alive || is_over)) { /* NOD-4 */
        /* The replica was assigned to this node's previous disk, which has since been replaced. */
        return nullptr;
    }
    bool is_start = is_alive && !is_over;
    struct shard_msg *msg = manager->spare_msg;
    manager->spare_msg = nullptr;
    msg->kind = is_start ? SHARD_MSG_START_REPLICA : SHARD_MSG_STOP_REPLICA;
    msg->log = partition->log;
    (void)snprintf(msg->name, sizeof msg->name, "%s-%" PRId32, topic->name, partition->number);
    if (is_start) {
        struct start_replica_msg *start = (struct start_replica_msg *)msg;
        start->topic = *topic;
        start->number = partition->number;
        fill_start_msg(manager, topic, partition, holder, msg);
    }
    /* The assignment epoch increases each time the partition is reassigned. If the partition has
     * moved off this node, @msg stops the local replica only if that replica's assignment epoch is
     * at most the value set here. */
    if (is_over) {
        msg->options.assignment_epoch = partition->reassignments;
    } else if (is_here) {
        msg->options.assignment_epoch =
            storage_id_assignment_epoch(&holder->storage, &self->storage);
    } else {
        msg->options.assignment_epoch = 0;
    }
    msg->has_moved = is_over;
    msg->is_gone = is_over;
    return msg;
}

/* Tell the owning shard to start or stop its replica of @partition. Return false if the message
 * could not be delivered yet and was saved for a retry. */
static bool notify_partition(struct metadata_manager *manager,
                             const struct cluster_partition *partition)
{
    struct cluster_topic topic;
    ASSERT(!manager->undelivered);

    if (!metadata_image_topic(manager->meta, &partition->topic, &topic)) {
        return true;
    }
    struct shard_msg *msg = make_partition_msg(manager, &topic, partition);
    if (msg && !deliver_msg(manager, msg)) {
        manager->undelivered = msg;
        return false;
    }
    return true;
}

static bool walk_next(struct metadata_manager *manager)
{
    if (manager->walk == MANAGER_WALK_TOPIC) {
        return metadata_image_next_partition(manager->meta, &manager->walked);
    }
    return manager->walk != MANAGER_WALK_NONE &&
           metadata_image_next_hosted(manager->meta, manager->broker->node->self.node,
                                      &manager->walked);
}

bool manager_is_caught_up(const struct metadata_manager *manager)
{
    return replica_is_caught_up(manager->log->replica) &&
           metadata_image_end(manager->meta) >= replica_status(manager->log->replica).committed;
}

static void start_walk(struct metadata_manager *manager, enum manager_walk walk)
{
    manager->walk = walk;
    manager->walked = (struct cluster_partition){0};
}

/* Start notifying the shards of the next metadata change. Return false if there is none. */
static bool start_next_change(struct metadata_manager *manager)
{
    ASSERT(manager->seen <= metadata_image_changes_end(manager->meta));

    uint64_t end = metadata_image_changes_end(manager->meta);
    if (manager->seen == end) {
        bool becomes_current = !manager->is_current && manager_is_caught_up(manager);
        /* The metadata is now up to date. Go through all partitions again, because no log could be
         * created and no reassignment started while it was not. */
        if (becomes_current) {
            manager->is_current = true;
            manager->known_end = 0;
            start_walk(manager, MANAGER_WALK_HELD);
        } else if (move_counts_refresh(&manager->moves, manager->meta)) {
            start_walk(manager, MANAGER_WALK_MOVING);
        }
        return manager->walk != MANAGER_WALK_NONE;
    }
    if (manager->seen < metadata_image_changes_first(manager->meta)) {
        start_walk(manager, MANAGER_WALK_HELD);
        manager->moves.is_current = false;
        manager->seen = end;
        return true;
    }
    struct cluster_change change = metadata_image_change(manager->meta, manager->seen);
    manager->seen++;
    move_counts_note(&manager->moves, manager->meta, &change);
    if (change.kind == METADATA_RECORD_TOPIC) {
        manager->walk = MANAGER_WALK_TOPIC;
        manager->walked = (struct cluster_partition){.topic = change.topic, .number = -1};
    }
    /* The replicas of a new partition are started when its topic's record is handled. So a
     * partition's own record needs handling only if the partition was reassigned. */
    struct cluster_partition partition;
    bool has_moved =
        change.kind == METADATA_RECORD_PARTITION &&
        metadata_image_partition(manager->meta, &change.topic, change.partition, &partition) &&
        partition.initial_count > 0;
    return !has_moved || notify_partition(manager, &partition);
}

/* Notify a shard of the next changed partition. Return whether more work may be ready. */
static bool process_next_change(struct metadata_manager *manager)
{
    ASSERT(!manager->undelivered);

    if (walk_next(manager)) {
        bool is_skipped = manager->walk == MANAGER_WALK_MOVING &&
                          !cluster_partition_is_reassigning(&manager->walked);
        return is_skipped || notify_partition(manager, &manager->walked);
    }
    manager->walk = MANAGER_WALK_NONE;
    return start_next_change(manager);
}

/* Send pending metadata changes to the shards, a limited number per call. Return whether more
 * remain (OFC-2). */
static bool process_changes(struct metadata_manager *manager)
{
    if (manager->undelivered && !deliver_msg(manager, manager->undelivered)) {
        return true;
    }
    manager->undelivered = nullptr;
    for (int acts = 0; acts < ACTS_MAX; acts++) {
        if (!reserve_msg(manager)) {
            return true;
        }
        if (!process_next_change(manager)) {
            return manager->undelivered != nullptr;
        }
    }
    return true;
}

/* -- Metadata log -- */

struct quorum_config manager_config(const struct replica_id *members,
                                    uint32_t count,
                                    uint32_t staying)
{
    struct quorum_config config = {0};
    ASSERT(staying > 0);

    for (uint32_t index = 0; index < count; index++) {
        if (index < staying && config.rules.voter_count < METADATA_VOTERS_MAX) {
            config.voters[config.rules.voter_count++] = members[index];
        } else if (config.learner_count < QUORUM_LEARNERS_MAX) {
            config.learners[config.learner_count++] = members[index];
        }
    }
    config.rules.write_quorum = (config.rules.voter_count / 2) + 1;
    config.rules.read_quorum = config.rules.write_quorum;
    return config;
}

static void log_open(struct metadata_manager *manager)
{
    ASSERT(manager->broker->node->identity->state == IDENTITY_FORMED);

    struct broker_shard *broker = manager->broker;
    const struct identity *identity = broker->node->identity;
    uint64_t segment_bytes = broker->node->metadata_segment_bytes;
    const struct partition_options options = {
        .policy = PARTITION_POLICY_ALWAYS,
        .is_cached = true,
        .is_replicated = true,
        .is_compacted = true,
        .id = cluster_metadata_log_id(&identity->cluster),
        .segment_age_ms = COMPACTED_SEGMENT_MS,
        .segment_bytes = segment_bytes > 0 ? segment_bytes : METADATA_SEGMENT_BYTES};
    const struct quorum_config config = manager_config(
        identity->initial_voters, identity->initial_voter_count, identity->initial_voter_count);
    struct pyr_error error;
    enum pyr_err err =
        hosted_open(broker, METADATA_LOG_NAME, &options, &config, &manager->log, &error);
    manager->applier = (struct applier){.hosted = manager->log,
                                        .error_event = "metadata_unreadable",
                                        .bytes_max = METADATA_READ_BYTES_MAX,
                                        .ctx = manager,
                                        .end = metadata_applied_end,
                                        .apply = apply_metadata_batches,
                                        .reset = reset_image};
    if (err != PYR_OK && err != PYR_ERR_BUSY) {
        broker_log_error(broker, "metadata_unreadable", "%s", error.message);
        health_on_failure(broker, "metadata_unreadable", CAUSE_UNKNOWN, error.message);
        manager->open_ns = broker->now_ns + APPLIER_RETRY_NS;
    }
}

/* -- Entry points -- */

/* Return whether log @id was reassigned away from this node. If so, set *@ret_assignment_epoch to
 * the partition's assignment epoch, which counts its reassignments. A local replica that was
 * created in that epoch or an earlier one is obsolete. */
static bool has_left(const struct metadata_manager *manager,
                     const struct log_id *id,
                     uint32_t *ret_assignment_epoch)
{
    struct cluster_partition partition;
    bool is_over = false;

    if (!manager->log || !manager->is_current || !image_is_durable(manager)) {
        return false;
    }
    if (!metadata_image_partition_by_log(manager->meta, id, &partition) ||
        partition.reassignments == 0) {
        return false;
    }
    const struct replica_id *holder =
        cluster_partition_replica_on(&partition, manager->broker->node->self.node, &is_over);
    *ret_assignment_epoch = partition.reassignments;
    return !holder || is_over;
}

void manager_on_stray_check(struct metadata_manager *manager, struct shard_msg *msg)
{
    struct broker_shard *broker = manager->broker;
    struct cluster_topic topic;
    int32_t number = 0;
    const struct topic_id id = cluster_log_topic(&msg->log, &number);
    /* Treat the log as gone only if the metadata marks its topic as permanently deleted. It is not
     * enough that this node's metadata lacks the topic, because the topic may have just been
     * created. */
    bool is_purged =
        metadata_image_topic(manager->meta, &id, &topic) && topic.state == CLUSTER_TOPIC_PURGED;
    uint32_t from = msg->from;
    msg->has_moved = !is_purged && has_left(manager, &msg->log, &msg->options.assignment_epoch);
    bool is_gone = is_purged || msg->has_moved;
    msg->kind = SHARD_MSG_STOP_REPLICA;
    msg->is_gone = true;
    if (is_gone && from == broker->index) {
        replica_manager_enqueue(broker, msg);
    } else if (!is_gone || !broker->env.post_shard_msg(broker->env.ctx, from, msg)) {
        /* The message is safe to drop, because the shard periodically asks again whether its log is
         * still needed. */
        shard_msg_free(broker, msg);
    }
}

struct node_id manager_controller(const struct metadata_manager *manager)
{
    if (!manager->log) {
        return (struct node_id){0};
    }
    const struct replica_status status = replica_status(manager->log->replica);
    bool is_behind =
        status.role == CONSENSUS_LEADER &&
        (status.epoch_start < 0 || metadata_image_end(manager->meta) <= status.epoch_start);
    return (struct node_id){is_behind ? 0 : hosted_leader(manager->log).value};
}

void manager_fail_requests(struct metadata_manager *manager)
{
    struct broker_shard *broker = manager->broker;
    struct op *decided = manager->pending_request;
    ASSERT(!decided || manager->has_pending_change);

    manager->pending_request = nullptr;
    manager->has_pending_change = false;
    if (decided) {
        op_fail_as(broker, decided, STATUS_TIMEOUT,
                   "the node is stopping; the change may still be applied");
    }
    forwarder_fail_all(broker);
    queue_fail_all(broker, &manager->producer_ids.requests, STATUS_BUSY, "the node is stopping",
                   (struct node_id){0});
    queue_fail_all(broker, &manager->admin_requests, STATUS_NOT_LEADER, "the node is stopping",
                   (struct node_id){0});
}

void manager_forget_log(struct broker_shard *broker)
{
    struct metadata_manager *manager = broker->manager;
    ASSERT(manager->log && !manager->applier.is_reading);

    manager_fail_requests(manager);
    manager->log = nullptr;
}

struct controller_state manager_controller_state(struct broker_shard *broker)
{
    const struct metadata_manager *manager = broker->manager;
    if (!manager) {
        return (struct controller_state){0};
    }
    struct controller_state state = {.applied_end = metadata_image_end(manager->meta)};
    if (manager->log) {
        state.is_caught_up = manager_is_caught_up(manager);
        state.has_lease = replica_lease_holds(manager->log->replica) &&
                          node_id_equal(manager_controller(manager), broker->node->self.node) &&
                          service_metadata(broker)->applied_end == state.applied_end;
    }
    return state;
}

/* Return why this node has no complete metadata. */
static struct pyr_error explain_missing_metadata(struct broker_shard *broker)
{
    const struct hosted_partition *log = broker->manager->log;
    const char *failure = health_last_error(broker, "metadata_unreadable");
    struct pyr_error error;

    if (log && replica_health(log->replica, &error) != PYR_OK) {
        err_wrap(&error, "the node has no usable metadata");
    } else if (failure) {
        err_fill(&error, PYR_ERR_BUSY, "the node cannot load the metadata: %s", failure);
    } else {
        err_fill(&error, PYR_ERR_BUSY,
                 "the node has not loaded the cluster metadata yet; check that a majority of "
                 "the nodes is up");
    }
    return error;
}

static void read_view_status(struct broker_shard *broker, struct view_status *ret_status)
{
    const struct metadata_manager *manager = broker->manager;
    const struct broker_node *node = broker->node;
    struct pyr_error error;
    const char *reason = nullptr;

    if (bootstrap_is_pending(&manager->bootstrap)) {
        error = bootstrap_pending_error(broker);
        reason = error.message;
    } else if (node->identity->is_metadata_stale || /* NOD-6 */
               metadata_image_end(manager->meta) < manager->known_end ||
               metadata_image_counts(manager->meta).nodes == 0) {
        error = explain_missing_metadata(broker);
        reason = error.message;
    }
    memset(ret_status, 0, sizeof *ret_status);
    if (reason) {
        string_copy(bytes_of_text(reason), ret_status->not_ready, sizeof ret_status->not_ready);
    }
    if (node->identity->state == IDENTITY_FORMED) {
        ret_status->cluster = node->identity->cluster;
    }
    ret_status->received_end = manager->log ? replica_status(manager->log->replica).end : 0;
    ret_status->applied_end = metadata_image_end(manager->meta);
    ret_status->controller = manager_controller(manager);
    bool has_controller = !reason && ret_status->controller.value != 0;
    ret_status->is_current =
        has_controller && (service_metadata(broker)->is_current || manager_is_caught_up(manager));
    memcpy(ret_status->alive, leaders_live_peers(broker), sizeof ret_status->alive);
    ret_status->alive[node->self.node.value / 8] |= (uint8_t)(1U << node->self.node.value % 8);
    memcpy(ret_status->listed, leaders_listed_peers(broker), sizeof ret_status->listed);
    ret_status->listed[node->self.node.value / 8] |= (uint8_t)(1U << node->self.node.value % 8);
}

static struct leader_report find_leader(void *ctx, const struct log_id *log)
{
    return leaders_find(ctx, log);
}

/* Wake the shards that hold many old copies of the cluster metadata, so that they release them. An
 * idle shard keeps every copy that was published since it last ran, which takes much memory after a
 * burst of changes. */
static void wake_holders_of_views(struct broker_shard *broker)
{
    for (uint32_t shard = 1; shard < broker->node->dir->shards; shard++) {
        uint64_t held = view_count_held(broker->node->views, shard);
        if (held == 0 || held % VIEWS_HELD_MAX != 0) {
            continue;
        }
        struct shard_msg *msg = io_alloc(broker->io, sizeof *msg, alignof(struct shard_msg));
        if (!msg) {
            return;
        }
        msg->kind = SHARD_MSG_RELEASE_VIEW;
        if (!broker->env.post_shard_msg(broker->env.ctx, shard, msg)) {
            /* The shard's mailbox is full, so the messages in it will wake the shard anyway. */
            shard_msg_free(broker, msg);
        }
    }
}

/* Publish a new read-only copy of the cluster metadata to all shards, if anything has changed.
 * @is_complete says whether enough of the metadata log has been applied to give a consistent state.
 * If not, the copy leaves out the changes from that log. Return false if memory ran out. */
static bool publish_view(struct metadata_manager *manager, bool is_complete)
{
    struct broker_shard *broker = manager->broker;
    const struct view_source source = {broker->io, manager->meta, find_leader, broker,
                                       broker->node->self.node};
    const struct metadata_view *before = service_metadata(broker);
    struct view_status status;

    read_view_status(broker, &status);
    if (!view_publish(broker->node->views, &source, &status, is_complete)) {
        return false;
    }
    if (service_metadata(broker) != before) {
        wake_holders_of_views(broker);
    }
    if (is_complete) {
        metadata_image_forget_changed_groups(manager->meta);
    }
    return true;
}

bool manager_step(struct metadata_manager *manager)
{
    if (manager->broker->is_stopping && !manager->log) {
        /* The node is shutting down, so do not reopen the metadata log. */
        return !publish_view(manager, false);
    }
    if (!manager->log) {
        const struct pyr_error error = bootstrap_pending_error(manager->broker);
        queue_fail_all(manager->broker, &manager->admin_requests, STATUS_BUSY, error.message,
                       (struct node_id){0});
        if (bootstrap_step(&manager->bootstrap) && manager->open_ns <= manager->broker->now_ns) {
            log_open(manager);
        }
        (void)publish_view(manager, false);
        (void)forwarder_step(manager->broker, 0);
        return true;
    }
    applier_step(&manager->applier);
    if (manager->has_partial_change) {
        return false;
    }
    node_list_step(manager);
    peer_memory_apply(manager->broker, manager->node_list.nodes);
    feature_level_step(manager);
    bootstrap_update_identity(&manager->bootstrap);
    /* Compaction removes intermediate records, so the in-memory metadata is inconsistent until the
     * whole compacted part of the log has been applied. */
    int64_t cleaned_end = replica_compacted_end(manager->log->replica);
    bool is_partial = metadata_image_end(manager->meta) < cleaned_end;
    if (is_partial) {
        manager->known_end = MAX(manager->known_end, cleaned_end);
        manager->is_current = false;
    }
    bool has_more = !is_partial && process_changes(manager);
    int64_t end = metadata_image_end(manager->meta);
    if (!publish_view(manager, end >= manager->known_end)) {
        return true; /* VIW-2 */
    }
    listeners_step(manager);
    if (forwarder_step(manager->broker, end >= manager->known_end ? end : 0)) {
        has_more = true;
    }
    controller_step(manager);
    return has_more || manager->has_pending_change || manager->admin_requests.first;
}

enum pyr_err manager_open(struct broker_shard *broker, struct pyr_error *reterr)
{
    struct io *io = broker->io;
    ASSERT(broker->index == 0);

    struct metadata_manager *manager =
        io_alloc(io, sizeof *manager, alignof(struct metadata_manager));
    if (!manager) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory creating the metadata manager");
    }
    broker->manager = manager;
    manager->broker = broker;
    manager->bootstrap.broker = broker;
    manager->memory = io_alloc_scratch(io, CLUSTER_DECISION_BYTES_MAX);
    if (!manager->memory) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory creating the metadata manager");
    }
    TRY(metadata_image_create(io, broker->node->self.node, prng_next(&broker->prng), &manager->meta,
                              reterr));
    TRY(node_list_open(manager, reterr));
    manager->bootstrap.awaits_peers =
        broker->node->can_grow && broker->node->identity->node_count == 1;
    return PYR_OK;
}

void manager_close(struct metadata_manager *manager)
{
    if (!manager) {
        return;
    }
    struct io *io = manager->broker->io;
    ASSERT(!manager->applier.is_reading);

    io_free(io, manager->undelivered);
    io_free(io, manager->spare_msg);
    metadata_image_destroy(manager->meta);
    io_free(io, manager->memory);
    io_free(io, manager);
}
