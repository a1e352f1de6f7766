/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/replica/copy_conflict.h"

#include "partition/replica/internal.h"

void copy_conflict_on_accept(struct copy_conflict *conflict,
                             const struct replica *replica,
                             const struct peer_msg *msg)
{
    const struct consensus_repair *response = &msg->message.as.repair;
    int32_t peer = consensus_find_member(&replica->consensus, &msg->envelope.from);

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
    return is_peer ? consensus->leader : QUORUM_NO_MEMBER;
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
