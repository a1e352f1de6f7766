/* SPDX-License-Identifier: Apache-2.0 */
#include "server/process_memory.h"

#include <malloc.h>
#include <sys/prctl.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "io/budget.h"
#include "io/memory.h"
#include "server/resources.h"

/* Memory that one heap of the C library has freed is of no use to the others. So a small node gets
 * only one heap for each this much of its budget, and a large one the library's default. */
#define BYTES_PER_HEAP ((uint64_t)(256 * MIB))
#define HEAPS_TUNED    8

#define MEASURE_INTERVAL_NS (250 * NS_PER_MS)

/* A sanitizer's memory is no part of the node. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define HAS_SANITIZER true
#elif defined(__has_feature)
#define HAS_SANITIZER (__has_feature(address_sanitizer) || __has_feature(thread_sanitizer))
#else
#define HAS_SANITIZER false
#endif

void process_memory_configure(uint64_t bytes)
{
    if (bytes < HEAPS_TUNED * BYTES_PER_HEAP) {
        (void)mallopt(M_ARENA_MAX, (int)MAX(bytes / BYTES_PER_HEAP, 1));
        /* Larger blocks are unmapped when they are freed. By default, this rises to 32 MiB. */
        (void)mallopt(M_MMAP_THRESHOLD, (int)MIN(bytes / 64, 16 * MIB));
        (void)mallopt(M_TRIM_THRESHOLD, (int)(bytes / 32));
    }
    if (bytes < BYTES_PER_HEAP) {
        /* Each thread's stack and each sparse buffer could take 2 MiB. */
        (void)prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0);
    }
}

/* Return the memory of this process that the budget of @io knows to be allocated. */
static uint64_t known_bytes(struct io *io)
{
    const struct budget_totals totals = budget_read(io);
    uint64_t others =
        totals.external[MEMORY_EXTERNAL_OVERHEAD] + totals.external[MEMORY_EXTERNAL_PROCESSES];

    return totals.bytes - MIN(others, totals.bytes);
}

/* Return by how much the resident memory exceeds the known memory. Other threads allocate and free
 * meanwhile, so this asks the budget both before and after the kernel. */
static uint64_t measure_overhead(struct io *io)
{
    uint64_t before = known_bytes(io);
    uint64_t resident = host_anonymous_bytes();
    uint64_t after = known_bytes(io);
    uint64_t known = MAX(before, after);

    return resident > known ? resident - known : 0;
}

void process_memory_begin(struct io *io)
{
    if (!HAS_SANITIZER) {
        budget_count_external(io, MEMORY_EXTERNAL_OVERHEAD,
                              (int64_t)budget_fraction(io, FRACTION_OVERHEAD));
    }
}

void process_memory_step(struct process_memory *memory, struct io *io)
{
    uint64_t now_ns = io_now_mono_ns(io);
    if (HAS_SANITIZER || now_ns < memory->due_ns) {
        return;
    }
    memory->due_ns = now_ns + MEASURE_INTERVAL_NS;
    const struct budget_totals totals = budget_read(io);
    uint64_t before = totals.external[MEMORY_EXTERNAL_OVERHEAD];
    uint64_t overhead = measure_overhead(io);
    bool is_scarce = totals.bytes - before + overhead > totals.bytes_max / 2;

    if (overhead > budget_fraction(io, FRACTION_OVERHEAD) / (is_scarce ? 2 : 1)) {
        io_trim_heap();
        overhead = measure_overhead(io);
    }
    budget_count_external(io, MEMORY_EXTERNAL_OVERHEAD, (int64_t)(overhead - before));
}
