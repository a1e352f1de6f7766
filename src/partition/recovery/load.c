/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/recovery/load.h"

#include <errno.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "partition/cleanup/internal.h"
#include "partition/log/internal.h"
#include "partition/log/wal_cursor.h"
#include "partition/recovery/recovery.h"
#include "partition/replica/internal.h"
#include "partition/shard/flushed_config.h"
#include "segment/install.h"
#include "segment/mirror.h"
#include "segment/rebuild_index.h"
#include "segment/recovery/recover.h"
#include "segment/repair/mirror_repair.h"
#include "segment/repair/reassemble.h"
#include "segment/repair/repair.h"
#include "segment/repair/salvage.h"
#include "segment/state_file.h"

/* Add the recovery statistics of one log, @found, to @report. Leave out the bytes that were
 * truncated from its segments, because WAL replay restores those. */
static void report_add(struct shard_report *report, const struct segment_report *found)
{
    report->segments += found->segments;
    report->batches += found->batches;
    report->records += found->records;
    report->bytes_scanned += found->bytes_scanned;
    report->indexes_rebuilt += found->indexes_rebuilt;
    report->quarantined += found->quarantined;
}

/* Call when the last disk block that the checkpoint covers differs between the segment file and the
 * checkpoint's own copy in @state. Set *@ret_is_newer if the segment file has the valid version.
 * That is so if the segment was repaired from a peer, compacted or reconstructed after the
 * checkpoint. @is_whole says that the block could be read completely. Fails only in a shortage,
 * which leaves the question open. */
static enum pyr_err check_tail(struct io *io,
                               const char *dir,
                               const struct log_state *state,
                               bool is_whole,
                               bool *ret_is_newer,
                               struct pyr_error *reterr)
{
    const struct segment_identity identity = {.log = state->id, .offset_base = state->segment_base};
    const struct digest_entry end = {.offset = state->offset_end,
                                     .position = state->segment_position,
                                     .digest = state->digest};
    enum segment_status status;
    struct segment_info info;

    if (state->is_replicated && is_whole) {
        enum pyr_err err = segment_tail_verify(io, dir, &identity, &end, reterr);
        if (err == PYR_OK || err_is_shortage(err)) {
            *ret_is_newer = err == PYR_OK;
            return err;
        }
    }
    enum pyr_err err = segment_probe(io, dir, &identity, &status, &info, reterr);
    *ret_is_newer = err == PYR_OK && (segment_is_lost(&info) || info.is_cleaned);
    return err_is_shortage(err) ? err : PYR_OK;
}

/* Restore the segment's partly filled last disk block, which a later append may have torn, from the
 * copy in the checkpoint file. */
