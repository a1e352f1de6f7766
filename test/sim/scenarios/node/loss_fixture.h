/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A single simulated node with one topic, whose files the tests damage.
 */
#pragma once

#include "sim/cluster/client.h"

/* A block overlaps at most BLOCK_RECORDS records, and a segment holds SEGMENT_RECORDS. */
enum { VALUE_BYTES = 900, RECORDS = 55, KEYS = 40, BLOCK_RECORDS = 6, SEGMENT_RECORDS = 20 };

enum { SEGMENT_BYTES = 20000 };

enum damage { DAMAGE_BIT, DAMAGE_ZEROS, DAMAGE_SECTOR, DAMAGE_CUT, DAMAGE_DELETED, DAMAGE_COUNT };

struct fixture {
    struct cluster_sim *cluster;
    struct log_id log;
    int64_t end;
    int64_t timestamp_ms; /* That of the records which are produced next. */
    int64_t key_shift;    /* Added to a record's offset to choose its key. */
    int64_t start_ms;     /* The wall clock before the first record. */
    char message[512];    /* The last one about damage in the node's log. */
    bool has_aborted;     /* The node has logged that it aborted transactions. */
    char incomplete[512]; /* The last report of committed transactions that lack records. */
    bool has_fenced;      /* A coordinator has aborted a transaction because of a loss. */
    bool has_lost_wal;
    bool has_rejected_files; /* The node has logged that segments were outdated. */
    bool has_lost_state;     /* The node has logged producer_state_lost. */
};

/** Run the simulation for @seconds. */
void fixture_run_s(struct fixture *fixture, uint64_t seconds);

/** Send @request to the node, and return its response. */
struct wire_message fixture_ask(struct fixture *fixture, struct wire_message request);

/** Start a node whose logs are inline from the @inline_from-th on, and create @topic. */
void fixture_start_node(struct fixture *fixture,
                        const char *topic,
                        struct sim_settings settings,
                        uint32_t inline_from);

/** Start a node, and create @topic. */
void fixture_start(struct fixture *fixture, const char *topic, struct sim_settings settings);

/** Stop the node. */
void fixture_shut_down(struct fixture *fixture);

/** Stop the node, and leave its segments with the only copy of their records. */
void fixture_stop(struct fixture *fixture);

/** Start the node again. */
void fixture_resume(struct fixture *fixture);

/** Produce @count records, each in its own batch. They must get the next offsets. */
void fixture_produce(struct fixture *fixture, int count);

/** Return whether the first batch of @data has the record at @offset. */
bool begins_with_record(struct bytes data, int64_t offset);

/** Run until compaction has processed the raw offsets below @end. */
void fixture_compact(struct fixture *fixture, int64_t end);

/** Replace the contents of the file @path with @contents from sim_damage_read(), and free those. */
void fixture_put_back(struct fixture *fixture, const char *path, struct bytes_mut contents);

/** Return the log of the fixture's topic. */
struct partition *fixture_partition(struct fixture *fixture);

/** Get the path of the segment that holds the raw @offset. */
void fixture_find_segment(struct fixture *fixture, int64_t offset, char ret_path[PATH_BYTES_MAX]);

/** Do @damage to the file @path at @position. */
void fixture_inflict(struct fixture *fixture,
                     const char *path,
                     enum damage damage,
                     int64_t position);

/** Stop the node, damage the segment that holds the raw @offset, and start the node again. */
void fixture_damage_while_stopped(struct fixture *fixture,
                                  int64_t offset,
                                  enum damage damage,
                                  int64_t position);

/** Do what `pyralog topic accept-loss` does, and return the number of lost records. */
int64_t fixture_accept_loss(struct fixture *fixture);

/** Crash the node, delete its WAL files, and start it again. */
void fixture_lose_wal(struct fixture *fixture);

/** Return the value of the record at @offset, which is valid until the next call. */
struct bytes fixture_value_at(int64_t offset);
