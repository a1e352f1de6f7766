/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens a key-value table from its snapshot and log, and closes it.
 */
#include <inttypes.h>

#include "base/reserved.h"
#include "embed/kv.h"
#include "embed/kv_catalog.h"

void pyr_kv_options_init(struct pyr_kv_options *options)
{
    *options = (struct pyr_kv_options){
        .sync = PYR_SYNC_ALWAYS,
        .sync_interval_ms = SYNC_INTERVAL_MS_DEFAULT,
        .memory_max_size = KV_TABLE_BYTES_DEFAULT,
        .segment_bytes = SEGMENT_BYTES_DEFAULT,
    };
}

/* Apply the log's records to the key-value table. Start at @offset_end, the end of the records that
 * the table already covers (EMB-7). @is_bulk selects kv_bulk_load. */
static enum pyr_err replay_log(struct pyr_kv *kv,
                               int64_t offset_end,
                               bool is_bulk,
                               struct pyr_error *reterr)
{
    struct pyr_reader *reader = nullptr;
    enum pyr_err err = pyr_reader_open(kv->log, offset_end, &reader, reterr);
    while (err == PYR_OK) {
        const void *data = nullptr;
        size_t bytes = 0;
        err = pyr_reader_next_bytes(reader, 0, &data, &bytes, reterr);
        const struct bytes batches = {data, bytes};
        if (err == PYR_OK && is_bulk) {
            err = kv_bulk_load(&kv->engine, batches, &offset_end, reterr);
        } else if (err == PYR_OK) {
            err = kv_engine_replay(&kv->engine, batches, INT64_MAX, &offset_end, reterr);
        }
        kv->bytes_since_snapshot += bytes;
    }
    pyr_reader_close(reader);
    kv->offset_end = offset_end;
    if (err != PYR_ERR_TIMEOUT) { /* The read times out at the end of the log. */
        return err;
    }
    if (is_bulk) {
        TRY(kv_bulk_load_finish(&kv->engine, offset_end, reterr));
    }
    return kv_engine_end_load(&kv->engine, reterr);
}

static enum kv_table_kind table_kind_of(const struct pyr_kv_options *options)
{
    if (options->is_cache) {
        return KV_TABLE_CACHE;
    }
    return options->is_larger_than_memory ? KV_TABLE_LARGER_THAN_MEMORY : KV_TABLE_PLAIN;
}

static struct kv_table_options table_options_of(const struct pyr_kv *kv,
                                                const struct pyr_kv_options *effective)
{
    struct pyr_store *store = kv->log->store;
    return (struct kv_table_options){
        .io = store->io,
        .seed = io_random_seed(store->io),
        .bytes_max = effective->memory_max_size,
        .is_ordered = effective->is_ordered,
        .kind = table_kind_of(effective),
        .is_loading = true,
        .name = kv->log->partition->name,
        .log = kv->log->partition->id,
    };
}

/* Build the table from the records of the log from kv->offset_start on. */
static enum pyr_err load_from_log(struct pyr_kv *kv,
                                  const struct pyr_kv_options *effective,
                                  struct pyr_error *reterr)
{
    const struct kv_table_options options = table_options_of(kv, effective);
    TRY(kv_engine_init(&kv->engine, &options, effective->indexes, effective->index_count, reterr));
    kv_bulk_load_begin(&kv->engine);
    return replay_log(kv, kv->offset_start, true, reterr);
}

/* Build the table from its snapshot and the tail of the log, or else from the whole log. */
static enum pyr_err load_table(struct pyr_kv *kv,
                               const struct pyr_kv_options *effective,
                               struct pyr_error *reterr)
{
    const struct kv_table_options options = table_options_of(kv, effective);
    store_lock(kv->log->store);
    kv->offset_start = kv->log->partition->offset_start;
    store_unlock(kv->log->store);
    kv->is_complete = true;
    if (kv_load_snapshot(kv, &options, effective)) {
        return replay_log(kv, kv->snapshot_version, false, reterr);
    }
    return load_from_log(kv, effective, reterr);
}

