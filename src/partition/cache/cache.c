/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cache stores batches in memory blocks called chunks. A chunk is readable while it is in its
 * partition's list of chunks. Once flushed to a segment, it is also in the eviction list. A chunk
 * that has left both lists is freed only when no reader holds a reference to it.
 */
#include "partition/cache/cache.h"

#include "base/assert.h"
#include "base/endian.h"
#include "base/limits.h"
#include "io/budget.h"
#include "io/usage.h"
#include "partition/cache/chunk_alloc.h"
#include "record/batch.h"
#include "segment/aborted.h"

/* -- Chunks -- */

void cache_chunk_acquire(struct cache_chunk *chunk)
{
    unsigned before = atomic_fetch_add_explicit(&chunk->references, 1, memory_order_relaxed);
    ASSERT(before > 0);
}

void cache_chunk_release(struct cache_chunk *chunk)
{
    unsigned before = atomic_fetch_sub_explicit(&chunk->references, 1, memory_order_acq_rel);
    ASSERT(before > 0);

    if (before == 1) {
        cache_chunk_free(chunk);
    }
}

static struct cache_chunk *oldest_evictable(const struct cache *cache)
{
    ASSERT(!list_is_empty(&cache->evictable));
    return container_of(list_first(&cache->evictable), struct cache_chunk, evict_link);
}

/* Add @chunk to the eviction list or remove it. A chunk is in that list while it is flushed and no
 * batch is being built in it (CCH-2). */
static void evictable_update(struct cache_chunk *chunk)
{
    ASSERT(chunk->bytes_written <= chunk->bytes_used);

    struct cache *cache = chunk->cache;
    bool is_flushed = chunk->log && chunk->bytes_written == chunk->bytes_used;
    /* An empty chunk, left by a rejected append, becomes evictable only after the log's earlier
     * chunks are evicted. */
    bool is_blocked = is_flushed && chunk->bytes_used == 0 && chunk->log->first != chunk;
    bool should_be = is_flushed && !chunk->is_reserved && !is_blocked;
    if (should_be == list_is_linked(&chunk->evict_link)) {
        return;
    }
    if (should_be) {
        chunk->evictable_since = cache->age;
        cache->bytes_evictable += chunk->bytes_max;
        list_push_back(&cache->evictable, &chunk->evict_link);
    } else {
        cache->bytes_evictable -= chunk->bytes_max;
        list_remove(&chunk->evict_link);
    }
}

/* Release the log's reference to @chunk, which is already unlinked. */
static void log_release_chunk(struct cache_log *log, struct cache_chunk *chunk)
{
    ASSERT(log->bytes >= chunk->bytes_max);
    ASSERT(chunk->cache->bytes_of_logs >= chunk->bytes_max);

    log->bytes -= chunk->bytes_max;
    chunk->cache->bytes_of_logs -= chunk->bytes_max;
    chunk->log = nullptr;
    chunk->next = nullptr;
    evictable_update(chunk);
    cache_chunk_release(chunk);
}

static void log_drop_first(struct cache_log *log)
{
    struct cache_chunk *chunk = log->first;

    log->first = chunk->next;
    if (!log->first) {
        log->last = nullptr;
    }
    log_release_chunk(log, chunk);
    if (log->first) {
        log->first->prev = nullptr;
        evictable_update(log->first);
    }
}

/* Halve the preferred chunk size, so that a log that was busy once does not keep using large
 * chunks. */
static void log_shrink_chunk_bytes(struct cache_log *log)
{
    ASSERT(log->chunk_bytes >= CACHE_CHUNK_BYTES_MIN);

    size_t preferred = CACHE_CHUNK_BYTES_MIN;
    while (4 * preferred <= log->last->bytes_max) {
        preferred *= 2;
    }
    log->chunk_bytes = MIN(preferred, log->chunk_bytes);
}

/* Cache chunks are evicted in the order in which they became evictable. A partition's chunks become
 * evictable oldest first, as they are written to segments, so the chunk evicted here is always the
 * oldest of its partition. */
