/* SPDX-License-Identifier: Apache-2.0 */
#include "node/controller/bootstrap.h"

#include <inttypes.h>
#include <string.h>

#include "base/strbuf.h"

#define REPEAT_NS UINT64_C(500000000)

/* A node that joins later starts its incarnation at the Unix time divided by this period. */
#define START_MS 8000

/* -- Persistent state -- */

/* Persist and adopt @identity. On failure, return false and change nothing. */
static bool identity_keep(struct station *station, const struct identity *identity)
{
    struct pyr_error error;
    ASSERT(station->node->identity->state != IDENTITY_FORMED); /* NID-1 */

    if (identity_save(station->node->folder, identity, &error) != PYR_OK) {
        station_tell(station, "bootstrap_failed", "%s", error.message);
        return false;
    }
    struct identity *kept = station->node->identity;
    kept->cluster = identity->cluster;
    kept->proposer = identity->proposer;
    kept->seat_count = identity->seat_count;
    memcpy(kept->seats, identity->seats, sizeof kept->seats);
    kept->incarnation = identity->incarnation;
    kept->state = identity->state; /* Written last: it publishes the fields to other threads. */
    return true;
}

static bool cluster_equal(const struct cluster_id *left, const uint8_t *right)
{
    return memcmp(left->value, right, CLUSTER_ID_BYTES) == 0;
}

/* Derive the correlation id of FORM, so that responses to older proposals are ignored. */
static uint64_t cluster_number(const struct cluster_id *cluster)
{
    uint64_t number = 0;
    memcpy(&number, cluster->value, sizeof number);
    return number;
}

/* -- Sending -- */

static void form_send(struct station *station, struct node_id to, enum wire_kind kind)
{
    const struct identity *identity = station->node->identity;
    struct wire_founder founders[CLUSTER_SEATS_MAX];
    ASSERT(identity->state != IDENTITY_BLANK);

    for (uint32_t seat = 0; seat < identity->seat_count; seat++) {
        const char *address = station->node->seats[seat].address;
        founders[seat] =
            (struct wire_founder){.node = identity->seats[seat].node,
                                  .storage = identity->seats[seat].storage,
                                  .address = {(const uint8_t *)address, strlen(address)}};
    }
    struct wire_message message = {.kind = kind,
                                   .correlation = cluster_number(&identity->cluster),
                                   .as.form = {.metadata = cluster_own_log(&identity->cluster),
                                               .founders = founders,
                                               .founder_count = identity->seat_count}};
    memcpy(message.as.form.cluster.value, identity->cluster.value, CLUSTER_ID_BYTES);
    station_send(station, to, STATION_PRIORITY_DATA, &message);
}

/* Accept the proposal of @to, or reject it with @error. */
static void answer_send(struct station *station, struct node_id to, const struct pyr_error *error)
{
    struct wire_message message = {
        .kind = WIRE_FORM_ANSWER,
        .correlation = cluster_number(&station->node->identity->cluster),
        .as.outcome = {.error = error->code,
                       .message = {(const uint8_t *)error->message, strlen(error->message)}}};
    station_send(station, to, STATION_PRIORITY_DATA, &message);
}

/* -- Proposer -- */

/* Propose a cluster with a random id, once the storage id of every node is known. */
static void cluster_propose(struct formation *formation)
{
    ASSERT(formation->station->node->seat_count <= CLUSTER_SEATS_MAX);

    struct station *station = formation->station;
    const struct station_node *node = station->node;
    struct identity identity = *node->identity;
    identity.state = IDENTITY_PROPOSED;
    identity.proposer = node->self.storage;
    identity.seat_count = node->seat_count;
    uint32_t missing = 0;
    for (uint32_t seat = 0; seat < node->seat_count; seat++) {
        const struct neighbour *neighbour = station_neighbour(station, node->seats[seat].node);
        bool is_self = node_id_equal(node->seats[seat].node, node->self.node);
        missing += !is_self && !neighbour;
        identity.seats[seat] = is_self || !neighbour ? node->self : neighbour->member;
    }
    if (missing > 0) {
        if (missing != formation->told_missing) {
            station_tell(station, "bootstrap_waiting",
                         "%" PRIu32 " of %" PRIu32 " nodes have not connected yet", missing,
                         node->seat_count);
        }
        formation->told_missing = missing;
        return;
    }
    for (size_t at = 0; at < CLUSTER_ID_BYTES; at += sizeof(uint64_t)) {
        uint64_t random = prng_next(&station->prng);
        memcpy(identity.cluster.value + at, &random, sizeof random);
    }
    (void)identity_keep(station, &identity);
}

