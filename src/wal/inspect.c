/* SPDX-License-Identifier: Apache-2.0 */
#include "wal/inspect.h"

#include <stdio.h>

#include "base/assert.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "wal/checkpoint.h"
#include "wal/replay.h"

struct wal_inspect {
    struct io *io;
    char dir[PATH_BYTES_MAX];
    struct wal_files files;
    struct wal_checkpoint checkpoint;
    struct wal_dual_file checkpoint_file;
    struct wal_run run;
    bool is_run_readable;
    uint64_t run_highest; /* The highest run number (count of WAL starts) in any header so far. */
    struct wal_replay replay;
    uint64_t rejected_sequence; /* See wal_inspect_reject(); 0 if there is none. */
    struct pyr_error rejection;
    bool is_ended;
    bool is_rest_begun;
    struct wal_inspect_end end;
};

/* The default payload verifier, which accepts everything. */
static bool accept_payload(void *ctx, const struct wal_replay_entry *entry)
{
    (void)ctx;
    return entry != NULL;
}

/* Mark the files that replay needs as USED and the others as FREE, as wal_open() does. */
static void classify_inspected_files(struct wal_inspect *inspect)
{
    uint64_t generation =
        wal_generation_of(&inspect->files.identity, inspect->checkpoint.resume.position);
    for (uint32_t index = 0; index < inspect->files.count; index++) {
        struct wal_file *file = &inspect->files.rows[index];
        bool is_free = file->generation < generation;
        if (file->state != WAL_FILE_DAMAGED) {
            file->state = is_free ? WAL_FILE_FREE : WAL_FILE_USED;
        }
    }
    ASSERT(inspect->files.is_read_only); /* INSP-1 */
}

static enum pyr_err inspect_read(struct wal_inspect *inspect, struct pyr_error *reterr)
{
    enum pyr_err err = wal_checkpoint_read(inspect->io, inspect->dir, NULL, &inspect->checkpoint,
                                           &inspect->checkpoint_file, reterr);
    if (err == PYR_ERR_NOT_FOUND) {
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s/checkpoint' is missing", inspect->dir);
    }
    TRY(err);
    err = wal_run_read(inspect->io, inspect->dir, NULL, &inspect->run, reterr);
    inspect->is_run_readable = err == PYR_OK;
    if (err != PYR_OK && err != PYR_ERR_CORRUPT && err != PYR_ERR_NOT_FOUND) {
        return err;
    }
    struct wal_identity identity = inspect->checkpoint_file.identity;
    identity.file_bytes = inspect->checkpoint.file_bytes;
    TRY(wal_files_open(&inspect->files,
                       &(struct wal_files_options){
                           .io = inspect->io,
                           .dir = inspect->dir,
                           .identity = &identity,
                           .is_read_only = true,
                       },
                       reterr));
    classify_inspected_files(inspect);
    return PYR_OK;
}

enum pyr_err wal_inspect_open(struct io *io,
                              const char *dir,
                              wal_verify_fn verify,
                              void *verify_ctx,
                              struct wal_inspect **ret_inspect,
                              struct pyr_error *reterr)
{
    struct wal_inspect *inspect = io_alloc(io, sizeof *inspect, _Alignof(struct wal_inspect));
    if (!inspect) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory inspecting '%s'", dir);
    }
    inspect->io = io;
    (void)snprintf(inspect->dir, sizeof inspect->dir, "%s", dir);
    enum pyr_err err = inspect_read(inspect, reterr);
    if (err != PYR_OK) {
        wal_inspect_close(inspect);
        return err;
    }
    wal_replay_init(&inspect->replay,
                    &(struct wal_replay_options){
                        .files = &inspect->files,
                        .start = inspect->checkpoint.resume,
                        .checkpoint_number = inspect->checkpoint.number,
                        .checkpoint_durable_upto = inspect->checkpoint.durable_upto,
                        .verify = verify ? verify : accept_payload,
                        .verify_ctx = verify_ctx,
                    });
    *ret_inspect = inspect;
    return PYR_OK;
}

void wal_inspect_close(struct wal_inspect *inspect)
{
    if (!inspect) {
        return;
    }
    wal_replay_deinit(&inspect->replay);
    wal_dual_file_free(inspect->io, &inspect->checkpoint_file);
    wal_files_close(&inspect->files);
    io_free(inspect->io, inspect);
}

