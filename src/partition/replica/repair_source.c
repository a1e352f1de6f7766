/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves the requests of replicas that repair their logs (repair.c) or copy whole segments
 * (install_segments.c).
 */
#include "base/checksum.h"
#include "partition/log/internal.h"
#include "partition/replica/internal.h"
#include "partition/replica/peer_read.h"
#include "quorum/commit.h"
#include "segment/chain.h"

/* Maximum response size, unless a single batch is larger. */
enum { RESPONSE_BYTES = 256 * 1024 };

static bool is_copy(const struct consensus_repair *body)
{
    return body->subject == REPAIR_SUBJECT_COPY;
}

static struct consensus_message repair_response_to(const struct replica *replica,
                                                   const struct consensus_message *request)
{
    struct consensus_message response = *request;

    response.kind = CONSENSUS_REPAIR_RESPONSE;
    response.promised_epoch = replica->consensus.promised_epoch_durable;
    response.config_end = replica->consensus.config_end;
    return response;
}

/* Send @message even if @to is not in this replica's configuration. The requester's own
 * configuration may be corrupt, so it may not know which nodes to ask. */
static void repair_respond(struct replica *replica,
                           const struct replica_id *to,
                           const struct consensus_message *message,
                           struct bytes payload)
{
    if (replica_is_self(replica, to)) {
        const struct peer_msg msg = {.envelope = replica->consensus.self,
                                     .message = *message,
                                     .batches = payload};
        repair_on_response(replica, &msg);
    } else {
        replica_send_to(replica, to, message, payload);
    }
}

struct peer_read *repair_source_add(struct replica *replica,
                                    const struct replica_id *to,
                                    const struct consensus_message *message,
                                    int64_t offset,
                                    int64_t offset_end)
{
    /* Serve one request per peer. An ignored requester retries or asks another peer. */
    int32_t count = 0;
    for (const struct peer_read *at = replica->repair_sources; at; at = at->next) {
        if (++count == CONSENSUS_PEERS_MAX || replica_id_equal(&at->to, to)) {
            return nullptr;
        }
    }
    struct peer_read *read = peer_read_create(replica, message, offset, offset_end, RESPONSE_BYTES);
    if (read) {
        read->to = *to;
        read->next = replica->repair_sources;
        replica->repair_sources = read;
    }
    return read;
}

/* Start @read for a repair request, unless the throttle delays it. The wait comes before the read,
 * so that a delayed response holds no buffer. */
static void start_or_delay_read(struct replica *replica, struct peer_read *read)
{
    if (is_copy(&read->message.as.repair) &&
        replica->copy_throttled_until_ns > replica_now_ns(replica)) {
        read->start_ns = replica->copy_throttled_until_ns;
        replica_schedule(replica); /* The next step sets the replica's timer. */
    } else {
        peer_read_start(read);
    }
}

/* Return whether the local batch at the start of @request is uncommitted, and not of the epoch in
 * which the requester's was committed. The leader cannot replace the local batch while its own is
 * damaged, and cannot confirm it either once it has forgotten that epoch. */
static bool has_other_batch(const struct replica *replica, const struct consensus_message *request)
{
    const struct epoch_table *epochs = &replica->consensus.epochs;
    const struct consensus_repair *wanted = &request->as.repair;

    if (wanted->offset < replica->partition->offset_committed ||
        wanted->offset >= epochs->offset_end) {
        return false;
    }
    if (!epoch_is_valid(wanted->boundary.epoch)) {
        /* The requester of a range verifies it by its hashes. */
        return wanted->subject != REPAIR_SUBJECT_RANGE;
    }
    return epochs_before(epochs, wanted->offset + 1) != wanted->boundary.epoch;
}

/* Respond to @request that this replica lacks the requested data. */
static void send_missing(struct replica *replica, const struct peer_msg *request)
{
    struct consensus_message response = repair_response_to(replica, &request->message);

    response.as.repair.is_missing = true;
    response.as.repair.boundary.offset = INT64_MAX; /* The gap's end, to 0.5.0. */
    repair_respond(replica, &request->envelope.from, &response, (struct bytes){0});
}

/* Return whether the log lacks the first batch that @request asks for. */
static bool lacks_batch(const struct replica *replica, const struct peer_msg *request)
{
    return request->message.as.repair.offset >= replica->partition->offset_end ||
           has_other_batch(replica, &request->message);
}

