/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates or updates a backup. copy.c copies the records of each partition.
 *
 * A topic's entry has the field "is_partial" until it is copied and its incomplete transactions are
 * known (commits.h). When the run completes, a partial entry is replaced by that of the previous
 * run, so a complete manifest has only whole topics.
 *
 * Each thread takes the next partition, of whichever topic. Topics are completed in their order.
 */
#include "admin/backup/create.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "admin/backup/commits.h"
#include "admin/backup/internal.h"
#include "admin/describe.h"
#include "admin/format.h"
#include "client/admin/groups.h"
#include "io/system.h"
#include "metadata/topics.h"
#include "schema/codec/keys.h"

/* Maximum passes over the topics. Each copies only what was written during the previous one. */
enum { PASSES_MAX = 5 };

static cJSON *hex_of(struct wire_uuid id)
{
    char text[(2 * sizeof id.value) + 1];
    format_hex(id.value, sizeof id.value, text);
    return cJSON_CreateString(text);
}

bool manifest_has_id(const cJSON *object, const char *name, struct wire_uuid id)
{
    cJSON *text = hex_of(id);
    bool is_same = cJSON_Compare(manifest_get(object, name), text, true);
    cJSON_Delete(text);
    return is_same;
}

/* -- Topics -- */

static cJSON *topic_add(struct backup *backup, const char *name, const struct wire_topic *row)
{
    cJSON *topic =
        manifest_set(manifest_get(backup->manifest, "topics"), name, cJSON_CreateObject());
    manifest_set(topic, "id", hex_of(row->topic));
    manifest_set(topic, "partitions", cJSON_CreateArray());
    return topic;
}

static cJSON *partition_add(cJSON *topic, uint32_t number)
{
    cJSON *entry = manifest_set(manifest_get(topic, "partitions"), nullptr, cJSON_CreateObject());
    manifest_set_number(entry, "partition", number);
    manifest_set_number(entry, "first", 0);
    manifest_set(entry, "files", cJSON_CreateArray());
    return entry;
}

static enum pyr_err topic_begin(struct backup *backup,
                                struct topic_copy *topic,
                                struct pyr_error *reterr)
{
    struct client *client = backup->client;
    cJSON *entry = manifest_get(manifest_get(backup->manifest, "topics"), topic->name);

    if (!entry || topic->replaces) {
        entry = topic_add(backup, topic->name, topic->row);
    }
    topic->entry = entry;
    manifest_set(topic->entry, "is_partial", cJSON_CreateTrue());
    if (!manifest_has_id(topic->entry, "id", topic->row->topic)) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       "topic '%s' was deleted and created again since it was backed up",
                       topic->name);
    }
    TRY(client_topic_open(client, topic->name, 0, &topic->open, reterr));
    if (client_topic_partitions(client, topic->open) < topic->row->partition_count) {
        return err_set(reterr, PYR_ERR_BUSY, "topic '%s' is being changed; run the command again",
                       topic->name);
    }
    return PYR_OK;
}

static enum pyr_err topic_copy_partition(struct creation *creation,
                                         struct topic_copy *topic,
                                         uint32_t number,
                                         struct pyr_error *reterr)
{
    if (number == 0) {
        TRY(topic_begin(creation->backup, topic, reterr));
    }
    cJSON *entry =
        number == 0 ? manifest_first(topic->entry, "partitions") : topic->last_started->next;
    topic->last_started = entry ? entry : partition_add(topic->entry, number);
    struct copy copy = {.topic = topic->name,
                        .row = &topic->row->partitions[number],
                        .partition =
                            client_topic_partition(creation->backup->client, topic->open, number),
                        .entry = topic->last_started,
                        .goal = commits_goal(&creation->search, topic->row, number),
                        .is_compacted = topic_is_compacted(topic->row)};
    commits_prepare(copy.entry);
    enum pyr_err err = backup_copy_partition(creation, &copy, reterr);
    if (err == PYR_OK) {
        err = commits_copy(&creation->search, topic->row, copy.partition, copy.entry, reterr);
    }
    free(copy.pending.data);
    topic->totals.records += copy.totals.records;
    topic->totals.bytes += copy.totals.bytes;
    TRY_WRAP(err, reterr, "%s-%" PRIu32, topic->name, number);
    return PYR_OK;
}

