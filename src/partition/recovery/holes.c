/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/recovery/holes.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "io/by_path.h"
#include "io/expiry_clock.h"
#include "io/full_io.h"
#include "partition/log/bypass.h"
#include "partition/log/internal.h"
#include "partition/recovery/hole_rules.h"
#include "partition/recovery/recovery.h"
#include "quorum/epoch.h"
#include "segment/chain.h"

static const struct wal_log_end no_limit = {.offset = INT64_MAX, .epoch = INT32_MAX};

bool holes_is_only_copy(const struct partition *partition)
{
    return !partition->is_replicated || partition->shard->dir->is_only_node ||
           segment_log_is_only_copy(partition->segments);
}

/* -- Batches that are intact in the segments -- */

/* Return whether the intact batch with @header may have been written directly to its segment,
 * bypassing the WAL. Such a batch can be in the segment although it never became durable. Any other
 * batch was written by a flush, so it was durable or committed. */
static bool may_have_bypassed(const struct partition *partition, const struct batch_header *header)
{
    uint64_t bypass_bytes = partition->shard->options.bypass_bytes;

    return bypass_bytes > 0 && header->bytes >= bypass_bytes;
}

/* Read the batch with @header at @position of the segment @file, and append it to @partition if it
 * is intact. */
static enum pyr_err adopt_batch(struct partition *partition,
                                struct io_file *file,
                                int64_t position,
                                const struct segment_batch *header,
                                struct pyr_error *reterr)
{
    struct io *io = partition->shard->io;
    const struct bytes_mut space = {io_alloc(io, header->bytes, 1), header->bytes};
    const struct bytes batch = {space.data, space.count};
    struct batch_header verified;

    int errnum = space.data ? io_read_exact(io, file, space, position) : ENOMEM;
    enum pyr_err err = err_check_errno(reterr, io_error_is_damage(errnum) ? 0 : errnum,
                                       "log '%s': cannot read a segment", partition->name);
    if (errnum == 0 && batch_read_verified(batch, &verified, nullptr) == PYR_OK) {
        if (!may_have_bypassed(partition, &verified)) {
            partition->holes.flushed_end = header->offset_end;
        }
        partition->epoch = MAX(header->epoch, partition->epoch);
        err = recovery_append(partition, batch, reterr);
    }
    io_free(io, space.data);
    return err;
}

/* Return whether the batch with @header in a segment file is the next one of @partition. */
static bool continues_log(const struct partition *partition, const struct segment_batch *header)
{
    if (header->offset_base != partition->offset_end || header->epoch < partition->epoch_last) {
        return false;
    }
    if (header->epoch == partition->epoch_last || holes_is_only_copy(partition)) {
        return true;
    }
    /* The batch starts a new leader epoch. Accept it only if all earlier batches of the log are
     * known to be valid, because a lost WAL entry may have truncated and replaced the uncommitted
     * ones. The batch must also be small, as the first batch of an epoch always is. A large one may
     * have been written directly to the segment, and truncated from the log afterward. */
    int64_t certain_end = MAX(partition->offset_committed, partition->holes.matched_end);
    return certain_end == partition->offset_end && header->bytes < BLOCK_BYTES;
}

/* Append to @partition those batches of the segment @file that continue the log and lie before
 * @end. The search starts at @position. */
static enum pyr_err adopt_file(struct partition *partition,
                               struct io_file *file,
                               int64_t position,
                               const struct wal_log_end *end,
                               struct pyr_error *reterr)
{
    uint8_t data[BATCH_HEADER_BYTES];
    struct segment_batch header;

    for (;; position += header.bytes) {
        int errnum = io_read_exact(partition->shard->io, file,
                                   (struct bytes_mut){data, sizeof data}, position);
        if (errnum != 0) {
            /* Stop without an error at an unreadable block or at the end of the file. */
            return err_check_errno(reterr, io_error_is_damage(errnum) ? 0 : errnum,
                                   "log '%s': cannot read a segment", partition->name);
        }
        if (segment_batch_peek(data, BATCH_BYTES_MAX, &header) || header.offset_end > end->offset ||
            header.epoch > end->epoch) {
            return PYR_OK;
        }
        if (continues_log(partition, &header)) {
            TRY(adopt_batch(partition, file, position, &header, reterr));
        }
        if (header.offset_end == partition->offset_end && header.epoch == partition->epoch_last) {
            partition->holes.matched_end = header.offset_end;
        }
        if (header.offset_end > partition->offset_end) {
            return PYR_OK;
        }
    }
}

