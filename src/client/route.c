/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chooses the node for a call.
 *
 * A partition call goes to the leader if it is known and responsive. Otherwise it tries the
 * replicas round-robin, until one is the leader or names it. Controller calls work the same way,
 * across all nodes.
 */
#include "client/internal.h"

/* Return a link to the next usable replica, for a partition whose leader is unknown. */
static struct client_link *replica_link(struct client *client,
                                        struct client_call *call,
                                        uint64_t now_ns)
{
    struct client_partition *partition = call->partition;
    struct client_link *link = NULL;
    ASSERT(partition->leader == 0);

    for (uint32_t tries = 0; tries < partition->replica_count; tries++) {
        uint32_t turn = partition->round_robin++ % partition->replica_count;
        link = links_find(client, partition->replicas[turn], call->lane);
        if (link && !link_is_down(link, now_ns)) {
            return link;
        }
    }
    return link;
}

struct client_link *call_link(struct client *client, struct client_call *call, uint64_t now_ns)
{
    struct client_link *link = NULL;
    ASSERT(call->state != CALL_ENDED);

    switch (call->target) {
    case CLIENT_ANY:
        return call->error.code == PYR_ERR_BUSY ? links_next(client, call->lane, now_ns)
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
        link = links_find(client, call->partition->leader, call->lane);
        if (!link || link_is_down(link, now_ns)) {
            client->is_stale = client->is_stale || call->partition->leader != 0;
            call->partition->leader = 0;
            link = replica_link(client, call, now_ns);
        }
        return link;
    }
    return NULL;
}

void apply_leader_hint(struct client *client, const struct client_call *call, struct node_id leader)
{
    struct client_link *link = links_find(client, leader.value, call->lane);
    bool is_unknown = leader.value != 0 && !link;
    client->is_stale = client->is_stale || is_unknown;
    /* Try an unresponsive leader again if other nodes still name it: it may only be slow, or they
     * have not noticed its failure yet. */
    if (link && link->is_unresponsive) {
        link->is_unresponsive = false;
        link->trust_ns = io_now_mono_ns(client->io) + CLIENT_UNRESPONSIVE_NS;
    }
    if (call->target == CLIENT_CONTROLLER) {
        client->controller = leader.value;
        client->round_robin += leader.value == 0 || is_unknown;
    } else if (call->target == CLIENT_LEADER) {
        call->partition->leader = leader.value;
    }
}
