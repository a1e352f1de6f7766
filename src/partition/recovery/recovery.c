/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recovery has three steps.
 *
 * Step 1 opens the logs listed in the checkpoint, in parallel (load.h). It truncates each log's
 * segments to the recovery point, the end that the checkpoint records. The WAL has all later data.
 *
 * Step 2 replays the WAL. Each log numbers its WAL entries, and after the checkpoint these numbers
 * must have no gaps, except where the WAL is damaged (holes.h). replay_rules.h decides what each
 * entry does.
 *
 * Batches that bypassed the WAL are read from past the recovery point (partition/log/bypass.h), so
 * the active segment's file is shortened only after step 2.
 *
 * Step 3 quarantines directories with data that neither the checkpoint nor the WAL mentions
 * (FLD-3).
 *
 * The work is proportional to the data since the checkpoint: a recovery point is verified from the
 * last entries of the segment's checksum index, without reading the log. Keep step 2 in line with
 * partition/log/append.c.
 */
#include "partition/recovery/recovery.h"

#include <errno.h>
#include <inttypes.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "partition/cleanup/trash.h"
#include "partition/log/bypass.h"
#include "partition/log/internal.h"
#include "partition/recovery/holes.h"
#include "partition/recovery/load.h"
#include "partition/recovery/replay_rules.h"
#include "partition/replica/internal.h"
#include "partition/state/clock_record.h"
#include "record/batch.h"
#include "segment/bypass.h"

/* -- The cache -- */

/* Reserve @bytes in the write cache, raising its limit if necessary. Uncommitted batches must stay
 * in the cache rather than move to segment files (PAR-9). During WAL replay they may exceed the
 * limit, if the cache was larger before the restart or if their commit is recorded much later in
 * the WAL. */
static enum pyr_err cache_reserve_forced(struct partition *partition,
                                         size_t bytes,
                                         struct bytes_mut *ret_space)
{
    struct cache *cache = &partition->shard->cache;
    enum pyr_err err = cache_reserve(cache, &partition->cached, bytes, ret_space);
    while (err == PYR_ERR_BUSY) {
        cache->bytes_max += bytes + CACHE_CHUNK_BYTES_MIN;
        err = cache_reserve(cache, &partition->cached, bytes, ret_space);
    }
    return err;
}

/* Copy the next @batch of @partition into the reserved @space. */
static void recover_batch(struct partition *partition, struct bytes batch, uint8_t *space)
{
    struct shard *shard = partition->shard;
    struct batch_header header = batch_header_of(batch);
    ASSERT(cache_is_reserved(&partition->cached));
    ASSERT(header.bytes == batch.count);

    memcpy(space, batch.data, batch.count);
    cache_commit(&shard->cache, &partition->cached, batch.count, header.base_offset,
                 batch_offset_end(&header));
    partition->offset_end = batch_offset_end(&header);
    if (!partition->is_replicated) {
        shard_dirty(shard, partition);
    }
    partition->epoch_last = header.epoch;
    if (batch_is_lost(&header)) {
        partition->cached_gap_end = partition->offset_end;
    }
    int64_t clock_ms = 0;
    if (clock_read(batch, &header, &clock_ms) && clock_ms > partition->clock.newest_ms) {
        partition->clock.newest_ms = clock_ms;
    }
}

/* If the cache is full, write cached data to segments to make space. If the disk is full too, grow
 * the cache instead, by at most the WAL's size. Recovery must not fail here, because disk space can
 * be freed only after startup. */
enum pyr_err recovery_append(struct partition *partition,
                             struct bytes batch,
                             struct pyr_error *reterr)
{
    struct shard *shard = partition->shard;
    struct bytes_mut space;
    enum pyr_err err = cache_reserve(&shard->cache, &partition->cached, batch.count, &space);
    while (err == PYR_ERR_BUSY && dirty_first(shard)) {
        enum pyr_err flush_err = flush_now(shard, dirty_first(shard), reterr);
        if (flush_err == PYR_ERR_DISK_FULL) {
            break;
        }
        TRY(flush_err);
        err = cache_reserve(&shard->cache, &partition->cached, batch.count, &space);
    }
    if (err == PYR_ERR_BUSY) {
        err = cache_reserve_forced(partition, batch.count, &space);
    }
    if (err != PYR_OK) {
        return err_set(reterr, err, "log '%s': out of memory while replaying the WAL",
                       partition->name);
    }
    /* PAR-14: the batches of one append share a chunk, so that no flush divides them. */
    for (struct batch_iter iter = {.rest = batch}; batch_iter_next(&iter);) {
        if (iter.position > 0) {
            err = cache_reserve(&shard->cache, &partition->cached, iter.data.count, &space);
            ASSERT(err == PYR_OK);
        }
        recover_batch(partition, iter.data, space.data);
    }
    return PYR_OK;
}

