/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds, commits, lists and removes the runs of a backup. A run is one restorable version, created
 * by one `pyralog backup create`.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "admin/backup/internal.h"
#include "admin/format.h"

static const char *const directories[] = {[BACKUP_DATA] = "data/", [BACKUP_RUN] = "runs/"};

/* The numbers in the names of a backup's data files, or of its manifests, in ascending order. */
struct numbers {
    int64_t *values;
    size_t count;
};

struct object_request backup_request(enum object_verb verb,
                                     enum backup_file_kind kind,
                                     int64_t number)
{
    struct object_request request = {.verb = verb};
    (void)snprintf(request.key, sizeof request.key, "%s%012" PRId64 ".%s", directories[kind],
                   number, kind == BACKUP_DATA ? "batches" : "json");
    return request;
}

/* If @key names a file of @kind, add its number to @numbers, which must have space for it. */
static void add_file_number(struct numbers *numbers, enum backup_file_kind kind, const char *key)
{
    int64_t number = strtoll(key + strlen(directories[kind]), nullptr, 10);
    if (number >= 0 && strcmp(key, backup_request(OBJECT_GET, kind, number).key) == 0) {
        numbers->values[numbers->count++] = number;
    }
}

/* List the numbers of the backup's files of @kind in @numbers. The caller must free
 * @numbers->values, even after an error. */
static enum pyr_err list_files(const struct backup *backup,
                               enum backup_file_kind kind,
                               struct numbers *numbers,
                               struct pyr_error *reterr)
{
    char (*keys)[OBJECT_KEY_BYTES] = calloc(OBJECT_LIST_MAX, sizeof *keys);
    struct object_request request = {.verb = OBJECT_LIST,
                                     .data = {(uint8_t *)keys, OBJECT_LIST_MAX * sizeof *keys}};
    enum pyr_err err;
    (void)snprintf(request.key, sizeof request.key, "%s", directories[kind]);
    do {
        int64_t *grown =
            reallocarray(numbers->values, numbers->count + OBJECT_LIST_MAX, sizeof *grown);
        ASSERT(keys && grown);
        numbers->values = grown;
        err = object_store_call(backup->store, &request, reterr);
        for (size_t index = 0; err == PYR_OK && index < request.count; index++) {
            add_file_number(numbers, kind, keys[index]);
        }
        memcpy(request.after, keys[OBJECT_LIST_MAX - 1], sizeof request.after);
    } while (err == PYR_OK && request.count == OBJECT_LIST_MAX);
    free(keys);
    return err;
}

static enum pyr_err remove_file(const struct backup *backup,
                                enum backup_file_kind kind,
                                int64_t number,
                                struct pyr_error *reterr)
{
    struct object_request request = backup_request(OBJECT_DELETE, kind, number);
    return object_store_call(backup->store, &request, reterr);
}

static enum pyr_err find_last_run(const struct backup *backup,
                                  int64_t *ret_run,
                                  struct pyr_error *reterr)
{
    struct numbers runs = {0};
    enum pyr_err err = list_files(backup, BACKUP_RUN, &runs, reterr);
    *ret_run = runs.count > 0 ? runs.values[runs.count - 1] : 0;
    free(runs.values);
    return err;
}

