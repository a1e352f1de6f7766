/* SPDX-License-Identifier: Apache-2.0 */
/* Creates the migrated topics in this cluster, keeps their settings equal to the source's, and
 * makes them writable at the end of the migration. */

#include "metadata/topics.h"

#include "admin/format.h"
#include "admin/import/topics.h"
#include "admin/migrate/migration.h"
#include "base/checksum.h"
#include "metadata/kafka_cluster_id.h"

enum { RELEASE_POLL_MS = 10 };

/* One pass over the source's topics. */
struct topic_listing {
    char *cluster_id;
    const struct rd_kafka_metadata *metadata;
    uint32_t node_count; /* The number of nodes in this cluster, except those that are leaving. */
};

struct copy_topic *migrate_topic(struct migration *migration, const char *name)
{
    const struct migrate_options *options = &migration->options;
    struct copy_topic *topic = nullptr;
    struct kv_view view;
    if (cluster_topic_name_check(name, nullptr) != PYR_OK || strcmp(name, REGISTRY_TOPIC) == 0) {
        return nullptr;
    }
    bool is_selected = options->topics.count == 0 || name_list_matches(&options->topics, name);
    if (!is_selected || name_list_matches(&options->excluded, name)) {
        return nullptr;
    }
    if (kv_map_get(&migration->by_name, bytes_of_text(name), &view)) {
        memcpy(&topic, view.value.data, view.value.count);
        return topic;
    }
    topic = calloc(1, sizeof *topic);
    enum pyr_err err =
        kv_map_put(&migration->by_name, bytes_of_text(name),
                   (struct bytes){(const uint8_t *)&topic, sizeof(void *)}, 0, nullptr);
    ASSERT(topic && err == PYR_OK);
    (void)snprintf(topic->name, sizeof topic->name, "%s", name);
    topic->next = migration->topics;
    migration->topics = topic;
    return topic;
}

struct copy_partition *migrate_next(const struct migration *migration, struct copy_partition *part)
{
    if (part && (uint32_t)part->number + 1 < part->topic->partition_count) {
        return part + 1;
    }
    const struct copy_topic *topic = part ? part->topic->next : migration->topics;
    while (topic && !topic->open) {
        topic = topic->next;
    }
    return topic ? topic->partitions : nullptr;
}

void migrate_close_topic(struct migration *migration, struct copy_topic *topic)
{
    for (uint32_t number = 0; number < topic->partition_count; number++) {
        migrate_stop(migration, &topic->partitions[number]);
    }
    if (topic->reader) {
        migration->source.rd.topic_destroy(topic->reader);
    }
    client_topic_close(migration->client, topic->open);
    free(topic->partitions);
    memset(&topic->open, 0, sizeof *topic - offsetof(struct copy_topic, open));
}

static enum pyr_err open_topic(struct migration *migration,
                               struct copy_topic *topic,
                               uint32_t count,
                               struct pyr_error *reterr)
{
    struct client *client = migration->client;
    struct client_call call;
    migrate_close_topic(migration, topic);
    enum pyr_err err = client_topic_open_fresh(client, topic->name, &call, &topic->open, reterr);
    client_call_release(client, &call);
    TRY(err);
    if (count == 0 || client_topic_partitions(client, topic->open) != count) {
        migrate_close_topic(migration, topic);
        return err_set(reterr, PYR_ERR_BUSY,
                       "the copy does not have the source's %s; add the missing ones to the "
                       "source, or delete the copy to start over",
                       plural(count, "partition").text);
    }
    topic->partitions = calloc(count, sizeof *topic->partitions);
    ASSERT(topic->partitions);
    topic->partition_count = count;
    for (uint32_t number = 0; number < count; number++) {
        topic->partitions[number] = (struct copy_partition){
            .topic = topic,
            .number = (int32_t)number,
            .copy.log = client_topic_partition(client, topic->open, number)};
    }
    memcpy(topic->id.value, client_partition_log(client, topic->partitions->copy.log).value,
           LOG_ID_TOPIC_BYTES);
    return PYR_OK;
}

static const struct wire_metadata_response *target_metadata(const struct migration *migration)
{
    return &migration->metadata.response.as.metadata_response;
}

