/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster/client.h"

#include "base/time_units.h"
#include "lib/case.h"
#include "record/builder.h"
#include "record/iterator.h"

struct bytes ask_text(const char *string)
{
    return (struct bytes){(const uint8_t *)string, strlen(string)};
}

/* Send a topic change to node @number, if it is up. */
static enum pyr_err topic_try(struct cluster_sim *cluster,
                              int32_t number,
                              struct wire_message *message)
{
    struct wire_message response;
    bool is_answered = cluster_sim_is_up(cluster, number) &&
                       cluster_sim_request(cluster, number, message, 6 * NS_PER_S, &response);
    if (is_answered && message->kind == WIRE_NODE_ADD) {
        return response.as.node_add_response.error;
    }
    return is_answered ? response.as.topic_response.error : PYR_ERR_BUSY;
}

enum pyr_err ask_topic_change(struct cluster_sim *cluster,
                              int32_t nodes,
                              struct wire_message *request)
{
    enum pyr_err err = PYR_ERR_BUSY;
    for (int32_t tries = 0; tries < 100 * nodes; tries++) {
        err = topic_try(cluster, tries % nodes, request);
        if (err != PYR_ERR_NOT_LEADER && err != PYR_ERR_BUSY && err != PYR_ERR_TIMEOUT) {
            break;
        }
        cluster_sim_run(cluster, 100 * NS_PER_MS);
    }
    return err;
}

enum pyr_err ask_create(struct cluster_sim *cluster,
                        int32_t nodes,
                        const char *name,
                        uint8_t request)
{
    struct wire_message message = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{request}},
                                                       .name = ask_text(name),
                                                       .partition_count = 1,
                                                       .timeout_ms = 5000}};
    return ask_topic_change(cluster, nodes, &message);
}

enum pyr_err ask_delete_or_restore(struct cluster_sim *cluster,
                                   int32_t nodes,
                                   enum wire_kind kind,
                                   const char *name,
                                   uint8_t request)
{
    struct wire_message message = {
        .kind = kind,
        .as.topic_selector = {.request = {{request}}, .name = ask_text(name), .timeout_ms = 5000}};
    return ask_topic_change(cluster, nodes, &message);
}

bool ask_partition(struct cluster_sim *cluster,
                   int32_t number,
                   const char *name,
                   struct log_id *ret_log,
                   int32_t *ret_leader)
{
    struct wire_topic_name names[1] = {{.name = ask_text(name)}};
    struct wire_message message = {.kind = WIRE_METADATA,
                                   .as.metadata = {.topics = names, .topic_count = 1}};
    struct wire_message response;
    if (!cluster_sim_request(cluster, number, &message, NS_PER_S, &response) ||
        response.as.metadata_response.topic_count != 1 ||
        response.as.metadata_response.topics[0].partition_count == 0) {
        return false;
    }
    *ret_log = response.as.metadata_response.topics[0].partitions[0].log;
    *ret_leader = response.as.metadata_response.topics[0].partitions[0].leader.value - 1;
    return true;
}

int64_t ask_producer_id(struct cluster_sim *cluster, int32_t number)
{
    struct wire_message response = {.as.producer_id_response.error = PYR_ERR_BUSY};
    for (int32_t tries = 0; tries < 1000 && response.as.producer_id_response.error; tries++) {
        struct wire_message request = {.kind = WIRE_PRODUCER_ID, .as.producer_id.producer = -1};
        cluster_sim_run(cluster, tries > 0 ? 20 * NS_PER_MS : 0);
        CHECK(cluster_sim_request(cluster, number, &request, NS_PER_S, &response));
    }
    CHECK_INT(response.as.producer_id_response.error, PYR_OK);
    return response.as.producer_id_response.producer;
}

/* Return a produce request for one record, building its batch in @memory. */
static struct wire_message produce_of(const struct log_id *log,
                                      const char *value,
                                      const struct batch_identity *stamp,
                                      struct bytes_mut memory)
{
    struct builder builder;
    builder_init(&builder, memory);
    const struct record record = {.timestamp = 1, .value = ask_text(value)};
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    struct bytes_mut batch = builder_seal(&builder, stamp);
    return (struct wire_message){.kind = WIRE_PRODUCE,
                                 .shard = ASK_SHARD,
                                 .payload = {batch.data, batch.count},
                                 .as.produce = {.log = *log,
                                                .acks = 2,
                                                .timeout_ms = 5000,
                                                .token = -1,
                                                .expected_end = -1}};
}

