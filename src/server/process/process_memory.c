/* SPDX-License-Identifier: Apache-2.0 */
#include "server/process/process_memory.h"

#include <malloc.h>
#include <stdatomic.h>
#include <sys/prctl.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "io/budget.h"
#include "io/memory.h"
#include "security/tls_memory.h"
#include "server/process/resources.h"

/* Memory that one heap of the C library has freed is of no use to the others. So a small node gets
 * only one heap for each this much of its budget, and a large one the library's default. */
#define BYTES_PER_HEAP ((uint64_t)(256 * MIB))
#define HEAPS_TUNED    8

#define UPDATE_INTERVAL_NS (250 * NS_PER_MS)

/* Freed memory leaves the budget at once but stays resident, and the kernel cannot reuse it for
 * sockets or large blocks. The node must notice that before clients have filled the headroom, so it
 * measures as often as they could at this rate: every 4 ms for each 128 MiB of its budget. */
#define FILL_BYTES_PER_NS 4

/* A sanitizer's memory is no part of the node. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define HAS_SANITIZER true
#elif defined(__has_feature)
#define HAS_SANITIZER (__has_feature(address_sanitizer) || __has_feature(thread_sanitizer))
#else
#define HAS_SANITIZER false
#endif

static void configure_allocator(uint64_t bytes)
{
    if (bytes < HEAPS_TUNED * BYTES_PER_HEAP) {
        (void)mallopt(M_ARENA_MAX, (int)MAX(bytes / BYTES_PER_HEAP, 1));
        /* Larger blocks are unmapped when they are freed. By default, this rises to 32 MiB. */
        (void)mallopt(M_MMAP_THRESHOLD,
                      (int)MIN(memory_fraction_of(bytes, FRACTION_HEAP_BLOCK), 16 * MIB));
        (void)mallopt(M_TRIM_THRESHOLD, (int)memory_fraction_of(bytes, FRACTION_HEAP_TOP));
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
    uint64_t others = totals.external[MEMORY_EXTERNAL_OVERHEAD] +
                      totals.external[MEMORY_EXTERNAL_PROCESSES] +
                      totals.external[MEMORY_EXTERNAL_SOCKETS];

    return totals.bytes - MIN(others, totals.bytes);
}

/* Return the memory that all budgets of this process know to be allocated. */
static uint64_t sum_known_bytes(struct process_memory *memory, struct io *io)
{
    uint64_t bytes = known_bytes(io);

    if (!memory->shared) {
        return bytes;
    }
    memory->shared->known_bytes += bytes - memory->known_bytes;
    memory->known_bytes = bytes;
    return memory->shared->known_bytes;
}

/* Return this node's part of the amount by which the resident memory exceeds the known memory.
 * Other threads allocate and free meanwhile, so this asks the budgets both before and after the
 * kernel. */
static uint64_t measure_overhead(struct process_memory *memory, struct io *io)
{
    uint64_t before = sum_known_bytes(memory, io);
    uint64_t resident = host_anonymous_bytes();
    uint64_t after = sum_known_bytes(memory, io);
    uint64_t known = MAX(before, after);
    uint64_t overhead = resident > known ? resident - known : 0;

    return memory->shared ? overhead / memory->shared->node_count : overhead;
}

static void count_openssl(void *ctx, int64_t bytes)
{
    budget_count_external(ctx, MEMORY_EXTERNAL_LIBRARIES, bytes);
}

void process_memory_share(uint64_t bytes)
{
    configure_allocator(bytes);
    (void)tls_memory_watch(nullptr, nullptr);
}

static void own_process(struct io *io, struct logger *logger)
{
    configure_allocator(budget_limit(io));
    if (!tls_memory_watch(count_openssl, io)) {
        LOG(logger, LOGGER_WARNING, "tls_memory_not_counted",
            LOGGER_STRING("text",
                          "OpenSSL was in use before the node started, so TLS connections can "
                          "exceed the memory budget; remove any preloaded library that uses it"));
    }
}

void process_memory_begin(const struct process_memory *memory, struct io *io, struct logger *logger)
{
    if (!memory->shared) {
        own_process(io, logger);
    }
    if (!HAS_SANITIZER) {
        budget_count_external(io, MEMORY_EXTERNAL_OVERHEAD,
                              (int64_t)budget_fraction(io, FRACTION_OVERHEAD));
    }
}

void process_memory_end(void)
{
    tls_memory_unwatch();
}

static void update_overhead(struct process_memory *memory, struct io *io, uint64_t now_ns)
{
    const struct budget_totals totals = budget_read(io);
    uint64_t before = totals.external[MEMORY_EXTERNAL_OVERHEAD];
    uint64_t overhead = measure_overhead(memory, io);
    uint64_t growth = overhead - MIN(before, overhead);
    uint64_t available = budget_available(io, ACCOUNT_NODE, MEMORY_REQUESTS);
    bool is_urgent = growth > (available / 2) + budget_margin_bytes(io);
    if (!is_urgent && now_ns < memory->update_ns) {
        return;
    }
    memory->update_ns = now_ns + UPDATE_INTERVAL_NS;
    bool is_scarce = totals.bytes - before + overhead > budget_fraction(io, FRACTION_SCARCE);

    if (overhead > budget_fraction(io, FRACTION_OVERHEAD) / (is_scarce ? 2 : 1)) {
        io_trim_heap();
        overhead = measure_overhead(memory, io);
    }
    budget_count_external(io, MEMORY_EXTERNAL_OVERHEAD, (int64_t)(overhead - before));
}

void process_memory_step(struct process_memory *memory, struct io *io)
{
    uint64_t now_ns = io_now_mono_ns(io);
    uint64_t due_ns = memory->due_ns;
    if (HAS_SANITIZER || now_ns < due_ns ||
        !atomic_compare_exchange_strong(&memory->due_ns, &due_ns, IO_TIME_NEVER)) {
        return;
    }
    update_overhead(memory, io, now_ns);
    uint64_t fill_ns = budget_fraction(io, FRACTION_HEADROOM) / FILL_BYTES_PER_NS;
    memory->due_ns = now_ns + MIN(fill_ns, UPDATE_INTERVAL_NS);
}
