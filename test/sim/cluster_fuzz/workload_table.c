/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzer clients that run the workload of test/history against a served table.
 *
 * Each operation is retried until it gets a final response, and is then added to the history, which
 * check_table.c checks. Some writes are abandoned, some are sent again long after their response,
 * and some are sent as ordinary produce requests. Filler keys, which are not part of the history,
 * expire or push the table beyond its memory limit.
 */
#include <string.h>

#include "partition/datadir/datadir.h"
#include "pyralog/kv.h"
#include "record/partitioner.h"
#include "sim/cluster_fuzz/fuzz_internal.h"

enum {
    TIMEOUT_MS = 1000,
    ACKS_ALL = 2,
    ABANDONED_MAX = 5, /* Each unknown outcome can double the work of the checker. */
    FILLER_BYTES = 32 * 1024,
    FILLER_TTL_MS_MAX = 2000,
};

#define ATTEMPT_TIMEOUT_NS (1500 * NS_PER_MS)

void table_clients_init(struct fuzz *fuzz)
{
    for (uint32_t index = 0; index < fuzz->options->table_clients; index++) {
        struct table_client *client = &fuzz->table.clients[index];
        client->call.client = CLIENT_TABLE_FIRST + index;
        client->request.producer = -1;
        client->workload =
            (struct workload_client){.number = index,
                                     .group_count = fuzz->options->table_groups,
                                     .prng = prng_of(fuzz->options->seed, 100 + index)};
    }
}

uint32_t table_partition_of(const struct fuzz *fuzz, struct bytes key)
{
    return (uint32_t)partitioner_table_partition(PARTITIONER_TAGGED, key,
                                                 (int32_t)fuzz->options->table_partitions);
}

/* -- Choosing the next request -- */

/* Start a new call for the request of @client, so that responses to the last one are ignored. */
static void client_open(struct fuzz *fuzz, struct table_client *client)
{
    bool is_read = client->request.stage == TABLE_READS || client->request.stage == TABLE_PINS;
    client->call.is_open = false;
    call_open(fuzz, &client->call, ATTEMPT_TIMEOUT_NS);
    client->call.node = is_read && client->level != WIRE_LEVEL_LEADER
                            ? NO_NODE
                            : client->leaders[client->request.partition].value - 1;
}

static bool has_conditions(const struct history_op *op)
{
    bool has = false;
    for (uint32_t index = 0; index < op->step_count; index++) {
        has |= op->steps[index].action != HISTORY_WRITE;
    }
    return has;
}

static void draw_operation(struct fuzz *fuzz, struct table_client *client)
{
    struct table_request *request = &client->request;
    struct prng *prng = &client->workload.prng;
    request->task = workload_draw(&client->workload, &request->op);
    request->op.begin = table_clock(fuzz);
    request->partition = table_partition_of(fuzz, workload_key(request->op.group, 0));
    request->stage = request->task == WORKLOAD_WRITE || request->task == WORKLOAD_ADD ? TABLE_WRITES
                                                                                      : TABLE_READS;
    if (!has_conditions(&request->op) && prng_chance(prng, 1, 3)) {
        request->stage = TABLE_PRODUCES;
    }
    /* A transaction may read stale values at any level, because its commit checks them. */
    client->level = (uint8_t)prng_below(prng, WIRE_LEVEL_QUORUM + 1);
    if (request->stage == TABLE_READS && request->task < WORKLOAD_TXN_GET &&
        client->level == WIRE_LEVEL_LOCAL) {
        request->op.kind = HISTORY_LOCAL;
        request->op.version_min = client->versions_min[request->partition];
    }
    request->is_pinned = false;
    if (request->stage == TABLE_READS && client->level != WIRE_LEVEL_LOCAL &&
        prng_chance(prng, 2, 3)) {
        request->stage = TABLE_PINS;
    }
}