void recovery_truncate(struct partition *partition, int64_t offset)
{
    truncate_cache(partition, offset);
    (void)segment_bypass_truncate(partition->segments, bypass_position(partition));
    segment_bypass_settle(partition->segments);
}

enum pyr_err recovery_load_uncommitted(struct partition *partition,
                                       struct bytes batches,
                                       struct pyr_error *reterr)
{
    ASSERT(batches.count == 0 || partition->is_replicated);

    while (batches.count > 0) {
        struct batch_header header;
        enum pyr_err err = batch_header_read(batches, &header, reterr);
        if (err != PYR_OK || header.base_offset != partition->offset_end) {
            return err_set(reterr, PYR_ERR_CORRUPT,
                           "log '%s': the checkpoint file lacks the uncommitted batch at offset "
                           "%" PRId64,
                           partition->name, partition->offset_end);
        }
        struct bytes_mut space;
        err = cache_reserve_forced(partition, header.bytes, &space);
        if (err != PYR_OK) {
            return err_set(reterr, err, "log '%s': out of memory for uncommitted batches",
                           partition->name);
        }
        recover_batch(partition, (struct bytes){batches.data, header.bytes}, space.data);
        batches = bytes_after(batches, header.bytes);
    }
    return PYR_OK;
}

/* -- Step 1: the checkpoint -- */

/* Fail if this shard's checkpoint lists a log that belongs to another shard. Otherwise both shards
 * would write that log, each to its own WAL. */
static enum pyr_err entry_check_shard(const struct shard *shard,
                                      const struct log_state *state,
                                      struct pyr_error *reterr)
{
    uint32_t owner = dir_shard_of(state->name, shard->dir->shards);
    if (owner != shard->options.index) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "the checkpoint of shard %" PRIu32
                       " names log '%s', but that log belongs to shard %" PRIu32,
                       shard->options.index, state->name, owner); /* RSH-3 */
    }
    return PYR_OK;
}

/* Open the @count logs that are listed in the checkpoint body @body. */
static enum pyr_err open_checkpoint_logs(struct log_loader *loader,
                                         struct bytes body,
                                         uint32_t count,
                                         struct pyr_error *reterr)
{
    ASSERT(loader->shard->partition_count == 0);

    struct shard *shard = loader->shard;
    size_t position = checkpoint_header_bytes();
    for (uint32_t index = 0; index < count; index++) {
        struct log_state state;
        TRY(checkpoint_entry_decode(body, &position, &state, reterr));
        TRY(entry_check_shard(shard, &state, reterr));
        if (deleted_has(shard, &state.id)) {
            continue; /* DEL-1 */
        }
        struct log_load *load = log_loader_next(loader);
        if (!load) {
            return PYR_OK; /* log_loader_finish() reports the error. */
        }
        load->state = state;
        log_loader_submit(loader);
    }
    return PYR_OK;
}

static enum pyr_err recover_checkpoint(struct shard *shard,
                                       struct shard_report *report,
                                       struct pyr_error *reterr)
{
    struct bytes body = wal_checkpoint_body(shard->wal);
    if (body.count == 0) {
        return PYR_OK;
    }
    uint32_t count = 0;
    struct log_loader loader = {.shard = shard,
                                .report = report,
                                .on_loaded = log_load_add_to_shard};
    TRY(checkpoint_header_decode(body, &count, reterr));
    TRY(log_loader_init(&loader, reterr));
    enum pyr_err err = open_checkpoint_logs(&loader, body, count, reterr);
    enum pyr_err end_err = log_loader_finish(&loader, reterr);
    /* The loader's error happened first, so it takes precedence. */
    if (end_err != PYR_OK) {
        err = end_err;
    }
    /* Report corruption if the checkpoint lists a log that is not on disk, or lists a log twice. */
    bool is_broken = err == PYR_ERR_NOT_FOUND || err == PYR_ERR_EXISTS;
    return is_broken ? err_recode(reterr, PYR_ERR_CORRUPT) : err;
}

/* -- Step 2: the WAL -- */