/* Load the newest keys of a cache whose contents exceed the memory limit that it was reopened with.
 * Each attempt skips the oldest quarter of the remaining offsets, and ends as soon as the cache is
 * far too full. The skipped records are deleted only after a successful attempt, so that the log
 * matches the table again. */
static enum pyr_err load_newest_keys(struct pyr_kv *kv,
                                     const struct pyr_kv_options *effective,
                                     struct pyr_error *reterr)
{
    struct pyr_log_stats stat;
    pyr_log_stat(kv->log, &stat);
    kv->snapshot_version = 0;
    kv->snapshot_bytes = 0;

    enum pyr_err err = PYR_ERR_NO_MEMORY;
    while (err == PYR_ERR_NO_MEMORY && kv->offset_start < stat.offset_committed) {
        kv_engine_deinit(&kv->engine);
        kv->bytes_since_snapshot = 0;
        kv->offset_start += (stat.offset_committed - kv->offset_start + 3) / 4;
        err = load_from_log(kv, effective, reterr);
    }
    TRY(err);
    return pyr_log_delete_before(kv->log, kv->offset_start, reterr);
}

/* Load the table with the indexes that @given lists, or else with those that it had. */
static enum pyr_err load_defined_table(struct pyr_kv *kv,
                                       const struct pyr_kv_options *given,
                                       struct pyr_error *reterr)
{
    struct io *io = kv->log->store->io;
    struct pyr_kv_options options = *given;
    struct kv_definition definition = {0};
    char dir[PATH_BYTES_MAX];

    dir_path(&kv->log->store->dir, kv->log->partition->name, dir);
    if (options.is_cache) {
        TRY(kv_definition_check_cache(io, dir, reterr));
    }
    enum pyr_err err = kv_definition_apply(&definition, io, dir, &options, reterr);
    if (err == PYR_OK) {
        err = load_table(kv, &options, reterr);
    }
    if (err == PYR_ERR_NO_MEMORY && options.is_cache) {
        err = load_newest_keys(kv, &options, reterr);
    }
    kv_definition_free(&definition, io);
    TRY(err);

    /* A table must open on a full disk. A later open then saves its definition. */
    err = kv_definition_save(io, dir, kv->engine.definitions, kv->engine.index_count,
                             options.is_cache, reterr);
    return err == PYR_ERR_DISK_FULL ? PYR_OK : err;
}

static enum pyr_err open_log(struct pyr_store *store,
                             const char *name,
                             const struct pyr_kv_options *options,
                             struct pyr_log **ret_log,
                             struct pyr_error *reterr)
{
    struct pyr_log_options log_options;
    pyr_log_options_init(&log_options);
    log_options.sync = options->sync;
    log_options.sync_interval_ms = options->sync_interval_ms;
    log_options.write_through = options->write_through != 0;
    log_options.segment_bytes = options->segment_bytes;
    log_options.compression = options->compression;
    log_options.is_compacted = true;
    /* kv_disk.c decides when a table's tombstones are purged. Their age does not matter. */
    log_options.compaction.delete_retention_ms = PYR_FOREVER;
    TRY(pyr_store_log(store, name, 0, &log_options, ret_log, reterr));
    store_lock((*ret_log)->store);
    (*ret_log)->partition->cached.is_rarely_read = !options->is_larger_than_memory;
    store_unlock((*ret_log)->store);
    (*ret_log)->allows_keyless = true;
    (*ret_log)->gather_bytes_max = options->is_larger_than_memory ? KV_BATCH_BYTES_TARGET : 0;
    return PYR_OK;
}

