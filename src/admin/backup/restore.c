/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Restores a backup, by supplying its batches to an importer (admin/import/import.h).
 *
 * A topic is first created with retention and compaction turned off. It gets its real settings,
 * which may make it a key-value table, once it has all its records. The same backup always yields
 * the same batches, so an interrupted restore can be resumed by supplying them again.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "admin/backup/cut.h"
#include "admin/backup/internal.h"
#include "admin/backup/schemas.h"
#include "admin/format.h"
#include "admin/import/import.h"
#include "admin/import/topics.h"
#include "client/admin/groups.h"
#include "client/admin/topics.h"
#include "client/consumer/fetcher.h"
#include "io/io.h"
#include "metadata/group_config.h"
#include "metadata/topics.h"

enum {
    /* Maximum number of settings of a topic in a backup. It allows for backups from newer
     * versions, which may have more settings. */
    CONFIGS_MAX = 2 * TOPIC_CONFIG_COUNT,
    RETRY_PAUSE_MS = 20,
};

struct restore {
    struct backup *backup;
    struct importer *importer;
    struct backup_cut cut;
    uint32_t node_count;
    struct quorum_rules defaults; /* Those of the cluster. */
    bool is_same_cluster;         /* The backup is of the cluster that it is restored into. */

    /* The current partition. */
    struct import_partition part;
    int64_t start; /* The log start offset to restore. */
    /* The restore has reached a batch that is newer than the time given with --until. */
    bool has_reached_time;
};

/* -- Partitions -- */

static bool has_records_from(const struct batch_header *header, int64_t start)
{
    return header->record_count > 0 && batch_offset_end(header) > start;
}

/* Append the batches among @batches that the restore includes to the current partition. Then fill
 * the remaining offsets up to @end with empty batches. */
static enum pyr_err supply_batches(struct restore *restore,
                                   struct bytes batches,
                                   int64_t end,
                                   struct pyr_error *reterr)
{
    for (struct batch_iter iter = {.rest = batches}; batch_iter_next(&iter);) {
        if (has_records_from(&iter.header, restore->start) &&
            !cut_excludes(&restore->cut, &iter.header)) {
            TRY(import_batch(restore->importer, &restore->part, iter.data, reterr));
        }
    }
    TRY(import_skip_to(restore->importer, &restore->part, end, reterr));
    return import_flush(restore->importer, reterr);
}

/* Call supply_batches, and retry until there has been no progress for the client's timeout. */
static enum pyr_err restore_batches(struct restore *restore,
                                    struct bytes batches,
                                    int64_t end,
                                    struct pyr_error *reterr)
{
    struct backup *backup = restore->backup;
    const int64_t first = restore->part.end;
    uint64_t deadline_ns = client_deadline_ns(backup->client, 0);

    for (;;) {
        const struct import_totals before = import_totals_of(restore->importer);
        enum pyr_err err = supply_batches(restore, batches, end, reterr);
        const struct import_totals after = import_totals_of(restore->importer);
        backup->totals.records += after.records - before.records;
        backup->totals.bytes += after.bytes - before.bytes;

        /* A full disk may be temporary, because the uploads of a tiered topic free space. */
        bool may_retry = err == PYR_ERR_CONDITION || err == PYR_ERR_TIMEOUT ||
                         err == PYR_ERR_OUTCOME_UNKNOWN || err == PYR_ERR_BUSY ||
                         err == PYR_ERR_NOT_LEADER || err == PYR_ERR_DISK_FULL;
        if (!may_retry || io_now_mono_ns(backup->io) >= MAX(deadline_ns, after.deadline_ns)) {
            return err;
        }
        engine_sleep(backup->client, RETRY_PAUSE_MS);
        TRY(import_rewind(restore->importer, &restore->part, first, reterr));
    }
}

