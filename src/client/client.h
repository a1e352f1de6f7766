/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client core: routes requests to nodes, and retries them.
 *
 *      client_call_start --> route --> connect --> send --> response --> call->done
 *                              ^                               |
 *                              +-- retry until the deadline ---+
 *
 * The client holds connections to nodes and caches the leader of each open partition. A call is
 * sent by the thread that starts it and completed by the thread that receives the response; many
 * calls can be in flight. The client follows leader changes, avoids failed nodes and retries on
 * busy ones. A call has one of three outcomes:
 *
 *      PYR_OK                    it succeeded
 *      PYR_ERR_OUTCOME_UNKNOWN   it asked for a change, and no response came
 *      any other error           it had no effect
 *
 * A node reports an unknown outcome as PYR_ERR_TIMEOUT, which the client translates.
 *
 * An idempotent call (`is_idempotent`), such as a read or an append with a sequence number, is also
 * retried when its outcome is unknown. If no node responds, the call fails at its deadline with the
 * last error. If too much is in flight, it is rejected immediately with PYR_ERR_BUSY.
 *
 * Invariants:
 *   CLI-1  every client call that was started completes exactly once, by its deadline. Neither
 *          connecting nor name resolution delays that
 *   CLI-2  PYR_ERR_OUTCOME_UNKNOWN is the only error after which a change may have taken effect
 *   CLI-3  client calls that are issued on the same stream (an ordered sequence of calls) reach the
 *          log in the order in which they were started, or not at all
 *
 * All functions are thread-safe. `done` runs on shared I/O threads: it may start more calls but
 * must not block. client_options bounds memory use. See docs/reference/formats/wire.md for the
 * protocol.
 */
#pragma once

#include <pthread.h>

#include "base/list.h"
#include "client/client_limits.h"
#include "pyralog/client.h"
#include "record/partitioner.h"
#include "transport/transport.h"
#include "wire/messages.h"

struct io;
struct client;
struct client_call;
struct client_partition;
struct client_stream;
struct client_link;
struct client_timer;

/* How a client logs in: with a user and a password, or with a token. All NULL means no login. */
struct client_login {
    const char *user;
    const char *password;
    /* The SASL mechanism: "SCRAM-SHA-256" (also if NULL) or "SCRAM-SHA-512". */
    const char *mechanism;
    const char *token; /* A token to log in with instead of a password. It needs TLS. */
    /* The "host:port" of the HTTP client on whose behalf a node logs in. Only nodes set it. */
    const char *caller;
    /* The socket of a relay (relay.h) that connects and logs in for the client; 0: none. */
    int relay;
};

/* The options of client_open(). A field that is zero selects the default from client_limits.h. */
struct client_options {
    struct io *io;             /* Allocator, clock and randomness. Must outlive the client. */
    const char *addresses;     /* Bootstrap nodes: "host:port,host:port". Copied. */
    const char *name;          /* The client's name in the nodes' logs; NULL: "client". Copied. */
    uint32_t connections;      /* Connections per node; see client_call.lane. */
    uint32_t timeout_ms;       /* Default timeout of calls. */
    uint64_t memory_bytes_max; /* The memory limit for in-flight frames. */
    enum transport_backend backend;
    /* The TLS context; NULL: plaintext. The client takes its own reference. */
    struct tls_context *tls;
    struct client_login login; /* The credentials. Copied. */
    pyr_logger *logger;        /* Receives the lines of client_log; may be NULL. */
    void *logger_ctx;
};

/**
 * Open a client without connecting yet. The caller must close it with client_close.
 *
 * PYR_ERR_INVALID: the address list is empty or malformed, or the login is incomplete.
 */
enum pyr_err client_open(const struct client_options *options,
                         struct client **ret_client,
                         struct pyr_error *reterr);

/** Fail pending calls, close all connections and free @client (NULL does nothing). No other thread
 * may be using it, and all topics, batches and responses must have been released. Blocks
 * briefly. */
void client_close(struct client *client);

/** Return the TLS context of @client, valid as long as @client, or NULL if it uses plaintext. */
struct tls_context *client_tls(const struct client *client);

/** Charge @account for the memory of @client's responses. An account is a user's share of the
 * node's memory budget (io/budget.h). This is for a client that runs inside a node. */
void client_set_account(struct client *client, uint64_t account);