enum pyr_err manifest_load_run(const struct backup *backup,
                               int64_t run,
                               cJSON **ret_manifest,
                               struct pyr_error *reterr)
{
    if (run == 0) {
        /* To find the latest backup version, also list the manifests in runs/. BACKUP_MANIFEST is
         * only a copy of the latest one, and a crash can leave it outdated. */
        cJSON *copy = nullptr;
        TRY(find_last_run(backup, &run, reterr));
        enum pyr_err err = manifest_load(backup, BACKUP_MANIFEST, &copy, reterr);
        if (err == PYR_OK && manifest_number(copy, "run") >= run) {
            *ret_manifest = copy;
            return PYR_OK;
        }
        cJSON_Delete(copy);
        if (err == PYR_ERR_CORRUPT && run > 0) {
            err_wrap(reterr, "warning: using the manifest of run %" PRId64 " in runs/", run);
            backup_warn(backup, reterr, false);
        } else if (err != PYR_ERR_NOT_FOUND) {
            TRY(err);
        }
    }
    if (run == 0) {
        return err_set(
            reterr, PYR_ERR_NOT_FOUND,
            "'%s' has no " BACKUP_MANIFEST
            "; if a backup was interrupted, run pyralog backup create again to complete it",
            backup->store->url);
    }
    enum pyr_err err = manifest_load(backup, backup_request(OBJECT_GET, BACKUP_RUN, run).key,
                                     ret_manifest, reterr);
    if (err == PYR_ERR_NOT_FOUND) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "the backup has no run %" PRId64 "; see pyralog backup list", run);
    }
    return err;
}

enum pyr_err manifest_commit(const struct backup *backup, struct pyr_error *reterr)
{
    struct object_request partial = {.verb = OBJECT_DELETE, .key = BACKUP_PARTIAL};
    int64_t run = manifest_number(backup->manifest, "run");
    int64_t last = 0;
    enum pyr_err err =
        manifest_save(backup, backup_request(OBJECT_PUT, BACKUP_RUN, run).key, true, reterr);
    if (err == PYR_OK) {
        TRY(find_last_run(backup, &last, reterr));
    }
    /* Another `backup create` has already completed a later run (backup version), so withdraw this
     * one. Creating this run's manifest may have succeeded only because that command had pruned an
     * earlier manifest with the same number. */
    if (last > run) {
        TRY(remove_file(backup, BACKUP_RUN, run, reterr));
    }
    if (last > run || err == PYR_ERR_EXISTS) {
        return err_set(reterr, PYR_ERR_LOCKED,
                       "another command has updated the backup in '%s' in the meantime; run only "
                       "one at a time",
                       backup->store->url);
    }
    TRY(err);
    TRY(manifest_save(backup, BACKUP_MANIFEST, false, reterr));
    return object_store_call(backup->store, &partial, reterr);
}

/* Set @is_used[N] for each data file N that the manifest's entry @owner lists. @is_used has @count
 * + 1 elements; the last one stands for all invalid numbers. */
static void mark_files(const cJSON *owner, bool *is_used, int64_t count)
{
    for (const cJSON *file = manifest_first(owner, "files"); file; file = file->next) {
        int64_t number = manifest_number(file, "number");
        bool is_valid = number >= 0 && number < count;
        is_used[is_valid ? number : count] = true;
    }
}

static void mark_run(const cJSON *manifest, bool *is_used, int64_t count)
{
    mark_files(manifest_get(manifest, "access"), is_used, count);
    for (const cJSON *topic = manifest_first(manifest, "topics"); topic; topic = topic->next) {
        for (const cJSON *one = manifest_first(topic, "partitions"); one; one = one->next) {
            mark_files(one, is_used, count);
            mark_files(manifest_get(one, "commits"), is_used, count);
        }
    }
}

/* List the backup's data files in @files. Fail with PYR_ERR_CORRUPT if a file that @is_used marks
 * is missing. */
static enum pyr_err list_data(const struct backup *backup,
                              const bool *is_used,
                              struct numbers *files,
                              struct pyr_error *reterr)
{
    int64_t count = manifest_number(backup->manifest, "next_file");
    uint64_t missing_count = 0;
    size_t index = 0;
    TRY(list_files(backup, BACKUP_DATA, files, reterr));
    for (int64_t number = 0; number < count; number++) {
        bool exists = index < files->count && files->values[index] == number;
        if (exists) {
            index++;
        } else if (is_used[number]) {
            missing_count++;
        }
    }
    if (missing_count > 0) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "the backup lacks %s and cannot be restored; see pyralog backup verify, and "
                       "add --repair to discard the damaged topics and copy them again",
                       plural(missing_count, "data file").text);
    }
    return PYR_OK;
}

