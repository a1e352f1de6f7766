/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Blocking clients for the simulated year.
 */
#include <stdio.h>

#include "base/endian.h"
#include "node/service/partition_ops.h"
#include "sim/year/year.h"
#include "wire/schema.h"

/* The cluster must serve each request within about ten seconds. */
enum { ATTEMPTS_MAX = 200, RETRY_MS = 50, TIMEOUT_MS = 5000 };

struct year year;

struct name year_name(const char *prefix, uint32_t number)
{
    struct name name;

    (void)snprintf(name.text, sizeof name.text, "%s-%u", prefix, number);
    return name;
}

int64_t year_now_ms(void)
{
    return (int64_t)(cluster_sim_now_ns(year.cluster) / NS_PER_MS);
}

void year_run(int64_t ms)
{
    cluster_sim_run(year.cluster, (uint64_t)ms * NS_PER_MS);
}

void year_print(const char *format, ...)
{
    int minutes = (int)(year_now_ms() / MINUTE_MS);
    va_list values;

    printf("# day %d, %02d:%02d: ", minutes / 60 / 24, minutes / 60 % 24, minutes % 60);
    va_start(values, format);
    vprintf(format, values);
    va_end(values);
    printf("\n");
    (void)fflush(stdout);
}

/* -- Routing and retries -- */

static int32_t first_running_node(void)
{
    int32_t node = 0;

    while (!cluster_sim_is_up(year.cluster, node)) {
        node++;
    }
    return node;
}

struct broker_shard *year_broker(void)
{
    return cluster_sim_broker(year.cluster, first_running_node(), 0);
}

const struct view_topic *year_topic(const char *name)
{
    for (int attempt = 0;; attempt++) {
        const struct view_topic *topic =
            view_topic_by_name(service_metadata(year_broker()), bytes_of_text(name));
        if (topic) {
            return topic;
        }
        CHECK(attempt < ATTEMPTS_MAX);
        year_run(RETRY_MS);
    }
}

static enum pyr_err error_of(struct wire_message *response)
{
    return *(enum pyr_err *)wire_field_find(response, "error", WIRE_TYPE_ERROR);
}

static bool is_retriable(enum pyr_err err)
{
    return err == PYR_ERR_NOT_LEADER || err == PYR_ERR_BUSY;
}

static void fill_in_request(struct wire_message *request)
{
    uint8_t *id = wire_field_find(request, "request", WIRE_TYPE_UUID);
    uint32_t *timeout_ms = wire_field_find(request, "timeout_ms", WIRE_TYPE_U32);

    if (id) {
        put_le64(id, prng_next(&year.prng));
    }
    if (timeout_ms) {
        *timeout_ms = TIMEOUT_MS;
    }
}

struct wire_message year_try(const char *topic, int32_t partition, struct wire_message request)
{
    struct wire_message response = {0};

    fill_in_request(&request);
    for (int attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
        struct node_id node = service_metadata(year_broker())->controller;
        if (topic) {
            const struct view_partition *target = view_partition(year_topic(topic), partition);
            *(struct log_id *)wire_field_find(&request, "log", WIRE_TYPE_LOG) = target->log;
            node = view_leader(target).node;
        }
        bool is_up = node.value > 0 && cluster_sim_is_up(year.cluster, node.value - 1);
        if (is_up) {
            CHECK(cluster_sim_request(year.cluster, node.value - 1, &request,
                                      2 * NS_PER_MS * TIMEOUT_MS, &response));
        }
        if (is_up && !is_retriable(error_of(&response))) {
            break;
        }
        year_run(RETRY_MS);
    }
    CHECK(response.kind != WIRE_NO_KIND);
    return response;
}

static void check_success(struct wire_message *response)
{
    if (error_of(response) != PYR_OK) {
        const struct bytes *text = wire_field_find(response, "message", WIRE_TYPE_TEXT);
        year_print("%s has the error %d: %.*s", wire_kind_name(response->kind), error_of(response),
                   (int)text->count, (const char *)text->data);
        fail();
    }
}

struct wire_message year_ask(const char *topic, int32_t partition, struct wire_message request)
{
    struct wire_message response = year_try(topic, partition, request);

    check_success(&response);
    return response;
}

/* -- Kafka's protocol -- */

/* Return whether a Kafka request for @api has succeeded, or else wait for its next attempt. */
static bool has_succeeded(int16_t api, int16_t error, int attempt)
{
    if (error == KAFKA_NONE || error == KAFKA_MEMBER_ID_REQUIRED) {
        return true;
    }
    if (!txn_client_is_retriable(error) || attempt == ATTEMPTS_MAX) {
        year_print("a request for Kafka's API %d has failed with the error %d", api, error);
        fail();
    }
    year_run(RETRY_MS);
    return false;
}