/* Read this cluster's metadata, and point the field `row` of each selected topic to its entry
 * there, or set it to NULL. */
static enum pyr_err list_copies(struct migration *migration, struct pyr_error *reterr)
{
    client_call_release(migration->client, &migration->metadata);
    TRY(view_get_metadata(migration->client, CLIENT_CONTROLLER, 0, nullptr, &migration->metadata,
                          reterr));
    const struct wire_metadata_response *cluster = target_metadata(migration);
    for (struct copy_topic *topic = migration->topics; topic; topic = topic->next) {
        topic->row = nullptr;
        topic->original = nullptr;
    }
    for (uint32_t index = 0; index < cluster->topic_count; index++) {
        char name[TOPIC_NAME_BYTES_MAX + 1];
        struct bytes text = cluster->topics[index].name;
        (void)snprintf(name, sizeof name, "%.*s", (int)text.count, (const char *)text.data);
        struct copy_topic *topic = migrate_topic(migration, name);
        if (topic) {
            topic->row = &cluster->topics[index];
        }
    }
    return PYR_OK;
}

/* -- Settings -- */

/* Return whether the setting @key of @topic has the value @text in this cluster. If @text is NULL,
 * return whether it is unset. */
static bool has_setting(const struct copy_topic *topic, enum topic_config key, const char *text)
{
    for (uint32_t index = 0; topic->row && index < topic->row->config_count; index++) {
        const struct wire_config_change *config = &topic->row->configs[index];
        if (config->action == TOPIC_CONFIG_ACTION_SET && topic_config_find(config->name) == key) {
            return text && bytes_equal(config->value, bytes_of_text(text));
        }
    }
    return !text;
}

/* Return whether to copy the topic setting @key from the source cluster. @origin says whether its
 * value there comes from the topic, the broker or the default. */
static bool is_copied(enum topic_config key, rd_kafka_ConfigSource_t origin)
{
    enum topic_config_group group = topic_config_info(key)->group;
    bool decides_contents = key == TOPIC_CONFIG_CLEANUP || key == TOPIC_CONFIG_RETENTION_MS ||
                            key == TOPIC_CONFIG_RETENTION_BYTES;
    if (decides_contents || origin == RD_KAFKA_CONFIG_SOURCE_DYNAMIC_TOPIC_CONFIG) {
        return true;
    }
    if (origin == RD_KAFKA_CONFIG_SOURCE_DEFAULT_CONFIG) {
        return false;
    }
    return group != TOPIC_CONFIG_GROUP_DURABILITY && group != TOPIC_CONFIG_GROUP_NO_EFFECT;
}

/* The settings of a topic in the source cluster. A NULL value means that this cluster's default
 * applies. */
struct copied_settings {
    bool is_known[TOPIC_CONFIG_COUNT];
    const char *values[TOPIC_CONFIG_COUNT];
};

static void read_setting(struct migration *migration,
                         const char *topic,
                         const rd_kafka_ConfigEntry_t *entry,
                         struct copied_settings *settings)
{
    const struct librdkafka *rd = &migration->source.rd;
    const char *name = rd->ConfigEntry_name(entry);
    const char *value = rd->ConfigEntry_value(entry);
    rd_kafka_ConfigSource_t origin = rd->ConfigEntry_source(entry);
    enum topic_config key = topic_config_find(bytes_of_text(name));
    int64_t number = 0;

    if (key == TOPIC_CONFIG_COUNT) {
        if (origin == RD_KAFKA_CONFIG_SOURCE_DYNAMIC_TOPIC_CONFIG) {
            migrate_warn(migration, "%s: the unknown setting %s is not copied", topic, name);
        }
        return;
    }
    settings->is_known[key] = key != TOPIC_CONFIG_MIGRATION_SOURCE;
    if (!value || !is_copied(key, origin)) {
        return;
    }
    if (topic_config_parse(key, value, &number, nullptr) != PYR_OK) {
        migrate_warn(migration, "%s: %s=%s is out of range here, so the default applies", topic,
                     name, value);
        return;
    }
    if (key == TOPIC_CONFIG_MAX_MESSAGE_BYTES && number > (int64_t)BATCH_BYTES_MAX) {
        migrate_warn(migration, "%s: %s=%s, but a record above 16 MiB cannot be copied", topic,
                     name, value);
    }
    settings->values[key] = value;
}

