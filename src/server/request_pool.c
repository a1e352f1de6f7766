/* SPDX-License-Identifier: Apache-2.0 */
#include "server/request_pool.h"

#include "base/assert.h"
#include "config/config_limits.h"
#include "io/io.h"

/* Minimum size of a buffer that grows as its frame arrives, and its growth factor. */
enum { GROWTH_BYTES_MIN = 128, GROWTH_FACTOR = 4 };

#define LARGEST_BYTES (FRAME_BYTES_MAX + sizeof(struct request_buffer) + CHANNEL_CALL_BYTES)

ASSERT_STATIC(NETWORK_BYTES_MIN / 8 * CHANNEL_SHARE_EIGHTHS / 4 * 3 > LARGEST_BYTES,
              "the largest frame fits into the share for requests");

/* -- Shares -- */

void client_memory_init(struct client_memory *memory,
                        struct io *io,
                        struct transport *transport,
                        uint64_t network_bytes,
                        uint32_t shard_count)
{
    uint64_t share = network_bytes / 8 * CHANNEL_SHARE_EIGHTHS; /* CHM-1 */
    *memory = (struct client_memory){.io = io,
                                     .transport = transport,
                                     .shard_count = shard_count,
                                     .small_bytes_max = share / 4 / shard_count,
                                     .credit_bytes_max =
                                         MIN(share / 4 / shard_count, CHANNEL_CACHED_BYTES_MAX),
                                     .requests = {.bytes_max = share / 4 * 3},
                                     .responses = {.bytes_max = share}};
    bool is_reserved = transport_reserve(transport, memory->small_bytes_max * shard_count);
    ASSERT(is_reserved);
}

void client_memory_deinit(struct client_memory *memory)
{
    ASSERT(memory->requests.bytes == 0 && memory->responses.bytes == 0);
    transport_unreserve(memory->transport, memory->small_bytes_max * memory->shard_count);
}

bool client_memory_reserve(struct client_memory *memory, struct memory_share *share, uint64_t bytes)
{
    if (!pool_add_within(&share->bytes, bytes, share->bytes_max)) {
        return false;
    }
    if (!transport_reserve(memory->transport, bytes)) {
        (void)atomic_fetch_sub(&share->bytes, bytes);
        return false;
    }
    return true;
}

void client_memory_release(struct client_memory *memory, struct memory_share *share, uint64_t bytes)
{
    transport_unreserve(memory->transport, bytes);
    (void)atomic_fetch_sub(&share->bytes, bytes);
}

/* -- Credit -- */

void request_pool_init(struct request_pool *pool, struct client_memory *memory)
{
    pool->memory = memory;
    pool->next = memory->pools;
    memory->pools = pool;
}

void request_pool_return_credit(struct request_pool *pool)
{
    struct client_memory *memory = pool->memory;
    if (pool->request_credit > 0) {
        client_memory_release(memory, &memory->requests, atomic_exchange(&pool->request_credit, 0));
    }
    if (pool->provisional_credit > 0) {
        memory->provisional_bytes -= atomic_exchange(&pool->provisional_credit, 0);
    }
}

static void reclaim_credit(struct client_memory *memory)
{
    for (struct request_pool *pool = memory->pools; pool; pool = pool->next) {
        request_pool_return_credit(pool);
    }
}

static bool spend_credit(_Atomic uint64_t *credit, uint64_t bytes)
{
    /* The exchange fails only if another shard has reclaimed all of the credit. */
    uint64_t before = *credit;
    return before >= bytes && atomic_compare_exchange_strong(credit, &before, before - bytes);
}

static bool charge_shared(struct request_pool *pool, uint64_t bytes)
{
    struct client_memory *memory = pool->memory;
    if (spend_credit(&pool->request_credit, bytes) ||
        client_memory_reserve(memory, &memory->requests, bytes)) {
        return true;
    }
    reclaim_credit(memory);
    return client_memory_reserve(memory, &memory->requests, bytes);
}

static bool charge_provisional(struct request_pool *pool, uint64_t bytes, uint64_t bytes_max)
{
    _Atomic uint64_t *total = &pool->memory->provisional_bytes;
    /* The credit may have been granted under a higher limit. */
    if ((*total <= bytes_max && spend_credit(&pool->provisional_credit, bytes)) ||
        pool_add_within(total, bytes, bytes_max)) {
        return true;
    }
    reclaim_credit(pool->memory);
    return pool_add_within(total, bytes, bytes_max);
}

/* -- Buffers -- */

/* Return the memory that a request of @count bytes takes. */
static uint32_t buffer_bytes(size_t count)
{
    return (uint32_t)(sizeof(struct request_buffer) + pool_fit_of(count).capacity +
                      CHANNEL_CALL_BYTES);
}