bool recovery_verify(void *, const struct wal_replay_entry *entry)
{
    struct bytes batch = entry->entry.parts[0];
    struct batch_header header;
    return batch_read_verified(batch, &header, nullptr) == PYR_OK && header.bytes == batch.count;
}

/* Recreate the lost directory of @partition. The log was opened as a small log that never had a
 * directory, but replay has shown that it must have had one. */
static enum pyr_err recover_lost_dir(struct partition *partition, struct pyr_error *reterr)
{
    partition->has_lost_dir = true;
    inline_request_dir(partition);
    return inline_create_now(partition, reterr);
}

/* Find the log that the WAL entry @entry belongs to. Search the shard's known logs first, then the
 * log directories that exist on disk but are not listed in the checkpoint. */
static enum pyr_err recover_log(struct shard *shard,
                                const struct wal_replay_entry *entry,
                                struct shard_report *report,
                                struct partition **ret_partition,
                                struct pyr_error *reterr)
{
    struct partition *partition = logs_find(shard, &entry->entry.log);
    if (partition || deleted_has(shard, &entry->entry.log)) { /* DEL-1 */
        *ret_partition = partition;
        return PYR_OK;
    }
    for (size_t index = 0; index < shard->orphans.count; index++) {
        struct shard_orphan *orphan = &shard->orphans.rows[index];
        if (!orphan->is_known && log_id_equal(&orphan->id, &entry->entry.log)) {
            return orphans_add(shard, orphan, report, ret_partition, reterr);
        }
    }
    struct log_state state;
    if (inline_entry_decode(&entry->entry, &state)) { /* INL-1 */
        TRY(log_load_now(shard, &state, report, ret_partition, reterr));
        bool needs_dir = (*ret_partition)->is_metadata; /* FLU-1 */
        return needs_dir ? recover_lost_dir(*ret_partition, reterr) : PYR_OK;
    }
    /* This log has no directory, and the WAL entry with its name was in a corrupt part of the WAL.
     * The log cannot be opened, so skip its entries. */
    if (entry->follows_hole) {
        return PYR_OK;
    }
    char text[2 * LOG_ID_BYTES + 1];
    dir_id_format(entry->entry.log.value, text);
    return err_set(
        reterr, PYR_ERR_CORRUPT,
        "the WAL holds entries of log %s, whose directory is missing in '%s'; restore it", text,
        shard->dir->path);
}

/* Each log numbers its WAL entries consecutively. Check that @entry has the next number for its log
 * (PAR-5). Gaps are allowed up to the number saved in the checkpoint: those entries' data is
 * already in segments, so a crash may have lost them from the WAL without harm. */
static enum pyr_err recover_number(struct partition *partition,
                                   const struct wal_entry *entry,
                                   struct pyr_error *reterr)
{
    ASSERT(partition->entry_seen <= partition->entry_number);

    bool is_next = entry->number == partition->entry_number + 1;
    bool is_covered =
        entry->number > partition->entry_seen && entry->number <= partition->entry_number;
    if (!is_next && !is_covered && !MUTANT(entry_gap_accepted)) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "log '%s': the WAL has entry %" PRIu64 " after entry %" PRIu64
                       "; run 'pyralog log verify' for details",
                       partition->name, entry->number,
                       entry->number > partition->entry_number ? partition->entry_number
                                                               : partition->entry_seen);
    }
    partition->entry_seen = entry->number;
    partition->entry_number = MAX(entry->number, partition->entry_number);
    return PYR_OK;
}

static enum pyr_err report_gap(const struct partition *partition,
                               int64_t offset,
                               struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_CORRUPT,
                   "log '%s': the WAL continues at offset %" PRId64
                   ", but the log ends at %" PRId64,
                   partition->name, offset, partition->offset_end);
}

/* Read the batches that the WAL @entry refers to, which were written directly to a segment. If
 * recovery has rebuilt that segment, the new file lacks the data written since the checkpoint, so
 * also look in the old file in quarantine/. */
static enum pyr_err read_bypassed(const struct partition *partition,
                                  const struct wal_entry *entry,
                                  struct bypass_read *ret_read,
                                  struct pyr_error *reterr)
{
    struct io *io = partition->shard->io;
    char dir[PATH_BYTES_MAX];
    char quarantine[PATH_BYTES_MAX];
    struct bypass_read old;

