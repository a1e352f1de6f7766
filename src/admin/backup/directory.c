/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads, writes and verifies the files of a backup.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "admin/backup/internal.h"
#include "admin/backup/schemas.h"
#include "admin/format.h"
#include "base/checksum.h"

/* The first line of a manifest holds the checksum of all other lines. */
#define CHECKSUM_LINE "{\"checksum\": \"%016" PRIx64 "\",\n"

/* A double may not hold larger numbers exactly, so they are stored as strings. */
#define EXACT_NUMBER_MAX INT64_C(999999999999999)

enum { CHECKSUM_LINE_BYTES = 33, NAME_BYTES = 48, DECIMAL = 10 };

/* -- Files -- */

/* Read the whole file that @request names into *@ret_data. @bytes is an estimate of its maximum
 * size. */
static enum pyr_err file_read(const struct backup *backup,
                              struct object_request *request,
                              size_t bytes,
                              struct bytes_mut *ret_data,
                              struct pyr_error *reterr)
{
    /* A manifest may be replaced at any time, so one request must read all of it. If the buffer is
     * too small, start over with a larger one. */
    for (bytes++;; bytes *= 4) {
        request->data = (struct bytes_mut){io_alloc(backup->io, bytes, 1), bytes};
        if (!request->data.data) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory reading '%s'", request->key);
        }
        enum pyr_err err = object_store_call(backup->store, request, reterr);
        if (err == PYR_OK && request->count < bytes) {
            *ret_data = (struct bytes_mut){request->data.data, request->count};
            return PYR_OK;
        }
        io_free(backup->io, request->data.data);
        TRY(err);
    }
}

/* -- The manifest -- */

cJSON *manifest_get(const cJSON *object, const char *name)
{
    return cJSON_GetObjectItemCaseSensitive(object, name);
}

cJSON *manifest_first(const cJSON *object, const char *name)
{
    const cJSON *item = manifest_get(object, name);
    return item ? item->child : nullptr;
}

int64_t manifest_number(const cJSON *object, const char *name)
{
    const cJSON *item = manifest_get(object, name);
    bool is_exact = cJSON_IsNumber(item) && item->valuedouble >= -(double)EXACT_NUMBER_MAX &&
                    item->valuedouble <= (double)EXACT_NUMBER_MAX;
    return is_exact ? (int64_t)item->valuedouble
                    : strtoll(manifest_text(object, name), nullptr, DECIMAL);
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

/* Check the basic structure of @manifest. Its counters must be in range, because they are used in
 * arithmetic and as array sizes. */
static bool has_valid_structure(const cJSON *manifest)
{
    static const char *const counters[] = {"run", "keep", "next_file"};
    for (size_t index = 0; index < COUNT_OF(counters); index++) {
        int64_t value = manifest_number(manifest, counters[index]);
        if (value < 0 || value > EXACT_NUMBER_MAX) {
            return false;
        }
    }
    return cJSON_IsObject(manifest_get(manifest, "topics"));
}

static enum pyr_err manifest_download(const struct backup *backup,
                                      const char *name,
                                      cJSON **ret_manifest,
                                      struct pyr_error *reterr)
{
    struct object_request request = {.verb = OBJECT_GET};
    struct bytes_mut data = {0};
    char line[CHECKSUM_LINE_BYTES + 1];
    cJSON *manifest = nullptr;
    (void)snprintf(request.key, sizeof request.key, "%s", name);
    TRY(file_read(backup, &request, MIB, &data, reterr));
    if (data.count > CHECKSUM_LINE_BYTES) {
        struct bytes rest = {data.data + CHECKSUM_LINE_BYTES, data.count - CHECKSUM_LINE_BYTES};
        (void)snprintf(line, sizeof line, CHECKSUM_LINE, checksum_hash64(0, rest));
        bool is_intact = memcmp(line, data.data, CHECKSUM_LINE_BYTES) == 0;
        manifest = is_intact ? cJSON_ParseWithLength((const char *)data.data, data.count) : nullptr;
    }
    io_free(backup->io, data.data);
    int64_t format = manifest_number(manifest, "format");
    if (!manifest || (format == BACKUP_FORMAT && !has_valid_structure(manifest))) {
        cJSON_Delete(manifest);
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s/%s' is damaged: its checksum or structure is wrong", backup->store->url,
                       request.key);
    }
    if (format != BACKUP_FORMAT) {
        cJSON_Delete(manifest);
        return err_set(reterr, PYR_ERR_VERSION,
                       "'%s/%s' has format %" PRId64
                       ", but this version of pyralog reads only format %d",
                       backup->store->url, request.key, format, BACKUP_FORMAT);
    }
    /* A manifest without the field "run" was written by a version before 0.2.0. Apply this test
     * only to BACKUP_MANIFEST, because the manifest of an unfinished first backup lacks that field
     * too. */
    if (strcmp(name, BACKUP_MANIFEST) == 0 && !manifest_get(manifest, "run")) {
        cJSON_Delete(manifest);
        return err_set(reterr, PYR_ERR_VERSION,
                       "backup '%s' is too old, and was not changed; restore it with version 0.2.0 "
                       "of pyralog, or update it once with that version's 'pyralog backup create'",
                       backup->store->url);
    }
    cJSON_DeleteItemFromObjectCaseSensitive(manifest, "checksum");
    *ret_manifest = manifest;
    return PYR_OK;
}

