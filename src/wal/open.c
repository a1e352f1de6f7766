/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates, opens, starts and destroys a WAL. All of these calls block.
 *
 * Creating writes the directory, the first file, checkpoint 0, and last the `run` file, which
 * counts the WAL's starts. A directory with neither `run` nor WAL data is an interrupted creation
 * and is created again.
 *
 * Opening reads `run` and `checkpoint`, then syncs each file and reads its headers. It only removes
 * partly created files, and rewrites a bad copy of those two.
 *
 * Renewing leaves damaged files behind. Its checkpoint names a file that does not exist yet, and is
 * marked as final. After a crash, replay therefore finds either the old WAL, or harmless damage.
 *
 * Starting repairs bad or stale file headers, marks the files past the end of the valid data as
 * available for new writes, and increments the count in `run` (WAL-7).
 */
#include <errno.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "base/time_units.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "io/memory.h"
#include "wal/internal.h"

/* Maximum positions per WAL file at which replay can start: one for each 1/64 of the file, plus one
 * at its start and one for rounding. */
enum { RESUME_POINTS_PER_FILE_MAX = 66 };

/* Space that a WAL flush needs besides its first entry's payload. */
#define FLUSH_OVERHEAD_BYTES                                                                 \
    (WAL_FLUSH_HEADER_BYTES + WAL_ENTRY_HEADER_BYTES + WAL_SEGMENT_REF_BYTES + BLOCK_BYTES + \
     WAL_STATE_BYTES_MAX)

/* Extra space in a WAL write buffer, so that its last entry can run past the target write size. */
#define FLUSH_SLACK_BYTES (64 * KIB)

static_assert(WAL_FILE_BYTES_MIN - WAL_FILE_DATA_POSITION - BLOCK_BYTES >
                  2 * (FLUSH_OVERHEAD_BYTES),
              "the smallest file holds a flush with all repeats and an entry");

/* -- Options -- */

static enum pyr_err options_check(const struct wal_options *options, struct pyr_error *reterr)
{
    if (strlen(options->dir) + sizeof "/00000000.18446744073709551615.damaged" > PATH_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "the WAL directory path is too long");
    }
    bool is_file = options->file_bytes >= (uint64_t)WAL_FILE_BYTES_MIN &&
                   options->file_bytes <= (uint64_t)WAL_FILE_BYTES_MAX &&
                   options->file_bytes % BLOCK_BYTES == 0;
    if (!is_file) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "invalid WAL file size %llu: must be a multiple of 4096 from 64 KiB to 1 GiB",
            (unsigned long long)options->file_bytes);
    }
    if (options->files_max < WAL_FILES_MIN || options->files_max > WAL_FILES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "invalid WAL file count %u: must be %d to %d",
                       options->files_max, WAL_FILES_MIN, WAL_FILES_MAX);
    }
    if (options->depth > WAL_DEPTH_MAX) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid limit of %u concurrent WAL writes: must be 1 to %d", options->depth,
                       WAL_DEPTH_MAX);
    }
    if (options->gather_count < 2 || options->gather_count > WAL_GATHER_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "invalid WAL buffer count %u: must be 2 to %d",
                       options->gather_count, WAL_GATHER_MAX);
    }
    return PYR_OK;
}

/* Return @given with defaults for its unset options, except those that depend on the size of a WAL
 * file. */
static struct wal_options options_default(const struct wal_options *given)
{
    struct wal_options options = *given;
    options.file_bytes = options.file_bytes ? options.file_bytes : WAL_FILE_BYTES_DEFAULT;
    options.file_bytes_initial =
        options.file_bytes_initial ? options.file_bytes_initial : WAL_FILE_BYTES_INITIAL;
    ASSERT(options.file_bytes_initial % WAL_GROWTH_UNIT_BYTES == 0);
    options.files_max = options.files_max ? options.files_max : WAL_FILES_DEFAULT;
    options.segment_scheduler =
        options.segment_scheduler ? options.segment_scheduler : options.scheduler;
    options.checkpoint_dir = options.checkpoint_dir ? options.checkpoint_dir : options.dir;
    options.depth = options.depth ? options.depth : WAL_DEPTH_DEFAULT;
    options.gather_count = options.gather_count ? options.gather_count : WAL_GATHER_DEFAULT;
    options.flush_bytes_target =
        options.flush_bytes_target ? options.flush_bytes_target : WAL_FLUSH_BYTES_TARGET_DEFAULT;
    options.idle_ns = options.idle_ns ? options.idle_ns : WAL_IDLE_MS_DEFAULT * NS_PER_MS;
    return options;
}

