/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests parsing and formatting of node.cluster_nodes.
 */
#include "config/config_case.h"
#include "config/nodes.h"
#include "config/override.h"
#include "lib/case.h"

static struct config_case one;

static const struct config_nodes *nodes(void)
{
    return &one.loaded.config.node.cluster_nodes;
}

TEST(config_nodes, are_read_from_a_file)
{
    config_case_init(&one);
    config_case_read(&one, "{\"node\": {\"cluster_nodes\": [3, 1, 2]}}");
    config_case_check(&one, nullptr);
    CHECK_INT(nodes()->count, 3);
    CHECK_INT(nodes()->nodes[0].id, 3);
    CHECK_TEXT(nodes()->nodes[0].address, "");

    config_case_init(&one);
    config_case_read(&one, "{\"node\": {\"cluster_nodes\": [{\"id\": 7, \"address\": \"a:1\"}, "
                           "{\"address\": \"[::1]:2\", \"id\": 9}]}}");
    config_case_check(&one, nullptr);
    CHECK_INT(nodes()->count, 2);
    CHECK_INT(nodes()->nodes[1].id, 9);
    CHECK_TEXT(nodes()->nodes[1].address, "[::1]:2");
    CHECK_INT(config_nodes_find(nodes(), 9), 1);
    CHECK_INT(config_nodes_find(nodes(), 8), 2);
}

TEST(config_lists, name_the_wrong_key_of_an_item)
{
    static const char *const files[][2] = {
        {"{\"node\": {\"cluster_nodes\": [{\"id\": 1, \"adress\": \"a:1\"}]}}",
         "c.json:1:39: node.cluster_nodes: unknown key 'adress'; did you mean 'address'?"},
        {"{\"node\": {\"cluster_nodes\": [{\"id\": 1, \"id\": 2, \"address\": \"a:1\"}]}}",
         "c.json:1:39: node.cluster_nodes: duplicate key 'id'"},
        {"{\"node\": {\"cluster_nodes\": [2, {\"hostname\": \"a\"}]}}",
         "c.json:1:33: node.cluster_nodes: unknown key 'hostname'; allowed: id, address"},
        {"{\"network\": {\"kafka_listeners\": [{\"name\": \"a\"}, {\"nmae\": \"b\"}]}}",
         "c.json:1:50: network.kafka_listeners: unknown key 'nmae'; did you mean 'name'?"},
        {"{\"network\": {\"kafka_listeners\": [{\"name\": \"a\", \"name\": \"b\"}]}}",
         "c.json:1:48: network.kafka_listeners: duplicate key 'name'"},
    };
    static const char *const environment[] = {
        "PYRALOG_NETWORK_KAFKA_LISTENERS=[{\"adress\": \"a:1\"}]", nullptr};

    for (size_t index = 0; index < COUNT_OF(files); index++) {
        config_case_init(&one);
        config_case_read(&one, files[index][0]);
        config_case_check(&one, files[index][1]);
    }
    config_case_init(&one);
    config_apply_environment(&one.target, environment, &one.problems);
    config_case_check(&one, "PYRALOG_NETWORK_KAFKA_LISTENERS: unknown key 'adress'; did you mean "
                            "'address'?");
}

/* Duplicates, wrong types, a mix of nodes with and without addresses, and too many nodes. */
TEST(config_nodes, reject_invalid_lists)
{
    static const char *const lists[] = {
        "[1, 2, 1]",
        "[1.5]",
        "[1, {\"id\": 2, \"address\": \"b:1\"}]",
        "[{\"id\": 1, \"address\": 5}]",
        "[{\"id\": \"1\", \"address\": \"b:1\"}]",
    };

    for (size_t index = 0; index < sizeof lists / sizeof *lists; index++) {
        char buffer[256];
        struct strbuf text = strbuf_of(buffer, sizeof buffer);
        strbuf_format(&text, "{\"node\": {\"cluster_nodes\": %s}}", lists[index]);
        config_case_init(&one);
        config_case_read(&one, buffer);
        config_case_check(&one, "c.json:1:28: node.cluster_nodes: found a list; allowed: a list of "
                                "up to 255 nodes, such as [1, 2, 3] or [{\"id\": 1, \"address\": "
                                "\"host:9193\"}], numbered from 1 to 255");
        CHECK_INT(nodes()->count, 0);
    }
}

TEST(config_nodes, are_limited_in_number)
{
    static char buffer[CONFIG_FILE_BYTES_MAX];

    for (int count = CONFIG_NODES_MAX; count <= CONFIG_NODES_MAX + 1; count++) {
        struct strbuf text = strbuf_of(buffer, sizeof buffer);
        strbuf_put(&text, "{\"node\": {\"cluster_nodes\": [");
        for (int id = 1; id <= count; id++) {
            strbuf_format(&text, "{\"id\": %d, \"address\": \"node%d.example.com:9193\"}%s", id, id,
                          id < count ? ", " : "]}}");
        }
        config_case_init(&one);
        config_case_read(&one, buffer);

        CHECK_INT(one.problems.count, count > CONFIG_NODES_MAX);
        CHECK_INT(nodes()->count, count > CONFIG_NODES_MAX ? 0 : count);
    }
}

TEST(config_nodes, are_parsed_from_options_and_printed_as_json)
{
    static const struct {
        const char *typed;
        const char *shown;
    } rows[] = {
        {"1,2,3", "[1, 2, 3]"},
        {"", "[]"},
        {"5=a:1,6=b:2", "[{\"id\": 5, \"address\": \"a:1\"}, {\"id\": 6, \"address\": \"b:2\"}]"},
    };

    static const char *const bad[] = {"1,", ",1", "1=", "=a", "1=a,2", "x", "1,2,2", "-1", "1 "};
    char buffer[256];

    for (size_t index = 0; index < sizeof rows / sizeof *rows; index++) {
        char assignment[128];
        struct strbuf text = strbuf_of(assignment, sizeof assignment);
        strbuf_format(&text, "node.cluster_nodes=%s", rows[index].typed);
        config_case_init(&one);
        config_override(&one.target, assignment, &one.problems);
        config_case_check(&one, nullptr);
        text = strbuf_of(buffer, sizeof buffer);
        config_put_nodes(nodes(), &(struct json){.text = &text, .is_spaced = true}, nullptr);
        CHECK_TEXT(buffer, rows[index].shown);
    }
    for (size_t index = 0; index < sizeof bad / sizeof *bad; index++) {
        struct strbuf text = strbuf_of(buffer, sizeof buffer);
        strbuf_format(&text, "node.cluster_nodes=%s", bad[index]);
        config_case_init(&one);
        config_override(&one.target, buffer, &one.problems);
        CHECK_INT(one.problems.count, 1);
        CHECK_INT(nodes()->count, 0);
    }
}
