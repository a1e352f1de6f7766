/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the memory budget.
 */
#include "base/time_units.h"
#include "io/budget.h"
#include "io/memory.h"
#include "lib/case.h"
#include "sim/io/io.h"

enum { ALICE = 11, BOB = 12, CAROL = ALICE + 1024 /* In the same bucket as ALICE. */ };

#define LIMIT       (128 * MIB)
#define USABLE      (112 * MIB)
#define STATE_BYTES (58 * MIB)
#define STEP        (64 * KIB)

static struct sim_disk *disk;
static struct sim *sim;
static struct io *io;

static void start(void)
{
    disk = sim_disk_create();
    sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    io = sim_io(sim);
    budget_configure(io, (struct budget_options){.bytes_max = LIMIT, .is_exact = true});
}

/* Change what @account holds, as if it allocated or freed @bytes. */
static void hold(uint64_t account, enum memory_use use, int64_t bytes)
{
    budget_count_external(io, MEMORY_EXTERNAL_LIBRARIES, bytes);
    budget_charge(io, account, use, bytes);
}

/* Let @account take all that it may, and return how much that was. */
static int64_t fill(uint64_t account, enum memory_use use)
{
    int64_t bytes = 0;

    while (budget_admits(io, account, use, STEP)) {
        hold(account, use, STEP);
        bytes += STEP;
    }
    CHECK(budget_available(io, account, use) < STEP);
    return bytes;
}

static void stop(void)
{
    struct budget_account account;

    while (budget_read_accounts(io, &account, 1) > 0) {
        for (enum memory_use use = 0; use < MEMORY_USE_COUNT; use++) {
            hold(account.id, use, -(int64_t)account.uses[use]);
        }
    }
    CHECK_INT(budget_read(io).bytes, 0);
    sim_destroy(sim);
    sim_disk_destroy(disk);
}

static bool is_near(int64_t bytes, int64_t expected)
{
    return bytes > expected - (2 * STEP) && bytes <= expected + STEP;
}

TEST(budget, one_user_gets_seven_eighths_and_leaves_space_for_others)
{
    start();
    CHECK(is_near(fill(ALICE, MEMORY_REQUESTS), USABLE / 8 * 7));
    CHECK_INT(budget_excess(io, ALICE, MEMORY_REQUESTS), 0);
    CHECK(!budget_admits(io, ALICE, MEMORY_WORKERS, STEP)); /* All work shares one share. */

    CHECK(is_near(fill(CAROL, MEMORY_REQUESTS), USABLE / 8 / 8 * 7));
    CHECK(budget_admits(io, BOB, MEMORY_REQUESTS, MIB));
    CHECK(budget_excess(io, ALICE, MEMORY_REQUESTS) > 8 * MIB);
    CHECK_INT(budget_excess(io, CAROL, MEMORY_REQUESTS), 0);

    hold(ALICE, MEMORY_REQUESTS, -(int64_t)budget_excess(io, ALICE, MEMORY_REQUESTS));
    CHECK_INT(budget_excess(io, ALICE, MEMORY_REQUESTS), 0);
    stop();
}

TEST(budget, a_node_that_is_full_of_state_still_takes_requests)
{
    start();
    CHECK(is_near(fill(ALICE, MEMORY_OFFSETS), STATE_BYTES / 8 * 7));
    CHECK(!budget_admits(io, ALICE, MEMORY_PRODUCERS, STEP));
    CHECK(budget_admits(io, BOB, MEMORY_PRODUCERS, MIB));
    CHECK(budget_admits(io, ALICE, MEMORY_REQUESTS, 32 * MIB));
    stop();
}

TEST(budget, the_margin_is_bounded_for_each_account_and_for_the_node)
{
    start();
    uint64_t margin = budget_margin_bytes(io);
    (void)fill(ALICE, MEMORY_OFFSETS);
    CHECK(budget_admits_margin(io, ALICE, MEMORY_OPEN_TRANSACTIONS, margin));
    hold(ALICE, MEMORY_OPEN_TRANSACTIONS, (int64_t)margin);
    CHECK(!budget_admits_margin(io, ALICE, MEMORY_OPEN_TRANSACTIONS, 1));

    hold(BOB, MEMORY_OFFSETS, (int64_t)(budget_read(io).state_bytes_free + (margin / 2)));
    CHECK(budget_admits_margin(io, BOB, MEMORY_OPEN_TRANSACTIONS, margin / 2));
    CHECK(!budget_admits_margin(io, BOB, MEMORY_OPEN_TRANSACTIONS, margin));
    stop();
}

