/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of KIP-848 consumer groups and share groups. Every change goes through an offsets table,
 * from which a failover loads the group again.
 *
 * Covers group/membership.c, group/reconcile.c, group/target.c, group/mixed.c,
 * group/member_record.c and group/topic_regex.c.
 */
#include <stdio.h>

#include "base/prng.h"
#include "base/time_units.h"
#include "group/group_limits.h"
#include "group/mixed.h"
#include "group/topic_regex.h"
#include "io/testing.h"
#include "lib/io_case.h"

enum {
    SESSION_MS = 45000,
    CLASSIC_SESSION_MS = 30000,
    REBALANCE_MS = 20000,
    INTERVAL_MS = 5000,
    BITS = 32,
    CLIENTS = 7
};

#define GROUP bytes_of_text("app")

/* A client. Its partitions are a bit mask, in which the topics follow each other. */
struct client {
    uint32_t id;
    const char *instance;
    enum member_assignor assignor;
    int32_t epoch;
    uint32_t owned;
    bool has_unsubscribed;
    bool omits_owned; /* Its heartbeats do not list its partitions. */
    enum member_call call;
    struct bytes protocols; /* Of a classic member. */
};

static struct {
    struct offsets *offsets;
    struct memberships all;
    struct membership *group;
    uint64_t now_ns;
    uint32_t topic_count;
    uint32_t partition_count; /* Per topic. */
    uint32_t revoked_count;
    int64_t assignment_ms;
    uint64_t failing_allocation;
    struct client clients[CLIENTS];
} world;

static void fail_over(enum group_kind kind)
{
    memberships_clear(&world.all);
    world.group = membership_load(&world.all, world.offsets, &(struct group_commit){.group = GROUP},
                                  kind, SESSION_MS, world.now_ns);
    ASSERT(world.group);
}

static struct client *start(enum group_kind kind, uint32_t topic_count, uint32_t partition_count)
{
    memset(&world, 0, sizeof world);
    world.all = (struct memberships){case_io(), .batch_bytes_max = GROUP_BYTES_MAX};
    kv_map_init(&world.all.names, world.all.io, 1, UINT64_MAX);
    CHECK_INT(offsets_create(world.all.io, 1, &world.offsets, nullptr), PYR_OK);
    world.topic_count = topic_count;
    world.partition_count = partition_count;
    for (uint32_t index = 0; index < CLIENTS; index++) {
        world.clients[index].id = index;
    }
    fail_over(kind);
    return world.clients;
}

static void stop(void)
{
    memberships_clear(&world.all);
    offsets_destroy(world.offsets);
    io_destroy(world.all.io);
}

static uint8_t batch_space[OFFSETS_BATCH_BYTES_MAX];

static void apply(struct bytes_mut batch)
{
    batch_set_offset_and_epoch(batch, offsets_end(world.offsets), 1);
    CHECK_INT(offsets_apply(world.offsets, (struct bytes){batch.data, batch.count}, nullptr),
              PYR_OK);
}

static void pass(int64_t duration_ms)
{
    world.now_ns += (uint64_t)(duration_ms * NS_PER_MS);
    (void)memberships_expire(&world.all, world.now_ns);
    CHECK(world.group->member_count == 0 || world.group->bytes <= world.group->reserved_bytes);
    if (world.group->is_dirty && !world.group->is_downgrading) {
        apply(membership_build_batch(world.group, (struct bytes){0}, 0,
                                     (struct bytes_mut){batch_space, world.group->bytes}));
        membership_appended(world.group, offsets_end(world.offsets));
    }
}

static struct member_partition partition_at(uint32_t bit)
{
    return member_partition_of(&(struct topic_id){{(uint8_t)(bit / world.partition_count)}},
                               bit % world.partition_count);
}

static uint32_t mask_of(struct bytes set)
{
    uint32_t mask = 0;
    for (uint32_t bit = 0; bit < BITS; bit++) {
        const struct member_partition partition = partition_at(bit);
        mask |= (uint32_t)(member_set_find(set, &partition) != nullptr) << bit;
    }
    return mask;
}

static struct bytes id_of(const struct client *client)
{
    return (struct bytes){(const uint8_t *)&client->id, sizeof client->id};
}

