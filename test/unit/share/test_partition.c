/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the states of records in a share partition (share/partition.c).
 */
#include <inttypes.h>

#include "base/prng.h"
#include "base/strbuf.h"
#include "io/budget.h"
#include "lib/io_case.h"
#include "share/partition.h"

enum { LOCK_NS = 100, ALICE = 1, BOB = 2 };

/* A share partition over a log whose batches all have `batch_records` records. */
struct fixture {
    struct share_partition share;
    uint64_t now_ns;
    int64_t batch_records;
    bool is_exact;
    uint32_t range_count;
    struct share_range ranges[SHARE_WINDOW_MAX];
    uint8_t stored[SHARE_RUNS_BYTES_MAX];
    char text[128];
};

static struct fixture *fixture_create(void)
{
    struct fixture *fixture = calloc(1, sizeof *fixture);
    ASSERT(fixture);

    fixture->batch_records = 10;
    fixture->share = (struct share_partition){
        .io = case_io(),
        .account = ALICE,
        .rules = {.lock_ns = LOCK_NS, .delivery_limit = 5, .locks_max = 25}};
    CHECK(share_partition_load(&fixture->share, 0, (struct bytes){0}, INT64_MAX));
    return fixture;
}

static void fixture_destroy(struct fixture *fixture)
{
    share_partition_clear(&fixture->share);
    io_destroy(fixture->share.io);
    free(fixture);
}

/* Fetch from the batch at @first on. Return the ranges as "first-last:count ". */
static const char *fetch_at(struct fixture *fixture, uint64_t owner, int64_t count, int64_t first)
{
    struct strbuf text = strbuf_of(fixture->text, sizeof fixture->text);
    struct share_acquisition acquisition = {.caller = {owner, fixture->now_ns},
                                            .records_max = count,
                                            .is_exact = fixture->is_exact,
                                            .ranges = fixture->ranges};

    share_acquisition_begin(&acquisition, &fixture->share, fixture->share.available);
    for (; !acquisition.is_full; first += fixture->batch_records) {
        (void)share_acquisition_add(&acquisition, first, first + fixture->batch_records);
    }
    CHECK(share_acquisition_end(&acquisition, true));
    fixture->range_count = acquisition.range_count;
    for (uint32_t index = 0; index < acquisition.range_count; index++) {
        const struct share_range range = fixture->ranges[index];
        strbuf_format(&text, "%" PRId64 "-%" PRId64 ":%d ", range.first, range.last,
                      range.delivery_count);
    }
    return fixture->text;
}

static const char *fetch(struct fixture *fixture, uint64_t owner, int64_t count)
{
    int64_t offset = fixture->share.available;

    return fetch_at(fixture, owner, count, offset - (offset % fixture->batch_records));
}

static enum pyr_err ack_each(struct fixture *fixture, uint64_t owner, struct share_ack range)
{
    TRY(share_acks_check(&range, 1, true, nullptr));
    return share_partition_acknowledge(
        &fixture->share, (struct share_caller){owner, fixture->now_ns}, &range, 1, nullptr);
}

static enum pyr_err ack(struct fixture *fixture,
                        uint64_t owner,
                        int64_t first,
                        int64_t last,
                        int8_t type)
{
    return ack_each(fixture, owner, (struct share_ack){first, last, &type, 1});
}

static void advance(struct fixture *fixture, uint64_t ns)
{
    fixture->now_ns += ns;
    share_partition_release(&fixture->share, (struct share_caller){.now_ns = fixture->now_ns});
}

static void reload(struct fixture *fixture, int64_t log_end)
{
    const struct bytes runs = share_partition_encode(&fixture->share, fixture->stored);
    int64_t start = fixture->share.start;
    bool has_archiving = false;

    CHECK(share_runs_check(start, runs, &has_archiving));
    CHECK_INT(has_archiving, fixture->share.archiving_count > 0);
    share_partition_clear(&fixture->share);
    CHECK(share_partition_load(&fixture->share, start, runs, log_end));
}