static void client_begin(struct fuzz *fuzz, struct table_client *client)
{
    struct table_request *request = &client->request;
    uint64_t dice = prng_below(&client->workload.prng, 100);
    if (!fuzz->table.is_known) {
        request->stage = fuzz->table.is_created ? TABLE_LOOKS_UP : TABLE_CREATES;
    } else if (request->producer < 0) {
        request->stage = TABLE_GETS_ID;
    } else if (fuzz->table.filler_count < fuzz->options->table_fillers || dice < 4) {
        request->stage = TABLE_FILLS;
        request->filler = fuzz->table.filler_count++;
        (void)snprintf(request->filler_key, sizeof request->filler_key, "filler%u",
                       request->filler);
        request->partition = table_partition_of(fuzz, bytes_of_text(request->filler_key));
    } else if (dice < 6) {
        request->stage = TABLE_MOVES_LEADER;
    } else {
        draw_operation(fuzz, client);
    }
    client_open(fuzz, client);
}

/* -- Requests -- */

static struct wire_message create_request(const struct fuzz *fuzz)
{
    const struct fuzz_options *options = fuzz->options;
    const struct sim_settings settings = {.cleanup_policy = TOPIC_CLEANUP_COMPACT,
                                          .segment_bytes = options->table_segment_bytes,
                                          .tombstone_retention_ms = options->table_tombstone_ms,
                                          .dirty_percent = options->table_fillers > 0 ? 1 : 0,
                                          .table = SIM_TABLE_ON,
                                          .table_memory_bytes = options->table_memory_bytes,
                                          .table_indexes = bytes_of_text(WORKLOAD_INDEXES)};
    struct wire_message request = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{2}},
                                                       .name = bytes_of_text(TABLE_TOPIC),
                                                       .partition_count = options->table_partitions,
                                                       .timeout_ms = TIMEOUT_MS}};
    sim_put_settings(&request, settings);
    return request;
}

void table_read_request(const struct table_request *request,
                        const struct wire_table_query *query,
                        struct wire_table_key *keys,
                        struct wire_message *message)
{
    static const uint8_t groups[WORKLOAD_GROUPS_MAX] = {0, 1, 2, 3, 4, 5, 6, 7, 8, 9};
    const struct history_op *op = &request->op;
    uint32_t count = 0;
    if (request->task == WORKLOAD_GET || request->task == WORKLOAD_TXN_GET) {
        for (; count < op->step_count && op->steps[count].action == HISTORY_READ; count++) {
            keys[count].key = workload_key(op->group, op->steps[count].key);
        }
        message->kind = WIRE_TABLE_READ;
        message->as.table_read =
            (struct wire_table_read){.query = *query, .keys = keys, .key_count = count};
        return;
    }
    message->kind = WIRE_TABLE_SCAN;
    message->as.table_scan =
        (struct wire_table_scan){.query = *query,
                                 .prefix = {workload_key(op->group, 0).data, WORKLOAD_PREFIX_BYTES},
                                 .is_backward = op->client % 2 == 1};
    if (request->task == WORKLOAD_INDEX_SCAN) {
        message->as.table_scan.index = bytes_of_text(WORKLOAD_INDEX);
        message->as.table_scan.prefix = (struct bytes){&groups[op->group], 1};
    }
}

/* The memory that a request points to. */
struct request_memory {
    struct wire_table_key keys[HISTORY_KEYS];
    struct wire_table_change changes[HISTORY_KEYS];
    struct wire_table_seen_key seen_keys[HISTORY_KEYS];
    struct wire_table_seen_range range;
    uint8_t range_end[WORKLOAD_PREFIX_BYTES];
    uint8_t values[HISTORY_KEYS][WORKLOAD_VALUE_BYTES_MAX];
    uint8_t batch[(HISTORY_KEYS + 1) * WORKLOAD_VALUE_BYTES_MAX];
};

