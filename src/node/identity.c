/* SPDX-License-Identifier: Apache-2.0 */
#include "node/identity.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "io/full_io.h"
#include "node/controller/metadata_manager.h"
#include "segment/writer.h"

#define FILE_NAME "pyralog.node"

static const uint8_t magic[4] = {'P', 'N', 'O', 'D'};

enum {
    IDENTITY_VERSION = 1,
    STATE_POSITION = 6,
    COMPANY_POSITION = 7, /* Set only if the voter count does not already imply peers. */
    INCARNATION_POSITION = 8,
    CLUSTER_POSITION = 16,
    PROPOSER_POSITION = CLUSTER_POSITION + CLUSTER_ID_BYTES,
    COUNT_POSITION = PROPOSER_POSITION + STORAGE_ID_BYTES,
    HEAD_BYTES = COUNT_POSITION + 4,
    SEAT_BYTES = 4 + STORAGE_ID_BYTES,
    CRC_BYTES = 4,
    FILE_BYTES_MAX = HEAD_BYTES + (CLUSTER_SEATS_MAX * SEAT_BYTES) + CRC_BYTES,
};

/* Decode @file, whose checksum was verified. Return false if its fields are inconsistent. */
static bool identity_decode(struct bytes file, struct identity *ret_identity)
{
    ASSERT(file.count >= HEAD_BYTES + CRC_BYTES);

    uint32_t state = file.data[STATE_POSITION];
    uint32_t company = file.data[COMPANY_POSITION];
    uint32_t seats = get_le32(file.data + COUNT_POSITION);
    bool is_sound = state <= IDENTITY_FORMED && company <= 1 && seats <= CLUSTER_SEATS_MAX &&
                    file.count == HEAD_BYTES + ((size_t)seats * SEAT_BYTES) + CRC_BYTES;
    if (!is_sound) {
        return false;
    }
    struct identity identity = {.state = (enum identity_state)state,
                                .incarnation = get_le64(file.data + INCARNATION_POSITION),
                                .has_company = company == 1 || seats > 1,
                                .seat_count = seats};
    memcpy(identity.cluster.value, file.data + CLUSTER_POSITION, CLUSTER_ID_BYTES);
    memcpy(identity.proposer.value, file.data + PROPOSER_POSITION, STORAGE_ID_BYTES);
    const uint8_t *at = file.data + HEAD_BYTES;
    for (uint32_t seat = 0; seat < seats; seat++, at += SEAT_BYTES) {
        identity.seats[seat].node.value = (int32_t)get_le32(at);
        memcpy(identity.seats[seat].storage.value, at + 4, STORAGE_ID_BYTES);
    }
    *ret_identity = identity;
    return true;
}

static size_t identity_encode(const struct identity *identity, uint8_t *ret_file)
{
    ASSERT(identity->seat_count <= CLUSTER_SEATS_MAX);
    ASSERT(identity->state <= IDENTITY_FORMED);

    memcpy(ret_file, magic, sizeof magic);
    put_le16(ret_file + 4, IDENTITY_VERSION);
    ret_file[STATE_POSITION] = (uint8_t)identity->state;
    ret_file[COMPANY_POSITION] = identity->has_company && identity->seat_count <= 1;
    put_le64(ret_file + INCARNATION_POSITION, identity->incarnation);
    memcpy(ret_file + CLUSTER_POSITION, identity->cluster.value, CLUSTER_ID_BYTES);
    memcpy(ret_file + PROPOSER_POSITION, identity->proposer.value, STORAGE_ID_BYTES);
    put_le32(ret_file + COUNT_POSITION, identity->seat_count);
    uint8_t *at = ret_file + HEAD_BYTES;
    for (uint32_t seat = 0; seat < identity->seat_count; seat++, at += SEAT_BYTES) {
        put_le32(at, (uint32_t)identity->seats[seat].node.value);
        memcpy(at + 4, identity->seats[seat].storage.value, STORAGE_ID_BYTES);
    }
    size_t body = (size_t)(at - ret_file);
    put_le32(at, checksum_crc32c(0, (struct bytes){ret_file, body}));
    return body + CRC_BYTES;
}