/* Return the base of the last segment in @entries that starts at or before @offset, or -1. */
static int64_t find_segment(const struct io_entries *entries, int64_t offset)
{
    int64_t found = -1;
    for (size_t index = 0; index < entries->count; index++) {
        int64_t base = 0;
        enum segment_kind kind;
        enum segment_suffix suffix;
        if (segment_name_parse(entries->rows[index].name, &base, &kind, &suffix) &&
            kind == SEGMENT_KIND_LOG && base <= offset) {
            found = MAX(base, found);
        }
    }
    return found;
}

/* Return the byte position, in the segment with base offset @base, at which to start looking for
 * the next batch of @partition. */
static int64_t search_start(const struct partition *partition, int64_t base)
{
    const struct segment_end synced = segment_log_synced(partition->segments);

    /* If the log has no other replica, WAL replay has produced exactly the bytes that the segment
     * already holds, unless recovery had to fill in for lost WAL entries. The search can then start
     * after the replayed batches, which avoids reading them all again. */
    bool is_exact = holes_is_only_copy(partition) && !partition->holes.is_patched;
    if (is_exact && base == segment_log_end(partition->segments).segment) {
        return bypass_position(partition);
    }
    return base == synced.segment ? synced.bytes : 0;
}

/* Read the segment file with base offset @base, and append to @partition the batches that continue
 * its log, up to @end. When the log was opened, the segments past its checkpointed end were renamed
 * for deletion but not removed yet, so try the file under both names. */
static enum pyr_err adopt_segment(struct partition *partition,
                                  const char *dir,
                                  int64_t base,
                                  const struct wal_log_end *end,
                                  struct pyr_error *reterr)
{
    static const enum segment_suffix suffixes[] = {SEGMENT_SUFFIX_DELETED, SEGMENT_SUFFIX_NONE};
    struct io *io = partition->shard->io;
    char path[PATH_BYTES_MAX];

    for (size_t index = 0; index < COUNT_OF(suffixes); index++) {
        struct io_file *file = nullptr;
        segment_path(path, dir, base, SEGMENT_KIND_LOG, suffixes[index]);
        int errnum = io_open(io, path, IO_OPEN_READ, &file);
        if (errnum == ENOENT) {
            continue;
        }
        TRY(err_check_errno(reterr, errnum, "open '%s'", path));
        enum pyr_err err = adopt_file(partition, file, search_start(partition, base), end, reterr);
        io_close(io, file);
        TRY(err);
    }
    return PYR_OK;
}

/* Extend @partition toward @end with the batches that its segment files hold. */
static enum pyr_err adopt_flushed(struct partition *partition,
                                  const struct wal_log_end *end,
                                  struct pyr_error *reterr)
{
    struct io *io = partition->shard->io;
    char dir[PATH_BYTES_MAX];
    struct io_entries entries;

    if (partition->is_inline || MUTANT(flushed_batches_ignored)) {
        return PYR_OK;
    }
    partition->holes.matched_end = 0;
    partition->holes.flushed_end = 0;
    dir_path(partition->shard->dir, partition->name, dir);
    TRY(io_dir_list(io, dir, &entries, reterr));
    enum pyr_err err = PYR_OK;
    int64_t offset = -1;
    while (err == PYR_OK && partition->offset_end > offset && partition->offset_end < end->offset) {
        offset = partition->offset_end;
        int64_t base = find_segment(&entries, offset);
        if (base >= 0) {
            err = adopt_segment(partition, dir, base, end, reterr);
        }
    }
    io_entries_free(io, &entries);
    return err;
}

/* -- The only copy -- */

