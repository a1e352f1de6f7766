/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Coalesced heartbeats: one message covers all logs that a shard leads and a peer shard replicates.
 *
 * Per-partition heartbeats would cost thousands of messages on an idle node. Instead, the sender
 * keeps a versioned list of (log, epoch, high watermark) rows, and each heartbeat carries only the
 * changes since the version that the peer acknowledged:
 *
 *     A, leads p q r                      B
 *     list 0 -> 3: p q r      ------->
 *                             <-------    has list 3, except q (promised a higher epoch)
 *     list 3 -> 3             ------->
 *                             <-------    has list 3, except q
 *     list 3 -> 5: add s, remove r -->
 *
 * Changes are resent until acknowledged, so lost heartbeats are harmless. A restarted peer reports
 * version 0 and receives the whole list. Long lists are split over several heartbeats in version
 * order.
 *
 * A response lists the "exceptions": the logs for which the receiver does not follow the sender. A
 * newly added log is an exception until the receiving replica follows that leader. The response
 * confirms the leader's lease on all remaining logs, as of the heartbeat's send time, provided that
 * the acknowledged list already has the log's current epoch.
 *
 * Once the peer has acknowledged the last heartbeat and the whole list, the sender may repeat that
 * heartbeat as a "renewal", which holds only the next sequence number. The receiver ignores a
 * renewal unless the previous heartbeat was the last that it applied, so both mean the same list.
 *
 * A heartbeat that changes nothing for a log is not passed to that log's replica, so the replica
 * must itself look up when the last heartbeat arrived or was confirmed. A follower calls
 * heartbeats_in_heard when its timer expires and before granting a PREVOTE or VOTE; skipping that
 * call would violate the lease. A leader calls heartbeats_out_confirmed_ns when its timer expires
 * and before serving a read under its lease.
 *
 * Invariants:
 *   BEA-1  Each node keeps a versioned list of the logs that it leads, and its peers keep copies.
 *          After a peer applies a heartbeat, its copy equals the version of the list that the
 *          heartbeat names
 *   BEA-2  A node's response to a heartbeat confirms the sender's lease on a log only if the node
 *          was following the sender as that log's leader, in the epoch of the lease
 *   BEA-3  A heartbeat or response that is late, duplicated or from before a restart changes
 *          nothing
 *   BEA-4  A process exits if a peer has seen a heartbeat that it has not sent yet, or a process
 *   that
 *          has replaced it. That happens when a virtual machine is reverted to a snapshot with its
 *          memory
 *
 * Threads: the shard's thread only. Memory: up to SHARD_PARTITIONS_MAX rows.
 */
#pragma once

#include "base/log_id.h"
#include "node/peer/log_map.h"
#include "wire/messages.h"

/* -- Sender: one per peer shard -- */

/* An entry in this shard's heartbeat list: one log that the shard leads. The fields are private. */
struct heartbeats_out_row {
    struct wire_leadership led;
    /* The version of the list of led logs in which this entry last changed. The entries are linked
     * in the order of this field. */
    uint64_t version;
    uint64_t since; /* The list's version number when this log's leader epoch last changed. */
    /* The value of heartbeats_out.responses, a count of heartbeat responses, at the last response
     * in which the peer said that it does not accept this node as the log's leader. */
    uint64_t excepted;
    uint32_t previous;
    uint32_t next;
    /* True while this shard leads the log. Once it stops leading, this entry stays, with the flag
     * false, until the peer acknowledges the heartbeat that reported the change. */
    bool is_led;
};

/* The sender's state for heartbeats to one peer shard: the list of logs that this shard leads, and
 * how much of it the peer has acknowledged. The fields are private. */
struct heartbeats_out {
    struct io *io;
    uint64_t sequence_first;
    uint64_t sequence;
    uint64_t version_first;
    uint64_t version;
    uint64_t version_sent;  /* Highest version sent. */
    uint64_t acked_version; /* Version that the peer acknowledged; 0 if none. */
    /* A version of the list. The peer knows of every change of a log's leader epoch that was made
     * in that version or earlier. */
    uint64_t covered;
    /* The list version in the first heartbeat that left no change unsent, when the changes needed
     * several heartbeats or the list was new. The peer has caught up once it acknowledges this
     * version. UINT64_MAX until such a heartbeat has been sent. */
    uint64_t whole_first;
    uint64_t responses;
    uint64_t acked_sequence;
    uint64_t confirmed_ns; /* Send time of the last acknowledged heartbeat. */
    /* The peer's last response listed logs for which it does not accept this node as leader. */
    bool has_exceptions;
    /* The sequence number of the last renewal (a short heartbeat that reports no changes). */
    uint64_t renewal_sequence;
    uint64_t renewal_ns;             /* When the last renewal was sent. */
    struct log_map row_index;        /* Maps a log id to its row index. */
    struct heartbeats_out_row *rows; /* Row 0 is the list's sentinel. */
    uint32_t row_count;              /* Length of `rows`, including free rows and the sentinel. */
    uint32_t row_capacity;
    uint32_t free_first; /* Head of the free list; 0 if empty. */
    uint32_t unled_count;
};

