/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of a repair, which repair.c explains, and the functions that its files share.
 */
#pragma once

#include "partition/replica/internal.h"
#include "segment/repair/repair.h"
#include "segment/repair/scrub.h"

#define REPAIR_RETRY_NS UINT64_C(10000000000)

enum repair_state { REPAIR_SEEKING, REPAIR_FINDING, REPAIR_ASKING, REPAIR_WRITING };

struct replica_repair {
    struct io_job job;
    struct replica *replica;
    enum repair_state state;
    bool is_done;      /* The repair's current background job has finished. */
    bool is_rewound;   /* The scan for corruption starts before the offset that was reported. */
    bool must_replace; /* The damage cannot be repaired in place. */
    /* The replica's state is blocked, and a peer that has not answered may have a snapshot. A copy
     * of compacted segments would lose the producers' state (CMP-4). */
    bool awaits_snapshot;
    /* The segment's end offset if the repair checks all of it; otherwise 0. */
    int64_t check_end;
    int64_t gap_offset; /* The first damage in that segment which no replica can repair, or -1. */
    enum segment_repair_end end;
    int64_t offset;       /* Where the damage was found. */
    int64_t repaired_end; /* End of the last range repaired, or 0. */
    struct segment_scrub scrub;
    struct segment_view view;
    struct segment_repair place;
    struct bytes_mut space;
    size_t count; /* Bytes received so far. */
    int64_t next; /* The next offset of the damaged range to request from a peer. */
    /* The replicas that should have the log, and a bit mask of those that lack the next batch. */
    struct replica_id holders[CONSENSUS_PEERS_MAX];
    uint32_t holder_count;
    uint32_t lacking;
    int32_t supplier; /* A peer that has the corrupt range, but only for a copy, or -1. */
    uint32_t requests;
    uint32_t refusals; /* Responses that said that a batch of the corrupt range is missing. */
    uint64_t asked_ns;
    enum pyr_err err;
    struct pyr_error error;
};

/** Return whether the segment of @repair lacks the hashes that would verify a peer's batches. The
 * repair then only asks whether a peer has the range. If one does, whole segments are copied. */
static inline bool repair_lacks_hashes(const struct replica_repair *repair)
{
    return repair->view.info.is_cleaned || segment_is_reconstructed(&repair->view.info);
}

/** Return whether @replica cannot build its state, and has peers that may have a snapshot. */
static inline bool repair_needs_snapshot(const struct replica *replica)
{
    return replica->is_config_unknown ||
           (replica_state_is_blocked(replica) && !replica_is_only_copy(replica));
}

/* -- repair.c -- */

/** Enter @state, and start its background job. */
void repair_start_job(struct replica_repair *repair, enum repair_state state);

/** End the repair and free it, without deciding what is repaired next. */
void repair_release_buffers(struct replica *replica);

/** Begin to look for the damaged batches at replica->damage. */
void repair_begin_scan(struct replica *replica);

/** Stop trying to overwrite the corrupt batches with copies from peers. If that can never succeed,
 * try to replace whole segments instead. Failing that, schedule a retry and report the failure. */
void repair_give_up(struct replica *replica);

/** Skip the current damaged range, which cannot be repaired: every replica lacks a batch of it. */
void repair_pass_gap(struct replica *replica);

/* -- repair_fetch.c -- */

/** List the replicas to ask. If the membership configuration is unknown, the consensus state
 * machine has only the initial members, so prefer those that the checkpoint stores (MBS-3). */
void repair_list_holders(struct replica_repair *repair);

/** Ask the next peer for good copies of the batches that are damaged in the local log. */
void repair_request(struct replica *replica);

/** Request the damaged range from its beginning. */
void repair_request_range(struct replica *replica);

/** Ask for a snapshot, because the state of @replica cannot be built. */
void repair_request_snapshot(struct replica *replica);

/* -- damage_report.c -- */

/** Count a successful repair, resume what the damage has blocked, and call options.changed. */
void repair_record_success(struct replica *replica);

/** Handle the damage and the repairs that background jobs have reported, and notify the peers. */
void damage_report_step(struct replica *replica);
