/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulated cluster that has used every feature which leaves files in a data directory, and a
 * check of everything that its clients were promised.
 *
 * Functions that return a text return NULL on success, and otherwise say what went wrong.
 */
#pragma once

#include "sim/cluster/client.h"
#include "sim/cluster/group_clients.h"
#include "sim/cluster/member_client.h"
#include "sim/cluster/txn_client.h"
#include "sim/io/object_store.h"

#define TIERED_TOPIC "tiered"

/* Return the text of @call if it has failed. */
#define TRY_TEXT(call) RETURN_IF(const char *failure = (call), failure, failure)

struct damage_fixture {
    struct cluster_sim *cluster;
    int32_t nodes;
    struct txn_client client;
    struct readers readers;
    struct member_client workers; /* For the share group. */
    struct sim_store *store;
    uint32_t exit_count;   /* Times that a node has stopped itself. */
    uint32_t repair_count; /* Repairs that the nodes have logged. */
    uint32_t damage_count; /* Times that they have logged damage which they cannot repair. */
    bool spares_table;     /* Writes leave out the table. */
    void (*on_start)(struct sim *sim); /* See struct cluster_sim_options. May be NULL. */

    /* What clients must find. */
    uint32_t table_round;  /* The last round that has written to the table. */
    uint32_t round;        /* Rounds of writes so far. It is also both groups' offset. */
    int64_t producer;      /* The producer id of the transactional id. */
    uint32_t record_count; /* Committed records in SIM_TXN_LEFT, from `offset_start` on. */
    int64_t offset_start;
    int64_t lost_count; /* Records whose loss was accepted. */
    bool is_restored;   /* The deleted topic is back. */
};

/** Form a cluster of @nodes, and run the workload until logs are compacted and trimmed. Free it
 * with damage_fixture_stop(). */
void damage_fixture_start(struct damage_fixture *fixture, int32_t nodes);

/** Like damage_fixture_start(). Unless @epochs_max is 0, a log remembers only that many leader
 * epochs, and the nodes restart between writes so that it has more. */
void damage_fixture_start_with_epochs(struct damage_fixture *fixture,
                                      int32_t nodes,
                                      uint32_t epochs_max);

/** Restart all nodes with @path as their storage.wal.dir. */
void damage_fixture_move_wals(struct damage_fixture *fixture, const char *path);

/** Free the cluster. */
void damage_fixture_stop(struct damage_fixture *fixture);

/** Write to every log: replace an ACL, move the offsets of a consumer group and a share group, and
 * commit and abort a transaction. */
const char *damage_fixture_write(struct damage_fixture *fixture);

/** Check the topics, ACLs, offsets, schemas and transactions. With @may_lack_records, a reader of a
 * user's topic may get an error, but never a wrong result. */
const char *damage_fixture_check(struct damage_fixture *fixture, bool may_lack_records);

/** Do what `pyralog topic accept-loss` does for each topic of a single node. */
const char *damage_fixture_accept_losses(struct damage_fixture *fixture);

/** Return whether `pyralog log verify` would find fault with the stopped node @number. */
bool damage_fixture_fails_verify(struct damage_fixture *fixture, int32_t number);

/** Restore the topic that the workload has deleted. The check includes it from then on. */
const char *damage_fixture_restore_topic(struct damage_fixture *fixture);

/** Complete a checkpoint on every running node. */
void damage_fixture_checkpoint(struct damage_fixture *fixture);

/** Shut node @number down cleanly. */
void damage_fixture_shut_down(struct damage_fixture *fixture, int32_t number);
