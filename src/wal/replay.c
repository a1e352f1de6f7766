/* SPDX-License-Identifier: Apache-2.0 */
#include "wal/replay.h"

#include <stdio.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "io/grow.h"
#include "wal/compress.h"
#include "wal/summary.h"

/* What replay found where it expected the next WAL flush (one group-commit write). */
enum flush_status {
    FLUSH_GOOD,
    FLUSH_ABSENT, /* No valid WAL write follows the previous one. */
    FLUSH_BAD, /* The header correctly continues the previous WAL write, but an entry is invalid. */
};

void wal_replay_init(struct wal_replay *replay, const struct wal_replay_options *options)
{
    ASSERT(options->files);
    ASSERT(options->start.position > 0);

    *replay = (struct wal_replay){
        .options = *options,
        .link = options->start,
        .good_end = options->start.position,
        .report = {.position = options->start.position, .run = options->start.run},
    };
    wal_window_init(&replay->window, options->files, options->loop);
}

void wal_replay_deinit(struct wal_replay *replay)
{
    ASSERT(replay->at <= replay->end || replay->end == 0);

    if (replay->expanded) {
        io_free(replay->options.files->io, replay->expanded);
    }
    wal_window_deinit(&replay->window);
    *replay = (struct wal_replay){0};
}

/* Read @bytes of @file at @position. The data is valid until the next call. */
static enum pyr_err read_range(struct wal_replay *replay,
                               const struct wal_file *file,
                               int64_t position,
                               size_t bytes,
                               const uint8_t **ret_data,
                               struct pyr_error *reterr)
{
    enum pyr_err err = wal_window_read(&replay->window, file, position, bytes, ret_data, reterr);
    replay->report.bytes_scanned = replay->window.bytes_read;
    return err;
}

/* -- One flush -- */

static bool flush_continues(const struct wal_link *link, const struct wal_flush_header *header)
{
    if (MUTANT(recycled_flush_accepted)) {
        return true;
    }
    return header->previous_checksum == link->checksum && header->sequence == link->sequence + 1 &&
           header->previous_used == link->used && header->run >= link->run;
}

static void entry_fill(struct wal_replay *replay, const struct wal_entry_view *view, uint32_t at)
{
    ASSERT(view->bytes >= WAL_ENTRY_HEADER_BYTES);
    ASSERT(at + view->bytes <= replay->header.bytes);

    replay->entry = (struct wal_replay_entry){
        .entry = view->entry,
        .position = replay->header.position + at,
        .position_end = replay->header.position + at + view->bytes,
        .run = replay->header.run,
        .follows_hole = replay->report.holes > 0,
        .is_repeat = (view->flags & WAL_ENTRY_REPEAT) != 0,
    };
}

/* Verify the part of an append's payload that the entry checksum does not cover. */
static bool payload_is_valid(struct wal_replay *replay, const struct wal_entry_view *view)
{
    bool is_checked = view->entry.checked_bytes == view->entry.parts[0].count ||
                      view->entry.kind != WAL_ENTRY_APPEND;
    if (is_checked || !replay->options.verify) {
        return is_checked;
    }
    return replay->options.verify(replay->options.verify_ctx, &replay->entry);
}

/* Return whether all entries of the current WAL write are valid, and record where they end. */
static bool entries_are_good(struct wal_replay *replay)
{
    ASSERT(replay->flush);

    bool is_open = (replay->header.flags & WAL_FLUSH_OPEN) != 0;
    struct bytes flush = {replay->flush,
                          is_open ? replay->header.bytes : replay->header.bytes_used};
    uint32_t at = WAL_FLUSH_HEADER_BYTES;
    uint32_t count = 0;
    struct wal_entry_view view;
    while (at < flush.count && wal_entry_decode(flush, at, replay->seed, &view)) {
        entry_fill(replay, &view, at);
        if (!payload_is_valid(replay, &view)) {
            break;
        }
        at += view.bytes;
        count++;
    }
    replay->end = at;
    ASSERT(at <= flush.count);
    return is_open || (at == flush.count && count == replay->header.entry_count);
}

/* Validate the flush (one WAL write) at @position of @file. If its header shows that it follows the
 * previous flush, make it the one being replayed. */
static enum pyr_err validate_flush(struct wal_replay *replay,
                                   const struct wal_file *file,
                                   int64_t position,
                                   enum flush_status *ret_status,
                                   struct pyr_error *reterr)
{
    ASSERT(position >= WAL_FILE_DATA_POSITION);

