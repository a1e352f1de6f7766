/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/file_check.h"

#include "io/by_path.h"
#include "segment/internal.h"
#include "segment/mirror.h"

int64_t segment_required_bytes(const struct segment_info *info, enum segment_kind kind)
{
    if (kind == SEGMENT_KIND_LOG) {
        return info->end.position;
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
        int64_t bytes = segment_required_bytes(info, kinds[index]);
        if (kinds[index] == SEGMENT_KIND_LOG) {
            bytes = MAX(bytes, pinned_end);
        }
        if (io_path_is_short(io, path, bytes)) {
            return err_set(reterr, PYR_ERR_NOT_FOUND, "'%s' was deleted or truncated", path);
        }
    }
    return PYR_OK;
}

/* Return whether @entries has the file @kind of the segment at @base. The search begins at *@next,
 * and advances it. The names are sorted, so the caller must ask for ascending segments. */
static bool is_listed(const struct io_entries *entries,
                      size_t *next,
                      int64_t base,
                      enum segment_kind kind)
{
    for (; *next < entries->count; (*next)++) {
        int64_t found = segment_name_base(entries->rows[*next].name, kind, SEGMENT_SUFFIX_NONE);
        if (found >= base) {
            return found == base;
        }
    }
    return false;
}

void segment_check_listing(struct segment_log *log, const struct io_entries *entries)
{
    size_t next_log = 0;
    size_t next_digest = 0;

    for (size_t index = 0; index < log->count && segment_is_sealed(log->rows[index]); index++) {
        int64_t base = log->rows[index]->info.identity.offset_base;
        if (!is_listed(entries, &next_log, base, SEGMENT_KIND_LOG) ||
            !is_listed(entries, &next_digest, base, SEGMENT_KIND_DIGEST)) {
            segment_mirror_request_check(log, base, base + 1);
        }
    }
}
