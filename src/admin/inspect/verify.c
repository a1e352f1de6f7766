/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/inspect/verify.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "io/by_path.h"
#include "io/expiry_clock.h"
#include "io/mirror.h"
#include "partition/datadir/wal_dir.h"
#include "segment/repair/verify.h"

struct verification {
    const struct offline *offline;
    /* The result for the current log. It is too large for the stack. */
    struct segment_verify_result *verdict;
    struct reporter reporter;
    struct verify_totals *totals;
    const char *unfinished_log; /* A log whose files only recovery can put in order, or NULL. */
};

/* Report one finding. @log is NULL for a finding in the WAL. */
ERR_PRINTF(3, 4)

static void report(struct verification *verification, const char *log, const char *format, ...)
{
    char text[2 * PATH_BYTES_MAX];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);

    const struct verify_result result = {.kind = VERIFY_RESULT_FINDING,
                                         .log = log,
                                         .as.finding = text};
    reporter_result(&verification->reporter, &result);
    verification->totals->findings++;
}

/* Report a problem if the two redundant copies of the file @name in @dir differ (io/mirror.h). The
 * file belongs to @log. */
static void copies_verify(struct verification *verification,
                          const char *log,
                          const char *dir,
                          const char *name)
{
    static const char *const suffixes[] = {"", IO_MIRROR_SUFFIX};
    struct io *io = verification->offline->io;
    struct bytes_mut copies[2] = {0};
    int errors[2];
    char path[2 * PATH_BYTES_MAX];
    struct io_stat stat;

    for (size_t index = 0; index < COUNT_OF(suffixes); index++) {
        (void)snprintf(path, sizeof path, "%s/%s%s", dir, name, suffixes[index]);
        errors[index] = io_path_load(io, path, INT32_MAX, &copies[index]);
    }
    bool is_same =
        errors[0] == errors[1] && bytes_equal((struct bytes){copies[0].data, copies[0].count},
                                              (struct bytes){copies[1].data, copies[1].count});
    io_free(io, copies[0].data);
    io_free(io, copies[1].data);

    /* The file's two copies may differ without corruption in two cases. Version 0.3.0 wrote no
     * second copy when it was used as an embedded library. And a crash may have interrupted the
     * write of the second copy. */
    bool is_old_store = errors[1] == ENOENT && !verification->offline->dir.is_node;
    (void)snprintf(path, sizeof path, "%s/%s" IO_MIRROR_SUFFIX SEGMENT_NEW_SUFFIX, dir, name);
    if (!is_same && !is_old_store && io_stat(io, path, &stat) != 0) {
        report(verification, log,
               "'%s/%s': one of its two copies is missing or damaged; recovery will use the other",
               dir, name);
    }
}

static void wals_verify(struct verification *verification)
{
    const struct offline *offline = verification->offline;

    for (uint32_t index = 0; index < offline->wal_count; index++) {
        const struct offline_wal *wal = &offline->wals[index];
        if (!wal->inspect) {
            report(verification, nullptr,
                   "%s, so the directory cannot be used again; export the records of its segments "
                   "with 'pyralog log dump --records --json %s'",
                   wal->end.reason, offline->dir.path);
        } else if (wal->end.is_corrupt) {
            report(verification, nullptr, "%s", wal->end.reason);
        }
        if (wal->info.checkpoint_copies_bad > 0) {
            report(verification, nullptr,
                   "'%s/checkpoint': one of its two copies is damaged; recovery will use the other",
                   wal->checkpoint_dir);
        }
    }
}

/* Report inconsistencies between the checkpoint, the WAL and the directory name of @log. */
static void verify_placement(struct verification *verification, const struct offline_log *log)
{
    const struct offline *offline = verification->offline;
    ASSERT(log->shard < offline->dir.shards);
    const char *wal = offline->wals[log->shard].checkpoint_dir;
    if (log->name_wanted[0] != '\0') {
        report(verification, log->name,
               "directory '%s/%s' has the wrong name: the checkpoint in '%s' lists its log as '%s'",
               offline->dir.path, log->name, wal, log->name_wanted);
    }
    if (log->is_misplaced) {
        report(verification, log->name,
               "this log is listed in the checkpoint file of the WAL in '%s', but belongs "
               "to another shard's WAL",
               wal);
    }
    if (log->has_gap) {
        report(verification, log->name,
               "some of this log's entries are missing from the WAL in '%s'", wal);
    }
}

