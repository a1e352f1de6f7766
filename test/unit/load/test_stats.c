/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of load/stats.c: each operation is counted once, in the right second, and not during the
 * warm-up.
 */
#include "base/assert.h"
#include "lib/case.h"
#include "load/stats.h"

#define SECOND UINT64_C(1000000000)

struct fixture {
    struct load_options options;
    struct load_stats *stats;
    struct load_result *result;
};

static struct fixture set_up(void)
{
    struct fixture fixture = {.options = {.mode = LOAD_MODE_MIXED, .threads = 1, .readers = 1}};
    CHECK_INT(load_stats_create(&fixture.options, &fixture.stats, nullptr), PYR_OK);
    fixture.result = calloc(1, sizeof *fixture.result);
    CHECK(fixture.result != nullptr);
    ASSERT(fixture.stats !=
           nullptr); /* The linter does not know that a failed check ends a test. */
    fixture.stats->start_ns = 100 * SECOND;
    return fixture;
}

static void tear_down(struct fixture *fixture)
{
    free(fixture->result);
    load_stats_destroy(fixture->stats);
}

/* The report's total must be the sum of its seconds. */
TEST(load_stats, puts_each_operation_into_one_second_of_its_role)
{
    struct fixture fixture = set_up();
    struct load_lane *writer = &fixture.stats->lanes[0];
    struct load_lane *reader = &fixture.stats->lanes[1];
    uint64_t start = fixture.stats->start_ns;

    load_stats_record(writer, 10, 1000, start, start + 5);
    load_stats_collect(fixture.stats, fixture.result, start + SECOND, 0);
    load_stats_record(writer, 1, 100, start + SECOND, start + SECOND + 7);
    load_stats_record(reader, 2, 200, start + SECOND, start + SECOND + 9);
    load_stats_finish(fixture.stats, fixture.result);

    const struct load_totals *writes = &fixture.result->tallies[LANE_ROLE_WRITER];
    const struct load_totals *reads = &fixture.result->tallies[LANE_ROLE_READER];
    CHECK_INT(writes->records, 11);
    CHECK_INT(writes->bytes, 1100);
    CHECK_INT(writes->latency.count, 2);
    CHECK_INT(writes->latency.max, 7);
    CHECK_INT(writes->sample_count, 2);
    CHECK_INT(writes->samples[0].records, 10);
    CHECK_INT(writes->samples[1].records, 1);
    CHECK_INT(reads->records, 2);
    tear_down(&fixture);
}

/* A day-long run must keep both its beginning and its worst latency. */
TEST(load_stats, keeps_a_long_run_as_a_whole)
{
    enum { SECONDS = 2 * LOAD_SAMPLES_MAX + 10 };
    struct fixture fixture = set_up();
    struct load_lane *writer = &fixture.stats->lanes[0];
    const struct load_totals *writes = &fixture.result->tallies[LANE_ROLE_WRITER];
    uint64_t now = fixture.stats->start_ns;
    uint64_t records = 0;
    uint64_t worst = 0;

    for (int count = 0; count < SECONDS; count++) {
        load_stats_record(writer, 1, 100, now, now + (count == 77 ? 5000 : 50));
        now += SECOND;
        load_stats_collect(fixture.stats, fixture.result, now, 0);
    }
    CHECK_INT(writes->latest.records, 1);
    load_stats_finish(fixture.stats, fixture.result);

    uint64_t end_ns = 0;
    for (uint64_t index = 0; index < writes->sample_count; index++) {
        const struct load_sample *sample = &writes->samples[index];
        CHECK_INT(sample->end_ns, end_ns + sample->duration_ns);
        end_ns = sample->end_ns;
        records += sample->records;
        worst = sample->max_ns > worst ? sample->max_ns : worst;
    }
    CHECK_INT(records, SECONDS);
    CHECK_INT(end_ns, SECONDS * SECOND);
    CHECK_INT(worst, 5000);
    CHECK(writes->sample_count > LOAD_SAMPLES_MAX / 3);
    CHECK(writes->sample_count < LOAD_SAMPLES_MAX);
    tear_down(&fixture);
}

/* Otherwise every result would include cold caches and file creation. */
TEST(load_stats, discards_the_warm_up)
{
    struct fixture fixture = set_up();
    struct load_lane *writer = &fixture.stats->lanes[0];
    uint64_t start = fixture.stats->start_ns;
    uint64_t warm = start + SECOND;

    load_stats_record(writer, 10, 1000, start, start + 5);
    load_stats_collect(fixture.stats, fixture.result, start + SECOND / 2, warm);
    CHECK(!fixture.result->is_warm);
    load_stats_record(writer, 10, 1000, start, start + 5);
    load_stats_collect(fixture.stats, fixture.result, warm, warm);
    CHECK(fixture.result->is_warm);
    load_stats_record(writer, 3, 300, warm, warm + 5);
    load_stats_finish(fixture.stats, fixture.result);

    CHECK_INT(fixture.result->tallies[LANE_ROLE_WRITER].records, 3);
    CHECK_INT(fixture.result->tallies[LANE_ROLE_WRITER].begin_ns, warm);
    tear_down(&fixture);
}

/* The first error is the cause, and later ones are its consequences. */
TEST(load_stats, keeps_the_first_failure_and_stops_all)
{
    struct fixture fixture = set_up();
    const struct pyr_error first = {.code = PYR_ERR_IO, .message = "first"};
    const struct pyr_error second = {.code = PYR_ERR_FAILED, .message = "second"};
    struct pyr_error error;
    CHECK(!load_stats_failure(fixture.stats, &error));

    load_stats_fail(fixture.stats, &first);
    load_stats_fail(fixture.stats, &second);

    CHECK(load_stats_failure(fixture.stats, &error));
    CHECK_TEXT(error.message, "first");
    CHECK(atomic_load(&fixture.stats->must_stop));
    tear_down(&fixture);
}