TEST(budget, work_gives_way_to_state)
{
    start();
    (void)fill(ALICE, MEMORY_REQUESTS);
    CHECK(budget_admits(io, BOB, MEMORY_GROUPS, 40 * MIB));
    hold(BOB, MEMORY_GROUPS, 15 * MIB);
    CHECK(budget_excess(io, ALICE, MEMORY_REQUESTS) > 12 * MIB);
    CHECK(!budget_admits(io, BOB, MEMORY_REQUESTS, KIB));
    CHECK(budget_admits_reserve(io, MIB) && !budget_admits_reserve(io, 8 * MIB));
    stop();
}

TEST(budget, the_largest_holder_makes_space_for_a_large_request)
{
    start();
    (void)fill(ALICE, MEMORY_REQUESTS);
    CHECK(!budget_admits(io, BOB, MEMORY_REQUESTS, 24 * MIB));
    hold(ALICE, MEMORY_REQUESTS, -(int64_t)budget_excess(io, ALICE, MEMORY_REQUESTS));
    CHECK(!budget_admits(io, ALICE, MEMORY_REQUESTS, STEP));
    CHECK(budget_admits(io, BOB, MEMORY_REQUESTS, 24 * MIB));

    sim_advance(sim, NS_PER_S); /* Bob has lost interest. */
    CHECK(budget_admits(io, ALICE, MEMORY_REQUESTS, 16 * MIB));
    stop();
}

TEST(budget, caches_take_half_of_what_is_left)
{
    start();
    CHECK_INT(budget_cache_bytes(io, 0), USABLE / 2);
    hold(ACCOUNT_NODE, MEMORY_CACHES, USABLE / 2);
    CHECK_INT(budget_cache_bytes(io, 10 * MIB), 10 * MIB);

    budget_count_external(io, MEMORY_EXTERNAL_PROCESSES, USABLE / 2);
    CHECK_INT(budget_cache_bytes(io, 10 * MIB), 5 * MIB);
    budget_count_external(io, MEMORY_EXTERNAL_PROCESSES, -USABLE / 2);
    hold(ACCOUNT_NODE, MEMORY_CACHES, -USABLE / 2);
    stop();
}

TEST(budget, state_must_fit_the_fullest_node)
{
    start();
    budget_set_peers(io, (struct budget_peers){.bytes_max = 64 * MIB, .state_bytes_max = 8 * MIB});
    CHECK_INT(budget_cluster_limit(io), 64 * MIB);
    CHECK(is_near(fill(ALICE, MEMORY_TABLES), 7 * MIB)); /* BGT-3 */
    CHECK(is_near((int64_t)budget_read(io).state_bytes_free, STATE_BYTES - (7 * MIB)));
    stop();
}

TEST(budget, allocations_fail_at_the_limit_and_large_ones_first)
{
    start();
    budget_count_external(io, MEMORY_EXTERNAL_OVERHEAD, 120 * MIB);
    void *large = io_alloc_raw(io, MIB, 1);
    CHECK(large && budget_read(io).bytes > 121 * MIB);
    CHECK(!io_alloc_raw(io, MIB, 1)); /* BGT-1 */
    void *small = io_alloc(io, KIB, 1);
    CHECK(small);
    budget_count_external(io, MEMORY_EXTERNAL_OVERHEAD, 3 * MIB);
    CHECK(!io_alloc(io, KIB, 1));

    io_free(io, large);
    io_free(io, small);
    budget_count_external(io, MEMORY_EXTERNAL_OVERHEAD, -123 * MIB);
    stop();
}

TEST(budget, reports_the_largest_accounts_by_name)
{
    struct budget_account rows[2];

    start();
    hold(ALICE, MEMORY_GROUPS, 100);
    hold(BOB, MEMORY_GROUPS, 200);
    hold(CAROL, MEMORY_GROUPS, 150);
    hold(CAROL, MEMORY_REQUESTS, 150);
    budget_name_account(io, CAROL, bytes_of_text("carol"));

    CHECK_INT(budget_read_accounts(io, rows, 2), 2);
    CHECK_TEXT(rows[0].name, "carol");
    CHECK(rows[0].bytes == 300 && rows[0].uses[MEMORY_REQUESTS] == 150);
    CHECK(rows[1].id == BOB && rows[1].name[0] == '\0');
    CHECK_INT(budget_read(io).uses[MEMORY_GROUPS], 450);
    stop();
}