/* Return the leading @batches, up to the first one that is newer than the time of --until. */
static struct bytes limit_to_time(struct restore *restore, struct bytes batches)
{
    for (struct batch_iter iter = {.rest = batches}; batch_iter_next(&iter);) {
        if (has_records_from(&iter.header, restore->start) &&
            iter.header.max_timestamp > restore->backup->options.until_ms) {
            restore->has_reached_time = true;
            restore->cut.has_reached_time = true;
            return (struct bytes){batches.data, (size_t)(iter.data.data - batches.data)};
        }
    }
    return batches;
}

static enum pyr_err restore_file(struct restore *restore,
                                 const cJSON *file,
                                 struct pyr_error *reterr)
{
    struct bytes_mut data = {0};
    TRY(backup_file_read(restore->backup, file, &data, reterr));
    const struct bytes batches = limit_to_time(restore, (struct bytes){data.data, data.count});
    enum pyr_err err = restore_batches(restore, batches, restore->part.end, reterr);
    io_free(restore->backup->io, data.data);
    return err;
}

/* Restore the records of the manifest's entry @partition into @log. Then set the entry's "start"
 * and "end" to the offsets that were actually restored. */
static enum pyr_err restore_partition(struct restore *restore,
                                      const char *topic,
                                      cJSON *partition,
                                      struct client_partition *log,
                                      struct pyr_error *reterr)
{
    struct backup *backup = restore->backup;
    int64_t start = 0;

    restore->part = (struct import_partition){.log = log};
    restore->start =
        manifest_number(partition, backup->options.includes_deleted ? "first" : "start");
    restore->has_reached_time = false;
    TRY(import_begin(restore->importer, &restore->part, reterr));
    for (const cJSON *file = manifest_first(partition, "files"); file; file = file->next) {
        if (!restore->has_reached_time) {
            TRY(restore_file(restore, file, reterr));
        }
        backup_advance(backup, BACKUP_RESTORING, topic, 1);
    }
    int64_t end = restore->has_reached_time ? restore->start : manifest_number(partition, "end");
    TRY(restore_batches(restore, (struct bytes){0}, end, reterr));
    TRY(import_check_end(&restore->part, reterr));
    if (restore->start > 0) {
        TRY(client_find_offset(backup->client, log, CLIENT_POSITION_START, 0, &start, reterr));
    }
    if (start < restore->start) {
        TRY(client_trim(backup->client, log, restore->start, reterr));
    }
    manifest_set_number(partition, "start", restore->start);
    manifest_set_number(partition, "end", restore->part.end);
    return PYR_OK;
}

/* -- Topics -- */

static void warn_about_group(struct backup *backup, const char *topic, struct pyr_error *error)
{
    bool has_members = error->code == PYR_ERR_CONDITION;
    err_wrap(error, "cannot restore the group offsets of topic '%s'%s", topic,
             has_members ? " (stop the group's consumers, and repeat with --resume)" : "");
    backup_warn(backup, error, true);
}

/* Commit the backed-up group offsets of @topic, clamped to the range of offsets that was restored.
 * A group's offsets for consecutive partitions go in one request. */
static void restore_groups(struct backup *backup,
                           const cJSON *topic,
                           struct client_topic *open,
                           bool is_share)
{
    const cJSON *partitions = manifest_get(topic, "partitions");
    int64_t *offsets = calloc((size_t)cJSON_GetArraySize(partitions) + 1, sizeof *offsets);
    struct client_group_offsets run = {.topic = open, .offsets = offsets, .is_share = is_share};
    ASSERT(offsets);

    for (const cJSON *row = manifest_first(topic, is_share ? "share_groups" : "groups"); row;
         row = row->next) {
        const char *group = manifest_text(row, "group");
        int number = (int)manifest_number(row, "partition");
        const cJSON *partition = cJSON_GetArrayItem(partitions, number);
        int64_t offset = manifest_number(row, "offset");
        int64_t start = manifest_number(partition, "start");
        int64_t end = manifest_number(partition, "end");
        struct pyr_error error;
        if (partition && run.count == 0) {
            run.first = (uint32_t)number;
        }
        if (partition) {
            offsets[run.count++] = offset < start ? start : MIN(end, offset);
        }
        bool run_continues = strcmp(manifest_text(row->next, "group"), group) == 0 &&
                             manifest_number(row->next, "partition") == (int64_t)number + 1;
        if (run.count == 0 || run_continues) {
            continue;
        }
        if (client_group_reset(backup->client, group, &run, &error) != PYR_OK) {
            warn_about_group(backup, topic->string, &error);
        }
        run.count = 0;
    }
    free(offsets);
}

