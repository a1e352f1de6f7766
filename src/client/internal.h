/* SPDX-License-Identifier: Apache-2.0 */
/*
 * State and functions shared by the files of the client core.
 *
 * One lock guards all state. It is never held while a `done` callback runs or while connecting. It
 * may be held while passing a frame to the transport, which calls back only from its own threads.
 *
 *      caller threads      route and send calls
 *      transport threads   handle responses and lost connections
 *      housekeeper         retries, expires calls, refreshes metadata, runs timers
 *      connectors          each resolves one name and opens one connection
 */
#pragma once

#include <pthread.h>
#include <semaphore.h>

#include "base/assert.h"
#include "base/prng.h"
#include "base/time_units.h"
#include "client/client.h"
#include "client/consumer/fetcher.h"
#include "client/waiter.h"
#include "io/io.h"
#include "security/credential.h"

/* An attempt to connect, and the thread that makes it. */
struct connector {
    struct client *client;
    struct client_node *node;
    struct client_link *link;
    pthread_t thread;
    /* When the attempt should have ended. Only name resolution can make it last longer. */
    uint64_t due_ns;
    bool is_overdue; /* That time has passed. */
    bool is_done;    /* The thread has recorded its result, and can be joined. */
};

/* One connection to a node. */
struct client_link {
    uint64_t connection;         /* The transport's connection ID; 0: not connected. */
    uint64_t retry_ns;           /* Earliest time of the next connection attempt. */
    uint32_t version;            /* The protocol version of the latest handshake. */
    uint32_t failures;           /* Consecutive failed attempts to connect or log in. */
    enum client_refusal refusal; /* Why the last completed attempt to connect was refused. */
    struct connector *connector; /* The attempt to connect; NULL if there is none. */
    bool is_wanted;
    bool is_unresponsive;      /* A ping is overdue; prefer other nodes. */
    uint64_t last_response_ns; /* Time of the last response. */
    uint64_t ping_ns;          /* When the outstanding ping was sent; 0: there is none. */
    /* The node is throttling this connection, and reads no requests from it until this time. */
    uint64_t resume_ns;
    struct scram *login; /* The state of the login in progress; NULL if there is none. */
    uint64_t login_ns;   /* When that login times out. */
    /* When the response to the handshake before that login is overdue; 0: none is awaited. */
    uint64_t handshake_ns;
};

/* A node, or a bootstrap address whose node ID is not known yet. */
struct client_node {
    int32_t id;                     /* The node's ID; 0: unknown. */
    uint32_t version;               /* Negotiated protocol version; 0: no handshake yet. */
    bool is_bootstrap;              /* The address came from client_options. */
    uint32_t dropped_handshakes;    /* Connections that it closed before any handshake completed. */
    struct pyr_error connect_error; /* Why the last attempt to connect failed, if it did. */
    char address[TRANSPORT_ADDRESS_BYTES_MAX];
    struct client_link links[]; /* One link per connection to this node. */
};

struct client_partition {
    struct client_topic *topic;
    struct log_id log;
    uint32_t number;
    /* A hash that requests carry in their header. It selects the node's shard (event loop thread)
     * that hosts this partition. */
    uint32_t key;
    uint32_t round_robin; /* Next replica to try while the leader is unknown. */
    int32_t leader;       /* The leader's node ID; 0: unknown. */
    int32_t last_leader;  /* The latest value of `leader` other than 0. */
    int32_t epoch;        /* The highest leader epoch that metadata has reported. */
    int32_t replicas[WIRE_REPLICAS_MAX];
    uint32_t replica_count;
    /* A random number that selects which replica gets the requests that any replica can serve
     * (client_call.prefers_replica). */
    uint32_t preferred;
    /* Until this time, requests that any replica can serve go to the leader instead, because one
     * has failed at the preferred replica. */
    uint64_t preferred_ns;
};

struct client_topic {
    struct client_topic *next;
    uint32_t ref_count;
    bool is_known;   /* Partition metadata has been received. */
    bool is_missing; /* The controller reported that the topic does not exist. */
    /* The client treats the topic as missing, because its user lacks permission to describe it. */
    bool is_denied;
    /* Send time of the latest metadata request for this topic that the controller answered. */
    uint64_t confirmed_ns;
    uint32_t partition_count;
    uint32_t capacity; /* Capacity of `partitions`. */
    /* How a table maps keys to partitions. Read without the lock. */
    _Atomic enum table_partitioner partitioner;
    struct client_partition **partitions;
    char name[TOPIC_NAME_BYTES_MAX + 1];
};

/* Maps a correlation ID to its call. */
struct call_slot {
    struct client_call *call;
    uint64_t generation; /* Incremented on reuse, to keep correlation IDs unique. */
};

