/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The write cache: recently appended batches, kept in memory for flushing and for tail reads.
 *
 * A log's tail is a list of chunks. A chunk holds whole batches back to back, exactly as in the
 * segment file, so a batch is built in place and a flush issues few large writes. Chunk sizes start
 * small and double, so idle partitions cost little and a busy one gets 1 MiB chunks, or up to 8 MiB
 * for batches above 1 MiB. If a log's last chunk is evicted less than half full, its next chunk is
 * half the size. With many active logs, chunks stay so small that one of each fits into half of
 * the cache.
 *
 * Chunks of 1 MiB or more come from arenas (arena.h), and smaller ones from the heap. If the
 * preferred size is unavailable, any size that fits the batch is used. An arena is at most an
 * eighth of the cache; if that is below 1 MiB there are no arenas. A batch that fits no arena gets
 * its own allocation.
 *
 * All chunks of a shard count against one limit. Flushed chunks stay readable until they are
 * evicted, oldest first. Unflushed data is never dropped: cache_reserve() fails instead, and the
 * caller waits for a flush. Unused arena memory does not count against the limit. If fragmentation
 * leaves too much of it, chunks are evicted until free blocks merge.
 *
 * A node also calls cache_age() once a second, so that the cache shrinks when the load falls. A
 * flushed chunk is then dropped after CACHE_AGE_MAX calls. Once cache_age() has found the cache
 * less than a quarter full, the cache also starts to evict flushed chunks when it is only half
 * full. If a reader then asks for data that was evicted, the cache uses its full size until the
 * load falls again.
 *
 * Invariants:
 *   CCH-1  the write cache stays within its size limit, with two exceptions. First, it may exceed
 *          the limit by one batch if everything has been evicted but readers still hold the memory,
 *          or if a follower needs that batch and no flush can free space (cache_reserve_excess).
 *          Second, the limit is raised temporarily to fit uncommitted batches: those loaded at
 *          startup or when a deleted log is restored, and those that a replica must accept after
 *          a leader change before anything can commit (partition/shard/backpressure.c).
 *   CCH-2  a chunk of memory in the write cache can be evicted once all its data has been written
 *          to segments and no batch is being built in it. An empty chunk can be evicted only if its
 *          log has no earlier chunk
 *   CCH-3  the filled part of a write cache chunk (below `bytes_used`) never changes while a
 *          reference to the chunk is held
 *   CCH-5  a saved read position (cursor) belongs to one chunk of the write cache. It is never used
 *          with another chunk, or after its chunk has been truncated
 *   CCH-6  the memory that the write cache holds, in use or free, is at most its size limit plus
 *          free_bytes_max. If nothing can be evicted, it may exceed that by one batch
 *   CCH-7  the write cache holds a log's batches in chunks of memory. Only the last chunk of a log
 *          can be empty, so chunks are evicted in offset order
 *
 * Threads: the shard's thread. Any thread that holds a reference may read committed bytes.
 */
#pragma once

#include <stdatomic.h>

#include "base/list.h"
#include "io/io.h"
#include "partition/cache/arena.h"
#include "partition/partition_limits.h"

struct cache;

/* Maximum number of sparse index entries per chunk. */
#define CACHE_MARKS_MAX 32

/* Number of calls of cache_age() that a flushed chunk survives before it is dropped. */
#define CACHE_AGE_MAX 5

/* Sparse index entry: the start of a batch in a chunk. */
struct cache_mark {
    uint32_t position;
    uint32_t records; /* The batch's log offset minus the first log offset in the chunk. */
    /* Number of internal entries (entries that consumers never see) in the chunk before the
     * batch. */
    uint32_t internal_count;
};

/* A buffer of consecutive batches from the cached tail of one log. */
struct cache_chunk {
    struct cache *cache;
    uint64_t serial;        /* Changes on truncation, which invalidates cursors. */
    atomic_uint references; /* The log's chunk list holds one reference while the chunk is in it. */
    struct cache_chunk *next; /* Next chunk of the same log, or in the cache's free list. */
    struct cache_chunk *prev;
    struct arena_block *block;   /* The memory that holds `data`; NULL if on the heap. */
    struct list_node evict_link; /* In the eviction list. */
    /* The value of cache->age, which counts seconds, when the chunk entered the eviction list. */
    uint64_t evictable_since;
    /* Space at the end of this chunk is reserved for a batch that is being built. */
    bool is_reserved;
    uint8_t *data;
    size_t bytes_max;
    size_t bytes_used;    /* Bytes filled so far; always whole batches. */
    size_t bytes_written; /* Prefix that has been flushed to a segment. */
    /* Highest value that bytes_used had before a log truncation lowered it. */
    size_t bytes_touched;
    int64_t offset_first;
    int64_t offset_end; /* Exclusive. */
    /* Number of log entries below offset_first that consumers never see (internal entries). */
    int64_t internal_first;
    int64_t internal_end; /* The chunk's internal entries all lie below this offset. */
    /* A lower bound on the first offsets of the transactions whose abort markers are in this
     * chunk. */
    int64_t abort_first;
    struct cache_log *log;
    uint32_t mark_count;
    struct cache_mark marks[CACHE_MARKS_MAX]; /* In offset order. */
};