static void topic_complete(struct creation *creation, cJSON *topic, const struct wire_topic *row)
{
    struct backup *backup = creation->backup;
    const char *name = topic->string;
    cJSON *groups = cJSON_DetachItemFromObjectCaseSensitive(creation->group_offsets, name);
    manifest_set(topic, "groups", groups ? groups : cJSON_CreateArray());
    groups = cJSON_DetachItemFromObjectCaseSensitive(creation->share_offsets, name);
    manifest_set(topic, "share_groups", groups ? groups : cJSON_CreateArray());
    manifest_set(topic, "settings", manifest_of_settings(row));
    manifest_set(topic, "configs", manifest_of_configs(row));
    manifest_set(topic, "is_tiered", cJSON_CreateBool(topic_is_tiered(row)));
    manifest_set_number(topic, "time_ms", io_now_wall_ms(backup->io));
    manifest_set_number(topic, "run", manifest_number(backup->manifest, "run"));
    ASSERT(creation->search.copied_count < creation->search.cluster->topic_count);
    creation->search.copied[creation->search.copied_count++] = topic;
    backup_report(backup, BACKUP_COPIED, topic);
}

/* Call after the last partition of @topic. Completes the topic, or reports why it cannot yet. */
static void topic_end(struct creation *creation, const struct topic_copy *topic)
{
    struct backup *backup = creation->backup;
    bool may_replace = backup->options.may_replace && !topic->replaces;
    enum pyr_err err = topic->error.code;
    struct pyr_error notice;

    if (err == PYR_OK) {
        backup->totals = topic->totals;
        topic_complete(creation, topic->entry, topic->row);
    } else if (err == PYR_ERR_NOT_FOUND) {
        err_fill(&notice, err, "skipping topic '%s', which was deleted during the backup",
                 topic->name);
        backup_warn(backup, &notice, backup->options.topics.count > 0);
    } else if (err == PYR_ERR_CONDITION) {
        err_fill(
            &notice, err, "%s; %s", topic->error.message,
            may_replace
                ? "replacing its copy"
                : "keeping its old copy; use a new directory, or --replace to discard that copy");
        backup_warn(backup, &notice, !may_replace);
    } else if (err == PYR_ERR_CORRUPT) {
        err_fill(&notice, err, "%s; keeping any old copy of topic '%s'", topic->error.message,
                 topic->name);
        backup_warn(backup, &notice, true);
    }
    if (err == PYR_ERR_CONDITION && may_replace) {
        ASSERT(creation->queued_count < 2 * creation->search.cluster->topic_count);
        creation->queue[creation->queued_count++] =
            (struct topic_copy){.name = topic->name, .row = topic->row, .replaces = true};
    }
}

/* Copy the next partition in the queue, or skip it after an error. */
static void copy_next(struct creation *creation)
{
    ASSERT(creation->done_count <= creation->started_count);
    ASSERT(creation->started_count < creation->queued_count);

    struct topic_copy *topic = &creation->queue[creation->started_count];
    uint32_t number = topic->started_count++;
    struct pyr_error error = creation->error;

    if (topic->started_count == topic->row->partition_count) {
        creation->started_count++;
    }
    if (topic->error.code == PYR_OK &&
        (error.code != PYR_OK || topic_copy_partition(creation, topic, number, &error) != PYR_OK)) {
        topic->error = error;
        bool affects_only_topic = error.code == PYR_ERR_CONDITION ||
                                  error.code == PYR_ERR_NOT_FOUND || error.code == PYR_ERR_CORRUPT;
        if (creation->error.code == PYR_OK && !affects_only_topic) {
            creation->error = error;
        }
    }
    if (++topic->done_count == topic->row->partition_count) {
        client_topic_close(creation->backup->client, topic->open);
    }
    for (topic = &creation->queue[creation->done_count];
         creation->done_count < creation->started_count &&
         topic->done_count == topic->started_count;
         creation->done_count++) {
        topic_end(creation, topic++);
    }
}

