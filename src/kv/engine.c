/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates an engine, and keeps its table and its secondary indexes at the same version.
 */
#include "kv/engine.h"

#include "kv/internal.h"
#include "kv/pending.h"

/* -- Lifecycle -- */

static enum pyr_err check_index_definition(const struct pyr_kv_index *indexes,
                                           size_t at,
                                           struct pyr_error *reterr)
{
    const struct pyr_kv_index *index = &indexes[at];
    if (!index->name || index->name[0] == 0) {
        return err_set(reterr, PYR_ERR_INVALID, "index %zu has no name", at);
    }
    for (size_t other = 0; other < at; other++) {
        if (strcmp(indexes[other].name, index->name) == 0) {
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
    *at = stpcpy(*at, text ? text : "") + 1;
    return copy;
}

/* Validate the @count index definitions, and allocate the memory for copies of their strings. */
static enum pyr_err prepare_definitions(struct kv_engine *engine,
                                        const struct pyr_kv_index *indexes,
                                        size_t count,
                                        struct pyr_error *reterr)
{
    if (count > KV_FIELDS_MAX || (count > 0 && !indexes)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "index_count is %zu, but it must be at most %d, and 0 if indexes is NULL",
                       count, KV_FIELDS_MAX);
    }
    size_t bytes = 0;
    for (size_t index = 0; index < count; index++) {
        TRY(check_index_definition(indexes, index, reterr));
        const char *field = indexes[index].field;
        bytes += strlen(indexes[index].name) + (field ? strlen(field) : 0) + 2;
    }
    engine->strings = bytes > 0 ? io_alloc(engine->io, bytes, 1) : nullptr;
    if (bytes > 0 && !engine->strings) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while copying the index names");
    }
    return PYR_OK;
}

enum pyr_err kv_engine_init(struct kv_engine *engine,
                            const struct kv_table_options *options,
                            const struct pyr_kv_index *indexes,
                            size_t index_count,
                            struct pyr_error *reterr)
{
    ASSERT(!engine->table);
    engine->io = options->io;
    engine->log = options->log;
    TRY(prepare_definitions(engine, indexes, index_count, reterr));
    TRY(kv_table_create(options, &engine->table, reterr));
    char *at = engine->strings;
    while (engine->index_count < index_count) {
        struct pyr_kv_index *definition = &engine->definitions[engine->index_count];
        *definition = indexes[engine->index_count];
        definition->name = copy_string(definition->name, &at);
        definition->field = copy_string(definition->field, &at);
        struct kv_secondary *secondary = &engine->indexes[engine->index_count++];
        secondary->field = (struct kv_field){definition->kind, bytes_of_text(definition->field),
                                             definition->first, definition->bytes};
        TRY(kv_secondary_init(secondary, engine->table, io_random_seed(engine->io), reterr));
    }
    return PYR_OK;
}

void kv_engine_deinit(struct kv_engine *engine)
{
    if (!engine->io) {
        return;
    }
    for (uint32_t index = engine->index_count; index > 0; index--) {
        kv_secondary_deinit(&engine->indexes[index - 1], engine->io);
    }
    kv_pending_free(engine);
    kv_table_destroy(engine->table);
    io_free(engine->io, engine->strings);
    io_free(engine->io, engine->write.records);
    *engine = (struct kv_engine){.io = nullptr};
}

enum pyr_err kv_engine_build_indexes(struct kv_engine *engine, struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < engine->index_count; index++) {
        TRY(kv_secondary_build(&engine->indexes[index], engine->table, reterr));
    }
    return PYR_OK;
}

/* -- Versions -- */

void kv_engine_publish(struct kv_engine *engine, int64_t version_end)
{
    /* The indexes come first, because an index scan reads at the table's visible version, and must
     * find that version in the index. */
    for (uint32_t index = 0; index < engine->index_count; index++) {
        kv_table_publish(engine->indexes[index].table, version_end);
    }
    kv_table_publish(engine->table, version_end);
}

static void free_pending_if_empty(struct kv_engine *engine)
{
    if (engine->pending->index.count == 0) {
        kv_pending_free(engine);
    }
}

/* The rows of `pending` stay in place, because their table is freed whenever it is empty. */
static void defragment(struct kv_engine *engine, int64_t *work_left)
{
    for (uint32_t index = 0; index < engine->index_count; index++) {
        struct kv_table *table = engine->indexes[index].table;
        table->defragment.is_urgent |= engine->table->defragment.is_urgent;
    }
    kv_table_defragment(engine->table, work_left);
    for (uint32_t index = 0; index < engine->index_count; index++) {
        kv_table_defragment(engine->indexes[index].table, work_left);
    }
}

void kv_engine_prune(struct kv_engine *engine)
{
    kv_engine_prune_some(engine, &(int64_t){INT64_MAX});
}

void kv_engine_prune_some(struct kv_engine *engine, int64_t *work_left)
{
    for (uint32_t index = 0; index < engine->index_count; index++) {
        kv_table_prune_some(engine->indexes[index].table, work_left);
    }
    if (engine->pending) {
        kv_table_prune_some(engine->pending, work_left);
        free_pending_if_empty(engine);
    }
    kv_table_prune_some(engine->table, work_left);
    defragment(engine, work_left);
}

enum pyr_err kv_engine_end_load(struct kv_engine *engine, struct pyr_error *reterr)
{
    struct kv_table *table = engine->table;
    table->defragment.is_urgent = kv_pool_total_bytes(&table->pool) > table->pool.bytes_max;
    kv_engine_prune(engine);
    return kv_table_end_load(table, reterr);
}

enum pyr_err kv_engine_discard(struct kv_engine *engine,
                               int64_t version,
                               int64_t *work_left,
                               struct pyr_error *reterr)
{
    bool is_done = kv_table_discard(engine->table, version, work_left);
    for (uint32_t index = 0; index < engine->index_count && is_done; index++) {
        is_done = kv_table_discard(engine->indexes[index].table, version, work_left);
    }
    if (engine->pending && is_done) {
        is_done = kv_table_discard(engine->pending, version, work_left);
        free_pending_if_empty(engine);
    }
    return is_done ? PYR_OK
                   : err_set(reterr, PYR_ERR_NO_MEMORY,
                             "out of memory while discarding the uncommitted changes of a table");
}

const struct kv_entry *kv_engine_get(const struct kv_engine *engine, struct bytes key)
{
    return kv_table_visible_version(engine->table, kv_table_newest(engine->table, key),
                                    kv_table_visible_end(engine->table));
}
