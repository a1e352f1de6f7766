/* SPDX-License-Identifier: Apache-2.0 */
/*
 * State that all logs of a shard share: the ring of appends that wait for the WAL, the health of
 * the shard, and the registry of its logs.
 */
#include "partition/shard/shard.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/histogram.h"
#include "base/mutant.h"
#include "partition/shard/internal.h"
#include "record/batch.h"
#include "segment/bypass.h"

/* -- The queue of unsynced WAL entries -- */

void partition_describe_entry(const struct partition *partition, struct wal_entry *entry)
{
    entry->log = partition->id;
    entry->internal_count = (uint16_t)partition->cached.internal_count;
    entry->is_only_copy = segment_log_is_only_copy(partition->segments);
    if (entry->kind == WAL_ENTRY_TRUNCATE || entry->kind == WAL_ENTRY_RESTART) {
        entry->end = (struct wal_log_end){.offset = entry->offset, .epoch = -1};
    } else if (entry->kind != WAL_ENTRY_APPEND && entry->kind != WAL_ENTRY_APPEND_INDIRECT) {
        entry->end = (struct wal_log_end){partition->offset_end, partition->epoch_last,
                                          entry->internal_count};
    }
}

enum pyr_err partition_wal_append(struct partition *partition,
                                  struct wal_entry *entry,
                                  struct wal_need need,
                                  struct pyr_error *reterr)
{
    struct shard *shard = partition->shard;
    uint64_t position = 0;

    partition_describe_entry(partition, entry);
    entry->number = partition->entry_number + 1; /* PAR-5 */
    enum pyr_err err = wal_append(shard->wal, entry, need, &position, reterr);
    if (err != PYR_OK) {
        if (entry->kind != WAL_ENTRY_COMMIT) {
            shard_checkpoint_on_wal_full(shard, err);
        }
        err_wrap(reterr, "log '%s'", partition->name);
        return err;
    }
    ASSERT(position >= shard->position_end); /* SHD-2 */
    shard->position_end = position;
    partition->entry_number++;
    if (entry->number == 1) {
        partition->position_first = position;
    }
    if (entry->kind == WAL_ENTRY_PROMISE) {
        partition->epoch = entry->epoch;
    } else if (entry->kind == WAL_ENTRY_APPEND_INDIRECT) {
        partition->bypass_pending = position;
    }
    return PYR_OK;
}

enum pyr_err pending_check(const struct shard *shard, struct pyr_error *reterr)
{
    if (shard->pending_count == SHARD_PENDING_MAX) {
        return err_set(reterr, PYR_ERR_BUSY, "%d appends are waiting for the WAL; retry",
                       SHARD_PENDING_MAX);
    }
    return PYR_OK;
}

void pending_push(struct partition *partition, int64_t offset_end)
{
    struct shard *shard = partition->shard;
    ASSERT(shard->pending_count < SHARD_PENDING_MAX);

    if (shard->pending_count == 0 && partition->is_replicated) {
        shard->pending_since_ns = io_now_mono_ns(shard->io);
    }
    uint32_t slot = (shard->pending_first + shard->pending_count) % SHARD_PENDING_MAX;
    shard->pending[slot] =
        (struct partition_pending){partition, shard->position_end, offset_end, partition->epoch,
                                   shard->options.append_ns ? io_now_mono_ns(shard->io) : 0};
    partition->pending_count++;
    shard->pending_count++;
    partition->position_end = shard->position_end;
    /* Sync when the queue is half full. Under sync policy `os`, nothing else would do so before the
     * queue fills up and blocks appends. */
    if (shard->pending_count == SHARD_PENDING_MAX / 2) {
        (void)wal_sync(shard->wal);
    }
}

void pending_on_truncate(struct partition *partition, bool has_cut_bypass)
{
    struct shard *shard = partition->shard;
    ASSERT(partition->pending_count <= shard->pending_count);

    for (uint32_t index = 0; index < shard->pending_count; index++) {
        uint32_t slot = (shard->pending_first + index) % SHARD_PENDING_MAX;
        struct partition_pending *row = &shard->pending[slot];
        if (row->partition == partition && !MUTANT(truncate_keeps_pending)) {
            row->offset_end = MIN(partition->offset_end, row->offset_end);
        }
    }
    if (has_cut_bypass) {
        partition->bypass_pending = shard->position_end;
    }
}

