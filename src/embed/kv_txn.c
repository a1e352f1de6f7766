/* SPDX-License-Identifier: Apache-2.0 */
#include "embed/kv_txn.h"

#include <inttypes.h>

#include "base/assert.h"

/* -- Errors and memory accounting -- */

enum pyr_err pyr_kv_txn_error(const struct pyr_kv_txn *txn, struct pyr_error *reterr)
{
    const struct pyr_error *error = &txn->failed;
    if (error->code == PYR_OK && txn->is_waiting) {
        return err_set(reterr, PYR_ERR_TIMEOUT,
                       "the read is in progress; repeat the call after pyr_kv_poll");
    }
    return error->code == PYR_OK ? PYR_OK : err_set(reterr, error->code, "%s", error->message);
}

bool kv_txn_may_read(struct pyr_kv_txn *txn, int32_t partition)
{
    txn->partition = txn->partition < 0 ? partition : txn->partition;
    if (txn->partition != partition && txn->failed.code == PYR_OK) {
        err_fill(&txn->failed, PYR_ERR_INVALID,
                 "a transaction must stay within one partition, but it reads keys in "
                 "partitions %" PRId32 " and %" PRId32 "; give the keys the same {tag}",
                 txn->partition, partition);
    }
    return txn->failed.code == PYR_OK;
}

void kv_txn_check_repeat(struct pyr_kv_txn *txn, bool is_repeated)
{
    if (txn->is_waiting && !is_repeated) {
        err_fill(kv_txn_reterr(txn), PYR_ERR_INVALID,
                 "a read of the transaction was still in progress; repeat each read until "
                 "pyr_kv_txn_error no longer returns PYR_ERR_TIMEOUT");
    }
}

/* Charge @bytes to the memory limit of @txn. If that exceeds the limit, fail @txn and return
 * false. */
static bool charge(struct pyr_kv_txn *txn, uint64_t bytes)
{
    txn->bytes += bytes;
    if (txn->bytes + txn->lookups.bytes + txn->writes.bytes <= KV_TXN_BYTES_MAX) {
        return true;
    }
    err_fill(kv_txn_reterr(txn), PYR_ERR_TOO_LARGE,
             "transaction too large: its reads and writes are limited to %" PRIu64 " bytes",
             KV_TXN_BYTES_MAX);
    return false;
}

struct kv_txn_write *kv_txn_write_of(const struct kv_view *view)
{
    struct kv_txn_write *buffered = nullptr;
    ASSERT(view->value.count == sizeof(void *));
    memcpy(&buffered, view->value.data, view->value.count);
    return buffered;
}

/* Return a copy of @value, or zeros if its data is NULL. If over the memory limit or out of memory,
 * fail @txn and return NULL. */
static struct kv_txn_write *copy_value(struct pyr_kv_txn *txn, struct bytes value)
{
    size_t bytes = sizeof(struct kv_txn_write) + value.count;
    if (!charge(txn, bytes)) {
        return nullptr;
    }
    struct kv_txn_write *buffered = io_alloc(kv_io(txn->kv), bytes, alignof(struct kv_txn_write));
    if (!buffered) {
        err_fill(kv_txn_reterr(txn), PYR_ERR_NO_MEMORY, "out of memory in a transaction");
        return nullptr;
    }
    buffered->bytes = value.count;
    if (value.data) {
        memcpy(buffered->value, value.data, value.count);
    }
    return buffered;
}

void *kv_txn_alloc(struct pyr_kv_txn *txn, size_t bytes)
{
    struct kv_txn_write *block = copy_value(txn, (struct bytes){nullptr, bytes});
    if (!block) {
        return nullptr;
    }
    block->next = txn->kept;
    txn->kept = block;
    return block->value;
}

static void free_list(struct io *io, struct kv_txn_write *first)
{
    while (first) {
        struct kv_txn_write *next = first->next;
        io_free(io, first);
        first = next;
    }
}

/* -- Begin, commit and abort -- */

