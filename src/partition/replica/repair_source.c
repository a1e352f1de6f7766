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

/* If the replica @to sent its repair @request because damage has made its membership configuration
 * unreadable, answer with a snapshot, which contains the configuration, and return true. */
static bool send_snapshot_for_config(struct replica *replica,
                                     const struct replica_id *to,
                                     const struct consensus_message *request)
{
    bool is_asked = request->config_end == QUORUM_END_UNKNOWN && !is_copy(&request->as.repair) &&
                    !replica_is_self(replica, to);
    if (!is_asked || !replica_may_snapshot(replica) || MUTANT(unknown_config_waits_forever)) {
        return false;
    }
    size_t count = 0;
    uint8_t *data = replica_snapshot_encode(replica, true, &count);
    if (data) {
        struct consensus_message message = repair_response_to(replica, request);
        message.as.repair.subject = REPAIR_SUBJECT_SNAPSHOT;
        message.as.repair.offset_end = message.as.repair.offset;
        replica_send_to(replica, to, &message, (struct bytes){data, count});
        io_free(replica->partition->shard->io, data);
    }
    return true;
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
        /* Without its configuration, the requester may not know that the batch is committed. */
        return request->config_end != QUORUM_END_UNKNOWN;
    }
    return epochs_before(epochs, wanted->offset + 1) != wanted->boundary.epoch;
}

/* Respond to @request that this replica has none of the requested data before @end. */
static void send_missing_before(struct replica *replica,
                                const struct peer_msg *request,
                                struct digest_entry end)
{
    struct consensus_message response = repair_response_to(replica, &request->message);

    response.as.repair.is_missing = true;
    response.as.repair.boundary.offset = end.offset;
    response.as.repair.boundary.internal_count = end.internal_count;
    replica_send_to(replica, &request->envelope.from, &response, (struct bytes){0});
}

