/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Changes an engine's contents: by a write, by a sweep for expired keys, or by a record of the log.
 *
 * Readers skip a value as soon as it expires. A sweep later deletes it with an ordinary tombstone,
 * so that replay and watchers see the same state, and compaction needs no clock.
 *
 * A key expires on the expiry clock, at its record's timestamp plus the TTL. But timestamps are
 * dates, so if that clock differs from the wall clock, a second header holds the expiry time. It
 * names its log, because a copy of the record in another cluster is on another clock.
 */
#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/endian.h"
#include "base/mutant.h"
#include "base/reserved.h"
#include "io/expiry_clock.h"
#include "kv/engine.h"
#include "kv/internal.h"
#include "kv/pending.h"
#include "kv/replay.h"

enum {
    TTL_TEXT_BYTES = 24,
    KEY_PRINT_BYTES_MAX = 40,
    RECORD_OVERHEAD_BYTES = 16, /* Approximate encoding overhead of a record. */
    KEY_BYTES_TYPICAL = 128,    /* Memory for one key in a table or an index. */
    CAPACITY_KEPT_MAX = 256,    /* The buffers of a write with more changes are freed at its end. */
    PRUNE_INTERVAL = 256,       /* A replay frees overwritten versions after this many records. */
};

#define EXPIRY_HEADER       "pyr.expiry"
#define EXPIRY_HEADER_BYTES (LOG_ID_BYTES + sizeof(int64_t))

/* A longer TTL means that the key never expires. */
#define TTL_MS_MAX INT64_C(999999999999999999)

/* A staged change, and the memory that its record points to. */
struct kv_staged {
    struct kv_entry *entry; /* NULL if the record does not change the table. */
    struct pyr_header headers[2];
    uint8_t expiry[EXPIRY_HEADER_BYTES];
    char ttl_text[TTL_TEXT_BYTES];
    uint8_t counter[sizeof(int64_t)];
    struct kv_secondary_staged updates[KV_FIELDS_MAX];
};

/* -- One change to the table and its indexes -- */

/* Undo @staged in the table and in its first @index_count indexes. */
static void rollback_change(struct kv_engine *engine,
                            const struct kv_staged *staged,
                            uint32_t index_count)
{
    for (uint32_t index = 0; index < index_count; index++) {
        kv_secondary_rollback(&engine->indexes[index], &staged->updates[index]);
    }
    kv_table_rollback(engine->table, staged->entry);
}

/* Stage @change in the table and all indexes, or in none of them. */
static enum pyr_err stage_change(struct kv_engine *engine,
                                 const struct kv_change *change,
                                 struct kv_staged *staged,
                                 struct pyr_error *reterr)
{
    TRY(kv_table_stage(engine->table, change, &staged->entry, reterr));
    for (uint32_t index = 0; index < engine->index_count; index++) {
        enum pyr_err err =
            kv_secondary_stage(&engine->indexes[index], kv_entry_previous(staged->entry), change,
                               &staged->updates[index], reterr);
        if (err != PYR_OK) {
            rollback_change(engine, staged, index + 1);
            return err;
        }
    }
    return PYR_OK;
}

static void confirm_change(struct kv_engine *engine,
                           const struct kv_staged *staged,
                           int64_t version)
{
    for (uint32_t index = 0; index < engine->index_count; index++) {
        kv_secondary_confirm(&engine->indexes[index], &staged->updates[index], version);
    }
    kv_table_confirm(engine->table, staged->entry, version);
}

/* -- Beginning and ending a write -- */

static void free_buffers(struct kv_engine *engine)
{
    io_free(engine->io, engine->write.records);
    engine->write.records = nullptr;
    engine->write.capacity = 0;
}

enum pyr_err kv_engine_begin(struct kv_engine *engine,
                             size_t change_count,
                             int64_t now_ms,
                             struct pyr_error *reterr)
{
    struct kv_engine_write *write = &engine->write;
    ASSERT(write->record_count == 0);
    write->bytes = 0;
    write->depends_on_end = 0;
    write->now_ms = now_ms;
    engine->write.ttl_start_ms = 0;
    if (change_count > KV_SWEEP_MAX) { /* Values cannot be evicted in the middle of a write. */
        kv_values_make_space(engine->table,
                             change_count * KEY_BYTES_TYPICAL * (1 + engine->index_count));
    }
    if (change_count <= write->capacity) {
        return PYR_OK;
    }
    free_buffers(engine);
    size_t capacity = MAX(change_count, KV_SWEEP_MAX);
    size_t bytes = 0;
    if (!ckd_mul(&bytes, capacity, sizeof *write->records + sizeof *write->staged)) {
        write->records = io_alloc_raw(engine->io, bytes, alignof(struct pyr_record));
    }
    if (!write->records) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while writing %zu changes",
                       change_count);
    }
    write->staged = (void *)(write->records + capacity);
    write->capacity = capacity;
    return PYR_OK;
}

