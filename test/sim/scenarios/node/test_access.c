/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests logins, authorization and quotas on simulated nodes: node/service/authorize.c,
 * node/service/login.c, node/service/quota.c, metadata/access.c, protocol/kafka/sasl.c and
 * protocol/kafka/access.c. The refusals are generated from the tables of operations, of native
 * messages and of Kafka APIs, so a new request cannot be left out.
 */
#include <stdio.h>

#include "base/time_units.h"
#include "group/host/ops.h"
#include "lib/case.h"
#include "node/internal.h"
#include "sim/cluster/kafka_client.h"
#include "sim/scenarios/node/access_fixture.h"
#include "unit/protocol/generate.h"
#include "wire/schema.h"

static struct wire_message fetch_of(struct log_id log)
{
    return (struct wire_message){.kind = WIRE_FETCH,
                                 .shard = ASK_SHARD,
                                 .as.fetch = {.log = log, .bytes_max = 4096}};
}

/* -- Every operation -- */

/* ACC-1 and ACC-2. A listing has a test of its own. */
TEST(access, refuses_every_operation)
{
    world_open();
    struct broker_shard *broker = cluster_sim_broker(world.cluster, 0, 1);
    for (int round = 0; round < 2 * OP_KIND_COUNT; round++) {
        struct session session;
        struct op *op = service_op_create(broker);
        bool is_done = false;
        bool has_user = round >= OP_KIND_COUNT;
        op->kind = (enum op_kind)(round % OP_KIND_COUNT);
        op->log = world.log;
        op->done = on_done;
        op->ctx = &is_done;
        if (op->kind >= OP_TOPIC_CREATE && op->kind <= OP_TOPIC_RESTORE) {
            ((struct topic_op *)op)->args.name = bytes_of_text(ASK_TOPIC);
        }
        session_init(&session, broker, "10.0.0.1:1");
        if (has_user) {
            session_set_certificate(&session, "CN=ann");
        }
        if (op->kind != OP_LOGIN && (!has_user || !op_rules_of(op)->is_listing)) {
            int refusals = world.refusals;
            service_submit(&session, op);
            cluster_sim_step_shard(world.cluster, 0, 1);
            CHECK(is_done);
            CHECK_INT(status_error(op->status),
                      has_user ? PYR_ERR_DENIED : PYR_ERR_UNAUTHENTICATED);
            CHECK_INT(world.refusals, refusals + 1);
        }
        service_op_destroy(op);
        session_deinit(&session);
    }
    cluster_sim_destroy(world.cluster);
}

/* -- Every Kafka request -- */

struct kafka_peer {
    struct kafka_client client;
    bool has_response;
    bool is_closed;
    int refusal_count;
    int16_t error; /* The last error code in the response. */
    int32_t throttle_ms;
    int32_t session_id;
    int32_t session_epoch;
};

static void on_kafka_response(void *ctx,
                              const struct kafka_header *header,
                              union kafka_response *response)
{
    struct kafka_peer *peer = ctx;
    struct kafka_walk walk;
    peer->has_response = true;
    peer->session_id = header->key == KAFKA_API_Fetch ? response->fetch.session_id : 0;
    kafka_walk_start(&walk, kafka_api_of(header->key)->response, header->version, response);
    while (kafka_walk_next(&walk)) {
        const char *name = walk.field ? walk.field->name : "";
        int64_t number = strstr(name, "error_code") ? kafka_number_get(walk.field, walk.value) : 0;
        peer->error = (int16_t)(number != 0 ? number : peer->error);
        peer->refusal_count += number >= KAFKA_TOPIC_AUTHORIZATION_FAILED &&
                               number <= KAFKA_CLUSTER_AUTHORIZATION_FAILED;
        peer->refusal_count += number == KAFKA_TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
        if (strcmp(name, "throttle_time_ms") == 0) {
            peer->throttle_ms = (int32_t)kafka_number_get(walk.field, walk.value);
        }
    }
}

static void on_kafka_close(void *ctx)
{
    ((struct kafka_peer *)ctx)->is_closed = true;
}

static void kafka_call(struct kafka_peer *peer,
                       int16_t key,
                       int16_t version,
                       const union kafka_request *request)
{
    peer->has_response = false;
    peer->refusal_count = 0;
    peer->error = 0;
    kafka_client_send(&peer->client, key, version, request);
    await(&peer->has_response, &peer->is_closed);
}

