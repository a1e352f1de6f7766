/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/resident_index.h"

#include "io/full_io.h"

enum {
    ENTRIES_PER_SEARCH = 64, /* Copying this many entries costs about as much as one search. */
    ENTRIES_PER_READ = 1024,
    GUESS_ROWS = 4,
};

/* What a read needs of an index entry. The offset and the count are relative to the segment's
 * start. */
struct resident_row {
    uint64_t digest;
    uint32_t offset;
    uint32_t position;
    uint32_t internal_count;
    int32_t epoch;
};

struct resident_index {
    uint32_t count;
    struct resident_row rows[];
};

static struct resident_row row_of_entry(const struct segment_info *info,
                                        const struct digest_entry *entry)
{
    return (struct resident_row){
        .digest = entry->digest,
        .offset = (uint32_t)(entry->offset - info->start.offset),
        .position = entry->position,
        .internal_count = (uint32_t)(entry->internal_count - info->start.internal_count),
        .epoch = entry->epoch,
    };
}

static struct digest_entry entry_of_row(const struct segment_info *info,
                                        const struct resident_row *row)
{
    return (struct digest_entry){
        .digest = row->digest,
        .offset = info->start.offset + row->offset,
        .position = row->position,
        .internal_count = info->start.internal_count + row->internal_count,
        .epoch = row->epoch,
    };
}

/* Add the entries of the index file to @index. Return false if one is unreadable or corrupt. */
static bool copy_entries(const struct segment_view *view,
                         uint8_t *buffer,
                         struct resident_index *index)
{
    const struct segment_info *info = &view->info;
    uint32_t first = info->history_count + 1;

    for (uint32_t slot = first; slot < info->entry_count; slot++) {
        size_t at = (size_t)((slot - first) % ENTRIES_PER_READ) * DIGEST_ENTRY_BYTES;
        size_t bytes = (size_t)MIN(ENTRIES_PER_READ, info->entry_count - slot) * DIGEST_ENTRY_BYTES;
        const struct bytes_mut span = {buffer, bytes};
        if (at == 0 &&
            io_read_exact(view->io, view->handle->digest, span, digest_entry_position(slot)) != 0) {
            return false;
        }
        struct digest_entry entry;
        if (!digest_entry_get(buffer + at, &info->identity, slot, &entry)) {
            return false;
        }
        index->rows[index->count++] = row_of_entry(info, &entry);
    }
    return true;
}

/* Return the index of @view with a row for the start and one for the end, or NULL on any error. */
static struct resident_index *load_index(const struct segment_view *view)
{
    const struct segment_info *info = &view->info;
    size_t count = (size_t)info->entry_count - info->history_count + 1;
    struct resident_index *index = io_alloc_raw(
        view->io, sizeof *index + count * sizeof *index->rows, alignof(struct resident_index));
    uint8_t *buffer = io_alloc_raw(view->io, (size_t)ENTRIES_PER_READ * DIGEST_ENTRY_BYTES, 1);

    bool is_loaded = index && buffer;
    if (is_loaded) {
        index->rows[0] = row_of_entry(info, &info->start);
        index->count = 1;
        is_loaded = copy_entries(view, buffer, index);
    }
    io_free(view->io, buffer);
    if (!is_loaded) {
        io_free(view->io, index);
        return nullptr;
    }
    index->rows[index->count++] = row_of_entry(info, &info->end);
    return index;
}

/* Count a search of the index file of @view, and load the index if that is now worth it. A failed
 * load is not repeated. */
static void load_if_due(const struct segment_view *view)
{
    struct segment_handle *handle = view->handle;
    uint64_t searches = atomic_fetch_add_explicit(&handle->search_count, 1, memory_order_relaxed);
    if (searches != view->info.entry_count / ENTRIES_PER_SEARCH) {
        return;
    }
    /* Sealing adds an entry, so two threads may get here. */
    struct resident_index *none = nullptr;
    struct resident_index *loaded = load_index(view);
    if (!atomic_compare_exchange_strong(&handle->resident, &none, loaded)) {
        io_free(view->io, loaded);
    }
}

/* Return the last row at or before the relative @offset, which must be below the end. Most steps of
 * a binary search miss the CPU's cache, so first try the rows around an interpolated guess. */
static uint32_t find_row(const struct resident_index *index, uint32_t offset)
{
    uint32_t last = index->count - 1;
    uint32_t guess = (uint32_t)((uint64_t)offset * last / index->rows[last].offset);
    uint32_t low = guess - MIN(guess, GUESS_ROWS);
    uint32_t high = MIN(guess + GUESS_ROWS, last);

    if (index->rows[low].offset > offset || index->rows[high].offset <= offset) {
        low = 0;
        high = last;
    }
    for (uint32_t count = high - low; count > 1; count -= count / 2) {
        uint32_t middle = low + count / 2;
        low = index->rows[middle].offset <= offset ? middle : low;
    }
    return low;
}

void resident_index_seek(const struct segment_view *view,
                         int64_t offset,
                         struct segment_cursor *cursor)
{
    const struct segment_info *info = &view->info;
    struct segment_handle *handle = view->handle;
    if (!handle || view->is_active || view->has_gaps || offset < info->start.offset ||
        offset >= info->end.offset) {
        return;
    }
    struct resident_index *index = atomic_load_explicit(&handle->resident, memory_order_acquire);
    if (!index) {
        load_if_due(view);
        return;
    }
    uint32_t low = find_row(index, (uint32_t)(offset - info->start.offset));
    *cursor = (struct segment_cursor){.serial = view->serial,
                                      .entry = entry_of_row(info, &index->rows[low]),
                                      .next_entry = entry_of_row(info, &index->rows[low + 1]),
                                      .slot = info->history_count + low + 1};
}
