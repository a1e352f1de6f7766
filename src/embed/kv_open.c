/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens a key-value table from its snapshot and log, and closes it.
 */
#include <inttypes.h>

#include "base/reserved.h"
#include "embed/kv.h"
#include "io/memory.h"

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
        .bytes_max = effective->memory_bytes_max,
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

    struct io *io = kv->log->store->io;
    enum pyr_err err = PYR_ERR_TABLE_FULL;
    while (err == PYR_ERR_TABLE_FULL && kv->offset_start < stat.offset_committed) {
        uint64_t failures = io_failed_allocations(io);
        kv_engine_deinit(&kv->engine);
        kv->bytes_since_snapshot = 0;
        kv->offset_start += (stat.offset_committed - kv->offset_start + 3) / 4;
        err = kv_explain_no_memory(io, failures, load_from_log(kv, effective, reterr), reterr);
    }
    TRY(err);
    return pyr_log_delete_before(kv->log, kv->offset_start, reterr);
}

enum pyr_err kv_explain_no_memory(struct io *io,
                                  uint64_t failures,
                                  enum pyr_err err,
                                  struct pyr_error *reterr)
{
    bool is_limit = err == PYR_ERR_NO_MEMORY && io_failed_allocations(io) == failures;
    return is_limit ? err_recode(reterr, PYR_ERR_TABLE_FULL) : err;
}

/* Load the table, and then save its definition, which has thus proved to be valid. */
static enum pyr_err load_defined_table(struct pyr_kv *kv,
                                       const struct log_request *request,
                                       const struct pyr_kv_options *effective,
                                       struct pyr_error *reterr)
{
    struct pyr_store *store = kv->log->store;
    uint64_t failures = io_failed_allocations(store->io);

    enum pyr_err err =
        kv_explain_no_memory(store->io, failures, load_table(kv, effective, reterr), reterr);
    if (err == PYR_ERR_TABLE_FULL && effective->is_cache && !kv->definition.is_provisional) {
        err = load_newest_keys(kv, effective, reterr);
    }
    TRY(err);
    kv->definition.indexes = kv->engine.definitions; /* The caller's do not last. */
    kv->is_provisional = kv->definition.is_provisional;
    return kv->is_provisional ? PYR_OK
                              : log_save_definition(store, request, &kv->definition, reterr);
}

enum pyr_err kv_confirm_definition(struct pyr_kv *kv, struct pyr_error *reterr)
{
    struct pyr_store *store = kv->log->store;
    struct partition *partition = kv->log->partition;
    enum pyr_err err = PYR_OK;

    kv_lock(kv);
    kv->definition.is_provisional = false;
    if (kv->is_provisional) {
        err = definition_save(&kv->definition, store, partition->name, reterr);
    }
    if (kv->is_provisional && err == PYR_OK) {
        store_lock(store);
        struct partition_options options = partition->options;
        options.is_compacted = true;
        partition_update_options(partition, &options);
        store_unlock(store);
        kv->is_provisional = false;
    }
    kv_unlock(kv);
    return err;
}

/* Fill in @options from @definition and the defaults, and check that they fit together. */
static enum pyr_err complete_options(struct pyr_kv_options *options,
                                     const struct log_definition *definition,
                                     struct pyr_error *reterr)
{
    options->is_cache = definition->options[STORED_IS_CACHE] != 0;
    options->cache_hit_percent = (uint8_t)definition->options[STORED_CACHE_HIT_PERCENT];
    options->indexes = definition->indexes;
    options->index_count = definition->index_count;
    if (options->is_cache) {
        options->memory_bytes_max = definition->options[STORED_MEMORY_BYTES];
    } else if (options->memory_bytes_max == 0) {
        options->memory_bytes_max = KV_TABLE_BYTES_DEFAULT;
    }

    if (options->is_cache && (options->index_count > 0 || options->is_larger_than_memory)) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "a cache cannot have secondary indexes or be larger than memory");
    }
    if (options->cache_hit_percent > (options->is_cache ? 100 : 0)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "cache_hit_percent requires is_cache, and must be at most 100");
    }
    return PYR_OK;
}

/* Complete @request and @options, and open the log of @kv. The caller holds the catalog lock. */
static enum pyr_err open_log(struct pyr_kv *kv,
                             struct pyr_store *store,
                             struct log_request *request,
                             struct pyr_kv_options *options,
                             struct pyr_error *reterr)
{
    struct pyr_log_options log_options = {.sync = options->sync,
                                          .sync_interval_ms = options->sync_interval_ms,
                                          .compression = options->compression,
                                          .write_through = options->write_through,
                                          .must_exist = options->must_exist,
                                          .replace_options = options->replace_options,
                                          .segment_bytes = options->segment_bytes};
    TRY(log_options_check(store, &log_options, reterr));
    definition_request_options(request, &log_options);
    request->options[STORED_IS_CACHE] = options->is_cache;
    request->options[STORED_CACHE_HIT_PERCENT] = options->cache_hit_percent;
    request->options[STORED_MEMORY_BYTES] = options->memory_bytes_max;
    request->indexes = options->indexes;
    request->index_count = options->index_count;

    TRY(definition_resolve(&kv->definition, store, request, reterr));
    TRY(complete_options(options, &kv->definition, reterr));
    definition_apply(&kv->definition, &log_options);
    TRY(log_attach(store, request, &log_options, &kv->log, reterr));
    store_lock(store);
    kv->log->partition->cached.is_rarely_read = !options->is_larger_than_memory;
    store_unlock(store);
    kv->log->gather_bytes_max = options->is_larger_than_memory ? KV_BATCH_BYTES_TARGET : 0;
    return PYR_OK;
}

