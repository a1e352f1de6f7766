/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gathers entries into flushes (group-commit writes to the WAL), submits them, and tracks how far
 * the WAL is written and how far it is durable.
 *
 * A flush's position is fixed when its first entry arrives: directly after the previous flush if it
 * fits, otherwise at the start of the next preallocated file. Entry checksums, which cover the
 * position, can therefore be computed while copying, and wal_append() can return a final position.
 *
 * Writes complete in any order (IO-3), but their completions are processed in WAL order. A
 * synchronous write makes only its own bytes durable, so the durable position cannot pass an
 * earlier unsynced write until the file is synced (sync.c).
 *
 * Any write or sync error fails the WAL.
 */
#include "base/assert.h"
#include "base/histogram.h"
#include "base/mutant.h"
#include "wal/compress.h"
#include "wal/internal.h"

/* -- Flush list and buffer pool -- */

static struct wal_flush *pool_take(struct wal *wal, bool is_large)
{
    struct wal_flush *flush = is_large ? wal->large : wal->free_first;
    if (!flush) {
        return nullptr;
    }
    ASSERT(flush->state == WAL_FLUSH_STATE_FREE);
    if (is_large) {
        wal->large = nullptr;
    } else {
        wal->free_first = flush->next;
    }
    flush->next = nullptr;
    return flush;
}

enum pyr_err wal_report_no_buffer(struct wal *wal, struct pyr_error *reterr)
{
    wal->counters.waits_gather++;
    return err_set(reterr, PYR_ERR_BUSY, "all write buffers of the WAL in '%s' are in use; retry",
                   wal->dir);
}

/* Make the unused buffer for large entries hold @bytes. */
static enum pyr_err enlarge_large_buffer(struct wal *wal, uint64_t bytes, struct pyr_error *reterr)
{
    uint32_t capacity = (uint32_t)align_up(bytes, MIB);

    io_free(wal->io, wal->large_memory);
    wal->large_memory = wal->large->data = wal_alloc_io_buffer(wal, capacity);
    wal->large->capacity = wal->large_memory ? capacity : 0;
    if (!wal->large_memory) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "out of memory for an entry of %llu bytes in the WAL in '%s'; retry",
                       (unsigned long long)bytes, wal->dir);
    }
    return PYR_OK;
}

enum pyr_err wal_buffer_take(struct wal *wal,
                             uint64_t bytes,
                             struct wal_flush **ret_buffer,
                             struct pyr_error *reterr)
{
    bool is_large = bytes > wal->flushes[0].capacity;
    if (is_large && wal->large && wal->large->capacity < bytes) {
        TRY(enlarge_large_buffer(wal, bytes, reterr));
    }
    struct wal_flush *buffer = pool_take(wal, is_large);
    if (!buffer) {
        return wal_report_no_buffer(wal, reterr);
    }
    *ret_buffer = buffer;
    return PYR_OK;
}

void wal_buffer_release(struct wal *wal, struct wal_flush *flush)
{
    ASSERT(flush->wal == wal);

    flush->state = WAL_FLUSH_STATE_FREE;
    bool is_large = flush == &wal->flushes[wal->flush_count - 1];
    if (is_large) {
        wal->large = flush;
    } else {
        /* Reuse this buffer first, since it is still in the CPU cache. */
        flush->next = wal->free_first;
        wal->free_first = flush;
    }
}

static void order_push(struct wal *wal, struct wal_flush *flush)
{
    ASSERT((wal->order_first == nullptr) == (wal->order_last == nullptr));
    ASSERT(!flush->next);

    if (wal->order_last) {
        wal->order_last->next = flush;
    } else {
        wal->order_first = flush;
    }
    wal->order_last = flush;
}

/* -- Choosing the file and position of a WAL write -- */

/* Return whether an entry of priority @class may be written to the current WAL file or, if
 * @is_roll, to the next one. */
static bool class_is_allowed(const struct wal *wal, enum wal_class class, bool is_roll)
{
    if (!is_roll) {
        return class != WAL_CLASS_DATA || !wal->is_reserve_taken;
    }
    uint32_t ready = wal_files_count(&wal->files, WAL_FILE_READY);
    switch (class) {
    case WAL_CLASS_DATA:
        return ready > WAL_FILES_RESERVED; /* WAL-8 */
    case WAL_CLASS_STATE:
        return ready > 1;
    case WAL_CLASS_MARK:
        return ready > 0;
    }
    return false;
}

