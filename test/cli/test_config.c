/* SPDX-License-Identifier: Apache-2.0 */
/*
 * End-to-end tests of `pyralog config`. Covers cli/config.c and cli/common/config_args.c.
 */
#include <stdio.h>
#include <unistd.h>

#include "lib/case.h"
#include "program.h"

static const char *const shipped_names[] = {
    "single.json",     "node1.json",      "node2.json",  "node3.json", "latency.json",
    "throughput.json", "durability.json", "memory.json", "edge.json",
};

/* Return the path of the shipped configuration @name. */
static const char *shipped(const char *name, char path[4096])
{
    const char *root = getenv("PYRALOG_SOURCE");
    assert_non_null(root);
    (void)snprintf(path, 4096, "%s/configs/%s", root, name);
    return path;
}

TEST(config_check, accepts_every_shipped_file)
{
    for (size_t index = 0; index < sizeof shipped_names / sizeof *shipped_names; index++) {
        char path[4096];
        struct program *program =
            PROGRAM("pyralog", "config", "check", shipped(shipped_names[index], path));
        if (strstr(program->out, " on 1 of 3 replicas")) {
            check_contains(program->err, "pyralog: warning: write_quorum (1) + read_quorum (1)");
        } else {
            CHECK_TEXT(program->err, "");
        }
        CHECK_INT(program->status, 0);
        check_contains(program->out, "configuration is valid: node ");
        free(program);
    }
}

/* The comment of an example configuration must not promise more than its sync policy gives. */
TEST(example_configs, describe_their_sync_policy)
{
    for (size_t index = 0; index < sizeof shipped_names / sizeof *shipped_names; index++) {
        char path[4096];
        char text[2048] = "";
        struct program *program =
            PROGRAM("pyralog", "config", "print", shipped(shipped_names[index], path));
        FILE *file = fopen(path, "re");
        CHECK(file != nullptr && fread(text, 1, sizeof text - 1, file) > 0);
        (void)fclose(file);
        if (!strstr(program->out, "topics.defaults.sync = \"always\"")) {
            check_contains(text, "can be lost");
            CHECK(!strstr(text, "stable storage"));
        }
        free(program);
    }
}

/* Each error gets one line with its location and the allowed values. */
TEST(config_check, prints_one_line_per_error)
{
    char path[4096];
    struct program *program = PROGRAM("pyralog", "config", "check", "--set=log.level=loud", "--set",
                                      "node.nod_id=2", shipped("single.json", path));
    CHECK_INT(program->status, 2);
    CHECK_TEXT(program->out, "");
    CHECK_TEXT(program->err,
               "pyralog: config check: --set: log.level: found 'loud'; allowed: \"debug\", "
               "\"info\", \"warning\" or \"error\"\n"
               "pyralog: config check: --set: node.nod_id: unknown key; did you mean "
               "'node.node_id'?\n");
    free(program);
}

/* Run `config check` on a file that holds @json, and check that it reports exactly the @keys. */
static void check_reported_keys(const char *json, const char *const *keys)
{
    char path[4096];
    (void)snprintf(path, sizeof path, "%s/node.json", case_dir());
    FILE *file = fopen(path, "we");
    CHECK(file != nullptr && fputs(json, file) >= 0 && fclose(file) == 0);
    struct program *program = PROGRAM("pyralog", "config", "check", path);
    CHECK_INT(program->status, 2);
    char *rest = program->err;
    for (; *keys; keys++) {
        CHECK(rest != nullptr);
        check_contains(strsep(&rest, "\n"), *keys);
    }
    CHECK_TEXT(rest, "");
    free(program);
}

/* Invalid values, invalid quorums and invalid node settings are all reported in one run. */
TEST(config_check, reports_all_errors_in_one_run)
{
    check_reported_keys("{\"log\": {\"level\": \"loud\"},"
                        " \"node\": {\"node_id\": 4, \"cluster_nodes\": [1, 2, 3]},"
                        " \"replication\": {\"quorum\": {\"write_quorum\": 5}},"
                        " \"network\": {\"client_address\": \"10.0.0.1:9192\"}}",
                        (const char *[]){"log.level: ", "write_quorum: ", "node.node_id: ",
                                         "client_address: ", nullptr});
}

/* The quorums below are valid for three nodes; only the misspelled key is an error. */
TEST(config_check, omits_errors_that_follow_from_another)
{
    check_reported_keys("{\"node\": {\"cluster_node\": [1, 2, 3]},"
                        " \"replication\": {\"quorum\": {\"write_quorum\": 2}}}",
                        (const char *[]){"node.cluster_node: unknown key", nullptr});
    check_reported_keys("{\"node\": {\"node_id\": \"two\", \"cluster_nodes\": [2, 3]}}",
                        (const char *[]){"node.node_id: found \"two\"", nullptr});
}

TEST(config_print, shows_the_source_of_each_value)
{
    char path[4096];
    struct program *program =
        PROGRAM("pyralog", "config", "print", "--set=log.format=json", shipped("node2.json", path));
    CHECK_INT(program->status, 0);
    check_contains(program->out, "log.format = \"json\"  (--set)\n");
    check_contains(program->out, "network.client_address = \"127.0.0.1:9202\"  (default)\n");
    check_contains(program->out, "node2.json:5:24)\n");
    free(program);
}

/* configs/schema.json must match the program's output. */
TEST(config_schema, matches_the_shipped_file)
{
    char path[4096];
    struct program *program = PROGRAM("pyralog", "config", "schema");
    static char kept[PROGRAM_TEXT_BYTES];
    FILE *file = fopen(shipped("schema.json", path), "r");
    assert_non_null(file);
    kept[fread(kept, 1, sizeof kept - 1, file)] = '\0';
    (void)fclose(file);
    CHECK_INT(program->status, 0);
    CHECK_TEXT(program->out, kept);
    free(program);
}