static enum pyr_err append_lost_batch(struct partition *partition,
                                      struct batch_lost lost,
                                      struct pyr_error *reterr)
{
    uint8_t data[BATCH_HEADER_BYTES];

    lost.offset = partition->offset_end;
    batch_build_lost(&lost, data);
    partition->holes.is_patched = true;
    if (partition->damage_offset < 0) {
        /* Report the lost records now, without waiting for a read to find them. */
        partition->damage_offset = lost.offset;
    }
    partition->epoch = MAX(lost.epoch, partition->epoch);
    return recovery_append(partition, (struct bytes){data, sizeof data}, reterr);
}

static enum pyr_err append_lost_range(struct partition *partition,
                                      const struct wal_log_end *end,
                                      bool is_margin,
                                      struct pyr_error *reterr)
{
    const int32_t epoch_first = epoch_of(1, (struct node_id){1});
    struct batch_lost lost = {.epoch = MAX(MAX(end->epoch, partition->epoch_last), epoch_first),
                              .is_internal = true,
                              .timestamp_max = -1,
                              .offset_count = 1};

    /* The lost range held both records and internal entries (which consumers never see), in an
     * unknown order. Put the placeholders for the internal entries first. The offsets that
     * consumers see for later records depend only on how many internal entries there were. */
    while (partition->offset_end < end->offset &&
           (uint16_t)partition->cached.internal_count != end->internal_count) {
        TRY(append_lost_batch(partition, lost, reterr));
    }
    lost.is_internal = false;
    lost.is_margin = is_margin;
    lost.timestamp_max = io_now_wall_ms(partition->shard->io);
    while (partition->offset_end < end->offset) {
        lost.offset_count =
            (int32_t)MIN(end->offset - partition->offset_end, LOST_BATCH_OFFSETS_MAX);
        partition->holes.lost_count += lost.offset_count;
        TRY(append_lost_batch(partition, lost, reterr));
    }
    return PYR_OK;
}

enum pyr_err holes_append_lost(struct partition *partition,
                               const struct wal_log_end *end,
                               struct pyr_error *reterr)
{
    return append_lost_range(partition, end, false, reterr);
}

/* Append to @partition all batches that its segment files hold beyond its current log end. */
static enum pyr_err adopt_all_flushed(struct partition *partition, struct pyr_error *reterr)
{
    int64_t offset = partition->offset_end;

    TRY(adopt_flushed(partition, &no_limit, reterr));
    if (partition->offset_end > offset) {
        partition->holes.is_patched = true;
    }
    return PYR_OK;
}

/* Skip @margin offsets at the end of @partition, which may have had records there. */
static enum pyr_err skip_margin(struct partition *partition,
                                uint64_t margin,
                                struct pyr_error *reterr)
{
    ASSERT(holes_is_only_copy(partition));

    const struct wal_log_end end = {.offset = partition->offset_end + (int64_t)margin,
                                    .epoch = partition->epoch,
                                    .internal_count = (uint16_t)partition->cached.internal_count};
    return append_lost_range(partition, &end, true, reterr);
}

/* -- A replica with peers -- */

static void drop_uncommitted(struct partition *partition)
{
    if (partition->offset_committed < partition->offset_end) {
        recovery_truncate(partition, partition->offset_committed);
    }
    partition->is_bypass_missing = false;
}

/* Return whether @partition is a prefix of the log that ended at @end. By Raft's log matching
 * property, it is if it ends in the same epoch and no later. */
static bool leads_up_to(const struct partition *partition, const struct wal_log_end *end)
{
    return partition->offset_end <= end->offset && partition->epoch_last == end->epoch;
}

/* Extend @partition toward @end with the batches in its segment files. Mark those that were flushed
 * from the write cache as committed, because only committed batches are flushed (PAR-9). That does
 * not hold for batches that bypassed the WAL. */