/* A reader's cached position at a batch boundary, which avoids rescanning the chunk. It is safe to
 * keep after the chunk is freed. A zeroed cursor is unset. */
struct cache_cursor {
    uint64_t serial; /* Serial number of the chunk; 0 if unset. */
    size_t position; /* Byte position in the chunk. */
    int64_t offset;  /* End offset of the batch just before the cursor. */
};

/* The cached tail of one partition. A zeroed struct is empty. */
struct cache_log {
    struct cache_chunk *first;
    struct cache_chunk *last;
    size_t bytes;
    size_t bytes_unwritten; /* Bytes not yet flushed to a segment. */
    size_t chunk_bytes;     /* Preferred size of the next chunk. */
    /* The log's owner keeps the records in memory itself, so they are not kept here once flushed;
     * see cache_drop_flushed(). The owner sets this. */
    bool is_rarely_read;
    /* Number of internal entries in the whole log: entries that consumers never see, such as the
     * start of a leader epoch. The cache updates this count on appends; the partition sets it when
     * it is opened, truncated or reset. */
    int64_t internal_count;
    int64_t abort_end; /* All cached abort markers lie below this offset. */
    /* Start of the offset range that was evicted to free memory. Statistics use the range to tell
     * why a read has missed the cache. */
    int64_t evicted_first;
    int64_t evicted_end;
};

/* The chunks of one shard. */
struct cache {
    struct io *io;
    uint64_t bytes_max;
    uint64_t bytes; /* Size of all chunks held by a log or a reader. */
    /* Total size of the chunks that still belong to a log, excluding those held only by readers. */
    uint64_t bytes_of_logs;
    uint64_t bytes_unwritten; /* Bytes not yet flushed to a segment. */
    uint64_t bytes_evictable; /* Size of the chunks in `evictable`. */
    uint64_t free_bytes_max;  /* How much unused memory the arenas may keep. */
    /* The bytes that were last reported to the memory budget as evictable or unused. */
    uint64_t charged_bytes;
    uint64_t bytes_appended; /* Total bytes appended since the cache was created. */
    uint32_t active_logs;    /* Logs with data to flush. The shard keeps this up to date. */
    uint64_t evictions;
    uint64_t serial_last;
    uint64_t age; /* Number of calls of cache_age(). */
    /* The cache keeps to half of its size limit, by evicting flushed chunks early. */
    bool is_halved;
    bool allows_excess;              /* True during cache_reserve_excess(). */
    struct list evictable;           /* Flushed chunks, oldest first. */
    struct cache_chunk *spare_first; /* Spare descriptors for large chunks. */
    struct arenas arenas;
    /* Expected size of the next allocation of 1 MiB or more, so that a background job can page that
     * much memory in beforehand; 0 if none is expected. */
    size_t next_bytes;
};

/** Initialize @cache with a limit of @bytes_max. */
void cache_init(struct cache *cache, struct io *io, uint64_t bytes_max);

/** Free the pooled memory of @cache. All logs must be cleared and all references released. */
void cache_deinit(struct cache *cache);

/** Reserve at least @bytes for a batch at the tail of @log. The caller must finish with
 * cache_commit() or cache_unreserve(). Errors: PYR_ERR_BUSY (the cache is full of unflushed data),
 * PYR_ERR_NO_MEMORY. */
enum pyr_err cache_reserve(struct cache *cache,
                           struct cache_log *log,
                           size_t bytes,
                           struct bytes_mut *ret_space);

/** Like cache_reserve(), but the batch may exceed the size limit if the cache is within it now. */
enum pyr_err cache_reserve_excess(struct cache *cache,
                                  struct cache_log *log,
                                  size_t bytes,
                                  struct bytes_mut *ret_space);

/** Return the size of the smallest chunk that holds a batch of @bytes. */
size_t cache_chunk_needed(size_t bytes);

/** Turn the first @bytes of the cache space reserved for @log into a batch with offsets
 * [@offset_first, @offset_end). */
void cache_commit(struct cache *cache,
                  struct cache_log *log,
                  size_t bytes,
                  int64_t offset_first,
                  int64_t offset_end);