void pending_on_reset(struct partition *partition, int64_t durable, bool is_new)
{
    struct shard *shard = partition->shard;
    ASSERT(shard->pending_count >= partition->pending_count);
    ASSERT(shard->pending_count > 0 || !is_new);

    uint32_t old_count = is_new ? shard->pending_count - 1 : shard->pending_count;
    for (uint32_t index = 0; index < old_count; index++) {
        uint32_t slot = (shard->pending_first + index) % SHARD_PENDING_MAX;
        struct partition_pending *row = &shard->pending[slot];
        if (row->partition == partition) {
            row->offset_end = durable;
        }
    }
}

void pending_pop_durable(struct shard *shard)
{
    ASSERT(shard->pending_count <= SHARD_PENDING_MAX);

    uint64_t durable = wal_durable_position(shard->wal);
    /* Count a newly durable WAL write as shard activity: it frees a buffer for new appends. */
    uint64_t released = wal_released_buffers(shard->wal);
    if (durable != shard->durable_seen || released != shard->released_seen) {
        shard->progress++;
    }
    shard->durable_seen = durable;
    shard->released_seen = released;
    uint32_t count = shard->pending_count;
    struct histogram *append_ns = shard->options.append_ns;
    uint64_t now_ns = append_ns && count > 0 ? io_now_mono_ns(shard->io) : 0;
    uint64_t sync_start_ns = wal_take_sync_start_ns(shard->wal);
    while (shard->pending_count > 0) {
        const struct partition_pending *row = &shard->pending[shard->pending_first];
        if (row->position > durable) {
            break;
        }
        ASSERT(row->partition->pending_count > 0);
        if (append_ns) {
            histogram_record(append_ns, now_ns - row->since_ns, 1);
        }
        if (row->partition->last_sync.end_ns != now_ns) {
            uint64_t start_ns = MAX(sync_start_ns, row->since_ns);
            row->partition->last_sync =
                (struct partition_sync){start_ns - row->since_ns, now_ns - start_ns, now_ns};
        }
        if (row->position == row->partition->bypass_pending) {
            row->partition->bypass_pending = 0;
            segment_bypass_settle(row->partition->segments);
        }
        row->partition->pending_count--;
        row->partition->epoch_durable = row->promised_epoch;
        partition_commit_durable(row->partition, row->offset_end);
        shard_wake_replica(row->partition);
        shard->pending_first = (shard->pending_first + 1) % SHARD_PENDING_MAX;
        shard->pending_count--;
        shard->progress++;
    }
    if (shard->pending_count == 0) {
        /* Restart at the first slot, so that most pages of the ring are never touched. */
        shard->pending_first = 0;
    }
    if (shard->pending_count < count) {
        shard->pending_since_ns = io_now_mono_ns(shard->io);
    }
}

uint64_t shard_written_bytes(const struct shard *shard)
{
    struct wal_counters counters;
    wal_counters(shard->wal, &counters);
    return counters.bytes_entries + counters.bytes_bypassed;
}

void shard_allow_new_formats(struct shard *shard)
{
    wal_allow_compression(shard->wal);
}

bool shard_can_flush(const struct shard *shard)
{
    return wal_can_flush(shard->wal);
}

uint64_t shard_waiting_ns(const struct shard *shard)
{
    if (shard->pending_count == 0) {
        return 0;
    }
    uint64_t queued_ns = io_now_mono_ns(shard->io) - shard->pending_since_ns;
    uint64_t busy_ns = wal_busy_ns(shard->wal);
    return MIN(queued_ns, busy_ns);
}

/* -- Memory -- */

void shard_age_cache(struct shard *shard)
{
    cache_age(&shard->cache);
}

bool shard_release_buffers(struct shard *shard)
{
    if (!wal_discard_buffers(shard->wal)) {
        return false;
    }
    file_cache_free_buffers(&shard->files);
    return true;
}

/* -- Health -- */

void shard_fail(struct shard *shard, const struct pyr_error *error)
{
    ASSERT(error->code != PYR_OK);

    if (shard->failure.code != PYR_OK) {
        return;
    }
    /* Without its directory, any operation may be the first to fail. Report the cause. */
    struct pyr_error lost;
    if (dir_check_own(shard->dir, 0, &lost) != PYR_OK) {
        error = &lost;
    }
    shard->failure.code = PYR_ERR_FAILED;
    (void)snprintf(shard->failure.message, sizeof shard->failure.message,
                   "the log has failed and takes no appends: %s", error->message);
    shard->progress++;
    for (const struct partition *at = shard->partitions; at; at = at->next) {
        /* Wake the replica so that it notices the failure and stops leading. */
        shard_wake_replica(at);
    }
}