    const struct wal_identity *identity = &replay->options.files->identity;
    uint64_t place = file->generation * identity->file_bytes + (uint64_t)position;
    *ret_status = FLUSH_ABSENT;
    uint64_t left = wal_files_left(replay->options.files, file, place);
    if (left < BLOCK_BYTES) {
        return PYR_OK;
    }
    const uint8_t *data = nullptr;
    TRY(read_range(replay, file, position, BLOCK_BYTES, &data, reterr));
    struct wal_flush_header header;
    if (!wal_flush_header_decode(identity, place, data, &header) || header.bytes > left ||
        !flush_continues(&replay->link, &header)) {
        return PYR_OK;
    }
    TRY(read_range(replay, file, position, header.bytes, &data, reterr));
    replay->header = header;
    replay->header.position = place;
    replay->flush = data;
    replay->at = WAL_FLUSH_HEADER_BYTES;
    replay->seed = wal_entry_seed(
        identity, &(struct wal_flush_location){header.position, header.run, header.sequence});
    bool is_good = entries_are_good(replay) || MUTANT(replay_past_bad_flush);
    *ret_status = is_good ? FLUSH_GOOD : FLUSH_BAD;
    return PYR_OK;
}

/* Validate the WAL flush (one group-commit write) at @position. If it was read from the page cache
 * and is invalid or unfinished, read it again from the device and validate that copy. */
static enum pyr_err validate_flush_on_device(struct wal_replay *replay,
                                             const struct wal_file *file,
                                             int64_t position,
                                             enum flush_status *ret_status,
                                             struct pyr_error *reterr)
{
    TRY(validate_flush(replay, file, position, ret_status, reterr));
    if (!replay->window.is_cached || MUTANT(page_cache_trusted)) {
        return PYR_OK;
    }
    bool is_open = *ret_status == FLUSH_GOOD && (replay->header.flags & WAL_FLUSH_OPEN) != 0;
    if (*ret_status == FLUSH_GOOD && !is_open) {
        return PYR_OK;
    }
    wal_window_bypass_cache(&replay->window);
    enum pyr_err err = validate_flush(replay, file, position, ret_status, reterr);
    ASSERT(!replay->window.is_cached); /* REPL-4 */
    wal_window_allow_cache(&replay->window);
    return err;
}

/* -- Scanning past the last valid WAL write -- */

/* Results of scanning the WAL past the point where replay ended. */
struct scan {
    /* Highest WAL position known to have been durable, from the checkpoint or a scanned header; 0:
     * none. */
    uint64_t proof_upto;
    /* Where `proof_upto` was read from: the position of a WAL write's header, or 0 for the
     * checkpoint. */
    uint64_t proof_where;
    /* Total size of the WAL writes found past the point where replay stopped, which are discarded.
     * Writes already discarded at an earlier restart are not counted. */
    uint64_t cut_bytes;
    /* Number of stale WAL writes found, left over from before the WAL was last restarted. */
    uint64_t leftovers;
    bool has_next;
    struct wal_flush_header next; /* Where replay continues if it has ended at a hole. */
};

static void scan_record(struct scan *scan,
                        const struct wal_link *link,
                        const struct wal_flush_header *header)
{
    if (header->run < link->run) {
        scan->leftovers++;
        return;
    }
    scan->cut_bytes += header->bytes;
    if (header->durable_upto > scan->proof_upto) {
        scan->proof_upto = header->durable_upto;
        scan->proof_where = header->position;
    }
}

/* Consider the flush with @header as the one that follows a hole. Return whether no later flush can
 * change that choice. */
static bool scan_choose_next(struct scan *scan,
                             const struct wal_replay *replay,
                             const struct wal_flush_header *header)
{
    const struct wal_files *files = replay->options.files;
    const struct wal_file *file =
        wal_files_find(files, wal_generation_of(&files->identity, header->position));
    if (header->run < replay->link.run || header->sequence <= replay->link.sequence ||
        header->position == replay->torn_position ||
        header->bytes > wal_files_left(files, file, header->position)) {
        return false;
    }
    /* If a later run has reused its sequence number, the earlier choice was a leftover. */
    bool is_later_run = header->run > scan->next.run;
    if (!scan->has_next || (is_later_run && header->sequence <= scan->next.sequence)) {
        scan->has_next = true;
        scan->next = *header;
    }
    return replay->options.has_run && header->run == replay->options.run;
}

