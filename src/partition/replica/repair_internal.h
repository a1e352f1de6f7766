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
    /* Every replica lacks a batch between the same two index entries as the range. */
    bool is_beside_gap;
    bool may_return; /* A replica lacks a batch because of a gap that is not final. */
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
    int64_t lacking_end;    /* Lowest end offset of the corruption in `lacking` peers. */
    int32_t compacted_peer; /* A peer that has compacted the corrupt range, or -1. */
    uint32_t requests;
    uint32_t refusals; /* Responses that said that a batch of the corrupt range is missing. */
    uint64_t asked_ns;
    enum pyr_err err;
    struct pyr_error error;
};

/** Return whether the segment of @repair lacks the hashes that would verify a peer's batches. */
static inline bool repair_lacks_hashes(const struct replica_repair *repair)
{
    return repair->view.info.is_cleaned || segment_is_reconstructed(&repair->view.info);
}

/** Return whether @repair cannot verify its range, and therefore only asks whether any replica has
 * a part of it. If one does, whole segments are copied. */
static inline bool repair_is_probe(const struct replica_repair *repair)
{
    return repair_lacks_hashes(repair) || repair->is_beside_gap;
}

/* -- repair.c -- */

/** Enter @state, and start its background job. */
void repair_start_job(struct replica_repair *repair, enum repair_state state);

/** End the repair and free it, without deciding what is repaired next. */
void repair_release_buffers(struct replica *replica);

/** Stop trying to overwrite the corrupt batches with copies from peers. If that can never succeed,
 * try to replace whole segments instead. Failing that, schedule a retry and report the failure. */
void repair_give_up(struct replica *replica);

/** No replica can repair the corruption at @offset, so treat its records as lost (loss.c). */
void repair_leave_damage(struct replica *replica, int64_t offset);

/** Skip the current damaged range, which cannot be repaired: every replica lacks a batch of it. */
void repair_pass_gap(struct replica *replica);

/* -- repair_fetch.c -- */

/** List the replicas to ask. If the membership configuration is unreadable, the consensus state
 * machine has only the initial members, so prefer those that the checkpoint stores (MBS-3). */
void repair_list_holders(struct replica_repair *repair);

/** Return how many requests a repair may send. If the configuration is unreadable, the known peers
 * may no longer be voters, so the presumed leader and options.other_node() are asked too. */
uint32_t repair_requests_max(const struct replica *replica);

/** Ask the next peer for good copies of the batches that are damaged in the local log. */
void repair_request(struct replica *replica);

/** Request the damaged range from its beginning. */
void repair_request_range(struct replica *replica);

/** Ask for a snapshot, because the local one is corrupt or the damaged batches are unavailable. */
void repair_request_snapshot(struct replica *replica, int64_t offset);

/* -- damage_report.c -- */

/** Count a successful repair, resume what the damage has blocked, and call options.changed. */
void repair_record_success(struct replica *replica);

/** Handle the damage and the repairs that background jobs have reported, and notify the peers. */
void damage_report_step(struct replica *replica);
