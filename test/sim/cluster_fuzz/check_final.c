/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The final checks of the cluster fuzzer, run after faults and clients have stopped.
 *
 *   - Convergence: all nodes are up and have the same metadata. Exactly the assigned nodes host
 *     each partition, and each has one leader (eventually the preferred one). No shard has pending
 *     work. Every node knows the leader and the in-sync replicas of every partition.
 *   - Metadata: see model_metadata.c.
 *   - Records: every replica passes the checks of check_records.c, and the replicas of an
 *     uncompacted log are identical.
 *   - The table: see check_table.c.
 *   - Transactions: none is open on any replica. See also check_txn.c.
 */
#include <stdlib.h>
#include <string.h>

#include "base/checksum.h"
#include "base/strbuf.h"
#include "node/controller/metadata_manager.h"
#include "partition/replica/internal.h"
#include "partition/replica/transactions.h"
#include "sim/cluster_fuzz/fuzz_internal.h"
#include "tier/host/tier.h"

enum { READ_BYTES = 1024 * 1024, LOG_BYTES_MAX = 64 * 1024 * 1024 };

/* Time allowed for repairs. A failed repair is retried after ten seconds. */
#define REPAIR_NS (30 * NS_PER_S)

/* -- Convergence -- */

/* Return a description of the pending work of @broker, or NULL. */
static const char *shard_pending(const struct broker_shard *broker)
{
    const struct metadata_manager *manager = broker->manager;
    if (broker->replicas.first) {
        return "a shard has pending replica operations";
    }
    if (broker->service.running_count > 0) {
        return "a shard has pending requests";
    }
    if (broker->reassignments.count > 0) {
        return "a log has not reached its target replicas";
    }
    if (broker->hosted_table.active || !list_is_empty(&broker->hosted_table.blocked) ||
        broker->needs_poll) {
        return "a shard is busy";
    }
    if (manager &&
        (manager->has_pending_change || manager->admin_requests.first || manager->undelivered ||
         manager->seen != metadata_image_changes_end(manager->meta))) {
        return "a metadata manager has pending work";
    }
    return nullptr;
}

/* Return why node @number has not converged, or NULL. */
static const char *node_pending(struct fuzz *fuzz, int32_t number)
{
    const char *reason = nullptr;
    if (!cluster_sim_is_up(fuzz->cluster, number) ||
        !cluster_sim_has_formed(fuzz->cluster, number)) {
        return "a node is down or has not joined the cluster";
    }
    const struct metadata_manager *manager = cluster_sim_broker(fuzz->cluster, number, 0)->manager;
    const struct metadata_manager *first = cluster_sim_broker(fuzz->cluster, 0, 0)->manager;
    if (!manager->log || manager->log->partition->offset_committed == 0 ||
        metadata_image_end(manager->meta) != manager->log->partition->offset_committed ||
        metadata_image_end(manager->meta) != metadata_image_end(first->meta)) {
        return "a node's metadata is not up to date";
    }
    for (uint32_t index = 0; index < cluster_sim_shard_count(fuzz->cluster, number) && !reason;
         index++) {
        reason = shard_pending(cluster_sim_broker(fuzz->cluster, number, index));
    }
    return reason;
}

/* Return the replica of @partition of @topic at node @number, or NULL. */
static const struct hosted_partition *hosted_at(struct fuzz *fuzz,
                                                int32_t number,
                                                const struct cluster_topic *topic,
                                                const struct cluster_partition *partition)
{
    char name[LOG_NAME_BYTES_MAX];
    (void)snprintf(name, sizeof name, "%s-%d", topic->name, partition->number);
    uint32_t index = dir_shard_of(name, cluster_sim_shard_count(fuzz->cluster, number));
    return hosted_find(cluster_sim_broker(fuzz->cluster, number, index), &partition->log);
}