/* Warn if the topic that @change creates has fewer replicas than a new one, although nobody asked
 * for that. */
static void warn_about_replicas(const struct restore *restore,
                                const struct client_topic_change *change)
{
    uint32_t wanted = MIN((uint32_t)restore->defaults.voter_count, restore->node_count);
    struct pyr_error warning;

    if (restore->backup->options.replicas == 0 && change->replication_factor < wanted) {
        err_fill(&warning, PYR_ERR_CONDITION,
                 "warning: topic '%s' gets %s as in the backup, fewer than the cluster's default; "
                 "restore with --replicas=%" PRIu32
                 ", or raise it afterward with pyralog topic alter",
                 change->name, plural(change->replication_factor, "replica").text, wanted);
        backup_warn(restore->backup, &warning, false);
    }
}

/* Create @topic with temporary settings for the restore: it syncs every batch, and does not
 * recompress, compact or delete any. */
static enum pyr_err create_plain(const struct restore *restore,
                                 const cJSON *topic,
                                 struct pyr_error *reterr)
{
    const struct backup *backup = restore->backup;
    const cJSON *settings = manifest_get(topic, "settings");
    uint32_t saved_replicas = (uint32_t)manifest_number(settings, "replication_factor");
    struct client_topic_change change = {
        .name = topic->string,
        .partition_count = (uint32_t)cJSON_GetArraySize(manifest_get(topic, "partitions")),
        .replication_factor = import_choose_replicas((uint32_t)backup->options.replicas,
                                                     saved_replicas, restore->node_count),
        .unclean_election = manifest_number(settings, "unclean_election") != 0,
        .may_exist = backup->options.may_resume};
    uint32_t write_quorum =
        import_choose_write_quorum(restore->defaults, change.replication_factor, saved_replicas,
                                   (uint32_t)manifest_number(settings, "write_quorum"));

    if (write_quorum > 0) {
        client_topic_ensure_number(&change, TOPIC_CONFIG_WRITE_QUORUM, write_quorum);
    }
    if (change.replication_factor == saved_replicas) {
        manifest_take_setting(topic, TOPIC_CONFIG_READ_QUORUM, &change);
    }
    manifest_take_setting(topic, TOPIC_CONFIG_SEGMENT_BYTES, &change);
    client_topic_ensure(&change, TOPIC_CONFIG_SYNC, "always");
    client_topic_ensure(&change, TOPIC_CONFIG_COMPRESSION, "producer");
    client_topic_ensure(&change, TOPIC_CONFIG_RETENTION_MS, "-1");
    client_topic_ensure(&change, TOPIC_CONFIG_RETENTION_BYTES, "-1");
    client_topic_ensure(&change, TOPIC_CONFIG_CLEANUP, "delete");
    TRY(client_topic_create(backup->client, &change, reterr));
    warn_about_replicas(restore, &change);
    return PYR_OK;
}

/* Convert the JSON field @item and its later siblings, which are settings, into @changes. Return
 * their number. */
static uint32_t changes_of(const cJSON *item, struct wire_config_change changes[CONFIGS_MAX])
{
    uint32_t count = 0;

    for (; item && count < CONFIGS_MAX; item = item->next) {
        if (item->string && cJSON_IsString(item)) {
            changes[count++] = topic_config_pair(item->string, item->valuestring);
        }
    }
    return count;
}

