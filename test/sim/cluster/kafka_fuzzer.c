/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster/kafka_fuzzer.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "record/builder.h"
#include "unit/protocol/generate.h"

enum { BATCH_BYTES = 512 };

/* How long a client waits for its last responses, in virtual time. */
enum { DRAIN_S = 600 };

bool kafka_fuzz_is_one_of(const char *name, const char *names)
{
    char word[KAFKA_FUZZ_NAME_BYTES];
    (void)snprintf(word, sizeof word, " %s ", name);
    return strstr(names, word) != nullptr;
}

static uint64_t below(struct kafka_fuzzer *fuzzer, uint64_t end)
{
    return prng_below(&fuzzer->prng, end);
}

/* Return one of the words in @words, which are separated by spaces. */
static struct bytes any_word(struct kafka_fuzzer *fuzzer, const char *words)
{
    struct bytes chosen = {0};
    for (uint64_t count = 1; *words; count++) {
        struct bytes word = {(const uint8_t *)words, strcspn(words, " ")};
        chosen = below(fuzzer, count) == 0 ? word : chosen;
        words += word.count + (words[word.count] == ' ');
    }
    return chosen;
}

/* -- Plausible values -- */

static struct bytes any_batch(struct kafka_fuzz_client *client)
{
    struct kafka_fuzzer *fuzzer = client->fuzzer;
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){region_alloc(&client->kafka.region, 1, BATCH_BYTES),
                                              BATCH_BYTES});
    for (uint64_t count = 1 + below(fuzzer, 3); count > 0; count--) {
        const struct record record = {.timestamp = (int64_t)below(fuzzer, 5),
                                      .key = below(fuzzer, 8) ? any_word(fuzzer, "a b c")
                                                              : (struct bytes){0},
                                      .value = any_word(fuzzer, "x yy zzz")};
        enum pyr_err err = builder_add(&builder, &record, nullptr);
        ASSERT(err == PYR_OK);
    }
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    if (below(fuzzer, 3) == 0) {
        identity.producer_id = (int64_t)below(fuzzer, 3);
        identity.producer_epoch = (int16_t)below(fuzzer, 2);
        identity.base_sequence = below(fuzzer, 8) ? (int32_t)below(fuzzer, 4) : INT32_MAX;
    }
    if (below(fuzzer, 4) == 0) {
        identity = (struct batch_identity){client->producer_id, client->producer_epoch,
                                           .is_transactional = true};
    }
    struct bytes_mut batch = builder_seal(&builder, &identity);
    if (below(fuzzer, 8) == 0) {
        batch.data[below(fuzzer, batch.count)] ^= (uint8_t)(1 << below(fuzzer, 8));
    }
    return (struct bytes){batch.data, batch.count};
}

static void adjust_text(struct kafka_fuzz_client *client,
                        const struct kafka_field *field,
                        struct bytes *text)
{
    static const char topics[] = "t0 t0 t0 t1 t1 t2 t3 1 __consumer_offsets";
    static const char configs[] =
        "cleanup.policy retention.ms retention.bytes segment.bytes segment.ms max.message.bytes "
        "min.insync.replicas message.timestamp.type compression.type delete.retention.ms "
        "min.cleanable.dirty.ratio min.compaction.lag.ms unclean.leader.election.enable";
    static const char values[] =
        "-1 0 1 2 3 0.5 100 1048576 9223372036854775807 -9223372036854775808 1e999 NaN true "
        "compact delete compact,delete , LogAppendTime gzip producer";
    struct kafka_fuzzer *fuzzer = client->fuzzer;
    const struct kafka_layout *config = kafka_layout_of(KAFKA_STRUCT_config_entry);
    const struct kafka_layout *change =
        kafka_layout_of(KAFKA_STRUCT_incremental_alter_configs_config);
    const struct kafka_layout *protocol = kafka_layout_of(KAFKA_STRUCT_join_group_request_protocol);
    if (field == config->fields || field == change->fields ||
        kafka_fuzz_is_one_of(field->name, " configuration_keys ")) {
        *text = any_word(fuzzer, configs);
    } else if (field == protocol->fields || kafka_fuzz_is_one_of(field->name, " protocol_name ")) {
        *text = any_word(fuzzer, "range range range sticky");
    } else if (kafka_fuzz_is_one_of(field->name, " subscribed_topic_names topic_name "
                                                 "name topic topic_names resource_name ")) {
        *text = any_word(fuzzer, topics);
    } else if (kafka_fuzz_is_one_of(field->name,
                                    " group_ids "
                                    "group_id groups groups_names key coordinator_keys "
                                    "transactional_id transactional_ids ")) {
        *text = bytes_of_text(client->group);
    } else if (kafka_fuzz_is_one_of(field->name, " member_id ")) {
        *text = bytes_of_text(fuzzer->is_plausible
                                  ? client->member
                                  : fuzzer->clients[below(fuzzer, KAFKA_FUZZ_CLIENTS)].member);
    } else if (kafka_fuzz_is_one_of(field->name, " protocol_type ")) {
        *text = bytes_of_text("consumer");
    } else if (kafka_fuzz_is_one_of(field->name, " subscribed_topic_regex ")) {
        *text = any_word(fuzzer, "t.* t[01] x");
    } else if (kafka_fuzz_is_one_of(field->name, " value ")) {
        *text = any_word(fuzzer, values);
    } else if (kafka_fuzz_is_one_of(field->name, " records ")) {
        *text = any_batch(client);
    } else if (kafka_fuzz_is_one_of(field->name,
                                    " group_instance_id instance_id rack_id server_assignor ")) {
        *text = (struct bytes){0};
    }
}

