/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Backs up an open log into another store, which can be opened in place of the original.
 *
 * The copy gets whole batches, and empty batches for the offsets that the source no longer has. Its
 * own WAL makes it crash-safe, and its end is the offset at which the next backup continues. The
 * log SOURCES_LOG of the backup store has the name and ID of each log that was copied, so that a
 * different log of the same name is never appended to an old copy.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "embed/log.h"
#include "partition/log/partition.h"
#include "record/validate.h"

#define SOURCES_LOG "__backup_sources"

/* Check that @store has no copy of another log with the name of @log, and record the ID of @log. */
static enum pyr_err claim_name(struct pyr_store *store,
                               const struct pyr_log *log,
                               bool is_empty,
                               struct pyr_error *reterr)
{
    const struct partition *source = log->partition;
    const struct pyr_record own = {.key = source->name,
                                   .key_bytes = strlen(source->name),
                                   .value = source->id.value,
                                   .value_bytes = LOG_ID_BYTES};
    struct pyr_log *sources = nullptr;
    struct pyr_reader *reader = nullptr;
    struct pyr_record record;
    bool is_own = false;

    TRY(pyr_store_open_log(store, SOURCES_LOG, 0, nullptr, &sources, reterr));
    enum pyr_err err = pyr_reader_open(sources, PYR_READ_FIRST, &reader, reterr);
    while (err == PYR_OK) {
        err = pyr_reader_next(reader, 0, &record, reterr);
        if (err == PYR_OK && record.key_bytes == own.key_bytes &&
            memcmp(record.key, own.key, own.key_bytes) == 0) {
            is_own = record.value_bytes == LOG_ID_BYTES &&
                     memcmp(record.value, own.value, LOG_ID_BYTES) == 0;
        }
    }
    pyr_reader_close(reader);
    bool is_at_end = err == PYR_ERR_TIMEOUT;
    if (is_at_end && is_own) {
        err = PYR_OK;
    } else if (is_at_end && is_empty) {
        err = pyr_log_append(sources, &own, nullptr, reterr);
    } else if (is_at_end) {
        err = err_set(reterr, PYR_ERR_FOREIGN,
                      "the backup has a different log of that name; use a new directory");
    }
    IGNORE_ERROR(log_close(sources, nullptr), "its appends are durable when they return");
    return err;
}

/* Append @batch to @copy unchanged, without waiting for the disk. */
static enum pyr_err append_batch(struct pyr_log *copy, struct bytes batch, struct pyr_error *reterr)
{
    struct partition *partition = copy->partition;
    struct bytes_mut space;
    int64_t offset = 0;
    enum pyr_err err = PYR_ERR_BUSY;

    store_lock(copy->store);
    while (err == PYR_ERR_BUSY) {
        err = partition_reserve(partition, batch.count, &space, reterr);
        if (err == PYR_OK) {
            memcpy(space.data, batch.data, batch.count);
            err = partition_append(partition, batch.count, 0, &offset, reterr);
        }
        if (err != PYR_OK && cache_is_reserved(&partition->cached)) {
            partition_unreserve(partition);
        }
        if (err == PYR_ERR_BUSY && shard_space(partition->shard, reterr) != PYR_OK) {
            err = PYR_ERR_DISK_FULL;
        } else if (err == PYR_ERR_BUSY) {
            store_wait_for_space(copy->store, partition->shard);
        }
    }
    store_ensure_driver(copy->store);
    store_unlock(copy->store);
    return err;
}

/* Append empty batches to @copy, which ends at *@end, until it ends at @offset. */
static enum pyr_err skip_to(struct pyr_log *copy,
                            int64_t *end,
                            int64_t offset,
                            struct pyr_error *reterr)
{
    uint8_t gap[BATCH_HEADER_BYTES] = {0};
    while (*end < offset) {
        *end = batch_build_gap((struct bytes_mut){gap, sizeof gap}, *end, offset);
        TRY(append_batch(copy, (struct bytes){gap, sizeof gap}, reterr));
    }
    return PYR_OK;
}

/* Append the next batches of @reader to @copy, which ends at *@end. The source is synced first: if
 * a crash took these batches back, it would use their offsets for other records. */
static enum pyr_err copy_batches(struct pyr_log *log,
                                 struct pyr_reader *reader,
                                 struct pyr_log *copy,
                                 int64_t *end,
                                 struct pyr_error *reterr)
{
    const void *data = nullptr;
    size_t bytes = 0;
    struct pyr_log_stats source;
    enum pyr_err err = pyr_reader_next_bytes(reader, 0, &data, &bytes, reterr);
    int64_t next = pyr_reader_position(reader).offset;
    if (err != PYR_ERR_TIMEOUT) { /* A timeout means that compaction removed the last batches. */
        TRY(err);
    }
    pyr_log_stat(log, &source);
    if (source.offset_durable < next) {
        TRY(pyr_log_sync(log, reterr));
    }
    for (struct batch_iter iter = {.rest = {data, bytes}}; batch_iter_next(&iter);) {
        if (iter.header.base_offset < *end) {
            return err_set(reterr, PYR_ERR_FOREIGN,
                           "the copy ends at offset %" PRId64
                           ", inside a batch of the log; use a new directory",
                           *end);
        }
        TRY(skip_to(copy, end, iter.header.base_offset, reterr));
        TRY(append_batch(copy, iter.data, reterr));
        *end = batch_offset_end(&iter.header);
    }
    return skip_to(copy, end, next, reterr);
}