TEST(share_partition, limits_round_up_to_a_batch_unless_exact)
{
    struct fixture *fixture = fixture_create();

    CHECK_TEXT(fetch(fixture, ALICE, 3), "0-9:1 ");
    CHECK_TEXT(fetch(fixture, BOB, 100), "10-29:1 "); /* SHR-1 */
    CHECK_INT(ack(fixture, BOB, 10, 29, SHARE_ACCEPT), PYR_OK);
    CHECK(share_partition_is_full(&fixture->share));
    CHECK_TEXT(fetch(fixture, BOB, 100), "");
    CHECK_INT(ack(fixture, ALICE, 0, 9, SHARE_ACCEPT), PYR_OK);
    CHECK_INT(fixture->share.start, 30);
    fixture->is_exact = true;
    CHECK_TEXT(fetch(fixture, ALICE, 3), "30-32:1 ");
    CHECK_TEXT(fetch(fixture, BOB, 100), "33-54:1 ");
    fixture_destroy(fixture);
}

TEST(share_partition, acknowledgements_apply_together_or_not_at_all)
{
    struct fixture *fixture = fixture_create();
    const int8_t types[] = {SHARE_ACCEPT, SHARE_RELEASE, SHARE_REJECT, SHARE_GAP};
    const struct share_ack reversed[] = {{4, 5, types, 1}, {2, 3, types, 1}};

    CHECK_INT(ack(fixture, ALICE, 0, INT64_MAX, SHARE_ACCEPT), PYR_ERR_CONDITION);
    (void)fetch(fixture, ALICE, 1);
    (void)fetch(fixture, BOB, 1);
    CHECK_INT(ack(fixture, ALICE, 0, 10, SHARE_ACCEPT), PYR_ERR_CONDITION);
    CHECK_INT(ack(fixture, ALICE, INT64_MAX, INT64_MAX, SHARE_ACCEPT), PYR_ERR_CONDITION);
    CHECK_INT(ack(fixture, BOB, 10, INT64_MAX, SHARE_ACCEPT), PYR_ERR_INVALID);
    CHECK_INT(ack(fixture, ALICE, INT64_MIN, 1, SHARE_ACCEPT), PYR_ERR_INVALID);
    CHECK_INT(ack(fixture, ALICE, 2, 1, SHARE_ACCEPT), PYR_ERR_INVALID);
    CHECK_INT(ack(fixture, ALICE, 0, 1, 5), PYR_ERR_INVALID);
    CHECK_INT(ack_each(fixture, ALICE, (struct share_ack){0, 4, types, 4}), PYR_ERR_INVALID);
    CHECK_INT(ack_each(fixture, ALICE, (struct share_ack){0, 0, nullptr, 0}), PYR_ERR_INVALID);
    CHECK_INT(share_acks_check(reversed, 2, true, nullptr), PYR_ERR_INVALID);
    CHECK_INT(fixture->share.acquired_count, 20);
    CHECK_INT(fixture->share.sequence, 0);

    CHECK_INT(ack_each(fixture, ALICE, (struct share_ack){0, 3, types, 4}), PYR_OK);
    CHECK_INT(fixture->share.finished_count, 2);
    CHECK_INT(ack(fixture, ALICE, 0, 0, SHARE_ACCEPT), PYR_OK); /* It is below the start. */
    CHECK_INT(ack(fixture, ALICE, 2, 2, SHARE_ACCEPT), PYR_ERR_CONDITION);
    CHECK_TEXT(fetch(fixture, BOB, 2), "1-1:2 20-29:1 ");
    fixture_destroy(fixture);
}

TEST(share_partition, locks_expire_unless_renewed)
{
    struct fixture *fixture = fixture_create();

    (void)fetch(fixture, ALICE, 1);
    advance(fixture, LOCK_NS - 1);
    CHECK_INT(ack(fixture, ALICE, 4, 5, SHARE_RENEW), PYR_OK);
    CHECK_INT(fixture->share.sequence, 0);
    advance(fixture, 1);
    CHECK_INT(fixture->share.events.expired, 8);
    CHECK_TEXT(fetch(fixture, BOB, 1), "0-3:2 6-9:2 ");
    share_partition_release(&fixture->share, (struct share_caller){ALICE, fixture->now_ns});
    CHECK_TEXT(fetch(fixture, BOB, 1), "4-5:2 ");
    fixture_destroy(fixture);
}

