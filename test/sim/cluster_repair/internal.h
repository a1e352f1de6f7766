/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of a run of the repair profile. Its clients send one request at a time, and run the
 * simulation until the response arrives.
 *
 * A set of nodes is a bit mask.
 */
#pragma once

#include "base/time_units.h"
#include "sim/cluster/txn_client.h"
#include "sim/cluster_repair/profile.h"

enum {
    RUN_NODES_MAX = 3,
    RUN_RECORDS_MAX = 8192,
    RUN_WOUNDS_MAX = 512,
    RUN_FILES_MAX = 1024,
    RUN_WRITERS = 2 * SIM_TXN_LOGS, /* Writer n writes only to log n % SIM_TXN_LOGS. */
    /* The most that lies between two entries of a segment's index, apart from a large batch. */
    RUN_INTERVAL_BYTES = BLOCK_BYTES + 1024,
};

#define NODE_BIT(number) (1U << (number))

/* Where a record or a commit marker is stored. */
struct copies {
    int64_t raw;         /* The raw offset of its batch; 0 until it has been seen on a disk. */
    uint32_t in_segment; /* The nodes that had it in a segment at the last audit. */
    uint32_t as_written; /* Those among them whose segment was never rewritten. */
    uint32_t in_wal;
    uint32_t wal_damaged; /* The nodes whose WAL may no longer supply it. */
    bool may_be_lost;     /* At some time in this episode, no promise has covered it. */
};

enum outcome { OUTCOME_OPEN, OUTCOME_UNKNOWN, OUTCOME_COMMITTED };

/* A write outside a transaction has one of these too, without a producer. */
struct run_txn {
    enum outcome outcome; /* An aborted transaction stays open. */
    int64_t producer;
    int16_t epoch;
    struct copies marker;
};

struct run_record {
    enum sim_txn_log log;
    uint32_t key;
    bool is_tombstone;
    struct run_txn *txn;
    int64_t offset; /* -1 until it has been acknowledged or served. */
    struct copies copies;
    bool is_reported;    /* A node has logged its offset as damaged. */
    bool is_accepted;    /* The operator has accepted its loss. */
    bool is_lost;        /* It was skipped, and that was allowed. */
    uint64_t last_fetch; /* The number of the last fetch that has returned it, or 0. */
};

struct run_log {
    int64_t start;  /* The highest offset that a trim has asked for. */
    int64_t end;    /* Every offset below this is known to be in use. */
    bool may_abort; /* A node has said, in this episode, that transactions may be lost. */
    bool has_loss;  /* A leader has reported, in this episode, that no replica can repair it. */
};

struct run_writer {
    struct sim_txn_request request; /* Its producer is -1 while it must be initialized. */
    struct run_txn *txn;            /* NULL between transactions. */
};

/* Damage that this episode has done to a file of a log. */
struct wound {
    int32_t node;
    char path[PATH_BYTES_MAX];
    int64_t position;
    int64_t position_end;
    /* The rest is set only for a .log of a user's topic: the raw offsets that it may cost. */
    enum sim_txn_log log;
    int64_t raw;
    int64_t raw_end;
    /* The same, widened to the intervals of the index. A repair by hashes needs all of those. */
    int64_t near_raw;
    int64_t near_raw_end;
    bool keeps_hashes;      /* The node's index can still prove a copy of them. */
    bool undoes_compaction; /* A single node may have got back a .log from before a compaction. */
};

struct run_node {
    bool is_full;
    /* Since its start, it has lost the WAL file, unsealed segment or directory that allows it to
     * stop (docs/reference/recovery.md). */
    bool may_stop;
    bool has_exited;    /* It is down because it has stopped by itself. */
    bool is_wal_broken; /* Recovery may use nothing of its WAL. */
    /* After a crash, the raw offset from which each log is replayed; otherwise INT64_MAX. */
    int64_t replay_start[SIM_TXN_LOGS];
    /* The end of each log's records and markers at the last audit. */
    int64_t raw_end[SIM_TXN_LOGS];
    /* The same for all entries, including internal ones, when the node was last seen running. */
    int64_t durable_end[SIM_TXN_LOGS];
    struct sim_disk *earlier; /* Its disk earlier in the episode, for stale files. */
    struct pyr_error refusal; /* Why its last start has failed. */
};

struct run {
    struct cluster_sim *cluster;
    int32_t nodes;
    int32_t whole_node; /* The node that REPAIR_MODE_HEAL spares, or -1. */
    struct prng prng;
    FILE *history;
    struct fuzz_result *result;
    bool is_over; /* The run has met a violation. */
    uint64_t scrub_ns;
    bool cuts_wal;        /* The WAL of the single node often loses its end in a crash. */
    bool loses_snapshots; /* Damage to a .log also costs both copies of its log's snapshot. */
    bool accepts_losses;  /* storage.accept_loss is set. */
    struct run_node states[RUN_NODES_MAX];

    struct txn_client client;
    struct run_writer writers[RUN_WRITERS];
    uint64_t abort_percent;
    uint64_t large_percent; /* Of the batches, those that bypass the WAL. */

    struct run_log logs[SIM_TXN_LOGS];
    struct run_record records[RUN_RECORDS_MAX]; /* By number. */
    uint32_t record_count;
    struct run_txn txns[RUN_RECORDS_MAX];
    uint32_t txn_count;
    uint64_t fetch_count; /* Successful fetches. They are numbered from 1. */