static void *copy_queue(void *ctx)
{
    struct creation *creation = ctx;
    (void)pthread_mutex_lock(&creation->backup->lock);
    while (creation->started_count < creation->queued_count) {
        copy_next(creation);
    }
    (void)pthread_mutex_unlock(&creation->backup->lock);
    return nullptr;
}

/* Copy the schema registry if @is_registry, and else the other selected topics. */
static enum pyr_err copy_topics(struct creation *creation,
                                const struct wire_metadata_response *cluster,
                                bool is_registry,
                                struct pyr_error *reterr)
{
    struct backup *backup = creation->backup;
    pthread_t threads[BACKUP_THREADS_MAX];
    int64_t count = 0;

    struct topic_copy *queue = calloc((2 * (size_t)cluster->topic_count) + 1, sizeof *queue);
    ASSERT(queue);
    creation->queue = queue;
    creation->queued_count = 0;
    creation->started_count = 0;
    creation->done_count = 0;
    for (const cJSON *topic = creation->live->child; topic; topic = topic->next) {
        const struct wire_topic *row = &cluster->topics[topic->valueint];
        if (backup_is_selected(backup, topic->string) && row->partition_count > 0 &&
            is_registry == (strcmp(topic->string, REGISTRY_TOPIC) == 0)) {
            creation->queue[creation->queued_count++] =
                (struct topic_copy){.name = topic->string, .row = row};
        }
    }
    (void)pthread_mutex_unlock(&backup->lock);
    while (!is_registry && count + 1 < backup->options.thread_count &&
           kernel_thread_start(&threads[count], "pyr-backup", copy_queue, creation) == 0) {
        count++;
    }
    (void)copy_queue(creation);
    while (count > 0) {
        (void)pthread_join(threads[--count], nullptr);
    }
    (void)pthread_mutex_lock(&backup->lock);
    ASSERT(creation->done_count == creation->queued_count);
    free(queue);
    *reterr = creation->error;
    return reterr->code;
}

/* -- The run -- */

static void add_group_offsets(cJSON *by_topic, const char *name, const struct pyr_group *group)
{
    for (size_t index = 0; index < group->partition_count; index++) {
        const struct pyr_group_partition *row = &group->partitions[index];
        cJSON *rows = manifest_get(by_topic, row->topic);
        if (row->offset < 0) {
            continue;
        }
        if (!rows) {
            rows = manifest_set(by_topic, row->topic, cJSON_CreateArray());
        }
        cJSON *entry = manifest_set(rows, nullptr, cJSON_CreateObject());
        manifest_set(entry, "group", cJSON_CreateString(name));
        manifest_set_number(entry, "partition", row->partition);
        manifest_set_number(entry, "offset", row->offset);
    }
}

/* Group offsets are read before the records, so that they do not point past the backup's end. */
static enum pyr_err read_group_offsets(struct creation *creation, struct pyr_error *reterr)
{
    struct pyr_client *client = creation->api;
    struct pyr_groups *groups = nullptr;

    cJSON_Delete(creation->group_offsets);
    cJSON_Delete(creation->share_offsets);
    creation->group_offsets = cJSON_CreateObject();
    creation->share_offsets = cJSON_CreateObject();
    ASSERT(creation->group_offsets && creation->share_offsets);
    enum pyr_err err = pyr_groups_read(client, &groups, reterr);
    for (size_t index = 0; err == PYR_OK && index < groups->group_count; index++) {
        struct pyr_group *group = nullptr;
        err = pyr_group_read(client, groups->groups[index].name, &group, reterr);
        if (err == PYR_OK) {
            add_group_offsets(group->type == PYR_GROUP_SHARE ? creation->share_offsets
                                                             : creation->group_offsets,
                              groups->groups[index].name, group);
        }
        pyr_group_free(group);
        if (err == PYR_ERR_NOT_FOUND) {
            err = PYR_OK;
        }
    }
    pyr_groups_free(groups);
    return err;
}

/* Return the offset that the manifest's @topic (may be NULL) has for the group and partition of
 * @row, or 0. */
static int64_t find_group_offset(const cJSON *topic, const cJSON *row)
{
    for (const cJSON *other = manifest_first(topic, "groups"); other; other = other->next) {
        if (manifest_number(other, "partition") == manifest_number(row, "partition") &&
            strcmp(manifest_text(other, "group"), manifest_text(row, "group")) == 0) {
            return manifest_number(other, "offset");
        }
    }
    return 0;
}

