/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The shards of an embedded store, which share one event loop and one lock.
 *
 *      appends to log A --> shard 0, WAL 0 --+
 *      appends to log B --> shard 1, WAL 1 --+-- one event loop
 *
 * On a node, each shard has its own thread and loop. In an embedded store, whichever thread is
 * running the event loop does the work of all shards. Other code finds a log's shard through the
 * log's struct partition. Store-wide limits, such as the cache size, are divided among the shards.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "config/config_limits.h"
#include "embed/store.h"
#include "io/by_path.h"
#include "io/system.h"
#include "partition/reshard.h"
#include "segment/writer.h"

/* Minimum number of open segments per shard, however many shards there are. */
enum { SEGMENT_HANDLES_MIN = 8 };

/* Holds delete_grace_ms and its CRC32C, unless the store has always had the default. */
#define GRACE_FILE_NAME "delete-grace"

enum { GRACE_FILE_BYTES = 12 };

struct shard *store_shard_of(const struct pyr_store *store, const char *name)
{
    ASSERT(store->shard_count == store->dir.shards);

    return store->shards[dir_shard_of(name, store->shard_count)];
}

static void recovery_fill(struct pyr_store *store,
                          const struct shard_report *report,
                          uint64_t duration_ns)
{
    store->recovery = (struct pyr_recovery){
        .partitions = report->partitions,
        .segments = report->segments,
        .batches = report->batches,
        .records = report->records,
        .bytes_scanned = report->bytes_scanned,
        .bytes_truncated = report->bytes_truncated,
        .indexes_rebuilt = report->indexes_rebuilt,
        .quarantined = report->quarantined,
        .duration_us = duration_ns / 1000,
        .was_clean = report->was_clean,
    };
    memcpy(store->recovery.truncate_reason, report->truncate_reason,
           sizeof store->recovery.truncate_reason);
    if (report->damage[0] != '\0') {
        (void)snprintf(store->recovery.truncate_reason, sizeof store->recovery.truncate_reason,
                       "%.159s", report->damage);
    }
}

/* Return the options for one shard of a store that has @shards shards. */
static struct shard_options shard_options_of(struct pyr_store *store,
                                             const struct pyr_store_options *options,
                                             uint32_t shards)
{
    ASSERT(shards > 0);

    uint64_t cache_bytes = options->cache_bytes_max / shards;
    uint32_t handles = SHARD_SEGMENT_HANDLES_MAX / shards;
    uint64_t scrub_bytes = (uint64_t)options->scrub_bytes_per_s;
    bool wal_follows_load = options->wal_file_bytes == 0;
    return (struct shard_options){
        .dir = &store->dir,
        .cache_bytes_max = MAX(cache_bytes, CACHE_BYTES_MIN),
        .buffer_time_ns = (uint64_t)options->max_buffer_time_ms * 1000000,
        .wal_file_bytes = options->wal_file_bytes,
        .wal_file_bytes_initial = wal_follows_load ? WAL_FILE_BYTES_RESTING : 0,
        .wal_follows_load = wal_follows_load,
        .wal_files_max = options->wal_files_max,
        .bypass_bytes = WAL_BYPASS_BYTES_DEFAULT,
        .segment_handles_max = MAX(handles, SEGMENT_HANDLES_MIN),
        .scrub_bytes_per_s = scrub_bytes > shards ? scrub_bytes / shards : scrub_bytes,
        .compaction_bytes_per_s = (options->compaction_bytes_per_s + shards - 1) / shards,
        .scrub_interval_ns = (uint64_t)options->scrub_interval_ms * 1000000,
        .accepts_clock_step = options->accept_clock_step,
    };
}

/* Return the stored grace period of deleted logs. If its file cannot be read, keep them as long as
 * possible. */
static int64_t load_grace_ms(struct pyr_store *store)
{
    char path[PATH_BYTES_MAX];
    uint8_t file[GRACE_FILE_BYTES];
    size_t bytes = 0;

    dir_path(&store->dir, GRACE_FILE_NAME, path);
    int error = io_path_read(store->io, path, (struct bytes_mut){file, sizeof file}, 0, &bytes);
    if (error == ENOENT) {
        return DELETE_GRACE_MS_DEFAULT;
    }
    bool is_intact = error == 0 && bytes == sizeof file &&
                     get_le32(file + 8) == checksum_crc32c(0, (struct bytes){file, 8});
    return is_intact ? (int64_t)MIN(get_le64(file), (uint64_t)TIMEOUT_MS_MAX) : TIMEOUT_MS_MAX;
}

