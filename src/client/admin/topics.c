/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cluster metadata and topic administration.
 *
 * Each change carries a random request ID, so it can be retried after a lost response: the
 * controller applies it once and repeats the original result.
 */
#include "client/admin/topics.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/reserved.h"
#include "base/time_units.h"
#include "client/api.h"
#include "client/consumer/fetcher.h"
#include "client/result_arena.h"
#include "io/system.h"

enum { INDEX_POLL_MS = 20 };

/* -- Reading -- */

/* Return the size of the node IDs of @row, padded so that the next array is aligned. */
static size_t replicas_bytes(const struct wire_partition *row)
{
    return align_up(row->replica_count * sizeof(int32_t), alignof(struct pyr_partition));
}

/* Return the size of the pyr_cluster for @response, including its arrays and strings. */
static size_t cluster_bytes(const struct wire_metadata_response *response)
{
    size_t bytes = sizeof(struct pyr_cluster);

    for (uint32_t index = 0; index < response->node_count; index++) {
        const struct wire_node *node = &response->nodes[index];
        bytes += sizeof(struct pyr_node) + node->address.count + node->rack.count + 2;
    }
    for (uint32_t index = 0; index < response->topic_count; index++) {
        const struct wire_topic *topic = &response->topics[index];
        bytes += sizeof(struct pyr_topic) + topic->name.count + 1;
        for (uint32_t number = 0; number < topic->partition_count; number++) {
            bytes += sizeof(struct pyr_partition) + replicas_bytes(&topic->partitions[number]);
        }
    }
    return bytes;
}

static const struct pyr_partition *partitions_copy(struct result_arena *arena,
                                                   const struct wire_topic *topic)
{
    struct pyr_partition *partitions =
        result_arena_alloc(arena, topic->partition_count, sizeof *partitions);

    for (uint32_t index = 0; index < topic->partition_count; index++) {
        const struct wire_partition *row = &topic->partitions[index];
        int32_t *replicas = result_arena_alloc(arena, 1, replicas_bytes(row));
        partitions[index] = (struct pyr_partition){.leader = row->leader.value,
                                                   .epoch = row->epoch,
                                                   .replicas = replicas,
                                                   .replica_count = row->replica_count};
        for (uint32_t number = 0; number < row->replica_count; number++) {
            replicas[number] = row->replicas[number].node.value;
        }
    }
    return partitions;
}

static enum pyr_err copy_cluster(const struct wire_metadata_response *response,
                                 struct pyr_cluster **ret_cluster,
                                 struct pyr_error *reterr)
{
    size_t bytes = cluster_bytes(response);
    uint8_t *memory = malloc(bytes);
    if (!memory) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the cluster metadata");
    }
    struct result_arena arena = {memory, memory + bytes};
    struct pyr_cluster *cluster = result_arena_alloc(&arena, 1, sizeof *cluster);
    struct pyr_node *nodes = result_arena_alloc(&arena, response->node_count, sizeof *nodes);
    struct pyr_topic *topics = result_arena_alloc(&arena, response->topic_count, sizeof *topics);
    for (uint32_t index = 0; index < response->topic_count; index++) {
        const struct wire_topic *row = &response->topics[index];
        topics[index] = (struct pyr_topic){.name = result_arena_string(&arena, row->name),
                                           .partitions = partitions_copy(&arena, row),
                                           .partition_count = row->partition_count,
                                           .replicas = row->replication_factor,
                                           .is_table = topic_is_table(row)};
    }
    for (uint32_t index = 0; index < response->node_count; index++) {
        const struct wire_node *row = &response->nodes[index];
        nodes[index] = (struct pyr_node){.id = row->node.value,
                                         .address = result_arena_string(&arena, row->address),
                                         .rack = result_arena_string(&arena, row->rack)};
    }
    ASSERT(arena.at == arena.end);
    *cluster = (struct pyr_cluster){.nodes = nodes,
                                    .node_count = response->node_count,
                                    .topics = topics,
                                    .topic_count = response->topic_count,
                                    .controller = response->controller.value};
    *ret_cluster = cluster;
    return PYR_OK;
}