/* Return whether a node's disk was wiped after the proposal was made. */
static bool proposal_is_old(const struct formation *formation)
{
    struct station *station = formation->station;
    const struct identity *identity = station->node->identity;
    for (uint32_t seat = 0; seat < identity->seat_count; seat++) {
        const struct quorum_member *member = &identity->seats[seat];
        const struct neighbour *neighbour = station_neighbour(station, member->node);
        if (neighbour && !storage_id_equal(&neighbour->member.storage, &member->storage)) {
            return true;
        }
    }
    return false;
}

/* Resend the proposal to nodes that have not accepted it; form the cluster once all have
 * (FRM-2). */
static void proposal_go_on(struct formation *formation)
{
    ASSERT(formation->station->node->identity->state == IDENTITY_PROPOSED);

    struct station *station = formation->station;
    const struct station_node *node = station->node;
    struct identity identity = *node->identity;
    uint32_t missing = 0;
    for (uint32_t seat = 0; seat < identity.seat_count; seat++) {
        bool is_self = node_id_equal(identity.seats[seat].node, node->self.node);
        if (!is_self && !formation->has_answered[seat]) {
            form_send(station, identity.seats[seat].node, WIRE_FORM);
            missing++;
        }
    }
    if (missing > 0) {
        return;
    }
    identity.state = IDENTITY_FORMED;
    if (!identity_keep(station, &identity)) {
        return;
    }
    station_tell(station, "cluster_formed", "cluster '%s' of %s", node->cluster_name,
                 plural(identity.seat_count, "node").text);
    for (uint32_t seat = 0; seat < identity.seat_count; seat++) {
        if (!node_id_equal(identity.seats[seat].node, node->self.node)) {
            form_send(station, identity.seats[seat].node, WIRE_FORMED);
        }
    }
}

/* Broadcast this node's bootstrap state. Any node of a formed cluster replies FORMED. */
static void answer_repeat(struct station *station)
{
    const struct station_node *node = station->node;
    ASSERT(node->identity->state != IDENTITY_FORMED);

    for (uint32_t seat = 0; seat < node->seat_count; seat++) {
        if (!node_id_equal(node->seats[seat].node, node->self.node)) {
            answer_send(station, node->seats[seat].node, &(struct pyr_error){0});
        }
    }
}

bool formation_step(struct formation *formation)
{
    struct station *station = formation->station;
    const struct station_node *node = station->node;
    const struct identity *identity = node->identity;
    ASSERT(node->seat_count > 0);

    if (identity->state == IDENTITY_FORMED) {
        return true;
    }
    if (formation->next_ns > station->now_ns) {
        return false;
    }
    formation->next_ns = station->now_ns + REPEAT_NS;
    bool is_lowest = node_id_equal(node->seats[0].node, node->self.node);
    bool is_new = identity->state == IDENTITY_BLANK || proposal_is_old(formation);
    if (is_lowest && is_new) {
        memset(formation->has_answered, 0, sizeof formation->has_answered);
        cluster_propose(formation);
    }
    if (is_lowest && identity->state == IDENTITY_PROPOSED) {
        proposal_go_on(formation);
    }
    if (identity->state != IDENTITY_FORMED) {
        answer_repeat(station);
    }
    return node->identity->state == IDENTITY_FORMED;
}