enum pyr_err backup_remove_unused(const struct backup *backup, struct pyr_error *reterr)
{
    struct numbers runs = {0};
    struct numbers files = {0};
    int64_t own = manifest_number(backup->manifest, "run");
    int64_t expired = own - manifest_number(backup->manifest, "keep");
    int64_t count = manifest_number(backup->manifest, "next_file");
    bool *is_used = calloc((size_t)count + 1, sizeof *is_used);
    ASSERT(is_used);

    mark_run(backup->manifest, is_used, count);
    enum pyr_err data_err = list_data(backup, is_used, &files, reterr);
    enum pyr_err err =
        data_err != PYR_OK ? data_err : list_files(backup, BACKUP_RUN, &runs, reterr);
    for (size_t index = 0; err == PYR_OK && index < runs.count && runs.values[index] < own;
         index++) {
        cJSON *kept = nullptr;
        err = runs.values[index] <= expired
                  ? remove_file(backup, BACKUP_RUN, runs.values[index], reterr)
                  : manifest_load_run(backup, runs.values[index], &kept, reterr);
        mark_run(kept, is_used, count);
        cJSON_Delete(kept);
    }
    for (size_t index = 0; err == PYR_OK && index < files.count; index++) {
        if (files.values[index] < count && !is_used[files.values[index]]) {
            err = remove_file(backup, BACKUP_DATA, files.values[index], reterr);
        }
    }
    free(runs.values);
    free(files.values);
    free(is_used);
    TRY(data_err);
    TRY_WRAP(err, reterr, "the backup is complete, but old files were not removed");
    return PYR_OK;
}

enum pyr_err backup_verify_runs(struct backup *backup, struct pyr_error *reterr)
{
    struct numbers runs = {0};
    TRY(backup_verify(backup, true, reterr));
    backup->file_count = (uint64_t)manifest_number(backup->manifest, "next_file");
    bool *is_verified = calloc(backup->file_count + 1, sizeof *is_verified);
    ASSERT(is_verified);
    backup->is_verified = is_verified;
    enum pyr_err err =
        backup->options.run > 0 ? PYR_OK : list_files(backup, BACKUP_RUN, &runs, reterr);
    enum pyr_err result = PYR_OK;
    while (err == PYR_OK && runs.count > 0) {
        mark_run(result == PYR_OK ? backup->manifest : nullptr, is_verified,
                 (int64_t)backup->file_count);
        cJSON_Delete(backup->manifest);
        backup->manifest = nullptr;
        int64_t run = runs.values[--runs.count];
        result = manifest_load_run(backup, run, &backup->manifest, reterr);
        if (result == PYR_OK) {
            result = backup_verify_files(backup, false, reterr);
        }
        if (result != PYR_OK) {
            err_wrap(reterr, "run %" PRId64, run);
            backup_warn(backup, reterr, true);
        }
    }
    free(runs.values);
    free(is_verified);
    return err;
}

enum pyr_err backup_list(struct backup *backup, struct pyr_error *reterr)
{
    struct numbers runs = {0};
    enum pyr_err err = list_files(backup, BACKUP_RUN, &runs, reterr);
    for (size_t index = 0; err == PYR_OK && index < runs.count; index++) {
        cJSON *manifest = nullptr;
        if (manifest_load_run(backup, runs.values[index], &manifest, reterr) != PYR_OK) {
            backup_warn(backup, reterr, true);
        } else {
            const struct backup_result result = {
                .kind = BACKUP_RESULT_RUN,
                .action = BACKUP_LISTED,
                .as.run = {.number = runs.values[index],
                           .time_ms = manifest_number(manifest, "time_ms"),
                           .topic_count =
                               (uint32_t)cJSON_GetArraySize(manifest_get(manifest, "topics"))}};
            reporter_result(&backup->reporter, &result);
        }
        cJSON_Delete(manifest);
    }
    free(runs.values);
    return err;
}
