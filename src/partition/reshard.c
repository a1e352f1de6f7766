/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Each attempt to reshard writes its WALs under an unused generation number, so the partial output
 * of an earlier attempt is never mistaken for the current one.
 */
#include "partition/reshard.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "base/parse.h"
#include "io/by_path.h"
#include "io/grow.h"
#include "io/mirror.h"
#include "partition/cleanup/progress_file.h"
#include "partition/datadir/ballast.h"
#include "partition/datadir/wal_dir.h"
#include "partition/shard/internal.h"

/* The length to which unused WAL files shrink while the shards change. They grow again later. */
#define SHORT_WAL_FILE_BYTES ((uint64_t)(128 * KIB))

/* The contents of the first checkpoint of one new shard's WAL: an entry for each of its logs. */
struct checkpoint_body {
    uint8_t *data;
    size_t bytes;
    size_t capacity;
    uint32_t rows;
};

struct reshard {
    struct io *io;
    struct io_loop *loop;
    struct shard_options options;   /* Reused for each shard. */
    struct checkpoint_body *tables; /* One per new WAL. */
    uint32_t shards;                /* The new shard count. */
    /* The number in the names of the new WAL directories, which tells them apart from the old
     * ones. */
    uint32_t wal_generation;
};

/* -- Step 1: collect the checkpoint entries -- */

static enum pyr_err body_reserve(struct io *io,
                                 struct checkpoint_body *body,
                                 size_t bytes,
                                 struct pyr_error *reterr)
{
    if (!IO_RESERVE(io, &body->data, &body->capacity, body->bytes + bytes)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the checkpoint entries");
    }
    return PYR_OK;
}

/* Add the entry for @partition to the checkpoint being built for the partition's new shard. */
static enum pyr_err collect_entry(struct reshard *reshard,
                                  const struct partition *partition,
                                  struct pyr_error *reterr)
{
    /* The log is fully synced, so its WAL entries are no longer needed. */
    ASSERT(partition->offset_synced == flush_end(partition));

    struct log_state state;
    checkpoint_entry_fill(partition, &state);
    ASSERT(state.offset_end == flush_end(partition));
    struct checkpoint_body *body =
        &reshard->tables[dir_shard_of(state.name, reshard->shards)]; /* RSH-3 */
    if (body->rows == SHARD_PARTITIONS_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "cannot change to %" PRIu32
                       " shards: a shard would exceed its limit of %d logs",
                       reshard->shards, SHARD_PARTITIONS_MAX);
    }
    TRY(body_reserve(reshard->io, body, checkpoint_entry_bytes(&state), reterr));
    body->bytes += checkpoint_entry_write(partition, &state, body->data + body->bytes);
    ASSERT(body->bytes <= body->capacity);
    body->rows++;
    return PYR_OK;
}

/* Recover and checkpoint the old shard @index, and collect the entries of its logs. */
static enum pyr_err collect_shard(struct reshard *reshard,
                                  uint32_t index,
                                  struct shard_report *report,
                                  struct pyr_error *reterr)
{
    ASSERT(!report->was_resharded);

    struct shard *shard = nullptr;
    struct shard_report found;
    reshard->options.index = index;
    TRY(shard_open(reshard->loop, &reshard->options, &shard, &found, reterr));
    ASSERT(shard->pending_count == 0);
    /* Do not report these logs twice: the new shards count them when they open them. */
    found.partitions = 0;
    found.segments = 0;
    shard_report_add(report, &found);

    /* Saving the records takes disk space. The WAL first frees its spare files' space for that, and
     * afterward the space that the records had, which the next shard may need. */
    shard_await_wal_shrink(shard);
    enum pyr_err err = shard_save(shard, reterr);
    shard_await_wal_shrink(shard);
    for (struct partition *at = shard->partitions; err == PYR_OK && at; at = at->next) {
        err = collect_entry(reshard, at, reterr);
    }
    struct wal_usage usage;
    wal_usage(shard->wal, &usage);
    if (reshard->options.wal_file_bytes == 0) {
        /* The new WALs use the first shard's file size. */
        reshard->options.wal_file_bytes = usage.file_bytes;
    }
    shard_close(shard);
    return err;
}

static enum pyr_err collect_shards(struct reshard *reshard,
                                   struct shard_report *report,
                                   struct pyr_error *reterr)
{
    ASSERT(reshard->tables);