static void end_write(struct kv_engine *engine)
{
    engine->write.record_count = 0;
    if (engine->write.capacity > CAPACITY_KEPT_MAX) {
        free_buffers(engine);
    }
}

void kv_engine_confirm(struct kv_engine *engine, int64_t version)
{
    for (size_t index = 0; index < engine->write.record_count; index++) {
        if (engine->write.staged[index].entry) {
            confirm_change(engine, &engine->write.staged[index], version + (int64_t)index);
        }
    }
    end_write(engine);
}

void kv_engine_rollback(struct kv_engine *engine)
{
    for (size_t index = engine->write.record_count; index > 0; index--) {
        if (engine->write.staged[index - 1].entry) {
            rollback_change(engine, &engine->write.staged[index - 1], engine->index_count);
        }
    }
    end_write(engine);
}

/* -- Conditions and read sets -- */

/* Return the time of the current write on the expiry clock. The clock is read only once, so that no
 * key expires between the check of a read set or condition and the changes that rely on it. */
static int64_t ttl_start_ms(struct kv_engine *engine)
{
    if (engine->write.ttl_start_ms == 0) {
        engine->write.ttl_start_ms = expiry_clock_now_ms(engine->io);
    }
    return engine->write.ttl_start_ms;
}

/* Return how long the live @entry has left, or 0 if it never expires or is NULL. */
static int64_t ttl_left_ms(struct kv_engine *engine, const struct kv_entry *entry)
{
    return entry && entry->has_expiry ? kv_entry_expiry_ms(entry) - ttl_start_ms(engine) : 0;
}

/* Note that the outcome of the write depends on @newest, the newest entry of a key or NULL. Return
 * the entry if it is live, and otherwise NULL. */
static const struct kv_entry *observe(struct kv_engine *engine, const struct kv_entry *newest)
{
    int64_t version = newest ? kv_entry_version(newest) : -1;
    if (version != KV_VERSION_NONE && version >= engine->write.depends_on_end) {
        engine->write.depends_on_end = version + 1;
    }
    if (!newest || newest->is_deleted) {
        return nullptr;
    }
    bool has_expired = newest->has_expiry && kv_entry_expiry_ms(newest) <= ttl_start_ms(engine);
    return has_expired ? nullptr : newest;
}

/* Return how many bytes of @key an error message shows. */
static int print_bytes(struct bytes key)
{
    return key.count < KEY_PRINT_BYTES_MAX ? (int)key.count : KEY_PRINT_BYTES_MAX;
}

/* Report a conflict on @key, whose newest entry is @live if the key exists. */
static enum pyr_err fail_conflict(struct bytes key,
                                  const struct kv_entry *live,
                                  struct pyr_error *reterr)
{
    char state[sizeof "is now at version " + TTL_TEXT_BYTES] = "no longer exists";
    if (live) {
        (void)snprintf(state, sizeof state, "is now at version %" PRId64, kv_entry_offset(live));
    }
    return err_set(reterr, PYR_ERR_CONDITION,
                   "transaction conflict: key '%.*s' was changed after the transaction read it; "
                   "the key %s",
                   print_bytes(key), key.data ? (const char *)key.data : "", state);
}

enum pyr_err kv_engine_check_key(struct kv_engine *engine,
                                 struct bytes key,
                                 int64_t version,
                                 struct pyr_error *reterr)
{
    ASSERT(engine->write.record_count == 0);
    const struct kv_entry *live = observe(engine, kv_table_newest(engine->table, key));
    bool is_same = version == (live ? kv_entry_offset(live) : -1); /* KV-18 */
    return is_same || MUTANT(kv_commits_unchecked_keys) ? PYR_OK : fail_conflict(key, live, reterr);
}

