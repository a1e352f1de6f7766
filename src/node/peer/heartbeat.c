/* SPDX-License-Identifier: Apache-2.0 */
#include "node/peer/heartbeat.h"

#include <string.h>

/* Half of the row buffer holds led logs; the rest holds removals. */
enum { ROWS_MAX = STATION_ROWS_BYTES / 2 / sizeof(struct wire_led) };

/* Replicas poll rarely after this many timeouts without a late heartbeat. */
enum { STEADY_TIMEOUTS = 4 };

/* Responses are deferred only if the timeout spans SPARE_BEATS heartbeats. Every TIMED_TURNS-th
 * response is immediate, to measure the round trip. */
enum { SPARE_BEATS = 5, TIMED_TURNS = 16 };

/* Return whether all recent heartbeats were on time. */
static bool is_steady(const struct station *station)
{
    return station->now_ns > station->late_ns + STEADY_TIMEOUTS * station->node->timeout_ns;
}

/* -- Pairs -- */

/* Return the state for the peer shard that hosts @resident's log. */
static struct beat_pair *pair_of(const struct resident *resident, const struct neighbour *neighbour)
{
    ASSERT(neighbour->stations > 0);

    return &neighbour->pairs[resident->key % neighbour->stations];
}

/* Return the peer that hosts @member, or NULL if it is unknown, untracked or has another disk. */
static struct neighbour *neighbour_of(struct station *station, const struct quorum_member *member)
{
    struct neighbour *neighbour = station_neighbour(station, member->node);

    bool is_heard = neighbour && neighbour->pairs &&
                    storage_id_same_disk(&neighbour->member.storage, &member->storage);
    return is_heard ? neighbour : NULL;
}

/* Return whether @member is on the node and disk of @node, ignoring the assignment epoch. */
static bool is_at(const struct quorum_member *member, const struct quorum_member *node)
{
    return node_id_equal(member->node, node->node) &&
           storage_id_same_disk(&member->storage, &node->storage);
}

/* Map a node to its replica id in @resident's log, which also includes the assignment epoch. */
static struct quorum_member member_at(const struct resident *resident,
                                      const struct quorum_member *node)
{
    const struct replica *replica = member_replica(resident->member);
    bool is_led = replica->role == REPLICA_FOLLOWER && replica->leader != QUORUM_NO_MEMBER;

    if (is_led && is_at(replica_peer(replica, replica->leader), node)) {
        return *replica_peer(replica, replica->leader);
    }
    for (int32_t peer = 0; peer < replica->peer_count; peer++) {
        if (is_at(replica_peer(replica, peer), node)) {
            return *replica_peer(replica, peer);
        }
    }
    return *node;
}

void beats_end(struct station *station, struct neighbour *neighbour)
{
    ASSERT(neighbour->stations > 0 || !neighbour->pairs);

    for (uint32_t index = 0; neighbour->pairs && index < neighbour->stations; index++) {
        beats_out_deinit(&neighbour->pairs[index].out);
        beats_in_deinit(&neighbour->pairs[index].in);
    }
    io_free(station->io, neighbour->pairs);
    neighbour->pairs = NULL;
}

/* Record a late heartbeat and make all replicas resume polling. */
static void late_note(struct station *station)
{
    ASSERT(station->late_ns <= station->now_ns);

    bool was_steady = is_steady(station);
    station->late_ns = station->now_ns;
    for (struct resident *one = was_steady ? station->all : NULL; one; one = one->all_next) {
        member_step(one->member);
    }
}

bool beats_begin(struct station *station, struct neighbour *neighbour)
{
    const struct station_node *node = station->node;
    const struct suspicion_bounds bounds = {.look_ns = node->beat_ns,
                                            .least_ns = node->timeout_ns,
                                            .most_ns = node->timeout_ns * BEATS_PATIENCE};
    ASSERT(neighbour->stations > 0);
    ASSERT(!neighbour->pairs);

    neighbour->pairs = io_alloc(station->io, neighbour->stations * sizeof(struct beat_pair),
                                _Alignof(struct beat_pair));
    if (!neighbour->pairs) {
        return false;
    }
    for (uint32_t index = 0; index < neighbour->stations; index++) {
        struct beat_pair *pair = &neighbour->pairs[index];
        beats_out_init(&pair->out, station->io, node->run);
        beats_in_init(&pair->in, station->io);
        suspicion_init(&pair->suspicion, &bounds, station->now_ns);
        pair->heard_ns = station->now_ns;
    }
    late_note(station);
    for (struct resident *one = station->all; one; one = one->all_next) {
        beats_update(one);
    }
    return true;
}

bool beats_is_alive(const struct neighbour *neighbour)
{
    return neighbour->pairs && !neighbour->is_silent;
}

/* -- Queries from replicas -- */

