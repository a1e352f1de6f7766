/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The write path of an embedded table: stage the changes in the engine, append them to the log, and
 * make them visible once committed. See embed/kv.h.
 */
#include <inttypes.h>
#include <time.h>

#include "base/assert.h"
#include "embed/kv.h"
#include "io/memory.h"

enum { PREFETCH_DISTANCE = 4 }; /* Number of upcoming keys to prefetch. */

static enum pyr_err check_read_set(struct kv_engine *engine,
                                   const struct kv_read_set *reads,
                                   struct pyr_error *reterr)
{
    for (size_t index = 0; index < reads->key_count; index++) {
        TRY(kv_engine_check_key(engine, reads->keys[index].key, reads->keys[index].version,
                                reterr));
    }
    for (size_t index = 0; index < reads->range_count; index++) {
        const struct wire_table_seen_range *seen = &reads->ranges[index];
        const struct kv_seen_range range = {seen->first, seen->end, seen->key_count,
                                            seen->version_end, nullptr};
        TRY(kv_engine_check_range(engine, &range, reterr));
    }
    return PYR_OK;
}

/* -- Under the table lock -- */

/* Start appending the records that the engine has staged, and end the engine's write. */
static enum pyr_err append_staged(struct pyr_kv *kv,
                                  struct pyr_receipt *ret_receipt,
                                  struct pyr_error *reterr)
{
    const struct kv_engine_write *write = &kv->engine.write;
    enum pyr_err err =
        pyr_log_append_start(kv->log, write->records, write->record_count, ret_receipt, reterr);
    if (err != PYR_OK) {
        kv_engine_rollback(&kv->engine);
        return err;
    }
    ASSERT(ret_receipt->offset >= kv->offset_end);
    kv->is_complete = kv->is_complete && ret_receipt->offset == kv->offset_end;
    kv->offset_end = ret_receipt->offset_end;
    kv_engine_confirm(&kv->engine, ret_receipt->offset);
    kv_disk_on_write(kv);
    return PYR_OK;
}

/* Make the log record the time, once the table has a key with a TTL. */
static void require_clock(struct pyr_kv *kv)
{
    if (!kv->has_clock && kv->engine.write.ttl_start_ms != 0) {
        store_lock(kv->log->store);
        partition_require_clock(kv->log->partition);
        store_unlock(kv->log->store);
        kv->has_clock = true;
    }
}

/* Delete a few keys that have expired, or cold keys of a full cache, and return whether there were
 * any. Every write does this, so keys are checked faster than they can be added. */
static bool sweep(struct pyr_kv *kv, int64_t group_count)
{
    struct pyr_receipt receipt;
    return kv_engine_begin_sweep(&kv->engine, group_count) &&
           append_staged(kv, &receipt, nullptr) == PYR_OK;
}

/* Prefetch the hash bucket of change number @index, if there is one. Without this, the cache miss
 * is a fifth of the cost of a put. */
static inline void prefetch_key(const struct pyr_kv *kv,
                                const struct kv_write_call *call,
                                size_t index)
{
    const struct pyr_kv_change *write = index < call->count ? &call->writes[index] : nullptr;
    if (write && write->key && write->key_bytes <= KV_KEY_BYTES_MAX) {
        kv_table_prefetch(kv->table, (struct bytes){write->key, write->key_bytes});
    }
}

static enum pyr_err stage_writes(struct pyr_kv *kv,
                                 const struct kv_write_call *call,
                                 struct pyr_error *reterr)
{
    struct kv_engine *engine = &kv->engine;
    TRY(kv_engine_begin(engine, call->count, io_now_wall_ms(engine->io), reterr));
    if (call->reads) {
        TRY(check_read_set(engine, call->reads, reterr));
    }
    for (size_t index = 0; index < call->count; index++) {
        prefetch_key(kv, call, index + PREFETCH_DISTANCE);
        const struct pyr_kv_change *write = &call->writes[index];
        if (call->sum) {
            TRY(kv_engine_stage_add(engine, write, call->amount, call->sum, reterr));
        } else {
            TRY(kv_engine_stage(engine, write, reterr));
        }
    }
    return PYR_OK;
}

