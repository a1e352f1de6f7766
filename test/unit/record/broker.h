/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Wraps librdkafka's mock broker, and sends it hand-encoded Produce and Fetch requests.
 *
 * The mock broker stores batches unchanged, so tests can inspect the raw bytes that librdkafka
 * produced, and have librdkafka consume ours. It listens on an ephemeral loopback port.
 */
#pragma once

#include <librdkafka/rdkafka.h>
#include <librdkafka/rdkafka_mock.h>

#include "base/bytes.h"

#define BROKER_TOPIC "judge"

/* A mock cluster with one broker and one partition, and a raw connection to it. */
struct broker {
    rd_kafka_t *owner;
    rd_kafka_mock_cluster_t *cluster;
    const char *address; /* "127.0.0.1:port". */
    int socket;
    int32_t correlation_id;
};

/** Start a broker. */
struct broker broker_start(void);

/** Stop @broker. */
void broker_stop(struct broker *broker);

/** Create a librdkafka client for @broker, with the extra setting @name = @value unless @name is
 * NULL. The caller must free it with rd_kafka_destroy. */
rd_kafka_t *broker_client(const struct broker *broker,
                          rd_kafka_type_t type,
                          const char *name,
                          const char *value);

/** Send @batch in a Produce v7 request, and return its assigned base offset. */
int64_t broker_produce(struct broker *broker, struct bytes batch);

/** Send a Fetch v11 request for @offset, and return the raw batches, which may be empty. The caller
 * must free them. */
struct bytes_mut broker_fetch(struct broker *broker, int64_t offset);
