/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles NODE_STATUS, which returns a shard's status as JSON.
 *
 * Each shard responds for itself, so a hung shard is visible. Partitions are paginated by hash
 * bucket, with the cursor in "next", so every replica that exists throughout is listed exactly
 * once.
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

enum { BUCKET_BITS = 4 }; /* Significant bits of a bucket's bound. */

/* Return the upper bound of the bucket that contains @ns. */
static uint64_t bucket_last(uint64_t ns)
{
    uint32_t shift = 0;
    while (ns >> shift >> BUCKET_BITS > 0) {
        shift++;
    }
    ASSERT(shift < 64);
    return (((ns >> shift) + 1) << shift) - 1;
}

static void put_times(const char *name, const struct histogram *times, struct text *text)
{
    struct histogram_bucket fine;
    uint64_t last = 0;
    uint64_t count = 0;
    size_t cursor = 0;
    text_format(text, "\"%s\":{\"count\":%" PRIu64 ",\"sum\":%" PRIu64 ",\"buckets\":[", name,
                times->count, times->sum);
    while (histogram_next(times, &cursor, &fine)) {
        if (count > 0 && bucket_last(fine.first) != last) {
            text_format(text, "[%" PRIu64 ",%" PRIu64 "],", last, count);
            count = 0;
        }
        last = bucket_last(fine.first);
        count += fine.count;
    }
    if (count > 0) {
        text_format(text, "[%" PRIu64 ",%" PRIu64 "]", last, count);
    }
    text_put(text, "]}");
}

/* -- The shard -- */

static void put_journal(const struct station *station, struct text *text)
{
    const struct board_numbers *numbers = station->numbers;
    struct shard_counters counters;
    shard_count(station->shard, &counters);
    ASSERT(numbers != NULL);
    text_format(text,
                ",\"cache_bytes\":%" PRIu64 ",\"cache_bytes_max\":%" PRIu64
                ",\"wal\":{\"appends\":%" PRIu64 ",\"append_bytes\":%" PRIu64
                ",\"flushes\":%" PRIu64 ",\"flush_bytes\":%" PRIu64 ",\"waiting_ms\":%" PRIu64
                ",\"full_ms\":%" PRIu64 ",",
                counters.cache_bytes_unwritten, numbers->cache_bytes_max, counters.appends,
                counters.append_bytes, counters.flushes, counters.flush_bytes,
                counters.waiting_ns / NS_PER_MS, counters.full_ns / NS_PER_MS);
    put_times("append_ns", &numbers->journal.append_ns, text);
    text_put(text, ",");
    put_times("flush_ns", &numbers->journal.flush_ns, text);
    text_put(text, "}");
}

static void put_requests(const struct station *station, struct text *text)
{
    text_format(text, ",\"requests_waiting\":%" PRIu32 ",\"requests\":{", station->request_count);
    for (int kind = 0; kind < BOARD_REQUEST_COUNT; kind++) {
        const struct board_requests *requests = &station->numbers->requests[kind];
        text_format(text,
                    "%s\"%s\":{\"done\":%" PRIu64 ",\"failed\":%" PRIu64 ",\"records\":%" PRIu64
                    ",\"bytes\":%" PRIu64 ",",
                    kind > 0 ? "," : "", board_request_name((enum board_request)kind),
                    requests->done_count, requests->failed_count, requests->records,
                    requests->bytes);
        put_times("latency_ns", &requests->latency_ns, text);
        text_put(text, "}");
    }
    text_put(text, "}");
}

static void put_peers(const struct station *station, struct text *text)
{
    ASSERT(station->neighbour_count <= CLUSTER_SEATS_MAX);
    text_put(text, ",\"peers\":[");
    for (uint32_t index = 0; index < station->neighbour_count; index++) {
        const struct neighbour *neighbour = &station->neighbours[index];
        bool was_heard = neighbour->heard_ns > 0 && neighbour->heard_ns < station->now_ns;
        uint64_t silent_ns = was_heard ? station->now_ns - neighbour->heard_ns : 0;
        text_format(text,
                    "%s{\"node\":%" PRId32 ",\"is_live\":%s,\"silent_ms\":%" PRIu64
                    ",\"round_trip_ns\":%" PRIu64 "}",
                    index > 0 ? "," : "", neighbour->member.node.value,
                    beats_is_alive(neighbour) ? "true" : "false", silent_ns / NS_PER_MS,
                    neighbour->round_trip_ns);
    }
    text_put(text, "]");
}

/* -- Replicas -- */

/* Return whether @resident is a learner that will become a voter. */
static bool is_joining(const struct resident *resident)
{
    const struct station *station = resident->station;
    const struct office *office = station->office;
    /* It may be a permanent learner. */
    bool may_learn =
        office && office->log == resident && station->node->seat_count > METADATA_VOTERS_MAX;
    ASSERT(resident->member);
    return !may_learn && member_replica(resident->member)->number == QUORUM_NO_MEMBER;
}

