/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client's table of nodes, and its connections to them.
 *
 * The client starts with the bootstrap addresses. Each handshake response gives that node's ID, and
 * metadata supplies the other nodes. A bootstrap address is never replaced by the node's advertised
 * address, because only the former is known to be reachable.
 *
 * Requests may be sent before the response to the handshake has arrived, but they must wait for a
 * login to complete. Each attempt to connect runs on a thread of its own, so a slow resolver or an
 * address that drops packets delays nothing else. Attempts back off exponentially after failures.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "client/internal.h"
#include "client/relay.h"
#include "io/system.h"
#include "security/tls_context.h"
#include "transport/address.h"

#define HANDSHAKE_BYTES 2048

/* The handshake's correlation ID is unused, so it holds four CRLFs. If the address is an HTTP
 * server by mistake, these line ends make the server reject the handshake at once instead of
 * waiting for more. */
#define HANDSHAKE_CORRELATION UINT64_C(0x0a0d0a0d0a0d0a0d)

/* -- Nodes -- */

/* Add a node to the table. Return NULL if memory or the table is exhausted. */
static struct client_node *node_add(struct client *client, int32_t id, struct bytes address)
{
    if (client->node_count == CLIENT_NODES_MAX || address.count >= TRANSPORT_ADDRESS_BYTES_MAX) {
        return nullptr;
    }
    struct client_node *node =
        io_alloc(client->io, sizeof *node + (client->lanes * sizeof *node->links),
                 alignof(struct client_node));
    if (node) {
        node->id = id;
        memcpy(node->address, address.data, address.count);
        client->nodes[client->node_count++] = node;
    }
    return node;
}

static struct client_node *node_find(struct client *client, int32_t id)
{
    for (uint32_t index = 0; id > 0 && index < client->node_count; index++) {
        if (client->nodes[index]->id == id) {
            return client->nodes[index];
        }
    }
    return nullptr;
}

enum pyr_err links_add(struct client *client, struct bytes address, struct pyr_error *reterr)
{
    char text[TRANSPORT_ADDRESS_BYTES_MAX];
    struct address read;

    /* The colons of a bracketed IPv6 address do not introduce a port. */
    bool has_port =
        memchr(address.data, ':', address.count) && address.data[address.count - 1] != ']';
    int count = snprintf(text, sizeof text, has_port ? "%.*s" : "%.*s:%d", (int)address.count,
                         (const char *)address.data, PORT_CLIENTS);
    if ((size_t)count >= sizeof text) {
        return err_set(reterr, PYR_ERR_INVALID, "address is too long: %d characters (maximum %zu)",
                       count, sizeof text - 1);
    }
    TRY(address_parse(text, &read, reterr));
    struct client_node *node = node_add(client, 0, bytes_of_text(text));
    if (!node) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the node at '%s'", text);
    }
    node->is_bootstrap = true;
    return PYR_OK;
}

void links_set_address(struct client *client, int32_t id, struct bytes address)
{
    struct client_node *node = node_find(client, id);

    if (id <= 0 || address.count == 0 || address.count >= TRANSPORT_ADDRESS_BYTES_MAX) {
        return;
    }
    if (!node) {
        /* If adding the node fails, a later metadata refresh tries again. */
        (void)node_add(client, id, address);
    } else if (!node->is_bootstrap) {
        memcpy(node->address, address.data, address.count);
        node->address[address.count] = '\0';
    }
}

/* -- Choosing a link -- */

bool link_is_down(const struct client_link *link, uint64_t now_ns)
{
    bool is_handshake_overdue = link->handshake_ns != 0 && link->handshake_ns <= now_ns;
    bool is_backing_off = link->connection == 0 && link->retry_ns > now_ns;
    const struct connector *connector = link->connector;
    bool is_doubtful =
        connector && !connector->is_done && (connector->is_overdue || link->failures > 0);

    return link->is_unresponsive || is_handshake_overdue || is_backing_off || is_doubtful;
}

struct client_link *links_find(struct client *client, int32_t id, uint32_t lane)
{
    struct client_node *node = node_find(client, id);
    return node ? &node->links[lane % client->lanes] : nullptr;
}

