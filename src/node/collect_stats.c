/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects a shard's replica and peer statistics. Uses only values that are cheap to read, because
 * it runs several times a second for up to thousands of partitions.
 */
#include <inttypes.h>
#include <string.h>

#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"
#include "segment/log.h"

ASSERT_STATIC(offsetof(struct wire_produce_answer, error) == 0, "error must be the first field");
ASSERT_STATIC(offsetof(struct wire_fetch_answer, error) == 0, "error must be the first field");
ASSERT_STATIC(offsetof(struct wire_find_offset_answer, error) == 0,
              "error must be the first field");
ASSERT_STATIC(offsetof(struct wire_metadata_answer, error) == 0, "error must be the first field");
ASSERT_STATIC(offsetof(struct wire_producer_id_answer, error) == 0,
              "error must be the first field");
ASSERT_STATIC(offsetof(struct wire_log_answer, error) == 0, "error must be the first field");
ASSERT_STATIC(offsetof(struct wire_topic_answer, error) == 0, "error must be the first field");
ASSERT_STATIC(offsetof(struct wire_node_status_answer, error) == 0,
              "error must be the first field");

static enum board_role role_of(const struct replica *replica)
{
    ASSERT(replica->role <= REPLICA_STOPPED);

    switch (replica->role) {
    case REPLICA_LEADER:
        return BOARD_ROLE_LEADER;
    case REPLICA_CANDIDATE:
        return BOARD_ROLE_CANDIDATE;
    case REPLICA_STOPPED:
        return BOARD_ROLE_FAILED;
    case REPLICA_FOLLOWER:
        break;
    }
    return replica->number == QUORUM_NO_MEMBER ? BOARD_ROLE_LEARNER : BOARD_ROLE_FOLLOWER;
}

static uint64_t silence_ns(const struct station *station, const struct neighbour *neighbour)
{
    ASSERT(station->now_ns > 0);

    uint64_t heard_ns = neighbour ? neighbour->heard_ns : 0;
    return station->now_ns > heard_ns ? station->now_ns - heard_ns : 0;
}

static void followers_fill(const struct resident *resident, struct board_partition *row)
{
    struct station *station = resident->station;
    const struct replica *replica = member_replica(resident->member);
    ASSERT(replica->role == REPLICA_LEADER);

    for (int32_t peer = 0; peer < replica->peer_count && row->follower_count < QUORUM_MEMBERS_MAX;
         peer++) {
        struct node_id node = replica_peer(replica, peer)->node;
        const struct neighbour *neighbour = station_neighbour(station, node);
        if (peer == replica->peer) {
            continue;
        }
        bool is_behind = replica->matches[peer] < replica->committed;
        row->followers[row->follower_count++] = (struct board_follower){
            .node = (uint32_t)node.value,
            .is_live = neighbour && beats_is_alive(neighbour),
            .is_learner = peer >= replica->set.member_count,
            .end = replica->matches[peer] < 0 ? 0 : replica->matches[peer],
            .lag_ns = is_behind ? silence_ns(station, neighbour) + 1 : 0,
        };
    }
}

/* Parse "<topic>-<partition>" into @row. */
static void name_fill(const char *name, struct board_partition *row)
{
    const char *dash = strrchr(name, '-');
    ASSERT(dash && dash > name);

    size_t count = (size_t)(dash - name);
    count = count < sizeof row->topic ? count : sizeof row->topic - 1;
    memcpy(row->topic, name, count);
    for (const char *digit = dash + 1; *digit >= '0' && *digit <= '9'; digit++) {
        row->number = row->number * 10 + (uint32_t)(*digit - '0');
    }
}

