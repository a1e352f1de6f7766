/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps all secondary indexes of a table in sync with it.
 *
 * A write updates the table and its indexes under the table lock. It becomes visible in the indexes
 * first, because an index scan reads at the table's latest visible version and must find that
 * version in the index.
 */
#include "base/assert.h"
#include "embed/kv.h"

void kv_publish(struct pyr_kv *kv, int64_t offset_end)
{
    for (uint32_t index = 0; index < kv->secondary_count; index++) {
        kv_table_publish(kv->secondaries[index].table, offset_end);
    }
    kv_table_publish(kv->table, offset_end);
}

void kv_prune(struct pyr_kv *kv)
{
    for (uint32_t index = 0; index < kv->secondary_count; index++) {
        kv_table_prune(kv->secondaries[index].table);
    }
    kv_table_prune(kv->table);
}

/* -- Opening -- */

static enum pyr_err check_index_definition(const struct pyr_kv_options *options,
                                           size_t at,
                                           struct pyr_error *reterr)
{
    const struct pyr_kv_index *index = &options->indexes[at];
    if (!index->name || index->name[0] == 0) {
        return err_set(reterr, PYR_ERR_INVALID, "index %zu has no name", at);
    }
    for (size_t other = 0; other < at; other++) {
        if (strcmp(options->indexes[other].name, index->name) == 0) {
            return err_set(reterr, PYR_ERR_INVALID, "duplicate index name '%s'", index->name);
        }
    }
    bool is_json = index->kind == PYR_KV_INDEX_TEXT || index->kind == PYR_KV_INDEX_NUMBER;
    if (is_json && (!index->field || index->field[0] == 0)) {
        return err_set(reterr, PYR_ERR_INVALID, "index '%s' needs a JSON field", index->name);
    }
    bool is_bytes = index->kind == PYR_KV_INDEX_BYTES;
    if (!is_json && (!is_bytes || index->bytes == 0 || index->bytes > KV_TEXT_BYTES_MAX)) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "index '%s': the kind must be text, number or bytes, and a bytes index must cover 1 to "
            "%zu bytes of the value",
            index->name, KV_TEXT_BYTES_MAX);
    }
    return PYR_OK;
}

/* Copy the string @text (empty if NULL) to *@at, advance *@at, and return the copy. */
static const char *copy_string(const char *text, char **at)
{
    const char *copy = *at;
    ASSERT(*at);
    size_t bytes = text ? strlen(text) : 0;
    if (bytes > 0) {
        memcpy(*at, text, bytes);
    }
    (*at)[bytes] = 0;
    *at += bytes + 1;
    return copy;
}

static struct kv_field field_of(const struct pyr_kv_index *index, char **at)
{
    static const enum kv_field_kind kinds[] = {
        [PYR_KV_INDEX_TEXT] = KV_FIELD_TEXT,
        [PYR_KV_INDEX_NUMBER] = KV_FIELD_NUMBER,
        [PYR_KV_INDEX_BYTES] = KV_FIELD_BYTES,
    };

    ASSERT(index->kind <= PYR_KV_INDEX_BYTES);
    const char *path = copy_string(index->field, at);
    return (struct kv_field){.kind = kinds[index->kind],
                             .path = {(const uint8_t *)path, strlen(path)},
                             .first = index->first,
                             .bytes = index->bytes};
}

enum pyr_err kv_indexes_open(struct pyr_kv *kv,
                             const struct pyr_kv_options *options,
                             struct pyr_error *reterr)
{
    ASSERT(kv->secondary_count == 0);
    struct io *io = kv->log->store->io;
    if (options->index_count > KV_FIELDS_MAX || (options->index_count > 0 && !options->indexes)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid list of %zu indexes: it must not be NULL, and the maximum is %d",
                       options->index_count, KV_FIELDS_MAX);
    }
    size_t bytes = 0;
    for (size_t index = 0; index < options->index_count; index++) {
        enum pyr_err err = check_index_definition(options, index, reterr);
        if (err != PYR_OK) {
            return err;
        }
        const char *field = options->indexes[index].field;
        bytes += strlen(options->indexes[index].name) + (field ? strlen(field) : 0) + 2;
    }
    kv->index_strings = bytes > 0 ? io_alloc(io, bytes, 1) : NULL;
    if (bytes > 0 && !kv->index_strings) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while copying the index names");
    }
    char *at = kv->index_strings;
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && kv->secondary_count < options->index_count) {
        const struct pyr_kv_index *definition = &options->indexes[kv->secondary_count];
        struct kv_secondary *secondary = &kv->secondaries[kv->secondary_count];
        kv->names[kv->secondary_count++] = copy_string(definition->name, &at);
        secondary->field = field_of(definition, &at);
        err = kv_secondary_init(secondary, io, kv->table, io_random_seed(io),
                                options->memory_max_size, reterr);
    }
    return err;
}

void kv_indexes_close(struct pyr_kv *kv)
{
    while (kv->secondary_count > 0) {
        kv_secondary_deinit(&kv->secondaries[--kv->secondary_count], kv->log->store->io);
    }
    io_free(kv->log->store->io, kv->index_strings);
    kv->index_strings = NULL;
}

/* -- Writing -- */

enum pyr_err kv_indexes_stage(struct pyr_kv *kv,
                              const struct kv_entry *older,
                              const struct kv_change *change,
                              struct kv_secondary_staged *ret_staged,
                              struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    for (uint32_t index = 0; index < kv->secondary_count; index++) {
        ret_staged[index] = (struct kv_secondary_staged){.removed = NULL};
        if (err == PYR_OK) {
            err = kv_secondary_stage(&kv->secondaries[index], older, change, &ret_staged[index],
                                     reterr);
        }
    }
    return err;
}

void kv_indexes_confirm(struct pyr_kv *kv,
                        const struct kv_secondary_staged *staged,
                        int64_t version)
{
    for (uint32_t index = 0; index < kv->secondary_count; index++) {
        kv_secondary_confirm(&kv->secondaries[index], &staged[index], version);
    }
}

void kv_indexes_rollback(struct pyr_kv *kv, const struct kv_secondary_staged *staged)
{
    for (uint32_t index = 0; index < kv->secondary_count; index++) {
        kv_secondary_rollback(&kv->secondaries[index], &staged[index]);
    }
}
