/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of src/config, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"

/* Batches of this size bypass the WAL. Below the minimum, a batch may not cover a whole block. */
#define WAL_BYPASS_BYTES_DEFAULT (64 * KIB)
#define WAL_BYPASS_BYTES_MIN     (8 * KIB)

/* Kafka's defaults for delete.retention.ms and min.cleanable.dirty.ratio. */
#define TOMBSTONE_RETENTION_MS_DEFAULT 86400000
#define SHARE_DELIVERIES_DEFAULT       5
#define SHARE_DELIVERIES_LIMIT_MAX     25
#define SHARE_LOCKS_DEFAULT            2000
#define SHARE_LOCKS_LIMIT_MAX          10000
#define DIRTY_PERCENT_DEFAULT          50

/* DELETE_GRACE_MS_DEFAULT is how long an embedded store can restore a deleted log. The log's files
 * are then removed, but only after a checkpoint. TRASH_POLL_NS is how often to check for that
 * checkpoint, and TRASH_RETRY_NS is the delay before a failed removal is retried. */
#define DELETE_GRACE_MS_DEFAULT UINT64_C(3600000)
#define TRASH_POLL_NS           UINT64_C(1000000000)
#define TRASH_RETRY_NS          UINT64_C(60000000000)

/* Default rate (1% of a slow disk) and interval (weekly) of the background check for corruption.
 * The minimum rate limits how long the scrub sleeps between reads. */
#define SCRUB_BYTES_PER_S_DEFAULT ((uint64_t)(4 * MIB))
#define SCRUB_BYTES_PER_S_MIN     ((uint64_t)(1 * KIB))
#define SCRUB_BYTES_PER_S_MAX     ((uint64_t)(1024 * GIB))
#define SCRUB_INTERVAL_MS_DEFAULT UINT64_C(604800000)

/* Limits on a configuration file: size, JSON values, nesting depth and digits per number. They
 * leave space for a deployment of several hundred topics. */
#define CONFIG_FILE_BYTES_MAX   ((size_t)(64 * KIB))
#define CONFIG_VALUES_MAX       4096
#define CONFIG_DEPTH_MAX        8
#define CONFIG_NUMBER_BYTES_MAX 32

/* Maximum length of a key path and of a string value. */
#define CONFIG_PATH_BYTES_MAX 128
#define CONFIG_TEXT_BYTES_MAX 256

/* A follower may start an election after missing this many consecutive heartbeats. */
#define HEARTBEATS_PER_TIMEOUT 3

/* A leader whose process has exited is replaced after the election timeout. One that is only silent
 * gets the silence timeout, so that a busy machine is not mistaken for a dead one. */
#define SILENCE_TIMEOUT_MS_DEFAULT  1500
#define ELECTION_TIMEOUT_MS_DEFAULT 250
#define ELECTION_TIMEOUT_MS_MIN     20
#define ELECTION_TIMEOUT_MS_MAX     60000
#define HEARTBEAT_MS_DEFAULT        50

/* The smallest limits.memory; see io/budget.h. */
#define MEMORY_BYTES_MIN (48 * MIB)

/* The limit on concurrent client connections. */
#define CONNECTIONS_DEFAULT 16384
#define CONNECTIONS_MAX     1000000

/* Limits on configuration errors: how many are stored (all are counted), the length of each
 * message, and how many bytes of the invalid value a message quotes. */
#define CONFIG_PROBLEMS_MAX      32
#define CONFIG_PROBLEM_BYTES_MAX 512
#define CONFIG_SHOWN_BYTES_MAX   48

/* Maximum time that a request waits at a node, so that a dead client's requests get freed. */
#define REQUEST_MS_MAX 60000
