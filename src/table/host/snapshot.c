/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Saves and loads the snapshots of a served table (kv/snapshot_format.h), so that a restart applies
 * only the tail of the log.
 *
 * A snapshot is saved once the log has grown by the size of the previous one. The shard copies one
 * block of entries at a time, and a job writes it, so no other thread ever reads a table in use. To
 * load a snapshot, a job takes the empty engine away from the table and fills it.
 *
 * A snapshot relies on the log up to the position at which its last block was copied. It is used
 * once that position is committed, and only if the log has the same leader epoch there. If
 * compaction has purged tombstones that follow the snapshot, the applier starts over (CMP-1).
 *
 * A snapshot has no pending writes. It ends where the oldest open transaction starts, so that the
 * replay finds them again.
 */
#include <inttypes.h>

#include "base/mutant.h"
#include "kv/snapshot_format.h"
#include "table/host/table.h"

enum {
    COPY_BYTES = 256 << 10, /* Copying a block of this size takes the shard about a millisecond. */
    SPACE_FACTOR = 2, /* A save needs this many times the table's memory in free disk space. */
};

/* A save or a load in progress. */
struct table_snapshot {
    struct io_job job;
    struct hosted_partition *hosted;
    struct table_host *table; /* NULL once canceled. */
    struct io *io;
    char dir[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    struct kv_snapshot_position position;
    struct kv_snapshot_writer writer;
    struct kv_engine engine;    /* The engine that is being loaded. */
    struct table_memory memory; /* The memory that `engine` uses. */
    uint64_t bytes;             /* The size of the file, or an estimate until it is known. */
    bool is_running;
    bool is_last; /* The job writes the last block, or gives up. */
    struct pyr_error error;
};

static int32_t epoch_before(const struct table_host *table, int64_t offset)
{
    return epochs_before(replica_status(table->hosted->replica).epochs, offset);
}

static struct table_snapshot *snapshot_create(struct table_host *table)
{
    struct io *io = table->hosted->broker->io;
    struct table_snapshot *snapshot =
        io_alloc(io, sizeof *snapshot, _Alignof(struct table_snapshot));

