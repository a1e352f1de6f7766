/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The listeners and connections of clients, for all protocols (decision 0030).
 *
 * As in Kafka, a connection is a channel, and a processor reads and writes a set of channels. Each
 * shard has one processor and runs it in its own event loop, so nothing here takes a lock:
 *
 *     wait until processor_fd is readable, or until processor_deadline_ns
 *     processor_receive     read frames and pass them to their protocol (protocol/protocol.h)
 *     ...run the shard...
 *     processor_flush       write the responses of this iteration together
 *
 * The processor of shard 0 also accepts connections, and gives each to the shard that has the
 * fewest. At the connection limit, a new client is told so and disconnected, unless one other IP
 * address has more than half of the connections; then that address loses its newest one.
 * An address with too many connections that do not log in is refused (security/pacer.h).
 *
 * Invariants:
 *   CHN-1  the frames that a protocol receives, with the keepalives between them, are exactly the
 *          bytes that the client sent
 *   CHN-2  a connection is closed only because of its own client's behavior, at the connection
 *          limit, or because its account or the connections without a login hoard memory
 *          (reclaim.h); overload only pauses reading
 *
 * Threads: a processor belongs to its shard's thread. Call the other functions from the server's
 * thread, unless noted.
 */
#pragma once

#include "protocol/protocol.h"
#include "security/pacer.h"
#include "server/process/logger.h"
#include "transport/transport.h"

struct epoll_batch;
struct socket_server;
struct socket_set;
struct processor;
struct listener_rules;

struct socket_server_options {
    struct io *io;
    struct logger *logger;
    struct transport *transport; /* Its spare buffers are freed with those of the clients. */
    const struct broker_node *node;
    struct pacer *pacer; /* Paces new TLS connections; may be NULL. */
    _Atomic uint32_t connections_max;
    _Atomic uint32_t host_connections_max; /* The limit per IP address; 0 means no limit. */
    uint32_t files_reserved;               /* See process_lacks_files(). */
    uint32_t shard_count;
    /** Return whether the shard @broker has too many pending requests. */
    bool (*is_overloaded)(const struct broker_shard *broker);
    /** Called when a limit of the whole node, not of one client, keeps a client from service. */
    void (*on_refusal)(struct broker_shard *broker, const char *activity, const char *error);
};

struct listen_options {
    const struct protocol *protocol;
    struct tls_context *tls; /* NULL: plaintext. */
    bool requires_cert;
    bool accepts_cert;
    const struct listener_rules *rules; /* NULL unless the listener has a name. */
};

struct socket_server_counters {
    uint64_t connections;
    uint64_t bytes_received;
    uint64_t bytes_sent;
    bool is_stalled; /* Even a small request has waited for memory for several seconds. */
};

/** Create the processors, without listeners. The caller must call socket_server_destroy. */
enum pyr_err socket_server_create(const struct socket_server_options *options,
                                  struct socket_server **ret_server,
                                  struct pyr_error *reterr);

/** Accept clients at @address, which has one of the forms of transport/address.h. */
enum pyr_err socket_server_listen(struct socket_server *server,
                                  const struct listen_options *options,
                                  const char *address,
                                  struct pyr_error *reterr);

/** Make each listener of @protocol that serves 127.0.0.1 serve ::1 too, unless the machine has no
 * IPv6 or the port is taken. "localhost" often resolves to ::1 first, and kcat tries no second
 * address. Call this once, after all calls of socket_server_listen. */
void socket_server_add_ipv6_loopback(struct socket_server *server, const struct protocol *protocol);

/** Free @server (NULL does nothing). No processor may be running or have a session. */
void socket_server_destroy(struct socket_server *server);

/** Return the totals of all shards. Thread-safe. */
struct socket_server_counters socket_server_read_counters(const struct socket_server *server);

/** Return the set for the sockets that no shard serves. Shard 0 gives it its ticks. */
struct socket_set *socket_server_sockets(struct socket_server *server);

/** Return the processor of shard @index. */
struct processor *socket_server_processor(struct socket_server *server, uint32_t index);

/** Make @processor serve its clients with @broker. */
void processor_start(struct processor *processor, struct broker_shard *broker);

/** Return a descriptor that is readable while the sockets of @processor have new events. */
int processor_fd(const struct processor *processor);

/** Return the batch in which the shard may collect the events of processor_fd
 * (io/epoll_batch.h). */
struct epoll_batch *processor_batch(struct processor *processor);

/** Return the time by which @processor must run even without events. */
uint64_t processor_deadline_ns(struct processor *processor);

/** Record the new events of the sockets. Call this whenever processor_fd is readable. */
void processor_poll(struct processor *processor);

/** Accept connections, read a bounded number of requests, and apply timeouts. */
void processor_receive(struct processor *processor, uint64_t now_ns);

/** Write the queued responses, and close the connections that have ended. */
void processor_flush(struct processor *processor);

/** Close the listeners, if @processor has any. Its connections stay open. */
void processor_stop_accepting(struct processor *processor);

/** Free the network buffers that @processor and the transport keep for reuse. */
void processor_release_buffers(struct processor *processor);

/** Return how many requests @processor has passed to a protocol. */
uint64_t processor_request_count(const struct processor *processor);

/** Return whether a Kafka client is connected to any shard of the node. */
bool processor_sees_kafka_clients(const struct processor *processor);

/** Stop accepting and reading. Each connection is closed once it has its responses, or after half a
 * second. */
void processor_stop(struct processor *processor);

/** Return whether @processor has neither a socket nor a session. */
bool processor_is_empty(const struct processor *processor);

/** Change the limits for new connections. Any thread may call this. */
void socket_server_set_limits(struct socket_server *server,
                              uint32_t connections_max,
                              uint32_t host_connections_max);
