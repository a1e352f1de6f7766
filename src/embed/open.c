/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checking options, opening and closing stores and logs, and the store's housekeeper thread.
 *
 * A store creates its io context, event loop, data directory and shards in that order, and destroys
 * them in reverse. The housekeeper runs timers, and drives the event loop when I/O is in flight
 * that no caller is waiting for. It blocks all signals, which belong to the application.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <time.h>

#include "base/assert.h"
#include "base/reserved.h"
#include "base/roll_bytes.h"
#include "base/time_units.h"
#include "config/config_limits.h"
#include "embed/log.h"
#include "io/fork_guard.h"
#include "io/system.h"

/* -- Options -- */

static int64_t option_in_effect(int64_t value, int64_t by_default)
{
    return value == 0 ? by_default : MAX(value, 0);
}

/* Check an option that may also be 0 or PYR_OFF. */
static enum pyr_err check_option_range(const char *name,
                                       int64_t value,
                                       int64_t min,
                                       int64_t max,
                                       struct pyr_error *reterr)
{
    if (value == 0 || value == PYR_OFF || (value >= min && value <= max)) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_INVALID,
                   "%s: %" PRId64 " must be 0, PYR_OFF, or from %" PRId64 " to %" PRId64, name,
                   value, min, max);
}

/* Replace the zeros of @options by the defaults, and PYR_OFF by 0. The store knows the defaults of
 * `shards` and `delete_grace_ms`. */
static void store_options_fill(struct pyr_store_options *options)
{
    if (options->cache_bytes_max == 0) {
        options->cache_bytes_max = CACHE_BYTES_DEFAULT;
    }
    options->max_buffer_time_ms =
        (int32_t)option_in_effect(options->max_buffer_time_ms, BUFFER_TIME_MS_DEFAULT);
    options->scrub_bytes_per_s =
        option_in_effect(options->scrub_bytes_per_s, SCRUB_BYTES_PER_S_DEFAULT);
    options->scrub_interval_ms =
        option_in_effect(options->scrub_interval_ms, SCRUB_INTERVAL_MS_DEFAULT);
    options->slow_request_ms =
        (int32_t)option_in_effect(options->slow_request_ms, SLOW_REQUEST_MS_DEFAULT);
}

static enum pyr_err store_options_check(const struct pyr_store_options *options,
                                        struct pyr_error *reterr)
{
    TRY(RESERVED_CHECK(options, reterr));
    if (options->backend > PYR_BACKEND_URING) {
        return err_set(reterr, PYR_ERR_INVALID, "backend: %d is not a valid enum pyr_backend value",
                       (int)options->backend);
    }
    if (options->cache_bytes_max != 0 && options->cache_bytes_max < CACHE_BYTES_MIN) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "cache_bytes_max: %" PRIu64 " is below the minimum of %" PRIu64,
                       options->cache_bytes_max, CACHE_BYTES_MIN);
    }
    bool is_wal_file_valid =
        options->wal_file_bytes == 0 || (options->wal_file_bytes >= (uint64_t)WAL_FILE_BYTES_MIN &&
                                         options->wal_file_bytes <= (uint64_t)WAL_FILE_BYTES_MAX &&
                                         options->wal_file_bytes % BLOCK_BYTES == 0);
    if (!is_wal_file_valid) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "wal_file_bytes: %" PRIu64 " must be a multiple of %d, from %" PRId64
                       " to %" PRId64,
                       options->wal_file_bytes, BLOCK_BYTES, (int64_t)WAL_FILE_BYTES_MIN,
                       (int64_t)WAL_FILE_BYTES_MAX);
    }
    if (options->wal_files_max != 0 &&
        (options->wal_files_max < WAL_FILES_MIN || options->wal_files_max > WAL_FILES_MAX)) {
        return err_set(reterr, PYR_ERR_INVALID, "wal_files_max: %" PRIu32 " must be from %d to %d",
                       options->wal_files_max, WAL_FILES_MIN, WAL_FILES_MAX);
    }
    if (options->shards > STORE_SHARDS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "shards: %" PRIu32 " is above the maximum of %d",
                       options->shards, STORE_SHARDS_MAX);
    }
    TRY(check_option_range("max_buffer_time_ms", options->max_buffer_time_ms, 1, INT32_MAX,
                           reterr));
    TRY(check_option_range("slow_request_ms", options->slow_request_ms, 1, INT32_MAX, reterr));
    TRY(check_option_range("delete_grace_ms", options->delete_grace_ms, 1, TIMEOUT_MS_MAX, reterr));
    TRY(check_option_range("scrub_interval_ms", options->scrub_interval_ms, 1, TIMEOUT_MS_MAX,
                           reterr));
    return check_option_range("scrub_bytes_per_s", options->scrub_bytes_per_s,
                              SCRUB_BYTES_PER_S_MIN, SCRUB_BYTES_PER_S_MAX, reterr);
}