TEST(share_partition, a_failing_record_is_isolated_and_awaits_its_dead_letter)
{
    const char *const deliveries[] = {"0-9:1 ", "0-9:2 ", "0-9:3 ", "0-4:4 ", "0-0:5 "};
    struct fixture *fixture = fixture_create();
    struct dead_letter records[4];

    fixture->share.rules.has_dead_letters = true;
    for (size_t index = 0; index < COUNT_OF(deliveries); index++) {
        CHECK_TEXT(fetch(fixture, ALICE, 1), deliveries[index]);
        advance(fixture, LOCK_NS);
    }
    CHECK_TEXT(fetch(fixture, ALICE, 1), "1-1:5 ");
    CHECK_INT(ack(fixture, ALICE, 1, 1, SHARE_REJECT), PYR_OK);
    share_partition_trim(&fixture->share, 1000000);
    reload(fixture, INT64_MAX);
    CHECK_INT(fixture->share.start, 0); /* SHR-4 */
    CHECK_INT(share_partition_list_archiving(&fixture->share, records, 4), 2);
    CHECK(records[0].delivery_count == 5 && !records[0].is_rejected && records[1].is_rejected);
    share_partition_archive(&fixture->share, records, 2);
    CHECK_INT(fixture->share.start, 1000000);
    fixture_destroy(fixture);
}

TEST(share_partition, gaps_and_huge_batches_take_bounded_space)
{
    struct fixture *fixture = fixture_create();
    const int64_t first = INT64_C(10000000000);
    int8_t *types = (int8_t *)fixture->stored;
    const struct share_ack all = {first, first + SHARE_WINDOW_MAX - 1, types, SHARE_WINDOW_MAX};

    fixture->batch_records = INT32_MAX;
    CHECK_TEXT(fetch_at(fixture, ALICE, 1, first), "10000000000-10000032767:1 ");
    for (int index = 0; index < SHARE_WINDOW_MAX; index++) {
        types[index] = (int8_t)(index % 2 ? SHARE_ACCEPT : SHARE_RELEASE);
    }
    budget_configure(fixture->share.io, (struct budget_options){64 * MIB, .is_exact = true});
    budget_charge(fixture->share.io, ALICE, MEMORY_GROUPS, 16 * MIB);
    CHECK_INT(ack_each(fixture, ALICE, all), PYR_ERR_NO_MEMORY);
    budget_charge(fixture->share.io, ALICE, MEMORY_GROUPS, -16 * (int64_t)MIB);
    CHECK_INT(ack_each(fixture, ALICE, all), PYR_OK);
    reload(fixture, INT64_MAX);
    CHECK_INT(fixture->share.run_count, SHARE_WINDOW_MAX);

    reload(fixture, first + 1); /* The log has lost records, and will reuse their offsets. */
    CHECK_INT(fixture->share.end, first + 1);
    reload(fixture, 7);
    CHECK_INT(fixture->share.start, 7);
    fixture_destroy(fixture);
}

TEST(share_partition, malformed_runs_are_refused)
{
    /* No state, a negative length, a lock, an unknown state, and records beyond the window. */
    const char *const runs[] = {"\x02", "\x01\x40", "\x02\x21", "\x02\xe1", "\x82\x80\x04\x01"};
    bool has_archiving = false;

    for (size_t index = 0; index < COUNT_OF(runs); index++) {
        CHECK(!share_runs_check(0, bytes_of_text(runs[index]), &has_archiving));
    }
    CHECK(share_runs_check(0, bytes_of_text("\x02\x01"), &has_archiving));
    CHECK(!share_runs_check(INT64_MAX, bytes_of_text("\x02\x01"), &has_archiving));
    CHECK(!share_runs_check(-1, (struct bytes){0}, &has_archiving));
}

/* -- A comparison with a model that has one entry for each offset -- */