static enum pyr_err partition_tail_restore(struct partition *partition,
                                           const struct log_state *state,
                                           struct pyr_error *reterr)
{
    struct io *io = partition->shard->io;
    char dir[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    ASSERT(state->tail.count < BLOCK_BYTES);
    partition->flush.tail_bytes = (uint32_t)state->tail.count;
    if (state->tail.count == 0) {
        return PYR_OK;
    }
    ASSERT(partition->flush.tail);
    memcpy(partition->flush.tail, state->tail.data, state->tail.count);
    dir_path(partition->shard->dir, partition->name, dir);
    segment_log_path(path, dir, state->segment_base);
    struct io_file *file = nullptr;
    uint32_t flags = IO_OPEN_READ | IO_OPEN_WRITE;
    if (state->tail.count == state->segment_position && state->offset_start < state->offset_end) {
        /* The segment is so short that the checkpoint's copy of its last block is the whole file,
         * so recreate the file if it is missing. */
        flags |= IO_OPEN_CREATE;
    }
    int error = io_open(io, path, flags, &file);
    if (error == ENOENT) {
        return PYR_OK; /* segment_log_open() reports the missing file. */
    }
    uint8_t found[BLOCK_BYTES];
    size_t count = 0;
    int64_t position = (int64_t)state->segment_position - (int64_t)state->tail.count;
    if (error == 0) {
        struct bytes_mut span = {found, state->tail.count};
        error = io_read_whole(io, file, span, position, &count);
    }
    bool is_torn = error == 0 && !bytes_equal(state->tail, (struct bytes){found, count});
    bool is_newer = false;
    if (is_torn) {
        enum pyr_err err =
            check_tail(io, dir, state, count == state->tail.count, &is_newer, reterr);
        if (err != PYR_OK) {
            io_close(io, file);
            return err;
        }
    }
    if (is_newer) {
        memcpy(partition->flush.tail, found, count);
        is_torn = false;
    }
    if (is_torn) {
        error = io_write_whole(io, file, state->tail, position, false);
    }
    if (is_torn && error == 0) {
        error = io_sync(io, file);
    }
    io_close(io, file);
    return err_check_errno(reterr, error, "log '%s': cannot check or repair the end of '%s'",
                           partition->name, path);
}

/* Return whether no other replica could supply the segments of the log @state. */
static bool is_only_copy(const struct shard *shard, const struct log_state *state)
{
    return state->is_only_copy || !state->is_replicated || shard->dir->is_only_node;
}

/* Copy the segment boundaries and leader epochs from the checkpoint entry @state to @claim.
 * Recovery needs them to rebuild lost segment files. The caller must free *@ret_epochs. Returns
 * false if out of memory. */
static bool add_boundaries(struct io *io,
                           const struct log_state *state,
                           struct recovery_point *claim,
                           struct segment_epoch **ret_epochs)
{
    if (!state->has_boundaries) {
        return true;
    }
    claim->boundaries[BOUNDARY_FIRST] = state->first;
    claim->boundaries[BOUNDARY_UNCOMPACTED] = state->uncompacted;
    if (claim->has_end_digest) {
        claim->boundaries[BOUNDARY_END] =
            (struct digest_entry){.offset = state->offset_end,
                                  .digest = state->digest,
                                  .clock_ms = state->clock_ms,
                                  .internal_count = state->internal_count,
                                  .epoch = state->epoch_last};
    }
    struct segment_epoch *epochs = io_alloc(io, ((size_t)state->epoch_count + 1) * sizeof *epochs,
                                            alignof(struct segment_epoch));
    if (!epochs) {
        return false;
    }
    for (uint32_t index = 0; index < state->epoch_count; index++) {
        epochs[index] = checkpoint_entry_epoch(state, index);
    }
    claim->epochs = *ret_epochs = epochs;
    claim->epoch_count = state->epoch_count;
    return true;
}

/* Return the log's next intact batch from the WAL, or an empty one at the end. This is the `next`
 * callback of struct segment_copies, and @ctx is a struct wal_cursor. */
static enum pyr_err next_wal_copy(void *ctx,
                                  struct intact_batch *ret_batch,
                                  struct pyr_error *reterr)
{
    struct wal_cursor *cursor = ctx;
    struct batch_header header;

    while (wal_cursor_next(cursor)) {
        const struct wal_entry *append = &cursor->append;
        if (batch_read_verified(append->parts[0], &header, nullptr) == PYR_OK) {
            *ret_batch = (struct intact_batch){.data = append->parts[0],
                                               .offset = header.base_offset,
                                               .offset_end = batch_offset_end(&header),
                                               .has_internal_bits = true,
                                               .internal_bits = append->internal_count};
            return PYR_OK;
        }
    }
    if (err_is_shortage(cursor->error.code)) {
        return err_set(reterr, cursor->error.code, "%s", cursor->error.message);
    }
    *ret_batch = (struct intact_batch){0};
    return PYR_OK;
}

static void rewind_wal_copies(void *ctx)
{
    wal_cursor_close(ctx);
}

/* Return a cursor over the appends of @log in the WAL of @shard. */
static struct wal_cursor cursor_of_log(const struct shard *shard, struct log_id log)
{
    return (struct wal_cursor){.dir = shard->dir, .shard = shard->options.index, .log = log};
}

/* Find out whether the WAL alone can restore the log of @load. Fails only in a shortage. */
static enum pyr_err wal_has_whole_log(struct log_load *load, bool *ret_has)
{
    struct wal_cursor cursor = cursor_of_log(load->shard, load->state.id);
    struct intact_batch batch = {0};
    int64_t end = 0;

    enum pyr_err err = next_wal_copy(&cursor, &batch, &load->error);
    while (err == PYR_OK && batch.data.count > 0 && batch.offset <= end) {
        end = batch.offset_end;
        err = next_wal_copy(&cursor, &batch, &load->error);
    }
    wal_cursor_close(&cursor);
    *ret_has = end >= load->state.offset_end && load->state.cleaned_to == 0;
    return err;
}

/* Open the segments of @partition up to the recovery point in @state. */
static enum pyr_err partition_segments_open(struct partition *partition,
                                            const struct log_state *state,
                                            struct segment_report *ret_found,
                                            struct pyr_error *reterr)
{
    ASSERT(state->offset_start <= state->offset_end);

