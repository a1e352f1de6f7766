/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a follower prove that it has the same batches as its leader (replication/divergence.c).
 *
 * The proof is the running hash that the segments use (segment/chain.h), and each acknowledgement
 * has one. The hash is known at the end of the segments, and is continued from there over the
 * headers in the write cache. Each peer's stream remembers how far that has got, so a header is
 * normally hashed once for this purpose.
 *
 * A follower that is behind responds to a probe with an older hash. The leader then reads the first
 * batches from its segments, even if they are cached, and sends none if the hash there differs.
 *
 * After a difference, the leader bisects the two logs with REPAIR messages, to find the first
 * offset that differs. Where a hash is unavailable, as in a compacted range, the result errs low.
 */
#include "partition/replica/internal.h"
#include "partition/replica/peer_read.h"
#include "segment/format.h"

/* -- Computing -- */

/* Continue @hash over those @batches that end at or before @offset. */
static struct consensus_hash hash_continue(const struct partition *partition,
                                           struct consensus_hash hash,
                                           struct bytes batches,
                                           int64_t offset)
{
    struct digest_input step = {.log = partition->id};
    struct batch_iter iter = {.rest = batches};

    while (batch_iter_next(&iter) && batch_offset_end(&iter.header) <= offset) {
        step.offset_base = iter.header.base_offset;
        step.epoch = iter.header.epoch;
        step.bytes = (uint32_t)iter.data.count;
        step.crc = iter.header.crc;
        hash.value = segment_digest_next(hash.value, &step);
        hash.end = batch_offset_end(&iter.header);
    }
    return hash;
}

/* Return the last known hash at or before @offset. */
static struct consensus_hash nearest_hash(const struct replica *replica, int64_t offset)
{
    const struct partition *partition = replica->partition;
    struct consensus_hash nearest = {0};

    for (int32_t peer = 0; peer < replica->consensus.peer_count; peer++) {
        const struct follower_stream *stream = &replica->streams[peer];
        /* Within one epoch, no batch that was acknowledged is truncated. */
        bool is_valid = stream->hash_epoch == replica->consensus.promised_epoch;
        if (is_valid && stream->hash.end <= offset && stream->hash.end > nearest.end) {
            nearest = stream->hash;
        }
    }
    if (nearest.end > partition->offset_written) {
        return nearest;
    }
    const struct segment_end written = segment_log_end(partition->segments);
    ASSERT(written.offset <= offset);
    return (struct consensus_hash){written.offset, written.digest};
}

struct consensus_hash log_hash_in_cache(struct replica *replica, int64_t offset)
{
    struct partition *partition = replica->partition;
    struct consensus_hash hash = nearest_hash(replica, offset);

    while (hash.end < offset) {
        const struct bytes batches =
            cache_slice(&partition->cached, hash.end, offset, &replica->hash_cursor);
        if (batches.count == 0) {
            break;
        }
        hash = hash_continue(partition, hash, batches, offset);
    }
    return hash;
}

/* Like log_hash_in_cache(), for an @offset that was acknowledged by or to @peer. */
static struct consensus_hash hash_for_peer(struct replica *replica, int32_t peer, int64_t offset)
{
    const struct consensus_hash hash = log_hash_in_cache(replica, offset);

    if (peer < replica->consensus.peer_count) {
        replica->streams[peer].hash = hash;
        replica->streams[peer].hash_epoch = replica->consensus.promised_epoch;
    }
    return hash;
}

bool log_hash_before_read(const struct peer_read *read, struct consensus_hash *ret_hash)
{
    const struct segment_view *view = &read->log.view;
    const struct segment_run *run = &read->log.reader.run;

    /* Rewritten segments lack the original hashes, and so may those that follow any damage. */
    bool is_original = !view->info.is_cleaned && !segment_is_reconstructed(&view->info) &&
                       !view->passes_gaps && read->replica->damage < 0;
    if (read->log.err != PYR_OK || run->data.count == 0 || !is_original) {
        return false;
    }
    *ret_hash = (struct consensus_hash){batch_header_of(run->data).base_offset, run->digest_before};
    return true;
}

struct consensus_hash log_hash_for_ack(struct replica *replica,
                                       int32_t leader,
                                       const struct consensus_append_response *ack)
{
    int64_t acknowledged = MAX(ack->durable, ack->buffered);
    ASSERT(ack->outcome == CONSENSUS_OUTCOME_MATCHED);

    /* The segments have only committed batches, so the leader must have all of those too. */
    return hash_for_peer(replica, leader, MAX(acknowledged, replica->partition->offset_written));
}

/* -- Comparing -- */

static bool hashes_equal(struct consensus_hash left, struct consensus_hash right)
{
    return left.end == right.end && left.value == right.value;
}

/* Return whether the leader's hash @own is @theirs. If not, start to search the log of @peer. */
static bool compare_hashes(struct replica *replica,
                           int32_t peer,
                           struct consensus_hash own,
                           struct consensus_hash theirs)
{
    const struct consensus *consensus = &replica->consensus;
    const struct partition *partition = replica->partition;

