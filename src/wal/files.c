/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The array of WAL files is small, and appends do not search it, so all lookups are linear scans.
 */
#include "wal/files.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/mutant.h"
#include "io/by_path.h"
#include "io/full_io.h"

enum {
    SLOT_DIGITS = 8,
    EXAMINED_BYTES = WAL_FILE_DATA_POSITION + BLOCK_BYTES, /* The headers and the next block. */
};

void wal_files_path(const struct wal_files *files, uint32_t slot, char path[PATH_BYTES_MAX])
{
    (void)snprintf(path, PATH_BYTES_MAX, "%s/%08u.wal", files->dir, slot);
}

/* Return whether @name is a WAL file number followed by @suffix, and parse the number. */
static bool name_has_slot(const char *name, const char *suffix, uint32_t *ret_slot)
{
    uint32_t slot = 0;
    for (size_t index = 0; index < SLOT_DIGITS; index++) {
        if (name[index] < '0' || name[index] > '9') {
            return false;
        }
        slot = slot * 10 + (uint32_t)(name[index] - '0');
    }
    if (strcmp(name + SLOT_DIGITS, suffix) != 0) {
        return false;
    }
    *ret_slot = slot;
    return true;
}

/* Open @path with O_DIRECT if the file system supports it. */
static int file_open(struct io *io,
                     const char *path,
                     uint32_t flags,
                     bool *inout_is_direct,
                     struct io_file **ret_file)
{
    if (*inout_is_direct) {
        int error = io_open(io, path, flags | IO_OPEN_DIRECT, ret_file);
        if (error != EINVAL) {
            return error;
        }
        *inout_is_direct = false;
    }
    return io_open(io, path, flags, ret_file);
}

/* -- Reading headers -- */

static enum pyr_err identity_check(const struct wal_files *files,
                                   const struct wal_file_header *header,
                                   const char *path,
                                   struct pyr_error *reterr)
{
    const struct wal_identity *ours = &files->identity;
    const struct wal_identity *its = &header->identity;
    bool is_ours = memcmp(ours->storage_id, its->storage_id, WAL_STORAGE_ID_BYTES) == 0 &&
                   ours->shard == its->shard;
    if (!is_ours) {
        return err_set(reterr, PYR_ERR_FOREIGN, "'%s' belongs to another data directory or shard",
                       path);
    }
    if (ours->file_bytes != its->file_bytes) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s' is from a WAL with a file size of %llu bytes, but this WAL uses %llu",
                       path, (unsigned long long)its->file_bytes,
                       (unsigned long long)ours->file_bytes);
    }
    return PYR_OK;
}

/* Return the generation that the header of a file's first flush in @block shows, or 0. */
static uint64_t generation_of_first_flush(const struct wal_files *files, const uint8_t *block)
{
    const struct wal_identity *identity = &files->identity;
    struct wal_flush_header header;
    uint64_t position = get_le64(block + 8);
    bool is_valid = wal_file_position_of(identity, position) == WAL_FILE_DATA_POSITION &&
                    wal_flush_header_decode(identity, position, block, &header);
    return is_valid ? wal_generation_of(identity, position) : 0;
}

/* A WAL file starts with two copies of its header, given in @blocks. Validate them, and store their
 * fields in @file, including the file length that they state. */
static enum pyr_err validate_headers(struct wal_files *files,
                                     struct wal_file *file,
                                     const uint8_t *blocks,
                                     const char *path,
                                     struct pyr_error *reterr)
{
    struct wal_file_header headers[WAL_FILE_HEADER_COPIES];
    uint64_t generation_min = UINT64_MAX;
    uint64_t bytes_min = UINT64_MAX;
    uint64_t bytes_max = 0;
    for (size_t copy = 0; copy < WAL_FILE_HEADER_COPIES; copy++) {
        enum wal_header_status verdict =
            wal_file_header_decode(blocks + copy * BLOCK_BYTES, &headers[copy]);
        if (verdict == WAL_HEADER_VERSION) {
            return err_set(reterr, PYR_ERR_VERSION,
                           "'%s' was written by a newer version of Pyralog", path);
        }
        if (verdict != WAL_HEADER_GOOD) {
            file->headers_bad++;
            continue;
        }
        TRY(identity_check(files, &headers[copy], path, reterr));
        uint64_t generation = headers[copy].generation;
        generation_min = MIN(generation, generation_min);
        file->generation = MAX(generation, file->generation);
        bytes_min = MIN(headers[copy].bytes, bytes_min);
        bytes_max = MAX(headers[copy].bytes, bytes_max);
    }
    file->generation_written = generation_of_first_flush(files, blocks + WAL_FILE_DATA_POSITION);
    if (file->headers_bad == WAL_FILE_HEADER_COPIES) {
        file->is_damaged = true;
        file->generation = file->generation_written;
        return PYR_OK;
    }
    ASSERT(file->generation >= 1);
    file->has_stale_header = generation_min != file->generation || bytes_min != bytes_max;
    file->bytes = bytes_max;
    return PYR_OK;
}

