/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends the leader's batches to followers, from the cache or from segments.
 *
 * All appends of one event loop iteration are sent at its end, in one message per follower, so many
 * small batches cost no more messages than one large one. Data that has left the cache is read by a
 * background job, one per follower at a time, and sent if this replica still leads. Reads for a
 * follower that is far behind bypass the page cache.
 *
 * A follower that is still below the commit offset does not help any commit, so it is throttled
 * (throttle.h), unless commits are stalled and may be waiting for it.
 *
 * If a read fails, the core is told that nothing was sent, and retries when there is more to send.
 *
 * Segments hold only committed data (PAR-9), so a job's range cannot be truncated during the read.
 * Cached data can be, but it is sent synchronously.
 */
#include "partition/replica/internal.h"
#include "partition/replica/peer_read.h"
#include "partition/shard/internal.h"

enum { FEED_BYTES_MAX = 1 << 20 }; /* Maximum message size, unless a single batch is larger. */

/* -- Throttling -- */

static uint64_t now_ns_of(const struct member *member)
{
    ASSERT(member->partition);

    return io_now_mono_ns(member->partition->shard->io);
}

void feed_time(struct member *member)
{
    const struct partition *partition = member->partition;
    ASSERT(partition->offset_committed <= partition->offset_end);
    ASSERT(member->timed_end >= 0);

    if (member->replica.role != REPLICA_LEADER) {
        member->timed_end = 0;
        return;
    }
    if (member->timed_end > 0 && partition->offset_committed >= member->timed_end) {
        uint64_t now_ns = now_ns_of(member);
        pace_commit(&partition->shard->pace, now_ns - member->timed_ns, now_ns);
        member->timed_end = 0;
    }
    if (member->timed_end == 0 && partition->offset_committed < partition->offset_end) {
        member->timed_end = partition->offset_end;
        member->timed_ns = now_ns_of(member);
    }
}

/* Return whether a locally durable append has been waiting a full election timeout for
 * followers. */
static bool is_stalled(const struct member *member, uint64_t now_ns)
{
    ASSERT(member->replica.role == REPLICA_LEADER);
    ASSERT(member->timed_ns <= now_ns);

    return member->timed_end > 0 && member->replica.durable >= member->timed_end &&
           now_ns - member->timed_ns > member->replica.timeout_ns;
}

/* Charge @bytes, sent as @sent, to the follower's throttle. */
static void feed_pace(struct member *member,
                      struct member_feed *feed,
                      const struct replica_batches *sent,
                      size_t bytes)
{
    const struct partition *partition = member->partition;
    ASSERT(sent->offset_end <= partition->offset_end);

    feed->rests_ns = 0;
    if (sent->offset_end >= partition->offset_committed) {
        feed->debt = (struct pace_debt){0};
        return;
    }
    uint64_t now_ns = now_ns_of(member);
    pace_debt_pay(&feed->debt, sent->offset_end - sent->before.end, partition->offset_end);
    if (!pace_debt_is_due(&feed->debt, partition->offset_end) && !is_stalled(member, now_ns)) {
        feed->rests_ns = pace_book(&partition->shard->pace, bytes, now_ns);
        member->counts.rests += feed->rests_ns > now_ns;
    }
}

static bool feed_rests(const struct member *member, const struct member_feed *feed)
{
    ASSERT(feed->next.kind == REPLICA_APPEND);
    ASSERT(!feed->read);

    return feed->rests_ns > 0 && feed->rests_ns > now_ns_of(member) &&
           !pace_debt_is_due(&feed->debt, member->partition->offset_end);
}

uint64_t feed_due_ns(const struct member *member)
{
    uint64_t due_ns = UINT64_MAX;
    ASSERT(member->feeds_busy >> REPLICA_PEERS_MAX == 0);

    for (int32_t number = 0; member->feeds_busy >> number > 0; number++) {
        const struct member_feed *feed = &member->feeds[number];
        bool is_resting = feed->next.kind == REPLICA_APPEND && !feed->read && feed->rests_ns > 0;
        due_ns = is_resting && feed->rests_ns < due_ns ? feed->rests_ns : due_ns;
    }
    return due_ns;
}

/* -- Sending -- */

/* Record for the core that batches up to @offset_end were sent to peer @number. @bytes may be 0. */
static void feed_sent(struct member *member,
                      int32_t number,
                      const struct replica_message *message,
                      int64_t offset_end,
                      size_t bytes)
{
    struct member_feed *feed = &member->feeds[number];
    ASSERT(!feed->is_sent);
    ASSERT(offset_end >= message->as.batches.before.end);

    feed->is_sent = true;
    feed->epoch = message->epoch;
    feed->offset_end = offset_end;
    feed->bytes = bytes;
}