static enum pyr_err log_verify(struct verification *verification,
                               const struct offline_log *log,
                               struct pyr_error *reterr)
{
    struct segment_verify_result *verdict = verification->verdict;
    if (log->is_deleted && !log->has_row) {
        return PYR_OK; /* The deleted log's directory is already partly removed. */
    }
    verify_placement(verification, log);
    if (log->is_inline) {
        /* This log is so small that it has no segment files. Its records are in the checkpoint and
         * the WAL, so only count it. */
        verification->totals->logs++;
        return PYR_OK;
    }
    enum pyr_err err = offline_log_verify(verification->offline, log, verdict, reterr);
    if (err == PYR_ERR_NOT_FOUND && !log->has_dir) {
        report(verification, log->name, "%s", reterr->message);
        return PYR_OK;
    }
    TRY(err);
    if (!log_id_equal(&verdict->metadata.log, &log->id) && verdict->finding_count == 0) {
        report(verification, log->name, "its directory contains a different log");
        return PYR_OK;
    }
    if (verdict->is_interrupted && verdict->finding_count > 0) {
        verification->unfinished_log = log->name;
        return PYR_OK;
    }
    char dir[PATH_BYTES_MAX];
    dir_path(&verification->offline->dir, log->name, dir);
    copies_verify(verification, log->name, dir, SEGMENT_STATE_FILE_NAME);
    copies_verify(verification, log->name, dir, SEGMENT_DELETED_FILE_NAME);

    uint64_t reported = MIN(verdict->finding_count, SEGMENT_FINDINGS_MAX);
    for (uint64_t index = 0; index < reported; index++) {
        report(verification, log->name, "%s", verdict->findings[index].text);
    }
    if (verdict->finding_count > reported) {
        report(verification, log->name, "and %" PRIu64 " more", verdict->finding_count - reported);
    }
    verification->totals->logs++;
    verification->totals->segments += verdict->segments;
    verification->totals->batches += verdict->batches;
    verification->totals->records += verdict->records;
    verification->totals->bytes += verdict->bytes;
    verification->totals->unexplained += verdict->unknown;

    const struct verify_result result = {.kind = VERIFY_RESULT_LOG,
                                         .log = log->name,
                                         .as.segments = verdict};
    reporter_result(&verification->reporter, &result);
    return PYR_OK;
}

enum pyr_err offline_verify(const struct offline *offline,
                            struct reporter reporter,
                            struct verify_totals *totals,
                            struct pyr_error *reterr)
{
    struct verification verification = {.offline = offline,
                                        .verdict = calloc(1, sizeof *verification.verdict),
                                        .reporter = reporter,
                                        .totals = totals};
    enum pyr_err err = PYR_OK;
    ASSERT(verification.verdict);

    *totals = (struct verify_totals){0};
    for (size_t index = 0; index < offline->log_count; index++) {
        totals->wal_batches += offline->logs[index].wal_batches;
    }
    copies_verify(&verification, nullptr, offline->dir.path, DIR_MARKER_NAME);
    copies_verify(&verification, nullptr, offline->dir.path, DIR_NODE_NAME);
    copies_verify(&verification, nullptr, offline->dir.path, DIR_PEERS_NAME);
    copies_verify(&verification, nullptr, offline->dir.path, EXPIRY_CLOCK_FILE_NAME);
    if (dir_has_wal_dir(&offline->dir) && offline->dir.wal_dir_error.code == PYR_OK) {
        copies_verify(&verification, nullptr, offline->dir.wal_dir.path, WAL_DIR_MARKER_NAME);
    }
    wals_verify(&verification);
    for (size_t index = 0; index < offline->log_count && err == PYR_OK; index++) {
        err = log_verify(&verification, &offline->logs[index], reterr);
    }
    free(verification.verdict);
    if (err == PYR_OK && verification.unfinished_log) {
        return err_set(
            reterr, PYR_ERR_BUSY,
            "cannot check log '%s', because a crash has interrupted the replacement of its "
            "segments; start and stop the node or program, which finishes that, and check again",
            verification.unfinished_log);
    }
    return err;
}