/* Validate or default entry_bytes_max, now that the file size is known. */
static enum pyr_err options_fit(struct wal *wal, struct pyr_error *reterr)
{
    struct wal_options *options = &wal->options;
    uint64_t entry_bytes = wal_file_capacity(&wal->identity) - FLUSH_OVERHEAD_BYTES;
    uint64_t fits = entry_bytes < (uint64_t)BATCH_BYTES_MAX ? entry_bytes : BATCH_BYTES_MAX;
    if (options->entry_bytes_max > fits) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "maximum entry size %u is too large: WAL files of %llu bytes allow at most %llu",
            options->entry_bytes_max, (unsigned long long)wal->identity.file_bytes,
            (unsigned long long)fits);
    }
    options->entry_bytes_max = options->entry_bytes_max ? options->entry_bytes_max : (uint32_t)fits;
    return PYR_OK;
}

/* -- Memory -- */

static uint8_t *alloc_aligned(struct wal *wal, size_t bytes)
{
    return io_alloc(wal->io, bytes, BLOCK_BYTES);
}

uint8_t *wal_alloc_io_buffer(struct wal *wal, size_t bytes)
{
    /* No zeroing needed: every byte is written before submission. */
    return io_alloc_raw(wal->io, bytes,
                        bytes >= IO_LARGE_PAGE_BYTES ? IO_LARGE_PAGE_BYTES : BLOCK_BYTES);
}

/* Allocate the WAL write buffers in one block. That for large entries is allocated on demand. Use
 * huge pages: each page is one scatter-gather segment, and a virtual disk's queue holds only a few
 * hundred. With 4 KiB pages, one 1 MiB write would fill the queue and block the next write. */
static bool flushes_alloc(struct wal *wal)
{
    uint64_t large = align_up(wal->options.entry_bytes_max + FLUSH_OVERHEAD_BYTES, BLOCK_BYTES);
    uint64_t usual = align_up(wal->options.flush_bytes_target + (uint64_t)FLUSH_SLACK_BYTES +
                                  FLUSH_OVERHEAD_BYTES,
                              BLOCK_BYTES);
    usual = MIN(usual, large);
    uint32_t gather_count = wal->flush_count - 1;
    wal->gather_memory = wal_alloc_io_buffer(wal, (size_t)usual * gather_count);
    if (!wal->gather_memory) {
        return false;
    }
    for (uint32_t index = 0; index < gather_count; index++) {
        wal->flushes[index] = (struct wal_flush){.wal = wal,
                                                 .data = wal->gather_memory + usual * index,
                                                 .capacity = (uint32_t)usual,
                                                 .next = wal->free_first};
        wal->free_first = &wal->flushes[index];
    }
    wal->large = &wal->flushes[gather_count];
    *wal->large = (struct wal_flush){.wal = wal};
    return true;
}

bool wal_discard_buffers(struct wal *wal)
{
    if (wal->order_first) {
        return false;
    }
    size_t gather_bytes = (size_t)wal->flushes[0].capacity * (wal->flush_count - 1);
    io_discard_pages((struct bytes_mut){wal->gather_memory, gather_bytes});
    io_free(wal->io, wal->large_memory);
    wal->large_memory = wal->large->data = nullptr;
    wal->large->capacity = 0;
    return true;
}

static enum pyr_err memory_alloc(struct wal *wal, struct pyr_error *reterr)
{
    wal->flush_count = wal->options.gather_count + 1;
    wal->resume_points_max = wal->files.rows_max * RESUME_POINTS_PER_FILE_MAX;
    wal->zeros = alloc_aligned(wal, wal_zero_bytes(&wal->identity) + BLOCK_BYTES);
    wal->repeats =
        (void *)alloc_aligned(wal, (size_t)2 * WAL_STATE_ENTRIES_MAX * sizeof wal->repeats[0]);
    wal->resume_points =
        (void *)alloc_aligned(wal, wal->resume_points_max * sizeof wal->resume_points[0]);
    wal->flushes = (void *)alloc_aligned(wal, wal->flush_count * sizeof wal->flushes[0]);
    wal->summary = io_alloc(wal->io, sizeof *wal->summary, alignof(struct wal_summary));
    bool is_whole =
        wal->summary && wal->zeros && wal->repeats && wal->resume_points && wal->flushes;
    if (!is_whole || !flushes_alloc(wal)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "out of memory for the buffers of the WAL in '%s'", wal->dir);
    }
    return PYR_OK;
}