uint64_t beats_heard_ns(void *ctx, const struct quorum_member *leader, int32_t epoch)
{
    struct resident *resident = ctx;
    struct station *station = resident->station;
    const struct neighbour *neighbour = neighbour_of(station, leader);
    struct beats_heard heard;
    ASSERT(resident->partition);

    if (!neighbour) {
        return 0;
    }
    const struct beat_pair *pair = pair_of(resident, neighbour);
    if (!beats_in_heard(&pair->in, &resident->id, &heard) || heard.epoch != epoch) {
        return 0;
    }
    const struct station_world *world = &station->world;
    if (world->peer_is_gone && world->peer_is_gone(world->ctx, leader->node)) {
        return heard.heard_ns;
    }
    uint64_t borne_ns =
        heard.heard_ns + suspicion_timeout_ns(&pair->suspicion) - station->node->timeout_ns;
    uint64_t now_ns = io_now_mono_ns(station->io);
    return borne_ns < now_ns ? borne_ns : now_ns;
}

uint64_t beats_confirmed_ns(void *ctx, const struct quorum_member *voter, int32_t epoch)
{
    struct resident *resident = ctx;
    const struct neighbour *neighbour = neighbour_of(resident->station, voter);
    ASSERT(resident->partition);

    return neighbour
               ? beats_out_confirmed_ns(&pair_of(resident, neighbour)->out, &resident->id, epoch)
               : 0;
}

bool beats_are_steady(void *ctx)
{
    struct resident *resident = ctx;

    if (!resident->member || !is_steady(resident->station)) {
        return false;
    }
    const struct replica *replica = member_replica(resident->member);
    return replica->role == REPLICA_LEADER ||
           beats_heard_ns(resident, replica_peer(replica, replica->leader), replica->promise) > 0;
}

/* -- List updates -- */

/* Return whether heartbeats to @node must cover @resident's log. */
static bool is_peer(const struct resident *resident, const struct quorum_member *node)
{
    const struct quorum_member member = member_at(resident, node);
    int32_t number = replica_find(member_replica(resident->member), &member);
    ASSERT(resident->member);

    return number != QUORUM_NO_MEMBER && number < REPLICA_STRANGER_FOLLOWED;
}

/* Add the log to, or remove it from, the outgoing list for @neighbour. */
static void lead_update(struct resident *resident, struct neighbour *neighbour)
{
    struct beats_out *out = &pair_of(resident, neighbour)->out;
    struct beat_led led = {.log = resident->id, .committed = resident->partition->offset_committed};
    struct pyr_error error;
    ASSERT(resident->member);

    if (!member_leads(resident->member, &led.epoch) || !is_peer(resident, &neighbour->member)) {
        beats_out_leave(out, &resident->id);
        return;
    }
    if (beats_out_lead(out, &led, &error) != PYR_OK) {
        station_tell(resident->station, "heartbeat_error", "log '%s': %s",
                     resident->partition->name, error.message);
    }
}

/* Mark the log as an exception if @resident no longer follows @neighbour. */
static void follow_update(struct resident *resident, struct neighbour *neighbour)
{
    struct beats_in *in = &pair_of(resident, neighbour)->in;
    struct beats_heard heard;
    const struct quorum_member leader = member_at(resident, &neighbour->member);
    ASSERT(resident->member);

    if (beats_in_heard(in, &resident->id, &heard) &&
        !member_follows(resident->member, &leader, heard.epoch)) {
        beats_in_follow(in, &resident->id, heard.epoch, false,
                        member_replica(resident->member)->promise_durable);
    }
}

void beats_update(struct resident *resident)
{
    struct station *station = resident->station;
    ASSERT(station->neighbour_count <= CLUSTER_SEATS_MAX);

    for (uint32_t number = 0; number < station->neighbour_count; number++) {
        if (station->neighbours[number].pairs) {
            lead_update(resident, &station->neighbours[number]);
            follow_update(resident, &station->neighbours[number]);
        }
    }
}

void beats_leave(struct resident *resident)
{
    struct station *station = resident->station;
    ASSERT(station->neighbour_count <= CLUSTER_SEATS_MAX);

    for (uint32_t number = 0; number < station->neighbour_count; number++) {
        struct neighbour *neighbour = &station->neighbours[number];
        if (neighbour->pairs) {
            beats_out_leave(&pair_of(resident, neighbour)->out, &resident->id);
        }
    }
}

/* -- Sending and receiving -- */

