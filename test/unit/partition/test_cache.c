/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests eviction, reader references and cursors of the write cache: partition/cache/cache.c.
 */
#include "base/endian.h"
#include "base/limits.h"
#include "io/testing.h"
#include "lib/io_case.h"
#include "partition/cache/cache.h"
#include "record/batch.h"

struct fixture {
    struct io *io;
    struct cache cache;
    struct cache_log log;
    struct cache_log other; /* Competes with @log for space. */
};

static void setup(struct fixture *fixture, uint64_t bytes_max)
{
    *fixture = (struct fixture){0};
    fixture->io = case_io();
    cache_init(&fixture->cache, fixture->io, bytes_max);
}

static void teardown(struct fixture *fixture)
{
    cache_clear(&fixture->cache, &fixture->log);
    cache_clear(&fixture->cache, &fixture->other);
    cache_deinit(&fixture->cache);
    io_destroy(fixture->io);
}

/* Append a one-record batch of @bytes at @offset. Returns false if the cache is full. */
static bool batch_put(struct cache *cache, struct cache_log *log, size_t bytes, int64_t offset)
{
    struct bytes_mut reserved = {0};
    enum pyr_err err = cache_reserve(cache, log, bytes, &reserved);
    uint8_t *space = reserved.data;
    if (!space) {
        CHECK_INT(err, PYR_ERR_BUSY);
        return false;
    }
    CHECK(reserved.count >= bytes);
    memset(space, 0, bytes);
    struct batch_header header = {.base_offset = offset, .record_count = 1};
    batch_seal((struct bytes_mut){space, bytes}, &header);
    cache_commit(cache, log, bytes, offset, offset + 1);
    return true;
}

/* Append a batch of @bytes at each offset in [@first, @end). All of them must fit. */
static void put_range(struct fixture *fixture, size_t bytes, int64_t first, int64_t end)
{
    for (int64_t offset = first; offset < end; offset++) {
        CHECK(batch_put(&fixture->cache, &fixture->log, bytes, offset));
    }
}

/* Append 4 KiB batches from @offset until the cache is full. Returns the next offset. */
static int64_t put_until_full(struct fixture *fixture, struct cache_log *log, int64_t offset)
{
    while (batch_put(&fixture->cache, log, 4096, offset)) {
        offset++;
    }
    return offset;
}

/* CCH-2: unflushed data is never evicted. */
TEST(cache_reserve, fails_instead_of_dropping_unflushed_data)
{
    struct fixture fixture;
    setup(&fixture, UINT64_C(64) * 1024);

    int64_t offset = put_until_full(&fixture, &fixture.log, 0);

    CHECK(offset >= 4);
    CHECK(fixture.cache.bytes <= fixture.cache.bytes_max); /* CCH-1 */
    CHECK_INT(fixture.cache.evictions, 0);
    CHECK_INT(cache_first(&fixture.log), 0);
    CHECK_INT(fixture.log.bytes_unwritten, (size_t)offset * 4096);

    teardown(&fixture);
}

/* Recovery raises the limit like this, if the WAL is from a larger cache. */
TEST(cache_drop_flushed, frees_all_memory_once_the_log_is_quiet)
{
    struct fixture fixture;
    setup(&fixture, 256 * MIB);
    put_range(&fixture, 64 * KIB, 0, 400);

    cache_mark_written(&fixture.cache, &fixture.log, 200 * (64 * KIB));
    cache_drop_flushed(&fixture.cache, &fixture.log, true);
    CHECK(cache_first(&fixture.log) > 180 && cache_first(&fixture.log) <= 200); /* CCH-2 */

    cache_mark_written(&fixture.cache, &fixture.log, fixture.log.bytes_unwritten);
    cache_drop_flushed(&fixture.cache, &fixture.log, true);
    CHECK(cache_first(&fixture.log) > 380);
    CHECK_INT(cache_footprint(&fixture.cache), CACHE_ARENA_BYTES_MAX);

    cache_drop_flushed(&fixture.cache, &fixture.log, false);
    CHECK_INT(cache_footprint(&fixture.cache), 0);
    teardown(&fixture);
}

