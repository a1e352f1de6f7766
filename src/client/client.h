/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client - a program's side of a cluster: requests to whoever can answer them.
 *
 * Part of the path:  program -> produce, writer, reader, admin -> [client] -> transport -> nodes
 *
 *      client_call_start --> which node? --> connected? --> sent --> the answer: call->done
 *             ^                  ^               |            |
 *             |                  +-- its keeper connects      +-- another leads, busy, lost
 *             +------------------------- again, until the call's time is over
 *
 * A client keeps connections to nodes, and knows of each partition it was asked about who leads it.
 * Calls are sent by the thread that starts them and answered by the one that received the answer;
 * between the two many more can be under way. What goes wrong on the way is mended here: a leader
 * that moved is followed, a node that fell is passed by, one that is busy is asked again. A call
 * ends in one of three ways:
 *
 *      PYR_OK             done
 *      PYR_ERR_TIMEOUT    nobody knows: it was sent, and no answer came
 *      any other error    certainly not done
 *
 * A call that may be carried out twice without harm (`is_safe`) is sent again where the outcome is
 * unknown, so that it seldom ends so: reads, and appends with a producer's sequence.
 *
 * Happy path:      1. the partition's leader is known, the connection to it stands
 *                  2. the caller's thread writes the frame     3. the answer is matched by its
 * number Failure modes:   no node answers -> the call ends when its time is over, with the last
 * reason too much under way -> PYR_ERR_BUSY at once, nothing was taken
 *
 * Invariants:
 *   CLI-1  each call that was started ends once, and by its deadline but for one attempt to connect
 *   CLI-2  PYR_ERR_TIMEOUT alone says that a change may have happened
 *   CLI-3  calls of one stream reach the log in the order in which they were started, or not at all
 *
 * Threads: every call from any thread. `done` is called by threads that serve all connections: it
 * may start further calls, and must not wait.   Memory: bounded by client_options.
 * Reference: docs/reference/formats/wire.md.
 */
#ifndef CLIENT_CLIENT_H
#define CLIENT_CLIENT_H

#include "transport/transport.h"
#include "wire/messages.h"

struct io;
struct client;
struct client_partition;
struct client_stream;
struct client_link;

/* Zeros stand for the defaults of base/limits.h. */
struct client_options {
    struct io *io;             /* For memory, clock and chance. Kept. */
    const char *addresses;     /* Of some nodes: "host:port,host:port". Borrowed. */
    const char *name;          /* For the nodes' logs; NULL: "client". Borrowed. */
    uint32_t connections;      /* To each node; see `lane` of a call. */
    uint32_t timeout_ms;       /* Of calls that the functions of this room make. */
    uint64_t memory_bytes_max; /* Frames under way. */
    enum transport_carrier carrier;
};

/**
 * Open a client. Nobody is connected to yet. Gives: client_close.
 *
 * PYR_ERR_INVALID: there is no address, or one that is none.
 */
MUST_CHECK enum pyr_err client_open(const struct client_options *options,
                                    struct client **ret_client,
                                    struct pyr_error *reterr);

/** End what is under way, close all connections and free @client (NULL does nothing). Nobody calls
 * it any more, and topics, batches and answers were given back. Blocks for a moment. */
void client_close(struct client *client);

/** Return PYR_ERR_IO if the addresses point at the wrong port: no handshake has ever completed, and
 * every address that accepts connections has closed one during the handshake. Does not wait. */
MUST_CHECK enum pyr_err client_check_addresses(struct client *client, struct pyr_error *reterr);

/* -- Topics -- */

/* A topic that somebody works with. What a client knows of it is renewed as it changes. */
struct client_topic;

/**
 * Find out where the partitions of the topic @name are, and go on knowing. Borrows @name. Gives:
 * client_topic_close. Waits for @timeout_ms at most (0: the client's).
 *
 * PYR_ERR_NOT_FOUND: there is no such topic. Else as a call that ends.
 */
MUST_CHECK enum pyr_err client_topic_open(struct client *client,
                                          const char *name,
                                          uint32_t timeout_ms,
                                          struct client_topic **ret_topic,
                                          struct pyr_error *reterr);

/** Open the @count topics @names, about all of which a node is asked at once. As client_topic_open;
 * if one cannot be opened, none is. */
MUST_CHECK enum pyr_err client_topics_open(struct client *client,
                                           const char *const *names,
                                           uint32_t count,
                                           uint32_t timeout_ms,
                                           struct client_topic **ret_topics,
                                           struct pyr_error *reterr);

/** Give @topic back (NULL does nothing); no call about it is under way. */
void client_topic_close(struct client *client, struct client_topic *topic);

/** Ask anew where all topics are that are open: one was changed. Does not wait. */
void client_topics_look(struct client *client);

/** Return the name of @topic. Lives as long as it is open. */
const char *client_topic_name(const struct client_topic *topic);

/** Return the number of partitions of @topic, which may grow. */
uint32_t client_topic_partitions(struct client *client, struct client_topic *topic);

/** Return partition @number of @topic, which has it. Lives as long as @topic is open. */
struct client_partition *client_topic_partition(struct client *client,
                                                struct client_topic *topic,
                                                uint32_t number);

/** Return what requests call @partition. */
struct log_id client_partition_log(struct client *client, const struct client_partition *partition);

/** Return what requests to a node about partition @number of @topic name as its shard: as
 * folder_shard_key of src/partition has it. */
uint32_t client_shard(const char *topic, uint32_t number);

/* -- Calls -- */

/* Who is to answer. */
enum client_target {
    CLIENT_ANY,        /* Whichever node is there. */
    CLIENT_CONTROLLER, /* Who decides about topics. */
    CLIENT_LEADER,     /* The leader of `partition`. */
    CLIENT_NODE,       /* `node`. */
};

