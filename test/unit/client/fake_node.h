/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two fake nodes that respond to a client like a cluster, with fault injection.
 *
 * They serve one topic, "orders", and share one log that checks sequence numbers like a real one.
 * The test chooses the leader and the outcome of upcoming appends. Responses are sent from
 * transport threads, so tests change the state under the lock.
 */
#pragma once

#include <pthread.h>

#include "client/client.h"
#include "io/io.h"

enum {
    FAKE_NODES = 2,
    FAKE_OUTCOMES_MAX = 256,
    FAKE_LOG_BYTES = 1 << 20,
    FAKE_BATCHES_MAX = 4096,
    FAKE_PARTITIONS_MAX = 5000,
    FAKE_CHECKS = 3,
};

/* The injected outcome of an append. */
enum fake_outcome {
    FAKE_DONE,             /* Appended and acknowledged. */
    FAKE_BUSY,             /* Rejected with a retriable error. */
    FAKE_REFUSED,          /* Rejected permanently. */
    FAKE_CONDITION_FAILED, /* Fails its expected-end check, but consumes its sequence number. */
    FAKE_LOST_AFTER,       /* Appended, then disconnected without a response. */
    FAKE_LOST_BEFORE,      /* Disconnected before the append. */
    FAKE_LOST_AND_EVICTED, /* As FAKE_LOST_AFTER, and the log then forgets the producer. */
    FAKE_TIMED_OUT,        /* Appended, but reported as PYR_ERR_TIMEOUT. */
    FAKE_DISK_FAILED,      /* Appended, but reported as PYR_ERR_FAILED. */
    FAKE_FROZEN,           /* Appended, then the node freezes and node 2 becomes the leader. */
    FAKE_SLOW,             /* Appended, and acknowledged after FAKE_CHECKS pings. */
    FAKE_STALLED, /* Appended, then the node freezes until FAKE_CHECKS metadata requests came. */
};

struct fake {
    struct fake_cluster *cluster;
    int32_t node;
    struct transport *transport; /* NULL: the node is down. */
    bool is_frozen;              /* The node ignores all requests. Guarded by the cluster's lock. */
    char address[TRANSPORT_ADDRESS_BYTES_MAX];
};

struct fake_cluster {
    struct io *io;
    struct fake nodes[FAKE_NODES];

    pthread_mutex_t lock;     /* Guards the fields below. */
    uint32_t partition_count; /* Reported in metadata; only partition 0 has a log. */
    uint8_t topic_id;         /* Change it to simulate a recreated topic. */
    const char *partitioner;  /* If set, the topic is a table with this partitioner. */
    int32_t leader;           /* 0: none. */
    bool hides_leader;        /* Followers give no leader hint. */
    uint32_t
        stale_metadata_count; /* This many metadata responses list no topics and no controller. */
    enum fake_outcome
        outcomes[FAKE_OUTCOMES_MAX]; /* Outcomes of the next appends; later ones succeed. */
    uint32_t outcome_count;
    uint32_t outcome_next;
    uint32_t append_count;         /* Append requests received. */
    bool is_deleted;               /* Metadata reports that the topic does not exist. */
    bool has_long_lists;           /* Topics can only be listed in pages. */
    bool has_no_controller;        /* Metadata names no controller. */
    bool has_one_replica;          /* Metadata lists only node 1 as a replica. */
    uint32_t ignored_append_count; /* Append requests that a frozen node ignored. */
    uint32_t ignored_count;        /* All requests that a frozen node ignored. */
    uint32_t not_leader_count;     /* NOT_LEADER responses sent. */
    uint32_t shard;                /* Shard key of the last append. */
    uint32_t wait_ms;              /* Long-poll time of the last fetch. */
    struct wire_fetch fetch_first; /* First fetch for the most recently fetched log. */

    /* The response that node 1 withholds until `checks_left` more requests of `check_kind` came. */
    struct wire_message held;
    struct connection_id held_to;
    enum wire_kind check_kind;
    uint32_t checks_left;

    struct wire_partition partitions[FAKE_PARTITIONS_MAX]; /* Space for a metadata response. */
    uint8_t log[FAKE_LOG_BYTES];
    size_t batch_positions[FAKE_BATCHES_MAX]; /* Position of each batch in `log`. */
    size_t log_bytes;
    uint32_t batch_count;
    int64_t offset_start; /* Log start offset. */
    int64_t offset_end;
    int64_t diverged_at; /* Fetches past this offset are told that the log diverged; 0: never. */
    int32_t sequence_next;
    int32_t producer_epoch;
    int64_t producers;
    bool is_producer_evicted; /* The log has forgotten the producer, until it next appends. */
};

/** Start both nodes, with node 1 as the leader. Stop them with fake_stop. */
void fake_start(struct fake_cluster *cluster);

void fake_stop(struct fake_cluster *cluster);

/** Stop node @node (numbered from 1). */
void fake_kill(struct fake_cluster *cluster, int32_t node);

/** Set the outcomes of the next @count appends. */
void fake_set_outcomes(struct fake_cluster *cluster,
                       const enum fake_outcome *outcomes,
                       uint32_t count);

/** Make @node the leader; 0 means no leader. */
void fake_set_leader(struct fake_cluster *cluster, int32_t node, bool hides_leader);