/* Add @step of @request to @write, as a change, a condition, or a part of the read set. */
static void add_step(const struct table_request *request,
                     const struct history_step *step,
                     struct request_memory *memory,
                     struct wire_table_write *write)
{
    struct wire_table_change *change = &memory->changes[write->change_count];
    const struct bytes key = workload_key(request->op.group, step->key);
    if (step->action == HISTORY_ADD) {
        *change =
            (struct wire_table_change){.kind = WIRE_CHANGE_ADD, .key = key, .amount = step->amount};
        write->change_count++;
    } else if (step->action == HISTORY_WRITE) {
        change->kind = step->value != 0 ? WIRE_CHANGE_PUT : WIRE_CHANGE_DELETE;
        change->key = key;
        change->value =
            workload_value(request->op.group, step, memory->values[write->change_count++]);
    } else if (request->task == WORKLOAD_TXN_GET) {
        memory->seen_keys[write->seen_key_count++] =
            (struct wire_table_seen_key){key, step->version};
    } else if (request->task == WORKLOAD_TXN_SCAN) {
        memcpy(memory->range_end, key.data, WORKLOAD_PREFIX_BYTES);
        memory->range_end[WORKLOAD_PREFIX_BYTES - 1]++;
        memory->range.first = (struct bytes){key.data, WORKLOAD_PREFIX_BYTES};
        memory->range.end = (struct bytes){memory->range_end, WORKLOAD_PREFIX_BYTES};
        memory->range.key_count += step->value != 0;
        memory->range.version_end = request->read_version;
        write->seen_range_count = 1;
    } else if (step->action == HISTORY_EXISTS) {
        change->condition = PYR_KV_IF_PRESENT;
    } else {
        change->condition = step->value != 0 ? PYR_KV_IF_VERSION : PYR_KV_IF_ABSENT;
        change->version = step->version;
    }
}

/* Return the write for @request. The first fillers are large, and the later ones expire. */
static struct wire_table_write write_request(const struct fuzz *fuzz,
                                             const struct table_request *request,
                                             struct request_memory *memory)
{
    static const uint8_t filler[FILLER_BYTES] = {[8] = WORKLOAD_GROUPS_MAX};
    struct wire_table_write write = {.log = fuzz->table.logs[request->partition],
                                     .timeout_ms = TIMEOUT_MS,
                                     .producer = request->producer,
                                     .epoch = request->epoch,
                                     .sequence = request->sequences[request->partition],
                                     .changes = memory->changes,
                                     .seen_keys = memory->seen_keys,
                                     .seen_ranges = &memory->range};
    if (request->stage == TABLE_FILLS) {
        bool is_large = request->filler < fuzz->options->table_fillers;
        memory->changes[write.change_count++] = (struct wire_table_change){
            .key = bytes_of_text(request->filler_key),
            .value = {filler, is_large ? FILLER_BYTES : WORKLOAD_VALUE_BYTES_MAX},
            .ttl_ms = is_large ? 0 : 1 + request->filler * 97 % FILLER_TTL_MS_MAX};
        return write;
    }
    for (uint32_t index = 0; index < request->op.step_count; index++) {
        add_step(request, &request->op.steps[index], memory, &write);
    }
    return write;
}

/* Return the batch with the changes of @write. */
static struct bytes produce_batch(const struct wire_table_write *write,
                                  struct request_memory *memory)
{
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){memory->batch, sizeof memory->batch});
    for (uint32_t index = 0; index < write->change_count; index++) {
        const struct record record = {.timestamp = 1,
                                      .key = write->changes[index].key,
                                      .value = write->changes[index].value};
        enum pyr_err err = builder_add(&builder, &record, nullptr);
        ASSERT(err == PYR_OK);
    }
    identity.producer_id = write->producer;
    identity.producer_epoch = (int16_t)write->epoch;
    identity.base_sequence = write->sequence;
    struct bytes_mut batch = builder_seal(&builder, &identity);
    return (struct bytes){batch.data, batch.count};
}

