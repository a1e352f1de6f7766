/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs OP_NODE_STATUS, which returns a shard's status as JSON.
 *
 * Each shard (server thread) answers its own request, so a hung shard shows up as a missing
 * response. The shard lists its partitions in pages by walking its hash table; the JSON field
 * "next" says at which bucket the next page starts. A partition that exists during the whole
 * listing therefore appears exactly once.
 *
 * Counters are cumulative since startup; clients compute rates and latencies from two samples. A
 * histogram bucket is [upper bound, count], with eight buckets per power of two.
 */
#include <inttypes.h>
#include <string.h>

#include "base/parse.h"
#include "base/strbuf.h"
#include "base/time_units.h"
#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"
#include "partition/collect_stats.h"

enum { BUCKET_BITS = 4 }; /* Significant bits kept in a histogram bucket's upper bound. */

/* Return the upper bound of the bucket that contains @ns. */
static uint64_t bucket_last(uint64_t ns)
{
    uint32_t shift = 0;
    while (ns >> shift >> BUCKET_BITS > 0) {
        shift++;
    }
    return (((ns >> shift) + 1) << shift) - 1;
}

static void put_histogram(const char *name, const struct histogram *times, struct strbuf *text)
{
    struct histogram_bucket fine;
    uint64_t last = 0;
    uint64_t count = 0;
    size_t cursor = 0;
    strbuf_format(text, "\"%s\":{\"count\":%" PRIu64 ",\"sum\":%" PRIu64 ",\"buckets\":[", name,
                  times->count, times->sum);
    while (histogram_next(times, &cursor, &fine)) {
        if (count > 0 && bucket_last(fine.first) != last) {
            strbuf_format(text, "[%" PRIu64 ",%" PRIu64 "],", last, count);
            count = 0;
        }
        last = bucket_last(fine.first);
        count += fine.count;
    }
    if (count > 0) {
        strbuf_format(text, "[%" PRIu64 ",%" PRIu64 "]", last, count);
    }
    strbuf_put(text, "]}");
}

/* -- The shard -- */

static void put_wal(const struct broker_shard *broker, struct strbuf *text)
{
    const struct stats_counters *numbers = broker->counters;
    struct shard_counters counters;
    struct wal_counters wal;
    shard_collect_stats(broker->shard, &wal, &counters);
    strbuf_format(text,
                  ",\"cache_bytes\":%" PRIu64 ",\"cache_bytes_max\":%" PRIu64
                  ",\"wal\":{\"appends\":%" PRIu64 ",\"append_bytes\":%" PRIu64
                  ",\"flushes\":%" PRIu64 ",\"flush_bytes\":%" PRIu64 ",\"waiting_ms\":%" PRIu64
                  ",\"full_ms\":%" PRIu64 ",",
                  counters.cache_unflushed_bytes, counters.cache_bytes_max, wal.entries,
                  wal.bytes_entries, wal.flushes, wal.bytes_written,
                  counters.waiting_ns / NS_PER_MS, disk_space_full_ns(broker) / NS_PER_MS);
    const struct disk_space *disk = broker->node->disk;
    if (broker->index == 0 && disk->is_running_out) {
        strbuf_format(text, "\"free_bytes\":%" PRId64 ",\"time_left_ms\":%" PRIu64 ",",
                      disk_space_free_bytes(disk), disk->time_left_ns / NS_PER_MS);
    }
    int64_t spare = disk_space_free_bytes(disk) - 2 * disk->reserve_bytes;
    strbuf_format(text, "\"spare_bytes\":%" PRId64 ",", spare > 0 ? spare : 1);
    put_histogram("append_ns", &numbers->append_ns, text);
    strbuf_put(text, ",");
    put_histogram("flush_ns", &numbers->flush_ns, text);
    strbuf_put(text, "}");
}

static void put_requests(const struct broker_shard *broker, struct strbuf *text)
{
    strbuf_format(text, ",\"requests_waiting\":%" PRIu32 ",\"requests\":{",
                  broker->service.running_count);
    for (int kind = 0; kind < STATS_REQUEST_COUNT; kind++) {
        const struct stats_requests *requests = &broker->counters->requests[kind];
        strbuf_format(text,
                      "%s\"%s\":{\"done\":%" PRIu64 ",\"failed\":%" PRIu64 ",\"records\":%" PRIu64
                      ",\"bytes\":%" PRIu64 ",",
                      kind > 0 ? "," : "", stats_request_name((enum stats_request)kind),
                      requests->done_count, requests->failed_count, requests->records,
                      requests->bytes);
        put_histogram("latency_ns", &requests->latency_ns, text);
        strbuf_put(text, "}");
    }
    strbuf_put(text, "}");
}

