/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that cache memory is touched before appends need it: partition/cache/prefault.c.
 */
#include "base/limits.h"
#include "io/testing.h"
#include "lib/io_case.h"
#include "partition/cache/prefault.h"
#include "record/batch.h"

enum { PUT_BYTES = 64 << 10 };

struct fixture {
    struct io *io;
    struct io_loop *loop;
    struct cache cache;
    struct cache_log log;
    struct prefault prefault;
    int64_t offset;
};

static void fixture_open(struct fixture *fixture, uint64_t cache_bytes_max)
{
    *fixture = (struct fixture){0};
    fixture->io = case_io();
    CHECK_INT(io_loop_create(fixture->io, &(struct io_loop_options){.ops_max = 2}, &fixture->loop),
              0);
    cache_init(&fixture->cache, fixture->io, cache_bytes_max);
    prefault_init(&fixture->prefault, fixture->loop, &fixture->cache);
}

static void fixture_close(struct fixture *fixture)
{
    cache_clear(&fixture->cache, &fixture->log);
    prefault_wait(&fixture->prefault);
    cache_deinit(&fixture->cache);
    io_loop_destroy(fixture->loop);
    CHECK_INT(io_testing_allocations_live(fixture->io), 0);
    io_destroy(fixture->io);
}

static void append_batch(struct fixture *fixture)
{
    struct bytes_mut reserved = {0};
    enum pyr_err err = cache_reserve(&fixture->cache, &fixture->log, PUT_BYTES, &reserved);
    uint8_t *space = reserved.data;
    CHECK_INT(err, PYR_OK);
    CHECK(space != nullptr);
    memset(space, 0, PUT_BYTES);
    struct batch_header header = {.base_offset = fixture->offset, .record_count = 1};
    batch_seal((struct bytes_mut){space, PUT_BYTES}, &header);
    cache_commit(&fixture->cache, &fixture->log, PUT_BYTES, fixture->offset, fixture->offset + 1);
    fixture->offset++;
}

/* Append one batch and run the prefault step. */
static void append_and_prefault(struct fixture *fixture)
{
    append_batch(fixture);
    prefault_step(&fixture->prefault);
}

/* Return the free bytes that are already touched. */
static uint64_t touched_free_bytes(const struct fixture *fixture)
{
    return cache_free_bytes(&fixture->cache) - fixture->cache.arenas.bytes_cold;
}

/* An append that starts a new chunk finds touched memory and allocates nothing. */
TEST(prefault, has_the_next_pages_ready_before_they_are_needed)
{
    struct fixture fixture;
    fixture_open(&fixture, UINT64_C(64) << 20);
    prefault_step(&fixture.prefault);
    CHECK(!fixture.prefault.block); /* No log is busy. */
    while (!fixture.prefault.block) {
        append_and_prefault(&fixture); /* Get past the small chunks. */
    }
    CHECK(fixture.prefault.block->bytes == IO_LARGE_PAGE_BYTES);
    /* The block being prefaulted counts as free. */
    CHECK_INT(touched_free_bytes(&fixture), IO_LARGE_PAGE_BYTES);
    for (int turn = 0; turn < 4; turn++) {
        prefault_wait(&fixture.prefault); /* Wait for the job. */
        prefault_step(&fixture.prefault);
    }
    CHECK(!fixture.prefault.block); /* The whole arena is touched. */
    CHECK_INT(touched_free_bytes(&fixture), CACHE_ARENA_BYTES_MAX);

    uint64_t arenas = 1;
    for (int batch = 0; batch < 400; batch++) {
        uint64_t bytes = fixture.cache.bytes;
        uint64_t ready = touched_free_bytes(&fixture);
        append_and_prefault(&fixture);
        bool is_new = fixture.cache.bytes > bytes;
        CHECK(!is_new || ready >= CACHE_CHUNK_BYTES_MAX);
        arenas = fixture.cache.arenas.bytes / CACHE_ARENA_BYTES_MAX;
        prefault_wait(&fixture.prefault);
    }
    CHECK(arenas >= 4);

    fixture_close(&fixture);
}

