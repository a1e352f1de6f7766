/* SPDX-License-Identifier: Apache-2.0 */
#include "embed/kv_txn.h"

#include <inttypes.h>

#include "base/assert.h"

/* -- Errors and memory accounting -- */

void kv_txn_fail(struct pyr_kv_txn *txn, const struct pyr_error *error)
{
    ASSERT(error->code != PYR_OK);
    if (txn->failed.code == PYR_OK) {
        txn->failed = *error;
    }
}

bool kv_txn_charge(struct pyr_kv_txn *txn, uint64_t bytes)
{
    txn->bytes += bytes;
    if (txn->bytes + txn->reads.keys.bytes + txn->writes.bytes <= KV_TXN_BYTES_MAX) {
        return true;
    }
    struct pyr_error error;
    (void)err_set(&error, PYR_ERR_TOO_LARGE,
                  "transaction too large: its reads and writes are limited to %" PRIu64 " bytes",
                  KV_TXN_BYTES_MAX);
    kv_txn_fail(txn, &error);
    return false;
}

struct kv_txn_write *kv_txn_write_of(const struct kv_view *view)
{
    struct kv_txn_write *buffered = NULL;
    ASSERT(view->value.count == sizeof(void *));
    memcpy(&buffered, view->value.data,
           view->value.count); /* The map entry's value is a pointer to the buffered write. */
    return buffered;
}

/* -- Begin, commit and abort -- */

enum pyr_err pyr_kv_txn_begin(struct pyr_kv *kv,
                              struct pyr_kv_txn **ret_txn,
                              struct pyr_error *reterr)
{
    struct pyr_kv_reader *reader = NULL;
    enum pyr_err err = pyr_kv_reader_open(kv, &reader, reterr);
    if (err != PYR_OK) {
        return err;
    }
    struct io *io = kv->log->store->io;
    struct pyr_kv_txn *txn = io_alloc(io, sizeof *txn, _Alignof(struct pyr_kv_txn));
    if (!txn) {
        pyr_kv_reader_close(reader);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory in a transaction");
    }
    txn->kv = kv;
    txn->reader = reader;
    txn->reads.version = pyr_kv_pin(reader);
    /* With a known seed, chosen keys could turn the skip lists into linear lists. */
    uint64_t seed = io_random_seed(io);
    kv_map_init(&txn->reads.keys, io, seed, KV_TXN_BYTES_MAX);
    kv_map_init(&txn->writes, io, seed, KV_TXN_BYTES_MAX);
    *ret_txn = txn;
    return PYR_OK;
}

void pyr_kv_txn_abort(struct pyr_kv_txn *txn)
{
    if (!txn || store_check_fork(txn->kv->log->store, NULL) != PYR_OK) {
        return;
    }
    struct io *io = txn->kv->log->store->io;
    pyr_kv_reader_close(txn->reader);
    kv_map_clear(&txn->reads.keys);
    struct kv_view view;
    bool is_found = kv_map_seek(&txn->writes, (struct bytes){(const uint8_t *)"", 0}, &view);
    for (; is_found; is_found = kv_map_next(&txn->writes, &view)) {
        io_free(io, kv_txn_write_of(&view));
    }
    kv_map_clear(&txn->writes);
    while (txn->events) {
        struct kv_txn_write *event = txn->events;
        txn->events = event->next;
        io_free(io, event);
    }
    while (txn->reads.spans) {
        struct kv_span *span = txn->reads.spans;
        txn->reads.spans = span->next;
        io_free(io, span);
    }
    io_free(io, txn);
}

/* Fill @writes with the buffered puts and deletes of @txn in key order, followed by its events
 * (records without a key). */
static void collect_writes(const struct pyr_kv_txn *txn, struct pyr_kv_write *writes)
{
    struct kv_view view;
    size_t count = 0;
    bool is_found = kv_map_seek(&txn->writes, (struct bytes){(const uint8_t *)"", 0}, &view);
    for (; is_found; is_found = kv_map_next(&txn->writes, &view)) {
        const struct kv_txn_write *buffered = kv_txn_write_of(&view);
        writes[count++] = (struct pyr_kv_write){
            .key = view.key.data,
            .key_bytes = view.key.count,
            .value = buffered->is_deletion ? NULL : buffered->value,
            .value_bytes = buffered->bytes,
        };
    }
    ASSERT(count == txn->writes.count);
    for (const struct kv_txn_write *event = txn->events; event; event = event->next) {
        writes[count++] = (struct pyr_kv_write){.value = event->value,
                                                .value_bytes = event->bytes,
                                                .is_event = true};
    }
}