static enum pyr_err adopt_committed(struct partition *partition,
                                    const struct wal_log_end *end,
                                    struct pyr_error *reterr)
{
    TRY(adopt_flushed(partition, end, reterr));
    if (partition->holes.flushed_end > partition->offset_committed) {
        partition->offset_committed = partition->holes.flushed_end;
        shard_dirty(partition->shard, partition);
    }
    return PYR_OK;
}

/* WAL replay has found that some entries of @partition are lost, and that the log ended at @end
 * after them. Bring this replica, which has peers, as close to @end as is safe. A lost entry may
 * have truncated the uncommitted batches, so keep those only if they are a prefix of the log that
 * ended at @end. */
static enum pyr_err bridge_replica(struct partition *partition,
                                   const struct wal_log_end *end,
                                   struct pyr_error *reterr)
{
    ASSERT(partition->is_replicated);

    if (MUTANT(hole_keeps_uncommitted)) {
        return PYR_OK;
    }
    partition->is_bypass_missing = false;
    if (!leads_up_to(partition, end)) {
        drop_uncommitted(partition);
    }
    TRY(adopt_committed(partition, end, reterr));
    if (!leads_up_to(partition, end)) {
        drop_uncommitted(partition);
    }
    return PYR_OK;
}

/* Make @partition wait for its peers (HOL-1). Record an upper bound on where its log ended before
 * the loss: the last known end plus @margin offsets. WAL replay had reached @replayed_end. */
static void await_peers(struct partition *partition, int64_t replayed_end, uint64_t margin)
{
    ASSERT(!holes_is_only_copy(partition));

    int64_t known_end = MAX(partition->holes.wal_end, partition->offset_end);
    int64_t needed_end = MAX(replayed_end, partition->offset_committed);
    bool fits_checkpoint = partition->shard->cache.bytes_unwritten <= UNCOMMITTED_BYTES_MAX;
    if (!fits_checkpoint && needed_end < partition->offset_end) {
        recovery_truncate(partition, needed_end);
    }
    const struct consensus_lost_end lost_end = {.offset = known_end + (int64_t)margin,
                                                .is_margin = margin > 0};
    lost_tail_set_unknown(partition, lost_end);
    partition->holes.needs_peers = true;
}

/* -- Replay -- */

static struct hole_facts facts_of(const struct partition *partition)
{
    const struct partition_holes *holes = &partition->holes;

    return (struct hole_facts){.has_peers = !holes_is_only_copy(partition),
                               .is_replicated = partition->is_replicated,
                               .may_lack_entries = holes->has_gap,
                               .lacks_batches = holes->needs_peers || partition->is_bypass_missing,
                               .is_patched = holes->is_patched,
                               .holds_node_state = partition->holds_node_state,
                               .is_metadata = partition->is_metadata,
                               .ends_at_hole = holes->ends_at_hole};
}

void holes_note_log_end(struct partition *partition, const struct wal_entry *entry)
{
    if (entry->kind == WAL_ENTRY_APPEND) {
        partition->holes.wal_end = batches_offset_end(entry->parts[0]);
    } else if (entry->kind == WAL_ENTRY_APPEND_INDIRECT) {
        partition->holes.wal_end = entry->segment.offset_end;
    } else if (hole_entry_tells_log_end(entry->kind)) {
        partition->holes.wal_end = entry->offset;
    }
}

enum pyr_err holes_bridge(struct partition *partition,
                          const struct wal_entry *entry,
                          struct pyr_error *reterr)
{
    struct partition_holes *holes = &partition->holes;
    const struct wal_log_end end = {entry->offset, entry->epoch, entry->internal_count};
    const struct hole_facts facts = facts_of(partition);

