/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests chunk allocation in partition/cache/chunk_alloc.c: memory reuse across chunk sizes, and
 * both memory limits.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/prng.h"
#include "io/budget.h"
#include "io/testing.h"
#include "lib/io_case.h"
#include "partition/cache/chunk_alloc.h"

#define KIBI ((size_t)1 << 10)
#define MEBI ((size_t)1 << 20)

/* Just over 1 MiB, like a batch with 1 MiB of records plus its header. */
#define LARGE_BYTES (CACHE_CHUNK_BYTES_MAX + 100)

struct fixture {
    struct io *io;
    struct cache cache;
    struct cache_log log;
    struct prng prng;
    int64_t offset;
};

static void fixture_open(struct fixture *fixture, uint64_t bytes_max, uint64_t seed)
{
    *fixture = (struct fixture){.prng = prng_of(case_seed(seed), 1)};
    fixture->io = case_io();
    cache_init(&fixture->cache, fixture->io, bytes_max);
}

static void fixture_close(struct fixture *fixture)
{
    cache_clear(&fixture->cache, &fixture->log);
    CHECK_INT(fixture->cache.bytes, 0);
    CHECK(cache_free_bytes(&fixture->cache) <= CACHE_FREE_BYTES_MAX); /* ARN-3 */
    cache_deinit(&fixture->cache);
    CHECK_INT(io_testing_allocations_live(fixture->io), 0);
    io_destroy(fixture->io);
}

/* Append @bytes of arbitrary, unflushed data to @log. */
static enum pyr_err append_to(struct fixture *fixture, struct cache_log *log, size_t bytes)
{
    struct bytes_mut reserved = {0};
    enum pyr_err err = cache_reserve(&fixture->cache, log, bytes, &reserved);
    uint8_t *space = reserved.data;
    if (!space) {
        return err;
    }
    CHECK(reserved.count >= bytes);
    space[0] = 1;
    space[bytes - 1] = 1;
    cache_commit(&fixture->cache, log, bytes, fixture->offset, fixture->offset + 1);
    fixture->offset++;
    return PYR_OK;
}

static enum pyr_err append_batch(struct fixture *fixture, size_t bytes)
{
    return append_to(fixture, &fixture->log, bytes);
}

static void flush_log(struct fixture *fixture, struct cache_log *log)
{
    cache_mark_written(&fixture->cache, log, log->bytes_unwritten);
}

/* Prefault one block, if any is due. */
static void prefault_one(struct fixture *fixture)
{
    struct arena_block *block = cache_prefault_start(&fixture->cache);
    if (block) {
        cache_prefault_finish(&fixture->cache, block);
    }
}

/* A workload phase, with batches of @first to @last bytes. */
struct phase {
    size_t first;
    size_t last;
};

/* Append and flush three times the cache size. */
static void run_phase(struct fixture *fixture, const struct phase *phase, bool is_warmed)
{
    uint64_t limit = fixture->cache.bytes_max + CACHE_FREE_BYTES_MAX;
    uint64_t total = 0;
    while (total < 3 * fixture->cache.bytes_max) {
        size_t bytes =
            (size_t)prng_between(&fixture->prng, (int64_t)phase->first, (int64_t)phase->last);
        CHECK_INT(append_batch(fixture, bytes), PYR_OK);
        flush_log(fixture, &fixture->log);
        total += bytes;
        CHECK(fixture->cache.bytes <= fixture->cache.bytes_max); /* CCH-1 */
        CHECK(cache_footprint(&fixture->cache) <= limit);        /* CCH-6 */
        if (is_warmed) {
            prefault_one(fixture);
        }
    }
}

/* -- Memory reuse -- */

/* Once warm, no change of batch size allocates. Touching fresh memory costs as much as writing it
 * to disk. */