enum pyr_err log_options_check(const struct pyr_store *store,
                               const struct pyr_log_options *options,
                               struct pyr_error *reterr)
{
    TRY(RESERVED_CHECK(options, reterr));
    if (options->sync > PYR_SYNC_OS) {
        return err_set(reterr, PYR_ERR_INVALID, "sync: %d is not a valid sync policy for a log",
                       (int)options->sync);
    }
    TRY(compaction_settings_check(&options->compaction, reterr));
    if (options->write_through && options->sync != PYR_SYNC_OS) {
        return err_set(reterr, PYR_ERR_INVALID, "write_through: requires PYR_SYNC_OS");
    }
    if (options->sync_on_write && store->is_cached) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "sync_on_write: requires a store that was opened with without_cache");
    }
    if (options->compression > PYR_COMPRESSION_AUTO) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "compression: %d is not a valid enum pyr_compression value",
                       (int)options->compression);
    }
    if (options->segment_bytes != 0 && options->segment_bytes < SEGMENT_BYTES_MIN) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "segment_bytes: %" PRIu64 " is below the minimum of %" PRIu64,
                       options->segment_bytes, SEGMENT_BYTES_MIN);
    }
    return PYR_OK;
}

/* -- Housekeeper thread -- */

/* Return whether the background housekeeper thread must run the event loop: a timer is due, or I/O
 * is in flight and no thread has run the loop since the last check. In all other cases the loop is
 * left to the threads that wait for their appends, so that they need no wakeup from another
 * thread. */
static bool housekeeper_must_drive(struct pyr_store *store, uint64_t now_ns)
{
    bool is_undriven = store->iterations == store->housekeeper_iterations;
    store->housekeeper_iterations = store->iterations;
    if (store->is_driven) {
        return false;
    }
    bool is_late = io_loop_timer_ns(store->loop) <= now_ns;
    return is_late || (is_undriven && io_loop_pending(store->loop) > 0);
}

/* Return when the store's background thread should next wake up on its own. */
static uint64_t housekeeper_deadline_ns(struct pyr_store *store, uint64_t now_ns)
{
    uint64_t interval_ns = store->has_async_appends ? SEAL_LINGER_NS : HOUSEKEEPER_POLL_NS;
    bool is_busy = store->has_async_appends || store->is_driven || io_loop_pending(store->loop) > 0;
    uint64_t until_ns = store->is_driven ? IO_TIME_NEVER : io_loop_timer_ns(store->loop);
    store->has_async_appends = false;
    return is_busy && now_ns + interval_ns < until_ns ? now_ns + interval_ns : until_ns;
}

