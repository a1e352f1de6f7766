/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Renders /status as one JSON object. Counters are cumulative since startup. Epochs are formatted
 * as in log messages: "7.3" is the leader epoch of node 3 in election round 7.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "server/endpoints.h"

static void put_name(const char *name, struct strbuf *text)
{
    strbuf_format(text, "%s\"%s\":", text->data[text->count - 1] == '{' ? "" : ",", name);
}

static void put_number(const char *name, uint64_t number, struct strbuf *text)
{
    put_name(name, text);
    strbuf_format(text, "%" PRIu64, number);
}

static void put_offset(const char *name, int64_t offset, struct strbuf *text)
{
    put_name(name, text);
    strbuf_format(text, "%" PRId64, offset);
}

static void put_flag(const char *name, bool flag, struct strbuf *text)
{
    put_name(name, text);
    strbuf_put(text, flag ? "true" : "false");
}

static void put_string(const char *name, const char *words, struct strbuf *text)
{
    put_name(name, text);
    strbuf_put_json_string(text, bytes_of_text(words));
}

/* Write the percentiles of @times as an object, in microseconds. */
static void put_percentiles(const char *name, const struct histogram *times, struct strbuf *text)
{
    static const struct {
        const char *name;
        double percent;
    } rows[] = {{"p50", 50}, {"p99", 99}, {"p999", 99.9}, {"max", 100}};

    put_name(name, text);
    strbuf_format(text, "{\"mean\":%.1f", histogram_mean(times) / NS_PER_US);
    for (size_t index = 0; index < sizeof rows / sizeof *rows; index++) {
        put_name(rows[index].name, text);
        strbuf_format(text, "%.1f",
                      (double)histogram_percentile(times, rows[index].percent) / NS_PER_US);
    }
    strbuf_put(text, "}");
}

/* Write the totals of all shards for one request category. */
static void put_requests(struct endpoint_snapshot *snapshot,
                         enum stats_request kind,
                         struct strbuf *text)
{
    struct stats_requests all = {.done_count = 0};
    histogram_clear(&snapshot->sum);
    for (size_t shard = 0; shard < snapshot->count; shard++) {
        const struct stats_requests *one = &snapshot->views[shard]->counters.requests[kind];
        all.done_count += one->done_count;
        all.failed_count += one->failed_count;
        all.records += one->records;
        all.bytes += one->bytes;
        histogram_merge(&snapshot->sum, &one->latency_ns);
    }
    put_name(stats_request_name(kind), text);
    strbuf_put(text, "{");
    put_number("done", all.done_count, text);
    put_number("failed", all.failed_count, text);
    put_number("records", all.records, text);
    put_number("bytes", all.bytes, text);
    put_percentiles("latency_us", &snapshot->sum, text);
    strbuf_put(text, "}");
}

static void put_shard(const struct stats_snapshot *view, struct strbuf *text)
{
    const struct stats_wal *wal = &view->counters.wal;
    strbuf_put(text, "{");
    put_number("partitions", view->partition_count + view->partitions_hidden, text);
    put_number("appends", wal->append_count, text);
    put_number("append_bytes", wal->append_bytes, text);
    put_number("flushes", wal->flush_count, text);
    put_number("flush_bytes", wal->flush_bytes, text);
    put_number("wal_files_started", wal->roll_count, text);
    put_percentiles("append_us", &wal->append_ns, text);
    put_percentiles("flush_us", &wal->flush_ns, text);
    put_number("messages", view->counters.messages_received, text);
    put_number("messages_rejected", view->counters.messages_rejected, text);
    put_number("elections", view->counters.elections_started, text);
    put_number("elections_won", view->counters.elections_won, text);
    put_number("cache_bytes", view->counters.cache_bytes, text);
    put_number("cache_bytes_max", view->counters.cache_bytes_max, text);
    strbuf_put(text, "}");
}

static void put_follower(const struct stats_follower *follower, struct strbuf *text)
{
    strbuf_put(text, "{");
    put_number("node", follower->node, text);
    put_flag("is_live", follower->is_live, text);
    put_flag("is_learner", follower->is_learner, text);
    put_offset("end", follower->end, text);
    put_name("lag_ms", text);
    strbuf_format(text, "%.1f}", (double)follower->lag_ns / NS_PER_MS);
}

static void put_partition(const struct stats_partition *row, struct strbuf *text)
{
    ASSERT(row->follower_count <= QUORUM_MEMBERS_MAX);
    strbuf_put(text, "{");
    put_string("topic", row->topic, text);
    put_number("partition", row->number, text);
    put_string("role", stats_role_name(row->role), text);
    put_name("epoch", text);
    strbuf_format(text, "\"%d.%d\"", row->epoch / EPOCH_NODES, row->epoch % EPOCH_NODES);
    put_number("leader", row->leader, text);
    put_offset("start", row->start, text);
    put_offset("commit", row->commit, text);
    put_offset("end", row->end, text);
    put_number("bytes", row->bytes, text);
    put_flag("is_recovering", row->is_recovering, text);
    if (row->has_digest) {
        put_offset("digest_offset", row->digest_offset, text);
        put_name("digest", text);
        strbuf_format(text, "\"%016" PRIx64 "\"", row->digest);
    }
    put_name("followers", text);
    strbuf_put(text, "[");
    for (uint32_t index = 0; index < row->follower_count; index++) {
        strbuf_put(text, index > 0 ? "," : "");
        put_follower(&row->followers[index], text);
    }
    strbuf_put(text, "]}");
}

