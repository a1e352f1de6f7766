/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests transport/buffer_pool.c: reuse, reference counts and limits.
 */
#include "io/budget.h"
#include "io/testing.h"
#include "lib/case.h"
#include "raw_socket.h"

/* The hot path must not allocate. */
TEST(pool, reuses_released_buffer)
{
    struct transport *transport = bare_create(1 << 20);

    struct transport_buffer *first = transport_buffer_acquire(transport, 300);
    transport_buffer_release(first);
    uint64_t allocations = io_testing_allocations(transport->io);
    struct transport_buffer *second = transport_buffer_acquire(transport, 400);

    CHECK(second == first);
    CHECK_INT(second->count, 400);
    CHECK_INT((uintptr_t)second->data % POOL_ALIGNMENT, 0);
    CHECK_INT(io_testing_allocations(transport->io), allocations);
    transport_buffer_release(second);
    bare_destroy(transport);
}

TEST(pool, frees_buffer_on_last_release)
{
    struct transport *transport = bare_create(1 << 20);
    struct transport_buffer *buffer = transport_buffer_acquire(transport, 100);

    CHECK(transport_buffer_retain(buffer) == buffer);
    transport_buffer_release(buffer);
    CHECK_INT(transport->lanes[0].pool.in_use_count, 1);
    transport_buffer_release(buffer); /* POOL-2 */
    CHECK_INT(transport->lanes[0].pool.in_use_count, 0);
    bare_destroy(transport);
}

/* Allocations beyond the limit fail, and cached buffers are evicted to make space. */
TEST(pool, enforces_memory_limit)
{
    struct transport *transport = bare_create(1 << 20);
    struct transport_buffer *held[64] = {nullptr};
    uint32_t count = 0;

    while (count < 64 && (held[count] = transport_buffer_acquire(transport, 64 << 10))) {
        CHECK(transport->budget.bytes <= 1 << 20); /* POOL-1 */
        count++;
    }
    CHECK_INT(count, 15);
    CHECK_INT(transport->budget.refused, 1);
    while (count > 0) {
        transport_buffer_release(held[--count]);
    }
    CHECK(transport->budget.bytes > 900 << 10);

    struct transport_buffer *large = transport_buffer_acquire(transport, 500 << 10);
    CHECK(large);
    transport_buffer_release(large);
    CHECK(!transport_buffer_acquire(transport, SIZE_MAX));
    bare_destroy(transport);
}

TEST(pool, limits_cached_memory)
{
    struct transport *transport = bare_create(64 << 20);
    struct transport_buffer *held[32];

    for (uint32_t i = 0; i < 32; i++) {
        held[i] = transport_buffer_acquire(transport, 1 << 20);
        CHECK(held[i]);
    }
    for (uint32_t i = 0; i < 32; i++) {
        transport_buffer_release(held[i]);
    }
    CHECK(transport->budget.bytes <= TRANSPORT_KEPT_BYTES_MAX);
    CHECK(transport->budget.bytes > 0);
    bare_destroy(transport);
}

/* A failed allocation must not be counted. */
TEST(pool, handles_allocation_failure)
{
    struct transport *transport = bare_create(1 << 20);

    io_testing_fail_allocation(transport->io, 1);
    CHECK(!transport_buffer_acquire(transport, 100));
    CHECK_INT(transport->budget.bytes, 0);
    bare_destroy(transport);
}

TEST(pool, gives_up_cached_buffers_when_memory_is_short)
{
    struct io *io = nullptr;
    struct pool_budget budget = {.bytes_max = 8 * MIB};
    struct pool pool;
    uint32_t bytes = 0;
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, nullptr), PYR_OK);
    budget_configure(io, (struct budget_options){64 * MIB, .is_exact = true});
    pool_init(&pool, io, &budget, 1);

    (void)pool_release(pool_acquire(&pool, 500000, POOL_SENT), &bytes);
    pool_resize(&pool);
    CHECK_INT(budget_read(io).uses[MEMORY_CACHES], bytes);

    budget_count_external(io, MEMORY_EXTERNAL_OVERHEAD, 56 * MIB);
    pool_resize(&pool);
    (void)pool_release(pool_acquire(&pool, 500000, POOL_SENT), &bytes);
    CHECK_INT(budget_read(io).uses[MEMORY_CACHES] + budget.bytes, 0);
    pool_deinit(&pool);
    io_destroy(io);
}