/* Return whether the next flush may start a new file, if the last valid one ends at @position of
 * @file. */
static bool may_have_rolled(const struct wal_replay *replay,
                            const struct wal_file *file,
                            uint64_t position)
{
    bool is_marked = (replay->last.flags & WAL_FLUSH_ROLL) != 0;
    return is_marked || wal_files_left(replay->options.files, file, position) < WAL_ROLL_MARK_BYTES;
}

/* Return whether @file was recycled, and still starts with a flush of its previous use. Zeros would
 * prove nothing, because damage can leave them too. */
static bool file_is_unwritten(const struct wal_file *file)
{
    return file->generation_written > 0 && file->generation_written < file->generation;
}

/* Move the scan to the next file that may have been written (REPL-5). */
static void scan_next_file(struct wal_replay *replay)
{
    const struct wal_files *files = replay->options.files;
    const struct wal_file *file = wal_files_after(files, replay->scan_file->generation);

    if (!replay->scan_may_have_rolled) {
        while (file && file_is_unwritten(file)) {
            file = wal_files_after(files, file->generation);
        }
    }
    replay->scan_file = file;
    replay->scan_position = WAL_FILE_DATA_POSITION;
    replay->scan_may_have_rolled = false;
}

void wal_replay_scan_start(struct wal_replay *replay)
{
    ASSERT(replay->link.position > 0);
    ASSERT(replay->good_end <= replay->link.position);

    const struct wal_files *files = replay->options.files;
    uint64_t generation = wal_generation_of(&files->identity, replay->link.position);
    replay->scan_file = wal_files_find(files, generation);
    replay->scan_position = wal_file_position_of(&files->identity, replay->link.position);
    if (replay->scan_file) {
        replay->scan_may_have_rolled =
            may_have_rolled(replay, replay->scan_file, replay->link.position);
    } else {
        replay->scan_file = wal_files_after(files, generation);
        replay->scan_position = WAL_FILE_DATA_POSITION;
        replay->scan_may_have_rolled = true;
    }
    replay->end = 0;
    replay->is_summary_due = false;
}

/* Check whether a WAL flush (one group-commit write) starts at the scan position, and if so decode
 * its header into replay->header. */
static enum pyr_err scan_block(struct wal_replay *replay,
                               bool *ret_is_flush,
                               struct pyr_error *reterr)
{
    const struct wal_identity *identity = &replay->options.files->identity;
    const struct wal_file *file = replay->scan_file;
    int64_t position = replay->scan_position;
    const uint8_t *data = nullptr;
    TRY(read_range(replay, file, position, BLOCK_BYTES, &data, reterr));
    uint64_t place = file->generation * identity->file_bytes + (uint64_t)position;
    *ret_is_flush = wal_flush_header_decode(identity, place, data, &replay->header);
    return PYR_OK;
}

enum pyr_err wal_replay_scan_next(struct wal_replay *replay,
                                  const struct wal_flush_header **ret_header,
                                  struct pyr_error *reterr)
{
    ASSERT(replay->scan_position % BLOCK_BYTES == 0);

    *ret_header = nullptr;
    replay->end = 0;
    while (replay->scan_file) {
        int64_t end = (int64_t)replay->scan_file->bytes - BLOCK_BYTES;
        bool is_flush = false;
        if (replay->scan_position < end) {
            TRY(scan_block(replay, &is_flush, reterr));
        }
        if (is_flush) {
            replay->scan_may_have_rolled = true;
        }
        replay->scan_position += BLOCK_BYTES;
        if (replay->scan_position >= end) {
            scan_next_file(replay);
        }
        if (is_flush) {
            *ret_header = &replay->header;
            return PYR_OK;
        }
    }
    return PYR_OK;
}

enum pyr_err wal_replay_scan_entries(struct wal_replay *replay, struct pyr_error *reterr)
{
    ASSERT(replay->header.position > 0);

    const struct wal_identity *identity = &replay->options.files->identity;
    uint64_t place = replay->header.position;
    const struct wal_file *file =
        wal_files_find(replay->options.files, wal_generation_of(identity, place));
    ASSERT(file);
    if (replay->header.bytes > wal_files_left(replay->options.files, file, place)) {
        return PYR_OK; /* The file ends in the middle of this WAL write, so skip its entries. */
    }
    TRY(read_range(replay, file, wal_file_position_of(identity, place), replay->header.bytes,
                   &replay->flush, reterr));
    replay->at = WAL_FLUSH_HEADER_BYTES;
    replay->seed = wal_entry_seed(
        identity, &(struct wal_flush_location){place, replay->header.run, replay->header.sequence});
    (void)entries_are_good(replay); /* The entries before the first bad one can still be read. */
    return PYR_OK;
}