enum pyr_err api_fetch_metadata(struct client *client,
                                const char *topic,
                                struct client_call *ret_call,
                                struct pyr_error *reterr)
{
    *ret_call = (struct client_call){.target = CLIENT_CONTROLLER};
    return client_get_metadata(client, topic, ret_call, reterr);
}

enum pyr_err pyr_cluster_read(struct pyr_client *client,
                              const char *topic,
                              struct pyr_cluster **ret_cluster,
                              struct pyr_error *reterr)
{
    struct client_call call;
    TRY(api_check_fork(client, reterr));

    enum pyr_err err = api_fetch_metadata(client->client, topic, &call, reterr);
    if (err == PYR_OK) {
        err = copy_cluster(&call.response.as.metadata_response, ret_cluster, reterr);
    }
    client_call_release(client->client, &call);
    return err;
}

void pyr_cluster_free(struct pyr_cluster *cluster)
{
    free(cluster);
}

/* -- Changing -- */

/* Return the entry for the setting @key in change->configs, adding one if there is none. */
static struct wire_config_change *config_row(struct client_topic_change *change,
                                             enum topic_config key)
{
    uint32_t index = 0;
    while (index < change->config_count && topic_config_find(change->configs[index].name) != key) {
        index++;
    }
    change->config_count = MAX(change->config_count, index + 1);
    return &change->configs[index];
}

/* Store the text for @number in @change, and return it. */
static const char *keep_number(struct client_topic_change *change,
                               enum topic_config key,
                               int64_t number)
{
    struct strbuf text = strbuf_of(change->numbers[key], sizeof change->numbers[key]);
    strbuf_put(&text, topic_config_format(key, number).text);
    return change->numbers[key];
}

void client_topic_set(struct client_topic_change *change, enum topic_config key, const char *text)
{
    if (key == TOPIC_CONFIG_COMPRESSION && text && strcmp(text, "none") == 0) {
        text = "producer"; /* Kafka's name for "none". */
    }
    *config_row(change, key) = topic_config_pair(topic_config_info(key)->name, text);
}

void client_topic_set_number(struct client_topic_change *change,
                             enum topic_config key,
                             int64_t number)
{
    client_topic_set(change, key, keep_number(change, key, number));
}

void client_topic_ensure(struct client_topic_change *change,
                         enum topic_config key,
                         const char *text)
{
    *config_row(change, key) = topic_config_ensure(key, text);
}

void client_topic_ensure_number(struct client_topic_change *change,
                                enum topic_config key,
                                uint64_t number)
{
    if (number > INT64_MAX) {
        number = topic_config_info(key)->zero == TOPIC_CONFIG_ZERO_UNLIMITED ? 0 : INT64_MAX;
    }
    client_topic_ensure(change, key, keep_number(change, key, (int64_t)number));
}

enum pyr_err client_topic_set_named(struct client_topic_change *change,
                                    struct bytes name,
                                    const char *text,
                                    struct pyr_error *reterr)
{
    enum topic_config key = topic_config_find(name);
    if (key == TOPIC_CONFIG_COUNT) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "unknown topic setting '%.80s'; pyralog topic describe --settings lists the names",
            topic_config_text(name).text);
    }
    client_topic_set(change, key, text);
    return PYR_OK;
}

enum pyr_err client_topic_create(struct client *client,
                                 const struct client_topic_change *change,
                                 struct pyr_error *reterr)
{
    struct wire_message message = {
        .kind = WIRE_TOPIC_CREATE,
        .as.topic_create = {.name = bytes_of_text(change->name),
                            .partition_count = change->partition_count,
                            .replication_factor = change->replication_factor,
                            .unclean_election = change->unclean_election,
                            .configs = change->configs,
                            .config_count = change->config_count}};

    TRY(api_check_topic(change->name, reterr));
    enum pyr_err err = client_run(client, nullptr, &message, nullptr, reterr);
    if (err != PYR_OK && !(err == PYR_ERR_EXISTS && change->may_exist)) {
        return err;
    }
    return client_topic_await_leaders(client, change->name, reterr);
}

