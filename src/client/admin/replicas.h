/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replica status, partition reassignment and leadership transfer. All functions are thread-safe and
 * block.
 */
#pragma once

#include "client/client.h"

/** Ask the controller to reassign the partition whose metadata is @row to the @count @nodes. Each
 * new replica copies at most @bytes_per_s, unless that is 0. Errors are those of
 * pyr_replicas_move. */
enum pyr_err client_replicas_move(struct client *client,
                                  const struct wire_partition *row,
                                  const struct wire_replica_node *nodes,
                                  uint32_t count,
                                  uint64_t bytes_per_s,
                                  struct pyr_error *reterr);

/** Ask @leader to transfer leadership of @log to @node. @shard is the hash from client_shard(),
 * which selects the server thread that owns the log. The transfer happens once @node has caught up;
 * if that takes too long, the leader abandons it and the request can be repeated. PYR_ERR_INVALID:
 * @node is not a voter. */
enum pyr_err client_transfer_leadership(struct client *client,
                                        struct log_id log,
                                        uint32_t shard,
                                        struct node_id leader,
                                        struct node_id node,
                                        struct pyr_error *reterr);
