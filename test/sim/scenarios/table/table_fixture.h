/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulated cluster with one served table, and requests to it in the native protocol.
 */
#pragma once

#include "sim/cluster/client.h"
#include "table/host/table.h"

enum { NODES = 3, TEXT_BYTES = 256, LARGE_BYTES = 60000, RUN_KEYS = 1000 };

struct world {
    struct cluster_sim *cluster;
    int32_t leader;
    struct log_id log;
    struct sim_settings settings;
    struct wire_table_write next; /* The producer fields of the next write. */
    uint8_t request;
    char text[TEXT_BYTES];
    int snapshots_ignored; /* Counts of messages in the nodes' logs. */
    int snapshots_failed;
};

/** Run the simulation for @ms. */
void run_ms(struct world *world, uint64_t ms);

/** Return the replica of the table on node @number. */
struct hosted_partition *hosted_on(struct world *world, int32_t number);

/** Let the cluster settle, and look up the leader on node @number. */
void settle(struct world *world, int32_t number);

/** Create the topic @name with one partition. */
void create(struct world *world, const char *name, struct sim_settings settings);

/** Start a cluster with a topic that has @settings, and is a table unless they say otherwise. */
void world_begin(struct world *world, struct sim_settings settings);

/** Give the topic the settings in @world. */
void alter(struct world *world);

/** Send @request to node @number, and return its response. */
struct wire_message ask(struct world *world, int32_t number, struct wire_message request);

/** Return a change that sets @key to @value. */
struct wire_table_change put_of(const char *key, const char *value);

/** Return a change that adds @amount to the counter @key. */
struct wire_table_change add_of(const char *key, int64_t amount);

/** Send @change to the leader with the producer fields and read set of @args. */
struct wire_table_write_response attempt(struct world *world,
                                         struct wire_table_write args,
                                         struct wire_table_change change);

/** Send @change with the producer's next sequence number. */
struct wire_table_write_response apply(struct world *world, struct wire_table_change change);

/** Set @key to @value, which must succeed, and return its version. */
int64_t put(struct world *world, const char *key, const char *value);

/** Append @batch as an ordinary producer does, and wait only for the leader's memory. */
struct wire_produce_response produce_batch(struct world *world, struct bytes_mut batch);

/** Append one record as an ordinary producer does. */
void produce(struct world *world, const char *key, struct bytes value);

/** Produce one batch that gives @value to RUN_KEYS keys, which are numbered from @first. */
enum pyr_err produce_run(struct world *world,
                         int first,
                         struct bytes value,
                         const struct batch_identity *identity);

/** Return a query of the table at the consistency @level. */
struct wire_table_query query_of(const struct world *world, uint8_t level);

/** Read @key on node @number. */
struct wire_table_entries lookup(struct world *world,
                                 int32_t number,
                                 struct wire_table_query query,
                                 const char *key);

/** Return the entries of @page as "key=value@version ...". */
const char *text_of(struct world *world, struct wire_table_entries page);

/** Read @key on node @number, and return the result as text_of does. */
const char *get(struct world *world, int32_t number, uint8_t level, const char *key);

/** Return one page of a scan on node @number. */
struct wire_table_entries scan(struct world *world, int32_t number, struct wire_table_scan args);

/** Return the first page of the table on node @number as text_of does. */
const char *contents(struct world *world, int32_t number);

/** Return the statistics of the table on node @number. */
struct wire_table_stat_response stat_of(struct world *world, int32_t number);

/** Cut node @number off from the others, or connect it again. */
void isolate(struct world *world, int32_t number, bool is_cut);

/** Crash and restart all nodes, and wait for a leader. */
void restart_all(struct world *world);
