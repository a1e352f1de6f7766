/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Structs and functions shared by the files of the replica simulator.
 */
#pragma once

#include "base/assert.h"
#include "base/prng.h"
#include "base/time_units.h"
#include "partition/lifecycle.h"
#include "partition/replica/replica.h"
#include "partition/state/config_history.h"
#include "record/batch.h"
#include "replication/consensus.h"
#include "sim/io/io.h"
#include "sim/replica/sim.h"

#define NEVER     UINT64_MAX
#define MILLION   UINT64_C(1000000)
#define THOUSAND  1000
#define NO_NODE   (-1)
#define WORLD_DIR "/data"

/* One in this many seeds mixes protocol versions. */
#define SEEDS_PER_MIXED 10

enum {
    PROPOSALS_MAX = 64,  /* In flight at one replica. */
    EPOCH_ROWS_MAX = 64, /* Saved for a node that is down; older rows cover committed batches. */
    MSGS_MAX = 1024,
    ACTIVE_MAX = 32,
    READ_BYTES = 64 << 10,
    READS_MAX = 16,
    LOST_MAX = 32,
    WINDOW_MAX = PRODUCER_BATCHES_REMEMBERED, /* Batches in flight per producer. */
};

/* -- Producers -- */

/* A client batch, which may be sent many times. */
struct world_send {
    uint64_t number;                /* Number of its first value; determines all its bytes. */
    uint32_t records;               /* 0: a request to raise the fencing token instead. */
    int32_t sequence;               /* Sequence number of its first record. */
    struct replica_request request; /* Identical for every retry. */
    uint64_t tried_ns;              /* Time of the last attempt; 0: due now. */
    bool is_done;                   /* The client has received its outcome. */
};

/* A proposal and its producer. */
struct world_offer {
    int32_t producer; /* NO_NODE: no idempotent producer. */
    int16_t epoch;
    bool is_validated;      /* The leader validates it before appending. */
    bool is_first;          /* All earlier batches are known to be in the log. */
    bool is_late_duplicate; /* A late duplicate that the client no longer tracks. */
    struct world_send send;
};

/* An idempotent producer. */
struct world_producer {
    int16_t epoch;
    int32_t sequence_next;
    uint32_t send_first; /* A ring. */
    uint32_t send_count;
    struct world_send sends[WINDOW_MAX];
    int16_t duplicate_epoch;
    struct world_send duplicate; /* Unused if its record count is 0. */
};

/* -- A simple model of the state derived from committed batches -- */

struct world_entry {
    int64_t offset;
    int64_t offset_end;
    int32_t sequence;
    int32_t records;
    uint8_t refusal;
};

/* The model's state for one producer. */
struct world_producer_state {
    int32_t epoch;  /* -1: no batch yet. */
    uint32_t count; /* Batches of that epoch. */
    int32_t sequence_next;
    struct world_entry entries[PRODUCER_BATCHES_REMEMBERED]; /* The latest batches, in a ring. */
};

/* The state against which append conditions and new log start offsets are validated. */
struct world_ends {
    int64_t last_data_offset;
    int64_t token;
    int64_t last_data_ms; /* The log's clock at the last data batch. */
};

enum { WORLD_SEEN_BYTES = 1 << 15 };

struct world_state {
    uint8_t seen[WORLD_SEEN_BYTES]; /* Bitmap of the record numbers in the log. */
    struct world_ends ends;
    int64_t start; /* Log start offset. */
    int64_t clock_ms;
    struct world_producer_state producers[WORLD_PRODUCERS_MAX];
};

/* -- Checker state -- */

/* A batch as first observed. */
struct world_batch {
    int64_t offset;
    int64_t offset_end;
    int32_t epoch;
    uint32_t crc;
    int32_t committed_epoch; /* Epoch of the replica that first reported it committed. */
    bool is_acknowledged;
    bool is_internal;
    int64_t record_offset; /* Number of records before it; set once it is committed. */
};

struct world_epoch_start {
    int32_t epoch;
    int32_t node;
    uint64_t incarnation;
};

enum { RELAXED_ACK_ROWS = 16 };

/* A log position that was acknowledged before fsync. */
struct world_held {
    struct quorum_position place;
    uint32_t holders; /* Bitmask of nodes that held it and have not lost it in a restart. */
};

