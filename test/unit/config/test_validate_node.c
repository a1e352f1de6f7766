/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests validation of a node's listeners and peers (config/validate_node.c).
 */
#include <stdio.h>
#include <stdlib.h>

#include "config/config_case.h"
#include "config/validate.h"
#include "lib/case.h"

static struct config_case one;

static const struct config_node *parse_and_validate(const char *text)
{
    config_case_init(&one);
    config_case_read(&one, text);
    CHECK_INT(one.problems.count, 0);
    config_validate(&one.target, &one.problems);
    config_validate_node(&one.target, &one.problems);
    return &one.loaded.config.node;
}

TEST(config_validate_node, gives_a_lone_node_the_default_ports)
{
    const struct config_node *node = parse_and_validate("{\"node\": {\"node_id\": 5}}");

    config_case_check(&one, nullptr);
    CHECK_INT(node->cluster_nodes.count, 1);
    CHECK_INT(node->cluster_nodes.nodes[0].id, 5);
    CHECK_TEXT(node->cluster_nodes.nodes[0].address, "127.0.0.1:9193");
    CHECK_TEXT(node->peer_address, "127.0.0.1:9193");
    CHECK_TEXT(node->client_address, "127.0.0.1:9192");
    CHECK_TEXT(node->http_address, "127.0.0.1:9194");
    CHECK_TEXT(node->kafka_address, "127.0.0.1:9092");
}

TEST(config_validate_node, assigns_distinct_ports_on_one_machine)
{
    const struct config_node *node =
        parse_and_validate("{\"node\": {\"node_id\": 3, \"cluster_nodes\": [1, 2, 3]}}");

    config_case_check(&one, nullptr);
    CHECK_TEXT(node->cluster_nodes.nodes[0].address, "127.0.0.1:9193");
    CHECK_TEXT(node->cluster_nodes.nodes[1].address, "127.0.0.1:9203");
    CHECK_TEXT(node->peer_address, "127.0.0.1:9213");
    CHECK_TEXT(node->client_address, "127.0.0.1:9212");
    CHECK_TEXT(node->http_address, "127.0.0.1:9214");
    CHECK_TEXT(node->kafka_address, "127.0.0.1:9112");
}

TEST(config_validate_node, never_assigns_a_port_twice)
{
    static bool is_taken[UINT16_MAX];
    char text[80];

    for (int id = 1; id <= CONFIG_NODES_MAX; id++) {
        (void)snprintf(text, sizeof text, "{\"node\": {\"node_id\": %d, \"cluster_nodes\": [%d]}}",
                       id, id);
        const struct config_node *node = parse_and_validate(text);
        const char *all[] = {node->peer_address, node->client_address, node->http_address,
                             node->kafka_address};
        for (size_t index = 0; index < sizeof all / sizeof *all; index++) {
            long port = strtol(all[index] + strlen("127.0.0.1:"), nullptr, 10);
            CHECK(!is_taken[port]);
            is_taken[port] = true;
        }
    }
}

/* The listen address defaults to the one in cluster_nodes, but may differ, as behind NAT. */
TEST(config_validate_node, listens_on_its_cluster_address)
{
    const struct config_node *node = parse_and_validate(
        "{\"node\": {\"node_id\": 2, \"cluster_nodes\": [{\"id\": 1, \"address\": \"a:1\"}, "
        "{\"id\": 2, \"address\": \"b:2\"}]}, \"network\": {\"allow_insecure\": true}}");
    config_case_check(&one, nullptr);
    CHECK_TEXT(node->peer_address, "b:2");
    CHECK_TEXT(node->client_address, "127.0.0.1:9192");

    node = parse_and_validate(
        "{\"node\": {\"node_id\": 2, \"cluster_nodes\": [{\"id\": 1, \"address\": \"a:1\"}, "
        "{\"id\": 2, \"address\": \"b:2\"}]}, \"network\": {\"allow_insecure\": true, "
        "\"peer_address\": \"0.0.0.0:2\"}}");
    CHECK_TEXT(node->peer_address, "0.0.0.0:2");
    CHECK_TEXT(node->cluster_nodes.nodes[1].address, "b:2");
}