struct client_link *links_any(struct client *client, uint32_t lane, uint64_t now_ns)
{
    struct client_link *best = nullptr;
    ASSERT(client->node_count > 0);

    for (uint32_t index = 0; index < client->node_count; index++) {
        struct client_node *node =
            client->nodes[(client->round_robin + index) % client->node_count];
        struct client_link *link = &node->links[lane % client->lanes];
        if (link->connection != 0 && !link->is_unresponsive && !link->login) {
            return link;
        }
        if (!best) {
            best = link;
            continue;
        }
        bool is_better = !link_is_down(link, now_ns) || link->retry_ns < best->retry_ns;
        if (link_is_down(best, now_ns) && is_better) {
            best = link;
        }
    }
    return best;
}

struct client_link *links_next(struct client *client, uint32_t lane, uint64_t now_ns)
{
    struct client_link *link = nullptr;
    ASSERT(client->node_count > 0);

    for (uint32_t tries = 0; tries < client->node_count; tries++) {
        link =
            &client->nodes[client->round_robin % client->node_count]->links[lane % client->lanes];
        if (!link_is_down(link, now_ns)) {
            return link;
        }
        client->round_robin++;
    }
    return link;
}

/* -- Connecting -- */

/* Return whether @node seems to speak another protocol. A single closed connection proves nothing,
 * because a node that is short of memory closes some that have not logged in. */
static bool drops_handshakes(const struct client_node *node)
{
    return node->dropped_handshakes >= CLIENT_WRONG_PORT_DROPS;
}

/* Return a node that has not refused the client's connection, and so may only be slow to accept it.
 * Return NULL if all nodes have refused. */
static const struct client_node *find_slow_node(const struct client *client)
{
    for (uint32_t index = 0; index < client->node_count; index++) {
        const struct client_node *node = client->nodes[index];
        if (node->connect_error.code != PYR_ERR_UNREACHABLE && !drops_handshakes(node)) {
            return node;
        }
    }
    return nullptr;
}

const struct pyr_error *links_last_error(struct client *client, const struct client_call *call)
{
    const struct client_node *node =
        call->target == CLIENT_NODE ? node_find(client, call->node.value) : nullptr;

    if (node && node->connect_error.code != PYR_OK) {
        return &node->connect_error;
    }
    /* The call can go to any node, so an error from one node that is down does not explain why it
     * is unsent. Prefer the error of a node that is only slow to accept the connection. */
    if (call->target == CLIENT_ANY && client->last_error.code == PYR_ERR_UNREACHABLE) {
        node = find_slow_node(client);
        return node ? &node->connect_error : &client->last_error;
    }
    return &client->last_error;
}

/* Set @reterr for a send that has failed with @err because the node closed the connection. Prefer
 * the reason that the node gave, which is in client->last_error. */
static void explain_failed_send(const struct client *client,
                                enum pyr_err err,
                                struct pyr_error *reterr)
{
    if (client->last_error.code != PYR_OK) {
        err_fill(reterr, client->last_error.code, "%s", client->last_error.message);
    } else {
        err_fill(
            reterr, err,
            "the node closed the connection before the client could send its handshake or login");
    }
}

enum pyr_err link_send_urgent(struct client *client,
                              struct connection_id connection,
                              const struct wire_message *message,
                              struct pyr_error *reterr)
{
    struct transport_buffer *frame = transport_buffer_acquire(client->transport, HANDSHAKE_BYTES);
    size_t bytes = 0;
    if (!frame) {
        return err_set(reterr, PYR_ERR_BUSY, "client memory limit reached by in-flight requests");
    }
    enum pyr_err err =
        wire_encode(message, (struct bytes_mut){frame->data, frame->count}, &bytes, reterr);
    if (err == PYR_OK) {
        frame->count = (uint32_t)bytes;
        err = transport_send_on(client->transport, connection, TRANSPORT_URGENT, frame);
        if (err != PYR_OK) {
            explain_failed_send(client, err, reterr);
        }
    }
    transport_buffer_release(frame);
    return err;
}

