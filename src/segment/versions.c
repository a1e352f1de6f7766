/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/versions.h"

#include "base/assert.h"
#include "base/endian.h"
#include "base/mutant.h"
#include "io/grow.h"
#include "segment/internal.h"
#include "segment/rebuild_index.h"

enum { VERSION_BYTES = 24 };

struct version {
    int64_t offset;
    int64_t offset_end;
    uint32_t bytes;      /* The size of the .log. */
    uint32_t generation; /* 0 if version 0.4.0 has written the segment. */
};

/* A struct version as the checkpoint stores it. */
struct segment_version_row {
    uint8_t data[VERSION_BYTES];
};

static struct version version_get(const uint8_t *data)
{
    return (struct version){.offset = (int64_t)get_le64(data),
                            .offset_end = (int64_t)get_le64(data + 8),
                            .bytes = get_le32(data + 16),
                            .generation = get_le32(data + 20)};
}

static void version_put(struct segment_version_row *row, struct version version)
{
    put_le64(row->data, (uint64_t)version.offset);
    put_le64(row->data + 8, (uint64_t)version.offset_end);
    put_le32(row->data + 16, version.bytes);
    put_le32(row->data + 20, version.generation);
}

static struct version version_of(const struct segment_info *info)
{
    return (struct version){.offset = info->start.offset,
                            .offset_end = info->end.offset,
                            .bytes = info->end.position,
                            .generation = info->generation};
}

static bool version_overlaps(struct version version, int64_t offset, int64_t offset_end)
{
    return version.offset < offset_end && offset < version.offset_end;
}

/* -- The list -- */

struct bytes segment_log_versions(const struct segment_log *log)
{
    return (struct bytes){(const uint8_t *)log->versions.rows, log->versions.count * VERSION_BYTES};
}

enum pyr_err segment_versions_reserve(struct segment_log *log, size_t count)
{
    struct segment_versions *versions = &log->versions;

    if (!IO_RESERVE(log->io, &versions->rows, &versions->capacity, versions->count + count)) {
        return PYR_ERR_NO_MEMORY;
    }
    return PYR_OK;
}

enum pyr_err segment_versions_load(struct segment_log *log, struct bytes encoded)
{
    struct segment_versions *versions = &log->versions;
    size_t count = encoded.count / VERSION_BYTES;
    ASSERT(versions->count == 0);

    TRY(segment_versions_reserve(log, count));
    for (size_t index = 0; index < count; index++) {
        struct segment_version_row *row = &versions->rows[versions->count++];
        memcpy(row->data, encoded.data + (index * VERSION_BYTES), VERSION_BYTES);
        versions->generation = MAX(version_get(row->data).generation, versions->generation);
    }
    return PYR_OK;
}

void segment_versions_forget(struct segment_log *log, int64_t offset, int64_t offset_end)
{
    struct segment_versions *versions = &log->versions;
    size_t kept = 0;

    for (size_t index = 0; index < versions->count; index++) {
        if (!version_overlaps(version_get(versions->rows[index].data), offset, offset_end)) {
            versions->rows[kept++] = versions->rows[index];
        }
    }
    versions->count = kept;
}

void segment_versions_note(struct segment_log *log, const struct segment_info *info)
{
    struct segment_versions *versions = &log->versions;

    versions->generation = MAX(info->generation, versions->generation);
    if (segment_is_reconstructed(info)) {
        return;
    }
    segment_versions_forget(log, info->start.offset, info->end.offset);
    if (info->is_cleaned) {
        ASSERT(versions->count < versions->capacity);
        version_put(&versions->rows[versions->count++], version_of(info));
    }
}

/* Get the newest version in @list that has any of the offsets from @offset to @offset_end. Returns
 * false if none does. */
static bool find_newest(struct bytes list,
                        int64_t offset,
                        int64_t offset_end,
                        struct version *ret_version)
{
    bool is_found = false;

    for (; list.count >= VERSION_BYTES; list = bytes_after(list, VERSION_BYTES)) {
        const struct version version = version_get(list.data);
        if (version_overlaps(version, offset, offset_end) &&
            (!is_found || version.generation > ret_version->generation)) {
            *ret_version = version;
            is_found = true;
        }
    }
    return is_found;
}

uint32_t segment_versions_generation(const struct segment_log *log,
                                     int64_t offset,
                                     int64_t offset_end)
{
    struct version newest = {0};

    (void)find_newest(segment_log_versions(log), offset, offset_end, &newest);
    return MAX(newest.generation, 1); /* With 0, the new size could make the segment seem stale. */
}

