/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests server/process/process_memory.c.
 */
#include <sys/mman.h>

#include "io/budget.h"
#include "lib/case.h"
#include "server/process/process_memory.h"

static uint64_t measure_overhead(struct io *io)
{
    process_memory_step(&(struct process_memory){0}, io);
    return budget_read(io).external[MEMORY_EXTERNAL_OVERHEAD];
}

TEST(process_memory, counts_only_what_the_allocator_does_not_know)
{
    enum { BYTES = 16 << 20 };

    struct io *io = nullptr;
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, nullptr), PYR_OK);
    uint64_t before = measure_overhead(io);

    uint8_t *known = io_alloc_raw(io, BYTES, 1);
    memset(known, 1, BYTES);
    CHECK(measure_overhead(io) < before + (BYTES / 2));

    void *unknown = mmap(nullptr, BYTES, PROT_READ | PROT_WRITE,
                         MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
    CHECK(before == 0 /* With a sanitizer. */ || measure_overhead(io) > before + (BYTES / 2));

    CHECK_INT(munmap(unknown, BYTES), 0);
    io_free(io, known);
    io_destroy(io);
}

TEST(process_memory, counts_an_overhead_at_once_if_it_reaches_the_headroom)
{
    struct io *io = nullptr;
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, nullptr), PYR_OK);
    uint64_t before = measure_overhead(io);
    budget_configure(io, (struct budget_options){.bytes_max = BUDGET_BYTES_MIN + (2 * before)});
    size_t bytes = budget_limit(io) / 8;
    void *unknown = mmap(nullptr, bytes, PROT_READ | PROT_WRITE,
                         MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);

    process_memory_step(&(struct process_memory){.update_ns = IO_TIME_NEVER}, io);
    CHECK_INT(budget_read(io).external[MEMORY_EXTERNAL_OVERHEAD], before);

    budget_count_external(io, MEMORY_EXTERNAL_SOCKETS, (int64_t)budget_limit(io));
    process_memory_step(&(struct process_memory){.update_ns = IO_TIME_NEVER}, io);
    CHECK(before == 0 /* With a sanitizer. */ ||
          budget_read(io).external[MEMORY_EXTERNAL_OVERHEAD] != before);

    CHECK_INT(munmap(unknown, bytes), 0);
    io_destroy(io);
}