/* Connect @peer to node @number, and log in as @user unless that is NULL. */
static void kafka_connect_as(struct kafka_peer *peer, int32_t number, const char *user)
{
    char plain[64];
    peer->client.on_response = on_kafka_response;
    peer->client.on_close = on_kafka_close;
    peer->client.ctx = peer;
    peer->is_closed = false;
    kafka_client_disconnect(&peer->client);
    CHECK(kafka_client_connect(&peer->client, world.cluster, number, 1));
    if (user) {
        int count = snprintf(plain, sizeof plain, "%c%s%c" PASSWORD, 0, user, 0);
        kafka_call(peer, KAFKA_API_SaslHandshake, 1,
                   &(union kafka_request){.sasl_handshake = {bytes_of_text("PLAIN")}});
        kafka_call(
            peer, KAFKA_API_SaslAuthenticate, 2,
            &(union kafka_request){.sasl_authenticate = {{(const uint8_t *)plain, (size_t)count}}});
        CHECK_INT(peer->error, KAFKA_NONE);
    }
}

static bool is_one_of(const char *name, const char *names)
{
    char word[64];
    (void)snprintf(word, sizeof word, " %s ", name);
    return strstr(names, word) != nullptr;
}

/* Make a generated request name the test's topic and pass the checks before authorization. */
static void adjust(void *ctx, const struct kafka_field *field, void *value)
{
    static const uint8_t batch[BATCH_HEADER_BYTES] = {[BATCH_MAGIC_POSITION] = BATCH_MAGIC,
                                                      [BATCH_ATTRIBUTES_POSITION + 1] =
                                                          BATCH_ATTRIBUTE_TRANSACTIONAL};
    bool is_creation = *(int16_t *)ctx == KAFKA_API_CreateTopics;
    if (field->type <= KAFKA_TYPE_INT64) {
        bool is_unset = is_one_of(field->name,
                                  " producer_id producer_epoch num_partitions replication_factor ");
        bool is_one = is_one_of(
            field->name, " acks endpoint_type count broker_ids share_session_epoch max_records ");
        kafka_number_set(field, value,
                         is_unset                                    ? -1
                         : is_one                                    ? 1
                         : is_one_of(field->name, " resource_type ") ? 2
                                                                     : 0);
    } else if (field->type == KAFKA_TYPE_UUID) {
        *(struct kafka_uuid *)value = (struct kafka_uuid){0};
        if (*(int16_t *)ctx <= KAFKA_API_Fetch) {
            memcpy(value, world.topic.value, TOPIC_ID_BYTES);
        }
    } else if (*(int16_t *)ctx == KAFKA_API_InitProducerId) {
        *(struct bytes *)value = (struct bytes){0};
    } else if (field->type <= KAFKA_TYPE_BYTES) {
        *(struct bytes *)value = strcmp(field->name, "records") == 0
                                     ? (struct bytes){batch, sizeof batch}
                                     : bytes_of_text(is_creation ? "other" : ASK_TOPIC);
    }
}

/* Return whether @request names everything that it could. A null array may stand for a listing,
 * and null records or values are rejected as malformed. */
static bool has_no_null_array(const struct kafka_api *api,
                              int16_t version,
                              union kafka_request *request)
{
    struct kafka_walk walk;
    bool is_full = true;
    kafka_walk_start(&walk, api->request, version, request);
    while (kafka_walk_next(&walk)) {
        is_full &= !walk.field || !walk.field->is_array || kafka_array_get(walk.value).count > 0;
        is_full &=
            !walk.field || walk.field->type <= KAFKA_TYPE_UUID ||
            !is_one_of(walk.field->name,
                       " group_id member_id name protocol_name protocol_type records value ") ||
            ((const struct bytes *)walk.value)->data;
    }
    return is_full;
}

static void call_generated(struct kafka_peer *peer, const struct kafka_api *api, int16_t version)
{
    int16_t key = api->key;
    const struct kafka_generator generator = {&world.prng, &peer->client.region, adjust, &key,
                                              true};
    union kafka_request request;
    do {
        kafka_generate(&generator, api->request, version, &request);
    } while (!has_no_null_array(api, version, &request));
    if (key == KAFKA_API_Produce) {
        request.produce.transactional_id = bytes_of_text(ASK_TOPIC);
    }
    kafka_call(peer, key, version, &request);
}

static void set_password(const char *user)
{
    alter(credential_entry(&world.access.admin[0], bytes_of_text(user)), 0);
}

