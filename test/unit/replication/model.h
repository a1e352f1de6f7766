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
#ifndef REPLICATION_MODEL_H
#define REPLICATION_MODEL_H

#include "base/prng.h"
#include "replication/quorum_read.h"

#define PAPER_TIMEOUT_NS UINT64_C(1000000)

enum {
    PAPER_NODES_MAX = 5,
    PAPER_OFFSETS_MAX = 512,
    PAPER_MESSAGES_MAX = 512,
    PAPER_OPS_MAX = 512,
    PAPER_BATCH_MAX = 4,
    PAPER_EPOCHS_MAX = 128,
    PAPER_TOLD_MAX = 64,
    PAPER_READS_MAX = 8,
    PAPER_CONFIGS_MAX = 256,
    PAPER_CONFIG_VALUE = 1000000, /* Records with this value or higher are configurations. */
};

/* The probability of each event, per thousand steps. The remaining steps deliver messages. */
struct paper_weights {
    uint32_t time;
    uint32_t propose;
    uint32_t flush;
    uint32_t restart; /* Restart a node that is down. */
    uint32_t lose;
    uint32_t repeat;
    uint32_t crash;
    uint32_t crash_promise; /* Crash a node that has just promised an epoch. */
    uint32_t crash_leader;
    uint32_t cut; /* Break a link in one direction. */
    uint32_t heal;
    uint32_t hand_over;
    uint32_t read;
    uint32_t change;
};