static void send_missing(struct replica *replica, const struct peer_msg *request)
{
    send_missing_before(replica, request, (struct digest_entry){.offset = INT64_MAX});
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

/* Handle @msg, which asks for a range, a copy or a snapshot. */
static void serve_request(struct replica *replica, const struct peer_msg *msg)
{
    const struct consensus_repair *wanted = &msg->message.as.repair;
    const struct replica_id *from = &msg->envelope.from;
    struct partition *partition = replica->partition;
    ASSERT(wanted->offset >= 0);

    bool wants_snapshot = repair_subject(wanted) == REPAIR_SUBJECT_SNAPSHOT;
    bool is_gone = wanted->offset < replica->consensus.log_start.end ||
                   wanted->offset < segment_log_cleaned_end(partition->segments);
    bool offers_snapshot =
        is_gone || (wants_snapshot && wanted->offset < partition->offset_committed);
    bool has_sent = offers_snapshot && send_snapshot_for_config(replica, from, &msg->message);
    /* A snapshot that ends before the requester's damage is of no use to it (BLD-1). */
    if (has_sent && wanted->offset_end <= partition->offset_committed) {
        return;
    }
    /* A requester that cannot build its state does not know where the log starts now. Without an
     * answer, it would wait for a deleted batch forever. A build may still yield a snapshot. */
    const struct digest_entry first =
        segment_log_boundary(partition->segments, partition->offset_start);
    bool may_skip = is_copy(wanted) || wanted->offset_end <= first.offset ||
                    msg->message.config_end == QUORUM_END_UNKNOWN;
    if (may_skip && wanted->offset < first.offset && !wants_snapshot && !replica->build) {
        send_missing_before(replica, msg, first);
        return;
    }
    bool lacks_batch =
        wanted->offset >= partition->offset_end || has_other_batch(replica, &msg->message);
    if (lacks_batch || (wants_snapshot && !replica->build)) {
        send_missing(replica, msg);
        return;
    }
    /* A requester that lacks its configuration does not vote, so this replica may be unable to
     * commit anything until it has responded. */
    bool is_urgent = msg->message.config_end == QUORUM_END_UNKNOWN &&
                     repair_subject(wanted) == REPAIR_SUBJECT_RANGE;
    if (is_urgent && wanted->offset >= partition->offset_committed) {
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
    read->message.as.repair.rewrite_id =
        replica->consensus.self.boot_id + segment_log_rewrite_id(partition->segments);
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
    case REPAIR_SUBJECT_SNAPSHOT:
        serve_request(replica, msg);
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
    case REPAIR_SUBJECT_REWRITE:
        repair_on_peer_rewrite(replica);
        break;
    case REPAIR_SUBJECT_INVALID:
        break;
    }
}

/* The leader waits for the gap at @offset to become final. It may be newer than the last count of
 * this replica's lost records. */
static void note_returnable_gap(struct replica *replica, int64_t offset)
{
    struct segment_damage *marks = segment_damage_at(replica->partition->segments, offset);

    if (marks && marks->has_gaps) {
        marks->loss.may_return = true;
        damage_queue_make_gaps_final(replica);
    }
}

/* Send the data that @read has returned for a repair request. */
static void repair_send_response(struct replica *replica, const struct peer_read *read)
{
    const struct segment_run *run = &read->log.reader.run;
    struct peer_msg msg = {.message = repair_response_to(replica, &read->message),
                           .batches = run->data};
    struct consensus_repair *response = &msg.message.as.repair;

    bool is_damaged = read->log.err == PYR_ERR_CORRUPT && !segment_view_is_stale(&read->log.view);
    if (is_damaged) {
        /* The requested batches are corrupt here too, so send a snapshot if the requester can use
         * one. This replica may have built its state before the corruption occurred. Its snapshot
         * would then include the effects of the corrupt batches, which the requester cannot
         * rebuild. */
        (void)send_snapshot_for_config(replica, &read->to, &read->message);
        response->is_missing = true;
        response->may_return = !run->is_gap_final;
        response->is_given_up = read->log.view.has_gaps && loss_offered_end(replica) > 0;
        if (response->may_return && response->wants_final_gaps) {
            note_returnable_gap(replica, response->offset);
        }
        response->boundary = (struct consensus_boundary){.offset = run->gap_end,
                                                         .internal_count = run->internal_count};
        repair_respond(replica, &read->to, &msg.message, (struct bytes){0});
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

/* Let reads of @view return the intact batches, even if parts of the index are unreadable too. */
static void pass_damage(struct segment_view *view)
{
    view->passes_gaps = true;
    view->has_gaps = true;
}

/* Return whether the batches that @read fetched for a peer's repair request may be sent now. */
static bool source_is_ready(struct replica *replica, struct peer_read *read)
{
    if (read->message.kind != CONSENSUS_REPAIR ||
        repair_is_about(&read->message, REPAIR_SUBJECT_HASH)) {
        return true;
    }
    bool is_damaged = read->log.err == PYR_ERR_CORRUPT || read->log.err == PYR_ERR_IO;
    if (!is_copy(&read->message.as.repair)) {
        if (is_damaged && !read->log.view.passes_gaps) {
            /* Read again, skipping the damage, because the first batches may be intact. Such a read
             * cannot verify the segment's running hash, but the requester verifies the batches
             * against its own index. */
            pass_damage(&read->log.view);
            read->is_done = false;
            peer_read_start(read);
        }
        return read->is_done;
    }
    if (is_damaged && read->log.want.bytes_max > 1) {
        /* The read hit corrupt data. Retry with only the first batch, which may be intact. The
         * requester may be unable to get that batch elsewhere, because the other replicas may be
         * damaged near this offset too. */
        read->log.want.bytes_max = 1;
        /* Batches next to damage cannot be verified against the segment's running hash, so allow
         * reading them only as a last resort. */
        if (replica->has_repair_failed || segment_is_reconstructed(&read->log.view.info)) {
            pass_damage(&read->log.view);
        }
        read->is_done = false;
        peer_read_start(read);
        return false;
    }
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
        if (!read->is_done || !source_is_ready(replica, read)) {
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