/* Return how many bytes of @file, from the WAL @position on, an entry of priority @class may use.
 * While the file is still growing, data entries must leave some space free for other entries. */
static uint64_t space_left(const struct wal *wal,
                           const struct wal_file *file,
                           uint64_t position,
                           enum wal_class class)
{
    uint64_t left = wal_files_left(&wal->files, file, position);
    if (class != WAL_CLASS_DATA || file->bytes == wal->identity.file_bytes) {
        return left;
    }
    return left > WAL_GROWTH_HEADROOM_BYTES ? left - WAL_GROWTH_HEADROOM_BYTES : 0;
}

/* Switch writing to the preallocated WAL file @next. The caller must have checked, with
 * class_is_allowed(), that @next is not reserved for entries of a higher priority. */
static void file_roll(struct wal *wal, struct wal_file *next)
{
    uint32_t ready = wal_files_count(&wal->files, WAL_FILE_READY);
    ASSERT(next->state == WAL_FILE_READY);
    ASSERT(next->generation > wal->active->generation);
    ASSERT(next->headers_bad == 0); /* WALX-1 */
    ASSERT(!next->has_stale_header);

    next->state = WAL_FILE_USED;
    wal->active = next;
    wal->is_reserve_taken = ready <= WAL_FILES_RESERVED;
    wal->is_prepare_due = true;
    wal->link.position =
        next->generation * wal->identity.file_bytes + (uint64_t)WAL_FILE_DATA_POSITION;
}

static enum pyr_err report_growing(const struct wal *wal, struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_BUSY, "the WAL in '%s' is growing; retry", wal->dir);
}

/* Start extending @file to hold a write that ends at its byte @end, and return an error so that the
 * caller retries later. */
static enum pyr_err wait_for_growth(struct wal *wal,
                                    struct wal_file *file,
                                    uint64_t end,
                                    struct pyr_error *reterr)
{
    struct wal_growth *growth = &wal->growth;
    uint64_t wanted = align_up(end + 2 * WAL_GROWTH_HEADROOM_BYTES, WAL_GROWTH_UNIT_BYTES);

    wanted = MIN(wanted, wal->identity.file_bytes);
    file->bytes_wanted = MAX(wanted, file->bytes_wanted);
    wal_growth_start(wal);
    if (growth->is_disk_full) {
        return err_set(reterr, PYR_ERR_DISK_FULL, "cannot grow the WAL in '%s': the disk is full",
                       wal->dir);
    }
    return report_growing(wal, reterr);
}

/* -- Opening and closing a WAL flush (one group-commit write) -- */

static struct wal_repeat *repeats_of(struct wal *wal, uint32_t list)
{
    ASSERT(list <= 1);

    return wal->repeats + (size_t)list * WAL_STATE_ENTRIES_MAX;
}

/* Return the size of the next WAL write before any new entries are added: its header, plus the
 * entries (such as truncations) that it copies from the previous write for redundancy. */
static uint64_t repeats_bytes(struct wal *wal)
{
    ASSERT(wal->repeat_count <= WAL_STATE_ENTRIES_MAX);

    const struct wal_repeat *repeats = repeats_of(wal, 1 - wal->repeat_list);
    uint64_t bytes = WAL_FLUSH_HEADER_BYTES;
    for (uint32_t index = 0; index < wal->repeat_count; index++) {
        bytes += wal_entry_bytes(&repeats[index].entry);
    }
    ASSERT(bytes < UINT32_MAX);
    return bytes;
}

/* Place the new WAL write @flush at the end of the WAL. For redundancy, copy into it those entries
 * of the previous write that record a truncation, a log reset, or a promise to reject older leader
 * epochs. */
