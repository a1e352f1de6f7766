/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates a log's directory, and reads and repairs the partition.metadata that identifies it.
 */
#include <errno.h>

#include "io/by_path.h"
#include "segment/log.h"
#include "segment/read.h"
#include "segment/writer.h"

enum pyr_err segment_log_create(struct io *io,
                                const char *dir,
                                const struct segment_metadata *metadata,
                                struct pyr_error *reterr)
{
    char text[SEGMENT_METADATA_BYTES_MAX];
    struct io_stat stat;
    char path[PATH_BYTES_MAX];

    segment_path_join(path, dir, SEGMENT_METADATA_FILE_NAME);
    if (io_stat(io, path, &stat) == 0) {
        return err_set(reterr, PYR_ERR_EXISTS, "'%s' already contains a log", dir);
    }
    int errnum = io_create_dir(io, dir);
    if (errnum != 0 && errnum != EEXIST) {
        return err_set_errno(reterr, errnum, "create directory '%s'", dir);
    }
    size_t count = segment_metadata_put(text, metadata);
    return segment_file_replace(io, dir, SEGMENT_METADATA_FILE_NAME,
                                (struct bytes){.data = (const uint8_t *)text, .count = count},
                                reterr);
}

enum pyr_err segment_log_identify(struct io *io,
                                  const char *dir,
                                  struct segment_metadata *ret_metadata,
                                  struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    uint8_t text[SEGMENT_METADATA_BYTES_MAX];
    size_t count = 0;
    segment_path_join(path, dir, SEGMENT_METADATA_FILE_NAME);
    int errnum = io_path_read(io, path, (struct bytes_mut){text, sizeof text}, 0, &count);
    if (errnum == ENOENT) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "'%s' is not a log directory: it has no %s", dir,
                       SEGMENT_METADATA_FILE_NAME);
    }
    TRY(err_check_errno(reterr, errnum, "read '%s'", path));
    enum pyr_err err =
        segment_metadata_get((struct bytes){.data = text, .count = count}, ret_metadata);
    if (err != PYR_OK) {
        return err_set(reterr, err, "'%s': %s", path, err_text(err));
    }
    return PYR_OK;
}

enum pyr_err segment_log_repair_metadata(struct io *io,
                                         const char *dir,
                                         const struct segment_metadata *expected,
                                         bool *ret_is_repaired,
                                         struct pyr_error *reterr)
{
    char text[SEGMENT_METADATA_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    struct io_stat stat;
    struct segment_metadata found = {0};
    const struct bytes data = {(const uint8_t *)text, segment_metadata_put(text, expected)};

    enum pyr_err err = segment_log_identify(io, dir, &found, reterr);
    bool is_damaged = segment_error_is_damage(err);
    if (err == PYR_ERR_VERSION) { /* A newer format would not have exactly the same size. */
        segment_path_join(path, dir, SEGMENT_METADATA_FILE_NAME);
        is_damaged = io_stat(io, path, &stat) == 0 && (size_t)stat.bytes == data.count;
    } else if (err == PYR_OK && log_id_equal(&found.topic, &expected->topic)) {
        /* The log id has no checksum, and the file is also valid without its last line. */
        is_damaged = !log_id_equal(&found.log, &expected->log) ||
                     (found.assignment_epoch == 0 && expected->assignment_epoch > 0);
    } else if (err == PYR_OK) {
        is_damaged = log_id_equal(&found.log, &expected->log);
    }
    if (is_damaged) {
        err = segment_file_replace(io, dir, SEGMENT_METADATA_FILE_NAME, data, reterr);
    }
    *ret_is_repaired = is_damaged && err == PYR_OK;
    return err_is_shortage(err) ? err : PYR_OK;
}