enum pyr_err pyr_kv_txn_begin(struct pyr_kv *kv,
                              struct pyr_kv_txn **ret_txn,
                              struct pyr_error *reterr)
{
    struct pyr_kv_reader *reader = nullptr;
    /* A read-only commit validates nothing, so the snapshot must not be a stale replica's. */
    TRY(kv_reader_open_current(kv, &reader, reterr));
    struct io *io = kv_io(kv);
    struct pyr_kv_txn *txn = io_alloc(io, sizeof *txn, alignof(struct pyr_kv_txn));
    if (!txn) {
        pyr_kv_reader_close(reader);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory in a transaction");
    }
    txn->kv = kv;
    txn->reader = reader;
    txn->copies_entries = kv->served || kv->is_larger_than_memory;
    txn->partition = -1;
    if (kv->served) {
        served_set_pinned(reader->served, true);
    } else {
        txn->version = pyr_kv_pin(reader);
    }
    if (!txn->copies_entries) {
        kv_table_keep_results(kv->table, reader->slot);
    }
    /* With a known seed, chosen keys could turn the skip lists into linear lists. */
    uint64_t seed = io_random_seed(io);
    kv_map_init(&txn->lookups, io, seed, UINT64_MAX); /* charge() enforces the limit. */
    kv_map_init(&txn->writes, io, seed, KV_TXN_BYTES_MAX);
    *ret_txn = txn;
    return PYR_OK;
}

void pyr_kv_txn_abort(struct pyr_kv_txn *txn)
{
    if (!txn || kv_check_fork(txn->kv, nullptr) != PYR_OK) {
        return;
    }
    struct io *io = kv_io(txn->kv);
    struct pyr_kv_reader *reader = txn->reader;
    kv_map_clear(&txn->lookups);
    struct kv_view view;
    bool is_found = kv_map_seek(&txn->writes, (struct bytes){(const uint8_t *)"", 0}, &view);
    for (; is_found; is_found = kv_map_next(&txn->writes, &view)) {
        io_free(io, kv_txn_write_of(&view));
    }
    kv_map_clear(&txn->writes);
    free_list(io, txn->events);
    free_list(io, txn->kept);
    io_free(io, txn);
    pyr_kv_reader_close(reader); /* It keeps the table open until now. */
}

/* Fill @writes with the buffered puts and deletes of @txn in key order, followed by its events
 * (records without a key). */
static void collect_writes(const struct pyr_kv_txn *txn, struct pyr_kv_change *writes)
{
    struct kv_view view;
    size_t count = 0;
    bool is_found = kv_map_seek(&txn->writes, (struct bytes){(const uint8_t *)"", 0}, &view);
    for (; is_found; is_found = kv_map_next(&txn->writes, &view)) {
        const struct kv_txn_write *buffered = kv_txn_write_of(&view);
        writes[count++] = (struct pyr_kv_change){
            .key = view.key.data,
            .key_bytes = view.key.count,
            .value = buffered->value,
            .value_bytes = buffered->bytes,
            .kind = buffered->is_deletion ? PYR_KV_DELETE : PYR_KV_PUT,
            .ttl_ms = buffered->ttl_ms,
        };
    }
    ASSERT(count == txn->writes.count);
    for (const struct kv_txn_write *event = txn->events; event; event = event->next) {
        writes[count++] = (struct pyr_kv_change){.value = event->value,
                                                 .value_bytes = event->bytes,
                                                 .kind = PYR_KV_EVENT};
    }
}

/* End @txn. If @has_effect, validate its reads and apply its writes. @call is zeroed, except for
 * the callback that a polled table needs. */
static enum pyr_err txn_end(struct pyr_kv_txn *txn,
                            bool has_effect,
                            struct kv_write_call call,
                            struct pyr_receipt *ret_receipt,
                            struct pyr_error *reterr)
{
    TRY(kv_check_fork(txn->kv, reterr));
    kv_txn_check_repeat(txn, false);
    struct kv_read_set reads = {0};
    call.reads = &reads;
    call.count = has_effect ? (size_t)(txn->writes.count + txn->event_count) : 0;
    struct pyr_kv_change *writes =
        call.count > 0 ? kv_txn_alloc(txn, call.count * sizeof *writes) : nullptr;
    if (writes) {
        collect_writes(txn, writes);
        call.writes = writes;
        kv_txn_read_set(txn, &reads);
    }
    enum pyr_err err = PYR_OK;
    if (txn->failed.code != PYR_OK) {
        err = pyr_kv_txn_error(txn, reterr);
    } else if (writes || call.delivered) { /* Reads of a snapshot need no validation. */
        pyr_kv_release(txn->reader); /* The write may need the memory that the reader keeps. */
        err = kv_write_checked(txn->kv, &call, ret_receipt, reterr);
    } else if (ret_receipt) {
        *ret_receipt = (struct pyr_receipt){0};
    }
    pyr_kv_txn_abort(txn);
    return err;
}