static void put_peers(const struct broker_shard *broker, struct strbuf *text)
{
    strbuf_put(text, ",\"peers\":[");
    for (uint32_t index = 0; index < broker->peer_count; index++) {
        const struct peer *peer = &broker->peers[index];
        bool was_heard = peer->heard_ns > 0 && peer->heard_ns < broker->now_ns;
        uint64_t silent_ns = was_heard ? broker->now_ns - peer->heard_ns : 0;
        strbuf_format(text,
                      "%s{\"node\":%" PRId32 ",\"is_live\":%s,\"silent_ms\":%" PRIu64
                      ",\"round_trip_ns\":%" PRIu64,
                      index > 0 ? "," : "", peer->member.node.value,
                      peer_is_alive(peer) ? "true" : "false", silent_ns / NS_PER_MS,
                      peer->round_trip_ns);
        if (broker->manager && !peer_is_alive(peer) && !broker->node->prefers_seeds) {
            const struct cluster_peer *entry =
                &broker->manager->node_list.nodes[peer->member.node.value];
            strbuf_put(text, ",\"address\":");
            strbuf_put_json_string(text, string_bytes(entry->version > 0 ? entry->address : ""));
        }
        strbuf_put(text, "}");
    }
    strbuf_put(text, "]");
}

/* -- Replicas -- */

/* Return whether @hosted is a learner that will become a voter. */
static bool is_joining(const struct hosted_partition *hosted)
{
    const struct broker_shard *broker = hosted->broker;
    const struct metadata_manager *manager = broker->manager;
    /* If the cluster has more nodes than the metadata log has voters, some of that log's
     * replicas stay learners permanently. */
    bool may_learn = manager && manager->log == hosted &&
                     broker->node->identity->node_count > METADATA_VOTERS_MAX;
    return !may_learn && replica_consensus(hosted->replica)->number == QUORUM_NO_MEMBER;
}

/* The cluster metadata does not say which nodes vote in the metadata log or during a move. */
static void put_voters(const struct consensus *consensus, struct strbuf *text)
{
    const struct quorum_half *half = &consensus->set.halves[0];

    strbuf_format(text, ",\"learner\":%d,\"voters\":[", consensus->number == QUORUM_NO_MEMBER);
    for (int32_t index = 0; index < half->voter_count; index++) {
        strbuf_format(text, "%s%" PRId32, index > 0 ? "," : "",
                      consensus->set.members[half->members[index]].node.value);
    }
    strbuf_put(text, "]");
}

static void put_partition(const struct hosted_partition *hosted, struct strbuf *text)
{
    static const char *const roles[] = {"follower", "candidate", "leader", "stopped"};
    const struct partition *partition = hosted->partition;
    const struct consensus *consensus = replica_consensus(hosted->replica);
    int32_t promise = MAX(consensus->promised_epoch, 0);
    uint64_t since_ns = hosted->broker->now_ns - hosted->leader_ns;
    struct record_bounds bounds = partition_record_bounds(partition);
    struct pyr_error error;
    strbuf_put(text, "{\"log\":");
    strbuf_put_json_string(text, string_bytes(partition->name));
    ASSERT(consensus->role < COUNT_OF(roles));
    strbuf_format(text,
                  ",\"role\":\"%s\",\"epoch\":%" PRId32 ",\"leader\":%" PRId32 ",\"start\":%" PRId64
                  ",\"commit\":%" PRId64 ",\"end\":%" PRId64 ",\"since_ms\":%" PRIu64
                  ",\"failed_elections\":%" PRIu32,
                  roles[consensus->role], promise, hosted_leader(hosted).value, bounds.start,
                  bounds.committed, bounds.end, since_ns / NS_PER_MS, consensus->campaign.failures);
    strbuf_format(text, ",\"bytes\":%" PRIu64, segment_log_bytes(partition->segments));
    if (partition->quarantined > 0) {
        strbuf_format(text, ",\"quarantine\":%" PRIu64, partition->quarantined);
    }
    if (partition->offset_end > 0) { /* The log has had a record or a control batch. */
        strbuf_put(text, ",\"written\":1");
    }
    if (hosted_is_metadata(hosted) || hosted->move > 0) {
        put_voters(consensus, text);
    }
    if (is_joining(hosted)) {
        strbuf_put(text, ",\"joins\":1");
    }
    if (consensus_is_recovering(consensus)) {
        strbuf_put(text, ",\"recovering\":1");
    }
    if (hosted_is_unconfirmed(hosted)) {
        strbuf_put(text, ",\"unconfirmed\":1");
    }
    uint32_t unheard = consensus_unresponsive_voters(consensus);
    uint32_t awaited = unheard != 0 ? unheard : consensus_awaited_voters(consensus);
    if (awaited != 0) {
        strbuf_format(text, ",\"awaits\":%" PRId32,
                      consensus->set.members[__builtin_ctz(awaited)].node.value);
    }
    if (consensus->set.half_count > 1) {
        strbuf_put(text, ",\"changes\":1");
    }
    if (replica_health(hosted->replica, &error) != PYR_OK) {
        strbuf_put(text, ",\"error\":");
        strbuf_put_json_string(text, string_bytes(error.message));
    }
    strbuf_put(text, "}");
}

