/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/consumer/group_leader - the chief's part: from what all members have said to what each is given.
 *
 * Part of the path:  answer to GROUP_JOIN -> [share_out] -> GROUP_SYNC
 *
 * Members may read different topics. Those that are not there count as topics without partitions.
 *
 * Threads: any, and it waits for metadata of topics that are not open yet.
 */
#ifndef CONSUMER_GROUP_LEADER_H
#define CONSUMER_GROUP_LEADER_H

#include "client/client.h"

/* What goes into a GROUP_SYNC. */
struct shares {
    struct wire_group_share *rows; /* One for each member; their ids lie in the answer. */
    uint32_t count;
    uint8_t *texts;
};

/** Share out between the members of @answer, by the protocol that it names. Gives: shares_free.
 * PYR_ERR_UNSUPPORTED: that is not known here; PYR_ERR_NO_MEMORY. Else as client_topic_open: no
 * node says what a topic is like. */
MUST_CHECK enum pyr_err share_out(struct client *client,
                                  const struct wire_group_join_answer *answer,
                                  struct shares *ret_shares,
                                  struct pyr_error *reterr);

/** Free what @shares, which may be zeroed, has. */
void shares_free(struct client *client, struct shares *shares);

#endif /* CONSUMER_GROUP_LEADER_H */
