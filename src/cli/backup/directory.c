/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads, writes and verifies the files of a backup directory.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "admin/format.h"
#include "base/checksum.h"
#include "cli/backup/backup.h"
#include "io/by_path.h"
#include "wire/topic_fields.h"

/* The first line of a manifest holds the checksum of all other lines. */
#define CHECKSUM_LINE "{\"checksum\": \"%016" PRIx64 "\",\n"
#define DATA_NAME     "%012" PRId64 ".batches"

/* A double may not hold larger numbers exactly, so they are stored as strings. */
#define EXACT_NUMBER_MAX INT64_C(999999999999999)

enum { CHECKSUM_LINE_BYTES = 33, NAME_BYTES = 48, DECIMAL = 10 };

/* -- Files -- */

struct backup_path backup_path(const struct backup *backup, const char *name)
{
    struct backup_path path;
    (void)snprintf(path.text, sizeof path.text, "%s/%s", backup->dir, name);
    return path;
}

static struct backup_path data_path(const struct backup *backup, int64_t number)
{
    char name[NAME_BYTES];
    (void)snprintf(name, sizeof name, "data/" DATA_NAME, number);
    return backup_path(backup, name);
}

static enum pyr_err file_read(struct io *io,
                              const char *path,
                              struct bytes_mut *ret_data,
                              struct pyr_error *reterr)
{
    int error = io_path_load(io, path, INT64_MAX, ret_data);
    return err_check_errno(reterr, error, "cannot read '%s'", path);
}

/* -- The manifest -- */

cJSON *manifest_get(const cJSON *object, const char *name)
{
    return cJSON_GetObjectItemCaseSensitive(object, name);
}

cJSON *manifest_first(const cJSON *object, const char *name)
{
    const cJSON *item = manifest_get(object, name);
    return item ? item->child : NULL;
}

int64_t manifest_number(const cJSON *object, const char *name)
{
    const cJSON *item = manifest_get(object, name);
    bool is_exact = cJSON_IsNumber(item) && item->valuedouble >= -(double)EXACT_NUMBER_MAX &&
                    item->valuedouble <= (double)EXACT_NUMBER_MAX;
    return is_exact ? (int64_t)item->valuedouble
                    : strtoll(manifest_text(object, name), NULL, DECIMAL);
}

const char *manifest_text(const cJSON *object, const char *name)
{
    const char *text = cJSON_GetStringValue(manifest_get(object, name));
    return text ? text : "";
}

cJSON *manifest_set(cJSON *parent, const char *name, cJSON *item)
{
    bool is_set = false;
    if (!name) {
        is_set = cJSON_AddItemToArray(parent, item);
    } else if (manifest_get(parent, name)) {
        is_set = cJSON_ReplaceItemInObjectCaseSensitive(parent, name, item);
    } else {
        is_set = cJSON_AddItemToObject(parent, name, item);
    }
    ASSERT(is_set);
    return item;
}

void manifest_set_number(cJSON *object, const char *name, int64_t value)
{
    char text[NAME_BYTES];
    (void)snprintf(text, sizeof text, "%" PRId64, value);
    bool is_exact = value >= -EXACT_NUMBER_MAX && value <= EXACT_NUMBER_MAX;
    manifest_set(object, name,
                 is_exact ? cJSON_CreateNumber((double)value) : cJSON_CreateString(text));
}

cJSON *manifest_of_settings(const struct wire_settings *settings)
{
    cJSON *object = cJSON_CreateObject();
    manifest_set_number(object, "replication_factor", settings->replication_factor);
    manifest_set_number(object, "unclean_election", settings->unclean_election);
    for (enum topic_config key = 0; key < TOPIC_CONFIG_TABLE_INDEXES; key++) {
        if (topic_field_name(key)) {
            manifest_set_number(object, topic_field_name(key),
                                (int64_t)topic_field_get(settings, key));
        }
    }
    manifest_set(object, "table_indexes",
                 cJSON_CreateString(topic_config_text(settings->table_indexes).text));
    return object;
}

