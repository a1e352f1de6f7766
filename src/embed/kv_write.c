/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The write path of a key-value table: check the write's conditions, insert its changes hidden from
 * readers, append them to the log, and make them visible once committed. See embed/kv.h.
 */
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "base/assert.h"
#include "base/endian.h"
#include "embed/kv_txn.h"
#include "record/iterator.h"

enum {
    TTL_TEXT_BYTES = 24,
    KEY_PRINT_BYTES_MAX = 40,
    RECORD_OVERHEAD_BYTES = 16, /* Approximate encoding overhead of a record. */
    PREFETCH_DISTANCE = 4,      /* Number of upcoming keys to prefetch. */
};

#define TTL_MS_MAX INT64_C(999999999999999999)

/* One change within a write call: a put, a delete, or an event (a record without a key, which goes
 * to the log but does not change the table). */
struct change {
    /* The new table entry, not yet visible to readers; NULL for an event (a keyless record) or a
     * no-op. */
    struct kv_entry *entry;
    bool is_event;
    struct pyr_header ttl;
    char ttl_text[TTL_TEXT_BYTES];
};

/* The state of one write call. */
struct changes {
    const struct kv_read_set *reads; /* Read set to validate, or NULL. */
    struct change *rows;
    struct kv_secondary_staged
        *index_updates;         /* Pending updates: one per change for each secondary index. */
    struct pyr_record *records; /* The records to append. */
    size_t count;               /* Number of changes processed so far. */
    size_t record_count;
    uint64_t bytes; /* Approximate size of the records. */
    int64_t now_ms;
    int64_t expiry_ms; /* If not 0, the value expires at this time, whatever its TTL. */
    /* The result depends on writes below this log offset, which may not be committed yet. */
    int64_t depends_on_end;
};

/* -- Validation -- */

static enum pyr_err check_write(const struct pyr_kv_write *write, struct pyr_error *reterr)
{
    bool is_invalid = (!write->key && write->key_bytes > 0) ||
                      (!write->value && write->value_bytes > 0) || write->ttl_ms < 0 ||
                      write->condition > PYR_KV_IF_VERSION;
    if (is_invalid) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid write: a NULL key or value has a nonzero length, ttl_ms is "
                       "negative, or the condition is unknown");
    }
    bool is_plain =
        !write->key && write->value && write->ttl_ms == 0 && write->condition == PYR_KV_ALWAYS;
    if (write->is_event && !is_plain) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a write with is_event set must have a value, and no key, condition or TTL");
    }
    if (write->key_bytes > KV_KEY_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "key of %zu bytes exceeds the limit of %zu bytes",
                       write->key_bytes, KV_KEY_BYTES_MAX);
    }
    return PYR_OK;
}

/* Evaluate the condition of @write. @entry is the key's newest entry, or NULL if the key does not
 * exist. */
static bool condition_holds(const struct pyr_kv_write *write, const struct kv_entry *entry)
{
    switch (write->condition) {
    case PYR_KV_ALWAYS:
        return true;
    case PYR_KV_IF_ABSENT:
        return !entry;
    case PYR_KV_IF_PRESENT:
        return entry;
    case PYR_KV_IF_VERSION:
        return entry && kv_entry_version(entry) == write->version;
    }
    return false;
}

/* Record that the write's outcome depends on @entry (may be NULL). The entry may be uncommitted, so
 * the write must wait for it before returning a result. */
static void add_dependency(struct changes *changes, const struct kv_entry *entry)
{
    int64_t version = entry ? kv_entry_version(entry) : -1;
    if (version != KV_VERSION_NONE && version >= changes->depends_on_end) {
        changes->depends_on_end = version + 1;
    }
}