static int64_t adjust_number(struct kafka_fuzz_client *client, const char *name, int64_t number)
{
    static const struct {
        const char *names;
        int64_t first;
        int64_t last;
    } ranges[] = {
        {" index partition partition_index partition_indexes fetch_offset key_type ", 0, 1},
        {" session_epoch ", -1, 0},
        {" current_leader_epoch acks ", -1, -1},
        {" num_partitions replication_factor broker_ids replicas ", 1, 3},
        {" count ", 2, 5},
        {" timestamp offset ", -2, 2},
        {" session_timeout_ms rebalance_timeout_ms transaction_timeout_ms ", 6000,
         KAFKA_FUZZ_WAIT_MS_MAX},
        {" timeout_ms max_wait_ms max_bytes partition_max_bytes min_bytes ", 0, 1000},
        {" validate_only election_type transaction_result ", 0, 0},
        {" first_offset last_offset start_offset acknowledge_types max_records ", 0, 3},
        {" endpoint_type ", 1, 1},
        {" resource_type ", 2, 2},
        {" config_operation ", 0, 3},
    };

    for (size_t index = 0; index < sizeof ranges / sizeof ranges[0]; index++) {
        if (kafka_fuzz_is_one_of(name, ranges[index].names)) {
            return prng_between(&client->fuzzer->prng, ranges[index].first, ranges[index].last);
        }
    }
    if (kafka_fuzz_is_one_of(name, " producer_id producer_epoch ")) {
        return strcmp(name, "producer_id") == 0 ? client->producer_id : client->producer_epoch;
    }
    return kafka_fuzz_is_one_of(name, " generation_id generation_id_or_member_epoch ")
               ? client->generation
               : number;
}

static void adjust(void *ctx, const struct kafka_field *field, void *value)
{
    struct kafka_fuzz_client *client = ctx;
    bool is_adjusted = below(client->fuzzer, client->fuzzer->is_plausible ? 100 : 3) > 0;
    if (field->type <= KAFKA_TYPE_INT64) {
        int64_t number = kafka_number_get(field, value);
        /* A thousand partitions are slow, and other members would wait for a long rebalance. */
        is_adjusted |=
            number == 1000 && kafka_fuzz_is_one_of(field->name, " num_partitions count ");
        is_adjusted |= number > KAFKA_FUZZ_WAIT_MS_MAX &&
                       kafka_fuzz_is_one_of(field->name, " rebalance_timeout_ms ");
        number = is_adjusted ? adjust_number(client, field->name, number) : number;
        client->may_wait |= number > KAFKA_FUZZ_WAIT_MS_MAX &&
                            kafka_fuzz_is_one_of(field->name, " timeout_ms max_wait_ms ");
        kafka_number_set(field, value, number);
    } else if (is_adjusted && field->type == KAFKA_TYPE_UUID) {
        *(struct kafka_uuid *)value =
            below(client->fuzzer, 4) ? (struct kafka_uuid){0} : client->topic_id;
    } else if (is_adjusted) {
        adjust_text(client, field, value);
    }
}