void wal_inspect_info(const struct wal_inspect *inspect, struct wal_inspect_info *ret_info)
{
    const struct wal_checkpoint *checkpoint = &inspect->checkpoint;
    *ret_info = (struct wal_inspect_info){
        .shard = inspect->files.identity.shard,
        .file_bytes = checkpoint->file_bytes,
        .files = inspect->files.count,
        .is_run_readable = inspect->is_run_readable,
        .run = inspect->run.run,
        .checkpoint_number = checkpoint->number,
        .resume_position = checkpoint->resume.position,
        .durable_upto = checkpoint->durable_upto,
        .checkpoint_body = checkpoint->body,
        .checkpoint_copies_bad = inspect->checkpoint_file.copies_bad,
    };
    memcpy(ret_info->storage_id, inspect->files.identity.storage_id, WAL_STORAGE_ID_BYTES);
}

bool wal_inspect_file(const struct wal_inspect *inspect,
                      uint32_t index,
                      struct wal_inspect_file *ret_file)
{
    if (index >= inspect->files.count) {
        return false;
    }
    const struct wal_file *file = &inspect->files.rows[index];
    *ret_file = (struct wal_inspect_file){
        .slot = file->slot,
        .generation = file->state == WAL_FILE_DAMAGED ? 0 : file->generation,
        .headers_bad = file->headers_bad,
        .is_needed = file->state != WAL_FILE_FREE,
    };
    return true;
}

/* Return whether opening this WAL at startup would fail for a reason other than corrupt entries,
 * such as missing files. If so, describe the failure in @reason. */
static bool is_refused(const struct wal_inspect *inspect,
                       const struct wal_file *last,
                       char reason[PYR_ERROR_MESSAGE_MAX])
{
    const struct wal_files *files = &inspect->files;

    if (!last || files->count < inspect->run.files) {
        (void)snprintf(reason, PYR_ERROR_MESSAGE_MAX, "'%s': WAL files are missing", inspect->dir);
        return true;
    }
    for (uint32_t index = 0; index < files->count; index++) {
        char path[PATH_BYTES_MAX];
        if (files->rows[index].state == WAL_FILE_DAMAGED) {
            wal_files_path(files, files->rows[index].slot, path);
            (void)snprintf(reason, PYR_ERROR_MESSAGE_MAX,
                           "'%s': its headers are damaged, or it is truncated", path);
            return true;
        }
    }
    if (!inspect->is_run_readable || inspect->run.run < inspect->replay.link.run) {
        (void)snprintf(
            reason, PYR_ERROR_MESSAGE_MAX,
            "'%s/run' is missing, damaged or out of date (this file counts WAL restarts)",
            inspect->dir);
        return true;
    }
    return false;
}

static void record_end(struct wal_inspect *inspect, enum pyr_err err, const struct pyr_error *error)
{
    ASSERT(!inspect->is_ended || inspect->end.is_corrupt || err == PYR_OK);

    const struct wal_files *files = &inspect->files;
    uint64_t position = inspect->replay.link.position;
    const struct wal_file *file =
        wal_files_find(files, wal_generation_of(&files->identity, position));
    inspect->is_ended = true;
    inspect->end = (struct wal_inspect_end){
        .is_corrupt = err == PYR_ERR_CORRUPT,
        .position = position,
        .slot = file ? file->slot : 0,
        .in_file = wal_file_position_of(&files->identity, position),
        .durable_upto = inspect->replay.proof_upto,
    };
    const char *reason =
        err == PYR_ERR_CORRUPT ? error->message : inspect->replay.report.truncate_reason;
    (void)snprintf(inspect->end.reason, sizeof inspect->end.reason, "%s", reason);
    char refusal[PYR_ERROR_MESSAGE_MAX];
    /* If replay reported an error in a specific file, `end.reason` keeps that precise message.
     * Otherwise this flag is true, and a message from is_refused() may replace `end.reason`. */
    bool is_silent = err == PYR_OK || !file;
    if (is_refused(inspect, file, refusal)) {
        inspect->end.is_corrupt = true;
        if (is_silent) {
            (void)snprintf(inspect->end.reason, sizeof inspect->end.reason, "%s", refusal);
        }
    }
}

void wal_inspect_reject(struct wal_inspect *inspect, uint64_t sequence, const char *reason)
{
    inspect->rejected_sequence = sequence;
    (void)err_set(&inspect->rejection, PYR_ERR_CORRUPT, "%s", reason);
}

enum pyr_err wal_inspect_discard_if_torn(struct wal_inspect *inspect,
                                         bool *ret_is_torn,
                                         struct pyr_error *reterr)
{
    return wal_replay_discard_if_torn(&inspect->replay, ret_is_torn, reterr);
}