TEST(config_validate_node, requires_allow_insecure_for_remote_access)
{
    (void)parse_and_validate("{\"network\": {\"client_address\": \"10.0.0.1:9192\"}}");
    config_case_check(&one,
                      "c.json:1:32: network.client_address: found \"10.0.0.1:9192\"; allowed: "
                      "a loopback address such as 127.0.0.1:9193; or set "
                      "network.allow_insecure to give anyone who can connect full access");
    (void)parse_and_validate("{\"network\": {\"http_address\": \"127.example.com:9194\"}}");
    CHECK_INT(one.problems.count, 1);
    (void)parse_and_validate("{\"network\": {\"http_address\": \":9194\"}}");
    CHECK_INT(one.problems.count, 1);
    (void)parse_and_validate("{\"network\": {\"peer_address\": \"10.0.0.1:1\"}}");
    CHECK_INT(one.problems.count, 1);
    (void)parse_and_validate(
        "{\"network\": {\"peer_address\": \"10.0.0.1:1\", \"allow_insecure\": true}}");
    config_case_check(&one, nullptr);
    (void)parse_and_validate("{\"network\": {\"peer_address\": \"[::1]:9193\", \"client_address\": "
                             "\"localhost:1\", \"http_address\": \"127.0.0.2:0\"}}");
    config_case_check(&one, nullptr);
}

TEST(config_validate_node, requires_a_valid_port)
{
    static const char *const keys[] = {"peer", "client", "kafka", "http"};
    static const char *const addresses[] = {"127.0.0.1:99999", "10.0.0.1:x", "127.0.0.1", "[::1]"};
    char text[128];

    (void)parse_and_validate("{\"network\": {\"client_address\": \"127.0.0.1:99999\"}}");
    config_case_check(&one, "c.json:1:32: network.client_address: found \"127.0.0.1:99999\"; "
                            "allowed: host:port, with a port from 0 to 65535");
    (void)parse_and_validate("{\"network\": {\"client_address\": \"127.0.0.1\"}}");
    config_case_check(&one, "c.json:1:32: network.client_address: found \"127.0.0.1\"; "
                            "allowed: host:port; the port is missing");
    for (size_t key = 0; key < COUNT_OF(keys); key++) {
        for (size_t index = 0; index < COUNT_OF(addresses); index++) {
            (void)snprintf(text, sizeof text, "{\"network\": {\"%s_address\": \"%s\"}}", keys[key],
                           addresses[index]);
            (void)parse_and_validate(text);
            CHECK_INT(one.problems.count, 1);
            CHECK(strstr(one.problems.list[0].message, "allowed: host:port") != nullptr);
        }
    }
    (void)parse_and_validate(
        "{\"network\": {\"client_address\": \"ipc:///run/a\", \"peer_address\": \"inproc://b\"}}");
    config_case_check(&one, nullptr);
}

TEST(config_validate_node, requires_a_port_to_connect_to)
{
    static const char *const invalid[] = {"b:99999", "b:x", "b:0", "b", "[::1]"};
    static const char *const valid[] = {"b:65535", "[::1]:1", "ipc:///run/b", "inproc://b"};
    static const char nodes[] = "{\"node\": {\"cluster_nodes\": [{\"id\": 1, \"address\": "
                                "\"localhost:1\"}, {\"id\": 2, \"address\": \"%s\"}]}}";
    static const char advertised[] = "{\"network\": {\"advertised_address\": \"%s\"}}";
    char text[256];

    for (size_t index = 0; index < COUNT_OF(invalid); index++) {
        (void)snprintf(text, sizeof text, nodes, invalid[index]);
        (void)parse_and_validate(text);
        CHECK_INT(one.problems.count, 1);
        CHECK(strstr(one.problems.list[0].message, "node.cluster_nodes: node 2 has the address"));
        (void)snprintf(text, sizeof text, advertised, invalid[index]);
        (void)parse_and_validate(text);
        CHECK_INT(one.problems.count, 1);
        CHECK(strstr(one.problems.list[0].message, "allowed: host:port, with a port from 1"));
    }
    for (size_t index = 0; index < COUNT_OF(valid); index++) {
        (void)snprintf(text, sizeof text, nodes, valid[index]);
        (void)parse_and_validate(text);
        config_case_check(&one, nullptr);
        (void)snprintf(text, sizeof text, advertised, valid[index]);
        (void)parse_and_validate(text);
        config_case_check(&one, nullptr);
    }
}