/* Return whether @partition is assigned to node @number. */
static bool is_held_at(const struct cluster_partition *partition, int32_t number)
{
    bool is_held = false;
    for (int32_t replica = 0; replica < partition->replica_count; replica++) {
        is_held |= partition->replicas[replica].node.value == number + 1;
    }
    return is_held;
}

/* Return why @hosted, which must exist exactly if @is_held, has not converged, or NULL.
 * *@offset_end is the log end of the replicas checked so far, or -1. */
static const char *replica_pending(const struct hosted_partition *hosted,
                                   bool is_held,
                                   int64_t *offset_end)
{
    if (is_held != (hosted != nullptr)) {
        return is_held ? "an assigned replica is missing"
                       : "a node hosts a replica that is not assigned to it";
    }
    if (!hosted) {
        return nullptr;
    }
    const struct partition *log = hosted->partition;
    struct offset_pair stable;
    if (replica_stable_offset(hosted->replica, &stable) && stable.raw < log->offset_committed) {
        return "a replica's last stable offset is stuck";
    }
    struct tier_status tier;
    if (tier_status(hosted, &tier) && !tier_settings_of(hosted).is_paused &&
        tier.uploaded_end < partition_record_bounds(log).committed.value) {
        return "a tiered partition has records that are not uploaded";
    }
    *offset_end = *offset_end < 0 ? log->offset_end : *offset_end;
    return log->offset_end != *offset_end || log->offset_committed != *offset_end
               ? "a replica's log end or high watermark lags"
               : nullptr;
}

/* Return whether @partition is still on a decommissioned node although enough other nodes remain. A
 * restored topic may need more replicas than that. */
static bool is_on_leaving_node(struct fuzz *fuzz, const struct cluster_partition *partition)
{
    const struct metadata_image *meta = cluster_sim_broker(fuzz->cluster, 0, 0)->manager->meta;
    bool is_on_leaving_node = false;
    for (int32_t replica = 0; replica < partition->replica_count; replica++) {
        struct cluster_node node = {.is_decommissioning = false};
        (void)metadata_image_node(meta, partition->replicas[replica].node, &node);
        is_on_leaving_node |= node.is_decommissioning;
    }
    return is_on_leaving_node &&
           (uint32_t)partition->replica_count <= cluster_active_node_count(meta);
}

/* Return why @partition has not converged, or NULL. */
static const char *partition_pending(struct fuzz *fuzz,
                                     const struct cluster_topic *topic,
                                     const struct cluster_partition *partition,
                                     bool is_late)
{
    int32_t leader = 0;
    int32_t leader_count = 0;
    int64_t offset_end = -1;
    const char *reason = is_on_leaving_node(fuzz, partition)
                             ? "a decommissioned node still hosts a partition"
                             : nullptr;
    for (int32_t number = 0; number < fuzz->options->nodes && !reason; number++) {
        const struct hosted_partition *hosted = hosted_at(fuzz, number, topic, partition);
        int32_t epoch = 0;
        reason = replica_pending(hosted, is_held_at(partition, number), &offset_end);
        if (!reason && hosted && replica_leads(hosted->replica, &epoch)) {
            leader = number + 1;
            leader_count++;
        }
    }
    if (!reason && leader_count != 1) {
        reason = leader_count == 0 ? "a partition has no leader" : "a partition has two leaders";
    }
    bool is_right = !is_late || leader == partition->replicas[0].node.value;
    return reason || is_right ? reason : "a partition is not led by its preferred leader";
}

/* Return whether @broker stores a log that it does not host. */
static bool has_leftovers(struct broker_shard *broker)
{
    const struct partition *partition = shard_partition_first(broker_storage_shard(broker));
    while (partition && hosted_find(broker, &partition->id)) {
        partition = partition->next;
    }
    return partition != nullptr;
}

static const char *leftovers_pending(struct fuzz *fuzz)
{
    bool has = false;
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        for (uint32_t index = 0; index < cluster_sim_shard_count(fuzz->cluster, number); index++) {
            has = has || has_leftovers(cluster_sim_broker(fuzz->cluster, number, index));
        }
    }
    return has ? "a node still stores a log of a purged topic" : nullptr;
}

