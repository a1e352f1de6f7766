/* SPDX-License-Identifier: Apache-2.0 */
#include "wal/dual_copy_file.h"

#include <errno.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "base/mutant.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "io/io.h"

enum {
    DUAL_FILE_MAGIC = 0x544c5750, /* "PWLT" */
    CHECKED_BYTES = 40,           /* Header bytes that the checksum covers. */
    COPIES = 2,
};

#define DUAL_FILE_BYTES_MAX (COPIES * (WAL_CHECKPOINT_BYTES_MAX + BLOCK_BYTES))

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

/* Preallocate @bytes for @file. On failure the file keeps its previous space (TWIN-3). */
static int reserve_space(struct io *io, struct io_file *file, int64_t bytes)
{
    int64_t before = 0;
    int error = io_bytes(io, file, &before);
    if (error != 0 || before >= bytes) {
        return error;
    }
    error = io_allocate(io, file, bytes);
    if (error != 0 && error != EOPNOTSUPP) {
        (void)!io_truncate(io, file, before); /* Release the partial allocation. */
        return error;
    }
    return 0;
}

/* Write both copies of @image to @file and sync it. Return 0 or an errno value. */
static int write_copies(struct io *io, struct io_file *file, struct bytes image)
{
    ASSERT(image.count % BLOCK_BYTES == 0);

    int64_t bytes = (int64_t)(COPIES * image.count);
    for (size_t copy = 0; copy < COPIES; copy++) {
        TRY_ERRNO(io_write_whole(io, file, image, (int64_t)(copy * image.count), false));
    }
    /* The space reserved for the file may be longer than its new contents. */
    TRY_ERRNO(io_truncate(io, file, bytes));
    return io_sync(io, file);
}

static int write_new_file(struct io *io, const char *path, struct bytes image)
{
    struct io_file *file = NULL;
    TRY_ERRNO(io_open(io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file));
    int error = reserve_space(io, file, (int64_t)(COPIES * image.count));
    if (error != 0) {
        io_close(io, file);
        return error;
    }
    error = write_copies(io, file, image);
    io_close(io, file);
    if (error != 0) {
        /* Remove the file: a failed fsync may drop dirty pages, so retrying it is not safe. */
        (void)!io_remove(io, path);
    }
    return error;
}

/* Preallocate @bytes for the temporary file @path_new, so that the next atomic replacement works
 * even on a full disk. Best effort. */
static void reserve_next_file(struct io *io, const char *path_new, int64_t bytes)
{
    struct io_file *file = NULL;
    if (io_open(io, path_new, IO_OPEN_WRITE | IO_OPEN_CREATE, &file) == 0) {
        (void)reserve_space(io, file, bytes);
        io_close(io, file);
    }
}

enum pyr_err wal_dual_file_write(struct io *io,
                                 const char *dir,
                                 enum wal_dual_file_kind kind,
                                 struct bytes image,
                                 struct pyr_error *reterr)
{
    char path_new[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "%s/%s", dir, file_names[kind]);
    (void)snprintf(path_new, sizeof path_new, "%s/%s.new", dir, file_names[kind]);

    int error = write_new_file(io, path_new, image);
    TRY(err_check_errno(reterr, error, "write '%s'", path_new));
    error = io_rename(io, path_new, path);
    TRY(err_check_errno(reterr, error, "rename '%s'", path_new));
    if (MUTANT(no_dir_sync)) {
        return PYR_OK;
    }
    /* If this fails, the rename may or may not be durable, so a retry is unsafe. */
    TRY(io_dir_commit(io, dir, reterr)); /* TWIN-1 */
    reserve_next_file(io, path_new, (int64_t)(COPIES * image.count));
    return PYR_OK;
}

static enum pyr_err validate_copy(struct bytes copy,
                                  enum wal_dual_file_kind kind,
                                  const struct wal_identity *identity,
                                  struct wal_dual_file *loaded)
{
    ASSERT(copy.count % BLOCK_BYTES == 0);
    ASSERT(copy.count >= BLOCK_BYTES);