static void *housekeeper_main(void *ctx)
{
    struct pyr_store *store = ctx;
    store_lock(store);
    while (!store->is_closing) {
        uint64_t now_ns = io_now_mono_ns(store->io);
        if (housekeeper_must_drive(store, now_ns)) {
            bool has_woken = store_drive(store, IO_TIME_NEVER);
            /* If this iteration of the event loop woke an application thread, that thread is likely
             * to append again and run the loop itself. In that case keep the old iteration count:
             * the next check then sees the loop as recently run and leaves it to that thread. */
            store->housekeeper_iterations =
                has_woken ? store->housekeeper_iterations : store->iterations;
            store_ensure_driver(store);
            continue;
        }
        store->housekeeper_until_ns = housekeeper_deadline_ns(store, now_ns);
        io_mutex_wait(&store->lock, &store->housekeeper_wake, store->housekeeper_until_ns);
        store->housekeeper_until_ns = 0;
    }
    store_unlock(store);
    return nullptr;
}

static void housekeeper_stop(struct pyr_store *store)
{
    store_lock(store);
    store->is_closing = true;
    int error = pthread_cond_signal(&store->housekeeper_wake);
    ASSERT(error == 0);
    store_unlock(store);
    io_loop_wake(store->loop);
    error = pthread_join(store->housekeeper, nullptr);
    ASSERT(error == 0);
}

/* -- Stores -- */

static enum pyr_err store_io_open(struct pyr_store *store,
                                  const struct pyr_store_options *options,
                                  struct pyr_error *reterr)
{
    const enum io_backend backends[] = {IO_BACKEND_AUTO, IO_BACKEND_POSIX, IO_BACKEND_URING};
    const struct io_options io_options = {.backend = backends[options->backend], .job_threads = 2};
    TRY(io_create(&io_options, &store->io, reterr));
    io_mutex_init(&store->lock, store->io, USAGE_SITE_STORE);
    uint64_t slow_ns = (uint64_t)options->slow_request_ms * NS_PER_MS;
    store->slow_ns = slow_ns > 0 ? slow_ns : UINT64_MAX;
    store->slow_log = slow_log_create(store->io, 0, slow_ns);
    if (!store->slow_log) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the slow log");
    }
    const struct io_loop_options loop_options = {.ops_max = STORE_OPS_MAX,
                                                 .helps_while_waiting = true};
    int error = io_loop_create(store->io, &loop_options, &store->loop);
    return err_check_errno(reterr, error, "cannot create the store's event loop");
}

/* Free @store, which may be only partly opened. */
static void store_free(struct pyr_store *store)
{
    store_shards_close(store);
    if (store->loop) {
        io_timer_stop(store->loop, &store->linger_timer);
    }
    if (store->dir.lock) {
        dir_close(&store->dir);
    }
    io_loop_destroy(store->loop);
    io_mutex_deinit(&store->lock);
    slow_log_destroy(store->slow_log);
    io_destroy(store->io);
    fork_guard_free(store->fork_mark);
    (void)pthread_cond_destroy(&store->housekeeper_wake);
    free(store);
}

static enum pyr_err store_start(struct pyr_store *store,
                                const char *path,
                                const struct pyr_store_options *options,
                                struct pyr_error *reterr)
{
    pthread_condattr_t attributes;
    (void)pthread_condattr_init(&attributes);
    (void)pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    int error = pthread_cond_init(&store->housekeeper_wake, &attributes);
    (void)pthread_condattr_destroy(&attributes);
    TRY(err_check_errno(reterr, error, "initialize the store's lock"));
    TRY(fork_guard_create(&store->fork_mark, reterr));
    TRY(store_io_open(store, options, reterr));
    TRY(store_shards_open(store, path, options, reterr));
    error = kernel_thread_start(&store->housekeeper, "pyr-store", housekeeper_main, store);
    return err_check_errno(reterr, error, "cannot start the store's housekeeper thread");
}