static void memory_free(struct wal *wal)
{
    ASSERT(!wal->sync.is_running);

    io_free(wal->io, wal->large_memory);
    io_free(wal->io, wal->gather_memory);
    io_free(wal->io, wal->flushes);
    io_free(wal->io, wal->resume_points);
    io_free(wal->io, wal->repeats);
    io_free(wal->io, wal->summary);
    io_free(wal->io, wal->zeros);
    ASSERT(wal->in_flight == 0);
}

/* -- Creating -- */

static enum pyr_err open_files(struct wal *wal, uint32_t files_max, struct pyr_error *reterr)
{
    const struct wal_files_options options = {.io = wal->io,
                                              .dir = wal->dir,
                                              .identity = &wal->identity,
                                              .rows_max = files_max,
                                              .without_direct = wal->options.without_direct};
    return wal_files_open(&wal->files, &options, reterr);
}

/* The `run` file, which counts WAL starts, is missing. That is normal after an interrupted
 * creation, so fail only if a WAL file has been written to. */
static enum pyr_err create_check(struct wal *wal, struct pyr_error *reterr)
{
    uint8_t *block = alloc_aligned(wal, BLOCK_BYTES);
    if (!block) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory creating '%s'", wal->dir);
    }
    enum pyr_err err = PYR_OK;
    for (uint32_t index = 0; index < wal->files.count && err == PYR_OK; index++) {
        struct wal_file *file = &wal->files.rows[index];
        int error = io_read_exact(wal->io, file->file, (struct bytes_mut){block, BLOCK_BYTES},
                                  WAL_FILE_DATA_POSITION);
        struct wal_flush_header header;
        uint64_t place = file->generation * wal->identity.file_bytes + WAL_FILE_DATA_POSITION;
        if (error != 0) {
            err = err_set_errno(reterr, error, "cannot read a WAL file in '%s'", wal->dir);
        } else if (file->is_damaged ||
                   wal_flush_header_decode(&wal->identity, place, block, &header)) {
            err = err_set(reterr, PYR_ERR_CORRUPT,
                          "'%s/run' is missing (this file counts WAL restarts), but the WAL "
                          "contains data",
                          wal->checkpoint_dir);
        }
    }
    io_free(wal->io, block);
    return err;
}

static enum pyr_err create_first_file(struct wal *wal, struct pyr_error *reterr)
{
    wal->prepare.zeros = alloc_aligned(wal, wal_zero_bytes(&wal->identity) + BLOCK_BYTES);
    if (!wal->prepare.zeros) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory creating '%s'", wal->dir);
    }
    wal->prepare.block = wal->prepare.zeros + wal_zero_bytes(&wal->identity);
    bool has_place = wal_prepare_begin(&wal->files, wal_new_file_bytes(wal), &wal->prepare);
    ASSERT(has_place);
    wal_prepare_run(&wal->prepare);
    wal_prepare_end(&wal->files, &wal->prepare);
    io_free(wal->io, wal->prepare.zeros);
    wal->prepare.zeros = nullptr;
    if (wal->prepare.err != PYR_OK && reterr) {
        *reterr = wal->prepare.reason;
    }
    return wal->prepare.err;
}

static enum pyr_err create_dir(struct wal *wal, const char *path, struct pyr_error *reterr)
{
    int error = io_create_dir(wal->io, path);
    if (error != 0 && error != EEXIST) {
        return err_set_errno(reterr, error, "create directory '%s'", path);
    }
    return io_dir_sync_parent(wal->io, path, reterr);
}