enum pyr_err wal_inspect_flush(struct wal_inspect *inspect,
                               const struct wal_flush_header **ret_header,
                               struct pyr_error *reterr)
{
    struct pyr_error error = inspect->rejection;
    *ret_header = NULL;
    enum pyr_err err;
    if (inspect->replay.link.sequence + 1 == inspect->rejected_sequence) {
        err = PYR_ERR_CORRUPT;
    } else {
        err = wal_replay_flush(&inspect->replay, ret_header, &error);
    }
    if (err != PYR_OK && reterr) {
        *reterr = error;
    }
    if (err == PYR_OK && *ret_header) {
        inspect->run_highest = MAX((*ret_header)->run, inspect->run_highest);
        return PYR_OK;
    }
    if (err == PYR_OK || err == PYR_ERR_CORRUPT) {
        ASSERT(!*ret_header);
        record_end(inspect, err, &error);
    }
    return err;
}

bool wal_inspect_entry(struct wal_inspect *inspect, struct wal_inspect_entry *ret_entry)
{
    struct wal_entry_view view;
    if (!wal_replay_entry(&inspect->replay, &view)) {
        return false;
    }
    *ret_entry = (struct wal_inspect_entry){
        .entry = view.entry,
        .is_repeat = (view.flags & WAL_ENTRY_REPEAT) != 0,
        .position = inspect->replay.entry.position,
    };
    return true;
}

void wal_inspect_end(const struct wal_inspect *inspect, struct wal_inspect_end *ret_end)
{
    ASSERT(inspect->is_ended);

    *ret_end = inspect->end;
}

enum pyr_err wal_inspect_next_lost(struct wal_inspect *inspect,
                                   const struct wal_flush_header **ret_header,
                                   struct pyr_error *reterr)
{
    ASSERT(inspect->is_ended);

    if (!inspect->is_rest_begun) {
        inspect->is_rest_begun = true;
        wal_replay_scan_start(&inspect->replay);
    }
    const struct wal_flush_header *header = NULL;
    do {
        TRY(wal_replay_scan_next(&inspect->replay, &header, reterr));
        if (header) {
            inspect->run_highest = MAX(header->run, inspect->run_highest);
        }
    } while (header && header->run < inspect->replay.link.run);
    *ret_header = header;
    return header ? wal_replay_scan_entries(&inspect->replay, reterr) : PYR_OK;
}

/* -- Repair -- */

/* Each WAL write is stamped with a run number, which counts WAL starts. Find the highest one past
 * the end of the valid WAL, so that the repair can use a higher one. */
static enum pyr_err scan_runs(struct wal_inspect *inspect, struct pyr_error *reterr)
{
    ASSERT(inspect->files.is_read_only); /* INSP-1 */

    inspect->is_rest_begun = false;
    const struct wal_flush_header *header = NULL;
    do {
        TRY(wal_inspect_next_lost(inspect, &header, reterr));
    } while (header);
    return PYR_OK;
}

static enum pyr_err rename_damaged_files(struct wal_inspect *inspect, struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < inspect->files.count; index++) {
        const struct wal_file *file = &inspect->files.rows[index];
        if (file->state != WAL_FILE_DAMAGED) {
            continue;
        }
        char from[PATH_BYTES_MAX];
        char to[PATH_BYTES_MAX];
        wal_files_path(&inspect->files, file->slot, from);
        (void)snprintf(to, sizeof to, "%s/%08u.damaged", inspect->dir, file->slot);
        int error = io_rename(inspect->io, from, to);
        TRY(err_check_errno(reterr, error, "rename '%s'", from));
    }
    return io_dir_sync(inspect->io, inspect->dir, reterr);
}

/* Return the file and position at which a WAL repair writes: after the last valid WAL write, or at
 * the start of the next file if the current one is full. */
static const struct wal_file *find_repair_position(const struct wal_inspect *inspect,
                                                   uint64_t *ret_position)
{
    const struct wal_identity *identity = &inspect->files.identity;
    uint64_t position = inspect->replay.link.position;
    uint64_t generation = wal_generation_of(identity, position);
    const struct wal_file *file = wal_files_find(&inspect->files, generation);
    if (file && wal_files_left(&inspect->files, file, position) >= BLOCK_BYTES) {
        *ret_position = position;
        return file;
    }
    file = wal_files_after(&inspect->files, generation);
    if (file) {
        ASSERT(file->generation > generation); /* INSP-2 */
        *ret_position = file->generation * identity->file_bytes + WAL_FILE_DATA_POSITION;
    }
    return file;
}

