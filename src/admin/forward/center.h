/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The forwarder's connection to the center, the Kafka cluster that receives the records. It uses
 * one idempotent or transactional producer of librdkafka at a time.
 *
 * A producer is not repaired after a failure. The caller closes it, and opens a new one.
 *
 * Threads: one. librdkafka's own threads only add to `sent_bytes`.
 */
#pragma once

#include <stdatomic.h>

#include "admin/forward/forward.h"
#include "admin/kafka/librdkafka.h"
#include "record/iterator.h"

enum { CENTER_ID_BYTES = 128 };

/* Called for each record that center_send has accepted. @code is 0 if the center has stored the
 * record, and @offset is then its offset there. */
typedef void center_delivery_fn(void *ctx, void *tag, rd_kafka_resp_err_t code, int64_t offset);

struct center {
    struct librdkafka rd;
    const struct forward_options *options;
    center_delivery_fn *on_delivery;
    void *ctx;
    rd_kafka_conf_t *conf; /* The properties that all clients share. */
    /* The transactional id. It also names the consumer group in which the forwarder records which
     * transaction committed last. */
    char id[CENTER_ID_BYTES];
    uint32_t batch_bytes; /* Replaces the property batch.size, unless it is 0. */
    _Atomic uint64_t sent_bytes;

    /* These are NULL or empty while no producer is open. */
    rd_kafka_t *producer;
    rd_kafka_queue_t *events;
    char last_failure[400]; /* Why a connection has failed, according to librdkafka's log. */
};

/* A record for center_send, which appends the `extra_headers` to the record's own. */
struct center_record {
    struct record_view view;
    struct record_header extra_headers[2];
    /* Replacement values for the record headers that hold the key's and the value's schema id. A
     * null element leaves its header unchanged. */
    struct bytes schema_headers[2];
};

/** Load librdkafka, and read the client properties for the target cluster. The caller sets
 * `options`, `on_delivery` and `ctx` of @center, and zeroes the rest. It must call center_deinit,
 * even after an error. */
enum pyr_err center_init(struct center *center, struct pyr_error *reterr);

/** Free @center, whose producer must be closed. */
void center_deinit(struct center *center);

/** Create the producer for the target cluster, without waiting for a connection. Returns
 * PYR_ERR_FAILED if a file that the client properties name has become unusable. */
enum pyr_err center_open(struct center *center, struct pyr_error *reterr);

/** Fail all records that are not acknowledged yet. center_poll then passes them to the delivery
 * callback. */
void center_purge(struct center *center);

/** Close the producer, if it is open. Its topic handles must have been destroyed. */
void center_close(struct center *center);

/** Wait up to @timeout_ms until a broker of the target cluster responds, and copy that cluster's id
 * to @ret_cluster_id. */
enum pyr_err center_reach(struct center *center,
                          int timeout_ms,
                          struct strbuf *ret_cluster_id,
                          struct pyr_error *reterr);

/** Call the delivery callback for each record that has been acknowledged or has failed. Waits up to
 * @wait_ms for the first event. */
void center_poll(struct center *center, int wait_ms);

/** Return whether the error @code means that the target cluster rejects particular records or a
 * topic, and would accept others. */
bool center_is_refusal(rd_kafka_resp_err_t code);

/** Convert librdkafka's error @code into an error with the message "cannot @action ...". Returns
 * PYR_OK if @code is 0, PYR_ERR_DENIED if the target cluster has rejected the request,
 * PYR_ERR_TIMEOUT if it does not respond, and otherwise PYR_ERR_IO. */
enum pyr_err center_check(struct center *center,
                          rd_kafka_resp_err_t code,
                          const char *action,
                          struct pyr_error *reterr);

/** Like center_check, for an @error object, which may be NULL and is destroyed. */
enum pyr_err center_check_error(struct center *center,
                                rd_kafka_error_t *error,
                                const char *action,
                                struct pyr_error *reterr);

/* A topic in the target cluster. */
struct center_topic {
    char name[2 * (TOPIC_NAME_BYTES_MAX + 1)];
    rd_kafka_topic_t *handle; /* NULL until center_open_topic has succeeded with this producer. */
    /* The topic's number of partitions. Until the topic is opened, this is the number with which to
     * create it. */
    uint32_t partition_count;
    bool is_compacted; /* Whether to create the topic as a compacted one. */
    /* For the caller's use: the number of unacknowledged records in each partition. */
    uint32_t *in_flight;
};

/** Look up @topic in the target cluster, and create it there if it does not exist. The errors are
 * those of center_check. */
enum pyr_err center_open_topic(struct center *center,
                               struct center_topic *topic,
                               struct pyr_error *reterr);

/** Destroy the handle of @topic, if it has one. */
void center_close_topic(struct center *center, struct center_topic *topic);

/** Queue a copy of @record for @partition of @topic. The errors are those of center_check. */
enum pyr_err center_send(struct center *center,
                         const struct center_topic *topic,
                         int32_t partition,
                         const struct center_record *record,
                         void *tag,
                         struct pyr_error *reterr);

/** Return the maximum size of a batch that the producer sends to the target cluster. */
uint32_t center_batch_bytes(const struct center *center);

/** Send the queued records now, instead of waiting for more. This takes a millisecond. */
void center_hurry(struct center *center);

/** Halve the batch size, because the target cluster has rejected a batch as too large. This takes
 * effect when the next producer is opened. */
void center_halve_batches(struct center *center);

/** Fill @partitions with the offsets and metadata that the forwarder's group (center->id) has
 * committed in the target cluster. */
enum pyr_err center_read_offsets(struct center *center,
                                 rd_kafka_topic_partition_list_t *partitions,
                                 struct pyr_error *reterr);

/* How long a request to the center may take, including the handshakes of a new connection. */
enum { CENTER_CALL_MS = 20000 };