static void flush_place(struct wal *wal, struct wal_flush *flush)
{
    ASSERT(!wal->gathering);
    ASSERT(!wal->open);
    ASSERT(wal->link.position % BLOCK_BYTES == 0);

    flush->state = WAL_FLUSH_STATE_GATHERING;
    flush->file = wal->active;
    flush->used = WAL_FLUSH_HEADER_BYTES;
    flush->entry_count = wal->repeat_count;
    flush->state_count = 0;
    flush->state_bytes = 0;
    flush->bypass_bytes = 0;
    flush->first_write_ns = 0;
    flush->needs_durable = false;
    flush->is_due = false;
    flush->deadline_ns = wal->proof_due_ns;
    flush->header = (struct wal_flush_header){
        .flags = WAL_FLUSH_LARGE_BYPASS,
        .position = wal->link.position,
        .sequence = wal->link.sequence + 1,
        .run = wal->run,
        .previous_checksum = wal->link.checksum,
        .previous_used = wal->link.used,
    };
    flush->seed = wal_entry_seed(
        &wal->identity,
        &(struct wal_flush_location){flush->header.position, wal->run, flush->header.sequence});
    ASSERT(wal_generation_of(&wal->identity, flush->header.position) == flush->file->generation);
    ASSERT(!wal->order_last ||
           flush->header.sequence > wal->order_last->header.sequence); /* WAL-3 */
    const struct wal_repeat *repeats = repeats_of(wal, 1 - wal->repeat_list);
    for (uint32_t index = 0; index < wal->repeat_count; index++) {
        wal_entry_encode(&repeats[index].entry, WAL_ENTRY_REPEAT, flush->seed, flush->data,
                         flush->used);
        flush->used += (uint32_t)wal_entry_bytes(&repeats[index].entry);
    }
    ASSERT(flush->used <= flush->capacity);
    wal_resume_point_add(wal, &wal->link);
    order_push(wal, flush);
}

/* Fill the rest of the last block of @flush with a summary and zeros, and set the flush's length.
 * The flush grows for the summary only if there is space. */
static void flush_pad(struct wal *wal, struct wal_flush *flush)
{
    uint64_t end = flush->used;
    uint64_t bytes = align_up(end, BLOCK_BYTES);
    const struct wal_entry summary =
        wal_summary_entry(wal->summary, flush->header.sequence, bytes - end);
    uint64_t wanted = align_up(end + wal_entry_bytes(&summary), BLOCK_BYTES);
    bool may_grow = wanted <= flush->capacity &&
                    wanted <= space_left(wal, flush->file, flush->header.position, WAL_CLASS_DATA);
    if (wanted == bytes || may_grow) {
        wal_entry_encode(&summary, 0, flush->seed, flush->data, flush->used);
        end += wal_entry_bytes(&summary);
        bytes = wanted;
    }
    ASSERT(bytes <= flush->capacity);
    memset(flush->data + end, 0, (size_t)(bytes - end));
    flush->header.bytes = (uint32_t)bytes;
}

void wal_flush_close(struct wal *wal)
{
    struct wal_flush *flush = wal->gathering;
    ASSERT(flush->state == WAL_FLUSH_STATE_GATHERING);

    flush_pad(wal, flush);
    flush->header.bytes_used = flush->used;
    flush->header.entry_count = flush->entry_count;
    flush->header.durable_upto = wal->durable_position;
    ASSERT(flush->header.bytes <= wal_files_left(&wal->files, flush->file, flush->header.position));
    wal_flush_header_encode(&wal->identity, &flush->header, flush->data);

    wal->link = wal_link_after(&flush->header, flush->used);
    wal->repeat_count = flush->state_count;
    wal->repeat_list = 1 - wal->repeat_list;
    wal->tail_end = wal->link.position;
    wal->has_written = true;
    wal->is_last_empty = (flush->header.flags & WAL_FLUSH_EMPTY) != 0;
    bool is_awaited = flush->is_due && flush->needs_durable;
    wal->proof_due_ns = is_awaited ? io_now_mono_ns(wal->io) + WAL_TRICKLE_NS : IO_TIME_NEVER;
    wal->gathering = nullptr;
    flush->state = WAL_FLUSH_STATE_QUEUED;
    if (!wal->queue_first) {
        wal->queue_first = flush;
    }
    wal->average_flush_bytes -= wal->average_flush_bytes / WAL_AVERAGED_FLUSHES;
    wal->average_flush_bytes += flush->header.bytes / WAL_AVERAGED_FLUSHES;
    wal->counters.flushes++;
    wal->counters.bytes_written += flush->header.bytes;
    wal_bypass_sync(wal, flush);
}

/* -- Appending -- */

