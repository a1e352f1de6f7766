/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The connection to the source cluster of a migration.
 *
 * It uses no function of librdkafka that changes a cluster, and its clients never join a group.
 */
#pragma once

#include "admin/import/import.h"
#include "admin/kafka/librdkafka.h"

struct source {
    struct librdkafka rd;
    int timeout_ms;
    rd_kafka_conf_t *conf;
    /* The client for admin requests. It is separate, so that it sees past open transactions, and
     * does not wait behind fetches. */
    rd_kafka_t *admin;
    rd_kafka_queue_t *responses;
    rd_kafka_t *offsets; /* The client that reads group offsets; see source_open_offsets. */
    rd_kafka_queue_t *offset_responses;
    rd_kafka_t *reader;
    rd_kafka_queue_t *records;
    rd_kafka_message_t *message; /* The message that source_poll returned last. */
    struct record_header *headers;
    size_t header_capacity;
    /* The bytes received since librdkafka's fetcher threads were last woken. */
    size_t polled_bytes;

    /* The queue of librdkafka's log messages. The fields below are taken from those messages. */
    rd_kafka_queue_t *logs;
    char last_failure[200];
    /* Bit N is set if librdkafka has logged an ACL with a resource type N that it does not know. */
    uint32_t unknown_resources;
};

/* A record, or the end of the committed records of a partition. */
struct source_item {
    void *topic; /* The opaque pointer of the topic's handle; NULL if nothing has arrived. */
    int32_t partition;
    bool is_end;
    struct import_record at; /* The record. At the end of a partition, only its offset is valid. */
};

/** Connect to the source cluster's brokers at @addresses. The caller sets source->timeout_ms and
 * zeroes the rest. @path names a file of librdkafka properties, or is NULL. The caller must call
 * source_close, even after an error. */
enum pyr_err source_open(struct source *source,
                         const char *addresses,
                         const char *path,
                         struct pyr_error *reterr);

/** Open the librdkafka client that reads the offsets of all groups, unless it is open already.
 * @group becomes its group.id, without which librdkafka crashes if a coordinator has moved.
 * librdkafka looks up the coordinator of @group, which could create `__consumer_offsets` in the
 * source cluster, so @group must be a group that exists there. */
enum pyr_err source_open_offsets(struct source *source,
                                 const char *group,
                                 struct pyr_error *reterr);

/** Close the client from source_open_offsets() if it is open, so that it forgets the group
 * coordinators that it has cached. */
void source_close_offsets(struct source *source);

/** Close @source, whose topic handles and events must have been destroyed. */
void source_close(struct source *source);

/** Convert librdkafka's error @code into an error with the message "cannot read @what ...". Returns
 * PYR_OK if @code is 0, PYR_ERR_DENIED if a permission is missing, PYR_ERR_UNSUPPORTED if the
 * source has security disabled, and otherwise PYR_ERR_IO. */
enum pyr_err source_check(struct source *source,
                          rd_kafka_resp_err_t code,
                          const char *what,
                          struct pyr_error *reterr);

/** Wait on @queue for the result of the admin request that was just sent. @what describes the
 * requested data, for error messages. The caller must destroy *@ret_event. */
enum pyr_err source_await(struct source *source,
                          rd_kafka_queue_t *queue,
                          const char *what,
                          rd_kafka_event_t **ret_event,
                          struct pyr_error *reterr);

/** Ask the source cluster whether it has @topic. Returns PYR_ERR_NOT_FOUND if it does not. */
enum pyr_err source_find_topic(struct source *source, const char *topic, struct pyr_error *reterr);

/** Store the end offset of the first partition of @topic in @ret_end. */
enum pyr_err source_find_end(struct source *source,
                             const char *topic,
                             int64_t *ret_end,
                             struct pyr_error *reterr);

/** Call @visit for each record in the first partition of @topic, until its end is reached. This
 * does not disturb source_poll. */
enum pyr_err source_read_all(struct source *source,
                             const char *topic,
                             void (*visit)(void *ctx, struct bytes key, struct bytes value),
                             void *ctx,
                             struct pyr_error *reterr);

/** Wait up to @wait_ms for the next record or end of partition from the source cluster. *@ret_item
 * is valid until the next call. After an error, the caller must restart its reads, because
 * librdkafka skips a damaged batch. If the error concerns only one partition, the fields `topic`
 * and `partition` of @ret_item say which. */
enum pyr_err source_poll(struct source *source,
                         int wait_ms,
                         struct source_item *ret_item,
                         struct pyr_error *reterr);