    dir_path(partition->shard->dir, partition->name, dir);
    TRY(bypass_read(io, dir, entry, partition->offset_end, ret_read, reterr));
    if (ret_read->is_complete || partition->quarantined == 0 || !holes_is_only_copy(partition)) {
        return PYR_OK;
    }
    segment_path_join(quarantine, dir, SEGMENT_QUARANTINE_NAME);
    enum pyr_err err = bypass_read(io, quarantine, entry, partition->offset_end, &old, reterr);
    if (err != PYR_OK || !old.is_complete) {
        io_free(io, old.memory);
        return err;
    }
    io_free(io, ret_read->memory);
    *ret_read = old;
    ret_read->position = -1; /* The batches are not in the current segment file. */
    return PYR_OK;
}

static void count_batches(struct bytes batches, struct shard_report *report)
{
    for (struct batch_iter iter = {.rest = batches}; batch_iter_next(&iter);) {
        report->batches++;
        report->records += (uint64_t)iter.header.record_count;
    }
}

/* Replay an @entry whose batches were written directly to their segment instead of to the WAL, by
 * reading them from that segment. If the log has other replicas, the batches can be missing without
 * any corruption: they may have been truncated later and then overwritten. So missing batches count
 * as corruption only if the rest of the WAL has no such truncation. */
static enum pyr_err recover_indirect(struct partition *partition,
                                     const struct wal_entry *entry,
                                     struct shard_report *report,
                                     struct pyr_error *reterr)
{
    const struct wal_segment_ref *ref = &entry->segment;
    struct bypass_read read;
    enum pyr_err err = read_bypassed(partition, entry, &read, reterr);
    bool is_torn = false;
    if (err == PYR_OK && !read.is_complete) {
        err = wal_discard_if_torn(partition->shard->wal, &is_torn, reterr);
    }
    if (is_torn) {
        /* The entry was torn by a crash and has been discarded from the WAL. The log's next entry
         * reuses its number (PAR-5). */
        partition->entry_seen = entry->number - 1;
        partition->entry_number = MAX(partition->entry_seen, partition->entry_checkpointed);
        io_free(partition->shard->io, read.memory);
        return err;
    }
    bool is_in_place = ref->segment_base == segment_log_end(partition->segments).segment &&
                       read.position == bypass_position(partition);
    if (err == PYR_OK && segment_bypass_reserve(partition->segments) != PYR_OK) {
        err = err_set(reterr, PYR_ERR_NO_MEMORY, "log '%s': out of memory while replaying the WAL",
                      partition->name);
    }
    if (err == PYR_OK && is_in_place) {
        segment_bypass_add(partition->segments, ref->position,
                           (size_t)(read.position - ref->position) + read.batches.count);
    }
    /* The batches may no longer belong at the file position where they were found. That happens if
     * earlier records were lost, because their placeholder is shorter than they were. A log without
     * other replicas appends the batches anyway, since it cannot fetch them again. */
    bool is_only_copy = holes_is_only_copy(partition);
    struct bytes rest = read.batches;
    while (err == PYR_OK && (is_in_place || is_only_copy) && rest.count > 0) {
        const struct bytes append = batches_first_append(rest);
        int64_t offset = batch_header_of(append).base_offset;
        count_batches(append, report);
        if (offset == partition->offset_end) {
            err = recovery_append(partition, append, reterr);
        } else {
            err = report_gap(partition, offset, reterr);
        }
        rest = bytes_after(rest, append.count);
    }
    io_free(partition->shard->io, read.memory);
    if (err != PYR_OK || !is_only_copy) {
        partition->is_bypass_missing = !read.is_complete || !is_in_place;
        return err;
    }
    if (!is_in_place) {
        partition->holes.is_patched = true;
    }
    const struct wal_log_end end = {ref->offset_end, entry->epoch,
                                    (uint16_t)partition->cached.internal_count};
    return holes_append_lost(partition, &end, reterr);
}

/* Apply the parts of the WAL @entry that do not change the log's batches. These are statistics, the
 * time for retention, the positions that other replicas have acknowledged, and where the log ended
 * before any corruption shortened it. */
static void note_entry(struct partition *partition,
                       const struct wal_entry *entry,
                       struct shard_report *report)
{
    if (entry->kind == WAL_ENTRY_APPEND) {
        count_batches(entry->parts[0], report);
    } else if (entry->kind == WAL_ENTRY_TRUNCATE && partition->is_replicated) {
        lost_tail_forget(partition);
    } else if (entry->kind == WAL_ENTRY_COMMIT) {
        peer_acks_store(partition, entry->parts[0]);
    } else if (entry->kind == WAL_ENTRY_CLOCK && !MUTANT(clock_not_replayed)) {
        partition->clock.newest_ms = MAX(partition->clock.newest_ms, entry->offset);
    }
}

