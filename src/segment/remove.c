/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A compacted segment is swapped in by these crash-safe steps:
 *
 *   1  write and sync the four *.cleaned files        recovery discards them
 *   2  rename .log.cleaned to .log.swap, sync dir     from here, recovery finishes the swap
 *   3  delete the other input segments, sync dir
 *   4  rename the three index files, and the copies of a mirrored log, into place, sync dir
 *   5  rename .log.swap to .log, sync dir
 *
 * Only the output's .digest says which segments were inputs. Step 3 is durable before that file
 * gets its final name, so recovery can finish the swap even if the renamed file is then lost.
 */
#include "segment/remove.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "io/by_path.h"
#include "segment/internal.h"
#include "segment/rebuild_index.h"

/* Numeric suffixes to try for a quarantined file. */
enum { QUARANTINE_TRIES = 1000, NAME_BYTES = 300 };

static_assert(SEGMENT_KIND_LOG == 0, "a loop over the kinds deletes or renames the .log first");

/* -- Deleting and renaming -- */

static enum pyr_err remove_path(struct io *io, const char *path, struct pyr_error *reterr)
{
    int errnum = io_remove(io, path);
    if (errnum != 0 && errnum != ENOENT) {
        return err_set_errno(reterr, errnum, "remove '%s'", path);
    }
    return PYR_OK;
}

static enum pyr_err too_long(const char *dir, struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_INVALID, "the path of '%s' is too long", dir);
}

enum pyr_err segment_copies_remove(struct io *io,
                                   const char *dir,
                                   int64_t offset_base,
                                   enum segment_suffix suffix,
                                   struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];

    segment_path(path, dir, offset_base, SEGMENT_KIND_DIGEST, suffix);
    TRY(remove_path(io, path, reterr));
    segment_path(path, dir, offset_base, SEGMENT_KIND_LOG, suffix);
    return remove_path(io, path, reterr);
}

enum pyr_err segment_files_remove(struct io *io,
                                  const char *dir,
                                  int64_t offset_base,
                                  enum segment_suffix suffix,
                                  struct pyr_error *reterr)
{
    for (enum segment_kind kind = 0; kind < SEGMENT_KIND_COUNT; kind++) {
        char path[PATH_BYTES_MAX];
        segment_path(path, dir, offset_base, kind, suffix);
        TRY(remove_path(io, path, reterr));
    }
    bool is_output = suffix == SEGMENT_SUFFIX_CLEANED;
    return segment_copies_remove(io, dir, offset_base,
                                 is_output ? SEGMENT_SUFFIX_COPY_NEW : SEGMENT_SUFFIX_COPY, reterr);
}

/* Change one file's suffix. A missing file is ignored. */
static enum pyr_err rename_kind(struct io *io,
                                const char *dir,
                                int64_t offset_base,
                                enum segment_kind kind,
                                const enum segment_suffix suffixes[2],
                                struct pyr_error *reterr)
{
    ASSERT(suffixes[0] != suffixes[1]);

    char from[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    segment_path(from, dir, offset_base, kind, suffixes[0]);
    segment_path(path, dir, offset_base, kind, suffixes[1]);
    int errnum = io_rename(io, from, path);
    if (errnum != 0 && errnum != ENOENT) {
        return err_set_errno(reterr, errnum, "rename '%s'", from);
    }
    return PYR_OK;
}

enum pyr_err segment_files_rename(struct io *io,
                                  const char *dir,
                                  int64_t offset_base,
                                  enum segment_suffix from,
                                  enum segment_suffix to,
                                  struct pyr_error *reterr)
{
    const enum segment_suffix suffixes[2] = {from, to};

