/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/digest_index.h"

#include <errno.h>

#include "base/assert.h"
#include "io/full_io.h"

enum {
    BLOCK_ENTRIES = 64, /* Entries per read; about 4 KiB. */
    BAD_ENTRIES_MAX = 16,
    /* The same for an irreparable index: about 1 MiB of batches. Beyond that, a gap could grow
     * too much, and it is better to reassemble the segment without its index. */
    IRREPARABLE_BAD_ENTRIES_MAX = 256,
    PROBE_ENTRIES = 4, /* Entries read per binary search step, in case the first is corrupt. */
    INTERPOLATION_STEPS_MAX = 4,
    INTERPOLATION_ENTRIES = 16, /* Entries read per interpolation step. */
    /* A search starts this many index entries before the entry that the caller suggests, in case
     * the suggestion is too high. */
    GUESS_SLOTS = 4,
};

/* Consecutive encoded digest entries. */
struct block {
    uint8_t data[BLOCK_ENTRIES * DIGEST_ENTRY_BYTES];
    uint32_t first;
    uint32_t count;
};

static enum pyr_err read_block(const struct digest_index *points,
                               uint32_t first,
                               uint32_t count,
                               struct block *block,
                               struct pyr_error *reterr)
{
    ASSERT(count <= BLOCK_ENTRIES);
    /* The first entry is stored apart from the others, right after the file header. */
    ASSERT(first > 0);
    size_t bytes = 0;
    struct bytes_mut span = {block->data, (size_t)count * DIGEST_ENTRY_BYTES};
    int errnum = io_read_or_miss(points->io, points->digest, span, digest_entry_position(first),
                                 points->miss, &bytes);
    if (io_error_is_damage(errnum) && points->is_irreparable) {
        errnum = io_read_around_damage(points->digest, span, digest_entry_position(first),
                                       UINT32_MAX, &(struct io_salvage){0});
        bytes = span.count;
    }
    TRY(err_check_errno(reterr, errnum, "read %020lld.digest",
                        (long long)points->info->identity.offset_base));
    block->first = first;
    block->count = (uint32_t)(bytes / DIGEST_ENTRY_BYTES);
    return PYR_OK;
}

bool digest_index_is_stale(const struct segment_info *info, const struct digest_entry *entry)
{
    if (entry->position == info->end.position) {
        return entry->digest != info->end.digest;
    }
    return entry->position > info->end.position;
}

/* Decode entry number @slot of the segment's .digest index file from @block, a buffered part of
 * that file. Return false if the entry is corrupt or not in @block. */
static bool block_entry(const struct digest_index *points,
                        const struct block *block,
                        uint32_t slot,
                        struct digest_entry *ret_point)
{
    ASSERT(slot >= block->first);
    if (slot - block->first >= block->count) {
        return false;
    }
    const uint8_t *data = block->data + (size_t)(slot - block->first) * DIGEST_ENTRY_BYTES;
    if (!digest_entry_get(data, &points->info->identity, slot, ret_point)) {
        return false;
    }
    /* Any other index is rebuilt if it has such an entry. */
    return !points->is_irreparable || !digest_index_is_stale(points->info, ret_point);
}

static bool is_before(const struct digest_entry *point, enum segment_key key, int64_t value)
{
    switch (key) {
    case SEGMENT_KEY_OFFSET:
        return point->offset <= value;
    case SEGMENT_KEY_RECORD:
        return digest_entry_record_offset(point) <= value;
    case SEGMENT_KEY_POSITION:
        return point->position < value;
    case SEGMENT_KEY_ABORTS:
        return point->abort_count <= value;
    case SEGMENT_KEY_TIMESTAMP:
        return point->timestamp_max < value;
    }
    ASSERT(false);
    return false;
}