/* Add the write quorum to @change, which creates a copy with another number of @replicas than the
 * @original has. */
static void plan_write_quorum(const struct migration *migration,
                              const struct copied_settings *settings,
                              uint32_t replicas,
                              uint32_t original,
                              struct client_topic_change *change)
{
    const char *own = settings->values[TOPIC_CONFIG_WRITE_QUORUM];
    uint32_t write_quorum =
        import_choose_write_quorum(metadata_default_rules(target_metadata(migration)), replicas,
                                   original, own ? (uint32_t)strtoul(own, nullptr, 10) : 0);

    if (write_quorum > 0) {
        client_topic_set_number(change, TOPIC_CONFIG_WRITE_QUORUM, write_quorum);
    }
}

/* Add to @change the settings of @topic whose values in this cluster differ from those in the
 * source, which are in @resource. The copy has @replicas replicas. Return a hash of the changes. */
static uint64_t plan_settings(struct migration *migration,
                              struct copy_topic *topic,
                              const rd_kafka_ConfigResource_t *resource,
                              uint32_t replicas,
                              struct client_topic_change *change)
{
    uint32_t original_replicas = (uint32_t)topic->original->partitions->replica_cnt;
    struct copied_settings settings = {0};
    uint64_t hash = 0;
    size_t count = 0;
    const rd_kafka_ConfigEntry_t **entries =
        migration->source.rd.ConfigResource_configs(resource, &count);
    for (size_t index = 0; index < count; index++) {
        read_setting(migration, topic->name, entries[index], &settings);
    }
    const char *policy = settings.values[TOPIC_CONFIG_CLEANUP];
    topic->is_compacted = policy && strstr(policy, "compact");
    /* Unset the retention limits, which the controller refuses for a topic that is only
     * compacted. */
    if (policy && !strstr(policy, "delete")) {
        settings.values[TOPIC_CONFIG_RETENTION_MS] = nullptr;
        settings.values[TOPIC_CONFIG_RETENTION_BYTES] = nullptr;
    }
    if (topic->is_tiering_refused) {
        settings.is_known[TOPIC_CONFIG_REMOTE_STORAGE] = false;
    }
    if (replicas != original_replicas) {
        if (!topic->row) {
            plan_write_quorum(migration, &settings, replicas, original_replicas, change);
        }
        settings.is_known[TOPIC_CONFIG_WRITE_QUORUM] = false;
        settings.is_known[TOPIC_CONFIG_READ_QUORUM] = false;
    }
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        const char *value = settings.values[key];
        if (settings.is_known[key] && !has_setting(topic, key, value)) {
            client_topic_set(change, key, value);
            hash = checksum_hash64(hash + key, bytes_of_text(value ? value : "default"));
        }
    }
    return hash;
}

/* -- Following the source -- */

/* Create @topic in this cluster or, if it exists, alter it, as @change describes. */
static enum pyr_err apply_change(struct migration *migration,
                                 struct copy_topic *topic,
                                 struct client_topic_change *change,
                                 struct pyr_error *reterr)
{
    struct pyr_error refusal;
    enum pyr_err err =
        import_apply_change(migration->client, change, !topic->row, &refusal, reterr);

    if (refusal.code != PYR_OK) {
        migrate_warn(migration, "remote.storage.enable is not copied: %s", refusal.message);
        topic->is_tiering_refused = true;
    }
    /* Another migration process has just created the topic, or the list of topics came from a node
     * that lags. Retry in either case. */
    if (err == PYR_ERR_EXISTS && !topic->row) {
        return err_recode(reterr, PYR_ERR_BUSY);
    }
    return err;
}

static enum pyr_err update_topic(struct migration *migration,
                                 const struct topic_listing *listing,
                                 struct copy_topic *topic,
                                 const rd_kafka_ConfigResource_t *resource,
                                 struct pyr_error *reterr)
{
    struct source *source = &migration->source;
    const struct wire_topic *row = topic->row;
    struct client_topic_change change = {.name = topic->name};
    uint32_t count = (uint32_t)topic->original->partition_cnt;

