/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Node ids and storage ids.
 *
 * The operator configures the node id. The storage id is generated randomly when the data directory
 * is created, so a node that returns with a wiped or replaced disk is not mistaken for the voter
 * that it was.
 *
 * The same applies to a partition that is removed from a node and later assigned to it again. Each
 * assignment has an assignment epoch, starting at 0, which is XORed into the last four bytes of the
 * storage id to identify the replica.
 */
#pragma once

#include <stdint.h>
#include <string.h>

#define STORAGE_ID_BYTES 16

/* From 1 to EPOCH_NODES - 1 (base/limits.h); 0 means no node. */
struct node_id {
    int32_t value;
};

/* All zeros means unset. */
struct storage_id {
    uint8_t value[STORAGE_ID_BYTES];
};

/** Return whether @left and @right are the same node. */
static inline bool node_id_equal(struct node_id left, struct node_id right)
{
    return left.value == right.value;
}

/** Return whether the storage ids @left and @right are equal. */
static inline bool storage_id_equal(const struct storage_id *left, const struct storage_id *right)
{
    return memcmp(left->value, right->value, STORAGE_ID_BYTES) == 0;
}

/** Return whether @id is nonzero. */
static inline bool storage_id_is_set(const struct storage_id *id)
{
    static const struct storage_id none = {{0}};
    return !storage_id_equal(id, &none);
}

/* A storage id identifies one replica. This many leading bytes identify its disk; the rest change
 * each time the partition is assigned to the node again. */
#define STORAGE_ID_DISK_BYTES 12

/* A partition that has lost all of its replicas can get a new, empty log. The assignment epochs of
 * that log begin at the next multiple of this number (metadata/lost_partition.h). */
#define ASSIGNMENTS_PER_LOG (UINT32_C(1) << 16)

/** Return the assignment epoch with which the log of a replica with @assignment_epoch was created.
 * That is 0 unless the partition was recreated. */
static inline uint32_t assignment_epoch_of_creation(uint32_t assignment_epoch)
{
    return assignment_epoch - (assignment_epoch % ASSIGNMENTS_PER_LOG);
}

/** Return the storage id of a replica: the disk's id @disk, combined with @assignment_epoch, which
 * tells apart successive assignments of a partition to the same node. */
static inline struct storage_id storage_id_for_assignment(const struct storage_id *disk,
                                                          uint32_t assignment_epoch)
{
    struct storage_id id = *disk;
    for (int index = STORAGE_ID_BYTES - 1; index >= STORAGE_ID_DISK_BYTES;
         index--, assignment_epoch >>= 8) {
        id.value[index] ^= (uint8_t)assignment_epoch;
    }
    return id;
}

/** Return whether the storage ids @left and @right name the same disk. A storage id identifies a
 * replica, and only its leading bytes identify the disk, so only those are compared. */
static inline bool storage_id_same_disk(const struct storage_id *left,
                                        const struct storage_id *right)
{
    return memcmp(left->value, right->value, STORAGE_ID_DISK_BYTES) == 0;
}

/** Return the assignment epoch, which tells apart successive assignments of a partition to one
 * node. It is encoded in @id, the storage id of a replica on @disk. */
static inline uint32_t storage_id_assignment_epoch(const struct storage_id *id,
                                                   const struct storage_id *disk)
{
    uint32_t assignment_epoch = 0;
    for (int index = STORAGE_ID_DISK_BYTES; index < STORAGE_ID_BYTES; index++) {
        assignment_epoch =
            assignment_epoch << 8 | (uint32_t)(id->value[index] ^ disk->value[index]);
    }
    return assignment_epoch;
}