void kv_limit_compaction(struct pyr_kv *kv)
{
    if (kv->is_larger_than_memory) {
        /* Pinned readers may need overwritten values from the log. */
        int64_t horizon = kv_table_horizon(kv->table);
        atomic_store_explicit(&kv->log->partition->compaction_end, horizon > 0 ? horizon : 1,
                              memory_order_relaxed);
    }
}

static enum pyr_err stage_and_append(struct pyr_kv *kv,
                                     const struct kv_write_call *call,
                                     struct pyr_receipt *ret_receipt,
                                     struct pyr_error *reterr)
{
    struct kv_engine *engine = &kv->engine;
    for (size_t index = 0; index < PREFETCH_DISTANCE; index++) {
        prefetch_key(kv, call, index);
    }
    kv_engine_prune(engine);
    kv_limit_compaction(kv);
    (void)sweep(kv, KV_SWEEP_GROUPS_WRITE);
    enum pyr_err err = stage_writes(kv, call, reterr);
    if (err != PYR_OK || engine->write.record_count == 0) {
        kv_engine_rollback(engine);
        return err;
    }
    require_clock(kv);
    TRY(append_staged(kv, ret_receipt, reterr));
    kv->accepted += (uint64_t)(ret_receipt->offset_end - ret_receipt->offset);
    return PYR_OK;
}

/* -- Waiting and retrying -- */

/* Wait until the log has committed up to @offset_end, then make the writes below it visible to
 * readers (EMB-7). */
static enum pyr_err wait_and_publish(struct pyr_kv *kv,
                                     int64_t offset_end,
                                     struct pyr_error *reterr)
{
    bool awaits_commit = kv->waits_for_disk && kv_table_visible_end(kv->table) < offset_end;
    /* With write_through, a record is committed even if an earlier WAL write is still in flight. */
    if (awaits_commit || kv->log->options.write_through) {
        TRY(pyr_log_wait(kv->log, offset_end, -1, reterr));
    }
    kv_engine_publish(&kv->engine, offset_end);
    return PYR_OK;
}

/* Run many rounds of expiry and eviction to free memory. Returns whether any key was deleted. */
static bool reclaim_memory(struct pyr_kv *kv)
{
    bool has_deleted = false;
    kv_lock(kv);
    for (int round = 0; round < KV_SWEEP_FULL; round++) {
        has_deleted = sweep(kv, KV_SWEEP_GROUPS_IDLE) || has_deleted;
    }
    int64_t offset_end = kv->offset_end;
    kv_unlock(kv);
    return has_deleted && wait_and_publish(kv, offset_end, nullptr) == PYR_OK;
}

int64_t kv_delete_expired(struct pyr_kv *kv)
{
    if (kv_table_sweep_delay_ms(kv->table) == 0) {
        kv_lock(kv);
        kv_engine_prune(&kv->engine);
        (void)sweep(kv, KV_SWEEP_GROUPS_IDLE);
        kv_unlock(kv);
    }
    return kv_table_sweep_delay_ms(kv->table);
}

bool kv_continue_expiry_pass(struct pyr_kv *kv)
{
    bool is_in_pass = true;
    int64_t offset_end = 0;
    for (int round = 0; round < KV_EXPIRY_SWEEPS && is_in_pass; round++) {
        struct pyr_receipt receipt;
        kv_lock(kv);
        kv_engine_prune(&kv->engine);
        bool has_failed = kv_engine_begin_expiry(&kv->engine, KV_SWEEP_GROUPS_IDLE) &&
                          append_staged(kv, &receipt, nullptr) != PYR_OK;
        is_in_pass = !has_failed && kv_table_is_in_expiry_pass(kv->table);
        offset_end = kv->offset_end;
        kv_unlock(kv);
    }
    return wait_and_publish(kv, offset_end, nullptr) == PYR_OK && is_in_pass;
}

