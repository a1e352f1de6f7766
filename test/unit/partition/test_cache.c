/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests eviction, reader references and cursors of the write cache: partition/cache/cache.c.
 */
#include "base/endian.h"
#include "base/limits.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/cache/cache.h"
#include "record/batch.h"

static struct io *test_io_create(void)
{
    const struct io_options options = {.backend = IO_BACKEND_POSIX, .seed = 1};
    struct io *io = NULL;
    assert_int_equal(io_create(&options, &io, NULL), PYR_OK);
    return io;
}

/* Append a one-record batch of @bytes at @offset. Returns false if the cache is full. */
static bool batch_put(struct cache *cache, struct cache_log *log, size_t bytes, int64_t offset)
{
    size_t space_bytes = 0;
    enum pyr_err err = PYR_OK;
    uint8_t *space = cache_reserve(cache, log, bytes, &space_bytes, &err);
    if (!space) {
        CHECK_INT(err, PYR_ERR_BUSY);
        return false;
    }
    CHECK(space_bytes >= bytes);
    memset(space, 0, bytes);
    struct batch_header header = {.base_offset = offset, .record_count = 1};
    batch_seal((struct bytes_mut){space, bytes}, &header);
    cache_commit(cache, log, bytes, offset, offset + 1);
    return true;
}

/* CCH-2: unflushed data is never evicted. */
TEST(cache_reserve, fails_instead_of_dropping_unflushed_data)
{
    struct io *io = test_io_create();
    struct cache cache;
    struct cache_log log = {0};
    cache_init(&cache, io, UINT64_C(64) * 1024);

    int64_t offset = 0;
    while (batch_put(&cache, &log, 4096, offset)) {
        offset++;
    }

    CHECK(offset >= 4);
    CHECK(cache.bytes <= cache.bytes_max); /* CCH-1 */
    CHECK_INT(cache.evictions, 0);
    CHECK_INT(cache_first(&log), 0);
    CHECK_INT(log.bytes_unwritten, (size_t)offset * 4096);

    cache_clear(&cache, &log);
    cache_deinit(&cache);
    io_destroy(io);
}

/* CCH-2: a rejected append can leave an empty chunk after unflushed ones. Eviction must not treat
 * it as the log's oldest chunk. */
TEST(cache_reserve, keeps_an_empty_chunk_after_unflushed_ones)
{
    struct io *io = test_io_create();
    struct cache cache;
    struct cache_log log = {0};
    struct cache_log other = {0};
    cache_init(&cache, io, UINT64_C(64) * 1024);
    int64_t offset = 0;
    size_t space_bytes = 0;
    enum pyr_err err = PYR_OK;
    CHECK(batch_put(&cache, &log, 4096, offset++));
    size_t rest = log.last->bytes_max - log.last->bytes_used;
    CHECK(cache_reserve(&cache, &log, rest + 1, &space_bytes, &err) != NULL);
    cache_unreserve(&cache, &log);
    CHECK_INT(log.last->bytes_used, 0);
    CHECK(log.first != log.last);

    int64_t other_offset = 0;
    while (batch_put(&cache, &other, 4096, other_offset)) {
        other_offset++;
    }

    CHECK_INT(cache.evictions, 0);
    CHECK_INT(cache_first(&log), 0);
    cache_mark_written(&cache, &log, log.bytes_unwritten);
    while (batch_put(&cache, &other, 4096, other_offset)) {
        other_offset++;
    }
    CHECK_INT(cache.evictions, 2); /* The flushed chunk, then the empty one. */
    CHECK_INT(log.bytes, 0);
    cache_clear(&cache, &other);
    cache_deinit(&cache);
    io_destroy(io);
}

/* CCH-7: a batch too large for a leftover empty chunk replaces it. Otherwise the new chunk could
 * become evictable before the empty one that precedes it. */
TEST(cache_reserve, leaves_no_empty_chunk_between_others)
{
    struct io *io = test_io_create();
    struct cache cache;
    struct cache_log log = {0};
    struct cache_log other = {0};
    cache_init(&cache, io, UINT64_C(64) * 1024);
    size_t space_bytes = 0;
    enum pyr_err err = PYR_OK;
    CHECK(batch_put(&cache, &log, 4096, 0));
    size_t rest = log.last->bytes_max - log.last->bytes_used;
    CHECK(cache_reserve(&cache, &log, rest + 1, &space_bytes, &err) != NULL);
    cache_unreserve(&cache, &log);

    CHECK(batch_put(&cache, &log, log.last->bytes_max + 1, 1));

    CHECK(log.first->next == log.last);
    cache_mark_written(&cache, &log, log.bytes_unwritten);
    for (int64_t offset = 0; batch_put(&cache, &other, 4096, offset); offset++) {
    }
    CHECK_INT(cache.evictions, 2);
    CHECK_INT(log.bytes, 0);
    cache_clear(&cache, &other);
    cache_deinit(&cache);
    io_destroy(io);
}

