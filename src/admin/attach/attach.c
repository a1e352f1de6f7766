/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/attach/attach.h"

#include <inttypes.h>
#include <stdlib.h>

#include "admin/attach/internal.h"
#include "admin/attach/scan.h"
#include "admin/format.h"
#include "admin/import/registry.h"
#include "admin/import/topics.h"
#include "client/admin/topics.h"
#include "client/consumer/fetcher.h"
#include "metadata/topics.h"
#include "tier/index.h"

/* -- Choosing topics -- */

static const struct wire_topic *find_in_cluster(const struct attach *attach, const char *name)
{
    const struct wire_metadata_response *cluster = attach->view->response;

    for (uint32_t index = 0; index < cluster->topic_count; index++) {
        if (bytes_equal(cluster->topics[index].name, bytes_of_text(name))) {
            return &cluster->topics[index];
        }
    }
    return nullptr;
}

static bool is_called(const struct saved_topic *topic, const char *name)
{
    return strcmp(topic->name, name) == 0 || strcmp(topic->id_text, name) == 0;
}

static bool is_selected(const struct name_list *names, const struct saved_topic *topic)
{
    if (topic->is_deleted) {
        return false;
    }
    for (size_t index = 0; index < names->count; index++) {
        if (is_called(topic, names->names[index])) {
            return true;
        }
    }
    return names->count == 0;
}

static bool is_tiering_on(const struct saved_topic *topic)
{
    return tier_mode_of(topic->phase) == TIER_ON &&
           strcmp(saved_tail_text(topic->tail, "remote.storage.enable"), "true") == 0;
}

/* Return why the selected @topic is left out, or NULL. */
static const char *skip_reason(const struct attach *attach, const struct saved_topic *topic)
{
    if (topic->is_ours && !topic->row) {
        return "it was deleted in this cluster; 'pyralog topic restore' brings it back";
    }
    for (const struct saved_topic *other = attach->topics; other && !topic->row;
         other = other->next) {
        bool supersedes =
            strcmp(other->name, topic->name) == 0 && saved_tail_is_newer(other->tail, topic->tail);
        bool was_deleted_here = other->is_ours && !other->row;
        if (supersedes && !was_deleted_here && is_selected(&attach->options->topics, other)) {
            return "a newer topic has its name; attach it with --topic=ID --as=NAME";
        }
    }
    if (!is_tiering_on(topic) && topic->obstacle.code == PYR_OK) {
        return "its tiered storage was turned off";
    }
    return nullptr;
}

/* Decide whether to attach the selected @topic. If not, report why, unless @is_quiet. */
static enum pyr_err choose(const struct attach *attach, struct saved_topic *topic, bool is_quiet)
{
    const char *name = attach->options->new_name ? attach->options->new_name : topic->name;
    const char *reason = skip_reason(attach, topic);
    enum pyr_err err = PYR_OK;

    if (!reason) {
        err = topic->obstacle.code;
        if (err == PYR_OK) {
            err = cluster_topic_name_check(name, &topic->obstacle);
        }
        if (err == PYR_OK && find_in_cluster(attach, name) != topic->row) {
            err = err_set(&topic->obstacle, PYR_ERR_EXISTS, "%s",
                          topic->row ? "this cluster already has it"
                                     : "the name is taken; attach it with --topic=ID --as=NAME");
        }
        reason = err == PYR_OK ? nullptr : topic->obstacle.message;
    }
    topic->target = reason ? nullptr : name;
    if (reason && !is_quiet) {
        const struct attach_result result = {
            .kind = ATTACH_RESULT_SKIPPED,
            .topic = topic->name,
            .as.skipped = {.id = topic->id_text, .reason = reason}};
        reporter_result(&attach->reporter, &result);
    }
    return err;
}

/* Read the store's topics, and choose those to attach. */
static enum pyr_err plan(struct attach *attach, bool is_quiet, struct pyr_error *reterr)
{
    const struct name_list *names = &attach->options->topics;
    enum pyr_err err = PYR_OK;
    size_t count = 0;

    TRY(attach_read_topics(attach, reterr));
    for (struct saved_topic *topic = attach->topics; topic; topic = topic->next) {
        enum pyr_err found = is_selected(names, topic) ? choose(attach, topic, is_quiet) : PYR_OK;
        if (err == PYR_OK) {
            err = found;
        }
        if (topic->target) {
            count++;
        }
    }
    if (err != PYR_OK) {
        return err_set(reterr, err, "some topics cannot be attached; select others with --topic");
    }
    for (size_t index = 0; index < names->count; index++) {
        const struct saved_topic *topic = attach->topics;
        while (topic && !(topic->target && is_called(topic, names->names[index]))) {
            topic = topic->next;
        }
        if (!topic) {
            return err_set(reterr, PYR_ERR_NOT_FOUND,
                           "%s has no topic '%s' to attach; omit --topic to list all",
                           attach->store->url, names->names[index]);
        }
    }
    if (count == 0) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "%s has no tiered topics to attach; check the URL", attach->store->url);
    }
    return PYR_OK;
}

