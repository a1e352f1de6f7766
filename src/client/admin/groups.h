/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Consumer group administration: list, describe, reset offsets and delete.
 *
 * A group's coordinator is the leader of the GROUPS_TOPIC partition that the group name hashes to.
 * Listing queries every coordinator. All functions are thread-safe and block. Each result is a
 * single malloc allocation.
 */
#pragma once

#include "pyralog.h"

#include "client/consumer/group_member.h"

/* New offsets for @count consecutive partitions of a topic, starting at partition @first. */
struct client_group_offsets {
    struct client_topic *topic;
    uint32_t first;
    uint32_t count;
    const int64_t *offsets;
    bool is_share; /* A group that does not exist becomes a share group. */
};

/** Atomically reset the committed offsets of group @name to @targets. Errors are those of
 * pyr_group_reset. */
MUST_CHECK enum pyr_err client_group_reset(struct client *client,
                                           const char *name,
                                           const struct client_group_offsets *targets,
                                           struct pyr_error *reterr);

/** Return element @index of the @count @owners in a response. Version 0.2.0 sends none. */
static inline struct bytes client_owner_at(const struct wire_owner *owners,
                                           uint32_t count,
                                           uint32_t index)
{
    return index < count ? owners[index].name : bytes_of_text("");
}

/* Receives the settings of some groups, which are valid only during the call. */
typedef enum pyr_err group_configs_fn(void *ctx,
                                      const struct wire_group_config_response *page,
                                      struct pyr_error *reterr);

/** Pass the settings of all groups to @visit, in pages. Stops at the first error. */
MUST_CHECK enum pyr_err client_group_configs_visit(struct client *client,
                                                   group_configs_fn *visit,
                                                   void *ctx,
                                                   struct pyr_error *reterr);

/** Fail with PYR_ERR_OUT_OF_RANGE if one of @targets is past the end of its partition. Blocks. */
MUST_CHECK enum pyr_err client_group_check(struct client *client,
                                           const struct client_group_offsets *targets,
                                           struct pyr_error *reterr);
