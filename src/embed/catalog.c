/* SPDX-License-Identifier: Apache-2.0 */
#include "embed/catalog.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "base/parse.h"
#include "config/config_limits.h"
#include "embed/store.h"
#include "io/by_path.h"
#include "segment/writer.h"

#define TABLE_SUFFIX "-0" /* A table is partition 0 of its topic. */

static const uint8_t definition_magic[4] = {'P', 'I', 'D', 'X'};

enum {
    DEFINITION_VERSION = 2,       /* Version 1 is only for tables, and has no options. */
    DEFINITION_HEADER_BYTES = 12, /* Magic, checksum, version, number of indexes and flags. */
    DEFINITION_CHECKED_AT = 8,
    DEFINITION_OPTIONS_BYTES = STORED_OPTION_COUNT * 8,
    DEFINITION_INDEX_BYTES = 16, /* Kind, bytes and first. The name and the field follow. */
    DEFINITION_BYTES_MAX = 16 * MIB,
};

enum { FLAG_V1_NOT_CACHE = 1, FLAG_PLAIN_LOG = 2, FLAG_LACKS_OPTIONS = 4 };

/* A default is stored like any other value, so that it lasts if a later version changes it. */
static const struct {
    const char *name;
    uint64_t by_default;
} stored_options[STORED_OPTION_COUNT] = {
    [STORED_IS_COMPACTED] = {"is_compacted", 0},
    [STORED_SEGMENT_BYTES] = {"segment_bytes", SEGMENT_BYTES_DEFAULT},
    [STORED_SEGMENT_MS] = {"segment_ms", PYR_FOREVER},
    [STORED_RETENTION_MS] = {"retention_ms", PYR_FOREVER},
    [STORED_RETENTION_BYTES] = {"retention_bytes", PYR_FOREVER},
    [STORED_MIN_LAG_MS] = {"min_compaction_lag_ms", 0},
    [STORED_MAX_LAG_MS] = {"max_compaction_lag_ms", PYR_FOREVER},
    [STORED_DELETE_RETENTION_MS] = {"delete_retention_ms", TOMBSTONE_RETENTION_MS_DEFAULT},
    [STORED_DIRTY_PERCENT] = {"min_cleanable_dirty_ratio (in percent)", DIRTY_PERCENT_DEFAULT},
    [STORED_IS_CACHE] = {"is_cache", 0},
    [STORED_CACHE_HIT_PERCENT] = {"cache_hit_percent", 0},
    [STORED_MEMORY_BYTES] = {"memory_bytes_max", KV_TABLE_BYTES_DEFAULT},
};

/* -- The file -- */

static uint32_t definition_checksum(struct bytes file)
{
    return checksum_crc32c(0, bytes_after(file, DEFINITION_CHECKED_AT));
}

static const char *field_of(const struct pyr_kv_index *index)
{
    return index->field ? index->field : "";
}

/* Return the contents of a definition's file, which are empty if memory runs out. */
static struct bytes_mut encode_definition(struct io *io, const struct log_definition *definition)
{
    size_t bytes = DEFINITION_HEADER_BYTES + DEFINITION_OPTIONS_BYTES;
    ASSERT(definition->index_count <= KV_FIELDS_MAX);

    for (size_t number = 0; number < definition->index_count; number++) {
        const struct pyr_kv_index *index = &definition->indexes[number];
        bytes += DEFINITION_INDEX_BYTES + strlen(index->name) + 1 + strlen(field_of(index)) + 1;
    }
    uint8_t *data = io_alloc(io, bytes, 1);
    if (!data) {
        return (struct bytes_mut){0};
    }

    uint8_t *at = data + DEFINITION_HEADER_BYTES;
    for (size_t option = 0; option < STORED_OPTION_COUNT; option++, at += 8) {
        put_le64(at, definition->options[option]);
    }
    for (size_t number = 0; number < definition->index_count; number++) {
        const struct pyr_kv_index *index = &definition->indexes[number];
        put_le32(at, index->kind);
        put_le32(at + 4, (uint32_t)index->bytes);
        put_le64(at + 8, index->first);
        char *field = stpcpy((char *)at + DEFINITION_INDEX_BYTES, index->name) + 1;
        at = (uint8_t *)stpcpy(field, field_of(index)) + 1;
    }
    memcpy(data, definition_magic, sizeof definition_magic);
    put_le16(data + 8, DEFINITION_VERSION);
    data[10] = (uint8_t)definition->index_count;
    data[11] = (definition->kind == DEFINITION_LOG ? FLAG_PLAIN_LOG : 0) |
               (definition->lacks_options ? FLAG_LACKS_OPTIONS : 0);
    put_le32(data + 4, definition_checksum((struct bytes){data, bytes}));
    return (struct bytes_mut){data, bytes};
}