static enum pyr_err apply_settings(struct client *client,
                                   struct client_topic *open,
                                   const cJSON *topic,
                                   struct pyr_error *reterr)
{
    const struct log_id log = client_partition_log(client, client_topic_partition(client, open, 0));
    struct client_topic_change saved = {0};
    struct wire_config_change *configs = calloc(TOPIC_CONFIG_COUNT + CONFIGS_MAX, sizeof *configs);
    if (!configs) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the settings of a topic");
    }

    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        /* Skip the settings for the write and read quorum sizes, which were applied when the topic
         * was created. */
        if (key != TOPIC_CONFIG_WRITE_QUORUM && key != TOPIC_CONFIG_READ_QUORUM) {
            manifest_take_setting(topic, key, &saved);
        }
    }
    memcpy(configs, saved.configs, sizeof saved.configs);
    uint32_t count = saved.config_count;
    count += changes_of(manifest_first(topic, "configs"), configs + count);
    struct wire_message message = {.kind = WIRE_TOPIC_ALTER,
                                   .as.topic_alter = {.configs = configs, .config_count = count}};
    memcpy(message.as.topic_alter.topic.value, log.value, LOG_ID_TOPIC_BYTES);
    enum pyr_err err = client_run(client, nullptr, &message, nullptr, reterr);
    free(configs);
    return err;
}

/* Turn tiered storage on if @topic had it, or warn that the cluster has none. */
static enum pyr_err restore_tiering(struct backup *backup,
                                    const cJSON *topic,
                                    struct pyr_error *reterr)
{
    static const enum topic_config keys[] = {TOPIC_CONFIG_REMOTE_STORAGE,
                                             TOPIC_CONFIG_LOCAL_RETENTION_MS,
                                             TOPIC_CONFIG_LOCAL_RETENTION_BYTES};

    const char *enable = topic_config_info(TOPIC_CONFIG_REMOTE_STORAGE)->name;
    cJSON *saved = manifest_get(topic, "configs");
    struct client_topic_change change = {.name = topic->string};
    for (size_t index = 0; index < COUNT_OF(keys); index++) {
        const cJSON *value = manifest_get(saved, topic_config_info(keys[index])->name);
        client_topic_set(&change, keys[index], cJSON_GetStringValue(value));
    }
    if (cJSON_IsTrue(manifest_get(topic, "is_tiered"))) {
        struct pyr_error refusal;
        TRY(import_apply_change(backup->client, &change, false, &refusal, reterr));
        if (refusal.code == PYR_OK) {
            return PYR_OK;
        }
        err_wrap(&refusal, "warning: restoring without tiered storage");
        backup_warn(backup, &refusal, false);
    }
    if (strcmp(manifest_text(saved, enable), "true") == 0) {
        cJSON_DeleteItemFromObjectCaseSensitive(saved, enable);
    }
    return PYR_OK;
}

/* Restore only the group offsets of @topic, because `pyralog cluster attach` has already recovered
 * its records as the topic @open. The offsets are limited to the range of those records. */
static enum pyr_err restore_attached(struct backup *backup,
                                     const cJSON *topic,
                                     struct client_topic *open,
                                     struct pyr_error *reterr)
{
    struct client *client = backup->client;
    cJSON *entry = manifest_first(topic, "partitions");
    for (uint32_t number = 0; entry; number++, entry = entry->next) {
        struct client_partition *partition = client_topic_partition(client, open, number);
        int64_t start = 0;
        int64_t end = 0;
        TRY(client_find_offset(client, partition, CLIENT_POSITION_START, 0, &start, reterr));
        TRY(client_find_offset(client, partition, CLIENT_POSITION_END, 0, &end, reterr));
        if (end < manifest_number(entry, "end")) {
            err_fill(reterr, PYR_ERR_OUT_OF_RANGE,
                     "warning: %s-%" PRIu32 ": only the backup has offsets %" PRId64 " to %" PRId64
                     "; restore them with --topic and --as",
                     topic->string, number, end, manifest_number(entry, "end") - 1);
            backup_warn(backup, reterr, false);
        }
        manifest_set_number(entry, "start", start);
        manifest_set_number(entry, "end", end);
    }
    restore_groups(backup, topic, open, false);
    restore_groups(backup, topic, open, true);
    backup_report(backup, BACKUP_RESTORED_OFFSETS, topic);
    return PYR_OK;
}

