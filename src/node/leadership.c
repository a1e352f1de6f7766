/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Leadership transfer. Only a leader can start one, so each shard handles its own logs.
 *
 * A LEADER_MOVE request transfers to the named node, and a shutdown to the most caught-up voter.
 * Every second, logs are also returned to their preferred leader if it is alive and caught up
 * (metadata/leader_balance.h). That happens only after LED_NS of leadership, so a manual transfer
 * lasts at least that long.
 */
#include <inttypes.h>
#include <stdio.h>

#include "metadata/leader_balance.h"
#include "node/peer/heartbeat.h"

enum { ROWS_MAX = 256 };

#define LOOK_NS   UINT64_C(1000000000)
#define SETTLE_NS UINT64_C(10000000000)
#define REST_NS   UINT64_C(200000000)
#define LED_NS    UINT64_C(30000000000)

static bool is_led(const struct resident *resident)
{
    int32_t epoch = 0;
    ASSERT(resident->member);

    return member_leads(resident->member, &epoch);
}

/* Return the index of the voter @node, or QUORUM_NO_MEMBER. */
static int32_t voter_find(const struct resident *resident, struct node_id node)
{
    const struct quorum_set *set = &member_replica(resident->member)->set;

    for (int32_t number = 0; number < set->member_count; number++) {
        if (node_id_equal(set->members[number].node, node)) {
            return number;
        }
    }
    return QUORUM_NO_MEMBER;
}

void leader_move(struct resident *resident, struct request *request, struct node_id to)
{
    ASSERT(request->kind == WIRE_LEADER_MOVE);

    struct station *station = resident->station;
    const struct replica *replica = member_replica(resident->member);
    struct pyr_error error;
    int32_t number = voter_find(resident, to);
    enum pyr_err err = PYR_OK;
    if (!is_led(resident)) {
        err = err_set(&error, PYR_ERR_NOT_LEADER, "this node is not the leader of log '%s'",
                      resident->partition->name);
    } else if (number == QUORUM_NO_MEMBER) {
        err = err_set(&error, PYR_ERR_INVALID, "node %d is not a voter of log '%s'", to.value,
                      resident->partition->name);
    }
    if (err != PYR_OK || number < 0) {
        request_refuse(station, request, &error, resident_leader(resident));
        return;
    }
    member_hand_over(resident->member, &replica->set.members[number]);
    resident_wake(resident);
    request_answer(station, request, &(struct wire_message){.kind = WIRE_LEADER_MOVE_ANSWER});
}

/* Return whether voter @number has probably deleted its replica: it is not in the target set and
 * does not respond. */
static bool has_left(const struct resident *resident, int32_t number)
{
    const struct replica *replica = member_replica(resident->member);
    bool has = resident->has_wish && (replica_unheard(replica) >> number & 1) != 0;
    ASSERT(number < replica->set.member_count);

    for (int32_t index = 0; has && index < resident->wanted.rules.voter_count; index++) {
        has = !quorum_member_equal(&resident->wanted.voters[index], &replica->set.members[number]);
    }
    return has;
}

/* Return a bit mask of the voters whose node is alive and still has the same disk. */
static uint32_t voters_alive(const struct resident *resident)
{
    const struct quorum_set *set = &member_replica(resident->member)->set;
    uint32_t alive = 0;

    for (int32_t number = 0; number < set->member_count; number++) {
        const struct quorum_member *voter = &set->members[number];
        const struct neighbour *neighbour = station_neighbour(resident->station, voter->node);
        bool is_there = neighbour && beats_is_alive(neighbour) &&
                        storage_id_same_disk(&neighbour->member.storage, &voter->storage);
        alive |= (uint32_t)(is_there && !has_left(resident, number)) << number;
    }
    return alive;
}

