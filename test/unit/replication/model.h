/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A model cluster for testing the consensus core. The core is real; storage and network are arrays.
 *
 * A record is a single number. Each node has an in-memory log, a disk image that survives crashes,
 * and a WAL queue of operations that become durable in order. The network is an unordered pool of
 * messages, each of which may be delivered next, twice or never. One seed determines the whole run.
 * These properties are checked at every step:
 *
 *   - A committed offset holds the same record on every replica.
 *   - A new leader has all committed records, and no epoch has two leaders.
 *   - When a leader commits, W voters of each configuration have the record on disk.
 *   - No replica is asked to truncate committed records.
 *   - No leader is elected while another holds a lease.
 *   - The fast path and the general path of a step give the same result.
 *   - Every lease, barrier or quorum read sees all that was committed before it began.
 *
 * A violation fails the test and reports the seed.
 */
#pragma once

#include "base/prng.h"
#include "replication/quorum_read.h"

#define MODEL_TIMEOUT_NS UINT64_C(1000000)

enum {
    MODEL_NODES_MAX = 5,
    MODEL_OFFSETS_MAX = 512,
    MODEL_MESSAGES_MAX = 512,
    MODEL_OPS_MAX = 512,
    MODEL_BATCH_MAX = 4,
    MODEL_EPOCHS_MAX = 128,
    MODEL_QUEUED_MAX = 64,
    MODEL_READS_MAX = 8,
    MODEL_CONFIGS_MAX = 256,
    MODEL_CONFIG_VALUE = 1000000, /* Records with this value or higher are configurations. */
};

/* The probability of each event, per thousand steps. The remaining steps deliver messages. */
struct model_weights {
    uint32_t time;
    uint32_t propose;
    uint32_t flush;
    uint32_t restart; /* Restart a node that is down. */
    uint32_t lose;
    uint32_t repeat;
    uint32_t crash;
    uint32_t crash_after_promise; /* Crash a node that has just promised an epoch. */
    uint32_t crash_leader;
    uint32_t break_link; /* Break a link in one direction. */
    uint32_t heal;
    uint32_t transfer;
    uint32_t read;
    uint32_t change;
};

/* Statistics of a run. */
struct model_counts {
    uint64_t steps;
    uint64_t commits; /* Distinct committed records. */
    uint64_t elections;
    uint64_t truncations;
    uint64_t crashes;
    uint64_t rivals;   /* Elections won while another node still considered itself leader. */
    uint64_t leases;   /* Times that a leader was found to hold a lease. */
    uint64_t reads;    /* Completed reads. */
    uint64_t barriers; /* Completed reads that used a read barrier. */
    uint64_t changes;  /* Membership changes started. */
    uint64_t changes_ended;
    uint64_t stops;
};

struct model_record {
    int32_t epoch;
    uint32_t value;
};

struct model_log {
    struct model_record records[MODEL_OFFSETS_MAX];
    int64_t offset_end;
    int32_t promised_epoch;
};

enum model_op_kind { MODEL_OP_PROMISE, MODEL_OP_TRUNCATE, MODEL_OP_APPEND };

/* One WAL entry. */
struct model_op {
    enum model_op_kind kind;
    int64_t offset;
    struct model_record record;
};

struct model_node {
    struct consensus consensus;
    struct epoch_row rows[MODEL_OFFSETS_MAX];
    struct consensus_progress progress[MODEL_NODES_MAX];
    struct model_log log;
    struct model_log image;
    struct model_op ops[MODEL_OPS_MAX];
    uint32_t op_count;
    int32_t config_index; /* The configuration that the core is using. */
    int64_t config_end;   /* Its end offset in the log. */
    bool is_up;
    uint64_t starts;
};

/* A copy of a node's consensus state that always takes the general path; see model_twin.c. */
struct model_twin {
    struct consensus consensus;
    struct epoch_row rows[MODEL_OFFSETS_MAX];
    struct consensus_progress progress[MODEL_NODES_MAX];
    struct replica_effect effects[CONSENSUS_EFFECTS_MAX];
};

enum model_kind { MODEL_MESSAGE, MODEL_HEARTBEAT, MODEL_CONFIRM };

struct model_message {
    enum model_kind kind;
    uint64_t number; /* Increases in send order. */
    int32_t from;
    int32_t to;
    struct consensus_envelope envelope;
    struct consensus_message message;
    struct model_record records[MODEL_BATCH_MAX];
    int32_t epoch;
    int64_t committed;
    uint64_t sent_ns;
};

/* A configuration that was appended. A joint one has the target `next`. */
struct model_config {
    struct quorum_config config;
    struct quorum_config next;
    bool is_joint;
};

/* A read in progress. */
struct model_read {
    int32_t number; /* The node that serves it. */
    bool is_barrier;
    uint64_t since_ns;
    struct quorum_read quorum;
    int64_t committed_at_start; /* The highest offset committed anywhere when it began. */
};

/* An event queued as a consequence of a step's effects. */
struct model_queued_event {
    int32_t number;
    int32_t peer; /* SENT: the destination node. */
    struct consensus_event event;
};