/* A live key below seen->version_end was there when the transaction read the range. If all keys are
 * such keys and their number is the same, then none was added, changed or removed (KV-18). */
enum pyr_err kv_engine_check_range(struct kv_engine *engine,
                                   const struct kv_seen_range *seen,
                                   struct pyr_error *reterr)
{
    ASSERT(engine->write.record_count == 0);
    ASSERT(engine->table->is_ordered);
    if (MUTANT(kv_commits_unchecked_ranges)) {
        return PYR_OK;
    }
    uint64_t count = 0;
    struct kv_cursor cursor;
    kv_order_seek(&engine->table->order, seen->first, KV_SEEK_AT_OR_AFTER, &cursor);
    while (cursor.entry && count <= seen->key_count &&
           (seen->end.count == 0 || kv_compare(kv_entry_key(cursor.entry), seen->end) < 0)) {
        const struct kv_entry *live = observe(engine, cursor.entry);
        if (kv_entry_version(cursor.entry) >= seen->version_end) {
            return fail_conflict(kv_entry_key(cursor.entry), live, reterr);
        }
        if (!live && seen->skips_left && (*seen->skips_left)-- == 0) {
            return err_set(reterr, PYR_ERR_CONDITION,
                           "the ranges that the transaction read have too many expired keys that "
                           "have yet to be deleted; retry");
        }
        if (live) {
            count++;
        }
        kv_order_step(&engine->table->order, &cursor, false);
    }
    if (count != seen->key_count) {
        return err_set(
            reterr, PYR_ERR_CONDITION,
            "transaction conflict: the range that starts at key '%.*s' no longer has the "
            "%" PRIu64 " keys that the transaction read",
            print_bytes(seen->first), seen->first.data ? (const char *)seen->first.data : "",
            seen->key_count);
    }
    return PYR_OK;
}

/* Validate a change that is not a put. */
static enum pyr_err validate_kind(const struct pyr_kv_change *change, struct pyr_error *reterr)
{
    bool has_only_value =
        change->key_bytes == 0 && change->ttl_ms == 0 && change->condition == PYR_KV_ALWAYS;

    if (change->kind > PYR_KV_EVENT) {
        return err_set(reterr, PYR_ERR_INVALID, "a change has the unknown kind %d",
                       (int)change->kind);
    }
    if (change->kind == PYR_KV_DELETE && change->value_bytes > 0) {
        return err_set(reterr, PYR_ERR_INVALID, "a delete must not have a value");
    }
    if (change->kind == PYR_KV_EVENT && !has_only_value) {
        return err_set(reterr, PYR_ERR_INVALID, "an event must not have a key, condition or TTL");
    }
    return PYR_OK;
}

enum pyr_err kv_change_validate(const struct pyr_kv_change *change, struct pyr_error *reterr)
{
    TRY(RESERVED_CHECK(change, reterr));
    if ((!change->key && change->key_bytes > 0) || (!change->value && change->value_bytes > 0)) {
        return err_set(reterr, PYR_ERR_INVALID, "a key or value is NULL, but its length is not 0");
    }
    if (change->ttl_ms < 0 && change->ttl_ms != PYR_KV_KEEP_TTL) {
        return err_set(reterr, PYR_ERR_INVALID, "a write's ttl_ms must not be negative");
    }
    if (change->condition > PYR_KV_IF_VERSION) {
        return err_set(reterr, PYR_ERR_INVALID, "a write has the unknown condition %d",
                       (int)change->condition);
    }
    if (change->kind != PYR_KV_PUT) {
        TRY(validate_kind(change, reterr));
    }
    if (change->key_bytes > KV_KEY_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "key of %zu bytes exceeds the limit of %zu bytes",
                       change->key_bytes, KV_KEY_BYTES_MAX);
    }
    return PYR_OK;
}

/* Evaluate the condition of @change. @entry is the key's newest entry, or NULL if the key does not
 * exist. */
static bool condition_holds(const struct pyr_kv_change *change, const struct kv_entry *entry)
{
    switch (change->condition) {
    case PYR_KV_ALWAYS:
        return true;
    case PYR_KV_IF_ABSENT:
        return !entry;
    case PYR_KV_IF_PRESENT:
        return entry;
    case PYR_KV_IF_VERSION:
        return entry && kv_entry_offset(entry) == change->version;
    }
    return false;
}

