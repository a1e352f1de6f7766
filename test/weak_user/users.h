/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The three users of the test. The weak user takes all the memory that it can get. The good user
 * and the admin must not notice; their functions fail the test if a request does not succeed within
 * site.patience_ns.
 */
#pragma once

#include "weak_user/requests.h"
#include "weak_user/settings.h"

#define WEAK_USER "weak"
#define GOOD_USER "good"

/* How the requests of the weak user have ended. */
struct flood {
    uint32_t outcomes[OUTCOME_FAILURE + 1];
    char error[200]; /* The last failure. */
};

/** Create the users and the topics. With @has_acls, the weak user may use the shared topic, and
 * do anything with the names that start with its own. Otherwise it may only log in. */
void admin_set_up(bool has_acls);

/** Learn the ids of the topics that admin_set_up has created. */
void admin_find_topics(void);

/** Log in to each node that is up, and read its status. Return whether any of them reports the weak
 * user as its largest holder. */
bool admin_look(void);

/** Log in, and delete a topic and the weak user's password. This works once. */
void admin_delete(void);

/** Log in, produce as a new idempotent producer, fetch, join a group, commit an offset, and run a
 * transaction. Return the duration of the slowest request. */
uint64_t good_user_work(void);

/** Create a table, write 300 KB of keys to it, and delete it. All nodes must be up. */
void good_user_create(void);

/** Send about @count requests of @kind, each with a new name and with values of @value_bytes. The
 * user first gets the producer id or joins the group that a request needs, and never cleans up. */
struct flood weak_user_flood(struct kind kind, uint32_t count, uint32_t value_bytes);

/** Send requests of @kind in which one number after the other has each of its extreme values. */
void weak_user_send_extremes(struct kind kind);

/** Create a topic with @partition_count partitions on the only node, and apply @extreme to it or to
 * a new group. Return false if the node rejects the value. */
bool weak_user_configure(const struct extreme *extreme, uint32_t partition_count);

/** Write @count records of almost a disk block to that topic, and read some of them, also as a
 * member of that group. Return how many writes have succeeded. */
uint32_t weak_user_write_and_read(uint32_t count);

/** Delete that topic. */
void weak_user_delete_topic(void);

/** Create topics until the only node admits no more partitions. Then check that a producer and a
 * group work on all of them, and return their number. */
uint32_t weak_user_use_all_partitions(void);

/** Create several tables on the only node, and write keys to each until it is full. */
void weak_user_fill_tables(void);

/** Open @link_count more connections, and send @count large or waiting requests of @kind on each
 * without ever reading a response. */
void weak_user_stall(struct kind kind, uint32_t link_count, uint32_t count);

/** Close all connections of the weak user. */
void weak_user_disconnect(void);