/* One request. The caller's memory, untouched from the start until `done`. */
struct client_call {
    enum client_target target;
    struct client_partition *partition; /* CLIENT_LEADER. */
    struct node_id node;                /* CLIENT_NODE. */
    struct client_stream *stream;       /* NULL: any order will do. */
    uint32_t lane;        /* Which connection to the node: this modulo their number. */
    bool is_safe;         /* It may be carried out twice. */
    bool is_silent;       /* No answer comes: it is done once it is sent. */
    uint64_t deadline_ns; /* Of the monotonic clock. */

    /** The call has ended. Never called from within client_call_start. */
    void (*done)(struct client_call *call);
    void *ctx; /* For the caller. */

    /* How it ended, until client_call_release. */
    struct pyr_error error;
    struct wire_message
        answer; /* If one came: its kind is not WIRE_NO_KIND. Lies in what follows. */
    struct transport_buffer *answer_frame;
    void *answer_rows;

    /* For the client. */
    struct transport_buffer *frame;
    uint64_t correlation;
    uint64_t connection; /* By which it was sent. */
    struct client_link *link;
    uint64_t sent_ns;
    uint64_t due_ns;     /* When to try next. */
    uint64_t missing_ns; /* Until when a log that is missing may yet appear; 0: it was not. */
    uint32_t tries;
    uint8_t state;
    bool is_linking; /* It waits for a connection. */
    bool is_open;    /* An earlier try may have been carried out. */
    bool is_refused; /* For its expected end: it has its place in the stream, which goes on. */
    struct client_call *next;
    struct client_call *previous;
    struct client_call *stream_next;
};

/* Calls to one log whose order counts, started by one thread at a time. Zeroed memory is an empty
 * one; it stays until all have ended. If one fails, those behind it fail too, and so do new ones
 * until it is zeroed again. */
struct client_stream {
    struct client_call *first;
    struct client_call *last;
    uint32_t sent_count;
    bool is_draining; /* One has to go again: first all others come back. */
    bool is_broken;
};

/**
 * Start @call, which says @message: kind, body and payload are set, and for a CLIENT_NODE that is
 * asked about a log also the shard. Borrows @message.
 *
 * @frame  NULL, or room of client_frame_take in which the payload is in place. Taken, also if it
 *         fails.
 *
 * PYR_ERR_BUSY: too much is under way, and @call was not started. PYR_ERR_INVALID and
 * PYR_ERR_TOO_LARGE: the message is none that can be sent.
 */
MUST_CHECK enum pyr_err client_call_start(struct client *client,
                                          struct client_call *call,
                                          struct wire_message *message,
                                          struct transport_buffer *frame,
                                          struct pyr_error *reterr);

/** Have @call, which was started, end as soon as it can, as if its time were over. */
void client_call_hurry(struct client *client, struct client_call *call);

/** Give back what @call got as its answer. */
void client_call_release(struct client *client, struct client_call *call);

/**
 * Start @call as client_call_start and wait for its end, which is returned.
 *
 * deadline_ns 0 stands for the client's time-out, `done` and `ctx` are not the caller's here.
 * Release it afterwards, whatever is returned.
 */
MUST_CHECK enum pyr_err client_ask(struct client *client,
                                   struct client_call *call,
                                   struct wire_message *message,
                                   struct transport_buffer *frame,
                                   struct pyr_error *reterr);

/** Ask for the topics of @message, a METADATA, as client_ask does. If one is missing to who is not
 * the controller, as after an election, ask again for a while: it may have been made just now. */
MUST_CHECK enum pyr_err client_metadata_ask(struct client *client,
                                            struct client_call *call,
                                            const struct wire_message *message,
                                            struct pyr_error *reterr);

/* A call with what it says. */
struct client_question {
    struct client_call call;
    struct wire_message message;
};

/** Ask the @count @questions at once, and wait for all: each call's error says how it ended.
 * Release them afterwards. As client_ask otherwise. */
void client_ask_all(struct client *client, struct client_question *questions, uint32_t count);

/** Return a frame with room for @payload_bytes behind the head of a message of @kind without texts
 * and rows, and where that begins. NULL: too much is under way. Gives: client_call_start, or
 * transport_buffer_release. */
struct transport_buffer *client_frame_take(struct client *client,
                                           enum wire_kind kind,
                                           size_t payload_bytes,
                                           struct bytes_mut *ret_payload);

/** Return the monotonic time that is @timeout_ms from now; 0: the client's time-out. */
uint64_t client_deadline_ns(struct client *client, uint32_t timeout_ms);

/** Return how long a node may take to answer a request of @client's, in milliseconds: what is asked
 * again bears that, and nobody waits for a node that is gone. */
uint32_t client_answer_ms(const struct client *client);

/** Return the name by which nodes know @client. */
const char *client_name(const struct client *client);

/** Return the environment of @client. */
struct io *client_io(struct client *client);

/* -- Chores -- */

/* Something that is to be done at its time. The caller's memory; zeroed but for run and ctx. */
struct client_chore {
    void (*run)(struct client_chore *chore); /* By the client's own thread; must not wait. */
    void *ctx;
    uint64_t due_ns; /* For the client, like the rest. */
    bool is_listed;
    bool is_running;
    struct client_chore *next;
};

/** Have @chore run at @due_ns, or earlier if it was due then. Any thread. */
void client_chore_start(struct client *client, struct client_chore *chore, uint64_t due_ns);

/** Forget @chore, and wait until it does not run. Not from within it. */
void client_chore_stop(struct client *client, struct client_chore *chore);

#endif /* CLIENT_CLIENT_H */
