/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/backup/backup.h"

#include <stdlib.h>
#include <string.h>

#include "admin/backup/internal.h"
#include "metadata/topics.h"

enum pyr_err backup_open(struct io *io,
                         const struct backup_options *options,
                         struct reporter reporter,
                         struct backup **ret_backup,
                         struct pyr_error *reterr)
{
    struct object_store *store = nullptr;
    ASSERT(!options->new_name || options->topics.count == 1);
    ASSERT(options->thread_count <= BACKUP_THREADS_MAX);

    TRY(object_store_open(io, &options->store, &store, reterr));
    struct backup *backup = malloc(sizeof *backup);
    ASSERT(backup);
    *backup = (struct backup){.options = *options,
                              .reporter = reporter,
                              .io = io,
                              .store = store,
                              .is_s3 = strncmp(options->store.url, "s3://", strlen("s3://")) == 0,
                              .lock = PTHREAD_MUTEX_INITIALIZER};
    *ret_backup = backup;
    return PYR_OK;
}

void backup_close(struct backup *backup)
{
    object_store_close(backup->store);
    cJSON_Delete(backup->manifest);
    free(backup);
}

enum pyr_err backup_fetch(struct backup *backup,
                          struct client_partition *partition,
                          struct wire_fetch fetch,
                          struct client_call *ret_call,
                          struct pyr_error *reterr)
{
    fetch.level = WIRE_LEVEL_LEADER;
    struct wire_message message = {.kind = WIRE_FETCH, .as.fetch = fetch};
    const struct client_route route = {.partition = partition};
    return client_run(backup->client, &route, &message, ret_call, reterr);
}

bool backup_is_named(const struct backup *backup, const char *name)
{
    const struct name_list *names = &backup->options.topics;
    for (size_t index = 0; index < names->count; index++) {
        if (strcmp(names->names[index], name) == 0) {
            return true;
        }
    }
    return names->count == 0;
}

bool backup_is_selected(const struct backup *backup, const char *name)
{
    bool is_registry = strcmp(name, REGISTRY_TOPIC) == 0;

    return backup_is_named(backup, name) || (is_registry && !backup->options.skips_schemas);
}

bool backup_is_wanted(const struct backup *backup, const cJSON *topic)
{
    if (!topic || !backup_is_named(backup, topic->string)) {
        return false;
    }
    if (strcmp(topic->string, REGISTRY_TOPIC) == 0) {
        return false;
    }
    bool accepts_deleted = backup->options.topics.count > 0 || backup->options.includes_deleted;
    return accepts_deleted || !cJSON_IsTrue(manifest_get(topic, "is_deleted"));
}

void backup_advance(struct backup *backup,
                    enum backup_activity activity,
                    const char *topic,
                    uint64_t done)
{
    backup->progress_done += done;
    const struct backup_progress progress = {.activity = activity,
                                             .topic = topic,
                                             .bytes = backup->totals.bytes,
                                             .done = backup->progress_done,
                                             .total = backup->progress_total};
    reporter_progress(&backup->reporter, &progress);
}

void backup_report(struct backup *backup, enum backup_action action, const cJSON *topic)
{
    const struct backup_result result = {
        .kind = BACKUP_RESULT_TOPIC,
        .action = action,
        .as.topic = {.name = topic->string,
                     .partition_count =
                         (uint32_t)cJSON_GetArraySize(manifest_get(topic, "partitions")),
                     .totals = backup->totals,
                     .time_ms = manifest_number(topic, "time_ms")}};
    reporter_result(&backup->reporter, &result);
    backup->totals = (struct backup_totals){0};
}

void backup_warn(const struct backup *backup, const struct pyr_error *error, bool is_failure)
{
    reporter_notify(&backup->reporter, is_failure ? NOTICE_FAILURE : NOTICE_WARNING, error);
}