enum pyr_err pyr_kv_open(struct pyr_store *store,
                         const char *name,
                         const struct pyr_kv_options *options,
                         struct pyr_kv **ret_kv,
                         struct pyr_error *reterr)
{
    if (!name || !ret_kv) {
        return err_set(reterr, PYR_ERR_INVALID, "name and ret_kv must not be NULL");
    }
    struct pyr_kv_options defaults;
    pyr_kv_options_init(&defaults);
    const struct pyr_kv_options *effective = options ? options : &defaults;
    TRY(RESERVED_CHECK(effective, reterr));
    if (effective->is_cache && (effective->index_count > 0 || effective->is_larger_than_memory)) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "table '%s': a cache cannot have secondary indexes or be larger than memory",
                       name);
    }
    if (effective->cache_hit_percent > (effective->is_cache ? 100 : 0)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "table '%s': cache_hit_percent requires is_cache, and must be at most 100",
                       name);
    }
    struct pyr_kv *kv = io_alloc(store->io, sizeof *kv, alignof(struct pyr_kv));
    if (!kv) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while opening table '%s'", name);
    }
    enum pyr_err err = open_log(store, name, effective, &kv->log, reterr);
    if (err != PYR_OK) {
        goto fail_close;
    }
    kv->is_cache = effective->is_cache;
    kv->is_larger_than_memory = effective->is_larger_than_memory;
    kv->memory_max = effective->memory_max_size;
    err = load_defined_table(kv, effective, reterr);
    if (err != PYR_OK) {
        goto fail_close;
    }
    kv->table = kv->engine.table;
    if (effective->memory_warm_bytes > 0) {
        kv_table_prefault(kv->table, effective->memory_warm_bytes);
    }
    if (effective->cache_hit_percent > 0) {
        kv_table_set_hit_target(kv->table, effective->cache_hit_percent);
    }
    kv->waits_for_disk = effective->sync == PYR_SYNC_ALWAYS || !store->is_cached;
    kv->opened_at = kv->offset_end;
    io_mutex_init(&kv->lock, kv->log->store->io, USAGE_SITE_TABLE);
    (void)pthread_mutex_init(&kv->snapshot_lock, nullptr);
    kv_disk_on_open(kv);
    *ret_kv = kv;
    return PYR_OK;

fail_close:
    kv_engine_deinit(&kv->engine);
    pyr_log_close(kv->log);
    io_free(store->io, kv);
    err_wrap(reterr, "open table '%s'", name);
    return err;
}

enum pyr_err pyr_kv_connect(struct pyr_client *client,
                            const char *name,
                            const struct pyr_kv_options *options,
                            struct pyr_kv **ret_kv,
                            struct pyr_error *reterr)
{
    if (options) {
        TRY(RESERVED_CHECK(options, reterr));
    }
    struct served_table *served = nullptr;
    TRY(served_connect(client, name, options ? options->level : PYR_LEVEL_LEADER, &served, reterr));
    struct pyr_kv *kv = io_alloc(client->io, sizeof *kv, alignof(struct pyr_kv));
    if (!kv) {
        served_close(served);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory connecting to table '%s'", name);
    }
    kv->served = served;
    *ret_kv = kv;
    return PYR_OK;
}

void pyr_kv_close(struct pyr_kv *kv)
{
    if (!kv || kv_check_fork(kv, nullptr) != PYR_OK) {
        return; /* A forked child must not touch its parent's table. */
    }
    struct io *io = kv_io(kv);
    if (kv->served) {
        served_close(kv->served);
        io_free(io, kv);
        return;
    }
    if (!kv->is_view) {
        kv_disk_on_close(kv);
    }
    kv_engine_deinit(&kv->engine);
    if (!kv->is_view) {
        pyr_log_close(kv->log);
    }
    io_mutex_deinit(&kv->lock);
    (void)pthread_mutex_destroy(&kv->snapshot_lock);
    fork_guard_free(kv->fork_mark);
    bool owns_io = kv->is_view && !kv->base;
    io_free(io, kv);
    if (owns_io) {
        io_destroy(io);
    }
}

