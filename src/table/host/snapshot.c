/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Saves and loads the snapshots of a served table (kv/snapshot_format.h), so that a restart applies
 * only the tail of the log.
 *
 * A snapshot is saved once the log has grown by the size of the previous one. The shard copies one
 * block of entries at a time, and a job writes it, so no other thread ever reads a table in use. To
 * load a snapshot, a task takes the empty engine away from the table, and has a job fill it.
 *
 * A snapshot relies on the log up to the position at which its last block was copied. It is used
 * once that position is committed, and only if the log has the same leader epoch there. If
 * compaction has purged tombstones that follow the snapshot, the applier starts over (CMP-1).
 *
 * A snapshot has no pending writes. It ends where the oldest open transaction starts, so that the
 * replay finds them again.
 *
 * While a table is built from records that no leader has admitted (table/memory.h), the file holds
 * a short mark instead of a snapshot. A restart then keeps the table within its owner's share.
 */
#include <inttypes.h>
#include <string.h>

#include "base/mutant.h"
#include "kv/snapshot_format.h"
#include "segment/writer.h"
#include "table/host/table.h"

enum {
    COPY_BYTES = 256 << 10, /* Copying a block of this size takes the shard about a millisecond. */
    SPACE_FACTOR = 2, /* A save needs this many times the table's memory in free disk space. */
};

/* The mark is recognized by its size, because every snapshot is longer. */
#define UNADMITTED_MARK "unadmitted\n"

static_assert(sizeof UNADMITTED_MARK < KV_SNAPSHOT_HEADER_BYTES, "the mark is not a snapshot");

/* What the tasks that use the snapshot file have in common. */
struct table_snapshot {
    struct task task;
    struct table_host *table; /* Not for jobs, and not valid after `stop`. */
    char path[PATH_BYTES_MAX];
    struct kv_snapshot_position position;
    uint64_t bytes; /* The size of the file, or an estimate until it is known. */
    struct pyr_error error;
};

/* Each attempt of this task copies and writes one block. */
struct snapshot_save {
    struct table_snapshot snapshot;
    char dir[PATH_BYTES_MAX];
    struct kv_snapshot_writer writer; /* Zeroed once the save has finished or failed. */
    bool is_last;                     /* No entries follow the current block. */
};

struct snapshot_mark {
    struct table_snapshot snapshot;
    char dir[PATH_BYTES_MAX];
    bool is_wanted;
};

struct snapshot_load {
    struct table_snapshot snapshot;
    bool is_marked;
    struct kv_engine engine;    /* Zeroed once the table has adopted it. */
    struct table_memory memory; /* The memory that `engine` uses. */
};

static int32_t epoch_before(const struct table_host *table, int64_t offset)
{
    return epochs_before(replica_status(table->hosted->replica).epochs, offset);
}

/* Start a task of @kind as the snapshot of @table. Return NULL if out of memory. */
static void *start_snapshot(const struct task_kind *kind, struct table_host *table)
{
    struct table_snapshot *snapshot = task_start(kind, table->hosted);
    char dir[PATH_BYTES_MAX];
    ASSERT(!table->snapshot);

    if (snapshot) {
        snapshot->task.job.is_bulk = true;
        snapshot->table = table;
        dir_path(table->hosted->broker->node->dir, table->hosted->name, dir);
        segment_path_join(snapshot->path, dir, SEGMENT_TABLE_FILE_NAME);
    }
    table->snapshot = snapshot;
    return snapshot;
}

static void stop_snapshot(struct task *task)
{
    struct table_snapshot *snapshot = (struct table_snapshot *)task;
    struct table_host *table = snapshot->table;
    ASSERT(table->snapshot == snapshot);

    table->snapshot = nullptr;
    if (table->state == TABLE_LOADING) { /* The table has not adopted the engine. */
        table->state = TABLE_OUTDATED;
    }
}

void table_snapshot_cancel(struct table_host *table)
{
    if (table->snapshot) {
        task_cancel(&table->snapshot->task);
    }
}

/* -- Saving -- */

/* Unless the save has finished, this removes its temporary file. */
static void close_writer(struct task *task)
{
    struct snapshot_save *save = (struct snapshot_save *)task;

    if (save->writer.io) {
        kv_snapshot_writer_close(&save->writer);
    }
}