    struct wound wounds[RUN_WOUNDS_MAX];
    uint32_t wound_count;
    char files[RUN_FILES_MAX][PATH_BYTES_MAX]; /* Space for the choice of a file. */
};

/* -- profile.c -- */

/** Add a line to the history. */
__attribute__((format(printf, 2, 3))) void run_trace(const struct run *run,
                                                     const char *format,
                                                     ...);

/** End the run with a violation, unless it has one. */
__attribute__((format(printf, 2, 3))) void run_violate(struct run *run, const char *format, ...);

#define RUN_COUNT(run, name) ((run)->result->counts[FUZZ_COUNT_##name]++)

/** Return true @percent times in a hundred. */
bool run_chance(struct run *run, uint64_t percent);

/** Return a number below @end. Each order of magnitude is about as likely as any other. */
uint64_t run_draw_scale(struct run *run, uint64_t end);

/** Return the replica of @log on node @number, or NULL. */
struct replica *run_replica(struct run *run, int32_t number, enum sim_txn_log log);

/* -- workload.c -- */

/** Create the topics, and set storage.accept_loss if the run has it. */
void clients_begin(struct run *run);

/** Send @count random requests. */
void clients_run(struct run *run, uint64_t count);

/** Send the native @request for @log to its leader. @ret_log is a field of @request. */
enum pyr_err clients_ask(struct run *run,
                         enum sim_txn_log log,
                         struct wire_message *request,
                         struct log_id *ret_log,
                         struct wire_message *ret_response);

/** Ask the leader of @log to hand over to node @number. */
void clients_move_leader(struct run *run, enum sim_txn_log log, int32_t number);

/** Read all of @log, stepping over errors. Return whether there was none, and no transaction is
 * open. */
bool clients_read_all(struct run *run, enum sim_txn_log log);

/** Scan the table, and return whether that has succeeded. */
bool clients_scan_table(struct run *run);

/** Abort the open transactions. Return whether that has succeeded. */
bool clients_abort_all(struct run *run);

/** Commit a transaction with each writer. Return whether all have succeeded. */
bool clients_commit_all(struct run *run);

/* -- faults.c -- */

/** Inject a random fault. */
void faults_inject(struct run *run);

/** Crash node @number, or stop it cleanly, if it is up. */
void faults_take_down(struct run *run, int32_t number, bool is_crash);

/** Try to start node @number, if it is down. Return whether it is up. */
bool faults_start(struct run *run, int32_t number);

/** Crash a node in the middle of a repair, if one begins soon. */
void faults_crash_in_repair(struct run *run);

/* -- damage.c -- */

/** Damage a random file of node @number, and perhaps the same place on other nodes. */
void damage_inflict(struct run *run, int32_t number);

/** Delete or truncate the WAL file of node @number that has the newest record. */
void damage_cut_wal(struct run *run, int32_t number);

/** Copy the nodes' disks. A file that becomes stale returns to that version. */
void damage_remember_files(struct run *run);

/** Free those copies. */
void damage_forget_files(struct run *run);

/* -- copies.c -- */

/** Return the user's log that has the file @path, or SIM_TXN_LOGS. */
enum sim_txn_log copies_log_of(const char *path);

/** Note which copies @wound may destroy. Call this before the damage is done. */
void copies_note_wound(struct run *run, struct wound wound);

/** Find the records and markers that have no intact copy now. */
void copies_audit(struct run *run);

/** Note where the logs of node @number end. Call this before it goes down. */
void copies_note_durable_ends(struct run *run, int32_t number);

/** Return the position in the WAL file @path up to which its newest flush proves it durable. */
int64_t copies_proven_end(struct run *run, int32_t number, const char *path);

/** Get the WAL file of node @number that has the newest record. Returns false if none has any. */
bool copies_find_newest_wal(struct run *run, int32_t number, char ret_path[PATH_BYTES_MAX]);

/** Add to the history the intact batches in the segments of @log, by their raw offsets. */
void copies_trace_log(struct run *run, enum sim_txn_log log);

/** End the episode: all damage is repaired or dropped. */
void copies_forget_damage(struct run *run);

/* -- oracle.c -- */

/** Check and note that the write of @record was acknowledged with @offset. */
void oracle_on_ack(struct run *run, struct run_record *record, int64_t offset);

/** Check the response to the client's fetch. */
void oracle_on_fetch(struct run *run);

/** Check the rows of the table, which are in the client's response. */
void oracle_on_table(struct run *run);

/** Note what a node's log message says about losses. */
void oracle_on_log(struct run *run, const char *event, const char *text);

/** Note that the operator has accepted the loss of the offsets from @first to before @end. */
void oracle_on_accept(struct run *run, enum sim_txn_log log, int64_t first, int64_t end);

/* -- operator.c -- */

/** Run `pyralog topic accept-loss` once for @log. Return whether it finds no damage.
 * As in the CLI, the request that @is_first has the leader check its log again. */
bool operator_accept_loss(struct run *run, enum sim_txn_log log, bool is_first);

/** End the faults, and follow the guide until the cluster is healthy. */
void operator_recover(struct run *run);