/** Release the cache space reserved for the next batch of @log, if any. */
void cache_unreserve(struct cache *cache, struct cache_log *log);

/** Mark the next @bytes unflushed bytes of @log as written to its segments. */
void cache_mark_written(struct cache *cache, struct cache_log *log, size_t bytes);

/** Drop the batches of @log from @offset onward. @offset must be a batch boundary. */
void cache_truncate(struct cache *cache, struct cache_log *log, int64_t offset);

/** Drop all chunks of @log, flushed or not. */
void cache_clear(struct cache *cache, struct cache_log *log);

/** Evict the oldest flushed chunk. Returns false if there is none. */
bool cache_evict_one(struct cache *cache);

/** Call once a second. Drop the chunks that have been evictable for more than CACHE_AGE_MAX calls,
 * and free the arenas (memory regions) that the current load does not need. Less than 1 MiB of old
 * chunks may remain. */
void cache_age(struct cache *cache);

/** If the node is short of memory (io/budget.h), evict flushed chunks and free unused memory. */
void cache_follow_budget(struct cache *cache);

/** Evict the flushed chunks of @log that start below @offset. */
void cache_evict_below(struct cache_log *log, int64_t offset);

/** Drop the flushed chunks of @log. The last one stays for readers that follow the log's end,
 * unless it would keep an arena allocated for a log that is not @is_busy. If no log has unflushed
 * data, also free the arenas that a backlog has taken. */
void cache_drop_flushed(struct cache *cache, struct cache_log *log, bool is_busy);

/** Return a free block of cache memory whose pages a background job should fault in, or NULL if
 * none is needed. May grow the cache. The caller must give the block back with
 * cache_prefault_finish(). */
struct arena_block *cache_prefault_start(struct cache *cache);

/** Give back @block, which came from cache_prefault_start(), once its pages are faulted in. */
void cache_prefault_finish(struct cache *cache, struct arena_block *block);

/** Return the bytes that @cache has allocated for large chunks, but that no chunk uses now. */
static inline uint64_t cache_free_bytes(const struct cache *cache)
{
    return arena_free_bytes(&cache->arenas);
}

/** Return the memory that @cache holds for data, used or free, excluding bookkeeping structs
 * (CCH-6). */
static inline uint64_t cache_footprint(const struct cache *cache)
{
    return cache->bytes + cache_free_bytes(cache);
}

/** Return the first offset that @log holds, or -1 if it is empty. */
int64_t cache_first(const struct cache_log *log);

/** Return whether a batch is being built at the tail of @log. */
static inline bool cache_is_reserved(const struct cache_log *log)
{
    return log->last && log->last->is_reserved;
}

/** Return a new reference to the chunk that holds @offset, or NULL. The caller must release it with
 * cache_chunk_release(). */
struct cache_chunk *cache_acquire(struct cache_log *log, int64_t offset);

/**
 * Return the batches of @chunk from the one that holds @offset through the last that ends at or
 * below @offset_end. The result may be empty, and points into the chunk.
 *
 * The search starts at @cursor if it is valid and not past @offset. @cursor is left after the last
 * batch returned.
 */
struct bytes cache_chunk_slice(const struct cache_chunk *chunk,
                               int64_t offset,
                               int64_t offset_end,
                               struct cache_cursor *cursor);

/** Like cache_chunk_slice(), for the chunk of @log that holds @offset. The result is empty if
 * @offset is not cached. No reference is taken, so the result is valid only until the cache next
 * changes. */
struct bytes cache_slice(const struct cache_log *log,
                         int64_t offset,
                         int64_t offset_end,
                         struct cache_cursor *cursor);

/** Return the base offset of the batch that holds @offset, which must be in @chunk. The search
 * starts at @cursor if that is valid and not past @offset, and leaves @cursor at the batch. */
int64_t cache_chunk_batch_start(const struct cache_chunk *chunk,
                                int64_t offset,
                                struct cache_cursor *cursor);

/** Return the total size of the cached batches of @log, from the batch that holds @offset to the
 * log end. @cursor speeds up the search, as in cache_chunk_batch_start(). */
size_t cache_bytes_from(const struct cache_log *log, int64_t offset, struct cache_cursor *cursor);

/** Return the first chunk of @log with unflushed bytes, or NULL. Takes no reference. */
struct cache_chunk *cache_unwritten(struct cache_log *log);

/** Take another reference to @chunk. Safe on any thread that already holds one. */
void cache_chunk_acquire(struct cache_chunk *chunk);

/** Release a reference to @chunk. Call only on the shard's thread. */
void cache_chunk_release(struct cache_chunk *chunk);