/** Return how @client logs in. The strings are valid as long as @client. */
struct client_login client_login_of(const struct client *client);

/** Cancel all current and future calls of @client, so that the threads that wait for them return
 * and @client can be closed. */
void client_abort(struct client *client);

/** Return PYR_ERR_CANCELED if client_abort was called. Takes no lock. */
enum pyr_err client_check_aborted(const struct client *client, struct pyr_error *reterr);

/** Return PYR_ERR_INVALID, and name the topic, if @client has one open. */
enum pyr_err client_check_unused(struct client *client, struct pyr_error *reterr);

/** Make the calls of @client fail at once when a node reports a full disk, instead of retrying
 * until there is space. */
void client_fail_on_full_disk(struct client *client);

/** While @is_dry_run, make client_run set that field in each request that has it. The node then
 * only checks the change, and with a node of version 0.4.0 the call fails with PYR_ERR_VERSION.
 * Other requests still take effect. This is for a client that runs a single command. */
void client_set_dry_run(struct client *client, bool is_dry_run);

/** Queue a line for the application's logger, if there is one. The background thread delivers it,
 * so the caller may hold any lock except the client's. */
void client_log(struct client *client, enum pyr_severity severity, const char *format, ...)
    ERR_PRINTF(3, 4);

/** Return the statistics of @client. */
struct pyr_client_stats client_stat(struct client *client);

enum client_refusal {
    CLIENT_NOT_REFUSED,
    CLIENT_REFUSED_BY_HOST,     /* Nothing listens at the node's address. */
    CLIENT_REFUSED_AT_LIMIT,    /* The node has too many connections. */
    CLIENT_REFUSED_CERTIFICATE, /* This client does not accept the node's TLS certificate. */
};

/** Return whether the last attempt to connect to @node was refused, and why. */
enum client_refusal client_refusal_of(struct client *client, struct node_id node);

/** Check whether the bootstrap addresses seem to point at the wrong port, and return
 * PYR_ERR_UNREACHABLE if so. That is the case if no handshake has ever completed, and every address
 * that accepts connections has closed one during the handshake. Does not wait. */
enum pyr_err client_check_addresses(struct client *client, struct pyr_error *reterr);

/* -- Topics -- */

/* An open topic. The client keeps its metadata up to date. */
struct client_topic;

/**
 * Open the topic @name and wait up to @timeout_ms (0: the client's timeout) for its metadata. The
 * caller must close it with client_topic_close.
 *
 * PYR_ERR_NOT_FOUND: the topic does not exist. Other errors come from the metadata request.
 */
enum pyr_err client_topic_open(struct client *client,
                               const char *name,
                               uint32_t timeout_ms,
                               struct client_topic **ret_topic,
                               struct pyr_error *reterr);

/* A wait for the metadata of a topic. */
struct client_topic_wait {
    uint64_t since_ns; /* When the wait began. An older answer cannot prove that it is missing. */
    uint64_t deadline_ns; /* When the wait times out. */
    bool is_over;         /* The result: the topic's partitions are known. */
};

/** Like client_topic_open, but do not wait. The topic's partitions must not be used until
 * client_topic_poll has reported them. */
enum pyr_err client_topic_open_nowait(struct client *client,
                                      const char *name,
                                      struct client_topic **ret_topic,
                                      struct pyr_error *reterr);

/** Set `is_over` in @wait if the partitions of @topic are known. Otherwise request them, and
 * schedule @timer for when to call again. Errors are those of client_topic_open. */
enum pyr_err client_topic_poll(struct client *client,
                               struct client_topic *topic,
                               struct client_topic_wait *wait,
                               struct client_timer *timer,
                               struct pyr_error *reterr);

/** Like client_topic_open, but fetch the metadata at once instead of waiting for a refresh, which
 * is rate-limited. The caller must release @ret_call, which has that metadata, even after an
 * error. */
enum pyr_err client_topic_open_fresh(struct client *client,
                                     const char *name,
                                     struct client_call *ret_call,
                                     struct client_topic **ret_topic,
                                     struct pyr_error *reterr);

/** Open the topic @name with the metadata in the completed @call, which has asked for only that
 * topic. Does not wait. Returns the error of @call, or PYR_ERR_NOT_FOUND. */