    for (enum segment_kind kind = 0; kind < SEGMENT_KIND_COUNT; kind++) {
        TRY(rename_kind(io, dir, offset_base, kind, suffixes, reterr));
    }
    if (to == SEGMENT_SUFFIX_DELETED) {
        TRY(segment_copies_remove(io, dir, offset_base, SEGMENT_SUFFIX_COPY, reterr));
    }
    return PYR_OK;
}

static enum pyr_err sync_dir(struct io *io, const char *dir, struct pyr_error *reterr)
{
    return MUTANT(no_dir_sync) ? PYR_OK : io_dir_commit(io, dir, reterr);
}

/* -- Quarantine -- */

enum pyr_err segment_quarantine(struct io *io,
                                const char *dir,
                                const char *name,
                                struct pyr_error *reterr)
{
    ASSERT(name[0] != '\0');

    char from[PATH_BYTES_MAX];
    char quarantine_dir[PATH_BYTES_MAX];
    if (!segment_path_try_join(from, dir, name) ||
        !segment_path_try_join(quarantine_dir, dir, SEGMENT_QUARANTINE_NAME)) {
        return too_long(dir, reterr);
    }
    int errnum = io_create_dir(io, quarantine_dir);
    if (errnum != 0 && errnum != EEXIST) {
        return err_set_errno(reterr, errnum, "create '%s'", quarantine_dir);
    }
    for (int try = 0; try < QUARANTINE_TRIES; try++) {
        char fresh[NAME_BYTES];
        char path[PATH_BYTES_MAX];
        struct io_stat stat;
        (void)snprintf(fresh, sizeof fresh, try ? "%s.%d" : "%s", name, try);
        if (!segment_path_try_join(path, quarantine_dir, fresh)) {
            return too_long(dir, reterr);
        }
        if (io_stat(io, path, &stat) != ENOENT) {
            continue;
        }
        errnum = io_rename(io, from, path);
        return err_check_errno(reterr, errnum, "quarantine '%s'", from);
    }
    return err_set(reterr, PYR_ERR_EXISTS,
                   "'%s' already holds too many numbered copies of '%s'; remove some",
                   quarantine_dir, name);
}

/* -- The swap -- */

/* Delete a compaction's input segments except the first, which the output is renamed over. */
static enum pyr_err remove_inputs(struct io *io,
                                  const char *dir,
                                  const struct io_entries *entries,
                                  int64_t offset_base,
                                  int64_t offset_end,
                                  struct pyr_error *reterr)
{
    for (size_t index = 0; index < entries->count; index++) {
        int64_t base = 0;
        enum segment_kind kind;
        enum segment_suffix suffix;
        char path[PATH_BYTES_MAX];
        if (!segment_name_parse(entries->rows[index].name, &base, &kind, &suffix) ||
            (suffix != SEGMENT_SUFFIX_NONE && suffix != SEGMENT_SUFFIX_COPY) ||
            base <= offset_base || base >= offset_end) {
            continue;
        }
        segment_path(path, dir, base, kind, suffix);
        TRY(remove_path(io, path, reterr));
    }
    return PYR_OK;
}

/* Take steps 3 to 5, resuming from any interrupted one. */
static enum pyr_err finish_swap(struct io *io,
                                const char *dir,
                                const struct io_entries *entries,
                                int64_t offset_base,
                                int64_t offset_end,
                                struct pyr_error *reterr)
{
    const enum segment_suffix sides[2] = {SEGMENT_SUFFIX_CLEANED, SEGMENT_SUFFIX_NONE};

    const enum segment_suffix copies[2] = {SEGMENT_SUFFIX_COPY_NEW, SEGMENT_SUFFIX_COPY};

    const enum segment_suffix last[2] = {SEGMENT_SUFFIX_SWAP, SEGMENT_SUFFIX_NONE};