/* Handle @request, which is for a snapshot. Stay silent if there may soon be one. */
static void serve_snapshot(struct replica *replica, const struct peer_msg *request)
{
    bool is_committed = request->message.as.repair.offset < replica->partition->offset_committed;
    /* A requester without its configuration does not vote, so a commit may never come. */
    bool may_commit =
        request->message.config_end != QUORUM_END_UNKNOWN && !lacks_batch(replica, request);

    if (MUTANT(unknown_config_waits_forever)) {
        return;
    }
    if (is_committed && replica_may_snapshot(replica)) {
        const struct consensus_message response = repair_response_to(replica, &request->message);
        struct bytes_mut snapshot = {0};
        snapshot.data = replica_snapshot_encode(replica, true, &snapshot.count);
        if (snapshot.data) {
            repair_respond(replica, &request->envelope.from, &response,
                           (struct bytes){snapshot.data, snapshot.count});
            io_free(replica->partition->shard->io, snapshot.data);
        }
    } else if (!replica->build && (!replica_may_snapshot(replica) || !may_commit)) {
        send_missing(replica, request);
    }
}

/* Respond to @request, which is for a range, with a batch that is not known to be committed. The
 * requester verifies it against its own index (SEG-15). */
static void send_uncommitted(struct replica *replica, const struct peer_msg *request)
{
    const struct consensus_repair *wanted = &request->message.as.repair;
    struct consensus_message response = repair_response_to(replica, &request->message);

    struct bytes batches = cache_slice(&replica->partition->cached, wanted->offset,
                                       wanted->offset_end, &(struct cache_cursor){0});
    if (batches.count == 0 || batch_header_of(batches).base_offset != wanted->offset ||
        segment_batch_verify(batches, nullptr) != PYR_OK) {
        send_missing(replica, request);
        return;
    }
    response.as.repair.offset_end = batches_limit(&batches, 0); /* The next may be a lost batch. */
    replica_send_to(replica, &request->envelope.from, &response, batches);
}

/* Return whether a copy for a peer, which @wanted continues, would later meet a known gap. */
static bool is_copy_futile(const struct replica *replica, const struct consensus_repair *wanted)
{
    int64_t gap_offset = replica_damage(replica).gap_offset;

    return is_copy(wanted) && gap_offset >= wanted->offset && gap_offset < wanted->offset_end;
}

/* Handle @msg, which asks for a range or a copy. */
static void serve_request(struct replica *replica, const struct peer_msg *msg)
{
    const struct consensus_repair *wanted = &msg->message.as.repair;
    const struct replica_id *from = &msg->envelope.from;
    struct partition *partition = replica->partition;
    ASSERT(wanted->offset >= 0);

    bool is_deleted =
        wanted->offset < segment_log_boundary(partition->segments, partition->offset_start).offset;
    if (is_deleted || lacks_batch(replica, msg) || is_copy_futile(replica, wanted)) {
        send_missing(replica, msg);
        return;
    }
    /* The requester's damage may be what keeps this replica from learning of the commit. */
    if (!is_copy(wanted) && wanted->offset >= partition->offset_committed) {
        send_uncommitted(replica, msg);
        return;
    }
    int64_t end = MIN(wanted->offset_end, partition->offset_committed);
    if (end <= wanted->offset) {
        return;
    }
    /* Repair data is read only from segments, so a log that has no directory yet needs one. */
    inline_request_dir(partition);
    struct peer_read *read = repair_source_add(replica, from, &msg->message, wanted->offset, end);
    if (!read) {
        return;
    }
    struct compaction_marks marks = partition_compaction_marks(replica->partition, &read->log.view);
    read->message.as.repair.cleaned_to = marks.cleaned_to;
    read->message.as.repair.purged_to = marks.purged_to;
    read->message.as.repair.marker_span = marks.marker_span;
    start_or_delay_read(replica, read);
}

/* Respond to the @request of @to with @hash, or with `is_missing` if that is NULL. */
static void send_hash(struct replica *replica,
                      const struct replica_id *to,
                      const struct consensus_message *request,
                      const struct consensus_hash *hash)
{
    struct consensus_message response = repair_response_to(replica, request);

    response.as.repair.is_missing = !hash;
    if (hash) {
        response.as.repair.boundary =
            (struct consensus_boundary){.offset = hash->end, .digest = hash->value};
    }
    repair_respond(replica, to, &response, (struct bytes){0});
}

static void serve_hash(struct replica *replica, const struct peer_msg *msg)
{
    const struct replica_id *from = &msg->envelope.from;
    int64_t offset = msg->message.as.repair.offset_end;

    if (offset >= replica->partition->offset_written) {
        const struct consensus_hash hash = log_hash_in_cache(replica, offset);
        send_hash(replica, from, &msg->message, &hash);
        return;
    }
    struct peer_read *read = repair_source_add(replica, from, &msg->message, offset, INT64_MAX);
    if (read) {
        read->log.want.bytes_max = 1; /* The batch that holds the offset is enough. */
        peer_read_start(read);
    } else {
        send_hash(replica, from, &msg->message, nullptr);
    }
}

static void send_presence(struct replica *replica, const struct peer_msg *request)
{
    const struct consensus_message response = repair_response_to(replica, &request->message);

    repair_respond(replica, &request->envelope.from, &response, (struct bytes){0});
}