    TRY(source_check(source, source->rd.ConfigResource_error(resource), "the settings", reterr));
    if (count == 0) {
        return source_check(source, RD_KAFKA_RESP_ERR_LEADER_NOT_AVAILABLE, "the partitions",
                            reterr);
    }
    uint32_t original_replicas = (uint32_t)topic->original->partitions->replica_cnt;
    uint32_t replicas = row ? row->replication_factor
                            : import_choose_replicas(migration->options.replicas, original_replicas,
                                                     listing->node_count);
    uint64_t hash = plan_settings(migration, topic, resource, replicas, &change);
    bool needs_partitions = !row || count > row->partition_count;
    change.partition_count = needs_partitions ? count : 0;
    if (change.partition_count > 0) {
        /* The controller adds partitions to a topic under migration only if the request names the
         * source cluster. Also make the request conditional on the topic's current version, so that
         * it cannot make the topic read-only again if another process has just completed the
         * migration. */
        client_topic_set(&change, TOPIC_CONFIG_MIGRATION_SOURCE, listing->cluster_id);
        change.version = row ? row->version : 0;
    }
    change.replication_factor = row ? 0 : replicas;
    if (change.partition_count > 0 || hash != topic->change_hash) {
        TRY(apply_change(migration, topic, &change, reterr));
    }
    topic->change_hash = hash;
    bool is_open = row && topic->partition_count == count &&
                   memcmp(row->topic.value, topic->id.value, LOG_ID_TOPIC_BYTES) == 0;
    if (!is_open) {
        TRY(open_topic(migration, topic, count, reterr));
    }
    for (uint32_t index = 0; index < count; index++) {
        const struct rd_kafka_metadata_partition *original = &topic->original->partitions[index];
        topic->partitions[(uint32_t)original->id % count].is_offline = original->leader < 0;
    }
    return PYR_OK;
}

/* Create or alter the copy of each selected topic that exists in the source cluster. */
static enum pyr_err update_topics(struct migration *migration,
                                  const struct topic_listing *listing,
                                  struct pyr_error *reterr)
{
    struct source *source = &migration->source;
    rd_kafka_ConfigResource_t **wanted =
        calloc((size_t)listing->metadata->topic_cnt + 1, sizeof(void *));
    rd_kafka_event_t *event = nullptr;
    enum pyr_err err = PYR_OK;
    size_t count = 0;
    ASSERT(wanted);

    for (const struct copy_topic *topic = migration->topics; topic; topic = topic->next) {
        if (topic->original) {
            wanted[count++] = source->rd.ConfigResource_new(RD_KAFKA_RESOURCE_TOPIC, topic->name);
        }
    }
    if (count > 0) {
        source->rd.DescribeConfigs(source->admin, wanted, count, nullptr, source->responses);
        err = source_await(source, source->responses, "the topic settings", &event, reterr);
    }
    source->rd.ConfigResource_destroy_array(wanted, count);
    free(wanted);
    if (!event) {
        return err;
    }
    /* The results are in the order of the request. */
    const rd_kafka_ConfigResource_t **found =
        source->rd.DescribeConfigs_result_resources(event, &count);
    size_t index = 0;
    for (struct copy_topic *topic = migration->topics; topic && err == PYR_OK;
         topic = topic->next) {
        if (!topic->original) {
            continue;
        }
        if (index < count && found[index]) {
            err = update_topic(migration, listing, topic, found[index], reterr);
        } else {
            err = err_set(reterr, PYR_ERR_IO, "the source did not report its settings");
        }
        index++;
        if (err != PYR_OK) {
            err_wrap(reterr, "topic '%s'", topic->name);
            err = migrate_tolerate(migration, err, reterr);
        }
    }
    source->rd.event_destroy(event);
    return err;
}

/* Skip each source topic whose name is already taken in this cluster by a topic that was not
 * migrated from the cluster @cluster_id. If there is such a clash and no topic has been migrated
 * yet, fail instead, because the user may have swapped source and target. */