TEST(cache_reserve, works_without_arenas_after_the_limit_is_raised)
{
    struct fixture fixture;
    setup(&fixture, 6 * MIB);
    fixture.cache.bytes_max = 12 * MIB;

    CHECK(put_until_full(&fixture, &fixture.log, 0) > 6 * MIB / 4096);

    CHECK(!cache_prefault_start(&fixture.cache));
    teardown(&fixture);
}

/* CCH-2: a rejected append can leave an empty chunk after unflushed ones. Eviction must not treat
 * it as the log's oldest chunk. */
TEST(cache_reserve, keeps_an_empty_chunk_after_unflushed_ones)
{
    struct fixture fixture;
    setup(&fixture, UINT64_C(64) * 1024);
    int64_t offset = 0;
    struct bytes_mut reserved = {0};
    CHECK(batch_put(&fixture.cache, &fixture.log, 4096, offset++));
    size_t rest = fixture.log.last->bytes_max - fixture.log.last->bytes_used;
    CHECK_INT(cache_reserve(&fixture.cache, &fixture.log, rest + 1, &reserved), PYR_OK);
    cache_unreserve(&fixture.cache, &fixture.log);
    CHECK_INT(fixture.log.last->bytes_used, 0);
    CHECK(fixture.log.first != fixture.log.last);

    int64_t other_offset = put_until_full(&fixture, &fixture.other, 0);

    CHECK_INT(fixture.cache.evictions, 0);
    CHECK_INT(cache_first(&fixture.log), 0);
    cache_mark_written(&fixture.cache, &fixture.log, fixture.log.bytes_unwritten);
    (void)put_until_full(&fixture, &fixture.other, other_offset);
    CHECK_INT(fixture.cache.evictions, 2); /* The flushed chunk, then the empty one. */
    CHECK_INT(fixture.log.bytes, 0);
    teardown(&fixture);
}

/* CCH-7: a batch too large for a leftover empty chunk replaces it. Otherwise the new chunk could
 * become evictable before the empty one that precedes it. */
TEST(cache_reserve, leaves_no_empty_chunk_between_others)
{
    struct fixture fixture;
    setup(&fixture, UINT64_C(64) * 1024);
    struct bytes_mut reserved = {0};
    CHECK(batch_put(&fixture.cache, &fixture.log, 4096, 0));
    size_t rest = fixture.log.last->bytes_max - fixture.log.last->bytes_used;
    CHECK_INT(cache_reserve(&fixture.cache, &fixture.log, rest + 1, &reserved), PYR_OK);
    cache_unreserve(&fixture.cache, &fixture.log);

    CHECK(batch_put(&fixture.cache, &fixture.log, fixture.log.last->bytes_max + 1, 1));

    CHECK(fixture.log.first->next == fixture.log.last);
    cache_mark_written(&fixture.cache, &fixture.log, fixture.log.bytes_unwritten);
    (void)put_until_full(&fixture, &fixture.other, 0);
    CHECK_INT(fixture.cache.evictions, 2);
    CHECK_INT(fixture.log.bytes, 0);
    teardown(&fixture);
}

TEST(cache_reserve, evicts_the_oldest_written_chunk_first)
{
    struct fixture fixture;
    setup(&fixture, UINT64_C(64) * 1024);
    int64_t offset = put_until_full(&fixture, &fixture.log, 0);
    cache_mark_written(&fixture.cache, &fixture.log, fixture.log.bytes_unwritten);

    bool is_put = batch_put(&fixture.cache, &fixture.log, 4096, offset);

    CHECK(is_put);
    CHECK(fixture.cache.evictions > 0);
    CHECK(cache_first(&fixture.log) > 0);
    struct cache_chunk *chunk = cache_acquire(&fixture.log, offset);
    CHECK(chunk != nullptr);
    cache_chunk_release(chunk);
    CHECK(cache_acquire(&fixture.log, 0) == nullptr);

    teardown(&fixture);
}

