/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Structs and functions shared by the files of src/node. See README.md for the file list and
 * broker_shard.h for threading.
 */
#ifndef NODE_INTERNAL_H
#define NODE_INTERNAL_H

#include "base/assert.h"
#include "base/mutant.h"
#include "base/prng.h"
#include "group/coordinator.h"
#include "node/broker_shard.h"
#include "partition/log/reader.h"
#include "partition/replica/replica.h"
#include "wire/messages.h"

struct balance;
struct beat_pair;
struct groups;
struct office;
struct station_note;

/* -- Requests -- */

/* A client request that is waiting for its response. */
struct request {
    struct request *next;
    uint64_t connection;
    uint64_t correlation;
    uint64_t since_ns;
    uint64_t deadline_ns; /* A response is sent by this time at the latest. */
    /* Held until the response, so that it counts against the client's flow-control window. */
    struct station_frame frame;
    enum wire_kind kind;
    uint8_t version;

    union {
        struct {
            struct wire_produce asked;
            struct bytes batch; /* Points into the frame. */
            /* Set after validation; also used by RAISE_TOKEN and LOG_TRIM. */
            struct member_answer answer;
        } produce;

        struct {
            struct wire_fetch asked;
            struct member_read *read; /* The pending quorum read, if any. */
            /* Deadline for repairing corruption that the read hit; 0 if none. */
            uint64_t mended_ns;
            /* End of the leader's relaxed acknowledgements when the request arrived. */
            int64_t held_end;
            bool is_allowed; /* The requested consistency level has been satisfied. */
        } fetch;

        struct wire_find_offset find;

        struct {
            struct group_wait wait;
            struct member_answer answer; /* Append result of an offset commit. */
        } group;

    } as;
};

struct request_queue {
    struct request *first;
    struct request *last;
};

/* -- Hosted partitions -- */

/* A replication message that is waiting for cache space. */
struct letter_held {
    struct letter_held *next;
    struct station_frame frame;
};

/* A replica hosted on this shard, with its parked requests. */
struct resident {
    struct station *station;
    struct resident *next;     /* Next in the hash bucket. */
    struct resident *all_next; /* List of all partitions on this shard. */
    struct resident *all_prev;
    struct log_id id;
    struct partition *partition;
    struct member *member;
    bool is_leaving; /* The topic was deleted, so the replica is to be closed. */

    bool is_confirmed; /* Current metadata has confirmed this assignment since startup. */

    /* Set while the partition is on the active list, which is polled in every step. */
    bool is_busy;
    struct resident *busy_next;

    /* Timer wheel entry. */
    uint64_t rest_ns; /* Wake-up time; 0 if no timer is set. */
    struct resident *rest_next;
    struct resident *rest_previous;

    struct letter_held *held_first; /* Deferred replication messages, oldest first. */
    struct letter_held *held_last;
    uint32_t held_count;
    struct request_queue arriving;  /* Produces waiting for cache space. */
    struct request_queue answering; /* Produces appended and waiting for commit. */
    /* Committed LOG_TRIMs waiting for the log start offset to advance. */
    struct request_queue beginning;
    struct request_queue fetching; /* Fetches waiting for records. */
    uint32_t readings;             /* Segment reads in progress. */
    struct groups *groups;         /* NULL unless this is a partition of `__offsets`. */

    /* The epoch and leader last reported to shard 0. */
    int32_t told_epoch;
    int32_t told_leader;
    bool has_failed; /* The replica's failure has been logged. */
    uint64_t mends;  /* Repairs logged so far. */
    uint64_t mends_vain;
    bool is_suspect;    /* Recovery state as last logged. */
    uint64_t leader_ns; /* When the leader last changed. */