SLOW_TEST(cache_alloc, reuses_memory_across_chunk_sizes)
{
    static const struct phase phases[] = {{60 * KIBI, 70 * KIBI}, {LARGE_BYTES, LARGE_BYTES},
                                          {100 * KIBI, 4 * MEBI}, {3 * MEBI, 3 * MEBI},
                                          {900 * KIBI, MEBI},     {200, 5 * MEBI}};

    enum { COUNT = sizeof phases / sizeof phases[0] };

    for (uint64_t seed = 1; seed <= 4; seed++) {
        (void)printf("# seed %" PRIu64 "\n", seed);
        static struct fixture fixture;
        fixture_open(&fixture, (seed % 2 ? 64 : 256) * MEBI, seed);
        bool is_warmed = seed > 2;
        for (size_t index = 0; index < (size_t)2 * COUNT; index++) {
            run_phase(&fixture, &phases[index % COUNT], is_warmed);
        }
        uint64_t allocations = io_testing_allocations(fixture.io);

        for (int round = 0; round < 12; round++) {
            run_phase(&fixture, &phases[prng_below(&fixture.prng, COUNT)], is_warmed);
        }

        CHECK_INT(io_testing_allocations(fixture.io), allocations);
        CHECK(fixture.cache.arenas.bytes <= fixture.cache.bytes_max + CACHE_ARENA_BYTES_MAX);
        fixture_close(&fixture);
    }
}

/* Batches that fit no arena reuse each other's memory, in small and large caches. */
TEST(cache_alloc, reuses_oversized_allocations)
{
    for (int is_small = 0; is_small < 2; is_small++) {
        static struct fixture fixture;
        fixture_open(&fixture, is_small ? 8 * MEBI : 64 * MEBI, 1);
        size_t bytes = is_small ? LARGE_BYTES : CACHE_ARENA_BYTES_MAX + 1;
        run_phase(&fixture, &(struct phase){bytes, bytes}, false);
        uint64_t allocations = io_testing_allocations(fixture.io);
        run_phase(&fixture, &(struct phase){bytes, bytes + 200}, false);
        CHECK_INT(io_testing_allocations(fixture.io), allocations);

        /* Pooled memory of the old size does not displace the new size. */
        run_phase(&fixture, &(struct phase){bytes + bytes / 2, bytes + bytes / 2}, false);
        allocations = io_testing_allocations(fixture.io);
        run_phase(&fixture, &(struct phase){bytes + bytes / 2, bytes + bytes / 2}, false);
        CHECK_INT(io_testing_allocations(fixture.io), allocations);

        /* Random sizes mostly reuse slightly larger blocks. */
        run_phase(&fixture, &(struct phase){bytes, 2 * bytes - 200}, false);
        allocations = io_testing_allocations(fixture.io);
        int64_t batches = fixture.offset;
        run_phase(&fixture, &(struct phase){bytes, 2 * bytes - 200}, false);
        batches = fixture.offset - batches;
        CHECK_REACHED((io_testing_allocations(fixture.io) - allocations) / 2 <=
                      (uint64_t)batches / 4);
        fixture_close(&fixture);
    }
}

/* -- Preferred chunk sizes -- */

/* One chunk per batch of just over 1 MiB would waste half of it. Small batches do not get large
 * chunks, which would be slow to scan. */
TEST(cache_alloc, gives_large_batches_chunks_that_hold_several)
{
    static struct fixture fixture;
    fixture_open(&fixture, 256 * MEBI, 1);

    for (int batch = 0; batch < 1 + 3 + 1 + 7; batch++) {
        CHECK_INT(append_batch(&fixture, LARGE_BYTES), PYR_OK);
    }

    CHECK_INT(fixture.log.first->bytes_max, 2 * MEBI);
    CHECK_INT(fixture.log.first->next->bytes_max, 4 * MEBI);
    CHECK_INT(fixture.log.first->next->next->bytes_max, 2 * MEBI); /* The rest of that arena. */
    CHECK_INT(fixture.log.last->bytes_max, 8 * MEBI);
    CHECK_INT(fixture.log.bytes, 16 * MEBI);
    while (fixture.log.bytes == 16 * MEBI) {
        CHECK_INT(append_batch(&fixture, 1000), PYR_OK);
    }
    CHECK_INT(fixture.log.last->bytes_max, CACHE_CHUNK_BYTES_MAX);
    CHECK_INT(append_batch(&fixture, LARGE_BYTES), PYR_OK);
    CHECK_INT(fixture.log.last->bytes_max, 4 * MEBI); /* The rest of that arena. */
    CHECK_INT(append_batch(&fixture, 3 * LARGE_BYTES), PYR_OK);
    CHECK_INT(fixture.log.last->bytes_max, 8 * MEBI);

    fixture_close(&fixture);
}

