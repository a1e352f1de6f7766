/* SPDX-License-Identifier: Apache-2.0 */
#include "wal/inspect.h"

#include <stdio.h>

#include "base/assert.h"
#include "wal/checkpoint.h"
#include "wal/replay.h"

struct wal_inspect {
    struct io *io;
    char dir[PATH_BYTES_MAX];
    char checkpoint_dir[PATH_BYTES_MAX];
    struct wal_files files;
    struct wal_checkpoint checkpoint;
    struct wal_dual_file checkpoint_file;
    struct wal_run run;
    bool is_run_readable;
    struct wal_replay replay;
    uint64_t rejected_sequence; /* See wal_inspect_reject(); 0 if there is none. */
    struct pyr_error rejection;
    struct pyr_error shortage; /* Why wal_inspect_entry() has stopped early, if it has. */
    bool is_ended;
    bool is_rest_begun;
    struct wal_inspect_end end;
};

/* The default payload verifier, which accepts everything. */
static bool accept_payload(void *, const struct wal_replay_entry *entry)
{
    return entry != nullptr;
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
    enum pyr_err err = wal_checkpoint_read(inspect->io, inspect->checkpoint_dir, nullptr,
                                           &inspect->checkpoint, &inspect->checkpoint_file, reterr);
    if (err == PYR_ERR_NOT_FOUND) {
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s/checkpoint' is missing",
                       inspect->checkpoint_dir);
    }
    TRY(err);
    err = wal_run_read(inspect->io, inspect->checkpoint_dir, nullptr, &inspect->run, reterr);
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
                              const char *checkpoint_dir,
                              wal_verify_fn verify,
                              struct wal_inspect **ret_inspect,
                              struct pyr_error *reterr)
{
    struct wal_inspect *inspect = io_alloc(io, sizeof *inspect, alignof(struct wal_inspect));
    if (!inspect) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory inspecting '%s'", dir);
    }
    inspect->io = io;
    (void)snprintf(inspect->dir, sizeof inspect->dir, "%s", dir);
    (void)snprintf(inspect->checkpoint_dir, sizeof inspect->checkpoint_dir, "%s", checkpoint_dir);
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

/* Return whether this WAL has damage other than corrupt entries, such as missing files. If so,
 * describe it in @reason. */
static bool has_bad_files(const struct wal_inspect *inspect,
                          const struct wal_file *last,
                          char reason[PYR_ERROR_MESSAGE_MAX])
{
    const struct wal_files *files = &inspect->files;

    if (!last || files->count < inspect->run.files) {
        (void)snprintf(reason, PYR_ERROR_MESSAGE_MAX, "'%s': WAL files are missing", inspect->dir);
        return true;
    }
    for (uint32_t index = 0; index < files->count; index++) {
        const struct wal_file *file = &files->rows[index];
        char path[PATH_BYTES_MAX];
        wal_files_path(files, file->slot, path);
        if (file->is_damaged) {
            (void)snprintf(reason, PYR_ERROR_MESSAGE_MAX,
                           "'%s' is truncated, unreadable or has no intact header", path);
            return true;
        }
        if (wal_files_find(files, file->generation) != file) {
            (void)snprintf(reason, PYR_ERROR_MESSAGE_MAX,
                           "'%s' has the same generation (%llu) as another WAL file", path,
                           (unsigned long long)file->generation);
            return true;
        }
    }
    if (!inspect->is_run_readable || inspect->run.run < inspect->replay.link.run) {
        (void)snprintf(
            reason, PYR_ERROR_MESSAGE_MAX,
            "'%s/run' is missing, damaged or out of date (this file counts WAL restarts)",
            inspect->checkpoint_dir);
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
    char trouble[PYR_ERROR_MESSAGE_MAX];
    /* If replay reported an error in a specific file, `end.reason` keeps that precise message.
     * Otherwise this flag is true, and a message from has_bad_files() may replace `end.reason`. */
    bool is_silent = err == PYR_OK || !file;
    if (has_bad_files(inspect, file, trouble)) {
        inspect->end.is_corrupt = true;
        if (is_silent) {
            (void)snprintf(inspect->end.reason, sizeof inspect->end.reason, "%s", trouble);
        }
    }
}

void wal_inspect_reject(struct wal_inspect *inspect, uint64_t sequence, const char *reason)
{
    inspect->rejected_sequence = sequence;
    err_fill(&inspect->rejection, PYR_ERR_CORRUPT, "%s", reason);
}

enum pyr_err wal_inspect_discard_if_torn(struct wal_inspect *inspect,
                                         bool *ret_is_torn,
                                         struct pyr_error *reterr)
{
    return wal_replay_discard_if_torn(&inspect->replay, ret_is_torn, reterr);
}

static enum pyr_err check_shortage(const struct wal_inspect *inspect, struct pyr_error *reterr)
{
    if (inspect->shortage.code != PYR_OK) {
        return err_set(reterr, inspect->shortage.code, "%s", inspect->shortage.message);
    }
    return PYR_OK;
}

enum pyr_err wal_inspect_flush(struct wal_inspect *inspect,
                               const struct wal_flush_header **ret_header,
                               struct pyr_error *reterr)
{
    struct pyr_error error = inspect->rejection;
    *ret_header = nullptr;
    TRY(check_shortage(inspect, reterr));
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
    struct pyr_error error;
    enum pyr_err err = wal_replay_expand(&inspect->replay, &view, &error);
    if (err_is_shortage(err)) {
        inspect->shortage = error;
        return false;
    }
    if (err != PYR_OK) {
        inspect->replay.entry.entry.parts[0].count = 0;
    }
    *ret_entry = (struct wal_inspect_entry){
        .entry = inspect->replay.entry.entry,
        .is_repeat = (view.flags & WAL_ENTRY_REPEAT) != 0,
        .is_compressed = (view.flags & WAL_ENTRY_COMPRESSED) != 0,
        .position = inspect->replay.entry.position,
    };
    return true;
}

void wal_inspect_end(const struct wal_inspect *inspect, struct wal_inspect_end *ret_end)
{
    ASSERT(inspect->is_ended);

    *ret_end = inspect->end;
}

void wal_inspect_rewind(struct wal_inspect *inspect)
{
    struct wal_files *files = &inspect->files;
    struct wal_replay_options options = inspect->replay.options;

    for (uint32_t index = 0; index < files->count; index++) {
        struct wal_file *file = &files->rows[index];
        if (file->state == WAL_FILE_FREE) {
            file->state = WAL_FILE_USED;
        }
        if (file->generation_written > 0) {
            file->generation = file->generation_written;
        }
    }
    options.start =
        (struct wal_link){.position = files->identity.file_bytes + WAL_FILE_DATA_POSITION};
    wal_replay_deinit(&inspect->replay);
    wal_replay_init(&inspect->replay, &options);
    inspect->is_ended = true;
}

enum pyr_err wal_inspect_next_lost(struct wal_inspect *inspect,
                                   const struct wal_flush_header **ret_header,
                                   struct pyr_error *reterr)
{
    ASSERT(inspect->is_ended);

    TRY(check_shortage(inspect, reterr));
    if (!inspect->is_rest_begun) {
        inspect->is_rest_begun = true;
        wal_replay_scan_start(&inspect->replay);
    }
    const struct wal_flush_header *header = nullptr;
    do {
        TRY(wal_replay_scan_next(&inspect->replay, &header, reterr));
    } while (header && header->run < inspect->replay.link.run);
    *ret_header = header;
    return header ? wal_replay_scan_entries(&inspect->replay, reterr) : PYR_OK;
}
