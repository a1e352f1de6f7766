/* SPDX-License-Identifier: Apache-2.0 */
#include "fuzz/script_cluster.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "base/time_units.h"
#include "io/testing.h"
#include "node/shard/metadata_view.h"
#include "protocol/kafka/session.h"
#include "unit/protocol/generate.h"

/* Limits that keep every input fast. */
enum { EVENTS_MAX = 10000, ELEMENTS_MAX = 40, REQUEST_BYTES_MAX = 256 << 10, WAIT_MS_MAX = 10000 };

enum { RESPONSE_MS = 500, START_MS_MAX = 3000, STOP_MS_MAX = 60000, RECORD_BYTES_MAX = 8 << 10 };

/* A request that is being built. */
struct request {
    struct script_cluster *world;
    struct script_step *step;
    struct kafka_fuzz_client *client;
    struct script_client *state;
    const struct kafka_api *api;
    int16_t version;
    bool is_random;
    union kafka_request *message;
};

static bool is_named(const struct kafka_field *field, const char *names)
{
    return kafka_fuzz_is_one_of(field->name, names);
}

/* Return the number of the topic @name among t0 to t3, or -1. */
static int topic_number(struct bytes name)
{
    bool is_known = name.count == 2 && name.data[0] == 't' && name.data[1] >= '0' &&
                    name.data[1] < '0' + SCRIPT_TOPICS;
    return is_known ? name.data[1] - '0' : -1;
}

static const struct kafka_api *api_named(struct bytes name)
{
    for (int16_t key = 0; key < KAFKA_API_KEY_END; key++) {
        if (kafka_handler_of(key) && script_is(name, kafka_api_of(key)->name)) {
            return kafka_api_of(key);
        }
    }
    return nullptr;
}

/* -- Batches -- */

void script_cluster_damage(struct script_step *step, struct bytes_mut batches)
{
    struct script_setting *setting = script_find(step, nullptr, "batch.byte");
    if (!setting || batches.count < BATCH_HEADER_BYTES) {
        return;
    }
    size_t end = MIN(batches.count,
                     BATCH_LENGTH_END + (size_t)get_be32(batches.data + BATCH_LENGTH_POSITION));
    size_t at = (uint64_t)script_take_number(setting, 0) % batches.count;
    batches.data[at] = (uint8_t)script_take_number(setting, batches.data[at]);
    if (at >= BATCH_ATTRIBUTES_POSITION && at < end) {
        struct bytes covered =
            bytes_after((struct bytes){batches.data, end}, BATCH_ATTRIBUTES_POSITION);
        put_be32(batches.data + BATCH_CRC_POSITION, checksum_crc32c(0, covered));
    }
}

struct bytes_mut script_cluster_batch(struct script_step *step,
                                      struct batch_identity identity,
                                      struct region *region)
{
    struct script_setting *keys = script_find(step, nullptr, "batch.key");
    struct script_setting *values = script_find(step, nullptr, "batch.value");
    size_t capacity = keys || values ? (size_t)4 * RECORD_BYTES_MAX : 2048;
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){region_alloc(region, capacity, 1), capacity});
    uint32_t count = script_below(step, "batch.count", 1, ELEMENTS_MAX);
    enum pyr_err err = PYR_OK;
    for (uint32_t index = 0; index < MAX(count, 1) && err == PYR_OK; index++) {
        const struct record record = {
            .timestamp = script_number(step, "batch.timestamp", 1),
            .key = script_take_text(keys, bytes_of_text("k"), RECORD_BYTES_MAX, region),
            .value = script_take_text(values, bytes_of_text("v"), RECORD_BYTES_MAX, region)};
        err = builder_add(&builder, &record, nullptr);
    }
    identity.producer_id = script_number(step, "batch.producer_id", identity.producer_id);
    identity.producer_epoch =
        (int16_t)script_number(step, "batch.producer_epoch", identity.producer_epoch);
    identity.base_sequence = (int32_t)script_number(step, "batch.sequence", identity.base_sequence);
    identity.is_transactional =
        script_number(step, "batch.transactional", identity.is_transactional) != 0;
    struct bytes_mut batch = builder_seal(&builder, &identity);
    script_cluster_damage(step, batch);
    return batch;
}