/* Send a heartbeat. The client gives back at once what it loses, and reports that next time. */
static enum group_result beat_as(struct client *client, bool is_full)
{
    struct member_partition topics[BITS];
    struct member_partition owned[BITS];
    uint32_t count = 0;
    for (uint32_t bit = 0; bit < BITS; bit++) {
        topics[bit] = partition_at(((bit + 1) * world.partition_count) - 1);
        owned[count] = partition_at(bit);
        count += (client->owned >> bit) & 1;
    }
    const struct member_request request = {
        .call = client->call,
        .id = id_of(client),
        .given = {.epoch = client->call == MEMBER_CLASSIC_JOIN ? 0 : client->epoch,
                  .session_ms = CLASSIC_SESSION_MS,
                  .protocols = client->protocols,
                  .assignor = client->assignor,
                  .rebalance_ms = REBALANCE_MS,
                  .instance = bytes_of_text(client->instance ? client->instance : ""),
                  .names = is_full ? bytes_of_text("") : (struct bytes){0},
                  .topics = member_set_of(topics, client->has_unsubscribed ? 0 : world.topic_count),
                  .metadata_end = world.topic_count},
        .owned = client->omits_owned ? (struct bytes){0} : member_set_of(owned, count),
        .session_ms = SESSION_MS,
        .interval_ms = INTERVAL_MS,
        .bounds = {.members_max = GROUP_MEMBERS_MAX, .assignment_ms = world.assignment_ms},
        .now_ns = world.now_ns};
    struct membership_member *member = nullptr;
    struct member_response response = {0};
    bool is_classic = client->call != MEMBER_HEARTBEAT;
    enum group_result result =
        (is_classic ? mixed_identify : membership_identify)(world.group, &request, &member);

    io_testing_fail_allocation(world.all.io, world.failing_allocation);
    if (result == GROUP_OK) {
        result = (is_classic ? mixed_serve : membership_heartbeat)(world.group, member, &request,
                                                                   &response);
    }
    io_testing_fail_allocation(world.all.io, 0);
    if (result == GROUP_OK && client->call == MEMBER_CLASSIC_SYNC) {
        client->owned = mask_of(member->record.assigned);
    } else if (result == GROUP_OK && client->call == MEMBER_CLASSIC_JOIN) {
        client->epoch = response.epoch;
    } else if (result == GROUP_OK && !is_classic) {
        uint32_t mask = response.assigned.data ? mask_of(response.assigned) : client->owned;
        world.revoked_count += (uint32_t)__builtin_popcount(client->owned & ~mask);
        client->owned = mask;
        client->epoch = response.epoch;
    }
    pass(0);
    return result;
}

static enum group_result beat(struct client *client)
{
    pass(1);
    return beat_as(client, false);
}

static void leave(struct client *client, int32_t epoch)
{
    client->epoch = epoch;
    (void)beat(client);
    client->epoch = 0;
    client->owned = 0;
}

/* Let the first @count clients settle, and return all their partitions. */
static uint32_t settle(uint32_t count)
{
    uint32_t all = 0;
    for (uint32_t turn = 0; turn < 4 * count; turn++) {
        CHECK_INT(beat(&world.clients[turn % count]), GROUP_OK);
        all |= turn >= 3 * count ? world.clients[turn % count].owned : 0;
    }
    CHECK_INT(membership_view(world.group).state, GROUP_STATE_STABLE);
    return all;
}

static enum group_result commit(const struct client *client, int32_t epoch, int32_t partition)
{
    const struct group_caller caller = {.member = id_of(client), .generation = epoch};
    return membership_check_commit(world.group, &caller,
                                   &(struct wire_group_offset){.partition = partition}, 1);
}