enum pyr_err pyr_store_open(const char *path,
                            const struct pyr_store_options *options,
                            struct pyr_store **ret_store,
                            struct pyr_error *reterr)
{
    struct pyr_store_options effective = options ? *options : (struct pyr_store_options){0};
    if (!path || !ret_store) {
        return err_set(reterr, PYR_ERR_INVALID, "path and ret_store must not be NULL");
    }
    TRY(store_options_check(&effective, reterr));
    store_options_fill(&effective);
    struct pyr_store *store = calloc(1, sizeof *store);
    if (!store) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while opening store '%s'", path);
    }
    store->linger_timer.deadline_ns = IO_TIME_NEVER;
    store->is_cached = !effective.without_cache;
    store->catalog_lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    enum pyr_err err = store_start(store, path, &effective, reterr);
    if (err != PYR_OK) {
        store_free(store);
        err_wrap(reterr, "open store '%s'", path);
        return err;
    }
    *ret_store = store;
    return PYR_OK;
}

/* Return PYR_ERR_INVALID if a log of @store is open, other than @except. */
static enum pyr_err store_check_unused(struct pyr_store *store,
                                       const struct pyr_log *except,
                                       struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;

    store_lock(store);
    LIST_FOREACH (node, &store->logs) {
        const struct pyr_log *log = container_of(node, struct pyr_log, store_link);
        if (log != except) {
            err = err_set(reterr, PYR_ERR_INVALID,
                          "cannot close store '%s' while its %s '%s' is open; close that first",
                          store->dir.path, log->is_table ? "table" : "log", log->partition->name);
            break;
        }
    }
    store_unlock(store);
    return err;
}

static void store_close(struct pyr_store *store)
{
    housekeeper_stop(store);
    store_free(store);
}

enum pyr_err pyr_store_close(struct pyr_store *store, struct pyr_error *reterr)
{
    if (store) {
        TRY(store_check_fork(store, reterr)); /* A child must not touch its parent's store. */
        TRY(store_check_unused(store, nullptr, reterr));
        store_close(store);
    }
    return PYR_OK;
}

void pyr_store_recovery(struct pyr_store *store, struct pyr_recovery *ret_recovery)
{
    *ret_recovery = store->recovery;
}

const char *pyr_store_describe(struct pyr_store *store)
{
    return store->description;
}

/* -- Logs -- */

static struct partition_options partition_options_of(const struct pyr_store *store,
                                                     const struct pyr_log_options *options)
{
    const enum partition_policy policies[] = {PARTITION_POLICY_ALWAYS, PARTITION_POLICY_BATCH,
                                              PARTITION_POLICY_OS};

    uint64_t interval_ms = options->sync == PYR_SYNC_OS ? 1 : options->sync_interval_ms;
    return (struct partition_options){
        .policy = policies[options->sync],
        .interval_ns = interval_ms * 1000000,
        .write_through = options->write_through,
        .sync_on_write = options->sync_on_write,
        .is_cached = store->is_cached,
        .use_mmap = options->use_mmap,
        .is_compacted = options->is_compacted,
        .compaction = options->compaction,
        .segment_bytes =
            roll_bytes_in_effect(options->segment_bytes, false, options->retention_bytes),
        .segment_age_ms = options->segment_ms,
        .retention_ms = options->retention_ms,
        .retention_bytes = options->retention_bytes,
    };
}