    struct shard *shard = partition->shard;
    char dir[PATH_BYTES_MAX];
    dir_path(shard->dir, partition->name, dir);
    const struct segment_log_options options = {
        .io = shard->io,
        .files = &shard->files,
        .dir = dir,
        .log = partition->id,
        .segment_bytes_max = retention_limit(partition->options.segment_bytes),
        .segment_age_max_ms = retention_limit(partition->options.segment_age_ms),
        .epochs_max = shard->options.epochs_max,
        .use_mmap = partition->options.use_mmap,
        .guard = shard->options.map_guard,
    };
    bool is_restarted = state->is_replicated && state->offset_end > 0 &&
                        state->offset_start == state->offset_end &&
                        state->segment_base == state->offset_end && state->segment_position == 0;
    struct wal_cursor cursor = cursor_of_log(shard, partition->id);
    const struct segment_copies copies = {&cursor, next_wal_copy, rewind_wal_copies};
    struct recovery_point claim = {
        .offset_start = state->offset_start,
        .offset_end = state->offset_end,
        .is_reset = is_restarted,
        .has_end_digest = state->offset_end > 0,
        .may_repair = true,
        .is_only_copy = is_only_copy(shard, state),
        .has_damage = state->has_boundaries && state->damage_offset >= 0,
        .position = state->segment_position,
        .segment_base = state->segment_base,
        .copies = &copies,
        .cleaned_to = state->cleaned_to,
        .versions = state->versions,
        .has_no_dir = partition->is_inline,
        .keeps_tail = shard->is_recovering && !MUTANT(bypass_cut_at_startup),
        .digest = state->digest,
        .epoch = state->epoch_last,
        .internal_count = state->internal_count,
        .timestamp_max = state->timestamp_max,
        .clock_ms = state->is_replicated ? 0 : state->clock_ms,
        .has_empty_segment = !state->is_replicated && state->offset_end > 0 &&
                             state->segment_base == state->offset_end,
    };
    struct segment_epoch *epochs = nullptr;
    if (!add_boundaries(shard->io, state, &claim, &epochs)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening log '%s'",
                       partition->name);
    }
    enum pyr_err err = segment_log_open(&options, &claim, ret_found, &partition->segments, reterr);
    io_free(shard->io, epochs);
    TRY_WRAP(err, reterr, "log '%s'", partition->name);
    return PYR_OK;
}

/* Allocate a partition from its checkpoint entry @state. */
static struct partition *partition_alloc(struct shard *shard, const struct log_state *state)
{
    ASSERT(state->offset_start <= state->offset_end);