TEST(membership, moves_a_partition_after_its_holder_has_given_it_back)
{
    struct client *a = start(GROUP_KIND_CONSUMER, 1, 3);
    struct client *b = a + 1;

    CHECK(beat(a) == GROUP_OK && a->epoch == 2 && a->owned == 7);
    CHECK(beat(b) == GROUP_OK && b->epoch == 3 && b->owned == 0);
    CHECK(beat(a) == GROUP_OK && a->epoch == 2 && a->owned == 3); /* MBR-3 */
    fail_over(GROUP_KIND_CONSUMER);
    CHECK(beat(b) == GROUP_OK && b->owned == 0); /* MBR-1 */
    CHECK_INT(membership_view(world.group).state, GROUP_STATE_RECONCILING);
    CHECK_INT(commit(a, 2, 2), GROUP_OK);
    CHECK(beat(a) == GROUP_OK && a->epoch == 3);
    CHECK(beat(b) == GROUP_OK && b->owned == 4);
    CHECK_INT(commit(a, 2, 2), GROUP_STALE_EPOCH); /* MBR-4 */
    CHECK_INT(commit(a, 4, 1), GROUP_STALE_EPOCH);
    CHECK_INT(commit(a, 2, 1), GROUP_OK);
    CHECK_INT(beat(&(struct client){.epoch = 2, .owned = 7}), GROUP_FENCED_EPOCH);
    CHECK_INT(beat(&(struct client){.epoch = 2, .owned = 3}), GROUP_OK);

    int64_t end = offsets_end(world.offsets);
    CHECK(settle(2) == 7 && offsets_end(world.offsets) == end);
    leave(b, MEMBER_EPOCH_LEAVE);
    CHECK_INT(settle(1), 7);
    CHECK_INT(commit(a, 2, 2), GROUP_STALE_EPOCH);
    stop();
}

/* The heartbeat of `a` crosses the response that gives it the partitions (MBR-1). */
TEST(membership, waits_for_a_member_that_has_not_applied_its_first_assignment)
{
    struct client *a = start(GROUP_KIND_CONSUMER, 1, 2);
    struct client *b = a + 1;

    CHECK(beat(a) == GROUP_OK && a->owned == 3);
    CHECK(beat(b) == GROUP_OK && b->owned == 0);
    CHECK_INT(beat_as(&(struct client){.id = a->id, .epoch = a->epoch}, true), GROUP_OK);
    CHECK(beat(b) == GROUP_OK && b->owned == 0);
    CHECK_INT(settle(2), 3);
    stop();
}

/* A client lists its partitions only after a failure, or if they have changed. */
TEST(membership, moves_a_partition_whose_assignment_a_member_has_missed)
{
    struct client *a = start(GROUP_KIND_CONSUMER, 1, 1);
    struct client *b = a + 1;

    CHECK(beat(a) == GROUP_OK && a->owned == 1);
    CHECK(beat(b) == GROUP_OK && b->owned == 0);
    a->owned = 0; /* The response was lost. */
    a->has_unsubscribed = true;
    for (uint32_t turn = 0; turn < 3; turn++) {
        uint32_t owned_before = a->owned;
        CHECK_INT(beat_as(a, turn == 0), GROUP_OK);
        a->omits_owned = a->owned == owned_before;
        CHECK_INT(beat(b), GROUP_OK);
        CHECK((a->owned & b->owned) == 0); /* MBR-1 */
    }
    CHECK_INT(b->owned, 1);
    stop();
}

TEST(membership, stops_waiting_for_a_member_that_never_applies_its_assignment)
{
    struct client *a = start(GROUP_KIND_CONSUMER, 1, 2);
    struct client *b = a + 1;

    CHECK(beat(a) == GROUP_OK && a->owned == 3);
    CHECK(beat(b) == GROUP_OK && b->owned == 0);
    for (uint32_t turn = 0; turn < 3; turn++) {
        CHECK_INT(b->owned, 0);
        a->owned = 0;
        CHECK_INT(beat_as(a, true), GROUP_OK);
        CHECK_INT(beat(b), GROUP_OK);
        pass(INTERVAL_MS / 2);
    }
    CHECK(b->owned != 0 && (a->owned & b->owned) == 0);
    stop();
}

TEST(membership, revokes_only_what_a_new_member_receives)
{
    for (uint32_t partitions = 1; partitions <= 10; partitions++) {
        struct client *clients = start(GROUP_KIND_CONSUMER, 3, partitions);
        for (uint32_t count = 1; count <= CLIENTS; count++) {
            CHECK_INT(settle(count), (1U << (3 * partitions)) - 1);
            CHECK_INT(world.revoked_count, count > 1 ? 3 * partitions / count : 0);
            world.revoked_count = 0;
        }
        leave(&clients[CLIENTS - 1], MEMBER_EPOCH_LEAVE);
        CHECK(settle(CLIENTS - 1) == (1U << (3 * partitions)) - 1 && world.revoked_count == 0);
        stop();
    }
}

