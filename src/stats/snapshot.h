/* SPDX-License-Identifier: Apache-2.0 */
/*
 * stats/snapshot - what each shard of a node says of itself, for all who look.
 *
 * Part of the path:  shards (src/node), transport -> [board] -> /metrics, /status, the dashboard
 *
 * A shard has no locks, so nobody may read its state from outside. It counts into numbers of its
 * own as it works, and every BOARD_INTERVAL_MS it copies them, with a row for each partition and
 * each link, into its slot. A slot has three views: one that the shard writes, one that is ready,
 * one that is being read. Publishing and looking swap a number each, so that neither ever waits for
 * the other, and what is read is of one moment:
 *
 *      shard:  board_begin -> rows -> board_publish       reader:  board_look
 *              [draft] --------- swap ---------> [ready] --------- swap ---------> [shown]
 *
 * What a shard does, in its loop:
 *
 *      struct board_numbers *numbers = board_numbers(slot);          once
 *      board_count(numbers, BOARD_REQUEST_PRODUCE, &(...){...});     for each request answered
 *      if (board_is_due(slot, now_ns)) {                             after each turn
 *          board_begin(slot, now_ns);
 *          struct board_partition *row = board_add_partition(slot);  for each; NULL: no memory
 *          board_publish(slot);
 *      }
 *
 * Invariants:
 *   BRD-1  A view that is looked at does not change, and no older one is shown after it.
 *   BRD-2  A partition that found no memory for its row is counted as hidden.
 *
 * Threads: numbers and a slot's writing calls belong to the shard's thread; board_look to one
 * reader at a time.   Memory: three views a slot, whose rows grow with what is published.
 */
#ifndef STATS_SNAPSHOT_H
#define STATS_SNAPSHOT_H

#include "base/err.h"
#include "base/histogram.h"
#include "base/limits.h"
#include "io/io.h"

struct board;
struct board_slot;

/* What clients ask for, in groups that are worth their own latency. */
enum board_request {
    BOARD_REQUEST_PRODUCE,
    BOARD_REQUEST_FETCH, /* The time that it waited for records to come does not count. */
    BOARD_REQUEST_META,  /* Metadata, offsets: small questions. */
    BOARD_REQUEST_ADMIN, /* What changes topics or members. */
    BOARD_REQUEST_GROUP, /* Consumer groups and their offsets. */
    BOARD_REQUEST_KV,
    BOARD_REQUEST_COUNT,
};

/* What a replica is. */
enum board_role {
    BOARD_ROLE_FOLLOWER,
    BOARD_ROLE_CANDIDATE,
    BOARD_ROLE_LEADER,
    BOARD_ROLE_LEARNER,
    BOARD_ROLE_FAILED, /* Its log has failed; only a restart mends it. */
    BOARD_ROLE_COUNT,
};

/* Requests of one kind. */
struct board_requests {
    uint64_t done_count;
    uint64_t failed_count; /* Answered with an error. */
    uint64_t records;      /* Taken or handed out. */
    uint64_t bytes;
    struct histogram latency_ns; /* From the whole request to its answer; done ones only. */
};

/* The journal of one shard, since its start. */
struct board_journal {
    uint64_t append_count; /* Batches that became durable. */
    uint64_t append_bytes;
    uint64_t flush_count; /* Writes with a sync. */
    uint64_t flush_bytes;
    uint64_t roll_count;        /* Files begun. */
    uint64_t active_bytes;      /* Of the file that is written. */
    struct histogram append_ns; /* From the append to its durability. */
    struct histogram flush_ns;  /* One write and its sync. */
};

/* What a shard counts while it works. */
struct board_numbers {
    struct board_requests requests[BOARD_REQUEST_COUNT];
    struct board_journal journal;
    uint64_t letters_received; /* By its mailbox. */
    uint64_t letters_refused;  /* The mailbox was full. */
    uint64_t elections_begun;
    uint64_t elections_won;
    uint64_t mends;           /* Damaged parts of logs that other replicas gave back. */
    uint64_t aside;           /* Of the first shard: what lies in the store's quarantine. */
    uint64_t cache_bytes;     /* Appends in memory now. */
    uint64_t cache_bytes_max; /* What they may take. */
};