enum pyr_err client_topic_open_from(struct client *client,
                                    const char *name,
                                    const struct client_call *call,
                                    struct client_topic **ret_topic,
                                    struct pyr_error *reterr);

/** Open the @count topics @names like client_topic_open, with one metadata request. On error none
 * is left open. */
enum pyr_err client_topics_open(struct client *client,
                                const char *const *names,
                                uint32_t count,
                                uint32_t timeout_ms,
                                struct client_topic **ret_topics,
                                struct pyr_error *reterr);

/**
 * Wait until the topic @name, which was just created or extended, accepts appends: each partition
 * that the controller lists has a leader that a quorum has confirmed. @name must be valid.
 *
 * PYR_ERR_NOT_FOUND: the topic has been deleted since. PYR_ERR_OUTCOME_UNKNOWN: it is not known to
 * be ready.
 */
enum pyr_err client_topic_await_leaders(struct client *client,
                                        const char *name,
                                        struct pyr_error *reterr);

/** Release @topic (NULL does nothing). No call on it may be in flight. */
void client_topic_close(struct client *client, struct client_topic *topic);

/** Return the name of @topic, valid while the topic is open. */
const char *client_topic_name(const struct client_topic *topic);

/** Return the number of partitions of @topic, which may grow. */
uint32_t client_topic_partitions(struct client *client, struct client_topic *topic);

/** Return the partitioner that maps the keys of @topic to partitions. Only a key-value table can
 * have another one than PARTITIONER_MURMUR2. Takes no lock. */
enum table_partitioner client_topic_partitioner(const struct client_topic *topic);

/** Return partition @number of @topic, which must exist. It is valid while @topic is open. */
struct client_partition *client_topic_partition(struct client *client,
                                                struct client_topic *topic,
                                                uint32_t number);

/** Return the log ID that identifies @partition in requests. */
struct log_id client_partition_log(struct client *client, const struct client_partition *partition);

/** Store the nodes of the replicas of @partition that are not known to be down in @ret_nodes, which
 * has WIRE_REPLICAS_MAX elements. Return their number. */
uint32_t client_partition_replicas(struct client *client,
                                   const struct client_partition *partition,
                                   struct node_id *ret_nodes);

/** Return the hash that decides which shard (server thread) owns partition @number of @topic. Must
 * match dir_shard_key in src/partition. */
uint32_t client_shard(const char *topic, uint32_t number);

/* -- Calls -- */

/* Where a call is sent. */
enum client_target {
    CLIENT_ANY,        /* Any reachable node. */
    CLIENT_CONTROLLER, /* The controller. */
    CLIENT_LEADER,     /* The leader of `partition`. */
    CLIENT_NODE,       /* The node in `node`. */
};

enum call_state : uint8_t {
    CALL_ENDED,   /* Completed, or not started. */
    CALL_WAITING, /* Queued until its retry is due or a connection is ready. */
    CALL_SENT,
};

/* One request to the cluster, with its retries and its result. The caller owns the memory, and must
 * not touch it between client_call_start() and the `done` callback. */
struct client_call {
    enum client_target target;
    struct client_partition *partition; /* With CLIENT_LEADER: the partition to send the call to. */
    struct node_id node; /* The node to send to with CLIENT_NODE, or to prefer with CLIENT_ANY. */
    /* For a METADATA request: only the controller may answer. If false, another node answers when
     * the controller is unreachable. */
    bool needs_controller;
    /* Calls that share a stream are sent in order. NULL if order does not matter. */
    struct client_stream *stream;
    /* Chooses among the connections to a node: the index is this value modulo their count. */
    uint32_t lane;
    bool is_idempotent; /* Safe to execute twice. */
    /* With CLIENT_LEADER: any replica can serve the call, so only retries need the leader. */
    bool prefers_replica;
    bool is_one_way;      /* No response is expected; completes once sent. */
    uint64_t deadline_ns; /* When the call times out, on the monotonic clock. */
    /* How long the node is expected to hold the request. It is not pinged meanwhile. */
    uint64_t hold_ns;

    /** Completion callback. Never called from within client_call_start. */
    void (*done)(struct client_call *call);
    void *ctx; /* For the caller. */

    /* The result, valid until client_call_release. */
    struct pyr_error error;
    /* `error` includes why a node rejected the call, for a reason other than NOT_LEADER. */
    bool has_node_error;
    /* The response, which points into the next two fields. Its kind is WIRE_NO_KIND if none
     * arrived. */
    struct wire_message response;
    struct transport_buffer *response_frame;
    void *response_rows;
    struct client_call *pages; /* The calls that `response` was joined from, newest first. */