static void report_torn_tail(struct wal_replay *replay, const struct scan *scan, const char *path)
{
    ASSERT(scan->proof_upto <= replay->good_end); /* WAL-9 */

    struct wal_replay_report *report = &replay->report;
    int64_t position =
        wal_file_position_of(&replay->options.files->identity, replay->link.position);
    if (scan->cut_bytes > 0) {
        report->cut = WAL_CUT_TORN;
        report->bytes_truncated = scan->cut_bytes;
        (void)snprintf(report->truncate_reason, sizeof report->truncate_reason,
                       "'%s' at position %lld: discarded a torn write that was not yet durable",
                       path, (long long)position);
    } else if (scan->leftovers > 0) {
        report->cut = WAL_CUT_LEFTOVER;
    }
}

static enum pyr_err scan_past_end(struct wal_replay *replay,
                                  struct scan *scan,
                                  struct pyr_error *reterr)
{
    wal_replay_scan_start(replay);
    const struct wal_flush_header *header = nullptr;
    bool is_settled = false;
    do {
        TRY(wal_replay_scan_next(replay, &header, reterr));
        if (!header) {
            return PYR_OK;
        }
        scan_record(scan, &replay->link, header);
        is_settled = scan_choose_next(scan, replay, header);
    } while (!is_settled || scan->proof_upto <= replay->good_end);
    return PYR_OK;
}

/* Return whether replay can skip searching for WAL writes past the last valid one: the WAL was last
 * shut down cleanly, or was never started. */
static bool nothing_follows(const struct wal_replay *replay)
{
    if (!replay->options.has_run) {
        return false;
    }
    bool is_last = replay->report.was_clean && replay->link.run == replay->options.run;
    return is_last || replay->options.run == 0; /* WAL-7 */
}

/* -- Holes -- */

/* Set *@ret_is_lost if the first two blocks of @file from @position on are both unreadable or cut
 * off. A single one may be a torn write, or may never have been written. */
static enum pyr_err blocks_are_lost(struct wal_replay *replay,
                                    const struct wal_file *file,
                                    int64_t position,
                                    bool *ret_is_lost,
                                    struct pyr_error *reterr)
{
    const struct wal_files *files = replay->options.files;
    *ret_is_lost = file->is_damaged && (uint64_t)position + BLOCK_BYTES < file->bytes;
    if (!*ret_is_lost) {
        return PYR_OK;
    }
    uint8_t *block = io_alloc(files->io, BLOCK_BYTES, BLOCK_BYTES);
    if (!block) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory reading '%s'", files->dir);
    }
    const struct bytes_mut span = {block, BLOCK_BYTES};
    int error = wal_files_salvage(files, file, position, span, ret_is_lost);
    if (error == 0 && *ret_is_lost) {
        error = wal_files_salvage(files, file, position + BLOCK_BYTES, span, ret_is_lost);
    }
    io_free(files->io, block);
    return err_check_errno(reterr, error, "cannot read a WAL file in '%s'", files->dir);
}

/* Set *@ret_is_lost if a place is gone where a flush after @position would be. */
static enum pyr_err tail_is_lost(struct wal_replay *replay,
                                 uint64_t position,
                                 bool *ret_is_lost,
                                 struct pyr_error *reterr)
{
    const struct wal_files *files = replay->options.files;
    uint64_t generation = wal_generation_of(&files->identity, position);
    const struct wal_file *file = wal_files_find(files, generation);
    *ret_is_lost = !file;
    if (file) {
        TRY(blocks_are_lost(replay, file, wal_file_position_of(&files->identity, position),
                            ret_is_lost, reterr));
    }
    if (*ret_is_lost || !may_have_rolled(replay, file, position)) {
        return PYR_OK;
    }
    const struct wal_file *next = wal_files_after(files, generation);
    *ret_is_lost = wal_files_may_lack_next(files, generation);
    if (*ret_is_lost || !next) {
        return PYR_OK;
    }
    return blocks_are_lost(replay, next, WAL_FILE_DATA_POSITION, ret_is_lost, reterr);
}

/* Return the header of the first damaged flush of the hole, as far as it can be inferred. Its
 * `bytes_used` is 0 if it cannot. @bad is that header if replay->torn_position is set. */
