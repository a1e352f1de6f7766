/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Registers a node's named Kafka listeners in the metadata log (decision 0076).
 *
 * The handshake cannot carry them, because its layout is frozen. A node therefore keeps sending its
 * listeners to the controller for as long as the metadata differs from its configuration.
 */
#include <inttypes.h>

#include "base/strbuf.h"
#include "base/time_units.h"
#include "node/controller/metadata_manager.h"

#define LISTENERS_CHECK_NS (100 * NS_PER_MS)

static const char *own_listeners(const struct broker_shard *broker)
{
    return broker->node->listeners ? broker->node->listeners : "";
}

static bool is_registered(const struct metadata_image *meta, struct node_id id, const char *text)
{
    const struct cluster_listeners known = metadata_image_listeners(meta, id);
    return strcmp(known.text, text) == 0;
}

/* Return the name of the first listener in *@list, and advance *@list to the next listener. */
static struct bytes next_name(const char **list)
{
    const struct bytes name = {(const uint8_t *)*list, strcspn(*list, ":,")};
    *list += strcspn(*list, ",");
    *list += strspn(*list, ",");
    return name;
}

/* Return the name of a listener in @list that this node lacks, or an empty name. */
static struct bytes find_missing(const struct broker_shard *broker, const char *list)
{
    while (*list) {
        const struct bytes name = next_name(&list);
        bool is_found = false;
        for (const char *own = own_listeners(broker); *own && !is_found;) {
            is_found = bytes_equal(next_name(&own), name);
        }
        if (!is_found) {
            return name;
        }
    }
    return bytes_of_text("");
}

static void warn_of_missing(struct broker_shard *broker)
{
    const struct metadata_view *view = service_metadata(broker);
    for (uint32_t index = 0; index < view->node_count; index++) {
        const struct bytes name = find_missing(broker, view->listeners[index].text);
        if (name.count > 0 && !node_id_equal(view->nodes[index].id, broker->node->self.node)) {
            char data[PYR_ERROR_MESSAGE_MAX];
            struct strbuf text = strbuf_of(data, sizeof data);
            strbuf_format(&text,
                          "Node %" PRId32 " has the listener '%.*s', whose clients cannot use the "
                          "partitions that node %" PRId32 " leads.",
                          view->nodes[index].id.value, (int)name.count, (const char *)name.data,
                          broker->node->self.node.value);
            health_warn(broker, "listener_missing", data, broker->now_ns);
            return;
        }
    }
}

void listeners_step(struct metadata_manager *manager)
{
    struct broker_shard *broker = manager->broker;
    if (manager->listeners_ns > broker->now_ns || !service_metadata(broker)->is_current) {
        return;
    }
    manager->listeners_ns = broker->now_ns + LISTENERS_CHECK_NS;
    warn_of_missing(broker);
    if (is_registered(manager->meta, broker->node->self.node, own_listeners(broker))) {
        return;
    }
    const struct peer *controller = broker_find_peer(broker, manager_controller(manager));
    if (controller) {
        struct wire_message message = {.kind = WIRE_LISTENERS,
                                       .as.listeners = {bytes_of_text(own_listeners(broker))}};
        broker_send(broker, controller->member.node, BROKER_PRIORITY_DATA, &message);
    }
}

void listeners_on_message(struct metadata_manager *manager, const struct wire_message *message)
{
    struct peer *peer = broker_find_peer(manager->broker, message->sender.node);
    if (peer && peer->boot_id == message->sender.boot_id) {
        string_copy(message->as.listeners.text, peer->listeners, sizeof peer->listeners);
        peer->has_sent_listeners = true;
        manager->periodic_ns = 0;
    }
}

enum pyr_err listeners_register(struct metadata_manager *manager,
                                const struct controller_ctx *ctx,
                                struct node_id id)
{
    struct peer *peer = broker_find_peer(manager->broker, id);
    const char *text = peer ? peer->listeners : own_listeners(manager->broker);
    ASSERT(peer || node_id_equal(id, manager->broker->node->self.node));

    bool is_known = !peer || peer->has_sent_listeners;
    if (peer) {
        /* Use the listeners that the peer has reported only once, because they may be out of date
         * by the next call. */
        peer->has_sent_listeners = false;
    }
    if (!is_known || is_registered(ctx->meta, id, text)) {
        return PYR_OK;
    }
    struct metadata_record record = {.kind = METADATA_RECORD_LISTENERS,
                                     .is_tombstone = !text[0],
                                     .as.listeners.node = id};
    string_copy(bytes_of_text(text), record.as.listeners.text, sizeof record.as.listeners.text);
    return cluster_write_record(ctx, &record, &manager->change, nullptr);
}