/* What a leader knows of one follower. */
struct board_follower {
    uint32_t node;
    bool is_live;
    bool is_learner;
    int64_t end;     /* Up to here it has acknowledged. */
    uint64_t lag_ns; /* For how long it has been behind; 0: level. */
};

/* One replica of one partition. */
struct board_partition {
    char topic[TOPIC_NAME_BYTES_MAX + 1];
    uint32_t number;
    enum board_role role;
    bool is_suspect; /* Its log may lack what it once acknowledged. */
    bool has_digest;
    int32_t epoch;
    uint32_t leader; /* Its node; 0: none known. */
    int64_t start;   /* The oldest record kept. */
    int64_t commit;  /* Readers see up to here. */
    int64_t end;     /* Appended up to here. */
    uint64_t bytes;  /* On disk. */
    uint64_t aside;  /* Files in its quarantine. */
    int64_t digest_offset;
    uint64_t digest; /* Of all batches before digest_offset: equal on every replica. */
    uint32_t follower_count;
    struct board_follower followers[QUORUM_MEMBERS_MAX]; /* Of a leader. */
};

/* What a shard knows of another node. What went over the wire is counted by the transport, whom the
 * server asks by itself. */
struct board_link {
    uint32_t node;
    bool is_live;           /* By the failure detector. */
    uint64_t silent_ns;     /* Since it was last heard. */
    uint64_t round_trip_ns; /* Of the last beat; 0: none yet. */
};

/* All that one slot shows, of one moment. */
struct board_view {
    uint64_t time_ns; /* Of the monotonic clock; 0: never published. */
    struct board_numbers numbers;
    struct board_partition *partitions;
    size_t partition_count;
    size_t partitions_hidden;              /* There was no memory for their rows. */
    char waiting[BOARD_WAITING_BYTES_MAX]; /* Why the node cannot serve yet; "": it can. */
    struct board_link *links;
    size_t link_count;
};

/* One answered request, for board_count. */
struct board_answer {
    bool is_failed;
    uint64_t records;
    uint64_t bytes;
    uint64_t latency_ns;
};

/** Create a board of @slot_count slots: one a shard, and one for whoever else publishes. Gives:
 * board_destroy. */
MUST_CHECK enum pyr_err board_create(struct io *io,
                                     size_t slot_count,
                                     struct board **ret_board,
                                     struct pyr_error *reterr);

/** Destroy @board (NULL does nothing). Nobody publishes or looks any more. */
void board_destroy(struct board *board);

/** Return how many slots @board has. */
size_t board_slot_count(const struct board *board);

/** Return slot @index. It lives as long as @board. */
struct board_slot *board_slot(struct board *board, size_t index);

/** Return the numbers into which the owner of @slot counts; they are published with the rest. */
struct board_numbers *board_numbers(struct board_slot *slot);

/** Count @answer to a request of @kind. */
void board_count(struct board_numbers *numbers,
                 enum board_request kind,
                 const struct board_answer *answer);

/** Return whether the owner of @slot should publish again: each BOARD_INTERVAL_MS, and less often
 * where there are thousands of partitions. */
bool board_is_due(const struct board_slot *slot, uint64_t now_ns);

/** Begin the next view of @slot, without rows. */
void board_begin(struct board_slot *slot, uint64_t now_ns);

/** Return a zeroed row for the next partition, to be filled before the next call; NULL if there is
 * no memory, and then the partition counts as hidden (BRD-2). */
struct board_partition *board_add_partition(struct board_slot *slot);

/** Return a zeroed row for the next link, likewise. */
struct board_link *board_add_link(struct board_slot *slot);

/** Say that the node cannot serve yet, for the reason @words. Borrows. */
void board_wait_for(struct board_slot *slot, const char *words);

/** Show what was begun. Never waits. */
void board_publish(struct board_slot *slot);

/** Return the newest view of slot @index, which stays as it is until the next look at this slot.
 * One reader at a time. */
const struct board_view *board_look(struct board *board, size_t index);

/** Return the word for @role: "leader". */
const char *board_role_name(enum board_role role);

/** Return the word for @kind: "produce". */
const char *board_request_name(enum board_request kind);

#endif /* STATS_SNAPSHOT_H */