/* The newest relaxed acknowledgements, in a ring. */
struct world_relaxed_ack {
    struct world_held rows[RELAXED_ACK_ROWS];
    uint32_t last;
    uint64_t excused; /* Number that were legitimately lost. */
};

/* The observed history of one log. */
struct world_log {
    char name[16];

    struct world_batch *committed; /* In offset order, without gaps. */
    struct world_ends *ends;       /* The state before each committed batch. */
    size_t committed_count;
    size_t committed_capacity;
    uint32_t *places; /* Maps an offset to an index in `committed`. */
    size_t places_capacity;
    int64_t record_end; /* Number of records in the committed batches. */
    int64_t committed_end;
    int64_t acknowledged_end;
    uint64_t acknowledged;

    struct world_batch
        *written; /* Every batch written on any replica, hashed by epoch and offset. */
    size_t written_count;
    size_t written_capacity; /* A power of two. */

    struct world_epoch_start *epoch_starts;
    size_t epoch_start_count;
    size_t epoch_start_capacity;

    struct world_relaxed_ack relaxed_ack;

    int32_t leader_last; /* The node that started the last epoch. */
    int32_t guess;       /* The node that clients believe is the leader. */
    uint64_t value_last;
    uint64_t phase_acknowledged; /* In this phase. */
    int64_t token_last;          /* Highest fencing token requested. */
    struct world_producer producers[WORLD_PRODUCERS_MAX];
    struct world_state state;

    struct config_history_row config; /* Newest committed configuration. */
    struct quorum_config wanted;
    bool is_settled; /* The configuration equals `wanted`. */
};

/* -- Reads -- */

enum world_read_kind { READ_NONE, READ_BARRIER, READ_QUORUM };

/* A read in progress. */
struct world_read {
    enum world_read_kind kind;
    int32_t node;
    uint32_t log;
    uint64_t begin_ns; /* Global time. */
    uint64_t since_ns; /* The node's local time. */
    int64_t wanted_end;
    int64_t held_end; /* End of the relaxed acknowledgements when the read started. */
    uint64_t excused; /* The count of legitimate losses at that time. */
    struct replica_read inner;
};

/* -- Nodes -- */

/* A client's proposal and its pending response. */
struct world_proposal {
    struct world_offer offer;
    struct replica_response response;
    uint32_t crc;
    bool is_early; /* Acknowledged but not yet committed. */
};

/* The latest heartbeat for a log that was received from, or confirmed by, another node. */
struct world_heartbeat {
    struct replica_id from;
    int32_t epoch;
    uint64_t time_ns; /* Local time of receipt or of sending. */
};

/* The durable state of a log on one disk. */
struct world_durable_state {
    int64_t durable_end;
    int32_t promise_durable;
    uint32_t row_count;
    struct epoch_row rows[EPOCH_ROWS_MAX];
};

/* A lost disk. */
struct world_lost {
    struct replica_id self;
    struct world_durable_state kept[WORLD_LOGS_MAX];
};

/* The disks on which a batch is durable, as bitmasks of nodes and of lost disks. */
struct world_holders {
    uint32_t nodes;
    uint32_t lost;
};

/* The highest position that a replica has reported to a peer; see replication/rollback_check.c. */
struct world_heard {
    struct quorum_position position;
    int32_t by;
    uint64_t incarnation;
};

/* One node's replica of one log. */
struct world_replica {
    struct world *world;
    int32_t node;
    uint32_t log;
    struct partition *partition; /* NULL while the node is down. */
    struct replica *replica;
    struct cache_cursor place;
    struct world_heartbeat heard[WORLD_NODES_MAX]; /* For replicas that poll for heartbeats. */
    struct world_heartbeat confirmed[WORLD_NODES_MAX];

    /* State at the last check. */
    enum consensus_role role;
    int32_t promise;
    struct quorum_position position;
    int64_t committed;       /* Verified against the history up to here. */
    int64_t start;           /* Log start offset. */
    uint64_t restarts;       /* Log resets since the node started. */
    uint64_t installs;       /* Installs of copied segments since the node started. */
    int64_t purged_to;       /* The last value seen of the partition's field. */
    uint64_t config_repairs; /* Configuration repairs since the node started. */