static enum pyr_err write_block(struct snapshot_save *save, struct pyr_error *reterr)
{
    struct table_snapshot *snapshot = &save->snapshot;
    uint64_t space = (uint64_t)disk_space_free_bytes(snapshot->task.broker->node->disk);

    if (!save->writer.file && space < SPACE_FACTOR * snapshot->bytes) {
        return err_set(reterr, PYR_ERR_DISK_FULL,
                       "only %" PRIu64 " bytes of disk space are free for a table snapshot", space);
    }
    TRY(kv_snapshot_writer_flush(&save->writer, reterr));
    if (save->is_last) {
        TRY(kv_snapshot_writer_finish(&save->writer, &snapshot->position, reterr));
        snapshot->bytes = (uint64_t)save->writer.bytes;
    }
    return PYR_OK;
}

/* The last job closes the file itself, so that the next save cannot overlap with that. */
static void run_save(struct task *task)
{
    struct snapshot_save *save = (struct snapshot_save *)task;
    struct pyr_error *error = &save->snapshot.error;

    if (error->code != PYR_OK || write_block(save, error) != PYR_OK || save->is_last) {
        close_writer(task);
    }
}

static enum task_result copy_block(struct task *task)
{
    struct snapshot_save *save = (struct snapshot_save *)task;
    struct table_snapshot *snapshot = &save->snapshot;
    const struct table_host *table = snapshot->table;
    ASSERT(save->writer.table == table->engine.table); /* TBL-6 */

    if (snapshot->error.code == PYR_OK &&
        kv_snapshot_writer_fill(&save->writer, &save->is_last, &snapshot->error) == PYR_OK) {
        snapshot->position.offset_end = table->published.raw;
        snapshot->position.epoch = epoch_before(table, table->published.raw);
    }
    return task_job(task, run_save);
}

/* A failed save is not retried as a task: a disk that lacks space would be filled over and over. */
static enum task_result finish_block(struct task *task)
{
    const struct snapshot_save *save = (struct snapshot_save *)task;
    const struct table_snapshot *snapshot = &save->snapshot;
    struct hosted_partition *hosted = task->hosted;

    if (snapshot->error.code != PYR_OK) {
        health_on_job(task->broker, &hosted->id, task->kind->activity, snapshot->error.message);
        broker_log_failure(
            task->broker, "table_snapshot_failed",
            "cannot save a snapshot of table '%s', so a restart will take longer: %s", hosted->name,
            snapshot->error.message);
    } else if (save->is_last) {
        health_on_job(task->broker, &hosted->id, task->kind->activity, nullptr);
        snapshot->table->snapshot_bytes = snapshot->bytes;
        snapshot->table->snapshot_version = snapshot->position.offset;
    } else {
        return TASK_REPEAT;
    }
    hosted_wake(hosted); /* The next snapshot may be due already. */
    return TASK_DONE;
}

static const struct task_kind snapshot_save_task = {
    .activity = "table snapshot",
    .scope = TASK_SCOPE_REPLICA,
    .bytes = sizeof(struct snapshot_save),
    .steps = {copy_block, finish_block},
    .stop = stop_snapshot,
    .close = close_writer,
};

int64_t table_snapshot_space_bytes(const struct table_host *table)
{
    struct kv_table_stat stat = {0};

    if (table->engine.table) {
        kv_table_stat(table->engine.table, &stat);
    }
    return SPACE_FACTOR * (int64_t)stat.bytes;
}

static bool is_snapshot_due(const struct table_host *table)
{
    const struct replica_status status = replica_status(table->hosted->replica);
    bool is_consistent = table->published.raw >= MAX(status.cleaned->end, table->consistent_from);
    uint64_t interval_bytes = MIN((uint64_t)STATE_SAVE_BYTES, table->memory.bytes_max / 2);

    return !table->snapshot && table->state == TABLE_RUNNING && !status.is_inline &&
           !table->memory.is_unadmitted && is_consistent &&
           !replica_is_damaged(table->hosted->replica) &&
           table->unsaved_bytes >= MAX(table->snapshot_bytes, interval_bytes);
}

