/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of src/wire, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"

/* Maximum string lengths in messages: names, host:port, error messages, offset metadata and node
 * status JSON. */
#define WIRE_NAME_BYTES_MAX     256
#define WIRE_ADDRESS_BYTES_MAX  264
#define WIRE_OWNER_BYTES_MAX    288
#define WIRE_MESSAGE_BYTES_MAX  512
#define WIRE_METADATA_BYTES_MAX 4096
#define WIRE_STATUS_BYTES_MAX   (1 << 20)

/* Maximum size of the frame inside a LEADER_CALL, which can hold a batch of dead letters, and
 * inside its response. */
#define WIRE_CALL_REQUEST_BYTES_MAX (BATCH_BYTES_MAX + 4 * KIB)
#define WIRE_CALL_BYTES_MAX         (1 << 20)

/* Maximum size of the encoded state of a share partition. */
#define WIRE_SHARE_RUNS_BYTES_MAX (128 << 10)

/* Maximum array lengths in messages. Larger heartbeats and offset requests are split. */
#define WIRE_NODES_MAX          (EPOCH_NODES - 1)
#define WIRE_REPLICAS_MAX       (2 * QUORUM_VOTERS_MAX)
#define WIRE_TOPICS_MAX         65536
#define WIRE_PARTITIONS_MAX     65536
#define WIRE_HEARTBEAT_ROWS_MAX 65536
#define WIRE_ASSIGNED_MAX       (TOPIC_PARTITIONS_MAX * REPLICATION_FACTOR_MAX)
#define WIRE_LEADERS_MAX        512
#define WIRE_OFFSETS_MAX        16384

/* Limits in consumer group messages, in order: the size of one subscription or assignment, the
 * members of a group, the assignment protocols of a member, and the groups in one response. */
#define WIRE_GROUP_BYTES_MAX (4 * MIB)
#define WIRE_MEMBERS_MAX     GROUP_MEMBERS_MAX
#define WIRE_PROTOCOLS_MAX   GROUP_PROTOCOLS_MAX
#define WIRE_GROUPS_MAX      4096

/* Limits in transaction messages, in order: the size of a transactional id, the partitions of one
 * transaction, the ids in one response, and the producers of a partition. */
#define WIRE_TXN_ID_BYTES_MAX   512
#define WIRE_TXN_PARTITIONS_MAX 4096
#define WIRE_TXN_ROWS_MAX       1024
#define WIRE_PRODUCERS_MAX      65536

static_assert(GROUP_BYTES_MAX <= WIRE_GROUP_BYTES_MAX && GROUP_ID_BYTES_MAX <= WIRE_NAME_BYTES_MAX,
              "the native protocol can describe every member that a Kafka client has added");
