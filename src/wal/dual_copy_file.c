/* SPDX-License-Identifier: Apache-2.0 */
#include "wal/dual_copy_file.h"

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "io/mirror.h"

enum {
    DUAL_FILE_MAGIC = 0x544c5750, /* "PWLT" */
    CHECKED_BYTES = 40,           /* Header bytes that the checksum covers. */
};

/* Up to version 0.3.0, one file held its contents twice. */
#define DUAL_FILE_BYTES_MAX (2 * (WAL_CHECKPOINT_BYTES_MAX + BLOCK_BYTES))

static const char *const file_names[] = {
    [WAL_DUAL_FILE_CHECKPOINT] = "checkpoint",
    [WAL_DUAL_FILE_RUN] = "run",
};

uint64_t wal_dual_file_image_bytes(uint64_t body_bytes)
{
    ASSERT(body_bytes <= (uint64_t)(WAL_CHECKPOINT_BYTES_MAX + BLOCK_BYTES));

    return align_up(WAL_DUAL_FILE_HEADER_BYTES + body_bytes, BLOCK_BYTES);
}

static uint64_t image_checksum(const uint8_t *image, uint64_t body_bytes)
{
    ASSERT(body_bytes <= (uint64_t)DUAL_FILE_BYTES_MAX);

    uint64_t seed = checksum_hash64(DUAL_FILE_MAGIC, (struct bytes){image, CHECKED_BYTES});
    return checksum_hash64(seed,
                           (struct bytes){image + WAL_DUAL_FILE_HEADER_BYTES, (size_t)body_bytes});
}

void wal_dual_file_seal(struct bytes_mut image,
                        enum wal_dual_file_kind kind,
                        const struct wal_identity *identity,
                        uint64_t body_bytes)
{
    ASSERT(image.count == wal_dual_file_image_bytes(body_bytes));

    uint8_t *data = image.data;
    memset(data, 0, WAL_DUAL_FILE_HEADER_BYTES);
    put_le32(data, DUAL_FILE_MAGIC);
    put_le16(data + 4, WAL_FORMAT_VERSION);
    put_le16(data + 6, (uint16_t)kind);
    memcpy(data + 8, identity->storage_id, WAL_STORAGE_ID_BYTES);
    put_le32(data + 24, identity->shard);
    put_le64(data + 32, body_bytes);
    put_le64(data + CHECKED_BYTES, image_checksum(data, body_bytes));
    size_t used = WAL_DUAL_FILE_HEADER_BYTES + (size_t)body_bytes;
    memset(data + used, 0, image.count - used);
}

enum pyr_err wal_dual_file_write(struct io *io,
                                 const char *dir,
                                 enum wal_dual_file_kind kind,
                                 struct bytes image,
                                 struct pyr_error *reterr)
{
    const struct io_mirror mirror = {.io = io,
                                     .dir = dir,
                                     .name = file_names[kind],
                                     .reserves_space = true,
                                     .may_overwrite = kind == WAL_DUAL_FILE_RUN};
    return io_mirror_write(&mirror, image, reterr);
}

struct dual_file_check {
    enum wal_dual_file_kind kind;
    const struct wal_identity *identity;
    struct wal_dual_file loaded; /* Result. */
};

static enum pyr_err validate_copy(void *ctx,
                                  struct bytes copy,
                                  const char *path,
                                  struct pyr_error *reterr)
{
    struct dual_file_check *check = ctx;
    const struct wal_identity *identity = check->identity;
    const uint8_t *data = copy.data;

    bool has_header = copy.count >= WAL_DUAL_FILE_HEADER_BYTES && get_le32(data) == DUAL_FILE_MAGIC;
    uint64_t body_bytes = has_header ? get_le64(data + 32) : 0;
    bool is_whole = has_header && body_bytes <= copy.count - WAL_DUAL_FILE_HEADER_BYTES &&
                    get_le64(data + CHECKED_BYTES) == image_checksum(data, body_bytes);
    if (is_whole && get_le16(data + 4) != WAL_FORMAT_VERSION) {
        return err_set(reterr, PYR_ERR_VERSION, "'%s' was written by a newer version of Pyralog",
                       path);
    }
    if (!is_whole || get_le16(data + 6) != (uint16_t)check->kind) {
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s' fails its checksum and has no intact copy",
                       path);
    }
    bool is_ours =
        !identity || (memcmp(data + 8, identity->storage_id, WAL_STORAGE_ID_BYTES) == 0 &&
                      get_le32(data + 24) == identity->shard);
    if (!is_ours) {
        return err_set(reterr, PYR_ERR_FOREIGN, "'%s' belongs to another data directory or shard",
                       path);
    }
    check->loaded.body = (struct bytes){data + WAL_DUAL_FILE_HEADER_BYTES, (size_t)body_bytes};
    memcpy(check->loaded.identity.storage_id, data + 8, WAL_STORAGE_ID_BYTES);
    check->loaded.identity.shard = get_le32(data + 24);
    return PYR_OK;
}

enum pyr_err wal_dual_file_read(struct io *io,
                                const char *dir,
                                enum wal_dual_file_kind kind,
                                const struct wal_identity *identity,
                                struct wal_dual_file *ret_loaded,
                                struct pyr_error *reterr)
{
    struct dual_file_check check = {.kind = kind, .identity = identity};
    const struct io_mirror mirror = {.io = io,
                                     .dir = dir,
                                     .name = file_names[kind],
                                     .reserves_space = true,
                                     .is_read_only = !identity,
                                     .bytes_max = DUAL_FILE_BYTES_MAX,
                                     .check = validate_copy,
                                     .ctx = &check};
    struct io_mirror_contents contents;
    TRY(io_mirror_read(&mirror, &contents, reterr));
    *ret_loaded = check.loaded;
    ret_loaded->memory = contents.data.data;
    ret_loaded->copies_bad = contents.had_bad_copy ? 1 : 0;
    return PYR_OK;
}

void wal_dual_file_free(struct io *io, struct wal_dual_file *loaded)
{
    io_free(io, loaded->memory);
    *loaded = (struct wal_dual_file){0};
}