/* Compare the actual length @bytes of @file with the length in its headers. A crash while extending
 * the file can leave it longer. The actual length is then used, so that replay misses no data. */
static void length_check(const struct wal_files *files, struct wal_file *file, uint64_t bytes)
{
    uint64_t full = files->identity.file_bytes;
    file->is_damaged = file->is_damaged || bytes < file->bytes || bytes > full;
    if (file->headers_bad == WAL_FILE_HEADER_COPIES) {
        file->bytes = full; /* The file may have been longer than it is now. */
    }
    if (bytes < file->bytes) {
        file->bytes_cut = file->bytes - align_down(bytes, BLOCK_BYTES);
        return;
    }
    uint64_t usable = bytes >= full ? full : align_down(bytes, WAL_GROWTH_UNIT_BYTES);
    file->has_stale_header = file->has_stale_header || usable != file->bytes;
    file->bytes = usable;
}

int wal_files_salvage(const struct wal_files *files,
                      const struct wal_file *file,
                      int64_t position,
                      struct bytes_mut span,
                      bool *ret_is_lost)
{
    struct bytes_mut present = span;
    struct io_salvage salvage;

    if (file->bytes_cut > 0) {
        int64_t left = (int64_t)(file->bytes - file->bytes_cut) - position;
        present.count = MIN((size_t)MAX(left, 0), span.count);
    }
    TRY_ERRNO(io_read_around_damage(file->file, present, position, WAL_BAD_BLOCKS_MAX, &salvage));
    TRY_ERRNO(salvage.stop_error);
    /* A block in which the file ends counts as lost too. */
    size_t whole = (size_t)align_down(salvage.count, BLOCK_BYTES);
    memset(span.data + whole, 0, span.count - whole);
    *ret_is_lost = salvage.bad_count > 0 || whole < span.count;
    if (*ret_is_lost) {
        wal_files_mark_damaged(files, file);
    }
    return 0;
}

/* Sync the file, so that whatever replay reads is durable, and read its headers. */
static enum pyr_err file_examine(struct wal_files *files,
                                 struct wal_file *file,
                                 uint8_t *blocks,
                                 const char *path,
                                 struct pyr_error *reterr)
{
    int error = files->is_read_only ? 0 : io_sync(files->io, file->file);
    TRY(err_check_errno(reterr, error, "sync '%s'", path));
    int64_t bytes = 0;
    error = io_bytes(files->io, file->file, &bytes);
    TRY(err_check_errno(reterr, error, "cannot get the length of '%s'", path));
    int64_t readable_count = 0;
    for (int64_t at = 0; at < EXAMINED_BYTES; at += BLOCK_BYTES) {
        bool is_lost = false;
        error = wal_files_salvage(files, file, at, (struct bytes_mut){blocks + at, BLOCK_BYTES},
                                  &is_lost);
        TRY(err_check_errno(reterr, error, "cannot read the headers of '%s'", path));
        readable_count += is_lost ? 0 : 1;
    }
    if (readable_count == 0 && bytes >= EXAMINED_BYTES) { /* The device has failed. */
        return err_set_errno(reterr, EIO, "cannot read the headers of '%s'", path);
    }
    TRY(validate_headers(files, file, blocks, path, reterr));
    if (file->generation == 0) {
        file->state = WAL_FILE_DAMAGED;
    } else {
        length_check(files, file, (uint64_t)bytes);
    }
    return PYR_OK;
}

static enum pyr_err file_add(struct wal_files *files,
                             uint32_t slot,
                             uint8_t *blocks,
                             struct pyr_error *reterr)
{
    ASSERT(files->count < files->rows_max);

