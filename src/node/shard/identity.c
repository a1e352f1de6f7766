/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shard/identity.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "io/expiry_clock.h"
#include "io/mirror.h"
#include "partition/datadir/ballast.h"
#include "segment/file_write.h"

static const uint8_t magic[4] = {'P', 'N', 'O', 'D'};

enum {
    IDENTITY_VERSION = 1,
    STATE_POSITION = 6,
    HAS_PEERS_POSITION = 7,
    INCARNATION_POSITION = 8,
    CLUSTER_POSITION = 16,
    PROPOSER_POSITION = CLUSTER_POSITION + CLUSTER_ID_BYTES,
    NODE_POSITION = PROPOSER_POSITION + STORAGE_ID_BYTES,
    COUNT_POSITION = NODE_POSITION + 4,
    HEAD_BYTES = COUNT_POSITION + 4,
    VOTER_BYTES = 4 + STORAGE_ID_BYTES,
    CRC_BYTES = 4,
    FILE_BYTES_MAX = HEAD_BYTES + (CLUSTER_FOUNDERS_MAX * VOTER_BYTES) + CRC_BYTES,
};

static_assert(IDENTITY_VERSION + FEATURE_LEVEL_MIN == DIR_NODE_VERSION_MIN &&
                  FILE_BYTES_MAX <= DIR_NODE_BYTES_MAX,
              "dir_open() refuses the directories below the lowest feature level");

/* Decode @file, whose checksum was verified. Return false if its fields are inconsistent. */
static bool identity_decode(struct bytes file, struct identity *ret_identity)
{
    ASSERT(file.count >= HEAD_BYTES + CRC_BYTES);

    uint32_t state = file.data[STATE_POSITION];
    uint32_t has_peers = file.data[HAS_PEERS_POSITION];
    uint32_t voters = get_le32(file.data + COUNT_POSITION);
    bool is_valid = state <= IDENTITY_FORMED && has_peers <= 1 && voters <= CLUSTER_FOUNDERS_MAX &&
                    file.count == HEAD_BYTES + ((size_t)voters * VOTER_BYTES) + CRC_BYTES;
    int level = get_le16(file.data + 4) - IDENTITY_VERSION;
    if (!is_valid || level < 0) {
        return false;
    }
    struct identity identity = {.state = (enum identity_state)state,
                                .incarnation = get_le64(file.data + INCARNATION_POSITION),
                                .feature_level = (enum feature_level)level,
                                .has_peers = has_peers == 1,
                                .node = {(int32_t)get_le32(file.data + NODE_POSITION)},
                                .initial_voter_count = voters};
    memcpy(identity.cluster.value, file.data + CLUSTER_POSITION, CLUSTER_ID_BYTES);
    memcpy(identity.proposer.value, file.data + PROPOSER_POSITION, STORAGE_ID_BYTES);
    const uint8_t *at = file.data + HEAD_BYTES;
    for (uint32_t voter = 0; voter < voters; voter++, at += VOTER_BYTES) {
        identity.initial_voters[voter].node.value = (int32_t)get_le32(at);
        memcpy(identity.initial_voters[voter].storage.value, at + 4, STORAGE_ID_BYTES);
    }
    *ret_identity = identity;
    return true;
}

static size_t identity_encode(const struct identity *identity, uint8_t *ret_file)
{
    ASSERT(identity->initial_voter_count <= CLUSTER_FOUNDERS_MAX);
    ASSERT(identity->state <= IDENTITY_FORMED);

    memcpy(ret_file, magic, sizeof magic);
    put_le16(ret_file + 4, (uint16_t)(IDENTITY_VERSION + identity->feature_level));
    ret_file[STATE_POSITION] = (uint8_t)identity->state;
    ret_file[HAS_PEERS_POSITION] = identity->has_peers || identity->initial_voter_count > 1;
    put_le64(ret_file + INCARNATION_POSITION, identity->incarnation);
    memcpy(ret_file + CLUSTER_POSITION, identity->cluster.value, CLUSTER_ID_BYTES);
    memcpy(ret_file + PROPOSER_POSITION, identity->proposer.value, STORAGE_ID_BYTES);
    put_le32(ret_file + NODE_POSITION, (uint32_t)identity->node.value);
    put_le32(ret_file + COUNT_POSITION, identity->initial_voter_count);
    uint8_t *at = ret_file + HEAD_BYTES;
    for (uint32_t voter = 0; voter < identity->initial_voter_count; voter++, at += VOTER_BYTES) {
        put_le32(at, (uint32_t)identity->initial_voters[voter].node.value);
        memcpy(at + 4, identity->initial_voters[voter].storage.value, STORAGE_ID_BYTES);
    }
    size_t body = (size_t)(at - ret_file);
    put_le32(at, checksum_crc32c(0, (struct bytes){ret_file, body}));
    return body + CRC_BYTES;
}

/* Check that @dir, which has no identity file, is really new. Fail if it contains a metadata log,
 * because the identity file must then have been lost. */
static enum pyr_err blank_check(const struct dir *dir, struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    struct io_stat stat;

    dir_path(dir, METADATA_LOG_NAME, path);
    if (io_stat(dir->io, path, &stat) == 0) {
        return err_set(
            reterr, PYR_ERR_CORRUPT,
            "node identity file '%s/%s' is missing, but this directory has been part of a cluster",
            dir->path, DIR_NODE_NAME);
    }
    return PYR_OK;
}