    struct partition *partition = io_alloc(shard->io, sizeof *partition, alignof(struct partition));
    if (!partition) {
        return nullptr;
    }
    partition->is_inline = state->is_inline;
    partition->flush.tail = state->is_inline ? nullptr : io_alloc(shard->io, BLOCK_BYTES, 16);
    if (!partition->flush.tail && !state->is_inline) {
        io_free(shard->io, partition);
        return nullptr;
    }
    partition->shard = shard;
    partition->id = state->id;
    memcpy(partition->name, state->name, sizeof partition->name);
    partition->options = (struct partition_options){.is_cached = true};
    partition->is_replicated = state->is_replicated;
    enum own_topic topic = dir_own_topic(shard->dir, state->name);
    partition->holds_node_state = topic != OWN_TOPIC_NONE;
    partition->is_metadata = own_topic_is_metadata(topic);
    partition->epoch = state->promised_epoch;
    partition->epoch_durable = state->promised_epoch;
    partition->entry_number = state->entry_number;
    partition->entry_checkpointed = state->entry_number;
    partition->clock.newest_ms = state->clock_ms;
    partition->flush.clock_written_ms = state->clock_ms;
    partition->flush.clock_synced_ms = state->clock_ms;
    partition->offset_start = state->offset_start;
    partition->record_start = state->record_start;
    partition->compaction.retaining_to = state->retaining_to;
    partition->compaction.retaining_since_ms = state->retaining_since_ms;
    partition->compaction.tombstones_retaining_to =
        state->retaining_to - state->retaining_marker_span;
    partition->compaction.tombstones_end = state->tombstones_end;
    partition->compaction.markers_end = state->markers_end;
    int64_t kept_end = MAX(state->tombstones_end, state->markers_end);
    partition->compaction.owes_purge = kept_end > 0 && kept_end <= state->purged_to;
    int64_t tombstone_purge = state->purged_to - state->purged_marker_span;
    cleaned_on_install(partition, state->cleaned_to, state->purged_to, tombstone_purge);
    partition->checkpoint.written = (struct checkpoint_marks){.start = state->offset_start,
                                                              .segment = state->segment_base,
                                                              .purge = state->purged_to,
                                                              .tombstone_purge = tombstone_purge};
    partition->checkpoint.durable = partition->checkpoint.written;
    peer_acks_store(partition, state->peer_acks);
    partition->previous_log_end = state->previous_log_end;
    partition->tier_mark = state->tier_mark;
    partition->checkpoint.relaxed_ack =
        (struct partition_relaxed_ack){.is_wanted = state->has_relaxed_acks,
                                       .is_written = state->has_relaxed_acks,
                                       .is_saved = state->has_relaxed_acks};
    partition->has_removal = true; /* Opening may have marked segments for removal. */
    partition->damage_segment = -1;
    partition->damage_offset = -1;
    return partition;
}

/* Read the last, partly filled disk block of the synced log data; checkpoints store a copy of
 * it. */
static enum pyr_err partition_tail_read(struct partition *partition, struct pyr_error *reterr)
{
    struct io *io = partition->shard->io;
    struct segment_end end = segment_log_synced(partition->segments);
    char dir[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    size_t count = 0;

    partition->flush.tail_bytes = end.bytes % BLOCK_BYTES;
    if (partition->flush.tail_bytes == 0) {
        return PYR_OK;
    }
    dir_path(partition->shard->dir, partition->name, dir);
    segment_log_path(path, dir, end.segment);
    struct bytes_mut tail = {partition->flush.tail, partition->flush.tail_bytes};
    int error =
        io_path_read(io, path, tail, (int64_t)end.bytes - partition->flush.tail_bytes, &count);
    if (error != 0 || count != partition->flush.tail_bytes) {
        return err_set_errno(reterr, error != 0 ? error : EIO, "cannot read the end of '%s'", path);
    }
    return PYR_OK;
}

/* If a crash interrupted the switch to segments copied from other replicas
 * (segment/install.h), finish it, update the log state that was read from the checkpoint,
 * and set *@ret_is_found. */
static enum pyr_err install_recover(struct log_load *load, bool *ret_is_found)
{
    struct log_state *state = &load->state;
    struct segment_manifest manifest;
    char dir[PATH_BYTES_MAX];

    dir_path(load->shard->dir, state->name, dir);
    enum pyr_err err = segment_install_finish(load->shard->io, dir, &manifest, &load->error);
    *ret_is_found = err == PYR_OK;
    if (err != PYR_OK) {
        return err == PYR_ERR_NOT_FOUND ? PYR_OK : err;
    }
    const struct digest_entry *end = &manifest.end;
    if (state->offset_end < end->offset) {
        /* The install has replaced the whole log, so its earlier WAL entries are obsolete. */
        state->entry_number = MAX(manifest.entry_number, state->entry_number);
        state->has_boundaries = true;
        state->first = manifest.start;
        state->uncompacted = *end;
        state->epoch_count = 0;
        state->timestamp_max = 0;
        state->damage_offset = -1;
        state->cached = (struct bytes){0};
        state->config_batch = (struct bytes){0};
        state->offset_end = end->offset;
        state->digest = end->digest;
        state->internal_count = end->internal_count;
        state->epoch_last = end->epoch;
        state->clock_ms = end->clock_ms;
    }
    if (state->offset_end == end->offset) {
        state->segment_base = end->offset;
        state->segment_position = 0;
        state->tail = (struct bytes){0};
    }
    state->offset_start = MAX(manifest.offset_start, state->offset_start);
    state->record_start = record_offset_max(manifest.record_start, state->record_start);
    state->versions = (struct bytes){0}; /* They describe the segments that were replaced. */
    state->is_replicated = true;
    state->cleaned_to = manifest.cleaned_to;
    state->purged_to = manifest.purged_to;
    state->purged_marker_span = manifest.purged_to - manifest.tombstones_purged_to;
    return PYR_OK;
}

/* When its state was last saved, the log of @load was so small that it had no directory
 * (`is_inline`). If it has a directory now, clear `is_inline`, so that it is opened like any other
 * log. The flag stays set if a crash interrupted the creation of the directory. */
static enum pyr_err inline_recover(struct log_load *load)
{
    struct io *io = load->shard->io;
    char dir[PATH_BYTES_MAX];
    struct segment_metadata metadata;

