/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog cluster add`: records a new node with the controller (node/controller/node_list.h),
 * prints the node's configuration, and waits until the node has joined.
 * `pyralog cluster set-address` replaces the address in that record.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "admin/engine.h"
#include "admin/snapshot.h"
#include "base/json.h"
#include "cli/commands.h"
#include "config/validate.h"
#include "transport/address.h"

#define ADD_POLL_MS 300

struct add_options {
    bool is_async;
    struct node_id node;
    struct address address;
};

static void put_peer(struct json *json, struct node_id node, struct bytes address)
{
    json_begin_object(json, nullptr);
    json_put_int(json, "id", node.value);
    json_put_string(json, "address", address);
    json_end(json);
}

/* Print the network section. The ports keep their default distances from the peer port. */
static void put_network(struct json *json, const struct address *peer, bool is_protected)
{
    bool is_local = config_is_local(peer->text);
    int host_bytes = (int)peer->host_bytes;
    long shift = strtol(peer->text + host_bytes + 1, nullptr, 10) - PORT_PEERS;
    long kafka = (long)config_kafka_port(PORT_CLIENTS + shift);
    const char *listen = is_local ? peer->text : "0.0.0.0";
    int listen_bytes = is_local ? host_bytes : (int)strlen(listen);

    json_begin_object(json, "network");
    json_put_format(json, "client_address", "%.*s:%ld", listen_bytes, listen, PORT_CLIENTS + shift);
    json_put_format(json, "advertised_address", "%.*s:%ld", host_bytes, peer->text,
                    PORT_CLIENTS + shift);
    json_put_format(json, "kafka_address", "%.*s:%ld", listen_bytes, listen, kafka);
    json_put_format(json, "kafka_advertised_address", "%.*s:%ld", host_bytes, peer->text, kafka);
    json_put_format(json, "http_address", "127.0.0.1:%ld", PORT_HTTP + shift);
    if (!is_local && !is_protected) {
        json_put_bool(json, "allow_insecure", true);
    }
    json_end(json);
}

/* Print the sections that make the new node as strict with clients as the controller is. */
static void put_security(struct json *json, const struct wire_node_add_response *cluster)
{
    if (cluster->has_tls) {
        json_begin_object(json, "tls");
        json_put_text(json, "ca_file", "/etc/pyralog/ca.crt");
        json_put_text(json, "cert_file", "/etc/pyralog/node.crt");
        json_put_text(json, "key_file", "/etc/pyralog/node.key");
        json_put_bool(json, "require_client_cert", cluster->requires_cert);
        json_end(json);
    }
    if (cluster->has_auth) {
        json_begin_object(json, "auth");
        json_put_bool(json, "enabled", true);
        json_put_string(json, "super_users", cluster->super_users);
        if (cluster->has_admin_file) {
            json_put_text(json, "admin_password_file", "/etc/pyralog/admin.password");
        }
        json_end(json);
    }
}

static void put_store(struct json *json, const struct view *view)
{
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct reported_shard *status = &view->nodes[index].status;
        if (status->remote_url[0]) {
            json_begin_object(json, "storage");
            json_begin_object(json, "remote");
            json_put_text(json, "url", status->remote_url);
            json_put_text(json, "endpoint", status->remote_endpoint);
            json_put_text(json, "region", status->remote_region);
            json_end_to(json, 1);
            return;
        }
    }
}

/* Print the controller's default quorums, if they are configured. */
static void put_quorums(struct json *json, const struct view *view)
{
    const struct view_node *controller = view_find_node(view, view->response->controller);

    if (controller && controller->status.default_replicas > 0) {
        json_begin_object(json, "replication");
        json_begin_object(json, "quorum");
        json_put_uint(json, "replication_factor", controller->status.default_replicas);
        json_put_uint(json, "write_quorum", controller->status.default_write_quorum);
        json_put_uint(json, "read_quorum", controller->status.default_read_quorum);
        json_end_to(json, 1);
    }
}

static void print_config(const struct add_options *options,
                         const struct view *view,
                         const struct wire_node_add_response *cluster)
{
    int32_t id = options->node.value;
    struct json json = {.file = stdout, .indented_levels = 3};

    json_begin_object(&json, nullptr);
    json_begin_object(&json, "node");
    json_put_int(&json, "node_id", id);
    if (config_is_local(options->address.text)) {
        json_put_format(&json, "data_dir", "pyralog-data-%" PRId32, id);
    } else {
        json_put_text(&json, "data_dir", "/var/lib/pyralog/data");
    }
    json_put_string(&json, "cluster_name", cluster->cluster_name);
    json_begin_array(&json, "cluster_nodes");
    for (uint32_t index = 0; index < cluster->node_count; index++) {
        if (cluster->nodes[index].node.value != id) {
            put_peer(&json, cluster->nodes[index].node, cluster->nodes[index].address);
        }
    }
    put_peer(&json, options->node, bytes_of_text(options->address.text));
    json_end_to(&json, 1);
    put_network(&json, &options->address,
                cluster->requires_cert || (cluster->has_auth && cluster->has_tls));
    put_security(&json, cluster);
    put_quorums(&json, view);
    put_store(&json, view);
    json_finish(&json);
    (void)fflush(stdout);
}

static enum pyr_err await_join(struct cli_session *session,
                               struct node_id node,
                               struct pyr_error *reterr)
{
    for (bool has_joined = false; !has_joined;) {
        TRY(engine_pause(session->client, ADD_POLL_MS, reterr));
        TRY(cli_get_metadata(session, nullptr, reterr));
        for (uint32_t index = 0; index < session->metadata->node_count; index++) {
            has_joined |= node_id_equal(session->metadata->nodes[index].node, node);
        }
    }
    return PYR_OK;
}

/* Send the node and the address in the operands to the controller, as session->call. */
static enum pyr_err send_node(struct cli_session *session,
                              bool is_existing,
                              struct pyr_error *reterr)
{
    /* The configuration must have valid ports for the other listeners too. */
    static const struct parse_range ports = {2, UINT16_MAX - 2};
    struct add_options *options = session->options;
    struct address *address = &options->address;
    int64_t number = 0;

    TRY(cli_parse_node(session, &options->node, reterr));
    if (address_parse(session->args.operands[1], address, nullptr) != PYR_OK ||
        address->host_bytes == 0 ||
        parse_number(address->text + address->host_bytes + 1, ports, &number, nullptr) != PYR_OK) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "ADDRESS: '%s' is not a host and a peer port, such as d.example:9193",
                       session->args.operands[1]);
    }
    TRY(cli_connect(session, reterr));
    struct wire_message message = {.kind = WIRE_NODE_ADD,
                                   .as.node_add = {.node = options->node,
                                                   .address = bytes_of_text(address->text),
                                                   .timeout_ms = session->timeout_ms,
                                                   .is_existing = is_existing}};
    return client_run(session->client, nullptr, &message, &session->call, reterr);
}

static enum pyr_err add_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct add_options *options = session->options;
    TRY(send_node(session, false, reterr));
    TRY(view_open(session->client, nullptr, &session->view, reterr));
    print_config(options, session->view, &session->call.response.as.node_add_response);
    if (!session->is_json && session->call.response.as.node_add_response.node_count == 1) {
        (void)fprintf(stderr, "the cluster had one node: list the new nodes in its "
                              "node.cluster_nodes, so that it can rejoin if it loses its disk (no "
                              "restart is needed)\n"
                              "existing topics have one replica: raise that with pyralog topic "
                              "alter --replicas\n");
    }
    if (!session->is_json) {
        (void)fprintf(stderr, "node %" PRId32 " was added: start it with this configuration\n%s",
                      options->node.value, options->is_async ? "" : "waiting for it to join\n");
    }
    if (options->is_async) {
        return PYR_OK;
    }
    TRY_WRAP(await_join(session, options->node, reterr), reterr,
             "node %" PRId32 " was added, but has not joined yet", options->node.value);
    if (!session->is_json) {
        (void)fprintf(stderr,
                      "node %" PRId32
                      " has joined; run pyralog cluster rebalance to move replicas to it\n",
                      options->node.value);
    }
    return PYR_OK;
}

static enum pyr_err set_address_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct add_options *options = session->options;
    TRY(send_node(session, true, reterr));
    if (session->is_json) {
        json_put_int(cli_json(session), "node", options->node.value);
        json_put_text(cli_json(session), "address", options->address.text);
    } else {
        (void)printf("the other nodes now connect to node %" PRId32
                     " at %s: update its configuration, and start it there\n",
                     options->node.value, options->address.text);
    }
    return PYR_OK;
}

#define FIELD(name) .field = offsetof(struct add_options, name)

static const struct args_option add_table[] = {
    {"no-wait", nullptr, nullptr, "do not wait until the node has joined", ARGS_FLAG,
     FIELD(is_async)},
    CONNECT_ROWS_LONG("print only the configuration, no progress"),
};

const struct args_command cluster_add_command = {
    .words = "pyralog cluster add",
    .summary = "add a node to a running cluster",
    .usage = LINES("pyralog cluster add [--no-wait] NODE ADDRESS"),
    .about =
        LINES("Adds the node with the id NODE and the peer address ADDRESS to a running cluster.",
              "No other node has to restart. Prints a configuration for the new node, and waits",
              "until you have started it. Until the node has joined, you can run the command",
              "again, or undo it with pyralog cluster remove."),
    OPTIONS(add_table, struct add_options),
    .operand = "NODE ADDRESS",
    .examples = LINES("pyralog cluster add 4 d.example:9193 > node4.json"),
    .run = add_run,
};

static const struct args_option set_address_table[] = {CONNECT_ROWS("print one JSON object")};

const struct args_command cluster_set_address_command = {
    .words = "pyralog cluster set-address",
    .summary = "change the peer address of a node",
    .usage = LINES("pyralog cluster set-address NODE ADDRESS"),
    .about =
        LINES("Makes the other nodes connect to NODE at the peer address ADDRESS, whatever their",
              "configurations say. Stop the node, run this command, and start the node at its",
              "new address. It keeps its data, and no other node has to restart."),
    OPTIONS(set_address_table, struct add_options),
    .operand = "NODE ADDRESS",
    .examples = LINES("pyralog cluster set-address 3 f.example:9193"),
    .run = set_address_run,
};

#undef FIELD