/* Restore the records, the settings and the group offsets of @topic into the topic @open. */
static enum pyr_err fill_topic(struct restore *restore,
                               const cJSON *topic,
                               struct client_topic *open,
                               struct pyr_error *reterr)
{
    struct backup *backup = restore->backup;
    struct client *client = backup->client;
    uint32_t count = (uint32_t)cJSON_GetArraySize(manifest_get(topic, "partitions"));
    cJSON *partition = manifest_first(topic, "partitions");

    if (cJSON_IsTrue(manifest_get(topic, "is_attached")) &&
        client_topic_partitions(client, open) >= count) {
        return restore_attached(backup, topic, open, reterr);
    }
    if (client_topic_partitions(client, open) != count) {
        return err_set(reterr, PYR_ERR_FOREIGN, "the topic does not have the backup's %s",
                       plural(count, "partition").text);
    }
    int64_t end = 0;
    for (uint32_t number = 0; backup->options.may_resume && number < count && end == 0; number++) {
        TRY(client_find_offset(client, client_topic_partition(client, open, number),
                               CLIENT_POSITION_END, 0, &end, reterr));
    }
    /* Turn on tiered storage before restoring the records, because they may not fit on the disks.
     * But a topic that already has records may be an unrelated one, so change it only after its
     * records have been compared with the backup. */
    if (end == 0) {
        TRY(restore_tiering(backup, topic, reterr));
    }
    for (uint32_t number = 0; partition; number++, partition = partition->next) {
        struct client_partition *log = client_topic_partition(client, open, number);
        TRY(cut_select(&restore->cut, topic, partition, reterr));
        TRY_WRAP(restore_partition(restore, topic->string, partition, log, reterr), reterr,
                 "partition %" PRIu32, number);
    }
    if (end > 0) {
        TRY(restore_tiering(backup, topic, reterr));
    }
    TRY(apply_settings(client, open, topic, reterr));
    /* Do not restore the group offsets if the topic was restored under a new name and the original
     * still exists. The groups keep reading the original, and would seem to lag on the copy. */
    if (!backup->has_original) {
        restore_groups(backup, topic, open, false);
        restore_groups(backup, topic, open, true);
    }
    backup_report(backup, backup->options.may_resume ? BACKUP_RESUMED : BACKUP_RESTORED, topic);
    return PYR_OK;
}

static enum pyr_err restore_topic(struct restore *restore,
                                  const cJSON *topic,
                                  struct pyr_error *reterr)
{
    struct backup *backup = restore->backup;
    struct client_topic *open = nullptr;

    bool is_attached = cJSON_IsTrue(manifest_get(topic, "is_attached"));
    if (!is_attached) {
        TRY(create_plain(restore, topic, reterr));
    }
    TRY(client_topic_open(backup->client, topic->string, 0, &open, reterr));
    enum pyr_err err = fill_topic(restore, topic, open, reterr);
    client_topic_close(backup->client, open);
    return err;
}

/* Check that none of the topics to restore already exists in @cluster, unless an option allows
 * that. If a topic is restored under a new name, @old_name is its name in the backup; otherwise it
 * is NULL. */
