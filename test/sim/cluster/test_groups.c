/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of consumer groups on a simulated cluster: each partition has one owner and committed
 * offsets never decrease, even through crashes.
 *
 * Covers node/service/group_host.c, node/service/groups.c and node/applier.c, as seen by members
 * and tools.
 */
#include <stdio.h>

#include "lib/case.h"
#include "node/internal.h"
#include "partition/shard/internal.h"
#include "record/builder.h"
#include "sim/cluster/group_clients.h"

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

#define HALF_HOUR_MS 1800000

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
    struct town *town = town_of(3, 1);
    readers_begin(&readers, town, 3, "orders-app");

    settle(&readers, 3);

    for (uint32_t round = 0; round < 3 * READER_PARTITIONS; round++) {
        (void)reader_step(&readers, round % 3);
    }
    CHECK(readers.commit_count >= READER_PARTITIONS);
    CHECK(readers.shared_count >= 3);
    for (uint32_t partition = 0; partition < READER_PARTITIONS; partition++) {
        CHECK(readers_offset(&readers, partition) >= 0);
    }
    town_destroy(town);
}

/* Send a request of @kind about the whole group. */
static struct wire_message call(struct readers *readers, enum wire_kind kind)
{
    struct wire_message answer = {0};
    struct wire_message question = {
        .kind = kind,
        .as.group_call = {.log = readers->log, .group = bytes_of_text(readers->group)}};
    CHECK(readers_ask(readers, &question, &answer));
    return answer;
}

/* A group can be described and listed. It can be deleted only when it has no members. */
TEST(groups, are_described_and_deleted_when_empty)
{
    static struct readers readers;
    struct town *town = town_of(3, 2);
    struct wire_message answer;
    readers_begin(&readers, town, 3, "orders-app");
    settle(&readers, 2);
    for (uint32_t round = 0; round < 2 * READER_PARTITIONS; round++) {
        (void)reader_step(&readers, round % 2);
    }

    answer = call(&readers, WIRE_GROUP_DESCRIBE);
    CHECK_INT(answer.as.group_describe_answer.state, 3);
    CHECK_INT(answer.as.group_describe_answer.member_count, 2);
    CHECK_INT(answer.as.group_describe_answer.generation, readers.generation_most);
    CHECK_INT(answer.as.group_describe_answer.members[0].assignment.count, 1);
    answer = call(&readers, WIRE_GROUP_DELETE);
    CHECK_INT(answer.as.group_answer.verdict, WIRE_VERDICT_HAS_MEMBERS);

    reader_leave(&readers, 0);
    reader_leave(&readers, 1);
    town_run(town, S);
    struct wire_message question = {.kind = WIRE_GROUP_LIST, .as.group_list = {.log = readers.log}};
    CHECK(readers_ask(&readers, &question, &answer));
    CHECK_INT(answer.as.group_list_answer.group_count, 1);
    CHECK_INT(answer.as.group_list_answer.groups[0].members, 0);
    CHECK(bytes_equal(answer.as.group_list_answer.groups[0].type, bytes_of_text("consumer")));
    settle(&readers, 1);
    reader_leave(&readers, 0); /* Delete right away, as a script would. */
    answer = call(&readers, WIRE_GROUP_DELETE);
    CHECK_INT(answer.as.group_answer.verdict, WIRE_VERDICT_DONE);
    answer = call(&readers, WIRE_GROUP_DESCRIBE);
    CHECK_INT(answer.as.group_describe_answer.verdict, WIRE_VERDICT_NO_GROUP);
    town_destroy(town);
}

/* A foreign record would break every group in the log, and a fencing token would lock out the
 * coordinator. Clients may write neither. */
