/* SPDX-License-Identifier: Apache-2.0 */
#include "node/controller/bootstrap.h"

#include <inttypes.h>
#include <string.h>

#include "base/strbuf.h"
#include "base/time_units.h"
#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"

#define REPEAT_NS UINT64_C(500000000)

/* How long a node that knows of no peers waits at startup, in case some connect to it (FRM-4). This
 * is long enough for a peer to make three connection attempts. */
#define AWAIT_PEERS_NS (NS_PER_MS * 3 * TRANSPORT_RETRY_MS_MAX_DEFAULT)

/* A node's incarnation number increases each time it starts, and must never repeat. A node that
 * joins a cluster with an empty disk has lost its last number, so it takes the Unix time in ms
 * divided by START_MS. That exceeds all its earlier numbers, unless it has restarted more than once
 * per START_MS on average. */
#define START_MS 8000

/* Return how many of the configured nodes take part in forming a new cluster. They are those with
 * the lowest ids. */
static uint32_t founder_count(const struct broker_node *node)
{
    return MIN(node->seed_count, CLUSTER_FOUNDERS_MAX);
}

/* -- Persistent state -- */

/* Persist and adopt @identity. On failure, return false and change nothing. */
static bool persist_identity(struct broker_shard *broker, const struct identity *identity)
{
    struct pyr_error error;
    ASSERT(broker->node->identity->state != IDENTITY_FORMED); /* NID-1 */

    if (identity_save(broker->node->dir, identity, &error) != PYR_OK) {
        broker_log_failure(broker, "bootstrap_failed", "%s", error.message);
        return false;
    }
    struct identity *kept = broker->node->identity;
    kept->cluster = identity->cluster;
    kept->proposer = identity->proposer;
    kept->initial_voter_count = identity->initial_voter_count;
    memcpy(kept->initial_voters, identity->initial_voters, sizeof kept->initial_voters);
    kept->incarnation = identity->incarnation;
    /* Write the state last, because it publishes the other fields to other threads. */
    kept->state = identity->state;
    return true;
}

/* Persist that the proposed cluster has formed. Return false on failure. */
static bool persist_formed(struct broker_shard *broker)
{
    struct identity identity = *broker->node->identity;
    identity.state = IDENTITY_FORMED;
    if (!persist_identity(broker, &identity)) {
        return false;
    }
    broker_log(broker, "cluster_formed", "cluster '%s' of %s", broker->node->cluster_name,
               plural(broker->node->seed_count, "node").text);
    return true;
}

static bool cluster_equal(const struct cluster_id *left, const uint8_t *right)
{
    return memcmp(left->value, right, CLUSTER_ID_BYTES) == 0;
}

/* Derive the correlation id of a BOOTSTRAP request from the cluster id that it proposes, so that
 * responses to earlier requests with another cluster id are ignored. */
static uint64_t bootstrap_correlation_id(const struct cluster_id *cluster)
{
    uint64_t number = 0;
    memcpy(&number, cluster->value, sizeof number);
    return number;
}

/* -- Sending -- */

static void form_send(struct broker_shard *broker, struct node_id to, enum wire_kind kind)
{
    const struct identity *identity = broker->node->identity;
    struct wire_initial_voter founders[CLUSTER_FOUNDERS_MAX];
    ASSERT(identity->state != IDENTITY_BLANK);

    for (uint32_t voter = 0; voter < identity->initial_voter_count; voter++) {
        const char *address =
            voter < broker->node->seed_count ? broker->node->seeds[voter].address : "";
        founders[voter] =
            (struct wire_initial_voter){.node = identity->initial_voters[voter].node,
                                        .storage = identity->initial_voters[voter].storage,
                                        .address = bytes_of_text(address)};
    }
    struct wire_message message = {
        .kind = kind,
        .correlation = bootstrap_correlation_id(&identity->cluster),
        .as.bootstrap = {.metadata = cluster_metadata_log_id(&identity->cluster),
                         .founders = founders,
                         .founder_count = identity->initial_voter_count}};
    memcpy(message.as.bootstrap.cluster.value, identity->cluster.value, CLUSTER_ID_BYTES);
    broker_send(broker, to, BROKER_PRIORITY_DATA, &message);
}

/* Tell node @to that its bootstrap proposal is accepted, or rejected with @error. */
static void send_form_response(struct broker_shard *broker,
                               struct node_id to,
                               const struct pyr_error *error)
{
    struct wire_message message = {
        .kind = WIRE_BOOTSTRAP_RESPONSE,
        .correlation = bootstrap_correlation_id(&broker->node->identity->cluster),
        .as.outcome = {.error = error->code, .message = bytes_of_text(error->message)}};
    broker_send(broker, to, BROKER_PRIORITY_DATA, &message);
}