static void feed_send(struct member *member,
                      int32_t number,
                      const struct replica_message *wanted,
                      struct bytes batches,
                      int64_t offset_end)
{
    struct replica_message message = *wanted;
    ASSERT(offset_end > message.as.batches.before.end);
    ASSERT(offset_end <= message.as.batches.offset_end);

    message.as.batches.offset_end = offset_end;
    message.as.batches.committed = member->replica.committed;
    member_send(member, number, &message, batches);
    member->counts.letters_fed++;
    feed_pace(member, &member->feeds[number], &message.as.batches, batches.count);
    feed_sent(member, number, &message, offset_end, batches.count);
}

/* Send from the cache. Returns false if the offset is not cached. */
static bool feed_cached(struct member *member,
                        int32_t number,
                        const struct replica_message *message)
{
    const struct replica_batches *wanted = &message->as.batches;
    struct partition *partition = member->partition;
    ASSERT(wanted->offset_end <= partition->offset_end);
    ASSERT(wanted->before.end < wanted->offset_end);

    struct cache_chunk *chunk = cache_acquire(&partition->cached, wanted->before.end);
    if (!chunk) {
        ASSERT(wanted->before.end < partition->offset_written); /* PAR-9 */
        return false;
    }
    struct member_feed *feed = &member->feeds[number];
    struct bytes batches =
        cache_chunk_part(chunk, wanted->before.end, wanted->offset_end, &feed->place);
    int64_t offset_end = feed->place.offset;
    size_t bytes_max = feed->rests_ns > 0 ? PACE_PIECE_BYTES : FEED_BYTES_MAX;
    if (batches.count > bytes_max) {
        offset_end = batches_limit(&batches, bytes_max);
        feed->place = (struct cache_place){0};
    }
    feed_send(member, number, message, batches, offset_end);
    cache_chunk_release(chunk);
    return true;
}

/* -- Reading -- */

/* Estimate, from the record sizes in @view, whether @offset is more than FEED_FAR_BYTES behind the
 * log end. */
static bool is_far(const struct member *member, const struct segment_view *view, int64_t offset)
{
    int64_t records = view->shape.end.offset - view->shape.identity.offset_base;
    int64_t behind = member->partition->offset_end - offset;

    return view->shape.end.position > 0 &&
           behind > (int64_t)FEED_FAR_BYTES * records / view->shape.end.position;
}

/* Send the queued batches to peer @number, or start reading them. */
static void feed_go(struct member *member, int32_t number)
{
    struct member_feed *feed = &member->feeds[number];
    const struct replica *replica = &member->replica;
    struct replica_message message = feed->next;
    ASSERT(!feed->read && !feed->is_sent);
    ASSERT(message.kind == REPLICA_APPEND);

    feed->next.kind = REPLICA_MESSAGE_NONE;
    bool is_led = replica->role == REPLICA_LEADER && replica->promise == message.epoch;
    if (!is_led || member->is_stopping) {
        return;
    }
    /* Include appends made since it was queued. */
    if (message.as.batches.epoch == replica->promise) {
        message.as.batches.offset_end = replica->epochs.offset_end;
    }
    if (feed_cached(member, number, &message)) {
        return;
    }
    int64_t offset = message.as.batches.before.end;
    feed->read =
        peer_read_create(member, &message, offset, message.as.batches.offset_end, PACE_PIECE_BYTES);
    if (!feed->read) {
        member->counts.segment_read_errors++;
        feed_sent(member, number, &message, offset, 0);
        return;
    }
    struct log_read *read = &feed->read->log;
    read->reader.bypasses_page_cache = is_far(member, &read->view, offset);
    member->counts.segment_reads++;
    peer_read_start(feed->read);
}

/* Send the result of the segment read for peer @number. */
static void read_end(struct member *member, int32_t number)
{
    struct peer_read *read = member->feeds[number].read;
    const struct replica_message *message = &read->message;
    const struct replica *replica = &member->replica;
    int64_t place = message->as.batches.before.end;
    ASSERT(read->is_done);
    ASSERT(!member->feeds[number].is_sent);

    bool is_led = replica->role == REPLICA_LEADER && replica->promise == message->epoch;
    member->feeds[number].read = NULL;
    const struct segment_run *run = &read->log.reader.run;
    if (read->log.err == PYR_ERR_CORRUPT) {
        partition_damaged(member->partition, place);
    }
    /* Otherwise `next` holds the request of a newer epoch. */
    bool is_wanted = is_led && !member->is_stopping;
    if (is_wanted && read->log.err == PYR_OK && run->data.count > 0) {
        feed_send(member, number, message, run->data, run->offset_next);
    } else if (is_wanted) {
        member->counts.segment_read_errors++;
        feed_sent(member, number, message, place, 0);
    }
    peer_read_free(read);
}

/* -- Renumbering peers -- */

/* Reset @feed for @owner. A running read is orphaned and freed when it finishes. */
static void feed_reset(struct member *member,
                       struct member_feed *feed,
                       const struct quorum_member *owner)
{
    struct peer_read *read = feed->read;
    ASSERT(!read || read->member == member);
    ASSERT(!read || !read->next);

    if (read) {
        read->next = member->strays;
        member->strays = read;
    }
    *feed = (struct member_feed){.owner = *owner};
}

