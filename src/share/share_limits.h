/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of share groups, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"

/* A share partition delivers no record that lies this far or further beyond its start, whatever the
 * lock limit and the size of a batch. Its stored runs take at most two bytes for each of those
 * offsets, plus a final gap. */
#define SHARE_WINDOW_MAX     32768
#define SHARE_RUNS_BYTES_MAX (2 * SHARE_WINDOW_MAX + 32)

/* A share partition is charged for this many runs when it is loaded. Only more can be refused. */
#define SHARE_RUNS_FREE ((size_t)64)

/* A ShareFetch can have two operations per partition pending, and must stay below REQUESTS_MAX. */
#define SHARE_SESSION_PARTITIONS_MAX 10000

/* A consumer opens one share session on its connection. */
#define SHARE_SESSIONS_PER_CONNECTION 8

/* How often a share partition in use checks its state epoch, and how often a coordinator reminds
 * leaders of pending dead letters. */
#define SHARE_CHECK_NS UINT64_C(5000000000)

/* How long a share partition waits for another leader, or for a read of its own log. */
#define SHARE_CALL_MS 5000U

/* Share groups leave half of a shard's calls to other users. The calls that only ask where a log
 * ends leave more, so that they cannot delay acknowledgements. */
#define SHARE_CALLS_MAX     (LEADER_CALLS_MAX / 2)
#define SHARE_END_CALLS_MAX (LEADER_CALLS_MAX / 4)
