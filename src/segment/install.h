/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replaces all segments below an offset with compacted segments whose batches come from other
 * replicas.
 *
 * Compacted batches are not enough to rebuild a segment's metadata, so the sender also provides a
 * manifest. It lists the segment boundaries, the leader epochs, and at each boundary the running
 * hash (digest) of the original, uncompacted batches. An install has four steps. Crash recovery
 * discards an install that has not committed, and completes one that has.
 *
 *   write    write the new segments as temporary *.cleaned files, and sync them
 *   commit   store the manifest in the file install.state
 *   apply    rename the files into place, and update the open log
 *   finish   delete the old segments and sync the directory
 *
 * The caller removes install.state once a checkpoint describes the new segments. Compaction must
 * not run from the first step until then. The manifest's format is in
 * docs/reference/formats/segment.md.
 *
 * Invariants:
 *   SEG-17  After a crash during an install, a log has either all of its old segments or all of the
 *           new ones.
 */
#pragma once

#include "segment/log.h"
#include "segment/writer.h"

/* A decoded manifest: the description of the segments to install, which are copied from another
 * replica. It points into the encoded data. */
struct segment_manifest {
    struct bytes data;
    uint32_t segment_count;
    uint32_t epoch_count;
    int64_t offset_start;              /* The log start offset, which lies in the first segment. */
    struct record_offset record_start; /* The log start as a record offset. */
    struct digest_entry start;         /* The position before the first segment. */
    struct digest_entry end;           /* The position after the last segment. */

    /* The remaining fields are set by the replica that copies these segments, before it switches
     * its log to them. */
    int64_t cleaned_to; /* The new segments are compacted below this offset. */
    int64_t purged_to;  /* They may lack tombstones and markers below this offset. */
    /* They have all tombstones from this offset on. */
    int64_t tombstones_purged_to;
    uint64_t entry_number; /* The log's last WAL entry before the commit. */
};

/** Encode a manifest that lists segments of @log, and append @suffix to it. The list starts with
 * the segment that holds @offset_start and ends at @offset_end, which must be a segment boundary. A
 * segment with an estimated end (segment.h) is listed as a part of the next one. The caller
 * must free the result with io_free. The result's `data` is NULL if out of memory. */
struct bytes_mut segment_manifest_encode(const struct segment_log *log,
                                         int64_t offset_start,
                                         struct record_offset record_start,
                                         int64_t offset_end,
                                         struct bytes suffix);

/** Decode a manifest (a list of segment boundaries and leader epochs) from the start of the
 * untrusted @data. Returns false if @data does not start with a valid manifest. */
[[nodiscard]] bool segment_manifest_decode(struct bytes data,
                                           struct segment_manifest *ret_manifest);

/** Return the epochs that the batch which was written at @offset can have. */
struct epoch_range segment_manifest_epochs(const struct segment_manifest *manifest, int64_t offset);

/* State of a segment install, which replaces a log's segments with copies from another replica.
 * Callers may access only `manifest`. */
struct segment_install {
    struct io *io;
    const char *dir; /* Owned by the log. */
    struct log_id log;
    uint32_t generation; /* That of the new segments (segment/versions.h). */
    uint8_t *encoded;
    struct segment_manifest manifest;
    struct segment **segments;
    uint32_t sealed_count; /* Segments that are completely staged. */
    struct segment_writer writer;
};

/** Start to copy another replica's segments, which @manifest lists, into @log. Returns false if out
 * of memory. Either way, the caller must call segment_install_deinit. */
[[nodiscard]] bool segment_install_init(struct segment_install *install,
                                        struct segment_log *log,
                                        const struct segment_manifest *manifest);

/** Free the memory of @install. An all-zero @install is allowed. */
void segment_install_deinit(struct segment_install *install);

/** Validate @batches, which come from another replica, and write them to the new segments of
 * @install. @internal_count is the number of control batches in the log before @batches. The other
 * replica's log must have no batch between the end of @batches and @offset_next. After an error,
 * the caller must discard @install. Blocks; may be called from any thread. */
enum pyr_err segment_install_write(struct segment_install *install,
                                   struct bytes batches,
                                   int64_t internal_count,
                                   int64_t offset_next);

/** Split the new segment that contains the untrusted @boundary, unless it is already being written.
 * Returns false if out of memory, or if @boundary does not fit its neighbors. */
[[nodiscard]] bool segment_install_split(struct segment_install *install,
                                         struct digest_entry boundary);

/** Abandon @install by deleting the new segment files that it has written. Crash recovery deletes
 * any that remain. Blocks; may be called from any thread. */
void segment_install_discard(struct segment_install *install);

/** Durably commit to replacing the log's segments with the new ones in @install, which must be
 * fully written. May be repeated after an error. Blocks; may be called from any thread. */
enum pyr_err segment_install_commit(struct segment_install *install);

/** Begin to switch @log to the new segments of @install, after segment_install_commit(). No read or
 * write of its segments starts until segment_install_apply(). Returns PYR_ERR_BUSY while another
 * operation is using the log's files, or PYR_ERR_NO_MEMORY. */
enum pyr_err segment_install_plan(const struct segment_install *install,
                                  struct segment_log *log,
                                  struct pyr_error *reterr);

/** Rename the segments of @manifest over the old ones in @dir, skipping files that were already
 * renamed. Blocks; any thread. */
enum pyr_err segment_install_rename(struct io *io,
                                    const char *dir,
                                    const struct segment_manifest *manifest,
                                    struct pyr_error *reterr);

/** Finish the switch. If @is_renamed is false, @log fails permanently instead (SEG-6). */
void segment_install_apply(struct segment_install *install,
                           struct segment_log *log,
                           bool is_renamed);

/** Finish replacing the segments in @dir with copies from another replica, if that was interrupted
 * after its commit point. *@ret_manifest receives the description of the new segments; do not use
 * its `data` field. Returns PYR_ERR_NOT_FOUND if there is nothing to finish. Blocks; any thread. */
enum pyr_err segment_install_finish(struct io *io,
                                    const char *dir,
                                    struct segment_manifest *ret_manifest,
                                    struct pyr_error *reterr);

/** Durably remove install.state from @dir. That file tells recovery to finish replacing the log's
 * segments with copies from another replica, so removing it before the copies are renamed into
 * place cancels the replacement. Blocks; any thread. */
enum pyr_err segment_install_forget(struct io *io, const char *dir, struct pyr_error *reterr);
