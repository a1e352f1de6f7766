/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the handlers of Kafka's requests, and the coordinators of groups and transactions behind
 * them. The input is a script (script_cluster.h) for the clients of one simulated node.
 *
 * The node must not fail an assertion, leak memory, or write records that a coordinator cannot read
 * back. It must respond to every request in order, and close a connection only for a documented
 * reason. After the script, it must still create a topic, and write and read a record.
 */
#include <stdio.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "fuzz/fuzz.h"
#include "fuzz/script_cluster.h"
#include "fuzz/snapshot.h"

enum { TRIES_MAX = 100 };

static void on_log(void *ctx, int32_t number, const char *event, const char *text)
{
    const struct kafka_fuzzer *fuzzer = ctx;
    kafka_fuzzer_on_log(ctx, number, event, text);
    if (strstr(event, "_unreadable") && !(fuzzer->has_faults && strstr(text, "memory"))) {
        (void)fprintf(stderr, "# %s: %s\n", event, text);
        abort();
    }
}

/* Repeat the request @line until it has no error or @also_good. */
static void check_succeeds(struct script_cluster *world, const char *line, int64_t also_good)
{
    int64_t error = script_cluster_request(world, line);
    for (int tries = 1; error != KAFKA_NONE && error != also_good; tries++) {
        if (tries == TRIES_MAX) {
            (void)fprintf(stderr, "# `%s` keeps failing with error code %d\n", line, (int)error);
            abort();
        }
        cluster_sim_run(world->fuzzer.cluster, 100 * NS_PER_MS);
        error = script_cluster_request(world, line);
    }
}

static void check_serves(struct script_cluster *world)
{
    script_cluster_end_faults(world);
    for (int index = 0; index < KAFKA_FUZZ_CLIENTS; index++) {
        world->fuzzer.clients[index].may_wait |= world->may_wait;
        kafka_fuzz_drain(&world->fuzzer.clients[index]);
    }
    world->fuzzer.clients[0].producer_id = -1;
    world->clients[0].is_transactional = false;
    /* The settings override the defaults that a script may have changed. */
    check_succeeds(world,
                   "CreateTopics topics.name=probe configs=2 "
                   "configs.name=min.insync.replicas|max.message.bytes value=1|1000",
                   KAFKA_TOPIC_ALREADY_EXISTS);
    check_succeeds(world, "Produce version=12 name=probe", KAFKA_NONE);
    check_succeeds(world, "Fetch version=12 topic=probe session_id=0 session_epoch=-1", KAFKA_NONE);
}

static void *create_world(void)
{
    struct script_cluster *world = calloc(1, sizeof *world);
    ASSERT(world);
    script_cluster_start(world, (struct cluster_sim_options){.nodes = 1,
                                                             .shards = {2},
                                                             .on_log = on_log,
                                                             .on_exit = kafka_fuzzer_on_exit});
    /* Most inputs need the coordinators' topics, which are slow to create. */
    check_succeeds(world, "FindCoordinator key_type=0", KAFKA_NONE);
    check_succeeds(world, "FindCoordinator key_type=1", KAFKA_NONE);
    cluster_sim_run(world->fuzzer.cluster, 100 * NS_PER_MS);
    return world;
}

static void run_script(void *state, struct bytes script)
{
    struct script_cluster *world = state;
    struct script_step step;
    while (script_cluster_next(world, &script, &step)) {
        script_cluster_run(world, &step);
    }
    check_serves(world);
    kafka_fuzzer_destroy_cluster(&world->fuzzer); /* Asserts that nothing has leaked (IO-9). */
    free(world);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    static struct snapshot snapshot = {.create = create_world, .run = run_script};
    snapshot_run(&snapshot, (struct bytes){data, count});
    return 0;
}

size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t count, size_t count_max, unsigned int seed)
{
    static const struct script_grammar grammar = {script_cluster_put_verb,
                                                  script_cluster_put_setting};
    return script_mutate(&grammar, (struct bytes_mut){data, count_max}, count, seed);
}