/* -- Transactions -- */

static int32_t count_saved_partitions(const struct saved_topic *topic)
{
    int64_t count = MIN(saved_tail_number(topic->tail, "partitions"), TOPIC_PARTITIONS_MAX);
    return (int32_t)MAX(topic->listed_count, count);
}

/* Return the highest generation below @limit among the manifests of @topic, or 0. The generation
 * counts the clusters that have owned the store. */
static uint32_t newest_generation_below(const struct saved_topic *topic, uint32_t limit)
{
    uint32_t newest = 0;

    for (int32_t number = 0; number < topic->listed_count; number++) {
        uint32_t generation = topic->listed[number].manifest.generation;
        if (generation < limit) {
            newest = MAX(generation, newest);
        }
    }
    return newest;
}

/* Return the lost cluster's generation, which is its number in the sequence of the object store's
 * owners. That is the highest generation among the manifests that have yet to be attached, or 0 if
 * there is none. */
static uint32_t find_lost_generation(const struct attach *attach)
{
    uint32_t lost = 0;

    for (const struct saved_topic *topic = attach->topics; topic; topic = topic->next) {
        if (topic->target) {
            uint32_t generation = newest_generation_below(topic, attach->generation);
            lost = MAX(generation, lost);
        }
    }
    return lost;
}

static enum pyr_err add_topic_to_scan(struct attach *attach,
                                      const struct saved_topic *topic,
                                      struct pyr_error *reterr)
{
    for (int32_t number = 0; number < count_saved_partitions(topic); number++) {
        struct tier_index index = {0};
        enum pyr_err err = attach_read_manifest(attach, topic, number, &index, reterr);
        bool is_ignored = err == PYR_ERR_CORRUPT && !topic->target;
        if (err != PYR_OK && !is_ignored) {
            return err;
        }
        if (err == PYR_OK) {
            attach_scan_add(&attach->scan, &index);
        }
    }
    return PYR_OK;
}

/* Read the manifests of all tiered topics, and find the incomplete transactions. */
static enum pyr_err scan_topics(struct attach *attach, struct pyr_error *reterr)
{
    attach->scan = (struct attach_scan){.io = attach->io,
                                        .store = attach->store,
                                        .generation = attach->generation,
                                        .lost_generation = find_lost_generation(attach)};

    for (const struct saved_topic *topic = attach->topics; topic; topic = topic->next) {
        bool is_tiered = topic->target || (!topic->is_deleted && is_tiering_on(topic));
        if (is_tiered) {
            TRY(add_topic_to_scan(attach, topic, reterr));
        }
    }
    return attach_scan_run(&attach->scan, reterr);
}

/* -- Attaching -- */

static enum pyr_err put_once(struct attach *attach,
                             struct object_request *request,
                             struct pyr_error *reterr)
{
    request->verb = OBJECT_PUT;
    request->is_exclusive = true;
    enum pyr_err err = object_store_call(attach->store, request, reterr);
    return err == PYR_ERR_EXISTS ? PYR_OK : err;
}

static enum pyr_err copy_manifest(struct attach *attach,
                                  struct tier_index index,
                                  struct pyr_error *reterr)
{
    struct object_request put = {
        .data = {attach->copy, tier_index_bytes(index.count, index.tail.count)}};
    struct tier_entry *entries = saved_index_entries(&index);
    /* The copied manifest's key must sort after those of all manifests from the cluster that owned
     * the store before (TIR-5). */
    ASSERT(index.stamp.generation < attach->generation);

    index.stamp = (struct tier_stamp){.generation = attach->generation};
    index.phase = TIER_FIRST_PHASE;
    tier_index_encode(&index, entries, put.data);
    free(entries);
    tier_key_manifest(put.key, &index.log, index.stamp);
    return put_once(attach, &put, reterr);
}

/* Verify one @entry of the index of @log. If it is an index page, download it into *@ret_page. If
 * it is a data object, only check that its last byte exists. */