/* Remove the string at the start of *@rest and return it, or return NULL if it has no end. */
static const char *take_string(struct bytes *rest)
{
    const char *text = (const char *)rest->data;
    size_t length = strnlen(text, rest->count);

    if (length == rest->count) {
        return nullptr;
    }
    *rest = bytes_after(*rest, length + 1);
    return text;
}

/* Decode the @count indexes in @rest. The engine validates the indexes themselves. */
static enum pyr_err decode_indexes(struct log_definition *definition,
                                   struct bytes rest,
                                   size_t count)
{
    definition->indexes = definition->decoded;
    while (definition->index_count < count) {
        if (definition->index_count == KV_FIELDS_MAX || rest.count < DEFINITION_INDEX_BYTES) {
            return PYR_ERR_CORRUPT;
        }
        struct pyr_kv_index *index = &definition->decoded[definition->index_count++];
        index->kind = (enum pyr_kv_index_kind)get_le32(rest.data);
        index->bytes = get_le32(rest.data + 4);
        index->first = get_le64(rest.data + 8);
        rest = bytes_after(rest, DEFINITION_INDEX_BYTES);
        index->name = take_string(&rest);
        index->field = take_string(&rest);
        if (!index->name || !index->field) {
            return PYR_ERR_CORRUPT;
        }
    }
    return PYR_OK;
}

/* Decode definition->file. */
static enum pyr_err decode_definition(struct log_definition *definition)
{
    const struct bytes file = {definition->file.data, definition->file.count};

    if (file.count < DEFINITION_HEADER_BYTES ||
        memcmp(file.data, definition_magic, sizeof definition_magic) != 0 ||
        get_le32(file.data + 4) != definition_checksum(file)) {
        return PYR_ERR_CORRUPT;
    }
    uint16_t version = get_le16(file.data + 8);
    uint8_t flags = file.data[11];
    struct bytes rest = bytes_after(file, DEFINITION_HEADER_BYTES);
    definition->kind = (flags & FLAG_PLAIN_LOG) != 0 ? DEFINITION_LOG : DEFINITION_TABLE;
    definition->is_inferred = version == 1 || (flags & FLAG_LACKS_OPTIONS) != 0;
    if (version == 1) { /* It does not say how large a cache may be. */
        definition->lacks_options = (flags & FLAG_V1_NOT_CACHE) == 0 && file.data[10] == 0;
        return decode_indexes(definition, rest, file.data[10]);
    }
    if (version != DEFINITION_VERSION) {
        return PYR_ERR_VERSION;
    }
    if (rest.count < DEFINITION_OPTIONS_BYTES) {
        return PYR_ERR_CORRUPT;
    }
    definition->lacks_options = (flags & FLAG_LACKS_OPTIONS) != 0;
    for (size_t option = 0; option < STORED_OPTION_COUNT; option++) {
        definition->options[option] = get_le64(rest.data + (8 * option));
    }
    return decode_indexes(definition, bytes_after(rest, DEFINITION_OPTIONS_BYTES), file.data[10]);
}

enum pyr_err definition_load(struct log_definition *definition,
                             struct io *io,
                             const char *dir,
                             struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    struct io_stat stat;

    segment_path_join(path, dir, SEGMENT_DEFINITION_FILE_NAME);
    int error = io_path_load(io, path, DEFINITION_BYTES_MAX, &definition->file);
    if (error == ENOENT) {
        segment_path_join(path, dir, SEGMENT_INDEXES_FILE_NAME);
        error = io_path_load(io, path, DEFINITION_BYTES_MAX, &definition->file);
    }
    if (error == ENOENT) {
        segment_path_join(path, dir, SEGMENT_TABLE_FILE_NAME);
        error = io_stat(io, path, &stat);
        definition->kind = error == 0 ? DEFINITION_TABLE : DEFINITION_NONE;
        definition->is_inferred = true;
        definition->lacks_options = true;
        return err_check_errno(reterr, error == ENOENT ? 0 : error, "stat '%s'", path);
    }
    TRY(err_check_errno(reterr, error, "read '%s'", path));

    enum pyr_err err = decode_definition(definition);
    if (err == PYR_ERR_VERSION) {
        return err_set(reterr, err, "'%.150s' is from a later version; use that version", path);
    }
    if (err != PYR_OK) {
        return err_set(reterr, err,
                       "'%.150s' is damaged; open the log or table once with all of its options "
                       "and indexes, and with replace_options",
                       path);
    }
    return PYR_OK;
}