/* Create the WAL. The caller must close wal->files, even after an error. */
static enum pyr_err create(struct wal *wal, struct pyr_error *reterr)
{
    wal->identity.file_bytes = wal->options.file_bytes;
    TRY(create_dir(wal, wal->checkpoint_dir, reterr));
    TRY(open_files(wal, WAL_FILES_MIN, reterr));
    TRY(create_check(wal, reterr));
    if (wal->files.count == 0) {
        TRY(create_first_file(wal, reterr));
    }
    struct wal_file *first = wal_files_after(&wal->files, 0);
    ASSERT(first); /* create_check() has refused damaged files. */
    struct wal_checkpoint checkpoint = {
        .file_bytes = wal->identity.file_bytes,
        .resume.position = first->generation * wal->identity.file_bytes + WAL_FILE_DATA_POSITION,
    };
    TRY(wal_checkpoint_write(wal->io, wal->checkpoint_dir, &wal->identity, &checkpoint, reterr));
    return wal_run_write(wal->io, wal->checkpoint_dir, &wal->identity, &(struct wal_run){0},
                         reterr);
}

/* -- Opening -- */

static enum pyr_err dir_check(struct wal *wal, const char *path, struct pyr_error *reterr)
{
    struct io_stat stat;
    int error = io_stat(wal->io, path, &stat);
    if (error == ENOENT && wal->options.may_create) {
        return PYR_OK;
    }
    if (error == ENOENT) {
        return err_set(reterr, PYR_ERR_CORRUPT, "the WAL directory '%s' is missing", path);
    }
    TRY(err_check_errno(reterr, error, "cannot open the WAL directory '%s'", path));
    if (stat.kind != IO_KIND_DIR) {
        return err_set(reterr, PYR_ERR_INVALID, "'%s' is not a directory", path);
    }
    if (stat.block_bytes > BLOCK_BYTES) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "'%s' is on a device with blocks of %u bytes; at most %d are supported",
                       path, stat.block_bytes, BLOCK_BYTES);
    }
    return PYR_OK;
}

/* Mark the files that replay may need as USED, and older ones as FREE. */
static void files_classify(struct wal *wal)
{
    ASSERT(wal->resume.position >= wal->identity.file_bytes);

    uint64_t generation = wal_generation_of(&wal->identity, wal->resume.position);
    for (uint32_t index = 0; index < wal->files.count; index++) {
        struct wal_file *file = &wal->files.rows[index];
        if (file->state != WAL_FILE_DAMAGED) {
            file->state = file->generation < generation ? WAL_FILE_FREE : WAL_FILE_USED;
        }
    }
    wal->files.generation_next = MAX(generation + 1, wal->files.generation_next);
}

/* Read the files `run` (how many times the WAL was started) and `checkpoint` (where replay starts),
 * and open the WAL files. Create the WAL first if necessary. */
static enum pyr_err load_files(struct wal *wal, struct pyr_error *reterr)
{
    struct wal_run run = {0};
    enum pyr_err err = wal_run_read(wal->io, wal->checkpoint_dir, &wal->identity, &run, reterr);
    if (err == PYR_ERR_NOT_FOUND && wal->options.may_create) {
        err = create(wal, reterr);
        wal_files_close(&wal->files);
        if (err == PYR_OK) {
            err = wal_run_read(wal->io, wal->checkpoint_dir, &wal->identity, &run, reterr);
        }
    }
    wal->has_lost_run =
        !wal->options.may_create && (err == PYR_ERR_NOT_FOUND || err == PYR_ERR_CORRUPT);
    if (!wal->has_lost_run) {
        TRY(err);
    }
    struct wal_checkpoint checkpoint;
    err = wal_checkpoint_read(wal->io, wal->checkpoint_dir, &wal->identity, &checkpoint,
                              &wal->checkpoint_file, reterr);
    if (err == PYR_ERR_NOT_FOUND) {
        /* A new WAL creates this file before `run`, so its absence is corruption. */
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s/checkpoint' is missing", wal->checkpoint_dir);
    }
    TRY(err);
    wal->run = run.run;
    wal->resume = checkpoint.resume;
    wal->link = checkpoint.resume; /* Until replay has found the end. */
    wal->checkpoint.number = checkpoint.number;
    wal->identity.file_bytes = checkpoint.file_bytes;
    wal->options.file_bytes = checkpoint.file_bytes;
    wal->body = checkpoint.body;
    wal->replay_durable_upto = checkpoint.durable_upto;
    TRY(open_files(wal, wal->options.files_max + WAL_FILES_RESERVED, reterr));
    wal->files.count_expected = (uint32_t)run.files;
    wal->is_checkpoint_final = checkpoint.final_run != 0 && checkpoint.final_run == run.run;
    files_classify(wal);
    return PYR_OK;
}

