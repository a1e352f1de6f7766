/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster/kafka_client.h"

#include <stdio.h>

static void on_frame(void *ctx, struct bytes frame)
{
    struct kafka_client *client = ctx;
    ASSERT(client->pending_count > 0);

    struct kafka_header header = client->pending[0];
    client->pending_count--;
    memmove(client->pending, client->pending + 1, client->pending_count * sizeof header);
    union kafka_response response;
    struct pyr_error error;
    enum pyr_err err = kafka_decode_response(frame, &header, &client->region, &response, &error);
    if (err != PYR_OK) {
        (void)fprintf(stderr, "# the response to %s v%d: %s\n", kafka_api_of(header.key)->name,
                      header.version, error.message);
    }
    ASSERT(err == PYR_OK); /* KAF-1 */
    client->on_response(client->ctx, &header, &response);
    region_clear(&client->region);
}

static void on_close(void *ctx)
{
    struct kafka_client *client = ctx;
    client->connection = nullptr;
    client->pending_count = 0;
    client->on_close(client->ctx);
}

bool kafka_client_connect(struct kafka_client *client,
                          struct cluster_sim *cluster,
                          int32_t number,
                          uint32_t shard)
{
    ASSERT(!client->connection);

    if (!client->region.io) { /* The client's memory must outlive every node. */
        const struct io_options options = {.backend = IO_BACKEND_POSIX, .without_jobs = true};
        enum pyr_err err = io_create(&options, &client->region.io, nullptr);
        ASSERT(err == PYR_OK);
        client->region.bytes_max = SIZE_MAX;
    }
    const struct cluster_sim_client end = {&protocol_kafka, shard, on_frame, on_close, client};
    client->connection = cluster_sim_connect(cluster, number, &end);
    return client->connection != nullptr;
}

void kafka_client_disconnect(struct kafka_client *client)
{
    if (client->connection) {
        cluster_sim_disconnect(client->connection);
    }
    client->connection = nullptr;
    client->pending_count = 0;
}

void kafka_client_send(struct kafka_client *client,
                       int16_t key,
                       int16_t version,
                       const union kafka_request *request)
{
    ASSERT(client->connection && client->pending_count < KAFKA_CLIENT_PENDING_MAX);

    const struct kafka_header header = {key, version, client->request_count++,
                                        bytes_of_text("sim")};
    struct kafka_frame frame = {0};
    enum pyr_err err = kafka_encode_request(&header, request, &client->region, &frame, nullptr);
    ASSERT(err == PYR_OK && frame.piece_count == 1);
    cluster_sim_send(client->connection, frame.pieces[0]);
    if (key != KAFKA_API_Produce || request->produce.acks != 0) {
        client->pending[client->pending_count++] = header;
    }
    region_clear(&client->region);
}

void kafka_client_deinit(struct kafka_client *client)
{
    region_clear(&client->region);
    io_destroy(client->region.io);
}
