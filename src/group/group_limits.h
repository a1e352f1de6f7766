/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of src/group, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"

/* What a coordinator needs for a group with members, and for each member, besides their names and
 * data. Every replica charges this with the group's records, so that it can take over. */
#define GROUP_LOADED_BYTES  ((size_t)1024)
#define MEMBER_LOADED_BYTES ((size_t)320)

/* The stored state of a share partition is charged as if it had at least this size. So it can be
 * updated on a full node, unless it has unusually many runs. */
#define SHARE_ROW_BYTES_MIN ((size_t)192)

/* A transaction that has more pending offsets than this in one `__offsets` partition can add no
 * more, because its marker applies them all in one step. */
#define OFFSETS_TXN_ROWS_MAX OFFSETS_GROUP_ROWS_MAX

/* How often timeouts are checked. */
#define GROUP_POLL_NS UINT64_C(50000000)

/* No group expires this soon after its node has started, so that consumers can return after a long
 * downtime. Expiry is checked every GROUP_EXPIRY_CHECK_NS. */
#define GROUP_RETURN_MS       INT64_C(600000)
#define GROUP_EXPIRY_CHECK_NS UINT64_C(10000000000)

/* A commit of unchanged offsets is written only this often per retention time, which is every 20
 * minutes by default. */
#define GROUP_RENEWALS_PER_RETENTION 512

/* How long new offset commits may be delayed while the deletion of a consumer group waits for
 * writes in flight. */
#define GROUP_DRAIN_NS UINT64_C(1000000000)

/* The uncommitted group membership records per `__offsets` partition. */
#define GROUP_SAVES_MAX 64

/* How long a rebalance waits for a client that has been given a member id to join with it. */
#define GROUP_PENDING_NS UINT64_C(3000000000)

/* The partitions, and the members times the topics, of a group whose coordinator assigns them.
 * These limits bound the time that one assignment takes. */
#define TARGET_PARTITIONS_MAX OFFSETS_GROUP_ROWS_MAX
#define TARGET_PAIRS_MAX      (1U << 20)

/* After an assignment, the group's next one waits about ten times as long as this one took. */
#define TARGET_PAUSE_NS_PER_STEP 20

/* The heartbeat interval while a group's partitions move. Each member adds a millisecond. */
#define MEMBER_HURRY_MS 100U

/* The length of a subscription's regular expression, and the states that may be active at once
 * while it is matched. The time per character is quadratic in the states. */
#define REGEX_BYTES_MAX  8192
#define REGEX_STATES_MAX 512

/* How long one heartbeat matches topics. The next heartbeat continues the scan. */
#define REGEX_SLICE_NS UINT64_C(2000000)

/* Lag in time (host/time_lag.h): how long a leader looks for the oldest unread record, and how many
 * such reads a shard runs at once. */
#define LAG_SEARCH_MS 1000
#define LAG_READS_MAX 4

/* The lag of an offset that moves is measured at this interval, or less often to keep a shard
 * within this rate. */
#define LAG_REFRESH_S_MIN   UINT64_C(5)
#define LAG_REFRESHES_PER_S 20

/* The shortest stall (stall.h) after which a group is stuck. It is twice the interval at which
 * Kafka Connect commits, and the default is shorter in other clients. */
#define STALL_S_MIN UINT64_C(120)

/* The longest time without members that counts as a restart, and so as part of a stall. One such
 * pause of a batch job leaves it the other half of the shortest stall in which to commit. */
#define STALL_ABSENCE_S_MAX (STALL_S_MIN / 2)