static enum pyr_err load(struct wal *wal, struct pyr_error *reterr)
{
    TRY(options_check(&wal->options, reterr));
    wal->options.dir = wal->dir;
    wal->options.checkpoint_dir = wal->checkpoint_dir;
    TRY(dir_check(wal, wal->checkpoint_dir, reterr));
    if (strcmp(wal->dir, wal->checkpoint_dir) != 0) {
        /* If this directory was deleted, replay finds that its files are missing. */
        TRY(create_dir(wal, wal->dir, reterr));
        TRY(dir_check(wal, wal->dir, reterr));
    }
    TRY(load_files(wal, reterr));
    TRY(options_fit(wal, reterr));
    return memory_alloc(wal, reterr);
}

enum pyr_err wal_open(struct io_loop *loop,
                      const struct wal_options *options,
                      struct wal **ret_wal,
                      struct pyr_error *reterr)
{
    struct io *io = io_loop_io(loop);
    struct wal *wal = io_alloc(io, sizeof *wal, alignof(struct wal));
    if (!wal) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening the WAL");
    }
    wal->loop = loop;
    wal->io = io;
    wal->options = options_default(options);
    wal_timers_init(wal);
    (void)snprintf(wal->dir, sizeof wal->dir, "%s", options->dir);
    (void)snprintf(wal->checkpoint_dir, sizeof wal->checkpoint_dir, "%s",
                   wal->options.checkpoint_dir);
    wal->identity.shard = options->shard;
    memcpy(wal->identity.storage_id, options->storage_id, WAL_STORAGE_ID_BYTES);

    enum pyr_err err = load(wal, reterr);
    if (err != PYR_OK) {
        wal_destroy(wal);
        return err;
    }
    wal->summary->sequence_first = wal->resume.sequence + 1;
    wal_replay_init(&wal->replay, &(struct wal_replay_options){
                                      .files = &wal->files,
                                      .loop = wal->loop,
                                      .start = wal->resume,
                                      .checkpoint_number = wal->checkpoint.number,
                                      .checkpoint_durable_upto = wal->replay_durable_upto,
                                      .has_run = !wal->has_lost_run,
                                      .run = wal->run,
                                      .verify = options->verify,
                                      .verify_ctx = options->verify_ctx,
                                      .skips_holes = true,
                                      .is_final = wal->is_checkpoint_final,
                                  });
    *ret_wal = wal;
    return PYR_OK;
}

struct bytes wal_checkpoint_body(const struct wal *wal)
{
    ASSERT(wal->state == WAL_STATE_REPLAYING);

    return wal->body;
}

/* -- Replaying and starting -- */

/* After replay, describe any damage that was not a hole in a file. */
static void describe_damage(struct wal *wal)
{
    const struct wal_files *files = &wal->files;
    const struct wal_file *damaged = wal_files_damaged(files);
    struct wal_replay_report *report = &wal->replay.report;
    uint64_t generation = wal_generation_of(&wal->identity, wal->resume.position);

    if (report->damage[0] != '\0') {
        return;
    }
    if (report->holes > 0 || files->count < files->count_expected ||
        !wal_files_find(files, generation)) {
        (void)snprintf(report->damage, sizeof report->damage, "a WAL file in '%.120s' is missing",
                       wal->dir);
    }
    if (damaged) {
        (void)snprintf(report->damage, sizeof report->damage,
                       "'%.120s/%08u.wal' is truncated, unreadable or has no intact header",
                       wal->dir, damaged->slot);
    } else if (wal->has_lost_run) {
        (void)snprintf(report->damage, sizeof report->damage, "'%.120s/run' is missing or damaged",
                       wal->checkpoint_dir);
    }
}

bool wal_is_damaged(const struct wal *wal)
{
    ASSERT(wal->replay.is_ended);

    return wal->replay.report.damage[0] != '\0';
}

void wal_note_log_end(struct wal *wal, const struct wal_entry *entry)
{
    ASSERT(wal->replay.is_ended);

    wal_summary_add(wal->summary, entry, wal->replay.link.sequence);
}

enum pyr_err wal_renew(struct wal *wal, struct bytes body, struct pyr_error *reterr)
{
    ASSERT(wal->state == WAL_STATE_REPLAYING);
    ASSERT(wal->replay.is_ended);

