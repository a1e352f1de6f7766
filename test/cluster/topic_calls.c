/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates or changes a topic with the public C API, for test_settings_kept.py.
 *
 *     topic_calls ADDRESS create|alter TOPIC REPLICAS [NAME VALUE]...
 *
 * If REPLICAS is 0, the replication factor is left alone.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "pyralog.h"

#include "base/err.h"

constexpr size_t CONFIGS_MAX = 32;

static enum pyr_err run(struct pyr_client *client, char **words, struct pyr_error *reterr)
{
    const char *topic = words[1];
    struct pyr_topic_options options = {0};
    struct pyr_config configs[CONFIGS_MAX];
    size_t count = 0;

    options.replicas = (uint32_t)strtoul(words[2], nullptr, 10);
    for (char **pair = words + 3; *pair && count < CONFIGS_MAX; pair += 2) {
        configs[count++] = (struct pyr_config){.name = pair[0], .value = pair[1]};
    }
    options.configs = configs;
    options.config_count = count;
    if (strcmp(words[0], "create") == 0) {
        return pyr_topic_create(client, topic, &options, reterr);
    }
    return pyr_topic_alter(client, topic, &options, reterr);
}

int main(int argc, char **argv)
{
    struct pyr_client *client = nullptr;
    struct pyr_error error = {.message = "too few arguments"};

    bool has_succeeded = argc >= 5 &&
                         pyr_client_open(argv[1], nullptr, &client, &error) == PYR_OK &&
                         run(client, argv + 2, &error) == PYR_OK;
    if (!has_succeeded) {
        (void)fprintf(stderr, "%s\n", error.message);
    }
    if (pyr_client_close(client, &error) != PYR_OK) {
        (void)fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    return has_succeeded ? 0 : 1;
}