enum pyr_err pyr_kv_txn_commit(struct pyr_kv_txn *txn,
                               struct pyr_receipt *ret_receipt,
                               struct pyr_error *reterr)
{
    struct io *io = txn->kv->log->store->io;
    struct pyr_kv_write *writes = NULL;
    enum pyr_err err = store_check_fork(txn->kv->log->store, reterr);
    if (err == PYR_OK && txn->failed.code != PYR_OK) {
        err = err_set(reterr, txn->failed.code, "%s", txn->failed.message);
    } else if (err == PYR_OK && txn->writes.count + txn->event_count > 0) {
        size_t count = (size_t)(txn->writes.count + txn->event_count);
        writes = io_alloc(io, count * sizeof *writes, _Alignof(struct pyr_kv_write));
        if (writes) {
            collect_writes(txn, writes);
            err = kv_write_checked(txn->kv, &txn->reads, writes, count, ret_receipt, reterr);
        } else {
            err = err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory in a transaction");
        }
    } else if (err == PYR_OK && ret_receipt) {
        *ret_receipt = (struct pyr_receipt){0};
    }
    io_free(io, writes);
    pyr_kv_txn_abort(txn);
    return err;
}

enum pyr_err pyr_kv_transact(struct pyr_kv *kv,
                             pyr_kv_txn_fn *body,
                             void *arg,
                             struct pyr_error *reterr)
{
    enum pyr_err err = PYR_ERR_CONDITION;
    for (int attempt = 0; attempt < KV_TXN_TRIES_MAX && err == PYR_ERR_CONDITION; attempt++) {
        struct pyr_kv_txn *txn = NULL;
        err = pyr_kv_txn_begin(kv, &txn, reterr);
        if (!txn) {
            return err;
        }
        if (!body(txn, arg) && txn->failed.code == PYR_OK) {
            pyr_kv_txn_abort(txn);
            return PYR_OK;
        }
        err = pyr_kv_txn_commit(txn, NULL, reterr);
    }
    return err;
}

/* -- Reads and writes -- */

bool pyr_kv_txn_get(struct pyr_kv_txn *txn,
                    const void *key,
                    size_t key_bytes,
                    struct pyr_kv_entry *ret_entry)
{
    struct bytes wanted = {key, key_bytes};
    struct kv_view view;
    if (kv_map_get(&txn->writes, wanted, &view)) {
        const struct kv_txn_write *buffered = kv_txn_write_of(&view);
        if (ret_entry) {
            *ret_entry = (struct pyr_kv_entry){.key = view.key.data,
                                               .key_bytes = view.key.count,
                                               .value = buffered->value,
                                               .value_bytes = buffered->bytes,
                                               .version = -1};
        }
        return !buffered->is_deletion;
    }
    struct pyr_error error = {0};
    struct bytes nothing = {(const uint8_t *)"", 0};
    struct pyr_kv_entry entry = {.version = -1};
    bool is_found = pyr_kv_get(txn->reader, key, key_bytes, &entry, NULL) == PYR_OK;
    if (!kv_map_get(&txn->reads.keys, wanted, &view)) {
        if (!kv_txn_charge(txn, 0)) {
            return false;
        }
        if (kv_map_put(&txn->reads.keys, wanted, nothing, entry.version, &error) != PYR_OK) {
            kv_txn_fail(txn, &error);
            return false;
        }
    }
    if (is_found && ret_entry) {
        *ret_entry = entry;
    }
    return is_found;
}

/* Return a copy of @value. If over the memory limit or out of memory, fail @txn and return NULL. */
static struct kv_txn_write *copy_value(struct pyr_kv_txn *txn, struct bytes value)
{
    size_t bytes = sizeof(struct kv_txn_write) + value.count;
    if (!kv_txn_charge(txn, bytes)) {
        return NULL;
    }
    struct kv_txn_write *buffered =
        io_alloc(txn->kv->log->store->io, bytes, _Alignof(struct kv_txn_write));
    if (!buffered) {
        struct pyr_error error;
        (void)err_set(&error, PYR_ERR_NO_MEMORY, "out of memory in a transaction");
        kv_txn_fail(txn, &error);
        return NULL;
    }
    buffered->bytes = value.count;
    if (value.count > 0) {
        memcpy(buffered->value, value.data, value.count);
    }
    return buffered;
}

static void buffer_write(struct pyr_kv_txn *txn,
                         struct bytes key,
                         struct bytes value,
                         bool is_deletion)
{
    struct pyr_error error = {0};
    struct kv_txn_write *buffered = copy_value(txn, value);
    if (!buffered) {
        return;
    }
    buffered->is_deletion = is_deletion;
    struct kv_view view;
    struct kv_txn_write *older =
        kv_map_get(&txn->writes, key, &view) ? kv_txn_write_of(&view) : NULL;
    struct bytes pointer = {(const uint8_t *)&buffered, sizeof(void *)};
    if (kv_map_put(&txn->writes, key, pointer, 0, &error) != PYR_OK) {
        kv_txn_fail(txn, &error);
        older = buffered;
    }
    txn->bytes -= older ? sizeof *older + older->bytes : 0;
    io_free(txn->kv->log->store->io, older);
}

void pyr_kv_txn_event(struct pyr_kv_txn *txn, const void *value, size_t value_bytes)
{
    struct kv_txn_write *event = copy_value(txn, (struct bytes){value, value_bytes});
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
    buffer_write(txn, (struct bytes){key, key_bytes}, (struct bytes){value, value_bytes}, false);
}

void pyr_kv_txn_delete(struct pyr_kv_txn *txn, const void *key, size_t key_bytes)
{
    buffer_write(txn, (struct bytes){key, key_bytes}, (struct bytes){NULL, 0}, true);
}
