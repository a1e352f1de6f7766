/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recovery has three steps.
 *
 * Step 1 opens the logs listed in the checkpoint, in parallel (load.h). It truncates each log's
 * segments to the recovery point, the end that the checkpoint records. The WAL has all later data.
 *
 * Step 2 replays the WAL. Each log numbers its WAL entries, and after the checkpoint these numbers
 * must have no gaps. The offset of each append is compared with the log end:
 *
 *   offset == end                 appended to the cache
 *   offset <  end, same epoch     already in a segment: skipped
 *   offset <  end, higher epoch   replaces the tail: the log is truncated first
 *   offset >  end                 a gap: reported as corruption
 *
 * A replicated log's segments hold only committed batches, so step 2 never truncates them (PAR-9).
 * For such a log, an append below the end or with an older epoch is skipped, and a truncation
 * removes only cached batches. A WAL entry that emptied the log and restarted it at a later offset
 * is applied again (partition/log/reset.c).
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
#include <stdio.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "partition/cleanup/trash.h"
#include "partition/log/bypass.h"
#include "partition/log/internal.h"
#include "partition/recovery/load.h"
#include "partition/replica/internal.h"
#include "partition/state/clock_record.h"
#include "record/batch.h"
#include "segment/bypass.h"

/* -- The cache -- */

/* Reserve @bytes in the write cache, raising its limit if necessary. Uncommitted batches must stay
 * in the cache rather than move to segment files (PAR-9). During WAL replay they may exceed the
 * limit, if the cache was larger before the restart or if their commit is recorded much later in
 * the WAL. */
static uint8_t *cache_reserve_forced(struct partition *partition,
                                     size_t bytes,
                                     enum pyr_err *ret_err)
{
    struct cache *cache = &partition->shard->cache;
    size_t space_bytes = 0;
    uint8_t *space = cache_reserve(cache, &partition->cached, bytes, &space_bytes, ret_err);
    while (!space && *ret_err == PYR_ERR_BUSY && cache->bytes_max < UINT64_MAX / 2) {
        cache->bytes_max += bytes + CACHE_CHUNK_BYTES_MIN;
        space = cache_reserve(cache, &partition->cached, bytes, &space_bytes, ret_err);
    }
    return space;
}

/* Copy the next @batch of @partition into the reserved @space. */
static void recover_batch(struct partition *partition, struct bytes batch, uint8_t *space)
{
    struct shard *shard = partition->shard;
    struct batch_header header;
    ASSERT(cache_is_reserved(&partition->cached));

    enum pyr_err err = batch_header_read(batch, &header, NULL);
    ASSERT(err == PYR_OK); /* The caller has validated the batch. */
    ASSERT(header.bytes == batch.count);

    memcpy(space, batch.data, batch.count);
    cache_commit(&shard->cache, &partition->cached, batch.count, header.base_offset,
                 batch_offset_end(&header));
    partition->offset_end = batch_offset_end(&header);
    if (!partition->is_replicated) {
        shard_dirty(shard, partition);
    }
    partition->epoch_last = header.epoch;
    int64_t clock_ms = 0;
    if (clock_read(batch, &header, &clock_ms) && clock_ms > partition->clock.newest_ms) {
        partition->clock.newest_ms = clock_ms;
    }
}

/* Put the batch of @entry into the write cache. If that is full, write cached data to segments. If
 * the disk is full too, grow the cache (by at most the WAL's size), because the store must start
 * before it can free disk space. */
static enum pyr_err recover_cache(struct partition *partition,
                                  const struct wal_entry *entry,
                                  struct pyr_error *reterr)
{
    struct shard *shard = partition->shard;
    struct bytes batch = entry->parts[0];
    size_t space_bytes = 0;
    enum pyr_err err = PYR_OK;
    uint8_t *space =
        cache_reserve(&shard->cache, &partition->cached, batch.count, &space_bytes, &err);
    while (!space && err == PYR_ERR_BUSY && dirty_first(shard)) {
        enum pyr_err flush_err = flush_now(shard, dirty_first(shard), reterr);
        if (flush_err == PYR_ERR_DISK_FULL) {
            break;
        }
        if (flush_err != PYR_OK) {
            return flush_err;
        }
        space = cache_reserve(&shard->cache, &partition->cached, batch.count, &space_bytes, &err);
    }
    if (!space && err == PYR_ERR_BUSY) {
        space = cache_reserve_forced(partition, batch.count, &err);
    }
    if (!space) {
        return err_set(reterr, err, "log '%s': out of memory while replaying the WAL",
                       partition->name);
    }
    recover_batch(partition, batch, space);
    return PYR_OK;
}