static enum pyr_err verify_entry(struct attach *attach,
                                 const struct log_id *log,
                                 const struct tier_entry *entry,
                                 struct tier_index *ret_page,
                                 struct pyr_error *reterr)
{
    bool is_page = entry->level > TIER_OBJECT;
    size_t bytes = is_page ? MIN(entry->bytes, sizeof attach->copy) : 1;
    struct object_request get = {.verb = OBJECT_GET,
                                 .data = {attach->copy, bytes},
                                 .position = (uint64_t)entry->position + entry->bytes - bytes};

    tier_key_data(get.key, log, entry->key_end, entry->stamp);
    for (int attempt = 0; attempt < DOWNLOAD_ATTEMPTS; attempt++) {
        TRY(object_store_call(attach->store, &get, reterr));
        bool is_intact = get.count == bytes;
        if (is_intact && is_page) {
            is_intact =
                tier_index_decode((struct bytes){attach->copy, bytes}, log, ret_page) == PYR_OK &&
                tier_index_is_child(ret_page, entry);
        }
        if (is_intact) {
            return PYR_OK;
        }
    }
    return err_set(reterr, PYR_ERR_CORRUPT, "%s is damaged; copy it again", get.key);
}

/* Check that no object of @manifest is missing or truncated, by reading the last byte of each and
 * the index pages that lead to it. */
static enum pyr_err verify(struct attach *attach,
                           const struct tier_index *manifest,
                           struct pyr_error *reterr)
{
    struct tier_index index = *manifest;
    struct tier_query query = {.from = manifest->start};
    struct tier_entry entry;

    while (tier_index_find(&index, query, &entry)) {
        index = *manifest;
        TRY(verify_entry(attach, &manifest->log, &entry, &index, reterr));
        if (entry.level <= TIER_OBJECT) {
            query.from = entry.end;
        }
    }
    return PYR_OK;
}

/* Verify the selected topics. This must precede all writes: attaching writes an empty manifest for
 * a missing partition, which would hide the real one if the operator copies it in later. */
static enum pyr_err verify_all_objects(struct attach *attach, struct pyr_error *reterr)
{
    for (const struct saved_topic *topic = attach->topics; topic; topic = topic->next) {
        for (int32_t number = 0; topic->target && number < topic->listed_count; number++) {
            struct tier_index index = {0};
            TRY(attach_read_manifest(attach, topic, number, &index, reterr));
            TRY(verify(attach, &index, reterr));
        }
    }
    return PYR_OK;
}

/* Return the entry of @index that describes the partition's most recently uploaded data. */
static struct tier_entry last_upload_of(const struct tier_index *index)
{
    return index->count > 0 ? tier_index_entry(index, index->count - 1)
                            : (struct tier_entry){.timestamp_max = -1};
}

/* Report which offsets of partition @number of @topic are in the object store, and which
 * transactions are hidden because they were only partly uploaded. */
static void report_partition(const struct attach *attach,
                             const char *topic,
                             int32_t number,
                             const struct saved_partition *partition)
{
    const struct tier_index *index = &partition->manifest;
    struct attach_partition saved = {.number = number,
                                     .start = index->start,
                                     .end = MAX(index->start, index->end),
                                     .timestamp_ms = last_upload_of(index).timestamp_max,
                                     .hidden_first = INT64_MAX,
                                     .doubt = partition->doubt};

    for (size_t at = 0; at < partition->txn_count; at++) {
        const struct saved_txn *txn = &partition->txns[at];
        if (attach_scan_hides(&attach->scan, txn)) {
            saved.hidden_first = MIN(txn->marker.first.record.value, saved.hidden_first);
            saved.hidden_count++;
        }
    }
    const struct attach_result result = {.kind = ATTACH_RESULT_PARTITION,
                                         .topic = topic,
                                         .as.partition = saved};
    reporter_result(&attach->reporter, &result);
}

static enum pyr_err create_topic(struct attach *attach,
                                 const struct saved_topic *topic,
                                 int32_t count,
                                 int32_t epoch,
                                 struct pyr_error *reterr)
{
    uint32_t replicas = (uint32_t)saved_tail_number(topic->tail, "replicas");
    struct client_topic_change change = {.name = topic->target,
                                         .partition_count = (uint32_t)count,
                                         .replication_factor =
                                             MIN(replicas, attach->view->response->node_count)};
    char source[OBJECT_KEY_BYTES];

    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        const char *text = saved_tail_text(topic->tail, topic_config_info(key)->name);
        bool is_quorum = key == TOPIC_CONFIG_WRITE_QUORUM || key == TOPIC_CONFIG_READ_QUORUM;
        if (text[0] && (!is_quorum || change.replication_factor == replicas)) {
            client_topic_set(&change, key, text);
        }
    }
    uint32_t write_quorum = import_choose_write_quorum(
        metadata_default_rules(attach->view->response), change.replication_factor, replicas,
        (uint32_t)saved_tail_number(topic->tail,
                                    topic_config_info(TOPIC_CONFIG_WRITE_QUORUM)->name));
    if (write_quorum > 0) {
        client_topic_set_number(&change, TOPIC_CONFIG_WRITE_QUORUM, write_quorum);
    }
    (void)snprintf(source, sizeof source, "%s:%u:%d:%d", topic->id_text, attach->generation, epoch,
                   count);
    client_topic_set(&change, TOPIC_CONFIG_TIER_SOURCE, source);
    return client_topic_create(attach->client, &change, reterr);
}