/* Validate @change and check its condition. Store the newest entry of its key, or NULL, in
 * @ret_newest, and the same in @ret_live if that entry is live. */
static enum pyr_err check_condition(struct kv_engine *engine,
                                    const struct pyr_kv_change *change,
                                    const struct kv_entry **ret_newest,
                                    const struct kv_entry **ret_live,
                                    struct pyr_error *reterr)
{
    TRY(kv_change_validate(change, reterr));
    if (change->kind == PYR_KV_EVENT) {
        return PYR_OK;
    }
    struct bytes key = {change->key, change->key_bytes};
    const struct kv_entry *newest = kv_table_newest(engine->table, key);
    const struct kv_entry *live = observe(engine, newest);
    if (condition_holds(change, live)) {
        *ret_newest = newest;
        *ret_live = live;
        return PYR_OK;
    }
    const char *text = change->key ? change->key : "";
    if (live && kv_entry_offset(live) != KV_VERSION_NONE) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       "condition failed: key '%.*s' exists with version %" PRId64,
                       print_bytes(key), text, kv_entry_offset(live));
    }
    return err_set(reterr, PYR_ERR_CONDITION, "condition failed: key '%.*s' %s", print_bytes(key),
                   text,
                   live ? "was set by an earlier change in the same write" : "does not exist");
}

/* -- Staging -- */

static struct kv_staged *next_staged(const struct kv_engine *engine)
{
    ASSERT(engine->write.record_count < engine->write.capacity);
    return &engine->write.staged[engine->write.record_count];
}

/* Add the record of @change, without headers, to @write. */
static struct pyr_record *append_record(struct kv_engine_write *write,
                                        const struct pyr_kv_change *change)
{
    const void *key = change->key ? change->key : ""; /* In a record, NULL is not empty. */
    const void *value = change->value ? change->value : "";
    struct pyr_record *record = &write->records[write->record_count++];
    *record = (struct pyr_record){.timestamp_ms = write->now_ms,
                                  .key = change->kind == PYR_KV_EVENT ? nullptr : key,
                                  .key_bytes = change->key_bytes,
                                  .value = change->kind == PYR_KV_DELETE ? nullptr : value,
                                  .value_bytes = change->value_bytes};
    write->bytes += RECORD_OVERHEAD_BYTES + change->key_bytes + change->value_bytes;
    return record;
}

/* Give @record a TTL, with headers that are stored in @staged. */
static void set_record_ttl(struct kv_engine *engine,
                           struct pyr_record *record,
                           struct kv_staged *staged,
                           int64_t ttl_ms)
{
    int64_t start_ms = ttl_start_ms(engine);
    int bytes = snprintf(staged->ttl_text, TTL_TEXT_BYTES, "%" PRId64, ttl_ms);

    staged->headers[0] = (struct pyr_header){.key = RECORD_TTL_HEADER,
                                             .key_bytes = strlen(RECORD_TTL_HEADER),
                                             .value = staged->ttl_text,
                                             .value_bytes = (size_t)bytes};
    record->headers = staged->headers;
    record->header_count = 1;
    if (llabs(record->timestamp_ms - start_ms) <= CLOCK_TOLERANCE_MS) {
        record->timestamp_ms = start_ms;
        return;
    }
    memcpy(staged->expiry, engine->log.value, LOG_ID_BYTES);
    put_be64(staged->expiry + LOG_ID_BYTES, (uint64_t)(start_ms + ttl_ms));
    staged->headers[1] = (struct pyr_header){.key = EXPIRY_HEADER,
                                             .key_bytes = strlen(EXPIRY_HEADER),
                                             .value = staged->expiry,
                                             .value_bytes = sizeof staged->expiry};
    record->header_count = 2;
}

/* Stage the valid @change regardless of its condition, and add its record to the write. */
static enum pyr_err stage_record(struct kv_engine *engine,
                                 const struct pyr_kv_change *change,
                                 struct pyr_error *reterr)
{
    struct kv_engine_write *write = &engine->write;
    struct kv_staged *staged = next_staged(engine);
    bool is_deletion = change->kind == PYR_KV_DELETE;
    int64_t ttl_ms = !is_deletion && change->ttl_ms <= TTL_MS_MAX ? change->ttl_ms : 0;
    const struct kv_change wanted = {.key = {change->key, change->key_bytes},
                                     .value = {change->value, change->value_bytes},
                                     .is_deletion = is_deletion,
                                     .expiry_ms = ttl_ms > 0 ? ttl_start_ms(engine) + ttl_ms : 0};
    staged->entry = nullptr;
    if (change->kind != PYR_KV_EVENT) {
        TRY(stage_change(engine, &wanted, staged, reterr));
    }
    struct pyr_record *record = append_record(write, change);
    if (ttl_ms > 0) {
        set_record_ttl(engine, record, staged, ttl_ms);
    }
    return PYR_OK;
}