    char path[PATH_BYTES_MAX];
    wal_files_path(files, slot, path);
    struct wal_file *file = &files->rows[files->count];
    *file = (struct wal_file){.slot = slot, .state = WAL_FILE_USED};
    uint32_t flags = files->is_read_only ? IO_OPEN_READ : IO_OPEN_READ | IO_OPEN_WRITE;
    int error = file_open(files->io, path, flags, &files->is_direct, &file->file);
    TRY(err_check_errno(reterr, error, "open '%s'", path));
    files->count++;
    enum pyr_err err = file_examine(files, file, blocks, path, reterr);
    if (err == PYR_ERR_CORRUPT && files->is_read_only) {
        file->state = WAL_FILE_DAMAGED;
        file->is_damaged = true;
        return PYR_OK;
    }
    if (err != PYR_OK || file->state == WAL_FILE_DAMAGED) {
        return err;
    }
    files->short_count += file->bytes < files->identity.file_bytes ? 1 : 0;
    bool is_duplicate = false;
    for (uint32_t index = 0; index + 1 < files->count; index++) {
        is_duplicate = is_duplicate || files->rows[index].generation == file->generation;
    }
    if (is_duplicate && !files->is_read_only) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s' has the same generation (%llu) as another WAL file", path,
                       (unsigned long long)file->generation);
    }
    files->generation_next = MAX(files->generation_next, file->generation + 1);
    return PYR_OK;
}

/* Remove partly created files that a crash left behind, and count the complete ones. */
static enum pyr_err remove_partial_files(struct wal_files *files,
                                         const struct io_entries *entries,
                                         uint32_t *ret_count,
                                         struct pyr_error *reterr)
{
    uint32_t count = 0;
    for (size_t index = 0; index < entries->count; index++) {
        const char *name = entries->rows[index].name;
        uint32_t slot = 0;
        if (name_has_slot(name, ".wal", &slot)) {
            count++;
        }
        if (files->is_read_only || !name_has_slot(name, ".new", &slot)) {
            continue;
        }
        char path[PATH_BYTES_MAX];
        (void)snprintf(path, sizeof path, "%s/%s", files->dir, name);
        int error = io_remove(files->io, path);
        TRY(err_check_errno(reterr, error, "remove '%s'", path));
    }
    *ret_count = count;
    return PYR_OK;
}

static enum pyr_err entries_add(struct wal_files *files,
                                const struct io_entries *entries,
                                struct pyr_error *reterr)
{
    uint8_t *blocks = io_alloc(files->io, EXAMINED_BYTES, BLOCK_BYTES);
    if (!blocks) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory reading '%s'", files->dir);
    }
    enum pyr_err err = PYR_OK;
    for (size_t index = 0; index < entries->count && err == PYR_OK; index++) {
        uint32_t slot = 0;
        if (name_has_slot(entries->rows[index].name, ".wal", &slot)) {
            err = file_add(files, slot, blocks, reterr);
        }
    }
    io_free(files->io, blocks);
    return err;
}

enum pyr_err wal_files_open(struct wal_files *files,
                            const struct wal_files_options *options,
                            struct pyr_error *reterr)
{
    ASSERT(options->identity->file_bytes > 0);

    *files = (struct wal_files){
        .io = options->io,
        .identity = *options->identity,
        .dir = options->dir,
        .is_direct = !options->without_direct,
        .is_read_only = options->is_read_only,
        .generation_next = 1,
    };
    struct io_entries entries = {0};
    TRY(io_dir_list(files->io, files->dir, &entries, reterr));
    uint32_t count = 0;
    enum pyr_err err = remove_partial_files(files, &entries, &count, reterr);
    if (err == PYR_OK) {
        files->rows_max = MAX(count, options->rows_max);
        files->rows = io_alloc(files->io, (files->rows_max + 1) * sizeof files->rows[0],
                               alignof(struct wal_file));
        if (files->rows) {
            err = entries_add(files, &entries, reterr);
        } else {
            err = err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a table of %u WAL files",
                          count);
        }
    }
    io_entries_free(files->io, &entries);
    return err;
}

void wal_files_close(struct wal_files *files)
{
    ASSERT(files->count <= files->rows_max);
    ASSERT(files->rows || files->count == 0);

    for (uint32_t index = 0; index < files->count; index++) {
        io_close(files->io, files->rows[index].buffered);
        io_close(files->io, files->rows[index].file);
    }
    io_free(files->io, files->rows);
    *files = (struct wal_files){0};
}

struct wal_file *wal_files_find(const struct wal_files *files, uint64_t generation)
{
    ASSERT(generation >= 1);

    for (uint32_t index = 0; index < files->count; index++) {
        if (files->rows[index].generation == generation) {
            return &files->rows[index];
        }
    }
    return nullptr;
}

