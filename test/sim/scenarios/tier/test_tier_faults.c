/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tiered storage with a faulty object store: each kind of fault alone, and the random workload of
 * workload_tier.c.
 */
#include <inttypes.h>

#include "lib/case.h"
#include "sim/cluster/tier_fixture.h"
#include "sim/cluster_fuzz/fuzz.h"

enum { SEEDS = 4, SEEDS_MAX = 20, RECORDS = 100 };

static struct tiered *start_with_history(void)
{
    struct tiered *fixture = tiered_start((struct cluster_sim_options){0});
    CHECK_INT(tiered_create(fixture, 1, TIERED_SETTINGS), PYR_OK);
    CHECK_INT(tiered_produce(fixture, RECORDS), PYR_OK);
    tiered_run(fixture, 10000);
    CHECK(tiered_status(fixture).local_start > RECORDS / 2);
    return fixture;
}

TEST(tier_faults, failed_uploads_cost_nothing_and_leave_nothing)
{
    struct tiered *fixture = start_with_history();
    for (enum sim_store_effect effect = SIM_STORE_FAILS; effect <= SIM_STORE_HANGS; effect++) {
        int64_t uploaded = fixture->end;
        fixture->store->fault =
            (struct sim_store_fault){.effect = effect, .verbs = 1 << OBJECT_PUT};
        CHECK_INT(tiered_produce(fixture, RECORDS), PYR_OK);
        tiered_run(fixture, 10000);
        CHECK_INT(tiered_status(fixture).uploaded_end, uploaded);
        tiered_check_records(fixture, tiered_leader(fixture), 0);

        sim_store_heal(fixture->store);
        tiered_run(fixture, 20000);
        CHECK_INT(tiered_status(fixture).uploaded_end, fixture->end);
        CHECK(tiered_status(fixture).local_start > uploaded);
        CHECK(!bucket_find_orphan(&fixture->checker, &fixture->log));
    }
    uint64_t change_count = fixture->store->change_count;
    tiered_run(fixture, 70000);
    CHECK_INT(fixture->store->change_count, change_count);
    tiered_stop(fixture);
}

TEST(tier_faults, a_reverted_leader_never_replaces_a_key)
{
    struct tiered *fixture = tiered_start((struct cluster_sim_options){.takes_snapshots = true});
    CHECK_INT(tiered_create(fixture, 1, TIERED_SETTINGS), PYR_OK);
    tiered_run(fixture, 5000);
    int32_t leader = tiered_leader(fixture);
    CHECK_INT(tiered_produce(fixture, 3), PYR_OK);
    tiered_run(fixture, 900); /* The upload is about to start. */
    CHECK(cluster_sim_snapshot(fixture->cluster, leader));
    CHECK_INT(tiered_produce(fixture, 3), PYR_OK);
    tiered_run(fixture, 5000);

    fixture->is_damaged = true; /* The checker would believe the reverted leader. */
    for (int32_t number = 0; number < fixture->nodes; number++) {
        cluster_sim_crash(fixture->cluster, number);
    }
    uint64_t put_count = fixture->store->base.requests[OBJECT_PUT];
    cluster_sim_revert(fixture->cluster, leader);
    tiered_run(fixture, 1000);

    CHECK(fixture->store->base.requests[OBJECT_PUT] > put_count);
    CHECK_TEXT(fixture->store->overwritten, "");
    tiered_stop(fixture);
}

TEST(tier_faults, a_second_object_with_the_stamp_of_a_live_one_is_collected)
{
    struct tiered *fixture = start_with_history();
    char key[OBJECT_KEY_BYTES];
    tier_key_prefix(key, &fixture->log, 'd');
    const struct tier_key live = tier_key_parse(sim_store_nth(fixture->store, key, 0)->key);
    tier_key_data(key, &fixture->log, live.end - 1, live.stamp);
    sim_store_put(fixture->store, key, (struct bytes){(const uint8_t *)"x", 1});

    /* The next leader starts with a pass over all keys. */
    int32_t leader = tiered_leader(fixture);
    cluster_sim_crash(fixture->cluster, leader);
    cluster_sim_start(fixture->cluster, leader);
    tiered_run(fixture, 10000);
    CHECK_INT(tiered_produce(fixture, RECORDS), PYR_OK);
    tiered_run(fixture, 70000);

    CHECK(!sim_store_find(fixture->store, key));
    tiered_check_records(fixture, tiered_leader(fixture), 0);
    tiered_stop(fixture);
}

TEST(tier_faults, checker_notices_the_loss_of_any_object)
{
    struct tiered *fixture = start_with_history();
    for (size_t number = 0; number < sim_store_count(fixture->store, "topics/"); number++) {
        struct sim_object *object = sim_store_nth(fixture->store, "topics/", number);
        size_t bytes = object->data.count;
        object->data.count = 0;
        fixture->store->change_count++;
        const char *violation = bucket_check(&fixture->checker, fixture->cluster);
        CHECK(violation && strstr(violation, object->key));
        object->data.count = bytes;
    }
    tiered_stop(fixture);
}

static bool covers_tiering(const uint64_t *counts)
{
    bool is_covered = true;
    for (int count = FUZZ_COUNT_tier_puts; count <= FUZZ_COUNT_tier_trims; count++) {
        is_covered &= counts[count] > 0;
    }
    return is_covered;
}

TEST(tier_faults, random_faults_lose_no_record)
{
    uint64_t counts[FUZZ_COUNT_END] = {0};
    for (uint64_t run = 0; run < case_scale(SEEDS) || (run < SEEDS_MAX && !covers_tiering(counts));
         run++) {
        struct fuzz_options options;
        struct fuzz_result result;
        fuzz_options_draw(FUZZ_TIERED_SEEDS + case_seed(run) % FUZZ_TIERED_SEEDS, &options);
        print_message("seed %" PRIu64 "\n", options.seed);

        fuzz_run(&options, &result);

        CHECK_TEXT(result.violation, "");
        for (int count = 0; count < FUZZ_COUNT_END; count++) {
            counts[count] += result.counts[count];
        }
    }
    CHECK_REACHED(covers_tiering(counts));
}
