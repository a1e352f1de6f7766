/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the client API against an in-process cluster: consumer groups, reassignment, producer
 * options and conditional appends.
 *
 * Covers client/consumer/consumer_group.c, client/consumer/poll.c, client/admin/groups.c and
 * client/admin/replicas.c.
 */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "pyralog.h"

#include "client/api.h"
#include "client/consumer/group_member.h"
#include "client/consumer/internal.h"
#include "client/producer/bulk.h"
#include "client/producer/partition_producer.h"
#include "cluster/api_fixture.h"
#include "lib/case.h"
#include "record/partitioner.h"
#include "server/dev_cluster.h"

/* In total, more unprocessed data than one connection can buffer. */
enum { LARGE_PARTITIONS = 48, LARGE_EACH = 6, LARGE_BYTES = 1 << 19, LARGE_FETCH_BYTES = 2 << 20 };

/* Check that the group committed a leader epoch for the first partition, and replace it with a
 * later one, as if the group had read from a leader whose records were lost. Return the offset. */
static int64_t committed_epoch_raise(struct client *client)
{
    struct client_coordinator coordinator;
    CHECK_INT(client_find_coordinator(client, "billing", false, 0, &coordinator, nullptr), PYR_OK);
    struct client_call call = {.target = CLIENT_LEADER,
                               .partition = coordinator.partition,
                               .is_idempotent = true};
    struct wire_message message = {
        .kind = WIRE_OFFSETS_FETCH,
        .as.offsets = {.log = coordinator.log, .group = bytes_of_text("billing")}};
    CHECK_INT(client_call_sync(client, &call, &message, nullptr, nullptr), PYR_OK);
    CHECK_INT(call.response.as.offsets_response.offset_count, PARTITIONS);
    struct wire_group_offset row = call.response.as.offsets_response.offsets[0];
    client_call_release(client, &call);
    CHECK(row.epoch > 0);

    row.epoch++;
    row.metadata = (struct bytes){0};
    message.kind = WIRE_OFFSETS_COMMIT;
    message.as.offsets.offsets = &row;
    message.as.offsets.offset_count = 1;
    CHECK_INT(client_call_sync(client, &call, &message, nullptr, nullptr), PYR_OK);
    client_call_release(client, &call);
    client_topic_close(client, coordinator.topic);
    return row.offset;
}

