/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulated cluster with an object store and one topic, for directed tests of tiered storage.
 *
 * The topic is txn_client.h's SIM_TXN_LEFT, so that client can write and read it too. Functions
 * fail the test if something unexpected happens.
 */
#pragma once

#include "node/shard/hosted_partition.h"
#include "sim/cluster/check_bucket.h"
#include "sim/cluster/client.h"
#include "tier/host/tier.h"

#define TIERED_TOPIC "topic_left"

/* With these settings, only the active segment stays on the disks. */
#define TIERED_SETTINGS "remote.storage.enable=true local.retention.bytes=1 segment.bytes=4096"

struct tiered {
    struct cluster_sim *cluster;
    struct sim_store *store;
    int32_t nodes;
    struct log_id log; /* Partition 0, and its shard key. */
    uint32_t key;
    int64_t end;          /* The end of the last acknowledged record. */
    int64_t date_ms;      /* Added to the timestamp of each new record. */
    uint32_t value_bytes; /* Of each record; 200 at first. */
    bool is_damaged;      /* Set this to turn the checker off. */
    bool owns_store;
    uint8_t request_count;
    struct bucket_checker checker;
};

/** Form a cluster without topics. Zeroed @options select three nodes, a new store, objects of
 * 4 KiB, an upload interval of one second, and three entries per page. */
struct tiered *tiered_start(struct cluster_sim_options options);

/** Run bucket_check(), and free @fixture. */
void tiered_stop(struct tiered *fixture);

/** Create the topic with @settings, which are "name=value" pairs separated by spaces. */
enum pyr_err tiered_create(struct tiered *fixture, uint32_t partitions, const char *settings);

/** Change some @settings of the topic, and give the change a second to spread. */
enum pyr_err tiered_alter(struct tiered *fixture, const char *settings);

/** Run the cluster for @ms, with bucket_check() every 10 ms. */
void tiered_run(struct tiered *fixture, uint64_t ms);

/** Return the replica on node @number, or NULL. */
struct hosted_partition *tiered_replica(const struct tiered *fixture, int32_t number);

/** Wait for a leader, and return the one with the highest epoch. */
int32_t tiered_leader(struct tiered *fixture);

/** Return the status of the leader, whose topic must be tiered. */
struct tier_status tiered_status(struct tiered *fixture);

/** Send the partition's @request to node @number. The response is valid until the next request. */
struct wire_message tiered_ask(struct tiered *fixture, int32_t number, struct wire_message request);

/** Produce up to @count batches of one record, and return the first error. Each record's timestamp
 * is its offset plus one, provided that `end` is right. */
enum pyr_err tiered_produce(struct tiered *fixture, int count);

/** Delete the records before @offset. */
enum pyr_err tiered_trim(struct tiered *fixture, int64_t offset);

/** Fetch once from node @number. */
struct wire_message tiered_fetch(struct tiered *fixture, int32_t number, int64_t offset);

/** Check that node @number returns what tiered_produce() wrote, from @offset to `end`. */
void tiered_check_records(struct tiered *fixture, int32_t number, int64_t offset);
