/* SPDX-License-Identifier: Apache-2.0 */
#include "group/offsets_key.h"

#include "base/assert.h"
#include "base/endian.h"

struct row_key offsets_row_key(struct bytes group, const struct wire_group_offset *row)
{
    ASSERT(group.count <= GROUP_NAME_BYTES_MAX);
    struct row_key key = {.count = 1, .data = {ROW_KIND}};
    memcpy(key.data + key.count, group.data, group.count);
    key.count += group.count;
    key.data[key.count++] = 0;
    if (row) {
        memcpy(key.data + key.count, row->topic.value, TOPIC_ID_BYTES);
        key.count += TOPIC_ID_BYTES;
        put_be32(key.data + key.count, (uint32_t)row->partition);
        key.count += sizeof(uint32_t);
    }
    return key;
}

struct row_key offsets_idle_key(struct bytes group, int64_t time_ms)
{
    ASSERT(time_ms >= 0);
    struct row_key key = {.count = IDLE_TIME_BYTES + group.count};
    put_be64(key.data, (uint64_t)time_ms);
    memcpy(key.data + IDLE_TIME_BYTES, group.data, group.count);
    return key;
}

struct row_key offsets_members_key(struct bytes group)
{
    ASSERT(group.count <= GROUP_NAME_BYTES_MAX);
    struct row_key key = {.count = 1 + group.count, .data = {MEMBERS_KIND}};
    memcpy(key.data + 1, group.data, group.count);
    return key;
}

struct bytes offsets_member_key(struct bytes group, struct bytes id, uint8_t *space)
{
    ASSERT(group.count <= GROUP_NAME_BYTES_MAX && id.count <= GROUP_ID_BYTES_MAX);
    space[0] = MEMBER_KIND;
    memcpy(space + 1, group.data, group.count);
    space[1 + group.count] = 0;
    if (id.count > 0) {
        memcpy(space + 2 + group.count, id.data, id.count);
    }
    return (struct bytes){space, 2 + group.count + id.count};
}

struct bytes offsets_key_group(struct bytes key)
{
    ASSERT(key.count > 1);
    if (key.data[0] == MEMBERS_KIND) {
        return (struct bytes){.data = key.data + 1, .count = key.count - 1};
    }
    ASSERT(key.count > 1 + ROW_TAIL_BYTES);
    return (struct bytes){.data = key.data + 1, .count = key.count - 1 - ROW_TAIL_BYTES};
}