    enum bridge_action action = hole_decide_bridge(&facts, entry->kind);
    if (action != BRIDGE_NONE) {
        holes->has_gap = false;
        holes->ends_at_hole = false;
        holes->needs_peers = action == BRIDGE_DROP_UNCOMMITTED || action == BRIDGE_KEEP_PREFIX;
    }
    switch (action) {
    case BRIDGE_NONE:
        break;
    case BRIDGE_DROP_UNCOMMITTED:
        drop_uncommitted(partition);
        break;
    case BRIDGE_KEEP_PREFIX:
        return bridge_replica(partition, &end, reterr);
    case BRIDGE_FILL:
        partition->is_bypass_missing = false;
        /* The log counts as patched even if its segments have all missing batches. Some of those
         * may be lost batches, which an earlier, interrupted recovery has written. */
        holes->is_patched = true;
        TRY(adopt_flushed(partition, &end, reterr));
        return holes_append_lost(partition, &end, reterr);
    case BRIDGE_ADOPT_OR_END:
        holes->is_patched = true;
        TRY(adopt_flushed(partition, &end, reterr));
        holes->ends_at_hole = partition->offset_end < end.offset;
        break;
    }
    return PYR_OK;
}

enum pyr_err holes_check_wal_end(struct shard *shard,
                                 struct wal_replay_report *found,
                                 struct pyr_error *reterr)
{
    if (found->was_clean) {
        return PYR_OK;
    }
    bool is_end_lost = false;
    for (struct partition *at = shard->partitions; at; at = at->next) {
        struct partition_holes *holes = &at->holes;
        bool is_end_known = !holes->has_gap && !holes->needs_peers && !at->is_bypass_missing &&
                            holes->entry_position >= found->unknown_end;
        if (!at->is_replicated || !holes_is_only_copy(at) || !is_end_known) {
            continue;
        }
        bool was_patched = holes->is_patched;
        TRY(adopt_all_flushed(at, reterr));
        bool was_flushed = holes->flushed_end > 0 && !found->may_bypass_small_batches;
        if (was_flushed) {
            is_end_lost = true;
        }
        holes->is_patch_harmless = !was_patched && !was_flushed;
    }
    if (is_end_lost) {
        struct wal_usage usage;
        wal_usage(shard->wal, &usage);
        found->unknown_end = UINT64_MAX;
        found->unknown_bytes += usage.file_bytes;
    }
    return PYR_OK;
}

/* Carry out @action. @margin is the most offsets that the log may have had in lost WAL entries. */
static enum pyr_err run_settle_action(struct partition *partition,
                                      enum settle_action action,
                                      uint64_t margin,
                                      struct pyr_error *reterr)
{
    int64_t replayed_end = partition->offset_end;

    switch (action) {
    case SETTLE_NONE:
        break;
    case SETTLE_ASK_PEERS:
        await_peers(partition, replayed_end, margin);
        break;
    case SETTLE_ADOPT_AND_ASK_PEERS:
        TRY(adopt_committed(partition, &no_limit, reterr));
        await_peers(partition, replayed_end, margin);
        break;
    case SETTLE_DROP_AND_ASK_PEERS:
        drop_uncommitted(partition);
        await_peers(partition, replayed_end, margin);
        break;
    case SETTLE_ADOPT:
        return adopt_all_flushed(partition, reterr);
    case SETTLE_ADOPT_AND_WARN:
        partition->holes.may_lack_changes = true;
        return adopt_all_flushed(partition, reterr);
    case SETTLE_ADOPT_AND_SKIP:
        TRY(adopt_all_flushed(partition, reterr));
        return skip_margin(partition, margin, reterr);
    }
    return PYR_OK;
}

static enum pyr_err settle_log(struct partition *partition,
                               const struct wal_replay_report *found,
                               struct pyr_error *reterr)
{
    struct partition_holes *holes = &partition->holes;
    bool may_lack_entries = holes->has_gap || holes->entry_position < found->unknown_end;

    /* If all entries of a log are lost, nothing has said whether it is replicated. */
    if ((may_lack_entries || partition->is_bypass_missing) && partition->entry_number == 0) {
        partition->is_replicated = partition->shard->dir->is_node;
    }
    struct hole_facts facts = facts_of(partition);
    facts.may_lack_entries = may_lack_entries;

    /* Each byte of the holes may have held one record. A replica with peers needs no margin if the
     * WAL says where its log ended. */
    uint64_t margin = MAX(found->unknown_bytes, (uint64_t)MIB);
    if (facts.has_peers && !may_lack_entries) {
        margin = 0;
    }
    holes->needs_peers = false;
    partition->is_bypass_missing = false;
    TRY(run_settle_action(partition, hole_decide_settle(&facts), margin, reterr));

