/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The header of a group's record in `__offsets`. The functions for whole records are in
 * classic.h.
 */
#pragma once

#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"
#include "group/classic.h"
#include "io/region.h"

/* Size of the fixed part of a group record's header, which precedes the protocol type. */
#define GROUP_RECORD_HEAD_BYTES 14

/* The size of the whole record of a group that is not classic, at most. */
#define GROUP_RECORD_SHORT_BYTES_MAX 32

struct group_record_head {
    enum group_state state;
    int32_t generation;
    uint32_t members;
    uint32_t leader;   /* The group leader's index among the members. */
    struct bytes type; /* The protocol type. Points into the record. */
    enum group_kind kind;
    bool keeps_offsets;   /* The group does not expire. Only a classic group can ask for that. */
    int32_t target_epoch; /* Only if the group is not classic. */
};

/** Decode the header of @record. Fails with PYR_ERR_CORRUPT or PYR_ERR_VERSION. */
enum pyr_err group_record_head(struct bytes record,
                               struct group_record_head *ret_head,
                               struct pyr_error *reterr);

/** Encode the whole record of a group that is not classic into @data, and return its size. The
 * version and the type follow from @head->kind. */
size_t group_record_put_short(const struct group_record_head *head, uint8_t *data);

/** Encode, in @region, the record of a classic group that is not loaded and has @view and @members.
 * Check @region->has_failed. */
struct bytes group_record_compose(const struct group_view *view,
                                  const struct group_member_view *members,
                                  struct region *region);

/** Return Kafka's name for @kind. A NUL follows it. */
struct bytes group_kind_name(enum group_kind kind);

/** Return the memory that a coordinator needs to load the group @name from its valid @record, apart
 * from members that have records of their own. */
size_t group_record_loaded_bytes(struct bytes name, struct bytes record);