    dir_path(load->shard->dir, load->state.name, dir);
    enum pyr_err err = segment_log_identify(io, dir, &metadata, &load->error);
    if (err != PYR_ERR_NOT_FOUND) {
        load->state.is_inline = false;
        TRY(err);
        /* The process may have been killed before it synced the directory. */
        return io_dir_sync(io, dir, &load->error);
    }
    struct io_stat stat;
    bool has_segments = false;
    if (io_stat(io, dir, &stat) != ENOENT) {
        TRY(dir_has_segments(io, dir, &has_segments, &load->error));
    }
    load->state.is_inline = !has_segments;
    return PYR_OK;
}

/* Create a replica's directory again if it is gone, and then set *@ret_is_created. Its files
 * are repaired like any other missing ones. */
static enum pyr_err dir_recreate(struct log_load *load, bool *ret_is_created)
{
    const struct dir *data_dir = load->shard->dir;
    struct io *io = load->shard->io;
    char dir[PATH_BYTES_MAX];
    struct io_stat stat;

    dir_path(data_dir, load->state.name, dir);
    if (!load->state.has_assignment_epoch || load->state.is_inline ||
        io_stat(io, dir, &stat) != ENOENT) {
        return PYR_OK;
    }
    /* Do not recreate the only copy of the cluster metadata unless the WAL has all of it. The node
     * could serve nothing with a part of it, so let startup fail instead. */
    if (dir_own_topic(data_dir, load->state.name) == OWN_TOPIC_METADATA &&
        is_only_copy(load->shard, &load->state)) {
        bool is_in_wal = false;
        TRY(wal_has_whole_log(load, &is_in_wal));
        if (!is_in_wal) {
            return PYR_OK;
        }
    }
    TRY(err_check_errno(&load->error, io_create_dir(io, dir), "create directory '%s'", dir));
    *ret_is_created = true;
    return io_dir_commit(io, data_dir->path, &load->error);
}

/* Repair a log's partition.metadata from the checkpoint. Set *@ret_is_repaired if it was
 * damaged. */
static enum pyr_err metadata_repair(struct log_load *load, bool *ret_is_repaired)
{
    const struct log_state *state = &load->state;
    struct io *io = load->shard->io;
    struct segment_metadata metadata;
    char dir[PATH_BYTES_MAX];

