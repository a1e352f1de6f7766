/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The clients that stay for the whole year. Each day, they check that their state of the day before
 * is still there. Their counters start so close to a limit that they pass it in the first month.
 */
#include "node/internal.h"
#include "schema/codec/keys.h"
#include "security/credential.h"
#include "sim/year/year.h"
#include "txn/host/coordinator.h"

#define COUNTERS "counters"
#define SUBJECT  "ledger-value"

enum { RUNS_UNTIL_LIMIT = 10, QUEUE = SIM_TXN_LEFT, WIRE_ACKS_RESTORE = 3 };

#define LEDGER_START ((INT64_C(1) << 32) - RUNS_UNTIL_LIMIT)

static struct {
    uint32_t run_count;
    struct batch_identity bookkeeper;
    struct sim_txn_request copier;
    int64_t first_copier_id;
} workload;

/* -- Setting up -- */

/* Let the ledger begin at LEDGER_START, as restoring a backup would. */
static void skip_ledger_offsets(void)
{
    for (int64_t end = 0; end < LEDGER_START;) {
        uint8_t gap[BATCH_HEADER_BYTES];
        (void)batch_build_gap((struct bytes_mut){gap, sizeof gap}, end, LEDGER_START);
        const struct wire_message request = {
            .kind = WIRE_PRODUCE,
            .payload = {gap, sizeof gap},
            .as.produce = {.acks = WIRE_ACKS_RESTORE, .token = -1, .expected_end = end}};
        end = year_ask(LEDGER, 0, request).as.produce_response.offset_end;
    }
}

static enum pyr_err append_batch(void *ctx, struct bytes_mut batch, int64_t *ret_end)
{
    struct replica_response response;

    TRY(hosted_append(ctx, batch, CONDITION_NONE, &response, nullptr));
    *ret_end = response.proposal.offset_end;
    return PYR_OK;
}

/* Store the state that some 32,000 transactions of the copier would leave. */
static void use_up_copier_epochs(void)
{
    const struct view_partition *partition = txn_client_route(&year.txn_client, &workload.copier);
    int32_t node = view_leader(partition).node.value - 1;
    struct hosted_partition *hosted =
        hosted_find(cluster_sim_broker(year.cluster, node, 0), &partition->log);
    struct txn_table *table = &txn_host_of(hosted)->table;
    struct txn txn = txn_table_latest(table, bytes_of_text(workload.copier.id));

    txn.epoch = INT16_MAX - RUNS_UNTIL_LIMIT;
    workload.copier.epoch = txn.epoch;
    cluster_sim_wake(year.cluster, node);
    CHECK_INT(txn_table_write(table, &txn, 0, append_batch, hosted), PYR_OK);
    hosted_wake(hosted);
}

void workload_start(void)
{
    memset(&workload, 0, sizeof workload);
    year_create_topic(LEDGER, "");
    year_create_topic(COUNTERS, "cleanup.policy=compact pyralog.table=true");
    year_create_topic(REGISTRY_TOPIC, "cleanup.policy=compact pyralog.table=true");
    year_create_topic(txn_client_topic(SIM_TXN_LEFT), "retention.ms=604800000");
    year_create_topic(SIM_DLQ_TOPIC,
                      "retention.ms=604800000 errors.deadletterqueue.group.enable=true");
    (void)year_ask_member((struct sim_member_request){.api = KAFKA_API_IncrementalAlterConfigs});

    skip_ledger_offsets();
    workload.bookkeeper = BATCH_IDENTITY_NONE;
    workload.bookkeeper.producer_id = year_producer_id();
    workload.bookkeeper.producer_epoch = 0;
    workload.bookkeeper.base_sequence = INT32_MAX - RUNS_UNTIL_LIMIT;

    workload.copier = (struct sim_txn_request){.id = "copier",
                                               .producer = -1,
                                               .epoch = -1,
                                               .is_v2 = true,
                                               .timeout_ms = MINUTE_MS,
                                               .record_count = 2};
    workload.first_copier_id = year_ask_txn(&workload.copier, KAFKA_API_InitProducerId)->producer;
    year_run(MS_PER_S);
    use_up_copier_epochs();
}

/* -- The daily work -- */