/* Ask each leader of @topic for the size of @index. A leader that is building the index responds
 * when it is done. One that has not learned of it yet responds with PYR_ERR_NOT_FOUND. */
static enum pyr_err probe_index(struct client *client,
                                struct client_topic *topic,
                                const char *index,
                                uint64_t deadline_ns,
                                struct pyr_error *reterr)
{
    for (uint32_t number = 0; number < client_topic_partitions(client, topic); number++) {
        struct client_call call = {.target = CLIENT_LEADER,
                                   .partition = client_topic_partition(client, topic, number),
                                   .is_idempotent = true,
                                   .deadline_ns = deadline_ns};
        const struct wire_table_query query = {.log = client_partition_log(client, call.partition),
                                               .level = WIRE_LEVEL_LEADER,
                                               .timeout_ms = client_request_timeout_ms(client)};
        struct wire_message message = {
            .kind = WIRE_TABLE_SCAN,
            .as.table_scan = {.query = query, .index = bytes_of_text(index), .is_estimate = true}};
        enum pyr_err err = client_call_sync(client, &call, &message, nullptr, reterr);
        client_call_release(client, &call);
        TRY(err);
    }
    return PYR_OK;
}

/* Check that the leaders have built all indexes of the table @name. This reads the current list of
 * indexes, because another client may have dropped one. */
static enum pyr_err probe_indexes(struct client *client,
                                  const char *name,
                                  uint64_t deadline_ns,
                                  struct pyr_error *reterr)
{
    struct table_indexes indexes = {.count = 0};
    struct client_topic *topic = nullptr;
    struct client_call call;
    const struct wire_metadata_response *response = &call.response.as.metadata_response;

    enum pyr_err err = client_topic_open_fresh(client, name, &call, &topic, reterr);
    if (err == PYR_OK && topic_is_table(response->topics)) {
        const struct topic_setting list =
            topic_setting_of(response->topics, TOPIC_CONFIG_TABLE_INDEXES);
        err = table_indexes_parse(bytes_of_text(list.value.text), &indexes, reterr);
    }
    client_call_release(client, &call);
    for (size_t index = 0; err == PYR_OK && index < indexes.count; index++) {
        err = probe_index(client, topic, indexes.items[index].name, deadline_ns, reterr);
    }
    client_topic_close(client, topic);
    return err;
}

static enum pyr_err await_indexes(struct client *client, const char *name, struct pyr_error *reterr)
{
    uint64_t deadline_ns = client_deadline_ns(client, 0);
    struct pyr_error error;

    enum pyr_err err = probe_indexes(client, name, deadline_ns, &error);
    while (err == PYR_ERR_NOT_FOUND &&
           io_now_mono_ns(client_io(client)) + (INDEX_POLL_MS * NS_PER_MS) < deadline_ns) {
        kernel_sleep_until(kernel_now_mono_ns(nullptr) + INDEX_POLL_MS * NS_PER_MS);
        err = probe_indexes(client, name, deadline_ns, &error);
    }
    if (err == PYR_OK || err == PYR_ERR_DENIED) {
        /* Also succeed if the check was denied: a user may be allowed to alter a table, but not to
         * read it. */
        return PYR_OK;
    }
    return err_set(
        reterr, PYR_ERR_OUTCOME_UNKNOWN,
        "the indexes of '%s' were changed, but are not ready yet; the nodes keep building them: %s",
        name, error.message);
}

static enum pyr_err request_alter(struct client *client,
                                  const struct client_topic_change *change,
                                  const struct wire_topic *topic,
                                  struct pyr_error *reterr)
{
    struct wire_message message = {
        .kind = WIRE_TOPIC_ALTER,
        .as.topic_alter = {.topic = topic->topic,
                           .version = change->version,
                           .partition_count = change->partition_count,
                           .replication_factor = change->replication_factor,
                           .configs = change->configs,
                           .config_count = change->config_count}};
    const struct topic_config_changes configs = {.items = change->configs,
                                                 .count = change->config_count};
    bool sets_indexes = topic_config_is_named(&configs, TOPIC_CONFIG_TABLE_INDEXES);

