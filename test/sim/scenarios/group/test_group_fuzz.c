/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the consumer group API with well-formed but mostly meaningless requests: other members'
 * names, old generations, and assignments for unknown members. Every request must get a response,
 * and no node may crash.
 *
 * Covers group/host/coordinator.c, group/host/requests.c and group/.
 */
#include "lib/case.h"
#include "sim/cluster/group_clients.h"

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

enum { NODES = 3, STEPS = 3000, ROWS = 4 };

/* The fuzzing client's state. */
struct fuzzer {
    struct prng prng;
    struct log_id log;
    struct topic_id topic;
    uint64_t requests;
    uint64_t responses;
    int32_t generation; /* The last generation seen. */
    uint32_t assigned;  /* Non-empty assignments received. */
    struct wire_group_protocol protocols[ROWS];
    struct wire_group_assignment shares[ROWS];
    struct wire_group_offset offsets[ROWS];
};

static void on_response(void *ctx, const struct wire_message *response)
{
    struct fuzzer *non_member = ctx;
    non_member->responses++;
    if (response->kind == WIRE_GROUP_JOIN_RESPONSE &&
        response->as.group_join_response.generation > 0) {
        non_member->generation = response->as.group_join_response.generation;
    }
    non_member->assigned += response->kind == WIRE_GROUP_SYNC_RESPONSE &&
                            response->as.group_sync_response.assignment.count > 0;
}

static uint32_t below(struct fuzzer *non_member, uint32_t count)
{
    return (uint32_t)prng_below(&non_member->prng, count);
}

/* Return one of a few names, or occasionally an invalid one. */
static struct bytes any_name(struct fuzzer *non_member)
{
    /* As groups, these belong to the same partition as "orders-app". */
    static const uint8_t names[] = {'a', 'I', 'N', 'U', 0};
    uint32_t drawn = below(non_member, 80);
    return drawn == 0 ? (struct bytes){0} : (struct bytes){&names[drawn == 1 ? 4 : drawn % 4], 1};
}

static struct bytes any_instance(struct fuzzer *non_member)
{
    return below(non_member, 4) == 0 ? any_name(non_member) : (struct bytes){0};
}

static int32_t any_generation(struct fuzzer *non_member)
{
    return below(non_member, 4) == 0 ? (int32_t)below(non_member, 9) - 1 : non_member->generation;
}

static uint32_t any_ms(struct fuzzer *non_member)
{
    static const uint32_t times[] = {0, 1, 300, 1000, 1500, 3000, 6000, 6000};
    return times[below(non_member, sizeof times / sizeof *times)];
}

static struct wire_message any_join(struct fuzzer *non_member)
{
    uint32_t count = below(non_member, ROWS);
    for (uint32_t index = 0; index < count; index++) {
        non_member->protocols[index] =
            (struct wire_group_protocol){any_name(non_member), any_name(non_member)};
    }
    return (struct wire_message){.kind = WIRE_GROUP_JOIN,
                                 .as.group_join = {.log = non_member->log,
                                                   .group = any_name(non_member),
                                                   .member = any_name(non_member),
                                                   .is_new = below(non_member, 2) == 0,
                                                   .instance = any_instance(non_member),
                                                   .session_ms = 1000 + any_ms(non_member),
                                                   .rebalance_ms = any_ms(non_member),
                                                   .wait_ms = any_ms(non_member),
                                                   .type = bytes_of_text("any"),
                                                   .protocols = non_member->protocols,
                                                   .protocol_count = count}};
}

static struct wire_message any_sync(struct fuzzer *non_member)
{
    uint32_t count = below(non_member, ROWS + 1);
    for (uint32_t index = 0; index < count; index++) {
        non_member->shares[index] =
            (struct wire_group_assignment){any_name(non_member), any_name(non_member)};
    }
    return (struct wire_message){.kind = WIRE_GROUP_SYNC,
                                 .as.group_sync = {.log = non_member->log,
                                                   .group = any_name(non_member),
                                                   .member = any_name(non_member),
                                                   .instance = any_instance(non_member),
                                                   .generation = any_generation(non_member),
                                                   .wait_ms = any_ms(non_member),
                                                   .shares = non_member->shares,
                                                   .share_count = count}};
}