/* CCH-3: a referenced chunk stays intact after it leaves the cache. */
TEST(cache_chunk, outlives_its_eviction_while_a_reader_holds_it)
{
    struct fixture fixture;
    setup(&fixture, UINT64_C(1024) * 1024);
    CHECK(batch_put(&fixture.cache, &fixture.log, 512, 0));
    struct cache_chunk *chunk = cache_acquire(&fixture.log, 0);
    assert_non_null(chunk);

    cache_mark_written(&fixture.cache, &fixture.log, 512);
    cache_clear(&fixture.cache, &fixture.log);

    struct batch_header header;
    struct bytes held = {chunk->data, chunk->bytes_used};
    CHECK_INT(batch_header_read(held, &header, nullptr), PYR_OK);
    CHECK_INT(header.base_offset, 0);
    CHECK(fixture.cache.bytes > 0);
    cache_chunk_release(chunk);
    CHECK_INT(fixture.cache.bytes, 0);
    teardown(&fixture);
}

/* A reservation pins its chunk, even if the chunk is fully flushed. */
TEST(cache_reserve, keeps_the_chunk_in_which_a_batch_is_built)
{
    struct fixture fixture;
    setup(&fixture, UINT64_C(64) * 1024);
    CHECK(batch_put(&fixture.cache, &fixture.log, 512, 0));
    cache_mark_written(&fixture.cache, &fixture.log, 512);
    struct bytes_mut reserved = {0};
    CHECK_INT(cache_reserve(&fixture.cache, &fixture.log, 512, &reserved), PYR_OK);

    int64_t offset = put_until_full(&fixture, &fixture.other, 0);

    CHECK_INT(cache_first(&fixture.log), 0); /* CCH-2 */
    cache_unreserve(&fixture.cache, &fixture.log);
    CHECK(batch_put(&fixture.cache, &fixture.other, 4096, offset));
    CHECK_INT(cache_first(&fixture.log), -1);
    teardown(&fixture);
}

TEST(cache_truncate, truncates_at_a_batch_boundary)
{
    struct fixture fixture;
    setup(&fixture, UINT64_C(1024) * 1024);
    put_range(&fixture, 700, 0, 100);

    cache_truncate(&fixture.cache, &fixture.log, 37);

    struct cache_chunk *kept = cache_acquire(&fixture.log, 36);
    CHECK(kept != nullptr);
    CHECK(cache_acquire(&fixture.log, 37) == nullptr);
    CHECK_INT(fixture.log.bytes_unwritten, 37 * 700);
    CHECK_INT(fixture.cache.bytes_unwritten, 37 * 700);
    CHECK(batch_put(&fixture.cache, &fixture.log, 700, 37));
    cache_chunk_release(kept);
    teardown(&fixture);
}

/* -- Cursors -- */

/* A sequential read resumes at its cursor. The start of the chunk is overwritten, so a rescan would
 * fail. */
TEST(cache_chunk_slice, resumes_at_the_cursor)
{
    struct fixture fixture;
    struct cache_cursor cursor = {0};
    setup(&fixture, UINT64_C(1024) * 1024);
    put_range(&fixture, 70, 0, 50);
    struct cache_chunk *chunk = cache_acquire(&fixture.log, 10);

    struct bytes part = cache_chunk_slice(chunk, 10, 20, &cursor); /* Up to the commit offset. */
    CHECK(part.data == chunk->data + 700);
    CHECK_INT(part.count, 700);
    CHECK_INT(cursor.offset, 20);
    memset(chunk->data, 0xff, 1400);
    part = cache_chunk_slice(chunk, 20, 30, &cursor);
    CHECK(part.data == chunk->data + 1400);
    CHECK_INT(part.count, 700);
    part = cache_chunk_slice(chunk, 33, 50, &cursor); /* A little ahead, and to the end. */
    CHECK(part.data == chunk->data + 2310);
    CHECK_INT(part.count, 17 * 70);
    CHECK(batch_put(&fixture.cache, &fixture.log, 70, 50));
    part = cache_chunk_slice(chunk, 50, 51, &cursor);
    CHECK(part.data == chunk->data + 3500);
    CHECK_INT(part.count, 70);

    cache_chunk_release(chunk);
    teardown(&fixture);
}

