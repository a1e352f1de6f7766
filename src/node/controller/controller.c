/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The controller, which runs on the leader of the metadata log and makes one metadata change at a
 * time.
 *
 * Each request or periodic task is evaluated against the metadata image. The resulting records are
 * appended only if the log has not grown meanwhile; otherwise the request is evaluated again. The
 * response and the next change wait until the records are committed and applied (DCN-1 in
 * metadata/result.h). Periodic tasks register the cluster and its nodes, advance reassignments and
 * purge deleted topics.
 */
#include <stdio.h>
#include <string.h>

#include "base/time_units.h"
#include "group/offsets.h"
#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"
#include "node/reassignment.h"

#define CHORES_NS UINT64_C(1000000000)

/* -- Inputs -- */

static void silent_look(struct office *office)
{
    struct station *station = office->station;
    struct cluster_node node = {0};

    while (cluster_meta_node_next(office->meta, &node)) {
        const struct neighbour *neighbour = station_neighbour(station, node.id);
        bool is_self = node_id_equal(node.id, station->node->self.node);
        office->is_silent[node.id.value] = !is_self && !(neighbour && beats_is_alive(neighbour));
    }
}

/* Mark nodes that have been down long enough to have their replicas replaced. A new controller
 * restarts the timers. */
static void lost_look(struct office *office)
{
    const struct station *station = office->station;
    uint64_t grace_ns = station->node->replace_after_ns;

    office->has_looked = true;
    for (int32_t node = 1; node < EPOCH_NODES; node++) {
        uint64_t *silent_ns = &office->silent_ns[node];
        *silent_ns = !office->is_silent[node] ? 0 : *silent_ns == 0 ? station->now_ns : *silent_ns;
        office->is_lost[node] =
            grace_ns > 0 && *silent_ns > 0 && station->now_ns - *silent_ns >= grace_ns;
    }
}

static struct cluster_desk desk_of(struct office *office)
{
    ASSERT(office->memory);

    silent_look(office);

    return (struct cluster_desk){
        .meta = office->meta,
        .prng = &office->station->prng,
        .now_ms = partition_now_ms(office->log->partition),
        .is_silent = office->is_silent,
        .requests_max = office->station->node->requests_max,
        .memory = {office->memory, CLUSTER_DECISION_BYTES_MAX},
    };
}

static struct request_id request_id_of(const struct wire_uuid *uuid)
{
    struct request_id id;
    memcpy(id.value, uuid->value, REQUEST_ID_BYTES);
    return id;
}

static struct cluster_settings settings_of(const struct wire_settings *settings)
{
    return (struct cluster_settings){.policy = (enum partition_policy)settings->sync,
                                     .interval_ms = settings->sync_interval_ms,
                                     .is_compacted = settings->is_compacted,
                                     .segment_bytes = settings->segment_bytes,
                                     .retention_ms = settings->retention_ms,
                                     .retention_bytes = settings->retention_bytes};
}

static struct quorum_rules rules_of(const struct wire_settings *settings)
{
    return (struct quorum_rules){.voter_count = (int32_t)settings->replication_factor,
                                 .write_quorum = (int32_t)settings->write_quorum,
                                 .read_quorum = (int32_t)settings->read_quorum,
                                 .unclean_election = settings->unclean_election};
}

/* Fill unset topic settings from this node's defaults. Quorum sizes depend on each other, so their
 * defaults apply only if none is set. */
static void creation_fill(const struct station_node *node,
                          const struct wire_settings *asked,
                          struct cluster_creation *creation)
{
    const struct cluster_settings *defaults = &node->topic_settings;
    struct cluster_settings *settings = &creation->settings;
    ASSERT(defaults->policy <= PARTITION_POLICY_OS);

