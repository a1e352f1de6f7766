/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of consumer groups on a simulated cluster: each partition has one owner and committed
 * offsets never decrease, even through crashes.
 *
 * Covers group/host/coordinator.c, group/host/requests.c and node/shard/applier.c, as seen by
 * members and tools. Also covers group/host/feature.c and group/host/lag.c.
 */
#include <stdio.h>

#include "group/group_limits.h"
#include "lib/case.h"
#include "node/internal.h"
#include "node/shard/metadata_view.h"
#include "partition/shard/internal.h"
#include "record/builder.h"
#include "sim/cluster/client.h"
#include "sim/cluster/group_clients.h"

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

#define BUSY_GROUP "busy-9" /* In the same partition as "orders-app". */
#define WEEK_NS    UINT64_C(604800000000000)

/* Step the first @count members until all have their assignments. */
static void settle(struct readers *readers, uint32_t count)
{
    uint32_t settled = 0;
    for (int32_t rounds = 0; rounds < 100 && settled < count; rounds++) {
        settled = 0;
        for (uint32_t number = 0; number < count; number++) {
            enum wire_verdict verdict = reader_step(readers, number);
            settled += readers->all[number].state == READER_IN && verdict == WIRE_VERDICT_DONE;
        }
    }
    CHECK_INT(settled, count);
}

TEST(groups, assign_and_commit)
{
    static struct readers readers;
    struct cluster_sim *cluster = cluster_sim_bootstrap(3, 1);
    readers_begin(&readers, cluster, 3, "orders-app");

    settle(&readers, 3);

    for (uint32_t round = 0; round < 3 * READER_PARTITIONS; round++) {
        (void)reader_step(&readers, round % 3);
    }
    CHECK(readers.commit_count >= READER_PARTITIONS);
    CHECK(readers.assigned_count >= 3);
    for (uint32_t partition = 0; partition < READER_PARTITIONS; partition++) {
        CHECK(readers_offset(&readers, partition) >= 0);
    }
    cluster_sim_destroy(cluster);
}

/* Send a request of @kind about the whole group. */
static struct wire_message call(struct readers *readers, enum wire_kind kind)
{
    struct wire_message response = {0};
    struct wire_message request = {
        .kind = kind,
        .as.group_request = {.log = readers->log, .group = bytes_of_text(readers->group)}};
    CHECK(readers_ask(readers, &request, &response));
    return response;
}

/* A group can be described and listed. It can be deleted only when it has no members. */
TEST(groups, are_described_and_deleted_when_empty)
{
    static struct readers readers;
    struct cluster_sim *cluster = cluster_sim_bootstrap(3, 2);
    struct wire_message response;
    readers_begin(&readers, cluster, 3, "orders-app");
    settle(&readers, 2);
    for (uint32_t round = 0; round < 2 * READER_PARTITIONS; round++) {
        (void)reader_step(&readers, round % 2);
    }

    response = call(&readers, WIRE_GROUP_DESCRIBE);
    CHECK_INT(response.as.group_describe_response.state, 3);
    CHECK_INT(response.as.group_describe_response.member_count, 2);
    CHECK_INT(response.as.group_describe_response.generation, readers.generation_max);
    CHECK_INT(response.as.group_describe_response.members[0].assignment.count, 1);
    response = call(&readers, WIRE_GROUP_DELETE);
    CHECK_INT(response.as.group_response.verdict, WIRE_VERDICT_HAS_MEMBERS);

    reader_leave(&readers, 0);
    reader_leave(&readers, 1);
    cluster_sim_run(cluster, S);
    struct wire_message request = {.kind = WIRE_GROUP_LIST, .as.group_list = {.log = readers.log}};
    CHECK(readers_ask(&readers, &request, &response));
    CHECK_INT(response.as.group_list_response.group_count, 1);
    CHECK_INT(response.as.group_list_response.groups[0].members, 0);
    CHECK(bytes_equal(response.as.group_list_response.groups[0].type, bytes_of_text("consumer")));
    settle(&readers, 1);
    reader_leave(&readers, 0); /* Delete right away, as a script would. */
    response = call(&readers, WIRE_GROUP_DELETE);
    CHECK_INT(response.as.group_response.verdict, WIRE_VERDICT_DONE);
    response = call(&readers, WIRE_GROUP_DESCRIBE);
    CHECK_INT(response.as.group_describe_response.verdict, WIRE_VERDICT_NO_GROUP);
    cluster_sim_destroy(cluster);
}