static enum pyr_err skip_foreign(struct migration *migration,
                                 const char *cluster_id,
                                 struct pyr_error *reterr)
{
    char own_id[KAFKA_CLUSTER_ID_BYTES + 1] = "";
    bool has_copy = false;
    kafka_put_cluster_id(target_metadata(migration)->cluster.value, (uint8_t *)own_id);
    for (const struct copy_topic *topic = migration->topics; topic; topic = topic->next) {
        if (has_setting(topic, TOPIC_CONFIG_MIGRATION_SOURCE, cluster_id)) {
            has_copy = true;
        }
    }
    if (strcmp(own_id, cluster_id) == 0) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--from and --server name the same cluster; give the source as --from, and "
                       "the target as --server, and check that the source does not advertise the "
                       "target's address, such as localhost:9092");
    }
    for (struct copy_topic *topic = migration->topics; topic; topic = topic->next) {
        bool is_taken = topic->original && topic->row &&
                        !has_setting(topic, TOPIC_CONFIG_MIGRATION_SOURCE, cluster_id);
        if (!is_taken) {
            continue;
        }
        enum pyr_err err =
            err_set(reterr, PYR_ERR_EXISTS,
                    "topic '%s' already exists, and is not a copy from this source; check that "
                    "--server names the target, and then use --exclude, or delete the target's "
                    "topic if its records are not needed",
                    topic->name);
        if (!has_copy) {
            return err;
        }
        TRY(migrate_tolerate(migration, err, reterr));
        topic->original = nullptr;
    }
    return PYR_OK;
}

/* Record whether the source cluster has a Pyralog schema registry. The registry is copied
 * regardless of which topics are selected, unless the user has excluded it. */
static void choose_registry(struct migration *migration, const struct topic_listing *listing)
{
    bool is_listed = false;

    for (int index = 0; index < listing->metadata->topic_cnt; index++) {
        if (strcmp(listing->metadata->topics[index].topic, REGISTRY_TOPIC) == 0) {
            is_listed = true;
        }
    }
    migration->is_registry_listed =
        is_listed && !name_list_matches(&migration->options.excluded, REGISTRY_TOPIC);
    (void)snprintf(migration->source_cluster, sizeof migration->source_cluster, "%s",
                   listing->cluster_id);
}

/* Choose the source's topics to copy, and point their field `original` to their metadata in
 * @listing. Stop copying all other topics. */
static enum pyr_err choose_topics(struct migration *migration,
                                  const struct topic_listing *listing,
                                  struct pyr_error *reterr)
{
    bool has_finished = false;
    bool has_unfinished = false;
    for (int index = 0; index < listing->metadata->topic_cnt; index++) {
        struct copy_topic *topic = migrate_topic(migration, listing->metadata->topics[index].topic);
        if (topic && has_setting(topic, TOPIC_CONFIG_MIGRATION_SOURCE, "")) {
            migrate_warn(migration,
                         "%s: not copied or verified, because it has already been cut over",
                         topic->name);
            has_finished = true;
        } else if (topic) {
            topic->original = &listing->metadata->topics[index];
            has_unfinished = true;
        }
    }
    TRY(skip_foreign(migration, listing->cluster_id, reterr));
    choose_registry(migration, listing);
    for (struct copy_topic *topic = migration->topics; topic; topic = topic->next) {
        bool is_copy = has_setting(topic, TOPIC_CONFIG_MIGRATION_SOURCE, listing->cluster_id);
        if (!topic->original && is_copy) {
            migrate_warn(migration,
                         "%s: the source no longer has this topic; delete the copy, or keep it "
                         "with --promote --topic",
                         topic->name);
        }
        if (!topic->original) {
            migrate_close_topic(migration, topic);
        }
    }
    migration->is_cut_over = has_finished && !has_unfinished;
    if (!has_finished && !has_unfinished) {
        return err_set(
            reterr, PYR_ERR_NOT_FOUND,
            "the source has no topic to copy; check --topic and the permissions of its user");
    }
    return PYR_OK;
}

/* Copy the schema registry before the first topic is created, so that a migration which fails on
 * conflicting schemas leaves no topic behind. */
static enum pyr_err copy_registry_first(struct migration *migration,
                                        const struct topic_listing *listing,
                                        struct pyr_error *reterr)
{
    bool has_copy = false;

