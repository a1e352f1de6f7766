/* SPDX-License-Identifier: Apache-2.0 */
#include "server/connection/request_pool.h"

#include "io/budget.h"
#include "server/connection/channel_limits.h"

struct request_buffer *request_acquire(struct request_pool *pool, size_t count)
{
    const struct pool_fit fit = pool_fit_of(count);
    uint32_t bytes = (uint32_t)sizeof(struct request_buffer) + fit.capacity;
    struct request_buffer *buffer = fit.class < POOL_CLASSES ? pool->cached[fit.class] : nullptr;

    if (buffer) {
        pool->cached[fit.class] = buffer->next;
        pool->cached_bytes -= bytes;
    } else {
        buffer = io_alloc_raw(pool->io, bytes, alignof(struct request_buffer));
    }
    if (buffer) {
        *buffer = (struct request_buffer){.count = (uint32_t)count,
                                          .bytes = bytes,
                                          .class = (uint8_t)fit.class};
    }
    return buffer;
}

void request_release(struct request_pool *pool, struct request_buffer *buffer)
{
    if (buffer && buffer->class < POOL_CLASSES &&
        pool->cached_bytes + buffer->bytes <= pool->cached_bytes_max) {
        buffer->next = pool->cached[buffer->class];
        pool->cached[buffer->class] = buffer;
        pool->cached_bytes += buffer->bytes;
    } else {
        io_free(pool->io, buffer);
    }
}

static void charge_cached(struct request_pool *pool)
{
    budget_charge(pool->io, ACCOUNT_NODE, MEMORY_CACHES,
                  (int64_t)pool->cached_bytes - (int64_t)pool->charged_bytes);
    pool->charged_bytes = pool->cached_bytes;
}

void request_pool_resize(struct request_pool *pool)
{
    charge_cached(pool);
    uint64_t allowed = budget_cache_bytes(pool->io, pool->cached_bytes);
    uint64_t useful =
        MIN(CHANNEL_CACHED_BYTES_MAX, budget_fraction(pool->io, FRACTION_FREE_BUFFERS));

    pool->cached_bytes_max = MIN(allowed, useful);
    if (pool->cached_bytes > pool->cached_bytes_max) {
        request_pool_trim(pool);
    }
}

void request_pool_trim(struct request_pool *pool)
{
    for (uint32_t index = 0; index < POOL_CLASSES; index++) {
        while (pool->cached[index]) {
            struct request_buffer *buffer = pool->cached[index];
            pool->cached[index] = buffer->next;
            io_free(pool->io, buffer);
        }
    }
    pool->cached_bytes = 0;
    charge_cached(pool);
}