/* Before the WAL rolls a file that is far from full, record the early roll in that file. */
static enum pyr_err mark_early_roll(struct wal *wal, struct pyr_error *reterr)
{
    if (wal_files_left(&wal->files, wal->active, wal->link.position) < WAL_ROLL_MARK_BYTES) {
        return PYR_OK;
    }
    struct wal_flush *flush = pool_take(wal, false);
    if (!flush) {
        return wal_report_no_buffer(wal, reterr);
    }
    flush_place(wal, flush);
    flush->header.flags |= WAL_FLUSH_EMPTY | WAL_FLUSH_ROLL;
    flush->needs_durable = true;
    wal->gathering = flush;
    wal->counters.flushes_empty++;
    wal_flush_close(wal);
    return PYR_OK;
}

/* Return whether the WAL should move on to the next file although a write of @bytes fits in the
 * active one. That is so if the active file holds far more than the free disk space allows, because
 * it cannot shrink until the WAL has left it. */
static bool should_roll_early(const struct wal *wal, uint64_t bytes)
{
    uint64_t used = (uint64_t)wal_file_position_of(&wal->identity, wal->link.position);
    bool is_oversized = wal->growth.limit_bytes > 0 && used > wal->growth.oversize_bytes;

    if (!is_oversized || wal->state != WAL_STATE_OPEN ||
        !class_is_allowed(wal, WAL_CLASS_DATA, true)) {
        return false;
    }
    const struct wal_file *next = wal_files_after(&wal->files, wal->active->generation);
    return bytes <= space_left(wal, next, WAL_FILE_DATA_POSITION, WAL_CLASS_DATA);
}

/* Find space for a WAL write of @bytes, in the active file or the next. */
static enum pyr_err find_space(struct wal *wal,
                               uint64_t bytes,
                               enum wal_class class,
                               struct pyr_error *reterr)
{
    ASSERT(!wal->gathering);
    ASSERT(bytes <= wal_file_capacity(&wal->identity));

    /* Records do not overtake an entry that waits for a file to grow. They would use up the new
     * space, and a large entry might never fit. */
    if (class == WAL_CLASS_DATA && !wal->growth.is_disk_full && wal_growth_awaited_file(wal)) {
        return report_growing(wal, reterr);
    }
    bool must_leave = should_roll_early(wal, bytes);
    bool is_roll = must_leave || bytes > space_left(wal, wal->active, wal->link.position, class);
    /* If client data would fit once the current WAL file is extended, wait for the extension. A
     * full disk prevents extending, so then use the next WAL file, which is preallocated. That also
     * lets a checkpoint recycle the current file. */
    bool fits_once_grown = is_roll && !must_leave &&
                           wal->active->bytes < wal_growth_bytes_max(wal) &&
                           bytes <= wal_file_left(&wal->identity, wal->link.position);
    bool can_grow = !wal->growth.is_disk_full && !wal->files.is_low_space;
    bool is_allowed = class_is_allowed(wal, class, is_roll);
    if (fits_once_grown && (!is_allowed || (class == WAL_CLASS_DATA && can_grow))) {
        uint64_t used = (uint64_t)wal_file_position_of(&wal->identity, wal->link.position);
        return wait_for_growth(wal, wal->active, used + bytes, reterr);
    }
    if (!is_allowed) {
        wal->counters.waits_spare++;
        return wal->is_disk_full
                   ? err_set(reterr, PYR_ERR_DISK_FULL,
                             "cannot create a WAL file in '%s': the disk is full", wal->dir)
                   : err_set(reterr, PYR_ERR_BUSY,
                             "no preallocated WAL file is ready in '%s'; retry", wal->dir);
    }
    if (is_roll) {
        struct wal_file *next = wal_files_after(&wal->files, wal->active->generation);
        if (bytes > space_left(wal, next, WAL_FILE_DATA_POSITION, class)) {
            return wait_for_growth(wal, next, WAL_FILE_DATA_POSITION + bytes, reterr);
        }
        TRY(mark_early_roll(wal, reterr));
        file_roll(wal, next);
    }
    return PYR_OK;
}

/* Return whether an entry of @bytes, which refers to blocks of @block_bytes, fits into the WAL
 * write that is collecting entries. */
static bool gathering_has_space(const struct wal *wal,
                                uint64_t bytes,
                                uint64_t block_bytes,
                                enum wal_class class)
{
    ASSERT(bytes >= WAL_ENTRY_HEADER_BYTES);
    ASSERT(!wal->gathering || wal->gathering == wal->order_last);

