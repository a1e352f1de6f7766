/* SPDX-License-Identifier: Apache-2.0 */
#include "load/preset.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/parse.h"
#include "base/strbuf.h"
#include "base/time_units.h"
#include "config/document.h"
#include "record/adaptive_compress.h"

enum kind { KIND_BYTES, KIND_MS, KIND_COUNT, KIND_FLAG, KIND_SYNC, KIND_COMPRESSION };

struct preset {
    struct pyr_store_options store;
    struct pyr_kv_options table;
};

static const struct {
    const char *section;
    const char *name;
    enum kind kind;
    size_t at;
} rows[] = {

    {"store", "cache_bytes_max", KIND_BYTES, offsetof(struct preset, store.cache_bytes_max)},
    {"store", "max_buffer_time_ms", KIND_MS, offsetof(struct preset, store.max_buffer_time_ms)},
    {"store", "wal_file_bytes", KIND_BYTES, offsetof(struct preset, store.wal_file_bytes)},
    {"store", "wal_files_max", KIND_COUNT, offsetof(struct preset, store.wal_files_max)},
    {"table", "sync", KIND_SYNC, offsetof(struct preset, table.sync)},
    {"table", "sync_interval_ms", KIND_MS, offsetof(struct preset, table.sync_interval_ms)},
    {"table", "is_ordered", KIND_FLAG, offsetof(struct preset, table.is_ordered)},
    {"table", "is_cache", KIND_FLAG, offsetof(struct preset, table.is_cache)},
    {"table", "memory_bytes_max", KIND_BYTES, offsetof(struct preset, table.memory_bytes_max)},
    {"table", "memory_warm_bytes", KIND_BYTES, offsetof(struct preset, table.memory_warm_bytes)},
    {"table", "segment_bytes", KIND_BYTES, offsetof(struct preset, table.segment_bytes)},
    {"table", "compression", KIND_COMPRESSION, offsetof(struct preset, table.compression)},
};

/* Parse @text as a value of @kind and store it in @field. */
static enum pyr_err put_text(enum kind kind,
                             const char *text,
                             void *field,
                             struct pyr_error *reterr)
{
    static const char *const syncs[] = {"always", "batch", "os"};
    static const struct parse_range range = {0, INT64_MAX};

    ASSERT(kind != KIND_FLAG);
    int64_t number = 0;
    size_t choice = 0;
    if (kind == KIND_BYTES) {
        TRY(parse_bytes(text, range, &number, reterr));
        *(uint64_t *)field = (uint64_t)number;
    } else if (kind == KIND_MS) {
        TRY(parse_duration_ns(text, (struct parse_range){0, INT32_MAX * NS_PER_MS}, &number,
                              reterr));
        *(uint32_t *)field = (uint32_t)(number / NS_PER_MS);
    } else if (kind == KIND_SYNC) {
        TRY(parse_choice(text, syncs, COUNT_OF(syncs), &choice, reterr));
        *(enum pyr_sync *)field = (enum pyr_sync)choice;
    } else {
        TRY(parse_choice(text, adaptive_setting_names, COUNT_OF(adaptive_setting_names), &choice,
                         reterr));
        *(enum pyr_compression *)field = (enum pyr_compression)choice;
    }
    return PYR_OK;
}

/* Store the JSON @value of @kind in @field. */
static enum pyr_err put_value(enum kind kind,
                              const struct json_node *value,
                              void *field,
                              struct pyr_error *reterr)
{
    int64_t number = 0;

    if (kind == KIND_FLAG && (value->kind == JSON_TRUE || value->kind == JSON_FALSE)) {
        *(bool *)field = value->kind == JSON_TRUE;
        return PYR_OK;
    }
    if (kind == KIND_COUNT && json_int(value, &number) && number >= 0 && number <= UINT32_MAX) {
        *(uint32_t *)field = (uint32_t)number;
        return PYR_OK;
    }
    if (kind != KIND_FLAG && kind != KIND_COUNT && value->kind == JSON_STRING) {
        char text[CONFIG_TEXT_BYTES_MAX];
        (void)snprintf(text, sizeof text, "%.*s", TEXT_ARGS(value->text));
        return put_text(kind, text, field, reterr);
    }
    return err_set(reterr, PYR_ERR_INVALID, "the value has the wrong type");
}

/* Store the JSON member @item in the field of @preset that has the same section and name. */
static enum pyr_err put(struct preset *preset,
                        const struct json_node *item,
                        struct pyr_error *reterr)
{
    const struct bytes section = item->parent->name;

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        if (bytes_equal(section, bytes_of_text(rows[row].section)) &&
            bytes_equal(item->name, bytes_of_text(rows[row].name))) {
            TRY_WRAP(put_value(rows[row].kind, item, (uint8_t *)preset + rows[row].at, reterr),
                     reterr, "'%s.%s'", rows[row].section, rows[row].name);
            return PYR_OK;
        }
    }
    return err_set(reterr, PYR_ERR_INVALID, "unknown key '%.*s.%.*s'", TEXT_ARGS(section),
                   TEXT_ARGS(item->name));
}

static enum pyr_err put_all(struct preset *preset,
                            const struct json_node *root,
                            struct pyr_error *reterr)
{
    JSON_FOREACH (part, root) {
        if (root->kind != JSON_OBJECT || part->kind != JSON_OBJECT) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "expected an object with \"store\" and \"table\" objects");
        }
        JSON_FOREACH (item, part) {
            TRY(put(preset, item, reterr));
        }
    }
    return PYR_OK;
}

struct preset_file {
    uint8_t text[CONFIG_FILE_BYTES_MAX];
    struct config_document document;
};

static enum pyr_err parse_preset_file(const char *path,
                                      struct preset_file *reading,
                                      struct pyr_error *reterr)
{
    FILE *file = fopen(path, "re");
    if (!file) {
        return err_set_errno(reterr, errno, "open");
    }
    size_t count = fread(reading->text, 1, sizeof reading->text, file);
    (void)fclose(file);
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf why = strbuf_of(buffer, sizeof buffer);
    struct config_position spot = {0};
    if (config_parse_document((struct bytes){reading->text, count}, &reading->document, &spot,
                              &why)) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_INVALID, "line %u, column %u: %s", spot.line, spot.column,
                   why.data);
}

enum pyr_err load_preset_read(const char *path,
                              struct pyr_store_options *store,
                              struct pyr_kv_options *table,
                              struct pyr_error *reterr)
{
    struct preset_file *reading = calloc(1, sizeof *reading);
    if (!reading) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory reading '%s'", path);
    }
    struct preset preset = {.store = *store, .table = *table};
    enum pyr_err err = parse_preset_file(path, reading, reterr);
    if (err == PYR_OK) {
        err = put_all(&preset, reading->document.root, reterr);
    }
    free(reading);
    if (err != PYR_OK) {
        err_wrap(reterr, "preset '%s'", path);
        return err;
    }
    *store = preset.store;
    *table = preset.table;
    return PYR_OK;
}