static void drop_oldest(struct cache *cache)
{
    struct cache_chunk *chunk = oldest_evictable(cache);
    struct cache_log *log = chunk->log;
    ASSERT(log->first == chunk);
    ASSERT(chunk->bytes_written == chunk->bytes_used); /* CCH-2 */

    if (log->last == chunk && chunk->bytes_used < chunk->bytes_max / 2) {
        log_shrink_chunk_bytes(log);
    }
    if (log->evicted_end <= 0) {
        log->evicted_first = chunk->offset_first;
    }
    if (chunk->bytes_used > 0) {
        log->evicted_end = chunk->offset_end;
    }
    log_drop_first(log);
}

bool cache_evict_one(struct cache *cache)
{
    if (list_is_empty(&cache->evictable)) {
        return false;
    }
    drop_oldest(cache);
    cache->evictions++;
    usage_add(&usage_local(cache->io)->caches[USAGE_CACHE_WRITE].evictions, 1);
    return true;
}

void cache_age(struct cache *cache)
{
    struct arenas *arenas = &cache->arenas;
    cache->age++;
    /* Drop the chunks that were flushed too long ago, even if they have been read since. Do not
     * count them in the eviction statistics, which are meant to show when the cache is too
     * small. */
    while (cache->bytes >= CACHE_CHUNK_BYTES_MAX && !list_is_empty(&cache->evictable) &&
           cache->age - oldest_evictable(cache)->evictable_since > CACHE_AGE_MAX) {
        drop_oldest(cache);
    }
    if (cache->bytes < cache->bytes_max / 4) {
        cache->is_halved = true;
    }
    if (arenas->bytes_used == 0) {
        cache->next_bytes = 0; /* Otherwise prefaulting would allocate an arena again. */
    }
    /* Keep some free memory. Under a steady load, the memory of the chunks that were just dropped
     * is soon needed again. Also, a background job keeps up to two free memory regions (arenas)
     * paged in for future appends. */
    uint64_t ready = arenas->bytes_used > 0 ? 2 * (uint64_t)arenas->arena_bytes : 0;
    arena_trim(arenas, MAX(arenas->bytes_used, ready));
}

/* Report to the memory budget how many bytes @cache could free on demand, and return that
 * number. */
static uint64_t charge_spare_bytes(struct cache *cache)
{
    uint64_t bytes = cache->bytes_evictable + cache_free_bytes(cache);

    budget_charge(cache->io, ACCOUNT_NODE, MEMORY_CACHES, (int64_t)(bytes - cache->charged_bytes));
    cache->charged_bytes = bytes;
    return bytes;
}

void cache_follow_budget(struct cache *cache)
{
    uint64_t spare = cache->bytes_evictable + cache_free_bytes(cache);
    if (spare < cache->charged_bytes + CACHE_CHUNK_BYTES_MAX / 4 &&
        cache->charged_bytes < spare + CACHE_CHUNK_BYTES_MAX / 4 &&
        budget_cache_bytes(cache->io, spare) >= spare) {
        /* Little has changed, so avoid updating the memory budget, which all shards share. */
        return;
    }
    uint64_t allowed = budget_cache_bytes(cache->io, charge_spare_bytes(cache));
    if (spare > allowed) {
        while (cache->bytes_evictable > allowed) {
            (void)cache_evict_one(cache);
        }
        cache->next_bytes = 0; /* Otherwise prefaulting would allocate an arena again. */
        arena_trim(&cache->arenas, allowed - MIN(allowed, cache->bytes_evictable));
        (void)charge_spare_bytes(cache);
    }
}

void cache_evict_below(struct cache_log *log, int64_t offset)
{
    while (log->first && list_is_linked(&log->first->evict_link) &&
           log->first->offset_first < offset) {
        log_drop_first(log);
    }
}

void cache_drop_flushed(struct cache *cache, struct cache_log *log, bool is_busy)
{
    while (log->first && list_is_linked(&log->first->evict_link)) {
        if (log->first == log->last && (is_busy || !log->last->block)) {
            break;
        }
        if (log->first == log->last) {
            log_shrink_chunk_bytes(log);
            cache->next_bytes = 0; /* Otherwise prefaulting would allocate an arena again. */
        }
        log_drop_first(log);
    }
    if (cache->bytes_unwritten == 0) {
        arena_trim(&cache->arenas, cache->arenas.bytes_used);
    }
}