/* -- Proposer -- */

/* Persist a proposal to form a new cluster, with a random cluster id. advance_proposal() sends it
 * to the other nodes. Does nothing until every founder's storage id (which identifies its disk) is
 * known. */
static void cluster_propose(struct bootstrap *bootstrap)
{
    struct broker_shard *broker = bootstrap->broker;
    const struct broker_node *node = broker->node;
    struct identity identity = *node->identity;
    identity.state = IDENTITY_PROPOSED;
    identity.proposer = node->self.storage;
    identity.initial_voter_count = founder_count(node);
    uint32_t missing = 0;
    for (uint32_t voter = 0; voter < identity.initial_voter_count; voter++) {
        const struct peer *peer = broker_find_peer(broker, node->seeds[voter].node);
        bool is_self = node_id_equal(node->seeds[voter].node, node->self.node);
        if (!is_self && !peer) {
            missing++;
        }
        identity.initial_voters[voter] = is_self || !peer ? node->self : peer->member;
    }
    if (missing > 0) {
        if (missing != bootstrap->logged_missing) {
            broker_log(broker, "bootstrap_waiting",
                       "%" PRIu32 " of %" PRIu32 " nodes have not connected yet", missing,
                       identity.initial_voter_count);
        }
        bootstrap->logged_missing = missing;
        return;
    }
    for (size_t at = 0; at < CLUSTER_ID_BYTES; at += sizeof(uint64_t)) {
        uint64_t random = prng_next(&broker->prng);
        memcpy(identity.cluster.value + at, &random, sizeof random);
    }
    (void)persist_identity(broker, &identity);
}

/* Return whether a proposed founding voter of the cluster has since had its disk replaced. */
static bool proposal_is_old(const struct bootstrap *bootstrap)
{
    struct broker_shard *broker = bootstrap->broker;
    const struct identity *identity = broker->node->identity;
    for (uint32_t voter = 0; voter < identity->initial_voter_count; voter++) {
        const struct replica_id *member = &identity->initial_voters[voter];
        const struct peer *peer = broker_find_peer(broker, member->node);
        if (peer && !storage_id_equal(&peer->member.storage, &member->storage)) {
            return true;
        }
    }
    return false;
}

/* Send the proposed cluster id and voters to the nodes that have not accepted them yet. Form the
 * cluster once all nodes have accepted (FRM-2). */
static void advance_proposal(struct bootstrap *bootstrap)
{
    struct broker_shard *broker = bootstrap->broker;
    const struct broker_node *node = broker->node;
    struct identity identity = *node->identity;
    uint32_t missing = 0;
    for (uint32_t voter = 0; voter < identity.initial_voter_count; voter++) {
        bool is_self = node_id_equal(identity.initial_voters[voter].node, node->self.node);
        if (!is_self && !bootstrap->has_accepted[voter]) {
            form_send(broker, identity.initial_voters[voter].node, WIRE_BOOTSTRAP);
            missing++;
        }
    }
    if (missing > 0 || !persist_formed(broker)) {
        return;
    }
    for (uint32_t voter = 0; voter < identity.initial_voter_count; voter++) {
        if (!node_id_equal(identity.initial_voters[voter].node, node->self.node)) {
            form_send(broker, identity.initial_voters[voter].node, WIRE_BOOTSTRAP_DONE);
        }
    }
}

/* Send BOOTSTRAP_RESPONSE to all configured nodes, to find out whether the cluster has formed. A
 * node that belongs to a formed cluster replies BOOTSTRAP_DONE. */
static void broadcast_form_response(struct broker_shard *broker)
{
    const struct broker_node *node = broker->node;

    for (uint32_t voter = 0; voter < node->seed_count; voter++) {
        if (!node_id_equal(node->seeds[voter].node, node->self.node)) {
            send_form_response(broker, node->seeds[voter].node, &(struct pyr_error){0});
        }
    }
}

/* -- A single node that gets peers -- */