void table_snapshot_save_if_due(struct table_host *table)
{
    if (!is_snapshot_due(table)) {
        return;
    }
    table->unsaved_bytes = 0; /* A failed save is retried only after another full interval. */
    struct snapshot_save *save = start_snapshot(&snapshot_save_task, table);
    if (!save) {
        return;
    }
    struct table_snapshot *snapshot = &save->snapshot;
    struct kv_table_stat stat;
    kv_table_stat(table->engine.table, &stat);
    snapshot->bytes = stat.bytes;
    struct table_position end = MUTANT(table_snapshot_passes_open)
                                    ? table->published
                                    : kv_pending_stable(&table->engine, table->published);
    snapshot->position = (struct kv_snapshot_position){
        .log = table->hosted->id,
        .offset_start = partition_record_bounds(table->hosted->partition).start.value,
        .offset = end.version,
        .internal_count = (uint32_t)(end.raw - end.version)};
    dir_path(table->hosted->broker->node->dir, table->hosted->name, save->dir);
    IGNORE_ERROR(kv_snapshot_writer_open(&save->writer, table->engine.table, table->slot,
                                         snapshot->path, &snapshot->error),
                 "the snapshot keeps the error");
    save->writer.offset = end.version;
    save->writer.block_bytes = COPY_BYTES;
}

/* -- The mark of an unadmitted table -- */

/* A failed write is not retried. Without the mark, a restart gives the table the higher memory
 * limit of admitted records. */
static void run_mark(struct task *task)
{
    const struct snapshot_mark *mark = (struct snapshot_mark *)task;
    struct io *io = task->broker->io;

    if (mark->is_wanted) {
        IGNORE_ERROR(segment_file_replace(io, mark->dir, SEGMENT_TABLE_FILE_NAME,
                                          bytes_of_text(UNADMITTED_MARK), nullptr),
                     "the table only gets a higher limit after a restart");
    } else if (io_remove(io, mark->snapshot.path) == 0) {
        IGNORE_ERROR(io_sync_dir(io, mark->dir),
                     "a mark that returns after a crash is removed again");
    }
}

static enum task_result write_mark(struct task *task)
{
    return task_job(task, run_mark);
}

static enum task_result finish_mark(struct task *task)
{
    const struct snapshot_mark *mark = (struct snapshot_mark *)task;

    mark->snapshot.table->is_marked = mark->is_wanted;
    mark->snapshot.table->snapshot_bytes = 0;
    hosted_wake(task->hosted);
    return TASK_DONE;
}

static const struct task_kind snapshot_mark_task = {
    .activity = "saving the build state of a table",
    .scope = TASK_SCOPE_REPLICA,
    .bytes = sizeof(struct snapshot_mark),
    .steps = {write_mark, finish_mark},
    .stop = stop_snapshot,
};

void table_snapshot_update_mark(struct table_host *table)
{
    if (table->is_marked == table->memory.is_unadmitted || table->snapshot ||
        table->state == TABLE_NEW || !table->settings.is_enabled) {
        return;
    }
    struct snapshot_mark *mark = start_snapshot(&snapshot_mark_task, table);
    if (mark) {
        mark->is_wanted = table->memory.is_unadmitted;
        dir_path(table->hosted->broker->node->dir, table->hosted->name, mark->dir);
    }
}

/* -- Loading -- */

static void run_load(struct task *task)
{
    struct snapshot_load *load = (struct snapshot_load *)task;
    struct table_snapshot *snapshot = &load->snapshot;
    struct pyr_error *error = &snapshot->error;
    struct kv_snapshot_reader reader;
    struct io_stat stat;

    load->is_marked = io_stat(task->broker->io, snapshot->path, &stat) == 0 &&
                      stat.bytes == (int64_t)strlen(UNADMITTED_MARK);
    if (load->is_marked) {
        err_fill(error, PYR_ERR_NOT_FOUND, "the table has no snapshot yet");
        return;
    }
    if (kv_snapshot_reader_open(&reader, task->broker->io, snapshot->path, error) != PYR_OK) {
        return;
    }
    snapshot->position = reader.header.position;
    snapshot->bytes = (uint64_t)reader.header.bytes;
    table_memory_refresh(&load->memory, load->engine.table);
    if (kv_snapshot_reader_load(&reader, load->engine.table, error) == PYR_OK) {
        IGNORE_ERROR(kv_engine_build_indexes(&load->engine, error), "the snapshot keeps the error");
    }
    table_memory_update(&load->memory, load->engine.table);
    kv_snapshot_reader_close(&reader);
}

static enum task_result read_snapshot(struct task *task)
{
    return task_job(task, run_load);
}

