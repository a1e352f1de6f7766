/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chooses the node for a call, and decides when to stop waiting for that node.
 *
 * A partition call goes to the leader if it is known and accepts connections. Otherwise it tries
 * the replicas round-robin, until one is the leader or names it. Controller calls work the same
 * way, across all nodes. A call that any replica can serve first tries a replica that the client
 * has chosen at random for the partition.
 *
 * A frozen or unreachable leader keeps its connections open, so it looks like a slow leader or a
 * long poll. The client tells them apart in three steps, and resends nothing before the third:
 *
 *      1. The connection has been silent for a while: send a ping. A healthy node responds at once.
 *      2. The ping is overdue: ask another replica for metadata, at growing intervals.
 *      3. The metadata names another leader: resend the requests to that leader.
 *
 * A leader that is cut off from its peers but not from the client still responds to pings. It fails
 * the waiting requests itself; see hosted_deadline_ns in src/node/shard/hosted_partition.c.
 */
#include "client/internal.h"

/* While the leader is late in answering a ping, the client asks other replicas who leads. The
 * interval between these requests is 1/SILENCE_PARTS of the time since the ping was sent. */
enum { SILENCE_PARTS = 8 };

/* After a call has failed at the replica that the client chose for a partition, calls that any
 * replica could serve go to the leader for this long. */
#define REPLICA_AVOID_NS UINT64_C(1000000000)

/* Return the next replica of the partition of @call, preferring one that is not down. */
static int32_t replica_next(struct client *client, struct client_call *call, uint64_t now_ns)
{
    struct client_partition *partition = call->partition;
    int32_t node = 0;

    for (uint32_t tries = 0; tries < partition->replica_count; tries++) {
        node = partition->replicas[partition->round_robin++ % partition->replica_count];
        const struct client_link *link = links_find(client, node, call->lane);
        if (link && !link_is_down(link, now_ns)) {
            break;
        }
    }
    return node;
}

static struct client_link *leader_link(struct client *client,
                                       struct client_call *call,
                                       uint64_t now_ns)
{
    const struct client_call *first = call->stream ? stream_first(call->stream) : nullptr;
    if (first && first->state == CALL_SENT) {
        /* The requests of one producer to a partition must reach the log in order (CLI-3). An
         * earlier one is still in flight, so use the same connection. */
        return first->link;
    }
    struct client_link *link = links_find(client, call->partition->leader, call->lane);
    bool is_open = link && link->connection != 0 && !link->login;
    if (is_open || (link && !link_is_down(link, now_ns))) {
        return link;
    }
    if (call->partition->leader != 0) {
        client->is_stale = true;
    }
    call->partition->leader = 0;
    return links_find(client, replica_next(client, call, now_ns), call->lane);
}

/* Return the connection to the replica that the client has chosen at random for the partition of
 * @call. Return NULL if the call must go to the leader instead. */
static struct client_link *preferred_link(struct client *client,
                                          const struct client_call *call,
                                          uint64_t now_ns)
{
    struct client_partition *partition = call->partition;
    if (call->tries > 1 || partition->preferred_ns > now_ns || partition->replica_count == 0) {
        return nullptr;
    }
    if (partition->preferred == 0) {
        partition->preferred = 1 + (uint32_t)prng_below(&client->prng, INT32_MAX);
    }
    int32_t node = partition->replicas[partition->preferred % partition->replica_count];
    struct client_link *link = links_find(client, node, call->lane);
    if (link && !link_is_down(link, now_ns) && call->tries == 0) {
        return link;
    }
    partition->preferred = 0;
    partition->preferred_ns = now_ns + REPLICA_AVOID_NS;
    return nullptr;
}

uint32_t client_partition_replicas(struct client *client,
                                   const struct client_partition *partition,
                                   struct node_id *ret_nodes)
{
    uint32_t count = 0;

    client_lock(client);
    for (uint32_t index = 0; index < partition->replica_count; index++) {
        const struct client_link *link = links_find(client, partition->replicas[index], 0);
        if (link && !link_is_down(link, io_now_mono_ns(client->io))) {
            ret_nodes[count++].value = partition->replicas[index];
        }
    }
    client_unlock(client);
    return count;
}

struct client_link *call_link(struct client *client, struct client_call *call, uint64_t now_ns)
{
    struct client_link *link = nullptr;
    ASSERT(call->state != CALL_ENDED);

    switch (call->target) {
    case CLIENT_ANY:
        link = links_find(client, call->node.value, call->lane);
        if (link && !link_is_down(link, now_ns) && call->tries == 0) {
            return link;
        }
        return call->error.code != PYR_OK ? links_next(client, call->lane, now_ns)
                                          : links_any(client, call->lane, now_ns);
    case CLIENT_NODE:
        return links_find(client, call->node.value, call->lane);
    case CLIENT_CONTROLLER:
        link = links_find(client, client->controller, call->lane);
        if (!link || link_is_down(link, now_ns)) {
            client->controller = 0;
            link = links_next(client, call->lane, now_ns);
        }
        return link;
    case CLIENT_LEADER:
        link = call->prefers_replica ? preferred_link(client, call, now_ns) : nullptr;
        return link ? link : leader_link(client, call, now_ns);
    }
    return nullptr;
}

