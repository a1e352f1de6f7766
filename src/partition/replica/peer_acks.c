/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Persists the positions that peers have acknowledged, to detect a rolled-back disk.
 *
 * At startup a replica asks its peers what it had acknowledged to them
 * (replication/rollback_check.c). If they kept that only in memory, a cluster-wide power failure
 * would hide one disk's lost writes. The positions are added to the WAL commit entry that
 * accompanies a flush, at most once a second per log (commit_note), and to checkpoints.
 *
 * The saved positions can be a second or two old. That detects a restored backup or a larger loss;
 * more recent losses are detected from the peers' own logs (see `furthest` in
 * replication/rollback_check.c).
 *
 * The positions are valid only under the configuration in which they were saved, because a replica
 * may since have been removed, wiped and added again.
 *
 * Encoding: the configuration's end offset (8 bytes), then for each peer: node id (4), promised
 * epoch (4), end offset (8), storage id (16).
 */
#include "base/endian.h"
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"

enum {
    HEAD_BYTES = 8,
    ROW_BYTES = 32,
    HEARD_BYTES_MAX = HEAD_BYTES + REPLICA_PEERS_MAX * ROW_BYTES,
};

void heard_keep(struct partition *partition, struct bytes heard)
{
    ASSERT(partition->heard || partition->heard_bytes == 0);
    ASSERT(heard.count == 0 || heard.data != partition->heard);

    if (heard.count != partition->heard_bytes) {
        struct io *io = partition->shard->io;
        io_free(io, partition->heard);
        bool is_ours = heard.count > 0 && heard.count <= HEARD_BYTES_MAX;
        partition->heard = is_ours ? io_alloc(io, heard.count, 1) : NULL;
        partition->heard_bytes = partition->heard ? (uint32_t)heard.count : 0;
    }
    /* The data is advisory, so running out of memory is harmless. */
    if (partition->heard_bytes > 0) {
        memcpy(partition->heard, heard.data, partition->heard_bytes);
    }
}

void heard_gather(struct member *member)
{
    struct partition *partition = member->partition;
    ASSERT(partition->is_replicated);
    ASSERT(partition->heard || partition->heard_bytes == 0);

    if (member->is_blind) {
        return; /* The saved positions are still valid. */
    }
    const struct replica *replica = &member->replica;
    uint8_t heard[HEARD_BYTES_MAX];
    size_t bytes = HEAD_BYTES;
    put_le64(heard, (uint64_t)replica->config_end);
    for (int32_t peer = 0; peer < replica->peer_count; peer++) {
        struct quorum_position seen = replica_told(replica, peer);
        if (seen.epoch == EPOCH_NONE || peer == replica->peer) {
            continue;
        }
        const struct quorum_member *who = replica_peer(replica, peer);
        uint8_t *row = heard + bytes;
        put_le32(row, (uint32_t)who->node.value);
        put_le32(row + 4, (uint32_t)seen.epoch);
        put_le64(row + 8, (uint64_t)seen.end);
        memcpy(row + 16, who->storage.value, sizeof who->storage.value);
        bytes += ROW_BYTES;
    }
    ASSERT(bytes <= sizeof heard);
    heard_keep(partition, (struct bytes){heard, bytes});
}

void heard_tell(struct member *member)
{
    const struct partition *partition = member->partition;
    struct replica *replica = &member->replica;
    bool is_ours = partition->heard_bytes >= HEAD_BYTES &&
                   (int64_t)get_le64(partition->heard) == replica->config_end;
    ASSERT(!member->is_blind);
    ASSERT(partition->heard_bytes <= HEARD_BYTES_MAX);

    if (!is_ours || MUTANT(heard_in_memory_only)) {
        return;
    }
    for (size_t at = HEAD_BYTES; at + ROW_BYTES <= partition->heard_bytes; at += ROW_BYTES) {
        const uint8_t *row = partition->heard + at;
        struct quorum_member who = {.node = {(int32_t)get_le32(row)}};
        memcpy(who.storage.value, row + 16, sizeof who.storage.value);
        struct quorum_position seen = {(int32_t)get_le32(row + 4), (int64_t)get_le64(row + 8)};
        replica_remember(replica, &who, seen);
    }
}