struct wal_file *wal_files_after(const struct wal_files *files, uint64_t generation)
{
    struct wal_file *found = nullptr;
    for (uint32_t index = 0; index < files->count; index++) {
        struct wal_file *file = &files->rows[index];
        bool is_after = file->generation > generation && file->state != WAL_FILE_DAMAGED &&
                        file->state != WAL_FILE_PREPARING && file->state != WAL_FILE_FREE;
        if (is_after && (!found || file->generation < found->generation)) {
            found = file;
        }
    }
    return found;
}

uint32_t wal_files_count(const struct wal_files *files, enum wal_file_state state)
{
    uint32_t count = 0;
    for (uint32_t index = 0; index < files->count; index++) {
        count += files->rows[index].state == state ? 1 : 0;
    }
    return count;
}

/* -- Damage -- */

const struct wal_file *wal_files_damaged(const struct wal_files *files)
{
    for (uint32_t index = 0; index < files->count; index++) {
        if (files->rows[index].is_damaged) {
            return &files->rows[index];
        }
    }
    return nullptr;
}

/* Return the lowest slot that no file has. */
static uint32_t free_slot(const struct wal_files *files)
{
    for (uint32_t slot = 0;; slot++) {
        bool is_taken = false;
        for (uint32_t index = 0; index < files->count; index++) {
            is_taken = is_taken || files->rows[index].slot == slot;
        }
        if (!is_taken) {
            return slot;
        }
    }
}

bool wal_files_may_lack_next(const struct wal_files *files, uint64_t generation)
{
    const struct wal_file *next = wal_files_after(files, generation);
    if (next && next->generation == generation + 1) {
        return false;
    }
    /* A failed preallocation also leaves a gap in the generations, but none in the slots. */
    bool has_gaps = next && free_slot(files) < files->count;
    return has_gaps || files->count < files->count_expected ||
           wal_files_count(files, WAL_FILE_DAMAGED) > 0;
}

enum pyr_err wal_files_retire(struct wal_files *files, uint64_t number, struct pyr_error *reterr)
{
    files->short_count = 0;
    for (uint32_t index = files->count; index-- > 0;) {
        struct wal_file *file = &files->rows[index];
        if (!file->is_damaged && !file->is_kept) {
            file->state = WAL_FILE_FREE;
            files->short_count += file->bytes < files->identity.file_bytes ? 1 : 0;
            continue;
        }
        char from[PATH_BYTES_MAX];
        char to[PATH_BYTES_MAX];
        wal_files_path(files, file->slot, from);
        (void)snprintf(to, sizeof to, "%s/%08u.%llu.damaged", files->dir, file->slot,
                       (unsigned long long)number);
        TRY(err_check_errno(reterr, io_rename(files->io, from, to), "rename '%s'", from));
        io_close(files->io, file->file);
        *file = files->rows[--files->count];
    }
    files->count_expected = files->count;
    return io_dir_sync(files->io, files->dir, reterr);
}

/* -- Preparing -- */

/* Write both header copies. If @is_durable, the first is durable before the second is written. */
static int headers_write(const struct wal_prepare *prepare, bool is_durable)
{
    wal_file_header_encode(&prepare->header, prepare->block);
    for (int64_t copy = 0; copy < WAL_FILE_HEADER_COPIES; copy++) {
        TRY_ERRNO(io_write_whole(prepare->io, prepare->file,
                                 (struct bytes){prepare->block, BLOCK_BYTES}, copy * BLOCK_BYTES,
                                 is_durable));
    }
    return 0;
}

/* Allocate the file up to the length in its new header, and write the job's range of zeros. */
static int zeros_write(const struct wal_prepare *prepare)
{
    ASSERT(prepare->zeros_start <= prepare->zeros_end);
    ASSERT(prepare->zeros_end <= (int64_t)prepare->header.bytes);

    int error = io_allocate(prepare->io, prepare->file, (int64_t)prepare->header.bytes);
    if (error != 0 && error != EOPNOTSUPP) {
        return error;
    }
    if (error == 0 && prepare->may_skip_zeros) {
        return 0;
    }
    int64_t piece = (int64_t)wal_zero_bytes(&prepare->header.identity);
    for (int64_t at = prepare->zeros_start; at < prepare->zeros_end; at += piece) {
        const struct bytes zeros = {prepare->zeros, (size_t)MIN(prepare->zeros_end - at, piece)};
        TRY_ERRNO(io_write_whole(prepare->io, prepare->file, zeros, at, false));
    }
    return 0;
}