enum pyr_err pyr_kv_txn_commit(struct pyr_kv_txn *txn,
                               struct pyr_receipt *ret_receipt,
                               struct pyr_error *reterr)
{
    return txn_end(txn, true, (struct kv_write_call){0}, ret_receipt, reterr);
}

enum pyr_err pyr_kv_txn_commit_start(struct pyr_kv_txn *txn,
                                     pyr_delivered *delivered,
                                     void *ctx,
                                     struct pyr_error *reterr)
{
    IGNORE_ERROR(kv_check_write_start(txn->kv, delivered, kv_txn_reterr(txn)),
                 "the transaction keeps the error");
    return txn_end(txn, true, (struct kv_write_call){.delivered = delivered, .ctx = ctx}, nullptr,
                   reterr);
}

enum pyr_err pyr_kv_transact(struct pyr_kv *kv,
                             pyr_kv_txn_fn *body,
                             void *arg,
                             struct pyr_error *reterr)
{
    enum pyr_err err = PYR_ERR_CONDITION;
    for (int attempt = 0; attempt < KV_TXN_TRIES_MAX && err == PYR_ERR_CONDITION; attempt++) {
        struct pyr_kv_txn *txn = nullptr;
        err = pyr_kv_txn_begin(kv, &txn, reterr);
        if (!txn) {
            return err;
        }
        /* The body may have aborted because a read had a conflict, so retry then too. */
        err = txn_end(txn, body(txn, arg), (struct kv_write_call){0}, nullptr, reterr);
    }
    return err;
}

/* -- Reads and writes -- */

/* Look up @key in the table, and add it to the read set unless @is_known. Leaves @entry and
 * @ret_ttl_ms, which may be NULL, unchanged if the key does not exist. On error, fails @txn and
 * returns false. */
static bool look_up(struct pyr_kv_txn *txn,
                    struct bytes key,
                    bool is_known,
                    struct pyr_kv_entry *entry,
                    int64_t *ret_ttl_ms)
{
    struct pyr_error error;
    const struct pyr_kv_key wanted = {key.data, key.count};
    if (txn->is_waiting) {
        kv_txn_check_repeat(txn, served_is_looking_up(txn->reader->served, &wanted));
    }
    if (!kv_txn_may_read(txn, (int32_t)pyr_kv_partition(txn->kv, key.data, key.count))) {
        return false;
    }
    enum pyr_err err =
        ret_ttl_ms ? pyr_kv_get_ttl(txn->reader, key.data, key.count, entry, ret_ttl_ms, &error)
                   : pyr_kv_get(txn->reader, key.data, key.count, entry, &error);
    txn->is_waiting = kv_is_waiting(txn->kv, err);
    if (txn->is_waiting) {
        return false;
    }
    struct bytes value = {entry->value, txn->copies_entries ? entry->value_bytes : 0};
    err = err == PYR_ERR_NOT_FOUND ? PYR_OK : err;
    if (err == PYR_OK && !is_known && charge(txn, 0)) {
        err = kv_map_put(&txn->lookups, key, value, entry->version, &error);
    }
    if (err != PYR_OK) {
        err_fill(kv_txn_reterr(txn), err, "%s", error.message);
    }
    return err == PYR_OK && charge(txn, 0);
}

/* Like pyr_kv_txn_get_ttl, but ignore the writes of @txn. @ret_ttl_ms may be NULL. */
static bool get_from_table(struct pyr_kv_txn *txn,
                           struct bytes key,
                           struct pyr_kv_entry *ret_entry,
                           int64_t *ret_ttl_ms)
{
    struct kv_view view;
    struct pyr_kv_entry entry = {.version = -1};
    bool is_known = kv_map_get(&txn->lookups, key, &view);
    bool can_use_copy = is_known && txn->copies_entries && !ret_ttl_ms;
    if (!can_use_copy && (!look_up(txn, key, is_known, &entry, ret_ttl_ms) || entry.version < 0)) {
        return false;
    }
    if (txn->copies_entries && kv_map_get(&txn->lookups, key, &view)) {
        entry = (struct pyr_kv_entry){view.key.data, view.key.count, view.value.data,
                                      view.value.count, view.version};
    }
    if (entry.version >= 0 && ret_entry) {
        *ret_entry = entry;
    }
    return entry.version >= 0;
}