cJSON *manifest_of_configs(const struct wire_topic *topic)
{
    cJSON *object = cJSON_CreateObject();
    for (uint32_t index = 0; index < topic->config_count; index++) {
        const struct wire_config_change *row = &topic->configs[index];
        enum topic_config key = topic_config_find(row->name);
        /* A restore may change the replication factor, so it takes the quorums from `settings`. It
         * also cannot set a retention limit that the cleanup policy disables, and a restored topic
         * is no longer part of a migration. */
        if (key == TOPIC_CONFIG_WRITE_QUORUM || key == TOPIC_CONFIG_READ_QUORUM ||
            key == TOPIC_CONFIG_MIGRATION_SOURCE ||
            ((key == TOPIC_CONFIG_RETENTION_MS || key == TOPIC_CONFIG_RETENTION_BYTES) &&
             !topic_setting_of(topic, key).has_effect)) {
            continue;
        }
        manifest_set(object, topic_config_text(row->name).text,
                     cJSON_CreateString(topic_config_text(row->value).text));
    }
    return object;
}

struct wire_settings manifest_settings(const cJSON *topic)
{
    const cJSON *object = manifest_get(topic, "settings");
    struct wire_settings settings = {
        .replication_factor = (uint32_t)manifest_number(object, "replication_factor"),
        .unclean_election = manifest_number(object, "unclean_election") != 0,
        .table_indexes = bytes_of_text(manifest_text(object, "table_indexes"))};
    for (enum topic_config key = 0; key < TOPIC_CONFIG_TABLE_INDEXES; key++) {
        if (topic_field_name(key)) {
            topic_field_put(&settings, key,
                            (uint64_t)manifest_number(object, topic_field_name(key)));
        }
    }
    return settings;
}

enum pyr_err manifest_load(const struct backup *backup,
                           const char *name,
                           cJSON **ret_manifest,
                           struct pyr_error *reterr)
{
    const struct backup_path path = backup_path(backup, name);
    struct bytes_mut data = {0};
    char line[CHECKSUM_LINE_BYTES + 1];
    cJSON *manifest = NULL;
    TRY(file_read(backup->session->io, path.text, &data, reterr));
    if (data.count > CHECKSUM_LINE_BYTES) {
        struct bytes rest = {data.data + CHECKSUM_LINE_BYTES, data.count - CHECKSUM_LINE_BYTES};
        (void)snprintf(line, sizeof line, CHECKSUM_LINE, checksum_hash64(0, rest));
        bool is_intact = memcmp(line, data.data, CHECKSUM_LINE_BYTES) == 0;
        manifest = is_intact ? cJSON_ParseWithLength((const char *)data.data, data.count) : NULL;
    }
    io_free(backup->session->io, data.data);
    int64_t format = manifest_number(manifest, "format");
    if (!manifest ||
        (format == BACKUP_FORMAT && !cJSON_IsObject(manifest_get(manifest, "topics")))) {
        cJSON_Delete(manifest);
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s' is damaged: its checksum or structure is wrong", path.text);
    }
    if (format != BACKUP_FORMAT) {
        cJSON_Delete(manifest);
        return err_set(reterr, PYR_ERR_VERSION,
                       "'%s' has format %" PRId64
                       ", but this version of pyralog reads only format %d",
                       path.text, format, BACKUP_FORMAT);
    }
    cJSON_DeleteItemFromObjectCaseSensitive(manifest, "checksum");
    *ret_manifest = manifest;
    return PYR_OK;
}

enum pyr_err manifest_save(const struct backup *backup, bool is_complete, struct pyr_error *reterr)
{
    struct io *io = backup->session->io;
    const struct backup_path partial = backup_path(backup, BACKUP_PARTIAL);

    /* ENOENT is expected for a new backup, whose first manifest is written before data/ exists. */
    int error = io_sync_dir(io, backup_path(backup, "data").text);
    if (error != 0 && error != ENOENT) {
        return err_set_errno(reterr, error, "cannot sync '%s/data'", backup->dir);
    }
    char *json = NULL;
    size_t bytes = 0;
    /* The name of a group need not be valid UTF-8. */
    struct json writer = {.file = open_memstream(&json, &bytes),
                          .indented_levels = JSON_DEPTH_MAX,
                          .keeps_bytes = true};
    ASSERT(writer.file);
    format_json_tree(&writer, backup->manifest);
    error = ferror(writer.file);
    error |= fclose(writer.file);
    ASSERT(error == 0 && json);
    const char *rest = json + strlen("{\n");
    char *text = NULL;
    int count = asprintf(&text, CHECKSUM_LINE "%s", checksum_hash64(0, bytes_of_text(rest)), rest);
    ASSERT(count > 0);
    free(json);
    enum pyr_err err = io_path_replace(io, partial.text, backup_path(backup, "manifest.tmp").text,
                                       bytes_of_text(text), true, reterr);
    free(text);
    TRY(err);
    if (is_complete) {
        error = io_rename(io, partial.text, backup_path(backup, BACKUP_MANIFEST).text);
        TRY(err_check_errno(reterr, error, "cannot save the manifest in '%s'", backup->dir));
    }
    return io_dir_sync(io, backup->dir, reterr);
}