enum pyr_err manifest_load(const struct backup *backup,
                           const char *name,
                           cJSON **ret_manifest,
                           struct pyr_error *reterr)
{
    enum pyr_err err = manifest_download(backup, name, ret_manifest, reterr);
    /* Download a corrupt manifest once more: the transfer may have garbled an intact file. */
    return err == PYR_ERR_CORRUPT ? manifest_download(backup, name, ret_manifest, reterr) : err;
}

enum pyr_err manifest_save(const struct backup *backup,
                           const char *name,
                           bool is_exclusive,
                           struct pyr_error *reterr)
{
    char *json = nullptr;
    size_t bytes = 0;
    /* Keep strings as they are, because the name of a group need not be valid UTF-8. */
    struct json writer = {.file = open_memstream(&json, &bytes),
                          .indented_levels = JSON_DEPTH_MAX,
                          .keeps_bytes = true};
    ASSERT(writer.file);
    format_json_tree(&writer, backup->manifest);
    int error = ferror(writer.file);
    error |= fclose(writer.file);
    ASSERT(error == 0 && json);
    const char *rest = json + strlen("{\n");
    char *text = nullptr;
    int count = asprintf(&text, CHECKSUM_LINE "%s", checksum_hash64(0, bytes_of_text(rest)), rest);
    ASSERT(count > 0);
    free(json);
    struct object_request request = {.verb = OBJECT_PUT,
                                     .data = {(uint8_t *)text, (size_t)count},
                                     .is_exclusive = is_exclusive};
    struct bytes_mut found = {0};
    (void)snprintf(request.key, sizeof request.key, "%s", name);
    enum pyr_err err = object_store_call(backup->store, &request, reterr);
    /* If the response to the upload was lost, its retry finds the file that the first attempt
     * wrote. So an existing file with the same contents counts as success. */
    request.verb = OBJECT_GET;
    request.is_exclusive = false;
    if (err == PYR_ERR_EXISTS &&
        file_read(backup, &request, (size_t)count, &found, nullptr) == PYR_OK &&
        bytes_equal((struct bytes){found.data, found.count}, bytes_of_text(text))) {
        err = PYR_OK;
    }
    io_free(backup->io, found.data);
    free(text);
    return err;
}

/* -- Data files -- */

enum pyr_err backup_check_batches(struct backup_totals *totals,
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
        totals->records += (uint64_t)header.record_count;
        totals->bytes += header.bytes;
        batches = bytes_after(batches, header.bytes);
    }
    return PYR_OK;
}

enum pyr_err backup_file_write(struct backup *backup,
                               cJSON *partition,
                               struct bytes_mut batches,
                               int64_t end,
                               struct pyr_error *reterr)
{
    char checksum[NAME_BYTES];
    int64_t number = 0;
    enum pyr_err err;
    do {
        number = manifest_number(backup->manifest, "next_file");
        manifest_set_number(backup->manifest, "next_file", number + 1);
        struct object_request request = backup_request(OBJECT_PUT, BACKUP_DATA, number);
        request.data = batches;
        request.is_exclusive = backup->is_s3;
        (void)pthread_mutex_unlock(&backup->lock);
        (void)snprintf(checksum, sizeof checksum, "%016" PRIx64,
                       checksum_hash64(0, (struct bytes){batches.data, batches.count}));
        err = object_store_call(backup->store, &request, reterr);
        (void)pthread_mutex_lock(&backup->lock);
    } while (err == PYR_ERR_EXISTS);
    TRY(err);
    cJSON *file = manifest_set(manifest_get(partition, "files"), nullptr, cJSON_CreateObject());
    manifest_set_number(file, "number", number);
    manifest_set_number(file, "bytes", (int64_t)batches.count);
    manifest_set_number(file, "end", end);
    manifest_set(file, "checksum", cJSON_CreateString(checksum));
    return PYR_OK;
}