    TRY(client_run(client, nullptr, &message, nullptr, reterr));
    if (message.as.topic_alter.is_dry_run) {
        return PYR_OK;
    }
    if (change->partition_count > topic->partition_count) {
        TRY(client_topic_await_leaders(client, change->name, reterr));
    }
    return sets_indexes ? await_indexes(client, change->name, reterr) : PYR_OK;
}

enum pyr_err client_topic_alter(struct client *client,
                                const struct client_topic_change *change,
                                struct pyr_error *reterr)
{
    struct client_call call;

    TRY(api_check_topic(change->name, reterr));
    enum pyr_err err = api_fetch_metadata(client, change->name, &call, reterr);
    if (err == PYR_OK) {
        err = request_alter(client, change, call.response.as.metadata_response.topics, reterr);
    }
    client_call_release(client, &call);
    return err;
}

/* Add @options, which may be NULL, to @change. */
static enum pyr_err take_topic_options(struct client_topic_change *change,
                                       const struct pyr_topic_options *options,
                                       struct pyr_error *reterr)
{
    if (!options) {
        return PYR_OK;
    }
    TRY(RESERVED_CHECK(options, reterr));
    if (!options->configs && options->config_count > 0) {
        return err_set(reterr, PYR_ERR_INVALID, "configs is NULL, but config_count is not 0");
    }
    change->partition_count = options->partitions;
    change->replication_factor = options->replicas;
    if (options->is_table) {
        client_topic_set(change, TOPIC_CONFIG_TABLE, "true");
    }
    for (size_t index = 0; index < options->config_count; index++) {
        const struct pyr_config *config = &options->configs[index];
        TRY(RESERVED_CHECK(config, reterr));
        if (!config->name) {
            return err_set(reterr, PYR_ERR_INVALID, "topic setting %zu has no name", index);
        }
        TRY(client_topic_set_named(change, bytes_of_text(config->name), config->value, reterr));
    }
    return PYR_OK;
}

enum pyr_err pyr_topic_create(struct pyr_client *client,
                              const char *name,
                              const struct pyr_topic_options *options,
                              struct pyr_error *reterr)
{
    struct client_topic_change change = {.name = name};

    TRY(api_check_fork(client, reterr));
    TRY(take_topic_options(&change, options, reterr));
    return client_topic_create(client->client, &change, reterr);
}

enum pyr_err pyr_topic_alter(struct pyr_client *client,
                             const char *name,
                             const struct pyr_topic_options *options,
                             struct pyr_error *reterr)
{
    struct client_topic_change change = {.name = name};

    TRY(api_check_fork(client, reterr));
    TRY(take_topic_options(&change, options, reterr));
    return client_topic_alter(client->client, &change, reterr);
}

bool pyr_config_is_ignored(const char *name)
{
    return topic_config_is_ignored(&(struct wire_config_change){.name = bytes_of_text(name)});
}

static enum pyr_err copy_settings(const struct wire_topic *topic,
                                  struct pyr_topic_setting **ret_settings,
                                  size_t *ret_count,
                                  struct pyr_error *reterr)
{
    struct {
        struct pyr_topic_setting rows[TOPIC_CONFIG_COUNT];
        struct topic_config_value values[TOPIC_CONFIG_COUNT];
    } *copy = malloc(sizeof *copy);

    if (!copy) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory reading the settings of a topic");
    }
    *ret_count = 0;
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        const struct topic_setting setting = topic_setting_of(topic, key);
        copy->values[key] = setting.value;
        copy->rows[*ret_count] =
            (struct pyr_topic_setting){topic_config_info(key)->name, copy->values[key].text,
                                       setting.is_set, setting.has_effect};
        if (!topic_config_info(key)->is_internal) {
            (*ret_count)++;
        }
    }
    *ret_settings = (struct pyr_topic_setting *)copy;
    return PYR_OK;
}