/* Append to the topic without retention, and repeat the request as if its response were lost. */
static void append_to_ledger(void)
{
    struct batch_identity *identity = &workload.bookkeeper;
    const struct wire_message request = year_produce_request("day", "closed", identity);

    for (int attempt = 0; attempt < 2; attempt++) {
        CHECK_INT(year_ask(LEDGER, 0, request).as.produce_response.offset,
                  LEDGER_START + workload.run_count);
    }
    identity->base_sequence = (int32_t)(((uint32_t)identity->base_sequence + 1) & INT32_MAX);
    CHECK(year_has_record(LEDGER, LEDGER_START));
}

static void count_run(void)
{
    const struct wire_table_change change = {.kind = WIRE_CHANGE_ADD,
                                             .key = bytes_of_text("runs"),
                                             .amount = 1};

    CHECK_INT(year_write(COUNTERS, change).sum, workload.run_count + 1);
}

/* Put two records into the queue, in a transaction that also commits an offset. */
static void copy_in_transaction(void)
{
    struct sim_txn_request *copier = &workload.copier;

    CHECK_INT(year_ask_txn(copier, KAFKA_API_OffsetFetch)->offset, (int64_t)workload.run_count - 1);
    copier->offset = workload.run_count;
    copier->records[0].number = workload.run_count;
    copier->records[1].number = workload.run_count;
    copier->is_commit = true;
    (void)year_ask_txn(copier, KAFKA_API_Produce);
    (void)year_ask_txn(copier, KAFKA_API_TxnOffsetCommit);
    (void)year_ask_txn(copier, KAFKA_API_EndTxn);
    if (workload.run_count > RUNS_UNTIL_LIMIT) {
        CHECK(copier->producer != workload.first_copier_id);
    }
}

/* As a new member of the share group, accept one of the two records and reject the other. The
 * member then vanishes. */
static void work_off_queue(void)
{
    struct sim_member_request request = {.api = KAFKA_API_ShareGroupHeartbeat,
                                         .member = workload.run_count + 1,
                                         .topics = 1 << QUEUE,
                                         .wait_ms = 2000,
                                         .records_max = 10};
    struct sim_delivery acks[SIM_DELIVERIES_MAX];
    uint32_t record_count = 0;

    (void)year_ask_member(request);
    request.api = KAFKA_API_ShareFetch;
    const struct sim_member_response *response = year_ask_member(request);
    for (uint32_t index = 0; index < response->delivery_count; index++) {
        acks[index] = response->deliveries[index];
        if (acks[index].ack != SHARE_GAP) {
            CHECK_INT(acks[index].record.number, workload.run_count);
            acks[index].ack = record_count == 0 ? SHARE_ACCEPT : SHARE_REJECT;
            record_count++;
        }
    }
    CHECK_INT(record_count, 2);

    request.api = KAFKA_API_ShareAcknowledge;
    request.epoch = 1;
    request.acks = acks;
    request.ack_count = response->delivery_count;
    CHECK_INT(year_ask_member(request)->ack_errors[QUEUE], KAFKA_NONE);
}

/* As a new member of the KIP-848 group, read the previous dead letter. This member vanishes too. */
static void read_dead_letter(void)
{
    struct sim_member_request request = {.api = KAFKA_API_ConsumerGroupHeartbeat,
                                         .member = workload.run_count + 1,
                                         .topics = 1 << SIM_DLQ,
                                         .partition = SIM_DLQ,
                                         .offset = workload.run_count};

    request.epoch = year_ask_member(request)->epoch;
    request.api = KAFKA_API_OffsetFetch;
    int64_t committed = year_ask_member(request)->offset;
    CHECK_INT(committed, (int64_t)workload.run_count - 1);
    CHECK(committed < 0 || year_has_record(SIM_DLQ_TOPIC, committed));
    request.api = KAFKA_API_OffsetCommit;
    (void)year_ask_member(request);
}

/* Join a classic group, whose member of the day before has vanished, and continue at its offset. */
static void audit_dead_letters(void)
{
    struct sim_member_request request = {.api = KAFKA_API_JoinGroup,
                                         .group = "auditors",
                                         .is_classic = true,
                                         .topics = 1 << SIM_DLQ,
                                         .partition = SIM_DLQ,
                                         .offset = workload.run_count};

    request.id = year_ask_member(request)->id;
    const struct sim_member_response *response = year_ask_member(request);
    CHECK(response->plan.is_leader);
    request.epoch = response->epoch;
    request.plan = response->plan;
    request.api = KAFKA_API_SyncGroup;
    CHECK_INT(year_ask_member(request)->assigned, 1 << SIM_DLQ);
    request.api = KAFKA_API_OffsetFetch;
    CHECK_INT(year_ask_member(request)->offset, (int64_t)workload.run_count - 1);
    request.api = KAFKA_API_OffsetCommit;
    (void)year_ask_member(request);
}