/* A missing identity file is an error if the directory has a metadata log. */
static enum pyr_err blank_check(const struct folder *folder, struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    struct io_stat stat;

    folder_path(folder, OFFICE_LOG_NAME, path);
    if (io_stat(folder->io, path, &stat) == 0) {
        return err_set(
            reterr, PYR_ERR_CORRUPT,
            "node identity file '%s/%s' is missing, but this directory has been part of a cluster",
            folder->path, FILE_NAME);
    }
    return PYR_OK;
}

enum pyr_err identity_load(const struct folder *folder,
                           struct identity *ret_identity,
                           struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    uint8_t data[FILE_BYTES_MAX + 1];
    struct io_file *file = NULL;
    size_t count = 0;
    folder_path(folder, FILE_NAME, path);
    int error = io_open(folder->io, path, IO_OPEN_READ, &file);
    if (error == ENOENT) {
        *ret_identity = (struct identity){0};
        return blank_check(folder, reterr);
    }
    if (error == 0) {
        error = io_read_whole(folder->io, file, (struct bytes_mut){data, sizeof data}, 0, &count);
        io_close(folder->io, file);
    }
    if (error != 0) {
        (void)err_set_errno(reterr, error, "read '%s'", path);
        return PYR_ERR_IO;
    }
    bool is_whole = count >= HEAD_BYTES + CRC_BYTES && memcmp(data, magic, sizeof magic) == 0 &&
                    get_le32(data + count - CRC_BYTES) ==
                        checksum_crc32c(0, (struct bytes){data, count - CRC_BYTES});
    if (is_whole && get_le16(data + 4) > IDENTITY_VERSION) {
        return err_set(reterr, PYR_ERR_VERSION, "'%s' was written by a newer version of pyralog",
                       path);
    }
    if (!is_whole || !identity_decode((struct bytes){data, count}, ret_identity)) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s' is corrupt: restore it from a backup of this data directory", path);
    }
    return PYR_OK;
}

enum pyr_err identity_save(const struct folder *folder,
                           const struct identity *identity,
                           struct pyr_error *reterr)
{
    uint8_t data[FILE_BYTES_MAX];
    struct bytes file = {data, identity_encode(identity, data)};
    return segment_file_replace(folder->io, folder->path, FILE_NAME, file, reterr);
}

enum pyr_err identity_start(const struct folder *folder,
                            uint32_t nodes,
                            struct identity *ret_identity,
                            struct pyr_error *reterr)
{
    struct identity identity = {0};
    enum pyr_err err = identity_load(folder, &identity, reterr);
    if (err == PYR_OK) {
        identity.incarnation++; /* NID-2 */
        identity.has_company |= nodes > 1;
        err = identity_save(folder, &identity, reterr);
    }
    if (err == PYR_OK) {
        *ret_identity = identity;
    }
    return err;
}

enum pyr_err identity_check(const struct identity *identity,
                            const struct quorum_member *self,
                            struct pyr_error *reterr)
{
    ASSERT(self->node.value > 0);
    ASSERT(identity->seat_count <= CLUSTER_SEATS_MAX);

    for (uint32_t index = 0; index < identity->seat_count; index++) {
        const struct quorum_member *seat = &identity->seats[index];
        bool is_storage = storage_id_equal(&seat->storage, &self->storage);
        if (is_storage && !node_id_equal(seat->node, self->node)) {
            return err_set(reterr, PYR_ERR_FOREIGN,
                           "node.data_dir: this directory belongs to node %" PRId32
                           ", but node.node_id is %" PRId32 ": give each node its own directory",
                           seat->node.value, self->node.value);
        }
    }
    return PYR_OK;
}
