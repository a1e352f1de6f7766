/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Table readers and their lock-free point lookups.
 *
 * Each reader has two slots for epoch-based reclamation, one for lookups and one for scans, so that
 * a lookup does not let a scan's results be freed, or vice versa.
 */
#include "embed/kv.h"
#include "kv/internal.h"

/* -- Readers -- */

static enum pyr_err reader_register(struct pyr_kv_reader *reader, struct pyr_error *reterr)
{
    struct pyr_kv *kv = reader->kv;
    reader->table = kv->table;
    reader->pinned_end = -1;
    reader->slot = kv_table_add_reader(kv->table);
    reader->scan_slot = reader->slot ? kv_table_add_reader(kv->table) : nullptr;
    if (reader->slot && !reader->scan_slot) {
        kv_table_remove_reader(kv->table, reader->slot);
    }
    if (!reader->scan_slot) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "the table already has the maximum of %d readers and transactions",
                       KV_READERS_MAX / 2);
    }
    return PYR_OK;
}

enum pyr_err pyr_kv_reader_open(struct pyr_kv *kv,
                                struct pyr_kv_reader **ret_reader,
                                struct pyr_error *reterr)
{
    TRY(kv_check_fork(kv, reterr));
    struct io *io = kv_io(kv);
    struct pyr_kv_reader *reader = io_alloc(io, sizeof *reader, alignof(struct pyr_kv_reader));
    if (!reader) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while opening a table reader");
    }
    reader->kv = kv;
    enum pyr_err err;
    if (kv->served) {
        err = served_reader_open(kv->served, &reader->served, reterr);
    } else {
        err = reader_register(reader, reterr);
    }
    if (err != PYR_OK) {
        io_free(io, reader);
        return err;
    }
    kv_add_child(kv, KV_CHILD_READER);
    *ret_reader = reader;
    return PYR_OK;
}

enum pyr_err kv_reader_open_current(struct pyr_kv *kv,
                                    struct pyr_kv_reader **ret_reader,
                                    struct pyr_error *reterr)
{
    TRY(pyr_kv_reader_open(kv, ret_reader, reterr));
    if (kv->served && kv->served->level == PYR_LEVEL_LOCAL) {
        const struct pyr_kv_read_options options = {.level = PYR_LEVEL_LEADER};
        pyr_kv_reader_set_options(*ret_reader, &options);
    }
    return PYR_OK;
}

void pyr_kv_reader_close(struct pyr_kv_reader *reader)
{
    if (!reader || kv_check_fork(reader->kv, nullptr) != PYR_OK) {
        return;
    }
    struct pyr_kv *kv = reader->kv;
    if (reader->served) {
        served_reader_close(reader->served);
    } else {
        kv_reader_end_scan(reader);
        kv_table_remove_reader(kv->table, reader->slot);
        kv_table_remove_reader(kv->table, reader->scan_slot);
        kv_loaded_free(kv, &reader->loaded);
        log_reader_deinit(&reader->source.segments);
    }
    io_free(kv_io(kv), reader);
    kv_remove_child(kv, KV_CHILD_READER);
}

void pyr_kv_reader_set_options(struct pyr_kv_reader *reader,
                               const struct pyr_kv_read_options *options)
{
    if (reader->served) {
        served_reader_set_options(reader->served, options);
    }
}

enum pyr_err pyr_kv_versions(struct pyr_kv_reader *reader,
                             int64_t *ret_versions,
                             struct pyr_error *reterr)
{
    if (reader->served) {
        return served_versions(reader->served, ret_versions, reterr);
    }
    ret_versions[0] =
        reader->pinned_end >= 0 ? reader->pinned_end : kv_table_visible_end(reader->table);
    return PYR_OK;
}

/* -- Point lookups -- */

static enum pyr_err check_key(struct pyr_kv_key key, struct pyr_error *reterr)
{
    if (!key.data && key.bytes > 0) {
        return err_set(reterr, PYR_ERR_INVALID, "a key is NULL, but its length is not 0");
    }
    return PYR_OK;
}

static enum pyr_err get_served(struct pyr_kv_reader *reader,
                               struct pyr_kv_key key,
                               struct pyr_kv_entry *ret_entry,
                               struct pyr_error *reterr)
{
    struct pyr_kv_entry entry = {.value = nullptr};
    TRY(served_get_many(reader->served, &key, 1, &entry, reterr));
    if (!entry.value) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "the key does not exist");
    }
    if (ret_entry) {
        *ret_entry = entry;
    }
    return PYR_OK;
}