size_t cache_chunk_needed(size_t bytes)
{
    ASSERT(bytes <= SIZE_MAX / 2);

    size_t step = bytes > CACHE_CHUNK_BYTES_MAX ? CACHE_CHUNK_LARGE_STEP_BYTES : BLOCK_BYTES;
    return (size_t)align_up(bytes, step);
}

/* Return the preferred chunk size for a batch of @bytes. Chunks for small batches are capped in
 * size, so that a reader need not scan too many batches in one chunk. */
static size_t log_preferred_chunk_bytes(const struct cache *cache,
                                        const struct cache_log *log,
                                        size_t bytes)
{
    size_t share = (size_t)(cache->bytes_max / CACHE_CHUNKS_MIN);
    size_t most = cache->arenas.arena_bytes > 0 ? cache->arenas.arena_bytes : share;
    if (bytes <= CACHE_CHUNK_BYTES_MAX && most > CACHE_CHUNK_BYTES_MAX) {
        most = CACHE_CHUNK_BYTES_MAX;
    }
    size_t preferred = MIN(log->chunk_bytes, most);
    /* The last, partly filled cache chunk of a log that is being written cannot be evicted. Keep
     * chunks small enough that one chunk for each such log takes at most half of the cache in
     * total. */
    while (preferred / 2 >= bytes && 2 * preferred * cache->active_logs > cache->bytes_max) {
        preferred /= 2;
    }
    return MAX(preferred, CACHE_CHUNK_BYTES_MIN);
}

/* Double the preferred chunk size of @log, which was @preferred for a batch of @bytes. */
static void log_grow_chunk_bytes(struct cache *cache,
                                 struct cache_log *log,
                                 size_t preferred,
                                 size_t bytes)
{
    ASSERT(preferred >= CACHE_CHUNK_BYTES_MIN);
    ASSERT(cache->next_bytes <= cache->arenas.arena_bytes);

    size_t most = CACHE_CHUNK_BYTES_MAX;
    if (bytes > CACHE_CHUNK_BYTES_MAX) {
        most = CACHE_ARENA_BYTES_MAX;
        while (preferred < bytes && preferred < most) {
            preferred *= 2;
        }
    }
    size_t doubled = MIN(2 * preferred, most);
    log->chunk_bytes = MAX(doubled, log->chunk_bytes);
    size_t next = log_preferred_chunk_bytes(cache, log, bytes);
    /* Have memory paged in ahead of time for the next large chunk, but only if the cache allocates
     * from arenas (large memory regions). A small cache has no arenas, yet can still get large
     * chunks while its size limit is temporarily raised. */
    if (next >= CACHE_CHUNK_BYTES_MAX && cache->arenas.arena_bytes > 0) {
        cache->next_bytes = next;
    }
}

static void log_drop_last(struct cache_log *log);

/* Append a new chunk of at least @bytes to @log. */
static enum pyr_err log_extend(struct cache *cache, struct cache_log *log, size_t bytes)
{
    if (log->last && log->last->bytes_used == 0) {
        log_drop_last(log); /* CCH-7 */
    }
    size_t preferred = log_preferred_chunk_bytes(cache, log, bytes);
    size_t needed = cache_chunk_needed(bytes);
    size_t wanted = preferred;
    if (preferred < bytes) {
        wanted = needed;
    } else if (preferred < needed) {
        needed = preferred;
    }
    struct cache_chunk *chunk = nullptr;
    TRY(cache_chunk_alloc(cache, needed, wanted, &chunk));
    chunk->cache = cache;
    chunk->serial = ++cache->serial_last;
    atomic_store_explicit(&chunk->references, 1, memory_order_relaxed);
    chunk->offset_first = -1;
    chunk->offset_end = -1;
    chunk->mark_count = 0;
    chunk->log = log;
    chunk->prev = log->last;
    if (log->last) {
        log->last->next = chunk;
    } else {
        log->first = chunk;
    }
    log->last = chunk;
    log->bytes += chunk->bytes_max;
    cache->bytes += chunk->bytes_max;
    cache->bytes_of_logs += chunk->bytes_max;
    log_grow_chunk_bytes(cache, log, preferred, bytes);
    return PYR_OK;
}