    struct quorum_member self;   /* Replica id: node, disk and assignment epoch. */
    struct quorum_config wanted; /* Target replica set. */
    bool has_wish;               /* A reassignment to that set is pending. */
    uint32_t move;               /* Number of the unfinished reassignment; 0 if none. */
    uint64_t arrived_ns;         /* When completion was last reported to the controller. */
    uint64_t leave_ns;           /* When to retry transferring leadership to a target replica. */
    struct node_id preferred;    /* Preferred leader. */
    enum replica_role role;      /* Last observed role. */
    int32_t led_epoch;           /* Epoch in which this node last led. */
    uint64_t led_ns;             /* When that leadership was first observed. */
    uint32_t key;                /* Hash of the log name; see folder_shard_key. */
};

/* Number of buckets in the table of hosted partitions. */
#define RESIDENT_CHAINS 4096

/* Number of timer wheel slots, each STATION_LOOK_NS wide. */
#define RESIDENT_SLOTS 128

/* -- Broker shard -- */

/* A peer node, as described by its handshake. */
struct neighbour {
    struct quorum_member member;
    uint64_t incarnation;
    uint64_t run;
    uint32_t stations;
    uint8_t version;        /* Highest protocol version that both nodes support. */
    uint64_t heard_ns;      /* Time of its last heartbeat response. */
    uint64_t round_trip_ns; /* Round-trip time of that heartbeat. */
    char client_address[ADDRESS_BYTES_MAX + 1];
    char rack[CLUSTER_NAME_BYTES_MAX + 1];
    struct beat_pair *pairs; /* Heartbeat state for each of its shards; NULL if not tracked. */
    bool is_silent;          /* Its heartbeat timeout has expired. */
};

struct station {
    const struct station_node *node;
    struct station_world world;
    struct board_numbers *numbers; /* May be NULL. */
    struct io *io;
    struct io_loop *loop;
    struct shard *shard;
    uint32_t index;
    struct prng prng;
    uint64_t now_ns; /* Cached at the start of each step. */
    uint64_t turns;
    bool is_stopping;
    uint64_t stop_ns; /* When shutdown was requested. */

    uint32_t neighbour_count;
    struct neighbour neighbours[CLUSTER_SEATS_MAX];

    struct resident *residents[RESIDENT_CHAINS]; /* Hash table keyed by log id. */
    struct resident *all;
    uint32_t resident_count;
    struct resident *busy;
    struct resident *rests[RESIDENT_SLOTS];
    uint64_t rests_ns; /* No partition timer expires before this time. */

    uint32_t request_count; /* Total over all queues; at most REQUESTS_MAX. */
    struct request *free_requests;

    uint64_t beat_ns;       /* When the next heartbeat is due. */
    uint64_t beat_progress; /* The shard's progress counter at the last heartbeat. */
    uint64_t late_ns;       /* When a peer last sent a late heartbeat or reconnected. */
    uint64_t lead_ns;       /* Time of the next preferred leader check. */
    struct balance *balance;
    struct groups *groups;         /* Group hosts of all local `__offsets` partitions. */
    uint64_t groups_ns;            /* Earliest deadline among those group hosts. */
    struct office *office;         /* NULL except on shard 0. */
    bool is_restless;              /* Work is pending that no event will trigger. */
    struct station_note *holdings; /* Queued requests to start or stop replicas. */
    struct station_note *holdings_last;
    uint32_t wishes;     /* Number of pending reassignments. */
    uint64_t wishes_ns;  /* When to advance them next. */
    uint32_t makings;    /* Number of logs being created. */
    uint64_t stray_ns;   /* Time of the next check for logs of deleted topics. */
    uint32_t stray_at;   /* Where an interrupted check resumes. */
    uint32_t stray_turn; /* Round counter; selects which logs with a leader are checked. */

    uint8_t *rows;    /* Buffer for arrays of outgoing messages (STATION_ROWS_BYTES). */
    uint8_t *scratch; /* Buffer for arrays of decoded messages (STATION_SCRATCH_BYTES). */
};

/* -- broker_shard.c -- */