void apply_leader_hint(struct client *client, const struct client_call *call, struct node_id leader)
{
    struct client_link *link = links_find(client, leader.value, call->lane);
    bool is_unknown = leader.value != 0 && !link;
    if (is_unknown) {
        client->is_stale = true;
    }
    if (call->target == CLIENT_LEADER) {
        partition_set_leader(client, call->partition, leader.value);
        return;
    }
    if (call->target == CLIENT_CONTROLLER) {
        client->controller = leader.value;
    }
    if (leader.value == 0 || is_unknown) {
        client->round_robin++;
    }
    /* Try an unresponsive controller again if other nodes still name it: it may only be slow. */
    if (link && link->is_unresponsive) {
        link->is_unresponsive = false;
        link->ping_ns = 0;
    }
}

/* -- Unresponsive nodes -- */

/* Ping the node that @call was sent to, once its connection has been silent for CLIENT_PING_NS.
 * Return when to check again, or 0 if the node has not answered the ping in time. */
static uint64_t ping_poll(struct client *client, const struct client_call *call, uint64_t now_ns)
{
    struct client_link *link = call->link;
    uint64_t expected_ns = call->sent_ns + call->hold_ns;
    uint64_t due_ns =
        MAX(MAX(link->last_response_ns, link->resume_ns), expected_ns) + CLIENT_PING_NS;

    if (link->ping_ns == 0 && due_ns > now_ns) {
        return due_ns;
    }
    if (link->ping_ns == 0) {
        link_ping(client, link, call->target == CLIENT_LEADER ? call->partition->key : 0, now_ns);
    }
    link->is_unresponsive = link->ping_ns + CLIENT_UNRESPONSIVE_NS <= now_ns;
    return link->is_unresponsive ? 0 : link->ping_ns + CLIENT_UNRESPONSIVE_NS;
}

/* Look for a new leader for @call, whose node is unresponsive. Return when to check again, or 0 to
 * stop waiting for the response. */
static uint64_t unresponsive_poll(struct client *client, struct client_call *call, uint64_t now_ns)
{
    struct client_partition *partition = call->target == CLIENT_LEADER ? call->partition : nullptr;
    const struct client_link *leader =
        partition ? links_find(client, partition->leader, call->lane) : nullptr;
    bool has_other_replicas = partition && partition->replica_count > 1;
    /* Choose how long to wait for the unresponsive node before resending the call. Use a short
     * timeout only if another node might be able to serve the call. Double it with each attempt, or
     * a client with high network latency could give up on every node in turn. */
    bool has_no_alternative = leader || (partition && !has_other_replicas);
    uint64_t patience_ns =
        has_no_alternative ? CLIENT_PATIENCE_NS : CLIENT_UNRESPONSIVE_NS << MIN(call->tries, 4);
    uint64_t lost_ns = MAX(call->link->ping_ns, call->sent_ns) + patience_ns;

    bool has_new_leader = leader && leader != call->link;
    bool may_resend = call->is_idempotent && lost_ns <= now_ns;
    if (has_new_leader || may_resend) {
        return 0;
    }
    uint64_t interval_ns = (now_ns - call->link->ping_ns) / SILENCE_PARTS;
    bool is_refresh_pending = client->refresh_node != 0 || client->is_refreshing;
    bool is_refresh_due = client->last_refresh_ns + interval_ns <= now_ns;
    if (has_other_replicas && !is_refresh_pending && is_refresh_due) {
        client->refresh_node = replica_next(client, call, now_ns);
        client->is_stale = true;
    }
    return now_ns + CLIENT_POLL_NS;
}

uint64_t call_watch(struct client *client, struct client_call *call, uint64_t now_ns)
{
    uint64_t resend_ns = call->is_idempotent
                             ? MAX(call->sent_ns, call->link->resume_ns) + CLIENT_RESEND_NS
                             : IO_TIME_NEVER;
    uint64_t next_ns = resend_ns;
    ASSERT(call->state == CALL_SENT);

    if (resend_ns <= now_ns) {
        return 0;
    }
    /* Do not ping if the connection that carried the call has closed; calls_on_closed is about to
     * retry the call. The ping would go unanswered, so the client would mark the node as
     * unresponsive and might never reconnect to it. */
    bool is_connected = call->link->connection == call->connection;
    if (is_connected && client->node_count > 1 && call->target != CLIENT_NODE) {
        next_ns = ping_poll(client, call, now_ns);
        if (next_ns == 0) {
            next_ns = unresponsive_poll(client, call, now_ns);
        }
    }
    return MIN(next_ns, resend_ns);
}