struct wire_produce_response ask_produce_as(struct cluster_sim *cluster,
                                            int32_t number,
                                            const struct log_id *log,
                                            const char *value,
                                            const struct batch_identity *stamp,
                                            int64_t expected_end)
{
    static uint8_t memory[256 * KIB];
    struct wire_message message =
        produce_of(log, value, stamp, (struct bytes_mut){memory, sizeof memory});
    struct wire_message response;
    message.as.produce.expected_end = expected_end;
    if (!cluster_sim_request(cluster, number, &message, 6 * NS_PER_S, &response)) {
        return (struct wire_produce_response){.error = PYR_ERR_TIMEOUT};
    }
    return response.as.produce_response;
}

struct wire_produce_response ask_produce(struct cluster_sim *cluster,
                                         int32_t number,
                                         const struct log_id *log,
                                         const char *value)
{
    return ask_produce_as(cluster, number, log, value, &BATCH_IDENTITY_NONE, -1);
}

void ask_post(struct cluster_sim *cluster,
              int32_t number,
              const struct log_id *log,
              const char *value)
{
    uint8_t memory[256];
    struct wire_message message =
        produce_of(log, value, &BATCH_IDENTITY_NONE, (struct bytes_mut){memory, sizeof memory});
    message.correlation = CLUSTER_SIM_POSTED;
    cluster_sim_post(cluster, number, &message);
}

int64_t ask_append(struct cluster_sim *cluster,
                   int32_t nodes,
                   const struct log_id *log,
                   const char *value)
{
    struct wire_produce_response response = {.error = PYR_ERR_BUSY, .offset = -1};
    for (int32_t tries = 0; response.error != PYR_OK && tries < 100 * nodes; tries++) {
        if (cluster_sim_is_up(cluster, tries % nodes)) {
            response = ask_produce(cluster, tries % nodes, log, value);
        }
        cluster_sim_run(cluster, response.error == PYR_OK ? 0 : 50 * NS_PER_MS);
    }
    CHECK(response.error != PYR_OK || response.replicas_durable >= (nodes > 1 ? 2U : 1U));
    return response.offset;
}

/* Append the record values of @batch to @text, and return the batch's end offset. */
static int64_t batch_read(struct bytes batch, size_t *ret_bytes, char *text)
{
    struct batch_header header;
    struct record_iter walk;
    struct record_view record;
    size_t used = strlen(text);
    CHECK_INT(batch_header_read(batch, &header, nullptr), PYR_OK);
    record_iter_init(&walk, &header, batch_records(batch, &header));
    while (!batch_is_control(&header) && record_iter_next(&walk, &record)) {
        memcpy(text + used, record.value.data, record.value.count);
        used += record.value.count;
    }
    text[used] = '\0';
    *ret_bytes = header.bytes;
    return batch_offset_end(&header);
}

void ask_read(struct cluster_sim *cluster, int32_t number, const struct log_id *log, char *ret_text)
{
    int64_t offset = 0;
    int64_t committed = 1;
    ret_text[0] = '\0';
    while (offset < committed) {
        struct wire_message message = {
            .kind = WIRE_FETCH,
            .shard = ASK_SHARD,
            .as.fetch = {.log = *log, .offset = offset, .bytes_max = 65536}};
        struct wire_message response;
        CHECK(cluster_sim_request(cluster, number, &message, NS_PER_S, &response));
        CHECK_INT(response.as.fetch_response.error, PYR_OK);
        committed = response.as.fetch_response.offset_committed;
        struct bytes rest = response.payload;
        while (rest.count > 0) {
            size_t bytes = 0;
            offset = batch_read(rest, &bytes, ret_text);
            rest = (struct bytes){rest.data + bytes, rest.count - bytes};
        }
    }
}