    uint32_t proposal_first; /* A ring. */
    uint32_t proposal_count;
    struct world_proposal proposals[PROPOSALS_MAX];

    uint64_t calm_ns;     /* Last time that it did not need an operator to end its recovery. */
    int32_t promise_sent; /* Highest promised epoch ever sent, across restarts. */

    struct world_durable_state kept; /* Durable state at the crash, while the node is down. */
    int64_t config_end;              /* End offset of its active configuration at the last check. */

    struct world_heard heard_most;
    struct quorum_position heard_before; /* heard_most when the disk was rolled back. */
    struct quorum_position started;      /* Promised epoch and log end at the last start. */
    bool has_other;    /* At that start, it had a different batch at heard_before. */
    int32_t witness;   /* The peer that had seen heard_before. */
    bool asks_witness; /* That peer was in the configuration on the disk. */
};

enum world_node_state {
    NODE_DOWN,
    NODE_OPENING, /* Recovering, until global time catches up with its clock. */
    NODE_UP,
};

struct world_node {
    int32_t number;  /* 0-based; the node ID is number + 1. */
    int32_t machine; /* The machine that holds its disk; differs from number during a swap. */
    enum world_node_state state;
    struct replica_id self;
    uint64_t incarnation;
    struct sim_disk *disk;
    struct sim_disk *disk_before; /* For roll_back. */

    /* Valid unless the node is down. */
    struct sim *sim;
    struct io_loop *loop;
    struct dir dir;
    struct shard *shard;
    struct shard_report report;

    /* The monotonic clock read `local_ns` at global time `world_ns`, and runs fast by drift_ppm. */
    uint64_t world_ns;
    uint64_t local_ns;
    int32_t drift_ppm;
    int64_t wall_ms; /* Wall clock offset. */

    uint64_t heartbeat_ns; /* Local time of the next heartbeats. */
    uint64_t start_ns;     /* Restart time, while down. */
    uint64_t paused_ns;    /* Paused until this time. */
    uint64_t ready_ns;     /* When recovery completes. */
    uint32_t crash_after;  /* Crash after this many more events; 0: never. */
    bool crash_at_promise;
    bool crash_at_lead;
    bool may_fail;       /* A failing sync was injected. */
    bool is_damaged;     /* The disk may have undetected bit flips. */
    bool was_damaged;    /* Bit flips may remain below a log's start offset. */
    bool is_rolled_back; /* The disk was rolled back, and the node has not detected it yet. */
    uint32_t slow_disk;
    uint32_t stalls; /* Active faults that stall its disk beyond an election. */
    uint32_t full_disk;
    uint32_t reads;    /* Reads in progress on this node. */
    uint32_t impaired; /* Active faults that impair this node. */

    struct world_replica replicas[WORLD_LOGS_MAX];
};

/* -- Network -- */

enum world_msg_kind { MSG_MESSAGE, MSG_LIVE, MSG_CONFIRM };

struct world_msg {
    enum world_msg_kind kind;
    int32_t from;
    int32_t to;
    uint32_t log;
    struct peer_msg inner;  /* For MSG_MESSAGE; its batches are in `data`. */
    struct replica_id self; /* This and the next three: for MSG_LIVE and MSG_CONFIRM. */
    int32_t epoch;
    int64_t committed;
    uint64_t sent_ns;

    uint8_t *data;
    size_t capacity;
    bool is_gone;      /* Dropped because its sender crashed. */
    bool is_corrupted; /* A bit in its batches was flipped in transit. */
    uint32_t users;    /* Pending deliveries. */
    uint32_t next_free;
};

struct world_arrival {
    uint64_t time_ns;
    uint64_t order;
    uint32_t msg;
};

struct world_network {
    struct prng prng;
    struct world_msg *msgs;
    uint32_t free_first;
    uint32_t msg_count;
    struct world_arrival *arrivals; /* A heap. */
    uint32_t arrival_count;
    uint64_t order;
    uint64_t last_ns[WORLD_NODES_MAX][WORLD_NODES_MAX]; /* The latest arrival, by link. */
    /* Number of active faults that cut each link. */
    uint32_t cuts[WORLD_NODES_MAX][WORLD_NODES_MAX];
    uint32_t slow[WORLD_NODES_MAX];
    uint32_t packet_loss_count;
};