static void put_resident(const struct resident *resident, struct text *text)
{
    static const char *const roles[] = {"follower", "candidate", "leader", "stopped"};
    const struct partition *partition = resident->partition;
    const struct replica *replica = member_replica(resident->member);
    int32_t promise = replica->promise > 0 ? replica->promise : 0;
    uint64_t since_ns = resident->station->now_ns - resident->leader_ns;
    struct pyr_error error;
    text_put(text, "{\"log\":");
    text_put_json_string(text, string_bytes(partition->name));
    ASSERT(replica->role < sizeof roles / sizeof *roles);
    text_format(text,
                ",\"role\":\"%s\",\"epoch\":%" PRId32 ",\"leader\":%" PRId32 ",\"start\":%" PRId64
                ",\"commit\":%" PRId64 ",\"end\":%" PRId64 ",\"since_ms\":%" PRIu64
                ",\"failed_elections\":%" PRIu32,
                roles[replica->role], promise, resident_leader(resident).value,
                partition->offset_start, partition->offset_committed, partition->offset_end,
                since_ns / NS_PER_MS, replica->failures);
    if (partition->aside > 0) {
        text_format(text, ",\"quarantine\":%" PRIu64, partition->aside);
    }
    if (is_joining(resident)) {
        text_put(text, ",\"joins\":1");
    }
    if (replica_is_suspect(replica)) {
        text_put(text, ",\"recovering\":1");
    }
    if (resident_is_unconfirmed(resident)) {
        text_put(text, ",\"unconfirmed\":1");
    }
    uint32_t unheard = replica_unheard(replica);
    uint32_t awaited = unheard != 0 ? unheard : replica_awaited(replica);
    if (awaited != 0) {
        text_format(text, ",\"awaits\":%" PRId32,
                    replica->set.members[__builtin_ctz(awaited)].node.value);
    }
    if (replica->set.half_count > 1) {
        text_put(text, ",\"changes\":1");
    }
    if (member_health(resident->member, &error) != PYR_OK) {
        text_put(text, ",\"error\":");
        text_put_json_string(text, string_bytes(error.message));
    }
    text_put(text, "}");
}

/* Write the replicas from hash bucket @chain onward, until the page is full. */
static void put_residents(struct station *station, int64_t chain, struct text *text)
{
    uint32_t rows = 0;
    ASSERT(chain >= 0);
    text_put(text, ",\"partitions\":[");
    while (chain < RESIDENT_CHAINS && rows < STATUS_ROWS_MAX &&
           text->count < WIRE_STATUS_BYTES_MAX / 2) {
        for (struct resident *one = station->residents[chain]; one; one = one->next) {
            text_put(text, rows++ > 0 ? "," : "");
            put_resident(one, text);
        }
        chain++;
    }
    text_put(text, "]");
    if (chain < RESIDENT_CHAINS) {
        text_format(text, ",\"next\":\"%" PRId64 "\"", chain);
    }
}

void status_answer(struct station *station, struct request *request, struct bytes subject)
{
    static const struct parse_range chains = {0, RESIDENT_CHAINS - 1};
    char word[WIRE_NAME_BYTES_MAX + 1];
    struct text text = text_of((char *)station->rows, WIRE_STATUS_BYTES_MAX);
    struct pyr_error error;
    int64_t chain = 0;
    ASSERT(request->kind == WIRE_NODE_STATUS);
    string_take(subject, word, sizeof word);
    if (subject.count > 0 && parse_number(word, chains, &chain, &error) != PYR_OK) {
        request_refuse(station, request, &error, (struct node_id){0});
        return;
    }
    text_format(&text,
                "{\"node\":%" PRId32 ",\"shard\":%" PRIu32 ",\"shards\":%" PRIu32
                ",\"now_ns\":%" PRIu64 ",\"wall_ms\":%" PRId64
                ",\"is_formed\":%s,\"is_stopping\":%s",
                station->node->self.node.value, station->index, station->node->folder->shards,
                station->now_ns, io_now_wall_ms(station->io),
                station->node->identity->state == IDENTITY_FORMED ? "true" : "false",
                station->is_stopping ? "true" : "false");
    const struct folder *folder = station->node->folder;
    if (station->index == 0 && folder->aside + folder->quarantined > 0) {
        text_format(&text, ",\"quarantine\":%" PRIu64, folder->aside + folder->quarantined);
    }
    if (station->numbers) {
        put_journal(station, &text);
        put_requests(station, &text);
    }
    put_peers(station, &text);
    put_residents(station, chain, &text);
    text_put(&text, "}");
    if (text.is_cut) {
        (void)err_set(&error, PYR_ERR_TOO_LARGE, "the node status does not fit into one response");
        request_refuse(station, request, &error, (struct node_id){0});
        return;
    }
    struct wire_message answer = {
        .kind = WIRE_NODE_STATUS_ANSWER,
        .as.node_status_answer = {.json = {(const uint8_t *)text.data, text.count}}};
    request_answer(station, request, &answer);
}