struct pyr_log *pyr_kv_log(struct pyr_kv *kv)
{
    return kv->log;
}

void pyr_kv_describe(const struct pyr_kv *kv, struct pyr_kv_info *ret_info)
{
    const struct served_table *served = kv->served;
    *ret_info = (struct pyr_kv_info){
        .is_served = served != nullptr,
        .is_ordered = served || kv_table_is_ordered(kv->table),
        .partitions = kv_partition_count(kv),
        .indexes = served ? served->indexes.items : kv->engine.definitions,
        .index_count = served ? served->indexes.count : kv->engine.index_count,
    };
}

uint32_t pyr_kv_partition(const struct pyr_kv *kv, const void *key, size_t key_bytes)
{
    return kv->served ? served_partition(kv->served, (struct bytes){key, key_bytes}) : 0;
}

enum pyr_err kv_check_partition(const struct pyr_kv *kv,
                                uint32_t partition,
                                struct pyr_error *reterr)
{
    uint32_t count = kv_partition_count(kv);
    if (partition >= count) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "partition %" PRIu32
                       " does not exist: the table has partitions 0 to %" PRIu32,
                       partition, count - 1);
    }
    return kv_check_fork(kv, reterr);
}

enum pyr_err kv_check_one_partition(const struct pyr_kv *kv,
                                    const char *instead,
                                    struct pyr_error *reterr)
{
    if (kv_partition_count(kv) == 1) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_INVALID,
                   "each of the table's %" PRIu32 " partitions has its own versions; call %s",
                   kv_partition_count(kv), instead);
}

enum pyr_err pyr_kv_partition_stat(struct pyr_kv *kv,
                                   uint32_t partition,
                                   struct pyr_kv_stats *ret_stat,
                                   struct pyr_error *reterr)
{
    TRY(kv_check_partition(kv, partition, reterr));
    if (!kv->served) {
        pyr_kv_stat(kv, ret_stat);
        return PYR_OK;
    }
    struct wire_table_stat_response stat;
    TRY(served_stat(kv->served, partition, kv->served->level, &stat, reterr));
    *ret_stat = (struct pyr_kv_stats){.keys = stat.keys,
                                      .bytes = stat.bytes,
                                      .bytes_max = stat.bytes_max,
                                      .bytes_target = stat.bytes_max,
                                      .version_end = stat.version_end,
                                      .snapshot_version = stat.snapshot_version,
                                      .hits = stat.hits,
                                      .misses = stat.misses,
                                      .changes_accepted = stat.changes_accepted,
                                      .changes_rejected = stat.changes_rejected,
                                      .values_on_disk = stat.values_on_disk,
                                      .values_evicted = stat.values_evicted,
                                      .values_admitted = stat.values_admitted};
    return PYR_OK;
}

void pyr_kv_stat(struct pyr_kv *kv, struct pyr_kv_stats *ret_stat)
{
    if (kv->served) {
        *ret_stat = (struct pyr_kv_stats){0};
        return;
    }
    struct kv_table_stat stat;
    kv_lock(kv);
    kv_engine_prune(&kv->engine);
    kv_table_stat(kv->table, &stat);
    *ret_stat = (struct pyr_kv_stats){
        .keys = stat.keys,
        .bytes = stat.bytes,
        .bytes_max = stat.bytes_max,
        .allocations_retired = stat.retired,
        .version_end = stat.visible_end,
        .snapshot_version = kv->snapshot_version,
        .hits = stat.hits,
        .misses = stat.misses,
        .keys_evicted = kv->is_cache ? stat.evicted : 0,
        .evictions_skipped = stat.reinserted,
        .bytes_target = stat.bytes_target,
        .changes_accepted = kv->accepted,
        .changes_rejected = kv->rejected,
        .values_on_disk = stat.values_on_disk,
        .values_evicted = kv->is_cache ? 0 : stat.evicted,
        .values_admitted = stat.values_admitted,
    };
    kv_unlock(kv);
}