    ASSERT(offset_end >= offset_base);
    TRY(remove_inputs(io, dir, entries, offset_base, offset_end, reterr));
    TRY(sync_dir(io, dir, reterr));
    for (enum segment_kind kind = 1; kind < SEGMENT_KIND_COUNT; kind++) {
        TRY(rename_kind(io, dir, offset_base, kind, sides, reterr));
    }
    TRY(rename_kind(io, dir, offset_base, SEGMENT_KIND_LOG, copies, reterr));
    TRY(rename_kind(io, dir, offset_base, SEGMENT_KIND_DIGEST, copies, reterr));
    TRY(sync_dir(io, dir, reterr));
    TRY(rename_kind(io, dir, offset_base, SEGMENT_KIND_LOG, last, reterr));
    return sync_dir(io, dir, reterr);
}

enum pyr_err segment_swap_begin(struct io *io,
                                const char *dir,
                                int64_t offset_base,
                                struct pyr_error *reterr)
{
    const enum segment_suffix suffixes[2] = {SEGMENT_SUFFIX_CLEANED, SEGMENT_SUFFIX_SWAP};

    TRY(sync_dir(io, dir, reterr));
    TRY(rename_kind(io, dir, offset_base, SEGMENT_KIND_LOG, suffixes, reterr));
    return sync_dir(io, dir, reterr);
}

enum pyr_err segment_swap(struct io *io,
                          const char *dir,
                          const struct io_entries *entries,
                          int64_t offset_base,
                          int64_t offset_end,
                          struct pyr_error *reterr)
{
    TRY(segment_swap_begin(io, dir, offset_base, reterr));
    return finish_swap(io, dir, entries, offset_base, offset_end, reterr);
}

static bool is_lost_or_damaged(enum pyr_err err)
{
    return err == PYR_ERR_NOT_FOUND || err == PYR_ERR_CORRUPT;
}

/* If the output of an interrupted swap has lost its .digest, put the second copy in its place. */
static enum pyr_err restore_output_digest(struct io *io,
                                          const char *dir,
                                          const struct segment_identity *identity,
                                          struct pyr_error *reterr)
{
    const enum segment_suffix names[] = {SEGMENT_SUFFIX_CLEANED, SEGMENT_SUFFIX_NONE};

    const enum segment_suffix promotion[2] = {SEGMENT_SUFFIX_COPY_NEW, SEGMENT_SUFFIX_CLEANED};
    struct segment_info copy;

    enum pyr_err err =
        segment_probe_digest(io, dir, identity, SEGMENT_SUFFIX_COPY_NEW, &copy, reterr);
    if (err != PYR_OK) {
        return is_lost_or_damaged(err) ? PYR_OK : err;
    }
    for (size_t index = 0; index < COUNT_OF(names); index++) {
        struct segment_info first;
        err = segment_probe_digest(io, dir, identity, names[index], &first, reterr);
        if (is_lost_or_damaged(err)) {
            continue;
        }
        TRY(err);
        bool is_output = first.end.offset == copy.end.offset && first.end.digest == copy.end.digest;
        if (is_output) {
            return PYR_OK;
        }
    }
    return rename_kind(io, dir, identity->offset_base, SEGMENT_KIND_DIGEST, promotion, reterr);
}

/* Find the offset below which an interrupted swap may still have inputs to delete. */
static enum pyr_err swap_end(struct io *io,
                             const char *dir,
                             const struct segment_identity *identity,
                             int64_t *ret_offset_end,
                             struct pyr_error *reterr)
{
    struct segment_info info = {0};

    enum pyr_err err =
        segment_probe_digest(io, dir, identity, SEGMENT_SUFFIX_CLEANED, &info, reterr);
    if (err == PYR_ERR_NOT_FOUND) {
        err = segment_probe_digest(io, dir, identity, SEGMENT_SUFFIX_NONE, &info, reterr);
        if (is_lost_or_damaged(err)) {
            /* The file was renamed, so the inputs are gone. It is restored like any other. */
            *ret_offset_end = identity->offset_base;
            return PYR_OK;
        }
    }
    TRY_WRAP(err, reterr, "cannot finish an interrupted compaction");

    bool is_rewritten = info.is_cleaned || (info.start.kind & DIGEST_ENTRY_LOST);
    if (!is_rewritten || info.end.offset <= identity->offset_base) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "cannot finish an interrupted compaction: '%s/%020" PRId64
                       ".digest.cleaned' is missing or does not describe the compacted segment",
                       dir, identity->offset_base);
    }
    *ret_offset_end = info.end.offset;
    return PYR_OK;
}