struct client {
    struct io *io;
    struct transport *transport;
    uint32_t lanes; /* Number of connections to each node; see lane_of. */
    uint32_t timeout_ms;
    _Atomic uint64_t limit_ns; /* See client_set_limit; 0: none. */
    char name[WIRE_NAME_BYTES_MAX + 1];

    _Atomic uint32_t cork_count;   /* Threads that are between client_cork and client_uncork. */
    _Atomic uint32_t waking_count; /* See waiter.h. */

    pthread_mutex_t lock;
    pthread_cond_t wakeup;   /* Wakes the client's background (housekeeper) thread. */
    pthread_cond_t progress; /* Broadcast after a metadata refresh or a timer callback. */
    pthread_t housekeeper;
    bool has_work;
    _Atomic bool is_aborted; /* client_abort was called. */
    bool fails_on_full_disk;
    bool is_dry_run; /* See client_set_dry_run. */
    bool is_closing;
    bool is_used; /* A request was sent since the client's background thread last went to sleep. */
    uint64_t wake_ns; /* When the background thread will next wake up. */
    struct prng prng;

    struct call_slot slots[CLIENT_CALLS_MAX];
    uint32_t free_slots[CLIENT_CALLS_MAX];
    uint32_t free_count;
    uint32_t slots_used; /* Number of elements of `slots` that have ever held a call. */
    struct list waiting;
    struct list ended; /* Completed calls whose callback has not run yet. */
    struct list timers;

    struct client_node *nodes[CLIENT_NODES_MAX];
    uint32_t node_count;
    uint32_t round_robin; /* Next node to try when any node will do. */
    int32_t controller;   /* The controller's node ID; 0: unknown. */

    struct client_topic *topics;
    bool is_stale;            /* Metadata needs a refresh. */
    bool is_refreshing;       /* A metadata refresh is in flight. */
    int32_t refresh_node;     /* The node to ask in the next refresh; 0: the controller. */
    uint64_t refresh_ns;      /* Earliest time of the next refresh. */
    uint64_t last_refresh_ns; /* Start time of the last refresh. */
    /* When a metadata refresh last failed because the client could not log in. */
    uint64_t refused_ns;
    struct client_call refresh;

    struct pyr_client_stats counters; /* The fields that client_stat does not compute. */
    pyr_logger *logger;
    void *logger_ctx;
    struct list log_lines; /* The lines that wait for the logger, oldest first. */
    uint32_t log_line_count;
    uint64_t log_lines_dropped; /* Lines that did not fit, and that the logger was not told of. */

    struct pyr_error last_error; /* Why the last attempt to connect failed. */
    bool was_rejected;           /* A node has closed a connection with an error frame. */
    /* The TLS context; NULL: plaintext. The transport holds the reference. */
    struct tls_context *tls;
    /* A connection error that retrying cannot fix, such as a wrong TLS setup. */
    struct pyr_error setup_error;

    int relay;                       /* The relay's socket, or 0; see struct client_login. */
    enum credential_type login_type; /* The kind of credential; 0: the client does not log in. */
    char user[WIRE_USER_BYTES_MAX + 1];
    char secret[SECRET_BYTES_MAX]; /* The password or the token. */
    char caller[WIRE_CALLER_BYTES_MAX + 1];
    /* The total time that the client has spent in logins that succeeded. Time during which several
     * logins ran at once is counted only once. */
    _Atomic uint64_t logins_ns;
    uint64_t logged_in_ns; /* When the latest successful login ended. */
};

/** Lock @client. */
static inline void client_lock(struct client *client)
{
    int error = pthread_mutex_lock(&client->lock);
    ASSERT(error == 0);
}

/** Unlock @client. */
static inline void client_unlock(struct client *client)
{
    int error = pthread_mutex_unlock(&client->lock);
    ASSERT(error == 0);
}

/** The client has several connections to each node. Return the index of the one to use for a
 * request. The caller spreads its requests over the connections by varying @lane. Fetches
 * (@is_read) never share a connection with other requests, because prefetched data stalls a
 * connection until the application consumes it. An application that waits for an append before it
 * polls again would otherwise deadlock. */
static inline uint32_t lane_of(uint32_t lane, bool is_read)
{
    return (2 * lane) + is_read;
}

/** Wake the client's background thread. The caller must hold the lock. */
void client_wake(struct client *client);

/* Allocate @count zeroed values of @type with io_alloc. @count may be 0. */
#define CLIENT_NEW(io, type, count) io_alloc(io, sizeof(type) * (count) + 1, alignof(type))

/** Return the code of @result. If it is an error, copy @result to @reterr, which may be NULL. */
static inline enum pyr_err client_result(const struct pyr_error *result, struct pyr_error *reterr)
{
    if (result->code != PYR_OK && reterr) {
        *reterr = *result;
    }
    return result->code;
}