    if (asked->replication_factor == 0 && asked->write_quorum == 0 && asked->read_quorum == 0 &&
        !asked->unclean_election) {
        creation->rules = node->topic_rules;
    }
    if (asked->sync == PYR_SYNC_DEFAULT) {
        settings->policy = defaults->policy;
    }
    if (settings->policy != PARTITION_POLICY_ALWAYS && asked->sync_interval_ms == 0) {
        settings->interval_ms = defaults->interval_ms;
    }
    settings->segment_bytes =
        asked->segment_bytes > 0 ? asked->segment_bytes : defaults->segment_bytes;
    settings->segment_age_ms = defaults->segment_age_ms;
    settings->retention_ms = asked->retention_ms > 0 ? asked->retention_ms : defaults->retention_ms;
    settings->retention_bytes =
        asked->retention_bytes > 0 ? asked->retention_bytes : defaults->retention_bytes;
    settings->retention_ms *= settings->retention_ms != PYR_FOREVER;
    settings->retention_bytes *= settings->retention_bytes != PYR_FOREVER;
    settings->is_compacted |= defaults->is_compacted;
}

/* Build a topic selector from an id or a name. The name is copied to @text. */
static struct cluster_choice choice_of(const struct wire_uuid *request,
                                       const struct wire_uuid *topic,
                                       struct bytes name,
                                       char *text)
{
    struct cluster_choice choice = {.request = request_id_of(request), .name = text};
    ASSERT(name.count <= TOPIC_NAME_BYTES_MAX);

    memcpy(choice.topic.value, topic->value, TOPIC_ID_BYTES);
    string_take(name, text, TOPIC_NAME_BYTES_MAX + 1);
    return choice;
}

static enum pyr_err request_decide(struct office *office,
                                   const struct wire_message *message,
                                   struct pyr_error *reterr)
{
    const struct cluster_desk desk = desk_of(office);
    struct cluster_decision *decision = &office->decision;
    char name[TOPIC_NAME_BYTES_MAX + 1];
    ASSERT(!office->is_deciding);

    if (message->kind == WIRE_TOPIC_CREATE) {
        const struct wire_topic_create *create = &message->as.topic_create;
        string_take(create->name, name, sizeof name);
        struct cluster_creation creation = {.request = request_id_of(&create->request),
                                            .name = name,
                                            .partition_count = (int32_t)create->partition_count,
                                            .rules = rules_of(&create->settings),
                                            .settings = settings_of(&create->settings)};
        creation_fill(office->station->node, &create->settings, &creation);
        /* Created for the first consumer group, with fixed settings. */
        if (strcmp(name, OFFSETS_TOPIC) == 0) {
            creation = (struct cluster_creation){.request = creation.request,
                                                 .name = name,
                                                 .is_own = true,
                                                 .partition_count = OFFSETS_PARTITIONS};
        }
        return cluster_topic_create(&desk, &creation, decision, reterr);
    }
    if (message->kind == WIRE_PARTITION_MOVE) {
        const struct wire_partition_move *asked = &message->as.partition_move;
        struct cluster_move move = {.log = asked->log, .node_count = (int32_t)asked->node_count};
        for (uint32_t index = 0; index < asked->node_count; index++) {
            move.nodes[index] = asked->nodes[index].node;
        }
        return cluster_partition_move(&desk, &move, asked->moves, decision, reterr);
    }
    if (message->kind == WIRE_NODE_LEAVE) {
        return cluster_node_leave(&desk, message->as.node_leave.node,
                                  message->as.node_leave.is_back, decision, reterr);
    }
    if (message->kind == WIRE_TOPIC_ALTER) {
        const struct wire_topic_alter *alter = &message->as.topic_alter;
        const struct cluster_alteration alteration = {
            .choice = choice_of(&alter->request, &alter->topic, (struct bytes){0}, name),
            .version = alter->version,
            .partition_count = (int32_t)alter->partition_count,
            .rules = rules_of(&alter->settings),
            .settings = settings_of(&alter->settings)};
        return cluster_topic_alter(&desk, &alteration, decision, reterr);
    }
    const struct wire_topic_choice *asked = &message->as.topic_choice;
    const struct cluster_choice choice =
        choice_of(&asked->request, &asked->topic, asked->name, name);
    return message->kind == WIRE_TOPIC_DELETE
               ? cluster_topic_delete(&desk, &choice, decision, reterr)
               : cluster_topic_restore(&desk, &choice, decision, reterr);
}

