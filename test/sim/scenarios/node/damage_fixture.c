/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/scenarios/node/damage_fixture.h"

#include <stdio.h>
#include <stdlib.h>

#include "admin/inspect/verify.h"
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "node/service/access_ops.h"
#include "partition/shard/internal.h"
#include "sim/io/damage.h"
#include "table/host/table.h"
#include "wire/txn.h"

enum {
    ATTEMPTS_MAX = 100,
    ROUNDS = 30,
    KEYS = 3,
    SCHEMA_BYTES = 400,
    ABORTED = 1000000, /* The number of each aborted record. */
};

static void run_ms(struct damage_fixture *fixture, uint64_t ms)
{
    cluster_sim_run(fixture->cluster, ms * NS_PER_MS);
}

/* -- Requests -- */

/* Send the native @request to one node after the other, until the result is final. */
static enum pyr_err ask_any(struct damage_fixture *fixture,
                            struct wire_message *request,
                            struct wire_message *ret_response)
{
    enum pyr_err err = PYR_ERR_TIMEOUT;

    for (int32_t attempt = 0; attempt < ATTEMPTS_MAX && err != PYR_OK; attempt++) {
        int32_t number = attempt % fixture->nodes;
        run_ms(fixture, attempt >= fixture->nodes ? 100 : 0);
        if (cluster_sim_is_up(fixture->cluster, number) &&
            cluster_sim_request(fixture->cluster, number, request, 6 * NS_PER_S, ret_response)) {
            err = ret_response->as.outcome.error;
        }
    }
    return err;
}

/* Send the Kafka @request until it succeeds. Return whether it did. */
static bool ask_kafka(struct damage_fixture *fixture, const struct sim_txn_request *request)
{
    struct txn_client *client = &fixture->client;

    for (int attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
        if (!txn_client_is_retriable(txn_client_call(client, request))) {
            break;
        }
        run_ms(fixture, 100);
    }
    return client->response.error == KAFKA_NONE;
}

/* Like ask_kafka(), for the share group. */
static bool ask_workers(struct damage_fixture *fixture, const struct sim_member_request *request)
{
    struct member_client *client = &fixture->workers;

    for (int attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
        member_client_send(client, request);
        while (client->is_busy) {
            run_ms(fixture, 1);
            member_client_poll(client);
        }
        if (!txn_client_is_retriable(client->response.error)) {
            break;
        }
        run_ms(fixture, 100);
    }
    return client->response.error == KAFKA_NONE;
}

/* Return a request of @kind for partition 0 of @topic, and its log, which is zero if unknown. */
static struct wire_message request_for(struct damage_fixture *fixture,
                                       enum wire_kind kind,
                                       const char *topic,
                                       struct log_id *ret_log)
{
    char name[LOG_NAME_BYTES_MAX];
    int32_t leader = -1;

    *ret_log = (struct log_id){0};
    for (int32_t attempt = 0; attempt < ATTEMPTS_MAX && leader < 0; attempt++) {
        int32_t number = attempt % fixture->nodes;
        if (!cluster_sim_is_up(fixture->cluster, number) ||
            !ask_partition(fixture->cluster, number, topic, ret_log, &leader) || leader < 0) {
            run_ms(fixture, 100);
        }
    }
    (void)snprintf(name, sizeof name, "%s-0", topic);
    return (struct wire_message){.kind = kind, .shard = dir_shard_key(name)};
}

/* -- Writes -- */

/* Return the ACL that only the current round has, or the deletion of the previous round's. */
static struct wire_access acl_of(const struct damage_fixture *fixture, bool is_deletion, char *name)
{
    (void)snprintf(name, LOG_NAME_BYTES_MAX, "round%u", fixture->round - is_deletion);
    return (struct wire_access){.kind = ACCESS_ACL,
                                .is_deletion = is_deletion,
                                .user = bytes_of_text("ann"),
                                .type = ACL_TOPIC,
                                .name = bytes_of_text(name),
                                .pattern = ACL_LITERAL,
                                .operation = ACL_READ,
                                .permission = ACL_ALLOW,
                                .host = bytes_of_text(ACCESS_ANY)};
}

static const char *replace_acl(struct damage_fixture *fixture)
{
    char names[2][LOG_NAME_BYTES_MAX];
    struct wire_access entries[] = {acl_of(fixture, false, names[0]),
                                    acl_of(fixture, true, names[1])};
    struct wire_message response;
    struct wire_message request = {.kind = WIRE_ACCESS_ALTER,
                                   .as.access_alter = {.request = {{7, (uint8_t)fixture->round}},
                                                       .timeout_ms = 5000,
                                                       .changes = entries,
                                                       .change_count = fixture->round > 1 ? 2 : 1}};

    return ask_any(fixture, &request, &response) == PYR_OK ? nullptr : "cannot change an ACL";
}

