/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Consumer group administration: list, describe, reset offsets and delete.
 *
 * A group's coordinator is the leader of the OFFSETS_TOPIC partition that the group name hashes to.
 * Listing queries every coordinator. All functions are thread-safe and block. Each result is a
 * single malloc allocation.
 */
#pragma once

#include "pyralog.h"

#include "client/consumer/group_member.h"

/* New offsets for `count` partitions of a topic. */
struct client_group_offsets {
    struct client_topic *topic;
    const uint32_t *partitions; /* Their numbers; NULL if they are consecutive from `first` on. */
    uint32_t first;
    uint32_t count;
    const int64_t *offsets;
    bool is_share;  /* If the group does not exist, create it as a share group. */
    bool is_logged; /* The coordinator logs the old and the new offsets. */
    /* The coordinator removes the group's members, instead of refusing the reset. They rejoin. */
    bool evicts_members;
};

/** Atomically reset the committed offsets of group @name to @targets. Errors are those of
 * pyr_group_reset. */
enum pyr_err client_group_reset(struct client *client,
                                const char *name,
                                const struct client_group_offsets *targets,
                                struct pyr_error *reterr);

/** Like pyr_group_read, but ask no partition's leader. End offsets and lags are unknown. */
enum pyr_err client_group_read_positions(struct pyr_client *client,
                                         const char *name,
                                         struct pyr_group **ret_group,
                                         struct pyr_error *reterr);

/* Receives one group, which is valid only during the call. */
typedef enum pyr_err group_row_fn(void *ctx,
                                  const struct wire_group_row *row,
                                  struct pyr_error *reterr);

/** Call @visit for each group that the user may describe, in the order of their names. Stops at the
 * first error. */
enum pyr_err client_groups_visit(struct pyr_client *client,
                                 group_row_fn *visit,
                                 void *ctx,
                                 struct pyr_error *reterr);

/* Receives one page of the list of group settings. The page is valid only during the call. */
typedef enum pyr_err group_configs_fn(void *ctx,
                                      const struct wire_group_config_response *page,
                                      struct pyr_error *reterr);

/** Pass the settings of all groups to @visit, in pages. Stops at the first error. */
enum pyr_err client_group_configs_visit(struct client *client,
                                        group_configs_fn *visit,
                                        void *ctx,
                                        struct pyr_error *reterr);

/** Fail with PYR_ERR_OUT_OF_RANGE if one of @targets is past the end of its partition. Blocks. */
enum pyr_err client_group_check(struct client *client,
                                const struct client_group_offsets *targets,
                                struct pyr_error *reterr);