static void save_identity(struct broker_shard *broker, bool has_peers)
{
    struct identity identity = *broker->node->identity;
    struct pyr_error error;

    identity.has_peers = has_peers;
    struct bootstrap *bootstrap = &broker->manager->bootstrap;
    enum pyr_err err =
        identity_save_poll(&bootstrap->write, broker->loop, broker->node->dir, &identity, &error);
    if (err == PYR_OK) {
        broker->node->identity->has_peers = has_peers;
        bootstrap->has_unsaved_level = false;
    } else if (err == PYR_ERR_BUSY) {
        bootstrap->next_ns = 0;
    } else {
        broker_log_failure(broker, "bootstrap_failed", "%s", error.message);
    }
}

/* This node has always run alone, but its configuration now lists other nodes. Wait until they are
 * all reachable, then record on disk that this node has peers (FRM-3). */
static void await_first_peers(struct bootstrap *bootstrap)
{
    struct broker_shard *broker = bootstrap->broker;
    const struct broker_node *node = broker->node;
    uint32_t missing = node->seed_count - 1;
    for (uint32_t seed = 0; seed < node->seed_count; seed++) {
        const struct peer *peer = broker_find_peer(broker, node->seeds[seed].node);
        if (peer && peer_is_alive(peer)) {
            missing--;
        }
    }
    if (missing > 0 && missing != bootstrap->logged_missing) {
        broker_log(broker, "bootstrap_waiting",
                   "this node last ran alone and now has peers, so all nodes must be up for this "
                   "start; %" PRIu32 " of %" PRIu32 " have not connected yet",
                   missing, node->seed_count);
    } else if (missing == 0) {
        save_identity(broker, true);
    }
    bootstrap->logged_missing = missing;
}

void bootstrap_update_identity(struct bootstrap *bootstrap)
{
    struct broker_shard *broker = bootstrap->broker;
    bool had_peers = broker->node->identity->has_peers;
    bool has_peers =
        had_peers || replica_status(broker->manager->log->replica).voters->member_count > 1;

    bool needs_save = has_peers != had_peers || bootstrap->has_unsaved_level;
    if (needs_save && bootstrap->next_ns <= broker->now_ns) {
        bootstrap->next_ns = broker->now_ns + REPEAT_NS;
        save_identity(broker, has_peers);
    }
}

void broker_on_unknown_peer(const struct broker_node *node, const struct frame_sender *sender)
{
    struct identity *identity = node->identity;
    /* Ignore a sender that has no cluster id yet. It is a new node that is about to be added, so it
     * is no evidence that this node once belonged to a larger cluster. */
    bool has_joined = !cluster_equal(&(struct cluster_id){{0}}, sender->cluster.value);
    bool is_ours = identity->state != IDENTITY_FORMED ||
                   cluster_equal(&identity->cluster, sender->cluster.value);

    if (node->can_grow && identity->node_count == 1 && epoch_node_is_valid(sender->node) &&
        has_joined && is_ours) {
        identity->refused_node = sender->node.value;
    }
}

enum pyr_err bootstrap_check_alone(const struct broker_shard *broker, struct pyr_error *reterr)
{
    int32_t other = broker->node->identity->refused_node;

    /* This node believes that it is alone, and has refused a connection from node `other`. That is
     * harmless if `other` was removed from the cluster. A removed node normally has an entry in the
     * node list. If it was only deleted from the configuration file, it has no entry, but
     * `has_peers` is set. */
    if (other == 0 || broker->node->identity->has_peers ||
        broker->manager->node_list.nodes[other].version > 0) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_FOREIGN,
                   "this node is in a cluster with node %" PRId32 ", but its data directory is "
                   "empty or out of date: list the other nodes in node.cluster_nodes",
                   other);
}

/* -- Steps -- */

bool bootstrap_is_pending(const struct bootstrap *bootstrap)
{
    const struct broker_node *node = bootstrap->broker->node;
    bool is_new_to_peers = node->seed_count > 1 && !node->identity->has_peers;
    return node->identity->state != IDENTITY_FORMED || bootstrap->awaits_peers ||
           (is_new_to_peers && !MUTANT(single_node_backup_leads));
}