static void resident_show(const struct resident *resident, struct board_partition *row)
{
    const struct partition *partition = resident->partition;
    const struct replica *replica = member_replica(resident->member);
    ASSERT(partition->offset_start <= partition->offset_end);

    name_fill(partition->name, row);
    row->role = role_of(replica);
    row->epoch = replica->promise > 0 ? replica->promise : 0;
    row->leader = (uint32_t)resident_leader(resident).value;
    row->start = partition->offset_start;
    row->commit = partition->offset_committed;
    row->end = partition->offset_end;
    row->aside = partition->aside;
    row->bytes = segment_log_bytes(partition->segments);
    row->is_suspect = replica->is_asking || replica->role == REPLICA_STOPPED ||
                      replica_is_suspect(replica) ||
                      quorum_position_compare(replica->had, epochs_position(&replica->epochs)) > 0;
    const struct segment_end written = segment_log_end(partition->segments); /* PAR-9 */
    row->has_digest = written.offset > 0;
    row->digest_offset = written.offset;
    row->digest = written.digest;
    if (replica->role == REPLICA_LEADER) {
        followers_fill(resident, row);
    }
}

static void journal_show(const struct station *station)
{
    struct shard_counters counters;
    struct board_journal *journal = &station->numbers->journal;
    shard_count(station->shard, &counters);
    ASSERT(counters.appends >= journal->append_count);

    journal->append_count = counters.appends;
    journal->append_bytes = counters.append_bytes;
    journal->flush_count = counters.flushes;
    journal->flush_bytes = counters.flush_bytes;
    journal->roll_count = counters.journal_files;
    journal->active_bytes = counters.journal_bytes;
    station->numbers->cache_bytes = counters.cache_bytes;
    station->numbers->aside =
        station->index == 0 ? station->node->folder->aside + station->node->folder->quarantined : 0;
}

void station_show(const struct station *station, struct board_slot *slot)
{
    ASSERT(station->neighbour_count <= CLUSTER_SEATS_MAX);

    if (station->numbers) {
        journal_show(station);
    }

    for (const struct resident *one = station->all; one; one = one->all_next) {
        struct board_partition *row = board_add_partition(slot);
        if (row) {
            resident_show(one, row);
        }
    }
    for (uint32_t index = 0; index < station->neighbour_count; index++) {
        const struct neighbour *neighbour = &station->neighbours[index];
        struct board_link *link = board_add_link(slot);
        if (link) {
            *link = (struct board_link){.node = (uint32_t)neighbour->member.node.value,
                                        .is_live = beats_is_alive(neighbour),
                                        .silent_ns = silence_ns(station, neighbour),
                                        .round_trip_ns = neighbour->round_trip_ns};
        }
    }
    if (station->office && station->node->identity->state != IDENTITY_FORMED) {
        const struct pyr_error pending = bootstrap_pending_error(station);
        board_wait_for(slot, pending.message);
    }
}

static enum board_request group_of(enum wire_kind kind)
{
    ASSERT(!wire_is_peer(kind));

    switch ((uint32_t)kind) {
    case WIRE_PRODUCE:
        return BOARD_REQUEST_PRODUCE;
    case WIRE_FETCH:
        return BOARD_REQUEST_FETCH;
    case WIRE_METADATA:
    case WIRE_FIND_OFFSET:
    case WIRE_PRODUCER_ID:
    case WIRE_NODE_STATUS:
        return BOARD_REQUEST_META;
    default:
        return BOARD_REQUEST_ADMIN;
    }
}

void station_count(struct station *station,
                   const struct request *request,
                   const struct wire_message *answer)
{
    /* The error code is the first field of every response. */
    enum pyr_err err = answer->as.outcome.error;
    struct board_answer count = {.is_failed = err != PYR_OK,
                                 .latency_ns = io_now_mono_ns(station->io) - request->since_ns};
    ASSERT((int)answer->kind == (int)request->kind + 1);

    if (!station->numbers) {
        return;
    }
    if (request->kind == WIRE_PRODUCE && err == PYR_OK) {
        const struct wire_produce_answer *body = &answer->as.produce_answer;
        count.records =
            body->offset_end > body->offset ? (uint64_t)(body->offset_end - body->offset) : 0;
        count.bytes = request->as.produce.batch.count;
    }
    if (request->kind == WIRE_FETCH) {
        count.bytes = answer->payload.count;
    }
    board_count(station->numbers, group_of(request->kind), &count);
}
