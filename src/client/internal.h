/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/internal - what the files of this room share: the client itself, and who may touch what.
 *
 * One lock guards all of it. It is never held while somebody's `done` runs or a connection is
 * opened, and it may be held while a frame is handed to the transport, which calls back from its
 * own threads only.
 *
 *      callers     client_call_start: route, send
 *      transport   an answer: judge, and done; or a connection that was lost
 *      keeper      connects, sends again, ends what is late, renews what is known, chores
 */
#ifndef CLIENT_INTERNAL_H
#define CLIENT_INTERNAL_H

#include <pthread.h>

#include "base/assert.h"
#include "base/prng.h"
#include "base/time_units.h"
#include "client/client.h"
#include "client/consumer/fetcher.h"
#include "io/io.h"

enum call_state {
    CALL_ENDED,   /* Or not started. */
    CALL_WAITING, /* For its time, or for a connection. In the list. */
    CALL_SENT,
};

/* One connection to a node. */
struct client_link {
    uint64_t connection; /* 0: there is none. */
    uint64_t retry_ns;   /* Not before. */
    uint32_t failures;   /* In a row. */
    bool is_wanted;
    bool is_doubted;   /* It is open, but its node says nothing: ask others. */
    uint64_t heard_ns; /* When an answer came by it last. */
    uint64_t trust_ns; /* Others say that its node leads: it is not doubted before. */
};

/* A node, or an address that nobody has spoken from yet. */
struct client_node {
    int32_t id;                 /* 0: not known. */
    uint32_t version;           /* Of the protocol, that both speak; 0: it has not said. */
    bool is_typed;              /* Its address is one of client_options. */
    bool has_dropped_handshake; /* It closed a connection before any handshake completed. */
    char address[TRANSPORT_ADDRESS_BYTES_MAX];
    struct client_link links[]; /* One for each lane. */
};

struct client_partition {
    struct client_topic *topic;
    struct log_id log;
    uint32_t number;
    uint32_t key;   /* Of its shard, for the frame's header. */
    uint32_t turn;  /* Which replica is asked while no leader is known. */
    int32_t leader; /* 0: not known. */
    int32_t replicas[WIRE_REPLICAS_MAX];
    uint32_t replica_count;
};

struct partition_slot {
    struct client_partition *partition;
};

struct client_topic {
    struct client_topic *next;
    uint32_t holders;
    bool is_known;   /* Its partitions are. */
    bool is_missing; /* There is no such topic any more, or never was. */
    uint32_t partition_count;
    uint32_t room; /* Of the table below. */
    struct partition_slot *partitions;
    char name[TOPIC_NAME_BYTES_MAX + 1];
};

/* Where a call's answer finds it. */
struct call_slot {
    struct client_call *call;
    uint64_t generation; /* Counts its uses: makes correlations unique. */
};

struct client {
    struct io *io;
    struct transport *transport;
    uint32_t lanes; /* Connections to each node: see lane_of. */
    uint32_t timeout_ms;
    char name[WIRE_NAME_BYTES_MAX + 1];

    pthread_mutex_t lock;
    pthread_cond_t news;  /* For the keeper. */
    pthread_cond_t turns; /* For who waits for the keeper: it knows more, or has done a chore. */
    pthread_t keeper;
    bool has_news;
    bool is_closing;
    bool is_used;     /* Calls were sent since the keeper looked. */
    uint64_t wake_ns; /* When the keeper wakes by itself. */
    struct prng prng;

    struct call_slot slots[CLIENT_CALLS_MAX];
    uint32_t free_slots[CLIENT_CALLS_MAX];
    uint32_t free_count;
    uint32_t slots_used; /* Slots that ever were. */
    struct client_call *waiting;
    struct client_call *ended; /* Not told yet. */
    struct client_chore *chores;

    struct client_node *nodes[CLIENT_NODES_MAX];
    uint32_t node_count;
    uint32_t turn;      /* Which node is asked where any will do. */
    int32_t controller; /* 0: not known. */

    struct client_topic *topics;
    bool is_stale;       /* What is known has to be renewed, */
    bool is_refreshing;  /* which is under way. */
    uint64_t refresh_ns; /* Not before. */
    uint64_t looked_ns;  /* When it was asked for last. */
    struct client_call refresh;

    struct pyr_error trouble; /* Why the last attempt to connect failed. */
};

/** Take the lock of @client. */
static inline void client_lock(struct client *client)
{
    int error = pthread_mutex_lock(&client->lock);
    ASSERT(error == 0);
}

/** Give the lock of @client back. */
static inline void client_unlock(struct client *client)
{
    int error = pthread_mutex_unlock(&client->lock);
    ASSERT(error == 0);
}