TEST(config_validate_node, rejects_two_listeners_on_one_port)
{
    (void)parse_and_validate("{\"network\": {\"client_address\": \"127.0.0.1:7\", "
                             "\"kafka_address\": \"127.0.0.1:7\"}}");
    config_case_check(&one, "c.json:1:64: network.kafka_address: found \"127.0.0.1:7\"; allowed: "
                            "another port, because network.client_address is 127.0.0.1:7");
    /* The error is about the key that was set, not the one that has its default. */
    (void)parse_and_validate("{\"network\": {\"client_address\": \"127.0.0.1:9092\"}}");
    config_case_check(&one,
                      "c.json:1:32: network.client_address: found \"127.0.0.1:9092\"; "
                      "allowed: another port, because network.kafka_address is 127.0.0.1:9092");
    (void)parse_and_validate(
        "{\"network\": {\"http_address\": \"0.0.0.0:9193\", \"allow_insecure\": true}}");
    CHECK_INT(one.problems.count, 1);
    (void)parse_and_validate(
        "{\"network\": {\"client_address\": \"127.0.0.1:0\", \"kafka_address\": \"127.0.0.1:0\", "
        "\"http_address\": \"127.0.0.2:9193\"}}");
    config_case_check(&one, nullptr);
}

TEST(config_validate_node, checks_the_kafka_listener)
{
    CHECK(!config_has_kafka(parse_and_validate("{\"network\": {\"kafka_address\": \"off\"}}")));
    config_case_check(&one, nullptr);
    (void)parse_and_validate("{\"network\": {\"kafka_address\": \"10.0.0.1:9092\"}}");
    CHECK_INT(one.problems.count, 1);
    (void)parse_and_validate("{\"network\": {\"kafka_address\": \"ipc://kafka\"}}");
    CHECK_INT(one.problems.count, 1);
    (void)parse_and_validate("{\"network\": {\"kafka_advertised_address\": \"a.example\"}}");
    config_case_check(&one, "c.json:1:42: network.kafka_advertised_address: found \"a.example\"; "
                            "allowed: a host and a port, such as a.example:9092");
}

TEST(config_validate_node, recognizes_every_spelling_of_a_wildcard)
{
    static const char *const wildcards[] = {"[::0]:9", "0:9", "0.0:9", "0x0:9",
                                            "[::ffff:0.0.0.0]:9"};
    static const char *const hosts[] = {"[::1]:9", "0.example:9", "10.0.0.0:9",
                                        "[::ffff:1.0.0.0]:9"};
    static const char format[] = "{\"network\": {\"advertised_address\": \"%s\"}}";
    char text[128];

    for (size_t index = 0; index < COUNT_OF(wildcards); index++) {
        (void)snprintf(text, sizeof text, format, wildcards[index]);
        (void)parse_and_validate(text);
        CHECK_INT(one.problems.count, 1);
    }
    for (size_t index = 0; index < COUNT_OF(hosts); index++) {
        (void)snprintf(text, sizeof text, format, hosts[index]);
        (void)parse_and_validate(text);
        CHECK_INT(one.problems.count, 0);
    }
}

TEST(config_validate_node, advertises_no_wildcard)
{
    static const char *const settings[] = {
        "\"advertised_address\": \"0.0.0.0:1\"", "\"kafka_advertised_address\": \"[::]:1\"",
        "\"client_address\": \"0.0.0.0:1\"", "\"kafka_address\": \"0.0.0.0:1\""};
    char text[128];

    for (size_t index = 0; index < COUNT_OF(settings); index++) {
        (void)snprintf(text, sizeof text, "{\"network\": {\"allow_insecure\": true, %s}}",
                       settings[index]);
        (void)parse_and_validate(text);
        CHECK_INT(one.problems.count, 1);
    }
    (void)parse_and_validate("{\"network\": {\"allow_insecure\": true, \"client_address\": "
                             "\"0.0.0.0:1\", \"advertised_address\": \"a:1\"}}");
    CHECK_INT(one.problems.count, 0);
}

TEST(config_validate_node, requires_plain_http_for_traces)
{
    (void)parse_and_validate("{\"tracing\": {\"otlp_url\": \"https://a\"}}");
    config_case_check(&one,
                      "c.json:1:26: tracing.otlp_url: found \"https://a\"; allowed: a URL that "
                      "starts with http://");
}

TEST(config_validate_node, rejects_conflicting_settings)
{
    (void)parse_and_validate("{\"node\": {\"node_id\": 4, \"cluster_nodes\": [1, 2, 3]}}");
    config_case_check(
        &one, "c.json:1:22: node.node_id: found 4; allowed: an id listed in node.cluster_nodes");
    (void)parse_and_validate(
        "{\"replication\": {\"election_timeout_ms\": 100, \"heartbeat_ms\": 34}}");
    config_case_check(&one, "c.json:1:62: replication.heartbeat_ms: found \"34ms\"; allowed: at "
                            "most a third of replication.election_timeout_ms");
}