/* Most of these requests go to groups of their own, because a group has only one kind. */
static void adjust_member(struct kafka_fuzzer *fuzzer, int16_t key, union kafka_request *request)
{
    static const struct bytes groups[] = {{(const uint8_t *)"c", 1}, {(const uint8_t *)"s", 1}};
    int32_t epoch = below(fuzzer, 4) ? 0 : (int32_t)prng_between(&fuzzer->prng, -1, 3);

    if (key == KAFKA_API_ConsumerGroupHeartbeat) {
        request->consumer_group_heartbeat.group_id = any_word(fuzzer, "c c c c s g2");
        request->consumer_group_heartbeat.member_id = any_word(fuzzer, "a b c");
        request->consumer_group_heartbeat.member_epoch = epoch;
        request->consumer_group_heartbeat.topic_partitions_count *= epoch != 0;
    } else if (key == KAFKA_API_ShareGroupHeartbeat) {
        request->share_group_heartbeat.group_id = groups[1];
        request->share_group_heartbeat.member_id = any_word(fuzzer, "a b c");
        request->share_group_heartbeat.member_epoch = epoch;
    } else if (key == KAFKA_API_ConsumerGroupDescribe) {
        request->consumer_group_describe.group_ids = &groups[0];
        request->consumer_group_describe.group_ids_count = 1;
    } else if (key == KAFKA_API_ShareGroupDescribe) {
        request->share_group_describe.group_ids = &groups[1];
        request->share_group_describe.group_ids_count = 1;
    }
}

/* Continue the share session of @client, on a topic that exists. */
static void adjust_share(struct kafka_fuzz_client *client,
                         int16_t key,
                         union kafka_request *request)
{
    static const char members[KAFKA_FUZZ_CLIENTS + 1] = "abcdef";
    const struct bytes member = {(const uint8_t *)members + (client - client->fuzzer->clients), 1};
    struct kafka_share_request_topic *topics = nullptr;
    uint32_t count = 0;

    if (key == KAFKA_API_ShareFetch) {
        request->share_fetch.group_id = bytes_of_text("s");
        request->share_fetch.member_id = member;
        request->share_fetch.share_session_epoch = client->share_epoch++;
        request->share_fetch.is_renew_ack = false;
        topics = request->share_fetch.topics;
        count = request->share_fetch.topics_count;
    } else if (key == KAFKA_API_ShareAcknowledge) {
        request->share_acknowledge.group_id = bytes_of_text("s");
        request->share_acknowledge.member_id = member;
        request->share_acknowledge.share_session_epoch = client->share_epoch++;
        topics = request->share_acknowledge.topics;
        count = request->share_acknowledge.topics_count;
    } else if (key == KAFKA_API_AlterShareGroupOffsets) { /* These need a group without members. */
        request->alter_share_group_offsets.group_id = bytes_of_text("idle");
    } else if (key == KAFKA_API_DeleteShareGroupOffsets) {
        request->delete_share_group_offsets.group_id = bytes_of_text("idle");
    }
    for (uint32_t at = 0; at < count; at++) {
        bool has_acks = client->share_epoch > 1 && below(client->fuzzer, 2) == 0;
        topics[at].topic_id = client->topic_id;
        for (uint32_t index = 0; index < topics[at].partitions_count; index++) {
            topics[at].partitions[index].acknowledgement_batches_count *= has_acks;
        }
    }
}

