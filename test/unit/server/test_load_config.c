/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests server/load_config.c with a file, the environment and --set.
 */
#include <stdio.h>

#include "lib/case.h"
#include "server/load_config.h"

/* Write @text to a temporary file and return its name. */
static const char *file_with(const char *text, char name[512])
{
    (void)snprintf(name, 512, "%s/node.json", case_dir());
    FILE *file = fopen(name, "w");
    assert_non_null(file);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
    return name;
}

/* --set overrides the environment, which overrides the file. */
TEST(settings, follow_source_precedence)
{
    static const char *const environment[] = {"PYRALOG_NODE_RACK=b", "PYRALOG_LOG_LEVEL=debug",
                                              NULL};
    static const char *const assignments[] = {"log.level=error", "node.node_id=3"};
    char name[512];
    struct settings_sources sources = {
        .file = file_with("{\"node\": {\"rack\": \"a\", \"cluster_nodes\": [1, 3]}}", name),
        .environment = environment,
        .assignments = assignments,
        .assignment_count = 2};
    struct settings *settings = NULL;

    CHECK_INT(settings_load(&sources, &settings, NULL), PYR_OK);

    const struct config_node *node = &settings->loaded.config.node;
    CHECK_TEXT(node->rack, "b");
    CHECK_INT(node->log_level, 3);
    CHECK_INT(node->node_id, 3);
    CHECK_TEXT(node->peer_address, "127.0.0.1:9213");
    settings_free(settings);
}

/* One run reports the errors from all sources. */
TEST(settings, report_all_errors)
{
    static const char *const assignments[] = {"node.node_id=0"};
    char name[512];
    char first[600];
    struct settings_sources sources = {
        .file = file_with("{\"nod\": 1, \"log\": {\"level\": \"loud\"}}", name),
        .assignments = assignments,
        .assignment_count = 1};
    struct settings *settings = NULL;
    struct pyr_error error;

    CHECK_INT(settings_load(&sources, &settings, &error), PYR_ERR_INVALID);

    CHECK_INT(settings->problems.count, 3);
    (void)snprintf(first, sizeof first, "%s:1:2: nod: unknown key; did you mean 'node'?", name);
    CHECK(strncmp(error.message, first, strlen(first)) == 0);
    settings_free(settings);
}

/* A missing file is an error, not an empty configuration. */
TEST(settings, name_the_file_that_is_missing)
{
    struct settings_sources sources = {.file = "/nowhere/node.json"};
    struct settings *settings = NULL;
    struct pyr_error error;

    CHECK_INT(settings_load(&sources, &settings, &error), PYR_ERR_NOT_FOUND);

    CHECK_TEXT(error.message,
               "open the configuration '/nowhere/node.json': No such file or directory");
    CHECK(settings == NULL);
}