static void check_refused(struct kafka_peer *peer,
                          struct kafka_peer *ann,
                          const struct kafka_api *api,
                          int16_t version)
{
    /* These are open to every user. The listings show only what the user may see. */
    static const char after_login[] = " DescribeCluster ListGroups ListTransactions ";
    kafka_connect_as(peer, 0, nullptr);
    call_generated(peer, api, version);
    CHECK(peer->is_closed && !peer->has_response);
    /* The oldest versions of these have no place for the error, or no usable batches. */
    bool is_mute = (api->key == KAFKA_API_Produce && version < 3) ||
                   (api->key == KAFKA_API_ElectLeaders && version < 1) ||
                   (api->key == KAFKA_API_DescribeLogDirs && version < 3);
    call_generated(ann, api, version);
    if ((ann->refusal_count > 0) == (is_mute || is_one_of(api->name, after_login))) {
        fail_msg("%s v%d got error %d", api->name, version, ann->error);
    }
}

/* Open a fetch session for @count partitions of ASK_TOPIC, or continue it if @count is 0. */
static void fetch_in_session(struct kafka_peer *peer, uint32_t count)
{
    struct kafka_fetch_request_topic topic = {.topic = bytes_of_text(ASK_TOPIC),
                                              .partitions_count = count};
    topic.partitions =
        kafka_rows_create(&peer->client.region, KAFKA_STRUCT_OF(&topic, partitions), count);
    for (uint32_t index = 0; index < count; index++) {
        topic.partitions[index].partition = (int32_t)index;
    }
    peer->session_epoch = count > 0 ? 0 : peer->session_epoch + 1;
    kafka_call(peer, KAFKA_API_Fetch, 12,
               &(union kafka_request){.fetch = {.session_id = peer->session_id,
                                                .session_epoch = peer->session_epoch,
                                                .topics = &topic,
                                                .topics_count = 1}});
}

/* Let ann read ASK_TOPIC, and return the node that leads it. */
static int32_t open_for_reading(void)
{
    world_open();
    set_password("ann");
    alter(allow(ACL_READ, ACL_TOPIC, ASK_TOPIC), 0);
    const struct metadata_view *view = service_metadata(cluster_sim_broker(world.cluster, 0, 0));
    return view_leader(view_partition_by_log(view, &world.log)).node.value - 1;
}

TEST(access, revokes_an_idle_partition_of_a_fetch_session)
{
    struct kafka_peer ann = {0};
    struct wire_access acl = allow(ACL_READ, ACL_TOPIC, ASK_TOPIC);
    kafka_connect_as(&ann, open_for_reading(), "ann");
    fetch_in_session(&ann, 1);
    fetch_in_session(&ann, 0);
    CHECK_INT(ann.error, KAFKA_NONE);

    acl.is_deletion = true;
    alter(acl, 0);

    fetch_in_session(&ann, 0);
    CHECK_INT(ann.error, KAFKA_TOPIC_AUTHORIZATION_FAILED);
    cluster_sim_destroy(world.cluster);
    kafka_client_deinit(&ann.client);
}

TEST(access, one_user_cannot_keep_the_memory_for_fetch_sessions)
{
    enum { PEERS = 48, PARTITIONS = 1000, FREE_BYTES = 20 << 20, MEMORY_BYTES = 128 << 20 };
    static struct kafka_peer peers[PEERS];
    struct kafka_peer *admin = &peers[0];
    struct kafka_peer *waiting = &peers[1];
    struct kafka_peer *last = waiting;
    int32_t node = open_for_reading();
    struct broker_shard *broker =
        cluster_sim_broker(world.cluster, node, 1 % cluster_sim_shard_count(world.cluster, node));
    const struct fetch_session_cache *cache = service_fetch_sessions(broker);
    struct io *io = io_loop_io(broker_loop(broker));
    budget_configure(io, (struct budget_options){MEMORY_BYTES, .is_exact = true});
    budget_count_external(io, MEMORY_EXTERNAL_OVERHEAD,
                          (MEMORY_BYTES / 8 * 7) - FREE_BYTES - (int64_t)budget_read(io).bytes);
    kafka_connect_as(waiting, node, "ann");
    fetch_in_session(waiting, 1);
    fetch_in_session(waiting, 0);
    kafka_client_send(&waiting->client, KAFKA_API_Fetch, 12,
                      &(union kafka_request){.fetch = {.max_wait_ms = 50000,
                                                       .min_bytes = 1,
                                                       .session_id = waiting->session_id,
                                                       .session_epoch = 2}});
    while (last->session_id != 0) {
        assert_true(++last < peers + PEERS);
        kafka_connect_as(last, node, "ann");
        fetch_in_session(last, PARTITIONS);
    }
    cluster_sim_run(world.cluster, NS_PER_S);
    CHECK(cache->refused_count == 1 && cache->evicted_count == 0);
    CHECK_INT(waiting->client.pending_count, 1);

    kafka_connect_as(admin, node, ACCESS_ADMIN);
    fetch_in_session(admin, PARTITIONS);
    cluster_sim_run(world.cluster, NS_PER_S);
    CHECK(admin->session_id != 0 && cache->evicted_count == 0);

    /* When the node needs memory, only the larger holder gives way. */
    budget_count_external(
        io, MEMORY_EXTERNAL_OVERHEAD,
        (int64_t)budget_available(io, account_of_user(bytes_of_text("ann")), MEMORY_SESSIONS));
    cluster_sim_run(world.cluster, NS_PER_S);
    CHECK(cache->evicted_count > 0 && cache->session_count > 1);
    fetch_in_session(admin, 0);
    CHECK(admin->session_id != 0);
    cluster_sim_destroy(world.cluster);
    for (struct kafka_peer *peer = peers; peer <= last; peer++) {
        kafka_client_deinit(&peer->client);
    }
}

