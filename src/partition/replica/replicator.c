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
 * If a read fails, the consensus state machine is told that nothing was sent, and retries when
 * there is more to send.
 *
 * Segments hold only committed data (PAR-9), so a job's range cannot be truncated during the read.
 * Cached data can be, but it is sent synchronously.
 */
#include "base/time_units.h"
#include "partition/replica/internal.h"
#include "partition/replica/peer_read.h"

enum { SEND_BYTES_MAX = 1 << 20 }; /* Maximum message size, unless a single batch is larger. */

/* -- Throttling -- */

uint64_t replicator_rescale_ns(const struct replica *replica,
                               struct node_id node,
                               uint64_t due_ns,
                               const struct copy_rates *rates)
{
    uint64_t now_ns = replica_now_ns(replica);
    uint32_t old_rate = copy_rate_of(&replica->copy_rates, node);
    uint32_t new_rate = copy_rate_of(rates, node);

    if (due_ns <= now_ns || old_rate == 0) {
        return due_ns;
    }
    if (new_rate == 0) { /* The rate is no longer limited. */
        return now_ns;
    }
    if (new_rate <= old_rate) {
        return due_ns;
    }
    return now_ns + (uint64_t)((double)(due_ns - now_ns) * old_rate / new_rate);
}

void replica_set_copy_rates(struct replica *replica, const struct copy_rates *rates)
{
    const struct consensus *consensus = &replica->consensus;

    /* At a very low rate, a pause can last for days. A higher rate must shorten it. */
    for (int32_t number = consensus->set.member_count; number < consensus->peer_count; number++) {
        struct follower_stream *stream = &replica->streams[number];
        stream->throttled_until_ns = replicator_rescale_ns(
            replica, consensus_peer(consensus, number)->node, stream->throttled_until_ns, rates);
    }
    install_on_rate_change(replica, rates);
    replica->copy_rates = *rates;
}

uint64_t replicator_next_copy_ns(const struct replica *replica, struct node_id node, size_t bytes)
{
    uint64_t rate = copy_rate_of(&replica->copy_rates, node);
    return rate > 0 ? replica_now_ns(replica) + bytes * NS_PER_S / rate : 0;
}

/* Return the size limit of the next message to peer @number: @bytes_max or, for a learner with a
 * copy rate limit, at most one second's worth of data. A message always has at least one batch. */
static size_t message_bytes_max(const struct replica *replica, int32_t number, size_t bytes_max)
{
    if (number < replica->consensus.set.member_count) {
        return bytes_max;
    }
    size_t rate =
        copy_rate_of(&replica->copy_rates, consensus_peer(&replica->consensus, number)->node);
    return rate > 0 ? MIN(rate, bytes_max) : bytes_max;
}

void replicator_sample_latency(struct replica *replica)
{
    const struct partition *partition = replica->partition;
    ASSERT(partition->offset_committed <= partition->offset_end);
    ASSERT(replica->timed_end >= 0);

    if (replica->consensus.role != CONSENSUS_LEADER) {
        replica->timed_end = 0;
        return;
    }
    if (replica->timed_end > 0 && partition->offset_committed >= replica->timed_end) {
        uint64_t now_ns = replica_now_ns(replica);
        throttle_on_commit(&partition->shard->throttle, now_ns - replica->timed_ns, now_ns);
        replica->timed_end = 0;
    }
    if (replica->timed_end == 0 && partition->offset_committed < partition->offset_end) {
        replica->timed_end = partition->offset_end;
        replica->timed_ns = replica_now_ns(replica);
    }
}

/* Return whether a locally durable append has been waiting a full election timeout for
 * followers. */
static bool is_stalled(const struct replica *replica, uint64_t now_ns)
{
    ASSERT(replica->timed_ns <= now_ns);

    return replica->timed_end > 0 && replica->consensus.durable >= replica->timed_end &&
           now_ns - replica->timed_ns > replica->consensus.timeout_ns;
}