static enum pyr_err check_topics(struct backup *backup,
                                 const struct wire_metadata_response *cluster,
                                 const char *old_name,
                                 struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < cluster->topic_count; index++) {
        char name[TOPIC_NAME_BYTES_MAX + 1];
        struct bytes text = cluster->topics[index].name;
        (void)snprintf(name, sizeof name, "%.*s", (int)text.count, (const char *)text.data);
        if (old_name && strcmp(name, old_name) == 0 && !backup_is_selected(backup, name)) {
            backup->has_original = true;
        }
        cJSON *topic = manifest_get(manifest_get(backup->manifest, "topics"), name);
        if (!backup_is_wanted(backup, topic)) {
            continue;
        }
        /* A topic with the backup's topic id in another cluster must have come from `pyralog
         * cluster attach`. */
        bool is_attached = manifest_has_id(topic, "id", cluster->topics[index].topic) &&
                           !manifest_has_id(backup->manifest, "cluster", cluster->cluster);
        manifest_set(topic, "is_attached", cJSON_CreateBool(is_attached));
        if (is_attached && !backup->options.keeps_attached) {
            return err_set(
                reterr, PYR_ERR_EXISTS,
                "topic '%s' already exists; add --keep-attached to restore only its group offsets",
                name);
        }
        if (!is_attached && !backup->options.may_resume) {
            return err_set(reterr, PYR_ERR_EXISTS,
                           "topic '%s' already exists; restore it under another name with --topic "
                           "and --as, or add --resume to continue an interrupted restore",
                           name);
        }
    }
    return PYR_OK;
}

/* Read the target cluster's metadata, record its node count and identity in @restore, and check
 * that the topics to restore do not conflict with its own. */
static enum pyr_err check_cluster(struct restore *restore,
                                  const char *old_name,
                                  struct pyr_error *reterr)
{
    struct backup *backup = restore->backup;
    /* Ask the controller, because another node may still list a topic that was just deleted. */
    struct client_call call = {.target = CLIENT_CONTROLLER,
                               .needs_controller = true,
                               .is_idempotent = true};
    struct wire_message request = {.kind = WIRE_METADATA};
    const struct wire_metadata_response *cluster = &call.response.as.metadata_response;

    enum pyr_err err = client_call_list(backup->client, &call, &request, reterr);
    if (err == PYR_OK) {
        restore->node_count = metadata_count_active_nodes(cluster);
        restore->defaults = metadata_default_rules(cluster);
        restore->is_same_cluster = manifest_has_id(backup->manifest, "cluster", cluster->cluster);
        err = check_topics(backup, cluster, old_name, reterr);
    }
    client_call_release(backup->client, &call);
    return err;
}

/* Restore the settings of @group. A share group writes dead letters with the permissions of the
 * user who configured its dead-letter topic, but the backup does not record that user. The
 * permissions of the restoring user must not be used instead, so the same request clears the
 * setting's author (SHR-7). */
static enum pyr_err restore_group_config(struct client *client,
                                         const cJSON *group,
                                         struct pyr_error *reterr)
{
    struct wire_config_change configs[CONFIGS_MAX + 1];
    uint32_t count = changes_of(group->child, configs);
    struct wire_message message = {.kind = WIRE_GROUP_CONFIG_ALTER,
                                   .as.group_config_alter = {.group = bytes_of_text(group->string),
                                                             .configs = configs,
                                                             .config_count = count}};

    if (manifest_get(group, GROUP_CONFIG_DEAD_LETTER_TOPIC) ||
        manifest_get(group, GROUP_CONFIG_DEAD_LETTER_COPY)) {
        configs[count] = topic_config_pair(GROUP_CONFIG_DEAD_LETTER_AUTHOR, nullptr);
        message.as.group_config_alter.config_count++;
    }
    return client_run(client, nullptr, &message, nullptr, reterr);
}

/* Restore the settings of all groups. A restore of selected topics skips this, because the settings
 * apply to all topics of a group. */