TEST(groups, lose_their_members_to_a_reset_only_if_it_evicts_them)
{
    static struct readers readers;
    struct cluster_sim *cluster = cluster_sim_bootstrap(3, 2);
    readers_begin(&readers, cluster, 3, "orders-app");
    settle(&readers, 2);
    CHECK_INT(readers_reset(&readers, WIRE_OFFSETS_COMMIT, 7, false), PYR_ERR_CONDITION);

    CHECK_INT(readers_reset(&readers, WIRE_OFFSETS_COMMIT, 7, true), PYR_OK);

    CHECK_INT(readers_offset(&readers, 0), 7);
    CHECK_INT(reader_step(&readers, 0), WIRE_VERDICT_NO_MEMBER);
    CHECK_INT(reader_step(&readers, 1), WIRE_VERDICT_NO_MEMBER);
    settle(&readers, 2);
    cluster_sim_destroy(cluster);
}

/* The last heartbeat moves the end of the session to just after a periodic timeout check. */
TEST(groups, can_be_deleted_as_soon_as_the_last_session_ends)
{
    static struct readers readers;
    struct cluster_sim *cluster = cluster_sim_bootstrap(3, 2);
    struct wire_message response;
    readers_begin(&readers, cluster, 3, "orders-app");
    const struct bytes group = bytes_of_text(readers.group);
    const struct bytes member = bytes_of_text("silent");
    struct wire_group_protocol protocol = {.name = bytes_of_text("range")};
    struct wire_message join = {.kind = WIRE_GROUP_JOIN,
                                .as.group_join = {.log = readers.log,
                                                  .group = group,
                                                  .member = member,
                                                  .is_new = true,
                                                  .session_ms = 1000,
                                                  .rebalance_ms = 5000,
                                                  .wait_ms = 1000,
                                                  .type = bytes_of_text("any"),
                                                  .protocols = &protocol,
                                                  .protocol_count = 1}};
    struct wire_message heartbeat = {.kind = WIRE_GROUP_HEARTBEAT,
                                     .as.group_request = {.log = readers.log,
                                                          .group = group,
                                                          .member = member,
                                                          .generation = 1}};
    CHECK(readers_ask(&readers, &join, &response));
    cluster_sim_run(cluster, 995 * MS); /* A check at 1 s schedules the next for the new end. */
    CHECK(readers_ask(&readers, &heartbeat, &response));
    cluster_sim_run(cluster, 15 * MS);
    CHECK(readers_ask(&readers, &heartbeat, &response));
    CHECK_INT(response.as.group_response.verdict, WIRE_VERDICT_DONE);

    cluster_sim_run(cluster, 980 * MS);
    response = call(&readers, WIRE_GROUP_DELETE);
    CHECK_INT(response.as.group_response.verdict, WIRE_VERDICT_HAS_MEMBERS);
    cluster_sim_run(cluster, 20 * MS);
    response = call(&readers, WIRE_GROUP_DELETE);
    CHECK_INT(response.as.group_response.verdict, WIRE_VERDICT_DONE);
    cluster_sim_destroy(cluster);
}

/* A foreign record would break every group in the log, and a fencing token would lock out the
 * coordinator. Clients may write neither. */