/* Send @request for @call. @level is the level of a read. */
static void send_request(struct fuzz *fuzz,
                         struct fuzz_call *call,
                         const struct table_request *request,
                         uint8_t level)
{
    struct request_memory memory = {0};
    struct wire_topic_name name = {bytes_of_text(TABLE_TOPIC)};
    const struct log_id log = fuzz->table.logs[request->partition];
    struct wire_message message = {.shard = fuzz->table.keys[request->partition]};
    const struct wire_table_query query = {
        .log = log,
        .level = level,
        .is_pinned = request->is_pinned,
        .version_min = request->is_pinned ? request->read_version : request->op.version_min,
        .timeout_ms = TIMEOUT_MS};
    switch (request->stage) {
    case TABLE_CREATES:
        message = create_request(fuzz);
        break;
    case TABLE_LOOKS_UP:
        message = (struct wire_message){.kind = WIRE_METADATA,
                                        .as.metadata = {.topics = &name, .topic_count = 1}};
        break;
    case TABLE_GETS_ID:
        message = (struct wire_message){.kind = WIRE_PRODUCER_ID,
                                        .as.producer_id = {.producer = -1, .epoch = -1}};
        break;
    case TABLE_MOVES_LEADER:
        message.kind = WIRE_LEADER_MOVE;
        message.as.leader_move = (struct wire_leader_move){
            .log = log,
            .node = {1 + (int32_t)prng_below(&fuzz->prng, (uint64_t)fuzz->options->nodes)}};
        break;
    case TABLE_PINS:
        message.kind = WIRE_TABLE_READ;
        message.as.table_read = (struct wire_table_read){.query = query};
        break;
    case TABLE_READS:
        table_read_request(request, &query, memory.keys, &message);
        break;
    case TABLE_WRITES:
    case TABLE_FILLS:
        message.kind = WIRE_TABLE_WRITE;
        message.as.table_write = write_request(fuzz, request, &memory);
        break;
    case TABLE_PRODUCES:
        message.as.table_write = write_request(fuzz, request, &memory);
        message.payload = produce_batch(&message.as.table_write, &memory);
        message.kind = WIRE_PRODUCE;
        message.as.produce = (struct wire_produce){.log = log,
                                                   .acks = ACKS_ALL,
                                                   .timeout_ms = TIMEOUT_MS,
                                                   .is_strict = true,
                                                   .token = -1,
                                                   .expected_end = -1};
        break;
    }
    call_send(fuzz, call, &message);
}

/* Sometimes send an old write of @client again, as a network that delays a request would. */
static void send_duplicate(struct fuzz *fuzz, struct table_client *client)
{
    if (client->duplicate.stage == TABLE_WRITES && prng_chance(&client->workload.prng, 1, 6)) {
        struct fuzz_call call = {.is_open = true,
                                 .client = client->call.client,
                                 .node = client->leaders[client->duplicate.partition].value - 1};
        send_request(fuzz, &call, &client->duplicate, 0); /* No real call has the number 0. */
        fuzz_count(fuzz, FUZZ_COUNT_late_duplicates);
    }
}

void table_clients_step(struct fuzz *fuzz)
{
    uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);
    for (uint32_t index = 0; index < fuzz->options->table_clients; index++) {
        struct table_client *client = &fuzz->table.clients[index];
        if (!client->call.is_open && client->next_ns <= now_ns && !fuzz->is_draining) {
            send_duplicate(fuzz, client);
            client_begin(fuzz, client);
        }
        if (client->call.is_open && client->call.retry_ns <= now_ns) {
            send_request(fuzz, &client->call, &client->request, client->level);
        }
    }
    table_watch_step(fuzz);
}

bool table_clients_are_done(const struct fuzz *fuzz)
{
    bool are_done = true;
    for (uint32_t index = 0; index < fuzz->options->table_clients; index++) {
        are_done &= !fuzz->table.clients[index].call.is_open;
    }
    return are_done;
}

