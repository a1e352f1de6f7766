/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster/group_clients.h"

#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "group/host/coordinator.h"
#include "group/offsets.h"
#include "lib/case.h"
#include "partition/datadir/datadir.h"

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

enum { TRIES = 60, SESSION_MS = 6000, REBALANCE_MS = 5000, WAIT_MS = 300 };

/* -- Requests -- */

/* Return the coordinator named in the group response @response, or -1. */
static int32_t leader_of(const struct wire_message *response)
{
    switch ((uint32_t)response->kind) {
    case WIRE_OFFSETS_COMMIT_RESPONSE:
    case WIRE_OFFSETS_FETCH_RESPONSE:
        return response->as.offsets_response.leader.value - 1;
    case WIRE_GROUP_JOIN_RESPONSE:
        return response->as.group_join_response.leader.value - 1;
    case WIRE_GROUP_SYNC_RESPONSE:
        return response->as.group_sync_response.leader.value - 1;
    case WIRE_GROUP_LIST_RESPONSE:
        return response->as.group_list_response.leader.value - 1;
    case WIRE_GROUP_DESCRIBE_RESPONSE:
        return response->as.group_describe_response.leader.value - 1;
    default:
        return response->as.group_response.leader.value - 1;
    }
}

bool readers_ask(struct readers *readers,
                 struct wire_message *request,
                 struct wire_message *ret_response)
{
    request->shard = readers->shard;
    for (int32_t tries = 0; tries < TRIES; tries++) {
        int32_t node = readers->coordinator;
        bool is_answered =
            cluster_sim_is_up(readers->cluster, node) &&
            cluster_sim_request(readers->cluster, node, request, 7 * S, ret_response);
        enum pyr_err err = is_answered ? ret_response->as.outcome.error : PYR_ERR_NOT_LEADER;
        if (err != PYR_ERR_NOT_LEADER && err != PYR_ERR_BUSY && err != PYR_ERR_TIMEOUT) {
            return true;
        }
        int32_t leader = is_answered ? leader_of(ret_response) : -1;
        readers->coordinator = leader >= 0 ? leader : (node + 1) % readers->nodes;
        cluster_sim_run(readers->cluster, 50 * MS);
    }
    return false;
}

/* Find the partition that stores the group. Return false if it is not known yet. */
static bool log_find(struct readers *readers)
{
    struct wire_topic_name names[1] = {{.name = bytes_of_text(OFFSETS_TOPIC)}};
    struct wire_message request = {.kind = WIRE_METADATA,
                                   .as.metadata = {.topics = names, .topic_count = 1}};
    struct wire_message response;
    if (!cluster_sim_request(readers->cluster, 0, &request, S, &response) ||
        response.as.metadata_response.topic_count != 1 ||
        response.as.metadata_response.topics[0].partition_count == 0) {
        return false;
    }
    const struct wire_topic *found = &response.as.metadata_response.topics[0];
    int32_t number =
        offsets_partition(bytes_of_text(readers->group), (int32_t)found->partition_count);
    char name[32];
    (void)snprintf(name, sizeof name, OFFSETS_TOPIC "-%d", (int)number);
    readers->log = found->partitions[number].log;
    memcpy(readers->topic.value, found->topic.value, TOPIC_ID_BYTES);
    readers->shard = dir_shard_key(name);
    return true;
}

void readers_begin(struct readers *readers,
                   struct cluster_sim *cluster,
                   int32_t nodes,
                   const char *group)
{
    *readers = (struct readers){.cluster = cluster, .nodes = nodes, .group = group};
    for (uint32_t partition = 0; partition < READER_PARTITIONS; partition++) {
        readers->committed[partition] = -1;
    }
    for (int32_t tries = 0; tries < TRIES; tries++) {
        struct wire_message response;
        struct wire_message request = {.kind = WIRE_TOPIC_CREATE,
                                       .as.topic_create = {.request = {{200}},
                                                           .name = bytes_of_text(OFFSETS_TOPIC),
                                                           .timeout_ms = 5000}};
        if (cluster_sim_request(cluster, tries % nodes, &request, 6 * S, &response) &&
            response.as.topic_response.error == PYR_OK) {
            break;
        }
        cluster_sim_run(cluster, 100 * MS);
    }
    cluster_sim_run(cluster, S);
    CHECK(log_find(readers));
}