void kafka_fuzz_generate(struct kafka_fuzz_client *client,
                         const struct kafka_api *api,
                         int16_t version,
                         union kafka_request *request)
{
    struct kafka_fuzzer *fuzzer = client->fuzzer;
    const struct kafka_generator generator = {.prng = &fuzzer->prng,
                                              .region = &client->kafka.region,
                                              .adjust = adjust,
                                              .ctx = client,
                                              .is_simple = fuzzer->is_plausible};
    kafka_generate(&generator, api->request, version, request);
    if (api->key == KAFKA_API_Fetch && client->session_id != 0 && below(fuzzer, 4) > 0) {
        request->fetch.session_id = client->session_id;
        request->fetch.session_epoch = client->session_epoch;
    }
    if (api->key == KAFKA_API_TxnOffsetCommit && below(fuzzer, 4) > 0) {
        request->txn_offset_commit.generation_id_or_member_epoch = -1;
        request->txn_offset_commit.member_id.count = 0;
        request->txn_offset_commit.group_instance_id.count = 0;
    }
    if (fuzzer->is_plausible && api->key == KAFKA_API_WriteTxnMarkers) {
        request->write_txn_markers.markers->producer_id &= INT64_MAX;
        request->write_txn_markers.markers->producer_epoch &= INT16_MAX;
    }
    if (fuzzer->is_plausible && api->key == KAFKA_API_CreateTopics) {
        request->create_topics.topics[0].assignments_count = 0;
        if (below(fuzzer, 4) == 0) { /* The usual names soon exist. */
            request->create_topics.topics[0].name = bytes_of_text("unused");
            request->create_topics.validate_only = true;
        }
    }
    if (below(fuzzer, 4) > 0) {
        adjust_member(fuzzer, api->key, request);
        adjust_share(client, api->key, request);
    }
}

/* -- Responses -- */

static void learn(struct kafka_fuzz_client *client,
                  int16_t key,
                  const union kafka_response *response)
{
    if (key == KAFKA_API_JoinGroup) {
        struct bytes member = response->join_group.member_id;
        bool is_unknown = response->join_group.error_code == KAFKA_UNKNOWN_MEMBER_ID;
        (void)snprintf(client->member, KAFKA_FUZZ_NAME_BYTES, "%.*s",
                       is_unknown ? 0 : (int)member.count, (const char *)member.data);
        client->generation = response->join_group.generation_id;
        client->next_key = client->generation > 0 ? KAFKA_API_SyncGroup : KAFKA_API_JoinGroup;
    } else if (key == KAFKA_API_Fetch) {
        client->session_epoch =
            response->fetch.session_id == client->session_id ? client->session_epoch + 1 : 1;
        client->session_id = response->fetch.session_id;
    } else if (key == KAFKA_API_ShareFetch) {
        client->share_epoch *= response->share_fetch.error_code == KAFKA_NONE;
        client->next_key = KAFKA_API_ShareAcknowledge;
    } else if (key == KAFKA_API_ShareAcknowledge) {
        client->share_epoch *= response->share_acknowledge.error_code == KAFKA_NONE;
    } else if (key == KAFKA_API_AlterShareGroupOffsets) {
        client->next_key = KAFKA_API_DeleteShareGroupOffsets;
    } else if (key == KAFKA_API_SyncGroup) {
        client->next_key = below(client->fuzzer, 2) ? KAFKA_API_OffsetCommit : KAFKA_API_Heartbeat;
    } else if (key == KAFKA_API_FindCoordinator && response->find_coordinator.node_id > 0) {
        client->coordinator = response->find_coordinator.node_id;
    } else if (key == KAFKA_API_Metadata && response->metadata.topics_count > 0) {
        client->topic_id = response->metadata.topics[0].topic_id;
    }
}

static void learn_transaction(struct kafka_fuzz_client *client,
                              int16_t key,
                              const union kafka_response *response)
{
    if (key == KAFKA_API_InitProducerId) {
        client->producer_id = response->init_producer_id.producer_id;
        client->producer_epoch = response->init_producer_id.producer_epoch;
        client->next_key = client->producer_id >= 0 ? KAFKA_API_AddPartitionsToTxn : -1;
    } else if (key == KAFKA_API_AddPartitionsToTxn) {
        client->next_key = KAFKA_API_AddOffsetsToTxn;
    } else if (key == KAFKA_API_AddOffsetsToTxn && response->add_offsets_to_txn.error_code == 0) {
        client->next_key = KAFKA_API_TxnOffsetCommit;
    } else if (key == KAFKA_API_TxnOffsetCommit) {
        client->next_key = KAFKA_API_EndTxn;
    }
}