void cache_init(struct cache *cache, struct io *io, uint64_t bytes_max)
{
    *cache = (struct cache){
        .io = io,
        .bytes_max = bytes_max,
        .free_bytes_max = MIN(budget_fraction(io, FRACTION_FREE_BUFFERS), CACHE_FREE_BYTES_MAX)};
    arena_init(&cache->arenas, io, cache_arena_bytes_of(bytes_max));
}

void cache_deinit(struct cache *cache)
{
    ASSERT(cache->bytes == 0);
    ASSERT(list_is_empty(&cache->evictable));
    ASSERT(cache->bytes_of_logs == 0);

    budget_charge(cache->io, ACCOUNT_NODE, MEMORY_CACHES, -(int64_t)cache->charged_bytes);
    while (cache->spare_first) {
        struct cache_chunk *chunk = cache->spare_first;
        cache->spare_first = chunk->next;
        io_free(cache->io, chunk);
    }
    arena_deinit(&cache->arenas);
}

enum pyr_err cache_reserve(struct cache *cache,
                           struct cache_log *log,
                           size_t bytes,
                           struct bytes_mut *ret_space)
{
    ASSERT(bytes > 0);
    ASSERT(!log->last || !log->last->is_reserved);

    if (!log->last || log->last->bytes_max - log->last->bytes_used < bytes) {
        TRY(log_extend(cache, log, bytes));
    }
    struct cache_chunk *chunk = log->last;
    chunk->is_reserved = true;
    evictable_update(chunk);
    *ret_space =
        (struct bytes_mut){chunk->data + chunk->bytes_used, chunk->bytes_max - chunk->bytes_used};
    return PYR_OK;
}

enum pyr_err cache_reserve_excess(struct cache *cache,
                                  struct cache_log *log,
                                  size_t bytes,
                                  struct bytes_mut *ret_space)
{
    cache->allows_excess = true;
    enum pyr_err err = cache_reserve(cache, log, bytes, ret_space);
    cache->allows_excess = false;
    return err;
}

/* Add an index entry for the current end of @chunk, if the previous entry is far enough back. */
static void mark_add(struct cache_chunk *chunk)
{
    ASSERT(chunk->offset_end >= chunk->offset_first);
    ASSERT(chunk->mark_count <= CACHE_MARKS_MAX);
    ASSERT(chunk->bytes_used <= UINT32_MAX);

    size_t due = (chunk->mark_count + 1) * (chunk->bytes_max / (CACHE_MARKS_MAX + 1));
    int64_t records = chunk->offset_end - chunk->offset_first;
    if (chunk->mark_count < CACHE_MARKS_MAX && chunk->bytes_used >= due && records <= UINT32_MAX) {
        chunk->marks[chunk->mark_count++] =
            (struct cache_mark){(uint32_t)chunk->bytes_used, (uint32_t)records,
                                (uint32_t)(chunk->log->internal_count - chunk->internal_first)};
    }
}

void cache_commit(struct cache *cache,
                  struct cache_log *log,
                  size_t bytes,
                  int64_t offset_first,
                  int64_t offset_end)
{
    struct cache_chunk *chunk = log->last;
    ASSERT(chunk->is_reserved);
    ASSERT(bytes <= chunk->bytes_max - chunk->bytes_used);
    ASSERT(offset_first < offset_end);

    if (chunk->bytes_used == 0) {
        chunk->offset_first = offset_first;
        chunk->internal_first = log->internal_count;
        chunk->abort_first = INT64_MAX;
    } else {
        mark_add(chunk);
    }
    if (bytes >= BATCH_HEADER_BYTES && batch_internal_count(chunk->data + chunk->bytes_used) > 0) {
        log->internal_count += offset_end - offset_first;
        chunk->internal_end = offset_end;
    }
    int64_t aborted = aborted_offset_first((struct bytes){chunk->data + chunk->bytes_used, bytes});
    if (aborted >= 0) {
        chunk->abort_first = MIN(chunk->abort_first, aborted);
        log->abort_end = offset_end;
    }
    chunk->bytes_used += bytes;
    chunk->offset_end = offset_end;
    chunk->is_reserved = false;
    log->bytes_unwritten += bytes;
    cache->bytes_unwritten += bytes;
    cache->bytes_appended += bytes;
    evictable_update(chunk);
}

