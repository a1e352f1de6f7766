/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs OP_NODE_STATUS, which returns a shard's status as JSON; see stats/node_status.h.
 *
 * Each shard (server thread) answers its own request, so a hung shard shows up as a missing
 * response. The shard lists its partitions in pages by walking its hash table; the JSON field
 * "next" says at which bucket the next page starts. A partition that exists during the whole
 * listing therefore appears exactly once.
 *
 * Counters are cumulative since startup; clients compute rates and latencies from two samples.
 */
#include <inttypes.h>
#include <string.h>

#include "base/parse.h"
#include "base/strbuf.h"
#include "base/time_units.h"
#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"
#include "partition/collect_stats.h"
#include "stats/node_status.h"

/* -- The shard -- */

static void put_disk(const struct broker_shard *broker, uint64_t waiting_ns, struct json *json)
{
    const struct disk_space *space = broker->node->disk;
    int64_t free_bytes = disk_space_free_bytes(space);
    struct reported_disk disk = {.flushing_ms = waiting_ns / NS_PER_MS,
                                 .full_ms = disk_space_full_ns(broker) / NS_PER_MS,
                                 .spare_bytes =
                                     (uint64_t)MAX(free_bytes - 2 * space->reserve_bytes, 1)};
    if (broker->index == 0 && space->is_running_out) {
        disk.free_bytes = (uint64_t)free_bytes;
        disk.time_left_ms = space->time_left_ns / NS_PER_MS;
    }
    json_begin_object(json, "wal");
    reported_put(json, reported_disk_fields, &disk);
    reported_put_histogram(json, "flush_ns", &broker->counters->flush_ns);
    json_end(json);
}

static void put_requests(const struct broker_shard *broker, struct json *json)
{
    json_begin_object(json, "requests");
    for (enum stats_request kind = 0; kind < STATS_REQUEST_COUNT; kind++) {
        json_begin_object(json, stats_request_name(kind));
        reported_put(json, reported_request_fields, &broker->counters->requests[kind]);
        json_end(json);
    }
    json_end(json);
}

static void put_shard(struct broker_shard *broker, bool may_describe, struct json *json)
{
    const char *http_address = broker->node->http_address;
    const char *peer_address = broker->node->peer_address;
    struct wal_counters wal;
    struct shard_counters storage;
    shard_collect_stats(broker->shard, &wal, &storage);
    struct reported_shard shard = {
        .node = broker->node->self.node,
        .shard = broker->index,
        .shards = broker->node->dir->shards,
        .now_ns = broker->now_ns,
        .wall_ms = (uint64_t)io_now_wall_ms(broker->io),
        .is_formed = broker->node->identity->state == IDENTITY_FORMED,
        .is_stopping = broker->is_stopping,
        .is_filtered = !may_describe,
        .quarantined = storage.quarantined,
        .anonymous_bytes = broker->node->anonymous_bytes ? broker->node->anonymous_bytes() : 0,
        .cache_bytes_held = storage.cache_bytes};
    string_copy(bytes_of_text(http_address ? http_address : ""), shard.http_address,
                sizeof shard.http_address);
    string_copy(bytes_of_text(peer_address ? peer_address : ""), shard.peer_address,
                sizeof shard.peer_address);
    if (may_describe && broker->counters) {
        shard.cache_bytes = storage.cache_unflushed_bytes;
        shard.cache_bytes_max = storage.cache_bytes_max;
        shard.omits_problems = broker->health.count == HEALTH_SERIES_MAX;
        put_disk(broker, storage.waiting_ns, json);
        put_requests(broker, json);
        health_put_json(broker, json);
    }
    reported_put(json, reported_shard_fields, &shard);
}

static void put_peers(const struct broker_shard *broker, struct json *json)
{
    json_begin_array(json, "peers");
    for (uint32_t index = 0; index < broker->peer_count; index++) {
        const struct peer *peer = &broker->peers[index];
        bool was_heard = peer->heard_ns > 0 && peer->heard_ns < broker->now_ns;
        const struct reported_peer link = {
            .node = peer->member.node,
            .is_live = peer_is_alive(peer),
            .silent_ms = was_heard ? (broker->now_ns - peer->heard_ns) / NS_PER_MS : 0,
            .round_trip_ns = peer->round_trip_ns};
        json_begin_object(json, NULL);
        reported_put(json, reported_peer_fields, &link);
        if (broker->manager && !peer_is_alive(peer) && !broker->node->prefers_seeds) {
            const struct cluster_peer *entry =
                &broker->manager->node_list.nodes[peer->member.node.value];
            json_put_text(json, "address", entry->version > 0 ? entry->address : "");
        }
        json_end(json);
    }
    json_end(json);
}

/* -- Replicas -- */

/* Return whether @hosted is a learner that will become a voter. */
static bool is_joining(const struct hosted_partition *hosted)
{
    /* If the cluster has more nodes than the metadata log has voters, some of that log's
     * replicas stay learners permanently. */
    bool may_learn = hosted_is_metadata(hosted) &&
                     hosted->broker->node->identity->node_count > METADATA_VOTERS_MAX;
    return !may_learn && !replica_status(hosted->replica).is_voter;
}

/* The cluster metadata does not say which nodes vote in the metadata log or during a move. */
static void put_voters(const struct replica_status *status, struct json *json)
{
    const struct quorum_half *half = &status->voters->halves[0];

    json_begin_array(json, "voters");
    for (int32_t index = 0; index < half->voter_count; index++) {
        json_put_int(json, NULL, status->voters->members[half->members[index]].node.value);
    }
    json_end(json);
}