TEST(cache_reserve, evicts_the_oldest_written_chunk_first)
{
    struct io *io = test_io_create();
    struct cache cache;
    struct cache_log log = {0};
    cache_init(&cache, io, UINT64_C(64) * 1024);
    int64_t offset = 0;
    while (batch_put(&cache, &log, 4096, offset)) {
        offset++;
    }
    cache_mark_written(&cache, &log, log.bytes_unwritten);

    bool is_put = batch_put(&cache, &log, 4096, offset);

    CHECK(is_put);
    CHECK(cache.evictions > 0);
    CHECK(cache_first(&log) > 0);
    struct cache_chunk *chunk = cache_acquire(&log, offset);
    CHECK(chunk != NULL);
    cache_chunk_release(chunk);
    CHECK(cache_acquire(&log, 0) == NULL);

    cache_clear(&cache, &log);
    cache_deinit(&cache);
    io_destroy(io);
}

/* CCH-3: a referenced chunk stays intact after it leaves the cache. */
TEST(cache_chunk, outlives_its_eviction_while_a_reader_holds_it)
{
    struct io *io = test_io_create();
    struct cache cache;
    struct cache_log log = {0};
    cache_init(&cache, io, UINT64_C(1024) * 1024);
    CHECK(batch_put(&cache, &log, 512, 0));
    struct cache_chunk *chunk = cache_acquire(&log, 0);
    assert_non_null(chunk);

    cache_mark_written(&cache, &log, 512);
    cache_clear(&cache, &log);

    struct batch_header header;
    struct bytes held = {chunk->data, chunk->bytes_used};
    CHECK_INT(batch_header_read(held, &header, NULL), PYR_OK);
    CHECK_INT(header.base_offset, 0);
    CHECK(cache.bytes > 0);
    cache_chunk_release(chunk);
    CHECK_INT(cache.bytes, 0);
    cache_deinit(&cache);
    io_destroy(io);
}

/* A reservation pins its chunk, even if the chunk is fully flushed. */
TEST(cache_reserve, keeps_the_chunk_in_which_a_batch_is_built)
{
    struct io *io = test_io_create();
    struct cache cache;
    struct cache_log log = {0};
    struct cache_log other = {0};
    cache_init(&cache, io, UINT64_C(64) * 1024);
    CHECK(batch_put(&cache, &log, 512, 0));
    cache_mark_written(&cache, &log, 512);
    size_t space_bytes = 0;
    enum pyr_err err = PYR_OK;
    CHECK(cache_reserve(&cache, &log, 512, &space_bytes, &err) != NULL);

    int64_t offset = 0;
    while (batch_put(&cache, &other, 4096, offset)) {
        offset++;
    }

    CHECK_INT(cache_first(&log), 0); /* CCH-2 */
    cache_unreserve(&cache, &log);
    CHECK(batch_put(&cache, &other, 4096, offset));
    CHECK_INT(cache_first(&log), -1);
    cache_clear(&cache, &log);
    cache_clear(&cache, &other);
    cache_deinit(&cache);
    io_destroy(io);
}

TEST(cache_truncate, truncates_at_a_batch_boundary)
{
    struct io *io = test_io_create();
    struct cache cache;
    struct cache_log log = {0};
    cache_init(&cache, io, UINT64_C(1024) * 1024);
    for (int64_t offset = 0; offset < 100; offset++) {
        CHECK(batch_put(&cache, &log, 700, offset));
    }

    cache_truncate(&cache, &log, 37);

    struct cache_chunk *kept = cache_acquire(&log, 36);
    CHECK(kept != NULL);
    CHECK(cache_acquire(&log, 37) == NULL);
    CHECK_INT(log.bytes_unwritten, 37 * 700);
    CHECK_INT(cache.bytes_unwritten, 37 * 700);
    CHECK(batch_put(&cache, &log, 700, 37));
    cache_chunk_release(kept);
    cache_clear(&cache, &log);
    cache_deinit(&cache);
    io_destroy(io);
}

/* -- Cursors -- */

/* A sequential read resumes at its cursor. The start of the chunk is overwritten, so a rescan would
 * fail. */
TEST(cache_chunk_slice, resumes_at_the_cursor)
{
    struct io *io = test_io_create();
    struct cache cache;
    struct cache_log log = {0};
    struct cache_cursor cursor = {0};
    cache_init(&cache, io, UINT64_C(1024) * 1024);
    for (int64_t offset = 0; offset < 50; offset++) {
        CHECK(batch_put(&cache, &log, 70, offset));
    }
    struct cache_chunk *chunk = cache_acquire(&log, 10);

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
    CHECK(batch_put(&cache, &log, 70, 50));
    part = cache_chunk_slice(chunk, 50, 51, &cursor);
    CHECK(part.data == chunk->data + 3500);
    CHECK_INT(part.count, 70);

    cache_chunk_release(chunk);
    cache_clear(&cache, &log);
    cache_deinit(&cache);
    io_destroy(io);
}