static struct wal_flush_header damaged_header(const struct wal_replay *replay,
                                              const struct wal_flush_header *bad)
{
    const struct wal_identity *identity = &replay->options.files->identity;
    const struct wal_link *link = &replay->link;
    const struct wal_flush_header *next = &replay->hole.next;
    uint64_t missing = replay->hole.has_next ? next->sequence - link->sequence - 1 : UINT64_MAX;

    if (missing == 0 && (replay->last.flags & WAL_FLUSH_OPEN)) {
        struct wal_flush_header open = replay->last;
        open.bytes_used = open.bytes;
        return open;
    }
    if (replay->torn_position > 0) {
        return *bad;
    }
    struct wal_flush_header header = {.position = link->position,
                                      .sequence = link->sequence + 1,
                                      .run = link->run};
    if (missing == 1) {
        uint64_t file_start =
            next->position - (uint64_t)wal_file_position_of(identity, next->position);
        if (link->position < file_start && next->position > file_start + WAL_FILE_DATA_POSITION) {
            header.position = file_start + WAL_FILE_DATA_POSITION;
        }
        header.bytes_used = next->previous_used;
        header.bytes = (uint32_t)align_up(next->previous_used, BLOCK_BYTES);
    }
    return header;
}

/* Advance to the next intact entry of the damaged flush. Return false if there is none. */
static bool salvage_find(struct wal_replay *replay, struct wal_entry_view *ret_view)
{
    const struct bytes flush = {replay->flush, replay->end};
    for (; replay->at < replay->end; replay->at += WAL_ENTRY_ALIGNMENT) {
        if (!wal_entry_decode(flush, replay->at, replay->seed, ret_view)) {
            continue;
        }
        entry_fill(replay, ret_view, replay->at);
        if (payload_is_valid(replay, ret_view)) {
            return true;
        }
    }
    return false;
}

/* Step over @view, which salvage_find() has found. The second copy of a doubled append takes the
 * place of the first, unless that was found too. */
static void salvage_take(struct wal_replay *replay, const struct wal_entry_view *view)
{
    const struct wal_entry *entry = &view->entry;
    struct wal_hole *hole = &replay->hole;

    replay->at += view->bytes;
    if (entry->kind == WAL_ENTRY_APPEND) {
        replay->entry.is_repeat &=
            log_id_equal(&entry->log, &hole->log) && entry->number == hole->number;
        hole->log = entry->log;
        hole->number = entry->number;
    }
}

/* Load the damaged flush with @header for salvage_find(). */
static enum pyr_err salvage_start(struct wal_replay *replay,
                                  const struct wal_flush_header *header,
                                  struct pyr_error *reterr)
{
    const struct wal_files *files = replay->options.files;
    const struct wal_identity *identity = &files->identity;
    const struct wal_file *file =
        wal_files_find(files, wal_generation_of(identity, header->position));
    replay->at = 0;
    replay->end = 0;
    if (!file) {
        return PYR_OK;
    }
    wal_files_mark_damaged(files, file);
    if (header->bytes < header->bytes_used || header->bytes_used <= WAL_FLUSH_HEADER_BYTES ||
        header->bytes > wal_files_left(files, file, header->position)) {
        return PYR_OK;
    }
    TRY(read_range(replay, file, wal_file_position_of(identity, header->position), header->bytes,
                   &replay->flush, reterr));
    replay->header = *header;
    replay->end = header->bytes_used;
    /* If the header is lost, the flush may belong to the run before it or to the run after it. */
    const uint64_t runs[] = {header->run, replay->hole.next.run};
    struct wal_entry_view view;
    for (size_t index = 0; index < COUNT_OF(runs); index++) {
        replay->header.run = runs[index];
        replay->seed =
            wal_entry_seed(identity, &(struct wal_flush_location){header->position, runs[index],
                                                                  header->sequence});
        replay->at = (header->flags & WAL_FLUSH_OPEN) ? replay->link.used : WAL_FLUSH_HEADER_BYTES;
        if (salvage_find(replay, &view)) {
            break;
        }
    }
    return PYR_OK;
}

/* Start passing the hole that follows the last valid flush. @bad is as for damaged_header(). */
static enum pyr_err hole_open(struct wal_replay *replay,
                              const struct scan *scan,
                              const struct wal_flush_header *bad,
                              struct pyr_error *reterr)
{
    const struct wal_files *files = replay->options.files;
    struct wal_replay_report *report = &replay->report;
    struct wal_hole *hole = &replay->hole;