/* Set the grace period of deleted logs in @options to @given_ms and store it, or to the stored one
 * if that is 0. Otherwise a program that sets none would remove what another wants to keep. */
static enum pyr_err choose_grace(struct pyr_store *store,
                                 int64_t given_ms,
                                 struct shard_options *options,
                                 struct pyr_error *reterr)
{
    int64_t stored_ms = load_grace_ms(store);
    int64_t grace_ms = given_ms == 0 ? stored_ms : MAX(given_ms, 0);
    uint8_t file[GRACE_FILE_BYTES];

    options->delete_grace_ns = (uint64_t)grace_ms * 1000000;
    if (grace_ms == stored_ms) {
        return PYR_OK;
    }
    put_le64(file, (uint64_t)grace_ms);
    put_le32(file + 8, checksum_crc32c(0, (struct bytes){file, 8}));
    enum pyr_err err = segment_file_replace(store->io, store->dir.path, GRACE_FILE_NAME,
                                            (struct bytes){file, sizeof file}, reterr);
    return err == PYR_ERR_DISK_FULL ? PYR_OK : err; /* A store must open on a full disk. */
}

/* Open all shards of the data directory, and add their recovery results to @report. */
static enum pyr_err shards_open(struct pyr_store *store,
                                struct shard_options *options,
                                struct shard_report *report,
                                struct pyr_error *reterr)
{
    ASSERT(store->shard_count == 0);
    ASSERT(store->dir.shards <= STORE_SHARDS_MAX);

    store->shards = calloc(store->dir.shards, sizeof(struct shard *));
    store->counters = calloc(store->dir.shards, sizeof *store->counters);
    store->opened_ns = io_now_mono_ns(store->io);
    if (!store->shards || !store->counters) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while opening the store's shards");
    }
    while (store->shard_count < store->dir.shards) {
        struct shard_report shard_report;
        options->index = store->shard_count;
        options->append_ns = &store->counters[options->index].append_ns;
        options->flush_ns = &store->counters[options->index].flush_ns;
        TRY(shard_open(store->loop, options, &store->shards[store->shard_count], &shard_report,
                       reterr));
        store->shard_count++;
        shard_report_add(report, &shard_report);
    }
    return PYR_OK;
}

enum pyr_err store_shards_open(struct pyr_store *store,
                               const char *path,
                               const struct pyr_store_options *options,
                               struct pyr_error *reterr)
{
    if (path[0] == '\0' || strlen(path) > DIR_PATH_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "the path has %zu bytes; 1 to %d are allowed",
                       strlen(path), DIR_PATH_BYTES_MAX);
    }
    const struct dir_options dir_options = {.path = path,
                                            .must_exist = options->must_exist,
                                            .shards = options->shards};
    TRY(marked_dir_check(store->io, path, options->must_exist, reterr));
    TRY(err_check_errno(reterr, kernel_anchor_dir(store->io, path), "open '%s'", path));
    TRY(dir_open(store->loop, &dir_options, &store->dir, reterr));
    uint64_t begin_ns = io_now_mono_ns(store->io);
    struct shard_report report = {.was_clean = true};
    uint32_t shards = options->shards > 0 ? options->shards : store->dir.shards;
    struct shard_options shard_options = shard_options_of(store, options, shards);
    if (shards > STORE_SHARDS_MAX) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "data directory '%s' has %" PRIu32
                       " shards, but an embedded store supports at most %d",
                       store->dir.path, shards, STORE_SHARDS_MAX);
    }
    TRY(choose_grace(store, options->delete_grace_ms, &shard_options, reterr));
    TRY(reshard_run(store->loop, &shard_options, options->shards, &report, reterr));
    TRY(shards_open(store, &shard_options, &report, reterr));
    TRY(dir_set_ready(&store->dir, reterr));
    reshard_remove_old_wals(&store->dir);
    store_measure_disk(store);
    recovery_fill(store, &report, io_now_mono_ns(store->io) - begin_ns);
    struct strbuf text = strbuf_of(store->description, sizeof store->description);
    strbuf_put(&text, shard_describe(store->shards[0]));
    if (store->shard_count > 1) {
        strbuf_format(&text, ", %" PRIu32 " shards", store->shard_count);
    }
    return PYR_OK;
}

void store_shards_close(struct pyr_store *store)
{
    for (uint32_t index = 0; index < store->shard_count; index++) {
        shard_close(store->shards[index]);
    }
    free(store->shards);
    free(store->counters);
}