static enum pyr_err write_once(struct pyr_kv *kv,
                               const struct kv_write_call *call,
                               struct pyr_receipt *ret_receipt,
                               struct pyr_error *reterr)
{
    struct pyr_receipt receipt = {0};
    kv_lock(kv);
    enum pyr_err err = stage_and_append(kv, call, &receipt, reterr);
    /* An earlier write that the result depends on may be in the middle of a batch, and readers must
     * never see part of a batch, so wait for everything up to the log end. */
    bool is_dependent = kv->engine.write.depends_on_end > kv_table_visible_end(kv->table);
    int64_t offset_end = is_dependent ? kv->offset_end : receipt.offset_end;
    kv_unlock(kv);
    bool is_rejected =
        err == PYR_ERR_CONDITION || err == PYR_ERR_INVALID || err == PYR_ERR_OUT_OF_RANGE;
    if (err == PYR_OK || is_rejected) {
        /* Even a failed condition must wait: it may have been checked against an earlier write that
         * is not committed yet. If that write fails to commit, return its error instead. */
        TRY(wait_and_publish(kv, offset_end, reterr));
    }
    if (err == PYR_OK && ret_receipt) {
        bool is_durable = kv->log->options.sync == PYR_SYNC_ALWAYS && receipt.offset_end > 0;
        receipt.replicas_durable = is_durable ? 1 : receipt.replicas_durable;
        *ret_receipt = receipt;
    }
    return err;
}

/* Sleep briefly if that may let readers release memory. A reader that is in the middle of a call
 * has usually just been descheduled. Returns whether to retry the write. */
static bool wait_for_readers(const struct pyr_kv *kv, int *waits)
{
    static const struct timespec delay = {.tv_nsec = 1000000};

    bool may_help = kv->is_cache || kv->is_larger_than_memory || kv_table_awaits_reader(kv->table);
    if (!may_help || *waits == KV_CACHE_WAITS_MAX) {
        return false;
    }
    (*waits)++;
    (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &delay, nullptr);
    return true;
}

/* Reject a write so large that it would evict a substantial part of the cache. */
static enum pyr_err check_cache_write_limit(struct pyr_kv *kv,
                                            const struct pyr_kv_change *writes,
                                            size_t count,
                                            struct pyr_error *reterr)
{
    uint64_t bytes = 0;
    for (size_t index = 0; index < count; index++) {
        bytes += writes[index].key_bytes + writes[index].value_bytes;
    }
    uint64_t bytes_max = kv->memory_max / KV_PAGES_SHARE;
    if (bytes <= bytes_max) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_TOO_LARGE,
                   "%" PRIu64 " bytes in one write is too much for a cache of %" PRIu64
                   " bytes: the limit is %" PRIu64,
                   bytes, kv->memory_max, bytes_max);
}

static enum pyr_err check_call(const struct kv_write_call *call, struct pyr_error *reterr)
{
    if (!call->reads && (!call->writes || call->count == 0)) {
        return err_set(reterr, PYR_ERR_INVALID, "a write must contain at least one change");
    }
    for (size_t index = 0; index < call->count; index++) {
        if (call->writes[index].condition == PYR_KV_ALWAYS && call->writes[index].version > 0) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "a change has a version, but no condition; set PYR_KV_IF_VERSION");
        }
    }
    return PYR_OK;
}