static void beat_send(struct station *station,
                      const struct neighbour *neighbour,
                      struct beat_pair *pair,
                      uint32_t index)
{
    struct wire_led *leds = (struct wire_led *)(void *)station->rows;
    struct log_id *unleds = (struct log_id *)(void *)(station->rows + (STATION_ROWS_BYTES / 2));
    struct beat beat;
    ASSERT(index < neighbour->stations);

    beats_out_beat(&pair->out, station->now_ns, (struct beat_led *)(void *)leds, unleds, ROWS_MAX,
                   &beat);
    struct wire_message message = {
        .kind = WIRE_BEAT,
        .shard = index,
        .correlation = station->index,
        .as.beat = {.list_version = beat.list_version,
                    .list_before = beat.list_before,
                    .is_full = beat.is_full,
                    .turn = beat.turn,
                    .sent_ns = beat.sent_ns,
                    .leds = leds,
                    .led_count = beat.led_count,
                    .unleds = (const struct wire_unled *)(const void *)beat.unleds,
                    .unled_count = beat.unled_count}};
    station_send(station, neighbour->member.node, STATION_PRIORITY_LIVE, &message);
}

/* Send the pending response of @pair, if any, with the current exceptions. */
static void answer_send(struct station *station,
                        struct node_id node,
                        struct beat_pair *pair,
                        uint32_t index)
{
    struct wire_exception *exceptions = (struct wire_exception *)(void *)station->rows;
    const struct beat beat = {.turn = pair->owed_turn, .sent_ns = pair->owed_ns};
    struct beat_answer answer;

    if (pair->owed_turn == 0) {
        return;
    }
    pair->owed_turn = 0;
    beats_in_answer(&pair->in, &beat, (struct beat_exception *)(void *)exceptions, ROWS_MAX,
                    &answer);
    struct wire_message reply = {.kind = WIRE_BEAT_ANSWER,
                                 .shard = index,
                                 .correlation = station->index,
                                 .as.beat_answer = {.list_version = answer.list_version,
                                                    .turn = answer.turn,
                                                    .sent_ns = answer.sent_ns,
                                                    .exceptions = exceptions,
                                                    .exception_count = answer.exception_count}};
    station_send(station, node, STATION_PRIORITY_LIVE, &reply);
}

/* Return whether the response to @beat can wait for the next outgoing heartbeat. */
static bool answer_may_wait(const struct station *station,
                            const struct beat_pair *pair,
                            const struct beat *beat)
{
    const struct station_node *node = station->node;

    bool is_news = beat->is_full || beat->list_before != beat->list_version ||
                   beat->list_version != pair->in.version || pair->in.exception_count > 0;
    bool is_idle = is_steady(station) && shard_progress(station->shard) == station->beat_progress;
    return !is_news && is_idle && beat->turn % TIMED_TURNS != 0 &&
           node->timeout_ns >= SPARE_BEATS * node->beat_ns;
}

void beats_step(struct station *station)
{
    ASSERT(station->neighbour_count <= CLUSTER_SEATS_MAX);

    if (station->beat_ns > station->now_ns) {
        return;
    }
    station->beat_ns = station->now_ns + station->node->beat_ns;
    station->beat_progress = shard_progress(station->shard);
    uint64_t borne_ns = station->node->timeout_ns - station->node->beat_ns;
    bool is_late = false;
    for (uint32_t number = 0; number < station->neighbour_count; number++) {
        struct neighbour *neighbour = &station->neighbours[number];
        neighbour->is_silent = false;
        for (uint32_t index = 0; neighbour->pairs && index < neighbour->stations; index++) {
            struct beat_pair *pair = &neighbour->pairs[index];
            neighbour->is_silent |= suspicion_look(&pair->suspicion, station->now_ns);
            is_late |= station->now_ns > pair->heard_ns + borne_ns;
            answer_send(station, neighbour->member.node, pair, index);
            beat_send(station, neighbour, pair, index);
        }
    }
    if (is_late) {
        late_note(station);
    }
}

/* Notify the local replica of any change in @led, and record in @in whether it follows @from. */
static void led_tell(struct station *station,
                     struct beats_in *in,
                     const struct quorum_member *from,
                     const struct beat_led *led)
{
    struct resident *resident = resident_find(station, &led->log);

    if (!resident) {
        beats_in_follow(in, &led->log, led->epoch, false, 0);
        return;
    }
    const struct quorum_member leader = member_at(resident, from);
    bool is_known = led->committed <= resident->partition->offset_committed;
    bool is_followed = (is_known && member_follows(resident->member, &leader, led->epoch)) ||
                       member_heard(resident->member, &leader, led->epoch, led->committed);
    /* Leaders count nodes. An old leader must not count a replica that was assigned here again and
     * has not yet seen that in its own log. */
    bool has_come = member_replica(resident->member)->peer != QUORUM_NO_MEMBER;
    beats_in_follow(in, &led->log, led->epoch, is_followed && has_come,
                    member_replica(resident->member)->promise_durable);
}