static struct bytes next_batch(const struct request *request)
{
    struct kafka_fuzz_client *client = request->client;
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    if (client->producer_id >= 0) {
        identity.producer_id = client->producer_id;
        identity.producer_epoch = client->producer_epoch;
        identity.base_sequence = request->state->sequence;
        identity.is_transactional = request->state->is_transactional;
    }
    struct bytes_mut batch = script_cluster_batch(request->step, identity, &client->kafka.region);
    request->state->sequence += batch.data[BATCH_HEADER_BYTES - 1]; /* The number of records. */
    return (struct bytes){batch.data, batch.count};
}

/* -- What a real client would send -- */

static bool is_share_api(int16_t key)
{
    return (key >= KAFKA_API_ShareGroupHeartbeat && key <= KAFKA_API_ShareAcknowledge) ||
           key >= KAFKA_API_DescribeShareGroupOffsets;
}

static int64_t usual_number(const struct request *request,
                            const struct kafka_field *field,
                            int64_t number)
{
    const struct kafka_fuzz_client *client = request->client;
    const struct script_client *state = request->state;
    int32_t member_epoch =
        is_share_api(request->api->key) ? state->share_member_epoch : client->generation;

    const struct {
        const char *names;
        int64_t number;
    } rows[] = {
        {" acks timestamp ", -1},
        {" num_partitions replication_factor broker_ids replicas committed committed_offset "
         "acknowledge_types ",
         1},
        {" resource_type resource_type_filter ", 2},
        {" count ", 3},
        {" max_records batch_size response_partition_limit ", 10},
        {" timeout_ms ", 1000},
        {" session_timeout_ms rebalance_timeout_ms transaction_timeout_ms ", 6000},
        {" max_bytes partition_max_bytes ", 10000},
        {" generation_id generation_id_or_member_epoch ", client->generation},
        {" member_epoch ",
         request->api->key == KAFKA_API_OffsetFetch ? member_epoch : MAX(member_epoch, 0)},
        {" producer_id ", client->producer_id},
        {" producer_epoch ", client->producer_epoch},
        {" session_id ", client->session_id},
        {" session_epoch ", client->session_id != 0 ? client->session_epoch : 0},
        {" share_session_epoch ", client->share_epoch},
        {" first_offset ", state->acquired.first_offset},
        {" last_offset ", state->acquired.last_offset},
    };

    for (size_t index = 0; index < COUNT_OF(rows); index++) {
        if (is_named(field, rows[index].names)) {
            return rows[index].number;
        }
    }
    return number;
}

static struct bytes usual_member(const struct request *request)
{
    static const char names[KAFKA_FUZZ_CLIENTS + 1] = "abcdef";
    int16_t key = request->api->key;
    bool is_chosen_by_client = is_share_api(key) || (key == KAFKA_API_ConsumerGroupHeartbeat &&
                                                     !request->client->member[0]);
    return is_chosen_by_client
               ? (struct bytes){(const uint8_t *)names + (request->state - request->world->clients),
                                1}
               : bytes_of_text(request->client->member);
}

static struct bytes usual_text(const struct request *request,
                               const struct kafka_field *field,
                               struct bytes text)
{
    /* The consumer protocol's subscription to t0, and its assignment of partition 0. */
    static const char subscription[] = "\0\0\0\0\0\1\0\2t0\0\0\0\0";
    static const char assignment[] = "\0\0\0\0\0\1\0\2t0\0\0\0\1\0\0\0\0\0\0\0\0";
    int16_t key = request->api->key;
    const struct bytes group = bytes_of_text(is_share_api(key) ? "s" : request->client->group);
    if (is_named(field, " records ")) {
        return next_batch(request);
    }
    if (key == KAFKA_API_Produce && !request->state->is_transactional &&
        is_named(field, " transactional_id ")) {
        return text;
    }

    const struct {
        const char *names;
        struct bytes text;
    } rows[] = {
        {key == KAFKA_API_JoinGroup ? " name " : " protocol_name ", bytes_of_text("range")},
        {" name topic topic_name topic_names resource_name subscribed_topic_names ",
         bytes_of_text("t0")},
        {" group_id group_ids groups groups_names key coordinator_keys transactional_id "
         "transactional_ids ",
         group},
        {" member_id ", usual_member(request)},
        {" protocol_type ", bytes_of_text("consumer")},
        {" metadata ", {(const uint8_t *)subscription, sizeof subscription - 1}},
        {" assignment ", {(const uint8_t *)assignment, sizeof assignment - 1}},
        {" client_software_name client_software_version value ", bytes_of_text("1")},
    };

