/* SPDX-License-Identifier: Apache-2.0 */
/*
 * town/asking - what a test wants of a town as a client: topics, and records of one of them.
 *
 * All of it is about a log called ASK_TOPIC-0, but for what has a name or a log as an argument.
 */
#ifndef SIM_CLUSTER_CLIENT_H
#define SIM_CLUSTER_CLIENT_H

#include "partition/datadir/datadir.h"
#include "record/builder.h"
#include "sim/cluster/cluster.h"

/* The topic has one partition, which is in another shard than the metadata at nodes that have
 * several. */
#define ASK_TOPIC "orders"
#define ASK_SHARD folder_shard_key(ASK_TOPIC "-0")

/** Return @string as bytes. Borrows. */
struct bytes ask_text(const char *string);

/** Ask the @nodes in turn for a change of topics, until one has carried it out or knows why not. */
enum pyr_err ask_topic(struct town *town, int32_t nodes, struct wire_message *question);

/** Create the topic @name with one partition, as request @request. */
enum pyr_err ask_create(struct town *town, int32_t nodes, const char *name, uint8_t request);

/** Delete or restore, by @kind, the topic @name. */
enum pyr_err ask_choose(struct town *town,
                        int32_t nodes,
                        enum wire_kind kind,
                        const char *name,
                        uint8_t request);

/** Find partition 0 of @name, and its leader from 0, as node @number knows it. */
bool ask_partition(struct town *town,
                   int32_t number,
                   const char *name,
                   struct log_id *ret_log,
                   int32_t *ret_leader);

/** Append one record with the value @value at node @number; return what it answers. */
struct wire_produce_answer ask_produce(struct town *town,
                                       int32_t number,
                                       const struct log_id *log,
                                       const char *value);

/** Likewise under @stamp, and only if the log ends at @expected_end, unless that is -1. */
struct wire_produce_answer ask_produce_as(struct town *town,
                                          int32_t number,
                                          const struct log_id *log,
                                          const char *value,
                                          const struct batch_stamp *stamp,
                                          int64_t expected_end);

/** Send such a record, and do not wait for what becomes of it. */
void ask_post(struct town *town, int32_t number, const struct log_id *log, const char *value);

/** Append at whoever leads; return the offset. */
int64_t ask_append(struct town *town, int32_t nodes, const struct log_id *log, const char *value);

/** Read all values of @log at node @number, joined, into @ret_text. */
void ask_read(struct town *town, int32_t number, const struct log_id *log, char *ret_text);

#endif /* SIM_CLUSTER_CLIENT_H */