/** Like client_timer_start, but the caller holds the lock. */
void timer_schedule(struct client *client, struct client_timer *timer, uint64_t due_ns);

/* -- The log, under the lock -- */

/** Like client_log, but the caller holds the lock. */
void logger_add(struct client *client, enum pyr_severity severity, const char *format, ...)
    ERR_PRINTF(3, 4);

/** Pass one line to the logger, releasing the lock meanwhile. Return false if there is none. */
bool logger_deliver(struct client *client);

/* -- Connections to nodes (the caller must hold the client's lock) -- */

/** Add a bootstrap @address. Errors are those of client_open. */
enum pyr_err links_add(struct client *client, struct bytes address, struct pyr_error *reterr);

/** Record the advertised @address of node @id. Does nothing if out of memory. */
void links_set_address(struct client *client, int32_t id, struct bytes address);

/** Return connection number @lane to node @id, or NULL if the node is unknown. */
struct client_link *links_find(struct client *client, int32_t id, uint32_t lane);

/** Choose any node, preferably a connected one, and return a connection to it. The client has
 * several connections to each node; @lane is the index of the one to return. */
struct client_link *links_any(struct client *client, uint32_t lane, uint64_t now_ns);

/** Return connection number @lane to the next node in round-robin order, skipping nodes that are
 * down. */
struct client_link *links_next(struct client *client, uint32_t lane, uint64_t now_ns);

/** Return whether the connection @link should be avoided: its node has not answered a ping or the
 * handshake before a login, or it is disconnected and unlikely to connect soon. */
bool link_is_down(const struct client_link *link, uint64_t now_ns);

/** Start opening one connection that the client needs and whose reconnect backoff has expired,
 * clean up after an attempt, or close a connection whose login has timed out, and return true. The
 * client's lock is released meanwhile. If there is nothing to do yet, lower *@ret_next_ns to the
 * time of the next attempt and return false. */
bool links_connect(struct client *client, uint64_t now_ns, uint64_t *ret_next_ns);

/** Join the threads of all attempts to connect. The housekeeper and the transport must have
 * stopped. The lock is released meanwhile. */
void links_join(struct client *client);

/** Send a ping on the connected @link. @shard is a hash that selects the server thread that
 * answers. */
void link_ping(struct client *client, struct client_link *link, uint32_t shard, uint64_t now_ns);

/** Record that a node has responded on the connection with id @connection. @link is the client's
 * state for that connection; pass NULL to have it looked up. */
void links_on_response(struct client *client, struct client_link *link, uint64_t connection);

/** Return PYR_ERR_UNREACHABLE if the client's addresses appear to point at the wrong port. Same as
 * client_check_addresses, but the caller holds the client's lock. */
enum pyr_err links_check_addresses(const struct client *client, struct pyr_error *reterr);

/** Return the latest connection error that explains why @call could not be sent. Its code is PYR_OK
 * if there is none. */
const struct pyr_error *links_last_error(struct client *client, const struct client_call *call);

/** Record that @connection, the client's connection to a node, has closed for @reason. */
void links_on_closed(struct client *client, uint64_t connection, const char *reason);

/** Send the small @message, which belongs to no call, ahead of the frames queued on @connection. */
enum pyr_err link_send_urgent(struct client *client,
                              struct connection_id connection,
                              const struct wire_message *message,
                              struct pyr_error *reterr);

/** Handle a @frame that concerns the whole @connection rather than one call: the response to the
 * handshake or to a login, or a notice that the node is throttling the client. The caller must not
 * hold the client's lock. */
void links_on_frame(struct client *client,
                    struct connection_id connection,
                    const struct transport_buffer *frame);

/* -- Logging in, under the lock -- */

/** Check @login, and copy it into @client. Errors are those of client_open. */
enum pyr_err login_configure(struct client *client,
                             const struct client_login *login,
                             struct pyr_error *reterr);

/** Return a LOGIN request of @client that carries the SASL message @text. */
struct wire_message login_message(const struct client *client, const char *text);

/** Start a SASL exchange in the zeroed @scram. Return the first message to send to the node, or
 * NULL if out of memory. */
const char *login_first_text(const struct client *client, struct scram *scram);

/** Check the node's @response in the SASL exchange @scram, and set *@ret_is_complete. If the login
 * is not complete, the caller must send scram->reply next. */
enum pyr_err login_check_response(const struct client *client,
                                  struct scram *scram,
                                  const struct wire_login_response *response,
                                  bool *ret_is_complete,
                                  struct pyr_error *reterr);

/** Start logging in on the new @connection of @link. Does nothing if @client has no credentials and
 * uses no relay. */
