/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Incremental deletion of expired keys from a key-value table.
 *
 * Readers skip a value as soon as it expires. To remove it from memory and from the log, the table
 * appends an ordinary tombstone, so that replay and watchers see the same state and compaction
 * needs no clock. Each write also checks a few keys for expiry, cycling through the table, so keys
 * are checked faster than they can be added.
 *
 * Before deleting a key, expiry is confirmed against the log's clock, which ignores jumps of the
 * wall clock (partition/log/clock.c). At worst, a key is deleted late.
 *
 * If the table is used as a cache (kv/cache.c), the keys that it evicts get tombstones too.
 *
 * The caller holds the table lock; the store lock is acquired here.
 */
#include "embed/kv.h"

static int64_t log_now_ms(struct pyr_kv *kv)
{
    store_lock(kv->log->store);
    int64_t now_ms = partition_now_ms(kv->log->partition);
    store_unlock(kv->log->store);
    return now_ms;
}

/* Keep only those @entries that have expired at @now_ms, and return their number. */
static size_t filter_expired(const struct kv_entry **entries, size_t count, int64_t now_ms)
{
    size_t kept = 0;
    for (size_t index = 0; index < count; index++) {
        if (kv_entry_expiry_ms(entries[index]) <= now_ms) {
            entries[kept++] = entries[index];
        }
    }
    return kept;
}

bool kv_expire_or_evict(struct pyr_kv *kv)
{
    const struct kv_entry *entries[KV_SWEEP_MAX];
    struct kv_entry *tombstones[KV_SWEEP_MAX];
    struct kv_secondary_staged index_updates[KV_SWEEP_MAX][KV_FIELDS_MAX];
    struct pyr_record records[KV_SWEEP_MAX];
    struct pyr_receipt receipt = {0};
    size_t expired = kv_table_find_expired(kv->table, entries);
    size_t count = expired > 0 ? expired : kv_table_find_cold(kv->table, entries);
    int64_t now_ms = count > 0 ? log_now_ms(kv) : 0;
    if (expired > 0) {
        count = filter_expired(entries, expired, now_ms);
    }
    size_t staged = 0;
    for (; staged < count; staged++) {
        struct bytes key = kv_entry_key(entries[staged]);
        const struct kv_change change = {.key = key, .is_deletion = true};
        if (kv_table_stage(kv->table, &change, &tombstones[staged], NULL) != PYR_OK) {
            break;
        }
        if (kv_indexes_stage(kv, entries[staged], &change, index_updates[staged], NULL) != PYR_OK) {
            kv_indexes_rollback(kv, index_updates[staged]);
            kv_table_rollback(kv->table, tombstones[staged]);
            break;
        }
        records[staged] =
            (struct pyr_record){.timestamp_ms = now_ms, .key = key.data, .key_bytes = key.count};
    }
    if (staged == 0) {
        return false;
    }
    if (pyr_log_append_start(kv->log, records, staged, &receipt, NULL) != PYR_OK) {
        for (size_t index = staged; index > 0; index--) {
            kv_indexes_rollback(kv, index_updates[index - 1]);
            kv_table_rollback(kv->table, tombstones[index - 1]);
        }
        return false; /* The deletes failed; a later expiry or eviction pass retries them. */
    }
    for (size_t index = 0; index < staged; index++) {
        kv_table_confirm(kv->table, tombstones[index], receipt.offset + (int64_t)index);
        kv_indexes_confirm(kv, index_updates[index], receipt.offset + (int64_t)index);
    }
    kv_on_append(kv, &receipt, 0);
    return true;
}