/* -- Joining -- */

/* Record the generation and members in the join response. */
static void record_join(struct readers *readers,
                        struct reader *reader,
                        const struct wire_group_join_response *response)
{
    CHECK(response->generation > 0 && response->generation < GENERATIONS_MAX);
    reader->generation_old = reader->generation;
    reader->generation = response->generation;
    reader->is_leader = bytes_equal(response->group_leader, bytes_of_text(reader->id));
    reader->is_assigned = response->has_assignment;
    reader->members = 0;
    for (uint32_t index = 0; index < response->member_count; index++) {
        struct bytes id = response->members[index].member;
        CHECK(index < READERS_MAX * 2 && id.count < sizeof reader->id);
        memcpy(reader->member_ids[reader->members], id.data, id.count);
        reader->member_ids[reader->members++][id.count] = '\0';
    }
    if (response->generation > readers->generation_max) {
        readers->generation_max = response->generation;
    }
    reader->state = READER_SYNCING;
}

static enum wire_verdict join_step(struct readers *readers, struct reader *reader, uint32_t number)
{
    struct wire_group_protocol protocols[1] = {{bytes_of_text("bits"), bytes_of_text("all")}};
    struct wire_message response;
    if (reader->state == READER_OUT) {
        (void)snprintf(reader->id, sizeof reader->id, "r%u-%u", number, reader->ids++);
        reader->is_new = true;
        reader->state = READER_JOINING;
    }
    struct wire_message request = {.kind = WIRE_GROUP_JOIN,
                                   .as.group_join = {.log = readers->log,
                                                     .group = bytes_of_text(readers->group),
                                                     .member = bytes_of_text(reader->id),
                                                     .is_new = reader->is_new,
                                                     .instance = bytes_of_text(reader->instance),
                                                     .client = bytes_of_text("test"),
                                                     .session_ms = SESSION_MS,
                                                     .rebalance_ms = REBALANCE_MS,
                                                     .wait_ms = WAIT_MS,
                                                     .type = bytes_of_text("consumer"),
                                                     .protocols = protocols,
                                                     .protocol_count = 1}};
    if (!readers_ask(readers, &request, &response)) {
        return WIRE_VERDICT_WAIT;
    }
    enum wire_verdict verdict = (enum wire_verdict)response.as.group_join_response.verdict;
    if (verdict == WIRE_VERDICT_DONE) {
        record_join(readers, reader, &response.as.group_join_response);
    }
    return verdict;
}

/* -- Assignment -- */

/* Record that member @number was assigned the partitions in @bits for its generation. */
static void record_assignment(struct readers *readers, uint32_t number, uint8_t bits)
{
    struct reader *reader = &readers->all[number];
    uint8_t *owners = readers->owners[reader->generation];
    for (uint32_t partition = 0; partition < READER_PARTITIONS; partition++) {
        if ((bits >> partition & 1) != 0) {
            uint8_t owner = (uint8_t)(number + 1);
            /* One owner per generation. */
            CHECK(owners[partition] == 0 || owners[partition] == owner);
            owners[partition] = owner;
        }
    }
    readers->assigned_count++;
    reader->owned = bits;
    reader->state = READER_IN;
}