enum pyr_err pyr_topic_settings_read(struct pyr_client *client,
                                     const char *name,
                                     struct pyr_topic_setting **ret_settings,
                                     size_t *ret_count,
                                     struct pyr_error *reterr)
{
    struct client_call call;

    TRY(api_check_fork(client, reterr));
    TRY(api_check_topic(name, reterr));
    enum pyr_err err = api_fetch_metadata(client->client, name, &call, reterr);
    if (err == PYR_OK) {
        err = copy_settings(call.response.as.metadata_response.topics, ret_settings, ret_count,
                            reterr);
    }
    client_call_release(client->client, &call);
    return err;
}

void pyr_topic_settings_free(struct pyr_topic_setting *settings)
{
    free(settings);
}

static enum pyr_err topic_delete_or_restore(struct pyr_client *client,
                                            const char *name,
                                            enum wire_kind kind,
                                            struct pyr_error *reterr)
{
    TRY(api_check_fork(client, reterr));
    TRY(api_check_topic(name, reterr));
    struct wire_message message = {.kind = kind, .as.topic_selector.name = bytes_of_text(name)};
    return client_run(client->client, nullptr, &message, nullptr, reterr);
}

enum pyr_err pyr_topic_delete(struct pyr_client *client, const char *name, struct pyr_error *reterr)
{
    return topic_delete_or_restore(client, name, WIRE_TOPIC_DELETE, reterr);
}

enum pyr_err client_topic_delete_by_id(struct client *client,
                                       const char *name,
                                       const struct topic_id *id,
                                       struct pyr_error *reterr)
{
    struct wire_message message = {.kind = WIRE_TOPIC_DELETE,
                                   .as.topic_selector.name = bytes_of_text(name)};

    memcpy(message.as.topic_selector.topic.value, id->value, sizeof id->value);
    return client_run(client, nullptr, &message, nullptr, reterr);
}

enum pyr_err pyr_topic_restore(struct pyr_client *client,
                               const char *name,
                               struct pyr_error *reterr)
{
    TRY(topic_delete_or_restore(client, name, WIRE_TOPIC_RESTORE, reterr));
    return client_topic_await_leaders(client->client, name, reterr);
}

enum pyr_err client_topic_restore_by_id(struct client *client,
                                        const char *name,
                                        const char *id,
                                        struct pyr_error *reterr)
{
    struct wire_message message = {.kind = WIRE_TOPIC_RESTORE,
                                   .as.topic_selector.name = bytes_of_text(name)};

    if (strlen(id) != (size_t)2 * TOPIC_ID_BYTES || id[strspn(id, "0123456789abcdef")] != '\0') {
        return err_set(reterr, PYR_ERR_INVALID, "the topic id '%s' is not %d hexadecimal digits",
                       id, 2 * TOPIC_ID_BYTES);
    }
    for (size_t index = 0; index < TOPIC_ID_BYTES; index++) {
        const char digits[] = {id[2 * index], id[(2 * index) + 1], '\0'};
        message.as.topic_selector.topic.value[index] = (uint8_t)strtoul(digits, nullptr, 16);
    }
    TRY(client_run(client, nullptr, &message, nullptr, reterr));
    return client_topic_await_leaders(client, name, reterr);
}

enum pyr_err pyr_topic_delete_before(struct pyr_client *client,
                                     const char *name,
                                     uint32_t partition,
                                     int64_t offset,
                                     struct pyr_error *reterr)
{
    struct client_topic *topic = nullptr;
    struct client_partition *log = nullptr;

    TRY(api_check_fork(client, reterr));
    if (offset < 0) {
        return err_set(reterr, PYR_ERR_INVALID, "offset %" PRId64 " is negative", offset);
    }
    enum pyr_err err = api_partition_open(client, name, partition, &topic, &log, reterr);
    if (err != PYR_OK) {
        goto done;
    }
    err = client_trim(client->client, log, offset, reterr);
    if (err != PYR_OK) {
        err_wrap(reterr, "%s-%" PRIu32, name, partition);
    }
done:
    client_topic_close(client->client, topic);
    return err;
}