    dir_path(load->shard->dir, state->name, dir);
    if (state->is_replicated && !state->has_assignment_epoch) {
        return PYR_OK;
    }
    if (state->is_inline) {
        enum pyr_err err = segment_log_identify(io, dir, &metadata, &load->error);
        if (err == PYR_ERR_NOT_FOUND || err_is_shortage(err)) {
            return err == PYR_ERR_NOT_FOUND ? PYR_OK : err;
        }
    }
    metadata = (struct segment_metadata){state->id, state->id, state->assignment_epoch};
    return segment_log_repair_metadata(io, dir, &metadata, ret_is_repaired, &load->error);
}

/* A replica stores its snapshot twice. If one copy is damaged, restore it from the other and return
 * true. */
static bool snapshot_repair(const struct log_load *load)
{
    char dir[PATH_BYTES_MAX];

    dir_path(load->shard->dir, load->state.name, dir);
    return load->state.is_replicated && !load->state.is_inline &&
           state_file_repair(load->shard->io, dir, SNAPSHOT_FILE_NAME) == STATE_FILE_REPAIRED;
}

/* If the log keeps a second local copy of its segments, restore its damaged segments from that
 * copy. *@ret_has_copies says whether the log has such a copy. */
static enum pyr_err mirror_recover(struct partition *partition,
                                   struct log_load *load,
                                   bool *ret_has_copies)
{
    const struct log_state *state = &load->state;
    char dir[PATH_BYTES_MAX];
    struct mirror_startup startup = {.io = load->shard->io,
                                     .dir = dir,
                                     .log = state->id,
                                     .offset_start = state->offset_start,
                                     .first_segment = state->first.offset,
                                     .end = {.segment = state->segment_base,
                                             .offset = state->offset_end,
                                             .bytes = state->segment_position,
                                             .digest = state->digest},
                                     .tail = state->tail};

    /* Go by the name alone. Version 0.4.0 also mirrored an embedded log with such a name, whose
     * copies must not go stale. */
    if (state->is_inline || own_topic_by_log_name(state->name) == OWN_TOPIC_NONE) {
        return PYR_OK;
    }
    dir_path(load->shard->dir, state->name, dir);
    enum pyr_err err = segment_mirror_restore(&startup, &load->error);
    /* Ignore a missing directory here, because segment_log_open() reports it. */
    TRY(err == PYR_ERR_NOT_FOUND ? PYR_OK : err);
    if (startup.has_repaired) {
        partition->has_restored_file = true;
    }
    *ret_has_copies = startup.has_copies;
    return PYR_OK;
}

/* Keep the checkpoint's copy of the log's newest membership configuration batch, unless the log now
 * ends before that batch. */
static enum pyr_err load_flushed_config(struct partition *partition, struct log_load *load)
{
    struct batch_iter iter = {.rest = load->state.config_batch};

    if (batch_iter_try_next(&iter) && batch_offset_end(&iter.header) <= partition->offset_end &&
        !flushed_config_add(partition, iter.data)) {
        return err_set(&load->error, PYR_ERR_NO_MEMORY, "out of memory opening log '%s'",
                       partition->name);
    }
    return PYR_OK;
}

static void partition_set_ends(struct partition *partition)
{
    int64_t offset_end = segment_log_end(partition->segments).offset;
    partition->offset_written = offset_end;
    partition->offset_synced = segment_log_synced(partition->segments).offset;
    partition->offset_end = offset_end;
    partition->offset_durable = offset_end;
    partition->offset_committed = offset_end;
    partition->epoch_last = segment_log_end(partition->segments).epoch;
    partition->cached.internal_count = segment_log_end(partition->segments).internal_count;
}

static void partition_free(struct partition *partition)
{
    struct io *io = partition->shard->io;
    segment_log_close(partition->segments);
    flushed_config_clear(partition);
    io_free(io, partition->peer_acks);
    io_free(io, partition->flush.tail);
    io_free(io, partition);
}

static enum pyr_err load_segments(struct partition *partition, struct log_load *load)
{
    const struct log_state *state = &load->state;

    TRY(partition_tail_restore(partition, state, &load->error));
    TRY(partition_segments_open(partition, state, &load->found, &load->error));

    /* The checkpoint's copy of the last block is obsolete if its segment was deleted or lost. */
    const struct segment_end end = segment_log_synced(partition->segments);
    bool is_same = end.segment == state->segment_base && end.bytes == state->segment_position;
    return is_same ? PYR_OK : partition_tail_read(partition, &load->error);
}

/* Return an offset at which the log is corrupt, or -1 if none is known. Recovery may have just
 * found it, or the checkpoint may have recorded it earlier. */
static int64_t known_damage(const struct partition *partition, const struct log_load *load)
{
    const struct log_state *state = &load->state;

    if (load->found.offset_damaged >= 0) {
        return load->found.offset_damaged;
    }
    /* WAL replay replaces everything past the recovery point. */
    bool remains = state->has_boundaries && state->damage_offset >= 0 &&
                   state->damage_offset < partition->offset_end;
    return remains ? state->damage_offset : -1;
}

static enum pyr_err load_partition(struct log_load *load)
{
    const struct log_state *state = &load->state;
    bool has_install_file = false;
    bool has_lost_dir = false;
    bool is_repaired = false;