    const struct wal_flush *flush = wal->gathering;
    if (!flush) {
        return false;
    }
    uint64_t left = space_left(wal, flush->file, flush->header.position, class);
    bool is_full = class == WAL_CLASS_STATE && (flush->state_count == WAL_STATE_ENTRIES_MAX ||
                                                flush->state_bytes + bytes > WAL_STATE_BYTES_MAX);
    if (block_bytes > 0 && flush->bypass_count > 0) {
        is_full = flush->bypass_count == WAL_BYPASS_WRITES_MAX ||
                  flush->bypass_bytes + block_bytes > wal_bypass_group_bytes(wal);
    }
    /* A device splits a write at a power of two, and a small rest would cost a whole request. */
    uint64_t bytes_max = MIN(wal->options.flush_bytes_target, flush->capacity);
    return flush->used + bytes <= MIN(left, bytes_max) && !is_full;
}

enum pyr_err wal_flush_begin(struct wal *wal,
                             uint64_t entry_bytes,
                             uint32_t extent_bytes,
                             enum wal_class class,
                             struct wal_flush **ret_flush,
                             struct pyr_error *reterr)
{
    ASSERT(!wal->gathering || !wal->open);
    ASSERT(wal->state == WAL_STATE_OPEN || wal->state == WAL_STATE_STOPPING);

    if (wal->gathering) {
        wal_flush_close(wal);
        wal_flush_submit(wal);
    }
    if (wal->open) {
        wal_buffered_close(wal);
    }
    uint64_t wanted = repeats_bytes(wal) + entry_bytes;
    struct wal_flush *flush = nullptr;
    TRY(wal_buffer_take(wal, wanted, &flush, reterr));
    ASSERT(flush);
    wanted = align_up(wanted, BLOCK_BYTES);
    enum pyr_err err = find_space(wal, wanted, class, reterr);
    if (err != PYR_OK) {
        wal_buffer_release(wal, flush);
        return err;
    }
    uint64_t left = space_left(wal, wal->active, wal->link.position, class);
    uint64_t space = MIN(left, flush->capacity);
    uint64_t bytes = MAX(extent_bytes, wanted);
    flush_place(wal, flush);
    flush->header.bytes = (uint32_t)MIN(bytes, space);
    *ret_flush = flush;
    return PYR_OK;
}

/* Keep a copy of @entry, which is not an append. The next WAL write includes the copy, so that
 * replay can recover the entry if the current write is damaged. */
static void repeat_add(struct wal *wal, const struct wal_entry *entry)
{
    struct wal_flush *flush = wal->gathering;
    ASSERT(flush->state_count < WAL_STATE_ENTRIES_MAX);
    ASSERT(entry->parts[0].count + entry->parts[1].count <= WAL_STATE_PAYLOAD_BYTES_MAX);

    struct wal_repeat *repeat = &repeats_of(wal, wal->repeat_list)[flush->state_count++];
    flush->state_bytes += (uint32_t)wal_entry_bytes(entry);
    ASSERT(flush->state_bytes <= WAL_STATE_BYTES_MAX);
    repeat->entry = *entry;
    size_t count = 0;
    for (size_t part = 0; part < 2; part++) {
        if (entry->parts[part].count > 0) {
            memcpy(repeat->payload + count, entry->parts[part].data, entry->parts[part].count);
            count += entry->parts[part].count;
        }
    }
    repeat->entry.parts[0] = (struct bytes){repeat->payload, count};
    repeat->entry.parts[1] = (struct bytes){0};
}

static bool should_compress(const struct wal *wal, const struct wal_entry *entry)
{
    bool is_one_batch = entry->kind == WAL_ENTRY_APPEND && entry->parts[1].count == 0;

    return is_one_batch && wal->may_compress && disk_scheduler_is_slow(wal->options.scheduler);
}

