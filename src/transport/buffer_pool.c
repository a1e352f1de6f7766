/* SPDX-License-Identifier: Apache-2.0 */
#include "transport/buffer_pool.h"

#include "base/assert.h"
#include "base/limits.h"
#include "io/budget.h"

/* Pooled buffers come in size classes whose payload size doubles from one to the next. These are
 * the smallest payload size, and the extra space that every buffer has for a header. */
#define CLASS_BYTES_FIRST  256
#define CLASS_BYTES_HEADER 256

static_assert(sizeof(struct pool_buffer) % POOL_ALIGNMENT == 0,
              "the data after the struct is aligned");

struct pool_fit pool_fit_of(size_t count)
{
    for (uint32_t index = 0; index < POOL_CLASSES; index++) {
        uint32_t capacity = ((uint32_t)CLASS_BYTES_FIRST << index) + CLASS_BYTES_HEADER;
        if (count <= capacity) {
            return (struct pool_fit){index, capacity};
        }
    }
    return (struct pool_fit){POOL_CLASSES, (uint32_t)count};
}

void pool_init(struct pool *pool, struct io *io, struct pool_budget *budget, uint32_t pool_count)
{
    ASSERT(budget->bytes_max > 0);

    *pool = (struct pool){
        .io = io,
        .budget = budget,
        .next = budget->pools,
        .kept_bytes_max = MIN(TRANSPORT_KEPT_BYTES_MAX, budget_fraction(io, FRACTION_FREE_BUFFERS)),
        .received_bytes_max = budget->bytes_max / 4 * TRANSPORT_RECEIVED_QUARTERS};
    budget->pools = pool;
    if (pool_count > 1) {
        /* Several lanes have more receive windows to fill, so they get only half of the limit. */
        budget->borrowed_bytes_max = budget->bytes_max / 8 * 3;
        pool->received_bytes_max = budget->bytes_max / 8 / pool_count;
        pool->kept_bytes_max = MIN(pool->kept_bytes_max, pool->received_bytes_max);
    }
    pool->cached_bytes_max = pool->kept_bytes_max;
    for (uint32_t i = 0; i < POOL_CLASSES; i++) {
        io_mutex_init(&pool->classes[i].lock, io, USAGE_SITE_BUFFER_POOL);
    }
}

static void buffer_free(struct pool *pool, struct pool_buffer *buffer)
{
    uint64_t before = atomic_fetch_sub(&pool->budget->bytes, buffer->bytes);
    ASSERT(before >= buffer->bytes);
    io_free(pool->io, buffer);
}

static void pool_trim(struct pool *pool)
{
    for (uint32_t i = 0; i < POOL_CLASSES && pool->cached_bytes > 0; i++) {
        struct pool_class *class = &pool->classes[i];
        io_mutex_lock(&class->lock);
        struct pool_buffer *buffer = class->first;
        class->first = nullptr;
        io_mutex_unlock(&class->lock);
        while (buffer) {
            struct pool_buffer *next = buffer->next;
            (void)atomic_fetch_sub(&pool->cached_bytes, buffer->bytes);
            buffer_free(pool, buffer);
            buffer = next;
        }
    }
}

static void pool_charge(struct pool *pool)
{
    uint64_t bytes = pool->cached_bytes;

    budget_charge(pool->io, ACCOUNT_NODE, MEMORY_CACHES,
                  (int64_t)bytes - (int64_t)pool->charged_bytes);
    pool->charged_bytes = bytes;
}

void pool_resize(struct pool *pool)
{
    pool_charge(pool);
    uint64_t allowed = budget_cache_bytes(pool->io, pool->charged_bytes);

    pool->cached_bytes_max = MIN(allowed, pool->kept_bytes_max);
    if (pool->charged_bytes > allowed) {
        pool_trim(pool);
        pool_charge(pool);
    }
}

void pool_budget_trim(struct pool_budget *budget)
{
    for (struct pool *pool = budget->pools; pool; pool = pool->next) {
        pool_trim(pool);
    }
}

void pool_deinit(struct pool *pool)
{
    ASSERT(atomic_load(&pool->in_use_count) == 0); /* POOL-2 */

    pool_trim(pool);
    pool_charge(pool);
    for (uint32_t i = 0; i < POOL_CLASSES; i++) {
        io_mutex_deinit(&pool->classes[i].lock);
    }
}

/* Add @count to *@bytes and return true, unless that would exceed @bytes_max. */
static bool pool_add_within(_Atomic uint64_t *bytes, uint64_t count, uint64_t bytes_max)
{
    uint64_t before = atomic_load_explicit(bytes, memory_order_relaxed);

    do {
        if (before + count > bytes_max) {
            return false;
        }
    } while (!atomic_compare_exchange_weak(bytes, &before, before + count));
    return true;
}