    for (uint32_t index = 0; index < reshard->shards; index++) {
        struct checkpoint_body *body = &reshard->tables[index];
        TRY(body_reserve(reshard->io, body, checkpoint_header_bytes(), reterr));
        body->bytes = checkpoint_header_bytes();
    }
    for (uint32_t index = 0; index < reshard->options.dir->shards; index++) {
        TRY(collect_shard(reshard, index, report, reterr));
    }
    return PYR_OK;
}

/* -- Removing unused WALs (steps 2 and 5 of resharding) -- */

/* Parse a WAL directory name, "<generation>.<shard>". */
static bool parse_wal_name(const char *name, uint32_t *ret_generation)
{
    char text[64];
    const char *dot = strchr(name, '.');
    if (!dot || strlen(name) >= sizeof text) {
        return false;
    }
    (void)snprintf(text, sizeof text, "%s", name);
    text[dot - name] = '\0';
    int64_t wal_generation = 0;
    int64_t index = 0;
    const struct parse_range range = {0, UINT32_MAX};
    bool is_pair = parse_number(text, range, &wal_generation, nullptr) == PYR_OK &&
                   parse_number(dot + 1, range, &index, nullptr) == PYR_OK;
    if (!is_pair) {
        return false;
    }
    (void)snprintf(text, sizeof text, "%" PRId64 ".%" PRId64, wal_generation, index);
    *ret_generation = (uint32_t)wal_generation;
    return strcmp(name, text) == 0;
}

/* Return whether @name is a file that belongs to a WAL; see docs/reference/formats/wal.md. */
static bool is_wal_file(const char *name)
{
    const char *ending = name + strspn(name, "0123456789");
    if (ending > name) {
        return strcmp(ending, ".wal") == 0 || strcmp(ending, ".new") == 0;
    }
    return io_mirror_owns("checkpoint", name) || io_mirror_owns("run", name) ||
           strcmp(name, PROGRESS_FILE_NAME) == 0 || strcmp(name, PROGRESS_FILE_NEW_NAME) == 0;
}

/* Remove the WAL in @root/@name. Unknown files are kept, along with the directory. */
static void remove_wal(struct dir *dir, const char *root, const char *name)
{
    char path[PATH_BYTES_MAX];
    char file[PATH_BYTES_MAX + 256];
    (void)snprintf(path, sizeof path, "%.900s/%.64s", root, name);
    struct io_entries entries;
    if (io_list(dir->io, path, &entries) != 0) {
        return;
    }
    for (size_t index = 0; index < entries.count; index++) {
        if (is_wal_file(entries.rows[index].name)) {
            (void)snprintf(file, sizeof file, "%s/%s", path, entries.rows[index].name);
            IGNORE_ERROR(io_remove(dir->io, file), "the next cleanup tries again");
        }
    }
    io_entries_free(dir->io, &entries);
    IGNORE_ERROR(io_remove(dir->io, path), "a directory with unknown files stays (RSH-2)");
}

/* The directories that can hold entries "<generation>.<shard>". */
struct wal_roots {
    char paths[3][PATH_BYTES_MAX];
    size_t count;
};

static void add_wal_root(struct wal_roots *roots, const struct wal_dir *wal_dir)
{
    if (wal_dir->lock) {
        (void)snprintf(roots->paths[roots->count++], PATH_BYTES_MAX, "%s", wal_dir->path);
    }
}

static struct wal_roots list_wal_roots(const struct dir *dir)
{
    struct wal_roots roots = {.count = 1};

    dir_path(dir, "wal", roots.paths[0]);
    add_wal_root(&roots, &dir->wal_dir);
    add_wal_root(&roots, &dir->other_wal_dir);
    return roots;
}

static void remove_old_wals_in(struct dir *dir, const char *path)
{
    struct io_entries entries;
    if (io_list(dir->io, path, &entries) != 0) {
        return;
    }
    bool has_removed = false;
    for (size_t index = 0; index < entries.count; index++) {
        const struct io_entry *entry = &entries.rows[index];
        uint32_t wal_generation = 0;
        bool is_other = entry->kind == IO_KIND_DIR &&
                        parse_wal_name(entry->name, &wal_generation) &&
                        wal_generation != dir->wal_generation;
        if (is_other) {
            remove_wal(dir, path, entry->name); /* RSH-2 */
            has_removed = true;
        }
    }
    io_entries_free(dir->io, &entries);
    if (has_removed) {
        IGNORE_ERROR(io_sync_dir(dir->io, path),
                     "the next start removes an old WAL that a crash brings back");
    }
}