/* Charge the batches @sent, of size @bytes, to the follower's catch-up throttle. */
static void charge_throttle(struct replica *replica,
                            struct follower_stream *stream,
                            const struct consensus_batches *sent,
                            size_t bytes)
{
    const struct partition *partition = replica->partition;
    ASSERT(sent->offset_end <= partition->offset_end);

    stream->throttled_until_ns = 0;
    if (sent->offset_end >= partition->offset_committed) {
        stream->debt = (struct throttle_debt){0};
        return;
    }
    uint64_t now_ns = replica_now_ns(replica);
    int32_t number = (int32_t)(stream - replica->streams);
    bool is_learner = number >= replica->consensus.set.member_count;
    struct node_id node = consensus_peer(&replica->consensus, number)->node;
    uint64_t next_ns = is_learner ? replicator_next_copy_ns(replica, node, bytes) : 0;
    if (next_ns > 0 && stream->debt.paid == 0) {
        /* A follower starts with an allowance of messages that are not throttled (throttle.c). A
         * learner with a rate limit must not get that allowance. */
        stream->debt.paid = INT64_MAX;
    }
    throttle_debt_pay(&stream->debt, sent->offset_end - sent->before.end, partition->offset_end);
    if (!throttle_debt_is_due(&stream->debt, partition->offset_end) &&
        !is_stalled(replica, now_ns)) {
        stream->throttled_until_ns = throttle_schedule(&partition->shard->throttle, bytes, now_ns);
        stream->throttled_until_ns = MAX(next_ns, stream->throttled_until_ns);
        if (stream->throttled_until_ns > now_ns) {
            replica->counts.throttles++;
        }
    }
}

static bool is_throttled(const struct replica *replica, const struct follower_stream *stream)
{
    return stream->throttled_until_ns > 0 && stream->throttled_until_ns > replica_now_ns(replica) &&
           !throttle_debt_is_due(&stream->debt, replica->partition->offset_end);
}

uint64_t replicator_due_ns(const struct replica *replica)
{
    uint64_t due_ns = UINT64_MAX;
    ASSERT(replica->streams_busy >> CONSENSUS_PEERS_MAX == 0);

    for (int32_t number = 0; replica->streams_busy >> number > 0; number++) {
        const struct follower_stream *stream = &replica->streams[number];
        bool is_waiting = stream->next.kind == CONSENSUS_APPEND && !stream->read &&
                          stream->throttled_until_ns > 0;
        if (is_waiting && stream->throttled_until_ns < due_ns) {
            due_ns = stream->throttled_until_ns;
        }
    }
    return due_ns;
}

/* -- Sending -- */

/* Note that batches up to @offset_end were sent to peer @number, for a later report to the
 * consensus state machine. @bytes may be 0. */
static void record_sent(struct replica *replica,
                        int32_t number,
                        const struct consensus_message *message,
                        int64_t offset_end,
                        size_t bytes)
{
    struct follower_stream *stream = &replica->streams[number];
    ASSERT(!stream->is_sent);
    ASSERT(offset_end >= message->as.batches.before.end);

    stream->is_sent = true;
    stream->epoch = message->epoch;
    stream->offset_end = offset_end;
    stream->bytes = bytes;
}

static void send_batches(struct replica *replica,
                         int32_t number,
                         const struct consensus_message *wanted,
                         struct bytes batches,
                         int64_t offset_end)
{
    struct consensus_message message = *wanted;
    ASSERT(offset_end > message.as.batches.before.end);
    ASSERT(offset_end <= message.as.batches.offset_end);

    message.as.batches.offset_end = offset_end;
    message.as.batches.committed = replica->consensus.committed;
    replica_send_to(replica, consensus_peer(&replica->consensus, number), &message, batches);
    replica->counts.batch_msgs_sent++;
    charge_throttle(replica, &replica->streams[number], &message.as.batches, batches.count);
    record_sent(replica, number, &message, offset_end, batches.count);
}

/* Send the batches that @message asks for to peer @number from the write cache. Returns false if
 * they are not cached. */
static bool send_from_cache(struct replica *replica,
                            int32_t number,
                            const struct consensus_message *message)
{
    const struct consensus_batches *wanted = &message->as.batches;
    struct partition *partition = replica->partition;
    ASSERT(wanted->offset_end <= partition->offset_end);
    ASSERT(wanted->before.end < wanted->offset_end);

    struct follower_stream *stream = &replica->streams[number];
    struct bytes batches =
        cache_slice(&partition->cached, wanted->before.end, wanted->offset_end, &stream->cursor);
    if (!batches.data) {
        ASSERT(wanted->before.end < partition->offset_written); /* PAR-9 */
        partition_count_lookup(partition, true, wanted->before.end, 0);
        return false;
    }
    int64_t offset_end = stream->cursor.offset;
    size_t bytes_max = message_bytes_max(
        replica, number, stream->throttled_until_ns > 0 ? THROTTLE_CHUNK_BYTES : SEND_BYTES_MAX);
    if (batches.count > bytes_max) {
        offset_end = batches_limit(&batches, bytes_max);
        stream->cursor = (struct cache_cursor){0};
    }
    partition_count_lookup(partition, true, wanted->before.end, batches.count);
    send_batches(replica, number, message, batches, offset_end);
    return true;
}