/* Validate @file, the contents of the copy of the identity file at @path, and decode it into @ctx,
 * which is a struct identity. */
static enum pyr_err identity_check_copy(void *ctx,
                                        struct bytes file,
                                        const char *path,
                                        struct pyr_error *reterr)
{
    const uint8_t *data = file.data;
    size_t count = file.count;
    bool is_intact = count >= HEAD_BYTES + CRC_BYTES && memcmp(data, magic, sizeof magic) == 0 &&
                     get_le32(data + count - CRC_BYTES) ==
                         checksum_crc32c(0, (struct bytes){data, count - CRC_BYTES});
    if (is_intact && get_le16(data + 4) > IDENTITY_VERSION + FEATURE_LEVEL_MAX) {
        return err_set(reterr, PYR_ERR_VERSION, "'%s' was written by a newer version of pyralog",
                       path);
    }
    if (!is_intact || !identity_decode(file, ctx)) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s' is corrupt and has no intact copy: restore it from a backup of this "
                       "data directory",
                       path);
    }
    return PYR_OK;
}

enum pyr_err identity_load(const struct dir *dir,
                           struct identity *ret_identity,
                           struct pyr_error *reterr)
{
    /* The identity file is stored in two copies. A damaged copy need not be repaired here, because
     * identity_start() rewrites both at every start. */
    const struct io_mirror mirror = {.io = dir->io,
                                     .dir = dir->path,
                                     .name = DIR_NODE_NAME,
                                     .is_read_only = true,
                                     .bytes_max = DIR_NODE_BYTES_MAX,
                                     .check = identity_check_copy,
                                     .ctx = ret_identity};
    struct io_mirror_contents contents = {0};
    enum pyr_err err = io_mirror_read(&mirror, &contents, reterr);
    io_free(dir->io, contents.data.data);
    if (err == PYR_ERR_NOT_FOUND) {
        *ret_identity = (struct identity){0};
        return blank_check(dir, reterr);
    }
    return err;
}

enum pyr_err identity_save(const struct dir *dir,
                           const struct identity *identity,
                           struct pyr_error *reterr)
{
    uint8_t data[FILE_BYTES_MAX];
    struct bytes file = {data, identity_encode(identity, data)};
    const struct io_mirror mirror = {.io = dir->io,
                                     .dir = dir->path,
                                     .name = DIR_NODE_NAME,
                                     .may_overwrite = true};
    return io_mirror_write(&mirror, file, reterr);
}

enum pyr_err identity_save_poll(struct file_write **slot,
                                struct io_loop *loop,
                                const struct dir *dir,
                                const struct identity *identity,
                                struct pyr_error *reterr)
{
    uint8_t data[FILE_BYTES_MAX];
    const struct file_write_options options = {.loop = loop,
                                               .dir = dir->path,
                                               .name = DIR_NODE_NAME,
                                               .is_mirrored = true};
    size_t bytes = identity_encode(identity, data);
    return file_write_poll(slot, &options, (struct bytes){data, bytes}, reterr);
}

/* Return whether @dir lacks the file that lists added nodes, which means that no node was ever
 * added to the cluster. Checking `has_peers` is not enough: it covers only voters of the metadata
 * log, and an added node can hold replicas before it becomes one. */
static bool lacks_peers_file(const struct dir *dir)
{
    char path[PATH_BYTES_MAX];
    struct io_stat stat;

    dir_path(dir, DIR_PEERS_NAME, path);
    if (io_stat(dir->io, path, &stat) != ENOENT) {
        return false;
    }
    dir_path(dir, DIR_PEERS_NAME IO_MIRROR_SUFFIX, path);
    return io_stat(dir->io, path, &stat) == ENOENT;
}

enum pyr_err identity_start(struct dir *dir,
                            struct node_id self,
                            uint32_t nodes,
                            struct identity *ret_identity,
                            struct pyr_error *reterr)
{
    struct identity identity = {0};
    TRY(identity_load(dir, &identity, reterr));
    if (identity.state != IDENTITY_BLANK && !node_id_equal(identity.node, self)) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "node.data_dir: this directory belongs to node %" PRId32
                       ", but node.node_id is %" PRId32 ": give each node its own directory",
                       identity.node.value, self.value);
    }
    if (identity.state != IDENTITY_FORMED) {
        identity.feature_level = FEATURE_LEVEL_MIN;
    }
    identity.node = self;
    identity.incarnation++; /* NID-2 */
    /* A node that is configured with peers and has not joined a cluster yet sets has_peers now. A
     * former single-node cluster that is being expanded does not: it must first reach all of its
     * new peers (FRM-3), and bootstrap_step() sets has_peers then. */
    if (nodes > 1 && identity.state != IDENTITY_FORMED) {
        identity.has_peers = true;
    }
    enum pyr_err err = identity_save(dir, &identity, reterr);
    if (err == PYR_ERR_DISK_FULL) {
        /* The copies could not be overwritten in place, as on a copy-on-write file system. */
        ballast_resize(dir, 0);
        err = identity_save(dir, &identity, reterr);
    }
    TRY(err);
    dir->is_node = true;
    dir->is_only_node = !identity.has_peers && nodes <= 1 && lacks_peers_file(dir);
    if (!dir->is_only_node) {
        expiry_clock_renew_lease(dir->io);
    }
    *ret_identity = identity;
    return PYR_OK;
}
