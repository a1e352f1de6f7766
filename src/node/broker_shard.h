/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One shard of a broker: all node logic except threads, sockets and configuration files.
 *
 * A node's shard count is stored in its data directory. Each shard has its own event loop, its own
 * WAL and the replicas whose names hash to it. Shards communicate by mailbox messages. Shard 0 also
 * hosts the metadata log, shares a read-only copy of the metadata with the other shards, and tells
 * them which replicas to host. All outside effects go through struct broker_env, which the server
 * implements with threads and sockets, and the simulator with virtual ones. Client requests arrive
 * already decoded, as operations (service/service.h).
 *
 * A produce request is copied into the leader's write cache, validated, written to the WAL and
 * replicated. The response is sent once a quorum has the batch. If the cache is full, the request
 * waits in a bounded queue. If another node leads, the response names it. If the WAL fails,
 * broker_health reports that the process must exit.
 *
 * Invariants:
 *   NOD-1  every received frame is released exactly once
 *   NOD-2  produce responses for one log are sent in append order, except for duplicates
 *   NOD-3  only committed records are acknowledged as committed
 *   NOD-4  a replica is opened only if the metadata lists both the id of its log and the replica's
 *          own identity (its storage id)
 *   NOD-5  a replica's identity never changes. The identity has two parts: the disk that holds the
 *          replica, and the sequence number of the reassignment that added it
 *          (metadata/reassignment.h).
 *   NOD-6  if a node's replica of the metadata log has stopped on a fatal error, the node reports
 *          no topics. It also stops serving every log for which it is the only voter, transfers its
 *          other leaderships, and leaves the brokers that Kafka clients see
 *   NOD-7  after a cluster node starts, it does not serve a log of which it is the only voter until
 *          up-to-date metadata shows that the log is still assigned to it
 *
 * Threads: one owner thread. Memory: bounded by node_limits.h; frame buffers belong to the server
 * or simulator. See docs/internals/node.md.
 */
#pragma once

#include "node/feature/feature.h"
#include "node/shard/node.h"
#include "partition/lifecycle.h"
#include "stats/snapshot.h"

struct broker_options {
    const struct broker_node *node;
    struct broker_env env;
    struct shard_options shard;      /* Storage options. Their delete_grace_ns is ignored. */
    struct stats_counters *counters; /* Request counters, owned by the caller. May be NULL. */
    struct broker_tracing tracing;
    uint64_t seed;
};

/** Open the shard on @loop, with all replicas that the node is known to host. Blocks during
 * recovery and fails like shard_open. The caller must close it with broker_close. */
enum pyr_err broker_open(struct io_loop *loop,
                         const struct broker_options *options,
                         struct broker_shard **ret_broker,
                         struct shard_report *ret_report,
                         struct pyr_error *reterr);

/** Keep this node in the list of brokers for two seconds after its shutdown begins, as Kafka's
 * controlled shutdown does. Meanwhile the node directs its clients to the new leaders and
 * coordinators. Call this before broker_stop if Kafka clients are connected, because librdkafka
 * 2.16 hangs if its current coordinator disappears from the list. */
void broker_stay_listed(struct broker_shard *broker);

/** Start a graceful shutdown: transfer leaderships and reject new requests. Poll broker_is_stopped
 * for completion. */
void broker_stop(struct broker_shard *broker);

/** Return whether this node, which is shutting down, has been removed from the list of brokers that
 * Kafka clients see. The server must then accept no more connections. A metadata request on a new
 * connection could be cut off by the shutdown, and librdkafka retries such a request only on the
 * same node. */
bool broker_is_unlisted(const struct broker_shard *broker);

/** Return whether the shutdown has finished, so that closing interrupts nothing. */
bool broker_is_stopped(const struct broker_shard *broker);

/** Return whether @broker is in normal operation, in which it must not block. The server or
 * simulator must then run each event loop iteration as a "turn", which checks that rule
 * (io/turn.h). This is false after broker_halt. On shard 0, it is also false until the cluster is
 * formed and the metadata log is open. Blocking is harmless then, because the node has no running
 * replica yet. */
bool broker_is_serving(const struct broker_shard *broker);

/** Close all replicas now, which completes the client operations that wait on them. Blocks.
 * Afterward, broker_step does nothing but pass operations and their results between the shards. */
void broker_halt(struct broker_shard *broker);

/** Return whether @broker has no operations in progress, no messages waiting for other shards and
 * no unreleased fetch results. Before closing any shard, the caller must call broker_halt on every
 * shard, close all client sessions, and keep running every shard until this function has returned
 * true once for each. */
bool broker_is_drained(const struct broker_shard *broker);

/** Close @broker (NULL does nothing). broker_is_drained must have returned true for it. Blocks. */
void broker_close(struct broker_shard *broker);

/** Run pending work. Call after every io_loop_dispatch and when broker_deadline_ns is reached. */
void broker_step(struct broker_shard *broker);

/** Return the time by which broker_step must run even without events. */
uint64_t broker_deadline_ns(const struct broker_shard *broker);

/** Encode the handshake for a connection to a peer (WIRE_HELLO) into @out. @lane says which of the
 * sets of connections between the two nodes this one belongs to; it goes into the header's shard
 * field. Return the encoded size, or 0 if it does not fit. */
size_t broker_handshake(const struct broker_node *node, uint32_t lane, struct bytes_mut out);

/** Report that the server has refused the handshake of @sender, because that node is not known to
 * be in the cluster. If this node believes that it is the only node, the handshake may show that
 * its data directory is out of date. broker_health then fails (FRM-4). Any thread may call this. */
void broker_on_unknown_peer(const struct broker_node *node, const struct frame_sender *sender);

/** Handle an untrusted @frame from a peer and take ownership of it. The caller must route frames to
 * the shards as follows. A handshake goes to every shard. A frame that combines the heartbeats of
 * several shards is first split with node_heartbeat_split. Any other frame goes to one shard: the
 * frame's shard number modulo the shard count. */
void broker_on_peer_frame(struct broker_shard *broker, const struct broker_frame *frame);

/** Handle @msg from another shard of this node and take ownership of it. */
void broker_on_shard_msg(struct broker_shard *broker, struct shard_msg *msg);

/** Free an undelivered inter-shard message. */
void shard_msg_free(struct broker_shard *broker, struct shard_msg *msg);

/** Return the event loop that @broker runs on. */
struct io_loop *broker_loop(const struct broker_shard *broker);

/** Return the settings of the node that @broker belongs to. */
const struct broker_node *broker_node_of(const struct broker_shard *broker);

/** Return the number of @broker among the shards of its node. */
uint32_t broker_index(const struct broker_shard *broker);

/** Return the struct shard (the WAL and the logs that share it) that @broker owns. */
struct shard *broker_storage_shard(struct broker_shard *broker);

/** Return PYR_OK, or the failure (usually of an fsync) that requires the process to exit. */
enum pyr_err broker_health(const struct broker_shard *broker, struct pyr_error *reterr);