TEST(access, refuses_every_kafka_request)
{
    static const char before_login[] = " ApiVersions SaslHandshake SaslAuthenticate ";
    struct kafka_peer peer = {0};
    struct kafka_peer ann = {0};
    world_open();
    set_password("ann");
    kafka_connect_as(&ann, 0, "ann");

    for (int32_t key = 0; key < KAFKA_API_KEY_END; key++) {
        const struct kafka_api *api = kafka_api_of(key);
        if (!api || is_one_of(api->name, before_login)) {
            continue;
        }
        for (int16_t version = api->version_first; version <= api->version_last; version++) {
            check_refused(&peer, &ann, api, version);
        }
        kafka_connect_as(&peer, 0, ACCESS_ADMIN);
        call_generated(&peer, api, api->version_last);
        CHECK(peer.has_response && peer.refusal_count == 0);
    }
    cluster_sim_destroy(world.cluster);
    kafka_client_deinit(&peer.client);
    kafka_client_deinit(&ann.client);
}

/* Send a request of each API that writes in a transaction, and return how many are refused. */
static int count_transaction_refusals(struct kafka_peer *peer)
{
    static const int16_t keys[] = {KAFKA_API_Produce, KAFKA_API_TxnOffsetCommit,
                                   KAFKA_API_AddPartitionsToTxn, KAFKA_API_AddOffsetsToTxn};
    int count = 0;
    for (size_t index = 0; index < COUNT_OF(keys); index++) {
        call_generated(peer, kafka_api_of(keys[index]), 3);
        count += peer->refusal_count;
    }
    return count;
}

TEST(access, a_transaction_needs_its_id_and_what_it_writes_to)
{
    struct kafka_peer ann = {0};
    struct wire_access id = allow(ACL_WRITE, ACL_TRANSACTIONAL_ID, ASK_TOPIC);
    kafka_connect_as(&ann, open_for_reading(), "ann");
    alter(id, 0);
    kafka_call(&ann, KAFKA_API_FindCoordinator, 3,
               &(union kafka_request){.find_coordinator = {.key = id.name, .key_type = 1}});
    CHECK_INT(ann.error, KAFKA_NONE);
    CHECK_INT(count_transaction_refusals(&ann), 4);
    alter(allow(ACL_WRITE, ACL_TOPIC, ASK_TOPIC), 0);
    alter(allow(ACL_READ, ACL_GROUP, ASK_TOPIC), 0);
    CHECK_INT(count_transaction_refusals(&ann), 0);
    id.is_deletion = true;
    alter(id, 0);
    CHECK_INT(count_transaction_refusals(&ann), 4);
    cluster_sim_destroy(world.cluster);
    kafka_client_deinit(&ann.client);
}

/* -- Every native request -- */