enum { ENTRIES_PER_USER = 3 };

/* Store or delete a token, a quota and an ACL of the user @name. */
static void alter_user(const char *name, bool is_deletion)
{
    const struct bytes user = bytes_of_text(name);
    struct credential token;

    CHECK(credential_from_token(user, &token));
    struct wire_access entries[ENTRIES_PER_USER] = {
        credential_entry(&token, user),
        {.kind = ACCESS_QUOTA, .user = user, .number = MIB},
        {.kind = ACCESS_ACL,
         .user = user,
         .type = ACL_TOPIC,
         .name = bytes_of_text(LEDGER),
         .pattern = ACL_LITERAL,
         .operation = ACL_READ,
         .permission = ACL_ALLOW,
         .host = bytes_of_text(ACCESS_ANY)}};
    entries[0].name = bytes_of_text("laptop");
    for (size_t index = 0; index < COUNT_OF(entries); index++) {
        entries[index].is_deletion = is_deletion;
    }
    const struct wire_message request = {
        .kind = WIRE_ACCESS_ALTER,
        .as.access_alter = {.changes = entries, .change_count = COUNT_OF(entries)}};
    (void)year_ask(nullptr, 0, request);
}

/* Replace the guest of the day before. The first day's guest stays for the whole year. */
static void replace_guest(void)
{
    const struct wire_message list = {.kind = WIRE_ACCESS_LIST};
    uint32_t user_count = MIN(workload.run_count, 2);

    CHECK_INT(year_ask(nullptr, 0, list).as.access_response.row_count,
              user_count * ENTRIES_PER_USER);
    alter_user(year_name("guest", workload.run_count).text, false);
    if (workload.run_count > 1) {
        alter_user(year_name("guest", workload.run_count - 1).text, true);
    }
}

/* Store or delete the schema @id, as the version of SUBJECT with the same number. The simulator has
 * no REST API, so this writes the keys that a node reads. */
static void write_schema(int32_t id, uint8_t kind)
{
    const struct subject_version version = {.subject = bytes_of_text(SUBJECT),
                                            .number = id,
                                            .id = {.number = id}};
    uint8_t value[SUBJECT_VERSION_BYTES];

    const struct {
        struct registry_key key;
        struct bytes value;
    } rows[] = {{key_of_id("layout", id), bytes_of_text("layout")},
                {key_of_use(id, &version), bytes_of_text("live")},
                {key_of_version(version.subject, id), {value, sizeof value}}};

    subject_version_put(&version, value);
    for (size_t index = 0; index < COUNT_OF(rows); index++) {
        struct wire_table_change change = {.kind = kind,
                                           .key = bytes_of_text(rows[index].key.text)};
        if (kind == WIRE_CHANGE_PUT) {
            change.value = rows[index].value;
        }
        (void)year_write(REGISTRY_TOPIC, change);
    }
}

static int32_t look_up_schema(struct wire_schema_lookup lookup)
{
    const struct wire_message request = {.kind = WIRE_SCHEMA_LOOKUP, .as.schema_lookup = lookup};

    return year_ask(nullptr, 0, request).as.schema_lookup_response.id;
}

/* Replace the schema of the day before. The first one stays for the whole year. */
static void evolve_schema(void)
{
    int32_t previous_id = (int32_t)workload.run_count;

    if (previous_id > 0) {
        CHECK_INT(look_up_schema((struct wire_schema_lookup){.id = 1}), 1);
        CHECK_INT(look_up_schema((struct wire_schema_lookup){.subject = bytes_of_text(SUBJECT)}),
                  previous_id);
    }
    write_schema(previous_id + 1, WIRE_CHANGE_PUT);
    if (previous_id > 1) {
        write_schema(previous_id, WIRE_CHANGE_DELETE);
    }
}

void workload_run(void)
{
    append_to_ledger();
    count_run();
    copy_in_transaction();
    work_off_queue();
    read_dead_letter();
    audit_dead_letters();
    replace_guest();
    evolve_schema();
    workload.run_count++;
}
