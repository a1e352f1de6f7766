/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/repair/verify.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "io/by_path.h"
#include "segment/read.h"
#include "segment/rebuild_index.h"
#include "segment/repair/mirror_file.h"
#include "segment/versions.h"

/* State of one verification. */
struct pass {
    struct io *io;
    const char *dir;
    struct segment_verify_result *result;
    int64_t *bases;
    size_t count;
    /* Where the previous segment ends: its end offset, and the running hash of all batches up to
     * there, as they were before any compaction. */
    struct digest_entry end;
    bool has_end;
    /* The part of that segment which lies before the recovery point. Valid with `has_end`. */
    struct segment_info synced;
    bool is_mirrored; /* The directory has second copies of segments (mirror.h). */
    struct bytes_mut buffer;
    const struct recovery_point *expected;
};

static void add_finding(struct pass *pass, bool is_in_index, int64_t segment, const char *text)
{
    struct segment_verify_result *result = pass->result;
    if (pass->expected->offset_end >= 0 && segment >= pass->expected->offset_end) {
        /* Not a problem: recovery discards segments past the recovery point and replays the WAL. */
        return;
    }
    if (result->finding_count < SEGMENT_FINDINGS_MAX) {
        struct segment_finding *finding = &result->findings[result->finding_count];
        finding->is_recoverable = is_in_index || pass->result->is_interrupted;
        finding->segment = segment;
        (void)snprintf(finding->text, sizeof finding->text, "%.255s", text);
    }
    result->finding_count++;
}

/* Report the problem @what in the file of segment @base with the extension @extension. */
static void add_file_finding(struct pass *pass,
                             bool is_in_index,
                             int64_t base,
                             const char *extension,
                             const char *what)
{
    char text[PATH_BYTES_MAX + 256];

    (void)snprintf(text, sizeof text, "'%s/%020" PRId64 "%s': %s", pass->dir, base, extension,
                   what);
    add_finding(pass, is_in_index, base, text);
}

static void classify_file(struct pass *pass, const char *name)
{
    int64_t base = 0;
    enum segment_kind kind = SEGMENT_KIND_LOG;
    enum segment_suffix suffix = SEGMENT_SUFFIX_NONE;
    bool is_segment = segment_name_parse(name, &base, &kind, &suffix);
    bool is_own = strcmp(name, SEGMENT_PREPARED_FILE_NAME) == 0 ||
                  segment_name_is_log_wide(name, "") || strcmp(name, SEGMENT_QUARANTINE_NAME) == 0;
    pass->result->is_interrupted |=
        suffix == SEGMENT_SUFFIX_SWAP || strcmp(name, SEGMENT_INSTALL_FILE_NAME) == 0;
    pass->is_mirrored |= suffix == SEGMENT_SUFFIX_COPY;
    if (is_segment && suffix == SEGMENT_SUFFIX_NONE) {
        if (kind == SEGMENT_KIND_LOG) {
            /* Names are sorted, so this drops the segments that lie below the log start. */
            pass->count = base <= pass->expected->offset_start ? 0 : pass->count;
            pass->bases[pass->count++] = base;
        }
    } else if (!is_segment && !is_own) {
        pass->result->unknown++;
    }
}

/* List the directory: collect segment base offsets and count other files. */
static enum pyr_err list_files(struct pass *pass, struct pyr_error *reterr)
{
    struct io_entries entries = {0};
    TRY(io_dir_list(pass->io, pass->dir, &entries, reterr));
    pass->bases = io_alloc(pass->io, (entries.count + 1) * sizeof *pass->bases, sizeof(int64_t));
    for (size_t index = 0; index < entries.count && pass->bases; index++) {
        classify_file(pass, entries.rows[index].name);
    }
    io_entries_free(pass->io, &entries);
    return pass->bases
               ? PYR_OK
               : err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory verifying '%s'", pass->dir);
}