    if (snapshot) {
        snapshot->hosted = table->hosted;
        snapshot->table = table;
        snapshot->io = io;
        snapshot->memory = (struct table_memory){.pool = table->memory.pool,
                                                 .topic_bytes_max = table->memory.topic_bytes_max};
        dir_path(table->hosted->broker->node->dir, table->hosted->name, snapshot->dir);
        segment_path_join(snapshot->path, snapshot->dir, SEGMENT_TABLE_FILE_NAME);
    }
    table->snapshot = snapshot;
    return snapshot;
}

static void snapshot_free(struct table_snapshot *snapshot)
{
    if (snapshot->table) {
        snapshot->table->snapshot = NULL;
    }
    kv_engine_deinit(&snapshot->engine);
    table_memory_update(&snapshot->memory, NULL);
    io_free(snapshot->io, snapshot);
}

static void snapshot_start_job(struct table_snapshot *snapshot,
                               void (*run)(struct io_job *job),
                               void (*done)(struct io_job *job))
{
    snapshot->job = (struct io_job){.run = run, .done = done, .ctx = snapshot, .is_bulk = true};
    snapshot->is_running = true;
    snapshot->hosted->pending_reads++;
    io_job_start(snapshot->hosted->broker->loop, &snapshot->job);
}

static void snapshot_end_job(struct table_snapshot *snapshot)
{
    snapshot->is_running = false;
    snapshot->hosted->pending_reads--;
    hosted_wake(snapshot->hosted);
}

void table_snapshot_cancel(struct table_host *table)
{
    if (table->snapshot && table->snapshot->is_running) {
        table->snapshot->table = NULL;
        table->snapshot = NULL;
    } else if (table->snapshot) {
        snapshot_free(table->snapshot);
    }
}

/* -- Saving -- */

static void save_run(struct io_job *job)
{
    struct table_snapshot *save = job->ctx;
    uint64_t space = 0;

    if (save->error.code == PYR_OK && !save->writer.file &&
        io_space(save->io, save->dir, &space) == 0 && space < SPACE_FACTOR * save->bytes) {
        (void)err_set(&save->error, PYR_ERR_DISK_FULL,
                      "only %" PRIu64 " bytes of disk space are free for a table snapshot", space);
    }
    if (save->error.code == PYR_OK &&
        kv_snapshot_writer_flush(&save->writer, &save->error) == PYR_OK && save->is_last) {
        (void)!kv_snapshot_writer_finish(&save->writer, &save->position, &save->error);
    }
    save->is_last = save->is_last || save->error.code != PYR_OK;
    if (save->is_last) {
        save->bytes = (uint64_t)save->writer.bytes;
        kv_snapshot_writer_close(&save->writer);
    }
}

static void save_done(struct io_job *job);

/* Copy the next block and start writing it. If the save has failed, the job only cleans up. */
static void save_next(struct table_snapshot *save)
{
    const struct table_host *table = save->table;

    if (!table || save->hosted->is_closing) {
        (void)err_set(&save->error, PYR_ERR_CLOSED, "the table was closed");
    } else if (save->error.code == PYR_OK &&
               kv_snapshot_writer_fill(&save->writer, &save->is_last, &save->error) == PYR_OK) {
        save->position.offset_end = table->published.raw;
        save->position.epoch = epoch_before(table, table->published.raw);
    }
    snapshot_start_job(save, save_run, save_done);
}

static void save_done(struct io_job *job)
{
    struct table_snapshot *save = job->ctx;

    snapshot_end_job(save);
    if (!save->is_last) {
        save_next(save);
        return;
    }
    if (save->table && save->error.code == PYR_OK) {
        health_on_job(save->hosted->broker, &save->hosted->id, "table snapshot", NULL);
        save->table->snapshot_bytes = save->bytes;
        save->table->snapshot_version = save->position.offset;
    } else if (save->table && save->error.code != PYR_ERR_CLOSED) {
        health_on_job(save->hosted->broker, &save->hosted->id, "table snapshot",
                      save->error.message);
        broker_log_failure(
            save->hosted->broker, "table_snapshot_failed",
            "cannot save a snapshot of table '%s', so a restart will take longer: %s",
            save->hosted->name, save->error.message);
    }
    snapshot_free(save);
}

void table_snapshot_save_if_due(struct table_host *table)
{
    const struct replica_status status = replica_status(table->hosted->replica);
    if (table->snapshot || !table->engine.table || status.is_inline ||
        table->published.raw < status.cleaned->end ||
        table->published.raw < table->consistent_from ||
        table->unsaved_bytes < table->snapshot_bytes ||
        (table->unsaved_bytes < STATE_SAVE_BYTES &&
         table->unsaved_bytes < table->memory.bytes_max / 2)) {
        return;
    }
    table->unsaved_bytes = 0; /* A failed save is retried only after another full interval. */
    struct table_snapshot *save = snapshot_create(table);
    if (!save) {
        return;
    }
    struct kv_table_stat stat;
    kv_table_stat(table->engine.table, &stat);
    save->bytes = stat.bytes;
    struct table_position end = MUTANT(table_snapshot_passes_open)
                                    ? table->published
                                    : kv_pending_stable(&table->engine, table->published);
    save->position = (struct kv_snapshot_position){
        .log = table->hosted->id,
        .offset_start = partition_record_bounds(table->hosted->partition).start.value,
        .offset = end.version,
        .internal_count = (uint32_t)(end.raw - end.version)};
    (void)!kv_snapshot_writer_open(&save->writer, table->engine.table, table->slot, save->path,
                                   &save->error);
    save->writer.offset = end.version;
    save->writer.block_bytes = COPY_BYTES;
    save_next(save);
}

/* -- Loading -- */

static void load_run(struct io_job *job)
{
    struct table_snapshot *load = job->ctx;
    struct kv_snapshot_reader reader;

    if (kv_snapshot_reader_open(&reader, load->io, load->path, &load->error) != PYR_OK) {
        return;
    }
    load->position = reader.header.position;
    load->bytes = (uint64_t)reader.header.bytes;
    table_memory_update(&load->memory, load->engine.table);
    if (kv_snapshot_reader_load(&reader, load->engine.table, &load->error) == PYR_OK) {
        (void)!kv_engine_build_indexes(&load->engine, &load->error);
    }
    table_memory_update(&load->memory, load->engine.table);
    kv_snapshot_reader_close(&reader);
}

static void load_done(struct io_job *job)
{
    struct table_snapshot *load = job->ctx;

    snapshot_end_job(load);
    if (!load->table) {
        snapshot_free(load);
    }
}

void table_snapshot_load(struct table_host *table)
{
    struct table_snapshot *load = snapshot_create(table);

    if (load) {
        load->engine = table->engine;
        table->engine = (struct kv_engine){0};
        snapshot_start_job(load, load_run, load_done);
    }
}

bool table_snapshot_is_loading(struct table_host *table)
{
    struct table_snapshot *load = table->snapshot;

    if (!load || load->job.run != load_run || load->is_running) {
        return load && load->job.run == load_run;
    }
    const struct replica_status status = replica_status(table->hosted->replica);
    const struct kv_snapshot_position *position = &load->position;
    int64_t raw = position->offset + position->internal_count;
    if (load->error.code == PYR_OK &&
        (!log_id_equal(&position->log, &table->hosted->id) || raw > position->offset_end ||
         position->offset_start != partition_record_bounds(table->hosted->partition).start.value ||
         position->offset_end > status.end ||
         position->epoch != epoch_before(table, position->offset_end))) {
        (void)err_set(&load->error, PYR_ERR_CONDITION, "the table snapshot does not match the log");
    }
    if (load->error.code == PYR_OK && position->offset_end > status.committed) {
        return true;
    }
    if (load->error.code == PYR_OK) {
        table->engine = load->engine;
        load->engine = (struct kv_engine){0};
        table->applied = (struct table_position){raw, position->offset};
        table->published = table->applied;
        table->consistent_from = position->offset_end;
        table->history_version = position->offset;
        table->memory.accepted_bytes = UINT64_MAX;
        table->applier.cleaned_to = 0;
        table->snapshot_bytes = load->bytes;
        table->snapshot_version = position->offset;
    } else if (load->error.code != PYR_ERR_NOT_FOUND) {
        broker_log_warning(table->hosted->broker, "table_snapshot_ignored",
                           "rebuilding table '%s' from its whole log: %s", table->hosted->name,
                           load->error.message);
    }
    snapshot_free(load);
    return false;
}