/** Initialize @out with an empty list. Its sequence numbers and versions start at @first. Does not
 * allocate. */
void heartbeats_out_init(struct heartbeats_out *out, struct io *io, uint64_t first);

/** Free the memory of @out. It becomes an empty list whose numbers are higher than all before. */
void heartbeats_out_deinit(struct heartbeats_out *out);

/** Add or update @led in the list of logs that this shard leads, which heartbeats send to the peer.
 * Call on becoming leader and when the high watermark moves; it is cheap if nothing changed. Fails
 * with PYR_ERR_NO_MEMORY, or PYR_ERR_TOO_LARGE if the list already has SHARD_PARTITIONS_MAX
 * logs. */
enum pyr_err heartbeats_out_lead(struct heartbeats_out *out,
                                 const struct wire_leadership *led,
                                 struct pyr_error *reterr);

/** Remove @log from the list of logs that heartbeats report, because this shard no longer leads it
 * or the peer no longer replicates it. */
void heartbeats_out_remove(struct heartbeats_out *out, const struct log_id *log);

/** Build the next heartbeat. @ret_heartbeat points into @leds (logs that this shard leads) and
 * @unleds (logs that it no longer leads), which hold @count_max entries each. Changes that do not
 * fit go into a later heartbeat. */
void heartbeats_out_build(struct heartbeats_out *out,
                          uint64_t now_ns,
                          struct wire_leadership *leds,
                          struct wire_leadership_end *unleds,
                          uint32_t count_max,
                          struct wire_heartbeat *ret_heartbeat);

/** Return the send time of the last heartbeat that the peer has acknowledged. Return 0 unless the
 * peer has the current list of logs that this shard leads, and follows this shard in all of
 * them. */
uint64_t heartbeats_out_settled_ns(const struct heartbeats_out *out);

/** Build the next heartbeat as a renewal, a short message that only repeats the previous heartbeat.
 * Return false if a full heartbeat is needed. */
bool heartbeats_out_renew(struct heartbeats_out *out,
                          uint64_t now_ns,
                          struct wire_renewal *ret_renewal);

/** A renewal is a short heartbeat that reports no changes, and its response is short too. Expand
 * that short response, @renewal, into the full heartbeat response that it stands for. Return false
 * if it does not answer the last renewal that was sent. */
bool heartbeats_out_expand(const struct heartbeats_out *out,
                           const struct wire_renewal *renewal,
                           struct wire_heartbeat_response *ret_response);

/** Return the sequence number of the last heartbeat that was built. */
uint64_t heartbeats_out_sequence(const struct heartbeats_out *out);

/** Return whether @response shows that the peer has a heartbeat or a list that @out has yet to
 * send (BEA-4). */
bool heartbeats_out_was_reverted(const struct heartbeats_out *out,
                                 const struct wire_heartbeat_response *response);

/** Process the heartbeat @response. Return false if it is stale. Otherwise the caller must notify
 * the local replica of each log in response->exceptions (the logs for which the peer does not
 * follow this node). */
bool heartbeats_out_on_response(struct heartbeats_out *out,
                                const struct wire_heartbeat_response *response);

/** Return whether heartbeats to the peer can stop: this shard leads no log that the peer
 * replicates, and the peer knows that. */
bool heartbeats_out_is_finished(const struct heartbeats_out *out);

/** Return the send time of the last heartbeat for which the peer confirmed following @log in
 * @epoch, or 0. */
uint64_t heartbeats_out_confirmed_ns(const struct heartbeats_out *out,
                                     const struct log_id *log,
                                     int32_t epoch);

/* -- Receiver: one per peer shard -- */