/* Return the state for the shard that sent @message, or NULL. */
static struct beat_pair *pair_named(struct station *station, const struct wire_message *message)
{
    const struct quorum_member from = {.node = message->sender.node,
                                       .storage = message->sender.storage};
    const struct neighbour *neighbour = neighbour_of(station, &from);
    ASSERT(message->kind == WIRE_BEAT || message->kind == WIRE_BEAT_ANSWER);

    bool is_there = neighbour && neighbour->run == message->sender.run &&
                    message->correlation < neighbour->stations;
    return is_there ? &neighbour->pairs[message->correlation] : NULL;
}

/* Wake the replicas whose leader stepped down in @beat; they may be polling rarely. */
static void members_step(struct station *station, const struct beat *beat)
{
    ASSERT(beat->unleds || beat->unled_count == 0);

    for (uint32_t row = 0; row < beat->unled_count; row++) {
        struct resident *resident = resident_find(station, &beat->unleds[row]);
        if (resident) {
            member_step(resident->member);
        }
    }
}

void beat_take(struct station *station, const struct wire_message *message)
{
    const struct wire_beat *wire = &message->as.beat;
    struct beat_pair *pair = pair_named(station, message);
    const struct quorum_member from = {.node = message->sender.node,
                                       .storage = message->sender.storage};
    const struct beat beat = {.run = message->sender.run,
                              .turn = wire->turn,
                              .sent_ns = wire->sent_ns,
                              .list_version = wire->list_version,
                              .list_before = wire->list_before,
                              .is_full = wire->is_full,
                              .led_count = wire->led_count,
                              .unled_count = wire->unled_count,
                              .leds = (const struct beat_led *)(const void *)wire->leds,
                              .unleds = (const struct log_id *)(const void *)wire->unleds};
    struct pyr_error error;
    bool is_new = false;
    ASSERT(message->kind == WIRE_BEAT);

    if (!pair) {
        return;
    }
    /* Let them read the leader's last heartbeat time before its row is removed. */
    members_step(station, &beat);
    if (beats_in_take(&pair->in, &beat, station->now_ns, &is_new, &error) != PYR_OK) {
        station_tell(station, "heartbeat_error", "node %d: %s", from.node.value, error.message);
    }
    if (!is_new) {
        return;
    }
    members_step(station, &beat);
    suspicion_heard(&pair->suspicion, station->now_ns);
    pair->heard_ns = station->now_ns;
    for (uint32_t row = 0; row < beat.led_count; row++) {
        led_tell(station, &pair->in, &from, &beat.leds[row]);
    }
    for (uint32_t row = pair->in.exception_count; row > 0; row--) {
        const struct beat_led led = beats_in_exception(&pair->in, row - 1);
        led_tell(station, &pair->in, &from, &led);
    }
    pair->owed_turn = beat.turn;
    pair->owed_ns = beat.sent_ns;
    if (!answer_may_wait(station, pair, &beat)) {
        answer_send(station, from.node, pair, (uint32_t)message->correlation);
    } else if (station->beat_ns < station->now_ns + station->node->beat_ns / 2) {
        station->beat_ns = station->now_ns; /* Send early, since the shard is already awake. */
    }
}

void beat_answer_take(struct station *station, const struct wire_message *message)
{
    const struct wire_beat_answer *wire = &message->as.beat_answer;
    struct beat_pair *pair = pair_named(station, message);
    const struct beat_answer answer = {
        .turn = wire->turn,
        .sent_ns = wire->sent_ns,
        .list_version = wire->list_version,
        .exception_count = wire->exception_count,
        .exceptions = (const struct beat_exception *)(const void *)wire->exceptions};
    ASSERT(message->kind == WIRE_BEAT_ANSWER);

    if (!pair || !beats_out_answer(&pair->out, &answer)) {
        return;
    }
    struct neighbour *neighbour = station_neighbour(station, message->sender.node);
    neighbour->heard_ns = station->now_ns;
    if (answer.turn % TIMED_TURNS == 0) {
        neighbour->round_trip_ns = station->now_ns - answer.sent_ns;
    }
    for (uint32_t row = 0; row < answer.exception_count; row++) {
        struct resident *resident = resident_find(station, &answer.exceptions[row].log);
        if (resident) { /* The leader may have to step down. */
            member_step(resident->member);
        }
    }
}

/* Heartbeat rows are cast between the wire and list types, so their layouts must match. */
ASSERT_STATIC(sizeof(struct wire_led) == sizeof(struct beat_led), "layouts must match");
ASSERT_STATIC(offsetof(struct wire_led, committed) == offsetof(struct beat_led, committed),
              "layout");
ASSERT_STATIC(sizeof(struct wire_unled) == sizeof(struct log_id), "layout");
ASSERT_STATIC(sizeof(struct wire_exception) == sizeof(struct beat_exception), "layout");
ASSERT_STATIC(offsetof(struct wire_exception, promise) == offsetof(struct beat_exception, promise),
              "layout");