    hole->is_open = true;
    hole->has_next = scan->has_next;
    hole->next = scan->next;
    const struct wal_flush_header header = damaged_header(replay, bad);
    if (report->unknown_end == 0) {
        /* An open flush does not say where it ends, so it may have lost entries too. */
        hole->sequence_first = replay->link.sequence + !(replay->last.flags & WAL_FLUSH_OPEN);
    }
    if (!replay->options.is_final) {
        report->unknown_end = hole->has_next ? hole->next.position : UINT64_MAX;
        report->unknown_bytes +=
            hole->has_next ? hole->next.position - replay->good_end : files->identity.file_bytes;
    }
    const struct wal_file *file =
        wal_files_find(files, wal_generation_of(&files->identity, header.position));
    if (report->holes++ == 0 && file) {
        (void)snprintf(report->damage, sizeof report->damage,
                       "'%.120s/%08u.wal' at position %lld: a WAL write is damaged", files->dir,
                       file->slot,
                       (long long)wal_file_position_of(&files->identity, header.position));
    }
    return salvage_start(replay, &header, reterr);
}

/* Continue after the hole, or end replay if nothing follows it. */
static void hole_close(struct wal_replay *replay)
{
    const struct wal_flush_header *next = &replay->hole.next;
    replay->hole.is_open = false;
    replay->at = 0;
    replay->end = 0;
    replay->torn_position = 0;
    replay->last = (struct wal_flush_header){0};
    replay->report.was_clean = false;
    replay->is_ended = !replay->hole.has_next;
    if (replay->hole.has_next) {
        replay->link = (struct wal_link){.position = next->position,
                                         .sequence = next->sequence - 1,
                                         .run = next->run,
                                         .checksum = next->previous_checksum,
                                         .used = next->previous_used};
        replay->good_end = next->position;
        replay->report.position = next->position;
    }
}

/* Return the next row of the current flush's summary as an entry, or false if there is none. */
static bool summary_next(struct wal_replay *replay)
{
    const struct wal_flush_header *header = &replay->header;
    struct wal_entry_view view;

    if (replay->is_summary_due &&
        wal_entry_decode((struct bytes){replay->flush, header->bytes}, header->bytes_used,
                         replay->seed, &view) &&
        view.entry.kind == WAL_ENTRY_SUMMARY) {
        replay->summary_rows = view.entry.parts[0];
        if (view.entry.number <= replay->hole.sequence_first) { /* WAL-11 */
            replay->report.unknown_end = 0;
            replay->report.unknown_bytes = 0;
        }
    }
    replay->is_summary_due = false;
    if (replay->summary_rows.count < WAL_SUMMARY_ROW_BYTES) {
        return false;
    }
    replay->entry =
        (struct wal_replay_entry){.entry = wal_summary_row_decode(replay->summary_rows.data),
                                  .position = header->position + header->bytes_used,
                                  .position_end = header->position + header->bytes,
                                  .run = header->run,
                                  .follows_hole = true};
    replay->summary_rows = bytes_after(replay->summary_rows, WAL_SUMMARY_ROW_BYTES);
    return true;
}

/* -- The end -- */

/* End replay after the last valid WAL write, and decide whether what follows is a torn write or
 * corruption (REPL-2). */
static enum pyr_err replay_end(struct wal_replay *replay, struct pyr_error *reterr)
{
    ASSERT(!replay->is_ended);
    ASSERT(replay->good_end <= replay->link.position);

    const struct wal_files *files = replay->options.files;
    uint64_t generation = wal_generation_of(&files->identity, replay->link.position);
    struct scan scan = {.proof_upto = replay->options.checkpoint_durable_upto};
    const struct wal_file *file = wal_files_find(files, generation);
    char path[PATH_BYTES_MAX];
    wal_files_path(files, file ? file->slot : 0, path);
    const struct wal_flush_header bad = replay->header;
    bool is_tail_lost = false;
    if (!nothing_follows(replay)) {
        TRY(scan_past_end(replay, &scan, reterr));
        uint64_t end = replay->torn_position > 0 ? bad.position + bad.bytes : replay->link.position;
        TRY(tail_is_lost(replay, end, &is_tail_lost, reterr));
    }
    replay->proof_upto = scan.proof_upto;
    bool is_hole = scan.proof_upto > replay->good_end && !MUTANT(corrupt_tail_as_torn); /* REPL-2 */
    if (replay->options.skips_holes && (is_hole || is_tail_lost)) {
        return hole_open(replay, &scan, &bad, reterr);
    }
    if (is_hole) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s' at position %lld: a WAL write is damaged, but %s shows that the WAL "
                       "was durable up to %llu",
                       path,
                       (long long)wal_file_position_of(&files->identity, replay->link.position),
                       scan.proof_where > 0 ? "a later one" : "the checkpoint",
                       (unsigned long long)scan.proof_upto);
    }
    report_torn_tail(replay, &scan, path);
    replay->is_ended = true;
    return PYR_OK;
}