/* -- Periodic tasks -- */

/* Build the registration record for @seat from its handshake. */
static enum pyr_err node_decide(struct office *office,
                                const struct cluster_desk *desk,
                                const struct station_seat *seat)
{
    struct station *station = office->station;
    const struct station_node *self = station->node;
    const struct neighbour *neighbour = station_neighbour(station, seat->node);
    struct cluster_node node = {.id = seat->node};
    bool is_self = node_id_equal(seat->node, self->self.node);
    if (!is_self && !neighbour) {
        office->decision.batch.count = 0;
        return PYR_OK;
    }
    node.storage = is_self ? self->self.storage : neighbour->member.storage;
    node.shard_count = (int32_t)(is_self ? self->folder->shards : neighbour->stations);
    memcpy(node.peer_address, seat->address, sizeof node.peer_address);
    (void)snprintf(node.client_address, sizeof node.client_address, "%s",
                   is_self ? self->client_address : neighbour->client_address);
    (void)snprintf(node.rack, sizeof node.rack, "%s", is_self ? self->rack : neighbour->rack);
    return cluster_node_join(desk, &node, &office->decision, NULL);
}

/* Build a record for the first node whose registration changed. The batch is empty if none did. */
static void nodes_decide(struct office *office, const struct cluster_desk *desk)
{
    const struct station_node *node = office->station->node;
    ASSERT(!office->is_deciding);

    office->decision.batch.count = 0;
    for (uint32_t seat = 0; seat < node->seat_count && office->decision.batch.count == 0; seat++) {
        if (node_decide(office, desk, &node->seats[seat]) != PYR_OK) {
            office->decision.batch.count = 0; /* Skip this node. */
        }
    }
}

static enum pyr_err arrivals_decide(struct office *office, struct pyr_error *reterr)
{
    const struct cluster_desk desk = desk_of(office);
    uint32_t count = office->arrival_count;
    ASSERT(count <= OFFICE_ARRIVALS_MAX);

    office->arrival_count = 0; /* If this change fails, the leaders report again. */
    return cluster_partitions_settle(&desk, office->arrivals, count, &office->decision, reterr);
}

/* Move replicas off decommissioned or lost nodes, and unregister nodes that have left. */
static enum pyr_err drain_decide(struct office *office, struct pyr_error *reterr)
{
    const struct station_node *self = office->station->node;
    const struct cluster_desk desk = desk_of(office);
    struct node_id seats[CLUSTER_SEATS_MAX];
    ASSERT(self->seat_count <= CLUSTER_SEATS_MAX);

    lost_look(office);
    cluster_drain(&desk, office->is_lost, &office->decision);
    if (office->decision.batch.count > 0) {
        return PYR_OK;
    }
    for (uint32_t seat = 0; seat < self->seat_count; seat++) {
        seats[seat] = self->seats[seat].node;
    }
    return cluster_node_forget(&desk, seats, self->seat_count, &office->decision, reterr);
}

