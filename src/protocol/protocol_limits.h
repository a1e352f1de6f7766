/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of src/protocol, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"

/* How long a request waits for this node's metadata to become current. */
#define KAFKA_METADATA_WAIT_MS 1000

/* How long a listing of new partitions waits for their first leaders. */
#define KAFKA_FIRST_LEADER_WAIT_MS 2000

/* How many topics one Metadata request may create, and how long it waits for their leaders. */
#define KAFKA_AUTO_CREATE_TOPICS_MAX 100
#define KAFKA_AUTO_CREATE_MS         5000

/* The largest request, without its size field. Kafka's default is 100 MiB. */
#define KAFKA_REQUEST_BYTES_MAX ((int32_t)FRAME_FIELDS_BYTES_MAX)
/* A larger Produce request, up to this size, is read without the batches that do not fit, so that
 * its client gets an error for each of them. */
#define KAFKA_PRODUCE_BYTES_MAX (256 << 20)

/* Kafka's default for connections.max.idle.ms. */
#define KAFKA_IDLE_MS 600000

/* Maximum number of partitions in a DescribeTopicPartitions response, as in Kafka. */
#define KAFKA_PAGE_PARTITIONS_MAX 2000

/* Array elements in one request: enough to name every topic and partition of a cluster. */
#define KAFKA_ELEMENTS_MAX 262144

/* A connection starts no further request while more than this much of its responses is unsent. */
#define KAFKA_UNSENT_BYTES_MAX ((size_t)(256 * KIB))

/* Concurrent HTTP connections, and the memory of each for request headers. Bodies are counted
 * separately. */
#define HTTP_CONNECTIONS_MAX      128
#define HTTP_CONNECTION_BYTES_MAX (32 * KIB)

/* The size up to which an HTTP body is always allowed, and the size of the largest. Metrics for
 * 10,000 partitions take 8 MiB. */
#define HTTP_PAGE_BYTES_MIN ((size_t)(32 * KIB))
#define HTTP_PAGE_BYTES_MAX ((size_t)(32 * MIB))