enum pyr_err recovery_load_uncommitted(struct partition *partition,
                                       struct bytes batches,
                                       struct pyr_error *reterr)
{
    ASSERT(batches.count == 0 || partition->is_replicated);

    while (batches.count > 0) {
        struct batch_header header;
        enum pyr_err err = batch_header_read(batches, &header, reterr);
        bool is_complete = err == PYR_OK && header.bytes <= batches.count;
        if (is_complete && partition->lost_tail) {
            lost_tail_on_append(partition, header.epoch, header.base_offset,
                                batch_offset_end(&header));
        }
        if (is_complete && partition->lost_tail && header.base_offset > partition->offset_end) {
            batches = (struct bytes){batches.data + header.bytes, batches.count - header.bytes};
            continue;
        }
        if (!is_complete || header.base_offset != partition->offset_end) {
            return err_set(reterr, PYR_ERR_CORRUPT,
                           "log '%s': the checkpoint file lacks the uncommitted batch at offset "
                           "%" PRId64,
                           partition->name, partition->offset_end);
        }
        uint8_t *space = cache_reserve_forced(partition, header.bytes, &err);
        if (!space) {
            return err_set(reterr, err, "log '%s': out of memory for uncommitted batches",
                           partition->name);
        }
        recover_batch(partition, (struct bytes){batches.data, header.bytes}, space);
        batches = (struct bytes){batches.data + header.bytes, batches.count - header.bytes};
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

static enum pyr_err entry_on_loaded(struct log_loader *loader,
                                    struct log_load *load,
                                    struct pyr_error *reterr)
{
    ASSERT(load->shard == loader->shard);

    return log_load_add_to_shard(load, loader->report, reterr);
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
    struct log_loader loader = {.shard = shard, .report = report, .on_loaded = entry_on_loaded};
    TRY(checkpoint_header_decode(body, &count, reterr));
    TRY(log_loader_init(&loader, reterr));
    enum pyr_err err = open_checkpoint_logs(&loader, body, count, reterr);
    enum pyr_err end_err = log_loader_finish(&loader, reterr);
    /* The loader's error happened first, so it takes precedence. */
    err = end_err != PYR_OK ? end_err : err;
    /* Report corruption if the checkpoint lists a log that is not on disk, or lists a log twice. */
    bool is_broken = err == PYR_ERR_NOT_FOUND || err == PYR_ERR_EXISTS;
    return is_broken ? err_recode(reterr, PYR_ERR_CORRUPT) : err;
}

/* -- Step 2: the WAL -- */

bool recovery_verify(void *ctx, const struct wal_replay_entry *entry)
{
    (void)ctx;
    struct bytes batch = entry->entry.parts[0];
    struct batch_header header;
    if (batch_header_read(batch, &header, NULL) != PYR_OK || header.bytes != batch.count) {
        return false;
    }
    return batch_verify(batch, &header, NULL) == PYR_OK;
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
        return log_load_now(shard, &state, report, ret_partition, reterr);
    }
    char text[2 * LOG_ID_BYTES + 1];
    for (size_t index = 0; index < LOG_ID_BYTES; index++) {
        (void)snprintf(text + 2 * index, 3, "%02x", entry->entry.log.value[index]);
    }
    return err_set(reterr, PYR_ERR_CORRUPT,
                   "the WAL holds entries of log %s, whose directory is missing in '%s'; restore "
                   "it, or run 'pyralog log repair'",
                   text, shard->dir->path);
}

/* Truncate the cache and segments of @partition to @offset. */
static enum pyr_err recover_truncate(struct partition *partition,
                                     int64_t offset,
                                     struct pyr_error *reterr)
{
    ASSERT(partition->offset_written <= partition->offset_end);

    if (partition->is_replicated) {
        lost_tail_on_truncate(partition, offset);
    }
    partition->is_bypass_missing &= offset > partition->offset_end;
    if (offset >= partition->offset_end) {
        return PYR_OK;
    }
    struct shard *shard = partition->shard;
    if (partition->is_replicated) {
        /* A replayed truncation may predate the recovered commit offset; never truncate below that
         * offset. */
        bool is_below = offset < partition->offset_committed;
        truncate_cache(partition, is_below ? partition->offset_committed : offset);
        (void)segment_bypass_truncate(partition->segments, bypass_position(partition));
        segment_bypass_settle(partition->segments);
        return PYR_OK;
    }
    TRY(flush_now(shard, partition, reterr));
    cache_clear(&shard->cache, &partition->cached);
    struct segment_truncate job;
    enum pyr_err err = segment_truncate_plan(partition->segments, &job, offset, reterr);
    if (err == PYR_OK) {
        segment_truncate_run(&job);
        err = segment_truncate_apply(partition->segments, &job, reterr);
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "log '%s': truncate to offset %" PRId64, partition->name, offset);
        return err;
    }
    partition->offset_end = offset;
    partition->offset_written = offset;
    partition->offset_synced = segment_log_synced(partition->segments).offset;
    partition->epoch_last = segment_log_end(partition->segments).epoch;
    return PYR_OK;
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

static enum pyr_err recover_append(struct partition *partition,
                                   const struct wal_entry *entry,
                                   struct pyr_error *reterr)
{
    ASSERT(partition->offset_written <= partition->offset_end);