static enum pyr_err apply_entry(struct partition *partition,
                                const struct wal_entry *entry,
                                struct shard_report *report,
                                struct pyr_error *reterr)
{
    struct replay_log log = {.offset_end = partition->offset_end,
                             .offset_committed = partition->offset_committed,
                             .epoch_last = partition->epoch_last,
                             .entry_checkpointed = partition->entry_checkpointed,
                             .is_replicated = partition->is_replicated,
                             .is_bypass_missing = partition->is_bypass_missing};
    enum replay_action action = replay_decide(&log, entry);
    partition->is_replicated = log.is_replicated;
    partition->is_bypass_missing = log.is_bypass_missing;
    if (log.offset_committed > partition->offset_committed) {
        partition->offset_committed = log.offset_committed;
        shard_dirty(partition->shard, partition);
    }
    if (action != REPLAY_IGNORE) {
        note_entry(partition, entry, report);
    }
    bool is_append = action == REPLAY_GAP || action == REPLAY_READ_SEGMENT;
    bool is_behind = partition->holes.needs_peers && entry->offset > partition->offset_end;
    if (is_append && is_behind) {
        /* The missing batches will be fetched from the leader, unless it has lost them too. */
        wal_replay_keep_file(partition->shard->wal);
        return PYR_OK;
    }
    switch (action) {
    case REPLAY_IGNORE:
    case REPLAY_KEEP:
        break;
    case REPLAY_APPEND:
        return recovery_append(partition, entry->parts[0], reterr);
    case REPLAY_READ_SEGMENT:
        return recover_indirect(partition, entry, report, reterr);
    case REPLAY_TRUNCATE:
        recovery_truncate(partition, log.offset_end);
        break;
    case REPLAY_RESET:
        if (partition->is_inline && !MUTANT(inline_reset_replayed)) {
            /* INL-1: a reset saves a snapshot in the log's directory. This log has no directory, so
             * the directory must have been lost. */
            TRY(recover_lost_dir(partition, reterr));
        }
        return reset_replay(partition, entry, reterr);
    case REPLAY_GAP:
        return report_gap(partition, entry->offset, reterr);
    case REPLAY_CONFLICT:
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "log '%s' is not replicated, but the WAL truncates it at offset %" PRId64,
                       partition->name, entry->offset);
    }
    return PYR_OK;
}

/* Check whether WAL entries of @partition were lost in a damaged range before @entry, and
 * bring the log up to @entry. */
static enum pyr_err recover_missed_entries(struct partition *partition,
                                           const struct wal_replay_entry *entry,
                                           struct pyr_error *reterr)
{
    struct partition_holes *holes = &partition->holes;
    uint64_t number = entry->entry.number;
    uint64_t previous = entry->entry.kind == WAL_ENTRY_SUMMARY ? number : number - 1;

    holes->entry_position = entry->position;
    if (entry->follows_hole && number > 0 && previous > partition->entry_number) {
        partition->entry_seen = previous;
        partition->entry_number = previous;
        holes->has_gap = true;
    }
    return holes_bridge(partition, &entry->entry, reterr);
}

static enum pyr_err recover_entry(struct shard *shard,
                                  const struct wal_replay_entry *entry,
                                  struct shard_report *report,
                                  struct pyr_error *reterr)
{
    ASSERT(entry->position < entry->position_end);
    ASSERT(entry->entry.kind != WAL_ENTRY_CHECKPOINT);

    struct partition *partition = nullptr;
    TRY(recover_log(shard, entry, report, &partition, reterr));
    if (!partition) {
        return PYR_OK;
    }
    partition->epoch = MAX(entry->entry.epoch, partition->epoch);
    if (entry->entry.commit_lag > 0) {
        partition->is_replicated = true;
    }
    if (entry->is_repeat) {
        return PYR_OK;
    }
    if (entry->entry.number > partition->entry_number) {
        segment_log_set_only_copy(partition->segments, entry->entry.is_only_copy);
    }
    TRY(recover_missed_entries(partition, entry, reterr));
    holes_note_log_end(partition, &entry->entry);
    if (entry->entry.kind == WAL_ENTRY_SUMMARY) {
        return PYR_OK;
    }
    TRY(recover_number(partition, &entry->entry, reterr));
    if (partition->holes.ends_at_hole) {
        return PYR_OK;
    }
    return apply_entry(partition, &entry->entry, report, reterr);
}