/* Read and verify every batch of a segment. */
static enum pyr_err verify_batches(struct pass *pass, struct segment_view *view)
{
    struct pyr_error error = {0};
    struct segment_cursor cursor = {0};
    int64_t offset = view->info.identity.offset_base;

    if (segment_is_lost(&view->info)) {
        err_fill(&error, PYR_ERR_CORRUPT,
                 "the records at offsets %" PRId64 " to %" PRId64
                 " are lost, because files of their segment were missing or unusable",
                 digest_entry_record_offset(&view->info.start),
                 digest_entry_record_offset(&view->info.end) - 1);
        add_file_finding(pass, false, offset, ".log", error.message);
        return PYR_OK;
    }
    while (offset < view->info.end.offset) {
        struct segment_run run = {0};
        struct segment_read want = {
            .offset = offset,
            .offset_end = INT64_MAX,
            .bytes_max = SEGMENT_READ_BYTES,
            .cursor = &cursor,
        };
        enum pyr_err err = segment_view_read_into(view, want, &pass->buffer, &run, &error);
        if (err != PYR_OK) {
            add_finding(pass, false, view->info.identity.offset_base, error.message);
            return err_is_shortage(err) || err == PYR_ERR_IO ? err : PYR_OK;
        }
        offset = run.offset_next;
        pass->result->batches += run.batches;
        pass->result->records += run.records;
        pass->result->bytes += run.data.count;
    }
    return PYR_OK;
}

/* Check that the segment continues from the end of the previous one. */
static void report_discontinuity(struct pass *pass, const struct segment_info *info)
{
    char text[128];
    if (!pass->has_end) {
        return;
    }
    if (info->start.offset < pass->end.offset) {
        add_file_finding(pass, false, info->identity.offset_base, ".log",
                         "it overlaps the previous segment");
    } else if (info->start.offset > pass->end.offset) {
        (void)snprintf(text, sizeof text,
                       "offsets %" PRId64 " to %" PRId64 " are missing before this segment",
                       pass->end.offset, info->start.offset - 1);
        add_file_finding(pass, false, info->identity.offset_base, ".log", text);
    } else if (info->start.digest != pass->end.digest || info->start.epoch != pass->end.epoch) {
        add_file_finding(pass, false, info->identity.offset_base, ".digest",
                         "does not continue from the end of the previous segment");
    }
}

static enum pyr_err verify_sealed(struct pass *pass, const struct segment_info *info)
{
    struct segment_view view = {.serial = 1, .info = *info, .io = pass->io, .dir = pass->dir};
    struct pyr_error error = {0};
    uint32_t wrong = 0;
    ASSERT(info->end.kind & DIGEST_ENTRY_END);

    if (!pass->result->is_interrupted && segment_is_stale(pass->expected->versions, info)) {
        add_file_finding(
            pass, false, info->identity.offset_base, ".log",
            "it is from before a compaction or an accepted loss, so a start rejects it");
    }
    enum pyr_err err = verify_batches(pass, &view);
    segment_handle_release(view.handle);
    TRY(err);
    err = segment_rebuild_index(pass->io, pass->dir, info, true, &wrong, &error);
    if (err_is_shortage(err)) {
        return err;
    }
    if (err != PYR_OK) {
        add_finding(pass, true, info->identity.offset_base, error.message);
    } else if (wrong > 0) {
        add_file_finding(pass, true, info->identity.offset_base, "",
                         "an index file is missing or wrong (opening the log rebuilds it)");
    }
    pass->result->cleaned += info->is_cleaned;
    pass->synced = *info;
    pass->end = info->end;
    pass->end.digest = info->history_digest;
    pass->has_end = true;
    return PYR_OK;
}