/* -- Responses -- */

static void client_finish(struct fuzz *fuzz, struct table_client *client)
{
    client->call.is_open = false;
    client->next_ns = cluster_sim_now_ns(fuzz->cluster);
    if (client->request.stage != TABLE_FILLS) {
        client->next_ns += prng_below(&client->workload.prng, fuzz->options->table_think_ns);
    }
}

/* Add the operation of @client to the history, and end its call. */
static void client_record(struct fuzz *fuzz, struct table_client *client)
{
    if (client->request.stage != TABLE_FILLS) {
        bool is_at_pin = client->request.stage == TABLE_READS && client->request.is_pinned;
        client->request.op.end = is_at_pin ? client->request.op.end : table_clock(fuzz);
        table_record(fuzz, &client->request.op);
        workload_remember(&client->workload, &client->request.op);
    }
    client_finish(fuzz, client);
}

/* Give up on the write of @client, and on its producer ID. */
static void client_abandon(struct fuzz *fuzz, struct table_client *client)
{
    client->request.op.kind = HISTORY_UNKNOWN;
    client->request.producer = -1;
    fuzz_count(fuzz, FUZZ_COUNT_table_abandoned);
    client_record(fuzz, client);
}

/* Retry after @error, or report it if no retry can help. */
static void client_retry(struct fuzz *fuzz,
                         struct table_client *client,
                         enum pyr_err error,
                         struct bytes text,
                         struct node_id leader)
{
    struct table_request *request = &client->request;
    bool may_abandon = request->stage == TABLE_WRITES &&
                       fuzz->result->counts[FUZZ_COUNT_table_abandoned] < ABANDONED_MAX;
    char line[HISTORY_LINE_BYTES];
    fuzz_trace(fuzz, "table client %u: %s: %.*s", client->workload.number, err_name(error),
               (int)text.count, (const char *)text.data);
    if (!call_is_retriable(fuzz, error)) {
        fuzz_violate(fuzz, "the table refused '%s' in stage %d: %s, %.*s",
                     history_format(&request->op, line), (int)request->stage, err_name(error),
                     (int)text.count, (const char *)text.data);
    }
    client->leaders[request->partition] = leader;
    call_retry(fuzz, &client->call, leader);
    if (may_abandon && prng_chance(&client->workload.prng, 1, 20)) {
        client_abandon(fuzz, client);
    }
}

bool table_take_entries(struct table_request *request, const struct wire_table_entries *entries)
{
    struct history_op *op = &request->op;
    bool is_get = request->task == WORKLOAD_GET || request->task == WORKLOAD_TXN_GET;
    bool is_valid = !entries->has_more && entries->version_end >= op->version_min;
    for (uint32_t index = 0; is_valid && index < entries->row_count; index++) {
        const struct wire_table_entry *row = &entries->rows[index];
        is_valid = row->version < entries->version_end && index < op->step_count;
        if (is_valid && is_get) {
            workload_set_value(op->group, &op->steps[index],
                               row->version >= 0 ? row->value : (struct bytes){0}, row->version);
        } else if (is_valid) {
            is_valid = workload_set_entry(op, row->key, row->value, row->version);
        }
    }
    request->read_version = entries->version_end;
    return is_valid;
}

/* Pin the read of @client at @version, and read a little later, from any replica. */
static void on_pinned(struct fuzz *fuzz, struct table_client *client, int64_t version)
{
    client->request.stage = TABLE_READS;
    client->request.is_pinned = true;
    client->request.read_version = version;
    client->request.op.end = table_clock(fuzz); /* The read must show the table as it is now. */
    client->level = (uint8_t)prng_below(&client->workload.prng, WIRE_LEVEL_QUORUM + 1);
    client_open(fuzz, client);
    client->call.retry_ns += prng_below(&client->workload.prng, 4 * fuzz->options->table_think_ns);
}