enum pyr_err log_attach(struct pyr_store *store,
                        const struct log_request *request,
                        const struct pyr_log_options *options,
                        struct pyr_log **ret_log,
                        struct pyr_error *reterr)
{
    const char *name = request->name;
    struct pyr_log *log = calloc(1, sizeof *log);
    if (!log) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while opening log '%s'", name);
    }
    log->store = store;
    log->number = request->partition;
    log->is_table = request->kind == DEFINITION_TABLE;
    log->options = *options;
    log->options.store = nullptr;
    if (options->sync_interval_ms == 0) {
        log->options.sync_interval_ms = SYNC_INTERVAL_MS_DEFAULT;
    }
    if (options->segment_bytes == 0) {
        log->options.segment_bytes = SEGMENT_BYTES_DEFAULT;
    }
    log->loan_lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    enum pyr_err err = PYR_OK;
    if (options->compression != PYR_COMPRESSION_NONE) {
        err = compressor_init(&log->compressor, store->io,
                              options->compression == PYR_COMPRESSION_AUTO,
                              &store->counters[0].compression, reterr);
        if (err != PYR_OK) {
            free(log);
            return err;
        }
    }
    const struct partition_options partition_options = partition_options_of(store, &log->options);
    struct shard *shard = store_shard_of(store, name);
    store_lock(store);
    err = shard_partition_open(shard, name, &partition_options, &log->partition, reterr);
    while (err == PYR_ERR_BUSY) {
        store_wait_for_space(store, shard);
        err = shard_partition_open(shard, name, &partition_options, &log->partition, reterr);
    }
    if (err == PYR_OK) {
        list_push_back(&store->logs, &log->store_link);
    }
    store_ensure_driver(store);
    store_unlock(store);
    if (err != PYR_OK) {
        compressor_deinit(&log->compressor);
        free(log);
        return err;
    }
    *ret_log = log;
    return PYR_OK;
}

enum pyr_err log_save_definition(struct pyr_store *store,
                                 const struct log_request *request,
                                 const struct log_definition *definition,
                                 struct pyr_error *reterr)
{
    enum pyr_err err = definition_save(definition, store, request->name, reterr);
    bool can_wait = definition->is_inferred && !request->replaces_options;
    return err == PYR_ERR_DISK_FULL && can_wait ? PYR_OK : err;
}

/* Open the log of @request with its @definition. An existing log gets it first, so that retention
 * never starts with options that could not be saved. A new one has no directory yet. */
static enum pyr_err open_defined_log(struct pyr_store *store,
                                     const struct log_request *request,
                                     struct pyr_log_options options,
                                     struct log_definition *definition,
                                     struct pyr_log **ret_log,
                                     struct pyr_error *reterr)
{
    TRY(definition_resolve(definition, store, request, reterr));
    definition_apply(definition, &options);
    if (!definition->is_new) {
        TRY(log_save_definition(store, request, definition, reterr));
        return log_attach(store, request, &options, ret_log, reterr);
    }
    struct pyr_log *log = nullptr;
    TRY(log_attach(store, request, &options, &log, reterr));
    enum pyr_err err = log_save_definition(store, request, definition, reterr);
    if (err != PYR_OK) {
        IGNORE_ERROR(log_close(log, nullptr), "the log is empty");
        return err;
    }
    *ret_log = log;
    return PYR_OK;
}

static enum pyr_err open_for_repair(struct pyr_store *store,
                                    const struct log_request *request,
                                    struct pyr_log_options options,
                                    struct pyr_log **ret_log,
                                    struct pyr_error *reterr)
{
    store_lock(store);
    bool exists = shard_partition_find(store_shard_of(store, request->name), request->name);
    store_unlock(store);
    if (!exists) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "there is no log or table '%s'", request->name);
    }

    /* Segments keep their size, but neither retention nor compaction runs. */
    struct log_definition stored = {0};
    struct log_definition in_effect = {0};
    char dir[PATH_BYTES_MAX];
    dir_path(&store->dir, request->name, dir);
    if (definition_load(&stored, store->io, dir, nullptr) == PYR_OK) {
        in_effect.options[STORED_SEGMENT_BYTES] = stored.options[STORED_SEGMENT_BYTES];
    }
    definition_free(&stored, store->io);
    definition_apply(&in_effect, &options);
    return log_attach(store, request, &options, ret_log, reterr);
}

enum pyr_err pyr_store_open_log(struct pyr_store *store,
                                const char *topic,
                                uint32_t partition,
                                const struct pyr_log_options *options,
                                struct pyr_log **ret_log,
                                struct pyr_error *reterr)
{
    const struct pyr_log_options given = options ? *options : (struct pyr_log_options){0};
    struct log_request request = {.partition = partition, .kind = DEFINITION_LOG};
    struct log_definition definition = {0};