/* A thousand logs that were busy once must not each take a large chunk for one small batch. */
TEST(cache_alloc, shrinks_chunks_of_a_quiet_log)
{
    static struct fixture fixture;
    fixture_open(&fixture, 64 * MEBI, 1);
    struct cache_log busy = {0};
    fixture.log.chunk_bytes = CACHE_ARENA_BYTES_MAX;
    size_t preferred = CACHE_ARENA_BYTES_MAX / 2;

    for (int round = 0; round < 10; round++) {
        CHECK_INT(append_batch(&fixture, round == 0 ? LARGE_BYTES : 100), PYR_OK);
        flush_log(&fixture, &fixture.log);
        while (fixture.log.bytes > 0) {
            CHECK_INT(append_to(&fixture, &busy, 500 * KIBI), PYR_OK);
            flush_log(&fixture, &busy);
        }
        CHECK_INT(fixture.log.chunk_bytes, preferred);
        /* The batches are small from here on. */
        preferred = preferred > CACHE_CHUNK_BYTES_MAX ? CACHE_CHUNK_BYTES_MAX : preferred;
        preferred = preferred > CACHE_CHUNK_BYTES_MIN ? preferred / 2 : preferred;
    }
    CHECK_INT(fixture.log.chunk_bytes, CACHE_CHUNK_BYTES_MIN);

    CHECK_INT(busy.chunk_bytes, CACHE_CHUNK_BYTES_MAX); /* Its chunks were full. */
    cache_clear(&fixture.cache, &busy);
    fixture_close(&fixture);
}

/* Truncated memory needs no prefaulting. */
TEST(cache_alloc, counts_truncated_memory_as_touched)
{
    static struct fixture fixture;
    fixture_open(&fixture, 64 * MEBI, 1);
    fixture.log.chunk_bytes = CACHE_ARENA_BYTES_MAX;
    for (int batch = 0; batch < 6; batch++) {
        CHECK_INT(append_batch(&fixture, LARGE_BYTES), PYR_OK);
    }
    CHECK_INT(fixture.log.bytes, CACHE_ARENA_BYTES_MAX);

    cache_truncate(&fixture.cache, &fixture.log, 0);

    CHECK_INT(fixture.log.bytes, 0);
    CHECK_INT(fixture.cache.arenas.bytes_cold, CACHE_CHUNK_BYTES_MAX); /* The last of eight. */
    fixture_close(&fixture);
}

/* -- Limits -- */

/* Near the limit, the cache falls back from the preferred size to the minimum. */
TEST(cache_alloc, fills_the_cache_to_its_limit)
{
    static struct fixture fixture;
    fixture_open(&fixture, 64 * MEBI, 1);
    fixture.log.chunk_bytes = CACHE_CHUNK_BYTES_MAX;
    for (int chunk = 0; chunk < 58; chunk++) {
        CHECK_INT(append_batch(&fixture, CACHE_CHUNK_BYTES_MAX), PYR_OK);
    }

    /* 6 MiB are left, but the next block size is 8 MiB. */
    CHECK_INT(append_batch(&fixture, 6 * MEBI + 1), PYR_ERR_BUSY);
    CHECK_INT(append_batch(&fixture, 5 * MEBI), PYR_OK);
    CHECK_INT(append_batch(&fixture, 900 * KIBI), PYR_OK);
    CHECK_INT(fixture.cache.bytes, 64 * MEBI);
    CHECK_INT(append_batch(&fixture, 124 * KIBI), PYR_OK); /* The rest of that chunk. */
    CHECK_INT(append_batch(&fixture, 1), PYR_ERR_BUSY);
    CHECK_INT(fixture.cache.bytes, 64 * MEBI); /* CCH-1 */
    CHECK_INT(fixture.cache.evictions, 0);

    flush_log(&fixture, &fixture.log);
    CHECK_INT(append_batch(&fixture, 1), PYR_OK);
    fixture_close(&fixture);
}