    for (size_t index = 0; index < COUNT_OF(rows); index++) {
        if (is_named(field, rows[index].names)) {
            return rows[index].text;
        }
    }
    return text;
}

static void set_usual(void *ctx, const struct kafka_field *field, void *value)
{
    const struct request *request = ctx;
    int16_t key = request->api->key;
    if (field->type <= KAFKA_TYPE_INT64) {
        kafka_number_set(field, value,
                         usual_number(request, field, kafka_number_get(field, value)));
    } else if (field->type != KAFKA_TYPE_UUID) {
        *(struct bytes *)value = usual_text(request, field, *(struct bytes *)value);
    } else if (key != KAFKA_API_Metadata && key != KAFKA_API_DeleteTopics) {
        *(struct kafka_uuid *)value = request->world->topic_ids[0];
    }
}

/* Return whether a real client leaves the array @field empty. */
static bool is_usually_empty(const struct request *request, const struct kafka_field *field)
{
    int16_t key = request->api->key;
    return is_named(field, " forgotten_topics_data cursor configuration_keys states_filter "
                           "types_filter state_filters producer_id_filters resource_types ") ||
           (is_named(field, " assignments configs ") &&
            (key == KAFKA_API_CreateTopics || key == KAFKA_API_CreatePartitions)) ||
           (is_named(field, " acknowledgement_batches ") && key == KAFKA_API_ShareFetch);
}

/* -- Applying the settings -- */

static void edit_number(const struct request *request,
                        struct script_setting *setting,
                        const struct kafka_field *field,
                        void *value)
{
    kafka_number_set(field, value, script_take_number(setting, kafka_number_get(field, value)));
    int64_t number = kafka_number_get(field, value);
    if (number > SCRIPT_PARTITIONS_MAX && number <= TOPIC_PARTITIONS_MAX &&
        is_named(field, " num_partitions count ")) {
        kafka_number_set(field, value, SCRIPT_PARTITIONS_MAX);
    }
    /* A long rebalance also keeps the other members waiting. */
    bool is_long = number > KAFKA_FUZZ_WAIT_MS_MAX && strstr(field->name, "_ms");
    request->world->may_wait |= is_long;
}

static void edit_value(const struct request *request,
                       struct script_setting *setting,
                       const struct kafka_field *field,
                       void *value)
{
    struct region *region = &request->client->kafka.region;
    if (field->type <= KAFKA_TYPE_INT64) {
        edit_number(request, setting, field, value);
    } else if (setting && field->type == KAFKA_TYPE_UUID) {
        struct bytes name = script_take(setting);
        int topic = topic_number(name);
        *(struct kafka_uuid *)value = topic >= 0 ? request->world->topic_ids[topic]
                                                 : (struct kafka_uuid){{(uint8_t)name.count}};
    } else if (setting) {
        size_t bytes_max = region->bytes < REQUEST_BYTES_MAX ? INT16_MAX : 1;
        struct bytes text = script_take_text(setting, *(struct bytes *)value, bytes_max, region);
        bool may_be_null = !field->is_array && kafka_is_nullable(field, request->version);
        *(struct bytes *)value = text.data || may_be_null ? text : bytes_of_text("");
    }
}

/* Replace the array at @value with a copy of the length that @setting asks for. */
static void edit_array(const struct request *request,
                       struct script_setting *setting,
                       const struct kafka_field *field,
                       void *value)
{
    struct region *region = &request->client->kafka.region;
    struct kafka_array old = kafka_array_get(value);
    bool has_rows = field->type == KAFKA_TYPE_ROW;
    bool is_empty = !setting && !request->is_random && is_usually_empty(request, field);
    bool is_null = setting ? script_is(setting->values, "null") : is_empty || !old.elements;
    if (is_null && kafka_is_nullable(field, request->version)) {
        kafka_array_set(value, (struct kafka_array){0});
        return;
    }
    uint32_t count = is_empty ? 0 : old.count;
    if (setting) {
        count = has_rows ? (uint32_t)script_take_number(setting, count) % ELEMENTS_MAX
                         : script_value_count(setting);
    }
    count = field->is_single ? 1 : MIN(count, region->bytes < REQUEST_BYTES_MAX ? UINT32_MAX : 1);
    uint8_t *elements = has_rows ? kafka_rows_create(region, field->row, count)
                                 : region_alloc(region, count, field->bytes);
    ASSERT(elements);
    for (size_t index = 0; index < count; index++) {
        if (old.count > 0) {
            memcpy(elements + index * field->bytes,
                   (const uint8_t *)old.elements + index % old.count * field->bytes, field->bytes);
        }
        if (!has_rows) {
            edit_value(request, setting, field, elements + index * field->bytes);
        }
    }
    kafka_array_set(value, (struct kafka_array){elements, count});
}