static enum pyr_err send_handshake(struct client *client,
                                   struct client_link *link,
                                   struct connection_id connection,
                                   struct pyr_error *reterr)
{
    const struct wire_message hello = {.kind = WIRE_CLIENT_HELLO,
                                       .version = WIRE_VERSION_BASE,
                                       .correlation = HANDSHAKE_CORRELATION,
                                       .as.client_hello = {.version_min = WIRE_VERSION_MIN,
                                                           .version_max = WIRE_VERSION,
                                                           .client = bytes_of_text(client->name)}};
    TRY(link_send_urgent(client, connection, &hello, reterr));
    return login_begin(client, link, connection, reterr);
}

void link_ping(struct client *client, struct client_link *link, uint32_t shard, uint64_t now_ns)
{
    const struct wire_message ping = {.kind = WIRE_PING,
                                      .version = WIRE_VERSION_MIN,
                                      .shard = shard};

    IGNORE_ERROR(link_send_urgent(client, (struct connection_id){link->connection}, &ping, nullptr),
                 "it is like a ping that gets no response");
    link->ping_ns = now_ns;
}

/* Delay the next attempt to connect @link, doubling the delay after each failure. */
static void link_back_off(struct client *client, struct client_link *link)
{
    uint64_t wait_ns = CLIENT_RETRY_NS_MIN << MIN(link->failures, 5);
    link->retry_ns =
        io_now_mono_ns(client->io) + wait_ns + prng_below(&client->prng, CLIENT_RETRY_NS_MIN);
    link->failures++;
}

/* Record that an attempt to connect @link to @node has failed with @error. */
static void link_on_failure(struct client *client,
                            struct client_node *node,
                            struct client_link *link,
                            const struct pyr_error *error)
{
    client->counters.connections_failed++;
    bool is_new_outage = node->connect_error.code == PYR_OK;
    if (is_new_outage && !client->is_closing) {
        logger_add(client, PYR_SEVERITY_WARNING, "%s; retrying", error->message);
    }
    login_end(client, link);
    link_back_off(client, link);
    node->connect_error = *error;
    client->last_error = *error;
}

/* Return the timeout of the next attempt to connect @link. The first two are short, because a new
 * attempt recovers from a lost packet sooner than the kernel does. */
static uint32_t link_timeout_ms(const struct client_link *link)
{
    return link->failures < 2 ? CLIENT_CONNECT_MS_MIN * (link->failures + 1)
                              : CLIENT_CONNECT_MS_MAX;
}

/* Open the connection @link to @node. The client's lock is released while connecting. */
static void link_open(struct client *client, struct client_node *node, struct client_link *link)
{
    char address[TRANSPORT_ADDRESS_BYTES_MAX];
    struct connection_id connection = {0};
    struct pyr_error error = {.code = PYR_OK};
    ASSERT(link->connection == 0);

    memcpy(address, node->address, sizeof address);
    uint32_t timeout_ms = link_timeout_ms(link);
    client_unlock(client);
    enum pyr_err err = client->relay != 0 ? relay_connect(client, address, &connection, &error)
                                          : transport_connect(client->transport, address,
                                                              timeout_ms, &connection, &error);
    client_lock(client);
    if (err == PYR_ERR_NOT_FOUND) {
        link->refusal = CLIENT_REFUSED_BY_HOST;
    } else if (err != PYR_OK || link->refusal == CLIENT_REFUSED_BY_HOST) {
        link->refusal = CLIENT_NOT_REFUSED;
    }
    if (err == PYR_OK) {
        /* Hold the lock while sending, so that link->connection is set before another thread
         * handles the response. */
        err = send_handshake(client, link, connection, &error);
    }
    /* The connection was opened but the handshake was not sent, so close it to avoid a leak. */
    if (err != PYR_OK && connection.value != 0) {
        client_unlock(client);
        transport_close(client->transport, connection, "handshake could not be sent");
        client_lock(client);
    }
    link->is_wanted = false;
    if (err == PYR_OK) {
        client->counters.connections_opened++;
        node->connect_error.code = PYR_OK;
        link->connection = connection.value;
        if (node->version > 0 && !link->login) {
            link->failures = 0;
        }
    } else {
        /* The transport's codes mean something else to callers, such as a missing topic. */
        if (err == PYR_ERR_NOT_FOUND || err == PYR_ERR_IO || err == PYR_ERR_CLOSED) {
            error.code = PYR_ERR_UNREACHABLE;
        }
        link_on_failure(client, node, link, &error);
    }
    calls_relink(client);
}