/* -- Data files -- */

enum pyr_err backup_check_batches(struct backup *backup,
                                  struct bytes batches,
                                  int64_t *offset,
                                  struct batch_header *ret_last,
                                  struct pyr_error *reterr)
{
    while (batches.count > 0) {
        struct batch_header header;
        if (batch_read_verified(batches, &header, reterr) != PYR_OK) {
            return err_recode(reterr, PYR_ERR_CORRUPT);
        }
        if (header.base_offset < *offset) {
            return err_set(reterr, PYR_ERR_CORRUPT,
                           "the batch at offset %" PRId64
                           " overlaps the previous one, which ends at %" PRId64,
                           header.base_offset, *offset);
        }
        *offset = batch_offset_end(&header);
        *ret_last = header;
        backup->records += (uint64_t)header.record_count;
        backup->bytes += header.bytes;
        batches = bytes_after(batches, header.bytes);
    }
    return PYR_OK;
}

enum pyr_err backup_file_write(struct backup *backup,
                               cJSON *partition,
                               struct bytes batches,
                               struct pyr_error *reterr)
{
    int64_t number = manifest_number(backup->manifest, "next_file");
    char checksum[NAME_BYTES];
    const struct backup_path path = data_path(backup, number);
    /* No manifest names the file yet, so it needs no temporary name. */
    TRY(io_path_replace(backup->session->io, path.text, path.text, batches, true, reterr));
    cJSON *file = manifest_set(manifest_get(partition, "files"), NULL, cJSON_CreateObject());
    (void)snprintf(checksum, sizeof checksum, "%016" PRIx64, checksum_hash64(0, batches));
    manifest_set_number(file, "number", number);
    manifest_set_number(file, "bytes", (int64_t)batches.count);
    manifest_set(file, "checksum", cJSON_CreateString(checksum));
    manifest_set_number(backup->manifest, "next_file", number + 1);
    return PYR_OK;
}

enum pyr_err backup_file_read(const struct backup *backup,
                              const cJSON *file,
                              struct bytes_mut *ret_batches,
                              struct pyr_error *reterr)
{
    const struct backup_path path = data_path(backup, manifest_number(file, "number"));
    struct bytes_mut data = {0};
    char checksum[NAME_BYTES];
    TRY(file_read(backup->session->io, path.text, &data, reterr));
    (void)snprintf(checksum, sizeof checksum, "%016" PRIx64,
                   checksum_hash64(0, (struct bytes){data.data, data.count}));
    enum pyr_err err = PYR_OK;
    if ((int64_t)data.count != manifest_number(file, "bytes")) {
        err = err_set(reterr, PYR_ERR_CORRUPT,
                      "'%s' is damaged: it has %zu bytes instead of %" PRId64, path.text,
                      data.count, manifest_number(file, "bytes"));
    } else if (strcmp(checksum, manifest_text(file, "checksum")) != 0) {
        err = err_set(reterr, PYR_ERR_CORRUPT, "'%s' is damaged: its checksum does not match",
                      path.text);
    }
    if (err != PYR_OK) {
        io_free(backup->session->io, data.data);
        return err;
    }
    *ret_batches = data;
    return PYR_OK;
}

/* Set the element of @is_used, which has @count + 1 elements, for each data file of @topic. */
static void mark_used(const cJSON *topic, bool *is_used, int64_t count)
{
    for (const cJSON *partition = manifest_first(topic, "partitions"); partition;
         partition = partition->next) {
        for (const cJSON *file = manifest_first(partition, "files"); file; file = file->next) {
            int64_t number = manifest_number(file, "number");
            is_used[number >= 0 && number < count ? number : count] = true;
        }
    }
}

enum pyr_err backup_remove_unused(const struct backup *backup, struct pyr_error *reterr)
{
    struct io *io = backup->session->io;
    struct io_entries entries = {0};
    int64_t count = manifest_number(backup->manifest, "next_file");
    bool *is_used = calloc((size_t)count + 1, sizeof *is_used);
    ASSERT(is_used);