bool pyr_kv_txn_get_ttl(struct pyr_kv_txn *txn,
                        const void *key,
                        size_t key_bytes,
                        struct pyr_kv_entry *ret_entry,
                        int64_t *ret_ttl_ms)
{
    struct bytes wanted = {key, key_bytes};
    struct kv_view view;
    if (!kv_map_get(&txn->writes, wanted, &view)) {
        return get_from_table(txn, wanted, ret_entry, ret_ttl_ms);
    }
    const struct kv_txn_write *buffered = kv_txn_write_of(&view);
    if (buffered->is_deletion) {
        return false;
    }
    if (ret_entry) {
        *ret_entry = (struct pyr_kv_entry){.key = view.key.data,
                                           .key_bytes = view.key.count,
                                           .value = buffered->value,
                                           .value_bytes = buffered->bytes,
                                           .version = -1};
    }
    if (ret_ttl_ms && buffered->ttl_ms != PYR_KV_KEEP_TTL) {
        *ret_ttl_ms = buffered->ttl_ms;
    } else if (ret_ttl_ms && !get_from_table(txn, wanted, nullptr, ret_ttl_ms)) {
        *ret_ttl_ms = 0;
        return !txn->is_waiting;
    }
    return true;
}

bool pyr_kv_txn_get(struct pyr_kv_txn *txn,
                    const void *key,
                    size_t key_bytes,
                    struct pyr_kv_entry *ret_entry)
{
    return pyr_kv_txn_get_ttl(txn, key, key_bytes, ret_entry, nullptr);
}

/* Like copy_value, for a value of the application. */
static struct kv_txn_write *accept_value(struct pyr_kv_txn *txn, struct bytes value)
{
    if (!value.data && value.count > 0) {
        err_fill(kv_txn_reterr(txn), PYR_ERR_INVALID, "a value is NULL, but its length is not 0");
        return nullptr;
    }
    return copy_value(txn, value);
}

static void buffer_write(struct pyr_kv_txn *txn,
                         struct bytes key,
                         struct bytes value,
                         bool is_deletion,
                         int64_t ttl_ms)
{
    struct kv_txn_write *buffered = accept_value(txn, value);
    if (!buffered) {
        return;
    }
    struct kv_view view;
    struct kv_txn_write *older =
        kv_map_get(&txn->writes, key, &view) ? kv_txn_write_of(&view) : nullptr;
    buffered->is_deletion = is_deletion;
    buffered->ttl_ms = older && ttl_ms == PYR_KV_KEEP_TTL ? older->ttl_ms : ttl_ms;
    struct bytes pointer = {(const uint8_t *)&buffered, sizeof(void *)};
    if (kv_map_put(&txn->writes, key, pointer, 0, kv_txn_reterr(txn)) != PYR_OK) {
        older = buffered;
    }
    txn->bytes -= older ? sizeof *older + older->bytes : 0;
    io_free(kv_io(txn->kv), older);
}

void pyr_kv_txn_event(struct pyr_kv_txn *txn, const void *value, size_t value_bytes)
{
    struct kv_txn_write *event = accept_value(txn, (struct bytes){value, value_bytes});
    if (!event) {
        return;
    }
    if (txn->events_last) {
        txn->events_last->next = event;
    } else {
        txn->events = event;
    }
    txn->events_last = event;
    txn->event_count++;
}

void pyr_kv_txn_put(struct pyr_kv_txn *txn,
                    const void *key,
                    size_t key_bytes,
                    const void *value,
                    size_t value_bytes)
{
    pyr_kv_txn_put_ttl(txn, key, key_bytes, value, value_bytes, 0);
}

void pyr_kv_txn_put_ttl(struct pyr_kv_txn *txn,
                        const void *key,
                        size_t key_bytes,
                        const void *value,
                        size_t value_bytes,
                        int64_t ttl_ms)
{
    buffer_write(txn, (struct bytes){key, key_bytes}, (struct bytes){value, value_bytes}, false,
                 ttl_ms);
}

void pyr_kv_txn_delete(struct pyr_kv_txn *txn, const void *key, size_t key_bytes)
{
    buffer_write(txn, (struct bytes){key, key_bytes}, (struct bytes){nullptr, 0}, true, 0);
}
