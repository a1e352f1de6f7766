/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Administration of consumer groups.
 */
#ifndef PYRALOG_GROUP_H
#define PYRALOG_GROUP_H

#include <pyralog/base.h>

#ifdef __cplusplus
extern "C" {
#endif

struct pyr_client;

/*
 * -- Groups --
 *
 * Unstable: the rest of this header can change in any minor release. See pyralog.h.
 *
 * These calls list consumer groups, describe their members and lag, reset their offsets and delete
 * them. To become a member, use pyr_consumer_join.
 *
 *     struct pyr_group *group;
 *     enum pyr_err err = pyr_group_read(client, "billing", &group, &error);
 *     if (err == PYR_OK) {
 *         for (size_t i = 0; i < group->partition_count; i++) {
 *             const struct pyr_group_partition *row = &group->partitions[i];
 *             printf("%s-%u: %lld records left, read by %s\n", row->topic, row->partition,
 *                    (long long)row->lag, row->member ? row->member->client : "none");
 *         }
 *         pyr_group_free(group);
 *     }
 */

/* The state of a group. Except in a classic group, 1 means that the coordinator is assigning
 * partitions, and 2 that the members are taking them over. */
enum pyr_group_state {
    PYR_GROUP_EMPTY = 0,                /* No members. */
    PYR_GROUP_PREPARING_REBALANCE = 1,  /* Waiting for members to rejoin. */
    PYR_GROUP_COMPLETING_REBALANCE = 2, /* The leader is assigning partitions. */
    PYR_GROUP_STABLE = 3,               /* Every member has its assignment. */
};

/* How a group divides its work. */
enum pyr_group_type {
    PYR_GROUP_CLASSIC = 0,  /* One of the members assigns the partitions. */
    PYR_GROUP_CONSUMER = 1, /* The coordinator assigns them (KIP-848). */
    /* A queue: the members share the partitions, which have no owner. A partition's offset is that
     * of its first unfinished record, and its lag is the number of unfinished records. */
    PYR_GROUP_SHARE = 2,
};

/* One entry in a list of groups. */
struct pyr_group_entry {
    const char *name;
    enum pyr_group_state state;
    uint32_t member_count;
    enum pyr_group_type type;
    /* The user or address that wrote to the group last. It is for display, and a long name is
     * shortened. It is empty unless the caller is that owner, or may describe the cluster. */
    const char *owner;
};

/* The groups of a cluster, sorted by name. */
struct pyr_groups {
    const struct pyr_group_entry *groups;
    size_t group_count;
};

/* A member of a group. */
struct pyr_group_member {
    const char *id;       /* Random ID chosen by the member's client. */
    const char *instance; /* Static membership ID; may be empty. */
    const char *client;   /* Client name from pyr_client_options. */
    const char *host;     /* Its IP address, as the coordinator sees it; may be empty. */
};

/* A partition that is assigned in the group or has a committed offset. */
struct pyr_group_partition {
    const char *topic;
    uint32_t partition;
    int64_t offset;                        /* Committed offset; -1: none. */
    int64_t offset_end;                    /* End offset of the partition; -1: unknown. */
    int64_t lag;                           /* Records left to read; -1: unknown. */
    const struct pyr_group_member *member; /* Current owner; NULL: unassigned. */
    const uint32_t *assignees; /* The members that read it, as rising indexes into `members`. */
    size_t assignee_count;
    /* These two are -1 if they are unknown, or if the group is not a share group. */
    int64_t locked;       /* Records that members have acquired and not yet acknowledged. */
    int64_t dead_letters; /* Records that wait to be written to the dead-letter topic. */
    int64_t lag_ms;  /* Age of the oldest unread record, by its timestamp; 0: none; -1: unknown. */
    int64_t deleted; /* Offsets that were deleted before the group had read them. */
    /* How much of retention.ms or retention.bytes the oldest unread record has used up. */
    uint32_t retention_percent;
    /* For how long the group's consumers have not moved the offset although a record waits. It is 0
     * until the group counts as stuck, which takes at least two minutes. */
    int64_t stuck_ms;
};

/* The description of a group. */
struct pyr_group {
    enum pyr_group_state state;
    int32_t generation;   /* Incremented by each rebalance; 0: none yet. */
    const char *protocol; /* Name of the assignor in use; may be empty. */
    const struct pyr_group_member *members;
    size_t member_count;
    const struct pyr_group_partition *partitions; /* Sorted by topic and partition. */
    size_t partition_count;
    enum pyr_group_type type;
};

/** List the groups of all types. Thread-safe. Blocks. The caller must free the result with
 * pyr_groups_free. */
PYR_API enum pyr_err pyr_groups_read(struct pyr_client *client,
                                     struct pyr_groups **ret_groups,
                                     struct pyr_error *reterr);

/** Free @groups and everything it points to (NULL does nothing). Thread-safe. */
PYR_API void pyr_groups_free(struct pyr_groups *groups);

/** Describe the members and offsets of @group. Thread-safe. Blocks. The caller must free the result
 * with pyr_group_free. PYR_ERR_NOT_FOUND: the group does not exist. */
PYR_API enum pyr_err pyr_group_read(struct pyr_client *client,
                                    const char *group,
                                    struct pyr_group **ret_group,
                                    struct pyr_error *reterr);

/** Free @group and everything it points to (NULL does nothing). Thread-safe. */
PYR_API void pyr_group_free(struct pyr_group *group);

/**
 * Reset the committed offset of @group for @partition of @topic, or PYR_PARTITION_ALL, to @offset,
 * PYR_READ_FIRST or PYR_READ_END. The group must have no members, and need not exist yet.
 * Thread-safe. Blocks.
 *
 * PYR_ERR_CONDITION: the group has members; nothing was changed. PYR_ERR_NOT_FOUND: the topic does
 * not exist. PYR_ERR_INVALID: the partition does not exist.
 */
PYR_API enum pyr_err pyr_group_reset(struct pyr_client *client,
                                     const char *group,
                                     const char *topic,
                                     int32_t partition,
                                     int64_t offset,
                                     struct pyr_error *reterr);

/** Reset like pyr_group_reset, to the start of the batch that holds the first record at or after
 * @timestamp_ms. */
PYR_API enum pyr_err pyr_group_reset_time(struct pyr_client *client,
                                          const char *group,
                                          const char *topic,
                                          int32_t partition,
                                          int64_t timestamp_ms,
                                          struct pyr_error *reterr);

/** Delete @group and its committed offsets. Thread-safe. Blocks. PYR_ERR_NOT_FOUND: the group does
 * not exist. PYR_ERR_CONDITION: the group has members. */
PYR_API enum pyr_err pyr_group_delete(struct pyr_client *client,
                                      const char *group,
                                      struct pyr_error *reterr);

#ifdef __cplusplus
}
#endif

#endif /* PYRALOG_GROUP_H */