/* Binary search state: the entry at `low` is before the value; entries from `high` on are not. */
struct search {
    enum segment_key key;
    int64_t value;
    uint32_t low;
    uint32_t high;
    /* The last valid index entry seen at or below `low`, the binary search's lower bound. */
    struct digest_entry point;
    uint32_t slot; /* Slot of that entry. */
    /* The search's upper bound: the first valid index entry seen at or above `high`, or else
     * the segment's end. */
    struct digest_entry after;
    uint32_t after_slot;
    uint32_t bad_count;
};

static void narrow_search(struct search *search,
                          bool is_good,
                          uint32_t slot,
                          const struct digest_entry *point)
{
    ASSERT(slot > search->low);
    ASSERT(slot < search->high);

    if (!is_good) {
        search->bad_count++;
        search->low = slot; /* Skip the corrupt entry; search->point stays at the last valid one. */
    } else if (is_before(point, search->key, search->value)) {
        search->low = slot;
        search->slot = slot;
        search->point = *point;
    } else {
        search->high = slot;
        search->after = *point;
        search->after_slot = slot;
    }
}

/* Return the slot at which the offset that @search wants would be if the offsets between the bounds
 * of the search were evenly spaced. */
static uint32_t estimate_slot(const struct search *search)
{
    int64_t first = search->key == SEGMENT_KEY_RECORD ? digest_entry_record_offset(&search->point)
                                                      : search->point.offset;
    double distance = (double)search->value - (double)first;
    double span = (double)search->after.offset - (double)search->point.offset;
    double share = distance <= 0 ? 0 : distance >= span ? 1 : distance / span;
    return search->low + (uint32_t)(share * (search->high - search->low));
}

/* Narrow @search by the valid entries of @block. */
static void narrow_by_block(const struct digest_index *points,
                            struct search *search,
                            const struct block *block)
{
    for (uint32_t slot = block->first; slot < search->high && slot < block->first + block->count;
         slot++) {
        struct digest_entry point;
        if (block_entry(points, block, slot, &point)) {
            narrow_search(search, true, slot, &point);
        }
    }
}

/* Narrow the search for an offset by interpolation. If the records are of similar sizes, this ends
 * the search in one to three reads, where bisecting a large segment takes ten or more. */
static enum pyr_err interpolate(const struct digest_index *points,
                                struct search *search,
                                struct block *block,
                                struct pyr_error *reterr)
{
    for (int step = 0; step < INTERPOLATION_STEPS_MAX && search->high - search->low > BLOCK_ENTRIES;
         step++) {
        uint32_t slot = estimate_slot(search);
        slot = slot - search->low > INTERPOLATION_ENTRIES / 2 ? slot - INTERPOLATION_ENTRIES / 2
                                                              : search->low + 1;
        TRY(read_block(points, slot, INTERPOLATION_ENTRIES, block, reterr));
        narrow_by_block(points, search, block);
    }
    return PYR_OK;
}

static enum pyr_err bisect(const struct digest_index *points,
                           struct search *search,
                           struct block *block,
                           struct pyr_error *reterr)
{
    ASSERT(search->low < search->high);
    ASSERT(search->slot <= search->low);

    struct digest_entry point;
    while (search->high - search->low > BLOCK_ENTRIES) {
        uint32_t middle = search->low + (search->high - search->low) / 2;
        TRY(read_block(points, middle, PROBE_ENTRIES, block, reterr));
        uint32_t slot = middle;
        while (slot < middle + PROBE_ENTRIES && !block_entry(points, block, slot, &point)) {
            slot++;
        }
        if (slot < middle + PROBE_ENTRIES) {
            narrow_search(search, true, slot, &point);
        } else {
            search->bad_count++;
            search->high = middle; /* The entries here are corrupt; search below them. */
        }
    }
    return PYR_OK;
}

static enum pyr_err report_bad_entries(const struct digest_index *points, struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_CORRUPT,
                   "%020lld.digest: too many entries of this segment index are corrupt",
                   (long long)points->info->identity.offset_base);
}