static bool has_writes(const struct history_op *op)
{
    return op->steps[op->step_count - 1].action == HISTORY_WRITE;
}

static void on_entries(struct fuzz *fuzz,
                       struct table_client *client,
                       const struct wire_table_entries *entries)
{
    struct table_request *request = &client->request;
    char line[HISTORY_LINE_BYTES];
    if (request->is_pinned && (entries->error == PYR_ERR_CONDITION || entries->has_more)) {
        fuzz_count(fuzz, FUZZ_COUNT_table_conflicts); /* A page ends before a changed key. */
        client_finish(fuzz, client);
    } else if (entries->error != PYR_OK) {
        client_retry(fuzz, client, entries->error, entries->message, entries->leader);
    } else if (request->stage == TABLE_PINS) {
        on_pinned(fuzz, client, entries->version_end);
    } else if (!table_take_entries(request, entries)) {
        fuzz_violate(fuzz, "the response to '%s' is incomplete, stale or has a wrong key",
                     history_format(&request->op, line));
    } else if (request->task >= WORKLOAD_TXN_GET &&
               (!request->is_pinned || has_writes(&request->op))) {
        request->stage = TABLE_WRITES;
        client_open(fuzz, client);
    } else {
        fuzz_count(fuzz, FUZZ_COUNT_table_reads);
        client_record(fuzz, client);
    }
}

/* Read the group that @client has just written, before the followers know of the commit. */
static void read_back(struct fuzz *fuzz, struct table_client *client)
{
    struct table_request *request = &client->request;
    workload_read_group(request->op.client, request->op.group, HISTORY_KEYS, &request->op);
    request->op.kind = HISTORY_LOCAL;
    request->op.begin = table_clock(fuzz);
    request->op.version_min = client->versions_min[request->partition];
    request->task = WORKLOAD_GET;
    request->is_pinned = false;
    request->stage = TABLE_READS;
    client->level = WIRE_LEVEL_LOCAL;
    client_open(fuzz, client);
    send_request(fuzz, &client->call, request, client->level);
}

static void on_written(struct fuzz *fuzz,
                       struct table_client *client,
                       int64_t offset,
                       int64_t offset_end)
{
    struct table_request *request = &client->request;
    int64_t *version_min = &client->versions_min[request->partition];
    *version_min = offset_end > *version_min ? offset_end : *version_min;
    workload_set_versions(&request->op, offset, offset_end);
    bool is_commit = request->stage == TABLE_WRITES && request->task >= WORKLOAD_TXN_GET;
    fuzz_count(fuzz, is_commit ? FUZZ_COUNT_table_commits : FUZZ_COUNT_table_writes);
    client_record(fuzz, client);
    if (fuzz->options->table_reads_back && request->stage != TABLE_FILLS &&
        prng_chance(&client->workload.prng, 1, 3)) {
        read_back(fuzz, client);
    }
}

/* Record that a condition of @request was false. The exception is a scan from before the leader
 * reloaded its table, which conflicts even if its range is unchanged. Only its reads are kept. */
static void set_rejected(struct table_request *request,
                         const struct wire_table_write_response *response)
{
    const struct bytes reason = bytes_of_text("transaction conflict: the leader has reloaded");
    bool is_reloaded = request->task == WORKLOAD_TXN_SCAN &&
                       request->read_version < response->offset &&
                       response->message.count >= reason.count &&
                       memcmp(response->message.data, reason.data, reason.count) == 0;
    request->op.kind = is_reloaded ? HISTORY_LOCAL : HISTORY_REJECTED;
    while (is_reloaded && has_writes(&request->op)) {
        request->op.step_count--;
    }
}

