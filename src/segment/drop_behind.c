/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/drop_behind.h"

#include "base/time_units.h"
#include "io/page_cache.h"

/* The kernel caches files in aligned pieces of up to this size, and frees only whole pieces. */
#define CHUNK_BYTES ((size_t)(2 * MIB))
#define EXPIRY_NS   (60 * NS_PER_S)

enum {
    AHEAD_CHUNKS = 16, /* Farther than the kernel reads ahead. */
    BEHIND_CHUNKS = 4, /* Consumers that are this close to each other share one disk read. */
};

enum chunk_state { CHUNK_UNKNOWN, CHUNK_TO_DROP, CHUNK_TO_KEEP };

struct chunk_notes {
    _Atomic uint64_t used_ns;
    _Atomic uint8_t states[UINT32_MAX / CHUNK_BYTES + 1];
};

/* Return the notes of @handle, or NULL if out of memory. */
static struct chunk_notes *ensure_notes(struct segment_handle *handle)
{
    struct chunk_notes *expected = handle->notes;
    if (!expected) {
        struct chunk_notes *notes =
            io_alloc(handle->io, sizeof *notes, alignof(struct chunk_notes));
        if (!atomic_compare_exchange_strong(&handle->notes, &expected, notes)) {
            io_free(handle->io, notes);
        }
    }
    return handle->notes;
}

static bool applies_to(const struct segment_view *view)
{
    return !view->use_mmap && view->info.end.position >= CHUNK_BYTES;
}

static size_t chunk_count(const struct segment_view *view)
{
    return (view->info.end.position + CHUNK_BYTES - 1) / CHUNK_BYTES;
}

void drop_behind_probe(const struct segment_view *view, uint32_t position, size_t bytes)
{
    struct chunk_notes *notes = applies_to(view) ? ensure_notes(view->handle) : nullptr;
    if (!notes) {
        return;
    }
    uint64_t now_ns = io_now_mono_ns(view->io);
    if (atomic_exchange(&notes->used_ns, now_ns) + EXPIRY_NS < now_ns) {
        for (size_t chunk = 0; chunk < chunk_count(view); chunk++) {
            notes->states[chunk] = CHUNK_UNKNOWN;
        }
    }
    size_t end = MIN((position + bytes) / CHUNK_BYTES + AHEAD_CHUNKS, chunk_count(view));
    for (size_t chunk = position / CHUNK_BYTES; chunk < end; chunk++) {
        size_t first = chunk * CHUNK_BYTES;
        if (notes->states[chunk] == CHUNK_UNKNOWN) {
            size_t count = MIN(CHUNK_BYTES, view->info.end.position - first);
            bool is_cached = io_is_cached(view->io, view->handle->log, (int64_t)first, count);
            notes->states[chunk] = is_cached ? CHUNK_TO_KEEP : CHUNK_TO_DROP;
        }
    }
}

/* Return the chunk that the consumer is in after @run. A consumer that continues in the next
 * segment has left all chunks behind. */
static size_t chunk_after(const struct segment_view *view, const struct segment_run *run)
{
    size_t end = run->position + run->data.count;
    bool leaves = end == view->info.end.position && !view->is_active;
    return leaves ? chunk_count(view) + BEHIND_CHUNKS : end / CHUNK_BYTES;
}

bool drop_behind_is_due(const struct segment_view *view, const struct segment_run *run)
{
    return applies_to(view) && run->position / CHUNK_BYTES < chunk_after(view, run);
}

void drop_behind_advance(const struct segment_view *view, const struct segment_run *run)
{
    struct chunk_notes *notes = view->handle->notes;
    size_t chunk = MAX(run->position / CHUNK_BYTES, (size_t)BEHIND_CHUNKS) - BEHIND_CHUNKS;
    for (; notes && chunk + BEHIND_CHUNKS < chunk_after(view, run); chunk++) {
        if (notes->states[chunk] == CHUNK_TO_DROP) {
            notes->states[chunk] = CHUNK_TO_KEEP;
            io_drop_cached(view->io, view->handle->log, (int64_t)(chunk * CHUNK_BYTES),
                           CHUNK_BYTES);
        }
    }
}