/* Statistics of a run. */
struct paper_counts {
    uint64_t steps;
    uint64_t commits; /* Distinct committed records. */
    uint64_t openings;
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

struct paper_record {
    int32_t epoch;
    uint32_t value;
};

struct paper_log {
    struct paper_record records[PAPER_OFFSETS_MAX];
    int64_t offset_end;
    int32_t promise;
};

enum paper_op_kind { PAPER_OP_PROMISE, PAPER_OP_TRUNCATE, PAPER_OP_APPEND };

/* One WAL entry. */
struct paper_op {
    enum paper_op_kind kind;
    int64_t offset;
    struct paper_record record;
};

struct paper_node {
    struct replica replica;
    struct epoch_row rows[PAPER_OFFSETS_MAX];
    struct replica_progress progress[PAPER_NODES_MAX];
    struct paper_log log;
    struct paper_log image;
    struct paper_op ops[PAPER_OPS_MAX];
    uint32_t op_count;
    int32_t config_index; /* The configuration that the core is using. */
    int64_t config_end;   /* Its end offset in the log. */
    bool is_up;
    uint64_t starts;
};

/* A copy of a node's consensus state that always takes the general path; see model_twin.c. */
struct paper_twin {
    struct replica replica;
    struct epoch_row rows[PAPER_OFFSETS_MAX];
    struct replica_progress progress[PAPER_NODES_MAX];
    struct replica_effect effects[REPLICA_EFFECTS_MAX];
};

enum paper_kind { PAPER_MESSAGE, PAPER_LIVE, PAPER_CONFIRM };

struct paper_message {
    enum paper_kind kind;
    uint64_t number; /* Increases in send order. */
    int32_t from;
    int32_t to;
    struct replica_envelope envelope;
    struct replica_message message;
    struct paper_record records[PAPER_BATCH_MAX];
    int32_t epoch;
    int64_t committed;
    uint64_t sent_ns;
};

/* A configuration that was appended. A joint one has the target `next`. */
struct paper_config {
    struct quorum_config config;
    struct quorum_config next;
    bool is_joint;
};

/* A read in progress. */
struct paper_read {
    int32_t number; /* The node that serves it. */
    bool is_barrier;
    uint64_t since_ns;
    struct quorum_read quorum;
    int64_t floor; /* The highest offset committed anywhere when it began. */
};

/* An event queued as a consequence of a step's effects. */
struct paper_told {
    int32_t number;
    int32_t peer; /* SENT: the destination node. */
    struct replica_event event;
};

struct paper {
    uint64_t seed;
    struct prng prng;
    struct paper_config configs[PAPER_CONFIGS_MAX]; /* The first is the initial configuration. */
    uint32_t config_count;
    struct paper_weights weights;
    struct paper_counts counts;
    int32_t node_count;
    struct paper_node nodes[PAPER_NODES_MAX];
    struct replica_effect effects[REPLICA_EFFECTS_MAX];
    struct paper_twin twin;
    bool cuts[PAPER_NODES_MAX][PAPER_NODES_MAX];
    struct paper_message messages[PAPER_MESSAGES_MAX];
    uint32_t message_count;
    uint64_t message_last;
    struct paper_read reads[PAPER_READS_MAX];
    uint32_t read_count;
    uint64_t read_last;
    struct paper_told told[PAPER_TOLD_MAX];
    uint32_t told_count;
    uint64_t now_ns;
    uint32_t value_last;
    struct paper_record committed[PAPER_OFFSETS_MAX];
    bool is_committed[PAPER_OFFSETS_MAX];
    int64_t committed_end;
    int32_t epochs_opened[PAPER_EPOCHS_MAX];
    uint32_t epoch_count;
    bool is_settling;
    bool is_scripted;      /* Avoid random choices, so that scripted scenarios are predictable. */
    const char *violation; /* The first violation, or NULL. */
};

/** Set up a cluster of empty, running nodes: the voters of @rules. */
void paper_begin(struct paper *paper, uint64_t seed, const struct quorum_rules *rules);

/** Set up a cluster like paper_begin, with @learner_count learners after the voters. */
void paper_begin_with(struct paper *paper,
                      uint64_t seed,
                      const struct quorum_rules *rules,
                      int32_t learner_count);

/** Add @count nodes that are in no configuration yet. */
void paper_spare(struct paper *paper, int32_t count);

/* -- Events -- */

/** Deliver @event to node @number, followed by all events that result from it. @message supplies
 * the batches of an APPEND, and may be NULL. */
void paper_tell(struct paper *paper,
                int32_t number,
                struct replica_event event,
                const struct paper_message *message);

/** Restart node @number from its disk image. */
void paper_start(struct paper *paper, int32_t number);

/** Crash node @number after the first @op_count queued WAL entries have reached its disk. */
void paper_crash(struct paper *paper, int32_t number, uint32_t op_count);

/** Make the first @op_count queued WAL entries of node @number durable, and notify its core. */
void paper_flush(struct paper *paper, int32_t number, uint32_t op_count);

/** Deliver message @index. With @is_kept it stays in the pool, to be delivered again. */
void paper_deliver(struct paper *paper, uint64_t index, bool is_kept);

/** Send a heartbeat from the leader @number to all other nodes. */
void paper_beat(struct paper *paper, int32_t number);

/** Start a membership change to @next on node @number. Returns false if it cannot start one. */
bool paper_change(struct paper *paper, int32_t number, const struct quorum_config *next);

/** Start a barrier read or a quorum read on the running node @number. */
void paper_read_begin(struct paper *paper, int32_t number, bool is_barrier);

/** Propose a record to node @number. Returns false if it is rejected. */
bool paper_propose(struct paper *paper, int32_t number);

/* -- Shared between the model's source files -- */

/** Return the identity of node @number. */
struct quorum_member paper_member(int32_t number);

/** Copy the state of @node to @twin and process @event there. Call this before @node processes
 * it. */
void paper_twin_step(struct paper_twin *twin,
                     const struct paper_node *node,
                     const struct replica_event *event);

/** Return whether @node and @twin have the same state and effects after the event. */
bool paper_twin_is_alike(struct paper_twin *twin, const struct paper_node *node);

/** Append @record to the log of node @number. */
void paper_append(struct paper *paper, int32_t number, struct paper_record record);

/** Return the index of the newest configuration in @records below @end, and set *@ret_end to its
 * end offset. */
int32_t paper_config_newest(const struct paper_record *records, int64_t end, int64_t *ret_end);

/** Return whether the newest configuration of node @number has changed, and if so fill in the
 * CONFIG event. */
bool paper_config_event(struct paper *paper, int32_t number, struct replica_event *ret_event);

/** Append the final configuration on node @number. Returns false if the model is out of space. */
bool paper_change_end(struct paper *paper, int32_t number);

/** Return the newest configuration that was committed anywhere. */
const struct paper_config *paper_config_committed(const struct paper *paper);

/** Return whether node @number is a voter or learner in @config. */
bool paper_is_peer(const struct quorum_config *config, int32_t number);

/** Generate a configuration with the current voters of node @number and random learners. */
void paper_config_draw_learners(struct paper *paper,
                                int32_t number,
                                struct quorum_config *ret_config);

/** Generate a random configuration of the existing nodes. */
void paper_config_draw(struct paper *paper, struct quorum_config *ret_config);

/** Add a message to the pool, and return it for the caller to fill in. */
struct paper_message *paper_post(struct paper *paper,
                                 enum paper_kind kind,
                                 int32_t from,
                                 int32_t to);

/** Pass @message, a GET_LOG_END response, to the reads in progress. */
void paper_reads_answer(struct paper *paper, const struct paper_message *message);

/** Discard the reads of node @number. */
void paper_reads_drop(struct paper *paper, int32_t number);

/** Check and remove the finished reads. Returns a violation, or NULL. */
const char *paper_reads_check(struct paper *paper);

/** Check that every lease holder has all committed records. Returns a violation, or NULL. */
const char *paper_leases_check(const struct paper *paper);

/* -- Random walks: model_walk.c -- */

/** Return true with a probability of @weight per thousand. */
bool paper_chance(struct paper *paper, uint32_t weight);

/** Return event weights without faults. */
struct paper_weights paper_calm(void);

/** Return random event weights for @seed, with a random subset of the faults enabled. */
struct paper_weights paper_drawn(uint64_t seed);

/** Run one random step. */
void paper_step(struct paper *paper);

/** Stop all faults, and run until one more record has committed and all members have caught up.
 * Returns false if that takes more than @steps. */
bool paper_settle(struct paper *paper, uint64_t steps);

#endif /* REPLICATION_MODEL_H */