/* A cursor past the requested offset is ignored. */
TEST(cache_chunk_slice, seeks_backward)
{
    struct io *io = test_io_create();
    struct cache cache;
    struct cache_log log = {0};
    struct cache_cursor cursor = {0};
    cache_init(&cache, io, UINT64_C(1024) * 1024);
    for (int64_t offset = 0; offset < 50; offset++) {
        CHECK(batch_put(&cache, &log, 70, offset));
    }
    struct cache_chunk *chunk = cache_acquire(&log, 0);
    (void)cache_chunk_slice(chunk, 40, 50, &cursor);

    struct bytes part = cache_chunk_slice(chunk, 7, 9, &cursor);

    CHECK(part.data == chunk->data + 490);
    CHECK_INT(part.count, 140);
    CHECK_INT(cursor.offset, 9);
    cache_chunk_release(chunk);
    cache_clear(&cache, &log);
    cache_deinit(&cache);
    io_destroy(io);
}

/* A read without a cursor starts at the nearest index entry. The first seven eighths of the chunk
 * are overwritten, so a full scan would fail. */
TEST(cache_chunk_slice, uses_the_sparse_index)
{
    struct io *io = test_io_create();
    struct cache cache;
    struct cache_log log = {.chunk_bytes = CACHE_CHUNK_BYTES_MAX};
    cache_init(&cache, io, UINT64_C(64) * CACHE_CHUNK_BYTES_MAX);
    const int64_t batches = (int64_t)CACHE_CHUNK_BYTES_MAX / 100;
    for (int64_t offset = 0; offset < batches; offset++) {
        CHECK(batch_put(&cache, &log, 100, offset));
    }
    struct cache_chunk *chunk = cache_acquire(&log, 0);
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
    cache_clear(&cache, &log);
    cache_deinit(&cache);
    io_destroy(io);
}

/* Batches appended after a truncation have different boundaries. */
TEST(cache_truncate, drops_truncated_index_entries)
{
    struct io *io = test_io_create();
    struct cache cache;
    struct cache_log log = {.chunk_bytes = CACHE_CHUNK_BYTES_MAX};
    cache_init(&cache, io, UINT64_C(64) * CACHE_CHUNK_BYTES_MAX);
    for (int64_t offset = 0; offset < 8000; offset++) {
        CHECK(batch_put(&cache, &log, 100, offset));
    }

    cache_truncate(&cache, &log, 1000);
    for (int64_t offset = 1000; offset < 5000; offset++) {
        CHECK(batch_put(&cache, &log, 170, offset));
    }

    struct cache_chunk *chunk = cache_acquire(&log, 999);
    for (int64_t offset = 1000; offset < 5000; offset += 7) {
        struct cache_cursor cursor = {0};
        struct bytes part = cache_chunk_slice(chunk, offset, offset + 1, &cursor);
        CHECK(part.data == chunk->data + 100000 + (offset - 1000) * 170);
    }
    cache_chunk_release(chunk);
    cache_clear(&cache, &log);
    cache_deinit(&cache);
    io_destroy(io);
}

/* CCH-5: a cursor is invalid after its chunk is truncated, or freed and its memory reused. */
TEST(cache_chunk_slice, ignores_a_stale_cursor)
{
    for (int dropped = 0; dropped < 2; dropped++) {
        struct io *io = test_io_create();
        struct cache cache;
        struct cache_log log = {.chunk_bytes = CACHE_CHUNK_BYTES_MAX};
        struct cache_cursor cursor = {0};
        cache_init(&cache, io, UINT64_C(64) * CACHE_CHUNK_BYTES_MAX);
        for (int64_t offset = 0; offset < 50; offset++) {
            CHECK(batch_put(&cache, &log, 70, offset));
        }
        struct cache_chunk *chunk = cache_acquire(&log, 20);
        uint8_t *memory = chunk->data;
        (void)cache_chunk_slice(chunk, 20, 40, &cursor);
        cache_chunk_release(chunk);

        int64_t first = dropped ? 0 : 15;
        if (dropped) {
            cache_clear(&cache, &log);
            log.chunk_bytes = CACHE_CHUNK_BYTES_MAX;
        } else {
            cache_truncate(&cache, &log, first);
        }
        for (int64_t offset = first; offset < 60; offset++) {
            CHECK(batch_put(&cache, &log, 100, offset));
        }

        chunk = cache_acquire(&log, 40);
        CHECK(chunk->data == memory);
        struct bytes part = cache_chunk_slice(chunk, 40, 60, &cursor);
        size_t before = (size_t)first * 70 + (size_t)(40 - first) * 100;
        CHECK(part.data == chunk->data + before);
        CHECK_INT(part.count, 2000);
        cache_chunk_release(chunk);
        cache_clear(&cache, &log);
        cache_deinit(&cache);
        io_destroy(io);
    }
}