/* A cursor past the requested offset is ignored. */
TEST(cache_chunk_slice, seeks_backward)
{
    struct fixture fixture;
    struct cache_cursor cursor = {0};
    setup(&fixture, UINT64_C(1024) * 1024);
    put_range(&fixture, 70, 0, 50);
    struct cache_chunk *chunk = cache_acquire(&fixture.log, 0);
    (void)cache_chunk_slice(chunk, 40, 50, &cursor);

    struct bytes part = cache_chunk_slice(chunk, 7, 9, &cursor);

    CHECK(part.data == chunk->data + 490);
    CHECK_INT(part.count, 140);
    CHECK_INT(cursor.offset, 9);
    cache_chunk_release(chunk);
    teardown(&fixture);
}

/* A read without a cursor starts at the nearest index entry. The first seven eighths of the chunk
 * are overwritten, so a full scan would fail. */
TEST(cache_chunk_slice, uses_the_sparse_index)
{
    struct fixture fixture;
    setup(&fixture, UINT64_C(64) * CACHE_CHUNK_BYTES_MAX);
    fixture.log.chunk_bytes = CACHE_CHUNK_BYTES_MAX;
    const int64_t batches = (int64_t)CACHE_CHUNK_BYTES_MAX / 100;
    put_range(&fixture, 100, 0, batches);
    struct cache_chunk *chunk = cache_acquire(&fixture.log, 0);
    for (int64_t offset = 0; offset < batches; offset += 97) {
        struct cache_cursor cursor = {0};
        CHECK(cache_chunk_slice(chunk, offset, offset + 1, &cursor).data ==
              chunk->data + offset * 100);
    }
    memset(chunk->data, 0xff, CACHE_CHUNK_BYTES_MAX / 8 * 7);

    struct cache_cursor cursor = {0};
    struct bytes part = cache_chunk_slice(chunk, batches - 2, batches, &cursor);

    CHECK(part.data == chunk->data + (batches - 2) * 100);
    CHECK_INT(part.count, 200);
    cache_chunk_release(chunk);
    teardown(&fixture);
}

/* Batches appended after a truncation have different boundaries. */
TEST(cache_truncate, drops_truncated_index_entries)
{
    struct fixture fixture;
    setup(&fixture, UINT64_C(64) * CACHE_CHUNK_BYTES_MAX);
    fixture.log.chunk_bytes = CACHE_CHUNK_BYTES_MAX;
    put_range(&fixture, 100, 0, 8000);

    cache_truncate(&fixture.cache, &fixture.log, 1000);
    put_range(&fixture, 170, 1000, 5000);

    struct cache_chunk *chunk = cache_acquire(&fixture.log, 999);
    for (int64_t offset = 1000; offset < 5000; offset += 7) {
        struct cache_cursor cursor = {0};
        struct bytes part = cache_chunk_slice(chunk, offset, offset + 1, &cursor);
        CHECK(part.data == chunk->data + 100000 + (offset - 1000) * 170);
    }
    cache_chunk_release(chunk);
    teardown(&fixture);
}

