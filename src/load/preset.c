/* SPDX-License-Identifier: Apache-2.0 */
#include "load/preset.h"

#include <cjson/cJSON.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/parse.h"
#include "base/strbuf.h"
#include "base/time_units.h"
#include "config/json_scan.h"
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

    {"store", "cache_max_size", KIND_BYTES, offsetof(struct preset, store.cache_max_size)},
    {"store", "max_buffer_time_ms", KIND_MS, offsetof(struct preset, store.max_buffer_time_ms)},
    {"store", "wal_file_bytes", KIND_BYTES, offsetof(struct preset, store.wal_file_bytes)},
    {"store", "wal_files_max", KIND_COUNT, offsetof(struct preset, store.wal_files_max)},
    {"table", "sync", KIND_SYNC, offsetof(struct preset, table.sync)},
    {"table", "sync_interval_ms", KIND_MS, offsetof(struct preset, table.sync_interval_ms)},
    {"table", "is_ordered", KIND_FLAG, offsetof(struct preset, table.is_ordered)},
    {"table", "is_cache", KIND_FLAG, offsetof(struct preset, table.is_cache)},
    {"table", "memory_max_size", KIND_BYTES, offsetof(struct preset, table.memory_max_size)},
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
        TRY(parse_duration_ns(text, (struct parse_range){0, UINT32_MAX * NS_PER_MS}, &number,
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

/* Store the JSON member @item in the field of @preset that has the same section and name. */
static enum pyr_err put(struct preset *preset,
                        const char *section,
                        const cJSON *item,
                        struct pyr_error *reterr)
{
    size_t row = 0;
    while (row < COUNT_OF(rows) &&
           (strcmp(rows[row].section, section) != 0 || strcmp(rows[row].name, item->string) != 0)) {
        row++;
    }
    if (row == COUNT_OF(rows)) {
        return err_set(reterr, PYR_ERR_INVALID, "unknown key '%s.%s'", section, item->string);
    }
    uint8_t *field = (uint8_t *)preset + rows[row].at;
    enum kind kind = rows[row].kind;
    enum pyr_err err = PYR_OK;
    if (kind == KIND_FLAG && cJSON_IsBool(item)) {
        bool is_on = cJSON_IsTrue(item);
        memcpy(field, &is_on, sizeof is_on);
    } else if (kind == KIND_COUNT && cJSON_IsNumber(item) && item->valueint >= 0) {
        uint32_t count = (uint32_t)item->valueint;
        memcpy(field, &count, sizeof count);
    } else if (kind != KIND_FLAG && kind != KIND_COUNT && cJSON_IsString(item)) {
        err = put_text(kind, item->valuestring, field, reterr);
    } else {
        err = err_set(reterr, PYR_ERR_INVALID, "the value has the wrong type");
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "'%s.%s'", section, item->string);
    }
    return err;
}

static enum pyr_err put_all(struct preset *preset, const cJSON *tree, struct pyr_error *reterr)
{
    for (const cJSON *part = tree ? tree->child : NULL; part; part = part->next) {
        if (!cJSON_IsObject(part) || !part->string) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "expected an object with \"store\" and \"table\" objects");
        }
        for (const cJSON *item = part->child; item; item = item->next) {
            TRY(put(preset, part->string, item, reterr));
        }
    }
    return PYR_OK;
}

struct preset_file {
    uint8_t text[CONFIG_FILE_BYTES_MAX];
    struct config_scan scan;
};

/* Read the file at @path and strip its comments. */
static enum pyr_err scan_file(const char *path,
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
    if (config_scan((struct bytes){reading->text, count}, &reading->scan, &spot, &why)) {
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
    enum pyr_err err = scan_file(path, reading, reterr);
    if (err == PYR_OK) {
        cJSON *tree = cJSON_ParseWithLength(reading->scan.plain, reading->scan.plain_count);
        err = put_all(&preset, tree, reterr);
        cJSON_Delete(tree);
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