static enum pyr_err fail_condition(const struct pyr_kv_write *write,
                                   const struct kv_entry *entry,
                                   struct pyr_error *reterr)
{
    int print_bytes =
        write->key_bytes < KEY_PRINT_BYTES_MAX ? (int)write->key_bytes : KEY_PRINT_BYTES_MAX;
    const char *key = write->key ? write->key : "";
    if (entry && kv_entry_version(entry) != KV_VERSION_NONE) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       "condition failed: key '%.*s' exists with version %" PRId64, print_bytes,
                       key, kv_entry_version(entry));
    }
    return err_set(reterr, PYR_ERR_CONDITION, "condition failed: key '%.*s' %s", print_bytes, key,
                   entry ? "was set by an earlier change in the same write" : "does not exist");
}

/* Fail with PYR_ERR_CONDITION if anything in the transaction's read set has changed. */
static enum pyr_err check_read_set(struct pyr_kv *kv,
                                   struct changes *changes,
                                   struct pyr_error *reterr)
{
    const struct kv_entry *entry = changes->reads ? kv_read_set_conflict(kv, changes->reads) : NULL;
    if (!entry) {
        return PYR_OK;
    }
    /* Wait for the conflicting write to commit, so that a retry sees it. */
    add_dependency(changes, entry);
    int print_bytes =
        entry->key_bytes < KEY_PRINT_BYTES_MAX ? (int)entry->key_bytes : KEY_PRINT_BYTES_MAX;
    return err_set(reterr, PYR_ERR_CONDITION,
                   "transaction conflict: key '%.*s' was changed after the transaction began; the "
                   "key is now at version %" PRId64,
                   print_bytes, (const char *)entry->data, kv_entry_version(entry));
}

/* -- Staging -- */

/* Return the TTL of @write in milliseconds, or 0 for none. A TTL above TTL_MS_MAX is treated as
 * none. */
static int64_t ttl_of(const struct changes *changes, const struct pyr_kv_write *write)
{
    int64_t ttl_ms = changes->expiry_ms != 0 ? changes->expiry_ms - changes->now_ms : write->ttl_ms;
    return write->value && ttl_ms <= TTL_MS_MAX ? ttl_ms : 0;
}

/* Return the pending updates, one per secondary index, for change number @index of @changes.
 * Returns NULL if the table has no secondary indexes. */
static struct kv_secondary_staged *index_updates_at(const struct pyr_kv *kv,
                                                    const struct changes *changes,
                                                    size_t index)
{
    return kv->secondary_count > 0 ? changes->index_updates + (index * kv->secondary_count) : NULL;
}

/* Add the log record for @write to @changes. */
static void add_log_record(struct changes *changes,
                           struct change *change,
                           const struct pyr_kv_write *write)
{
    ASSERT(change->entry || change->is_event);
    struct pyr_record *record = &changes->records[changes->record_count++];
    *record = (struct pyr_record){
        .timestamp_ms = changes->now_ms,
        .key = write->key || write->is_event ? write->key : "",
        .key_bytes = write->key_bytes,
        .value = write->value,
        .value_bytes = write->value_bytes,
    };
    changes->bytes += RECORD_OVERHEAD_BYTES + write->key_bytes + write->value_bytes;
    int64_t ttl_ms = ttl_of(changes, write);
    if (ttl_ms > 0) {
        int bytes = snprintf(change->ttl_text, TTL_TEXT_BYTES, "%" PRId64, ttl_ms);
        change->ttl = (struct pyr_header){.key = RECORD_TTL_HEADER,
                                          .key_bytes = strlen(RECORD_TTL_HEADER),
                                          .value = change->ttl_text,
                                          .value_bytes = (size_t)bytes};
        record->headers = &change->ttl;
        record->header_count = 1;
    }
}