    if (hashes_equal(own, theirs) || MUTANT(ack_ignores_hash)) {
        return true;
    }
    if (!replica->hash_search.is_running && !consensus->progress[peer].divergence.is_found) {
        int64_t cleaned_end = segment_log_cleaned_end(partition->segments);
        replica->hash_search =
            (struct hash_search){.is_running = true,
                                 .epoch = consensus->promised_epoch,
                                 .follower = *consensus_peer(consensus, peer),
                                 .low = MAX(partition->offset_start, cleaned_end),
                                 .high = theirs.end,
                                 .offset = -1};
        replica_schedule(replica);
    }
    return false;
}

bool log_hash_admits_ack(struct replica *replica, const struct peer_msg *msg)
{
    const struct consensus *consensus = &replica->consensus;
    const struct consensus_hash theirs = msg->message.as.response.hash;
    ASSERT(msg->message.kind == CONSENSUS_APPEND_RESPONSE);

    bool is_for_leader =
        consensus->role == CONSENSUS_LEADER && msg->message.epoch == consensus->promised_epoch;
    int32_t peer = consensus_find_member(consensus, &msg->envelope.from);
    if (!is_for_leader || peer == QUORUM_NO_MEMBER || theirs.end <= 0) {
        return true;
    }
    if (theirs.end < replica->partition->offset_written) {
        if (consensus->progress[peer].is_probing) {
            replica->streams[peer].unchecked = theirs;
        }
        return true;
    }
    return compare_hashes(replica, peer, hash_for_peer(replica, peer, theirs.end), theirs);
}

bool log_hash_needs_read(const struct replica *replica, int32_t peer, int64_t offset)
{
    int64_t end = replica->streams[peer].unchecked.end;

    return end > 0 && end >= offset;
}

bool log_hash_admits_read(struct replica *replica, int32_t peer, const struct peer_read *read)
{
    const struct segment_run *run = &read->log.reader.run;
    struct consensus_hash *theirs = &replica->streams[peer].unchecked;
    struct consensus_hash own;

    if (theirs->end == 0 || theirs->end > run->offset_next) {
        return true;
    }
    if (log_hash_before_read(read, &own) && own.end <= theirs->end) {
        own = hash_continue(replica->partition, own, run->data, theirs->end);
        if (!compare_hashes(replica, peer, own, *theirs)) {
            return false;
        }
    }
    *theirs = (struct consensus_hash){0};
    return true;
}

/* -- Searching -- */

void log_hash_on_response(struct replica *replica, const struct peer_msg *msg)
{
    const struct consensus_repair *body = &msg->message.as.repair;
    struct hash_search *search = &replica->hash_search;

    bool is_own = replica_is_self(replica, &msg->envelope.from);
    bool is_asked = is_own || replica_id_equal(&msg->envelope.from, &search->follower);
    if (search->is_running && is_asked && body->offset_end == search->offset) {
        search->responses[is_own ? 0 : 1] =
            (struct hash_response){.has_arrived = true,
                                   .is_missing = body->is_missing,
                                   .hash = {body->boundary.offset, body->boundary.digest}};
        replica_schedule(replica);
    }
}

/* Halve the range of @search by the responses to its query. */
static void search_narrow(struct hash_search *search)
{
    const struct hash_response *own = &search->responses[0];
    const struct hash_response *theirs = &search->responses[1];

    /* Hashes are missing at the start of a log, so look for known ones further on. */
    if (own->is_missing || theirs->is_missing) {
        search->low = search->offset + 1;
    } else if (hashes_equal(own->hash, theirs->hash)) {
        search->low = search->offset + 1;
        search->equal_end = own->hash.end;
    } else {
        search->high = search->offset;
    }
}

static void search_query(struct replica *replica)
{
    struct hash_search *search = &replica->hash_search;

    search->offset = search->low + (search->high - search->low) / 2;
    search->asked_ns = replica_now_ns(replica);
    memset(search->responses, 0, sizeof search->responses);

    const struct consensus_repair query = {.subject = REPAIR_SUBJECT_HASH,
                                           .offset_end = search->offset};
    repair_send_request(replica, &replica->options.self, query);
    repair_send_request(replica, &search->follower, query);
}

bool log_hash_search_step(struct replica *replica)
{
    struct hash_search *search = &replica->hash_search;
    ASSERT(search->is_running);

    bool is_answered = search->responses[0].has_arrived && search->responses[1].has_arrived;
    if (is_answered) {
        search_narrow(search);
    } else if (search->offset >= 0) {
        /* The leader's periodic check brings it back here. */
        if (replica_now_ns(replica) < search->asked_ns + replica->consensus.timeout_ns) {
            return false;
        }
        search->high = search->low;
    }
    if (search->low < search->high) {
        search_query(replica);
        return false;
    }

    search->is_running = false;
    int32_t peer = consensus_find_member(&replica->consensus, &search->follower);
    if (peer == QUORUM_NO_MEMBER) {
        return false;
    }
    replica_dispatch(replica, (struct consensus_event){.kind = CONSENSUS_EVENT_DIVERGED,
                                                       .member = peer,
                                                       .epoch = search->epoch,
                                                       .offset_end = search->equal_end});
    return true;
}
