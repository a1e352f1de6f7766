/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The allocator behind io_alloc(), which counts memory by subsystem and samples call stacks.
 *
 * io_free() learns an allocation's size, subsystem and stack from a tag in the last bytes of the
 * block. A tag in front of the block would waste a whole page for each page-aligned allocation.
 */
#include "io/memory.h"

#include <malloc.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/assert.h"
#include "io/ops.h"
#include "io/testing.h"

/* AddressSanitizer must still report an overflow that reaches only the tag. */
#if __has_include(<sanitizer/asan_interface.h>)
#include <sanitizer/asan_interface.h>
#else
#define ASAN_POISON_MEMORY_REGION(memory, bytes)   ((void)0)
#define ASAN_UNPOISON_MEMORY_REGION(memory, bytes) ((void)0)
#endif

/* One stack is sampled per this many bytes. The number is prime, so that a repeating pattern of
 * allocations is not always sampled at the same place. */
#define SAMPLE_BYTES 524287

struct __attribute__((packed)) tag {
    uint64_t bytes;
    _Atomic int64_t *stack; /* The totals of the sampled stack, or NULL. */
    uint8_t subsystem;
};

/* Return the subsystem of the source @file. Results are cached by the address of the string. */
static uint8_t subsystem_of(struct usage_state *state, const char *file)
{
    uint64_t key = (uint64_t)(uintptr_t)file << 8;
    _Atomic uint64_t *cached = &state->subsystem_of_file[(uintptr_t)file % USAGE_FILES_MAX];
    uint64_t entry = atomic_load_explicit(cached, memory_order_relaxed);
    if ((entry & ~UINT64_C(0xff)) != key) {
        entry = key | memory_part_of(file);
        atomic_store_explicit(cached, entry, memory_order_relaxed);
    }
    return entry & 0xff;
}

static struct tag *tag_of(void *memory)
{
    return (struct tag *)((uint8_t *)memory + malloc_usable_size(memory)) - 1;
}

/* Return how many bytes a sampled allocation of @bytes stands for. */
static int64_t sample_weight(uint64_t bytes)
{
    return bytes > SAMPLE_BYTES ? (int64_t)bytes : SAMPLE_BYTES;
}

/* Return the memory that an allocation of @bytes takes, with its tag and the C library's header.
 * The library could tell the exact size, but that differs between two runs of the simulator. */
static int64_t footprint_of(uint64_t bytes)
{
    return (int64_t)align_up(bytes + sizeof(struct tag) + sizeof(size_t), alignof(max_align_t));
}

static void count_allocation(struct io *io, struct tag *tag, void *frame)
{
    struct usage *local = usage_local(io);
    struct usage_memory *memory = &local->memory[tag->subsystem];
    budget_count(&io->budget, &local->unpublished_bytes, footprint_of(tag->bytes));
    usage_add(&memory->allocations, 1);
    uint64_t before = usage_add(&memory->allocated_bytes, tag->bytes);
    bool is_sampled = before % SAMPLE_BYTES + tag->bytes >= SAMPLE_BYTES;
    /* Updating the peak reads the counters of all cores, so most small allocations skip it. */
    if (is_sampled || tag->bytes >= SAMPLE_BYTES / 4) {
        (void)usage_measure_memory(io, tag->subsystem);
    }
    struct usage_sampler *sampler = io->usage.sampler;
    if (sampler && is_sampled) {
        tag->stack = sampler->find(sampler, false, memory_part_name(tag->subsystem), frame);
        tag->stack[0] += sample_weight(tag->bytes);
        tag->stack[1] += sample_weight(tag->bytes);
    }
}

bool io_alloc_fits(const struct io *io, size_t count)
{
    return count <= SIZE_MAX / 4 && budget_fits(&io->budget, count);
}

/* Return whether to refuse an allocation of @count bytes, because of the budget or a test. */
static bool must_fail(struct io *io, size_t count)
{
    bool is_injected = io->allocations_until_failure > 0 &&
                       atomic_fetch_sub(&io->allocations_until_failure, 1) == 1;

    if (is_injected || !io_alloc_fits(io, count)) {
        usage_add(&io->failed_allocations, 1);
        return true;
    }
    return false;
}

void io_block_add(struct io *io, struct bytes_mut memory)
{
    if (io->block_watch) {
        io->block_watch->on_alloc(io->block_watch, memory);
    }
}

void io_block_free(struct io *io, void *memory)
{
    if (io->block_watch && memory) {
        io->block_watch->on_free(io->block_watch, memory);
    } else {
        free(memory);
    }
}