/* A log that the peer's heartbeats say it leads. Fields are private. */
struct heartbeats_in_row {
    struct wire_leadership led;
    bool is_followed;
    /* While the local replica does not follow the peer, this is the log's index in
     * heartbeats_in.exceptions, the array of such logs. */
    uint32_t exception_index;
};

/* The receiver's state for heartbeats from one peer shard: a copy of the list of logs that the peer
 * leads. The fields are private. */
struct heartbeats_in {
    struct io *io;
    /* A random number that identifies the peer's process, and changes when the peer restarts. */
    uint64_t boot_id;
    uint64_t sequence;
    uint64_t version;
    uint64_t heard_ns;
    struct log_map rows; /* Maps a log id to its struct heartbeats_in_row. */
    struct wire_heartbeat_rejection *exceptions;
    uint32_t exception_count;
    size_t exception_capacity;
};

/* The latest heartbeat information about a log's leader. */
struct heartbeats_heard {
    int32_t epoch;
    int64_t committed;
    uint64_t heard_ns; /* When the last heartbeat arrived. */
};

/** Initialize @in for a peer that has not yet sent the list of logs that it leads. Does not
 * allocate. */
void heartbeats_in_init(struct heartbeats_in *in, struct io *io);

/** Free the memory of @in. */
void heartbeats_in_deinit(struct heartbeats_in *in);

/**
 * Apply @heartbeat, received at @now_ns, to @in, the list of logs that the peer leads. *@ret_is_new
 * is false for a late or duplicate heartbeat, which gets no response. Otherwise, for each newly
 * listed log, the caller must notify the local replica and then call heartbeats_in_follow to record
 * whether that replica follows the peer.
 *
 * @boot_id identifies the sender's process.
 * On PYR_ERR_NO_MEMORY or PYR_ERR_TOO_LARGE the list is dropped, and the peer resends it in full.
 */
enum pyr_err heartbeats_in_apply(struct heartbeats_in *in,
                                 const struct wire_heartbeat *heartbeat,
                                 uint64_t boot_id,
                                 uint64_t now_ns,
                                 bool *ret_is_new,
                                 struct pyr_error *reterr);

/** Expand @renewal, a short message that repeats the peer's previous heartbeat, into a full
 * heartbeat. The result has no send time. Return false if this node has not applied that previous
 * heartbeat, in which case the renewal must be ignored. */
bool heartbeats_in_expand(const struct heartbeats_in *in,
                          const struct wire_renewal *renewal,
                          struct wire_heartbeat *ret_heartbeat);

/** Return when the last heartbeat arrived, or 0. */
uint64_t heartbeats_in_last_ns(const struct heartbeats_in *in);

/** Record whether the local replica of @log accepts the peer as its leader in @epoch. @promise is
 * that replica's persisted current epoch (Raft's currentTerm). Call this when the peer first claims
 * to lead @log, on each heartbeat while the replica rejects that claim, and before the replica
 * votes in a higher epoch. Does nothing if the peer has not claimed to lead @log in @epoch. */
void heartbeats_in_follow(struct heartbeats_in *in,
                          const struct log_id *log,
                          int32_t epoch,
                          bool is_followed,
                          int32_t promise);

/** Return exception number @index. An exception is a log that the peer claims to lead, while this
 * node's replica does not follow the peer. On every heartbeat, the caller tells a limited number of
 * those replicas again that the peer leads. Iterate from last to first, because
 * heartbeats_in_follow may remove the current exception. */
struct wire_leadership heartbeats_in_exception(const struct heartbeats_in *in, uint32_t index);

/** Build the response to @heartbeat. The response renews the sender's leader leases, except for the
 * logs that it lists in @exceptions: those for which this node does not follow the sender. If that
 * list would exceed @count_max entries, the response renews no leases at all. */
void heartbeats_in_build_response(const struct heartbeats_in *in,
                                  const struct wire_heartbeat *heartbeat,
                                  struct wire_heartbeat_rejection *exceptions,
                                  uint32_t count_max,
                                  struct wire_heartbeat_response *ret_response);

/** Return whether the peer claims to lead no log. */
bool heartbeats_in_is_empty(const struct heartbeats_in *in);

/** Get the epoch and the high watermark that the peer's heartbeats report for @log, and when the
 * last heartbeat arrived. Return false if the peer does not claim to lead @log. */
bool heartbeats_in_heard(const struct heartbeats_in *in,
                         const struct log_id *log,
                         struct heartbeats_heard *ret_heard);