/* Less than 1 MiB is left, and a log that prefers 1 MiB chunks appends a small batch. */
TEST(cache_alloc, gives_a_small_chunk_where_no_large_one_fits)
{
    static struct fixture fixture;
    fixture_open(&fixture, 64 * MEBI + 20 * KIBI, 1);
    fixture.log.chunk_bytes = CACHE_CHUNK_BYTES_MAX;
    for (int chunk = 0; chunk < 64; chunk++) {
        CHECK_INT(append_batch(&fixture, CACHE_CHUNK_BYTES_MAX), PYR_OK);
    }

    CHECK_INT(append_batch(&fixture, 20 * KIBI + 1), PYR_ERR_BUSY);
    CHECK_INT(append_batch(&fixture, 15 * KIBI), PYR_OK);
    CHECK_INT(append_batch(&fixture, 4 * KIBI), PYR_OK);
    CHECK_INT(fixture.cache.bytes, fixture.cache.bytes_max);

    fixture_close(&fixture);
}

/* The smallest caches have no arenas, and still admit one batch of any size. */
TEST(cache_alloc, takes_any_batch_into_a_tiny_cache)
{
    static const uint64_t sizes[] = {CACHE_BYTES_MIN, UINT64_C(100000), MEBI, 8 * MEBI - 1,
                                     8 * MEBI};
    for (size_t index = 0; index < sizeof sizes / sizeof sizes[0]; index++) {
        static struct fixture fixture;
        fixture_open(&fixture, sizes[index], 1);
        CHECK_INT(fixture.cache.arenas.arena_bytes, sizes[index] == 8 * MEBI ? MEBI : 0);

        for (size_t bytes = 100; bytes <= BATCH_BYTES_MAX; bytes *= 3) {
            CHECK_INT(append_batch(&fixture, bytes), PYR_OK);
            bool is_above = bytes > sizes[index];
            CHECK(!is_above ||
                  append_batch(&fixture, CACHE_CHUNK_LARGE_STEP_BYTES) == PYR_ERR_BUSY);
            flush_log(&fixture, &fixture.log);
            CHECK_INT(append_batch(&fixture, 1000), PYR_OK);
            flush_log(&fixture, &fixture.log);
        }

        fixture_close(&fixture);
    }
}

/* Readers fragment every arena. Larger batches are still admitted, exceeding the limit by at most
 * one batch (CCH-6). */
SLOW_TEST(cache_alloc, tolerates_fragmentation_by_readers)
{
    enum { HELD = 32, CHUNKS = 256, BATCH_BYTES = 5 * 1024 * 1024 };
    static struct fixture fixture;
    fixture_open(&fixture, 256 * MEBI, 1);
    uint64_t limit = fixture.cache.bytes_max + CACHE_FREE_BYTES_MAX;
    fixture.log.chunk_bytes = CACHE_CHUNK_BYTES_MAX;
    struct cache_chunk *held[HELD];
    for (int chunk = 0; chunk < CHUNKS; chunk++) {
        CHECK_INT(append_batch(&fixture, CACHE_CHUNK_BYTES_MAX), PYR_OK);
    }
    for (int index = 0; index < HELD; index++) {
        held[index] = cache_acquire(&fixture.log, (int64_t)index * CHUNKS / HELD);
        assert_non_null(held[index]);
    }
    cache_clear(&fixture.cache, &fixture.log);
    CHECK_INT(fixture.cache.bytes, HELD * MEBI);
    CHECK_INT(cache_footprint(&fixture.cache), CHUNKS * MEBI);

    enum pyr_err err = append_batch(&fixture, BATCH_BYTES);
    while (err == PYR_OK) {
        err = append_batch(&fixture, BATCH_BYTES);
    }

    CHECK_INT(err, PYR_ERR_BUSY);
    CHECK_INT(cache_footprint(&fixture.cache), limit + BATCH_BYTES);
    for (int batch = 0; batch < 100; batch++) {
        flush_log(&fixture, &fixture.log);
        CHECK_INT(append_batch(&fixture, BATCH_BYTES), PYR_OK);
        CHECK(cache_footprint(&fixture.cache) <= limit + BATCH_BYTES);
    }
    for (int index = 0; index < HELD; index++) {
        cache_chunk_release(held[index]);
    }
    fixture_close(&fixture);
}