void definition_free(struct log_definition *definition, struct io *io)
{
    io_free(io, definition->file.data);
    *definition = (struct log_definition){0};
}

enum pyr_err definition_save(const struct log_definition *definition,
                             struct pyr_store *store,
                             const char *name,
                             struct pyr_error *reterr)
{
    ASSERT(definition->kind != DEFINITION_NONE && !definition->is_provisional);
    const struct bytes_mut file = encode_definition(store->io, definition);
    const struct bytes text = {file.data, file.count};
    char dir[PATH_BYTES_MAX];
    enum pyr_err err = PYR_OK;

    if (!file.data) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory saving the options of '%s'", name);
    }
    if (!bytes_equal(text, (struct bytes){definition->file.data, definition->file.count})) {
        dir_path(&store->dir, name, dir);
        err = segment_file_replace(store->io, dir, SEGMENT_DEFINITION_FILE_NAME, text, reterr);
    }
    io_free(store->io, file.data);
    return err;
}

/* -- Options -- */

void definition_request_options(struct log_request *request, const struct pyr_log_options *options)
{
    const struct pyr_compaction *compaction = &options->compaction;
    double ratio = compaction->min_cleanable_dirty_ratio;

    request->must_exist = options->must_exist;
    request->replaces_options = options->replace_options;
    request->options[STORED_IS_COMPACTED] = options->is_compacted;
    request->options[STORED_SEGMENT_BYTES] = options->segment_bytes;
    request->options[STORED_SEGMENT_MS] = options->segment_ms;
    request->options[STORED_RETENTION_MS] = options->retention_ms;
    request->options[STORED_RETENTION_BYTES] = options->retention_bytes;
    request->options[STORED_MIN_LAG_MS] = compaction->min_compaction_lag_ms;
    request->options[STORED_MAX_LAG_MS] = compaction->max_compaction_lag_ms;
    request->options[STORED_DELETE_RETENTION_MS] = compaction->delete_retention_ms;
    request->options[STORED_DIRTY_PERCENT] = ratio > 0 ? percent_of_ratio(ratio) : 0;
}

static uint64_t limit_or_zero(uint64_t limit)
{
    return limit == PYR_FOREVER ? 0 : limit;
}

void definition_apply(const struct log_definition *definition, struct pyr_log_options *options)
{
    const uint64_t *stored = definition->options;

    options->is_compacted = stored[STORED_IS_COMPACTED] != 0;
    options->segment_bytes = stored[STORED_SEGMENT_BYTES];
    options->segment_ms = limit_or_zero(stored[STORED_SEGMENT_MS]);
    options->retention_ms = limit_or_zero(stored[STORED_RETENTION_MS]);
    options->retention_bytes = limit_or_zero(stored[STORED_RETENTION_BYTES]);
    options->compaction = (struct pyr_compaction){
        .min_compaction_lag_ms = stored[STORED_MIN_LAG_MS],
        .max_compaction_lag_ms = limit_or_zero(stored[STORED_MAX_LAG_MS]),
        .delete_retention_ms = stored[STORED_DELETE_RETENTION_MS],
        .min_cleanable_dirty_ratio = (double)stored[STORED_DIRTY_PERCENT] / 100};
    if (definition->kind == DEFINITION_TABLE) {
        options->is_compacted = !definition->is_provisional;
        /* kv_disk.c decides when a table's tombstones are purged. Their age does not matter. */
        options->compaction.delete_retention_ms = PYR_FOREVER;
    }
}

/* -- Opening -- */