static void on_write_response(struct fuzz *fuzz,
                              struct table_client *client,
                              const struct wire_table_write_response *response)
{
    struct table_request *request = &client->request;
    if (response->sequence_next != -1) {
        client->duplicate =
            prng_chance(&client->workload.prng, 1, 3) ? *request : client->duplicate;
        request->sequences[request->partition] = response->sequence_next;
    }
    if (response->error == PYR_OK) {
        if (request->stage == TABLE_WRITES && request->task == WORKLOAD_ADD) {
            request->op.steps[0].value = response->sum != 0 ? response->sum : -1;
        }
        on_written(fuzz, client, response->offset, response->offset_end);
    } else if (response->error == PYR_ERR_CONDITION && request->stage == TABLE_WRITES &&
               request->task != WORKLOAD_ADD) {
        fuzz_count(fuzz, FUZZ_COUNT_table_conflicts);
        set_rejected(request, response);
        client_record(fuzz, client);
    } else if (response->error == PYR_ERR_NOT_FOUND && request->task == WORKLOAD_ADD) {
        request->producer = -1; /* The increment was applied, but compaction has removed its sum. */
        client_record(fuzz, client);
    } else if (response->resume_position != 0) {
        client_abandon(fuzz, client);
    } else {
        if (response->sequence_next != -1) {
            client_open(fuzz, client);
        }
        client_retry(fuzz, client, response->error, response->message, response->leader);
    }
}

static void on_produce_response(struct fuzz *fuzz,
                                struct table_client *client,
                                const struct wire_produce_response *response)
{
    struct table_request *request = &client->request;
    if (response->error == PYR_OK) {
        request->sequences[request->partition] += (int32_t)request->op.step_count;
        on_written(fuzz, client, response->offset, response->offset_end);
    } else if (response->resume_position != 0) {
        client_abandon(fuzz, client);
    } else {
        client_retry(fuzz, client, response->error, response->message, response->leader);
    }
}

static void on_metadata(struct fuzz *fuzz, const struct wire_metadata_response *response)
{
    uint32_t count = fuzz->options->table_partitions;
    if (response->error != PYR_OK || response->topic_count != 1 ||
        response->topics[0].partition_count != count) {
        return;
    }
    for (uint32_t number = 0; number < count; number++) {
        char name[NAME_BYTES];
        (void)snprintf(name, sizeof name, TABLE_TOPIC "-%u", number);
        fuzz->table.logs[number] = response->topics[0].partitions[number].log;
        fuzz->table.keys[number] = dir_shard_key(name);
    }
    fuzz->table.is_known = true;
}

void table_on_response(struct fuzz *fuzz, uint32_t index, const struct wire_message *message)
{
    struct table_client *client = &fuzz->table.clients[index];
    struct table_request *request = &client->request;
    if (!call_matches(&client->call, message)) {
        return;
    }
    switch (request->stage) {
    case TABLE_CREATES:
        fuzz->table.is_created |= message->as.topic_response.error == PYR_OK ||
                                  message->as.topic_response.error == PYR_ERR_EXISTS;
        break;
    case TABLE_LOOKS_UP:
        on_metadata(fuzz, &message->as.metadata_response);
        break;
    case TABLE_GETS_ID:
        if (message->as.producer_id_response.error == PYR_OK) {
            request->producer = message->as.producer_id_response.producer;
            request->epoch = message->as.producer_id_response.epoch;
            memset(request->sequences, 0, sizeof request->sequences);
        }
        break;
    case TABLE_MOVES_LEADER:
        fuzz_count(fuzz, FUZZ_COUNT_leader_transfers);
        break;
    case TABLE_PINS:
    case TABLE_READS:
        on_entries(fuzz, client, &message->as.table_entries);
        return;
    case TABLE_WRITES:
    case TABLE_FILLS:
        on_write_response(fuzz, client, &message->as.table_write_response);
        return;
    case TABLE_PRODUCES:
        on_produce_response(fuzz, client, &message->as.produce_response);
        return;
    }
    client_finish(fuzz, client);
}