/* Wait until all partitions of the topic @name are ready. A leader answers an offset lookup only
 * once it has loaded its offsets from the object store. */
static enum pyr_err await_topic(struct client *client, const char *name, struct pyr_error *reterr)
{
    struct client_topic *topic = nullptr;
    enum pyr_err err = client_topic_open(client, name, 0, &topic, reterr);

    if (err == PYR_ERR_NOT_FOUND) {
        return err_set(reterr, err, "topic '%s' not found; see pyralog topic list", name);
    }
    for (uint32_t number = 0; err == PYR_OK && number < client_topic_partitions(client, topic);
         number++) {
        err = client_find_offset(client, client_topic_partition(client, topic, number),
                                 CLIENT_POSITION_START, 0, &(int64_t){0}, reterr);
    }
    client_topic_close(client, topic);
    return err;
}

static enum pyr_err attach_topic(struct attach *attach,
                                 const struct saved_topic *topic,
                                 struct pyr_error *reterr)
{
    const char *name = topic->target;
    int32_t count = count_saved_partitions(topic);
    bool creates = attach->options->is_confirmed && !topic->row;
    int32_t epoch = 0;
    ASSERT(!creates || attach->is_owner); /* TIR-6 */

    for (int32_t number = 0; number < count; number++) {
        const struct log_id log = cluster_log_id(&topic->id, number);
        struct saved_partition *partition = attach_scan_find(&attach->scan, &log);
        ASSERT(partition);
        epoch = MAX((int32_t)partition->manifest.stamp.epoch, epoch);
        epoch = MAX(last_upload_of(&partition->manifest).epoch, epoch);
        if (partition->summary.end > 0) {
            attach->has_transactions = true;
        }
        report_partition(attach, name, number, partition);
        if (creates && partition->manifest.stamp.generation < attach->generation) {
            TRY(attach_hide(&attach->scan, partition, reterr));
            TRY(copy_manifest(attach, partition->manifest, reterr));
        }
    }
    if (!attach->options->is_confirmed) {
        return PYR_OK;
    }
    if (creates) {
        TRY(create_topic(attach, topic, count, epoch, reterr));
    }
    TRY_WRAP(await_topic(attach->client, name, reterr), reterr,
             "'%s' is not ready, or you may not describe it; run 'pyralog why' (deleting it would "
             "erase its saved records)",
             name);
    return PYR_OK;
}

/* Check that this cluster will be able to use the object store, because becoming the store's owner
 * cannot be undone. To test the user's permission, request a dry run of a cluster upgrade, which
 * needs the same permission as attaching. */
static enum pyr_err check_target_cluster(struct attach *attach, struct pyr_error *reterr)
{
    const struct wire_metadata_response *cluster = attach->view->response;
    struct wire_message message = {.kind = WIRE_CLUSTER_UPGRADE,
                                   .as.cluster_upgrade.is_dry_run = true};

    TRY(client_run(attach->client, nullptr, &message, nullptr, reterr));
    for (uint32_t index = 0; index < cluster->node_count; index++) {
        const struct view_node *node = &attach->view->nodes[index];
        if (node->is_up &&
            strncmp(node->status.remote_url, attach->store->url, ADDRESS_BYTES_MAX) != 0) {
            return err_set(reterr, PYR_ERR_CONDITION,
                           "node %d has storage.remote.url '%s'; set it to '%s' on all nodes",
                           node->row->node.value, node->status.remote_url, attach->store->url);
        }
    }
    format_hex(cluster->cluster.value, CLUSTER_ID_BYTES, attach->id);
    return PYR_OK;
}

/* Check that the cluster's registry has not used an id that the attached records may have. Once it
 * has reserved those ids, it can only have got them from the records' own cluster. */
static enum pyr_err check_schema_ids(struct attach *attach, struct pyr_error *reterr)
{
    struct kv_map registry;
    bool is_reserved = true;