enum { MODEL_RECORDS = 400 };

struct model_record {
    uint64_t owner;
    int count;
    bool is_finished;
};

static void model_fetch(struct fixture *fixture, struct model_record *model, uint64_t owner)
{
    (void)fetch(fixture, owner, 4);
    for (uint32_t index = 0; index < fixture->range_count; index++) {
        const struct share_range range = fixture->ranges[index];
        for (int64_t offset = range.first; offset <= range.last; offset++) {
            CHECK(model[offset].owner == 0 && !model[offset].is_finished);
            model[offset].owner = owner;
            model[offset].count++;
            CHECK_INT(range.delivery_count, model[offset].count);
        }
    }
}

static void model_reload(struct fixture *fixture, struct model_record *model)
{
    for (int64_t offset = 0; offset < fixture->share.end; offset++) {
        CHECK(offset >= fixture->share.start || model[offset].is_finished);
        model[offset].count -= model[offset].owner != 0;
        model[offset].owner = 0;
    }
    reload(fixture, INT64_MAX);
}

TEST(share_partition, matches_a_model)
{
    struct fixture *fixture = fixture_create();
    struct model_record model[2 * MODEL_RECORDS] = {{0}};
    struct prng prng = prng_of(case_seed(1), 0);

    for (int step = 1; fixture->share.start < MODEL_RECORDS; step++) {
        uint64_t owner = ALICE + (prng_next(&prng) % 2);
        int64_t offset = fixture->share.start + (int64_t)(prng_next(&prng) % 30);
        int8_t type = (int8_t)(prng_next(&prng) % 3 ? SHARE_RELEASE : SHARE_ACCEPT);
        bool holds = model[offset].owner == owner;
        CHECK(step < 100000);
        CHECK_INT(ack(fixture, owner, offset, offset, type), holds ? PYR_OK : PYR_ERR_CONDITION);
        if (holds) {
            model[offset].owner = 0;
            model[offset].is_finished = type == SHARE_ACCEPT || model[offset].count == 5;
        }
        fixture->is_exact = step % 2 == 0;
        if (step % 5 == 0) {
            model_fetch(fixture, model, owner);
        } else if (step % 97 == 0) {
            model_reload(fixture, model);
        }
    }
    fixture_destroy(fixture);
}

TEST(share_partition, doubles_the_delay_of_each_redelivery)
{
    static const uint64_t delays_ns[] = {10, 20, 30, 30};
    struct fixture *fixture = fixture_create();
    fixture->share.rules.backoff_ns = 10;
    fixture->share.rules.backoff_ns_max = 30;
    fixture->share.rules.locks_max = 1;
    fixture->is_exact = true;

    for (size_t index = 0; index < COUNT_OF(delays_ns); index++) {
        CHECK(fetch(fixture, ALICE, 1)[0]);
        CHECK_INT(fixture->ranges[0].delivery_count, index + 1);
        if (index % 2 == 0) {
            CHECK_INT(ack(fixture, ALICE, 0, 0, SHARE_RELEASE), PYR_OK);
        } else {
            advance(fixture, LOCK_NS);
        }
        advance(fixture, delays_ns[index] - 1);
        CHECK_TEXT(fetch(fixture, BOB, 1), "");
        CHECK_INT(ack(fixture, ALICE, 0, 0, SHARE_ACCEPT), PYR_ERR_CONDITION);
        advance(fixture, 1);
    }
    CHECK_TEXT(fetch(fixture, BOB, 1), "0-0:5 ");
    CHECK_INT(ack(fixture, BOB, 0, 0, SHARE_RELEASE), PYR_OK);
    CHECK_INT(fixture->share.start, 1); /* The last failure is not delayed. */

    CHECK_TEXT(fetch(fixture, BOB, 1), "1-1:1 ");
    CHECK_INT(ack(fixture, BOB, 1, 1, SHARE_RELEASE), PYR_OK);
    reload(fixture, INT64_MAX);
    CHECK_TEXT(fetch(fixture, BOB, 1), "1-1:2 ");
    fixture_destroy(fixture);
}