/* The reader that holds the whole cache may itself be the appender, so one append must succeed. The
 * next one waits. */
TEST(cache_alloc, takes_one_batch_into_a_cache_that_readers_hold)
{
    static struct fixture fixture;
    fixture_open(&fixture, CACHE_BYTES_MIN, 1);
    CHECK_INT(append_batch(&fixture, CACHE_BYTES_MIN), PYR_OK);
    flush_log(&fixture, &fixture.log);
    struct cache_chunk *held = cache_acquire(&fixture.log, 0);

    CHECK_INT(append_batch(&fixture, 5000), PYR_OK);
    CHECK_INT(fixture.cache.bytes, CACHE_BYTES_MIN + 8192); /* CCH-1: only the minimum size. */
    CHECK_INT(append_batch(&fixture, 5000), PYR_ERR_BUSY);
    flush_log(&fixture, &fixture.log);
    CHECK_INT(append_batch(&fixture, 5000), PYR_OK);
    flush_log(&fixture, &fixture.log);

    cache_chunk_release(held);
    fixture_close(&fixture);
}

enum { LOGS = 12, READERS = 6 };

/* Several logs, and readers that each hold a chunk. */
struct workload {
    struct fixture fixture;
    struct cache_log logs[LOGS];
    struct cache_chunk *held[READERS];
};

static void workload_flush_all(struct workload *workload)
{
    for (size_t index = 0; index < LOGS; index++) {
        flush_log(&workload->fixture, &workload->logs[index]);
    }
}

static void workload_release_all(struct workload *workload)
{
    for (size_t index = 0; index < READERS; index++) {
        if (workload->held[index]) {
            cache_chunk_release(workload->held[index]);
            workload->held[index] = nullptr;
        }
    }
}

/* Make a random reader release its chunk and acquire the newest one of @log. */
static void workload_read(struct workload *workload, struct cache_log *log)
{
    size_t reader = prng_below(&workload->fixture.prng, READERS);
    if (workload->held[reader]) {
        cache_chunk_release(workload->held[reader]);
        workload->held[reader] = nullptr;
    }
    if (log->last && log->last->bytes_used > 0) {
        workload->held[reader] = cache_acquire(log, log->last->offset_first);
        assert_non_null(workload->held[reader]);
    }
}

static void workload_append(struct workload *workload, struct cache_log *log)
{
    struct fixture *fixture = &workload->fixture;
    size_t most = (size_t)1 << prng_between(&fixture->prng, 4, 24);
    size_t bytes = 1 + prng_below(&fixture->prng, most);
    enum pyr_err err = append_to(fixture, log, bytes);
    if (err == PYR_ERR_BUSY) {
        workload_flush_all(workload); /* Flush, as a blocked caller would wait for. */
        uint64_t bytes_max = fixture->cache.bytes_max;
        err = append_to(fixture, log, bytes);
        uint64_t readers = fixture->cache.bytes;
        if (err == PYR_ERR_BUSY) {
            /* Readers hold the whole limit plus the one extra batch. */
            CHECK(readers > bytes_max ||
                  cache_footprint(&fixture->cache) > bytes_max + CACHE_FREE_BYTES_MAX);
            workload_release_all(workload);
            err = append_to(fixture, log, bytes);
        }
    }
    CHECK_INT(err, PYR_OK);
}