enum pyr_err definition_check_kind(const struct log_definition *definition,
                                   enum definition_kind kind,
                                   const char *name,
                                   struct pyr_error *reterr)
{
    if (definition->kind == kind || definition->kind == DEFINITION_NONE) {
        return PYR_OK;
    }
    if (kind == DEFINITION_LOG) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "'%s' is a table; open it with pyr_kv_open, or set for_repair to read or "
                       "repair its log",
                       name);
    }
    return err_set(reterr, PYR_ERR_INVALID,
                   "'%s' is a plain log, and as a table it would lose all but the last record of "
                   "each key; use pyr_store_open_log or pyr_store_delete_log%s",
                   name,
                   definition->lacks_options
                       ? ", or set replace_options if an earlier version wrote it as a table"
                       : "");
}

static bool gives_options(const struct log_request *request)
{
    for (size_t option = 0; option < STORED_OPTION_COUNT; option++) {
        if (request->options[option] != 0) {
            return true;
        }
    }
    return request->index_count > 0;
}

static void replace_options(struct log_definition *definition, const struct log_request *request)
{
    for (size_t option = 0; option < STORED_OPTION_COUNT; option++) {
        uint64_t given = request->options[option];
        definition->options[option] = given != 0 ? given : stored_options[option].by_default;
    }
    if (definition->options[STORED_IS_CACHE] == 0) {
        definition->options[STORED_MEMORY_BYTES] = 0;
    }
    definition->lacks_options = false;
    definition->indexes = request->indexes;
    definition->index_count = request->index_count;
}

static bool is_same_index(const struct pyr_kv_index *stored, const struct pyr_kv_index *given)
{
    return given->name && strcmp(stored->name, given->name) == 0 && stored->kind == given->kind &&
           strcmp(field_of(stored), field_of(given)) == 0 && stored->first == given->first &&
           stored->bytes == given->bytes;
}

static enum pyr_err check_indexes(const struct log_definition *definition,
                                  const struct log_request *request,
                                  struct pyr_error *reterr)
{
    bool is_same = request->indexes && request->index_count == definition->index_count;
    for (size_t index = 0; is_same && index < request->index_count; index++) {
        is_same = is_same_index(&definition->indexes[index], &request->indexes[index]);
    }
    if (is_same || request->index_count == 0) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_INVALID,
                   "the indexes differ from the %zu that are stored; pass none to keep those, or "
                   "set replace_options",
                   definition->index_count);
}

/* Check that @request contradicts none of the options of @definition (EMB-8). */
static enum pyr_err check_options(struct log_definition *definition,
                                  const struct log_request *request,
                                  struct pyr_error *reterr)
{
    if (definition->options[STORED_SEGMENT_BYTES] == 0) { /* Version 0.5.0 did not store it. */
        definition->options[STORED_SEGMENT_BYTES] = request->options[STORED_SEGMENT_BYTES];
    }
    for (size_t option = 0; option < STORED_OPTION_COUNT; option++) {
        uint64_t given = request->options[option];
        uint64_t stored = definition->options[option];
        if (given == 0 || given == stored || (option == STORED_MEMORY_BYTES && stored == 0)) {
            continue;
        }
        char text[24] = "PYR_FOREVER";
        if (stored != PYR_FOREVER) {
            (void)snprintf(text, sizeof text, "%" PRIu64, stored);
        }
        return err_set(reterr, PYR_ERR_INVALID,
                       "%s is %" PRIu64 ", but '%s' was stored with %s; pass 0 to keep that, or "
                       "set replace_options to replace all of its stored options",
                       stored_options[option].name, given, request->name, text);
    }
    return check_indexes(definition, request, reterr);
}

/* Load the definition of an existing log, and guess its kind if an earlier version left none. */
static enum pyr_err load_or_infer(struct log_definition *definition,
                                  struct pyr_store *store,
                                  const struct log_request *request,
                                  bool has_records,
                                  struct pyr_error *reterr)
{
    char dir[PATH_BYTES_MAX];

    dir_path(&store->dir, request->name, dir);
    enum pyr_err err = definition_load(definition, store->io, dir, reterr);
    if (err == PYR_ERR_CORRUPT && request->replaces_options) {
        definition_free(definition, store->io);
        return PYR_OK;
    }
    TRY(err);
    if (definition->kind == DEFINITION_NONE && !has_records) {
        definition->is_inferred = false; /* Its creation may have been interrupted. */
    } else if (definition->kind == DEFINITION_NONE) {
        bool marks_tables = strverscmp(store->dir.created_by, "0.5.0") >= 0;
        definition->kind = marks_tables ? DEFINITION_LOG : request->kind;
        definition->is_provisional =
            definition->kind == DEFINITION_TABLE && !request->replaces_options;
    }
    return PYR_OK;
}