const char *checker_why_not_converged(struct fuzz *fuzz, bool is_late)
{
    const char *reason = txn_readers_pending(fuzz);
    reason = reason ? reason : member_workload_pending(fuzz);
    for (int32_t number = 0; number < fuzz->options->nodes && !reason; number++) {
        reason = node_pending(fuzz, number);
    }
    if (reason) {
        return reason;
    }
    const struct metadata_image *meta = cluster_sim_broker(fuzz->cluster, 0, 0)->manager->meta;
    struct cluster_topic topic = {0};
    uint32_t replicas = (uint32_t)fuzz->options->nodes; /* Replicas of the metadata log. */
    while (!reason && metadata_image_next_topic(meta, &topic)) {
        struct cluster_partition partition = {.topic = topic.id, .number = -1};
        while (!reason && metadata_image_next_partition(meta, &partition)) {
            reason = partition_pending(fuzz, &topic, &partition, is_late);
            replicas += (uint32_t)partition.replica_count;
        }
    }
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        for (uint32_t index = 0; index < cluster_sim_shard_count(fuzz->cluster, number); index++) {
            replicas -= cluster_sim_broker(fuzz->cluster, number, index)->hosted_count;
        }
    }
    if (!reason && replicas != 0) {
        reason = "there are replicas of partitions that do not exist";
    }
    reason = reason ? reason : cluster_sim_views_differ(fuzz->cluster);
    return reason ? reason : leftovers_pending(fuzz);
}

/* -- Diagnostics for a violation -- */

/* Append the voters and learners (+) of @config, each as a node ID and a short hash of its storage
 * ID. */
static void put_config(struct strbuf *text, const struct quorum_config *config)
{
    for (int32_t index = 0; index < config->rules.voter_count + config->learner_count; index++) {
        int32_t learner = index - config->rules.voter_count;
        const struct replica_id *member =
            learner < 0 ? &config->voters[index] : &config->learners[learner];
        const struct bytes storage = {(const uint8_t *)&member->storage, sizeof member->storage};
        strbuf_format(text, " %s%d:%02x", learner < 0 ? "" : "+", (int)member->node.value,
                      (uint8_t)checksum_hash64(0, storage));
    }
}

static void trace_replica(struct fuzz *fuzz, const struct hosted_partition *hosted)
{
    const struct partition *log = hosted->partition;
    const struct consensus *consensus = replica_consensus(hosted->replica);
    struct replica_config now;
    char line[512];
    struct strbuf text = strbuf_of(line, sizeof line);
    if (hosted->replica->is_config_unknown) {
        fuzz_trace(fuzz, "log '%s' on node %d cannot read its configuration", log->name,
                   hosted->self.node.value);
        return;
    }
    replica_config(hosted->replica, &now);
    put_config(&text, &(struct quorum_config){.rules.voter_count = 1, .voters = {hosted->self}});
    strbuf_format(&text,
                  "%s%s%s, promised epoch %d.%d, offsets %lld to %lld, committed %lld;%s members",
                  consensus->role == CONSENSUS_LEADER ? " leads" : "",
                  consensus->role == CONSENSUS_STOPPED ? " has stopped" : "",
                  consensus->rollback.is_checking ? " is checking for a rollback" : "",
                  consensus->promised_epoch / EPOCH_NODES, consensus->promised_epoch % EPOCH_NODES,
                  (long long)log->offset_start, (long long)log->offset_end,
                  (long long)log->offset_committed, now.is_changing ? " changing" : "");
    put_config(&text, &now.config);
    if (hosted->reassignment.has_target) {
        strbuf_format(&text, "; reassignment %u targets", hosted->reassignment.move);
        put_config(&text, &hosted->reassignment.wanted);
    }
    fuzz_trace(fuzz, "log '%s' at%s", log->name, line);
}