/* -- Cleanup after a crash -- */

enum pyr_err segment_finish_swaps(struct io *io,
                                  const char *dir,
                                  const struct log_id *log,
                                  const struct io_entries *entries,
                                  struct pyr_error *reterr)
{
    for (size_t index = 0; index < entries->count; index++) {
        struct segment_identity identity = {
            *log,
            segment_name_base(entries->rows[index].name, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_SWAP)};
        int64_t offset_end = 0;
        if (identity.offset_base < 0) {
            continue;
        }
        TRY(restore_output_digest(io, dir, &identity, reterr));
        TRY(swap_end(io, dir, &identity, &offset_end, reterr));
        TRY(finish_swap(io, dir, entries, identity.offset_base, offset_end, reterr));
    }
    return PYR_OK;
}

enum action {
    ACTION_KEEP,
    ACTION_REMOVE,
    ACTION_QUARANTINE,
};

/* Return whether two directory entries belong to the same segment. */
static bool is_same_segment(const struct io_entries *entries, size_t left, size_t right)
{
    return strncmp(entries->rows[left].name, entries->rows[right].name, SEGMENT_NAME_DIGITS) == 0;
}

/* Return whether the directory listing @entries has a .log file for the same segment as the file at
 * index @place. The listing is sorted by name, so a segment's files are adjacent. */
static bool has_log_file(const struct io_entries *entries, size_t place, int64_t offset_base)
{
    size_t index = place;
    while (index > 0 && is_same_segment(entries, index - 1, place)) {
        index--;
    }
    for (; index < entries->count && is_same_segment(entries, index, place); index++) {
        if (segment_name_base(entries->rows[index].name, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_NONE) ==
            offset_base) {
            return true;
        }
    }
    return false;
}

/* Return whether the log that @point describes has records in a segment at @offset_base. */
static bool is_needed(const struct recovery_point *point, int64_t offset_base)
{
    const struct digest_entry *first = &point->boundaries[BOUNDARY_FIRST];
    bool holds_start = point->boundaries[BOUNDARY_END].offset > 0 && offset_base == first->offset &&
                       point->offset_start < point->offset_end;

    return holds_start || (offset_base >= point->offset_start && offset_base < point->offset_end);
}

/* Recreate lost .log files as empty files, so that they can be repaired from another replica. A
 * .log is lost if it is missing although its index (.digest file) exists and the segment has
 * offsets between the log start offset and the recovery point (the end of the synced data). */
static enum pyr_err recreate_missing_logs(struct io *io,
                                          const char *dir,
                                          const struct recovery_point *point,
                                          const struct io_entries *entries,
                                          struct pyr_error *reterr)
{
    for (size_t index = 0; index < entries->count; index++) {
        int64_t base =
            segment_name_base(entries->rows[index].name, SEGMENT_KIND_DIGEST, SEGMENT_SUFFIX_NONE);
        char path[PATH_BYTES_MAX];
        struct io_file *file = nullptr;
        if (!is_needed(point, base) || has_log_file(entries, index, base)) {
            continue;
        }
        segment_log_path(path, dir, base);
        int errnum = io_open(io, path, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE, &file);
        TRY(err_check_errno(reterr, errnum, "recreate '%s'", path));
        io_close(io, file);
    }
    return PYR_OK;
}