static const char *commit_offset(struct damage_fixture *fixture)
{
    static const uint8_t note[SCHEMA_BYTES] = {1};
    struct readers *readers = &fixture->readers;
    struct wire_group_offset row = {.topic = readers->topic,
                                    .offset = fixture->round,
                                    .metadata = {note, sizeof note}};
    struct wire_message response;
    struct wire_message request = {.kind = WIRE_OFFSETS_COMMIT,
                                   .shard = readers->shard,
                                   .as.offsets = {.group = bytes_of_text(readers->group),
                                                  .offsets = &row,
                                                  .offset_count = 1,
                                                  .log = readers->log,
                                                  .generation = -1}};

    return ask_any(fixture, &request, &response) == PYR_OK ? nullptr : "cannot commit an offset";
}

static const char *move_share_group(struct damage_fixture *fixture)
{
    const struct sim_member_request request = {.api = KAFKA_API_AlterShareGroupOffsets,
                                               .partition = SIM_TXN_COMPACTED,
                                               .offset = fixture->round};

    return ask_workers(fixture, &request) ? nullptr : "cannot move a share group";
}

/* Write a record whose timestamp is the round to @topic. */
static const char *put_round(struct damage_fixture *fixture, const char *topic)
{
    static const uint8_t value[SCHEMA_BYTES] = {1};
    uint8_t memory[2 * SCHEMA_BYTES];
    const struct record record = {.timestamp = fixture->round,
                                  .key = bytes_of_text("key"),
                                  .value = {value, sizeof value}};
    struct builder builder;
    struct log_id log;
    struct wire_message response;
    struct wire_message request = request_for(fixture, WIRE_PRODUCE, topic, &log);

    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    request.payload = (struct bytes){batch.data, batch.count};
    request.as.produce = (struct wire_produce){.log = log,
                                               .acks = 2,
                                               .timeout_ms = 5000,
                                               .token = -1,
                                               .expected_end = -1};
    return ask_any(fixture, &request, &response) == PYR_OK ? nullptr : "cannot produce";
}

/* Write one transaction to each of the client's topics. */
static const char *transact(struct damage_fixture *fixture, bool is_commit)
{
    static const enum sim_txn_log logs[] = {SIM_TXN_LEFT, SIM_TXN_COMPACTED, SIM_TXN_TABLE};
    const struct sim_txn_response *response = &fixture->client.response;
    struct sim_txn_request request = {.api = KAFKA_API_InitProducerId,
                                      .id = "writer",
                                      .producer = -1,
                                      .epoch = -1,
                                      .is_v2 = true,
                                      .is_commit = is_commit,
                                      .timeout_ms = 600000,
                                      .record_count = KEYS};

    if (!ask_kafka(fixture, &request)) {
        return "cannot start a transaction";
    }
    if (fixture->producer >= 0 && response->producer != fixture->producer) {
        return "the transactional id was forgotten";
    }
    fixture->producer = request.producer = response->producer;
    request.epoch = response->epoch;
    request.api = KAFKA_API_Produce;
    for (uint32_t key = 0; key < KEYS; key++) {
        request.records[key] =
            (struct sim_txn_record){is_commit ? fixture->round : ABORTED, key, false, 0};
    }
    for (size_t index = 0; index < COUNT_OF(logs); index++) {
        request.log = logs[index];
        if (request.log == SIM_TXN_TABLE && fixture->spares_table) {
            continue;
        }
        if (!ask_kafka(fixture, &request)) {
            return "cannot produce in a transaction";
        }
    }
    request.api = KAFKA_API_EndTxn;
    fixture->record_count += is_commit ? KEYS : 0;
    return ask_kafka(fixture, &request) ? nullptr : "cannot end a transaction";
}

const char *damage_fixture_write(struct damage_fixture *fixture)
{
    fixture->round++;
    if (!fixture->spares_table) {
        fixture->table_round = fixture->round;
    }
    TRY_TEXT(replace_acl(fixture));
    TRY_TEXT(commit_offset(fixture));
    TRY_TEXT(put_round(fixture, REGISTRY_TOPIC));
    TRY_TEXT(transact(fixture, true));
    TRY_TEXT(transact(fixture, false));
    TRY_TEXT(put_round(fixture, TIERED_TOPIC));
    TRY_TEXT(move_share_group(fixture));
    run_ms(fixture, 100); /* For the markers. */
    return nullptr;
}