    for (const struct copy_topic *topic = migration->topics; topic; topic = topic->next) {
        if (has_setting(topic, TOPIC_CONFIG_MIGRATION_SOURCE, listing->cluster_id)) {
            has_copy = true;
        }
    }
    if (has_copy || migration->is_cut_over) {
        return PYR_OK;
    }
    return migrate_registry(migration, reterr);
}

enum pyr_err migrate_topics(struct migration *migration, struct pyr_error *reterr)
{
    struct source *source = &migration->source;
    struct topic_listing listing = {0};

    TRY(list_copies(migration, reterr));
    listing.node_count = metadata_count_active_nodes(target_metadata(migration));
    TRY(source_check(
        source,
        source->rd.metadata(source->admin, 1, nullptr, &listing.metadata, source->timeout_ms),
        "the topics", reterr));
    listing.cluster_id = source->rd.clusterid(source->admin, source->timeout_ms);
    enum pyr_err err;
    if (listing.cluster_id && listing.cluster_id[0]) {
        err = choose_topics(migration, &listing, reterr);
    } else {
        err = err_set(reterr, PYR_ERR_IO, "the source did not report its cluster id");
    }
    if (err == PYR_OK) {
        err = copy_registry_first(migration, &listing, reterr);
    }
    if (err == PYR_OK) {
        err = update_topics(migration, &listing, reterr);
    }
    source->rd.mem_free(source->admin, listing.cluster_id);
    source->rd.metadata_destroy(listing.metadata);
    return err;
}

/* -- Opening to producers -- */

/* Wait until the leader of @part knows that the topic is writable, because producers do not retry
 * if they are refused. The probe is a truncated batch, which is never appended. A read-only topic
 * rejects it as invalid, and a writable one as corrupt. */
static void await_leader(struct migration *migration, const struct copy_partition *part)
{
    struct client *client = migration->client;
    struct wire_message probe = {.kind = WIRE_PRODUCE,
                                 .payload = bytes_of_text("probe"),
                                 .as.produce = {.acks = 1, .token = -1, .expected_end = -1}};
    while (client_run(client, &(struct client_route){.partition = part->copy.log}, &probe, nullptr,
                      nullptr) == PYR_ERR_INVALID &&
           client_deadline_ns(client, 1) < migration->deadline_ns) {
        engine_sleep(client, RELEASE_POLL_MS);
    }
}

enum pyr_err migrate_open_copies(struct migration *migration, struct pyr_error *reterr)
{
    TRY(list_copies(migration, reterr));
    for (struct copy_topic *topic = migration->topics; topic; topic = topic->next) {
        if (topic->row && !has_setting(topic, TOPIC_CONFIG_MIGRATION_SOURCE, nullptr) &&
            !has_setting(topic, TOPIC_CONFIG_MIGRATION_SOURCE, "")) {
            TRY(open_topic(migration, topic, topic->row->partition_count, reterr));
        }
    }
    if (!migration->topics && migration->options.topics.count > 0) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "no topic matches --topic; see pyralog topic list");
    }
    if (!migrate_next(migration, nullptr)) {
        migrate_warn(migration, "no copy is left to promote");
    }
    return PYR_OK;
}

enum pyr_err migrate_release(struct migration *migration, struct pyr_error *reterr)
{
    COPY_FOREACH (part, migration) {
        ASSERT(!migration->options.cuts_over || part->verified == part->source_end); /* MIG-3 */
    }
    for (const struct copy_topic *topic = migration->topics; topic; topic = topic->next) {
        struct client_topic_change change = {.name = topic->name};
        client_topic_set(&change, TOPIC_CONFIG_MIGRATION_SOURCE, "");
        if (topic->open) {
            TRY_WRAP(client_topic_alter(migration->client, &change, reterr), reterr, "topic '%s'",
                     topic->name);
            const struct migrate_result result = {.topic = topic->name,
                                                  .is_verified = migration->options.cuts_over,
                                                  .is_compacted = topic->is_compacted,
                                                  .records = topic->verified_records,
                                                  .checksum = topic->verified_sum};
            reporter_result(&migration->reporter, &result);
        }
    }
    migration->deadline_ns = client_deadline_ns(migration->client, 0);
    COPY_FOREACH (part, migration) {
        await_leader(migration, part);
    }
    return PYR_OK;
}