static void edit_request(const struct request *request)
{
    const char *parents[KAFKA_DEPTH_MAX + 1] = {0};
    struct kafka_walk walk;
    kafka_walk_start(&walk, request->api->request, request->version, request->message);
    while (kafka_walk_next(&walk)) {
        if (walk.field) {
            struct script_setting *setting =
                script_find(request->step, parents[walk.depth - 1], walk.field->name);
            parents[walk.depth] = walk.field->name;
            (walk.field->is_array ? edit_array : edit_value)(request, setting, walk.field,
                                                             walk.value);
        }
    }
}

static void build_request(struct request *request)
{
    struct kafka_fuzzer *fuzzer = &request->world->fuzzer;
    struct kafka_fuzz_client *client = request->client;
    int16_t key = request->api->key;
    union kafka_request *message = request->message;
    if (request->is_random) {
        uint64_t seed = (uint64_t)script_number(request->step, "seed", 0);
        fuzzer->prng = prng_of(seed, 0);
        fuzzer->is_plausible = seed % 2 == 0;
        client->topic_id = request->world->topic_ids[0];
        kafka_fuzz_generate(client, request->api, request->version, message);
    } else {
        const struct kafka_generator generator = {.region = &client->kafka.region,
                                                  .adjust = set_usual,
                                                  .ctx = request};
        kafka_generate(&generator, request->api->request, request->version, message);
        client->share_epoch += key == KAFKA_API_ShareFetch || key == KAFKA_API_ShareAcknowledge;
    }
    if (key == KAFKA_API_ConsumerGroupHeartbeat && !request->is_random) {
        message->consumer_group_heartbeat.topic_partitions = request->state->owned;
        message->consumer_group_heartbeat.topic_partitions_count =
            client->generation > 0 ? request->state->owned_count : 0;
    }
    edit_request(request);
    if (key == KAFKA_API_InitProducerId) {
        request->state->is_transactional =
            message->init_producer_id.transactional_id.data != nullptr;
    }
}

/* -- Responses -- */

static void learn_member(struct kafka_fuzz_client *client,
                         struct script_client *state,
                         const struct kafka_consumer_group_heartbeat_response *response)
{
    client->generation = response->error_code == KAFKA_NONE ? response->member_epoch : -1;
    if (response->member_id.count > 0) {
        (void)snprintf(client->member, sizeof client->member, "%.*s",
                       (int)response->member_id.count, (const char *)response->member_id.data);
    }
    if (response->assignment_count == 0) {
        return;
    }
    state->owned_count = MIN(response->assignment->topic_partitions_count, SCRIPT_TOPICS);
    for (uint32_t index = 0; index < state->owned_count; index++) {
        struct kafka_member_topic topic = response->assignment->topic_partitions[index];
        topic.partitions_count = MIN(topic.partitions_count, SCRIPT_PARTITIONS_MAX);
        for (uint32_t at = 0; at < topic.partitions_count; at++) {
            state->owned_partitions[index][at] = topic.partitions[at];
        }
        topic.partitions = state->owned_partitions[index];
        state->owned[index] = topic;
    }
}

