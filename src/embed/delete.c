/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Advancing a log's start offset, and deleting and restoring whole logs.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "embed/log.h"
#include "partition/cleanup/trash.h"

static enum pyr_err delete_before_locked(struct pyr_log *log,
                                         int64_t offset,
                                         struct pyr_error *reterr)
{
    struct pyr_store *store = log->store;
    TRY(shard_health(log->partition->shard, reterr));
    log_flush_for_readers(log);
    TRY(partition_delete_before(log->partition, offset, reterr));
    while (log->partition->checkpoint.durable.start < offset) {
        shard_hurry(log->partition->shard);
        shard_step(log->partition->shard);
        struct waiter waiter = {.kind = WAITER_PROGRESS, .log = log};
        enum pyr_err waited =
            store_wait_unlock(store, &waiter, io_now_mono_ns(store->io) + SPACE_RETRY_NS);
        store_lock(store);
        if (waited != PYR_ERR_TIMEOUT) {
            TRY(waited);
        }
        TRY(shard_health(log->partition->shard, reterr));
    }
    return PYR_OK;
}

enum pyr_err pyr_log_delete_before(struct pyr_log *log, int64_t offset, struct pyr_error *reterr)
{
    struct pyr_store *store = log->store;
    TRY(store_check_fork(store, reterr));
    TRY(log_check_writable(log, reterr));
    store_lock(store);
    enum pyr_err err = delete_before_locked(log, offset, reterr);
    store_ensure_driver(store);
    store_unlock(store);
    return err;
}

/* -- Whole logs -- */

enum pyr_err log_format_name(const char *topic,
                             uint32_t partition,
                             char *ret_name,
                             struct pyr_error *reterr)
{
    int written =
        snprintf(ret_name, LOG_NAME_BYTES_MAX, "%s-%" PRIu32, topic ? topic : "", partition);
    if (!topic || written < 0 || (size_t)written >= LOG_NAME_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "topic name must be 1 to %d bytes long",
                       TOPIC_NAME_BYTES_MAX);
    }
    return PYR_OK;
}

/* Return whether the log @name is open as a table. The caller holds the store lock. */
static bool is_open_table(struct pyr_store *store, const char *name)
{
    LIST_FOREACH (node, &store->logs) {
        const struct pyr_log *log = container_of(node, struct pyr_log, store_link);
        if (log->is_table && strcmp(log->partition->name, name) == 0) {
            return true;
        }
    }
    return false;
}

/* The caller holds the catalog lock. An open table is refused, because its reads would go on. */
static enum pyr_err delete_log(struct pyr_store *store, const char *name, struct pyr_error *reterr)
{
    struct shard *shard = store_shard_of(store, name);
    store_lock(store);
    if (is_open_table(store, name)) {
        store_unlock(store);
        return err_set(reterr, PYR_ERR_LOCKED, "'%s' is open as a table; close it first", name);
    }
    log_seal_ready(store, SEAL_TRIGGER_SYNC);
    enum pyr_err err = shard_partition_delete(shard, name, reterr);
    while (err == PYR_ERR_BUSY) {
        log_seal_ready(store, SEAL_TRIGGER_SYNC);
        store_wait_for_space(store, shard);
        err = shard_partition_delete(shard, name, reterr);
    }
    if (err == PYR_OK) {
        /* Run one loop iteration, to wake readers that are waiting at the end of the deleted
         * log. */
        store_wait_for_space(store, shard);
    }
    store_ensure_driver(store);
    store_unlock(store);
    return err;
}

enum pyr_err pyr_store_delete_log(struct pyr_store *store,
                                  const char *topic,
                                  uint32_t partition,
                                  struct pyr_error *reterr)
{
    char name[LOG_NAME_BYTES_MAX];
    TRY(store_check_fork(store, reterr));
    TRY(log_format_name(topic, partition, name, reterr));
    store_lock_catalog(store);
    enum pyr_err err = delete_log(store, name, reterr);
    store_unlock_catalog(store);
    return err;
}

enum pyr_err pyr_kv_drop(struct pyr_store *store, const char *name, struct pyr_error *reterr)
{
    struct log_request request = {.kind = DEFINITION_TABLE, .must_exist = true};
    struct log_definition definition = {0};

    TRY(store_check_fork(store, reterr));
    TRY(log_format_name(name, 0, request.name, reterr));
    store_lock_catalog(store);
    enum pyr_err err = definition_resolve(&definition, store, &request, reterr);
    if (err == PYR_OK) {
        err = delete_log(store, request.name, reterr);
    }
    store_unlock_catalog(store);
    definition_free(&definition, store->io);
    if (err != PYR_OK) {
        err_wrap(reterr, "drop table '%s'", name);
    }
    return err;
}

enum pyr_err pyr_store_restore_log(struct pyr_store *store,
                                   const char *topic,
                                   uint32_t partition,
                                   const char *log_id,
                                   struct pyr_error *reterr)
{
    char name[LOG_NAME_BYTES_MAX];
    struct log_id id;
    TRY(store_check_fork(store, reterr));
    TRY(log_format_name(topic, partition, name, reterr));
    if (log_id && !deleted_id_parse(log_id, &id)) {
        return err_set(reterr, PYR_ERR_INVALID, "log_id: '%.64s' is not 32 hexadecimal digits",
                       log_id);
    }
    struct shard *shard = store_shard_of(store, name);
    const struct log_id *wanted_id = log_id ? &id : nullptr;
    store_lock_catalog(store);
    store_lock(store);
    enum pyr_err err = shard_partition_restore(shard, name, wanted_id, reterr);
    while (err == PYR_ERR_BUSY) {
        store_wait_for_space(store, shard);
        err = shard_partition_restore(shard, name, wanted_id, reterr);
    }
    store_ensure_driver(store);
    store_unlock(store);
    store_unlock_catalog(store);
    return err;
}