    if (holes->is_patched && partition->offset_committed < partition->offset_end) {
        /* With one replica, every stored batch is committed. Only committed ones are flushed. */
        partition->offset_committed = partition->offset_end;
        shard_dirty(partition->shard, partition);
    }
    /* The checkpoint must remember the loss, and has a place for that only if a segment exists. */
    bool has_loss = holes->may_lack_changes && partition->offset_end > 0;
    if (has_loss) {
        partition->loss_ms = expiry_clock_now_ms(partition->shard->io);
    }
    if (holes->is_patched || has_loss) {
        inline_request_dir(partition);
    }
    partition->offset_durable = partition->offset_end;
    partition->epoch_durable = partition->epoch;
    return PYR_OK;
}

/* If one of the node's own logs ends at a hole, treat them all as after the loss of the WAL's end.
 * A transaction may have had records in any of them. */
static void note_lost_node_state(struct shard *shard)
{
    const struct shard_report *earlier = shard->options.reshard_report;
    bool has_lost_state = earlier && earlier->may_lack_node_state;

    for (const struct partition *at = shard->partitions; at; at = at->next) {
        has_lost_state |= at->holes.ends_at_hole;
    }
    for (struct partition *at = shard->partitions; at && has_lost_state; at = at->next) {
        if (at->holds_node_state && holes_is_only_copy(at)) {
            at->holes.may_lack_changes = true;
        }
    }
}

/* Flush and sync the batches that WAL replay has appended to the metadata log (FLU-1). They were
 * already in synced segments before the restart, but opening the log has truncated its segments to
 * the last checkpoint. */
static enum pyr_err sync_metadata(struct shard *shard, struct pyr_error *reterr)
{
    for (struct partition *at = shard->partitions; at; at = at->next) {
        if (!flush_is_immediate(at)) {
            continue;
        }
        enum pyr_err err = flush_now(shard, at, reterr);
        if (err == PYR_OK) {
            err = flush_sync_now(shard, at, reterr);
        }
        if (err != PYR_ERR_DISK_FULL) {
            /* Ignore a full disk, because the node can free space only after it has started. */
            TRY(err);
        }
    }
    return PYR_OK;
}

enum pyr_err holes_finish(struct shard *shard,
                          const struct wal_replay_report *found,
                          struct shard_report *report,
                          struct pyr_error *reterr)
{
    const struct partition *changed = nullptr;
    bool needs_checkpoint = wal_is_damaged(shard->wal);

    note_lost_node_state(shard);
    for (struct partition *at = shard->partitions; at; at = at->next) {
        TRY(settle_log(at, found, reterr));
        bool has_holes = at->holes.is_patched || at->holes.needs_peers;
        bool is_harmless = at->holes.is_patch_harmless && found->unknown_end != UINT64_MAX;
        if (has_holes) {
            needs_checkpoint = true;
        }
        if (has_holes && !is_harmless) {
            changed = at;
        }
        if (at->holes.lost_count > 0) {
            report->logs_with_loss++;
        }
        if (at->holes.may_lack_changes) {
            report->may_lack_node_state = true;
        }
    }
    if (wal_is_damaged(shard->wal)) {
        (void)snprintf(report->damage, sizeof report->damage, "%s", found->damage);
    } else if (changed) {
        (void)snprintf(
            report->damage, sizeof report->damage,
            "log '%.100s': the WAL has lost its end, or a batch that bypassed the WAL is damaged",
            changed->name);
    } else if (!needs_checkpoint) {
        return sync_metadata(shard, reterr);
    }
    TRY_WRAP(checkpoint_renew_wal(shard, reterr), reterr, "%s, and the repair failed",
             report->damage[0] ? report->damage : "a crash has interrupted a write");
    for (struct partition *at = shard->partitions; at; at = at->next) {
        if (at->holes.is_patched) {
            partition_drop_cache(at); /* HOL-2 */
        }
    }
    return PYR_OK;
}