/** Return the lane of calls for which the caller has named @lane. Reads have connections of their
 * own: what readers have fetched ahead and nobody has read yet can stop all that arrives by one,
 * and a program that waits for an append before it reads on would wait in vain. */
static inline uint32_t lane_of(uint32_t lane, bool is_read)
{
    return (2 * lane) + is_read;
}

/** Wake the keeper, under the lock: there is something to look at. */
void client_wake(struct client *client);

/* -- Links, under the lock -- */

/** Add the typed @address. Errors as client_open. */
MUST_CHECK enum pyr_err links_add(struct client *client,
                                  struct bytes address,
                                  struct pyr_error *reterr);

/** Note that node @id is reached at @address. Does nothing if there is no memory. */
void links_learn(struct client *client, int32_t id, struct bytes address);

/** Return the link of @lane to node @id; NULL: its address is not known. */
struct client_link *links_find(struct client *client, int32_t id, uint32_t lane);

/** Return the link of @lane to any node, an open one if there is one. */
struct client_link *links_any(struct client *client, uint32_t lane, uint64_t now_ns);

/** Return the link of @lane to the node whose turn it is, or the next one that is not down. */
struct client_link *links_next(struct client *client, uint32_t lane, uint64_t now_ns);

/** Return whether it makes no sense to wait for @link now. */
bool link_is_down(const struct client_link *link, uint64_t now_ns);

/** Open one link that is wanted and due, without the lock meanwhile. Return whether there was one;
 * else *@ret_next_ns is lowered to when there will be. */
bool links_connect(struct client *client, uint64_t now_ns, uint64_t *ret_next_ns);

/** Note that an answer came by @connection. */
void links_heard(struct client *client, uint64_t connection, uint64_t now_ns);

/** As client_check_addresses. */
MUST_CHECK enum pyr_err links_check_addresses(const struct client *client,
                                              struct pyr_error *reterr);

/** Forget @connection, which is gone. */
void links_lost(struct client *client, uint64_t connection);

/** Take @frame, the answer to the greeting on @connection. Takes the lock itself. */
void links_greeted(struct client *client,
                   struct connection_id connection,
                   const struct transport_buffer *frame);

/* -- Which way, under the lock -- */

/** Return the link by which @call goes; NULL: the node is not known yet. */
struct client_link *call_link(struct client *client, struct client_call *call, uint64_t now_ns);

/** Note that @leader leads what @call is about, as an answer says; 0: it does not say who. */
void leader_note(struct client *client, const struct client_call *call, struct node_id leader);

/* -- One call, under the lock -- */

/** Return the call whose number is @correlation; NULL: it has ended. */
struct client_call *call_find(struct client *client, uint64_t correlation);

/** Have @call, which was sent, go again at @due_ns. */
void call_wait(struct client *client, struct client_call *call, uint64_t due_ns);

/** End @call, whose error is set. The caller calls `done`, without the lock. */
void call_end(struct client *client, struct client_call *call);

/** As call_end, but that the keeper calls `done`. */
void call_end_later(struct client *client, struct client_call *call);

/** Deal with @call, which was sent, and nobody knows what became of it. */
void call_lost(struct client *client, struct client_call *call, const char *reason);

/* -- Calls -- */

/** End calls that are late, and send those that are due, under the lock; return when to look again.
 */
uint64_t calls_look(struct client *client, uint64_t now_ns);

/** Tell one call that has ended, without the lock meanwhile; false: there was none. */
bool calls_tell(struct client *client);

/** Have all calls that wait for a connection look again, under the lock. */
void calls_relink(struct client *client);

/** End all calls: the client closes. Under the lock. */
void calls_close(struct client *client);

/** Take @frame, which came by @connection. Takes it. */
void calls_answered(struct client *client,
                    struct connection_id connection,
                    struct transport_buffer *frame);

/** Look at the calls that were sent by @connection, which is gone for @reason. */
void calls_lost(struct client *client, struct connection_id connection, const char *reason);

/* -- Topics -- */

/** Begin to renew what is known, if that is due; lower *@ret_next_ns to when it will be. Under the
 * lock, which is released meanwhile; return whether it was. */
bool topics_refresh(struct client *client, uint64_t now_ns, uint64_t *ret_next_ns);

/* -- Places -- */

/** Return what asks the leader of @partition where @place is in it, as for client_find. */
struct wire_message place_question(struct client *client,
                                   const struct client_partition *partition,
                                   enum client_place place,
                                   int64_t timestamp_ms);

/** Take from @call, which has asked so and ended, where that is. Errors as client_find. */
MUST_CHECK enum pyr_err place_take(const struct client_call *call,
                                   int64_t *ret_offset,
                                   struct pyr_error *reterr);

#endif /* CLIENT_INTERNAL_H */