/* Learn from the field of a response at which @walk is. @name is the last topic name before it. */
static void learn_field(struct script_cluster *world,
                        struct script_client *state,
                        const struct kafka_walk *walk,
                        struct bytes *name)
{
    const struct kafka_field *field = walk->field;
    if (field->type == KAFKA_TYPE_STRING && strcmp(field->name, "name") == 0) {
        *name = *(struct bytes *)walk->value;
    } else if (field->type == KAFKA_TYPE_UUID && topic_number(*name) >= 0 &&
               state->error == KAFKA_NONE) {
        const struct kafka_uuid *id = walk->value;
        if (memcmp(id, &(struct kafka_uuid){0}, sizeof *id) != 0) {
            world->topic_ids[topic_number(*name)] = *id;
        }
    } else if (field->type == KAFKA_TYPE_INT16 && strstr(field->name, "error_code") &&
               state->error == KAFKA_NONE) {
        state->error = kafka_number_get(field, walk->value);
    } else if (field->type == KAFKA_TYPE_ROW && field->row == KAFKA_STRUCT_acquired_records &&
               kafka_array_get(walk->value).count > 0) {
        state->acquired =
            *(const struct kafka_acquired_records *)kafka_array_get(walk->value).elements;
    }
}

static void on_response(struct kafka_fuzz_client *client,
                        const struct kafka_header *header,
                        union kafka_response *response)
{
    struct script_cluster *world = container_of(client->fuzzer, struct script_cluster, fuzzer);
    struct script_client *state = &world->clients[client - world->fuzzer.clients];
    const struct kafka_api *api = kafka_api_of(header->key);
    struct bytes name = {0};
    struct kafka_walk walk;
    state->error = KAFKA_NONE;
    kafka_walk_start(&walk, api->response, header->version, response);
    while (kafka_walk_next(&walk)) {
        if (walk.field) {
            learn_field(world, state, &walk, &name);
        }
    }
    if (header->key == KAFKA_API_ConsumerGroupHeartbeat) {
        learn_member(client, state, &response->consumer_group_heartbeat);
    } else if (header->key == KAFKA_API_ShareGroupHeartbeat) {
        state->share_member_epoch = response->share_group_heartbeat.member_epoch;
    } else if (header->key == KAFKA_API_InitProducerId) {
        state->sequence = 0;
    } else if (header->key == KAFKA_API_EndTxn && response->end_txn.producer_id >= 0) {
        client->producer_id = response->end_txn.producer_id;
        client->producer_epoch = response->end_txn.producer_epoch;
        state->sequence = 0;
    }
    if (world->is_verbose) {
        (void)fprintf(stderr, "#   client %d: %s v%d: error code %d\n",
                      (int)(state - world->clients), api->name, header->version, (int)state->error);
    }
}

/* -- Steps -- */

int32_t script_cluster_node(const struct script_cluster *world,
                            struct script_step *step,
                            const char *name,
                            int32_t usual)
{
    uint64_t id = (uint64_t)script_number(step, name, 0);
    return id == 0 ? usual : (int32_t)((id - 1) % (uint64_t)world->nodes);
}

static void fail_allocation(struct script_cluster *world, int32_t node, uint64_t nth)
{
    struct cluster_sim *cluster = world->fuzzer.cluster;
    if (cluster_sim_is_up(cluster, node)) {
        io_testing_fail_allocation(io_loop_io(broker_loop(cluster_sim_broker(cluster, node, 0))),
                                   nth);
    }
}

/* Run the simulation until @node knows the controller, or for START_MS_MAX. */
static void await_controller(struct cluster_sim *cluster, int32_t node)
{
    for (int ms = 0; ms < START_MS_MAX && cluster_sim_is_up(cluster, node); ms += 10) {
        const struct metadata_view *view = service_metadata(cluster_sim_broker(cluster, node, 0));
        if (view_is_ready(view) && view->controller.value > 0) {
            return;
        }
        cluster_sim_run(cluster, 10 * NS_PER_MS);
    }
}

static void start_node(struct script_cluster *world, int32_t node)
{
    struct cluster_sim *cluster = world->fuzzer.cluster;
    if (cluster_sim_is_up(cluster, node)) {
        return;
    }
    if (world->fuzzer.has_lying_peers) {
        IGNORE_ERROR(cluster_sim_try_start(cluster, node, nullptr),
                     "a lying peer may have left a state that is refused");
    } else {
        cluster_sim_start(cluster, node);
    }
    await_controller(cluster, node);
}

void script_cluster_end_faults(struct script_cluster *world)
{
    for (int32_t node = 0; node < world->nodes; node++) {
        fail_allocation(world, node, 0);
        start_node(world, node);
    }
}