void cache_unreserve(struct cache *cache, struct cache_log *log)
{
    struct cache_chunk *chunk = log->last;
    if (!chunk || !chunk->is_reserved) {
        return;
    }
    ASSERT(chunk->cache == cache);
    chunk->is_reserved = false;
    evictable_update(chunk);
}

void cache_mark_written(struct cache *cache, struct cache_log *log, size_t bytes)
{
    ASSERT(bytes <= log->bytes_unwritten);
    ASSERT(bytes <= cache->bytes_unwritten);

    log->bytes_unwritten -= bytes;
    cache->bytes_unwritten -= bytes;
    for (struct cache_chunk *chunk = cache_unwritten(log); chunk && bytes > 0;
         chunk = chunk->next) {
        size_t left = chunk->bytes_used - chunk->bytes_written;
        size_t taken = MIN(bytes, left);
        chunk->bytes_written += taken;
        bytes -= taken;
        evictable_update(chunk);
    }
    ASSERT(bytes == 0);
}

/* Truncate @chunk, the newest of its log. */
static void chunk_truncate(struct cache_chunk *chunk, size_t bytes_used, int64_t offset_end)
{
    ASSERT(chunk->bytes_written <= chunk->bytes_used);

    struct cache_log *log = chunk->log;
    ASSERT(bytes_used <= chunk->bytes_used);

    size_t written = MIN(chunk->bytes_written, bytes_used);
    size_t gone = (chunk->bytes_used - chunk->bytes_written) - (bytes_used - written);
    log->bytes_unwritten -= gone;
    chunk->cache->bytes_unwritten -= gone;
    chunk->bytes_touched = MAX(chunk->bytes_used, chunk->bytes_touched);
    chunk->bytes_used = bytes_used;
    while (chunk->mark_count > 0 && chunk->marks[chunk->mark_count - 1].position >= bytes_used) {
        chunk->mark_count--;
    }
    chunk->bytes_written = written;
    chunk->offset_end = offset_end;
    chunk->serial = ++chunk->cache->serial_last; /* CCH-5 */
    evictable_update(chunk);
}

static void log_drop_last(struct cache_log *log)
{
    struct cache_chunk *chunk = log->last;
    chunk_truncate(chunk, 0, chunk->offset_first);
    if (log->first == chunk) {
        log_drop_first(log);
        return;
    }
    ASSERT(chunk->prev->next == chunk);
    log->last = chunk->prev;
    log->last->next = nullptr;
    log_release_chunk(log, chunk);
}

/* Advance @cursor to the last index entry at or below @offset, unless it is already past it. */
static void cursor_seek_index(const struct cache_chunk *chunk,
                              int64_t offset,
                              struct cache_cursor *cursor)
{
    ASSERT(chunk->mark_count <= CACHE_MARKS_MAX);

    uint32_t index = chunk->mark_count;
    while (index > 0 && chunk->offset_first + chunk->marks[index - 1].records > offset) {
        index--;
    }
    if (index > 0 && chunk->marks[index - 1].position > cursor->position) {
        cursor->position = chunk->marks[index - 1].position;
        cursor->offset = chunk->offset_first + chunk->marks[index - 1].records;
    }
}

/* Advance @cursor over the batches that end at or below @offset. */
static void cursor_advance(const struct cache_chunk *chunk,
                           int64_t offset,
                           struct cache_cursor *cursor)
{
    ASSERT(cursor->serial == chunk->serial);
    ASSERT(cursor->position <= chunk->bytes_used);

    cursor_seek_index(chunk, offset, cursor);
    /* The batches were validated when they were appended, so read only their offsets and lengths
     * instead of parsing whole headers. */
    while (cursor->position < chunk->bytes_used) {
        const uint8_t *batch = chunk->data + cursor->position;
        int64_t offset_last =
            (int64_t)get_be64(batch) + get_be32(batch + BATCH_LAST_OFFSET_DELTA_POSITION);
        if (offset_last >= offset) {
            break;
        }
        cursor->position += BATCH_LENGTH_END + get_be32(batch + BATCH_LENGTH_POSITION);
        cursor->offset = offset_last + 1;
    }
    ASSERT(cursor->position <= chunk->bytes_used);
}