/* -- Faults -- */

struct world_active {
    enum world_fault fault;
    uint64_t end_ns;
    int32_t node;
    int32_t other;
    uint32_t group; /* For a split: bitmask of the nodes on one side. */
};

enum world_rollback_state {
    ROLLBACK_NONE,
    ROLLBACK_WANTED,
    ROLLBACK_BAD_WRITES,
    ROLLBACK_AWAY,
    ROLLBACK_BACK,
    ROLLBACK_REPAIRING, /* All replicas are corrupted. */
};

/* The state in which a disk comes back: as of the node's last start; as of when the fault was
 * scheduled; as of a moment ago (a disk that ignores fsync); empty; with flipped bits; or with one
 * lost or misdirected write. The last value corrupts all disks at different offsets. */
enum world_rollback_depth {
    ROLLBACK_TO_START,
    ROLLBACK_TO_LATELY,
    ROLLBACK_TO_NOW,
    ROLLBACK_TO_NOTHING,
    ROLLBACK_DAMAGED,
    ROLLBACK_WRITE_LOST,
    ROLLBACK_WRITE_MISDIRECTED,
    ROLLBACK_DISJOINT_CORRUPTION,
};

/* The offset range [first, end). */
struct world_range {
    int64_t first;
    int64_t end;
};

struct world_rollback {
    enum world_rollback_state state;
    enum world_rollback_depth depth;
    bool is_power_cut;      /* All nodes crash too, losing what they knew in memory. */
    bool on_leader_removal; /* Roll back while the first log's leader is being removed from it. */
    bool is_removal_requested; /* That removal has been requested. */
    int32_t node;
    uint64_t since_ns;
    uint64_t bad_writes_ns;               /* How long the node runs after the first bad write. */
    uint64_t faults;                      /* The disk's injected fault count before that. */
    int64_t acknowledged[WORLD_LOGS_MAX]; /* At the time of the rollback. */
    struct world_range damaged[WORLD_LOGS_MAX][WORLD_NODES_MAX]; /* Not yet repaired. */
};

enum world_phase { PHASE_FAULTS, PHASE_CORE, PHASE_ALL, PHASE_IDLE, PHASE_QUORUM_LOSS };

struct world {
    const struct world_options *options;
    struct world_result *result;
    struct quorum_config config;
    uint64_t now_ns;
    enum world_phase phase;
    uint64_t phase_ns; /* Start of the current phase. */
    bool is_over;
    bool is_ending; /* All faults are being ended. */
    uint32_t core;  /* Bitmask of the nodes that must converge first. */

    struct prng node_prng;
    struct prng client_prng;
    struct prng fault_prng;
    struct prng checker_prng;

    struct world_node nodes[WORLD_NODES_MAX];
    struct world_log logs[WORLD_LOGS_MAX];
    struct world_network network;

    /* Next event time of each node, followed by the ACTOR_ entries. */
    uint64_t next_ns[WORLD_NODES_MAX + 4];

    uint32_t active_count;
    struct world_active actives[ACTIVE_MAX];
    uint64_t fault_total;
    uint64_t fault_next_ns;
    uint64_t lull_ns; /* Clients pause until this time. */
    struct world_rollback rollback;

    bool has_changes; /* This run changes replica sets. */
    uint32_t lost_count;
    struct world_lost lost[LOST_MAX];

    struct world_node image; /* A spare node for opening crash images. */
    uint8_t *buffer;         /* READ_BYTES. */
    struct world_read reads[READS_MAX];
    struct world_tables *tables; /* NULL: the logs have no keys. */
};

/* Indexes into next_ns, after the nodes. */
enum { ACTOR_NETWORK = WORLD_NODES_MAX, ACTOR_CLIENTS, ACTOR_FAULTS, ACTOR_MEMBERS, ACTORS };

/* -- sim.c -- */