static void reconnect(struct script_cluster *world,
                      struct script_step *step,
                      struct kafka_fuzz_client *client)
{
    bool is_known = client->coordinator > 0 && client->coordinator <= world->nodes;
    int32_t node = script_cluster_node(world, step, "node", is_known ? client->coordinator - 1 : 0);
    start_node(world, node);
    fail_allocation(world, node, 0); /* The simulator cannot refuse a connection. */
    kafka_client_disconnect(&client->kafka);
    client->may_wait = false;
    (void)kafka_client_connect(&client->kafka, world->fuzzer.cluster, node,
                               script_below(step, "shard", 0, CLUSTER_SIM_SHARDS_MAX));
}

static void send_request(struct script_cluster *world,
                         struct script_step *step,
                         const struct kafka_api *api)
{
    uint32_t index = script_below(step, "client", 0, KAFKA_FUZZ_CLIENTS);
    struct kafka_fuzz_client *client = &world->fuzzer.clients[index];
    struct kafka_client *kafka = &client->kafka;
    if (!kafka->connection || kafka->pending_count == KAFKA_CLIENT_PENDING_MAX) {
        reconnect(world, step, client);
    }
    if (!kafka->connection) {
        return;
    }
    uint32_t version =
        script_below(step, "version", (uint32_t)api->version_last, (uint32_t)api->version_last + 1);
    union kafka_request message;
    struct request request = {.world = world,
                              .step = step,
                              .client = client,
                              .state = &world->clients[index],
                              .api = api,
                              .version = (int16_t)MAX((int32_t)version, api->version_first),
                              .is_random = script_find(step, nullptr, "seed") != nullptr,
                              .message = &message};
    build_request(&request);
    kafka_client_send(kafka, api->key, request.version, &message);
    uint32_t run_ms = script_below(step, "run_ms", RESPONSE_MS, WAIT_MS_MAX);
    if (run_ms > 0) {
        cluster_sim_stall(kafka->connection, false);
    }
    for (; run_ms > 0 && kafka->pending_count > 0; run_ms--) {
        cluster_sim_run(world->fuzzer.cluster, NS_PER_MS);
    }
}

static void restart(struct script_cluster *world, int32_t node, struct bytes verb)
{
    struct cluster_sim *cluster = world->fuzzer.cluster;
    fail_allocation(world, node, 0);
    if (script_is(verb, "stop") && cluster_sim_is_up(cluster, node)) {
        world->fuzzer.has_faults = true;
        cluster_sim_stop(cluster, node);
        for (int ms = 0; ms < STOP_MS_MAX && cluster_sim_is_up(cluster, node); ms += 10) {
            cluster_sim_run(cluster, 10 * NS_PER_MS);
        }
        ASSERT(!cluster_sim_is_up(cluster, node) || world->fuzzer.has_lying_peers);
    }
    if (cluster_sim_is_up(cluster, node)) {
        cluster_sim_crash(cluster, node);
    }
    if (script_is(verb, "wipe")) {
        cluster_sim_disk_replace(cluster, node);
    }
    start_node(world, node);
}

static void set_paused(struct script_cluster *world, bool is_paused)
{
    for (int32_t node = 0; node < world->nodes; node++) {
        if (cluster_sim_is_up(world->fuzzer.cluster, node)) {
            cluster_sim_pause(world->fuzzer.cluster, node, is_paused);
        }
    }
}

void script_cluster_run(struct script_cluster *world, struct script_step *step)
{
    struct cluster_sim *cluster = world->fuzzer.cluster;
    const struct kafka_api *api = api_named(step->verb);
    struct kafka_fuzz_client *client =
        &world->fuzzer.clients[api ? 0 : script_below(step, "client", 0, KAFKA_FUZZ_CLIENTS)];
    int32_t node = script_cluster_node(world, step, "node", 0);
    int32_t ms = (int32_t)script_number(step, "ms", 100);
    if (api) {
        send_request(world, step, api);
    } else if (script_is(step->verb, "connect")) {
        reconnect(world, step, client);
    } else if (script_is(step->verb, "stall") && client->kafka.connection) {
        cluster_sim_stall(client->kafka.connection, true);
    } else if (script_is(step->verb, "wait")) {
        cluster_sim_run(cluster, (uint32_t)ms % WAIT_MS_MAX * NS_PER_MS);
    } else if (script_is(step->verb, "pause")) {
        set_paused(world, true);
        cluster_sim_run(cluster, (uint32_t)ms * NS_PER_MS);
        set_paused(world, false);
    } else if (script_is(step->verb, "clock")) {
        cluster_sim_step_clock(cluster, node, ms);
    } else if (script_is(step->verb, "crash") || script_is(step->verb, "stop") ||
               (script_is(step->verb, "wipe") && world->nodes > 1)) {
        restart(world, node, step->verb);
    } else if (script_is(step->verb, "fail_allocation")) {
        world->fuzzer.has_faults = true;
        fail_allocation(world, node, script_below(step, "nth", 1, 100));
    }
}