/* The committed offset is still within the log, so only its leader epoch reveals the loss. */
TEST(group, detects_truncation_when_it_resumes)
{
    struct fixture fixture;
    struct reader reader;
    struct pyr_batch batch = {0};
    int gap_count = 0;
    fixture_open(&fixture, 1);
    append(&fixture);
    reader_open(&reader, &fixture);
    for (int count = 0; count < POLLS_MAX && !is_read(&fixture); count++) {
        reader_poll(&reader, &fixture);
    }
    CHECK_INT(pyr_consumer_commit(reader.consumer, -1, nullptr), PYR_OK);
    CHECK_INT(pyr_consumer_close(reader.consumer, nullptr), PYR_OK);
    int64_t offset = committed_epoch_raise(fixture.client->client);

    reader_open(&reader, &fixture);
    for (int count = 0; count < POLLS_MAX && !batch.is_end; count++) {
        if (pyr_consumer_poll(reader.consumer, POLL_MS, &batch, nullptr) == PYR_OK &&
            batch.gap != PYR_GAP_NONE) {
            CHECK_INT(batch.gap, PYR_GAP_LOST);
            CHECK_INT(batch.partition, 0);
            CHECK(batch.gap_first < offset);
            gap_count++;
        }
    }
    CHECK_INT(gap_count, 1);
    CHECK_INT(pyr_consumer_close(reader.consumer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* When one of two members leaves cleanly, the other resumes at its offsets. No record is skipped or
 * read twice. */
SLOW_TEST(group, rebalances_when_a_member_leaves)
{
    struct fixture fixture;
    struct reader readers[2];
    fixture_open(&fixture, 3);
    reader_open(&readers[0], &fixture);
    reader_open(&readers[1], &fixture);

    bool is_shared = false;
    for (int count = 0; count < POLLS_MAX && !is_shared; count++) {
        reader_poll(&readers[0], &fixture);
        reader_poll(&readers[1], &fixture);
        is_shared = readers[0].assigned == PARTITIONS / 2 && readers[1].assigned == PARTITIONS / 2;
    }
    CHECK(is_shared);
    append(&fixture);
    for (int count = 0; count < POLLS_MAX && !is_read(&fixture); count++) {
        reader_poll(&readers[count % 2], &fixture);
    }
    CHECK_INT(pyr_consumer_commit(readers[0].consumer, -1, nullptr), PYR_OK);
    CHECK_INT(pyr_consumer_close(readers[0].consumer, nullptr), PYR_OK);
    append(&fixture);
    for (int count = 0; count < POLLS_MAX && !is_read(&fixture); count++) {
        reader_poll(&readers[1], &fixture);
    }

    CHECK_INT(readers[1].assigned, PARTITIONS);
    for (int number = 0; number < fixture.appended; number++) {
        CHECK_INT(fixture.seen[number], 1);
    }
    CHECK_INT(pyr_consumer_close(readers[1].consumer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* Return the paused partitions of @reader, as a bit for each. */
static unsigned paused_of(const struct reader *reader)
{
    struct pyr_progress partitions[PARTITIONS];
    size_t count = pyr_consumer_progress(reader->consumer, partitions, PARTITIONS);
    unsigned paused = 0;

    for (size_t index = 0; index < count; index++) {
        paused |= (unsigned)partitions[index].is_paused << partitions[index].partition;
    }
    return paused;
}

/* Poll @reader, and @other unless it is NULL, until @reader has @count partitions. */
static void await_assignment(struct fixture *fixture,
                             struct reader *reader,
                             struct reader *other,
                             int count)
{
    while (reader->assigned != count) {
        reader_poll(reader, fixture);
        if (other) {
            reader_poll(other, fixture);
        }
    }
}

SLOW_TEST(group, pause_survives_a_rebalance)
{
    struct fixture fixture;
    struct reader first;
    struct reader second;
    struct pyr_progress kept[PARTITIONS / 2];
    fixture_open(&fixture, 1);
    reader_open(&first, &fixture);
    await_assignment(&fixture, &first, nullptr, PARTITIONS);

    for (int32_t number = 0; number < PARTITIONS; number++) {
        pyr_consumer_pause(first.consumer, "orders", number);
    }
    reader_open(&second, &fixture);
    await_assignment(&fixture, &first, &second, PARTITIONS / 2);
    CHECK_INT(pyr_consumer_progress(first.consumer, kept, COUNT_OF(kept)), COUNT_OF(kept));
    CHECK_INT(paused_of(&first), 1U << kept[0].partition | 1U << kept[1].partition);

    /* A pause of the whole topic also covers the partitions that the member gets later. */
    pyr_consumer_pause(second.consumer, "orders", PYR_PARTITION_ALL);
    CHECK_INT(pyr_consumer_close(first.consumer, nullptr), PYR_OK);
    await_assignment(&fixture, &second, nullptr, PARTITIONS);
    CHECK_INT(paused_of(&second), (1U << PARTITIONS) - 1);

    CHECK_INT(pyr_consumer_close(second.consumer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* A later member reads only the records after the committed offsets. */
TEST(group, resumes_at_committed_offsets)
{
    struct fixture fixture;
    struct reader reader;
    fixture_open(&fixture, 3);
    append(&fixture);
    reader_open(&reader, &fixture);
    for (int count = 0; count < POLLS_MAX && !is_read(&fixture); count++) {
        reader_poll(&reader, &fixture);
    }
    commit_in_background(&reader);
    CHECK_INT(pyr_consumer_commit(reader.consumer, -1, nullptr), PYR_OK);
    CHECK_INT(pyr_consumer_leave(reader.consumer, -1, nullptr), PYR_OK);
    CHECK_INT(reader.assigned, 0);
    CHECK_INT(pyr_consumer_commit(reader.consumer, -1, nullptr), PYR_ERR_INVALID);
    CHECK_INT(pyr_consumer_close(reader.consumer, nullptr), PYR_OK);

    append(&fixture);
    reader_open(&reader, &fixture);
    for (int count = 0; count < POLLS_MAX && !is_read(&fixture); count++) {
        reader_poll(&reader, &fixture);
    }

    for (int number = 0; number < fixture.appended; number++) {
        CHECK_INT(fixture.seen[number], 1);
    }
    CHECK_INT(pyr_group_delete(fixture.client, "billing", nullptr), PYR_ERR_CONDITION);
    CHECK_INT(pyr_consumer_close(reader.consumer, nullptr), PYR_OK);
    CHECK_INT(pyr_group_delete(fixture.client, "billing", nullptr), PYR_OK);
    CHECK_INT(pyr_group_delete(fixture.client, "billing", nullptr), PYR_ERR_NOT_FOUND);
    fixture_close(&fixture);
}

/* A commit queued behind another one must complete when the consumer closes, even without a further
 * commit. */
TEST(group, close_completes_queued_commit)
{
    struct fixture fixture;
    struct reader reader;
    bool is_begun = false;
    fixture_open(&fixture, 3);
    fixture.is_manual = true;
    append(&fixture);
    reader_open(&reader, &fixture);
    for (int count = 0; count < POLLS_MAX && !is_read(&fixture); count++) {
        reader_poll(&reader, &fixture);
        commit_in_background(&reader);
        bool is_first =
            !is_begun && fixture.seen[0] + fixture.seen[1] + fixture.seen[2] + fixture.seen[3] > 0;
        if (is_first) {
            /* Let the remaining records arrive, so that reading them is faster than a commit. */
            (void)usleep(500000);
            is_begun = true;
        }
    }
    CHECK_INT(pyr_consumer_close(reader.consumer, nullptr), PYR_OK);

    append(&fixture);
    reader_open(&reader, &fixture);
    for (int count = 0; count < POLLS_MAX && !is_read(&fixture); count++) {
        reader_poll(&reader, &fixture);
    }

    for (int number = 0; number < fixture.appended; number++) {
        CHECK_INT(fixture.seen[number], 1);
    }
    CHECK_INT(pyr_consumer_close(reader.consumer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* A group starts at the log end, and its first member exits without committing. The next member
 * must start at that same offset, not at the current log end. */
TEST(group, stores_initial_position)
{
    struct fixture fixture;
    struct reader reader;
    fixture_open(&fixture, 3);
    append(&fixture);
    fixture.is_manual = true;
    fixture.begin = PYR_READ_END;
    reader_open(&reader, &fixture);
    struct pyr_batch batch = {0};
    for (int ends = 0; ends < PARTITIONS;) {
        enum pyr_err err = pyr_consumer_poll(reader.consumer, -1, &batch, nullptr);
        CHECK_INT(err, PYR_OK);
        CHECK_INT(batch.record_count, 0);
        ends += batch.is_partition_end;
    }
    memset(fixture.seen, 1, sizeof(int) * RECORDS); /* These records precede the start position. */

    append(&fixture);
    for (int count = 0; count < POLLS_MAX && !is_read(&fixture); count++) {
        reader_poll(&reader, &fixture);
    }
    CHECK_INT(pyr_consumer_close(reader.consumer, nullptr), PYR_OK); /* Without a commit. */
    memset(fixture.seen + RECORDS, 0, sizeof(int) * RECORDS);
    reader_open(&reader, &fixture);
    for (int count = 0; count < POLLS_MAX && !is_read(&fixture); count++) {
        reader_poll(&reader, &fixture);
    }

    CHECK(is_read(&fixture));
    CHECK_INT(pyr_consumer_close(reader.consumer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* Poll must report a permanent failure of automatic commits. Otherwise the application could read
 * for days and then reprocess everything after a restart. */
SLOW_TEST(group, reports_auto_commit_failure)
{
    struct fixture fixture;
    struct reader reader;
    struct pyr_error error = {0};
    struct pyr_batch batch;
    fixture_open(&fixture, 3);
    append(&fixture);
    reader_open(&reader, &fixture);
    while (!is_read(&fixture)) {
        reader_poll(&reader, &fixture);
    }

    struct source *source = &reader.consumer->sources[0];
    const struct client_assignment *share = source->assignment;
    struct client_assignment wrong = *share;
    wrong.number = UINT32_MAX; /* An invalid partition number. */
    source->assignment = &wrong;
    append(&fixture);
    enum pyr_err err = PYR_OK;
    for (int count = 0; count < POLLS_MAX && (err == PYR_OK || err == PYR_ERR_TIMEOUT); count++) {
        err = pyr_consumer_poll(reader.consumer, POLL_MS, &batch, &error);
    }
    CHECK_INT(err, PYR_ERR_INVALID);
    CHECK(strstr(error.message, "cannot commit the group's offsets: ") != nullptr);

    source->assignment = share;
    CHECK_INT(pyr_consumer_commit(reader.consumer, -1, nullptr), PYR_OK);
    err = pyr_consumer_poll(reader.consumer, 0, &batch, &error);
    CHECK(err == PYR_OK || err == PYR_ERR_TIMEOUT);
    CHECK_INT(pyr_consumer_close(reader.consumer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* Check that group "billing" has @lag on each partition. -1 means no committed offset. */
static void check_group(struct fixture *fixture, bool has_member, int64_t lag)
{
    struct pyr_group *group = nullptr;
    CHECK_INT(pyr_group_read(fixture->client, "billing", &group, nullptr), PYR_OK);
    CHECK_INT(group->state, has_member ? PYR_GROUP_STABLE : PYR_GROUP_EMPTY);
    CHECK_INT(group->member_count, has_member);
    CHECK_INT(group->partition_count, PARTITIONS);
    for (uint32_t number = 0; number < PARTITIONS; number++) {
        const struct pyr_group_partition *row = &group->partitions[number];
        CHECK_TEXT(row->topic, "orders");
        CHECK_INT(row->partition, number);
        CHECK(row->member == (has_member ? group->members : nullptr));
        CHECK(row->offset_end >= RECORDS / PARTITIONS);
        CHECK_INT(row->lag, lag);
        CHECK_INT(row->offset, lag < 0 ? -1 : row->offset_end - lag);
    }
    pyr_group_free(group);
}

/* Check that group "audit" lists topic "bills" until the topic is deleted. */
static void check_topic_deletion(struct fixture *fixture)
{
    struct pyr_group *group = nullptr;
    struct pyr_error error = {0};
    /* The first pass sees both topics, sorted by name. */
    for (size_t topics = 2; topics > 0; topics--) {
        CHECK_INT(pyr_group_read(fixture->client, "audit", &group, &error), PYR_OK);
        CHECK_INT(group->partition_count, topics);
        CHECK_TEXT(group->partitions[0].topic, topics == 2 ? "bills" : "orders");
        CHECK_TEXT(group->partitions[topics - 1].topic, "orders");
        CHECK_INT(group->partitions[topics - 1].partition, 1);
        CHECK_INT(group->partitions[topics - 1].lag, 0);
        pyr_group_free(group);
        CHECK(topics == 1 || pyr_topic_delete(fixture->client, "bills", &error) == PYR_OK);
    }
}

/* An admin client can read a group's lag without joining. It can reset offsets only while the group
 * is empty, because members would overwrite them. */
TEST(group, admin_describes_and_resets_offsets)
{
    enum { EACH = RECORDS / PARTITIONS };
    static struct fixture fixture;
    struct reader reader;
    struct pyr_groups *groups = nullptr;
    struct pyr_group *group = nullptr;
    struct pyr_error error = {0};
    fixture_open(&fixture, 1);
    CHECK_INT(pyr_groups_read(fixture.client, &groups, &error), PYR_OK);
    CHECK_INT(groups->group_count, 0);
    pyr_groups_free(groups);
    CHECK_INT(pyr_group_read(fixture.client, "billing", &group, &error), PYR_ERR_NOT_FOUND);
    CHECK_TEXT(error.message, "there is no group 'billing'");
    append(&fixture);
    fixture.is_manual = true;
    reader_open(&reader, &fixture);
    while (!is_read(&fixture)) {
        reader_poll(&reader, &fixture);
    }
    check_group(&fixture, true, -1);
    CHECK_INT(pyr_consumer_commit(reader.consumer, -1, &error), PYR_OK);
    check_group(&fixture, true, 0);
    CHECK_INT(pyr_group_reset(fixture.client, "billing", "orders", 0, PYR_READ_FIRST, &error),
              PYR_ERR_CONDITION);
    CHECK_TEXT(error.message, "group 'billing': the group has members");
    CHECK_INT(pyr_consumer_close(reader.consumer, nullptr), PYR_OK);
    append(&fixture);
    check_group(&fixture, false, EACH);

    CHECK_INT(pyr_group_reset_time(fixture.client, "billing", "orders", PYR_PARTITION_ALL,
                                   INT64_MAX, &error),
              PYR_OK);
    check_group(&fixture, false, 0);
    CHECK_INT(pyr_group_reset(fixture.client, "billing", "orders", 2, PYR_READ_FIRST, &error),
              PYR_OK);
    CHECK_INT(pyr_group_reset(fixture.client, "billing", "orders", 3, 7, &error), PYR_OK);
    CHECK_INT(pyr_group_read(fixture.client, "billing", &group, &error), PYR_OK);
    CHECK_INT(group->partitions[1].lag, 0);
    CHECK_INT(group->partitions[2].offset, 0);
    CHECK_INT(group->partitions[3].offset, 7);
    pyr_group_free(group);
    CHECK_INT(pyr_group_reset(fixture.client, "billing", "orders", PARTITIONS, 0, &error),
              PYR_ERR_INVALID);
    CHECK_INT(pyr_group_reset(fixture.client, "billing", "nothing", 0, 0, &error),
              PYR_ERR_NOT_FOUND);

    CHECK_INT(pyr_group_reset(fixture.client, "audit", "orders", 1, PYR_READ_END, &error), PYR_OK);
    CHECK_INT(pyr_groups_read(fixture.client, &groups, &error), PYR_OK);
    CHECK_INT(groups->group_count, 2);
    CHECK_TEXT(groups->groups[0].name, "audit");
    CHECK_TEXT(groups->groups[1].name, "billing");
    CHECK_INT(groups->groups[1].member_count, 0);
    pyr_groups_free(groups);

    CHECK_INT(pyr_topic_create(fixture.client, "bills", nullptr, &error), PYR_OK);
    CHECK_INT(pyr_group_reset(fixture.client, "audit", "bills", PYR_PARTITION_ALL, 0, &error),
              PYR_OK);
    check_topic_deletion(&fixture);
    fixture_close(&fixture);
}

/* Wait until partition 0 of topic "few" has a leader and in-sync replicas on these two nodes. */
static void await_replicas(struct fixture *fixture, int32_t first, int32_t second)
{
    bool is_so = false;
    for (int tries = 0; !is_so && tries < POLLS_MAX; tries++) {
        struct pyr_replicas *copies = nullptr;
        CHECK_INT(pyr_replicas_read(fixture->client, "few", 0, &copies, nullptr), PYR_OK);
        const struct pyr_replica *rows = copies->replicas;
        is_so = !copies->is_moving && copies->replica_count == 2 && rows[0].node == first &&
                rows[1].node == second && rows[0].lag == 0 && rows[1].lag == 0 &&
                copies->leader > 0;
        pyr_replicas_free(copies);
        (void)usleep(is_so ? 0 : POLL_MS * 1000);
    }
    CHECK(is_so);
}

/* A client can reassign a partition and see when the move completes. No record is lost. */
TEST(copies, move_to_requested_nodes)
{
    static struct fixture fixture;
    struct pyr_topic_options topic = {0};
    struct pyr_replicas *copies = nullptr;
    struct pyr_producer *producer = nullptr;
    struct pyr_receipt receipt;
    struct pyr_error error = {0};
    const struct pyr_record record = {.value = "a", .value_bytes = 1};
    fixture_open(&fixture, 3);
    topic.replicas = 2;
    CHECK_INT(pyr_topic_create(fixture.client, "few", &topic, &error), PYR_OK);
    CHECK_INT(pyr_producer_open(fixture.client, "few", nullptr, &producer, &error), PYR_OK);
    CHECK_INT(pyr_producer_append(producer, 0, &record, &receipt, &error), PYR_OK);

    CHECK_INT(pyr_replicas_read(fixture.client, "few", 0, &copies, &error), PYR_OK);
    CHECK_INT(copies->replica_count, 2);
    CHECK(!copies->is_moving);
    int32_t stays = copies->replicas[0].node;
    int32_t goes = copies->replicas[1].node;
    int32_t comes = 1 + 2 + 3 - stays - goes;
    pyr_replicas_free(copies);
    const int32_t nodes[] = {comes, stays, goes};
    CHECK_INT(pyr_replicas_move(fixture.client, "few", 0, nodes, 3, &error), PYR_ERR_INVALID);
    CHECK_INT(pyr_replicas_move(fixture.client, "few", 1, nodes, 2, &error), PYR_ERR_INVALID);
    CHECK_INT(pyr_replicas_move(fixture.client, "none", 0, nodes, 2, &error), PYR_ERR_NOT_FOUND);
    CHECK_INT(pyr_replicas_move(fixture.client, "few", 0, nodes, 2, &error), PYR_OK);

    await_replicas(&fixture, comes, stays);
    CHECK_INT(pyr_producer_append(producer, 0, &record, &receipt, &error), PYR_OK);
    CHECK_INT(receipt.replicas_in_memory, 2);
    for (int turn = 0; turn < 2; turn++) { /* Make each replica the leader once. */
        int32_t next = turn == 0 ? comes : stays;
        CHECK_INT(pyr_leader_move(fixture.client, "few", 0, next, &error), PYR_OK);
        CHECK_INT(pyr_replicas_read(fixture.client, "few", 0, &copies, &error), PYR_OK);
        CHECK_INT(copies->leader, next);
        pyr_replicas_free(copies);
        CHECK_INT(pyr_producer_append(producer, 0, &record, &receipt, &error), PYR_OK);
    }
    CHECK_INT(pyr_leader_move(fixture.client, "few", 0, 0, &error), PYR_OK);
    CHECK_INT(pyr_leader_move(fixture.client, "few", 0, goes, &error), PYR_ERR_INVALID);
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* When partitions are added to a topic, open producers write to them and groups assign them. */
TEST(producer, follows_a_topic_that_grows)
{
    enum { MORE = PARTITIONS + 2 };
    static struct fixture fixture;
    static struct reader reader;
    struct pyr_error error = {0};
    struct pyr_receipt receipt = {0};
    const struct pyr_record record = {.value = &fixture.appended, .value_bytes = sizeof(int)};
    bool has_new = false;
    fixture_open(&fixture, 1);
    reader_open(&reader, &fixture);
    while (reader.assigned < PARTITIONS) {
        reader_poll(&reader, &fixture);
    }

    const struct pyr_topic_options options = {.partitions = MORE};
    CHECK_INT(pyr_topic_alter(fixture.client, "orders", &options, &error), PYR_OK);
    check_leader(&fixture, "orders", MORE - 1);

    for (int tries = 0; !has_new && tries < POLLS_MAX; tries++) {
        CHECK_INT(
            pyr_producer_append(fixture.producer, PYR_PARTITION_ANY, &record, &receipt, &error),
            PYR_OK);
        has_new = receipt.partition >= PARTITIONS;
    }
    CHECK(has_new);
    CHECK_INT(pyr_producer_partitions(fixture.producer), MORE);
    CHECK_INT(pyr_producer_append(fixture.producer, MORE - 1, &record, &receipt, &error), PYR_OK);
    CHECK_INT(pyr_producer_append(fixture.producer, MORE, &record, &receipt, &error),
              PYR_ERR_INVALID);
    while (reader.assigned < MORE) {
        reader_poll(&reader, &fixture);
    }
    CHECK_INT(pyr_consumer_close(reader.consumer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* A consumer positioned on deleted records is notified of the gap. */
TEST(consumer, reports_deleted_records)
{
    static struct fixture fixture;
    struct pyr_consumer *consumer = nullptr;
    struct pyr_batch batch = {0};
    struct pyr_error error = {0};
    fixture_open(&fixture, 1);
    append(&fixture);

    CHECK_INT(pyr_topic_delete_before(fixture.client, "orders", PARTITIONS, 1, &error),
              PYR_ERR_INVALID);
    CHECK_INT(pyr_topic_delete_before(fixture.client, "orders", 0, INT64_MAX, &error),
              PYR_ERR_OUT_OF_RANGE);
    CHECK_INT(pyr_topic_delete_before(fixture.client, "nothing", 0, 1, &error), PYR_ERR_NOT_FOUND);
    CHECK_INT(pyr_topic_delete_before(fixture.client, "orders", 0, 11, &error), PYR_OK);

    CHECK_INT(pyr_consumer_open(fixture.client, nullptr, &consumer, &error), PYR_OK);
    CHECK_INT(pyr_consumer_assign(consumer, "orders", 0, 1, -1, &error), PYR_OK);
    CHECK_INT(pyr_consumer_poll(consumer, SESSION_MS, &batch, &error), PYR_OK);
    CHECK_INT(batch.gap, PYR_GAP_DELETED);
    CHECK_INT(batch.offset_next, 11);
    CHECK_INT(pyr_consumer_poll(consumer, SESSION_MS, &batch, &error), PYR_OK);
    CHECK_INT(batch.records[0].offset, 11);
    CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* Prefetched records must not use up the receive buffer: an application that appends between two
 * polls still needs to receive the produce response. */
SLOW_TEST(consumer, prefetch_does_not_block_responses)
{
    struct fixture fixture;
    struct pyr_topic_options topic = {0};
    struct pyr_consumer_options options = {0};
    struct pyr_consumer *consumer = nullptr;
    struct pyr_producer *producer = nullptr;
    struct pyr_batch batch;
    void *value = calloc(1, LARGE_BYTES);
    const struct pyr_record record = {.value = value, .value_bytes = LARGE_BYTES};
    CHECK(value != nullptr);
    fixture_open(&fixture, 1); /* With one node, all traffic uses one connection. */
    topic.partitions = LARGE_PARTITIONS;
    CHECK_INT(pyr_topic_create(fixture.client, "large", &topic, nullptr), PYR_OK);
    check_leader(&fixture, "large", LARGE_PARTITIONS - 1);
    CHECK_INT(pyr_producer_open(fixture.client, "large", nullptr, &producer, nullptr), PYR_OK);
    for (int count = 0; count < LARGE_PARTITIONS * LARGE_EACH; count++) {
        CHECK_INT(
            pyr_producer_append(producer, count % LARGE_PARTITIONS, &record, nullptr, nullptr),
            PYR_OK);
    }

    options.fetch_bytes = LARGE_FETCH_BYTES;
    CHECK_INT(pyr_consumer_open(fixture.client, &options, &consumer, nullptr), PYR_OK);
    CHECK_INT(pyr_consumer_assign(consumer, "large", PYR_PARTITION_ALL, 0, -1, nullptr), PYR_OK);
    for (int count = 0; count < LARGE_PARTITIONS; count++) {
        CHECK_INT(pyr_consumer_poll(consumer, -1, &batch, nullptr), PYR_OK);
    }
    (void)usleep(1000000); /* Let the remaining fetch responses arrive. */
    for (int number = 0; number < PARTITIONS; number++) {
        const struct pyr_record small = {.value = "a", .value_bytes = 1};
        CHECK_INT(pyr_producer_append(fixture.producer, number, &small, nullptr, nullptr), PYR_OK);
    }

    CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
    free(value);
}

/* A failed conditional append of several records must not block concurrent or later appends of the
 * same producer. */
TEST(condition, failure_does_not_block_producer)
{
    struct fixture fixture;
    struct pyr_receipt receipt;
    const struct pyr_record records[3] = {{.key = "a", .key_bytes = 1}};
    struct pyr_append append = {.records = records, .record_count = 3, .has_expected_end = true};
    fixture_open(&fixture, 3);
    CHECK_INT(pyr_producer_append_batch(fixture.producer, 0, &append, &receipt, nullptr), PYR_OK);

    for (int turn = 0; turn < 3; turn++) {
        append.expected_end = 0;
        CHECK_INT(pyr_producer_start(fixture.producer, 0, records, nullptr, nullptr, nullptr),
                  PYR_OK);
        CHECK_INT(pyr_producer_append_batch(fixture.producer, 0, &append, nullptr, nullptr),
                  PYR_ERR_CONDITION);
        CHECK_INT(pyr_producer_append(fixture.producer, 0, records, &receipt, nullptr), PYR_OK);
        append.expected_end = receipt.offset_end;
        CHECK_INT(pyr_producer_append_batch(fixture.producer, 0, &append, &receipt, nullptr),
                  PYR_OK);
        CHECK_INT(receipt.offset_end - receipt.offset, 3);
    }

    /* The failures were already reported, so flush succeeds. */
    CHECK_INT(pyr_producer_flush(fixture.producer, -1, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* After a new writer fences the partition, the old one can neither write nor fence it back. */
TEST(condition, old_token_is_refused)
{
    struct fixture fixture;
    struct pyr_producer *writers[2];
    struct pyr_producer_options options = {0};
    struct pyr_error error;
    const struct pyr_record record = {.key = "a", .key_bytes = 1};
    fixture_open(&fixture, 3);
    for (int index = 0; index < 2; index++) {
        options.token = 7 + index;
        CHECK_INT(pyr_producer_open(fixture.client, "orders", &options, &writers[index], nullptr),
                  PYR_OK);
        CHECK_INT(pyr_producer_fence(writers[index], 1, &error), PYR_OK);
    }

    CHECK_INT(pyr_producer_append(writers[0], 1, &record, nullptr, &error), PYR_ERR_FENCED);
    CHECK(strncmp(error.message, "orders-1: ", strlen("orders-1: ")) == 0);
    CHECK_INT(pyr_producer_fence(writers[0], 1, nullptr), PYR_ERR_FENCED);
    CHECK_INT(pyr_producer_append(writers[1], 1, &record, nullptr, nullptr), PYR_OK);

    CHECK_INT(pyr_producer_close(writers[0], nullptr), PYR_OK);
    CHECK_INT(pyr_producer_close(writers[1], nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* Append @count records using a producer with @options, and fill in @receipts. */
static void append_with(struct fixture *fixture,
                        const struct pyr_producer_options *options,
                        struct pyr_receipt *receipts,
                        size_t count)
{
    struct pyr_producer *producer = nullptr;
    CHECK_INT(pyr_producer_open(fixture->client, "orders", options, &producer, nullptr), PYR_OK);
    for (size_t index = 0; index < count; index++) {
        const struct pyr_record record = {.timestamp_ms = 1000 * (1 + (int64_t)index),
                                          .key = "key",
                                          .key_bytes = 3,
                                          .value = "",
                                          .value_bytes = 0};
        CHECK_INT(
            pyr_producer_append(producer, PYR_PARTITION_ANY, &record, &receipts[index], nullptr),
            PYR_OK);
    }
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
}

static uint32_t last_partition(void *, const struct pyr_record *, uint32_t count)
{
    return count - 1;
}

/* Records with the same key go to one partition, unless another partitioner is selected. */
TEST(producer, uses_selected_partitioner)
{
    struct fixture fixture;
    struct pyr_producer_options options = {0};
    struct pyr_receipt by_key[PARTITIONS];
    struct pyr_receipt in_turn[PARTITIONS];
    struct pyr_receipt own[PARTITIONS];
    fixture_open(&fixture, 1);

    append_with(&fixture, &options, by_key, PARTITIONS);
    options.partitioner = PYR_PARTITIONER_ROUND_ROBIN;
    append_with(&fixture, &options, in_turn, PARTITIONS);
    options.partition_of = last_partition;
    append_with(&fixture, &options, own, PARTITIONS);

    for (uint32_t index = 0; index < PARTITIONS; index++) {
        CHECK_INT(by_key[index].partition, partitioner_partition(bytes_of_text("key"), PARTITIONS));
        CHECK_INT(in_turn[index].partition, (in_turn[0].partition + index) % PARTITIONS);
        CHECK_INT(own[index].partition, PARTITIONS - 1);
    }
    fixture_close(&fixture);
}

/* A receipt reports only the replicas that its acks setting waited for. The records can then be
 * read by timestamp at every read level. */
TEST(producer, honors_acks_setting)
{
    struct fixture fixture;
    struct pyr_producer_options options = {0};
    struct pyr_receipt receipts[PYR_ACKS_NONE + 1][2];
    fixture_open(&fixture, 3);
    options.partition_of = last_partition;

    for (int acks = PYR_ACKS_ALL; acks <= PYR_ACKS_NONE; acks++) {
        options.acks = (enum pyr_acks)acks;
        options.disables_idempotence = acks != PYR_ACKS_ALL;
        append_with(&fixture, &options, receipts[acks], 2);
    }

    CHECK(receipts[PYR_ACKS_ALL][1].replicas_durable >= 2);
    CHECK_INT(receipts[PYR_ACKS_LEADER][1].replicas_in_memory, 1);
    CHECK_INT(receipts[PYR_ACKS_LEADER][1].replicas_durable, 0);
    CHECK_INT(receipts[PYR_ACKS_NONE][1].replicas_in_memory, 0);
    for (int level = PYR_LEVEL_LEADER; level <= PYR_LEVEL_QUORUM; level++) {
        struct pyr_consumer_options wanted = {0};
        struct pyr_consumer *consumer = nullptr;
        struct pyr_batch batch = {0};
        wanted.level = (enum pyr_level)level;
        CHECK_INT(pyr_consumer_open(fixture.client, &wanted, &consumer, nullptr), PYR_OK);
        CHECK_INT(pyr_consumer_assign_time(consumer, "orders", PARTITIONS - 1, 1500, -1, nullptr),
                  PYR_OK);
        for (size_t count = 0; count < 5; count += batch.record_count) {
            CHECK_INT(pyr_consumer_poll(consumer, 30000, &batch, nullptr), PYR_OK);
            CHECK(count > 0 || batch.records[0].offset == receipts[PYR_ACKS_ALL][1].offset);
        }
        CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
    }
    fixture_close(&fixture);
}

/* Run the documented consumer loop and return the number of records that it read. */
static size_t read_to_end(struct pyr_consumer *consumer)
{
    struct pyr_batch batch = {0};
    size_t count = 0;
    while (!batch.is_end) {
        CHECK_INT(pyr_consumer_poll(consumer, (int64_t)POLLS_MAX * POLL_MS, &batch, nullptr),
                  PYR_OK);
        count += batch.record_count;
    }
    return count;
}

/* is_end must wait for the last partition, both for assigned partitions and in a group. */
TEST(consumer, is_end_covers_all_partitions)
{
    struct fixture fixture;
    struct reader reader;
    struct pyr_consumer *consumer;
    fixture_open(&fixture, 1);
    append(&fixture);

    CHECK_INT(pyr_consumer_open(fixture.client, nullptr, &consumer, nullptr), PYR_OK);
    CHECK_INT(
        pyr_consumer_assign(consumer, "orders", PYR_PARTITION_ALL, PYR_READ_FIRST, -1, nullptr),
        PYR_OK);
    CHECK_INT(read_to_end(consumer), RECORDS);
    reader_open(&reader, &fixture);
    CHECK_INT(read_to_end(reader.consumer), RECORDS);

    CHECK_INT(pyr_consumer_close(reader.consumer, nullptr), PYR_OK);
    CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* Pausing the only partition that still has records must not make the loop wait forever. */
TEST(consumer, is_end_ignores_paused_partitions)
{
    struct fixture fixture;
    struct pyr_consumer *consumer;
    struct pyr_batch batch;
    fixture_open(&fixture, 1);
    append(&fixture);
    CHECK_INT(pyr_consumer_open(fixture.client, nullptr, &consumer, nullptr), PYR_OK);
    CHECK_INT(pyr_consumer_assign(consumer, "orders", 0, PYR_READ_END, -1, nullptr), PYR_OK);
    CHECK_INT(pyr_consumer_assign(consumer, "orders", 1, PYR_READ_END, -1, nullptr), PYR_OK);
    CHECK_INT(pyr_consumer_poll(consumer, -1, &batch, nullptr), PYR_OK);
    CHECK(batch.is_partition_end && !batch.is_end);

    pyr_consumer_pause(consumer, "orders", 1 - (int32_t)batch.partition);
    CHECK_INT(read_to_end(consumer), 0);

    CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* The next member resumes at the chosen offset, not at the previous member's read position. */
TEST(group, commits_a_chosen_offset)
{
    struct fixture fixture;
    struct reader reader;
    fixture_open(&fixture, 1);
    append(&fixture);
    fixture.is_manual = true;
    reader_open(&reader, &fixture);
    struct pyr_consumer *consumer = reader.consumer;
    CHECK_INT(read_to_end(consumer), RECORDS);

    CHECK_INT(pyr_consumer_commit_offset(consumer, "orders", 1, 30, -1, nullptr), PYR_OK);
    CHECK_INT(pyr_consumer_commit_offset(consumer, "orders", 1, 7, -1, nullptr), PYR_OK);
    CHECK_INT(pyr_consumer_commit_offset(consumer, "orders", 1, -1, -1, nullptr), PYR_ERR_INVALID);
    CHECK_INT(pyr_consumer_commit_offset(consumer, "orders", PARTITIONS, 0, -1, nullptr),
              PYR_ERR_CONDITION);
    CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);

    struct pyr_group *group;
    CHECK_INT(pyr_group_read(fixture.client, "billing", &group, nullptr), PYR_OK);
    CHECK(group->partition_count > 0);
    for (size_t index = 0; index < group->partition_count; index++) {
        CHECK_INT(group->partitions[index].offset,
                  group->partitions[index].partition == 1 ? 7 : -1);
    }
    pyr_group_free(group);

    fixture.is_manual = false;
    reader_open(&reader, &fixture);
    CHECK_INT(read_to_end(reader.consumer), RECORDS - 7);
    CHECK_INT(pyr_consumer_commit_offset(reader.consumer, "orders", 1, 9, -1, nullptr),
              PYR_ERR_INVALID);
    CHECK_INT(pyr_consumer_close(reader.consumer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

static bool keep_delivery_and_stop(void *ctx, const struct producer_delivery *delivery)
{
    struct producer_delivery *by_partition = ctx;
    by_partition[delivery->receipt.partition] = *delivery;
    return false;
}

TEST(producer_observer, gets_each_batch_and_can_stop_a_partition)
{
    static const struct pyr_record records[3];
    struct producer_delivery seen[PARTITIONS] = {0};
    struct pyr_producer_options options = {0};
    struct pyr_producer *producer = nullptr;
    struct fixture fixture;
    fixture_open(&fixture, 1);
    options.linger_ms = 60000;
    CHECK_INT(pyr_producer_open(fixture.client, "orders", &options, &producer, nullptr), PYR_OK);
    producer_observe(producer, keep_delivery_and_stop, seen);

    for (int32_t call = 0; call < 3; call++) {
        CHECK_INT(producer_start_many(producer, call % 2, records, 3, nullptr), PYR_OK);
    }
    CHECK_INT(pyr_producer_flush(producer, -1, nullptr), PYR_OK);
    CHECK(seen[0].record_first == 1 && seen[0].record_last == 9 && seen[0].record_count == 6);
    CHECK(seen[1].record_first == 4 && seen[1].record_last == 6 && seen[1].receipt.offset_end == 3);

    CHECK_INT(pyr_producer_append(producer, 0, records, nullptr, nullptr), PYR_ERR_CANCELED);
    CHECK_INT(pyr_producer_append(producer, 2, records, nullptr, nullptr), PYR_OK);
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

TEST(consumer_headers, returns_more_than_a_native_producer_can_write)
{
    struct record_header headers[3 * RECORD_HEADERS_MAX / 2];
    const struct record record = {.timestamp = 1,
                                  .headers = headers,
                                  .header_count = COUNT_OF(headers)};
    struct client_topic *topic = nullptr;
    struct client_producer *producer = nullptr;
    struct pyr_consumer *consumer = nullptr;
    struct client_batch written;
    struct pyr_batch batch;
    struct fixture fixture;
    fixture_open(&fixture, 1);
    struct client *client = fixture.client->client;
    for (size_t index = 0; index < COUNT_OF(headers); index++) {
        headers[index] = (struct record_header){.key = bytes_of_text("name")};
    }
    CHECK_INT(client_topic_open(client, "orders", 0, &topic, nullptr), PYR_OK);
    const struct client_producer_options options = {.partition =
                                                        client_topic_partition(client, topic, 0)};
    CHECK_INT(client_producer_open(client, &options, &producer, nullptr), PYR_OK);
    CHECK_INT(client_batch_begin(client, 1 << 16, &written, nullptr), PYR_OK);
    CHECK_INT(builder_add(&written.builder, &record, nullptr), PYR_OK);
    CHECK_INT(client_produce(producer, &written, nullptr, nullptr), PYR_OK);

    CHECK_INT(pyr_consumer_open(fixture.client, nullptr, &consumer, nullptr), PYR_OK);
    CHECK_INT(pyr_consumer_assign(consumer, "orders", 0, 0, -1, nullptr), PYR_OK);
    do {
        CHECK_INT(pyr_consumer_poll(consumer, -1, &batch, nullptr), PYR_OK);
    } while (batch.record_count == 0);
    CHECK(batch.records[0].header_count == COUNT_OF(headers));
    CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
    client_producer_close(producer);
    client_topic_close(client, topic);
    fixture_close(&fixture);
}
