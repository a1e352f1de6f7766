/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service operations on share partitions. See service.h for the life cycle of an operation.
 *
 * OP_SHARE_FETCH and OP_SHARE_ACK run on the partition's leader. Their `owner` identifies the
 * member and its user, and is never 0.
 *
 * The others run on the group's coordinator. OP_SHARE_RESET and OP_SHARE_DELETE are a struct
 * group_op with `args.offsets`, and need a group without members. A reset sets the start of each
 * listed partition, and creates a missing group. A deletion takes one row for each topic, and lists
 * in `result.offsets_response` the topics that had state.
 */
#pragma once

#include "group/host/ops.h"
#include "share/partition.h"

/* OP_SHARE_FETCH. It succeeds without records if it is canceled, if the group does not exist, or if
 * the state is not loaded in time. */
struct share_fetch_op {
    /* The arguments in it are `op`, `bytes_max` and `budget`. The result is in `pieces`. */
    struct fetch_op fetch;

    /* Arguments. */
    struct bytes group;
    uint64_t owner;
    _Atomic int32_t *records_left; /* A limit that the fetches of one request share. */
    bool is_exact;                 /* Do not round that limit up to the end of a batch. */
    uint64_t joined_ns;            /* When the partition joined the share session (SHR-6). */

    /* Results. Without acquired records, there are no pieces. */
    const struct share_range *acquired;
    uint32_t acquired_count;

    /* Private to the service. */
    uint32_t bytes_limit; /* The argument `bytes_max`, which each read lowers. */
};

/* OP_SHARE_ACK. Success means that the acknowledgements are committed. After STATUS_TIMEOUT,
 * STATUS_NOT_LEADER or STATUS_SHARE_FENCED, they may still take effect. */
struct share_ack_op {
    struct op op;

    /* Arguments. */
    struct bytes group;
    uint64_t owner;
    const struct share_ack *acks;
    uint32_t ack_count;
    bool may_renew;     /* Otherwise SHARE_RENEW is invalid. */
    bool releases_rest; /* Afterward, even on failure, release all records that `owner` holds. */

    /* Private to the service: the sequence of the state that must be stored first. */
    uint64_t sequence;
};

/* OP_SHARE_DESCRIBE. The arguments and rows are those of OP_OFFSETS_FETCH, with the start of each
 * share partition, or -1, as the offset. */
struct share_describe_op {
    struct group_op base;
    const int64_t *lags; /* Result: one for each row; -1 if it is unknown. */
};