bool script_cluster_next(struct script_cluster *world,
                         struct bytes *script,
                         struct script_step *ret_step)
{
    const struct bytes before = *script;
    bool has_next = world->step_count++ < SCRIPT_STEPS_MAX &&
                    cluster_sim_event_count(world->fuzzer.cluster) < EVENTS_MAX &&
                    script_next(script, ret_step);
    if (has_next && world->is_verbose) {
        (void)fprintf(stderr, "# %.*s", (int)(before.count - script->count),
                      (const char *)before.data);
    }
    return has_next;
}

int64_t script_cluster_request(struct script_cluster *world, const char *line)
{
    struct bytes script = bytes_of_text(line);
    struct script_step step;
    world->clients[0].error = -1;
    if (script_next(&script, &step)) {
        script_cluster_run(world, &step);
    }
    return world->clients[0].error;
}

void script_cluster_start(struct script_cluster *world, struct cluster_sim_options options)
{
    world->nodes = options.nodes;
    world->is_verbose = options.is_verbose = getenv("PYRALOG_SIM_VERBOSE") != nullptr;
    options.seed = 1;
    options.cache_bytes = MIB;
    options.link_ns = NS_PER_MS / 5;
    options.ctx = &world->fuzzer;
    world->fuzzer.cluster = cluster_sim_create(&options);
    world->fuzzer.prng = prng_of(options.seed, 0);
    world->fuzzer.on_response = on_response;
    kafka_fuzzer_init_clients(&world->fuzzer);
    for (int index = 0; index < KAFKA_FUZZ_CLIENTS; index++) {
        world->fuzzer.clients[index].producer_id = -1;
        world->fuzzer.clients[index].producer_epoch = -1;
    }
    cluster_sim_start_nodes(world->fuzzer.cluster, options.nodes);
    for (int32_t node = 0; node < options.nodes; node++) {
        await_controller(world->fuzzer.cluster, node);
    }
    /* Node 1 leads both partitions. */
    int64_t error = script_cluster_request(
        world, options.nodes == 1
                   ? "CreateTopics num_partitions=2"
                   : "CreateTopics num_partitions=-1 replication_factor=-1 assignments=2 "
                     "partition_index=0|1 broker_ids=1|2|3 run_ms=5000");
    ASSERT(error == KAFKA_NONE);
}

/* -- The grammar -- */

void script_cluster_put_verb(struct prng *prng, struct strbuf *line)
{
    int16_t key = -1;
    if (prng_chance(prng, 1, 5)) {
        script_put_word(
            prng,
            "connect stall wait wait pause pause clock crash stop fail_allocation fail_allocation",
            line);
        return;
    }
    while (!kafka_handler_of(key)) {
        key = (int16_t)prng_below(prng, KAFKA_API_KEY_END);
    }
    strbuf_put(line, kafka_api_of(key)->name);
}

void script_cluster_put_batch_setting(struct prng *prng, struct strbuf *line)
{
    strbuf_put(line, "batch.");
    if (prng_chance(prng, 1, 3)) {
        strbuf_format(line, "byte=%d|", (int)prng_below(prng, prng_chance(prng, 1, 2) ? 80 : 400));
        script_put_number(prng, 1, line);
    } else if (prng_chance(prng, 1, 4)) {
        script_put_word(prng, "key=null key=a|b key= key=k*5000 value=null value=x*8000", line);
    } else {
        script_put_word(
            prng, "count= timestamp= producer_id= producer_epoch= sequence= transactional=", line);
        script_put_number(prng, prng_chance(prng, 1, 2) ? 4 : 8, line);
    }
}