TEST(membership, assigns_a_new_topic_when_all_members_have_seen_it)
{
    (void)start(GROUP_KIND_CONSUMER, 1, 6);
    (void)settle(3);
    world.revoked_count = 0;
    world.topic_count = 2;
    CHECK(settle(3) == 0xfff && world.revoked_count == 0);
    stop();
}

TEST(membership, assigns_the_changes_of_an_interval_together)
{
    struct client *a = start(GROUP_KIND_CONSUMER, 1, 3);

    world.assignment_ms = 1000;
    CHECK(beat(a) == GROUP_OK && a->epoch == 2);
    CHECK(beat(a + 1) == GROUP_OK && a[1].epoch == 2);
    const struct client earlier = a[1];
    leave(a + 1, MEMBER_EPOCH_LEAVE);
    CHECK(beat(a + 1) == GROUP_OK && beat(a + 2) == GROUP_OK);
    CHECK_INT(commit(&earlier, earlier.epoch, 0), GROUP_STALE_EPOCH); /* MBR-4 */
    pass(900);
    CHECK(beat(a) == GROUP_OK && a->owned == 7);
    pass(100);
    CHECK(settle(3) == 7 && a->epoch == 6 && world.revoked_count == 2);
    stop();
}

TEST(membership, takes_a_topic_away_before_the_interval_ends)
{
    for (enum group_kind kind = GROUP_KIND_CONSUMER; kind <= GROUP_KIND_SHARE; kind++) {
        struct client *a = start(kind, 2, 1);
        world.assignment_ms = 1000;
        CHECK_INT(settle(1), 3);
        int32_t epoch = a->epoch;
        world.topic_count = 1;
        CHECK(beat(a) == GROUP_OK && a->epoch == epoch && a->owned == 1);
        stop();
    }
}

TEST(membership, assigns_new_share_partitions_in_the_next_heartbeat)
{
    struct client *a = start(GROUP_KIND_SHARE, 1, 1);

    CHECK(beat(a) == GROUP_OK && a->owned == 0);
    CHECK(beat(a) == GROUP_OK && a->epoch == 3 && a->owned == 1);
    world.topic_count = 2;
    CHECK(beat(a) == GROUP_OK && a->owned == 1);
    CHECK(beat(a) == GROUP_OK && a->epoch == 5 && a->owned == 3);

    /* The partitions are not new to a member that joins later. */
    leave(a, MEMBER_EPOCH_LEAVE);
    CHECK(beat(a) == GROUP_OK && a->owned == 3);
    stop();
}

TEST(membership, keeps_the_ranges_of_a_static_member)
{
    struct client *a = start(GROUP_KIND_CONSUMER, 2, 4);
    a[0].instance = "z";
    a[1].instance = "y";
    a[1].assignor = ASSIGNOR_RANGE;
    CHECK(settle(2) == 0xff && a->owned == 0xcc);
    struct client old = *a;

    CHECK_INT(beat(&(struct client){.id = 9, .instance = "z"}), GROUP_UNRELEASED_INSTANCE);
    leave(a, MEMBER_EPOCH_AWAY);
    CHECK_INT(commit(&old, old.epoch, 3), GROUP_STALE_EPOCH);
    fail_over(GROUP_KIND_CONSUMER);
    a->id = 9;
    CHECK(beat(a) == GROUP_OK && a->owned == 0xcc && a->epoch == old.epoch);
    fail_over(GROUP_KIND_CONSUMER);
    CHECK_INT(beat(&old), GROUP_FENCED);
    stop();
}

TEST(membership, removes_a_member_that_is_silent_or_keeps_a_partition)
{
    struct client *a = start(GROUP_KIND_CONSUMER, 1, 2);

    CHECK(beat(a) == GROUP_OK && beat(a + 1) == GROUP_OK && beat(a) == GROUP_OK);
    a->owned = 3;
    pass(REBALANCE_MS - 100);
    CHECK_INT(beat(a), GROUP_OK);
    pass(200);
    CHECK_INT(beat(a), GROUP_UNKNOWN_MEMBER);
    CHECK(beat(a + 1) == GROUP_OK && a[1].owned == 3);
    pass(SESSION_MS - 100);
    CHECK(!offsets_may_expire(world.offsets, GROUP));
    pass(200);
    CHECK(offsets_may_expire(world.offsets, GROUP));
    stop();
}