bool bootstrap_step(struct bootstrap *bootstrap)
{
    struct broker_shard *broker = bootstrap->broker;
    const struct broker_node *node = broker->node;
    const struct identity *identity = node->identity;

    if (bootstrap->awaits_peers) { /* FRM-4 */
        if (bootstrap->next_ns == 0) {
            bootstrap->next_ns = broker->now_ns + AWAIT_PEERS_NS;
        }
        bootstrap->awaits_peers = bootstrap->next_ns > broker->now_ns;
    }
    if (!bootstrap_is_pending(bootstrap)) {
        return true;
    }
    if (bootstrap->next_ns > broker->now_ns) {
        return false;
    }
    bootstrap->next_ns = broker->now_ns + REPEAT_NS;
    if (identity->state == IDENTITY_FORMED) {
        await_first_peers(bootstrap);
        return !bootstrap_is_pending(bootstrap);
    }
    bool is_lowest = node_id_equal(node->seeds[0].node, node->self.node);
    bool is_new = identity->state == IDENTITY_BLANK || proposal_is_old(bootstrap);
    if (is_lowest && is_new) {
        memset(bootstrap->has_accepted, 0, sizeof bootstrap->has_accepted);
        cluster_propose(bootstrap);
    }
    if (is_lowest && identity->state == IDENTITY_PROPOSED) {
        advance_proposal(bootstrap);
    }
    if (identity->state != IDENTITY_FORMED) {
        broadcast_form_response(broker);
    }
    return node->identity->state == IDENTITY_FORMED;
}

struct pyr_error bootstrap_pending_error(const struct broker_shard *shard)
{
    const struct broker_node *node = shard->node;
    struct pyr_error error = {.code = PYR_ERR_BUSY};
    char buffer[PYR_ERROR_MESSAGE_MAX];
    struct strbuf missing = strbuf_of(buffer, sizeof buffer);
    uint32_t count = 0;
    if (shard->manager && shard->manager->bootstrap.awaits_peers) {
        err_fill(&error, PYR_ERR_BUSY,
                 WIRE_NOT_FORMED ": waiting a few seconds for other nodes to connect");
        return error;
    }
    for (uint32_t index = 0; index < node->seed_count; index++) {
        struct node_id id = node->seeds[index].node;
        if (!node_id_equal(id, node->self.node) && shard->peer_numbers[id.value] == 0) {
            strbuf_format(&missing, "%s%" PRId32, count++ > 0 ? ", " : "", id.value);
        }
    }
    err_fill(&error, PYR_ERR_BUSY,
             WIRE_NOT_FORMED ": waiting for %s%s (all nodes must be up for the first start)",
             count == 0   ? "the nodes to agree"
             : count == 1 ? "node "
                          : "nodes ",
             missing.data);
    return error;
}

/* -- Acceptors -- */

static enum pyr_err form_check(const struct broker_shard *broker,
                               const struct wire_message *message,
                               struct pyr_error *reterr)
{
    const struct broker_node *node = broker->node;
    const struct identity *identity = node->identity;
    const struct wire_bootstrap *form = &message->as.bootstrap;
    ASSERT(identity->state != IDENTITY_FORMED);
    if (identity->state == IDENTITY_PROPOSED &&
        !storage_id_equal(&identity->proposer, &message->sender.storage)) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "node %d is already forming a cluster that was proposed from a different "
                       "disk; if that disk is lost, empty the data directories of all nodes",
                       node->self.node.value);
    }
    bool is_same = form->founder_count == founder_count(node);
    bool has_self = false;
    for (uint32_t voter = 0; is_same && voter < form->founder_count; voter++) {
        is_same = node_id_equal(form->founders[voter].node, node->seeds[voter].node);
        bool is_self = node_id_equal(form->founders[voter].node, node->self.node) &&
                       storage_id_equal(&form->founders[voter].storage, &node->self.storage);
        if (is_self) {
            has_self = true;
        }
    }
    if (!is_same || !has_self) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "node.cluster_nodes differs between node %d and node %d",
                       node->self.node.value, message->sender.node.value);
    }
    return PYR_OK;
}

static void copy_cluster_identity(struct identity *identity, const struct wire_message *message)
{
    const struct wire_bootstrap *form = &message->as.bootstrap;
    ASSERT(form->founder_count <= CLUSTER_FOUNDERS_MAX);

    identity->proposer = message->sender.storage;
    identity->initial_voter_count = form->founder_count;
    memcpy(identity->cluster.value, form->cluster.value, CLUSTER_ID_BYTES);
    for (uint32_t voter = 0; voter < form->founder_count; voter++) {
        identity->initial_voters[voter] =
            (struct replica_id){form->founders[voter].node, form->founders[voter].storage};
    }
}