/* Point each field of @message that addresses a log, a topic or a group at a real one. */
static void address_fields(struct wire_message *message)
{
    static const struct {
        const char *body;
        const char *type;
        size_t at;
    } fields[] = {

#define WIRE_FIELD(body, since, type, name, help) \
    {#body, #type, offsetof(struct wire_##body, name)},
#include "wire/messages.def"
    };
    const char *own_body = wire_kind_row(message->kind)->body->name;
    /* The table requests start with a query, whose first field is the log. */
    own_body = strncmp(own_body, "table_", 6) == 0 && message->kind != WIRE_TABLE_WRITE
                   ? "table_query"
                   : own_body;
    for (size_t index = 0; index < sizeof fields / sizeof *fields; index++) {
        if (strcmp(fields[index].type, "LOG") == 0 && strcmp(fields[index].body, own_body) == 0) {
            memcpy((uint8_t *)&message->as + fields[index].at, &world.log, sizeof world.log);
        }
    }
    if (message->kind == WIRE_TOPIC_ALTER) {
        memcpy(message->as.topic_alter.topic.value, world.topic.value, TOPIC_ID_BYTES);
    }
}

TEST(access, refuses_every_native_request)
{
    world_open();
    for (uint32_t kind = WIRE_METADATA; kind < UINT8_MAX; kind += 2) {
        struct wire_message request = {.kind = (enum wire_kind)kind};
        if (!wire_kind_row(kind) || kind == WIRE_LOGIN) {
            continue;
        }
        address_fields(&request);
        CHECK_INT(call(connect_as(0, nullptr), request), PYR_ERR_UNAUTHENTICATED);
        bool is_listing = kind == WIRE_METADATA || kind == WIRE_NODE_STATUS ||
                          kind == WIRE_GROUP_LIST || kind == WIRE_QUERY_LOG ||
                          kind == WIRE_TXN_LIST || kind == WIRE_GROUP_CONFIG_LIST ||
                          kind == WIRE_SCHEMA_LOOKUP || kind == WIRE_SCHEMA_ACCESS;
        bool is_denied = call(connect_as(0, "ann"), request) == PYR_ERR_DENIED;
        CHECK_TEXT(is_denied == is_listing ? wire_kind_name(kind) : "", "");
    }
    cluster_sim_destroy(world.cluster);
}

/* -- Permissions -- */

TEST(access, lets_no_client_forward_a_change)
{
    const struct wire_message change = {.kind = WIRE_METADATA_CHANGE,
                                        .as.metadata_change.name = bytes_of_text("forged")};
    world_open();
    alter(allow(ACL_ALL, ACL_CLUSTER, ACCESS_CLUSTER_NAME), 0);
    CHECK_INT(call(connect_as(0, "ann"), change), PYR_ERR_DENIED);
    cluster_sim_destroy(world.cluster);
}

TEST(access, shows_only_what_a_user_may_describe)
{
    const struct wire_message list = {.kind = WIRE_METADATA};
    const struct wire_message status = {.kind = WIRE_NODE_STATUS};
    world_open();
    for (uint32_t topic_count = 0; topic_count < 2; topic_count++) {
        struct native *ann = connect_as(1, "ann");
        CHECK_INT(call(ann, list), PYR_OK);
        CHECK_INT(ann->response.as.metadata_response.topic_count, topic_count);
        CHECK_INT(call(ann, status), PYR_OK);
        struct bytes json = ann->response.as.node_status_response.json;
        CHECK_INT(memmem(json.data, json.count, ASK_TOPIC, strlen(ASK_TOPIC)) != nullptr,
                  topic_count);
        CHECK_INT(call(ann, fetch_of(world.log)), PYR_ERR_DENIED);
        alter(allow(ACL_WRITE, ACL_TOPIC, ASK_TOPIC), 0);
    }
    cluster_sim_destroy(world.cluster);
}

TEST(access, keeps_the_metadata_log_and_its_secrets_to_superusers)
{
    struct wire_message list = {.kind = WIRE_ACCESS_LIST, .as.access_list.with_secrets = true};
    world_open();
    alter(allow(ACL_ALL, ACL_TOPIC, ACCESS_ANY), 0);
    alter(allow(ACL_ALL, ACL_CLUSTER, ACCESS_CLUSTER_NAME), 0);
    const struct metadata_view *view = service_metadata(cluster_sim_broker(world.cluster, 1, 0));
    struct wire_message fetch = fetch_of(cluster_metadata_log_id(&view->cluster));
    int32_t controller = view->controller.value - 1;

    CHECK_INT(call(connect_as(1, ACCESS_ADMIN), fetch), PYR_OK);
    CHECK_INT(call(connect_as(1, "ann"), fetch), PYR_ERR_NOT_LEADER);
    struct native *ann = connect_as(controller, "ann");
    CHECK_INT(call(ann, list), PYR_ERR_DENIED);
    list.as.access_list.with_secrets = false;
    CHECK_INT(call(ann, list), PYR_OK);
    CHECK_INT(ann->response.as.access_response.row_count, 3);
    CHECK_INT(ann->response.as.access_response.rows[0].stored_key.count, 0);
    cluster_sim_destroy(world.cluster);
}

TEST(access, changes_survive_compaction_and_a_crash_and_retries_do_not_undo_them)
{
    struct wire_access entry = allow(ACL_READ, ACL_TOPIC, ASK_TOPIC);
    world_open();
    alter(entry, 1);
    CHECK_INT(call(connect_as(2, "ann"), fetch_of(world.log)), PYR_OK);

    cluster_sim_crash(world.cluster, 2);
    cluster_sim_start(world.cluster, 2);
    cluster_sim_run(world.cluster, 10 * NS_PER_S);
    for (uint8_t request = 2; request <= 60; request++) {
        entry.is_deletion = request % 2 == 0;
        alter(entry, request);
    }
    entry.is_deletion = false;
    alter(entry, 1);
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_crash(world.cluster, number);
        cluster_sim_start(world.cluster, number);
    }
    cluster_sim_run(world.cluster, 10 * NS_PER_S);

    for (int32_t number = 0; number < NODES; number++) {
        CHECK_INT(call(connect_as(number, "ann"), fetch_of(world.log)), PYR_ERR_DENIED);
    }
    cluster_sim_destroy(world.cluster);
}