/* Give @copy the definition of @log, so that it opens as the same kind. */
static enum pyr_err copy_definition(struct pyr_log *log,
                                    struct pyr_log *copy,
                                    struct pyr_error *reterr)
{
    struct log_definition definition = {0};
    char dir[PATH_BYTES_MAX];

    dir_path(&log->store->dir, log->partition->name, dir);
    store_lock_catalog(log->store);
    store_lock(log->store);
    enum pyr_err err = partition_check(log->partition, reterr);
    store_unlock(log->store);
    if (err == PYR_OK) {
        err = definition_load(&definition, log->store->io, dir, reterr);
    }
    store_unlock_catalog(log->store);
    if (definition.kind == DEFINITION_NONE && log->is_table) {
        definition.kind = DEFINITION_TABLE;
    }
    if (err == PYR_OK && definition.kind != DEFINITION_NONE) {
        definition.file.count = 0; /* The copy does not have this file yet. */
        err = definition_save(&definition, copy->store, copy->partition->name, reterr);
    }
    definition_free(&definition, log->store->io);
    return err;
}

static enum pyr_err copy_log(struct pyr_log *log, struct pyr_log *copy, struct pyr_error *reterr)
{
    struct pyr_log_stats source;
    struct pyr_log_stats found;
    struct pyr_reader *reader = nullptr;

    pyr_log_stat(copy, &found);
    int64_t end = found.offset_end;
    TRY(claim_name(copy->store, log, end == 0, reterr));
    TRY(copy_definition(log, copy, reterr));
    TRY(pyr_log_sync(log, reterr));
    pyr_log_stat(log, &source);
    int64_t first = source.offset_first;
    TRY(pyr_reader_open(log, MAX(end, first), &reader, reterr));
    if (end > 0 && end >= first) {
        log_reader_require_tombstones(reader);
    }
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && pyr_reader_position(reader).offset < source.offset_committed) {
        /* Compaction may remove a record because of one that is appended during the backup. */
        if (log->options.is_compacted || log->is_table) {
            pyr_log_stat(log, &source);
        }
        err = copy_batches(log, reader, copy, &end, reterr);
    }
    pyr_reader_close(reader);
    TRY(err);
    TRY(skip_to(copy, &end, first, reterr));
    TRY(pyr_log_sync(copy, reterr));
    if (first > found.offset_first) {
        TRY(pyr_log_delete_before(copy, first, reterr));
    }
    return PYR_OK;
}

/* Open or create the copy of @log in @store, without retention or compaction. */
static enum pyr_err open_copy(const struct pyr_log *log,
                              struct pyr_store *store,
                              struct pyr_log **ret_copy,
                              struct pyr_error *reterr)
{
    const struct pyr_log_options options = {.sync = PYR_SYNC_BATCH,
                                            .segment_bytes = log->options.segment_bytes};
    struct log_request request = {.partition = log->number};

    (void)snprintf(request.name, sizeof request.name, "%s", log->partition->name);
    return log_attach(store, &request, &options, ret_copy, reterr);
}

static enum pyr_err open_and_copy(struct pyr_log *log,
                                  const char *path,
                                  struct pyr_store **store,
                                  struct pyr_log **copy,
                                  struct pyr_error *reterr)
{
    TRY(store_check_fork(log->store, reterr));
    TRY(pyr_store_open(path, nullptr, store, reterr));
    TRY(open_copy(log, *store, copy, reterr));
    return copy_log(log, *copy, reterr);
}

enum pyr_err log_open_backup(const struct pyr_log *log,
                             const char *path,
                             struct pyr_log **ret_copy,
                             struct pyr_error *reterr)
{
    const struct pyr_store_options options = {.must_exist = true};
    struct pyr_store *store = nullptr;
    char sources[PATH_BYTES_MAX];

    /* Opening another store would change it. */
    (void)snprintf(sources, sizeof sources, "%s/" SOURCES_LOG "-0", path);
    if (access(sources, F_OK) != 0 && errno == ENOENT) {
        return err_set(reterr, PYR_ERR_FOREIGN, "'%s' is not a backup made by pyr_log_backup",
                       path);
    }
    TRY(pyr_store_open(path, &options, &store, reterr));
    enum pyr_err err = claim_name(store, log, false, reterr);
    if (err == PYR_ERR_FOREIGN) {
        err = err_set(reterr, err, "the backup '%s' has no copy of this log", path);
    }
    if (err == PYR_OK) {
        err = open_copy(log, store, ret_copy, reterr);
    }
    if (err != PYR_OK) {
        IGNORE_ERROR(pyr_store_close(store, nullptr), "no log is open");
        return err;
    }
    (*ret_copy)->owns_store = true;
    return PYR_OK;
}

enum pyr_err pyr_log_backup(struct pyr_log *log, const char *path, struct pyr_error *reterr)
{
    struct pyr_store *store = nullptr;
    struct pyr_log *copy = nullptr;
    enum pyr_err err = open_and_copy(log, path, &store, &copy, reterr);
    IGNORE_ERROR(log_close(copy, nullptr), "a complete copy has been synced");
    IGNORE_ERROR(pyr_store_close(store, nullptr), "no log is open");
    if (err != PYR_OK) {
        err_wrap(reterr, "back up log '%s'", log->partition->name);
    }
    return err;
}