static enum action choose_action(const struct recovery_point *point,
                                 const struct io_entries *entries,
                                 size_t place)
{
    const struct io_entry *entry = &entries->rows[place];
    int64_t base = 0;
    enum segment_kind kind;
    enum segment_suffix suffix;
    if (entry->kind == IO_KIND_DIR && strcmp(entry->name, SEGMENT_QUARANTINE_NAME) == 0) {
        return ACTION_KEEP;
    }
    if (entry->kind != IO_KIND_FILE) {
        return ACTION_QUARANTINE;
    }
    if (segment_name_is_log_wide(entry->name, "")) {
        return ACTION_KEEP;
    }
    if (segment_name_is_log_wide(entry->name, SEGMENT_NEW_SUFFIX) ||
        strcmp(entry->name, SEGMENT_FILL_FILE_NAME) == 0 ||
        strcmp(entry->name, SEGMENT_PREPARED_FILE_NAME) == 0) {
        return ACTION_REMOVE;
    }
    if (!segment_name_parse(entry->name, &base, &kind, &suffix)) {
        return ACTION_QUARANTINE;
    }
    if (suffix != SEGMENT_SUFFIX_NONE && suffix != SEGMENT_SUFFIX_COPY) {
        return ACTION_REMOVE;
    }
    if (has_log_file(entries, place, base)) {
        return ACTION_KEEP;
    }
    /* Nothing is left to verify this copy against (SEG-20), but it may have the only records. */
    bool is_last_copy = suffix == SEGMENT_SUFFIX_COPY && is_needed(point, base);
    return is_last_copy ? ACTION_QUARANTINE : ACTION_REMOVE;
}

static enum pyr_err apply_action(struct io *io,
                                 const char *dir,
                                 const struct io_entry *entry,
                                 enum action action,
                                 struct segment_report *report,
                                 struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    switch (action) {
    case ACTION_KEEP:
        if (entry->kind == IO_KIND_DIR) {
            segment_path_join(path, dir, entry->name);
            /* Also count unknown files that earlier startups moved to quarantine/. */
            report->quarantine_total = io_dir_count(io, path);
        }
        return PYR_OK;
    case ACTION_REMOVE:
        report->files_removed++;
        segment_path_join(path, dir, entry->name);
        return remove_path(io, path, reterr);
    case ACTION_QUARANTINE:
        report->quarantine_total++;
        if (report->quarantined++ == 0) {
            (void)snprintf(report->quarantined_name, sizeof report->quarantined_name, "%s",
                           entry->name);
        }
        return segment_quarantine(io, dir, entry->name, reterr);
    }
    ASSERT(false);
    return PYR_ERR_INVALID;
}

/* List the base offsets of the .log files in the sorted @entries. */
static enum pyr_err collect_bases(struct io *io,
                                  const struct io_entries *entries,
                                  struct segment_bases *ret_bases,
                                  struct pyr_error *reterr)
{
    size_t count = 0;
    int64_t *bases = io_alloc(io, (entries->count + 1) * sizeof *bases, sizeof *bases);
    if (!bases) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the list of segments");
    }
    for (size_t index = 0; index < entries->count; index++) {
        int64_t base =
            segment_name_base(entries->rows[index].name, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_NONE);
        if (base >= 0) {
            ASSERT(count == 0 || bases[count - 1] < base);
            bases[count++] = base;
        }
    }
    *ret_bases = (struct segment_bases){.rows = bases, .count = count};
    return PYR_OK;
}

enum pyr_err segment_dir_cleanup(const struct segment_log *log,
                                 const struct recovery_point *recovery_point,
                                 struct segment_report *report,
                                 struct segment_bases *ret_bases,
                                 struct pyr_error *reterr)
{
    struct io *io = log->io;
    const char *dir = log->dir;

    struct io_entries entries = {0};
    TRY(io_dir_list(io, dir, &entries, reterr));
    enum pyr_err err = segment_finish_swaps(io, dir, &log->log, &entries, reterr);
    if (err == PYR_OK && recovery_point->may_repair) {
        err = recreate_missing_logs(io, dir, recovery_point, &entries, reterr);
    }
    io_entries_free(io, &entries);
    TRY(err);
    TRY(io_dir_list(io, dir, &entries, reterr));
    for (size_t index = 0; index < entries.count && err == PYR_OK; index++) {
        const struct io_entry *entry = &entries.rows[index];
        err = apply_action(io, dir, entry, choose_action(recovery_point, &entries, index), report,
                           reterr);
    }
    if (err == PYR_OK) {
        err = collect_bases(io, &entries, ret_bases, reterr);
    }
    io_entries_free(io, &entries);
    return err;
}