static struct wire_message any_offsets(struct fuzzer *non_member)
{
    uint32_t count = below(non_member, ROWS + 1);
    for (uint32_t index = 0; index < count; index++) {
        /* Includes UINT32_MAX. */
        non_member->offsets[index] =
            (struct wire_group_offset){.topic = non_member->topic,
                                       .partition = (int32_t)below(non_member, 5) - 1,
                                       .offset = (int64_t)below(non_member, 9) - 1,
                                       .metadata = any_name(non_member)};
    }
    return (struct wire_message){.kind = below(non_member, 2) == 0 ? WIRE_OFFSETS_COMMIT
                                                                   : WIRE_OFFSETS_FETCH,
                                 .as.offsets = {.log = non_member->log,
                                                .group = any_name(non_member),
                                                .member = any_name(non_member),
                                                .instance = any_instance(non_member),
                                                .generation = any_generation(non_member),
                                                .offsets = non_member->offsets,
                                                .offset_count = count}};
}

static struct wire_message any_request(struct fuzzer *non_member)
{
    static const enum wire_kind kinds[] = {WIRE_GROUP_HEARTBEAT, WIRE_GROUP_LEAVE,
                                           WIRE_GROUP_DESCRIBE, WIRE_GROUP_DELETE};

    switch (below(non_member, 8)) {
    case 0:
    case 1:
    case 2:
        return any_join(non_member);
    case 3:
    case 4:
        return any_sync(non_member);
    case 5:
        return any_offsets(non_member);
    case 6:
        return (struct wire_message){.kind = WIRE_GROUP_LIST,
                                     .as.group_list = {non_member->log, any_name(non_member)}};
    default:
        return (struct wire_message){
            .kind = kinds[below(non_member, 4)],
            .as.group_request = {.log = non_member->log,
                                 .group = any_name(non_member),
                                 .member = any_name(non_member),
                                 .instance = any_instance(non_member),
                                 .generation = any_generation(non_member)}};
    }
}

/* Send random requests to all nodes, occasionally moving the group's coordinator. */
static void run_seed(uint64_t seed)
{
    static struct readers readers;
    struct fuzzer non_member = {.prng = prng_of(seed, 78)};
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = NODES,
                                                         .seed = seed,
                                                         .link_ns = MS / 5,
                                                         .on_response = on_response,
                                                         .ctx = &non_member});
    cluster_sim_start_nodes(cluster, NODES);
    cluster_sim_run(cluster, 10 * S);
    readers_begin(&readers, cluster, NODES, "orders-app");
    non_member.log = readers.log;
    non_member.topic = readers.topic;
    for (uint32_t step = 0; step < STEPS; step++) {
        struct wire_message request = any_request(&non_member);
        if (below(&non_member, 300) == 0) {
            const struct node_id node = {(int32_t)below(&non_member, NODES) + 1};
            request = (struct wire_message){.kind = WIRE_LEADER_MOVE,
                                            .as.leader_move = {readers.log, node}};
        }
        request.shard = readers.shard;
        for (int32_t number = 0; number < NODES; number++) {
            request.correlation = CLUSTER_SIM_POSTED + non_member.requests++;
            cluster_sim_post(cluster, number, &request);
        }
        cluster_sim_run(cluster, below(&non_member, 2) * prng_below(&non_member.prng, 300 * MS));
    }
    cluster_sim_run(cluster, 60 * S);
    CHECK_INT(non_member.responses, non_member.requests);
    CHECK(non_member.assigned > 0);
    cluster_sim_destroy(cluster);
}

TEST(group_fuzz, responds_to_every_request)
{
    for (uint64_t seed = 1; seed <= case_scale(10); seed++) {
        print_message("# seed %llu\n", (unsigned long long)seed);
        run_seed(case_seed(seed));
    }
}