    for (const cJSON *topic = manifest_first(backup->manifest, "topics"); topic;
         topic = topic->next) {
        mark_used(topic, is_used, count);
    }
    int64_t access = manifest_number(backup_access_file(backup), "number");
    is_used[backup_access_file(backup) && access >= 0 && access < count ? access : count] = true;
    int error = io_list(io, backup_path(backup, "data").text, &entries);
    for (size_t index = 0; error == 0 && index < entries.count; index++) {
        char name[NAME_BYTES];
        int64_t number = strtoll(entries.rows[index].name, NULL, DECIMAL);
        (void)snprintf(name, sizeof name, DATA_NAME, number);
        if (number >= 0 && strcmp(name, entries.rows[index].name) == 0 &&
            (number >= count || !is_used[number])) {
            error = io_remove(io, data_path(backup, number).text);
        }
    }
    io_entries_free(io, &entries);
    free(is_used);
    return err_check_errno(reterr, error, "cannot remove unused files from '%s/data'", backup->dir);
}

/* -- Verification -- */

static uint64_t count_files(const cJSON *topic)
{
    uint64_t count = 0;
    for (const cJSON *partition = manifest_first(topic, "partitions"); partition;
         partition = partition->next) {
        count += (uint64_t)cJSON_GetArraySize(manifest_get(partition, "files"));
    }
    return count;
}

/* Print each damaged file of @partition, and return their number. */
static uint64_t verify_partition(struct backup *backup, const cJSON *topic, const cJSON *partition)
{
    uint64_t damaged_count = 0;
    int64_t offset = 0;
    for (const cJSON *file = manifest_first(partition, "files"); file; file = file->next) {
        struct pyr_error error;
        struct batch_header last;
        struct bytes_mut data = {0};
        enum pyr_err err = backup_file_read(backup, file, &data, &error);
        if (err == PYR_OK && backup_check_batches(backup, (struct bytes){data.data, data.count},
                                                  &offset, &last, &error) != PYR_OK) {
            err = PYR_ERR_CORRUPT;
            err_wrap(&error, "'%s' is damaged",
                     data_path(backup, manifest_number(file, "number")).text);
        }
        io_free(backup->session->io, data.data);
        if (err != PYR_OK) {
            err_wrap(&error, "%s-%" PRId64, topic->string, manifest_number(partition, "partition"));
            backup_warn(backup, &error, false);
            damaged_count++;
        }
        backup_progress(backup, "verifying", topic->string, 1);
    }
    return damaged_count;
}

/* Load the manifest of the last complete run, which must have every topic that --topic names. */
static enum pyr_err load_complete(struct backup *backup, struct pyr_error *reterr)
{
    const struct args_list *names = &backup->options.topics;
    enum pyr_err err = manifest_load(backup, BACKUP_MANIFEST, &backup->manifest, reterr);
    if (err == PYR_ERR_NOT_FOUND) {
        return err_set(
            reterr, err,
            "'%s' has no " BACKUP_MANIFEST
            "; if a backup was interrupted, run pyralog backup create again to complete it",
            backup->dir);
    }
    TRY(err);
    for (size_t index = 0; index < names->count; index++) {
        if (!manifest_get(manifest_get(backup->manifest, "topics"), names->texts[index])) {
            return err_set(reterr, PYR_ERR_NOT_FOUND, "the backup has no topic '%s'",
                           names->texts[index]);
        }
    }
    return PYR_OK;
}

enum pyr_err backup_verify(struct backup *backup, bool reports, struct pyr_error *reterr)
{
    uint64_t damaged_count = 0;
    TRY(load_complete(backup, reterr));
    const cJSON *first = manifest_first(backup->manifest, "topics");
    for (const cJSON *topic = first; topic; topic = topic->next) {
        backup->progress_total +=
            backup_is_selected(backup, topic->string) ? count_files(topic) : 0;
    }
    for (const cJSON *topic = first; topic; topic = topic->next) {
        uint64_t before = damaged_count;
        if (!backup_is_selected(backup, topic->string)) {
            continue;
        }
        for (const cJSON *partition = manifest_first(topic, "partitions"); partition;
             partition = partition->next) {
            damaged_count += verify_partition(backup, topic, partition);
        }
        if (reports && damaged_count == before) {
            backup_report(backup, "verified", topic);
        }
        backup->records = backup->bytes = 0;
    }
    if (backup_access_load(backup, false, reports, reterr) != PYR_OK) {
        backup_warn(backup, reterr, false);
        damaged_count++;
    }
    if (damaged_count == 0) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_CORRUPT, "the backup in '%s' has %s", backup->dir,
                   plural(damaged_count, "damaged or missing file").text);
}