enum pyr_err pyr_kv_open(struct pyr_store *store,
                         const char *name,
                         const struct pyr_kv_options *options,
                         struct pyr_kv **ret_kv,
                         struct pyr_error *reterr)
{
    struct pyr_kv_options effective = options ? *options : (struct pyr_kv_options){0};
    struct log_request request = {.kind = DEFINITION_TABLE};

    if (!name || !ret_kv) {
        return err_set(reterr, PYR_ERR_INVALID, "name and ret_kv must not be NULL");
    }
    TRY(store_check_fork(store, reterr));
    TRY(RESERVED_CHECK(&effective, reterr));
    TRY(log_format_name(name, 0, request.name, reterr));
    struct pyr_kv *kv = io_alloc(store->io, sizeof *kv, alignof(struct pyr_kv));
    if (!kv) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while opening table '%s'", name);
    }
    store_lock_catalog(store);
    enum pyr_err err = open_log(kv, store, &request, &effective, reterr);
    store_unlock_catalog(store);
    if (err != PYR_OK) {
        goto fail_close;
    }
    kv->is_cache = effective.is_cache;
    kv->is_larger_than_memory = effective.is_larger_than_memory;
    kv->memory_max = effective.memory_bytes_max;
    err = load_defined_table(kv, &request, &effective, reterr);
    if (err != PYR_OK) {
        goto fail_close;
    }
    kv->table = kv->engine.table;
    if (effective.memory_warm_bytes > 0) {
        kv_table_prefault(kv->table, effective.memory_warm_bytes);
    }
    if (effective.cache_hit_percent > 0) {
        kv_table_set_hit_target(kv->table, effective.cache_hit_percent);
    }
    kv->waits_for_disk = effective.sync == PYR_SYNC_ALWAYS || !store->is_cached;
    kv->opened_at = kv->offset_end;
    io_mutex_init(&kv->lock, kv->log->store->io, USAGE_SITE_TABLE);
    (void)pthread_mutex_init(&kv->snapshot_lock, nullptr);
    kv_disk_on_open(kv);
    *ret_kv = kv;
    return PYR_OK;

fail_close:
    kv_engine_deinit(&kv->engine);
    IGNORE_ERROR(log_close(kv->log, nullptr), "nothing was written");
    definition_free(&kv->definition, store->io);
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
    TRY(served_open(client, name, options, &served, reterr));
    struct pyr_kv *kv = io_alloc(client->io, sizeof *kv, alignof(struct pyr_kv));
    if (!kv) {
        served_close(served);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory connecting to table '%s'", name);
    }
    kv->served = served;
    *ret_kv = kv;
    return PYR_OK;
}

void kv_add_child(struct pyr_kv *kv, enum kv_child child)
{
    if (kv) {
        kv->child_counts[child]++;
    }
}

void kv_remove_child(struct pyr_kv *kv, enum kv_child child)
{
    if (kv) {
        uint32_t count = kv->child_counts[child]--;
        ASSERT(count > 0);
    }
}

static enum pyr_err check_no_children(const struct pyr_kv *kv, struct pyr_error *reterr)
{
    static const char *const names[] = {[KV_CHILD_READER] = "readers or transactions",
                                        [KV_CHILD_WATCH] = "watches",
                                        [KV_CHILD_VIEW] = "views",
                                        [KV_CHILD_QUERY] = "SQL sessions or Arrow sources",
                                        [KV_CHILD_KINDS] = "readers of its log"};
    uint32_t log_readers = kv->log && !kv->is_view ? kv->log->reader_count : 0;

    for (size_t kind = 0; kind < COUNT_OF(names); kind++) {
        uint32_t count = kind < KV_CHILD_KINDS ? kv->child_counts[kind] : log_readers;
        if (count > 0) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "cannot close the table while it has open %s (%" PRIu32
                           "); close them first",
                           names[kind], count);
        }
    }
    return PYR_OK;
}

enum pyr_err pyr_kv_close(struct pyr_kv *kv, struct pyr_error *reterr)
{
    if (!kv) {
        return PYR_OK;
    }
    TRY(kv_check_fork(kv, reterr)); /* A child must not touch its parent's table. */
    TRY(check_no_children(kv, reterr));
    struct io *io = kv_io(kv);
    if (kv->served) {
        TRY(served_check_no_callback(kv->served, "close", reterr));
        served_close(kv->served); /* The callbacks of its writes may still use @kv. */
        io_free(io, kv);
        return PYR_OK;
    }

    struct pyr_kv *base = kv->base;
    struct pyr_log *log = kv->is_view ? nullptr : kv->log;
    bool owns_io = kv->is_view && !base;
    if (log) {
        kv_disk_on_close(kv);
    }
    kv_engine_deinit(&kv->engine);
    definition_free(&kv->definition, io);
    io_mutex_deinit(&kv->lock);
    (void)pthread_mutex_destroy(&kv->snapshot_lock);
    fork_guard_free(kv->fork_mark);
    io_free(io, kv);
    if (owns_io) {
        io_destroy(io);
    }
    kv_remove_child(base, KV_CHILD_VIEW);
    return log_close(log, reterr);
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
    bool has_several = kv_partition_count(kv) > 1;
    return has_several ? served_partition(kv->served, (struct bytes){key, key_bytes}) : 0;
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

static enum pyr_err stat_served(struct pyr_kv *kv,
                                uint32_t partition,
                                struct pyr_kv_stats *ret_stat,
                                struct pyr_error *reterr)
{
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

enum pyr_err pyr_kv_stat(struct pyr_kv *kv,
                         uint32_t partition,
                         struct pyr_kv_stats *ret_stat,
                         struct pyr_error *reterr)
{
    TRY(kv_check_partition(kv, partition, reterr));
    if (kv->served) {
        return stat_served(kv, partition, ret_stat, reterr);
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
    return PYR_OK;
}