    TRY(dir_recreate(load, &has_lost_dir));
    TRY(metadata_repair(load, &is_repaired));
    if (state->is_inline && !MUTANT(inline_dir_ignored)) {
        TRY(inline_recover(load));
    }
    if (!state->is_inline) {
        TRY(install_recover(load, &has_install_file));
    }
    struct partition *partition = partition_alloc(load->shard, state);
    if (!partition) {
        return err_set(&load->error, PYR_ERR_NO_MEMORY, "out of memory opening log '%s'",
                       state->name);
    }
    partition->is_metadata_repaired = is_repaired;
    partition->has_lost_dir = has_lost_dir;
    partition->has_restored_file = snapshot_repair(load);
    partition->has_install_file = has_install_file;
    partition->is_compaction_paused = has_install_file;
    bool has_copies = false;
    enum pyr_err err = mirror_recover(partition, load, &has_copies);
    if (err == PYR_OK) {
        err = load_segments(partition, load);
    }
    if (err == PYR_OK) {
        partition_set_ends(partition);
        err = load_flushed_config(partition, load);
    }
    if (err != PYR_OK) {
        partition_free(partition);
        return err;
    }
    /* Some logs keep a second copy of their segments on the local disk. Resume writing that copy
     * now, because a flush may run before the replica opens and decides whether the copy is still
     * needed. */
    if (has_copies || (partition->offset_end == 0 && partition->holds_node_state)) {
        segment_mirror_resume(partition->segments);
    }
    partition->assignment_epoch =
        state->is_inline ? state->assignment_epoch : load->found.assignment_epoch;
    partition->damage_offset = known_damage(partition, load);
    partition->loss_ms = state->loss_ms;
    if (load->found.has_reassembled) {
        partition->has_restored_file = true;
    }
    partition->quarantined = load->found.quarantine_total;
    partition->stale_count = load->found.stale_count;
    load->partition = partition;
    return PYR_OK;
}

void log_load_run(struct log_load *load)
{
    ASSERT(!load->partition); /* PAR-7 */

    if (load->prepare && !load->prepare(load)) {
        return;
    }
    load->err = load_partition(load);
    if (load->err != PYR_ERR_IO || !load->state.is_replicated) {
        return;
    }
    char dir[PATH_BYTES_MAX];
    dir_path(load->shard->dir, load->state.name, dir);
    /* Try twice: after an unreadable index has been replaced, recovery may also find a bad sector
     * in the segment's .log file. */
    for (int turn = 0; turn < 2 && load->err == PYR_ERR_IO; turn++) {
        bool is_replaced = false;
        enum pyr_err err = segment_salvage(load->shard->io, dir, load->state.segment_base,
                                           &is_replaced, &load->error);
        if (err == PYR_OK && !is_replaced) {
            return;
        }
        load->err = err == PYR_OK ? load_partition(load) : err;
    }
}

static enum pyr_err err_propagate(enum pyr_err err,
                                  const struct pyr_error *error,
                                  struct pyr_error *reterr)
{
    ASSERT(err == PYR_OK || err == error->code);

    if (err != PYR_OK && reterr) {
        *reterr = *error;
    }
    return err;
}

static void load_job_run(struct io_job *job)
{
    struct log_load *load = job->ctx;
    log_load_run(load);
    if (load->err != PYR_OK && load->undo) {
        load->undo(load->shard, load->state.name);
    }
}

static void load_job_done(struct io_job *job)
{
    struct log_load *load = job->ctx;
    ASSERT(load->is_running);
    load->is_running = false;
}

void log_load_start(struct log_load *load)
{
    ASSERT(!load->is_running);

    load->is_running = true;
    /* A log without a directory needs no fsync, so its job must not wait behind the fsyncs of other
     * logs. */
    load->job = (struct io_job){.run = load_job_run,
                                .done = load_job_done,
                                .ctx = load,
                                .is_urgent = load->state.is_inline};
    io_job_start(load->shard->loop, &load->job);
}

void log_load_deinit(struct log_load *load)
{
    ASSERT(!load->is_running);

    if (load->partition) {
        log_unload(load->shard, load->partition);
        load->partition = nullptr;
    }
}

enum pyr_err log_load_add_to_shard(struct log_load *load,
                                   struct shard_report *report,
                                   struct pyr_error *reterr)
{
    ASSERT(load->partition);

