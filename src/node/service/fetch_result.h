/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds the buffers that a fetch returns, and limits their memory until they are sent.
 *
 * Stored offsets also count internal log entries, such as leader changes, which consumers never see
 * (partition/log/offsets.h). The base offset in the first 8 bytes of every batch must therefore be
 * rewritten. There are three ways to return a batch:
 *
 *   - A batch read from a segment file is modified in its read buffer, which the fetch takes over.
 *   - A large batch in the write cache is sent as two iovecs: the new offset, and the rest of the
 *     batch, which stays pinned in the cache.
 *   - Any other batch is copied. For a small batch, that is cheaper than two more iovecs.
 *
 * Slow clients keep these buffers in use for a long time. Fetches may therefore pin only a quarter
 * of the write cache; beyond that, batches are copied. Pinned batches, copies and read buffers are
 * charged to the client's account. A fetch gets only a part of the memory that the account has
 * left, so fetches shrink as memory runs short, and wait when there is none.
 *
 * Threads: the partition's shard. Any thread may read the buffers.
 */
#pragma once

#include "node/service/partition_ops.h"
#include "partition/log/reader.h"

/* The memory that a shard's fetch results hold. */
struct fetch_memory {
    uint64_t bytes;
    /* Memory set aside for segment reads that have not allocated their buffers yet. */
    uint64_t promised_bytes;
    /* Total size of the write cache chunks that fetch results keep in memory. A chunk is counted
     * once for each result that refers to it. */
    uint64_t cache_bytes;
    bool has_waiting; /* Signal: a fetch is waiting for memory. */
};

/* Keeps a fetch's data in memory until the result is released. One allocation holds this struct,
 * then an array of the byte ranges to return, then any data that had to be copied. */
struct fetch_result {
    struct op_mail mail; /* Carries the result back to its shard when it is released. */
    uint64_t account;
    size_t bytes;
    /* The part of `bytes` that is charged directly to the client's memory budget (`account`). A
     * small result is instead charged as part of its connection's memory, which avoids a lock. */
    size_t charged_bytes;
    /* Memory charged to `account` for the batches that the result keeps in the write cache. */
    size_t pinned_bytes;
    uint8_t *buffer; /* The buffer of the segment read, or NULL. */
    uint32_t chunk_count;
    struct cache_chunk *chunks[];
};

/** Return how many bytes of records the memory budget allows @op to read now, or 0 if it must wait
 * for memory. */
size_t fetch_memory_available(const struct broker_shard *broker, const struct op *op);

/** Reserve @bytes of memory for the buffer that the segment read of @fetch will allocate later. A
 * negative value releases the reservation. */
void fetch_memory_promise(struct broker_shard *broker, const struct fetch_op *fetch, int64_t bytes);

/** Return the size of the committed batches in the cache, from the log position that @view refers
 * to onward. Counting stops once the size reaches @enough. */
size_t fetch_cached_bytes(const struct partition_view *view, size_t enough);

/** Return the raw offset (which also counts internal log entries) at which the result of
 * fetch_result_from_cache() would end. */
int64_t fetch_cached_end(const struct fetch_op *fetch, const struct partition_view *view);

/** Set the result of @fetch to the cached batches that start at @view, up to fetch->bytes_granted
 * bytes. @internal_count is the number of earlier log entries that clients do not see, such as the
 * start of a leader epoch. @aborts has the aborted transactions among the batches, and may be NULL
 * if there are none. Return false if memory runs out. */
bool fetch_result_from_cache(struct broker_shard *broker,
                             struct fetch_op *fetch,
                             const struct partition_view *view,
                             int64_t internal_count,
                             const struct abort_search *aborts);

/** Set the result of @fetch to the batches that @reader has read from a segment file. This may take
 * ownership of the buffer of @reader. Return false if memory runs out. */
bool fetch_result_from_segment(struct broker_shard *broker,
                               struct fetch_op *fetch,
                               struct log_reader *reader,
                               const struct abort_search *aborts);

/** Like fetch_result_from_cache(), but copy the result from @batches. */
bool fetch_result_copy(struct broker_shard *broker,
                       struct fetch_op *fetch,
                       struct bytes batches,
                       int64_t internal_count,
                       const struct abort_search *aborts);

/** Charge @bytes to the client of @op as if they were the memory of a fetch result, although the
 * caller stores the data elsewhere. Return an empty result, or NULL if out of memory. Freeing that
 * result ends the charge. */
struct fetch_result *fetch_result_reserve(struct broker_shard *broker,
                                          const struct op *op,
                                          size_t bytes);

/** Free @result. Its partition may have been closed. */
void fetch_result_free(struct broker_shard *broker, struct fetch_result *result);