static void trace_replicas(struct fuzz *fuzz, const struct broker_shard *broker)
{
    for (const struct hosted_partition *one = broker->all; one; one = one->all_next) {
        trace_replica(fuzz, one);
    }
}

void checker_trace_replicas(struct fuzz *fuzz)
{
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        uint32_t brokers = cluster_sim_is_up(fuzz->cluster, number)
                               ? cluster_sim_shard_count(fuzz->cluster, number)
                               : 0;
        for (uint32_t index = 0; index < brokers; index++) {
            trace_replicas(fuzz, cluster_sim_broker(fuzz->cluster, number, index));
        }
    }
}

/* -- Reading -- */

static bool may_start_at(struct fuzz *fuzz, const struct log_id *log, int64_t start)
{
    return txn_faults_accept_start(fuzz, log, start) ||
           tier_workload_accept_start(fuzz, log, start);
}

/* A follower refers to the leader if it has not yet learned that its manifest was replaced. A read
 * that does not wait times out while a repair replaces the segments. */
static bool is_temporary(const struct fuzz *fuzz, int32_t number, enum pyr_err err)
{
    bool awaits_repair = err == PYR_ERR_CORRUPT || err == PYR_ERR_TIMEOUT;

    return (awaits_repair && fuzz->disks.is_damaged[number]) ||
           (err == PYR_ERR_NOT_LEADER && fuzz->tier);
}

bool checker_read_log(struct fuzz *fuzz,
                      int32_t number,
                      const struct log_id *log,
                      uint32_t key,
                      struct bytes_mut *ret_batches)
{
    struct bytes_mut batches = {malloc(READ_BYTES), 0};
    size_t capacity = READ_BYTES;
    int64_t offset = 0;
    int64_t committed = 1;
    int64_t cleaned_to = INT64_MAX;
    uint64_t end_ns = cluster_sim_now_ns(fuzz->cluster) + REPAIR_NS;
    while (offset < committed) {
        struct wire_message request = {.kind = WIRE_FETCH,
                                       .shard = key,
                                       .as.fetch = {.log = *log,
                                                    .offset = offset,
                                                    .cleaned_to = cleaned_to,
                                                    .bytes_max = READ_BYTES}};
        struct wire_message response;
        bool is_answered =
            cluster_sim_request(fuzz->cluster, number, &request, 10 * NS_PER_S, &response);
        const struct wire_fetch_response *fetch = &response.as.fetch_response;
        enum pyr_err err = is_answered ? fetch->error : PYR_ERR_TIMEOUT;
        bool is_out_of_range = err == PYR_ERR_OUT_OF_RANGE;
        if (is_out_of_range && offset < fetch->offset_start &&
            may_start_at(fuzz, log, fetch->offset_start)) {
            batches.count = 0;
            offset = fetch->offset_start;
            committed = INT64_MAX;
            continue;
        }
        if (is_out_of_range && offset > 0 && cluster_sim_now_ns(fuzz->cluster) < end_ns) {
            offset = 0; /* A tombstone was purged during the read, so start over. */
            cleaned_to = INT64_MAX;
            batches.count = 0;
            continue;
        }
        if (is_answered && is_temporary(fuzz, number, fetch->error) &&
            cluster_sim_now_ns(fuzz->cluster) < end_ns) {
            cluster_sim_run(fuzz->cluster, NS_PER_S / 10);
            continue;
        }
        if (err != PYR_OK || (fetch->offset_next <= offset && offset < fetch->offset_committed)) {
            fuzz_violate(fuzz, "node %d: fetch from offset %lld failed: %s", number + 1,
                         (long long)offset, err_name(err));
            free(batches.data);
            return false;
        }
        committed = fetch->offset_committed;
        cleaned_to = fetch->cleaned_to;
        if (batches.count + response.payload.count > capacity) {
            capacity = 2 * (batches.count + response.payload.count);
            ASSERT(capacity < LOG_BYTES_MAX);
            batches.data = realloc(batches.data, capacity);
        }
        if (response.payload.count > 0) {
            memcpy(batches.data + batches.count, response.payload.data, response.payload.count);
        }
        batches.count += response.payload.count;
        offset = fetch->offset_next;
    }
    *ret_batches = batches;
    return true;
}