enum pyr_err definition_resolve(struct log_definition *definition,
                                struct pyr_store *store,
                                const struct log_request *request,
                                struct pyr_error *reterr)
{
    store_lock(store);
    const struct partition *partition =
        shard_partition_find(store_shard_of(store, request->name), request->name);
    bool is_open = partition && partition->is_open;
    bool has_records = partition && partition->offset_end > 0;
    store_unlock(store);

    if (!partition && request->must_exist) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "there is no log or table '%s'", request->name);
    }
    if (is_open) {
        return err_set(reterr, PYR_ERR_LOCKED, "log '%s' is open already", request->name);
    }
    definition->is_new = !partition;
    if (partition) {
        TRY(load_or_infer(definition, store, request, has_records, reterr));
    }
    bool is_guess = definition->kind == DEFINITION_LOG && definition->lacks_options;
    if (!is_guess || !request->replaces_options) {
        TRY(definition_check_kind(definition, request->kind, request->name, reterr));
    }
    if (definition->kind == DEFINITION_NONE || request->replaces_options ||
        (definition->lacks_options && gives_options(request))) {
        definition->kind = request->kind;
        replace_options(definition, request);
        return PYR_OK;
    }
    return check_options(definition, request, reterr);
}

/* -- Listing tables -- */

/* Return the length of the table's name if the entry @name of the store at @path is a table, and
 * otherwise 0. */
static size_t table_name_length(struct io *io, const char *path, const char *name)
{
    char dir[PATH_BYTES_MAX];

    if (!dir_is_log_name(name) || strcmp(strrchr(name, '-'), TABLE_SUFFIX) != 0 ||
        !segment_path_try_join(dir, path, name)) {
        return 0;
    }
    struct log_definition definition = {0};
    /* Leave it to opening the table to report a definition that cannot be read. */
    bool is_table = definition_load(&definition, io, dir, nullptr) != PYR_OK ||
                    definition.kind == DEFINITION_TABLE;
    definition_free(&definition, io);
    return is_table ? strlen(name) - strlen(TABLE_SUFFIX) : 0;
}

static int compare_names(const void *left, const void *right)
{
    return strcmp(*(const char *const *)left, *(const char *const *)right);
}

/* Return the tables among the @entries of the store at @path in one allocation, or NULL. */
static struct pyr_kv_names *collect_tables(struct io *io,
                                           const char *path,
                                           const struct io_entries *entries)
{
    size_t bytes = sizeof(struct pyr_kv_names) + entries->count * sizeof(char *);
    size_t text_bytes = 0;

    for (size_t index = 0; index < entries->count; index++) {
        text_bytes += strlen(entries->rows[index].name);
    }
    struct pyr_kv_names *list = calloc(1, bytes + text_bytes);
    if (!list) {
        return nullptr;
    }

    const char **names = (const char **)(list + 1);
    char *text = (char *)list + bytes;
    for (size_t index = 0; index < entries->count; index++) {
        size_t length = table_name_length(io, path, entries->rows[index].name);
        if (length > 0) {
            names[list->count++] = memcpy(text, entries->rows[index].name, length);
            text += length + 1;
        }
    }
    qsort((void *)names, list->count, sizeof *names, compare_names);
    list->names = names;
    return list;
}

static enum pyr_err list_tables(struct io *io,
                                const char *path,
                                struct pyr_kv_names **ret_list,
                                struct pyr_error *reterr)
{
    struct io_entries entries;

    TRY(dir_check_embedded(io, path, reterr));
    TRY(io_dir_list(io, path, &entries, reterr));
    *ret_list = collect_tables(io, path, &entries);
    io_entries_free(io, &entries);
    if (!*ret_list) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory listing the tables of '%s'", path);
    }
    return PYR_OK;
}

enum pyr_err pyr_kv_list(const char *path, struct pyr_kv_names **ret_list, struct pyr_error *reterr)
{
    struct io *io = nullptr;

    if (!path || !ret_list) {
        return err_set(reterr, PYR_ERR_INVALID, "path and ret_list must not be NULL");
    }
    TRY(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, reterr));
    enum pyr_err err = list_tables(io, path, ret_list, reterr);
    io_destroy(io);
    return err;
}

void pyr_kv_list_free(struct pyr_kv_names *list)
{
    free(list);
}