enum pyr_err shard_health(const struct shard *shard, struct pyr_error *reterr)
{
    if (shard->failure.code != PYR_OK) {
        return err_set(reterr, shard->failure.code, "%s", shard->failure.message);
    }
    return PYR_OK;
}

bool shard_confirm_dir(struct shard *shard)
{
    struct pyr_error error;

    if (dir_check_own(shard->dir, DIR_CHECK_NS, &error) != PYR_OK) {
        shard_fail(shard, &error);
        return false;
    }
    return true;
}

enum pyr_err shard_admit_write(struct shard *shard, struct pyr_error *reterr)
{
    IGNORE_ERROR(shard_confirm_dir(shard), "a lost directory fails the shard (FLD-5)");
    return shard_health(shard, reterr);
}

/* -- Accessors -- */

void partition_cut_interval_short(const struct partition *partition)
{
    if (partition->options.has_long_interval) {
        (void)wal_sync(partition->shard->wal);
    }
}

uint64_t shard_progress(const struct shard *shard)
{
    return shard->progress;
}

uint32_t shard_partitions(const struct shard *shard)
{
    return shard->partition_count;
}

const struct partition *shard_partition_first(const struct shard *shard)
{
    ASSERT(!shard->partitions == (shard->partition_count == 0));

    return shard->partitions;
}

uint32_t shard_partitions_deleted(const struct shard *shard)
{
    return shard->deleted_count;
}

struct shard_disk_use shard_disk_use(const struct shard *shard)
{
    const struct cache *cache = &shard->cache;
    return (struct shard_disk_use){.appended_bytes = (int64_t)cache->bytes_appended,
                                   .flushed_bytes =
                                       (int64_t)(cache->bytes_appended - cache->bytes_unwritten),
                                   .is_failing = shard->is_disk_full};
}

int64_t shard_default_reserve(uint64_t total_bytes)
{
    constexpr int64_t RESERVE_BYTES_MIN = 16 * MIB;
    constexpr int64_t RESERVE_BYTES_MAX = GIB;
    int64_t bytes = MAX((int64_t)(total_bytes / 64), RESERVE_BYTES_MIN);

    bytes = MIN(bytes, (int64_t)(total_bytes / 8));
    return MIN(bytes, RESERVE_BYTES_MAX);
}

void shard_set_wal_space(struct shard *shard, uint64_t spare_bytes)
{
    wal_set_free_space(shard->wal, spare_bytes / shard->dir->shards);
}

void shard_set_space(struct shard *shard,
                     uint64_t total_bytes,
                     uint64_t reserve_bytes,
                     uint64_t spare_bytes,
                     bool is_low)
{
    /* Segment files are preallocated in steps, and a busy log stays up to three steps ahead of its
     * data. Limit the step size, so that preallocation takes only a small part of the free disk
     * space. */
    enum { STEP_SHARE = 16, BUSY_LOGS_MAX = 32 };

    uint64_t logs = (uint64_t)(shard->partition_count + 1) * shard->dir->shards;
    uint64_t step = spare_bytes / (STEP_SHARE * MIN(logs, BUSY_LOGS_MAX));
    shard->files.allocate_bytes_max = step < SEGMENT_ALLOCATE_BYTES_MAX
                                          ? (int64_t)align_down(step, BLOCK_BYTES)
                                          : SEGMENT_ALLOCATE_BYTES_MAX;
    if (!dir_has_wal_dir(shard->dir)) {
        shard_set_wal_space(shard, spare_bytes);
    }
    shard->disk_total_bytes = total_bytes;
    shard->disk_reserve_bytes = reserve_bytes;
    shard->disk_spare_bytes = MAX(spare_bytes / shard->dir->shards, 1);
    shard->is_space_low = is_low;
}

enum pyr_err shard_space(const struct shard *shard, struct pyr_error *reterr)
{
    if (shard->is_disk_full) {
        return err_set(reterr, PYR_ERR_DISK_FULL, "%s", shard->disk_full_reason);
    }
    return PYR_OK;
}

uint64_t shard_written_position(const struct shard *shard)
{
    return wal_written_position(shard->wal);
}

size_t shard_batch_bytes_max(const struct shard *shard)
{
    uint64_t bytes_max = wal_entry_bytes_max(shard->wal);
    ASSERT(bytes_max >= BATCH_HEADER_BYTES);
    ASSERT(bytes_max <= (uint64_t)BATCH_BYTES_MAX);

    return (size_t)bytes_max;
}

const char *shard_describe(const struct shard *shard)
{
    return shard->describe;
}

/* -- The registry of logs -- */