TEST(groups, reject_client_writes_to_their_log)
{
    static struct readers readers;
    struct town *town = town_of(3, 4);
    struct wire_message answer;
    struct builder builder;
    uint8_t memory[256];
    readers_begin(&readers, town, 3, "orders-app");
    settle(&readers, 2);
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    const struct record record = {.key = bytes_of_text("\001short"), .value = bytes_of_text("x")};
    CHECK_INT(builder_add(&builder, &record, NULL), PYR_OK);
    const struct bytes_mut batch = builder_seal(&builder, &BATCH_STAMP_NONE);

    struct wire_message write = {.kind = WIRE_PRODUCE,
                                 .payload = {batch.data, batch.count},
                                 .as.produce = {.log = readers.log,
                                                .acks = 2,
                                                .timeout_ms = 5000,
                                                .token = -1,
                                                .expected_end = -1}};
    CHECK(readers_ask(&readers, &write, &answer));
    CHECK_INT(answer.as.produce_answer.error, PYR_ERR_INVALID);
    struct wire_message raise = {.kind = WIRE_RAISE_TOKEN,
                                 .as.raise_token = {readers.log, .token = 5, .timeout_ms = 5000}};
    CHECK(readers_ask(&readers, &raise, &answer));
    CHECK_INT(answer.as.log_answer.error, PYR_ERR_INVALID);

    for (uint32_t round = 0; round < 2 * READER_PARTITIONS; round++) {
        CHECK_INT(reader_step(&readers, round % 2), WIRE_VERDICT_DONE);
    }
    town_destroy(town);
}

static void hear_nothing(void *ctx, const struct wire_message *answer)
{
    (void)ctx;
    (void)answer;
}

/* Send an offset commit for the memberless group @name, without waiting. */
static void commit_post(struct readers *readers, const char *name, uint64_t number)
{
    static const uint8_t beside[OFFSETS_METADATA_BYTES_MAX];
    uint32_t place = readers->places > 0 ? (uint32_t)(number % readers->places) : 0;
    struct wire_group_offset row = {.partition = 1 + place,
                                    .offset = (int64_t)number,
                                    .metadata = {beside, readers->beside_bytes}};
    struct wire_message question = {.kind = WIRE_OFFSETS_COMMIT,
                                    .shard = readers->shard,
                                    .correlation = TOWN_POSTED + number,
                                    .as.offsets = {.log = readers->log,
                                                   .group = bytes_of_text(name),
                                                   .offsets = &row,
                                                   .offset_count = 1}};
    town_post(readers->town, readers->coordinator, &question);
}

/* Start a cluster in which the group of @readers exists but is empty. */
static struct town *town_with_group(struct readers *readers, uint64_t seed)
{
    struct town *town = town_create(&(struct town_options){.nodes = 3,
                                                           .seed = seed,
                                                           .link_ns = MS / 5,
                                                           .answered = hear_nothing});
    for (int32_t number = 0; number < 3; number++) {
        town_start(town, number);
    }
    town_run(town, 10 * S);
    readers_begin(readers, town, 3, "orders-app");
    settle(readers, 1);
    reader_leave(readers, 0);
    return town;
}

/* An unused group expires even while other groups in its log commit constantly. */
TEST(groups, expire_beside_busy_ones)
{
    static struct readers readers;
    struct town *town = town_with_group(&readers, 6);
    CHECK_INT(call(&readers, WIRE_GROUP_DESCRIBE).as.group_describe_answer.verdict,
              WIRE_VERDICT_DONE);
    /* The log's clock ignores larger steps. */
    for (uint64_t number = 0; number < (uint64_t)GROUP_IDLE_MS / HALF_HOUR_MS; number++) {
        for (int32_t node = 0; node < 3; node++) {
            sim_step_wall(sim_of(town_station(town, node, 0)->io), HALF_HOUR_MS);
        }
        commit_post(&readers, "busy", number);
        town_run(town, MS);
    }

    for (uint64_t number = 1; number < 80000; number++) {
        commit_post(&readers, "busy", number);
        town_run(town, MS * 3 / 20);
    }

    CHECK_INT(call(&readers, WIRE_GROUP_DESCRIBE).as.group_describe_answer.verdict,
              WIRE_VERDICT_NO_GROUP);
    town_destroy(town);
}

