/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Validates a node's peers and listeners.
 *
 * Default addresses are filled in here so that `pyralog config print` shows them. Unless clients
 * must identify themselves, listening on a non-loopback address requires network.allow_insecure.
 */
#include <arpa/inet.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/parse.h"
#include "config/errors.h"
#include "config/listeners.h"
#include "config/nodes.h"
#include "config/validate.h"

int64_t config_kafka_port(int64_t client_port)
{
    int64_t shift = client_port - PORT_CLIENTS;
    if (shift >= 0 && PORT_KAFKA + shift < PORT_CLIENTS) {
        return PORT_KAFKA + shift;
    }
    return PORT_HTTP + shift + 1;
}

/* Write the default address of node @id in a single-machine cluster, given the base @port. */
static void set_default_address(char *address, int64_t port, int64_t id)
{
    struct strbuf text = strbuf_of(address, CONFIG_TEXT_BYTES_MAX);
    ASSERT(id >= 1);
    strbuf_format(&text, "127.0.0.1:%" PRId64, port + PORT_STEP * (id - 1));
}

/* Fill in missing addresses. An empty node list becomes just this node. */
static void fill_addresses(struct config_node *node)
{
    struct config_nodes *nodes = &node->cluster_nodes;
    bool is_alone = nodes->count == 0;
    bool has_addresses = !is_alone && nodes->nodes[0].address[0] != '\0';
    if (is_alone) {
        nodes->nodes[nodes->count++] = (struct config_peer){.id = node->node_id};
    }
    size_t own = config_nodes_find(nodes, node->node_id);
    ASSERT(own < nodes->count);
    for (size_t index = 0; index < nodes->count && !has_addresses; index++) {
        set_default_address(nodes->nodes[index].address, PORT_PEERS,
                            is_alone ? 1 : nodes->nodes[index].id);
    }
    if (node->peer_address[0] == '\0') {
        memcpy(node->peer_address, nodes->nodes[own].address, sizeof node->peer_address);
    } else if (!has_addresses) {
        memcpy(nodes->nodes[own].address, node->peer_address, sizeof node->peer_address);
    }
    int64_t place = is_alone || has_addresses ? 1 : node->node_id;
    if (node->client_address[0] == '\0') {
        set_default_address(node->client_address, PORT_CLIENTS, place);
    }
    if (node->kafka_address[0] == '\0') {
        int64_t port = config_kafka_port(PORT_CLIENTS + PORT_STEP * (place - 1));
        set_default_address(node->kafka_address, port, 1);
    }
    if (node->http_address[0] == '\0') {
        set_default_address(node->http_address, PORT_HTTP, place);
    }
}