/* Check the condition of @write, and stage it. */
static enum pyr_err stage_one(struct pyr_kv *kv,
                              struct changes *changes,
                              const struct pyr_kv_write *write,
                              struct pyr_error *reterr)
{
    struct change *change = &changes->rows[changes->count];
    change->entry = NULL;
    change->is_event = write->is_event;
    if (write->is_event) {
        changes->count++;
        add_log_record(changes, change, write);
        return PYR_OK;
    }
    struct bytes key = {write->key, write->key_bytes};
    const struct kv_entry *newest = kv_table_newest(kv->table, key);
    const struct kv_entry *entry = kv_table_is_live(kv->table, newest) ? newest : NULL;
    if (!condition_holds(write, entry)) {
        add_dependency(changes, newest);
        return fail_condition(write, entry, reterr);
    }
    if (!write->value && (!newest || newest->is_deleted)) {
        add_dependency(changes, newest);
        changes->count++;
        return PYR_OK;
    }
    const struct kv_change wanted = {
        .key = key,
        .value = {write->value, write->value_bytes},
        .is_deletion = !write->value,
        .expiry_ms = ttl_of(changes, write) > 0 ? changes->now_ms + ttl_of(changes, write) : 0,
    };
    enum pyr_err err = kv_table_stage(kv->table, &wanted, &change->entry, reterr);
    if (err == PYR_OK) {
        struct kv_secondary_staged *index_updates = index_updates_at(kv, changes, changes->count++);
        add_log_record(changes, change, write);
        err = kv_indexes_stage(kv, newest, &wanted, index_updates, reterr);
    }
    return err;
}

static void rollback_changes(struct pyr_kv *kv, const struct changes *changes)
{
    for (size_t index = changes->count; index > 0; index--) {
        if (changes->rows[index - 1].entry) {
            kv_indexes_rollback(kv, index_updates_at(kv, changes, index - 1));
            kv_table_rollback(kv->table, changes->rows[index - 1].entry);
        }
    }
}

void kv_on_append(struct pyr_kv *kv, const struct pyr_receipt *receipt, uint64_t bytes)
{
    ASSERT(receipt->offset_end >= kv->offset_end);
    kv->is_complete = kv->is_complete && receipt->offset == kv->offset_end;
    kv->offset_end = receipt->offset_end;
    kv->bytes_since_snapshot += bytes;
    kv_snapshot_if_due(kv);
}

/* Prefetch the key's hash bucket. Without this, the cache miss is a fifth of the cost of a put. */
static inline void prefetch_key(const struct pyr_kv *kv, const struct pyr_kv_write *write)
{
    if (!write->is_event) {
        kv_table_prefetch(kv->table, (struct bytes){write->key, write->key_bytes});
    }
}

/* Add all @writes to the table, not yet visible to readers, and start appending them to the log. On
 * failure, roll all of them back. The caller holds the table lock. */
static enum pyr_err stage_and_append(struct pyr_kv *kv,
                                     struct changes *changes,
                                     const struct pyr_kv_write *writes,
                                     size_t count,
                                     struct pyr_receipt *ret_receipt,
                                     struct pyr_error *reterr)
{
    ASSERT(changes->count == 0);
    kv_prune(kv);
    (void)kv_expire_or_evict(kv);
    enum pyr_err err = check_read_set(kv, changes, reterr);
    while (err == PYR_OK && changes->count < count) {
        if (count - changes->count > PREFETCH_DISTANCE) {
            prefetch_key(kv, &writes[changes->count + PREFETCH_DISTANCE]);
        }
        err = stage_one(kv, changes, &writes[changes->count], reterr);
    }
    if (err == PYR_OK && changes->record_count > 0) {
        err = pyr_log_append_start(kv->log, changes->records, changes->record_count, ret_receipt,
                                   reterr);
    }
    if (err != PYR_OK) {
        rollback_changes(kv, changes);
        return err;
    }
    int64_t version = ret_receipt->offset;
    for (size_t index = 0; index < count; index++) {
        if (changes->rows[index].entry) {
            kv_indexes_confirm(kv, index_updates_at(kv, changes, index), version);
            kv_table_confirm(kv->table, changes->rows[index].entry, version);
        }
        version += changes->rows[index].entry || changes->rows[index].is_event;
    }
    ASSERT(version == ret_receipt->offset_end);
    if (changes->record_count > 0) {
        kv->accepted += changes->record_count;
        kv_on_append(kv, ret_receipt, changes->bytes);
    }
    return PYR_OK;
}

/* Wait until the log has committed up to @offset_end, then make the writes below it visible to
 * readers (EMB-7). */