static enum wire_verdict sync_step(struct readers *readers, struct reader *reader, uint32_t number)
{
    struct wire_group_assignment shares[READERS_MAX * 2];
    uint8_t bits[READERS_MAX * 2] = {0};
    struct wire_message response;
    for (uint32_t index = 0; index < reader->members; index++) {
        for (uint32_t partition = 0; partition < READER_PARTITIONS; partition++) {
            bool is_its = partition % reader->members == index;
            bits[index] |= (uint8_t)(is_its ? 1U << partition : 0);
        }
        shares[index] = (struct wire_group_assignment){bytes_of_text(reader->member_ids[index]),
                                                       {&bits[index], 1}};
    }
    bool is_sharing = reader->is_leader && !reader->is_assigned;
    struct wire_message request = {
        .kind = WIRE_GROUP_SYNC,
        .as.group_sync = {.log = readers->log,
                          .group = bytes_of_text(readers->group),
                          .member = bytes_of_text(reader->id),
                          .instance = bytes_of_text(reader->instance),
                          .generation = reader->generation,
                          .wait_ms = WAIT_MS,
                          .shares = shares,
                          .share_count = is_sharing ? reader->members : 0}};
    if (!readers_ask(readers, &request, &response)) {
        return WIRE_VERDICT_WAIT;
    }
    const struct wire_group_sync_response *body = &response.as.group_sync_response;
    if (body->verdict == WIRE_VERDICT_DONE) {
        record_assignment(readers, number,
                          body->assignment.count > 0 ? body->assignment.data[0] : 0);
    }
    return (enum wire_verdict)body->verdict;
}

/* -- Reading -- */

int64_t readers_offset(struct readers *readers, uint32_t partition)
{
    struct wire_group_offset row = {.partition = (int32_t)partition};
    struct wire_message response;
    row.topic = readers->topic;
    struct wire_message request = {.kind = WIRE_OFFSETS_FETCH,
                                   .as.offsets = {.group = bytes_of_text(readers->group),
                                                  .offsets = &row,
                                                  .offset_count = 1,
                                                  .log = readers->log}};
    if (!readers_ask(readers, &request, &response)) {
        return -2;
    }
    CHECK_INT(response.as.offsets_response.error, PYR_OK);
    int64_t offset = response.as.offsets_response.offsets[0].offset;
    CHECK(offset >= readers->committed[partition]); /* Committed offsets never decrease. */
    readers->committed[partition] = offset;
    return offset;
}

/* Commit @offset for @partition as @reader in @generation. */
static enum wire_verdict commit(struct readers *readers,
                                const struct reader *reader,
                                int32_t generation,
                                uint32_t partition,
                                int64_t offset)
{
    struct wire_group_offset row = {.partition = (int32_t)partition, .offset = offset};
    struct wire_message response;
    row.topic = readers->topic;
    struct wire_message request = {.kind = WIRE_OFFSETS_COMMIT,
                                   .as.offsets = {.group = bytes_of_text(readers->group),
                                                  .offsets = &row,
                                                  .offset_count = 1,
                                                  .log = readers->log,
                                                  .member = bytes_of_text(reader->id),
                                                  .instance = bytes_of_text(reader->instance),
                                                  .generation = generation}};
    if (!readers_ask(readers, &request, &response)) {
        return WIRE_VERDICT_WAIT;
    }
    return (enum wire_verdict)response.as.offsets_response.verdict;
}

/* Advance the offset of the next partition, if @reader owns it, and send a heartbeat. */
static enum wire_verdict read_step(struct readers *readers, struct reader *reader)
{
    uint32_t partition = reader->turn++ % READER_PARTITIONS;
    struct wire_message response;
    if ((reader->owned >> partition & 1) != 0) {
        int64_t offset = readers_offset(readers, partition);
        if (offset == -2) {
            return WIRE_VERDICT_WAIT;
        }
        enum wire_verdict verdict =
            commit(readers, reader, reader->generation, partition, offset + 1);
        readers->committed[partition] += verdict == WIRE_VERDICT_DONE;
        readers->commit_count += verdict == WIRE_VERDICT_DONE;
        if (verdict != WIRE_VERDICT_DONE) {
            return verdict;
        }
    }
    struct wire_message request = {.kind = WIRE_GROUP_HEARTBEAT,
                                   .as.group_request = {.log = readers->log,
                                                        .group = bytes_of_text(readers->group),
                                                        .member = bytes_of_text(reader->id),
                                                        .instance = bytes_of_text(reader->instance),
                                                        .generation = reader->generation}};
    return readers_ask(readers, &request, &response)
               ? (enum wire_verdict)response.as.group_response.verdict
               : WIRE_VERDICT_WAIT;
}