/* Lower the group offsets of @topic to those of @old (may be NULL). Return whether any moved. */
static bool rewind_topic_offsets(const cJSON *topic, const cJSON *old)
{
    bool has_moved = false;

    for (cJSON *row = manifest_first(topic, "groups"); row; row = row->next) {
        int64_t offset = find_group_offset(old, row);
        int64_t current = manifest_number(row, "offset");
        manifest_set_number(row, "offset", MIN(offset, current));
        if (offset < current) {
            has_moved = true;
        }
    }
    return has_moved;
}

/* Revert to the previous backup's group offsets, because all output up to those is backed up. */
static void rewind_group_offsets(const struct creation *creation)
{
    const cJSON *old_topics = manifest_get(creation->previous, "topics");
    bool has_moved = false;

    for (size_t index = 0; index < creation->search.copied_count; index++) {
        const cJSON *topic = creation->search.copied[index];
        const cJSON *old = manifest_get(old_topics, topic->string);
        bool is_same = cJSON_Compare(manifest_get(old, "id"), manifest_get(topic, "id"), true);
        if (rewind_topic_offsets(topic, is_same ? old : nullptr)) {
            has_moved = true;
        }
    }
    if (has_moved) {
        struct pyr_error warning;
        err_fill(
            &warning, PYR_ERR_BUSY,
            "an open transaction may hold back the output of a job, so this run keeps the previous "
            "run's group offsets; a group that had none will start from the beginning");
        backup_warn(creation->backup, &warning, false);
    }
}

static enum pyr_err copy_config_page(void *groups,
                                     const struct wire_group_config_response *list,
                                     struct pyr_error *)
{
    cJSON *group = nullptr;

    for (uint32_t index = 0; index < list->row_count; index++) {
        const struct wire_group_setting *row = &list->rows[index];
        char name[UINT8_MAX + 1];
        char value[UINT8_MAX + 1];
        if (index == 0 || !bytes_equal(row->group, row[-1].group)) {
            (void)snprintf(name, sizeof name, "%.*s", (int)row->group.count,
                           (const char *)row->group.data);
            group = manifest_set(groups, name, cJSON_CreateObject());
        }
        (void)snprintf(name, sizeof name, "%.*s", (int)row->name.count,
                       (const char *)row->name.data);
        (void)snprintf(value, sizeof value, "%.*s", (int)row->value.count,
                       (const char *)row->value.data);
        manifest_set(group, name, cJSON_CreateString(value));
    }
    return PYR_OK;
}

static enum pyr_err copy_group_configs(struct backup *backup, struct pyr_error *reterr)
{
    cJSON *groups = manifest_set(backup->manifest, "group_configs", cJSON_CreateObject());

    return client_group_configs_visit(backup->client, copy_config_page, groups, reterr);
}

/* Start the manifest of a new backup, in a directory that has no other files. */
static enum pyr_err manifest_begin(struct backup *backup,
                                   struct wire_uuid cluster,
                                   struct pyr_error *reterr)
{
    char keys[3][OBJECT_KEY_BYTES] = {0};
    struct object_request request = {.verb = OBJECT_LIST, .data = {(uint8_t *)keys, sizeof keys}};
    TRY(object_store_call(backup->store, &request, reterr));
    for (size_t index = 0; index < request.count; index++) {
        if (strcmp(keys[index], "lock") != 0 && strcmp(keys[index], "manifest.tmp") != 0) {
            return err_set(reterr, PYR_ERR_EXISTS,
                           "'%s' has no " BACKUP_MANIFEST
                           ", and cannot hold a new backup because it is not empty",
                           backup->store->url);
        }
    }
    backup->manifest = cJSON_CreateObject();
    manifest_set_number(backup->manifest, "format", BACKUP_FORMAT);
    manifest_set(backup->manifest, "cluster", hex_of(cluster));
    manifest_set_number(backup->manifest, "next_file", 0);
    manifest_set(backup->manifest, "topics", cJSON_CreateObject());
    return manifest_save(backup, BACKUP_PARTIAL, false, reterr);
}