static inline void export_or_null(const struct kv_entry *entry, struct pyr_kv_entry *ret_entry)
{
    if (entry) {
        kv_entry_export(entry, ret_entry);
    } else {
        *ret_entry = (struct pyr_kv_entry){.version = -1};
    }
}

/* Read the values of @entries that are on disk. Any key may point into a previous result until it
 * has been looked up, so those results are freed only now. */
static enum pyr_err load_values(struct pyr_kv_reader *reader,
                                struct pyr_kv_entry *entries,
                                size_t count,
                                struct pyr_error *reterr)
{
    kv_loaded_free(reader->kv, &reader->loaded);
    for (size_t index = 0; index < count; index++) {
        if (entries[index].value) {
            TRY(kv_load_value(reader, reader->slot, &reader->loaded, &entries[index], reterr));
        }
    }
    return PYR_OK;
}

static __attribute__((noinline)) enum pyr_err get_from_disk(struct pyr_kv_reader *reader,
                                                            const struct kv_entry *entry,
                                                            struct pyr_kv_entry *ret_entry,
                                                            struct pyr_error *reterr)
{
    struct pyr_kv_entry result;
    kv_entry_export(entry, &result);
    TRY(load_values(reader, &result, 1, reterr));
    if (!result.value) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "the key does not exist");
    }
    *ret_entry = result;
    return PYR_OK;
}

static __attribute__((noinline)) enum pyr_err get_slow(struct pyr_kv_reader *reader,
                                                       const void *key,
                                                       size_t key_bytes,
                                                       struct pyr_kv_entry *ret_entry,
                                                       struct pyr_error *reterr)
{
    TRY(check_key((struct pyr_kv_key){key, key_bytes}, reterr));
    if (reader->served) {
        return get_served(reader, (struct pyr_kv_key){key, key_bytes}, ret_entry, reterr);
    }
    const struct kv_entry *entry =
        kv_table_get_slow(reader->table, reader->slot, (struct bytes){key, key_bytes});
    if (entry && ret_entry) {
        if (entry->is_on_disk) {
            return get_from_disk(reader, entry, ret_entry, reterr);
        }
        kv_entry_export(entry, ret_entry);
    }
    return entry ? PYR_OK : err_set(reterr, PYR_ERR_NOT_FOUND, "the key does not exist");
}

static inline __attribute__((always_inline)) enum pyr_err get_inline(struct pyr_kv_reader *reader,
                                                                     const void *key,
                                                                     size_t key_bytes,
                                                                     struct pyr_kv_entry *ret_entry,
                                                                     struct pyr_error *reterr)
{
    int64_t version = 0;
    const struct kv_entry *entry = reader->table && ret_entry
                                       ? kv_table_get_fast(reader->table, reader->slot,
                                                           (struct bytes){key, key_bytes}, &version)
                                       : nullptr;
    if (!entry) {
        return get_slow(reader, key, key_bytes, ret_entry, reterr);
    }
    /* Unlike kv_entry_export, this takes the key's length from the caller. Fewer instructions then
     * wait for the entry to arrive from memory, and the CPU reaches the next lookup sooner. */
    *ret_entry = (struct pyr_kv_entry){.key = entry->data,
                                       .key_bytes = key_bytes,
                                       .value = entry->data + key_bytes,
                                       .value_bytes = entry->value_bytes,
                                       .version = version};
    return PYR_OK;
}

/* Define the function @name as a copy of get_inline for keys of @least to @most bytes. The compiler
 * drops the code for other lengths, which lets the CPU overlap two lookups (kv/bucket.h). */
#define DEFINE_GET(name, least, most)                                    \
    static __attribute__((noinline)) enum pyr_err name(                  \
        struct pyr_kv_reader *reader, const void *key, size_t key_bytes, \
        struct pyr_kv_entry *ret_entry, struct pyr_error *reterr)        \
    {                                                                    \
        if (key_bytes - (least) > (most) - (least)) {                    \
            unreachable();                                               \
        }                                                                \
        return get_inline(reader, key, key_bytes, ret_entry, reterr);    \
    }

DEFINE_GET(get_up_to_16, 8, 16)
DEFINE_GET(get_up_to_32, 17, 32)
DEFINE_GET(get_up_to_64, 33, 64)

