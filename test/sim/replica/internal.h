/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cluster/world_parts - the structs of a world, and what its files say to each other.
 */
#ifndef SIM_REPLICA_INTERNAL_H
#define SIM_REPLICA_INTERNAL_H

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

#define NEVER        UINT64_MAX
#define MILLION      UINT64_C(1000000)
#define THOUSAND     1000
#define NOBODY       (-1)
#define WORLD_FOLDER "/data"

/* Of so many seeds one has nodes of an older version among others. */
#define SEEDS_PER_MIXED 10

enum {
    PROPOSALS_MAX = 64,  /* In flight at one replica. */
    EPOCH_ROWS_MAX = 64, /* Kept of a node that is down; older ones are of committed batches. */
    LETTERS_MAX = 1024,
    ACTIVE_MAX = 32,
    READ_BYTES = 64 << 10,
    READS_MAX = 16,
    LOST_MAX = 32,
    WINDOW_MAX = PRODUCER_BATCHES_REMEMBERED, /* Batches of a producer under way. */
};

/* -- Producers -- */

/* A batch of a client, which may be sent many times. */
struct world_send {
    uint64_t number;               /* Of its first value: all of its bytes follow from it. */
    uint32_t records;              /* 0: it is no batch, but the wish to raise the log's token. */
    int32_t sequence;              /* Of its first record. */
    struct member_request request; /* The same each time. */
    uint64_t tried_ns;             /* When it was last sent; 0: it is to be sent. */
    bool is_done;                  /* Its outcome was told. */
};

/* What is proposed, and by whom. */
struct world_offer {
    int32_t producer; /* NOBODY: by none. */
    int16_t epoch;
    bool is_judged; /* By the node's leader, before it appends. */
    bool is_first;  /* All before it are known to be there. */
    bool is_ghost;  /* An old one that comes again: its client has forgotten it. */
    struct world_send send;
};

/* A client that numbers its records. */
struct world_producer {
    int16_t epoch;
    int32_t sequence_next;
    uint32_t send_first; /* A ring. */
    uint32_t send_count;
    struct world_send sends[WINDOW_MAX];
    int16_t ghost_epoch;
    struct world_send ghost; /* Records 0: there is none. */
};

/* -- What the committed batches say, folded in the plainest way -- */

struct world_entry {
    int64_t offset;
    int64_t offset_end;
    int32_t sequence;
    int32_t records;
    uint8_t refusal;
};

/* Of one producer. */
struct world_known {
    int32_t epoch;  /* -1: it has no batch. */
    uint32_t count; /* Batches of that epoch. */
    int32_t sequence_next;
    struct world_entry entries[PRODUCER_BATCHES_REMEMBERED]; /* The last of them, a ring. */
};

/* What a condition, or a new start of the log, is held against. */
struct world_ends {
    int64_t users_end;
    int64_t token;
    int64_t users_ms; /* The log's clock when the last batch of users came. */
};

enum { WORLD_SEEN_BYTES = 1 << 15 };

/* Of a log with keys: the newest record of one. */
struct world_newest {
    int64_t offset; /* 0: there is none. */
    uint64_t number;
    bool is_deletion;
};

struct world_fold {
    struct world_newest newest[WORLD_KEYS_MAX + 1];
    uint8_t seen[WORLD_SEEN_BYTES]; /* A bit for each record's number that is in the log. */
    struct world_ends ends;
    int64_t start; /* Of the log, as they say. */
    int64_t clock_ms;
    struct world_known producers[WORLD_PRODUCERS_MAX];
};

/* -- The judge's memory -- */

/* One batch, as it was seen first. */
struct world_batch {
    int64_t offset;
    int64_t offset_end;
    int32_t epoch;
    uint32_t crc;
    int32_t committed_epoch; /* Of whoever first called it committed. */
    bool is_acknowledged;
};

struct world_opening {
    int32_t epoch;
    int32_t node;
    uint64_t incarnation;
};

enum { HASTE_ROWS = 16 };