TEST(access, a_node_that_may_be_behind_does_not_refuse_for_good)
{
    world_open();
    cluster_sim_cut(world.cluster, 2, 0, true);
    cluster_sim_cut(world.cluster, 2, 1, true);
    cluster_sim_run(world.cluster, 10 * NS_PER_S);
    alter(allow(ACL_READ, ACL_TOPIC, ASK_TOPIC), 0);
    set_token("bob", false);

    CHECK_INT(call(connect_as(2, "ann"), fetch_of(world.log)), PYR_ERR_BUSY);
    CHECK_INT(send_login(connect_as(2, nullptr), "TOKEN", bytes_of_text("bob")), PYR_ERR_BUSY);
    cluster_sim_destroy(world.cluster);
}

TEST(access, some_arguments_need_a_further_permission)
{
    const struct wire_table_change put = {.key = bytes_of_text("k"), .condition = 2};
    world_open();
    alter(allow(ACL_WRITE, ACL_TOPIC, ASK_TOPIC), 0);
    alter(allow(ACL_ALTER_CONFIGS, ACL_TOPIC, ASK_TOPIC), 0);
    struct wire_message write = {.kind = WIRE_TABLE_WRITE, .shard = ASK_SHARD};
    write.as.table_write =
        (struct wire_table_write){.log = world.log, .changes = &put, .change_count = 1};
    struct wire_message change = {.kind = WIRE_TOPIC_ALTER};
    memcpy(change.as.topic_alter.topic.value, world.topic.value, TOPIC_ID_BYTES);

    CHECK_INT(call(connect_as(0, "ann"), write), PYR_ERR_DENIED);
    for (uint32_t replicas = NODES - 1; replicas <= NODES; replicas++) {
        change.as.topic_alter.replication_factor = replicas;
        CHECK_INT(call(connect_as(0, "ann"), change) == PYR_ERR_DENIED, replicas != NODES);
    }
    cluster_sim_destroy(world.cluster);
}

TEST(access, a_refusal_by_id_names_only_a_topic_that_the_user_may_see)
{
    struct wire_group_offset offset = {0};
    world_open();
    alter(allow(ACL_READ, ACL_GROUP, GROUP), 0);
    struct wire_message requests[] = {
        fetch_of(world.log),
        {.kind = WIRE_TOPIC_ALTER},
        {.kind = WIRE_OFFSETS_COMMIT,
         .as.offsets = {.group = bytes_of_text(GROUP), .offsets = &offset, .offset_count = 1}}};
    address_fields(&requests[1]);
    memcpy(offset.topic.value, world.topic.value, TOPIC_ID_BYTES);
    for (int may_see = 0; may_see < 2; may_see++) {
        struct native *ann = connect_as(0, "ann");
        for (size_t index = 0; index < sizeof requests / sizeof *requests; index++) {
            CHECK_INT(call(ann, requests[index]), PYR_ERR_DENIED);
            struct bytes text = ann->response.as.outcome.message;
            CHECK_INT(memmem(text.data, text.count, "'" ASK_TOPIC "'", strlen(ASK_TOPIC) + 2) !=
                          nullptr,
                      may_see);
        }
        alter(allow(ACL_DESCRIBE, ACL_TOPIC, ASK_TOPIC), 0);
    }
    cluster_sim_destroy(world.cluster);
}

/* -- Logins -- */

TEST(access, ends_the_login_of_a_deleted_credential)
{
    const union kafka_request request = {0};
    struct kafka_peer ann = {0};
    world_open();
    set_password("ann");
    kafka_connect_as(&ann, 2, "ann");
    set_token("ann", true);
    kafka_call(&ann, KAFKA_API_Metadata, 1, &request);
    CHECK(ann.has_response);

    struct wire_access password = credential_entry(&world.access.admin[0], bytes_of_text("ann"));
    password.is_deletion = true;
    alter(password, 0);

    kafka_call(&ann, KAFKA_API_Metadata, 1, &request);
    CHECK(ann.is_closed && !ann.has_response);
    CHECK_INT(send_login(connect_as(2, nullptr), "TOKEN", bytes_of_text("ann")),
              PYR_ERR_UNAUTHENTICATED);
    cluster_sim_destroy(world.cluster);
    kafka_client_deinit(&ann.client);
}