    /* Private to the client. */
    struct transport_buffer *frame;
    uint64_t correlation;
    uint64_t connection; /* The connection it was last sent on. */
    struct client_link *link;
    uint64_t sent_ns;
    uint64_t due_ns; /* When to try next. */
    uint64_t started_ns;
    struct log_id log; /* The log of `partition` when the call was started. */
    uint32_t tries;
    uint8_t redirects; /* How often a METADATA request was redirected to the controller. */
    enum call_state state;
    uint8_t version;    /* The protocol version of `frame`. */
    bool is_connecting; /* Waiting for a connection. */
    bool is_change;     /* The request asks for a change, unlike a read. */
    bool is_canceled;
    bool is_outcome_unknown; /* An earlier attempt may have taken effect. */
    /* A conditional append failed because the log did not end at the expected offset. Later calls
     * in the same client_stream may still succeed. */
    bool is_condition_failed;
    struct list_node list_node; /* In the client's list of waiting or ended calls. */
    struct list_node stream_node;
};

/* An ordered sequence of calls to one log, started by one thread at a time. Zero it to initialize
 * it, and keep it valid until all its calls complete. After a call fails, all later calls fail
 * until the stream is zeroed again. */
struct client_stream {
    struct list calls;
    uint32_t sent_count;
    /* True while a retry is waiting for the stream's other in-flight calls to return. */
    bool is_draining;
    bool is_broken;
};

/**
 * Start @call with the request @message, which is only used during this function. The caller must
 * set the message's kind, body and payload. If the request is about a log and goes to a specific
 * node (CLIENT_NODE), the caller must also set the message's shard.
 *
 * @frame is NULL, or a buffer from client_frame_acquire that already holds the payload. The client
 * takes ownership of it, even on error.
 *
 * PYR_ERR_BUSY: too much is in flight, and @call was not started. PYR_ERR_INVALID,
 * PYR_ERR_TOO_LARGE: the message cannot be encoded. PYR_ERR_CANCELED: the client was aborted.
 */
enum pyr_err client_call_start(struct client *client,
                               struct client_call *call,
                               struct wire_message *message,
                               struct transport_buffer *frame,
                               struct pyr_error *reterr);

/** Hold back the requests that any thread starts until client_uncork, so that those for one node
 * share a system call. The caller must not wait in between. Several threads may do this at once. */
void client_cork(struct client *client);

/** Undo client_cork, and send the requests that were held back. */
void client_uncork(struct client *client);

/** Make the started @call complete as soon as possible: with PYR_ERR_CANCELED, unless it has sent a
 * change. */
void client_call_cancel(struct client *client, struct client_call *call);

/** End the started @call, which must not be part of a stream, without running its callback. Return
 * false if it is too late: the callback has run, or is about to. In both cases, the client no
 * longer uses the call's partition. */
bool client_call_abandon(struct client *client, struct client_call *call);

/** Release the response of @call. */
void client_call_release(struct client *client, struct client_call *call);

/**
 * Start @call like client_call_start, wait for it, and return its result.
 *
 * A deadline_ns of 0 selects the client's timeout. `done` and `ctx` are overwritten. The caller
 * must release the call, even after an error.
 */
enum pyr_err client_call_sync(struct client *client,
                              struct client_call *call,
                              struct wire_message *message,
                              struct transport_buffer *frame,
                              struct pyr_error *reterr);

/** Like client_call_sync, but if a list of all topics or offsets does not
 * fit in one response, fetch it in pages and join them. */
enum pyr_err client_call_list(struct client *client,
                              struct client_call *call,
                              struct wire_message *message,
                              struct pyr_error *reterr);

/* Optional routing and timeout settings for client_run(). */
struct client_route {
    /* The partition whose leader gets the request, if the operation is for a leader. */
    struct client_partition *partition;
    struct node_id node; /* If set, send the request to this node, and never resend it. */
    uint32_t timeout_ms; /* The request's timeout; 0: the client's timeout. */
};