/* A place that was acknowledged from memory. */
struct world_held {
    struct quorum_position place;
    uint32_t holders; /* A bit for each node that had it then, and has not started without it. */
};

/* The newest of those, in a ring. */
struct world_haste {
    struct world_held rows[HASTE_ROWS];
    uint32_t last;
    uint64_t excused; /* How often one was given up. */
};

/* What was seen of one log. */
struct world_log {
    char name[16];

    struct world_batch *committed; /* In their order, without a hole. */
    struct world_ends *ends;       /* Of the log before each of them. */
    size_t committed_count;
    size_t committed_room;
    uint32_t *places; /* By offset: which batch of these. */
    size_t places_room;
    int64_t committed_end;
    int64_t acknowledged_end;
    uint64_t acknowledged;

    struct world_batch
        *written; /* A hash table by epoch and offset: whatever was written anywhere. */
    size_t written_count;
    size_t written_room; /* A power of two. */

    struct world_opening *openings;
    size_t opening_count;
    size_t opening_room;

    struct world_haste haste;

    int32_t leader_last; /* Who opened the last epoch. */
    int32_t guess;       /* Where clients go. */
    uint64_t value_last;
    uint64_t phase_acknowledged; /* In this phase. */
    int64_t token_last;          /* The highest that somebody wanted. */
    struct world_producer producers[WORLD_PRODUCERS_MAX];
    struct world_fold fold;

    struct membership_row config; /* The newest that is committed. */
    struct quorum_config wanted;
    bool is_settled; /* It has what is wanted. */
};

/* -- Reads -- */

enum world_read_kind { READ_NONE, READ_BARRIER, READ_QUORUM };

/* One under way. */
struct world_read {
    enum world_read_kind kind;
    int32_t node;
    uint32_t log;
    uint64_t begin_ns; /* World time. */
    uint64_t since_ns; /* The node's. */
    int64_t wanted_end;
    int64_t held_end; /* What was acknowledged from memory then, */
    uint64_t excused; /* and how often such things had been lost with right. */
    struct member_read inner;
};

/* -- Nodes -- */

/* What a client proposed, and what it will be told. */
struct world_proposal {
    struct world_offer offer;
    struct member_answer answer;
    uint32_t crc;
    bool is_early; /* It was acknowledged, and is not committed yet. */
};

/* The newest beat of another node about a log: heard from it, or confirmed by it. */
struct world_beat {
    struct quorum_member from;
    int32_t epoch;
    uint64_t time_ns; /* By the own clock: when it came, or was sent. */
};

/* What was durable of a log on a disk. */
struct world_kept {
    int64_t durable_end;
    int32_t promise_durable;
    uint32_t row_count;
    struct epoch_row rows[EPOCH_ROWS_MAX];
};

/* A disk that is no more. */
struct world_lost {
    struct quorum_member self;
    struct world_kept kept[WORLD_LOGS_MAX];
};

/* Who has a batch durable: a bit per node, and per lost disk. */
struct world_holders {
    uint32_t nodes;
    uint32_t lost;
};

/* The furthest that others heard of a replica's disk, see replication/rollback_check.c. */
struct world_heard {
    struct quorum_position position;
    int32_t by;
    uint64_t incarnation;
};

/* What a node has of one log. */
struct world_replica {
    struct world *world;
    int32_t node;
    uint32_t log;
    struct partition *partition; /* NULL while the node is down. */
    struct member *member;
    struct cache_place place;
    struct world_beat heard[WORLD_NODES_MAX]; /* Some members ask for these. */
    struct world_beat confirmed[WORLD_NODES_MAX];

    /* At the last look. */
    enum replica_role role;
    int32_t promise;
    struct quorum_position position;
    int64_t committed; /* And held against the history. */
    int64_t start;     /* Where the log began, */
    uint64_t restarts; /* and how often it was emptied in this life, */
    uint64_t told;     /* or was told who its members are. */