/* Scan an unsealed segment up to its first invalid batch. */
static enum pyr_err verify_open(struct pass *pass, const struct segment_info *seen, bool is_last)
{
    struct pyr_error error = {0};
    struct digest_entry start = pass->has_end ? pass->end : seen->start;
    int64_t offset_base = seen->identity.offset_base;
    if (seen->is_cleaned || (!pass->has_end && !(seen->start.kind & DIGEST_ENTRY_START))) {
        add_file_finding(pass, false, offset_base, ".digest", "it is missing or damaged");
        pass->has_end = false;
        return PYR_OK;
    }
    if (start.offset != offset_base) {
        pass->has_end = false;
        return PYR_OK; /* The offset gap was already reported. */
    }
    struct segment_rebuild rebuild = {
        .io = pass->io,
        .dir = pass->dir,
        .info = segment_info_after(&seen->identity.log, &start, start.clock_ms),
        .offset_trusted = offset_base,
        .offset_end = offset_base,
        .may_scan_past_end = true,
        .is_dry_run = true,
    };
    enum pyr_err err = segment_rebuild(&rebuild, &error);
    if (err_is_shortage(err) || err == PYR_ERR_IO) {
        return err;
    }
    if (err != PYR_OK) {
        add_finding(pass, false, offset_base, error.message);
        pass->has_end = false;
        return PYR_OK;
    }
    pass->result->batches += rebuild.batches;
    pass->result->records += rebuild.records;
    pass->result->bytes += rebuild.bytes_scanned;
    pass->result->bytes_trailing = rebuild.bytes_trailing;
    /* A segment that ends below the recovery point must already have been sealed. */
    bool must_be_sealed =
        pass->expected->offset_end < 0 || rebuild.info.end.offset < pass->expected->offset_end;
    if (!is_last && must_be_sealed) {
        add_file_finding(pass, true, offset_base, ".digest", "it is missing or damaged");
    }
    pass->synced = rebuild.info;
    pass->end = rebuild.info.end;
    pass->has_end = true;
    return PYR_OK;
}

/* If the recovery point lies in the segment that was just verified, which starts at @start, check
 * the running hash there. Nothing else protects the offsets and epochs of the last batches. */
static enum pyr_err check_end_digest(struct pass *pass,
                                     const struct digest_entry *start,
                                     bool is_cleaned,
                                     struct pyr_error *reterr)
{
    int64_t offset = pass->expected->offset_end;
    uint64_t digest = pass->end.digest;
    if (!pass->expected->has_end_digest || !pass->has_end || is_cleaned ||
        offset <= start->offset || offset > pass->end.offset) {
        return PYR_OK;
    }
    if (offset < pass->end.offset) {
        struct segment_rebuild rebuild = {
            .io = pass->io,
            .dir = pass->dir,
            .info = segment_info_after(&pass->result->metadata.log, start, 0),
            .offset_end = offset,
            .is_dry_run = true};
        enum pyr_err err = segment_rebuild(&rebuild, reterr);
        if (err_is_shortage(err) || err == PYR_ERR_IO) {
            return err;
        }
        pass->synced = rebuild.info;
        digest = rebuild.info.end.digest;
    }
    if (digest != pass->expected->digest) {
        add_file_finding(pass, false, start->offset, ".log",
                         "the hash of the batches differs from the checkpoint's hash");
    }
    return PYR_OK;
}

/* Check the second copy of the file @kind of the segment that was just verified. */
static enum pyr_err verify_copy(struct pass *pass, enum segment_kind kind, struct pyr_error *reterr)
{
    const struct mirror_file file = {pass->io, pass->dir, &pass->synced, kind};
    ASSERT(pass->is_mirrored && pass->has_end);

    enum pyr_err err = mirror_file_verify(&file, SEGMENT_SUFFIX_COPY, reterr);
    if (err != PYR_ERR_CORRUPT) {
        return err;
    }
    add_file_finding(pass, true, pass->synced.identity.offset_base,
                     kind == SEGMENT_KIND_LOG ? ".log.copy" : ".digest.copy",
                     "this second copy is missing or damaged (a running node restores it)");
    return PYR_OK;
}