/* Write, retrying while a full table can free memory by expiry or eviction. */
enum pyr_err kv_write_checked(struct pyr_kv *kv,
                              const struct kv_write_call *call,
                              struct pyr_receipt *ret_receipt,
                              struct pyr_error *reterr)
{
    TRY(check_call(call, reterr));
    if (kv->served) {
        return served_write(kv->served, call, ret_receipt, reterr);
    }
    TRY(kv_check_fork(kv, reterr));
    if (kv->is_view) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED, "this view of a table is read-only");
    }
    if (atomic_load_explicit(&kv->is_provisional, memory_order_acquire)) {
        TRY(kv_confirm_definition(kv, reterr));
    }
    enum pyr_err err = PYR_OK;
    if (kv->is_cache) {
        err = check_cache_write_limit(kv, call->writes, call->count, reterr);
    }
    int waits = 0;
    bool is_due = err == PYR_OK;
    while (is_due) {
        err = write_once(kv, call, ret_receipt, reterr);
        if (err == PYR_ERR_DISK_FULL) { /* Give up the snapshot and the tombstones. */
            kv_remove_snapshot(kv);
            err = write_once(kv, call, ret_receipt, reterr);
        }
        if (err == PYR_ERR_NO_MEMORY) { /* KV-20: this attempt defragments the table first. */
            uint64_t failures = io_failed_allocations(kv->engine.io);
            err = write_once(kv, call, ret_receipt, reterr);
            err = kv_explain_no_memory(kv->engine.io, failures, err, reterr);
        }
        bool lacks_memory = err == PYR_ERR_TABLE_FULL || err == PYR_ERR_NO_MEMORY;
        is_due = lacks_memory && (reclaim_memory(kv) || wait_for_readers(kv, &waits));
    }
    if (err == PYR_ERR_TABLE_FULL || err == PYR_ERR_NO_MEMORY || err == PYR_ERR_TOO_LARGE) {
        kv_lock(kv);
        kv->rejected += call->count;
        kv_unlock(kv);
    }
    return err;
}

/* -- Public API -- */

enum pyr_err pyr_kv_write(struct pyr_kv *kv,
                          const struct pyr_kv_change *changes,
                          size_t count,
                          struct pyr_receipt *ret_receipt,
                          struct pyr_error *reterr)
{
    const struct kv_write_call call = {.writes = changes, .count = count};
    return kv_write_checked(kv, &call, ret_receipt, reterr);
}

enum pyr_err pyr_kv_put(struct pyr_kv *kv,
                        const void *key,
                        size_t key_bytes,
                        const void *value,
                        size_t value_bytes,
                        struct pyr_error *reterr)
{
    const struct pyr_kv_change write = {.key = key,
                                        .key_bytes = key_bytes,
                                        .value = value,
                                        .value_bytes = value_bytes};
    return pyr_kv_write(kv, &write, 1, nullptr, reterr);
}

enum pyr_err pyr_kv_delete(struct pyr_kv *kv,
                           const void *key,
                           size_t key_bytes,
                           struct pyr_error *reterr)
{
    const struct pyr_kv_change write = {.key = key,
                                        .key_bytes = key_bytes,
                                        .kind = PYR_KV_DELETE,
                                        .condition = PYR_KV_IF_PRESENT};
    enum pyr_err err = pyr_kv_write(kv, &write, 1, nullptr, reterr);
    return err == PYR_ERR_CONDITION ? err_recode(reterr, PYR_ERR_NOT_FOUND) : err;
}

enum pyr_err pyr_kv_add(struct pyr_kv *kv,
                        const void *key,
                        size_t key_bytes,
                        int64_t amount,
                        int64_t *ret_sum,
                        struct pyr_error *reterr)
{
    const struct pyr_kv_change write = {.key = key, .key_bytes = key_bytes};
    return pyr_kv_increment(kv, &write, amount, ret_sum, nullptr, reterr);
}

enum pyr_err pyr_kv_increment(struct pyr_kv *kv,
                              const struct pyr_kv_change *change,
                              int64_t amount,
                              int64_t *ret_sum,
                              struct pyr_receipt *ret_receipt,
                              struct pyr_error *reterr)
{
    if (change->value_bytes > 0 || change->kind != PYR_KV_PUT) {
        return err_set(reterr, PYR_ERR_INVALID, "an increment must be a put without a value");
    }
    int64_t sum = 0;
    const struct kv_write_call call = {.writes = change, .count = 1, .sum = &sum, .amount = amount};
    TRY(kv_write_checked(kv, &call, ret_receipt, reterr));
    if (ret_sum) {
        *ret_sum = sum;
    }
    return PYR_OK;
}