/* Return whether @session may see the status of @hosted. Clients need the internal logs to find the
 * controller and the group coordinators. */
static bool is_visible(const struct session *session, const struct hosted_partition *hosted)
{
    const char *name = hosted->partition->name;
    const char *dash = strrchr(name, '-');
    const struct bytes topic = {(const uint8_t *)name, dash ? (size_t)(dash - name) : 0};

    return hosted->is_internal || session_sees_topic(session, hosted->broker, topic);
}

static bool put_if_visible(const struct session *session,
                           struct hosted_partition *hosted,
                           bool is_first,
                           struct strbuf *text)
{
    bool is_shown = is_visible(session, hosted);
    if (is_shown) {
        strbuf_put(text, is_first ? "" : ",");
        put_partition(hosted, text);
    }
    return is_shown;
}

/* Append the JSON status of this shard's replicas to @text, starting at hash bucket @bucket, until
 * this page of the status response is full. */
static void put_partitions(struct broker_shard *broker,
                           const struct session *session,
                           int64_t bucket,
                           struct strbuf *text)
{
    uint32_t rows = 0;
    ASSERT(bucket >= 0);
    strbuf_put(text, ",\"partitions\":[");
    while (bucket < HOSTED_BUCKETS && rows < STATUS_ROWS_MAX &&
           text->count < WIRE_STATUS_BYTES_MAX / 2) {
        for (struct hosted_partition *one = broker->hosted_partitions[bucket]; one;
             one = one->next) {
            rows += put_if_visible(session, one, rows == 0, text);
        }
        bucket++;
    }
    strbuf_put(text, "]");
    if (bucket < HOSTED_BUCKETS) {
        strbuf_format(text, ",\"next\":\"%" PRId64 "\"", bucket);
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
    strbuf_format(&text,
                  "{\"node\":%" PRId32 ",\"shard\":%" PRIu32 ",\"shards\":%" PRIu32
                  ",\"now_ns\":%" PRIu64 ",\"wall_ms\":%" PRId64
                  ",\"is_formed\":%s,\"is_stopping\":%s",
                  broker->node->self.node.value, broker->index, broker->node->dir->shards,
                  broker->now_ns, io_now_wall_ms(broker->io),
                  broker->node->identity->state == IDENTITY_FORMED ? "true" : "false",
                  broker->is_stopping ? "true" : "false");
    if (broker->node->http_address) {
        strbuf_put(&text, ",\"http_address\":");
        strbuf_put_json_string(&text, string_bytes(broker->node->http_address));
    }
    if (broker->node->peer_address) {
        strbuf_put(&text, ",\"peer_address\":");
        strbuf_put_json_string(&text, string_bytes(broker->node->peer_address));
    }
    const struct dir *dir = broker->node->dir;
    if (broker->index == 0 && dir->quarantined_before + dir->quarantined > 0) {
        strbuf_format(&text, ",\"quarantine\":%" PRIu64,
                      dir->quarantined_before + dir->quarantined);
    }
    if (broker->counters && broker->node->anonymous_bytes) {
        strbuf_format(&text, ",\"anonymous_bytes\":%" PRIu64 ",\"cache_bytes_held\":%" PRIu64,
                      broker->node->anonymous_bytes(), broker->counters->storage.cache_bytes);
    }
    if (!session_may(op->session, broker, (struct acl_action){ACL_DESCRIBE, ACL_CLUSTER, {0}})) {
        strbuf_put(&text, ",\"is_filtered\":true");
    } else if (broker->counters) {
        put_wal(broker, &text);
        put_requests(broker, &text);
        health_put_json(broker, &text);
    }
    put_peers(broker, &text);
    put_partitions(broker, op->session, bucket, &text);
    strbuf_put(&text, "}");
    if (text.is_truncated) {
        (void)err_set(&error, PYR_ERR_TOO_LARGE, "the node status does not fit into one response");
        op_fail(broker, op, &error, (struct node_id){0});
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
        const struct partition *partition = one->partition;
        result->logs[result->count++] = (struct log_usage){
            one->id, segment_log_bytes(partition->segments) + partition->cached.bytes_unwritten};
    }
    op_complete(broker, op, STATUS_OK);
}