/* Add @entry to @flush, and return the size that it has there. */
static uint64_t flush_add_entry(struct wal *wal,
                                struct wal_flush *flush,
                                const struct wal_entry *entry)
{
    const struct bytes_mut payload = {flush->data + flush->used + WAL_ENTRY_HEADER_BYTES,
                                      entry->parts[0].count};
    size_t compressed_bytes =
        should_compress(wal, entry) ? wal_compress(entry->parts[0], payload) : 0;
    struct wal_entry compressed;
    uint8_t flags = 0;

    if (compressed_bytes > 0) {
        compressed = *entry;
        compressed.parts[0] = (struct bytes){payload.data, compressed_bytes};
        compressed.checked_bytes = (uint32_t)compressed_bytes;
        entry = &compressed;
        flags = WAL_ENTRY_COMPRESSED;
    }
    uint64_t bytes = wal_entry_bytes(entry);
    wal_entry_encode(entry, flags, flush->seed, flush->data, flush->used);
    flush->used += (uint32_t)bytes;
    flush->entry_count++;
    return bytes;
}

/* Add a second copy of @entry to @flush, in the next block that the first copy does not touch. */
static void flush_add_copy(struct wal *wal, struct wal_flush *flush, const struct wal_entry *entry)
{
    uint32_t padded = flush->used + WAL_ENTRY_HEADER_BYTES;
    uint32_t at = (uint32_t)align_up(padded, BLOCK_BYTES);
    const struct wal_entry padding = {.kind = WAL_ENTRY_PADDING,
                                      .parts = {{wal->zeros, at - padded}}};

    wal_entry_encode(&padding, WAL_ENTRY_REPEAT, flush->seed, flush->data, flush->used);
    wal_entry_encode(entry, WAL_ENTRY_REPEAT, flush->seed, flush->data, at);
    flush->used = at + (uint32_t)wal_entry_bytes(entry);
    flush->entry_count += 2;
}

enum pyr_err wal_flush_append(struct wal *wal,
                              const struct wal_entry *entry,
                              enum wal_class class,
                              uint64_t *ret_position,
                              struct pyr_error *reterr)
{
    uint64_t bytes = wal_entry_bytes(entry);
    bool is_repeated = wal_kind_is_state(entry->kind);
    uint64_t block_bytes = entry->blocks.parts[0].count + entry->blocks.parts[1].count;
    uint64_t doubled_bytes = 2 * bytes + WAL_ENTRY_HEADER_BYTES + BLOCK_BYTES;
    bool is_doubled = entry->is_doubled && entry->kind == WAL_ENTRY_APPEND &&
                      doubled_bytes <= wal->options.entry_bytes_max;
    uint64_t wanted = is_doubled ? doubled_bytes : bytes;
    if (block_bytes > 0) {
        TRY(wal_bypass_reserve(wal, block_bytes, reterr));
    }
    if (!gathering_has_space(wal, wanted, block_bytes, class)) {
        enum pyr_err err = wal_flush_begin(wal, wanted, 0, class, &wal->gathering, reterr);
        if (err != PYR_OK) {
            wal_bypass_cancel(wal);
            return err;
        }
    }
    struct wal_flush *flush = wal->gathering;
    ASSERT(flush->used + wanted <= flush->capacity);
    uint64_t stored_bytes = flush_add_entry(wal, flush, entry);
    if (is_repeated) {
        repeat_add(wal, entry);
    }
    if (entry->kind != WAL_ENTRY_CHECKPOINT) {
        wal_summary_add(wal->summary, entry, flush->header.sequence);
    }
    if (is_doubled) {
        flush_add_copy(wal, flush, entry);
    }
    if (entry->blocks.file) {
        flush->bypass_position = entry->segment.position;
        wal_bypass_start(wal, flush, &entry->blocks);
    }
    wal->entries_end = flush->header.position + flush->used;
    *ret_position = wal->entries_end;
    wal->counters.entries++;
    wal->counters.bytes_entries += bytes;
    wal->counters.bytes_saved += bytes - stored_bytes;
    return PYR_OK;
}

bool wal_flush_empty(struct wal *wal, uint16_t flags)
{
    ASSERT(!wal->gathering);
    ASSERT(!wal->is_last_empty || wal->open || flags == WAL_FLUSH_CLEAN); /* WAL-6 */

    struct wal_flush *flush = nullptr;
    if (wal_flush_begin(wal, 0, 0, WAL_CLASS_STATE, &flush, nullptr) != PYR_OK) {
        return false;
    }
    ASSERT(flush);
    wal->gathering = flush;
    flush->header.flags |= (uint16_t)(WAL_FLUSH_EMPTY | flags);
    flush->needs_durable = true;
    wal->counters.flushes_empty++;
    wal_flush_close(wal);
    return true;
}

/* -- Completing -- */