TEST(groups, reject_client_writes_to_their_log)
{
    static struct readers readers;
    struct cluster_sim *cluster = cluster_sim_bootstrap(3, 4);
    struct wire_message response;
    struct builder builder;
    uint8_t memory[256];
    readers_begin(&readers, cluster, 3, "orders-app");
    settle(&readers, 2);
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    const struct record record = {.key = bytes_of_text("\001short"), .value = bytes_of_text("x")};
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    const struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);

    struct wire_message write = {.kind = WIRE_PRODUCE,
                                 .payload = {batch.data, batch.count},
                                 .as.produce = {.log = readers.log,
                                                .acks = 2,
                                                .timeout_ms = 5000,
                                                .token = -1,
                                                .expected_end = -1}};
    CHECK(readers_ask(&readers, &write, &response));
    CHECK_INT(response.as.produce_response.error, PYR_ERR_INVALID);
    struct wire_message raise = {.kind = WIRE_RAISE_TOKEN,
                                 .as.raise_token = {readers.log, .token = 5, .timeout_ms = 5000}};
    CHECK(readers_ask(&readers, &raise, &response));
    CHECK_INT(response.as.log_response.error, PYR_ERR_INVALID);

    for (uint32_t round = 0; round < 2 * READER_PARTITIONS; round++) {
        CHECK_INT(reader_step(&readers, round % 2), WIRE_VERDICT_DONE);
    }
    cluster_sim_destroy(cluster);
}

/* Clients can write to such a topic, so a coordinator must not read it. */
TEST(groups, are_not_kept_in_a_topic_with_a_similar_name)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(3, 4);
    struct wire_message response;
    struct wire_message request = {.kind = WIRE_GROUP_LIST,
                                   .shard = dir_shard_key("__offsets-x-0")};
    int32_t leader = 0;
    CHECK_INT(ask_create(cluster, 3, "__offsets-x", 1), PYR_OK);
    cluster_sim_run(cluster, 2 * S);
    CHECK(ask_partition(cluster, 0, "__offsets-x", &request.as.group_list.log, &leader));

    CHECK(cluster_sim_request(cluster, leader, &request, 6 * S, &response));

    CHECK_INT(response.as.group_list_response.error, PYR_ERR_INVALID);
    cluster_sim_destroy(cluster);
}

static void ignore_response(void *, const struct wire_message *)
{
}

/* Send an offset commit for the memberless group @name, without waiting. */
static void commit_post(struct readers *readers, const char *name, uint64_t number)
{
    struct wire_group_offset row = {.topic = readers->topic,
                                    .partition = 1,
                                    .offset = (int64_t)number};
    struct wire_message request = {.kind = WIRE_OFFSETS_COMMIT,
                                   .shard = readers->shard,
                                   .correlation = CLUSTER_SIM_POSTED + number,
                                   .as.offsets = {.log = readers->log,
                                                  .group = bytes_of_text(name),
                                                  .offsets = &row,
                                                  .offset_count = 1}};
    cluster_sim_post(readers->cluster, readers->coordinator, &request);
}

/* Start a cluster in which the group of @readers exists but is empty. */
static struct cluster_sim *cluster_with_group(struct readers *readers, uint64_t seed)
{
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = 3,
                                                         .seed = seed,
                                                         .link_ns = MS / 5,
                                                         .on_response = ignore_response});
    cluster_sim_start_nodes(cluster, 3);
    cluster_sim_run(cluster, 10 * S);
    readers_begin(readers, cluster, 3, "orders-app");
    settle(readers, 1);
    reader_leave(readers, 0);
    return cluster;
}

/* An unused group expires even while other groups in its log commit constantly. */
SLOW_TEST(groups, expire_beside_busy_ones)
{
    static struct readers readers;
    struct cluster_sim *cluster = cluster_with_group(&readers, 6);
    CHECK_INT(call(&readers, WIRE_GROUP_DESCRIBE).as.group_describe_response.verdict,
              WIRE_VERDICT_DONE);
    for (int32_t node = 0; node < 3; node++) {
        cluster_sim_suspend(cluster, node, WEEK_NS + WEEK_NS / GROUP_RENEWALS_PER_RETENTION);
    }

    for (uint64_t number = 1; number < 80000; number++) {
        commit_post(&readers, BUSY_GROUP, number);
        cluster_sim_run(cluster, MS * 3 / 20);
    }

    CHECK_INT(call(&readers, WIRE_GROUP_DESCRIBE).as.group_describe_response.verdict,
              WIRE_VERDICT_NO_GROUP);
    cluster_sim_destroy(cluster);
}