static enum pyr_err wait_and_publish(struct pyr_kv *kv,
                                     int64_t offset_end,
                                     struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    if (kv->waits_for_disk && kv_table_visible_end(kv->table) < offset_end) {
        err = pyr_log_wait(kv->log, offset_end, -1, reterr);
    }
    if (err == PYR_OK) {
        kv_publish(kv, offset_end);
    }
    return err;
}

/* Run many rounds of expiry and eviction to free memory. Returns whether any key was deleted. */
static bool reclaim_memory(struct pyr_kv *kv)
{
    bool has_deleted = false;
    kv_lock(kv);
    for (int round = 0; round < KV_SWEEP_FULL; round++) {
        has_deleted = kv_expire_or_evict(kv) || has_deleted;
    }
    int64_t offset_end = kv->offset_end;
    kv_unlock(kv);
    return has_deleted && wait_and_publish(kv, offset_end, NULL) == PYR_OK;
}

/* Make one attempt at the write, using the buffers in @changes. */
static enum pyr_err write_once(struct pyr_kv *kv,
                               struct changes *changes,
                               const struct pyr_kv_write *writes,
                               size_t count,
                               struct pyr_receipt *ret_receipt,
                               struct pyr_error *reterr)
{
    struct pyr_receipt receipt = {0};
    kv_lock(kv);
    for (size_t index = 0; index < count && index < PREFETCH_DISTANCE; index++) {
        prefetch_key(kv, &writes[index]);
    }
    changes->now_ms = io_now_wall_ms(kv->log->store->io);
    enum pyr_err err = stage_and_append(kv, changes, writes, count, &receipt, reterr);
    if (changes->depends_on_end > kv_table_visible_end(kv->table)) {
        /* The result depends on an earlier write that readers cannot see yet, so the code below
         * waits for that write and makes it visible. It may be in the middle of a batch, and
         * readers must never see part of a batch, so do this for everything up to the log end. */
        changes->depends_on_end = kv->offset_end;
    }
    kv_unlock(kv);
    int64_t offset_end = changes->depends_on_end;
    if (err == PYR_OK && receipt.offset_end > offset_end) {
        offset_end = receipt.offset_end;
    }
    if (err == PYR_OK || err == PYR_ERR_CONDITION) {
        /* Even a failed condition must wait: it may have been checked against an earlier write that
         * is not committed yet. If that write fails to commit, return its error instead. */
        enum pyr_err wait_err = wait_and_publish(kv, offset_end, reterr);
        err = wait_err == PYR_OK ? err : wait_err;
    }
    if (err == PYR_OK && ret_receipt) {
        bool is_durable = kv->log->options.sync == PYR_SYNC_ALWAYS && changes->record_count > 0;
        receipt.replicas_durable = is_durable ? 1 : receipt.replicas_durable;
        *ret_receipt = receipt;
    }
    return err;
}

/* If the table is a cache, sleep briefly so that readers can release evicted entries. A reader that
 * still holds one has usually just been descheduled. Returns whether to retry the write. */
static bool wait_for_readers(const struct pyr_kv *kv, int *waits)
{
    static const struct timespec delay = {.tv_nsec = 1000000};

    if (!kv->is_cache || *waits == KV_CACHE_WAITS_MAX) {
        return false;
    }
    (*waits)++;
    (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &delay, NULL);
    return true;
}

/* Write, retrying while a full table can free memory by expiry or eviction. */
static enum pyr_err write_with_retry(struct pyr_kv *kv,
                                     struct changes *changes,
                                     const struct pyr_kv_write *writes,
                                     size_t count,
                                     struct pyr_receipt *ret_receipt,
                                     struct pyr_error *reterr)
{
    const struct changes fresh = *changes;
    int waits = 0;
    enum pyr_err err = write_once(kv, changes, writes, count, ret_receipt, reterr);
    while (err == PYR_ERR_NO_MEMORY && (reclaim_memory(kv) || wait_for_readers(kv, &waits))) {
        *changes = fresh;
        err = write_once(kv, changes, writes, count, ret_receipt, reterr);
    }
    return err;
}

