/* SPDX-License-Identifier: Apache-2.0 */
#include "client/consumer/assignors.h"

#include "base/assert.h"

static void set_owner(struct assign *assign, uint32_t partition, uint32_t member)
{
    ASSERT(member < assign->member_count);
    uint32_t before = assign->owners[partition];
    if (before != ASSIGN_UNOWNED) {
        assign->members[before].load--;
    }
    assign->owners[partition] = member;
    assign->members[member].load++;
}

static void clear_owners(struct assign *assign)
{
    for (uint32_t member = 0; member < assign->member_count; member++) {
        assign->members[member].load = 0;
    }
    for (uint32_t partition = 0; partition < assign->partition_count; partition++) {
        assign->owners[partition] = ASSIGN_UNOWNED;
    }
}

static uint32_t subscriber_count(const struct assign *assign, uint32_t topic)
{
    uint32_t subscribers = 0;
    for (uint32_t member = 0; member < assign->member_count; member++) {
        subscribers += assign->members[member].subscribes[topic];
    }
    return subscribers;
}

/* Split @topic into one range per subscriber. If the partitions do not divide evenly, the first
 * subscribers get one more each. */
static void topic_range(struct assign *assign, uint32_t topic, uint32_t subscribers)
{
    uint32_t next = assign->topics[topic].first;
    uint32_t end = next + assign->topics[topic].count;
    uint32_t each = assign->topics[topic].count / subscribers;
    uint32_t over = assign->topics[topic].count % subscribers;
    for (uint32_t member = 0; member < assign->member_count; member++) {
        bool is_reading = assign->members[member].subscribes[topic];
        uint32_t count = is_reading ? each : 0;
        if (is_reading && over > 0) {
            count++;
            over--;
        }
        for (uint32_t given = 0; given < count; given++) {
            set_owner(assign, next++, member);
        }
    }
    ASSERT(next == end); /* ASG-1 */
}

void assign_range(struct assign *assign)
{
    clear_owners(assign);
    for (uint32_t topic = 0; topic < assign->topic_count; topic++) {
        uint32_t subscribers = subscriber_count(assign, topic);
        if (subscribers > 0) {
            topic_range(assign, topic, subscribers);
        }
    }
}

/* Return the first subscriber of @topic at or after member @turn, wrapping around. One must
 * exist. */
static uint32_t next_subscriber(const struct assign *assign, uint32_t topic, uint32_t turn)
{
    ASSERT(assign->member_count > 0);
    while (!assign->members[turn % assign->member_count].subscribes[topic]) {
        turn++;
    }
    return turn % assign->member_count;
}

void assign_round_robin(struct assign *assign)
{
    uint32_t turn = 0;
    clear_owners(assign);
    for (uint32_t topic = 0; topic < assign->topic_count; topic++) {
        const struct assign_topic *one = &assign->topics[topic];
        uint32_t count = subscriber_count(assign, topic) > 0 ? one->count : 0;
        for (uint32_t index = 0; index < count; index++) {
            uint32_t member = next_subscriber(assign, topic, turn);
            set_owner(assign, one->first + index, member);
            turn = member + 1;
        }
    }
}

/* Return the subscriber of @topic with the fewest partitions, or ASSIGN_UNOWNED. */
static uint32_t least_loaded(const struct assign *assign, uint32_t topic)
{
    uint32_t least = ASSIGN_UNOWNED;
    for (uint32_t member = 0; member < assign->member_count; member++) {
        const struct assign_member *one = &assign->members[member];
        if (one->subscribes[topic] &&
            (least == ASSIGN_UNOWNED || one->load < assign->members[least].load)) {
            least = member;
        }
    }
    return least;
}

/* Unassign the partitions of @topic whose owner no longer subscribes to it, and count the rest
 * toward their owners' load. */
static void topic_keep_owners(struct assign *assign, uint32_t topic)
{
    const struct assign_topic *one = &assign->topics[topic];
    ASSERT(one->first + one->count <= assign->partition_count);
    for (uint32_t index = one->first; index < one->first + one->count; index++) {
        uint32_t owner = assign->owners[index];
        if (owner != ASSIGN_UNOWNED && assign->members[owner].subscribes[topic]) {
            assign->members[owner].load++;
        } else {
            assign->owners[index] = ASSIGN_UNOWNED;
        }
    }
}

/* Give each unowned partition of @topic to the topic's least loaded subscriber. If @should_move,
 * also move a partition whose owner has at least two partitions more than that subscriber. Return
 * whether any moved. */
static bool topic_balance(struct assign *assign, uint32_t topic, bool should_move)
{
    const struct assign_topic *one = &assign->topics[topic];
    bool has_moved = false;
    ASSERT(one->first + one->count <= assign->partition_count);
    for (uint32_t index = one->first; index < one->first + one->count; index++) {
        uint32_t owner = assign->owners[index];
        uint32_t least = least_loaded(assign, topic);
        if (least == ASSIGN_UNOWNED) {
            return false;
        }
        bool is_free = owner == ASSIGN_UNOWNED;
        if (is_free ||
            (should_move && assign->members[owner].load > assign->members[least].load + 1)) {
            set_owner(assign, index, least);
            has_moved = true;
        }
    }
    return has_moved;
}

void assign_sticky(struct assign *assign)
{
    bool has_moved = true;
    for (uint32_t member = 0; member < assign->member_count; member++) {
        assign->members[member].load = 0;
    }
    for (uint32_t topic = 0; topic < assign->topic_count; topic++) {
        topic_keep_owners(assign, topic);
    }
    for (uint32_t topic = 0; topic < assign->topic_count; topic++) {
        (void)topic_balance(assign, topic, false);
    }
    /* Every move reduces the imbalance, so this converges; a few rounds are enough. */
    for (uint32_t round = 0; has_moved && round < assign->member_count; round++) {
        has_moved = false;
        for (uint32_t topic = 0; topic < assign->topic_count; topic++) {
            has_moved = topic_balance(assign, topic, true) || has_moved;
        }
    }
}