/* A group can be deleted even while other groups in its log commit constantly. */
SLOW_TEST(groups, are_deleted_beside_busy_ones)
{
    static struct readers readers;
    struct cluster_sim *cluster = cluster_with_group(&readers, 5);
    struct wire_message request = {
        .kind = WIRE_GROUP_DELETE,
        .shard = readers.shard,
        .correlation = CLUSTER_SIM_POSTED,
        .as.group_request = {.log = readers.log, .group = bytes_of_text(readers.group)}};

    for (uint64_t number = 1; number < 10000; number++) {
        commit_post(&readers, BUSY_GROUP, number);
        cluster_sim_run(cluster, MS / 10);
        if (number == 100) {
            cluster_sim_post(cluster, readers.coordinator, &request);
        }
    }

    struct wire_message response = call(&readers, WIRE_GROUP_DESCRIBE);
    CHECK_INT(response.as.group_describe_response.verdict, WIRE_VERDICT_NO_GROUP);
    cluster_sim_destroy(cluster);
}

/* Count the node's log messages about unreadable internal logs. */
static void count_unreadable(void *ctx, int32_t number, const char *event, const char *text)
{
    int *errors = ctx;
    CHECK_INT(number, 0);
    CHECK(text != nullptr);
    *errors += strstr(event, "_unreadable") != nullptr;
}

/* Return the groups' log on node @number. */
static struct partition *groups_log(struct readers *readers, int32_t number)
{
    struct partition *log = nullptr;
    for (uint32_t index = 0; !log; index++) {
        struct broker_shard *broker = cluster_sim_broker(readers->cluster, number, index);
        log = logs_find(broker_storage_shard(broker), &readers->log);
    }
    return log;
}

/* Restart the only node, and fail all reads of paths containing @name for ten seconds. If
 * @readers is set, first let the replica of their log open. */
static void start_unreadable(struct cluster_sim *cluster, const char *name, struct readers *readers)
{
    const struct sim_fault fault = {.kind = SIM_READ,
                                    .name = name,
                                    .times = UINT64_MAX,
                                    .effect = SIM_FAIL};
    cluster_sim_crash(cluster, 0);
    cluster_sim_start(cluster, 0);
    while (readers && !groups_log(readers, 0)->replica) {
        cluster_sim_run(cluster, MS / 10);
    }
    struct sim *sim = sim_of(cluster_sim_broker(cluster, 0, 0)->io);
    sim_fault_add(sim, &fault);
    cluster_sim_run(cluster, 10 * S);
    sim_faults_clear(sim);
}

/* After a read error, the node must back off instead of spinning and flooding its log. The groups
 * load once reads succeed again. */
