/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/admin/replicas - where the copies of a partition are, other nodes for them, and another leader.
 *
 * Part of the path:  include/pyralog/client.h, pyralog cluster -> [copies] -> client ->
 * controller, and who holds the partition
 *
 * Threads: any; all calls wait.
 */
#ifndef ADMIN_REPLICAS_H
#define ADMIN_REPLICAS_H

#include "client/client.h"

/** Have the controller give the partition @row, as it was read, to the @count @nodes. As
 * pyr_copies_move. */
MUST_CHECK enum pyr_err client_copies_move(struct client *client,
                                           const struct wire_partition *row,
                                           const struct wire_replica_node *nodes,
                                           uint32_t count,
                                           struct pyr_error *reterr);

/** Ask @leader, who leads @log, whose shard is @shard, to let @node lead. It does when that has
 * all; if that takes too long it goes on by itself, and can be asked again. PYR_ERR_INVALID: @node
 * has no vote there. Else as a call that ends. */
MUST_CHECK enum pyr_err client_leader_ask(struct client *client,
                                          struct log_id log,
                                          uint32_t shard,
                                          struct node_id leader,
                                          struct node_id node,
                                          struct pyr_error *reterr);

#endif /* ADMIN_REPLICAS_H */
