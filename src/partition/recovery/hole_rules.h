/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides what recovery does with a log that may have lost WAL entries. These are pure functions;
 * holes.c collects the facts and carries out the actions, and holes.h explains the design.
 */
#pragma once

#include "wal/wal.h"

/* What WAL replay knows about a log. */
struct hole_facts {
    bool has_peers; /* The log had other replicas at this point of the WAL. */
    bool is_replicated;
    /* Entries of the log are or may be lost, and no later one has said where it ended. */
    bool may_lack_entries;
    /* The log is known to have had batches that neither the WAL nor its segments have supplied. */
    bool lacks_batches;
    bool is_patched;       /* As in struct partition_holes. */
    bool holds_node_state; /* As in struct partition. */
    bool is_metadata;      /* As in struct partition. */
    bool ends_at_hole;     /* As in struct partition_holes. */
};

/* What to do before a WAL entry is replayed. */
enum bridge_action {
    BRIDGE_NONE, /* Nothing is missing, or the entry does not say where the log ended. */
    /* The entry shortens the log from an end that is unknown. Keep only the committed batches. */
    BRIDGE_DROP_UNCOMMITTED,
    /* Keep the batches that certainly lead up to the entry. The peers will supply the others. */
    BRIDGE_KEEP_PREFIX,
    /* Extend the log up to the entry, from its segments or else with lost batches. */
    BRIDGE_FILL,
    /* Extend the log up to the entry from its segments. If they fall short, it ends at the hole. */
    BRIDGE_ADOPT_OR_END,
};

/* What to do after the last WAL entry. */
enum settle_action {
    SETTLE_NONE, /* The log's end is certain. */
    /* With peers: the replica waits until they have told it what it may have had (HOL-1). */
    SETTLE_ASK_PEERS,
    SETTLE_ADOPT_AND_ASK_PEERS, /* First take the committed batches from the segments. */
    /* The log was patched while it had no peers yet. First drop the uncommitted batches, so that no
     * lost batch is read from the write cache (HOL-2). */
    SETTLE_DROP_AND_ASK_PEERS,
    /* Without peers: take all batches from the segments, and then do one of the following. */
    SETTLE_ADOPT,          /* Nothing more, because the segments are complete (FLU-1). */
    SETTLE_ADOPT_AND_WARN, /* Report that the last changes may be lost. */
    SETTLE_ADOPT_AND_SKIP, /* Skip a margin of offsets, so that none is used twice. */
};

/** Return whether a WAL entry of @kind says where its log ended. */
bool hole_entry_tells_log_end(enum wal_entry_kind kind);

/** Decide how to bring the log with @facts up to its next WAL entry, which is of @kind. */
enum bridge_action hole_decide_bridge(const struct hole_facts *facts, enum wal_entry_kind kind);

/** Decide where the log with @facts ends, after all WAL entries have been replayed. */
enum settle_action hole_decide_settle(const struct hole_facts *facts);