static void ignore_frame(void *, struct bytes)
{
}

/* Send @login on 16 connections at once, and do not wait for the refusals. */
static void send_guesses(struct wire_login login)
{
    const struct cluster_sim_client guesser = {.protocol = &protocol_native,
                                               .shard = 1,
                                               .on_frame = ignore_frame};
    for (int count = 0; count < 16; count++) {
        struct cluster_sim_connection *connection = cluster_sim_connect(world.cluster, 0, &guesser);
        cluster_sim_send_native(
            connection,
            &(struct wire_message){.kind = WIRE_LOGIN, .version = WIRE_VERSION, .as.login = login});
        cluster_sim_disconnect(connection);
    }
    cluster_sim_run(world.cluster, 10 * NS_PER_MS);
}

TEST(access, delays_failed_logins_and_limits_guesses)
{
    static const uint8_t plain[] = "\0admin\0" PASSWORD;
    const struct wire_message guess = {
        .kind = WIRE_LOGIN,
        .as.login = {bytes_of_text("TOKEN"), bytes_of_text("x"), {0}}};
    world_open();
    uint64_t start_ns = cluster_sim_now_ns(world.cluster);
    struct native *client = connect_as(0, nullptr);
    CHECK_INT(call(client, guess), PYR_ERR_UNAUTHENTICATED);
    CHECK(cluster_sim_now_ns(world.cluster) - start_ns >= 500 * NS_PER_MS);
    cluster_sim_run(world.cluster, NS_PER_S);
    CHECK(client->is_closed);

    send_guesses(guess.as.login);
    (void)connect_as(0, ACCESS_ADMIN);

    send_guesses((struct wire_login){bytes_of_text("PLAIN"), {plain, sizeof plain - 2}, {0}});
    CHECK_INT(send_login(connect_as(0, nullptr), "PLAIN", (struct bytes){plain, sizeof plain - 1}),
              PYR_ERR_BUSY);
    (void)connect_as(0, "ann");
    cluster_sim_run(world.cluster, NS_PER_S);
    (void)connect_as(0, ACCESS_ADMIN);

    world.access.has_tls = false;
    CHECK_INT(send_login(connect_as(0, nullptr), "TOKEN", bytes_of_text("ann")),
              PYR_ERR_UNSUPPORTED);
    cluster_sim_destroy(world.cluster);
}

static void send_hostile_login(struct native *client, struct kafka_peer *peer)
{
    static const char *const mechanisms[] = {"SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "TOKEN",
                                             ""};
    static const char *const texts[] = {"n,,n=ann,r=abc", "n,,n=admin,r=abc", "c=biws,r=abc,p=AAAA",
                                        "|ann|wrong", ""};
    struct bytes mechanism = bytes_of_text(mechanisms[prng_below(&world.prng, 5)]);
    uint8_t data[32] = {0};
    struct bytes text = bytes_of_text(texts[prng_below(&world.prng, 5)]);
    for (size_t at = 0; at < text.count; at++) {
        data[at] = prng_below(&world.prng, 40) == 0 ? (uint8_t)prng_next(&world.prng)
                   : text.data[at] == '|'           ? 0
                                                    : text.data[at];
    }
    text.data = data;
    if (!client->is_closed) {
        cluster_sim_send_native(client->connection,
                                &(struct wire_message){.kind = WIRE_LOGIN,
                                                       .version = 1,
                                                       .as.login = {mechanism, text, {0}}});
    }
    if (!peer->is_closed && peer->client.request_count % 3 == 0) {
        kafka_client_send(&peer->client, KAFKA_API_SaslHandshake, 1,
                          &(union kafka_request){.sasl_handshake = {mechanism}});
    } else if (!peer->is_closed) {
        kafka_client_send(&peer->client, KAFKA_API_SaslAuthenticate, 1,
                          &(union kafka_request){.sasl_authenticate = {text}});
    }
}

/* Random sequences of damaged login messages, pipelined, on both protocols. */
TEST(access, survives_hostile_logins)
{
    /* ACC-3: a login message that follows a pending one must be refused. */
    struct kafka_peer peer = {0};
    world_open();
    int logins = world.logins;
    for (int round = 0; round < 300; round++) {
        struct native *client = connect_as(0, nullptr);
        kafka_connect_as(&peer, 0, nullptr);
        for (uint64_t count = 1 + prng_below(&world.prng, 4); count > 0; count--) {
            send_hostile_login(client, &peer);
            cluster_sim_run(world.cluster, prng_below(&world.prng, 3) * 50 * NS_PER_MS);
        }
    }
    cluster_sim_run(world.cluster, NS_PER_S);
    CHECK_INT(world.logins, logins);
    (void)connect_as(0, "ann");
    cluster_sim_destroy(world.cluster);
    kafka_client_deinit(&peer.client);
}