enum pyr_err pyr_kv_get(struct pyr_kv_reader *reader,
                        const void *key,
                        size_t key_bytes,
                        struct pyr_kv_entry *ret_entry,
                        struct pyr_error *reterr)
{
    if (!key) {
        return get_slow(reader, key, key_bytes, ret_entry, reterr);
    }
    if (key_bytes >= 8 && key_bytes <= 16) {
        return get_up_to_16(reader, key, key_bytes, ret_entry, reterr);
    }
    if (key_bytes > 16 && key_bytes <= 32) {
        return get_up_to_32(reader, key, key_bytes, ret_entry, reterr);
    }
    if (key_bytes > 32 && key_bytes <= 64) {
        return get_up_to_64(reader, key, key_bytes, ret_entry, reterr);
    }
    return get_slow(reader, key, key_bytes, ret_entry, reterr);
}

enum pyr_err pyr_kv_get_ttl(struct pyr_kv_reader *reader,
                            const void *key,
                            size_t key_bytes,
                            struct pyr_kv_entry *ret_entry,
                            int64_t *ret_ttl_ms,
                            struct pyr_error *reterr)
{
    struct pyr_kv_entry found = {.key = key, .key_bytes = key_bytes};
    if (reader->served) {
        TRY(pyr_kv_get(reader, key, key_bytes, &found, reterr));
        TRY(served_found_ttl(reader->served, ret_ttl_ms, reterr));
    } else {
        const struct kv_entry *entry = nullptr;
        do { /* A read from the log can end up with a newer value than that of the entry. */
            TRY(pyr_kv_get(reader, found.key, key_bytes, &found, reterr));
            entry = container_of(bytes_unconst(found.key), struct kv_entry, data);
        } while (kv_entry_offset(entry) != found.version);
        *ret_ttl_ms = kv_table_ttl_ms(reader->table, entry);
    }
    if (ret_entry) {
        *ret_entry = found;
    }
    return PYR_OK;
}

enum pyr_err pyr_kv_get_many(struct pyr_kv_reader *reader,
                             const struct pyr_kv_key *keys,
                             size_t count,
                             struct pyr_kv_entry *ret_entries,
                             struct pyr_error *reterr)
{
    for (size_t index = 0; index < count; index++) {
        TRY(check_key(keys[index], reterr));
    }
    if (reader->served) {
        return served_get_many(reader->served, keys, count, ret_entries, reterr);
    }
    const struct kv_entry *entries[KV_GROUP];
    struct bytes wanted[KV_GROUP];
    uint64_t epoch = kv_table_read_begin(reader->table, reader->slot, count);
    for (size_t first = 0; first < count; first += KV_GROUP) {
        size_t group = MIN(count - first, KV_GROUP);
        for (size_t index = 0; index < group; index++) {
            wanted[index] = (struct bytes){keys[first + index].data, keys[first + index].bytes};
        }
        (void)kv_table_get_group(reader->table, reader->slot, wanted, group, entries);
        for (size_t index = 0; index < group; index++) {
            export_or_null(entries[index], &ret_entries[first + index]);
        }
    }
    kv_table_read_end(reader->table, reader->slot, epoch);
    return reader->kv->is_larger_than_memory ? load_values(reader, ret_entries, count, reterr)
                                             : PYR_OK;
}

/* -- Pinning and releasing -- */

/* End any secondary index scan, because it reads a table snapshot that the reader is about to
 * release. */
static void end_index_scan(struct pyr_kv_reader *reader)
{
    if (reader->scan.index) {
        kv_reader_end_scan(reader);
    }
}

int64_t pyr_kv_pin(struct pyr_kv_reader *reader)
{
    if (reader->served) {
        return served_pin(reader->served);
    }
    end_index_scan(reader);
    int64_t visible_end = kv_table_pin(reader->kv->table, reader->slot);
    kv_table_pin_same(reader->kv->table, reader->scan_slot, reader->slot);
    reader->pinned_end = visible_end;
    return visible_end;
}

void pyr_kv_unpin(struct pyr_kv_reader *reader)
{
    if (reader->served) {
        served_set_pinned(reader->served, false);
        return;
    }
    end_index_scan(reader);
    reader->pinned_end = -1;
    kv_table_unpin(reader->kv->table, reader->slot);
    kv_table_unpin(reader->kv->table, reader->scan_slot);
}

void pyr_kv_release(struct pyr_kv_reader *reader)
{
    if (reader->served) {
        served_release(reader->served);
        return;
    }
    kv_reader_end_scan(reader);
    kv_table_release(reader->scan_slot);
    kv_table_release(reader->slot);
    kv_loaded_free(reader->kv, &reader->loaded);
}