/* -- Recognizing stale files -- */

/* Return whether @found, the intact batches of a .log, are those of the version @known. */
static bool has_same_shape(struct version found, struct version known)
{
    /* Version 0.4.0 leaves no batch at a segment's last offset if compaction removes its record. */
    bool has_same_end = found.offset_end == known.offset_end || known.generation == 0;

    return found.offset == known.offset && found.bytes == known.bytes && has_same_end;
}

/* Return whether @found, all batches of a .log, can be the result of compacting the version
 * @known. Compaction shrinks a file, unless it merges later segments into it. */
static bool has_newer_shape(struct version found, struct version known)
{
    bool has_shrunk = found.offset_end == known.offset_end && found.bytes < known.bytes;

    return found.offset == known.offset && (has_shrunk || found.offset_end > known.offset_end);
}

bool segment_is_stale(struct bytes versions, const struct segment_info *info)
{
    const struct version found = version_of(info);
    struct version listed = {0};

    if (!find_newest(versions, found.offset, found.offset + 1, &listed) ||
        MUTANT(stale_segment_trusted)) { /* SEG-25 */
        return false;
    }
    /* After a rollback, version 0.4.0 may have rewritten a segment that had a generation. */
    bool has_generations = found.generation > 0 && listed.generation > 0;
    if (has_generations || segment_is_reconstructed(info)) {
        return found.generation < listed.generation;
    }
    bool is_newer = info->is_cleaned && has_newer_shape(found, listed);
    return !is_newer && !has_same_shape(found, listed);
}

/* Compare the .log at @offset_base, which has no index of its own, with the version @known.
 * @has_index says that the index of @known is there to verify each batch. */
static enum pyr_err check_log_alone(const struct segment_log *log,
                                    int64_t offset_base,
                                    struct version known,
                                    bool has_index,
                                    bool *ret_is_stale,
                                    struct pyr_error *reterr)
{
    const struct digest_entry start = {.offset = offset_base, .epoch = -1};
    struct segment_rebuild scan = {.io = log->io,
                                   .dir = log->dir,
                                   .info = segment_info_after(&log->log, &start, 0)};

    scan.info.is_cleaned = true; /* This allows holes in the offsets. */
    enum pyr_err err = segment_scan(&scan, nullptr, reterr);
    TRY(err == PYR_ERR_CORRUPT ? PYR_OK : err);

    const struct version found = version_of(&scan.info);
    bool is_intact = err == PYR_OK;
    if (has_same_shape(found, known) || (has_index && scan.file_bytes <= known.bytes)) {
        *ret_is_stale = false;
    } else if (is_intact) {
        *ret_is_stale = !has_newer_shape(found, known);
    } else {
        *ret_is_stale = offset_base != known.offset || scan.file_bytes != known.bytes;
    }
    return PYR_OK;
}

enum pyr_err segment_versions_check(const struct segment_log *log,
                                    int64_t offset_base,
                                    bool *ret_is_stale,
                                    struct pyr_error *reterr)
{
    const struct segment_identity identity = {log->log, offset_base};
    const struct bytes versions = segment_log_versions(log);
    struct version listed = {0};
    enum segment_status status;
    struct segment_info seen;

    *ret_is_stale = false;
    bool is_listed = find_newest(versions, offset_base, offset_base + 1, &listed);
    /* A replica with peers never uses a compacted .log that its index does not describe. */
    if (!is_listed && !log->is_only_copy) {
        return PYR_OK;
    }
    TRY(segment_probe(log->io, log->dir, &identity, &status, &seen, reterr));
    if (status == SEGMENT_STATUS_GOOD || status == SEGMENT_STATUS_INDEX_BAD) {
        *ret_is_stale = segment_is_stale(versions, &seen);
        return PYR_OK;
    }

    /* The index may be from a rewrite that came after the checkpoint. */
    bool is_rewritten = seen.is_cleaned && !segment_is_reconstructed(&seen);
    bool has_index =
        is_rewritten && (seen.end.kind & DIGEST_ENTRY_END) && seen.generation >= listed.generation;
    if (!has_index && !is_listed) {
        return PYR_OK;
    }
    return check_log_alone(log, offset_base, has_index ? version_of(&seen) : listed, has_index,
                           ret_is_stale, reterr);
}