enum pyr_err login_begin(struct client *client,
                         struct client_link *link,
                         struct connection_id connection,
                         struct pyr_error *reterr);

/** Handle the node's @response to a login request on @link, and send the next request if one is
 * needed. The login is complete once link->login is NULL. */
enum pyr_err login_continue(struct client *client,
                            struct client_link *link,
                            const struct wire_login_response *response,
                            struct pyr_error *reterr);

/** Free the login state of @link, if it has any. */
void login_end(struct client *client, struct client_link *link);

/* -- Routing, under the lock -- */

/** Return the connection to send @call on, or NULL if its node is not known yet. */
struct client_link *call_link(struct client *client, struct client_call *call, uint64_t now_ns);

/** Check that the node to which @call was sent is still responding. Return when to check again, or
 * 0 if the client must stop waiting for the response. */
uint64_t call_watch(struct client *client, struct client_call *call, uint64_t now_ns);

/** Record that a response to @call named @leader as the current leader; 0 means it named none. */
void apply_leader_hint(struct client *client,
                       const struct client_call *call,
                       struct node_id leader);

/* -- One call, under the lock -- */

/** Return the oldest pending call of @stream, or NULL. */
static inline struct client_call *stream_first(const struct client_stream *stream)
{
    return LIST_FRONT(&stream->calls, struct client_call, stream_node);
}

/** Return the call with the ID @correlation, or NULL if it has completed. */
struct client_call *call_find(struct client *client, uint64_t correlation);

/** Stop waiting for the response to the request @call, and schedule it to be resent at @due_ns. */
void call_wait(struct client *client, struct client_call *call, uint64_t due_ns);

/** Complete @call, whose error is set. The caller must then call `done` without the lock. */
void call_end(struct client *client, struct client_call *call);

/** Complete @call like call_end, but let the client's background thread call `done`. */
void call_end_later(struct client *client, struct client_call *call);

/** Retry or fail @call, which was sent and whose outcome is unknown. */
void call_lost(struct client *client, struct client_call *call, const char *reason);

/* -- Calls -- */

/** Expire the calls whose deadline has passed, and send those whose retry time has come. Return
 * when to call this function again. The caller must hold the lock. */
uint64_t calls_poll(struct client *client, uint64_t now_ns);

/** Run the callback of one completed call, releasing the lock meanwhile. Return false if there is
 * none. */
bool calls_run_callback(struct client *client);

/** Schedule an immediate retry of all calls that are waiting for a connection. The caller must hold
 * the lock. */
void calls_relink(struct client *client);

/** Fail the calls that are waiting for a connection with @error. The caller must hold the lock. */
void calls_fail_connecting(struct client *client, const struct pyr_error *error);

/** Fail all calls because the client is closing. The caller must hold the lock. */
void calls_close(struct client *client);

/** Handle the response @frame from @connection, and take ownership of it. */
void calls_on_response(struct client *client,
                       struct connection_id connection,
                       struct transport_buffer *frame);

/** Retry or fail the calls in flight on the connection @from, which closed for @reason. */
void calls_on_closed(struct client *client, const struct transport_from *from, const char *reason);

/* -- Topics -- */

/** Start a metadata refresh if the metadata is stale and the rate limit allows it. Otherwise lower
 * *@ret_next_ns to the time of the next refresh. The caller must hold the client's lock. Return
 * whether this function released the lock temporarily. */
bool topics_refresh(struct client *client, uint64_t now_ns, uint64_t *ret_next_ns);

/** Wake the threads and timers that wait for metadata. The caller must hold the client's lock. */
void topics_notify(struct client *client);

/** Record that @leader leads @partition; 0: unknown. The caller must hold the client's lock. */
void partition_set_leader(struct client *client,
                          struct client_partition *partition,
                          int32_t leader);

/** Return whether the METADATA request @call must be repeated, because @response came from a node
 * other than the controller, which may have stale metadata. Such a response is accepted only if the
 * controller is unreachable, and never as proof that a topic does not exist. The caller must hold
 * the client's lock. */
bool metadata_is_inconclusive(struct client *client,
                              struct client_call *call,
                              const struct wire_metadata_response *response);

/* -- Offset lookup -- */

/** Build the request that looks up the offset of @place, such as the log start or a timestamp, in
 * @partition. client_find_offset sends this request. */
struct wire_message list_offsets_request(struct client *client,
                                         const struct client_partition *partition,
                                         enum client_position place,
                                         int64_t timestamp_ms);

/** Extract the offset from the completed lookup @call. Errors are those of client_find_offset. */
enum pyr_err list_offsets_result(const struct client_call *call,
                                 int64_t *ret_offset,
                                 struct pyr_error *reterr);
