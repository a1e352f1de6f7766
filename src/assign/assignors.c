/* SPDX-License-Identifier: Apache-2.0 */
#include "assign/assignors.h"

#include "base/assert.h"
#include "base/macros.h"

/* After this many steps, which take some 20 ms, the sticky assignor stops balancing. */
enum { STEPS_MAX = 1 << 24 };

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

/* Return the first subscriber of @topic with the fewest partitions, or ASSIGN_UNOWNED. No
 * subscriber has fewer than @load, and those before @first have more. */
static uint32_t least_loaded(struct assign *assign, uint32_t topic, uint32_t first, uint32_t load)
{
    uint32_t least = ASSIGN_UNOWNED;
    for (uint32_t member = first; member < assign->member_count; member++) {
        assign->steps++;
        if (assign->members[member].load == load && assign->members[member].subscribes[topic]) {
            return member;
        }
    }
    for (uint32_t member = 0; member < assign->member_count; member++) {
        const struct assign_member *one = &assign->members[member];
        if (one->subscribes[topic] &&
            (least == ASSIGN_UNOWNED || one->load < assign->members[least].load)) {
            least = member;
        }
    }
    assign->steps += assign->member_count;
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

/* Give each unowned partition of @topic to the topic's least loaded subscriber. Also move a
 * partition whose owner has more than @kept partitions, and at least two more than that subscriber.
 * Return whether any moved. */
static bool topic_balance(struct assign *assign, uint32_t topic, uint32_t kept)
{
    const struct assign_topic *one = &assign->topics[topic];
    uint32_t least = least_loaded(assign, topic, assign->member_count, 0);
    bool has_moved = false;
    ASSERT(one->first + one->count <= assign->partition_count);
    for (uint32_t step = 0; least != ASSIGN_UNOWNED && step < one->count; step++) {
        /* As with Kafka's assignors, a member loses its highest-numbered partitions first. */
        uint32_t index = one->first + (kept == UINT32_MAX ? step : one->count - 1 - step);
        uint32_t owner = assign->owners[index];
        uint32_t load = assign->members[least].load;
        if (owner == ASSIGN_UNOWNED ||
            (assign->members[owner].load > MAX(kept, load + 1) && assign->steps < STEPS_MAX)) {
            set_owner(assign, index, least);
            least = least_loaded(assign, topic, least + 1, load);
            has_moved = true;
        }
    }
    assign->steps += one->count;
    return has_moved;
}

static bool balance(struct assign *assign, uint32_t kept)
{
    bool has_moved = false;
    for (uint32_t topic = 0; topic < assign->topic_count; topic++) {
        has_moved = topic_balance(assign, topic, kept) || has_moved;
    }
    return has_moved;
}

void assign_sticky(struct assign *assign)
{
    uint32_t even_load = assign->partition_count / MAX(assign->member_count, 1);
    assign->steps = 0;
    for (uint32_t member = 0; member < assign->member_count; member++) {
        assign->members[member].load = 0;
    }
    for (uint32_t topic = 0; topic < assign->topic_count; topic++) {
        topic_keep_owners(assign, topic);
    }
    (void)balance(assign, UINT32_MAX);
    /* Take from the most loaded members first, so that none loses a partition and gains another. */
    (void)balance(assign, even_load + 1);
    (void)balance(assign, even_load);
    /* Only different subscriptions need more rounds. Every move reduces the imbalance. */
    for (bool has_moved = true; has_moved;) {
        has_moved = balance(assign, 0);
    }
}