static enum pyr_err verify_segment(struct pass *pass, size_t index, struct pyr_error *reterr)
{
    ASSERT(index < pass->count);
    ASSERT(index == 0 || pass->bases[index - 1] < pass->bases[index]);

    struct segment_identity identity = {.log = pass->result->metadata.log,
                                        .offset_base = pass->bases[index]};
    enum segment_status status = SEGMENT_STATUS_BAD;
    struct segment_info info;
    TRY(segment_probe(pass->io, pass->dir, &identity, &status, &info, reterr));
    pass->result->segments++;
    if (info.start.kind & DIGEST_ENTRY_START) {
        report_discontinuity(pass, &info);
    }
    const struct digest_entry start = pass->has_end ? pass->end : info.start;
    if (status == SEGMENT_STATUS_GOOD || status == SEGMENT_STATUS_INDEX_BAD) {
        TRY(verify_sealed(pass, &info));
    } else {
        TRY(verify_open(pass, &info, index + 1 == pass->count));
    }
    TRY(check_end_digest(pass, &start, info.is_cleaned, reterr));
    if (!pass->is_mirrored || !pass->has_end) {
        return PYR_OK;
    }
    TRY(verify_copy(pass, SEGMENT_KIND_LOG, reterr));
    return info.is_cleaned ? verify_copy(pass, SEGMENT_KIND_DIGEST, reterr) : PYR_OK;
}

/* Check that the log covers the expected range. */
static void report_wrong_ends(struct pass *pass, int64_t offset_start, int64_t offset_end)
{
    char text[PATH_BYTES_MAX + 128];
    const struct segment_verify_result *result = pass->result;
    ASSERT(offset_start <= offset_end);

    if (pass->count > 0 && result->offset_start > offset_start && offset_start >= 0) {
        (void)snprintf(text, sizeof text,
                       "'%s' begins at offset %" PRId64 ", but must include offset %" PRId64,
                       pass->dir, result->offset_start, offset_start);
        add_finding(pass, false, -1, text);
    }
    /* A log that was reset is empty, and need not have a segment yet. */
    if (result->offset_end < offset_end && offset_start < offset_end) {
        (void)snprintf(text, sizeof text,
                       "'%s': the good batches end at offset %" PRId64
                       ", but should reach %" PRId64,
                       pass->dir, result->offset_end, offset_end);
        add_finding(pass, false, -1, text);
    }
}

enum pyr_err segment_verify_dir(struct io *io,
                                const char *dir,
                                const struct recovery_point *expected,
                                struct segment_verify_result *ret_result,
                                struct pyr_error *reterr)
{
    char text[PATH_BYTES_MAX + 64];
    struct pass pass = {.io = io, .dir = dir, .result = ret_result, .expected = expected};
    *ret_result = (struct segment_verify_result){.offset_start = -1};
    enum pyr_err err = segment_log_identify(io, dir, &ret_result->metadata, reterr);
    if (err == PYR_ERR_CORRUPT) {
        (void)snprintf(text, sizeof text, "'%s/%s' is damaged", dir, SEGMENT_METADATA_FILE_NAME);
        add_finding(&pass, false, -1, text);
        return PYR_OK;
    }
    TRY(err);
    TRY(list_files(&pass, reterr));
    for (size_t index = 0; index < pass.count && err == PYR_OK; index++) {
        err = verify_segment(&pass, index, reterr);
    }
    ret_result->offset_start = pass.count ? pass.bases[0] : 0;
    /* A crash can leave a gap past the recovery point. The batches before the gap still count. */
    bool has_end =
        pass.has_end || (expected->offset_end > 0 && pass.end.offset >= expected->offset_end);
    ret_result->offset_end = has_end ? pass.end.offset : ret_result->offset_start;
    ret_result->digest = pass.end.digest;
    if (err == PYR_OK) {
        report_wrong_ends(&pass, expected->offset_start, expected->offset_end);
    }
    io_free(io, pass.buffer.data);
    io_free(io, pass.bases);
    return err;
}