static enum pyr_err batches_download(const struct backup *backup,
                                     const cJSON *file,
                                     struct bytes_mut *ret_batches,
                                     struct pyr_error *reterr)
{
    struct object_request request =
        backup_request(OBJECT_GET, BACKUP_DATA, manifest_number(file, "number"));
    struct bytes_mut data = {0};
    char checksum[NAME_BYTES];
    TRY(file_read(backup, &request, (uint32_t)manifest_number(file, "bytes"), &data, reterr));
    (void)snprintf(checksum, sizeof checksum, "%016" PRIx64,
                   checksum_hash64(0, (struct bytes){data.data, data.count}));
    enum pyr_err err = PYR_OK;
    if ((int64_t)data.count != manifest_number(file, "bytes")) {
        err = err_set(reterr, PYR_ERR_CORRUPT,
                      "'%s/%s' is damaged: it has %zu bytes instead of %" PRId64,
                      backup->store->url, request.key, data.count, manifest_number(file, "bytes"));
    } else if (strcmp(checksum, manifest_text(file, "checksum")) != 0) {
        err = err_set(reterr, PYR_ERR_CORRUPT, "'%s/%s' is damaged: its checksum does not match",
                      backup->store->url, request.key);
    }
    if (err != PYR_OK) {
        io_free(backup->io, data.data);
        return err;
    }
    *ret_batches = data;
    return PYR_OK;
}