static bool is_peer(const struct member *member, const struct quorum_member *owner)
{
    int32_t number = replica_find(&member->replica, owner);
    ASSERT(member->partition);
    ASSERT(number >= QUORUM_NO_MEMBER);

    return number != QUORUM_NO_MEMBER && number < member->replica.peer_count;
}

/* Return the index, from @first on, of the stream of @owner, or else of one that no current peer
 * uses. One always exists. */
static int32_t feed_find(const struct member *member,
                         int32_t first,
                         const struct quorum_member *owner)
{
    int32_t free = QUORUM_NO_MEMBER;
    ASSERT(first < member->peers_max);

    for (int32_t number = first; number < member->peers_max; number++) {
        const struct quorum_member *other = &member->feeds[number].owner;
        if (quorum_member_equal(other, owner)) {
            return number;
        }
        free = free == QUORUM_NO_MEMBER && !is_peer(member, other) ? number : free;
    }
    ASSERT(free != QUORUM_NO_MEMBER);
    return free;
}

void feed_renumber(struct member *member)
{
    const struct replica *replica = &member->replica;
    ASSERT(replica->peer_count > 0);
    ASSERT(replica->peer_count <= member->peers_max);

    member->feeds_busy = 0;
    for (int32_t number = 0; number < member->peers_max; number++) {
        static const struct quorum_member nobody = {{0}, {{0}}};
        bool is_used = number < replica->peer_count;
        const struct quorum_member *owner = is_used ? replica_peer(replica, number) : &nobody;
        int32_t from = is_used ? feed_find(member, number, owner) : number;
        struct member_feed feed = member->feeds[from];
        member->feeds[from] = member->feeds[number];
        member->feeds[number] = feed;
        if (!quorum_member_equal(&feed.owner, owner)) {
            feed_reset(member, &member->feeds[number], owner);
        }
        bool is_busy = feed.read || feed.is_sent || feed.next.kind == REPLICA_APPEND;
        member->feeds_busy |= (uint32_t)is_busy << number;
    }
}

void feed_strays_free(struct member *member)
{
    struct peer_read **place = &member->strays;
    ASSERT(member->partition);

    while (*place) {
        struct peer_read *read = *place;
        if (!read->is_done) {
            place = &read->next;
            continue;
        }
        *place = read->next;
        peer_read_free(read);
    }
}

/* -- Entry points -- */

void feed_begin(struct member *member, const struct replica_effect *effect)
{
    ASSERT(effect->kind == REPLICA_EFFECT_BATCHES);
    ASSERT(effect->members > 0);

    for (int32_t number = 0; effect->members >> number > 0; number++) {
        if ((effect->members >> number & 1) > 0) {
            ASSERT(!member->feeds[number].is_sent);
            member->feeds[number].next = effect->message;
        }
    }
    member->feeds_busy |= effect->members;
    member_note(member);
}

/* Advance replication to peer @number. Returns whether a SENT event is due. */
static bool feed_look(struct member *member, int32_t number)
{
    struct member_feed *feed = &member->feeds[number];
    ASSERT(number < member->peers_max);

    if (feed->read && feed->read->is_done) {
        read_end(member, number);
    }
    if (!feed->read && !feed->is_sent && feed->next.kind == REPLICA_APPEND) {
        if (feed_rests(member, feed)) {
            return false;
        }
        feed_go(member, number);
    }
    if (!feed->read && !feed->is_sent) {
        member->feeds_busy &= ~(UINT32_C(1) << number);
    }
    return feed->is_sent;
}

/* Add peer @number to the event @sent, if it was sent the same range. */
static void sent_join(struct member *member, int32_t number, struct replica_event *sent)
{
    struct member_feed *feed = &member->feeds[number];
    ASSERT(feed->is_sent);
    ASSERT(number < REPLICA_PEERS_MAX);

    if (sent->members == 0) {
        sent->epoch = feed->epoch;
        sent->offset_end = feed->offset_end;
        sent->bytes = feed->bytes;
    }
    bool is_same = feed->epoch == sent->epoch && feed->offset_end == sent->offset_end &&
                   feed->bytes == sent->bytes;
    if (is_same) {
        sent->members |= UINT32_C(1) << number;
        feed->is_sent = false;
    }
}

bool feed_tell(struct member *member)
{
    ASSERT(member->partition);
    ASSERT(member->feeds_busy >> REPLICA_PEERS_MAX == 0);

    struct replica_event sent = {.kind = REPLICA_EVENT_SENT};
    for (int32_t number = 0; member->feeds_busy >> number > 0; number++) {
        bool is_busy = (member->feeds_busy >> number & 1) > 0;
        if (is_busy && feed_look(member, number)) {
            sent_join(member, number, &sent);
        }
    }
    if (sent.members > 0 && !member->is_stopping) {
        member_tell(member, sent, (struct bytes){0});
    }
    return sent.members > 0;
}