static void put_partition(const struct hosted_partition *hosted, struct json *json)
{
    ASSERT_STATIC((int)CONSENSUS_LEADER == REPORTED_LEADER &&
                      (int)CONSENSUS_STOPPED == REPORTED_STOPPED,
                  "both enums list the same roles");
    const struct partition *partition = hosted->partition;
    const struct replica_status status = replica_status(hosted->replica);
    const struct replica_elections elections = replica_elections(hosted->replica);
    struct record_bounds bounds = partition_record_bounds(partition);
    struct reported_replica replica = {.role = (enum reported_role)status.role,
                                       .epoch = MAX(status.epoch, 0),
                                       .leader = hosted_leader(hosted),
                                       .start = bounds.start.value,
                                       .committed = bounds.committed.value,
                                       .end = bounds.end.value,
                                       .since_ms =
                                           (hosted->broker->now_ns - hosted->leader_ns) / NS_PER_MS,
                                       .failed_elections = elections.failures,
                                       .bytes = replica_storage(hosted->replica).segment_bytes,
                                       .quarantined = replica_storage(hosted->replica).quarantined,
                                       .is_written = status.end > 0,
                                       .is_learner = !status.is_voter,
                                       .is_joining = is_joining(hosted),
                                       .is_changing = status.voters->half_count > 1,
                                       .is_recovering = elections.is_recovering,
                                       .is_unconfirmed = hosted_is_unconfirmed(hosted)};
    uint32_t unheard = elections.unresponsive;
    uint32_t awaited = unheard != 0 ? unheard : elections.awaited;
    if (awaited != 0) {
        replica.awaited = status.voters->members[__builtin_ctz(awaited)].node;
    }
    struct pyr_error error;
    if (replica_health(hosted->replica, &error) != PYR_OK) {
        string_copy(bytes_of_text(error.message), replica.error, sizeof replica.error);
    }
    json_begin_object(json, NULL);
    json_put_text(json, "log", hosted->name);
    reported_put(json, reported_replica_fields, &replica);
    if (hosted_is_metadata(hosted) || hosted->move > 0) {
        put_voters(&status, json);
    }
    json_end(json);
}

/* Return whether @session may see the status of @hosted. Clients need the internal logs to find the
 * controller and the group coordinators. */
static bool is_visible(const struct session *session, const struct hosted_partition *hosted)
{
    const char *name = hosted->name;
    const char *dash = strrchr(name, '-');
    const struct bytes topic = {(const uint8_t *)name, dash ? (size_t)(dash - name) : 0};

    return hosted->is_internal || session_sees_topic(session, hosted->broker, topic);
}

/* Write the visible replicas in the hash chain that starts at @first, and return their number. */
static uint32_t put_chain(const struct session *session,
                          const struct hosted_partition *first,
                          struct json *json)
{
    uint32_t count = 0;
    for (const struct hosted_partition *one = first; one; one = one->next) {
        if (is_visible(session, one)) {
            put_partition(one, json);
            count++;
        }
    }
    return count;
}

/* Append the JSON status of this shard's replicas to @json, starting at hash bucket @bucket, until
 * this page of the status response is full. */
static void put_partitions(struct broker_shard *broker,
                           const struct session *session,
                           int64_t bucket,
                           struct json *json)
{
    uint32_t rows = 0;
    json_begin_array(json, "partitions");
    while (bucket < HOSTED_BUCKETS && rows < STATUS_ROWS_MAX &&
           json->text->count < WIRE_STATUS_BYTES_MAX / 2) {
        rows += put_chain(session, broker->hosted_partitions[bucket], json);
        bucket++;
    }
    json_end(json);
    if (bucket < HOSTED_BUCKETS) {
        json_put_format(json, "next", "%" PRId64, bucket);
    }
}

void node_status_start(struct broker_shard *broker, struct op *op)
{
    struct message_op *status = (struct message_op *)op;
    static const struct parse_range buckets = {0, HOSTED_BUCKETS - 1};
    char word[WIRE_NAME_BYTES_MAX + 1];
    struct strbuf text = strbuf_of((char *)broker->rows, WIRE_STATUS_BYTES_MAX);
    struct pyr_error error;
    int64_t bucket = 0;
    string_copy(status->args.node_status.subject, word, sizeof word);
    if (status->args.node_status.subject.count > 0 &&
        parse_number(word, buckets, &bucket, &error) != PYR_OK) {
        op_fail(broker, op, &error, (struct node_id){0});
        return;
    }
    const struct acl_action describe = {ACL_DESCRIBE, ACL_CLUSTER, {0}};
    struct json json = json_to_strbuf(&text);
    json_begin_object(&json, NULL);
    put_shard(broker, session_may(op->session, broker, describe), &json);
    put_peers(broker, &json);
    put_partitions(broker, op->session, bucket, &json);
    json_end(&json);
    if (text.is_truncated) {
        op_fail_as(broker, op, STATUS_TOO_LARGE, "the node status does not fit into one response");
        return;
    }
    status->result.node_status_response.json =
        region_copy(&op->results, (struct bytes){(uint8_t *)text.data, text.count});
    op_complete(broker, op, STATUS_OK);
}

void log_usage_start(struct broker_shard *broker, struct op *op)
{
    struct log_usage_op *result = (struct log_usage_op *)op;

    result->logs = region_alloc(&op->results, broker->hosted_count, sizeof *result->logs);
    for (const struct hosted_partition *one = broker->all; one && result->logs;
         one = one->all_next) {
        result->logs[result->count++] =
            (struct log_usage){one->id, replica_storage(one->replica).segment_bytes +
                                            replica_storage(one->replica).unflushed_bytes};
    }
    op_complete(broker, op, STATUS_OK);
}