struct pyr_error bootstrap_pending_error(const struct station *shard)
{
    const struct station_node *node = shard->node;
    struct pyr_error error = {.code = PYR_ERR_BUSY};
    char buffer[PYR_ERROR_MESSAGE_MAX];
    struct text missing = text_of(buffer, sizeof buffer);
    uint32_t count = 0;
    for (uint32_t index = 0; index < node->seat_count; index++) {
        struct node_id id = node->seats[index].node;
        bool is_known = node_id_equal(id, node->self.node);
        for (uint32_t peer = 0; peer < shard->neighbour_count; peer++) {
            is_known |= node_id_equal(id, shard->neighbours[peer].member.node);
        }
        if (!is_known) {
            text_format(&missing, "%s%" PRId32, count++ > 0 ? ", " : "", id.value);
        }
    }
    (void)err_set(&error, PYR_ERR_BUSY,
                  WIRE_NOT_FORMED ": waiting for %s%s (all nodes must be up for the first start)",
                  count == 0   ? "the nodes to agree"
                  : count == 1 ? "node "
                               : "nodes ",
                  missing.data);
    return error;
}

/* -- Acceptors -- */

static enum pyr_err form_check(const struct station *station,
                               const struct wire_message *message,
                               struct pyr_error *reterr)
{
    ASSERT(message->kind == WIRE_FORM);

    const struct station_node *node = station->node;
    const struct identity *identity = node->identity;
    const struct wire_form *form = &message->as.form;
    ASSERT(identity->state != IDENTITY_FORMED);
    if (identity->state == IDENTITY_PROPOSED &&
        !storage_id_equal(&identity->proposer, &message->sender.storage)) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "node %d already accepted a bootstrap proposal from another disk; if that "
                       "disk is lost, empty the data directories of all nodes",
                       node->self.node.value);
    }
    bool is_alike = form->founder_count == node->seat_count;
    bool has_self = false;
    for (uint32_t seat = 0; is_alike && seat < node->seat_count; seat++) {
        is_alike = node_id_equal(form->founders[seat].node, node->seats[seat].node);
        has_self |= node_id_equal(form->founders[seat].node, node->self.node) &&
                    storage_id_equal(&form->founders[seat].storage, &node->self.storage);
    }
    if (!is_alike || !has_self) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "node.cluster_nodes differs between node %d and node %d",
                       node->self.node.value, message->sender.node.value);
    }
    return PYR_OK;
}

static void cluster_take(struct identity *identity, const struct wire_message *message)
{
    const struct wire_form *form = &message->as.form;
    ASSERT(form->founder_count <= CLUSTER_SEATS_MAX);

    identity->proposer = message->sender.storage;
    identity->seat_count = form->founder_count;
    memcpy(identity->cluster.value, form->cluster.value, CLUSTER_ID_BYTES);
    for (uint32_t seat = 0; seat < form->founder_count; seat++) {
        identity->seats[seat] = (struct quorum_member){.node = form->founders[seat].node,
                                                       .storage = form->founders[seat].storage};
    }
}

static void form_take(struct station *station, const struct wire_message *message)
{
    ASSERT(message->kind == WIRE_FORM);

    const struct wire_form *form = &message->as.form;
    struct pyr_error error = {0};
    struct identity identity = *station->node->identity;
    bool is_known =
        identity.state != IDENTITY_BLANK && cluster_equal(&identity.cluster, form->cluster.value);
    if (!is_known && identity.state == IDENTITY_FORMED) { /* NID-1 */
        form_send(station, message->sender.node, WIRE_FORMED);
        return;
    }
    if (!is_known && form_check(station, message, &error) == PYR_OK) {
        identity.state = IDENTITY_PROPOSED;
        cluster_take(&identity, message);
        if (!identity_keep(station, &identity)) {
            return;
        }
    }
    if (error.code != PYR_OK) {
        station_tell(station, "bootstrap_rejected", "%s", error.message);
    }
    answer_send(station, message->sender.node, &error);
}

/* Handle FORM_ANSWER. Only the proposer and formed nodes react; otherwise two waiting nodes would
 * reply to each other forever. */