/* -- Reading -- */

/* Estimate whether @offset is more than FOLLOWER_FAR_BEHIND_BYTES behind the log end, using the
 * average record size of the segment @view. */
static bool is_far_behind(const struct replica *replica,
                          const struct segment_view *view,
                          int64_t offset)
{
    int64_t records = view->info.end.offset - view->info.identity.offset_base;
    int64_t behind = replica->partition->offset_end - offset;

    return view->info.end.position > 0 &&
           behind > (int64_t)FOLLOWER_FAR_BEHIND_BYTES * records / view->info.end.position;
}

/* Send the queued batches to peer @number from the cache, or start reading them from a segment. */
static void send_or_read(struct replica *replica, int32_t number)
{
    struct follower_stream *stream = &replica->streams[number];
    const struct consensus *consensus = &replica->consensus;
    struct consensus_message message = stream->next;

    stream->next.kind = CONSENSUS_MESSAGE_NONE;
    bool is_led = consensus->role == CONSENSUS_LEADER && consensus->promised_epoch == message.epoch;
    if (!is_led || replica->is_stopping) {
        return;
    }
    /* Extend the queued APPEND message to cover batches appended since it was queued. */
    if (message.as.batches.epoch == consensus->promised_epoch) {
        message.as.batches.offset_end = consensus->epochs.offset_end;
    }
    bool has_epochs = message.as.batches.epoch != EPOCH_NONE;
    int64_t offset = message.as.batches.before.end;
    if (has_epochs && !log_hash_needs_read(replica, number, offset) &&
        send_from_cache(replica, number, &message)) {
        return;
    }
    /* An empty APPEND only probes where the logs match, so read just one batch header. */
    if (message.as.batches.offset_end == offset) {
        stream->read = peer_read_create(replica, &message, offset, INT64_MAX, BATCH_HEADER_BYTES);
    } else {
        stream->read = peer_read_create(replica, &message, offset, message.as.batches.offset_end,
                                        message_bytes_max(replica, number, THROTTLE_CHUNK_BYTES));
    }
    if (!stream->read) {
        replica->counts.segment_read_errors++;
        record_sent(replica, number, &message, offset, 0);
        return;
    }
    struct log_read *read = &stream->read->log;
    read->reader.bypasses_page_cache = is_far_behind(replica, &read->view, offset);
    replica->counts.segment_reads++;
    peer_read_start(stream->read);
}

/* Send the result of the segment read for peer @number. */
static void send_read_result(struct replica *replica, int32_t number)
{
    struct peer_read *read = replica->streams[number].read;
    const struct consensus_message *message = &read->message;
    const struct consensus *consensus = &replica->consensus;
    int64_t place = message->as.batches.before.end;
    ASSERT(!replica->streams[number].is_sent);

    bool is_led =
        consensus->role == CONSENSUS_LEADER && consensus->promised_epoch == message->epoch;
    replica->streams[number].read = nullptr;
    if (!is_led || replica->is_stopping) {
        peer_read_free(read);
        return;
    }
    struct bytes batches;
    if (!peer_read_finish_append(read, &batches)) {
        replica->counts.segment_read_errors++;
        record_sent(replica, number, message, place, 0);
    } else if (!log_hash_admits_read(replica, number, read)) {
        record_sent(replica, number, message, place, 0);
    } else if (batches.count == 0) {
        replica_send_to(replica, consensus_peer(consensus, number), message, (struct bytes){0});
        record_sent(replica, number, message, place, 0);
    } else {
        send_batches(replica, number, message, batches, message->as.batches.offset_end);
    }
    peer_read_free(read);
}

/* -- Renumbering peers -- */

/* Reset @stream for the follower @owner. A segment read in progress is detached, and freed when it
 * finishes. */
static void stream_reset(struct replica *replica,
                         struct follower_stream *stream,
                         const struct replica_id *owner)
{
    struct peer_read *read = stream->read;
    ASSERT(!read || read->replica == replica);
    ASSERT(!read || !read->next);

    if (read) {
        read->next = replica->orphaned_reads;
        replica->orphaned_reads = read;
    }
    *stream = (struct follower_stream){.owner = *owner};
}

/* Return the index in replica->streams of the follower @owner, searching from @first. If the
 * follower has no entry, return an unused index; there always is one. */