/* A group can be deleted even while other groups in its log commit constantly. */
TEST(groups, are_deleted_beside_busy_ones)
{
    static struct readers readers;
    struct town *town = town_with_group(&readers, 5);
    struct wire_message question = {
        .kind = WIRE_GROUP_DELETE,
        .shard = readers.shard,
        .correlation = TOWN_POSTED,
        .as.group_call = {.log = readers.log, .group = bytes_of_text(readers.group)}};

    for (uint64_t number = 1; number < 10000; number++) {
        commit_post(&readers, "busy", number);
        town_run(town, MS / 10);
        if (number == 100) {
            town_post(town, readers.coordinator, &question);
        }
    }

    struct wire_message answer = call(&readers, WIRE_GROUP_DESCRIBE);
    CHECK_INT(answer.as.group_describe_answer.verdict, WIRE_VERDICT_NO_GROUP);
    town_destroy(town);
}

/* Count the node's log messages about unreadable internal logs. */
static void hear_trouble(void *ctx, int32_t number, const char *event, const char *text)
{
    int *troubles = ctx;
    CHECK_INT(number, 0);
    CHECK(text != NULL);
    *troubles += strstr(event, "_unreadable") != NULL;
}

/* Restart the only node, and after @after_ns fail all reads of paths containing @name for ten
 * seconds. */
static void start_unreadable(struct town *town, const char *name, uint64_t after_ns)
{
    const struct sim_fault fault = {.kind = SIM_READ,
                                    .name = name,
                                    .times = UINT64_MAX,
                                    .effect = SIM_FAIL};
    town_crash(town, 0);
    town_start(town, 0);
    town_run(town, after_ns);
    struct sim *sim = sim_of(town_station(town, 0, 0)->io);
    sim_fault_add(sim, &fault);
    town_run(town, 10 * S);
    sim_faults_clear(sim);
}

/* After a read error, the node must back off instead of spinning and flooding its log. The groups
 * load once reads succeed again. */
TEST(groups, reload_with_backoff_after_read_errors)
{
    static struct readers readers;
    int troubles = 0;
    struct town *town = town_create(&(struct town_options){.nodes = 1,
                                                           .seed = 7,
                                                           .link_ns = MS / 5,
                                                           .cache_bytes = MIB,
                                                           .answered = hear_nothing,
                                                           .told = hear_trouble,
                                                           .ctx = &troubles});
    town_start(town, 0);
    town_run(town, 10 * S);
    readers_begin(&readers, town, 1, "orders-app");
    readers.beside_bytes = OFFSETS_METADATA_BYTES_MAX;
    readers.places = 2000; /* Distinct keys, so that compaction keeps them. */
    for (uint64_t number = 1; number < 8000; number++) {
        commit_post(&readers, "orders-app", number);
        town_run(town, 2 * MS);
    }
    town_run(town, 60 * S); /* Now most of the data is only in segments. */

    start_unreadable(town, "__offsets", 20 * MS); /* Replicas open, groups not loaded. */
    CHECK(troubles > 0);
    CHECK(troubles <= 12);
    troubles = 0;
    start_unreadable(town, "__meta", 0);
    CHECK(troubles > 0);
    CHECK(troubles <= 12);

    town_run(town, 5 * S);
    CHECK_INT(call(&readers, WIRE_GROUP_DESCRIBE).as.group_describe_answer.verdict,
              WIRE_VERDICT_DONE);
    start_unreadable(town, "__offsets", 0); /* The replicas cannot open either. */
    town_run(town, 10 * S);
    CHECK_INT(call(&readers, WIRE_GROUP_DESCRIBE).as.group_describe_answer.verdict,
              WIRE_VERDICT_DONE);
    town_destroy(town);
}

/* Return the start offset of the groups' log on node @number. */
static int64_t groups_start(struct readers *readers, int32_t number)
{
    for (uint32_t index = 0; index < town_stations(readers->town, number); index++) {
        struct station *station = town_station(readers->town, number, index);
        const struct partition *log = logs_find(station_shard(station), &readers->log);
        if (log) {
            return log->offset_start;
        }
    }
    return -1;
}

/* Compaction bounds the groups' log however often they commit, and a node that replays the
 * compacted log has all offsets. */