static void restore_group_configs(struct backup *backup)
{
    const struct client_login login = client_login_of(backup->client);
    bool may_have_acls = login.user || login.token || backup_access_file(backup);

    for (const cJSON *group = manifest_first(backup->manifest, "group_configs");
         group && group->string && backup->options.topics.count == 0; group = group->next) {
        const char *topic = manifest_text(group, GROUP_CONFIG_DEAD_LETTER_TOPIC);
        struct pyr_error error;
        if (restore_group_config(backup->client, group, &error) != PYR_OK) {
            err_wrap(&error, "cannot restore the settings of group '%s'", group->string);
            backup_warn(backup, &error, true);
        } else if (may_have_acls && topic[0]) {
            err_fill(&error, PYR_ERR_DENIED,
                     "warning: with ACLs, the dead letters of group '%s' wait until you set "
                     "its " GROUP_CONFIG_DEAD_LETTER_TOPIC " again; first check who may read '%s'",
                     group->string, topic);
            backup_warn(backup, &error, false);
        }
    }
}

static enum pyr_err restore_topics(struct restore *restore, struct pyr_error *reterr)
{
    struct backup *backup = restore->backup;

    TRY(cut_begin(&restore->cut, backup, reterr));
    for (const cJSON *topic = manifest_first(backup->manifest, "topics"); topic;
         topic = topic->next) {
        if (backup_is_wanted(backup, topic)) {
            TRY_WRAP(restore_topic(restore, topic, reterr), reterr, "topic '%s'", topic->string);
        }
    }
    cut_report(&restore->cut);
    return PYR_OK;
}

/* Verify the backup, apply the new topic name from --as, if any, and check the cluster for
 * conflicts. Then restore the schemas. */
static enum pyr_err prepare_restore(struct restore *restore, struct pyr_error *reterr)
{
    struct backup *backup = restore->backup;
    const char *old_name = backup->options.new_name ? backup->options.topics.names[0] : nullptr;
    cJSON *topics = manifest_get(backup->manifest, "topics");

    TRY(backup_verify_files(backup, false, reterr));
    if (old_name) {
        manifest_set(topics, backup->options.new_name,
                     cJSON_DetachItemFromObjectCaseSensitive(topics, old_name));
        backup->options.topics.names = &backup->options.new_name;
    }
    TRY(check_cluster(restore, old_name, reterr));
    if (backup->options.skips_schemas) {
        backup_schemas_reserve(backup->schemas);
        return PYR_OK;
    }
    return backup_schemas_restore(backup->schemas, restore->is_same_cluster, reterr);
}

static enum pyr_err prepare_with_schemas(struct restore *restore,
                                         struct pyr_client *api,
                                         struct pyr_error *reterr)
{
    struct backup_schemas schemas;
    enum pyr_err err = backup_schemas_load(&schemas, restore->backup, api, reterr);

    if (err == PYR_OK) {
        restore->backup->schemas = &schemas;
        err = prepare_restore(restore, reterr);
        restore->backup->schemas = nullptr;
    } else {
        err_wrap(reterr, "cannot read the backup's schemas (--without-schemas leaves them out)");
    }
    backup_schemas_release(&schemas);
    return err;
}

enum pyr_err backup_restore(struct backup *backup, struct pyr_client *api, struct pyr_error *reterr)
{
    struct restore restore = {.backup = backup};
    const char *new_name = backup->options.new_name;

    if (new_name &&
        (backup_is_named(backup, REGISTRY_TOPIC) || strcmp(new_name, REGISTRY_TOPIC) == 0)) {
        return err_set(reterr, PYR_ERR_INVALID, "--as cannot be used with " REGISTRY_TOPIC);
    }
    backup->client = api->client;
    TRY(backup_load_selected(backup, reterr));
    TRY(prepare_with_schemas(&restore, api, reterr));
    backup->progress_done = 0;
    restore.importer = import_create(backup->client, BATCH_CODEC_NONE);
    enum pyr_err err = restore_topics(&restore, reterr);
    import_destroy(restore.importer);
    cut_release(&restore.cut);
    TRY(err);
    restore_group_configs(backup);
    /* Users, quotas and ACLs come last, because they can lock out the user who is restoring. */
    return backup_access_load(backup, true, true, reterr);
}
