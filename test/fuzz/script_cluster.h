/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the steps of a script (script.h) on a simulated cluster, which starts with the topic t0 of
 * two partitions. Set PYRALOG_SIM_VERBOSE to print the steps, the responses and the nodes' logs.
 *
 * The name of a Kafka API sends a request, as a real client would fill it in at that point: with
 * the member id, epochs, session and sequence number from its earlier responses. The other
 * settings name fields of the request, and give an array of structs its length. A topic id is
 * written as the topic's name.
 *
 *      client=0    the connection; clients 0 and 1 use the group and the transactional id g0
 *      version=N   by default the highest
 *      seed=N      start from a random request instead (sim/cluster/kafka_fuzzer.h)
 *      run_ms=N    how long to wait for the response; with 0, requests are pipelined
 *      batch.*     the batch of a Produce request; see script_cluster_batch()
 *
 * The other verbs are:
 *
 *      connect client= node= shard=    reconnect; node 0 is the coordinator that the client found
 *      stall client=                   stop reading responses until the client's next request
 *      wait ms=                        let virtual time pass
 *      pause ms=                       suspend all nodes, which makes a long time pass quickly
 *      clock node= ms=                 step a wall clock
 *      crash node=, stop node=         restart a node after a power failure or a clean shutdown
 *      wipe node=                      restart one of several nodes with an empty disk
 *      fail_allocation node= nth=
 */
#pragma once

#include "fuzz/script.h"
#include "record/builder.h"
#include "sim/cluster/kafka_fuzzer.h"

enum { SCRIPT_TOPICS = 4, SCRIPT_PARTITIONS_MAX = 8 };

/* What a client has learned in addition to struct kafka_fuzz_client. */
struct script_client {
    bool is_transactional;
    int32_t sequence;
    int32_t share_member_epoch;
    struct kafka_acquired_records acquired; /* By the last ShareFetch that returned records. */
    uint32_t owned_count;                   /* Its KIP-848 assignment. */
    struct kafka_member_topic owned[SCRIPT_TOPICS];
    int32_t owned_partitions[SCRIPT_TOPICS][SCRIPT_PARTITIONS_MAX];
    int64_t error; /* The first error code in the last response. */
};

struct script_cluster {
    struct kafka_fuzzer fuzzer; /* The callbacks of the simulator get its address. */
    int32_t nodes;
    bool is_verbose;
    bool may_wait; /* A request had a long timeout, for which other clients may wait too. */
    uint32_t step_count;
    struct kafka_uuid topic_ids[SCRIPT_TOPICS]; /* Of t0 to t3. */
    struct script_client clients[KAFKA_FUZZ_CLIENTS];
};

/** Start the zeroed @world with @options, and create t0. */
void script_cluster_start(struct script_cluster *world, struct cluster_sim_options options);

/** Like script_next(), but also return false once @world has done enough work for one input. */
bool script_cluster_next(struct script_cluster *world,
                         struct bytes *script,
                         struct script_step *ret_step);

/** Run @step, unless its verb is unknown. */
void script_cluster_run(struct script_cluster *world, struct script_step *step);

/** Run the request @line of client 0, and return the first error code in its response, or -1. */
int64_t script_cluster_request(struct script_cluster *world, const char *line);

/** Return the 0-based node that the setting @name of @step gives by its id, or else @usual. */
int32_t script_cluster_node(const struct script_cluster *world,
                            struct script_step *step,
                            const char *name,
                            int32_t usual);

/** Stop failing allocations, and start the nodes that are down. */
void script_cluster_end_faults(struct script_cluster *world);

/** Build a batch with @identity in @region. @step may set `batch.` followed by count, key, value,
 * timestamp, producer_id, producer_epoch, sequence or transactional. Then it is damaged. */
struct bytes_mut script_cluster_batch(struct script_step *step,
                                      struct batch_identity identity,
                                      struct region *region);

/** Apply `batch.byte=POSITION|VALUE` of @step to @batches, and correct the batch's checksum. */
void script_cluster_damage(struct script_step *step, struct bytes_mut batches);

/** These implement struct script_grammar. */
void script_cluster_put_verb(struct prng *prng, struct strbuf *line);

/** Likewise. */
void script_cluster_put_setting(struct prng *prng, struct bytes verb, struct strbuf *line);

/** Append a random `batch.` setting to @line. */
void script_cluster_put_batch_setting(struct prng *prng, struct strbuf *line);