/* Load the manifest to extend, and that of the last completed backup into *@ret_previous. */
static enum pyr_err manifest_open(struct backup *backup,
                                  struct wire_uuid cluster,
                                  cJSON **ret_previous,
                                  struct pyr_error *reterr)
{
    enum pyr_err err = manifest_load_run(backup, 0, ret_previous, reterr);
    int64_t last = manifest_number(*ret_previous, "run");
    if (err == PYR_OK || err == PYR_ERR_NOT_FOUND) {
        err = manifest_load(backup, BACKUP_PARTIAL, &backup->manifest, reterr);
    }
    if (err != PYR_OK && err != PYR_ERR_NOT_FOUND) {
        return err;
    }
    /* Ignore a partial manifest left by an older backup: its data files may have been removed. */
    if (*ret_previous && manifest_number(backup->manifest, "run") != last + 1) {
        cJSON_Delete(backup->manifest);
        backup->manifest = cJSON_Duplicate(*ret_previous, true);
        ASSERT(backup->manifest);
    } else if (!backup->manifest) {
        TRY(manifest_begin(backup, cluster, reterr));
    }
    if (!manifest_has_id(backup->manifest, "cluster", cluster)) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "'%s' holds a backup of another cluster; use a new directory",
                       backup->store->url);
    }
    int64_t keep = backup->options.keep_count;
    manifest_set_number(backup->manifest, "keep",
                        keep > 0 ? keep : manifest_number(*ret_previous, "keep"));
    manifest_set_number(backup->manifest, "run", last + 1);
    return PYR_OK;
}

/* Remove from the manifest's entry @owner the data files that end at or below offset @start. */
static void prune_files(cJSON *owner, int64_t start)
{
    size_t count = 0;
    for (const cJSON *file = manifest_first(owner, "files");
         file && manifest_number(file, "end") <= start; file = file->next) {
        count++;
    }
    for (; count > 0; count--) {
        cJSON_DeleteItemFromArray(manifest_get(owner, "files"), 0);
    }
}

static void prune_partition(cJSON *partition)
{
    int64_t start = manifest_number(partition, "start");
    prune_files(partition, start);
    prune_files(manifest_get(partition, "commits"), start);
    manifest_set_number(partition, "first", start);
}

/* Remove from the new manifest the topics and records that the cluster has deleted. Earlier
 * versions of the backup keep them. */
static void prune_topics(const struct backup *backup, cJSON *topics, const cJSON *live)
{
    for (cJSON *topic = topics->child, *next = nullptr; topic; topic = next) {
        next = topic->next;
        if (!backup_is_selected(backup, topic->string)) {
            continue;
        }
        for (cJSON *one = manifest_first(topic, "partitions"); one; one = one->next) {
            prune_partition(one);
        }
        if (backup->is_superuser && !manifest_get(live, topic->string)) {
            cJSON_Delete(cJSON_DetachItemViaPointer(topics, topic));
        }
    }
}

/* Finalize and store the manifest. @live has a field for each topic that the cluster has now. */
static enum pyr_err manifest_complete(struct backup *backup,
                                      cJSON *previous,
                                      const cJSON *live,
                                      struct pyr_error *reterr)
{
    cJSON *topics = manifest_get(backup->manifest, "topics");
    for (cJSON *topic = topics->child, *next = nullptr; topic; topic = next) {
        next = topic->next;
        if (manifest_get(topic, "is_partial")) {
            cJSON *old = cJSON_DetachItemFromObjectCaseSensitive(manifest_get(previous, "topics"),
                                                                 topic->string);
            cJSON_Delete(cJSON_DetachItemViaPointer(topics, topic));
            /* Use the previous backup's entry, if there is one. */
            (void)cJSON_AddItemToArray(topics, old);
        }
    }
    for (cJSON *topic = topics->child; topic; topic = topic->next) {
        manifest_set(topic, "is_deleted", cJSON_CreateBool(!manifest_get(live, topic->string)));
    }
    if (manifest_number(backup->manifest, "keep") > 0) {
        prune_topics(backup, topics, live);
    }
    manifest_set_number(backup->manifest, "time_ms", io_now_wall_ms(backup->io));
    TRY(manifest_commit(backup, reterr));
    return backup_remove_unused(backup, reterr);
}

