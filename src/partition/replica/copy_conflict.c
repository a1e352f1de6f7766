/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/replica/copy_conflict.h"

#include "partition/replica/internal.h"
#include "record/marker.h"

/* Return whether the batches in @msg cover all offsets of its range, so that it lacks no marker. */
static bool is_dense(const struct peer_msg *msg)
{
    int64_t next = msg->message.as.repair.offset;

    for (struct batch_iter iter = {.rest = msg->batches}; batch_iter_try_next(&iter);) {
        bool is_empty = iter.header.record_count == 0 && !batch_is_control(&iter.header);
        /* A placeholder also covers the internal entries before it. */
        int64_t first = iter.header.base_offset - MAX(batch_internal_count(iter.data.data) - 1, 0);
        if (first > next || is_empty) {
            return false;
        }
        next = batch_offset_end(&iter.header);
    }
    return next >= msg->message.as.repair.offset_end;
}

static bool is_from_txn_source(const struct copy_conflict *conflict, const struct peer_msg *msg)
{
    return node_id_equal(conflict->txn_source, msg->envelope.from.node) &&
           conflict->txn_rewrite_id == msg->message.as.repair.rewrite_id;
}

bool copy_conflict_may_lack_marker(const struct copy_conflict *conflict, const struct peer_msg *msg)
{
    if (!msg->message.as.repair.is_compacted || conflict->txn_source.value == 0 || is_dense(msg)) {
        return false;
    }
    return conflict->has_mixed_txns || !is_from_txn_source(conflict, msg);
}

static void note_txn_source(struct copy_conflict *conflict,
                            int32_t peer,
                            const struct peer_msg *msg)
{
    for (struct batch_iter iter = {.rest = msg->batches}; batch_iter_try_next(&iter);) {
        struct marker marker;
        bool is_marker = marker_read(iter.data, &iter.header, &marker);
        if (is_marker && marker.stable.raw >= conflict->txn_end) {
            /* All copied transactions have ended. */
            conflict->txn_source = (struct node_id){0};
            conflict->has_mixed_txns = false;
            conflict->txn_sources = 0;
        }
        if (is_marker || !batch_is_transactional(&iter.header)) { /* Compaction removes the flag. */
            continue;
        }
        conflict->txn_end = batch_offset_end(&iter.header);
        if (peer != QUORUM_NO_MEMBER) {
            conflict->txn_sources |= UINT32_C(1) << peer;
        }
        if (conflict->txn_source.value == 0) {
            conflict->txn_source = msg->envelope.from.node;
            conflict->txn_rewrite_id = msg->message.as.repair.rewrite_id;
        } else if (!is_from_txn_source(conflict, msg)) {
            conflict->has_mixed_txns = true;
        }
    }
}

void copy_conflict_on_accept(struct copy_conflict *conflict,
                             const struct replica *replica,
                             const struct peer_msg *msg)
{
    const struct consensus_repair *response = &msg->message.as.repair;
    int32_t peer = consensus_find_member(&replica->consensus, &msg->envelope.from);

    note_txn_source(conflict, peer, msg);
    if (peer == QUORUM_NO_MEMBER) {
        return;
    }
    struct copy_source *source = &conflict->sources[peer];
    source->rewrite_id = response->rewrite_id;
    if (source->cleaned_to == 0) {
        source->cleaned_to = INT64_MAX;
    }
    const struct compaction_marks marks = {.cleaned_to = response->cleaned_to};
    bool is_accepted = compaction_marks_accept(marks, response->offset, &source->cleaned_to);
    ASSERT(is_accepted);
}

void copy_conflict_on_refusal(struct copy_conflict *conflict,
                              const struct replica *replica,
                              const struct peer_msg *msg,
                              bool may_lack_marker)
{
    const struct consensus_repair *response = &msg->message.as.repair;
    const struct compaction_marks marks = {.purged_to =
                                               MIN(response->purged_to, response->offset_end)};
    int32_t peer = consensus_find_member(&replica->consensus, &msg->envelope.from);
    if (peer == QUORUM_NO_MEMBER) {
        return;
    }
    bool is_first = conflict->refused == 0;
    conflict->refused |= repair_responded_peers(replica, &msg->envelope.from);
    conflict->sources[peer].rewrite_id = response->rewrite_id;
    if (!is_first && peer != replica->consensus.peer) {
        return;
    }

    uint32_t obstacles = may_lack_marker ? conflict->txn_sources : 0;
    for (int32_t other = 0; other < replica->consensus.peer_count; other++) {
        int64_t cleaned_to = conflict->sources[other].cleaned_to;
        if (cleaned_to > 0 && !compaction_marks_accept(marks, response->offset, &cleaned_to)) {
            obstacles |= UINT32_C(1) << other;
        }
    }
    conflict->refused_peer = peer;
    conflict->obstacles = obstacles & ~(UINT32_C(1) << peer);
}

int32_t copy_conflict_leader(const struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;

    bool is_peer = consensus->leader >= 0 && consensus->leader < consensus->peer_count;
    return is_peer && !replica->damage_queue.wants_final_gaps ? consensus->leader
                                                              : QUORUM_NO_MEMBER;
}

void copy_conflict_exclude(const struct copy_conflict *conflict,
                           struct replica *replica,
                           int64_t offset,
                           int64_t offset_end)
{
    const struct consensus *consensus = &replica->consensus;
    ASSERT(conflict->refused != 0);

    bool is_obstacle =
        consensus->peer != QUORUM_NO_MEMBER && (conflict->obstacles >> consensus->peer & 1) != 0;
    uint32_t excluded = is_obstacle ? conflict->refused : conflict->obstacles;
    for (int32_t peer = 0; peer < consensus->peer_count; peer++) {
        struct follower_stream *stream = &replica->streams[peer];
        if ((excluded >> peer & 1) == 0 || peer == consensus->peer) {
            continue;
        }
        stream->excluded_end = MAX(is_obstacle ? offset_end : offset, stream->excluded_end);
        stream->excluded_rewrite_id = conflict->sources[peer].rewrite_id;
        replica->counts.exclusions++;
        replica->counts.last_excluded = consensus_peer(consensus, peer)->node;
    }
}

bool copy_conflict_is_excluded(const struct replica *replica, const struct peer_msg *msg)
{
    const struct consensus_repair *response = &msg->message.as.repair;
    int32_t peer = consensus_find_member(&replica->consensus, &msg->envelope.from);

    if (peer == QUORUM_NO_MEMBER || peer == copy_conflict_leader(replica)) {
        return false;
    }
    return response->offset < replica->streams[peer].excluded_end &&
           response->rewrite_id == replica->streams[peer].excluded_rewrite_id;
}

void copy_conflict_forget(struct replica *replica)
{
    for (int32_t peer = 0; peer < replica->consensus.peer_count; peer++) {
        replica->streams[peer].excluded_end = 0;
    }
    replica->has_copy_conflict = false;
}