/* With a full cache, exactly one extra arena is kept and fully touched. */
TEST(prefault, ends_one_arena_above_a_full_cache)
{
    struct fixture fixture;
    const uint64_t bytes_max = UINT64_C(64) << 20;
    fixture_open(&fixture, bytes_max);
    while (fixture.cache.bytes + 2 * CACHE_CHUNK_BYTES_MAX < bytes_max) {
        append_and_prefault(&fixture);
        prefault_wait(&fixture.prefault);
        CHECK(cache_footprint(&fixture.cache) <= bytes_max + CACHE_ARENA_BYTES_MAX);
    }
    cache_mark_written(&fixture.cache, &fixture.log, fixture.log.bytes_unwritten);
    uint64_t allocations = 0;
    for (int batch = 0; batch < 2500; batch++) {
        append_and_prefault(&fixture);
        cache_mark_written(&fixture.cache, &fixture.log, PUT_BYTES);
        prefault_wait(&fixture.prefault);
        /* Once the initial small chunks are gone, evicted memory is reused. */
        allocations = batch < 300 ? io_testing_allocations(fixture.io) : allocations;
        CHECK_INT(io_testing_allocations(fixture.io), allocations);
        CHECK(cache_footprint(&fixture.cache) <= bytes_max + CACHE_ARENA_BYTES_MAX);
    }
    CHECK(fixture.cache.evictions > 60);
    CHECK_INT(fixture.cache.arenas.bytes_cold, 0);
    CHECK(cache_free_bytes(&fixture.cache) >= CACHE_ARENA_BYTES_MAX / 2);

    fixture_close(&fixture);
}

/* Reading a page would only map the kernel's shared zero page. */
TEST(prefault, writes_to_each_page)
{
    struct fixture fixture;
    fixture_open(&fixture, UINT64_C(64) << 20);
    while (!fixture.prefault.block) {
        append_and_prefault(&fixture);
    }
    prefault_wait(&fixture.prefault);
    struct prefault by_hand = {.block = cache_prefault_start(&fixture.cache)};
    assert_non_null(by_hand.block);
    memset(by_hand.block->data, 0xff, by_hand.block->bytes);

    struct io_job job = {.ctx = &by_hand};
    fixture.prefault.job.run(&job);

    for (size_t at = 0; at < by_hand.block->bytes; at += BLOCK_BYTES) {
        CHECK_INT(by_hand.block->data[at], 0);
    }
    cache_prefault_finish(&fixture.cache, by_hand.block);
    fixture_close(&fixture);
}

/* An appender that outruns the job uses other memory, touched or not, and never the job's block
 * (ARN-4). */
TEST(prefault, does_not_block_an_append)
{
    struct fixture fixture;
    fixture_open(&fixture, UINT64_C(64) << 20);
    while (!fixture.prefault.block) {
        append_and_prefault(&fixture);
    }
    const struct arena_block *block = fixture.prefault.block;

    for (int batch = 0; batch < 200; batch++) {
        append_batch(&fixture);
        const uint8_t *data = fixture.log.last->data;
        CHECK(data + fixture.log.last->bytes_max <= block->data ||
              data >= block->data + block->bytes);
    }

    prefault_wait(&fixture.prefault);
    fixture_close(&fixture);
}

/* If prefaulting cannot allocate, the append allocates the arena itself. */
TEST(prefault, tolerates_allocation_failure)
{
    struct fixture fixture;
    fixture_open(&fixture, UINT64_C(64) << 20);
    for (uint64_t nth = 1; nth <= 2; nth++) { /* Fail the arena's descriptor, then its memory. */
        while (fixture.cache.next_bytes == 0) {
            append_batch(&fixture);
        }
        uint64_t free_bytes = cache_free_bytes(&fixture.cache);
        CHECK_INT(free_bytes, 0);
        io_testing_fail_allocation(fixture.io, nth);
        prefault_step(&fixture.prefault);
        CHECK(!fixture.prefault.block);
        CHECK_INT(cache_free_bytes(&fixture.cache), free_bytes);
        prefault_step(&fixture.prefault);
        CHECK(!fixture.prefault.block); /* No retry until the next chunk is allocated. */
        fixture.log.chunk_bytes = CACHE_CHUNK_BYTES_MAX / 2; /* Make that chunk a small one. */
    }
    int64_t offset = fixture.offset;
    while (fixture.offset < offset + 100) {
        append_batch(&fixture);
    }

    fixture_close(&fixture);
}