static void prepare_path(const struct wal_prepare *prepare,
                         const char *suffix,
                         char path[PATH_BYTES_MAX])
{
    (void)snprintf(path, PATH_BYTES_MAX, "%s/%08u%s", prepare->dir, prepare->header.slot, suffix);
}

/* Finish the new, zero-filled WAL file at @path_new: write its headers, sync it and give it its
 * final name. */
static int file_finish(struct wal_prepare *prepare, const char *path_new)
{
    ASSERT(prepare->file);

    char path[PATH_BYTES_MAX];
    prepare_path(prepare, ".wal", path);
    TRY_ERRNO(headers_write(prepare, false));
    TRY_ERRNO(io_sync(prepare->io, prepare->file));
    TRY_ERRNO(io_rename(prepare->io, path_new, path));
    if (MUTANT(no_dir_sync)) {
        return 0;
    }
    return prepare->may_wait ? io_sync_dir_waiting(prepare->io, prepare->dir) /* WALX-1 */
                             : io_sync_dir(prepare->io, prepare->dir);
}

static void create_file(struct wal_prepare *prepare)
{
    ASSERT(!prepare->is_recycling && !prepare->file);

    char path_new[PATH_BYTES_MAX];
    prepare_path(prepare, ".new", path_new);
    int error = file_open(prepare->io, path_new, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE,
                          &prepare->is_direct, &prepare->file);
    if (error != 0) {
        prepare->err = err_set_errno(&prepare->reason, error, "create '%s'", path_new);
        return;
    }
    error = zeros_write(prepare);
    if (error == 0) {
        error = file_finish(prepare, path_new);
    }
    if (error != 0) {
        prepare->err = err_set_errno(&prepare->reason, error, "preallocate '%s'", path_new);
        io_close(prepare->io, prepare->file);
        prepare->file = nullptr;
        IGNORE_ERROR(io_remove(prepare->io, path_new),
                     "the next start removes partly created files");
    }
}

bool wal_prepare_begin(struct wal_files *files, uint64_t new_bytes, struct wal_prepare *prepare)
{
    ASSERT(!files->is_read_only);
    ASSERT(files->identity.file_bytes > 0);

    struct wal_file *chosen = nullptr;
    for (uint32_t index = 0; index < files->count; index++) {
        struct wal_file *file = &files->rows[index];
        if (file->state == WAL_FILE_FREE && !chosen) {
            chosen = file;
        }
    }
    if (!chosen && (files->is_low_space || files->count >= files->rows_max)) {
        return false;
    }
    ASSERT(!chosen || chosen->generation < files->generation_next); /* WALX-2 */
    if (chosen) {
        chosen->state = WAL_FILE_PREPARING;
    }
    prepare->io = files->io;
    prepare->dir = files->dir;
    prepare->is_direct = files->is_direct;
    prepare->is_recycling = chosen != nullptr;
    prepare->file = chosen ? chosen->file : nullptr;
    prepare->zeros_start = 0;
    prepare->zeros_end = (int64_t)new_bytes;
    prepare->err = PYR_OK;
    prepare->header = (struct wal_file_header){
        .identity = files->identity,
        .slot = chosen ? chosen->slot : free_slot(files),
        .generation = files->generation_next++, /* WALX-2 */
        .bytes = chosen ? chosen->bytes : new_bytes,
    };
    return true;
}

void wal_prepare_run(struct wal_prepare *prepare)
{
    ASSERT(prepare->err == PYR_OK);

    if (!prepare->is_recycling) {
        create_file(prepare);
        return;
    }
    int error = headers_write(prepare, true);
    if (error != 0) {
        prepare->err = err_set_errno(&prepare->reason, error, "recycle '%s/%08u.wal'", prepare->dir,
                                     prepare->header.slot);
    }
}