/* Return log @place of @broker, or NULL. */
static const struct hosted_partition *hosted_nth(const struct broker_shard *broker, uint32_t place)
{
    const struct hosted_partition *hosted = broker->all;
    for (; hosted && place > 0; place--) {
        hosted = hosted->all_next;
    }
    return hosted;
}

void checker_verify_readable(struct fuzz *fuzz, int32_t number)
{
    for (uint32_t index = 0; index < cluster_sim_shard_count(fuzz->cluster, number); index++) {
        const struct broker_shard *broker = cluster_sim_broker(fuzz->cluster, number, index);
        /* The list may change during a read, so no pointer into it is kept. */
        for (uint32_t place = 0; !fuzz->result->is_violated && hosted_nth(broker, place); place++) {
            const struct hosted_partition *hosted = hosted_nth(broker, place);
            const struct log_id log = hosted->id;
            struct bytes_mut batches = {0};
            (void)checker_read_log(fuzz, number, &log, hosted->key, &batches);
            free(batches.data);
        }
    }
}

/* -- Records -- */

/* Check all replicas of the log of @stream, if its topic exists. */
static void check_stream(struct fuzz *fuzz, const struct fuzz_stream *stream)
{
    const struct metadata_image *meta = cluster_sim_broker(fuzz->cluster, 0, 0)->manager->meta;
    struct cluster_partition partition;
    struct cluster_topic topic;
    struct bytes_mut first = {0};
    struct fuzz_scan scan = {0};
    if (!metadata_image_partition_by_log(meta, &stream->log, &partition) ||
        !metadata_image_topic(meta, &partition.topic, &topic) ||
        topic.state != CLUSTER_TOPIC_ACTIVE) {
        return;
    }
    for (int32_t replica = 0; replica < partition.replica_count; replica++) {
        int32_t number = partition.replicas[replica].node.value - 1;
        struct bytes_mut batches = {0};
        scan = scan_of(stream);
        bool is_read = checker_read_log(fuzz, number, &stream->log, stream->key, &batches);
        scan_batches(fuzz, &scan, (struct bytes){batches.data, batches.count});
        scan_end(fuzz, &scan, true);
        size_t count = batches.count < first.count ? batches.count : first.count;
        bool is_alike = count == 0 || memcmp(first.data, batches.data, count) == 0;
        if (is_read && !is_alike &&
            !stream->is_compacted) { /* Lengths may differ after a leader change. */
            fuzz_violate(fuzz, "the replicas of '%s-%d' differ", stream->name, stream->partition);
        }
        if (first.data) {
            free(batches.data);
        } else {
            first = batches;
        }
    }
    fuzz->result->counts[FUZZ_COUNT_records] += (uint64_t)scan.record_count;
    fuzz->result->counts[FUZZ_COUNT_records_compacted] +=
        (uint64_t)(scan.offset - scan.record_count);
    free(first.data);
}

void checker_verify_all(struct fuzz *fuzz)
{
    checker_verify_metadata(fuzz);
    if (!fuzz->result->is_violated) {
        checker_verify_table(fuzz);
        checker_verify_transactions(fuzz);
        checker_verify_queues(fuzz);
        checker_verify_tiered_topic(fuzz);
    }
    for (uint32_t number = 0; number < fuzz->stream_count; number++) {
        bool is_first = true;
        for (uint32_t other = 0; other < number; other++) {
            is_first &= !log_id_equal(&fuzz->streams[other].log, &fuzz->streams[number].log);
        }
        if (is_first && !fuzz->result->is_violated) {
            check_stream(fuzz, &fuzz->streams[number]);
        }
    }
}