void wal_flush_fail(struct wal *wal, const struct wal_file *file, const char *what, int error)
{
    ASSERT(error > 0);

    char path[PATH_BYTES_MAX];
    wal_files_path(&wal->files, file->slot, path);
    struct pyr_error reason = {0};
    err_fill_errno(&reason, error, "%s '%s'", what, path);
    reason.code = PYR_ERR_IO;
    wal_fail(wal, &reason);
}

/* Report to the disk scheduler how long @flush took, which has just completed. The time runs from
 * its first write, or from the end of the previous flush if that is later. */
static void measure_device(struct wal *wal, const struct wal_flush *flush)
{
    struct disk_scheduler *scheduler = wal->options.scheduler;
    uint64_t bytes = (uint64_t)flush->used + flush->bypass_bytes;

    if (wal->options.segment_scheduler != scheduler && flush->bypass_bytes > 0) {
        /* The flush has written to two devices, and has probably waited for the busier one. */
        if (flush->bypass_bytes > flush->used) {
            scheduler = wal->options.segment_scheduler;
        }
        bytes = MAX(flush->used, flush->bypass_bytes);
    }
    if (!scheduler || !flush->needs_durable || bytes < WAL_MEASURED_BYTES_MIN) {
        return;
    }
    uint64_t now_ns = io_now_mono_ns(wal->io);
    uint64_t start_ns = MAX(flush->first_write_ns, wal->measured_ns);
    disk_scheduler_on_write(scheduler, bytes, now_ns - start_ns);
    wal->measured_ns = now_ns;
}

/* Remove @flush, the oldest WAL write, from the pending list, and advance the written position to
 * its end. */
static void flush_retire(struct wal *wal, struct wal_flush *flush)
{
    bool is_open = (flush->header.flags & WAL_FLUSH_OPEN) != 0;
    uint64_t end = flush->header.position + (is_open ? flush->used : flush->header.bytes);
    ASSERT(end > wal->written_position || (is_open && end == wal->written_position));

    wal->order_first = flush->next;
    if (!wal->order_first) {
        wal->order_last = nullptr;
    }
    if (!flush->needs_durable && end > wal->written_position) {
        flush->file->is_unsynced = true;
        wal->unsynced_end = end;
    }
    wal->written_position = end;
    if (!flush->needs_durable) {
        /* This write did not sync its data, so it does not advance durable_position. A separate
         * sync does that. */
    } else if (wal->unsynced_end == 0) {
        wal->durable_position = end; /* WAL-1 */
        wal->sync_start_ns = wal->sync_start_ns > 0 ? wal->sync_start_ns : flush->start_ns;
    } else {
        wal->durable_wanted = MAX(end, wal->durable_wanted);
    }
    measure_device(wal, flush);
    wal_bypass_release(wal, flush);
    wal_buffer_release(wal, flush);
}

void wal_flush_retire(struct wal *wal)
{
    while (wal->order_first && wal->order_first->state == WAL_FLUSH_STATE_WRITTEN &&
           (wal->order_first->bypass_running == 0 || MUTANT(bypass_not_awaited))) {
        flush_retire(wal, wal->order_first);
    }
    wal_buffered_advance(wal);
    ASSERT(wal->durable_position <= wal->written_position);
}

static void flush_complete(struct io_transfer *transfer)
{
    struct wal_flush *flush = transfer->ctx;
    struct wal *wal = flush->wal;
    ASSERT(flush->state == WAL_FLUSH_STATE_IN_FLIGHT);
    ASSERT(wal->in_flight > 0);

    wal->in_flight--;
    if (wal->state == WAL_STATE_FAILED) {
        return; /* WAL-4: ignore completions after a failure. */
    }
    if (transfer->error != 0) {
        wal_flush_fail(wal, flush->file, "write", transfer->error);
        return;
    }
    if (wal->options.flush_ns) {
        histogram_record(wal->options.flush_ns, io_now_mono_ns(wal->io) - flush->start_ns, 1);
    }
    if (flush->needs_durable && flush->bypass_bytes == 0 &&
        disk_scheduler_is_trial(wal->options.scheduler, flush->header.bytes)) {
        disk_scheduler_on_trial(wal->options.scheduler, transfer->syncs_separately,
                                io_now_mono_ns(wal->io) - flush->first_write_ns);
    }
    flush->state = WAL_FLUSH_STATE_WRITTEN;
    wal_flush_retire(wal);
    wal_poll(wal);
}