SLOW_TEST(groups, reload_with_backoff_after_read_errors)
{
    static struct readers readers;
    int errors = 0;
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = 1,
                                                         .seed = 7,
                                                         .link_ns = MS / 5,
                                                         .cache_bytes = MIB,
                                                         .on_response = ignore_response,
                                                         .on_log = count_unreadable,
                                                         .ctx = &errors});
    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 10 * S);
    readers_begin(&readers, cluster, 1, "orders-app");
    for (int32_t number = 1; number < 8000; number++) {
        static const uint8_t text[OFFSETS_METADATA_BYTES_MAX];
        /* Distinct keys, so that compaction keeps them. */
        const struct wire_group_offset row = {.partition = number % 2000,
                                              .metadata = {text, sizeof text}};
        readers_store(&readers, 0, &row, 1);
    }
    cluster_sim_run(cluster, 60 * S); /* Now most of the data is only in segments. */

    char dir[LOG_NAME_BYTES_MAX + 1];
    (void)snprintf(dir, sizeof dir, "%s/", groups_log(&readers, 0)->name);
    start_unreadable(cluster, dir, &readers);
    CHECK(errors > 0);
    CHECK(errors <= 12);
    errors = 0;
    start_unreadable(cluster, "__meta", nullptr);
    CHECK(errors > 0);
    CHECK(errors <= 12);

    cluster_sim_run(cluster, 5 * S);
    CHECK_INT(call(&readers, WIRE_GROUP_DESCRIBE).as.group_describe_response.verdict,
              WIRE_VERDICT_DONE);
    /* Take a checkpoint now, because a read error during one would rightly stop the node. */
    cluster_sim_stop(cluster, 0);
    cluster_sim_run(cluster, 10 * S);
    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 10 * S);
    start_unreadable(cluster, "__offsets", nullptr); /* The replicas cannot open either. */
    cluster_sim_run(cluster, 10 * S);
    CHECK_INT(call(&readers, WIRE_GROUP_DESCRIBE).as.group_describe_response.verdict,
              WIRE_VERDICT_DONE);
    cluster_sim_destroy(cluster);
}

/* Compaction bounds the groups' log however often they commit, and a node that replays the
 * compacted log has all offsets. */
TEST(groups, survive_compaction)
{
    static struct readers readers;
    struct cluster_sim *cluster = cluster_sim_bootstrap(3, 8);
    readers_begin(&readers, cluster, 3, "orders-app");
    settle(&readers, 2);
    for (int32_t number = 0; number < 3; number++) {
        groups_log(&readers, number)->options.segment_bytes = 4096;
    }
    while (readers.commit_count < 600) {
        (void)reader_step(&readers, readers.commit_count % 2);
    }
    cluster_sim_run(cluster, 5 * S);
    for (int32_t number = 0; number < 3; number++) {
        CHECK(groups_log(&readers, number)->cleaned.end > 400);
        cluster_sim_crash(cluster, number);
    }
    cluster_sim_start_nodes(cluster, 3);
    cluster_sim_run(cluster, 5 * S);

    for (uint32_t partition = 0; partition < READER_PARTITIONS; partition++) {
        CHECK(readers_offset(&readers, partition) > 0); /* Offsets never decrease. */
    }
    CHECK_INT(reader_step(&readers, 0), WIRE_VERDICT_DONE);
    cluster_sim_destroy(cluster);
}

/* A new coordinator continues the same generation; members notice only a pause. */
TEST(groups, outlive_their_coordinator)
{
    static struct readers readers;
    struct cluster_sim *cluster = cluster_sim_bootstrap(3, 3);
    readers_begin(&readers, cluster, 3, "orders-app");
    settle(&readers, 3);
    int32_t generation = readers.generation_max;

    for (int32_t crashes = 0; crashes < 3; crashes++) {
        int32_t crashed = readers.coordinator;
        cluster_sim_crash(cluster, crashed);
        for (uint32_t round = 0; round < 3 * READER_PARTITIONS; round++) {
            CHECK_INT(reader_step(&readers, round % 3), WIRE_VERDICT_DONE);
        }
        CHECK(readers.coordinator != crashed);
        cluster_sim_start(cluster, crashed);
        cluster_sim_run(cluster, 5 * S);
    }

    CHECK_INT(readers.generation_max, generation);
    cluster_sim_destroy(cluster);
}

/* Inject a random fault: crash or restart a node, pause the members, or disturb one of them. */
static void inject_fault(struct readers *readers, struct prng *prng, int32_t *down)
{
    struct cluster_sim *cluster = readers->cluster;
    uint32_t number = (uint32_t)prng_below(prng, READERS_MAX);
    switch (prng_below(prng, 12)) {
    case 0:
        if (*down < 0) {
            *down = (int32_t)prng_below(prng, (uint64_t)readers->nodes);
            cluster_sim_crash(cluster, *down);
        }
        break;
    case 1:
    case 2:
        if (*down >= 0) {
            cluster_sim_start(cluster, *down);
            *down = -1;
        }
        break;
    case 3:
        cluster_sim_run(cluster, prng_below(prng, 8 * S));
        break;
    case 4:
        reader_leave(readers, number);
        break;
    case 5:
        readers->all[number].state = READER_OUT; /* The member dies without leaving. */
        break;
    default:
        reader_resend_old_commit(readers, number);
        break;
    }
}