/* -- Checks -- */

static const char *check_acl(struct damage_fixture *fixture)
{
    char name[LOG_NAME_BYTES_MAX];
    struct wire_message request = {.kind = WIRE_ACCESS_LIST};
    struct wire_message response;

    if (ask_any(fixture, &request, &response) != PYR_OK) {
        return "cannot list the ACLs";
    }
    const struct wire_access_response *list = &response.as.access_response;
    bool is_right =
        list->row_count == 1 && bytes_equal(list->rows[0].name, acl_of(fixture, false, name).name);
    return is_right ? nullptr : "an ACL is lost, or a removed one has returned";
}

/* Return the timestamp of the last record of @topic, or -1 if a read fails. Add the number of its
 * records to *@count. */
static int64_t last_round(struct damage_fixture *fixture, const char *topic, int64_t *count)
{
    struct log_id log;
    struct wire_message response;
    struct wire_message request = request_for(fixture, WIRE_FETCH, topic, &log);
    int64_t round = 0;

    request.as.fetch = (struct wire_fetch){.log = log, .bytes_max = MIB, .cleaned_to = INT64_MAX};
    for (int64_t offset = -1; offset < request.as.fetch.offset;) {
        offset = request.as.fetch.offset;
        if (ask_any(fixture, &request, &response) != PYR_OK) {
            return -1;
        }
        for (struct batch_iter iter = {.rest = response.payload}; batch_iter_next(&iter);) {
            round = iter.header.record_count > 0 ? iter.header.max_timestamp : round;
            *count += iter.header.record_count;
        }
        request.as.fetch.offset = response.as.fetch_response.offset_next;
    }
    return round;
}

static const char *check_records(struct damage_fixture *fixture,
                                 enum sim_txn_log log,
                                 bool may_fail)
{
    const struct sim_txn_response *read = &fixture->client.response;
    struct sim_txn_request request = {.api = KAFKA_API_Fetch,
                                      .log = log,
                                      .offset = log == SIM_TXN_LEFT ? fixture->offset_start : 0,
                                      .bytes_max = MIB};
    uint32_t count = 0;
    uint32_t newest_count = 0;
    uint32_t aborted_count = 0;

    for (bool has_advanced = true; has_advanced; request.offset = read->offset) {
        if (!ask_kafka(fixture, &request)) {
            return may_fail ? nullptr : "cannot read a topic";
        }
        for (uint32_t index = 0; index < read->record_count; index++) {
            aborted_count += read->records[index].number == ABORTED;
            newest_count += read->records[index].number == fixture->round;
        }
        if (aborted_count > 0) {
            return "an aborted record is visible";
        }
        count += read->record_count;
        has_advanced = read->offset > request.offset;
    }
    bool has_all =
        count <= fixture->record_count && count + fixture->lost_count >= fixture->record_count;
    bool is_complete = newest_count == KEYS && (log != SIM_TXN_LEFT || has_all);
    return is_complete ? nullptr : "records are silently missing";
}

static const char *check_table(struct damage_fixture *fixture, bool may_fail)
{
    struct sim_txn_response *read = &fixture->client.response;
    struct log_id log;
    struct wire_message response;
    struct wire_message request =
        request_for(fixture, WIRE_TABLE_SCAN, txn_client_topic(SIM_TXN_TABLE), &log);

    request.as.table_scan = (struct wire_table_scan){
        .query = {.log = log, .level = WIRE_LEVEL_LEADER, .timeout_ms = 1000}};
    if (ask_any(fixture, &request, &response) != PYR_OK) {
        return may_fail ? nullptr : "cannot read the table";
    }
    txn_client_take_rows(read, &response.as.table_entries);
    uint32_t newest_count = 0;
    for (uint32_t index = 0; index < read->record_count; index++) {
        newest_count += read->records[index].number == fixture->table_round;
    }
    return newest_count == KEYS ? nullptr : "the table serves old values";
}

/* Check @topic, which has got one record in each of @rounds. */
static const char *check_rounds(struct damage_fixture *fixture,
                                const char *topic,
                                int64_t rounds,
                                bool may_fail)
{
    int64_t count = 0;

    if (last_round(fixture, topic, &count) < 0) {
        return may_fail ? nullptr : "cannot read a restored or tiered topic";
    }
    return count + fixture->lost_count >= rounds ? nullptr
                                                 : "a restored or tiered topic lacks records";
}