    TRY(store_check_fork(store, reterr));
    TRY(log_options_check(store, &given, reterr));
    TRY(log_format_name(topic, partition, request.name, reterr));
    definition_request_options(&request, &given);
    store_lock_catalog(store);
    enum pyr_err err = given.for_repair
                           ? open_for_repair(store, &request, given, ret_log, reterr)
                           : open_defined_log(store, &request, given, &definition, ret_log, reterr);
    store_unlock_catalog(store);
    definition_free(&definition, store->io);
    return err;
}

enum pyr_err log_check_writable(const struct pyr_log *log, struct pyr_error *reterr)
{
    if (log->options.for_repair) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "log '%s' was opened with for_repair; open it without that to change it",
                       log->partition->name);
    }
    return PYR_OK;
}

enum pyr_err pyr_log_open(const char *path,
                          const struct pyr_log_options *options,
                          struct pyr_log **ret_log,
                          struct pyr_error *reterr)
{
    struct pyr_store_options store_options = {0};
    if (options && options->store) {
        store_options = *options->store;
    }
    if (options && (options->must_exist || options->for_repair)) {
        store_options.must_exist = true;
    }
    struct pyr_store *store = nullptr;
    TRY(pyr_store_open(path, &store_options, &store, reterr));
    ASSERT(store);
    struct pyr_log *log = nullptr;
    enum pyr_err err = pyr_store_open_log(store, "log", 0, options, &log, reterr);
    if (err != PYR_OK) {
        store_close(store);
        return err;
    }
    ASSERT(log);
    log->owns_store = true;
    *ret_log = log;
    return PYR_OK;
}

/* Sync @log. If the disk is full, retry for a short time in case space is freed. */
static enum pyr_err sync_before_close(struct pyr_log *log, struct pyr_error *reterr)
{
    uint64_t deadline_ns = io_now_mono_ns(log->store->io) + CLOSE_FULL_NS;
    enum pyr_err err = pyr_log_sync(log, reterr);
    while (err == PYR_ERR_DISK_FULL && io_now_mono_ns(log->store->io) < deadline_ns) {
        store_lock(log->store);
        store_wait_for_space(log->store, log->partition->shard);
        store_unlock(log->store);
        err = pyr_log_sync(log, reterr);
    }
    return err;
}

enum pyr_err log_close(struct pyr_log *log, struct pyr_error *reterr)
{
    if (!log) {
        return PYR_OK;
    }
    struct pyr_store *store = log->store;
    enum pyr_err err = sync_before_close(log, reterr);
    if (err != PYR_OK) { /* PYR_ERR_DISK_FULL would invite the caller to retry. */
        err = err_recode(reterr, PYR_ERR_FAILED);
        err_wrap(reterr, "log '%s' is closed, but its last records may be lost",
                 log->partition->name);
    }
    store_lock(store);
    if (err != PYR_OK && log_has_open_batch(log)) {
        log_discard_batch(log);
    }
    shard_partition_release(log->partition);
    list_remove(&log->store_link);
    store_unlock(store);
    bool owns_store = log->owns_store;
    compressor_deinit(&log->compressor);
    free(log);
    if (owns_store) {
        store_close(store);
    }
    return err;
}

enum pyr_err pyr_log_close(struct pyr_log *log, struct pyr_error *reterr)
{
    if (!log) {
        return PYR_OK;
    }
    TRY(store_check_fork(log->store, reterr));
    if (log->is_table) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "log '%s' belongs to an open table; close that with pyr_kv_close",
                       log->partition->name);
    }
    if (log->reader_count > 0) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "cannot close log '%s' while it has open readers (%" PRIu32
                       "); close them first",
                       log->partition->name, log->reader_count);
    }
    if (log->owns_store) {
        TRY(store_check_unused(log->store, log, reterr));
    }
    return log_close(log, reterr);
}

struct pyr_store *pyr_log_store(struct pyr_log *log)
{
    return log->store;
}