static void workload_step(struct workload *workload)
{
    struct fixture *fixture = &workload->fixture;
    struct cache_log *log = &workload->logs[prng_below(&fixture->prng, LOGS)];
    uint64_t draw = prng_below(&fixture->prng, 100);
    if (draw < 60) {
        workload_append(workload, log);
    } else if (draw < 80) {
        flush_log(fixture, log);
    } else if (draw < 90) {
        workload_read(workload, log);
    } else if (draw < 98) {
        prefault_one(fixture);
    } else {
        cache_clear(&fixture->cache, log);
    }
}

/* CCH-1, CCH-6: random appends, flushes and reads, for several cache sizes. */
TEST(cache_alloc, respects_limits_under_random_load)
{
    static const uint64_t sizes[] = {CACHE_BYTES_MIN, MEBI,      9 * MEBI,
                                     21 * MEBI,       64 * MEBI, 100 * MEBI};
    for (size_t index = 0; index < sizeof sizes / sizeof sizes[0]; index++) {
        static struct workload workload;
        workload = (struct workload){0};
        struct fixture *fixture = &workload.fixture;
        fixture_open(fixture, sizes[index], 77 + index);
        (void)printf("# seed %zu\n", 77 + index);
        const struct cache *cache = &fixture->cache;

        for (int step = 0; step < 6000; step++) {
            workload_step(&workload);
            CHECK(cache->bytes <= cache->bytes_max + BATCH_BYTES_MAX);
            CHECK(cache_footprint(cache) <=
                  cache->bytes_max + CACHE_FREE_BYTES_MAX + BATCH_BYTES_MAX);
            CHECK_INT(cache->arenas.bytes_used <= cache->bytes, true);
        }

        workload_release_all(&workload);
        for (size_t number = 0; number < LOGS; number++) {
            cache_clear(&fixture->cache, &workload.logs[number]);
        }
        fixture_close(fixture);
    }
}

/* Fails each allocation in turn and checks that nothing leaks. */
TEST(cache_alloc, fails_cleanly_when_out_of_memory)
{
    static const size_t sizes[] = {100, CACHE_CHUNK_BYTES_MAX, LARGE_BYTES,
                                   CACHE_ARENA_BYTES_MAX + 1};
    for (size_t index = 0; index < sizeof sizes / sizeof sizes[0]; index++) {
        static struct fixture fixture;
        fixture_open(&fixture, 64 * MEBI, 1);
        uint64_t nth = 1;
        io_testing_fail_allocation(fixture.io, nth);
        while (append_batch(&fixture, sizes[index]) != PYR_OK) {
            CHECK_INT(fixture.cache.bytes, 0);
            CHECK_INT(cache_footprint(&fixture.cache), 0);
            nth++;
            cache_clear(&fixture.cache, &fixture.log);
            cache_deinit(&fixture.cache);
            CHECK_INT(io_testing_allocations_live(fixture.io), 0);
            cache_init(&fixture.cache, fixture.io, 64 * MEBI);
            io_testing_fail_allocation(fixture.io, nth);
        }
        CHECK_INT(nth, sizes[index] >= CACHE_CHUNK_BYTES_MAX ? 4 : 3);
        fixture_close(&fixture);
    }
}

/* -- Aging -- */

/* Simulate one second in which @bytes are appended and flushed. */
static void run_second(struct fixture *fixture, size_t bytes)
{
    for (size_t total = 0; total < bytes; total += 128 * KIBI) {
        CHECK_INT(append_batch(fixture, 128 * KIBI), PYR_OK);
        flush_log(fixture, &fixture->log);
        prefault_one(fixture);
    }
    cache_age(&fixture->cache);
    prefault_one(fixture);
}