    uint32_t proposal_first; /* A ring. */
    uint32_t proposal_count;
    struct world_proposal proposals[PROPOSALS_MAX];

    uint64_t calm_ns; /* When it was last not suspect, or had no reason to wait for an operator. */
    int32_t promise_told; /* The highest that left the node, in any life. */

    struct world_kept kept; /* Of its last life, while the node is down. */
    int64_t config_end;     /* The newest configuration that it went by at the last look. */

    struct world_heard heard_most;
    struct quorum_position heard_before; /* That, when its disk was put back. */
    struct quorum_position started;      /* Promise and end at its last start. */
    bool has_other;                      /* It then had another batch at the end of heard_before. */
    int32_t hearer;                      /* Who had heard that, */
    bool asks_hearer;                    /* and whether its disk knew that node. */
};

enum world_node_state {
    NODE_DOWN,
    NODE_OPENING, /* It recovers until its own clock, which ran ahead, is reached. */
    NODE_UP,
};

struct world_node {
    int32_t number;  /* From 0; its node id is one more. */
    int32_t machine; /* In which its disk is: that of its own number, unless two are exchanged. */
    enum world_node_state state;
    struct quorum_member self;
    uint64_t incarnation;
    struct sim_disk *disk;
    struct sim_disk *disk_before; /* For roll_back. */

    /* While it is not down. */
    struct sim *sim;
    struct io_loop *loop;
    struct folder folder;
    struct shard *shard;
    struct shard_report report;

    /* Its monotonic clock: at world time `world_ns` it showed `local_ns`, and it goes on faster by
     * drift_ppm. */
    uint64_t world_ns;
    uint64_t local_ns;
    int32_t drift_ppm;
    int64_t wall_ms; /* How far the wall clock is off. */

    uint64_t beat_ns;     /* By its clock: when the next heartbeats go. */
    uint64_t start_ns;    /* When it starts again, while down. */
    uint64_t paused_ns;   /* It stands still until then. */
    uint64_t ready_ns;    /* When it has recovered. */
    uint32_t crash_after; /* So many events from now; 0: not. */
    bool crash_at_promise;
    bool crash_at_lead;
    bool may_fail;       /* A failing sync was injected. */
    bool is_damaged;     /* Bits of its disk have flipped, and may not have been found yet. */
    bool was_damaged;    /* Some may be left where nobody reads, below a log's start. */
    bool is_rolled_back; /* Likewise, and it was not told yet. */
    uint32_t slow_disk;
    uint32_t stalls; /* Its disk takes longer than an election. */
    uint32_t full_disk;
    uint32_t reads;    /* Under way here. */
    uint32_t impaired; /* Faults that hold it back. */

    struct world_replica replicas[WORLD_LOGS_MAX];
};

/* -- Network -- */

enum world_letter_kind { LETTER_MESSAGE, LETTER_LIVE, LETTER_CONFIRM };

struct world_letter {
    enum world_letter_kind kind;
    int32_t from;
    int32_t to;
    uint32_t log;
    struct member_letter inner; /* MESSAGE; its batches lie in `data`. */
    struct quorum_member self;  /* LIVE, CONFIRM: its sender, down to the disk; likewise: */
    int32_t epoch;
    int64_t committed;
    uint64_t sent_ns;

    uint8_t *data;
    size_t room;
    bool is_gone;    /* Its sender fell, and it was still there. */
    bool is_spoiled; /* A bit of its batches was flipped on the way. */
    uint32_t users;  /* Arrivals that are still to come. */
    uint32_t next_free;
};

struct world_arrival {
    uint64_t time_ns;
    uint64_t order;
    uint32_t letter;
};

struct world_network {
    struct prng prng;
    struct world_letter *letters;
    uint32_t free_first;
    uint32_t letter_count;
    struct world_arrival *arrivals; /* A heap. */
    uint32_t arrival_count;
    uint64_t order;
    uint64_t last_ns[WORLD_NODES_MAX][WORLD_NODES_MAX]; /* The latest arrival, by link. */
    uint32_t cuts[WORLD_NODES_MAX][WORLD_NODES_MAX];    /* How many faults cut a link. */
    uint32_t slow[WORLD_NODES_MAX];
    uint32_t storms;
};