/* Allocate buffers for @count changes, and write them. */
static enum pyr_err write_many(struct pyr_kv *kv,
                               struct changes *changes,
                               const struct pyr_kv_write *writes,
                               size_t count,
                               struct pyr_receipt *ret_receipt,
                               struct pyr_error *reterr)
{
    struct io *io = kv->log->store->io;
    size_t index_updates = count * kv->secondary_count;
    changes->rows = io_alloc(io, count * sizeof *changes->rows, _Alignof(struct change));
    changes->records = io_alloc(io, count * sizeof *changes->records, _Alignof(struct pyr_record));
    changes->index_updates = index_updates > 0
                                 ? io_alloc(io, index_updates * sizeof *changes->index_updates,
                                            _Alignof(struct kv_secondary_staged))
                                 : NULL;
    enum pyr_err err = PYR_OK;
    if (!changes->rows || !changes->records || (index_updates > 0 && !changes->index_updates)) {
        err = err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while writing %zu changes", count);
    } else {
        err = write_with_retry(kv, changes, writes, count, ret_receipt, reterr);
    }
    io_free(io, changes->rows);
    io_free(io, changes->records);
    io_free(io, changes->index_updates);
    return err;
}

/* -- Public API -- */

/* Reject a write so large that it would evict a substantial part of the cache. */
static enum pyr_err check_cache_write_limit(struct pyr_kv *kv,
                                            const struct pyr_kv_write *writes,
                                            size_t count,
                                            struct pyr_error *reterr)
{
    uint64_t bytes = 0;
    for (size_t index = 0; index < count; index++) {
        bytes += writes[index].key_bytes + writes[index].value_bytes;
    }
    uint64_t bytes_max = kv->memory_max / KV_PAGES_SHARE;
    return bytes <= bytes_max
               ? PYR_OK
               : err_set(reterr, PYR_ERR_TOO_LARGE,
                         "%" PRIu64 " bytes in one write is too much for a cache of %" PRIu64
                         " bytes: the limit is %" PRIu64,
                         bytes, kv->memory_max, bytes_max);
}

/* Validate @writes and apply them to @kv. @given supplies only two optional inputs: the keys that
 * were read and must not have changed (`reads`), and an expiry time (`expiry_ms`). */