static void on_response(void *ctx,
                        const struct kafka_header *header,
                        union kafka_response *response)
{
    struct kafka_fuzz_client *client = ctx;
    const struct kafka_api *api = kafka_api_of(header->key);
    uint32_t code_count = 0;
    uint32_t error_count = 0;
    bool is_fatal = false;
    struct kafka_walk walk;
    kafka_walk_start(&walk, api->response, header->version, response);
    while (kafka_walk_next(&walk)) {
        bool is_code = walk.field && strcmp(walk.field->name, "error_code") == 0;
        int64_t code = is_code ? kafka_number_get(walk.field, walk.value) : KAFKA_NONE;
        is_fatal |= code == KAFKA_UNKNOWN_SERVER_ERROR && !client->fuzzer->has_lying_peers;
        code_count += is_code;
        error_count += code != KAFKA_NONE;
    }
    if (is_fatal) {
        (void)fprintf(stderr, "# %s v%d returned UNKNOWN_SERVER_ERROR\n", api->name,
                      header->version);
    }
    ASSERT(!is_fatal);
    client->fuzzer->successes[header->key] += code_count > 0 && error_count == 0;
    learn(client, header->key, response);
    learn_transaction(client, header->key, response);
    if (client->fuzzer->on_response) {
        client->fuzzer->on_response(client, header, response);
    }
}

static void on_close(void *)
{
    /* kafka_fuzzer_on_log has checked the reason. */
}

void kafka_fuzzer_on_log(void *ctx, int32_t number, const char *event, const char *text)
{
    const struct kafka_fuzzer *fuzzer = ctx;
    /* The reasons of docs/reference/kafka-apis.md that apply to well-formed requests. */
    /* Without memory for its message, a node that is stopping gives the status NOT_LEADER alone. */
    bool is_from_fault =
        strstr(text, "memory") || strstr(text, "stopping") || strstr(text, "not the leader");
    bool is_expected = strstr(text, "acks=0") || strstr(text, "SASL") ||
                       strstr(text, "has not loaded the cluster metadata") ||
                       strstr(text, "not formed yet") || strstr(text, "newer connection") ||
                       strstr(text, "not in contact with the controller") ||
                       (fuzzer->has_faults && is_from_fault);
    if (strcmp(event, "client_rejected") == 0 && !is_expected) {
        (void)fprintf(stderr, "# node %d closed a connection: %s\n", number + 1, text);
        abort();
    }
}

void kafka_fuzzer_on_exit(void *ctx, int32_t number, const struct pyr_error *error)
{
    const struct kafka_fuzzer *fuzzer = ctx;
    if (error->code != PYR_ERR_NO_MEMORY && !fuzzer->has_lying_peers) {
        (void)fprintf(stderr, "# node %d exited: %s\n", number + 1, error->message);
        abort();
    }
}

/* -- Clients -- */

void kafka_fuzzer_init_clients(struct kafka_fuzzer *fuzzer)
{
    for (int index = 0; index < KAFKA_FUZZ_CLIENTS; index++) {
        struct kafka_fuzz_client *client = &fuzzer->clients[index];
        *client = (struct kafka_fuzz_client){
            .kafka = {.on_response = on_response, .on_close = on_close, .ctx = client},
            .fuzzer = fuzzer,
            .group = {'g', (char)('0' + index / 2)},
            .generation = -1,
            .next_key = KAFKA_API_FindCoordinator};
    }
}

void kafka_fuzz_drain(struct kafka_fuzz_client *client)
{
    struct cluster_sim *cluster = client->fuzzer->cluster;
    const struct kafka_client *kafka = &client->kafka;
    struct cluster_sim_connection *connection = kafka->connection;
    if (!connection) {
        return;
    }
    cluster_sim_stall(connection, false);
    int seconds = 0;
    for (; kafka->pending_count > 0 && !client->may_wait && seconds < DRAIN_S; seconds++) {
        cluster_sim_run(cluster, NS_PER_S);
    }
    if (seconds == DRAIN_S) {
        (void)fprintf(stderr, "# %s has no response\n", kafka_api_of(kafka->pending[0].key)->name);
        abort();
    }
    kafka_client_disconnect(&client->kafka);
    for (seconds = 0; !cluster_sim_has_ended(connection) && seconds < DRAIN_S; seconds++) {
        cluster_sim_run(cluster, NS_PER_S);
    }
    ASSERT(cluster_sim_has_ended(connection));
}

void kafka_fuzzer_destroy_cluster(struct kafka_fuzzer *fuzzer)
{
    cluster_sim_destroy(fuzzer->cluster);
    for (int index = 0; index < KAFKA_FUZZ_CLIENTS; index++) {
        kafka_client_deinit(&fuzzer->clients[index].kafka);
    }
}