/* Check that the members get their partitions, and commit each of them, soon after the faults. */
static void check_progress(struct readers *readers)
{
    /* An election, the session of a dead member, and a rebalance that waits for all members. */
    const uint64_t deadline_ns = cluster_sim_now_ns(readers->cluster) + (18 * S);
    int64_t before[READER_PARTITIONS];

    settle(readers, READERS_MAX);
    memcpy(before, readers->committed, sizeof before);
    uint32_t turn = 0;
    for (uint32_t partition = 0; partition < READER_PARTITIONS; partition++) {
        while (readers->committed[partition] == before[partition]) {
            (void)reader_step(readers, turn++ % READERS_MAX);
            CHECK(cluster_sim_now_ns(readers->cluster) < deadline_ns);
        }
    }
}

/* Run a group under the random faults that @seed determines. */
static void run_seed(uint64_t seed)
{
    static struct readers readers;
    struct cluster_sim *cluster = cluster_sim_bootstrap(3, seed);
    struct prng prng = prng_of(seed, 77);
    int32_t down = -1;
    readers_begin(&readers, cluster, 3, "orders-app");
    for (uint32_t number = 0; number < 2; number++) {
        (void)snprintf(readers.all[number].instance, sizeof readers.all[number].instance, "i%u",
                       number);
    }
    for (int32_t step = 0; step < 400; step++) {
        (void)reader_step(&readers, (uint32_t)prng_below(&prng, READERS_MAX));
        if (prng_below(&prng, 8) == 0) {
            inject_fault(&readers, &prng, &down);
        }
    }
    if (down >= 0) {
        cluster_sim_start(cluster, down);
    }
    for (uint64_t cuts = seed % 4; cuts > 0; cuts--) {
        cluster_sim_run(cluster, prng_below(&prng, 3 * S));
        for (int32_t number = 0; number < 3; number++) {
            cluster_sim_crash(cluster, number);
        }
        cluster_sim_start_nodes(cluster, 3);
    }
    check_progress(&readers);
    for (uint32_t partition = 0; partition < READER_PARTITIONS; partition++) {
        CHECK(readers_offset(&readers, partition) >= -1);
    }
    CHECK(readers.commit_count > 0);
    cluster_sim_destroy(cluster);
}

/* Through coordinator and member crashes, a partition has one owner per generation and committed
 * offsets never decrease (GRP-3 to GRP-6). */
TEST(groups, assign_and_commit_under_random_faults)
{
    uint64_t seeds = case_scale(20);
    for (uint64_t seed = 1; seed <= seeds; seed++) {
        print_message("# seed %llu\n", (unsigned long long)seed);
        run_seed(case_seed(seed));
    }
}

static struct wire_offsets_response ask_offsets(struct readers *readers,
                                                enum wire_kind kind,
                                                struct wire_offsets args)
{
    struct wire_message request = {.kind = kind, .version = WIRE_VERSION, .as.offsets = args};
    struct wire_message response;
    request.as.offsets.log = readers->log;
    request.as.offsets.group = bytes_of_text(readers->group);
    CHECK(readers_ask(readers, &request, &response));
    return response.as.offsets_response;
}