static bool matches_log(const struct table_host *table, const struct kv_snapshot_position *position)
{
    const struct hosted_partition *hosted = table->hosted;

    return log_id_equal(&position->log, &hosted->id) &&
           position->offset + position->internal_count <= position->offset_end &&
           position->offset_start == partition_record_bounds(hosted->partition).start.value &&
           position->offset_end <= replica_status(hosted->replica).end &&
           position->epoch == epoch_before(table, position->offset_end);
}

/* Wait until the log has committed all that the snapshot relies on. Until then, the log may still
 * be truncated, so each run compares the two again. */
static enum task_result await_snapshot_commit(struct task *task)
{
    struct table_snapshot *snapshot = (struct table_snapshot *)task;
    struct hosted_partition *hosted = task->hosted;

    if (((struct snapshot_load *)task)->is_marked) {
        snapshot->table->is_marked = true;
        snapshot->table->memory.is_unadmitted = true;
        snapshot->table->unadmitted_end = replica_status(hosted->replica).end;
    }
    const struct epoch_table *epochs = replica_status(hosted->replica).epochs;
    if (snapshot->error.code == PYR_OK &&
        epochs_is_forgotten(epochs, snapshot->position.offset_end)) {
        err_fill(&snapshot->error, PYR_ERR_CONDITION,
                 "the table snapshot is too old to be compared with the log");
    }
    if (snapshot->error.code == PYR_OK && !matches_log(snapshot->table, &snapshot->position)) {
        err_fill(&snapshot->error, PYR_ERR_CONDITION, "the table snapshot does not match the log");
    }
    if (snapshot->error.code == PYR_OK) {
        bool is_committed =
            snapshot->position.offset_end <= replica_status(hosted->replica).committed;
        return is_committed ? TASK_NEXT : task_await_partition(task);
    }
    if (snapshot->error.code != PYR_ERR_NOT_FOUND) {
        broker_log_warning(task->broker, "table_snapshot_ignored",
                           "rebuilding table '%s' from its whole log: %s", hosted->name,
                           snapshot->error.message);
    }
    hosted_wake(hosted);
    return TASK_DONE;
}

static enum task_result adopt_engine(struct task *task)
{
    struct snapshot_load *load = (struct snapshot_load *)task;
    const struct kv_snapshot_position *position = &load->snapshot.position;
    struct table_host *table = load->snapshot.table;
    ASSERT(table->state == TABLE_LOADING && !table->engine.table); /* TBL-6 */

    table->state = TABLE_RUNNING;
    table->engine = load->engine;
    load->engine = (struct kv_engine){0};
    table->applied =
        (struct table_position){position->offset + position->internal_count, position->offset};
    table->published = table->applied;
    table->consistent_from = position->offset_end;
    table->history_version = position->offset;
    table->applier.cleaned_to = 0;
    table->snapshot_bytes = load->snapshot.bytes;
    table->snapshot_version = position->offset;
    /* Move the engine's charge to the table. */
    table_memory_update(&load->memory, nullptr);
    table_memory_accept_all(&table->memory);
    table_memory_refresh(&table->memory, table->engine.table);
    hosted_wake(task->hosted);
    return TASK_DONE;
}

static void clear_load(struct task *task)
{
    struct snapshot_load *load = (struct snapshot_load *)task;

    kv_engine_deinit(&load->engine);
    table_memory_update(&load->memory, nullptr);
}

static const struct task_kind snapshot_load_task = {
    .activity = "loading a table snapshot",
    .scope = TASK_SCOPE_REPLICA,
    .bytes = sizeof(struct snapshot_load),
    .steps = {read_snapshot, await_snapshot_commit, adopt_engine},
    .stop = stop_snapshot,
    .clear = clear_load,
};

void table_snapshot_load(struct table_host *table)
{
    struct snapshot_load *load = start_snapshot(&snapshot_load_task, table);
    ASSERT(table->state == TABLE_RUNNING && table->applied.raw == 0);

    if (load) {
        load->memory = table->memory;
        table->memory.key_bytes = 0; /* The charge moves with the engine. */
        table->memory.charged_bytes = 0;
        table->memory.value_bytes = 0;
        load->engine = table->engine;
        table->engine = (struct kv_engine){0};
        table->state = TABLE_LOADING;
    }
}