void cache_truncate(struct cache *cache, struct cache_log *log, int64_t offset)
{
    ASSERT(!log->last || !log->last->is_reserved);

    while (log->last && (log->last->bytes_used == 0 || log->last->offset_first >= offset)) {
        ASSERT(log->last->cache == cache);
        log_drop_last(log);
    }
    struct cache_chunk *chunk = log->last;
    if (!chunk || chunk->offset_end <= offset) {
        return;
    }
    struct cache_cursor cursor = {.serial = chunk->serial};
    cursor_advance(chunk, offset, &cursor);
    chunk_truncate(chunk, cursor.position, offset);
}

void cache_clear(struct cache *cache, struct cache_log *log)
{
    ASSERT(cache->bytes_unwritten >= log->bytes_unwritten);

    cache->bytes_unwritten -= log->bytes_unwritten;
    log->bytes_unwritten = 0;
    while (log->first) {
        log_drop_first(log);
    }
    ASSERT(log->bytes == 0);
}

int64_t cache_first(const struct cache_log *log)
{
    if (!log->first || log->first->bytes_used == 0) {
        return -1;
    }
    return log->first->offset_first;
}

static bool chunk_holds(const struct cache_chunk *chunk, int64_t offset)
{
    return chunk->bytes_used > 0 && offset >= chunk->offset_first && offset < chunk->offset_end;
}

static struct cache_chunk *chunk_find(const struct cache_log *log, int64_t offset)
{
    /* Search backward, since most reads are near the log end. Skip the search for offsets below the
     * cached range. */
    struct cache_chunk *chunk =
        log->first && offset >= log->first->offset_first ? log->last : nullptr;
    while (chunk && !chunk_holds(chunk, offset)) {
        chunk = chunk->prev;
    }
    return chunk;
}

struct cache_chunk *cache_acquire(struct cache_log *log, int64_t offset)
{
    struct cache_chunk *chunk = chunk_find(log, offset);
    if (chunk) {
        cache_chunk_acquire(chunk);
    }
    return chunk;
}

struct bytes cache_chunk_slice(const struct cache_chunk *chunk,
                               int64_t offset,
                               int64_t offset_end,
                               struct cache_cursor *cursor)
{
    ASSERT(offset < offset_end);

    (void)cache_chunk_batch_start(chunk, offset, cursor);
    size_t first = cursor->position;
    if (chunk->offset_end <= offset_end) {
        cursor->position = chunk->bytes_used;
        cursor->offset = chunk->offset_end;
    } else {
        cursor_advance(chunk, offset_end, cursor);
    }
    return (struct bytes){chunk->data + first, cursor->position - first};
}

struct bytes cache_slice(const struct cache_log *log,
                         int64_t offset,
                         int64_t offset_end,
                         struct cache_cursor *cursor)
{
    const struct cache_chunk *chunk = chunk_find(log, offset);
    return chunk ? cache_chunk_slice(chunk, offset, offset_end, cursor) : (struct bytes){0};
}

int64_t cache_chunk_batch_start(const struct cache_chunk *chunk,
                                int64_t offset,
                                struct cache_cursor *cursor)
{
    ASSERT(chunk_holds(chunk, offset));
    ASSERT(cursor->position <= chunk->bytes_used || cursor->serial != chunk->serial);

    if (cursor->serial != chunk->serial || cursor->offset > offset) { /* CCH-5 */
        *cursor = (struct cache_cursor){.serial = chunk->serial, .offset = chunk->offset_first};
    }
    cursor_advance(chunk, offset, cursor);
    return cursor->offset;
}

size_t cache_bytes_from(const struct cache_log *log, int64_t offset, struct cache_cursor *cursor)
{
    size_t bytes = 0;
    const struct cache_chunk *chunk = log->last;
    for (; chunk && (chunk->bytes_used == 0 || chunk->offset_first >= offset);
         chunk = chunk->prev) {
        bytes += chunk->bytes_used;
    }
    if (chunk && chunk_holds(chunk, offset)) {
        (void)cache_chunk_batch_start(chunk, offset, cursor);
        bytes += chunk->bytes_used - cursor->position;
    }
    return bytes;
}

struct cache_chunk *cache_unwritten(struct cache_log *log)
{
    for (struct cache_chunk *chunk = log->first; chunk; chunk = chunk->next) {
        if (chunk->bytes_written < chunk->bytes_used) {
            return chunk;
        }
    }
    return nullptr;
}