/* -- Faults -- */

struct world_active {
    enum world_fault fault;
    uint64_t end_ns;
    int32_t node;
    int32_t other;
    uint32_t group; /* Of a split: a bit per node. */
};

enum world_rollback_state {
    ROLLBACK_NONE,
    ROLLBACK_WANTED,
    ROLLBACK_ERRING,
    ROLLBACK_AWAY,
    ROLLBACK_BACK,
    ROLLBACK_MENDING, /* All are damaged. */
};

/* What a disk comes back with: what it had at the node's last start, when this was thought of, or
 * a moment ago, as one does that calls durable what it still has in its memory; nothing, though the
 * node has its name; or all, with bits that have flipped, or but for a write. Or all disks have
 * such bits. */
enum world_rollback_depth {
    ROLLBACK_TO_START,
    ROLLBACK_TO_LATELY,
    ROLLBACK_TO_NOW,
    ROLLBACK_TO_NOTHING,
    ROLLBACK_DAMAGED,
    ROLLBACK_WRITE_LOST,
    ROLLBACK_WRITE_ASTRAY,
    ROLLBACK_HELIX,
};

/* Offsets of a log: from @first to before @end. */
struct world_range {
    int64_t first;
    int64_t end;
};

struct world_rollback {
    enum world_rollback_state state;
    enum world_rollback_depth depth;
    bool is_power_cut; /* All nodes fall with it, and none has in memory what it was told. */
    bool at_farewell;  /* It is put back when who leads the first log is leaving that, */
    bool is_struck;    /* which it was told to. */
    int32_t node;
    uint64_t since_ns;
    uint64_t erring_ns;                   /* So long it goes on after it began to err. */
    uint64_t faults;                      /* That its disk had had by then. */
    int64_t acknowledged[WORLD_LOGS_MAX]; /* When the disk was put back. */
    struct world_range damaged[WORLD_LOGS_MAX][WORLD_NODES_MAX]; /* By a helix, and still so. */
};

enum world_phase { PHASE_TROUBLE, PHASE_CORE, PHASE_ALL, PHASE_REST, PHASE_RUIN };

struct world {
    const struct world_options *options;
    struct world_result *result;
    struct quorum_config config;
    uint64_t now_ns;
    enum world_phase phase;
    uint64_t phase_ns; /* When it began. */
    bool is_over;
    bool is_ending; /* All faults end. */
    uint32_t core;  /* A bit per node. */

    struct prng node_prng;
    struct prng client_prng;
    struct prng fault_prng;
    struct prng judge_prng;

    struct world_node nodes[WORLD_NODES_MAX];
    struct world_log logs[WORLD_LOGS_MAX];
    struct world_network network;

    /* When each next does something: the nodes, and behind them these. */
    uint64_t next_ns[WORLD_NODES_MAX + 4];

    uint32_t active_count;
    struct world_active actives[ACTIVE_MAX];
    uint64_t fault_total;
    uint64_t fault_next_ns;
    uint64_t lull_ns; /* Clients are silent until then. */
    struct world_rollback rollback;

    bool has_changes; /* Of members. */
    uint32_t lost_count;
    struct world_lost lost[LOST_MAX];

    struct world_node image; /* Where crash images are opened. */
    uint8_t *buffer;         /* READ_BYTES. */
    struct world_read reads[READS_MAX];
    struct world_tables *tables; /* NULL: the logs have no keys. */
};

/* Behind the nodes in next_ns. */
enum { ACTOR_NETWORK = WORLD_NODES_MAX, ACTOR_CLIENTS, ACTOR_FAULTS, ACTOR_MEMBERS, ACTORS };

/* -- sim.c -- */