/* Return connection number @index, counting the connections to all nodes, and store its node in
 * *@ret_node. */
static struct client_link *link_at(const struct client *client,
                                   uint32_t index,
                                   struct client_node **ret_node)
{
    *ret_node = client->nodes[index / client->lanes];
    return &(*ret_node)->links[index % client->lanes];
}

/* Detach @link from its connection, and delay the next attempt if this one @has_failed. */
static void link_forget_connection(struct client *client, struct client_link *link, bool has_failed)
{
    client->counters.connections_lost++;
    link->connection = 0;
    link->is_unresponsive = false;
    link->ping_ns = 0;
    link->resume_ns = 0;
    if (has_failed) {
        link_back_off(client, link);
    }
    login_end(client, link);
}

/* Close the connection of @link, whose login has failed. The lock is released meanwhile. */
static void link_abandon(struct client *client, struct client_link *link, const char *reason)
{
    const struct connection_id connection = {link->connection};

    link_forget_connection(client, link, true);
    client_unlock(client);
    transport_close(client->transport, connection, reason);
    client_lock(client);
}

static void *connector_run(void *ctx)
{
    struct connector *connector = ctx;
    struct client *client = connector->client;

    client_lock(client);
    link_open(client, connector->node, connector->link);
    connector->is_done = true;
    client_wake(client);
    client_unlock(client);
    return nullptr;
}

static void connector_start(struct client *client,
                            struct client_node *node,
                            struct client_link *link,
                            uint64_t now_ns)
{
    struct connector *connector = CLIENT_NEW(client->io, struct connector, 1);
    struct pyr_error error;

    if (connector) {
        uint64_t due_ns = now_ns + (link_timeout_ms(link) * NS_PER_MS) + CLIENT_UNRESPONSIVE_NS;
        *connector = (struct connector){client, node, link, .due_ns = due_ns};
    }
    if (connector &&
        kernel_thread_start(&connector->thread, "pyr-connect", connector_run, connector) == 0) {
        link->connector = connector;
        return;
    }
    io_free(client->io, connector);
    err_fill(&error, PYR_ERR_NO_MEMORY, "connect to '%s': out of memory or threads", node->address);
    link_on_failure(client, node, link, &error);
}

/* Wait for the thread of the attempt to connect @link. The lock is released meanwhile. */
static void connector_join(struct client *client, struct client_link *link)
{
    struct connector *connector = link->connector;

    client_unlock(client);
    int error = pthread_join(connector->thread, nullptr);
    ASSERT(error == 0);
    client_lock(client);
    link->connector = nullptr;
    io_free(client->io, connector);
}

/* Make calls prefer other nodes once the attempt of @connector is overdue. */
static void connector_watch(struct connector *connector, uint64_t now_ns, uint64_t *ret_next_ns)
{
    struct client *client = connector->client;

    if (connector->due_ns > now_ns) {
        *ret_next_ns = MIN(connector->due_ns, *ret_next_ns);
    } else if (!connector->is_overdue) {
        connector->is_overdue = true;
        err_fill(&client->last_error, PYR_ERR_BUSY,
                 "connect to '%s': still waiting; is name resolution slow?",
                 connector->node->address);
        logger_add(client, PYR_SEVERITY_WARNING, "%s", client->last_error.message);
    }
}

void links_join(struct client *client)
{
    struct client_node *node = nullptr;

    for (uint32_t index = 0; index < client->node_count * client->lanes; index++) {
        struct client_link *link = link_at(client, index, &node);
        if (link->connector) {
            connector_join(client, link);
        }
    }
}

/* Start, watch or clean up an attempt to connect @link. Return true if that has changed anything,
 * and otherwise lower *@ret_next_ns to the time of the next step. */