static const char *check_share_group(struct damage_fixture *fixture)
{
    const struct sim_member_request request = {.api = KAFKA_API_DescribeShareGroupOffsets};

    if (!ask_workers(fixture, &request)) {
        return "cannot describe a share group";
    }
    bool is_right = fixture->workers.response.starts[SIM_TXN_COMPACTED] == fixture->round;
    return is_right ? nullptr : "the offset of a share group is lost";
}

const char *damage_fixture_check(struct damage_fixture *fixture, bool may_lack_records)
{
    TRY_TEXT(check_acl(fixture));
    if (readers_offset(&fixture->readers, 0) != fixture->round) {
        return "a committed offset is lost";
    }
    if (last_round(fixture, REGISTRY_TOPIC, &(int64_t){0}) != fixture->round) {
        return "a schema is lost";
    }
    TRY_TEXT(check_records(fixture, SIM_TXN_LEFT, may_lack_records));
    TRY_TEXT(check_records(fixture, SIM_TXN_COMPACTED, may_lack_records));
    TRY_TEXT(check_share_group(fixture));
    TRY_TEXT(check_rounds(fixture, TIERED_TOPIC, fixture->round, may_lack_records));
    if (fixture->is_restored) {
        TRY_TEXT(check_rounds(fixture, ASK_TOPIC, ROUNDS, may_lack_records));
    }
    return check_table(fixture, may_lack_records);
}

static const char *accept_loss(struct damage_fixture *fixture, const char *topic)
{
    struct log_id log;
    struct wire_message response;
    struct wire_message request = request_for(fixture, WIRE_ACCEPT_LOSS, topic, &log);
    const struct wire_accept_loss_response *loss = &response.as.accept_loss_response;
    int64_t end = -1;

    request.as.accept_loss.log = log;
    for (int attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
        if (ask_any(fixture, &request, &response) != PYR_OK) {
            return "the loss cannot be accepted";
        }
        if (!loss->is_damaged) {
            return nullptr;
        }
        if (loss->record_count > 0 && loss->end != end) {
            end = loss->end;
            fixture->lost_count += loss->record_count;
        }
        run_ms(fixture, 200);
    }
    return "the damage remains after its loss was accepted";
}

const char *damage_fixture_accept_losses(struct damage_fixture *fixture)
{
    for (uint32_t log = 0; log < SIM_TXN_LOGS; log++) {
        TRY_TEXT(accept_loss(fixture, txn_client_topic(log)));
    }
    TRY_TEXT(accept_loss(fixture, TIERED_TOPIC));
    TRY_TEXT(fixture->is_restored ? accept_loss(fixture, ASK_TOPIC) : nullptr);
    if (fixture->lost_count > 0 && fixture->damage_count == 0) {
        return "the node has not reported its loss";
    }
    return nullptr;
}

bool damage_fixture_fails_verify(struct damage_fixture *fixture, int32_t number)
{
    struct sim_disk *disk = sim_disk_copy(cluster_sim_disk(fixture->cluster, number));
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk});
    struct offline offline;
    struct verify_totals totals = {0};
    struct pyr_error error;

    enum pyr_err err = offline_open_in(sim_io(sim), "/data", &offline, &error);
    if (err == PYR_OK) {
        err = offline_verify(&offline, (struct reporter){0}, &totals, &error);
        offline_close(&offline);
    }
    sim_destroy(sim);
    sim_disk_destroy(disk);
    return err != PYR_OK || totals.findings > 0;
}

const char *damage_fixture_restore_topic(struct damage_fixture *fixture)
{
    if (ask_delete_or_restore(fixture->cluster, fixture->nodes, WIRE_TOPIC_RESTORE, ASK_TOPIC,
                              202) != PYR_OK) {
        return "cannot restore the deleted topic";
    }
    fixture->is_restored = true;
    return nullptr;
}

/* -- The cluster -- */

void damage_fixture_checkpoint(struct damage_fixture *fixture)
{
    for (int32_t number = 0; number < fixture->nodes; number++) {
        if (cluster_sim_is_up(fixture->cluster, number)) {
            cluster_sim_wake(fixture->cluster, number);
            shard_checkpoint_request(
                broker_storage_shard(cluster_sim_broker(fixture->cluster, number, 0)));
            cluster_sim_step_shard(fixture->cluster, number, 0);
        }
    }
    run_ms(fixture, 500);
}

