/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the consumer group API with well-formed but mostly meaningless requests: other members'
 * names, old generations, and assignments for unknown members. Every request must get a response,
 * and no node may crash.
 *
 * Covers node/service/group_host.c, node/service/groups.c and group/.
 */
#include "lib/case.h"
#include "sim/cluster/group_clients.h"

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

enum { NODES = 3, STEPS = 3000, ROWS = 4 };

/* The fuzzing client's state. */
struct stranger {
    struct prng prng;
    struct log_id log;
    uint64_t questions;
    uint64_t answers;
    int32_t generation; /* The last generation seen. */
    uint32_t shared;    /* Non-empty assignments received. */
    struct wire_group_protocol protocols[ROWS];
    struct wire_group_share shares[ROWS];
    struct wire_group_offset offsets[ROWS];
};

static void hear(void *ctx, const struct wire_message *answer)
{
    struct stranger *stranger = ctx;
    stranger->answers++;
    if (answer->kind == WIRE_GROUP_JOIN_ANSWER && answer->as.group_join_answer.generation > 0) {
        stranger->generation = answer->as.group_join_answer.generation;
    }
    stranger->shared +=
        answer->kind == WIRE_GROUP_SYNC_ANSWER && answer->as.group_sync_answer.assignment.count > 0;
}

static uint32_t below(struct stranger *stranger, uint32_t count)
{
    return (uint32_t)prng_below(&stranger->prng, count);
}

/* Return one of a few names, or occasionally an invalid one. */
static struct bytes any_name(struct stranger *stranger)
{
    static const uint8_t names[] = {'a', 'b', 'c', 'd', 0};
    uint32_t drawn = below(stranger, 80);
    return drawn == 0 ? (struct bytes){0} : (struct bytes){&names[drawn == 1 ? 4 : drawn % 4], 1};
}

static struct bytes any_instance(struct stranger *stranger)
{
    return below(stranger, 4) == 0 ? any_name(stranger) : (struct bytes){0};
}

static int32_t any_generation(struct stranger *stranger)
{
    return below(stranger, 4) == 0 ? (int32_t)below(stranger, 9) - 1 : stranger->generation;
}

static uint32_t any_ms(struct stranger *stranger)
{
    static const uint32_t times[] = {0, 1, 300, 1000, 1500, 3000, 6000, 6000};
    return times[below(stranger, sizeof times / sizeof *times)];
}

static struct wire_message any_join(struct stranger *stranger)
{
    uint32_t count = below(stranger, ROWS);
    for (uint32_t index = 0; index < count; index++) {
        stranger->protocols[index] =
            (struct wire_group_protocol){any_name(stranger), any_name(stranger)};
    }
    return (struct wire_message){.kind = WIRE_GROUP_JOIN,
                                 .as.group_join = {.log = stranger->log,
                                                   .group = any_name(stranger),
                                                   .member = any_name(stranger),
                                                   .is_new = below(stranger, 2) == 0,
                                                   .instance = any_instance(stranger),
                                                   .session_ms = 1000 + any_ms(stranger),
                                                   .rebalance_ms = any_ms(stranger),
                                                   .wait_ms = any_ms(stranger),
                                                   .type = bytes_of_text("any"),
                                                   .protocols = stranger->protocols,
                                                   .protocol_count = count}};
}

static struct wire_message any_sync(struct stranger *stranger)
{
    uint32_t count = below(stranger, ROWS + 1);
    for (uint32_t index = 0; index < count; index++) {
        stranger->shares[index] = (struct wire_group_share){any_name(stranger), any_name(stranger)};
    }
    return (struct wire_message){.kind = WIRE_GROUP_SYNC,
                                 .as.group_sync = {.log = stranger->log,
                                                   .group = any_name(stranger),
                                                   .member = any_name(stranger),
                                                   .instance = any_instance(stranger),
                                                   .generation = any_generation(stranger),
                                                   .wait_ms = any_ms(stranger),
                                                   .shares = stranger->shares,
                                                   .share_count = count}};
}

static struct wire_message any_offsets(struct stranger *stranger)
{
    uint32_t count = below(stranger, ROWS + 1);
    for (uint32_t index = 0; index < count; index++) {
        /* Includes UINT32_MAX. */
        stranger->offsets[index] =
            (struct wire_group_offset){.partition = below(stranger, 5) - 1,
                                       .offset = (int64_t)below(stranger, 9) - 1,
                                       .metadata = any_name(stranger)};
    }
    return (struct wire_message){.kind = below(stranger, 2) == 0 ? WIRE_OFFSETS_COMMIT
                                                                 : WIRE_OFFSETS_FETCH,
                                 .as.offsets = {.log = stranger->log,
                                                .group = any_name(stranger),
                                                .member = any_name(stranger),
                                                .instance = any_instance(stranger),
                                                .generation = any_generation(stranger),
                                                .offsets = stranger->offsets,
                                                .offset_count = count}};
}

static struct wire_message any_question(struct stranger *stranger)
{
    static const enum wire_kind kinds[] = {WIRE_GROUP_HEARTBEAT, WIRE_GROUP_LEAVE,
                                           WIRE_GROUP_DESCRIBE, WIRE_GROUP_DELETE};

    switch (below(stranger, 8)) {
    case 0:
    case 1:
    case 2:
        return any_join(stranger);
    case 3:
    case 4:
        return any_sync(stranger);
    case 5:
        return any_offsets(stranger);
    case 6:
        return (struct wire_message){.kind = WIRE_GROUP_LIST,
                                     .as.group_list = {stranger->log, any_name(stranger)}};
    default:
        return (struct wire_message){.kind = kinds[below(stranger, 4)],
                                     .as.group_call = {.log = stranger->log,
                                                       .group = any_name(stranger),
                                                       .member = any_name(stranger),
                                                       .instance = any_instance(stranger),
                                                       .generation = any_generation(stranger)}};
    }
}

/* Send random requests to all nodes, occasionally moving the group's coordinator. */
static void ask_on(uint64_t seed)
{
    static struct readers readers;
    struct stranger stranger = {.prng = prng_of(seed, 78)};
    struct town *town = town_create(&(struct town_options){.nodes = NODES,
                                                           .seed = seed,
                                                           .link_ns = MS / 5,
                                                           .answered = hear,
                                                           .ctx = &stranger});
    for (int32_t number = 0; number < NODES; number++) {
        town_start(town, number);
    }
    town_run(town, 10 * S);
    readers_begin(&readers, town, NODES, "orders-app");
    stranger.log = readers.log;
    for (uint32_t step = 0; step < STEPS; step++) {
        struct wire_message question = any_question(&stranger);
        if (below(&stranger, 300) == 0) {
            const struct node_id node = {(int32_t)below(&stranger, NODES) + 1};
            question = (struct wire_message){.kind = WIRE_LEADER_MOVE,
                                             .as.leader_move = {readers.log, node}};
        }
        question.shard = readers.shard;
        for (int32_t number = 0; number < NODES; number++) {
            question.correlation = TOWN_POSTED + stranger.questions++;
            town_post(town, number, &question);
        }
        town_run(town, below(&stranger, 2) * prng_below(&stranger.prng, 300 * MS));
    }
    town_run(town, 60 * S);
    CHECK_INT(stranger.answers, stranger.questions);
    CHECK(stranger.shared > 0);
    town_destroy(town);
}

TEST(group_fuzz, responds_to_every_request)
{
    for (uint64_t seed = 1; seed <= case_scale(10); seed++) {
        print_message("# seed %llu\n", (unsigned long long)seed);
        ask_on(seed);
    }
}