void recovery_add_cache_headroom(struct shard *shard)
{
    uint64_t bytes_max = shard->options.cache_bytes_max;
    ASSERT(shard->cache.bytes_max >= bytes_max);

    if (shard->cache.bytes_max > bytes_max) {
        shard->cache.bytes_max = shard->cache.bytes + bytes_max;
    }
}

/* Shorten the segment files, whose bytes past the log end are no longer needed. */
static enum pyr_err recover_segment_ends(struct shard *shard, struct pyr_error *reterr)
{
    for (struct partition *at = shard->partitions; at; at = at->next) {
        TRY(segment_log_trim(at->segments, reterr));
    }
    return PYR_OK;
}

/* Mark all replayed data as durable, and tell the WAL where each log ends. */
static void finish_replayed_logs(struct shard *shard)
{
    for (struct partition *at = shard->partitions; at; at = at->next) {
        at->offset_durable = at->offset_end;
        if (!at->is_replicated) {
            at->offset_committed = at->offset_end;
        }
        at->epoch_durable = at->epoch;
        if (at->entry_seen > 0) {
            struct wal_entry newest = {.kind = WAL_ENTRY_SUMMARY,
                                       .number = at->entry_number,
                                       .commit_lag = append_commit_lag(at, at->offset_end)};
            partition_describe_entry(at, &newest);
            wal_note_log_end(shard->wal, &newest);
        }
    }
}

static void note_wal_end(struct shard *shard,
                         const struct wal_replay_report *found,
                         struct shard_report *report)
{
    report->bytes_scanned += found->bytes_scanned;
    report->bytes_truncated += found->bytes_truncated;
    report->was_clean = found->was_clean;
    if (found->cut == WAL_CUT_TORN) {
        shard->dir->has_torn_wal = true;
    }
    if (found->truncate_reason[0] != '\0') {
        memcpy(report->truncate_reason, found->truncate_reason, sizeof report->truncate_reason);
    }
}

static enum pyr_err recover_wal(struct shard *shard,
                                struct shard_report *report,
                                struct pyr_error *reterr)
{
    const struct wal_replay_entry *entry = nullptr;
    struct wal_entry last = {0};
    TRY(wal_replay_next(shard->wal, &entry, reterr));
    while (entry) {
        shard->position_end = entry->position_end;
        if (!entry->is_repeat && entry->entry.kind != WAL_ENTRY_SUMMARY) {
            last = entry->entry;
        }
        enum pyr_err err = recover_entry(shard, entry, report, reterr);
        if (err == PYR_ERR_CORRUPT) {
            char path[PATH_BYTES_MAX];
            int64_t position = wal_replay_locate(shard->wal, entry, path);
            err_wrap(reterr, "'%s' at position %" PRId64, path, position);
        }
        TRY(err);
        TRY(wal_replay_next(shard->wal, &entry, reterr));
    }
    /* If the last entry's batches bypassed the WAL, no later entry proves that they are durable
     * (WAL-10). The process may have died before their sync, or because it failed. */
    const struct partition *last_log = logs_find(shard, &last.log);
    if (last_log && last.kind == WAL_ENTRY_APPEND_INDIRECT) {
        TRY(bypass_make_durable(last_log, &last, reterr));
    }
    struct wal_replay_report found;
    wal_replay_report(shard->wal, &found);
    shard->position_end = MIN(found.position, shard->position_end); /* Exclude a torn last entry. */
    note_wal_end(shard, &found, report);
    for (struct deleted *at = shard->deleted; at; at = at->next) {
        at->position = shard->position_end; /* DEL-2 */
    }
    TRY(holes_check_wal_end(shard, &found, reterr));
    if (found.unknown_end > 0) {
        TRY(orphans_add_rest(shard, report, reterr));
    }
    recovery_add_cache_headroom(shard);
    finish_replayed_logs(shard);
    return holes_finish(shard, &found, report, reterr);
}

enum pyr_err recovery_run(struct shard *shard,
                          struct shard_report *report,
                          struct pyr_error *reterr)
{
    ASSERT(shard->partition_count == 0);

    shard->is_recovering = true;
    TRY(deleted_find(shard, report, reterr));
    TRY(recover_checkpoint(shard, report, reterr));
    TRY(orphans_find(shard, report, reterr));
    TRY(recover_wal(shard, report, reterr));
    TRY(recover_segment_ends(shard, reterr));
    TRY(orphans_quarantine_rest(shard, report, reterr));
    shard->is_recovering = false;
    return PYR_OK;
}
