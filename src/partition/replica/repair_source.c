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

/* Maximum response size, unless a single batch is larger. */
enum { RESPONSE_BYTES = 256 * 1024 };

/* If the request @msg is for a configuration whose batches are gone here, send a snapshot instead
 * and return true. */
static bool send_snapshot_for_config(struct replica *replica, const struct peer_msg *msg)
{
    struct partition *partition = replica->partition;
    const struct consensus_repair *wanted = &msg->message.as.repair;

    /* A repair request for an empty range is a request for a snapshot. */
    bool is_gone = wanted->offset_end == wanted->offset ||
                   wanted->offset < replica->consensus.log_start.end ||
                   wanted->offset < segment_log_cleaned_end(partition->segments);
    bool is_asked = msg->message.config_end == QUORUM_END_UNKNOWN && is_gone && !wanted->is_copy;
    if (!is_asked || !replica->state.is_known || MUTANT(unknown_config_waits_forever)) {
        return false;
    }
    size_t count = 0;
    uint8_t *data = replica_snapshot_encode(replica, true, &count);
    if (data) {
        struct consensus_message message = msg->message;
        message.kind = CONSENSUS_REPAIR_RESPONSE;
        message.promised_epoch = replica->consensus.promised_epoch_durable;
        message.config_end = replica->consensus.config_end;
        message.as.repair.offset_end = wanted->offset;
        replica_send_to(replica, &msg->envelope.from, &message, (struct bytes){data, count});
        io_free(partition->shard->io, data);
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
            return NULL;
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

void repair_on_request(struct replica *replica, const struct peer_msg *msg)
{
    const struct consensus_repair *wanted = &msg->message.as.repair;

    if (wanted->offset == REPAIR_NOTICE_OFFSET) {
        int32_t peer = consensus_find_member(&replica->consensus, &msg->envelope.from);
        if (peer != QUORUM_NO_MEMBER) {
            replica->streams[peer].damaged_ns = replica_now_ns(replica);
        }
        return;
    }
    bool is_valid = wanted->offset >= 0 && wanted->offset_end > wanted->offset &&
                    wanted->offset_end <= replica->partition->offset_committed;
    if (wanted->offset >= 0 && send_snapshot_for_config(replica, msg)) {
        return;
    }
    if (!is_valid) {
        return;
    }
    inline_request_dir(replica->partition); /* Repairs are served from segments only. */
    struct peer_read *read = repair_source_add(replica, &msg->envelope.from, &msg->message,
                                               wanted->offset, wanted->offset_end);
    if (!read) {
        return;
    }
    struct compaction_marks marks = partition_compaction_marks(replica->partition, &read->log.view);
    read->message.as.repair.cleaned_to = marks.cleaned_to;
    read->message.as.repair.purged_to = marks.purged_to;
    read->message.as.repair.marker_span = marks.marker_span;
    peer_read_start(read);
}

/* Send the data that @read has returned for a repair request. */
static void repair_send_response(struct replica *replica, const struct peer_read *read)
{
    const struct segment_run *run = &read->log.reader.run;
    struct peer_msg msg = {.message = read->message, .batches = run->data};
    struct consensus_repair *response = &msg.message.as.repair;

    msg.message.kind = CONSENSUS_REPAIR_RESPONSE;
    msg.message.promised_epoch = replica->consensus.promised_epoch_durable;
    msg.message.config_end = replica->consensus.config_end;
    response->is_compacted = read->log.view.info.is_cleaned;
    if (response->is_compacted && !response->is_copy) {
        msg.batches = (struct bytes){0};
    } else if (read->log.err != PYR_OK || (run->data.count == 0 && !response->is_compacted)) {
        return;
    } else if (run->offset_next > response->offset && run->offset_next < response->offset_end) {
        /* The read stopped before the end of the requested range, so report where it stopped. */
        response->offset_end = run->offset_next;
    }
    response->internal_count = run->internal_count;
    response->checksum = response->is_copy ? checksum_crc32c(0, msg.batches) : 0;
    /* Respond even if the requester is not in this replica's configuration. The requester's own
     * configuration may be corrupt, so it may not know which nodes to ask. */
    if (replica_is_self(replica, &read->to)) {
        install_on_batches(replica, &msg);
    } else {
        replica_send_to(replica, &read->to, &msg.message, msg.batches);
    }
}

/* Return whether the batches that @read fetched for a peer's repair request may be sent now. */
static bool source_is_ready(struct replica *replica, struct peer_read *read)
{
    struct partition *partition = replica->partition;
    if (read->message.kind != CONSENSUS_REPAIR || !read->message.as.repair.is_copy) {
        return true;
    }
    bool is_damaged = read->log.err == PYR_ERR_CORRUPT || read->log.err == PYR_ERR_IO;
    if (is_damaged && read->log.want.bytes_max > 1) {
        /* The read hit corrupt data. Retry with only the first batch, which may be intact. The
         * requester may be unable to get that batch elsewhere, because the other replicas may be
         * damaged near this offset too. */
        read->log.want.bytes_max = 1;
        read->is_done = false;
        peer_read_start(read);
        return false;
    }
    if (read->send_ns == 0 && read->log.reader.run.data.count > 0) {
        read->send_ns = throttle_schedule(&partition->shard->throttle,
                                          read->log.reader.run.data.count, replica_now_ns(replica));
    }
    return read->send_ns <= replica_now_ns(replica);
}

void repair_source_step(struct replica *replica)
{
    for (struct peer_read **link = &replica->repair_sources; *link;) {
        struct peer_read *read = *link;
        if (!read->is_done || !source_is_ready(replica, read)) {
            link = &read->next;
            continue;
        }
        *link = read->next;
        if (read->message.kind == CONSENSUS_REPAIR) {
            repair_send_response(replica, read);
        } else {
            observer_on_read(replica, read);
        }
        peer_read_free(read);
    }
}
