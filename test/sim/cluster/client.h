/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Client helpers for tests on a simulated cluster: manage topics, produce and fetch.
 *
 * Functions use partition 0 of ASK_TOPIC unless they take a topic name or a log.
 */
#pragma once

#include "partition/datadir/datadir.h"
#include "record/builder.h"
#include "sim/cluster/cluster.h"

/* A single-partition topic. On nodes with several shards, it is not on the metadata shard. */
#define ASK_TOPIC "orders"
#define ASK_SHARD dir_shard_key(ASK_TOPIC "-0")

/** Return a view of @string, without copying it. */
struct bytes ask_text(const char *string);

/** Send a topic change to each of the @nodes in turn, until one applies or definitely rejects
 * it. */
enum pyr_err ask_topic_change(struct cluster_sim *cluster,
                              int32_t nodes,
                              struct wire_message *request);

/** Create the topic @name with one partition, using the request ID @request. */
enum pyr_err ask_create(struct cluster_sim *cluster,
                        int32_t nodes,
                        const char *name,
                        uint8_t request);

/** Delete or restore the topic @name, depending on @kind. */
enum pyr_err ask_delete_or_restore(struct cluster_sim *cluster,
                                   int32_t nodes,
                                   enum wire_kind kind,
                                   const char *name,
                                   uint8_t request);

/** Look up partition 0 of @name and its leader (0-based) on node @number. */
bool ask_partition(struct cluster_sim *cluster,
                   int32_t number,
                   const char *name,
                   struct log_id *ret_log,
                   int32_t *ret_leader);

/** Get a new producer ID from node @number, waiting until it has one. */
int64_t ask_producer_id(struct cluster_sim *cluster, int32_t number);

/** Produce one record with @value to node @number, and return the response. */
struct wire_produce_response ask_produce(struct cluster_sim *cluster,
                                         int32_t number,
                                         const struct log_id *log,
                                         const char *value);

/** Produce like ask_produce(), with @stamp, and only if the log ends at @expected_end (-1: any). */
struct wire_produce_response ask_produce_as(struct cluster_sim *cluster,
                                            int32_t number,
                                            const struct log_id *log,
                                            const char *value,
                                            const struct batch_identity *stamp,
                                            int64_t expected_end);

/** Produce one record without waiting for the response. */
void ask_post(struct cluster_sim *cluster,
              int32_t number,
              const struct log_id *log,
              const char *value);

/** Produce one record to the current leader, and return its offset. */
int64_t ask_append(struct cluster_sim *cluster,
                   int32_t nodes,
                   const struct log_id *log,
                   const char *value);

/** Fetch all values of @log from node @number and concatenate them into @ret_text. */
void ask_read(struct cluster_sim *cluster,
              int32_t number,
              const struct log_id *log,
              char *ret_text);