TEST(membership, shares_partitions_evenly)
{
    struct client *clients = start(GROUP_KIND_SHARE, 1, 3);
    uint32_t readers[5] = {0};

    CHECK(beat(clients) == GROUP_OK && beat(clients) == GROUP_OK);
    CHECK(beat_as(clients + 1, false) == GROUP_OK && clients[1].owned == 0); /* Too soon. */
    CHECK(beat(clients + 1) == GROUP_OK && clients[1].owned != 0);
    CHECK_INT(settle(3), 7);
    world.revoked_count = 0;
    CHECK(settle(6) == 7 && world.revoked_count == 0);
    for (uint32_t index = 0; index < 6; index++) {
        readers[MIN(clients[index].owned, 4)]++;
    }
    CHECK(readers[1] == 2 && readers[2] == 2 && readers[4] == 2);
    stop();
}

TEST(membership, expires_an_empty_group_of_either_kind)
{
    for (enum group_kind kind = GROUP_KIND_CONSUMER; kind <= GROUP_KIND_SHARE; kind++) {
        struct offsets_batch batch;
        CHECK_INT(beat(start(kind, 1, 1)), GROUP_OK);
        leave(world.clients, MEMBER_EPOCH_LEAVE);
        CHECK_INT(offsets_expire(world.offsets, GROUP, 9,
                                 (struct bytes_mut){batch_space, sizeof batch_space}, &batch,
                                 nullptr),
                  PYR_OK);
        apply(batch.batch);
        CHECK(!offsets_has_group(world.offsets, GROUP));
        stop();
    }
}

static void take_random_step(struct prng *prng)
{
    struct client *client = &world.clients[prng_below(prng, CLIENTS)];
    struct client copy = *client;
    uint64_t choice = prng_below(prng, 20);

    world.failing_allocation = prng_below(prng, 40);
    pass(prng_between(prng, 0, 1));
    if (choice == 0) {
        fail_over(world.group->kind);
    } else if (choice == 1) {
        leave(client, MEMBER_EPOCH_LEAVE);
    } else if (choice == 2) {
        world.topic_count = (uint32_t)prng_between(prng, 1, 3);
    } else { /* The response to the copy is lost. */
        CHECK(beat_as(choice < 7 ? &copy : client, true) <= GROUP_PENDING);
    }
    world.failing_allocation = 0;
    for (uint32_t index = 0, held = 0; index < CLIENTS; held |= world.clients[index++].owned) {
        CHECK(world.group->kind == GROUP_KIND_SHARE || !(held & world.clients[index].owned));
    }
}

TEST(membership, survives_failovers_lost_responses_and_failed_allocations)
{
    for (uint64_t seed = 0; seed < case_scale(40); seed++) {
        struct prng prng = prng_of(case_seed(seed), 0);
        struct client *clients = start(seed % 4 ? GROUP_KIND_CONSUMER : GROUP_KIND_SHARE, 1, 5);
        clients->assignor = ASSIGNOR_RANGE;
        for (int step = 0; step < 500; step++) {
            take_random_step(&prng);
        }
        world.topic_count = 4;
        for (uint32_t index = 0; index < CLIENTS; index++) {
            CHECK_INT(beat_as(&clients[index], true), GROUP_OK);
        }
        CHECK_INT(settle(CLIENTS), 0xfffff);
        stop();
    }
}

TEST(membership, serves_the_largest_group_and_refuses_more)
{
    struct client *first = start(GROUP_KIND_CONSUMER, 16, TARGET_PARTITIONS_MAX / 16);

    for (uint32_t id = 0; id <= GROUP_MEMBERS_MAX; id++) {
        CHECK_INT(beat_as(&(struct client){.id = id}, true),
                  id < GROUP_MEMBERS_MAX ? GROUP_OK : GROUP_FULL);
    }
    pass(1000);
    uint64_t start_ns = io_now_mono_ns(world.all.io);
    target_update(world.group, world.now_ns, 0);
    print_message("# the target took %.1f ms\n",
                  (double)(io_now_mono_ns(world.all.io) - start_ns) / NS_PER_MS);
    CHECK_INT(member_set_count(
                  membership_member(world.group, id_of(first), (struct bytes){0})->record.target),
              16);
    world.topic_count = 17;
    CHECK_INT(beat(first), GROUP_FULL);
    leave(first, MEMBER_EPOCH_LEAVE);
    world.topic_count = 16;
    world.all.batch_bytes_max = world.group->bytes;
    CHECK_INT(beat(first), GROUP_FULL);
    stop();
}

