/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rebuilds a table from its log, including the versions and the TTLs of its keys.
 */
#include "kv/internal.h"
#include "kv/replay.h"

/* Number of records to apply between calls to kv_table_prune, which frees overwritten versions. */
enum { PRUNE_INTERVAL = 256 };

static enum pyr_err apply_record(struct kv_table *table,
                                 const struct record_view *record,
                                 struct pyr_error *reterr)
{
    struct kv_change change = {.key = record->key,
                               .value = record->value,
                               .is_deletion = record_is_null(record->value)};
    bool is_noop = change.is_deletion && !kv_table_newest(table, change.key);
    if (record_is_null(record->key) || is_noop) {
        /* Nothing to apply: the record has no key (an event for the transactional outbox), or is a
         * tombstone for a missing key. */
        return PYR_OK;
    }
    int64_t ttl_ms = 0;
    if (record_ttl_ms(record, &ttl_ms)) {
        bool has_overflowed = __builtin_add_overflow(record->timestamp, ttl_ms, &change.expiry_ms);
        change.expiry_ms = has_overflowed ? 0 : change.expiry_ms; /* On overflow, never expire. */
    }
    struct kv_entry *entry = NULL;
    enum pyr_err err = kv_table_stage(table, &change, &entry, reterr);
    if (err == PYR_OK) {
        kv_table_confirm(table, entry, record->offset);
    }
    return err;
}

static void publish_and_prune(struct kv_table *table, int64_t offset_end)
{
    kv_table_publish(table, offset_end);
    kv_table_prune(table);
}

enum pyr_err kv_table_replay(struct kv_table *table,
                             struct bytes batches,
                             int64_t *offset_end,
                             struct pyr_error *reterr)
{
    return kv_table_replay_below(table, batches, INT64_MAX, offset_end, reterr);
}

enum pyr_err kv_table_replay_below(struct kv_table *table,
                                   struct bytes batches,
                                   int64_t limit,
                                   int64_t *offset_end,
                                   struct pyr_error *reterr)
{
    struct kv_replay replay;
    kv_replay_begin(&replay, table->io, batches, *offset_end);
    enum pyr_err err = PYR_OK;
    struct record_view record;
    bool is_at_limit = false;
    for (uint64_t count = 1; err == PYR_OK && kv_replay_next(&replay, &record); count++) {
        is_at_limit = record.offset >= limit;
        if (is_at_limit) {
            break;
        }
        err = apply_record(table, &record, NULL);
        if (err != PYR_OK) { /* The table may be full of old versions. Free them and retry. */
            publish_and_prune(table, record.offset);
            (void)kv_table_defragment(table);
            err = apply_record(table, &record, reterr);
        }
        if (count % PRUNE_INTERVAL == 0 && err == PYR_OK) {
            publish_and_prune(table, record.offset + 1);
        }
    }
    enum pyr_err end_err = kv_replay_end(&replay, offset_end, err == PYR_OK ? reterr : NULL);
    *offset_end = is_at_limit ? limit : *offset_end;
    if (err == PYR_OK && end_err == PYR_OK) {
        publish_and_prune(table, *offset_end);
    }
    return err == PYR_OK ? end_err : err;
}
