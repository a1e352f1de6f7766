/* SPDX-License-Identifier: Apache-2.0 */
#include "embed/kv_catalog.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "io/by_path.h"
#include "partition/datadir/datadir.h"
#include "segment/writer.h"

#define TABLE_SUFFIX "-0" /* A table is partition 0 of its topic. */

static const uint8_t definition_magic[4] = {'P', 'I', 'D', 'X'};

enum {
    DEFINITION_VERSION = 1,
    DEFINITION_HEADER_BYTES = 12, /* Magic, checksum, version, number of indexes and flags. */
    DEFINITION_CHECKED_AT = 8,
    DEFINITION_INDEX_BYTES = 16, /* Kind, bytes and first. The name and the field follow. */
    DEFINITION_BYTES_MAX = 16 * MIB,
    DEFINITION_NOT_CACHE = 1, /* A flag. */
};

/* -- Definitions -- */

static uint32_t definition_checksum(struct bytes file)
{
    return checksum_crc32c(0, bytes_after(file, DEFINITION_CHECKED_AT));
}

static const char *field_of(const struct pyr_kv_index *index)
{
    return index->field ? index->field : "";
}

/* Return the contents of a definition's file, which are empty if memory runs out. */
static struct bytes_mut encode_definition(struct io *io,
                                          const struct pyr_kv_index *indexes,
                                          size_t count,
                                          bool is_cache)
{
    size_t bytes = DEFINITION_HEADER_BYTES;
    ASSERT(count <= KV_FIELDS_MAX);

    for (const struct pyr_kv_index *index = indexes; index < indexes + count; index++) {
        bytes += DEFINITION_INDEX_BYTES + strlen(index->name) + 1 + strlen(field_of(index)) + 1;
    }
    uint8_t *data = io_alloc(io, bytes, 1);
    if (!data) {
        return (struct bytes_mut){0};
    }

    uint8_t *at = data + DEFINITION_HEADER_BYTES;
    for (const struct pyr_kv_index *index = indexes; index < indexes + count; index++) {
        put_le32(at, index->kind);
        put_le32(at + 4, (uint32_t)index->bytes);
        put_le64(at + 8, index->first);
        char *field = stpcpy((char *)at + DEFINITION_INDEX_BYTES, index->name) + 1;
        at = (uint8_t *)stpcpy(field, field_of(index)) + 1;
    }
    memcpy(data, definition_magic, sizeof definition_magic);
    put_le16(data + 8, DEFINITION_VERSION);
    data[10] = (uint8_t)count;
    data[11] = is_cache ? 0 : DEFINITION_NOT_CACHE;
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

/* Decode definition->file. The engine validates the indexes themselves. */
static enum pyr_err decode_definition(struct kv_definition *definition)
{
    const struct bytes file = {definition->file.data, definition->file.count};

    if (file.count < DEFINITION_HEADER_BYTES ||
        memcmp(file.data, definition_magic, sizeof definition_magic) != 0 ||
        get_le32(file.data + 4) != definition_checksum(file)) {
        return PYR_ERR_CORRUPT;
    }
    if (get_le16(file.data + 8) != DEFINITION_VERSION) {
        return PYR_ERR_VERSION;
    }

    definition->is_not_cache = (file.data[11] & DEFINITION_NOT_CACHE) != 0;
    struct bytes rest = bytes_after(file, DEFINITION_HEADER_BYTES);
    while (definition->index_count < file.data[10]) {
        if (definition->index_count == KV_FIELDS_MAX || rest.count < DEFINITION_INDEX_BYTES) {
            return PYR_ERR_CORRUPT;
        }
        struct pyr_kv_index *index = &definition->indexes[definition->index_count++];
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

/* Read the definition in @dir. *@ret_file stays empty if there is none. */
static enum pyr_err read_definition(struct io *io,
                                    const char *dir,
                                    struct bytes_mut *ret_file,
                                    struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];

    segment_path_join(path, dir, SEGMENT_INDEXES_FILE_NAME);
    int error = io_path_load(io, path, DEFINITION_BYTES_MAX, ret_file);
    return err_check_errno(reterr, error == ENOENT ? 0 : error, "read '%s'", path);
}

static enum pyr_err load_definition(struct kv_definition *definition,
                                    struct io *io,
                                    const char *dir,
                                    struct pyr_error *reterr)
{
    TRY(read_definition(io, dir, &definition->file, reterr));
    enum pyr_err err = definition->file.data ? decode_definition(definition) : PYR_OK;
    if (err != PYR_OK) {
        return err_set(reterr, err,
                       "'%.100s/" SEGMENT_INDEXES_FILE_NAME "' is %s; delete that file, and "
                       "pass the table's indexes in the options",
                       dir, err == PYR_ERR_VERSION ? "from a later version" : "damaged");
    }
    return PYR_OK;
}

enum pyr_err kv_definition_apply(struct kv_definition *definition,
                                 struct io *io,
                                 const char *dir,
                                 struct pyr_kv_options *options,
                                 struct pyr_error *reterr)
{
    if (options->indexes || options->index_count > 0 || options->is_cache) {
        return PYR_OK;
    }
    TRY(load_definition(definition, io, dir, reterr));
    options->indexes = definition->indexes;
    options->index_count = definition->index_count;
    return PYR_OK;
}

enum pyr_err kv_definition_check_cache(struct io *io, const char *dir, struct pyr_error *reterr)
{
    struct kv_definition definition = {0};

    enum pyr_err err = load_definition(&definition, io, dir, reterr);
    if (err == PYR_OK && (definition.is_not_cache || definition.index_count > 0)) {
        err = err_set(reterr, PYR_ERR_INVALID,
                      "the table is not a cache, and is_cache would evict its keys and drop its "
                      "indexes; to convert it, delete '%.100s/" SEGMENT_INDEXES_FILE_NAME "'",
                      dir);
    }
    kv_definition_free(&definition, io);
    return err;
}

void kv_definition_free(struct kv_definition *definition, struct io *io)
{
    io_free(io, definition->file.data);
    *definition = (struct kv_definition){0};
}

enum pyr_err kv_definition_save(struct io *io,
                                const char *dir,
                                const struct pyr_kv_index *indexes,
                                size_t count,
                                bool is_cache,
                                struct pyr_error *reterr)
{
    struct bytes_mut file = encode_definition(io, indexes, count, is_cache);
    struct bytes_mut old = {0};
    enum pyr_err err = PYR_OK;

    if (!file.data) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while saving the table's indexes");
    }
    bool is_saved = read_definition(io, dir, &old, nullptr) == PYR_OK && old.count == file.count &&
                    memcmp(old.data, file.data, file.count) == 0;
    if (!is_saved) {
        err = segment_file_replace(io, dir, SEGMENT_INDEXES_FILE_NAME,
                                   (struct bytes){file.data, file.count}, reterr);
    }
    io_free(io, old.data);
    io_free(io, file.data);
    return err;
}

enum pyr_err kv_definition_copy(struct io *io,
                                const char *from,
                                const char *to,
                                struct pyr_error *reterr)
{
    struct kv_definition definition = {0};

    enum pyr_err err = load_definition(&definition, io, from, reterr);
    if (err == PYR_OK && definition.file.data) {
        err = kv_definition_save(io, to, definition.indexes, definition.index_count,
                                 !definition.is_not_cache, reterr);
    }
    kv_definition_free(&definition, io);
    return err;
}

/* -- Listing tables -- */

static bool has_file(struct io *io, const char *dir, const char *name)
{
    char path[PATH_BYTES_MAX];
    struct io_stat stat;

    return segment_path_try_join(path, dir, name) && io_stat(io, path, &stat) == 0;
}

/* Return the length of the table's name if the entry @name of the store at @path is a table, and
 * otherwise 0. A table that only version 0.4.0 has opened is known by its snapshot. */
static size_t table_name_length(struct io *io, const char *path, const char *name)
{
    char dir[PATH_BYTES_MAX];

    if (!dir_is_log_name(name) || strcmp(strrchr(name, '-'), TABLE_SUFFIX) != 0 ||
        !segment_path_try_join(dir, path, name)) {
        return 0;
    }
    bool is_table =
        has_file(io, dir, SEGMENT_INDEXES_FILE_NAME) || has_file(io, dir, SEGMENT_TABLE_FILE_NAME);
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