/** Return the peer @node, or NULL if it has not sent a handshake. */
struct neighbour *station_neighbour(struct station *station, struct node_id node);

/** Log a formatted message under the machine-readable name @event. */
void station_tell(struct station *station, const char *event, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/** Send @message to @to; delivery is not guaranteed. The caller sets kind, shard, payload and
 * body. */
void station_send(struct station *station,
                  struct node_id to,
                  enum station_priority priority,
                  struct wire_message *message);

/** Decode @frame; return false if it is invalid. Decoded arrays are valid until the next call. */
bool station_decode(struct station *station,
                    const struct station_frame *frame,
                    struct wire_message *ret_message);

/** Return @text as bytes. */
struct bytes string_bytes(const char *text);

/** Copy @text into the @bytes_max bytes at @ret_text, truncating it if needed and adding a NUL. */
void string_take(struct bytes text, char *ret_text, size_t bytes_max);

/* -- service/request.c -- */

/** Respond to a CLIENT_HELLO or PING, which any shard can do immediately. */
void client_greet(struct station *station, uint64_t connection, const struct wire_message *message);

/** Create a request for @message and take ownership of @frame. If too many are pending, send an
 * error response and return NULL. */
struct request *request_take(struct station *station,
                             uint64_t connection,
                             const struct station_frame *frame,
                             const struct wire_message *message);

/** Return the deadline of @request for a client timeout of @wait_ms. */
uint64_t request_until_ns(const struct request *request, uint32_t wait_ms);

/** Return whether so many requests are pending that long polls must not wait. */
bool station_is_crowded(const struct station *station);

/** Dispatch @request, decoded as @message, to its handler. */
void request_begin(struct station *station,
                   struct request *request,
                   const struct wire_message *message);

/** Send @answer and free @request. The caller sets kind, payload and body. */
void request_answer(struct station *station, struct request *request, struct wire_message *answer);

/** Fail @request with @error. @leader is a hint where to retry. */
void request_refuse(struct station *station,
                    struct request *request,
                    const struct pyr_error *error,
                    struct node_id leader);

/** Free @request without responding. */
void request_drop(struct station *station, struct request *request);

/** Append @request to @queue. */
void queue_push(struct request_queue *queue, struct request *request);

/** Remove and return the first request of the non-empty @queue. */
struct request *queue_pop(struct request_queue *queue);

/** Fail all requests in @queue with @error. */
void queue_refuse(struct station *station,
                  struct request_queue *queue,
                  const struct pyr_error *error,
                  struct node_id leader);

/* -- collect_stats.c -- */

/** Record the response @answer to @request in the statistics. */
void station_count(struct station *station,
                   const struct request *request,
                   const struct wire_message *answer);

/* -- service/status.c -- */

/** Respond to a NODE_STATUS request, listing partitions from the hash bucket that @subject
 * names. */
void status_answer(struct station *station, struct request *request, struct bytes subject);

/* -- hosted_partition.c -- */

/** Return the hosted partition with log id @id, or NULL. */
struct resident *resident_find(const struct station *station, const struct log_id *id);

/** Return the write quorum of the latest configuration. */
int32_t resident_write_quorum(const struct resident *resident);

/** Open the log @name as a replica of @config (NOD-4). Blocks if it creates the log. On
 * PYR_ERR_BUSY, retry after a step. */
MUST_CHECK enum pyr_err resident_open(struct station *station,
                                      const char *name,
                                      const struct partition_options *options,
                                      const struct quorum_config *config,
                                      struct resident **ret_resident,
                                      struct pyr_error *reterr);

/** Close @resident and fail its parked requests. On PYR_ERR_BUSY a read is still in progress; call
 * again later. */
MUST_CHECK enum pyr_err resident_close(struct resident *resident);

/** Schedule @resident to be polled in this step or the next. */
void resident_wake(struct resident *resident);

typedef void (*resident_read_fn)(struct resident *resident, const struct log_read *read);

/** Start a copy of @wanted on the segments of @resident, and take over its view, even on failure.
 * @done may be called before this returns. If the segment was removed or rewritten in the meantime,
 * the read fails with PYR_ERR_BUSY: look the offset up again. */
MUST_CHECK enum pyr_err resident_read(struct resident *resident,
                                      const struct log_read *wanted,
                                      resident_read_fn done,
                                      struct pyr_error *reterr);

/** Set a timer that wakes @resident at @due_ns. A waiting partition uses no CPU time. */
void resident_rest(struct resident *resident, uint64_t due_ns);

/** Wake the partitions whose timers have expired. */
void residents_wake(struct station *station);

/** Append @batch if the log ends at @expected_end (-1 for any offset). PYR_ERR_BUSY means
 * backpressure or a conflicting append: rebuild the batch and retry. */
MUST_CHECK enum pyr_err resident_append(struct resident *resident,
                                        struct bytes_mut batch,
                                        int64_t expected_end,
                                        struct member_answer *ret_answer,
                                        struct pyr_error *reterr);

/** Return the current leader, or node 0 if it is unknown. */
struct node_id resident_leader(const struct resident *resident);

/** Return whether @resident is a sole voter still waiting for metadata to confirm its assignment
 * (NOD-7). */
bool resident_is_unconfirmed(const struct resident *resident);

/** Advance the parked work of @resident. Return whether it must be polled again. */
bool resident_look(struct resident *resident);

/* -- peer/rpc.c -- */

/** Send a replication message for the hosted partition @ctx. Implements member_options.send. */
void letter_send(void *ctx, const struct quorum_member *to, const struct member_letter *letter);

/** Handle the replication @message and take ownership of its @frame. */
void letter_take(struct station *station,
                 const struct wire_message *message,
                 const struct station_frame *frame);

/** Retry the replication messages that were waiting for cache space. */
void letters_go_on(struct resident *resident);

/** Drop the parked work of this kind. */
void letters_drop(struct resident *resident);

/* -- service/produce.c -- */

/** Start handling a PRODUCE request. */
void produce_begin(struct resident *resident, struct request *request);

/** Retry deferred appends and respond to finished ones. Return whether any are still waiting. */
bool produce_look(struct resident *resident);

/** Respond to all appended but uncommitted requests that their outcome is unknown. */
void produce_forget(struct resident *resident);

/** Start handling a RAISE_TOKEN or LOG_TRIM request. Its token or offset (as expected end) and
 * timeout are in as.produce.asked. */
void control_begin(struct resident *resident, struct request *request);

/* -- service/fetch.c -- */

/** Start handling a FETCH request. */
void fetch_begin(struct resident *resident, struct request *request);

/** Respond to the fetches that are ready. Return whether any needs polling, as opposed to waiting
 * for a commit or timer. */
bool fetch_look(struct resident *resident);

/** Drop the parked work of this kind. */
void fetch_drop(struct resident *resident, const struct pyr_error *error);

/* -- service/list_offsets.c -- */

/** Start handling a FIND_OFFSET request, whose arguments are in as.find. */
void find_begin(struct resident *resident, struct request *request);

/* -- leadership.c -- */

/** Allocate the leader balancer. Return false if out of memory. */
bool leading_begin(struct station *station);

/** Transfer leaderships back to preferred leaders, one at a time. */
void leading_step(struct station *station);

/** Transfer leadership to the most caught-up voter. */
void resident_hand_over(struct resident *resident);

/** Handle a request to transfer leadership to node @to. */
void leader_move(struct resident *resident, struct request *request, struct node_id to);

/** Force a reconfiguration without the permanently lost voters listed in @asked. */
void voters_bury(struct resident *resident,
                 struct request *request,
                 const struct wire_voters_bury *asked);

#endif /* NODE_INTERNAL_H */