enum pyr_err wal_replay_discard_if_torn(struct wal_replay *replay,
                                        bool *ret_is_torn,
                                        struct pyr_error *reterr)
{
    const struct wal_flush_header flush = replay->header;
    *ret_is_torn = false;
    if (replay->hole.is_open || !wal_flush_overlaps(&flush, replay->entry.entry.segment.position) ||
        replay->options.checkpoint_durable_upto > flush.position) {
        return PYR_OK;
    }
    wal_replay_scan_start(replay);
    const struct wal_flush_header *later = nullptr;
    do {
        TRY(wal_replay_scan_next(replay, &later, reterr));
        /* Every later flush has waited for the blocks (WAL-10), except a buffered one. */
        if (later && later->run >= flush.run && !MUTANT(bypass_damage_as_torn) &&
            (!(later->flags & WAL_FLUSH_OPEN) || later->durable_upto > flush.position)) {
            return PYR_OK;
        }
    } while (later);
    *ret_is_torn = true;
    replay->link = replay->link_before;
    replay->is_last_empty = replay->was_last_empty;
    replay->good_end = replay->link.position;
    replay->torn_position = flush.position;
    replay->header = flush;
    replay->report.flushes--;
    replay->report.position = replay->link.position;
    replay->report.run = replay->link.run;
    return replay_end(replay, reterr);
}

/* -- Iteration -- */

/* Accept the flush (one WAL write) that was just verified, and record its position and checksum to
 * validate the next one. */
static void flush_accept(struct wal_replay *replay)
{
    const struct wal_flush_header *header = &replay->header;
    ASSERT(header->bytes % BLOCK_BYTES == 0);
    /* MUTANT() enables a deliberate bug in tests. It stays outside ASSERT, which would put the
     * bug's name into release builds as part of the assertion's text. */
    bool may_follow = header->run >= replay->link.run || MUTANT(recycled_flush_accepted);
    ASSERT(may_follow);

    bool is_open = (header->flags & WAL_FLUSH_OPEN) != 0;
    replay->last = *header;
    replay->is_summary_due = replay->report.unknown_end > 0 && !is_open;
    replay->link_before = replay->link;
    replay->was_last_empty = replay->is_last_empty;
    replay->link = wal_link_after(header, is_open ? replay->end : header->bytes_used);
    replay->good_end = is_open ? header->position + replay->link.used : replay->link.position;
    replay->is_last_empty = (header->flags & WAL_FLUSH_EMPTY) != 0;
    replay->report.flushes++;
    replay->report.position = replay->link.position;
    replay->report.run = header->run;
    replay->report.was_clean = (header->flags & WAL_FLUSH_CLEAN) != 0;
    replay->report.may_bypass_small_batches = (header->flags & WAL_FLUSH_LARGE_BYPASS) == 0;
}

enum pyr_err wal_replay_flush(struct wal_replay *replay,
                              const struct wal_flush_header **ret_header,
                              struct pyr_error *reterr)
{
    const struct wal_files *files = replay->options.files;
    *ret_header = nullptr;
    if (replay->is_ended) {
        return PYR_OK;
    }
    replay->at = 0;
    replay->end = 0;
    uint64_t generation = wal_generation_of(&files->identity, replay->link.position);
    const struct wal_file *file = wal_files_find(files, generation);
    enum flush_status flush_status = FLUSH_ABSENT;
    if (file) {
        int64_t position = wal_file_position_of(&files->identity, replay->link.position);
        TRY(validate_flush_on_device(replay, file, position, &flush_status, reterr));
    }
    const struct wal_file *next = wal_files_after(files, generation);
    if (flush_status == FLUSH_ABSENT && next) {
        TRY(validate_flush_on_device(replay, next, WAL_FILE_DATA_POSITION, &flush_status, reterr));
    }
    if (flush_status != FLUSH_GOOD) {
        replay->torn_position = flush_status == FLUSH_BAD ? replay->header.position : 0;
        replay->end = 0;
        return replay_end(replay, reterr);
    }
    flush_accept(replay);
    *ret_header = &replay->header;
    return PYR_OK;
}

