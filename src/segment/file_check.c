/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/file_check.h"

#include "io/by_path.h"
#include "segment/internal.h"

int64_t segment_required_bytes(const struct segment_info *info,
                               enum segment_kind kind,
                               uint32_t pinned_end)
{
    if (kind == SEGMENT_KIND_LOG) {
        return MAX(info->end.position, pinned_end);
    }
    /* An unused area follows the first entry. */
    return digest_entry_position(info->entry_count - 1) + DIGEST_ENTRY_BYTES;
}

enum pyr_err segment_check_files(struct io *io,
                                 const char *dir,
                                 const struct segment_info *info,
                                 uint32_t pinned_end,
                                 struct pyr_error *reterr)
{
    static const enum segment_kind kinds[] = {SEGMENT_KIND_LOG, SEGMENT_KIND_DIGEST};

    for (size_t index = 0; index < COUNT_OF(kinds); index++) {
        char path[PATH_BYTES_MAX];
        segment_path(path, dir, info->identity.offset_base, kinds[index], SEGMENT_SUFFIX_NONE);
        if (io_path_is_short(io, path, segment_required_bytes(info, kinds[index], pinned_end))) {
            return err_set(reterr, PYR_ERR_NOT_FOUND, "'%s' was deleted or truncated", path);
        }
    }
    return PYR_OK;
}

void segment_recreate_request(struct segment_log *log)
{
    if (log->files->recreates_files && !log->recreation.is_due) {
        log->recreation = (struct segment_recreation){.is_due = true};
        log->files->has_lost_files = true;
    }
}

bool segment_recreate_is_due(const struct segment_log *log)
{
    return log->recreation.is_due && !log->has_failed;
}