/* -- Mixed groups -- */

/* Encoded protocols with names of one character and no metadata. */
#define PROTOCOL(name)     "\1\0" name "\0\0\0\0"
#define PROTOCOLS(encoded) ((struct bytes){(const uint8_t *)(encoded), sizeof(encoded) - 1})

static enum group_result send_classic(struct client *client, enum member_call call)
{
    client->call = call;
    client->protocols = client->protocols.data ? client->protocols : PROTOCOLS(PROTOCOL("x"));
    return beat(client);
}

static uint32_t rejoin(struct client *client)
{
    CHECK_INT(send_classic(client, MEMBER_CLASSIC_JOIN), GROUP_OK);
    CHECK_INT(send_classic(client, MEMBER_CLASSIC_SYNC), GROUP_OK);
    return client->owned;
}

TEST(mixed, tells_a_classic_member_to_rejoin_only_when_that_helps)
{
    struct client *a = start(GROUP_KIND_CONSUMER, 1, 2);
    struct client *b = a + 1;

    CHECK(beat(a) == GROUP_OK && rejoin(b) == 0);
    CHECK(beat(a) == GROUP_OK && a->owned == 1);
    fail_over(GROUP_KIND_CONSUMER);
    CHECK_INT(send_classic(b, MEMBER_CLASSIC_HEARTBEAT), GROUP_OK);
    CHECK_INT(beat(a), GROUP_OK);
    CHECK_INT(send_classic(b, MEMBER_CLASSIC_HEARTBEAT), GROUP_REBALANCING);
    CHECK_INT(rejoin(b), 2);
    CHECK_INT(send_classic(b, MEMBER_CLASSIC_HEARTBEAT), GROUP_OK);
    CHECK_INT(commit(b, b->epoch + 1, 0), GROUP_STALE_GENERATION);

    CHECK_INT(send_classic(&(struct client){.epoch = a->epoch}, MEMBER_CLASSIC_HEARTBEAT),
              GROUP_UNKNOWN_MEMBER);
    CHECK_INT(beat(&(struct client){.id = b->id, .epoch = b->epoch}), GROUP_UNKNOWN_MEMBER);
    stop();
}

TEST(mixed, removes_a_classic_member_that_is_silent_or_does_not_rejoin)
{
    struct client *a = start(GROUP_KIND_CONSUMER, 1, 1);

    CHECK(beat(a) == GROUP_OK && rejoin(a + 1) == 0 && rejoin(a + 2) == 0);
    CHECK_INT(send_classic(a + 1, MEMBER_CLASSIC_HEARTBEAT), GROUP_REBALANCING);
    pass(REBALANCE_MS - 100);
    CHECK_INT(send_classic(a + 1, MEMBER_CLASSIC_HEARTBEAT), GROUP_REBALANCING);
    pass(200);
    CHECK_INT(world.group->member_count, 2);
    pass(CLASSIC_SESSION_MS - REBALANCE_MS);
    CHECK_INT(world.group->member_count, 1);

    a[1].owned = 1; /* It must learn that it has lost its partitions. */
    CHECK_INT(send_classic(a + 1, MEMBER_CLASSIC_JOIN), GROUP_UNKNOWN_MEMBER);
    stop();
}

/* Checks MBR-6. */
TEST(mixed, downgrades_once_all_members_have_the_target_epoch)
{
    struct client *a = start(GROUP_KIND_CONSUMER, 1, 1);
    a[1].protocols = PROTOCOLS(PROTOCOL("y"));
    a[2].protocols = PROTOCOLS(PROTOCOL("x") PROTOCOL("y"));
    CHECK(beat(a) == GROUP_OK && rejoin(a + 1) == 0 && rejoin(a + 2) == 0);

    leave(a, MEMBER_EPOCH_LEAVE);
    (void)rejoin(a + 1);
    CHECK(!world.group->is_downgrading);
    CHECK_INT(send_classic(a + 2, MEMBER_CLASSIC_JOIN), GROUP_OK);

    const struct group_view view = mixed_classic_view(world.group);
    CHECK(view.generation == a[1].epoch && view.generation == a[2].epoch);
    CHECK_INT(view.state, GROUP_STATE_PREPARING_REBALANCE);
    CHECK(bytes_equal(view.protocol, bytes_of_text("y")));
    pass(SESSION_MS);
    CHECK_INT(world.group->member_count, 2);
    stop();
}