bool wal_replay_entry(struct wal_replay *replay, struct wal_entry_view *ret_view)
{
    if (replay->at >= replay->end) {
        return false;
    }
    struct bytes flush = {replay->flush, replay->end};
    bool is_good = wal_entry_decode(flush, replay->at, replay->seed, ret_view);
    ASSERT(is_good); /* REPL-1: entries_are_good() has verified the entry. */
    entry_fill(replay, ret_view, replay->at);
    replay->at += ret_view->bytes;
    return true;
}

enum pyr_err wal_replay_expand(struct wal_replay *replay,
                               const struct wal_entry_view *view,
                               struct pyr_error *reterr)
{
    if (view->entry.kind != WAL_ENTRY_APPEND || (view->flags & WAL_ENTRY_COMPRESSED) == 0) {
        return PYR_OK;
    }
    const struct wal_files *files = replay->options.files;
    const struct bytes payload = view->entry.parts[0];
    size_t bytes = wal_expanded_bytes(payload);

    if (!IO_RESERVE(files->io, &replay->expanded, &replay->expanded_capacity, bytes)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory replaying the WAL in '%s'",
                       files->dir);
    }
    if (bytes == 0 || !wal_expand(payload, (struct bytes_mut){replay->expanded, bytes})) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "the entry at position %llu of the WAL in '%s' has a valid checksum, but "
                       "cannot be decompressed",
                       (unsigned long long)replay->entry.position, files->dir);
    }
    replay->entry.entry.parts[0] = (struct bytes){replay->expanded, bytes};
    replay->entry.entry.checked_bytes = (uint32_t)bytes;
    return PYR_OK;
}

/* Fail if the WAL records a newer checkpoint than the checkpoint file holds. That file was then
 * rolled back, and the WAL files that it needs may have been recycled. */
static enum pyr_err mark_check(const struct wal_replay *replay,
                               const struct wal_entry_view *view,
                               struct pyr_error *reterr)
{
    struct wal_mark mark = {0};
    bool is_mark = wal_mark_decode(view->entry.parts[0], &mark);
    ASSERT(is_mark);
    if (mark.number <= replay->options.checkpoint_number) {
        return PYR_OK;
    }
    return err_set(
        reterr, PYR_ERR_CORRUPT,
        "'%s/checkpoint' is out of date: it has number %llu, but the WAL records checkpoint %llu",
        replay->options.files->dir, (unsigned long long)replay->options.checkpoint_number,
        (unsigned long long)mark.number);
}

enum pyr_err wal_replay_entry_next(struct wal_replay *replay,
                                   const struct wal_replay_entry **ret_entry,
                                   struct pyr_error *reterr)
{
    ASSERT(replay->at <= replay->end || replay->end == 0);

    *ret_entry = nullptr;
    while (!replay->is_ended) {
        struct wal_entry_view view;
        bool is_in_hole = replay->hole.is_open;
        bool is_found = is_in_hole ? salvage_find(replay, &view) : wal_replay_entry(replay, &view);
        if (!is_found && is_in_hole) {
            hole_close(replay);
            continue;
        }
        if (!is_found && summary_next(replay)) {
            *ret_entry = &replay->entry;
            break;
        }
        if (!is_found) {
            const struct wal_flush_header *header = nullptr;
            TRY(wal_replay_flush(replay, &header, reterr));
            continue;
        }
        if (is_in_hole) {
            salvage_take(replay, &view);
        }
        /* The original of a repeated entry was already replayed, or its effect is included in the
         * checkpoint. If it was in a hole, only a promise can still be applied out of order. */
        bool is_promise_after_hole =
            view.entry.kind == WAL_ENTRY_PROMISE && replay->report.holes > 0;
        if (view.entry.kind == WAL_ENTRY_CHECKPOINT) {
            TRY(mark_check(replay, &view, reterr));
        } else if (!replay->entry.is_repeat || is_promise_after_hole) {
            TRY(wal_replay_expand(replay, &view, reterr));
            replay->report.entries++;
            *ret_entry = &replay->entry;
            break;
        }
    }
    return PYR_OK;
}
