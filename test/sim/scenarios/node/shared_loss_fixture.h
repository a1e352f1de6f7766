/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulated cluster with one log, whose replicas the tests damage.
 */
#pragma once

#include "sim/scenarios/node/damage_fixture.h"

enum { NODES = 3, RECORDS = 55, SEGMENT_BYTES = 20000, VALUE_BYTES = 900, LARGE_BYTES = 9000 };

enum { ALL_NODES = (1 << NODES) - 1 };

#define RECORD(offset) (UINT64_C(1) << (offset))

struct scene {
    struct cluster_sim *cluster;
    int32_t nodes;
    int32_t bystander; /* The node that should have no replica of the log, or -1. */
    struct log_id log;
    int64_t end;
    char message[512]; /* The last one about damage in any node's log. */
};

/** Run the simulation for @seconds. */
void wait_s(struct scene *scene, uint64_t seconds);

/** Return the replica on node @number, or NULL if it has none. */
struct replica *replica_on(struct scene *scene, int32_t number);

/** Wait for a leader, and return its node's number. */
int32_t await_leader(struct scene *scene);

/** Send @request to the leader, and return its response. */
struct wire_message ask_leader(struct scene *scene, struct wire_message request);

/** Shut node @number down cleanly. */
void stop_node(struct scene *scene, int32_t number);

/** Crash every node. */
void crash_all(struct scene *scene);

/** Start every node, and let the cluster settle. */
void start_all(struct scene *scene);

/** Delete each file of node @number whose path contains @text. */
void delete_files(struct scene *scene, int32_t number, const char *text);

/** Crash and start every node. */
void restart_all(struct scene *scene);

/** Restart so that each replica has to read its whole log to build its state. */
void restart_without_snapshots(struct scene *scene);

/** Return the batch for the record at @offset. The last initial one spans several blocks. */
struct bytes_mut batch_for(int64_t offset);

/** Try to append the next record, with a condition that needs the leader's state. */
enum pyr_err try_append(struct scene *scene);

/** Append the next record. */
void append_record(struct scene *scene);

/** Fetch the record at @offset from the leader. */
struct wire_message fetch_record(struct scene *scene, int64_t offset);

/** Return a bit mask of the records whose fetch fails. */
uint64_t failing_records(struct scene *scene);

/** Check that the leader serves all records, except for those in the two bit masks. */
void expect_records(struct scene *scene, uint64_t failing, uint64_t dropped);

/** Move the leadership to node @number. */
void make_leader(struct scene *scene, int32_t number);

/** Check that every replica ends up without damage, and lacks only the records in @dropped. */
void expect_healed(struct scene *scene, uint64_t dropped);

/** Flip a bit of the record at @offset, in each file of node @number with @suffix. */
void flip_in_files(struct scene *scene, int32_t number, int64_t offset, const char *suffix);

/** Flip a bit of the record at @offset in the segments and the WAL of node @number. */
void flip_record(struct scene *scene, int32_t number, int64_t offset);

/** Call flip_record() for every node. */
void flip_everywhere(struct scene *scene, int64_t offset);

/** Flip a bit in the batch with the raw @offset on each node in the bit mask @nodes. */
void flip_batch(struct scene *scene, uint32_t nodes, int64_t offset);

/** Flip a bit in the batch with the raw @offset, in the segments and the WAL of node @number. */
void flip_batch_and_wal(struct scene *scene, int32_t number, int64_t offset);

/** Return whether any running node knows of a salvage of the log that has not ended. */
bool is_in_salvage(struct scene *scene);

/** Do what `pyralog topic accept-loss` does. */
void accept_losses(struct scene *scene);

/** Do what `pyralog backup fill` does, for one damaged record in each segment. */
void fill_losses(struct scene *scene);

/** Start @nodes with a log whose records are all in segments, and no longer in memory. */
void scene_start(struct scene *scene, int32_t nodes);