static enum pyr_err write_validated(struct pyr_kv *kv,
                                    const struct changes *given,
                                    const struct pyr_kv_write *writes,
                                    size_t count,
                                    struct pyr_receipt *ret_receipt,
                                    struct pyr_error *reterr)
{
    enum pyr_err err = store_check_fork(kv->log->store, reterr);
    if (err == PYR_OK && kv->is_historical) {
        err = err_set(reterr, PYR_ERR_UNSUPPORTED, "a historical view of a table is read-only");
    }
    if (err == PYR_OK && (!writes || count == 0)) {
        err = err_set(reterr, PYR_ERR_INVALID, "a write must contain at least one change");
    }
    for (size_t index = 0; err == PYR_OK && index < count; index++) {
        err = check_write(&writes[index], reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    struct change row;
    struct pyr_record record;
    struct kv_secondary_staged index_updates[KV_FIELDS_MAX];
    struct changes changes = {.reads = given->reads,
                              .expiry_ms = given->expiry_ms,
                              .rows = &row,
                              .records = &record,
                              .index_updates = index_updates};
    err = kv->is_cache ? check_cache_write_limit(kv, writes, count, reterr) : PYR_OK;
    if (err == PYR_OK) {
        err = count == 1 ? write_with_retry(kv, &changes, writes, count, ret_receipt, reterr)
                         : write_many(kv, &changes, writes, count, ret_receipt, reterr);
    }
    if (err == PYR_ERR_NO_MEMORY || err == PYR_ERR_TOO_LARGE) {
        kv_lock(kv);
        kv->rejected += count;
        kv_unlock(kv);
    }
    return err;
}

enum pyr_err kv_write_checked(struct pyr_kv *kv,
                              const struct kv_read_set *reads,
                              const struct pyr_kv_write *writes,
                              size_t count,
                              struct pyr_receipt *ret_receipt,
                              struct pyr_error *reterr)
{
    const struct changes given = {.reads = reads};
    return write_validated(kv, &given, writes, count, ret_receipt, reterr);
}

enum pyr_err pyr_kv_write(struct pyr_kv *kv,
                          const struct pyr_kv_write *writes,
                          size_t count,
                          struct pyr_receipt *ret_receipt,
                          struct pyr_error *reterr)
{
    return kv_write_checked(kv, NULL, writes, count, ret_receipt, reterr);
}

enum pyr_err pyr_kv_put(struct pyr_kv *kv,
                        const void *key,
                        size_t key_bytes,
                        const void *value,
                        size_t value_bytes,
                        struct pyr_error *reterr)
{
    const struct pyr_kv_write write = {.key = key,
                                       .key_bytes = key_bytes,
                                       .value = value || value_bytes > 0 ? value : "",
                                       .value_bytes = value_bytes};
    return pyr_kv_write(kv, &write, 1, NULL, reterr);
}

enum pyr_err pyr_kv_delete(struct pyr_kv *kv,
                           const void *key,
                           size_t key_bytes,
                           struct pyr_error *reterr)
{
    const struct pyr_kv_write write = {.key = key,
                                       .key_bytes = key_bytes,
                                       .condition = PYR_KV_IF_PRESENT};
    enum pyr_err err = pyr_kv_write(kv, &write, 1, NULL, reterr);
    return err == PYR_ERR_CONDITION ? err_recode(reterr, PYR_ERR_NOT_FOUND) : err;
}

/* Add @amount to the counter in @entry (0 if NULL), and store the result in @ret_sum. */
static enum pyr_err add_to_counter(const struct kv_entry *entry,
                                   int64_t amount,
                                   int64_t *ret_sum,
                                   struct pyr_error *reterr)
{
    if (entry && entry->value_bytes != sizeof(int64_t)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the value is not a counter: it has %" PRIu32 " bytes instead of 8",
                       entry->value_bytes);
    }
    int64_t number = entry ? (int64_t)get_be64(kv_entry_value(entry).data) : 0;
    if (__builtin_add_overflow(number, amount, ret_sum)) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "%" PRId64 " + %" PRId64 " overflows a 64-bit counter", number, amount);
    }
    return PYR_OK;
}

enum pyr_err pyr_kv_add(struct pyr_kv *kv,
                        const void *key,
                        size_t key_bytes,
                        int64_t amount,
                        int64_t *ret_sum,
                        struct pyr_error *reterr)
{
    enum pyr_err err = PYR_ERR_CONDITION;
    /* Each retry means that another writer succeeded, so this cannot livelock. */
    while (err == PYR_ERR_CONDITION) {
        uint8_t value[sizeof(int64_t)];
        struct pyr_kv_write write = {.key = key,
                                     .key_bytes = key_bytes,
                                     .value = value,
                                     .value_bytes = sizeof value};
        int64_t sum = 0;
        err = store_check_fork(kv->log->store, reterr);
        if (err != PYR_OK) {
            return err;
        }
        kv_lock(kv);
        const struct kv_entry *entry = kv_table_newest(kv->table, (struct bytes){key, key_bytes});
        entry = kv_table_is_live(kv->table, entry) ? entry : NULL;
        write.condition = entry ? PYR_KV_IF_VERSION : PYR_KV_IF_ABSENT;
        write.version = entry ? kv_entry_version(entry) : 0;
        const struct changes given = {
            .expiry_ms = entry && entry->has_expiry ? kv_entry_expiry_ms(entry) : 0};
        err = add_to_counter(entry, amount, &sum, reterr);
        kv_unlock(kv);
        put_be64(value, (uint64_t)sum);
        err = err == PYR_OK ? write_validated(kv, &given, &write, 1, NULL, reterr) : err;
        if (err == PYR_OK && ret_sum) {
            *ret_sum = sum;
        }
    }
    return err;
}