TEST(mixed, downgrades_without_waiting_for_the_next_target)
{
    struct client *a = start(GROUP_KIND_CONSUMER, 1, 1);

    world.assignment_ms = 1000;
    CHECK(beat(a) == GROUP_OK && rejoin(a + 1) == 0);
    leave(a, MEMBER_EPOCH_LEAVE);
    const struct group_view view = mixed_classic_view(world.group);
    CHECK(view.generation == a[1].epoch && view.state == GROUP_STATE_PREPARING_REBALANCE);
    stop();
}

TEST(member_record, rejects_damage)
{
    const struct member_partition twice[2] = {0};
    struct member_record record = {.target = member_set_of(twice, 2)};
    size_t bytes = member_record_put(&record, batch_space);

    CHECK_INT(member_record_get((struct bytes){batch_space, bytes}, &record, nullptr),
              PYR_ERR_CORRUPT);
    record.target = member_set_of(twice, 1);
    record.protocols = PROTOCOLS(PROTOCOL("x"));
    bytes = member_record_put(&record, batch_space);
    for (size_t count = 0; count <= bytes + 1; count++) {
        CHECK_INT(member_record_get((struct bytes){batch_space, count}, &record, nullptr),
                  count == bytes ? PYR_OK : PYR_ERR_CORRUPT);
    }
    batch_space[0]++;
    CHECK_INT(member_record_get((struct bytes){batch_space, bytes}, &record, nullptr),
              PYR_ERR_VERSION);
}

/* Return whether @pattern matches @name, or -1 if it is refused. */
static int match(struct io *io, const char *pattern, const char *name)
{
    struct region region = {.io = io, .bytes_max = SIZE_MAX};
    struct topic_regex *regex = nullptr;
    bool matches = false;
    enum pyr_err err = topic_regex_compile(bytes_of_text(pattern), &region, &regex, nullptr);

    if (err == PYR_OK && name) {
        err = topic_regex_match(regex, bytes_of_text(name), &matches, nullptr);
    }
    region_clear(&region);
    return err == PYR_OK ? matches : -1;
}

TEST(topic_regex, matches_whole_names_in_the_syntax_of_re2)
{
    static const char *const matching[] = {
        "orders[*+-].*",      "orders|orders-12",           "(^x)|(^ord.*?)",
        "(?i)ORDERS-\\d{2}$", "(?P<a>[[:lower:]]+)(?:-1)2", "\\pL+\\Q-\\E\\w+"};
    static const char *const others[] = {"orders", "rders-12", "orders-123|o"};
    static const char *const refused[] = {"(",
                                          "[a",
                                          "*",
                                          "\\",
                                          "(a)\\1",
                                          "(?=a)a",
                                          "(?<!a)b",
                                          "(?>a)",
                                          "a*+",
                                          "(a(?1))",
                                          "(a)(?-1)",
                                          "(*UTF)a",
                                          "((a{1000}){1000}){1000}"};
    struct io *io = case_io();

    for (size_t index = 0; index < COUNT_OF(refused); index++) {
        CHECK_INT(match(io, matching[index % COUNT_OF(matching)], "orders-12"), 1);
        CHECK_INT(match(io, others[index % COUNT_OF(others)], "orders-12"), 0);
        CHECK_INT(match(io, refused[index], nullptr), -1);
    }
    io_destroy(io);
}

/* A backtracking matcher would not finish. */
TEST(topic_regex, bounds_its_running_time)
{
    static const char *const patterns[] = {"(a*)*b", "(a|aa)+b", "(.*a){30}b", "(a*){100}b",
                                           "(a*){1000}b"};
    char name[TOPIC_NAME_BYTES_MAX + 1] = {0};
    struct io *io = case_io();

    memset(name, 'a', TOPIC_NAME_BYTES_MAX);
    for (size_t index = 0; index < COUNT_OF(patterns); index++) {
        uint64_t start_ns = io_now_mono_ns(io);
        CHECK_INT(match(io, patterns[index], name), index + 1 < COUNT_OF(patterns) ? 0 : -1);
        print_message("# %s took %.1f ms\n", patterns[index],
                      (double)(io_now_mono_ns(io) - start_ns) / NS_PER_MS);
    }
    io_destroy(io);
}