static int32_t stream_find(const struct replica *replica,
                           int32_t first,
                           const struct replica_id *owner)
{
    int32_t free = QUORUM_NO_MEMBER;
    ASSERT(first < replica->peers_max);

    for (int32_t number = first; number < replica->peers_max; number++) {
        const struct replica_id *other = &replica->streams[number].owner;
        if (replica_id_equal(other, owner)) {
            return number;
        }
        if (free == QUORUM_NO_MEMBER &&
            consensus_find_member(&replica->consensus, other) == QUORUM_NO_MEMBER) {
            free = number;
        }
    }
    ASSERT(free != QUORUM_NO_MEMBER);
    return free;
}

void replicator_renumber(struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;
    ASSERT(consensus->peer_count > 0);
    ASSERT(consensus->peer_count <= replica->peers_max);

    replica->streams_busy = 0;
    for (int32_t number = 0; number < replica->peers_max; number++) {
        static const struct replica_id none = {{0}, {{0}}};
        bool is_used = number < consensus->peer_count;
        const struct replica_id *owner = is_used ? consensus_peer(consensus, number) : &none;
        int32_t from = is_used ? stream_find(replica, number, owner) : number;
        struct follower_stream stream = replica->streams[from];
        replica->streams[from] = replica->streams[number];
        replica->streams[number] = stream;
        if (!replica_id_equal(&stream.owner, owner)) {
            stream_reset(replica, &replica->streams[number], owner);
        }
        bool is_busy = stream.read || stream.is_sent || stream.next.kind == CONSENSUS_APPEND;
        if (is_busy) {
            replica->streams_busy |= UINT32_C(1) << number;
        }
    }
}

void replicator_free_orphaned_reads(struct replica *replica)
{
    struct peer_read **place = &replica->orphaned_reads;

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

void replicator_queue(struct replica *replica, const struct replica_effect *effect)
{
    ASSERT(effect->members > 0);

    for (int32_t number = 0; effect->members >> number > 0; number++) {
        if ((effect->members >> number & 1) > 0) {
            ASSERT(!replica->streams[number].is_sent);
            replica->streams[number].next = effect->message;
            replica->streams[number].next.recipient =
                consensus_tag_of(consensus_peer(&replica->consensus, number));
        }
    }
    replica->streams_busy |= effect->members;
    if (!replica->is_processing) {
        replica_schedule(replica);
    }
}

/* Advance replication to peer @number. Returns whether a send must be reported to the consensus
 * state machine (CONSENSUS_EVENT_SENT). */
static bool stream_poll(struct replica *replica, int32_t number)
{
    struct follower_stream *stream = &replica->streams[number];
    ASSERT(number < replica->peers_max);

    if (stream->read && stream->read->is_done) {
        send_read_result(replica, number);
    }
    if (!stream->read && !stream->is_sent && stream->next.kind == CONSENSUS_APPEND) {
        if (is_throttled(replica, stream)) {
            return false;
        }
        send_or_read(replica, number);
    }
    if (!stream->read && !stream->is_sent) {
        replica->streams_busy &= ~(UINT32_C(1) << number);
    }
    return stream->is_sent;
}

/* The event @sent tells the consensus state machine that one range of batches was sent to a set of
 * followers. Add peer @number to that set if it was sent the same range. Otherwise the peer is
 * reported in a later event. */
static void sent_join(struct replica *replica, int32_t number, struct consensus_event *sent)
{
    struct follower_stream *stream = &replica->streams[number];
    ASSERT(number < CONSENSUS_PEERS_MAX);

    if (sent->members == 0) {
        sent->epoch = stream->epoch;
        sent->offset_end = stream->offset_end;
        sent->bytes = stream->bytes;
    }
    bool is_same = stream->epoch == sent->epoch && stream->offset_end == sent->offset_end &&
                   stream->bytes == sent->bytes;
    if (is_same) {
        sent->members |= UINT32_C(1) << number;
        stream->is_sent = false;
    }
}

bool replicator_send(struct replica *replica)
{
    ASSERT(replica->streams_busy >> CONSENSUS_PEERS_MAX == 0);

    struct consensus_event sent = {.kind = CONSENSUS_EVENT_SENT};
    for (int32_t number = 0; replica->streams_busy >> number > 0; number++) {
        bool is_busy = (replica->streams_busy >> number & 1) > 0;
        if (is_busy && stream_poll(replica, number)) {
            sent_join(replica, number, &sent);
        }
    }
    if (sent.members > 0 && !replica->is_stopping) {
        replica_dispatch(replica, sent);
    }
    return sent.members > 0;
}