static void answer_take(struct formation *formation, const struct wire_message *message)
{
    ASSERT(message->kind == WIRE_FORM_ANSWER);

    struct station *station = formation->station;
    const struct identity *identity = station->node->identity;
    const struct wire_outcome *outcome = &message->as.outcome;
    if (outcome->error != PYR_OK) { /* Log the rejection of any proposal. */
        station_tell(station, "bootstrap_rejected", "node %d: %.*s", message->sender.node.value,
                     (int)outcome->message.count, (const char *)outcome->message.data);
        return;
    }
    bool is_ours = message->correlation == cluster_number(&identity->cluster);
    if (!is_ours && identity->state == IDENTITY_FORMED) {
        form_send(station, message->sender.node, WIRE_FORMED);
    }
    for (uint32_t seat = 0; is_ours && seat < identity->seat_count; seat++) {
        const struct quorum_member *member = &identity->seats[seat];
        if (!node_id_equal(member->node, message->sender.node) ||
            !storage_id_equal(&member->storage, &message->sender.storage)) {
            continue;
        }
        if (identity->state == IDENTITY_FORMED) {
            form_send(station, member->node, WIRE_FORMED);
        } else if (node_id_equal(station->node->seats[0].node, station->node->self.node)) {
            formation->has_answered[seat] = true;
            formation->next_ns = 0;
        }
    }
}

/* Return whether this node may join a cluster that was formed without it. */
static bool may_join(const struct station *station, const struct wire_message *message)
{
    const struct identity *identity = station->node->identity;
    const struct wire_form *form = &message->as.form;
    ASSERT(message->kind == WIRE_FORMED);

    if (identity->state == IDENTITY_FORMED || form->founder_count == 0 ||
        form->founder_count > CLUSTER_SEATS_MAX) {
        return false; /* NID-1 */
    }
    bool may_join = identity->state == IDENTITY_BLANK ||
                    storage_id_equal(&identity->proposer, &station->node->self.storage);
    const struct quorum_member sender = {message->sender.node, message->sender.storage};
    for (uint32_t seat = 0; seat < identity->seat_count; seat++) {
        may_join = may_join || quorum_member_equal(&identity->seats[seat], &sender);
    }
    return may_join;
}

static void cluster_join(struct station *station, const struct wire_message *message)
{
    struct identity identity = *station->node->identity;
    ASSERT(message->as.form.founder_count <= CLUSTER_SEATS_MAX);

    /* Skip past all incarnations used on a lost disk. Producer ids derive from the incarnation
     * (metadata_manager.c), and reusing one would make new appends look like duplicates. */
    uint64_t passed = (uint64_t)io_now_wall_ms(station->io) / START_MS;
    identity.incarnation = passed > identity.incarnation ? passed : identity.incarnation;
    identity.state = IDENTITY_FORMED;
    cluster_take(&identity, message);
    if (identity_keep(station, &identity)) {
        station_tell(station, "cluster_joined",
                     "joined cluster '%s' with an empty data directory; replicas will be copied "
                     "from other nodes",
                     station->node->cluster_name);
    }
}

void formation_take(struct formation *formation, const struct wire_message *message)
{
    struct station *station = formation->station;
    struct identity identity = *station->node->identity;
    if (message->kind == WIRE_FORM) {
        form_take(station, message);
        return;
    }
    if (message->kind == WIRE_FORM_ANSWER) {
        answer_take(formation, message);
        return;
    }
    ASSERT(message->kind == WIRE_FORMED);
    if (identity.state == IDENTITY_PROPOSED &&
        cluster_equal(&identity.cluster, message->as.form.cluster.value)) {
        identity.state = IDENTITY_FORMED;
        if (identity_keep(station, &identity)) {
            station_tell(station, "cluster_formed", "cluster '%s' of %s",
                         station->node->cluster_name, plural(identity.seat_count, "node").text);
        }
    } else if (may_join(station, message)) {
        cluster_join(station, message);
    }
}