void wal_prepare_end(struct wal_files *files, struct wal_prepare *prepare)
{
    ASSERT(!files->is_read_only);

    struct wal_file *row = nullptr;
    for (uint32_t index = 0; index < files->count; index++) {
        if (files->rows[index].slot == prepare->header.slot) {
            row = &files->rows[index];
        }
    }
    if (prepare->is_recycling) {
        ASSERT(row);
        ASSERT(row->state == WAL_FILE_PREPARING);
        row->state = WAL_FILE_FREE;
    }
    if (prepare->err != PYR_OK) {
        return;
    }
    if (!prepare->is_recycling) {
        ASSERT(!row);
        ASSERT(files->count < files->rows_max);
        row = &files->rows[files->count++];
        files->is_direct = files->is_direct && prepare->is_direct;
        files->short_count += prepare->header.bytes < files->identity.file_bytes ? 1 : 0;
    }
    *row = (struct wal_file){
        .state = WAL_FILE_READY,
        .slot = prepare->header.slot,
        .generation = prepare->header.generation,
        .bytes = prepare->header.bytes,
        .file = prepare->file,
        .buffered = prepare->is_recycling ? row->buffered : nullptr,
    };
    prepare->file = nullptr;
}

/* Write the job's zeros. If they are the last, make the new length durable. Return 0 or an errno
 * value. */
static int file_extend(const struct wal_prepare *prepare)
{
    int64_t new_bytes = (int64_t)prepare->header.bytes;
    ASSERT(prepare->old_bytes > 0 && prepare->old_bytes <= prepare->zeros_start); /* WAL-2 */

    int error = zeros_write(prepare);
    if (error == 0 && prepare->zeros_end == new_bytes) {
        /* Use a synchronous write, because fsync would also flush the file's buffered appends. */
        error =
            io_write_whole(prepare->io, prepare->file, (struct bytes){prepare->zeros, BLOCK_BYTES},
                           new_bytes - BLOCK_BYTES, true);
    }
    if (error != 0) {
        /* Free the space of the failed extension. */
        IGNORE_ERROR(io_truncate(prepare->io, prepare->file, prepare->old_bytes),
                     "the first error is returned");
    }
    return error;
}

/* Record the shorter length in the headers, and then cut the file. Return 0 or an errno value. */
static int file_shrink(const struct wal_prepare *prepare)
{
    TRY_ERRNO(headers_write(prepare, true));
    IGNORE_ERROR(io_truncate(prepare->io, prepare->file, (int64_t)prepare->header.bytes),
                 "the next start adopts the length of a file that stays too long");
    return 0;
}

void wal_prepare_resize(struct wal_prepare *prepare)
{
    bool is_growing = prepare->header.bytes > (uint64_t)prepare->old_bytes;
    char path[PATH_BYTES_MAX];
    prepare_path(prepare, ".wal", path);
    if (io_path_is_short(prepare->io, path, prepare->old_bytes)) { /* Growth would hide that. */
        prepare->err =
            err_set(&prepare->reason, PYR_ERR_NOT_FOUND, "'%s' was deleted or truncated", path);
        return;
    }
    /* Open a separate descriptor. Linux reports a writeback error once per descriptor, so with a
     * shared one this job could consume an error that a concurrent WAL write must see. */
    int error = file_open(prepare->io, path, IO_OPEN_WRITE, &prepare->is_direct, &prepare->file);
    if (error == 0) {
        error = is_growing ? file_extend(prepare) : file_shrink(prepare);
    }
    bool is_extended =
        is_growing && error == 0 && prepare->zeros_end == (int64_t)prepare->header.bytes;
    if (is_extended) {
        error = headers_write(prepare, true);
    }
    io_close(prepare->io, prepare->file);
    prepare->file = nullptr;
    if (error == 0) {
        return;
    }
    prepare->err = err_set_errno(&prepare->reason, error, "cannot resize '%s' to %llu bytes", path,
                                 (unsigned long long)prepare->header.bytes);
    if (is_extended) {
        /* The file was extended, and its header may already record the larger size. Return an error
         * that is not retried, because a failed retry would truncate the file to its old size. */
        prepare->err = prepare->reason.code = PYR_ERR_IO;
    }
}

enum pyr_err wal_files_repair_headers(struct wal_files *files,
                                      struct wal_file *file,
                                      struct pyr_error *reterr)
{
    ASSERT(!files->is_read_only);
    ASSERT(file->generation >= 1);

    uint8_t *block = io_alloc(files->io, BLOCK_BYTES, BLOCK_BYTES);
    if (!block) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory repairing a WAL file header");
    }
    struct wal_prepare prepare = {
        .io = files->io,
        .file = file->file,
        .block = block,
        .header = {files->identity, file->slot, file->generation, file->bytes},
    };
    int error = headers_write(&prepare, true);
    io_free(files->io, block);
    TRY(err_check_errno(reterr, error, "cannot repair the header of '%s/%08u.wal'", files->dir,
                        file->slot));
    file->headers_bad = 0;
    file->has_stale_header = false;
    return PYR_OK;
}