enum pyr_err kv_engine_stage(struct kv_engine *engine,
                             const struct pyr_kv_change *change,
                             struct pyr_error *reterr)
{
    const struct kv_entry *newest = nullptr;
    const struct kv_entry *live = nullptr;
    TRY(check_condition(engine, change, &newest, &live, reterr));
    if (change->kind == PYR_KV_DELETE && (!newest || newest->is_deleted)) {
        return PYR_OK;
    }
    if (change->ttl_ms == PYR_KV_KEEP_TTL) {
        struct pyr_kv_change put = *change;
        put.ttl_ms = ttl_left_ms(engine, live);
        return stage_record(engine, &put, reterr);
    }
    return stage_record(engine, change, reterr);
}

enum pyr_err kv_engine_stage_blind(struct kv_engine *engine,
                                   const struct pyr_kv_change *change,
                                   struct pyr_error *reterr)
{
    struct kv_engine_write *write = &engine->write;
    size_t count = write->record_count;

    TRY(kv_engine_stage(engine, change, reterr));
    if (write->record_count == count) {
        next_staged(engine)->entry = nullptr;
        (void)append_record(write, change);
    }
    return PYR_OK;
}

enum pyr_err kv_engine_stage_add(struct kv_engine *engine,
                                 const struct pyr_kv_change *change,
                                 int64_t amount,
                                 int64_t *ret_sum,
                                 struct pyr_error *reterr)
{
    struct pyr_kv_change put = *change;
    const struct kv_entry *newest = nullptr;
    const struct kv_entry *live = nullptr;
    TRY(check_condition(engine, &put, &newest, &live, reterr));
    if (live && kv_entry_value_bytes(live) != sizeof(int64_t)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the value is not a counter: it has %zu bytes instead of 8",
                       kv_entry_value_bytes(live));
    }
    int64_t number = live ? (int64_t)get_be64(kv_entry_value(live).data) : 0;
    int64_t sum = 0;
    if (ckd_add(&sum, number, amount)) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "%" PRId64 " + %" PRId64 " overflows a 64-bit counter", number, amount);
    }
    uint8_t *counter = next_staged(engine)->counter;
    put_be64(counter, (uint64_t)sum);
    put.value = counter;
    put.value_bytes = sizeof(int64_t);
    if (live || put.ttl_ms == PYR_KV_KEEP_TTL) {
        put.ttl_ms = ttl_left_ms(engine, live);
    }
    TRY(stage_record(engine, &put, reterr));
    *ret_sum = sum;
    return PYR_OK;
}

/* Begin a write that deletes the keys of the @count @entries, and return whether it has any. */
static bool begin_deletions(struct kv_engine *engine, const struct kv_entry **entries, size_t count)
{
    if (count == 0 ||
        kv_engine_begin(engine, count, io_now_wall_ms(engine->io), nullptr) != PYR_OK) {
        return false;
    }
    /* If a tombstone cannot be staged, a later sweep finds its key again. */
    enum pyr_err err = PYR_OK;
    for (size_t index = 0; index < count && err == PYR_OK; index++) {
        const struct kv_entry *entry = entries[index];
        const struct pyr_kv_change deletion = {.key = entry->data,
                                               .key_bytes = entry->key_bytes,
                                               .kind = PYR_KV_DELETE};
        /* A tombstone would also delete the value that an open transaction has written. */
        if (!kv_pending_has_key(engine, kv_entry_key(entry))) {
            err = stage_record(engine, &deletion, nullptr);
        }
    }
    return engine->write.record_count > 0;
}

bool kv_engine_begin_sweep(struct kv_engine *engine, int64_t group_count)
{
    const struct kv_entry *entries[KV_SWEEP_MAX];
    size_t expired = kv_table_find_expired(engine->table, group_count, entries);
    size_t count = expired > 0 ? expired : kv_table_find_cold(engine->table, entries);
    return begin_deletions(engine, entries, count);
}