void reshard_remove_old_wals(struct dir *dir)
{
    ASSERT(dir->wal_generation > 0);

    const struct wal_roots roots = list_wal_roots(dir);
    for (size_t index = 0; index < roots.count; index++) {
        remove_old_wals_in(dir, roots.paths[index]);
    }
}

/* Raise the new generation number above those of all directories in @path. */
static enum pyr_err skip_generations_in(struct reshard *reshard,
                                        const char *path,
                                        struct pyr_error *reterr)
{
    struct io_entries entries;
    TRY(io_dir_list(reshard->io, path, &entries, reterr));
    uint32_t last = reshard->wal_generation - 1;
    for (size_t index = 0; index < entries.count; index++) {
        uint32_t wal_generation = 0;
        if (parse_wal_name(entries.rows[index].name, &wal_generation) && wal_generation > last) {
            last = wal_generation;
        }
    }
    io_entries_free(reshard->io, &entries);
    if (last == UINT32_MAX) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "cannot create a new WAL in '%s': the highest WAL number is in use", path);
    }
    reshard->wal_generation = last + 1;
    return PYR_OK;
}

/* Choose a generation number that no directory uses. */
static enum pyr_err choose_wal_generation(struct reshard *reshard, struct pyr_error *reterr)
{
    const struct wal_roots roots = list_wal_roots(reshard->options.dir);

    for (size_t index = 0; index < roots.count; index++) {
        TRY(skip_generations_in(reshard, roots.paths[index], reterr));
    }
    return PYR_OK;
}

/* -- Step 3: create the new WALs -- */

static void run_until(struct reshard *reshard, struct wal *wal, bool (*is_done)(const struct wal *))
{
    while (!is_done(wal)) {
        io_loop_wait(reshard->loop, io_now_mono_ns(reshard->io) + SPACE_RETRY_NS);
        (void)io_loop_dispatch(reshard->loop);
    }
}

static bool checkpoint_is_done(const struct wal *wal)
{
    return !wal_checkpoint_is_running(wal) || wal_state(wal, nullptr) != WAL_STATE_OPEN;
}

/* Start the empty @wal and write @body as its checkpoint. */
static enum pyr_err write_first_checkpoint(struct reshard *reshard,
                                           struct wal *wal,
                                           const struct checkpoint_body *body,
                                           struct pyr_error *reterr)
{
    ASSERT(wal_state(wal, nullptr) == WAL_STATE_REPLAYING);
    ASSERT(body->bytes >= checkpoint_header_bytes());
    ASSERT(body->rows <= SHARD_PARTITIONS_MAX);

    const struct wal_replay_entry *entry = nullptr;
    TRY(wal_replay_next(wal, &entry, reterr));
    if (entry) {
        return err_set(reterr, PYR_ERR_CORRUPT, "a newly created WAL is not empty");
    }
    TRY(wal_start(wal, reterr));
    struct bytes encoded = {body->data, body->bytes};
    enum pyr_err err = wal_checkpoint_begin(wal, encoded, wal_durable_position(wal), reterr);
    if (err == PYR_OK) {
        run_until(reshard, wal, checkpoint_is_done);
        if (wal_state(wal, reterr) == WAL_STATE_FAILED) {
            err = PYR_ERR_FAILED;
        } else {
            err = wal_checkpoint_result(wal, reterr);
        }
    }
    wal_stop(wal);
    run_until(reshard, wal, wal_is_stopped);
    if (err == PYR_OK && wal_state(wal, reterr) == WAL_STATE_FAILED) {
        err = PYR_ERR_FAILED;
    }
    return err;
}

/* Durably create the WAL of the new shard @index. */
static enum pyr_err create_wal(struct reshard *reshard, uint32_t index, struct pyr_error *reterr)
{
    ASSERT(reshard->wal_generation > 1);

    struct checkpoint_body *body = &reshard->tables[index];
    checkpoint_header_encode(body->data, body->rows);
    struct wal *wal = nullptr;
    reshard->options.index = index;
    TRY(shard_wal_open(reshard->loop, &reshard->options, reshard->wal_generation, true, &wal,
                       reterr));
    enum pyr_err err = write_first_checkpoint(reshard, wal, body, reterr);
    wal_destroy(wal);
    return err;
}

/* -- Running the steps -- */