/**
 * Send @message and wait for the result. The table in wire/ops.def says which node receives each
 * kind of request. This fills in the message's fields `request` and `log`, and also `timeout_ms` if
 * that is 0. The operation must be safe to repeat.
 *
 * @route may be NULL. Pass NULL as @ret_call to discard the response; otherwise the caller must
 * release @ret_call, even after an error.
 */
enum pyr_err client_run(struct client *client,
                        const struct client_route *route,
                        struct wire_message *message,
                        struct client_call *ret_call,
                        struct pyr_error *reterr);

/** Use @call to fetch the metadata of the cluster's nodes and of the topic @name, or of all topics
 * if @name is NULL. The caller sets @call's target, and must release @call even after an error.
 * PYR_ERR_NOT_FOUND: there is no such topic. */
enum pyr_err client_get_metadata(struct client *client,
                                 const char *name,
                                 struct client_call *call,
                                 struct pyr_error *reterr);

/* A call and its request message. */
struct client_request {
    struct client_call call;
    struct wire_message message;
};

/** Send the @count @requests concurrently and wait for all of them, like client_call_sync. Each
 * call holds its own result and must be released. */
void client_call_sync_all(struct client *client, struct client_request *requests, uint32_t count);

/** Allocate a frame for a message of @kind with a payload of @payload_bytes. The message must have
 * no strings or arrays. Store the payload area in @ret_payload. Return NULL at the memory limit.
 * Pass the frame to client_call_start or transport_buffer_release. */
struct transport_buffer *client_frame_acquire(struct client *client,
                                              enum wire_kind kind,
                                              size_t payload_bytes,
                                              struct bytes_mut *ret_payload);

/** Make all later waits of @client end by the monotonic time @limit_ns; 0 removes the limit. This
 * is for a client that runs a single command. */
void client_set_limit(struct client *client, uint64_t limit_ns);

/** Postpone the limit of @client, if it has one, by @ns. */
void client_extend_limit(struct client *client, uint64_t ns);

/** Return the limit of @client, or 0 if it has none. */
uint64_t client_limit_ns(const struct client *client);

/** Return how long a step with @timeout_ms may wait at @now_ns, if all work must end by @limit_ns
 * (0: no limit). It gets at most half of the remaining time, so that the work can go on without a
 * node that does not respond. The result is at least 1. */
uint32_t client_step_ms(uint64_t limit_ns, uint64_t now_ns, uint32_t timeout_ms);

/** Return how long a step with @timeout_ms may wait, as client_step_ms does. A @timeout_ms of 0
 * selects the client's timeout, and may use all the time until the client's limit. */
uint32_t client_wait_ms(struct client *client, uint32_t timeout_ms);

/** Return the monotonic time at which a wait of client_wait_ms(@timeout_ms) ends. */
uint64_t client_deadline_ns(struct client *client, uint32_t timeout_ms);

/** Return the server-side timeout to put in a request, in milliseconds. It is capped, so that a
 * dead node is abandoned in time to retry elsewhere. */
uint32_t client_request_timeout_ms(const struct client *client);

/** Return the I/O interface of @client. */
struct io *client_io(struct client *client);

/* -- Timers -- */

/** Initialize @condition for client_cond_wait. */
void client_cond_init(pthread_cond_t *condition);

/** Wait on @condition like pthread_cond_wait. Return false if the monotonic time @until_ns, which
 * may be IO_TIME_NEVER, has passed. With 0, it makes no system call. */
bool client_cond_wait(pthread_cond_t *condition, pthread_mutex_t *lock, uint64_t until_ns);

/* A one-shot timer, owned by the caller. Zero it, then set run and ctx. */
struct client_timer {
    /* Runs on the client's background thread; must not block. */
    void (*run)(struct client_timer *timer);
    void *ctx;
    uint64_t due_ns; /* When the timer fires. This and the following fields are private. */
    bool is_running;
    bool awaits_metadata; /* It also fires when a metadata refresh ends. */
    struct list_node node;
};

/** Schedule @timer for @due_ns, unless it is already scheduled earlier. Thread-safe. */
void client_timer_start(struct client *client, struct client_timer *timer, uint64_t due_ns);

/** Cancel @timer and wait until it is not running. Must not be called from its callback. */
void client_timer_stop(struct client *client, struct client_timer *timer);

/** Cancel @timer without waiting. Return false, and do nothing, if it is running. */
bool client_timer_try_stop(struct client *client, struct client_timer *timer);