    registry_map_init(&registry, attach->io);
    enum pyr_err err = import_read_registry(attach->api, &registry, reterr);
    int32_t used_id = registry_map_first_used_id(&registry);
    REGISTRY_MAP_FOREACH (entry, &attach->former_registry) {
        if (key_is_of(entry.key, "attached") &&
            !kv_map_get(&registry, entry.key, &(struct kv_view){0})) {
            is_reserved = false;
        }
    }
    kv_map_clear(&registry);
    TRY(err);
    if (!is_reserved && used_id < registry_map_next_id(&attach->former_registry)) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "this cluster has used the schema id %" PRId32
                       ", and would decode attached records that have it with the wrong schema; "
                       "attach to a new cluster or, if the records have no schemas or this cluster "
                       "has theirs, add --reuse-schema-ids",
                       used_id);
    }
    return PYR_OK;
}

/* Keep other schemas from getting the ids that earlier owners of the object store may have
 * assigned, because the attached records may contain them. A dry run only checks. */
static enum pyr_err reserve_schema_ids(struct attach *attach, struct pyr_error *reterr)
{
    const struct attach_options *options = attach->options;
    struct registry_merge merge = {.source = &attach->former_registry, .is_whole = true};
    enum pyr_err err = PYR_OK;

    if (attach->former_registry.count == 0) {
        return PYR_OK;
    }
    if (!options->may_reuse_schema_ids) {
        err = check_schema_ids(attach, reterr);
    }
    if (err == PYR_OK && options->is_confirmed) {
        err = import_merge_registry(attach->api, &merge, reterr);
    }
    if (err == PYR_OK || err == PYR_ERR_FOREIGN) {
        return err;
    }
    if (options->may_reuse_schema_ids) {
        attach->schema_error = *reterr;
        return PYR_OK;
    }
    err_wrap(reterr,
             "cannot reserve the records' schema ids (if they have none, add --reuse-schema-ids)");
    return err;
}

static enum pyr_err attach_all(struct attach *attach, struct pyr_error *reterr)
{
    struct object_request claim = {.data = {(uint8_t *)attach->id, ID_BYTES}};

    TRY(check_target_cluster(attach, reterr));
    TRY(attach_read_owners(attach, reterr));
    struct pyr_error refusal = *reterr;
    enum pyr_err err = plan(attach, false, &refusal);
    if (attach->options->verifies && (err == PYR_OK || !attach->options->is_confirmed)) {
        TRY(verify_all_objects(attach, reterr));
    }
    if (err == PYR_OK) {
        err = reserve_schema_ids(attach, &refusal);
    }
    if (err != PYR_OK && attach->options->is_confirmed) {
        /* A dry run continues after this error, to show the topics. A real run stops here. */
        *reterr = refusal;
        return err;
    }
    if (attach->options->is_confirmed && !attach->is_owner) {
        (void)snprintf(claim.key, sizeof claim.key, TIER_OWNER_KEY, attach->generation);
        TRY(put_once(attach, &claim, reterr));
        TRY(attach_read_owners(attach, reterr));
        if (!attach->is_owner) {
            return err_set(reterr, PYR_ERR_FOREIGN, "another cluster has just attached %s",
                           attach->store->url);
        }
        TRY(plan(attach, true, reterr));
    }
    TRY(scan_topics(attach, reterr));
    for (const struct saved_topic *topic = attach->topics; topic; topic = topic->next) {
        if (topic->target) {
            TRY(attach_topic(attach, topic, reterr));
        }
    }
    *reterr = refusal;
    return err;
}

enum pyr_err attach_store(struct pyr_client *api,
                          const struct view *view,
                          const struct attach_options *options,
                          struct reporter reporter,
                          struct attach_outcome *ret_outcome,
                          struct pyr_error *reterr)
{
    struct client *client = api->client;
    struct object_store *store = nullptr;
    ASSERT(!options->new_name || options->topics.count == 1);

    TRY(object_store_open(client_io(client), &options->store, &store, reterr));
    struct attach *attach = calloc(1, sizeof *attach);
    ASSERT(attach);
    attach->api = api;
    attach->client = client;
    attach->io = client_io(client);
    attach->view = view;
    attach->reporter = reporter;
    attach->options = options;
    attach->store = store;
    registry_map_init(&attach->former_registry, attach->io);
    enum pyr_err err = attach_all(attach, reterr);
    if (err == PYR_OK) {
        *ret_outcome = (struct attach_outcome){.has_transactions = attach->has_transactions,
                                               .has_broken_ring = attach->scan.has_broken_ring,
                                               .schema_error = attach->schema_error};
    }
    attach_scan_release(&attach->scan);
    kv_map_clear(&attach->former_registry);
    attach_free_topics(attach);
    free(attach);
    object_store_close(store);
    return err;
}