void reader_resend_old_commit(struct readers *readers, uint32_t number)
{
    const struct reader *reader = &readers->all[number];
    if (reader->state != READER_IN || reader->generation_old == 0 ||
        reader->generation_old == reader->generation) {
        return;
    }
    enum wire_verdict verdict = commit(readers, reader, reader->generation_old, 0, 0);
    readers->refused_count += verdict != WIRE_VERDICT_WAIT;
    CHECK(verdict != WIRE_VERDICT_DONE);
}

/* -- Steps -- */

enum wire_verdict reader_step(struct readers *readers, uint32_t number)
{
    struct reader *reader = &readers->all[number];
    enum wire_verdict verdict = WIRE_VERDICT_WAIT;
    switch (reader->state) {
    case READER_OUT:
    case READER_JOINING:
        verdict = join_step(readers, reader, number);
        reader->is_new = reader->is_new && verdict == WIRE_VERDICT_WAIT;
        break;
    case READER_SYNCING:
        verdict = sync_step(readers, reader, number);
        break;
    case READER_IN:
        verdict = read_step(readers, reader);
        break;
    }
    if (verdict == WIRE_VERDICT_REJOIN || verdict == WIRE_VERDICT_OLD) {
        reader->state = READER_JOINING;
    } else if (verdict == WIRE_VERDICT_NO_MEMBER || verdict == WIRE_VERDICT_FENCED) {
        reader->state = READER_OUT;
    }
    return verdict;
}

void reader_leave(struct readers *readers, uint32_t number)
{
    struct reader *reader = &readers->all[number];
    struct wire_message response;
    struct wire_message request = {.kind = WIRE_GROUP_LEAVE,
                                   .as.group_request = {.log = readers->log,
                                                        .group = bytes_of_text(readers->group),
                                                        .member = bytes_of_text(reader->id)}};
    if (reader->state != READER_OUT) {
        (void)readers_ask(readers, &request, &response);
        reader->state = READER_OUT;
    }
}

enum pyr_err readers_reset(struct readers *readers,
                           enum wire_kind kind,
                           int64_t offset,
                           bool evicts_members)
{
    const struct wire_group_offset row = {.topic = readers->topic, .offset = offset};
    struct wire_message response;
    struct wire_message request = {.kind = kind,
                                   .as.offsets = {.log = readers->log,
                                                  .group = bytes_of_text(readers->group),
                                                  .generation = WIRE_GENERATION_RESET,
                                                  .offsets = &row,
                                                  .offset_count = offset < 0 ? 0 : 1,
                                                  .evicts_members = evicts_members}};

    CHECK(readers_ask(readers, &request, &response));
    if (response.as.outcome.error == PYR_OK && offset >= 0) {
        readers->committed[0] = offset;
    }
    return response.as.outcome.error;
}

void readers_store(struct readers *readers,
                   int32_t number,
                   const struct wire_group_offset *rows,
                   size_t count)
{
    static uint8_t memory[MIB];
    uint32_t shard = readers->shard % cluster_sim_shard_count(readers->cluster, number);
    struct hosted_partition *hosted =
        hosted_find(cluster_sim_broker(readers->cluster, number, shard), &readers->log);
    const struct group_commit wanted = {.group = bytes_of_text(readers->group),
                                        .rows = rows,
                                        .row_count = count,
                                        .now_ms = partition_now_ms(hosted->partition)};
    struct offsets_batch batch;
    struct replica_response response;
    CHECK_INT(offsets_commit(groups_of(hosted)->offsets, &wanted,
                             (struct bytes_mut){memory, sizeof memory}, &batch, nullptr),
              PYR_OK);
    CHECK_INT(hosted_append(hosted, batch.batch, -1, &response, nullptr), PYR_OK);
    cluster_sim_step_shard(readers->cluster, number, shard);
    for (int round = 0; offsets_end(groups_of(hosted)->offsets) < response.proposal.offset_end;
         round++) {
        CHECK(round < 1000);
        cluster_sim_run(readers->cluster, 2 * MS);
    }
}