    if (partition->lost_tail) {
        struct batch_header header;
        enum pyr_err err = batch_header_read(entry->parts[0], &header, reterr);
        ASSERT(err == PYR_OK); /* recovery_verify() has already validated the batch. */
        lost_tail_on_append(partition, entry->epoch, entry->offset, batch_offset_end(&header));
    }
    bool is_past = partition->is_replicated &&
                   (entry->offset < partition->offset_end || entry->epoch < partition->epoch_last);
    if (is_past || partition->is_bypass_missing) {
        return PYR_OK;
    }
    if (entry->offset > partition->offset_end && partition->lost_tail) {
        return PYR_OK; /* The missing batches will be refetched from the leader. */
    }
    if (entry->offset > partition->offset_end) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "log '%s': the WAL continues at offset %" PRId64
                       ", but the log ends at %" PRId64,
                       partition->name, entry->offset, partition->offset_end);
    }
    if (entry->offset < partition->offset_end) {
        struct segment_end end = segment_log_end(partition->segments);
        if (entry->epoch <= end.epoch || entry->epoch <= partition->epoch_replayed) {
            return PYR_OK; /* Already in a segment. */
        }
        TRY(recover_truncate(partition, entry->offset, reterr));
    }
    partition->epoch_replayed = entry->epoch;
    return recover_cache(partition, entry, reterr);
}

/* Replay the batches of an @entry that bypassed the WAL. They are missing if a later entry
 * truncates them and other batches have taken their place, so that is an error only at the end of
 * replay. */
static enum pyr_err recover_indirect(struct partition *partition,
                                     const struct wal_entry *entry,
                                     struct shard_report *report,
                                     struct pyr_error *reterr)
{
    const struct wal_segment_ref *ref = &entry->segment;
    if (partition->lost_tail && entry->offset < ref->offset_end) {
        lost_tail_on_append(partition, entry->epoch, entry->offset, ref->offset_end);
    }
    if (partition->lost_tail || partition->is_bypass_missing ||
        ref->offset_end <= partition->offset_end || entry->epoch < partition->epoch_last) {
        return PYR_OK;
    }
    char dir[PATH_BYTES_MAX];
    struct bypass_read read;
    dir_path(partition->shard->dir, partition->name, dir);
    enum pyr_err err =
        bypass_read(partition->shard->io, dir, entry, partition->offset_end, &read, reterr);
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
    for (struct bytes rest = read.batches; err == PYR_OK && is_in_place && rest.count > 0;) {
        struct batch_header header;
        err = batch_header_read(rest, &header, reterr);
        ASSERT(err == PYR_OK); /* bypass_read() has validated the batch. */
        const struct wal_entry batch = {.offset = header.base_offset,
                                        .epoch = header.epoch,
                                        .parts = {{rest.data, header.bytes}}};
        report->batches++;
        report->records += (uint64_t)header.record_count;
        err = recover_append(partition, &batch, reterr);
        rest = (struct bytes){rest.data + header.bytes, rest.count - header.bytes};
    }
    partition->is_bypass_missing = !read.is_complete || !is_in_place;
    io_free(partition->shard->io, read.memory);
    return err;
}

/* Advance the commit offset of a replicated log to the value recorded in @entry. */
static void recover_commit(struct partition *partition, const struct wal_entry *entry)
{
    ASSERT(partition->offset_committed <= partition->offset_end || !partition->is_replicated);

    partition->is_replicated |= entry->commit_lag > 0;
    if (!partition->is_replicated) {
        return;
    }
    int64_t committed = wal_entry_commit(entry);
    committed = MIN(committed, partition->offset_end);
    if (committed > partition->offset_committed) {
        partition->offset_committed = committed;
        shard_dirty(partition->shard, partition);
    }
}

static uint64_t entry_records(const struct wal_entry *entry)
{
    struct batch_header header;
    enum pyr_err err = batch_header_read(entry->parts[0], &header, NULL);
    ASSERT(err == PYR_OK); /* recovery_verify() has already validated the batch. */
    return (uint64_t)header.record_count;
}

static enum pyr_err recover_entry(struct shard *shard,
                                  const struct wal_replay_entry *entry,
                                  struct shard_report *report,
                                  struct pyr_error *reterr)
{
    ASSERT(entry->position < entry->position_end);