TEST(groups, store_only_offsets_of_existing_partitions_and_list_them_in_pages)
{
    static struct readers readers;
    struct cluster_sim *cluster = cluster_with_group(&readers, 9);
    const struct wire_group_offset rows[] = {
        {.topic = readers.topic, .partition = 0},
        {.topic = readers.topic, .partition = 9},
        {.topic = readers.topic, .partition = OFFSETS_PARTITIONS},
        {.topic = {{7}}}};
    const struct wire_offsets commit = {.offsets = rows, .offset_count = 4};
    CHECK_INT(ask_offsets(&readers, WIRE_OFFSETS_COMMIT, commit).error, PYR_ERR_NOT_FOUND);
    CHECK_INT(ask_offsets(&readers, WIRE_OFFSETS_FETCH, (struct wire_offsets){0}).offset_count, 2);

    struct wire_offsets page = {.page_count_max = 1};
    for (uint32_t index = 0; index < 2; index++) {
        struct wire_offsets_response found = ask_offsets(&readers, WIRE_OFFSETS_FETCH, page);
        CHECK(found.offset_count == 1 && found.offsets[0].partition == rows[index].partition);
        page.offsets = &rows[index];
        page.offset_count = 1;
    }
    CHECK_INT(ask_offsets(&readers, WIRE_OFFSETS_FETCH, page).offset_count, 0);

    readers.group = "billing"; /* It belongs to another partition. */
    CHECK_INT(ask_offsets(&readers, WIRE_OFFSETS_COMMIT, commit).error, PYR_ERR_INVALID);
    cluster_sim_destroy(cluster);
}

/* Commit @offset with the leader @epoch for ASK_TOPIC, and return the stored offset. */
static int64_t commit_with_epoch(struct readers *readers, int64_t offset, int32_t epoch)
{
    cluster_sim_run(readers->cluster, 2 * S);
    const struct view_topic *topic = view_topic_by_name(
        service_metadata(cluster_sim_broker(readers->cluster, 0, 0)), ask_text(ASK_TOPIC));
    const struct wire_group_offset row = {.topic = topic->topic.id,
                                          .offset = offset,
                                          .epoch = epoch};
    const struct wire_offsets args = {.offsets = &row, .offset_count = 1};

    CHECK_INT(ask_offsets(readers, WIRE_OFFSETS_COMMIT, args).error, PYR_OK);
    return ask_offsets(readers, WIRE_OFFSETS_FETCH, args).offsets[0].offset;
}

/* Create ASK_TOPIC with the request id @request, and return its first leader epoch. */
static int32_t create_and_elect(struct cluster_sim *cluster, uint8_t request)
{
    CHECK_INT(ask_create(cluster, 3, ASK_TOPIC, request), PYR_OK);
    cluster_sim_run(cluster, 2 * S);
    const struct view_topic *topic = view_topic_by_name(
        service_metadata(cluster_sim_broker(cluster, 0, 0)), ask_text(ASK_TOPIC));
    return view_leader(view_partition(topic, 0)).epoch;
}

/* Kafka's clients commit by topic name, and the next consumer would start at the old position. */
TEST(groups, do_not_store_a_position_in_a_deleted_topic_for_its_successor)
{
    static struct readers readers;
    struct cluster_sim *cluster = cluster_with_group(&readers, 9);
    int32_t old_epoch = create_and_elect(cluster, 50);
    CHECK_INT(ask_delete_or_restore(cluster, 3, WIRE_TOPIC_DELETE, ASK_TOPIC, 51), PYR_OK);
    int32_t new_epoch = create_and_elect(cluster, 52);

    CHECK_INT(commit_with_epoch(&readers, 100, old_epoch), -1);
    CHECK_INT(commit_with_epoch(&readers, 1, new_epoch), 1);
    CHECK_INT(commit_with_epoch(&readers, 100, old_epoch), 1);
    CHECK_INT(commit_with_epoch(&readers, 2, EPOCH_NONE), 2);

    /* The records of a restored topic are below its floor. */
    CHECK_INT(ask_delete_or_restore(cluster, 3, WIRE_TOPIC_DELETE, ASK_TOPIC, 53), PYR_OK);
    CHECK_INT(ask_delete_or_restore(cluster, 3, WIRE_TOPIC_RESTORE, ASK_TOPIC, 54), PYR_OK);
    CHECK_INT(commit_with_epoch(&readers, 3, new_epoch), 3);
    cluster_sim_destroy(cluster);
}