    TRY(wal_checkpoint_check_bytes(body, reterr));
    struct wal_replay_report report = wal->replay.report;
    uint64_t generation = wal->files.generation_next;
    wal->run = MAX(wal->replay.link.run, wal->run);
    const struct wal_checkpoint checkpoint = {
        .number = wal->checkpoint.number + 1, /* CHK-2 */
        .file_bytes = wal->identity.file_bytes,
        .resume = {.position = generation * wal->identity.file_bytes + WAL_FILE_DATA_POSITION,
                   .sequence = wal->replay.link.sequence,
                   .run = wal->run},
        .final_run = (uint32_t)wal->run,
        .body = body,
    };
    TRY(wal_checkpoint_write(wal->io, wal->checkpoint_dir, &wal->identity, &checkpoint, reterr));
    wal->checkpoint.number = checkpoint.number;
    wal->resume = checkpoint.resume;
    wal->resume_point_count = 0;
    wal_summary_trim(wal->summary, wal->resume.sequence + 1);

    /* The replay refers to the files, which are about to change. */
    wal_replay_deinit(&wal->replay);
    wal_replay_init(&wal->replay,
                    &(struct wal_replay_options){.files = &wal->files, .start = wal->resume});
    report.position = wal->resume.position;
    report.damage[0] = '\0';
    wal->replay.report = report;
    wal->replay.is_ended = true;
    wal->replay.is_last_empty = true;
    TRY(wal_files_retire(&wal->files, checkpoint.number, reterr));
    wal->files.is_low_space = false;
    TRY(create_first_file(wal, reterr));
    struct wal_file *first = wal_files_find(&wal->files, generation);
    ASSERT(first);
    first->state = WAL_FILE_USED;
    return PYR_OK;
}

enum pyr_err wal_replay_next(struct wal *wal,
                             const struct wal_replay_entry **ret_entry,
                             struct pyr_error *reterr)
{
    ASSERT(wal->state == WAL_STATE_REPLAYING);

    TRY(wal_replay_entry_next(&wal->replay, ret_entry, reterr));
    if (!*ret_entry) {
        describe_damage(wal);
        return PYR_OK;
    }
    /* Record this WAL write as a point where a later replay can start. Each write stores a run
     * number, which counts how often the WAL has been started. Replay rejects a write whose run
     * number is below the previous write's. The previous number is not known here, so store this
     * write's own number, which passes that check. */
    const struct wal_flush_header *header = &wal->replay.header;
    wal_resume_point_add(wal, &(struct wal_link){
                                  .position = header->position,
                                  .sequence = header->sequence - 1,
                                  .run = header->run,
                                  .checksum = header->previous_checksum,
                                  .used = header->previous_used,
                              });
    return PYR_OK;
}

enum pyr_err wal_discard_if_torn(struct wal *wal, bool *ret_is_torn, struct pyr_error *reterr)
{
    return wal_replay_discard_if_torn(&wal->replay, ret_is_torn, reterr);
}

void wal_replay_keep_file(struct wal *wal)
{
    ASSERT(wal->state == WAL_STATE_REPLAYING);

    uint64_t generation = wal_generation_of(&wal->files.identity, wal->replay.entry.position);
    struct wal_file *file = wal_files_find(&wal->files, generation);
    ASSERT(file); /* Replay has just read from this file. */
    file->is_kept = true;
}

int64_t wal_replay_locate(const struct wal *wal,
                          const struct wal_replay_entry *entry,
                          char path[PATH_BYTES_MAX])
{
    ASSERT(wal->state == WAL_STATE_REPLAYING);
    ASSERT(entry == &wal->replay.entry);

    const struct wal_identity *identity = &wal->files.identity;
    const struct wal_file *file =
        wal_files_find(&wal->files, wal_generation_of(identity, entry->position));
    ASSERT(file); /* Replay has just read from this file. */
    wal_files_path(&wal->files, file->slot, path);
    return wal_file_position_of(identity, entry->position);
}

void wal_replay_report(const struct wal *wal, struct wal_replay_report *ret_report)
{
    *ret_report = wal->replay.report;
}

/* Make the file that holds the end of the WAL the active one, and mark later files as ready for
 * use. */