/* Build the records of the first periodic task that has work. Return false if none has. */
static bool chore_decide(struct office *office)
{
    ASSERT(!office->is_deciding);

    struct station *station = office->station;
    const struct station_node *node = station->node;
    const struct cluster_desk desk = desk_of(office);
    struct cluster_self self = {.id = node->identity->cluster};
    (void)snprintf(self.name, sizeof self.name, "%s", node->cluster_name);
    struct pyr_error error;
    enum pyr_err err = cluster_form(&desk, &self, &office->decision, &error);
    if (err != PYR_OK) {
        station_tell(station, "controller_error", "%s", error.message);
        return false;
    }
    if (office->decision.batch.count == 0) {
        nodes_decide(office, &desk);
    }
    if (office->decision.batch.count == 0) {
        err = arrivals_decide(office, &error);
    }
    if (err == PYR_OK && office->decision.batch.count == 0) {
        err = drain_decide(office, &error);
    }
    if (err == PYR_OK && office->decision.batch.count == 0) {
        err = cluster_topics_sweep(&desk, (int64_t)(node->delete_grace_ns / NS_PER_MS),
                                   &office->decision, &error);
    }
    return err == PYR_OK && office->decision.batch.count > 0;
}

/* -- Metadata changes -- */

/* Append the prepared batch. On PYR_ERR_BUSY, evaluate the change again later (DCN-1). */
static enum pyr_err decision_append(struct office *office, struct pyr_error *reterr)
{
    const struct cluster_decision *decision = &office->decision;
    ASSERT(!office->is_deciding);

    return resident_append(office->log, decision->batch, decision->expected_end, &office->answer,
                           reterr);
}

static void topic_answer(struct office *office, struct request *request)
{
    ASSERT(request->kind >= WIRE_TOPIC_CREATE);

    struct wire_message answer = {.kind = (enum wire_kind)((int)request->kind + 1)};
    memcpy(answer.as.topic_answer.topic.value, office->decision.topic.id.value, TOPIC_ID_BYTES);
    request_answer(office->station, request, &answer);
}

/* Check the outcome of the pending change. Return whether the next one can start. */
static bool decision_settle(struct office *office)
{
    ASSERT(office->is_deciding || !office->decided);

    if (!office->is_deciding) {
        return true;
    }
    enum member_fate fate = member_answer_fate(office->log->member, &office->answer);
    bool is_folded = cluster_meta_end(office->meta) >= office->answer.proposal.offset_end;
    if (fate == MEMBER_FATE_OPEN || (fate == MEMBER_FATE_COMMITTED && !is_folded)) {
        return false;
    }
    struct request *request = office->decided;
    office->is_deciding = false;
    office->decided = NULL;
    if (request && fate == MEMBER_FATE_COMMITTED) {
        topic_answer(office, request);
    } else if (request) {
        queue_push(&office->asking, request); /* Evaluate it again, or reject it. */
    }
    return true;
}

static void asking_refuse(struct office *office)
{
    const struct pyr_error error = {.code = PYR_ERR_NOT_LEADER,
                                    .message = "this node is not the controller"};
    queue_refuse(office->station, &office->asking, &error, resident_leader(office->log));
}

/* Return whether the image includes everything committed before @request arrived. Successful
 * changes need no such check, because their append is conditional (DCN-1). Rejections append
 * nothing, so without it a new or deposed controller could report an existing topic as missing. */
static bool fold_is_new(const struct office *office, const struct request *request)
{
    struct member *member = office->log->member;
    ASSERT(request->since_ns <= office->station->now_ns);

    bool is_new = member_lease_holds(member) || member_barrier_holds(member, request->since_ns);
    return is_new && cluster_meta_end(office->meta) >= office->log->partition->offset_committed;
}

/* Process the first queued request. Return false if it must be retried later. */
static bool asking_decide(struct office *office)
{
    ASSERT(office->asking.first);

    struct station *station = office->station;
    struct request *request = office->asking.first;
    struct wire_message message;
    struct pyr_error error;
    bool is_read = station_decode(station, &request->frame, &message);
    ASSERT(is_read); /* It was decoded successfully before. */
    enum pyr_err err = request_decide(office, &message, &error);
    bool is_early = false;
    if (err != PYR_OK && !fold_is_new(office, request)) {
        is_early = true;
        err = err_set(&error, PYR_ERR_BUSY,
                      "timed out waiting for a quorum to confirm the controller");
    } else if (err == PYR_OK && office->decision.batch.count > 0) {
        err = decision_append(office, &error);
        office->is_deciding = err == PYR_OK;
        is_early = err == PYR_ERR_BUSY;
    }
    if (is_early && request->deadline_ns > station->now_ns) {
        return false;
    }
    (void)queue_pop(&office->asking);
    if (err != PYR_OK) {
        request_refuse(station, request, &error, resident_leader(office->log));
    } else if (office->is_deciding) {
        office->decided = request;
    } else {
        topic_answer(office, request); /* Already applied earlier. */
    }
    return true;
}