enum pyr_err backup_file_read(const struct backup *backup,
                              const cJSON *file,
                              struct bytes_mut *ret_batches,
                              struct pyr_error *reterr)
{
    enum pyr_err err = batches_download(backup, file, ret_batches, reterr);
    /* Download a corrupt file once more: the transfer may have garbled an intact file. */
    return err == PYR_ERR_CORRUPT ? batches_download(backup, file, ret_batches, reterr) : err;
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

/* Verify the files that hold the commit markers of @partition. Warn of each damaged one, and return
 * their number. */
static uint64_t verify_commits(struct backup *backup, const cJSON *topic, const cJSON *partition)
{
    uint64_t damaged_count = 0;
    for (const cJSON *file = manifest_first(manifest_get(partition, "commits"), "files"); file;
         file = file->next) {
        struct pyr_error error;
        struct bytes_mut data = {0};
        uint64_t number = (uint64_t)manifest_number(file, "number");
        bool is_verified = number < backup->file_count && backup->is_verified[number];
        if (!is_verified && backup_file_read(backup, file, &data, &error) != PYR_OK) {
            err_wrap(&error, "%s-%" PRId64, topic->string, manifest_number(partition, "partition"));
            backup_warn(backup, &error, false);
            damaged_count++;
        }
        io_free(backup->io, data.data);
    }
    return damaged_count;
}

/* Warn of each damaged file of @partition, and return their number. */
static uint64_t verify_partition(struct backup *backup, const cJSON *topic, const cJSON *partition)
{
    uint64_t damaged_count = 0;
    int64_t offset = 0;
    for (const cJSON *file = manifest_first(partition, "files"); file; file = file->next) {
        struct pyr_error error;
        struct batch_header last;
        struct bytes_mut data = {0};
        uint64_t number = (uint64_t)manifest_number(file, "number");
        if (number < backup->file_count && backup->is_verified[number]) {
            continue;
        }
        enum pyr_err err = backup_file_read(backup, file, &data, &error);
        if (err == PYR_OK &&
            backup_check_batches(&backup->totals, (struct bytes){data.data, data.count}, &offset,
                                 &last, &error) != PYR_OK) {
            err = PYR_ERR_CORRUPT;
            err_wrap(&error, "'%s/%s' is damaged", backup->store->url,
                     backup_request(OBJECT_GET, BACKUP_DATA, manifest_number(file, "number")).key);
        }
        if (err == PYR_OK && backup->schemas && backup_is_wanted(backup, topic)) {
            err =
                backup_schemas_note(backup->schemas, (struct bytes){data.data, data.count}, &error);
        }
        io_free(backup->io, data.data);
        if (err != PYR_OK) {
            err_wrap(&error, "%s-%" PRId64, topic->string, manifest_number(partition, "partition"));
            backup_warn(backup, &error, false);
            damaged_count++;
        }
        backup_advance(backup, BACKUP_VERIFYING, topic->string, 1);
    }
    return damaged_count;
}

static enum pyr_err read_files_of(const struct backup *backup,
                                  const cJSON *owner,
                                  struct pyr_error *reterr)
{
    for (const cJSON *file = manifest_first(owner, "files"); file; file = file->next) {
        struct bytes_mut data = {0};
        TRY(backup_file_read(backup, file, &data, reterr));
        io_free(backup->io, data.data);
    }
    return PYR_OK;
}

static enum pyr_err read_files(const struct backup *backup,
                               const cJSON *topic,
                               struct pyr_error *reterr)
{
    for (const cJSON *one = manifest_first(topic, "partitions"); one; one = one->next) {
        TRY(read_files_of(backup, one, reterr));
        TRY(read_files_of(backup, manifest_get(one, "commits"), reterr));
    }
    return PYR_OK;
}

enum pyr_err backup_discard_damaged(struct backup *backup, struct pyr_error *reterr)
{
    cJSON *topics = manifest_get(backup->manifest, "topics");
    for (cJSON *topic = topics->child, *next = nullptr; topic; topic = next) {
        next = topic->next;
        if (!backup_is_selected(backup, topic->string) ||
            read_files(backup, topic, reterr) == PYR_OK) {
            continue;
        }
        enum pyr_err err = reterr->code;
        bool is_damaged = err == PYR_ERR_CORRUPT || err == PYR_ERR_NOT_FOUND;
        if (!is_damaged) {
            return err;
        }
        err_wrap(reterr, "discarding the copy of topic '%s'", topic->string);
        backup_warn(backup, reterr, false);
        cJSON_Delete(cJSON_DetachItemViaPointer(topics, topic));
    }
    return PYR_OK;
}

enum pyr_err backup_load_selected(struct backup *backup, struct pyr_error *reterr)
{
    const struct name_list *names = &backup->options.topics;
    ASSERT(!backup->manifest);

    TRY(manifest_load_run(backup, backup->options.run, &backup->manifest, reterr));
    for (size_t index = 0; index < names->count; index++) {
        if (!manifest_get(manifest_get(backup->manifest, "topics"), names->names[index])) {
            return err_set(reterr, PYR_ERR_NOT_FOUND, "the backup has no topic '%s'",
                           names->names[index]);
        }
    }
    return PYR_OK;
}

enum pyr_err backup_verify(struct backup *backup, bool reports, struct pyr_error *reterr)
{
    TRY(backup_load_selected(backup, reterr));
    return backup_verify_files(backup, reports, reterr);
}

enum pyr_err backup_verify_files(struct backup *backup, bool reports, struct pyr_error *reterr)
{
    uint64_t damaged_count = 0;
    const cJSON *first = manifest_first(backup->manifest, "topics");
    for (const cJSON *topic = first; topic; topic = topic->next) {
        if (backup_is_selected(backup, topic->string)) {
            backup->progress_total += count_files(topic);
        }
    }
    for (const cJSON *topic = first; topic; topic = topic->next) {
        uint64_t before = damaged_count;
        if (!backup_is_selected(backup, topic->string)) {
            continue;
        }
        for (const cJSON *partition = manifest_first(topic, "partitions"); partition;
             partition = partition->next) {
            damaged_count += verify_partition(backup, topic, partition);
            damaged_count += verify_commits(backup, topic, partition);
        }
        if (reports && damaged_count == before) {
            backup_report(backup, BACKUP_VERIFIED, topic);
        }
        backup->totals = (struct backup_totals){0};
    }
    if (backup_access_load(backup, false, reports, reterr) != PYR_OK) {
        backup_warn(backup, reterr, false);
        damaged_count++;
    }
    if (damaged_count == 0) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_CORRUPT, "the backup in '%s' has %s", backup->store->url,
                   plural(damaged_count, "damaged or missing file").text);
}