static void uncharge(struct request_pool *pool, const struct request_buffer *buffer)
{
    struct client_memory *memory = pool->memory;
    if (!buffer->is_shared) {
        pool->small_bytes -= buffer->bytes;
    } else if (!pool_add_within(&pool->request_credit, buffer->bytes, memory->credit_bytes_max)) {
        client_memory_release(memory, &memory->requests, buffer->bytes);
    }
}

static struct request_buffer *acquire(struct request_pool *pool, size_t count)
{
    struct client_memory *memory = pool->memory;
    struct request_buffer header = {.count = (uint32_t)count,
                                    .bytes = buffer_bytes(count),
                                    .class = (uint8_t)pool_fit_of(count).class};
    header.is_shared =
        count > CHANNEL_SMALL_BYTES || pool->small_bytes + header.bytes > memory->small_bytes_max;
    if (!header.is_shared) {
        pool->small_bytes += header.bytes;
    } else if (!charge_shared(pool, header.bytes)) {
        return NULL;
    }
    struct request_buffer *buffer = header.class < POOL_CLASSES ? pool->cached[header.class] : NULL;
    if (buffer) {
        pool->cached[header.class] = buffer->next;
        pool->cached_bytes -= header.bytes;
    } else {
        buffer = io_alloc_raw(memory->io, header.bytes - CHANNEL_CALL_BYTES,
                              alignof(struct request_buffer));
    }
    if (!buffer) {
        uncharge(pool, &header);
        return NULL;
    }
    *buffer = header;
    return buffer;
}

/* Acquire a buffer for a request that is still being received, unless the buffers of all such
 * incomplete requests would then exceed @bytes_max. */
static struct request_buffer *acquire_provisional(struct request_pool *pool,
                                                  size_t count,
                                                  uint64_t bytes_max)
{
    uint32_t bytes = buffer_bytes(count);
    if (!charge_provisional(pool, bytes, bytes_max)) {
        return NULL;
    }
    struct request_buffer *buffer = acquire(pool, count);
    if (!buffer) {
        (void)atomic_fetch_sub(&pool->memory->provisional_bytes, bytes);
        return NULL;
    }
    buffer->is_provisional = true;
    return buffer;
}

struct request_buffer *request_acquire(struct request_pool *pool, size_t bytes, size_t arrived)
{
    uint64_t budget = pool->memory->requests.bytes_max - LARGEST_BYTES;
    struct request_buffer *buffer = NULL;
    size_t step = bytes;
    ASSERT(bytes <= FRAME_BYTES_MAX);

    while (step / GROWTH_FACTOR > arrived && step / GROWTH_FACTOR >= GROWTH_BYTES_MIN) {
        step /= GROWTH_FACTOR;
    }
    if (step < bytes) {
        /* The request is still arriving. Allocate its full size only if the buffers of all
         * incomplete requests then use at most half of `budget`. Otherwise start with a smaller
         * buffer, which grows as data arrives. */
        buffer = acquire_provisional(pool, bytes, budget / 2);
        buffer = buffer ? buffer : acquire_provisional(pool, step, budget);
    }
    return buffer ? buffer : acquire(pool, bytes);
}

void request_confirm(struct request_pool *pool, struct request_buffer *buffer)
{
    struct client_memory *memory = pool->memory;
    if (buffer->is_provisional &&
        !pool_add_within(&pool->provisional_credit, buffer->bytes, memory->credit_bytes_max)) {
        (void)atomic_fetch_sub(&memory->provisional_bytes, buffer->bytes);
    }
    buffer->is_provisional = false;
}

void request_release(struct request_pool *pool, struct request_buffer *buffer)
{
    if (!buffer) {
        return;
    }
    request_confirm(pool, buffer);
    uncharge(pool, buffer);
    if (buffer->class < POOL_CLASSES &&
        pool->cached_bytes + buffer->bytes <= CHANNEL_CACHED_BYTES_MAX) {
        buffer->next = pool->cached[buffer->class];
        pool->cached[buffer->class] = buffer;
        pool->cached_bytes += buffer->bytes;
    } else {
        io_free(pool->memory->io, buffer);
    }
}

void request_pool_trim(struct request_pool *pool)
{
    for (uint32_t index = 0; index < POOL_CLASSES; index++) {
        while (pool->cached[index]) {
            struct request_buffer *buffer = pool->cached[index];
            pool->cached[index] = buffer->next;
            io_free(pool->memory->io, buffer);
        }
    }
    pool->cached_bytes = 0;
}