static void on_form(struct broker_shard *broker, const struct wire_message *message)
{
    const struct wire_bootstrap *form = &message->as.bootstrap;
    struct pyr_error error = {0};
    struct identity identity = *broker->node->identity;
    bool is_known =
        identity.state != IDENTITY_BLANK && cluster_equal(&identity.cluster, form->cluster.value);
    if (!is_known && identity.state == IDENTITY_FORMED) { /* NID-1 */
        form_send(broker, message->sender.node, WIRE_BOOTSTRAP_DONE);
        return;
    }
    if (!is_known && form_check(broker, message, &error) == PYR_OK) {
        identity.state = IDENTITY_PROPOSED;
        copy_cluster_identity(&identity, message);
        if (!persist_identity(broker, &identity)) {
            return;
        }
    }
    if (error.code != PYR_OK) {
        broker_log_warning(broker, "bootstrap_rejected", "%s", error.message);
    }
    send_form_response(broker, message->sender.node, &error);
}

/* Handle a peer's BOOTSTRAP_RESPONSE. Only two kinds of node react to it: the one that proposed the
 * cluster, and those that have already joined it. Otherwise two nodes that are both waiting would
 * reply to each other forever. */
static void on_form_response(struct bootstrap *bootstrap, const struct wire_message *message)
{
    struct broker_shard *broker = bootstrap->broker;
    const struct identity *identity = broker->node->identity;
    const struct wire_outcome *outcome = &message->as.outcome;
    if (outcome->error != PYR_OK) {
        /* The peer has rejected a proposal to form the cluster. Log that, even if the proposal is
         * not the latest one. */
        broker_log_warning(broker, "bootstrap_rejected", "node %d: %.*s",
                           message->sender.node.value, (int)outcome->message.count,
                           (const char *)outcome->message.data);
        return;
    }
    bool is_ours = message->correlation == bootstrap_correlation_id(&identity->cluster);
    if (!is_ours && identity->state == IDENTITY_FORMED) {
        form_send(broker, message->sender.node, WIRE_BOOTSTRAP_DONE);
    }
    for (uint32_t voter = 0; is_ours && voter < identity->initial_voter_count; voter++) {
        const struct replica_id *member = &identity->initial_voters[voter];
        if (!node_id_equal(member->node, message->sender.node) ||
            !storage_id_equal(&member->storage, &message->sender.storage)) {
            continue;
        }
        if (identity->state == IDENTITY_FORMED) {
            form_send(broker, member->node, WIRE_BOOTSTRAP_DONE);
        } else if (node_id_equal(broker->node->seeds[0].node, broker->node->self.node)) {
            bootstrap->has_accepted[voter] = true;
            bootstrap->next_ns = 0;
        }
    }
}

/* Return whether this node may join a cluster that was formed without it. */
static bool may_join(const struct broker_shard *broker, const struct wire_message *message)
{
    const struct identity *identity = broker->node->identity;
    const struct wire_bootstrap *form = &message->as.bootstrap;

    if (identity->state == IDENTITY_FORMED || form->founder_count == 0 ||
        form->founder_count > CLUSTER_FOUNDERS_MAX) {
        return false; /* NID-1 */
    }
    if (identity->state == IDENTITY_BLANK ||
        storage_id_equal(&identity->proposer, &broker->node->self.storage)) {
        return true;
    }
    const struct replica_id sender = {message->sender.node, message->sender.storage};
    for (uint32_t voter = 0; voter < identity->initial_voter_count; voter++) {
        if (replica_id_equal(&identity->initial_voters[voter], &sender)) {
            return true;
        }
    }
    return false;
}

static void cluster_join(struct broker_shard *broker, const struct wire_message *message)
{
    struct identity identity = *broker->node->identity;

    uint64_t passed = (uint64_t)io_now_wall_ms(broker->io) / START_MS;
    identity.incarnation = MAX(passed, identity.incarnation);
    identity.state = IDENTITY_FORMED;
    copy_cluster_identity(&identity, message);
    if (persist_identity(broker, &identity)) {
        broker_log(broker, "cluster_joined",
                   "joined cluster '%s' with an empty data directory; replicas will be copied "
                   "from other nodes",
                   broker->node->cluster_name);
    }
}

void bootstrap_on_message(struct bootstrap *bootstrap, const struct wire_message *message)
{
    struct broker_shard *broker = bootstrap->broker;
    struct identity identity = *broker->node->identity;
    if (message->kind == WIRE_BOOTSTRAP) {
        on_form(broker, message);
    } else if (message->kind == WIRE_BOOTSTRAP_RESPONSE) {
        on_form_response(bootstrap, message);
    } else if (identity.state == IDENTITY_PROPOSED &&
               cluster_equal(&identity.cluster, message->as.bootstrap.cluster.value)) {
        (void)persist_formed(broker);
    } else if (may_join(broker, message)) {
        cluster_join(broker, message);
    }
}