/* Tag the new block @memory as @counted bytes of the subsystem of @file, and count it. */
static void tag_block(struct io *io, void *memory, size_t counted, const char *file, void *frame)
{
    struct tag *tag = tag_of(memory);

    *tag = (struct tag){.bytes = counted, .subsystem = subsystem_of(&io->usage, file)};
    count_allocation(io, tag, frame);
    ASAN_POISON_MEMORY_REGION(tag, sizeof *tag);
    io_block_add(io,
                 (struct bytes_mut){memory, (size_t)((uint8_t *)(tag + 1) - (uint8_t *)memory)});
}

void *io_alloc_scratch(struct io *io, size_t count)
{
    void *memory = nullptr;

    if (must_fail(io, 0) || posix_memalign(&memory, BLOCK_BYTES, count + sizeof(struct tag)) != 0) {
        return nullptr;
    }
    tag_block(io, memory, 0, __FILE__, __builtin_frame_address(0));
    return memory;
}

void *io_alloc_for(struct io *io, size_t count, size_t alignment, bool is_zeroed, const char *file)
{
    ASSERT(count > 0);
    ASSERT(alignment > 0);
    ASSERT((alignment & (alignment - 1)) == 0);

    if (must_fail(io, count)) {
        return nullptr;
    }
    void *memory = nullptr;
    size_t bytes = count + sizeof(struct tag);
    if (alignment <= alignof(max_align_t)) {
        memory = is_zeroed ? calloc(1, bytes) : malloc(bytes);
    } else if (posix_memalign(&memory, alignment, bytes) != 0) {
        memory = nullptr;
    } else if (is_zeroed) {
        memset(memory, 0, count);
    } else if (alignment >= IO_LARGE_PAGE_BYTES && count >= IO_LARGE_PAGE_BYTES) {
        /* Best effort: normal pages work too. */
        (void)madvise(memory, count - count % IO_LARGE_PAGE_BYTES, MADV_HUGEPAGE);
    }
    if (memory) {
        tag_block(io, memory, count, file, __builtin_frame_address(0));
    }
    return memory;
}

void io_free(struct io *io, void *memory)
{
    if (!memory) {
        return;
    }
    struct tag *tag = tag_of(memory);
    ASAN_UNPOISON_MEMORY_REGION(tag, sizeof *tag);
    ASSERT(tag->subsystem < MEMORY_PART_COUNT);
    struct usage *local = usage_local(io);
    struct usage_memory *counters = &local->memory[tag->subsystem];
    int64_t footprint = footprint_of(tag->bytes);
    usage_add(&counters->frees, 1);
    usage_add(&counters->freed_bytes, tag->bytes);
    if (tag->stack) {
        tag->stack[1] -= sample_weight(tag->bytes);
    }
    io_block_free(io, memory);
    /* Only now, so that a large block is never resident without being counted. */
    budget_count(&io->budget, &local->unpublished_bytes, -footprint);
}

void io_discard_pages(struct bytes_mut span)
{
    uint64_t page_bytes = (uint64_t)sysconf(_SC_PAGESIZE);
    size_t lead = (size_t)align_up((uintptr_t)span.data, page_bytes) - (uintptr_t)span.data;
    if (span.count > lead) {
        /* Best effort: this fails for locked memory. */
        (void)madvise(span.data + lead, align_down(span.count - lead, page_bytes), MADV_DONTNEED);
    }
}

void io_trim_heap(void)
{
    (void)malloc_trim(0);
}

uint64_t io_failed_allocations(const struct io *io)
{
    return io->failed_allocations;
}

uint64_t io_freed_bytes(struct io *io)
{
    uint64_t bytes = 0;
    for (size_t index = 0; index < MEMORY_PART_COUNT; index++) {
        bytes += usage_sum(io, &io->usage.shared.memory[index].freed_bytes);
    }
    return bytes;
}

void io_testing_fail_allocation(struct io *io, uint64_t nth)
{
    io->allocations_until_failure = (int64_t)nth;
}

void io_testing_watch_blocks(struct io *io, struct io_block_watch *watch)
{
    ASSERT(io_testing_allocations_live(io) == 0);

    io->block_watch = watch;
}

uint64_t io_testing_allocations(struct io *io)
{
    uint64_t count = io->failed_allocations;
    for (size_t index = 0; index < MEMORY_PART_COUNT; index++) {
        count += usage_sum(io, &io->usage.shared.memory[index].allocations);
    }
    return count;
}

uint64_t io_testing_allocations_live(struct io *io)
{
    uint64_t count = 0;
    for (size_t index = 0; index < MEMORY_PART_COUNT; index++) {
        count -= usage_sum(io, &io->usage.shared.memory[index].frees);
        count += usage_sum(io, &io->usage.shared.memory[index].allocations);
    }
    return count;
}