/* Return whether the user may read the schema registry, and warn if not. */
static bool may_read_registry(struct creation *creation)
{
    struct pyr_kv *kv = nullptr;
    struct pyr_kv_reader *reader = nullptr;
    struct pyr_kv_entry entry;
    struct pyr_error error;
    enum pyr_err err = pyr_kv_connect(creation->api, REGISTRY_TOPIC, nullptr, &kv, &error);

    if (err == PYR_OK) {
        err = pyr_kv_reader_open(kv, &reader, &error);
    }
    if (err == PYR_OK) {
        const struct pyr_kv_key key = {NEXT_ID_KEY, strlen(NEXT_ID_KEY)};
        err = pyr_kv_get_many(reader, &key, 1, &entry, &error);
    }
    pyr_kv_reader_close(reader);
    IGNORE_ERROR(pyr_kv_close(kv, nullptr), "a served table buffers no writes");
    if (err == PYR_ERR_DENIED) {
        err_wrap(&error, "warning: any schemas are left out, because this needs the permissions to "
                         "read the topic " REGISTRY_TOPIC " and to describe the cluster");
        backup_warn(creation->backup, &error, false);
    }
    return err != PYR_ERR_DENIED;
}

/* Fill @live with a map from each non-internal topic's name to its index in @cluster. */
static enum pyr_err list_topics(struct backup *backup,
                                const struct wire_metadata_response *cluster,
                                cJSON *live,
                                struct pyr_error *reterr)
{
    const struct name_list *names = &backup->options.topics;
    for (uint32_t index = 0; index < cluster->topic_count; index++) {
        const struct wire_topic *row = &cluster->topics[index];
        char name[TOPIC_NAME_BYTES_MAX + 1];
        (void)snprintf(name, sizeof name, "%.*s", (int)row->name.count,
                       (const char *)row->name.data);
        if (cluster_topic_is_internal(row->name)) {
            continue;
        }
        manifest_set_number(live, name, index);
        if (backup_is_selected(backup, name)) {
            backup->progress_total += row->partition_count;
        }
    }
    for (size_t index = 0; index < names->count; index++) {
        if (!manifest_get(live, names->names[index])) {
            return err_set(reterr, PYR_ERR_NOT_FOUND,
                           "topic '%s' not found; see pyralog topic list", names->names[index]);
        }
    }
    return PYR_OK;
}

/* Copy the group offsets and the new records, and find the transactions that are incomplete. */
static enum pyr_err copy_pass(struct creation *creation,
                              const struct wire_metadata_response *cluster,
                              struct pyr_error *reterr)
{
    struct backup *backup = creation->backup;
    struct commit_search *search = &creation->search;
    uint64_t wait_ns = (uint64_t)backup->options.txn_wait_ns;

    commits_release(search);
    *search = (struct commit_search){.backup = backup, .cluster = cluster, .live = creation->live};
    TRY(read_group_offsets(creation, reterr));
    TRY(commits_begin(search, reterr));
    creation->txn_deadline_ns = io_now_mono_ns(backup->io) + wait_ns;
    TRY(copy_topics(creation, cluster, false, reterr));
    /* The registry comes last, so that it has the schema of every record that was copied. */
    TRY(copy_topics(creation, cluster, true, reterr));
    /* Do not wait for open transactions a second time if the first wait has timed out. */
    search->deadline_ns = search->offsets_may_be_ahead ? 0 : io_now_mono_ns(backup->io) + wait_ns;
    return commits_end(search, reterr);
}

/* Repeat the copy until a restore could safely leave out every incomplete transaction. */
static enum pyr_err copy_until_whole(struct creation *creation,
                                     const struct wire_metadata_response *cluster,
                                     struct pyr_error *reterr)
{
    struct commit_search *search = &creation->search;