    struct shard *shard = load->shard;
    struct partition *partition = load->partition;
    if (shard->partition_count == SHARD_PARTITIONS_MAX) {
        return err_set(reterr, PYR_ERR_BUSY, "a shard holds at most %d logs", SHARD_PARTITIONS_MAX);
    }
    if (logs_find_by_name(shard, partition->name)) {
        return err_set(reterr, PYR_ERR_EXISTS, "there are two logs called '%s'", partition->name);
    }
    const struct partition *other = logs_find(shard, &partition->id);
    if (other) {
        return err_set(reterr, PYR_ERR_EXISTS,
                       "the directories of logs '%s' and '%s' have the same log id", other->name,
                       partition->name);
    }
    TRY(recovery_load_uncommitted(partition, load->state.cached, reterr));
    /* The batches just loaded into the cache were stored in the checkpoint file itself, so they are
     * already durable. */
    partition->offset_durable = partition->offset_end;
    shard->checkpoint.stored_bytes += load->state.cached.count;
    logs_add(shard, partition);
    int64_t committed = load->state.inline_committed;
    if (committed > partition->offset_committed && committed <= partition->offset_end) {
        partition->offset_committed = committed;
        shard_dirty(shard, partition);
    }
    load->partition = nullptr;
    report_add(report, &load->found);
    report->partitions++;
    return PYR_OK;
}

enum pyr_err log_load_now(struct shard *shard,
                          const struct log_state *state,
                          struct shard_report *report,
                          struct partition **ret_partition,
                          struct pyr_error *reterr)
{
    struct log_load load = {.shard = shard, .state = *state};
    log_load_run(&load);
    TRY(err_propagate(load.err, &load.error, reterr));
    struct partition *partition = load.partition;
    enum pyr_err err = log_load_add_to_shard(&load, report, reterr);
    log_load_deinit(&load);
    if (err == PYR_OK && ret_partition) {
        *ret_partition = partition;
    }
    return err;
}

/* -- Parallel loading -- */

/* Wait for the oldest log that is being opened in the background, and pass it to on_loaded. After
 * any error, close the log instead. */
static void loader_finish_oldest(struct log_loader *loader)
{
    ASSERT(loader->count > 0);
    ASSERT(loader->count <= SHARD_LOADS_MAX);
    ASSERT(loader->first < SHARD_LOADS_MAX);

    struct log_load *load = &loader->slots[loader->first];
    struct io_loop *loop = loader->shard->loop;
    while (load->is_running) {
        io_loop_wait(loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(loop);
    }
    if (loader->err == PYR_OK) {
        loader->err = err_propagate(load->err, &load->error, &loader->error);
    }
    if (loader->err == PYR_OK) {
        loader->err = loader->on_loaded(load, loader->report, &loader->error);
    }
    log_load_deinit(load);
    loader->first = (loader->first + 1) % SHARD_LOADS_MAX;
    loader->count--;
}

enum pyr_err log_loader_init(struct log_loader *loader, struct pyr_error *reterr)
{
    ASSERT(!loader->slots);

    loader->slots = io_alloc(loader->shard->io, SHARD_LOADS_MAX * sizeof *loader->slots,
                             alignof(struct log_load));
    if (!loader->slots) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening the logs");
    }
    return PYR_OK;
}

struct log_load *log_loader_next(struct log_loader *loader)
{
    ASSERT(loader->slots);

    if (loader->count == SHARD_LOADS_MAX) {
        loader_finish_oldest(loader);
    }
    if (loader->err != PYR_OK) {
        return nullptr;
    }
    uint32_t index = (loader->first + loader->count) % SHARD_LOADS_MAX;
    struct log_load *load = &loader->slots[index];
    *load = (struct log_load){.shard = loader->shard};
    return load;
}

void log_loader_submit(struct log_loader *loader)
{
    ASSERT(loader->count < SHARD_LOADS_MAX);
    ASSERT(loader->err == PYR_OK);

    uint32_t index = (loader->first + loader->count) % SHARD_LOADS_MAX;
    struct log_load *load = &loader->slots[index];
    loader->count++;
    ASSERT(load->shard == loader->shard);
    log_load_start(load);
}

enum pyr_err log_loader_finish(struct log_loader *loader, struct pyr_error *reterr)
{
    ASSERT(loader->slots);

    while (loader->count > 0) {
        loader_finish_oldest(loader);
    }
    io_free(loader->shard->io, loader->slots);
    loader->slots = nullptr;
    return err_propagate(loader->err, &loader->error, reterr);
}

void log_unload(struct shard *shard, struct partition *partition)
{
    compaction_stop(partition);
    cache_clear(&shard->cache, &partition->cached);
    segment_memory_release(partition);
    partition_free(partition);
}