/* Update the checkpoint for a WAL repair: lower its durable position to the end of the last valid
 * WAL write. If the checkpoint says to start replay in a file that is missing, start replay where
 * the repaired WAL continues instead. */
static enum pyr_err checkpoint_lower(struct wal_inspect *inspect, struct pyr_error *reterr)
{
    struct wal_checkpoint *checkpoint = &inspect->checkpoint;
    const struct wal_identity *identity = &inspect->files.identity;
    uint64_t position = 0;
    const struct wal_file *target = find_repair_position(inspect, &position);
    const struct wal_file *first =
        wal_files_find(&inspect->files, wal_generation_of(identity, checkpoint->resume.position));
    if (!target) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "cannot repair '%s': no usable WAL file is left", inspect->dir);
    }
    bool is_lower = checkpoint->durable_upto > inspect->replay.good_end || !first;
    if (!is_lower) {
        return PYR_OK;
    }
    ASSERT(first || checkpoint->resume.position == inspect->replay.link.position);
    checkpoint->durable_upto = inspect->replay.good_end;
    checkpoint->resume.position = first ? checkpoint->resume.position : position;
    return wal_checkpoint_write(inspect->io, inspect->dir, identity, checkpoint, reterr);
}

/* Mark the end of the repaired WAL by writing a header with no entries. The header carries a higher
 * run number (count of WAL starts) than the old data after it, so replay ignores that data. */
static enum pyr_err write_repair_flush(struct wal_inspect *inspect,
                                       uint64_t run,
                                       struct pyr_error *reterr)
{
    ASSERT(run > inspect->replay.link.run);

    const struct wal_identity *identity = &inspect->files.identity;
    const struct wal_link *link = &inspect->replay.link;
    uint64_t position = 0;
    const struct wal_file *target = find_repair_position(inspect, &position);
    ASSERT(target);
    struct wal_flush_header header = {
        .flags = WAL_FLUSH_EMPTY | WAL_FLUSH_CUT,
        .position = position,
        .sequence = link->sequence + 1,
        .run = run,
        .durable_upto = inspect->replay.good_end,
        .previous_checksum = link->checksum,
        .previous_used = link->used,
        .bytes = BLOCK_BYTES,
        .bytes_used = WAL_FLUSH_HEADER_BYTES,
    };
    char path[PATH_BYTES_MAX];
    wal_files_path(&inspect->files, target->slot, path);
    uint8_t *block = io_alloc(inspect->io, BLOCK_BYTES, BLOCK_BYTES);
    if (!block) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory repairing '%s'", path);
    }
    wal_flush_header_encode(identity, &header, block);
    struct io_file *file = NULL;
    int error = io_open(inspect->io, path, IO_OPEN_WRITE, &file);
    if (error == 0) {
        error = io_write_whole(inspect->io, file, (struct bytes){block, BLOCK_BYTES},
                               wal_file_position_of(identity, position), true);
        io_close(inspect->io, file);
    }
    io_free(inspect->io, block);
    return err_check_errno(reterr, error, "cannot mark the WAL's new end in '%s'", path);
}

enum pyr_err wal_inspect_repair(struct wal_inspect *inspect, struct pyr_error *reterr)
{
    ASSERT(inspect->files.is_read_only);
    ASSERT(inspect->is_ended);

    bool is_sound = !inspect->end.is_corrupt && inspect->is_run_readable &&
                    wal_files_count(&inspect->files, WAL_FILE_DAMAGED) == 0 &&
                    inspect->run.run >= inspect->replay.link.run;
    if (is_sound) {
        return PYR_OK;
    }
    TRY(scan_runs(inspect, reterr));
    const struct wal_identity *identity = &inspect->files.identity;
    uint64_t highest = MAX(inspect->run_highest, inspect->run.run);
    highest = MAX(inspect->replay.link.run, highest);
    struct wal_run run = {
        .run = highest + 1,
        .random = io_random_seed(inspect->io),
        .files = inspect->files.count - wal_files_count(&inspect->files, WAL_FILE_DAMAGED),
    };
    TRY(wal_run_write(inspect->io, inspect->dir, identity, &run, reterr));
    TRY(checkpoint_lower(inspect, reterr));
    TRY(rename_damaged_files(inspect, reterr));
    return write_repair_flush(inspect, run.run, reterr);
}