static bool link_connect(struct client *client,
                         struct client_node *node,
                         struct client_link *link,
                         uint64_t now_ns,
                         uint64_t *ret_next_ns)
{
    if (link->connector && link->connector->is_done) {
        connector_join(client, link);
        return true;
    }
    if (link->connector) {
        connector_watch(link->connector, now_ns, ret_next_ns);
        return false;
    }
    if (!link->is_wanted) {
        return false;
    }
    if (link->retry_ns > now_ns) {
        *ret_next_ns = MIN(link->retry_ns, *ret_next_ns);
        return false;
    }
    /* A relay responds without using the network, and takes one request at a time. */
    if (client->relay != 0) {
        link_open(client, node, link);
    } else {
        connector_start(client, node, link, now_ns);
    }
    return true;
}

bool links_connect(struct client *client, uint64_t now_ns, uint64_t *ret_next_ns)
{
    struct client_node *node = nullptr;

    for (uint32_t index = 0; index < client->node_count * client->lanes; index++) {
        struct client_link *link = link_at(client, index, &node);
        if (link->login && link->login_ns <= now_ns) {
            err_fill(&client->last_error, PYR_ERR_BUSY, "'%s' did not answer the login in time",
                     node->address);
            logger_add(client, PYR_SEVERITY_WARNING, "%s", client->last_error.message);
            link_abandon(client, link, "the login timed out");
            return true;
        }
        if (link->login && link->login_ns < *ret_next_ns) {
            *ret_next_ns = link->login_ns;
        }
        if (link_connect(client, node, link, now_ns, ret_next_ns)) {
            return true;
        }
    }
    return false;
}

/* Return the client_link whose connection id is @connection, or NULL. *@ret_node receives the node
 * at the other end. */
static struct client_link *link_of(const struct client *client,
                                   uint64_t connection,
                                   struct client_node **ret_node)
{
    ASSERT(connection != 0);

    for (uint32_t index = 0; index < client->node_count * client->lanes; index++) {
        struct client_link *link = link_at(client, index, ret_node);
        if (link->connection == connection) {
            return link;
        }
    }
    return nullptr;
}

void links_on_closed(struct client *client, uint64_t connection, const char *reason)
{
    struct client_node *node = nullptr;
    struct client_link *link = link_of(client, connection, &node);
    if (!link) {
        return;
    }
    if (!client->is_closing) {
        logger_add(client, PYR_SEVERITY_WARNING, "lost a connection to '%s': %s", node->address,
                   reason);
    }
    if (strstr(reason, TLS_INVALID_CERTIFICATE)) {
        link->refusal = CLIENT_REFUSED_CERTIFICATE;
    }
    if (node->version == 0) {
        node->dropped_handshakes++;
    }
    link_forget_connection(client, link, node->version == 0 || link->login);
}

enum client_refusal client_refusal_of(struct client *client, struct node_id node)
{
    client_lock(client);
    const struct client_link *link = links_find(client, node.value, 0);
    enum client_refusal refusal = link ? link->refusal : CLIENT_NOT_REFUSED;
    client_unlock(client);
    return refusal;
}

enum pyr_err links_check_addresses(const struct client *client, struct pyr_error *reterr)
{
    const struct client_node *wrong = nullptr;
    for (uint32_t index = 0; index < client->node_count; index++) {
        const struct client_node *node = client->nodes[index];
        bool is_unreachable = node->links[0].connection == 0 && node->links[0].failures > 0;
        bool has_failed = drops_handshakes(node) || is_unreachable;
        if (node->version > 0 || !has_failed) {
            return PYR_OK;
        }
        if (drops_handshakes(node)) {
            wrong = node;
        }
    }
    if (client->setup_error.code != PYR_OK) {
        return err_set(reterr, PYR_ERR_UNREACHABLE, "%s", client->setup_error.message);
    }
    if (!wrong || client->was_rejected) {
        /* There is no sign of a wrong port. Any other connection error is in client->last_error. */
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_UNREACHABLE,
                   "'%s' closed the connection during the handshake; use the node's port for "
                   "native clients (default %d), not its Kafka port (9092), HTTP port or peer port",
                   wrong->address, PORT_CLIENTS);
}