void damage_fixture_shut_down(struct damage_fixture *fixture, int32_t number)
{
    cluster_sim_stop(fixture->cluster, number);
    while (cluster_sim_is_up(fixture->cluster, number)) {
        run_ms(fixture, 100);
    }
}

static void on_log(void *ctx, int32_t, const char *event, const char *)
{
    struct damage_fixture *fixture = ctx;

    fixture->repair_count += strcmp(event, "log_repaired") == 0;
    fixture->damage_count += strcmp(event, "log_damaged") == 0;
    if (strcmp(event, "wal_lost") == 0) {
        fixture->producer = -1; /* The coordinator retires every producer id. */
    }
}

static void on_start_of_node(void *ctx, struct sim *sim)
{
    const struct damage_fixture *fixture = ctx;

    if (fixture->on_start) {
        fixture->on_start(sim);
    }
}

static void on_exit_of_node(void *ctx, int32_t number, const struct pyr_error *error)
{
    (void)printf("# node %d has exited: %s\n", (int)number + 1, error->message);
    ((struct damage_fixture *)ctx)->exit_count++;
}

/* Some of its records are only in the object store, some only on disk, and some in both. */
static void create_tiered_topic(struct damage_fixture *fixture)
{
    const struct wire_config_change settings[] = {
        {.name = bytes_of_text("remote.storage.enable"), .value = bytes_of_text("true")},
        {.name = bytes_of_text("local.retention.bytes"), .value = bytes_of_text("8192")},
        {.name = bytes_of_text("segment.bytes"), .value = bytes_of_text("4096")}};
    struct wire_message request = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{6}},
                                                       .name = bytes_of_text(TIERED_TOPIC),
                                                       .partition_count = 1,
                                                       .timeout_ms = 5000,
                                                       .configs = settings,
                                                       .config_count = COUNT_OF(settings)}};

    CHECK_INT(ask_topic_change(fixture->cluster, fixture->nodes, &request), PYR_OK);
}

static void create_topics(struct damage_fixture *fixture)
{
    struct sim_settings settings = {.segment_bytes = 4 * KIB,
                                    .tombstone_retention_ms = 1000,
                                    .dirty_percent = 1};

    for (uint32_t log = 0; log < SIM_TXN_LOGS; log++) {
        struct wire_message request = txn_client_create_request(log, settings);
        CHECK_INT(ask_topic_change(fixture->cluster, fixture->nodes, &request), PYR_OK);
    }
    struct wire_message request = txn_client_create_request(SIM_TXN_COMPACTED, settings);
    request.as.topic_create.request.value[0]++;
    request.as.topic_create.name = bytes_of_text(REGISTRY_TOPIC);
    CHECK_INT(ask_topic_change(fixture->cluster, fixture->nodes, &request), PYR_OK);
    request.as.topic_create = (struct wire_topic_create){.request = {{5}},
                                                         .name = bytes_of_text(TXN_TOPIC),
                                                         .timeout_ms = 5000};
    CHECK_INT(ask_topic_change(fixture->cluster, fixture->nodes, &request), PYR_OK);
    CHECK_INT(ask_create(fixture->cluster, fixture->nodes, ASK_TOPIC, 201), PYR_OK);
    create_tiered_topic(fixture);
    readers_begin(&fixture->readers, fixture->cluster, fixture->nodes, "readers");
}

/* Delete all records of SIM_TXN_LEFT, after which only its snapshot knows its producers. */
static void trim_topic(struct damage_fixture *fixture)
{
    struct log_id log;
    struct wire_message response;
    struct wire_message request =
        request_for(fixture, WIRE_LOG_TRIM, txn_client_topic(SIM_TXN_LEFT), &log);

    CHECK(ask_kafka(fixture, &(struct sim_txn_request){.api = KAFKA_API_ListOffsets}));
    fixture->offset_start = fixture->client.response.offset;
    fixture->record_count = 0;
    request.as.log_trim =
        (struct wire_log_trim){.log = log, .offset = fixture->offset_start, .timeout_ms = 5000};
    CHECK_INT(ask_any(fixture, &request, &response), PYR_OK);
}

/* Make a snapshot of the table due, which would otherwise take megabytes of writes. */
static void save_table(struct damage_fixture *fixture)
{
    for (int32_t number = 0; number < fixture->nodes; number++) {
        const struct log_id log = txn_client_log_at(fixture->cluster, number, SIM_TXN_TABLE);
        struct hosted_partition *hosted =
            hosted_find(cluster_sim_broker(fixture->cluster, number, 0), &log);
        if (hosted) {
            table_of(hosted)->unsaved_bytes = STATE_SAVE_BYTES;
        }
    }
}