TEST(groups, survive_compaction)
{
    static struct readers readers;
    struct town *town = town_of(3, 8);
    readers_begin(&readers, town, 3, "orders-app");
    settle(&readers, 2);
    while (readers.commit_count < 600) {
        (void)reader_step(&readers, readers.commit_count % 2);
    }
    town_run(town, 5 * S);
    for (int32_t number = 0; number < 3; number++) {
        CHECK(groups_start(&readers, number) > 500);
        town_crash(town, number);
    }
    for (int32_t number = 0; number < 3; number++) {
        town_start(town, number);
    }
    town_run(town, 5 * S);

    for (uint32_t partition = 0; partition < READER_PARTITIONS; partition++) {
        CHECK(readers_offset(&readers, partition) > 0); /* Offsets never decrease. */
    }
    CHECK_INT(reader_step(&readers, 0), WIRE_VERDICT_DONE);
    town_destroy(town);
}

/* A new coordinator continues the same generation; members notice only a pause. */
TEST(groups, outlive_their_coordinator)
{
    static struct readers readers;
    struct town *town = town_of(3, 3);
    readers_begin(&readers, town, 3, "orders-app");
    settle(&readers, 3);
    int32_t generation = readers.generation_most;

    for (int32_t falls = 0; falls < 3; falls++) {
        int32_t fallen = readers.coordinator;
        town_crash(town, fallen);
        for (uint32_t round = 0; round < 3 * READER_PARTITIONS; round++) {
            CHECK_INT(reader_step(&readers, round % 3), WIRE_VERDICT_DONE);
        }
        CHECK(readers.coordinator != fallen);
        town_start(town, fallen);
        town_run(town, 5 * S);
    }

    CHECK_INT(readers.generation_most, generation);
    town_destroy(town);
}

/* Inject a random fault: crash or restart a node, pause the members, or disturb one of them. */
static void trouble(struct readers *readers, struct prng *prng, int32_t *down)
{
    struct town *town = readers->town;
    uint32_t number = (uint32_t)prng_below(prng, READERS_MAX);
    switch (prng_below(prng, 12)) {
    case 0:
        if (*down < 0) {
            *down = (int32_t)prng_below(prng, (uint64_t)readers->nodes);
            town_crash(town, *down);
        }
        break;
    case 1:
    case 2:
        if (*down >= 0) {
            town_start(town, *down);
            *down = -1;
        }
        break;
    case 3:
        town_run(town, prng_below(prng, 8 * S));
        break;
    case 4:
        reader_leave(readers, number);
        break;
    case 5:
        readers->all[number].state = READER_OUT; /* The member dies without leaving. */
        break;
    default:
        reader_echo(readers, number);
        break;
    }
}

/* Run a group under the random faults that @seed determines. */
static void storm(uint64_t seed)
{
    static struct readers readers;
    struct town *town = town_of(3, seed);
    struct prng prng = prng_of(seed, 77);
    int32_t down = -1;
    readers_begin(&readers, town, 3, "orders-app");
    for (uint32_t number = 0; number < 2; number++) {
        (void)snprintf(readers.all[number].instance, sizeof readers.all[number].instance, "i%u",
                       number);
    }
    for (int32_t step = 0; step < 400; step++) {
        (void)reader_step(&readers, (uint32_t)prng_below(&prng, READERS_MAX));
        if (prng_below(&prng, 8) == 0) {
            trouble(&readers, &prng, &down);
        }
    }
    if (down >= 0) {
        town_start(town, down);
    }
    settle(&readers, READERS_MAX);
    for (uint32_t partition = 0; partition < READER_PARTITIONS; partition++) {
        CHECK(readers_offset(&readers, partition) >= -1);
    }
    CHECK(readers.commit_count > 0);
    town_destroy(town);
}

/* Through coordinator and member crashes, a partition has one owner per generation and committed
 * offsets never decrease (GRP-3 to GRP-6). */
TEST(groups, assign_and_commit_under_random_faults)
{
    uint64_t seeds = case_scale(20);
    for (uint64_t seed = 1; seed <= seeds; seed++) {
        print_message("# seed %llu\n", (unsigned long long)seed);
        storm(seed);
    }
}
