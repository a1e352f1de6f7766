/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of load/tune_search.c with synthetic measurements. cluster/test_tuning.py covers
 * load/tune.c.
 */
#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "lib/case.h"
#include "load/tune_search.h"

/* A simulated machine on which a run takes one unit of time. */
struct machine {
    struct prng prng;
    double noise;
    double drift;        /* Each run is faster than the last by this fraction. */
    double cache_gain;   /* The effect of the write cache. */
    double relaxed_gain; /* The effect of acknowledging before fsync, per ms of the interval. */
    int gain_runs;       /* If not 0, the effects vanish after this many runs. */
    int64_t failing_shards;
    uint64_t limit;
    bool may_weaken;
    const char *only;
    int verdicts[TUNE_NO_TIME + 1];
    char text[512];
};

static double measure(struct tune_search *search, const struct config *config, const char *)
{
    struct machine *machine = search->ctx;
    search->elapsed_ns++;
    CHECK(search->elapsed_ns <= search->limit_ns);
    double score = 1;
    if (machine->gain_runs == 0 || search->run_count < machine->gain_runs) {
        int64_t unsynced_ms =
            config->topic.sync == PYR_SYNC_ALWAYS ? 0 : config->topic.sync_interval_ms;
        score += config->node.cache_enabled ? machine->cache_gain : 0;
        score += machine->relaxed_gain * (double)unsynced_ms;
    }
    for (int run = 0; run < search->run_count; run++) {
        score *= 1 + machine->drift;
    }
    bool fails = machine->failing_shards > 0 && config->node.shards == machine->failing_shards;
    return fails ? 0 : score * (1 + machine->noise * prng_unit(&machine->prng));
}

static void tried(struct tune_search *search, const struct tune_comparison *comparison)
{
    struct machine *machine = search->ctx;
    machine->verdicts[comparison->verdict]++;
    for (int index = 1; index < comparison->pair_count; index++) {
        CHECK(comparison->pairs[index - 1].gain <= comparison->pairs[index].gain);
    }
}

static enum tune_verdict tune(struct machine *machine, const char *text, uint64_t seed)
{
    struct tune_search *search = calloc(1, sizeof *search);
    if (!search) {
        abort();
    }
    machine->prng = prng_of(case_seed(seed), 0);
    search->limit_ns = machine->limit ? machine->limit : 1000;
    search->may_weaken = machine->may_weaken;
    search->only = machine->only;
    search->ctx = machine;
    search->measure = measure;
    search->tried = tried;
    memcpy(search->original.text, text, strlen(text) + 1);
    enum tune_verdict verdict = tune_search_run(search);
    memcpy(machine->text, search->best.text, sizeof machine->text - 1);
    free(search);
    CHECK((verdict == TUNE_BETTER) == (strcmp(machine->text, text) != 0));
    return verdict;
}

#define CACHE(enabled)                                          \
    "// caf\xc3\xa9\n{\"node\": {\"cluster_nodes\": [1, 2]},\n" \
    "\"storage\": {\"cache_config\": {\"enabled\": " enabled "}}} // end"

TEST(tune_search, changes_nothing_on_noise_or_drift)
{
    struct machine noisy = {.noise = 3};
    int fooled_count = 0;
    for (uint64_t seed = 0; seed < 50; seed++) {
        fooled_count += tune(&noisy, "{}", seed) != TUNE_NO_GAIN;
    }
    CHECK(fooled_count <= 1);               /* No statistical test can rule out a lucky series. */
    CHECK(noisy.verdicts[TUNE_BETTER] > 0); /* The confirmation had lucky changes to reject. */
    CHECK_INT(tune(&(struct machine){.drift = 0.1}, "{}", 1), TUNE_NO_GAIN);
    CHECK_INT(tune(&(struct machine){.cache_gain = 0.04}, CACHE("false"), 1), TUNE_NO_GAIN);
}

TEST(tune_search, finds_a_gain_and_keeps_the_rest_of_the_file)
{
    struct machine machine = {.noise = 0.2, .cache_gain = 0.3, .failing_shards = 2};
    CHECK_INT(tune(&machine, CACHE("false"), 1), TUNE_BETTER);
    CHECK_TEXT(machine.text, CACHE("true"));
    CHECK_INT(machine.verdicts[TUNE_FAILED], 1);
    CHECK_INT(tune(&machine, "{\"storage\": {\"shards\": 2}}", 1), TUNE_FAILED);
}

TEST(tune_search, indents_new_keys)
{
    struct machine machine = {.relaxed_gain = 1, .may_weaken = true, .only = "defaults.sync"};
    CHECK_INT(tune(&machine, "{}", 1), TUNE_BETTER);
    CHECK_TEXT(machine.text,
               "{\n  \"topics\": {\n    \"defaults\": {\n"
               "      \"sync_interval_ms\": 50,\n      \"sync\": \"batch\"\n    }\n  }\n}");
    CHECK_INT(tune(&machine, "{\n \"topics\": {\"defaults\": { \"sync\": \"batch\"}}}", 1),
              TUNE_BETTER);
    CHECK_TEXT(machine.text, "{\n \"topics\": {\"defaults\": {\n"
                             "   \"sync_interval_ms\": 50,\n   \"sync\": \"batch\"}}}");
}

TEST(tune_search, confirms_in_fresh_runs)
{
    struct machine machine = {.cache_gain = 1, .gain_runs = 1 + 10 + 16, .only = "enabled"};
    CHECK_INT(tune(&machine, CACHE("false"), 1), TUNE_NO_GAIN);
    machine.gain_runs += 2; /* Nine wins instead of eight. */
    CHECK_INT(tune(&machine, CACHE("false"), 1), TUNE_BETTER);
}

TEST(tune_search, leaves_time_for_the_confirmation)
{
    struct machine machine = {.cache_gain = 1, .limit = 40};
    CHECK_INT(tune(&machine, CACHE("false"), 1), TUNE_BETTER);
    CHECK(machine.verdicts[TUNE_NO_TIME] > 0);
    machine.limit = 30;
    CHECK_INT(tune(&machine, CACHE("false"), 1), TUNE_NO_TIME);
}

TEST(tune_search, weakens_durability_only_if_allowed)
{
    static const char *const texts[] = {
        "{}",
        "{\"topics\": {\"defaults\": {\"sync\": \"batch\"}}}",
        "{\"storage\": {\"segment_config\": {\"sync_on_write\": true}}}",
        /* In these two, a cache setting selects the sync policy or its interval. */
        ("{\"storage\": {\"segment_config\": {\"sync_on_write\": false},"
         "\"cache_config\": {\"enabled\": false}}}"),
        ("{\"storage\": {\"segment_config\": {\"sync_on_write\": false},"
         "\"cache_config\": {\"max_buffer_time_ms\": 1}}}"),
    };
    for (size_t index = 0; index < COUNT_OF(texts); index++) {
        struct machine machine = {.relaxed_gain = 1};
        CHECK_INT(tune(&machine, texts[index], 1), TUNE_NO_GAIN);
        machine.may_weaken = true;
        CHECK_INT(tune(&machine, texts[index], 1), TUNE_BETTER);
    }
}