static void check_ok(const char *failure)
{
    CHECK_TEXT(failure ? failure : "", "");
}

static void restart_nodes(struct damage_fixture *fixture)
{
    for (int32_t number = 0; number < fixture->nodes; number++) {
        damage_fixture_shut_down(fixture, number);
    }
    cluster_sim_start_nodes(fixture->cluster, fixture->nodes);
    run_ms(fixture, 10000);
}

void damage_fixture_start(struct damage_fixture *fixture, int32_t nodes)
{
    damage_fixture_start_with_epochs(fixture, nodes, 0);
}

void damage_fixture_start_with_epochs(struct damage_fixture *fixture,
                                      int32_t nodes,
                                      uint32_t epochs_max)
{
    struct sim_store *store = sim_store_create(76);
    const struct cluster_sim_options options = {.nodes = nodes,
                                                .seed = 76,
                                                .link_ns = NS_PER_MS / 10,
                                                .cache_bytes = 16 * MIB,
                                                .disk_bytes = 1024 * MIB,
                                                .metadata_segment_bytes = 4 * KIB,
                                                .inline_from = 1,
                                                .epochs_max = epochs_max,
                                                .tier = {.store = &store->base,
                                                         .object_bytes = 4 * KIB,
                                                         .shard_memory_bytes = 128 * KIB,
                                                         .interval_ns = NS_PER_S,
                                                         .fanout = 3},
                                                .scrub_interval_ns = 4 * NS_PER_S,
                                                .is_verbose =
                                                    getenv("PYRALOG_SIM_VERBOSE") != nullptr,
                                                .on_log = on_log,
                                                .on_exit = on_exit_of_node,
                                                .on_start = on_start_of_node,
                                                .ctx = fixture};

    *fixture = (struct damage_fixture){.cluster = cluster_sim_create(&options),
                                       .nodes = nodes,
                                       .store = store,
                                       .producer = -1};
    fixture->workers =
        (struct member_client){.cluster = fixture->cluster, .nodes = nodes, .prng = prng_of(1, 2)};
    fixture->client =
        (struct txn_client){.cluster = fixture->cluster, .nodes = nodes, .prng = prng_of(1, 1)};
    cluster_sim_start_nodes(fixture->cluster, nodes);
    run_ms(fixture, 5000);
    for (int32_t number = 0; number < nodes; number++) { /* This creates pyralog.clock. */
        cluster_sim_step_clock(fixture->cluster, number, INT64_C(-2) * 3600 * 1000);
    }
    create_topics(fixture);
    while (fixture->round < ROUNDS) {
        check_ok(damage_fixture_write(fixture));
        check_ok(put_round(fixture, ASK_TOPIC));
        if (epochs_max > 0 && fixture->round % 4 == 1) {
            restart_nodes(fixture);
        }
        if (fixture->round == ROUNDS - 5) {
            trim_topic(fixture);
            save_table(fixture);
        }
    }
    CHECK_INT(ask_delete_or_restore(fixture->cluster, nodes, WIRE_TOPIC_DELETE, ASK_TOPIC, 203),
              PYR_OK);
    run_ms(fixture, 10000);
    for (int32_t number = 0; number < nodes; number++) {
        damage_fixture_shut_down(fixture, number);
        CHECK(!damage_fixture_fails_verify(fixture, number));
        /* Only later records have a copy in the WAL. */
        sim_damage_delete_wal(cluster_sim_disk(fixture->cluster, number));
    }
    cluster_sim_start_nodes(fixture->cluster, nodes);
    run_ms(fixture, 10000);
    check_ok(damage_fixture_check(fixture, false));
    CHECK_INT(fixture->repair_count, 0);
}

void damage_fixture_move_wals(struct damage_fixture *fixture, const char *path)
{
    for (int32_t number = 0; number < fixture->nodes; number++) {
        damage_fixture_shut_down(fixture, number);
        cluster_sim_set_wal_dir(fixture->cluster, number, path);
    }
    cluster_sim_start_nodes(fixture->cluster, fixture->nodes);
    run_ms(fixture, 10000);
    check_ok(damage_fixture_check(fixture, false));
}

void damage_fixture_stop(struct damage_fixture *fixture)
{
    cluster_sim_destroy(fixture->cluster);
    txn_client_deinit(&fixture->client);
    kafka_client_deinit(&fixture->workers.kafka);
    sim_store_destroy(fixture->store);
}