/* Advance *@inout_slot to the next valid entry and return that, or else advance it to @slot_end.
 * @block caches the entries that were read last. */
static enum pyr_err skip_bad_entries(const struct digest_index *points,
                                     uint32_t slot_end,
                                     struct block *block,
                                     uint32_t *inout_slot,
                                     struct digest_entry *ret_point,
                                     struct pyr_error *reterr)
{
    uint32_t slot = *inout_slot;

    for (; slot < slot_end; slot++) {
        if (slot < block->first || slot >= block->first + block->count) {
            TRY(read_block(points, slot, MIN(BLOCK_ENTRIES, slot_end - slot), block, reterr));
        }
        if (block_entry(points, block, slot, ret_point)) {
            break;
        }
    }
    *inout_slot = slot;
    return PYR_OK;
}

/* Bisect an irreparable index. Each step uses the first valid entry from the middle on, so the
 * search ends with two valid entries that have only corrupt ones between them. */
static enum pyr_err search_past_damage(const struct digest_index *points,
                                       struct search *search,
                                       struct pyr_error *reterr)
{
    struct block block = {.count = 0};
    struct digest_entry point = {0};

    while (search->high - search->low > 1) {
        uint32_t middle = search->low + (search->high - search->low) / 2;
        uint32_t slot = middle;
        TRY(skip_bad_entries(points, search->high, &block, &slot, &point, reterr));
        if (slot < search->high) {
            narrow_search(search, true, slot, &point);
        } else {
            search->high = middle;
        }
    }
    if (search->after_slot - search->slot > IRREPARABLE_BAD_ENTRIES_MAX) {
        return report_bad_entries(points, reterr);
    }
    return PYR_OK;
}

/* Narrow the search down to one block, then scan it. */
static enum pyr_err search_from(const struct digest_index *points,
                                struct search *search,
                                struct pyr_error *reterr)
{
    struct block block;
    bool is_offset = search->key == SEGMENT_KEY_OFFSET || search->key == SEGMENT_KEY_RECORD;
    if (is_offset) {
        TRY(interpolate(points, search, &block, reterr));
    }
    TRY(bisect(points, search, &block, reterr));
    block.count = 0;
    uint32_t first = search->low + 1;
    if (first < search->high) {
        TRY(read_block(points, first, MIN(BLOCK_ENTRIES, search->high - first), &block, reterr));
    }
    for (uint32_t slot = first; slot < first + block.count; slot++) {
        struct digest_entry point;
        bool is_good = block_entry(points, &block, slot, &point);
        narrow_search(search, is_good, slot, &point);
        if (search->high == slot) {
            break;
        }
    }
    if (search->bad_count > BAD_ENTRIES_MAX) {
        return report_bad_entries(points, reterr);
    }
    return PYR_OK;
}

enum pyr_err digest_index_floor(const struct digest_index *points,
                                enum segment_key key,
                                int64_t value,
                                struct digest_range *ret_range,
                                struct pyr_error *reterr)
{
    const struct segment_info *info = points->info;
    ASSERT(info->entry_count > info->history_count);
    struct search search = {
        .key = key,
        .value = value,
        .low = info->history_count,
        .high = info->entry_count,
        .point = info->start,
        .slot = info->history_count,
        .after = info->end,
        .after_slot = info->entry_count,
    };
    TRY(points->is_irreparable ? search_past_damage(points, &search, reterr)
                               : search_from(points, &search, reterr));
    ASSERT(search.slot >= info->history_count && search.slot < info->entry_count);
    ASSERT(search.slot < search.after_slot);
    *ret_range = (struct digest_range){
        .before = search.point,
        .slot = search.slot,
        /* If many corrupt entries were skipped, the next valid one is too far away to use. */
        .has_after = points->is_irreparable || search.after_slot - search.slot <= BAD_ENTRIES_MAX,
        .after = search.after,
        .after_slot = search.after_slot,
    };
    return PYR_OK;
}