static void note_peer_is_damaged(struct replica *replica, const struct replica_id *from)
{
    int32_t peer = consensus_find_member(&replica->consensus, from);

    if (peer != QUORUM_NO_MEMBER) {
        replica->streams[peer].damaged_ns = replica_now_ns(replica);
    }
}

void repair_on_request(struct replica *replica, const struct peer_msg *msg)
{
    if (msg->envelope.from.node.value <= 0) {
        return;
    }
    switch (repair_subject(&msg->message.as.repair)) {
    case REPAIR_SUBJECT_RANGE:
    case REPAIR_SUBJECT_COPY:
        serve_request(replica, msg);
        break;
    case REPAIR_SUBJECT_SNAPSHOT:
        serve_snapshot(replica, msg);
        break;
    case REPAIR_SUBJECT_HASH:
        serve_hash(replica, msg);
        break;
    case REPAIR_SUBJECT_PROGRESS:
        compaction_on_progress(replica, msg);
        break;
    case REPAIR_SUBJECT_NOTICE:
        note_peer_is_damaged(replica, &msg->envelope.from);
        break;
    case REPAIR_SUBJECT_PRESENCE:
        send_presence(replica, msg);
        break;
    case REPAIR_SUBJECT_INVALID:
        break;
    }
}

/* Send the data that @read has returned for a repair request. */
static void repair_send_response(struct replica *replica, const struct peer_read *read)
{
    const struct segment_run *run = &read->log.reader.run;
    struct peer_msg msg = {.message = repair_response_to(replica, &read->message),
                           .batches = run->data};
    struct consensus_repair *response = &msg.message.as.repair;

    bool is_damaged = read->log.err == PYR_ERR_CORRUPT || read->log.err == PYR_ERR_IO;
    if (is_damaged && !segment_view_is_stale(&read->log.view)) {
        send_missing(replica,
                     &(struct peer_msg){.envelope.from = read->to, .message = read->message});
        return;
    }
    response->is_compacted = read->log.view.info.is_cleaned;
    if (response->is_compacted && !is_copy(response)) {
        msg.batches = (struct bytes){0};
    } else if (read->log.err != PYR_OK || (run->data.count == 0 && !response->is_compacted)) {
        return;
    } else if (run->offset_next > response->offset && run->offset_next < response->offset_end) {
        /* The read stopped before the end of the requested range, so report where it stopped. */
        response->offset_end = run->offset_next;
    }
    const struct segment_info *info = &read->log.view.info;
    response->boundary = (struct consensus_boundary){.offset = info->end.offset,
                                                     .internal_count = info->end.internal_count,
                                                     .digest = info->history_digest,
                                                     .clock_ms = info->end.clock_ms,
                                                     .epoch = info->end.epoch};
    response->internal_count = run->internal_count;
    response->checksum = is_copy(response) ? checksum_crc32c(0, msg.batches) : 0;
    if (is_copy(response) && msg.batches.count > 0) {
        replica->copy_throttled_until_ns = throttle_schedule(
            &replica->partition->shard->throttle, msg.batches.count, replica_now_ns(replica));
    }
    repair_respond(replica, &read->to, &msg.message, msg.batches);
}

/* If @read is for a range and has met damage, start it again, and return true. The first batches
 * may be intact. A read that passes damage cannot verify the segment's running hash, but the
 * requester verifies the batches against its own index. */
static bool reread_around_damage(struct peer_read *read)
{
    struct segment_view *view = &read->log.view;
    bool is_damaged = read->log.err == PYR_ERR_CORRUPT || read->log.err == PYR_ERR_IO;

    if (!repair_is_about(&read->message, REPAIR_SUBJECT_RANGE) || !is_damaged ||
        view->passes_gaps) {
        return false;
    }
    view->passes_gaps = true;
    view->has_gaps = true; /* Parts of the index may be unreadable too. */
    read->is_done = false;
    peer_read_start(read);
    return true;
}

void repair_source_step(struct replica *replica)
{
    for (struct peer_read **link = &replica->repair_sources; *link;) {
        struct peer_read *read = *link;
        if (read->start_ns > 0 && read->start_ns <= replica_now_ns(replica)) {
            read->start_ns = 0;
            peer_read_start(read);
        }
        if (!read->is_done || reread_around_damage(read)) {
            link = &read->next;
            continue;
        }
        *link = read->next;
        struct consensus_hash hash;
        if (repair_is_about(&read->message, REPAIR_SUBJECT_HASH)) {
            send_hash(replica, &read->to, &read->message,
                      log_hash_before_read(read, &hash) ? &hash : nullptr);
        } else if (read->message.kind == CONSENSUS_REPAIR) {
            repair_send_response(replica, read);
        } else {
            observer_on_read(replica, read);
        }
        peer_read_free(read);
    }
}