const struct sim_txn_response *year_ask_txn(struct sim_txn_request *request, int16_t api)
{
    struct txn_client *client = &year.txn_client;
    int attempt = 0;

    request->api = api;
    do {
        for (txn_client_send(client, request); client->is_busy; txn_client_poll(client)) {
            year_run(1);
        }
    } while (!has_succeeded(api, client->response.error, attempt++));
    if (client->response.producer >= 0) {
        request->producer = client->response.producer;
        request->epoch = client->response.epoch;
    }
    return &client->response;
}

const struct sim_member_response *year_ask_member(struct sim_member_request request)
{
    struct member_client *client = &year.member_client;
    int attempt = 0;

    do {
        for (member_client_send(client, &request); client->is_busy; member_client_poll(client)) {
            year_run(1);
        }
    } while (!has_succeeded(request.api, client->response.error, attempt++));
    return &client->response;
}

/* -- Topics, records and tables -- */

void year_create_topic(const char *name, const char *settings)
{
    struct wire_config_change configs[SIM_SETTINGS_MAX];
    const struct wire_message request = {
        .kind = WIRE_TOPIC_CREATE,
        .as.topic_create = {.name = bytes_of_text(name),
                            .partition_count = 1,
                            .configs = configs,
                            .config_count = sim_parse_settings(settings, configs)}};

    (void)year_ask(nullptr, 0, request);
}

struct wire_message year_produce_request(const char *key,
                                         const char *value,
                                         const struct batch_identity *identity)
{
    static uint8_t memory[BLOCK_BYTES];
    /* The client runs on the machine of a node, and shares its clock. */
    struct record record = {.timestamp = io_now_wall_ms(io_loop_io(broker_loop(year_broker()))),
                            .key = bytes_of_text(key)};
    struct builder builder;

    if (value) {
        record.value = bytes_of_text(value);
    }
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    return (struct wire_message){.kind = WIRE_PRODUCE,
                                 .payload = {memory, builder_seal(&builder, identity).count},
                                 .as.produce = {.acks = ACKS_ALL, .token = -1, .expected_end = -1}};
}

int64_t year_produce(const char *topic, const char *key, const char *value)
{
    const struct wire_message request = year_produce_request(key, value, &BATCH_IDENTITY_NONE);

    return year_ask(topic, 0, request).as.produce_response.offset;
}

static struct wire_message fetch_one_batch(const char *topic, int64_t offset)
{
    const struct wire_message request = {.kind = WIRE_FETCH,
                                         .as.fetch = {.offset = offset,
                                                      .bytes_max = 1,
                                                      .cleaned_to = INT64_MAX,
                                                      .level = WIRE_LEVEL_LEADER}};

    return year_try(topic, 0, request);
}

static void visit_records(struct bytes batches, void (*on_record)(const struct record_view *record))
{
    for (struct batch_iter batch = {.rest = batches}; batch_iter_next(&batch);) {
        struct record_iter records;
        struct record_view record;
        record_iter_init(&records, &batch.header, batch_records(batch.data, &batch.header));
        while (record_iter_next(&records, &record)) {
            on_record(&record);
        }
    }
}

int64_t year_consume(const char *topic,
                     int64_t offset,
                     void (*on_record)(const struct record_view *record))
{
    for (int64_t end = INT64_MAX; offset < end;) {
        struct wire_message response = fetch_one_batch(topic, offset);
        check_success(&response);
        visit_records(response.payload, on_record);
        offset = response.as.fetch_response.offset_next;
        end = response.as.fetch_response.offset_committed;
    }
    return offset;
}

bool year_has_record(const char *topic, int64_t offset)
{
    struct wire_message response = fetch_one_batch(topic, offset);
    struct batch_iter batch = {.rest = response.payload};

    if (offset < response.as.fetch_response.offset_start) {
        return false;
    }
    check_success(&response);
    return batch_iter_next(&batch) && batch.header.base_offset == offset &&
           batch.header.record_count == 1;
}

int64_t year_producer_id(void)
{
    return ask_producer_id(year.cluster, first_running_node());
}

struct wire_table_write_response year_write(const char *topic, struct wire_table_change change)
{
    const struct wire_message request = {
        .kind = WIRE_TABLE_WRITE,
        .as.table_write = {.producer = year_producer_id(), .changes = &change, .change_count = 1}};

    return year_ask(topic, 0, request).as.table_write_response;
}