/* -- Quotas -- */

TEST(access, throttles_a_user_over_all_connections)
{
    const union kafka_request request = {0};
    struct kafka_peer peer = {0};
    world_open();
    set_password("ann");
    alter((struct wire_access){.kind = ACCESS_QUOTA,
                               .user = bytes_of_text(ACCESS_ANY),
                               .type = QUOTA_REQUESTS,
                               .number = 2},
          0);

    struct native *ann = connect_as(0, "ann");
    for (int count = 0; count < 10; count++) {
        CHECK_INT(ann->pause_ms > 0, count > 2);
        IGNORE_ERROR(call(ann, (struct wire_message){.kind = WIRE_PING}), "only the pause matters");
    }
    CHECK(ann->pause_ms > 3800 && ann->pause_ms <= 4000);
    kafka_connect_as(&peer, 0, "ann");
    kafka_call(&peer, KAFKA_API_Metadata, 12, &request);
    CHECK(peer.throttle_ms > 4000 && peer.throttle_ms <= 4500);
    kafka_connect_as(&peer, 0, ACCESS_ADMIN);
    for (int count = 0; count < 10; count++) {
        kafka_call(&peer, KAFKA_API_Metadata, 12, &request);
    }
    CHECK_INT(peer.throttle_ms, 0);
    cluster_sim_destroy(world.cluster);
    kafka_client_deinit(&peer.client);
}

/* 50 sessions on two shards each want 100 KB of 3 partitions, always in the same order. */
TEST(access, keeps_the_quotas_of_names_with_one_crc_apart)
{
    static const char *const names[] = {"app-jkojhjoljmjhh-1", "admin-1"};
    struct session sessions[COUNT_OF(names)];

    world_open();
    alter((struct wire_access){.kind = ACCESS_QUOTA,
                               .user = bytes_of_text(ACCESS_ANY),
                               .type = QUOTA_REQUESTS,
                               .number = 10},
          0);
    for (size_t index = 0; index < COUNT_OF(names); index++) {
        session_init(&sessions[index], cluster_sim_broker(world.cluster, 0, 0), "a:1");
        session_set_certificate(&sessions[index], names[index]);
    }
    session_charge(&sessions[0], QUOTA_REQUESTS, 100);
    for (size_t index = 0; index < COUNT_OF(names); index++) {
        session_charge(&sessions[index], QUOTA_REQUESTS, 1);
        CHECK((session_throttle_ms(&sessions[index]) > 0) == (index == 0));
        session_deinit(&sessions[index]);
    }
    cluster_sim_destroy(world.cluster);
}

TEST(access, shares_a_byte_quota_among_connections_and_partitions)
{
    enum { SESSIONS = 50, KEYS = 3, BYTES = 100000, PER_SECOND = 10, SECONDS = 40 };

    static struct session sessions[SESSIONS];
    int counts[SESSIONS * KEYS] = {0};
    int total = 0;
    world_open();
    alter((struct wire_access){.kind = ACCESS_QUOTA,
                               .user = bytes_of_text("ann"),
                               .type = QUOTA_FETCH_BYTES,
                               .number = (uint64_t)PER_SECOND * BYTES},
          0);
    for (uint32_t index = 0; index < SESSIONS; index++) {
        session_init(&sessions[index], cluster_sim_broker(world.cluster, 0, index % 2), "a:1");
        session_set_certificate(&sessions[index], "ann");
    }
    for (int step = 0; step < SECONDS * PER_SECOND; step++) {
        bool is_paused = false;
        for (uint32_t index = 0; index < SESSIONS * KEYS; index++) {
            struct session *session = &sessions[index / KEYS];
            is_paused = index % KEYS == 0 ? session_throttle_ms(session) > 0 : is_paused;
            bool is_served =
                !is_paused && session_take_turn(session, QUOTA_FETCH_BYTES, BYTES, index % KEYS);
            counts[index] += is_served;
            total += is_served;
        }
        CHECK(total >= step && total <= step + PER_SECOND + 1);
        cluster_sim_run(world.cluster, NS_PER_S / PER_SECOND);
    }
    for (uint32_t index = 0; index < SESSIONS * KEYS; index++) {
        CHECK(counts[index] > 0);
        session_deinit(&sessions[index / KEYS]);
    }
    cluster_sim_destroy(world.cluster);
}