/** End the run: something that was promised was not kept. */
void world_violate(struct world *world, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/** Mix @value into the hash of the run. */
void world_mix(struct world *world, uint64_t value);

/** Count one of @count. */
static inline void world_count(struct world *world, enum world_count count)
{
    world->result->counts[count]++;
}

/** Return a time around @mean_ns: from a tenth to twice of it. */
uint64_t world_around(struct prng *prng, uint64_t mean_ns);

/** Return the node that leads @log and whose member says so, any of several, or NOBODY. */
int32_t world_leader(struct world *world, uint32_t log);

/* -- disk.c -- */

/** Return a disk with the folder, the journal and the @logs logs of a node that was never up. The
 * same for all nodes and runs. Gives: sim_disk_destroy. */
struct sim_disk *world_disk_create(const struct world_options *options);

/** Open folder, shard and logs of a node on node->sim. False: @reterr says why. */
bool world_disk_open(const struct world_options *options,
                     struct world_node *node,
                     struct pyr_error *reterr);

/** Close what world_disk_open opened, also where it failed half way, writing nothing. */
void world_disk_leave(struct world_node *node);

/* -- node.c -- */

/** Set the clock of @node, which is not down, to the world's. */
void node_clock_set(struct world *world, struct world_node *node);

/** Let the disk of @node, if it is up, be as slow as its faults say. */
void node_latency_set(const struct world *world, const struct world_node *node);

/** Return who @node takes itself for: the node of its machine, with the storage of its disk. */
struct quorum_member node_name(const struct world_node *node);

/** Set up @node with a disk, down, to start at once. */
void node_init(struct world *world, int32_t number, struct sim_disk *disk);

/** Let @node fall, and come back at @start_ns. */
void node_crash(struct world *world, struct world_node *node, uint64_t start_ns);

/** Let the next thing happen at @node. */
void node_happen(struct world *world, struct world_node *node);

/** Do what follows after something came to @node, which is up: turn it, look at it, and plan. */
void node_turn(struct world *world, struct world_node *node);

/** Note when @node next has something to do. */
void node_plan(struct world *world, struct world_node *node);

/** Free what @node holds, crashing it if it is up. */
void node_deinit(struct world *world, struct world_node *node);

/* -- network.c -- */

void network_init(struct world *world);
void network_deinit(struct world *world);

/** Send a copy of @letter on its link. */
void network_send(struct world *world, const struct world_letter *letter);

/** Let the next letter arrive. */
void network_happen(struct world *world);

/** Return whether the members of @node ask who is alive, as those of a node with thousands do; else
 * they are told of each beat. */
bool network_asks(const struct world *world, int32_t node);

/** Lose what @node has sent and nobody has got yet: it falls. */
void network_forget(struct world *world, int32_t node);

/** End all faults of links. */
void network_heal(struct world *world);

/* -- codec_roundtrip.c -- */

/** Return whether both ends of @letter speak a version that has it. */
bool network_can_say(const struct world *world, const struct world_letter *letter);

/** Write @letter as a frame into the memory of @copy, a copy of it, and what the frame says into
 * @copy. */
void network_write(struct world *world,
                   const struct world_letter *letter,
                   struct world_letter *copy);

/* -- clients.c -- */

/** Propose a batch to some log, perhaps more, perhaps read. */
void clients_happen(struct world *world);

/** Look at what became of the proposals at @replica. */
void clients_look(struct world *world, struct world_replica *replica);

/** Forget the proposals at @replica, whose node falls: nobody knows what becomes of them. */
void clients_forget(struct world *world, struct world_replica *replica);

/* -- idempotent_clients.c -- */

void producers_begin(struct world *world);

/** Choose in *@ret_offer what is proposed next to @log: of producer @who, or of none. A batch that
 * was never sent only if @may_begin. False: nothing. */
bool producers_next(struct world *world,
                    struct world_log *log,
                    int32_t who,
                    bool may_begin,
                    struct world_offer *ret_offer);

/** Note that a node has taken @offer and will answer it. */
void producers_sent(struct world *world, struct world_log *log, struct world_offer *offer);

/** Note that @proposal, made at @replica, is answered; without @is_told nobody knows how. */
void producers_told(struct world *world,
                    struct world_replica *replica,
                    const struct world_proposal *proposal,
                    bool is_told);

/** Return whether no batch of a producer of @log is under way. */
bool producers_are_done(const struct world *world, const struct world_log *log);

/* -- check_state.c -- */

void fold_start(struct world *world, struct world_log *log);

/** Fold in @batch with @header, the newest of the history of log @index. */
void fold_note(struct world *world,
               uint32_t index,
               const struct batch_header *header,
               struct bytes batch);

/** Hold what @replica, which has all that is committed and nothing else, knows of producers,
 * token and ends against what the history says. */
void fold_compare(struct world *world, struct world_replica *replica);

/* -- check_leaks.c -- */

/** Return what @node, to which nothing comes any more, still holds on to; NULL: nothing. */
const char *rest_missing(const struct world *world, const struct world_node *node);

/* -- faults.c -- */

/** Let the next fault begin, or end. */
void faults_happen(struct world *world);

/** End all faults. */
void faults_end(struct world *world);

/** Return whether one more node may be held back. */
bool faults_may_impair(const struct world *world, int32_t node);

/* -- log_reader.c -- */

/** What is told of each batch: false ends the walk. */
typedef bool (*read_visit_fn)(void *ctx, const struct batch_header *header, struct bytes batch);

/**
 * Hand @visit the batches of @replica from @offset on that end at or below @offset_end, in the
 * cache and in segments. What is neither committed nor in the cache cannot be read and is left out.
 * False: the visit, or an error, ended it; an error is a violation.
 */
bool read_walk(struct world *world,
               struct world_replica *replica,
               int64_t offset,
               int64_t offset_end,
               read_visit_fn visit,
               void *ctx);

/* -- check_linearizable.c -- */

/** Begin a read of @log at node @number, which is up: behind a barrier or of a quorum. */
void reads_begin_at(struct world *world, int32_t number, uint32_t log);

/** Ask @node, which is up, for a read this very moment, as one that lay waiting for it would. */
void reads_at_once(struct world *world, struct world_node *node);

/** Look how far the reads at @node are. */
void reads_look(struct world *world, struct world_node *node);

/** End the reads at @node, which falls. */
void reads_forget(struct world *world, struct world_node *node);

/* -- check_logs.c, check_durability.c -- */

/** Look at @replica after its node was turned. */
void judge_look(struct world *world, struct world_replica *replica);

/** Note that @replica has another role, or promise. */
void judge_role(struct world *world, struct world_replica *replica);

/** Note that @replica has started: hold what it brought back against what it told. */
void judge_start(struct world *world, struct world_replica *replica);

/** Keep of @replica, whose node falls, what must still be on its disk. */
void judge_crash(struct world_replica *replica);

/** Note what is said in @letter before it leaves. */
void judge_send(struct world *world,
                struct world_replica *replica,
                const struct world_letter *letter);

/** Note that the batch with @header was written. */
void judge_written(struct world *world, uint32_t index, const struct batch_header *header);

/** Note that a client was told of @proposal, made at @replica, where it stands, or what stands for
 * it since it was refused. */
void judge_acknowledge(struct world *world,
                       struct world_replica *replica,
                       const struct world_proposal *proposal);

/** Look at @replica as one that reads under a lease. */
void judge_lease_read(struct world *world, struct world_replica *replica);

/** Read some committed range of @replica. */
void judge_read(struct world *world, struct world_replica *replica);

/** Hold all of @replica's log against the history; @is_final: and its checksums, and the history
 * against it. */
void judge_walk(struct world *world, struct world_replica *replica, bool is_final);

/** Return who has the batch of @epoch that ends at @offset_end durable. */
struct world_holders judge_holders(struct world *world,
                                   uint32_t index,
                                   int32_t epoch,
                                   int64_t offset_end);

void judge_init(struct world *world);
void judge_deinit(struct world *world);

/* -- check_relaxed_ack.c -- */

/** Note what @replica has acknowledged from memory, and be its operator. */
void haste_judge(struct world *world, struct world_replica *replica);

/** Note what @replica, which has started, has no more. */
void haste_start(struct world *world, struct world_replica *replica);

/** Hold the log of @replica, which has begun to lead, against what was acknowledged. */
void haste_opening(struct world *world, const struct world_replica *replica);

/** Return the furthest end that was acknowledged from memory and may not be lost. */
int64_t haste_end(const struct world_haste *haste);

/* -- fault_reconfigure.c -- */

/** Begin with the members that all logs were made with. */
void members_begin(struct world *world);

/** Let whoever leads go on towards the members that are wanted. */
void members_happen(struct world *world);

/** Look whether @batch, with @header and newest in the history of log @index, is a configuration.
 */
void members_note(struct world *world,
                  uint32_t index,
                  const struct batch_header *header,
                  struct bytes batch);

/** Return how many of W lack the batch that ends at @offset_end, which @holders have; 0 or less:
 * none do. */
int32_t members_missing(const struct world *world,
                        uint32_t index,
                        int64_t offset_end,
                        const struct world_holders *holders);

/** Return whether @node is a voter of log @index by now: nobody remembers one that has left. */
bool members_is_voter(const struct world *world, uint32_t index, int32_t node);

/** Want other members for some log. */
bool members_change(struct world *world);

/** Want all nodes as members of all logs. */
void members_restore(struct world *world);

/** Want all nodes but @node for log @index. */
void members_strike(struct world *world, uint32_t index, int32_t node);

/** Return whether one more disk may be lost. */
bool members_may_lose(const struct world *world);

/** Let @node, which is down, have an empty disk, and be wanted with that. */
void members_lose(struct world *world, struct world_node *node);

/* -- fault_rollback.c -- */

/** Want the disk of @node to be put back. */
bool rollback_begin(struct world *world, struct world_node *node, enum world_fault fault);

/** Give @node, which does not start with the disk that it has now, because of @error, an empty one.
 */
void rollback_refused(struct world *world, struct world_node *node, const struct pyr_error *error);

/** Let some bits of the disk of @node, which is down, flip. */
void rollback_damage(struct world *world, struct world_node *node);

/** Return whether one is wanted, or was and its node was not told yet: nothing else goes wrong. */
bool rollback_is_on(const struct world *world);

/** Go on with it. */
void rollback_look(struct world *world);

/** Return when that is due. */
uint64_t rollback_next_ns(const struct world *world);

/** Note what @letter, which has arrived and was taken, says of its sender's disk. */
void rollback_heard(struct world *world, const struct world_letter *letter);

/* -- fault_disjoint_corruption.c -- */

/** Flip a bit in each voter's copy of each log, where it can be within the bound. All are up. */
void helix_damage(struct world *world);

/** Return whether the disk of @replica, which is up, has again what helix_damage has spoiled there;
 * if not, tell it, as its scrub would. */
bool helix_is_mended(struct world *world, struct world_replica *replica);

/* -- check_crash_image.c -- */

/** Look for @batch of @log in crash images of the nodes: W of them have it. */
void image_check(struct world *world, uint32_t log, const struct world_batch *batch);

/* -- trace.c -- */

/** Print a line, if anybody reads: what happened at @node about @log, and how all replicas of the
 * log stand. NOBODY and a log past the last: about all. */
void history_line(struct world *world, int32_t node, uint32_t log, const char *format, ...)
    __attribute__((format(printf, 4, 5)));

/** Print a line about @letter, if anybody wants to read of letters. */
void history_letter(struct world *world, const struct world_letter *letter, const char *what);

/* Whether history_line would print: so that nothing is computed for nobody. */
#define HISTORY(world, ...) \
    ((world)->options->history ? history_line((world), __VA_ARGS__) : (void)0)

#endif /* SIM_REPLICA_INTERNAL_H */
