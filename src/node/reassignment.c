/* SPDX-License-Identifier: Apache-2.0 */
#include "node/reassignment.h"

#include <inttypes.h>
#include <string.h>

#include "base/mutant.h"
#include "node/peer/heartbeat.h"

enum {
    CHANGES_MAX = 16,   /* Concurrent reassignments per shard. */
    LEAVE_TIMEOUTS = 8, /* Election timeouts between leadership transfer attempts. */
};

#define LOOK_NS    UINT64_C(50000000)
#define ARRIVED_NS UINT64_C(1000000000)

/* -- Targets -- */

static void wish_forget(struct resident *resident)
{
    struct station *station = resident->station;
    ASSERT(station->wishes > 0);
    ASSERT(resident->has_wish);

    resident->has_wish = false;
    station->wishes--;
}

void membership_want(struct resident *resident, const struct quorum_config *wanted, uint32_t move)
{
    ASSERT(resident->member);

    resident->preferred = wanted->voters[0].node;
    resident->wanted = *wanted;
    resident->arrived_ns = move == 0 || move == resident->move ? resident->arrived_ns : 0;
    resident->move = move;
    if (!resident->has_wish && (move > 0 || !member_has_config(resident->member, wanted))) {
        resident->has_wish = true;
        resident->station->wishes++;
    }
}

void membership_leave(struct resident *resident)
{
    if (resident->has_wish) {
        wish_forget(resident);
    }
}

static bool is_wanted_here(const struct resident *resident)
{
    bool is_wanted = false;
    ASSERT(resident->has_wish);

    for (int32_t index = 0; index < resident->wanted.rules.voter_count; index++) {
        is_wanted |= quorum_member_equal(&resident->wanted.voters[index], &resident->self);
    }
    return is_wanted;
}

/* Report the finished reassignment to the controller periodically, until the metadata records
 * it. */
static void wish_fulfilled(struct resident *resident)
{
    struct station *station = resident->station;
    int32_t epoch = 0;
    bool is_led = member_leads(resident->member, &epoch) && is_wanted_here(resident);
    bool is_first = resident->arrived_ns == 0;
    ASSERT(resident->has_wish);

    if (is_led && is_first) {
        station_tell(station, "members_changed", "log '%s' has reached its target replica set",
                     resident->partition->name);
    }
    if (resident->move == 0) {
        resident->arrived_ns = 0;
        wish_forget(resident);
        return;
    }
    if (!is_led || (!is_first && station->now_ns < resident->arrived_ns + ARRIVED_NS)) {
        return;
    }
    struct station_note *note = io_alloc(station->io, sizeof *note, _Alignof(struct station_note));
    if (!note) {
        return;
    }
    resident->arrived_ns = station->now_ns;
    note->kind = NOTE_ARRIVED;
    note->log = resident->id;
    note->move = resident->move;
    if (station->index == 0) {
        station_take_note(station, note);
    } else if (!station->world.note_post(station->world.ctx, 0, note)) {
        station_note_free(station, note);
    }
}

/* If this node leads but is being removed, transfer leadership to a target replica. Return whether
 * a transfer started. */
static bool lead_leave(struct resident *resident)
{
    struct station *station = resident->station;
    const struct replica *replica = member_replica(resident->member);
    int32_t best = QUORUM_NO_MEMBER;
    ASSERT(resident->has_wish);

    if (replica->role != REPLICA_LEADER || is_wanted_here(resident) ||
        station->now_ns < resident->leave_ns) {
        return false;
    }
    for (int32_t index = 0; index < resident->wanted.rules.voter_count; index++) {
        const struct quorum_member *voter = &resident->wanted.voters[index];
        const struct neighbour *neighbour = station_neighbour(station, voter->node);
        int32_t number = quorum_set_find(&replica->set, voter);
        bool is_level = number != QUORUM_NO_MEMBER && neighbour && beats_is_alive(neighbour) &&
                        replica->matches[number] >= replica->committed;
        best = is_level ? number : best;
    }
    if (best == QUORUM_NO_MEMBER) {
        return false;
    }
    resident->leave_ns = station->now_ns + LEAVE_TIMEOUTS * station->node->timeout_ns;
    member_hand_over(resident->member, &replica->set.members[best]);
    resident_wake(resident);
    return true;
}

/* Advance the reassignment if this node leads. Return whether it counts toward CHANGES_MAX: it made
 * progress or is catching up a learner. */
static bool wish_go_on(struct resident *resident)
{
    struct station *station = resident->station;
    int64_t end = resident->partition->offset_end;
    struct pyr_error error;
    ASSERT(resident->has_wish);

    if (member_has_config(resident->member, &resident->wanted)) {
        wish_fulfilled(resident);
        return false;
    }
    if (lead_leave(resident)) {
        return true;
    }
    enum pyr_err err = member_change(resident->member, &resident->wanted, -1, &error);
    if (err == PYR_ERR_INVALID) { /* Retrying would not help. */
        wish_forget(resident);
        station_tell(station, "members_refused", "%s", error.message);
    }
    return err == PYR_ERR_BUSY &&
           (resident->partition->offset_end > end || member_teaches(resident->member));
}

void membership_step(struct station *station)
{
    ASSERT(station->shard);

    if (station->wishes == 0 || station->wishes_ns > station->now_ns) {
        return;
    }
    station->wishes_ns = station->now_ns + LOOK_NS;
    struct resident *meta = station->office ? station->office->log : NULL;
    int32_t epoch = 0;
    if (meta && !member_leads(meta->member, &epoch) && !MUTANT(wish_outlives_lead)) {
        membership_leave(meta); /* Only the leader keeps this target up to date. */
    }
    int changes = 0;
    for (struct resident *one = station->all; one; one = one->all_next) {
        if (one->has_wish && (changes < CHANGES_MAX || one == meta)) {
            changes += wish_go_on(one);
        }
    }
}

/* -- The metadata log -- */

void membership_office(struct office *office)
{
    const struct station_node *self = office->station->node;
    struct quorum_member members[CLUSTER_SEATS_MAX];
    int32_t epoch = 0;
    ASSERT(self->seat_count <= CLUSTER_SEATS_MAX);

    if (!member_leads(office->log->member, &epoch)) {
        return;
    }
    uint32_t first = 0;
    uint32_t last = self->seat_count;
    for (uint32_t seat = 0; seat < self->seat_count; seat++) {
        struct cluster_node node;
        if (!cluster_meta_node(office->meta, self->seats[seat].node, &node)) {
            return; /* The node has not registered yet. */
        }
        members[node.is_leaving ? --last : first++] = (struct quorum_member){node.id, node.storage};
    }
    if (first == 0) {
        return;
    }
    const struct quorum_config wanted = office_config(members, self->seat_count, first);
    membership_want(office->log, &wanted, 0);
}

/* -- Completion reports -- */

void office_arrived(struct office *office, const struct log_id *log, uint32_t move)
{
    int32_t epoch = 0;

    if (!office->log) {
        return;
    }
    if (member_leads(office->log->member, &epoch)) {
        /* If full, the leader will report again. */
        bool has_room = office->arrival_count < OFFICE_ARRIVALS_MAX;
        if (has_room) {
            office->arrivals[office->arrival_count++] = (struct cluster_arrival){*log, move};
            office->chores_ns = 0;
        }
        return;
    }
    struct node_id controller = resident_leader(office->log);
    if (station_neighbour(office->station, controller)) {
        struct wire_message message = {.kind = WIRE_ARRIVED, .as.arrived = {*log, move}};
        station_send(office->station, controller, STATION_PRIORITY_DATA, &message);
    }
}
