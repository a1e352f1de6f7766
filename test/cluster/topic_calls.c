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

/* Read, modify and write the options, as the header tells applications to. */
static enum pyr_err change_factor(struct pyr_client *client,
                                  const char *topic,
                                  uint32_t replicas,
                                  struct pyr_error *reterr)
{
    struct pyr_cluster *cluster = nullptr;

    TRY(pyr_cluster_read(client, topic, &cluster, reterr));
    struct pyr_topic_options options = cluster->topics[0].options;
    options.replicas = replicas;
    enum pyr_err err = pyr_topic_alter(client, topic, &options, reterr);
    pyr_cluster_free(cluster);
    return err;
}

static enum pyr_err run(struct pyr_client *client, char **words, struct pyr_error *reterr)
{
    const char *topic = words[1];
    struct pyr_topic_options options;
    struct pyr_config configs[CONFIGS_MAX];
    size_t count = 0;

    pyr_topic_options_init(&options);
    options.replicas = (uint32_t)strtoul(words[2], nullptr, 10);
    for (char **pair = words + 3; *pair && count < CONFIGS_MAX; pair += 2) {
        configs[count++] = (struct pyr_config){pair[0], pair[1]};
    }
    if (strcmp(words[0], "create") == 0) {
        return pyr_topic_create_with(client, topic, &options, configs, count, reterr);
    }
    if (options.replicas > 0) {
        TRY(change_factor(client, topic, options.replicas, reterr));
    }
    return count > 0 ? pyr_topic_configure(client, topic, configs, count, reterr) : PYR_OK;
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
    pyr_client_close(client);
    return has_succeeded ? 0 : 1;
}