/* -- Submitting -- */

static void flush_start(struct wal *wal, struct wal_flush *flush)
{
    ASSERT(flush->state == WAL_FLUSH_STATE_QUEUED);
    ASSERT(flush->header.position >= wal->durable_position); /* WAL-2 */
    ASSERT(wal->in_flight < wal->options.depth);

    int64_t position = wal_file_position_of(&wal->identity, flush->header.position);
    bool syncs_separately =
        flush->bypass_running > 0 ||
        disk_scheduler_syncs_separately(wal->options.scheduler, flush->header.bytes);
    ASSERT(position >= WAL_FILE_DATA_POSITION);
    flush->transfer = (struct io_transfer){
        .kind = IO_OP_WRITE,
        .is_durable = flush->needs_durable,
        .syncs_separately = syncs_separately,
        .file = flush->file->file,
        .data = flush->data,
        .count = flush->header.bytes,
        .position = position,
        .complete = flush_complete,
        .ctx = flush,
    };
    flush->state = WAL_FLUSH_STATE_IN_FLIGHT;
    flush->start_ns = wal->options.flush_ns ? io_now_mono_ns(wal->io) : 0;
    if (flush->first_write_ns == 0) {
        flush->first_write_ns = io_now_mono_ns(wal->io);
    }
    wal->in_flight++;
    io_transfer_start(wal->loop, &flush->transfer);
    if (MUTANT(ack_before_durable)) {
        wal->durable_position = flush->header.position + flush->header.bytes;
    }
}

/* Return whether the gathering @flush should stay open, so that more batches share the sync of its
 * blocks. It does until the earlier flushes and its own block writes are done. A lone entry does
 * not wait for its blocks, because the two may be written together (wal_flush_overlaps()). */
static bool waits_for_more_blocks(const struct wal *wal, const struct wal_flush *flush)
{
    bool is_writing = flush->bypass_running > 0 && flush->entry_count > 1;
    return flush->bypass_count > 0 && (flush != wal->order_first || is_writing);
}

/* Return whether the WAL write that is collecting entries must be submitted now. If not, set the
 * timer to its deadline. */
static bool gathering_is_due(struct wal *wal)
{
    ASSERT(wal->gathering->state == WAL_FLUSH_STATE_GATHERING);

    const struct wal_flush *flush = wal->gathering;
    if (waits_for_more_blocks(wal, flush)) {
        return false;
    }
    if (flush->is_due || flush->deadline_ns <= io_now_mono_ns(wal->io)) {
        return true;
    }
    ASSERT(wal->state == WAL_STATE_OPEN); /* Every flush of a stopping WAL is due. */
    if (flush->deadline_ns < wal->gather_timer_ns) {
        wal->gather_timer_ns = flush->deadline_ns;
        io_timer_start(wal->loop, &wal->gather_timer, flush->deadline_ns);
    }
    return false;
}

/* Return the next queued WAL write after @flush, or NULL. Skips writes that go through the page
 * cache, which are never queued. */
static struct wal_flush *next_queued(const struct wal_flush *flush)
{
    struct wal_flush *next = flush->next;
    while (next && next->state != WAL_FLUSH_STATE_QUEUED) {
        next = next->next;
    }
    return next;
}

/* Return whether a submitted flush still waits for its blocks. Only the oldest one can. */
static bool is_overlapping(const struct wal *wal)
{
    const struct wal_flush *flush = wal->order_first;
    return flush && flush->bypass_running > 0 && flush != wal->gathering &&
           flush != wal->queue_first && !MUTANT(bypass_overtaken);
}

void wal_flush_submit(struct wal *wal)
{
    ASSERT(wal->state == WAL_STATE_OPEN || wal->state == WAL_STATE_STOPPING);

    while (wal->in_flight < wal->options.depth && !is_overlapping(wal)) {
        if (!wal->queue_first && wal->gathering && gathering_is_due(wal)) {
            wal_flush_close(wal);
        }
        struct wal_flush *flush = wal->queue_first;
        if (!flush || (flush->bypass_running > 0 &&
                       !wal_flush_overlaps(&flush->header, flush->bypass_position))) { /* WAL-10 */
            break;
        }
        wal->queue_first = next_queued(flush);
        flush_start(wal, flush);
    }
}