struct model {
    uint64_t seed;
    struct prng prng;
    struct model_config configs[MODEL_CONFIGS_MAX]; /* The first is the initial configuration. */
    uint32_t config_count;
    struct model_weights weights;
    struct model_counts counts;
    int32_t node_count;
    struct model_node nodes[MODEL_NODES_MAX];
    struct replica_effect effects[CONSENSUS_EFFECTS_MAX];
    struct model_twin twin;
    bool is_link_broken[MODEL_NODES_MAX][MODEL_NODES_MAX];
    struct model_message messages[MODEL_MESSAGES_MAX];
    uint32_t message_count;
    uint64_t message_last;
    struct model_read reads[MODEL_READS_MAX];
    uint32_t read_count;
    uint64_t read_last;
    struct model_queued_event queued[MODEL_QUEUED_MAX];
    uint32_t queued_count;
    uint64_t now_ns;
    uint32_t value_last;
    struct model_record committed[MODEL_OFFSETS_MAX];
    bool is_committed[MODEL_OFFSETS_MAX];
    int64_t committed_end;
    int32_t epochs_opened[MODEL_EPOCHS_MAX];
    uint32_t epoch_count;
    bool is_settling;
    bool is_scripted;      /* Avoid random choices, so that scripted scenarios are predictable. */
    const char *violation; /* The first violation, or NULL. */
};

/** Set up a cluster of empty, running nodes: the voters of @rules. */
void model_init(struct model *model, uint64_t seed, const struct quorum_rules *rules);

/** Set up a cluster like model_init, with @learner_count learners after the voters. */
void model_init_with_learners(struct model *model,
                              uint64_t seed,
                              const struct quorum_rules *rules,
                              int32_t learner_count);

/** Add @count nodes that are in no configuration yet. */
void model_add_spare_nodes(struct model *model, int32_t count);

/* -- Events -- */

/** Deliver @event to node @number, followed by all events that result from it. @message supplies
 * the batches of an APPEND, and may be NULL. */
void model_dispatch(struct model *model,
                    int32_t number,
                    struct consensus_event event,
                    const struct model_message *message);

/** Restart node @number from its disk image. */
void model_start(struct model *model, int32_t number);

/** Crash node @number after the first @op_count queued WAL entries have reached its disk. */
void model_crash(struct model *model, int32_t number, uint32_t op_count);

/** Make the first @op_count queued WAL entries of node @number durable, and notify its core. */
void model_flush(struct model *model, int32_t number, uint32_t op_count);

/** Deliver message @index. With @is_kept it stays in the pool, to be delivered again. */
void model_deliver(struct model *model, uint64_t index, bool is_kept);

/** Send a heartbeat from the leader @number to all other nodes. */
void model_heartbeat(struct model *model, int32_t number);

/** Start a membership change to @next on node @number. Returns false if it cannot start one. */
bool model_change(struct model *model, int32_t number, const struct quorum_config *next);

/** Start a barrier read or a quorum read on the running node @number. */
void model_read_begin(struct model *model, int32_t number, bool is_barrier);

/** Propose a record to node @number. Returns false if it is rejected. */
bool model_propose(struct model *model, int32_t number);

/* -- Shared between the model's source files -- */

/** Return the identity of node @number. */
struct replica_id model_member(int32_t number);

/** Copy the state of @node to @twin and process @event there. Call this before @node processes
 * it. */
void model_twin_step(struct model_twin *twin,
                     const struct model_node *node,
                     const struct consensus_event *event);

/** Return whether @node and @twin have the same state and effects after the event. */
bool model_twin_matches(struct model_twin *twin, const struct model_node *node);

/** Append @record to the log of node @number. */
void model_append(struct model *model, int32_t number, struct model_record record);

/** Return the index of the newest configuration in @records below @end, and set *@ret_end to its
 * end offset. */
int32_t model_config_newest(const struct model_record *records, int64_t end, int64_t *ret_end);

/** Return whether the newest configuration of node @number has changed, and if so fill in the
 * CONFIG event. */
bool model_config_event(struct model *model, int32_t number, struct consensus_event *ret_event);

/** Append the final configuration on node @number. Returns false if the model is out of space. */
bool model_change_end(struct model *model, int32_t number);

/** Return the newest configuration that was committed anywhere. */
const struct model_config *model_config_committed(const struct model *model);

/** Return whether node @number is a voter or learner in @config. */
bool model_is_peer(const struct quorum_config *config, int32_t number);

/** Generate a configuration with the current voters of node @number and random learners. */
void model_random_learners(struct model *model, int32_t number, struct quorum_config *ret_config);

/** Generate a random configuration of the existing nodes. */
void model_random_config(struct model *model, struct quorum_config *ret_config);

/** Add a message to the pool, and return it for the caller to fill in. */
struct model_message *model_post(struct model *model,
                                 enum model_kind kind,
                                 int32_t from,
                                 int32_t to);

/** Pass @message, a GET_LOG_END response, to the reads in progress. */
void model_reads_response(struct model *model, const struct model_message *message);

/** Discard the reads of node @number. */
void model_reads_drop(struct model *model, int32_t number);

/** Check and remove the finished reads. Returns a violation, or NULL. */
const char *model_reads_check(struct model *model);

/** Check that every lease holder has all committed records. Returns a violation, or NULL. */
const char *model_leases_check(const struct model *model);

/* -- Random walks: model_walk.c -- */

/** Return true with a probability of @weight per thousand. */
bool model_chance(struct model *model, uint32_t weight);

/** Return event weights without faults. */
struct model_weights model_fault_free_weights(void);

/** Return random event weights for @seed, with a random subset of the faults enabled. */
struct model_weights model_random_weights(uint64_t seed);

/** Run one random step. */
void model_step(struct model *model);

/** Stop all faults, and run until one more record has committed and all members have caught up.
 * Returns false if that takes more than @steps. */
bool model_settle(struct model *model, uint64_t steps);