static struct pool_buffer *class_pop(struct pool *pool, struct pool_class *class)
{
    io_mutex_lock(&class->lock);
    struct pool_buffer *buffer = class->first;
    if (buffer) {
        class->first = buffer->next;
    }
    io_mutex_unlock(&class->lock);
    if (buffer) {
        (void)atomic_fetch_sub(&pool->cached_bytes, buffer->bytes);
    }
    return buffer;
}

/* Count @bytes against @budget, freeing cached buffers if needed. Return false at the limit. */
static bool pool_budget_reserve(struct pool_budget *budget, uint64_t bytes)
{
    if (pool_add_within(&budget->bytes, bytes, budget->bytes_max)) { /* POOL-1 */
        return true;
    }
    pool_budget_trim(budget);
    return pool_add_within(&budget->bytes, bytes, budget->bytes_max);
}

static struct pool_buffer *buffer_alloc(struct pool *pool, uint32_t class, uint32_t bytes)
{
    if (!pool_budget_reserve(pool->budget, bytes)) {
        return nullptr;
    }
    struct pool_buffer *buffer = io_alloc_raw(pool->io, bytes, POOL_ALIGNMENT);
    if (!buffer) {
        (void)atomic_fetch_sub(&pool->budget->bytes, bytes);
        return nullptr;
    }

    *buffer = (struct pool_buffer){.pool = pool, .bytes = bytes, .class = class};
    buffer->shared.data = (uint8_t *)(buffer + 1);
    usage_raise(&pool->budget->bytes_peak, pool->budget->bytes);
    return buffer;
}

/* Charge @bytes to *@share, which may change to POOL_BORROWED. Return false at the limit. */
static bool share_acquire(struct pool *pool, enum pool_share_kind *share, uint32_t bytes)
{
    struct pool_budget *budget = pool->budget;
    if (*share == POOL_SENT ||
        pool_add_within(&pool->received_bytes, bytes, pool->received_bytes_max)) {
        return true;
    }
    if (pool->borrowed_bytes >= budget->borrowed_bytes_max / 2 ||
        !pool_add_within(&budget->borrowed_bytes, bytes, budget->borrowed_bytes_max)) {
        return false;
    }
    (void)atomic_fetch_add(&pool->borrowed_bytes, bytes);
    *share = POOL_BORROWED;
    return true;
}

static void share_release(struct pool *pool, enum pool_share_kind share, uint32_t bytes)
{
    if (share == POOL_RECEIVED) {
        (void)atomic_fetch_sub(&pool->received_bytes, bytes);
    } else if (share == POOL_BORROWED) {
        (void)atomic_fetch_sub(&pool->borrowed_bytes, bytes);
        (void)atomic_fetch_sub(&pool->budget->borrowed_bytes, bytes);
    }
}

struct transport_buffer *pool_acquire(struct pool *pool, size_t count, enum pool_share_kind share)
{
    struct pool_buffer *buffer = nullptr;
    ASSERT(count > 0);

    if (count > UINT32_MAX / 2) {
        return nullptr;
    }
    const struct pool_fit fit = pool_fit_of(count);
    uint32_t class = fit.class;
    uint32_t bytes = (uint32_t)sizeof *buffer + fit.capacity;
    if (share_acquire(pool, &share, bytes)) {
        buffer = class < POOL_CLASSES ? class_pop(pool, &pool->classes[class]) : nullptr;
        buffer = buffer ? buffer : buffer_alloc(pool, class, bytes);
        if (!buffer) {
            share_release(pool, share, bytes);
        }
    }
    if (!buffer) {
        (void)atomic_fetch_add(&pool->budget->refused, 1);
        return nullptr;
    }

    ASSERT(buffer->bytes == bytes);
    buffer->origin = nullptr;
    buffer->share = (uint8_t)share;
    buffer->next = nullptr;
    buffer->shared.count = (uint32_t)count;
    atomic_store_explicit(&buffer->ref_count, 1, memory_order_relaxed);
    (void)atomic_fetch_add_explicit(&pool->in_use_count, 1, memory_order_relaxed);
    return &buffer->shared;
}

struct connection *pool_release(struct transport_buffer *buffer, uint32_t *ret_bytes)
{
    struct pool_buffer *own = pool_buffer_of(buffer);
    struct pool *pool = own->pool;
    uint32_t before = atomic_fetch_sub_explicit(&own->ref_count, 1, memory_order_acq_rel);
    ASSERT(before > 0); /* POOL-2 */
    if (before > 1) {
        return nullptr;
    }

    struct connection *origin = own->origin;
    *ret_bytes = own->bytes;
    share_release(pool, own->share, own->bytes);
    if (own->class < POOL_CLASSES &&
        pool_add_within(&pool->cached_bytes, own->bytes, pool->cached_bytes_max)) {
        struct pool_class *class = &pool->classes[own->class];
        io_mutex_lock(&class->lock);
        own->next = class->first;
        class->first = own;
        io_mutex_unlock(&class->lock);
    } else {
        buffer_free(pool, own);
    }
    (void)atomic_fetch_sub_explicit(&pool->in_use_count, 1, memory_order_release);
    return origin;
}
