/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a reserve of free disk space, so that a node whose disk is "full" still serves reads,
 * commits group offsets, holds elections and deletes data. As the free space falls below
 *
 *     3 x the reserve   the disk is "tight": tiered topics delete their uploaded segments
 *     2 x the reserve   the controller purges deleted topics, and retention waits for no follower;
 *                       if limits.disk_policy says so, the oldest records go (disk_trim.h)
 *     the reserve       the node refuses produces, compacts early, and gives up its leaderships
 *     1/2 of it         keys cannot be deleted, and followers stop copying user records
 *     1/4 of it         the node shrinks the file `ballast`, which it has allocated for this case
 *
 * The disk is also tight if less than an eighth of it is free. If limits.disk_policy deletes
 * records, the first two thresholds are raised as far as is needed to fit the snapshot of the
 * largest table.
 *
 * The free space is that of the file system, or the setting limits.disk minus the size of the data
 * directory, if that is less. A WAL directory does not count. Its device needs no reserve, because
 * the WAL reuses its files, and keeps them short if space is scarce.
 *
 * Shard 0 measures the free space in a background job. Each shard subtracts what it has appended
 * since, and data that is still in a write cache counts as written. Nodes report their state in
 * LEADERS messages, so a leader also refuses a produce that too few followers could store.
 *
 * Threads: each shard calls these functions on its own thread. See
 * docs/internals/node.md.
 */
#pragma once

#include <stdatomic.h>

#include "node/data/disk_monitor.h"

struct hosted_partition;
struct produce_op;
struct wire_message;

/* How full a node's disk is. These values are part of the peer protocol. A node keeps a reserve of
 * free space: DISK_FULL means that it is using that reserve, and DISK_EXHAUSTED that less than half
 * of the reserve is left. */
enum disk_state : uint8_t { DISK_OK = 0, DISK_LOW = 1, DISK_FULL = 2, DISK_EXHAUSTED = 3 };

/* A flag that is added to a disk_state if the disk is low, or close to becoming low. */
enum { DISK_TIGHT = 4 };

/* The free space of a node's disk. All shards of the node share it. */
struct disk_space {
    int64_t reserve_bytes;
    /* The disk space that the node may use: the size of the file system, or the setting limits.disk
     * if that is smaller. 0 if unknown. */
    uint64_t total_bytes;
    bool is_limited; /* The setting limits.disk is smaller than the file system. */

    /* Running totals since the process started: the bytes appended to the in-memory write caches,
     * and (in the next field) the bytes flushed from them to disk. */
    _Atomic int64_t appended_bytes;
    _Atomic int64_t flushed_bytes;
    /* The value of the counter `appended_bytes` at which the disk will have no free space left. */
    _Atomic int64_t limit_bytes;
    /* The value of the counter `appended_bytes` at which the data directory will reach the size
     * limit limits.disk. Unlike `limit_bytes`, this ignores the free space of the file system. */
    _Atomic int64_t budget_limit_bytes;
    _Atomic int64_t
        snapshot_bytes; /* The space that limits.disk_policy keeps free for snapshots. */
    /* The free space on the device of the WAL directory. At least 1, or 0 if there is no WAL
     * directory. */
    _Atomic uint64_t wal_spare_bytes;
    _Atomic bool frees_late; /* As in struct io_space. */
    _Atomic int64_t free_inodes;
    _Atomic int64_t total_inodes;
    /* How long it took to add up the sizes of the files in the data directory the last time. */
    _Atomic uint64_t walk_ns;
    /* The number of shards whose writes are failing for lack of disk space. */
    _Atomic int32_t failing_count;
    /* For each node id: that node's enum disk_state, possibly combined with the flag DISK_TIGHT. */
    _Atomic uint8_t states[EPOCH_NODES];

    /* Only shard 0 uses the fields from here on. While `job`, the background job that measures the
     * disk, is running, only that job may access `ballast_bytes` and `measured_bytes`. */
    struct io_job job;
    int64_t ballast_bytes;
    int64_t measured_bytes; /* The free space at the last measurement. */
    bool is_measuring;
    uint64_t measure_ns; /* When the next measurement is due. */
    uint64_t full_since_ns;
    struct disk_monitor monitor;
};

#define DISK_ADVICE "delete or trim topics, delete keys, or add disk space; see `pyralog why`"

/** Initialize @space for a file system of @volume_bytes, which is 0 if unknown. @limit_bytes and
 * @reserve_bytes are the settings limits.disk and storage.reserve_bytes. */
void disk_space_configure(struct disk_space *space,
                          uint64_t volume_bytes,
                          int64_t limit_bytes,
                          int64_t reserve_bytes);

/** Measure the free disk space before a shard is opened. Return the free bytes beyond the reserve,
 * but at least 1. Blocks. */
uint64_t disk_space_open(struct broker_shard *broker);

/** Wait for the background jobs that measure the disk or save its usage history. Blocks. */
void disk_space_close(struct broker_shard *broker);

/** Subtract the shard's recent appends from the node's free disk space, and tell the shard's
 * storage engine how much is left. On shard 0, also update the node's disk state and start a
 * measurement if one is due. */
void disk_space_step(struct broker_shard *broker);

/** Return the free disk space, minus the data in the write caches that has yet to be written. */
int64_t disk_space_free_bytes(const struct disk_space *space);

/** Return the amount of free space below which the disk's state is DISK_LOW. */
int64_t disk_space_low_bytes(const struct disk_space *space);

/** Return the free space at which a full node accepts produces again. */
int64_t disk_space_resume_bytes(const struct disk_space *space);

/** Return the last known state of the disk of @node, which may be this node. Reports an
 * exhausted disk as DISK_FULL. */
enum disk_state disk_space_state(const struct broker_shard *broker, struct node_id node);

/** Return how long this node's disk has been full, or 0. Always 0 except on shard 0. */
uint64_t disk_space_full_ns(const struct broker_shard *broker);

/** Return a live node whose disk is low or full, or node 0 if there is none. */
struct node_id disk_space_find_low_node(const struct broker_shard *broker);

/** Return a bit mask of the other voters of @hosted that are alive and whose disk is not full. */
uint32_t disk_space_voters(const struct hosted_partition *hosted);

/** Fail with PYR_ERR_DISK_FULL if the leader @hosted must refuse the records of @produce, because
 * its own disk is full or too many of its followers' disks are. */
enum pyr_err disk_space_check_produce(const struct hosted_partition *hosted,
                                      const struct produce_op *produce,
                                      struct pyr_error *reterr);

/** Return whether the follower @hosted must drop the untrusted replication @message, because
 * storing its records would use up the reserve of free disk space. */
bool disk_space_rejects(struct hosted_partition *hosted, const struct wire_message *message);