    struct partition *partition = NULL;
    if (entry->entry.kind != WAL_ENTRY_CHECKPOINT) {
        TRY(recover_log(shard, entry, report, &partition, reterr));
    }
    if (!partition) {
        return PYR_OK;
    }
    TRY(recover_number(partition, &entry->entry, reterr));
    partition->epoch = MAX(entry->entry.epoch, partition->epoch);
    if (partition->is_replicated && entry->entry.number <= partition->entry_checkpointed &&
        !MUTANT(covered_entries_replayed)) {
        /* The checkpoint covers this entry. Replaying it could undo a later truncation or
         * append. */
        return PYR_OK;
    }
    if (entry->entry.kind == WAL_ENTRY_RESTART) {
        partition->is_bypass_missing = false;
        return reset_replay(partition, &entry->entry, reterr);
    }
    recover_commit(partition, &entry->entry);
    switch (entry->entry.kind) {
    case WAL_ENTRY_APPEND:
        report->batches++;
        report->records += entry_records(&entry->entry);
        return recover_append(partition, &entry->entry, reterr);
    case WAL_ENTRY_TRUNCATE:
        return recover_truncate(partition, entry->entry.offset, reterr);
    case WAL_ENTRY_APPEND_INDIRECT:
        return recover_indirect(partition, &entry->entry, report, reterr);
    case WAL_ENTRY_COMMIT: /* recover_commit() has already applied the entry's commit offset. */
        peer_acks_store(partition, entry->entry.parts[0]);
        break;
    case WAL_ENTRY_CLOCK:
        if (entry->entry.offset > partition->clock.newest_ms && !MUTANT(clock_not_replayed)) {
            partition->clock.newest_ms = entry->entry.offset;
        }
        break;
    case WAL_ENTRY_PROMISE:
    case WAL_ENTRY_CHECKPOINT:
    case WAL_ENTRY_RESTART:
        break;
    }
    return PYR_OK;
}

void recovery_add_cache_headroom(struct shard *shard)
{
    uint64_t bytes_max = shard->options.cache_bytes_max;
    ASSERT(shard->cache.bytes_max >= bytes_max);

    if (shard->cache.bytes_max > bytes_max) {
        shard->cache.bytes_max = shard->cache.bytes + bytes_max;
    }
}

/* Check that no batch that bypassed the WAL is missing, and only then shorten the segment files. */
static enum pyr_err recover_segment_ends(struct shard *shard, struct pyr_error *reterr)
{
    for (const struct partition *at = shard->partitions; at; at = at->next) {
        if (at->is_bypass_missing) {
            return err_set(reterr, PYR_ERR_CORRUPT,
                           "'%s/%s/%020" PRId64 ".log': the batch at byte %" PRId64
                           " is damaged, and the WAL holds only a reference to it; run 'pyralog "
                           "log repair'",
                           shard->dir->path, at->name, segment_log_end(at->segments).segment,
                           bypass_position(at));
        }
    }
    for (struct partition *at = shard->partitions; at; at = at->next) {
        TRY(segment_log_trim(at->segments, reterr));
    }
    return PYR_OK;
}

static enum pyr_err recover_wal(struct shard *shard,
                                struct shard_report *report,
                                struct pyr_error *reterr)
{
    const struct wal_replay_entry *entry = NULL;
    TRY(wal_replay_next(shard->wal, &entry, reterr));
    while (entry) {
        shard->position_end = entry->position_end;
        enum pyr_err err = recover_entry(shard, entry, report, reterr);
        if (err == PYR_ERR_CORRUPT) {
            char path[PATH_BYTES_MAX];
            int64_t position = wal_replay_locate(shard->wal, entry, path);
            err_wrap(reterr, "'%s' at position %" PRId64, path, position);
        }
        TRY(err);
        TRY(wal_replay_next(shard->wal, &entry, reterr));
    }
    struct wal_replay_report found;
    wal_replay_report(shard->wal, &found);
    report->bytes_scanned += found.bytes_scanned;
    report->bytes_truncated += found.bytes_truncated;
    report->was_clean = found.was_clean;
    if (found.truncate_reason[0] != '\0') {
        memcpy(report->truncate_reason, found.truncate_reason, sizeof report->truncate_reason);
    }
    for (struct deleted *at = shard->deleted; at; at = at->next) {
        at->position = shard->position_end; /* DEL-2 */
    }
    recovery_add_cache_headroom(shard);
    for (struct partition *at = shard->partitions; at; at = at->next) {
        at->offset_durable = at->offset_end;
        at->offset_committed = at->is_replicated ? at->offset_committed : at->offset_end;
        at->epoch_durable = at->epoch;
        lost_tail_finish(at);
    }
    return PYR_OK;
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