/* Read one block of index entries, starting at entry number *@slot, and find the first valid entry
 * that points at or after @position in the .log file. Updates *@slot. */
static enum pyr_err scan_block_from(const struct digest_index *points,
                                    uint32_t position,
                                    uint32_t *slot,
                                    struct digest_entry *ret_point,
                                    bool *ret_found,
                                    struct pyr_error *reterr)
{
    const struct segment_info *info = points->info;
    ASSERT(*slot > info->history_count); /* START is stored separately. */
    ASSERT(position <= info->end.position);

    struct block block;
    uint32_t left = *slot < info->entry_count ? info->entry_count - *slot : 0;
    *ret_found = false;
    if (left == 0) {
        return PYR_OK;
    }
    TRY(read_block(points, *slot, MIN(BLOCK_ENTRIES, left), &block, reterr));
    for (uint32_t at = block.first; at < block.first + block.count && !*ret_found; at++) {
        struct digest_entry point;
        if (block_entry(points, &block, at, &point) && point.position >= position) {
            *slot = at;
            *ret_point = point;
            *ret_found = true;
        }
    }
    if (!*ret_found && left <= BLOCK_ENTRIES) {
        *slot = info->entry_count; /* No more entries. */
        *ret_point = info->end;
        *ret_found = true;
    }
    return PYR_OK;
}

enum pyr_err digest_index_ceiling(const struct digest_index *points,
                                  uint32_t position,
                                  uint32_t *slot,
                                  struct digest_entry *ret_point,
                                  struct pyr_error *reterr)
{
    const struct segment_info *info = points->info;
    bool is_found = false;
    uint32_t guess = *slot > GUESS_SLOTS ? *slot - GUESS_SLOTS : 0;
    *slot = guess > info->history_count ? guess : info->history_count + 1;
    TRY(scan_block_from(points, position, slot, ret_point, &is_found, reterr));
    if (is_found) {
        return PYR_OK;
    }
    struct digest_range stretch;
    TRY(digest_index_floor(points, SEGMENT_KEY_POSITION, position, &stretch, reterr));
    *slot = stretch.slot + 1;
    if (stretch.has_after) {
        *slot = stretch.after_slot;
        *ret_point = stretch.after;
        return PYR_OK;
    }
    TRY(scan_block_from(points, position, slot, ret_point, &is_found, reterr));
    if (!is_found) {
        *slot = info->entry_count;
        *ret_point = info->end; /* No entry was found, so use the segment's end. */
    }
    return PYR_OK;
}

/* -- Restoring segment metadata -- */

/* State of a sequential scan of a segment's sparse index (its .digest file). */
struct digest_pass {
    /* The segment metadata, built from all index entries read so far except the newest, `last`. */
    struct segment_info info;
    struct digest_entry last;
    bool has_last;
    struct segment_restored *restored;
};

static bool is_in_order(const struct digest_pass *pass, const struct digest_entry *point)
{
    const struct digest_entry *before = pass->has_last ? &pass->last : &pass->info.start;
    return point->offset >= before->offset && point->position >= before->position &&
           point->epoch >= before->epoch && point->timestamp_max >= before->timestamp_max &&
           (point->kind & DIGEST_ENTRY_START) == 0;
}

/* Accept @point, or return false if the scan ends at it. */
static bool scan_entry(struct digest_pass *pass,
                       const struct digest_entry *point,
                       int64_t offset_limit,
                       struct digest_visitor *visit)
{
    struct segment_restored *restored = pass->restored;
    if (!is_in_order(pass, point)) {
        restored->is_valid = false;
        return false;
    }
    if (point->kind & DIGEST_ENTRY_END) {
        restored->has_end = true;
        restored->end = *point;
        return false;
    }
    if (point->offset >= offset_limit) {
        return false;
    }
    if (pass->has_last) {
        (void)segment_info_count_entry(&pass->info, &pass->last);
    }
    pass->last = *point;
    pass->has_last = true;
    if (visit) {
        visit->on_entry(visit, point);
    }
    return true;
}