    const uint8_t *data = copy.data;
    uint64_t body_bytes = get_le64(data + 32);
    bool is_whole = get_le32(data) == DUAL_FILE_MAGIC &&
                    body_bytes <= copy.count - WAL_DUAL_FILE_HEADER_BYTES &&
                    get_le64(data + CHECKED_BYTES) == image_checksum(data, body_bytes);
    if (!is_whole) {
        return PYR_ERR_CORRUPT;
    }
    if (get_le16(data + 4) != WAL_FORMAT_VERSION) {
        return PYR_ERR_VERSION;
    }
    if (get_le16(data + 6) != (uint16_t)kind) {
        return PYR_ERR_CORRUPT;
    }
    bool is_ours =
        !identity || (memcmp(data + 8, identity->storage_id, WAL_STORAGE_ID_BYTES) == 0 &&
                      get_le32(data + 24) == identity->shard);
    if (!is_ours) {
        return PYR_ERR_FOREIGN;
    }
    loaded->body = (struct bytes){data + WAL_DUAL_FILE_HEADER_BYTES, (size_t)body_bytes};
    memcpy(loaded->identity.storage_id, data + 8, WAL_STORAGE_ID_BYTES);
    loaded->identity.shard = get_le32(data + 24);
    return PYR_OK;
}

/* Validate both copies in @whole, and fill @loaded from a good one. */
static enum pyr_err choose_copy(struct bytes whole,
                                enum wal_dual_file_kind kind,
                                const struct wal_identity *identity,
                                struct wal_dual_file *loaded,
                                const char *path,
                                struct pyr_error *reterr)
{
    size_t half = whole.count / COPIES;
    enum pyr_err worst = PYR_ERR_CORRUPT;
    for (size_t copy = 0; copy < COPIES; copy++) {
        struct bytes half_bytes = {whole.data + copy * half, half};
        enum pyr_err err = validate_copy(half_bytes, kind, identity, loaded);
        if (err != PYR_OK) {
            loaded->copies_bad++;
            worst = err != PYR_ERR_CORRUPT ? err : worst;
        }
    }
    if (loaded->body.data) {
        return PYR_OK; /* TWIN-2 */
    }
    if (worst == PYR_ERR_VERSION) {
        return err_set(reterr, worst, "'%s' was written by a newer version of Pyralog", path);
    }
    if (worst == PYR_ERR_FOREIGN) {
        return err_set(reterr, worst, "'%s' belongs to another data directory or shard", path);
    }
    return err_set(reterr, worst, "'%s': both copies fail their checksum", path);
}

static enum pyr_err load_file(struct io *io,
                              struct io_file *file,
                              const char *path,
                              struct wal_dual_file *loaded,
                              size_t *ret_bytes,
                              struct pyr_error *reterr)
{
    int64_t bytes = 0;
    int error = io_bytes(io, file, &bytes);
    TRY(err_check_errno(reterr, error, "cannot get the length of '%s'", path));
    if (bytes <= 0 || bytes > DUAL_FILE_BYTES_MAX ||
        bytes % (INT64_C(1) * COPIES * BLOCK_BYTES) != 0) {
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s' is corrupt: invalid length of %lld bytes",
                       path, (long long)bytes);
    }
    loaded->memory = io_alloc(io, (size_t)bytes, BLOCK_BYTES);
    if (!loaded->memory) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory reading '%s'", path);
    }
    error = io_read_exact(io, file, (struct bytes_mut){loaded->memory, (size_t)bytes}, 0);
    TRY(err_check_errno(reterr, error, "read '%s'", path));
    *ret_bytes = (size_t)bytes;
    return PYR_OK;
}

enum pyr_err wal_dual_file_read(struct io *io,
                                const char *dir,
                                enum wal_dual_file_kind kind,
                                const struct wal_identity *identity,
                                struct wal_dual_file *ret_loaded,
                                struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "%s/%s", dir, file_names[kind]);
    struct io_file *file = NULL;
    int error = io_open(io, path, IO_OPEN_READ, &file);
    TRY(err_check_errno(reterr, error, "open '%s'", path));
    struct wal_dual_file loaded = {0};
    size_t bytes = 0;
    enum pyr_err err = load_file(io, file, path, &loaded, &bytes, reterr);
    io_close(io, file);
    if (err == PYR_OK) {
        struct bytes whole = {loaded.memory, bytes};
        err = choose_copy(whole, kind, identity, &loaded, path, reterr);
    }
    if (err != PYR_OK) {
        io_free(io, loaded.memory);
        return err;
    }
    ASSERT(loaded.body.data);
    *ret_loaded = loaded;
    return PYR_OK;
}

void wal_dual_file_free(struct io *io, struct wal_dual_file *loaded)
{
    io_free(io, loaded->memory);
    *loaded = (struct wal_dual_file){0};
}
