/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Verifies and copies the .log or the .digest of a segment, under any of its names (mirror.h).
 *
 * Reads bypass the page cache where possible, so that they see what the disk holds. A file that is
 * missing, short, unreadable or wrong gives PYR_ERR_CORRUPT. All calls block.
 */
#pragma once

#include "segment/segment.h"

/* One file of a segment. */
struct mirror_file {
    struct io *io;
    const char *dir;
    const struct segment_info *info;
    enum segment_kind kind; /* SEGMENT_KIND_LOG or SEGMENT_KIND_DIGEST. */
};

/** Verify that the copy of @file with @suffix holds the segment from its start to its end. */
enum pyr_err mirror_file_verify(const struct mirror_file *file,
                                enum segment_suffix suffix,
                                struct pyr_error *reterr);

/** Verify the .digest with @suffix without knowing more than the segment's identity, and describe
 * the segment in @ret_info. With @is_active, only the start of an uncompacted segment is read. */
enum pyr_err mirror_file_describe(const struct mirror_file *file,
                                  enum segment_suffix suffix,
                                  bool is_active,
                                  struct segment_info *ret_info,
                                  struct pyr_error *reterr);

/** Check without an index that intact batches fill the .log with @suffix. Even after an error,
 * *@intact_bytes says how far they reach. */
enum pyr_err mirror_file_scan(const struct mirror_file *file,
                              enum segment_suffix suffix,
                              int64_t *intact_bytes,
                              struct pyr_error *reterr);

/** Copy @file from the suffix @from to SEGMENT_SUFFIX_COPY_NEW, and sync and verify the result. It
 * is removed after an error. */
enum pyr_err mirror_file_stage(const struct mirror_file *file,
                               enum segment_suffix from,
                               struct pyr_error *reterr);

/** Replace the copy of @file with the suffix @to by a verified copy of the one with @from (SEG-20).
 * The caller must sync the directory. */
enum pyr_err mirror_file_replace(const struct mirror_file *file,
                                 enum segment_suffix from,
                                 enum segment_suffix to,
                                 struct pyr_error *reterr);