static enum pyr_err activate_files(struct wal *wal, struct pyr_error *reterr)
{
    uint64_t generation = wal_generation_of(&wal->identity, wal->link.position);
    for (uint32_t index = 0; index < wal->files.count; index++) {
        struct wal_file *file = &wal->files.rows[index];
        /* Repair damaged or outdated file headers. Include files past the end of the WAL: the next
         * replay may read them too, while it looks for that end. */
        bool needs_repair =
            file->state == WAL_FILE_USED && (file->headers_bad > 0 || file->has_stale_header);
        if (needs_repair) {
            TRY(wal_files_repair_headers(&wal->files, file, reterr));
        }
        if (file->state == WAL_FILE_USED && file->generation > generation) {
            /* Reuse this file, which lies past the end of the WAL. Each WAL write holds the
             * checksum of the previous one, so replay cannot mistake the file's old contents for
             * new writes. */
            file->state = WAL_FILE_READY;
        }
    }
    wal->active = wal_files_find(&wal->files, generation);
    ASSERT(wal->active);
    ASSERT(wal->active->state == WAL_FILE_USED);
    return PYR_OK;
}

/* Erase the header of a torn flush. If the next flush starts a new file instead of overwriting it,
 * a later replay would otherwise stop at the torn one. */
static enum pyr_err erase_torn_flush(struct wal *wal, struct pyr_error *reterr)
{
    uint64_t position = wal->replay.torn_position;
    if (position != wal->link.position || MUTANT(torn_flush_kept)) {
        return PYR_OK;
    }
    const struct bytes zeros = {memset(wal->flushes[0].data, 0, BLOCK_BYTES), BLOCK_BYTES};
    int errnum = io_write_whole(wal->io, wal->active->file, zeros,
                                wal_file_position_of(&wal->identity, position), true);
    return err_check_errno(reterr, errnum, "erase a torn write in '%s'", wal->dir);
}

enum pyr_err wal_start(struct wal *wal, struct pyr_error *reterr)
{
    ASSERT(wal->state == WAL_STATE_REPLAYING);
    ASSERT(wal->replay.is_ended);

    if (wal_is_damaged(wal)) { /* WAL-9 */
        return err_set(reterr, PYR_ERR_CORRUPT, "%s", wal->replay.report.damage);
    }
    wal->link = wal->replay.link;
    if (wal->link.run > wal->run) {
        return err_set(
            reterr, PYR_ERR_CORRUPT,
            "'%s/run' is out of date: it counts %llu WAL starts, but the WAL was written "
            "after start number %llu",
            wal->checkpoint_dir, (unsigned long long)wal->run, (unsigned long long)wal->link.run);
    }
    TRY(activate_files(wal, reterr));
    TRY(erase_torn_flush(wal, reterr));
    struct wal_run run = {
        .run = wal->run + 1,
        .random = io_random_seed(wal->io),
        .files = wal->files.count,
    };
    TRY(wal_run_write(wal->io, wal->checkpoint_dir, &wal->identity, &run, reterr));
    wal->run = run.run; /* WAL-7 */
    wal->run_file = run;
    wal->tail_end = wal->replay.good_end;
    wal->entries_end = wal->tail_end;
    wal->written_position = wal->tail_end;
    wal->durable_position = wal->tail_end; /* wal_open() synced the files. */
    wal->is_last_empty = wal->replay.report.flushes == 0 || wal->replay.is_last_empty;
    wal->is_prepare_due = true;
    wal->body = (struct bytes){0};
    wal_dual_file_free(wal->io, &wal->checkpoint_file);
    struct wal_replay_report report = wal->replay.report;
    wal_replay_deinit(&wal->replay);
    wal->replay.report = report;
    wal_state_set(wal, WAL_STATE_OPEN);
    wal_poll(wal);
    return PYR_OK;
}

void wal_destroy(struct wal *wal)
{
    if (!wal) {
        return;
    }
    ASSERT(wal->state == WAL_STATE_REPLAYING || wal_is_stopped(wal));

    wal_replay_deinit(&wal->replay);
    wal_dual_file_free(wal->io, &wal->checkpoint_file);
    for (struct wal_flush *flush = wal->order_first; flush; flush = flush->next) {
        wal_bypass_release(wal, flush); /* Only a failed WAL has unfinished flushes. */
    }
    wal_files_close(&wal->files);
    memory_free(wal);
    io_free(wal->io, wal);
}