static void tables_free(struct reshard *reshard)
{
    for (uint32_t index = 0; reshard->tables && index < reshard->shards; index++) {
        io_free(reshard->io, reshard->tables[index].data);
    }
    io_free(reshard->io, reshard->tables);
}

/* Collect the checkpoint entries of all logs, and remove the WALs of earlier attempts (steps 1 and
 * 2 in reshard.h). */
static enum pyr_err reshard_prepare(struct reshard *reshard,
                                    struct shard_report *report,
                                    struct pyr_error *reterr)
{
    struct dir *dir = reshard->options.dir;

    reshard->tables = io_alloc(reshard->io, reshard->shards * sizeof *reshard->tables,
                               alignof(struct checkpoint_body));
    if (!reshard->tables) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the checkpoint entries");
    }
    TRY(collect_shards(reshard, report, reterr));
    reshard_remove_old_wals(dir);
    return choose_wal_generation(reshard, reterr);
}

/* Create the WALs for the new shard count, and switch the data directory to them (steps 1 to 4 in
 * reshard.h). */
static enum pyr_err switch_wals(struct reshard *reshard,
                                struct shard_report *report,
                                struct pyr_error *reterr)
{
    struct dir *dir = reshard->options.dir;
    if (dir->is_new) { /* A new directory has no WALs or logs yet. */
        return dir_set_shards(dir, reshard->shards, reshard->wal_generation, reterr);
    }
    TRY(reshard_prepare(reshard, report, reterr));
    if (MUTANT(shards_stored_first)) {
        TRY(dir_set_shards(dir, reshard->shards, reshard->wal_generation, reterr));
    }
    for (uint32_t index = 0; index < reshard->shards; index++) {
        enum pyr_err err = create_wal(reshard, index, reterr);
        if (err != PYR_OK) {
            reshard_remove_old_wals(dir); /* Remove the partly created new WALs. */
            return err;
        }
    }
    if (MUTANT(shards_stored_first)) {
        return PYR_OK;
    }
    /* RSH-1. If this fails, either shard count may be on disk, so both sets of WALs are kept. */
    return dir_set_shards(dir, reshard->shards, reshard->wal_generation, reterr);
}

enum pyr_err reshard_run(struct io_loop *loop,
                         const struct shard_options *options,
                         uint32_t shards,
                         struct shard_report *report,
                         struct pyr_error *reterr)
{
    struct dir *dir = options->dir;
    ASSERT(dir->shards > 0);

    bool moves_wal = dir->is_moving_wal;
    shards = shards > 0 ? shards : dir->shards;
    if (shards == dir->shards && !moves_wal) {
        return PYR_OK;
    }
    if (shards > DIR_SHARDS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "shards: %" PRIu32 " is above %d", shards,
                       DIR_SHARDS_MAX);
    }
    struct reshard reshard = {.io = io_loop_io(loop),
                              .loop = loop,
                              .options = *options,
                              .shards = shards,
                              .wal_generation = dir->wal_generation + 1};
    reshard.options.scrub_bytes_per_s = 0;
    /* Preallocate as little as possible. The old shards take no more appends, so their WAL files
     * can shrink, which makes space for the records that are not in segments yet. */
    reshard.options.spare_bytes = 1;
    reshard.options.wal_spare_bytes = 1;
    reshard.options.wal_file_bytes_initial = SHORT_WAL_FILE_BYTES;
    /* The new WALs are written before the old ones are removed, and the disk may be full. So
     * release the disk space that the ballast file reserves; the node allocates it again later. */
    if (ballast_bytes(dir) > 0) {
        ballast_resize(dir, 0);
    }
    enum pyr_err err = switch_wals(&reshard, report, reterr);
    tables_free(&reshard);
    if (err != PYR_OK && moves_wal) {
        err_wrap(reterr, "move the WAL to storage.wal.dir");
        return err;
    }
    if (err != PYR_OK) {
        bool is_unchanged = dir->shards != shards || MUTANT(shards_stored_first);
        ASSERT(is_unchanged);
        err_wrap(reterr, "change the number of shards to %" PRIu32, shards);
        return err;
    }
    ASSERT(dir->shards == shards);
    ASSERT(dir->wal_generation == reshard.wal_generation);
    reshard_remove_old_wals(dir);
    report->was_resharded = true;
    if (moves_wal) {
        wal_dir_release_old(dir);
        TRY(wal_dir_start(dir, reterr));
    }
    return PYR_OK;
}