/** Report a violation and end the run. */
void world_violate(struct world *world, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/** Mix @value into the hash of the run. */
void world_mix(struct world *world, uint64_t value);

/** Increment the counter @count. */
static inline void world_count(struct world *world, enum world_count count)
{
    world->result->counts[count]++;
}

/** Return a random time between a tenth of @mean_ns and twice @mean_ns. */
uint64_t world_around(struct prng *prng, uint64_t mean_ns);

/** Return any node that considers itself leader of @log, or NO_NODE. */
int32_t world_leader(struct world *world, uint32_t log);

/* -- disk.c -- */

/** Create the disk of a new node, with its data directory, WAL and logs. It is the same for all
 * nodes and runs. Free it with sim_disk_destroy(). */
struct sim_disk *world_disk_create(const struct world_options *options);

/** Open the node's data directory, shard and logs on node->sim. On failure, set @reterr and return
 * false. */
bool world_disk_open(const struct world_options *options,
                     struct world_node *node,
                     struct pyr_error *reterr);

/** Close everything that world_disk_open() opened, even after a failure, without writing. */
void world_disk_close(struct world_node *node);

/* -- node.c -- */

/** Advance the clock of @node, which is not down, to the global time. */
void node_clock_set(struct world *world, struct world_node *node);

/** Set the disk latency of @node, if it is up, according to its active faults. */
void node_latency_set(const struct world *world, const struct world_node *node);

/** Return the replica ID of @node: its machine's node ID and its disk's storage ID. */
struct replica_id node_name(const struct world_node *node);

/** Initialize node @number with @disk, and schedule it to start immediately. */
void node_init(struct world *world, int32_t number, struct sim_disk *disk);

/** Crash @node and schedule its restart for @start_ns. */
void node_crash(struct world *world, struct world_node *node, uint64_t start_ns);

/** Run the next event of @node. */
void node_run_event(struct world *world, struct world_node *node);

/** Run the event loop of the running @node after an input, check it, and reschedule it. */
void node_tick(struct world *world, struct world_node *node);

/** Update the next event time of @node. */
void node_schedule(struct world *world, struct world_node *node);

/** Free the resources of @node, crashing it if it is up. */
void node_deinit(struct world *world, struct world_node *node);

/* -- network.c -- */

void network_init(struct world *world);
void network_deinit(struct world *world);

/** Send a copy of @msg on its link. */
void network_send(struct world *world, const struct world_msg *msg);

/** Deliver the next message. */
void network_deliver_next(struct world *world);

/** Return whether the replicas on @node poll for peer liveness, as on a node with thousands of
 * partitions, instead of being notified of each heartbeat. */
bool network_polls_liveness(const struct world *world, int32_t node);

/** Drop the undelivered messages from @node, which is crashing. */
void network_forget(struct world *world, int32_t node);

/** End all network faults. */
void network_heal(struct world *world);

/* -- codec_roundtrip.c -- */

/** Return whether the protocol versions of both endpoints support @msg. */
bool network_is_supported(const struct world *world, const struct world_msg *msg);

/** Encode @msg into the buffer of its copy @copy, then decode the frame into @copy. */
void network_roundtrip(struct world *world, const struct world_msg *msg, struct world_msg *copy);

/* -- clients.c -- */

/** Run the next client event: propose one or more batches, and possibly read. */
void clients_run_event(struct world *world);

/** Collect the outcomes of the proposals at @replica. */
void clients_poll(struct world *world, struct world_replica *replica);

/** Mark the proposals at @replica as unknown, because its node is crashing. */
void clients_forget(struct world *world, struct world_replica *replica);

/* -- idempotent_clients.c -- */

void producers_begin(struct world *world);

/** Choose the next proposal to @log for producer @producer_index (or none). New batches are allowed
 * only if @may_begin. Returns false if there is nothing to send. */
bool producers_next(struct world *world,
                    struct world_log *log,
                    int32_t producer_index,
                    bool may_begin,
                    struct world_offer *ret_offer);

/** Record that a node has accepted @offer. */
void producers_sent(struct world *world, struct world_log *log, struct world_offer *offer);

/** Record that @proposal at @replica has completed. Its outcome is unknown unless @is_known. */
void producers_completed(struct world *world,
                         struct world_replica *replica,
                         const struct world_proposal *proposal,
                         bool is_known);

/** Return whether no producer of @log has a batch in flight. */
bool producers_are_done(const struct world *world, const struct world_log *log);

/* -- check_state.c -- */

void state_model_init(struct world *world, struct world_log *log);

/** Apply @batch, the newest committed batch of log @index, to the model. */
void state_model_apply(struct world *world,
                       uint32_t index,
                       const struct batch_header *header,
                       struct bytes batch);

/** Compare the producer state, token and end offsets of @replica with the model. The replica must
 * hold exactly the committed batches. */
void state_model_compare(struct world *world, struct world_replica *replica);

/* -- check_leaks.c -- */

/** Return a description of a resource that the idle @node has not released, or NULL. */
const char *find_unreleased(const struct world *world, const struct world_node *node);

/* -- faults.c -- */

/** Start or end the next fault. */
void faults_run_event(struct world *world);

/** End all faults. */
void faults_end(struct world *world);

/** Return whether the node @number may be impaired without exceeding the limit. */
bool faults_may_impair(const struct world *world, int32_t number);

/* -- log_reader.c -- */

/** Called for each batch. Returns false to stop the scan. */
typedef bool (*read_visit_fn)(void *ctx, const struct batch_header *header, struct bytes batch);

/** Call @visit for each batch of @replica from @offset up to @offset_end. Uncommitted batches that
 * are not cached cannot be read and are skipped. Returns false if @visit stopped the scan, if the
 * segments are being replaced, or if a read failed, which is a violation. */
bool read_walk(struct world *world,
               struct world_replica *replica,
               int64_t offset,
               int64_t offset_end,
               read_visit_fn visit,
               void *ctx);

/** Like read_walk(), up to the high watermark, for a reader whose number is *@cleaned_to
 * (partition_view_continue). Sets that to -1 if the reader must restart at the log start. */
bool read_continue(struct world *world,
                   struct world_replica *replica,
                   int64_t offset,
                   int64_t *cleaned_to,
                   read_visit_fn visit,
                   void *ctx);

/* -- check_linearizable.c -- */

/** Start a barrier or quorum read of @log on the running node @number. */
void reads_begin_at(struct world *world, int32_t number, uint32_t log);

/** Read from the running @node immediately, as if a request had been queued for it. */
void reads_at_once(struct world *world, struct world_node *node);

/** Poll the reads at @node and check those that have completed. */
void reads_poll(struct world *world, struct world_node *node);

/** Cancel the reads at @node, which is crashing. */
void reads_forget(struct world *world, struct world_node *node);

/* -- check_logs.c, check_durability.c -- */

/** Check @replica after its node has run. */
void checker_check_replica(struct world *world, struct world_replica *replica);

/** Record a change in the role or promised epoch of @replica. */
void checker_on_role(struct world *world, struct world_replica *replica);

/** Check the state that @replica recovered at startup against what it had reported before. */
void checker_on_start(struct world *world, struct world_replica *replica);

/** Record the state of @replica that must survive its node's crash. */
void checker_on_crash(struct world_replica *replica);

/** Check and record the contents of @msg before it is sent. */
void checker_on_send(struct world *world,
                     struct world_replica *replica,
                     const struct world_msg *msg);

/** Record that the batch with @header was written. */
void checker_on_write(struct world *world, uint32_t index, const struct batch_header *header);

/** Record that the client received the offset of @proposal, or of its refusal record, from
 * @replica. */
void checker_on_ack(struct world *world,
                    struct world_replica *replica,
                    const struct world_proposal *proposal);

/** Check a lease read on @replica. */
void checker_lease_read(struct world *world, struct world_replica *replica);

/** Read and check a random committed range of @replica. */
void checker_read(struct world *world, struct world_replica *replica);

/** Check the record offsets of the start, high watermark and end of @replica. */
void offsets_check_bounds(struct world *world, const struct world_replica *replica);

/** Read @replica at a random record offset, as a fetch does, and check the result. */
void offsets_check_read(struct world *world, struct world_replica *replica);

/** Compare the whole log of @replica with the history. If @is_final, also verify checksums and
 * completeness. */
void checker_scan_log(struct world *world, struct world_replica *replica, bool is_final);

/** Return the disks on which the batch of @epoch that ends at @offset_end is durable. */
struct world_holders checker_holders(struct world *world,
                                     uint32_t index,
                                     int32_t epoch,
                                     int64_t offset_end);

void checker_init(struct world *world);
void checker_deinit(struct world *world);

/* -- check_relaxed_ack.c -- */

/** Record the relaxed acknowledgements of @replica, and act as its operator if it is stuck. */
void relaxed_ack_check(struct world *world, struct world_replica *replica);

/** Record which relaxed acknowledgements @replica lost in its restart. */
void relaxed_ack_start(struct world *world, struct world_replica *replica);

/** Check the log of the new leader @replica against the relaxed acknowledgements. */
void relaxed_ack_on_epoch_start(struct world *world, const struct world_replica *replica);

/** Return the highest relaxed-acknowledged end offset that must not be lost. */
int64_t relaxed_ack_end(const struct world_relaxed_ack *relaxed_ack);

/* -- fault_reconfigure.c -- */

/** Set up the initial configuration of every log. */
void members_begin(struct world *world);

/** Make each leader take the next step toward its target configuration. */
void members_run_event(struct world *world);

/** Record the configuration in @batch, the newest committed batch of log @index, if it has one. */
void members_on_commit(struct world *world,
                       uint32_t index,
                       const struct batch_header *header,
                       struct bytes batch);

/** Return by how many replicas @holders falls short of W for the batch ending at @offset_end; 0 or
 * less if it does not. */
int32_t members_missing(const struct world *world,
                        uint32_t index,
                        int64_t offset_end,
                        const struct world_holders *holders);

/** Return whether @node is currently a voter of log @index. Peers forget removed voters. */
bool members_is_voter(const struct world *world, uint32_t index, int32_t node);

/** Choose a new target configuration for a random log. */
bool members_change(struct world *world);

/** Set the target configuration of every log to all nodes. */
void members_restore(struct world *world);

/** Set the target configuration of log @index to all nodes except @node. */
void members_remove(struct world *world, uint32_t index, int32_t node);

/** Return whether one more disk may be lost. */
bool members_may_lose(const struct world *world);

/** Give @node, which is down, an empty disk, and put that disk in the target configurations. */
void members_lose(struct world *world, struct world_node *node);

/* -- fault_rollback.c -- */

/** Schedule the disk fault @fault for @node. */
bool rollback_begin(struct world *world, struct world_node *node, enum world_fault fault);

/** Give @node an empty disk after it refused to start with @error. */
void rollback_refused(struct world *world, struct world_node *node, const struct pyr_error *error);

/** Flip some bits on the disk of @node, which is down. */
void rollback_damage(struct world *world, struct world_node *node);

/** Return whether a rollback is scheduled or still undetected. No other fault starts meanwhile. */
bool rollback_is_on(const struct world *world);

/** Advance the rollback in progress. */
void rollback_poll(struct world *world);

/** Return when rollback_poll() is next due. */
uint64_t rollback_next_ns(const struct world *world);

/** Record what the accepted @msg reveals about its sender's durable state. */
void rollback_on_receive(struct world *world, const struct world_msg *msg);

/* -- fault_disjoint_corruption.c -- */

/** Flip a bit in each voter's replica of each log, keeping every batch recoverable. All nodes must
 * be up. */
void disjoint_corruption_inject(struct world *world);

/** Return whether the running @replica has repaired the corruption from
 * disjoint_corruption_inject(). If not, report it to the replica as a scrub would. */
bool disjoint_corruption_is_repaired(struct world *world, struct world_replica *replica);

/* -- check_crash_image.c -- */

/** Check that @batch of @log is present in the crash images of at least W nodes. */
void image_check(struct world *world, uint32_t log, const struct world_batch *batch);

/* -- trace.c -- */

/** Print an event at @node for @log, with the state of all replicas, if history is enabled. Pass
 * NO_NODE or an out-of-range log for a global event. */
void history_line(struct world *world, int32_t node, uint32_t log, const char *format, ...)
    __attribute__((format(printf, 4, 5)));

/** Print a line for @msg, if message tracing is enabled. */
void history_msg(struct world *world, const struct world_msg *msg, const char *what);

/* Calls history_line(), evaluating the arguments only if history is enabled. */
#define HISTORY(world, ...) \
    ((world)->options->history ? history_line((world), __VA_ARGS__) : (void)0)