static const char *words_for(const struct kafka_field *field, const char *parent)
{
    static const char settings[] =
        "cleanup.policy retention.ms retention.bytes segment.bytes segment.ms max.message.bytes "
        "min.insync.replicas message.timestamp.type compression.type delete.retention.ms "
        "pyralog.sync pyralog.table errors.deadletterqueue.group.enable log.retention.ms "
        "consumer.session.timeout.ms share.record.lock.duration.ms share.delivery.count.limit "
        "share.partition.max.record.locks share.auto.offset.reset share.isolation.level "
        "errors.deadletterqueue.topic.name errors.deadletterqueue.copy.record.enable";
    if (is_named(field, " value ")) {
        return "-1 0 1 2 100 2000 1048576 9223372036854775807 true false compact delete batch t1 "
               "LogAppendTime gzip earliest by_duration:PT1S read_committed";
    }
    if (strcmp(parent, "configs") == 0 || is_named(field, " configuration_keys ")) {
        return settings;
    }
    if (field->type == KAFKA_TYPE_UUID || strstr(field->name, "name") ||
        strstr(field->name, "topic")) {
        return "t0 t1 t1 t2 t3 1 s g0 t. t[01] sticky __consumer_offsets __transaction_state "
               "__cluster_metadata";
    }
    return "@ g0 g1 s a b c range uniform connect Stable Ongoing consumer share User:a user";
}

static void put_value(struct prng *prng,
                      const struct kafka_field *field,
                      const char *parent,
                      struct strbuf *line)
{
    if (field->type == KAFKA_TYPE_ROW) {
        script_put_word(prng, "0 1 2 2 2 3 39 null", line);
    } else if (field->type <= KAFKA_TYPE_INT64) {
        script_put_number(prng, field->bytes, line);
    } else {
        script_put_word(prng,
                        prng_chance(prng, 1, 4)
                            ? "null null a*0 a*0 a*249 a*256 a*5000 a*32767 %00 %ff*8 ( ."
                            : words_for(field, parent),
                        line);
    }
}

static void put_field(struct prng *prng, const struct kafka_api *api, struct strbuf *line)
{
    const struct kafka_layout *layout = kafka_layout_of(api->request);
    const struct kafka_field *field = &layout->fields[prng_below(prng, layout->field_count)];
    const char *parent = "";
    while (field->type == KAFKA_TYPE_ROW && prng_chance(prng, 3, 4)) {
        parent = field->name;
        layout = kafka_layout_of(field->row);
        field = &layout->fields[prng_below(prng, layout->field_count)];
    }
    strbuf_format(line, "%s%s%s=", parent, parent[0] ? "." : "", field->name);
    put_value(prng, field, parent, line);
    while (prng_chance(prng, 1, field->is_array || parent[0] ? 3 : 100)) {
        strbuf_put(line, "|");
        put_value(prng, field, parent, line);
    }
}

void script_cluster_put_setting(struct prng *prng, struct bytes verb, struct strbuf *line)
{
    const struct kafka_api *api = api_named(verb);
    uint64_t choice = prng_below(prng, 20);
    if (script_is(verb, "fail_allocation") && choice > 3) {
        strbuf_format(line, "nth=%d", (int)prng_between(prng, 1, prng_chance(prng, 1, 2) ? 8 : 50));
    } else if (!api) {
        script_put_word(prng,
                        "client=1 client=2 node=2 node=3 shard=1 ms=1 ms=20 ms=1100 ms=3100 "
                        "ms=6100 ms=31000 ms=61000 ms=700000000 ms=-7000 ms=-700000000",
                        line);
    } else if (choice < 4) {
        script_put_word(
            prng, "client=0 client=1 client=1 client=2 run_ms=0 run_ms=0 run_ms=1 run_ms=7000",
            line);
    } else if (choice < 6) {
        strbuf_format(line, "version=%d",
                      (int)prng_between(prng, api->version_first, api->version_last));
    } else if (choice < 8) {
        strbuf_format(line, "seed=%d", (int)prng_below(prng, 100000));
    } else if (choice < 14 && api->key == KAFKA_API_Produce) {
        script_cluster_put_batch_setting(prng, line);
    } else {
        put_field(prng, api, line);
    }
}