bool kv_engine_begin_expiry(struct kv_engine *engine, int64_t group_count)
{
    const struct kv_entry *entries[KV_SWEEP_MAX];
    size_t count = kv_table_find_expired(engine->table, group_count, entries);
    return begin_deletions(engine, entries, count);
}

/* -- Applying records of the log -- */

/* Return when @record expires, or 0 for never. */
static int64_t expiry_of_record(const struct kv_engine *engine, const struct record_view *record)
{
    struct record_header header;
    int64_t ttl_ms = 0;
    int64_t expiry_ms = 0;

    if (!record_ttl_ms(record, &ttl_ms)) {
        return 0;
    }
    bool has_own_expiry = record_header_find(record, bytes_of_text(EXPIRY_HEADER), &header) &&
                          header.value.count == EXPIRY_HEADER_BYTES &&
                          memcmp(header.value.data, engine->log.value, LOG_ID_BYTES) == 0;
    if (has_own_expiry) {
        return (int64_t)get_be64(header.value.data + LOG_ID_BYTES);
    }
    if (ckd_add(&expiry_ms, record->timestamp, ttl_ms)) {
        return 0;
    }
    return expiry_ms;
}

bool kv_change_of_record(const struct kv_engine *engine,
                         const struct record_view *record,
                         struct kv_change *ret_change)
{
    if (record_is_null(record->key) || record->key.count > KV_KEY_BYTES_MAX) {
        return false;
    }
    *ret_change = (struct kv_change){.key = record->key,
                                     .value = record->value,
                                     .is_deletion = record_is_null(record->value),
                                     .expiry_ms = expiry_of_record(engine, record)};
    return true;
}

enum pyr_err kv_engine_apply_change(struct kv_engine *engine,
                                    const struct kv_change *change,
                                    int64_t version,
                                    struct pyr_error *reterr)
{
    if (change->is_deletion && !kv_table_newest(engine->table, change->key)) {
        return PYR_OK;
    }
    kv_values_make_space(engine->table, 0);
    struct kv_staged staged;
    TRY(stage_change(engine, change, &staged, reterr));
    confirm_change(engine, &staged, version);
    return PYR_OK;
}

enum pyr_err kv_engine_apply(struct kv_engine *engine,
                             const struct record_view *record,
                             int64_t version,
                             struct pyr_error *reterr)
{
    struct kv_change change;
    if (!kv_change_of_record(engine, record, &change)) {
        return PYR_OK;
    }
    if (engine->pending) {
        TRY(kv_pending_supersede(engine, change.key, version, reterr));
    }
    return kv_engine_apply_change(engine, &change, version, reterr);
}

static void publish_and_prune(struct kv_engine *engine, int64_t version_end)
{
    kv_engine_publish(engine, version_end);
    kv_engine_prune(engine);
}

enum pyr_err kv_engine_replay(struct kv_engine *engine,
                              struct bytes batches,
                              int64_t limit,
                              int64_t *offset_end,
                              struct pyr_error *reterr)
{
    struct kv_replay replay;
    kv_replay_begin(&replay, engine->table->io, batches, *offset_end);
    enum pyr_err err = PYR_OK;
    struct record_view record;
    bool is_at_limit = false;
    for (uint64_t count = 1; err == PYR_OK && kv_replay_next(&replay, &record); count++) {
        is_at_limit = record.offset >= limit;
        if (is_at_limit) {
            break;
        }
        err = kv_engine_apply(engine, &record, record.offset, nullptr);
        if (err != PYR_OK) { /* The table may be full of old versions. Free them and retry. */
            publish_and_prune(engine, record.offset);
            err = kv_engine_apply(engine, &record, record.offset, reterr);
        }
        if (count % PRUNE_INTERVAL == 0 && err == PYR_OK) {
            publish_and_prune(engine, record.offset + 1);
        }
    }
    enum pyr_err end_err = kv_replay_end(&replay, offset_end, err == PYR_OK ? reterr : nullptr);
    *offset_end = is_at_limit ? limit : *offset_end;
    TRY(err);
    TRY(end_err);
    publish_and_prune(engine, *offset_end);
    return PYR_OK;
}
