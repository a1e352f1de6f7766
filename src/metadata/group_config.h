/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Group settings: Kafka's configurations of consumer groups (KIP-848) and share groups.
 *
 * The metadata log stores the settings that a group overrides, because any node must answer for
 * them and every partition leader reads them. They can be set before the group exists, and they
 * remain for a while when it is deleted (group/host/config_expiry.c). They are charged to the
 * account (io/budget.h) that last added to them.
 *
 * Threads: pure functions.
 */
#pragma once

#include "metadata/cluster_config.h"

enum { SHARE_RESET_LATEST = -1, SHARE_RESET_EARLIEST = -2 };

/* Defaults and bounds of the settings. */
enum {
    GROUP_HEARTBEAT_MS_MIN = 50,
    GROUP_DELAY_MS_DEFAULT = 200,
    SHARE_LOCK_MS_MIN = 1000,
    SHARE_BACKOFF_MS_MAX = 900000, /* Also the longest delay that doubling reaches. */
};

/* The number of settings. A setting's key is its position in the table in group_config.c. */
enum { GROUP_CONFIG_COUNT = 13 };

#define GROUP_CONFIG_DEAD_LETTER_TOPIC "errors.deadletterqueue.topic.name"
#define GROUP_CONFIG_DEAD_LETTER_COPY  "errors.deadletterqueue.copy.record.enable"

/* Not a setting. A request that deletes it makes the author of the dead-letter settings unknown, so
 * that settings which somebody else chose do not get the rights of the request's user. */
#define GROUP_CONFIG_DEAD_LETTER_AUTHOR "errors.deadletterqueue.author"

/* The choices of groups.migration_policy. */
enum { MIGRATION_BIDIRECTIONAL, MIGRATION_UPGRADE, MIGRATION_DOWNGRADE, MIGRATION_DISABLED };

/* What the cluster's settings allow in one kind of group. */
struct group_bounds {
    int64_t session_ms_min;
    int64_t session_ms_max; /* Used only in a classic group. */
    int64_t members_max;

    /* These are unused in a classic group. */
    int64_t heartbeat_ms_min;
    int64_t assignment_ms; /* The shortest time between two assignments. */
};

/* The settings in effect for one group. */
struct group_config {
    int64_t consumer_session_ms;
    int64_t consumer_heartbeat_ms;
    int64_t share_session_ms;
    int64_t share_heartbeat_ms;
    int64_t lock_ms;
    int64_t delivery_limit;
    int64_t locks_max;
    int64_t backoff_ms;
    int64_t reset_ms; /* The age of the first record to deliver, or one of SHARE_RESET_*. */
    int64_t reads_committed;
    int64_t may_renew;
    int64_t copies_dead_letters;
    char dead_letter_topic[TOPIC_NAME_BYTES_MAX + 1]; /* Empty if there is none. */

    /* A group cannot override these. */
    struct group_bounds classic;
    struct group_bounds consumer;
    struct group_bounds share;
    int64_t classic_delay_ms;
    int64_t migration_policy;
};

/* A request to change the settings of one group. */
struct group_alteration {
    struct bytes group;
    struct topic_config_changes changes;
    struct bytes author; /* As "user@host:port" or "superuser"; empty if unknown. */
    struct cluster_owner requester;
    struct group_config config; /* As in effect now. The changes must keep within its bounds. */
};

/* One setting of one group, as the administrative APIs show it. */
struct group_setting {
    const char *name;
    enum topic_config_type type;
    struct parse_range range; /* The allowed values of a number. */
    const char *words[2];     /* The allowed words, or NULL. */
    bool is_set;              /* The group overrides the default. */
    struct topic_config_value value;
};

/** Return the settings of a group with @overrides. The defaults come from @cluster, then from
 * @node, and then from Kafka. An override is limited to the bounds that are in effect now. */
struct group_config group_config_resolve(struct bytes overrides,
                                         const struct cluster_config *cluster,
                                         const struct cluster_config *node);

/** Return the setting @key of the group whose @overrides resolve to @config. */
struct group_setting group_config_describe(const struct group_config *config,
                                           struct bytes overrides,
                                           uint32_t key);

/** Return the memory that @stored takes on each node; 0 if it has no overrides. */
size_t group_config_memory_bytes(const struct cluster_group_config *stored);

/** Make all of the untrusted changes of @alteration to its valid group, or none. A retry of the
 * request @id changes nothing. Fails with PYR_ERR_INVALID, or with PYR_ERR_TOO_LARGE if the budget
 * does not admit them. */
enum pyr_err group_config_alter(const struct controller_ctx *ctx,
                                const struct request_id *id,
                                const struct group_alteration *alteration,
                                struct controller_result *ret_result,
                                struct pyr_error *reterr);

/** Validate the group name @group. Fails with PYR_ERR_INVALID. */
enum pyr_err group_name_check(struct bytes group, struct pyr_error *reterr);