enum pyr_err client_check_addresses(struct client *client, struct pyr_error *reterr)
{
    client_lock(client);
    enum pyr_err err = links_check_addresses(client, reterr);
    client_unlock(client);
    return err;
}

void links_on_response(struct client *client, struct client_link *link, uint64_t connection)
{
    struct client_node *node = nullptr;
    if (!link) {
        link = link_of(client, connection, &node);
    }
    if (link) {
        link->last_response_ns = io_now_mono_ns(client->io);
        link->is_unresponsive = false;
        link->ping_ns = 0;
    }
}

static void on_handshake(struct client *client,
                         struct connection_id connection,
                         const struct wire_client_hello_response *response)
{
    struct client_node *node = nullptr;
    struct client_link *link = link_of(client, connection.value, &node);

    if (link) {
        link->handshake_ns = 0;
        link->refusal =
            response->error == PYR_ERR_BUSY ? CLIENT_REFUSED_AT_LIMIT : CLIENT_NOT_REFUSED;
    }
    if (response->error != PYR_OK) {
        struct pyr_error error;
        bool is_unreachable = response->error == PYR_ERR_IO; /* A relay cannot connect. */
        err_fill(&error, is_unreachable ? PYR_ERR_UNREACHABLE : response->error,
                 "node rejected this client: %.*s", (int)response->message.count,
                 (const char *)response->message.data);
        client->last_error = error;
        client->was_rejected = true;
        /* The client's setup is wrong, so retrying cannot help. PYR_ERR_INVALID means, for example,
         * that the port requires TLS. */
        if (error.code == PYR_ERR_INVALID || error.code == PYR_ERR_VERSION) {
            client->setup_error = error;
        }
        /* The node has rejected the handshake, so delay the next connection attempt. For a node
         * that has never completed a handshake (its protocol version is still 0), links_on_closed()
         * adds that delay instead. */
        if (link && node->version > 0) {
            link_back_off(client, link);
        }
        client_unlock(client);
        transport_close(client->transport, connection, error.message);
        client_lock(client);
    } else if (link) {
        logger_add(client, PYR_SEVERITY_INFO, "connected to node %" PRId32 " at '%s'",
                   response->node.value, node->address);
        node->version = link->version = response->version;
        if (response->node.value > 0 && !node_find(client, response->node.value)) {
            node->id = response->node.value;
        }
    }
}

static void on_login(struct client *client,
                     const struct client_node *node,
                     struct client_link *link,
                     const struct wire_login_response *response)
{
    struct pyr_error error;

    if (login_continue(client, link, response, &error) == PYR_OK) {
        if (!link->login) { /* The login is complete. */
            link->failures = 0;
        }
        calls_relink(client);
        client_wake(client);
        return;
    }
    client->last_error = error;
    logger_add(client, PYR_SEVERITY_ERROR, "cannot log in at '%s': %s", node->address,
               error.message);
    if (error.code == PYR_ERR_UNAUTHENTICATED || error.code == PYR_ERR_UNSUPPORTED) {
        calls_fail_connecting(client, &error); /* Retrying would not help. */
    }
    link_abandon(client, link, "the login has failed");
}

void links_on_frame(struct client *client,
                    struct connection_id connection,
                    const struct transport_buffer *frame)
{
    struct client_node *node = nullptr;
    struct wire_message message;
    struct wire_arena space = {0};

    if (wire_decode((struct bytes){frame->data, frame->count}, &space, &message, nullptr) !=
        PYR_OK) {
        /* Ignore a frame that cannot be decoded. The node's later frames will fail to decode
         * too. */
        return;
    }
    client_lock(client);
    struct client_link *link = link_of(client, connection.value, &node);
    if (message.kind == WIRE_CLIENT_HELLO_RESPONSE) {
        on_handshake(client, connection, &message.as.client_hello_response);
    } else if (link && message.kind == WIRE_THROTTLED) {
        links_on_response(client, link, connection.value);
        link->resume_ns =
            link->last_response_ns + message.as.throttled.pause_ms * (uint64_t)NS_PER_MS;
    } else if (link && link->login) {
        on_login(client, node, link, &message.as.login_response);
    }
    client_unlock(client);
}