bool config_is_local(const char *address)
{
    static const char *const local[] = {"localhost:", "[::1]:", "ipc://", "inproc://"};
    /* Match 127.0.0.0/8, but not a host name such as 127.example.com. */
    if (strncmp(address, "127.", 4) == 0 && address[strspn(address, "0123456789.")] == ':') {
        return true;
    }
    for (size_t index = 0; index < COUNT_OF(local); index++) {
        if (strncmp(address, local[index], strlen(local[index])) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_tcp(const char *address)
{
    return strncmp(address, "ipc://", 6) != 0 && strncmp(address, "inproc://", 9) != 0;
}

/* Return the allowed form of a listen address if @address is malformed, and otherwise NULL. */
static const char *address_form_problem(const char *address)
{
    if (!is_tcp(address) || config_is_host_port(address, 0)) {
        return nullptr;
    }
    const char *colon = strrchr(address, ':');
    bool has_port = colon && colon[1] != '\0' && !strchr(colon, ']');
    return has_port ? "host:port, with a port from 0 to 65535" : "host:port; the port is missing";
}

/* Reject a malformed @address. Also reject a non-loopback one, unless clients must identify
 * themselves over TLS, or network.allow_insecure is set. */
static void check_listener(const struct config_target *target,
                           const char *path,
                           const char *address,
                           struct config_problems *problems)
{
    const struct config *config = target->values;
    if (address[0] == '\0') {
        return; /* The address gets no default if node.node_id is invalid. */
    }
    const char *form = address_form_problem(address);
    if (form) {
        config_report_invalid(target, path, form, problems);
        return;
    }
    bool is_protected = config->node.tls_require_client_cert ||
                        (config->node.auth_enabled && config->node.tls_cert_file[0]);
    if (!config->node.allow_insecure && !is_protected && !config_is_local(address)) {
        config_report_invalid(
            target, path,
            "a loopback address such as 127.0.0.1:9193; or set network.allow_insecure to "
            "give anyone who can connect full access",
            problems);
    }
}

bool config_has_kafka(const struct config_node *node)
{
    return strcmp(node->kafka_address, "off") != 0;
}

bool config_is_host_port(const char *address, int64_t port_min)
{
    const char *colon = strrchr(address, ':');
    const struct parse_range ports = {.min = port_min, .max = UINT16_MAX};
    int64_t port = 0;
    return colon && colon != address && !strpbrk(address, ",/ ") &&
           parse_number(colon + 1, ports, &port, nullptr) == PYR_OK;
}

bool config_is_wildcard(const char *address)
{
    static const struct in6_addr mapped_any = {.s6_addr = {[10] = 0xff, [11] = 0xff}};
    const char *colon = strrchr(address, ':');
    char host[CONFIG_TEXT_BYTES_MAX];
    struct in_addr ipv4;
    struct in6_addr ipv6;

    if (!colon) {
        return false;
    }
    int bracket = address[0] == '[' && colon[-1] == ']' ? 1 : 0;
    (void)snprintf(host, sizeof host, "%.*s", (int)(colon - address) - 2 * bracket,
                   address + bracket);
    host[strcspn(host, "%")] = '\0'; /* Drop an IPv6 zone. */
    if (inet_pton(AF_INET6, host, &ipv6) == 1) {
        return memcmp(&ipv6, &in6addr_any, sizeof ipv6) == 0 ||
               memcmp(&ipv6, &mapped_any, sizeof ipv6) == 0;
    }
    /* Unlike inet_pton, this accepts the short forms that a resolver does, such as 0 and 0.0. */
    return inet_aton(host, &ipv4) != 0 && ipv4.s_addr == INADDR_ANY;
}

/* Clients are told the address @advertised or, if that is empty, the listener's @address. */
static void check_advertised(const struct config_target *target,
                             const char *path,
                             const char *advertised,
                             const char *address,
                             struct config_problems *problems)
{
    if (config_is_wildcard(advertised[0] ? advertised : address)) {
        config_report_invalid(target, path,
                              "an address that clients can reach, with a host such as a.example; a "
                              "listener on 0.0.0.0 or [::] needs one",
                              problems);
    }
}

/* Check the addresses to which other nodes and native clients connect. Unlike a listen address,
 * they cannot have the port 0. */
static void check_connect_addresses(const struct config_target *target,
                                    struct config_problems *problems)
{
    static const char form[] = "host:port, with a port from 1 to 65535";
    const struct config_node *node = &((const struct config *)target->values)->node;
    const char *advertised = node->advertised_address;

    if (advertised[0] != '\0' && is_tcp(advertised) && !config_is_host_port(advertised, 1)) {
        config_report_invalid(target, "network.advertised_address", form, problems);
    }
    for (size_t index = 0; index < node->cluster_nodes.count; index++) {
        const struct config_peer *peer = &node->cluster_nodes.nodes[index];
        /* check_listener checks the address on which this node listens. */
        bool is_listener =
            peer->id == node->node_id && strcmp(peer->address, node->peer_address) == 0;
        bool is_valid = !is_tcp(peer->address) || config_is_host_port(peer->address, 1);
        if (peer->address[0] == '\0' || is_listener || is_valid) {
            continue;
        }
        char buffer[CONFIG_PROBLEM_BYTES_MAX];
        struct strbuf message = strbuf_of(buffer, sizeof buffer);
        config_put_origin(target, config_index("node.cluster_nodes"), &message);
        strbuf_format(&message, ": node.cluster_nodes: node %" PRId64 " has the address \"",
                      peer->id);
        config_put_sanitized(&message, bytes_of_text(peer->address));
        strbuf_format(&message, "\"; allowed: %s", form);
        config_problem_add(problems, &message);
    }
}

/* The Kafka protocol describes a broker by a host and a port, so no other address will do. */
static void check_kafka_host_port(const struct config_target *target,
                                  struct config_problems *problems)
{
    const struct config_node *node = &((const struct config *)target->values)->node;
    bool is_own = node->kafka_advertised_address[0] != '\0';
    const char *address = is_own ? node->kafka_advertised_address : node->kafka_address;
    bool is_reported = !is_own && address_form_problem(address); /* By check_listener. */
    if (address[0] != '\0' && !is_reported && !config_is_host_port(address, is_own ? 1 : 0)) {
        config_report_invalid(target,
                              is_own ? "network.kafka_advertised_address" : "network.kafka_address",
                              "a host and a port, such as a.example:9092", problems);
    }
}

struct listen_key {
    const char *path;
    const char *address;
};

/* Report that two keys have the same port. The error is about @second, unless that has its default
 * value. */
static void report_shared_port(const struct config_target *target,
                               const struct listen_key *first,
                               const struct listen_key *second,
                               struct config_problems *problems)
{
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf allowed = strbuf_of(buffer, sizeof buffer);
    const struct listen_key *wrong = second;
    const struct listen_key *other = first;

    if (target->origins[config_index(second->path)].source == CONFIG_SOURCE_DEFAULT) {
        wrong = first;
        other = second;
    }
    strbuf_format(&allowed, "another port, because %s is ", other->path);
    config_put_sanitized(&allowed, bytes_of_text(other->address));
    config_report_invalid(target, wrong->path, buffer, problems);
}

static void check_ports_differ(const struct config_target *target, struct config_problems *problems)
{
    const struct config_node *node = &((const struct config *)target->values)->node;
    const struct listen_key keys[] = {{"network.peer_address", node->peer_address},
                                      {"network.client_address", node->client_address},
                                      {"network.kafka_address", node->kafka_address},
                                      {"network.http_address", node->http_address}};

    for (size_t second = 1; second < COUNT_OF(keys); second++) {
        size_t first = 0;
        while (first < second && !config_overlaps(keys[first].address, keys[second].address)) {
            first++;
        }
        if (first < second) {
            report_shared_port(target, &keys[first], &keys[second], problems);
        }
    }
}

static void check_tls(const struct config_target *target, struct config_problems *problems)
{
    const struct config_node *node = &((const struct config *)target->values)->node;
    const char *const files[][2] = {{"tls.cert_file", node->tls_cert_file},
                                    {"tls.key_file", node->tls_key_file},
                                    {"tls.ca_file", node->tls_ca_file}};
    bool is_wanted =
        node->tls_require_client_cert || files[0][1][0] || files[1][1][0] || files[2][1][0];
    for (size_t index = 0; is_wanted && index < COUNT_OF(files); index++) {
        if (files[index][1][0] == '\0') {
            config_report_invalid(
                target, files[index][0],
                "the path of a PEM file, because another key of section tls is set", problems);
        }
    }
}

static void check_named_listeners(const struct config_target *target,
                                  struct config_problems *problems)
{
    const struct config_node *node = &((const struct config *)target->values)->node;
    for (size_t index = 0; index < node->kafka_listeners.count; index++) {
        const char *problem = config_listener_problem(node, index);
        if (problem) {
            char buffer[CONFIG_PROBLEM_BYTES_MAX];
            struct strbuf message = strbuf_of(buffer, sizeof buffer);
            config_put_origin(target, config_index("network.kafka_listeners"), &message);
            strbuf_put(&message, ": network.kafka_listeners: listener '");
            config_put_sanitized(&message,
                                 bytes_of_text(node->kafka_listeners.listeners[index].name));
            strbuf_format(&message, "': %s", problem);
            config_problem_add(problems, &message);
        }
    }
}

static void check_oauth(const struct config_target *target, struct config_problems *problems)
{
    const struct config_node *node = &((const struct config *)target->values)->node;
    const char *url = node->oauth_jwks_url;
    const char *const keys[][2] = {{"auth.oauth.jwks_url", url},
                                   {"auth.oauth.issuer", node->oauth_issuer},
                                   {"auth.oauth.audience", node->oauth_audience}};
    if (!url[0] && !node->oauth_issuer[0] && !node->oauth_audience[0]) {
        return;
    }
    for (size_t index = 0; index < COUNT_OF(keys); index++) {
        if (keys[index][1][0] == '\0') {
            config_report_invalid(target, keys[index][0],
                                  "a text, because another key of section auth.oauth is set",
                                  problems);
        }
    }
    if (!node->auth_enabled) {
        config_report_invalid(target, "auth.enabled",
                              "true, because a key of section auth.oauth is set", problems);
    }
    /* An attacker who can replace the keys in transit can log in as any user. */
    bool is_allowed_http =
        strncmp(url, "http://", 7) == 0 && (node->allow_insecure || config_is_local(url + 7));
    if (strstr(url, "://") && strncmp(url, "https://", 8) != 0 && !is_allowed_http) {
        config_report_invalid(target, "auth.oauth.jwks_url",
                              "a path, or a URL that starts with https://; http:// needs a "
                              "loopback address or network.allow_insecure",
                              problems);
    }
}

void config_validate_node(struct config_target *target, struct config_problems *problems)
{
    struct config *config = target->values;
    ASSERT(target->table == config_table());

    struct config_nodes *nodes = &config->node.cluster_nodes;
    config->has_node_list = nodes->count > 0;
    if (nodes->count > 0 && config_nodes_find(nodes, config->node.node_id) == nodes->count) {
        config_report_invalid(target, "node.node_id", "an id listed in node.cluster_nodes",
                              problems);
    } else {
        fill_addresses(&config->node);
    }
    check_tls(target, problems);
    check_oauth(target, problems);
    check_named_listeners(target, problems);
    check_listener(target, "network.peer_address", config->node.peer_address, problems);
    check_listener(target, "network.client_address", config->node.client_address, problems);
    check_advertised(target, "network.advertised_address", config->node.advertised_address,
                     config->node.client_address, problems);
    if (config_has_kafka(&config->node)) {
        check_listener(target, "network.kafka_address", config->node.kafka_address, problems);
        check_kafka_host_port(target, problems);
        check_advertised(target, "network.kafka_advertised_address",
                         config->node.kafka_advertised_address, config->node.kafka_address,
                         problems);
    }
    check_listener(target, "network.http_address", config->node.http_address, problems);
    check_ports_differ(target, problems);
    check_connect_addresses(target, problems);
    if (config->node.profile_url[0] && strncmp(config->node.profile_url, "http://", 7) != 0) {
        config_report_invalid(target, "profiling.url", "a URL that starts with http://", problems);
    }
    if (config->node.otlp_url[0] && strncmp(config->node.otlp_url, "http://", 7) != 0) {
        config_report_invalid(target, "tracing.otlp_url", "a URL that starts with http://",
                              problems);
    }
    const char *registry = config->node.registry_url;
    if (registry[0] &&
        ((strncmp(registry, "http://", 7) != 0 && strncmp(registry, "https://", 8) != 0) ||
         strchr(registry, '@'))) {
        config_report_invalid(
            target, "schemas.registry_url",
            "an http or https URL without a password; see schemas.registry_login_file", problems);
    }
    if (config->node.heartbeat_ms * HEARTBEATS_PER_TIMEOUT > config->node.election_timeout_ms) {
        config_report_invalid(target, "replication.heartbeat_ms",
                              "at most a third of replication.election_timeout_ms", problems);
    }
}
