/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/admin/groups - groups of consumers, seen from outside: which there are, who is in one, how far
 * it is; to have one read from elsewhere, and to forget it.
 *
 * Part of the path:  include/pyralog/group.h, pyralog group -> [groups] -> client -> coordinators
 *
 * A group is kept by the leader of one partition of the topic GROUPS_TOPIC, by its name: a list
 * asks all of them, and the rest one. Answers are the program's own structs, which the command
 * prints, too.
 *
 * Threads: any; all calls wait.   Memory: each answer is one piece, of malloc.
 */
#ifndef ADMIN_GROUPS_H
#define ADMIN_GROUPS_H

#include "pyralog.h"

#include "client/consumer/group_member.h"

/** As pyr_groups_read. */
MUST_CHECK enum pyr_err client_groups_read(struct client *client,
                                           struct pyr_groups **ret_groups,
                                           struct pyr_error *reterr);

/** As pyr_group_read. */
MUST_CHECK enum pyr_err client_group_read(struct client *client,
                                          const char *name,
                                          struct pyr_group **ret_group,
                                          struct pyr_error *reterr);

/* Where a group is to go on in @count partitions of a topic, from number @first on. */
struct client_group_places {
    struct client_topic *topic;
    uint32_t first;
    uint32_t count;
    const int64_t *offsets;
};

/** Have the group @name go on at @places: all of them, or none. As pyr_group_reset. */
MUST_CHECK enum pyr_err client_group_reset(struct client *client,
                                           const char *name,
                                           const struct client_group_places *places,
                                           struct pyr_error *reterr);

/** As pyr_group_delete. */
MUST_CHECK enum pyr_err client_group_delete(struct client *client,
                                            const char *name,
                                            struct pyr_error *reterr);

/* -- For the files of this contract -- */

#endif /* ADMIN_GROUPS_H */