enum pyr_err digest_index_restore(const struct digest_index *points,
                                  int64_t offset_limit,
                                  struct digest_visitor *visit,
                                  struct segment_restored *ret_restored,
                                  struct pyr_error *reterr)
{
    ASSERT(points->digest);
    ASSERT(offset_limit >= 0);

    int64_t bytes = 0;
    int errnum = io_bytes(points->io, points->digest, &bytes);
    TRY(err_check_errno(reterr, errnum, "cannot get the size of %020lld.digest",
                        (long long)points->info->identity.offset_base));
    struct segment_restored restored = {.info = *points->info, .is_valid = true};
    restored.slots = digest_entry_slots(bytes);
    struct digest_pass pass = {.info = *points->info, .restored = &restored};
    pass.info.end = pass.info.start;
    pass.info.history_digest = pass.info.is_cleaned ? 0 : pass.info.start.digest;
    pass.info.entry_count = pass.info.history_count + 1;
    ASSERT(pass.info.index_count == 0 && pass.info.time_count == 0);

    struct block block = {.count = 0};
    for (uint32_t slot = pass.info.entry_count; slot < restored.slots; slot++) {
        if (slot >= block.first + block.count) {
            TRY(read_block(points, slot, MIN(BLOCK_ENTRIES, restored.slots - slot), &block,
                           reterr));
        }
        struct digest_entry point;
        if (!block_entry(points, &block, slot, &point)) {
            restored.is_valid = false;
            break;
        }
        if (!scan_entry(&pass, &point, offset_limit, visit)) {
            break;
        }
    }
    if (pass.has_last) {
        pass.info.end = pass.last;
        pass.info.end.kind = DIGEST_ENTRY_START;
        pass.info.end.batch_delta = 0;
        pass.info.is_stride_due = (pass.last.kind & DIGEST_ENTRY_STRIDE) != 0;
        pass.info.history_digest = pass.last.digest;
    }
    restored.info = pass.info;
    *ret_restored = restored;
    ASSERT(restored.info.end.offset >= restored.info.start.offset);
    ASSERT(restored.info.entry_count > restored.info.history_count);
    return PYR_OK;
}

int digest_index_visit_history(const struct digest_index *points, struct digest_visitor *visit)
{
    uint32_t slot_end = points->info->history_count;
    struct block block = {.count = 0};
    int result = 0;

    for (uint32_t slot = 0; slot < slot_end; slot++) {
        if (slot >= block.first + block.count) {
            /* The first entry is stored apart from the others. */
            uint32_t count = slot == 0 ? 1 : MIN(slot_end - slot, (uint32_t)BLOCK_ENTRIES);
            const struct bytes_mut span = {block.data, (size_t)count * DIGEST_ENTRY_BYTES};
            size_t bytes = 0;
            TRY_ERRNO(io_read_whole(points->io, points->digest, span, digest_entry_position(slot),
                                    &bytes));
            block.first = slot;
            block.count = (uint32_t)(bytes / DIGEST_ENTRY_BYTES);
        }
        struct digest_entry entry;
        if (block_entry(points, &block, slot, &entry)) {
            visit->on_entry(visit, &entry);
        } else {
            result = ENOMSG;
        }
    }
    return result;
}

int digest_entry_read(struct io *io,
                      struct io_file *digest,
                      const struct segment_identity *identity,
                      uint32_t slot,
                      struct digest_entry *ret_entry)
{
    uint8_t data[DIGEST_ENTRY_BYTES] = {0};
    size_t count = 0;
    TRY_ERRNO(io_read_whole(io, digest, (struct bytes_mut){data, sizeof data},
                            digest_entry_position(slot), &count));
    return count == sizeof data && digest_entry_get(data, identity, slot, ret_entry) ? 0 : ENOMSG;
}
