/* SPDX-License-Identifier: Apache-2.0 */
#include "client/admin/access.h"

#include "base/time_units.h"
#include "client/internal.h"
#include "io/io.h"
#include "security/access.h"

enum { SPREAD_MS_MAX = 1500, SPREAD_POLL_MS = 10 };

enum pyr_err client_access_list(struct client *client,
                                struct wire_access_list request,
                                struct client_call *ret_call,
                                struct pyr_error *reterr)
{
    struct wire_message message = {.kind = WIRE_ACCESS_LIST, .as.access_list = request};
    *ret_call = (struct client_call){.target = request.only_caller ? CLIENT_ANY : CLIENT_CONTROLLER,
                                     .is_idempotent = true};
    return client_call_sync(client, ret_call, &message, nullptr, reterr);
}

/* Wait until @node has applied the metadata log up to the offset @end. Give up at @until_ns, or if
 * a request to the node fails. */
static void await_node(struct client *client, struct node_id node, int64_t end, uint64_t until_ns)
{
    bool is_behind = true;
    while (is_behind && io_now_mono_ns(client_io(client)) < until_ns) {
        struct wire_message message = {.kind = WIRE_ACCESS_LIST,
                                       .as.access_list.only_caller = true};
        struct client_call call = {.target = CLIENT_NODE, .node = node, .deadline_ns = until_ns};
        is_behind = client_call_sync(client, &call, &message, nullptr, nullptr) == PYR_OK &&
                    call.response.as.access_response.metadata_end < end;
        client_call_release(client, &call);
        uint64_t next_ns = io_now_mono_ns(client_io(client)) + SPREAD_POLL_MS * NS_PER_MS;
        client_lock(client);
        while (is_behind && client_cond_wait(&client->progress, &client->lock, next_ns)) {
        }
        client_unlock(client);
    }
}

/* Apply @changes to the credentials, quotas and ACLs, and wait briefly until each node of @cluster
 * has them. */
static enum pyr_err alter_and_await(struct client *client,
                                    struct access_table changes,
                                    const struct wire_metadata_response *cluster,
                                    struct pyr_error *reterr)
{
    int64_t end = 0;
    for (uint32_t first = 0; first < changes.count; first += WIRE_ACCESS_CHANGES_MAX) {
        uint32_t count = MIN(changes.count - first, WIRE_ACCESS_CHANGES_MAX);
        struct wire_message message = {
            .kind = WIRE_ACCESS_ALTER,
            .as.access_alter = {.changes = changes.entries + first, .change_count = count}};
        struct client_call call;
        enum pyr_err err = client_run(client, nullptr, &message, &call, reterr);
        end = call.response.as.access_response.metadata_end;
        client_call_release(client, &call);
        TRY(err);
    }
    uint64_t until_ns = client_deadline_ns(client, SPREAD_MS_MAX);
    for (uint32_t index = 0; index < cluster->node_count; index++) {
        await_node(client, cluster->nodes[index].node, end, until_ns);
    }
    return PYR_OK;
}

enum pyr_err client_access_alter(struct client *client,
                                 const struct wire_access *entries,
                                 uint32_t count,
                                 struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < count; index++) {
        TRY(access_check(&entries[index], reterr));
    }
    /* Ask for the nodes first, because the change may revoke this client's own credential. */
    struct wire_topic_name no_topic = {.name = bytes_of_text("-")};
    struct wire_message message = {.kind = WIRE_METADATA,
                                   .as.metadata = {.topics = &no_topic, .topic_count = 1}};
    struct client_call nodes;
    enum pyr_err err = client_run(client, nullptr, &message, &nodes, reterr);
    if (err == PYR_OK) {
        err = alter_and_await(client, (struct access_table){entries, count},
                              &nodes.response.as.metadata_response, reterr);
    }
    client_call_release(client, &nodes);
    return err;
}