/* Logs are kept in a list and in hash tables by id and by name. Recovery does a lookup for every
 * WAL entry and directory, which would be too slow with the list alone. */

static struct partition **chain_of_name(struct shard *shard, const char *name)
{
    return &shard->by_name[checksum_hash64(0, bytes_of_text(name)) % SHARD_LOG_BUCKETS];
}

static struct partition **chain_of_id(struct shard *shard, const struct log_id *id)
{
    struct bytes text = {id->value, sizeof id->value};
    return &shard->by_id[checksum_hash64(0, text) % SHARD_LOG_BUCKETS];
}

struct partition *logs_find(struct shard *shard, const struct log_id *id)
{
    struct partition *at = *chain_of_id(shard, id);
    while (at && !log_id_equal(&at->id, id)) {
        at = at->next_by_id;
    }
    return at;
}

struct partition *logs_find_by_name(struct shard *shard, const char *name)
{
    struct partition *at = *chain_of_name(shard, name);
    while (at && strcmp(at->name, name) != 0) {
        at = at->next_by_name;
    }
    return at;
}

void logs_add(struct shard *shard, struct partition *partition)
{
    ASSERT(shard->partition_count < SHARD_PARTITIONS_MAX);
    ASSERT(!logs_find(shard, &partition->id)); /* PAR-6 */
    ASSERT(!logs_find_by_name(shard, partition->name));

    struct partition **by_id = chain_of_id(shard, &partition->id);
    struct partition **by_name = chain_of_name(shard, partition->name);
    partition->next = shard->partitions;
    partition->next_by_id = *by_id;
    partition->next_by_name = *by_name;
    shard->partitions = partition;
    *by_id = partition;
    *by_name = partition;
    shard->partition_count++;
    if (partition->is_inline) {
        inline_count_log(partition, true);
    }
}

void logs_remove(struct shard *shard, struct partition *partition)
{
    ASSERT(partition && shard->partition_count > 0);
    ASSERT(logs_find(shard, &partition->id) == partition);
    ASSERT(logs_find_by_name(shard, partition->name) == partition);

    struct partition **link = &shard->partitions;
    while (*link != partition) {
        ASSERT(*link);
        link = &(*link)->next;
    }
    *link = partition->next;
    link = chain_of_id(shard, &partition->id);
    while (*link != partition) {
        ASSERT(*link);
        link = &(*link)->next_by_id;
    }
    *link = partition->next_by_id;
    link = chain_of_name(shard, partition->name);
    while (*link != partition) {
        ASSERT(*link);
        link = &(*link)->next_by_name;
    }
    *link = partition->next_by_name;
    shard->partition_count--;
    if (list_is_linked(&partition->commit_link)) {
        list_remove(&partition->commit_link);
    }
    if (partition->is_inline) {
        inline_count_log(partition, false);
    }
    ASSERT(!logs_find(shard, &partition->id)); /* PAR-6 */
}

/* -- One log -- */

enum pyr_err partition_check(const struct partition *partition, struct pyr_error *reterr)
{
    if (partition->is_deleting) {
        /* A node's clients name the log, but an embedding program holds a handle. */
        enum pyr_err err = partition->is_replicated ? PYR_ERR_NOT_FOUND : PYR_ERR_CLOSED;
        return err_set(reterr, err, "log '%s' was deleted", partition->name);
    }
    return PYR_OK;
}

void shard_wake_replica(const struct partition *partition)
{
    ASSERT(!partition->replica || partition->is_replicated);

    if (partition->replica) {
        partition->hooks->wake(partition->replica);
    }
}

enum pyr_err compaction_settings_check(const struct pyr_compaction *settings,
                                       struct pyr_error *reterr)
{
    double ratio = settings->min_cleanable_dirty_ratio;

    if (!(ratio >= 0 && ratio <= 1)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "min_cleanable_dirty_ratio is %g, but must be from 0 to 1", ratio);
    }
    if (settings->max_compaction_lag_ms > 0 &&
        settings->max_compaction_lag_ms < settings->min_compaction_lag_ms) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the maximum compaction lag (%" PRIu64
                       " ms) must not be less than the minimum (%" PRIu64 " ms)",
                       settings->max_compaction_lag_ms, settings->min_compaction_lag_ms);
    }
    return PYR_OK;
}

void shard_report_job(struct shard *shard,
                      const struct partition *partition,
                      const char *job,
                      const char *error)
{
    if (shard->options.on_job) {
        shard->options.on_job(shard->options.on_job_ctx, partition ? &partition->id : nullptr, job,
                              error);
    }
}
