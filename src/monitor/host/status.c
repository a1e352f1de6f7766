/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs OP_NODE_STATUS, which returns a shard's status as JSON; see stats/metrics.h.
 *
 * Each shard (server thread) answers its own request, so a hung shard shows up as a missing
 * response. The shard lists its partitions in pages by walking its hash table; the JSON field
 * "next" says at which bucket the next page starts. A partition that exists during the whole
 * listing therefore appears exactly once.
 *
 * Counters are cumulative since startup; clients compute rates and latencies from two samples.
 */
#include "monitor/host/status.h"

#include <inttypes.h>
#include <string.h>

#include "base/parse.h"
#include "base/strbuf.h"
#include "base/time_units.h"
#include "io/expiry_clock.h"
#include "monitor/host/memory_holders.h"
#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"
#include "node/service/settings.h"
#include "stats/metrics.h"

/* -- The shard -- */

static void put_counters(const struct stats_counters *counters, struct json *json)
{
    metrics_put_wire(json, metric_cluster_table, SECTION_MAIN, counters);
    metrics_put_wire(json, metric_shard_table, SECTION_MAIN, counters);
    json_begin_object(json, "wal");
    metrics_put_wire(json, metric_shard_table, SECTION_WAL, counters);
    json_end(json);
    json_begin_object(json, "requests");
    for (enum stats_request kind = 0; kind < STATS_REQUEST_COUNT; kind++) {
        json_begin_object(json, stats_request_name(kind));
        metrics_put_wire(json, metric_request_table, SECTION_MAIN, &counters->requests[kind]);
        json_end(json);
    }
    json_end(json);
}

static void put_shard(struct broker_shard *broker, bool may_describe, struct json *json)
{
    const char *http_address = broker->node->http_address;
    const char *peer_address = broker->node->peer_address;
    struct reported_shard shard = {.node = broker->node->self.node,
                                   .shard = broker->index,
                                   .shards = broker->node->dir->shards,
                                   .now_ns = broker->now_ns,
                                   .wall_ms = (uint64_t)io_now_wall_ms(broker->io),
                                   .expiry_ms = (uint64_t)expiry_clock_now_ms(broker->io),
                                   .feature_level = broker->node->identity->feature_level,
                                   .feature_level_max = FEATURE_LEVEL_MAX,
                                   .is_formed = broker->node->identity->state == IDENTITY_FORMED,
                                   .is_stopping = broker->is_stopping,
                                   .is_filtered = !may_describe,
                                   .omits_problems =
                                       may_describe && broker->health.count == HEALTH_SERIES_MAX};
    string_copy(bytes_of_text(http_address ? http_address : ""), shard.http_address,
                sizeof shard.http_address);
    string_copy(bytes_of_text(peer_address ? peer_address : ""), shard.peer_address,
                sizeof shard.peer_address);
    string_copy(bytes_of_text(service_kafka_address(broker)), shard.kafka_address,
                sizeof shard.kafka_address);
    if (may_describe) {
        const struct quorum_rules *defaults = &broker->node->topic_defaults.rules;
        shard.default_replicas = (uint32_t)defaults->voter_count;
        shard.default_write_quorum = (uint32_t)defaults->write_quorum;
        shard.default_read_quorum = (uint32_t)defaults->read_quorum;
        features_describe_shard(broker, &shard);
    }
    if (may_describe && broker->index == 0) {
        memory_holders_describe(broker, &shard);
    }
    if (may_describe && broker->node->describe_host) {
        broker->node->describe_host(broker->node->wal_device, &shard, broker->counters);
    }
    if (broker->counters) {
        broker_collect_counters(broker);
        metrics_put_wire(json, metric_shard_table, SECTION_PUBLIC, broker->counters);
    }
    if (may_describe && broker->counters) {
        put_counters(broker->counters, json);
        health_put_json(broker, json);
    }
    metrics_put_wire(json, metric_header_table, SECTION_MAIN, &shard);
}

static void put_peers(const struct broker_shard *broker, struct json *json)
{
    json_begin_array(json, "peers");
    for (uint32_t index = 0; index < broker->peer_count; index++) {
        const struct peer *peer = &broker->peers[index];
        const struct reported_peer link = broker_collect_link(broker, peer);
        json_begin_object(json, nullptr);
        metrics_put_wire(json, metric_link_table, SECTION_MAIN, &link);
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

/* The cluster metadata does not say which nodes vote in the metadata log or during a move. */
static void put_voters(const struct replica_status *status, struct json *json)
{
    const struct quorum_half *half = &status->voters->halves[0];

    json_begin_array(json, "voters");
    for (int32_t index = 0; index < half->voter_count; index++) {
        json_put_int(json, nullptr, status->voters->members[half->members[index]].node.value);
    }
    json_end(json);
}

static void put_partition(const struct hosted_partition *hosted, struct json *json)
{
    const struct replica_status status = replica_status(hosted->replica);
    const struct reported_replica replica = hosted_collect_replica(hosted);
    json_begin_object(json, nullptr);
    json_put_text(json, "log", hosted->name);
    metrics_put_wire(json, metric_replica_table, SECTION_MAIN, &replica);
    if (hosted_is_metadata(hosted) || hosted->reassignment.move > 0) {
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
        rows += put_chain(session, broker->hosted_table.buckets[bucket], json);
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
    const struct acl_action describe = op_permission(op->kind, (struct bytes){0});
    struct json json = json_to_strbuf(&text);
    json_begin_object(&json, nullptr);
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

void metadata_quorum_start(struct broker_shard *broker, struct op *op)
{
    struct wire_quorum_response *result = &((struct message_op *)op)->result.quorum_response;
    const struct hosted_partition *log = broker->manager->log;

    if (!log || !replica_leads(log->replica, &result->epoch)) {
        op->leader = service_metadata(broker)->controller;
        op_fail_as(broker, op, STATUS_NOT_LEADER, "this node is not the controller");
        return;
    }
    const struct replica_status status = replica_status(log->replica);
    struct wire_quorum_row *rows =
        region_alloc(&op->results, (size_t)status.peer_count, sizeof *rows);
    int64_t now_ms = io_now_wall_ms(broker->io);
    for (int32_t index = 0; rows && index < status.peer_count; index++) {
        const struct replica_peer member = replica_peer(log->replica, index);
        const struct peer *peer = broker_find_peer(broker, member.id->node);
        struct wire_quorum_row *row = &rows[result->row_count++];
        *row = (struct wire_quorum_row){.node = member.id->node,
                                        .is_voter = member.is_voter,
                                        .end = member.is_self ? status.end : member.match,
                                        .heard_ms = member.is_self ? now_ms : -1};
        memcpy(row->storage.value, member.id->storage.value, STORAGE_ID_BYTES);
        if (peer && peer->heard_ns > 0) {
            row->heard_ms =
                now_ms - (int64_t)(broker->now_ns - peer->heard_ns) / (int64_t)NS_PER_MS;
        }
    }
    result->rows = rows;
    result->node = broker->node->self.node;
    result->committed = status.committed;
    op_complete(broker, op, STATUS_OK);
}