/* Append changed node registrations, and return true if topic requests must wait for them.
 * Otherwise replicas could be placed on a disk that was replaced, and a two-replica partition would
 * never start. */
static bool nodes_tell(struct office *office)
{
    const struct cluster_desk desk = desk_of(office);
    struct pyr_error error;
    ASSERT(!office->is_deciding);

    nodes_decide(office, &desk);
    bool has_news = office->decision.batch.count > 0;
    office->is_deciding = has_news && decision_append(office, &error) == PYR_OK;
    return has_news;
}

static void asking_expire(struct office *office)
{
    const struct pyr_error error = {.code = PYR_ERR_BUSY,
                                    .message =
                                        "not all nodes have registered with the controller yet"};

    while (office->asking.first && office->asking.first->deadline_ns <= office->station->now_ns) {
        request_refuse(office->station, queue_pop(&office->asking), &error, (struct node_id){0});
    }
}

/* Run a periodic task if one is due. Return whether it appended records. */
static bool chores_step(struct office *office)
{
    struct station *station = office->station;
    struct pyr_error error;
    ASSERT(!office->is_deciding);

    if (office->chores_ns > station->now_ns) {
        return false;
    }
    membership_office(office);
    bool has_chore = chore_decide(office);
    office->is_deciding = has_chore && decision_append(office, &error) == PYR_OK;
    office->chores_ns = station->now_ns + (office->is_deciding ? 0 : CHORES_NS);
    return office->is_deciding;
}

void topics_step(struct office *office)
{
    struct station *station = office->station;
    int32_t epoch = 0;
    if (!decision_settle(office)) {
        return;
    }
    if (!member_leads(office->log->member, &epoch)) {
        if (office->has_looked) {
            memset(office->silent_ns, 0, sizeof office->silent_ns);
            office->has_looked = false;
        }
        asking_refuse(office);
        return;
    }
    /* Until all nodes are registered, a new topic would get too few replicas. */
    bool is_whole = cluster_meta_counts(office->meta).nodes >= station->node->seat_count &&
                    !(office->asking.first && nodes_tell(office));
    if (!is_whole) {
        asking_expire(office);
    }
    /* Alternate between periodic tasks and requests, so that neither starves. */
    bool is_turn = !office->is_deciding && !(office->was_chore && office->asking.first);
    office->was_chore = is_turn && chores_step(office);
    while (is_whole && office->asking.first && !office->is_deciding) {
        if (!asking_decide(office)) {
            return;
        }
    }
}

void topic_begin(struct office *office, struct request *request, const struct wire_message *message)
{
    ASSERT(request->kind == message->kind);

    uint32_t timeout_ms = message->kind == WIRE_TOPIC_CREATE  ? message->as.topic_create.timeout_ms
                          : message->kind == WIRE_TOPIC_ALTER ? message->as.topic_alter.timeout_ms
                          : message->kind == WIRE_PARTITION_MOVE
                              ? message->as.partition_move.timeout_ms
                          : message->kind == WIRE_NODE_LEAVE ? message->as.node_leave.timeout_ms
                                                             : message->as.topic_choice.timeout_ms;
    request->deadline_ns = request_until_ns(request, timeout_ms);
    queue_push(&office->asking, request);
    if (office->log) {
        resident_wake(office->log);
    }
}
