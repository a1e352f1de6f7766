/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Persists the positions that peers have acknowledged, to detect a rolled-back disk.
 *
 * Each replica remembers the log position that each peer has acknowledged to it. A peer that
 * restarts asks for that position (replication/rollback_check.c). If the peer's log now ends before
 * that position, its disk has lost writes. To survive a cluster-wide power failure, the positions
 * are saved in every checkpoint, and in each WAL entry that records the commit offset
 * (commit_write_entry).
 *
 * A saved position can be a second or two old, which is recent enough to detect a disk restored
 * from a backup. To cover the loss of newer writes, the restarted peer also compares its log end
 * with those of the other replicas (`highest_peer_log` in replication/rollback_check.c).
 *
 * The positions are valid only under the configuration in which they were saved, because a replica
 * may since have been removed, wiped and added again.
 *
 * Encoding: the configuration's end offset (8 bytes), then for each peer: node id (4), the highest
 * epoch it has entered (4), end offset (8), the id of its data directory (16).
 */
#include "base/endian.h"
#include "partition/replica/internal.h"

enum {
    ACKS_HEAD_BYTES = 8,
    ACKS_ROW_BYTES = 32,
    PEER_ACKS_BYTES_MAX = ACKS_HEAD_BYTES + CONSENSUS_PEERS_MAX * ACKS_ROW_BYTES,
};

void peer_acks_store(struct partition *partition, struct bytes peer_acks)
{
    ASSERT(partition->peer_acks || partition->peer_acks_bytes == 0);
    ASSERT(peer_acks.count == 0 || peer_acks.data != partition->peer_acks);

    if (peer_acks.count != partition->peer_acks_bytes) {
        struct io *io = partition->shard->io;
        io_free(io, partition->peer_acks);
        bool is_ours = peer_acks.count > 0 && peer_acks.count <= PEER_ACKS_BYTES_MAX;
        partition->peer_acks = is_ours ? io_alloc(io, peer_acks.count, 1) : nullptr;
        partition->peer_acks_bytes = partition->peer_acks ? (uint32_t)peer_acks.count : 0;
    }
    /* A failed allocation is tolerable: the saved positions only help a restarted peer to detect
     * that its disk has lost writes. */
    if (partition->peer_acks_bytes > 0) {
        memcpy(partition->peer_acks, peer_acks.data, partition->peer_acks_bytes);
    }
}

void peer_acks_collect(struct replica *replica)
{
    struct partition *partition = replica->partition;
    ASSERT(partition->peer_acks || partition->peer_acks_bytes == 0);

    if (replica->is_config_unknown) {
        /* Keep the previously saved record of what each peer has acknowledged; it is still
         * valid. */
        return;
    }
    const struct consensus *consensus = &replica->consensus;
    uint8_t peer_acks[PEER_ACKS_BYTES_MAX];
    size_t bytes = ACKS_HEAD_BYTES;
    put_le64(peer_acks, (uint64_t)consensus->config_end);
    for (int32_t peer = 0; peer < consensus->peer_count; peer++) {
        struct quorum_position seen = consensus_peer_reported(consensus, peer);
        if (seen.epoch == EPOCH_NONE || peer == consensus->peer) {
            continue;
        }
        const struct replica_id *peer_id = consensus_peer(consensus, peer);
        uint8_t *row = peer_acks + bytes;
        put_le32(row, (uint32_t)peer_id->node.value);
        put_le32(row + 4, (uint32_t)seen.epoch);
        put_le64(row + 8, (uint64_t)seen.end);
        memcpy(row + 16, peer_id->storage.value, sizeof peer_id->storage.value);
        bytes += ACKS_ROW_BYTES;
    }
    ASSERT(bytes <= sizeof peer_acks);
    peer_acks_store(partition, (struct bytes){peer_acks, bytes});
}

void peer_acks_restore(struct replica *replica)
{
    const struct partition *partition = replica->partition;
    struct consensus *consensus = &replica->consensus;
    bool is_ours = partition->peer_acks_bytes >= ACKS_HEAD_BYTES &&
                   (int64_t)get_le64(partition->peer_acks) == consensus->config_end;
    ASSERT(!replica->is_config_unknown);
    ASSERT(partition->peer_acks_bytes <= PEER_ACKS_BYTES_MAX);

    if (!is_ours || MUTANT(peer_acks_not_persisted)) {
        return;
    }
    for (size_t at = ACKS_HEAD_BYTES; at + ACKS_ROW_BYTES <= partition->peer_acks_bytes;
         at += ACKS_ROW_BYTES) {
        const uint8_t *row = partition->peer_acks + at;
        struct replica_id peer_id = {.node = {(int32_t)get_le32(row)}};
        memcpy(peer_id.storage.value, row + 16, sizeof peer_id.storage.value);
        struct quorum_position seen = {(int32_t)get_le32(row + 4), (int64_t)get_le64(row + 8)};
        consensus_restore_peer_report(consensus, &peer_id, seen);
    }
}