/* CCH-5: a cursor is invalid after its chunk is truncated, or freed and its memory reused. */
TEST(cache_chunk_slice, ignores_a_stale_cursor)
{
    for (int dropped = 0; dropped < 2; dropped++) {
        struct fixture fixture;
        struct cache_cursor cursor = {0};
        setup(&fixture, UINT64_C(64) * CACHE_CHUNK_BYTES_MAX);
        fixture.log.chunk_bytes = CACHE_CHUNK_BYTES_MAX;
        put_range(&fixture, 70, 0, 50);
        struct cache_chunk *chunk = cache_acquire(&fixture.log, 20);
        uint8_t *memory = chunk->data;
        (void)cache_chunk_slice(chunk, 20, 40, &cursor);
        cache_chunk_release(chunk);

        int64_t first = dropped ? 0 : 15;
        if (dropped) {
            cache_clear(&fixture.cache, &fixture.log);
            fixture.log.chunk_bytes = CACHE_CHUNK_BYTES_MAX;
        } else {
            cache_truncate(&fixture.cache, &fixture.log, first);
        }
        put_range(&fixture, 100, first, 60);

        chunk = cache_acquire(&fixture.log, 40);
        CHECK(chunk->data == memory);
        struct bytes part = cache_chunk_slice(chunk, 40, 60, &cursor);
        size_t before = (size_t)first * 70 + (size_t)(40 - first) * 100;
        CHECK(part.data == chunk->data + before);
        CHECK_INT(part.count, 2000);
        cache_chunk_release(chunk);
        teardown(&fixture);
    }
}

TEST(cache_unreserve, does_nothing_without_a_reservation)
{
    struct fixture fixture;
    setup(&fixture, 64 * KIB);

    cache_unreserve(&fixture.cache, &fixture.log);
    put_range(&fixture, 100, 0, 1);
    cache_unreserve(&fixture.cache, &fixture.log);

    CHECK_INT(fixture.log.bytes_unwritten, 100);
    teardown(&fixture);
}

TEST(cache_truncate, passes_the_empty_chunk_of_a_rejected_append)
{
    struct fixture fixture;
    setup(&fixture, 64 * KIB);
    put_range(&fixture, 100, 0, 2);
    CHECK_INT(cache_reserve(&fixture.cache, &fixture.log, 8 * KIB, &(struct bytes_mut){0}), PYR_OK);
    cache_unreserve(&fixture.cache, &fixture.log);

    cache_truncate(&fixture.cache, &fixture.log, 1);

    CHECK_INT(fixture.log.last->offset_end, 1);
    CHECK_INT(fixture.log.bytes_unwritten, 100);
    teardown(&fixture);
}

/* CCH-6: the unused half of an arena counts too. Only one batch may exceed the bound. */
TEST(cache_reserve, counts_unused_arena_memory_against_small_chunks)
{
    struct fixture fixture;
    struct cache *cache = &fixture.cache;
    setup(&fixture, 16 * MIB);
    put_range(&fixture, MIB, 0, 1);
    CHECK_INT(cache_footprint(cache), 2 * MIB);
    cache->bytes_max = 2 * MIB;
    cache->free_bytes_max = 0;

    CHECK(batch_put(cache, &fixture.other, 4096, 0));
    CHECK(!batch_put(cache, &fixture.other, 4096, 1));
    cache_mark_written(cache, &fixture.other, 4096);
    CHECK(batch_put(cache, &fixture.other, 4096, 1));

    CHECK_INT(cache_first(&fixture.other), 1);
    teardown(&fixture);
}

/* CCH-1 */
TEST(cache_reserve_excess, admits_one_batch_to_a_full_cache_without_arenas)
{
    struct fixture fixture;
    struct cache *cache = &fixture.cache;
    struct bytes_mut space;
    setup(&fixture, 2 * MIB);
    cache->free_bytes_max = 0;
    put_range(&fixture, 2 * MIB, 0, 1);

    CHECK_INT(cache_reserve_excess(cache, &fixture.other, 2 * MIB, &space), PYR_OK);
    CHECK_INT(cache_reserve_excess(cache, &fixture.log, 100, &space), PYR_ERR_BUSY);

    cache_unreserve(cache, &fixture.other);
    teardown(&fixture);
}
