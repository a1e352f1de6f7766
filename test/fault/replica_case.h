/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Test fixture: three replicas of one log, each with a real shard on its own simulated disk.
 *
 * The fixture is a global singleton. It keeps the replicas' clocks in step and delivers their
 * messages and heartbeats, except to replicas that are isolated or down.
 */
#pragma once

#include "fault/shard_case.h"
#include "partition/replica/replica.h"
#include "record/builder.h"

enum {
    REPLICAS = 3,
    GROUP_TICKS_MAX = 20000, /* Maximum number of ticks that any wait may take. */
    GROUP_MSGS_MAX = 256,
};

/* A message in flight. */
struct inflight_msg {
    int from;
    int to;
    struct peer_msg msg;
    uint8_t *batches; /* Owned copy of the payload. */
};

/* A heartbeat that was received, or sent and acknowledged. */
struct test_heartbeat {
    int32_t epoch;
    uint64_t time_ns;
};

struct test_replica {
    int number;
    struct replica_id self; /* The storage id changes when the disk is replaced. */
    struct sim_disk *disk;
    struct shard_fixture fixture;
    struct replica *replica; /* NULL while the node is down. */
    struct partition *log;
    uint64_t starts;
    bool is_isolated;      /* Drops all traffic to and from this node. */
    bool drops_heartbeats; /* Drops incoming heartbeats only. */

    /* Last heartbeat received from, and acknowledged by, each peer. Used by replicas that poll for
     * heartbeats. */
    struct test_heartbeat heard[REPLICAS];
    struct test_heartbeat confirmed[REPLICAS];
    int64_t
        notified_commit[REPLICAS]; /* High watermark in the last heartbeat passed to the replica. */
    uint32_t changes;              /* Number of state change callbacks. */
};

struct trio {
    struct test_replica nodes[REPLICAS];
    struct inflight_msg msgs[GROUP_MSGS_MAX];
    uint32_t msg_count;
    struct quorum_config config;
    uint64_t cache_bytes;
    uint64_t state_save_bytes; /* See struct replica_options. Applies at the next start. */
    uint64_t segment_bytes;    /* Applies at the next start. */
    uint32_t wal_file_bytes;   /* 0 for small files. Set it before the first start. */
    uint32_t inline_mask;      /* The replicas that create their log inline. */
    bool is_compacted;         /* Applies at the next start. */
    bool polls_heartbeats;     /* Replicas poll for heartbeats instead of being notified of each. */
    bool runs_in_turns;        /* Tasks run in the background, as on a node (io/turn.h). */
    uint32_t corrupt_next; /* Number of upcoming messages with batches in which to flip a bit. */
    /* If set, it may change each message before it is delivered. */
    void (*tamper)(struct peer_msg *msg);
};

/* The global fixture. */
extern struct trio trio;

/** Start three replicas with @write_quorum and a write cache of @cache bytes (0 for the
 * default). */
void trio_init(int32_t write_quorum, uint64_t cache);

/** Start three replicas with write quorum 2 and segments of @segment_bytes. Return the leader. */
int trio_init_small(uint64_t segment_bytes);

/** Start three replicas with write and read quorums of 1 and unclean elections. */
void trio_init_unclean(void);

/** Start three replicas that poll for heartbeats. */
void trio_init_polling(int32_t write_quorum);

/** Stop all replicas and free the fixture. */
void trio_deinit(void);

/** Start replica @number on its current disk. */
void trio_start(int number);

/** Stop replica @number. With @is_crash, a random part of its unsynced writes is lost. */
void trio_stop(int number, bool is_crash);

/** Give replica @number an empty disk. The replica must be down. */
void trio_replace_disk(int number);

/** Run one event loop iteration on one node, then deliver heartbeats and messages. */
void trio_tick(void);

/** Return the index of the leader that accepts appends, or -1. */
int trio_leader(void);

/** Run until a leader is elected, and return its index. */
int trio_await_leader(void);

/** Let @leader transfer the leadership to the next running replica. Return the new leader. */
int trio_elect_next(int leader);

/** Append a one-record batch on replica @number, retrying on PYR_ERR_BUSY. */
enum pyr_err trio_append(int number, uint64_t value, struct replica_proposal *ret_proposal);

/** Append @record, which must have no key, in the same way as trio_append. */
enum pyr_err trio_append_record(int number,
                                const struct record *record,
                                struct replica_proposal *ret_proposal);

/** Run until every live replica has the whole log and has committed it. */
void trio_await_sync(void);

/** Like trio_await_sync(), and then run until every live replica has its log in segments. */
void trio_await_flush(void);

/** Return all committed batches of replica @number. The caller must free() the result. */
uint8_t *trio_read(int number, size_t *ret_count);

/** Check that the committed logs of all live replicas are byte-identical. */
void trio_check_equal(void);

/** Append the @count values from @first on at @leader, with one tick after each. */
void trio_append_many(int leader, uint64_t first, uint64_t count);

/** Run @ticks ticks. */
void trio_run(int ticks);

/** Let the replicas save a snapshot only when they need one, as for a new log start. */
void trio_stop_snapshots(void);
