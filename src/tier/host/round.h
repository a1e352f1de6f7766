/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An upload round stores some objects and index pages, stores a manifest that lists them, confirms
 * that the cluster still owns the store, and proposes a tier mark that names the manifest.
 * A round may be abandoned at any point. The garbage collector deletes what it has left behind.
 */
#pragma once

#include "node/shard/hosted_partition.h"
#include "tier/index.h"

/* This many failed rounds in a row are normal: a new store, for example, briefly has no owner. */
enum { TIER_BRIEF_FAILURES = 2 };

/* The uploads of a shard. */
struct tier_uploads {
    struct list queue; /* Leaders that need a round. Only the first few run one. */
    uint64_t bytes;    /* The objects that are being filled or sent. */
    uint64_t round_count;
    uint64_t retry_ns; /* After a failed PUT, no round starts before this time. */
    uint64_t log_ns;   /* No failure is logged before this time. */
};

/* What a leader remembers during one epoch. */
struct tier_leader {
    struct hosted_partition *hosted;
    struct tier_stamp stamp; /* The last one used. */
    struct list_node link;   /* In the shard's queue. */
    struct tier_round *round;
    int64_t due_end; /* The records below this offset do not wait to fill an object. */

    /* The last manifest that this leader has proposed. Its phase is 0 if there is none. */
    struct tier_published {
        uint32_t phase;
        uint32_t settings_crc;
        int64_t start;
        int64_t bytes_end;
        uint64_t time_ns;
    } published;

    struct tier_entry oldest; /* The first object, unless it ends at or below the mark's start. */
    bool has_new_settings;
    bool owes_manifest;   /* The last manifest that it sent was not proposed. */
    uint64_t settings_ns; /* When to compare the topic's settings with the manifest's. */
    uint64_t expiry_ns;   /* When to apply retention. */
    int64_t waiting_ms;   /* Since when the backlog has waited, by the log's clock; 0: unknown. */
    uint64_t retry_ns;
    uint32_t failure_count;
    struct pyr_error error;
};

/** Queue, start or continue a round. Unless this returns PYR_ERR_BUSY, call tier_round_end(). */
MUST_CHECK enum pyr_err tier_round_poll(struct tier_leader *leader, struct pyr_error *reterr);

/** End the round of @leader, if any. During a local read, return false and wake it later. */
bool tier_round_end(struct tier_leader *leader);

/** Fail if @stamp, found in the store, is from this cluster and newer than the leader of @hosted.
 * That leader was deposed or rolled back, so it steps down to campaign for a higher epoch. */
MUST_CHECK enum pyr_err tier_check_stamp(struct hosted_partition *hosted,
                                         struct tier_stamp stamp,
                                         struct pyr_error *reterr);

/** Return whether an object should be uploaded from the record offset @from. If so, it may extend
 * to the raw offset *@ret_limit. */
bool tier_object_is_due(const struct tier_leader *leader, int64_t from, int64_t *ret_limit);

/** Return the topic's settings as a manifest stores them, valid in this call of tier_poll(). */
struct bytes tier_settings_text(const struct hosted_partition *hosted);
