/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The keys of the records in `__offsets`, and of the tables in offsets.c, which shows their layout.
 */
#pragma once

#include "group/group_limits.h"
#include "group/offsets.h"

enum {
    ROW_KIND = 1,
    MEMBERS_KIND = 2,
    MEMBER_KIND = 3,
    MEMBER_KEY_BYTES_MAX = 2 + GROUP_NAME_BYTES_MAX + GROUP_ID_BYTES_MAX,
    /* The key bytes after the group name: a NUL, the topic id and the partition. */
    ROW_TAIL_BYTES = 1 + TOPIC_ID_BYTES + 4,
    ROW_KEY_BYTES_MAX = 1 + GROUP_NAME_BYTES_MAX + ROW_TAIL_BYTES,
    IDLE_TIME_BYTES = 8,
};

/* A buffer for building a key, either for the table of committed offsets or for the index that
 * orders groups by the time of their last write. */
struct row_key {
    size_t count;
    uint8_t data[ROW_KEY_BYTES_MAX];
};

/** Return the contents of @key. */
static inline struct bytes row_key_bytes(const struct row_key *key)
{
    return (struct bytes){.data = key->data, .count = key->count};
}

/** Return the lookup key for the committed offset @row of @group. If @row is NULL, return the
 * prefix that all the group's offset keys share. */
struct row_key offsets_row_key(struct bytes group, const struct wire_group_offset *row);

/** Return the key that orders @group by the time of its last write. */
struct row_key offsets_idle_key(struct bytes group, int64_t time_ms);

/** Return the key of the membership record of @group. */
struct row_key offsets_members_key(struct bytes group);

/** Return the key of the member @id of @group. @space has MEMBER_KEY_BYTES_MAX bytes. */
struct bytes offsets_member_key(struct bytes group, struct bytes id, uint8_t *space);

/** Return the group name within the @key of an offset or a membership record. */
struct bytes offsets_key_group(struct bytes key);