static const struct stats_peer *link_in(const struct stats_snapshot *view, uint32_t node)
{
    size_t index = 0;
    while (index < view->peer_count && view->peers[index].node != node) {
        index++;
    }
    return index < view->peer_count ? &view->peers[index] : NULL;
}

/* Return the statistics for peer @node from the first shard that has any, or NULL. */
static const struct stats_peer *link_find(const struct endpoint_snapshot *snapshot, uint32_t node)
{
    const struct stats_peer *link = NULL;
    for (size_t shard = 0; shard < snapshot->count && !link; shard++) {
        link = link_in(snapshot->views[shard], node);
    }
    return link;
}

static void put_peer(const struct endpoint_snapshot *snapshot,
                     const struct endpoint_peer *peer,
                     struct strbuf *text)
{
    const struct stats_peer *link = link_find(snapshot, peer->node);
    ASSERT(peer->address[CONFIG_TEXT_BYTES_MAX - 1] == '\0');
    strbuf_put(text, "{");
    put_number("node", peer->node, text);
    put_string("address", peer->address, text);
    put_flag("is_up", peer->is_up, text);
    put_number("connects", peer->connects, text);
    put_number("frames_sent", peer->frames_sent, text);
    put_number("bytes_sent", peer->bytes_sent, text);
    put_number("frames_lost", peer->frames_lost, text);
    put_number("bytes_queued", peer->bytes_queued, text);
    if (link) {
        put_flag("is_live", link->is_live, text);
        put_name("round_trip_us", text);
        strbuf_format(text, "%.1f", (double)link->round_trip_ns / NS_PER_US);
    }
    strbuf_put(text, "}");
}

static void put_partitions(const struct endpoint_snapshot *snapshot, struct strbuf *text)
{
    uint64_t hidden = 0;
    bool is_first = true;
    put_name("partitions", text);
    strbuf_put(text, "[");
    for (size_t shard = 0; shard < snapshot->count; shard++) {
        const struct stats_snapshot *view = snapshot->views[shard];
        hidden += view->partitions_hidden;
        for (size_t index = 0; index < view->partition_count; index++) {
            strbuf_put(text, is_first ? "" : ",");
            put_partition(&view->partitions[index], text);
            is_first = false;
        }
    }
    strbuf_put(text, "]");
    put_number("partitions_hidden", hidden, text);
}

void endpoint_put_status(struct endpoint_snapshot *snapshot,
                         const struct server_info *info,
                         struct strbuf *text)
{
    ASSERT(info->peer_count <= CONFIG_NODES_MAX);
    strbuf_put(text, "{");
    put_number("node", info->node, text);
    put_string("cluster", info->cluster, text);
    put_string("version", info->version, text);
    put_offset("time_ms", info->time_ms, text);
    put_number("uptime_ms", info->uptime_ms, text);
    const char *unready = endpoint_unready_reason(snapshot, info);
    put_flag("is_ready", !unready, text);
    put_string("unready", unready ? unready : "", text);
    put_string("client_address", info->client_address, text);
    put_number("clients", info->clients, text);
    put_number("memory_bytes", info->memory_bytes, text);
    put_number("bytes_received", info->bytes_received, text);
    put_number("bytes_sent", info->bytes_sent, text);
    put_name("requests", text);
    strbuf_put(text, "{");
    for (int kind = 0; kind < STATS_REQUEST_COUNT; kind++) {
        put_requests(snapshot, (enum stats_request)kind, text);
    }
    strbuf_put(text, "}");
    put_name("shards", text);
    for (size_t shard = 0; shard < snapshot->count; shard++) {
        strbuf_put(text, shard == 0 ? "[" : ",");
        put_shard(snapshot->views[shard], text);
    }
    strbuf_put(text, "]");
    put_name("peers", text);
    strbuf_put(text, "[");
    for (size_t index = 0; index < info->peer_count; index++) {
        strbuf_put(text, index > 0 ? "," : "");
        put_peer(snapshot, &info->peers[index], text);
    }
    strbuf_put(text, "]");
    put_partitions(snapshot, text);
    strbuf_put(text, "}\n");
}

const char *endpoint_unready_reason(const struct endpoint_snapshot *snapshot,
                                    const struct server_info *info)
{
    if (info->is_stopping) {
        return "the node is stopping";
    }
    for (size_t index = 0; index < snapshot->count; index++) {
        if (snapshot->views[index]->unready_reason[0] != '\0') {
            return snapshot->views[index]->unready_reason;
        }
    }
    return snapshot->views[0]->time_ns > 0 ? NULL : "the node is starting";
}

void endpoint_snapshot(struct stats *stats, struct endpoint_snapshot *ret_snapshot)
{
    ret_snapshot->count = stats_slot_count(stats);
    ASSERT(ret_snapshot->count <= DIR_SHARDS_MAX);
    for (size_t index = 0; index < ret_snapshot->count; index++) {
        ret_snapshot->views[index] = stats_read(stats, index);
    }
}