    TRY(copy_pass(creation, cluster, reterr));
    for (int count = 1; search->obstacle.code != PYR_OK; count++) {
        struct pyr_error notice;
        if (count == PASSES_MAX || search->offsets_may_be_ahead) {
            TRY(manifest_save(creation->backup, BACKUP_PARTIAL, false, reterr));
            return err_set(
                reterr, PYR_ERR_BUSY,
                "%s; end any stuck transaction (see pyralog txn list), and run the command again",
                search->obstacle.message);
        }
        err_fill(&notice, PYR_ERR_BUSY, "%s; copying the newer records too",
                 search->obstacle.message);
        backup_warn(creation->backup, &notice, false);
        creation->backup->progress_done = 0;
        TRY(copy_pass(creation, cluster, reterr));
    }
    if (search->offsets_may_be_ahead) {
        rewind_group_offsets(creation);
    }
    for (size_t index = 0; index < search->copied_count; index++) {
        cJSON_DeleteItemFromObjectCaseSensitive(search->copied[index], "is_partial");
    }
    return PYR_OK;
}

static enum pyr_err copy_cluster(struct creation *creation, struct pyr_error *reterr)
{
    struct backup *backup = creation->backup;
    const struct wire_metadata_response *cluster =
        &creation->metadata.response.as.metadata_response;

    TRY(view_get_metadata(backup->client, CLIENT_CONTROLLER, 0, nullptr, &creation->metadata,
                          reterr));
    TRY(list_topics(backup, cluster, creation->live, reterr));
    /* Check access to the registry even if the topic list lacks it, because ACLs may hide it. */
    if (!manifest_get(creation->live, REGISTRY_TOPIC) || !backup_is_named(backup, REGISTRY_TOPIC)) {
        backup->options.skips_schemas = !may_read_registry(creation);
    }
    TRY(manifest_open(backup, cluster->cluster, &creation->previous, reterr));
    if (backup->options.may_repair) {
        TRY(backup_discard_damaged(backup, reterr));
    }
    TRY(copy_group_configs(backup, reterr));
    TRY(copy_until_whole(creation, cluster, reterr));
    if (backup->options.topics.count == 0) {
        TRY(backup_access_copy(backup, reterr));
    }
    return manifest_complete(backup, creation->previous, creation->live, reterr);
}

/* Create the directory @dir if it is missing, and lock it. */
static enum pyr_err lock_directory(struct io *io,
                                   const char *dir,
                                   struct io_file **ret_lock,
                                   struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    int64_t holder = 0;

    int error = io_create_dir(io, dir);
    if (error == 0 || error == EEXIST) {
        (void)snprintf(path, sizeof path, "%s/..", dir);
        error = io_sync_dir(io, path);
        (void)snprintf(path, sizeof path, "%s/lock", dir);
        if (error == 0 || error == EACCES) {
            error = io_lock(io, path, &holder, ret_lock);
        }
    }
    if (error == EWOULDBLOCK) {
        return err_set(reterr, PYR_ERR_LOCKED,
                       "process %" PRId64 " is already writing a backup to '%s'", holder, dir);
    }
    return err_check_errno(reterr, error, "cannot write to '%s'", dir);
}

/* Refuse a backup in an unsupported format. Do so before locking it, which writes to a file. */
static enum pyr_err check_format(const struct backup *backup, struct pyr_error *reterr)
{
    cJSON *manifest = nullptr;
    enum pyr_err err = manifest_load(backup, BACKUP_MANIFEST, &manifest, reterr);
    cJSON_Delete(manifest);
    return err == PYR_ERR_VERSION ? err : PYR_OK;
}

enum pyr_err backup_create(struct backup *backup, struct pyr_client *api, struct pyr_error *reterr)
{
    struct io *io = backup->io;
    struct io_file *lock = nullptr;
    backup->client = api->client;
    if (!backup->is_s3) {
        TRY(check_format(backup, reterr));
        TRY(lock_directory(io, backup->store->url, &lock, reterr));
    }
    struct creation creation = {.backup = backup, .api = api, .live = cJSON_CreateObject()};
    ASSERT(creation.live);
    (void)pthread_mutex_lock(&backup->lock);
    enum pyr_err err = copy_cluster(&creation, reterr);
    (void)pthread_mutex_unlock(&backup->lock);
    commits_release(&creation.search);
    client_call_release(backup->client, &creation.metadata);
    cJSON_Delete(creation.group_offsets);
    cJSON_Delete(creation.share_offsets);
    cJSON_Delete(creation.previous);
    cJSON_Delete(creation.live);
    io_close(io, lock);
    return err;
}