void voters_bury(struct resident *resident,
                 struct request *request,
                 const struct wire_voters_bury *asked)
{
    struct node_id nodes[WIRE_REPLICAS_MAX];
    struct pyr_error error;
    int64_t missing = 0;
    enum pyr_err err = PYR_OK;
    ASSERT(request->kind == WIRE_VOTERS_BURY);
    ASSERT(asked->node_count <= WIRE_REPLICAS_MAX);

    for (uint32_t index = 0; index < asked->node_count && err == PYR_OK; index++) {
        nodes[index] = asked->nodes[index].node;
        if (nodes[index].value <= 0) {
            err = err_set(&error, PYR_ERR_INVALID, "there is no node %d", nodes[index].value);
        }
    }
    if (err == PYR_OK) {
        const struct replica_order order = {nodes, (int32_t)asked->node_count,
                                            voters_alive(resident)};
        err = member_bury(resident->member, &order, &missing, &error);
    }
    if (err != PYR_OK) {
        request_refuse(resident->station, request, &error, (struct node_id){0});
        return;
    }
    char text[96];
    (void)snprintf(text, sizeof text,
                   missing > 0 ? "%" PRId64 " records are known to be missing"
                               : "no record is known to be missing, and some may be",
                   missing);
    resident_wake(resident);
    request_answer(resident->station, request,
                   &(struct wire_message){.kind = WIRE_VOTERS_BURY_ANSWER,
                                          .as.log_answer.message = bytes_of_text(text)});
}

void resident_hand_over(struct resident *resident)
{
    ASSERT(member_replica(resident->member)->role == REPLICA_LEADER);

    const struct replica *replica = member_replica(resident->member);
    int32_t best = QUORUM_NO_MEMBER;
    for (int32_t number = 0; number < replica->set.member_count; number++) {
        bool is_better =
            best == QUORUM_NO_MEMBER || replica->matches[number] > replica->matches[best];
        best = number != replica->number && is_better ? number : best;
    }
    if (best != QUORUM_NO_MEMBER) {
        member_hand_over(resident->member, &replica->set.members[best]);
        resident_wake(resident);
    }
}

/* Fill @ret_row and return true if this node leads the log but is not its preferred leader. */
static bool row_of(struct resident *resident, struct balance_row *ret_row)
{
    const struct replica *replica = member_replica(resident->member);
    struct node_id self = resident->station->node->self.node;
    int32_t number = voter_find(resident, resident->preferred);

    int32_t epoch = 0;
    bool is_mine = node_id_equal(resident->preferred, self) || number == QUORUM_NO_MEMBER;
    if (is_mine || !member_leads(resident->member, &epoch)) {
        return false;
    }
    if (resident->led_epoch != epoch) {
        resident->led_epoch = epoch;
        resident->led_ns = resident->station->now_ns;
    }
    if (resident->station->now_ns - resident->led_ns < LED_NS) {
        return false;
    }
    *ret_row = (struct balance_row){.log = resident->id,
                                    .preferred = resident->preferred,
                                    .is_level = replica->matches[number] >= replica->committed};
    return true;
}

void leading_step(struct station *station)
{
    struct balance_row rows[ROWS_MAX];
    struct balance *balance = station->balance;
    size_t count = 0;
    size_t chosen = 0;

    if (station->lead_ns > station->now_ns || station->is_stopping) {
        return;
    }
    station->lead_ns = station->now_ns + LOOK_NS;
    for (uint32_t number = 0; number < station->neighbour_count; number++) {
        const struct neighbour *neighbour = &station->neighbours[number];
        balance_node(balance, neighbour->member.node, beats_is_alive(neighbour), station->now_ns);
    }
    for (struct resident *one = station->all; one && count < ROWS_MAX; one = one->all_next) {
        count += row_of(one, &rows[count]);
    }
    if (balance_choose(balance, rows, count, station->now_ns, &chosen)) {
        struct resident *resident = resident_find(station, &rows[chosen].log);
        int32_t number = voter_find(resident, rows[chosen].preferred);
        member_hand_over(resident->member, &member_replica(resident->member)->set.members[number]);
    }
}

bool leading_begin(struct station *station)
{
    const struct balance_pace pace = {.settle_ns = SETTLE_NS,
                                      .rest_ns = REST_NS,
                                      .timeout_ns = 4 * station->node->timeout_ns};
    ASSERT(!station->balance);

    station->balance = io_alloc(station->io, sizeof(struct balance), _Alignof(struct balance));
    if (station->balance) {
        balance_init(station->balance, &pace);
    }
    return station->balance != NULL;
}