TEST(cache_age, drops_only_old_flushed_chunks)
{
    static struct fixture fixture;
    struct cache_log unflushed = {0};
    fixture_open(&fixture, 256 * MEBI, 1);
    CHECK_INT(append_to(&fixture, &unflushed, 4 * MEBI), PYR_OK);
    run_second(&fixture, 0);
    run_second(&fixture, 40 * MEBI);
    for (int second = 1; second < CACHE_AGE_MAX; second++) {
        run_second(&fixture, 0);
    }
    CHECK_INT(cache_first(&fixture.log), 1);

    run_second(&fixture, 0);

    CHECK_INT(cache_first(&fixture.log), -1);
    CHECK_INT(cache_first(&unflushed), 0);
    CHECK_INT(fixture.cache.evictions, 0);
    flush_log(&fixture, &unflushed);
    for (int second = 0; second <= CACHE_AGE_MAX; second++) {
        run_second(&fixture, 0);
    }
    CHECK_INT(cache_footprint(&fixture.cache), 0);
    fixture_close(&fixture);
}

TEST(cache_age, keeps_a_little_old_data)
{
    static struct fixture fixture;
    fixture_open(&fixture, 256 * MEBI, 1);
    run_second(&fixture, 256 * KIBI);

    for (int second = 0; second < 4 * CACHE_AGE_MAX; second++) {
        run_second(&fixture, 0);
    }

    CHECK_INT(cache_first(&fixture.log), 0);
    fixture_close(&fixture);
}

/* The rates fall, so this also checks that the memory follows them. */
TEST(cache_age, allocates_nothing_under_a_steady_load)
{
    static const size_t rates[] = {400 * MEBI, 40 * MEBI, 20 * MEBI, 3 * MEBI, 256 * KIBI};
    static struct fixture fixture;
    fixture_open(&fixture, 256 * MEBI, 1);
    run_second(&fixture, 0);
    for (size_t index = 0; index < sizeof rates / sizeof rates[0]; index++) {
        for (int second = 0; second < 4 * CACHE_AGE_MAX; second++) {
            run_second(&fixture, rates[index]);
        }
        uint64_t allocations = io_testing_allocations(fixture.io);

        for (int second = 0; second < 4 * CACHE_AGE_MAX; second++) {
            run_second(&fixture, rates[index]);
        }

        CHECK_INT(io_testing_allocations(fixture.io), allocations);
        CHECK(fixture.cache.bytes <= 128 * MEBI);
        CHECK(cache_footprint(&fixture.cache) <= rates[index] * 2 * CACHE_AGE_MAX + 24 * MEBI);
    }
    fixture_close(&fixture);
}

TEST(cache_age, lets_unflushed_data_fill_the_cache)
{
    static struct fixture fixture;
    fixture_open(&fixture, 64 * MEBI, 1);
    run_second(&fixture, 0);

    while (append_batch(&fixture, 128 * KIBI) == PYR_OK) {
    }

    CHECK(fixture.cache.bytes > 63 * MEBI);
    fixture_close(&fixture);
}

TEST(cache_follow_budget, gives_up_only_what_is_flushed)
{
    struct fixture fixture;
    fixture_open(&fixture, 16 * MIB, 1);
    struct cache *cache = &fixture.cache;
    budget_configure(fixture.io, (struct budget_options){128 * MIB, .is_exact = true});
    for (int count = 0; count < 100; count++) {
        CHECK_INT(append_batch(&fixture, 100 * KIB), PYR_OK);
    }
    cache_mark_written(cache, &fixture.log, 90 * (100 * KIB));
    cache_follow_budget(cache);
    CHECK(cache->bytes > 9 * MIB && budget_read(fixture.io).uses[MEMORY_CACHES] > 7 * MIB);

    budget_count_external(fixture.io, MEMORY_EXTERNAL_LIBRARIES, 112 * MIB);
    cache_follow_budget(cache);
    CHECK(cache->bytes <= 2 * MIB && cache_footprint(cache) <= 4 * MIB);
    CHECK_INT(cache->bytes_unwritten, 10 * (100 * KIB));
    fixture_close(&fixture);
}
